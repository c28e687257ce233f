#include "programs/diagnosis/fetch.h"

#include "base/text/gotime.h"
#include "codec/gzip.h"
#include "net/client/http_client.h"

#include <math.h>
#include <stdio.h>

double fetch_parse_date(struct slice text)
{
    static const char months[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
    const char *date = (const char *)text.data;
    char iso[32];
    int64_t ns = 0;
    if (text.len != sizeof("Sun, 06 Nov 1994 08:49:37 GMT") - 1) {
        return NAN;
    }
    size_t month = 0;
    while (month < 12 && memcmp(months + 3 * month, date + 8, 3) != 0) {
        month++;
    }
    snprintf(iso, sizeof(iso), "%.4s-%02zu-%.2sT%.8sZ", date + 12, month + 1, date + 5, date + 17);
    return go_parse_time(slice_str(iso), &ns) == ERR_OK ? (double)ns / (double)NS_PER_SEC : NAN;
}

static void fetch_finish(struct fetch *fetch)
{
    fetch->is_done = true;
    if (fetch->done != NULL) {
        fetch->done(fetch);
    }
}

static void fetch_on_head(struct http_call *call, unsigned status, void *ctx)
{
    struct fetch *fetch = ctx;
    struct slice field;
    if (status != 200 && !(status == 503 && fetch->accepts_unavailable)) {
        errf(&fetch->why, ERR_IO, "HTTP status %u", status);
        http_call_cancel(&fetch->call);
        fetch_finish(fetch);
        return;
    }
    /* The server read its clock between the request and now, and truncated it to seconds. */
    double date = http_call_field(call, "Date", &field) ? fetch_parse_date(field) : NAN;
    fetch->clock_min = date - (double)env_now_wall(fetch->env) / (double)NS_PER_SEC;
    fetch->clock_max = date + 1 - (double)fetch->sent_at / (double)NS_PER_SEC;
    fetch->received_at = env_now_mono(fetch->env);
    fetch->certificate_expiry = http_call_certificate_expiry(call);
    fetch->is_gzip =
        http_call_field(call, "Content-Encoding", &field) && slice_eq_str(field, "gzip");
}

static void fetch_on_body(struct http_call *call, struct slice bytes, void *ctx)
{
    struct fetch *fetch = ctx;
    UNUSED(call);
    if (bytes.len > FETCH_LEN_MAX - fetch->body.len) {
        errf(&fetch->why, ERR_TOO_LARGE, "the response is too large");
        http_call_cancel(&fetch->call);
        fetch_finish(fetch);
        return;
    }
    buf_append_slice(&fetch->body, bytes);
}

static void fetch_on_end(struct http_call *call, enum err err, const char *why, void *ctx)
{
    struct fetch *fetch = ctx;
    UNUSED(call);
    fetch->call = NULL;
    if (err != ERR_OK) {
        errf(&fetch->why, err, "%s", why[0] == 0 ? "the connection failed" : why);
    } else if (fetch->is_gzip) {
        struct buf packed = fetch->body;
        fetch->body = (struct buf){0};
        if (gzip_decode(buf_slice(&packed), FETCH_LEN_MAX, &fetch->body) != ERR_OK) {
            errf(&fetch->why, ERR_CORRUPT, "the response is too large, or invalid gzip");
        }
        buf_fini(&packed);
    }
    fetch_finish(fetch);
}

void fetch_start(struct fetch *fetch, struct env *env, const struct surveyor *surveyor,
                 const char *endpoint, const char *path, uint64_t timeout_ns)
{
    static const struct http_call_handler handler = {
        .head = fetch_on_head, .body = fetch_on_body, .end = fetch_on_end};
    const struct http_field gzip = {SLICE("Accept-Encoding"), SLICE("gzip")};
    struct http_call_options options = {
        .method = "GET",
        .path = path,
        .fields = &gzip,
        .field_count = 1,
        .keeps =
            true, /* A member that has run out of descriptors still serves an open connection. */
        .total_ns = timeout_ns > 0 ? timeout_ns : 1, /* 0 would be no limit. */
        .handler = &handler,
        .ctx = fetch,
    };
    ASSERT(fetch->call == NULL);
    fetch->env = env;
    fetch->sent_at = env_now_wall(env);
    fetch->call = surveyor_http_start(surveyor, endpoint, &options);
}

void fetch_fini(struct fetch *fetch)
{
    http_call_cancel(&fetch->call);
    buf_fini(&fetch->body);
}
