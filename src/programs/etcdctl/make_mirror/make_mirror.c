/* `etcdctl make-mirror` copies all keys of a prefix at one revision, and then replicates every later change.
 *
 * It has more flags than upstream etcdctl (mirror_priv.h): --checkpoint resumes where the mirror stopped, --prune
 * deletes keys that the source does not have, and --leases copies the leases of the keys. With --rev, upstream writes
 * keys under different names, because it handles --dest-prefix only before a full copy. This command always maps the
 * prefixes in the same way.
 *
 * The code calls the destination the target. One attempt, mirror_from(), does this:
 *
 *   checkpoint                     start
 *   none                           a full copy; with --rev, no copy, and changes from that revision
 *   of an unfinished copy          the rest of that copy
 *   of a finished copy             the changes after its revision
 *   compacted in the source        a new full copy (mirror->must_copy), unless it would keep deleted keys
 *   other cluster, or ahead        none: the source was restored or replaced, so the command fails
 *
 * It then follows the source's changes. After MIRROR_AGAIN or MIRROR_RELOAD, which are negative, the command makes a
 * new attempt. */
#include "programs/etcdctl/make_mirror/mirror_priv.h"

#include "client/client_rpc.h"
#include "client/conn_error.h"
#include "client/range_pager.h"
#include "client/watcher.h"
#include "codec/proto/pb.h"
#include "programs/common/outcome.h"
#include "programs/common/output/progress.h"
#include "programs/common/output/readable.h"
#include "programs/etcdctl/commands.h"
#include "state/rule.h"

#include <inttypes.h>

static const char mirror_long[] =
    "Copies all keys, then replicates every change and deletion until it is stopped. Prints the "
    "number\n"
    "of keys written every 30 s.\n\n"
    "With --checkpoint, it records its progress in a destination key, resumes from there after a\n"
    "restart, and waits for an unreachable source or destination. If the source has compacted the\n"
    "missed changes, it copies all keys again. If the destination then has keys that the source\n"
    "lacks, it needs --prune to delete them or --accept-partial to keep them, and otherwise exits.";

static const struct pflag_spec mirror_flags[] = {
    {"accept-partial", 0, PFLAG_BOOL, "false",
     "after a compaction, continue although the destination may keep deleted keys", NULL},
    {"prefix", 0, PFLAG_STRING, "", "mirror only the keys with this prefix (default: all keys)",
     NULL},
    {"rev", 0, PFLAG_INT64, "0", "skip the initial copy and mirror changes from this revision",
     NULL},
    {"max-txn-ops", 0, PFLAG_UINT64, "128", "maximum number of keys written per transaction", NULL},
    {"dest-prefix", 0, PFLAG_STRING, "", "prefix that replaces --prefix in the destination", NULL},
    {"no-dest-prefix", 0, PFLAG_BOOL, "false", "strip --prefix from the keys in the destination",
     NULL},
    {"dest-cert", 0, PFLAG_STRING, "", "TLS client certificate file for the destination", NULL},
    {"dest-key", 0, PFLAG_STRING, "", "private key file for --dest-cert", NULL},
    {"dest-cacert", 0, PFLAG_STRING, "", "CA bundle for verifying the destination's certificate",
     NULL},
    {"dest-insecure-transport", 0, PFLAG_BOOL, "true",
     "connect to the destination without TLS unless its URL scheme requires TLS", NULL},
    {"dest-user", 0, PFLAG_STRING, "",
     "username[:password] for the destination; prompts if the password is omitted", NULL},
    {"dest-password", 0, PFLAG_STRING, "",
     "password for the destination, if --dest-user does not include one", NULL},
    {"checkpoint", 0, PFLAG_STRING, "",
     "destination key that records progress, so that the mirror can resume", NULL},
    {"prune", 0, PFLAG_BOOL, "false",
     "during a full copy, delete destination keys that are not in the source", NULL},
    {"leases", 0, PFLAG_BOOL, "false", "mirror the leases attached to the keys", NULL},
};

#define REPORT_NS (30 * NS_PER_SEC)
#define RETRY_NS NS_PER_SEC
/* A smaller maximum than the default, because the size of a response has no limit here. */
#define PAGE_KEYS_MAX 1000
/* Interval at which the checkpoint advances while no mirrored key changes, so that it stays ahead of compaction. */
#define PROGRESS_NS (60 * NS_PER_SEC)
/* The watch on the source is paused while more than this many bytes of changes wait for the destination. */
#define QUEUE_BYTES_MAX ((size_t)16 * 1024 * 1024)

static ProtobufCBinaryData binary(struct slice bytes)
{
    return (ProtobufCBinaryData){.data = (uint8_t *)(uintptr_t)bytes.data, .len = bytes.len};
}

/* Returns the range [key, end) of all keys with a prefix. */
static void prefix_range(struct arena *arena, struct slice prefix, struct slice *key_out,
                         struct slice *end_out)
{
    *key_out = prefix.len == 0 ? SLICE("\0") : prefix;
    *end_out = client_prefix_end(arena, prefix);
}

static int handle_range_failure(struct mirror *mirror, const struct ctl_rpc *rpc)
{
    /* The source was compacted during a copy, so the copy restarts at a later revision. */
    if (mirror->checkpoint_key.len > 0 && rpc->status == GRPC_OUT_OF_RANGE) {
        mirror->must_copy = true;
        return MIRROR_AGAIN;
    }
    return mirror__handle_failure(mirror, rpc);
}

static int send_range(struct mirror *mirror, struct client *client, struct arena *arena,
                      const Etcdserverpb__RangeRequest *request,
                      const Etcdserverpb__RangeResponse **out)
{
    struct ctl_rpc rpc = {.method = METHOD_RANGE, .request = request};
    if (!mirror__call(mirror, client, arena, &rpc)) {
        return handle_range_failure(mirror, &rpc);
    }
    *out = rpc.reply;
    return CTL_OK;
}

/* Reads the pager's next page, and retries with smaller pages after an error that this may cure. */
static int next_page(struct mirror *mirror, struct client *client, struct arena *arena,
                     struct range_pager *pager, const Etcdserverpb__RangeResponse **out)
{
    for (;;) {
        Etcdserverpb__RangeRequest request = range_pager_request(pager);
        struct ctl_rpc rpc = {.method = METHOD_RANGE, .request = &request};
        if (mirror__call(mirror, client, arena, &rpc)) {
            range_pager_advance(pager, rpc.reply);
            *out = rpc.reply;
            return CTL_OK;
        }
        if (!range_pager_shrink(pager, rpc.status, rpc.error)) {
            return handle_range_failure(mirror, &rpc);
        }
    }
}

/* Returns true if a response is not from the cluster that has been mirrored so far. The client reconnects silently,
 * so any response can come from a cluster that has replaced the source. */
static bool is_from_other_cluster(const struct mirror *mirror,
                                  const Etcdserverpb__ResponseHeader *header)
{
    return header != NULL && header->cluster_id != 0 &&
           header->cluster_id != mirror->position.cluster_id;
}

/* Stops mirroring from a restored or replaced source. It may be empty or stale, and the destination then has the only
 * copy of the data. */
static int fail_source_replaced(const struct mirror *mirror,
                                const Etcdserverpb__ResponseHeader *header)
{
    bool has_checkpoint = mirror->checkpoint_key.len > 0;
    return ctl__fail(
        mirror->ctl, CTL_ERROR,
        "mirroring stopped: the source was restored or replaced (it is cluster %llx at revision "
        "%lld, but the destination has cluster %llx up to revision %lld); to overwrite the "
        "destination with this source, %s%s%s",
        (unsigned long long)header->cluster_id, (long long)header->revision,
        (unsigned long long)mirror->position.cluster_id, (long long)mirror->position.revision,
        has_checkpoint ? "delete the destination's checkpoint key \"" : "start the mirror again",
        readable_name(&mirror->ctl->arena, mirror->checkpoint_key), has_checkpoint ? "\"" : "");
}

/* ---- the copy -------------------------------------------------------------------------------- */

struct copy {
    struct mirror *mirror;
    struct arena arena; /* holds the current page */
    struct range_pager source;
    struct buf target_from; /* the destination is pruned up to this key */
    struct slice target_end;
    struct progress progress;
    uint64_t count; /* keys read from the source so far */
    /* A comparison writes nothing, and counts the keys that --prune would delete. */
    bool is_comparison;
    uint64_t extra_count;
    const char *first_extra; /* for a message; in the ctl's arena */
};

/* Deletes the destination's keys in [copy->target_from, end) that are not in the source's `page`. */
static int prune_up_to(struct copy *copy, const Etcdserverpb__RangeResponse *page, struct slice end)
{
    struct mirror *mirror = copy->mirror;
    struct arena arena;
    size_t source_index = 0;
    int code = CTL_OK;
    struct range_pager target;
    arena_init(&arena);
    range_pager_init(&target, buf_slice(&copy->target_from), end, 0);
    target.keys_only = true;
    target.is_unpinned = true; /* A compaction of the destination must not interrupt the copy. */
    target.limit = target.limit_max = PAGE_KEYS_MAX;
    while (target.has_more && code == CTL_OK) {
        const Etcdserverpb__RangeResponse *target_page = NULL;
        code = next_page(mirror, mirror->target, &arena, &target, &target_page);
        for (size_t i = 0; code == CTL_OK && i < target_page->n_kvs; i++) {
            struct slice key = pb_bytes(target_page->kvs[i]->key);
            int order = 1;
            /* Advance in the source's page to the first key that is not less than `key`. `order` ends as 0 only if
             * the source has `key`. */
            for (; source_index < page->n_kvs && order > 0; source_index += order > 0) {
                order = slice_cmp(key, mirror__target_key(mirror, &copy->arena,
                                                          pb_bytes(page->kvs[source_index]->key)));
            }
            if (order == 0 || slice_eq(key, mirror->checkpoint_key)) {
                continue;
            }
            if (!copy->is_comparison) {
                code = mirror__add_delete(mirror, key);
            } else if (!rule_is_key(key) && copy->extra_count++ == 0) {
                copy->first_extra = readable_name(&mirror->ctl->arena, key);
            }
        }
        arena_reset(&arena);
    }
    buf_reset(&copy->target_from);
    buf_append_slice(&copy->target_from, end);
    range_pager_fini(&target);
    arena_fini(&arena);
    return code;
}

static int copy_keys(struct copy *copy, const Etcdserverpb__RangeResponse *page)
{
    struct mirror *mirror = copy->mirror;
    int code = CTL_OK;
    for (size_t i = 0; i < page->n_kvs && code == CTL_OK; i++) {
        Mvccpb__Event event = MVCCPB__EVENT__INIT;
        Mvccpb__Event *events[] = {&event};
        event.kv = page->kvs[i];
        code = mirror__add_events(mirror, events, 1);
        if (code == CTL_OK) {
            mirror__set_copied_to(mirror, pb_bytes(page->kvs[i]->key));
        }
    }
    return code;
}

/* Copies the source's next page. With --prune, it first deletes the destination's extra keys in the same range. */
static int copy_page(struct copy *copy)
{
    struct mirror *mirror = copy->mirror;
    struct range_pager *source = &copy->source;
    const Etcdserverpb__RangeResponse *page = NULL;
    int code = next_page(mirror, mirror->source, &copy->arena, source, &page);
    if (code != CTL_OK) {
        return code;
    }
    if (is_from_other_cluster(mirror, page->header)) {
        return fail_source_replaced(mirror, page->header);
    }
    if (mirror->prunes || copy->is_comparison) {
        code = prune_up_to(copy, page,
                           source->has_more
                               ? mirror__target_key(mirror, &copy->arena, buf_slice(&source->from))
                               : copy->target_end);
    }
    if (code == CTL_OK && !copy->is_comparison) {
        code = copy_keys(copy, page);
    }
    copy->count += page->n_kvs;
    progress_show(&copy->progress, copy->count, copy->count + source->left);
    arena_reset(&copy->arena);
    return code;
}

/* Passes through the source's keys at mirror->position.revision, starting after the key mirror->position.copied_to. */
static int copy_pages(struct copy *copy)
{
    struct mirror *mirror = copy->mirror;
    struct arena range_arena;
    struct slice target_from;
    int code = CTL_OK;
    copy->progress = (struct progress){.ctl = mirror->ctl, .unit = "keys"};
    arena_init(&copy->arena);
    arena_init(&range_arena);
    range_pager_init(&copy->source, mirror->prefix, client_prefix_end(&range_arena, mirror->prefix),
                     mirror->position.revision);
    copy->source.limit_max = PAGE_KEYS_MAX;
    copy->source.keys_only = copy->is_comparison;
    prefix_range(&range_arena, mirror->target_prefix, &target_from, &copy->target_end);
    if (mirror->position.copied_to.len > 0) {
        range_pager_start_after(&copy->source, mirror->position.copied_to);
        target_from = mirror__target_key(mirror, &range_arena, buf_slice(&copy->source.from));
    }
    buf_append_slice(&copy->target_from, target_from);
    while (copy->source.has_more && code == CTL_OK) {
        code = copy_page(copy);
    }
    progress_end(&copy->progress);
    range_pager_fini(&copy->source);
    buf_fini(&copy->target_from);
    arena_fini(&range_arena);
    arena_fini(&copy->arena);
    return code;
}

static int copy_all(struct mirror *mirror)
{
    int code = copy_pages(&(struct copy){.mirror = mirror});
    code = code == CTL_OK ? mirror__flush(mirror) : code;
    if (code == CTL_OK) {
        mirror->position.copy = MIRROR_COPY_NONE;
        mirror->position.copied_to = SLICE_EMPTY;
        code = mirror__write_checkpoint(mirror);
    }
    return code;
}

/* Refuses a repeated copy without --prune if the destination has keys that the source lacks. They may have been
 * deleted in the compacted revisions, or belong to another writer. */
static int check_no_deletion_is_missed(struct mirror *mirror, struct arena *arena)
{
    struct copy comparison = {.mirror = mirror, .is_comparison = true};
    const struct mirror_checkpoint position = mirror->position;
    int64_t checkpoint_mod_revision = mirror->checkpoint_mod_revision;
    bool has_checkpoint = false;
    int code = copy_pages(&comparison);
    if (code != CTL_OK || comparison.extra_count == 0) {
        return code;
    }
    /* If another mirror is active, the keys may just be newer than the compared revision. */
    code = mirror__load_checkpoint(mirror, arena, &has_checkpoint);
    if (code != CTL_OK || mirror->checkpoint_mod_revision != checkpoint_mod_revision) {
        return code == CTL_OK ? MIRROR_RELOAD : code;
    }
    mirror->position = position;
    outcome_omit(mirror->ctl,
                 "the source has compacted changes that the mirror has missed, and lacks %" PRIu64
                 " of the destination's keys, such as %s; --prune deletes them",
                 comparison.extra_count, comparison.first_extra);
    ctl__flush(mirror->ctl);
    return outcome_approve(mirror->ctl, 0);
}

/* Reads the source's cluster ID and current revision. */
static int read_source_position(struct mirror *mirror, struct mirror_checkpoint *out)
{
    struct arena arena;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    const Etcdserverpb__RangeResponse *reply = NULL;
    arena_init(&arena);
    /* Any key gives the header. With a prefix, use one that the user has permission to read. */
    request.key = binary(mirror->prefix.len == 0 ? SLICE("foo") : mirror->prefix);
    int code = send_range(mirror, mirror->source, &arena, &request, &reply);
    if (code == CTL_OK && reply->header != NULL) {
        *out = (struct mirror_checkpoint){.cluster_id = reply->header->cluster_id,
                                          .revision = reply->header->revision};
    }
    arena_fini(&arena);
    return code;
}

/* ---- the changes ----------------------------------------------------------------------------- */

/* The watch on the source, with the queue of responses that are not yet written to the destination. */
struct change_stream {
    struct mirror *mirror;
    struct client_watcher *watcher;
    struct timer progress;
    struct list updates;
    size_t bytes;
    bool has_ended;
    bool is_compacted;
    const char *error; /* in the ctl's arena */
    uint32_t status;
};

struct update {
    struct list link;
    struct arena arena;
    size_t bytes;
    const Etcdserverpb__WatchResponse *response;
};

/* Queues a copy of a watch response, or records why the watch has ended. Encoding and decoding makes the deep copy. */
static void on_update(struct client_watch *watch, const struct client_watch_update *update,
                      void *ctx)
{
    struct change_stream *change_stream = ctx;
    (void)watch;
    if (update->is_end) {
        change_stream->has_ended = true;
        change_stream->is_compacted = update->response->compact_revision != 0;
        change_stream->status = update->status;
        change_stream->error =
            arena_printf(&change_stream->mirror->ctl->arena, "%s", update->error);
        return;
    }
    struct update *queued = NEW(struct update);
    struct errbuf why;
    void *copy = NULL;
    arena_init(&queued->arena);
    struct slice bytes = pb_encode_arena(update->response, &queued->arena);
    enum err err = pb_decode_limits(&queued->arena, &etcdserverpb__watch_response__descriptor,
                                    bytes, CLIENT_REPLY_LIMITS, &copy, &why);
    ASSERT(err == ERR_OK); /* the bytes were just encoded */
    queued->response = copy;
    queued->bytes = bytes.len;
    change_stream->bytes += bytes.len;
    list_add_tail(&change_stream->updates, &queued->link);
    client_watcher_pause(change_stream->watcher, change_stream->bytes > QUEUE_BYTES_MAX);
}

static void request_watch_progress(struct timer *timer)
{
    struct change_stream *change_stream = CONTAINER_OF(timer, struct change_stream, progress);
    client_watcher_progress(change_stream->watcher);
    timer_start(change_stream->mirror->ctl->loop, timer,
                env_now_mono(change_stream->mirror->ctl->env) + PROGRESS_NS);
}

static void update_free(struct change_stream *change_stream, struct update *update)
{
    change_stream->bytes -= update->bytes;
    arena_fini(&update->arena);
    mem_free(update);
}

/* Applies a watch response. It has whole revisions in order, or no events if it is a progress notification. */
static int apply_watch_response(struct mirror *mirror, const Etcdserverpb__WatchResponse *response)
{
    int code = CTL_OK;
    if (is_from_other_cluster(mirror, response->header)) {
        return fail_source_replaced(mirror, response->header);
    }
    /* A progress notification advances only the checkpoint. */
    if (response->n_events == 0 && response->header != NULL &&
        response->header->revision > mirror->position.revision) {
        code = mirror__flush(mirror);
        mirror->position.revision = response->header->revision;
        return code == CTL_OK ? mirror__write_checkpoint(mirror) : code;
    }
    /* Add the events one revision at a time: [from, to) have the same revision. */
    for (size_t from = 0, to = 0; from < response->n_events && code == CTL_OK; from = to) {
        int64_t revision = response->events[from]->kv->mod_revision;
        while (to < response->n_events && response->events[to]->kv->mod_revision == revision) {
            to++;
        }
        code = mirror__add_events(mirror, &response->events[from], to - from);
        if (code == CTL_OK) {
            mirror->position.revision = revision;
        }
    }
    return code;
}

static int apply_queued(struct change_stream *change_stream)
{
    int code = CTL_OK;
    while (!list_empty(&change_stream->updates) && code == CTL_OK) {
        struct update *update =
            CONTAINER_OF(list_pop(&change_stream->updates), struct update, link);
        code = apply_watch_response(change_stream->mirror, update->response);
        update_free(change_stream, update);
    }
    client_watcher_pause(change_stream->watcher, false);
    return code == CTL_OK ? mirror__flush(change_stream->mirror) : code;
}

/* Replicates all changes after mirror->position.revision, until the watch or a write fails. */
static int follow_changes(struct mirror *mirror)
{
    struct ctl *ctl = mirror->ctl;
    struct change_stream change_stream = {.mirror = mirror};
    bool has_checkpoint = mirror->checkpoint_key.len > 0;
    struct arena arena;
    struct client_watch_options options = {.start_revision = mirror->position.revision + 1,
                                           .progress_notify = has_checkpoint,
                                           .fragment = true};
    int code = CTL_OK;
    arena_init(&arena);
    list_init(&change_stream.updates);
    prefix_range(&arena, mirror->prefix, &options.key, &options.range_end);
    /* With a checkpoint the mirror can resume, so the watch requires a leader, and ends on a member that has none. */
    change_stream.watcher = client_watcher_new(mirror->source, has_checkpoint);
    struct client_watch *watch =
        client_watch_start(change_stream.watcher, &options, on_update, &change_stream);
    timer_init(&change_stream.progress, request_watch_progress);
    if (has_checkpoint) {
        timer_start(ctl->loop, &change_stream.progress, env_now_mono(ctl->env) + PROGRESS_NS);
    }
    while (code == CTL_OK && (!change_stream.has_ended || !list_empty(&change_stream.updates))) {
        if (list_empty(&change_stream.updates)) {
            loop_turn(ctl->loop, true);
        } else {
            code = apply_queued(&change_stream);
        }
    }
    /* Without a stored checkpoint, the compacted revision is that of --rev, and a new attempt would fail again. */
    if (code == CTL_OK && has_checkpoint && mirror->checkpoint_mod_revision != 0 &&
        change_stream.is_compacted) {
        mirror->must_copy = true;
        code = MIRROR_AGAIN;
    } else if (code == CTL_OK) {
        const struct ctl_rpc rpc = {
            .method = METHOD_WATCH, .status = change_stream.status, .error = change_stream.error};
        code = mirror__handle_failure(mirror, &rpc);
    }
    timer_stop(ctl->loop, &change_stream.progress);
    client_watch_free(&watch);
    client_watcher_free(&change_stream.watcher);
    while (!list_empty(&change_stream.updates)) {
        update_free(&change_stream,
                    CONTAINER_OF(list_pop(&change_stream.updates), struct update, link));
    }
    arena_fini(&arena);
    return code;
}

/* ---- where to begin -------------------------------------------------------------------------- */

/* Copies one key again, because its lease expired in the destination while no mirror was running. */
static int recopy_key(struct mirror *mirror, struct slice key)
{
    struct arena arena;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    const Etcdserverpb__RangeResponse *reply = NULL;
    request.key = binary(key);
    request.revision = mirror->position.revision;
    arena_init(&arena);
    int code = send_range(mirror, mirror->source, &arena, &request, &reply);
    if (code == CTL_OK && reply->n_kvs == 1) {
        Mvccpb__Event event = MVCCPB__EVENT__INIT;
        Mvccpb__Event *events[] = {&event};
        event.kv = reply->kvs[0];
        code = mirror__add_events(mirror, events, 1);
    }
    arena_fini(&arena);
    return code;
}

/* Mirrors until an error. It starts from the checkpoint, from --rev, or with a full copy. */
static int mirror_from(struct mirror *mirror, int64_t start_revision, struct arena *arena)
{
    struct ctl *ctl = mirror->ctl;
    struct mirror_checkpoint source_now = {0};
    bool has_checkpoint = false;
    int code = CTL_OK;
    if (mirror->checkpoint_key.len > 0) {
        code = mirror__load_checkpoint(mirror, arena, &has_checkpoint);
    }
    if (code == CTL_OK) {
        code = read_source_position(mirror, &source_now);
    }
    if (code != CTL_OK) {
        return code;
    }
    if (has_checkpoint && (source_now.cluster_id != mirror->position.cluster_id ||
                           source_now.revision < mirror->position.revision)) {
        Etcdserverpb__ResponseHeader header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
        header.cluster_id = source_now.cluster_id;
        header.revision = source_now.revision;
        return fail_source_replaced(mirror, &header);
    }
    if (has_checkpoint && mirror->must_copy) {
        LOG_WARN(&ctl->log,
                 "the source cluster has compacted the revisions after the mirror's checkpoint; "
                 "resuming requires copying all keys again",
                 log_i64("checkpoint-revision", mirror->position.revision),
                 log_i64("source-revision", source_now.revision),
                 log_bool("prune", mirror->prunes));
        mirror->position = source_now;
        mirror->position.copy = MIRROR_COPY_REPEATED;
    } else if (!has_checkpoint && start_revision > 1) {
        mirror->position = source_now;
        mirror->position.revision = start_revision - 1;
    } else if (!has_checkpoint) {
        mirror->position = source_now;
        mirror->position.copy = MIRROR_COPY_FIRST;
    }
    mirror->must_copy = false;
    bool must_copy = mirror->position.copy != MIRROR_COPY_NONE;
    if (mirror->position.copy == MIRROR_COPY_REPEATED && !mirror->prunes) {
        code = check_no_deletion_is_missed(mirror, arena);
    }
    if (has_checkpoint && !must_copy && mirror->leases != NULL) {
        code = mirror_leases_resume(mirror->leases, recopy_key);
        code = code == CTL_OK ? mirror__flush(mirror) : code;
    }
    if (code == CTL_OK && must_copy) {
        code = copy_all(mirror);
    }
    return code == CTL_OK ? follow_changes(mirror) : code;
}

/* ---- the command ----------------------------------------------------------------------------- */

struct report {
    struct timer timer;
    struct mirror *mirror;
};

/* Prints the number of keys written, every REPORT_NS. */
static void report(struct timer *timer)
{
    struct report *report = CONTAINER_OF(timer, struct report, timer);
    struct ctl *ctl = report->mirror->ctl;
    buf_printf(&ctl->out, "%lld\n", (long long)report->mirror->keys_written);
    ctl__flush(ctl);
    timer_start(ctl->loop, timer, env_now_mono(ctl->env) + REPORT_NS);
}

/* Connects to the destination with the --dest-* flags, and with the timeouts and size limits of the source. */
static int connect_target(struct ctl *ctl, const struct command_call *call, struct client **out)
{
    static const struct conn_settings settings = {.prefix = "--dest-",
                                                  .endpoints = "the destination"};
    const struct pflag_set *flags = call->flags;
    const struct client_options source = ctl->options;
    const char *const endpoints[] = {pflag_arg(flags, 0)};
    ctl->options.tls = (struct tls_options){
        .cert_file = pflag_str(flags, "dest-cert"),
        .key_file = pflag_str(flags, "dest-key"),
        .ca_file = pflag_str(flags, "dest-cacert"),
    };
    ctl->options.wants_tls = !pflag_bool(flags, "dest-insecure-transport") ||
                             ctl->options.tls.cert_file[0] != 0 ||
                             ctl->options.tls.key_file[0] != 0 || ctl->options.tls.ca_file[0] != 0;
    ctl->options.token = NULL;
    ctl->options.settings = &settings;
    int code = ctl__set_user(ctl, pflag_str(flags, "dest-user"), pflag_str(flags, "dest-password"),
                             "Destination Password: ");
    if (code == CTL_OK) {
        code = ctl__connect_to(ctl, endpoints, 1, out);
    }
    ctl->options = source;
    return code;
}

static int mirror_with_retries(struct mirror *mirror, const struct command_call *call)
{
    struct ctl *ctl = mirror->ctl;
    struct report reporting = {.mirror = mirror};
    int code = MIRROR_AGAIN;
    if (pflag_bool(call->flags, "leases")) {
        mirror->leases = mirror_leases_new(mirror);
    }
    timer_init(&reporting.timer, report);
    timer_start(ctl->loop, &reporting.timer, env_now_mono(ctl->env) + REPORT_NS);
    while (code < 0) {
        struct arena arena;
        arena_init(&arena);
        code = mirror_from(mirror, pflag_i64(call->flags, "rev"), &arena);
        mirror__discard_pending(mirror);
        arena_fini(&arena);
        if (code < 0) {
            ctl__sleep(ctl, RETRY_NS);
        }
    }
    timer_stop(ctl->loop, &reporting.timer);
    mirror_leases_free(&mirror->leases);
    return code;
}

static int make_mirror_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const struct pflag_set *flags = call->flags;
    const char *prefix = pflag_str(flags, "prefix");
    const char *target_prefix = pflag_str(flags, "dest-prefix");
    uint64_t ops_max = pflag_u64(flags, "max-txn-ops");
    struct mirror mirror = {
        .ctl = ctl,
        .prefix = slice_str(prefix),
        .checkpoint_key = slice_str(pflag_str(flags, "checkpoint")),
        .prunes = pflag_bool(flags, "prune"),
    };
    if (pflag_narg(flags) != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "make-mirror takes one destination argument");
    }
    int code = ctl__setup(ctl, call);
    ctl->waits_for_limits = true;
    if (code == CTL_OK) {
        code = connect_target(ctl, call, &mirror.target);
    }
    if (code == CTL_OK) {
        code = ctl__connect(ctl);
    }
    if (code == CTL_OK && pflag_bool(flags, "no-dest-prefix") && target_prefix[0] != 0) {
        code = ctl__fail(ctl, CTL_BAD_ARGS,
                         "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, "
                         "choose one");
    }
    if (code == CTL_OK) {
        bool keeps_prefix = target_prefix[0] == 0 && !pflag_bool(flags, "no-dest-prefix");
        mirror.target_prefix = keeps_prefix ? mirror.prefix : slice_str(target_prefix);
        mirror.source = ctl->client;
        /* The checkpoint takes one operation of each transaction. 0 means no limit, as in upstream etcdctl. */
        bool reserves_checkpoint_op = mirror.checkpoint_key.len > 0 && ops_max > 1;
        mirror.ops_max = ops_max == 0 ? SIZE_MAX : (size_t)ops_max - reserves_checkpoint_op;
        arena_init(&mirror.arena);
        code = mirror_with_retries(&mirror, call);
        mirror__target_fini(&mirror);
    }
    client_free(&mirror.target);
    return code;
}

const struct command ctl__make_mirror_command = {
    .name = "make-mirror",
    .group = GROUP_TOOLS,
    .use = "make-mirror [options] <destination>",
    .summary = "Copies keys to another cluster as they change",
    .example = "etcdctl make-mirror --prefix config/ 10.0.1.1:2379",
    .long_text = mirror_long,
    FLAGS(mirror_flags),
    .run = make_mirror_run,
};
