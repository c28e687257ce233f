/* The table of keys that this proxy owns, with the cached values that leasing.c serves.
 *
 * A value is cached only if this proxy has not written its key since it was read; no other proxy may write it.
 *  1. A write drops the values of its keys when it begins.
 *  2. A write gives its keys a new `generation` when it begins and when it ends. A reader notes the generation before
 *     its read. The value is cached only if the generation is still the same, and no write to the key is in flight.
 *  3. A value that is older than a change reported by the key's watch is not cached.
 * A failed write may still be applied, so its keys must be released: see leasing.h.
 *
 * Ownership: keys and values are copied. An owned_key is valid until it is removed.
 * Threads:   loop thread only. */
#ifndef PROXY_OWNED_KEYS_H
#define PROXY_OWNED_KEYS_H

#include "base/bytes.h"
#include "base/coll.h"
#include "base/linmap.h"
#include "client/watcher.h"
#include "env/env.h"

#define OWNED_KEYS_MAX 65536
#define OWNED_BYTES_MAX ((size_t)64 * 1024 * 1024) /* of keys and values */
#define OWNED_VALUE_MAX ((size_t)64 * 1024)        /* Larger values are not cached. */

enum owned_state {
    OWNED_ACQUIRING = 1, /* The transaction that creates the ownership key is in flight. */
    OWNED_HELD,          /* The ownership key exists, and is ours. */
    OWNED_RELEASING,     /* The ownership key is being deleted. */
    OWNED_UNOWNED,       /* The key is not ours, and is not acquired again before `until`. */
};

struct owned_key {
    struct linmap_node node; /* owned_keys->map */
    struct list link;        /* owned_keys->by_use */
    uint64_t id;             /* unique; differs if the same key is removed and added again */
    uint64_t generation;     /* rule 2; also renewed by a change to any state but OWNED_HELD */
    enum owned_state state;
    /* HELD: the ownership key's create revision. ACQUIRING: the revision of its last known deletion. */
    int64_t ownership_revision;
    mono_ns until;          /* for UNOWNED */
    bool must_delete_again; /* RELEASING: the ownership key must be deleted once more */
    bool has_value;
    int64_t value_revision;       /* the value's revision */
    int64_t last_change_revision; /* revision of the last change that `watch` has reported */
    /* watches the key while it is HELD, from the first cached value on */
    struct client_watch *watch;
    struct buf key;
    struct buf value; /* the cached response; opaque to this module */
};

/* A key range as in requests: an empty `end` means a single key, and "\0" means no upper bound. */
struct owned_range {
    struct slice from;
    struct slice end;
};
bool owned_range_has(const struct owned_range *range, struct slice key);

/* A write in flight. */
struct owned_write {
    struct list link;
    const struct owned_range *ranges; /* borrowed until owned_keys_write_end() */
    size_t count;
    uint64_t begin_generation; /* the generation that its keys got when it began */
};

struct owned_keys {
    uint64_t seed;
    uint64_t last_generation; /* the counter from which IDs and generations are drawn */
    struct linmap map;
    struct list by_use; /* least recently used first */
    struct list writes; /* of struct owned_write, in flight */
    size_t bytes;       /* of all keys and values */
};

void owned_keys_init(struct owned_keys *keys, uint64_t seed);
void owned_keys_fini(struct owned_keys *keys);

struct owned_key *owned_keys_find(const struct owned_keys *keys, struct slice key); /* or NULL */
/* Adds a key that is not in the table, in the state OWNED_ACQUIRING. */
struct owned_key *owned_keys_add(struct owned_keys *keys, struct slice key);
void owned_keys_remove(struct owned_keys *keys, struct owned_key *owned);
void owned_keys_clear(struct owned_keys *keys);
bool owned_keys_is_full(const struct owned_keys *keys);
struct owned_key *owned_keys_oldest(const struct owned_keys *keys); /* or NULL */

/* Changes the state, and drops the value. Only a change to OWNED_HELD lets a read in flight still be cached. */
void owned_key_set(struct owned_keys *keys, struct owned_key *owned, enum owned_state state);
/* Marks the key as the most recently used. */
void owned_key_use(struct owned_keys *keys, struct owned_key *owned);
/* Caches a value that was read at `revision`; `generation` is the value of owned->generation before the read.
 * Returns false if the value may be stale, or is too large. */
bool owned_key_fill(struct owned_keys *keys, struct owned_key *owned, uint64_t generation,
                    int64_t revision, struct slice value);
/* Records that any client has changed the key at `revision`, and drops an older value. */
void owned_key_note_change(struct owned_keys *keys, struct owned_key *owned, int64_t revision);

void owned_keys_write_begin(struct owned_keys *keys, struct owned_write *write);
/* Call write_done() when the write completes, and then write_end(). In between, the values that the write has read
 * back may be cached with the write's `begin_generation`. */
void owned_keys_write_done(struct owned_write *write);
void owned_keys_write_end(struct owned_keys *keys, struct owned_write *write);

#endif
