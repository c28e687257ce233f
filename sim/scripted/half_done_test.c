/* The operations that span iterations of the event loop, and how each is held half done. See half_done.h. */
#include "half_done.h"

#include "storage/backend/backend_priv.h"

#include "server/background/snapshots/snapshots.h"

#include "etcdserver.pb-c.h"
#include "storage/backend/backend_check_fixture.h"

#define OPERATION(what, ...)                                                                       \
    TEST(half_done, requests_are_right_during_##what)                                              \
    {                                                                                              \
        check_operation(&(struct operation){.name = #what, __VA_ARGS__});                          \
    }

/* The operation's own request. */
static struct call *own;

static struct machine *machine(void)
{
    return stage.server->machine;
}

static void submit_own(struct call *call)
{
    own = stage_submit(as_user("root", call));
}

static bool own_waits(void)
{
    return own->done == 0;
}

static void assert_own_succeeds(void)
{
    if (!stage.server->is_stopping) {
        assert_ends(own, STATUS_OK);
    }
}

static void stall(const char *executor)
{
    sim_env_delay_executor(stage.world.env, executor, 3600 * NS_PER_SEC);
}

/* The stalled executor runs the jobs that it has, and stalls at the next. */
static void run_stalled_jobs(void)
{
    sim_env_hasten_jobs(stage.world.env, 0);
    stage_settle();
}

static struct call *delete_all(void)
{
    return CALL(DELETE_RANGE, delete_range, "{" ALL ",'prev_kv':true}");
}

/* 40 KB each, outside the range of the cases. */
static void put_large_values(void)
{
    static char value[40000];
    for (int i = 0; i < 4; i++) {
        memset(value, 'a' + i, sizeof(value) - 1);
        run_as_root(call_put(formatted("large%d", i), value));
    }
    stage_ticks(2);
}

/* ---- large entries --------------------------------------------------------------------------- */

/* keyB has left the lease, and keyZ not yet. */
static bool has_deleted_half(void)
{
    lease_id first = 0;
    lease_id last = 0;
    return machine()->entry.is_in_progress &&
           lessor_lease_of(machine()->lessor, SLICE("\x91\xec\x81"), &first) &&
           lessor_lease_of(machine()->lessor, SLICE("\x91\xec\x99"), &last) && first == 0 &&
           last == 1;
}

static void apply_until(bool (*is_reached)(void))
{
    stage.server->per_turn.apply = 10;
    for (unsigned turns = 0; !is_reached(); turns++) {
        assert_true(turns < 1000);
        loop_turn(stage.world.loop, false);
    }
    stage.server->per_turn.apply = stage.server->left.apply = 0;
}

static void hold_entry(struct call *call, bool (*is_reached)(void))
{
    stage.server->per_turn.apply = 0;
    submit_own(call);
    apply_until(is_reached);
}

/* Prefixes is an estimate from the key index. */
#define DELETES_KEYS                                                                               \
    .visibility = IS_COMMITTED, .shows_in = KIND(PREFIXES), .is_half_done = has_deleted_half,      \
    .finish = assert_own_succeeds

static void hold_delete(void)
{
    hold_entry(delete_all(), has_deleted_half);
}
OPERATION(a_delete, .begin = hold_delete, DELETES_KEYS)

/* Only in the middle may the user u use the leases 1 and 2, and not the lease 3. */
static void hold_txn(void)
{
    hold_entry(
        CALL(TXN, txn,
             "{'success':[{'request_put':{'key':'keyA'}},{'request_put':{'key':'keya','lease':1}},"
             "{'request_put':{'key':'hidA'}},{'request_put':{'key':'zzzz','lease':3}},"
             "{'request_delete_range':{'key':'keyB','range_end':'keya'}},"
             "{'request_put':{'key':'hidB','lease':1}},{'request_put':{'key':'hidC','lease':2}},"
             "{'request_delete_range':{'key':'zzzz','range_end':'AA=='}}]}"),
        has_deleted_half);
}
OPERATION(a_txn, .begin = hold_txn, DELETES_KEYS)

static void hold_revocation(void)
{
    hold_entry(CALL(LEASE_REVOKE, lease_revoke, "{'ID':1}"), has_deleted_half);
}
OPERATION(a_revocation, .begin = hold_revocation, DELETES_KEYS)

static bool have_some_lost_role(void)
{
    unsigned holders = 0;
    for (const char *name = "abcu"; *name != 0; name++) {
        holders += auth_has_role(auth_user(machine()->auth, slice_of(name, 1)), "r");
    }
    return machine()->entry.is_in_progress && holders > 0 && holders < 4;
}

static void hold_role_deletion(void)
{
    hold_entry(CALL(ROLE_DELETE, auth_role_delete, "{'role':'r'}"), have_some_lost_role);
}
OPERATION(a_role_deletion, .visibility = IS_COMMITTED, .changes_auth = true,
          .begin = hold_role_deletion, .is_half_done = have_some_lost_role,
          .finish = assert_own_succeeds)

static void put_v2_keys(void)
{
    for (int i = 0; i < 20; i++) {
        run_as_root(
            call_from_json(REQUEST_V2, &etcdserverpb__request__descriptor,
                           "{'Method':'POST','Path':'LzEv','Expiration':'1700000000000000000'}"));
    }
}

static bool is_expiring(void)
{
    return machine()->entry.is_expiry;
}

static void hold_v2_expiry(void)
{
    stage.server->per_turn.apply = 0;
    stage_append(RAFT_ENTRY_NORMAL, server__encode_v2(stage.server, (char[]){"SYNC"}, SLICE_EMPTY,
                                                      SLICE_EMPTY, INT64_MAX / 2));
    apply_until(is_expiring);
}
/* Each v2 key expires at an index of its own. */
OPERATION(a_v2_expiry, .visibility = IS_COMMITTED, .shows_in = KIND(V2_READ),
          .prepare = put_v2_keys, .begin = hold_v2_expiry, .is_half_done = is_expiring)

/* ---- late disks ------------------------------------------------------------------------------ */

static void hold_prefetch(void)
{
    stage_pause_apply(true);
    submit_own(delete_all());
}

static bool has_backlog(void)
{
    return own_waits() && stage.server->backlog.count > 0;
}
OPERATION(a_wait_for_cold_rows, .visibility = IS_COMMITTED, .begin = hold_prefetch,
          .is_half_done = has_backlog, .finish = assert_own_succeeds)

static struct call *delete_some(void)
{
    return CALL(DELETE_RANGE, delete_range, "{'key':'keyA','range_end':'keyM'}");
}

static void hold_wal(void)
{
    stall("wal");
    submit_own(delete_some());
    stage_ticks(2);
    assert_own_succeeds();
}

static bool is_ahead_of_wal(void)
{
    assert_true(backend_committed_index(machine()->backend) <= stage_raft().stable);
    return machine()->applied > stage_raft().stable;
}
OPERATION(applying_ahead, .visibility = IS_APPLIED, .begin = hold_wal,
          .is_half_done = is_ahead_of_wal)

static void hold_commit(void)
{
    stall("backend");
    run_as_root(delete_some());
    stage_ticks(2);
}

static bool is_committing(void)
{
    return backend_commit_began(machine()->backend, &(uint64_t){0}) != 0;
}
OPERATION(a_commit, .visibility = IS_APPLIED, .begin = hold_commit, .is_half_done = is_committing)

/* ---- maintenance ----------------------------------------------------------------------------- */

static uint64_t pending_ops(void)
{
    struct backend_stats stats;
    backend_stats(machine()->backend, &stats);
    return stats.pending_ops;
}

static void hold_compaction(void)
{
    run_as_root(call_compact(39, false));
    uint64_t ops = pending_ops();
    for (unsigned turns = 0; pending_ops() < ops + 2; turns++) { /* until it has removed rows */
        assert_true(turns < 1000);
        loop_turn(stage.world.loop, true);
    }
}

static bool is_compacting(void)
{
    return !mvcc_is_compacted(machine()->mvcc, 39);
}
OPERATION(a_compaction, .is_paced_by_writes = true, .visibility = IS_APPLIED,
          .shows_in = KIND(HASH) | KIND(PREFIXES), .begin = hold_compaction,
          .is_half_done = is_compacting)

static void hold_defragmentation(void)
{
    stall("backend");
    submit_own(CALL(DEFRAGMENT, defragment, "{}"));
    run_as_root(delete_some());
    stage_ticks(2);
    run_stalled_jobs(); /* The copy lacks that commit, and the swap is next. */
}

static bool is_defragmenting(void)
{
    return server_is_defragmenting(stage.server);
}
OPERATION(a_defragmentation, .visibility = IS_APPLIED, .begin = hold_defragmentation,
          .is_half_done = is_defragmenting, .finish = assert_own_succeeds)

static void compact_all(void)
{
    const struct call *call =
        stage_submit(as_user("root", call_compact(mvcc_revision(machine()->mvcc), true)));
    for (unsigned ticks = 0; call->done == 0 && ticks < 20; ticks++) {
        stage_ticks(1);
    }
    assert_ends(call, STATUS_OK);
}

/* Frees most of the file. */
static void free_pages(void)
{
    put_large_values();
    run_as_root(call_delete_range("large", "largf", false));
    run_as_root(CALL(PUT, put, "{'key':'keyZ','lease':1}"));
    compact_all();
}

static bool is_shrinking(void)
{
    return backend__shrink_commits(machine()->backend);
}

static void hold_shrinking(void)
{
    stall("backend");
    stage.config->backend_shrink_delay_ns = 50 * NS_PER_MS;
    uint64_t pages = backend_page_count(machine()->backend);
    stage_ticks(3);
    for (unsigned commits = 0; backend_page_count(machine()->backend) >= pages; commits++) {
        assert_true(commits < 10);
        run_stalled_jobs();
        stage_ticks(1);
    }
}
OPERATION(shrinking, .prepare = free_pages, .begin = hold_shrinking, .is_half_done = is_shrinking)

/* ---- long reads: each must give what it would have given at its beginning -------------------- */

static const struct call *whole;

static void assert_own_is_unchanged(void)
{
    assert_own_succeeds();
    assert_true(own->request.status == STATUS_STOPPED ||
                slice_eq(own->request.reply, whole->request.reply));
}

static void hold_hash(void)
{
    whole = stage_submit(as_user("root", CALL(HASH, hash, "{}")));
    stall("pool");
    submit_own(CALL(HASH, hash, "{}"));
}
OPERATION(a_hash, .begin = hold_hash, .is_half_done = own_waits, .finish = assert_own_is_unchanged)

static struct server_read paused;

static bool skip_step(struct server *server, struct server_request *request, uint64_t *budget)
{
    *budget = 0;
    return false;
}

static void hold_read(struct call *(*make)(void))
{
    whole = stage_submit(as_user("root", make()));
    own = as_user("root", make());
    own->request.is_serializable = true;
    stage.server->per_turn.reads = 0;
    assert_waits(stage_submit(own));
    stage.server->per_turn.reads = 8;
    loop_turn(stage.world.loop, false);
    stage.server->per_turn.reads = SERVER_READ_UNITS;
    assert_non_null(own->request.read);
    paused = *own->request.read;
    own->request.read->step = skip_step;
}

static void resume_read(void)
{
    if (own_waits()) {
        *own->request.read = paused;
    }
    stage_settle();
    assert_own_is_unchanged();
}

static struct call *sorted_range(void)
{
    return CALL(RANGE, range, "{" ALL ",'sort_target':'VALUE'}");
}

static void hold_range(void)
{
    hold_read(sorted_range);
    run_as_root(CALL(PUT, put, "{'key':'hidB'}")); /* It moves the keys in the index. */
}
OPERATION(a_long_range, .visibility = IS_APPLIED, .begin = hold_range, .is_half_done = own_waits,
          .finish = resume_read)

static struct call *reading_txn(void)
{
    return CALL(TXN_READ, txn,
                "{'compare':[{" ALL ",'target':'VALUE','value':'valu'}],"
                "'success':[{'request_range':{" ALL "}},{'request_range':{'key':'keyZ'}}]}");
}

static void hold_reading_txn(void)
{
    hold_read(reading_txn);
}
OPERATION(a_reading_txn, .begin = hold_reading_txn, .is_half_done = own_waits,
          .finish = resume_read)

static size_t received;

static void receive_until(size_t len)
{
    const struct reply_source *source = &own->request.source;
    for (unsigned turns = 0; received < len; turns++) {
        uint8_t bytes[8192];
        size_t got = 0;
        enum err err = source->fill(source->ctx, bytes, sizeof(bytes), &got);
        assert_true(turns < 1000 && (err == ERR_OK || err == ERR_AGAIN));
        assert_true(slice_starts(slice_skip(whole->request.reply, received), slice_of(bytes, got)));
        received += got;
        loop_turn(stage.world.loop, false);
    }
}

/* The large values come first. A small budget keeps the member from reading ahead to the other keys. */
static void hold_response(void)
{
    static const char everything[] = "{'key':'AA==','range_end':'AA=='}";
    whole = stage_submit(as_user("root", CALL(RANGE, range, everything)));
    struct call *call = CALL(RANGE, range, everything);
    call->request.takes_source = true;
    stage.server->per_turn.sources = 1;
    submit_own(call);
    assert_int_equal(own->request.source.len, whole->request.reply.len);
    received = 0;
    receive_until(1);
    stage.server->per_turn.sources = SERVER_SOURCE_UNITS;
    run_as_root(delete_some());
    compact_all(); /* The response still needs the deleted rows. */
}

static bool is_sending(void)
{
    return !list_empty(&stage.server->requests->sources) && mvcc_is_in_use(machine()->mvcc);
}

static void receive_rest(void)
{
    if (!stage.server->is_stopping) {
        receive_until(whole->request.reply.len);
    }
    own->request.source.close(own->request.source.ctx);
}
OPERATION(a_slow_response, .visibility = IS_APPLIED, .prepare = put_large_values,
          .begin = hold_response, .is_half_done = is_sending, .finish = receive_rest)

/* ---- snapshots ------------------------------------------------------------------------------- */

static void hold_own_snapshot(void)
{
    stall("pool");
    snapshotter_force(stage.server->tasks->snapshotter);
    run_as_root(delete_some());
}

static bool is_saving(void)
{
    return stage_logged("triggering snapshot") > stage_logged("saved snapshot to disk");
}
OPERATION(taking_a_snapshot, .visibility = IS_APPLIED, .begin = hold_own_snapshot,
          .is_half_done = is_saving)

/* All tests share these, which are never freed. */
static struct raft_snapshot *snapshot;
static struct buf database;

/* Runs the member further for its database, and replaces it with a new one. */
static void make_snapshot(void)
{
    if (snapshot != NULL) {
        return;
    }
    run_as_root(delete_some());
    run_as_root(CALL(PUT, put, "{'key':'keya','lease':3}"));
    run_as_root(CALL(LEASE_REVOKE, lease_revoke, "{'ID':2}"));
    run_as_root(call_compact(39, false));
    stage_ticks(5);
    struct machine_document *document = machine_document_new(machine());
    stage_settle();
    struct raft_payload *data = machine_document_end(&document);
    snapshot = raft_snapshot_new(machine()->applied, machine()->applied_term,
                                 &machine()->conf_state, data);
    stage_stop();
    assert_int_equal(
        disk_read_file(stage.disk, "/data/member/snap/db", (size_t)1 << 30, &database, NULL),
        ERR_OK);
    database.len = (size_t)256 << 10; /* The rest is the file's unused reserve. */
    stage_close();
    open_with_state(ANN);
}

static void send_snapshot(void)
{
    struct arena arena;
    arena_init(&arena);
    const char *path = server__received_database(stage.config, snapshot->index, &arena);
    assert_int_equal(disk_write_file(stage.disk, path, buf_slice(&database), NULL), ERR_OK);
    arena_fini(&arena);
    fake.options.hooks.snapshot(stage.server, &(struct raft_message){.type = RAFT_MSG_SNAP,
                                                                     .from = fake.of[ANN].id,
                                                                     .to = fake.of[SELF].id,
                                                                     .term = stage.term,
                                                                     .snapshot = snapshot});
    stage_settle();
}

static void hold_received_snapshot(void)
{
    stall("pool");
    send_snapshot();
}

static bool is_installing(void)
{
    return server__is_installing(stage.server);
}
OPERATION(saving_a_received_snapshot, .visibility = IS_COMMITTED, .roles = AS_FOLLOWER,
          .prepare = make_snapshot, .begin = hold_received_snapshot, .is_half_done = is_installing)

/* Loading has no budget that a test could withhold, so the linker diverts mvcc_load() here. */
static enum { LOADS_ALL, LOADS_HALF, LOADS_NO_MORE } loading;
FALLIBLE real_load(struct mvcc *store, size_t rows_max,
                   struct errbuf *why) __asm__("__real_mvcc_load");
FALLIBLE held_load(struct mvcc *store, size_t rows_max,
                   struct errbuf *why) __asm__("__wrap_mvcc_load");

FALLIBLE held_load(struct mvcc *store, size_t rows_max, struct errbuf *why)
{
    if (loading == LOADS_ALL || stage.server == NULL) {
        return real_load(store, rows_max, why);
    }
    if (loading == LOADS_HALF) {
        assert_int_equal(real_load(store, 45, why), ERR_AGAIN);
        loading = LOADS_NO_MORE;
    }
    return ERR_AGAIN;
}

static void hold_loading(void)
{
    loading = LOADS_HALF;
    send_snapshot();
}

static bool is_loading(void)
{
    return machine()->incoming.mvcc != NULL;
}

static void resume_loading(void)
{
    loading = LOADS_ALL;
    stage_settle();
}
OPERATION(loading_a_received_snapshot, .visibility = IS_COMMITTED, .roles = AS_FOLLOWER,
          .prepare = make_snapshot, .begin = hold_loading, .is_half_done = is_loading,
          .finish = resume_loading)

static void hold_replaced_state(void)
{
    hold_reading_txn();
    send_snapshot();
}

static bool has_replaced_state(void)
{
    return machine_has_replaced_state(machine());
}
OPERATION(a_read_of_a_replaced_state, .visibility = IS_APPLIED, .roles = AS_FOLLOWER,
          .prepare = make_snapshot, .begin = hold_replaced_state,
          .is_half_done = has_replaced_state, .finish = resume_read)

/* ---- leadership ------------------------------------------------------------------------------ */

static void hold_transfer(void)
{
    raft_transfer_leader(node_raft(stage.server->node), fake.of[ANN].id);
    stage_ticks(5); /* The successor never campaigns, so Raft gives up after five more. */
}

static bool is_transferring(void)
{
    return stage_raft().lead_transferee != RAFT_NONE;
}
OPERATION(a_leadership_transfer, .roles = AS_LEADER, .begin = hold_transfer,
          .is_half_done = is_transferring)
