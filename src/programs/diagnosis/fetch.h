/* A GET request to a member's client URL, whose response is collected within limits of time and size.
 *
 * Ownership: the caller embeds a zeroed fetch, and calls fetch_fini() whether or not it was started.
 * Threads:   loop thread only; done() is called from the loop. */
#ifndef DIAGNOSIS_FETCH_H
#define DIAGNOSIS_FETCH_H

#include "programs/survey/survey.h"

/* The /metrics of a member have about 200 kB. */
#define FETCH_LEN_MAX ((size_t)16 * 1024 * 1024)

struct fetch {
    /* Set by the caller. done() may be NULL, and may free the fetch. */
    void (*done)(struct fetch *fetch);
    void *ctx;
    bool accepts_unavailable; /* Status 503 counts like 200. */
    /* The result. */
    bool is_done;
    struct errbuf why; /* empty if the whole response has arrived, with status 200 */
    struct buf body;
    mono_ns received_at;
    double clock_min; /* this and the next two: see struct member_sample */
    double clock_max;
    int64_t certificate_expiry;
    /* The remaining fields are private. */
    struct env *env;
    struct http_fetch *call;
    wall_ns sent_at;
};

void fetch_start(struct fetch *fetch, struct env *env, const struct surveyor *surveyor,
                 const char *endpoint, const char *path, uint64_t timeout_ns);
/* Cancels the request if it is in flight, and frees the body. */
void fetch_fini(struct fetch *fetch);

/* Parses "Sun, 06 Nov 1994 08:49:37 GMT" (RFC 9110 section 5.6.7) into seconds since 1970, or NAN. */
double fetch_parse_date(struct slice text);

#endif
