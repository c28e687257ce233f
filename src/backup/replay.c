/* A replay has four steps (backup_replay_run):
 *
 *   1. Check that the database has no row after the snapshot's revision.
 *   2. Read the chain, which is the list of change files from the snapshot to the target revision.
 *   3. If the backup service has merged a file away meanwhile, list the directory again and continue.
 *   4. If the caller needs current users and roles, fail if a later file shows that they are outdated.
 *
 * Besides changes, the files record three things:
 *
 *   timestamps  A struct changefile_point says which revision was current at a time.
 *   lease TTLs  A TTL follows the first key of its lease. Until then, the lease has the default, BACKUP_LEASE_TTL_S.
 *   auth        Changes of users and roles are stored only in snapshots. So a file's last record names the newest
 *               snapshot with such a change, and the replay can detect that it has started from an older one. */
#include "backup/replay.h"

#include "backup/batch.h"
#include "codec/proto/pbwire.h"

#include <inttypes.h>

/* The clock of the backup host may be this far ahead of the reader's. */
#define CLOCK_SKEW_MS 60000

struct replay {
    const struct backup_replay *options;
    struct errbuf *why;
    struct backup_folder *folder; /* options->folder, or a newer listing of it */
    struct batch batch;
    const char *name;                      /* of the file being read */
    struct revision last;                  /* the database has every change up to this one */
    uint64_t cluster_id;                   /* of the first change file */
    uint64_t checksum;                     /* the history checksum at `last`; 0: not known */
    struct changefile_point last_reported; /* the last timestamp passed to options->point */
    int64_t first_ms;                      /* the time of the first one passed */
    int64_t verified_revision;             /* checksums are verified up to this revision */
    bool is_past_target;                   /* the last change read is after the target revision */
    bool has_end_time;                     /* the last record had a time */
    struct backup_findings *findings;
};

static FALLIBLE corrupt(const struct replay *r, const char *how)
{
    return errf(r->why, ERR_CORRUPT, "%s: %s", r->name, how);
}

bool backup_range_has(const struct backup_range *range, struct slice key)
{
    if (range == NULL) {
        return true;
    }
    if (range->end.len == 0) {
        return slice_eq(key, range->key);
    }
    return slice_cmp(key, range->key) >= 0 &&
           (slice_eq(range->end, SLICE("\0")) || slice_cmp(key, range->end) < 0);
}

/* ---- the database ---------------------------------------------------------------------------- */

/* Checks that the database has no row after chain->after. It may end earlier, if compaction removed its last rows. */
static FALLIBLE check_database(struct replay *r)
{
    const struct backup_chain *chain = r->options->chain;
    struct bolt_bucket *keys = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    struct revision last;
    bool is_tombstone;
    r->name = chain->snapshot == NULL ? r->options->database : chain->snapshot->name;
    r->last = (struct revision){.main = chain->after, .sub = UINT32_MAX};
    TRY(batch_bucket(&r->batch, BUCKET_KEY, &keys));
    bolt_cursor_init(&cursor, keys);
    enum err err = bolt_cursor_last(&cursor, &item);
    if (err == ERR_NOT_FOUND) {
        return ERR_OK;
    }
    TRY(batch_explain(&r->batch, err));
    if (revision_decode(item.key, &last, &is_tombstone) != ERR_OK) {
        return corrupt(r, "the snapshot's last database record has an invalid revision");
    }
    return last.main <= chain->after
               ? ERR_OK
               : corrupt(r, "contains later revisions than its file name indicates");
}

/* ---- leases ---------------------------------------------------------------------------------- */

/* leasepb.Lease */
enum { LEASE_ID = 1, LEASE_TTL = 2 };
#define LEASE_TTL_MAX 9000000000 /* etcd's limit */

static int64_t decode_ttl(struct slice row)
{
    struct pbwire_iter it = pbwire_iter_init(row);
    struct pbwire_field field;
    int64_t ttl = 0;
    while (pbwire_next(&it, &field)) {
        if (field.number == LEASE_TTL && field.type == PBWIRE_VARINT) {
            ttl = (int64_t)field.value;
        }
    }
    return ttl;
}

/* Removes `id` from the list of leases with the default TTL. The search runs backward, because a TTL is recorded
 * shortly after the first key of its lease. */
static void unlist_default_ttl(struct buf *ids, int64_t id)
{
    for (size_t offset = ids->len; offset > 0; offset -= sizeof(id)) {
        uint8_t *entry = ids->data + offset - sizeof(id);
        if (memcmp(entry, &id, sizeof(id)) == 0) {
            ids->len -= sizeof(id);
            memmove(entry, ids->data + ids->len, sizeof(id));
            return;
        }
    }
}

/* Creates or updates a lease, and keeps findings->default_ttl_leases up to date. If `ttl_s` is 0 (unknown), a new lease
 * gets the default TTL and an existing one stays unchanged. A replay of a key range has no leases. */
static FALLIBLE add_lease(struct replay *r, int64_t id, int64_t ttl_s)
{
    uint8_t key[8];
    uint8_t row[2 * (1 + PBWIRE_VARINT_MAX)];
    struct slice existing;
    struct bolt_bucket *leases = NULL;
    if (r->options->range != NULL) {
        return ERR_OK;
    }
    put_be64(key, (uint64_t)id);
    TRY(batch_bucket(&r->batch, BUCKET_LEASE, &leases));
    enum err err = bolt_get(leases, slice_of(key, sizeof(key)), &existing);
    /* Create no lease after the target revision: the result would depend on how the files were merged. */
    if (err == ERR_NOT_FOUND && r->is_past_target) {
        return ERR_OK;
    }
    if (err == ERR_NOT_FOUND && ttl_s == 0) {
        buf_append(&r->findings->default_ttl_leases, &id, sizeof(id));
    } else if (err == ERR_OK && ttl_s != 0 && decode_ttl(existing) == BACKUP_LEASE_TTL_S) {
        unlist_default_ttl(&r->findings->default_ttl_leases, id);
    }
    if (err == ERR_OK && (ttl_s == 0 || decode_ttl(existing) == ttl_s)) {
        return ERR_OK;
    }
    if (err != ERR_NOT_FOUND) {
        TRY(batch_explain(&r->batch, err));
    }
    uint8_t *end = pbwire_put_uint(row, LEASE_ID, (uint64_t)id);
    end = pbwire_put_uint(end, LEASE_TTL, (uint64_t)(ttl_s == 0 ? BACKUP_LEASE_TTL_S : ttl_s));
    return batch_put(&r->batch, BUCKET_LEASE, slice_of(key, sizeof(key)),
                     slice_of(row, (size_t)(end - row)));
}

/* ---- records --------------------------------------------------------------------------------- */

/* Returns true if the row's fields are consistent with a put at `revision`. */
static bool is_put_of(const struct kv_row *row, int64_t revision)
{
    return row->mod_revision == revision && row->create_revision > 0 &&
           row->create_revision <= revision && row->version > 0;
}

/* Validates a change and writes its row. Skips changes after the target revision, and those that an overlapping file
 * has already supplied. */
static FALLIBLE on_change(struct replay *r, const struct changefile_record *record)
{
    uint8_t name[TOMBSTONE_LEN];
    struct kv_row row;
    r->is_past_target = record->revision.main > r->options->revision;
    if (r->is_past_target || revision_cmp(record->revision, r->last) <= 0) {
        return ERR_OK;
    }
    /* A change file has every revision, so a jump means that changes are missing. */
    if (record->revision.main > r->last.main + 1) {
        return errf(r->why, ERR_CORRUPT, "%s: revisions %" PRId64 " to %" PRId64 " are missing",
                    r->name, r->last.main + 1, record->revision.main - 1);
    }
    if (kv_row_decode(record->row, &row) != ERR_OK || row.key.len == 0 ||
        (!record->is_delete && !is_put_of(&row, record->revision.main))) {
        return corrupt(r, "a change is not a valid key-value pair");
    }
    if (changefile_checksums_conflict(r->checksum, record->checksum_before)) {
        return corrupt(r, "continues a different history than the previous file");
    }
    r->checksum = record->checksum;
    r->last = record->revision;
    /* Skip keys outside the range, except at the target revision, which the database must contain. */
    if (record->revision.main < r->options->revision &&
        !backup_range_has(r->options->range, row.key)) {
        return ERR_OK;
    }
    TRY(batch_put(&r->batch, BUCKET_KEY, revision_encode(record->revision, record->is_delete, name),
                  record->row));
    return record->is_delete || row.lease == 0 ? ERR_OK : add_lease(r, row.lease, 0);
}

static FALLIBLE on_begin(struct replay *r, const struct changefile_record *record)
{
    if (r->cluster_id != 0 && record->origin.cluster_id != r->cluster_id) {
        return corrupt(r, "belongs to a different cluster than the previous files");
    }
    if (record->origin.timeline != r->folder->timeline) {
        return corrupt(r, "belongs to a different timeline than its name");
    }
    r->cluster_id = record->origin.cluster_id;
    return ERR_OK;
}

/* Updates the findings from a timestamp, and passes it to options->point if it is new and plausible. */
static void on_timestamp(struct replay *r, const struct changefile_point *point)
{
    const struct backup_replay *options = r->options;
    struct backup_findings *findings = r->findings;
    if (findings->written_ms == 0 && point->revision >= options->revision) {
        findings->written_ms = point->ms;
    }
    if (point->revision > options->revision) {
        return;
    }
    if (point->compact_revision > findings->compact_revision) {
        findings->compact_revision = point->compact_revision;
    }
    /* Files may overlap, so a timestamp can be read twice. */
    bool is_new = point->revision >= r->last.main &&
                  (point->revision > r->last_reported.revision || point->ms > r->last_reported.ms);
    bool is_plausible =
        point->ms > 0 && point->ms >= r->first_ms && point->ms <= options->now_ms + CLOCK_SKEW_MS;
    if (options->point != NULL && is_new && is_plausible) {
        r->first_ms = r->first_ms == 0 ? point->ms : r->first_ms;
        r->last_reported = *point;
        options->point(options->ctx, point);
    }
}

/* `snapshot` changed users or roles. Fails if the caller needs them and the replay started from an older snapshot. */
static FALLIBLE check_auth_snapshot(struct replay *r, struct changefile_point snapshot)
{
    const struct backup_replay *options = r->options;
    if (!options->needs_users || !backup_chain_skips_snapshot(options->chain, options->revision,
                                                              options->users_ms, snapshot)) {
        return ERR_OK;
    }
    r->findings->lacks_users = true;
    return errf(r->why, ERR_INVALID,
                "%s: the snapshot of revision %" PRId64
                ", which changed users or roles, is missing",
                r->folder->path, snapshot.revision);
}

static FALLIBLE on_record(struct replay *r, const struct changefile_record *record)
{
    r->has_end_time = record->point.ms != 0;
    switch (record->kind) {
    case CHANGEFILE_BEGIN:
        on_timestamp(r, &record->point);
        return on_begin(r, record);
    case CHANGEFILE_CHANGE:
        return on_change(r, record);
    case CHANGEFILE_POINT:
        on_timestamp(r, &record->point);
        return ERR_OK;
    case CHANGEFILE_LEASE:
        return record->lease == 0 || record->ttl_s <= 0 || record->ttl_s > LEASE_TTL_MAX
                   ? ERR_OK
                   : add_lease(r, record->lease, record->ttl_s);
    case CHANGEFILE_HASH:
        return ERR_OK;
    case CHANGEFILE_END:
        r->verified_revision = r->last.main;
        on_timestamp(r, &record->point);
        return check_auth_snapshot(r, record->users);
    }
    UNREACHABLE();
}

/* Calls options->record, if it is set. */
static FALLIBLE report_record(const struct replay *r, const struct backup_file *file,
                              const struct changefile_record *record)
{
    return r->options->record == NULL ? ERR_OK : r->options->record(r->options->ctx, file, record);
}

/* Reads the whole file, even past the target revision, because the TTL of a lease may be recorded there. */
static FALLIBLE read_file(struct replay *r, const struct backup_file *file)
{
    struct changefile_reader *reader = NULL;
    struct changefile_record record;
    r->name = backup_folder_path(r->folder, file);
    TRY(changefile_reader_open(r->folder->disk, r->name, &reader, r->why));
    enum err err = ERR_OK;
    while (err == ERR_OK && (err = changefile_reader_next(reader, &record, r->why)) == ERR_OK) {
        err = on_record(r, &record);
        err = err == ERR_OK ? report_record(r, file, &record) : err;
    }
    changefile_reader_free(&reader);
    /* Ignore corruption after the target revision: a merged file has a checksum per part, and the parts up to the
     * target were verified. */
    if (err == ERR_CORRUPT && r->verified_revision >= r->options->revision &&
        r->options->record == NULL) {
        err = ERR_OK;
    }
    if (err == ERR_EOF) {
        bool is_short = r->last.main < file->last && r->last.main < r->options->revision;
        err = is_short ? corrupt(r, "ends before the revision in its file name")
                       : report_record(r, file, NULL);
    }
    r->folder->unreadable = err == ERR_CORRUPT ? file : NULL;
    return err;
}

/* ---- the chain ------------------------------------------------------------------------------- */

/* Reports the timestamp in the name of a file whose last record has none. A name has only whole seconds, so the time
 * is raised above the last reported one if necessary. */
static void report_end_time(struct replay *r, const struct backup_file *file)
{
    int64_t ms = file->ms > r->last_reported.ms ? file->ms : r->last_reported.ms + 1;
    on_timestamp(r, &(struct changefile_point){.revision = file->last, .ms = ms});
}

static FALLIBLE read_chain(struct replay *r, const struct backup_chain *chain)
{
    uint64_t total = 0;
    uint64_t done = 0;
    for (size_t i = 0; i < chain->count; i++) {
        total += chain->changes[i]->size;
    }
    for (size_t i = 0; i < chain->count; i++) {
        TRY(read_file(r, chain->changes[i]));
        done += chain->changes[i]->size;
        if (r->options->progress != NULL) {
            r->options->progress(r->options->ctx, done, total);
        }
    }
    if (chain->count > 0 && !r->has_end_time) {
        report_end_time(r, chain->changes[chain->count - 1]);
    }
    return ERR_OK;
}

/* Lists the directory again and continues from the last replayed revision. A file of the chain can disappear,
 * because a running backup service merges small files and deletes them. */
static FALLIBLE relist_and_resume(struct replay *r)
{
    struct backup_folder folder;
    struct backup_chain chain;
    struct errbuf ignored;
    TRY(backup_folder_open(r->folder->disk, r->folder->path, &folder, &ignored));
    struct backup_folder *before = r->folder;
    backup_folder_select(&folder, before->timeline);
    backup_chain_from(&folder, r->last.main, r->options->revision, &chain);
    r->folder = &folder;
    enum err err = chain.last >= r->options->revision ? read_chain(r, &chain) : ERR_NOT_FOUND;
    r->folder = before;
    backup_folder_fini(&folder);
    return err;
}

/* Runs check_auth_snapshot() on the change files from the end of the chain to the next snapshot. A snapshot is named
 * only in files that end after it was stored, and those may all follow the target revision. Unreadable files are
 * skipped, because the replay needs nothing else from them. */
static FALLIBLE check_later_files(struct replay *r)
{
    struct backup_folder *folder = r->folder;
    struct backup_chain later;
    int64_t end = INT64_MAX;
    for (size_t i = 0; i < folder->count && end == INT64_MAX; i++) {
        const struct backup_file *file = &folder->files[i];
        end = file->is_snapshot && file->last > r->options->revision ? file->last : end;
    }
    backup_chain_from(folder, r->options->chain->last, end, &later);
    enum err err = ERR_OK;
    for (size_t i = 0; i < later.count && err == ERR_OK; i++) {
        struct changefile_reader *reader = NULL;
        struct changefile_record record;
        const char *path = backup_folder_path(folder, later.changes[i]);
        bool is_open = changefile_reader_open(folder->disk, path, &reader, NULL) == ERR_OK;
        while (is_open && err == ERR_OK &&
               changefile_reader_next(reader, &record, NULL) == ERR_OK) {
            err = check_auth_snapshot(r, record.users);
        }
        changefile_reader_free(&reader);
    }
    return err;
}

#define RELIST_TRIES 5

FALLIBLE backup_replay_run(const struct backup_replay *options, struct backup_findings *out,
                           struct errbuf *why)
{
    struct replay r = {.options = options, .why = why, .folder = options->folder, .findings = out};
    const struct backup_file *snapshot = options->chain->snapshot;
    ASSERT(options->revision <= options->chain->last);
    enum err err = batch_open(options->folder->disk, options->database, why, &r.batch);
    err = err == ERR_OK ? check_database(&r) : err;
    if (err == ERR_OK && snapshot != NULL) {
        on_timestamp(&r,
                     &(struct changefile_point){.revision = snapshot->last, .ms = snapshot->ms});
    }
    err = err == ERR_OK ? read_chain(&r, options->chain) : err;
    for (int i = 0; i < RELIST_TRIES && err == ERR_NOT_FOUND; i++) {
        err = relist_and_resume(&r);
    }
    err = err == ERR_OK && options->needs_users ? check_later_files(&r) : err;
    return batch_close(&r.batch, err);
}
