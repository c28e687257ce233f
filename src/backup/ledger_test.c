#include "backup/ledger.h"

#include "sim/env/sim.h"

#include "unit.h"

static bool is_valid(const struct backup_folder *folder)
{
    struct ledger ledger;
    bool is_read = ledger_read(folder, &ledger);
    ledger_fini(&ledger);
    return is_read;
}

TEST(backup_ledger, one_that_is_corrupt_or_cannot_follow_the_horizon_is_not_used)
{
    struct disk *disk = sim_disk_new();
    struct backup_folder folder;
    struct ledger ledger = {.notices = NEW(struct ledger_notice), .count = 1};
    assert_int_equal(backup_folder_open(disk, ".", &folder, NULL), ERR_OK);
    assert_int_equal(ledger_write(&ledger, &folder, NULL), ERR_OK);
    for (unsigned byte = 0; byte < 64; byte++) {
        assert_true(sim_disk_flip(disk, LEDGER_NAME, byte, byte % 8));
        assert_false(is_valid(&folder));
        assert_true(sim_disk_flip(disk, LEDGER_NAME, byte, byte % 8));
        assert_true(is_valid(&folder));
    }
    sim_disk_fail(disk, SIM_OP_WRITE, NULL, 1, 1, ERR_NOSPACE);
    assert_int_equal(ledger_move_horizon(&ledger, &folder, 1, 5, NULL), ERR_OK);
    assert_false(disk_exists(disk, LEDGER_NAME));
    assert_int_equal(ledger_write(&ledger, &folder, NULL), ERR_OK);
    assert_true(is_valid(&folder));
    ledger_fini(&ledger);
    backup_folder_fini(&folder);
    sim_disk_free(&disk);
}
