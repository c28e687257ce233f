/* Builds a logger from --log-outputs, --log-format, --log-level and the rotation settings.
 *
 * An output is "default" or "stderr" (standard error), "stdout", "systemd/journal", or a file to append to, as a
 * path or as "file:///path". "/dev/null" among them disables all. With rotation, the single file is renamed to
 * name-<time>.ext before it exceeds its size, and old files are removed by number and age, as lumberjack does. With
 * "compress", a thread then gzips them (log_compress.h).
 *
 * A line that cannot be written to a file goes to standard error instead.
 *
 * Ownership: logging_close() closes the files and frees the core; no handle may be used after it.
 * Threads:   as base/log.h; files belong to the thread that logs or, with is_queued, to their writer threads.
 * Failure:   the error messages are those of upstream etcd. */
#ifndef CONFIG_LOGGING_H
#define CONFIG_LOGGING_H

#include "base/log.h"
#include "base/mem.h"
#include "env/env.h"

struct logging_options {
    const char *logger; /* must be "zap" */
    const char *const *outputs;
    size_t output_count; /* 0: default */
    const char *level;
    const char *format;
    bool rotate;
    bool needs_directory;      /* a missing directory is an error even with rotation */
    const char *rotation_json; /* --log-rotation-config-json */
    /* validation only: files are checked but not created, and all lines go to standard error */
    bool is_check;
    bool is_queued;      /* a blocked output does not block the caller (env/posix/posix_log.h) */
    bool defers_threads; /* until logging_start_threads(); lines are written directly meanwhile */
    /* receives rotation errors; if it has no core, this log does, provided that it is queued */
    struct log warnings;
    struct disk *disk;
    log_clock_fn *clock;
    void *clock_ctx;
    bool local_time;
    struct log_sink standard_out;
    struct log_sink standard_error;
};

struct logging;
FALLIBLE logging_open(const struct logging_options *options, struct logging **out,
                      struct errbuf *why);
FALLIBLE logging_start_threads(struct logging *logging, struct errbuf *why);
void logging_close(struct logging **logging); /* safe on NULL */
struct log_core *logging_core(const struct logging *logging);
const struct logging_options *logging_options(const struct logging *logging);

/* Returns the path of an output, or NULL if it is a stream, the journal or /dev/null. */
const char *logging_file_of(const char *output);

/* Writes complete, preformatted lines to every output. Any thread may call it, but only one at a time. With no lines
 * it only opens the files. */
void logging_write(struct logging *logging, struct slice lines);
/* Reopens the files at the next write, after an external rotation. It needs options.warnings. */
void logging_reopen(struct logging *logging);

/* For a missing file or a denied permission, rewrites *why (may be NULL) as Go's message: "open x: no such file or
 * directory". Returns `err`. It is also used for configuration files. */
enum err logging_open_error(enum err err, const char *path, struct errbuf *why);

#endif
