/* Opens an existing WAL: locks its segments, reads them, truncates a torn tail, and syncs what an earlier process may
 * have left only in the page cache. */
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

/* Also locks the segments before those that were read, so that wal_purge() keeps them until the next snapshot. */
static FALLIBLE lock_earlier_segments(struct wal *wal, struct errbuf *why)
{
    struct wal__segments earlier;
    struct wal__open_segment *later = wal->segments;
    size_t later_count = wal->segment_count;
    TRY(wal__list(wal->env->disk, wal->dir, &earlier, why));
    wal__drop_before_hole(&earlier);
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

static size_t without_last_zeros(const uint8_t *data, size_t len)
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
    for (uint64_t at = 0; at < size && err == ERR_OK;) {
        size_t want = size - at < WAL_WRITE_BYTES_MAX ? (size_t)(size - at) : WAL_WRITE_BYTES_MAX;
        size_t got = 0;
        buf_reset(&chunk);
        err = file_pread(from, buf_extend(&chunk, want), want, at, &got, why);
        if (err == ERR_OK && got == 0) {
            err = errf(why, ERR_IO, "%s: the WAL file was truncated while it was being copied",
                       from->path);
        }
        size_t filled = err == ERR_OK ? without_last_zeros(chunk.data, got) : 0;
        if (filled > 0) {
            err = file_pwrite(to, chunk.data, filled, at, why);
        }
        at += got;
    }
    buf_fini(&chunk);
    return err == ERR_OK ? file_truncate(to, size, why) : err;
}

/* Saves a copy of the torn segment as *.broken, and truncates the segment at the torn record. */
static FALLIBLE repair(struct wal *wal, uint64_t offset, char **copy_out, struct errbuf *why)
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

/* Checks whether the last segment has only zeros after its last record. Holes need not be read. Linux counts a
 * cached page of preallocated space as data, and each read caches the pages after it. So the cache is released
 * first, and the next data is looked up before each read. */
static FALLIBLE rest_is_zero(const struct wal__open_tail *tail, uint64_t size, bool *out,
                             struct errbuf *why)
{
    uint8_t *bytes = mem_alloc(ZERO_CHECK_BYTES);
    uint64_t next = 0;
    bool is_clean = true;
    file_release_cache(tail->file, size);
    enum err err = file_next_data(tail->file, tail->offset, &next, why);
    while (err == ERR_OK && is_clean && next < size) {
        uint64_t at = next;
        size_t got = 0;
        err = file_next_data(tail->file, at + ZERO_CHECK_BYTES, &next, why);
        err = err == ERR_OK ? file_pread(tail->file, bytes, ZERO_CHECK_BYTES, at, &got, why) : err;
        is_clean = is_zero(bytes, got);
    }
    mem_free(bytes);
    if (err == ERR_OK) {
        *out = is_clean;
    }
    return err;
}

/* Allocates the segment after `kept`, which costs less than writing zeros. What precedes it is never released, because
 * another process could take it. On a full disk, less will do: enough for deletes and compactions, the reserve, or
 * finally the segment's former `size`. */
static FALLIBLE allocate_rest(struct wal *wal, uint64_t kept, uint64_t size, struct errbuf *why)
{
    struct wal__open_tail *tail = &wal->tail;
    uint64_t deletes = tail->offset + wal->segment_bytes / WAL_KEPT_PART;
    uint64_t reserve = tail->offset + wal->segment_bytes / WAL_RESERVE_PART;
    uint64_t vote = tail->offset + WAL_RECORD_BYTES_SMALL;
    const uint64_t sizes[] = {tail->room, deletes, (deletes + reserve) / 2, reserve,
                              MAX(size, vote)};
    enum err err = ERR_NOSPACE;
    for (size_t i = 0; i < ARRAY_LEN(sizes) && err == ERR_NOSPACE; i++) {
        /* This also releases what a failed attempt has allocated. */
        TRY(file_truncate(tail->file, kept, why));
        tail->room = MAX(sizes[i], kept);
        err = sizes[i] > kept ? file_preallocate(tail->file, tail->room, why) : ERR_OK;
    }
    return err;
}

/* Removes the segments that an earlier process preallocated. On a full disk their space is needed to continue. */
static FALLIBLE remove_spares(struct wal *wal, struct errbuf *why)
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
 * A zero frame ended the WAL, but parts of an unacknowledged batch may follow it. They are erased, because after a
 * partial overwrite the rest could be mistaken for records.
 *
 * A killed process may also have left records and file names that are readable but not durable. From now on they count
 * as a vote given or an entry acknowledged, so they are synced before any peer hears of them. */
static FALLIBLE prepare_tail(struct wal *wal, struct errbuf *why)
{
    struct wal__open_tail *tail = &wal->tail;
    uint64_t size;
    bool is_clean;
    TRY(remove_spares(wal, why));
    TRY(file_size(tail->file, &size, why));
    uint64_t usual_bytes = wal->segment_bytes;
    wal->segment_bytes = wal__fit_segment(tail->file, usual_bytes);
    wal->is_on_small_system = wal->segment_bytes < usual_bytes;
    tail->room = MAX(size, wal->segment_bytes);
    if (wal->is_on_small_system && tail->room > tail->offset + wal->segment_bytes) {
        /* A full-size segment, as upstream etcd leaves it, takes the space of the next ones. */
        tail->room = tail->offset + wal->segment_bytes;
    }
    TRY(rest_is_zero(tail, size, &is_clean, why));
    /* A copy of the directory can have a hole where the original had allocated space. */
    enum err err =
        is_clean && size <= tail->room ? file_preallocate(tail->file, size, why) : ERR_OK;
    if (err == ERR_NOSPACE) {
        size = tail->offset;
        is_clean = false;
    } else {
        TRY(err);
    }
    if (!is_clean || size != tail->room) {
        TRY(allocate_rest(wal, is_clean && size < tail->room ? size : tail->offset, size, why));
    }
    if (wal->unsafe_no_fsync) {
        return ERR_OK;
    }
    /* Read-ahead has cached the segment in large folios, of which each small append would dirty a whole one. */
    TRY(file_settle(tail->file, why));
    TRY(disk_sync_dir(wal->env->disk, wal->dir, why));
    return wal__sync_ancestors(wal->env->disk, wal->dir, why);
}

static FALLIBLE read_repairing(struct wal *wal, const struct wal__segments *segments,
                               struct wal_position start_at, raft_index least_index,
                               struct wal_contents *contents, struct wal__tail *read,
                               struct errbuf *why)
{
    TRY(wal__read_all(wal->env->disk, wal->dir, segments, start_at, contents, read, why));
    if (read->last_index < least_index) {
        wal_contents_fini(contents);
        return errf(why, ERR_EOF,
                    "%s: the WAL ends at entry %" PRIu64 ", before entry %" PRIu64
                    ", which the database has already applied",
                    wal->dir, read->last_index, least_index);
    }
    if (!read->is_torn) {
        return ERR_OK;
    }
    char *copy = NULL;
    wal_contents_fini(contents);
    TRY(remove_spares(wal, why)); /* The copy may need their space. */
    TRY(repair(wal, read->offset, &copy, why));
    enum err err = wal__read_all(wal->env->disk, wal->dir, segments, start_at, contents, read, why);
    if (err != ERR_OK) {
        mem_free(copy);
        return err;
    }
    ASSERT(!read->is_torn); /* the file now ends with a whole record */
    contents->repaired = copy;
    return ERR_OK;
}

FALLIBLE wal__open_log(struct wal *wal, struct wal_position start_at, raft_index least_index,
                       struct wal_contents *contents, struct errbuf *why)
{
    struct wal__segments segments;
    struct wal__tail read;
    TRY(wal__list(wal->env->disk, wal->dir, &segments, why));
    enum err err = wal__select(&segments, wal->dir, start_at.index, why);
    if (err == ERR_OK) {
        err = lock_segments(wal, &segments, why);
    }
    if (err == ERR_OK) {
        err = read_repairing(wal, &segments, start_at, least_index, contents, &read, why);
    }
    if (err == ERR_OK) {
        const struct wal__open_segment *last = &wal->segments[wal->segment_count - 1];
        wal->tail.file = last->file;
        wal->tail.segment = last->segment;
        wal->tail.offset = read.offset;
        wal->tail.crc = read.crc;
        wal->tail.last_index = read.last_index;
        wal->tail.state = contents->hard_state;
        buf_append_slice(&wal->metadata, buf_slice(&contents->metadata));
        err = read.is_start_earlier ? lock_earlier_segments(wal, why) : ERR_OK;
        err = err == ERR_OK ? prepare_tail(wal, why) : err;
        if (err != ERR_OK) {
            wal_contents_fini(contents);
        }
    }
    wal__segments_fini(&segments);
    return err;
}
