/* Sends snapshots to members that need entries which this member's Raft log no longer has.
 *
 * Raft requests a transfer with a MsgSnap, and this file sends the member's current state, which is newer. A snapshot
 * consists of the database and a "document" with the members and the v2 store. A `struct delivery` goes through:
 *
 *   1. Preparing: the database is committed and pinned by a read transaction, while a job encodes the document.
 *   2. Sending, once both are ready: send_if_ready().
 *   3. Catching up (`pin` is NULL): the Raft log after the snapshot is kept until the receiver has it, or it would
 *      need another snapshot. After a failure (`has_failed`), the delivery only remembers the count of failures.
 *
 * The MsgSnap names a Raft index, and the pinned database has one too. The database's should not be higher: the
 * receiver's WAL would end before its database until the entries in between arrive, and it would have to record
 * that (received_index.h). The database's index can be higher for two reasons:
 *
 *  - Entries were applied during step 1. advance_message() then raises the message's index to the database's. If
 *    those entries have changed the members or the v2 store, the document is not valid at that index, and the
 *    message keeps its lower one. Starting over would not help under steady v2 writes.
 *  - After a restart, the database is ahead of the applied index until Raft learns the commit index again. The
 *    delivery then fails without sending, and Raft retries.
 *
 * A corrupt page aborts the transfer and makes this member exit (backend_snapshot_end), so that a healthy one leads.
 * Any other failure may repeat as well, and each try reads the whole database. So from the second consecutive
 * failure on, Raft is notified only after a growing delay.
 *
 * Compatibility: the receiver may be an upstream member. Upstream etcd retries without delay. */
#include "server/background/tasks.h"

#include "base/planted.h"
#include "server/background/snapshots/snapshots.h"
#include "storage/bolt/bolt.h"

/* The Raft log is no longer kept for a member that has received its snapshot and then makes no progress for this
 * long. */
#define CATCH_UP_STALL_NS (30 * NS_PER_SEC)
/* The delay after the second failed transfer in a row. It doubles up to the maximum, which is how
 * long a member may wait after the cause is gone. */
#define BACKOFF_MIN_NS (250 * NS_PER_MS)
#define BACKOFF_MAX_NS (8 * NS_PER_SEC)
/* Failures are forgotten if no transfer follows for this long. */
#define FAILURES_KEPT_NS (60 * NS_PER_SEC)

struct delivery {
    struct list link; /* server->tasks->deliveries */
    struct server *server;
    struct raft_message message; /* holds a reference to its snapshot */
    struct server_pin *pin;      /* NULL once the transfer has ended */
    struct bolt_tx *tx;          /* NULL until the database is pinned */
    struct job job;              /* encodes the document; sending waits for it and for the pin */
    /* the state to encode; NULL once the document is encoded */
    struct machine_document *copy;
    struct raft_payload *document; /* the job's result */
    raft_index needs_after;        /* the member needs the entries after this one */
    mono_ns progressed_at; /* when the transfer ended, or the member was last seen to advance */
    unsigned failures;     /* consecutive failed transfers to this member */
    bool has_failed;       /* The delivery is kept only to remember `failures`. */
    struct timer backoff;  /* reports the failure to Raft */
};

static void delivery_free(struct delivery *delivery)
{
    list_del(&delivery->link);
    timer_stop(delivery->server->loop, &delivery->backoff);
    server_pin_end(&delivery->pin);
    machine_document_free(&delivery->copy);
    raft_snapshot_unref(&delivery->message.snapshot);
    mem_free(delivery);
}

static void report_failure(struct timer *timer)
{
    const struct delivery *delivery = CONTAINER_OF(timer, struct delivery, backoff);
    struct server *server = delivery->server;
    if (!server->is_stopping) {
        raft_report_snapshot(node_raft(server->node), delivery->message.to, false);
        server__kick(server);
    }
}

static uint64_t backoff_ns(unsigned failures)
{
    uint64_t ns = failures < 2 ? 0 : BACKOFF_MIN_NS;
    for (unsigned i = 2; i < failures && ns < BACKOFF_MAX_NS; i++) {
        ns *= 2;
    }
    return MIN(ns, BACKOFF_MAX_NS);
}

/* Ends a failed transfer, and reports the failure to Raft after `delay_ns`. */
static void fail_delivery(struct delivery *delivery, uint64_t delay_ns)
{
    struct server *server = delivery->server;
    server_pin_end(&delivery->pin);
    raft_snapshot_unref(&delivery->message.snapshot);
    delivery->has_failed = true;
    delivery->progressed_at = loop_now(server->loop);
    if (delay_ns == 0) {
        raft_report_snapshot(node_raft(server->node), delivery->message.to, false);
    } else if (!server->is_stopping) {
        LOG_WARN(&server->log, "delaying the next database snapshot after repeated failures",
                 log_hex("remote-peer-id", delivery->message.to),
                 log_u64("failures", delivery->failures), log_duration("delay", (int64_t)delay_ns));
        timer_start(server->loop, &delivery->backoff, loop_now(server->loop) + delay_ns);
    }
}

static void on_sent(void *ctx, bool is_sent)
{
    struct delivery *delivery = ctx;
    struct server *server = delivery->server;
    if (!is_sent) {
        fail_delivery(delivery, backoff_ns(++delivery->failures));
        return;
    }
    raft_report_snapshot_at(node_raft(server->node), delivery->message.to,
                            delivery->message.snapshot->index);
    server_pin_end(&delivery->pin);
    delivery->progressed_at = loop_now(server->loop);
}

static bool are_failures_stale(const struct delivery *delivery)
{
    return loop_now(delivery->server->loop) - delivery->progressed_at >= FAILURES_KEPT_NS;
}

/* Frees the failed deliveries to a member, and returns their count of failures. */
static unsigned take_failures(struct server *server, raft_id to)
{
    unsigned failures = 0;
    LIST_FOR_EACH (&server->tasks->deliveries, link) {
        struct delivery *delivery = CONTAINER_OF(link, struct delivery, link);
        if (delivery->has_failed && delivery->message.to == to) {
            failures = are_failures_stale(delivery) ? 0 : delivery->failures;
            delivery_free(delivery);
        }
    }
    return failures;
}

/* Moves the message's snapshot forward to the database's `index`, if the document is still valid there. */
static void advance_message(struct delivery *delivery, raft_index index)
{
    const struct server *server = delivery->server;
    struct raft_snapshot *before = delivery->message.snapshot;
    raft_term term = 0;
    if (index <= before->index || !server__is_unchanged_since(server, before->index) ||
        raft_entry_term(node_raft(server->node), index, &term) != ERR_OK) {
        return;
    }
    delivery->message.snapshot = raft_snapshot_new(index, term, &before->conf_state, before->data);
    delivery->needs_after = index;
    raft_snapshot_unref(&before);
}

/* Step 2: starts the transfer once the database is pinned and the document is encoded. */
static void send_if_ready(struct delivery *delivery)
{
    struct server *server = delivery->server;
    if (delivery->tx == NULL || delivery->copy != NULL) {
        return;
    }
    raft_index index = backend_snapshot_index(delivery->tx);
    /* Give up if the database is still ahead after a restart. This does not count towards the backoff. */
    if (index > server->machine->applied) {
        fail_delivery(delivery, 0);
        return;
    }
    advance_message(delivery, index);
    /* Send a copy of the message with this member's status attached (peer/extensions.h). */
    struct raft_message message = delivery->message;
    struct raft_entry entries[PEER_EXTENSION_ENTRIES];
    const struct peer_extensions extensions = member_status_extensions(server, &message);
    peer_extensions_put(&extensions, &message, entries);
    bool is_begun = peers_send_snapshot(server->peers, &message, delivery->tx, on_sent, delivery);
    peer_extensions_release(&message);
    if (!is_begun) {
        fail_delivery(delivery, 0);
    } else if (server->observer.sending_snapshot != NULL) {
        server->observer.sending_snapshot(server->observer.ctx, delivery->message.to,
                                          bolt_tx_size(delivery->tx));
    }
}

static void on_pinned(void *ctx, struct bolt_tx *tx)
{
    struct delivery *delivery = ctx;
    ASSERT(delivery->tx == NULL);
    delivery->tx = tx;
    send_if_ready(delivery);
}

static void encode_run(struct job *job)
{
    struct delivery *delivery = CONTAINER_OF(job, struct delivery, job);
    /* The loop thread reads delivery->copy, so leave that unchanged. */
    struct machine_document *copy = delivery->copy;
    delivery->document = machine_document_end(&copy);
}

static void encode_done(struct job *job)
{
    struct delivery *delivery = CONTAINER_OF(job, struct delivery, job);
    struct raft_snapshot *before = delivery->message.snapshot;
    ASSERT(delivery->document != NULL);
    delivery->copy = NULL;
    delivery->message.snapshot =
        raft_snapshot_new(before->index, before->term, &before->conf_state, delivery->document);
    raft_payload_unref(&delivery->document);
    raft_snapshot_unref(&before);
    ASSERT(delivery->server->working > 0);
    delivery->server->working--;
    if (!delivery->server->is_stopping) {
        send_if_ready(delivery);
    }
}

/* Starts the encoding job, once the state machine has copied the state for the document. */
static void on_document_copied(void *ctx)
{
    struct delivery *delivery = ctx;
    executor_submit(delivery->server->options.env->pool, &delivery->job);
}

void server__deliver(struct server *server, const struct raft_message *message)
{
    const struct machine *machine = server->machine;
    ASSERT(message->type == RAFT_MSG_SNAP);
    if (server->is_stopping) {
        return;
    }
    struct delivery *delivery = NEW(struct delivery);
    delivery->server = server;
    delivery->failures = take_failures(server, message->to);
    timer_init(&delivery->backoff, report_failure);
    delivery->message = *message;
    delivery->message.snapshot =
        raft_snapshot_new(machine->applied, machine->applied_term, &machine->conf_state, NULL);
    delivery->needs_after = machine->applied;
    delivery->copy = machine_document_new(server->machine);
    list_add_tail(&server->tasks->deliveries, &delivery->link);
    delivery->pin = server_pin_begin(server, on_pinned, delivery);
    delivery->job = (struct job){.run = encode_run, .done = encode_done};
    server->working++;
    machine_document_wait(server->machine, delivery->copy, on_document_copied, delivery);
    server__kick(server);
}

bool server__is_delivering(const struct server *server, raft_id to)
{
    LIST_FOR_EACH (&server->tasks->deliveries, link) {
        const struct delivery *delivery = CONTAINER_OF(link, struct delivery, link);
        if (delivery->message.to == to && delivery->pin != NULL) {
            return true;
        }
    }
    return false;
}

/* Records the progress of the receiver of a finished transfer. Returns false if the Raft log need not be kept for it
 * any more: it has the entries up to `wanted`, has stalled, or needs entries that are already dropped. */
static bool track_catch_up(struct delivery *delivery, raft_index wanted)
{
    const struct server *server = delivery->server;
    const struct raft *raft = node_raft(server->node);
    mono_ns now = loop_now(server->loop);
    struct raft_status status;
    struct raft_peer_status peer = {0};
    raft_status(raft, &status);
    for (size_t i = 0; i < raft_peer_count(raft) && peer.id != delivery->message.to; i++) {
        raft_peer(raft, i, &peer);
    }
    if (peer.id != delivery->message.to) {
        return false; /* The member was removed. */
    }
    if (peer.match > delivery->needs_after) {
        delivery->needs_after = peer.match;
        delivery->progressed_at = now;
    }
    /* A connected member that has not acknowledged the snapshot's index is taken to be installing it. That may take
     * any time for a large database, so the stall timeout does not apply. */
    bool is_installing = server->is_leader && peer.match < delivery->needs_after &&
                         server__reaches(delivery->server, peer.id);
    bool is_caught_up =
        (peer.match >= delivery->needs_after && peer.match >= wanted) || PLANTED(second_snapshot);
    /* Keep the log while the member is behind, its next entry still exists, and it is installing or advancing. */
    return !is_caught_up && delivery->needs_after + 1 >= status.first_index &&
           (is_installing || now - delivery->progressed_at < CATCH_UP_STALL_NS);
}

/* Frees failed deliveries whose failures are stale, and sent ones whose receiver needs the log no more. Returns the
 * lowest `needs_after` of the deliveries that are still in steps 1 to 3. */
raft_index server__log_needed_after(struct server *server, raft_index wanted, bool with_replicas)
{
    raft_index from = UINT64_MAX;
    LIST_FOR_EACH (&server->tasks->deliveries, link) {
        struct delivery *delivery = CONTAINER_OF(link, struct delivery, link);
        if (delivery->has_failed) {
            if (are_failures_stale(delivery)) {
                delivery_free(delivery);
            }
        } else if (delivery->pin == NULL && !track_catch_up(delivery, wanted)) {
            delivery_free(delivery);
        } else if (delivery->needs_after < from &&
                   (with_replicas || !server__is_replica(server, delivery->message.to))) {
            from = delivery->needs_after;
        }
    }
    return from;
}

void server__drop_deliveries(struct server *server)
{
    LIST_FOR_EACH (&server->tasks->deliveries, link) {
        delivery_free(CONTAINER_OF(link, struct delivery, link));
    }
}
