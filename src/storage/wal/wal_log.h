/* Shared by the files of an open log: wal.c (queue, next segment, life), wal_write.c (what its
 * executor does) and wal_open.c (reading, cutting a torn end off).
 *
 * While a job is in flight only the job touches `tail`, and `job` but for its list of writes; the
 * loop owns everything else. */
#ifndef STORAGE_WAL_LOG_H
#define STORAGE_WAL_LOG_H

#include "env/loop.h"
#include "storage/wal/group_commit.h"
#include "storage/wal/wal_priv.h"

/* A batch larger than this leaves in several writes, still with one sync: memory stays bounded. */
#define WAL_WRITE_BYTES_MAX ((size_t)1 << 20)
/* More than a record takes beside an entry's data: framing, padding and eight fields of ten bytes. */
#define WAL_RECORD_BYTES_SMALL ((size_t)160)
/* This part of a segment is reserved for elections and for the writes that free space, when the disk
 * is full. */
#define WAL_RESERVE_PART 8
/* On a full disk a segment may be as short as this part, and as much of the last one is kept when the
 * log gives space back. */
#define WAL_KEPT_PART 4
/* wal_admit() never gives this part of a segment to entries. */
#define WAL_VOTES_PART 256
#define WAL_MAGIC 0x77616c31u

/* What the job in flight owns. */
struct wal__open_tail {
    struct file *file;
    struct wal__segment segment;
    uint64_t offset;      /* of the next byte in the file, without what is in `out` */
    uint64_t room;        /* the file is allocated up to here */
    mono_ns retry_at;     /* a segment that could not be made is tried again from then on */
    uint64_t zeroed;      /* Blocks up to here have been written, if only with zeros. */
    unsigned small_syncs; /* in a row; see zero_ahead() */
    uint32_t crc;
    raft_index last_index;
    raft_index snapshot_index;    /* of the last record written since wal_open() */
    struct raft_hard_state state; /* last one written: begins the next segment */
    struct buf out;               /* encoded and not yet written */
    bool is_dirty;                /* written and not yet synced */
};

struct wal__open_segment {
    struct wal__segment segment;
    struct file *file;
};

/* A preallocated file under a temporary name. */
struct wal__spare {
    struct job job;
    struct wal *wal; /* NULL: the wal was closed meanwhile */
    struct disk *disk;
    uint64_t bytes;     /* wanted, and afterwards allocated */
    uint64_t bytes_min; /* if there is no room for `bytes` */
    char *path;
    struct file *file; /* NULL: it could not be made; the cut will try again and say why */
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
    uint64_t gives_back; /* in: bytes for wal_give_back() */
    bool is_short;       /* out: there was no room for the next segment */
    uint64_t bytes;
    uint64_t write_ns;
    uint64_t sync_ns;
    size_t sync_count;
};

struct wal {
    struct wal_point synced_point; /* the loop's */
    uint32_t magic;
    struct env *env;
    struct executor *executor;
    char *dir;
    struct buf metadata;
    uint64_t segment_bytes;
    bool unsafe_no_fsync;
    wal_synced_fn *synced;
    wal_space_fn *space_changed;
    void *ctx; /* of both */

    struct list queue; /* writes that wait for the job in flight, or for company */
    size_t queued;     /* entries of those */
    struct loop *loop; /* NULL: nothing waits for company */
    bool is_eager;     /* nothing does: wal_gather() */
    struct timer gathered;
    struct group_commit gather;
    bool has_deferred;
    struct raft_hard_state deferred;
    struct wal__open_segment *segments; /* locked ones; the last is the tail */
    size_t segment_count;
    size_t segment_cap;
    size_t closing_count; /* of released segments */
    struct file *spare;
    struct wal__spare *preparing;
    bool is_short; /* of space: the last try to make the next segment met a full disk */
    bool
        is_doubtful; /* The next segment was short, or is due and has not been tried since the start. */
    bool is_blocked; /* wal_admit() has rejected an entry that needs the next segment. */
    /* The loop's account of the space, which it cannot read from `tail` during a job. */
    uint64_t tail_bytes;    /* unused before the job */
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
/* A preallocated, locked and durable file of zeros. ERR_NOSPACE leaves nothing of it. */
FALLIBLE wal__make_segment(struct disk *disk, const char *path, uint64_t bytes, struct file **out,
                           struct errbuf *why);

/* wal_open.c: reads the log from `start_at` into `contents`, cuts a torn end off, and leaves `tail`
 * where the next record goes. Segments opened until an error are in wal->segments. */
FALLIBLE wal__open_log(struct wal *wal, struct wal_position start_at, raft_index least_index,
                       struct wal_contents *contents, struct errbuf *why);

#endif
