/* A watch from the first revision fails with the revision of the last compaction. The feed reads the
 * keys at that revision, and then watches from the next one up to `newest`.
 *
 * The protocol does not mark the end of the history, so the feed infers it in one of four ways:
 *
 * 1. An event of `newest` or a later revision arrives.
 * 2. The server responds to a progress request, which it does only after the events.
 * 3. Upstream's gRPC proxy drops progress requests. When a second, idle watch gets no response to
 *    them either, the feed continues with a watch of all keys, in which `newest` has an event.
 * 4. The watch stays silent for longer than a server needs to read its database. This is the last
 *    resort: for a user who may not read all keys, for a proxy with --namespace, and for servers
 *    before 3.4.31 and 3.5.13, which respond to progress requests too early or never (etcd's pull
 *    requests 15237 and 17557). Upstream reads the whole history for each response and sends up to
 *    1000 revisions in it, so a shorter response was the last one. Without such a response, silence
 *    proves nothing: an old server gets the watch of way 3, and otherwise the feed ends as unconfirmed.
 *
 * After a watch's first response, upstream's proxy may merge it with another client's watch that is
 * ahead of it, and so skip events. The feed therefore confirms a jump past `newest`, and silence
 * behind a proxy, with a new watch. That watch can itself join another client's and get nothing, so
 * silence after a full response is never taken for the end.
 *
 * Upstream's gRPC proxy also sends all watches with the credentials of its first watching client, and
 * drops the server's rejections. Silence of the watch of all keys therefore proves nothing, and leads
 * to way 4.
 *
 * A read limit of etcd.c withholds events and progress responses too, for any length of time. So before the feed
 * leaves way 2, times out, or trusts the silence of a server that seems old, it makes a request that only etcd.c serves,
 * and that waits for the same limit. Its success does not end the suspicion, because a watch also waits for its turn
 * among other watches. Our proxy forwards it round-robin. If only some serve it, the feed leaves way 2, because
 * an upstream member may drop the proxy's progress requests, but it does not take silence for the end. */
#include "programs/undo/change_feed.h"

#include "base/version.h"
#include "client/watcher.h"

#include "etcdc.pb-c.h"

#define TICK_NS (100 * NS_PER_MS)
#define QUIET_NS NS_PER_SEC
/* The probe starts after this much silence, and has as long again for its response. On a slower
 * network the feed takes the server for a proxy, which only costs traffic. */
#define PROBE_NS (400 * NS_PER_MS)
#define REVISIONS_FULL 1000 /* in a response after which more may follow */
/* A lightly loaded server reads its history at least this fast. */
#define READ_BYTES_PER_SEC 10000000
/* The wait after a full response is this many times longer, because more almost always follows. */
#define FULL_WAIT_FACTOR 10
/* Behind a proxy, the feed fails after this many silent watches that follow a full response. */
#define SILENT_WATCHES_MAX 4
/* The number of limit checks that almost surely reach every member behind a busy proxy. */
#define LIMIT_CHECKS 32

enum route {
    ROUTE_UNKNOWN,
    ROUTE_DIRECT,       /* progress requests work */
    ROUTE_OLD_SERVER,   /* progress responses prove nothing */
    ROUTE_PROXY_WIDE,   /* no progress responses; the watch covers all keys */
    ROUTE_PROXY_NARROW, /* no progress responses, and a watch of all keys has failed */
};

struct stream {
    struct client_watcher *watcher;
    struct client_watch *watch;
    bool is_created;
    mono_ns active_at; /* the time of its start, its creation or its last events */
};

struct change_feed {
    struct change_feed_options options;
    struct arena arena;
    struct cursor cursor;
    struct client_rpc *status;
    struct client_rpc *limit_check;
    unsigned unimplemented_checks;
    bool may_be_limited; /* a member has served or throttled a limit check */
    struct timer timer;
    struct stream main;
    struct stream probe;
    enum route route;
    uint64_t read_ns; /* the time that the server may need to read its history */
    uint64_t cluster_id;
    int64_t newest;
    int64_t known; /* a revision that has a change, or 0 */
    int64_t compacted;
    int64_t seen;            /* All earlier revisions are complete. */
    size_t seen_count;       /* the events of `seen` that were handled */
    size_t repeat_count;     /* those of them that a resumed watch will send again */
    size_t responses;        /* complete responses with events in this watch */
    size_t revisions;        /* in the current or last response */
    bool is_in_response;     /* More fragments of the response follow. */
    bool expects_more;       /* The last response of any watch was full. */
    bool has_short_response; /* the last response had events, and was not full */
    unsigned silent_watches; /* since that response */
    bool is_unconfirmed;
    bool has_delivered;
    /* The timer acts on these, because a watcher cannot be freed in its own callback. */
    bool wants_restart;
    bool wants_oldest;
    bool is_over;
    const char *error;
};

static void feed_on_rows(void *ctx);

static mono_ns now_of(const struct change_feed *feed)
{
    return env_now_mono(feed->options.store->env);
}

static void schedule(struct change_feed *feed, uint64_t delay_ns)
{
    timer_start(feed->options.store->loop, &feed->timer, now_of(feed) + delay_ns);
}

static void end_feed(struct change_feed *feed, const char *error)
{
    feed->is_over = true;
    feed->error = error == NULL ? NULL : arena_printf(&feed->arena, "%s", error);
    schedule(feed, 0);
}

static void restart_soon(struct change_feed *feed)
{
    feed->wants_restart = true;
    schedule(feed, 0);
}

static void narrow(struct change_feed *feed)
{
    feed->route = ROUTE_PROXY_NARROW;
    restart_soon(feed);
}

static void deliver(struct change_feed *feed, const Mvccpb__Event *event)
{
    feed->has_delivered = true;
    if (!feed->options.on_change(feed->options.ctx, event)) {
        end_feed(feed, NULL);
    }
}

/* ---- the watch -------------------------------------------------------------------------------- */

static void handle_event(struct change_feed *feed, const Mvccpb__Event *event)
{
    const struct change_feed_options *options = &feed->options;
    int64_t revision = event->kv->mod_revision;
    struct slice key = pb_bytes(event->kv->key);
    if (revision > feed->newest) {
        end_feed(feed, NULL);
        return;
    }
    if (revision < feed->seen) {
        return;
    }
    if (revision > feed->seen) {
        feed->seen = revision;
        feed->seen_count = 0;
        feed->repeat_count = 0;
        feed->revisions++;
    }
    if (feed->repeat_count > 0) {
        feed->repeat_count--;
        return;
    }
    feed->seen_count++;
    if (options->is_prefix ? slice_starts(key, options->key) : slice_eq(key, options->key)) {
        deliver(feed, event);
    }
}

static void handle_events(struct change_feed *feed, const Etcdserverpb__WatchResponse *response)
{
    feed->main.active_at = now_of(feed);
    if (!feed->is_in_response) {
        feed->revisions = 0;
        if (feed->responses > 0 && feed->route != ROUTE_DIRECT &&
            response->events[0]->kv->mod_revision > feed->newest) {
            restart_soon(feed);
            return;
        }
    }
    for (size_t i = 0; i < response->n_events && !feed->is_over; i++) {
        handle_event(feed, response->events[i]);
    }
    feed->is_in_response = response->fragment;
    feed->responses += !response->fragment;
    if (feed->revisions > 0) {
        feed->expects_more = feed->revisions >= REVISIONS_FULL;
        feed->has_short_response = !feed->expects_more;
        feed->silent_watches = 0;
    }
    if (!feed->is_over && !response->fragment && feed->seen == feed->newest) {
        end_feed(feed, NULL);
    }
}

static void handle_end(struct change_feed *feed, const struct client_watch_update *update)
{
    int64_t compacted = update->response->compact_revision;
    if (compacted > 0 && (feed->has_delivered || compacted > feed->newest)) {
        end_feed(feed, "the history was compacted while it was read: run the command again");
    } else if (compacted > 0) {
        feed->compacted = compacted;
        feed->wants_oldest = true;
        schedule(feed, 0);
    } else if (feed->route == ROUTE_PROXY_WIDE && !feed->is_in_response) {
        narrow(feed);
    } else if (strstr(update->error, "received message larger than max") != NULL) {
        /* Upstream's proxy does not fragment responses. */
        end_feed(feed, arena_printf(
                           &feed->arena,
                           "%s: raise --max-recv-bytes, or connect to a member instead of a proxy",
                           update->error));
    } else {
        end_feed(feed, update->error);
    }
}

static void feed_on_update(struct client_watch *, const struct client_watch_update *update,
                           void *ctx)
{
    struct change_feed *feed = ctx;
    const Etcdserverpb__WatchResponse *response = update->response;
    if (feed->is_over || feed->wants_restart) {
        return;
    }
    if (update->is_end) {
        handle_end(feed, update);
    } else if (response->n_events > 0) {
        handle_events(feed, response);
    } else if (response->created) {
        feed->main.is_created = true;
        feed->main.active_at = now_of(feed);
        feed->repeat_count = feed->seen_count;
    } else if (response->header != NULL && feed->route != ROUTE_OLD_SERVER) {
        feed->main.active_at = now_of(feed); /* A lagging member responds with an older revision. */
        if (response->header->revision >= feed->newest) {
            end_feed(feed, NULL);
        }
    }
}

static void feed_on_probe(struct client_watch *, const struct client_watch_update *update,
                          void *ctx)
{
    struct change_feed *feed = ctx;
    if (update->is_end || (update->response->created && !feed->probe.is_created)) {
        /* A probe that was rejected gets no response either, and leads to the safe choice. */
        feed->probe.is_created = true;
        feed->probe.active_at = now_of(feed);
    } else if (!update->response->created && update->response->n_events == 0 &&
               feed->route == ROUTE_UNKNOWN) {
        feed->route = ROUTE_DIRECT;
    }
}

static void stream_close(struct stream *stream)
{
    client_watch_free(&stream->watch);
    client_watcher_free(&stream->watcher);
    *stream = (struct stream){0};
}

static void stream_open(struct change_feed *feed, struct stream *stream,
                        const struct client_watch_options *options, client_watch_fn *fn)
{
    stream_close(stream);
    stream->active_at = now_of(feed);
    stream->watcher = client_watcher_new_strict(feed->options.store->client);
    stream->watch = client_watch_start(stream->watcher, options, fn, feed);
}

static void start_watch(struct change_feed *feed)
{
    bool is_wide = feed->route == ROUTE_PROXY_WIDE;
    struct client_watch_options options = {.key = is_wide ? SLICE_EMPTY : feed->options.key,
                                           .start_revision = feed->seen + 1,
                                           .prev_kv = feed->options.with_prev,
                                           .fragment = true,
                                           .by_fragment = true,
                                           .created_notify = true};
    /* Revision 1 is the empty store. */
    if (feed->seen >= feed->newest || feed->newest == 1) {
        end_feed(feed, NULL);
        return;
    }
    if (is_wide || feed->options.is_prefix) {
        options.range_end = client_prefix_end(&feed->arena, options.key);
        options.key = options.key.len == 0 ? SLICE("\0") : options.key;
    }
    feed->wants_restart = false;
    feed->responses = 0;
    feed->revisions = 0;
    feed->is_in_response = false;
    stream_open(feed, &feed->main, &options, feed_on_update);
    schedule(feed, 0);
}

/* The probe's range is written differently from the main watch's, so no proxy merges the two. */
static void start_probe(struct change_feed *feed)
{
    struct slice key = feed->options.key.len == 0 ? SLICE("\0") : feed->options.key;
    struct client_watch_options options = {.key = key, .created_notify = true};
    if (!feed->options.is_prefix) {
        uint8_t *end = arena_zalloc(&feed->arena, key.len + 1);
        memcpy(end, key.data, key.len);
        options.range_end = slice_of(end, key.len + 1);
    }
    stream_open(feed, &feed->probe, &options, feed_on_probe);
}

/* Returns the length of the silence that ends a watch without progress responses. */
static uint64_t silence_limit_ns(const struct change_feed *feed)
{
    if (feed->route == ROUTE_OLD_SERVER && feed->responses > 0) {
        return feed->revisions >= REVISIONS_FULL ? FULL_WAIT_FACTOR * feed->read_ns : QUIET_NS;
    }
    return feed->responses > 0 ? QUIET_NS : feed->read_ns;
}

static bool suspect_limit(struct change_feed *feed);

static void feed_on_limit_check(void *ctx, const struct client_result *result, void *reply)
{
    struct change_feed *feed = ctx;
    feed->limit_check = NULL;
    if (reply != NULL || client_error_is_throttle(result->message)) {
        feed->may_be_limited = true;
        feed->route = feed->route == ROUTE_OLD_SERVER ? ROUTE_UNKNOWN : feed->route;
        feed->main.active_at = now_of(feed);
        feed->probe.active_at = feed->main.active_at;
    } else if (result->status == GRPC_UNIMPLEMENTED) {
        feed->unimplemented_checks++;
        (void)suspect_limit(feed);
    } else if (!feed->is_over) {
        end_feed(feed, result->error);
    }
}

/* Returns true while a read limit may explain the silence, and starts a limit check. The suspicion ends when enough
 * checks have reached a server without limits. */
static bool suspect_limit(struct change_feed *feed)
{
    const struct undo_store *store = feed->options.store;
    Etcdcpb__PointsRequest request = ETCDCPB__POINTS_REQUEST__INIT;
    bool is_suspected = feed->unimplemented_checks < (feed->may_be_limited ? 1 : LIMIT_CHECKS);
    request.limit = 1;
    if (is_suspected && feed->limit_check == NULL) {
        feed->limit_check = client_rpc_start(store->client, METHOD_POINTS, &request,
                                             undo_store_deadline(store), feed_on_limit_check, feed);
        /* A repetition could reach another member, and hide the limit. */
        client_rpc_report_throttle(feed->limit_check);
    }
    return is_suspected;
}

static void end_by_silence(struct change_feed *feed)
{
    if (feed->route == ROUTE_OLD_SERVER && !feed->has_short_response) {
        feed->route = ROUTE_PROXY_WIDE;
        restart_soon(feed);
        return;
    }
    feed->is_unconfirmed = !feed->has_short_response;
    end_feed(feed, NULL);
}

static void judge_silence(struct change_feed *feed, mono_ns now)
{
    uint64_t silence = now - feed->main.active_at;
    if (feed->route == ROUTE_UNKNOWN) {
        if (feed->probe.watcher == NULL && silence > PROBE_NS) {
            start_probe(feed);
        } else if (feed->probe.is_created && now > feed->probe.active_at + PROBE_NS &&
                   !suspect_limit(feed)) {
            feed->route = ROUTE_PROXY_WIDE;
            restart_soon(feed);
        }
    } else if (feed->route != ROUTE_DIRECT && silence > silence_limit_ns(feed)) {
        if (feed->route != ROUTE_OLD_SERVER && feed->responses > 0) {
            restart_soon(feed);
        } else if (feed->route == ROUTE_PROXY_WIDE) {
            narrow(feed);
        } else if (feed->route != ROUTE_OLD_SERVER &&
                   (feed->expects_more || feed->may_be_limited)) {
            if (++feed->silent_watches < SILENT_WATCHES_MAX) {
                restart_soon(feed);
            } else {
                end_feed(feed, "the gRPC proxy may have sent only a part of the history: connect "
                               "to a member instead");
            }
        } else if (feed->seen >= feed->known && !suspect_limit(feed)) {
            end_by_silence(feed);
        }
    }
}

static void tick(struct change_feed *feed)
{
    mono_ns now = now_of(feed);
    uint64_t timeout_ns = feed->options.store->timeout_ns;
    schedule(feed, TICK_NS);
    if (client_watch_is_active(feed->main.watch) && feed->main.is_created &&
        !feed->is_in_response) {
        judge_silence(feed, now);
    } else if (feed->route == ROUTE_PROXY_WIDE && !feed->main.is_created &&
               now - feed->main.active_at > feed->read_ns) {
        narrow(feed);
    }
    if (!feed->is_over && timeout_ns > 0 &&
        now > feed->main.active_at + timeout_ns + FULL_WAIT_FACTOR * feed->read_ns &&
        !suspect_limit(feed)) {
        end_feed(feed, "context deadline exceeded");
    }
    if (feed->route != ROUTE_UNKNOWN) {
        stream_close(&feed->probe);
    } else if (feed->probe.is_created) {
        client_watcher_progress(feed->probe.watcher);
    }
    /* Upstream's proxy logs an error for each progress request. */
    if (feed->route == ROUTE_UNKNOWN || feed->route == ROUTE_DIRECT) {
        client_watcher_progress(feed->main.watcher);
    }
}

static void feed_on_timer(struct timer *timer)
{
    struct change_feed *feed = CONTAINER_OF(timer, struct change_feed, timer);
    const struct change_feed_options *options = &feed->options;
    if (feed->is_over) {
        stream_close(&feed->main);
        stream_close(&feed->probe);
        options->on_end(options->ctx, feed->error);
    } else if (feed->wants_oldest) {
        stream_close(&feed->main);
        cursor_open(&feed->cursor, options->store,
                    &(struct cursor_range){.key = options->key,
                                           .is_prefix = options->is_prefix,
                                           .revision = feed->compacted});
        feed_on_rows(feed);
    } else if (feed->wants_restart) {
        start_watch(feed);
    } else {
        tick(feed);
    }
}

/* ---- before the watch ------------------------------------------------------------------------- */

/* Returns true if a server of this version responds to a progress request only after the events. */
static bool has_ordered_progress(const char *text)
{
    struct version version;
    uint32_t patch = 0;
    if (version_read_patch(slice_str(text), &version, &patch) != ERR_OK) {
        return false;
    }
    return version.major > 3 || version.minor > 5 || (version.minor == 5 && patch >= 13) ||
           (version.minor == 4 && patch >= 31);
}

/* One member's version stands for all; they differ only during an upgrade. A server that does not
 * report its version is treated as an old one, until it serves a limit check. */
static void feed_on_status(void *ctx, const struct client_result *, void *reply)
{
    struct change_feed *feed = ctx;
    const Etcdserverpb__StatusResponse *status = reply;
    feed->status = NULL;
    feed->route =
        status != NULL && has_ordered_progress(status->version) ? ROUTE_UNKNOWN : ROUTE_OLD_SERVER;
    if (status != NULL && status->dbsize > 0) {
        feed->read_ns += (uint64_t)status->dbsize / READ_BYTES_PER_SEC * NS_PER_SEC;
    }
    start_watch(feed);
}

/* The first read finds the newest revision, and whether this user may read the keys. */
static void handle_first_read(struct change_feed *feed, const struct kv_row *row)
{
    const struct undo_store *store = feed->options.store;
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    feed->cluster_id = feed->cursor.cluster_id;
    feed->newest = feed->cursor.pager.revision;
    feed->known = row == NULL ? 0 : row->mod_revision;
    feed->status = client_rpc_start(store->client, METHOD_STATUS, &request,
                                    undo_store_deadline(store), feed_on_status, feed);
}

static void deliver_oldest(struct change_feed *feed, const struct kv_row *row)
{
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT;
    Mvccpb__Event event = MVCCPB__EVENT__INIT;
    kv.key = pb_binary(row->key);
    kv.value = pb_binary(row->value);
    kv.create_revision = row->create_revision;
    kv.mod_revision = row->mod_revision;
    kv.version = row->version;
    kv.lease = row->lease;
    event.kv = &kv;
    if (row->mod_revision >= feed->options.since) {
        deliver(feed, &event);
    }
}

static void feed_on_rows(void *ctx)
{
    struct change_feed *feed = ctx;
    const struct kv_row *row = NULL;
    enum cursor_state state = cursor_peek(&feed->cursor, &row);
    while (feed->wants_oldest && state == CURSOR_ROW) {
        deliver_oldest(feed, row);
        if (feed->is_over) {
            return;
        }
        cursor_next(&feed->cursor);
        state = cursor_peek(&feed->cursor, &row);
    }
    if (state == CURSOR_FAILED) {
        end_feed(feed, feed->cursor.error.text);
    } else if (state != CURSOR_WAIT && feed->wants_oldest) {
        feed->wants_oldest = false;
        feed->seen = feed->compacted;
        start_watch(feed);
    } else if (state != CURSOR_WAIT) {
        handle_first_read(feed, row);
    }
}

struct change_feed *change_feed_new(const struct change_feed_options *options)
{
    struct change_feed *feed = NEW(struct change_feed);
    feed->options = *options;
    feed->read_ns = QUIET_NS;
    feed->seen = options->since > 0 ? options->since - 1 : 0;
    arena_init(&feed->arena);
    timer_init(&feed->timer, feed_on_timer);
    cursor_init(&feed->cursor, feed_on_rows, feed);
    cursor_open(&feed->cursor, options->store,
                &(struct cursor_range){.key = options->key,
                                       .is_prefix = options->is_prefix,
                                       .revision = options->until,
                                       .keys_only = true,
                                       .wants_one = true});
    feed_on_rows(feed);
    return feed;
}

void change_feed_free(struct change_feed **feed)
{
    struct change_feed *old = *feed;
    if (old == NULL) {
        return;
    }
    timer_stop(old->options.store->loop, &old->timer);
    stream_close(&old->main);
    stream_close(&old->probe);
    client_rpc_abort(&old->status);
    client_rpc_abort(&old->limit_check);
    cursor_fini(&old->cursor);
    arena_fini(&old->arena);
    mem_free(old);
    *feed = NULL;
}

int64_t change_feed_newest(const struct change_feed *feed)
{
    return feed->newest;
}

const char *change_feed_omission(const struct change_feed *feed)
{
    return feed->is_unconfirmed
               ? "The server sent no changes, but did not confirm that there are none. Connect to "
                 "a "
                 "member of etcd 3.4.31, 3.5.13 or later, instead of a proxy or an older server."
               : NULL;
}

int64_t change_feed_compacted(const struct change_feed *feed)
{
    return feed->compacted;
}

uint64_t change_feed_cluster_id(const struct change_feed *feed)
{
    return feed->cluster_id;
}
