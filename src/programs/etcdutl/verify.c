/* `etcdutl verify` checks that the WAL and the database of a stopped member are consistent. Upstream lacks it.
 *
 *   database   every page has a valid checksum and ordered keys, and is used only once (bolt_check)
 *   WAL        every record after the last snapshot has a valid checksum, and no entry is missing (wal_read)
 *   both       snapshot <= consistent index <= last entry; the terms of that entry agree; and the database has the
 *              values that the last applied entries have put
 *
 * A put is checked only if nothing could have rejected or undone it: there is no alarm, no authentication, no lease,
 * and no later entry that may change the key. So there are no false positives. The command changes nothing. */
#include "programs/etcdutl/utl_priv.h"

#include "base/coll.h"
#include "base/digest.h"
#include "base/text/gotext.h"
#include "codec/proto/pb.h"
#include "programs/common/outcome.h"
#include "programs/common/output/progress.h"
#include "raft_internal.pb-c.h"
#include "state/mvcc/mvcc.h"
#include "storage/bolt/bolt.h"
#include "storage/revision.h"
#include "storage/snap.h"
#include "storage/wal/wal.h"

#include <inttypes.h>
#include <stdio.h>

static const struct pflag_spec verify_flags[] = {
    {"data-dir", 0, PFLAG_STRING, "", "data directory of a stopped member (required)", NULL},
    {"wal-dir", 0, PFLAG_STRING, "", "WAL directory, if it is separate from the data directory",
     NULL},
};

#define ENTRIES_MAX 1000 /* the newest applied entries whose puts are checked */

/* A key that one of the last entries writes or deletes. The newest such entry counts. */
struct expected_key {
    struct map_node node;
    struct slice key;
    struct slice value;
    raft_index index; /* of the entry */
    bool must_match;  /* The database must have this value. Cleared once the key is compared. */
};

struct verification {
    struct ctl *ctl;
    const char *snap_dir;
    const char *wal_dir;
    unsigned problem_count;
    struct bolt_tx *tx;
    struct wal_position start; /* the snapshot after which `log` begins */
    struct wal_contents log;
    raft_index index; /* consistent_index */
    raft_term term;   /* term of the entry at `index`; 0: unknown */
    struct map keys;  /* of struct expected_key */
    size_t must_match_count;
};

__attribute__((format(printf, 2, 3))) static void report_problem(struct verification *v,
                                                                 const char *format, ...)
{
    struct errbuf text = {{0}};
    va_list args;
    va_start(args, format);
    vsnprintf(text.text, sizeof(text.text), format, args);
    va_end(args);
    v->problem_count++;
    buf_printf(&v->ctl->out, "%s\n", text.text);
}

/* ---- the WAL --------------------------------------------------------------------------------- */

/* Finds the position from which a server would replay: the newest snapshot in the WAL whose file is readable. */
static void find_start(struct verification *v, const struct wal_position *list, size_t count)
{
    struct disk *disk = v->ctl->env->disk;
    for (size_t i = count; i-- > 0 && list[i].index > 0;) {
        struct snap snap = {0};
        struct errbuf why = {{0}};
        const char *path = arena_printf(&v->ctl->arena, "%s/%s", v->snap_dir,
                                        snap_name(&v->ctl->arena, list[i].term, list[i].index));
        enum err err = snap_read(disk, path, &snap, &why);
        snap_fini(&snap);
        if (err == ERR_OK) {
            v->start = list[i];
            return;
        }
        report_problem(v, "the snapshot at entry %" PRIu64 " cannot be read: %s", list[i].index,
                       why.text);
    }
}

static bool read_wal(struct verification *v)
{
    struct disk *disk = v->ctl->env->disk;
    struct wal_position *list = NULL;
    struct errbuf why = {{0}};
    size_t count = 0;
    enum err err = wal_snapshots(disk, v->wal_dir, &list, &count, &why);
    if (err == ERR_OK) {
        find_start(v, list, count);
        err = wal_read(disk, v->wal_dir, v->start, &v->log, &why);
    }
    mem_free(list);
    if (err != ERR_OK) {
        report_problem(v, "the WAL cannot be read: %s", why.text);
    }
    return err == ERR_OK;
}

/* ---- the database ---------------------------------------------------------------------------- */

static uint64_t meta_number(struct bolt_bucket *meta, const char *name)
{
    struct slice row;
    enum err err = bolt_get(meta, slice_str(name), &row);
    return err == ERR_OK && row.len >= 8 ? get_be64(row.data) : 0;
}

static bool read_database(struct verification *v)
{
    struct bolt_bucket *meta = NULL;
    struct errbuf why = {{0}};
    struct progress bar = {.ctl = v->ctl};
    const struct bolt_progress progress = {.show = utl__show_progress, .ctx = &bar};
    bolt_tx_set_progress(v->tx, &progress);
    enum err err = bolt_check(v->tx, &why);
    bolt_tx_set_progress(v->tx, NULL);
    progress_end(&bar);
    if (err != ERR_OK) {
        report_problem(v, "the database is corrupt: %s", why.text);
        return false;
    }
    if (bolt_bucket(bolt_root(v->tx), SLICE("meta"), &meta) != ERR_OK) {
        report_problem(v, "the database has no bucket \"meta\": it is not an etcd database");
        return false;
    }
    v->index = meta_number(meta, "consistent_index");
    v->term = meta_number(meta, "term");
    return true;
}

/* ---- both ------------------------------------------------------------------------------------ */

/* Checks that the consistent index lies between the snapshot and the WAL's end, with the right term. Returns true if
 * that holds and the WAL has applied entries, so that their puts can be checked. */
static bool compare_indices(struct verification *v)
{
    raft_index last = v->start.index + v->log.entry_count;
    const char *received_db = arena_printf(&v->ctl->arena, "%s/%s", v->snap_dir,
                                           snap_db_name(&v->ctl->arena, v->start.index));
    if (v->index > last) {
        report_problem(v,
                       "the database has applied entry %" PRIu64
                       ", but the WAL ends with entry %" PRIu64
                       ": the WAL is outdated or truncated",
                       v->index, last);
        return false;
    }
    if (v->index < v->start.index) {
        if (!disk_exists(v->ctl->env->disk, received_db)) {
            report_problem(v,
                           "the database ends with entry %" PRIu64
                           ", but the WAL begins after entry %" PRIu64
                           ": the database is outdated, and the entries in between are lost",
                           v->index, v->start.index);
        }
        return false; /* With a database received from the leader, this is no problem: the next start installs it. */
    }
    if (v->index == v->start.index) {
        return false;
    }
    raft_term term = v->log.entries[v->index - v->start.index - 1].term;
    if (v->term != 0 && v->term != term) {
        report_problem(v,
                       "entry %" PRIu64 " has term %" PRIu64 " in the database and term %" PRIu64
                       " in the WAL: they belong to different members",
                       v->index, v->term, term);
        return false;
    }
    return true;
}

static bool expected_key_eq(const struct map_node *node, const void *key)
{
    return slice_eq(CONTAINER_OF_CONST(node, struct expected_key, node)->key,
                    *(const struct slice *)key);
}

static struct expected_key *expected_key_find(const struct verification *v, struct slice key)
{
    struct map_node *node = map_find(&v->keys, hash64(0, key), expected_key_eq, &key);
    return node == NULL ? NULL : CONTAINER_OF(node, struct expected_key, node);
}

/* Records a key, unless a newer entry has already recorded it. Entries are visited newest first. */
static void note_key(struct verification *v, raft_index index, struct slice key, struct slice value,
                     bool must_match)
{
    if (key.len == 0 || expected_key_find(v, key) != NULL) {
        return;
    }
    struct expected_key *expected_key = ARENA_NEW(&v->ctl->arena, struct expected_key);
    *expected_key =
        (struct expected_key){.key = key, .value = value, .index = index, .must_match = must_match};
    map_insert(&v->keys, &expected_key->node, hash64(0, key));
    v->must_match_count += must_match;
}

static void note_put(struct verification *v, raft_index index, const Etcdserverpb__PutRequest *put,
                     bool must_match)
{
    bool is_plain = put->lease == 0 && !put->ignore_value && !put->ignore_lease;
    note_key(v, index, pb_bytes(put->key), pb_bytes(put->value), must_match && is_plain);
}

/* Records the keys of one branch of a transaction as uncertain, because the branch that was taken is unknown. Returns
 * false if the branch may delete a range. */
static bool note_ops(struct verification *v, raft_index index, Etcdserverpb__RequestOp **ops,
                     size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const Etcdserverpb__RequestOp *op = ops[i];
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            note_put(v, index, op->request_put, false);
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE &&
                   op->request_delete_range->range_end.len == 0) {
            note_key(v, index, pb_bytes(op->request_delete_range->key), SLICE_EMPTY, false);
        } else if (op->request_case != ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE) {
            return false;
        }
    }
    return true;
}

/* Records the keys of an entry. Returns false if earlier puts cannot be checked, because they may have been deleted or
 * rejected. */
static bool note_entry(struct verification *v, const struct raft_entry *entry)
{
    Etcdserverpb__InternalRaftRequest *request = NULL;
    if (entry->type != RAFT_ENTRY_NORMAL || entry->payload == NULL) {
        return true;
    }
    struct pb_limits limits = PB_LIMITS_REQUEST; /* note_ops() is recursive. */
    limits.origin = PB_FROM_STORAGE;
    if (pb_decode_limits(&v->ctl->arena, &etcdserverpb__internal_raft_request__descriptor,
                         raft_payload_slice(entry->payload), limits, &request, NULL) != ERR_OK) {
        return false;
    }
    if (request->put != NULL) {
        note_put(v, entry->index, request->put, true);
    } else if (request->txn != NULL) {
        return note_ops(v, entry->index, request->txn->success, request->txn->n_success) &&
               note_ops(v, entry->index, request->txn->failure, request->txn->n_failure);
    } else if (request->delete_range != NULL) {
        note_key(v, entry->index, pb_bytes(request->delete_range->key), SLICE_EMPTY, false);
        return request->delete_range->range_end.len == 0;
    }
    return request->alarm == NULL && request->auth_enable == NULL && request->auth_disable == NULL;
}

/* Returns true if an alarm or authentication may have rejected puts that are in the WAL. */
static bool may_have_rejected(struct verification *v)
{
    struct bolt_bucket *bucket = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    struct slice row;
    if (bolt_bucket(bolt_root(v->tx), SLICE("alarm"), &bucket) == ERR_OK) {
        bolt_cursor_init(&cursor, bucket);
        if (bolt_cursor_first(&cursor, &item) == ERR_OK) {
            return true;
        }
    }
    return bolt_bucket(bolt_root(v->tx), SLICE("auth"), &bucket) == ERR_OK &&
           bolt_get(bucket, SLICE("authEnabled"), &row) == ERR_OK && row.len > 0 &&
           row.data[0] != 0;
}

static void report_key(struct verification *v, const struct expected_key *expected_key,
                       const char *what)
{
    struct buf name = {0};
    go_quote(expected_key->key, &name);
    report_problem(v, "entry %" PRIu64 " has put the key %.200s, but the database %s",
                   expected_key->index, buf_cstr(&name), what);
    buf_fini(&name);
}

/* Compares the recorded keys with the database. Rows are read newest first, so the first row of a key is its current
 * one. */
static void compare_rows(struct verification *v)
{
    struct bolt_bucket *bucket = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    if (bolt_bucket(bolt_root(v->tx), SLICE("key"), &bucket) != ERR_OK) {
        report_problem(v, "the database has no bucket \"key\"");
        return;
    }
    bolt_cursor_init(&cursor, bucket);
    enum err err = bolt_cursor_last(&cursor, &item);
    for (; err == ERR_OK && v->must_match_count > 0; err = bolt_cursor_prev(&cursor, &item)) {
        struct mvcc_row row;
        if (mvcc_row_parse(item.value, &row) != ERR_OK) {
            report_problem(
                v,
                "a database record in bucket \"key\" is corrupt: it is not a valid key-value pair");
            return;
        }
        struct expected_key *expected_key = expected_key_find(v, row.key);
        if (expected_key == NULL || !expected_key->must_match) {
            continue;
        }
        expected_key->must_match = false;
        v->must_match_count--;
        if (item.key.len == TOMBSTONE_LEN || !slice_eq(row.value, expected_key->value)) {
            report_key(v, expected_key, "has a different record for it");
        }
    }
}

/* Collects the keys of the last applied entries, newest first, until an entry makes earlier puts uncheckable. Then
 * reports each key that the database lacks or has with another value. */
static void check_recent_puts(struct verification *v)
{
    size_t end = (size_t)(v->index - v->start.index);
    size_t begin = end > ENTRIES_MAX ? end - ENTRIES_MAX : 0;
    map_init(&v->keys);
    for (size_t i = end; i-- > begin && note_entry(v, &v->log.entries[i]);) {
    }
    compare_rows(v);
    for (struct map_node *node = map_any(&v->keys); node != NULL; node = map_any(&v->keys)) {
        const struct expected_key *expected_key = CONTAINER_OF(node, struct expected_key, node);
        map_remove(&v->keys, node);
        if (expected_key->must_match) {
            report_key(v, expected_key, "does not have it");
        }
    }
    map_fini(&v->keys);
}

/* ---- the command ----------------------------------------------------------------------------- */

static void verify(struct verification *v)
{
    bool has_database = read_database(v);
    bool has_wal = read_wal(v);
    if (has_database && has_wal && compare_indices(v) && !may_have_rejected(v)) {
        check_recent_puts(v);
    }
    if (v->problem_count == 0 && v->log.entry_count == 0) {
        buf_printf(&v->ctl->out,
                   "WAL and database are consistent: no entries since the snapshot at %" PRIu64
                   ", applied up to %" PRIu64 "\n",
                   v->start.index, v->index);
    } else if (v->problem_count == 0) {
        buf_printf(&v->ctl->out,
                   "WAL and database are consistent: entries %" PRIu64 " to %" PRIu64
                   ", applied up to %" PRIu64 "\n",
                   v->start.index + 1, v->start.index + v->log.entry_count, v->index);
    }
}

static int verify_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const struct bolt_options options = {.read_only = true};
    const char *data_dir = pflag_str(call->flags, "data-dir");
    const char *wal_dir = pflag_str(call->flags, "wal-dir");
    struct verification v = {
        .ctl = ctl,
        .snap_dir = arena_printf(&ctl->arena, "%s/member/snap", data_dir),
        .wal_dir =
            wal_dir[0] != '\0' ? wal_dir : arena_printf(&ctl->arena, "%s/member/wal", data_dir),
    };
    const char *path = arena_printf(&ctl->arena, "%s/db", v.snap_dir);
    struct bolt *db = NULL;
    struct errbuf why = {{0}};
    outcome_report_prose(ctl);
    int code = utl__setup(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    struct utl_lock lock = utl__lock(ctl, call, path);
    enum err err = ERR_OK;
    /* While another process has the database locked, retry until --timeout. */
    do {
        err = bolt_open(ctl->env->disk, path, &options, &db, &why);
    } while (utl__lock_is_awaited(&lock, err, &why));
    if (err != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    v.tx = bolt_read_begin(db);
    verify(&v);
    wal_contents_fini(&v.log);
    bolt_read_end(&v.tx);
    bolt_close(&db);
    return v.problem_count == 0 ? CTL_OK : CTL_ERROR;
}

const struct command utl__verify_command = {
    .name = "verify",
    .use = "verify --data-dir {dir}",
    .summary = "Verifies that the WAL and the database of a stopped member are consistent",
    .example = "etcdutl verify --data-dir /var/lib/etcd/default",
    .long_text = "Prints one line per problem, and exits with status 1 if there is any.",
    FLAGS(verify_flags),
    .check_args = utl__needs_data_dir,
    .surplus = COMMAND_SURPLUS_REFUSED,
    .run = verify_run,
};
