/* The declarations of release 0.6.0. A program that was compiled with them must run with every later library. */
#ifndef ETCDCLIENT_H
#define ETCDCLIENT_H

#include "etcdclient_version.h"
#include <stdbool.h>

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#ifdef __cplusplus
extern "C" {
#endif

const char *etcd_client_version(void);

struct etcd_slice {
    const void *data;
    size_t len;
};

static inline struct etcd_slice etcd_bytes(const void *data, size_t len)
{
    struct etcd_slice slice = {data, len};
    return slice;
}
static inline struct etcd_slice etcd_str(const char *text)
{
    return etcd_bytes(text, strlen(text));
}

enum etcd_code {
    ETCD_OK = 0,
    ETCD_CANCELED = 1,
    ETCD_UNKNOWN = 2,
    ETCD_INVALID_ARGUMENT = 3,
    ETCD_DEADLINE_EXCEEDED = 4,
    ETCD_NOT_FOUND = 5,
    ETCD_ALREADY_EXISTS = 6,
    ETCD_PERMISSION_DENIED = 7,
    ETCD_RESOURCE_EXHAUSTED = 8,
    ETCD_FAILED_PRECONDITION = 9,
    ETCD_ABORTED = 10,
    ETCD_OUT_OF_RANGE = 11,
    ETCD_UNIMPLEMENTED = 12,
    ETCD_INTERNAL = 13,
    ETCD_UNAVAILABLE = 14,
    ETCD_DATA_LOSS = 15,
    ETCD_UNAUTHENTICATED = 16,
    ETCD_CLOSED = 100,
    ETCD_WRONG_THREAD = 101,
    ETCD_LOCKED = 102,
    ETCD_SESSION_LOST = 103,
    ETCD_NOT_LEADER = 104,
    ETCD_NO_LEADER = 105,
};

struct etcd_error {
    int code;
    char text[508];
};

struct etcd_client;

struct etcd_options {
    const char *const *endpoints;
    size_t endpoint_count;
    const char *username;
    const char *password;
    uint32_t timeout_ms;
    uint32_t dial_timeout_ms;
    uint32_t keepalive_ms;
};

int etcd_open(const struct etcd_options *options, struct etcd_client **out,
              struct etcd_error *error);

struct etcd_config;
struct etcd_config *etcd_config_new(void);

int etcd_config_set(struct etcd_config *config, const char *name, const char *value,
                    struct etcd_error *error);
void etcd_config_free(struct etcd_config **config);

enum etcd_log_level {
    ETCD_LOG_DEBUG,
    ETCD_LOG_INFO,
    ETCD_LOG_WARN,
    ETCD_LOG_ERROR,
};

typedef void etcd_log_fn(void *ctx, enum etcd_log_level level, const char *line);
void etcd_config_on_log(struct etcd_config *config, etcd_log_fn *fn, void *ctx);

typedef void etcd_connection_fn(void *ctx, const char *endpoint, bool is_connected,
                                const char *why);
void etcd_config_on_connection(struct etcd_config *config, etcd_connection_fn *fn, void *ctx);

int etcd_open_config(const struct etcd_config *config, struct etcd_client **out,
                     struct etcd_error *error);

int etcd_set_endpoints(struct etcd_client *client, const char *endpoints, struct etcd_error *error);

void etcd_close(struct etcd_client **client);

int etcd_poll_fd(const struct etcd_client *client);

size_t etcd_dispatch(struct etcd_client *client);

struct etcd_canceler;
struct etcd_canceler *etcd_canceler_new(struct etcd_client *client);

void etcd_cancel(struct etcd_canceler *canceler);

void etcd_canceler_free(struct etcd_canceler **canceler);

#define ETCD_NO_TIMEOUT UINT32_MAX

struct etcd_limits {
    size_t size;
    uint32_t timeout_ms;
    struct etcd_canceler *canceler;
};

static inline struct etcd_limits etcd_limit(uint32_t timeout_ms, struct etcd_canceler *canceler)
{
    struct etcd_limits limits;
    memset(&limits, 0, sizeof(limits));
    limits.size = sizeof(limits);
    limits.timeout_ms = timeout_ms;
    limits.canceler = canceler;
    return limits;
}

enum etcd_op_kind {
    ETCD_GET,
    ETCD_PUT,
    ETCD_DELETE,
    ETCD_TXN,

    ETCD_COMPACT,
    ETCD_LEASE_GRANT,
    ETCD_LEASE_REVOKE,
    ETCD_LEASE_TTL,
    ETCD_LEASE_RENEW,
    ETCD_LEASE_LIST,

    ETCD_MEMBER_LIST,
    ETCD_MEMBER_ADD,
    ETCD_MEMBER_REMOVE,
    ETCD_MEMBER_UPDATE,
    ETCD_MEMBER_PROMOTE,
    ETCD_ALARM_LIST,
    ETCD_ALARM_DISARM,
    ETCD_STATUS,
    ETCD_HASH,
    ETCD_DEFRAGMENT,
    ETCD_MOVE_LEADER,

    ETCD_AUTH_ENABLE,
    ETCD_AUTH_DISABLE,
    ETCD_USER_ADD,
    ETCD_USER_DELETE,
    ETCD_USER_PASSWORD,
    ETCD_USER_GET,
    ETCD_USER_LIST,
    ETCD_USER_GRANT,
    ETCD_USER_REVOKE,
    ETCD_ROLE_ADD,
    ETCD_ROLE_DELETE,
    ETCD_ROLE_GET,
    ETCD_ROLE_LIST,
    ETCD_ROLE_GRANT,
    ETCD_ROLE_REVOKE,
};

enum etcd_op_flags {
    ETCD_PREFIX = 1 << 0,
    ETCD_FROM_KEY = 1 << 1,
    ETCD_PREV_KV = 1 << 2,
    ETCD_IGNORE_VALUE = 1 << 3,
    ETCD_IGNORE_LEASE = 1 << 4,
    ETCD_SERIALIZABLE = 1 << 5,
    ETCD_KEYS_ONLY = 1 << 6,
    ETCD_COUNT_ONLY = 1 << 7,
    ETCD_DESCEND = 1 << 8,
    ETCD_PHYSICAL = 1 << 9,
    ETCD_ATTACHED_KEYS = 1 << 10,
    ETCD_FILTERED = 1 << 11,
    ETCD_LEARNER = 1 << 12,
    ETCD_NOSPACE = 1 << 13,
    ETCD_CORRUPT = 1 << 14,
    ETCD_MAY_READ = 1 << 15,
    ETCD_MAY_WRITE = 1 << 16,
};

enum etcd_sort {
    ETCD_SORT_KEY,
    ETCD_SORT_VERSION,
    ETCD_SORT_CREATE,
    ETCD_SORT_MOD,
    ETCD_SORT_VALUE,
};

struct etcd_txn;

struct etcd_filter {
    size_t size;
    int64_t min_mod_revision;
    int64_t max_mod_revision;
    int64_t min_create_revision;
    int64_t max_create_revision;
};

struct etcd_op {
    enum etcd_op_kind kind;
    unsigned flags;
    struct etcd_slice key;
    struct etcd_slice range_end;
    struct etcd_slice value;
    __extension__ union {
        int64_t lease;
        uint64_t member_id;
    };
    int64_t ttl_s;
    int64_t revision;
    int64_t limit;
    enum etcd_sort sort_by;
    int64_t max_create_revision;
    __extension__ union {
        const struct etcd_txn *txn;
        const struct etcd_filter *filter;
    };
};

static inline struct etcd_op etcd_op_get(struct etcd_slice key)
{
    struct etcd_op op;
    memset(&op, 0, sizeof(op));
    op.kind = ETCD_GET;
    op.key = key;
    return op;
}
static inline struct etcd_op etcd_op_put(struct etcd_slice key, struct etcd_slice value)
{
    struct etcd_op op = etcd_op_get(key);
    op.kind = ETCD_PUT;
    op.value = value;
    return op;
}
static inline struct etcd_op etcd_op_delete(struct etcd_slice key)
{
    struct etcd_op op = etcd_op_get(key);
    op.kind = ETCD_DELETE;
    return op;
}
static inline struct etcd_op etcd_op_txn(const struct etcd_txn *txn)
{
    struct etcd_op op = etcd_op_get(etcd_bytes(NULL, 0));
    op.kind = ETCD_TXN;
    op.txn = txn;
    return op;
}
static inline struct etcd_op etcd_op_lease_grant(int64_t ttl_s)
{
    struct etcd_op op = etcd_op_get(etcd_bytes(NULL, 0));
    op.kind = ETCD_LEASE_GRANT;
    op.ttl_s = ttl_s;
    return op;
}

static inline struct etcd_op etcd_op_lease(enum etcd_op_kind kind, int64_t lease)
{
    struct etcd_op op = etcd_op_get(etcd_bytes(NULL, 0));
    op.kind = kind;
    op.lease = lease;
    return op;
}

struct etcd_kv {
    struct etcd_slice key;
    struct etcd_slice value;
    int64_t create_revision;
    int64_t mod_revision;
    int64_t version;
    int64_t lease;
};

struct etcd_result {
    enum etcd_op_kind kind;
    uint64_t cluster_id;
    uint64_t member_id;
    uint64_t raft_term;
    int64_t revision;
    const struct etcd_kv *kvs;
    size_t kv_count;
    int64_t count;
    bool more;
    const struct etcd_kv *prev_kvs;
    size_t prev_kv_count;
    bool succeeded;
    const struct etcd_result *responses;
    size_t response_count;
    int64_t lease;
    int64_t ttl_s;
    int64_t granted_ttl_s;
};

int etcd_do(struct etcd_client *client, const struct etcd_op *op, struct etcd_result **out,
            struct etcd_error *error);
int etcd_do_with(struct etcd_client *client, const struct etcd_op *op,
                 const struct etcd_limits *limits, struct etcd_result **out,
                 struct etcd_error *error);
void etcd_result_free(struct etcd_result **result);

typedef void etcd_done_fn(void *ctx, const struct etcd_error *error,
                          const struct etcd_result *result);

void etcd_do_async(struct etcd_client *client, const struct etcd_op *op, etcd_done_fn *done,
                   void *ctx);
void etcd_do_async_with(struct etcd_client *client, const struct etcd_op *op,
                        const struct etcd_limits *limits, etcd_done_fn *done, void *ctx);

struct etcd_result *etcd_result_keep(const struct etcd_result *result);

enum etcd_target {
    ETCD_VERSION,
    ETCD_CREATE,
    ETCD_MOD,
    ETCD_VALUE,
    ETCD_LEASE,
};

enum etcd_relation {
    ETCD_EQUAL,
    ETCD_GREATER,
    ETCD_LESS,
    ETCD_NOT_EQUAL,
};

struct etcd_compare {
    enum etcd_target target;
    enum etcd_relation relation;
    struct etcd_slice key;
    struct etcd_slice range_end;
    int64_t number;
    struct etcd_slice value;
};

struct etcd_txn *etcd_txn_new(void);
void etcd_txn_if(struct etcd_txn *txn, const struct etcd_compare *compare);

void etcd_txn_then(struct etcd_txn *txn, const struct etcd_op *op);
void etcd_txn_else(struct etcd_txn *txn, const struct etcd_op *op);
void etcd_txn_free(struct etcd_txn **txn);

static inline struct etcd_op etcd_op_member(enum etcd_op_kind kind, uint64_t id,
                                            struct etcd_slice peer_urls)
{
    struct etcd_op op = etcd_op_lease(kind, 0);
    op.member_id = id;
    op.value = peer_urls;
    return op;
}

static inline struct etcd_op etcd_op_at(enum etcd_op_kind kind, struct etcd_slice endpoint)
{
    struct etcd_op op = etcd_op_get(endpoint);
    op.kind = kind;
    return op;
}

static inline struct etcd_op etcd_op_move_leader(struct etcd_slice endpoint, uint64_t to_id)
{
    struct etcd_op op = etcd_op_at(ETCD_MOVE_LEADER, endpoint);
    op.member_id = to_id;
    return op;
}

struct etcd_member {
    uint64_t id;
    const char *name;
    const char *const *peer_urls;
    size_t peer_url_count;
    const char *const *client_urls;
    size_t client_url_count;
    bool is_learner;
};

const struct etcd_member *etcd_result_member(const struct etcd_result *result, size_t i);

struct etcd_alarm {
    uint64_t member_id;
    unsigned kind;
};
const struct etcd_alarm *etcd_result_alarm(const struct etcd_result *result, size_t i);
static inline struct etcd_op etcd_op_disarm(const struct etcd_alarm *alarm)
{
    struct etcd_op op = etcd_op_lease(ETCD_ALARM_DISARM, 0);
    op.member_id = alarm->member_id;
    op.flags = alarm->kind;
    return op;
}

struct etcd_status {
    const char *version;
    uint64_t leader;
    uint64_t raft_term;
    uint64_t raft_index;
    uint64_t raft_applied_index;
    int64_t db_size;
    int64_t db_size_in_use;
    int64_t db_size_quota;
    bool is_learner;
    const char *const *errors;
    size_t error_count;
};
const struct etcd_status *etcd_result_status(const struct etcd_result *result);

struct etcd_hash {
    uint32_t hash;
    int64_t revision;
    int64_t compact_revision;
};
const struct etcd_hash *etcd_result_hash(const struct etcd_result *result);

static inline struct etcd_op etcd_op_user(enum etcd_op_kind kind, struct etcd_slice user,
                                          struct etcd_slice word)
{
    struct etcd_op op = etcd_op_put(user, word);
    op.kind = kind;
    return op;
}

static inline struct etcd_op etcd_op_role(enum etcd_op_kind kind, struct etcd_slice role)
{
    struct etcd_op op = etcd_op_put(etcd_bytes(NULL, 0), role);
    op.kind = kind;
    return op;
}

const char *etcd_result_name(const struct etcd_result *result, size_t i);

struct etcd_permission {
    struct etcd_slice key;
    struct etcd_slice range_end;
    unsigned rights;
};

const struct etcd_permission *etcd_result_permission(const struct etcd_result *result, size_t i);

int etcd_snapshot(struct etcd_client *client, struct etcd_slice endpoint, int fd,
                  const struct etcd_limits *limits, struct etcd_error *error);

typedef void etcd_snapshot_fn(void *ctx, const struct etcd_slice *piece,
                              const struct etcd_error *error);
void etcd_snapshot_async(struct etcd_client *client, struct etcd_slice endpoint,
                         const struct etcd_limits *limits, etcd_snapshot_fn *fn, void *ctx);

enum etcd_watch_flags {
    ETCD_WATCH_PREFIX = 1 << 0,
    ETCD_WATCH_FROM_KEY = 1 << 1,
    ETCD_WATCH_PREV_KV = 1 << 2,
    ETCD_WATCH_PROGRESS = 1 << 3,
    ETCD_WATCH_NO_PUT = 1 << 4,
    ETCD_WATCH_NO_DELETE = 1 << 5,
    ETCD_WATCH_CREATED = 1 << 6,
};

struct etcd_watch_options {
    struct etcd_slice key;
    struct etcd_slice range_end;
    int64_t start_revision;
    unsigned flags;
};

struct etcd_event {
    bool is_delete;
    struct etcd_kv kv;
    const struct etcd_kv *prev_kv;
};

struct etcd_watch_response {
    int64_t revision;
    bool is_created;
    const struct etcd_event *events;
    size_t event_count;
};

struct etcd_watch;

typedef void etcd_watch_fn(void *ctx, struct etcd_watch *watch,
                           const struct etcd_watch_response *response,
                           const struct etcd_error *error, int64_t compact_revision);

struct etcd_watch *etcd_watch_open(struct etcd_client *client,
                                   const struct etcd_watch_options *options, etcd_watch_fn *fn,
                                   void *ctx);

int etcd_watch_next(struct etcd_watch *watch, uint32_t timeout_ms,
                    const struct etcd_watch_response **out, int64_t *compact_revision_out,
                    struct etcd_error *error);

void etcd_watch_progress(struct etcd_watch *watch);

void etcd_watch_cancel(struct etcd_watch *watch);
void etcd_watch_close(struct etcd_watch **watch);

const struct etcd_watch_response *
etcd_watch_response_keep(const struct etcd_watch_response *response);
void etcd_watch_response_free(const struct etcd_watch_response **response);

struct etcd_keep_alive;

typedef void etcd_keep_alive_fn(void *ctx, int64_t ttl_s, const struct etcd_error *error);

struct etcd_keep_alive *etcd_keep_alive_open(struct etcd_client *client, int64_t lease,
                                             etcd_keep_alive_fn *fn, void *ctx);
void etcd_keep_alive_close(struct etcd_keep_alive **keep);

struct etcd_session;

typedef void etcd_session_lost_fn(void *ctx, const struct etcd_error *error);

int etcd_session_open(struct etcd_client *client, int64_t ttl_s, etcd_session_lost_fn *fn,
                      void *ctx, struct etcd_session **out, struct etcd_error *error);
int etcd_session_open_with(struct etcd_client *client, int64_t ttl_s, etcd_session_lost_fn *fn,
                           void *ctx, const struct etcd_limits *limits, struct etcd_session **out,
                           struct etcd_error *error);

typedef void etcd_session_fn(void *ctx, struct etcd_session *session,
                             const struct etcd_error *error);

void etcd_session_open_async(struct etcd_client *client, int64_t ttl_s, etcd_session_lost_fn *fn,
                             const struct etcd_limits *limits, etcd_session_fn *done, void *ctx);

void etcd_session_close(struct etcd_session **session);

void etcd_session_on_close(struct etcd_session *session, void (*fn)(void *ctx), void *ctx);
int64_t etcd_session_lease(const struct etcd_session *session);

bool etcd_session_is_lost(struct etcd_session *session);

struct etcd_claim;

int etcd_lock(struct etcd_session *session, struct etcd_slice name, uint32_t timeout_ms,
              struct etcd_claim **out, struct etcd_error *error);

int etcd_try_lock(struct etcd_session *session, struct etcd_slice name, struct etcd_claim **out,
                  struct etcd_error *error);

int etcd_campaign(struct etcd_session *session, struct etcd_slice name, struct etcd_slice value,
                  uint32_t timeout_ms, struct etcd_claim **out, struct etcd_error *error);

typedef void etcd_claim_fn(void *ctx, struct etcd_claim *claim, const struct etcd_error *error);
void etcd_lock_async(struct etcd_session *session, struct etcd_slice name, uint32_t timeout_ms,
                     etcd_claim_fn *done, void *ctx);
void etcd_campaign_async(struct etcd_session *session, struct etcd_slice name,
                         struct etcd_slice value, uint32_t timeout_ms, etcd_claim_fn *done,
                         void *ctx);

void etcd_try_lock_async(struct etcd_session *session, struct etcd_slice name, etcd_claim_fn *done,
                         void *ctx);

enum etcd_claim_kind {
    ETCD_CLAIM_LOCK,
    ETCD_CLAIM_TRY_LOCK,
    ETCD_CLAIM_LEADERSHIP,
};
int etcd_claim_with(struct etcd_session *session, enum etcd_claim_kind kind, struct etcd_slice name,
                    struct etcd_slice value, const struct etcd_limits *limits,
                    struct etcd_claim **out, struct etcd_error *error);
void etcd_claim_async_with(struct etcd_session *session, enum etcd_claim_kind kind,
                           struct etcd_slice name, struct etcd_slice value,
                           const struct etcd_limits *limits, etcd_claim_fn *done, void *ctx);

int etcd_proclaim(struct etcd_claim *claim, struct etcd_slice value, struct etcd_error *error);
int etcd_proclaim_with(struct etcd_claim *claim, struct etcd_slice value,
                       const struct etcd_limits *limits, struct etcd_error *error);

int etcd_release(struct etcd_claim **claim, struct etcd_error *error);
int etcd_release_with(struct etcd_claim **claim, const struct etcd_limits *limits,
                      struct etcd_error *error);

typedef void etcd_end_fn(void *ctx, const struct etcd_error *error);
void etcd_proclaim_async(struct etcd_claim *claim, struct etcd_slice value,
                         const struct etcd_limits *limits, etcd_end_fn *done, void *ctx);
void etcd_release_async(struct etcd_claim **claim, const struct etcd_limits *limits,
                        etcd_end_fn *done, void *ctx);
struct etcd_slice etcd_claim_key(const struct etcd_claim *claim);

int64_t etcd_claim_revision(const struct etcd_claim *claim);

struct etcd_compare etcd_claim_guard(const struct etcd_claim *claim);

int etcd_leader(struct etcd_client *client, struct etcd_slice name, struct etcd_result **out,
                struct etcd_error *error);
int etcd_leader_with(struct etcd_client *client, struct etcd_slice name,
                     const struct etcd_limits *limits, struct etcd_result **out,
                     struct etcd_error *error);
void etcd_leader_async(struct etcd_client *client, struct etcd_slice name,
                       const struct etcd_limits *limits, etcd_done_fn *done, void *ctx);

struct etcd_observer;
typedef void etcd_observe_fn(void *ctx, const struct etcd_kv *leader,
                             const struct etcd_error *error);
struct etcd_observer *etcd_observe_open(struct etcd_client *client, struct etcd_slice name,
                                        etcd_observe_fn *fn, void *ctx);
void etcd_observe_close(struct etcd_observer **observer);

enum etcd_isolation {
    ETCD_SERIALIZABLE_SNAPSHOT,
    ETCD_ISOLATION_SERIALIZABLE,
    ETCD_REPEATABLE_READS,
    ETCD_READ_COMMITTED,
};

struct etcd_stm;

typedef int etcd_stm_fn(struct etcd_stm *stm, void *ctx);

#if defined(__cplusplus) && defined(__GNUC__) && !defined(__clang__)
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wshadow"
#endif

int etcd_stm(struct etcd_client *client, enum etcd_isolation isolation, etcd_stm_fn *apply,
             void *ctx, struct etcd_result **out, struct etcd_error *error);
#if defined(__cplusplus) && defined(__GNUC__) && !defined(__clang__)
#pragma GCC diagnostic pop
#endif

int etcd_stm_with(struct etcd_client *client, enum etcd_isolation isolation, etcd_stm_fn *apply,
                  void *ctx, const struct etcd_limits *limits, struct etcd_result **out,
                  struct etcd_error *error);

void etcd_stm_async(struct etcd_client *client, enum etcd_isolation isolation, etcd_stm_fn *apply,
                    const struct etcd_limits *limits, etcd_done_fn *done, void *ctx);

struct etcd_slice etcd_stm_get(struct etcd_stm *stm, struct etcd_slice key);

int64_t etcd_stm_revision(struct etcd_stm *stm, struct etcd_slice key);
void etcd_stm_put(struct etcd_stm *stm, struct etcd_slice key, struct etcd_slice value,
                  int64_t lease);
void etcd_stm_delete(struct etcd_stm *stm, struct etcd_slice key);

static inline int etcd_get(struct etcd_client *client, const char *key, struct etcd_result **out,
                           struct etcd_error *error)
{
    struct etcd_op op = etcd_op_get(etcd_str(key));
    return etcd_do(client, &op, out, error);
}
static inline int etcd_put(struct etcd_client *client, const char *key, const char *value,
                           struct etcd_error *error)
{
    struct etcd_op op = etcd_op_put(etcd_str(key), etcd_str(value));
    return etcd_do(client, &op, NULL, error);
}
static inline int etcd_delete(struct etcd_client *client, const char *key, struct etcd_error *error)
{
    struct etcd_op op = etcd_op_delete(etcd_str(key));
    return etcd_do(client, &op, NULL, error);
}

#ifdef __cplusplus
}
#endif

#endif
