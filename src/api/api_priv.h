/* Shared inside api/ only. */
#ifndef API_API_PRIV_H
#define API_API_PRIV_H

#include "api/api.h"
#include "api/caller.h"
#include "api/limits/limits.h"
#include "net/json_gateway/gateway.h"
#include "net/server/rpc_metrics.h"

struct activity;
struct caller;
struct rpc_tables;
struct rpc_watch;

/* What a listener serves: the context of its requests. */
struct web {
    struct api *api;
    bool is_client; /* the client API: CORS, Host check, /version, /debug, gateway */
    bool has_metrics;
    bool has_version;
    bool is_peer; /* what other members ask for */
};

/* etcd_server_healthcheck{,s_total} of one check. */
struct check_series {
    const char *name;
    const char *type;
    struct metric *last;
    struct metric *total[2]; /* errors, successes */
};

/* rpc_lasting.c's: the calls that may go on for ever. */
struct rpc_lastings {
    struct list calls;   /* struct rpc_lasting */
    size_t need_leader;  /* of them, those that are to end without one */
    unsigned leaderless; /* looks without one, up to the last */
    struct timer timer;
    bool is_stopping;
    /* While this member is unavailable. Otherwise `retries` is NULL. */
    struct retries *retries;
    mono_ns outage_began;
};

/* rpc_guard.c's: the permissions that long-lived calls depend on. */
struct rpc_guards {
    struct list valid;   /* struct rpc_guard */
    struct list revoked; /* the same, until `notify` has told their calls */
    struct task notify;
};

/* rpc_stream.c: the streams that have ended and have no pending request, until `free` runs. */
struct rpc_ended_streams {
    struct list list;
    struct task free;
};

struct api {
    struct api_options options;
    struct server *server;
    const struct config *config;
    uint32_t message_max; /* of a gRPC request */
    size_t body_max;      /* of a request in JSON: any that large still fits */
    char *body_refusal;   /* the answer to a larger one */
    struct rpc_metrics *rpc_metrics;
    struct rpc_tables *tables;   /* rpc.c's */
    size_t snapshot_streams;     /* rpc_snapshot.c's, open now */
    size_t renewal_bytes;        /* The memory of pending renewals on all streams (rpc_lease.c). */
    struct passwords *passwords; /* rpc_auth.c's */
    struct password_turns *password_turns;
    struct list health_watches;    /* rpc_health.c's */
    struct list held_calls;        /* rpc_token.c's */
    struct reserve_pool *reserves; /* See http_options. */
    bool has_v2_auth;              /* the directories of v2_auth.c are there */
    struct rpc_watch *watch;
    struct rpc_lastings lasting;
    struct rpc_guards guards;
    struct rpc_ended_streams ended_streams;
    struct limits limits;
    struct web client_web;
    struct gateway_host gateway; /* of client_web */
    struct web metrics_web;
    struct web peer_web;
    struct metric *scrapes; /* of /metrics that were answered */
    struct metric *health_ok;
    struct metric *health_failed;
    struct check_series checks[8];
    size_t check_count;
    struct metric *bytes_in;
    struct metric *bytes_out;
    struct activity *activity;
    struct usage_book usage;
    struct http_server *servers[8]; /* for their statistics */
    size_t server_count;
};

/* rpc.c */
void api__add_services(struct api *api, struct http_server *server);
void api__tables_free(struct api *api);
/* The method behind a path of the JSON gateway; NULL: there is none. */
const struct method_spec *api__find_http(struct slice path);
enum admission_class api__admission_of(const struct grpc_method *method,
                                       const struct slice *message);

/* rpc_auth.c */
void api__passwords_init(struct api *api);
void api__passwords_fini(struct api *api);
/* A password that has been found good is known by a digest of it and of what is stored of it: 32
 * bytes. */
void api__password_digest(const struct api *api, struct slice stored, const char *password,
                          uint8_t out[32]);
bool api__password_is_known(const struct api *api, const uint8_t digest[32]);
void api__password_remember(struct api *api, const uint8_t digest[32]);

/* rpc_stream.c */
void rpc_streams_init(struct api *api);
void rpc_streams_fini(struct api *api);

/* rpc_watch.c */
struct rpc_watch *rpc_watch_new(struct api *api);
void rpc_watch_free(struct rpc_watch **watch); /* its calls are gone */

/* Adds the open watches to the accounts of their clients, and returns their number. */
uint64_t rpc_watch_count(struct rpc_watch *watch);

/* rpc_activity.c */
struct activity *activity_new(struct api *api);
void activity_free(struct activity **activity);
/* Counts a request that is about to be submitted, and names the client that pays for it. */
void api__account(const struct caller *caller, struct server_request *request);

/* rpc_lasting.c */
void rpc_lastings_init(struct api *api);
/* Compatibility: etcd stops at once, whoever watches; clients find the next member. */
void rpc_lastings_stop(struct api *api);
void rpc_lastings_fini(struct api *api); /* none is left */

/* rpc_guard.c */
void rpc_guards_init(struct api *api);
void rpc_guards_fini(struct api *api); /* every guard has ended */

/* endpoints.c */
void web__on_request(struct http_request *request, void *ctx);
bool web__is_early(struct http_request *request, void *ctx);
bool web__has_secret(struct http_request *request, void *ctx);
/* The path that is asked for, without its escapes; of clients, "/v3/" instead of "/v3beta/". */
struct slice web__path(const struct web *web, struct http_request *request);
/* Answers with the CORS fields that this listener owes. `type` NULL: Go's sniffed plain text. */
void web__reply(const struct web *web, struct http_request *request, unsigned status,
                const char *type, struct slice body);
/* The same with other fields, or with a body that follows (http_reply_begin()). */
void web__reply_fields(const struct web *web, struct http_request *request, unsigned status,
                       const struct http_field *fields, size_t count, struct slice body);
void web__reply_begin(const struct web *web, struct http_request *request, unsigned status,
                      const struct http_field *fields, size_t count, http_event_fn *on_event,
                      void *ctx);
/* request_log.c: called for every answer. */
void web__log_answer(const struct web *web, const struct http_request *request, unsigned status);
/* audit_events.c: a request of the v2 API, for --audit-log. */
void web__audit_v2(const struct web *web, struct http_request *request, unsigned status);
/* Go's http.Error: plain text, nosniff, a newline behind. */
void web__reply_error(const struct web *web, struct http_request *request, unsigned status,
                      const char *text);
/* False, and answered 405, when the method is not GET. */
bool web__is_get(const struct web *web, struct http_request *request);

/* peer_http.c; false: nothing of the peer port */
bool web__peer(const struct web *web, struct http_request *request, struct slice path);
/* The cluster's version for /version there; "" before it is decided. */
const char *web__version_to_join(const struct web *web, struct http_request *request);

/* 200, with the field by which peers tell clusters apart. */
void web__reply_with_cluster(const struct web *web, struct http_request *request, const char *type,
                             struct slice body);

/* peer_hash.c */
void web__peer_hash(const struct web *web, struct http_request *request);

/* peer_lease.c */
void web__peer_renew(const struct web *web, struct http_request *request);
void web__peer_lease_time(const struct web *web, struct http_request *request);

/* v2.c: what is under /v2/ */
bool web__is_v2(const struct web *web, struct slice path);
/* Returns true if v2 authentication is enabled. It does not count in the statistics of the store. */
bool web__v2_has_auth(const struct web *web);
void web__v2(const struct web *web, struct http_request *request, struct slice path);

/* health.c */
void web__health(const struct web *web, struct http_request *request);
/* /livez, /readyz and one check of them; `check` is what is behind the second slash, or empty. */
void web__livez(const struct web *web, struct http_request *request, struct slice check);
void web__readyz(const struct web *web, struct http_request *request, struct slice check);
/* debug_pprof.c: `name` is what follows /debug/pprof/. */
void web__pprof(const struct web *web, struct http_request *request, struct slice name);

/* Returns true for a client that only --client-cert-optional has let in. Nothing but a password identifies it. */
bool api__needs_password(const struct api *api, const struct http_origin *origin);

#endif
