/* Delays requests that exceed a rate limit, and releases them when their client's token buckets allow.
 *
 * A request is charged when it arrives, and is due when the debt before it has been repaid. At 10 requests per
 * second, a burst of 13 is served as 10 immediately, and one each after 0.1, 0.2 and 0.3 s. The delay is therefore
 * known on arrival: a request that would miss its deadline is rejected immediately, with a definite outcome. A
 * request's "plan" (accounts.c) lists the accounts that it is charged to and the delay of each; plan.slowest is the
 * longest delay, and its `rule` is NULL if there is none.
 *
 * A "lane" is a FIFO queue of waits, identified by a hash. There are two kinds:
 *   - The writes of one user on one connection. Due times alone would reorder them, because writes can depend on
 *     different buckets, and a refund shortens only the delays of later arrivals.
 *   - The new watchers of the same accounts. Each is charged only when it becomes the first. A watcher may wait for
 *     any time, so charging it on arrival would let the debt grow until every request is rejected.
 *
 * The life of a wait:
 *   1. waits__admit() creates it, and starts its timer.
 *   2. When the timer has fired and it is first in its lane, it enters ready_waits.
 *   3. waits_step() frees it and calls the waiter's done().
 * A change of the rules moves all waits to stale_waits, and replan() plans each again.
 *
 * The server does not know of a waiting request, so no timeout or stall detector sees the delay. */
#include "api/limits/limits_priv.h"

#include "base/digest.h"

/* The memory that delayed requests may hold, per account and per member. Beyond it a request is rejected. An
 * account's bound holds about 2,000 small requests, and always one of any size. */
#define ACCOUNT_BYTES_MAX ((uint64_t)8 * 1024 * 1024)
#define MEMBER_BYTES_MAX ((uint64_t)64 * 1024 * 1024)
/* One event-loop iteration replans or releases at most this many requests, and stops once it has released this many
 * bytes. */
#define STEP_WAITS_MAX 256
#define STEP_BYTES_MAX ((uint64_t)1024 * 1024)

/* One delayed request. It is rejected if it could not start by `latest`. */
struct limit_wait {
    struct limit_state *state;
    struct limit_waiter *waiter;
    struct caller caller;
    struct demand demand;
    struct limit_plan plan; /* holds references */
    mono_ns latest;
    bool is_charged;        /* false only for a watcher that has not been first in its lane yet */
    uint64_t lane;          /* the hash of its lane; 0: none */
    struct timer timer;     /* runs until its own accounts allow it */
    struct list link;       /* in state->waits or state->stale_waits */
    struct list ready_link; /* in state->ready_waits, or in no list */
    /* Its neighbors in its lane. The last of a lane is in state->lanes. */
    struct limit_wait *earlier;
    struct limit_wait *later;
    struct map_node node;
};

/* ---- lanes ----------------------------------------------------------------------------------- */

/* Returns the hash of the request's lane, or 0 if it needs none. */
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
        return lane;
    }
    return demand->is_ordered ? hash64(state->seed ^ caller->origin->connection, caller->user) : 0;
}

static bool lane_has_hash(const struct map_node *node, const void *hash)
{
    return node->hash == *(const uint64_t *)hash;
}

static struct limit_wait *lane_last(const struct limit_state *state, uint64_t lane)
{
    struct map_node *node = map_find(&state->lanes, lane, lane_has_hash, &lane);
    return node == NULL ? NULL : CONTAINER_OF(node, struct limit_wait, node);
}

/* Queues the wait for release if it is due and first in its lane. */
static void enqueue_if_ready(struct limit_wait *wait)
{
    if (wait->earlier == NULL && !timer_running(&wait->timer)) {
        list_add_tail(&wait->state->ready_waits, &wait->ready_link);
        loop_task_add(wait->state->loop, LOOP_INPUT, &wait->state->wait_step);
    }
}

static void lane_join(struct limit_wait *wait)
{
    if (wait->earlier != NULL) {
        wait->earlier->later = wait;
        map_remove(&wait->state->lanes, &wait->earlier->node);
    }
    map_insert(&wait->state->lanes, &wait->node, wait->lane);
}

static void lane_leave(struct limit_wait *wait)
{
    if (wait->earlier != NULL) {
        wait->earlier->later = wait->later;
    }
    if (wait->later != NULL) {
        wait->later->earlier = wait->earlier;
        enqueue_if_ready(wait->later);
        return;
    }
    map_remove(&wait->state->lanes, &wait->node);
    if (wait->earlier != NULL) {
        map_insert(&wait->state->lanes, &wait->earlier->node, wait->lane);
    }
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
    list_del(&wait->ready_link);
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
    enqueue_if_ready(CONTAINER_OF(timer, struct limit_wait, timer));
}

static void wait_free(struct limit_wait *wait)
{
    struct limit_state *state = wait->state;
    if (wait->lane != 0) {
        lane_leave(wait);
    }
    timer_stop(state->loop, &wait->timer);
    list_del(&wait->link);
    list_del(&wait->ready_link);
    release_plan(&wait->plan, &wait->demand);
    state->waiting_bytes -= wait->demand.held_bytes;
    metric_set(state->waiting_gauge, (double)--state->wait_count);
    rules__update_is_active(state);
    wait->waiter->wait = NULL;
    mem_free(wait);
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

enum limit_verdict waits__admit(struct limit_state *state, const struct caller *caller,
                                const struct demand *demand, struct limit_waiter *waiter,
                                struct errbuf *why)
{
    mono_ns latest = latest_start(caller, demand, loop_now(state->loop));
    struct limit_plan plan;
    ASSERT(waiter->wait == NULL);
    accounts__plan(state, caller, demand, NULL, &plan);
    uint64_t lane = lane_of(state, caller, demand, &plan.match);
    struct limit_wait *earlier = lane != 0 ? lane_last(state, lane) : NULL;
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
                                .earlier = earlier};
    /* A new plan must not count it in report-only rules again. */
    wait->demand.skips_reports = true;
    timer_init(&wait->timer, wait_on_due);
    list_init(&wait->link);
    list_init(&wait->ready_link);
    adopt_plan(wait, &plan);
    if (lane != 0) {
        lane_join(wait);
    }
    state->waiting_bytes += demand->held_bytes;
    metric_set(state->waiting_gauge, (double)++state->wait_count);
    rules__count_delay(plan.slowest.rule, plan.slowest.bound, caller);
    waiter->wait = wait;
    return LIMIT_DELAYED;
}

void limit_waiter_cancel(struct limit_waiter *waiter)
{
    if (waiter->wait != NULL) {
        if (waiter->wait->is_charged) {
            accounts__refund(&waiter->wait->plan.match, &waiter->wait->demand);
        }
        wait_free(waiter->wait);
    }
}

/* ---- all waits ------------------------------------------------------------------------------- */

/* Plans a wait again, after a change of the rules or when an uncharged watcher becomes first in its lane. Charges
 * the accounts that it has not paid yet, or rejects it if it would now start too late. */
static void replan(struct limit_wait *wait)
{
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
    follow_lane(&plan, wait->earlier);
    /* A request without bounds, such as the release of a lock, is never rejected. */
    if (plan.slowest.due > wait->latest && plan.slowest.due > now && wait->demand.bounds != 0) {
        struct limit_waiter *waiter = wait->waiter;
        struct errbuf why;
        rules__reject(plan.slowest.rule, plan.slowest.bound, &wait->caller, &why);
        limit_waiter_cancel(waiter);
        waiter->done(waiter, &why);
        return;
    }
    wait->is_charged |= wait->earlier == NULL;
    if (wait->is_charged) {
        accounts__charge(&plan, &wait->caller, &wait->demand);
    }
    adopt_plan(wait, &plan);
    release_plan(&old, &wait->demand);
}

/* Replans the stale waits, and then releases the ready ones, within the budget of one event-loop iteration. */
static void waits_step(struct task *task)
{
    struct limit_state *state = CONTAINER_OF(task, struct limit_state, wait_step);
    uint64_t bytes = 0;
    (void)rules__refresh(state);
    for (size_t i = 0; i < STEP_WAITS_MAX && bytes < STEP_BYTES_MAX; i++) {
        if (!list_empty(&state->stale_waits)) {
            replan(CONTAINER_OF(list_pop(&state->stale_waits), struct limit_wait, link));
            continue;
        }
        if (list_empty(&state->ready_waits)) {
            return;
        }
        struct limit_wait *wait =
            CONTAINER_OF(list_pop(&state->ready_waits), struct limit_wait, ready_link);
        if (!wait->is_charged) {
            list_del(&wait->link);
            replan(wait);
            continue;
        }
        struct limit_waiter *waiter = wait->waiter;
        bytes += wait->demand.held_bytes;
        report_payers(waiter, &wait->plan.match);
        wait_free(wait);
        waiter->done(waiter, NULL);
    }
    loop_task_add(state->loop, LOOP_INPUT, task);
}

void waits__init(struct limit_state *state)
{
    list_init(&state->waits);
    list_init(&state->stale_waits);
    list_init(&state->ready_waits);
    map_init(&state->lanes);
    task_init(&state->wait_step, waits_step);
    state->waiting_gauge = metrics_gauge(state->metrics, "etcdc_limit_waiting_requests",
                                         "Requests that a rate limit is delaying.", "");
}

void waits__fini(struct limit_state *state)
{
    ASSERT(state->wait_count == 0);
    ASSERT(state->waiting_bytes == 0);
    loop_task_remove(&state->wait_step);
    map_fini(&state->lanes);
}

void waits__rules_changed(struct limit_state *state)
{
    if (state->wait_count > 0) {
        /* Move all waits to stale_waits, in order of arrival: those that are still stale from the last change
         * arrived after the replanned ones. */
        list_splice(&state->waits, &state->stale_waits);
        list_splice(&state->stale_waits, &state->waits);
        loop_task_add(state->loop, LOOP_INPUT, &state->wait_step);
    }
}
