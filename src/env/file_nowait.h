/* Reads of a mapped file that wait for no write to its disk.
 *
 * Even for cached bytes, pread() waits for the journal if it updates the access time, and on XFS for the inode's lock, which
 * a writer may hold while the disk hangs. A read through the map needs neither, but costs more.
 *
 * Threads: as file_pread(). */
#ifndef ENV_FILE_NOWAIT_H
#define ENV_FILE_NOWAIT_H

#include "env/env.h"

/* Like file_pread_all(), for a file that has been mapped. It may still wait for bytes that are not cached.
 *
 * ERR_AGAIN   the read could wait; take cached bytes from the map, and others with file_pread_all() */
FALLIBLE file_try_pread(struct file *file, void *data, size_t len, uint64_t offset,
                        struct errbuf *why);

#endif
