/* Writes back and frees large files in steps, so that another file's fsync waits for one step and not for
 * gigabytes. posix_disk() does both for every file; its callers do nothing.
 *
 * A deleted file loses its name immediately. The thread "reclaim" then truncates it step by step, provided that
 * it has no other name, and that no process has it open or mapped. Otherwise, and on a file system that is short
 * of space, the kernel frees it as usual.
 *
 * A bind mount of a file is neither a name nor an open file. So steps are only for files that this process has deleted
 * or was writing, and never for one that it has only read, or replaced by a rename, such as an earlier snapshot.
 *
 * Threads: any. */
#ifndef ENV_POSIX_STEPS_H
#define ENV_POSIX_STEPS_H

#include <stddef.h>

/* 34 ms of a cloud volume with 125 MB/s. At most two steps of a file are unwritten. */
#define POSIX_WRITE_STEP_BYTES ((size_t)4 << 20)

/* Waits for the file's previous write-back, and starts one for its dirty pages. Returns 0, or the errno of a failed
 * write-back, which the kernel will not report again. Makes nothing durable. */
int posix_steps_write_back(int fd);

/* Enables freeing in steps. It is off at first, because a process must have no thread before it enters its sandbox. */
void posix_steps_start(void);
/* Waits until the deleted files are freed. An exit without it frees them in one step. */
void posix_steps_finish(void);

/* Call it before `path` is unlinked, and pass the result to posix_steps_close() afterwards.
 * Returns a descriptor, or -1 if the file needs no steps. */
int posix_steps_hold(const char *path);
/* Closes `fd`, and queues the file for the thread if it is large and deleted. Ignores -1, and preserves errno. */
void posix_steps_close(int fd);

#endif
