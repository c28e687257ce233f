/* The internals of the v2 API (--enable-v2), which upstream etcd has up to 3.5. Only api/v2http includes this
 * header.
 *
 *   v2_form.c       parameters in the query or in a form
 *   v2_keys.c       /v2/keys
 *   v2_listing.c    /v2/keys for a large directory
 *   v2_watch.c      /v2/keys with wait=true
 *   v2_access.c     authentication and authorization
 *   v2_auth.c       /v2/auth: users and roles; v2_record.h has their JSON
 *   v2_admin.c      /v2/members, /v2/machines, /v2/stats
 *   v2_discovery.c  /new: tokens for --discovery
 *
 * Compatibility: responses match etcd 3.4.23 byte for byte (test/e2e/v2/v2_differential_test.py). */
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
/* Reads the first value of each parameter; the body takes precedence over the query. Returns ERR_INVALID with Go's
 * error message. */
FALLIBLE v2_form_read(struct http_request *request, struct v2_form *out, struct errbuf *why);

/* Returns an empty request for the Raft log. Compatibility: as gogo/protobuf does for proto2, every scalar is
 * encoded even if it is zero, except the ID, which the server prepends. */
Etcdserverpb__Request v2__new_message(void);

/* ---- responses ------------------------------------------------------------------------------- */

/* Returns true if the request's method is in `methods`, such as "GET,PUT". Otherwise responds with 405. */
bool v2__allows(const struct web *web, struct http_request *request, const char *methods);
/* Returns the cluster ID in hexadecimal, for X-Etcd-Cluster-Id. */
struct slice v2__cluster_id(const struct web *web, struct http_request *request);
/* Returns a header field with a decimal value, which is allocated in the request's arena. */
struct http_field v2__number_field(struct http_request *request, struct slice name, uint64_t value);
/* Responds with {"errorCode":…} and the error's HTTP status. */
void v2__reply_error(const struct web *web, struct http_request *request, enum v2_error error,
                     const char *cause, uint64_t index);
/* Responds with {"message":…}, the error format of all paths except /v2/keys. */
void v2__reply_message(const struct web *web, struct http_request *request, unsigned status,
                       bool omits_cluster_id, const char *message);
/* Responds with 429, because a limit has rejected the request. */
void v2__reply_limited(const struct web *web, struct http_request *request, const char *why);
/* Appends a newline to `text`, and responds with it as JSON, with X-Etcd-Cluster-Id. */
void v2__reply_json(const struct web *web, struct http_request *request, unsigned status,
                    struct buf *text);

/* ---- v2_access.c ----------------------------------------------------------------------------- */

struct v2_access;
typedef void v2_access_fn(struct v2_access *access, bool is_allowed);
/* The permission check of one request. The caller embeds it in the request's arena, and sets the fields up to
 * `done`. */
struct v2_access {
    const struct web *web;
    struct http_request *http;
    struct slice key; /* "/foo"; if its data is NULL, the role root is required */
    bool is_recursive;
    v2_access_fn *done; /* may be called before v2_access_check() returns */

    struct password_turn turn; /* compares a password */
    struct slice user;
    char *password;
    struct slice hashed;
    uint8_t digest[32];
    bool is_authenticated; /* `user` is authenticated */
    struct arena *recheck; /* scratch memory during v2_access_still_allows(), else NULL */
    struct server_request *submitted; /* by v2_access_submit() */
};
/* Authenticates the request, checks its permission, and calls access->done(). */
void v2_access_check(struct v2_access *access);
/* Returns true if a request that v2_access_check() has allowed is still allowed. Its reads do not count in the
 * store's statistics. */
bool v2_access_still_allows(struct v2_access *access);
struct caller v2_access_caller(const struct v2_access *access);
/* api__submit() for a request that v2_access_check() has allowed. */
void v2_access_submit(struct v2_access *access, struct server_request *request);
bool v2_auth_is_enabled(const struct web *web);

/* ---- paths ----------------------------------------------------------------------------------- */

void v2__keys(const struct web *web, struct http_request *request, struct slice key);
void v2__members(const struct web *web, struct http_request *request, struct slice name);
void v2__machines(const struct web *web, struct http_request *request);
/* v2_discovery.c: /new */
void v2__new_token(const struct web *web, struct http_request *request);
/* v2__stats() and v2__auth() return false, without responding, if the path does not exist. */
bool v2__stats(const struct web *web, struct http_request *request, struct slice name);
bool v2__auth(const struct web *web, struct http_request *request, struct slice rest);

/* v2_listing.c: takes the image, and borrows `access` until the response ends. */
void v2__reply_listing(const struct v2_access *access, const struct http_field *fields,
                       size_t count, struct v2_image *image);

/* v2_watch.c: sends events until the client disconnects, or until `access`, which is borrowed, is no longer allowed.
 * `path` is a path in the store. */
void v2__watch(struct v2_access *access, struct slice path, bool is_stream, uint64_t since);

#endif
