/* The state of a member is replaced by that of another one while it is in use. */
#include "machine/machine_fixture.h"

#include "base/chunk.h"
#include "state/lease/lease_check_fixture.h"
#include "state/mvcc/mvcc_check_fixture.h"
#include "storage/bolt/bolt.h"

#include <stdio.h>

/* ---- entries --------------------------------------------------------------------------------- */

static void put(struct world *w, const char *key, unsigned number)
{
    char value[32];
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest request = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    snprintf(value, sizeof(value), "value %u", number);
    put.key = pb_binary(slice_str(key));
    put.value = pb_binary(slice_str(value));
    request.put = &put;
    assert_true(world_apply(w, &request, UINT64_MAX));
    assert_int_equal(w->status, STATUS_OK);
}

static void fill(struct world *w, unsigned from, unsigned to)
{
    for (unsigned i = from; i < to; i++) {
        char key[16];
        snprintf(key, sizeof(key), "key %03u", i % 100);
        put(w, key, i);
    }
}

/* False: it is not whole yet. */
static bool delete_all(struct world *w, uint64_t budget)
{
    Etcdserverpb__DeleteRangeRequest all = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest request = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    all.key = pb_binary(SLICE("key"));
    all.range_end = pb_binary(SLICE("kez"));
    request.delete_range = &all;
    return world_apply(w, &request, budget);
}

static void compact(struct world *w, int64_t revision)
{
    Etcdserverpb__CompactionRequest compaction = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest request = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    compaction.revision = revision;
    request.compaction = &compaction;
    assert_true(world_apply(w, &request, UINT64_MAX));
}

static uint32_t hash(struct mvcc *store)
{
    struct mvcc_hash *hash = NULL;
    struct mvcc_hash_result result;
    assert_int_equal(mvcc_hash_begin(store, 0, &hash), ERR_OK);
    mvcc_hash_run(hash);
    mvcc_hash_end(&hash, &result);
    return result.hash;
}

/* ---- snapshots ------------------------------------------------------------------------------- */

static void ignore(void *)
{
}

static void defragmented(void *, enum err err, const char *)
{
    assert_int_equal(err, ERR_CANCELED);
}

static void send_database(struct world *from, const char *path)
{
    struct errbuf why = {""};
    backend_force_commit(from->machine->backend, ignore, NULL);
    manual_settle(&from->manual);
    struct bolt_tx *tx = backend_snapshot_begin(from->machine->backend);
    assert_int_equal(bolt_tx_write_file(tx, path, &why), ERR_OK);
    backend_snapshot_end(from->machine->backend, &tx);
}

static struct machine_snapshot snapshot_of(const struct world *from, const struct world *to,
                                           const char *path)
{
    struct errbuf why = {""};
    struct machine_snapshot snapshot = {
        .index = from->machine->applied,
        .term = from->machine->applied_term,
        .members = member_set_new(2),
        .v2 = v2store_new(0),
    };
    assert_int_equal(machine_open_received(to->machine, path, &snapshot.file, &why), ERR_OK);
    return snapshot;
}

/* One step of it. */
static enum err install(struct world *to, const struct world *from, const char *path)
{
    struct errbuf why = {""};
    struct machine_snapshot snapshot = snapshot_of(from, to, path);
    enum err err = machine_install(to->machine, &snapshot, &why);
    machine_snapshot_fini(&snapshot);
    return err;
}

/* ---- a watcher that checks the order --------------------------------------------------------- */

static void on_events(void *ctx, const struct watch_batch *batch)
{
    struct world *w = ctx;
    struct watch_event_iter iter = watch_event_iter_init(batch->body);
    struct watch_event event;
    while (watch_event_next(&iter, &event)) {
        /* No gap, no going back; keys deleted by one request share its revision. */
        assert_in_range(event.kv.mod, w->last_event, w->last_event + 1);
        w->last_event = event.kv.mod;
        w->events++;
    }
    watch_event_iter_fini(&iter);
}

static void on_canceled(void *ctx, watch_id, int64_t compact_revision, const char *)
{
    struct world *w = ctx;
    w->canceled_for = compact_revision;
}

static const struct watch_sink sink = {.events = on_events, .canceled = on_canceled};

static struct watch_stream *watch_all(struct world *w)
{
    watch_id id;
    const char *why = NULL;
    struct watch_stream *stream = watch_stream_open(w->machine->watch, &sink, w);
    struct watch_request request = {.key = SLICE("key"), .range_end = SLICE("kez")};
    w->last_event = mvcc_revision(w->machine->mvcc);
    assert_int_equal(watch_create(stream, &request, &id, &why), ERR_OK);
    return stream;
}

static void settle_watch(struct world *w)
{
    while (watch_hub_step(w->machine->watch)) {
    }
}

/* ---- tests ----------------------------------------------------------------------------------- */

static void reads_go_on(struct world *w, struct range *range, uint64_t len)
{
    uint64_t budget = UINT64_MAX;
    struct buf reply = {0};
    size_t got = range_fill(range, buf_extend(&reply, (size_t)len), (size_t)len, &budget);
    assert_int_equal(got, len);
    Etcdserverpb__RangeResponse *response = NULL;
    assert_int_equal(pb_decode(&w->arena, &etcdserverpb__range_response__descriptor,
                               slice_of(reply.data, (size_t)len), &response, NULL),
                     ERR_OK);
    assert_int_equal(response->n_kvs, 50);
    assert_true(slice_eq_str(pb_bytes(response->kvs[49]->value), "value 49"));
    buf_fini(&reply);
}

TEST(machine, a_snapshot_takes_its_place_under_readers_watchers_and_a_defragmentation)
{
    struct disk *disk = sim_disk_new();
    struct world leader;
    struct world follower;
    uint64_t budget = UINT64_MAX;
    world_open(&leader, disk, "/leader");
    world_open(&follower, disk, "/follower");
    fill(&leader, 0, 50);
    fill(&follower, 0, 50);
    assert_int_equal(hash(leader.machine->mvcc), hash(follower.machine->mvcc));
    fill(&leader, 50, 300);
    send_database(&leader, "/follower/member/snap/received.db");

    struct watch_stream *stream = watch_all(&follower);
    Etcdserverpb__RangeRequest all = ETCDSERVERPB__RANGE_REQUEST__INIT;
    all.key = pb_binary(SLICE("key"));
    all.range_end = pb_binary(SLICE("kez"));
    struct range range;
    assert_int_equal(apply_range_open(follower.machine->apply, &all, &range), STATUS_OK);
    assert_true(range_measure(&range, &budget));
    range_pause(&range);
    struct mvcc_hash *old_hash = NULL;
    struct mvcc_hash_result result;
    uint32_t want = hash(follower.machine->mvcc);
    assert_int_equal(mvcc_hash_begin(follower.machine->mvcc, 0, &old_hash), ERR_OK);
    backend_defrag(follower.machine->backend, defragmented, NULL);

    assert_int_equal(install(&follower, &leader, "/follower/member/snap/received.db"), ERR_AGAIN);
    manual_settle(&follower.manual);
    assert_int_equal(install(&follower, &leader, "/follower/member/snap/received.db"), ERR_OK);
    assert_int_equal(follower.machine->applied, leader.machine->applied);
    assert_int_equal(hash(leader.machine->mvcc), hash(follower.machine->mvcc));

    settle_watch(&follower);
    assert_int_equal(follower.events, 250);
    assert_false(machine_tidy(follower.machine));
    assert_true(machine_has_replaced_state(follower.machine)); /* the old state is still read */
    reads_go_on(&follower, &range, range_len(&range));
    range_close(&range);
    mvcc_hash_run(old_hash);
    mvcc_hash_end(&old_hash, &result);
    assert_int_equal(result.hash, want);
    for (unsigned turn = 0; turn < 10; turn++) {
        uint64_t operations = sim_disk_op_count(disk);
        (void)machine_tidy(follower.machine);
        assert_int_equal(sim_disk_op_count(disk), operations);
        manual_settle(&follower.manual);
    }
    assert_false(machine_has_replaced_state(follower.machine));

    put(&leader, "key last", 1);
    put(&follower, "key last", 1);
    settle_watch(&follower);
    assert_int_equal(follower.events, 251);
    assert_int_equal(hash(leader.machine->mvcc), hash(follower.machine->mvcc));
    watch_stream_close(&stream);
    settle_watch(&follower);
    world_close(&follower);
    world_close(&leader);
    sim_disk_free(&disk);
}

TEST(machine, while_a_large_snapshot_is_read_the_old_state_answers)
{
    struct disk *disk = sim_disk_new();
    struct errbuf why = {""};
    struct world leader;
    struct world follower;
    unsigned steps = 1;
    world_open(&leader, disk, "/leader");
    world_open(&follower, disk, "/follower");
    fill(&leader, 0, 50);
    fill(&follower, 0, 50);
    fill(&leader, 50, 5000);
    send_database(&leader, "/follower/member/snap/received.db");
    uint32_t before = hash(follower.machine->mvcc);
    struct watch_stream *stream = watch_all(&follower);
    struct machine_snapshot snapshot =
        snapshot_of(&leader, &follower, "/follower/member/snap/received.db");
    while (machine_install(follower.machine, &snapshot, &why) == ERR_AGAIN) {
        assert_int_equal(follower.machine->applied, 50);
        assert_int_equal(hash(follower.machine->mvcc), before);
        settle_watch(&follower);
        steps++;
    }
    assert_string_equal(why.text, "");
    assert_in_range(steps, 3, 10);
    assert_int_equal(follower.machine->applied, leader.machine->applied);
    assert_int_equal(hash(follower.machine->mvcc), hash(leader.machine->mvcc));
    settle_watch(&follower);
    assert_int_equal(follower.events, 4950);
    watch_stream_close(&stream);
    settle_watch(&follower);
    world_close(&follower);
    world_close(&leader);
    sim_disk_free(&disk);
}

TEST(machine, an_entry_half_applied_is_whole_before_a_snapshot_takes_its_place)
{
    struct disk *disk = sim_disk_new();
    struct world leader;
    struct world follower;
    world_open(&leader, disk, "/leader");
    world_open(&follower, disk, "/follower");
    fill(&leader, 0, 100);
    fill(&follower, 0, 100);
    assert_true(delete_all(&leader, UINT64_MAX));
    fill(&leader, 0, 10);
    send_database(&leader, "/follower/member/snap/received.db");
    struct watch_stream *stream = watch_all(&follower);
    unsigned done = follower.done;
    assert_false(delete_all(&follower, 100));
    assert_int_equal(follower.done, done);
    assert_int_equal(install(&follower, &leader, "/follower/member/snap/received.db"), ERR_OK);
    assert_int_equal(follower.done, done + 1);
    assert_int_equal(follower.status, STATUS_OK);
    assert_int_equal(hash(leader.machine->mvcc), hash(follower.machine->mvcc));
    watch_stream_close(&stream);
    settle_watch(&follower);
    world_close(&follower);
    world_close(&leader);
    sim_disk_free(&disk);
}

TEST(machine, a_watcher_whose_history_the_snapshot_lacks_is_canceled)
{
    struct disk *disk = sim_disk_new();
    struct world leader;
    struct world follower;
    world_open(&leader, disk, "/leader");
    world_open(&follower, disk, "/follower");
    fill(&leader, 0, 20);
    fill(&follower, 0, 20);
    fill(&leader, 20, 60);
    compact(&leader, 50);
    send_database(&leader, "/follower/member/snap/received.db");
    struct watch_stream *stream = watch_all(&follower);
    assert_int_equal(install(&follower, &leader, "/follower/member/snap/received.db"), ERR_OK);
    settle_watch(&follower);
    assert_int_equal(follower.events, 0);
    assert_int_equal(follower.canceled_for, 50);
    watch_stream_close(&stream);
    settle_watch(&follower);
    world_close(&follower);
    world_close(&leader);
    sim_disk_free(&disk);
}

/* ---- the index that a clean stop saves -------------------------------------------------------- */

static void grant_lease(struct world *w, int64_t id)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest request = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    grant.id = id;
    grant.ttl = 1000;
    request.lease_grant = &grant;
    assert_true(world_apply(w, &request, UINT64_MAX));
    assert_int_equal(w->status, STATUS_OK);
}

static void put_leased(struct world *w, int64_t lease)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest request = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    put.key = pb_binary(SLICE("leased"));
    put.value = pb_binary(SLICE("v"));
    put.lease = lease;
    request.put = &put;
    assert_true(world_apply(w, &request, UINT64_MAX));
    assert_int_equal(w->status, STATUS_OK);
}

/* Its log has nothing that the database lacks. */
static void open_again(struct world *w, struct disk *disk)
{
    struct errbuf why;
    world_open(w, disk, "/a");
    w->machine->applied = backend_consistent_index(w->machine->backend);
    assert_int_equal(disk_sync_dir(disk, "/", &why), ERR_OK);
    assert_int_equal(disk_sync_dir(disk, "/a", &why), ERR_OK);
    assert_int_equal(disk_sync_dir(disk, "/a/member", &why), ERR_OK);
}

static void stop(struct world *w)
{
    manual_settle(&w->manual);
    machine_save_index(w->machine);
    world_close(w);
}

/* Older versions of keys, a deleted one, and a lease with a key. */
static uint32_t fill_variously(struct world *w)
{
    fill(w, 0, 350);
    assert_true(delete_all(w, UINT64_MAX));
    fill(w, 350, 700);
    grant_lease(w, 7);
    put_leased(w, 7);
    return hash(w->machine->mvcc);
}

static void check_filled(struct world *w, uint32_t want)
{
    struct lease_info info;
    assert_int_equal(hash(w->machine->mvcc), want);
    assert_true(lessor_get(w->machine->lessor, 7, &info));
    assert_int_equal(info.key_count, 1);
    mvcc_check(w->machine->mvcc);
    lessor_check(w->machine->lessor);
}

TEST(machine, a_clean_stop_saves_the_index_for_one_start)
{
    struct disk *disk = sim_disk_new();
    struct world w;
    open_again(&w, disk);
    uint32_t want = fill_variously(&w);
    int64_t revision = mvcc_revision(w.machine->mvcc);
    stop(&w);
    assert_true(disk_exists(disk, "/a/member/index"));

    indexes_read = 0;
    open_again(&w, disk);
    assert_int_equal(indexes_read, 1);
    assert_false(disk_exists(disk, "/a/member/index"));
    assert_int_equal(mvcc_revision(w.machine->mvcc), revision);
    check_filled(&w, want);
    world_close(&w); /* as a crash does */

    open_again(&w, disk);
    assert_int_equal(indexes_read, 1);
    check_filled(&w, want);
    compact(&w, revision - 10);
    put(&w, "more", 1);
    want = hash(w.machine->mvcc);
    stop(&w); /* its rows have not gone yet: only the next start removes them */
    assert_false(disk_exists(disk, "/a/member/index"));
    open_again(&w, disk);
    assert_int_equal(hash(w.machine->mvcc), want);
    while (mvcc_compact_step(w.machine->mvcc) >= 0) {
    }
    stop(&w);
    open_again(&w, disk);
    assert_int_equal(indexes_read, 2);
    check_filled(&w, want);
    world_close(&w);
    sim_disk_free(&disk);
}

TEST(machine, an_index_of_another_state_or_damaged_is_passed_over)
{
    struct disk *disk = sim_disk_new();
    struct world w;
    struct buf old = {0};
    struct errbuf why;
    open_again(&w, disk);
    fill(&w, 0, 50);
    stop(&w);
    assert_int_equal(disk_read_file(disk, "/a/member/index", SIZE_MAX, &old, &why), ERR_OK);
    open_again(&w, disk);
    uint32_t want = fill_variously(&w);
    stop(&w);
    assert_int_equal(disk_write_file(disk, "/a/member/index", buf_slice(&old), &why), ERR_OK);
    buf_fini(&old);
    indexes_read = 0;
    open_again(&w, disk);
    check_filled(&w, want);
    stop(&w);
    assert_int_equal(indexes_read, 0);

    struct file_info info;
    assert_int_equal(disk_stat(disk, "/a/member/index", &info, &why), ERR_OK);
    for (uint64_t byte = 0; byte < info.size; byte += 97) {
        struct disk *copy = sim_disk_clone(disk);
        assert_true(sim_disk_flip(copy, "/a/member/index", byte, byte % 8));
        open_again(&w, copy);
        check_filled(&w, want);
        world_close(&w);
        sim_disk_free(&copy);
    }
    assert_int_equal(indexes_read, 0);
    sim_disk_free(&disk);
}

TEST(machine, a_stop_that_is_cut_short_loses_nothing)
{
    struct disk *disk = sim_disk_new();
    struct world w;
    open_again(&w, disk);
    uint32_t want = fill_variously(&w);
    backend_force_commit(w.machine->backend, ignore, NULL);
    world_close(&w);
    for (uint64_t seed = 0; seed < 60; seed++) {
        struct disk *copy = sim_disk_clone(disk);
        open_again(&w, copy);
        stop(&w);
        sim_disk_crash(copy, (enum sim_crash)(seed % SIM_CRASH_COUNT), seed);
        open_again(&w, copy);
        check_filled(&w, want);
        world_close(&w);
        sim_disk_free(&copy);
    }
    sim_disk_free(&disk);
}

/* ---- versions and names in the form of etcd 3.5 and later ------------------------------------- */

static void apply_version(struct world *w, const char *version)
{
    char text[32];
    Membershippb__ClusterVersionSetRequest set;
    Etcdserverpb__InternalRaftRequest request = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    snprintf(text, sizeof(text), "%s", version);
    membershippb__cluster_version_set_request__init(&set);
    set.ver = text;
    request.cluster_version_set = &set;
    assert_true(world_apply(w, &request, UINT64_MAX));
}

static void apply_downgrade(struct world *w, const char *version)
{
    char text[32];
    Membershippb__DowngradeInfoSetRequest set;
    Etcdserverpb__InternalRaftRequest request = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    snprintf(text, sizeof(text), "%s", version);
    membershippb__downgrade_info_set_request__init(&set);
    set.enabled = version[0] != '\0';
    set.ver = text;
    request.downgrade_info_set = &set;
    assert_true(world_apply(w, &request, UINT64_MAX));
}

static const char *row(struct world *w, enum backend_bucket bucket, const char *key)
{
    static char text[96];
    struct slice value;
    if (!backend_get(w->machine->backend, bucket, slice_str(key), &value)) {
        return "none";
    }
    snprintf(text, sizeof(text), "%.*s", (int)value.len, (const char *)value.data);
    return text;
}

TEST(machine, a_downgrade_lowers_what_the_database_says_and_outlives_a_restart)
{
    struct disk *disk = sim_disk_new();
    struct world w;
    world_open(&w, disk, "/a");
    apply_version(&w, "3.6.0");
    put(&w, "a", 1);
    backend_begin(w.machine->backend); /* as an etcd 3.6 marks it */
    backend_put(w.machine->backend, BUCKET_META, SLICE("storageVersion"), SLICE("3.6.0"));
    backend_end(w.machine->backend, w.machine->applied, 3);
    apply_downgrade(&w, "3.5.0");
    assert_string_equal(row(&w, BUCKET_CLUSTER, "downgrade"),
                        "{\"target-version\":\"3.5.0\",\"enabled\":true}");
    assert_string_equal(row(&w, BUCKET_META, "storageVersion"), "3.6.0");
    apply_version(&w, "3.5.0");
    assert_string_equal(row(&w, BUCKET_CLUSTER, "clusterVersion"), "3.5.0");
    assert_string_equal(row(&w, BUCKET_META, "storageVersion"), "none");
    assert_int_equal(w.versions, 3);
    world_close(&w);

    world_open(&w, disk, "/a");
    assert_int_equal(w.machine->downgrade.minor, 5);
    apply_version(&w, "3.6.0"); /* the log from its start: all of it is in the database */
    assert_string_equal(member_set_cluster_version(w.machine->members), "3.6.0");
    put(&w, "a", 1);
    apply_downgrade(&w, "3.5.0");
    apply_version(&w, "3.5.0");
    assert_string_equal(member_set_cluster_version(w.machine->members), "3.5.0");
    assert_string_equal(row(&w, BUCKET_CLUSTER, "clusterVersion"), "3.5.0");
    assert_int_equal(w.versions, 0);
    apply_downgrade(&w, "");
    assert_int_equal(w.machine->downgrade.major, 0);
    assert_string_equal(row(&w, BUCKET_CLUSTER, "downgrade"),
                        "{\"target-version\":\"\",\"enabled\":false}");
    world_close(&w);
    sim_disk_free(&disk);
}

/* ---- the v2 API ------------------------------------------------------------------------------ */

static void apply_v2(struct world *w, const char *method, const char *path, int64_t expiration,
                     int64_t time)
{
    Etcdserverpb__Request request = ETCDSERVERPB__REQUEST__INIT;
    char name[8];
    struct buf bytes = {0};
    uint64_t budget = UINT64_MAX;
    snprintf(name, sizeof(name), "%s", method);
    request.has_id = request.has_path = request.has_val = true;
    request.method = name;
    request.path = pb_binary(slice_str(path));
    request.val = pb_binary(SLICE("a\0b")); /* any bytes */
    request.has_expiration = request.has_time = true;
    request.expiration = expiration;
    request.time = time;
    pb_encode(&request, &bytes);
    struct raft_payload *payload = raft_payload_copy(buf_slice(&bytes));
    struct raft_entry entry = {.index = w->machine->applied + 1, .term = 3, .payload = payload};
    assert_true(machine_apply(w->machine, &entry, NULL, &budget));
    raft_payload_unref(&payload);
    buf_fini(&bytes);
}

static void run_v2_session(struct world *w)
{
    int64_t later = (int64_t)2000000000 * 1000000000;
    struct slice value;
    apply_v2(w, "PUT", "/1/a", 0, 0);
    assert_true(v2store_value(w->machine->v2, SLICE("/1/a"), &value));
    assert_true(slice_eq(value, SLICE("a\0b")));
    assert_int_equal(w->machine->v2_changed, 1);
    apply_v2(w, "QGET", "/1/a", 0, 0);
    assert_int_equal(w->machine->v2_changed, 1);
    apply_v2(w, "POST", "/1/queue", later, 0);
    assert_true(v2store_value(w->machine->v2, SLICE("/1/queue/00000000000000000002"), &value));
    apply_v2(w, "SYNC", "", 0, later - 1);
    assert_int_equal(v2store_index(w->machine->v2), 2);
    apply_v2(w, "SYNC", "", 0, later);
    assert_int_equal(v2store_index(w->machine->v2), 3);
    apply_v2(w, "DELETE", "/1/a", 0, 0);
    apply_v2(w, "GET", "/1/a", 0, 0); /* passed over */
    assert_int_equal(v2store_index(w->machine->v2), 4);
}

/* Entries are applied to the v2 store even if the database has them already: the v2 store is not in
 * it. */
TEST(machine, entries_of_the_v2_api_change_the_v2_store)
{
    struct disk *disk = sim_disk_new();
    struct world w;
    world_open(&w, disk, "/a");
    run_v2_session(&w);
    put(&w, "a", 1);
    assert_int_equal(w.done, 8);
    world_close(&w);

    world_open(&w, disk, "/a");
    run_v2_session(&w);
    assert_int_equal(w.done, 0);
    world_close(&w);
    sim_disk_free(&disk);
}
