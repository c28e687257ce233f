/* The background work of the v2 store (machine/apply_v2.h). Each member serves reads from its own copy, and the
 * leader proposes the removal of expired keys. */
#include "server/background/tasks.h"

#include "base/budget.h"
#include "codec/proto/pb.h"
#include "machine/apply_v2.h"
#include "server/background/releases/releases.h"
#include "server/background/space/space.h"
#include "server/background/v2/v2.h"

/* The minimum interval between two proposals to remove expired keys, as in upstream etcd. */
#define EXPIRE_NS (500 * NS_PER_MS)
/* The budget of one step in copying a large directory, about 0.1 ms. The clock is checked between steps. */
#define STEP_UNITS ((uint64_t)1000)
/* Bytes of a response's JSON that count as one unit of work. */
#define TEXT_UNIT_BYTES 64

struct v2_expiry {
    mono_ns proposed_at; /* the last removal of expired keys; 0: none yet */
};

/* Proposes to remove the keys that have expired. */
static void tick(struct server *server)
{
    static char sync[] = "SYNC";
    mono_ns now = loop_now(server->loop);
    wall_ns cutoff = env_now_wall(server->options.env);
    if (!server->is_leader || v2store_next_expiry(server->machine->v2) > cutoff ||
        (server->tasks->v2_expiry->proposed_at != 0 &&
         now - server->tasks->v2_expiry->proposed_at < EXPIRE_NS) ||
        !releases_accept(server, ENTRY_V2_DATA)) {
        return;
    }
    server->tasks->v2_expiry->proposed_at = now;
    struct raft_payload *payload =
        server__encode_v2(server, sync, SLICE_EMPTY, SLICE_EMPTY, cutoff);
    node_propose_leading(server->node, payload, raft_current_term(node_raft(server->node)));
    raft_payload_unref(&payload);
}

/* Serves a read, and charges it to this turn's budget. A large directory is copied over several turns, during which
 * committed entries wait. No copy begins while entries are waiting, so that a series of listings cannot starve them. */
bool server__read_v2(struct server *server, struct server_request *request)
{
    ASSERT(request->kind == REQUEST_V2_READ);
    bool has_backlog = server->backlog.count > 0;
    if (!machine_read_v2(server->machine, request->message, has_backlog, request->arena,
                         &request->reply)) {
        budget_spend(&server->left.reads, STEP_UNITS);
        return false;
    }
    const struct v2_response *response = (const void *)request->reply.data;
    budget_spend(&server->left.reads, response->image != NULL
                                          ? STEP_UNITS
                                          : RANGE_ROW_UNITS + response->text.len / TEXT_UNIT_BYTES);
    return true;
}

/* Continues to copy large directories, and to free removed ones. */
static void turn_end(struct server *server)
{
    bool has_more = true;
    do {
        uint64_t units = STEP_UNITS;
        has_more = v2store_step(server->machine->v2, &units);
    } while (has_more && server__has_time(server));
    if (has_more || server__can_continue_entries(server)) {
        server__kick(server);
    }
}

struct v2store *server_v2store(struct server *server)
{
    return server->machine->v2;
}

static void load(struct server *server)
{
    server->tasks->v2_expiry = BACKGROUND_NEW(server, struct v2_expiry);
}

static bool is_stopped(struct server *server)
{
    return !machine_is_copying(server->machine);
}

const struct background_task v2_task = {
    .load = load,
    .turn_end = turn_end,
    .tick = tick,
    .is_stopped = is_stopped,
};
