/* Watchers: their number, and the pace of their events.
 *
 * Events are charged as bytes read after they are sent. A stream whose client is in debt reports that it has no
 * room, so its watchers fall behind and catch up from history, exactly as with a slow socket.
 *
 * Streams and ranges share a bucket, and neither may starve the other. Streams are woken only when the bucket would
 * be half full, which leaves ranges a share. The stream that has waited longest then sends once in any case. */
#include "api/limits/limits_priv.h"

/* Rematching this many streams takes about 0.3 ms. */
#define REMATCHES_PER_TURN 1000

static void count_watchers(struct limit_stream *stream, uint64_t watchers)
{
    for (size_t i = 0; i < stream->match.count; i++) {
        struct limit_account *account = stream->match.accounts[i];
        account->watchers = account->watchers - stream->watchers + watchers;
    }
    stream->watchers = watchers;
}

/* Replaces the accounts of the stream by those of `match`. */
static void rebind(struct limit_stream *stream, struct limit_match *match)
{
    uint64_t watchers = stream->watchers;
    bool is_waiting = !list_empty(&stream->wait_link);
    list_del(&stream->wait_link);
    accounts__retain(match);
    count_watchers(stream, 0);
    accounts__release(&stream->match);
    stream->match = *match;
    count_watchers(stream, watchers);
    if (is_waiting) {
        stream->wake(stream);
    }
}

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
    struct limit_waiter unused = {0}; /* Counts never delay. */
    rematch(stream);
    return waits__judge(limits->state, caller, &demand, &unused, why) == LIMIT_ADMITTED;
}

void limit_stream_add_watcher(struct limit_stream *stream)
{
    ASSERT(stream->state != NULL);
    count_watchers(stream, stream->watchers + 1);
}

void limit_stream_remove_watcher(struct limit_stream *stream)
{
    ASSERT(stream->watchers > 0);
    count_watchers(stream, stream->watchers - 1);
}

void limit_stream_end(struct limit_stream *stream)
{
    if (stream->state != NULL) {
        list_del(&stream->link);
        list_del(&stream->wait_link);
        count_watchers(stream, 0);
        accounts__release(&stream->match);
        stream->state = NULL;
    }
}

/* ---- pacing ---------------------------------------------------------------------------------- */

static bool is_in_debt(const struct limit_match *match, size_t at)
{
    return (match->bounds[at] & RULE_BIT(RULE_READ_BYTES)) != 0 &&
           accounts__balance(match->accounts[at], RULE_READ_BYTES) < 1;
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

/* A woken stream keeps its place in the queue until it has sent, so every stream reaches the front. */
void streams__wake_waiters(struct timer *timer)
{
    struct limit_account *account = CONTAINER_OF(timer, struct limit_account, wake);
    LIST_FOR_EACH (&account->waiters, link) {
        struct limit_stream *stream = CONTAINER_OF(link, struct limit_stream, wait_link);
        stream->wake(stream);
    }
    struct list *first = list_pop(&account->waiters);
    if (first != NULL) {
        CONTAINER_OF(first, struct limit_stream, wait_link)->has_pass = true;
    }
    if (!list_empty(&account->waiters)) {
        schedule_wake(account);
    }
}

bool limit_stream__may_send(struct limit_stream *stream)
{
    struct limit_account *slowest = NULL;
    for (size_t i = 0; i < stream->match.count && !stream->has_pass; i++) {
        struct limit_account *account = stream->match.accounts[i];
        if (!account->rule->rule.is_report_only && is_in_debt(&stream->match, i) &&
            (slowest == NULL || wait_seconds(account) > wait_seconds(slowest))) {
            slowest = account;
        }
    }
    if (slowest == NULL) {
        return true;
    }
    if (list_empty(&stream->wait_link)) {
        rules__count_excess(slowest->rule, RULE_READ_BYTES, &stream->caller);
        if (stream->wake != NULL) {
            stream->waits_for = slowest;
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
    struct limit_match match = stream->match;
    for (size_t i = 0; i < match.count; i++) {
        struct loaded_rule *rule = match.accounts[i]->rule;
        if (rule->rule.is_report_only && is_in_debt(&match, i)) {
            rules__count_excess(rule, RULE_READ_BYTES, &stream->caller);
            match.bounds[i] = 0;
        }
    }
    accounts__charge_read(&match, (double)bytes);
    if (!list_empty(&stream->wait_link)) { /* Its other watchers may still be blocked. */
        list_del(&stream->wait_link);
        list_add_tail(&stream->waits_for->waiters, &stream->wait_link);
    }
    /* The next pass must wait for the debt that this one has added. */
    for (size_t i = 0; i < match.count && stream->has_pass; i++) {
        if (timer_running(&match.accounts[i]->wake)) {
            schedule_wake(match.accounts[i]);
        }
    }
    stream->has_pass = false;
}
