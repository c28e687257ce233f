/* Notes which revision was current when, for clients that ask for the state as of a time.
 *
 * Each member keeps its own notes, by its own clock, in memory and in the file member/times
 * (docs/formats/times.md). They are no part of the replicated data. While something is written, one
 * point a second is noted (state/timeline.h); a Put itself costs one comparison a turn.
 *
 * A point says that the member had all that the cluster had committed. After a start, the loss of a
 * leader or the arrival of another member's database, nothing is noted until a read index has
 * confirmed that the member is up to date. What was written meanwhile has no known time.
 *
 * The file is a log of points. It is written anew once half of it is compacted or thinned out, and
 * after a failure. It is not synced: after a power cut its end may be missing, which a start finds
 * out by the checksums and by the revision that the store has reached.
 *
 * Threads:   loop thread; the file is written on the pool, where server->working counts it.
 * Failure:   points that cannot be written are kept in memory; the first failure is logged. */
#include "server/background/duties.h"

#include "codec/proto/pb.h"
#include "state/timeline.h"

#include "etcdc.pb-c.h"

#define FILE_BYTES_MAX ((size_t)64 << 20)
/* A file of fewer records is not worth being written anew. */
#define RECORDS_MIN 4096
#define POINTS_PER_REPLY 10000
#define RETRY_NS NS_PER_SEC
/* Distance of points while nothing is written: a crash makes so much unknown at most. */
#define QUIET_NS (60 * NS_PER_SEC)
/* After a failure the whole file is written: on a full disk not with each point. */
#define FAILURE_NS (60 * NS_PER_SEC)

struct timekeeper {
    struct server *server;
    struct timeline timeline;
    struct timer timer; /* runs for a second after a point: what changes meanwhile waits for it */
    mono_ns noted_at;   /* when the last point was noted */
    int64_t seen;       /* the revision in the last turn */
    const struct mvcc *mvcc; /* whose revision that was */
    int64_t compacted;       /* up to here points are forgotten */

    /* Whether the member has all that is committed. */
    bool is_current;
    bool is_asking;
    mono_ns asked_at;
    mono_ns leader_since; /* under which it was found out */
    struct arena arena;
    struct server_request request;

    /* The file. */
    char *path;
    char *temporary;
    struct file *file;  /* NULL: it has to be written anew */
    uint64_t size;      /* of its good part */
    struct buf pending; /* not on its way yet */
    bool is_writing;
    bool has_failed;
    mono_ns failed_at;
    struct job job; /* what follows belongs to it while it runs */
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
    TRY(disk_write_file(disk, keeper->temporary, buf_slice(&keeper->writing), why));
    TRY(disk_rename(disk, keeper->temporary, keeper->path, why));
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
        enum err ignored = disk_unlink(keeper->server->options.env->disk, keeper->temporary, NULL);
        UNUSED(ignored);
        file_close(&keeper->file);
    }
}

/* Puts all points into `out`. */
static void write_all(const struct timekeeper *keeper, struct buf *out)
{
    const struct timeline *timeline = &keeper->timeline;
    buf_reset(out);
    timeline_write_head(keeper->server->machine->cluster_id, out);
    for (size_t i = 0; i < timeline->count; i++) {
        timeline_write(timeline->points[i], out);
    }
    timeline_write_discarded(timeline, out);
}

static void write_pending(struct timekeeper *keeper)
{
    if (keeper->is_writing || keeper->pending.len == 0) {
        return;
    }
    if (keeper->has_failed && loop_now(keeper->server->loop) - keeper->failed_at < FAILURE_NS) {
        buf_reset(&keeper->pending); /* the timeline has these points */
        return;
    }
    uint64_t records = keeper->size / TIMELINE_RECORD_LEN;
    keeper->is_rewrite =
        keeper->file == NULL || records > 2 * (uint64_t)keeper->timeline.count + RECORDS_MIN;
    buf_reset(&keeper->writing);
    if (keeper->is_rewrite) {
        write_all(keeper, &keeper->writing);
    } else {
        buf_append_slice(&keeper->writing, buf_slice(&keeper->pending));
    }
    buf_reset(&keeper->pending);
    keeper->is_writing = true;
    keeper->server->working++;
    executor_submit(keeper->server->options.env->pool, &keeper->job);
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
        /* Records behind a torn one would come to life when it is written over. */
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

static void note(struct timekeeper *keeper, int64_t ms, int64_t revision)
{
    struct timeline_point point = {.ms = ms, .revision = revision};
    keeper->noted_at = loop_now(keeper->server->loop);
    if (keeper->timeline.discarded_from_ms != 0 && keeper->timeline.discarded_until_ms == 0) {
        keeper->timeline.discarded_until_ms = ms;
        timeline_write_discarded(&keeper->timeline, &keeper->pending);
    }
    timeline_add(&keeper->timeline, point);
    timeline_write(point, &keeper->pending);
}

static const struct timeline_point *last_of(const struct timekeeper *keeper)
{
    const struct timeline *timeline = &keeper->timeline;
    return timeline->count == 0 ? NULL : &timeline->points[timeline->count - 1];
}

static void forget_compacted(struct timekeeper *keeper)
{
    int64_t compacted = mvcc_compact_revision(keeper->server->machine->mvcc);
    if (compacted != keeper->compacted) {
        keeper->compacted = compacted;
        timeline_compact(&keeper->timeline, compacted);
    }
}

static void wait_a_second(struct timekeeper *keeper)
{
    struct loop *loop = keeper->server->loop;
    timer_start(loop, &keeper->timer, loop_now(loop) + TIMELINE_STEP_MS * NS_PER_MS);
}

static void on_second(struct timer *timer)
{
    struct timekeeper *keeper = CONTAINER_OF(timer, struct timekeeper, timer);
    const struct timeline_point *last = last_of(keeper);
    forget_compacted(keeper);
    if (keeper->is_current && (last == NULL || last->revision != keeper->seen)) {
        note(keeper, now_ms(keeper), keeper->seen);
        wait_a_second(keeper);
        write_pending(keeper);
    }
}

/* Notes the first change after a quiet time with two points: the old revision until it came, and the
 * new one. */
static void note_change(struct timekeeper *keeper, int64_t revision)
{
    const struct timeline_point *last = last_of(keeper);
    int64_t now = now_ms(keeper);
    int64_t before = now - 1 - (int64_t)(loop_turn_ns(keeper->server->loop) / NS_PER_MS);
    if (last == NULL || before - last->ms > TIMELINE_STEP_MS) {
        note(keeper, before, keeper->seen);
    }
    note(keeper, now, revision);
    wait_a_second(keeper);
    write_pending(keeper);
}

/* ---- is the member up to date? --------------------------------------------------------------- */

static void on_confirmed(struct server_request *request)
{
    struct timekeeper *keeper = CONTAINER_OF(request, struct timekeeper, request);
    struct server *server = keeper->server;
    keeper->is_asking = false;
    arena_reset(&keeper->arena);
    if (request->status != STATUS_OK || server->is_stopping ||
        server->leader_since != keeper->leader_since) {
        return;
    }
    keeper->is_current = true;
    keeper->mvcc = server->machine->mvcc;
    keeper->seen = mvcc_revision(keeper->mvcc);
    forget_compacted(keeper);
    note(keeper, now_ms(keeper), keeper->seen);
    write_pending(keeper);
}

static void ask(struct timekeeper *keeper)
{
    struct server *server = keeper->server;
    mono_ns now = loop_now(server->loop);
    if (keeper->is_asking || server->leader == RAFT_NONE ||
        (keeper->asked_at != 0 && now - keeper->asked_at < RETRY_NS &&
         keeper->leader_since == server->leader_since)) {
        return;
    }
    keeper->is_asking = true;
    keeper->asked_at = now;
    keeper->leader_since = server->leader_since;
    keeper->request = (struct server_request){
        .who = {.is_member = true},
        .kind = REQUEST_AUTH_STATUS,
        .message = pb_new(&keeper->arena, &etcdserverpb__auth_status_request__descriptor),
        .arena = &keeper->arena,
        .started = now,
        .done = on_confirmed,
    };
    server_submit(server, &keeper->request);
}

/* Notes until when this member was up to date for sure. A leader that is cut off steps down after an
 * election timeout, and a follower without a leader notices it after up to two. */
static void note_lost(struct timekeeper *keeper)
{
    const struct timeline_point *last = last_of(keeper);
    int64_t ms = now_ms(keeper) - 2 * (int64_t)(server__election_ns(keeper->server) / NS_PER_MS);
    if (last != NULL && last->revision == keeper->seen && last->ms < ms) {
        note(keeper, ms, keeper->seen);
    }
}

static void turn(struct server *server)
{
    struct timekeeper *keeper = server->duties->timekeeper;
    if (keeper == NULL || server->is_stopping) {
        return;
    }
    const struct mvcc *mvcc = server->machine->mvcc;
    if (keeper->is_current && keeper->mvcc != mvcc) {
        keeper->is_current = false; /* another member's database */
    } else if (keeper->is_current &&
               (server->leader == RAFT_NONE || server->leader_since != keeper->leader_since)) {
        note_lost(keeper);
        keeper->is_current = false;
    }
    if (!keeper->is_current) {
        ask(keeper);
        return;
    }
    int64_t revision = mvcc_revision(mvcc);
    if (revision != keeper->seen) {
        if (!timer_running(&keeper->timer)) {
            note_change(keeper, revision);
        }
        keeper->seen = revision;
    } else if (loop_now(server->loop) - keeper->noted_at >= QUIET_NS) {
        note(keeper, now_ms(keeper), revision);
        write_pending(keeper);
    }
}

/* ---- answers --------------------------------------------------------------------------------- */

/* When the first revision that can be read was current, as far as it is known. */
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

void server__times(struct server *server, struct server_request *request)
{
    const Etcdcpb__PointsRequest *message = request->message;
    const struct timekeeper *keeper = server->duties->timekeeper;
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
    out->compact_revision = compacted > 0 ? compacted : 0;
    out->earliest = earliest(keeper, compacted);
    out->now = now_ms(keeper);
    if (timeline->discarded_from_ms != 0) {
        out->discarded_from = timeline->discarded_from_ms;
        out->discarded_until =
            timeline->discarded_until_ms != 0 ? timeline->discarded_until_ms : out->now;
    }
    out->times = arena_alloc(arena, (count + 1) * sizeof(int64_t));
    out->revisions = arena_alloc(arena, (count + 1) * sizeof(int64_t));
    for (size_t i = 0; i < count; i++) {
        out->times[i] = timeline->points[from + i].ms;
        out->revisions[i] = timeline->points[from + i].revision;
    }
    if (!out->more) {
        out->times[count] = out->now;
        out->revisions[count++] = header.revision;
    }
    out->n_times = out->n_revisions = count;
    request->reply = pb_encode_arena(out, arena);
    server__finish(server, request, STATUS_OK);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void start(struct server *server)
{
    struct timekeeper *keeper = NEW(struct timekeeper);
    const char *folder = config_member_dir(server->config);
    keeper->server = server;
    keeper->path = mem_printf("%s/times", folder);
    keeper->temporary = mem_printf("%s/times.tmp", folder);
    keeper->job = (struct job){.run = write_run, .done = write_done};
    arena_init(&keeper->arena);
    timer_init(&keeper->timer, on_second);
    read_file(keeper);
    server->duties->timekeeper = keeper;
}

static void stop(struct server *server)
{
    struct timekeeper *keeper = server->duties->timekeeper;
    timer_stop(server->loop, &keeper->timer);
    if (keeper->is_current) {
        note(keeper, now_ms(keeper), keeper->seen);
        write_pending(keeper);
    }
}

static void free_timekeeper(struct server *server)
{
    struct timekeeper *keeper = server->duties->timekeeper;
    if (keeper == NULL) {
        return;
    }
    ASSERT(!keeper->is_writing);
    file_close(&keeper->file);
    timeline_fini(&keeper->timeline);
    buf_fini(&keeper->pending);
    buf_fini(&keeper->writing);
    arena_fini(&keeper->arena);
    mem_free(keeper->path);
    mem_free(keeper->temporary);
    mem_free(keeper);
    server->duties->timekeeper = NULL;
}

const struct duty timekeeper_duty = {
    .start = start, .turn = turn, .stop = stop, .free = free_timekeeper};
