/* Applies limits to watch streams: counts their watchers, and throttles their events to the client's read rate.
 *
 * Events are charged as bytes read after they are sent. A client is "in debt" while the token bucket of one of its
 * accounts (accounts.c) is exhausted. limit_stream_may_send() then returns false, so the stream's watchers fall
 * behind and catch up from history, exactly as with a slow socket. The stream queues in that account's `waiters`.
 *
 * Streams and Range requests share a bucket, and neither may starve the other. The account's timer wakes the streams
 * only when the bucket would be half full, which leaves tokens for ranges. The stream that has waited longest then
 * gets may_send_once, and sends once even if ranges have emptied the bucket again.
 *
 * When the rules change, all streams become stale, and a task looks up their accounts again ("rematches" them). */
#include "api/limits/limits_priv.h"

/* Rematching this many streams takes about 0.3 ms. */
#define REMATCHES_PER_TURN 1000

/* Sets the stream's number of watchers, and updates the totals of its accounts. */
static void set_watcher_count(struct limit_stream *stream, uint64_t watchers)
{
    for (size_t i = 0; i < stream->match.count; i++) {
        struct limit_account *account = stream->match.accounts[i];
        account->watchers = account->watchers - stream->watchers + watchers;
    }
    stream->watchers = watchers;
}

/* Replaces the accounts of the stream by those of `match`, and moves its watcher count to them. A blocked stream is
 * woken, so that it checks the new accounts. */
static void rebind(struct limit_stream *stream, struct limit_match *match)
{
    uint64_t watchers = stream->watchers;
    bool is_waiting = !list_empty(&stream->wait_link);
    list_del(&stream->wait_link);
    accounts__retain(match);
    set_watcher_count(stream, 0);
    accounts__release(&stream->match);
    stream->match = *match;
    set_watcher_count(stream, watchers);
    if (is_waiting) {
        stream->wake(stream);
    }
}

/* Binds the stream to the accounts of the current rules, and takes it off the stale list. */
static void rematch(struct limit_stream *stream)
{
    struct limit_match match = {0};
    accounts__match(stream->state, &stream->caller, &match);
    rebind(stream, &match);
    list_del(&stream->link);
    list_add_tail(&stream->state->streams, &stream->link);
}

static void rematch_stale_streams(struct task *task)
{
    struct limit_state *state = CONTAINER_OF(task, struct limit_state, rematch);
    for (size_t i = 0; i < REMATCHES_PER_TURN && !list_empty(&state->stale_streams); i++) {
        struct limit_stream *stream =
            CONTAINER_OF(state->stale_streams.next, struct limit_stream, link);
        rematch(stream);
        if (stream->watchers > 0) {
            accounts__count_connection(&stream->match, stream->caller.origin);
        }
    }
    if (!list_empty(&state->stale_streams)) {
        loop_task_add(state->loop, LOOP_STEP, task);
    }
}

void streams__init(struct limit_state *state)
{
    list_init(&state->streams);
    list_init(&state->stale_streams);
    task_init(&state->rematch, rematch_stale_streams);
}

void streams__fini(struct limit_state *state)
{
    ASSERT(list_empty(&state->streams));
    ASSERT(list_empty(&state->stale_streams));
    loop_task_remove(&state->rematch);
}

void streams__rules_changed(struct limit_state *state)
{
    list_splice(&state->stale_streams, &state->streams);
    loop_task_add(state->loop, LOOP_STEP, &state->rematch);
}

/* ---- watchers -------------------------------------------------------------------------------- */

bool limit_stream_admit(struct limit_stream *stream, struct limits *limits,
                        const struct caller *caller, limit_wake_fn *wake, struct errbuf *why)
{
    if (stream->state == NULL) {
        stream->state = limits->state;
        stream->wake = wake;
        list_init(&stream->wait_link);
        list_add_tail(&limits->state->streams, &stream->link);
    }
    stream->caller = *caller;
    if (!limits->is_active || !rules__refresh(limits->state)) {
        return true;
    }
    const struct demand demand = {.bounds = RULE_BIT(RULE_WATCHERS) | RULE_BIT(RULE_CONNECTIONS)};
    struct limit_waiter unused = {0}; /* A count limit admits or rejects, but never delays. */
    rematch(stream);
    return waits__admit(limits->state, caller, &demand, &unused, why) == LIMIT_ADMITTED;
}

void limit_stream_add_watcher(struct limit_stream *stream)
{
    ASSERT(stream->state != NULL);
    set_watcher_count(stream, stream->watchers + 1);
}

void limit_stream_remove_watcher(struct limit_stream *stream)
{
    ASSERT(stream->watchers > 0);
    set_watcher_count(stream, stream->watchers - 1);
}

void limit_stream_end(struct limit_stream *stream)
{
    if (stream->state != NULL) {
        list_del(&stream->link);
        list_del(&stream->wait_link);
        set_watcher_count(stream, 0);
        accounts__release(&stream->match);
        stream->state = NULL;
    }
}

/* ---- pacing ---------------------------------------------------------------------------------- */

static bool is_in_debt(const struct limit_match *match, size_t index)
{
    return (match->bounds[index] & RULE_BIT(RULE_READ_BYTES)) != 0 &&
           accounts__balance(match->accounts[index], RULE_READ_BYTES) < 1;
}

/* Returns the time until the bucket is half full. */
static double wait_seconds(struct limit_account *account)
{
    double rate = (double)account->rule->rule.max[RULE_READ_BYTES];
    double debt = -accounts__balance(account, RULE_READ_BYTES);
    double seconds = rate == 0 ? WAIT_SECONDS_MAX : 0.5 + (debt > 0 ? debt / rate : 0);
    return MIN(seconds, WAIT_SECONDS_MAX);
}

static void schedule_wake(struct limit_account *account)
{
    struct loop *loop = account->rule->state->loop;
    timer_start(loop, &account->wake,
                loop_now(loop) + (uint64_t)(wait_seconds(account) * (double)NS_PER_SEC));
}

/* Wakes all streams that wait for the account, and lets the first one send once. The others keep their places in the
 * queue until they have sent, so every stream reaches the front. */
void streams__wake_waiters(struct timer *timer)
{
    struct limit_account *account = CONTAINER_OF(timer, struct limit_account, wake);
    LIST_FOR_EACH (&account->waiters, link) {
        struct limit_stream *stream = CONTAINER_OF(link, struct limit_stream, wait_link);
        stream->wake(stream);
    }
    struct list *first = list_pop(&account->waiters);
    if (first != NULL) {
        CONTAINER_OF(first, struct limit_stream, wait_link)->may_send_once = true;
    }
    if (!list_empty(&account->waiters)) {
        schedule_wake(account);
    }
}

bool limit_stream__may_send(struct limit_stream *stream)
{
    /* Find the enforced account whose debt takes longest to repay. */
    struct limit_account *slowest = NULL;
    for (size_t i = 0; i < stream->match.count && !stream->may_send_once; i++) {
        struct limit_account *account = stream->match.accounts[i];
        if (!account->rule->rule.is_report_only && is_in_debt(&stream->match, i) &&
            (slowest == NULL || wait_seconds(account) > wait_seconds(slowest))) {
            slowest = account;
        }
    }
    if (slowest == NULL) {
        return true;
    }
    /* If the stream was not blocked before, count that and queue it. */
    if (list_empty(&stream->wait_link)) {
        rules__count_exceeded(slowest->rule, RULE_READ_BYTES, &stream->caller);
        if (stream->wake != NULL) {
            stream->blocking_account = slowest;
            list_add_tail(&slowest->waiters, &stream->wait_link);
        }
    }
    if (!list_empty(&slowest->waiters) && !timer_running(&slowest->wake)) {
        schedule_wake(slowest);
    }
    return false;
}

void limit_stream__charge(struct limit_stream *stream, uint64_t bytes)
{
    /* Charge a copy of the match, without the report-only accounts that are exceeded: those are only counted. */
    struct limit_match match = stream->match;
    for (size_t i = 0; i < match.count; i++) {
        struct loaded_rule *rule = match.accounts[i]->rule;
        if (rule->rule.is_report_only && is_in_debt(&match, i)) {
            rules__count_exceeded(rule, RULE_READ_BYTES, &stream->caller);
            match.bounds[i] = 0;
        }
    }
    accounts__charge_read(&match, (double)bytes);
    if (!list_empty(&stream->wait_link)) { /* Requeue it last; other watchers may be blocked. */
        list_del(&stream->wait_link);
        list_add_tail(&stream->blocking_account->waiters, &stream->wait_link);
    }
    /* After a send despite a debt, postpone the next wake-up until the added debt is repaid too. */
    for (size_t i = 0; i < match.count && stream->may_send_once; i++) {
        if (timer_running(&match.accounts[i]->wake)) {
            schedule_wake(match.accounts[i]);
        }
    }
    stream->may_send_once = false;
}
