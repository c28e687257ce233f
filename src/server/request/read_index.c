/* ReadIndex for linearizable reads. Reads that arrive together share one read index, which the Raft leader confirms:
 *
 *   ASKING             The read waits for the next ReadIndex request. Only one is in flight at a time.
 *   AWAITS_READ_INDEX  The request is in flight. It is repeated after SERVER_READ_RETRY_NS or a leader change.
 *                      Each attempt has its own context (an ID), and the first response to any of them counts.
 *   CONFIRMED          The index is known. read_queue.c runs the read once that index is applied. */
#include "server/request/requests_priv.h"

#include "base/planted.h"

/* Returns the context of the latest attempt, or 0. */
static uint64_t newest_context(const struct read_attempts *attempts)
{
    size_t count = attempts->count;
    return count == 0 ? 0 : attempts->contexts[(count - 1) % ARRAY_LEN(attempts->contexts)];
}

void server__request_read_index(struct server *server, struct read_attempts *attempts)
{
    uint8_t context[8];
    uint64_t id = id_generator_next(&server->ids);
    if (PLANTED(read_retry_discards)) {
        attempts->count = 0;
    }
    if (attempts->count == 0) {
        attempts->commit = server_commit_index(server);
    }
    attempts->contexts[attempts->count++ % ARRAY_LEN(attempts->contexts)] = id;
    attempts->sent_at = loop_now(server->loop);
    put_be64(context, id);
    node_read_index(server->node, slice_of(context, sizeof(context)));
}

bool read_attempts_match(const struct read_attempts *attempts, struct slice context)
{
    for (size_t i = 0; i < attempts->count && i < ARRAY_LEN(attempts->contexts); i++) {
        if (context.len == 8 && get_be64(context.data) == attempts->contexts[i]) {
            return true;
        }
    }
    return false;
}

void server__resend_read_index_on_timeout(struct server *server)
{
    struct read_attempts *attempts = &server->requests->read_attempts;
    if (!list_empty(&server->requests->in_state[REQUEST_AWAITS_READ_INDEX]) &&
        loop_now(server->loop) - attempts->sent_at >= SERVER_READ_RETRY_NS) {
        server_metrics_read_index(server->metrics, SERVER_READ_LATE);
        LOG_WARN(&server->log, "waiting for ReadIndex response took too long, retrying",
                 log_u64("sent-request-id", newest_context(attempts)),
                 log_duration("retry-timeout", (int64_t)SERVER_READ_RETRY_NS));
        server__request_read_index(server, attempts);
    }
}

/* Repeats the request, because the former leader will not respond. Compatibility: upstream etcd fails these reads
 * with "leader changed", but the read index of any leader is valid for them. */
void server__resend_read_index_to_new_leader(struct server *server)
{
    if (!list_empty(&server->requests->in_state[REQUEST_AWAITS_READ_INDEX])) {
        server_metrics_read_index(server->metrics, SERVER_READ_FAILED);
        server__request_read_index(server, &server->requests->read_attempts);
    }
}

/* Sends one request for all ASKING reads, unless one is in flight. */
void server__begin_reads(struct server *server)
{
    if (!list_empty(&server->requests->in_state[REQUEST_ASKING]) &&
        list_empty(&server->requests->in_state[REQUEST_AWAITS_READ_INDEX])) {
        LIST_FOR_EACH (&server->requests->in_state[REQUEST_ASKING], link) {
            struct server_request *request = CONTAINER_OF(link, struct server_request, link);
            request->handed_at = loop_now(server->loop);
            server__move(server, request, REQUEST_AWAITS_READ_INDEX);
        }
        /* Earlier attempts predate these reads, so their responses must not count. */
        server->requests->read_attempts.count = 0;
        server__request_read_index(server, &server->requests->read_attempts);
    }
}

void server__on_read_index(void *ctx, raft_index index, struct slice context)
{
    struct server *server = ctx;
    /* The timekeeper and the lease task request read indexes of their own, and take those responses here. */
    if (server->requests->hooks.consume_read_index(server, index, context)) {
        return;
    }
    if (!read_attempts_match(&server->requests->read_attempts, context)) {
        server_metrics_read_index(server->metrics, SERVER_READ_LATE);
        LOG_WARN(&server->log,
                 "ignored out-of-date read index response; local node read indexes queueing up and "
                 "waiting to be in sync with leader",
                 log_u64("sent-request-id", newest_context(&server->requests->read_attempts)),
                 log_u64("received-request-id", context.len == 8 ? get_be64(context.data) : 0));
        return;
    }
    /* Ignore an index below this member's commit index at the time of the request; the reads keep waiting. A leader
     * returns one if its history has diverged from this member's, or if it is an upstream leader that is the only
     * voter and has not committed an entry yet (divergence_rejects_read_index()). */
    if (server->requests->hooks.rejects_read_index(server, raft_leader(node_raft(server->node)),
                                                   index, server->requests->read_attempts.commit)) {
        return;
    }
    LIST_FOR_EACH (&server->requests->in_state[REQUEST_AWAITS_READ_INDEX], link) {
        struct server_request *request = CONTAINER_OF(link, struct server_request, link);
        request->read_index = index;
        server__move(server, request, REQUEST_CONFIRMED);
    }
}
