/* Any key under RULE_PREFIX, a newline, and any value.
 *
 * Properties: a rejection has a reason; a rule has only one key, and its value is written so that it reads back the same;
 * its name is printable; an address range contains its first address, and none that differs in the prefix. */
#include "state/rule.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_range(const struct address_range *range)
{
    struct address_range address = *range;
    address.bits = 128;
    ASSERT(address_range_has(range, &address));
    if (range->bits > 0) {
        unsigned last = range->bits - 1;
        address.bytes[last / 8] ^= (uint8_t)(0x80U >> last % 8);
        ASSERT(!address_range_has(range, &address));
    }
}

static void check_rule(const struct rule *rule, struct slice key)
{
    struct buf text = {0};
    struct rule again;
    rule_write_key(rule, &text);
    ASSERT(slice_eq(buf_slice(&text), key));
    buf_reset(&text);
    rule_write_value(rule, &text);
    ASSERT(rule_parse(key, buf_slice(&text), 0, &again, NULL) == ERR_OK);
    ASSERT(again.bounds == rule->bounds);
    ASSERT(again.is_report_only == rule->is_report_only);
    ASSERT(memcmp(again.max, rule->max, sizeof(again.max)) == 0);
    buf_reset(&text);
    rule_write_name(rule, &text);
    for (size_t i = 0; i < text.len; i++) {
        ASSERT(text.data[i] >= ' ' && text.data[i] <= '~');
    }
    if (rule->scope == RULE_ADDRESS) {
        check_range(&rule->range);
    }
    buf_fini(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice name;
    struct slice value = slice_split(slice_of(data, size), '\n', &name);
    struct buf key = {0};
    struct rule rule;
    struct errbuf why = {""};
    buf_append_str(&key, RULE_PREFIX);
    buf_append_slice(&key, name);
    if (rule_parse(buf_slice(&key), value, 0, &rule, &why) == ERR_OK) {
        check_rule(&rule, buf_slice(&key));
    } else {
        ASSERT(why.text[0] != 0);
    }
    buf_fini(&key);
    return 0;
}
