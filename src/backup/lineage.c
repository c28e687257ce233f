/* To find a timeline's parent, find_parent() samples the oldest puts of the timeline's snapshot, and looks up their
 * revisions in the files of each older timeline. A sample is "shared" if that timeline has the same row at the
 * revision, and "contradicted" if it has a different one. trace_origin() repeats this from parent to parent, and
 * uses the results stored in snapshot labels where they exist. */
#include "backup/lineage.h"

#include "backup/gzip/database.h"
#include "base/digest.h"

/* Inherited writes are the oldest ones of a snapshot, so a few of those are enough. If an ancestor has compacted all
 * of them, the operator has to name the timeline. */
#define SAMPLES_MAX 256

struct samples {
    struct {
        struct revision revision;
        uint64_t hash;
        bool is_shared;  /* with the timeline that is being searched */
    } puts[SAMPLES_MAX]; /* in the order of their revisions */
    size_t count;
    bool is_contradicted; /* That timeline has another write at the revision of a sample. */
};

typedef enum err keys_fn(struct bolt_bucket *keys, struct samples *samples);

/* Calls `fn` with the bucket `key` of a snapshot. */
static FALLIBLE with_keys(struct disk *disk, const char *path, keys_fn *fn, struct samples *samples)
{
    struct backup_database database;
    struct bolt_bucket *keys = NULL;
    struct errbuf why;
    TRY(backup_database_open(disk, path, &database, &why));
    enum err err =
        bolt_bucket(bolt_root(database.tx), slice_str(backend_bucket_name(BUCKET_KEY)), &keys);
    err = err == ERR_OK ? fn(keys, samples) : err;
    backup_database_close(&database);
    return err;
}

/* Stores the revision and the hash of the first SAMPLES_MAX puts. */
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

/* Marks a sample as shared or contradicted, given the row that the searched timeline has at its revision. */
static void compare_sample(struct samples *samples, size_t index, struct slice row)
{
    bool is_same = hash64(0, row) == samples->puts[index].hash;
    samples->puts[index].is_shared |= is_same;
    samples->is_contradicted |= !is_same;
}

static enum err search_snapshot(struct bolt_bucket *keys, struct samples *samples)
{
    for (size_t i = 0; i < samples->count; i++) {
        uint8_t name[TOMBSTONE_LEN];
        struct slice row;
        if (bolt_get(keys, revision_encode(samples->puts[i].revision, false, name), &row) ==
            ERR_OK) {
            compare_sample(samples, i, row);
        }
    }
    return ERR_OK;
}

/* Compares the samples within the file's revisions with its changes. An unreadable file is skipped. */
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
    /* A corrupt row differs from its sample too, so a contradiction counts only if the whole file is valid. */
    bool was_contradicted = samples->is_contradicted;
    enum err err = ERR_OK;
    while ((next < samples->count || samples->is_contradicted != was_contradicted) &&
           (err = changefile_reader_next(reader, &record, &why)) == ERR_OK) {
        for (; record.kind == CHANGEFILE_CHANGE && next < samples->count &&
               revision_cmp(samples->puts[next].revision, record.revision) <= 0;
             next++) {
            /* A change file has every write of its revisions, and a row contains its own revision. */
            compare_sample(samples, next, record.row);
        }
    }
    if (err != ERR_OK && err != ERR_EOF) {
        samples->is_contradicted = was_contradicted;
    }
    changefile_reader_free(&reader);
}

/* Returns the number of samples that the selected timeline shares. */
static size_t search_timeline(struct backup_folder *folder, struct samples *samples)
{
    size_t shared = 0;
    samples->is_contradicted = false;
    for (size_t i = 0; i < folder->count && samples->count > 0; i++) {
        const struct backup_file *file = &folder->files[i];
        if (file->is_snapshot) {
            (void)!with_keys(folder->disk, backup_folder_path(folder, file), search_snapshot,
                             samples);
        } else {
            search_changes(folder, file, samples);
        }
    }
    for (size_t i = 0; i < samples->count; i++) {
        shared += samples->puts[i].is_shared;
        samples->puts[i].is_shared = false;
    }
    return shared;
}

enum evidence {
    EVIDENCE_UNREADABLE, /* the snapshot cannot be read */
    EVIDENCE_NONE,       /* no parent was found, but one is not ruled out */
    EVIDENCE_PARENT,     /* an older timeline is the parent */
    EVIDENCE_UNRELATED,  /* the snapshot descends from no older timeline */
};

/* Compares a snapshot with the timelines before its own. Only EVIDENCE_PARENT sets *parent_out. Changes the selection. */
static enum evidence find_parent(struct backup_folder *folder, uint64_t timeline, const char *path,
                                 uint64_t *parent_out)
{
    struct backup_snapshot_info info;
    struct samples samples = {0};
    struct errbuf why;
    size_t shared_max = 0;
    if (backup_snapshot_read_info(folder->disk, path, &info, &why) != ERR_OK ||
        with_keys(folder->disk, path, take_samples, &samples) != ERR_OK) {
        return EVIDENCE_UNREADABLE;
    }
    if (info.restored_from != 0 && info.restored_from < timeline &&
        backup_folder_select(folder, info.restored_from)) {
        *parent_out = info.restored_from;
        return EVIDENCE_PARENT;
    }
    /* Finding no parent disproves descent only if the snapshot was never compacted, and so would still have
     * inherited writes, or if it has diverged from an older timeline. */
    bool is_disproved = info.compact_revision == 0;
    for (bool has_timeline = backup_folder_select_first(folder);
         has_timeline && folder->timeline < timeline;
         has_timeline = backup_folder_select_next(folder)) {
        size_t shared = search_timeline(folder, &samples);
        bool is_behind = info.revision < backup_folder_last(folder);
        bool has_diverged = samples.is_contradicted || (shared > 0 && is_behind);
        is_disproved = is_disproved || has_diverged;
        /* The parent shares the most samples; the newer timeline wins a tie. Only a restored cluster may have
         * diverged from its parent. */
        if (shared > 0 && shared >= shared_max && (info.is_restored || !has_diverged)) {
            shared_max = shared;
            *parent_out = folder->timeline;
        }
    }
    return shared_max > 0                      ? EVIDENCE_PARENT
           : is_disproved && !info.is_restored ? EVIDENCE_UNRELATED
                                               : EVIDENCE_NONE;
}

/* Returns true if a timeline before this one can restore a write. An empty store has revision 1. */
static bool has_older_data(const struct backup_folder *folder, uint64_t timeline)
{
    const struct backup_file *snapshot = NULL;
    for (size_t i = 0; i < folder->all_count && folder->all[i].timeline < timeline; i++) {
        const struct backup_file *file = &folder->all[i];
        snapshot = file->is_snapshot ? file : snapshot;
        if (snapshot != NULL && snapshot->timeline == file->timeline && file->last > 1) {
            return true;
        }
    }
    return false;
}

/* Returns the descent and the origin from the first snapshot label of `timeline` that has them, or zeros. */
static struct backup_label_notes read_decision(struct backup_folder *folder, uint64_t timeline)
{
    for (size_t i = 0; i < folder->all_count; i++) {
        const struct backup_file *file = &folder->all[i];
        if (file->is_snapshot && file->timeline == timeline) {
            struct backup_label_notes notes =
                backup_snapshot_read_label_notes(folder->disk, backup_folder_path(folder, file));
            if (notes.descent != DESCENT_UNKNOWN && notes.origin <= timeline) {
                return (struct backup_label_notes){.descent = notes.descent,
                                                   .origin = notes.origin};
            }
        }
    }
    return (struct backup_label_notes){0};
}

/* Runs find_parent() on the first readable snapshot of a timeline. */
static enum evidence find_timeline_parent(struct backup_folder *folder, uint64_t timeline,
                                          uint64_t *parent_out)
{
    enum evidence evidence = EVIDENCE_UNREADABLE;
    for (size_t i = 0; i < folder->all_count && evidence == EVIDENCE_UNREADABLE; i++) {
        const struct backup_file *file = &folder->all[i];
        if (file->is_snapshot && file->timeline == timeline) {
            evidence = find_parent(folder, timeline, backup_folder_path(folder, file), parent_out);
        }
    }
    return evidence;
}

/* Follows a timeline back to its origin. Changes the selection. */
static struct backup_label_notes trace_origin(struct backup_folder *folder, uint64_t timeline)
{
    while (has_older_data(folder, timeline)) {
        const struct backup_label_notes notes = read_decision(folder, timeline);
        uint64_t parent = notes.origin;
        if (notes.descent == DESCENT_UNRELATED && has_older_data(folder, notes.origin)) {
            return notes;
        }
        /* Compare the files if no label names an ancestor. That includes a timeline labeled as its own origin,
         * because an off-site copy can have older timelines from other directories. */
        if (notes.descent == DESCENT_UNKNOWN || notes.origin == timeline) {
            enum evidence evidence = find_timeline_parent(folder, timeline, &parent);
            if (evidence == EVIDENCE_UNRELATED) {
                return (struct backup_label_notes){.descent = DESCENT_UNRELATED,
                                                   .origin = timeline};
            }
            if (evidence != EVIDENCE_PARENT) {
                break;
            }
        }
        ASSERT(parent < timeline);
        timeline = parent;
    }
    return (struct backup_label_notes){.descent = DESCENT_CONTINUES, .origin = timeline};
}

bool backup_lineage_is_broken(struct backup_folder *folder, uint64_t *origin_out)
{
    uint64_t selected = folder->timeline;
    const struct backup_label_notes notes = trace_origin(folder, selected);
    backup_folder_select(folder, selected);
    *origin_out = notes.origin;
    return notes.descent == DESCENT_UNRELATED;
}

struct backup_label_notes backup_lineage_decide(struct backup_folder *folder, uint64_t timeline,
                                                const char *path)
{
    uint64_t parent = 0;
    /* Later snapshots of a timeline repeat the decision of the first. */
    if (backup_folder_select(folder, timeline) && backup_folder_newest_snapshot(folder) != NULL) {
        return read_decision(folder, timeline);
    }
    if (!has_older_data(folder, timeline)) {
        return (struct backup_label_notes){0};
    }
    return find_parent(folder, timeline, path, &parent) == EVIDENCE_PARENT
               ? trace_origin(folder, parent)
               : (struct backup_label_notes){.descent = DESCENT_UNRELATED, .origin = timeline};
}
