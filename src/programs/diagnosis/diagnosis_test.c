#include "programs/diagnosis/rules.h"

#include "codec/json/json.h"
#include "codec/proto/grpc.h"
#include "codec/proto/pb.h"
#include "programs/diagnosis/diagnosis_fixture.h"
#include "programs/diagnosis/fetch.h"

#include "unit.h"

#include <stdlib.h>

static bool is_unchecked(const struct scene *scene, const char *rule, const char *members)
{
    for (size_t i = 0; i < scene->diagnosis.unchecked_count; i++) {
        const struct unchecked *group = &scene->diagnosis.unchecked[i];
        for (size_t k = 0; k < group->rule_count; k++) {
            if (strcmp(group->rules[k], rule) == 0 && strcmp(group->members, members) == 0) {
                return true;
            }
        }
    }
    return false;
}

TEST(diagnosis, a_healthy_cluster_has_no_finding_and_nothing_unchecked)
{
    struct scene *scene = scene_new(NULL);
    assert_string_equal(findings_from(scene, 0), "");
    assert_int_equal(scene->diagnosis.unchecked_count, 0);
    assert_string_equal(diagnosis_status(&scene->diagnosis), "healthy");
    assert_true(fabs(scene->diagnosis.readings[0].fsync_seconds - 0.002) < 1e-9);
    assert_string_equal(findings_from(scene, LAST), "");
    assert_true(is_unchecked(scene, "overloaded", "m1, m2, m3"));
    assert_true(is_unchecked(scene, "slow-disk", "m1, m2, m3"));
    scene_free(scene);
}

#define IN_USE "etcd_mvcc_db_total_size_in_use_in_bytes"
#define START "etcdc_tls_certificate_start_timestamp_seconds"
#define PUT(code)                                                                                  \
    "grpc_server_handled_total{grpc_code=\"" code "\",grpc_method=\"Put\",grpc_type=\"unary\"}"

static const struct {
    const char *findings;
    struct change changes[CHANGES_MAX];
} cases[] = {
    /* clang-format off */
    {"warning slow-disk m2", {{2, FSYNC "_count 1000+103"}, {2, FSYNC "_sum 2+1"}}},
    {"warning slow-disk m2", {{2, FSYNC "_sum 2+9"}}},
    {"", {{2, FSYNC "_count 1000+100.4"}}}, /* two outliers */
    {"", {{2, FSYNC "_count 1500+100"}}},   /* It was slow in the past. */
    {"warning slow-disk m2", {{2, FSYNC "_bucket{le=\"0.128\"} 0"}, {2, FSYNC "_count 9"}, {2, FSYNC "_sum 2.7"}}},
    {"info slow-disk m2", {{2, FSYNC "_bucket{le=\"0.128\"} 6"}, {2, FSYNC "_count 9"}, {2, FSYNC "_sum 1"}}},
    {"warning slow-disk m3; warning member-lags m3<slow-disk; warning frequent-elections<slow-disk",
     {{3, FSYNC "_count 1000+200"}, {3, "etcd_server_proposals_applied_total 100+100"},
      {1, "etcdc_server_recent_leader_changes 4"}}},
    {"warning slow-disk m2; warning member-lags m3",
     {{2, FSYNC "_count 1000+200"}, {3, "etcd_server_proposals_applied_total 100+100"}}},
    {"critical disk-stalled m1; critical writes-stalled m1<disk-stalled; critical writes-stalled m2<disk-stalled; "
     "critical writes-stalled m3<disk-stalled",
     {{1, "etcdc_disk_wal_stalled_seconds 2"}, {ALL, "etcd_server_proposals_applied_total 7"},
      {ALL, "etcd_server_proposals_committed_total 7"}}},
    {"critical disk-full m3", {{3, "etcdc_disk_space_low 1"}}},
    {"critical descriptors m3; warning descriptors m1", {{1, "process_open_fds 800"}, {3, "process_open_fds 990"}}},
    {"warning memory m2", {{2, "etcdc_host_memory_limit_bytes 1.2e8"}}},
    {"warning overloaded m1", {{1, "etcdc_loop_stall_seconds_sum 10+0.9"}}},
    {"warning overloaded m1", {{1, "etcdc_loop_stall_seconds_count 5000+501"}}},
    {"warning peer-link-down m3", {{1, "etcd_network_active_peers{Remote=\"3\"} 0"},
                                   {3, "etcd_network_active_peers{Remote=\"2\"} 0"}}},
    {"", {{1, "etcd_network_active_peers{Remote=\"9\"} 0"}}}, /* a removed member */
    {"warning peer-link-lossy m2", {{1, "etcd_network_disconnected_peers_total{Remote=\"2\"} 0+1"},
                                    {3, "etcd_network_peer_sent_failures_total{To=\"2\"} 0+5"}}},
    {"warning peer-link-slow m3", {{ALL, "etcdc_network_peer_round_trip_seconds{To=\"3\"} 0.3"}}},
    {"warning quota m2", {{2, IN_USE " 1.7e9"}, {2, "etcd_mvcc_db_total_size_in_bytes 1.7e9"}}},
    {"critical quota m2", {{2, IN_USE " 1.9e9"}, {2, "etcd_mvcc_db_total_size_in_bytes 1.9e9"}}},
    {"warning quota m2; info space-unused m2", {{2, "etcd_mvcc_db_total_size_in_bytes 1.9e9"}}},
    {"info quota m1", {{ALL, IN_USE " 9e7+1e6"}}}, /* Compaction may keep up with this. */
    {"warning quota m1", {{ALL, IN_USE " 9e7+1e7"}}},
    {"warning quota m1; info no-compaction",
     {{ALL, IN_USE " 9e7+1e6"}, {ALL, "etcd_debugging_mvcc_db_compaction_last 0"},
      {ALL, "etcd_debugging_mvcc_compact_revision -1"}}},
    {"info quota m1; info no-compaction", /* This may be a burst. */
     {{ALL, IN_USE " 9e7+2e5"}, {ALL, "etcd_debugging_mvcc_db_compaction_last 0"},
      {ALL, "etcd_debugging_mvcc_compact_revision -1"}}},
    {"warning limit-exceeded m1",
     {{ALL, "etcdc_limit_exceeded_total{mode=\"enforce\",user=\"a\"} 0+20"}, {ALL, PUT("ResourceExhausted") " 0+20"}}},
    {"", {{1, "etcdc_limit_exceeded_total{mode=\"report\"} 0+20"}, {1, PUT("NotFound") " 0+20"},
          {2, "etcdc_quota_exceeded_total{mode=\"enforce\"} 20"}, {2, PUT("Unavailable") " 0+1"}}},
    {"warning limit-exceeded m2", {{2, "etcdc_server_refused_total{limit=\"memory\"} 0+1"}}},
    {"warning watcher-lags m2", {{2, "etcd_debugging_mvcc_slow_watcher_total 1"}}},
    {"critical data-inconsistent m3", {{3, "etcdc_server_data_inconsistent 1"}}},
    {"critical data-inconsistent", {{ALL, "etcdc_server_data_disputed 1"}}},
    {"info database-replaced m1", {{1, "etcdc_server_replaced_databases_total 1"}}},
    {"", {{1, EXPIRY "{kind=\"certificate\"} 1802600000"}}},
    {"warning certificate-expiry m1", {{1, EXPIRY "{kind=\"certificate\"} 1802500000"}}},
    {"critical certificate-expiry m1", {{1, EXPIRY "{kind=\"ca\",path=\"a\"} 1700000000"},
                                        {1, EXPIRY "{kind=\"ca\",path=\"b\"} 1900000000"}}},
    {"warning certificate-expiry m1", {{1, EXPIRY "{kind=\"ca\",path=\"a\",serial=\"1\"} 1700000000"},
                                       {1, EXPIRY "{kind=\"ca\",path=\"a\",serial=\"2\"} 1900000000"}}},
    {"warning certificate-usage m2", {{2, "etcdc_tls_certificate_usage_missing{use=\"peer\"} 1"}}},
    {"info certificate-usage m2", {{2, "etcdc_tls_certificate_usage_missing{use=\"client\"} 1"}}},
    {"critical certificate-auth-ignored m2", {{2, "etcdc_server_cert_auth_ignored{use=\"peer\"} 1"}}},
    {"", {{2, "etcdc_server_cert_auth_ignored{use=\"client\"} 0"}}},
    {"warning versions-differ m1", {{1, "etcdc_server_version"}}},
    {"warning version-untested m2", {{2, "etcd_server_version"}, {2, "etcd_server_version{server_version=\"3.4.22\"} 1"}}},
    {"warning version-untested m2", {{2, "etcd_server_version"}, {2, "etcd_server_version{server_version=\"3.3.27\"} 1"}}},
    {"", {{2, "etcd_server_version"}, {2, "etcd_server_version{server_version=\"3.4.23\"} 1"}}},
    {"", {{2, "etcd_server_version"}, {2, "etcd_server_version{server_version=\"3.5.0\"} 1"}}},
    {"warning settings-differ m1", {{1, "etcdc_server_setting_info"},
                                    {1, "etcdc_server_setting_info{name=\"election-timeout\",value=\"5\"} 1"}}},
    {"", {{1, EXPIRY "{kind=\"certificate\"} 1800600000"}, {1, START "{kind=\"certificate\"} 1799995200"}}},
    {"warning certificate-expiry m1", {{1, EXPIRY "{kind=\"certificate\"} 1800100000"},
                                       {1, START "{kind=\"certificate\"} 1799495200"}}},
    {"warning slow-disk m2", {{2, FSYNC "_bucket{le=\"0.032\"} 1000"}, {2, FSYNC "_sum 2+5.5"}}},
    {"", {{2, FSYNC "_bucket{le=\"0.032\"} 1000+90"}, {2, FSYNC "_sum 2+2.6"}}},
    {"warning lease-leak; warning quota m1<lease-leak",
     {{ALL, "etcdc_leases 1500000"}, {ALL, "etcdc_lease_keys 3"}, {ALL, "etcd_server_quota_backend_bytes 1.1e8"}}},
    {"", {{ALL, "etcdc_leases 156000"}, {ALL, "etcdc_lease_keys 150000"}}},
    {"warning lease-leak", {{ALL, "etcd_debugging_lease_granted_total 156000"}, {ALL, "etcd_debugging_lease_revoked_total 9"}}},
    {"warning cpu-starved m1; warning overloaded m1<cpu-starved",
     {{1, "etcdc_loop_stall_seconds_sum 10+0.9"}, {1, "etcdc_loop_cpu_wait_seconds_total 5+0.85"}}},
    {"warning cpu-starved m1", {{1, "etcdc_loop_pauses_total 0+2"}, {1, "etcdc_loop_paused_seconds_total 0+0.9"}}},
    {"warning maintenance m3", {{3, "etcd_server_snapshot_apply_in_progress_total 1"}}},
    /* clang-format on */
};

TEST(diagnosis, metrics_lead_to_their_findings)
{
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        expect_and_free(scene_new(cases[i].changes), cases[i].findings);
    }
}

TEST(diagnosis, a_missing_leader_is_critical_only_if_it_lasts)
{
    for (size_t from = 0; from < SAMPLES; from++) {
        struct scene *scene = scene_new(NULL);
        set_state(scene, from, 1, HEALTH_MEMBER_DOWN);
        set_state(scene, from, 2, HEALTH_MEMBER_NO_LEADER);
        set_state(scene, from, 3, HEALTH_MEMBER_NO_LEADER);
        bool has_lasted = LAST - from >= 4;
        assert_string_equal(findings_from(scene, 0),
                            has_lasted ? "critical no-leader; warning member-down m1"
                                       : "warning member-down m1; warning no-leader");
        assert_int_equal(scene->diagnosis.is_provisional, !has_lasted);
        set_state(scene, LAST, 2, HEALTH_MEMBER_DOWN);
        expect_and_free(scene,
                        "critical quorum-lost; warning member-down m1; warning member-down m2");
    }
}

TEST(diagnosis, a_silent_majority_names_the_recovery)
{
    struct scene *scene = scene_new(NULL);
    set_state(scene, 0, 1, HEALTH_MEMBER_NO_LEADER);
    set_state(scene, 0, 2, HEALTH_MEMBER_UNREACHABLE);
    set_state(scene, 0, 3, HEALTH_MEMBER_UNREACHABLE);
    assert_non_null(strstr(findings_from(scene, 0), "critical quorum-lost"));
    assert_string_equal(scene->diagnosis.findings[0].command, "etcdutl recover --dry-run");
    /* An election may still succeed. */
    assert_null(strstr(findings_from(scene, LAST), "quorum-lost"));
    scene_free(scene);
}

TEST(diagnosis, a_member_that_is_hidden_is_unchecked_and_no_failure)
{
    struct scene *scene = scene_new(NULL);
    set_state(scene, 0, 2, HEALTH_MEMBER_UNREACHABLE);
    assert_string_equal(findings_from(scene, 0), "warning member-unreachable m2");
    set_state(scene, 0, 3, HEALTH_MEMBER_UNREACHABLE);
    assert_string_equal(findings_from(scene, 0),
                        "info member-unreachable m2; info member-unreachable m3");
    assert_true(is_unchecked(scene, "slow-disk", "m2, m3"));
    set_state(scene, LAST, 1, HEALTH_MEMBER_UNREACHABLE);
    assert_string_equal(findings_from(scene, 0), "warning cluster-unreachable");
    assert_string_equal(findings_from(scene, LAST), "critical cluster-unreachable");
    scene->healths[LAST].state = HEALTH_UNKNOWN;
    scene->rows[LAST][0].error = "remote error: tls: expired certificate";
    scene->probes[LAST][0]->code = GRPC_UNAVAILABLE;
    assert_string_equal(
        findings_from(scene, LAST),
        "critical certificate-expiry; critical cluster-unreachable<certificate-expiry");
    scene_free(scene);
}

TEST(diagnosis, counters_are_not_compared_across_a_restart)
{
    static const struct change restarted[] = {
        {2, "process_start_time_seconds 1799999990+1"},
        {2, "etcdc_loop_stall_seconds_sum 0+5"},
        {1, "etcd_network_disconnected_peers_total{Remote=\"2\"} 0+1"},
        {0}};
    struct scene *scene = scene_new(restarted);
    assert_string_equal(findings_from(scene, 0), "warning member-restarts m2");
    assert_true(is_unchecked(scene, "overloaded", "m2"));
    scene_free(scene);
}

TEST(diagnosis, the_clock_that_differs_from_most_is_named)
{
    struct scene *scene = scene_new(NULL);
    /* This host agrees with the wrong clock. */
    for (size_t i = 0; i < 2; i++) {
        scene->members[LAST][i].clock_min += 30;
        scene->members[LAST][i].clock_max += 30;
    }
    expect_and_free(scene, "warning clock-skew m3");
    /* One sample cannot prove 1.4 s, but two at other fractions of a second can. */
    scene = scene_new(NULL);
    scene->members[LAST - 1][0].clock_max = scene->members[LAST - 1][2].clock_max = 0.1;
    scene->members[LAST - 1][1].clock_min = 1.3;
    scene->members[LAST - 1][1].clock_max = 2.3;
    scene->members[LAST][1].clock_min = 0.6;
    scene->members[LAST][1].clock_max = 1.6;
    assert_string_equal(findings_from(scene, LAST), "");
    expect_and_free(scene, "warning clock-skew m2");
}

TEST(diagnosis, statuses_show_alarms_and_different_revisions)
{
    static char alarm[] = "memberID:3 alarm:NOSPACE ";
    static char *errors[] = {alarm};
    struct scene *scene = scene_new(NULL);
    scene->statuses[LAST][0]->errors = errors;
    scene->statuses[LAST][0]->n_errors = 1;
    expect_and_free(scene, "critical nospace-alarm m3");
    scene = scene_new(NULL);
    scene->statuses[LAST][1]->header->revision = 5; /* A write may be in progress. */
    assert_string_equal(findings_from(scene, 0), "");
    scene->statuses[LAST - 1][1]->header->revision = 5;
    expect_and_free(scene, "critical data-inconsistent m2");
}

TEST(diagnosis, a_backup_must_be_current_and_of_this_cluster)
{
    struct scene *scene = scene_new(NULL);
    scene->backup.cluster_id = 99;
    assert_string_equal(findings_from(scene, 0), "");
    scene->backup.failure = "etcdserver: user name is empty";
    assert_string_equal(findings_from(scene, 0), "warning backup");
    scene->backup.failure = NULL;
    scene->backup.timeline_start = WALL - 60;
    assert_string_equal(findings_from(scene, 0), "warning backup");
    scene->backup.cluster_id = 98;
    assert_string_equal(findings_from(scene, 0), "critical backup");
    scene->backup.directory = NULL;
    assert_string_equal(findings_from(scene, 0), "");
    assert_true(is_unchecked(scene, "backup", ""));
    scene_free(scene);
}

TEST(diagnosis, risks_rank_below_present_faults)
{
    static const struct change changes[] = {{1, EXPIRY "{kind=\"certificate\"} 1802000000"},
                                            {2, FSYNC "_sum 2+9"},
                                            {ALL, IN_USE " 9e7+1e7"},
                                            {0}};
    struct scene *scene = scene_new(changes);
    set_state(scene, 0, 3, HEALTH_MEMBER_DOWN);
    scene->backup.problem = "it is old";
    assert_string_equal(findings_from(scene, 0),
                        "warning member-down m3; warning slow-disk m2; critical backup; "
                        "warning certificate-expiry m1; warning quota m1");
    assert_string_equal(diagnosis_status(&scene->diagnosis), "critical");
    scene_free(scene);
}

/* The user causes the given share of the member's load with writes. */
static void add_usage(struct scene *scene, size_t step, size_t i, uint64_t percent)
{
    static uint8_t user[] = "heavy";
    struct arena *arena = &scene->arena;
    Etcdcpb__ReportResponse *report = pb_new(arena, &etcdcpb__report_response__descriptor);
    Etcdcpb__Usage *usage = pb_new(arena, &etcdcpb__usage__descriptor);
    Etcdcpb__ClientUsage *client = pb_new(arena, &etcdcpb__client_usage__descriptor);
    client->user = (ProtobufCBinaryData){.data = user, .len = sizeof(user) - 1};
    client->writes = step;
    client->loop_time = step * NS_PER_SEC / 100 * percent;
    usage->uptime = usage->loop_time = step * NS_PER_SEC;
    usage->total = client;
    usage->clients = &usage->total;
    usage->n_clients = 1;
    report->usage = usage;
    scene->probes[step][i]->report = report;
}

TEST(diagnosis, the_member_that_knows_the_heavy_writer_is_first)
{
    static const struct change busy[] = {{ALL, "etcdc_loop_stall_seconds_sum 10+0.9"}, {0}};
    struct scene *scene = scene_new(busy);
    for (size_t step = 0; step < SAMPLES; step++) {
        add_usage(scene, step, 0, 1);
        add_usage(scene, step, 2, 90);
    }
    scene->rows[LAST][2].status = NULL; /* The last survey has missed it. */
    assert_string_equal(findings_from(scene, 0),
                        "warning overloaded m3; warning overloaded m1; warning overloaded m2");
    assert_non_null(strstr(scene->diagnosis.findings[0].evidence, "the user heavy"));
    assert_non_null(strstr(scene->diagnosis.findings[1].evidence, "the client that loads m3"));
    scene_free(scene);
}

TEST(diagnosis, a_cluster_without_metrics_is_not_called_healthy)
{
    struct scene *scene = scene_new(NULL);
    for (size_t i = 0; i < SIZE; i++) {
        scene->members[LAST][i].metrics = NULL;
        scene->members[LAST][i].metrics_error = "HTTP status 404";
    }
    assert_string_equal(findings_from(scene, LAST), "info no-metrics");
    scene->samples[LAST].is_thorough = true;
    assert_string_equal(findings_from(scene, LAST), "warning no-metrics");
    scene_free(scene);
}

TEST(diagnosis, a_member_that_may_be_cut_off_blames_no_other)
{
    static const struct change alone[] = {
        {1, KNOWN("2")}, {1, KNOWN("3")}, {1, LOST("2")}, {1, LOST("3")}, {0}};
    struct scene *scene = scene_without_login(alone, 1, HEALTH_MEMBER_NO_LEADER);
    assert_string_equal(findings_from(scene, 0), "critical no-leader");
    assert_non_null(strstr(scene->diagnosis.findings[0].evidence, "itself be cut off"));
    assert_null(strstr(scene->diagnosis.findings[0].manual, "lost-majority"));
    scene_free(scene);
    scene = scene_without_login(alone, SIZE, HEALTH_MEMBER_NO_LEADER);
    scene->probes[LAST][1]->is_refused = true;
    assert_string_equal(findings_from(scene, 0), "critical quorum-lost");
    assert_string_equal(scene->diagnosis.findings[0].command, "etcdutl recover --dry-run");
    scene->probes[LAST][2]->is_refused = true;
    assert_string_equal(findings_from(scene, 0), "critical quorum-lost");
    assert_null(strstr(scene->diagnosis.findings[0].command, "member list"));
    scene_free(scene);
}

TEST(diagnosis, an_upstream_leader_shows_a_hung_member_and_an_alarm_without_a_login)
{
    static const struct change hung[] = {
        {1, KNOWN("2")},
        {1, KNOWN("3")},
        {1, "etcdc_loop_stall_seconds_count"},
        {1, "etcd_server_is_leader 1"},
        {1, "etcd_network_peer_received_bytes_total{From=\"2\"} 100+100"},
        {1, "etcd_network_peer_received_bytes_total{From=\"3\"} 100"},
        {0}};
    struct scene *scene = scene_without_login(hung, 1, HEALTH_MEMBER_OK);
    assert_string_equal(findings_from(scene, 0), "warning member-down 3");
    assert_true(is_unchecked(scene, "nospace-alarm", ""));
    scene->members[LAST][0].health_text = "{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}";
    expect_and_free(scene, "critical nospace-alarm; warning member-down 3");
}

TEST(diagnosis, an_alarm_leads_to_the_member_that_needs_defragmenting)
{
    static const struct change compacted[] = {{2, "etcd_mvcc_db_total_size_in_bytes 2e9"}, {0}};
    struct scene *scene = scene_new(compacted);
    scene->members[LAST][0].health_text = "ALARM NOSPACE";
    assert_string_equal(findings_from(scene, 0), "critical nospace-alarm; info space-unused m2");
    assert_string_equal(scene->diagnosis.findings[0].command,
                        "etcdctl defrag --endpoints=http://m2:2379");
    scene_free(scene);
}

TEST(diagnosis, a_dial_error_names_the_cause_until_the_link_works)
{
    static const char *const recorded[][2] = {
        {"dial tcp 10.99.0.1:2390: connect: connection refused", "refuses connections"},
        {"dial tcp 10.99.0.1:2380: i/o timeout", "firewall"},
        {"tls: failed to verify certificate: x509: certificate signed by unknown authority",
         "certificate"},
        {"an error that no rule knows", "are down"},
    };
    for (size_t k = 0; k < ARRAY_LEN(recorded); k++) {
        struct scene *scene = thorough_scene(NULL);
        for (size_t step = 0; step < SAMPLES; step++) {
            for (size_t i = 0; i < 2; i++) {
                Etcdcpb__PeerLink *link = scene->evidence[step][i]->links[2];
                link->outbound_error = arena_printf(&scene->arena, "%s", recorded[k][0]);
                link->is_outbound_failing = true;
            }
        }
        assert_string_equal(findings_from(scene, 0), "warning peer-link-down m3");
        assert_non_null(strstr(scene->diagnosis.findings[0].evidence, recorded[k][0]));
        assert_non_null(strstr(scene->diagnosis.findings[0].summary, recorded[k][1]));
        scene->evidence[LAST][0]->links[2]->is_outbound_failing = false;
        scene->evidence[LAST][1]->links[2]->is_outbound_failing = false;
        expect_and_free(scene, "");
    }
}

TEST(diagnosis, peers_report_packet_loss_and_restarts)
{
    struct scene *scene = scene_new(NULL);
    Etcdcpb__PeerLink *link = scene->evidence[LAST][0]->links[1];
    link->segments_sent = 100;
    link->segments_lost = 9;
    assert_string_equal(findings_from(scene, 0), "warning peer-link-lossy m2");
    link->segments_sent = 10000;
    link->restarts = 3;
    assert_string_equal(findings_from(scene, 0), ""); /* It has run for long since. */
    set_state(scene, 0, 2, HEALTH_MEMBER_DOWN);
    expect_and_free(scene, "warning member-restarts m2; warning member-down m2<member-restarts");
}

TEST(diagnosis, a_warning_needs_no_rule_of_its_own)
{
    static const struct {
        const char *message;
        const char *details;
        uint64_t rate;
        const char *findings;
    } logs[] = {
        {"something new", "", 1, "warning member-warnings m1"},
        {"something new", "", 0, "info member-warnings m1"},
        {"cannot reload the TLS files", "", 0, "warning member-warnings m1"},
        {"rejected connection on client endpoint", "error: EOF", 1, ""},
        {"leader failed to send out heartbeat on time; took too long", "", 1, ""},
        {"apply request took too long", "took: 312ms", 1, "warning unexplained-warnings m1"},
        {"apply request took too long", "took: 312ms", 0, ""},
    };
    for (size_t k = 0; k < ARRAY_LEN(logs); k++) {
        struct scene *scene = thorough_scene(NULL);
        for (size_t i = 0; i < SIZE; i++) {
            add_warning(scene, i, logs[k].message, logs[k].details, logs[k].rate);
        }
        expect_and_free(scene, logs[k].findings);
    }
}

TEST(diagnosis, an_unexplained_symptom_quotes_the_member)
{
    static char reason[] = "this member is behind the cluster";
    static const struct change oversized[] = {{1, PUT("InvalidArgument") " 0+50"}, {0}};
    struct scene *scene = thorough_scene(NULL);
    scene->probes[LAST][1]->tests[HEALTH_TEST_LEASE] =
        (struct health_outcome){.error = "timed out"};
    add_warning(scene, 1, "slow fdatasync", "took: 1.2s", 0);
    assert_string_equal(findings_from(scene, 0), "warning probe-fails m2");
    assert_non_null(
        strstr(scene->diagnosis.findings[0].evidence, "m2 logged \"slow fdatasync\" (took: 1.2s)"));
    scene->evidence[LAST - 1][1]->unavailable_reason = reason;
    scene->evidence[LAST][1]->unavailable_reason = reason;
    expect_and_free(scene, "warning not-serving m2; warning probe-fails m2<not-serving");
    expect_and_free(thorough_scene(oversized), "warning requests-rejected m1");
}

TEST(diagnosis, a_wrong_advertised_url_is_found_although_the_member_responds_elsewhere)
{
    struct scene *scene = thorough_scene(NULL);
    for (size_t step = 0; step < SAMPLES; step++) {
        scene->rows[step][2].is_direct = false;
    }
    expect_and_free(scene, "warning member-unreachable m3");
}

TEST(diagnosis, a_step_of_the_clock_is_no_restart)
{
    static const struct change stepped[] = {{2, "process_start_time_seconds 1799999900+1"}, {0}};
    expect_and_free(thorough_scene(stepped), "");
}

#define CALLS(counter, method) "grpc_server_" counter "_total{grpc_method=\"" method "\"}"
#define WATCHERS "etcd_debugging_mvcc_watcher_total"
#define DELAYED "etcdc_limit_delayed_total{limit=\"requests_per_second\",rule=\"default\"}"
#define CPU_WAIT "etcdc_loop_cpu_wait_seconds_total"
#define PROPOSALS "etcd_server_proposals_"

TEST(diagnosis, the_first_finding_states_the_cause)
{
    static const struct {
        const char *findings;
        const char *words;
        struct change changes[CHANGES_MAX];
    } incidents[] = {
        /* clang-format off */
        {"warning writes-stalled m1", "1 failed", {{ALL, PROPOSALS "applied_total 8"}, {ALL, PROPOSALS "committed_total 8"},
                                                   {ALL, PROPOSALS "pending 0"}, {1, PROPOSALS "failed_total 1+0.2"}}},
        {"", "", {{1, PROPOSALS "failed_total 900+1"}, {1, PUT("Canceled") " 900+1"}}},
        {"critical disk-full m3", "its WAL directory", {{3, "etcdc_disk_space_low 1"}, {3, "etcdc_disk_full{directory=\"WAL\"} 1"}}},
        {"warning disk-full m3", "0 B", {{3, "etcdc_disk_free_bytes 0"}, {2, "etcdc_disk_free_bytes -1"}}},
        {"warning limit-exceeded m1", "for default", {{1, DELAYED " 0+1"}, {1, CALLS("msg_received", "Put") " 1+1"}}},
        {"", "", {{1, DELAYED " 0+1"}, {1, CALLS("msg_received", "LeaseTimeToLive") " 1+1"}}},
        {"warning requests-rejected m1", "max-request", {{1, PUT("OK") " 3"}, {1, PUT("InvalidArgument") " 1+0.6"}}},
        {"warning watcher-ahead m2; warning cpu-starved m1; warning overloaded m1<cpu-starved", "without --from",
         {{2, "etcdc_watch_highest_start_revision 990000"}, {1, CPU_WAIT " 5+0.8"}, {1, "etcdc_loop_stall_seconds_sum 10+0.9"}}},
        {"", "", {{2, "etcdc_watch_highest_start_revision 900050+100"}}},
        {"critical data-files-lost m2", "do not restart", {{2, "etcdc_disk_files_lost 1"}}},
        {"", "", {{2, "etcdc_disk_files_lost -4+1"}}},
        {"critical quota m3; warning settings-differ m3", "smaller", {{3, "etcd_server_quota_backend_bytes 9e7"}}},
        {"info cpu-starved m1", "also starved: m2, m3", {{ALL, CPU_WAIT " 5+0.7"}}},
        {"info cpu-starved m1", "40%", {{1, CPU_WAIT " 5+0.4"}, {1, "etcdc_loop_stall_seconds_count 5000+501"}}},
        {"warning client-leak m1", "watchers", {{1, WATCHERS " 144000+2000"}}},
        {"", "", {{1, WATCHERS " 144000+1"}}},
        {"critical descriptors m1", "at 362", {{1, "process_open_fds 360"}, {1, "process_max_fds 512"}}},
        {"warning login-storm m1; warning cpu-starved m1<login-storm", "reuse its token",
         {{1, CALLS("started", "Authenticate") " 50+2"}, {1, CPU_WAIT " 5+0.9"},
          {1, "grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Authenticate\"} 10+2"}}},
        {"warning peer-link-slow m3", "timeout on m3 is only", {{3, "etcdc_network_peer_round_trip_seconds{To=\"1\"} 0.4"}}},
        {"warning overloaded m1", "900 watch events", {{1, "etcdc_loop_stall_seconds_sum 10+0.9"}, {1, "etcd_mvcc_put_total 0+10"},
          {1, "etcd_mvcc_delete_total 0"}, {1, "etcd_debugging_mvcc_events_total 0+9000"}, {1, WATCHERS " 900"}}},
        {"warning overloaded m1", "are Range", {{1, "etcdc_loop_stall_seconds_sum 10+0.9"}, {1, CALLS("msg_received", "Range") " 1+99"}}},
        {"warning frequent-elections; warning cpu-starved m1", "starved", {{1, "etcdc_server_recent_leader_changes 4"}, {1, CPU_WAIT " 5+0.4"}}},
        /* clang-format on */
    };
    for (size_t i = 0; i < ARRAY_LEN(incidents); i++) {
        expect_first(thorough_scene(incidents[i].changes), incidents[i].findings,
                     incidents[i].words);
    }
}

TEST(diagnosis, a_remembered_failure_is_quoted_unless_it_is_routine)
{
    static const struct {
        const char *findings;
        const char *message;
        uint64_t rate;
        struct change changes[2];
    } failures[] = {
        /* clang-format off */
        {"warning requests-rejected m1", "Put (InvalidArgument): etcdserver: request is too large", 2, {{1, PUT("InvalidArgument") " 1+2"}}},
        {"warning client-errors m1", "Put (FailedPrecondition): etcdserver: rpc not supported for learner", 2, {{0}}},
        {"warning client-errors m1", "HTTP /v2 (404): page not found", 1, {{0}}},
        {"warning client-errors m1", "connection: too_many_pings", 1, {{0}}},
        {"warning watcher-lags m1", UNREAD_WATCH, 1, {{1, "etcd_debugging_mvcc_slow_watcher_total 1"}}},
        {"", UNREAD_WATCH, 1, {{0}}},
        {"info client-errors m1", "connection: too_many_pings", 0, {{0}}},
        {"warning client-errors m1", "Watch: required revision has been compacted", 5, {{1, WATCHERS " 1"}}},
        {"", "Watch: required revision has been compacted", 5, {{1, WATCHERS " 300"}}},
        {"warning client-errors m1", "LeaseKeepAlive: requested lease not found", 5, {{0}}},
        {"", "LeaseKeepAlive: requested lease not found", 5, {{1, CALLS("msg_received", "LeaseKeepAlive") " 1+99"}}},
        {"", "Put (NotFound): requested lease not found", 2, {{1, PUT("NotFound") " 1+2"}}},
        {"", "Watch (Unavailable): etcdserver: no leader", 0, {{0}}},
        {"", "Authenticate (FailedPrecondition): authentication is not enabled", 5, {{0}}},
        {"", "HTTP /v2 (404): Not Found", 5, {{0}}},
        {"", "HTTP / (404): page not found", 5, {{0}}},
        /* clang-format on */
    };
    for (size_t i = 0; i < ARRAY_LEN(failures); i++) {
        struct scene *scene = thorough_scene(failures[i].changes);
        add_warning(scene, 0, failures[i].message, "10.0.0.9:4242", failures[i].rate);
        for (size_t step = 0; step < SAMPLES; step++) {
            Etcdcpb__Evidence *evidence = scene->evidence[step][0];
            evidence->failures = evidence->warnings;
            evidence->n_failures = 1;
            evidence->n_warnings = 0;
        }
        expect_first(scene, failures[i].findings, failures[i].message);
    }
}

TEST(diagnosis, a_local_client_url_is_wrong_only_on_several_hosts)
{
    for (size_t hosts = 1; hosts <= SIZE; hosts++) {
        struct scene *scene = scene_new(NULL);
        Etcdserverpb__Member listed[SIZE];
        char *urls[SIZE][2];
        for (size_t i = 0; i < SIZE; i++) {
            urls[i][0] = arena_printf(&scene->arena, "http://10.0.0.%zu:238%zu", i % hosts, i);
            urls[i][1] = arena_printf(&scene->arena, "http://%s:237%zu", i == 0 ? "[::1]" : "h", i);
            listed[i] = (Etcdserverpb__Member){.id = i + 1,
                                               .peerurls = &urls[i][0],
                                               .n_peerurls = 1,
                                               .clienturls = &urls[i][1],
                                               .n_clienturls = 1};
            scene->rows[LAST][i].member = &listed[i];
        }
        expect_and_free(scene, hosts == 1 ? "" : "warning client-urls m1");
    }
}

TEST(diagnosis, metrics_listeners_explain_a_cluster_that_has_not_formed)
{
    struct scene *scene = scene_new(NULL);
    const struct member_sample listener = {
        .name = "http://m1:2381",
        .health_text = "cannot connect to m2: EOF\ncannot connect to m3: cluster ID mismatch\n",
        .metrics = exposition_parse(&scene->arena, SLICE("etcd_server_has_leader 0\n"))};
    for (uint64_t id = 1; id <= SIZE; id++) {
        set_state(scene, 0, id, HEALTH_MEMBER_UNREACHABLE);
    }
    scene->samples[LAST].listeners = &listener;
    scene->samples[LAST].listener_count = 1;
    findings_from(scene, 0);
    assert_non_null(strstr(scene->diagnosis.findings[0].summary, "another cluster"));
    expect_first(scene, "critical cluster-unreachable", "m2: EOF; cannot connect to m3");
}

TEST(diagnosis, the_errors_of_its_peers_tell_why_a_member_is_silent)
{
    static const char *const recorded[][2] = {
        {"dial tcp 10.0.0.3:2380: connect: connection refused", "is down"},
        {"dial tcp 10.0.0.3:2380: i/o timeout", "is down"},
        {"read tcp 10.0.0.3:2380: i/o timeout", "frozen"},
        {"tls: first record does not look like a TLS handshake", "uses https"},
    };
    for (size_t k = 0; k < ARRAY_LEN(recorded); k++) {
        struct scene *scene = thorough_scene(NULL);
        set_state(scene, 0, 3, HEALTH_MEMBER_DOWN);
        scene->probes[LAST][2]->code = GRPC_DEADLINE_EXCEEDED;
        fail_dials(scene, 0, 2, recorded[k][0]);
        expect_first(scene, "warning member-down m3", recorded[k][1]);
    }
}

TEST(diagnosis, a_certificate_with_a_wrong_name_is_blamed_on_its_owner)
{
    static const struct change starved[] = {{1, CPU_WAIT " 5+0.7"}, {0}};
    struct scene *scene = thorough_scene(starved);
    fail_dials(scene, 2, 0, "x509: certificate is valid for a, not b");
    expect_first(scene, "warning peer-link-down m1; warning cpu-starved m1", "certificate");
}

TEST(diagnosis, an_endpoint_that_the_user_has_named_must_respond)
{
    struct scene *scene = thorough_scene(NULL);
    set_state(scene, 0, 2, HEALTH_MEMBER_UNREACHABLE);
    set_state(scene, 0, 3, HEALTH_MEMBER_UNREACHABLE);
    scene->members[LAST][2].is_given = true;
    expect_and_free(scene, "warning member-unreachable m3; info member-unreachable m2");
}

TEST(diagnosis, large_requests_explain_slow_requests_and_starvation)
{
    static const struct change starved[] = {{1, CPU_WAIT " 5+0.7"}, {0}};
    struct scene *scene = thorough_scene(starved);
    Etcdcpb__ReportResponse reports[SAMPLES];
    for (size_t step = 0; step < SAMPLES; step++) {
        add_usage(scene, step, 0, 10);
        reports[step] = *scene->probes[step][0]->report;
        reports[step].evidence = scene->evidence[step][0];
        reports[step].usage->total->reads = step;
        reports[step].usage->total->bytes_sent = step * 30000000;
        scene->probes[step][0]->report = &reports[step];
    }
    assert_string_equal(findings_from(scene, 0), "info large-requests m1; info cpu-starved m1");
    add_warning(scene, 0, "request stats", "", 1);
    expect_first(scene, "warning large-requests m1; warning cpu-starved m1<large-requests",
                 "30 MB on average");
}

TEST(diagnosis, a_dial_timeout_on_a_busy_link_that_loses_segments_is_saturation)
{
    static const struct change busy[] = {
        {3, "etcd_network_peer_received_bytes_total{From=\"1\"} 0+1e5"}, {0}};
    for (uint64_t lost = 0; lost <= 50; lost += 50) {
        struct scene *scene = thorough_scene(busy);
        for (size_t step = 0; step < SAMPLES; step++) {
            Etcdcpb__PeerLink *link = scene->evidence[step][0]->links[2];
            link->outbound_error = arena_printf(&scene->arena, "i/o timeout");
            link->is_outbound_failing = true;
            link->segments_sent = 500;
            link->segments_lost = lost;
        }
        expect_first(scene, "warning peer-link-down m3", lost == 0 ? "firewall" : "saturated");
    }
}

TEST(diagnosis, an_alarm_and_a_lost_quorum_state_their_causes)
{
    static char alarm[] = "memberID:3 alarm:NOSPACE ";
    static char *errors[] = {alarm};
    static const struct change uncompacted[] = {{ALL, "etcd_server_quota_backend_bytes 1e8"},
                                                {ALL, "etcd_debugging_mvcc_db_compaction_last 0"},
                                                {0}};
    struct scene *scene = scene_new(uncompacted);
    scene->members[LAST][0].health_text = "ALARM NOSPACE";
    expect_first(scene, "critical nospace-alarm; warning no-compaction", "not being compacted");
    scene = scene_new(NULL);
    scene->statuses[LAST][0]->errors = errors;
    scene->statuses[LAST][0]->n_errors = 1;
    set_state(scene, 0, 3, HEALTH_MEMBER_DOWN);
    expect_first(scene, "critical nospace-alarm m3; warning member-down m3", "disk of m3");
    scene = scene_new(NULL);
    set_state(scene, 0, 1, HEALTH_MEMBER_NO_LEADER);
    set_state(scene, 0, 2, HEALTH_MEMBER_DOWN);
    set_state(scene, 0, 3, HEALTH_MEMBER_NOT_STARTED);
    expect_first(scene, "critical quorum-lost; warning member-down m2; warning member-down m3",
                 "has never started");
}

TEST(diagnosis, two_leaders_are_a_split_only_if_their_member_lists_differ)
{
    static const struct change lists[][3] = {{{3, KNOWN("3")}}, {{3, KNOWN("3")}, {3, KNOWN("1")}}};
    for (size_t k = 0; k < ARRAY_LEN(lists); k++) {
        struct scene *scene = scene_new(lists[k]);
        for (size_t step = 0; step < SAMPLES; step++) {
            scene->statuses[step][0]->leader = scene->statuses[step][1]->leader = 1;
            scene->statuses[step][2]->leader = 3;
        }
        expect_and_free(scene, k == 0 ? "critical split-brain m3" : "");
    }
}

TEST(diagnosis, foreign_and_dead_endpoints_are_named)
{
    struct scene *scene = scene_new(NULL);
    for (size_t i = 0; i < SIZE; i++) {
        scene->probes[LAST][i]->status = scene->statuses[LAST][i];
    }
    scene->statuses[LAST][2]->header->cluster_id = 7;
    scene->samples[LAST].foreign_endpoint = "http://m3:2379";
    scene->samples[LAST].dead_endpoints = scene->samples[LAST - 1].dead_endpoints = "m4: refused";
    expect_first(scene, "critical different-clusters; warning endpoint-dead",
                 "63: http://m1:2379, http://m2:2379; cluster ID 7: http://m3:2379");
}

static void set_tests(struct scene *scene, size_t from, struct health_outcome outcome)
{
    for (size_t step = from; step < SAMPLES; step++) {
        for (size_t i = 0; i < SIZE; i++) {
            scene->probes[step][i]->tests[HEALTH_TEST_READ] = outcome;
            scene->probes[step][i]->tests[HEALTH_TEST_LEASE] = outcome;
        }
    }
}

TEST(diagnosis, health_needs_a_passed_test_and_a_past_outage_is_not_critical)
{
    struct scene *scene = thorough_scene(NULL);
    assert_string_equal(findings_from(scene, 0), "");
    set_tests(scene, 0, (struct health_outcome){0});
    assert_string_equal(findings_from(scene, 0), "warning probe-fails");
    set_tests(scene, 0, (struct health_outcome){.error = "timed out"});
    assert_string_equal(
        findings_from(scene, 0),
        "critical probe-fails m1; critical probe-fails m2; critical probe-fails m3");
    set_tests(scene, LAST, (struct health_outcome){.has_passed = true});
    expect_and_free(scene,
                    "warning probe-fails m1; warning probe-fails m2; warning probe-fails m3");
}

TEST(diagnosis, json_is_valid_and_has_no_password_of_a_url)
{
    struct scene *scene = scene_new(NULL);
    struct buf text = {0};
    struct json *json = NULL;
    set_state(scene, 0, 2, HEALTH_MEMBER_DOWN);
    scene->rows[LAST][1].error = "dial http://user:secret@host \"\n\xff";
    assert_string_equal(findings_from(scene, 0), "warning member-down m2");
    diagnosis_json(&scene->diagnosis, &text);
    assert_null(strstr(buf_cstr(&text), "secret"));
    assert_int_equal(json_parse(&scene->arena, buf_slice(&text), &json, NULL), ERR_OK);
    const struct json *first = json_get(json, "findings")->children.first;
    assert_true(slice_eq_str(json_get(first, "member_id")->string, "2"));
    buf_fini(&text);
    scene_free(scene);
}

TEST(exposition, labels_may_contain_anything_and_bad_lines_are_skipped)
{
    struct arena arena;
    arena_init(&arena);
    const struct exposition *metrics = exposition_parse(
        &arena,
        SLICE("# a 5\na{x=\"} \\\",y=\\\"no\",y=\"yes\"} 1.5e+01 123\na NaN\na{ 1\na\na 1x\na 2"));
    assert_int_equal(metrics->count, 2);
    assert_true(exposition_sum(metrics, "a") == 17);
    assert_true(isnan(exposition_sum(metrics, "b")));
    assert_true(slice_eq_str(series_label(&metrics->series[0], "y"), "yes"));
    arena_fini(&arena);
}

TEST(fetch, parses_the_date_of_http)
{
    assert_true(fetch_parse_date(SLICE("Sun, 06 Nov 1994 08:49:37 GMT")) == 784111777);
    assert_true(isnan(fetch_parse_date(SLICE("Sun, 06 Now 1994 08:49:37 GMT"))));
    assert_true(isnan(fetch_parse_date(SLICE("Sunday"))));
}
