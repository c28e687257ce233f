/* Command lines with the rules and the words of urfave/cli 1.22, which etcdctl has for the v2 API.
 *
 * Flags are Go's (base/goflag). Those of the program stand before the command; those of a command
 * may stand anywhere behind its name. There is one level of commands below a command at most.
 *
 * It is no place for what commands do: a command's run() gets the parsed flags and does it.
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
    const char *initial; /* as it would be typed; NULL: false, 0, "" */
    const char *usage;   /* a `word` in it stands for the value in help */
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
    const struct urfave_command *children; /* then it has no flags and no run() */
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
    void *ctx; /* of both, and of the commands */
};

/* `args` without the program's name, up to NULL. Returns the exit code. */
int urfave_run(const struct urfave_program *program, const char *const *args, size_t count);

const struct urfave_program *urfave_program(const struct urfave_call *call);
size_t urfave_narg(const struct urfave_call *call);
const char *urfave_arg(const struct urfave_call *call, size_t index);

/* The command's flags, by any of their names; they must be defined with that kind. */
bool urfave_bool(const struct urfave_call *call, const char *name);
int64_t urfave_int(const struct urfave_call *call, const char *name); /* also durations */
const char *urfave_str(const struct urfave_call *call, const char *name);
const char *const *urfave_strs(const struct urfave_call *call, const char *name, size_t *count_out);

/* The program's flags. */
bool urfave_global_bool(const struct urfave_call *call, const char *name);
int64_t urfave_global_int(const struct urfave_call *call, const char *name);
const char *urfave_global_str(const struct urfave_call *call, const char *name);

#endif
