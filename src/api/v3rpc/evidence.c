/* Collects the raw facts from which `etcdctl diagnose` derives its findings: the state of the peer connections,
 * recent warnings and client errors, settings and metrics. They form the `evidence` of the Report RPC
 * (rpc_activity.c). Warnings, client errors and settings are only for administrators. */
#include "api/v3rpc/evidence.h"

#include "base/text/log_recent.h"
#include "codec/proto/pb.h"
#include "config/settings.h"
#include "peer/peer_health.h"

/* Returns the nanoseconds since the error, or 0 if there is none. */
static uint64_t error_age(const struct api *api, const struct peer_error *error)
{
    return error->text[0] == 0 ? 0 : loop_now(api->options.loop) - error->at;
}

/* Adds the health of this member's connections to each peer. */
static void write_links(const struct api *api, const Etcdcpb__ReportResponse *report,
                        struct arena *arena, Etcdcpb__Evidence *out)
{
    const struct peers *peers = server_peers(api->server);
    out->links =
        (Etcdcpb__PeerLink **)arena_alloc(arena, (report->n_members + 1) * sizeof(*out->links));
    for (size_t i = 0; i < report->n_members && peers != NULL; i++) {
        struct peer_link_health *health = ARENA_NEW(arena, struct peer_link_health);
        if (!peers_health(peers, report->members[i]->id, health)) {
            continue;
        }
        Etcdcpb__PeerLink *link = pb_new(arena, &etcdcpb__peer_link__descriptor);
        link->member_id = report->members[i]->id;
        link->outbound_error = health->outbound.text;
        link->outbound_error_age = error_age(api, &health->outbound);
        link->is_outbound_failing = health->is_outbound_failing;
        link->inbound_error = health->inbound.text;
        link->inbound_error_age = error_age(api, &health->inbound);
        link->is_inbound_open = health->is_inbound_open;
        link->restarts = health->restarts;
        link->segments_sent = health->loss.sent;
        link->segments_lost = health->loss.lost;
        out->links[out->n_links++] = link;
    }
}

/* Converts a table of recent warnings or client errors to messages. */
static Etcdcpb__LogWarning **list_recent(const struct api *api, struct log_recent *recent,
                                         struct arena *arena, size_t *count_out)
{
    struct log_warning *logged = arena_alloc(arena, LOG_RECENT_MAX * sizeof(*logged));
    wall_ns now = env_now_wall(api->options.env);
    *count_out = log_recent_copy(recent, logged);
    Etcdcpb__LogWarning **list =
        (Etcdcpb__LogWarning **)arena_alloc(arena, LOG_RECENT_MAX * sizeof(*list));
    for (size_t i = 0; i < *count_out; i++) {
        Etcdcpb__LogWarning *warning = pb_new(arena, &etcdcpb__log_warning__descriptor);
        warning->id = logged[i].id;
        warning->message = logged[i].message;
        warning->details = logged[i].details;
        warning->count = logged[i].count;
        warning->age = now > logged[i].last_ns ? (uint64_t)(now - logged[i].last_ns) : 0;
        warning->is_error = logged[i].is_error;
        list[i] = warning;
    }
    return list;
}

/* Adds the text of /metrics, without comments and gRPC series that are 0, which are most of it. */
static void write_metrics(const struct api *api, struct arena *arena, Etcdcpb__Evidence *out)
{
    struct buf all = {0};
    struct buf kept = {0};
    metrics_write(api->options.metrics, &all);
    for (struct slice rest = buf_slice(&all); rest.len > 0;) {
        struct slice line;
        rest = slice_split(rest, '\n', &line);
        bool is_unused = slice_starts(line, SLICE("grpc_")) &&
                         slice_eq_str(slice_skip(line, line.len - 2), " 0");
        if (!is_unused && !slice_starts(line, SLICE("#"))) {
            buf_append_slice(&kept, line);
            buf_append_byte(&kept, '\n');
        }
    }
    out->metrics.data = arena_dup(arena, kept.data, kept.len);
    out->metrics.len = kept.len;
    buf_fini(&kept);
    buf_fini(&all);
}

/* For a member started with --join, adds whether the cluster would let it join again if it lost its data. */
static void write_rejoin_check(const struct api *api, bool is_admin, struct arena *arena,
                               Etcdcpb__Evidence *out)
{
    if (api->config->join.count == 0 || api->options.check_rejoin == NULL) {
        return;
    }
    out->rejoin = pb_new(arena, &etcdcpb__rejoin_check__descriptor);
    if (is_admin && !api->lasting.is_stopping) {
        api->options.check_rejoin(api->options.rejoin_ctx, out->rejoin);
    } else {
        out->rejoin->result = ETCDCPB__REJOIN_CHECK__RESULT__UNKNOWN;
        out->rejoin->reason =
            arena_printf(arena, is_admin ? "the member is stopping" : "it needs the role root");
    }
}

void evidence_write(const struct api *api, struct evidence_options options, struct arena *arena,
                    Etcdcpb__ReportResponse *report)
{
    Etcdcpb__Evidence *out = pb_new(arena, &etcdcpb__evidence__descriptor);
    const char *reason = server_unavailable_reason(api->server);
    /* Without --listen-client-http-urls, any client can read /metrics on this port anyway. */
    bool are_metrics_public = api->config->listen_client_http_urls.count == 0;
    out->unavailable_reason = arena_printf(arena, "%s", reason == NULL ? "" : reason);
    out->hides_details = !options.is_admin;
    write_links(api, report, arena, out);
    if (options.is_admin) {
        const struct log *log = server_log(api->server);
        /* Record a connection at its stream limit as a client error, because its blocked requests never arrive. */
        for (size_t i = 0; i < api->server_count; i++) {
            http_server_note_exhausted(api->servers[i]);
        }
        out->warnings = list_recent(api, log_recent_of(log), arena, &out->n_warnings);
        out->failures = list_recent(api, log_failures_of(log), arena, &out->n_failures);
    }
    if (options.is_admin && options.wants_settings) {
        out->settings = config_list_settings(api->config, arena, &out->n_settings);
    }
    if (options.wants_metrics && (options.is_admin || are_metrics_public)) {
        write_metrics(api, arena, out);
    }
    if (options.wants_rejoin_check) {
        write_rejoin_check(api, options.is_admin, arena, out);
    }
    report->evidence = out;
}
