/* Opens an existing WAL, in the steps of wal__open_log():
 *
 * 1. Lock the segments from the snapshot's position on.
 * 2. Read them. If the last record is torn (partly written before a crash), truncate it and read them again.
 * 3. Prepare the last segment, the tail, for appending: erase what follows its last record, preallocate space, and
 *    sync what an earlier process may have left only in the page cache.
 *
 * In the tail, `offset` is the end of the records, and `room` is the end of the allocated space. */
#include "storage/wal/wal_log.h"

#include "base/mem.h"

#include <inttypes.h>

/* Buffer size for checking a segment's unused end, which may be 64 MB long. */
#define ZERO_CHECK_BYTES ((size_t)256 * 1024)

static FALLIBLE lock_segments(struct wal *wal, const struct wal__segments *segments,
                              struct errbuf *why)
{
    for (size_t i = 0; i < segments->count; i++) {
        struct wal__open_segment segment = {.segment = segments->list[i]};
        char *path = wal__path(wal->dir, segment.segment);
        enum err err = disk_open(wal->env->disk, path, FILE_READ | FILE_WRITE, &segment.file, why);
        mem_free(path);
        TRY(err);
        wal__segments_add(wal, segment); /* before the lock, so that closing finds it */
        TRY(file_lock(segment.file, FILE_LOCK_OFD_EXCLUSIVE, why));
    }
    return ERR_OK;
}

/* Locks the segments before those that were read, and puts them first in wal->segments. One of them has the
 * snapshot's record, and the locks make wal_purge() keep them until the next snapshot. */
static FALLIBLE lock_earlier_segments(struct wal *wal, struct errbuf *why)
{
    struct wal__segments earlier;
    struct wal__open_segment *later = wal->segments;
    size_t later_count = wal->segment_count;
    TRY(wal__list(wal->env->disk, wal->dir, &earlier, why));
    wal__drop_before_hole(&earlier); /* ignores segments before a gap in the numbering */
    while (earlier.count > 0 && earlier.list[earlier.count - 1].seq >= later[0].segment.seq) {
        earlier.count--;
    }
    wal->segments = NULL;
    wal->segment_count = wal->segment_cap = 0;
    enum err err = lock_segments(wal, &earlier, why);
    for (size_t i = 0; i < later_count; i++) {
        wal__segments_add(wal, later[i]);
    }
    mem_free(later);
    wal__segments_fini(&earlier);
    return err;
}

static size_t len_without_trailing_zeros(const uint8_t *data, size_t len)
{
    while (len > 0 && data[len - 1] == 0) {
        len--;
    }
    return len;
}

/* Copies a segment. Its trailing zeros become a hole, because the disk may be nearly full. */
static FALLIBLE copy_file(struct file *from, struct file *to, uint64_t size, struct errbuf *why)
{
    struct buf chunk = {0};
    enum err err = ERR_OK;
    for (uint64_t offset = 0; offset < size && err == ERR_OK;) {
        size_t want =
            size - offset < WAL_WRITE_BYTES_MAX ? (size_t)(size - offset) : WAL_WRITE_BYTES_MAX;
        size_t got = 0;
        buf_reset(&chunk);
        err = file_pread(from, buf_extend(&chunk, want), want, offset, &got, why);
        if (err == ERR_OK && got == 0) {
            err = errf(why, ERR_IO, "%s: the WAL file was truncated while it was being copied",
                       from->path);
        }
        size_t nonzero_len = err == ERR_OK ? len_without_trailing_zeros(chunk.data, got) : 0;
        if (nonzero_len > 0) {
            err = file_pwrite(to, chunk.data, nonzero_len, offset, why);
        }
        offset += got;
    }
    buf_fini(&chunk);
    return err == ERR_OK ? file_truncate(to, size, why) : err;
}

/* Saves a copy of the torn segment as *.broken, and truncates the segment at the torn record. */
static FALLIBLE truncate_torn_record(struct wal *wal, uint64_t offset, char **copy_out,
                                     struct errbuf *why)
{
    struct file *torn = wal->segments[wal->segment_count - 1].file;
    struct file *copy = NULL;
    uint64_t size;
    TRY(file_size(torn, &size, why));
    char *path = mem_printf("%s.broken", torn->path);
    enum err err = disk_open(wal->env->disk, path,
                             FILE_READ | FILE_WRITE | FILE_CREATE | FILE_TRUNCATE, &copy, why);
    if (err == ERR_OK) {
        err = copy_file(torn, copy, size, why);
    }
    if (err == ERR_OK) {
        err = file_sync(copy, why);
    }
    file_close(&copy);
    if (err == ERR_OK) {
        err = file_truncate(torn, offset, why);
    }
    if (err == ERR_OK) {
        err = file_sync(torn, why);
    }
    if (err != ERR_OK) {
        mem_free(path);
        return err;
    }
    *copy_out = path;
    return ERR_OK;
}

static bool is_zero(const uint8_t *bytes, size_t len)
{
    return len == 0 || (bytes[0] == 0 && memcmp(bytes, bytes + 1, len - 1) == 0);
}

/* Sets *out to whether the tail has only zeros after its last record.
 *
 * It skips holes with file_next_data() (SEEK_DATA). Linux reports preallocated space as data once it is cached, and
 * each read caches the pages after it. So the cache is dropped first, and the position of the next data is looked up
 * before each read instead of after it. */
static FALLIBLE check_zeros_after_records(const struct wal__open_tail *tail, uint64_t size,
                                          bool *out, struct errbuf *why)
{
    uint8_t *bytes = mem_alloc(ZERO_CHECK_BYTES);
    uint64_t next = 0;
    bool has_only_zeros = true;
    file_release_cache(tail->file, size);
    enum err err = file_next_data(tail->file, tail->offset, &next, why);
    while (err == ERR_OK && has_only_zeros && next < size) {
        uint64_t offset = next;
        size_t got = 0;
        err = file_next_data(tail->file, offset + ZERO_CHECK_BYTES, &next, why);
        err = err == ERR_OK ? file_pread(tail->file, bytes, ZERO_CHECK_BYTES, offset, &got, why)
                            : err;
        has_only_zeros = is_zero(bytes, got);
    }
    mem_free(bytes);
    if (err == ERR_OK) {
        *out = has_only_zeros;
    }
    return err;
}

/* Truncates the tail to `keep_bytes` and preallocates it up to tail->room, which costs less than writing zeros. The
 * first `keep_bytes` are never released, because another process could take the space.
 *
 * On a full disk it tries smaller sizes, and sets tail->room to the one that fits: enough for deletes and
 * compactions, then for the reserve that elections need, and finally the former `size` or one vote record. */
static FALLIBLE reallocate_tail(struct wal *wal, uint64_t keep_bytes, uint64_t size,
                                struct errbuf *why)
{
    struct wal__open_tail *tail = &wal->tail;
    uint64_t room_for_deletes = tail->offset + wal->segment_bytes / WAL_KEPT_PART;
    uint64_t room_for_reserve = tail->offset + wal->segment_bytes / WAL_RESERVE_PART;
    uint64_t room_for_vote = tail->offset + WAL_RECORD_BYTES_SMALL;
    const uint64_t sizes[] = {tail->room, room_for_deletes,
                              (room_for_deletes + room_for_reserve) / 2, room_for_reserve,
                              MAX(size, room_for_vote)};
    enum err err = ERR_NOSPACE;
    for (size_t i = 0; i < ARRAY_LEN(sizes) && err == ERR_NOSPACE; i++) {
        /* This also releases what a failed attempt has allocated. */
        TRY(file_truncate(tail->file, keep_bytes, why));
        tail->room = MAX(sizes[i], keep_bytes);
        err = sizes[i] > keep_bytes ? file_preallocate(tail->file, tail->room, why) : ERR_OK;
    }
    return err;
}

/* Removes the segments that an earlier process preallocated. On a full disk their space is needed to continue. */
static FALLIBLE remove_preallocated_segments(struct wal *wal, struct errbuf *why)
{
    static const char *const names[] = {"0.tmp", "1.tmp", "cut.tmp"};
    bool is_removed = false;
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        char *path = mem_printf("%s/%s", wal->dir, names[i]);
        is_removed = disk_unlink(wal->env->disk, path, NULL) == ERR_OK || is_removed;
        mem_free(path);
    }
    return is_removed ? disk_sync_dir(wal->env->disk, wal->dir, why) : ERR_OK;
}

/* Prepares the last segment for appending.
 *
 * Reading stopped at a zero length field, but parts of an unacknowledged batch may follow. They are erased, because
 * after a partial overwrite the rest could be mistaken for records.
 *
 * A killed process may also have left records and file names that are readable but not durable. From now on they
 * count as a vote given or an entry acknowledged, so they are synced before any peer hears of them. */
static FALLIBLE prepare_tail(struct wal *wal, struct errbuf *why)
{
    struct wal__open_tail *tail = &wal->tail;
    uint64_t size;
    bool has_only_zeros;
    TRY(remove_preallocated_segments(wal, why));
    TRY(file_size(tail->file, &size, why));
    /* Choose the size to allocate. Segments are smaller on a small file system. */
    uint64_t usual_bytes = wal->segment_bytes;
    wal->segment_bytes = wal__fit_segment(tail->file, usual_bytes);
    wal->is_on_small_system = wal->segment_bytes < usual_bytes;
    tail->room = MAX(size, wal->segment_bytes);
    if (wal->is_on_small_system && tail->room > tail->offset + wal->segment_bytes) {
        /* Shorten a full-size segment, as upstream etcd leaves it, because it takes the space of the next ones. */
        tail->room = tail->offset + wal->segment_bytes;
    }
    TRY(check_zeros_after_records(tail, size, &has_only_zeros, why));
    /* Allocate any holes, which a copy of the directory can have in place of preallocated space. If the disk is too
     * full for that, reallocate from the last record on. */
    enum err err =
        has_only_zeros && size <= tail->room ? file_preallocate(tail->file, size, why) : ERR_OK;
    if (err == ERR_NOSPACE) {
        size = tail->offset;
        has_only_zeros = false;
    } else {
        TRY(err);
    }
    /* Reallocate if there are bytes to erase or the size is wrong. Existing zeros are kept if the file only grows. */
    if (!has_only_zeros || size != tail->room) {
        TRY(reallocate_tail(wal, has_only_zeros && size < tail->room ? size : tail->offset, size,
                            why));
    }
    if (wal->unsafe_no_fsync) {
        return ERR_OK;
    }
    /* Sync the segment and drop it from the page cache. Read-ahead has cached it in large folios (groups of pages),
     * and each small append would dirty a whole one. */
    TRY(file_settle(tail->file, why));
    TRY(disk_sync_dir(wal->env->disk, wal->dir, why));
    return wal__sync_ancestors(wal->env->disk, wal->dir, why);
}

/* Reads the segments into `contents`, and truncates a torn last record. Fails before any repair if the WAL ends
 * before `last_index_min`, because applied entries are then missing. */
static FALLIBLE read_and_repair(struct wal *wal, const struct wal__segments *segments,
                                struct wal_position start_at, raft_index last_index_min,
                                struct wal_contents *contents, struct wal__tail *log_end,
                                struct errbuf *why)
{
    TRY(wal__read_all(wal->env->disk, wal->dir, segments, start_at, contents, log_end, why));
    if (log_end->last_index < last_index_min) {
        wal_contents_fini(contents);
        return errf(why, ERR_EOF,
                    "%s: the WAL ends at entry %" PRIu64 ", before entry %" PRIu64
                    ", which the database has already applied",
                    wal->dir, log_end->last_index, last_index_min);
    }
    if (!log_end->is_torn) {
        return ERR_OK;
    }
    char *copy = NULL;
    wal_contents_fini(contents);
    TRY(remove_preallocated_segments(wal, why)); /* The copy may need their space. */
    TRY(truncate_torn_record(wal, log_end->offset, &copy, why));
    enum err err =
        wal__read_all(wal->env->disk, wal->dir, segments, start_at, contents, log_end, why);
    if (err != ERR_OK) {
        mem_free(copy);
        return err;
    }
    ASSERT(!log_end->is_torn); /* the file now ends with a whole record */
    contents->repaired = copy;
    return ERR_OK;
}

FALLIBLE wal__open_log(struct wal *wal, struct wal_position start_at, raft_index last_index_min,
                       struct wal_contents *contents, struct errbuf *why)
{
    struct wal__segments segments;
    struct wal__tail log_end;
    TRY(wal__list(wal->env->disk, wal->dir, &segments, why));
    enum err err = wal__select(&segments, wal->dir, start_at.index, why);
    if (err == ERR_OK) {
        err = lock_segments(wal, &segments, why);
    }
    if (err == ERR_OK) {
        err = read_and_repair(wal, &segments, start_at, last_index_min, contents, &log_end, why);
    }
    if (err == ERR_OK) {
        const struct wal__open_segment *last = &wal->segments[wal->segment_count - 1];
        wal->tail.file = last->file;
        wal->tail.segment = last->segment;
        wal->tail.offset = log_end.offset;
        wal->tail.crc = log_end.crc;
        wal->tail.last_index = log_end.last_index;
        wal->tail.state = contents->hard_state;
        buf_append_slice(&wal->metadata, buf_slice(&contents->metadata));
        err = log_end.is_start_earlier ? lock_earlier_segments(wal, why) : ERR_OK;
        err = err == ERR_OK ? prepare_tail(wal, why) : err;
        if (err != ERR_OK) {
            wal_contents_fini(contents);
        }
    }
    wal__segments_fini(&segments);
    return err;
}
