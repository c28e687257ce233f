/* Streams the response to a GET of a large directory. Once the directory has been copied into an image
 * (state/v2store/v2store.h), its JSON is encoded on the pool, one piece at a time, as fast as the client reads.
 *
 * The image stays in memory until the last piece is encoded or the client disconnects. */
#include "api/v2http/v2_priv.h"

#define PIECE_BYTES ((size_t)128 << 10)

struct listing {
    struct env *env;
    const struct v2_access *access;
    struct http_request *http;
    struct v2_image *image; /* freed on the pool with the last piece, then NULL */
    struct job job;
    struct buf text;
    bool is_working; /* the image is being copied, or a job is running */
    bool is_gone;    /* the client has disconnected */
    bool is_dropped; /* the job only frees the image */
};

static void piece_run(struct job *job)
{
    struct listing *listing = CONTAINER_OF(job, struct listing, job);
    if (listing->is_dropped || v2_image_write(listing->image, PIECE_BYTES, &listing->text)) {
        buf_append_byte(&listing->text, '\n');
        v2_image_free(&listing->image);
    }
}

static void make_piece(struct listing *listing)
{
    listing->is_working = true;
    listing->is_dropped =
        listing->is_gone ||
        !admission_may_take(listing->access->web->api->options.admission, 2 * PIECE_BYTES, NULL);
    executor_submit(env_pool(listing->env, POOL_CODEC), &listing->job);
}

static void piece_done(struct job *job)
{
    struct listing *listing = CONTAINER_OF(job, struct listing, job);
    const struct caller caller = v2_access_caller(listing->access);
    listing->is_working = false;
    if (listing->is_dropped) {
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
        make_piece(listing);
    }
}

/* Called when the response is writable again, or when the client has disconnected. */
static void on_http(struct http_request *, bool is_gone, void *ctx)
{
    struct listing *listing = ctx;
    listing->is_gone |= is_gone;
    if (!listing->is_working) {
        make_piece(listing);
    }
}

static void on_copied(void *ctx)
{
    make_piece(ctx);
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
    listing->is_working = true;
    web__reply_begin(web, request, 200, fields, count, on_http, listing);
    v2store_when_complete(server_v2store(web->api->server), image, on_copied, listing);
}
