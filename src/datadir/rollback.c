#include "datadir/rollback.h"

#include "base/mem.h"
#include "datadir/wal_summary.h"
#include "storage/side_file.h"

#include <inttypes.h>

#define MARK_LEN_MAX 1024
#define BINDING_FORMAT "WAL %08" PRIx32 " %08" PRIx32
#define ENTRY_FORMAT "entry %016" PRIx64 " %016" PRIx64

static const enum side_file marks[] = {SIDE_FILE_DIVERGED, SIDE_FILE_ROLLED_BACK};

struct wal_identity {
    bool exists;
    uint32_t crc; /* of the last entry; 0 without one */
    bool is_newly_restored;
};

static FALLIBLE identify_wal(const struct config *config, struct disk *disk,
                             struct wal_identity *out, struct errbuf *why)
{
    struct wal_summary summary = {0};
    struct wal_position *snapshots = NULL;
    size_t count = 0;
    bool exists = false;
    enum err err = wal_exists(disk, config_wal_dir(config), &exists, why);
    if (err == ERR_OK && exists) {
        err = wal_scan(disk, config_wal_dir(config), wal_summary_add, &summary, &snapshots, &count,
                       why);
    }
    out->exists = exists;
    out->crc = summary.last_entry_crc;
    out->is_newly_restored = summary.restored_at != 0 &&
                             summary.last_entry == summary.restored_at &&
                             summary.hard_state.commit == summary.restored_at;
    mem_free(snapshots);
    wal_summary_fini(&summary);
    return err;
}

FALLIBLE rollback_mark(const struct config *config, struct disk *disk,
                       const struct rollback_mark *mark, bool binds_to_wal, struct errbuf *why)
{
    struct wal_identity wal = {0};
    struct buf text = {0};
    ASSERT(mark->file == SIDE_FILE_DIVERGED || mark->file == SIDE_FILE_ROLLED_BACK);
    TRY(binds_to_wal ? identify_wal(config, disk, &wal, why) : ERR_OK);
    buf_append_str(&text, mark->evidence);
    if (binds_to_wal && mark->lost_index != 0) {
        buf_printf(&text, "\t" ENTRY_FORMAT, mark->lost_index, ~mark->lost_index);
    }
    if (binds_to_wal) {
        buf_printf(&text, "\n" BINDING_FORMAT, wal.crc, ~wal.crc);
    }
    enum err err =
        side_file_write(disk, config_member_dir(config), mark->file, buf_slice(&text), why);
    buf_fini(&text);
    return err;
}

/* Parses "WORD NUMBER COMPLEMENT" in hexadecimal. The complement exposes a corrupt number, which could otherwise
 * make the mark seem outdated. */
static bool parse_checked_number(struct slice line, uint64_t all_bits, uint64_t *out)
{
    struct slice word;
    uint64_t complement = 0;
    line = slice_split(line, ' ', &word);
    line = slice_split(line, ' ', &word);
    return slice_hex_to_u64(word, out) == ERR_OK && slice_hex_to_u64(line, &complement) == ERR_OK &&
           (*out ^ complement) == all_bits;
}

static bool is_marked(const struct config *config, struct disk *disk, enum side_file mark)
{
    char *path = side_file_path(config_member_dir(config), mark);
    bool exists = disk_exists(disk, path);
    mem_free(path);
    return exists;
}

/* Returns true if the mark exists and still applies, and reads its evidence and lost index. An unreadable mark
 * counts as unbound. If the WAL cannot be read, the mark applies. */
static bool mark_applies(const struct config *config, struct disk *disk, enum side_file mark,
                         struct errbuf *evidence, raft_index *lost_index_out)
{
    struct wal_identity wal;
    struct buf text = {0};
    struct errbuf why;
    uint64_t crc = 0;
    bool is_bound = false;
    if (!is_marked(config, disk, mark)) {
        return false;
    }
    if (side_file_read(disk, config_member_dir(config), mark, MARK_LEN_MAX, &text, evidence) ==
        ERR_OK) {
        struct slice line;
        raft_index index = 0;
        struct slice binding = slice_split(slice_str(buf_cstr(&text)), '\n', &line);
        struct slice entry = slice_split(line, '\t', &line);
        errf(evidence, ERR_OK, "%.*s", (int)line.len, (const char *)line.data);
        is_bound = parse_checked_number(binding, UINT32_MAX, &crc);
        *lost_index_out = is_bound && parse_checked_number(entry, UINT64_MAX, &index) ? index : 0;
    }
    buf_fini(&text);
    return identify_wal(config, disk, &wal, &why) != ERR_OK ||
           (is_bound ? wal.exists && wal.crc == crc : !wal.is_newly_restored);
}

/* The evidence comes last, because a long path can push the end out of `why`. */
enum err rollback_explain(const struct config *config, enum side_file mark, const char *evidence,
                          struct errbuf *why)
{
    if (mark == SIDE_FILE_DIVERGED) {
        return errf(
            why, ERR_CORRUPT,
            "this member's data has diverged from the cluster after a restore or a disk "
            "rollback. Back up %s, which may hold the only copy "
            "of acknowledged writes. Then replace this member, or use `etcdutl recover` "
            "to discard the cluster's data. If the cluster is back on this member's history, "
            "delete member/diverged to lift the mark (%s)",
            config->data_dir, evidence);
    }
    return errf(
        why, ERR_CORRUPT,
        "the data directory %s was rolled back or has lost acknowledged writes; move it "
        "aside and replace the member. If it is the last copy, use `etcdutl recover`. If "
        "all members were reverted or restored, delete member/rolled-back to lift the mark (%s)",
        config->data_dir, evidence);
}

FALLIBLE rollback_check(const struct config *config, struct disk *disk, raft_index *lost_index_out,
                        struct errbuf *why)
{
    struct errbuf evidence;
    for (size_t i = 0; i < ARRAY_LEN(marks); i++) {
        raft_index lost_index = 0;
        if (!mark_applies(config, disk, marks[i], &evidence, &lost_index)) {
            continue;
        }
        if (marks[i] == SIDE_FILE_DIVERGED || lost_index == 0 || lost_index_out == NULL) {
            return rollback_explain(config, marks[i], evidence.text, why);
        }
        *lost_index_out = lost_index;
    }
    return ERR_OK;
}

FALLIBLE rollback_clear(const struct config *config, struct disk *disk, struct errbuf *why)
{
    struct log log = config_log(config);
    for (size_t i = 0; i < ARRAY_LEN(marks); i++) {
        if (is_marked(config, disk, marks[i])) {
            LOG_WARN(&log,
                     config->force_new_cluster
                         ? "continuing with --force-new-cluster, although the data directory is "
                           "marked; acknowledged writes that only other members have are lost"
                         : "removing a marker file that no longer applies",
                     log_str("data-dir", config->data_dir),
                     log_str("mark", side_file_name(marks[i])));
            TRY(side_file_remove(disk, config_member_dir(config), marks[i], why));
        }
    }
    return ERR_OK;
}
