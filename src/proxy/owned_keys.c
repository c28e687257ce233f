/* A hash map of the owned keys, with a list in LRU order. owned_keys.h has the rules for caching a value. */
#include "proxy/owned_keys.h"

#include "base/digest.h"
#include "base/mem.h"

static struct slice key_of(const struct linmap_node *node)
{
    return buf_slice(&CONTAINER_OF_CONST(node, struct owned_key, node)->key);
}

static uint64_t hash_of(const void *ctx, const struct linmap_node *node)
{
    return hash64(((const struct owned_keys *)ctx)->seed, key_of(node));
}

static bool is_key(const struct linmap_node *node, const void *key)
{
    return slice_eq(key_of(node), *(const struct slice *)key);
}

bool owned_range_has(const struct owned_range *range, struct slice key)
{
    bool is_endless = range->end.len == 1 && range->end.data[0] == 0;
    return range->end.len == 0
               ? slice_eq(range->from, key)
               : slice_cmp(range->from, key) <= 0 && (is_endless || slice_cmp(key, range->end) < 0);
}

/* ---- the table ------------------------------------------------------------------------------- */

struct owned_key *owned_keys_find(const struct owned_keys *keys, struct slice key)
{
    struct linmap_node *node = linmap_find(&keys->map, hash64(keys->seed, key), is_key, &key);
    return node == NULL ? NULL : CONTAINER_OF(node, struct owned_key, node);
}

struct owned_key *owned_keys_add(struct owned_keys *keys, struct slice key)
{
    struct owned_key *owned = NEW(struct owned_key);
    ASSERT(owned_keys_find(keys, key) == NULL);
    owned->id = ++keys->last_generation;
    owned->generation = owned->id;
    owned->state = OWNED_ACQUIRING;
    buf_append_slice(&owned->key, key);
    keys->bytes += key.len;
    linmap_insert(&keys->map, &owned->node);
    list_init(&owned->link);
    list_add_tail(&keys->by_use, &owned->link);
    return owned;
}

static void drop_value(struct owned_keys *keys, struct owned_key *owned)
{
    keys->bytes -= owned->value.len;
    buf_fini(&owned->value);
    owned->has_value = false;
}

void owned_keys_remove(struct owned_keys *keys, struct owned_key *owned)
{
    drop_value(keys, owned);
    keys->bytes -= owned->key.len;
    linmap_remove(&keys->map, &owned->node);
    list_del(&owned->link);
    client_watch_free(&owned->watch);
    buf_fini(&owned->key);
    mem_free(owned);
}

struct owned_key *owned_keys_oldest(const struct owned_keys *keys)
{
    return list_empty(&keys->by_use) ? NULL
                                     : CONTAINER_OF(keys->by_use.next, struct owned_key, link);
}

void owned_keys_clear(struct owned_keys *keys)
{
    while (!list_empty(&keys->by_use)) {
        owned_keys_remove(keys, owned_keys_oldest(keys));
    }
}

bool owned_keys_is_full(const struct owned_keys *keys)
{
    return keys->map.count >= OWNED_KEYS_MAX || keys->bytes >= OWNED_BYTES_MAX;
}

void owned_keys_init(struct owned_keys *keys, uint64_t seed)
{
    *keys = (struct owned_keys){.seed = seed};
    linmap_init(&keys->map, hash_of, keys);
    list_init(&keys->by_use);
    list_init(&keys->writes);
}

void owned_keys_fini(struct owned_keys *keys)
{
    ASSERT(list_empty(&keys->writes));
    owned_keys_clear(keys);
    linmap_fini(&keys->map);
}

/* ---- one key --------------------------------------------------------------------------------- */

void owned_key_set(struct owned_keys *keys, struct owned_key *owned, enum owned_state state)
{
    drop_value(keys, owned);
    owned->state = state;
    if (state != OWNED_HELD) {
        owned->generation = ++keys->last_generation;
        owned->ownership_revision = 0;
        client_watch_free(&owned->watch);
    }
}

void owned_key_use(struct owned_keys *keys, struct owned_key *owned)
{
    list_del(&owned->link);
    list_add_tail(&keys->by_use, &owned->link);
}

static bool has_write_in_flight(const struct owned_keys *keys, struct slice key)
{
    LIST_FOR_EACH (&keys->writes, node) {
        const struct owned_write *write = CONTAINER_OF(node, struct owned_write, link);
        for (size_t i = 0; i < write->count; i++) {
            if (owned_range_has(&write->ranges[i], key)) {
                return true;
            }
        }
    }
    return false;
}

void owned_key_note_change(struct owned_keys *keys, struct owned_key *owned, int64_t revision)
{
    owned->last_change_revision = MAX(revision, owned->last_change_revision);
    if (owned->value_revision < owned->last_change_revision) {
        drop_value(keys, owned);
    }
}

bool owned_key_fill(struct owned_keys *keys, struct owned_key *owned, uint64_t generation,
                    int64_t revision, struct slice value)
{
    if (owned->state != OWNED_HELD || owned->generation != generation ||
        revision < owned->last_change_revision || value.len > OWNED_VALUE_MAX ||
        has_write_in_flight(keys, buf_slice(&owned->key))) {
        return false;
    }
    drop_value(keys, owned);
    buf_append_slice(&owned->value, value);
    keys->bytes += value.len;
    owned->has_value = true;
    owned->value_revision = revision;
    return true;
}

/* ---- writes ---------------------------------------------------------------------------------- */

static void set_generation(struct owned_keys *keys, struct owned_key *owned, uint64_t generation,
                           bool drops_value)
{
    owned->generation = generation;
    if (drops_value) {
        drop_value(keys, owned);
    }
}

/* Gives every key in the write's ranges a new generation, so that reads begun earlier are not cached (rule 2). */
static void set_generation_of_written(struct owned_keys *keys, const struct owned_write *write,
                                      uint64_t generation, bool drops_value)
{
    for (size_t i = 0; i < write->count; i++) {
        const struct owned_range *range = &write->ranges[i];
        struct owned_key *single = range->end.len == 0 ? owned_keys_find(keys, range->from) : NULL;
        if (single != NULL) {
            set_generation(keys, single, generation, drops_value);
        }
        if (range->end.len == 0) {
            continue;
        }
        LIST_FOR_EACH (&keys->by_use, node) {
            struct owned_key *owned = CONTAINER_OF(node, struct owned_key, link);
            if (owned_range_has(range, buf_slice(&owned->key))) {
                set_generation(keys, owned, generation, drops_value);
            }
        }
    }
}

void owned_keys_write_begin(struct owned_keys *keys, struct owned_write *write)
{
    write->begin_generation = ++keys->last_generation;
    list_init(&write->link);
    list_add_tail(&keys->writes, &write->link);
    set_generation_of_written(keys, write, write->begin_generation, true);
}

void owned_keys_write_done(struct owned_write *write)
{
    list_del(&write->link);
}

void owned_keys_write_end(struct owned_keys *keys, struct owned_write *write)
{
    set_generation_of_written(keys, write, ++keys->last_generation, false);
}
