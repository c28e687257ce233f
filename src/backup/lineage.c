#include "backup/lineage.h"

#include "base/digest.h"
#include "storage/backend/backend.h"
#include "storage/bolt/bolt.h"

/* Inherited writes are the oldest ones of a snapshot, so a few of those are enough. If an ancestor has compacted all
 * of them, the operator has to name the timeline. */
#define SAMPLES_MAX 256

struct samples {
    struct {
        struct revision revision;
        uint64_t hash;
    } puts[SAMPLES_MAX]; /* in the order of their revisions */
    size_t count;
    bool is_found; /* An older timeline has one of them. */
};

typedef enum err keys_fn(struct bolt_bucket *keys, struct samples *samples);

/* Calls `fn` with the bucket `key` of a snapshot. */
static FALLIBLE with_keys(struct backup_folder *folder, const struct backup_file *snapshot,
                          keys_fn *fn, struct samples *samples)
{
    const struct bolt_options options = {.read_only = true};
    struct bolt *db = NULL;
    struct bolt_bucket *keys = NULL;
    struct errbuf why;
    TRY(bolt_open(folder->disk, backup_folder_path(folder, snapshot), &options, &db, &why));
    struct bolt_tx *tx = bolt_read_begin(db);
    enum err err = bolt_bucket(bolt_root(tx), slice_str(backend_bucket_name(BUCKET_KEY)), &keys);
    err = err == ERR_OK ? fn(keys, samples) : err;
    bolt_read_end(&tx);
    bolt_close(&db);
    return err;
}

static enum err take_samples(struct bolt_bucket *keys, struct samples *samples)
{
    struct bolt_cursor cursor;
    struct bolt_item item;
    samples->count = 0;
    bolt_cursor_init(&cursor, keys);
    enum err err = bolt_cursor_first(&cursor, &item);
    for (; err == ERR_OK && samples->count < SAMPLES_MAX; err = bolt_cursor_next(&cursor, &item)) {
        bool is_tombstone = false;
        TRY(revision_decode(item.key, &samples->puts[samples->count].revision, &is_tombstone));
        /* The row of a revision bump is empty. */
        if (!is_tombstone && item.value.len > 0) {
            samples->puts[samples->count++].hash = hash64(0, item.value);
        }
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err search_snapshot(struct bolt_bucket *keys, struct samples *samples)
{
    for (size_t i = 0; i < samples->count && !samples->is_found; i++) {
        uint8_t name[TOMBSTONE_LEN];
        struct slice row;
        samples->is_found = bolt_get(keys, revision_encode(samples->puts[i].revision, false, name),
                                     &row) == ERR_OK &&
                            hash64(0, row) == samples->puts[i].hash;
    }
    return ERR_OK;
}

static void search_changes(struct backup_folder *folder, const struct backup_file *file,
                           struct samples *samples)
{
    struct changefile_reader *reader = NULL;
    struct changefile_record record;
    struct errbuf why;
    size_t next = 0;
    while (next < samples->count && samples->puts[next].revision.main <= file->after) {
        next++;
    }
    if (next == samples->count || samples->puts[next].revision.main > file->last ||
        changefile_reader_open(folder->disk, backup_folder_path(folder, file), &reader, &why) !=
            ERR_OK) {
        return;
    }
    while (!samples->is_found && next < samples->count &&
           changefile_reader_next(reader, &record, &why) == ERR_OK) {
        for (; record.kind == CHANGEFILE_CHANGE && next < samples->count &&
               revision_cmp(samples->puts[next].revision, record.revision) <= 0;
             next++) {
            /* A row contains its own revision. */
            samples->is_found |= hash64(0, record.row) == samples->puts[next].hash;
        }
    }
    changefile_reader_free(&reader);
}

/* Samples the first readable snapshot of the selected timeline. Returns false if it has none. */
static bool sample_timeline(struct backup_folder *folder, struct samples *out)
{
    *out = (struct samples){0};
    for (size_t i = 0; i < folder->count; i++) {
        if (folder->files[i].is_snapshot &&
            with_keys(folder, &folder->files[i], take_samples, out) == ERR_OK) {
            return true;
        }
    }
    return false;
}

/* Searches the files before the selected timeline, newest first. Returns the one that has a sample, or NULL. */
static const struct backup_file *find_ancestor(struct backup_folder *folder,
                                               struct samples *samples)
{
    for (const struct backup_file *file = folder->files;
         file != folder->all && samples->count > 0;) {
        file--;
        if (file->is_snapshot) {
            (void)!with_keys(folder, file, search_snapshot, samples);
        } else {
            search_changes(folder, file, samples);
        }
        if (samples->is_found) {
            return file;
        }
    }
    return NULL;
}

/* Returns true if a timeline before the selected one can restore a write. An empty store has revision 1. */
static bool has_older_data(const struct backup_folder *folder)
{
    const struct backup_file *snapshot = NULL;
    for (const struct backup_file *file = folder->all; file != folder->files; file++) {
        snapshot = file->is_snapshot ? file : snapshot;
        if (snapshot != NULL && snapshot->timeline == file->timeline && file->last > 1) {
            return true;
        }
    }
    return false;
}

bool backup_lineage_is_broken(struct backup_folder *folder, uint64_t *origin_out)
{
    uint64_t selected = folder->timeline;
    struct samples samples;
    bool is_broken = false;
    /* A selected timeline without a readable snapshot cannot be restored, which its reader reports. */
    while (!is_broken && has_older_data(folder) && sample_timeline(folder, &samples)) {
        const struct backup_file *ancestor = find_ancestor(folder, &samples);
        is_broken = ancestor == NULL;
        if (is_broken) {
            *origin_out = folder->timeline;
        } else {
            backup_folder_select(folder, ancestor->timeline);
        }
    }
    backup_folder_select(folder, selected);
    return is_broken;
}
