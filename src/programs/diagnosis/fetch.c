#include "programs/diagnosis/fetch.h"

#include "codec/gzip.h"

#include <math.h>
#include <stdio.h>
#include <time.h>

double fetch_parse_date(struct slice text)
{
    char date[sizeof("Sun, 06 Nov 1994 08:49:37 GMT")];
    struct tm tm = {0};
    if (text.len != sizeof(date) - 1) {
        return NAN;
    }
    snprintf(date, sizeof(date), "%.*s", (int)text.len, (const char *)text.data);
    return strptime(date, "%a, %d %b %Y %T GMT", &tm) == NULL ? NAN : (double)timegm(&tm);
}

/* Stores the decompressed body, and the range of the offset between the server's clock and this host's. */
static void read_response(struct fetch *fetch, const struct http_fetch *call,
                          const struct http_fetch_response *response)
{
    struct slice field;
    /* The server read its clock between the request and the head of its response, and truncated it to seconds. */
    double date = http_fetch_field(call, "Date", &field) ? fetch_parse_date(field) : NAN;
    wall_ns head_at =
        env_now_wall(fetch->env) - (wall_ns)(env_now_mono(fetch->env) - response->head_at);
    fetch->clock_min = date - (double)head_at / (double)NS_PER_SEC;
    fetch->clock_max = date + 1 - (double)fetch->sent_at / (double)NS_PER_SEC;
    fetch->received_at = response->head_at;
    fetch->certificate_expiry = response->certificate_expiry;
    if (!http_fetch_field(call, "Content-Encoding", &field) || !slice_eq_str(field, "gzip")) {
        buf_append_slice(&fetch->body, response->body);
    } else if (gzip_decode(response->body, FETCH_LEN_MAX, &fetch->body) != ERR_OK) {
        errf(&fetch->why, ERR_CORRUPT, "the response is too large, or invalid gzip");
    }
}

static void fetch_on_end(struct http_fetch *call, const struct http_fetch_response *response,
                         void *ctx)
{
    struct fetch *fetch = ctx;
    if (response->err != ERR_OK) {
        errf(&fetch->why, response->err, "%s",
             response->why[0] == 0 ? "the connection failed" : response->why);
    } else if (response->status != 200 &&
               !(response->status == 503 && fetch->accepts_unavailable)) {
        errf(&fetch->why, ERR_IO, "HTTP status %u", response->status);
    } else {
        read_response(fetch, call, response);
    }
    fetch->call = NULL;
    fetch->is_done = true;
    if (fetch->done != NULL) {
        fetch->done(fetch);
    }
}

void fetch_start(struct fetch *fetch, struct env *env, const struct surveyor *surveyor,
                 const char *endpoint, const char *path, uint64_t timeout_ns)
{
    const struct http_field gzip = {SLICE("Accept-Encoding"), SLICE("gzip")};
    /* Keep the connection open, so that a member that later runs out of file descriptors can still be scraped. */
    const struct http_fetch_options options = {
        .target = path,
        .response_max = FETCH_LEN_MAX,
        .fields = &gzip,
        .field_count = 1,
        .keep_alive = true,
        .total_ns = timeout_ns > 0 ? timeout_ns : 1, /* 0 would be no limit. */
        .done = fetch_on_end,
        .ctx = fetch,
    };
    ASSERT(fetch->call == NULL);
    fetch->env = env;
    fetch->sent_at = env_now_wall(env);
    fetch->call = surveyor_fetch(surveyor, endpoint, options);
}

void fetch_fini(struct fetch *fetch)
{
    http_fetch_cancel(&fetch->call);
    buf_fini(&fetch->body);
}
