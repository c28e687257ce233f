/* Distinguishes an election from a network partition. A member without contact to a leader queries the voters for
 * whether they have one (GET /members/contact). If a quorum has none, no other member could serve its clients, and
 * their watches need not move. */
#include "server/member_status/member_status_priv.h"

#define RESPONSE_LEN_MAX 256

/* Another voter, and what it has last said about its contact with a leader. */
struct elector {
    struct server *server;
    member_id id;
    struct peer_call *call;   /* the request in flight, or NULL */
    mono_ns leaderless_until; /* Its last response of "false" is valid until this time. */
};

struct electorate {
    struct elector electors[RAFT_MEMBERS_MAX]; /* by position among the voters */
};

/* Records a response of "false" (no leader). A "true" leaves the previous response valid: the new leader's first
 * message is then on its way here. A failed request is no evidence, and src/peer logs the state of the link. */
static void on_response(void *ctx, const struct peer_response *response)
{
    struct elector *elector = ctx;
    const struct server *server = elector->server;
    elector->call = NULL;
    if (response->status == 200 && response->cluster_id == server->machine->cluster_id &&
        slice_eq_str(response->body, "false")) {
        elector->leaderless_until = loop_now(server->loop) + server__election_ns(server) / 2;
    }
}

bool electorate_is_leaderless(const struct server *server)
{
    const struct raft_id_set *voters = &server->machine->conf_state.voters;
    size_t count = 0;
    for (size_t i = 0; i < voters->count; i++) {
        const struct elector *elector = &server->member_status->electorate->electors[i];
        count +=
            voters->ids[i] == server->machine->member_id ||
            (elector->id == voters->ids[i] && loop_now(server->loop) < elector->leaderless_until);
    }
    return count >= quorum_size(voters->count);
}

/* Queries each connected etcd.c voter while this member's service is degraded and it has no contact with a leader. */
static void electorate_tick(struct server *server)
{
    if (server->member_status->state.service == SERVICE_NORMAL || server_has_contact(server)) {
        return;
    }
    const struct raft_id_set *voters = &server->machine->conf_state.voters;
    const struct peer_request request = {.method = "GET",
                                         .path = "/members/contact",
                                         .timeout_ns = server__election_ns(server),
                                         .response_max = RESPONSE_LEN_MAX,
                                         .is_frequent = true};
    for (size_t i = 0; i < voters->count; i++) {
        struct elector *elector = &server->member_status->electorate->electors[i];
        if (elector->id != voters->ids[i]) {
            peer_call_cancel(&elector->call);
            *elector = (struct elector){.server = server, .id = voters->ids[i]};
        }
        if (elector->call == NULL && server__reaches(server, elector->id) &&
            peers_release(server->peers, elector->id).family == PEER_ETCDC) {
            elector->call = peers_call(server->peers, elector->id, &request, on_response, elector);
        }
    }
}

static void electorate_load(struct server *server)
{
    server->member_status->electorate = BACKGROUND_NEW(server, struct electorate);
}

static void electorate_stop(struct server *server)
{
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        peer_call_cancel(&server->member_status->electorate->electors[i].call);
    }
}

const struct background_task electorate_task = {
    .load = electorate_load, .tick = electorate_tick, .stop = electorate_stop};
