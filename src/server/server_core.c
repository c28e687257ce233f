/* Basics that all parts of the server use: initialization, waking the event loop, and opening state files. */
#include "server/server_priv.h"

#include "datadir/state_file.h"
#include "net/server/admission.h"

/* The task of server__kick(). It does nothing, but queuing it makes the loop run the hooks soon: in this turn if
 * their phase is still ahead, and otherwise in the next turn without blocking. */
static void kicked(struct task *)
{
}

void server__init(struct server *server, const struct server_options *options)
{
    server->options = *options;
    server->config = options->config;
    struct memory_bounds admitted = admission_bounds(options->admission);
    server->memory =
        admitted.is_derived ? admitted : memory_bounds_of(options->config->max_memory_bytes);
    server->loop = options->loop;
    server->log = options->log;
    task_init(&server->kick_task, kicked);
    server->per_turn = (struct server_units){
        .apply = SERVER_APPLY_UNITS,
        .reads = SERVER_READ_UNITS,
        .sources = SERVER_SOURCE_UNITS,
    };
}

void server__kick(struct server *server)
{
    loop_task_add(server->loop, LOOP_STEP, &server->kick_task);
}

struct state_file *server__open_state_file(const struct server *server, enum side_file which,
                                           struct buf *contents)
{
    const struct state_file_options options = {
        .env = server->options.env,
        .loop = server->loop,
        .log = server->log,
        .metrics = server->options.metrics,
        .dir = config_member_dir(server->config),
        .which = which,
        .cluster_id = server->machine->cluster_id,
        .member_id = server->machine->member_id,
        .wal = node_wal(server->node),
        .wal_dir = config_wal_dir(server->config),
    };
    return state_file_open(&options, contents);
}
