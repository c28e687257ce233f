#include "programs/diagnosis/diagnosis_fixture.h"

#include "codec/proto/pb.h"

#include "unit.h"

#include <stdlib.h>

/* A healthy member under a light load. "START+STEP" is a value that rises by STEP per sample. */
static const char *const healthy[] = {
    "process_start_time_seconds 1799900000",
    "process_cpu_seconds_total 100+0.1",
    "etcdc_loop_cpu_wait_seconds_total 5+0.05",
    "process_open_fds 50",
    "process_max_fds 1000",
    "etcd_server_version{server_version=\"3.7.0\"} 1",
    "etcdc_server_version{version=\"1\"} 1",
    "etcdc_server_setting_info{name=\"election-timeout\",value=\"1000\"} 1",
    "etcd_server_leader_changes_seen_total 9",
    "etcdc_server_recent_leader_changes 3",
    "etcd_server_proposals_applied_total 1000+100",
    "etcd_server_proposals_committed_total 1010+100",
    "etcd_server_proposals_pending 2",
    "etcd_server_quota_backend_bytes 2e9",
    "etcd_mvcc_db_total_size_in_bytes 1e8",
    "etcd_mvcc_db_total_size_in_use_in_bytes 9e7+1000",
    "etcd_debugging_mvcc_keys_total 500",
    "etcd_debugging_mvcc_current_revision 900000+100",
    "etcd_debugging_mvcc_compact_revision 890000",
    "etcd_debugging_mvcc_db_compaction_last 1799999900",
    "etcd_debugging_mvcc_slow_watcher_total 0",
    "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.128\"} 1000+100",
    "etcd_disk_wal_fsync_duration_seconds_sum 2+0.2",
    "etcd_disk_wal_fsync_duration_seconds_count 1000+100",
    "etcdc_loop_stall_seconds_bucket{le=\"0.262144\"} 5000+500",
    "etcdc_loop_stall_seconds_sum 10+0.1",
    "etcdc_loop_stall_seconds_count 5000+500",
    "etcdc_disk_space_low 0",
    "etcdc_disk_wal_stalled_seconds 0",
    "etcdc_server_memory_bytes 1e8",
    "etcdc_host_memory_limit_bytes 8e9",
    "etcd_network_active_peers{Remote=\"1\"} 1",
    "etcd_network_active_peers{Remote=\"2\"} 1",
    "etcd_network_active_peers{Remote=\"3\"} 1",
    "etcdc_network_peer_round_trip_seconds{To=\"1\"} 0.1",
    "etcdc_network_peer_round_trip_seconds{To=\"2\"} 0.1",
    "etcdc_network_peer_round_trip_seconds{To=\"3\"} 0.1",
    "grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Put\",grpc_type=\"unary\"} 1+100",
};

static void append_line(const char *line, size_t step, struct buf *out)
{
    const char *value = strrchr(line, ' ');
    char *rest = NULL;
    if (value != NULL) {
        double start = strtod(value, &rest);
        buf_printf(out, "%.*s %.17g\n", (int)(value - line), line,
                   start + (double)step * strtod(rest, NULL));
    }
}

static const struct exposition *metrics_of(struct arena *arena, const struct change *changes,
                                           uint64_t id, size_t step)
{
    struct buf text = {0};
    for (size_t i = 0; i < ARRAY_LEN(healthy); i++) {
        bool is_changed = false;
        for (const struct change *change = changes; change->line != NULL; change++) {
            size_t len = strcspn(change->line, " ");
            is_changed = is_changed || ((change->id == id || change->id == ALL) &&
                                        strncmp(healthy[i], change->line, len) == 0);
        }
        append_line(is_changed ? "" : healthy[i], step, &text);
    }
    for (const struct change *change = changes; change->line != NULL; change++) {
        append_line(change->id == id || change->id == ALL ? change->line : "", step, &text);
    }
    const struct exposition *metrics = exposition_parse(arena, buf_slice(&text));
    buf_fini(&text);
    return metrics;
}

/* links[i] leads to the member with the ID i + 1. */
static Etcdcpb__Evidence *evidence_new(struct arena *arena)
{
    Etcdcpb__Evidence *evidence = pb_new(arena, &etcdcpb__evidence__descriptor);
    evidence->links = (Etcdcpb__PeerLink **)arena_alloc(arena, SIZE * sizeof(*evidence->links));
    evidence->n_links = SIZE;
    for (size_t i = 0; i < SIZE; i++) {
        evidence->links[i] = pb_new(arena, &etcdcpb__peer_link__descriptor);
        evidence->links[i]->member_id = i + 1;
    }
    return evidence;
}

static void add_member(struct scene *scene, size_t step, size_t i, const struct change *changes)
{
    struct arena *arena = &scene->arena;
    Etcdserverpb__Member *member = pb_new(arena, &etcdserverpb__member__descriptor);
    Etcdserverpb__StatusResponse *status =
        pb_new(arena, &etcdserverpb__status_response__descriptor);
    member->id = i + 1;
    status->header = pb_new(arena, &etcdserverpb__response_header__descriptor);
    status->header->cluster_id = 99;
    scene->statuses[step][i] = status;
    scene->rows[step][i] =
        (struct health_member){.member = member, .status = status, .error = "", .is_direct = true};
    struct health_probe *probe = ARENA_NEW(arena, struct health_probe);
    probe->endpoint = arena_printf(arena, "http://m%zu:2379", i + 1);
    Etcdcpb__ReportResponse *report = pb_new(arena, &etcdcpb__report_response__descriptor);
    report->evidence = scene->evidence[step][i] = evidence_new(arena);
    /* The metrics of each case decide which of these are disconnected. */
    report->disconnected = arena_dup(arena, (uint64_t[]){1, 2, 3}, SIZE * sizeof(uint64_t));
    report->n_disconnected = SIZE;
    probe->report = report;
    probe->tests[HEALTH_TEST_READ].has_passed = probe->tests[HEALTH_TEST_LEASE].has_passed = true;
    scene->rows[step][i].probe = scene->probes[step][i] = probe;
    scene->members[step][i] = (struct member_sample){
        .id = member->id,
        .name = arena_printf(arena, "m%zu", i + 1),
        .health = &scene->rows[step][i],
        .metrics = metrics_of(arena, changes, member->id, step),
        .scraped_at = (step + 1) * NS_PER_SEC,
        .clock_min = -0.5,
        .clock_max = 0.5,
    };
}

struct scene *scene_new(const struct change *changes)
{
    static const struct change none[1] = {{0}};
    struct scene *scene = NEW(struct scene);
    arena_init(&scene->arena);
    scene->backup.directory = "dir";
    for (size_t step = 0; step < SAMPLES; step++) {
        for (size_t i = 0; i < SIZE; i++) {
            add_member(scene, step, i, changes == NULL ? none : changes);
        }
        scene->healths[step] = (struct health){
            .leader = 1,
            .is_complete = true,
            .note = "no list",
            .tolerance = pb_new(&scene->arena, &etcdcpb__failure_tolerance__descriptor)};
        scene->samples[step] = (struct sample){.began = (step + 1) * NS_PER_SEC,
                                               .ended = (step + 1) * NS_PER_SEC,
                                               .wall = WALL,
                                               .health = &scene->healths[step],
                                               .error = "refused",
                                               .members = scene->members[step],
                                               .count = SIZE};
    }
    return scene;
}

void scene_free(struct scene *scene)
{
    arena_fini(&scene->arena);
    mem_free(scene);
}

void set_state(struct scene *scene, size_t from, uint64_t id, enum health_member_state state)
{
    for (size_t step = from; step < SAMPLES; step++) {
        struct health_member *row = &scene->rows[step][id - 1];
        row->state = state;
        if (state != HEALTH_MEMBER_OK && state != HEALTH_MEMBER_NO_LEADER) {
            row->status = NULL;
            row->is_direct = false;
            scene->members[step][id - 1].metrics = NULL;
        }
    }
}

const char *findings_from(struct scene *scene, size_t first)
{
    const struct sample *samples[SAMPLES];
    const char *text = "";
    for (size_t i = first; i < SAMPLES; i++) {
        samples[i - first] = &scene->samples[i];
    }
    scene->diagnosis = diagnosis_evaluate(&scene->arena, samples, SAMPLES - first, &scene->backup);
    for (size_t i = 0; i < scene->diagnosis.finding_count; i++) {
        const struct finding *one = &scene->diagnosis.findings[i];
        assert_null(strstr(one->evidence, "nan"));
        text = arena_printf(&scene->arena, "%s%s%s %s%s%s%s%s", text, i == 0 ? "" : "; ",
                            severity_name(one->severity), one->rule, one->member[0] == 0 ? "" : " ",
                            one->member, one->cause[0] == 0 ? "" : "<", one->cause);
    }
    return text;
}

void expect_and_free(struct scene *scene, const char *findings)
{
    assert_string_equal(findings_from(scene, 0), findings);
    scene_free(scene);
}

void expect_first(struct scene *scene, const char *findings, const char *words)
{
    assert_string_equal(findings_from(scene, 0), findings);
    const struct finding *first = scene->diagnosis.findings;
    assert_true(findings[0] == 0 || strstr(first->summary, words) != NULL ||
                strstr(first->evidence, words) != NULL);
    scene_free(scene);
}

struct scene *scene_without_login(const struct change *changes, size_t endpoints,
                                  enum health_member_state state)
{
    struct scene *scene = scene_new(changes);
    set_state(scene, 0, 1, state);
    set_state(scene, 0, 2, HEALTH_MEMBER_UNREACHABLE);
    set_state(scene, 0, 3, HEALTH_MEMBER_UNREACHABLE);
    for (size_t step = 0; step < SAMPLES; step++) {
        scene->healths[step] = (struct health){.note = "no list"};
        scene->samples[step].count = endpoints;
        scene->rows[step][0].status = NULL;
        scene->members[step][1].id = scene->members[step][2].id = 0;
    }
    return scene;
}

struct scene *thorough_scene(const struct change *changes)
{
    struct scene *scene = scene_new(changes);
    scene->samples[LAST].is_thorough = true;
    return scene;
}

void add_warning(struct scene *scene, size_t i, const char *message, const char *details,
                 uint64_t rate)
{
    for (size_t step = 0; step < SAMPLES; step++) {
        Etcdcpb__LogWarning *warning = pb_new(&scene->arena, &etcdcpb__log_warning__descriptor);
        warning->message = arena_printf(&scene->arena, "%s", message);
        warning->details = arena_printf(&scene->arena, "%s", details);
        warning->count = 5 + rate * step;
        warning->age = rate == 0 ? (10 + step) * NS_PER_SEC : 0;
        scene->evidence[step][i]->warnings = ARENA_NEW(&scene->arena, Etcdcpb__LogWarning *);
        scene->evidence[step][i]->warnings[0] = warning;
        scene->evidence[step][i]->n_warnings = 1;
    }
}

void fail_dials(struct scene *scene, size_t from, size_t to, const char *error)
{
    for (size_t step = 0; step < SAMPLES; step++) {
        Etcdcpb__PeerLink *link = scene->evidence[step][from]->links[to];
        link->outbound_error = arena_printf(&scene->arena, "%s", error);
        link->is_outbound_failing = true;
    }
}
