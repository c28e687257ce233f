/* Every INTERVAL_NS a timer submits a job that measures the free space and checks the files. The files count as
 * lost if the database is missing, if the WAL directory has no WAL file, or if that directory's inode has changed. */
#include "env/disk_gauge.h"

#include "base/mem.h"
#include "env/env.h"
#include "env/posix/posix_files.h"

#define INTERVAL_NS (2 * NS_PER_SEC)

/* At any time, either the timer is running or the job is in flight. */
struct disk_gauge {
    struct env *env;
    struct loop *loop; /* NULL: the owner freed the gauge during a job, whose end destroys it. */
    struct arena arena;
    const char *data_dir;
    const char *wal_dir;
    const char *db_path;
    struct timer timer;
    struct job job;
    int64_t measured_free_bytes; /* The job owns this field and the next two. */
    int64_t wal_inode;           /* Of the WAL directory; 0: it has no WAL file; -1: unknown. */
    bool is_db_missing;
    int64_t first_wal_inode; /* It is 0 until the member has a WAL. */
    bool is_stale;           /* The member restarted during the job: ignore its file checks. */
    bool has_lost_files;
    struct metric *files_lost;
    int64_t free_bytes;
    struct metric *metric;
};

static void disk_gauge_destroy(struct disk_gauge *gauge)
{
    arena_fini(&gauge->arena);
    mem_free(gauge);
}

static void disk_gauge_measure(struct job *job)
{
    struct disk_gauge *gauge = CONTAINER_OF(job, struct disk_gauge, job);
    int64_t data = posix_free_bytes(gauge->data_dir);
    int64_t wal = posix_free_bytes(gauge->wal_dir);
    /* Take the smaller value; -1 means unknown, and counts only if both are. */
    gauge->measured_free_bytes = data < 0 || (wal >= 0 && wal < data) ? wal : data;
    gauge->wal_inode = posix_directory_inode_if_has(gauge->wal_dir, ".wal");
    /* The database's inode proves nothing: a defragmentation or a snapshot replaces the file. */
    gauge->is_db_missing = posix_is_missing(gauge->db_path);
}

static void disk_gauge_on_measured(struct job *job)
{
    struct disk_gauge *gauge = CONTAINER_OF(job, struct disk_gauge, job);
    if (gauge->loop == NULL) {
        disk_gauge_destroy(gauge);
        return;
    }
    gauge->free_bytes = gauge->measured_free_bytes;
    if (!gauge->is_stale && gauge->wal_inode >= 0) {
        if (gauge->first_wal_inode == 0) {
            gauge->first_wal_inode = gauge->wal_inode;
        }
        gauge->has_lost_files = gauge->is_db_missing || gauge->wal_inode == 0 ||
                                gauge->wal_inode != gauge->first_wal_inode;
    }
    timer_start(gauge->loop, &gauge->timer, loop_now(gauge->loop) + INTERVAL_NS);
}

static void disk_gauge_on_timer(struct timer *timer)
{
    struct disk_gauge *gauge = CONTAINER_OF(timer, struct disk_gauge, timer);
    gauge->job = (struct job){.run = disk_gauge_measure, .done = disk_gauge_on_measured};
    gauge->is_stale = false;
    list_init(&gauge->job.link);
    executor_submit(gauge->env->pool, &gauge->job);
}

static void disk_gauge_collect(void *ctx)
{
    const struct disk_gauge *gauge = ctx;
    metric_set(gauge->metric, (double)gauge->free_bytes);
    metric_set(gauge->files_lost, gauge->has_lost_files);
}

struct disk_gauge *disk_gauge_new(struct env *env, struct loop *loop, const char *data_dir,
                                  const char *wal_dir, const char *db_path)
{
    struct disk_gauge *gauge = NEW(struct disk_gauge);
    gauge->env = env;
    gauge->loop = loop;
    gauge->free_bytes = -1;
    arena_init(&gauge->arena);
    gauge->data_dir = arena_printf(&gauge->arena, "%s", data_dir);
    gauge->wal_dir = arena_printf(&gauge->arena, "%s", wal_dir);
    gauge->db_path = arena_printf(&gauge->arena, "%s", db_path);
    timer_init(&gauge->timer, disk_gauge_on_timer);
    timer_start(loop, &gauge->timer, loop_now(loop) + INTERVAL_NS);
    return gauge;
}

void disk_gauge_free(struct disk_gauge **gauge)
{
    struct disk_gauge *old = *gauge;
    *gauge = NULL;
    if (old != NULL && timer_running(&old->timer)) {
        timer_stop(old->loop, &old->timer);
        disk_gauge_destroy(old);
    } else if (old != NULL) {
        old->loop = NULL;
    }
}

void disk_gauge_register(struct disk_gauge *gauge, struct metrics *metrics)
{
    gauge->metric =
        metrics_gauge(metrics, "etcdc_disk_free_bytes",
                      "Free space for the data or the WAL, whichever is less; -1 if unknown.", "");
    gauge->files_lost = metrics_gauge(
        metrics, "etcdc_disk_files_lost",
        "1 if the WAL or the database is missing, or the WAL directory was replaced.", "");
    /* Forget the WAL directory: a member that rejoins its cluster begins with a new one. */
    gauge->first_wal_inode = 0;
    gauge->has_lost_files = false;
    gauge->is_stale = true;
    metrics_on_collect(metrics, disk_gauge_collect, gauge);
}
