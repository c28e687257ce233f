#include "backup/folder.h"

#include "backup/ledger.h"
#include "backup/snapshot.h"

#include <inttypes.h>
#include <stdlib.h>

#define LIST_TRIES 5
#define BLOCK_BYTES 4096

/* ---- the folder ------------------------------------------------------------------------------ */

struct listing {
    struct backup_folder *folder;
    size_t cap;
    bool with_sent;   /* include uploaded change files that were renamed to NAME.sent */
    size_t recounted; /* the number of backup files that a second listing found */
};

/* Parses the name of an uploaded change file that --delete-sent has renamed to NAME.sent. */
static bool parse_sent(const char *name, struct backup_file *out)
{
    size_t len = strlen(name);
    size_t end = strlen(BACKUP_SENT_END);
    if (len <= end || strcmp(name + len - end, BACKUP_SENT_END) != 0) {
        return false;
    }
    char *unsuffixed = mem_printf("%.*s", (int)(len - end), name);
    bool is_valid = backup_file_parse(unsuffixed, out) && !out->is_snapshot;
    mem_free(unsuffixed);
    out->name = name;
    out->is_sent = true;
    return is_valid;
}

static void add_name(const char *name, void *ctx)
{
    struct listing *listing = ctx;
    struct backup_folder *folder = listing->folder;
    struct backup_file file;
    if (!backup_file_parse(name, &file) && !(listing->with_sent && parse_sent(name, &file))) {
        return;
    }
    ARRAY_GROW(folder->all, folder->all_count, listing->cap);
    file.name = arena_strndup(&folder->arena, name, strlen(name));
    folder->all[folder->all_count++] = file;
}

static void count_name(const char *name, void *ctx)
{
    struct listing *listing = ctx;
    struct backup_file file;
    listing->recounted +=
        backup_file_parse(name, &file) || (listing->with_sent && parse_sent(name, &file));
}

static int compare_files(const void *left, const void *right)
{
    const struct backup_file *a = left;
    const struct backup_file *b = right;
    if (a->timeline != b->timeline) {
        return a->timeline < b->timeline ? -1 : 1;
    }
    if (a->after != b->after) {
        return a->after < b->after ? -1 : 1;
    }
    if (a->is_snapshot != b->is_snapshot) {
        return a->is_snapshot ? -1 : 1;
    }
    if (a->last != b->last) {
        return a->last < b->last ? -1 : 1;
    }
    return strcmp(a->name, b->name);
}

/* Sets the size of each listed file, and forgets the files that no longer exist. */
static FALLIBLE read_sizes(struct backup_folder *folder, struct errbuf *why)
{
    size_t kept = 0;
    for (size_t i = 0; i < folder->all_count; i++) {
        struct backup_file *file = &folder->all[i];
        struct file_info info;
        enum err err = disk_stat(folder->disk, backup_folder_path(folder, file), &info, why);
        if (err == ERR_NOT_FOUND) {
            continue; /* merged or expired since the listing */
        }
        TRY(err);
        file->size = info.size;
        folder->all[kept++] = *file;
    }
    folder->all_count = kept;
    return ERR_OK;
}

FALLIBLE backup_check_local(const char *path, struct errbuf *why)
{
    const char *colon = memrchr(path, ':', strcspn(path, "/"));
    if (colon == NULL) {
        return ERR_OK;
    }
    char next = colon[1];
    bool has_user = memchr(path, '@', (size_t)(colon - path)) != NULL;
    /* restic and rclone write s3:bucket/path. */
    bool is_s3 = strncmp(path, "s3:", 3) == 0;
    /* Remote forms: s3:..., host:, host:/path, host:~/path, and user@host:path unless a digit follows the colon. */
    if (is_s3 || next == 0 || next == '/' || next == '~' ||
        (has_user && (next < '0' || next > '9'))) {
        /* The address is not repeated, because it may contain a password. */
        return errf(why, ERR_INVALID,
                    "the backup directory must be local, not a remote address: upload files with "
                    "`etcdctl backup run --exec`, and download them before use; for a local "
                    "directory of this name, prefix it with ./");
    }
    return ERR_OK;
}

static FALLIBLE open_folder(struct disk *disk, const char *path, bool with_sent,
                            struct backup_folder *out, struct errbuf *why)
{
    struct listing listing = {.folder = out, .with_sent = with_sent};
    *out = (struct backup_folder){.disk = disk};
    arena_init(&out->arena);
    out->path = arena_strndup(&out->arena, path, strlen(path));
    enum err err = backup_check_local(path, why);
    bool is_stable = false;
    /* List until two listings agree on the number of files. A listing is not atomic: during a merge, it can miss
     * both the merged file and its parts. */
    for (int i = 0; i < LIST_TRIES && err == ERR_OK && !is_stable; i++) {
        out->all_count = listing.recounted = 0;
        err = disk_list(disk, path, add_name, &listing, why);
        size_t listed = out->all_count;
        err = err == ERR_OK ? read_sizes(out, why) : err;
        err = err == ERR_OK ? disk_list(disk, path, count_name, &listing, why) : err;
        is_stable = out->all_count == listed && listing.recounted == listed;
    }
    if (err != ERR_OK) {
        backup_folder_fini(out);
        return err;
    }
    if (out->all_count > 0) {
        qsort(out->all, out->all_count, sizeof(out->all[0]), compare_files);
        backup_folder_select(out, out->all[out->all_count - 1].timeline);
    }
    return ERR_OK;
}

FALLIBLE backup_folder_open(struct disk *disk, const char *path, struct backup_folder *out,
                            struct errbuf *why)
{
    return open_folder(disk, path, false, out, why);
}

FALLIBLE backup_folder_open_with_sent(struct disk *disk, const char *path,
                                      struct backup_folder *out, struct errbuf *why)
{
    return open_folder(disk, path, true, out, why);
}

bool backup_folder_is_outdated(struct backup_folder *folder)
{
    for (size_t i = 0; i < folder->all_count; i++) {
        if (!disk_exists(folder->disk, backup_folder_path(folder, &folder->all[i]))) {
            return true;
        }
    }
    return false;
}

void backup_folder_fini(struct backup_folder *folder)
{
    mem_free(folder->all);
    arena_fini(&folder->arena);
    *folder = (struct backup_folder){0};
}

bool backup_folder_select(struct backup_folder *folder, uint64_t timeline)
{
    folder->timeline = timeline;
    folder->files = folder->all;
    folder->count = 0;
    for (size_t i = 0; i < folder->all_count; i++) {
        if (folder->all[i].timeline == timeline && folder->count++ == 0) {
            folder->files = &folder->all[i];
        }
    }
    return folder->count > 0;
}

bool backup_folder_select_first(struct backup_folder *folder)
{
    return folder->all_count > 0 && backup_folder_select(folder, folder->all[0].timeline);
}

bool backup_folder_select_next(struct backup_folder *folder)
{
    for (size_t i = 0; i < folder->all_count; i++) {
        if (folder->all[i].timeline > folder->timeline) {
            return backup_folder_select(folder, folder->all[i].timeline);
        }
    }
    return false;
}

void backup_folder_forget(struct backup_folder *folder, const bool *to_delete)
{
    size_t kept = 0;
    for (size_t i = 0; i < folder->all_count; i++) {
        if (!to_delete[i]) {
            folder->all[kept++] = folder->all[i];
        }
    }
    folder->all_count = kept;
    folder->unreadable = NULL;
    backup_folder_select(folder, folder->timeline);
}

const struct backup_file *backup_folder_newest_snapshot(const struct backup_folder *folder)
{
    for (size_t i = folder->count; i > 0; i--) {
        if (folder->files[i - 1].is_snapshot) {
            return &folder->files[i - 1];
        }
    }
    return NULL;
}

int64_t backup_folder_last(const struct backup_folder *folder)
{
    int64_t last = 0;
    for (size_t i = 0; i < folder->count; i++) {
        last = MAX(folder->files[i].last, last);
    }
    return last;
}

uint64_t backup_file_bytes(const struct backup_file *file)
{
    return (file->size + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES;
}

uint64_t backup_folder_bytes(const struct backup_folder *folder)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < folder->all_count; i++) {
        bytes += backup_file_bytes(&folder->all[i]);
    }
    return bytes;
}

const char *backup_folder_path(struct backup_folder *folder, const struct backup_file *file)
{
    return arena_printf(&folder->arena, "%s/%s", folder->path, file->name);
}

/* ---- chains ---------------------------------------------------------------------------------- */

void backup_chain_from(struct backup_folder *folder, int64_t after, int64_t revision,
                       struct backup_chain *out)
{
    const struct backup_file *best = NULL; /* of the files that connect, the one that ends last */
    size_t i = 0;
    *out = (struct backup_chain){.after = after, .last = after};
    out->changes = arena_alloc(&folder->arena, folder->count * sizeof(out->changes[0]));
    /* Greedy: among the files that begin within the chain so far, append the one that reaches furthest. */
    while (out->last < revision) {
        for (; i < folder->count && folder->files[i].after <= out->last; i++) {
            const struct backup_file *file = &folder->files[i];
            if (!file->is_snapshot && (best == NULL || file->last > best->last)) {
                best = file;
            }
        }
        if (best == NULL || best->last <= out->last) {
            return;
        }
        out->changes[out->count++] = best;
        out->last = best->last;
    }
}

/* Builds the chain from `snapshot` to `revision`, or to the first gap. */
static void chain_from_snapshot(struct backup_folder *folder, const struct backup_file *snapshot,
                                int64_t revision, struct backup_chain *out)
{
    backup_chain_from(folder, snapshot->last, revision, out);
    out->snapshot = snapshot;
}

static FALLIBLE no_snapshot(const struct backup_folder *folder, struct errbuf *why)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    if (folder->count == folder->all_count) {
        return errf(why, ERR_NOT_FOUND, "%s: the directory contains no backup snapshot",
                    folder->path);
    }
    return errf(why, ERR_NOT_FOUND,
                "%s: the selected part of the backup (timeline %s) has no snapshot; see `etcdctl "
                "backup list`, and choose another with --timeline",
                folder->path, backup_timeline_text(folder->timeline, id));
}

/* Returns the oldest snapshot after `revision`, or NULL. */
static const struct backup_file *snapshot_after(const struct backup_folder *folder,
                                                int64_t revision)
{
    for (size_t i = 0; i < folder->count; i++) {
        if (folder->files[i].is_snapshot && folder->files[i].last > revision) {
            return &folder->files[i];
        }
    }
    return NULL;
}

/* Returns the first file after the gap at which the chain ends, or NULL. */
static const struct backup_file *file_after_gap(const struct backup_folder *folder,
                                                const struct backup_chain *chain)
{
    for (size_t i = 0; i < folder->count; i++) {
        if (folder->files[i].last > chain->last) {
            return &folder->files[i];
        }
    }
    return NULL;
}

FALLIBLE backup_chain_to(struct backup_folder *folder, int64_t revision, struct backup_chain *out,
                         struct errbuf *why)
{
    const struct backup_file *first = snapshot_after(folder, -1);
    const struct backup_file *snapshot = NULL;
    if (first == NULL) {
        return no_snapshot(folder, why);
    }
    for (size_t i = 0; i < folder->count; i++) {
        if (folder->files[i].is_snapshot && folder->files[i].last <= revision) {
            snapshot = &folder->files[i];
        }
    }
    if (snapshot == NULL) {
        return errf(why, ERR_NOT_FOUND,
                    "%s: the requested revision is older than the backup, which begins with "
                    "revision %" PRId64,
                    folder->path, first->last);
    }
    chain_from_snapshot(folder, snapshot, revision, out);
    const struct backup_file *later = file_after_gap(folder, out);
    if (out->last >= revision || (revision == INT64_MAX && later == NULL)) {
        return ERR_OK;
    }
    if (later == NULL) {
        return errf(why, ERR_NOT_FOUND,
                    "%s: the requested revision is newer than the backup, which ends with revision "
                    "%" PRId64,
                    folder->path, out->last);
    }
    return errf(why, ERR_NOT_FOUND, "%s: revisions %" PRId64 " to %" PRId64 " are missing",
                folder->path, out->last + 1, later->after);
}

void backup_chain_avoid_later_snapshot(struct backup_folder *folder, int64_t revision, int64_t ms,
                                       struct backup_chain *chain)
{
    const struct backup_file *snapshot = NULL;
    struct backup_chain other;
    if (chain->snapshot->last != revision || chain->snapshot->ms <= ms) {
        return;
    }
    for (const struct backup_file *file = folder->files; file < chain->snapshot; file++) {
        if (file->is_snapshot && (file->last < revision || file->ms <= ms)) {
            snapshot = file;
        }
    }
    if (snapshot != NULL) {
        chain_from_snapshot(folder, snapshot, revision, &other);
        *chain = other.last >= revision ? other : *chain;
    }
}

/* Times are compared in whole seconds, as in file names. */
bool backup_chain_skips_snapshot(const struct backup_chain *chain, int64_t revision, int64_t ms,
                                 struct changefile_point snapshot)
{
    const struct backup_file *used = chain->snapshot;
    bool is_newer = snapshot.revision > used->last ||
                    (snapshot.revision == used->last && snapshot.ms / 1000 > used->ms / 1000);
    bool is_not_after_target =
        snapshot.revision < revision ||
        (snapshot.revision == revision && (ms == 0 || snapshot.ms / 1000 <= ms / 1000));
    return is_newer && is_not_after_target;
}

bool backup_span_after(struct backup_folder *folder, int64_t revision, struct backup_span *out)
{
    const struct backup_file *first = snapshot_after(folder, revision);
    struct backup_chain chain;
    if (first == NULL) {
        return false;
    }
    chain_from_snapshot(folder, first, INT64_MAX, &chain);
    *out = (struct backup_span){.first = first, .last = chain.last};
    for (size_t i = 0; i < folder->count; i++) {
        const struct backup_file *file = &folder->files[i];
        if (file->last >= first->last && file->last <= out->last) {
            out->snapshots += file->is_snapshot;
            out->changes += !file->is_snapshot;
            out->size += file->size;
        }
        /* An earlier file may have a later time, from a clock that was wrong. */
        if (file->last == out->last && file->ms > out->last_ms) {
            out->last_ms = file->ms;
        }
    }
    return true;
}

/* Returns true if no change file ends within or before the span, as after retention has deleted the old ones. */
static bool is_before_all_changes(const struct backup_folder *folder,
                                  const struct backup_span *span)
{
    for (size_t i = 0; i < folder->count; i++) {
        if (!folder->files[i].is_snapshot && folder->files[i].last <= span->last) {
            return false;
        }
    }
    return true;
}

/* Returns true if a snapshot of the span `later` records in its label (backup/snapshot.h) that the changes after
 * `revision` were lost. */
static bool has_gap_label(struct backup_folder *folder, int64_t revision,
                          const struct backup_span *later)
{
    const struct backup_file *end = folder->files + folder->count;
    for (const struct backup_file *file = later->first; file < end && file->last <= later->last;
         file++) {
        if (file->is_snapshot &&
            backup_snapshot_read_label_notes(folder->disk, backup_folder_path(folder, file))
                    .gap_after == revision) {
            return true;
        }
    }
    return false;
}

/* For a `span` without change files: returns true if labels record a gap after it, and after each further span up to
 * the first with change files. Like any other gap, it is thus no longer reported once the revisions after it expire.
 *
 * Example: there are snapshots of revisions 100, 200 and 300, and change files only after 300. The result for 100 is
 * true if the label of 200 has gap_after = 100, and that of 300 has gap_after = 200. Without the second label, the
 * changes from 200 to 300 have simply expired, and the result is false. */
static bool are_all_later_gaps_labeled(struct backup_folder *folder, struct backup_span span)
{
    struct backup_span later;
    while (backup_span_after(folder, span.last, &later)) {
        if (!has_gap_label(folder, span.last, &later)) {
            return false;
        }
        if (!is_before_all_changes(folder, &later)) {
            break;
        }
        span = later;
    }
    return true;
}

/* Returns true if the service may have deleted the changes after `span` on purpose: its record of deletions
 * (backup/ledger.h) covers them, or is missing. */
static bool may_have_expired(const struct backup_folder *folder, const struct backup_span *span)
{
    struct ledger ledger;
    bool may = !ledger_read(folder, &ledger) ||
               ledger_is_before_horizon(&ledger, folder->timeline, span->last);
    ledger_fini(&ledger);
    return may;
}

bool backup_gap_after(struct backup_folder *folder, const struct backup_span *span,
                      int64_t *first_out, int64_t *last_out)
{
    const struct backup_file *next = snapshot_after(folder, span->last);
    /* An old snapshot whose change files have expired is not followed by a gap. */
    if (next != NULL && is_before_all_changes(folder, span) && may_have_expired(folder, span) &&
        !are_all_later_gaps_labeled(folder, *span)) {
        return false;
    }
    /* Releases without timelines continued in the same directory after a revision bump. */
    if (next != NULL && folder->timeline == 0 &&
        backup_snapshot_is_bumped_after(folder->disk, backup_folder_path(folder, next),
                                        span->last)) {
        return false;
    }
    /* Without a later snapshot, the change files after a missing one cannot be restored either. */
    *first_out = span->last + 1;
    *last_out = next != NULL ? next->last - 1 : backup_folder_last(folder);
    return *first_out <= *last_out;
}
