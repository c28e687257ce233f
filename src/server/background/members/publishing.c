/* Publishes this member's name and client URLs through a Raft entry, once there is a leader. Clients may be served
 * when this member has applied that entry. */
#include "server/background/tasks.h"

#include "server/background/members/members.h"
#include "server/background/releases/releases.h"
#include "server/request/requests.h"

struct publisher {
    bool is_proposed;    /* An entry has been proposed to the current leader. */
    mono_ns proposed_at; /* for retries: the entry may be lost with its leader */
    /* The request IDs of this process's first and latest entry; 0 before the first. An entry of an earlier
     * process may still be in the log, and applying that one does not show that this member has caught up. */
    uint64_t first_id;
    uint64_t last_id;
    bool is_applying_own; /* The entry being applied is in that range. Valid until has_published. */
};

static bool may_publish(const struct server *server)
{
    return server->leader != RAFT_NONE && !server->has_published &&
           member_status_may(server, MAY_PUBLISH) && !releases_are_pending(server);
}

/* Proposes the entry. The leader of a single-member cluster also proposes the first cluster version. */
static void publish(struct server *server)
{
    struct raft_payload *payload = server__encode_publish(server, releases_metadata_form(server));
    struct publisher *publisher = server->tasks->publisher;
    publisher->is_proposed = true;
    publisher->proposed_at = loop_now(server->loop);
    publisher->last_id = server__request_id(raft_payload_slice(payload));
    publisher->first_id = publisher->first_id == 0 ? publisher->last_id : publisher->first_id;
    node_propose(server->node, payload, false);
    raft_payload_unref(&payload);
    if (machine_is_alone(server->machine)) {
        versions_bootstrap(server->tasks->versions);
    }
}

static void tick(struct server *server)
{
    mono_ns timeout_ns = (mono_ns)config_request_timeout_ns(server->config);
    if (loop_now(server->loop) - server->tasks->publisher->proposed_at >= timeout_ns &&
        may_publish(server)) {
        publish(server);
    }
}

static void leader_changed(struct server *server)
{
    server->tasks->publisher->is_proposed = false;
    if (may_publish(server)) {
        publish(server);
    }
}

/* Publishing may become possible some time after the leader is known. */
static void turn(struct server *server)
{
    if (!server->tasks->publisher->is_proposed && !server->is_stopping && may_publish(server)) {
        publish(server);
        server__kick(server);
    }
}

void server__check_publish_entry(struct server *server, const struct raft_entry *entry)
{
    struct publisher *publisher = server->tasks->publisher;
    ASSERT(!server->has_published);
    uint64_t id = entry->type == RAFT_ENTRY_NORMAL
                      ? server__request_id(raft_payload_slice(entry->payload))
                      : 0;
    /* first_id <= id <= last_id, in a form that survives wrap-around. */
    publisher->is_applying_own =
        id != 0 && id - publisher->first_id <= publisher->last_id - publisher->first_id;
}

void server__published(void *ctx, member_id id)
{
    struct server *server = ctx;
    if (id == server->machine->member_id && !server->has_published &&
        server->tasks->publisher->is_applying_own) {
        struct startup_log_member self = server__log_identity(server);
        startup_log_published(server->config, &self);
        server->has_published = true;
        server->options.on_ready(server->options.ctx);
    }
}

void server__publish_after_snapshot(struct server *server)
{
    if (!server->has_published) {
        server->tasks->publisher->is_proposed = false; /* turn() publishes again. */
        server__kick(server);
    }
}

static void open(struct server *server)
{
    server->tasks->publisher = BACKGROUND_NEW(server, struct publisher);
}

const struct background_task publish_task = {
    .open = open, .turn = turn, .tick = tick, .leader_changed = leader_changed};
