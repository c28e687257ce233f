/* The place that an output argument of a command names: a stream to write to, or a file to replace.
 *
 * A stream is "-", an open descriptor such as /dev/stdout or /dev/fd/3, a pipe or a device. Renaming a file onto one
 * would destroy it, and deliver nothing.
 *
 * Threads: one at a time. The functions block. */
#ifndef ENV_POSIX_OUTPUT_H
#define ENV_POSIX_OUTPUT_H

#include "env/env.h"

/* Exactly one field is set after a successful open. */
struct posix_output {
    /* It supports only file_pwrite(), which appends whatever the offset, and file_sync(). */
    struct file *stream;
    char *path; /* the file, which need not exist; its last component is no symbolic link */
};

/* Opening a named pipe waits for its reader. With a stream, the process's standard output goes to standard error from
 * then on, so that no message or prompt can end up among the data.
 *
 * ERR_INVALID   the stream is a terminal, a file with other contents, or also receives standard error; each would
 *               corrupt the data
 * other errors  of the file system */
FALLIBLE posix_output_open(const char *path, struct posix_output *out, struct errbuf *why);
/* Must also follow a failed open. */
void posix_output_close(struct posix_output *output);

/* Makes the process print an error and exit with `status` after this time, because opening a stream and writing to it
 * can block forever. 0 withdraws that. */
void posix_output_limit_time(unsigned seconds, int status);

#endif
