/* Checks which cluster the endpoints of --join serve, while this member may be in the wrong one. That finds a
 * host that first ran without the flag, and a disk image from before a restore or from when its member was alone.
 *
 * On such a finding, a member exits if it is the only voter and its WAL shows no restore or forced new cluster.
 * Other members only log it, because the endpoints may lead to old machines. */
#include "server/member_status/member_status_priv.h"

#include "bootstrap/join_survey.h"

#include <inttypes.h>

#define SURVEY_INTERVAL_NS (5 * NS_PER_SEC)

struct survey {
    struct join_survey *queries; /* the queries to all endpoints that are in flight, or NULL */
    mono_ns next_survey_at;
    mono_ns next_log_at;
};

/* Returns true if this member leads a cluster with fewer voters than a quorum of --cluster-size. */
static bool is_undersized(const struct server *server)
{
    return server->is_leader && server->has_published &&
           server->machine->conf_state.voters.count < quorum_size(server->config->cluster_size);
}

/* Handles an endpoint that serves another cluster. A member with other voters cannot know which cluster is the old
 * one: it may have joined a restored member. */
static void on_foreign_cluster(struct server *server, const char *endpoint, uint64_t cluster_id)
{
    struct survey *survey = server->member_status->survey;
    if (is_undersized(server) && server->machine->conf_state.voters.count == 1 &&
        !server->member_status->origin.was_recovered) {
        struct errbuf detail;
        errf(&detail, ERR_OK,
             "the hosts in --join have formed two separate clusters: %s serves cluster %" PRIx64
             ", and the local data directory %s belongs to cluster %" PRIx64
             ", which has too few available voters for --cluster-size. Choose the cluster to "
             "keep, and move the data directories of the other cluster's members aside",
             endpoint, cluster_id, server->config->data_dir, server->machine->cluster_id);
        (void)member_status_report(server, EVIDENCE_OTHER_CLUSTER, detail.text);
    }
    if (member_status__may_log(server, &survey->next_log_at)) {
        LOG_ERROR(&server->log,
                  "an endpoint of --join serves another cluster, which shares no data with this "
                  "member",
                  log_str("endpoint", endpoint), log_hex("remote-cluster-id", cluster_id),
                  log_hex("cluster-id", server->machine->cluster_id),
                  log_str("remedy", "correct --join, or empty the outdated data directory"));
    }
}

/* Handles one endpoint's response: the IDs of its cluster and of its member. */
static void on_survey_response(void *ctx, const char *endpoint, uint64_t cluster_id, uint64_t id)
{
    struct server *server = ctx;
    if (server->is_stopping || !member_status_may(server, MAY_VOTE)) {
        return;
    }
    if (cluster_id != server->machine->cluster_id) {
        on_foreign_cluster(server, endpoint, cluster_id);
    } else if (guard_leads_alone_unaware_of(server, id)) {
        guard_report_unknown_member(server, id);
    }
}

/* Returns true if this member may be in the wrong cluster: it is alone, in too small a cluster, or without a leader. */
static bool wants_survey(const struct server *server)
{
    if (server->config->join.count == 0 || server->is_stopping ||
        !member_status_may(server, MAY_VOTE)) {
        return false;
    }
    uint64_t leaderless_ns = (uint64_t)raft_leaderless_ticks(node_raft(server->node)) *
                             server->config->heartbeat_ms * NS_PER_MS;
    return is_undersized(server) || guard_leads_alone_unaware_of(server, RAFT_NONE) ||
           leaderless_ns > 3 * (uint64_t)server__election_ns(server);
}

static void end_survey(struct server *server)
{
    join_survey_free(&server->member_status->survey->queries);
}

static void survey_tick(struct server *server)
{
    struct survey *survey = server->member_status->survey;
    struct errbuf why;
    if (loop_now(server->loop) < survey->next_survey_at) {
        return;
    }
    end_survey(server);
    if (!wants_survey(server)) {
        return;
    }
    survey->next_survey_at = loop_now(server->loop) + SURVEY_INTERVAL_NS;
    enum err err = join_survey_start(server->options.env, server->loop, server->config,
                                     on_survey_response, server, &survey->queries, &why);
    if (err != ERR_OK && member_status__may_log(server, &survey->next_log_at)) {
        LOG_WARN(&server->log,
                 "cannot check whether the endpoints of --join belong to this member's cluster",
                 log_error(why.text));
    }
}

static void survey_open(struct server *server)
{
    server->member_status->survey = BACKGROUND_NEW(server, struct survey);
}

const struct background_task survey_task = {
    .open = survey_open, .tick = survey_tick, .stop = end_survey, .close = end_survey};
