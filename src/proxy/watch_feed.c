/* Assigns clients' watches (receivers) to watches in the cluster (feeds), and fans the events out. watch_feed.h has
 * the invariants.
 *
 *   feed_hub ── feed_range (keys and user) ── watch_feed ── receiver
 *                                                 └── upstream: the gRPC stream that carries the feed's watch
 *
 * A range has one up-to-date feed, which serves nearly all of its receivers, and possibly others that are still
 * replaying history. Feeds with the same token share an upstream. A feed for a slow receiver gets a dedicated
 * upstream, which can pause without delaying others.
 *
 * Rules for sharing a feed:
 *  1. A receiver may move to a feed that has delivered nothing at or after the receiver's `next`. The feed then
 *     delivers every event that the receiver needs.
 *  2. `synced` is the revision up to which a feed is known to be complete. It advances with events and periodic
 *     progress notifications, but not with responses to progress requests: before 3.4.25 and 3.5.8, etcd may send
 *     those ahead of events.
 *  3. A receiver only moves to a feed whose position the cluster is known to have reached. After a restore from a
 *     snapshot, a feed may be ahead of the cluster until client/watcher.h ends it, and would skip revisions.
 *  4. Clients of different users (principals, logins.h) never share a feed. The cluster's watch carries the token of
 *     its first client, and the cluster cancels it when that user loses the permission. If the token is rejected
 *     later, the feed's other receivers continue with their own, which the cluster checks. */
#include "proxy/watch_feed.h"

#include "base/digest.h"
#include "base/mem.h"
#include "codec/proto/pb.h"

/* The maximum number of revisions by which a feed may lag for later receivers to join it. */
#define JOIN_LAG_REVISIONS_MAX 1000
#define PROGRESS_RESPONSE_ID (-1) /* the watch ID in the response to a progress request */
/* The bytes that may be queued for a slow client. Beyond this, its receiver leaves the feed, unless the call gets
 * extra room from the send reserve (net/server/send_reserve.h). The events themselves are shared. Each rejoin costs
 * the cluster a new watch. */
#define RECEIVER_QUEUE_MAX ((uint64_t)1024 * 1024)
/* The maximum number of dedicated streams. Each may buffer an HTTP/2 window, usually 4 MiB. Further
 * slow receivers catch up on the shared stream, which cannot pause: they leave their feed again
 * whenever their queue is full, and what the cluster has already sent is discarded. */
#define DEDICATED_MAX 16
/* A feed returns to the shared stream when its dedicated stream has not paused for this long. */
#define DEDICATED_IDLE_NS NS_PER_SEC
/* A range may have thousands of feeds that catch up from different revisions, so a search for one to
 * join or to merge with looks only at those that were active last. Missing one costs the cluster a
 * second watch until the next event. */
#define FEEDS_SEARCHED_MAX 32
/* A member ends the whole stream when a request exceeds its limit, which is at least 512 KiB. A range
 * with longer keys than this therefore gets a stream of its own. */
#define SHARED_KEYS_LEN_MAX ((size_t)256 * 1024)

/* A stream of watches in the cluster, with one token. */
struct upstream {
    struct map_node node;      /* hub->upstreams, if it is shared */
    struct list idle_link;     /* hub->idle */
    struct list resume_link;   /* hub->resuming */
    struct list progress_link; /* hub->progress_queue */
    struct buf token;
    struct client_watcher *watcher;
    size_t feed_count;
    mono_ns resumed_at; /* The time at which a dedicated stream was made or last resumed. */
    bool is_shared;     /* in hub->upstreams; false if dedicated, or made for oversized keys */
    bool is_dedicated;  /* The stream has one feed, which was made for a slow receiver. */
    bool is_paused;     /* The feed's only receiver is not writable. */
};

/* A watched key range of one principal, and the feeds that serve it. */
struct feed_range {
    struct map_node node; /* hub->ranges */
    struct buf key;
    struct buf range_end;
    struct buf principal;
    struct list feeds; /* the one that was active last comes first */
    size_t refs;       /* receivers, and feeds */
};

struct watch_feed {
    struct list link; /* range->feeds */
    struct feed_hub *hub;
    struct feed_range *range;
    struct upstream *upstream;
    struct client_watch *watch;
    struct list receivers;
    size_t receiver_count;
    int64_t next;   /* the revision after the last event delivered; initially the start revision */
    int64_t synced; /* all events up to here are delivered; at least next - 1 */
    int64_t progress_revision; /* the highest revision in a response to a progress request */
    int64_t history_end;       /* the store's revision when the feed began; later events are live */
    uint64_t term;             /* of the last response; 0: there was none */
    /* created for a receiver that had left its feed because its client stalled */
    bool is_for_slow_receiver;
};

struct feed_hub {
    struct grpc_proxy *proxy;
    struct map ranges;
    uint64_t seed;
    struct map upstreams;         /* the shared ones, by token */
    struct list idle;             /* upstreams that wait for `close_idle` */
    struct list resuming;         /* for `resume` */
    struct list progress_queue;   /* for `request_progress` */
    struct task request_progress; /* Sends one progress request on a stream, for all its feeds. */
    struct task
        close_idle;     /* Closes streams without a feed, which their own callbacks must not do. */
    struct task resume; /* Resumes streams, because that delivers events to receivers. */
    size_t dedicated_count;
    /* Responds to clients' progress requests, after all feeds are updated. */
    struct task report_progress;
    size_t feed_count;
    size_t receiver_count; /* on feeds */
    struct metric *coalescing;
    struct metric *events;
};

/* ---- ranges ---------------------------------------------------------------------------------- */

struct range_key {
    struct slice key;
    struct slice range_end;
    struct slice principal;
};

static bool range_eq(const struct map_node *node, const void *key)
{
    const struct feed_range *range = CONTAINER_OF_CONST(node, struct feed_range, node);
    const struct range_key *wanted = key;
    return slice_eq(buf_slice(&range->key), wanted->key) &&
           slice_eq(buf_slice(&range->range_end), wanted->range_end) &&
           slice_eq(buf_slice(&range->principal), wanted->principal);
}

static struct feed_range *range_find_or_create(struct feed_hub *hub, struct slice key,
                                               struct slice range_end, struct slice principal)
{
    const struct range_key wanted = {key, range_end, principal};
    uint64_t hash = hash64(hash64(hash64(hub->seed, key), range_end), principal);
    struct map_node *node = map_find(&hub->ranges, hash, range_eq, &wanted);
    if (node != NULL) {
        return CONTAINER_OF(node, struct feed_range, node);
    }
    struct feed_range *range = NEW(struct feed_range);
    buf_append_slice(&range->key, key);
    buf_append_slice(&range->range_end, range_end);
    buf_append_slice(&range->principal, principal);
    list_init(&range->feeds);
    map_insert(&hub->ranges, &range->node, hash);
    return range;
}

static void range_unref(struct feed_hub *hub, struct feed_range *range)
{
    if (--range->refs == 0) {
        map_remove(&hub->ranges, &range->node);
        buf_fini(&range->key);
        buf_fini(&range->range_end);
        buf_fini(&range->principal);
        mem_free(range);
    }
}

/* ---- the cluster's streams ------------------------------------------------------------------- */

static struct upstream *upstream_new(struct feed_hub *hub, struct slice token)
{
    struct upstream *upstream = NEW(struct upstream);
    buf_append_slice(&upstream->token, token);
    upstream->watcher = client_watcher_new(hub->proxy->client, false);
    /* avoid members that would reject the watches */
    client_watcher_move_with_care(upstream->watcher);
    client_watcher_use_token(upstream->watcher, token);
    list_init(&upstream->idle_link);
    list_init(&upstream->resume_link);
    list_init(&upstream->progress_link);
    return upstream;
}

static bool upstream_has_token(const struct map_node *node, const void *token)
{
    return slice_eq(buf_slice(&CONTAINER_OF_CONST(node, struct upstream, node)->token),
                    *(const struct slice *)token);
}

/* Returns the stream for a feed: a dedicated one for a slow receiver while there are few, a separate one for
 * oversized keys, and otherwise the token's shared stream. */
static struct upstream *upstream_get(struct feed_hub *hub, const struct feed_range *range,
                                     struct slice token, bool is_for_slow_receiver)
{
    if (is_for_slow_receiver && hub->dedicated_count < DEDICATED_MAX) {
        struct upstream *upstream = upstream_new(hub, token);
        upstream->is_dedicated = true;
        upstream->resumed_at = loop_now(hub->proxy->loop);
        hub->dedicated_count++;
        return upstream;
    }
    if (range->key.len + range->range_end.len > SHARED_KEYS_LEN_MAX) {
        return upstream_new(hub, token);
    }
    uint64_t hash = hash64(hub->seed, token);
    struct map_node *node = map_find(&hub->upstreams, hash, upstream_has_token, &token);
    if (node != NULL) {
        return CONTAINER_OF(node, struct upstream, node);
    }
    struct upstream *upstream = upstream_new(hub, token);
    upstream->is_shared = true;
    map_insert(&hub->upstreams, &upstream->node, hash);
    return upstream;
}

/* Puts an upstream's `link` on the list of a task, once, and schedules the task. */
static void defer(struct feed_hub *hub, struct list *list, struct list *link, enum loop_phase phase,
                  struct task *task)
{
    if (list_empty(link)) {
        list_add_tail(list, link);
        loop_task_add(hub->proxy->loop, phase, task);
    }
}

static void upstream_resume(struct feed_hub *hub, struct upstream *upstream)
{
    if (upstream->is_paused) {
        upstream->is_paused = false;
        upstream->resumed_at = loop_now(hub->proxy->loop);
        defer(hub, &hub->resuming, &upstream->resume_link, LOOP_STEP, &hub->resume);
    }
}

static void resume_upstreams(struct task *task)
{
    struct feed_hub *hub = CONTAINER_OF(task, struct feed_hub, resume);
    while (!list_empty(&hub->resuming)) {
        struct list *node = list_pop(&hub->resuming);
        client_watcher_pause(CONTAINER_OF(node, struct upstream, resume_link)->watcher, false);
    }
}

static void send_progress_requests(struct task *task)
{
    struct feed_hub *hub = CONTAINER_OF(task, struct feed_hub, request_progress);
    while (!list_empty(&hub->progress_queue)) {
        struct list *node = list_pop(&hub->progress_queue);
        client_watcher_progress(CONTAINER_OF(node, struct upstream, progress_link)->watcher);
    }
}

static void close_idle(struct task *task)
{
    struct feed_hub *hub = CONTAINER_OF(task, struct feed_hub, close_idle);
    for (struct list *node = list_pop(&hub->idle); node != NULL; node = list_pop(&hub->idle)) {
        struct upstream *upstream = CONTAINER_OF(node, struct upstream, idle_link);
        if (upstream->feed_count > 0) {
            continue;
        }
        if (upstream->is_dedicated) {
            hub->dedicated_count--;
        } else if (upstream->is_shared) {
            map_remove(&hub->upstreams, &upstream->node);
        }
        list_del(&upstream->resume_link);
        list_del(&upstream->progress_link);
        client_watcher_free(&upstream->watcher);
        buf_fini(&upstream->token);
        mem_free(upstream);
    }
}

/* ---- feeds and their receivers --------------------------------------------------------------- */

static client_watch_fn on_update;

/* Starts the feed's watch in the cluster after the last revision that the feed has delivered. */
static void feed_attach(struct watch_feed *feed, struct upstream *upstream, bool is_established)
{
    const struct client_watch_options options = {
        .key = buf_slice(&feed->range->key),
        .range_end = buf_slice(&feed->range->range_end),
        .start_revision = feed->synced + 1,
        .prev_kv = true, /* some receiver may want it */
        .progress_notify = true,
        .fragment = true,
        .is_established = is_established,
    };
    feed->upstream = upstream;
    upstream->feed_count++;
    feed->watch = client_watch_start(upstream->watcher, &options, on_update, feed);
}

static void feed_detach(struct watch_feed *feed)
{
    client_watch_free(&feed->watch);
    if (--feed->upstream->feed_count == 0) {
        struct feed_hub *hub = feed->hub;
        defer(hub, &hub->idle, &feed->upstream->idle_link, LOOP_CLOSE, &hub->close_idle);
    }
}

static struct watch_feed *feed_new(struct feed_hub *hub, struct feed_range *range, int64_t next,
                                   int64_t newest)
{
    struct watch_feed *feed = NEW(struct watch_feed);
    feed->hub = hub;
    feed->range = range;
    feed->next = next;
    feed->synced = next - 1;
    feed->history_end = newest;
    list_init(&feed->receivers);
    range->refs++;
    list_add_head(&range->feeds, &feed->link);
    hub->feed_count++;
    return feed;
}

static void feed_free(struct watch_feed *feed)
{
    struct feed_hub *hub = feed->hub;
    ASSERT(feed->receiver_count == 0);
    feed_detach(feed);
    hub->feed_count--;
    list_del(&feed->link);
    range_unref(hub, feed->range);
    mem_free(feed);
}

/* Returns true if the feed has nearly caught up with the store. A feed on a dedicated stream never counts: it
 * follows a slow client, and may lag by any amount. */
static bool is_nearly_current(const struct watch_feed *feed)
{
    return !feed->upstream->is_dedicated &&
           feed->history_end - feed->synced <= JOIN_LAG_REVISIONS_MAX;
}

static void add_to_feed(struct watch_feed *feed, struct receiver *receiver)
{
    ASSERT(receiver->feed == NULL);
    ASSERT(receiver->next >= feed->next); /* invariant 2 of watch_feed.h */
    receiver->feed = feed;
    list_add_tail(&feed->receivers, &receiver->feed_link);
    feed->receiver_count++;
    feed->hub->receiver_count++;
    upstream_resume(feed->hub, feed->upstream); /* No receiver may wait for another. */
}

static void remove_from_feed(struct receiver *receiver)
{
    struct watch_feed *feed = receiver->feed;
    receiver->term = watch_receiver_term(receiver);
    receiver->feed = NULL;
    list_del(&receiver->feed_link);
    feed->receiver_count--;
    feed->hub->receiver_count--;
}

/* Returns true if the feed's position, from which its watch would resume, is not after `revision`. */
static bool is_at_or_before(const struct watch_feed *feed, int64_t revision)
{
    return MAX(feed->synced, feed->progress_revision) <= revision;
}

/* Returns the highest store revision of which the feed has learned, by any means. */
static int64_t highest_seen_revision(const struct watch_feed *feed)
{
    return MAX(MAX(feed->synced, feed->progress_revision), feed->history_end);
}

enum join_reason {
    JOIN_NEW,
    JOIN_AFTER_STALL,    /* The receiver left its feed, and its client reads again. */
    JOIN_AFTER_FEED_END, /* The receiver's feed has ended. */
};

/* Adds the receiver to a feed of its range that it can join without missing an event, or else to a new feed.
 * `newest` is a revision that the cluster is known to have reached. */
static void join_or_create_feed(struct feed_hub *hub, struct receiver *receiver, int64_t newest,
                                enum join_reason join_reason)
{
    bool is_established = join_reason != JOIN_NEW && receiver->is_start_reached;
    unsigned searched = 0;
    LIST_FOR_EACH (&receiver->range->feeds, node) {
        struct watch_feed *feed = CONTAINER_OF(node, struct watch_feed, link);
        if (++searched > FEEDS_SEARCHED_MAX) {
            break;
        }
        /* Skip a feed that is ahead of the cluster, or that has never seen the revision at which a stalled receiver
         * left. A restore may lie between the two. */
        if (!is_at_or_before(feed, MAX(newest, receiver->next - 1)) ||
            (join_reason == JOIN_AFTER_STALL && receiver->next - 1 > highest_seen_revision(feed))) {
            continue; /* rule 3 */
        }
        /* Rule 1: join a feed at the same position, or an earlier one that will soon catch up. */
        if (receiver->next == feed->next ||
            (receiver->next > feed->next && is_nearly_current(feed))) {
            add_to_feed(feed, receiver);
            return;
        }
    }
    struct watch_feed *feed = feed_new(hub, receiver->range, receiver->next, newest);
    feed->is_for_slow_receiver = join_reason == JOIN_AFTER_STALL;
    feed_attach(feed, upstream_get(hub, feed->range, receiver->token, feed->is_for_slow_receiver),
                is_established);
    add_to_feed(feed, receiver);
}

/* Merges two feeds that have delivered the same events. */
static void merge(struct watch_feed *from, struct watch_feed *to)
{
    LIST_FOR_EACH (&from->receivers, node) {
        struct receiver *receiver = CONTAINER_OF(node, struct receiver, feed_link);
        remove_from_feed(receiver);
        receiver->next = MAX(receiver->next, from->synced + 1);
        add_to_feed(to, receiver);
    }
    feed_free(from);
}

/* Called after a feed has advanced. If it is level with another feed, the one with fewer receivers is merged
 * into the other. A feed without receivers is freed. */
static void merge_or_free(struct watch_feed *feed)
{
    struct watch_feed *other = NULL;
    unsigned searched = 0;
    list_del(&feed->link);
    list_add_head(&feed->range->feeds, &feed->link);
    LIST_FOR_EACH (&feed->range->feeds, node) {
        struct watch_feed *candidate = CONTAINER_OF(node, struct watch_feed, link);
        if (++searched > FEEDS_SEARCHED_MAX) {
            break;
        }
        /* Two feeds are level if each is complete up to the last event of the other (rule 1), and neither is ahead
         * of the revisions that the other has seen (rule 3). */
        if (candidate != feed && feed->synced + 1 >= candidate->next &&
            candidate->synced + 1 >= feed->next &&
            is_at_or_before(candidate, highest_seen_revision(feed)) &&
            is_at_or_before(feed, highest_seen_revision(candidate))) {
            other = candidate;
        }
    }
    if (other != NULL && feed->receiver_count <= other->receiver_count) {
        merge(feed, other);
    } else if (other != NULL) {
        merge(other, feed);
    } else if (feed->receiver_count == 0) {
        feed_free(feed);
    }
}

/* ---- responses from the cluster ------------------------------------------------------------------- */

static void strip_keys(struct slice prefix, const Etcdserverpb__WatchResponse *response)
{
    for (size_t i = 0; i < response->n_events && prefix.len > 0; i++) {
        rewrite_strip(prefix, &response->events[i]->kv->key);
        if (response->events[i]->prev_kv != NULL) {
            rewrite_strip(prefix, &response->events[i]->prev_kv->key);
        }
    }
}

/* Pauses a dedicated stream while its only receiver cannot take more. Moves the feed back to the shared stream once
 * the dedicated one has not paused for DEDICATED_IDLE_NS. */
static void pause_or_leave_dedicated(struct watch_feed *feed)
{
    struct feed_hub *hub = feed->hub;
    struct upstream *upstream = feed->upstream;
    if (!upstream->is_dedicated || feed->receiver_count == 0) {
        return;
    }
    struct receiver *first = CONTAINER_OF(feed->receivers.next, struct receiver, feed_link);
    if (feed->receiver_count == 1 && !grpc_call_writable(first->call)) {
        upstream->is_paused = true;
        client_watcher_pause(upstream->watcher, true);
        proxy__watch_wait_for_client(first);
    } else if (loop_now(hub->proxy->loop) - upstream->resumed_at >= DEDICATED_IDLE_NS) {
        feed_detach(feed);
        feed_attach(feed, upstream_get(hub, feed->range, buf_slice(&upstream->token), false), true);
    }
}

/* Returns true if the batch may be queued for the receiver. Beyond RECEIVER_QUEUE_MAX, live events on a shared
 * stream draw on the send reserve: a receiver that left would have to fetch them later, and the proxy cannot know
 * whether they will be compacted by then. */
static bool admit_batch(const struct watch_feed *feed, const struct receiver *receiver,
                        const struct feed_batch *batch)
{
    bool is_history = batch->last <= feed->history_end;
    if (grpc_call_writable(receiver->call)) {
        return true;
    }
    /* History for one receiver shares no memory, so it is queued only for a client that has shown that it reads. */
    if (is_history && feed->receiver_count == 1 && !feed->is_for_slow_receiver) {
        return false;
    }
    return grpc_call_queued(receiver->call) < RECEIVER_QUEUE_MAX ||
           (!is_history && !feed->upstream->is_dedicated &&
            grpc_call_take_reserve(receiver->call, *receiver->responses));
}

/* Sends a response's events to each receiver that needs them. A receiver without room for them leaves the feed. */
static void on_events(struct watch_feed *feed, const Etcdserverpb__WatchResponse *response)
{
    struct feed_batch batch;
    /* Respond to pending progress requests first: these events would make the responses out of date. */
    if (!list_empty(&feed->hub->report_progress.link)) {
        loop_task_remove(&feed->hub->report_progress);
        proxy__watch_progress(feed->hub->proxy);
    }
    strip_keys(feed->hub->proxy->rewriting.prefix, response);
    feed_batch_init(&batch, response);
    metric_add(feed->hub->events, (double)feed->receiver_count - 1);
    LIST_FOR_EACH (&feed->receivers, node) {
        struct receiver *receiver = CONTAINER_OF(node, struct receiver, feed_link);
        if (receiver->next > batch.last) {
            continue;
        }
        receiver->is_start_reached = true;
        if (!admit_batch(feed, receiver, &batch)) {
            remove_from_feed(receiver); /* until there is room, and feed_hub_rejoin() */
            proxy__watch_wait_for_client(receiver);
            continue;
        }
        proxy__watch_end_rejoin(receiver);
        feed_batch_send(&batch, receiver);
        *receiver->responses += batch.revision_count;
        receiver->next = batch.last + 1;
    }
    feed->next = MAX(feed->next, batch.last + 1);
    feed->synced = MAX(feed->synced, batch.last);
    feed_batch_fini(&batch);
    pause_or_leave_dedicated(feed);
    merge_or_free(feed);
}

/* Records a response to a progress request, or forwards a periodic notification to the receivers that want it. */
static void on_progress(struct watch_feed *feed, const Etcdserverpb__WatchResponse *response)
{
    struct feed_hub *hub = feed->hub;
    int64_t revision = response->header == NULL ? 0 : response->header->revision;
    if (response->watch_id == PROGRESS_RESPONSE_ID) {
        feed->progress_revision = MAX(feed->progress_revision, revision);
        loop_task_add(hub->proxy->loop, LOOP_STEP, &hub->report_progress);
        return;
    }
    feed->synced = MAX(feed->synced, revision);
    LIST_FOR_EACH (&feed->receivers, node) {
        struct receiver *receiver = CONTAINER_OF(node, struct receiver, feed_link);
        proxy__watch_end_rejoin(receiver);
        if ((receiver->flags & RECEIVER_PROGRESS) != 0 && receiver->next <= revision + 1) {
            Etcdserverpb__WatchResponse notification;
            etcdserverpb__watch_response__init(&notification);
            notification.header = response->header;
            notification.watch_id = receiver->id;
            watch_send(receiver->call, &notification);
        }
    }
    pause_or_leave_dedicated(feed);
    merge_or_free(feed);
}

/* Handles the end of the feed's watch. Receivers that cannot continue are canceled, and the others move to
 * another feed. A start revision that was rejected as compacted is not retried. */
static void on_end(struct watch_feed *feed, const struct client_watch_update *update)
{
    struct feed_hub *hub = feed->hub;
    int64_t compacted = update->response->compact_revision;
    const char *reason = update->response->cancel_reason;
    reason = reason == NULL || reason[0] == 0 ? update->error : reason;
    bool is_restored = strcmp(update->error, CLIENT_WATCH_RESTORED) == 0;
    struct list survivors;
    list_init(&survivors);
    LIST_FOR_EACH (&feed->receivers, node) {
        struct receiver *receiver = CONTAINER_OF(node, struct receiver, feed_link);
        /* After a compaction, cancel the receivers that need a compacted revision or are at the feed's own position.
         * After another failure, cancel those whose token the feed has used. */
        bool must_cancel = compacted != 0
                               ? receiver->next <= MAX(feed->next, compacted - 1)
                               : slice_eq(receiver->token, buf_slice(&feed->upstream->token));
        remove_from_feed(receiver);
        if (must_cancel || is_restored) {
            range_unref(hub, receiver->range);
            receiver->range = NULL;
            proxy__watch_ended(receiver, compacted, compacted != 0 ? "" : reason);
        } else {
            list_add_tail(&survivors, &receiver->feed_link);
        }
    }
    list_del(&feed->link); /* so that join_or_create_feed() does not choose it */
    for (struct list *node = list_pop(&survivors); node != NULL; node = list_pop(&survivors)) {
        struct receiver *receiver = CONTAINER_OF(node, struct receiver, feed_link);
        join_or_create_feed(hub, receiver, feed->history_end, JOIN_AFTER_FEED_END);
    }
    feed_free(feed);
}

static void on_update(struct client_watch *, const struct client_watch_update *update, void *ctx)
{
    struct watch_feed *feed = ctx;
    if (update->response->header != NULL && update->response->header->raft_term != 0) {
        feed->term = update->response->header->raft_term;
    }
    if (update->is_end) {
        on_end(feed, update);
    } else if (update->response->n_events > 0) {
        on_events(feed, update->response);
    } else {
        on_progress(feed, update->response);
    }
}

static void report_progress(struct task *task)
{
    proxy__watch_progress(CONTAINER_OF(task, struct feed_hub, report_progress)->proxy);
}

/* ---- for clients' streams -------------------------------------------------------------------- */

void feed_hub_join(struct feed_hub *hub, struct receiver *receiver, struct slice key,
                   struct slice range_end, int64_t next, int64_t newest)
{
    ASSERT(next > 0);
    /* The principal is the cluster ID followed by the user. */
    struct buf principal = {0};
    put_le64(buf_extend(&principal, 8), receiver->cluster_id); /* Users are per cluster. */
    logins_principal(hub->proxy->logins, receiver->token, &principal);
    receiver->range = range_find_or_create(hub, key, range_end, buf_slice(&principal));
    buf_fini(&principal);
    receiver->range->refs++;
    receiver->next = next;
    receiver->is_start_reached = next - 1 <= newest;
    receiver->feed = NULL;
    list_init(&receiver->feed_link);
    join_or_create_feed(hub, receiver, newest, JOIN_NEW);
}

void feed_hub_rejoin(struct feed_hub *hub, struct receiver *receiver)
{
    int64_t newest = receiver->next;
    if (receiver->feed != NULL) {
        upstream_resume(hub, receiver->feed->upstream);
        return;
    }
    /* Estimate the store's revision from the other feeds of the range. */
    unsigned searched = 0;
    LIST_FOR_EACH (&receiver->range->feeds, node) {
        if (++searched > FEEDS_SEARCHED_MAX) {
            break;
        }
        newest = MAX(newest, CONTAINER_OF(node, struct watch_feed, link)->synced);
    }
    join_or_create_feed(hub, receiver, newest, JOIN_AFTER_STALL);
}

void feed_hub_leave(struct feed_hub *hub, struct receiver *receiver)
{
    struct watch_feed *feed = receiver->feed;
    if (receiver->range == NULL) {
        return;
    }
    if (feed != NULL) {
        remove_from_feed(receiver);
        if (feed->receiver_count == 0) {
            feed_free(feed);
        }
    }
    range_unref(hub, receiver->range);
    receiver->range = NULL;
}

void watch_receiver_request_progress(const struct receiver *receiver)
{
    if (receiver->feed != NULL) {
        struct feed_hub *hub = receiver->feed->hub;
        defer(hub, &hub->progress_queue, &receiver->feed->upstream->progress_link, LOOP_STEP,
              &hub->request_progress);
    }
}

int64_t watch_receiver_revision(const struct receiver *receiver)
{
    const struct watch_feed *feed = receiver->feed;
    /* A watch that starts at a future revision has no progress until the cluster has reached its start. */
    if (feed == NULL ||
        (!receiver->is_start_reached && feed->progress_revision < receiver->next - 1)) {
        return 0;
    }
    return MAX(MAX(feed->synced, feed->progress_revision), receiver->next - 1);
}

uint64_t watch_receiver_term(const struct receiver *receiver)
{
    const struct watch_feed *feed = receiver->feed;
    return feed != NULL && feed->term > receiver->term ? feed->term : receiver->term;
}

/* ---- the hub --------------------------------------------------------------------------------- */

static void collect_metrics(void *ctx)
{
    struct feed_hub *hub = ctx;
    metric_set(hub->coalescing, (double)(hub->receiver_count - hub->feed_count));
}

struct feed_hub *feed_hub_new(struct grpc_proxy *proxy)
{
    struct feed_hub *hub = NEW(struct feed_hub);
    hub->proxy = proxy;
    hub->seed = env_random_u64(proxy->env);
    map_init(&hub->ranges);
    map_init(&hub->upstreams);
    list_init(&hub->idle);
    list_init(&hub->resuming);
    list_init(&hub->progress_queue);
    task_init(&hub->request_progress, send_progress_requests);
    task_init(&hub->close_idle, close_idle);
    task_init(&hub->resume, resume_upstreams);
    task_init(&hub->report_progress, report_progress);
    hub->coalescing = metrics_gauge(proxy->metrics, "etcd_grpc_proxy_watchers_coalescing_total",
                                    "Total number of current watchers coalescing", "");
    hub->events = metrics_counter(proxy->metrics, "etcd_grpc_proxy_events_coalescing_total",
                                  "Total number of events coalescing", "");
    metrics_on_collect(proxy->metrics, collect_metrics, hub);
    return hub;
}
