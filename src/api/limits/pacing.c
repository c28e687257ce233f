/* Delays puts so that tenants have a bounded number of bytes in flight at this member. A tenant is a key prefix with
 * an enforced byte quota (shares.c). A member cannot see the writes in flight at other members; with this bound they
 * overshoot the thresholds of shares.c by at most a sixteenth of --quota-backend-bytes.
 *
 * A "window" is a budget of bytes in flight (32 MiB with 2 GiB and three members), and a "slot" is the part of a
 * window that one write holds until its outcome is known. A member has two windows:
 *   - One is divided equally among the tenants, so that a quiet tenant never waits for a busy one.
 *   - The common window takes the writes that do not fit there. When empty, it takes one write of any size.
 *
 * GATE_TENANT_WINDOW (server/gates.h) holds a write that fits neither, before its quotas are checked. Later writes of
 * its user and connection wait in its lane. The tenants take turns at the common window.
 *
 * The limits on requests in flight bound the memory of waiting writes (docs/reference/limits.md). */
#include "api/limits/limits_priv.h"

#include "base/budget.h"
#include "codec/proto/pb.h"

/* A window is --quota-backend-bytes divided by this, and by the number of other members. */
#define WINDOWS_DIVISOR 32
/* The maximum wait, about the server's own timeout for a write. After it, a write that still gets no slot is
 * rejected, and a write that needs none proceeds. */
#define WAIT_NS (7 * NS_PER_SEC)
/* One event-loop iteration releases about this many writes, and visits about this many lanes. */
#define STEP_WRITES_MAX 256
#define STEP_LANES_MAX 16384
/* The revisions, version and lease of a row take at most this much. */
#define ROW_FIELDS_BYTES 64

uint64_t pacing__other_members(const struct limit_state *state)
{
    size_t count = member_set_count(server_members(state->server));
    return count > 0 ? count - 1 : 0;
}

uint64_t pacing__window(const struct limit_state *state)
{
    uint64_t others = pacing__other_members(state);
    return state->shares.capacity / WINDOWS_DIVISOR / (others > 0 ? others : 1);
}

/* ---- slots ----------------------------------------------------------------------------------- */

/* The accumulator of slot_needed(). */
struct sizing {
    const struct limit_state *state;
    const struct server_request *request;
    struct loaded_rule *tenant; /* of the last put */
    uint64_t bytes;
    bool is_denied; /* the user lacks the permission for one of the puts */
};

/* Adds the space of one put under a tenant. With ignore_value, the stored value depends on earlier writes, so the
 * largest possible value is assumed. */
static void add_put_size(void *ctx, const struct key_op *op)
{
    struct sizing *sizing = ctx;
    struct loaded_rule *tenant =
        op->kind == KEY_OP_PUT ? shares__tenant(sizing->state, op->keys.from) : NULL;
    if (tenant == NULL) {
        return;
    }
    const Etcdserverpb__PutRequest *put = op->message;
    uint64_t value_len = put->ignore_value
                             ? MIN(server_config(sizing->state->server)->max_request_bytes,
                                   tenant->rule.max[RULE_MAX_BYTES])
                             : put->value.len;
    sizing->tenant = tenant;
    sizing->is_denied |= !shape__may_write(sizing->state->machine, sizing->request, op->keys.from);
    sizing->bytes += footprint_total(
        footprint_of_put(put->key.len, put->key.len + value_len + ROW_FIELDS_BYTES));
}

/* Returns the slot that the request needs; its tenant is NULL if it needs none. A write that will be denied needs
 * none, or else anyone could use up the turns of any tenant. */
static struct pace_slot slot_needed(const struct limit_state *state,
                                    const struct server_request *request)
{
    struct sizing sizing = {.state = state, .request = request};
    shape__each_op(request, add_put_size, &sizing);
    if (sizing.is_denied) {
        return (struct pace_slot){0};
    }
    return (struct pace_slot){sizing.bytes, sizing.tenant};
}

/* Takes the wanted slot from the tenant's own part of a window, or else, if allowed, from the common window. Returns
 * false if the write has to wait. */
static bool take_slot(struct limit_ticket *ticket, struct pace_slot sizing, bool may_use_common)
{
    struct limit_state *state = ticket->state;
    struct pacing *pacing = &state->pacing;
    if (sizing.tenant == NULL || state->shares.tenant_count == 0) {
        return true;
    }
    uint64_t window = pacing__window(state);
    uint64_t *own = &sizing.tenant->quota.share.window_bytes;
    if (*own + sizing.bytes <= window / state->shares.tenant_count) {
        *own += sizing.bytes;
        ticket->slot = (struct pace_slot){sizing.bytes, rules__ref(sizing.tenant)};
        return true;
    }
    if (!may_use_common ||
        (pacing->common_bytes > 0 && pacing->common_bytes + sizing.bytes > window)) {
        return false;
    }
    pacing->common_bytes += sizing.bytes;
    sizing.tenant->quota.share.last_turn = ++pacing->turn_count;
    ticket->slot = (struct pace_slot){.bytes = sizing.bytes};
    return true;
}

/* Schedules pacing_step() if any write waits. */
static void schedule_step(struct limit_state *state)
{
    if (state->pacing.waiting_count > 0) {
        loop_task_add(state->loop, LOOP_INPUT, &state->pacing.step);
    }
}

void pacing__release(struct limit_state *state, struct pace_slot *slot)
{
    if (slot->tenant != NULL) {
        slot->tenant->quota.share.window_bytes -= slot->bytes;
        rules__unref(&slot->tenant);
    } else {
        state->pacing.common_bytes -= slot->bytes;
    }
    slot->bytes = 0;
    schedule_step(state);
}

/* ---- waiting --------------------------------------------------------------------------------- */

/* Ends a wait. Without a slot, the write is rejected. */
static void end_wait(struct limit_ticket *ticket, bool has_slot)
{
    if (has_slot) {
        ticket->is_released = true;
        gate_queue_poll(&ticket->request->gate_entry);
    } else {
        server_reject(ticket->state->server, ticket->request,
                      ticket->state->is_stopping ? STATUS_NOT_SERVING : STATUS_TOO_MANY_REQUESTS);
    }
}

static void pacing_on_timeout(struct timer *timer)
{
    struct limit_ticket *ticket = CONTAINER_OF(timer, struct limit_ticket, timeout);
    /* The earlier writes of its lane have timed out before it. */
    ASSERT(gate_entry_earlier(&ticket->request->gate_entry) == NULL);
    (void)rules__refresh(ticket->state);
    end_wait(ticket, take_slot(ticket, ticket->wanted, true));
}

/* Gives a slot to the head of some lane and returns its ticket, or NULL if none fits. The common window goes
 * to the tenant that used it least recently, however many connections the others have. That tenant keeps its turn
 * until its write fits, so that small writes cannot starve a large one. */
static struct limit_ticket *take_next(const struct gate_queue *queue)
{
    struct limit_ticket *next = NULL;
    for (struct gate_entry *head = gate_queue_first_head(queue, GATE_TENANT_WINDOW); head != NULL;
         head = gate_queue_next_head(head)) {
        struct limit_ticket *ticket = limits__ticket(head);
        work_count(2 * WORK_NODE_STEPS); /* the lane and its head */
        if (take_slot(ticket, ticket->wanted, false)) {
            return ticket;
        }
        if (next == NULL || ticket->wanted.tenant->quota.share.last_turn <
                                next->wanted.tenant->quota.share.last_turn) {
            next = ticket;
        }
    }
    return next != NULL && take_slot(next, next->wanted, true) ? next : NULL;
}

/* Releases the waiting writes that fit now. During shutdown, it also fails those that do not fit. */
static void pacing_step(struct task *task)
{
    struct limit_state *state = CONTAINER_OF(task, struct limit_state, pacing.step);
    const struct gate_queue *queue = server_gates(state->server);
    (void)rules__refresh(state);
    /* Each take_next() may visit every lane, so the count falls from about STEP_WRITES_MAX as the lanes increase. */
    size_t lanes = gate_queue_lane_count(queue, GATE_TENANT_WINDOW);
    size_t count = 1 + STEP_LANES_MAX / (lanes + STEP_LANES_MAX / STEP_WRITES_MAX);
    for (size_t i = 0; i < count && state->pacing.waiting_count > 0; i++) {
        struct limit_ticket *ticket = take_next(queue);
        if (ticket != NULL) {
            end_wait(ticket, true);
        } else if (state->is_stopping) {
            end_wait(limits__ticket(gate_queue_first_head(queue, GATE_TENANT_WINDOW)), false);
        } else {
            return;
        }
    }
}

/* A new write may use the common window only if nobody waits. A waiting one gets its slot from pacing_step(). */
static enum gate_verdict pacing_poll(void *, struct gate_entry *entry)
{
    struct limit_ticket *ticket = limits__ticket(entry);
    const struct limit_state *state = ticket->state;
    if (gate_entry_is_waiting(entry)) {
        return ticket->is_released ? limits__resume(ticket) : GATE_HOLD;
    }
    bool has_slot =
        state->shares.tenant_count == 0 ||
        take_slot(ticket, slot_needed(state, ticket->request), state->pacing.waiting_count == 0);
    return has_slot ? GATE_PASS : GATE_HOLD;
}

static uint64_t pacing_lane(const struct gate_entry *entry)
{
    const struct limit_ticket *ticket = limits__ticket(entry);
    return limits__lane(ticket->state, &ticket->caller);
}

static void pacing_join(void *, struct gate_entry *entry)
{
    struct limit_ticket *ticket = limits__ticket(entry);
    struct limit_state *state = ticket->state;
    ticket->wanted = slot_needed(state, ticket->request);
    if (ticket->wanted.tenant != NULL) {
        (void)rules__ref(ticket->wanted.tenant);
    }
    state->pacing.waiting_count++;
    timer_init(&ticket->timeout, pacing_on_timeout);
    timer_start(state->loop, &ticket->timeout, loop_now(state->loop) + WAIT_NS);
    if (state->is_stopping) {
        schedule_step(state);
    }
    quotas__retry_barrier(state); /* Abandoned writes may fill the window. */
}

static void pacing_leave(void *, struct gate_entry *entry)
{
    struct limit_ticket *ticket = limits__ticket(entry);
    struct limit_state *state = ticket->state;
    ASSERT(state->pacing.waiting_count > 0);
    state->pacing.waiting_count--;
    timer_stop(state->loop, &ticket->timeout);
    if (ticket->wanted.tenant != NULL) {
        rules__unref(&ticket->wanted.tenant);
    }
    rules__update_is_active(state);
    schedule_step(state);
}

const struct gate pacing__gate = {
    .poll = pacing_poll, .lane = pacing_lane, .join = pacing_join, .leave = pacing_leave};

void pacing__init(struct limit_state *state)
{
    task_init(&state->pacing.step, pacing_step);
}

void pacing__stop(struct limit_state *state)
{
    schedule_step(state);
}

void pacing__fini(struct limit_state *state)
{
    ASSERT(state->pacing.waiting_count == 0);
    ASSERT(state->pacing.common_bytes == 0);
    loop_task_remove(&state->pacing.step);
}
