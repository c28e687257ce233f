#include "state/rule.h"

#include "unit.h"

static struct address_range range_of(const char *text)
{
    struct address_range range;
    assert_true(address_range_parse(slice_str(text), &range));
    return range;
}

TEST(rule, address_ranges_have_one_canonical_form)
{
    static const char *const cases[][2] = {
        {"10.1.2.3", "10.1.2.3/32"},
        {"10.1.2.3/8", "10.0.0.0/8"},
        {"10.255.2.3/9", "10.128.0.0/9"},
        {"1.2.3.4/0", "0.0.0.0/0"},
        {"::ffff:10.1.2.3", "10.1.2.3/32"},
        {"::ffff:10.1.2.3/104", "10.0.0.0/8"},
        {"::", "::/128"},
        {"::1/0", "::/0"},
        {"0:0:0:0:0:0:0:1", "::1/128"},
        {"2001:DB8:0:0:1:0:0:1", "2001:db8::1:0:0:1/128"},
        {"2001:0:0:1:0:0:0:1", "2001:0:0:1::1/128"},
        {"2001:db8:0:1:1:1:1:1", "2001:db8:0:1:1:1:1:1/128"},
        {"2001:db8:ffff::/33", "2001:db8:8000::/33"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf text = {0};
        struct address_range range = range_of(cases[i][0]);
        address_range_write(&range, &text);
        assert_string_equal(buf_cstr(&text), cases[i][1]);
        buf_fini(&text);
    }
    static const char *const invalid[] = {"",           "host",   "1.2.3.4/",
                                          "1.2.3.4/33", "::/129", "1.2.3.4:80"};
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++) {
        struct address_range range;
        assert_false(address_range_parse(slice_str(invalid[i]), &range));
    }
}

TEST(rule, a_range_contains_only_addresses_of_its_family)
{
    static const struct {
        const char *range;
        const char *address;
        bool has;
    } cases[] = {
        {"10.0.0.0/9", "10.127.255.255", true},
        {"10.0.0.0/9", "10.128.0.0", false},
        {"10.0.0.0/8", "::ffff:10.0.0.1", true},
        {"0.0.0.0/0", "1.2.3.4", true},
        {"0.0.0.0/0", "::1", false},
        {"::/0", "::1", true},
        {"::/0", "1.2.3.4", false},
        {"2001:db8::/32", "2001:db9::", false},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct address_range range = range_of(cases[i].range);
        struct address_range address = range_of(cases[i].address);
        assert_int_equal(address_range_has(&range, &address), cases[i].has);
    }
}

TEST(rule, what_is_parsed_is_written_back_unchanged)
{
    static const char *const cases[][2] = {
        {RULE_PREFIX "user/a/b", "{\"requests_per_second\":0,\"watchers\":9223372036854775807}"},
        {RULE_PREFIX "address/::/0", "{\"connections\":1,\"report_only\":true}"},
        {RULE_PREFIX "default", "{\"write_bytes_per_second\":1,\"read_bytes_per_second\":2}"},
        {RULE_PREFIX "quota/", "{\"max_bytes\":1,\"max_keys\":2}"},
        {RULE_PREFIX "quota//a/", "{\"max_keys\":2}"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct rule rule;
        struct errbuf why;
        struct buf text = {0};
        assert_int_equal(rule_parse(slice_str(cases[i][0]), slice_str(cases[i][1]), 0, &rule, &why),
                         ERR_OK);
        rule_write_key(&rule, &text);
        assert_string_equal(buf_cstr(&text), cases[i][0]);
        buf_reset(&text);
        rule_write_value(&rule, &text);
        assert_string_equal(buf_cstr(&text), cases[i][1]);
        buf_fini(&text);
        assert_int_equal(rule_parse(slice_str(cases[i][0]), slice_str(cases[i][1]), 7, &rule, &why),
                         ERR_INVALID);
    }
}

TEST(rule, anything_else_is_invalid)
{
    static const char *const cases[][2] = {
        {RULE_PREFIX, "{\"watchers\":1}"},
        {RULE_PREFIX "user", "{\"watchers\":1}"},
        {RULE_PREFIX "user/", "{\"watchers\":1}"},
        {RULE_PREFIX "group/a", "{\"watchers\":1}"},
        {RULE_PREFIX "default/", "{\"watchers\":1}"},
        {RULE_PREFIX "address/10.0.0.1/8", "{\"watchers\":1}"},
        {RULE_PREFIX "quota/a", "{\"watchers\":1}"},
        {RULE_PREFIX "default", "{\"max_keys\":1}"},
        {RULE_PREFIX "default", ""},
        {RULE_PREFIX "default", "[1]"},
        {RULE_PREFIX "default", "{\"report_only\":true}"},
        {RULE_PREFIX "default", "{\"watchers\":-1}"},
        {RULE_PREFIX "default", "{\"watchers\":1.5}"},
        {RULE_PREFIX "default", "{\"watchers\":1,\"report_only\":1}"},
        {RULE_PREFIX "default", "{\"watchers\":1,\"burst\":1}"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct rule rule;
        struct errbuf why;
        assert_int_equal(rule_parse(slice_str(cases[i][0]), slice_str(cases[i][1]), 0, &rule, &why),
                         ERR_INVALID);
    }
}
