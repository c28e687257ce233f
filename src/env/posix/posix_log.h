/* A bounded queue between a logger and its sinks, so that a stalled pipe, journal or file system
 * cannot freeze the process.
 *
 * Each sink has its own queue and writer thread. Normally the caller waits until its line is written,
 * so the log is as current as with direct writes. It stops waiting when the sink is slow, and does
 * not wait again until the queue has drained. A full queue drops new lines; they are counted, and a
 * warning with their number follows the queued lines. Fatal lines are queued beyond the bound.
 *
 * All queues are flushed, with a bounded wait, in exit(), fatal() and a failed ASSERT.
 *
 * Threads: any thread may log. Each sink is called by one thread only. */
#ifndef ENV_POSIX_LOG_H
#define ENV_POSIX_LOG_H

#include "base/log.h"

struct log_queue;

/* Replaces the sinks in `options` with queued ones. `log` takes the warning about dropped lines; it
 * is borrowed, and its core must be set before the first line is logged. */
struct log_queue *posix_log_queue_open(struct log_options *options, const struct log *log);
/* Starts the writer threads. Until then only one thread may log, and it writes directly unless the stream is full. */
void posix_log_queue_start(struct log_queue *queue);
/* Flushes and frees; NULLs; safe on NULL. Returns false if a sink is still blocked after the bounded
 * wait. That call may return later, so the caller must not free the sinks or `log`. */
bool posix_log_queue_close(struct log_queue **queue);

/* Returns the number of lines that this process has dropped, summed over all sinks. */
uint64_t posix_log_dropped(void);

/* Sinks that block until the line is written. They bypass stdio, whose locks exit() may need. */
void posix_log_stdout(void *ctx, enum log_level level, struct slice line);
void posix_log_stderr(void *ctx, enum log_level level, struct slice line);
/* Gives a new log file the group of the rotated one, and its owner if the process may do that.
 *
 * ERR_IO   the group could not be set */
FALLIBLE posix_log_copy_owner(const char *from, const char *to, struct errbuf *why);

#endif
