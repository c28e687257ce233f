/* Streams the rows of bucket `key` from a database file and the change files that follow it, without restoring
 * them. Memory grows with the number of keys, not with their size.
 *
 * Threads: any; blocks. */
#ifndef BACKUP_ROWS_H
#define BACKUP_ROWS_H

#include "backup/folder.h"

struct backup_rows {
    struct disk *disk;
    const char *database;
    struct backup_folder *folder;     /* NULL: there are no change files */
    const struct backup_chain *chain; /* continues from the database */
    struct slice tail;                /* Change files in memory may follow the chain. */
    uint64_t seed;                    /* random, for the hashes of keys */
};

/* The slices are valid during the callback. */
struct backup_row {
    struct revision revision;
    bool is_delete;
    struct slice bytes; /* empty in the row that --bump-revision adds */
    struct slice key;
    int64_t lease;
    int64_t create_revision;
    int64_t version;
};

typedef enum err backup_row_fn(void *ctx, const struct backup_row *row);

/* Calls `fn` for each row up to revision `last`, in order, until it returns an error. Returns ERR_CORRUPT if a
 * row is invalid or a revision is missing. */
FALLIBLE backup_rows_each(const struct backup_rows *rows, int64_t last, backup_row_fn *fn,
                          void *ctx, struct errbuf *why);

/* The newest row of each key at one revision. */
struct backup_newest {
    struct newest_slot *slots;
    size_t cap; /* a power of two */
    size_t count;
    size_t live; /* keys whose newest row is not a tombstone */
    uint64_t seed;
};

/* The caller must call backup_newest_fini(), even after an error. */
FALLIBLE backup_newest_init(struct backup_newest *newest, const struct backup_rows *rows,
                            int64_t revision, struct errbuf *why);
void backup_newest_fini(struct backup_newest *newest);
/* Returns true if `row` is the newest row of its key. */
bool backup_newest_is(const struct backup_newest *newest, const struct backup_row *row);

/* Returns ERR_CORRUPT if a change up to revision `last` does not follow from the previous state of its key, by its
 * version and create revision. Such a change belongs to another history. */
FALLIBLE backup_rows_check_versions(const struct backup_rows *rows, int64_t last,
                                    struct errbuf *why);

/* The results that HashKV can have. They are usually equal. */
struct backup_hash {
    /* `upstream` and `own` differ after a second --bump-revision by an etcdutl that leaves the row of the first bump: upstream etcd
     * compacts that row, and etcd.c keeps it. */
    uint32_t upstream;
    uint32_t own;
    /* A member repeats the hash that its compaction at the revision has computed. That differs if no key is live. */
    uint32_t of_compaction;
};

static inline bool backup_hash_matches(const struct backup_hash *hash, uint32_t value)
{
    return value == hash->upstream || value == hash->own || value == hash->of_compaction;
}

/* Computes HashKV at `revision` for a store that is compacted at `compact_revision` (state/mvcc/mvcc_hash.c has the
 * definition). The database must not be compacted further than that. */
FALLIBLE backup_rows_hash(const struct backup_rows *rows, int64_t revision,
                          int64_t compact_revision, struct backup_hash *out, struct errbuf *why);

/* Computes the sum of hash64(rows->seed, row) over the keys that are live at `revision`. Unlike HashKV, it depends
 * neither on compactions nor on the order of the rows. */
FALLIBLE backup_rows_sum_live(const struct backup_rows *rows, int64_t revision, uint64_t *out,
                              struct errbuf *why);

#endif
