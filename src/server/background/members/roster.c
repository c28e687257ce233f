/* Automatic membership changes. They are made one at a time, and pass the same checks as an operator's
 * (server/runtime/membership.c).
 *
 *   --join                 This member joins as a learner, and requests its own promotion.
 *   --auto-promote         The leader promotes every learner that has caught up.
 *   --dead-member-timeout  A member that no other has reached for this long is dead. A dead learner is removed.
 *                          While a voter is dead, learners are promoted, and the dead voter is removed once there
 *                          are more than --cluster-size voters.
 *
 * No automatic promotion reduces the failure tolerance (links.c) or duplicates a voter's identity. Read replicas are
 * not promoted, and never count as dead.
 *
 * Every automatic removal passes check_removal(), including the one with which a joining host replaces the member at
 * its peer URL. A member that any other reaches is never removed that way, so the failure tolerance cannot drop.
 *
 * A dead voter is thus removed only after its replacement is promoted. The cluster never shrinks below its
 * configured size, and a new leader needs no record of a replacement in progress. The temporary extra voter costs no
 * failure tolerance: with one dead voter, a cluster of 4 needs all 3 others, just as a cluster of 3 needs both
 * others.
 *
 * The leader keeps a `struct absence` for each member that it does not hear. A "witness" is another member that
 * reports a connection to the absent one (links.c), and so keeps it from counting as dead.
 *
 * Only the current leader's observations count: a new leader waits for the whole timeout. */
#include "server/background/tasks.h"

#include "base/planted.h"
#include "bootstrap/join_match.h"
#include "bootstrap/joining.h"
#include "server/background/members/members.h"
#include "server/background/snapshots/snapshots.h"

#include "rpc.pb-c.h"

#include <inttypes.h>

#define PAUSE_NS NS_PER_SEC /* between two changes; doubles after each refusal */
#define PAUSE_MAX_NS (30 * NS_PER_SEC)
#define RETRY_NS (500 * NS_PER_MS) /* the retry interval for a learner that is not ready */
/* Every learner needs a moment to connect and catch up, so a shorter obstacle or absence is not logged. */
#define LOG_DELAY_NS (3 * NS_PER_SEC)
#define LOG_REPEAT_NS (30 * NS_PER_SEC)

/* The labels of the metric of automatic changes. */
enum roster_action {
    ROSTER_BOOTSTRAP,
    ROSTER_JOIN,
    ROSTER_PROMOTE,
    ROSTER_REPLACE,
    ROSTER_REMOVE_DEAD,
    ROSTER_ACTION_COUNT,
};

/* A member that the leader does not reach. */
struct absence {
    member_id id;
    bool is_learner;
    bool is_replica;
    bool is_logged;
    member_id witness;       /* another member that reaches it, or RAFT_NONE */
    mono_ns lost_at;         /* when the leader last reached it */
    mono_ns unreached_since; /* when any member last reached it */
};

/* The last vote request of a member. */
struct campaign {
    member_id id;
    mono_ns at;
};

/* Rate-limits the log of why a learner is not promoted. */
struct obstacle {
    mono_ns last_at; /* A longer gap than LOG_DELAY_NS begins a new obstacle. */
    mono_ns logged_at;
    struct errbuf logged; /* the reason that was logged last */
};

struct roster {
    struct server *server;
    struct server_request request; /* the change in progress */
    struct arena arena;
    Etcdserverpb__MemberPromoteRequest promote;
    Etcdserverpb__MemberRemoveRequest remove;
    bool has_begun;  /* The work that follows the first publishing is done. */
    bool is_busy;    /* `request` is in flight. */
    mono_ns next_at; /* the earliest time for the next change */
    mono_ns pause_ns;
    struct absence absences[RAFT_MEMBERS_MAX]; /* maintained only on the leader */
    size_t absence_count;
    mono_ns updated_at;                          /* the last call of note_absences() */
    mono_ns started_at;                          /* the first call */
    struct campaign campaigns[RAFT_MEMBERS_MAX]; /* A new one replaces the oldest. */
    struct obstacle obstacle;
    member_id logged_learner; /* the learner whose promotion was logged last */
    mono_ns refusal_logged_at;
    struct metric *actions[ROSTER_ACTION_COUNT];
    struct metric *refusals;
};

/* ---- changes --------------------------------------------------------------------------------- */

/* Logs why a promotion is postponed, once that has lasted LOG_DELAY_NS. The same reason is repeated every
 * LOG_REPEAT_NS. */
static void note_obstacle(struct roster *roster, member_id id, const char *reason)
{
    struct obstacle *obstacle = &roster->obstacle;
    mono_ns now = loop_now(roster->server->loop);
    if (obstacle->last_at == 0 || now - obstacle->last_at > LOG_DELAY_NS) {
        *obstacle = (struct obstacle){.logged_at = now};
    }
    obstacle->last_at = now;
    bool is_new = strcmp(obstacle->logged.text, reason) != 0;
    if (now - obstacle->logged_at >= (is_new ? LOG_DELAY_NS : LOG_REPEAT_NS)) {
        LOG_WARN(&roster->server->log,
                 "postponing the automatic promotion of a learner to a voting member",
                 log_hex("member-id", id), log_str("reason", reason));
        errf(&obstacle->logged, ERR_OK, "%s", reason);
        obstacle->logged_at = now;
    }
}

static void on_done(struct server_request *request)
{
    struct roster *roster = CONTAINER_OF(request, struct roster, request);
    bool is_done = request->status == STATUS_OK;
    bool is_promotion = request->kind == REQUEST_MEMBER_PROMOTE;
    roster->is_busy = false;
    metric_add(roster->actions[is_promotion ? ROSTER_PROMOTE : ROSTER_REMOVE_DEAD], is_done);
    if (request->status == STATUS_LEARNER_NOT_READY && request->text != NULL) {
        note_obstacle(roster, roster->promote.id, request->text);
        roster->next_at = loop_now(roster->server->loop) + RETRY_NS;
        return;
    }
    roster->pause_ns = is_done ? PAUSE_NS : MIN(roster->pause_ns * 2, PAUSE_MAX_NS);
    roster->next_at = loop_now(roster->server->loop) + roster->pause_ns;
}

static void submit_change(struct roster *roster, enum request_kind kind, const void *message)
{
    arena_reset(&roster->arena);
    roster->is_busy = true;
    roster->request = (struct server_request){
        .kind = kind,
        .is_automatic = true,
        .message = message,
        .arena = &roster->arena,
        .done = on_done,
    };
    server_submit_own(roster->server, &roster->request);
}

static void promote(struct roster *roster, member_id id)
{
    if (roster->logged_learner != id) {
        LOG_INFO(&roster->server->log, "promoting a learner that has caught up",
                 log_hex("member-id", id));
        roster->logged_learner = id;
    }
    roster->promote =
        (Etcdserverpb__MemberPromoteRequest)ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;
    roster->promote.id = id;
    submit_change(roster, REQUEST_MEMBER_PROMOTE, &roster->promote);
}

static void remove_dead(struct roster *roster, const struct absence *absence)
{
    mono_ns absent_ns = loop_now(roster->server->loop) - absence->unreached_since;
    LOG_WARN(&roster->server->log,
             absence->is_learner ? "removing a learner that was unreachable for too long"
                                 : "removing a voter that was unreachable for too long",
             log_hex("member-id", absence->id), log_duration("away", (int64_t)absent_ns));
    roster->remove = (Etcdserverpb__MemberRemoveRequest)ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;
    roster->remove.id = absence->id;
    submit_change(roster, REQUEST_MEMBER_REMOVE, &roster->remove);
}

/* ---- the leader ------------------------------------------------------------------------------ */

/* Records which member reaches the absent one, if any. Logs once if the absence lasts, and has a witness or is a
 * learner's. */
static void note_witness(struct roster *roster, struct absence *absence, member_id witness)
{
    const struct server *server = roster->server;
    mono_ns now = loop_now(server->loop);
    absence->witness = witness;
    absence->unreached_since = witness != RAFT_NONE ? now : absence->unreached_since;
    /* The others notice a dead member only when their streams time out. */
    mono_ns log_delay_ns =
        LOG_DELAY_NS +
        (witness == RAFT_NONE ? 0 : 2 * (mono_ns)server->config->raft_read_timeout_ns);
    if (absence->is_logged || absence->is_replica || now - absence->lost_at < log_delay_ns) {
        return;
    }
    if (witness != RAFT_NONE) {
        LOG_WARN(
            &server->log,
            "the leader cannot reach a member, but another member can; not treating it as failed",
            log_hex("member-id", absence->id), log_hex("reached-by", witness));
        absence->is_logged = true;
    } else if (absence->is_learner) {
        LOG_WARN(
            &server->log,
            "a learner is unreachable; it counts against --max-learners and may block joins",
            log_hex("member-id", absence->id),
            log_str(
                "remedy",
                "start it, remove it with `etcdctl member remove`, or set --dead-member-timeout"));
        absence->is_logged = true;
    }
}

void roster_note_message(struct server *server, const struct raft_message *message)
{
    if (message->type != RAFT_MSG_PRE_VOTE && message->type != RAFT_MSG_VOTE) {
        return;
    }
    struct campaign *campaigns = server->tasks->roster->campaigns;
    struct campaign *slot = &campaigns[0];
    for (size_t i = 1; i < RAFT_MEMBERS_MAX && slot->id != message->from; i++) {
        bool is_better_slot = campaigns[i].id == message->from || campaigns[i].at < slot->at;
        slot = is_better_slot ? &campaigns[i] : slot;
    }
    *slot = (struct campaign){.id = message->from, .at = loop_now(server->loop)};
}

/* Returns true if the member has recently requested votes, and so is running. A voter that the leader's messages do
 * not reach sends no responses, but it campaigns at least once in two election timeouts. */
static bool is_campaigning(const struct server *server, member_id id)
{
    const struct campaign *campaigns = server->tasks->roster->campaigns;
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        if (campaigns[i].id == id) {
            return loop_now(server->loop) - campaigns[i].at < 3 * server__election_ns(server);
        }
    }
    return false;
}

/* Returns true if this member has any direct sign that member `id` is running. */
static bool is_heard(struct server *server, member_id id)
{
    const struct raft *raft = node_raft(server->node);
    for (size_t i = 0; server->is_leader && i < raft_peer_count(raft); i++) {
        struct raft_peer_status peer;
        raft_peer(raft, i, &peer);
        if (peer.id == id && peer.freshness > 0) {
            return true;
        }
    }
    return id == server->machine->member_id || id == server->leader ||
           server__reaches(server, id) || is_campaigning(server, id);
}

static const struct absence *find_absence(const struct roster *roster, member_id id)
{
    for (size_t i = 0; i < roster->absence_count; i++) {
        if (roster->absences[i].id == id) {
            return &roster->absences[i];
        }
    }
    return NULL;
}

/* Returns true if this process has been paused. Silence during a pause is no evidence against other members. */
static bool has_been_paused(const struct roster *roster)
{
    return loop_now(roster->server->loop) - roster->updated_at >
           server__election_ns(roster->server);
}

/* Brings the absences up to date, in the order of the members. */
static void note_absences(struct roster *roster)
{
    struct server *server = roster->server;
    const struct member_set *members = server->machine->members;
    struct absence now[RAFT_MEMBERS_MAX] = {0};
    size_t count = 0;
    roster->absence_count = has_been_paused(roster) ? 0 : roster->absence_count;
    roster->updated_at = loop_now(server->loop);
    roster->started_at = roster->started_at == 0 ? roster->updated_at : roster->started_at;
    for (size_t i = 0; server->is_leader && i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        const struct absence *known = find_absence(roster, member->id);
        if (is_heard(server, member->id) || count == RAFT_MEMBERS_MAX) {
            continue;
        }
        const struct absence fresh = {
            .id = member->id, .lost_at = roster->updated_at, .unreached_since = roster->updated_at};
        now[count] = known != NULL ? *known : fresh;
        now[count].is_learner = member->is_learner;
        now[count].is_replica = member_is_replica(member);
        note_witness(roster, &now[count++], links_find_reacher(server, member->id));
    }
    memcpy(roster->absences, now, count * sizeof(*now));
    roster->absence_count = count;
}

static bool is_dead(const struct roster *roster, const struct absence *absence)
{
    int64_t timeout_ns = roster->server->config->dead_member_timeout_ns;
    mono_ns now = loop_now(roster->server->loop);
    return timeout_ns > 0 && !absence->is_replica &&
           now - absence->unreached_since >= (mono_ns)timeout_ns;
}

/* Returns the learner or voter that has been dead for longest, or NULL. */
static const struct absence *find_dead(const struct roster *roster, bool is_learner)
{
    const struct absence *dead = NULL;
    for (size_t i = 0; i < roster->absence_count; i++) {
        const struct absence *absence = &roster->absences[i];
        if (absence->is_learner == is_learner && is_dead(roster, absence) &&
            (dead == NULL || absence->unreached_since < dead->unreached_since)) {
            dead = absence;
        }
    }
    return dead;
}

/* ---- removals -------------------------------------------------------------------------------- */

/* Fails unless the leader is sure that member `id` is down. Its silence counts only after two election timeouts of
 * leadership and while a quorum responds, because a new or isolated leader hears nobody. After a restart of this
 * process it also waits for the read timeout, because the member may connect again only when its old streams time
 * out. */
static FALLIBLE check_removal(const struct roster *roster, member_id id, struct errbuf *why)
{
    struct server *server = roster->server;
    const struct absence *absence = find_absence(roster, id);
    mono_ns now = loop_now(server->loop);
    mono_ns election_ns = server__election_ns(server);
    ASSERT(server->is_leader);
    if (is_heard(server, id)) {
        return errf(why, ERR_AGAIN, "it is running and connected to the leader");
    }
    if (absence != NULL && absence->witness != RAFT_NONE) {
        return errf(why, ERR_AGAIN, "member %" PRIx64 " is connected to it", absence->witness);
    }
    if (absence == NULL || has_been_paused(roster) || now - absence->lost_at < election_ns ||
        now - server->leader_since < 2 * election_ns ||
        now - roster->started_at < (mono_ns)server->config->raft_read_timeout_ns + election_ns) {
        return errf(why, ERR_AGAIN, "the leader has not missed it for long enough");
    }
    if (!links_has_quorum(server)) {
        return errf(why, ERR_AGAIN, "too few other voters respond to the leader");
    }
    /* The change would wait in a queue, and might be proposed after the member has returned. */
    if (!raft_takes_conf_change(node_raft(server->node))) {
        return errf(why, ERR_AGAIN, "another membership change is in progress");
    }
    return ERR_OK;
}

enum status roster_check_removal(struct server *server, struct server_request *request,
                                 member_id id)
{
    struct roster *roster = server->tasks->roster;
    /* A follower decides only in place of a leader that lacks this check. */
    bool decides = server->is_leader || request->has_old_leader;
    mono_ns now = loop_now(server->loop);
    struct errbuf why;
    enum err err = ERR_OK;
    if (PLANTED(replace_heard)) {
        return STATUS_OK;
    }
    if (!decides) {
        return STATUS_NOT_LEADER;
    }
    if (member_set_find(server->machine->members, id) == NULL) {
        return STATUS_MEMBER_NOT_FOUND;
    }
    /* A request that is not this module's own comes from a joining host. */
    if (request != &roster->request && !server->config->join_replace) {
        err = errf(&why, ERR_AGAIN, "member %" PRIx64 " runs with --join-replace=false",
                   server->machine->member_id);
    } else if (server->is_leader) {
        err = check_removal(roster, id, &why);
    } else if (is_heard(server, id)) {
        err = errf(&why, ERR_AGAIN, "it is running and connected to member %" PRIx64,
                   server->machine->member_id);
    }
    if (err == ERR_OK) {
        return STATUS_OK;
    }
    metric_add(roster->refusals, 1);
    if (roster->refusal_logged_at == 0 || now - roster->refusal_logged_at >= LOG_REPEAT_NS) {
        roster->refusal_logged_at = now;
        LOG_WARN(&server->log, "refusing to let a joining host replace a member",
                 log_hex("member-id", id), log_str("reason", why.text));
    }
    request->text = arena_printf(
        request->arena, "etcdserver: refusing to replace member %" PRIx64 ": %s", id, why.text);
    return STATUS_UNHEALTHY;
}

void roster_note_proposal(struct server *server, const struct server_request *request)
{
    if (request->kind == REQUEST_MEMBER_REMOVE && request->is_automatic &&
        request != &server->tasks->roster->request) {
        metric_add(server->tasks->roster->actions[ROSTER_REPLACE], 1);
        LOG_WARN(&server->log, "removing a member because a joining host has taken its peer URL",
                 log_hex("member-id", request->changed_member));
    }
}

/* ---- promotions ------------------------------------------------------------------------------ */

static bool has_client_url(const struct member *member, const char *url)
{
    for (size_t i = 0; i < member->client_urls.count; i++) {
        if (strcmp(member->client_urls.urls[i], url) == 0) {
            return true;
        }
    }
    return false;
}

/* A URL that every voter advertises, such as that of a load balancer, identifies none of them. */
static bool is_common_client_url(const struct member_set *members, const char *url)
{
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        if (!member->is_learner && member->client_urls.count > 0 && !has_client_url(member, url)) {
            return false;
        }
    }
    return true;
}

/* Fails if the learner has the name or a client URL of a voter. A dead voter is exempt, because the learner is about
 * to replace it. */
static FALLIBLE check_identity(const struct roster *roster, const struct member *learner,
                               struct errbuf *why)
{
    const struct member_set *members = roster->server->machine->members;
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *voter = member_set_at(members, i);
        const char *shared = strcmp(voter->name, learner->name) == 0 ? learner->name : NULL;
        bool is_exempt = voter->is_learner;
        for (size_t k = 0; k < learner->client_urls.count && shared == NULL; k++) {
            const char *url = learner->client_urls.urls[k];
            shared = has_client_url(voter, url) && !is_common_client_url(members, url) ? url : NULL;
        }
        const struct absence *absence = find_absence(roster, voter->id);
        is_exempt |= absence != NULL && is_dead(roster, absence);
        if (shared != NULL && shared[0] != 0 && !is_exempt) {
            return errf(
                why, ERR_AGAIN,
                "the learner cannot be promoted while its %s duplicates that of voter %" PRIx64
                " (%.200s): change it, or remove one of the two members with `etcdctl "
                "member remove`",
                shared == learner->name ? "name" : "client URL", voter->id, shared);
        }
    }
    return ERR_OK;
}

bool roster_allows_promotion(struct server *server, const struct member *learner,
                             struct errbuf *why)
{
    bool is_allowed = check_identity(server->tasks->roster, learner, why) == ERR_OK &&
                      links_check_promotion(server, learner->id, why) == ERR_OK;
    if (!is_allowed) {
        note_obstacle(server->tasks->roster, learner->id, why->text);
    }
    return is_allowed;
}

/* Makes the checks that an upstream leader omits: identity and links. The learner cannot distinguish a dead voter
 * from one that only it does not reach, so it needs streams with all of them. */
static FALLIBLE check_in_place_of_leader(const struct roster *roster, const struct member *self,
                                         struct errbuf *why)
{
    const struct server *server = roster->server;
    const struct raft_id_set *voters = &server->machine->conf_state.voters;
    if (peers_release(server->peers, server->leader).family == PEER_ETCDC) {
        return ERR_OK;
    }
    for (size_t i = 0; i < voters->count; i++) {
        struct peer_streams streams = peers_streams(server->peers, voters->ids[i]);
        if (!streams.is_dialed || !streams.is_accepted) {
            return errf(why, ERR_AGAIN, "the learner has no %s peer connection with voter %" PRIx64,
                        streams.is_dialed ? "incoming" : "outgoing", voters->ids[i]);
        }
    }
    return check_identity(roster, self, why);
}

static void promote_self(struct roster *roster, const struct member *self)
{
    struct errbuf why;
    if (check_in_place_of_leader(roster, self, &why) == ERR_OK) {
        promote(roster, self->id);
    } else {
        note_obstacle(roster, self->id, why.text);
    }
}

/* On the leader: starts at most one change. It removes a dead voter if there are more voters than --cluster-size, or
 * else a dead learner, or else promotes a learner. */
static void start_leader_change(struct roster *roster)
{
    struct server *server = roster->server;
    const struct member_set *members = server->machine->members;
    const struct absence *dead = find_dead(roster, false);
    bool has_extra_voter =
        dead != NULL && server->machine->conf_state.voters.count > server->config->cluster_size;
    const struct absence *removed = has_extra_voter ? dead : find_dead(roster, true);
    if (removed != NULL) {
        struct errbuf why;
        if (server__has_quorum_without(server, removed->id) &&
            check_removal(roster, removed->id, &why) == ERR_OK) {
            remove_dead(roster, removed);
        }
        return;
    }
    for (size_t i = 0;
         (server->config->auto_promote || dead != NULL) && i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        struct errbuf why;
        if (member->is_learner && !member_is_replica(member) && member->name[0] != 0 &&
            roster_allows_promotion(server, member, &why) &&
            server__is_ready_to_vote(server, member)) {
            promote(roster, member->id);
            return;
        }
    }
}

void server_join_settings(const struct server *server, struct Etcdcpb__JoinSettings *out)
{
    join_match_settings(server->config, out);
}

/* Logs an error if --initial-cluster names several members, but this cluster has one. A member that was first
 * started alone stays alone; if that happens on each host, they all serve clients and share no data. */
static void warn_if_alone(const struct server *server)
{
    struct arena arena;
    struct url_map map;
    arena_init(&arena);
    if (member_set_count(server->machine->members) == 1 &&
        url_map_parse(&arena, slice_str(server->config->initial_cluster), &map, NULL) == ERR_OK &&
        map.count > 1) {
        LOG_ERROR(&server->log,
                  "this member runs as a single-member cluster, without the "
                  "other members in --initial-cluster: that flag is ignored after the first start",
                  log_hex("cluster-id", server->machine->cluster_id),
                  log_str("initial-cluster", server->config->initial_cluster),
                  log_str("remedy", "start the others with an empty data directory and --join, or "
                                    "add them with `etcdctl member add`"));
    }
    arena_fini(&arena);
}

/* Returns true if --join or `etcdutl recover` has added this member, which then requests its own promotion. */
static bool promotes_itself(const struct server *server)
{
    const struct joined *joined = server->options.joined;
    return server->config->join.count > 0 || (joined != NULL && joined->is_recorded);
}

static void tick(struct server *server)
{
    struct roster *roster = server->tasks->roster;
    const struct member *self =
        member_set_find(server->machine->members, server->machine->member_id);
    note_absences(roster);
    if (server->has_published && !roster->has_begun) { /* The applied membership is now current. */
        roster->has_begun = true;
        warn_if_alone(server);
        const struct joined *joined = server->options.joined;
        if (joined != NULL && server->config->join.count > 0) {
            metric_add(roster->actions[joined->is_initial_member ? ROSTER_BOOTSTRAP : ROSTER_JOIN],
                       1);
        }
    }
    if (server->is_stopping || roster->is_busy || loop_now(server->loop) < roster->next_at ||
        server->leader == RAFT_NONE || self == NULL) {
        return;
    }
    if (server->is_leader) {
        start_leader_change(roster);
    } else if (self->is_learner && !member_is_replica(self) && promotes_itself(server) &&
               server->has_published && !server__is_replacing(server)) {
        /* The member has applied its own publish entry, so it has caught up. */
        promote_self(roster, self);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void load(struct server *server)
{
    static const char *const labels[ROSTER_ACTION_COUNT] = {
        [ROSTER_BOOTSTRAP] = "action=\"bootstrap\"",     [ROSTER_JOIN] = "action=\"join\"",
        [ROSTER_PROMOTE] = "action=\"promote\"",         [ROSTER_REPLACE] = "action=\"replace\"",
        [ROSTER_REMOVE_DEAD] = "action=\"remove_dead\"",
    };
    struct roster *roster = BACKGROUND_NEW(server, struct roster);
    for (size_t i = 0; i < ARRAY_LEN(labels); i++) {
        roster->actions[i] = metrics_counter(
            server->options.metrics, "etcdc_server_automatic_member_changes_total",
            "Membership changes that this member has made without an operator's request.",
            labels[i]);
    }
    roster->refusals = metrics_counter(
        server->options.metrics, "etcdc_server_member_replacements_refused_total",
        "Requests of joining hosts to replace a member that this member has refused.", "");
    roster->server = server;
    roster->pause_ns = PAUSE_NS;
    background_arena_init(server, &roster->arena);
    server->tasks->roster = roster;
}

const struct background_task roster_task = {.load = load, .tick = tick};
