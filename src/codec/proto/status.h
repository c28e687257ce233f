/* The errors with which a request can fail: upstream's messages and gRPC codes, byte for byte.
 *
 * Each status has one constant message, without run-time details such as sizes, because clients compare these
 * strings. Source: upstream's rpctypes. */
#ifndef CODEC_STATUS_H
#define CODEC_STATUS_H

#include "codec/proto/grpc.h"

/* The keys with this prefix hold limits and quotas (state/rule.h). */
#define RULE_PREFIX "__etcdc_rules/"

enum status {
    STATUS_OK,
    STATUS_CANCELED,
    STATUS_DEADLINE_EXCEEDED,
    STATUS_EMPTY_KEY,
    STATUS_KEY_NOT_FOUND,
    STATUS_VALUE_PROVIDED,
    STATUS_LEASE_PROVIDED,
    STATUS_TOO_MANY_OPS,
    STATUS_DUPLICATE_KEY,
    STATUS_INVALID_SORT_OPTION,
    STATUS_INVALID_CLIENT_API_VERSION,
    STATUS_COMPACTED,
    STATUS_FUTURE_REVISION,
    STATUS_NO_SPACE,
    STATUS_LEASE_NOT_FOUND,
    STATUS_LEASE_EXISTS,
    STATUS_LEASE_TTL_TOO_LARGE,
    STATUS_REQUEST_TOO_LARGE,
    STATUS_TOO_MANY_REQUESTS,
    STATUS_NO_LEADER,
    STATUS_LEADER_CHANGED,
    STATUS_NOT_CAPABLE,
    STATUS_STOPPED,
    STATUS_TIMEOUT,
    STATUS_TIMEOUT_LEADER_FAILED,
    STATUS_TIMEOUT_CONNECTION_LOST,
    STATUS_TIMEOUT_TRANSFER,
    STATUS_NOT_LEADER,
    STATUS_BAD_TRANSFEREE,
    STATUS_AUTH_NOT_ENABLED,
    STATUS_USER_NOT_FOUND,
    STATUS_ROLE_NOT_FOUND,
    STATUS_USER_EMPTY,
    STATUS_USER_EXISTS,
    STATUS_ROLE_EMPTY,
    STATUS_ROLE_EXISTS,
    STATUS_NAME_TOO_LONG,
    STATUS_INVALID_UTF8,
    STATUS_ROLE_NOT_GRANTED,
    STATUS_ROOT_USER_NOT_FOUND,
    STATUS_ROOT_WITHOUT_ROLE,
    STATUS_INVALID_AUTH_MANAGEMENT,
    STATUS_PERMISSION_DENIED,
    STATUS_PERMISSION_NOT_GIVEN,
    STATUS_PERMISSION_NOT_GRANTED,
    STATUS_AUTH_FAILED,
    STATUS_AUTH_OLD_REVISION,
    STATUS_INVALID_AUTH_TOKEN,
    STATUS_NO_PASSWORD_USER,
    STATUS_PASSWORD_IGNORED,
    STATUS_TOKEN_NOT_SIGNED,
    STATUS_PASSWORD_TOO_LONG,
    STATUS_CORRUPT,
    STATUS_MEMBER_BAD_URLS,
    STATUS_MEMBER_NOT_FOUND,
    STATUS_MEMBER_EXISTS,
    STATUS_PEER_URL_EXISTS,
    STATUS_MEMBER_NOT_LEARNER,
    STATUS_LEARNER_NOT_READY,
    STATUS_TOO_MANY_LEARNERS,
    STATUS_TOO_MANY_REPLICAS,
    STATUS_REPLICA_NOT_PROMOTABLE,
    STATUS_REPLICAS_UNSUPPORTED,
    STATUS_DOWNGRADE_WITH_REPLICAS,
    STATUS_MEMBER_NOT_ENOUGH_STARTED,
    STATUS_UNHEALTHY,
    STATUS_NOT_FOR_LEARNER,
    STATUS_UNKNOWN_METHOD,
    STATUS_VERSION_UNKNOWN,
    STATUS_DOWNGRADE_BAD_FORMAT,
    STATUS_DOWNGRADE_BAD_TARGET,
    STATUS_DOWNGRADE_IN_PROGRESS,
    STATUS_CLUSTER_ID_MISMATCH,
    STATUS_NO_DOWNGRADE,
    STATUS_FENCED,
    STATUS_NOT_SERVING,    /* The request has had no effect, and the client repeats it elsewhere. */
    STATUS_REAUTHENTICATE, /* ends a stream whose user must be authenticated again */
    STATUS_MEMORY_SHORT,   /* the request carries its own message */
    STATUS_REPLY_DROPPED,
    STATUS_LIMIT_EXCEEDED, /* a limit or a quota, which the request's own message names */
    STATUS_DELETES_RULES,
    STATUS_APPLIED_WITHOUT_READS,
    STATUS_PERMISSION_KEPT,   /* The grant was applied, but an older permission allows more. */
    STATUS_NEEDS_CERTIFICATE, /* --client-cert-optional, while authentication is disabled */
    STATUS_OWN_TEXT,          /* the request carries its own message: a file system error */
    /* No request ends with the following statuses. They identify messages that continue with details. */
    STATUS_QUOTA_EXCEEDED,
    STATUS_GRPC_RECEIVE_LIMIT,
    STATUS_GRPC_SERVER_SEND_LIMIT,
    STATUS_GRPC_CLIENT_SEND_LIMIT,
    STATUS_COUNT,
};

struct status_row {
    enum grpc_status code;
    const char *text;
    enum grpc_status known_code; /* as in status_known_code() */
};

/* Returns the row of a status, in static storage. */
const struct status_row *status_row(enum status status);
/* Returns the code under which clientv3 3.6 knows the text, or GRPC_OK. It shows other texts with their code. */
enum grpc_status status_known_code(const char *text);
/* Identifies an error that a client has received, by the longest message that its text begins with. gRPC codes are
 * too coarse for that, and upstream's proxy replaces them. Wrappers such as "rpc error: code = Unknown desc = " are
 * skipped. Returns STATUS_OK for an empty text, and STATUS_OWN_TEXT for an unknown one. */
enum status status_of_text(const char *text);
/* Returns true if gRPC has rejected a request or a response for its size, at either end. */
bool status_is_grpc_limit(enum status status);

static inline const char *status_text(enum status status)
{
    return status_row(status)->text;
}

static inline bool status_is(const char *text, enum status status)
{
    return strcmp(text, status_text(status)) == 0;
}

#endif
