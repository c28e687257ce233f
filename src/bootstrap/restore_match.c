#include "bootstrap/restore_match.h"

#include "base/digest.h"

#include <inttypes.h>

/* Returns the last 8 bytes of a snapshot file, which ends with its SHA-256, or 0 if they cannot be read. A pipe has
 * no size, and is not opened. Reporting an unreadable source is left to the host that restores. */
static uint64_t read_snapshot_hash(struct disk *disk, const char *path)
{
    struct file_info info;
    struct file *file = NULL;
    uint8_t end[8] = {0};
    bool is_read = disk_stat(disk, path, &info, NULL) == ERR_OK && !info.is_dir &&
                   info.size >= sizeof(end) &&
                   disk_open(disk, path, FILE_READ, &file, NULL) == ERR_OK &&
                   file_pread_all(file, end, sizeof(end), info.size - sizeof(end), NULL) == ERR_OK;
    file_close(&file);
    return is_read ? get_be64(end) : 0;
}

/* Adds the hash of a backup file's name to the sum at `ctx`. The names identify the contents, because they state the
 * timelines and revisions of the snapshots (.db) and change files (.gz). */
static void hash_backup_file_name(const char *name, void *ctx)
{
    const char *end = strrchr(name, '.');
    if (end != NULL && (strcmp(end, ".db") == 0 || strcmp(end, ".gz") == 0)) {
        *(uint64_t *)ctx += hash64(0, slice_str(name));
    }
}

void restore_match_describe(const struct config *config, struct disk *disk, struct arena *arena,
                            Etcdcpb__PollResponse *out)
{
    if (config->restore_from[0] == 0) {
        return;
    }
    out->restore_from = arena_printf(arena, "%s", config->restore_from);
    /* The source is a backup directory if it can be listed, and otherwise a snapshot file. */
    if (disk_list(disk, config->restore_from, hash_backup_file_name, &out->restore_hash, NULL) !=
        ERR_OK) {
        out->restore_hash = read_snapshot_hash(disk, config->restore_from);
    }
    out->restore_point = arena_printf(
        arena, "--restore-to-revision=%" PRIu64 " --restore-to-time='%s' --restore-timeline='%s'",
        config->restore_to_revision, config->restore_to_time, config->restore_timeline);
}

FALLIBLE restore_match_check(const Etcdcpb__PollResponse *own, const Etcdcpb__PollResponse *other,
                             const char *endpoint, struct errbuf *why)
{
    bool has_hashes = own->restore_hash != 0 && other->restore_hash != 0;
    if (other->restore_from[0] == 0) {
        return ERR_OK;
    }
    if (has_hashes ? own->restore_hash != other->restore_hash
                   : strcmp(own->restore_from, other->restore_from) != 0) {
        return errf(why, ERR_AGAIN,
                    "the hosts disagree on --restore-from: %s has %s, and this host has %s%s",
                    endpoint, other->restore_from, own->restore_from,
                    has_hashes ? ", with other contents" : "");
    }
    if (strcmp(own->restore_point, other->restore_point) != 0) {
        return errf(why, ERR_AGAIN,
                    "the hosts disagree on the point to restore: %s has %s, and this host has %s",
                    endpoint, other->restore_point, own->restore_point);
    }
    return ERR_OK;
}
