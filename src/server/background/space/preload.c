/* Reads the database file into the page cache after it was opened.
 *
 * Opening a database drops its cached pages (storage/bolt/bolt.c), and loading the key index from its image reads no rows.
 * Without this task, the first large Range would wait for one random disk read per key. Upstream etcd reads the whole
 * file before it serves; here the member serves meanwhile, and the file is read sequentially on a thread of its own. */
#include "server/background/tasks.h"

#include "server/background/space/space.h"

/* A smaller file is read quickly enough on demand. */
#define FILE_BYTES_MIN ((uint64_t)4 << 20)
/* A larger file may not fit into memory. This is the largest quota that upstream etcd suggests. */
#define FILE_BYTES_MAX ((uint64_t)8 << 30)
/* A shutdown waits for one step. */
#define STEP_BYTES ((size_t)1 << 20)

struct preload {
    struct server *server;
    struct executor *thread;
    struct job job;
    uint64_t size;
    bool is_canceled;
    /* The job owns the following while it runs. */
    struct file *file;
    uint8_t *buffer;
    uint64_t offset;
    enum err err;
    struct errbuf why;
};

static void read_step(struct job *job)
{
    struct preload *preload = CONTAINER_OF(job, struct preload, job);
    size_t count = 0;
    preload->err = file_pread(preload->file, preload->buffer, STEP_BYTES, preload->offset, &count,
                              &preload->why);
    preload->offset = count < STEP_BYTES ? preload->size : preload->offset + count;
    if (preload->err != ERR_OK || preload->offset >= preload->size) {
        file_close(&preload->file); /* After a defragmentation, this frees the file's blocks. */
    }
}

static void end_preload(struct server *server)
{
    struct preload *preload = server->tasks->preload;
    if (preload == NULL) {
        return;
    }
    server->tasks->preload = NULL;
    preload->is_canceled = true;
    executor_close(&preload->thread);
    file_close(&preload->file);
    mem_free(preload->buffer);
    mem_free(preload);
}

static void on_step(struct job *job)
{
    struct preload *preload = CONTAINER_OF(job, struct preload, job);
    if (preload->is_canceled) {
        return;
    }
    if (preload->err != ERR_OK) {
        LOG_WARN(
            &preload->server->log,
            "failed to preload the database into the page cache; the first reads may be slower",
            log_error(preload->why.text));
    }
    if (preload->file == NULL) {
        end_preload(preload->server);
    } else {
        executor_submit(preload->thread, job);
    }
}

void server__preload(struct server *server)
{
    struct env *env = server->options.env;
    struct backend_stats stats;
    struct file *file = NULL;
    struct errbuf why;
    end_preload(server);
    backend_stats(server->machine->backend, &stats);
    /* A disk that cannot fetch ahead, such as the simulated one, has no page cache to fill. */
    if (stats.size < FILE_BYTES_MIN || env->disk->ops->map_fetch == NULL) {
        return;
    }
    if (disk_open(env->disk, config_backend_path(server->options.config), FILE_READ, &file, &why) !=
        ERR_OK) {
        LOG_WARN(
            &server->log,
            "failed to preload the database into the page cache; the first reads may be slower",
            log_error(why.text));
        return;
    }
    struct preload *preload = NEW(struct preload);
    *preload = (struct preload){.server = server,
                                .thread = env_executor_new(env, "preload", 1),
                                .job = {.run = read_step, .done = on_step},
                                .file = file,
                                .size = MIN(stats.size, FILE_BYTES_MAX),
                                .buffer = mem_alloc(STEP_BYTES)};
    server->tasks->preload = preload;
    executor_submit(preload->thread, &preload->job);
}

const struct background_task preload_task = {
    .start = server__preload, .stop = end_preload, .close = end_preload};
