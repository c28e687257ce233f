#include "offline/backup.h"

#include "base/mem.h"
#include "bootstrap/ids.h"
#include "codec/proto/pbwire.h"
#include "codec/proto/raftpb.h"
#include "offline/incomplete.h"
#include "storage/backend/backend.h"
#include "storage/bolt/bolt.h"
#include "storage/snap.h"

#include <inttypes.h>

/* Fields of InternalRaftRequest and of the v2 Request. */
#define FIELD_HEADER 100
#define FIELD_MEMBER_ATTRIBUTES 1301
#define FIELD_V2_METHOD 2
#define FIELD_V2_PATH 3

struct backup {
    const struct backup_options *options;
    struct disk *disk;
    struct arena arena;
    struct errbuf *why;
    const char *snap_dir;
    const char *wal_dir;
    const char *target_snap_dir;
    const char *target_wal_dir;
    struct snap snap; /* index 0: there is none */
    struct wal_contents log;
};

/* ---- the WAL --------------------------------------------------------------------------------- */

/* Loads the newest .snap file that the WAL has a record of, if there is one. */
static FALLIBLE load_snapshot(struct backup *b)
{
    struct wal_position *list = NULL;
    size_t count = 0;
    TRY(wal_snapshots(b->disk, b->wal_dir, &list, &count, b->why));
    enum err err = snap_load_matching(b->disk, b->snap_dir, list, count, &b->snap, NULL, b->why);
    mem_free(list);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Returns true for the v2 key of a member's name and URLs, such as "/0/members/8e9e05c52164694d/attributes". */
static bool is_member_attributes(struct slice path)
{
    struct slice prefix = SLICE("/0/members/");
    struct slice end = SLICE("/attributes");
    return slice_starts(path, prefix) && path.len > prefix.len + end.len &&
           slice_eq(slice_skip(path, path.len - end.len), end);
}

/* Returns false for entries that the new cluster must not apply: configuration changes, member attributes, and v3
 * requests unless with_v3 is set. */
static bool is_kept(const struct backup *b, const struct raft_entry *entry)
{
    struct slice method = SLICE_EMPTY;
    struct slice path = SLICE_EMPTY;
    bool has_header = false;
    struct pbwire_field field;
    if (entry->type != RAFT_ENTRY_NORMAL) {
        return false;
    }
    struct pbwire_iter it = pbwire_iter_init(raft_payload_slice(entry->payload));
    while (pbwire_next(&it, &field)) {
        if (field.number == FIELD_MEMBER_ATTRIBUTES) {
            return false;
        }
        has_header = has_header || field.number == FIELD_HEADER;
        method = field.number == FIELD_V2_METHOD ? field.bytes : method;
        path = field.number == FIELD_V2_PATH ? field.bytes : path;
    }
    if (method.len > 0) {
        return !(slice_eq_str(method, "PUT") && is_member_attributes(path));
    }
    return b->options->with_v3 || !has_header;
}

/* Empties the unwanted entries. Dropping them would renumber the later ones, and invalidate the database's indexes. */
static void blank_unwanted_entries(struct backup *b)
{
    size_t count = 0;
    for (size_t i = 0; i < b->log.entry_count; i++) {
        struct raft_entry *entry = &b->log.entries[i];
        if (entry->payload != NULL && !is_kept(b, entry)) {
            raft_payload_unref(&entry->payload);
            entry->payload = NULL;
            entry->type = RAFT_ENTRY_NORMAL;
            count++;
        }
    }
    LOG_INFO(b->options->log, "copying the WAL to the backup directory",
             log_u64("entries", b->log.entry_count), log_u64("emptied-entries", count));
}

struct waiting_write {
    struct wal_write write;
    bool is_done;
};

static void write_done(struct wal_write *write)
{
    CONTAINER_OF(write, struct waiting_write, write)->is_done = true;
}

/* Writes the snapshot record, the entries and the hard state, and waits until they are synced. */
static void append_and_wait(struct backup *b, struct wal *wal)
{
    struct wal_snapshot record = {
        .index = b->snap.index, .term = b->snap.term, .conf_state = b->snap.conf_state};
    struct waiting_write waiting = {
        .write = {.snapshot = b->snap.index == 0 ? NULL : &record,
                  .entries = b->log.entries,
                  .entry_count = b->log.entry_count,
                  .has_hard_state = b->log.has_hard_state,
                  .hard_state = b->log.hard_state,
                  .must_sync = true,
                  .done = write_done},
    };
    wal_append(wal, &waiting.write);
    while (!waiting.is_done) {
        env_poll(b->options->env, UINT64_MAX);
    }
}

/* Creates the target's WAL with new member and cluster IDs, and writes the entries to it. */
static FALLIBLE write_log(struct backup *b)
{
    struct id_generator ids;
    struct wal_config config = {.env = b->options->env, .dir = b->target_wal_dir};
    struct wal_contents contents = {0};
    struct wal *wal = NULL;
    struct buf bytes = {0};
    id_generator_init(&ids, 0, env_now_wall(b->options->env));
    struct raftpb_metadata metadata = {.node_id = id_generator_next(&ids)};
    metadata.cluster_id = id_generator_next(&ids);
    raftpb_metadata_put(buf_extend(&bytes, raftpb_metadata_size(&metadata)), &metadata);
    enum err err = wal_create(b->disk, b->target_wal_dir, buf_slice(&bytes), 0, b->why);
    buf_fini(&bytes);
    if (err == ERR_OK) {
        err = wal_open(&config, (struct wal_position){0}, &wal, &contents, b->why);
    }
    if (err == ERR_OK) {
        append_and_wait(b, wal);
    }
    wal_close(&wal);
    wal_contents_fini(&contents);
    return err;
}

/* ---- the database ---------------------------------------------------------------------------- */

static FALLIBLE copy_database(struct backup *b, const char *target)
{
    const char *source = arena_printf(&b->arena, "%s/db", b->snap_dir);
    const struct bolt_options options = {.read_only = true};
    struct bolt *db = NULL;
    enum err err = bolt_open(b->disk, source, &options, &db, b->why);
    if (err == ERR_LOCKED) {
        return errf(b->why, err,
                    "the database %s is in use by a running server; stop it, or use "
                    "--with-v3=false to back up only the v2 data",
                    source);
    }
    TRY(err);
    struct bolt_tx *tx = bolt_read_begin(db);
    err = bolt_tx_write_file(tx, target, b->why);
    bolt_read_end(&tx);
    bolt_close(&db);
    return err;
}

/* Removes the membership from the database. Without v3 data, also sets the consistent index to the WAL's commit
 * index. */
static FALLIBLE reset_membership(struct backup *b, struct bolt_tx *tx)
{
    static const enum backend_bucket dropped[] = {BUCKET_MEMBERS, BUCKET_MEMBERS_REMOVED,
                                                  BUCKET_CLUSTER};
    struct bolt_bucket *meta = NULL;
    uint8_t number[8];
    for (size_t i = 0; i < ARRAY_LEN(dropped); i++) {
        enum err err = bolt_bucket_drop(bolt_root(tx), slice_str(backend_bucket_name(dropped[i])));
        if (err != ERR_NOT_FOUND) {
            TRY(err);
        }
    }
    if (b->options->with_v3) {
        return ERR_OK;
    }
    TRY(bolt_bucket_ensure(bolt_root(tx), slice_str(backend_bucket_name(BUCKET_META)), &meta));
    put_be64(number, b->log.hard_state.commit);
    TRY(bolt_put(meta, SLICE("consistent_index"), slice_of(number, sizeof(number))));
    put_be64(number, b->log.hard_state.term);
    return bolt_put(meta, SLICE("term"), slice_of(number, sizeof(number)));
}

static FALLIBLE write_database(struct backup *b)
{
    const char *path = arena_printf(&b->arena, "%s/db", b->target_snap_dir);
    struct bolt_options options = {.no_freelist_sync = true};
    struct bolt *db = NULL;
    struct bolt_tx *tx = NULL;
    if (b->options->with_v3) {
        TRY(copy_database(b, path));
    }
    TRY(bolt_open(b->disk, path, &options, &db, b->why));
    enum err err = bolt_write_begin(db, &tx, b->why);
    if (err == ERR_OK) {
        err = reset_membership(b, tx);
        if (err != ERR_OK) {
            errf(b->why, err, "%s: %s", path, bolt_tx_why(tx));
        }
    }
    if (err == ERR_OK) {
        err = bolt_commit(&tx, b->why);
    }
    bolt_rollback(&tx);
    bolt_close(&db);
    return err;
}

/* ---- the backup ------------------------------------------------------------------------------ */

static void set_has_any(const char *, void *ctx)
{
    bool *has_any = ctx;
    *has_any = true;
}

/* Fails unless the target is empty. This is checked before the target is marked as incomplete
 * (offline/incomplete.h), because it may be a member's directory by mistake. */
static FALLIBLE check_target(struct backup *b)
{
    bool has_any = false;
    enum err err = disk_list(b->disk, b->target_snap_dir, set_has_any, &has_any, b->why);
    TRY(err == ERR_NOT_FOUND ? ERR_OK : err);
    if (has_any) {
        return errf(b->why, ERR_EXISTS, "%s is not empty", b->target_snap_dir);
    }
    TRY(wal_exists(b->disk, b->target_wal_dir, &has_any, b->why));
    return has_any
               ? errf(b->why, ERR_EXISTS, "%s: a write-ahead log already exists", b->target_wal_dir)
               : ERR_OK;
}

static FALLIBLE run(struct backup *b)
{
    TRY(check_target(b));
    TRY(load_snapshot(b));
    TRY(wal_read(b->disk, b->wal_dir, (struct wal_position){b->snap.index, b->snap.term}, &b->log,
                 b->why));
    blank_unwanted_entries(b);
    TRY(incomplete_mark(b->disk, b->options->backup_dir, b->why));
    enum err err = check_target(b); /* An overlapping run may have finished meanwhile. */
    if (err != ERR_OK) {
        (void)!incomplete_clear(b->disk, b->options->backup_dir, NULL);
        return err;
    }
    TRY(wal_create_dir(b->disk, b->target_snap_dir, b->why));
    if (b->snap.index > 0) {
        TRY(snap_save(b->disk, b->target_snap_dir, &b->snap, b->why));
    }
    TRY(write_database(b));
    TRY(disk_sync_dir(b->disk, b->target_snap_dir, b->why));
    TRY(write_log(b));
    return incomplete_clear(b->disk, b->options->backup_dir, b->why);
}

FALLIBLE backup_run(const struct backup_options *options, struct errbuf *why)
{
    struct backup b = {.options = options, .disk = options->env->disk, .why = why};
    struct arena *arena = &b.arena;
    arena_init(arena);
    b.snap_dir = arena_printf(arena, "%s/member/snap", options->data_dir);
    b.target_snap_dir = arena_printf(arena, "%s/member/snap", options->backup_dir);
    b.wal_dir = options->wal_dir != NULL ? options->wal_dir
                                         : arena_printf(arena, "%s/member/wal", options->data_dir);
    b.target_wal_dir = options->backup_wal_dir != NULL
                           ? options->backup_wal_dir
                           : arena_printf(arena, "%s/member/wal", options->backup_dir);
    enum err err = run(&b);
    snap_fini(&b.snap);
    wal_contents_fini(&b.log);
    arena_fini(arena);
    return err;
}
