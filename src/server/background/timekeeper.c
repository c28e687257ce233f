/* Records which revision was current when, for clients that request the state as of a time.
 *
 * The record is a timeline of "points" (state/timeline.h). A point {ms, revision, confirmed_ms} says that the cluster
 * had at least `revision` at `ms`, and at most `revision` at `confirmed_ms`. Each member keeps its own timeline, by
 * its own clock, in memory and in the file member/times (docs/internals/formats/times.md). It is not replicated.
 *
 * A member that is paused, cut off or slow applies writes late, and cannot detect that from heartbeats,
 * which may have waited in a socket. Only a round trip proves that it is up to date:
 *
 *   1. Every second, it requests a read index: request_confirmation().
 *   2. Once it has applied that index, no member can have had a higher revision at the time of the request. That
 *      time becomes `confirmed_ms`: observe_store(). The only member of a cluster needs this just once.
 *   3. The current revision gets a point only if such a confirmation is recent: record_points(). A stall thus
 *      leaves a gap between two points, which clients of every release recognize.
 *
 * The requests bypass the queue of reads, where a client's read would wait for their round trip.
 * They are sent at whole seconds of the wall clock, so that all members sample the same moments.
 *
 * A jump ("step") of the wall clock shows that it was wrong before or is wrong now. The member then distrusts
 * the points since the previous step, and clients compare its present clock with their own. If the
 * next step returns to the former clock, as after a boot with a wrong one, its points are valid again.
 *
 * The file is a log of points. It is rewritten once half of it is compacted or thinned out, and
 * after a failure. It is not synced: after a power cut its end may be missing, which a start finds
 * out by the checksums and by the revision that the store has reached.
 *
 * Threads:   loop thread; the file is written on the pool, where server->working counts it.
 * Failure:   points that cannot be written are kept in memory; the first failure is logged. */
#include "server/background/tasks.h"

#include "base/planted.h"
#include "codec/proto/pb.h"
#include "server/background/timekeeper.h"
#include "state/timeline.h"
#include "storage/side_file.h"

#include "etcdc.pb-c.h"

#define FILE_BYTES_MAX ((size_t)64 << 20)
/* A file with fewer points is not worth rewriting. */
#define POINTS_MIN 4096
#define POINTS_PER_REPLY 10000
/* A read index has the context: be64 keeper->id, be64 the time of the request in ms. */
#define CONTEXT_LEN 16
/* A simulation of days confirms less often, to save time. */
#define CONFIRM_EVERY_MS ((int64_t)KNOB(confirm_every_ms, TIMELINE_STEP_MS))
/* While nothing is written, a point is saved at this interval, which bounds the period that a crash leaves unknown. */
#define QUIET_NS (60 * NS_PER_SEC)
/* The loop looks for a step of the clock at most this often, and is not woken up for it. */
#define CLOCK_CHECK_NS (100 * NS_PER_MS)
/* The pause after a failed write. A retry rewrites the whole file, which should not happen for each point on a full
 * disk. */
#define WRITE_RETRY_NS (60 * NS_PER_SEC)

/* A period without a step of the wall clock. */
struct steady_clock {
    int64_t since_ms;
    int64_t offset_ms;   /* the wall clock minus the monotonic clock */
    bool is_lower_bound; /* The clock is an earlier process's, so the offset lacks the downtime. */
};

struct timekeeper {
    struct server *server;
    struct timeline timeline;
    struct timer timer;      /* expires at the next whole second */
    const struct mvcc *mvcc; /* the store last seen; it changes when a snapshot is installed */
    int64_t seen_revision;   /* the store's revision in the last turn */
    int64_t seen_ms;         /* when this member applied that revision */
    int64_t compacted;       /* Points up to this revision have been dropped. */
    mono_ns saved_at;        /* when a point was last queued for the file */
    bool is_last_unsaved;    /* The last point only extends a quiet period, and is not queued. */

    /* At this time no member had a revision above `seen_revision`; 0: unknown. */
    int64_t confirmed_ms;
    /* It has been confirmed as the only member, and needs no further read index. */
    bool is_alone;
    uint64_t id;          /* distinguishes responses to this process from those to an earlier one */
    mono_ns leader_since; /* identifies the leader of the last read index request */
    raft_index index;     /* the read index that has to be applied next */
    int64_t index_requested_ms; /* when `index` was requested; 0 if there is none */

    struct steady_clock clock; /* the current period */
    mono_ns clock_read_at;
    struct steady_clock former_clock; /* before the last step */
    struct timeline former_timeline;  /* before the last step; empty if there was none */

    /* The state of member/times. */
    bool is_outdated; /* The file has points that were revised since. */
    char *path;
    struct file *file;        /* NULL: the file must be rewritten */
    uint64_t size;            /* of the file's valid prefix */
    struct buf pending;       /* encoded points that wait for the next write */
    bool is_writing;          /* A job has been prepared, and has not finished. */
    bool awaits_wal;          /* The job waits until the WAL has `writing_index`. */
    raft_index writing_index; /* the entry that covers the points being written */
    bool has_failed;          /* The last write has failed, at `failed_at`. */
    mono_ns failed_at;
    struct job job; /* The job owns the fields below while it runs. */
    struct buf writing;
    bool is_rewrite;
    enum err err;
    struct errbuf why;
};

static int64_t now_ms(const struct timekeeper *keeper)
{
    return env_now_wall(keeper->server->options.env) / (int64_t)NS_PER_MS;
}

/* ---- the file -------------------------------------------------------------------------------- */

static FALLIBLE rewrite(struct timekeeper *keeper)
{
    struct disk *disk = keeper->server->options.env->disk;
    struct errbuf *why = &keeper->why;
    file_close(&keeper->file);
    TRY(side_file_write(disk, config_member_dir(keeper->server->config), SIDE_FILE_TIMES,
                        buf_slice(&keeper->writing), why));
    TRY(disk_open(disk, keeper->path, FILE_READ | FILE_WRITE, &keeper->file, why));
    keeper->size = keeper->writing.len;
    return ERR_OK;
}

static FALLIBLE append(struct timekeeper *keeper)
{
    struct slice text = buf_slice(&keeper->writing);
    TRY(file_pwrite(keeper->file, text.data, text.len, keeper->size, &keeper->why));
    keeper->size += text.len;
    return ERR_OK;
}

static void write_run(struct job *job)
{
    struct timekeeper *keeper = CONTAINER_OF(job, struct timekeeper, job);
    keeper->err = keeper->is_rewrite ? rewrite(keeper) : append(keeper);
    if (keeper->err != ERR_OK) {
        file_close(&keeper->file);
    }
}

/* Puts all points into `out`. */
static void encode_timeline(const struct timekeeper *keeper, struct buf *out)
{
    const struct timeline *timeline = &keeper->timeline;
    buf_reset(out);
    timeline_write_head(keeper->server->machine->cluster_id, out);
    timeline_write_set_back(timeline, out);
    for (size_t i = 0; i < timeline->count; i++) {
        timeline_write(timeline->points[i], out);
    }
    timeline_write_discarded(timeline, out);
}

/* Submits the prepared job once the WAL has the entries of its points, so that the file never names a revision that
 * a crash could lose. */
static void submit_write(struct timekeeper *keeper)
{
    if (keeper->awaits_wal && keeper->writing_index <= node_storable(keeper->server->node)) {
        keeper->awaits_wal = false;
        executor_submit(keeper->server->options.env->pool, &keeper->job);
    }
}

/* Prepares a job that appends the pending points or rewrites the file, unless one is in progress or a write has just
 * failed. */
static void write_pending(struct timekeeper *keeper)
{
    if (keeper->is_writing || (keeper->pending.len == 0 && !keeper->is_outdated)) {
        return;
    }
    if (keeper->has_failed && loop_now(keeper->server->loop) - keeper->failed_at < WRITE_RETRY_NS) {
        buf_reset(&keeper->pending); /* The timeline still has these points. */
        return;
    }
    /* A confirmed point takes two records in the file. */
    uint64_t points = keeper->size / (2 * TIMELINE_RECORD_LEN);
    keeper->is_rewrite = keeper->file == NULL || keeper->is_outdated ||
                         points > 2 * (uint64_t)keeper->timeline.count + POINTS_MIN;
    keeper->is_outdated = false;
    buf_reset(&keeper->writing);
    if (keeper->is_rewrite) {
        encode_timeline(keeper, &keeper->writing);
    } else {
        buf_append_slice(&keeper->writing, buf_slice(&keeper->pending));
    }
    buf_reset(&keeper->pending);
    keeper->is_writing = true;
    keeper->server->working++;
    keeper->awaits_wal = true;
    keeper->writing_index = keeper->server->machine->applied;
    submit_write(keeper);
}

static void write_done(struct job *job)
{
    struct timekeeper *keeper = CONTAINER_OF(job, struct timekeeper, job);
    ASSERT(keeper->server->working > 0);
    keeper->server->working--;
    keeper->is_writing = false;
    if (keeper->err == ERR_OK) {
        keeper->has_failed = false;
        write_pending(keeper);
        return;
    }
    if (!keeper->has_failed) {
        LOG_WARN(&keeper->server->log,
                 "cannot save the times of revisions, which `etcdctl get --at` uses; keys are not "
                 "affected",
                 log_str("path", keeper->path), log_error(keeper->why.text));
    }
    keeper->has_failed = true;
    keeper->failed_at = loop_now(keeper->server->loop);
}

static void read_file(struct timekeeper *keeper)
{
    struct disk *disk = keeper->server->options.env->disk;
    struct errbuf why;
    struct buf text = {0};
    enum err err = ERR_OK;
    if (!disk_exists(disk, keeper->path)) {
        return;
    }
    err = disk_read_file(disk, keeper->path, FILE_BYTES_MAX, &text, &why);
    if (err == ERR_OK) {
        keeper->size =
            timeline_read(&keeper->timeline, keeper->server->machine->cluster_id, buf_slice(&text));
    }
    if (err == ERR_OK && keeper->size > 0) {
        err = disk_open(disk, keeper->path, FILE_READ | FILE_WRITE, &keeper->file, &why);
    }
    if (err == ERR_OK && keeper->file != NULL) {
        /* Otherwise, records after a torn one would become valid again when it is overwritten. */
        err = file_truncate(keeper->file, keeper->size, &why);
    }
    if (err != ERR_OK) {
        file_close(&keeper->file);
        LOG_WARN(&keeper->server->log,
                 "cannot load the recorded times of revisions, which `etcdctl get --at` uses; keys "
                 "are not affected",
                 log_str("path", keeper->path), log_error(why.text));
    }
    buf_fini(&text);
}

/* ---- points ---------------------------------------------------------------------------------- */

static const struct timeline_point *last_point(const struct timekeeper *keeper)
{
    const struct timeline *timeline = &keeper->timeline;
    return timeline->count == 0 ? NULL : &timeline->points[timeline->count - 1];
}

static bool has_point_for_revision(const struct timekeeper *keeper)
{
    const struct timeline_point *last = last_point(keeper);
    return last != NULL && last->revision == keeper->seen_revision;
}

/* Returns the point of the revision that was seen last, given the latest confirmation. */
static struct timeline_point point_at(const struct timekeeper *keeper, int64_t ms,
                                      int64_t confirmed_ms)
{
    return (struct timeline_point){
        .ms = ms, .revision = keeper->seen_revision, .confirmed_ms = MIN(confirmed_ms, ms)};
}

/* Queues the last point for the file, unless that has been done. */
static void queue_last_point(struct timekeeper *keeper)
{
    if (keeper->is_last_unsaved) {
        keeper->is_last_unsaved = false;
        keeper->saved_at = loop_now(keeper->server->loop);
        timeline_write(*last_point(keeper), &keeper->pending);
    }
}

/* Adds a point for the last seen revision at time `ms`, and queues it for the file. A point that only extends a
 * period without writes replaces the previous one, and is queued only every QUIET_NS. */
static void add_point(struct timekeeper *keeper, int64_t ms)
{
    struct timeline *timeline = &keeper->timeline;
    struct timeline_point point = point_at(keeper, ms, keeper->confirmed_ms);
    bool is_extension = timeline_is_extension(timeline, point);
    struct timeline *former = &keeper->former_timeline;
    if (former->count > 0 && former->points[former->count - 1].revision > point.revision) {
        timeline_fini(former); /* It belongs to another store. */
    }
    /* The first point after a restore or a forced start ends the period whose writes were discarded. */
    if (timeline->discarded_from_ms != 0 && timeline->discarded_until_ms == 0) {
        timeline->discarded_until_ms = ms;
        timeline_write_discarded(timeline, &keeper->pending);
    }
    if (!is_extension) {
        queue_last_point(keeper);
    }
    timeline_add(timeline, point);
    keeper->is_last_unsaved = true;
    if (!is_extension || loop_now(keeper->server->loop) - keeper->saved_at >= QUIET_NS) {
        queue_last_point(keeper);
    }
}

/* Records the points of the last seen revision: when it was applied, and until when it was confirmed to be current. */
static void record_points(struct timekeeper *keeper)
{
    if (keeper->confirmed_ms <= 0 || keeper->seen_ms - keeper->confirmed_ms > TIMELINE_WINDOW_MS) {
        return;
    }
    if (!has_point_for_revision(keeper)) {
        add_point(keeper, keeper->seen_ms);
    }
    if (keeper->confirmed_ms >= keeper->seen_ms &&
        keeper->confirmed_ms != last_point(keeper)->confirmed_ms) {
        add_point(keeper, keeper->confirmed_ms);
    }
    write_pending(keeper);
}

static void forget_compacted(struct timekeeper *keeper)
{
    int64_t compacted = mvcc_compact_revision(keeper->server->machine->mvcc);
    if (compacted != keeper->compacted) {
        keeper->compacted = compacted;
        timeline_compact(&keeper->timeline, compacted);
    }
}

/* ---- the clock ------------------------------------------------------------------------------- */

static int64_t mono_ms(const struct timekeeper *keeper)
{
    return (int64_t)(env_now_mono(keeper->server->options.env) / NS_PER_MS);
}

/* Returns a period that begins now. A pause between reading the two clocks must not look like a step. */
static struct steady_clock sample_clock(const struct timekeeper *keeper)
{
    for (;;) {
        int64_t mono = mono_ms(keeper);
        int64_t now = now_ms(keeper);
        if (mono_ms(keeper) - mono < TIMELINE_STEP_MS) {
            return (struct steady_clock){.since_ms = now, .offset_ms = now - mono};
        }
    }
}

/* Returns true if the wall clock has not jumped between the two samples. */
static bool is_same_clock(struct steady_clock before, struct steady_clock after)
{
    int64_t step_ms = after.offset_ms - before.offset_ms;
    return step_ms >= -TIMELINE_WINDOW_MS &&
           (step_ms <= TIMELINE_WINDOW_MS || before.is_lower_bound);
}

static void warn_of_step(const struct timekeeper *keeper, int64_t step_ms)
{
    LOG_WARN(&keeper->server->log,
             "the system clock has jumped, so `etcdctl get --at` may fail or warn for earlier "
             "times; keys are not affected",
             log_i64("step-seconds", step_ms / 1000));
}

/* Handles a jump of the wall clock. If it returns to the former clock, restores the former timeline; otherwise saves
 * the timeline as the former one, and revises its points. Either way it drops all confirmations, and rewrites the
 * file. */
static void handle_clock_step(struct timekeeper *keeper, struct steady_clock clock)
{
    int64_t now = clock.since_ms;
    int64_t step_ms = clock.offset_ms - keeper->clock.offset_ms;
    warn_of_step(keeper, step_ms);
    if (keeper->former_timeline.count > 0 && is_same_clock(keeper->former_clock, clock)) {
        timeline_copy(&keeper->timeline, &keeper->former_timeline);
        timeline_fini(&keeper->former_timeline);
        timeline_resume(&keeper->timeline, now);
        timeline_compact(&keeper->timeline, keeper->compacted);
        clock.since_ms = keeper->former_clock.since_ms;
    } else {
        timeline_copy(&keeper->former_timeline, &keeper->timeline);
        keeper->former_clock = keeper->clock;
        timeline_step(&keeper->timeline, keeper->clock.since_ms, now - step_ms, now);
    }
    keeper->clock = clock;
    keeper->id++; /* Requests in flight carry times of the former clock. */
    keeper->seen_ms = now;
    keeper->confirmed_ms = keeper->index_requested_ms = 0;
    keeper->is_alone = false;
    keeper->leader_since = 0;
    keeper->is_last_unsaved = false;
    keeper->is_outdated = true;
    write_pending(keeper);
}

/* Takes the first sample of the clock. If the last stored point is in the future, the clock was set back while the
 * member was down, and the stored timeline is kept as the former one. */
static void start_clock(struct timekeeper *keeper)
{
    keeper->clock = sample_clock(keeper);
    int64_t now = keeper->clock.since_ms;
    int64_t last_ms = last_point(keeper) == NULL ? 0 : last_point(keeper)->ms;
    if (last_ms - now > TIMELINE_WINDOW_MS) {
        warn_of_step(keeper, now - last_ms);
        timeline_copy(&keeper->former_timeline, &keeper->timeline);
        keeper->former_clock =
            (struct steady_clock){.since_ms = last_ms + 1,
                                  .offset_ms = keeper->clock.offset_ms + last_ms - now,
                                  .is_lower_bound = true};
    }
    keeper->is_outdated = timeline_resume(&keeper->timeline, now);
}

/* Returns the wall clock in ms. Also handles a jump, and forgets the times that are in the future because the clock
 * was set back. */
static int64_t update_clock(struct timekeeper *keeper)
{
    struct steady_clock clock = sample_clock(keeper);
    int64_t now = clock.since_ms;
    if (!is_same_clock(keeper->clock, clock)) {
        handle_clock_step(keeper, clock);
    }
    keeper->clock.offset_ms = clock.offset_ms;
    keeper->clock_read_at = loop_now(keeper->server->loop);
    keeper->seen_ms = MIN(keeper->seen_ms, now);
    keeper->confirmed_ms = keeper->confirmed_ms <= now ? keeper->confirmed_ms : 0;
    keeper->index_requested_ms = keeper->index_requested_ms <= now ? keeper->index_requested_ms : 0;
    return now;
}

/* ---- confirmations --------------------------------------------------------------------------- */

static bool is_only_member(const struct server *server)
{
    return server->is_leader && member_set_count(server->machine->members) == 1;
}

static bool needs_no_read_index(const struct timekeeper *keeper)
{
    return keeper->is_alone || (PLANTED(times_unconfirmed) && keeper->confirmed_ms != 0 &&
                                keeper->server->leader != RAFT_NONE);
}

static void request_confirmation(struct timekeeper *keeper)
{
    struct server *server = keeper->server;
    uint8_t context[CONTEXT_LEN];
    int64_t now = update_clock(keeper);
    if (needs_no_read_index(keeper)) {
        keeper->confirmed_ms = now;
        record_points(keeper);
    } else if (server->leader != RAFT_NONE) {
        keeper->leader_since = server->leader_since;
        put_be64(context, keeper->id);
        put_be64(context + 8, (uint64_t)now);
        node_read_index(server->node, slice_of(context, sizeof(context)));
        server__kick(server);
    }
}

/* Notes that the store has reached `revision`. The first write after a quiet second gets its point immediately, and
 * later ones share one. */
static void on_new_revision(struct timekeeper *keeper, int64_t revision)
{
    int64_t now = update_clock(keeper);
    bool was_quiet = now - keeper->seen_ms >= TIMELINE_STEP_MS;
    /* On the only member, the previous revision was current until just before this turn began. */
    if (was_quiet && needs_no_read_index(keeper)) {
        keeper->confirmed_ms = now - 1 - (int64_t)(loop_turn_ns(keeper->server->loop) / NS_PER_MS);
    }
    if (was_quiet) {
        forget_compacted(keeper);
        record_points(keeper);
    }
    keeper->seen_revision = revision;
    keeper->seen_ms = now;
    keeper->confirmed_ms = needs_no_read_index(keeper) ? now : keeper->confirmed_ms;
    if (was_quiet) {
        record_points(keeper);
    }
}

/* Notes a new database or revision, and completes a confirmation whose read index has been applied (step 2). */
static void observe_store(struct timekeeper *keeper)
{
    struct server *server = keeper->server;
    const struct mvcc *mvcc = server->machine->mvcc;
    if (keeper->mvcc != mvcc) {
        /* The new database need not continue the history that was confirmed. */
        keeper->mvcc = mvcc;
        keeper->seen_revision = keeper->confirmed_ms = keeper->index_requested_ms = 0;
        keeper->is_alone = false;
        keeper->leader_since = 0;
    }
    keeper->is_alone = keeper->is_alone && is_only_member(server);
    if (mvcc_revision(mvcc) != keeper->seen_revision) {
        on_new_revision(keeper, mvcc_revision(mvcc));
    }
    if (keeper->index_requested_ms == 0 || keeper->index > server->machine->applied) {
        return;
    }
    (void)update_clock(keeper);
    if (keeper->index_requested_ms > keeper->confirmed_ms &&
        !member_status_get(server).suspects_difference) {
        keeper->confirmed_ms = keeper->index_requested_ms;
        keeper->is_alone = is_only_member(server);
        forget_compacted(keeper);
        record_points(keeper);
    }
    keeper->index_requested_ms = 0;
}

bool timekeeper_read_index(struct server *server, raft_index index, struct slice context)
{
    struct timekeeper *keeper = server->tasks->timekeeper;
    if (context.len != CONTEXT_LEN) {
        return false;
    }
    /* Ignore the response while an earlier index is awaited, which is lower and will be reached first. */
    if (keeper != NULL && !server->is_stopping && get_be64(context.data) == keeper->id &&
        keeper->index_requested_ms == 0) {
        int64_t ms = (int64_t)get_be64(context.data + 8);
        keeper->index = index;
        keeper->index_requested_ms = MAX(ms, 0);
        observe_store(keeper);
    }
    return true;
}

static void timekeeper_on_second(struct timer *timer)
{
    struct timekeeper *keeper = CONTAINER_OF(timer, struct timekeeper, timer);
    (void)update_clock(keeper);
    forget_compacted(keeper);
    record_points(keeper);
    request_confirmation(keeper);
}

static void turn(struct server *server)
{
    struct timekeeper *keeper = server->tasks->timekeeper;
    if (keeper == NULL) {
        return;
    }
    submit_write(keeper);
    if (server->is_stopping) {
        return;
    }
    if (loop_now(server->loop) - keeper->clock_read_at >= CLOCK_CHECK_NS) {
        (void)update_clock(keeper);
    }
    observe_store(keeper);
    /* Request a confirmation at once from a new leader. */
    if (!keeper->is_alone && keeper->leader_since != server->leader_since) {
        request_confirmation(keeper);
    }
    /* An idle single member is not woken up every second. */
    mono_ns now = loop_now(server->loop);
    if (!timer_running(&keeper->timer) && (!keeper->is_alone || !has_point_for_revision(keeper) ||
                                           now - keeper->saved_at >= QUIET_NS)) {
        int64_t wait_ms = CONFIRM_EVERY_MS - now_ms(keeper) % CONFIRM_EVERY_MS;
        mono_ns from = env_now_mono(server->options.env);
        timer_start(server->loop, &keeper->timer, from + (uint64_t)wait_ms * NS_PER_MS);
    }
}

/* ---- responses ------------------------------------------------------------------------------- */

/* Returns the earliest known time at which an uncompacted revision was current. */
static int64_t earliest(const struct timekeeper *keeper, int64_t compacted)
{
    const struct timeline *timeline = &keeper->timeline;
    for (size_t i = 0; i < timeline->count; i++) {
        if (timeline->points[i].revision >= compacted) {
            return timeline->points[i].ms;
        }
    }
    return now_ms(keeper);
}

static void append_point(Etcdcpb__PointsResponse *out, struct timeline_point point)
{
    out->times[out->n_times++] = point.ms;
    out->revisions[out->n_revisions++] = point.revision;
    out->confirmed[out->n_confirmed++] = point.confirmed_ms;
}

/* Appends a point for the present, preceded by one for when the current revision was applied if the timeline lacks
 * it. The request has waited for a read index, so it confirms that revision as of its arrival. */
static void append_present(const struct timekeeper *keeper, const struct server_request *request,
                           Etcdcpb__PointsResponse *out)
{
    const struct timeline_point *last = last_point(keeper);
    uint64_t age_ns = env_now_mono(keeper->server->options.env) - request->started;
    int64_t confirmed_ms = out->now - (int64_t)(age_ns / NS_PER_MS);
    struct timeline_point present = point_at(keeper, out->now, confirmed_ms);
    present.revision = out->header->revision;
    if (present.revision == keeper->seen_revision && !has_point_for_revision(keeper) &&
        keeper->seen_ms < out->now && (last == NULL || last->ms < keeper->seen_ms)) {
        append_point(out, point_at(keeper, keeper->seen_ms, confirmed_ms));
    }
    append_point(out, present);
}

void server__times(struct server *server, struct server_request *request)
{
    const Etcdcpb__PointsRequest *message = request->message;
    struct timekeeper *keeper = server->tasks->timekeeper;
    int64_t now = update_clock(keeper);
    const struct timeline *timeline = &keeper->timeline;
    struct arena *arena = request->arena;
    struct reply_header header = apply_header(server->machine->apply);
    Etcdcpb__PointsResponse *out = pb_new(arena, &etcdcpb__points_response__descriptor);
    size_t limit = message->limit > 0 && message->limit < POINTS_PER_REPLY ? (size_t)message->limit
                                                                           : POINTS_PER_REPLY;
    size_t from = message->time > 0 ? timeline_at(timeline, message->time)
                                    : timeline_below(timeline, message->revision);
    size_t count = timeline->count - from;
    out->more = count >= limit;
    count = out->more ? limit : count;
    out->header = pb_new(arena, &etcdserverpb__response_header__descriptor);
    out->header->cluster_id = header.cluster_id;
    out->header->member_id = header.member_id;
    out->header->revision = header.revision;
    out->header->raft_term = header.raft_term;
    int64_t compacted = mvcc_compact_revision(server->machine->mvcc);
    out->compact_revision = MAX(compacted, 0);
    out->earliest = earliest(keeper, compacted);
    out->now = now;
    if (timeline->discarded_from_ms != 0) {
        out->discarded_from = timeline->discarded_from_ms;
        out->discarded_until =
            timeline->discarded_until_ms != 0 ? timeline->discarded_until_ms : out->now;
    }
    out->times = arena_alloc(arena, (count + 2) * sizeof(int64_t));
    out->revisions = arena_alloc(arena, (count + 2) * sizeof(int64_t));
    out->confirmed = arena_alloc(arena, (count + 2) * sizeof(int64_t));
    for (size_t i = 0; i < count; i++) {
        append_point(out, timeline->points[from + i]);
    }
    if (!out->more) {
        append_present(keeper, request, out);
    }
    request->reply = pb_encode_arena(out, arena);
    server__finish(server, request, STATUS_OK);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

/* After a forced new cluster, marks the period since the last confirmation as discarded, as after a restore: the
 * former members may have accepted writes that this one never received. */
static void discard_outage(struct timekeeper *keeper)
{
    struct timeline *timeline = &keeper->timeline;
    if (timeline->count == 0 ||
        (timeline->discarded_from_ms != 0 && timeline->discarded_until_ms == 0)) {
        return;
    }
    timeline_begin_discarded(timeline);
    file_close(&keeper->file);
    timeline_write_discarded(timeline, &keeper->pending);
    write_pending(keeper);
}

static void start(struct server *server)
{
    struct timekeeper *keeper = BACKGROUND_NEW(server, struct timekeeper);
    const char *dir = config_member_dir(server->config);
    keeper->server = server;
    keeper->path = side_file_path(dir, SIDE_FILE_TIMES);
    keeper->job = (struct job){.run = write_run, .done = write_done};
    keeper->id = id_generator_next(&server->ids);
    timer_init(&keeper->timer, timekeeper_on_second);
    read_file(keeper);
    server->tasks->timekeeper = keeper;
    if (member_status_get(server).began_forced) {
        discard_outage(keeper);
    }
    start_clock(keeper);
}

static void stop(struct server *server)
{
    struct timekeeper *keeper = server->tasks->timekeeper;
    timer_stop(server->loop, &keeper->timer);
    int64_t now = update_clock(keeper);
    keeper->confirmed_ms = keeper->is_alone ? now : keeper->confirmed_ms;
    record_points(keeper);
    queue_last_point(keeper);
    write_pending(keeper);
}

static void timekeeper_close(struct server *server)
{
    struct timekeeper *keeper = server->tasks->timekeeper;
    if (keeper == NULL) {
        return;
    }
    ASSERT(!keeper->is_writing);
    file_close(&keeper->file);
    timeline_fini(&keeper->timeline);
    timeline_fini(&keeper->former_timeline);
    buf_fini(&keeper->pending);
    buf_fini(&keeper->writing);
    mem_free(keeper->path);
}

const struct background_task timekeeper_task = {
    .start = start, .turn = turn, .stop = stop, .close = timekeeper_close};
