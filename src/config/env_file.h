/* The syntax of systemd's EnvironmentFile=, as systemd.exec(5) describes it.
 *
 * Threads: any; the functions hold no state. */
#ifndef CONFIG_ENV_FILE_H
#define CONFIG_ENV_FILE_H

#include "base/bytes.h"

/* Text that systemd reads differently from a shell, or from how it appears. */
enum env_file_pitfall {
    ENV_FILE_OPEN_QUOTE = 1 << 0,
    ENV_FILE_INNER_QUOTE = 1 << 1, /* a"b" */
    ENV_FILE_COMMENT = 1 << 2,     /* a # b */
    ENV_FILE_EXPANSION = 1 << 3,   /* $A, `a`, %H or ~/, neither escaped nor in single quotes */
    /* Whitespace follows the backslash at the end of a line. */
    ENV_FILE_BROKEN_CONTINUATION = 1 << 4,
    /* The previous line is a comment that ends in a backslash. */
    ENV_FILE_CONTINUED_COMMENT = 1 << 5,
};

struct env_file_line {
    struct slice source; /* from the name to the end of the value */
    unsigned pitfalls;   /* enum env_file_pitfall */
};

/* Replaces `out` with the next "NAME=value", and moves *text past it. `line` is also set on failure.
 *
 * ERR_EOF       no line is left
 * ERR_INVALID   the line is no assignment, like "export A=b", so systemd ignores it; *text has moved past it */
FALLIBLE env_file_next(struct slice *text, struct env_file_line *line, struct buf *out);

/* Returns true if this value, without quotes, would have the pitfall ENV_FILE_EXPANSION. */
bool env_file_has_expansion(struct slice value);

/* Appends the line for "NAME=value". A shell reads it in the same way. */
void env_file_print(const char *assignment, struct buf *out);

#endif
