/* What a command line program reads, writes and starts, as functions.
 *
 * A program's main() joins them to the process; tests put their own in their place.
 *
 * Threads: the loop's. */
#ifndef CLI_TERMINAL_H
#define CLI_TERMINAL_H

#include "env/env.h"

struct loop;

enum terminal_stream {
    TERMINAL_STDOUT,
    TERMINAL_STDERR,
};

/* A program that a command runs: lists up to NULL. */
struct terminal_process {
    const char *const *argv; /* argv[0] is looked for in PATH */
    const char *const *environment;
    /* How it ended: an exit status, or a signal and its status. Once, from the loop. */
    void (*done)(void *arg, int status, int signum);
    void *arg;
    /* If not NULL, the program runs in a new process group, whose ID is stored here for stop_group(). */
    int *group_out;
};

struct posix_supervisor;
struct resolver;

struct terminal {
    void *ctx;
    void (*write)(void *ctx, enum terminal_stream stream, struct slice data);
    /* Up to `len` bytes of standard input; 0 at its end. May block. */
    size_t (*read)(void *ctx, void *data, size_t len);
    /* Waits up to `timeout_ms`, and returns true if read() would not block. Always false if standard
     * input is a terminal, where further lines are meant for the shell. NULL: read() never blocks. */
    bool (*has_piped_input)(int timeout_ms);
    /* Input that may be a pipe and whose read errors matter; env/posix/posix_tty.h describes the four
     * functions. Only `import` needs them. */
    enum err (*open_input)(const char *path, int *handle_out, struct errbuf *why);
    enum err (*read_input)(int handle, void *data, size_t len, size_t *count_out,
                           struct errbuf *why);
    void (*close_input)(int handle);
    bool (*ask)(const char *question, struct buf *answer);
    /* Returns true if a write to standard output has failed. NULL: writes cannot fail. */
    bool (*has_output_failed)(void *ctx);
    /* A line typed without echo, without its newline. ERR_IO with a sentence; NULL: there is no
     * terminal. */
    enum err (*read_password)(void *ctx, struct buf *out, struct errbuf *why);
    /* Calls ready(arg) once, from the loop, when read() would not block. False: it never does.
     * NULL: likewise. */
    bool (*await_input)(void *ctx, struct env *env, void (*ready)(void *arg), void *arg);
    /* Starts a program whose outputs are this terminal; its input is empty. Any error with a
     * sentence; NULL: there are no programs. */
    enum err (*run)(void *ctx, struct env *env, const struct terminal_process *process,
                    struct errbuf *why);
    /* Sends SIGTERM, or SIGKILL if `is_forced`, to every process of a group. Not NULL where run is not. */
    void (*stop_group)(int group, bool is_forced);
    /* Runs a program until a deadline; env/posix/tools/posix_supervisor.h describes both functions. Only `lock` needs them. */
    enum err (*supervise)(struct env *env, const char *const *argv, const char *const *environment,
                          mono_ns stop_at, mono_ns kill_at,
                          void (*done)(void *ctx, int status, int signum, bool was_stopped),
                          void *ctx, struct posix_supervisor **out, struct errbuf *why);
    void (*set_deadlines)(struct posix_supervisor *supervisor, mono_ns stop_at, mono_ns kill_at);
    /* What Go says of its end: "exit status 3". */
    void (*exit_text)(int status, int signum, char *out, size_t cap);
    /* From now on interrupt(arg) is called, from the loop, instead of dying of an interrupt. NULL:
     * there are none. */
    void (*on_interrupt)(void *ctx, struct env *env, void (*interrupt)(int signum, void *arg),
                         void *arg);
    /* This does the same for the other common signals that end a process: a hangup, for example, or
     * a write to a closed pipe, which then fails. It may be NULL. */
    void (*on_other_signal)(void *ctx, struct env *env, void (*handle)(int signum, void *arg),
                            void *arg);
    /* Makes the contents of files in this empty directory vanish with the process, if env->disk
     * writes them. Returns false if it cannot. It may be NULL. */
    bool (*hide_files)(struct env *env, const char *directory);
    /* Has a directory deleted just after the process has ended, however it ends. Unlike hide_files(),
     * it costs nothing per file. Returns false if it cannot. It may be NULL. */
    bool (*remove_after_exit)(const char *directory);
    /* Whether a person reads standard error as it is written. NULL: it is not. */
    bool (*is_watched)(void *ctx);
    /* From now on keys are read one by one as they are typed, and not shown; or as before again.
     * False: standard input is no terminal. NULL: likewise. */
    bool (*take_keys)(void *ctx, bool is_on);
    /* Lines of the window that shows standard output; 0: it is no terminal. Not NULL where take_keys
     * is not. */
    size_t (*rows)(void *ctx);
    /* Serves a data directory of etcd on a unix socket, from this loop, until end_serving(). One at a
     * time. NULL: cannot. */
    enum err (*serve)(void *ctx, struct env *env, struct loop *loop, const char *data_dir,
                      const char *socket, struct errbuf *why);
    void (*end_serving)(void *ctx);
    const struct resolver *resolver; /* NULL: no DNS */
};

#endif
