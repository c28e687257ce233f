/* The whole fields of a piece are a message by themselves, since protobuf is merged by putting one
 * behind the other. So they are decoded and written as one. A list stays open, because the next piece may continue it. */
#include "codec/json/pbjson.h"

#include "base/text/json_writer.h"
#include "codec/proto/pb_priv.h"
#include "codec/proto/pbwire.h"

void pbjson_pieces_init(struct pbjson_pieces *pieces, const ProtobufCMessageDescriptor *type)
{
    *pieces = (struct pbjson_pieces){.type = type};
}

void pbjson_pieces_fini(struct pbjson_pieces *pieces)
{
    buf_fini(&pieces->rest);
}

/* The length of the whole fields at the front of a text. */
static size_t whole_fields(pb_type *type, struct slice text)
{
    size_t len = 0;
    struct pbwire_iter it = pbwire_iter_init(text);
    struct pbwire_field field;
    while (pbwire_next(&it, &field)) {
        ASSERT(protobuf_c_message_descriptor_get_field(type, field.number) != NULL);
        len = (size_t)(it.next - text.data);
    }
    ASSERT(it.err == ERR_OK || it.err == ERR_EOF);
    return len;
}

static void add_fields(struct pbjson_pieces *pieces, struct slice bytes)
{
    struct arena arena;
    void *message = NULL;
    arena_init(&arena);
    enum err err = pb_decode_limits(&arena, pieces->type, bytes, PB_LIMITS_NONE, &message, NULL);
    ASSERT(err == ERR_OK);
    pbjson__put_fields(message, PBJSON_PROTO, &pieces->json, &pieces->open);
    arena_fini(&arena);
}

void pbjson_pieces_add(struct pbjson_pieces *pieces, struct slice piece, bool is_last,
                       struct buf *out)
{
    if (!pieces->has_begun) {
        pieces->has_begun = true;
        pieces->json = json_begin_object(out, JSON_ESCAPE_PROTO);
    }
    pieces->json.out = out;
    struct slice text = piece;
    if (pieces->rest.len > 0) {
        buf_append_slice(&pieces->rest, piece);
        text = buf_slice(&pieces->rest);
    }
    size_t len = whole_fields(pieces->type, text);
    if (len > 0) {
        add_fields(pieces, slice_of(text.data, len));
    }
    if (pieces->rest.len > 0) {
        buf_consume(&pieces->rest, len);
    } else {
        buf_append_slice(&pieces->rest, slice_skip(text, len));
    }
    if (is_last) {
        ASSERT(pieces->rest.len == 0);
        if (pieces->open != NULL) {
            json_close(&pieces->json);
        }
        json_end(&pieces->json);
    }
}
