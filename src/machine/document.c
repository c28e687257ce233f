/* Produces the "document" of a Raft snapshot: the v2 store, which includes the members, as JSON (machine.h).
 *
 * The document wraps an image, a point-in-time copy of the v2 store. The image is copied in steps on the loop, and
 * can then be encoded on any thread. */
#include "machine/machine_priv.h"

struct machine_document {
    struct v2_image *image;
};

struct machine_document *machine_document_new(struct machine *machine)
{
    struct machine_document *document = NEW(struct machine_document);
    document->image = v2store_image(machine->v2);
    return document;
}

void machine_document_wait(struct machine *machine, struct machine_document *document,
                           void (*copied)(void *ctx), void *ctx)
{
    v2store_when_complete(machine->v2, document->image, copied, ctx);
}

struct raft_payload *machine_document_end(struct machine_document **document)
{
    struct buf text = {0};
    (void)v2_image_write((*document)->image, SIZE_MAX, &text);
    machine_document_free(document);
    struct raft_payload *payload = raft_payload_copy(buf_slice(&text));
    buf_fini(&text);
    return payload;
}

void machine_document_free(struct machine_document **document)
{
    if (*document != NULL) {
        v2_image_free(&(*document)->image);
        mem_free(*document);
        *document = NULL;
    }
}

bool machine_is_copying(const struct machine *machine)
{
    return v2store_is_copying(machine->v2);
}
