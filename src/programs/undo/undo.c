/* The driver of an undo, and the helpers that its planners share.
 *
 * undo_plan() runs plan_keys.c or plan_namespace.c, which append changes to undo->plan. apply.c passes that
 * plan to the applier.
 *
 * Each planner is a chain of steps, and undo->step is the current one. A step returns true to continue with
 * undo->step, which it may have replaced. It returns false to wait for undo__resume(), or after undo__finish() or
 * undo__fail(), which clear undo->step so that the timer calls done().
 *
 * The planners read keys through cursors (cursor.h), and the history through a feed (change_feed.h). With a backup
 * there are two feeds in sequence: the backup's, then the target's. */
#include "programs/undo/undo_priv.h"

#include "base/text/gotext.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#define SHOWN_BYTES_MAX 200 /* Quoting makes at most four bytes of each. */
#define REMARKS_PER_TOPIC 10
#define NAMESPACE_NAME_MAX 63
/* The loop serves other work after this many steps, each of which handles about one key. */
#define STEPS_PER_ITERATION 1000

/* ---- messages --------------------------------------------------------------------------------- */

/* Formats stored bytes for a message: truncated, and quoted if they are empty or need escapes. */
struct undo_text undo__show(struct slice bytes)
{
    struct undo_text shown;
    struct buf quoted = {0};
    struct slice part = slice_of(bytes.data, MIN(bytes.len, SHOWN_BYTES_MAX));
    go_quote(part, &quoted);
    struct slice text = part.len > 0 && quoted.len == part.len + 2 ? part : buf_slice(&quoted);
    snprintf(shown.text, sizeof(shown.text), "%.*s%s", (int)text.len, (const char *)text.data,
             part.len < bytes.len ? "…" : "");
    buf_fini(&quoted);
    return shown;
}

__attribute__((format(printf, 2, 0))) static const char *
format_message(struct undo *undo, const char *format, va_list args)
{
    char text[4 * sizeof(struct undo_text)];
    vsnprintf(text, sizeof(text), format, args);
    return arena_printf(&undo->arena, "%s", text);
}

/* Each remark has a topic, which decides whether it is a note or an omission, and whether its number is limited. */
static const struct {
    bool is_omission;
    /* completes "N more ..." for the remarks beyond REMARKS_PER_TOPIC; NULL: there is no limit */
    const char *rest;
} topics[TOPIC_COUNT] = {
    [TOPIC_NOTE] = {false, NULL},
    [TOPIC_LEASE] = {false, "keys are restored without their leases"},
    [TOPIC_NEW_LEASE] = {false, "keys keep a lease that they did not have"},
    [TOPIC_OTHER_LEASE] = {false, "keys are skipped because of their leases"},
    [TOPIC_TERMINATING] = {false, "objects were being deleted"},
    [TOPIC_RECREATED] = {false, "objects were recreated and are kept"},
    [TOPIC_ORPHAN] = {false, "objects are skipped because their owners are not restored"},
    [TOPIC_VOLUME] = {false, "PersistentVolumeClaims still have their volumes"},
    [TOPIC_DELETED_AGAIN] = {false, "objects were deleted again"},
    [TOPIC_OMISSION] = {true, NULL},
    [TOPIC_TOO_LARGE] = {true, "keys exceed the request limit"},
    [TOPIC_LOST] = {true, "keys cannot be restored"},
    [TOPIC_OWNERS] = {false, "objects have several owners"},
    [TOPIC_LOST_VOLUME] = {true, "PersistentVolumeClaims have lost their volumes"},
    [TOPIC_DEFINITION] = {true, "CustomResourceDefinitions no longer exist"},
};

void undo__remark(struct undo *undo, enum undo_topic topic, const char *format, ...)
{
    undo->has_omission = undo->has_omission || topics[topic].is_omission;
    if (topics[topic].rest != NULL && ++undo->topic_counts[topic] > REMARKS_PER_TOPIC) {
        return;
    }
    va_list args;
    va_start(args, format);
    const struct undo_remark remark = {.text = format_message(undo, format, args),
                                       .is_omission = topics[topic].is_omission};
    va_end(args);
    buf_append(&undo->remarks, &remark, sizeof(remark));
}

/* Adds an "N more ..." remark for each topic that has exceeded its limit. */
static void summarize_remarks(struct undo *undo)
{
    for (size_t topic = 0; topic < TOPIC_COUNT; topic++) {
        if (undo->topic_counts[topic] > REMARKS_PER_TOPIC) {
            undo__remark(undo, topics[topic].is_omission ? TOPIC_OMISSION : TOPIC_NOTE,
                         "%" PRIu64 " more %s.", undo->topic_counts[topic] - REMARKS_PER_TOPIC,
                         topics[topic].rest);
        }
        undo->topic_counts[topic] = 0;
    }
}

bool undo__reads_backup(const struct undo *undo)
{
    return undo->options.source.client != undo->options.target.client;
}

const char *undo__backup_hint(struct undo *undo)
{
    return undo__reads_backup(undo)
               ? ""
               : arena_printf(&undo->arena, ": %s", undo->options.wording->use_backup);
}

/* ---- steps ------------------------------------------------------------------------------------ */

static void resume_soon(struct undo *undo)
{
    timer_start(undo->options.target.loop, &undo->timer, 0);
}

void undo__resume(void *ctx)
{
    struct undo *undo = ctx;
    for (int i = 0; i < STEPS_PER_ITERATION; i++) {
        if (undo->step == NULL || !undo->step(undo)) {
            return;
        }
    }
    resume_soon(undo);
}

/* Releases what planning needed, including every reference to the source's client. */
static void stop_reading(struct undo *undo)
{
    change_feed_free(&undo->feed);
    client_rpc_abort(&undo->lease_rpc);
    cursor_fini(&undo->old);
    cursor_fini(&undo->current);
    cursor_init(&undo->old, undo__resume, undo);
    cursor_init(&undo->current, undo__resume, undo);
    undo__free_keys(undo);
    undo__free_namespace(undo);
}

/* Continues with the current step or, if the work has ended, calls done(). */
static void undo_on_timer(struct timer *timer)
{
    struct undo *undo = CONTAINER_OF(timer, struct undo, timer);
    if (undo->step != NULL) {
        undo__resume(undo);
        return;
    }
    stop_reading(undo);
    summarize_remarks(undo);
    undo->done(undo->ctx);
}

bool undo__finish(struct undo *undo)
{
    undo->step = NULL;
    resume_soon(undo);
    return false;
}

bool undo__fail(struct undo *undo, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    undo->error = undo->error != NULL ? undo->error : format_message(undo, format, args);
    va_end(args);
    return undo__finish(undo);
}

bool undo__fail_spool(struct undo *undo, enum err err, const struct errbuf *why)
{
    if (undo->options.spool.dir == NULL && err == ERR_TOO_LARGE) {
        return undo__fail(undo,
                          "the values to restore exceed %zu MiB: use `etcdctl undelete` or "
                          "`etcdctl revert`, which have no such limit",
                          undo->options.spool.memory_max >> 20);
    }
    return undo__fail(
        undo,
        "cannot use a temporary file for the planned restore: %s. Set TMPDIR to a directory "
        "with free space",
        why->text);
}

/* Gets the cursor's row, or NULL at its end. Returns false if the step must wait, or after failing the undo. The
 * first read of the target also records its revision and cluster ID in the summary. */
bool undo__peek(struct undo *undo, struct cursor *cursor, const struct kv_row **out)
{
    enum cursor_state state = cursor_peek(cursor, out);
    if (cursor == &undo->current && state != CURSOR_WAIT && undo->summary.target_revision == 0) {
        undo->summary.target_revision = cursor->pager.revision;
        undo->summary.target_cluster_id = cursor->cluster_id;
    }
    if (state != CURSOR_FAILED) {
        return state != CURSOR_WAIT;
    }
    if (!cursor_is_compacted(cursor)) {
        return undo__fail(undo, "%s", cursor->error.text);
    }
    return undo__fail(undo, "%s%s", cursor->error.text,
                      cursor == &undo->old ? undo__backup_hint(undo)
                                           : " while it was read: run the command again");
}

static void undo_on_feed_end(void *ctx, const char *error)
{
    struct undo *undo = ctx;
    undo->is_feed_over = true;
    if (error != NULL) {
        undo__fail(undo, "%s", error);
    } else if (change_feed_omission(undo->feed) != NULL) {
        undo__remark(undo, TOPIC_OMISSION, "%s", change_feed_omission(undo->feed));
    }
    resume_soon(undo);
}

static void start_feed(struct undo *undo, const struct store_client *store, struct slice key,
                       bool is_prefix, bool (*on_change)(void *undo, const Mvccpb__Event *event))
{
    change_feed_free(&undo->feed);
    undo->is_feed_over = false;
    undo->feed = change_feed_new(&(struct change_feed_options){.store = store,
                                                               .key = key,
                                                               .is_prefix = is_prefix,
                                                               .with_prev = true,
                                                               .on_change = on_change,
                                                               .on_end = undo_on_feed_end,
                                                               .ctx = undo});
}

void undo__start_feed(struct undo *undo, struct slice key, bool is_prefix,
                      bool (*on_change)(void *undo, const Mvccpb__Event *event))
{
    start_feed(undo, &undo->options.source, key, is_prefix, on_change);
}

/* After the backup's feed, starts the target's feed and returns true; otherwise returns false. The target's whole
 * history is read, because a restored cluster numbers its revisions differently from the backup. */
bool undo__continue_feed(struct undo *undo, struct slice key, bool is_prefix,
                         bool (*on_change)(void *undo, const Mvccpb__Event *event))
{
    if (!undo__reads_backup(undo) || undo->backup_end != 0) {
        return false;
    }
    undo->backup_end = change_feed_newest(undo->feed);
    start_feed(undo, &undo->options.target, key, is_prefix, on_change);
    return true;
}

/* Returns the hole: the revisions whose changes may be in neither the backup nor the target's history. It begins at
 * the backup's first gap, or else at its end (0 without a backup). It ends at the target's compaction if that is
 * after the backup's end, or else with the last gap.
 *
 * The time before the backup begins does not count, because the user asked for the period that it retains. A gap
 * counts even if the target has not compacted it, because the target may have a different history. */
struct undo_hole undo__hole(const struct undo *undo)
{
    const struct undo_options *options = &undo->options;
    int64_t compacted = change_feed_compacted(undo->feed);
    struct undo_hole hole = {
        .from = options->gaps_from != 0 ? options->gaps_from : undo->backup_end,
        .until = compacted > undo->backup_end ? compacted : options->gaps_until};
    return hole.until > hole.from ? hole : (struct undo_hole){0};
}

/* ---- the plan --------------------------------------------------------------------------------- */

static void undo_on_lease(void *ctx, const struct client_result *result, void *reply)
{
    struct undo *undo = ctx;
    const Etcdserverpb__LeaseTimeToLiveResponse *lease = reply;
    undo->lease_rpc = NULL;
    if (lease == NULL && result->type != STATUS_LEASE_NOT_FOUND) {
        undo__fail(undo, "cannot look up lease %016" PRIx64 ": %s", (uint64_t)undo->wanted_lease,
                   result->error);
        return;
    }
    /* A TTL of 0 is the lease's last second. */
    undo->leases[(uint64_t)undo->wanted_lease % KNOWN_LEASES] = (struct known_lease){
        .id = undo->wanted_lease, .is_alive = lease != NULL && lease->ttl >= 0};
    undo__resume(undo);
}

bool undo__look_up_lease(struct undo *undo, const struct kv_row *old)
{
    const struct store_client *target = &undo->options.target;
    if (!undo->request.includes_leased || old->lease == 0 ||
        undo->leases[(uint64_t)old->lease % KNOWN_LEASES].id == old->lease) {
        return true;
    }
    if (undo->lease_rpc == NULL) {
        Etcdserverpb__LeaseTimeToLiveRequest request =
            ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
        request.id = undo->wanted_lease = old->lease;
        undo->lease_rpc = client_rpc_start(target->client, METHOD_LEASE_TIME_TO_LIVE, &request,
                                           store_client_deadline(target), undo_on_lease, undo);
    }
    return false;
}

struct plan_change undo__change(const struct undo *undo, const struct kv_row *old,
                                const struct kv_row *current)
{
    int64_t revision =
        undo->summary.target_revision + 1 + (int64_t)(undo->plan.spool.count / PLAN_TXN_KEYS_MAX);
    const struct known_lease *known = &undo->leases[(uint64_t)old->lease % KNOWN_LEASES];
    int64_t current_lease = current == NULL ? 0 : current->lease;
    bool wants_lease =
        undo->request.includes_leased && old->lease != 0 && old->lease != current_lease;
    ASSERT(!wants_lease || known->id == old->lease);
    struct plan_change change = plan_put(
        old->key, old->value, wants_lease && known->is_alive ? old->lease : 0, current, revision);
    change.origin = old->mod_revision;
    change.create_revision = old->create_revision;
    change.loses_lease = old->lease != 0 && current_lease == 0 && change.lease == 0;
    return change;
}

bool undo__add(struct undo *undo, const struct plan_change *change)
{
    struct errbuf why;
    if (change->loses_lease && change->action != PLAN_KEEP) {
        undo__remark(undo, TOPIC_LEASE,
                     "%s had a lease and is restored without it, so it will not expire.",
                     undo__show(change->key).text);
    }
    enum err err = plan_add(&undo->plan, change, &why);
    return err == ERR_OK || undo__fail_spool(undo, err, &why);
}

/* ---- the interface ---------------------------------------------------------------------------- */

static bool is_for_namespace(const struct undo_request *request)
{
    return request->operation == UNDO_NAMESPACE || request->operation == UNDO_LOCATE;
}

FALLIBLE undo_request_check(const struct undo_request *request, struct errbuf *why)
{
    struct slice name = request->key;
    if (request->revision < 0 || (request->revision == 0 && request->operation == UNDO_REVERT)) {
        return errf(why, ERR_INVALID, "the revision to restore must be positive");
    }
    if (!is_for_namespace(request)) {
        return name.len > 0 || request->is_prefix ? ERR_OK
                                                  : errf(why, ERR_INVALID, "the key is empty");
    }
    bool is_valid = name.len > 0 && name.len <= NAMESPACE_NAME_MAX;
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];
        is_valid = is_valid && ((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-');
    }
    return is_valid ? ERR_OK
                    : errf(why, ERR_INVALID,
                           "invalid Kubernetes namespace name: it must have 1 to %d lowercase "
                           "letters, digits "
                           "and hyphens",
                           NAMESPACE_NAME_MAX);
}

static struct slice copy_of(struct arena *arena, struct slice bytes)
{
    return slice_of(arena_dup(arena, bytes.data, bytes.len), bytes.len);
}

/* Normalizes the flag to one slash before and after each component, as the API server does. */
struct slice undo_etcd_prefix(struct arena *arena, struct slice flag)
{
    struct buf prefix = {0};
    buf_append_byte(&prefix, '/');
    while (flag.len > 0) {
        struct slice part;
        flag = slice_split(flag, '/', &part);
        buf_append_slice(&prefix, part);
        buf_append_str(&prefix, part.len > 0 ? "/" : "");
    }
    struct slice copy = copy_of(arena, buf_slice(&prefix));
    buf_fini(&prefix);
    return copy;
}

struct slice undo_namespace_key(struct arena *arena, const struct undo_request *request)
{
    struct buf key = {0};
    buf_append_slice(&key, request->etcd_prefix);
    buf_append_str(&key, "namespaces/");
    buf_append_slice(&key, request->key);
    struct slice copy = copy_of(arena, buf_slice(&key));
    buf_fini(&key);
    return copy;
}

struct undo *undo_new(const struct undo_options *options, const struct undo_request *request)
{
    struct undo *undo = NEW(struct undo);
    undo->options = *options;
    arena_init(&undo->arena);
    undo->request = *request;
    undo->request.key = copy_of(&undo->arena, request->key);
    undo->request.etcd_prefix = copy_of(&undo->arena, request->etcd_prefix);
    undo->summary.revision = request->revision;
    timer_init(&undo->timer, undo_on_timer);
    cursor_init(&undo->old, undo__resume, undo);
    cursor_init(&undo->current, undo__resume, undo);
    plan_init(&undo->plan, &undo->options.spool);
    undo->summary.plan = &undo->plan;
    undo->too_large_bytes = SIZE_MAX;
    undo->applier = undo__new_applier(undo);
    return undo;
}

void undo_free(struct undo **undo)
{
    struct undo *old = *undo;
    if (old == NULL) {
        return;
    }
    timer_stop(old->options.target.loop, &old->timer);
    stop_reading(old);
    applier_free(&old->applier);
    plan_fini(&old->plan);
    buf_fini(&old->scratch);
    buf_fini(&old->remarks);
    arena_fini(&old->arena);
    mem_free(old);
    *undo = NULL;
}

static void start_work(struct undo *undo, undo_step_fn *step, undo_done_fn *done, void *ctx)
{
    ASSERT(undo->step == NULL);
    ASSERT(undo->error == NULL);
    undo->step = step;
    undo->done = done;
    undo->ctx = ctx;
    resume_soon(undo);
}

void undo_plan(struct undo *undo, undo_done_fn *done, void *ctx)
{
    start_work(undo, is_for_namespace(&undo->request) ? undo__plan_namespace : undo__plan_keys,
               done, ctx);
}

void undo_omit(struct undo *undo, const char *text)
{
    undo__remark(undo, TOPIC_OMISSION, "%s", text);
}

bool undo_is_refused(const struct undo *undo)
{
    return undo->has_omission && !undo->request.accepts_partial;
}

void undo_apply(struct undo *undo, undo_done_fn *done, void *ctx)
{
    ASSERT(!undo_is_refused(undo));
    start_work(undo, undo__apply, done, ctx);
}

struct applier *undo_applier(const struct undo *undo)
{
    return undo->applier;
}

const char *undo_error(const struct undo *undo)
{
    return undo->error;
}

const struct undo_summary *undo_summary(const struct undo *undo)
{
    return &undo->summary;
}

bool undo_take_remark(struct undo *undo, struct undo_remark *out)
{
    if (undo->remarks_taken == undo->remarks.len / sizeof(*out)) {
        return false;
    }
    memcpy(out, undo->remarks.data + undo->remarks_taken++ * sizeof(*out), sizeof(*out));
    return true;
}
