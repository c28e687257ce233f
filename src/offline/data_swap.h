/* Replaces the member in a data directory with a new one, and keeps the old one.
 *
 *     data_swap_open(&swap, disk, data_dir, wal_dir, why);
 *     ... write the new member to swap.new_data_dir and swap.new_wal_dir ...
 *     data_swap_commit(&swap, "before-recovery-1799543484000", why);
 *     data_swap_close(&swap);
 *
 * The data directory and the WAL directory may be mount points, so all files stay inside them. After an interruption at
 * any point, even by a power failure, a server finds the old member, the new one, or a mark that keeps it from starting
 * (offline/incomplete.h). In the last case, the next data_swap_open() puts the old member back.
 *
 * If root runs the swap, the new files get the owner of the old ones, or else of the directory that contains them.
 *
 * Threads: any; the functions block. */
#ifndef OFFLINE_DATA_SWAP_H
#define OFFLINE_DATA_SWAP_H

#include "base/mem.h"
#include "env/env.h"

struct data_swap {
    const char *work_dir;     /* for the caller's temporary files; deleted at the end */
    const char *new_data_dir; /* does not exist at first */
    const char *new_wal_dir;  /* likewise; NULL: the WAL belongs in new_data_dir */
    bool was_interrupted;     /* An earlier swap has been undone. */
    /* After the commit, these name the data directory with the old member, and a directory with its WAL. Each is NULL
     * if nothing is there. */
    const char *old_data_dir;
    const char *old_wal_dir;
    /* Private. */
    struct disk *disk;
    struct arena arena;
    const char *data_dir;
    const char *member_dir;
    const char *wal_dir;  /* NULL: it is member/wal */
    bool is_data_dir_new; /* created by data_swap_open() */
    bool is_wal_dir_new;
    bool has_copy; /* data_swap_copy() has succeeded */
    struct file *directory_lock;
    struct file *database_lock;
};

/* Creates the directories if necessary. `wal_dir` is "" unless the member has a --wal-dir. Call data_swap_close() also
 * after an error.
 *
 * ERR_LOCKED: another swap is in progress */
FALLIBLE data_swap_open(struct data_swap *swap, struct disk *disk, const char *data_dir,
                        const char *wal_dir, struct errbuf *why);
/* Deletes the temporary files, and either directory if it is new and empty. Safe on a zeroed structure. */
void data_swap_close(struct data_swap *swap);

/* Prevents servers from opening the old database until the swap is closed. Tools may still read it.
 *
 * ERR_LOCKED: the member is running */
FALLIBLE data_swap_lock_member(struct data_swap *swap, struct errbuf *why);

/* Moves the old member to a subdirectory of this name, and the new one into its place. After an error, the old member is
 * in place again, or data_swap_is_pending(). */
FALLIBLE data_swap_commit(struct data_swap *swap, const char *name, struct errbuf *why);
/* Returns true if the directory is left marked. */
bool data_swap_is_pending(const struct data_swap *swap);

/* After the commit: moves a separate old WAL into old_data_dir, which then is a complete data directory. After an error,
 * the WAL is still in old_wal_dir. */
FALLIBLE data_swap_gather(struct data_swap *swap, struct errbuf *why);

/* Before the commit: copies the old member to a new data directory, with its WAL inside. An error leaves no copy. */
FALLIBLE data_swap_copy(struct data_swap *swap, const char *target, struct errbuf *why);
/* After the commit: deletes the old member, of which data_swap_copy() has made a copy. */
void data_swap_delete_old(struct data_swap *swap);
/* Before the commit: gives the new member the old one's record of this host's address, if there is one. */
FALLIBLE data_swap_keep_address(struct data_swap *swap, struct errbuf *why);

#endif
