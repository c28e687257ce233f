/* The state of an open WAL, shared by wal.c (queue, next segment, life cycle), wal_write.c (the executor's work) and
 * wal_open.c (reading, and truncating a torn tail).
 *
 * While a job is in flight, it owns `tail`, and all of `job` except the list of writes. The loop owns everything
 * else. */
#ifndef STORAGE_WAL_LOG_H
#define STORAGE_WAL_LOG_H

#include "env/loop.h"
#include "storage/wal/group_commit.h"
#include "storage/wal/wal_priv.h"

/* A larger batch is split into several writes, still with one sync, to bound memory. */
#define WAL_WRITE_BYTES_MAX ((size_t)1 << 20)
/* An upper bound for a record's size without an entry's data: framing, padding and eight fields of ten bytes. */
#define WAL_RECORD_BYTES_SMALL ((size_t)160)
/* On a full disk, 1/WAL_RESERVE_PART of a segment is reserved for elections and for writes that free space. */
#define WAL_RESERVE_PART 8
/* On a full disk, a segment may be as short as 1/WAL_KEPT_PART of the usual size. That much also stays allocated in the
 * last segment when the WAL releases space. */
#define WAL_KEPT_PART 4
/* wal_admit() keeps 1/WAL_VOTES_PART of a segment for votes, and never gives it to entries. */
#define WAL_VOTES_PART 256
#define WAL_MAGIC 0x77616c31u

/* The segment that is being appended to. The job in flight owns it. */
struct wal__open_tail {
    struct file *file;
    struct wal__segment segment;
    uint64_t offset;      /* of the next byte in the file, without what is in `out` */
    uint64_t room;        /* the file is allocated up to here */
    mono_ns retry_at;     /* when to retry after a segment could not be created */
    uint64_t zeroed;      /* Blocks up to here have been written, if only with zeros. */
    unsigned small_syncs; /* consecutive small syncs; see zero_ahead() */
    uint32_t crc;
    raft_index last_index;
    raft_index snapshot_index;    /* of the last record written since wal_open() */
    struct raft_hard_state state; /* the last one written; repeated in the next segment */
    struct buf out;               /* encoded and not yet written */
    bool is_dirty;                /* written and not yet synced */
};

struct wal__open_segment {
    struct wal__segment segment;
    struct file *file;
};

/* The job that preallocates the next segment under a temporary name. */
struct wal__spare {
    struct job job;
    struct wal *wal; /* NULL: the wal was closed meanwhile */
    struct disk *disk;
    uint64_t bytes;     /* wanted, and afterwards allocated */
    uint64_t bytes_min; /* accepted if the disk has no space for `bytes` */
    char *path;
    struct file *file; /* NULL on failure; the cut retries and reports the error */
    enum err err;
};

struct wal_job {
    struct job job;
    struct list writes;
    size_t entry_count;             /* of the writes */
    struct file *spare;             /* in: for the next cut; out: NULL when it was used */
    struct wal__open_segment *cuts; /* out: segments begun */
    size_t cut_count;
    size_t unprepared_count;
    uint64_t release_bytes; /* in: bytes to release for wal_give_back() */
    bool is_short;          /* out: the disk had no space for the next segment */
    uint64_t bytes;
    uint64_t write_ns;
    uint64_t sync_ns;
    size_t sync_count;
};

struct wal {
    struct wal_point synced_point; /* owned by the loop */
    uint32_t magic;
    struct env *env;
    struct executor *executor;
    char *dir;
    struct buf metadata;
    uint64_t segment_bytes;
    bool unsafe_no_fsync;
    wal_synced_fn *synced;
    wal_space_fn *space_changed;
    void *ctx; /* of both callbacks */

    struct list queue; /* writes that wait for the job in flight, or for a group commit */
    size_t queued;     /* entries in `queue` */
    struct loop *loop; /* NULL disables group commit */
    bool is_eager;     /* wal_gather() has suspended group commit */
    struct timer gathered;
    struct group_commit gather;
    bool has_deferred;
    struct raft_hard_state deferred;
    struct wal__open_segment *segments; /* locked ones; the last is the tail */
    size_t segment_count;
    size_t segment_cap;
    size_t closing_count; /* released segments that are not closed yet */
    struct file *spare;
    struct wal__spare *preparing;
    bool is_short; /* the last attempt to create the next segment found the disk full */
    /* The next segment is short, or at startup the last one is half full and the next has not been attempted yet. */
    bool is_doubtful;
    bool is_blocked; /* wal_admit() has rejected an entry that needs the next segment. */
    /* The loop's own accounting of free space, because it cannot read `tail` during a job. */
    uint64_t tail_bytes;    /* unused bytes of the last segment before the job */
    uint64_t spare_bytes;   /* of the next segment, also while the job has it */
    uint64_t pending_bytes; /* an upper bound for the entries in the queue and the job */
    enum wal_space space;
    bool is_on_small_system;
    unsigned spare_seq;
    struct wal_stats stats;

    bool is_running;
    struct wal_job job;
    struct wal__open_tail tail;
};

/* wal.c */
void wal__segments_add(struct wal *wal, struct wal__open_segment segment);

/* wal_write.c, on the executor or while nothing is in flight */
void wal__run(struct job *base);
void wal__flush(struct wal *wal); /* writes what is encoded */
void wal__sync_tail(struct wal *wal);
void wal__write_state(struct wal *wal, const struct raft_hard_state *state);
/* Creates a preallocated, locked and durable file of zeros. ERR_NOSPACE leaves no file behind. */
FALLIBLE wal__make_segment(struct disk *disk, const char *path, uint64_t bytes, struct file **out,
                           struct errbuf *why);

/* wal_open.c: reads the WAL from `start_at` into `contents`, truncates a torn tail, and positions `tail` for the next
 * record. After an error, the segments opened so far are in wal->segments. */
FALLIBLE wal__open_log(struct wal *wal, struct wal_position start_at, raft_index last_index_min,
                       struct wal_contents *contents, struct errbuf *why);

#endif
