/* Keeps a recovered cluster, the successor, away from the machines of its predecessor. Both have the same cluster ID,
 * and after a restore with the same token also the same member IDs. The predecessor's log is longer, so Raft would
 * prefer it.
 *
 * The members that a forced cluster has removed are refused by their IDs, and forks.c recognizes a predecessor by its
 * term history. Two cases remain, in which the sender is asked for its member list before its messages count:
 *
 *   - This member is newly restored, and has no history yet. It has not published itself, so a sender that lists it
 *     as published knows an earlier holder of its ID.
 *   - The sender is not a known member, and has not shown the succession. If it was added while this member was down,
 *     it lists one of this member's peers. The predecessor of a cluster that began with one member lists none.
 *
 * A predecessor is ignored and logged. It is asked again every second, because its host may be restored next.
 *
 * Entries carry no history. A predecessor that received them would follow this leader, and forward writes to it. So a
 * peer gets entries only after it has accepted the history, with a vote or with a response to a heartbeat. */
#include "server/standing/standing_priv.h"

#include "base/planted.h"
#include "bootstrap/bootstrapped.h"
#include "datadir/wal_summary.h"
#include "server/standing/forks.h"

#define ASK_AGAIN_NS NS_PER_SEC
#define LIST_TIMEOUT_NS (5 * NS_PER_SEC)
#define LIST_LEN_MAX ((size_t)1 << 20)

struct inquiry {
    struct server *server;
    raft_id id;
    struct peer_call *call;
    mono_ns ask_at;
    bool is_admitted;
    raft_term
        accepted_in; /* It has accepted this member's history in this term, at `accepted_at`. */
    mono_ns accepted_at;
};

struct succession {
    struct inquiry inquiries[RAFT_MEMBERS_MAX];
    size_t next; /* This slot is reused next. */
    mono_ns next_log_at;
    bool is_removal_confirmed;
    mono_ns contested_until; /* Another cluster that may serve has removed this member's ID. */
};

static bool is_newly_restored(const struct server *server)
{
    return server->standing->state.phase == PHASE_RESTORED;
}

static bool has_published(const struct server *server, member_id id)
{
    const struct member *member = member_set_find(server->machine->members, id);
    return member != NULL && member->client_urls.count > 0;
}

bool succession_is_unproven(const struct server *server, member_id id)
{
    return forks_is_successor(server) && !has_published(server, id);
}

void succession_log_predecessor(struct server *server, raft_id id, const char *evidence)
{
    if (standing__may_log(server, &server->standing->succession->next_log_at)) {
        LOG_ERROR(&server->log,
                  "ignoring a peer that is not part of this member's restore or forced new cluster",
                  log_hex("remote-member-id", id), log_str("evidence", evidence),
                  log_str("remedy", "stop that peer, or restore it from the same snapshot; to keep "
                                    "its data instead, move this member's data directory aside and "
                                    "replace this member"));
    }
}

bool succession_is_removal_confirmed(const struct server *server)
{
    return server->standing->succession->is_removal_confirmed;
}

/* Nothing tells which cluster is the newer one, and both must not serve. Upstream etcd exits here. A member without a
 * leader only waits, so that hosts can be restored one by one. */
static void yield_to_rival(struct server *server, raft_id reporter)
{
    struct succession *succession = server->standing->succession;
    bool exits = !is_newly_restored(server) && server->leader != RAFT_NONE &&
                 standing_report(server, EVIDENCE_REMOVAL, NULL);
    succession->contested_until = loop_now(server->loop) + server__election_ns(server);
    if (exits || standing__may_log(server, &succession->next_log_at)) {
        LOG_ERROR(&server->log,
                  "a peer that is not part of this member's restore or forced new cluster has "
                  "removed this member's ID; this member does not serve while that peer runs",
                  log_hex("remote-member-id", reporter),
                  log_str("remedy",
                          "keep both data directories until you know which is current; if "
                          "this one is, stop that peer, and restart this member if it has exited"));
    }
}

void succession_on_removal_report(void *ctx, raft_id reporter, bool is_foreign)
{
    struct server *server = ctx;
    if (!is_foreign && !succession_is_unproven(server, reporter)) {
        server->standing->succession->is_removal_confirmed |=
            !raft_id_set_has(&server->machine->conf_state.learners, reporter);
        (void)standing_report(server, EVIDENCE_REMOVAL, NULL);
    } else if (member_set_find(server->machine->members, reporter) == NULL ||
               PLANTED(rival_tolerated)) {
        succession_log_predecessor(server, reporter,
                                   "it reports that this member was removed, but is no member");
    } else {
        yield_to_rival(server, reporter);
    }
}

/* ---- inquiries ------------------------------------------------------------------------------- */

/* Returns why the sender of this member list is a predecessor, or NULL. */
static const char *judge_list(const struct server *server, const struct listed_members *listed)
{
    member_id self = server->machine->member_id;
    if (is_newly_restored(server) && raft_id_set_has(&listed->published, self)) {
        return "in its cluster, this member has already been bootstrapped";
    }
    for (size_t i = 0; i < listed->all.count; i++) {
        if (listed->all.ids[i] != self &&
            member_set_find(server->machine->members, listed->all.ids[i]) != NULL) {
            return NULL;
        }
    }
    return "its member list has none of this member's peers";
}

static void on_member_list(void *ctx, const struct peer_answer *answer)
{
    struct inquiry *inquiry = ctx;
    struct server *server = inquiry->server;
    struct listed_members listed;
    inquiry->call = NULL;
    inquiry->ask_at = loop_now(server->loop) + ASK_AGAIN_NS;
    /* The address may lead to another process by now. */
    if (answer->status == 200 && answer->cluster_id == server->machine->cluster_id &&
        listed_members_parse(answer->body, &listed) && raft_id_set_has(&listed.all, inquiry->id)) {
        const char *objection = judge_list(server, &listed);
        inquiry->is_admitted = objection == NULL;
        if (objection != NULL) {
            succession_log_predecessor(server, inquiry->id, objection);
        }
    } else if (standing__may_log(server, &server->standing->succession->next_log_at)) {
        LOG_WARN(&server->log,
                 "ignoring a peer until its member list shows that it is part of this member's "
                 "restore or forced new cluster; check its peer URL",
                 log_hex("remote-member-id", inquiry->id), log_u64("status-code", answer->status),
                 log_error(answer->why));
    }
}

static struct inquiry *inquiry_of(struct server *server, raft_id id)
{
    struct succession *succession = server->standing->succession;
    for (size_t i = 0; i < ARRAY_LEN(succession->inquiries); i++) {
        if (succession->inquiries[i].id == id && succession->inquiries[i].server != NULL) {
            return &succession->inquiries[i];
        }
    }
    struct inquiry *inquiry =
        &succession->inquiries[succession->next++ % ARRAY_LEN(succession->inquiries)];
    peer_call_cancel(&inquiry->call);
    *inquiry = (struct inquiry){.server = server, .id = id};
    return inquiry;
}

/* Returns true if the sender is admitted. */
static bool inquire(struct server *server, raft_id id, const struct term_history *history)
{
    static const struct peer_question question = {.method = "GET",
                                                  .path = "/members",
                                                  .timeout_ns = LIST_TIMEOUT_NS,
                                                  .answer_max = LIST_LEN_MAX};
    struct inquiry *inquiry = inquiry_of(server, id);
    if (history != NULL && forks_has_succession(server, history)) {
        peer_call_cancel(&inquiry->call);
        inquiry->is_admitted = true;
    }
    if (!inquiry->is_admitted && inquiry->call == NULL && !server->is_stopping &&
        loop_now(server->loop) >= inquiry->ask_at) {
        inquiry->call = peers_ask(server->peers, id, &question, on_member_list, inquiry);
    }
    return inquiry->is_admitted;
}

/* ---- messages -------------------------------------------------------------------------------- */

/* Returns true if the message is part of the first election, in which the logs have only the restored entries. */
static bool is_of_first_election(const struct raft_message *message, const struct raft_status *raft)
{
    if (message->type == RAFT_MSG_PRE_VOTE || message->type == RAFT_MSG_VOTE) {
        return message->log_term <= INITIAL_TERM;
    }
    if (message->type == RAFT_MSG_PRE_VOTE_RESP || message->type == RAFT_MSG_VOTE_RESP) {
        return !message->reject;
    }
    return raft->lead == raft->id && message->term <= raft->hard_state.term;
}

static void note_acceptance(struct server *server, const struct raft_message *message)
{
    if (message->type == RAFT_MSG_HEARTBEAT_RESP ||
        (message->type == RAFT_MSG_VOTE_RESP && !message->reject)) {
        struct inquiry *inquiry = inquiry_of(server, message->from);
        inquiry->accepted_in = message->term;
        inquiry->accepted_at = loop_now(server->loop);
    }
}

/* After a reconnect, another data directory may run at the peer's address. */
bool succession_withholds(struct server *server, const struct raft_message *message)
{
    mono_ns connected_at = 0;
    if (message->type != RAFT_MSG_APP || !forks_is_successor(server)) {
        return false;
    }
    const struct inquiry *inquiry = inquiry_of(server, message->to);
    return inquiry->accepted_in != message->term ||
           (peers_active_since(server->peers, message->to, &connected_at) &&
            connected_at > inquiry->accepted_at);
}

bool succession_doubts(struct server *server, const struct raft_message *message,
                       const struct term_history *history)
{
    const struct member_set *members = server->machine->members;
    struct raft_status raft;
    if (!forks_is_successor(server)) {
        return false;
    }
    if (loop_now(server->loop) < server->standing->succession->contested_until) {
        return true;
    }
    note_acceptance(server, message);
    raft_status(node_raft(server->node), &raft);
    if (message->term == raft.hard_state.term && message->term > INITIAL_TERM &&
        (message->from == raft.lead || message->from == raft.hard_state.vote)) {
        /* The request for that vote had no succession yet. */
        return message->type == RAFT_MSG_APP && message->from != raft.lead &&
               is_newly_restored(server);
    }
    /* A new member replays old memberships until it reaches its own addition. */
    bool is_stranger = member_set_find(members, message->from) == NULL &&
                       member_set_find(members, raft.id) != NULL;
    if ((is_stranger || (is_newly_restored(server) && !is_of_first_election(message, &raft))) &&
        !inquire(server, message->from, history)) {
        return true;
    }
    /* Entries carry no history, so a leader's heartbeat has to come first. */
    return message->type == RAFT_MSG_APP;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void succession_open(struct server *server)
{
    server->standing->succession = NEW(struct succession);
}

static void succession_stop(struct server *server)
{
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        peer_call_cancel(&server->standing->succession->inquiries[i].call);
    }
}

static void succession_free(struct server *server)
{
    mem_free(server->standing->succession);
}

const struct duty succession_duty = {
    .open = succession_open, .stop = succession_stop, .free = succession_free};
