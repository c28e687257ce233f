/* Translates a v2 request into an operation of the v2 store, and its outcome into a struct v2_response.
 *
 * A read yields an image: a point-in-time copy of the nodes (state/v2store/v2store.h). A small image is written as
 * JSON here. A large one is passed to the caller, which writes it in pieces. */
#include "machine/apply_v2.h"

#include "codec/proto/pb.h"
#include "machine/machine_priv.h"

/* Chooses the operation for a PUT from prevExist, prevIndex and prevValue, as etcd's applierV2 does. */
static void put(struct v2store *store, const Etcdserverpb__Request *request,
                const struct v2_change *change, struct v2_outcome *out)
{
    bool compares = change->prev_index > 0 || change->prev_value.len > 0;
    if (request->has_prevexist && !request->prevexist) {
        v2store_create(store, change, out);
    } else if (compares) {
        v2store_compare_and_swap(store, change, out);
    } else if (request->has_prevexist) {
        v2store_update(store, change, out);
    } else {
        v2store_set(store, change, out);
    }
}

static void delete(struct v2store *store, const struct v2_change *change, struct v2_outcome *out)
{
    if (change->prev_index > 0 || change->prev_value.len > 0) {
        v2store_compare_and_delete(store, change, out);
    } else {
        v2store_delete(store, change, out);
    }
}

static struct v2_change change_of(const Etcdserverpb__Request *request, int64_t now)
{
    return (struct v2_change){
        .path = pb_bytes(request->path),
        .value = pb_bytes(request->val),
        .is_dir = request->dir,
        .is_recursive = request->recursive,
        .is_refresh = request->refresh,
        .expires_at = request->expiration == 0 ? V2_PERMANENT : request->expiration,
        .prev_value = pb_bytes(request->prevvalue),
        .prev_index = request->previndex,
        .now = now,
    };
}

static struct v2_read read_of(const Etcdserverpb__Request *request, int64_t now)
{
    return (struct v2_read){
        .path = pb_bytes(request->path),
        .is_recursive = request->recursive,
        .is_sorted = request->sorted,
        .prefix = SLICE(V2_KEYS),
        .now = now,
    };
}

/* Appends a small response to *text and returns NULL. Returns an image for a large one. */
static struct v2_image *read_store(struct v2store *store, const struct v2_read *read,
                                   struct v2_outcome *out, struct buf *text)
{
    struct v2_image *image = v2store_list(store, read, out);
    if (image != NULL && v2_image_is_small(image)) {
        (void)v2_image_write(image, SIZE_MAX, text);
        v2_image_free(&image);
    }
    return image;
}

/* The machine reuses its text buffer unless it has grown beyond this size. */
#define TEXT_BUFFER_BYTES_MAX ((size_t)1 << 20)

/* Returns the machine's buffer for response text, emptied. */
static struct buf *reset_text_buffer(struct machine *machine)
{
    if (machine->v2_text.cap > TEXT_BUFFER_BYTES_MAX) {
        buf_fini(&machine->v2_text);
    }
    buf_reset(&machine->v2_text);
    return &machine->v2_text;
}

/* Builds a struct v2_response in the arena, and returns its bytes. `text` already has the JSON of a small read; that
 * of an error or an event is written here. */
static struct slice response_of(const struct v2_outcome *outcome, struct buf *text,
                                struct v2_image *image, struct arena *arena)
{
    struct v2_response *response = ARENA_NEW(arena, struct v2_response);
    response->image = image;
    response->error = outcome->error;
    response->index = outcome->index;
    if (outcome->error != V2_OK) {
        v2_outcome_write_error(outcome, SLICE(V2_KEYS), text);
    } else if (outcome->event != NULL) {
        response->action = outcome->event->action;
        response->creates = v2_event_creates(outcome->event);
        v2_event_write(outcome->event, SLICE(V2_KEYS), text);
    }
    buf_append_byte(text, '\n');
    response->text = slice_of(arena_dup(arena, text->data, text->len), text->len);
    return slice_of(response, sizeof(*response));
}

enum status machine__apply_v2_request(struct machine *machine, const void *message,
                                      struct arena *arena, struct slice *reply_out)
{
    const Etcdserverpb__Request *request = message;
    const char *method = request->method == NULL ? "" : request->method;
    /* The clock affects only the TTLs in responses; no state depends on it. */
    int64_t now = env_now_wall(machine->options.env);
    struct v2_change change = change_of(request, now);
    struct v2_outcome outcome = {0};
    struct v2_image *image = NULL;
    struct buf *text = reset_text_buffer(machine);
    if (strcmp(method, "PUT") == 0) {
        put(machine->v2, request, &change, &outcome);
    } else if (strcmp(method, "POST") == 0) {
        change.is_in_order = true;
        v2store_create(machine->v2, &change, &outcome);
    } else if (strcmp(method, "DELETE") == 0) {
        delete(machine->v2, &change, &outcome);
    } else if (strcmp(method, "QGET") == 0) {
        struct v2_read read = read_of(request, now);
        if (reply_out == NULL) {
            /* Only count the read in the store's statistics, as every member does. */
            v2store_get(machine->v2, &read, &outcome, NULL);
        } else {
            image = read_store(machine->v2, &read, &outcome, text);
        }
    } else if (strcmp(method, "SYNC") == 0) {
        uint64_t budget = UINT64_MAX;
        (void)v2store_expire(machine->v2, request->time, now, &budget);
    }
    if (reply_out != NULL) {
        *reply_out = response_of(&outcome, text, image, arena);
    }
    v2_outcome_fini(&outcome);
    return STATUS_OK;
}

bool machine_read_v2(struct machine *machine, const Etcdserverpb__Request *request,
                     bool is_opportunistic, struct arena *arena, struct slice *reply_out)
{
    struct v2_outcome outcome = {0};
    struct v2_read read = read_of(request, env_now_wall(machine->options.env));
    struct buf *text = reset_text_buffer(machine);
    read.is_opportunistic = is_opportunistic;
    struct v2_image *image = read_store(machine->v2, &read, &outcome, text);
    /* There is no response if an opportunistic read has given up on a large directory. */
    bool has_response = image != NULL || text->len > 0 || outcome.error != V2_OK;
    if (has_response) {
        *reply_out = response_of(&outcome, text, image, arena);
    }
    v2_outcome_fini(&outcome);
    return has_response;
}
