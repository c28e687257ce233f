/* Delays puts so that tenants have a bounded number of bytes in flight at this member. A tenant is a key prefix with
 * an enforced byte quota (shares.c). A member cannot see the writes in flight at other members; with this bound they
 * overshoot the thresholds of shares.c by at most a sixteenth of --quota-backend-bytes.
 *
 * A "window" is a budget of bytes in flight (32 MiB with 2 GiB and three members), and a "slot" is the part of a
 * window that one write holds until its outcome is known. A member has two windows:
 *   - One is divided equally among the tenants, so that a quiet tenant never waits for a busy one.
 *   - The common window takes the writes that do not fit there. When empty, it takes one write of any size.
 *
 * A write that fits neither waits, before its quotas are checked, in a "lane": the FIFO queue of its user and
 * connection. Later writes of that user and connection queue behind it. The tenants take turns at the common window.
 *
 * The limits on requests in flight bound the memory of waiting writes (docs/reference/limits.md). */
#include "api/limits/limits_priv.h"

#include "base/budget.h"
#include "base/digest.h"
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

/* The waiting writes of one user on one connection, in order of arrival. */
struct pace_lane {
    struct list link; /* in pacing.turns */
    struct map_node node;
    struct list writes; /* struct paced_write */
};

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
static bool take_slot(struct limit_state *state, struct paced_write *write, struct pace_slot sizing,
                      bool may_use_common)
{
    struct pacing *pacing = &state->pacing;
    if (sizing.tenant == NULL || state->shares.tenant_count == 0) {
        return true;
    }
    uint64_t window = pacing__window(state);
    uint64_t *own = &sizing.tenant->quota.share.window_bytes;
    if (*own + sizing.bytes <= window / state->shares.tenant_count) {
        *own += sizing.bytes;
        write->slot = (struct pace_slot){sizing.bytes, rules__ref(sizing.tenant)};
        return true;
    }
    if (!may_use_common ||
        (pacing->common_bytes > 0 && pacing->common_bytes + sizing.bytes > window)) {
        return false;
    }
    pacing->common_bytes += sizing.bytes;
    sizing.tenant->quota.share.last_turn = ++pacing->turn_count;
    write->slot = (struct pace_slot){.bytes = sizing.bytes};
    return true;
}

/* Schedules pacing_step() if any write waits. */
static void schedule_step(struct limit_state *state)
{
    if (!list_empty(&state->pacing.turns)) {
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

static bool lane_is_of(const struct map_node *node, const void *hash)
{
    return node->hash == *(const uint64_t *)hash;
}

void pacing__leave(struct paced_write *write)
{
    struct limit_state *state = write->state;
    struct pace_lane *lane = write->lane;
    timer_stop(state->loop, &write->timeout);
    list_del(&write->link);
    write->lane = NULL;
    if (write->wanted.tenant != NULL) {
        rules__unref(&write->wanted.tenant);
    }
    if (list_empty(&lane->writes)) {
        map_remove(&state->pacing.lanes, &lane->node);
        list_del(&lane->link);
        mem_free(lane);
    }
    rules__update_is_active(state);
    schedule_step(state);
}

static void pacing_on_timeout(struct timer *timer)
{
    struct paced_write *write = CONTAINER_OF(timer, struct paced_write, timeout);
    (void)rules__refresh(write->state);
    bool has_slot = take_slot(write->state, write, write->wanted, true);
    pacing__leave(write);
    write->resume(write, has_slot);
}

static struct paced_write *first_write(struct list *lane_link)
{
    return CONTAINER_OF(CONTAINER_OF(lane_link, struct pace_lane, link)->writes.next,
                        struct paced_write, link);
}

/* Gives a slot to the first write of some lane and returns that write, or NULL if none fits. The common window goes
 * to the tenant that used it least recently, however many connections the others have. That tenant keeps its turn
 * until its write fits, so that small writes cannot starve a large one. */
static struct paced_write *take_next(struct limit_state *state)
{
    struct paced_write *next = NULL;
    LIST_FOR_EACH (&state->pacing.turns, link) {
        struct paced_write *write = first_write(link);
        work_count(WORK_NODE_STEPS);
        if (take_slot(state, write, write->wanted, false)) {
            return write;
        }
        if (next == NULL || write->wanted.tenant->quota.share.last_turn <
                                next->wanted.tenant->quota.share.last_turn) {
            next = write;
        }
    }
    return next != NULL && take_slot(state, next, next->wanted, true) ? next : NULL;
}

/* Resumes the waiting writes that fit now. During shutdown, it also fails those that do not fit. */
static void pacing_step(struct task *task)
{
    struct limit_state *state = CONTAINER_OF(task, struct limit_state, pacing.step);
    struct list *turns = &state->pacing.turns;
    (void)rules__refresh(state);
    /* Each take_next() may visit every lane, so the count falls from about STEP_WRITES_MAX as the lanes increase. */
    size_t count =
        1 + STEP_LANES_MAX / (state->pacing.lanes.count + STEP_LANES_MAX / STEP_WRITES_MAX);
    for (size_t i = 0; i < count && !list_empty(turns); i++) {
        struct paced_write *write = take_next(state);
        bool has_slot = write != NULL;
        if (!has_slot && !state->is_stopping) {
            return;
        }
        write = has_slot ? write : first_write(turns->next);
        /* Move the lane to the back, so that lanes are served round robin. */
        list_del(&write->lane->link);
        list_add_tail(turns, &write->lane->link);
        pacing__leave(write);
        write->resume(write, has_slot);
    }
}

bool pacing__enter(struct limit_state *state, const struct caller *caller,
                   struct paced_write *write)
{
    struct pacing *pacing = &state->pacing;
    bool has_no_waiters = list_empty(&pacing->turns);
    if (!request_is_write(write->request->kind) ||
        (has_no_waiters && state->shares.tenant_count == 0)) {
        return true;
    }
    uint64_t hash = hash64(state->seed ^ caller->origin->connection, caller->user);
    struct map_node *node = map_find(&pacing->lanes, hash, lane_is_of, &hash);
    const struct pace_slot wanted = slot_needed(state, write->request);
    /* Proceed unless the write's lane already has a queue. Use the common window only if nobody waits. */
    if (node == NULL && take_slot(state, write, wanted, has_no_waiters)) {
        return true;
    }
    if (node == NULL) {
        struct pace_lane *lane = NEW(struct pace_lane);
        list_init(&lane->writes);
        list_add_tail(&pacing->turns, &lane->link);
        node = &lane->node;
        map_insert(&pacing->lanes, node, hash);
    }
    write->state = state;
    write->wanted =
        (struct pace_slot){wanted.bytes, wanted.tenant == NULL ? NULL : rules__ref(wanted.tenant)};
    write->lane = CONTAINER_OF(node, struct pace_lane, node);
    list_add_tail(&write->lane->writes, &write->link);
    timer_init(&write->timeout, pacing_on_timeout);
    timer_start(state->loop, &write->timeout, loop_now(state->loop) + WAIT_NS);
    if (state->is_stopping) {
        schedule_step(state);
    }
    return false;
}

void pacing__init(struct limit_state *state)
{
    list_init(&state->pacing.turns);
    map_init(&state->pacing.lanes);
    task_init(&state->pacing.step, pacing_step);
}

void pacing__stop(struct limit_state *state)
{
    schedule_step(state);
}

void pacing__fini(struct limit_state *state)
{
    ASSERT(list_empty(&state->pacing.turns));
    ASSERT(state->pacing.common_bytes == 0);
    loop_task_remove(&state->pacing.step);
    map_fini(&state->pacing.lanes);
}
