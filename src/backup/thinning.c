#include "backup/thinning.h"

#include "backup/gzip/database.h"
#include "backup/retention.h"
#include "backup/snapshot.h"
#include "backup/store.h"
#include "base/digest.h"

#define DAY_MS INT64_C(86400000)
/* Today and the seven days before it, so a point from before an incident lasts for a week. */
#define SAFE_DAYS 8
/* A clock jump ends a day early. So up to this many days that are not followed by the next date are protected in
 * addition to SAFE_DAYS. */
#define CLOCK_JUMP_DAYS 4
/* Deleting a redundant snapshot joins two chains of change files. A chain can only be deleted as a whole, and a
 * restore replays it. So it should take at most 1/CHAIN_TARGET_DIVISOR of the target size, and at most
 * CHAIN_SNAPSHOT_MULTIPLE times the snapshot's size. */
#define CHAIN_TARGET_DIVISOR 8
#define CHAIN_SNAPSHOT_MULTIPLE 4

static bool is_first_of_day(const struct backup_file *snapshot, const struct backup_file *previous)
{
    return previous == NULL || previous->ms / DAY_MS != snapshot->ms / DAY_MS;
}

/* ---- verification ---------------------------------------------------------------------------- */

static enum err hash_item(void *ctx, const struct bolt_item *item)
{
    uint64_t *hash = ctx;
    *hash = hash64(hash64(*hash, item->key), item->value);
    return ERR_OK;
}

/* Hashes the auth buckets. Comparing auth revisions is not enough: after a restore, the same one may stand for other
 * users. */
static FALLIBLE hash_auth(struct disk *disk, const char *path, uint64_t *out, struct errbuf *why)
{
    static const enum backend_bucket buckets[] = {BUCKET_AUTH, BUCKET_AUTH_ROLES,
                                                  BUCKET_AUTH_USERS};
    struct backup_database database;
    enum err err = ERR_OK;
    TRY(backup_database_open(disk, path, &database, why));
    for (size_t i = 0; i < ARRAY_LEN(buckets) && err == ERR_OK; i++) {
        err = backup_database_scan(&database, buckets[i], hash_item, out, why);
    }
    backup_database_close(&database);
    return err;
}

static FALLIBLE check_snapshot(struct backup_folder *folder, const struct backup_file *snapshot,
                               struct errbuf *why)
{
    enum err err =
        backup_snapshot_check(folder->disk, backup_folder_path(folder, snapshot), NULL, why);
    folder->unreadable = err == ERR_CORRUPT ? snapshot : NULL;
    return err;
}

/* Verifies the timeline's newest snapshot if it is the only one after `file`. Deleting `file` then removes the last
 * fallback of a restore. */
static FALLIBLE verify_last_snapshot(struct backup_folder *folder, const struct backup_file *file,
                                     struct errbuf *why)
{
    size_t later = 0;
    backup_folder_select(folder, file->timeline);
    for (const struct backup_file *other = file + 1; other < folder->files + folder->count;
         other++) {
        later += other->is_snapshot && other->last >= file->last;
    }
    return later == 1 ? check_snapshot(folder, backup_folder_newest_snapshot(folder), why) : ERR_OK;
}

/* Verifies the daily point if `hourly`, which is about to be deleted, is the only other snapshot of its day. */
static FALLIBLE verify_daily_point(struct backup_folder *folder, const struct backup_file *hourly,
                                   struct errbuf *why)
{
    const struct backup_file *daily = NULL;
    size_t count = 0;
    for (const struct backup_file *file = folder->all; file < folder->all + folder->all_count;
         file++) {
        if (file->is_snapshot && file->ms / DAY_MS == hourly->ms / DAY_MS && count++ == 0) {
            daily = file;
        }
    }
    return count == 2 ? check_snapshot(folder, daily, why) : ERR_OK;
}

/* A snapshot that may be redundant. */
struct candidate {
    const struct backup_file *snapshot; /* NULL: there is none */
    const struct backup_file *base;     /* the snapshot before it */
    uint64_t chain_bytes;               /* of the changes that would depend on `base` */
};

/* Verifies that the candidate is redundant. Returns ERR_INVALID if only it has its users and roles or records a gap,
 * or else the error of an unreadable file. */
static FALLIBLE verify_redundant(struct backup_folder *folder, struct candidate candidate,
                                 struct errbuf *why)
{
    const char *path = backup_folder_path(folder, candidate.snapshot);
    const char *base_path = backup_folder_path(folder, candidate.base);
    struct backup_chain chain;
    uint64_t auth = 0;
    uint64_t base_auth = 0;
    TRY(hash_auth(folder->disk, path, &auth, why));
    TRY(hash_auth(folder->disk, base_path, &base_auth, why));
    if (auth != base_auth || backup_snapshot_read_label_notes(folder->disk, path).gap_after != 0) {
        return ERR_INVALID;
    }
    backup_folder_select(folder, candidate.base->timeline);
    backup_chain_from(folder, candidate.base->last, candidate.snapshot->last, &chain);
    ASSERT(chain.last >= candidate.snapshot->last);
    for (size_t i = 0; i < chain.count; i++) {
        const char *changes = backup_folder_path(folder, chain.changes[i]);
        struct changefile_record end;
        TRY(changefile_read_end(folder->disk, changes, &end, why));
        if (end.point.revision != chain.changes[i]->last) {
            return errf(why, ERR_CORRUPT, "%s: the file is truncated", changes);
        }
    }
    return check_snapshot(folder, candidate.base, why);
}

/* ---- choosing -------------------------------------------------------------------------------- */

/* Returns true if the candidate may be deleted once it is verified. The limit on the chain's size is waived if the
 * run may delete nothing but redundant snapshots. */
static bool is_eligible(const struct thinning *thinning, struct candidate candidate)
{
    const struct backup_file *snapshot = candidate.snapshot;
    bool is_short = candidate.chain_bytes <= thinning->target / CHAIN_TARGET_DIVISOR &&
                    candidate.chain_bytes / CHAIN_SNAPSHOT_MULTIPLE <= snapshot->size;
    /* Timeline 0 is excluded, because its changes may belong to another history than its snapshots. */
    return snapshot->timeline != 0 && (is_short || !thinning->may_lose_points) &&
           !is_first_of_day(snapshot, candidate.base) &&
           !backup_file_is_same(snapshot, &thinning->uploading) &&
           !uploads_has(&thinning->essential, snapshot);
}

/* Looks for a redundant snapshot by file names alone. The shortest chain wins, which keeps the remaining snapshots
 * evenly spaced. */
static void search_timeline(const struct thinning *thinning, const struct backup_folder *folder,
                            struct candidate *best)
{
    /* A candidate's chain ends at the next snapshot, so it is judged there. The newest snapshot never qualifies. */
    struct candidate pending = {0};
    const struct backup_file *previous = NULL;
    uint64_t bytes = 0;   /* of the changes after `previous` */
    int64_t reached = 0;  /* the revision that they reach without a gap */
    int64_t farthest = 0; /* the highest revision of any file so far */
    for (const struct backup_file *file = folder->files; file < folder->files + folder->count;
         file++) {
        farthest = MAX(file->last, farthest);
        if (!file->is_snapshot) {
            bytes += backup_file_bytes(file);
            reached = file->after <= reached && file->last > reached ? file->last : reached;
            continue;
        }
        pending.chain_bytes += bytes;
        if (pending.snapshot != NULL && pending.chain_bytes < best->chain_bytes &&
            is_eligible(thinning, pending)) {
            *best = pending;
        }
        bool is_reached = previous != NULL && reached >= file->last;
        pending = (struct candidate){
            .snapshot = is_reached ? file : NULL, .base = previous, .chain_bytes = bytes};
        previous = file;
        reached = farthest; /* A change file that begins before a snapshot can end after it. */
        bytes = 0;
    }
}

static struct candidate find_redundant(const struct thinning *thinning,
                                       struct backup_folder *folder)
{
    struct candidate best = {.chain_bytes = UINT64_MAX};
    for (bool has_timeline = backup_folder_select_first(folder); has_timeline;
         has_timeline = backup_folder_select_next(folder)) {
        search_timeline(thinning, folder, &best);
    }
    return best;
}

static bool has_day(const int64_t *days, size_t count, int64_t day)
{
    for (size_t i = 0; i < count; i++) {
        if (days[i] == day) {
            return true;
        }
    }
    return false;
}

/* Returns what the deletion of each file in folder->all would cost. The caller frees the array. */
static enum thinning_loss *rate_files(const struct backup_folder *folder)
{
    const struct backup_file *files = folder->all;
    size_t count = folder->all_count;
    enum thinning_loss *losses = mem_array(count + 1, sizeof(losses[0]));
    bool *may_delete = memset(mem_alloc(count + 1), true, count);
    const struct backup_file *newest = NULL;
    retention_keep_last_states(files, count, may_delete);
    for (size_t i = 0; i < count; i++) {
        losses[i] = LOSS_REVISIONS;
        if (files[i].is_snapshot) {
            losses[i] = is_first_of_day(&files[i], newest) ? LOSS_DAILY : LOSS_HOURLY;
            newest = &files[i];
        }
    }
    /* From the newest file back, forbid the deletion of the daily points of the newest days, of last states, and of
     * the files of a current timeline that has no snapshot yet. */
    int64_t days[SAFE_DAYS + CLOCK_JUMP_DAYS];
    size_t jump_count = 0;
    size_t day_count = 0;
    for (size_t i = count; i-- > 0;) {
        bool is_protected = losses[i] == LOSS_DAILY && day_count < SAFE_DAYS + jump_count;
        /* Count each date once. A clock that jumps back and forth makes a daily point each time, and those must not
         * displace the real days. */
        if (is_protected && !has_day(days, day_count, files[i].ms / DAY_MS)) {
            jump_count += jump_count < CLOCK_JUMP_DAYS && day_count > 0 &&
                          days[day_count - 1] != files[i].ms / DAY_MS + 1;
            days[day_count++] = files[i].ms / DAY_MS;
        }
        bool awaits_snapshot = files[i].timeline == files[count - 1].timeline &&
                               (newest == NULL || newest->timeline != files[i].timeline);
        losses[i] = is_protected || awaits_snapshot || !may_delete[i] ? LOSS_FORBIDDEN : losses[i];
    }
    mem_free(may_delete);
    return losses;
}

const struct backup_file *thinning_next(const struct backup_folder *folder,
                                        enum thinning_loss *loss_out)
{
    enum thinning_loss *losses = rate_files(folder);
    const struct backup_file *cheapest = NULL;
    *loss_out = LOSS_FORBIDDEN;
    for (size_t i = 0; i < folder->all_count; i++) {
        if (losses[i] < *loss_out) {
            *loss_out = losses[i];
            cheapest = &folder->all[i];
        }
    }
    mem_free(losses);
    return cheapest;
}

/* Each daily point gets its own notice period. With a shared one, an incident would delete them all immediately if
 * the alert had already been firing for a single one. */
uint64_t thinning_announce(struct ledger *ledger, const struct backup_folder *folder,
                           uint64_t limit)
{
    enum thinning_loss *losses = rate_files(folder);
    struct ledger_notice *notices = NULL;
    size_t count = 0;
    uint64_t long_term_bytes = 0;
    for (size_t i = 0; i < folder->all_count; i++) {
        long_term_bytes += losses[i] >= LOSS_DAILY ? backup_file_bytes(&folder->all[i]) : 0;
    }
    uint64_t rest = long_term_bytes;
    for (size_t i = 0; i < folder->all_count && rest > limit; i++) {
        if (losses[i] == LOSS_DAILY) {
            const struct ledger_notice *known = ledger_find(ledger, &folder->all[i]);
            struct ledger_notice notice = {.snapshot = folder->all[i], .left_ms = LEDGER_NOTICE_MS};
            notice.snapshot.name = NULL;
            notices = notices != NULL ? notices : mem_array(folder->all_count, sizeof(notice));
            notices[count++] = known != NULL ? *known : notice;
            rest -= backup_file_bytes(&folder->all[i]);
        }
    }
    mem_free(ledger->notices);
    ledger->notices = notices;
    ledger->count = count;
    mem_free(losses);
    return long_term_bytes;
}

/* ---- deleting -------------------------------------------------------------------------------- */

static FALLIBLE delete_file(struct backup_folder *folder, const struct backup_file *file,
                            struct errbuf *why)
{
    TRY(backup_delete(folder->disk, backup_folder_path(folder, file), why));
    bool *to_delete = mem_array(folder->all_count, sizeof(to_delete[0]));
    to_delete[file - folder->all] = true;
    backup_folder_forget(folder, to_delete);
    mem_free(to_delete);
    return ERR_OK;
}

static FALLIBLE delete_redundant(struct thinning *thinning, struct backup_folder *folder,
                                 struct candidate candidate, struct errbuf *why)
{
    enum err err = verify_redundant(folder, candidate, why);
    if (err != ERR_OK) {
        /* An unreadable file is reported once, and the next run continues with another snapshot. */
        uploads_add(&thinning->essential, candidate.snapshot);
        return err == ERR_INVALID ? ERR_OK : err;
    }
    TRY(delete_file(folder, candidate.snapshot, why));
    thinning->counts.redundant++;
    return ERR_OK;
}

static bool is_unsent(const struct thinning *thinning, const struct backup_file *file)
{
    return thinning->uploads != NULL && !uploads_has(thinning->uploads, file);
}

/* Returns true if this run may delete `file`, which costs a restore point. A daily point needs an expired notice. */
static bool may_lose(const struct thinning *thinning, const struct backup_file *file,
                     enum thinning_loss loss)
{
    if (file == NULL || !thinning->may_lose_points ||
        (thinning->awaits_uploads && is_unsent(thinning, file))) {
        return false;
    }
    const struct ledger_notice *notice = ledger_find(&thinning->ledger, file);
    return loss != LOSS_DAILY || (notice != NULL && notice->left_ms == 0);
}

/* Returns the revision of the first snapshot that a change file leads to, or INT64_MAX. */
static int64_t end_of_chain(const struct backup_folder *folder, const struct backup_file *changes)
{
    for (const struct backup_file *file = changes; file < folder->all + folder->all_count; file++) {
        if (file->is_snapshot && file->timeline == changes->timeline &&
            file->last >= changes->last) {
            return file->last;
        }
    }
    return INT64_MAX;
}

/* Deletes a snapshot, or a change file and the rest of its chain, which restores nothing without it. If `file` was
 * uploaded, the deletion stops at the first file that was not. */
static FALLIBLE delete_restore_point(struct thinning *thinning, struct backup_folder *folder,
                                     const struct backup_file *file, enum thinning_loss loss,
                                     struct errbuf *why)
{
    struct thinning_counts *counts = &thinning->counts;
    uint64_t timeline = file->timeline;
    int64_t end = file->is_snapshot ? -1 : end_of_chain(folder, file);
    bool may_delete_unsent = is_unsent(thinning, file);
    ASSERT(loss != LOSS_FORBIDDEN);
    TRY(verify_last_snapshot(folder, file, why));
    TRY(loss == LOSS_HOURLY ? verify_daily_point(folder, file, why) : ERR_OK);
    if (!file->is_snapshot) {
        TRY(ledger_move_horizon(&thinning->ledger, folder, timeline, end, why));
    }
    do {
        bool was_unsent = is_unsent(thinning, file);
        TRY(delete_file(folder, file, why));
        counts->lost++;
        counts->changes += loss == LOSS_REVISIONS;
        counts->daily += loss == LOSS_DAILY;
        counts->unsent += was_unsent;
        file = thinning_next(folder, &loss);
    } while (may_lose(thinning, file, loss) && !file->is_snapshot && file->timeline == timeline &&
             file->last <= end && (may_delete_unsent || !is_unsent(thinning, file)));
    return ERR_OK;
}

/* Returns the oldest hourly point that has an off-site copy, or NULL. */
static const struct backup_file *find_uploaded_hourly(const struct thinning *thinning,
                                                      const struct backup_folder *folder)
{
    enum thinning_loss *losses = rate_files(folder);
    const struct backup_file *found = NULL;
    for (size_t i = 0; i < folder->all_count && found == NULL; i++) {
        found = losses[i] == LOSS_HOURLY && !is_unsent(thinning, &folder->all[i]) ? &folder->all[i]
                                                                                  : NULL;
    }
    mem_free(losses);
    return found;
}

FALLIBLE thinning_run(struct thinning *thinning, struct backup_folder *folder, struct errbuf *why)
{
    uploads_prune(&thinning->essential, folder);
    while (backup_folder_bytes(folder) > thinning->target) {
        struct candidate candidate = find_redundant(thinning, folder);
        if (candidate.snapshot != NULL) {
            TRY(delete_redundant(thinning, folder, candidate, why));
            continue;
        }
        enum thinning_loss loss;
        const struct backup_file *file = thinning_next(folder, &loss);
        /* If the cheapest file is not uploaded yet, and so is the only copy, delete an uploaded hourly point
         * instead. */
        const struct backup_file *uploaded = file != NULL && is_unsent(thinning, file)
                                                 ? find_uploaded_hourly(thinning, folder)
                                                 : NULL;
        if (uploaded != NULL) {
            file = uploaded;
            loss = LOSS_HOURLY;
        }
        if (!may_lose(thinning, file, loss)) {
            break;
        }
        TRY(delete_restore_point(thinning, folder, file, loss, why));
    }
    return ERR_OK;
}
