/* Every user and role is a struct entry in a hash map, and each change is written through to the database.
 *
 * A permission check searches the user's spans: the key ranges of all the user's roles, sorted and merged. They are
 * computed on first use, and again after any role has changed. An "odd" range ends at or before its first key. In
 * upstream's dialects, a request for one is decided by a permission tree instead (enum auth_odd_ranges). */
#include "state/auth/auth.h"

#include "base/budget.h"
#include "base/coll.h"
#include "base/digest.h"
#include "base/mem.h"
#include "codec/proto/pb.h"
#include "codec/proto/pb_text.h"
#include "state/auth/permission_tree.h"
#include "storage/backend/backend.h"

#include <stdlib.h>

/* The keys in [from, to), or all keys from `from` on if is_open. */
struct span {
    struct slice from;
    struct slice to;
    bool is_open;
};

/* A user or a role in memory. */
struct entry {
    struct map_node node;
    struct arena arena; /* of the row */
    struct slice name;
    void *row; /* Authpb__User, Authpb__Role */
    /* Only for users: the key spans that their roles allow, computed on first use. */
    struct arena span_arena;
    struct span *spans[AUTH_RIGHT_COUNT];
    size_t span_count[AUTH_RIGHT_COUNT];
    enum auth_odd_ranges odd; /* the rule with which spans and trees were computed */
    struct permission_tree trees[AUTH_RIGHT_COUNT]; /* empty with AUTH_ODD_FIRST_KEY */
    bool is_root;
    uint64_t spans_as_of; /* auth->role_changes when they were computed; 0: never */
};

enum kind {
    USERS,
    ROLES,
    KIND_COUNT,
};

struct auth {
    struct backend *backend;
    struct map all[KIND_COUNT];
    uint64_t revision;
    /* Counts from 1. An increment invalidates the spans of all users; a changed user gets a new entry instead. */
    uint64_t role_changes;
    bool is_enabled;
    unsigned loaded_kinds; /* the enum kind that auth_load() is reading */
    struct buf load_from;  /* the name with which auth_load() continues */
};

static const enum backend_bucket buckets[KIND_COUNT] = {BUCKET_AUTH_USERS, BUCKET_AUTH_ROLES};

static const ProtobufCMessageDescriptor *type_of(enum kind kind)
{
    return kind == USERS ? &authpb__user__descriptor : &authpb__role__descriptor;
}

/* ---- rows in memory -------------------------------------------------------------------------- */

static uint64_t hash_of(struct slice name)
{
    return hash64(0, name); /* administrators choose the names */
}

static bool has_name(const struct map_node *node, const void *key)
{
    const struct entry *entry = (const void *)node;
    return slice_eq(entry->name, *(const struct slice *)key);
}

/* `name` may come from a string field, with its zero bytes escaped. */
static struct entry *find_entry(const struct auth *auth, enum kind kind, struct slice name)
{
    struct arena arena;
    arena_init(&arena);
    name = pb_text_bytes(&arena, name);
    struct map_node *node = map_find(&auth->all[kind], hash_of(name), has_name, &name);
    arena_fini(&arena);
    return node == NULL ? NULL : CONTAINER_OF(node, struct entry, node);
}

static void free_entry(struct auth *auth, enum kind kind, struct entry *entry)
{
    if (entry != NULL) {
        map_remove(&auth->all[kind], &entry->node);
        arena_fini(&entry->arena);
        arena_fini(&entry->span_arena);
        mem_free(entry);
        auth->role_changes += kind == ROLES;
    }
}

static struct slice name_in_row(enum kind kind, const void *row)
{
    return pb_bytes(kind == USERS ? ((const Authpb__User *)row)->name
                                  : ((const Authpb__Role *)row)->name);
}

/* Decodes a row and stores it in memory, replacing any entry of that name. */
static FALLIBLE cache_row(struct auth *auth, enum kind kind, struct slice name, struct slice bytes,
                          struct errbuf *why)
{
    struct entry *entry = NEW(struct entry);
    arena_init(&entry->arena);
    arena_init(&entry->span_arena);
    entry->name = slice_of(arena_dup(&entry->arena, name.data, name.len), name.len);
    bytes = slice_of(arena_dup(&entry->arena, bytes.data, bytes.len), bytes.len);
    enum err err =
        pb_decode_limits(&entry->arena, type_of(kind), bytes, PB_LIMITS_STORED, &entry->row, why);
    if (err == ERR_OK && !slice_eq(name_in_row(kind, entry->row), name)) {
        err = errf(why, ERR_CORRUPT, "the name in the record differs from its key");
    }
    if (err != ERR_OK) {
        arena_fini(&entry->arena);
        mem_free(entry);
        return err;
    }
    free_entry(auth, kind, find_entry(auth, kind, entry->name));
    map_insert(&auth->all[kind], &entry->node, hash_of(entry->name));
    auth->role_changes += kind == ROLES;
    return ERR_OK;
}

/* ---- opening ---------------------------------------------------------------------------------- */

struct loading {
    struct auth *auth;
    size_t rows_left;
    enum err err;
    struct errbuf *why;
};

/* backend_scan() callback: loads one row, or saves the position and stops when the step's rows are used up. */
static bool load_row(void *ctx, struct slice key, struct slice value)
{
    struct loading *loading = ctx;
    struct auth *auth = loading->auth;
    if (loading->rows_left == 0) {
        buf_append_slice(&auth->load_from, key);
        loading->err = ERR_AGAIN;
        return false;
    }
    loading->rows_left--;
    loading->err = cache_row(auth, (enum kind)auth->loaded_kinds, key, value, loading->why);
    return loading->err == ERR_OK;
}

struct auth *auth_new(struct backend *backend)
{
    struct auth *auth = NEW(struct auth);
    struct slice stored;
    auth->backend = backend;
    auth->role_changes = 1;
    auth->revision = 1; /* as upstream; the first change makes it 2 */
    if (backend_get(backend, BUCKET_AUTH, SLICE("authRevision"), &stored) &&
        stored.len == sizeof(uint64_t)) {
        auth->revision = get_be64(stored.data);
    }
    auth->is_enabled = backend_get(backend, BUCKET_AUTH, SLICE("authEnabled"), &stored) &&
                       slice_eq(stored, SLICE("\x01"));
    return auth;
}

FALLIBLE auth_load(struct auth *auth, size_t rows_max, struct errbuf *why)
{
    struct loading loading = {.auth = auth, .rows_left = rows_max, .why = why};
    for (; auth->loaded_kinds < KIND_COUNT; auth->loaded_kinds++) {
        enum backend_bucket bucket = buckets[auth->loaded_kinds];
        struct buf from = auth->load_from;
        auth->load_from = (struct buf){0};
        backend_scan(auth->backend, bucket, buf_slice(&from), SLICE_EMPTY, load_row, &loading);
        buf_fini(&from);
        if (loading.err == ERR_AGAIN) {
            return ERR_AGAIN;
        }
        if (loading.err != ERR_OK) {
            return err_wrap(why, ERR_CORRUPT,
                            "the database is corrupt: bucket %s has an invalid record",
                            backend_bucket_name(bucket));
        }
    }
    return ERR_OK;
}

FALLIBLE auth_open(struct backend *backend, struct auth **out, struct errbuf *why)
{
    struct auth *auth = auth_new(backend);
    enum err err = auth_load(auth, SIZE_MAX, why);
    if (err != ERR_OK) {
        auth_close(&auth);
        return err;
    }
    *out = auth;
    return ERR_OK;
}

bool auth_drain(struct auth *auth, size_t rows_max)
{
    for (unsigned kind = 0; kind < KIND_COUNT; kind++) {
        for (; auth->all[kind].count > 0; rows_max--) {
            if (rows_max == 0) {
                return false;
            }
            struct map_node *node = map_any(&auth->all[kind]);
            free_entry(auth, (enum kind)kind, CONTAINER_OF(node, struct entry, node));
        }
    }
    return true;
}

void auth_close(struct auth **out)
{
    struct auth *auth = *out;
    if (auth == NULL) {
        return;
    }
    (void)auth_drain(auth, SIZE_MAX);
    for (unsigned kind = 0; kind < KIND_COUNT; kind++) {
        map_fini(&auth->all[kind]);
    }
    buf_fini(&auth->load_from);
    mem_free(auth);
    *out = NULL;
}

/* ---- reading ---------------------------------------------------------------------------------- */

bool auth_is_enabled(const struct auth *auth)
{
    return auth->is_enabled;
}

uint64_t auth_revision(const struct auth *auth)
{
    return auth->revision;
}

const Authpb__User *auth_user(const struct auth *auth, struct slice name)
{
    struct entry *entry = find_entry(auth, USERS, name);
    return entry == NULL ? NULL : entry->row;
}

const Authpb__Role *auth_role(const struct auth *auth, struct slice name)
{
    struct entry *entry = find_entry(auth, ROLES, name);
    return entry == NULL ? NULL : entry->row;
}

struct naming {
    auth_name_fn *each;
    void *ctx;
};

static bool report_name(void *ctx, struct slice key, struct slice)
{
    struct naming *naming = ctx;
    naming->each(naming->ctx, key);
    return true;
}

void auth_users(const struct auth *auth, auth_name_fn *each, void *ctx)
{
    struct naming naming = {.each = each, .ctx = ctx};
    backend_scan(auth->backend, BUCKET_AUTH_USERS, SLICE_EMPTY, SLICE_EMPTY, report_name, &naming);
}

void auth_roles(const struct auth *auth, auth_name_fn *each, void *ctx)
{
    struct naming naming = {.each = each, .ctx = ctx};
    backend_scan(auth->backend, BUCKET_AUTH_ROLES, SLICE_EMPTY, SLICE_EMPTY, report_name, &naming);
}

/* ---- changes ---------------------------------------------------------------------------------- */

static void put_row(struct auth *auth, enum kind kind, ProtobufCBinaryData name, const void *row)
{
    struct buf bytes = {0};
    struct errbuf why;
    struct slice key = slice_of(name.data, name.len);
    pb_encode(row, &bytes);
    backend_put(auth->backend, buckets[kind], key, buf_slice(&bytes));
    enum err err = cache_row(auth, kind, key, buf_slice(&bytes), &why);
    ASSERT(err == ERR_OK); /* it was encoded here */
    buf_fini(&bytes);
}

void auth_put_user(struct auth *auth, const Authpb__User *user)
{
    put_row(auth, USERS, user->name, user);
}

void auth_put_role(struct auth *auth, const Authpb__Role *role)
{
    put_row(auth, ROLES, role->name, role);
}

static void delete_row(struct auth *auth, enum kind kind, struct slice name)
{
    struct entry *entry = find_entry(auth, kind, name);
    if (entry != NULL) {
        backend_delete(auth->backend, buckets[kind], entry->name);
        free_entry(auth, kind, entry);
    }
}

void auth_delete_user(struct auth *auth, struct slice name)
{
    delete_row(auth, USERS, name);
}

void auth_delete_role(struct auth *auth, struct slice name)
{
    delete_row(auth, ROLES, name);
}

void auth_enable(struct auth *auth, bool is_enabled)
{
    auth->is_enabled = is_enabled;
    backend_put(auth->backend, BUCKET_AUTH, SLICE("authEnabled"),
                is_enabled ? SLICE("\x01") : slice_of("", 1));
}

void auth_count_change(struct auth *auth)
{
    uint8_t stored[sizeof(uint64_t)];
    auth->revision++;
    put_be64(stored, auth->revision);
    backend_put(auth->backend, BUCKET_AUTH, SLICE("authRevision"),
                slice_of(stored, sizeof(stored)));
}

/* ---- permissions ----------------------------------------------------------------------------- */

static bool is_open_end(struct slice range_end)
{
    return slice_eq(range_end, slice_of("", 1));
}

static bool is_odd_range(struct slice key, struct slice range_end)
{
    return range_end.len > 0 && !is_open_end(range_end) && slice_cmp(range_end, key) <= 0;
}

bool auth_permission_is_valid(const Authpb__Permission *permission)
{
    return permission->key.len > 0 &&
           !is_odd_range(pb_bytes(permission->key), pb_bytes(permission->range_end));
}

bool auth_is_passwordless(const Authpb__User *user)
{
    return user->options != NULL && user->options->no_password;
}

bool auth_has_role(const Authpb__User *user, const char *role)
{
    for (size_t i = 0; i < user->n_roles; i++) {
        work_count(1);
        if (strcmp(user->roles[i], role) == 0) {
            return true;
        }
    }
    return false;
}

const Authpb__User *auth_next_holder(const struct auth *auth, const char *role, size_t *cursor,
                                     uint64_t *budget)
{
    const struct map *users = &auth->all[USERS];
    for (; *cursor < users->bucket_count; ++*cursor) {
        if (*budget == 0) {
            return NULL;
        }
        for (struct map_node *node = users->buckets[*cursor]; node != NULL; node = node->next) {
            const Authpb__User *user = CONTAINER_OF(node, struct entry, node)->row;
            budget_spend(budget, 1 + user->n_roles / 8);
            if (auth_has_role(user, role)) {
                return user;
            }
        }
    }
    *cursor = SIZE_MAX;
    return NULL;
}

/* Converts etcd's key and range_end to a span. A range that ends before it begins stands for its first key. */
static struct span span_of(struct arena *arena, struct slice key, struct slice range_end)
{
    if (is_open_end(range_end)) {
        return (struct span){.from = key, .is_open = true};
    }
    if (slice_cmp(key, range_end) < 0) {
        return (struct span){.from = key, .to = range_end};
    }
    uint8_t *next = arena_alloc(arena, key.len + 1); /* the successor of `key` */
    if (key.len > 0) {
        memcpy(next, key.data, key.len);
    }
    next[key.len] = 0;
    return (struct span){.from = key, .to = slice_of(next, key.len + 1)};
}

static int compare_spans(const void *a, const void *b)
{
    return slice_cmp(((const struct span *)a)->from, ((const struct span *)b)->from);
}

static bool ends_before(const struct span *span, const struct span *other)
{
    return !span->is_open && (other->is_open || slice_cmp(span->to, other->to) < 0);
}

/* Merges the spans that overlap or touch, and returns how many remain. */
static size_t merge_spans(struct span *spans, size_t count)
{
    size_t last = 0;
    if (count > 0) {
        qsort(spans, count, sizeof(*spans), compare_spans);
    }
    for (size_t i = 1; i < count; i++) {
        if (!spans[last].is_open && slice_cmp(spans[last].to, spans[i].from) < 0) {
            spans[++last] = spans[i];
        } else if (ends_before(&spans[last], &spans[i])) {
            spans[last].to = spans[i].to;
            spans[last].is_open = spans[i].is_open;
        }
    }
    return count == 0 ? 0 : last + 1;
}

static bool allows(const Authpb__Permission *permission, enum auth_right right)
{
    return permission->permtype == AUTHPB__PERMISSION__TYPE__READWRITE ||
           permission->permtype == (right == AUTH_READ ? AUTHPB__PERMISSION__TYPE__READ
                                                       : AUTHPB__PERMISSION__TYPE__WRITE);
}

/* Adds a permission to the user's spans, and in upstream's dialects also to the tree. There, an invalid permission
 * gives no span. */
static void add_permission(struct entry *entry, enum auth_right right,
                           const Authpb__Permission *permission)
{
    struct slice key = pb_bytes(permission->key);
    struct slice end = pb_bytes(permission->range_end);
    struct span span = span_of(&entry->span_arena, key, end);
    if (entry->odd != AUTH_ODD_FIRST_KEY) {
        permission_tree_add(&entry->trees[right], &entry->span_arena, key,
                            is_odd_range(key, end) ? end : span.to);
    }
    if (entry->odd == AUTH_ODD_FIRST_KEY || auth_permission_is_valid(permission)) {
        entry->spans[right][entry->span_count[right]++] = span;
    }
}

/* Rebuilds the user's spans and trees from the user's roles. */
static void rebuild_spans(const struct auth *auth, struct entry *entry)
{
    const Authpb__User *user = entry->row;
    size_t cap = 0;
    arena_reset(&entry->span_arena);
    for (size_t i = 0; i < user->n_roles; i++) {
        const Authpb__Role *role = auth_role(auth, slice_str(user->roles[i]));
        cap += role == NULL ? 0 : role->n_keypermission;
    }
    for (unsigned right = 0; right < AUTH_RIGHT_COUNT; right++) {
        entry->spans[right] = arena_alloc(&entry->span_arena, (cap + 1) * sizeof(struct span));
        entry->span_count[right] = 0;
        entry->trees[right] =
            (struct permission_tree){.orders_by_end = entry->odd == AUTH_ODD_AS_3_7};
        for (size_t i = 0; i < user->n_roles; i++) {
            const Authpb__Role *role = auth_role(auth, slice_str(user->roles[i]));
            for (size_t k = 0; role != NULL && k < role->n_keypermission; k++) {
                const Authpb__Permission *one = role->keypermission[k];
                if (allows(one, (enum auth_right)right)) {
                    add_permission(entry, (enum auth_right)right, one);
                }
            }
        }
        entry->span_count[right] = merge_spans(entry->spans[right], entry->span_count[right]);
    }
    entry->is_root = auth_has_role(user, AUTH_ROOT);
    entry->spans_as_of = auth->role_changes;
}

/* Returns the user's entry with current spans. */
static const struct entry *permissions_of(struct auth *auth, const Authpb__User *user,
                                          enum auth_odd_ranges odd)
{
    struct entry *entry = find_entry(auth, USERS, slice_of(user->name.data, user->name.len));
    ASSERT(entry != NULL);
    if (entry->spans_as_of != auth->role_changes || entry->odd != odd) {
        entry->odd = odd;
        rebuild_spans(auth, entry);
    }
    return entry;
}

/* Returns the user's last span that begins at or before `key`, or NULL. */
static const struct span *span_at(const struct entry *entry, enum auth_right right,
                                  struct slice key)
{
    static const struct span everything = {.is_open = true};
    if (entry->is_root) {
        return &everything;
    }
    size_t low = 0; /* the first span that begins after `key` */
    size_t high = entry->span_count[right];
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (slice_cmp(entry->spans[right][middle].from, key) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low == 0 ? NULL : &entry->spans[right][low - 1];
}

bool auth_may(struct auth *auth, const Authpb__User *user, enum auth_odd_ranges odd,
              enum auth_right right, struct slice key, struct slice range_end)
{
    const struct entry *entry = permissions_of(auth, user, odd);
    if (odd != AUTH_ODD_FIRST_KEY && !entry->is_root && is_odd_range(key, range_end)) {
        return permission_tree_allows(&entry->trees[right], key, range_end);
    }
    /* Spans are merged, so one span must cover the whole range. */
    const struct span *span = span_at(entry, right, key);
    if (span == NULL || span->is_open) {
        return span != NULL;
    }
    if (is_open_end(range_end)) {
        return false;
    }
    /* As in span_of(), a range that ends before it begins is taken for its first key. */
    return slice_cmp(key, span->to) < 0 && slice_cmp(range_end, span->to) <= 0;
}

bool auth_may_until(struct auth *auth, const Authpb__User *user, enum auth_odd_ranges odd,
                    enum auth_right right, struct slice key, struct slice *end_out)
{
    const struct span *span = span_at(permissions_of(auth, user, odd), right, key);
    if (span == NULL || (!span->is_open && slice_cmp(key, span->to) >= 0)) {
        return false;
    }
    *end_out = span->is_open ? SLICE_EMPTY : span->to;
    return true;
}
