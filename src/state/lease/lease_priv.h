/* Shared inside lease*.c only. */
#ifndef STATE_LEASE_PRIV_H
#define STATE_LEASE_PRIV_H

#include "base/digest.h"
#include "state/lease/lease.h"

#include "base/coll.h"
#include "base/slab.h"

/* Two things can be due about a lease. */
enum due_kind {
    DUE_END,        /* its deadline */
    DUE_CHECKPOINT, /* its time on disk gets old */
    DUE_KINDS,
};

/* deadline, slots, reign and the flags mean something only while reign is the lessor's: a lease of
 * an older reign has yet to be given its time (lease__touch). */
struct lease {
    struct map_node node;
    lease_id id;
    int64_t ttl;  /* seconds, as granted */
    int64_t left; /* seconds at the last checkpoint; 0: all */
    uint64_t deadline;
    struct lease_key *keys; /* root of its keys' tree */
    uint32_t key_count : 28;
    uint32_t is_going : 1;         /* its revoke has begun: whatever the reign */
    uint32_t is_ending : 1;        /* its revoke is on the way */
    uint32_t is_clearing : 1;      /* so is a checkpoint that gives it all its time again */
    uint32_t is_checkpointing : 1; /* a checkpoint was proposed, and no reset applied since */
    uint32_t reign;
    uint32_t slot[DUE_KINDS]; /* position in the heap of that kind + 1; 0: not there */
};
static_assert(sizeof(struct lease) == 72, "a million leases are held");

/* An attached key: in the map of all, and in the tree of its lease. */
struct lease_key {
    struct map_node node; /* by the key's hash, which is its priority in the tree, too */
    struct lease *lease;
    struct lease_key *child[2]; /* smaller, greater keys */
    uint32_t len;
    uint8_t bytes[] COUNTED_BY(len);
};

/* A map in parts, so that growing never moves more than a part at once: the pause of a million
 * nodes would be long. */
struct parts {
    struct map map[LEASE_PARTS];
    uint64_t count;
};

/* A heap of leases by (at, id). `at` may be earlier than what it stands for: a renewal only writes
 * the lease, and whoever finds it on top puts it where it belongs. */
struct due {
    uint64_t at;
    struct lease *lease;
};
struct due_heap {
    struct due *items;
    size_t count;
    size_t cap;
    enum due_kind kind;
};

/* Leases that share a slot count as changing together. It is prime, to spread the IDs. */
#define CHANGE_SLOTS 1021

struct lessor {
    struct lessor_options options;
    uint64_t now;
    uint64_t horizon; /* lessor_set_horizon() */
    uint64_t settled; /* lessor_set_settled() */
    struct parts leases;
    struct parts keys;
    struct lease strays; /* holds the keys whose lease does not exist; it is not among `leases` */
    bool is_primary;
    uint32_t reign; /* counts promotions and demotions; no lease has it before it is touched */
    uint64_t promoted_at;
    uint64_t grace;
    int64_t ttl_min;      /* seconds; applies to deadlines and responses, never to rows */
    size_t touched_parts; /* of this reign: those below have no lease of an older one */
    struct due_heap due[DUE_KINDS];
    /* The ending leases, each LEASE_RETRY_S after it was last named. They use their slot of DUE_END. */
    struct due_heap retries;
    uint64_t key_bytes;
    uint64_t changes;
    uint64_t checkpointed;             /* leases whose `left` is above 0 */
    uint64_t ending_keys;              /* of the leases named by lessor_expire() */
    uint64_t changed_by[CHANGE_SLOTS]; /* the last entry that changed a lease's keys, by lease ID */
    struct lessor_stats stats;
    struct slab_pool slabs; /* of leases and keys */
    size_t repacked_parts;  /* by the repacking in progress; 0: none is */
    bool is_loaded;
    uint64_t load_from;   /* the row, as a number, with which lessor_load() continues */
    size_t drained_parts; /* those below are empty */
};

/* lease.c */
struct lease *lease__find(const struct lessor *lessor, lease_id id);
static inline bool lease__is_ending(const struct lessor *lessor, const struct lease *lease)
{
    return lease->reign == lessor->reign && lease->is_ending;
}

/* lease_keys.c */
struct map *parts__map(struct parts *parts, uint64_t hash);
void parts__insert(struct parts *parts, struct map_node *node, uint64_t hash);
void parts__remove(struct parts *parts, struct map_node *node);
void lease__keys_free(struct lessor *lessor, struct lease *lease);
/* slab_move() for the key, which is then still to be linked into its map. */
struct lease_key *lease__key_move(struct lessor *lessor, struct lease_key *key);
/* Points the keys of `tree` to their lease, which has moved. */
void lease__keys_follow(struct lease_key *tree, struct lease *lease);
static inline size_t lease__key_len(const struct lease_key *key)
{
    return sizeof(*key) + key->len;
}
void lease__keys_check(const struct lessor *lessor, const struct lease *lease);

/* lease_due.c: a slot tells where a lease is; all but the first in O(log n). */
struct due *due__min(struct due_heap *heap); /* NULL when empty */
void due__push(struct due_heap *heap, struct lease *lease, uint64_t at);
void due__remove(struct due_heap *heap, struct lease *lease); /* safe when not in it */
void due__move(struct due_heap *heap, struct lease *lease, uint64_t at);
void due__check(const struct due_heap *heap);

static inline uint64_t lease__hash_of(const struct lessor *lessor, lease_id id)
{
    return hash64(lessor->options.seed, slice_of(&id, sizeof(id)));
}

static inline struct slice lease__row_key(lease_id id, uint8_t key[8])
{
    put_be64(key, (uint64_t)id);
    return slice_of(key, 8);
}

#endif
