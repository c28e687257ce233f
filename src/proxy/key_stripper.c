/* A streaming protobuf parser. It collects each field's head (the tag, and the length or varint value) byte by byte,
 * and then does one of three things: descends into a nested message, replaces the prefix of a KeyValue's key with
 * the filler described in key_stripper.h, or copies the field unchanged. */
#include "proxy/key_stripper.h"

#include "rpc.pb-c.h"

#define KEY_FIELD 1 /* of mvccpb.KeyValue */
#define KEY_TAG (KEY_FIELD << 3 | PBWIRE_BYTES)
#define DEPTH_MAX 10000 /* as in Go's protobuf */

/* A message that is being parsed. The levels form a stack, from the response to the innermost message. */
struct stripper_level {
    const ProtobufCMessageDescriptor *type;
    uint64_t end; /* the offset in the response at which the message ends */
    unsigned depth;
    struct stripper_level *outer;
    struct stripper_level *inner; /* Kept for the next nested message. */
};

/* Appends a varint of exactly `width` bytes. */
static void append_padded_varint(struct outq *out, uint64_t value, size_t width)
{
    uint8_t *at = outq_room(out, width);
    for (size_t i = 0; i < width; i++, value >>= 7) {
        at[i] = (uint8_t)((value & 0x7f) | (i + 1 < width ? 0x80 : 0));
    }
}

/* Appends the filler and the head of the stripped key. Together they are as long as the original head and the
 * prefix. */
static void append_key_head(const struct key_stripper *stripper, uint64_t key_len, struct outq *out)
{
    static const uint8_t zeros[64];
    size_t prefix_len = stripper->prefix_len;
    if (prefix_len > 1) {
        /* The filler is a key field of zeros: 1 byte of tag, `width` bytes of length, and the rest of prefix_len. */
        size_t width = pbwire_varint_size(prefix_len);
        size_t left = prefix_len - 1 - width;
        append_padded_varint(out, KEY_TAG, 1);
        append_padded_varint(out, left, width);
        while (left > 0) {
            size_t part = MIN(left, sizeof(zeros));
            outq_append(out, zeros, part);
            left -= part;
        }
    }
    append_padded_varint(out, KEY_TAG, 1);
    /* The length takes the rest of the original head, and one byte more for a one-byte prefix, which has no filler. */
    append_padded_varint(out, key_len - prefix_len, stripper->head_len - (prefix_len > 1));
}

static FALLIBLE enter_message(struct key_stripper *stripper, const ProtobufCMessageDescriptor *type,
                              uint64_t len)
{
    struct stripper_level *outer = stripper->level;
    if (outer->depth == DEPTH_MAX) {
        return ERR_CORRUPT;
    }
    if (outer->inner == NULL) {
        outer->inner = ARENA_NEW(stripper->arena, struct stripper_level);
        *outer->inner = (struct stripper_level){.depth = outer->depth + 1, .outer = outer};
    }
    stripper->level = outer->inner;
    stripper->level->type = type;
    stripper->level->end = stripper->offset + len;
    return ERR_OK;
}

/* Parses the head collected so far. `len_out` is the number of bytes after it. ERR_EOF: the head is incomplete. */
static FALLIBLE parse_head(const struct key_stripper *stripper, uint64_t *tag_out,
                           uint64_t *len_out)
{
    const uint8_t *end = stripper->head + stripper->head_len;
    enum err err = ERR_OK;
    uint64_t value = 0;
    const uint8_t *at = pbwire_get_varint(stripper->head, end, tag_out, &err);
    TRY(err);
    uint64_t type = *tag_out & 7; /* the wire type */
    if (type == PBWIRE_FIXED32 || type == PBWIRE_FIXED64) {
        *len_out = type == PBWIRE_FIXED32 ? 4 : 8;
        return ERR_OK;
    }
    if (type != PBWIRE_VARINT && type != PBWIRE_BYTES) {
        return ERR_CORRUPT;
    }
    pbwire_get_varint(at, end, &value, &err);
    *len_out = type == PBWIRE_BYTES ? value : 0;
    return err;
}

/* Outputs a complete head, and decides whether the field's `len` bytes are parsed, copied, or copied without the
 * prefix. */
static FALLIBLE begin_field(struct key_stripper *stripper, uint64_t tag, uint64_t len,
                            struct outq *out)
{
    const ProtobufCMessageDescriptor *type = stripper->level->type;
    bool is_key_value = type == &mvccpb__key_value__descriptor;
    if (len > stripper->level->end - stripper->offset) {
        return ERR_CORRUPT;
    }
    if (is_key_value && tag == KEY_TAG && len >= stripper->prefix_len) {
        append_key_head(stripper, len, out);
        stripper->skip_until = stripper->offset + stripper->prefix_len;
    } else {
        outq_append(out, stripper->head, stripper->head_len);
    }
    stripper->head_len = 0;
    if (!is_key_value && (tag & 7) == PBWIRE_BYTES) {
        const ProtobufCFieldDescriptor *field =
            protobuf_c_message_descriptor_get_field(type, (uint32_t)tag >> 3);
        if (field != NULL && field->type == PROTOBUF_C_TYPE_MESSAGE) {
            return enter_message(stripper, field->descriptor, len);
        }
    }
    stripper->copy_until = stripper->offset + len;
    return ERR_OK;
}

/* Leaves the messages that have ended, adds a byte to the head, and begins the field once its head is complete. */
static FALLIBLE take_head_byte(struct key_stripper *stripper, uint8_t byte, struct outq *out)
{
    uint64_t tag = 0;
    uint64_t len = 0;
    while (stripper->offset == stripper->level->end) {
        stripper->level = stripper->level->outer;
        ASSERT(stripper->level != NULL);
    }
    ASSERT(stripper->head_len < sizeof(stripper->head));
    stripper->head[stripper->head_len++] = byte;
    stripper->offset++;
    enum err err = parse_head(stripper, &tag, &len);
    if (err == ERR_OK) {
        return begin_field(stripper, tag, len, out);
    }
    return err == ERR_EOF && stripper->offset < stripper->level->end ? ERR_OK : ERR_CORRUPT;
}

void key_stripper_init(struct key_stripper *stripper, struct arena *arena, size_t prefix_len,
                       enum rewrite_kind kind, uint64_t len)
{
    ASSERT(prefix_len > 0);
    *stripper = (struct key_stripper){.arena = arena, .prefix_len = prefix_len};
    stripper->level = ARENA_NEW(arena, struct stripper_level);
    *stripper->level = (struct stripper_level){.type = rewrite_reply_type(kind), .end = len};
}

FALLIBLE key_stripper_feed(struct key_stripper *stripper, struct slice piece, struct outq *out)
{
    while (piece.len > 0) {
        size_t part = 1;
        if (stripper->offset < stripper->copy_until) {
            bool is_in_prefix = stripper->offset < stripper->skip_until;
            uint64_t left =
                (is_in_prefix ? stripper->skip_until : stripper->copy_until) - stripper->offset;
            part = left < piece.len ? (size_t)left : piece.len;
            if (!is_in_prefix) {
                outq_append(out, piece.data, part);
            }
            stripper->offset += part;
        } else {
            TRY(take_head_byte(stripper, piece.data[0], out));
        }
        piece = slice_skip(piece, part);
    }
    return ERR_OK;
}
