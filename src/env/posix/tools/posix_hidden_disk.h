/* The real disk, except that files in one directory tree leave no contents behind.
 *
 * A name in that tree is an empty file, and its contents are in an unlinked one. The kernel frees
 * those however the process ends, which no signal handler can promise. Other processes see only the
 * empty files. It is meant for the temporary copies of databases, which hold secrets.
 *
 * Ownership: it must outlive the files that it has opened.
 * Threads:   any. */
#ifndef ENV_POSIX_HIDDEN_DISK_H
#define ENV_POSIX_HIDDEN_DISK_H

#include "env/env.h"

/* Until posix_hidden_disk_select(), it is posix_disk(). */
struct disk *posix_hidden_disk_new(void);
void posix_hidden_disk_free(struct disk **disk);
/* Hides the files whose paths begin with this directory, which must be empty. It replaces the
 * previous one. Returns false if the system cannot reopen unlinked files, as without /proc. */
bool posix_hidden_disk_select(struct disk *disk, const char *directory);

#endif
