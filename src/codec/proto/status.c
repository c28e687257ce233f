/* The gRPC code and message of each status. A row is {code sent, message, code under which clientv3's rpctypes
 * lists the message}. KNOWN is for a message that clientv3 recognizes. OTHER is for one that it does not; its last
 * field is GRPC_OK. */
#include "codec/proto/status.h"

#include "codec/proto/methods.h"

/* clang-format off */
#define KNOWN(code, text) {code, text, code}
#define OTHER(code, text) {code, text, GRPC_OK}
/* clang-format on */

static const struct status_row rows[STATUS_COUNT] = {
    [STATUS_OK] = OTHER(GRPC_OK, ""),
    [STATUS_CANCELED] = OTHER(GRPC_CANCELED, "context canceled"),
    [STATUS_DEADLINE_EXCEEDED] = OTHER(GRPC_DEADLINE_EXCEEDED, "context deadline exceeded"),
    [STATUS_EMPTY_KEY] = KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: key is not provided"),
    [STATUS_KEY_NOT_FOUND] = KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: key not found"),
    [STATUS_VALUE_PROVIDED] = KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: value is provided"),
    [STATUS_LEASE_PROVIDED] = KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: lease is provided"),
    [STATUS_TOO_MANY_OPS] =
        KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: too many operations in txn request"),
    [STATUS_DUPLICATE_KEY] =
        KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: duplicate key given in txn request"),
    [STATUS_INVALID_SORT_OPTION] = KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: invalid sort option"),
    [STATUS_INVALID_CLIENT_API_VERSION] =
        OTHER(GRPC_INVALID_ARGUMENT, "etcdserver: invalid client api version"),
    [STATUS_COMPACTED] =
        KNOWN(GRPC_OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted"),
    [STATUS_FUTURE_REVISION] =
        KNOWN(GRPC_OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision"),
    [STATUS_NO_SPACE] = KNOWN(GRPC_RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"),
    [STATUS_LEASE_NOT_FOUND] = KNOWN(GRPC_NOT_FOUND, "etcdserver: requested lease not found"),
    [STATUS_LEASE_EXISTS] = KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: lease already exists"),
    [STATUS_LEASE_TTL_TOO_LARGE] = KNOWN(GRPC_OUT_OF_RANGE, "etcdserver: too large lease TTL"),
    [STATUS_REQUEST_TOO_LARGE] = KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: request is too large"),
    /* Upstream sends this error as Unknown, although rpctypes lists it as ResourceExhausted. */
    [STATUS_TOO_MANY_REQUESTS] = {GRPC_UNKNOWN, "etcdserver: too many requests",
                                  GRPC_RESOURCE_EXHAUSTED},
    [STATUS_NO_LEADER] = KNOWN(GRPC_UNAVAILABLE, "etcdserver: no leader"),
    [STATUS_LEADER_CHANGED] = KNOWN(GRPC_UNAVAILABLE, "etcdserver: leader changed"),
    [STATUS_NOT_CAPABLE] = KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: not capable"),
    [STATUS_STOPPED] = KNOWN(GRPC_UNAVAILABLE, "etcdserver: server stopped"),
    [STATUS_TIMEOUT] = KNOWN(GRPC_UNAVAILABLE, "etcdserver: request timed out"),
    [STATUS_TIMEOUT_LEADER_FAILED] = KNOWN(
        GRPC_UNAVAILABLE, "etcdserver: request timed out, possibly due to previous leader failure"),
    [STATUS_TIMEOUT_CONNECTION_LOST] =
        KNOWN(GRPC_UNAVAILABLE, "etcdserver: request timed out, possibly due to connection lost"),
    /* Upstream maps this error to no code either. */
    [STATUS_TIMEOUT_TRANSFER] =
        OTHER(GRPC_UNKNOWN, "etcdserver: request timed out, leader transfer took too long"),
    [STATUS_NOT_LEADER] = KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: not leader"),
    [STATUS_BAD_TRANSFEREE] = KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: bad leader transferee"),
    [STATUS_AUTH_NOT_ENABLED] =
        KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: authentication is not enabled"),
    [STATUS_USER_NOT_FOUND] = KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: user name not found"),
    [STATUS_ROLE_NOT_FOUND] = KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: role name not found"),
    [STATUS_USER_EMPTY] = KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: user name is empty"),
    [STATUS_USER_EXISTS] = KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: user name already exists"),
    /* A name is a key of the database file. Upstream etcd exits on a longer one. */
    [STATUS_NAME_TOO_LONG] =
        OTHER(GRPC_INVALID_ARGUMENT, "etcdserver: user or role name is longer than 32768 bytes"),
    [STATUS_INVALID_UTF8] = OTHER(
        GRPC_INTERNAL, "grpc: error unmarshalling request: string field contains invalid UTF-8"),
    [STATUS_ROLE_EMPTY] = KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: role name is empty"),
    [STATUS_ROLE_EXISTS] = KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: role name already exists"),
    [STATUS_ROLE_NOT_GRANTED] =
        KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: role is not granted to the user"),
    [STATUS_ROOT_USER_NOT_FOUND] =
        KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: root user does not exist"),
    [STATUS_ROOT_WITHOUT_ROLE] =
        KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: root user does not have root role"),
    [STATUS_INVALID_AUTH_MANAGEMENT] =
        KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: invalid auth management"),
    [STATUS_PERMISSION_DENIED] = KNOWN(GRPC_PERMISSION_DENIED, "etcdserver: permission denied"),
    [STATUS_PERMISSION_NOT_GIVEN] =
        OTHER(GRPC_INVALID_ARGUMENT, "etcdserver: permission not given"),
    [STATUS_PERMISSION_NOT_GRANTED] =
        KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: permission is not granted to the role"),
    [STATUS_AUTH_FAILED] = KNOWN(GRPC_INVALID_ARGUMENT,
                                 "etcdserver: authentication failed, invalid user ID or password"),
    [STATUS_AUTH_OLD_REVISION] =
        KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: revision of auth store is old"),
    [STATUS_INVALID_AUTH_TOKEN] = KNOWN(GRPC_UNAUTHENTICATED, "etcdserver: invalid auth token"),
    [STATUS_NO_PASSWORD_USER] =
        OTHER(GRPC_UNKNOWN, "auth: authentication failed, password was given for no password user"),
    [STATUS_PASSWORD_IGNORED] =
        OTHER(GRPC_FAILED_PRECONDITION,
              "etcdserver: the user was created without a password; to set one, "
              "delete the user and add it again"),
    [STATUS_TOKEN_NOT_SIGNED] =
        OTHER(GRPC_UNKNOWN, "auth: token signing attempted with verify-only key"),
    [STATUS_PASSWORD_TOO_LONG] = OTHER(GRPC_UNKNOWN, "bcrypt: password length exceeds 72 bytes"),
    [STATUS_CORRUPT] = KNOWN(GRPC_DATA_LOSS, "etcdserver: corrupt cluster"),
    [STATUS_MEMBER_BAD_URLS] =
        KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: given member URLs are invalid"),
    [STATUS_MEMBER_NOT_FOUND] = KNOWN(GRPC_NOT_FOUND, "etcdserver: member not found"),
    [STATUS_MEMBER_EXISTS] = KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: member ID already exist"),
    [STATUS_PEER_URL_EXISTS] =
        KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: Peer URLs already exists"),
    [STATUS_MEMBER_NOT_LEARNER] =
        KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: can only promote a learner member"),
    [STATUS_LEARNER_NOT_READY] =
        KNOWN(GRPC_FAILED_PRECONDITION,
              "etcdserver: can only promote a learner member which is in sync with leader"),
    [STATUS_TOO_MANY_LEARNERS] =
        KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: too many learner members in cluster"),
    [STATUS_TOO_MANY_REPLICAS] =
        OTHER(GRPC_FAILED_PRECONDITION, "etcdserver: too many read replicas in cluster"),
    [STATUS_REPLICA_NOT_PROMOTABLE] =
        OTHER(GRPC_FAILED_PRECONDITION, "etcdserver: a read replica cannot be promoted"),
    [STATUS_REPLICAS_UNSUPPORTED] =
        OTHER(GRPC_UNIMPLEMENTED, "etcdserver: a member does not support read replicas"),
    [STATUS_DOWNGRADE_WITH_REPLICAS] =
        OTHER(GRPC_FAILED_PRECONDITION, "etcdserver: cannot downgrade a cluster that has read "
                                        "replicas; remove them first"),
    /* Upstream sends this error as Unknown, although clientv3 knows it as FailedPrecondition. */
    [STATUS_MEMBER_NOT_ENOUGH_STARTED] =
        {GRPC_UNKNOWN, "etcdserver: re-configuration failed due to not enough started members",
         GRPC_FAILED_PRECONDITION},
    [STATUS_UNHEALTHY] = KNOWN(GRPC_UNAVAILABLE, "etcdserver: unhealthy cluster"),
    [STATUS_NOT_FOR_LEARNER] =
        KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: rpc not supported for learner"),
    [STATUS_UNKNOWN_METHOD] = OTHER(GRPC_UNKNOWN, "etcdserver: unknown method"),
    [STATUS_VERSION_UNKNOWN] =
        KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: cluster version not found during downgrade"),
    [STATUS_DOWNGRADE_BAD_FORMAT] =
        KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: wrong downgrade target version format"),
    [STATUS_DOWNGRADE_BAD_TARGET] =
        KNOWN(GRPC_INVALID_ARGUMENT, "etcdserver: invalid downgrade target version"),
    [STATUS_DOWNGRADE_IN_PROGRESS] =
        KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: cluster has a downgrade job in progress"),
    [STATUS_CLUSTER_ID_MISMATCH] =
        KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: cluster ID mismatch"),
    [STATUS_NO_DOWNGRADE] =
        KNOWN(GRPC_FAILED_PRECONDITION, "etcdserver: no inflight downgrade job"),
    [STATUS_NEEDS_CERTIFICATE] =
        OTHER(GRPC_FAILED_PRECONDITION,
              "etcdserver: a client certificate is required while authentication is disabled"),
    /* Not upstream's. Clients retry on another member. */
    [STATUS_FENCED] =
        OTHER(GRPC_UNAVAILABLE,
              "etcdserver: data inconsistency detected: this member differs from the majority"),
    /* Compatibility: clientv3 repeats a write only after exactly this text. */
    [STATUS_NOT_SERVING] = OTHER(GRPC_UNAVAILABLE, METHOD_REFUSAL),
    /* Not upstream's. Clients log in again and resume. */
    [STATUS_REAUTHENTICATE] =
        OTHER(GRPC_UNAVAILABLE, "etcdserver: authentication has changed; open a new stream"),
    [STATUS_MEMORY_SHORT] = OTHER(GRPC_RESOURCE_EXHAUSTED, "etcdserver: memory is short"),
    [STATUS_REPLY_DROPPED] =
        OTHER(GRPC_INTERNAL,
              "etcdserver: the transaction was applied, but memory is short for its response"),
    [STATUS_LIMIT_EXCEEDED] = OTHER(GRPC_RESOURCE_EXHAUSTED, "etcdserver: limit exceeded"),
    [STATUS_DELETES_RULES] =
        OTHER(GRPC_FAILED_PRECONDITION,
              "etcdserver: the range includes limits or quotas; delete the keys "
              "before and after the prefix " RULE_PREFIX " separately, or that "
              "prefix first"),
    [STATUS_APPLIED_WITHOUT_READS] =
        OTHER(GRPC_UNKNOWN, "etcdserver: the transaction was applied, but has no response: it "
                            "reads an unavailable revision, or a permission has changed"),
    [STATUS_PERMISSION_KEPT] =
        OTHER(GRPC_FAILED_PRECONDITION,
              "etcdserver: the permission was added, but upstream members keep the previous one "
              "for this range; revoke the range, and grant it again"),
    [STATUS_OWN_TEXT] = OTHER(GRPC_UNKNOWN, "etcdserver: failed"),
    [STATUS_QUOTA_EXCEEDED] = OTHER(GRPC_RESOURCE_EXHAUSTED, "etcdserver: quota exceeded"),
    [STATUS_GRPC_RECEIVE_LIMIT] =
        OTHER(GRPC_RESOURCE_EXHAUSTED, "grpc: received message larger than max"),
    [STATUS_GRPC_SERVER_SEND_LIMIT] =
        OTHER(GRPC_RESOURCE_EXHAUSTED, "grpc: trying to send message larger than max"),
    [STATUS_GRPC_CLIENT_SEND_LIMIT] =
        OTHER(GRPC_RESOURCE_EXHAUSTED, "trying to send message larger than max"),
};

const struct status_row *status_row(enum status status)
{
    ASSERT((unsigned)status < STATUS_COUNT);
    return &rows[status];
}

enum grpc_status status_known_code(const char *text)
{
    for (size_t i = 0; i < STATUS_COUNT; i++) {
        if (rows[i].known_code != GRPC_OK && strcmp(text, rows[i].text) == 0) {
            return rows[i].known_code;
        }
    }
    return GRPC_OK;
}

enum status status_of_text(const char *text)
{
    static const char separator[] = " desc = ";
    while (slice_starts(slice_str(text), SLICE("rpc error: code = ")) &&
           strstr(text, separator) != nullptr) {
        text = strstr(text, separator) + strlen(separator);
    }
    struct slice message = slice_str(text);
    enum status found = STATUS_OK;
    for (size_t i = 0; i < STATUS_COUNT; i++) {
        struct slice row = slice_str(rows[i].text);
        if (slice_starts(message, row) && row.len > strlen(rows[found].text)) {
            found = (enum status)i;
        }
    }
    return found == STATUS_OK && message.len > 0 ? STATUS_OWN_TEXT : found;
}

bool status_is_grpc_limit(enum status status)
{
    return status == STATUS_GRPC_RECEIVE_LIMIT || status == STATUS_GRPC_SERVER_SEND_LIMIT ||
           status == STATUS_GRPC_CLIENT_SEND_LIMIT;
}
