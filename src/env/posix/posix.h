/* The real world: Linux files, threads and sockets, over libuv.
 *
 * Only this module and its .c files know system headers and libuv. */
#ifndef ENV_POSIX_H
#define ENV_POSIX_H

#include "env/env.h"

/* The loop thread is the one that calls this. One per process is usual; several work. A poll's
 * deadline is met to the next whole millisecond: timers fire up to 1 ms late. */
struct env *posix_env_new(void);
/* Keeps a statically linked program from loading name service modules. posix_env_new() calls it. */
void posix_use_static_resolver(void);
/* The same for a library inside another program. The loop never polls busily, and runs a job itself if the system
 * refuses a thread for it. ERR_IO: the system refuses descriptors or random bytes. */
FALLIBLE posix_env_new_embedded(struct env **out, struct errbuf *why);
void posix_env_free(struct env **env); /* executors, sockets and listeners must be closed */

/* Makes a crash log a stack trace, and disables core dumps unless GOTRACEBACK=crash is set. Call it before any
 * thread starts. */
void posix_handle_crashes(void);
bool posix_dumps_core(void);

/* The wall clock as a log_clock_fn, for a log that opens before the environment exists. It ignores `ctx`. */
int64_t posix_log_clock(void *ctx);

struct metrics;
void posix_executor_metrics(struct env *env, struct metrics *metrics);

/* Raises the soft limit of open descriptors to the hard one, as every Go program does when it
 * starts. Call it before posix_env_new(), which sizes accepting by the limit. */
void posix_raise_fd_limit(void);

/* Just the disk, for tools and tests that need no loop. Static storage. */
struct disk *posix_disk(void);
/* From now on, an error of that disk names the sandbox if owner and mode allow the denied access. Call it before
 * threads start. */
void posix_disk_note_sandbox(void);

/* Calls fn(ctx) on the loop thread when the process gets `signum`. At most 8 signals. */
typedef void signal_fn(int signum, void *ctx);
void posix_on_signal(struct env *env, int signum, signal_fn *fn, void *ctx);

/* Tells the service manager that started us ($NOTIFY_SOCKET) that we are ready. False: there is
 * none, or sending failed, which is logged. */
struct log;
bool posix_notify_ready(const struct log *log);
/* Until then, extends the service manager's timeout for as long as the process reads or writes files. It starts a
 * thread, because loading a database blocks the main one. */
void posix_notify_progress(const struct log *log);

/* Whether systemd's journal takes messages here. */
bool posix_has_journal(void);
/* One entry; `priority` as syslog's, 0 to 7. False: it did not get there. */
bool posix_journal_send(int priority, struct slice text);

/* The host name, as the system gives it; "" when it does not say. */
void posix_host_name(char *out, size_t cap);

/* Processors this process may run on. */
unsigned posix_cpu_count(void);

/* disk_read_file() for a file that is read more than once. If it is a pipe that has been read before
 * and has no writer now, the result is its last content. Any thread; may block without limit. */
FALLIBLE posix_reread_file(const char *path, size_t limit, struct buf *out, struct errbuf *why);

/* Until posix_on_signal() has them, SIGTERM and SIGINT end the process at once. That is the
 * system's default, but for process 1 of a container, which would not be ended: it leaves with
 * status 2 then, as a Go program does. There it is given the orphans of the container, too, and no
 * zombies stay of them; so a server may not wait for children of its own. */
void posix_end_on_signals(void);

/* A mapped file that cannot be read ends the process with fatal() and its name, instead of with
 * SIGBUS and no word. */
void posix_explain_unreadable_files(void);

/* Why this process may not read the file, with the command by which root lets it: "the user etcd may not read
 * /etc/etcd/key.pem: chown etcd /etc/etcd/key.pem". False: it may, or there is no such file. */
bool posix_explain_denied(const char *path, char *out, size_t cap);

/* Ends the process the way the signal would have, had nobody caught it. Process 1 leaves with
 * status 0, as etcd: a signal's default does not end it, and its container has stopped cleanly. */
[[noreturn]] void posix_die_of(int signum);

/* Process facts for /metrics: CPU seconds, resident and virtual bytes, open and most descriptors,
 * start time (seconds since 1970), threads. Zero where the system does not say. */
struct process_info {
    double cpu_seconds;
    double cpu_wait_seconds; /* The main thread was runnable, but had no CPU. */
    uint64_t resident_bytes;
    uint64_t virtual_bytes;
    uint64_t virtual_max;    /* RLIMIT_AS; UINT64_MAX: none */
    uint64_t received_bytes; /* over IP, by everything in the process's network namespace */
    uint64_t sent_bytes;
    uint64_t fd_open;
    uint64_t fd_max;
    double start_seconds;
    uint64_t threads;
    uint64_t log_lines_dropped; /* posix_log.h */
};
void posix_process_info(struct process_info *out);

/* Resident bytes that no file is behind: what the system cannot take back. Costs some microseconds; 0
 * where the system does not say. */
uint64_t posix_memory_used(void);

#endif
