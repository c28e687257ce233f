/* Checks a span (consecutive restorable revisions) one period at a time. For each period:
 *
 *   1. Each change must follow from the previous version of its key.
 *   2. Replaying the changes must give the same live keys as the next snapshot, if there is one. */
#include "programs/etcdctl/backup/backup_splice.h"

#include "backup/rows.h"

/* A period consists of the changes after one snapshot. */
struct period {
    const struct backup_file *snapshot;
    const struct backup_file
        *next;    /* the snapshot that ends the period; NULL for the last period */
    int64_t last; /* the period's last revision */
    uint64_t seed;
    bool has_checksum; /* last period only: its final change file has a history checksum */
};

/* Runs steps 1 and 2. For the last period, which has no next snapshot, it sets has_checksum instead of step 2. */
static FALLIBLE check_period_files(struct backup_folder *folder, struct period *period,
                                   struct errbuf *why)
{
    struct backup_chain chain;
    struct changefile_record end;
    uint64_t replayed_sum = 0;
    uint64_t snapshot_sum = 0;
    backup_chain_from(folder, period->snapshot->last, period->last, &chain);
    if (chain.last < period->last) {
        return errf(why, ERR_NOT_FOUND,
                    "%s: the change files that follow the snapshot %s are no longer in the backup",
                    folder->path, period->snapshot->name);
    }
    struct backup_rows rows = {.disk = folder->disk,
                               .database = backup_folder_path(folder, period->snapshot),
                               .folder = folder,
                               .chain = &chain,
                               .seed = period->seed};
    TRY(backup_rows_check_versions(&rows, period->last, why));
    if (period->next == NULL) {
        const char *path = backup_folder_path(folder, chain.changes[chain.count - 1]);
        TRY(changefile_read_end(folder->disk, path, &end, why));
        period->has_checksum = end.checksum != 0;
        return ERR_OK;
    }
    TRY(backup_rows_sum_live(&rows, period->last, &replayed_sum, why));
    /* Now sum the next snapshot alone, without change files. */
    rows.database = backup_folder_path(folder, period->next);
    rows.folder = NULL;
    TRY(backup_rows_sum_live(&rows, period->last, &snapshot_sum, why));
    return replayed_sum == snapshot_sum
               ? ERR_OK
               : errf(why, ERR_CORRUPT,
                      "%s: the backup is inconsistent: this snapshot does not match "
                      "the incremental files before it",
                      rows.database);
}

/* Lists the directory again and checks a period, and retries if a file has vanished. A running service merges files
 * more often than a large backup can be read. */
static FALLIBLE check_period_with_retry(const struct backup_folder *folder, struct period *period,
                                        struct errbuf *why)
{
    struct backup_folder fresh_listing;
    enum err err = ERR_NOT_FOUND;
    for (int i = 0; i < BACKUP_READ_TRIES && err == ERR_NOT_FOUND; i++) {
        TRY(backup_folder_open(folder->disk, folder->path, &fresh_listing, why));
        backup_folder_select(&fresh_listing, folder->timeline);
        err = check_period_files(&fresh_listing, period, why);
        backup_folder_fini(&fresh_listing);
    }
    return err;
}

FALLIBLE backup_check_splices(const struct backup_folder *folder, const struct backup_span *span,
                              uint64_t seed, int64_t *proven_out, struct errbuf *why)
{
    struct period period = {.snapshot = span->first, .seed = seed};
    for (const struct backup_file *file = span->first + 1; file < folder->files + folder->count;
         file++) {
        if (file->is_snapshot && file->last <= span->last) {
            period.next = file;
            period.last = file->last;
            TRY(check_period_with_retry(folder, &period, why));
            period.snapshot = file;
        }
    }
    period.next = NULL;
    period.last = span->last;
    if (period.snapshot->last < span->last) {
        TRY(check_period_with_retry(folder, &period, why));
    }
    /* A history checksum proves the whole span: a service that writes checksums verifies the earlier files before it
     * continues them. Otherwise the proof ends at the last snapshot. */
    *proven_out = period.has_checksum ? span->last : period.snapshot->last;
    return ERR_OK;
}
