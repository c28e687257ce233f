/* Deletes the files that snapshots have made obsolete: WAL segments beyond --max-wals, .snap files beyond
 * --max-snapshots, and received databases that were never installed.
 *
 * A purge runs on the pool, every SERVER_PURGE_NS and whenever disk space is short. At most one runs at a time. */
#include "server/background/tasks.h"

#include "server/background/snapshots/snapshots_priv.h"
#include "server/background/space/space.h"
#include "storage/wal/wal_release.h"

enum purge_state : uint8_t {
    PURGE_IDLE,
    PURGE_RUNNING, /* The pool owns the job's fields. */
};

struct purge {
    struct server *server;
    enum purge_state state;
    bool wants_reclaim; /* See purge__reclaim_after_release(). */
    struct timer timer;

    struct job job;
    size_t segments_to_keep; /* 0 keeps all */
    raft_index applied;      /* Received databases up to this index are obsolete. */
    size_t segments_deleted;
    enum err err;
    struct errbuf why;
};

static FALLIBLE delete_files(struct purge *purge)
{
    const struct config *config = purge->server->config;
    struct disk *disk = purge->server->options.env->disk;
    size_t snapshots_deleted;
    if (purge->segments_to_keep > 0) {
        TRY(wal_purge(disk, config_wal_dir(config), purge->segments_to_keep,
                      &purge->segments_deleted, &purge->why));
    }
    TRY(snap_db_clean(disk, config_snap_dir(config), purge->applied, &purge->why));
    if (config->max_snapshots > 0) {
        TRY(snap_purge(disk, config_snap_dir(config), config->max_snapshots, &snapshots_deleted,
                       &purge->why));
    }
    return ERR_OK;
}

static void purge_run(struct job *job)
{
    struct purge *purge = CONTAINER_OF(job, struct purge, job);
    purge->err = delete_files(purge);
}

static void purge_done(struct job *job)
{
    struct purge *purge = CONTAINER_OF(job, struct purge, job);
    ASSERT(purge->state == PURGE_RUNNING);
    purge->state = PURGE_IDLE;
    if (purge->err != ERR_OK) {
        LOG_WARN(&purge->server->log, "failed to purge old WAL or snapshot files",
                 log_error(purge->why.text));
    }
    if (purge->segments_deleted > 0 && !purge->server->is_stopping) {
        server_space_retry_wal(purge->server); /* before other files take the space */
    }
}

static void purge_start(struct purge *purge, size_t segments_to_keep)
{
    struct server *server = purge->server;
    if (purge->state == PURGE_RUNNING) {
        return;
    }
    purge->state = PURGE_RUNNING;
    /* --max-wals=0 keeps every segment, even on a full disk. */
    purge->segments_to_keep = server->config->max_wals == 0 ? 0 : segments_to_keep;
    purge->applied = server->machine->applied;
    purge->segments_deleted = 0;
    purge->job = (struct job){.run = purge_run, .done = purge_done};
    executor_submit(server->options.env->pool, &purge->job);
}

void purge__reclaim(struct server *server)
{
    purge_start(server->tasks->purge, 1);
}

void purge__reclaim_after_release(struct server *server)
{
    server->tasks->purge->wants_reclaim = true;
}

static void purge_turn(struct server *server)
{
    struct purge *purge = server->tasks->purge;
    if (purge->wants_reclaim && purge->state == PURGE_IDLE && !server->is_stopping &&
        !wal_is_releasing(node_wal(server->node))) {
        purge->wants_reclaim = false;
        purge__reclaim(server);
    }
}

static void purge_schedule(struct server *server)
{
    timer_start(server->loop, &server->tasks->purge->timer,
                loop_now(server->loop) + SERVER_PURGE_NS);
}

static void purge_on_timer(struct timer *timer)
{
    struct purge *purge = CONTAINER_OF(timer, struct purge, timer);
    if (!purge->server->is_stopping) {
        purge_start(purge, purge->server->config->max_wals);
        purge_schedule(purge->server);
    }
}

static void purge_open(struct server *server)
{
    struct purge *purge = BACKGROUND_NEW(server, struct purge);
    purge->server = server;
    timer_init(&purge->timer, purge_on_timer);
    server->tasks->purge = purge;
}

static bool purge_is_stopped(struct server *server)
{
    return server->tasks->purge->state == PURGE_IDLE;
}

static void purge_close(struct server *server)
{
    ASSERT(purge_is_stopped(server));
    timer_stop(server->loop, &server->tasks->purge->timer);
}

const struct background_task purge_task = {
    .open = purge_open,
    .load = purge_schedule,
    .turn = purge_turn,
    .is_stopped = purge_is_stopped,
    .close = purge_close,
};
