/* --report-perfdash writes a report as a file for perfdash, the dashboard of Kubernetes' performance tests.
 *
 * It follows pkg/report of etcd 3.7: latencies are in milliseconds, the directory is $ARTIFACTS or "_artifacts", and
 * the file name contains the command and the time. */
#include "base/text/gotime.h"
#include "base/text/json_writer.h"
#include "cli/environment.h"
#include "cli/staged_file.h"
#include "programs/benchmark/bench_priv.h"

#include <math.h>

/* Returns a percentile in milliseconds, rounded to four decimals, or 0 if there are too few results. */
static double percentile(const struct bench_stats *stats, double wanted)
{
    for (size_t i = 0; i < BENCH_PERCENTILES; i++) {
        if (bench_percentiles[i] == wanted) {
            return round(stats->percentile[i] * 1000 * 10000) / 10000;
        }
    }
    UNREACHABLE();
}

static void append_report(const struct bench_stats *stats, const char *operation, struct buf *out)
{
    char *label = mem_strdup(operation);
    for (char *p = label; *p != 0; p++) {
        *p = *p >= 'a' && *p <= 'z' ? (char)(*p - 'a' + 'A') : *p;
    }
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json.layout = JSON_INDENTED;
    json_put_str(&json, "version", "v1");
    json_open_array(&json, "dataItems");
    json_open_object(&json, nullptr);
    json_open_object(&json, "data");
    buf_printf(json_slot(&json, "Perc50"), "%g", percentile(stats, 50));
    buf_printf(json_slot(&json, "Perc90"), "%g", percentile(stats, 90));
    buf_printf(json_slot(&json, "Perc99"), "%g", percentile(stats, 99));
    json_close(&json);
    json_open_object(&json, "labels");
    json_put_str(&json, "Operation", label);
    json_close(&json);
    json_put_str(&json, "unit", "ms");
    json_close(&json);
    json_close(&json);
    json_end(&json);
    mem_free(label);
}

void bench__write_perfdash(struct bench *bench, const struct bench_report *report, const char *part)
{
    struct disk *disk = bench->env->disk;
    const char *directory = environment_get(bench->environment, "ARTIFACTS");
    struct buf time = {0};
    struct buf text = {0};
    struct buf message = {0};
    struct errbuf why = {{0}};
    if (!bench->has_perfdash) {
        return;
    }
    directory = directory[0] == 0 ? "_artifacts" : directory;
    const char *operation =
        arena_printf(&bench->arena, "%s%s%s", bench->command, part[0] == 0 ? "" : "-", part);
    int64_t seconds = env_now_wall(bench->env) / (int64_t)NS_PER_SEC;
    go_format_time(seconds * (int64_t)NS_PER_SEC, &time);
    const char *path = arena_printf(&bench->arena, "%s/EtcdAPI_benchmark_%s_%s.json", directory,
                                    operation, buf_cstr(&time));
    append_report(bench_report_stats(report), operation, &text);
    if (disk_mkdir_all(disk, directory, 0755, &why) != ERR_OK ||
        staged_file_write(bench->env, path, buf_slice(&text), STAGED_REPLACE, &why) != ERR_OK) {
        bench__fail(bench, "cannot write the perfdash report: %s", why.text);
    } else {
        buf_printf(&message, "Successfully created a JSON perf report at %s\n", path);
        bench__print(bench, TERMINAL_STDOUT, buf_slice(&message));
    }
    buf_fini(&time);
    buf_fini(&text);
    buf_fini(&message);
}
