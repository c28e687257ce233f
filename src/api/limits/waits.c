/* GATE_RATE (server/gates.h): holds requests that exceed a rate limit until their client's token buckets allow.
 *
 * A request is charged when it arrives, and is due when the debt before it has been repaid. At 10 requests per
 * second, a burst of 13 is served as 10 immediately, and one each after 0.1, 0.2 and 0.3 s. The delay is therefore
 * known on arrival: a request that would miss its deadline is rejected immediately, with a definite outcome. A
 * request's "plan" (accounts.c) lists the accounts that it is charged to and the delay of each; plan.slowest is the
 * longest delay, and its `rule` is NULL if there is none.
 *
 * The gate has two kinds of lanes. Anything else that waits needs no order.
 *   - The writes of one user on one connection. Due times alone would reorder them, because writes can depend on
 *     different buckets, and a refund shortens only the delays of later arrivals.
 *   - The new watchers of the same accounts. Each is charged only when it becomes the first. A watcher may wait for
 *     any time, so charging it on arrival would let the debt grow until every request is rejected.
 *
 * The life of a wait:
 *   1. waits__charge() creates it, and starts its timer.
 *   2. It passes the gate when the timer has fired and it is the head of its lane.
 *   3. waits_leave() frees it, and refunds its charge unless it has passed.
 * A change of the rules moves all waits to stale_waits, and replan() plans each again.
 *
 * Watchers and downloads are not server requests, so they wait in a queue of their own, which has only this gate. */
#include "api/limits/limits_priv.h"

#include "base/digest.h"

/* The memory that delayed requests may hold, per account and per member. Beyond it a request is rejected. An
 * account's bound holds about 2,000 small requests, and always one of any size. */
#define ACCOUNT_BYTES_MAX ((uint64_t)8 * 1024 * 1024)
#define MEMBER_BYTES_MAX ((uint64_t)64 * 1024 * 1024)
/* One event-loop iteration replans at most this many requests, and releases at most as many from a queue. */
#define STEP_WAITS_MAX 256

/* One delayed request. It is rejected if it could not start by `latest`. */
struct limit_wait {
    struct limit_state *state;
    struct limit_waiter *waiter;
    struct caller caller;
    struct demand demand;
    struct limit_plan plan; /* holds references */
    mono_ns latest;
    bool is_charged; /* false only for a watcher that has not been first in its lane yet */
    bool has_passed;
    uint64_t rules_serial;    /* state->rules_serial when it was planned */
    uint64_t lane;            /* the key of its lane */
    struct gate_entry *entry; /* Its `context` is the waiter. */
    struct timer timer;       /* runs until its own accounts allow it */
    struct list link;         /* in state->waits or state->stale_waits */
};

/* `entry` may be NULL. */
static struct limit_wait *wait_of(const struct gate_entry *entry)
{
    return entry == NULL ? NULL : ((const struct limit_waiter *)entry->context)->wait;
}

/* Returns the key of the request's lane. */
static uint64_t lane_of(const struct limit_state *state, const struct caller *caller,
                        const struct demand *demand, const struct limit_match *match)
{
    if (demand->is_watcher) {
        uint64_t lane = 0;
        for (size_t i = 0; i < match->count; i++) {
            if (match->bounds[i] != 0 && !match->accounts[i]->rule->rule.is_report_only) {
                lane = hash64(lane, slice_of(&match->accounts[i]->serial, sizeof(uint64_t)));
            }
        }
        return lane != 0 ? lane : GATE_UNORDERED;
    }
    return demand->is_ordered ? limits__lane(state, caller) : GATE_UNORDERED;
}

/* ---- one wait -------------------------------------------------------------------------------- */

/* Returns the time by which the request must be released. A third of the time before the deadline is left for
 * serving the request. Otherwise a client that keeps its queue full would see its writes time out with unknown
 * outcomes. */
static mono_ns latest_start(const struct caller *caller, const struct demand *demand, mono_ns now)
{
    uint64_t usable_ns = caller->deadline > now ? (caller->deadline - now) / 3 * 2 : 0;
    return now + MIN(usable_ns, demand->delay_max_ns);
}

/* Extends the plan's delay to that of its predecessor in the lane, which may be NULL. */
static void follow_lane(struct limit_plan *plan, const struct limit_wait *earlier)
{
    if (earlier != NULL &&
        (plan->slowest.rule == NULL || earlier->plan.slowest.due > plan->slowest.due)) {
        plan->slowest = earlier->plan.slowest;
    }
}

/* Returns true if `bytes` more of delayed requests fit the memory bounds. A write without bounds of its own, such as
 * a revoke that only waits in its lane, counts against the account that delays the lane. */
static bool has_memory_for(const struct limit_state *state, const struct limit_plan *plan,
                           uint64_t bytes)
{
    const struct limit_match *match = &plan->match;
    for (size_t i = 0; i < match->count && bytes > 0; i++) {
        const struct limit_account *account = match->accounts[i];
        bool applies = match->bounds[i] != 0 || account->rule == plan->slowest.rule;
        if (applies && !account->rule->rule.is_report_only && account->waiting_bytes > 0 &&
            account->waiting_bytes + bytes > ACCOUNT_BYTES_MAX) {
            return false;
        }
    }
    return state->waiting_bytes + bytes <= MEMBER_BYTES_MAX;
}

/* Stores the plan in the wait, with references, counts the wait's memory in its accounts, and starts its timer.
 * During shutdown the wait is due immediately. */
static void adopt_plan(struct limit_wait *wait, const struct limit_plan *plan)
{
    struct limit_state *state = wait->state;
    mono_ns due = loop_now(state->loop);
    wait->plan = *plan;
    accounts__retain(&wait->plan.match);
    (void)rules__ref(plan->slowest.rule);
    for (size_t i = 0; i < plan->match.count; i++) {
        plan->match.accounts[i]->waiting_bytes += wait->demand.held_bytes;
        due = plan->delays[i].due > due && !state->is_stopping ? plan->delays[i].due : due;
    }
    wait->rules_serial = state->rules_serial;
    list_add_tail(&state->waits, &wait->link);
    timer_start(state->loop, &wait->timer, due);
}

static void release_plan(struct limit_plan *plan, const struct demand *demand)
{
    for (size_t i = 0; i < plan->match.count; i++) {
        ASSERT(plan->match.accounts[i]->waiting_bytes >= demand->held_bytes);
        plan->match.accounts[i]->waiting_bytes -= demand->held_bytes;
    }
    accounts__release(&plan->match);
    rules__unref(&plan->slowest.rule);
}

static void wait_on_due(struct timer *timer)
{
    gate_queue_wake(CONTAINER_OF(timer, struct limit_wait, timer)->entry);
}

/* Passes the charged accounts to the waiter, so that it can correct the estimate of bytes read later. */
static void report_payers(struct limit_waiter *waiter, const struct limit_match *match)
{
    if (waiter->payers != NULL) {
        *waiter->payers = *match;
        accounts__retain(waiter->payers);
    }
}

bool waits__rejects(struct limit_state *state, const struct caller *caller,
                    const struct demand *demand, struct errbuf *why)
{
    struct limit_plan plan;
    accounts__plan(state, caller, demand, NULL, &plan);
    if (plan.slowest.due <= latest_start(caller, demand, loop_now(state->loop))) {
        return false;
    }
    rules__reject(plan.slowest.rule, plan.slowest.bound, caller, why);
    return true;
}

enum limit_verdict waits__charge(struct limit_state *state, const struct caller *caller,
                                 const struct demand *demand, struct limit_waiter *waiter,
                                 const struct gate_queue *queue, struct gate_entry *entry,
                                 struct errbuf *why)
{
    mono_ns latest = latest_start(caller, demand, loop_now(state->loop));
    struct limit_plan plan;
    ASSERT(waiter->wait == NULL);
    accounts__plan(state, caller, demand, NULL, &plan);
    uint64_t lane = lane_of(state, caller, demand, &plan.match);
    const struct limit_wait *earlier = wait_of(gate_queue_last(queue, GATE_RATE, lane));
    follow_lane(&plan, earlier);
    /* Reject a delayed request that would start too late, or for which no memory is left. */
    if (plan.slowest.rule != NULL &&
        (plan.slowest.due > latest || !has_memory_for(state, &plan, demand->held_bytes))) {
        if (demand->bounds == 0) {
            return LIMIT_ADMITTED; /* The release of a lock overtakes its lane rather than fail. */
        }
        rules__reject(plan.slowest.rule, plan.slowest.bound, caller, why);
        return LIMIT_REJECTED;
    }
    bool is_charged = !demand->is_watcher || earlier == NULL;
    if (is_charged) {
        accounts__charge(&plan, caller, demand);
    }
    if (plan.slowest.rule == NULL) {
        report_payers(waiter, &plan.match);
        return LIMIT_ADMITTED;
    }
    struct limit_wait *wait = NEW(struct limit_wait);
    *wait = (struct limit_wait){.state = state,
                                .waiter = waiter,
                                .caller = *caller,
                                .demand = *demand,
                                .latest = latest,
                                .is_charged = is_charged,
                                .lane = lane,
                                .entry = entry};
    /* A new plan must not count it in report-only rules again. */
    wait->demand.skips_reports = true;
    timer_init(&wait->timer, wait_on_due);
    list_init(&wait->link);
    adopt_plan(wait, &plan);
    state->waiting_bytes += demand->held_bytes;
    metric_set(state->waiting_gauge, (double)++state->wait_count);
    rules__count_delay(plan.slowest.rule, plan.slowest.bound, caller);
    waiter->wait = wait;
    return LIMIT_DELAYED;
}

enum limit_verdict waits__admit(struct limit_state *state, const struct caller *caller,
                                const struct demand *demand, struct limit_waiter *waiter,
                                struct errbuf *why)
{
    enum limit_verdict verdict =
        waits__charge(state, caller, demand, waiter, &state->waiters, &waiter->entry, why);
    if (verdict == LIMIT_DELAYED) {
        waiter->entry.context = waiter;
        enum gate_verdict held =
            gate_queue_enter(&state->waiters, &waiter->entry, GATE_BIT(GATE_RATE));
        ASSERT(held == GATE_HOLD); /* Its timer runs. */
    }
    return verdict;
}

void limit_waiter_cancel(struct limit_waiter *waiter)
{
    gate_queue_remove(&waiter->entry);
}

/* Plans a wait again, after a change of the rules or when an uncharged watcher becomes first in its lane. Charges
 * the accounts that it has not paid yet, or rejects it if it would now start too late. */
static enum gate_verdict replan(struct limit_wait *wait)
{
    const struct limit_wait *earlier = wait_of(gate_entry_earlier(wait->entry));
    struct limit_plan old = wait->plan;
    struct limit_plan plan;
    mono_ns now = loop_now(wait->state->loop);
    accounts__plan(wait->state, &wait->caller, &wait->demand, wait->is_charged ? &old : NULL,
                   &plan);
    /* If nothing delays it any more, it is due now. It keeps its old rule, for the writes that join its lane. */
    if (plan.slowest.rule == NULL) {
        plan.slowest = old.slowest;
        plan.slowest.due = now;
    }
    follow_lane(&plan, earlier);
    /* A request without bounds, such as the release of a lock, is never rejected. */
    if (plan.slowest.due > wait->latest && plan.slowest.due > now && wait->demand.bounds != 0) {
        struct limit_waiter *waiter = wait->waiter;
        struct errbuf why;
        rules__reject(plan.slowest.rule, plan.slowest.bound, &wait->caller, &why);
        gate_queue_remove(wait->entry);
        waiter->done(waiter, &why);
        return GATE_REJECT;
    }
    wait->is_charged |= earlier == NULL;
    if (wait->is_charged) {
        accounts__charge(&plan, &wait->caller, &wait->demand);
    }
    list_del(&wait->link);
    adopt_plan(wait, &plan);
    release_plan(&old, &wait->demand);
    return GATE_HOLD;
}

/* ---- the gate -------------------------------------------------------------------------------- */

static enum gate_verdict waits_poll(void *, struct gate_entry *entry)
{
    struct limit_wait *wait = wait_of(entry);
    (void)rules__refresh(wait->state);
    /* The new plan of a stale wait restarts its timer. */
    if (timer_running(&wait->timer) || wait->rules_serial != wait->state->rules_serial) {
        return GATE_HOLD;
    }
    if (!wait->is_charged) {
        return replan(wait);
    }
    wait->has_passed = true;
    report_payers(wait->waiter, &wait->plan.match);
    return GATE_PASS;
}

static enum gate_verdict waits_poll_request(void *ctx, struct gate_entry *entry)
{
    enum gate_verdict verdict = waits_poll(ctx, entry);
    return verdict == GATE_PASS ? limits__resume(limits__ticket(entry)) : verdict;
}

static uint64_t waits_lane(const struct gate_entry *entry)
{
    return wait_of(entry)->lane;
}

static uint64_t waits_cost(const struct gate_entry *entry)
{
    return MAX(wait_of(entry)->demand.held_bytes, GATE_STEP_BYTES / STEP_WAITS_MAX);
}

static void waits_leave(void *, struct gate_entry *entry)
{
    struct limit_wait *wait = wait_of(entry);
    struct limit_state *state = wait->state;
    if (wait->is_charged && !wait->has_passed) {
        accounts__refund(&wait->plan.match, &wait->demand);
    }
    timer_stop(state->loop, &wait->timer);
    list_del(&wait->link);
    release_plan(&wait->plan, &wait->demand);
    state->waiting_bytes -= wait->demand.held_bytes;
    metric_set(state->waiting_gauge, (double)--state->wait_count);
    rules__update_is_active(state);
    wait->waiter->wait = NULL;
    mem_free(wait);
}

static void waits_on_passed(void *, struct gate_entry *entry)
{
    struct limit_waiter *waiter = entry->context;
    waiter->done(waiter, NULL);
}

const struct gate waits__gate = {
    .poll = waits_poll_request, .lane = waits_lane, .leave = waits_leave, .cost = waits_cost};
static const struct gate waiter_gate = {
    .poll = waits_poll, .lane = waits_lane, .leave = waits_leave, .cost = waits_cost};

/* ---- all waits ------------------------------------------------------------------------------- */

static void replan_stale_waits(struct task *task)
{
    struct limit_state *state = CONTAINER_OF(task, struct limit_state, replan_step);
    (void)rules__refresh(state);
    for (size_t i = 0; i < STEP_WAITS_MAX && !list_empty(&state->stale_waits); i++) {
        (void)replan(CONTAINER_OF(list_pop(&state->stale_waits), struct limit_wait, link));
    }
    if (!list_empty(&state->stale_waits)) {
        loop_task_add(state->loop, LOOP_INPUT, task);
    }
}

void waits__init(struct limit_state *state)
{
    list_init(&state->waits);
    list_init(&state->stale_waits);
    task_init(&state->replan_step, replan_stale_waits);
    gate_queue_init(&state->waiters, state->loop, waits_on_passed, state);
    gate_queue_set(&state->waiters, GATE_RATE, &waiter_gate);
    state->waiting_gauge = metrics_gauge(state->metrics, "etcdc_limit_waiting_requests",
                                         "Requests that a rate limit is delaying.", "");
}

void waits__fini(struct limit_state *state)
{
    ASSERT(state->wait_count == 0);
    ASSERT(state->waiting_bytes == 0);
    loop_task_remove(&state->replan_step);
    gate_queue_fini(&state->waiters);
}

void waits__rules_changed(struct limit_state *state)
{
    if (state->wait_count > 0) {
        /* Move all waits to stale_waits, in order of arrival: those that are still stale from the last change
         * arrived after the replanned ones. */
        list_splice(&state->waits, &state->stale_waits);
        list_splice(&state->stale_waits, &state->waits);
        state->rules_serial++;
        loop_task_add(state->loop, LOOP_INPUT, &state->replan_step);
    }
}
