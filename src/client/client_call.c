/* Sends unary calls to the endpoints, and retries them. One sending of a call is an attempt. A call's states, and
 * what ends each:
 *
 *   WAITING  nothing is connected        an endpoint comes up, or the deadline
 *   RUNNING  sent to one endpoint        the response, or a stall of that member
 *   BACKOFF  to be sent again            the timer
 *   LOGIN    the token was refused       the end of a login
 *
 * A persistent call belongs to a long-lived object, such as a lock, and is retried as recovery.h says. Any other
 * call follows clientv3 3.6's unaryClientInterceptor: at most 100 attempts, with 25 ms and 10 % jitter between
 * rounds over a quorum of the endpoints. If call->remote is set, the call is pinned to that endpoint.
 *
 * When stall.c finds that a member has stalled, each unpinned attempt there takes one of two paths:
 *
 *   1. If the call is safe to repeat, `is_moving` is set and the attempt is canceled, so it is retried elsewhere.
 *   2. Otherwise the call is stranded: it must keep waiting at that member, and `stranded_at` is the time since when.
 *      Without a deadline, it fails if the stall lasts STALLED_WAIT_NS more. `is_moving` then marks that cancellation.
 *
 * The other fields of struct client_call (client.h) that decide what happens next:
 *
 *   deadline             UINT64_MAX: none. 0: client_call_abort() was called, so the next event ends the call.
 *   at                   the endpoint of the last attempt
 *   has_stray_attempt    An attempt has failed with an unknown outcome, and may still be applied.
 *   recovery.failures    failed attempts, except those that the server cannot have seen and those counted by the last
 *                        three rows; limits and paces the retries
 *   recovery.rejections  those of them with a stale token, or, of a persistent call, CLIENT_FAILURE_REJECTION
 *   timeouts             attempts that have timed out; the time limit of a persistent call's attempts grows with it
 *   rotation.tries       consecutive attempts; after many, client__pick() also returns endpoints that seem stalled
 *   leaderless           "no leader" responses; see needs_leader()
 *   refusals             METHOD_REFUSAL responses, by which a member sends the call elsewhere; see allows_failover()
 *   throttles            rejections by a rate limit; the pause grows with it */
#include "client/client_priv.h"

#include "client/namespace_probe.h"
#include "codec/proto/methods.h"
#include "codec/proto/pb.h"
#include "rpc.pb-c.h"

/* How long a stranded call without a deadline waits. With the time that it takes to confirm a stall, this exceeds a
 * server's request timeout. */
#define STALLED_WAIT_NS (7 * NS_PER_SEC)
#define SLOWEST_BYTES_PER_SECOND 4096 /* extends that wait by the upload time of the request */
#define ATTEMPTS_MAX 100
#define BACKOFF_NS (25 * NS_PER_MS)
#define BACKOFF_JITTER 10 /* up to 1/10 more or less */
/* The extra time in the deadline of a rate-limited call. With it, a member delays the call for as long as any other
 * client's, so the call cannot starve. */
#define THROTTLED_EXTRA_NS (45 * NS_PER_SEC)

/* ---- completion ------------------------------------------------------------------------------ */

static bool is_past_deadline(const struct client *client, const struct client_call *call)
{
    return call->deadline != UINT64_MAX && env_now_mono(client->env) >= call->deadline;
}

void client__error_text(uint32_t status, const char *message, bool is_past, struct buf *out)
{
    bool is_context_error = status == GRPC_DEADLINE_EXCEEDED || status == GRPC_CANCELED;
    if (status == GRPC_OK) {
        return;
    }
    if (client_error_is_etcd(message)) {
        buf_append_str(out, message);
    } else if (is_context_error && is_past) {
        buf_append_str(out, "context deadline exceeded");
    } else {
        client_error_format(status, message, out);
    }
}

/* Removes the call from the client, notifies the observer (cause.h), and calls done(). */
static void call_end(struct client_call *call, uint32_t status, const char *message,
                     struct slice reply)
{
    struct client *client = call->client;
    struct buf error = {0};
    struct client_result result = {.status = status,
                                   .message = message,
                                   .error = "",
                                   .has_stray_attempt = call->has_stray_attempt};
    if (status != GRPC_OK) {
        result.type = status_of_text(message);
        result.failure = client_failure_of(client, status, message, call->had_token);
        client__error_text(status, message, is_past_deadline(client, call), &error);
        result.error = buf_cstr(&error);
    }
    LOG_DEBUG(client->log, "request ended", log_str("method", call->path),
              log_u64("reply-bytes", reply.len),
              log_duration("took", (int64_t)(env_now_mono(client->env) - call->began)),
              log_error(result.error));
    if (status == GRPC_OK) {
        client__cause_on_success(call->at);
    } else if (call->deadline != 0) { /* An aborted call has not failed. */
        client__cause_on_failure(client, &result);
    }
    ASSERT(call->state != CALL_DONE);
    call->state = CALL_DONE;
    call->stream = NULL;
    list_del(&call->link);
    timer_stop(client->loop, &call->timer);
    call->done(call, &result, reply);
    buf_fini(&error);
}

/* Returns true if the error only says that the server lacks an etcd.c service or a named health check. Callers
 * expect that of upstream servers, so it is not logged. */
static bool lacks_extension(const struct client_call *call, uint32_t status)
{
    return (status == GRPC_UNIMPLEMENTED &&
            slice_starts(slice_str(call->path), SLICE("/etcdcpb."))) ||
           (status == GRPC_NOT_FOUND &&
            slice_starts(slice_str(call->path), SLICE("/grpc.health.")));
}

/* Logs the retry warning of clientv3's interceptor. With an observer, the warning is omitted if a notice or the
 * call's error explains the failure, because it would bury the notice. Compatibility: upstream's tests look for
 * the other warnings, such as "leader changed", on a terminal. */
static void log_failure(const struct client_call *call, uint32_t status, const char *message,
                        bool is_explained)
{
    struct buf error = {0};
    if (is_explained && call->client->observer != NULL &&
        !log_enabled(call->client->log, LOG_LEVEL_DEBUG)) {
        return;
    }
    client_error_format(status, message, &error);
    LOG_WARN(call->client->log, "retrying of unary invoker failed",
             log_str("target", call->client->target), log_str("method", call->path),
             log_u64("attempt", call->recovery.failures), log_str("error", buf_cstr(&error)));
    buf_fini(&error);
}

/* Ends a call whose deadline has passed between attempts, with clientv3's message. */
static void call_expire(struct client_call *call)
{
    struct buf message = {0};
    const char *why = client_connection_error(call->client);
    if (call->state == CALL_WAITING && why[0] != 0) {
        buf_printf(&message, "latest balancer error: last connection error: %s", why);
    } else {
        buf_append_str(&message, "context deadline exceeded");
    }
    const char *text = buf_cstr(&message);
    log_failure(call, GRPC_DEADLINE_EXCEEDED, text, true);
    call_end(call, GRPC_DEADLINE_EXCEEDED, text, SLICE_EMPTY);
    buf_fini(&message);
}

/* ---- calls ----------------------------------------------------------------------------- */

/* Schedules the next attempt. An ordinary call backs off only after it has tried a quorum of the endpoints. */
static void schedule_retry(struct client_call *call)
{
    struct client *client = call->client;
    uint64_t pause = 0;
    if (call->is_persistent) {
        pause = client_recovery_pause_ns(client, call->recovery.failures);
    } else if (call->recovery.failures % (client->count / 2 + 1) == 0) {
        pause = client__jitter(client, BACKOFF_NS, BACKOFF_JITTER);
    }
    call->state = CALL_BACKOFF;
    mono_ns at = loop_now(client->loop) + pause;
    timer_start(client->loop, &call->timer, MIN(at, call->deadline));
}

/* Returns true if a member that cannot serve may refuse the call, so that it tries another. After many refusals
 * the call waits at one member instead, whose error names the cause. */
static bool allows_failover(const struct client_call *call)
{
    enum { REFUSALS_MAX = 20 };
    return call->client->count > 1 && call->remote == NULL && call->refusals < REFUSALS_MAX;
}

/* Returns true if no member has processed the attempt, so that even a write can be retried elsewhere. Updates
 * call->leaderless and call->refusals. */
static bool count_if_unprocessed(struct client_call *call, const struct grpc_result *result)
{
    if (call->needs_leader && strcmp(result->message, CLIENT_LEADERLESS_ERROR) == 0) {
        call->leaderless++;
        return true;
    }
    if (result->status != GRPC_UNAVAILABLE) {
        return false;
    }
    if (allows_failover(call) && strcmp(result->message, METHOD_REFUSAL) == 0) {
        call->refusals++;
        return true;
    }
    /* The transport sets `unseen` if the server cannot have seen the request. */
    return result->unseen;
}

/* Counts the failure, and returns true if the call is retried. Calls that are not persistent follow clientv3's
 * rules. */
static bool count_failure_and_may_retry(struct client_call *call, enum client_failure failure,
                                        uint32_t status, const char *message)
{
    /* A call for one endpoint cannot move to a voter. */
    if (call->remote != NULL && strcmp(message, CLIENT_LEARNER_ERROR) == 0) {
        return false;
    }
    /* A login is a Raft log entry, which a member with a full disk rejects. Another member may accept it. */
    bool another_may_accept =
        call->client->count > 1 && (strcmp(message, CLIENT_LEARNER_ERROR) == 0 ||
                                    (call->is_login && status == GRPC_RESOURCE_EXHAUSTED));
    if (call->is_persistent) {
        return client_recovery_count_failure(&call->recovery, failure,
                                             call->is_established || another_may_accept);
    }
    /* Limit token errors by their own counter. A restarted member rejects the token, and the attempts during its
     * outage may have nearly used up the other one. */
    if (failure == CLIENT_FAILURE_TOKEN) {
        call->recovery.failures++;
        return ++call->recovery.rejections < ATTEMPTS_MAX;
    }
    /* Retry only a repeatable call, or one that another member may accept. clientv3 also repeats a write that the
     * server has timed out before the deadline, which may apply it twice. */
    return ++call->recovery.failures < ATTEMPTS_MAX &&
           (another_may_accept ||
            (failure == CLIENT_FAILURE_OUTAGE && call->is_repeatable && status != GRPC_INTERNAL));
}

/* Schedules another attempt after a rejection by a rate limit, and extends the deadline. */
static void call_throttled(struct client_call *call, const char *message)
{
    struct client *client = call->client;
    mono_ns at = loop_now(client->loop) + client_recovery_pause_ns(client, ++call->throttles);
    if (call->throttles == 1) {
        LOG_INFO(client->log, "waiting for a rate limit", log_str("method", call->path),
                 log_error(message));
    }
    if (call->deadline != UINT64_MAX) {
        call->deadline = at + THROTTLED_EXTRA_NS + call->timeout_ns;
    }
    call->state = CALL_BACKOFF;
    timer_start(client->loop, &call->timer, at);
}

/* Decides what follows a failed attempt: another attempt, a login, or the end of the call. */
static void call_failed(struct client_call *call, const struct grpc_result *result)
{
    struct client *client = call->client;
    bool is_expired = is_past_deadline(client, call);
    if (!is_expired && count_if_unprocessed(call, result)) {
        /* After a refusal, restart the rotation's count: an election is no reason to try a stalled member. A call
         * gets a bounded number of refusals. */
        call->rotation.tries = result->unseen ? call->rotation.tries : 0;
        schedule_retry(call);
        return;
    }
    if (!is_expired && client->waits_for_limits && !call->reports_throttle &&
        client_error_is_throttle(result->message)) {
        call->rotation.tries = 0;
        call_throttled(call, result->message);
        return;
    }
    enum client_failure failure =
        client_failure_of(client, result->status, result->message, call->had_token);
    if (call->is_login && failure == CLIENT_FAILURE_TOKEN) {
        failure = CLIENT_FAILURE_DEFINITE;
    }
    bool is_outcome_unknown = failure == CLIENT_FAILURE_OUTAGE || result->status == GRPC_UNKNOWN;
    call->has_stray_attempt |=
        is_outcome_unknown && strcmp(result->message, CLIENT_LEARNER_ERROR) != 0;
    call->timeouts += result->status == GRPC_DEADLINE_EXCEEDED;
    bool is_aborted = call->deadline == 0;
    if (!call->is_moving && !is_aborted && !lacks_extension(call, result->status)) {
        log_failure(call, result->status, result->message,
                    is_expired || failure != CLIENT_FAILURE_OUTAGE ||
                        client__cause_is_known(call->at));
    }
    if (is_expired ||
        !count_failure_and_may_retry(call, failure, result->status, result->message)) {
        call_end(call, is_expired ? GRPC_DEADLINE_EXCEEDED : result->status, result->message,
                 SLICE_EMPTY);
    } else if (failure == CLIENT_FAILURE_TOKEN && client__has_credentials(client) &&
               call->login_count == client->login_count) {
        /* No login has succeeded since the attempt was sent, so wait for a new token. */
        call->state = CALL_LOGIN;
        timer_start(client->loop, &call->timer, call->deadline);
        client__login_start(client);
    } else {
        schedule_retry(call);
    }
}

static void on_attempt_end(const struct grpc_result *result, struct slice reply, void *ctx)
{
    struct client_call *call = ctx;
    ASSERT(call->state == CALL_RUNNING);
    call->stream = NULL;
    client__cause_on_response(call->at, result->message);
    if (result->status == GRPC_OK) {
        call_end(call, GRPC_OK, "", reply);
    } else if (call->stranded_at != 0 && call->is_moving) {
        /* call_overdue() has canceled a stranded attempt. */
        call_end(call, GRPC_UNAVAILABLE, "the server does not respond", SLICE_EMPTY);
    } else if (call->is_final_attempt) {
        call_end(call, result->status, result->message, SLICE_EMPTY);
    } else {
        call_failed(call, result);
    }
}

const struct grpc_metadata client__needs_leader = {SLICE("hasleader"), SLICE("true")};
const struct grpc_metadata client__fails_over = {SLICE(METHOD_FAILOVER_METADATA), SLICE("true")};

size_t client__metadata(const struct client *client, bool with_token,
                        struct grpc_metadata out[CLIENT_METADATA_MAX])
{
    size_t count = 0;
    out[count++] = (struct grpc_metadata){SLICE("client-api-version"), SLICE("3.7")};
    if (client->token.len > 0 && with_token) {
        out[count++] = (struct grpc_metadata){SLICE("token"), buf_slice(&client->token)};
    }
    return count;
}

/* A JWT has three parts, and a simple token two. */
static bool is_jwt(struct slice token)
{
    size_t dots = 0;
    for (size_t i = 0; i < token.len; i++) {
        dots += token.data[i] == '.';
    }
    return dots == 2;
}

bool client__has_token(const struct client *client, const struct grpc_metadata *own, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        bool is_token =
            slice_eq(own[i].name, SLICE("token")) || slice_eq(own[i].name, SLICE("authorization"));
        if (is_token && is_jwt(own[i].value)) {
            return true;
        }
    }
    return client->token.len > 0;
}

/* Returns true if the attempt carries the metadata "hasleader". Without it, a leaderless member holds the call
 * until the server's timeout, although the others may have a leader. With it, the member refuses before
 * processing the request. After as many refusals as there are endpoints, an election is in progress, and the
 * call may wait at any member. */
static bool needs_leader(const struct client_call *call)
{
    const struct client *client = call->client;
    return client->count > 1 && call->leaderless < client->count && call->remote == NULL;
}

/* Returns the deadline of the attempt. That of a persistent call has a time limit of its own. */
static mono_ns attempt_deadline(const struct client_call *call)
{
    mono_ns limit = call->is_persistent ? call->sent_at + client_recovery_attempt_ns(call->timeouts)
                                        : UINT64_MAX;
    return MIN(limit, call->deadline);
}

static bool is_method(const struct client_call *call, enum method_id method)
{
    return strcmp(call->path, method_path(method)) == 0;
}

/* Sends the call to a connected endpoint, or leaves it waiting for one. */
static void call_send(struct client_call *call)
{
    struct client *client = call->client;
    struct remote *remote = client__pick(client, call->remote, &call->rotation);
    if (remote == NULL) {
        call->state = CALL_WAITING;
        timer_start(client->loop, &call->timer, call->deadline);
        return;
    }
    struct grpc_metadata metadata[CLIENT_METADATA_MAX + CLIENT_METADATA_OWN_MAX];
    size_t count = client__metadata(client, !call->is_login, metadata);
    count = client__metadata_own(call->metadata, call->metadata_count, metadata, count);
    call->needs_leader = needs_leader(call);
    if (call->needs_leader) {
        metadata[count++] = client__needs_leader;
    }
    if (allows_failover(call)) {
        metadata[count++] = client__fails_over;
    }
    LOG_DEBUG(client->log, "sending a request", log_str("method", call->path),
              log_str("endpoint", remote->endpoint.text), log_u64("bytes", call->request.len),
              log_u64("attempt", call->recovery.failures));
    timer_stop(client->loop, &call->timer);
    call->state = CALL_RUNNING;
    call->was_sent = true;
    call->is_moving = false;
    call->stranded_at = 0;
    call->at = remote;
    call->sent_at = loop_now(client->loop);
    call->had_token = client__has_token(client, call->metadata, call->metadata_count);
    call->login_count = client->login_count;
    call->stream = grpc_unary(remote->conn, call->path, call->request, metadata, count,
                              attempt_deadline(call), on_attempt_end, call);
    if (call->sink != NULL) {
        grpc_stream_set_sink(call->stream, call->sink);
    }
    /* Lock and Campaign return when another client releases, however long that takes. */
    if (is_method(call, METHOD_LOCK) || is_method(call, METHOD_CAMPAIGN)) {
        grpc_stream_set_lasting(call->stream);
    }
    if (call->remote == NULL) {
        timer_start(client->loop, &call->timer, call->sent_at + CLIENT_OVERDUE_NS);
    }
}

/* Returns true if the call was stranded, and still is: the same stall of its member continues, or the attempt is on
 * a connection that stall.c has given up. */
static bool is_stranded(const struct client_call *call)
{
    const struct stall *stall = &call->at->stall;
    return call->stranded_at != 0 &&
           ((stall->state >= STALL_SUSPECT && stall->since <= call->stranded_at) ||
            call->sent_at < stall->abandoned_before);
}

/* Returns the time at which a stranded call without a deadline fails: when its member should have responded.
 * Defragment is exempt, because it stalls an upstream member itself. */
static mono_ns stranded_deadline(const struct client_call *call)
{
    if (!is_stranded(call) || call->deadline != UINT64_MAX || is_method(call, METHOD_DEFRAGMENT)) {
        return UINT64_MAX;
    }
    uint64_t upload_ns = call->request.len / SLOWEST_BYTES_PER_SECOND * NS_PER_SEC;
    return call->stranded_at + STALLED_WAIT_NS + upload_ns;
}

/* Handles the timer of an attempt without a response: cancels a stranded one whose time is up, and otherwise has
 * stall.c check the member. The checks become rarer with the attempt's age. */
static void call_overdue(struct client_call *call)
{
    mono_ns now = loop_now(call->client->loop);
    mono_ns limit = stranded_deadline(call);
    uint64_t interval = MIN(now - call->sent_at, CLIENT_IDLE_NS);
    if (now >= limit) {
        call->is_moving = true;
        grpc_stream_cancel(call->stream);
        return;
    }
    client__stall_check(call->at, now - interval / 2);
    timer_start(call->client->loop, &call->timer, MIN(now + interval, limit));
}

/* Sends the next attempt, or ends the call if it is too large or expired, or all endpoints are namespace proxies. */
static void call_due(struct client_call *call)
{
    struct client *client = call->client;
    if (call->request.len > client->request_max) {
        struct buf message = {0};
        buf_printf(&message, "trying to send message larger than max (%zu vs. %zu)",
                   call->request.len, client->request_max);
        log_failure(call, GRPC_RESOURCE_EXHAUSTED, buf_cstr(&message), true);
        call_end(call, GRPC_RESOURCE_EXHAUSTED, buf_cstr(&message), SLICE_EMPTY);
        buf_fini(&message);
    } else if (client->avoids_namespaces && client_has_only_namespaces(client)) {
        call_end(call, GRPC_FAILED_PRECONDITION, CLIENT_NAMESPACE_ERROR, SLICE_EMPTY);
    } else if (is_past_deadline(client, call)) {
        call_expire(call);
    } else {
        call_send(call);
    }
}

static void call_timer(struct timer *timer)
{
    struct client_call *call = CONTAINER_OF(timer, struct client_call, timer);
    if (call->state == CALL_RUNNING) {
        call_overdue(call);
    } else {
        call_due(call);
    }
}

/* Starts the new calls. It runs after the input phase, so that all requests of an event-loop iteration are sent
 * together. */
void client__calls_begin(struct task *task)
{
    struct client *client = CONTAINER_OF(task, struct client, begin);
    struct list fresh;
    list_init(&fresh);
    list_splice(&fresh, &client->fresh);
    for (struct list *node = list_pop(&fresh); node != NULL; node = list_pop(&fresh)) {
        list_add_tail(&client->calls, node);
        call_due(CONTAINER_OF(node, struct client_call, link));
    }
}

/* Sends the WAITING calls, because an endpoint has come up. */
void client__calls_dispatch(struct client *client)
{
    LIST_FOR_EACH (&client->calls, node) {
        struct client_call *call = CONTAINER_OF(node, struct client_call, link);
        if (call->state == CALL_WAITING) {
            call_send(call);
        }
    }
}

/* Resumes the calls in state LOGIN. A failed login counts as a failed attempt of each. */
void client__calls_login_ended(struct client *client, const struct client_result *failure)
{
    struct list waiting;
    list_init(&waiting);
    LIST_FOR_EACH (&client->calls, node) {
        if (CONTAINER_OF(node, struct client_call, link)->state == CALL_LOGIN) {
            list_del(node);
            list_add_tail(&waiting, node);
        }
    }
    for (struct list *node = list_pop(&waiting); node != NULL; node = list_pop(&waiting)) {
        struct client_call *call = CONTAINER_OF(node, struct client_call, link);
        list_add_tail(&client->calls, node);
        if (failure == NULL) {
            call_due(call);
        } else if (count_failure_and_may_retry(call, failure->failure, failure->status,
                                               failure->message)) {
            schedule_retry(call);
        } else {
            call_end(call, failure->status, failure->message, SLICE_EMPTY);
        }
    }
}

/* Returns true if a LeaseGrant lets the server choose the ID. A duplicate then only leaves an unused lease. */
static bool lets_server_choose_lease_id(const struct client_call *call)
{
    struct arena arena;
    Etcdserverpb__LeaseGrantRequest *grant = NULL;
    arena_init(&arena);
    enum err err = pb_decode(&arena, &etcdserverpb__lease_grant_request__descriptor, call->request,
                             &grant, NULL);
    bool is_any = err == ERR_OK && grant->id == 0;
    arena_fini(&arena);
    return is_any;
}

/* Returns true if an attempt at a stalled member may be canceled and repeated elsewhere. That excludes some writes
 * which clientv3 repeats after an error, because a stalled member is likely to apply the first attempt later: a late
 * revocation would end a new lease with the same ID. */
static bool may_move(const struct client_call *call)
{
    if (call->is_persistent) {
        return true;
    }
    if (is_method(call, METHOD_LEASE_GRANT)) {
        return call->is_repeatable && lets_server_choose_lease_id(call);
    }
    return call->is_repeatable && !call->is_final_attempt &&
           !is_method(call, METHOD_LEASE_REVOKE) && !is_method(call, METHOD_ALARM) &&
           !is_method(call, METHOD_MOVE_LEADER);
}

/* Applies path 1 or 2 of the opening comment to the attempts that were sent to `remote` earlier than `before`. */
void client__calls_leave(struct client *client, const struct remote *remote, mono_ns before)
{
    LIST_FOR_EACH (&client->calls, node) {
        struct client_call *call = CONTAINER_OF(node, struct client_call, link);
        if (call->state != CALL_RUNNING || call->at != remote || call->sent_at >= before ||
            call->remote != NULL) {
            continue;
        }
        if (may_move(call)) {
            call->is_moving = true;
            grpc_stream_cancel(call->stream);
        } else if (!is_stranded(call)) {
            call->stranded_at = loop_now(client->loop);
        }
    }
}

void client_call_start(struct client *client, struct client_call *call)
{
    ASSERT(call->is_repeatable || !call->is_persistent);
    call->client = client;
    call->stream = NULL;
    call->recovery = (struct client_recovery){0};
    call->rotation = (struct client_rotation){0};
    call->timeouts = 0;
    call->has_stray_attempt = false;
    call->leaderless = 0;
    call->refusals = 0;
    call->was_sent = false;
    call->began = loop_now(client->loop);
    call->timeout_ns = call->deadline > call->began ? call->deadline - call->began : 0;
    call->throttles = 0;
    call->state = CALL_BACKOFF; /* its first attempt is due now */
    timer_init(&call->timer, call_timer);
    list_init(&call->link);
    list_add_tail(&client->fresh, &call->link);
    loop_task_add(client->loop, LOOP_STEP, &client->begin);
}

bool client__call_cancel_unsent(struct client_call *call)
{
    if (call->was_sent) {
        return false;
    }
    list_del(&call->link);
    timer_stop(call->client->loop, &call->timer);
    call->state = CALL_DONE;
    return true;
}

void client_call_abort(struct client_call *call)
{
    struct loop *loop = call->client->loop;
    call->deadline = 0; /* The deadline has now passed, so any further event ends the call. */
    if (call->stream != NULL) {
        grpc_stream_cancel(call->stream);
    } else {
        call->state = CALL_BACKOFF; /* An endpoint that comes up must not get it. */
        timer_start(loop, &call->timer, loop_now(loop));
    }
}
