#include "base/text/size.h"

#include "base/mem.h"
#include "unit.h"

TEST(size, units_are_decimal_or_binary)
{
    static const struct {
        const char *text;
        uint64_t bytes;
    } cases[] = {
        {"0", 0},
        {"+1_000", 1000},
        {"0x1B", 27},
        {"0B", 0},
        {"010kB", 10000},
        {"100MB", 100000000},
        {"100m", 100000000},
        {"1GiB", 1073741824},
        {"1Gi", 1073741824},
        {"1.5 KiB", 1536},
        {"0.01B", 1},
        {"18.446744073709551615EB", UINT64_MAX},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        uint64_t bytes = 7;
        assert_int_equal(size_parse(slice_str(cases[i].text), UINT64_MAX, &bytes, NULL), ERR_OK);
        assert_int_equal(bytes, cases[i].bytes);
    }
}

TEST(size, malformed_and_excessive_sizes_are_rejected)
{
    static const char *const cases[] = {
        "",     "MB",   "-1",  "-1MB", "1.5",  "1,5GB",  "1iB",
        "1MBs", "1G1M", "1e3", "8Ei",  "16Ei", "18.5EB", "99999999999999999999B"};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        uint64_t bytes = 7;
        assert_int_equal(size_parse(slice_str(cases[i]), INT64_MAX, &bytes, NULL), ERR_INVALID);
        assert_int_equal(bytes, 7);
    }
}
