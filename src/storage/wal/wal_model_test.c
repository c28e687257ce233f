/* Random Raft histories in tiny segments, compared with a model: leader changes that replace entries, snapshots of both
 * kinds, purges and restarts. The indexes in the segment names then rise and fall. */
#include "storage/wal/wal_fixture.h"

#include "sim/env/sim.h"
#include "storage/wal/wal_log.h"
#include "storage/wal/wal_release.h"

#define SEGMENT_BYTES 1024
#define STEPS 80
#define BATCH_MAX 30

struct model {
    struct wal_world world;
    struct sim_rng rng;
    struct raft_hard_state state;
    struct wal_position snapshot;
    raft_index last;
    raft_term terms[STEPS * BATCH_MAX + 1]; /* by index */
};

static uint64_t draw(struct model *m, uint64_t bound)
{
    return sim_rng_below(&m->rng, bound);
}

static void save(struct model *m, const struct wal_snapshot *snapshot, size_t count, size_t len)
{
    struct wal_pending pending = {.world = &m->world};
    pending.entries = mem_array(count, sizeof(pending.entries[0]));
    for (size_t i = 0; i < count; i++) {
        struct raft_payload *payload = raft_payload_new(len);
        m->terms[++m->last] = m->state.term;
        memset(payload->bytes, (int)(m->last & 0xff), len);
        pending.entries[i] =
            (struct raft_entry){.index = m->last, .term = m->state.term, .payload = payload};
    }
    pending.write = (struct wal_write){
        .snapshot = snapshot,
        .entries = pending.entries,
        .entry_count = count,
        .has_hard_state = true,
        .hard_state = m->state,
        .must_sync = true,
        .done = wal_pending_done,
    };
    wal_append(m->world.wal, &pending.write);
    wal_world_wait(&m->world, &pending);
}

static void append(struct model *m)
{
    bool is_large = draw(m, 2) == 0;
    save(m, NULL, is_large ? 1 : 1 + draw(m, BATCH_MAX),
         is_large ? 1 + draw(m, 2 * SEGMENT_BYTES) : 1);
}

static void purge(struct model *m)
{
    size_t removed = 0;
    assert_int_equal(wal_purge(m->world.env->disk, m->world.dir, 1, &removed, NULL), ERR_OK);
}

static void record_snapshot(struct model *m, struct wal_position at)
{
    struct wal__segments left;
    save(m, &(struct wal_snapshot){.index = at.index, .term = at.term}, 0, 0);
    wal_release_to(m->world.wal, at.index);
    while (wal_is_releasing(m->world.wal)) {
        loop_turn(m->world.loop, true);
    }
    purge(m);
    m->snapshot = at.index > m->snapshot.index ? at : m->snapshot;
    assert_int_equal(wal__list(m->world.env->disk, m->world.dir, &left, NULL), ERR_OK);
    for (size_t i = 1; i < left.count; i++) {
        assert_true(left.list[i].first >=
                    at.index); /* Otherwise the segments before it are obsolete. */
    }
    wal__segments_fini(&left);
}

/* The leader's snapshot may overtake one that this member is still saving. */
static void receive_snapshot(struct model *m)
{
    const struct wal_position own = {m->state.commit, m->terms[m->state.commit]};
    bool is_saving = own.index > m->snapshot.index;
    m->state.commit += 1 + draw(m, BATCH_MAX);
    m->last = m->state.commit;
    m->terms[m->last] = ++m->state.term;
    record_snapshot(m, (struct wal_position){m->last, m->state.term});
    if (is_saving) {
        record_snapshot(m, own);
    }
}

static bool note_snapshot_index(int64_t type, uint32_t crc, struct slice data, void *ctx)
{
    struct raftpb_wal_snapshot record;
    struct arena arena;
    arena_init(&arena);
    if (type == WAL_RECORD_SNAPSHOT &&
        raftpb_wal_snapshot_decode(&arena, data, &record) == ERR_OK) {
        *(raft_index *)ctx = record.index;
    }
    arena_fini(&arena);
    return true;
}

static void check_contents(const struct model *m, struct wal_contents *contents)
{
    wal_check_entries(contents, m->snapshot.index + 1, m->last - m->snapshot.index);
    for (size_t i = 0; i < contents->entry_count; i++) {
        assert_int_equal(contents->entries[i].term, m->terms[contents->entries[i].index]);
    }
    assert_int_equal(contents->hard_state.commit, m->state.commit);
    wal_contents_fini(contents);
}

static void restart(struct model *m)
{
    struct wal_world *w = &m->world;
    struct wal_contents contents;
    raft_index last_record = 0;
    assert_int_equal(wal_dump(w->env->disk, w->dir, note_snapshot_index, &last_record, NULL),
                     ERR_OK);
    assert_int_equal(last_record,
                     m->snapshot.index); /* Upstream 3.7 starts from the last record. */
    assert_int_equal(wal_read(w->env->disk, w->dir, m->snapshot, &contents, NULL), ERR_OK);
    check_contents(m, &contents);
    wal_world_reopen(w, SEGMENT_BYTES, m->snapshot, &contents);
    check_contents(m, &contents);
    purge(m);
}

/* After a restart, upstream names the next segment after the last entry that it has read, even if a snapshot is newer. */
static void cut_like_upstream(struct model *m)
{
    struct wal *wal = m->world.wal;
    wal->tail.last_index = draw(m, m->last + 1);
    for (uint64_t seq = wal->tail.segment.seq; wal->tail.segment.seq == seq;) {
        save(m, NULL, 0, 0);
    }
}

static void step(struct model *m)
{
    uint64_t kind = draw(m, 10);
    raft_index commit = m->state.commit;
    if (kind < 3) {
        append(m);
    } else if (kind < 5) {
        m->state.term++;
        m->last = commit + draw(m, m->last - commit + 1);
        append(m);
    } else if (kind == 5) {
        m->state.commit += draw(m, m->last - commit + 1);
        save(m, NULL, 0, 0);
    } else if (kind == 6 && commit > m->snapshot.index) {
        record_snapshot(m, (struct wal_position){commit, m->terms[commit]});
    } else if (kind == 7) {
        receive_snapshot(m);
    } else {
        restart(m);
        if (m->last == m->snapshot.index) {
            cut_like_upstream(m);
        }
    }
}

TEST(wal_model, every_history_opens_and_keeps_only_the_segments_that_it_needs)
{
    for (uint64_t seed = 1; seed <= test_number("SEEDS", 20); seed++) {
        char dir[] = "/wal";
        struct disk *disk = sim_disk_new();
        struct model m = {.world = {.env = sim_env_new(seed, disk), .dir = dir}, .state.term = 1};
        m.world.loop = loop_new(m.world.env);
        sim_rng_init(&m.rng, seed);
        wal_world_open_new(&m.world, SEGMENT_BYTES);
        for (unsigned i = 0; i < STEPS; i++) {
            step(&m);
        }
        restart(&m);
        wal_close(&m.world.wal);
        loop_free(&m.world.loop);
        sim_env_free(&m.world.env);
        sim_disk_free(&disk);
    }
}
