/* Shared inside v2store*.c only. */
#ifndef STATE_V2STORE_PRIV_H
#define STATE_V2STORE_PRIV_H

#include "state/v2store/v2store.h"

#include "base/linmap.h"
#include "base/mem.h"

/* Never changes, so that an image shares it, also on another thread. */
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
        struct list children; /* in the order of their coming */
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
    uint64_t start_index; /* of the oldest event; of a document without any, what it says */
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
    struct list told; /* watchers with events, in the order of the first */
    size_t count;     /* watchers */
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
    struct list images;  /* that are not whole, or whose owner is to be told that they are */
    size_t copies;       /* images that are not whole */
    struct list removed; /* by `siblings`: nodes that are gone with all below them, to be freed */
    struct v2_node *freed_next; /* in the first of them; NULL: none has been begun */
};

/* v2store.c */
struct v2_node *v2_node__new(struct v2store *store, struct v2_node *parent, struct slice name,
                             uint64_t index);
void v2_node__make_dir(struct v2_node *node);
void v2_node__set_value(struct v2_node *node, struct slice value);
void v2_node__set_expiry(struct v2store *store, struct v2_node *node, int64_t expires_at);
/* Removes a node with all below it, of which a large part is freed later; watchers are not told. */
void v2_node__remove(struct v2store *store, struct v2_node *node);
struct v2_node *v2_node__child(const struct v2store *store, const struct v2_node *parent,
                               struct slice name);
/* Appends; of the root: "/". */
void v2_node__path(const struct v2_node *node, struct buf *out);
/* The time to live in seconds, as etcd rounds it. */
int64_t v2_ttl(int64_t expires_at, int64_t now);
/* The node at a clean path, or NULL. */
const struct v2_node *v2store__find(const struct v2store *store, struct slice path);
/* Counts the read. NULL: *out says why not. */
struct v2_node *v2store__find_to_read(struct v2store *store, struct slice path,
                                      struct v2_outcome *out);

/* v2store_image.c */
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
struct v2_written;

struct v2_image {
    struct v2_row *rows;
    size_t count;
    size_t cap;
    size_t value_bytes;
    struct buf names;
    bool is_document;  /* else an answer: without what is hidden */
    bool is_recursive; /* else the top's children are the last */
    bool is_sorted;

    /* While it is copied. */
    struct list link;      /* store->images */
    struct v2store *store; /* not to be used once it is whole */
    size_t copied;         /* rows whose children have rows, too */
    const struct list *next_child;
    bool is_whole;
    v2_image_fn *whole; /* NULL: nothing waits */
    void *ctx;

    /* Only in an answer. */
    struct slice prefix;
    int64_t now;
    /* Only in a document. */
    struct v2_history *history; /* with references */
    uint64_t index;
    struct buf stats;

    /* The text under way. */
    struct buf path; /* of the directory that is being written; first, the top's, "" for the root */
    struct v2_written *levels;
    size_t depth;
    size_t level_cap;
    bool has_begun;
};

/* Copies at once what is not copied yet: before each change of the store. */
void v2store__end_copies(struct v2store *store);
/* True: there is more to do. */
bool v2store__continue_copies(struct v2store *store, uint64_t *budget);

/* v2store_image_text.c */
void v2_image__end_text(struct v2_image *image);

/* v2store_walk.c: a tree without recursion. A level is one directory's nodes. */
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
    bool has_hidden; /* those whose name begins with '_', too */
};
/* False: nothing is in it, and it was not entered. */
bool v2_walk__enter(struct v2_walk *walk, const struct v2_node *dir);
/* NULL: none is left on this level, and it was left. *is_first: the first on its level. */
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
/* Tells those who watch the event's key or what it is in. */
void v2_hub__notify(struct v2store *store, struct v2_event *event);
/* Tells those who watch `top` or anything below it, which goes with the event's key. */
void v2_hub__notify_gone(struct v2store *store, struct v2_event *event, const struct v2_node *top);

/* v2store_text.c */
/* {"key":…,"value":… and, behind the nodes of a directory, "modifiedIndex":…}. */
void v2_view__write_head(struct buf *out, struct slice key, const struct v2_view *view);
void v2_view__write_tail(struct buf *out, const struct v2_view *view);
/* `text` without a prefix that it may have. */
struct slice v2_without(struct slice text, struct slice prefix);
/* Writes an event as a document has it. */
void v2_event__save(const struct v2_event *event, struct buf *out);
/* "getsSuccess", … at 2 * enum v2_stat, and behind each that of its failures. */
const char *v2_stat__name(size_t at);
/* The same in the order of a document. */
extern const enum v2_stat v2_stat__order[V2_STAT_COUNT];

static inline struct slice v2_node__name_of(const struct v2_node *node)
{
    return slice_of(node->name, node->name_len);
}

#endif
