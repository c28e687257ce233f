#include "client/recovery.h"

#include "base/planted.h"
#include "client/client_priv.h"
#include "codec/proto/status.h"

/* The first pauses are clientv3's, so that a failover is quick. The later ones keep thousands of watches from
 * overloading a cluster that has no leader. */
#define PAUSE_FIRST_NS (25 * NS_PER_MS)
#define PAUSE_QUICK_NS (100 * NS_PER_MS)
#define PAUSE_MAX_NS (500 * NS_PER_MS)
#define QUICK_FAILURES_MAX 20

#define REJECTIONS_MAX 140 /* The pauses add up to a minute. */
/* The token errors that a new object retries. Even a fresh token is rejected if roles change, or if the member has
 * not applied the login yet. */
#define NEW_OBJECT_TOKEN_ERRORS_MAX 10

/* The time limit of a persistent call's attempt. It exceeds a server's own request timeout of 7 s, and doubles after
 * each timeout, so that a slow cluster still makes progress. */
#define ATTEMPT_NS (10 * NS_PER_SEC)
#define ATTEMPT_DOUBLINGS_MAX 3

/* Returns true if the error may be cured by a new login, or by just sending the request again. */
static bool is_token_stale(const struct client *client, bool had_token, const char *message)
{
    bool is_old_revision = status_is(message, STATUS_AUTH_OLD_REVISION);
    if (!client__has_credentials(client)) {
        /* Without a password, a token cannot be replaced. But a request with only a client certificate gets the
         * current auth revision each time, so sending it again is enough. */
        return is_old_revision && !had_token;
    }
    /* A token is outdated once users or roles have changed. There is none if authentication was enabled after the
     * login. The server then checks the certificate's common name, so a denial says nothing about the user's
     * permissions. */
    return is_old_revision || status_is(message, STATUS_USER_EMPTY) ||
           status_is(message, STATUS_INVALID_AUTH_TOKEN) ||
           (!had_token && status_is(message, STATUS_PERMISSION_DENIED));
}

/* Classifies an error by its text. Upstream sends the errors that it has no code for as GRPC_UNKNOWN. */
static enum client_failure failure_of_text(struct slice text)
{
    if (slice_starts(text, SLICE("raft")) || slice_starts(text, SLICE("context ")) ||
        slice_starts(text, SLICE("etcdserver: request timed out"))) {
        return CLIENT_FAILURE_OUTAGE;
    }
    return slice_starts(text, SLICE("auth: ")) ? CLIENT_FAILURE_DEFINITE : CLIENT_FAILURE_REJECTION;
}

enum client_failure client_failure_of(const struct client *client, uint32_t status,
                                      const char *message, bool had_token)
{
    if (is_token_stale(client, had_token, message)) {
        return CLIENT_FAILURE_TOKEN;
    }
    if (strcmp(message, CLIENT_LEARNER_ERROR) == 0) {
        return client->count > 1 ? CLIENT_FAILURE_OUTAGE : CLIENT_FAILURE_REJECTION;
    }
    if (PLANTED(outage_is_refusal) && strcmp(message, CLIENT_LEADERLESS_ERROR) == 0) {
        return CLIENT_FAILURE_DEFINITE;
    }
    /* Upstream's proxy keeps the text of an error, but loses its code. */
    switch (status == GRPC_UNKNOWN ? client_error_status(message) : status) {
    case GRPC_OK:
    case GRPC_CANCELED:
    case GRPC_DEADLINE_EXCEEDED:
    case GRPC_ABORTED:
    case GRPC_INTERNAL:
    case GRPC_UNAVAILABLE:
        return CLIENT_FAILURE_OUTAGE;
    case GRPC_RESOURCE_EXHAUSTED:
        return status_is_grpc_limit(status_of_text(message)) ? CLIENT_FAILURE_DEFINITE
                                                             : CLIENT_FAILURE_REJECTION;
    case GRPC_DATA_LOSS:
        return CLIENT_FAILURE_REJECTION;
    case GRPC_UNKNOWN:
        return failure_of_text(slice_str(message));
    default:
        return CLIENT_FAILURE_DEFINITE;
    }
}

bool client_recovery_count_failure(struct client_recovery *recovery, enum client_failure failure,
                                   bool is_established)
{
    recovery->failures++;
    switch (failure) {
    case CLIENT_FAILURE_OUTAGE:
        return true;
    case CLIENT_FAILURE_REJECTION:
        return ++recovery->rejections <= REJECTIONS_MAX && is_established;
    case CLIENT_FAILURE_TOKEN:
        return ++recovery->rejections <=
               (is_established ? REJECTIONS_MAX : NEW_OBJECT_TOKEN_ERRORS_MAX);
    case CLIENT_FAILURE_DEFINITE:
        break;
    }
    return false;
}

uint64_t client_recovery_pause_ns(struct client *client, unsigned failures)
{
    uint64_t pause = failures > QUICK_FAILURES_MAX ? PAUSE_MAX_NS
                     : failures > 2                ? PAUSE_QUICK_NS
                                                   : PAUSE_FIRST_NS;
    return client__jitter(client, pause, 4);
}

uint64_t client_recovery_attempt_ns(unsigned timeouts)
{
    return ATTEMPT_NS << MIN(timeouts, ATTEMPT_DOUBLINGS_MAX);
}
