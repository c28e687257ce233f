/* A line is built in one buffer and handed to every sink. Order of the keys, separators and
 * escapes are zap's:
 *
 *   json     {"level":L,"ts":T,"logger":N,"caller":C,"msg":M,"k":v,...}\n
 *   console  T \t L \t N \t C \t M \t {"k": v, ...}\n      (no last column without fields)
 *
 * The console form writes its object with a blank behind each colon and comma. */
#include "base/log.h"

#include "base/digest.h"
#include "base/mem.h"
#include "base/text/gotext.h"
#include "base/text/json_writer.h"
#include "base/text/log_recent.h"
#include "base/text/redact.h"
#include "base/text/utf8.h"

#include <math.h>
#include <time.h>

#define NS_PER_US_I ((int64_t)1000)
#define NS_PER_SEC_I ((int64_t)1000000000)

/* zap's sampler counts in a table of this many slots a level, by the message's hash. */
#define SAMPLE_SLOTS 4096

struct sample_slot {
    _Atomic int64_t reset_at_ns; /* the second that is being counted ends here */
    _Atomic uint64_t count;
};

struct log_core {
    struct log_gate gate; /* first: log_enabled() reads it */
    struct log_options options;
    struct sample_slot *slots;   /* LOG_LEVEL_COUNT * SAMPLE_SLOTS, or NULL */
    struct log_recent *recent;   /* NULL without sampling */
    struct log_recent *failures; /* NULL without sampling */
};

static_assert(offsetof(struct log_core, gate) == 0, "log_enabled() reads the gate");

static const char *const level_names[LOG_LEVEL_COUNT] = {
    [LOG_LEVEL_DEBUG] = "debug", [LOG_LEVEL_INFO] = "info",     [LOG_LEVEL_WARN] = "warn",
    [LOG_LEVEL_ERROR] = "error", [LOG_LEVEL_DPANIC] = "dpanic", [LOG_LEVEL_PANIC] = "panic",
    [LOG_LEVEL_FATAL] = "fatal",
};

/* ---- life cycle ------------------------------------------------------------------------ */

struct log_core *log_core_new(const struct log_options *options)
{
    ASSERT(options->clock != NULL);
    ASSERT(options->sink_count <= LOG_SINKS_MAX);
    ASSERT((unsigned)options->level < LOG_LEVEL_COUNT);
    struct log_core *core = NEW(struct log_core);
    core->options = *options;
    atomic_init(&core->gate.level, (int)options->level);
    if (options->sampling) {
        core->slots = mem_zalloc(sizeof(struct sample_slot) * LOG_LEVEL_COUNT * SAMPLE_SLOTS);
        core->recent = NEW(struct log_recent);
        core->failures = NEW(struct log_recent);
    }
    return core;
}

void log_core_free(struct log_core **core)
{
    if (*core != NULL) {
        mem_free((*core)->slots);
        mem_free((*core)->recent);
        mem_free((*core)->failures);
        mem_free(*core);
        *core = NULL;
    }
}

struct log_recent *log_recent_of(const struct log *log)
{
    return log->core == NULL ? NULL : log->core->recent;
}

struct log_recent *log_failures_of(const struct log *log)
{
    return log == NULL || log->core == NULL ? NULL : log->core->failures;
}

void log_note_failure(const struct log *log, const char *operation, const char *error,
                      const char *client)
{
    struct log_recent *failures = log_failures_of(log);
    if (failures != NULL) {
        const struct log_options *options = &log->core->options;
        log_recent_add_failure(failures, options->clock(options->clock_ctx), operation, error,
                               client);
    }
}

/* ---- the sampler --------------------------------------------------------------------------- */

/* May this line be written? A slot counts the lines of its second, as zap's counters do. */
static bool sample(struct log_core *core, enum log_level level, const char *message, int64_t now)
{
    if (core->slots == NULL) {
        return true;
    }
    uint64_t hash = hash64(0, slice_str(message));
    struct sample_slot *slot = &core->slots[(size_t)level * SAMPLE_SLOTS + hash % SAMPLE_SLOTS];
    if (atomic_load(&slot->reset_at_ns) <= now) {
        atomic_store(&slot->reset_at_ns, now + NS_PER_SEC_I);
        atomic_store(&slot->count, 0);
    }
    uint64_t count = atomic_fetch_add(&slot->count, 1) + 1;
    return count <= LOG_SAMPLE_FIRST || (count - LOG_SAMPLE_FIRST) % LOG_SAMPLE_THEREAFTER == 0;
}

/* ---- values ---------------------------------------------------------------------------------- */

/* URLs reach the log from many places, also inside of error messages, so their credentials are removed here. */
static void put_redacted(struct json_writer *json, const char *name, struct slice text)
{
    struct buf redacted = {0};
    if (redact_find_userinfo(text).len > 0) {
        redact_urls(text, &redacted);
        text = buf_slice(&redacted);
    }
    json_put_text(json, name, text);
    buf_fini(&redacted);
}

static void put_value(struct json_writer *json, const struct log_field *field)
{
    switch (field->kind) {
    case LOG_KIND_SKIP:
        UNREACHABLE();
    case LOG_KIND_STR:
        put_redacted(json, nullptr, field->value.text);
        break;
    case LOG_KIND_STRS:
        json_open_array(json, nullptr);
        for (size_t i = 0; i < field->count; i++) {
            put_redacted(json, nullptr, slice_str(field->value.texts[i]));
        }
        json_close(json);
        break;
    case LOG_KIND_INT:
        json_put_i64(json, nullptr, field->value.i64);
        break;
    case LOG_KIND_UINT:
        json_put_u64(json, nullptr, field->value.u64);
        break;
    case LOG_KIND_BOOL:
        json_put_bool(json, nullptr, field->value.boolean);
        break;
    case LOG_KIND_DURATION:
        json_put_formatted(json, nullptr, go_format_duration, field->value.i64);
        break;
    case LOG_KIND_HEX:
        json_put_id(json, nullptr, field->value.u64);
        break;
    }
}

static void put_fields(struct json_writer *json, const struct log_field *fields, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (fields[i].kind != LOG_KIND_SKIP) {
            json_put_name(json, slice_str(fields[i].key));
            put_value(json, &fields[i]);
        }
    }
}

/* ---- the stamp ------------------------------------------------------------------------------ */

/* Writes `value` as exactly `width` digits. */
static void put_digits(char *at, unsigned value, unsigned width)
{
    while (width > 0) {
        at[--width] = (char)('0' + value % 10);
        value /= 10;
    }
}

/* Go's layout 2006-01-02T15:04:05.000000Z0700: microseconds, cut and not rounded. Of whole seconds:
 * RFC 3339's 2006-01-02T15:04:05Z07:00. */
static void append_stamp(struct buf *out, int64_t now_ns, bool is_local, bool is_whole_seconds)
{
    int64_t seconds = now_ns / NS_PER_SEC_I;
    int64_t rest = now_ns % NS_PER_SEC_I;
    if (rest < 0) {
        rest += NS_PER_SEC_I;
        seconds--;
    }
    time_t when = (time_t)seconds;
    struct tm tm = {0};
    if (is_local) {
        localtime_r(&when, &tm);
    } else {
        gmtime_r(&when, &tm);
    }
    char text[] = "0000-00-00T00:00:00.000000";
    put_digits(text, (unsigned)(tm.tm_year + 1900), 4);
    put_digits(text + 5, (unsigned)tm.tm_mon + 1, 2);
    put_digits(text + 8, (unsigned)tm.tm_mday, 2);
    put_digits(text + 11, (unsigned)tm.tm_hour, 2);
    put_digits(text + 14, (unsigned)tm.tm_min, 2);
    put_digits(text + 17, (unsigned)tm.tm_sec, 2);
    put_digits(text + 20, (unsigned)(rest / NS_PER_US_I), 6);
    buf_append(out, text, is_whole_seconds ? 19 : 26);
    long offset_min = tm.tm_gmtoff / 60;
    if (offset_min == 0) {
        buf_append_byte(out, 'Z');
        return;
    }
    char zone[] = "+00:00";
    unsigned minutes = (unsigned)(offset_min < 0 ? -offset_min : offset_min);
    zone[0] = offset_min < 0 ? '-' : '+';
    put_digits(zone + 1, minutes / 60, 2);
    put_digits(zone + 4, minutes % 60, 2);
    buf_append(out, zone, 3);
    buf_append_str(out, zone + (is_whole_seconds ? 3 : 4));
}

void log_stamp(int64_t now_ns, bool is_local, struct buf *out)
{
    append_stamp(out, now_ns, is_local, false);
}

/* ---- lines
 * ---------------------------------------------------------------------------------------- */

/* The last two parts of a path: "../src/server/node.c" is "server/node.c". */
static const char *short_file(const char *file)
{
    const char *last = strrchr(file, '/');
    if (last == NULL) {
        return file;
    }
    while (last > file && last[-1] != '/') {
        last--;
    }
    return last;
}

static void append_caller(struct buf *out, const char *file, int line)
{
    buf_append_str(out, short_file(file));
    buf_append_byte(out, ':');
    buf_append_i64(out, line);
}

struct line {
    enum log_level level;
    const char *name;
    const char *file;
    int number;
    const char *message;
    const struct log_field *fields;
    size_t field_count;
    int64_t now_ns;
};

static void append_json(struct buf *out, const struct line *line, const struct log_options *options)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_ZAP);
    buf_append_str(json_open_string(&json, "level"), level_names[line->level]);
    json_close_string(&json);
    append_stamp(json_open_string(&json, "ts"), line->now_ns, options->local_time,
                 options->whole_seconds);
    json_close_string(&json);
    if (line->name != NULL) {
        json_put_str(&json, "logger", line->name);
    }
    append_caller(json_open_string(&json, "caller"), line->file, line->number);
    json_close_string(&json);
    put_redacted(&json, "msg", slice_str(line->message));
    put_fields(&json, line->fields, line->field_count);
    json_end_line(&json);
}

static void append_console(struct buf *out, const struct line *line,
                           const struct log_options *options)
{
    append_stamp(out, line->now_ns, options->local_time, options->whole_seconds);
    buf_append_byte(out, '\t');
    buf_append_str(out, level_names[line->level]);
    buf_append_byte(out, '\t');
    if (line->name != NULL) {
        buf_append_str(out, line->name);
        buf_append_byte(out, '\t');
    }
    append_caller(out, line->file, line->number);
    buf_append_byte(out, '\t');
    redact_urls(slice_str(line->message), out);
    size_t before = out->len;
    buf_append_byte(out, '\t');
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_ZAP);
    json.layout = JSON_SPACED;
    put_fields(&json, line->fields, line->field_count);
    if (json.has_items) {
        json_end(&json);
    } else {
        out->len = before;
    }
    buf_append_byte(out, '\n');
}

void log_write(const struct log *log, enum log_level level, const char *file, int number,
               const char *message, const struct log_field *fields, size_t field_count)
{
    struct log_core *core = log->core;
    const struct log_options *options = &core->options;
    int64_t now = options->clock(options->clock_ctx);
    if (!sample(core, level, message, now)) {
        return;
    }
    if (level >= LOG_LEVEL_WARN && core->recent != NULL) {
        log_recent_add(core->recent, level, now, message, fields, field_count);
    }
    struct line line = {
        .level = level,
        .name = log->name,
        .file = file,
        .number = number,
        .message = message,
        .fields = fields,
        .field_count = field_count,
        .now_ns = now,
    };
    struct buf out = {0};
    buf_reserve(&out, 512);
    switch (options->format) {
    case LOG_FORMAT_JSON:
        append_json(&out, &line, options);
        break;
    case LOG_FORMAT_CONSOLE:
        append_console(&out, &line, options);
        break;
    }
    for (size_t i = 0; i < options->sink_count; i++) {
        options->sinks[i].fn(options->sinks[i].ctx, level, buf_slice(&out));
    }
    buf_fini(&out);
}

/* ---- levels ---------------------------------------------------------------------------- */

void log_level_set(struct log_core *core, enum log_level level)
{
    ASSERT((unsigned)level < LOG_LEVEL_COUNT);
    atomic_store(&core->gate.level, (int)level);
}

enum log_level log_level_get(const struct log_core *core)
{
    return (enum log_level)atomic_load(&core->gate.level);
}

const char *log_level_name(enum log_level level)
{
    ASSERT((unsigned)level < LOG_LEVEL_COUNT);
    return level_names[level];
}

FALLIBLE log_level_parse(struct slice text, enum log_level *out, struct errbuf *why)
{
    char lower[16] = "";
    for (size_t i = 0; i < text.len && i + 1 < sizeof(lower); i++) {
        uint8_t c = text.data[i];
        lower[i] = (char)(c >= 'A' && c <= 'Z' ? c | 0x20 : c);
    }
    if (text.len == 0) {
        *out = LOG_LEVEL_INFO;
        return ERR_OK;
    }
    if (strcmp(lower, "warning") == 0) {
        *out = LOG_LEVEL_WARN;
        return ERR_OK;
    }
    for (int level = 0; level < LOG_LEVEL_COUNT; level++) {
        if (text.len < sizeof(lower) && strcmp(lower, level_names[level]) == 0) {
            *out = (enum log_level)level;
            return ERR_OK;
        }
    }
    struct buf quoted = {0};
    go_quote(text, &quoted);
    enum err err =
        errf(why, ERR_INVALID, "unrecognized level: %s (debug, info, warn, error, panic, fatal)",
             buf_cstr(&quoted));
    buf_fini(&quoted);
    return err;
}
