/* Reads the history with a watch, and decides when that watch has delivered all of it.
 *
 * 1. A read of one key finds `newest`, the last revision to deliver. A Status request finds the server's version.
 * 2. The main watch starts at the first wanted revision. If that is compacted, the feed reads the keys at the
 *    revision of the compaction, and watches from the next one.
 * 3. The feed ends at an event of `newest` or later. That revision may have changed other keys, and the protocol
 *    does not mark the end of the history, so otherwise the end is inferred according to the mode:
 *
 *     mode          the server                                   the end of the history
 *     UNKNOWN       is recent, or a proxy in front of one        a progress response, which follows the events
 *     DIRECT        has responded to the probe                   the same
 *     PROXY_WIDE    drops progress requests (upstream's proxy)   a watch of all keys, in which `newest` has an event
 *     PROXY_NARROW  the same, and the watch of all keys failed   silence
 *     OLD_SERVER    sends progress responses too early or never  silence; without a short response, go to PROXY_WIDE
 *
 * The probe is a second, idle watch that sends progress requests. It starts when the main watch is silent in
 * UNKNOWN, and leads to DIRECT or PROXY_WIDE. Old servers are those before 3.4.31 and 3.5.13 (etcd's pull requests
 * 15237 and 17557). A watch of all keys fails for a user who may not read them all, and behind a proxy with
 * --namespace. Its silence counts as failure, because upstream's proxy sends all watches with the credentials of its
 * first watching client, and drops the server's rejections.
 *
 * Silence is the last resort, and must last longer than the server needs to read its database. Upstream sends up to
 * 1000 revisions per response. A "full" response has that many, and a "short" one was therefore the last. Without a
 * short response, silence proves nothing, and the feed ends as unconfirmed.
 *
 * After a watch's first response, upstream's proxy may merge it with another client's watch that is ahead, and so
 * skip events. A jump past `newest`, and silence behind a proxy, are therefore confirmed with a new watch. That
 * watch can be merged too, so behind a proxy silence after a full response is never taken for the end.
 *
 * A read rate limit of etcd.c also causes silence, of any length. So before the feed leaves UNKNOWN for PROXY_WIDE,
 * times out, or trusts silence, it sends limit checks: requests that only etcd.c serves, and that the same limit
 * throttles. Even a successful check leaves a limit possible, because watches also queue behind each other. A proxy
 * may spread the checks over members. If only some serve them, the feed moves to PROXY_WIDE, because an upstream
 * member may drop the progress requests, but it does not take silence for the end. */
#include "programs/undo/change_feed.h"

#include "base/version.h"
#include "client/watcher.h"

#include "etcdc.pb-c.h"

#define TICK_NS (100 * NS_PER_MS)
#define QUIET_NS NS_PER_SEC /* the shortest silence that can end a watch */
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

enum mode {
    MODE_UNKNOWN,
    MODE_DIRECT,       /* progress requests work */
    MODE_OLD_SERVER,   /* progress responses prove nothing */
    MODE_PROXY_WIDE,   /* no progress responses; the watch covers all keys */
    MODE_PROXY_NARROW, /* no progress responses, and a watch of all keys has failed */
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
    struct client_rpc *limit_check; /* in flight, or NULL */
    unsigned unimplemented_checks;  /* limit checks that reached a server other than etcd.c */
    bool may_be_limited;            /* a member has served or throttled a limit check */
    struct timer timer;
    struct stream main;
    struct stream probe;
    enum mode mode;
    uint64_t history_read_ns; /* the time that the server may need to read its history */
    uint64_t cluster_id;
    int64_t newest;          /* the last revision to deliver */
    int64_t known_change;    /* a revision with a change that the watch must reach, or 0 */
    int64_t compacted;       /* the revision of the compaction that ended the first watch, or 0 */
    int64_t seen;            /* the revision of the last event; earlier ones are complete */
    size_t seen_count;       /* the events of `seen` that were handled */
    size_t repeat_count;     /* those of them that a resumed watch will send again */
    size_t responses;        /* complete responses with events in this watch */
    size_t revisions;        /* in the current or last response */
    bool is_in_response;     /* More fragments of the response follow. */
    bool expects_more;       /* The last response of any watch was full. */
    bool has_short_response; /* the last response had events, and was not full */
    unsigned silent_watches; /* since the last response with events */
    bool is_unconfirmed;     /* The feed ended on silence that proves nothing. */
    bool has_delivered;      /* on_change() has been called. */
    /* The timer acts on these, because a watcher cannot be freed in its own callback. */
    bool wants_restart;
    bool wants_compacted_keys; /* The keys at `compacted` must be read before the next watch. */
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

static void fall_back_to_narrow_watch(struct change_feed *feed)
{
    feed->mode = MODE_PROXY_NARROW;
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

/* Delivers an event unless it is a repetition or, in a watch of all keys, is for another key. */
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
        /* A later response that begins beyond `newest` may come from a merged watch, so confirm it with a new one. */
        if (feed->responses > 0 && feed->mode != MODE_DIRECT &&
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

/* Handles the cancellation of the main watch. After a compaction the feed can start over only if it has delivered
 * nothing yet. */
static void handle_watch_end(struct change_feed *feed, const struct client_watch_update *update)
{
    int64_t compacted = update->response->compact_revision;
    if (compacted > 0 && (feed->has_delivered || compacted > feed->newest)) {
        end_feed(feed, "the history was compacted while it was read: run the command again");
    } else if (compacted > 0) {
        feed->compacted = compacted;
        feed->wants_compacted_keys = true;
        schedule(feed, 0);
    } else if (feed->mode == MODE_PROXY_WIDE && !feed->is_in_response) {
        fall_back_to_narrow_watch(feed);
    } else if (status_of_text(update->error) == STATUS_GRPC_RECEIVE_LIMIT) {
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
        handle_watch_end(feed, update);
    } else if (response->n_events > 0) {
        handle_events(feed, response);
    } else if (response->created) {
        feed->main.is_created = true;
        feed->main.active_at = now_of(feed);
        feed->repeat_count = feed->seen_count;
    } else if (response->header != NULL && feed->mode != MODE_OLD_SERVER) {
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
        /* A rejected probe counts as created: its silence then leads to MODE_PROXY_WIDE, which is safe. */
        feed->probe.is_created = true;
        feed->probe.active_at = now_of(feed);
    } else if (!update->response->created && update->response->n_events == 0 &&
               feed->mode == MODE_UNKNOWN) {
        feed->mode = MODE_DIRECT;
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
    bool is_wide = feed->mode == MODE_PROXY_WIDE;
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

/* Opens the probe. Its range is written differently from the main watch's, so that no proxy merges the two. */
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
    if (feed->mode == MODE_OLD_SERVER && feed->responses > 0) {
        return feed->revisions >= REVISIONS_FULL ? FULL_WAIT_FACTOR * feed->history_read_ns
                                                 : QUIET_NS;
    }
    return feed->responses > 0 ? QUIET_NS : feed->history_read_ns;
}

static bool defer_for_limit_check(struct change_feed *feed);

static void feed_on_limit_check(void *ctx, const struct client_result *result, void *reply)
{
    struct change_feed *feed = ctx;
    feed->limit_check = NULL;
    if (reply != NULL || client_error_is_throttle(result->message)) {
        feed->may_be_limited = true;
        feed->mode = feed->mode == MODE_OLD_SERVER ? MODE_UNKNOWN : feed->mode;
        feed->main.active_at = now_of(feed);
        feed->probe.active_at = feed->main.active_at;
    } else if (result->status == GRPC_UNIMPLEMENTED) {
        feed->unimplemented_checks++;
        (void)defer_for_limit_check(feed);
    } else if (!feed->is_over) {
        end_feed(feed, result->error);
    }
}

/* Returns true if the caller must not act on silence yet, because a read rate limit may explain it, and then starts a
 * limit check unless one is in flight. Returns false once enough checks have failed as unimplemented: LIMIT_CHECKS
 * of them, or a single one if another check has reached etcd.c, which shows that the members are mixed. */
static bool defer_for_limit_check(struct change_feed *feed)
{
    const struct store_client *store = feed->options.store;
    Etcdcpb__PointsRequest request = ETCDCPB__POINTS_REQUEST__INIT;
    bool is_possible = feed->unimplemented_checks < (feed->may_be_limited ? 1 : LIMIT_CHECKS);
    request.limit = 1;
    if (is_possible && feed->limit_check == NULL) {
        feed->limit_check =
            client_rpc_start(store->client, METHOD_POINTS, &request, store_client_deadline(store),
                             feed_on_limit_check, feed);
        /* Fail on throttling instead of retrying: a retry could reach another member, and hide the limit. */
        client_rpc_report_throttle(feed->limit_check);
    }
    return is_possible;
}

static void end_by_silence(struct change_feed *feed)
{
    if (feed->mode == MODE_OLD_SERVER && !feed->has_short_response) {
        feed->mode = MODE_PROXY_WIDE;
        restart_soon(feed);
        return;
    }
    feed->is_unconfirmed = !feed->has_short_response;
    end_feed(feed, NULL);
}

/* Acts on the time since the main watch was last active. UNKNOWN starts the probe, and goes to PROXY_WIDE if that
 * stays silent too. DIRECT keeps waiting. In the other modes, the first matching row applies after silence_limit_ns():
 *
 *     mode           condition                                    action
 *     either PROXY   this watch has had events                    confirm with a new watch
 *     PROXY_WIDE                                                  go to PROXY_NARROW
 *     PROXY_NARROW   after a full response, or `may_be_limited`   a new watch; fail at SILENT_WATCHES_MAX
 *     the rest       `known_change` was seen, limit checks done   end_by_silence() */
static void handle_silence(struct change_feed *feed, mono_ns now)
{
    uint64_t silence = now - feed->main.active_at;
    if (feed->mode == MODE_UNKNOWN) {
        if (feed->probe.watcher == NULL && silence > PROBE_NS) {
            start_probe(feed);
        } else if (feed->probe.is_created && now > feed->probe.active_at + PROBE_NS &&
                   !defer_for_limit_check(feed)) {
            feed->mode = MODE_PROXY_WIDE;
            restart_soon(feed);
        }
    } else if (feed->mode != MODE_DIRECT && silence > silence_limit_ns(feed)) {
        if (feed->mode != MODE_OLD_SERVER && feed->responses > 0) {
            /* The proxy may have merged the watch: confirm with a new one. */
            restart_soon(feed);
        } else if (feed->mode == MODE_PROXY_WIDE) {
            fall_back_to_narrow_watch(feed);
        } else if (feed->mode != MODE_OLD_SERVER && (feed->expects_more || feed->may_be_limited)) {
            /* Events may be outstanding, so silence cannot be the end. */
            if (++feed->silent_watches < SILENT_WATCHES_MAX) {
                restart_soon(feed);
            } else {
                end_feed(feed, "the gRPC proxy may have sent only a part of the history: connect "
                               "to a member instead");
            }
        } else if (feed->seen >= feed->known_change && !defer_for_limit_check(feed)) {
            end_by_silence(feed);
        }
    }
}

/* Runs every TICK_NS during a watch: checks for silence and the timeout, and sends progress requests. */
static void tick(struct change_feed *feed)
{
    mono_ns now = now_of(feed);
    uint64_t timeout_ns = feed->options.store->timeout_ns;
    schedule(feed, TICK_NS);
    if (client_watch_is_active(feed->main.watch) && feed->main.is_created &&
        !feed->is_in_response) {
        handle_silence(feed, now);
    } else if (feed->mode == MODE_PROXY_WIDE && !feed->main.is_created &&
               now - feed->main.active_at > feed->history_read_ns) {
        fall_back_to_narrow_watch(feed);
    }
    if (!feed->is_over && timeout_ns > 0 &&
        now > feed->main.active_at + timeout_ns + FULL_WAIT_FACTOR * feed->history_read_ns &&
        !defer_for_limit_check(feed)) {
        end_feed(feed, "context deadline exceeded");
    }
    if (feed->mode != MODE_UNKNOWN) {
        stream_close(&feed->probe);
    } else if (feed->probe.is_created) {
        client_watcher_progress(feed->probe.watcher);
    }
    /* Upstream's proxy logs an error for each progress request. */
    if (feed->mode == MODE_UNKNOWN || feed->mode == MODE_DIRECT) {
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
    } else if (feed->wants_compacted_keys) {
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

/* Chooses the mode by the server's version, and starts the watch. One member's version stands for all; they differ
 * only during an upgrade. A server that reports none is treated as old, until it serves a limit check. */
static void feed_on_status(void *ctx, const struct client_result *, void *reply)
{
    struct change_feed *feed = ctx;
    const Etcdserverpb__StatusResponse *status = reply;
    feed->status = NULL;
    feed->mode =
        status != NULL && has_ordered_progress(status->version) ? MODE_UNKNOWN : MODE_OLD_SERVER;
    if (status != NULL && status->dbsize > 0) {
        feed->history_read_ns += (uint64_t)status->dbsize / READ_BYTES_PER_SEC * NS_PER_SEC;
    }
    start_watch(feed);
}

/* The first read finds the newest revision, and whether this user may read the keys. */
static void handle_first_read(struct change_feed *feed, const struct kv_row *row)
{
    const struct store_client *store = feed->options.store;
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    feed->cluster_id = feed->cursor.cluster_id;
    feed->newest = feed->cursor.pager.revision;
    feed->known_change = row == NULL ? 0 : row->mod_revision;
    feed->status = client_rpc_start(store->client, METHOD_STATUS, &request,
                                    store_client_deadline(store), feed_on_status, feed);
}

/* Delivers a key that existed at the compaction as a PUT event. */
static void deliver_compacted_key(struct change_feed *feed, const struct kv_row *row)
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

/* Handles rows of the cursor, which serves first for the initial read, and later for the keys at the compaction. */
static void feed_on_rows(void *ctx)
{
    struct change_feed *feed = ctx;
    const struct kv_row *row = NULL;
    enum cursor_state state = cursor_peek(&feed->cursor, &row);
    while (feed->wants_compacted_keys && state == CURSOR_ROW) {
        deliver_compacted_key(feed, row);
        if (feed->is_over) {
            return;
        }
        cursor_next(&feed->cursor);
        state = cursor_peek(&feed->cursor, &row);
    }
    if (state == CURSOR_FAILED) {
        end_feed(feed, feed->cursor.error.text);
    } else if (state != CURSOR_WAIT && feed->wants_compacted_keys) {
        feed->wants_compacted_keys = false;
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
    feed->history_read_ns = QUIET_NS;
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
