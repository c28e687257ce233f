/* Appending.
 *
 *   loop thread                          the wal's executor (one thread)
 *   wal_append: queue
 *   go_on: wait for company (group_commit.h), or
 *   start: queue -> job, submit  ----->  encode, pwrite, fdatasync, perhaps cut
 *   done: next job, then done()s <-----
 *
 * Invariants:
 *  1. At most one job is in flight. While it is, only the job touches `tail`; the loop owns
 *     everything else, including the files of all segments but the last.
 *  2. What a job writes follows directly on what the one before wrote: offset and checksum chain
 *     live in `tail`.
 *  3. Beyond tail.offset the last segment holds only zeros.
 *  4. A segment gets its name only when its first records are durable, and then the directory is
 *     synced before anything is acknowledged out of it.
 *  5. Nothing is written beyond tail.room, up to which the file is allocated: a full disk is met
 *     where the file is made or grown, and never by a write or a sync, which could not be undone.
 *  6. Without a next segment there is no cut: the last one grows, and the log says that it is short
 *     of space (server/background/space/space.c).
 *
 * Encoding happens on the executor, so that a batch costs the loop one submit. */
#include "storage/wal/wal_log.h"

#include "base/mem.h"
#include "storage/wal/wal_release.h"

/* ---- the next segment -------------------------------------------------------------------- */

static void spare_run(struct job *base)
{
    struct wal__spare *spare = CONTAINER_OF(base, struct wal__spare, job);
    uint64_t bytes = spare->bytes;
    do {
        spare->err = wal__make_segment(spare->disk, spare->path, bytes, &spare->file, NULL);
        spare->bytes = bytes;
        bytes /= 2;
    } while (spare->err == ERR_NOSPACE && bytes >= spare->bytes_min);
    if (spare->err != ERR_OK) {
        spare->file = NULL;
    }
}

/* Is the segment so full that the next one has to be there soon? */
static bool is_half_full(const struct wal *wal)
{
    uint64_t ahead = wal->tail.offset + wal->segment_bytes / 2;
    return ahead >= wal->segment_bytes || ahead >= wal->tail.room;
}

/* Room that the last segment still has is told from the one that is missing. The job must not be
 * running: the tail is looked at. */
static void tell_space(struct wal *wal)
{
    uint64_t reserve = wal->segment_bytes / WAL_RESERVE_PART;
    enum wal_space space = WAL_SPACE_OK;
    ASSERT(!wal->is_running);
    wal->is_blocked = wal->is_blocked && wal->is_short && wal->spare == NULL;
    if (wal->is_short && wal->spare == NULL) {
        bool is_out = wal->is_blocked || wal->tail.offset + reserve > wal->tail.room;
        space = is_out ? WAL_SPACE_OUT : is_half_full(wal) ? WAL_SPACE_LOW : WAL_SPACE_TIGHT;
    }
    if (space != wal->space) {
        wal->space = space;
        if (wal->space_changed != NULL) {
            wal->space_changed(space, wal->ctx);
        }
    }
}

static void spare_done(struct job *base)
{
    struct wal__spare *spare = CONTAINER_OF(base, struct wal__spare, job);
    if (spare->wal != NULL) {
        struct wal *wal = spare->wal;
        ASSERT(wal->spare == NULL);
        wal->spare = spare->file;
        wal->spare_bytes = spare->file != NULL ? spare->bytes : 0;
        wal->is_doubtful = spare->file != NULL && spare->bytes < wal->segment_bytes;
        wal->preparing = NULL;
        wal->is_short = spare->err == ERR_NOSPACE;
        if (!wal->is_running) { /* else it is told with the job */
            tell_space(wal);
        }
    } else {
        file_close(&spare->file);
    }
    mem_free(spare->path);
    mem_free(spare);
}

static void prepare_spare(struct wal *wal)
{
    if (wal->env->pool == NULL || wal->preparing != NULL || wal->spare != NULL) {
        return;
    }
    struct wal__spare *spare = NEW(struct wal__spare);
    spare->job.run = spare_run;
    spare->job.done = spare_done;
    spare->wal = wal;
    spare->disk = wal->env->disk;
    spare->bytes = wal->segment_bytes;
    /* Old segments that a snapshot makes needless give space back; the first has none before it.
     * Once it is used up, though, a short segment is the only way to accept deletes again. */
    bool is_first = wal->segments[wal->segment_count - 1].segment.seq == 0;
    bool must_be_whole = is_first && wal->space != WAL_SPACE_OUT;
    spare->bytes_min = must_be_whole ? wal->segment_bytes : wal->segment_bytes / WAL_KEPT_PART;
    spare->path = mem_printf("%s/%u.tmp", wal->dir, wal->spare_seq++ % 2);
    wal->preparing = spare;
    executor_submit(wal->env->pool, &spare->job);
}

/* Prepares the next segment. From the second segment on the log holds the next one from the start,
 * as etcd's does: otherwise the database would take the space in which the log has to go on. The
 * first one waits until it is half full. A full disk is asked again by wal_retry(). */
static void prepare_soon(struct wal *wal)
{
    ASSERT(!wal->is_running);
    if (!wal->is_short && (wal->tail.segment.seq > 0 || is_half_full(wal))) {
        prepare_spare(wal);
    }
}

bool wal_is_on_small_system(const struct wal *wal)
{
    return wal->is_on_small_system;
}

void wal_retry(struct wal *wal)
{
    ASSERT(wal->magic == WAL_MAGIC);
    if (wal->is_short) {
        prepare_spare(wal);
    }
}

/* ---- admission --------------------------------------------------------------------------- */

static uint64_t bytes_of_entries(const struct raft_entry *entries, size_t count)
{
    uint64_t bytes = count * WAL_RECORD_BYTES_SMALL;
    for (size_t i = 0; i < count; i++) {
        bytes += raft_payload_slice(entries[i].payload).len;
    }
    return bytes;
}

bool wal_is_rationed(const struct wal *wal)
{
    return wal->is_short || wal->is_doubtful;
}

/* Returns true if at least `1 / part` of a segment stays unused. */
static bool leaves(const struct wal *wal, uint64_t planned_bytes, unsigned part)
{
    return !wal_is_rationed(wal) ||
           wal->pending_bytes + planned_bytes + wal->segment_bytes / part <=
               wal->tail_bytes + wal->spare_bytes;
}

void wal_prepare(struct wal *wal)
{
    if (wal->is_doubtful && !wal->is_running) {
        prepare_spare(wal);
    }
}

size_t wal_admit(struct wal *wal, const struct raft_entry *entries, size_t count, bool uses_reserve,
                 uint64_t *planned_bytes)
{
    ASSERT(count > 0);
    size_t taken = 0;
    while (taken < count && (uses_reserve || leaves(wal, *planned_bytes, WAL_RESERVE_PART)) &&
           leaves(wal, *planned_bytes + bytes_of_entries(&entries[taken], 1), WAL_VOTES_PART)) {
        *planned_bytes += bytes_of_entries(&entries[taken++], 1);
    }
    if (*planned_bytes > 0 || !wal_is_idle(wal)) {
        return taken;
    }
    if (wal->spare != NULL) {
        /* The entry exceeds a short segment, which no retry would enlarge. The file has to grow. */
        *planned_bytes = bytes_of_entries(entries, 1);
        return 1;
    }
    if (wal->is_short) {
        wal->is_blocked = true;
        tell_space(wal);
    } else {
        prepare_spare(wal);
    }
    return 0;
}

/* ---- on the loop ------------------------------------------------------------------------- */

void wal__segments_add(struct wal *wal, struct wal__open_segment segment)
{
    *ARRAY_PUSH(wal->segments, wal->segment_count, wal->segment_cap) = segment;
}

static void start(struct wal *wal)
{
    ASSERT(!wal->is_running);
    ASSERT(!list_empty(&wal->queue) || wal->job.release_bytes > 0);
    struct wal_job *job = &wal->job;
    list_splice(&job->writes, &wal->queue);
    job->entry_count = wal->queued;
    if (wal->loop != NULL) {
        timer_stop(wal->loop, &wal->gathered);
    }
    wal->queued = 0;
    job->spare = wal->spare;
    wal->spare = NULL;
    wal->is_running = true;
    executor_submit(wal->executor, &job->job);
}

void wal_give_back(struct wal *wal, uint64_t bytes)
{
    ASSERT(wal->magic == WAL_MAGIC);
    if (wal_is_idle(wal) && wal->preparing == NULL) {
        wal->job.release_bytes = bytes;
        start(wal);
    }
}

void wal_gather(struct wal *wal, bool may_wait)
{
    wal->is_eager = !may_wait;
}

/* Something queues and nothing is in flight. */
static void go_on(struct wal *wal)
{
    mono_ns until = wal->loop == NULL || wal->is_eager
                        ? 0
                        : group_commit_wait(&wal->gather, env_now_mono(wal->env), wal->queued);
    if (until == 0) {
        start(wal);
    } else if (!timer_running(&wal->gathered)) {
        wal->stats.gathers++;
        timer_start(wal->loop, &wal->gathered, until);
    }
}

static void gathered(struct timer *timer)
{
    start(CONTAINER_OF(timer, struct wal, gathered));
}

static void note_synced_point(struct wal *wal)
{
    const struct wal__open_tail *tail = &wal->tail;
    ASSERT(tail->out.len == 0);
    if (!tail->is_dirty) {
        wal->synced_point = (struct wal_point){
            .segment = tail->segment.seq, .offset = tail->offset, .crc = tail->crc};
    }
}

struct wal_point wal_synced_point(const struct wal *wal)
{
    return wal->synced_point;
}

/* Takes over what the job did and forgets it; *finished gets its writes. */
static void collect(struct wal *wal, struct list *finished)
{
    struct wal_job *job = &wal->job;
    for (size_t i = 0; i < job->cut_count; i++) {
        wal__segments_add(wal, job->cuts[i]);
    }
    wal->stats.cuts += job->cut_count;
    wal->stats.cuts_unprepared += job->unprepared_count;
    if (job->is_short || job->cut_count > 0) {
        wal->is_short = job->is_short;
    }
    job->is_short = false;
    job->release_bytes = 0;
    wal->stats.bytes += job->bytes;
    wal->stats.syncs += job->sync_count;
    if (job->spare != NULL) { /* not used; else one may have come meanwhile */
        ASSERT(wal->spare == NULL);
        wal->spare = job->spare;
        job->spare = NULL;
    }
    wal->spare_bytes = wal->spare != NULL ? wal->spare_bytes : 0;
    wal->tail_bytes = wal->tail.room - wal->tail.offset;
    note_synced_point(wal);
    LIST_FOR_EACH (&job->writes, node) {
        const struct wal_write *write = CONTAINER_OF(node, struct wal_write, link);
        wal->pending_bytes -= bytes_of_entries(write->entries, write->entry_count);
    }
    mem_free(job->cuts);
    job->cuts = NULL;
    job->cut_count = 0;
    job->unprepared_count = 0;
    list_splice(finished, &job->writes);
    wal->is_running = false;
}

static void done(struct job *base)
{
    struct wal *wal = CONTAINER_OF(base, struct wal, job.job);
    struct wal_job *job = &wal->job;
    struct list finished;
    list_init(&finished);
    uint64_t sync_ns = job->sync_ns;
    uint64_t bytes = job->bytes;
    size_t sync_count = job->sync_count;
    if (wal->loop != NULL && sync_count == 1) {
        group_commit_synced(&wal->gather, env_now_mono(wal->env), sync_ns, job->entry_count,
                            wal->queued);
    }
    collect(wal, &finished);
    wal->stats.write_ns = job->write_ns;
    job->write_ns = 0;
    job->sync_ns = 0;
    job->bytes = 0;
    job->sync_count = 0;
    prepare_soon(wal);
    tell_space(wal);
    if (!list_empty(&wal->queue)) { /* the disk first, then those who waited for it */
        go_on(wal);
    }
    if (wal->synced != NULL && sync_count > 0) {
        wal->synced(sync_ns, bytes, wal->ctx);
    }
    for (struct list *node = list_pop(&finished); node != NULL; node = list_pop(&finished)) {
        struct wal_write *write = CONTAINER_OF(node, struct wal_write, link);
        wal->stats.appends++;
        write->done(write);
    }
}

void wal_append(struct wal *wal, struct wal_write *write)
{
    ASSERT(wal->magic == WAL_MAGIC);
    ASSERT(write->done != NULL);
    ASSERT(write->entry_count == 0 || write->entries != NULL);
    SLOW_ASSERT(write->snapshot == NULL || write->snapshot->index > 0);
    list_add_tail(&wal->queue, &write->link);
    wal->queued += write->entry_count;
    wal->pending_bytes += bytes_of_entries(write->entries, write->entry_count);
    if (wal->has_deferred && !write->has_hard_state) { /* else it brings a newer one */
        write->has_hard_state = true;
        write->hard_state = wal->deferred;
    }
    wal->has_deferred = false;
    if (wal->gather.awaited > 0) {
        group_commit_arrived(&wal->gather, env_now_mono(wal->env), write->entry_count);
    }
    if (!wal->is_running) {
        go_on(wal);
    }
}

void wal_defer_state(struct wal *wal, const struct raft_hard_state *state)
{
    ASSERT(wal->magic == WAL_MAGIC);
    wal->has_deferred = true;
    wal->deferred = *state;
}

struct released_segment {
    struct job job;
    struct wal *wal;
    struct file *file;
};

static void release_run(struct job *job)
{
    file_close(&CONTAINER_OF(job, struct released_segment, job)->file);
}

static void release_done(struct job *job)
{
    struct released_segment *segment = CONTAINER_OF(job, struct released_segment, job);
    segment->wal->closing_count--;
    mem_free(segment);
}

bool wal_is_releasing(const struct wal *wal)
{
    return wal->closing_count > 0;
}

void wal_release_to(struct wal *wal, raft_index index)
{
    /* Searches backwards, as wal__select() does: the first indexes are not sorted. */
    size_t released = wal->segment_count - 1;
    while (released > 0 && wal->segments[released].segment.first >= index) {
        released--;
    }
    for (size_t i = 0; i < released; i++) {
        struct released_segment *segment = NEW(struct released_segment);
        segment->job = (struct job){.run = release_run, .done = release_done};
        segment->wal = wal;
        segment->file = wal->segments[i].file;
        executor_submit(wal->executor, &segment->job);
    }
    wal->closing_count += released;
    wal->segment_count -= released;
    memmove(wal->segments, wal->segments + released, wal->segment_count * sizeof(wal->segments[0]));
}

/* ---- opening and closing ----------------------------------------------------------------- */

static void free_wal(struct wal *wal)
{
    for (size_t i = 0; i < wal->segment_count; i++) {
        file_close(&wal->segments[i].file);
    }
    file_close(&wal->spare);
    if (wal->preparing != NULL) {
        wal->preparing->wal = NULL;
    }
    mem_free(wal->segments);
    mem_free(wal->dir);
    buf_fini(&wal->metadata);
    buf_fini(&wal->tail.out);
    wal->magic = 0;
    mem_free(wal);
}

FALLIBLE wal_open(const struct wal_config *config, struct wal_position start_at, struct wal **out,
                  struct wal_contents *contents_out, struct errbuf *why)
{
    struct wal *wal = NEW(struct wal);
    struct wal_contents contents = {0};
    wal->magic = WAL_MAGIC;
    wal->env = config->env;
    wal->dir = mem_strdup(config->dir);
    wal->segment_bytes = config->segment_bytes == 0 ? WAL_SEGMENT_BYTES : config->segment_bytes;
    wal->unsafe_no_fsync = config->unsafe_no_fsync;
    wal->synced = config->synced;
    wal->space_changed = config->space_changed;
    wal->ctx = config->ctx;
    wal->loop = config->loop;
    timer_init(&wal->gathered, gathered);
    group_commit_init(&wal->gather);
    list_init(&wal->queue);
    list_init(&wal->job.writes);
    list_init(&wal->job.job.link);
    wal->job.job.run = wal__run;
    wal->job.job.done = done;
    enum err err = wal__open_log(wal, start_at, config->least_index, &contents, why);
    if (err != ERR_OK) {
        free_wal(wal);
        return err;
    }
    wal->tail_bytes = wal->tail.room - wal->tail.offset;
    note_synced_point(wal);
    wal->is_doubtful = wal->env->pool != NULL && is_half_full(wal);
    wal->executor = env_executor_new(wal->env, "wal", 1);
    wal_check(wal);
    *out = wal;
    *contents_out = contents;
    return ERR_OK;
}

void wal_close(struct wal **wal_at)
{
    struct wal *wal = *wal_at;
    if (wal == NULL) {
        return;
    }
    ASSERT(wal->magic == WAL_MAGIC);
    ASSERT(wal_is_idle(wal));
    executor_close(&wal->executor);
    if (wal->has_deferred && wal->tail.offset + WAL_RECORD_BYTES_SMALL <= wal->tail.room) {
        wal__write_state(wal, &wal->deferred);
        wal__flush(wal);
    }
    wal__sync_tail(wal);
    free_wal(wal);
    *wal_at = NULL;
}

/* ---- observers --------------------------------------------------------------------------- */

void wal_stats(const struct wal *wal, struct wal_stats *out)
{
    *out = wal->stats;
}

uint64_t wal_segment_bytes(const struct wal *wal)
{
    return wal->segment_bytes;
}

size_t wal_segment_count(const struct wal *wal)
{
    return wal->segment_count;
}

bool wal_is_idle(const struct wal *wal)
{
    return !wal->is_running && list_empty(&wal->queue);
}

uint64_t wal__tail_offset(const struct wal *wal)
{
    ASSERT(wal_is_idle(wal));
    return wal->tail.offset;
}

void wal_check(const struct wal *wal)
{
    ASSERT(wal->magic == WAL_MAGIC);
    ASSERT(wal->segment_count > 0);
    for (size_t i = 1; i < wal->segment_count; i++) {
        const struct wal__segment *before = &wal->segments[i - 1].segment;
        ASSERT(wal->segments[i].segment.seq == before->seq + 1);
    }
    if (!wal->is_running) {
        ASSERT(wal->tail.offset <= wal->tail.room);
        ASSERT(list_empty(&wal->queue) || timer_running(&wal->gathered));
        ASSERT(list_empty(&wal->job.writes));
        ASSERT(wal->tail.file == wal->segments[wal->segment_count - 1].file);
        ASSERT(wal->tail.out.len == 0);
    }
}
