/* Property: traceparent_parse() accepts exactly the headers that a character-by-character model of
 * the grammar accepts, and its result prints as the IDs and the known flags of the input. */
#include "trace/traceparent.h"

#include <inttypes.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool is_valid(const uint8_t *data, size_t size)
{
    static const char zeros[] = "00-00000000000000000000000000000000-0000000000000000-00";
    const size_t len = sizeof(zeros) - 1;
    if (size < len) {
        return false;
    }
    for (size_t i = 0; i < len; i++) {
        bool is_digit = (data[i] >= '0' && data[i] <= '9') || (data[i] >= 'a' && data[i] <= 'f');
        if (zeros[i] == '-' ? data[i] != '-' : !is_digit) {
            return false;
        }
    }
    if (memcmp(data, "ff", 2) == 0 || memcmp(data + 3, zeros + 3, 32) == 0 ||
        memcmp(data + 36, zeros + 36, 16) == 0) {
        return false;
    }
    if (memcmp(data, "00", 2) == 0) {
        return size == len && data[53] == '0' && data[54] <= '3';
    }
    return size == len || data[len] == '-';
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct traceparent parent;
    bool is_accepted = traceparent_parse(slice_of(data, size), &parent);
    ASSERT(is_accepted == is_valid(data, size));
    if (is_accepted) {
        struct buf ids = {0};
        buf_append_hex(&ids, slice_of(parent.trace_id, sizeof(parent.trace_id)));
        buf_printf(&ids, "-%016" PRIx64, parent.span_id);
        ASSERT(slice_eq(buf_slice(&ids), slice_of(data + 3, 49)));
        ASSERT(parent.flags == (hex_value(data[54]) & (TRACE_SAMPLED | TRACE_RANDOM_ID)));
        buf_fini(&ids);
    }
    return 0;
}
