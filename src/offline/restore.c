/* The steps of a restore, in this order:
 *
 *   1. the directory is marked as incomplete (offline/incomplete.h)
 *   2. the database is copied to "db.tmp.restore", its digest checked
 *   3. with a backup's folder: the changes after the snapshot are written there, and it is compacted as the cluster was
 *   4. one transaction there: members replaced, consistent index and term set to the log's end, and, if asked
 *      for, the revision bumped
 *   5. the log, whose IDs may depend on the data: one entry a member, the hard state
 *   6. the .snap file, then its record in the log
 *   7. the database gets its name, and the mark is removed */
#include "offline/restore.h"

#include "backup/finish.h"
#include "backup/snapshot.h"
#include "base/digest.h"
#include "base/mem.h"
#include "base/text/url.h"
#include "bootstrap/initial_cluster.h"
#include "codec/proto/raftpb.h"
#include "config/config.h"
#include "machine/alarm.h"
#include "machine/machine.h"
#include "offline/incomplete.h"
#include "offline/snapshot_file.h"
#include "state/membership/member.h"
#include "storage/backend/backend.h"
#include "storage/bolt/bolt.h"
#include "storage/revision.h"
#include "storage/side_file.h"
#include "storage/snap.h"
#include "storage/wal/wal.h"

#include <inttypes.h>
#include <stdio.h>

#define RESTORE_TERM 1
#define SHORT_LOG_BYTES ((uint64_t)64 << 10)
/* In the bucket `meta`: the cluster ID that the token alone gives, and the seed of the IDs that the restore gave. */
#define DERIVED_IDS_KEY "restoreDerivedIDs"
/* In the bucket `meta`: when a restore last took the revision from the clock, in milliseconds since 1970. */
#define CHOSEN_AT_KEY "restoreChosenAt"

struct restore {
    const struct restore_options *options;
    struct disk *disk;
    struct arena arena;
    struct errbuf *why;
    const char *snap_dir;
    const char *db_path;
    const char *temporary;
    const char *wal_dir;
    struct url_map map; /* --initial-cluster */
    struct member_set *members;
    struct raft_conf_state conf_state;
    uint64_t cluster_id;
    uint64_t member_id; /* our own */
    int64_t revision;   /* of the restored data, before any bump */
    bool had_data_dir;  /* an empty one */
};

/* ---- who is in the new cluster -------------------------------------------------------------- */

static FALLIBLE add_members(struct restore *r, const char *token)
{
    struct initial_cluster initial_cluster;
    TRY(initial_cluster_init(&initial_cluster, &r->map, token, r->options->name, r->why));
    member_set_free(&r->members);
    r->conf_state = (struct raft_conf_state){0};
    r->members = initial_cluster.members;
    r->cluster_id = initial_cluster.cluster_id;
    r->member_id = initial_cluster.self;
    for (size_t i = 0; i < member_set_count(r->members); i++) {
        bool has_room = raft_id_set_add(&r->conf_state.voters, member_set_at(r->members, i)->id);
        ASSERT(has_room);
    }
    return ERR_OK;
}

static void log_members(const struct restore *r)
{
    for (size_t i = 0; i < member_set_count(r->members); i++) {
        const struct member *member = member_set_at(r->members, i);
        LOG_INFO(r->options->log, "added member", log_hex("cluster-id", r->cluster_id),
                 log_str("local-member-id", "0"), log_hex("added-peer-id", member->id),
                 log_strs("added-peer-peer-urls",
                          (const char *const *)(const void *)member->peer_urls.urls,
                          member->peer_urls.count),
                 log_bool("added-peer-is-learner", false));
    }
}

static FALLIBLE found_cluster(struct restore *r)
{
    struct url_list advertised;
    TRY(url_list_parse(&r->arena, slice_str(r->options->peer_urls), &advertised, r->why));
    struct config_bootstrap initial_cluster = {
        .arena = &r->arena,
        .name = r->options->name,
        .initial_cluster = r->options->initial_cluster,
        .advertised = &advertised,
        .resolver = r->options->env->resolver,
        .log = r->options->log,
    };
    TRY(config_check_bootstrap(&initial_cluster, &r->map, r->why));
    return add_members(r, r->options->initial_cluster_token);
}

/* Gives the members IDs that depend on `position`, so that hosts which have restored different revisions refuse each
 * other. The hosts restore independently, perhaps from the snapshots of different members, so only replicated rows may
 * count besides. The seed of the previous restore keeps successive restores of one revision apart. */
static FALLIBLE derive_ids(struct restore *r, struct bolt_bucket *meta, const char *token,
                           uint64_t position)
{
    uint8_t record[16] = {0};
    struct slice stored = SLICE_EMPTY;
    enum err err = bolt_get(meta, SLICE(DERIVED_IDS_KEY), &stored);
    TRY(err == ERR_NOT_FOUND ? ERR_OK : err);
    if (stored.len == sizeof(record)) {
        memcpy(record, stored.data, sizeof(record));
    }
    if (r->options->keeps_old_ids) {
        return ERR_OK;
    }
    uint64_t seed = hash64(position, slice_of(record, sizeof(record)));
    put_be64(record, r->cluster_id);
    put_be64(record + 8, seed);
    TRY(add_members(r, arena_printf(&r->arena, "%s/%" PRIx64, token, seed)));
    return bolt_put(meta, SLICE(DERIVED_IDS_KEY), slice_of(record, sizeof(record)));
}

/* Derives the IDs again, from the restored data (offline/restore_id.h). */
static FALLIBLE identify(struct restore *r, struct bolt_tx *tx, struct bolt_bucket *meta)
{
    const struct restore_options *options = r->options;
    struct restore_id *id = options->id;
    uint64_t state = 0;
    TRY(restore_id_hash_state(tx, &state));
    if (options->repeats_id && state != id->state) {
        return errf(r->why, ERR_INVALID,
                    "the restored data differs from that of the host that printed this "
                    "--restore-id; use all arguments that it printed, and a copy of the same "
                    "backup files");
    }
    id->state = state;
    if (!options->repeats_id && (r->map.count == 1 || !options->has_own_token)) {
        id->generation = env_random_u64(options->env);
    }
    const char *token = arena_printf(&r->arena, "%s/%" PRIx64 "/%" PRIx64,
                                     options->initial_cluster_token, id->generation, state);
    TRY(add_members(r, token));
    TRY(derive_ids(r, meta, token, state));
    if (options->repeats_id && r->cluster_id != id->cluster_id) {
        return errf(r->why, ERR_INVALID,
                    "this member would be in another cluster than the host that printed this "
                    "--restore-id; use the --initial-cluster and the --initial-cluster-token that "
                    "it printed");
    }
    id->cluster_id = r->cluster_id;
    return ERR_OK;
}

/* ---- the directory -------------------------------------------------------------------------- */

static void note_name(const char *, void *ctx)
{
    bool *has_any = ctx;
    *has_any = true;
}

static FALLIBLE check_folders(struct restore *r)
{
    const char *data_dir = r->options->data_dir;
    struct errbuf ignored;
    bool has_any = false;
    r->had_data_dir = disk_exists(r->disk, data_dir);
    if (r->had_data_dir &&
        (disk_list(r->disk, data_dir, note_name, &has_any, &ignored) != ERR_OK || has_any)) {
        return errf(r->why, ERR_INVALID, "data-dir \"%s\" not empty or could not be read",
                    data_dir);
    }
    if (r->options->wal_dir != NULL && disk_exists(r->disk, r->options->wal_dir)) {
        return errf(r->why, ERR_INVALID, "wal-dir \"%s\" exists", r->options->wal_dir);
    }
    return ERR_OK;
}

/* ---- the database --------------------------------------------------------------------------- */

static FALLIBLE copy_database(struct restore *r)
{
    const struct restore_options *options = r->options;
    if (options->takes_snapshot) {
        return disk_rename(r->disk, options->snapshot_path, r->temporary, r->why);
    }
    const struct snapshot_copy copy = {.disk = r->disk,
                                       .source = options->snapshot_path,
                                       .target = r->temporary,
                                       .skip_hash_check = options->skip_hash_check,
                                       .progress = options->progress,
                                       .ctx = options->ctx};
    enum err err = snapshot_file_copy(&copy, r->why);
    if ((err == ERR_CORRUPT || err == ERR_INVALID) && options->chain != NULL) {
        options->folder->unreadable = options->chain->snapshot;
        if (strstr(r->why->text, options->snapshot_path) == NULL) {
            err_wrap(r->why, err, "%s", options->snapshot_path);
        }
    }
    return err;
}

static void add_time(void *ctx, const struct changefile_point *point)
{
    const struct restore *r = ctx;
    struct timeline *times = r->options->times;
    /* The service has not observed the period before this point. Only the short window of a verified point makes
     * such a period unknown; its last poll is the confirmation. */
    if (point->is_after_step && times->count > 0 &&
        times->points[times->count - 1].revision < point->revision) {
        times->points[times->count - 1].confirmed_ms = times->points[times->count - 1].ms;
    }
    timeline_add(times, (struct timeline_point){.ms = point->ms, .revision = point->revision});
}

static FALLIBLE write_times(struct restore *r)
{
    struct timeline *times = r->options->times;
    const char *dir = arena_printf(&r->arena, "%s/member", r->options->data_dir);
    struct buf text = {0};
    if (times == NULL) {
        return ERR_OK;
    }
    timeline_write_head(r->cluster_id, &text);
    for (size_t i = 0; i < times->count; i++) {
        timeline_write(times->points[i], &text);
    }
    if (!r->options->is_temporary && times->count > 0) {
        int64_t last_ms = times->points[times->count - 1].ms;
        times->discarded_from_ms =
            last_ms > times->discarded_from_ms ? last_ms : times->discarded_from_ms;
        timeline_write_discarded(times, &text);
    }
    enum err err = side_file_write(r->disk, dir, SIDE_FILE_TIMES, buf_slice(&text), r->why);
    buf_fini(&text);
    return err;
}

static void show_progress(void *ctx, uint64_t done, uint64_t total)
{
    const struct restore *r = ctx;
    if (r->options->progress != NULL) {
        r->options->progress(r->options->ctx, done, total);
    }
}

static FALLIBLE add_changes(struct restore *r)
{
    const struct restore_options *options = r->options;
    const struct backup_replay replay = {
        .folder = options->folder,
        .chain = options->chain,
        .revision = options->revision,
        .database = r->temporary,
        .needs_users = options->needs_users,
        .users_ms = options->users_ms,
        .point = options->times == NULL ? NULL : add_time,
        .progress = show_progress,
        .ctx = r,
        .now_ms = env_now_wall(options->env) / (int64_t)NS_PER_MS,
    };
    const struct backup_rows rows = {
        .disk = r->disk, .database = r->temporary, .seed = env_random_u64(options->env)};
    if (options->chain == NULL) {
        return ERR_OK;
    }
    TRY(backup_replay_run(&replay, options->findings, r->why));
    /* A chosen revision leaves the rest of the compaction to the server, which saves copying the database again. */
    int64_t compact_revision = options->mark_compacted && !options->chooses_revision
                                   ? options->revision
                                   : options->findings->compact_revision;
    if (options->repeats_id && options->id->compact_revision <= options->revision) {
        compact_revision = options->id->compact_revision;
    } else if (options->id != NULL) {
        options->id->compact_revision = compact_revision;
    }
    TRY(backup_compact(&rows, compact_revision, r->why));
    return backup_keep_attached(&rows, &options->findings->default_ttl_leases, r->why);
}

static FALLIBLE fresh_bucket(struct bolt_tx *tx, const char *name, struct bolt_bucket **out)
{
    enum err err = bolt_bucket_drop(bolt_root(tx), slice_str(name));
    if (err != ERR_NOT_FOUND) {
        TRY(err);
    }
    return bolt_bucket_create(bolt_root(tx), slice_str(name), out);
}

static FALLIBLE put_members(const struct restore *r, struct bolt_tx *tx)
{
    struct bolt_bucket *bucket = NULL;
    struct buf row = {0};
    enum err err = ERR_OK;
    TRY(fresh_bucket(tx, backend_bucket_name(BUCKET_MEMBERS_REMOVED), &bucket));
    TRY(fresh_bucket(tx, backend_bucket_name(BUCKET_MEMBERS), &bucket));
    for (size_t i = 0; i < member_set_count(r->members) && err == ERR_OK; i++) {
        const struct member *member = member_set_at(r->members, i);
        char key[24];
        snprintf(key, sizeof(key), "%" PRIx64, member->id);
        buf_reset(&row);
        member_encode_row(member, &row);
        err = bolt_put(bucket, slice_str(key), buf_slice(&row));
    }
    buf_fini(&row);
    return err;
}

static FALLIBLE put_meta(const struct restore *r, struct bolt_bucket *meta)
{
    struct buf json = {0};
    uint8_t number[8];
    put_be64(number, member_set_count(r->members));
    TRY(bolt_put(meta, SLICE("consistent_index"), slice_of(number, sizeof(number))));
    put_be64(number, RESTORE_TERM);
    TRY(bolt_put(meta, SLICE("term"), slice_of(number, sizeof(number))));
    conf_state_json(&r->conf_state, &json);
    enum err err = bolt_put(meta, SLICE("confState"), buf_slice(&json));
    buf_fini(&json);
    return err;
}

/* The last row of the bucket `key`. An empty store has revision 1, and no row. */
struct last_row {
    struct revision revision;
    bool is_tombstone;
    struct slice value;
};

static FALLIBLE read_last_row(struct bolt_tx *tx, struct bolt_bucket **keys_out,
                              struct last_row *out)
{
    struct bolt_cursor cursor;
    struct bolt_item item;
    *out = (struct last_row){.revision = {.main = 1}};
    TRY(bolt_bucket_ensure(bolt_root(tx), slice_str(backend_bucket_name(BUCKET_KEY)), keys_out));
    bolt_cursor_init(&cursor, *keys_out);
    enum err err = bolt_cursor_last(&cursor, &item);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    out->value = item.value;
    return revision_decode(item.key, &out->revision, &out->is_tombstone);
}

/* Hashes the old and the new revision, and the last write. That is the same in all snapshots of one revision, however far
 * they are compacted, unless the write is a deletion, whose row compaction may have removed. */
static FALLIBLE hash_position(const struct restore *r, struct bolt_tx *tx, uint64_t *out)
{
    uint8_t numbers[16];
    struct bolt_bucket *keys = NULL;
    struct last_row last;
    TRY(read_last_row(tx, &keys, &last));
    uint64_t bump = r->options->revision_bump;
    bool is_put = !last.is_tombstone && last.revision.main == r->revision;
    put_be64(numbers, (uint64_t)r->revision);
    put_be64(numbers + 8, bump == 0 ? 0 : (uint64_t)r->revision + bump);
    *out = hash64(hash64(0, slice_of(numbers, sizeof(numbers))), is_put ? last.value : SLICE_EMPTY);
    return ERR_OK;
}

static FALLIBLE choose_revision(const struct restore *r, struct bolt_bucket *meta, int64_t highest,
                                int64_t *out)
{
    struct slice stored = SLICE_EMPTY;
    enum err err = bolt_get(meta, SLICE(CHOSEN_AT_KEY), &stored);
    TRY(err == ERR_NOT_FOUND ? ERR_OK : err);
    int64_t previous_ms = stored.len == sizeof(int64_t) ? (int64_t)get_be64(stored.data) : 0;
    r->options->id->chosen_ms = env_now_wall(r->options->env) / (int64_t)NS_PER_MS;
    int64_t revision = restore_id_choose_revision(highest, previous_ms, r->options->id->chosen_ms);
    if (revision >= RESTORE_REVISION_LIMIT) {
        return errf(r->why, ERR_INVALID,
                    "the next revision would exceed 2^53, which many clients cannot represent; "
                    "choose the revision with `etcdutl snapshot restore --bump-revision=N "
                    "--mark-compacted`");
    }
    *out = revision;
    return ERR_OK;
}

static FALLIBLE find_bump(const struct restore *r, struct bolt_bucket *meta, int64_t base,
                          uint64_t *out)
{
    const struct restore_options *options = r->options;
    int64_t revision = 0;
    if (!options->chooses_revision) {
        *out = options->revision_bump;
        return base > REVISION_MAIN_MAX || *out > (uint64_t)(REVISION_MAIN_MAX - base)
                   ? errf(r->why, ERR_INVALID, "--bump-revision %" PRIu64 " is too large", *out)
                   : ERR_OK;
    }
    TRY(choose_revision(r, meta, base, &revision));
    *out = (uint64_t)(revision - base);
    return ERR_OK;
}

/* An empty row far above the last one, and, if asked for, everything below it compacted. */
static FALLIBLE bump_revision(struct restore *r, struct bolt_tx *tx, struct bolt_bucket *meta)
{
    uint8_t name[TOMBSTONE_LEN];
    struct bolt_bucket *keys = NULL;
    uint64_t bump = 0;
    TRY(bolt_bucket_ensure(bolt_root(tx), slice_str(backend_bucket_name(BUCKET_KEY)), &keys));
    /* Upstream counts from the last row, which differs between snapshots if a compaction removes a final deletion. */
    int64_t base = r->options->bump_base > r->revision ? r->options->bump_base : r->revision;
    TRY(find_bump(r, meta, base, &bump));
    if (r->options->id != NULL && r->options->id->chosen_ms != 0) {
        uint8_t time[8];
        put_be64(time, (uint64_t)r->options->id->chosen_ms);
        TRY(bolt_put(meta, SLICE(CHOSEN_AT_KEY), slice_of(time, sizeof(time))));
    }
    struct revision bumped = {.main = base + (int64_t)bump};
    LOG_INFO(r->options->log, "bumping latest revision", log_i64("latest-revision", base),
             log_u64("bump-amount", bump), log_i64("new-latest-revision", bumped.main));
    if (r->options->report != NULL) {
        r->options->report->revision_bump = bump;
        r->options->report->new_revision = bumped.main;
    }
    TRY(bolt_put(keys, revision_encode(bumped, false, name), SLICE_EMPTY));
    if (!r->options->mark_compacted) {
        return ERR_OK;
    }
    LOG_INFO(r->options->log, "marking revision compacted", log_i64("revision", bumped.main));
    return bolt_put(meta, SLICE("scheduledCompactRev"), revision_encode(bumped, false, name));
}

static FALLIBLE list_alarms(struct bolt_tx *tx, struct buf *out)
{
    struct bolt_bucket *bucket = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    enum err err =
        bolt_bucket(bolt_root(tx), slice_str(backend_bucket_name(BUCKET_ALARM)), &bucket);
    if (err == ERR_OK) {
        bolt_cursor_init(&cursor, bucket);
        err = bolt_cursor_first(&cursor, &item);
    }
    for (; err == ERR_OK; err = bolt_cursor_next(&cursor, &item)) {
        struct alarm alarm;
        if (alarm_decode(item.key, &alarm) == ERR_OK) {
            buf_printf(out, "%s%s of member %" PRIx64, out->len == 0 ? "" : ", ",
                       alarm_type_name(alarm.type), alarm.member_id);
        }
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static FALLIBLE change_rows(struct restore *r, struct bolt_tx *tx)
{
    struct bolt_bucket *meta = NULL;
    TRY(bolt_bucket_ensure(bolt_root(tx), slice_str(backend_bucket_name(BUCKET_META)), &meta));
    if (r->options->report != NULL) {
        r->options->report->member_count = r->map.count;
        r->options->report->revision = r->revision;
        TRY(list_alarms(tx, &r->options->report->alarms));
    }
    if (r->options->chain != NULL || r->options->clears_alarms) {
        struct bolt_bucket *alarms = NULL;
        TRY(fresh_bucket(tx, backend_bucket_name(BUCKET_ALARM), &alarms));
    }
    if (r->options->chain != NULL && r->options->id != NULL) {
        uint8_t timeline[8];
        put_be64(timeline, r->options->folder->timeline);
        TRY(bolt_put(meta, SLICE(BACKUP_RESTORED_KEY), slice_of(timeline, sizeof(timeline))));
    }
    uint64_t position = 0;
    TRY(hash_position(r, tx, &position));
    if (r->options->revision_bump > 0 || r->options->chooses_revision) {
        TRY(bump_revision(r, tx, meta));
    }
    TRY(r->options->id != NULL ? identify(r, tx, meta)
                               : derive_ids(r, meta, r->options->initial_cluster_token, position));
    log_members(r);
    TRY(put_members(r, tx));
    return put_meta(r, meta);
}

static FALLIBLE change_database(struct restore *r)
{
    struct bolt_options options = {
        .no_freelist_sync = true, .no_sync = r->options->is_temporary, .is_new_copy = true};
    struct bolt *db = NULL;
    struct bolt_tx *tx = NULL;
    struct backup_snapshot_info info;
    TRY(backup_snapshot_read_info(r->disk, r->temporary, &info, r->why));
    r->revision = info.revision;
    TRY(bolt_open(r->disk, r->temporary, &options, &db, r->why));
    /* Opening has verified every page, unless the file lists its free pages. */
    enum err err =
        bolt_head(db).freelist == BOLT_NO_FREELIST ? ERR_OK : bolt_verify_pages(db, r->why);
    if (err == ERR_OK) {
        err = bolt_write_begin(db, &tx, r->why);
    }
    if (err == ERR_OK) {
        r->why->text[0] = '\0';
        err = change_rows(r, tx);
        if (err == ERR_OK) {
            err = bolt_commit(&tx, r->why);
        } else if (r->why->text[0] == '\0') {
            errf(r->why, err, "%s: %s", r->options->snapshot_path,
                 bolt_tx_why(tx)[0] == '\0'
                     ? "the snapshot's last database record has an invalid revision"
                     : bolt_tx_why(tx));
        }
        bolt_rollback(&tx);
    }
    bolt_close(&db);
    return err;
}

/* ---- the log -------------------------------------------------------------------------------- */

struct waiting_write {
    struct wal_write write;
    bool is_done;
};

static void write_done(struct wal_write *write)
{
    CONTAINER_OF(write, struct waiting_write, write)->is_done = true;
}

static void append_and_wait(struct restore *r, struct wal *wal, struct waiting_write *waiting)
{
    waiting->write.must_sync = true;
    waiting->write.done = write_done;
    wal_append(wal, &waiting->write);
    while (!waiting->is_done) {
        env_poll(r->options->env, UINT64_MAX);
    }
}

static void append_entries(struct restore *r, struct wal *wal)
{
    size_t count = member_set_count(r->members);
    struct raft_entry *entries = mem_array(count, sizeof(entries[0]));
    for (size_t i = 0; i < count; i++) {
        entries[i] = (struct raft_entry){
            .index = i + 1,
            .term = RESTORE_TERM,
            .type = RAFT_ENTRY_CONF_CHANGE,
            .payload = initial_cluster_entry(member_set_at(r->members, i)),
        };
    }
    struct waiting_write waiting = {
        .write = {.entries = entries,
                  .entry_count = count,
                  .has_hard_state = true,
                  .hard_state = {.term = RESTORE_TERM,
                                 .vote = member_set_at(r->members, 0)->id,
                                 .commit = count}},
    };
    append_and_wait(r, wal, &waiting);
    for (size_t i = 0; i < count; i++) {
        raft_payload_unref(&entries[i].payload);
    }
    mem_free(entries);
}

static FALLIBLE append_snapshot(struct restore *r, struct wal *wal)
{
    struct buf document = {0};
    struct wal_snapshot record = {
        .index = member_set_count(r->members),
        .term = RESTORE_TERM,
        .conf_state = r->conf_state,
    };
    if (r->options->v2 == NULL) {
        member_set_encode_v2(r->members, &document);
    } else {
        member_set_write_v2(r->members, r->options->v2);
        v2store_save(r->options->v2, &document);
    }
    struct snap snap = {
        .index = record.index,
        .term = record.term,
        .conf_state = record.conf_state,
        .data = buf_slice(&document),
    };
    enum err err = snap_save(r->disk, r->snap_dir, &snap, r->why);
    if (err == ERR_OK) {
        struct waiting_write waiting = {.write = {.snapshot = &record}};
        append_and_wait(r, wal, &waiting);
    }
    buf_fini(&document);
    return err;
}

static FALLIBLE make_log(struct restore *r)
{
    struct raftpb_metadata metadata = {.node_id = r->member_id, .cluster_id = r->cluster_id};
    uint64_t segment_bytes = r->options->is_temporary ? SHORT_LOG_BYTES : 0;
    struct wal_config config = {.env = r->options->env,
                                .dir = r->wal_dir,
                                .segment_bytes = segment_bytes,
                                .unsafe_no_fsync = r->options->is_temporary};
    struct wal_contents contents = {0};
    struct wal *wal = NULL;
    struct buf bytes = {0};
    raftpb_metadata_put(buf_extend(&bytes, raftpb_metadata_size(&metadata)), &metadata);
    /* wal_open() extends a short segment, and would read all the zeros of a full-sized one. */
    enum err err = wal_create(r->disk, r->wal_dir, buf_slice(&bytes), SHORT_LOG_BYTES, r->why);
    buf_fini(&bytes);
    if (err == ERR_OK) {
        err = wal_open(&config, (struct wal_position){0}, &wal, &contents, r->why);
    }
    if (err == ERR_OK) {
        append_entries(r, wal);
        err = append_snapshot(r, wal);
    }
    wal_close(&wal);
    wal_contents_fini(&contents);
    return err;
}

/* ---- all of it ------------------------------------------------------------------------------ */

static FALLIBLE make_directory(struct restore *r)
{
    TRY(wal_create_dir(r->disk, r->snap_dir, r->why));
    if (r->options->wal_dir != NULL) { /* Another restore must find it taken. */
        TRY(wal_create_dir(r->disk, r->wal_dir, r->why));
    }
    TRY(copy_database(r));
    TRY(add_changes(r));
    TRY(change_database(r));
    TRY(make_log(r));
    TRY(write_times(r));
    TRY(disk_rename(r->disk, r->temporary, r->db_path, r->why));
    TRY(disk_sync_dir(r->disk, r->snap_dir, r->why));
    return incomplete_clear(r->disk, r->options->data_dir, r->why);
}

static void report_temporary(const struct restore *r, const char *path)
{
    if (r->options->on_temporary != NULL) {
        r->options->on_temporary(path);
    }
}

/* After an error nothing is left: the next try would find a directory that is not empty. */
static FALLIBLE run(struct restore *r)
{
    TRY(found_cluster(r));
    TRY(check_folders(r));
    const char *data_dir = r->options->data_dir;
    const char *member_dir = arena_printf(&r->arena, "%s/member", data_dir);
    /* An overlapping restore may have passed the same check. Its files must not be removed. */
    enum err err = incomplete_mark(r->disk, data_dir, r->why);
    if (err == ERR_EXISTS) {
        return err;
    }
    if (disk_exists(r->disk, member_dir)) {
        TRY(err);
        TRY(incomplete_clear(r->disk, data_dir, r->why));
        return errf(r->why, ERR_INVALID, "data-dir \"%s\" not empty", data_dir);
    }
    report_temporary(r, r->temporary);
    err = err == ERR_OK ? make_directory(r) : err;
    report_temporary(r, NULL);
    if (err != ERR_OK) {
        disk_remove_tree(r->disk, r->wal_dir);
        disk_remove_tree(r->disk, member_dir);
        if (!disk_exists(r->disk, member_dir)) {
            (void)!incomplete_clear(r->disk, data_dir, NULL);
        }
        if (!r->had_data_dir) {
            (void)!disk_rmdir(r->disk, data_dir, NULL);
        }
    }
    return err;
}

static void log_paths(const struct restore *r, const char *message)
{
    LOG_INFO(r->options->log, message, log_str("path", r->options->snapshot_path),
             log_str("wal-dir", r->wal_dir), log_str("data-dir", r->options->data_dir),
             log_str("snap-dir", r->snap_dir));
}

FALLIBLE restore_run(const struct restore_options *options, struct errbuf *why)
{
    struct restore r = {.options = options, .disk = options->env->disk, .why = why};
    ASSERT(options->id != NULL || !(options->repeats_id || options->chooses_revision));
    arena_init(&r.arena);
    r.snap_dir = arena_printf(&r.arena, "%s/member/snap", options->data_dir);
    r.db_path = arena_printf(&r.arena, "%s/db", r.snap_dir);
    r.temporary = arena_printf(&r.arena, "%s/db.tmp.restore", r.snap_dir);
    r.wal_dir = options->wal_dir != NULL
                    ? options->wal_dir
                    : arena_printf(&r.arena, "%s/member/wal", options->data_dir);
    log_paths(&r, "restoring snapshot");
    enum err err = run(&r);
    if (err == ERR_OK) {
        log_paths(&r, "restored snapshot");
    }
    member_set_free(&r.members);
    arena_fini(&r.arena);
    return err;
}
