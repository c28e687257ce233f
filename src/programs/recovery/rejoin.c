#include "programs/recovery/rejoin.h"

#include "bootstrap/join_cluster.h"
#include "codec/proto/raftpb.h"
#include "storage/wal/wal.h"

/* A server would wait forever, but the command gives up, so that the operator learns the cause. It can be repeated. */
#define JOIN_TIMEOUT_NS (60 * NS_PER_SEC)

struct rejoin {
    const struct rejoin_options *options;
    struct join_cluster *join;
    struct timer deadline;
    bool has_timed_out;
    bool is_done;                   /* The current step has finished. */
    struct errbuf error;            /* why the current step has failed, or "" */
    struct errbuf last_wait_reason; /* as passed to on_wait() */
};

static void rejoin_on_deadline(struct timer *timer)
{
    CONTAINER_OF(timer, struct rejoin, deadline)->has_timed_out = true;
}

static void rejoin_on_done(void *ctx, const char *why)
{
    struct rejoin *rejoin = ctx;
    rejoin->is_done = true;
    errf(&rejoin->error, ERR_INVALID, "%s", why == NULL ? "" : why);
}

/* Starts one asynchronous step of the join, and runs the loop until it is done or the deadline passes. */
static FALLIBLE run_step(struct rejoin *rejoin,
                         void (*step)(struct join_cluster *, join_cluster_done_fn *, void *),
                         struct errbuf *why)
{
    const struct rejoin_options *options = rejoin->options;
    rejoin->is_done = false;
    step(rejoin->join, rejoin_on_done, rejoin);
    while (!rejoin->is_done && !rejoin->has_timed_out) {
        loop_turn(options->loop, true);
        const char *reason = join_cluster_obstacle(rejoin->join);
        if (strcmp(reason, rejoin->last_wait_reason.text) != 0) {
            errf(&rejoin->last_wait_reason, ERR_AGAIN, "%s", reason);
            options->on_wait(options->ctx, reason);
        }
    }
    if (!rejoin->is_done) {
        return errf(why, ERR_TIMEOUT,
                    "the cluster has not accepted this host within a minute; remove the cause "
                    "above, and run the command again");
    }
    return rejoin->error.text[0] == 0 ? ERR_OK : errf(why, ERR_INVALID, "%s", rejoin->error.text);
}

/* Creates the snapshot directory and an empty WAL whose metadata has the new member and cluster IDs. */
static FALLIBLE write_wal(const struct rejoin_options *options, const struct joined *joined,
                          struct errbuf *why)
{
    const struct raftpb_metadata metadata = {.node_id = joined->member_id,
                                             .cluster_id = joined->cluster_id};
    struct disk *disk = options->env->disk;
    struct buf bytes = {0};
    TRY(wal_create_dir(disk, config_snap_dir(options->config), why));
    raftpb_metadata_put(buf_extend(&bytes, raftpb_metadata_size(&metadata)), &metadata);
    enum err err = wal_create(disk, config_wal_dir(options->config), buf_slice(&bytes), 0, why);
    buf_fini(&bytes);
    return err;
}

FALLIBLE rejoin_run(const struct rejoin_options *options, struct rejoin_result *out,
                    struct errbuf *why)
{
    struct config *config = options->config;
    /* Make the settings those of a new member that joins through the given endpoints. */
    config->is_check = false;
    config->join = options->endpoints;
    config->initial_cluster_state = "existing";
    config->data_dir = options->data_dir;
    config->wal_dir = options->wal_dir == NULL ? "" : options->wal_dir;
    struct rejoin rejoin = {.options = options,
                            .join = join_cluster_new(options->env, options->loop, config)};
    timer_init(&rejoin.deadline, rejoin_on_deadline);
    timer_start(options->loop, &rejoin.deadline, env_now_mono(options->env) + JOIN_TIMEOUT_NS);
    enum err err = run_step(&rejoin, join_cluster_find_host, why);
    /* The second step may change the member list even if it fails. */
    *out = (struct rejoin_result){.has_changed_cluster = err == ERR_OK};
    err = err == ERR_OK ? run_step(&rejoin, join_cluster_add, why) : err;
    struct joined joined = join_cluster_result(rejoin.join);
    err = err == ERR_OK ? write_wal(options, &joined, why) : err;
    out->member_id = joined.member_id;
    member_set_free(&joined.members);
    timer_stop(options->loop, &rejoin.deadline);
    join_cluster_free(&rejoin.join);
    return err;
}
