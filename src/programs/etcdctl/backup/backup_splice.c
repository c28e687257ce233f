#include "programs/etcdctl/backup/backup_splice.h"

#include "backup/rows.h"

/* A period consists of the changes after one snapshot. */
struct period {
    const struct backup_file *snapshot;
    const struct backup_file
        *next; /* the snapshot that ends the period; NULL for the last period */
    int64_t last;
    uint64_t seed;
    bool has_checksum; /* The last period ends with a file that has a history checksum. */
};

static FALLIBLE check_listed(struct backup_folder *folder, struct period *period,
                             struct errbuf *why)
{
    struct backup_chain chain;
    struct changefile_record end;
    uint64_t replayed = 0;
    uint64_t taken = 0;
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
    TRY(backup_rows_sum_live(&rows, period->last, &replayed, why));
    rows.database = backup_folder_path(folder, period->next);
    rows.folder = NULL;
    TRY(backup_rows_sum_live(&rows, period->last, &taken, why));
    return replayed == taken ? ERR_OK
                             : errf(why, ERR_CORRUPT,
                                    "%s: the backup is inconsistent: this snapshot does not match "
                                    "the incremental files before it",
                                    rows.database);
}

/* A running service merges files more often than a large backup can be read, so each period gets its own listing. */
static FALLIBLE check_period(const struct backup_folder *folder, struct period *period,
                             struct errbuf *why)
{
    struct backup_folder listed;
    enum err err = ERR_NOT_FOUND;
    for (int i = 0; i < BACKUP_READ_TRIES && err == ERR_NOT_FOUND; i++) {
        TRY(backup_folder_open(folder->disk, folder->path, &listed, why));
        backup_folder_select(&listed, folder->timeline);
        err = check_listed(&listed, period, why);
        backup_folder_fini(&listed);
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
            TRY(check_period(folder, &period, why));
            period.snapshot = file;
        }
    }
    period.next = NULL;
    period.last = span->last;
    if (period.snapshot->last < span->last) {
        TRY(check_period(folder, &period, why));
    }
    /* A service that writes history checksums has proven the earlier files before it continued them. */
    *proven_out = period.has_checksum ? span->last : period.snapshot->last;
    return ERR_OK;
}
