/* Finds a stalled member, which holds an attempt of a call or stream without working on it, and moves attempts away
 * from it.
 *
 * A fixed time limit cannot distinguish a stalled member from an expensive request or a busy cluster, where a retry
 * only adds load. So an overdue attempt makes the client send its member a check: a linearizable MemberList, which
 * is cheap. A check passes with any response other than an outage error. With endpoints A, B and C:
 *
 *   time   state of A
 *   0.0 s  NONE       A call is sent to A.
 *   0.5 s  CHECKING   The call is overdue, and A gets a check. In any state, passing it returns A to NONE.
 *   1.0 s  SUSPECT    A has not responded. B and C get a check. If no member responds, nothing moves.
 *          CONFIRMED  B has passed, so A is stalled: repeatable attempts move, and new calls avoid A.
 *   3.5 s             The client dials A again, because the connection may be dead, or lead through a load balancer.
 *
 * The new connection replaces the old one, whose pending check becomes `former_check`. If a check on the new
 * connection passes first, attempts leave the old one. So a single endpoint recovers, too.
 *
 * Servers log each read that lacks a valid token. A client that cannot get one, such as a proxy, therefore checks
 * the members of idle streams with gRPC's health service, which only shows that their process responds. */
#include "client/client_priv.h"

#include "base/planted.h"
#include "codec/proto/methods.h"
#include "codec/proto/pb.h"
#include "rpc.pb-c.h"

#define HEALTH_PATH "/grpc.health.v1.Health/Check"
/* The wait before a suspect's connection is replaced. It doubles with each replacement that does not help, which
 * spares a slow or leaderless cluster the handshakes. */
#define REPLACE_NS (3 * NS_PER_SEC)
#define REPLACE_DOUBLINGS_MAX 4
/* A member does not become suspect while its connection receives this much per CLIENT_OVERDUE_NS, because the
 * response may be queued behind other data. */
#define BUSY_BYTES 4096
#define LOGIN_OVERDUE_NS (2 * NS_PER_SEC) /* Hashing a password takes its time. */

/* Moves the calls and streams that were sent to `remote` earlier than `before`, as far as they may be repeated. */
static void move_attempts(struct remote *remote, mono_ns before)
{
    client__calls_leave(remote->client, remote, before);
    client__streams_leave(remote->client, remote, before);
}

/* Confirms the stall of every suspect, and moves its attempts. Call it when another member has passed a check. */
static void confirm_suspects(struct client *client)
{
    for (size_t i = 0; i < client->count; i++) {
        struct remote *remote = client->remotes[i];
        if (remote->stall.state == STALL_SUSPECT) {
            remote->stall.state = STALL_CONFIRMED;
            LOG_INFO(client->log, "avoiding a stalled endpoint",
                     log_str("endpoint", remote->endpoint.text));
            move_attempts(remote, UINT64_MAX);
        }
    }
}

static void check_on_message(struct grpc_stream *, struct slice, void *)
{
}

/* Returns true if a check that failed for its token must be ignored. A member rejects a token without using its disk
 * or its peers, so that is weak evidence. It still counts as a pass, unless a new token is coming and the member is
 * already suspect or is slow to handle the login. */
static bool is_token_error_inconclusive(const struct remote *remote)
{
    const struct client *client = remote->client;
    const struct client_call *login = &client->login;
    bool is_login_overdue = login->state == CALL_RUNNING && login->at == remote &&
                            loop_now(client->loop) - login->sent_at >= LOGIN_OVERDUE_NS;
    return client->is_logging_in && (remote->stall.state >= STALL_SUSPECT || is_login_overdue);
}

static void check_on_end(struct grpc_stream *stream, const struct grpc_result *result, void *ctx)
{
    struct remote *remote = ctx;
    struct client *client = remote->client;
    struct stall *stall = &remote->stall;
    bool has_passed =
        result->status == GRPC_OK ||
        client_failure_of(client, result->status, result->message, true) != CLIENT_FAILURE_OUTAGE;
    bool is_token_error =
        result->status == GRPC_UNAUTHENTICATED || result->status == GRPC_INVALID_ARGUMENT;
    bool is_current = stream == stall->check;
    /* The check ran on a connection that was dialed after the stall began. */
    bool is_on_new_connection =
        stall->state >= STALL_SUSPECT && is_current && remote->dialed_at > stall->since;
    grpc_stream_free(is_current ? &stall->check : &stall->former_check);
    if (is_token_error && !client->is_check_refused) {
        /* Request one new token. A successful login clears the flag. */
        client->is_check_refused = true;
        client__login_start(client);
    }
    if (is_token_error && is_token_error_inconclusive(remote)) {
        return;
    }
    bool replacement_helps = has_passed && is_on_new_connection;
    if (replacement_helps && stall->former_check != NULL) {
        /* The old connection still has not responded, so give it up. */
        stall->abandoned_before = remote->dialed_at;
    }
    if (has_passed) {
        client__stall_reset(remote);
        remote->stall.passed_at = loop_now(client->loop);
        remote->response_cause_until = 0;
    }
    client__cause_on_response(remote, result->message);
    if (replacement_helps) {
        stall->replacements = 0;
        move_attempts(remote, remote->dialed_at);
    }
    /* Only a linearizable read proves that the cluster works, and so that the suspects are at fault. */
    if (has_passed && !remote->stall.is_health_check) {
        confirm_suspects(client);
    }
}

/* Sends a check, unless one is in flight or the endpoint is down. */
static void check_start(struct remote *remote, bool is_health_check)
{
    static const struct grpc_stream_handler handler = {.message = check_on_message,
                                                       .end = check_on_end};
    struct client *client = remote->client;
    if (remote->stall.check != NULL || !remote->is_up) {
        return;
    }
    struct grpc_metadata metadata[CLIENT_METADATA_MAX];
    size_t count = client__metadata(client, !is_health_check, metadata);
    metadata[count++] = client__needs_leader;
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    struct buf message = {0};
    /* The request for the server's health is an empty message. */
    request.linearizable = !is_health_check;
    remote->stall.is_health_check = is_health_check;
    pb_encode(&request, &message);
    remote->stall.check = grpc_stream_open(
        remote->conn, is_health_check ? HEALTH_PATH : method_path(METHOD_MEMBER_LIST), metadata,
        count, UINT64_MAX, &handler, remote);
    grpc_stream_send(remote->stall.check, buf_slice(&message));
    grpc_stream_close_send(remote->stall.check);
    buf_fini(&message);
}

static uint64_t received_bytes(const struct remote *remote)
{
    return remote->is_up ? grpc_conn_received_bytes(remote->conn) : 0;
}

/* Sends a check, and starts the timer after which it is overdue. */
static void await_check(struct remote *remote)
{
    struct loop *loop = remote->client->loop;
    check_start(remote, false);
    remote->stall.received_bytes = received_bytes(remote);
    timer_start(loop, &remote->stall.timer, loop_now(loop) + CLIENT_OVERDUE_NS);
}

/* Dials a suspect endpoint again, if the wait has passed since both the start of the stall and the last dial. */
static void replace_if_due(struct remote *remote)
{
    struct stall *stall = &remote->stall;
    mono_ns now = loop_now(remote->client->loop);
    uint64_t wait_ns = REPLACE_NS << stall->replacements;
    if (stall->state < STALL_SUSPECT || now < stall->since + wait_ns ||
        now < remote->dialed_at + wait_ns || now < stall->candidate_dialed_at + wait_ns) {
        return;
    }
    stall->replacements += stall->replacements < REPLACE_DOUBLINGS_MAX;
    stall->candidate_dialed_at = now;
    client__remote_dial_candidate(remote);
}

static void on_check_overdue(struct timer *timer)
{
    struct remote *remote = CONTAINER_OF(timer, struct remote, stall.timer);
    struct client *client = remote->client;
    struct stall *stall = &remote->stall;
    if (stall->state == STALL_CHECKING &&
        received_bytes(remote) < stall->received_bytes + BUSY_BYTES) {
        stall->state = STALL_SUSPECT;
    }
    for (size_t i = 0; i < client->count && stall->state == STALL_SUSPECT; i++) {
        check_start(client->remotes[i], false);
    }
    if (remote->is_up) {
        await_check(remote);
        replace_if_due(remote);
    }
}

void client__stall_init(struct remote *remote)
{
    timer_init(&remote->stall.timer, on_check_overdue);
}

/* Starts to check a member that has an overdue attempt, unless it has passed a check after `since`. */
void client__stall_check(struct remote *remote, mono_ns since)
{
    struct stall *stall = &remote->stall;
    if (remote->is_removed || stall->passed_at > since || PLANTED(stall_unnoticed)) {
        return;
    }
    bool is_idle = loop_now(remote->client->loop) - since >= CLIENT_IDLE_NS / 2;
    if (stall->state == STALL_NONE && is_idle && remote->client->is_check_refused) {
        check_start(remote, true);
    }
    if (stall->state == STALL_NONE) {
        stall->since = loop_now(remote->client->loop);
    }
    /* NONE becomes CHECKING. CONFIRMED returns to SUSPECT, so that the other members are checked again: the attempt
     * went to this stalled member because there was no better one at the time. */
    if (stall->state != STALL_CHECKING) {
        stall->state = stall->state == STALL_NONE ? STALL_CHECKING : STALL_SUSPECT;
    }
    if (!timer_running(&stall->timer)) {
        await_check(remote);
    }
}

void client__stall_on_connected(struct remote *remote)
{
    if (remote->stall.state != STALL_NONE) {
        await_check(remote);
    }
}

/* Keeps the oldest pending check as `former_check`, and frees a newer one, so that the new connection gets its own. */
void client__stall_on_replaced(struct remote *remote)
{
    struct stall *stall = &remote->stall;
    if (stall->former_check == NULL) {
        stall->former_check = stall->check;
        stall->check = NULL;
    }
    grpc_stream_free(&stall->check);
}

void client__stall_reset(struct remote *remote)
{
    remote->stall.state = STALL_NONE;
    grpc_stream_free(&remote->stall.check);
    grpc_stream_free(&remote->stall.former_check);
    timer_stop(remote->client->loop, &remote->stall.timer);
}
