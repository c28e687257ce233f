/* The v2 store is rebuilt as a server does at startup: from the newest .snap file and the WAL entries after it. The
 * state machine runs on a scratch database whose consistent index is the last entry, so the entries change only the
 * in-memory state. */
#include "offline/migrate.h"

#include "base/mem.h"
#include "base/text/json_writer.h"
#include "client/v2/keys2.h"
#include "codec/proto/pbwire.h"
#include "codec/proto/raftpb.h"
#include "config/config.h"
#include "machine/apply_v2.h"
#include "machine/machine.h"
#include "storage/bolt/bolt.h"
#include "storage/snap.h"

#include <inttypes.h>
#include <stdlib.h>

#define FIELD_HEADER 100 /* of InternalRaftRequest */
#define TRANSFORMED_MAX ((size_t)4 << 30)

struct migration {
    const struct migrate_options *options;
    struct disk *disk;
    struct errbuf *why;
    struct arena arena;
    struct config *config;
    const char *snap_dir;
    const char *scratch; /* the machine's database */
    struct snap snap;    /* index 0: there is none */
    struct wal_contents log;
    struct machine *machine;
    struct kv_row *rows;
    size_t count;
};

/* ---- the v2 store ---------------------------------------------------------------------------- */

static void no_log(void *, enum log_level, struct slice)
{
}

static int64_t clock_now(void *ctx)
{
    return env_now_wall(ctx);
}

/* Builds the configuration that a server would have for these directories, for its paths and defaults. */
static FALLIBLE make_config(struct migration *m)
{
    static const char *const no_environment[] = {NULL};
    const char *wal_dir = m->options->wal_dir;
    const char *argv[] = {"etcd", "--data-dir", m->options->data_dir, "--wal-dir", wal_dir};
    const struct config_input in = {
        .argc = wal_dir == NULL ? 3 : 5,
        .argv = argv,
        .environ = no_environment,
        .disk = m->disk,
        .clock = clock_now,
        .clock_ctx = m->options->env,
        .standard_out = {no_log, NULL},
        .standard_error = {no_log, NULL},
    };
    int status = 0;
    return config_load(&in, &m->config, &status) == CONFIG_RUN
               ? ERR_OK
               : errf(m->why, ERR_INVALID, "%s is not a valid value for --data-dir",
                      m->options->data_dir);
}

static FALLIBLE read_files(struct migration *m)
{
    struct wal_position *list = NULL;
    size_t count = 0;
    const char *wal_dir = config_wal_dir(m->config);
    TRY(wal_snapshots(m->disk, wal_dir, &list, &count, m->why));
    enum err err = snap_load_matching(m->disk, m->snap_dir, list, count, &m->snap, NULL, m->why);
    mem_free(list);
    if (err != ERR_NOT_FOUND) {
        TRY(err);
    }
    return wal_read(m->disk, wal_dir, (struct wal_position){m->snap.index, m->snap.term}, &m->log,
                    m->why);
}

/* Leaves raft's configuration as it is: a migration needs the keys only. */
static enum err on_conf_change(void *ctx, const struct raft_conf_change *,
                               struct raft_conf_state *out)
{
    struct migration *m = ctx;
    *out = m->machine->conf_state;
    return ERR_OK;
}

static void on_versions(void *, bool)
{
}

static FALLIBLE open_machine(struct migration *m, raft_index last)
{
    struct raftpb_metadata metadata;
    const struct machine_options options = {
        .env = m->options->env,
        .version = CONFIG_ETCD_VERSION,
        .log = config_log(m->config),
        .unstated_learner_limit = m->config->max_learners,
        .hooks = {.ctx = m, .conf_change = on_conf_change, .versions = on_versions},
    };
    const struct backend_options database = {
        .env = m->options->env, .path = m->scratch, .no_sync = true};
    TRY(raftpb_metadata_decode(buf_slice(&m->log.metadata), &metadata));
    m->machine = machine_new(&options);
    machine_identify(m->machine, metadata.node_id, metadata.cluster_id);
    TRY(machine_open(m->machine, &database, m->why));
    backend_set_consistent_index(m->machine->backend, last, m->log.hard_state.term);
    machine_start_at(m->machine, m->snap.index, &m->snap.conf_state);
    return machine_load_document(m->machine, m->snap.data, m->why);
}

static FALLIBLE rebuild_store(struct migration *m)
{
    uint64_t budget = UINT64_MAX;
    TRY(open_machine(m, m->snap.index + m->log.entry_count));
    for (size_t i = 0; i < m->log.entry_count; i++) {
        bool is_applied = machine_apply(m->machine, &m->log.entries[i], NULL, &budget);
        ASSERT(is_applied); /* only writes take more than a step */
    }
    return ERR_OK;
}

/* ---- from nodes to rows ---------------------------------------------------------------------- */

static void add_row(struct migration *m, const struct kv_row *row)
{
    /* The capacity is always 2^n - 1, so the array is full when the count has that form. */
    if ((m->count & (m->count + 1)) == 0) {
        m->rows = mem_realloc(m->rows, (2 * m->count + 1) * sizeof(*m->rows));
    }
    m->rows[m->count++] = *row;
}

/* Adds a node and all below it. Recurses as deep as the tree, which keys2_read() has limited. */
static void add_nodes(struct migration *m, const struct keys2_node *node)
{
    if (!node->is_dir && !(m->options->skips_ttl && node->ttl_s != 0)) {
        add_row(m, &(struct kv_row){.key = node->key,
                                    .value = node->value,
                                    .create_revision = (int64_t)node->created_index,
                                    .mod_revision = (int64_t)node->modified_index,
                                    .version = 1});
    }
    for (size_t i = 0; i < node->node_count; i++) {
        add_nodes(m, &node->nodes[i]);
    }
}

/* Reads the whole v2 tree except hidden keys, as a client would get it. */
static FALLIBLE read_tree(struct migration *m, const struct keys2_node **out)
{
    const struct v2_read read = {.path = SLICE(V2_KEYS),
                                 .is_recursive = true,
                                 .is_sorted = true,
                                 .prefix = SLICE(V2_KEYS),
                                 .now = env_now_wall(m->options->env)};
    struct v2_outcome outcome = {0};
    struct buf text = {0};
    struct keys2_result result = {0};
    v2store_get(m->machine->v2, &read, &outcome, &text);
    const struct client2_response response = {.status = 200, .body = buf_slice(&text)};
    enum err err = keys2_read(&m->arena, &response, &result, m->why);
    *out = result.event.node;
    buf_fini(&text);
    v2_outcome_fini(&outcome);
    return err;
}

/* ---- the --transformer program --------------------------------------------------------------- */

/* Appends a node and all below it as JSON objects, which are the transformer's input. */
static void write_nodes(const struct migration *m, const struct keys2_node *node, struct buf *out)
{
    if (!(m->options->skips_ttl && node->ttl_s != 0)) {
        struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
        json_put_text(&json, "key", node->key.len == 0 ? SLICE("/") : node->key);
        if (node->is_dir) {
            json_put_bool(&json, "dir", true);
        } else {
            json_put_text(&json, "value", node->value);
        }
        if (node->ttl_s != 0) {
            json_put_text(&json, "expiration", node->expiration);
            json_put_i64(&json, "ttl", node->ttl_s);
        }
        json_put_u64(&json, "modifiedIndex", node->modified_index);
        json_put_u64(&json, "createdIndex", node->created_index);
        json_end(&json);
    }
    for (size_t i = 0; i < node->node_count; i++) {
        write_nodes(m, &node->nodes[i], out);
    }
}

/* Parses the transformer's output: length-prefixed KeyValue messages. */
static FALLIBLE read_rows(struct migration *m, struct slice text)
{
    struct reader reader = reader_init(text);
    while (reader.err == ERR_OK && reader_left(&reader) > 0) {
        struct kv_row row = {0};
        struct slice bytes = reader_bytes(&reader, reader_le64(&reader));
        if (reader.err != ERR_OK || kv_row_decode(bytes, &row) != ERR_OK || row.mod_revision <= 0) {
            return errf(m->why, ERR_CORRUPT,
                        "cannot parse the output of the key conversion program (--transformer) "
                        "after %zu keys",
                        m->count);
        }
        add_row(m, &row);
    }
    return ERR_OK;
}

/* Converts the tree into rows with the user's program, through two temporary files. */
static FALLIBLE transform(struct migration *m, const struct keys2_node *tree)
{
    const char *from = arena_printf(&m->arena, "%s.nodes", m->scratch);
    const char *to = arena_printf(&m->arena, "%s.keys", m->scratch);
    struct buf nodes = {0};
    struct buf keys = {0};
    m->options->on_temporary(from);
    m->options->on_temporary(to);
    write_nodes(m, tree, &nodes);
    enum err err = disk_write_file(m->disk, from, buf_slice(&nodes), m->why);
    buf_fini(&nodes);
    if (err == ERR_OK) {
        err = m->options->transform(m->options->ctx, from, to, m->why);
    }
    if (err == ERR_OK) {
        err = disk_read_file(m->disk, to, TRANSFORMED_MAX, &keys, m->why);
    }
    if (err == ERR_OK) {
        uint8_t *copy = arena_dup(&m->arena, keys.data == NULL ? "" : (char *)keys.data, keys.len);
        err = read_rows(m, slice_of(copy, keys.len));
    }
    buf_fini(&keys);
    struct errbuf ignored;
    (void)!disk_unlink(m->disk, from, &ignored);
    (void)!disk_unlink(m->disk, to, &ignored);
    return err;
}

/* ---- the database ---------------------------------------------------------------------------- */

static int by_revision(const void *a, const void *b)
{
    int64_t first = ((const struct kv_row *)a)->mod_revision;
    int64_t second = ((const struct kv_row *)b)->mod_revision;
    return THREE_WAY(first, second);
}

/* Fails if the v3 store has reached the revision of a migrated key. Upstream etcd overwrites such rows, and loses v3
 * keys. */
static FALLIBLE check_revisions(struct migration *m, struct bolt_bucket *keys)
{
    struct bolt_cursor cursor;
    struct bolt_item item;
    struct revision last;
    bool is_tombstone;
    bolt_cursor_init(&cursor, keys);
    enum err err = bolt_cursor_last(&cursor, &item);
    if (err == ERR_NOT_FOUND || m->count == 0) {
        return ERR_OK;
    }
    TRY(err);
    TRY(revision_decode(item.key, &last, &is_tombstone));
    return last.main < m->rows[0].mod_revision
               ? ERR_OK
               : errf(m->why, ERR_EXISTS,
                      "cannot migrate the v2 keys: their indexes become v3 revisions, but the v3 "
                      "store has already reached revision %" PRId64
                      ", and the lowest v2 index is %" PRId64
                      "; copy the v2 keys with a client instead",
                      last.main, m->rows[0].mod_revision);
}

/* Fails if the WAL has v3 requests after the consistent index. The member would apply them at startup, at revisions
 * that could collide with those of the migrated keys. */
static FALLIBLE check_log(struct migration *m, uint64_t consistent)
{
    for (size_t i = 0; i < m->log.entry_count; i++) {
        const struct raft_entry *entry = &m->log.entries[i];
        struct pbwire_field field;
        if (entry->index <= consistent || entry->type != RAFT_ENTRY_NORMAL) {
            continue;
        }
        struct pbwire_iter it = pbwire_iter_init(raft_payload_slice(entry->payload));
        while (pbwire_next(&it, &field)) {
            if (field.number == FIELD_HEADER) {
                return errf(m->why, ERR_INVALID,
                            "cannot migrate: the WAL has v3 writes that are not yet applied to the "
                            "database; start the member, stop it cleanly, and retry");
            }
        }
    }
    return ERR_OK;
}

/* Checks the WAL against the consistent index, and rewrites that index without the digest of the data that etcd.c
 * may store after it. The migration invalidates that digest. */
static FALLIBLE put_index(struct migration *m, struct bolt_bucket *meta)
{
    struct slice row = SLICE_EMPTY;
    uint8_t number[8];
    enum err err = bolt_get(meta, SLICE("consistent_index"), &row);
    if (err != ERR_NOT_FOUND) {
        TRY(err);
    }
    uint64_t consistent = row.len >= sizeof(number) ? get_be64(row.data) : 0;
    if (consistent < m->snap.index) { /* a directory of etcd 2 has no database */
        consistent = m->snap.index;
    }
    TRY(check_log(m, consistent));
    put_be64(number, consistent);
    return bolt_put(meta, SLICE("consistent_index"), slice_of(number, sizeof(number)));
}

static FALLIBLE put_rows(struct migration *m, struct bolt_tx *tx)
{
    struct bolt_bucket *meta = NULL;
    struct bolt_bucket *keys = NULL;
    struct buf row = {0};
    uint8_t name[TOMBSTONE_LEN];
    enum err err = ERR_OK;
    TRY(bolt_bucket_ensure(bolt_root(tx), slice_str(backend_bucket_name(BUCKET_META)), &meta));
    TRY(bolt_bucket_ensure(bolt_root(tx), slice_str(backend_bucket_name(BUCKET_KEY)), &keys));
    TRY(put_index(m, meta));
    TRY(check_revisions(m, keys));
    for (size_t i = 0; i < m->count && err == ERR_OK; i++) {
        struct revision revision = {.main = m->rows[i].mod_revision};
        buf_reset(&row);
        kv_row_encode(&m->rows[i], &row);
        err = bolt_put(keys, revision_encode(revision, false, name), buf_slice(&row));
    }
    buf_fini(&row);
    return err;
}

static FALLIBLE write_database(struct migration *m)
{
    const struct bolt_options options = {.no_freelist_sync = true};
    const char *path = config_backend_path(m->config);
    struct bolt *db = NULL;
    struct bolt_tx *tx = NULL;
    enum err err = bolt_open(m->disk, path, &options, &db, m->why);
    if (err == ERR_LOCKED) {
        return errf(m->why, err, "%s is in use; stop the server", path);
    }
    TRY(err);
    err = bolt_write_begin(db, &tx, m->why);
    if (err == ERR_OK) {
        m->why->text[0] = 0;
        err = put_rows(m, tx);
        if (err != ERR_OK && m->why->text[0] == 0) {
            errf(m->why, err, "%s: %s", path, bolt_tx_why(tx));
        }
    }
    if (err == ERR_OK) {
        err = bolt_commit(&tx, m->why);
    }
    bolt_rollback(&tx);
    bolt_close(&db);
    return err;
}

/* ---- the migration --------------------------------------------------------------------------- */

static FALLIBLE run(struct migration *m)
{
    const struct keys2_node *tree = NULL;
    TRY(make_config(m));
    m->snap_dir = config_snap_dir(m->config);
    m->scratch = arena_printf(&m->arena, "%s/tmp.migrate.%" PRIx64, m->snap_dir,
                              env_random_u64(m->options->env));
    m->options->on_temporary(m->scratch);
    TRY(read_files(m));
    TRY(rebuild_store(m));
    TRY(read_tree(m, &tree));
    if (m->options->transform != NULL) {
        TRY(transform(m, tree));
    } else {
        add_nodes(m, tree);
    }
    if (m->count > 0) {
        qsort(m->rows, m->count, sizeof(*m->rows), by_revision);
    }
    return write_database(m);
}

FALLIBLE migrate_run(const struct migrate_options *options, size_t *count_out, struct errbuf *why)
{
    struct migration m = {.options = options, .disk = options->env->disk, .why = why};
    arena_init(&m.arena);
    enum err err = run(&m);
    if (err == ERR_OK) {
        *count_out = m.count;
    }
    machine_free(&m.machine);
    if (m.scratch != NULL) {
        struct errbuf ignored;
        (void)!disk_unlink(m.disk, m.scratch, &ignored);
    }
    options->on_temporary(NULL);
    mem_free(m.rows);
    wal_contents_fini(&m.log);
    snap_fini(&m.snap);
    config_free(&m.config);
    arena_fini(&m.arena);
    return err;
}
