/* The syntax is that of W3C Trace Context, section 3.2. Compatibility: like OpenTelemetry's Go SDK,
 * the parser also rejects undefined flags in version 0. */
#include "trace/traceparent.h"

#define HEADER_LEN 55
#define VERSION_INVALID 0xff
#define FLAGS_KNOWN (TRACE_SAMPLED | TRACE_RANDOM_ID)

static int lower_hex_value(uint8_t digit)
{
    return digit >= 'A' && digit <= 'F' ? -1 : hex_value(digit);
}

/* Decodes `len` bytes at `offset`. A dash or the end of the text must follow them. */
static bool read_part(struct slice text, size_t offset, size_t len, uint8_t *out)
{
    for (size_t i = 0; i < len; i++) {
        int high = lower_hex_value(text.data[offset + 2 * i]);
        int low = lower_hex_value(text.data[offset + 2 * i + 1]);
        if (high < 0 || low < 0) {
            return false;
        }
        out[i] = (uint8_t)(high << 4 | low);
    }
    size_t end = offset + 2 * len;
    return end == text.len || text.data[end] == '-';
}

bool traceparent_parse(struct slice text, struct traceparent *out)
{
    struct traceparent parent = {0};
    uint8_t version = 0;
    uint8_t span_id[8] = {0};
    if (text.len < HEADER_LEN || !read_part(text, 0, 1, &version) ||
        !read_part(text, 3, TRACE_ID_LEN, parent.trace_id) ||
        !read_part(text, 36, sizeof(span_id), span_id) || !read_part(text, 53, 1, &parent.flags)) {
        return false;
    }
    /* Only later versions may add fields and flags. */
    bool is_extended = text.len > HEADER_LEN || (parent.flags & ~FLAGS_KNOWN) != 0;
    if (version == VERSION_INVALID || (version == 0 && is_extended)) {
        return false;
    }
    parent.span_id = get_be64(span_id);
    parent.flags &= FLAGS_KNOWN;
    if (parent.span_id == 0 || (get_be64(parent.trace_id) | get_be64(parent.trace_id + 8)) == 0) {
        return false;
    }
    *out = parent;
    return true;
}
