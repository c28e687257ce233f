#include "env/posix/posix_log.h"

#include "base/mem.h"
#include "env/posix/posix_priv.h"
#include "env/posix/posix_thread.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

/* The queue limit of each sink, some 4,000 lines. Further lines are dropped. */
#define QUEUE_BYTES_MAX ((size_t)1 << 20)
/* Callers wait for a sink at most this long in one stall, which is half of the default election timeout. The budget
 * is refilled by the elapsed time divided by WAIT_REFILL_DIVISOR, so a sink that is always slow takes at most that
 * share of a caller's time. */
#define WAIT_BUDGET_NS (500 * NS_PER_MS)
#define WAIT_REFILL_DIVISOR 10
/* An exit waits this long for all sinks together; lines that are still queued then are lost. */
#define FLUSH_NS (2 * NS_PER_SEC)
#define FATAL_MESSAGE_MS 1000 /* how long a fatal message waits for standard error */

struct queued_line {
    struct list link;
    enum log_level level;
    size_t len;
    uint8_t text[];
};

/* The queue and the thread of one sink. */
struct writer {
    struct log_queue *queue;
    struct log_sink sink;
    struct posix_thread *thread; /* NULL until posix_log_queue_start() */

    /* Under the queue's monitor. */
    struct list lines;
    size_t bytes;          /* of `lines` and the line that is being written */
    uint64_t queued_count; /* lines ever queued; written_count follows it */
    uint64_t written_count;
    uint64_t unreported_drops;
    mono_ns writing_since; /* 0: the thread is not inside of the sink */
    bool is_reporting;     /* the thread is logging the number of dropped lines */
    /* Callers do not wait for their lines. Set when the wait budget runs out or the stream is full, and cleared
     * when the queue has drained. */
    bool is_lagging;
    uint64_t wait_budget_ns; /* what remains of WAIT_BUDGET_NS */
    mono_ns refilled_at;
};

struct log_queue {
    struct list link; /* of open_queues */
    const struct log *log;
    struct posix_monitor *monitor;
    bool is_closing; /* under the monitor */
    size_t writer_count;
    struct writer writers[LOG_SINKS_MAX];
};

static pthread_once_t exit_hooks_once = PTHREAD_ONCE_INIT;
static pthread_mutex_t open_queues_lock = PTHREAD_MUTEX_INITIALIZER;
static struct list open_queues = {&open_queues, &open_queues};
static _Atomic uint64_t dropped_total;
static __thread bool is_writer_thread;

/* ---- standard streams ------------------------------------------------------------------------ */

/* Errors are ignored, because there is nowhere left to report them. */
static void write_fully(int fd, struct slice bytes)
{
    while (bytes.len > 0) {
        ssize_t written = write(fd, bytes.data, bytes.len);
        if (written >= 0) {
            bytes = slice_skip(bytes, (size_t)written);
        } else if (errno == EAGAIN) { /* the descriptor was inherited with O_NONBLOCK */
            (void)poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, -1);
        } else if (errno != EINTR) {
            return;
        }
    }
}

void posix_log_stdout(void *, enum log_level, struct slice line)
{
    /* The audit log may share the stream, and a pipe splits its large writes. */
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    pthread_mutex_lock(&lock);
    write_fully(STDOUT_FILENO, line);
    pthread_mutex_unlock(&lock);
}

void posix_log_stderr(void *, enum log_level, struct slice line)
{
    write_fully(STDERR_FILENO, line);
}

static bool becomes_writable(int fd, int timeout_ms)
{
    return poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, timeout_ms) != 0;
}

/* A full pipe or socket can be recognized without waiting; other stalls cannot. */
static bool is_known_to_block(const struct log_sink *sink)
{
    return (sink->fn == posix_log_stdout && !becomes_writable(STDOUT_FILENO, 0)) ||
           (sink->fn == posix_log_stderr && !becomes_writable(STDERR_FILENO, 0));
}

/* ---- the writer thread ----------------------------------------------------------------------- */

/* Passes the oldest line to the sink. The caller holds the monitor, which is released during the write. */
static void write_next(struct writer *writer)
{
    struct posix_monitor *monitor = writer->queue->monitor;
    struct queued_line *line = CONTAINER_OF(list_pop(&writer->lines), struct queued_line, link);
    size_t len = line->len;
    writer->writing_since = posix__now();
    posix_monitor_leave(monitor);
    writer->sink.fn(writer->sink.ctx, line->level, slice_of(line->text, len));
    mem_free(line);
    posix_monitor_enter(monitor);
    writer->writing_since = 0;
    writer->bytes -= len;
    writer->written_count++;
    posix_monitor_notify(monitor);
}

/* Logs the number of dropped lines. The caller holds the monitor, which is released meanwhile. */
static void report_drops(struct writer *writer)
{
    struct log_queue *queue = writer->queue;
    uint64_t count = writer->unreported_drops;
    writer->unreported_drops = 0;
    writer->is_reporting = true;
    posix_monitor_leave(queue->monitor);
    LOG_WARN(queue->log, "dropped log lines because a log output was blocked",
             log_u64("dropped-lines", count));
    posix_monitor_enter(queue->monitor);
    writer->is_reporting = false;
    posix_monitor_notify(queue->monitor);
}

static void writer_main(void *ctx)
{
    struct writer *writer = ctx;
    struct log_queue *queue = writer->queue;
    sigset_t signals;
    sigemptyset(&signals);
    /* As in Go, a closed standard stream ends the process, and any other closed pipe does not. */
    if (writer->sink.fn == posix_log_stdout || writer->sink.fn == posix_log_stderr) {
        sigaddset(&signals, SIGPIPE);
    }
    sigaddset(&signals, SIGPROF); /* posix_profile.c */
    pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
    is_writer_thread = true;
    posix_monitor_enter(queue->monitor);
    while (!queue->is_closing) {
        if (!list_empty(&writer->lines)) {
            write_next(writer);
        } else if (writer->unreported_drops > 0) {
            report_drops(writer);
        } else {
            writer->is_lagging = false;
            posix_monitor_wait(queue->monitor, UINT64_MAX);
        }
    }
    posix_monitor_leave(queue->monitor);
}

static FALLIBLE start_writers(struct log_queue *queue, struct errbuf *why)
{
    for (size_t i = 0; i < queue->writer_count; i++) {
        struct writer *writer = &queue->writers[i];
        if (writer->thread == NULL) {
            TRY(posix_thread_start("log", writer_main, writer, &writer->thread, why));
        }
    }
    return ERR_OK;
}

/* ---- logging --------------------------------------------------------------------------------- */

/* Waits, with the monitor held, until the last queued line is written or the wait budget runs out. Only time that
 * the writer spends in the sink is charged to the budget, not time in which it waits for a CPU. */
static void await_written(struct writer *writer)
{
    uint64_t number = writer->queued_count;
    mono_ns now = posix__now();
    uint64_t refilled = writer->wait_budget_ns + (now - writer->refilled_at) / WAIT_REFILL_DIVISOR;
    writer->wait_budget_ns = MIN(refilled, WAIT_BUDGET_NS);
    writer->refilled_at = now;
    while (writer->written_count < number && !writer->is_lagging && !writer->queue->is_closing) {
        mono_ns before = now;
        bool was_writing = writer->writing_since != 0;
        /* Check every 5 ms, because the writer does not notify when it enters the sink. */
        posix_monitor_wait(writer->queue->monitor, now + 5 * NS_PER_MS);
        now = posix__now();
        uint64_t spent_ns = was_writing ? now - before : 0;
        writer->wait_budget_ns -= MIN(spent_ns, writer->wait_budget_ns);
        writer->is_lagging |= writer->wait_budget_ns == 0 && writer->written_count < number;
    }
}

/* Replaces the real sink: queues the line and waits for it, or drops it if the queue is full. Before the writer
 * thread starts, it writes directly if it can. */
static void enqueue_line(void *ctx, enum log_level level, struct slice text)
{
    struct writer *writer = ctx;
    struct posix_monitor *monitor = writer->queue->monitor;
    size_t bytes_max = level >= LOG_LEVEL_PANIC ? 2 * QUEUE_BYTES_MAX : QUEUE_BYTES_MAX;
    bool would_block = is_known_to_block(&writer->sink);
    if (writer->thread == NULL && writer->bytes == 0 && !would_block) {
        writer->sink.fn(writer->sink.ctx, level, text);
        return;
    }
    struct queued_line *line = mem_alloc(sizeof(*line) + text.len);
    line->level = level;
    line->len = text.len;
    memcpy(line->text, text.data, text.len);
    posix_monitor_enter(monitor);
    /* An empty queue takes a line of any length. */
    if (writer->bytes > 0 && writer->bytes + text.len > bytes_max) {
        writer->unreported_drops++;
        atomic_fetch_add(&dropped_total, 1);
        mem_free(line);
    } else {
        list_add_tail(&writer->lines, &line->link);
        writer->bytes += text.len;
        writer->queued_count++;
        writer->is_lagging |= would_block;
        posix_monitor_notify(monitor);
        if (!is_writer_thread && writer->thread != NULL) {
            await_written(writer);
        }
    }
    posix_monitor_leave(monitor);
}

uint64_t posix_log_dropped(void)
{
    return atomic_load(&dropped_total);
}

/* ---- flushing -------------------------------------------------------------------------------- */

static bool is_drained(const struct log_queue *queue)
{
    for (size_t i = 0; i < queue->writer_count; i++) {
        const struct writer *writer = &queue->writers[i];
        if (writer->written_count < writer->queued_count || writer->unreported_drops > 0 ||
            writer->is_reporting) {
            return false;
        }
    }
    return true;
}

/* Waits, with the monitor held, until all lines are written, and starts the writer threads if necessary. Returns
 * false if that fails or the deadline passes. */
static bool await_drained(struct log_queue *queue, mono_ns deadline)
{
    bool has_time = true;
    if (!is_drained(queue) && start_writers(queue, NULL) != ERR_OK) {
        return false;
    }
    while (!is_drained(queue) && has_time) {
        has_time = posix_monitor_wait(queue->monitor, deadline);
    }
    return is_drained(queue);
}

static void flush_open_queues(void)
{
    mono_ns deadline = posix__now() + FLUSH_NS;
    pthread_mutex_lock(&open_queues_lock);
    LIST_FOR_EACH (&open_queues, node) {
        struct log_queue *queue = CONTAINER_OF(node, struct log_queue, link);
        posix_monitor_enter(queue->monitor);
        await_drained(queue, deadline);
        posix_monitor_leave(queue->monitor);
    }
    pthread_mutex_unlock(&open_queues_lock);
}

/* Flushes the queues, and then prints the message of fatal() or a failed ASSERT. The text is shorter than PIPE_BUF,
 * so a writable pipe takes it without blocking. */
static void write_fatal_message(const char *text)
{
    flush_open_queues();
    if (becomes_writable(STDERR_FILENO, FATAL_MESSAGE_MS)) {
        write_fully(STDERR_FILENO, slice_str(text));
    }
}

static void install_exit_hooks(void)
{
    int failed = atexit(flush_open_queues);
    ASSERT(failed == 0);
    last_words_hook_set(write_fatal_message);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

struct log_queue *posix_log_queue_open(struct log_options *options, const struct log *log)
{
    struct log_queue *queue = NEW(struct log_queue);
    queue->log = log;
    queue->monitor = posix_monitor_new();
    queue->writer_count = options->sink_count;
    for (size_t i = 0; i < options->sink_count; i++) {
        struct writer *writer = &queue->writers[i];
        *writer = (struct writer){.queue = queue,
                                  .sink = options->sinks[i],
                                  .wait_budget_ns = WAIT_BUDGET_NS,
                                  .refilled_at = posix__now()};
        list_init(&writer->lines);
        options->sinks[i] = (struct log_sink){.fn = enqueue_line, .ctx = writer};
    }
    pthread_once(&exit_hooks_once, install_exit_hooks);
    pthread_mutex_lock(&open_queues_lock);
    list_add_tail(&open_queues, &queue->link);
    pthread_mutex_unlock(&open_queues_lock);
    return queue;
}

void posix_log_queue_start(struct log_queue *queue)
{
    struct errbuf why;
    if (start_writers(queue, &why) != ERR_OK) {
        fatal("cannot start the log writer: %s", why.text);
    }
}

bool posix_log_queue_close(struct log_queue **queue_ptr)
{
    struct log_queue *queue = *queue_ptr;
    if (queue == NULL) {
        return true;
    }
    *queue_ptr = NULL;
    pthread_mutex_lock(&open_queues_lock);
    list_del(&queue->link);
    pthread_mutex_unlock(&open_queues_lock);
    posix_monitor_enter(queue->monitor);
    bool has_drained = await_drained(queue, posix__now() + FLUSH_NS);
    queue->is_closing = true;
    posix_monitor_notify(queue->monitor);
    posix_monitor_leave(queue->monitor);
    if (!has_drained) {
        return false;
    }
    for (size_t i = 0; i < queue->writer_count; i++) {
        posix_thread_join(&queue->writers[i].thread);
    }
    posix_monitor_free(&queue->monitor);
    mem_free(queue);
    return true;
}

FALLIBLE posix_log_copy_owner(const char *from, const char *to, struct errbuf *why)
{
    struct stat old;
    if (stat(from, &old) != 0) {
        return errf(why, ERR_IO, "stat %s: %s", from, strerror(errno));
    }
    /* Only root can change the owner, so fall back to changing just the group. */
    if (chown(to, old.st_uid, old.st_gid) != 0 && chown(to, (uid_t)-1, old.st_gid) != 0) {
        return errf(why, ERR_IO, "chown %s: %s", to, strerror(errno));
    }
    return ERR_OK;
}
