/* Queries and observes the leader of an election.
 *
 * An observer wraps client/lock/observer.h. The functions post the tasks `start` and `close` to the handle's thread,
 * and the task `event` calls the application's callback. If leaders change faster than the callback runs,
 * intermediate ones are skipped, but never the latest.
 *
 * From another thread, etcd_observe_close() waits for `close` and then frees the observer. From a callback on the
 * handle's thread it cannot wait, so `close` frees the observer later. */
#include "etcdclient/etcdclient_priv.h"

#include "client/lock/contender.h"
#include "client/lock/observer.h"

/* ---- querying -------------------------------------------------------------------------------- */

/* Returns the read that finds the leader: the oldest key under the election's prefix. */
static struct etcd_op leader_op(const struct buf *prefix)
{
    struct etcd_op op = etcd_op_get(etcd__public(buf_slice(prefix)));
    op.flags = ETCD_PREFIX;
    op.sort_by = ETCD_SORT_CREATE;
    op.limit = 1;
    return op;
}

static void make_prefix(struct buf *prefix, struct etcd_slice name)
{
    buf_append_slice(prefix, etcd__slice(name));
    buf_append_byte(prefix, '/');
}

int etcd_leader_with(struct etcd_client *client, struct etcd_slice name,
                     const struct etcd_limits *limits, struct etcd_result **out,
                     struct etcd_error *error)
{
    struct buf prefix = {0};
    struct etcd_result *result = NULL;
    make_prefix(&prefix, name);
    struct etcd_op op = leader_op(&prefix);
    int code = etcd_do_with(client, &op, limits, &result, error);
    buf_fini(&prefix);
    if (code == ETCD_OK && result->kv_count == 0) {
        etcd_result_free(&result);
        return etcd__error(error, ETCD_NO_LEADER, CLIENT_NO_LEADER);
    }
    if (code == ETCD_OK) {
        *out = result;
    }
    return code;
}

int etcd_leader(struct etcd_client *client, struct etcd_slice name, struct etcd_result **out,
                struct etcd_error *error)
{
    return etcd_leader_with(client, name, NULL, out, error);
}

struct leader_query {
    etcd_done_fn *done;
    void *ctx;
};

static void leader_done(void *ctx, const struct etcd_error *error, const struct etcd_result *result)
{
    struct leader_query leader_query = *(struct leader_query *)ctx;
    struct etcd_error none;
    mem_free(ctx);
    if (result != NULL && result->kv_count == 0) {
        etcd__error(&none, ETCD_NO_LEADER, CLIENT_NO_LEADER);
        leader_query.done(leader_query.ctx, &none, NULL);
    } else {
        leader_query.done(leader_query.ctx, error, result);
    }
}

void etcd_leader_async(struct etcd_client *client, struct etcd_slice name,
                       const struct etcd_limits *limits, etcd_done_fn *done, void *ctx)
{
    struct leader_query *leader_query = NEW(struct leader_query);
    struct buf prefix = {0};
    leader_query->done = done;
    leader_query->ctx = ctx;
    make_prefix(&prefix, name);
    struct etcd_op op = leader_op(&prefix);
    etcd_do_async_with(client, &op, limits, leader_done, leader_query);
    buf_fini(&prefix);
}

/* ---- observing --------------------------------------------------------------------------- */

struct etcd_observer {
    struct etcd_client *client;
    struct etcd__task start;
    struct etcd__task close;
    struct etcd__task event;
    struct buf name;
    etcd_observe_fn *fn;
    void *ctx;
    /* Used only on the handle's thread. */
    struct client_observer *observer;
    bool is_closed_in_callback;
    /* What to report to the callback; protected by the handle's monitor. */
    struct etcd_result *leader; /* NULL: already reported */
    bool has_ended;             /* The end is pending, with `error` as its cause. */
    struct etcd_error error;
};

/* Reports the pending leader, or else the end of the observation. If both are pending, the end follows in a second
 * event. */
static void report_leader(struct etcd__task *event)
{
    struct etcd_observer *observer = CONTAINER_OF(event, struct etcd_observer, event);
    struct etcd_error error = {0};
    posix_monitor_enter(observer->client->monitor);
    struct etcd_result *leader = observer->leader;
    observer->leader = NULL;
    bool is_end = observer->has_ended;
    if (leader == NULL) {
        error = observer->error;
        observer->has_ended = false; /* The end is reported once. */
    }
    posix_monitor_leave(observer->client->monitor);
    if (leader != NULL && is_end) {
        /* Both can be pending only with etcd_dispatch(), so this queues the event and does not recurse. */
        etcd__tell(observer->client, event);
    }
    if (leader != NULL) {
        observer->fn(observer->ctx, &leader->kvs[0], &error);
        etcd_result_free(&leader);
    } else if (is_end) {
        observer->fn(observer->ctx, NULL, &error);
    }
}

/* Stores a new leader, or the end if `range` is NULL, and delivers the event. */
static void on_leader(struct client_observer *client_observer,
                      const Etcdserverpb__RangeResponse *range, const char *text, void *ctx)
{
    struct etcd_observer *observer = ctx;
    (void)client_observer;
    if (observer->is_closed_in_callback) {
        return;
    }
    struct etcd_result *old = NULL;
    struct etcd_result *leader = range == NULL ? NULL : etcd__result_new(ETCD_GET, range);
    posix_monitor_enter(observer->client->monitor);
    if (leader == NULL) {
        observer->has_ended = true;
        etcd__error(&observer->error, etcd__code_of(text), text);
    } else {
        old = observer->leader;
        observer->leader = leader;
    }
    posix_monitor_leave(observer->client->monitor);
    etcd_result_free(&old);
    etcd__tell(observer->client, &observer->event);
}

static void observer_start(struct etcd__task *task)
{
    struct etcd_observer *observer = CONTAINER_OF(task, struct etcd_observer, start);
    observer->client->watch_count++;
    observer->observer = client_observer_start(observer->client->client, observer->client->watcher,
                                               buf_slice(&observer->name), on_leader, observer);
}

static void observer_free(struct etcd__task *task)
{
    struct etcd_observer *observer = CONTAINER_OF(task, struct etcd_observer, close);
    /* withdraws the event, or waits until it has run */
    etcd__untell(observer->client, &observer->event);
    etcd_result_free(&observer->leader);
    buf_fini(&observer->name);
    mem_free(observer);
}

static void observer_close(struct etcd__task *task)
{
    struct etcd_observer *observer = CONTAINER_OF(task, struct etcd_observer, close);
    client_observer_free(&observer->observer);
    observer->client->watch_count--;
    if (observer->is_closed_in_callback) {
        etcd__retire(observer->client, task, observer_free);
    }
}

struct etcd_observer *etcd_observe_open(struct etcd_client *client, struct etcd_slice name,
                                        etcd_observe_fn *fn, void *ctx)
{
    struct etcd_observer *observer = NEW(struct etcd_observer);
    observer->client = client;
    observer->fn = fn;
    observer->ctx = ctx;
    buf_append_slice(&observer->name, etcd__slice(name));
    etcd__task_init(&observer->start, observer_start);
    etcd__task_init(&observer->close, observer_close);
    etcd__task_init(&observer->event, report_leader);
    if (etcd__is_forked(client)) {
        struct etcd_error error;
        etcd__forked(&error);
        fn(ctx, NULL, &error);
        return observer;
    }
    etcd__post(client, &observer->start);
    return observer;
}

void etcd_observe_close(struct etcd_observer **out)
{
    struct etcd_observer *observer = *out;
    if (observer == NULL) {
        return;
    }
    *out = NULL;
    if (etcd__is_forked(observer->client)) {
        return;
    }
    bool is_in_callback = etcd__is_current(observer->client);
    if (is_in_callback) {
        etcd__untell(observer->client, &observer->event);
        observer->is_closed_in_callback = true;
    }
    etcd__post_and_wait(observer->client, &observer->close);
    if (!is_in_callback) {
        observer_free(&observer->close);
    }
}
