/* Who votes, as far as the cluster decides that by itself. One change at a time, and each is judged as an
 * operator's would be (server/request/membership.c).
 *
 *   --join                 this member is a learner: it asks the leader to make a voter of it
 *   --auto-promote         the leader makes voters of all learners that have caught up
 *   --dead-member-timeout  a voter that the leader has not reached for so long is dead. While there is
 *                          one, learners are promoted too, and when more than --cluster-size members
 *                          vote, a dead one is removed
 *
 * So a dead voter goes only after another has taken its place: the cluster is never smaller than its
 * operator wants it, and needs no memory of what was under way when the leader changes. On the way it has one
 * voter more, which costs no safety: of 4 members with a dead one 3 have to live, of 3 with a dead one 2.
 *
 * Only the leader's own time counts: a new leader waits for the whole timeout. */
#include "server/duty/duties.h"

#include "rpc.pb-c.h"

#define PAUSE_NS NS_PER_SEC /* between two changes; doubled while the cluster refuses */
#define PAUSE_MAX_NS (30 * NS_PER_SEC)

struct absence {
    member_id id;
    mono_ns since;
};

struct roster {
    struct server *server;
    struct server_request request; /* the change under way */
    struct arena arena;
    Etcdserverpb__MemberPromoteRequest promote;
    Etcdserverpb__MemberRemoveRequest remove;
    bool has_begun;
    bool is_busy;
    mono_ns next_at; /* no change before */
    mono_ns pause_ns;
    struct absence absences[RAFT_MEMBERS_MAX]; /* of voters, noted by the leader */
    size_t absence_count;
};

/* ---- changes --------------------------------------------------------------------------------- */

static void on_done(struct server_request *request)
{
    struct roster *roster = CONTAINER_OF(request, struct roster, request);
    bool is_done = request->status == STATUS_OK;
    roster->is_busy = false;
    roster->pause_ns = is_done                               ? PAUSE_NS
                       : roster->pause_ns * 2 > PAUSE_MAX_NS ? PAUSE_MAX_NS
                                                             : roster->pause_ns * 2;
    roster->next_at = loop_now(roster->server->loop) + roster->pause_ns;
}

static void change(struct roster *roster, enum request_kind kind, const void *message)
{
    arena_reset(&roster->arena);
    roster->is_busy = true;
    roster->request = (struct server_request){
        .kind = kind,
        .who = server_own_identity(roster->server),
        .message = message,
        .arena = &roster->arena,
        .started = loop_now(roster->server->loop),
        .done = on_done,
    };
    server_submit(roster->server, &roster->request);
}

static void promote(struct roster *roster, member_id id)
{
    LOG_INFO(&roster->server->log, "a learner that has caught up is to become a voter",
             log_hex("member-id", id));
    roster->promote =
        (Etcdserverpb__MemberPromoteRequest)ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;
    roster->promote.id = id;
    change(roster, REQUEST_MEMBER_PROMOTE, &roster->promote);
}

static void remove_dead(struct roster *roster, const struct absence *absence)
{
    mono_ns away_ns = loop_now(roster->server->loop) - absence->since;
    LOG_WARN(&roster->server->log, "removing a voter that was away for too long",
             log_hex("member-id", absence->id), log_duration("away", (int64_t)away_ns));
    roster->remove = (Etcdserverpb__MemberRemoveRequest)ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;
    roster->remove.id = absence->id;
    change(roster, REQUEST_MEMBER_REMOVE, &roster->remove);
}

/* ---- the leader ------------------------------------------------------------------------------ */

/* Brings the absences up to date, in the order of the members. */
static void note_absences(struct roster *roster)
{
    struct server *server = roster->server;
    const struct member_set *members = server->machine->members;
    struct absence now[RAFT_MEMBERS_MAX] = {{0}};
    size_t count = 0;
    for (size_t i = 0; server->is_leader && i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        mono_ns since = 0;
        if (member->is_learner || member->id == server->machine->member_id ||
            peers_active_since(server->peers, member->id, &since) || count == RAFT_MEMBERS_MAX) {
            continue;
        }
        now[count] = (struct absence){.id = member->id, .since = loop_now(server->loop)};
        for (size_t k = 0; k < roster->absence_count; k++) {
            if (roster->absences[k].id == member->id) {
                now[count] = roster->absences[k];
            }
        }
        count++;
    }
    memcpy(roster->absences, now, count * sizeof(*now));
    roster->absence_count = count;
}

/* The voter that is dead for longest, or NULL. */
static const struct absence *find_dead(const struct roster *roster)
{
    const struct absence *dead = NULL;
    int64_t timeout_ns = roster->server->config->dead_member_timeout_ns;
    mono_ns now = loop_now(roster->server->loop);
    for (size_t i = 0; timeout_ns > 0 && i < roster->absence_count; i++) {
        const struct absence *absence = &roster->absences[i];
        if (now - absence->since >= (mono_ns)timeout_ns &&
            (dead == NULL || absence->since < dead->since)) {
            dead = absence;
        }
    }
    return dead;
}

static void lead(struct roster *roster)
{
    struct server *server = roster->server;
    const struct member_set *members = server->machine->members;
    const struct absence *dead = find_dead(roster);
    if (dead != NULL && server->machine->conf_state.voters.count > server->config->cluster_size) {
        if (server__spares(server, dead->id)) {
            remove_dead(roster, dead);
        }
        return;
    }
    for (size_t i = 0;
         (server->config->auto_promote || dead != NULL) && i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        if (member->is_learner && server__is_ready_to_vote(server, member)) {
            promote(roster, member->id);
            return;
        }
    }
}

/* A member that was first started alone stays alone, whatever --initial-cluster says later. Started so on each
 * host, members serve clients and share no data, which nobody notices. */
static void warn_if_alone(const struct server *server)
{
    struct arena arena;
    struct url_map map;
    arena_init(&arena);
    if (member_set_count(server->machine->members) == 1 &&
        url_map_parse(&arena, slice_str(server->config->initial_cluster), &map, NULL) == ERR_OK &&
        map.count > 1) {
        LOG_ERROR(&server->log,
                  "this member is a cluster of its own, and shares no data with the others that "
                  "--initial-cluster names: the flag counts at the first start alone",
                  log_hex("cluster-id", server->machine->cluster_id),
                  log_str("initial-cluster", server->config->initial_cluster),
                  log_str("remedy", "start the others with an empty data directory and --join, or "
                                    "add them with `etcdctl member add`"));
    }
    arena_fini(&arena);
}

static void tick(struct server *server)
{
    struct roster *roster = server->roster;
    const struct member *self =
        member_set_find(server->machine->members, server->machine->member_id);
    note_absences(roster);
    if (server->has_published && !roster->has_begun) { /* it knows the membership of today */
        roster->has_begun = true;
        warn_if_alone(server);
    }
    if (server->is_stopping || roster->is_busy || loop_now(server->loop) < roster->next_at ||
        server->leader == RAFT_NONE || self == NULL) {
        return;
    }
    if (server->is_leader) {
        lead(roster);
    } else if (self->is_learner && !member_is_replica(self) && server->config->join.count > 0 &&
               server->has_published && !server__is_replacing(server)) {
        /* What it has published came back through the log: so it has caught up. */
        promote(roster, self->id);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void load(struct server *server)
{
    struct roster *roster = NEW(struct roster);
    roster->server = server;
    roster->pause_ns = PAUSE_NS;
    arena_init(&roster->arena);
    server->roster = roster;
}

static void free_roster(struct server *server)
{
    if (server->roster != NULL) {
        arena_fini(&server->roster->arena);
        mem_free(server->roster);
        server->roster = NULL;
    }
}

const struct duty roster_duty = {.load = load, .tick = tick, .free = free_roster};
