/* The audit log's writer. It uses two buffers: the event loop appends lines to `filling`, up to a limit, while the
 * thread "audit" writes `writing` to the file. They are swapped when a write starts.
 *
 * When `filling` is full or a write fails, events are dropped and counted in `dropped`. report_dropped() later
 * writes that count as a line of its own. */
#include "api/audit.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/text/json_writer.h"
#include "logging/logging.h"

#include <stdio.h>

/* The buffer holds about 30,000 lines, which is more than a second's worth. Further lines are dropped and counted. */
#define PENDING_MAX ((size_t)8 << 20)
/* How long a line waits for others, so that many share the cost of a write. */
#define DELAY_NS (100 * NS_PER_MS)

struct lines {
    struct buf text;
    uint64_t events; /* one per line, plus the dropped events that its lines report */
};

struct audit {
    struct env *env;
    struct loop *loop;
    struct log log; /* the server log, for warnings */
    struct executor *thread;
    struct job job;
    struct timer timer;
    struct logging *file;
    struct buf head; /* the fields `ts` and `caller`, cached for the time `head_at` */
    mono_ns head_at;
    struct buf scratch;
    struct buf cluster; /* the field that accompanies each revision */
    struct lines filling;
    struct lines writing;  /* owned by the job while is_writing */
    uint64_t dropped;      /* dropped events that no line has reported yet */
    bool has_write_failed; /* set by the job: `writing` could not be written */
    bool is_writing;
    bool is_closing;  /* The thread is closed; only audit_flush_at_exit() writes. */
    bool must_reopen; /* Reopen the file before the next write. */
    bool has_reads;   /* --audit-reads */
    bool is_local_time;
};

/* ---- the thread ------------------------------------------------------------------------------ */

/* The logger's fallback sink, normally standard error. It is called when a write to the file fails. */
static void on_write_failed(void *ctx, enum log_level, struct slice)
{
    struct audit *audit = ctx;
    audit->has_write_failed = true;
}

static void write_job_run(struct job *job)
{
    struct audit *audit = CONTAINER_OF(job, struct audit, job);
    logging_write(audit->file, buf_slice(&audit->writing.text));
}

/* ---- when to write --------------------------------------------------------------------------- */

static void on_written(struct job *job);

/* Swaps the buffers and starts the write on the thread. */
static void write_now(struct audit *audit)
{
    struct lines empty = audit->writing;
    audit->writing = audit->filling;
    audit->filling = empty;
    if (audit->must_reopen) {
        audit->must_reopen = false;
        logging_reopen(audit->file);
    }
    audit->is_writing = true;
    audit->job = (struct job){.run = write_job_run, .done = on_written};
    executor_submit(audit->thread, &audit->job);
}

/* Starts a write now if the buffer is half full or the file must be reopened, and otherwise after DELAY_NS. */
static void write_when_due(struct audit *audit)
{
    if (audit->is_writing || audit->is_closing) {
        return;
    }
    if (audit->filling.text.len > PENDING_MAX / 2 || audit->must_reopen) {
        write_now(audit);
    } else if (audit->filling.text.len > 0 && !timer_running(&audit->timer)) {
        timer_start(audit->loop, &audit->timer, loop_now(audit->loop) + DELAY_NS);
    }
}

static void on_timer(struct timer *timer)
{
    struct audit *audit = CONTAINER_OF(timer, struct audit, timer);
    if (!audit->is_writing && audit->filling.text.len > 0) {
        write_now(audit);
    }
}

/* Empties `writing`. If the write failed, its events count as dropped. */
static void finish_write(struct audit *audit)
{
    audit->dropped += audit->has_write_failed ? audit->writing.events : 0;
    audit->has_write_failed = false;
    audit->writing.events = 0;
    buf_reset(&audit->writing.text);
}

static void on_written(struct job *job)
{
    struct audit *audit = CONTAINER_OF(job, struct audit, job);
    audit->is_writing = false;
    finish_write(audit);
    write_when_due(audit);
}

/* ---- lines ----------------------------------------------------------------------------------- */

/* The `caller` field, so that audit lines have the same form as those of the server log. */
#define TEXT_OF(x) #x
#define LINE_TEXT(line) TEXT_OF(line)
#define CALLER "api/audit.c:" LINE_TEXT(__LINE__)

/* Returns the timestamp and caller fields. All lines of one event-loop iteration share them, so the clock is read
 * once. */
static struct slice cached_head(struct audit *audit)
{
    mono_ns now = loop_now(audit->loop);
    struct buf *head = &audit->head;
    if (head->len == 0 || audit->head_at != now) {
        audit->head_at = now;
        buf_reset(head);
        struct json_writer json = json_continue_object(head, JSON_ESCAPE_ZAP, false);
        log_stamp(env_now_wall(audit->env), audit->is_local_time, json_open_string(&json, "ts"));
        json_close_string(&json);
        json_put_str(&json, "caller", CALLER);
    }
    return buf_slice(head);
}

static void warn_dropped(const struct audit *audit)
{
    LOG_WARN(&audit->log, "dropped audit log records because the disk is full or slow",
             log_u64("lines", audit->dropped));
}

/* Appends a line with the number of dropped events, once at least half of the buffer is free again. */
static void report_dropped(struct audit *audit)
{
    struct lines *lines = &audit->filling;
    if (audit->dropped == 0 || lines->text.len > PENDING_MAX / 2) {
        return;
    }
    struct json_writer json = json_begin_object(&lines->text, JSON_ESCAPE_ZAP);
    json_put_str(&json, "level", "warn");
    json_put_items(&json, cached_head(audit));
    json_put_str(&json, "msg", "lines are missing here");
    json_put_u64(&json, "lines", audit->dropped);
    json_end_line(&json);
    lines->events += audit->dropped;
    warn_dropped(audit);
    audit->dropped = 0;
}

void audit_write(struct audit *audit, const struct audit_event *event)
{
    struct buf *out = &audit->filling.text;
    report_dropped(audit);
    if (out->len >= PENDING_MAX) {
        audit->dropped++;
        return;
    }
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_ZAP);
    buf_append_str(json_open_string(&json, "level"), "info");
    json_close_string(&json);
    json_put_items(&json, cached_head(audit));
    json_put_str(&json, "msg", event->method);
    json_opt_text(&json, "user", event->user);
    json_opt_text(&json, "client", slice_str(event->client));
    json_opt_text(&json, "request", event->request);
    if (event->revision != 0) {
        json_put_u64(&json, "revision", (uint64_t)event->revision);
        json_put_items(&json, buf_slice(&audit->cluster));
    }
    json_opt_text(&json, "error", slice_str(event->error == NULL ? "" : event->error));
    json_put_items(&json, event->fields);
    json_end_line(&json);
    audit->filling.events++;
    write_when_due(audit);
}

struct buf *audit_scratch(struct audit *audit)
{
    buf_reset(&audit->scratch);
    return &audit->scratch;
}

bool audit_has_room(const struct audit *audit)
{
    return audit->filling.text.len <= PENDING_MAX / 2;
}

void audit_flush_at_exit(struct audit *audit)
{
    if (!audit->is_closing) {
        audit->is_closing = true;
        timer_stop(audit->loop, &audit->timer);
        executor_close(&audit->thread);
    }
    buf_fini(&audit->writing.text);
    audit->writing = audit->filling;
    audit->filling = (struct lines){0};
    write_job_run(&audit->job);
    finish_write(audit);
}

bool audit_has_reads(const struct audit *audit)
{
    return audit->has_reads;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

FALLIBLE audit_open(struct env *env, struct loop *loop, const struct config *config,
                    uint64_t cluster_id, struct audit **out, struct errbuf *why)
{
    *out = NULL;
    if (config->audit_log[0] == 0) {
        return ERR_OK;
    }
    struct audit *audit = NEW(struct audit);
    bool is_stdout = strcmp(config->audit_log, "-") == 0;
    const char *path = is_stdout ? "stdout" : config->audit_log;
    struct logging_options options = *config_logging_options(config);
    options.outputs = &path;
    options.output_count = 1;
    options.level = "info";
    options.format = "json";
    options.rotate = !is_stdout;
    options.needs_directory = true; /* a missing one may be a volume that is not mounted */
    options.is_queued = false;      /* the audit log has its own thread and queue */
    options.defers_threads = false;
    options.warnings = config_log(config);
    options.standard_error = (struct log_sink){.fn = on_write_failed, .ctx = audit};
    enum err err = logging_open(&options, &audit->file, why);
    if (err != ERR_OK) {
        mem_free(audit);
        return err_wrap(why, err, "--audit-log");
    }
    struct json_writer json = audit_fields(&audit->cluster);
    json_put_id(&json, "cluster_id", cluster_id);
    audit->env = env;
    audit->loop = loop;
    audit->log = config_log(config);
    audit->is_local_time = options.local_time;
    timer_init(&audit->timer, on_timer);
    audit->has_reads = config->audit_reads;
    audit->thread = env_executor_new(env, "audit", 1);
    *out = audit;
    return ERR_OK;
}

void audit_reopen(struct audit *audit)
{
    audit->must_reopen = true;
    write_when_due(audit);
}

void audit_close(struct audit **audit_ptr)
{
    struct audit *audit = *audit_ptr;
    if (audit == NULL) {
        return;
    }
    *audit_ptr = NULL;
    audit_flush_at_exit(audit);
    if (audit->dropped > 0) {
        warn_dropped(audit);
    }
    logging_close(&audit->file);
    buf_fini(&audit->writing.text);
    buf_fini(&audit->head);
    buf_fini(&audit->cluster);
    buf_fini(&audit->scratch);
    mem_free(audit);
}
