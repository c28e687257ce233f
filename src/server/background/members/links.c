/* The leader's view of the links between all members, and the failure tolerance that follows from it.
 *
 * The leader polls GET /members/links at the peer port of each etcd.c member except read replicas. The response
 * lists the members that it has dialed a stream to, and those whose stream it has accepted, and says whether its disks accept writes.
 * Upstream members cannot report, so their links are known from the other end, and a link between two of them is
 * assumed to work.
 *
 * Two members are *linked* if either can dial the other, because Raft messages then flow both ways. A voter is
 * *healthy* if it responds to the leader and has recently had all committed entries. It *counts* if its disks
 * accept writes too. The cluster survives k more failures if k + 1 such voters are not fenced, and are each linked to enough
 * others to win an election without any k of them.
 * The result is exact for complete links and for three voters, and otherwise a lower bound. */
#include "server/background/tasks.h"

#include "base/text/json_writer.h"
#include "codec/json/json.h"
#include "server/background/members/members.h"
#include "server/member_status/comparison.h"

#include <inttypes.h>

#define POLL_NS (2 * NS_PER_SEC)
#define LEARNER_POLL_NS (500 * NS_PER_MS) /* shorter, because promotion waits for the report */
#define REPORT_TIMEOUT_NS (5 * NS_PER_SEC)
#define REPORT_LEN_MAX 8192
/* A voter that takes longer than this plus an election timeout to store a committed entry could not stand in for
 * a failed one without requests timing out. */
#define LAG_MAX_NS (5 * NS_PER_SEC)

struct link_report {
    struct raft_id_set dialed;
    struct raft_id_set accepted;
    bool has_disk_fault;
};

/* What the leader knows of one member, itself included. */
struct member_view {
    struct server *server;
    member_id id;
    struct peer_call *call;
    mono_ns next_poll_at;
    bool is_polled;  /* A poll has ended, or the member cannot be polled. */
    bool has_report; /* The last poll has succeeded. */
    struct link_report report;
    bool is_responsive; /* It has responded to Raft within an election timeout. */
    /* The lag is measured by a moving target: when the member has stored `target`, `caught_up_at` becomes `target_at`,
     * and the target moves to the present commit index. */
    raft_index target; /* This was the commit index at `target_at`. */
    mono_ns target_at;
    /* The member has all entries that were committed at this time; 0: never. */
    mono_ns caught_up_at;
};

struct links {
    struct member_view *views[RAFT_MEMBERS_MAX]; /* They exist only while this member leads. */
    size_t count;
    struct metric *tolerance;
    struct metric *tolerance_max;
};

static struct member_view *find_view(const struct links *links, member_id id)
{
    for (size_t i = 0; i < links->count; i++) {
        if (links->views[i]->id == id) {
            return links->views[i];
        }
    }
    return NULL;
}

/* ---- reports --------------------------------------------------------------------------------- */

static void make_own_report(const struct server *server, struct link_report *out)
{
    out->dialed.count = out->accepted.count = 0;
    out->has_disk_fault = member_status_get(server).storage_fault != NULL;
    for (size_t i = 0; i < server->connected.count; i++) {
        raft_id id = server->connected.ids[i];
        struct peer_streams streams = peers_streams(server->peers, id);
        if (streams.is_dialed) {
            (void)raft_id_set_add(&out->dialed, id);
        }
        if (streams.is_accepted) {
            (void)raft_id_set_add(&out->accepted, id);
        }
    }
}

static void write_ids(struct json_writer *json, const char *name, const struct raft_id_set *ids)
{
    json_open_array(json, name);
    for (size_t i = 0; i < ids->count; i++) {
        json_put_u64(json, nullptr, ids->ids[i]);
    }
    json_close(json);
}

void server_write_links(const struct server *server, struct buf *out)
{
    struct link_report report;
    make_own_report(server, &report);
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_u64(&json, "id", server->machine->member_id);
    write_ids(&json, "dialed", &report.dialed);
    write_ids(&json, "accepted", &report.accepted);
    json_opt_bool(&json, "diskFault", report.has_disk_fault);
    json_end_line(&json);
}

static bool read_ids(const struct json *list, struct raft_id_set *out)
{
    out->count = 0;
    if (list == NULL || list->kind != JSON_ARRAY) {
        return false;
    }
    for (const struct json *item = list->children.first; item != NULL; item = item->next) {
        uint64_t id = 0;
        if (json_to_u64(item, &id) != ERR_OK || id == RAFT_NONE || !raft_id_set_add(out, id)) {
            return false;
        }
    }
    return true;
}

static void on_link_report(void *ctx, const struct peer_response *response)
{
    struct member_view *view = ctx;
    struct arena arena;
    struct json *json = NULL;
    uint64_t id = 0;
    arena_init(&arena);
    view->call = NULL;
    view->is_polled = true;
    /* The URL may lead to another member, such as this one's successor on the same host. */
    view->has_report = response->status == 200 &&
                       json_parse(&arena, response->body, &json, NULL) == ERR_OK &&
                       json_to_u64(json_get(json, "id"), &id) == ERR_OK && id == view->id &&
                       read_ids(json_get(json, "dialed"), &view->report.dialed) &&
                       read_ids(json_get(json, "accepted"), &view->report.accepted);
    if (view->has_report) {
        view->report.has_disk_fault = json_get(json, "diskFault") != NULL;
    } else {
        LOG_DEBUG(&view->server->log, "a member has not reported which members it can reach",
                  log_hex("member-id", view->id), log_u64("status-code", response->status),
                  log_error(response->why));
    }
    arena_fini(&arena);
}

static void poll_member(struct server *server, struct member_view *view, bool is_learner)
{
    static const struct peer_request request = {.method = "GET",
                                                .path = "/members/links",
                                                .timeout_ns = REPORT_TIMEOUT_NS,
                                                .response_max = REPORT_LEN_MAX,
                                                .is_frequent = true};
    mono_ns now = loop_now(server->loop);
    if (view->call != NULL || now < view->next_poll_at) {
        return;
    }
    bool is_upstream = peers_release(server->peers, view->id).family == PEER_UPSTREAM;
    if (is_upstream || !peers_streams(server->peers, view->id).is_dialed) {
        view->is_polled = is_upstream;
        view->has_report = false;
        return;
    }
    view->next_poll_at = now + (is_learner ? LEARNER_POLL_NS : POLL_NS);
    view->call = peers_call(server->peers, view->id, &request, on_link_report, view);
}

/* ---- links and health ------------------------------------------------------------------------ */

/* Returns true if `from` has a stream to `to`, or neither has reported. The dialing member's report is preferred,
 * because only it notices within seconds that a stream has gone silent. */
static bool can_dial(const struct member_view *from, const struct member_view *to)
{
    if (from->has_report) {
        return raft_id_set_has(&from->report.dialed, to->id);
    }
    return !to->has_report || raft_id_set_has(&to->report.accepted, from->id);
}

static bool are_linked(const struct member_view *a, const struct member_view *b)
{
    return can_dial(a, b) || can_dial(b, a);
}

static bool is_healthy(const struct member_view *view)
{
    mono_ns lag_ns = loop_now(view->server->loop) - view->caught_up_at;
    return view->is_responsive && view->caught_up_at != 0 &&
           lag_ns <= LAG_MAX_NS + server__election_ns(view->server);
}

static bool has_disk_fault(const struct member_view *view)
{
    return view->has_report && view->report.has_disk_fault;
}

static bool is_fenced(const struct member_view *view)
{
    const struct server *server = view->server;
    return view->id == server->machine->member_id ? server_is_fenced(server)
                                                  : comparison_is_member_fenced(server, view->id);
}

static const char *member_label(const struct server *server, member_id id, struct errbuf *text)
{
    const struct member *member = member_set_find(server->machine->members, id);
    errf(text, ERR_OK, "%.100s (%" PRIx64 ")",
         member == NULL || member->name[0] == 0 ? "unnamed" : member->name, id);
    return text->text;
}

/* Fills `out` with the healthy voters, and returns their number. `added` counts as a voter; it may be 0. */
static size_t healthy_voters(const struct server *server, member_id added,
                             const struct member_view *out[RAFT_MEMBERS_MAX])
{
    size_t count = 0;
    for (size_t i = 0; i < server->tasks->links->count; i++) {
        const struct member_view *view = server->tasks->links->views[i];
        if ((view->id == added || raft_id_set_has(&server->machine->conf_state.voters, view->id)) &&
            is_healthy(view)) {
            out[count++] = view;
        }
    }
    return count;
}

/* Returns how many more voters may fail, by the rule at the top of this file. `added` is a learner that counts as a
 * voter, or 0. votes[i] is the number of votes that voter i could get, including its own. */
static uint32_t tolerance_with(const struct server *server, member_id added)
{
    const struct member_view *voters[RAFT_MEMBERS_MAX];
    size_t votes[RAFT_MEMBERS_MAX] = {0};
    size_t count = healthy_voters(server, added, voters);
    size_t quorum = quorum_size(server->machine->conf_state.voters.count + (added != 0));
    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < count; k++) {
            votes[i] += !has_disk_fault(voters[k]) && (i == k || are_linked(voters[i], voters[k]));
        }
    }
    for (uint32_t failures = 1;; failures++) {
        size_t electable = 0;
        for (size_t i = 0; i < count; i++) {
            electable += votes[i] >= quorum + failures && !has_disk_fault(voters[i]) &&
                         !is_fenced(voters[i]);
        }
        if (electable <= failures) {
            return failures - 1;
        }
    }
}

/* Returns what is wrong with a voter, or NULL. */
static const char *voter_fault(const struct member_view *view)
{
    if (view == NULL || !view->is_responsive) {
        return "does not respond to the leader";
    }
    if (has_disk_fault(view)) {
        return "has a stalled or full disk";
    }
    if (!is_healthy(view)) {
        return "lags behind the leader";
    }
    return is_fenced(view) ? "has inconsistent data" : NULL;
}

/* Describes the first unhealthy voter or broken link; `why` stays empty if there is none. */
static void describe_first_fault(const struct server *server, struct errbuf *why)
{
    const struct raft_id_set *ids = &server->machine->conf_state.voters;
    const struct member_view *voters[RAFT_MEMBERS_MAX];
    struct errbuf names[2];
    for (size_t i = 0; i < ids->count; i++) {
        const char *fault = voter_fault(find_view(server->tasks->links, ids->ids[i]));
        if (fault != NULL) {
            errf(why, ERR_OK, "%s %s", member_label(server, ids->ids[i], &names[0]), fault);
            return;
        }
    }
    size_t count = healthy_voters(server, 0, voters);
    for (size_t i = 0; i < count; i++) {
        for (size_t k = i + 1; k < count; k++) {
            if (!are_linked(voters[i], voters[k])) {
                errf(why, ERR_OK, "%s and %s cannot connect to each other",
                     member_label(server, voters[i]->id, &names[0]),
                     member_label(server, voters[k]->id, &names[1]));
                return;
            }
        }
    }
}

bool server_failure_tolerance(const struct server *server, struct server_tolerance *out)
{
    if (!server->is_leader || server->tasks->links->count == 0) {
        return false;
    }
    uint64_t voters = server->machine->conf_state.voters.count;
    uint64_t size = MAX(server->config->cluster_size, voters);
    /* A cluster that commits nothing tolerates no failure, although no voter appears to lag. */
    bool is_stuck = member_status_get(server).progress_fault != NULL;
    *out = (struct server_tolerance){
        .failures = is_stuck ? 0 : tolerance_with(server, 0),
        .failures_max = (uint32_t)(size - quorum_size(size)),
    };
    if (out->failures < out->failures_max) {
        describe_first_fault(server, &out->reason);
        if (out->reason.text[0] == 0 && is_stuck) {
            errf(&out->reason, ERR_OK, "the leader completes no writes");
        } else if (out->reason.text[0] == 0 && voters < size) {
            errf(&out->reason, ERR_OK,
                 "the cluster has only %" PRIu64 " of the %" PRIu64 " voters of --cluster-size",
                 voters, size);
        }
    }
    return true;
}

bool server_link(const struct server *server, member_id id, bool *is_up_out)
{
    const struct member_view *view = server->is_leader ? find_view(server->tasks->links, id) : NULL;
    if (!raft_id_set_has(&server->connected, id)) {
        return false;
    }
    struct peer_streams streams = peers_streams(server->peers, id);
    *is_up_out = view != NULL ? view->is_responsive : streams.is_dialed || streams.is_accepted;
    return true;
}

member_id links_find_reacher(const struct server *server, member_id id)
{
    const struct member_view *target = find_view(server->tasks->links, id);
    if (target != NULL && target->is_responsive) {
        return server->machine->member_id;
    }
    for (size_t i = 0; i < server->tasks->links->count; i++) {
        const struct member_view *view = server->tasks->links->views[i];
        if (view->has_report && raft_id_set_has(&view->report.dialed, id)) {
            return view->id;
        }
    }
    return RAFT_NONE;
}

bool links_has_quorum(const struct server *server)
{
    const struct member_view *voters[RAFT_MEMBERS_MAX];
    return healthy_voters(server, 0, voters) >=
           quorum_size(server->machine->conf_state.voters.count);
}

FALLIBLE links_check_promotion(const struct server *server, member_id id, struct errbuf *why)
{
    const struct member_view *learner = find_view(server->tasks->links, id);
    const struct member_view *voters[RAFT_MEMBERS_MAX];
    struct errbuf name;
    if (learner == NULL || !is_healthy(learner)) {
        return errf(why, ERR_AGAIN, "the learner has not caught up with the leader");
    }
    if (has_disk_fault(learner)) {
        return errf(why, ERR_AGAIN, "the learner has a stalled or full disk");
    }
    size_t count = healthy_voters(server, 0, voters);
    for (size_t i = 0; i < count; i++) {
        /* A learner is polled more often than a voter, so its own report counts for both directions. */
        bool is_dialed = learner->has_report
                             ? raft_id_set_has(&learner->report.accepted, voters[i]->id)
                             : can_dial(voters[i], learner);
        if (!is_dialed) {
            return errf(why, ERR_AGAIN, "voter %s cannot connect to the learner's peer URL",
                        member_label(server, voters[i]->id, &name));
        }
        if (!can_dial(learner, voters[i])) {
            return errf(why, ERR_AGAIN, "the learner cannot connect to the peer URL of voter %s",
                        member_label(server, voters[i]->id, &name));
        }
    }
    if (!learner->is_polled) {
        return errf(why, ERR_AGAIN, "the learner has not yet reported which members it can reach");
    }
    if (tolerance_with(server, id) < tolerance_with(server, 0)) {
        return errf(why, ERR_AGAIN,
                    "some members or peer connections are down, so promoting the learner now would "
                    "reduce the cluster's failure tolerance");
    }
    return ERR_OK;
}

/* ---- the views ------------------------------------------------------------------------------- */

static void drop_view(struct links *links, size_t at)
{
    peer_call_cancel(&links->views[at]->call);
    mem_free(links->views[at]);
    links->views[at] = links->views[--links->count];
}

static void drop_views(struct server *server)
{
    while (server->tasks->links != NULL && server->tasks->links->count > 0) {
        drop_view(server->tasks->links, 0);
    }
}

/* Updates the leader's record of a member, and polls it if due. A new record counts as lagging until the member has
 * the commit index of that moment. */
static void update_view(struct server *server, const struct member *member,
                        const struct raft_peer_status *peer)
{
    struct links *links = server->tasks->links;
    struct member_view *view = find_view(links, member->id);
    mono_ns now = loop_now(server->loop);
    bool is_self = member->id == server->machine->member_id;
    if (view == NULL) {
        ASSERT(links->count < RAFT_MEMBERS_MAX);
        view = links->views[links->count++] = NEW(struct member_view);
        view->server = server;
        view->id = member->id;
        view->target = server_commit_index(server);
        view->target_at = now;
    }
    if (is_self || peer->match >= view->target) {
        view->target = server_commit_index(server);
        view->caught_up_at = peer->match >= view->target ? now : view->target_at;
        view->target_at = now;
    }
    view->is_responsive = is_self || peer->freshness > 0;
    if (is_self) {
        make_own_report(server, &view->report);
        view->has_report = true;
    } else {
        poll_member(server, view, member->is_learner);
    }
}

static void links_tick(struct server *server)
{
    struct links *links = server->tasks->links;
    const struct raft *raft = node_raft(server->node);
    if (!server->is_leader) {
        drop_views(server);
        return;
    }
    for (size_t i = links->count; i-- > 0;) {
        if (member_set_find(server->machine->members, links->views[i]->id) == NULL) {
            drop_view(links, i);
        }
    }
    for (size_t i = 0; i < raft_peer_count(raft); i++) {
        struct raft_peer_status peer;
        raft_peer(raft, i, &peer);
        const struct member *member = member_set_find(server->machine->members, peer.id);
        if (member != NULL && !member_is_replica(member)) {
            update_view(server, member, &peer);
        }
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void links_collect(void *ctx)
{
    const struct server *server = ctx;
    struct server_tolerance tolerance;
    bool is_known = server_failure_tolerance(server, &tolerance);
    metric_set(server->tasks->links->tolerance, is_known ? (double)tolerance.failures : -1);
    metric_set(server->tasks->links->tolerance_max, is_known ? (double)tolerance.failures_max : -1);
}

static void links_load(struct server *server)
{
    struct metrics *metrics = server->options.metrics;
    server->tasks->links = BACKGROUND_NEW(server, struct links);
    server->tasks->links->tolerance = metrics_gauge(
        metrics, "etcdc_server_failure_tolerance",
        "How many more voters may fail, judged by links and progress; -1 unless this member leads.",
        "");
    server->tasks->links->tolerance_max = metrics_gauge(
        metrics, "etcdc_server_failure_tolerance_max",
        "The failure tolerance if all voters and links were healthy; -1 unless this member leads.",
        "");
    metrics_on_collect(metrics, links_collect, server);
}

const struct background_task links_task = {
    .load = links_load, .tick = links_tick, .stop = drop_views, .close = drop_views};
