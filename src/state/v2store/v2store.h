/* The v2 store: a tree of directories and files, with a history of its last 1,000 events.
 *
 * It is independent of the v3 store. Every etcd since 2.0 keeps it in memory and saves it as one JSON document in each
 * .snap file, even if the v2 API is unused, because it holds the membership:
 *
 *   /0   the cluster: its members and its version (state/membership/member.h)
 *   /1   the keys of the v2 API
 *   /2   users and roles of the v2 API
 *
 * Each change increments the store's index. Compatibility: the same changes give the same indexes, events and
 * statistics as in etcd 3.4, including its bugs, because members of both kinds serve the same clients
 * (test/e2e/v2/v2_differential_test.py).
 *
 * The store has no clock. A log entry decides when a node expires; `now` only yields the TTLs that clients see.
 *
 * Ownership: the store owns its nodes and events. A reference keeps an event alive after it leaves the history.
 * Threads:   loop thread only.
 * Cost:      one hash lookup per path component. No function recurses, so a long path cannot overflow the stack.
 *            Images, expiry and the freeing of removed nodes are done in steps. */
#ifndef STATE_V2STORE_H
#define STATE_V2STORE_H

#include "base/bytes.h"
#include "base/coll.h"

#include <limits.h>
#include <stdatomic.h>

struct v2store;

/* The number of events in the history. */
#define V2_HISTORY 1000
/* The expiry time of a node that never expires. */
#define V2_PERMANENT INT64_MIN

/* etcd's error codes, as clients see them. v2_error_text() has their messages. */
enum v2_error {
    V2_OK = 0,
    V2_KEY_NOT_FOUND = 100,
    V2_COMPARE_FAILED = 101,
    V2_NOT_A_FILE = 102,
    V2_NOT_A_DIRECTORY = 104,
    V2_KEY_EXISTS = 105,
    V2_RESERVED = 106,
    V2_ROOT_READ_ONLY = 107,
    V2_DIRECTORY_NOT_EMPTY = 108,
    V2_UNAUTHORIZED = 110,
    V2_PREV_VALUE_REQUIRED = 201,
    V2_TTL_NOT_A_NUMBER = 202,
    V2_INDEX_NOT_A_NUMBER = 203,
    V2_INVALID_FIELD = 209,
    V2_INVALID_FORM = 210,
    V2_REFRESH_WITH_VALUE = 211,
    V2_REFRESH_WITHOUT_TTL = 212,
    V2_RAFT_INTERNAL = 300,
    V2_EVENT_CLEARED = 401,
};
/* "Key not found". Static storage. */
const char *v2_error_text(enum v2_error error);
/* Returns the HTTP status of the error. */
unsigned v2_error_status(enum v2_error error);

enum v2_action {
    V2_GET,
    V2_CREATE,
    V2_SET,
    V2_UPDATE,
    V2_DELETE,
    V2_COMPARE_AND_SWAP,
    V2_COMPARE_AND_DELETE,
    V2_EXPIRE,
    V2_ACTION_COUNT,
};
/* "compareAndSwap". Static storage. */
const char *v2_action_name(enum v2_action action);

/* A node as an event describes it, without its children. */
struct v2_view {
    struct slice value;
    bool has_value;
    bool is_dir;
    int64_t expires_at; /* ns since 1970 */
    int64_t ttl;        /* seconds left at the time of the event */
    uint64_t modified;
    uint64_t created;
};

struct v2_event {
    atomic_uint refs; /* atomic, because an image may be freed on another thread */
    enum v2_action action;
    bool is_refresh; /* watchers are not notified */
    bool has_prev;
    struct slice key;
    struct v2_view node;
    struct v2_view prev;
};
struct v2_event *v2_event_ref(struct v2_event *event);
void v2_event_unref(struct v2_event **event); /* safe on NULL */
/* Returns true if the event created a node, for HTTP status 201. */
bool v2_event_creates(const struct v2_event *event);
/* Appends {"action":"set","node":…,"prevNode":…} as clients see it, with `prefix` removed from its keys. */
void v2_event_write(const struct v2_event *event, struct slice prefix, struct buf *out);

/* The result of an operation. */
struct v2_outcome {
    enum v2_error error;
    struct buf cause;       /* of the error; may be empty */
    uint64_t index;         /* the store's index after the operation */
    struct v2_event *event; /* an owned reference, if something changed */
};
void v2_outcome_fini(struct v2_outcome *outcome);
/* {"errorCode":100,"message":"Key not found","cause":"/foo","index":4}. Appends. */
void v2_outcome_write_error(const struct v2_outcome *outcome, struct slice prefix, struct buf *out);

/* Makes a store with the directories /0 and /1, as of index 0. */
struct v2store *v2store_new(uint64_t hash_seed);
/* Frees up to `nodes_max` nodes, and returns true if none is left. Only v2store_drain() and
 * v2store_free() may follow. */
bool v2store_drain(struct v2store *store, uint64_t nodes_max);
void v2store_free(struct v2store **store); /* no watcher may remain; safe on NULL */

/* ---- changes --------------------------------------------------------------------------------- */

/* The arguments of a change. `path` and `expires_at` are required; the other fields may be zero. */
struct v2_change {
    struct slice path;  /* "/1/foo" */
    struct slice value; /* of a file */
    bool is_dir;
    bool is_recursive;
    bool is_refresh;    /* only the time to live changes */
    bool is_in_order;   /* create: an in-order key under the path, named by the index */
    int64_t expires_at; /* ns since 1970, or V2_PERMANENT */
    struct slice prev_value;
    uint64_t prev_index;
    int64_t now; /* ns since 1970 */
};

/* *out must be zeroed before each call, and released with v2_outcome_fini() afterwards. */
void v2store_create(struct v2store *store, const struct v2_change *change, struct v2_outcome *out);
void v2store_set(struct v2store *store, const struct v2_change *change, struct v2_outcome *out);
void v2store_update(struct v2store *store, const struct v2_change *change, struct v2_outcome *out);
void v2store_delete(struct v2store *store, const struct v2_change *change, struct v2_outcome *out);
void v2store_compare_and_swap(struct v2store *store, const struct v2_change *change,
                              struct v2_outcome *out);
void v2store_compare_and_delete(struct v2store *store, const struct v2_change *change,
                                struct v2_outcome *out);
/* Removes the nodes that expire up to `cutoff`, while the budget lasts. Returns false if some remain. Repeating it with
 * the same cutoff, after a partial or complete run, gives the same store. */
bool v2store_expire(struct v2store *store, int64_t cutoff, int64_t now, uint64_t *budget);
/* The same, and calls `each` with the path of every node before it is removed. */
typedef void v2_expiry_fn(void *ctx, struct slice path);
bool v2store_expire_each(struct v2store *store, int64_t cutoff, int64_t now, uint64_t *budget,
                         v2_expiry_fn *each, void *ctx);

/* ---- reads ----------------------------------------------------------------------------------- */

struct v2_read {
    struct slice path;
    bool is_recursive;
    bool is_sorted;
    bool is_opportunistic; /* v2store_list(): give up unless the image is complete immediately */
    struct slice prefix;   /* removed from the keys; static storage */
    int64_t now;
};
/* Appends {"action":"get","node":…}, or sets the error in *out. If `text` is NULL, the read is only counted. */
void v2store_get(struct v2store *store, const struct v2_read *read, struct v2_outcome *out,
                 struct buf *text);
/* Returns the value of a file, or false if there is none at that path. It is not counted in the statistics. */
bool v2store_value(const struct v2store *store, struct slice path, struct slice *value_out);
/* The same, counted as a read by a client. */
bool v2store_read_value(struct v2store *store, struct slice path, struct slice *value_out);
/* Returns the sorted names in a directory, without hidden ones; none if the path is not a directory. The caller frees
 * the array, and the names belong to the store. It is not counted in the statistics. */
struct slice *v2store_names(const struct v2store *store, struct slice path, size_t *count_out);
uint64_t v2store_index(const struct v2store *store);
/* Returns when the next node expires, in ns since 1970, or INT64_MAX if none does. That node may be already removed but
 * not freed yet. */
int64_t v2store_next_expiry(const struct v2store *store);
/* The counters, as /v2/stats/store has them. Appends. */
void v2store_write_stats(const struct v2store *store, struct buf *out);

/* ---- watching -------------------------------------------------------------------------------- */

struct v2_watched;
struct v2_watcher;
/* Called only by v2store_deliver(). It may remove and add watchers. */
typedef void v2_watch_fn(struct v2_watcher *watcher, const struct v2_event *event);

/* Embedded in its owner, which sets the first three fields. */
struct v2_watcher {
    v2_watch_fn *on_event;
    bool is_recursive;
    bool is_stream; /* else the first event is the last */

    /* The remaining fields are private to the store. */
    uint64_t since;
    struct v2_watched *at; /* NULL if only the queued events remain */
    struct list link;
    struct list pending; /* in v2_hub.pending while events are queued */
    struct v2_event **events;
    size_t count;
    size_t cap;
};

/* Watches a clean path (Go's path.Clean()) from index `since`, or from now if it is 0. A matching past event is
 * delivered by the next v2store_deliver(). Compatibility: a stream that finds its first event in the history gets no
 * other. Fails with V2_EVENT_CLEARED if the history begins after `since`. */
void v2store_watch(struct v2store *store, struct slice path, uint64_t since,
                   struct v2_watcher *watcher, struct v2_outcome *out);
/* Safe on a watcher that is not in the store any more. */
void v2store_unwatch(struct v2store *store, struct v2_watcher *watcher);
/* Calls the watchers with all events that have been queued since the last call. */
void v2store_deliver(struct v2store *store);
/* Moves the watchers, and the images that are waited for, to the store that replaces this one. */
void v2store_move_watchers(struct v2store *from, struct v2store *to);

/* ---- images ---------------------------------------------------------------------------------- */

/* A point-in-time copy of the store or of a subtree. It shares the values, and can outlive the store. A small image is
 * complete immediately. A large one is copied by v2store_step(). The store should not change meanwhile,
 * because a change first copies the rest, at 0.1 us per node.
 *
 * Threads: created and waited for on the loop; once complete, written and freed on any thread. */
struct v2_image;
/* An image of the whole store: its text is the document that etcd 3.4 saves. */
struct v2_image *v2store_image(struct v2store *store);
/* Returns an image for a client's read; its text is that of v2store_get(). Returns NULL with the error in *out, or with
 * V2_OK if the image is large and read->is_opportunistic is set. */
struct v2_image *v2store_list(struct v2store *store, const struct v2_read *read,
                              struct v2_outcome *out);
/* Returns true if the image is complete and its text takes less than a millisecond to write, as that of a file always
 * does. */
bool v2_image_is_small(const struct v2_image *image);
/* v2store_step() calls `on_complete` once when the image is complete, unless it is freed first. */
typedef void v2_image_fn(void *ctx);
void v2store_when_complete(struct v2store *store, struct v2_image *image, v2_image_fn *on_complete,
                           void *ctx);
/* Appends the next `len` bytes of the text, or slightly more. Returns true at the end. */
bool v2_image_write(struct v2_image *image, size_t len, struct buf *out);
void v2_image_free(struct v2_image **image); /* safe on NULL */

/* Returns true while any image is still being copied. */
bool v2store_is_copying(const struct v2store *store);
/* Copies images and frees removed nodes while the budget lasts. Returns true if work remains. */
bool v2store_step(struct v2store *store, uint64_t *budget);

/* ---- the document ---------------------------------------------------------------------------- */

/* The whole store as JSON, as etcd 3.4 saves it. Appends. Takes a second for a million nodes. */
void v2store_save(struct v2store *store, struct buf *out);
/* Fills a new store from such a document. After ERR_CORRUPT the store can only be freed. */
FALLIBLE v2store_recover(struct v2store *store, struct slice text, struct errbuf *why);

#endif
