#include "storage/side_file.h"

#include "sim/env/sim.h"
#include "unit.h"

/* Returns true if the replacement needs fewer than `failing` operations. */
static bool replace_with_failure(enum side_file which, uint64_t failing)
{
    struct disk *disk = sim_disk_new();
    struct buf text = {0};
    assert_int_equal(disk_mkdir(disk, "/member", 0700, NULL), ERR_OK);
    assert_int_equal(side_file_write(disk, "/member", which, SLICE("old"), NULL), ERR_OK);
    assert_int_equal(disk_sync_dir(disk, "/member", NULL), ERR_OK);
    assert_int_equal(disk_sync_dir(disk, "/", NULL), ERR_OK);
    sim_disk_fail(disk, SIM_OPS_CHANGING, "member", failing, 1, ERR_IO);
    bool is_written = side_file_write(disk, "/member", which, SLICE("newer"), NULL) == ERR_OK;
    sim_disk_crash(disk, SIM_CRASH_LOSE, 0);
    assert_int_equal(side_file_read(disk, "/member", which, 16, &text, NULL), ERR_OK);
    bool is_cache =
        which == SIDE_FILE_INDEX || which == SIDE_FILE_SCRUB || which == SIDE_FILE_TIMES;
    assert_string_equal(buf_cstr(&text), is_written && !is_cache ? "newer" : "old");
    buf_fini(&text);
    sim_disk_free(&disk);
    return is_written;
}

TEST(side_file, a_replacement_is_atomic_and_that_of_safety_state_is_durable)
{
    for (unsigned which = 0; which < SIDE_FILE_COUNT; which++) {
        uint64_t failing = 1;
        while (!replace_with_failure((enum side_file)which, failing)) {
            failing++;
        }
        assert_true(failing > 3);
    }
}
