/* Detects two different histories spliced into one span. Releases without timelines continued in the same directory
 * after a restore of the cluster, if its revision had passed the recorded one.
 *
 * Threads: one at a time; blocks. */
#ifndef CTL_BACKUP_SPLICE_H
#define CTL_BACKUP_SPLICE_H

#include "backup/folder.h"

/* Checks that the changes lead from each snapshot to the keys of the next one, and that each change follows from the
 * previous version of its key. A splice after *proven_out can pass both checks. `seed` is random.
 *
 * ERR_CORRUPT     the files contradict each other
 * ERR_NOT_FOUND   a file is gone */
FALLIBLE backup_check_splices(const struct backup_folder *folder, const struct backup_span *span,
                              uint64_t seed, int64_t *proven_out, struct errbuf *why);

#endif
