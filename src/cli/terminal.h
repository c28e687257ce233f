/* The interface through which a command-line program reads input, writes output and starts other programs.
 *
 * A program's main() connects these functions to the process; tests substitute their own.
 *
 * Threads: loop thread only. */
#ifndef CLI_TERMINAL_H
#define CLI_TERMINAL_H

#include "env/env.h"

struct loop;

enum terminal_stream {
    TERMINAL_STDOUT,
    TERMINAL_STDERR,
};

/* A child process to start. Both lists are NULL-terminated. */
struct terminal_process {
    const char *const *argv; /* argv[0] is searched for in PATH */
    const char *const *environment;
    /* Called once, from the loop, with the exit status or the signal that ended the process. */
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
    /* Reads up to `len` bytes of standard input, and returns 0 at its end. May block. */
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
    bool (*prompt)(const char *text, struct buf *reply);
    /* Returns true if a write to standard output has failed. NULL: writes cannot fail. */
    bool (*has_output_failed)(void *ctx);
    /* Reads a line without echo, and strips its newline. Fails with ERR_IO. NULL if there is no terminal. */
    enum err (*read_password)(void *ctx, struct buf *out, struct errbuf *why);
    /* Calls ready(arg) once, from the loop, when read() would not block. If it returns false or is NULL, read()
     * never blocks. */
    bool (*await_input)(void *ctx, struct env *env, void (*ready)(void *arg), void *arg);
    /* Starts a program that writes to this terminal and has empty input. NULL if programs cannot be started. */
    enum err (*run)(void *ctx, struct env *env, const struct terminal_process *process,
                    struct errbuf *why);
    /* Sends SIGTERM, or SIGKILL if `is_forced`, to every process of a group. It must be set if `run` is. */
    void (*stop_group)(int group, bool is_forced);
    /* Runs a program until a deadline; env/posix/tools/posix_supervisor.h describes both functions. Only `lock` needs them. */
    enum err (*supervise)(struct env *env, const char *const *argv, const char *const *environment,
                          mono_ns stop_at, mono_ns kill_at,
                          void (*done)(void *ctx, int status, int signum, bool was_stopped),
                          void *ctx, struct posix_supervisor **out, struct errbuf *why);
    void (*set_deadlines)(struct posix_supervisor *supervisor, mono_ns stop_at, mono_ns kill_at);
    /* Describes how a process ended, as Go does: "exit status 3". */
    void (*exit_text)(int status, int signum, char *out, size_t cap);
    /* From now on, an interrupt signal calls interrupt(arg) from the loop instead of terminating the process. It may
     * be NULL. */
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
    /* Returns true if standard error is a terminal that a person is reading. NULL means false. */
    bool (*is_watched)(void *ctx);
    /* Turns on or off the mode in which keys are read one by one, without echo. If it returns false or is NULL,
     * standard input is not a terminal. */
    bool (*take_keys)(void *ctx, bool is_on);
    /* Returns the height of the terminal on standard output, or 0 if that is not a terminal. It must be set if
     * `take_keys` is. */
    size_t (*rows)(void *ctx);
    /* Serves an etcd data directory on a Unix socket, from this loop, until end_serving(); one directory at a time.
     * NULL if that is not supported. */
    enum err (*serve)(void *ctx, struct env *env, struct loop *loop, const char *data_dir,
                      const char *socket, struct errbuf *why);
    void (*end_serving)(void *ctx);
    const struct resolver *resolver; /* NULL: no DNS */
};

#endif
