/* Any bytes as the status file of a backup directory, and as the name of one of its files.
 *
 * Properties: a status that can be read is written in a form that reads back to the same status; a name that parses
 * describes the same file after it was written and parsed again. */
#include "backup/status.h"

#include "sim/env/sim.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns false if `text` is rejected. */
static bool rewrite(struct slice text, struct buf *out)
{
    struct disk *disk = sim_disk_new();
    struct backup_status status;
    struct arena arena;
    struct errbuf why = {""};
    arena_init(&arena);
    ASSERT(disk_write_file(disk, "/" BACKUP_STATUS_NAME, text, NULL) == ERR_OK);
    bool is_valid = backup_status_read(disk, "", &arena, &status, &why) == ERR_OK;
    ASSERT(is_valid || why.text[0] != 0);
    if (is_valid) {
        backup_status_write(&status, out);
        backup_status_fini(&status);
    }
    arena_fini(&arena);
    sim_disk_free(&disk);
    return is_valid;
}

static void check_name(struct slice input)
{
    struct buf name = {0};
    struct backup_file file = {0};
    struct backup_file again = {0};
    buf_append_slice(&name, input);
    if (backup_file_parse(buf_cstr(&name), &file)) {
        buf_reset(&name);
        backup_file_name(&file, &name);
        ASSERT(backup_file_parse(buf_cstr(&name), &again));
        ASSERT(backup_file_is_same(&file, &again));
    }
    buf_fini(&name);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf first = {0};
    struct buf second = {0};
    check_name(slice_of(data, size));
    if (rewrite(slice_of(data, size), &first)) {
        ASSERT(rewrite(buf_slice(&first), &second));
        ASSERT(slice_eq(buf_slice(&first), buf_slice(&second)));
    }
    buf_fini(&first);
    buf_fini(&second);
    return 0;
}
