/* Decides when proposals are appended to the Raft log (on the leader) or forwarded (on a follower).
 *
 * Proposals wait in a queue (proposal_queue.h), and leave it in batches while the write window (write_window.h) has
 * room. A position is the total cost that has entered the window up to some proposal. A follower stamps the forwarded
 * batches of its own requests with its ID, the term and a sequence number. A receiver that cannot append them in that
 * term and order returns them to the follower, their origin, which proposes them again (forwarding.h).
 *
 * Nothing leaves the queue (can_serve()):
 *
 *   1. without a leader, or while hooks->holds() says so;
 *   2. after a leader change, while the former leader may still return proposals;
 *   3. on the leader, while too much is unapplied, or the pacer (pacer.h) waits for a follower;
 *   4. on a follower, while the connection to the leader is down or full, or until the next tick after the leader
 *      has returned proposals.
 *
 * Membership changes bypass the queue, and pass to Raft one at a time. Forwarded ones wait in `changes`. */
#include "server/proposer.h"

#include "base/budget.h"
#include "base/knob.h"
#include "base/mem.h"
#include "base/planted.h"
#include "server/forwarding.h"
#include "server/pacer.h"
#include "server/write_window.h"

/* Memory of waiting proposals beyond which those of other members are dropped, and their clients
 * time out. The protocol cannot slow a forwarding member, so this has to absorb its bursts. */
#define FORWARDED_BYTES_MAX ((uint64_t)256 << 20)
/* Payload of one raft_propose(), plus at most one entry. At a follower this is one message. */
#define BATCH_BYTES KNOB(proposal_batch_bytes, (uint64_t)1 << 20)
/* The minimum limit on a leader's unapplied bytes, whatever its throughput. An idle leader starts here, and doubles
 * the limit with every commit. */
#define LOG_BYTES_MIN (2 * BATCH_BYTES)
/* After a leader change, a follower waits this long for its forwarded proposals to be applied or returned. */
#define AWAIT_RETURNS_NS (300 * NS_PER_MS)

/* Membership changes of other members that may wait. Each etcd.c member forwards one at a time; a
 * further change is dropped, and its client times out. */
#define FORWARDED_CHANGES_MAX 16

/* Payload that this member has applied as the leader, in periods of one election timeout. */
struct throughput {
    mono_ns period_began;
    uint64_t bytes;
    uint64_t bytes_before; /* in the previous period */
};

struct proposer {
    const struct node_options *options;
    struct raft *raft;
    raft_id id;
    bool is_stopping;
    struct proposal_queue queue;
    struct write_window window;
    raft_index applied;
    struct forward_order forward_order;
    uint64_t forward_sequence; /* of the last message that this member has stamped */
    raft_term served_term;     /* in which a client's proposal last left the queue */
    raft_term refused_term;    /* whose leader has returned proposals since the last tick, or 0 */
    /* The window position up to which this member has forwarded, and up to which that has been applied or returned. */
    uint64_t forwarded_position;
    uint64_t resolved_position;
    raft_term forwarded_term;     /* of the last forwarded batch */
    mono_ns awaits_returns_until; /* the end of the wait for returned proposals */
    struct throughput throughput;
    struct pacer pacer;
    struct proposal changes[FORWARDED_CHANGES_MAX]; /* forwarded, and not passed to Raft yet */
    size_t change_count;
    struct raft_payload *own_change; /* this member's last change; in flight while it is attached */
    struct raft_payload **batch;     /* scratch: the payloads of one raft_propose() */
    size_t batch_cap;
};

/* Starts a new period of measurement once per election timeout (options->stall_ns). */
static void advance_throughput(struct proposer *proposer)
{
    struct throughput *throughput = &proposer->throughput;
    mono_ns now = loop_now(proposer->options->loop);
    if (now - throughput->period_began >= proposer->options->stall_ns) {
        *throughput = (struct throughput){.period_began = now, .bytes_before = throughput->bytes};
        proposal_queue_decay(&proposer->queue);
    }
}

/* Returns the current term if this member leads, and otherwise 0. */
static raft_term leading_term(const struct proposer *proposer)
{
    return raft_get_state(proposer->raft) == RAFT_LEADER ? raft_current_term(proposer->raft) : 0;
}

static void send_stamped(const struct proposer *proposer, raft_id to,
                         const struct forward_stamp *stamp, struct raft_entry *entries,
                         size_t count)
{
    uint8_t context[FORWARD_STAMP_LEN];
    const struct raft_message message = {
        .type = RAFT_MSG_PROP,
        .to = to,
        .from = proposer->id,
        .entries = entries,
        .entry_count = count,
        .context = forward_stamp_encode(stamp, context),
    };
    proposer->options->hooks.send(proposer->options->hooks.ctx, &message, 1);
}

static void return_to_origin(void *ctx, const struct proposal *proposal)
{
    const struct forward_stamp stamp = {
        .kind = FORWARD_NOT_LEADER, .origin = proposal->origin, .term = proposal->term};
    send_stamped(ctx, stamp.origin, &stamp, &(struct raft_entry){.payload = proposal->payload}, 1);
}

/* Notifies the proposal's request, if it has one, that Raft takes its entry. `position` includes this proposal; it
 * is 0 if the window does not count it. */
static void report_taken(const struct proposer *proposer, const struct proposal *proposal,
                         uint64_t position)
{
    const struct node_hooks *hooks = &proposer->options->hooks;
    if (hooks->taken != NULL && proposal->has_request && proposal->payload->attached != NULL) {
        hooks->taken(hooks->ctx, proposal->payload->attached, position);
    }
}

static bool can_append_change(const struct proposer *proposer)
{
    return raft_takes_proposals(proposer->raft) && raft_takes_conf_change(proposer->raft);
}

/* Passes a forwarded membership change to Raft, or returns it to its origin if the leader rejects it. The leader
 * checks it again because the origin may have seen an older membership. A member that no longer leads relays it in
 * the origin's name, which is where a rejection must go. */
static void serve_forwarded_change(struct proposer *proposer, const struct proposal *change)
{
    const struct node_hooks *hooks = &proposer->options->hooks;
    struct raft_entry entry = {.type = RAFT_ENTRY_CONF_CHANGE, .payload = change->payload};
    const struct raft_message message = {.type = RAFT_MSG_PROP,
                                         .to = proposer->id,
                                         .from = change->member,
                                         .entries = &entry,
                                         .entry_count = 1};
    if (change->expires_at != 0 && loop_now(proposer->options->loop) >= change->expires_at) {
        proposer->queue.forwarded_dropped++;
    } else if (leading_term(proposer) == 0 || hooks->admits_change == NULL ||
               hooks->admits_change(hooks->ctx, raft_payload_slice(change->payload))) {
        proposer->queue.forwarded_dropped += raft_step(proposer->raft, &message) != ERR_OK;
    } else if (change->member == proposer->id) { /* a former leader has relayed it back */
        hooks->returned(hooks->ctx, &entry, 0, true);
    } else {
        const struct forward_stamp stamp = {.kind = FORWARD_OVERTAKEN, .origin = change->member};
        send_stamped(proposer, stamp.origin, &stamp, &entry, 1);
    }
}

/* Serves the waiting changes while Raft can take one. It would replace a change with an empty entry while the
 * previous one is not applied. */
static void serve_forwarded_changes(struct proposer *proposer)
{
    while (proposer->change_count > 0 && can_append_change(proposer)) {
        struct proposal *first = &proposer->changes[0];
        serve_forwarded_change(proposer, first);
        raft_payload_unref(&first->payload);
        proposer->change_count--;
        memmove(proposer->changes, proposer->changes + 1,
                proposer->change_count * sizeof(proposer->changes[0]));
    }
}

/* The limit of unapplied payload: about what the cluster commits in an election timeout. An appended
 * entry is replicated even if its request times out, so a longer wait belongs in the queue. */
static uint64_t log_bytes_max(const struct proposer *proposer)
{
    const struct throughput *recent = &proposer->throughput;
    uint64_t bytes = MAX(recent->bytes, recent->bytes_before);
    bytes = MAX(bytes, LOG_BYTES_MIN);
    return MIN(bytes, proposer->options->unapplied_bytes_max);
}

/* True if this member leads, and its followers or its state machine have to catch up first. */
static bool is_log_full(const struct proposer *proposer)
{
    uint64_t max = log_bytes_max(proposer);
    return max > 0 && (raft_unapplied_bytes(proposer->raft) >= max || proposer->pacer.waits) &&
           !PLANTED(unbounded_log);
}

/* Returns true while proposals that were forwarded in an earlier term may still come back. A leader that hands over
 * returns those that it has not appended, and newer ones wait, so that a connection's writes keep their order. After
 * a leader's crash, the wait is over before there is a new leader. */
static bool awaits_returns(const struct proposer *proposer)
{
    return proposer->resolved_position < proposer->forwarded_position &&
           proposer->forwarded_term != raft_current_term(proposer->raft) &&
           loop_now(proposer->options->loop) < proposer->awaits_returns_until;
}

/* Returns true if none of conditions 1 to 4 of the opening comment holds. */
static bool can_serve(const struct proposer *proposer)
{
    const struct node_hooks *hooks = &proposer->options->hooks;
    raft_id leader = raft_leader(proposer->raft);
    if (leader == RAFT_NONE || awaits_returns(proposer) ||
        (hooks->holds != NULL && hooks->holds(hooks->ctx))) {
        return false;
    }
    if (leader == proposer->id) {
        return !is_log_full(proposer);
    }
    return proposer->refused_term != raft_current_term(proposer->raft) &&
           (hooks->may_forward == NULL || hooks->may_forward(hooks->ctx, leader));
}

/* Sends the first `count` payloads of proposer->batch to the leader. */
static void forward_stamped(struct proposer *proposer, size_t count)
{
    const struct forward_stamp stamp = {.kind = FORWARD_PROPOSED,
                                        .origin = proposer->id,
                                        .term = raft_current_term(proposer->raft),
                                        .sequence = ++proposer->forward_sequence};
    struct raft_entry *entries = mem_array(count, sizeof(*entries));
    for (size_t i = 0; i < count; i++) {
        entries[i] = (struct raft_entry){.payload = proposer->batch[i]};
    }
    send_stamped(proposer, raft_leader(proposer->raft), &stamp, entries, count);
    mem_free(entries);
}

/* Returns the largest payload of a request that may join a batch of `batch_bytes`: half of what can still be applied
 * before applying pauses for the database. The other half is for smaller requests, which would otherwise wait behind
 * it for the next commit. */
static uint64_t request_bytes_max(const struct proposer *proposer, uint64_t batch_bytes)
{
    const struct node_hooks *hooks = &proposer->options->hooks;
    uint64_t room = hooks->apply_room == NULL ? UINT64_MAX : hooks->apply_room(hooks->ctx);
    budget_spend(&room, write_window_in_flight(&proposer->window) + batch_bytes);
    return room / 2;
}

static void batch_add(struct proposer *proposer, size_t at, struct raft_payload *payload)
{
    ARRAY_GROW(proposer->batch, at, proposer->batch_cap);
    proposer->batch[at] = raft_payload_ref(payload);
}

static FALLIBLE reserve_space(const struct proposer *proposer, struct raft_payload *payload)
{
    const struct node_hooks *hooks = &proposer->options->hooks;
    return hooks->reserve == NULL
               ? ERR_OK
               : hooks->reserve(hooks->ctx, &(struct raft_entry){.payload = payload});
}

/* Returns false if hooks->permits() rejects a proposal of this member. Forwarded ones are not checked. */
static bool is_permitted(const struct proposer *proposer, const struct proposal *proposal)
{
    const struct node_hooks *hooks = &proposer->options->hooks;
    bool is_own = proposal->member == RAFT_NONE || proposal->member == proposer->id;
    return !is_own || hooks->permits == NULL ||
           hooks->permits(hooks->ctx, raft_payload_slice(proposal->payload));
}

/* Appends or forwards one batch of the waiting proposals. Returns false if there was none. Only proposals
 * of this member's requests are stamped, because no others could be proposed again. */
static bool propose_batch(struct proposer *proposer)
{
    struct proposal_queue *queue = &proposer->queue;
    uint64_t room = write_window_room(&proposer->window, false);
    uint64_t light_room = write_window_room(&proposer->window, true);
    struct proposal_batch batch = {.now = loop_now(proposer->options->loop),
                                   .leading_term = leading_term(proposer)};
    batch.takes_all = queue->payload_bytes <= MIN(BATCH_BYTES, request_bytes_max(proposer, 0)) &&
                      proposal_cost(queue->count, queue->payload_bytes) <= room;
    bool is_leader = batch.leading_term != 0;
    bool has_request = false;
    size_t count = 0;
    uint64_t bytes = 0;
    uint64_t largest = 0;
    /* A follower with a short window sends a quarter of it per message, because the leader stores a whole message
     * before it replicates any of it. */
    uint64_t bytes_max = is_leader || proposer->window.limit == 0
                             ? BATCH_BYTES
                             : MIN(BATCH_BYTES, proposer->window.limit / 4);
    while (bytes < bytes_max && proposal_cost(count, bytes) < light_room) {
        /* Beyond the window's normal room, only light flows may add to the batch. */
        batch.is_for_light = proposal_cost(count, bytes) >= room;
        batch.request_bytes_max = batch.takes_all ? UINT64_MAX : request_bytes_max(proposer, bytes);
        const struct proposal *next = proposal_queue_next(queue, &batch);
        /* A follower's batch is stamped as a whole, so it cannot mix proposals with and without a request. */
        if (next == NULL || (!is_leader && count > 0 && next->has_request != has_request)) {
            break;
        }
        if (!is_permitted(proposer, next)) { /* dropped */
            proposal_queue_served(queue, next, batch.now);
            continue;
        }
        enum err space = is_leader ? reserve_space(proposer, next->payload) : ERR_OK;
        if (space == ERR_AGAIN) {
            break;
        }
        if (space == ERR_NOSPACE) { /* dropped */
            queue->forwarded_dropped += !next->has_request;
            proposal_queue_served(queue, next, batch.now);
            continue;
        }
        has_request = next->has_request;
        batch_add(proposer, count++, next->payload);
        bytes += next->payload->len;
        largest = MAX(next->payload->len, largest);
        report_taken(proposer, next, proposer->window.sent + proposal_cost(count, bytes));
        proposal_queue_served(queue, next, batch.now);
    }
    if (count == 0) {
        return false;
    }
    if (!is_leader && has_request && !PLANTED(forward_unstamped)) {
        forward_stamped(proposer, count);
        proposer->forwarded_position = proposer->window.sent + proposal_cost(count, bytes);
        proposer->forwarded_term = raft_current_term(proposer->raft);
        proposer->awaits_returns_until = batch.now + AWAIT_RETURNS_NS;
    } else {
        enum err err = raft_propose(proposer->raft, proposer->batch, count);
        ASSERT(err == ERR_OK); /* raft_takes_proposals() */
    }
    /* A follower counts only proposals with a request, because it does not learn when others are applied. */
    if (is_leader || has_request) {
        write_window_sent(&proposer->window, proposal_cost(count, bytes), proposal_cost(1, largest),
                          batch.now);
    }
    while (count > 0) {
        raft_payload_unref(&proposer->batch[--count]);
    }
    proposer->served_term = raft_current_term(proposer->raft);
    return true;
}

/* A follower forwards only one batch per call, because the connection's room is unknown until that has been sent. */
bool proposer_serve(struct proposer *proposer)
{
    size_t changes = proposer->change_count;
    bool has_served = false;
    if (proposer->queue.count + changes == 0 || !can_serve(proposer)) {
        return false;
    }
    serve_forwarded_changes(proposer);
    if (raft_takes_proposals(proposer->raft) && write_window_room(&proposer->window, true) > 0) {
        proposal_queue_shed(&proposer->queue, loop_now(proposer->options->loop), BATCH_BYTES);
        while (propose_batch(proposer)) {
            has_served = true;
            if (leading_term(proposer) == 0 || is_log_full(proposer)) {
                break;
            }
        }
    }
    return has_served || proposer->change_count < changes;
}

/* ---- events ---------------------------------------------------------------------------------- */

static void prune(struct proposer *proposer)
{
    proposal_queue_prune(&proposer->queue, loop_now(proposer->options->loop),
                         leading_term(proposer));
}

void proposer_changed(struct proposer *proposer)
{
    write_window_reset(&proposer->window);
    prune(proposer); /* returns proposals before their origins know the next leader */
}

void proposer_tick(struct proposer *proposer)
{
    const struct node_options *options = proposer->options;
    advance_throughput(proposer);
    pacer_tick(&proposer->pacer, proposer->raft, options->tick_ms * NS_PER_MS, options->stall_ns,
               proposer->queue.count > 0);
    write_window_tick(&proposer->window, proposal_queue_sweep(&proposer->queue),
                      loop_now(options->loop));
    proposer->refused_term = 0;
    prune(proposer); /* also while there is no leader or no room */
}

/* On the leader, also frees the window by the cost of the applied entries. That includes entries which did not pass
 * through it, and so opens it early at worst. */
void proposer_applied(struct proposer *proposer, raft_index index)
{
    struct write_window *window = &proposer->window;
    uint64_t unapplied = raft_unapplied_bytes(proposer->raft);
    raft_applied(proposer->raft, index);
    uint64_t bytes = unapplied - raft_unapplied_bytes(proposer->raft);
    proposer->throughput.bytes += bytes;
    if (index <= proposer->applied) {
        return;
    }
    if (leading_term(proposer) != 0) {
        uint64_t cost =
            MIN(proposal_cost(index - proposer->applied, bytes), write_window_in_flight(window));
        write_window_done(window, window->done + cost, loop_now(proposer->options->loop));
    }
    proposer->applied = index;
}

void proposer_replicated(struct proposer *proposer, const struct raft_message *message)
{
    for (size_t i = 0; i < message->entry_count; i++) {
        write_window_replicated(&proposer->window,
                                raft_payload_slice(message->entries[i].payload).len);
    }
}

/* Records that this member's proposals up to `position` are no longer in flight. The leader appends a follower's
 * proposals in order, so when one is applied or returned, the earlier ones are applied or lost. */
void proposer_settled(struct proposer *proposer, uint64_t position)
{
    if (position > proposer->resolved_position && position <= proposer->forwarded_position) {
        proposer->resolved_position = position;
        proposer->awaits_returns_until = loop_now(proposer->options->loop) + AWAIT_RETURNS_NS;
    }
    if (leading_term(proposer) == 0) {
        write_window_done(&proposer->window, position, loop_now(proposer->options->loop));
    }
}

void proposer_charge(struct proposer *proposer, struct flow flow, uint64_t cost)
{
    proposal_queue_charge(&proposer->queue, proposer->id, flow, cost);
}

/* ---- new proposals --------------------------------------------------------------------------- */

void proposer_add(struct proposer *proposer, struct proposal proposal)
{
    if (proposal.member == proposer->id) {
        proposal_queue_note(&proposer->queue, proposal.member, proposal.flow,
                            proposal_cost(1, proposal.payload->len));
    }
    if (!proposal.is_returned) {
        proposal.queued_at = loop_now(proposer->options->loop);
    }
    if (!proposer->is_stopping) {
        proposal_queue_push(&proposer->queue, &proposal);
    }
}

/* An upstream leader does not check a forwarded change, so this member forwards one at a time. */
bool proposer_takes_change(const struct proposer *proposer)
{
    bool is_in_flight = proposer->own_change != NULL && proposer->own_change->attached != NULL;
    return !proposer->is_stopping && !is_in_flight && proposer->change_count == 0 &&
           can_serve(proposer) && can_append_change(proposer);
}

void proposer_propose_change(struct proposer *proposer, struct raft_payload *payload)
{
    ASSERT(proposer_takes_change(proposer));
    enum err err = raft_propose_conf_change_data(proposer->raft, RAFT_ENTRY_CONF_CHANGE, payload);
    ASSERT(err == ERR_OK);
    raft_payload_unref(&proposer->own_change);
    proposer->own_change = raft_payload_ref(payload);
    report_taken(proposer, &(struct proposal){.payload = payload, .has_request = true}, 0);
}

/* Returns the member whose clients have made the proposals of a message. */
static raft_id member_of(const struct raft_message *message, const struct forward_stamp *stamp)
{
    return stamp->origin != RAFT_NONE ? stamp->origin : message->from;
}

/* Queues the proposals of a forwarded message that Raft cannot take now. Compatibility: upstream's leader drops
 * those that arrive during a leadership transfer, and a membership change that comes too early, so their clients
 * time out. */
static void queue_forwarded(struct proposer *proposer, const struct raft_message *message,
                            const struct forward_stamp *stamp)
{
    uint64_t lifetime_ns = proposer->options->forwarded_ns;
    struct proposal proposal = {
        .term = stamp->term,
        .origin = stamp->origin,
        .member = member_of(message, stamp),
        .expires_at = lifetime_ns == 0 ? 0 : loop_now(proposer->options->loop) + lifetime_ns,
    };
    for (size_t i = 0; i < message->entry_count; i++) {
        const struct raft_entry *entry = &message->entries[i];
        proposal.payload = entry->payload;
        if (entry->payload == NULL || entry->type == RAFT_ENTRY_CONF_CHANGE_V2) {
            continue;
        }
        if (entry->type == RAFT_ENTRY_CONF_CHANGE &&
            proposer->change_count < ARRAY_LEN(proposer->changes)) {
            raft_payload_ref(proposal.payload);
            proposer->changes[proposer->change_count++] = proposal;
        } else if (entry->type == RAFT_ENTRY_NORMAL &&
                   proposal_queue_bytes(&proposer->queue) < FORWARDED_BYTES_MAX) {
            proposer_add(proposer, proposal);
        } else {
            proposer->queue.forwarded_dropped++;
        }
    }
}

/* Passes a forwarded message to Raft. ERR_AGAIN: it has to wait. It never overtakes a proposal of its kind
 * that waits, even if there is room now. */
static FALLIBLE step_immediately(struct proposer *proposer, const struct raft_message *message,
                                 raft_id member)
{
    uint64_t cost = 0;
    uint64_t largest = 0;
    for (size_t i = 0; i < message->entry_count; i++) {
        if (message->entries[i].type == RAFT_ENTRY_CONF_CHANGE) {
            return ERR_AGAIN; /* serve_forwarded_change() checks it */
        }
        uint64_t one = proposal_cost(1, raft_payload_slice(message->entries[i].payload).len);
        cost += one;
        largest = MAX(one, largest);
    }
    bool is_leader = leading_term(proposer) != 0;
    proposal_queue_note(&proposer->queue, member, (struct flow){0}, cost);
    if (proposer->queue.count > 0 || is_log_full(proposer) ||
        (is_leader && cost > write_window_room(&proposer->window, false))) {
        return ERR_AGAIN;
    }
    for (size_t i = 0; is_leader && i < message->entry_count; i++) {
        if (reserve_space(proposer, message->entries[i].payload) != ERR_OK) {
            return ERR_AGAIN;
        }
    }
    TRY(raft_step(proposer->raft, message));
    if (is_leader && cost > 0) {
        write_window_sent(&proposer->window, cost, largest, loop_now(proposer->options->loop));
    }
    return ERR_OK;
}

/* Handles proposals of this member that another one has not appended and never will. */
static void handle_returned(struct proposer *proposer, const struct raft_message *message,
                            const struct forward_stamp *stamp)
{
    const struct node_hooks *hooks = &proposer->options->hooks;
    /* Newer proposals of this member may have been appended in the meantime. */
    bool is_overtaken = stamp->kind == FORWARD_OVERTAKEN || proposer->served_term > stamp->term;
    if (stamp->sequence > proposer->forward_sequence) {
        proposer->forward_sequence = stamp->sequence; /* the clock went back during a restart */
    }
    /* Forward nothing until the next tick, or the proposals would bounce until the next leader is known. */
    if (stamp->term == raft_current_term(proposer->raft)) {
        proposer->refused_term = stamp->term;
    }
    for (size_t i = 0; i < message->entry_count && hooks->returned != NULL; i++) {
        hooks->returned(hooks->ctx, &message->entries[i], stamp->term, is_overtaken);
    }
}

FALLIBLE proposer_step(struct proposer *proposer, const struct raft_message *message)
{
    struct forward_stamp stamp = {0};
    bool is_stamped = forward_stamp_decode(message->context, &stamp);
    /* The message returns proposals to their origin. */
    if (is_stamped && stamp.kind != FORWARD_PROPOSED) {
        if (stamp.origin == proposer->id) {
            handle_returned(proposer, message, &stamp);
        }
        return ERR_AGAIN;
    }
    if (is_stamped &&
        !forward_order_admit(&proposer->forward_order, leading_term(proposer), &stamp)) {
        if (stamp.origin == proposer->id) { /* an upstream member has relayed it */
            handle_returned(proposer, message, &stamp);
        } else {
            send_stamped(proposer, stamp.origin, &stamp, message->entries, message->entry_count);
        }
        return ERR_AGAIN;
    }
    pacer_forwarded(&proposer->pacer, message->from);
    enum err err = step_immediately(proposer, message, member_of(message, &stamp));
    if (err == ERR_AGAIN) {
        queue_forwarded(proposer, message, &stamp);
    }
    return err;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

struct proposer *proposer_new(const struct node_options *options, raft_id id)
{
    struct proposer *proposer = NEW(struct proposer);
    proposer->options = options;
    proposer->raft = options->raft;
    proposer->id = id;
    proposer->forward_sequence = options->forward_sequence;
    proposer->window.cost_max = options->window_cost_max;
    proposal_queue_init(&proposer->queue, return_to_origin, proposer);
    return proposer;
}

void proposer_stop(struct proposer *proposer)
{
    proposer->is_stopping = true;
    proposal_queue_clear(&proposer->queue);
    raft_payload_unref(&proposer->own_change);
    while (proposer->change_count > 0) {
        raft_payload_unref(&proposer->changes[--proposer->change_count].payload);
    }
}

void proposer_free(struct proposer **proposer)
{
    ASSERT((*proposer)->is_stopping);
    proposal_queue_fini(&(*proposer)->queue);
    mem_free((void *)(*proposer)->batch);
    mem_free(*proposer);
    *proposer = NULL;
}

size_t proposer_pending(const struct proposer *proposer)
{
    return proposer->queue.count;
}

struct node_stats proposer_stats(const struct proposer *proposer)
{
    return (struct node_stats){.waiting_bytes = proposal_queue_bytes(&proposer->queue),
                               .window_cost = write_window_limit(&proposer->window),
                               .forwarded_dropped = proposer->queue.forwarded_dropped,
                               .leading_added = proposer->queue.leading_added,
                               .leading_left = proposer->queue.leading_left};
}
