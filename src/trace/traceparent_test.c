#include "trace/traceparent.h"

#include "unit.h"

#define TRACE "4bf92f3577b34da6a3ce929d0e0e4736"
#define SPAN "00f067aa0ba902b7"

TEST(traceparent, valid_headers_give_ids_and_known_flags)
{
    static const struct {
        const char *text;
        uint8_t flags;
    } cases[] = {
        {"00-" TRACE "-" SPAN "-00", 0},
        {"00-" TRACE "-" SPAN "-01", TRACE_SAMPLED},
        {"00-" TRACE "-" SPAN "-03", TRACE_SAMPLED | TRACE_RANDOM_ID},
        {"01-" TRACE "-" SPAN "-f1", TRACE_SAMPLED},
        {"fe-" TRACE "-" SPAN "-01-a later field", TRACE_SAMPLED},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct traceparent parent;
        assert_true(traceparent_parse(slice_str(cases[i].text), &parent));
        assert_int_equal(get_be64(parent.trace_id), 0x4bf92f3577b34da6);
        assert_int_equal(get_be64(parent.trace_id + 8), 0xa3ce929d0e0e4736);
        assert_int_equal(parent.span_id, 0x00f067aa0ba902b7);
        assert_int_equal(parent.flags, cases[i].flags);
    }
}

TEST(traceparent, malformed_headers_are_rejected)
{
    static const char *const cases[] = {
        "",
        "00-" TRACE "-" SPAN "-0",
        "00-" TRACE "-" SPAN "-011",
        "00-" TRACE "-" SPAN "-01-extra",
        "00-" TRACE "-" SPAN "-05",
        "00-" TRACE "-" SPAN "-0g",
        "00-" TRACE "_" SPAN "-01",
        "00-" TRACE "-00F067AA0BA902B7-01",
        "00-" TRACE "-0000000000000000-01",
        "00-00000000000000000000000000000000-" SPAN "-01",
        " 00-" TRACE "-" SPAN "-01",
        "01-" TRACE "-" SPAN "-01x",
        "ff-" TRACE "-" SPAN "-01",
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct traceparent parent;
        assert_false(traceparent_parse(slice_str(cases[i]), &parent));
    }
}
