/* Format: the line "<member ID> <cluster ID> founder|joiner", with hexadecimal IDs, and then one line for each
 * member, with its JSON row (state/membership/member.h). */
#include "bootstrap/join_record.h"

#include "base/mem.h"
#include "state/membership/member.h"
#include "storage/side_file.h"
#include "storage/wal/wal.h"

#include <inttypes.h>

#define RECORD_LEN_MAX ((size_t)1 << 20)

static FALLIBLE parse_record(struct slice text, struct joined *record)
{
    struct slice line;
    struct slice word;
    text = slice_split(text, '\n', &line);
    line = slice_split(line, ' ', &word);
    TRY(slice_hex_to_u64(word, &record->member_id));
    line = slice_split(line, ' ', &word);
    TRY(slice_hex_to_u64(word, &record->cluster_id));
    record->is_initial_member = slice_eq_str(line, "founder");
    record->is_recorded = true;
    record->members = member_set_new(record->cluster_id);
    while (text.len > 0) {
        struct member member = {0};
        struct errbuf why;
        text = slice_split(text, '\n', &line);
        TRY(member_decode_row(line, &member, &why));
        enum err err = member_set_add(record->members, &member);
        member_fini(&member);
        TRY(err);
    }
    return member_set_find(record->members, record->member_id) != NULL ? ERR_OK : ERR_CORRUPT;
}

FALLIBLE join_record_load(const struct config *config, struct disk *disk, struct joined *out,
                          struct errbuf *why)
{
    char *path = side_file_path(config_wal_dir(config), SIDE_FILE_JOIN);
    struct buf text = {0};
    struct joined record = {0};
    enum err err = ERR_OK;
    if (disk_exists(disk, path)) {
        err = disk_read_file(disk, path, RECORD_LEN_MAX, &text, why);
        if (err == ERR_OK && parse_record(buf_slice(&text), &record) != ERR_OK) {
            member_set_free(&record.members);
            err = errf(why, ERR_CORRUPT,
                       "the --join state file %s is corrupt; delete it and restart this member",
                       path);
        }
    }
    if (err == ERR_OK) {
        *out = record;
    }
    buf_fini(&text);
    mem_free(path);
    return err;
}

FALLIBLE join_record_save(const struct config *config, struct disk *disk,
                          const struct joined *record, struct errbuf *why)
{
    const char *dir = config_wal_dir(config);
    struct buf text = {0};
    TRY(wal_create_dir(disk, dir, why));
    buf_printf(&text, "%" PRIx64 " %" PRIx64 " %s\n", record->member_id, record->cluster_id,
               record->is_initial_member ? "founder" : "joiner");
    for (size_t i = 0; i < member_set_count(record->members); i++) {
        member_encode_row(member_set_at(record->members, i), &text);
        buf_append_byte(&text, '\n');
    }
    enum err err = side_file_write(disk, dir, SIDE_FILE_JOIN, buf_slice(&text), why);
    buf_fini(&text);
    return err;
}

FALLIBLE join_record_remove(const struct config *config, struct disk *disk, struct errbuf *why)
{
    return side_file_remove(disk, config_wal_dir(config), SIDE_FILE_JOIN, why);
}
