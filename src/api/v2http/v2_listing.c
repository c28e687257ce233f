/* Streams the response to a GET of a large directory:
 *   1. The store copies the directory, in steps, into an "image", a private copy (state/v2store/v2store.h).
 *   2. start_piece_job() starts a job on the pool that encodes the next PIECE_BYTES of JSON.
 *   3. piece_done() sends them, and repeats step 2 as soon as the client can take more.
 *
 * If the client disconnects or memory runs short, a last job only frees the image, and the response is aborted. */
#include "api/v2http/v2_priv.h"

#define PIECE_BYTES ((size_t)128 << 10)

struct listing {
    struct env *env;
    const struct v2_access *access;
    struct http_request *http;
    struct v2_image *image; /* freed on the pool with the last piece, then NULL */
    struct job job;
    struct buf text;
    bool is_busy;    /* the image is being copied, or a job is running */
    bool is_gone;    /* the client has disconnected */
    bool is_aborted; /* aborting: the job only frees the image */
};

static void piece_run(struct job *job)
{
    struct listing *listing = CONTAINER_OF(job, struct listing, job);
    /* | v2_image|v2_image_write() returns true after the last piece. */
    if (listing->is_aborted || v2_image_write(listing->image, PIECE_BYTES, &listing->text)) {
        buf_append_byte(&listing->text, '\n');
        v2_image_free(&listing->image);
    }
}

static void start_piece_job(struct listing *listing)
{
    listing->is_busy = true;
    listing->is_aborted =
        listing->is_gone ||
        !admission_may_take(listing->access->web->api->options.admission, 2 * PIECE_BYTES, NULL);
    executor_submit(env_pool(listing->env, POOL_CODEC), &listing->job);
}

static void piece_done(struct job *job)
{
    struct listing *listing = CONTAINER_OF(job, struct listing, job);
    const struct caller caller = v2_access_caller(listing->access);
    listing->is_busy = false;
    if (listing->is_aborted) {
        buf_fini(&listing->text);
        http_reply_abort(listing->http); /* frees the listing */
        return;
    }
    limits_charge_read(&listing->access->web->api->limits, &caller, listing->text.len);
    http_reply_write(listing->http, buf_slice(&listing->text));
    if (listing->image == NULL) {
        buf_fini(&listing->text);
        http_reply_end(listing->http); /* frees the listing */
        return;
    }
    buf_reset(&listing->text);
    if (listing->is_gone || http_reply_writable(listing->http)) {
        start_piece_job(listing);
    }
}

/* Called when the response is writable again, or when the client has disconnected. */
static void on_writable_or_gone(struct http_request *, bool is_gone, void *ctx)
{
    struct listing *listing = ctx;
    listing->is_gone |= is_gone;
    if (!listing->is_busy) {
        start_piece_job(listing);
    }
}

static void on_copied(void *ctx)
{
    start_piece_job(ctx);
}

void v2__reply_listing(const struct v2_access *access, const struct http_field *fields,
                       size_t count, struct v2_image *image)
{
    const struct web *web = access->web;
    struct http_request *request = access->http;
    struct errbuf why;
    if (!admission_has_memory(web->api->options.admission, ADMISSION_READ, &why)) {
        v2_image_free(&image);
        v2__reply_error(web, request, V2_RAFT_INTERNAL, why.text, 0);
        return;
    }
    struct listing *listing = ARENA_NEW(http_arena(request), struct listing);
    listing->env = web->api->options.env;
    listing->access = access;
    listing->http = request;
    listing->image = image;
    listing->job = (struct job){.run = piece_run, .done = piece_done};
    listing->is_busy = true;
    web__reply_begin(web, request, 200, fields, count, on_writable_or_gone, listing);
    v2store_when_complete(server_v2store(web->api->server), image, on_copied, listing);
}
