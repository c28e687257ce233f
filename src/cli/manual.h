/* Generates manual pages in man(7) format from the tables that --help is printed from. All functions append to
 * `out`.
 *
 * `PROGRAM __manual` prints a page up to and including its options or commands. docs/reference/man/PROGRAM.1 has the
 * remaining sections, and the build concatenates both. */
#ifndef CLI_MANUAL_H
#define CLI_MANUAL_H

#include "cli/command.h"

/* Writes the title, NAME and SYNOPSIS. `summary` is a one-line description, and `use` the usage line. */
void manual_begin(const char *name, const char *summary, const char *use, struct buf *out);

/* Writes plain text, escaped so that nothing is read as a macro. An empty line starts a paragraph. */
void manual_text(const char *text, struct buf *out);

/* Writes a flag with its default and description. */
void manual_flag(const struct pflag_spec *spec, struct buf *out);

/* Writes the commands and their subcommands, sorted by name. `parent_name` is the full name of their parent. */
void manual_commands(const struct command *commands, size_t count, const char *parent_name,
                     struct buf *out);

/* Writes the page of a program: each command with its flags, and then the global flags. */
void command_manual(const struct command *root, struct buf *out);

#endif
