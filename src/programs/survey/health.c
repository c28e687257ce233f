/* health_classify() works in three steps:
 *
 * 1. set_leader_and_state() takes the leader and the cluster's preliminary state from the probes.
 * 2. Each member gets a row (struct health_member), from the probe that shows most about it.
 * 3. conclude() decides which unreachable members are down, and whether the cluster is degraded or has lost its
 *    quorum.
 *
 * A "link" is a peer connection between two members. A "witness" is a running member whose links show whether
 * another member is up. */
#include "programs/survey/health.h"

#include "codec/proto/pb.h"

/* The input of health_classify(), and the result as it is built. */
struct evidence {
    struct arena *arena;
    const struct health_probe *const *probes;
    size_t probe_count;
    uint64_t cluster_id; /* 0 if unknown */
    struct health health;
};

/* ---- links ----------------------------------------------------------------------------------- */

static bool has_id(const uint64_t *ids, size_t count, uint64_t id)
{
    for (size_t i = 0; i < count; i++) {
        if (ids[i] == id) {
            return true;
        }
    }
    return false;
}

/* Adds the ID that follows `label` in `line`. Returns false if there is none or no space for it. */
static bool add_link(struct slice line, struct slice label, struct health_links *links)
{
    const uint8_t *at = memmem(line.data, line.len, label.data, label.len);
    struct slice text;
    uint64_t id = 0;
    if (at == NULL) {
        return false;
    }
    slice_split(slice_skip(line, (size_t)(at - line.data) + label.len), '"', &text);
    if (slice_hex_to_u64(text, &id) != ERR_OK || links->count == HEALTH_LINKS_MAX) {
        return false;
    }
    if (!has_id(links->connected, links->count, id)) {
        links->connected[links->count++] = id;
    }
    return true;
}

void health_links_parse(struct slice metrics, struct health_links *out)
{
    bool is_valid = true;
    bool is_member = false;
    *out = (struct health_links){0};
    while (metrics.len > 0) {
        struct slice line;
        metrics = slice_split(metrics, '\n', &line);
        bool is_zero = line.len > 2 && slice_eq_str(slice_skip(line, line.len - 2), " 0");
        if (slice_starts(line, SLICE("etcd_server_has_leader "))) {
            is_member = true;
            out->has_leader = !is_zero;
        } else if (slice_starts(line, SLICE("etcd_network_active_peers{"))) {
            is_valid = is_valid && add_link(line, SLICE("Local=\""), out) &&
                       (is_zero || add_link(line, SLICE("Remote=\""), out));
        }
    }
    /* If a member has a leader but no active_peers series, it does not export them, or is the only member. */
    out->is_known = is_valid && is_member && (out->count > 0 || !out->has_leader);
}

enum link { LINK_UNKNOWN, LINK_UP, LINK_LOST };

static enum link link_to(const struct health_probe *witness, uint64_t id)
{
    const Etcdcpb__ReportResponse *report = witness->report;
    if (report != NULL && report->n_members > 0) {
        return has_id(report->connected, report->n_connected, id)         ? LINK_UP
               : has_id(report->disconnected, report->n_disconnected, id) ? LINK_LOST
                                                                          : LINK_UNKNOWN;
    }
    if (witness->links != NULL && witness->links->is_known) {
        return has_id(witness->links->connected, witness->links->count, id) ? LINK_UP : LINK_LOST;
    }
    return LINK_UNKNOWN;
}

/* ---- which probe reached which member -------------------------------------------------------- */

static bool is_foreign(const struct evidence *evidence, const struct health_probe *probe)
{
    return probe->status != NULL && evidence->cluster_id != 0 &&
           probe->status->header->cluster_id != evidence->cluster_id;
}

static bool has_responded(const struct evidence *evidence, const struct health_probe *probe)
{
    return (probe->status != NULL || probe->is_leaderless || probe->is_denied) &&
           !is_foreign(evidence, probe);
}

/* Returns true if a voter reports no leader in `term` or later, or if a server without a status reports none. */
static bool has_leaderless_voter(const struct evidence *evidence, uint64_t term)
{
    for (size_t i = 0; i < evidence->probe_count; i++) {
        const struct health_probe *probe = evidence->probes[i];
        if (has_responded(evidence, probe) &&
            (probe->status != NULL ? !probe->status->islearner && probe->status->leader == 0 &&
                                         probe->status->raftterm >= term
                                   : probe->is_leaderless)) {
            return true;
        }
    }
    return false;
}

/* Returns true if the probed member has a leader. A learner's claim needs the checks that health.h describes. */
static bool has_leader(const struct evidence *evidence, const struct health_probe *probe)
{
    const Etcdserverpb__StatusResponse *status = probe->status;
    if (status == NULL) {
        return !probe->is_leaderless;
    }
    return status->leader != 0 &&
           !(status->islearner && (link_to(probe, status->leader) == LINK_LOST ||
                                   has_leaderless_voter(evidence, status->raftterm)));
}

static bool advertises(const Etcdserverpb__Member *member, const char *endpoint)
{
    for (size_t i = 0; i < member->n_clienturls; i++) {
        if (strcmp(member->clienturls[i], endpoint) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns how much the probe shows of the member: 3 its status, 2 that it runs, 1 an error, 0 nothing. */
static int relevance(const struct evidence *evidence, const struct health_probe *probe,
                     const Etcdserverpb__Member *member)
{
    bool is_advertised = advertises(member, probe->endpoint);
    bool is_own = probe->member_id != 0 ? probe->member_id == member->id : is_advertised;
    if (is_own && has_responded(evidence, probe)) {
        return probe->status != NULL ? 3 : 2;
    }
    return is_advertised;
}

static const char *error_of(const struct evidence *evidence, const struct health_probe *probe)
{
    if (probe == NULL) {
        return evidence->health.via_proxy ? "the gRPC proxy forwarded no request to it"
                                          : "it has no usable client URL";
    }
    if (probe->status != NULL) {
        return arena_printf(evidence->arena, "another %s responds at %s",
                            is_foreign(evidence, probe) ? "cluster" : "member", probe->endpoint);
    }
    return probe->is_leaderless
               ? arena_printf(evidence->arena, "its status is unavailable: %s", probe->error)
               : probe->error;
}

static struct health_member *add_row(struct evidence *evidence, const Etcdserverpb__Member *member,
                                     const struct health_probe *probe, bool is_running)
{
    struct health_member *row = &evidence->health.members[evidence->health.count++];
    is_running = is_running && probe != NULL;
    *row = (struct health_member){.member = member,
                                  .state = !is_running                   ? HEALTH_MEMBER_UNREACHABLE
                                           : has_leader(evidence, probe) ? HEALTH_MEMBER_OK
                                                                         : HEALTH_MEMBER_NO_LEADER,
                                  .probe = probe,
                                  .status = is_running ? probe->status : NULL};
    row->is_foreign = probe != NULL && is_foreign(evidence, probe);
    row->error = row->status != NULL ? "" : error_of(evidence, probe);
    return row;
}

static void add_member(struct evidence *evidence, const Etcdserverpb__Member *member)
{
    const struct health_probe *best = NULL;
    int best_relevance = 0;
    for (size_t i = 0; i < evidence->probe_count; i++) {
        int found = relevance(evidence, evidence->probes[i], member);
        if (found > best_relevance) {
            best = evidence->probes[i];
            best_relevance = found;
        }
    }
    struct health_member *row = add_row(evidence, member, best, best_relevance > 1);
    /* A member publishes its client URLs when it first starts. */
    if (evidence->health.is_complete && best_relevance < 2 && member->n_clienturls == 0) {
        row->state = HEALTH_MEMBER_NOT_STARTED;
        row->error = "the member has not started yet";
    }
}

static const struct health_member *find_row(const struct health *health, uint64_t id)
{
    for (size_t i = 0; i < health->count && id != 0; i++) {
        if (health->members[i].member->id == id) {
            return &health->members[i];
        }
    }
    return NULL;
}

/* Adds a row for a member that is known only by its ID, unless it has one. */
static void add_unlisted(struct evidence *evidence, uint64_t id, bool is_learner)
{
    if (id != 0 && find_row(&evidence->health, id) == NULL) {
        Etcdserverpb__Member *member = pb_new(evidence->arena, &etcdserverpb__member__descriptor);
        member->id = id;
        member->islearner = is_learner;
        add_member(evidence, member);
    }
}

static bool has_row_at(const struct health *health, const char *endpoint)
{
    for (size_t i = 0; i < health->count; i++) {
        const struct health_probe *probe = health->members[i].probe;
        if (probe != NULL && strcmp(probe->endpoint, endpoint) == 0) {
            return true;
        }
    }
    return false;
}

/* Without a member list, the rows are the members that respond, their leader and the other endpoints. */
static void add_rows_without_list(struct evidence *evidence)
{
    for (size_t i = 0; i < evidence->probe_count; i++) {
        const struct health_probe *probe = evidence->probes[i];
        if (probe->status != NULL) {
            add_unlisted(evidence, probe->member_id, probe->status->islearner);
        }
    }
    add_unlisted(evidence, evidence->health.leader, false);
    for (size_t i = 0; i < evidence->probe_count; i++) {
        const struct health_probe *probe = evidence->probes[i];
        if (probe->status == NULL && !has_row_at(&evidence->health, probe->endpoint)) {
            add_row(evidence, pb_new(evidence->arena, &etcdserverpb__member__descriptor), probe,
                    has_responded(evidence, probe));
        }
    }
}

/* ---- conclusions ----------------------------------------------------------------------------- */

static bool is_running(const struct health_member *row)
{
    return row->state == HEALTH_MEMBER_OK || row->state == HEALTH_MEMBER_NO_LEADER;
}

static bool is_reached_directly(const struct evidence *evidence, const struct health_member *row)
{
    for (size_t i = 0; i < evidence->probe_count; i++) {
        const struct health_probe *probe = evidence->probes[i];
        if (advertises(row->member, probe->endpoint) &&
            relevance(evidence, probe, row->member) > 1) {
            return true;
        }
    }
    return false;
}

/* Returns true if an unreachable member is down by one of the three rules of health.h. */
static bool is_down(const struct evidence *evidence, const struct health_member *row)
{
    const struct health *health = &evidence->health;
    const struct health_member *leader = find_row(health, health->leader);
    uint64_t id = row->member->id;
    bool is_lost = false;
    /* Rule 1. */
    if (leader != NULL && leader->status != NULL && leader->probe->report != NULL &&
        link_to(leader->probe, id) == LINK_LOST) {
        return true;
    }
    for (size_t i = 0; i < health->count; i++) {
        const struct health_member *witness = &health->members[i];
        enum link link = is_running(witness) ? link_to(witness->probe, id) : LINK_UNKNOWN;
        bool is_follower = witness->state == HEALTH_MEMBER_OK && witness->status != NULL &&
                           witness->status->leader == id;
        if (link == LINK_UP || is_follower) {
            return false;
        }
        if (link == LINK_LOST) {
            const struct health_links *links = witness->probe->links;
            bool witness_has_leader =
                witness->state == HEALTH_MEMBER_OK && (links == NULL || links->has_leader);
            /* Rule 2, or else rule 3. */
            is_lost = is_lost || witness_has_leader ||
                      (row->probe != NULL && row->probe->is_refused &&
                       is_reached_directly(evidence, witness));
        }
    }
    return is_lost;
}

/* Sets health->leader, via_proxy and the state: healthy if any responding member has a leader. A deposed leader may
 * still claim to lead, so the claim with the highest term counts. */
static void set_leader_and_state(struct evidence *evidence)
{
    struct health *health = &evidence->health;
    uint64_t term = 0;
    for (size_t i = 0; i < evidence->probe_count; i++) {
        const struct health_probe *probe = evidence->probes[i];
        health->via_proxy = health->via_proxy || probe->is_proxy;
        if (!has_responded(evidence, probe)) {
            continue;
        }
        if (has_leader(evidence, probe) || health->state == HEALTH_UNKNOWN) {
            health->state = has_leader(evidence, probe) ? HEALTH_HEALTHY : HEALTH_NO_LEADER;
        }
        if (probe->status != NULL && has_leader(evidence, probe) &&
            probe->status->raftterm >= term) {
            term = probe->status->raftterm;
            health->leader = probe->status->leader;
        }
    }
}

static void conclude(struct evidence *evidence)
{
    struct health *health = &evidence->health;
    size_t voters = 0;
    size_t failed_voters = 0;
    for (size_t i = 0; i < health->count; i++) {
        struct health_member *row = &health->members[i];
        bool is_voter = !row->member->islearner;
        row->is_direct = is_reached_directly(evidence, row);
        if (row->state == HEALTH_MEMBER_UNREACHABLE && row->member->id != 0 &&
            is_down(evidence, row)) {
            row->state = HEALTH_MEMBER_DOWN;
            row->error =
                row->probe == NULL ? "the other members have lost contact with it" : row->error;
        }
        bool has_failed = row->state == HEALTH_MEMBER_DOWN ||
                          (row->state == HEALTH_MEMBER_NOT_STARTED && is_voter);
        voters += is_voter;
        failed_voters += is_voter && has_failed;
        if (health->state == HEALTH_HEALTHY &&
            (has_failed || row->state == HEALTH_MEMBER_NO_LEADER ||
             health_inconsistency(row->status) != NULL || health_fault(row->status) != NULL)) {
            health->state = HEALTH_DEGRADED;
        }
        if (row->member->id == health->leader && row->status != NULL &&
            row->probe->report != NULL) {
            health->tolerance = row->probe->report->failure_tolerance;
        }
    }
    health->is_quorum_lost = health->state == HEALTH_NO_LEADER && health->is_complete &&
                             2 * (voters - failed_voters) <= voters;
}

struct health health_classify(struct arena *arena, const Etcdserverpb__MemberListResponse *list,
                              const struct health_probe *const *probes, size_t count)
{
    struct evidence evidence = {
        .arena = arena,
        .probes = probes,
        .probe_count = count,
        .cluster_id = list == NULL || list->header == NULL ? 0 : list->header->cluster_id,
        .health = {.state = HEALTH_UNKNOWN, .is_complete = list != NULL, .note = ""},
    };
    struct health *health = &evidence.health;
    size_t rows_max = (list != NULL ? list->n_members : count) + 1;
    health->members = arena_zalloc(arena, rows_max * sizeof(*health->members));
    set_leader_and_state(&evidence);
    for (size_t i = 0; list != NULL && i < list->n_members; i++) {
        add_member(&evidence, list->members[i]);
    }
    if (list == NULL) {
        add_rows_without_list(&evidence);
        health->note = health->via_proxy
                           ? "the gRPC proxy hides the member list, so failed members are not shown"
                       : health->state == HEALTH_NO_LEADER
                           ? "the member list requires authentication, which requires a leader"
                           : "the member list is unavailable";
    }
    conclude(&evidence);
    return *health;
}

static const char *find_error(const Etcdserverpb__StatusResponse *status, struct slice prefix)
{
    for (size_t i = 0; status != NULL && i < status->n_errors; i++) {
        if (slice_starts(slice_str(status->errors[i]), prefix)) {
            return status->errors[i];
        }
    }
    return NULL;
}

const char *health_inconsistency(const Etcdserverpb__StatusResponse *status)
{
    return find_error(status, SLICE("data inconsistency detected"));
}

const char *health_fault(const Etcdserverpb__StatusResponse *status)
{
    return find_error(status, SLICE("this member"));
}

const char *health_state_name(enum health_state state)
{
    static const char *const names[] = {[HEALTH_HEALTHY] = "healthy",
                                        [HEALTH_DEGRADED] = "degraded",
                                        [HEALTH_NO_LEADER] = "no_leader",
                                        [HEALTH_UNKNOWN] = "unknown"};
    return names[state];
}

const char *health_member_state_name(enum health_member_state state)
{
    static const char *const names[] = {[HEALTH_MEMBER_OK] = "ok",
                                        [HEALTH_MEMBER_NO_LEADER] = "no_leader",
                                        [HEALTH_MEMBER_DOWN] = "down",
                                        [HEALTH_MEMBER_UNREACHABLE] = "unreachable",
                                        [HEALTH_MEMBER_NOT_STARTED] = "not_started"};
    return names[state];
}
