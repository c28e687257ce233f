/* The job that runs on the WAL's thread, wal__run(). It encodes a batch of writes into tail->out, writes that buffer
 * to the last segment (the tail), and syncs once. The invariants are in wal.c.
 *
 * The tail is preallocated up to tail->room, and no write goes beyond that, so a full disk shows before a record is
 * written. As in upstream etcd, to "cut" is to finish a full segment and start the next. The file for the next
 * segment, the spare, is normally preallocated in the background. A failed write or sync is fatal. */
#include "storage/wal/wal_log.h"

#include "base/failpoint.h"
#include "base/mem.h"
#include "base/planted.h"
#include "codec/proto/pbwire.h"

/* The step by which a segment grows beyond its preallocated size, if the disk has space. */
#define GROW_BYTES ((uint64_t)256 << 10)
/* While the disk is full, a new segment is attempted at this interval, not at every write. */
#define RETRY_NS NS_PER_SEC
#define BLOCK_BYTES ((uint64_t)4096)
/* zero_ahead() writes ZEROED_BLOCKS after SMALL_SYNCS_MIN consecutive syncs of at most SMALL_SYNC_BYTES. A commit of
 * the file system's journal takes three blocks or more, so avoiding it pays only for batches well below that. */
#define SMALL_SYNC_BYTES BLOCK_BYTES
#define SMALL_SYNCS_MIN 16
#define ZEROED_BLOCKS 32 /* 1 ms at 125 MB/s */
/* Only a restart reads the WAL. After a batch of this size its synced pages leave the page cache, so that the
 * kernel reuses them for the next batch instead of providing fresh ones. Lighter loads would save less than the
 * system call costs, and keep the faster restart. */
#define UNCACHE_BYTES_MIN ((uint64_t)64 << 10)

[[noreturn]] static void exit_on_io_error(const struct wal *wal, const struct errbuf *why)
{
    bool is_denied = strstr(why->text, "permission denied") != NULL;
    fatal("write-ahead log %s: %s: writes are no longer durable; %s, and restart the member",
          wal->dir, why->text, is_denied ? "check the path" : "free disk space or repair the disk");
}

void wal__flush(struct wal *wal)
{
    struct wal__open_tail *tail = &wal->tail;
    struct errbuf why;
    if (tail->out.len == 0) {
        return;
    }
    ASSERT(tail->offset + tail->out.len <= tail->room);
    mono_ns begun = env_now_mono(wal->env);
    if (file_pwrite(tail->file, tail->out.data, tail->out.len, tail->offset, &why) != ERR_OK) {
        exit_on_io_error(wal, &why);
    }
    wal->job.write_ns += env_now_mono(wal->env) - begun;
    tail->offset += tail->out.len;
    tail->is_dirty = true;
    wal->job.bytes += tail->out.len;
    buf_reset(&tail->out);
}

/* Syncs the tail if it has unsynced writes. fdatasync suffices, because the segment's name, blocks and size became
 * durable when it was created. It also covers the "written" state of preallocated blocks, which ext4 and XFS record
 * separately, since the data would otherwise read as zeros. */
void wal__sync_tail(struct wal *wal)
{
    struct errbuf why;
    if (!wal->tail.is_dirty) {
        return;
    }
    if (!wal->unsafe_no_fsync && !PLANTED(skip_sync)) {
        mono_ns begun = env_now_mono(wal->env);
        enum err err = file_sync_data(wal->tail.file, &why);
        if (err != ERR_OK && PLANTED(retry_sync)) {
            err = file_sync_data(wal->tail.file, &why);
        }
        if (err != ERR_OK) {
            exit_on_io_error(wal, &why);
        }
        wal->job.sync_ns += env_now_mono(wal->env) - begun;
        wal->job.sync_count++;
    }
    wal->tail.is_dirty = false;
}

/* Deletes a preallocated file, so that its space is available to others. */
static void delete_preallocated(struct disk *disk, struct file **file)
{
    char *path = mem_strdup((*file)->path);
    enum err ignored = file_truncate(*file, 0, NULL);
    file_close(file);
    ignored = disk_unlink(disk, path, NULL);
    (void)ignored;
    mem_free(path);
}

FALLIBLE wal__make_segment(struct disk *disk, const char *path, uint64_t bytes, struct file **out,
                           struct errbuf *why)
{
    struct file *file = NULL;
    TRY(disk_open(disk, path, FILE_READ | FILE_WRITE | FILE_CREATE | FILE_TRUNCATE, &file, why));
    enum err err = file_lock(file, FILE_LOCK_OFD_EXCLUSIVE, why);
    if (err == ERR_OK) {
        err = file_preallocate(file, bytes, why);
    }
    if (err == ERR_OK) {
        err = file_sync(file, why);
    }
    if (err != ERR_OK) {
        delete_preallocated(disk, &file);
        return err;
    }
    *out = file;
    return ERR_OK;
}

/* Returns about job.release_bytes to the file system, for wal_give_back(). It first shortens the tail's unused
 * space, down to `room_min`, and deletes the spare if that is not enough. The tail later grows as it does on any
 * full disk. */
static void release_preallocated(struct wal *wal)
{
    struct wal__open_tail *tail = &wal->tail;
    uint64_t to_release = wal->job.release_bytes;
    uint64_t room_min = tail->offset + wal->segment_bytes / WAL_KEPT_PART;
    uint64_t room = to_release < tail->room && tail->room - to_release > room_min
                        ? tail->room - to_release
                        : room_min;
    if (room < tail->room && file_truncate(tail->file, room, NULL) == ERR_OK) {
        to_release -= tail->room - room;
        tail->room = room;
    }
    if (to_release > 0 && wal->job.spare != NULL) {
        delete_preallocated(wal->env->disk, &wal->job.spare);
    }
    wal->job.is_short = wal->job.spare == NULL;
}

/* Returns the file for the next segment, creating it if necessary, or NULL if the disk is full. */
static struct file *take_spare(struct wal *wal)
{
    struct file *file = wal->job.spare;
    struct errbuf why;
    wal->job.spare = NULL;
    if (file != NULL || env_now_mono(wal->env) < wal->tail.retry_at) {
        return file;
    }
    char *path = mem_printf("%s/cut.tmp", wal->dir);
    enum err err = wal__make_segment(wal->env->disk, path, wal->segment_bytes, &file, &why);
    mem_free(path);
    if (err == ERR_NOSPACE) {
        wal->job.is_short = true;
        wal->tail.retry_at = env_now_mono(wal->env) + RETRY_NS;
        return NULL;
    }
    if (err != ERR_OK) {
        exit_on_io_error(wal, &why);
    }
    wal->job.unprepared_count++; /* counts cuts for which no spare was ready */
    return file;
}

/* Truncates the current segment to its records, and syncs it. */
static FALLIBLE finish_segment(struct wal *wal, struct errbuf *why)
{
    TRY(file_truncate(wal->tail.file, wal->tail.offset, why));
    if (!wal->unsafe_no_fsync) {
        TRY(file_sync(wal->tail.file, why));
    }
    wal->tail.is_dirty = false;
    return ERR_OK;
}

/* Writes the first records of the next segment, and syncs them before renaming it into place. */
static FALLIBLE begin_segment(struct wal *wal, struct file *file, struct wal__segment segment,
                              struct errbuf *why)
{
    struct wal__open_tail *tail = &wal->tail;
    tail->file = file;
    tail->segment = segment;
    tail->offset = 0;
    tail->zeroed = 0;
    TRY(file_size(file, &tail->room, why));
    tail->retry_at = 0;
    wal__put_record(&tail->out, &tail->crc, WAL_RECORD_CRC, SLICE_EMPTY, SLICE_EMPTY);
    wal__put_record(&tail->out, &tail->crc, WAL_RECORD_METADATA, buf_slice(&wal->metadata),
                    SLICE_EMPTY);
    if (tail->state.term != 0 || tail->state.vote != 0 || tail->state.commit != 0) {
        wal__put_state(&tail->out, &tail->crc, &tail->state);
    }
    wal__flush(wal);
    wal__sync_tail(wal);
    char *path = wal__path(wal->dir, segment);
    enum err err = disk_rename(wal->env->disk, file->path, path, why);
    if (err == ERR_OK) {
        mem_free(file->path);
        file->path = path;
        err = PLANTED(skip_dir_sync) ? ERR_OK : disk_sync_dir(wal->env->disk, wal->dir, why);
    } else {
        mem_free(path);
    }
    return err;
}

/* Starts the next segment. Returns false if the disk has no space for it. */
static bool cut(struct wal *wal)
{
    struct errbuf why;
    struct wal__segment next = {.seq = wal->tail.segment.seq + 1,
                                .first = wal->tail.last_index + 1};
    struct file *file = take_spare(wal);
    if (file == NULL) {
        return false;
    }
    wal__flush(wal);
    if (finish_segment(wal, &why) != ERR_OK) {
        exit_on_io_error(wal, &why);
    }
    if (begin_segment(wal, file, next, &why) != ERR_OK) {
        exit_on_io_error(wal, &why);
    }
    struct wal_job *job = &wal->job;
    job->cuts = mem_realloc(job->cuts, (job->cut_count + 1) * sizeof(job->cuts[0]));
    job->cuts[job->cut_count++] = (struct wal__open_segment){.segment = next, .file = file};
    return true;
}

/* Ensures that `need` more bytes can be written. A segment is cut only after the write that fills it, so that write
 * may exceed the preallocated size. The remedies, in order: grow the file by an extra GROW_BYTES, grow it by exactly
 * what is needed, cut in the middle of the write, or exit. */
static void ensure_allocated(struct wal *wal, size_t need)
{
    struct wal__open_tail *tail = &wal->tail;
    uint64_t end = tail->offset + tail->out.len + need;
    if (end <= tail->room) {
        return;
    }
    struct errbuf why;
    uint64_t room = end + GROW_BYTES;
    enum err err = file_preallocate(tail->file, room, &why);
    if (err == ERR_NOSPACE) {
        room = end;
        err = file_preallocate(tail->file, room, &why);
    }
    if (err == ERR_NOSPACE && need < wal->segment_bytes / 2 && cut(wal)) {
        ensure_allocated(wal, need); /* The new segment may be a short one. */
        return;
    }
    if (err != ERR_OK) {
        exit_on_io_error(wal, &why);
    }
    tail->room = room;
}

void wal__write_state(struct wal *wal, const struct raft_hard_state *state)
{
    struct wal__open_tail *tail = &wal->tail;
    if (state->term != 0 || state->vote != 0 || state->commit != 0) {
        ensure_allocated(wal, WAL_RECORD_BYTES_SMALL);
        wal__put_state(&tail->out, &tail->crc, state);
        tail->state = *state;
    }
}

static void encode_entries(struct wal *wal, const struct wal_write *write)
{
    struct wal__open_tail *tail = &wal->tail;
    for (size_t i = 0; i < write->entry_count; i++) {
        const struct raft_payload *payload = write->entries[i].payload;
        ensure_allocated(wal, WAL_RECORD_BYTES_SMALL + (payload == NULL ? 0 : payload->len));
        wal__put_entry(&tail->out, &tail->crc, &write->entries[i]);
        tail->last_index = write->entries[i].index;
        if (tail->out.len >= WAL_WRITE_BYTES_MAX) {
            wal__flush(wal);
        }
    }
}

/* Returns an upper bound for the size of a snapshot record, which depends on the number of members. */
static size_t snapshot_bytes_max(const struct wal_snapshot *snapshot)
{
    const struct raft_conf_state *conf = &snapshot->conf_state;
    size_t ids = conf->voters.count + conf->learners.count + conf->voters_outgoing.count +
                 conf->learners_next.count;
    return WAL_RECORD_BYTES_SMALL + ids * (1 + PBWIRE_VARINT_MAX);
}

/* Encodes the snapshot record, the entries and the hard state of one write, and cuts if the segment is then full. */
static void encode_write(struct wal *wal, const struct wal_write *write)
{
    struct wal__open_tail *tail = &wal->tail;
    /* Skip a snapshot record that is older than the last one, as when a snapshot from the leader overtakes this
     * member's own. Upstream 3.7 starts from the last record, and would find a gap after the older one. */
    if (write->snapshot != NULL && write->snapshot->index >= tail->snapshot_index) {
        const struct wal_snapshot *snapshot = write->snapshot;
        struct wal_position position = {.index = snapshot->index, .term = snapshot->term};
        ensure_allocated(wal, snapshot_bytes_max(snapshot));
        wal__put_snapshot(&tail->out, &tail->crc, position, &snapshot->conf_state);
        tail->snapshot_index = snapshot->index;
        if (tail->last_index < snapshot->index) {
            tail->last_index = snapshot->index;
        }
    }
    encode_entries(wal, write);
    if (write->has_hard_state) {
        wal__write_state(wal, &write->hard_state);
    }
    if (tail->offset + tail->out.len >= wal->segment_bytes) {
        (void)cut(wal); /* On a full disk the segment continues, and a later write retries. */
    }
}

/* Writes zeros to the next ZEROED_BLOCKS blocks, during a series of small syncs that has passed the blocks zeroed
 * before.
 *
 * The first write to a preallocated block changes metadata, so its sync also commits the file system's journal. With
 * zeros written ahead, many blocks share that commit. Each block gets its own write call: a larger write would be
 * cached as a large folio (a group of pages), all of which Linux counts as written at every later sync. */
static void zero_ahead(struct wal *wal)
{
    static const uint8_t zeros[BLOCK_BYTES];
    struct wal__open_tail *tail = &wal->tail;
    struct errbuf why;
    ASSERT(tail->out.len == 0);
    tail->small_syncs = wal->job.bytes <= SMALL_SYNC_BYTES ? tail->small_syncs + 1 : 0;
    if (tail->small_syncs < SMALL_SYNCS_MIN || tail->offset <= tail->zeroed ||
        wal->unsafe_no_fsync) {
        return;
    }
    uint64_t from = (tail->offset + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES;
    uint64_t end = from + ZEROED_BLOCKS * BLOCK_BYTES;
    if (end > tail->room) {
        return;
    }
    for (tail->zeroed = from; tail->zeroed < end; tail->zeroed += BLOCK_BYTES) {
        if (file_pwrite(tail->file, zeros, sizeof(zeros), tail->zeroed, &why) != ERR_OK) {
            exit_on_io_error(wal, &why);
        }
    }
    tail->is_dirty = true;
}

void wal__run(struct job *base)
{
    struct wal *wal = CONTAINER_OF(base, struct wal, job.job);
    bool must_sync = false;
    ASSERT(wal->magic == WAL_MAGIC);
    FAILPOINT(raftBeforeSave);
    LIST_FOR_EACH (&wal->job.writes, node) {
        const struct wal_write *write = CONTAINER_OF(node, struct wal_write, link);
        encode_write(wal, write);
        must_sync = must_sync || write->must_sync || write->snapshot != NULL;
    }
    wal__flush(wal);
    if (must_sync) {
        zero_ahead(wal);
        wal__sync_tail(wal);
        if (wal->job.bytes >= UNCACHE_BYTES_MIN) {
            file_release_cache(wal->tail.file, wal->tail.offset);
        }
    }
    if (wal->job.release_bytes > 0) {
        release_preallocated(wal);
    }
    FAILPOINT(raftAfterSave);
    if (wal->tail.out.cap > 2 * WAL_WRITE_BYTES_MAX) { /* free the buffer after a huge entry */
        buf_fini(&wal->tail.out);
    }
}
