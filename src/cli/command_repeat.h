/* Writes command lines that a user can paste into a shell.
 *
 * Threads: pure. */
#ifndef CLI_COMMAND_REPEAT_H
#define CLI_COMMAND_REPEAT_H

#include "cli/command.h"

/* Appends a word, in quotes if a shell would interpret it. Control characters become escapes within $'...'. */
void command_quote(struct slice word, struct buf *out);

/* Appends the command line of a call, without the flags that are named in `omitted` (up to NULL), and with the text
 * `added`. Passwords and tokens are left out, because errors end up in logs; the command then prompts for a password. */
void command_repeat(const struct command_call *call, const char *const *omitted, const char *added,
                    struct buf *out);

#endif
