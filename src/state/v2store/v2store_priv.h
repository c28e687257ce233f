/* Shared inside v2store*.c only. */
#ifndef STATE_V2STORE_PRIV_H
#define STATE_V2STORE_PRIV_H

#include "base/text/json_writer.h"
#include "state/v2store/v2store.h"

#include "base/linmap.h"
#include "base/mem.h"

/* An immutable value, which images share, also on other threads. */
struct v2_value {
    atomic_size_t refs;
    size_t len;
    uint8_t bytes[] COUNTED_BY(len);
};
struct v2_value *v2_value__new(struct slice bytes); /* NULL: empty */
/* Both accept NULL. */
struct v2_value *v2_value__ref(struct v2_value *value);
void v2_value__unref(struct v2_value **value);
static inline struct slice v2_value__slice(const struct v2_value *value)
{
    return value == NULL ? SLICE_EMPTY : slice_of(value->bytes, value->len);
}

/* A directory or a file. Its path is that of its parent, a slash and its name. */
struct v2_node {
    struct linmap_node by_name; /* in the store's table, by parent and name */
    struct v2_node *parent;     /* NULL: the root */
    struct list siblings;
    struct heap_node due; /* in store->due unless it is permanent */
    uint64_t created;
    uint64_t modified;
    int64_t expires_at;
    union {
        struct list children; /* in order of insertion */
        struct v2_value *value;
    };
    uint32_t name_len;
    uint32_t child_count;
    bool is_dir;
    char name[];
};

enum v2_stat {
    V2_STAT_GET,
    V2_STAT_SET,
    V2_STAT_DELETE,
    V2_STAT_UPDATE,
    V2_STAT_CREATE,
    V2_STAT_SWAP,
    V2_STAT_COMPARE_DELETE,
    V2_STAT_COUNT,
};

/* A ring; events[first] is the oldest. */
struct v2_history {
    struct v2_event *events[V2_HISTORY];
    size_t first;
    size_t count;
    uint64_t start_index; /* of the oldest event; without events, as loaded from the document */
    uint64_t last_index;
};

/* The watchers of one path. */
struct v2_watched {
    struct linmap_node by_path;
    struct list watchers;
    size_t len;
    char path[];
};

struct v2_hub {
    struct linmap paths;
    struct list pending; /* watchers with queued events, oldest first */
    size_t count;        /* watchers */
};

struct v2store {
    uint64_t seed;
    struct v2_node *root;
    struct linmap by_name;
    struct heap due;
    uint64_t index;
    uint64_t stats[V2_STAT_COUNT][2]; /* successes, failures */
    uint64_t expired;
    struct v2_history history;
    struct v2_hub hub;
    struct list images;         /* incomplete, or with a completion callback that is due */
    size_t copies;              /* the number of incomplete images */
    struct list removed;        /* removed subtrees that are not freed yet, linked by `siblings` */
    struct v2_node *freed_next; /* position in the first of them; NULL at its start */
};

/* v2store.c */
struct v2_node *v2_node__new(struct v2store *store, struct v2_node *parent, struct slice name,
                             uint64_t index);
void v2_node__make_dir(struct v2_node *node);
void v2_node__set_value(struct v2_node *node, struct slice value);
void v2_node__set_expiry(struct v2store *store, struct v2_node *node, int64_t expires_at);
/* Removes a node and its subtree, without notifying watchers. A large subtree is freed later. */
void v2_node__remove(struct v2store *store, struct v2_node *node);
struct v2_node *v2_node__child(const struct v2store *store, const struct v2_node *parent,
                               struct slice name);
/* Appends the node's path, which is "/" for the root. */
void v2_node__path(const struct v2_node *node, struct buf *out);
/* The time to live in seconds, as etcd rounds it. */
int64_t v2_ttl(int64_t expires_at, int64_t now);
/* The node at a clean path, or NULL. */
const struct v2_node *v2store__find(const struct v2store *store, struct slice path);
/* Finds a node and counts the read. Returns NULL with the error in *out. */
struct v2_node *v2store__find_to_read(struct v2store *store, struct slice path,
                                      struct v2_outcome *out);

/* v2store_image.c: a node of an image. */
struct v2_row {
    uint64_t created;
    uint64_t modified;
    int64_t expires_at;
    union {
        struct v2_value *value;       /* of a file: a reference */
        const struct v2_node *source; /* of a directory, while the image is copied */
    };
    size_t name_at; /* in image->names */
    size_t first;   /* row of a directory's first child */
    uint32_t name_len;
    uint32_t child_count; /* those that have a row */
    bool is_dir;
};

/* A directory whose children are being written. */
struct v2_open_dir;

struct v2_image {
    struct v2_row *rows;
    size_t count;
    size_t cap;
    size_t value_bytes;
    struct buf names;
    bool is_document;  /* otherwise a response, which omits hidden nodes */
    bool is_recursive; /* otherwise only the top and its children */
    bool is_sorted;

    /* State of the copying. */
    struct list link;      /* store->images */
    struct v2store *store; /* not to be used once it is complete */
    size_t copied;         /* rows whose children are copied */
    const struct list *next_child;
    bool is_complete;
    v2_image_fn *on_complete; /* NULL: nothing waits */
    void *ctx;

    /* Only for a response. */
    struct slice prefix;
    int64_t now;
    /* Only in a document. */
    struct v2_history *history; /* with references */
    uint64_t index;
    struct buf stats;

    /* State of the writing. */
    struct buf path; /* of the current node; "" for the root */
    struct v2_open_dir *levels;
    size_t depth;
    size_t level_cap;
    bool has_begun;
};

/* Completes all images immediately. Call it before each change of the store. */
void v2store__complete_images(struct v2store *store);
/* True: there is more to do. */
bool v2store__continue_copies(struct v2store *store, uint64_t *budget);

/* v2store_image_text.c */
void v2_image__free_text_state(struct v2_image *image);

/* v2store_walk.c: iterates over a tree without recursion. A level holds the children of one directory. */
struct v2_level {
    struct v2_node **nodes;
    size_t count;
    size_t next;
};
struct v2_walk {
    struct v2_level *levels;
    size_t depth;
    size_t cap;
    bool is_sorted;
    bool has_hidden; /* includes names that begin with '_' */
};
/* Descends into `dir`. Returns false, and does not descend, if it has no visible children. */
bool v2_walk__enter(struct v2_walk *walk, const struct v2_node *dir);
/* Returns the next node of the current level, and sets *is_first for its first. At the end it leaves the level and
 * returns NULL. */
struct v2_node *v2_walk__next(struct v2_walk *walk, bool *is_first);
void v2_walk__fini(struct v2_walk *walk);

/* v2store_history.c */
struct v2_event *v2_event__new(enum v2_action action, struct slice key, const struct v2_view *node,
                               const struct v2_view *prev);
/* Takes a reference of its own. */
void v2_history__add(struct v2_history *history, struct v2_event *event);
void v2_history__fini(struct v2_history *history);
void v2_hub__init(struct v2store *store);
void v2_hub__fini(struct v2store *store);
/* Queues the event for the watchers of its key and of the directories above it. */
void v2_hub__notify(struct v2store *store, struct v2_event *event);
/* Queues the event for the watchers of `top` and of the nodes below it, which the event removes. */
void v2_hub__notify_removed(struct v2store *store, struct v2_event *event,
                            const struct v2_node *top);

/* v2store_text.c */
/* The fields of a node that precede and that follow the `nodes` of a directory. */
void v2_view__write_head(struct json_writer *json, struct slice key, const struct v2_view *view);
void v2_view__write_tail(struct json_writer *json, const struct v2_view *view);
/* Returns `text` without `prefix`, if it has it. */
struct slice v2_trim_prefix(struct slice text, struct slice prefix);
/* Writes an event as a document has it. */
void v2_event__save(const struct v2_event *event, struct buf *out);
/* Returns the name of a counter, such as "getsSuccess": successes are at 2 * enum v2_stat, and failures after them. */
const char *v2_stat__name(size_t at);
/* The order of the counters in a document. */
extern const enum v2_stat v2_stat__order[V2_STAT_COUNT];

static inline struct slice v2_node__name_of(const struct v2_node *node)
{
    return slice_of(node->name, node->name_len);
}

#endif
