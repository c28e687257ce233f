/* Escapes zero bytes in protobuf string fields, and validates the fields as UTF-8. pb_text.h gives the reason. */
#include "codec/proto/pb_text.h"

#include "base/text/utf8.h"
#include "codec/proto/pb_priv.h"

#define ZERO_LEN (sizeof(PB_TEXT_ZERO) - 1)

char *pb_text_escape(struct arena *arena, struct slice bytes)
{
    size_t len = 0;
    for (size_t i = 0; i < bytes.len; i++) {
        len += bytes.data[i] == 0 ? ZERO_LEN : 1;
    }
    char *text = arena_alloc(arena, len + 1);
    char *at = text;
    for (size_t i = 0; i < bytes.len; i++) {
        if (bytes.data[i] == 0) {
            memcpy(at, PB_TEXT_ZERO, sizeof(PB_TEXT_ZERO));
            at += ZERO_LEN;
        } else {
            *at++ = (char)bytes.data[i];
        }
    }
    *at = 0;
    return text;
}

struct slice pb_text_bytes(struct arena *arena, struct slice text)
{
    size_t len = pb_text_put(text, NULL);
    if (len == text.len) {
        return text;
    }
    uint8_t *bytes = arena_alloc(arena, len);
    return slice_of(bytes, pb_text_put(text, bytes));
}

size_t pb_text_put(struct slice text, uint8_t *out)
{
    size_t len = 0;
    for (size_t at = 0; at < text.len; len++) {
        bool is_zero =
            text.len - at >= ZERO_LEN && memcmp(text.data + at, PB_TEXT_ZERO, ZERO_LEN) == 0;
        if (out != NULL) {
            out[len] = is_zero ? 0 : text.data[at];
        }
        at += is_zero ? ZERO_LEN : 1;
    }
    return len;
}

/* Walks the message's string fields by their protobuf-c descriptors. A repeated field is a pointer to an array,
 * with its count at quantifier_offset. */
bool pb_text_is_utf8(const void *message, pb_text_excuse_fn *excuse, void *ctx)
{
    pb_type *type = ((const ProtobufCMessage *)message)->descriptor;
    for (unsigned at = 0; at < type->n_fields; at++) {
        pb_field *field = &type->fields[at];
        if (field->type != PROTOBUF_C_TYPE_STRING) {
            continue;
        }
        const void *slot = (const uint8_t *)message + field->offset;
        const char *const *texts = slot;
        size_t count = 1;
        if (field->label == PROTOBUF_C_LABEL_REPEATED) {
            texts = *(const char *const *const *)slot;
            memcpy(&count, (const uint8_t *)message + field->quantifier_offset, sizeof(count));
        }
        for (size_t i = 0; i < count; i++) {
            struct slice text = texts[i] == NULL ? SLICE_EMPTY : slice_str(texts[i]);
            if (!utf8_valid(text) && (excuse == NULL || !excuse(ctx, text))) {
                return false;
            }
        }
    }
    return true;
}
