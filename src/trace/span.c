/* Encodes OTLP by hand. A nested message is written first, and wrap_field() then inserts its tag and length.
 *
 * A constant is named after its message and field. The numbers are those of opentelemetry-proto 1.x:
 * trace/v1/trace.proto, common/v1/common.proto, resource/v1/resource.proto and
 * collector/trace/v1/trace_service.proto. */
#include "trace/span.h"

#include "base/text/utf8.h"
#include "codec/proto/pbwire.h"

enum {
    REQUEST_RESOURCE_SPANS = 1,
    RESOURCE_SPANS_RESOURCE = 1,
    RESOURCE_SPANS_SCOPE_SPANS = 2,
    RESOURCE_ATTRIBUTES = 1,
    SCOPE_SPANS_SCOPE = 1,
    SCOPE_SPANS_SPANS = 2,
    SCOPE_NAME = 1,
    SPAN_TRACE_ID = 1,
    SPAN_SPAN_ID = 2,
    SPAN_TRACE_STATE = 3,
    SPAN_PARENT_SPAN_ID = 4,
    SPAN_NAME = 5,
    SPAN_KIND = 6,
    SPAN_START_TIME = 7,
    SPAN_END_TIME = 8,
    SPAN_ATTRIBUTES = 9,
    SPAN_STATUS = 15,
    SPAN_FLAGS = 16,
    STATUS_MESSAGE = 2,
    STATUS_CODE = 3,
    KEY_VALUE_KEY = 1,
    KEY_VALUE_VALUE = 2,
    ANY_VALUE_STRING = 1,
    ANY_VALUE_BOOL = 2,
    ANY_VALUE_INT = 3,
    RESPONSE_PARTIAL_SUCCESS = 1,
    PARTIAL_SUCCESS_REJECTED_SPANS = 1,
    PARTIAL_SUCCESS_ERROR_MESSAGE = 2,
};

#define KIND_INTERNAL 1
#define KIND_SERVER 2
#define STATUS_CODE_ERROR 2
#define FLAG_HAS_IS_REMOTE 0x100u
#define FLAG_PARENT_IS_REMOTE 0x200u
#define SCOPE "etcd.c"

static void append_varint(struct buf *out, uint64_t value)
{
    pbwire_put_varint(buf_extend(out, pbwire_varint_size(value)), value);
}

static void append_uint(struct buf *out, uint32_t number, uint64_t value)
{
    pbwire_put_uint(buf_extend(out, pbwire_uint_size(number, value)), number, value);
}

static void append_bytes(struct buf *out, uint32_t number, struct slice bytes)
{
    pbwire_put_bytes(buf_extend(out, pbwire_bytes_size(number, bytes.len)), number, bytes);
}

static void append_fixed64(struct buf *out, uint32_t number, uint64_t value)
{
    append_varint(out, pbwire_tag(number, PBWIRE_FIXED64));
    put_le64(buf_extend(out, sizeof(value)), value);
}

static void append_span_id(struct buf *out, uint32_t number, uint64_t id)
{
    uint8_t bytes[sizeof(id)];
    put_be64(bytes, id);
    append_bytes(out, number, slice_of(bytes, sizeof(bytes)));
}

/* Turns the bytes from offset `start` to the end of `out` into a length-delimited field. */
static void wrap_field(struct buf *out, uint32_t number, size_t start)
{
    size_t len = out->len - start;
    size_t head_len = pbwire_head_size(number, len);
    buf_extend(out, head_len);
    memmove(out->data + start + head_len, out->data + start, len);
    pbwire_put_head(out->data + start, number, len);
}

/* Appends a string field, truncated at about SPAN_TEXT_MAX, with invalid bytes as \xNN. A collector rejects a whole
 * batch if one string in it is not UTF-8, and keys are arbitrary bytes. */
static void append_text(struct buf *out, uint32_t number, struct slice text)
{
    size_t start = out->len;
    while (text.len > 0 && out->len - start < SPAN_TEXT_MAX) {
        size_t len = utf8_len(text);
        if (len == 0) {
            buf_printf(out, "\\x%02x", text.data[0]);
        } else {
            buf_append(out, text.data, len);
        }
        text = slice_skip(text, len == 0 ? 1 : len);
    }
    if (text.len > 0) {
        buf_append_str(out, "...");
    }
    wrap_field(out, number, start);
}

static void append_attribute(struct buf *out, uint32_t number,
                             const struct span_attribute *attribute)
{
    size_t start = out->len;
    append_bytes(out, KEY_VALUE_KEY, slice_str(attribute->name));
    size_t value_start = out->len;
    switch (attribute->type) {
    case SPAN_VALUE_TEXT:
        append_text(out, ANY_VALUE_STRING, attribute->text);
        break;
    case SPAN_VALUE_BOOL:
        append_uint(out, ANY_VALUE_BOOL, (uint64_t)attribute->number);
        break;
    case SPAN_VALUE_INT:
        append_uint(out, ANY_VALUE_INT, (uint64_t)attribute->number);
        break;
    }
    wrap_field(out, KEY_VALUE_VALUE, value_start);
    wrap_field(out, number, start);
}

void span_encode(const struct trace *trace, const struct span *span, struct buf *out)
{
    size_t start = out->len;
    append_bytes(out, SPAN_TRACE_ID, slice_of(trace->id, sizeof(trace->id)));
    append_span_id(out, SPAN_SPAN_ID, span->id);
    if (trace->state.len > 0) {
        append_text(out, SPAN_TRACE_STATE, trace->state);
    }
    if (span->parent_id != 0) {
        append_span_id(out, SPAN_PARENT_SPAN_ID, span->parent_id);
    }
    append_bytes(out, SPAN_NAME, slice_str(span->name));
    append_uint(out, SPAN_KIND, span->is_server ? KIND_SERVER : KIND_INTERNAL);
    append_fixed64(out, SPAN_START_TIME, span->start + trace->clock_offset_ns);
    append_fixed64(out, SPAN_END_TIME, span->end + trace->clock_offset_ns);
    for (size_t i = 0; i < span->attribute_count; i++) {
        append_attribute(out, SPAN_ATTRIBUTES, &span->attributes[i]);
    }
    if (span->error != NULL) {
        size_t status_start = out->len;
        append_text(out, STATUS_MESSAGE, slice_str(span->error));
        append_uint(out, STATUS_CODE, STATUS_CODE_ERROR);
        wrap_field(out, SPAN_STATUS, status_start);
    }
    bool has_remote_parent = span->is_server && span->parent_id != 0;
    uint32_t flags =
        trace->flags | FLAG_HAS_IS_REMOTE | (has_remote_parent ? FLAG_PARENT_IS_REMOTE : 0);
    append_varint(out, pbwire_tag(SPAN_FLAGS, PBWIRE_FIXED32));
    put_le32(buf_extend(out, sizeof(flags)), flags);
    wrap_field(out, SCOPE_SPANS_SPANS, start);
}

void span_encode_request(const struct span_attribute *resource, size_t resource_count,
                         struct slice spans, struct buf *out)
{
    size_t start = out->len;
    for (size_t i = 0; i < resource_count; i++) {
        append_attribute(out, RESOURCE_ATTRIBUTES, &resource[i]);
    }
    wrap_field(out, RESOURCE_SPANS_RESOURCE, start);
    size_t scope_start = out->len;
    append_bytes(out, SCOPE_NAME, SLICE(SCOPE));
    wrap_field(out, SCOPE_SPANS_SCOPE, scope_start);
    buf_append_slice(out, spans);
    wrap_field(out, RESOURCE_SPANS_SCOPE_SPANS, scope_start);
    wrap_field(out, REQUEST_RESOURCE_SPANS, start);
}

/* Returns false if `message` is malformed. An absent field leaves *out unchanged. */
static bool find_field(struct slice message, uint32_t number, enum pbwire_type type,
                       struct pbwire_field *out)
{
    struct pbwire_iter fields = pbwire_iter_init(message);
    struct pbwire_field field;
    while (pbwire_next(&fields, &field)) {
        if (field.number == number && field.type == type) {
            *out = field;
        }
    }
    return fields.err == ERR_OK;
}

uint64_t span_decode_rejected(struct slice response, struct slice *why_out)
{
    struct pbwire_field partial = {.bytes = SLICE("")};
    struct pbwire_field count = {0};
    struct pbwire_field why = {.bytes = SLICE("the collector rejected the spans")};
    if (!find_field(response, RESPONSE_PARTIAL_SUCCESS, PBWIRE_BYTES, &partial) ||
        !find_field(partial.bytes, PARTIAL_SUCCESS_REJECTED_SPANS, PBWIRE_VARINT, &count) ||
        !find_field(partial.bytes, PARTIAL_SUCCESS_ERROR_MESSAGE, PBWIRE_BYTES, &why)) {
        *why_out = SLICE("the collector's response is malformed");
        return UINT64_MAX;
    }
    *why_out = why.bytes;
    return count.value;
}
