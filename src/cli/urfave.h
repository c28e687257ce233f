/* A command-line parser with the rules and messages of urfave/cli 1.22, which upstream etcdctl uses for the v2 API.
 *
 * Flags have Go's syntax (base/goflag). The program's flags precede the command; a command's flags may be anywhere
 * after its name. A command has at most one level of subcommands. Its run() gets the parsed flags and does the work.
 *
 * Ownership: tables and arguments are borrowed during urfave_run(); what the functions below return
 *            lives until the command's run() returns.
 * Threads:   one at a time; the tables are never written. */
#ifndef CLI_URFAVE_H
#define CLI_URFAVE_H

#include "base/bytes.h"

enum urfave_kind {
    URFAVE_BOOL,
    URFAVE_INT,
    URFAVE_STRING,
    URFAVE_DURATION, /* nanoseconds */
    URFAVE_STRINGS,  /* each occurrence adds one */
};

struct urfave_flag {
    const char *names; /* "recursive, r" */
    enum urfave_kind kind;
    const char *initial; /* the default, as it would be typed; NULL: false, 0 or "" */
    const char *usage;   /* a `word` in backquotes becomes the value's placeholder in help */
};

struct urfave_call;
typedef int urfave_run_fn(const struct urfave_call *call); /* returns the exit code */

struct urfave_command {
    const char *name;
    const char *usage;
    const char *args_usage;  /* "<key>"; NULL: "[arguments...]" */
    const char *description; /* or NULL */
    const struct urfave_flag *flags;
    size_t flag_count;
    const struct urfave_command *children; /* a command with children has no flags and no run() */
    size_t child_count;
    /* run() ignores the arguments after the first `args_used`, as upstream does; they get a warning. */
    bool ignores_surplus;
    size_t args_used;
    urfave_run_fn *run;
};

struct urfave_program {
    const char *name;
    const char *usage;
    const char *version;
    const char *version_text; /* what --version prints */
    const struct urfave_flag *flags;
    size_t flag_count;
    const struct urfave_command *commands;
    size_t command_count;
    void (*print)(void *ctx, struct slice text);
    void (*print_error)(void *ctx, struct slice text);
    void *ctx; /* for print(), print_error() and the commands */
};

/* Parses and runs a command line. `args` excludes the program's name, and is NULL-terminated. Returns the exit code. */
int urfave_run(const struct urfave_program *program, const char *const *args, size_t count);

const struct urfave_program *urfave_program(const struct urfave_call *call);
size_t urfave_narg(const struct urfave_call *call);
const char *urfave_arg(const struct urfave_call *call, size_t index);

/* Return the value of a command's flag, by any of its names. The flag must be defined with that kind. */
bool urfave_bool(const struct urfave_call *call, const char *name);
int64_t urfave_int(const struct urfave_call *call, const char *name); /* also durations */
const char *urfave_str(const struct urfave_call *call, const char *name);
const char *const *urfave_strs(const struct urfave_call *call, const char *name, size_t *count_out);

/* Return the value of a flag of the program. */
bool urfave_global_bool(const struct urfave_call *call, const char *name);
int64_t urfave_global_int(const struct urfave_call *call, const char *name);
const char *urfave_global_str(const struct urfave_call *call, const char *name);

#endif
