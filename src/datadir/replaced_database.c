#include "datadir/replaced_database.h"

#include "base/mem.h"
#include "storage/backend/backend.h"
#include "storage/bolt/bolt.h"

#include <inttypes.h>

#define NAME_PREFIX "db.replaced-"
/* The number of newest rows to compare. Histories that forked earlier practically never agree on all of them. */
#define ROWS_COMPARED 256

/* ---- comparing ------------------------------------------------------------------------------- */

/* The bucket `key` of one database. */
struct row_set {
    struct bolt_bucket *rows;
    int64_t compacted; /* Rows up to this revision may have been removed. */
};

static FALLIBLE row_set_open(struct bolt_tx *tx, struct row_set *out)
{
    struct bolt_bucket *meta = NULL;
    struct slice value;
    TRY(bolt_bucket(bolt_root(tx), slice_str(backend_bucket_name(BUCKET_KEY)), &out->rows));
    TRY(bolt_bucket(bolt_root(tx), slice_str(backend_bucket_name(BUCKET_META)), &meta));
    enum err err = bolt_get(meta, SLICE("scheduledCompactRev"), &value);
    out->compacted = err == ERR_OK && value.len >= 8 ? (int64_t)get_be64(value.data) : 0;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Returns true if `row`, from the other database, does not contradict `set`: the set has an equal row, or may have
 * compacted it. Increments *common if the set has a row of that revision. */
static bool check_row(const struct row_set *set, const struct bolt_item *row, size_t *common)
{
    struct slice value;
    enum err err = bolt_get(set->rows, row->key, &value);
    if (err == ERR_NOT_FOUND) {
        return row->key.len >= 8 && (int64_t)get_be64(row->key.data) <= set->compacted;
    }
    ++*common;
    return err == ERR_OK && slice_eq(value, row->value);
}

/* Looks up our newest row in the received database, and then up to ROWS_COMPARED of its earlier rows in ours. */
enum database_relation replaced_database_compare(struct bolt_tx *own, struct bolt_tx *received)
{
    struct row_set ours = {0};
    struct row_set theirs = {0};
    struct bolt_cursor cursor;
    struct bolt_item newest;
    struct bolt_item row;
    size_t common = 0;
    if (row_set_open(own, &ours) != ERR_OK || row_set_open(received, &theirs) != ERR_OK) {
        return DATABASE_DIVERGED;
    }
    bolt_cursor_init(&cursor, ours.rows);
    enum err err = bolt_cursor_last(&cursor, &newest);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? DATABASE_CONTINUED : DATABASE_DIVERGED;
    }
    if (!check_row(&theirs, &newest, &common)) {
        return DATABASE_DIVERGED;
    }
    bolt_cursor_init(&cursor, theirs.rows);
    err = bolt_cursor_seek(&cursor, newest.key, &row);
    if (err == ERR_OK) {
        err = bolt_cursor_prev(&cursor, &row);
    } else if (err == ERR_NOT_FOUND) {
        err = bolt_cursor_last(&cursor, &row);
    }
    for (size_t i = 0; i < ROWS_COMPARED && err == ERR_OK; i++) {
        if (!check_row(&ours, &row, &common)) {
            return DATABASE_DIVERGED;
        }
        err = bolt_cursor_prev(&cursor, &row);
    }
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        return DATABASE_DIVERGED;
    }
    return common > 0 ? DATABASE_CONTINUED : DATABASE_UNKNOWN;
}

/* ---- keeping --------------------------------------------------------------------------------- */

struct copies {
    struct disk *disk;
    const char *dir;
    uint64_t live_inode;
    size_t count;
    char *live_link; /* a hard link to the live database, left by a crash before the replacement */
};

/* Counts a db.replaced-* file, unless it is a hard link to the live database. */
static void count_copy(const char *name, void *ctx)
{
    struct copies *copies = ctx;
    struct file_info info;
    if (!slice_starts(slice_str(name), SLICE(NAME_PREFIX))) {
        return;
    }
    char *path = mem_printf("%s/%s", copies->dir, name);
    if (copies->live_inode != 0 && disk_stat(copies->disk, path, &info, NULL) == ERR_OK &&
        info.inode == copies->live_inode) {
        mem_free(copies->live_link);
        copies->live_link = path;
    } else {
        copies->count++;
        mem_free(path);
    }
}

/* Fails if the limit of copies is reached. Otherwise sets *live_link_out to an existing hard link to the live
 * database, which the caller frees, or to NULL. */
static FALLIBLE check_copy_limit(struct disk *disk, const struct config *config,
                                 char **live_link_out, struct errbuf *why)
{
    struct file_info live;
    TRY(disk_stat(disk, config_backend_path(config), &live, why));
    struct copies copies = {.disk = disk, .dir = config_snap_dir(config), .live_inode = live.inode};
    enum err err = disk_list(disk, copies.dir, count_copy, &copies, why);
    if (err == ERR_OK && copies.count >= REPLACED_DATABASES_MAX) {
        err = errf(why, ERR_EXISTS,
                   "%s already holds %zu replaced databases (" NAME_PREFIX
                   "*); move or delete one, so that the current database can be kept",
                   copies.dir, copies.count);
    }
    if (err != ERR_OK) {
        mem_free(copies.live_link);
        return err;
    }
    *live_link_out = copies.live_link;
    return ERR_OK;
}

FALLIBLE replaced_database_check_room(struct disk *disk, const struct config *config,
                                      struct errbuf *why)
{
    char *live_link = NULL;
    TRY(check_copy_limit(disk, config, &live_link, why));
    mem_free(live_link);
    return ERR_OK;
}

static char *unused_path(struct disk *disk, const struct config *config, int64_t unix_time)
{
    char *path = NULL;
    do {
        mem_free(path);
        path = mem_printf("%s/" NAME_PREFIX "%" PRId64, config_snap_dir(config), unix_time++);
    } while (disk_exists(disk, path));
    return path;
}

FALLIBLE replaced_database_keep(struct disk *disk, const struct config *config, int64_t unix_time,
                                char **path_out, struct errbuf *why)
{
    char *path = NULL;
    enum err err = ERR_OK;
    TRY(check_copy_limit(disk, config, &path, why));
    if (path == NULL) {
        path = unused_path(disk, config, unix_time);
        err = disk_link(disk, config_backend_path(config), path, why);
    }
    if (err == ERR_OK) {
        err = disk_sync_dir(disk, config_snap_dir(config), why);
    }
    if (err != ERR_OK) {
        mem_free(path);
        return err_wrap(why, err, "cannot keep a copy of the current database");
    }
    *path_out = path;
    return ERR_OK;
}

/* ---- the unconfirmed copy -------------------------------------------------------------------- */

static char *unconfirmed_path(const struct config *config)
{
    return mem_printf("%s/db.unconfirmed", config_snap_dir(config));
}

bool unconfirmed_database_exists(struct disk *disk, const struct config *config)
{
    char *path = unconfirmed_path(config);
    bool exists = disk_exists(disk, path);
    mem_free(path);
    return exists;
}

FALLIBLE unconfirmed_database_write(struct disk *disk, const struct config *config,
                                    struct bolt_tx *tx, struct errbuf *why)
{
    TRY(replaced_database_check_room(disk, config, why));
    char *temporary = mem_printf("%s/db.tmp.copy", config_snap_dir(config));
    char *path = unconfirmed_path(config);
    enum err err = bolt_tx_write_file(tx, temporary, why);
    if (err == ERR_OK) {
        err = disk_rename(disk, temporary, path, why);
    }
    if (err == ERR_OK) {
        err = disk_sync_dir(disk, config_snap_dir(config), why);
    }
    if (err != ERR_OK) {
        (void)!disk_unlink(disk, temporary, NULL);
        (void)!disk_unlink(disk, path, NULL);
    }
    mem_free(path);
    mem_free(temporary);
    return err;
}

FALLIBLE unconfirmed_database_keep(struct disk *disk, const struct config *config,
                                   int64_t unix_time, char **path_out, struct errbuf *why)
{
    char *source = unconfirmed_path(config);
    char *target = unused_path(disk, config, unix_time);
    enum err err = disk_rename(disk, source, target, why);
    mem_free(source);
    if (err == ERR_OK) {
        err = disk_sync_dir(disk, config_snap_dir(config), why);
    }
    if (err != ERR_OK) {
        mem_free(target);
        return err;
    }
    *path_out = target;
    return ERR_OK;
}

FALLIBLE unconfirmed_database_delete(struct disk *disk, const struct config *config,
                                     struct errbuf *why)
{
    char *path = unconfirmed_path(config);
    enum err err = disk_unlink(disk, path, why);
    mem_free(path);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}
