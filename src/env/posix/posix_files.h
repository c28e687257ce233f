/* Reading of a set of small files that are reloaded while the program runs: certificates and keys.
 * Each may be a pipe (posix_reread_file()), or be on a file system that hangs.
 *
 * In `paths` each path is followed by a zero byte; an empty path has empty content. `contents` is a
 * sequence for posix_files_next(), in the same order. */
#ifndef ENV_POSIX_FILES_H
#define ENV_POSIX_FILES_H

#include "env/posix/posix_blocking.h"

#define POSIX_FILES_LEN_MAX ((size_t)128 << 20) /* per file: a CRL of three million certificates */

/* Reads on the calling thread. A file that cannot be read gets empty content, and the first error is
 * returned after all files have been tried. */
FALLIBLE posix_files_read(struct disk *disk, struct slice paths, struct buf *contents,
                          struct errbuf *why);
/* Reads in a blocking call, which is stored in *call_out. A simulated environment cannot block: there
 * *call_out is not set, and done() runs before this function returns. */
void posix_files_read_start(struct env *env, struct slice paths, blocking_done_fn *done, void *ctx,
                            struct blocking_call **call_out);
/* Consumes and returns the content of the next file. */
struct slice posix_files_next(struct slice *contents);

/* Returns the bytes available on the file system of `path`, or -1 if that is unknown. It may block. */
int64_t posix_free_bytes(const char *path);
/* Returns true only if it is certain that nothing exists at `path`. It may block. */
bool posix_is_missing(const char *path);
/* Returns the inode number of a directory that has a file with this extension (".wal"), 0 if the directory or such a
 * file does not exist, and -1 if that is unknown. It may block. */
int64_t posix_directory_inode_if_has(const char *path, const char *extension);

#endif
