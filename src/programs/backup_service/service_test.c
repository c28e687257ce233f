#include "programs/backup_service/service_fixture.h"

#include "backup/lookup.h"
#include "programs/backup_service/recorder.h"

#include "unit.h"

FILE_TIER(TIER_FULL);

#define SAW(rig, state) (((rig)->states & (1u << (state))) != 0)

/* Starts the service on a cluster with some history, and records further changes after the snapshot. */
static void begin(struct rig *rig, uint64_t seed)
{
    rig_init(rig, seed);
    rig_write(rig, 5);
    rig_start(rig);
    rig_catch_up(rig);
    rig_write(rig, 10);
    rig_catch_up(rig);
}

/* Asserts that the backup catches up, has this shape, and restores the cluster's keys. */
static void expect_backup(struct rig *rig, size_t timelines, size_t snapshots, size_t spans)
{
    rig_catch_up(rig);
    struct rig_listing listing = rig_list(rig_disk(rig));
    assert_int_equal(listing.timelines, timelines);
    assert_int_equal(listing.snapshots, snapshots);
    assert_int_equal(listing.spans, spans);
    assert_int_equal(rig->errors, 0);
    rig_check_restore(rig, rig_disk(rig), rig->revision);
}

static const char *newest_path(struct rig *rig, bool is_snapshot)
{
    struct backup_folder folder;
    const char *path = NULL;
    assert_int_equal(backup_folder_open(rig_disk(rig), RIG_PATH, &folder, NULL), ERR_OK);
    for (size_t i = 0; i < folder.count; i++) {
        if (folder.files[i].is_snapshot == is_snapshot) {
            path = arena_printf(&rig->arena, RIG_PATH "/%s", folder.files[i].name);
        }
    }
    backup_folder_fini(&folder);
    assert_non_null(path);
    return path;
}

/* ---- recording ------------------------------------------------------------------------------- */

TEST(backup_service, an_empty_directory_gets_a_snapshot_without_a_proof)
{
    struct rig rig;
    rig_init(&rig, 1);
    rig_write(&rig, 10);
    rig_start(&rig);
    expect_backup(&rig, 1, 1, 1);
    assert_true(SAW(&rig, BACKUP_STARTING));
    assert_false(SAW(&rig, BACKUP_PROVING));
    rig_fini(&rig);
}

TEST(backup_service, every_revision_after_the_snapshot_can_be_restored)
{
    struct rig rig;
    begin(&rig, 2);
    expect_backup(&rig, 1, 1, 1);
    for (int64_t revision = rig.revision - 10; revision < rig.revision; revision++) {
        rig_check_restore(&rig, rig_disk(&rig), revision);
    }
    rig_fini(&rig);
}

TEST(backup_service, a_lease_that_is_newer_than_the_snapshot_keeps_its_ttl)
{
    struct rig rig;
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__LeaseTimeToLiveRequest query = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    grant.id = query.id = 7;
    grant.ttl = 1234;
    begin(&rig, 3);
    rig_call(&rig, RIG_CLUSTER, METHOD_LEASE_GRANT, &grant);
    rig_put(&rig, "leased", SLICE("value"), grant.id);
    expect_backup(&rig, 1, 1, 1);
    const Etcdserverpb__LeaseTimeToLiveResponse *lease =
        rig_call(&rig, RIG_RESTORED, METHOD_LEASE_TIME_TO_LIVE, &query);
    assert_int_equal(lease->grantedttl, grant.ttl);
    rig_fini(&rig);
}

TEST(backup_service, a_new_user_causes_a_snapshot)
{
    struct rig rig;
    Etcdserverpb__AuthUserListRequest query = ETCDSERVERPB__AUTH_USER_LIST_REQUEST__INIT;
    begin(&rig, 4);
    rig_add_user(&rig, "alice");
    rig_run(&rig, 2 * NS_PER_SEC);
    expect_backup(&rig, 1, 2, 1);
    const Etcdserverpb__AuthUserListResponse *list =
        rig_call(&rig, RIG_RESTORED, METHOD_USER_LIST, &query);
    assert_int_equal(list->n_users, 1);
    rig_fini(&rig);
}

TEST(backup_service, a_second_service_cannot_open_the_directory)
{
    struct rig rig;
    struct backup_service *second = NULL;
    struct errbuf why;
    begin(&rig, 5);
    const struct rig_host *host = &rig.hosts[RIG_SERVICE];
    assert_int_equal(backup_service_open(host->env, host->loop, &rig.options, &second, &why),
                     ERR_LOCKED);
    assert_null(second);
    expect_backup(&rig, 1, 1, 1);
    rig_fini(&rig);
}

static struct backup_moment moment_at(struct rig *rig, int64_t ms)
{
    struct backup_folder folder;
    struct backup_moment found;
    struct errbuf why;
    assert_int_equal(backup_folder_open(rig_disk(rig), RIG_PATH, &folder, &why), ERR_OK);
    assert_int_equal(backup_moment_at(&folder, ms, true, &found, &why), ERR_OK);
    backup_folder_fini(&folder);
    return found;
}

/* Responses are held back, as by a paused member, for less than any timeout. */
TEST(backup_service, the_changes_of_a_stalled_member_have_no_exact_time)
{
    for (uint64_t stall_ms = 0; stall_ms <= 4000; stall_ms += 4000) {
        struct rig rig;
        begin(&rig, 6);
        struct sim_link *link = sim_net_link(rig.net, RIG_CLUSTER, RIG_SERVICE);
        link->is_cut = stall_ms > 0;
        rig_write(&rig, 3);
        int64_t revision = rig.revision;
        rig_run(&rig, 1500 * NS_PER_MS);
        int64_t ms = env_now_wall(rig.hosts[RIG_SERVICE].env) / (int64_t)NS_PER_MS;
        rig_run(&rig, stall_ms / 2 * NS_PER_MS);
        link->is_cut = false;
        rig_write(&rig, 3);
        rig_catch_up(&rig);
        struct backup_moment found = moment_at(&rig, ms);
        assert_int_equal(found.is_uncertain, stall_ms > 0);
        assert_int_equal(found.point.revision == revision, stall_ms == 0);
        rig_fini(&rig);
    }
}

/* Keeps the member's HashKV jobs from running. */
struct held_jobs {
    struct executor executor;
    struct job *jobs[2];
    size_t count;
};

static void hold_job(struct executor *executor, struct job *job)
{
    struct held_jobs *held = CONTAINER_OF(executor, struct held_jobs, executor);
    assert_true(held->count < ARRAY_LEN(held->jobs));
    held->jobs[held->count++] = job;
}

/* Compares each hash in the newest change file with the cluster's, and returns their number. */
static size_t check_hashes(struct rig *rig)
{
    struct changefile_reader *reader = NULL;
    struct changefile_record record;
    struct errbuf why;
    size_t count = 0;
    assert_int_equal(changefile_reader_open(rig_disk(rig), newest_path(rig, false), &reader, &why),
                     ERR_OK);
    while (changefile_reader_next(reader, &record, &why) == ERR_OK) {
        if (record.kind == CHANGEFILE_HASH) {
            Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
            request.revision = record.hash.revision;
            const Etcdserverpb__HashKVResponse *response =
                rig_call(rig, RIG_CLUSTER, METHOD_HASH_KV, &request);
            assert_int_equal(record.hash.hash, response->hash);
            count++;
        }
    }
    changefile_reader_free(&reader);
    return count;
}

TEST(backup_service, a_slow_hash_is_not_recorded_for_the_revision_of_the_next_snapshot)
{
    static const struct executor_ops ops = {.submit = hold_job};
    struct held_jobs held = {.executor = {.ops = &ops}};
    struct rig rig;
    size_t hashes = 0;
    begin(&rig, 80);
    struct env *member = rig.hosts[RIG_CLUSTER].env;
    member->pools[POOL_HASH] = &held.executor;
    for (size_t i = 0; i < ARRAY_LEN(held.jobs); i++) {
        rig_write(&rig, 3);
        rig_add_user(&rig, i == 0 ? "alice" : "bob");
        RIG_AWAIT(&rig, held.count > i);
    }
    member->pools[POOL_HASH] = NULL;
    for (size_t i = 0; i < held.count; i++) {
        executor_submit(member->pool, held.jobs[i]);
        rig_write(&rig, 1);
        rig_catch_up(&rig);
        hashes += check_hashes(&rig);
    }
    assert_int_equal(hashes, 1);
    rig_fini(&rig);
}

/* ---- resuming -------------------------------------------------------------------------------- */

TEST(backup_service, a_restart_proves_the_history_and_continues_the_timeline)
{
    struct rig rig;
    begin(&rig, 6);
    rig_stop(&rig);
    rig_write(&rig, 10);
    rig_start(&rig);
    expect_backup(&rig, 1, 1, 1);
    assert_true(SAW(&rig, BACKUP_PROVING));
    assert_false(SAW(&rig, BACKUP_STARTING));
    rig_fini(&rig);
}

TEST(backup_service, a_lost_connection_and_a_restarted_cluster_each_need_a_proof)
{
    struct rig rig;
    begin(&rig, 7);
    rig_cut(&rig, true);
    rig_write(&rig, 5);
    rig_run(&rig, 6 * NS_PER_SEC);
    assert_non_null(rig.service->backup.troubles[TROUBLE_CLUSTER]);
    rig_cut(&rig, false);
    expect_backup(&rig, 1, 1, 1);
    assert_true(SAW(&rig, BACKUP_PROVING));
    rig.states = 0;
    rig_restart_cluster(&rig);
    rig_write(&rig, 5);
    expect_backup(&rig, 1, 1, 1);
    assert_true(SAW(&rig, BACKUP_PROVING));
    assert_null(rig.service->backup.troubles[TROUBLE_CLUSTER]);
    rig_fini(&rig);
}

/* The snapshot lacks the rows that the cluster's hash of its compact revision covers, so the proof reads all keys. */
TEST(backup_service, a_proof_by_scanning_shrinks_pages_that_are_too_large)
{
    static const uint8_t value[1000];
    struct rig rig;
    rig_init(&rig, 8);
    for (unsigned i = 0; i < 30; i++) {
        rig_put(&rig, arena_printf(&rig.arena, "large%u", i % 25), slice_of(value, sizeof(value)),
                0);
    }
    rig_compact(&rig);
    rig_start(&rig);
    rig_catch_up(&rig);
    rig_stop(&rig);
    rig_write(&rig, 3);
    rig.reply_max = 15 * sizeof(value);
    rig_start(&rig);
    expect_backup(&rig, 1, 1, 1);
    rig_fini(&rig);
}

TEST(backup_service, a_compaction_of_unrecorded_changes_leaves_a_gap_in_the_same_timeline)
{
    struct rig rig;
    begin(&rig, 9);
    int64_t before_gap = rig.revision;
    rig_cut(&rig, true);
    rig_write(&rig, 5);
    rig_compact(&rig);
    rig_cut(&rig, false);
    rig_catch_up(&rig);
    rig_write(&rig, 5);
    expect_backup(&rig, 1, 2, 2);
    assert_true(SAW(&rig, BACKUP_EXPLAINING));
    rig_check_restore(&rig, rig_disk(&rig), before_gap);
    rig_fini(&rig);
}

/* Only that snapshot could show that the cluster is still the same. */
TEST(backup_service, a_lost_connection_between_a_gap_and_its_snapshot_starts_a_new_timeline)
{
    struct rig rig;
    begin(&rig, 9);
    rig_cut(&rig, true);
    rig_write(&rig, 5);
    rig_compact(&rig);
    rig_cut(&rig, false);
    RIG_AWAIT(&rig, rig.service->backup.required_snapshot_revision != 0 &&
                        rig.service->backup.state == BACKUP_RECORDING);
    rig_cut(&rig, true);
    rig_write(&rig, 5);
    rig_cut(&rig, false);
    rig_catch_up(&rig);
    expect_backup(&rig, 2, 1, 1);
    assert_non_null(strstr(buf_cstr(&rig.log_text), "revision is newer than the backup"));
    rig_fini(&rig);
}

/* ---- other histories ------------------------------------------------------------------------- */

/* In every case, the cluster has its new history before the service reconnects. */
TEST(backup_service, a_restored_or_foreign_cluster_starts_a_new_timeline)
{
    static const struct {
        const char
            *token; /* of a rebuilt cluster; NULL: the backup is restored, five revisions back */
        uint64_t bump;
        unsigned writes;
        enum backup_state state; /* in which the service notices it at the latest */
    } cases[] = {
        {NULL, 0, 2, BACKUP_IDLE},          /* The revision is lower. */
        {NULL, 0, 5, BACKUP_PROVING},       /* It is the same. */
        {NULL, 0, 8, BACKUP_PROVING},       /* It is higher. */
        {NULL, 1000, 1, BACKUP_EXPLAINING}, /* The recorded one looks compacted. */
        {"etcd-cluster", 0, 20, BACKUP_PROVING},
        {"another", 0, 20, BACKUP_IDLE},
    };
    for (size_t i = 0; i < 2 * ARRAY_LEN(cases); i++) {
        struct rig rig;
        size_t at = i / 2;
        bool is_restarted = i % 2 == 1;
        begin(&rig, 10 + i);
        uint64_t old_timeline = rig_list(rig_disk(&rig)).timeline;
        rig_cut(&rig, true);
        if (is_restarted) {
            rig_stop(&rig);
        }
        if (cases[at].token == NULL) {
            rig_restore_cluster(&rig, rig.revision - 5, cases[at].bump);
        } else {
            rig_rebuild_cluster(&rig, cases[at].token);
        }
        rig_write(&rig, cases[at].writes);
        rig_cut(&rig, false);
        if (is_restarted) {
            rig_start(&rig);
        }
        RIG_AWAIT(&rig, rig.service->backup.status.timeline != old_timeline);
        assert_true(SAW(&rig, cases[at].state));
        rig_catch_up(&rig);
        rig_write(&rig, 3);
        expect_backup(&rig, 2, 1, 1);
        rig_fini(&rig);
    }
}

/* The flag stands in for the proxy. The end-to-end tests use a real one. */
TEST(backup_service, through_a_proxy_only_proven_changes_reach_the_disk)
{
    struct rig rig;
    begin(&rig, 30);
    rig.service->backup.is_proxied = true;
    int64_t proven = rig.revision;
    sim_env_delay_jobs(rig.hosts[RIG_SERVICE].env, 50 * NS_PER_MS);
    rig_write(&rig, 5);
    RIG_AWAIT(&rig, rig.service->backup.state == BACKUP_PROVING);
    assert_true(SAW(&rig, BACKUP_AUDITING));
    assert_int_equal(rig_list(rig_disk(&rig)).last, proven);
    /* A change that arrives during a proof is not covered by it. */
    proven = rig.revision;
    rig_write(&rig, 1);
    rig_run(&rig, 5 * NS_PER_MS);
    assert_int_equal(rig.service->backup.state, BACKUP_PROVING);
    RIG_AWAIT(&rig, rig.service->backup.state == BACKUP_RECORDING);
    assert_true(recorder_is_holding(rig.service->recorder));
    rig_cut(&rig, true);
    rig_stop(&rig);
    assert_int_equal(rig_list(rig_disk(&rig)).last, proven);
    rig_cut(&rig, false);
    rig_start(&rig);
    expect_backup(&rig, 1, 1, 1);
    rig_fini(&rig);
}

/* ---- the disk -------------------------------------------------------------------------------- */

TEST(backup_service, a_full_disk_delays_the_backup_and_loses_nothing)
{
    struct rig rig;
    begin(&rig, 40);
    int64_t covered = rig.revision;
    sim_disk_set_capacity(rig_disk(&rig), sim_disk_used(rig_disk(&rig)));
    rig_write(&rig, 10);
    rig_add_user(&rig, "alice");
    rig_run(&rig, 5 * NS_PER_SEC);
    assert_non_null(rig.service->backup.troubles[TROUBLE_CHANGES]);
    assert_non_null(rig.service->backup.troubles[TROUBLE_SNAPSHOT]);
    assert_int_equal(rig.service->backup.status.covered.revision, covered);
    rig_check_restore(&rig, rig_disk(&rig), covered);
    rig_compact(&rig); /* The changes now exist only in the service's memory. */
    sim_disk_set_capacity(rig_disk(&rig), 0);
    expect_backup(&rig, 1, 2, 1);
    assert_null(rig.service->backup.troubles[TROUBLE_CHANGES]);
    rig_check_restore(&rig, rig_disk(&rig), covered + 5);
    rig_fini(&rig);
}

TEST(backup_service, a_failed_write_is_retried_and_what_is_reported_is_durable)
{
    static const unsigned ops[] = {SIM_OP_CREATE, SIM_OP_WRITE, SIM_OP_SYNC, SIM_OP_RENAME,
                                   SIM_OP_SYNC_DIR};
    struct rig rig;
    rig_init(&rig, 41);
    for (size_t i = 0; i < ARRAY_LEN(ops); i++) {
        rig_replace_disk(&rig, sim_disk_new());
        rig_start(&rig);
        sim_disk_fail(rig_disk(&rig), ops[i], NULL, 1, 5, ERR_IO);
        rig_catch_up(&rig);
        sim_disk_fail(rig_disk(&rig), ops[i], NULL, 1, 5, ERR_IO);
        rig_write(&rig, 5);
        rig_catch_up(&rig);
        struct disk *crashed = sim_disk_clone(rig_disk(&rig));
        sim_disk_crash(crashed, SIM_CRASH_LOSE, 0);
        rig_check_restore(&rig, crashed, rig.revision);
        sim_disk_free(&crashed);
        rig_stop(&rig);
        assert_int_equal(rig.errors, 0);
    }
    rig_fini(&rig);
}

TEST(backup_service, a_deleted_file_is_repaired_with_a_snapshot)
{
    for (size_t is_snapshot = 0; is_snapshot < 2; is_snapshot++) {
        struct rig rig;
        begin(&rig, 42);
        assert_int_equal(disk_unlink(rig_disk(&rig), newest_path(&rig, is_snapshot), NULL), ERR_OK);
        RIG_AWAIT(&rig, rig.service->backup.required_snapshot_revision != 0);
        rig_catch_up(&rig);
        assert_int_equal(rig_list(rig_disk(&rig)).timelines, 1);
        rig_check_restore(&rig, rig_disk(&rig), rig.revision);
        rig_fini(&rig);
    }
}

struct crashes {
    struct disk *live;
    struct disk *disks[200];
    size_t count;
};

/* Power fails before this operation. The policies alternate. */
static void crash_a_clone(enum sim_op op, const char *path, uint64_t number, void *ctx)
{
    struct crashes *crashes = ctx;
    assert_true(crashes->count < ARRAY_LEN(crashes->disks));
    struct disk *disk = sim_disk_clone(crashes->live);
    sim_disk_crash(disk, (enum sim_crash)(number % SIM_CRASH_COUNT), number);
    crashes->disks[crashes->count++] = disk;
}

TEST(backup_service, after_a_crash_at_any_point_the_backup_restores_and_continues)
{
    struct rig rig;
    rig_init(&rig, 43);
    struct crashes crashes = {.live = rig_disk(&rig)};
    sim_disk_on_op(crashes.live, crash_a_clone, &crashes);
    rig.options.snapshot_ns = NS_PER_SEC;
    rig_write(&rig, 5);
    rig_start(&rig);
    for (size_t i = 0; i < 4; i++) {
        rig_run(&rig, 300 * NS_PER_MS);
        rig_write(&rig, 3);
    }
    rig_stop(&rig);
    assert_int_equal(rig_list(crashes.live).snapshots, 2);
    assert_true(crashes.count > 50);
    rig.options.snapshot_ns = 3600 * NS_PER_SEC;
    rig_write(&rig, 3);
    for (size_t i = 0; i < crashes.count; i++) {
        struct rig_listing before = rig_list(crashes.disks[i]);
        assert_true(before.last >= rig_covered(crashes.disks[i]));
        if (before.last > 0) {
            rig_check_restore(&rig, crashes.disks[i], before.last);
        }
        rig_replace_disk(&rig, crashes.disks[i]);
        rig_start(&rig);
        rig_catch_up(&rig);
        rig_stop(&rig);
        struct rig_listing after = rig_list(rig_disk(&rig));
        assert_true(before.last == 0 || after.timeline == before.timeline);
        assert_int_equal(after.spans, 1);
        rig_check_restore(&rig, rig_disk(&rig), rig.revision);
    }
    rig_fini(&rig);
}

/* ---- uploads --------------------------------------------------------------------------------- */

TEST(backup_service, uploads_are_retried_and_the_shutdown_finishes_them)
{
    struct rig rig;
    rig_init(&rig, 50);
    rig.options.hook = "upload {}";
    rig.exit_status = 1;
    rig_start(&rig);
    rig_catch_up(&rig);
    rig_write(&rig, 5);
    RIG_AWAIT(&rig, rig.service->backup.hook_failures == 5);
    assert_non_null(rig.service->backup.troubles[TROUBLE_HOOK]);
    rig.exit_status = 0;
    const char *snapshot = newest_path(&rig, true);
    const char *first = newest_path(&rig, false);
    rig_write(&rig, 5);
    rig_run(&rig, NS_PER_MS);
    rig_stop(&rig);
    assert_string_equal(buf_cstr(&rig.uploaded),
                        arena_printf(&rig.arena, "upload '%s'\nupload '%s'\nupload '%s'\n",
                                     snapshot, first, newest_path(&rig, false)));
    rig_fini(&rig);
}

TEST(backup_service, a_corrupt_file_is_set_aside_instead_of_uploaded)
{
    struct rig rig;
    begin(&rig, 51);
    rig_stop(&rig);
    const char *path = newest_path(&rig, false);
    rig.options.hook = "upload {}";
    rig.upload_ns = NS_PER_SEC;
    rig_start(&rig);
    RIG_AWAIT(&rig, timer_running(&rig.process_end));
    rig_run(&rig, 500 * NS_PER_MS);
    assert_true(sim_disk_flip(rig_disk(&rig), path, 40, 0));
    RIG_AWAIT(&rig, rig.service->backup.required_snapshot_revision != 0);
    rig_catch_up(&rig);
    rig_stop(&rig);
    assert_true(disk_exists(rig_disk(&rig), arena_printf(&rig.arena, "%s.corrupt", path)));
    assert_null(strstr(buf_cstr(&rig.uploaded), path));
    assert_non_null(strstr(buf_cstr(&rig.log_text), path));
    rig_check_restore(&rig, rig_disk(&rig), rig.revision);
    rig_fini(&rig);
}

/* ---- shutdown -------------------------------------------------------------------------------- */

/* Makes the service pass through `state` soon. */
static void provoke(struct rig *rig, enum backup_state state)
{
    if (state == BACKUP_RECORDING || state == BACKUP_AUDITING) {
        rig->service->backup.is_proxied = state == BACKUP_AUDITING;
        rig_write(rig, 3);
        rig_run(rig, NS_PER_MS);
        return;
    }
    rig_stop(rig);
    rig_write(rig, 3);
    if (state == BACKUP_STARTING || state == BACKUP_EXPLAINING) {
        rig_compact(rig);
    }
    rig_start(rig);
}

TEST(backup_service, a_shutdown_in_any_state_is_prompt_and_the_next_run_continues)
{
    for (enum backup_state state = BACKUP_IDLE; state < BACKUP_STATE_COUNT; state++) {
        struct rig rig;
        begin(&rig, 60 + (uint64_t)state);
        provoke(&rig, state);
        RIG_AWAIT(&rig, rig.service->backup.state == state);
        mono_ns began = sim_env_now(rig.hosts[RIG_SERVICE].env);
        rig_stop(&rig);
        assert_true(sim_env_now(rig.hosts[RIG_SERVICE].env) - began < NS_PER_SEC);
        assert_int_equal(rig.errors, 0);
        if (state == BACKUP_RECORDING || state == BACKUP_AUDITING) {
            assert_int_equal(rig_list(rig_disk(&rig)).last, rig.revision);
        }
        size_t spans = state == BACKUP_STARTING || state == BACKUP_EXPLAINING ? 2 : 1;
        rig_start(&rig);
        expect_backup(&rig, 1, spans, spans);
        rig_fini(&rig);
    }
}

TEST(backup_service, a_shutdown_that_cannot_write_fails_at_its_deadline_or_a_second_signal)
{
    for (size_t is_signaled_twice = 0; is_signaled_twice < 2; is_signaled_twice++) {
        struct rig rig;
        begin(&rig, 70);
        sim_disk_fail(rig_disk(&rig), SIM_OP_WRITE, NULL, 1, UINT64_MAX, ERR_NOSPACE);
        rig_write(&rig, 3);
        backup_service_stop(rig.service);
        rig_run(&rig, 5 * NS_PER_SEC);
        assert_int_equal(rig.service->phase, PHASE_FLUSHING);
        if (is_signaled_twice) {
            backup_service_stop(rig.service);
        }
        rig_run(&rig, is_signaled_twice ? NS_PER_SEC : 6 * NS_PER_SEC);
        assert_null(rig.service);
        assert_int_equal(rig.errors, 1);
        sim_disk_heal(rig_disk(&rig));
        rig_start(&rig);
        expect_backup(&rig, 1, 1, 1);
        rig_fini(&rig);
    }
}

TEST(backup_service, an_upload_that_the_shutdown_interrupts_is_repeated_by_the_next_run)
{
    struct rig rig;
    rig_init(&rig, 71);
    rig.options.hook = "upload {}";
    rig.upload_ns = 15 * NS_PER_SEC;
    rig_start(&rig);
    RIG_AWAIT(&rig, timer_running(&rig.process_end));
    backup_service_stop(rig.service);
    RIG_AWAIT(&rig, rig.service->phase == PHASE_ABORTING);
    RIG_AWAIT(&rig, rig.service == NULL);
    buf_reset(&rig.uploaded);
    rig.upload_ns = NS_PER_MS;
    rig_start(&rig);
    rig_catch_up(&rig);
    assert_string_equal(buf_cstr(&rig.uploaded),
                        arena_printf(&rig.arena, "upload '%s'\n", newest_path(&rig, true)));
    rig_fini(&rig);
}

/* ---- everything together --------------------------------------------------------------------- */

/* What a run does to the cluster's history, besides the faults that all runs have. */
enum hazard { HAZARD_NONE, HAZARD_COMPACTIONS, HAZARD_RESTORES, HAZARD_COUNT };

static int64_t pick_revision(struct rig *rig, const struct rig_listing *listing)
{
    uint64_t count = (uint64_t)(listing->last - listing->first) + 1;
    return listing->first + (int64_t)sim_rng_below(&rig->rng, count);
}

static void disturb(struct rig *rig, enum hazard hazard)
{
    struct rig_listing listing = rig_list(rig_disk(rig));
    switch (sim_rng_below(&rig->rng, 8)) {
    case 0:
        rig_cut(rig, true);
        break;
    case 1:
        if (hazard == HAZARD_COMPACTIONS) {
            rig_compact(rig);
        } else if (hazard == HAZARD_RESTORES && listing.last > 0) {
            rig_restore_cluster(rig, pick_revision(rig, &listing), 0);
        }
        break;
    case 2:
        rig_restart_cluster(rig);
        break;
    case 3:
        sim_disk_heal(rig_disk(rig));
        sim_disk_fail(rig_disk(rig), SIM_OPS_CHANGING, NULL, 1 + sim_rng_below(&rig->rng, 10), 3,
                      ERR_IO);
        break;
    case 4:
        rig_stop(rig);
        sim_disk_heal(rig_disk(rig));
        sim_disk_crash(rig_disk(rig), SIM_CRASH_REORDER, sim_rng_u64(&rig->rng));
        rig_start(rig);
        rig->service->backup.is_proxied = sim_rng_chance(&rig->rng, 30);
        break;
    default:
        rig_cut(rig, false);
        break;
    }
}

/* Meanwhile, the assertions of control.c check each transition. */
TEST(backup_service, under_random_faults_the_newest_timeline_is_the_history_of_the_cluster)
{
    for (uint64_t seed = 100; seed < (test_is_long() ? 400u : 104u); seed++) {
        struct rig rig;
        enum hazard hazard = (enum hazard)(seed % HAZARD_COUNT);
        rig_init(&rig, seed);
        rig.options.snapshot_ns = 2 * NS_PER_SEC;
        rig.options.compresses = seed / HAZARD_COUNT % 2 == 1;
        rig_write(&rig, 1);
        rig_start(&rig);
        rig_catch_up(&rig);
        for (size_t i = 0; i < 25; i++) {
            rig_write(&rig, 1 + (unsigned)sim_rng_below(&rig.rng, 3));
            disturb(&rig, hazard);
            rig_run(&rig, sim_rng_below(&rig.rng, NS_PER_MS << sim_rng_below(&rig.rng, 12)));
        }
        rig_cut(&rig, false);
        sim_disk_heal(rig_disk(&rig));
        rig_catch_up(&rig);
        struct rig_listing listing = rig_list(rig_disk(&rig));
        if (hazard == HAZARD_NONE && (listing.timelines != 1 || listing.spans != 1)) {
            rig_fail(&rig, "the backup has a break, although the cluster's history has none");
        }
        rig_check_restore(&rig, rig_disk(&rig), listing.first);
        rig_check_restore(&rig, rig_disk(&rig), pick_revision(&rig, &listing));
        rig_check_restore(&rig, rig_disk(&rig), rig.revision);
        rig_fini(&rig);
    }
}
