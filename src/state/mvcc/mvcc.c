/* Transactions and reads. A put costs one search in the index, one row written into the chunk that
 * the pending set and the watchers share, and no allocation of its own unless the key is new. */
#include "state/mvcc/mvcc_priv.h"

#include "base/budget.h"
#include "base/planted.h"

#define CHANGES_CAP_MIN 16

/* ---- rows ------------------------------------------------------------------------------------ */

FALLIBLE mvcc_row_parse(struct slice raw, struct mvcc_row *out)
{
    struct kv_row row;
    if (kv_row_decode(raw, &row) != ERR_OK) {
        return ERR_CORRUPT;
    }
    *out = (struct mvcc_row){
        .raw = raw,
        .key = row.key,
        .value = row.value,
        .create = row.create_revision,
        .mod = row.mod_revision,
        .version = row.version,
        .lease = row.lease,
    };
    return ERR_OK;
}

void mvcc__damaged(const struct mvcc *store, struct revision rev, const char *what)
{
    backend_damaged(store->backend, "cannot read revision %lld.%u from the database: its record %s",
                    (long long)rev.main, rev.sub, what);
}

void mvcc__parse(const struct mvcc *store, struct revision rev, struct slice raw,
                 struct mvcc_row *out)
{
    if (mvcc_row_parse(raw, out) != ERR_OK || out->key.len == 0) {
        mvcc__damaged(store, rev, "is not a valid key-value pair");
    }
}

struct slice mvcc__row_at(struct mvcc *store, struct revision rev)
{
    struct slice raw;
    if (!backend_get_row(store->backend, rev, &raw)) {
        mvcc__damaged(store, rev, "is missing");
    }
    return raw;
}

/* ---- life ----------------------------------------------------------------------------------- */

struct restore {
    struct mvcc *store;
    struct errbuf *why;
    enum err err;
    size_t rows_left; /* of this step */
};

/* Returns true for a tombstone that the last compaction has taken out of the index. */
static bool was_unindexed(const struct mvcc *store, struct slice key, struct revision rev)
{
    struct key_version covered;
    return rev.main == store->finished && keyindex_is_bulk(rev, key.len) &&
           !keyindex_get(store->index, key, INT64_MAX, &covered);
}

static bool restore_row(void *ctx, struct slice key, struct slice value)
{
    struct restore *restore = ctx;
    struct mvcc *store = restore->store;
    struct mvcc_loading *loading = &store->loading;
    struct revision rev;
    bool is_tombstone;
    struct mvcc_row row;
    work_count(WORK_ROW_STEPS);
    if (restore->rows_left-- == 0) {
        restore->err = ERR_AGAIN;
        return false;
    }
    if (revision_decode(key, &rev, &is_tombstone) != ERR_OK) {
        restore->err = errf(restore->why, ERR_CORRUPT,
                            "the database is corrupt: bucket \"key\" has a record with an invalid "
                            "revision of %zu bytes",
                            key.len);
        return false;
    }
    if (rev.main > REVISION_MAIN_MAX || rev.sub == UINT32_MAX) {
        restore->err = errf(restore->why, ERR_CORRUPT, "the revision %lld.%u is invalid",
                            (long long)rev.main, rev.sub);
        return false;
    }
    if (mvcc__is_bump(value, is_tombstone) && revision_cmp(rev, loading->last) > 0) {
        loading->last = rev;
        return true;
    }
    bool is_row = mvcc_row_parse(value, &row) == ERR_OK && row.key.len > 0;
    if (!is_row || value.len > UINT32_MAX) {
        restore->err = errf(
            restore->why, ERR_CORRUPT,
            "the database is corrupt: the record of revision %lld.%u is not a valid key-value pair",
            (long long)rev.main, rev.sub);
        return false;
    }
    /* Pages of others carry no checksum: what a row repeats of its key must agree with it. */
    bool is_in_order = revision_cmp(rev, loading->last) > 0;
    bool is_of_row = is_tombstone || (row.mod == rev.main && row.create > 0 &&
                                      row.create <= row.mod && row.version > 0);
    if (!is_in_order || !is_of_row) {
        restore->err = errf(restore->why, ERR_CORRUPT,
                            "the database is corrupt: the record of revision %lld.%u is out of "
                            "order, or its contents belong "
                            "to another revision",
                            (long long)rev.main, rev.sub);
        return false;
    }
    loading->last = rev;
    if (loading->is_trial) {
        return true; /* Nothing below can fail. */
    }
    if (is_tombstone && was_unindexed(store, row.key, rev)) {
        mvcc__unindexed_add(store, rev, row.key);
    } else if (!keyindex_restore(store->index, row.key, rev, is_tombstone ? 0 : row.create,
                                 is_tombstone ? 0 : row.version,
                                 is_tombstone ? 0 : (uint32_t)value.len)) {
        mvcc__orphan_add(store, rev, is_tombstone ? 0 : (uint32_t)value.len);
    }
    loading->has_leases = loading->has_leases || row.lease != 0;
    if (loading->has_leases && store->options.hooks.attach != NULL) {
        store->options.hooks.attach(store->options.hooks.ctx, row.key,
                                    is_tombstone ? 0 : row.lease);
    }
    return true;
}

static FALLIBLE read_marker(struct mvcc *store, struct slice key, int64_t *out, struct errbuf *why)
{
    struct slice value;
    struct revision rev;
    bool is_tombstone;
    *out = -1;
    if (!backend_get(store->backend, BUCKET_META, key, &value)) {
        return ERR_OK;
    }
    if (value.len != REVISION_LEN || revision_decode(value, &rev, &is_tombstone) != ERR_OK ||
        rev.main > REVISION_MAIN_MAX) {
        return errf(
            why, ERR_CORRUPT,
            "the database is corrupt: record %.*s of bucket \"meta\" is not a valid revision",
            (int)key.len, (const char *)key.data);
    }
    *out = rev.main;
    return ERR_OK;
}

/* The newest revision is that of the last row or of the last compaction, scheduled ones included:
 * compaction may have taken the rows at the head (etcd issue 17780). */
static FALLIBLE restore(struct mvcc *store, size_t rows_max, struct errbuf *why)
{
    int64_t scheduled;
    struct restore state = {.store = store, .why = why, .rows_left = rows_max};
    struct revision from = store->loading.last;
    if (from.main == 0) {
        store->loading.last = (struct revision){.main = 1}; /* every row lies behind it */
    } else {
        from.sub++;
    }
    TRY(read_marker(store, FINISHED_COMPACT, &store->finished, why));
    TRY(read_marker(store, SCHEDULED_COMPACT, &scheduled, why));
    backend_scan_rows(store->backend, from, restore_row, &state);
    TRY(state.err);
    backend_forget_pages(store->backend);
    store->revision = store->loading.last.main;
    if (PLANTED(revision_back)) {
        return ERR_OK;
    }
    if (store->revision < store->finished) {
        store->revision = store->finished;
    }
    if (store->revision < scheduled) {
        store->revision = scheduled;
    }
    store->compact = store->finished;
    if (scheduled > store->finished) {
        store->compact = scheduled;
        mvcc__compact_resume(store, scheduled);
    }
    store->floor = store->compact;
    return ERR_OK;
}

struct mvcc *mvcc_new(const struct mvcc_options *options)
{
    struct mvcc *store = NEW(struct mvcc);
    store->options = *options;
    if (store->options.compact_batch_limit == 0) {
        store->options.compact_batch_limit = 1000;
    }
    if (store->options.compact_sleep_ms == 0) {
        store->options.compact_sleep_ms = 10;
    }
    store->backend = options->backend;
    store->index = keyindex_new();
    store->target = -1;
    list_init(&store->reads);
    mvcc__retention_init(store);
    return store;
}

bool mvcc_has_image(const struct mvcc *store)
{
    return store->target == -1 && store->orphans.count == 0 && store->unindexed.count == 0;
}

bool mvcc_write_image(const struct mvcc *store, struct buf *last, size_t enough, struct buf *out)
{
    ASSERT(mvcc_has_image(store));
    return keyindex_write_image(store->index, last, enough, out);
}

FALLIBLE mvcc_read_image(struct mvcc *store, struct slice part, int64_t revision)
{
    store->loading.last = (struct revision){.main = revision, .sub = UINT32_MAX - 1};
    store->loading.has_leases = true; /* perhaps */
    return keyindex_read_image(store->index, part, revision);
}

FALLIBLE mvcc_load(struct mvcc *store, size_t rows_max, struct errbuf *why)
{
    enum err err = restore(store, rows_max, why);
    if (err != ERR_OK && err != ERR_AGAIN) {
        (void)err_wrap(
            why, err,
            "the database %s is corrupt; replace this member, or restore it from a snapshot",
            backend_path(store->backend));
    }
    return err;
}

FALLIBLE mvcc_open(const struct mvcc_options *options, struct mvcc **out, struct errbuf *why)
{
    struct mvcc *store = mvcc_new(options);
    enum err err = mvcc_load(store, SIZE_MAX, why);
    if (err != ERR_OK) {
        mvcc_close(&store);
        return err;
    }
    *out = store;
    return ERR_OK;
}

FALLIBLE mvcc_try_open(struct backend *backend, struct errbuf *why)
{
    struct mvcc *store = mvcc_new(&(struct mvcc_options){.backend = backend});
    store->loading.is_trial = true;
    enum err err = mvcc_load(store, SIZE_MAX, why);
    mvcc_close(&store);
    return err;
}

bool mvcc_tidy(struct mvcc *store, size_t budget)
{
    bool has_claims = mvcc__retention_tidy(store, budget);
    /* A walk that is still forgetting keys would make it begin again and again. */
    bool may_repack = !store->is_writing && (store->target == -1 || store->is_removing);
    return (may_repack && keyindex_repack(store->index, budget)) || has_claims;
}

void mvcc_release_changes(struct mvcc *store)
{
    ASSERT(!store->is_writing);
    size_t count = MIN(store->change_count, MVCC_CHANGES_MAX);
    for (size_t i = 0; i < count; i++) {
        chunk_unref(store->changes[i].chunk);
    }
    store->change_count = 0;
}

bool mvcc_is_in_use(const struct mvcc *store)
{
    return !list_empty(&store->reads) || store->hash_count > 0;
}

bool mvcc_drain(struct mvcc *store, size_t count_max)
{
    ASSERT(!mvcc_is_in_use(store));
    mvcc_release_changes(store);
    return !mvcc__retention_tidy(store, count_max) && keyindex_drain(store->index, count_max);
}

void mvcc_close(struct mvcc **out)
{
    struct mvcc *store = *out;
    if (store == NULL) {
        return;
    }
    ASSERT(!store->is_writing);
    ASSERT(list_empty(&store->reads));
    ASSERT(store->hash_count == 0);
    mvcc_release_changes(store);
    (void)mvcc__retention_tidy(store, SIZE_MAX);
    mem_free(store->changes);
    mvcc__compact_fini(store);
    mvcc__retention_fini(store);
    keyindex_free(&store->index);
    mem_free(store);
    *out = NULL;
}

void mvcc_use_leases(struct mvcc *store, mvcc_lease_fn *lease_of, void *ctx)
{
    store->lease_of = lease_of;
    store->lease_ctx = ctx;
}

int64_t mvcc_revision(const struct mvcc *store)
{
    bool has_written = store->is_writing && !store->is_suspended && store->change_count > 0;
    return store->revision + has_written;
}

/* The revision as of which a read that begins at this moment sees the index. */
static int64_t visible_at(const struct mvcc *store)
{
    return store->is_suspended ? store->revision : INT64_MAX;
}

int64_t mvcc_compact_revision(const struct mvcc *store)
{
    return store->compact;
}

int64_t mvcc_history_floor(const struct mvcc *store)
{
    return store->floor;
}

bool mvcc_is_indexed(const struct mvcc *store, int64_t revision)
{
    return store->unindexed.count == 0 || revision > store->unindexed.main;
}

/* ---- writing -------------------------------------------------------------------------------- */

uint64_t mvcc_operations(const struct mvcc *store)
{
    return store->stats.puts + store->stats.deletes + store->stats.ranges;
}

void mvcc_count_txn(struct mvcc *store, uint64_t before)
{
    store->stats.txns += mvcc_operations(store) - before > 1;
}

void mvcc_begin(struct mvcc *store)
{
    ASSERT(!store->is_writing);
    mvcc_release_changes(store);
    store->is_writing = true;
    store->operations_before = mvcc_operations(store);
}

static struct mvcc_change *change_add(struct mvcc *store)
{
    size_t count = store->change_count++;
    ASSERT(store->is_writing);
    ASSERT(!store->is_suspended);
    ASSERT(count < UINT32_MAX);
    if (count == store->change_cap && count < MVCC_CHANGES_MAX) {
        store->change_cap = count == 0 ? CHANGES_CAP_MIN : 2 * count;
        store->changes = mem_realloc(store->changes, store->change_cap * sizeof(store->changes[0]));
    }
    work_count(WORK_ROW_STEPS);
    struct mvcc_change *change =
        count < MVCC_CHANGES_MAX ? &store->changes[count] : &store->unlisted;
    *change = (struct mvcc_change){.rev = {.main = store->revision + 1, .sub = (uint32_t)count}};
    return change;
}

/* Hands the row to the backend. Only a listed change keeps a reference of its own to it. */
static void change_store(struct mvcc *store, const struct mvcc_change *change)
{
    backend_put_row(store->backend, change->rev, change->is_delete, change->row, change->chunk);
    if (change->rev.sub >= MVCC_CHANGES_MAX) {
        chunk_unref(change->chunk);
    }
}

static void attach(struct mvcc *store, struct slice key, lease_id lease)
{
    if (store->options.hooks.attach != NULL) {
        store->options.hooks.attach(store->options.hooks.ctx, key, lease);
    }
}

/* The bytes of the key in a row that starts with field 1. */
static struct slice key_in_row(struct slice row, size_t key_len)
{
    size_t head = pbwire_head_size(1, key_len);
    ASSERT(head + key_len <= row.len);
    return slice_of(row.data + head, key_len);
}

int64_t mvcc_put(struct mvcc *store, struct slice key, struct slice value, lease_id lease)
{
    struct keyindex_place place;
    struct key_version before;
    ASSERT(key.len > 0);
    bool is_live = keyindex_find(store->index, key, &place, &before);
    struct mvcc_change *change = change_add(store);
    struct kv_row row = {
        .key = key,
        .create_revision = is_live ? before.create : change->rev.main,
        .mod_revision = change->rev.main,
        .version = is_live ? before.version + 1 : 1,
        .value = value,
        .lease = lease,
    };
    size_t len = kv_row_size(&row);
    ASSERT(len <= UINT32_MAX);
    uint8_t *bytes = backend_row_alloc(store->backend, len, &change->chunk);
    uint8_t *end = kv_row_put(bytes, &row);
    ASSERT(end == bytes + len);
    work_count_bytes(len);
    change->is_create = !is_live;
    change->prev = is_live ? before.mod : (struct revision){0};
    change->row = slice_of(bytes, len);
    change->kv = change->row;
    change->key = key_in_row(change->row, key.len);
    change_store(store, change);
    keyindex_put_at(store->index, &place, change->key, change->rev, (uint32_t)len);
    attach(store, change->key, lease);
    store->stats.puts++;
    store->stats.put_bytes += key.len + value.len;
    return store->revision + 1;
}

/* A tombstone's row is KeyValue{key}; an event also carries mod_revision, which is the next field:
 * one string serves both. */
static void delete_at(struct mvcc *store, struct keyindex_place *place,
                      const struct key_version *before)
{
    struct mvcc_change *change = change_add(store);
    struct kv_row row = {.key = before->key};
    size_t row_len = kv_row_size(&row);
    row.mod_revision = change->rev.main;
    size_t kv_len = kv_row_size(&row);
    uint8_t *bytes = backend_row_alloc(store->backend, kv_len, &change->chunk);
    uint8_t *end = kv_row_put(bytes, &row);
    ASSERT(end == bytes + kv_len);
    change->is_delete = true;
    change->prev = before->mod;
    change->row = slice_of(bytes, row_len);
    change->kv = slice_of(bytes, kv_len);
    change->key = key_in_row(change->row, before->key.len);
    change_store(store, change);
    keyindex_tombstone_at(store->index, place, change->rev);
    attach(store, change->key, 0);
}

void mvcc_delete_begin(struct mvcc *store, const struct key_range *range, struct mvcc_delete *out)
{
    *out = (struct mvcc_delete){0};
    keyindex_iter_init(&out->iter, store->index, range, INT64_MAX);
    store->stats.deletes++;
}

bool mvcc_delete_step(struct mvcc *store, struct mvcc_delete *delete, uint64_t *budget)
{
    struct key_version version;
    ASSERT(store->is_writing);
    ASSERT(!store->is_suspended);
    while (keyindex_iter_next(&delete->iter, &version, budget)) {
        delete_at(store, &delete->iter.place, &version); /* the tree keeps its shape */
        delete->count++;
    }
    if (!delete->iter.is_done) {
        return false;
    }
    keyindex_iter_fini(&delete->iter);
    return true;
}

uint64_t mvcc_delete(struct mvcc *store, const struct key_range *range)
{
    struct mvcc_delete delete;
    uint64_t budget = UINT64_MAX;
    mvcc_delete_begin(store, range, &delete);
    bool is_done = mvcc_delete_step(store, &delete, &budget);
    ASSERT(is_done);
    return delete.count;
}

void mvcc_suspend(struct mvcc *store, struct mvcc_delete *delete)
{
    ASSERT(store->is_writing);
    ASSERT(!store->is_suspended);
    if (delete != NULL) {
        keyindex_iter_pause(&delete->iter);
    }
    store->is_suspended = true;
    store->operations_before = mvcc_operations(store) - store->operations_before;
}

void mvcc_resume(struct mvcc *store)
{
    ASSERT(store->is_suspended);
    store->is_suspended = false;
    store->operations_before = mvcc_operations(store) - store->operations_before;
}

size_t mvcc_change_count(const struct mvcc *store)
{
    return store->change_count;
}

const struct mvcc_change *mvcc_changes(const struct mvcc *store, size_t *count_out)
{
    *count_out = store->change_count;
    return store->change_count <= MVCC_CHANGES_MAX ? store->changes : NULL;
}

int64_t mvcc_end(struct mvcc *store)
{
    ASSERT(store->is_writing);
    ASSERT(!store->is_suspended);
    store->is_writing = false;
    mvcc_count_txn(store, store->operations_before);
    if (store->change_count > 0) {
        store->revision++;
        mvcc__compact_note_changes(store, store->change_count);
        if (store->options.hooks.changed != NULL) {
            size_t count;
            const struct mvcc_change *changes = mvcc_changes(store, &count);
            store->options.hooks.changed(store->options.hooks.ctx, store->revision, changes, count);
        }
    }
    return store->revision;
}

/* ---- reading -------------------------------------------------------------------------------- */

bool mvcc_get_version(struct mvcc *store, struct slice key, struct key_version *out)
{
    if (!keyindex_get(store->index, key, visible_at(store), out)) {
        return false;
    }
    if (!out->is_newest) {
        struct mvcc_row row;
        ASSERT(store->is_suspended);
        mvcc__parse(store, out->mod, mvcc__row_at(store, out->mod), &row);
        out->create = row.create;
        out->version = row.version;
    }
    return true;
}

bool mvcc_peek_version(const struct mvcc *store, struct slice key, struct key_version *out)
{
    return keyindex_get(store->index, key, INT64_MAX, out);
}

bool mvcc_get(struct mvcc *store, struct slice key, struct mvcc_row *out)
{
    struct key_version version;
    store->stats.ranges++;
    if (!keyindex_get(store->index, key, visible_at(store), &version)) {
        return false;
    }
    mvcc__parse(store, version.mod, mvcc__row_at(store, version.mod), out);
    return true;
}

bool mvcc_read_one(struct mvcc *store, struct slice key, size_t len_max, struct slice *raw_out)
{
    struct key_version version;
    bool is_live = keyindex_get(store->index, key, visible_at(store), &version);
    if (is_live && version.row_len > len_max) {
        return false;
    }
    *raw_out = SLICE_EMPTY;
    enum err err = is_live ? backend_try_row(store->backend, version.mod, raw_out) : ERR_OK;
    if (err == ERR_AGAIN) {
        return false;
    }
    if (err != ERR_OK) {
        mvcc__damaged(store, version.mod, "is missing");
    }
    store->stats.ranges++;
    return true;
}

bool mvcc_get_at(struct mvcc *store, struct revision rev, struct mvcc_row *out)
{
    struct slice raw;
    if (!backend_get_row(store->backend, rev, &raw)) {
        return false;
    }
    mvcc__parse(store, rev, raw, out);
    return true;
}

bool mvcc_get_as_of(struct mvcc *store, struct slice key, int64_t at, struct mvcc_row *out)
{
    struct key_version version;
    if (at < store->floor || !keyindex_get(store->index, key, at, &version)) {
        return false;
    }
    mvcc__parse(store, version.mod, mvcc__row_at(store, version.mod), out);
    return true;
}

static void iter_init(const struct mvcc_read *read, const struct key_range *range,
                      struct keyindex_iter *iter)
{
    keyindex_iter_init(iter, read->store->index, range, read->at);
    if (read->sub != UINT32_MAX) {
        keyindex_iter_within(iter, read->sub);
    }
}

static void read_init(struct mvcc *store, const struct key_range *range, int64_t at, uint32_t sub,
                      bool is_current, struct mvcc_read *read)
{
    *read = (struct mvcc_read){.store = store, .at = at, .sub = sub, .is_current = is_current};
    iter_init(read, range, &read->iter);
    iter_init(read, range, &read->measure);
    list_add_tail(&store->reads, &read->link);
    store->read_count++;
    store->stats.ranges++;
}

FALLIBLE mvcc_read_open(struct mvcc *store, const struct key_range *range, int64_t revision,
                        struct mvcc_read *read)
{
    int64_t current = mvcc_revision(store);
    if (revision > current) {
        return ERR_FUTURE;
    }
    int64_t at = revision <= 0 ? current : revision;
    if (at < store->compact - PLANTED(compact_one_less)) {
        return ERR_COMPACTED;
    }
    /* What a suspended transaction has changed is in the index already. */
    bool is_newest = at == current && !(store->is_suspended && store->change_count > 0);
    bool is_inside = at > store->revision; /* of a transaction that may write more */
    uint32_t sub = is_inside ? (uint32_t)store->change_count - 1 : UINT32_MAX;
    read_init(store, range, at, sub, is_newest, read);
    return ERR_OK;
}

void mvcc_read_open_beside(const struct mvcc_read *other, const struct key_range *range,
                           struct mvcc_read *read)
{
    struct mvcc *store = other->store;
    bool is_changed = store->is_writing && store->change_count > 0;
    ASSERT(other->sub == UINT32_MAX);
    read_init(store, range, other->at, UINT32_MAX, other->at == store->revision && !is_changed,
              read);
}

bool mvcc_read_get(const struct mvcc_read *read, struct slice key, struct mvcc_row *out)
{
    struct key_version version;
    ASSERT(read->sub == UINT32_MAX);
    if (!keyindex_get(read->store->index, key, read->at, &version)) {
        return false;
    }
    mvcc__parse(read->store, version.mod, mvcc__row_at(read->store, version.mod), out);
    return true;
}

void mvcc_read_close(struct mvcc_read *read)
{
    ASSERT(read->store->read_count > 0);
    list_del(&read->link);
    read->store->read_count--;
    mvcc__retained_release(read);
    keyindex_iter_fini(&read->iter);
    keyindex_iter_fini(&read->measure);
}

bool mvcc_read_measure(struct mvcc_read *read, uint64_t *budget, struct key_count *out)
{
    if (!read->is_measured && read->is_current) {
        ASSERT(mvcc_revision(read->store) == read->at);
        read->total = keyindex_count(read->store->index, &read->iter.range);
        read->is_measured = true;
    }
    if (!read->is_measured) {
        read->is_measured = keyindex_iter_count(&read->measure, budget, &read->total);
    }
    keyindex_iter_pause(&read->measure);
    *out = read->total;
    return read->is_measured;
}

struct key_count mvcc_read_count(const struct mvcc_read *read, uint64_t limit, bool from_end)
{
    const struct keyindex *index = read->store->index;
    ASSERT(read->is_current);
    ASSERT(mvcc_revision(read->store) == read->at);
    return from_end ? keyindex_count_last(index, &read->iter.range, limit)
                    : keyindex_count_first(index, &read->iter.range, limit);
}

void mvcc_read_rewind(struct mvcc_read *read, bool is_reverse)
{
    struct key_range range = read->iter.range;
    ASSERT(read->need == MVCC_NEED_ALL);
    keyindex_iter_fini(&read->iter);
    iter_init(read, &range, &read->iter);
    read->iter.is_reverse = is_reverse;
}

void mvcc_read_filter(struct mvcc_read *read, const struct key_bounds *filter)
{
    read->iter.filter = filter;
}

bool mvcc_read_select(struct mvcc_read *read, struct key_selection *selection)
{
    const struct mvcc *store = read->store;
    bool is_newest = store->is_writing && store->change_count > 0
                         ? read->at > store->revision && read->sub == store->change_count - 1
                         : read->at == store->revision && read->sub == UINT32_MAX;
    selection->range = read->iter.range;
    selection->visits = 0;
    return is_newest && keyindex_select(store->index, selection);
}

bool mvcc_read_key(struct mvcc_read *read, struct key_version *out, uint64_t *budget)
{
    if (read->need == MVCC_NEED_ALL) {
        return keyindex_iter_next(&read->iter, out, budget);
    }
    ASSERT(read->need == MVCC_NEED_REST);
    return mvcc__retained_key(read, out, budget);
}

bool mvcc_read_is_done(const struct mvcc_read *read)
{
    return read->iter.is_done && read->retained.count == 0;
}

void mvcc_read_expect(struct mvcc_read *read, uint64_t rows)
{
    read->rows += rows;
}

static bool read_row(struct mvcc_read *read, struct revision mod, uint32_t row_len, bool may_wait,
                     struct slice *out)
{
    struct backend *backend = read->store->backend;
    uint64_t before = backend_pages_read(backend);
    enum err err = ERR_OK;
    if (read->need == MVCC_NEED_ALL || !mvcc__retained_row(read->store, mod, out)) {
        err = !may_wait                                 ? backend_try_row_near(backend, mod, out)
              : backend_get_row_near(backend, mod, out) ? ERR_OK
                                                        : ERR_NOT_FOUND;
    }
    read->pages += backend_pages_read(backend) - before;
    read->rows++;
    if (err == ERR_NOT_FOUND) {
        mvcc__damaged(read->store, mod, "is missing");
    }
    if (err == ERR_OK && out->len != row_len) {
        mvcc__damaged(
            read->store, mod,
            "has a different length than the key index expects"); /* a reply may have promised it */
    }
    return err == ERR_OK;
}

struct slice mvcc_read_row(struct mvcc_read *read, struct revision mod, uint32_t row_len)
{
    struct slice raw = SLICE_EMPTY;
    bool is_read = read_row(read, mod, row_len, true, &raw);
    ASSERT(is_read);
    return raw;
}

bool mvcc_read_try_row(struct mvcc_read *read, struct revision mod, uint32_t row_len,
                       struct slice *out)
{
    return read_row(read, mod, row_len, false, out);
}

/* For a get of one large value, waking a reader for each piece would cost
 * more than the copy. After one miss, `rows` sends the remaining pieces to the readers. */
void mvcc_read_defer(struct mvcc_read *read, const struct row_read *row, struct read_list *list)
{
    struct slice raw;
    if (read->need != MVCC_NEED_ALL && mvcc__retained_row(read->store, row->rev, &raw)) {
        ASSERT(raw.len == row->row_len);
        memcpy(row->to, raw.data + row->skip, row->len);
    } else if (read->rows > 1 || !backend_try_copy_row(read->store->backend, row)) {
        read->rows++;
        read_list_copy(list, read->store->backend, row);
    }
}

static bool bare_row(const struct mvcc *store, const struct key_version *version,
                     struct mvcc_row *out)
{
    *out = (struct mvcc_row){
        .key = version->key,
        .create = version->create,
        .mod = version->mod.main,
        .version = version->version,
    };
    return version->is_newest && store->lease_of != NULL &&
           store->lease_of(store->lease_ctx, version->key, &out->lease);
}

bool mvcc_read_bare(const struct mvcc_read *read, const struct key_version *version,
                    struct mvcc_row *out)
{
    return bare_row(read->store, version, out);
}

void mvcc_read_pause(struct mvcc_read *read)
{
    struct key_count total;
    uint64_t none = 0;
    if (read->is_current && !read->is_measured) {
        bool is_measured = mvcc_read_measure(read, &none, &total);
        ASSERT(is_measured);
    }
    keyindex_iter_pause(&read->iter);
}

/* ---- prefetching ---------------------------------------------------------------------------- */

bool mvcc_is_cold(const struct mvcc *store)
{
    return backend_is_cold(store->backend);
}

void mvcc_prefetch(struct mvcc *store, const struct mvcc_prefetch *rows, uint64_t *budget,
                   struct read_list *cold)
{
    struct keyindex_iter iter;
    struct key_version version;
    struct mvcc_row bare;
    keyindex_iter_init(&iter, store->index, &rows->range,
                       rows->revision > 0 ? rows->revision : visible_at(store));
    iter.is_reverse = rows->is_reverse;
    for (uint64_t n = 0; n < rows->limit && keyindex_iter_next(&iter, &version, budget); n++) {
        if (!rows->is_bare || !bare_row(store, &version, &bare)) {
            read_list_prefetch(cold, store->backend, version.mod, version.row_len);
        }
    }
    keyindex_iter_fini(&iter);
}

bool mvcc_prefetch_selection(struct mvcc *store, struct key_selection *selection, uint64_t *budget,
                             struct read_list *cold)
{
    if (*budget == 0 || !keyindex_select(store->index, selection)) {
        return false;
    }
    budget_spend(budget, selection->count + selection->visits / 8);
    for (size_t i = 0; i < selection->count; i++) {
        read_list_prefetch(cold, store->backend, selection->keys[i].mod,
                           selection->keys[i].row_len);
    }
    return true;
}

/* ---- observers ------------------------------------------------------------------------------ */

void mvcc_stats(const struct mvcc *store, struct mvcc_stats *out)
{
    *out = store->stats;
    out->open_reads = store->read_count;
    out->retained_bytes = store->retention.bytes;
    keyindex_stats(store->index, &out->index);
}
