/* Makes few large change files of many small ones. A change file is a series of gzip members, so that joining is
 * copying.
 *
 * The joined file is complete before the others are deleted. A crash in between leaves them beside it; they are
 * deleted the next time.
 *
 * Threads: one at a time; blocks. */
#ifndef BACKUP_JOINING_H
#define BACKUP_JOINING_H

#include "backup/folder.h"

/* Number of small files at which the newest ones are joined: a minute of them with the default
 * --flush-interval. */
#define JOINING_COUNT 60
/* Behind the next snapshot all that lead up to it are joined, up to this size. */
#define JOINING_BYTES_MAX ((uint64_t)64 << 20)

/* Change files that follow one another, in the folder's arena. */
struct joining {
    const struct backup_file **files;
    size_t count;
};

/* False: there is nothing to join. Of the newest files only those behind revision `joined` count: the others were
 * joined before. The file `pinned` (a name, or NULL) is left out. The files have at most `bytes_max` together. */
bool joining_choose(struct backup_folder *folder, int64_t joined, const char *pinned,
                    uint64_t bytes_max, struct joining *out);
/* Returns ERR_CORRUPT and sets folder->unreadable if one of the files is corrupt; nothing is changed then. */
FALLIBLE joining_do(struct backup_folder *folder, const struct joining *joining,
                    struct errbuf *why);

/* Does another file have all that this one has? Snapshots are never contained. */
bool joining_has_twice(const struct backup_folder *folder, const struct backup_file *file);

#endif
