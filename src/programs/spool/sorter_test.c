#include "programs/spool/sorter.h"

#include "sim/env/sim.h"
#include "unit.h"

#include <stdio.h>

struct fixture {
    struct disk *disk;
    struct spool_options options;
    struct sorter *sorter;
};

static void fixture_init(struct fixture *f, size_t memory_max)
{
    f->disk = sim_disk_new();
    assert_int_equal(disk_mkdir(f->disk, "/tmp", 0700, NULL), ERR_OK);
    f->options = (struct spool_options){
        .env = sim_env_new(1, f->disk), .dir = "/tmp", .memory_max = memory_max};
    f->sorter = sorter_new(&f->options);
}

static void fixture_fini(struct fixture *f)
{
    sorter_free(&f->sorter);
    sim_env_free(&f->options.env);
    sim_disk_free(&f->disk);
}

/* The entry is a function of its number, and many numbers share a key. */
static struct spool_entry make_entry(int64_t number, char key[static 16])
{
    static const uint8_t filler[200];
    snprintf(key, 16, "%d", (int)(number * 7919 % 503));
    return (struct spool_entry){
        .key = slice_str(key), .value = slice_of(filler, (size_t)(number % 200)), .number = number};
}

static enum err add_all(struct sorter *sorter, int64_t count, struct errbuf *why)
{
    for (int64_t i = 0; i < count; i++) {
        char key[16];
        struct spool_entry entry = make_entry(i, key);
        TRY(sorter_add(sorter, &entry, why));
    }
    return sorter_finish(sorter, why);
}

static void count_name(const char *name, void *ctx)
{
    (void)name;
    (*(int *)ctx)++;
}

TEST(sorter, sorts_stably_in_memory_and_in_several_passes_without_a_visible_file)
{
    /* With a limit of 1 each entry is a run, which takes three merge passes. */
    static const size_t limits[] = {1, 1000, 100000, 1 << 20};
    for (size_t i = 0; i < ARRAY_LEN(limits); i++) {
        struct fixture f;
        struct spool_entry entry;
        char previous_key[16] = "";
        int64_t previous = -1;
        int count = 0;
        int names = 0;
        fixture_init(&f, limits[i]);
        assert_int_equal(add_all(f.sorter, 3000, NULL), ERR_OK);
        assert_int_equal(disk_list(f.disk, "/tmp", count_name, &names, NULL), ERR_OK);
        assert_int_equal(names, 0);
        for (; sorter_next(f.sorter, &entry, NULL) == ERR_OK; count++) {
            int order = slice_cmp(slice_str(previous_key), entry.key);
            assert_true(order < 0 || (order == 0 && previous < entry.number));
            struct spool_entry expected = make_entry(entry.number, previous_key);
            assert_true(slice_eq(entry.key, expected.key));
            assert_true(slice_eq(entry.value, expected.value));
            previous = entry.number;
        }
        assert_int_equal(count, 3000);
        fixture_fini(&f);
    }
}

TEST(sorter, reports_a_full_disk)
{
    struct fixture f;
    struct errbuf why;
    fixture_init(&f, 1000);
    sim_disk_set_capacity(f.disk, 50000);
    assert_int_equal(add_all(f.sorter, 3000, &why), ERR_NOSPACE);
    assert_non_null(strstr(why.text, "/tmp/etcdctl-"));
    fixture_fini(&f);
}
