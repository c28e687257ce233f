/* The cost of a compaction follows the rows that it removes. */
#include "base/work.h"
#include "state/mvcc/mvcc_check_fixture.h"
#include "state/mvcc/mvcc_fixture.h"
#include "state/mvcc/mvcc_priv.h"

#include <stdio.h>

struct compaction_cost {
    uint64_t work; /* on all threads */
    uint64_t jobs;
    uint64_t rounds;
};

static void settle_counting(struct fixture *f, struct compaction_cost *cost)
{
    while (manual_run(&f->manual)) {
        cost->jobs += manual_finish(&f->manual);
    }
}

static struct compaction_cost compact_counting(struct fixture *f)
{
    struct compaction_cost cost = {0};
    backend_force_commit(f->backend, mem_free, NULL);
    manual_settle(&f->manual);
    uint64_t mark = work_done();
    assert_int_equal(mvcc_compact(f->store, mvcc_revision(f->store)), ERR_OK);
    for (bool was_removing = false; mvcc_compact_step(f->store) >= 0;) {
        cost.rounds += f->store->is_removing && !was_removing;
        was_removing = f->store->is_removing;
        settle_counting(f, &cost);
    }
    backend_force_commit(f->backend, mem_free, NULL);
    settle_counting(f, &cost);
    cost.work = work_done() - mark;
    return cost;
}

static struct compaction_cost compact_deleted_keys(struct fixture *f, unsigned count)
{
    struct key_range all = key_range_of(SLICE("k"), SLICE("l"));
    begin(f);
    for (unsigned i = 0; i < count; i++) {
        char key[16];
        snprintf(key, sizeof(key), "k%08u", i);
        mvcc_put(f->store, slice_str(key), SLICE("v"), 0);
    }
    end(f);
    begin(f);
    assert_int_equal(mvcc_delete(f->store, &all), count);
    end(f);
    put(f, "z", "so that the tombstones are removed too");
    return compact_counting(f);
}

/* From 64 MiB on, the pages of removed rows are fetched ahead of the commit. */
TEST(mvcc_compact, a_row_costs_no_more_in_a_large_file)
{
    enum { KEYS = 1500, MIB = 1 << 20 };
    struct fixture f;
    uint8_t *value = mem_zalloc(MIB);
    setup(&f);
    struct compaction_cost small = compact_deleted_keys(&f, KEYS);
    for (uint8_t key = 0; key < 66; key++) {
        begin(&f);
        mvcc_put(f.store, slice_of(&key, 1), slice_of(value, MIB), 0);
        end(&f);
        manual_settle(&f.manual);
    }
    struct compaction_cost large = compact_deleted_keys(&f, KEYS);
    assert_in_range(large.jobs, 1, small.jobs + 1);
    assert_in_range(large.work, 1, small.work + small.work / 5);
    teardown(&f);
    mem_free(value);
}

/* A round rewrites every page if the order of keys is not that of their revisions. Only builds with SLOW_CHECKS have
 * several rounds at this size. */
TEST(mvcc_compact, the_number_of_rounds_does_not_grow_with_the_rows)
{
    struct fixture f;
    setup(&f);
    assert_in_range(compact_deleted_keys(&f, 1500).rounds, 1, 4);
    teardown(&f);
}
