#include "base/text/redact.h"

#include "unit.h"

TEST(redact, userinfo_is_hidden_and_everything_else_is_kept)
{
    static const char *const cases[][2] = {
        {"", ""},
        {"http://", "http://"},
        {"ann@example.com http://h:1", "ann@example.com http://h:1"},
        {"unix://@abstract", "unix://@abstract"},
        {"a@1=http://h:1,a@2=http://h:2", "a@1=http://h:1,a@2=http://h:2"},
        {"http://u:p@h:1/x", "http://(hidden)@h:1/x"},
        {"https://token@h", "https://(hidden)@h"},
        {"http://u:p/s,w d@h:1", "http://(hidden)@h:1"},
        {"http://u:p@s@h:1 for ann@h", "http://(hidden)@h:1 for ann@h"},
        {"a=http://u:p,q@h:1,b=http://h:2,c=http://v:r@h:3",
         "a=http://(hidden)@h:1,b=http://h:2,c=http://(hidden)@h:3"},
        {"\"http://u:p,q@h\": parse \"http://u:p,q@h\"",
         "\"http://(hidden)@h\": parse \"http://(hidden)@h\""},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf out = {0};
        redact_urls(slice_str(cases[i][0]), &out);
        assert_string_equal(buf_cstr(&out), cases[i][1]);
        buf_fini(&out);
    }
}

TEST(redact, a_comma_is_found_only_in_a_password)
{
    assert_true(redact_userinfo_has_comma(SLICE("http://u:p@h:1,http://u:p,q@h:2")));
    assert_false(redact_userinfo_has_comma(SLICE("http://u:p@h:1,http://u:q@h:2")));
    assert_false(redact_userinfo_has_comma(SLICE("file:///a.log,/b@1.log")));
}
