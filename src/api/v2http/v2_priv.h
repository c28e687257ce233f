/* Shared inside api/v2_*.c only: the v2 API, which etcd has up to 3.5 (--enable-v2).
 *
 *   v2_form.c     parameters, in the query or as a form
 *   v2_keys.c     /v2/keys
 *   v2_listing.c  the same for a large directory
 *   v2_watch.c    the same with wait=true
 *   v2_access.c   who may do what
 *   v2_auth.c     /v2/auth: users and roles, whose JSON is v2_record.h's
 *   v2_admin.c    /v2/members, /v2/machines, /v2/stats
 *   v2_discovery.c  /new: tokens for --discovery
 *
 * Compatibility: etcd 3.4.23 is the judge, down to the bytes (test/e2e/v2/v2_differential_test.py). */
#ifndef API_V2_PRIV_H
#define API_V2_PRIV_H

#include "api/api_priv.h"
#include "api/password_turn.h"
#include "machine/apply_v2.h"

/* ---- v2_form.c ------------------------------------------------------------------------------- */

enum v2_param {
    V2_PARAM_DIR,
    V2_PARAM_NO_VALUE_ON_SUCCESS,
    V2_PARAM_PREV_EXIST,
    V2_PARAM_PREV_INDEX,
    V2_PARAM_PREV_VALUE,
    V2_PARAM_QUORUM,
    V2_PARAM_RECURSIVE,
    V2_PARAM_REFRESH,
    V2_PARAM_SORTED,
    V2_PARAM_STREAM,
    V2_PARAM_TTL,
    V2_PARAM_VALUE,
    V2_PARAM_WAIT,
    V2_PARAM_WAIT_INDEX,
    V2_PARAM_COUNT,
};
struct v2_form {
    struct slice value[V2_PARAM_COUNT]; /* in the request's arena */
    bool has[V2_PARAM_COUNT];
};
/* The first value of each, those of the body before those of the query. ERR_INVALID with Go's
 * sentence. */
FALLIBLE v2_form_read(struct http_request *request, struct v2_form *out, struct errbuf *why);

/* A request for the log. Compatibility: every scalar but the id, which the server puts before them, is written, as gogo does
 * for proto2. */
Etcdserverpb__Request v2__new_message(void);

/* ---- answers --------------------------------------------------------------------------------- */

/* False, and answered 405, when the method is none of `methods`: "GET,PUT". */
bool v2__allows(const struct web *web, struct http_request *request, const char *methods);
/* The cluster's id in the text form, for X-Etcd-Cluster-Id. */
struct slice v2__cluster_id(const struct web *web, struct http_request *request);
/* A field with the number in decimal, which is in the request's arena. */
struct http_field v2__number_field(struct http_request *request, struct slice name, uint64_t value);
/* {"errorCode":…} with its status. */
void v2__reply_error(const struct web *web, struct http_request *request, enum v2_error error,
                     const char *cause, uint64_t index);
/* {"message":…}, as all but /v2/keys answer. Without the cluster's id when `is_early`. */
void v2__reply_message(const struct web *web, struct http_request *request, unsigned status,
                       bool is_early, const char *message);
/* Responds with 429, because a limit has rejected the request. */
void v2__reply_limited(const struct web *web, struct http_request *request, const char *why);
/* JSON with a newline behind it, and the cluster's id. */
void v2__reply_json(const struct web *web, struct http_request *request, unsigned status,
                    struct buf *text);

/* ---- v2_access.c ----------------------------------------------------------------------------- */

struct v2_access;
typedef void v2_access_fn(struct v2_access *access, bool is_allowed);
/* Embedded in what waits for the answer, which lies in the request's arena. */
struct v2_access {
    const struct web *web;
    struct http_request *http;
    struct slice key; /* "/foo"; data NULL: it takes the role root */
    bool is_recursive;
    v2_access_fn *done; /* perhaps at once */

    struct password_turn turn; /* compares a password */
    struct slice user;
    char *password;
    struct slice hashed;
    uint8_t digest[32];
    bool is_good;          /* `user` is authenticated */
    struct arena *recheck; /* scratch memory during v2_access_still_allows(), else NULL */
};
void v2_access_check(struct v2_access *access);
/* Is a request that v2_access_check() has allowed still allowed? It does not count in the store's
 * statistics. */
bool v2_access_still_allows(struct v2_access *access);
struct caller v2_access_caller(const struct v2_access *access);
/* api__submit() for a request that v2_access_check() has allowed. */
void v2_access_submit(const struct v2_access *access, struct server_request *request);
bool v2_auth_is_enabled(const struct web *web);

/* ---- paths ----------------------------------------------------------------------------------- */

void v2__keys(const struct web *web, struct http_request *request, struct slice key);
void v2__members(const struct web *web, struct http_request *request, struct slice name);
void v2__machines(const struct web *web, struct http_request *request);
/* v2_discovery.c: /new */
void v2__new_token(const struct web *web, struct http_request *request);
/* False: there is no such path, and it is not answered. */
bool v2__stats(const struct web *web, struct http_request *request, struct slice name);
bool v2__auth(const struct web *web, struct http_request *request, struct slice rest);

/* v2_listing.c: takes the image, and borrows `access` until the response ends. */
void v2__reply_listing(const struct v2_access *access, const struct http_field *fields,
                       size_t count, struct v2_image *image);

/* v2_watch.c: answers until the client leaves, or until `access`, which is borrowed, is no longer allowed.
 * `path` is the store's. */
void v2__watch(struct v2_access *access, struct slice path, bool is_stream, uint64_t since);

#endif
