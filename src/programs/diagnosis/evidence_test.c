/* The evidence that needs no login: metrics, certificates and the last 15 minutes. */
#include "programs/diagnosis/diagnosis_fixture.h"

#include "unit.h"

#define EVENTS(id, kind, count, longest)                                                           \
    {id, "etcdc_server_recent_events{kind=\"" kind "\"} " count},                                  \
        {id, "etcdc_server_recent_event_longest_seconds{kind=\"" kind "\"} " longest},             \
        {id, "etcdc_server_recent_event_age_seconds{kind=\"" kind "\"} 600"}
#define SYNCS(kind, count) "etcdc_server_recent_events{kind=\"wal_" kind "\"} " count

TEST(diagnosis, past_events_rank_below_faults_unless_they_explain_elections)
{
    static const struct {
        const char *findings;
        const char *words;
        struct change changes[CHANGES_MAX];
    } cases[] = {
        /* clang-format off */
        {"warning slow-disk m2", "3 times in the last 15 minutes, for up to 2.5 s, last 10 minutes ago",
         {{2, SYNCS("slow", "3")}, EVENTS(2, "wal_stall", "3", "2.5")}},
        {"info slow-disk m2", "1 time ", {{2, SYNCS("slow", "1")}, EVENTS(2, "wal_stall", "1", "2.5")}},
        {"warning slow-disk m2", "commit", {{2, SYNCS("slow", "0")}, EVENTS(2, "commit_stall", "1", "30")}},
        {"warning slow-disk m2", "128 ms", {{2, SYNCS("sync", "900")}, EVENTS(2, "wal_slow", "40", "0.3")}},
        {"", "", {{2, SYNCS("sync", "90000")}, EVENTS(2, "wal_slow", "40", "0.3")}},
        {"warning disk-full m3", "was full", {EVENTS(3, "disk_full", "1", "60")}},
        {"warning no-leader m1", "had no leader", {EVENTS(1, "no_leader", "1", "60")}},
        {"warning member-lags m2; warning cpu-starved m2", "lags",
         {EVENTS(2, "pause", "4", "3"), {2, "etcd_server_proposals_applied_total 100+100"}}},
        {"warning cpu-starved m2; warning frequent-elections<cpu-starved", "paused",
         {EVENTS(2, "pause", "4", "3"), {1, "etcdc_server_recent_leader_changes 4"}}},
        {"warning slow-disk m3; warning frequent-elections<slow-disk; warning cpu-starved m2", "is slow",
         {EVENTS(2, "pause", "4", "3"), {1, "etcdc_server_recent_leader_changes 4"}, {3, FSYNC "_sum 2+9"}}},
        /* Upstream etcd has only its histogram. */
        {"info slow-disk m2", "3 of its", {{2, FSYNC "_bucket{le=\"1.024\"} 997+100"}}},
        {"warning slow-disk m2", "3 of its",
         {{2, FSYNC "_bucket{le=\"1.024\"} 997+100"}, {2, "process_start_time_seconds 1799999500"}}},
        /* clang-format on */
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        expect_first(thorough_scene(cases[i].changes), cases[i].findings, cases[i].words);
    }
    expect_and_free(scene_new(cases[0].changes), ""); /* A live display shows the present. */
}

TEST(diagnosis, one_of_two_members_proves_a_lost_quorum_without_a_login)
{
    static const struct change added[] = {{1, KNOWN("1")}, {1, KNOWN("2")}, {1, LOST("2")}, {0}};
    struct scene *scene = scene_without_login(added, 1, HEALTH_MEMBER_NO_LEADER);
    assert_string_equal(findings_from(scene, LAST), "warning no-leader");
    expect_first(scene, "critical quorum-lost", "member 2 has never started");
}

TEST(diagnosis, certificates_and_peer_ports_explain_a_link_without_its_errors)
{
    static const struct change changes[] = {
        {ALL, LOST("3")},
        {1, EXPIRY "{kind=\"ca\",serial=\"1\",use=\"peer\"} 1900000000"},
        {3, EXPIRY "{kind=\"ca\",serial=\"2\",use=\"peer\"} 1900000000"},
        {0}};
    static char url[] = "https://m3:2380";
    static char *urls[] = {url};
    const Etcdserverpb__Member listed = {.id = 3, .peerurls = urls, .n_peerurls = 1};
    for (int has_peer_ca = 0; has_peer_ca < 2; has_peer_ca++) {
        struct scene *scene = scene_new(changes);
        scene->rows[LAST][2].member = &listed;
        scene->members[LAST][2].peer_url_error = "x509: certificate signed by unknown authority";
        scene->members[LAST][0].peer_url_error = has_peer_ca ? "" : NULL;
        expect_first(scene, "warning peer-link-down m3",
                     has_peer_ca ? "unknown authority" : "in common with that of m1");
    }
}

TEST(diagnosis, a_busy_host_does_not_explain_a_link_without_its_errors)
{
    static const struct change changes[] = {
        {ALL, LOST("3")}, {3, "etcdc_loop_cpu_wait_seconds_total 5+0.8"}, {0}};
    expect_and_free(thorough_scene(changes), "warning peer-link-down m3; warning cpu-starved m3");
}

TEST(diagnosis, a_failure_without_a_rule_has_the_errors_of_the_members)
{
    struct scene *scene = scene_without_login(NULL, 1, HEALTH_MEMBER_NO_LEADER);
    scene->members[LAST][0].health_text = "{\"health\":\"false\",\"reason\":\"something new\"}";
    expect_first(scene, "critical no-leader", "m1 reports \"something new\"");
    scene = thorough_scene(NULL);
    scene->samples[LAST].login_error = "something new";
    expect_first(scene, "warning probe-fails", "the login failed: something new");
    scene = thorough_scene(NULL);
    set_state(scene, 0, 2, HEALTH_MEMBER_NO_LEADER);
    add_warning(scene, 1, "something new", "", 0);
    scene->evidence[LAST][1]->warnings[0]->age = 600 * NS_PER_SEC;
    expect_first(scene, "warning no-leader m2; info member-warnings m2",
                 "m2 logged \"something new\" 10 minutes ago");
}
