/* The syntax of systemd's EnvironmentFile=, as systemd.exec(5) describes it.
 *
 * Threads: any; the functions hold no state. */
#ifndef CONFIG_ENV_FILE_H
#define CONFIG_ENV_FILE_H

#include "base/bytes.h"

/* Replaces `out` with the next "NAME=value", and moves *text past it.
 *
 * ERR_EOF       no line is left
 * ERR_INVALID   the line is no assignment, like "export A=b", so systemd ignores it; *text has moved past it */
FALLIBLE env_file_next(struct slice *text, struct buf *out);

/* Appends the line for "NAME=value". A shell reads it in the same way. */
void env_file_print(const char *assignment, struct buf *out);

#endif
