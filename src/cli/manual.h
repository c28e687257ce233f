/* Manual pages in the macros of man(7), from the tables that help is printed from.
 *
 * `PROGRAM __manual` prints a page up to its options or commands; docs/reference/man/PROGRAM.1 has the
 * sections behind them, and the build puts both together. */
#ifndef CLI_MANUAL_H
#define CLI_MANUAL_H

#include "cli/command.h"

/* TH, NAME and SYNOPSIS. `summary` is a sentence or less of one; `use` what may be typed. Appends. */
void manual_begin(const char *name, const char *summary, const char *use, struct buf *out);

/* Text as it stands: no character of it is a macro. Its empty lines begin paragraphs. Appends. */
void manual_text(const char *text, struct buf *out);

/* A flag, its default and what it does. Appends. */
void manual_flag(const struct pflag_spec *spec, struct buf *out);

/* Commands below `above` with all that is below them, by name. Appends. */
void manual_commands(const struct command *commands, size_t count, const char *above,
                     struct buf *out);

/* The whole tree of a program: each command with its flags, then those of all. Appends. */
void command_manual(const struct command *root, struct buf *out);

#endif
