/* Each entry of --log-outputs becomes a sink, a callback that takes lines (base/log.h). A sink for a file has a
 * `struct output`. With rotation, write_line() renames a file that would exceed its size to a "backup" with a
 * timestamp, and a "sweep" then deletes old backups and compresses the others:
 *
 *   etcd.log -> etcd-2006-01-02T15-04-05.000.log -> etcd-2006-01-02T15-04-05.000.log.gz */
#include "logging/logging.h"

#include "base/text/gotext.h"
#include "codec/json/json.h"
#include "env/posix/posix.h"
#include "env/posix/posix_log.h"
#include "logging/log_compress.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <time.h>

#define MEGABYTE ((uint64_t)1 << 20)
#define DAY_NS (24 * GO_NS_PER_HOUR)
#define MAXSIZE_DEFAULT_MB 100
#define BACKUPS_MAX 10000 /* rotated files that one sweep examines */
/* The length of "-2006-01-02T15-04-05.000", the timestamp between the name and the extension of a rotated file. */
#define STAMP_LEN 24
#define JOURNAL "systemd/journal"

struct rotation {
    bool on;
    uint64_t size_max;    /* bytes */
    int64_t age_max_ns;   /* 0: no limit */
    uint64_t backups_max; /* 0: no limit */
    bool local_time;
    bool compress;
    const char *unknown_key; /* an unknown key in --log-rotation-config-json, or NULL */
};

struct output {
    struct file *file;
    const char *path;
    uint64_t size;
    bool must_reopen; /* set by logging_reopen(), for the next write */
    struct rotation rotation;
    struct logging *logging;
    struct log_compressor *compressor; /* NULL without rotation.compress */
    _Atomic int64_t rotated_at_ns;     /* for the compressor's thread */
};

struct logging {
    struct arena arena;
    struct logging_options options;
    struct log_core *core;
    struct log_sink sinks[LOG_SINKS_MAX];
    size_t sink_count;
    struct output outputs[LOG_SINKS_MAX];
    size_t output_count;
    struct log log;
    struct log_queue *queue; /* NULL without options.is_queued */
    const char *unknown_key; /* as in struct rotation */
};

/* ---- rotation -------------------------------------------------------------------------------- */

/* Directory, name and extension of a log file: "a/b.log" is "a/", "b" and ".log". */
struct name {
    struct slice dir; /* with its slash, or empty */
    struct slice stem;
    struct slice extension;
};

static struct name split_name(const char *path)
{
    const char *slash = strrchr(path, '/');
    const char *base = slash == NULL ? path : slash + 1;
    const char *dot = strrchr(base, '.');
    const char *end = path + strlen(path);
    dot = dot == NULL ? end : dot;
    return (struct name){
        .dir = slice_of(path, (size_t)(base - path)),
        .stem = slice_of(base, (size_t)(dot - base)),
        .extension = slice_of(dot, (size_t)(end - dot)),
    };
}

/* Appends the path that the file gets if it is rotated at `now_ns`. */
static void backup_path(const struct output *output, int64_t now_ns, struct buf *path)
{
    struct name name = split_name(output->path);
    time_t seconds = (time_t)(now_ns / GO_NS_PER_SEC);
    struct tm tm = {0};
    char stamp[32];
    if (output->rotation.local_time) {
        localtime_r(&seconds, &tm);
    } else {
        gmtime_r(&seconds, &tm);
    }
    strftime(stamp, sizeof(stamp), "-%Y-%m-%dT%H-%M-%S", &tm);
    buf_append_slice(path, name.dir);
    buf_append_slice(path, name.stem);
    buf_printf(path, "%s.%03d", stamp, (int)(now_ns / GO_NS_PER_MS % 1000));
    buf_append_slice(path, name.extension);
}

struct backups {
    struct arena *arena;
    struct name name;
    const char *names[BACKUPS_MAX];
    size_t count;
};

/* Collects a directory entry if it is named like a backup of this log file, compressed or not. */
static void collect_backup(const char *text, void *ctx)
{
    struct backups *backups = ctx;
    struct slice file = slice_str(text);
    const struct name *name = &backups->name;
    bool has_room = backups->count < BACKUPS_MAX;
    if (!has_room || file.len < name->stem.len + STAMP_LEN + name->extension.len ||
        !slice_starts(file, name->stem)) {
        return;
    }
    struct slice stamp = slice_of(file.data + name->stem.len, STAMP_LEN);
    struct slice tail = slice_skip(file, name->stem.len + STAMP_LEN);
    static const char pattern[] = "-0000-00-00T00-00-00.000";
    for (size_t i = 0; i < STAMP_LEN; i++) {
        bool is_digit = stamp.data[i] >= '0' && stamp.data[i] <= '9';
        if (pattern[i] == '0' ? !is_digit : stamp.data[i] != (uint8_t)pattern[i]) {
            return;
        }
    }
    struct slice suffix = slice_skip(tail, name->extension.len);
    if (slice_starts(tail, name->extension) &&
        (suffix.len == 0 || slice_eq_str(suffix, LOG_COMPRESS_SUFFIX))) {
        backups->names[backups->count++] = arena_strndup(backups->arena, text, file.len);
    }
}

static int newest_first(const void *a, const void *b)
{
    return strcmp(*(const char *const *)b, *(const char *const *)a);
}

/* Returns the base name of a file that was rotated exactly at the age limit, or "" without a limit. Names sort by
 * time, so all smaller ones have expired. */
static const char *oldest_kept_name(const struct output *output, struct arena *arena,
                                    int64_t now_ns)
{
    struct buf path = {0};
    if (output->rotation.age_max_ns == 0) {
        return "";
    }
    backup_path(output, now_ns - output->rotation.age_max_ns, &path);
    size_t dir_len = split_name(output->path).dir.len;
    const char *copy = arena_strndup(arena, buf_cstr(&path) + dir_len, path.len - dir_len);
    buf_fini(&path);
    return copy;
}

static const char *path_of_backup(struct backups *backups, const char *base)
{
    const struct slice dir = backups->name.dir;
    return arena_printf(backups->arena, "%.*s%s", (int)dir.len,
                        dir.len == 0 ? "" : (const char *)dir.data, base);
}

/* Returns the log for rotation errors: options.warnings if set, else this log itself if it is queued. */
static const struct log *warnings_of(const struct output *output)
{
    const struct logging *logging = output->logging;
    const struct log *warnings = &logging->options.warnings;
    return warnings->core == NULL && logging->options.is_queued ? &logging->log : warnings;
}

/* Returns false if the compressor is closing. */
static bool compress_backup(struct output *output, struct log_compressor *compressor,
                            const char *path)
{
    struct errbuf why = {""};
    enum err err = log_compress_file(compressor, path, &why);
    if (err != ERR_OK && err != ERR_CANCELED) {
        LOG_WARN(warnings_of(output),
                 "failed to compress a rotated log file; retrying after the next rotation",
                 log_str("path", path), log_error(why.text));
    }
    return err != ERR_CANCELED;
}

/* Removes the rotated files that exceed the number or the age, and compresses the others if there is
 * a compressor. */
static void sweep_backups(struct output *output, struct log_compressor *compressor, int64_t now_ns)
{
    const struct rotation *rotation = &output->rotation;
    struct disk *disk = output->logging->options.disk;
    if (rotation->backups_max == 0 && rotation->age_max_ns == 0 && compressor == NULL) {
        return;
    }
    struct arena arena;
    arena_init(&arena);
    struct backups *backups = ARENA_NEW(&arena, struct backups);
    *backups = (struct backups){.arena = &arena, .name = split_name(output->path)};
    const struct slice dir = backups->name.dir;
    const char *directory =
        dir.len == 0 ? "." : arena_strndup(&arena, (const char *)dir.data, dir.len);
    const char *limit = oldest_kept_name(output, &arena, now_ns);
    if (disk_list(disk, directory, collect_backup, backups, NULL) == ERR_OK && backups->count > 0) {
        qsort(backups->names, backups->count, sizeof(backups->names[0]), newest_first);
    }
    size_t plain_len = backups->name.stem.len + STAMP_LEN + backups->name.extension.len;
    size_t backup_number = 0; /* a file and its unfinished compressed copy count as one */
    bool may_continue = true;
    for (size_t i = 0; i < backups->count && may_continue; i++) {
        const char *base = backups->names[i];
        const char *path = path_of_backup(backups, base);
        backup_number += i == 0 || strncmp(base, backups->names[i - 1], plain_len) != 0;
        if ((rotation->backups_max > 0 && backup_number > rotation->backups_max) ||
            strcmp(base, limit) < 0) {
            struct errbuf why = {""};
            enum err err = disk_unlink(disk, path, &why);
            if (err != ERR_OK && err != ERR_NOT_FOUND) {
                LOG_WARN(warnings_of(output), "failed to delete a rotated log file",
                         log_error(why.text));
            }
        } else if (compressor != NULL && strlen(base) == plain_len) {
            may_continue = compress_backup(output, compressor, path);
        }
    }
    arena_fini(&arena);
}

static void sweep_in_background(struct log_compressor *compressor, void *ctx)
{
    struct output *output = ctx;
    sweep_backups(output, compressor, atomic_load(&output->rotated_at_ns));
}

/* Runs a sweep: on the compressor's thread if there is one, and otherwise right here. */
static void start_sweep(struct output *output, int64_t now_ns)
{
    if (output->compressor == NULL) {
        sweep_backups(output, NULL, now_ns);
        return;
    }
    atomic_store(&output->rotated_at_ns, now_ns);
    log_compressor_wake(output->compressor);
}

static enum err open_file(struct output *output, struct errbuf *why)
{
    struct disk *disk = output->logging->options.disk;
    unsigned flags = FILE_WRITE | FILE_CREATE | FILE_APPEND;
    TRY(disk_open(disk, output->path, flags, &output->file, why));
    return file_size(output->file, &output->size, why);
}

/* Copies group and mode, so that readers of the old file, such as a log shipper, can read the new one. */
static void copy_permissions(struct output *output, const char *old_path)
{
    struct disk *disk = output->logging->options.disk;
    struct file_info old = {0};
    struct errbuf why = {""};
    enum err err = disk_stat(disk, old_path, &old, &why);
    if (err == ERR_OK) {
        enum err owner_err =
            disk == posix_disk() ? posix_log_copy_owner(old_path, output->path, &why) : ERR_OK;
        err = disk_chmod(disk, output->path, old.mode, &why);
        err = err != ERR_OK ? err : owner_err;
    }
    if (err != ERR_OK) {
        LOG_WARN(warnings_of(output),
                 "failed to give a new log file the group and mode of the rotated one",
                 log_error(why.text));
    }
}

/* Renames the current file with a timestamp, and opens a new one. */
static enum err rotate(struct output *output, int64_t now_ns)
{
    struct disk *disk = output->logging->options.disk;
    struct buf path = {0};
    enum err err = ERR_OK;
    file_close(&output->file);
    if (output->size > 0) {
        backup_path(output, now_ns, &path);
        err = disk_rename(disk, output->path, buf_cstr(&path), NULL);
    }
    err = err == ERR_OK ? open_file(output, NULL) : err;
    if (err == ERR_OK && path.len > 0) {
        copy_permissions(output, buf_cstr(&path));
    }
    buf_fini(&path);
    TRY(err);
    start_sweep(output, now_ns);
    return ERR_OK;
}

/* ---- files ----------------------------------------------------------------------------------- */

/* Truncates the file to its size before a failed write, because a full disk may have accepted a part of the lines. */
static void truncate_partial_write(struct output *output)
{
    uint64_t size = 0;
    if (file_size(output->file, &size, NULL) == ERR_OK && size > output->size) {
        enum err err = file_truncate(output->file, output->size, NULL);
        (void)err; /* the partial line then stays */
    }
}

/* Opens the path again after an external rotation. If permission is denied, keeps writing to the old file: the
 * sandbox denies a directory that was replaced after startup. */
static void reopen(struct output *output)
{
    struct file *old = output->file;
    struct errbuf why = {""};
    output->must_reopen = false;
    output->file = NULL;
    if (open_file(output, &why) == ERR_PERM && output->file == NULL && old != NULL) {
        output->file = old;
        LOG_ERROR(&output->logging->options.warnings,
                  "cannot reopen a log file; writing to the previous one", log_error(why.text),
                  log_str("remedy", "check its permissions; if its directory was replaced, restart "
                                    "the member so that the sandbox allows the new one"));
        return;
    }
    file_close(&old);
}

static enum err write_line(struct output *output, struct slice line)
{
    const struct logging_options *options = &output->logging->options;
    if (output->must_reopen) {
        reopen(output);
    }
    bool must_rotate = output->rotation.on && output->size + line.len > output->rotation.size_max;
    if (must_rotate && output->file != NULL) {
        TRY(rotate(output, options->clock(options->clock_ctx)));
    }
    if (output->file == NULL) { /* an earlier rotation could not open it */
        TRY(open_file(output, NULL));
    }
    enum err err = file_pwrite(output->file, line.data, line.len, output->size, NULL);
    if (err != ERR_OK) {
        truncate_partial_write(output);
        return err;
    }
    output->size += line.len;
    return ERR_OK;
}

static void output_sink(void *ctx, enum log_level level, struct slice line)
{
    struct output *output = ctx;
    if (write_line(output, line) != ERR_OK) {
        const struct log_sink *fallback = &output->logging->options.standard_error;
        fallback->fn(fallback->ctx, level, line);
    }
}

enum err logging_open_error(enum err err, const char *path, struct errbuf *why)
{
    if (err == ERR_NOT_FOUND) {
        return errf(why, err, "open %s: no such file or directory", path);
    }
    if (err == ERR_PERM) {
        return errf(why, err, "open %s: permission denied", path);
    }
    return err;
}

/* Compatibility: only rotation creates the directory of a log file. */
static bool creates_directory(const struct logging *logging)
{
    return logging->options.rotate && !logging->options.needs_directory;
}

/* Checks that the file could be opened, as far as possible without creating it. */
static enum err check_file(const struct logging *logging, const char *path, struct errbuf *why)
{
    struct disk *disk = logging->options.disk;
    struct file_info info;
    if (disk_stat(disk, path, &info, NULL) == ERR_OK && info.is_dir) {
        return errf(why, ERR_INVALID, "open sink \"%s\": open %s: is a directory", path, path);
    }
    struct slice dir = split_name(path).dir;
    char *directory =
        dir.len == 0 ? mem_strdup(".") : mem_printf("%.*s", (int)dir.len, (const char *)dir.data);
    enum err err =
        creates_directory(logging) || disk_exists(disk, directory) ? ERR_OK : ERR_NOT_FOUND;
    mem_free(directory);
    return err == ERR_OK
               ? ERR_OK
               : err_wrap(why, logging_open_error(err, path, why), "open sink \"%s\"", path);
}

/* Opens a log file. Compatibility: the error message and the file mode are zap's. */
static enum err add_file(struct logging *logging, const char *path, const struct rotation *rotation,
                         struct log_sink *out, struct errbuf *why)
{
    struct output *output = &logging->outputs[logging->output_count++];
    path = arena_strndup(&logging->arena, path,
                         strlen(path)); /* a blocked thread may outlive the options */
    *output = (struct output){.path = path, .logging = logging, .rotation = *rotation};
    bool existed = disk_exists(logging->options.disk, path);
    struct slice dir = split_name(path).dir;
    enum err err = ERR_OK;
    if (creates_directory(logging) && dir.len > 0) {
        err = disk_mkdir_all(logging->options.disk,
                             arena_strndup(&logging->arena, (const char *)dir.data, dir.len), 0755,
                             why);
    }
    err = err == ERR_OK ? open_file(output, why) : err;
    if (err != ERR_OK) {
        return err_wrap(why, logging_open_error(err, path, why), "open sink \"%s\"", path);
    }
    if (!existed && !rotation->on) {
        TRY(disk_chmod(logging->options.disk, path, 0644, why));
    }
    *out = (struct log_sink){.fn = output_sink, .ctx = output};
    return ERR_OK;
}

/* Returns the path of an output, which zap also accepts as a URL: "file:///var/log/etcd.log". */
static const char *file_path(const char *output)
{
    static const char *const prefixes[] = {"file://localhost/", "file:///"};
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++) {
        size_t len = strlen(prefixes[i]);
        if (strncmp(output, prefixes[i], len) == 0) {
            return output + len - 1;
        }
    }
    return output;
}

/* ---- opening --------------------------------------------------------------------------------- */

/* Returns "stdout" or "stderr" if the output names that stream, also by a path, or else NULL. The open descriptor
 * must be used: reopening fails for a socket, as under systemd, and would overwrite the start of a file that the
 * shell has redirected it to. */
static const char *stream_name(const char *output)
{
    static const struct {
        const char *path;
        const char *name;
    } streams[] = {
        {"default", "stderr"},     {"stderr", "stderr"},          {"stdout", "stdout"},
        {"/dev/stderr", "stderr"}, {"/dev/stdout", "stdout"},     {"/dev/fd/2", "stderr"},
        {"/dev/fd/1", "stdout"},   {"/proc/self/fd/2", "stderr"}, {"/proc/self/fd/1", "stdout"},
    };
    for (size_t i = 0; i < ARRAY_LEN(streams); i++) {
        if (strcmp(output, streams[i].path) == 0) {
            return streams[i].name;
        }
    }
    return NULL;
}

const char *logging_file_of(const char *output)
{
    const char *path = file_path(output);
    bool is_file =
        stream_name(path) == NULL && strcmp(path, JOURNAL) != 0 && strcmp(path, "/dev/null") != 0;
    return is_file ? path : NULL;
}

/* Returns the last member of that name, or NULL. Compatibility: the names may be in any letter case, as for
 * encoding/json. */
static const struct json *rotation_member(const struct json *root, const char *name)
{
    const struct json *found = NULL;
    for (const struct json *child = root->children.first; child != NULL; child = child->next) {
        bool is_match = child->key.len == strlen(name) &&
                        strncasecmp((const char *)child->key.data, name, child->key.len) == 0;
        found = is_match ? child : found;
    }
    return found;
}

/* Returns the first unknown key of the rotation settings, or NULL. */
static const char *rotation_unknown_key(struct arena *arena, const struct json *root)
{
    static const char *const names[] = {"maxsize", "maxage", "maxbackups", "localtime", "compress"};
    for (const struct json *child = root->children.first; child != NULL; child = child->next) {
        bool is_known = false;
        char *key = arena_strndup(arena, (const char *)child->key.data, child->key.len);
        for (size_t i = 0; i < ARRAY_LEN(names) && !is_known; i++) {
            is_known = strcasecmp(key, names[i]) == 0;
        }
        if (!is_known) {
            return key;
        }
    }
    return NULL;
}

/* Reads a number of the rotation settings, capped at `max`. A missing one is 0. */
static enum err rotation_number(const struct json *root, const char *name, uint64_t max,
                                uint64_t *out, struct errbuf *why)
{
    const struct json *member = rotation_member(root, name);
    uint64_t value = 0;
    enum err err = json_to_u64(member, &value);
    if (err != ERR_OK && err != ERR_NOT_FOUND && member->kind != JSON_INT) {
        return errf(why, ERR_INVALID, "invalid log rotation config: %s must be a whole number",
                    name);
    }
    /* Compatibility: upstream takes any number, and a negative one means no limit, like 0. */
    *out = MIN(value, max);
    return ERR_OK;
}

/* {"maxsize": MB, "maxage": days, "maxbackups": files, "localtime": bool, "compress": bool} */
static enum err parse_rotation(struct arena *arena, const char *text, struct rotation *out,
                               struct errbuf *why)
{
    struct json *root;
    uint64_t megabytes;
    uint64_t days;
    uint64_t backups;
    if (json_parse(arena, slice_str(text), &root, why) != ERR_OK) {
        return err_wrap(why, ERR_INVALID, "improperly formatted log rotation config");
    }
    if (root->kind != JSON_OBJECT) {
        return errf(why, ERR_INVALID, "invalid log rotation config: it must be a JSON object");
    }
    TRY(rotation_number(root, "maxsize", 1 << 20, &megabytes, why));
    TRY(rotation_number(root, "maxage", 36500, &days, why));
    TRY(rotation_number(root, "maxbackups", 1 << 20, &backups, why));
    *out = (struct rotation){
        .on = true,
        .unknown_key = rotation_unknown_key(arena, root),
        .size_max = (megabytes == 0 ? MAXSIZE_DEFAULT_MB : megabytes) * MEGABYTE,
        .age_max_ns = (int64_t)days * DAY_NS,
        .backups_max = backups,
        .local_time = json_bool_or(rotation_member(root, "localtime"), false),
        .compress = json_bool_or(rotation_member(root, "compress"), false),
    };
    return ERR_OK;
}

/* If rotation is enabled, checks that there is at most one file, and parses the settings. */
static enum err check_rotation(struct logging *logging, struct rotation *out, struct errbuf *why)
{
    const struct logging_options *options = &logging->options;
    size_t files = 0;
    *out = (struct rotation){0};
    if (!options->rotate) {
        return ERR_OK;
    }
    for (size_t i = 0; i < options->output_count; i++) {
        files += stream_name(file_path(options->outputs[i])) == NULL ? 1 : 0;
    }
    if (files > 1 || (files == 0 && options->output_count <= 1)) {
        return errf(why, ERR_INVALID,
                    "--log-outputs requires a single file path when --log-rotate-config-json is "
                    "defined");
    }
    return parse_rotation(&logging->arena, options->rotation_json, out, why);
}

static int compare_strings(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Returns the names of the outputs in `merged`, sorted and without duplicates. "/dev/null" among them disables all. */
static enum err normalize_outputs(struct logging *logging, const char **merged, size_t *count_out,
                                  struct errbuf *why)
{
    const struct logging_options *options = &logging->options;
    size_t count = 0;
    if (options->output_count > LOG_SINKS_MAX) {
        return errf(why, ERR_INVALID, "--log-outputs accepts at most %d outputs, but has %zu",
                    LOG_SINKS_MAX, options->output_count);
    }
    for (size_t i = 0; i < options->output_count; i++) {
        const char *output = file_path(options->outputs[i]);
        if (strcmp(output, "default") == 0 && options->output_count > 1) {
            return errf(why, ERR_INVALID, "multi logoutput for \"default\" is not supported yet");
        }
        if (strcmp(output, JOURNAL) == 0 && options->output_count > 1) {
            return errf(why, ERR_INVALID,
                        "running with systemd/journal but other '--log-outputs' values are "
                        "configured; systemd/journal must be the only one");
        }
        if (strcmp(output, JOURNAL) == 0 && !posix_has_journal()) {
            return errf(
                why, ERR_NOT_FOUND,
                "can't find journal (/run/systemd/journal/socket); use --log-outputs=stderr");
        }
        if (output[0] == 0) {
            return errf(
                why, ERR_INVALID,
                "--log-outputs contains an empty entry; specify stderr, stdout or a file path");
        }
        if (strcmp(output, "/dev/null") == 0) {
            *count_out = 0;
            return ERR_OK;
        }
        merged[count++] = stream_name(output) == NULL ? output : stream_name(output);
    }
    if (count == 0) {
        merged[count++] = "stderr";
    }
    qsort(merged, count, sizeof(*merged), compare_strings);
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        if (kept == 0 || strcmp(merged[kept - 1], merged[i]) != 0) {
            merged[kept++] = merged[i];
        }
    }
    *count_out = kept;
    return ERR_OK;
}

/* Validates --logger, and parses --log-format and --log-level. */
static enum err parse_format_and_level(const struct logging_options *options,
                                       struct log_options *out, struct errbuf *why)
{
    if (strcmp(options->logger, "capnslog") == 0) {
        return errf(why, ERR_INVALID, "--logger=capnslog is removed in v3.5");
    }
    if (strcmp(options->logger, "zap") != 0) {
        return errf(why, ERR_INVALID, "unknown logger option \"%s\"", options->logger);
    }
    if (strcmp(options->format, "console") == 0) {
        out->format = LOG_FORMAT_CONSOLE;
    } else if (strcmp(options->format, "json") != 0 && options->format[0] != 0) {
        return errf(why, ERR_INVALID, "unknown log format: %s, supported values json, console",
                    options->format);
    }
    return log_level_parse(slice_str(options->level), &out->level, why);
}

/* Sends a line to systemd's journal. Compatibility: the priorities are upstream's, and a line that the journal
 * rejects goes to standard error. */
static void journal_sink(void *ctx, enum log_level level, struct slice line)
{
    enum { CRITICAL = 2, ERROR = 3, WARNING = 4, INFO = 6, DEBUG = 7 };
    const struct logging *logging = ctx;
    const struct log_sink *fallback = &logging->options.standard_error;
    int priority = level <= LOG_LEVEL_DEBUG   ? DEBUG
                   : level == LOG_LEVEL_INFO  ? INFO
                   : level == LOG_LEVEL_WARN  ? WARNING
                   : level == LOG_LEVEL_ERROR ? ERROR
                                              : CRITICAL;
    size_t len = line.len > 0 && line.data[line.len - 1] == '\n' ? line.len - 1 : line.len;
    if (!posix_journal_send(priority, slice_of(line.data, len))) {
        fallback->fn(fallback->ctx, level, line);
    }
}

/* Creates a sink for each output. With is_check, only validates them, and logs to standard error. */
static enum err open_sinks(struct logging *logging, struct log_options *out, struct errbuf *why)
{
    const struct logging_options *options = &logging->options;
    const char *merged[LOG_SINKS_MAX];
    struct rotation rotation;
    size_t count = 0;
    TRY(normalize_outputs(logging, merged, &count, why));
    TRY(check_rotation(logging, &rotation, why));
    logging->unknown_key = rotation.unknown_key;
    for (size_t i = 0; i < count; i++) {
        if (options->is_check) {
            bool is_file = logging_file_of(merged[i]) != NULL;
            TRY(is_file ? check_file(logging, merged[i], why) : ERR_OK);
        } else if (strcmp(merged[i], "stderr") == 0) {
            out->sinks[i] = options->standard_error;
        } else if (strcmp(merged[i], "stdout") == 0) {
            out->sinks[i] = options->standard_out;
        } else if (strcmp(merged[i], JOURNAL) == 0) {
            out->sinks[i] = (struct log_sink){.fn = journal_sink, .ctx = logging};
        } else {
            TRY(add_file(logging, merged[i], &rotation, &out->sinks[i], why));
        }
    }
    out->sink_count = count;
    if (options->is_check) {
        out->sinks[0] = options->standard_error;
        out->sink_count = 1;
    }
    return ERR_OK;
}

FALLIBLE logging_start_threads(struct logging *logging, struct errbuf *why)
{
    const struct logging_options *options = &logging->options;
    for (size_t i = 0; i < logging->output_count; i++) {
        struct output *output = &logging->outputs[i];
        if (output->rotation.compress) {
            TRY(log_compressor_open(options->disk, sweep_in_background, output, &output->compressor,
                                    why));
        }
    }
    if (logging->queue != NULL) {
        posix_log_queue_start(logging->queue);
    }
    for (size_t i = 0; i < logging->output_count; i++) {
        if (logging->outputs[i].compressor != NULL) { /* an earlier run may have left files */
            start_sweep(&logging->outputs[i], options->clock(options->clock_ctx));
        }
    }
    return ERR_OK;
}

FALLIBLE logging_open(const struct logging_options *options, struct logging **out,
                      struct errbuf *why)
{
    struct log_options log_options = {
        .local_time = options->local_time,
        .sampling = true,
        .clock = options->clock,
        .clock_ctx = options->clock_ctx,
    };
    TRY(parse_format_and_level(options, &log_options, why));
    struct logging *logging = NEW(struct logging);
    logging->options = *options;
    arena_init(&logging->arena);
    enum err err = open_sinks(logging, &log_options, why);
    if (err != ERR_OK) {
        logging_close(&logging);
        return err;
    }
    if (options->is_queued) {
        logging->queue = posix_log_queue_open(&log_options, &logging->log);
    }
    memcpy(logging->sinks, log_options.sinks, sizeof(logging->sinks));
    logging->sink_count = log_options.sink_count;
    logging->core = log_core_new(&log_options);
    logging->log = log_handle(logging->core, NULL);
    err = options->defers_threads ? ERR_OK : logging_start_threads(logging, why);
    if (err != ERR_OK) {
        logging_close(&logging);
        return err;
    }
    if (logging->unknown_key != NULL) {
        struct log log = log_handle(logging->core, NULL);
        LOG_WARN(&log, "ignoring an unsupported configuration setting",
                 log_str("setting", logging->unknown_key),
                 log_str("reason", "log-rotation-config-json supports only maxsize, maxage, "
                                   "maxbackups, localtime and compress"));
    }
    *out = logging;
    return ERR_OK;
}

void logging_close(struct logging **logging)
{
    if (*logging == NULL) {
        return;
    }
    /* The compressors stop first because they log, and are freed last because writers wake them. */
    bool is_idle = true;
    for (size_t i = 0; i < (*logging)->output_count; i++) {
        is_idle = log_compressor_stop((*logging)->outputs[i].compressor) && is_idle;
    }
    if (!is_idle || !posix_log_queue_close(&(*logging)->queue)) {
        /* A blocked thread still uses the memory, and the process is about to exit. */
        *logging = NULL;
        return;
    }
    log_core_free(&(*logging)->core);
    for (size_t i = 0; i < (*logging)->output_count; i++) {
        log_compressor_close(&(*logging)->outputs[i].compressor);
        file_close(&(*logging)->outputs[i].file);
    }
    arena_fini(&(*logging)->arena);
    mem_free(*logging);
    *logging = NULL;
}

struct log_core *logging_core(const struct logging *logging)
{
    return logging->core;
}

const struct logging_options *logging_options(const struct logging *logging)
{
    return &logging->options;
}

void logging_write(struct logging *logging, struct slice lines)
{
    for (size_t i = 0; i < logging->sink_count; i++) {
        logging->sinks[i].fn(logging->sinks[i].ctx, LOG_LEVEL_INFO, lines);
    }
}

void logging_reopen(struct logging *logging)
{
    for (size_t i = 0; i < logging->output_count; i++) {
        logging->outputs[i].must_reopen = true;
    }
}
