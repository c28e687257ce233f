/* Reads all retained changes of a key or a prefix, from any etcd since 3.4 or a gRPC proxy.
 *
 * A server keeps every change since its last compaction, and of the earlier ones the last change of
 * each key that existed then. Those come first, by key; the others follow by revision.
 *
 * Ownership: the feed borrows the store and the key until change_feed_free().
 * Threads:   loop thread only. Callbacks come from the loop, and must not free the feed. */
#ifndef UNDO_CHANGE_FEED_H
#define UNDO_CHANGE_FEED_H

#include "programs/undo/cursor.h"

struct change_feed;

struct change_feed_options {
    const struct store_client *store;
    struct slice key;
    bool is_prefix;
    int64_t since;  /* the first revision to read; 0: the oldest */
    int64_t until;  /* the last revision to read; 0: the latest at the start */
    bool with_prev; /* Events have prev_kv where it is retained. */
    /* Borrows the event until it returns. Returning false ends the feed without an error. */
    bool (*on_change)(void *ctx, const Mvccpb__Event *event);
    /* Called once. `error` is NULL after success, and valid until change_feed_free(). */
    void (*on_end)(void *ctx, const char *error);
    void *ctx;
};

struct change_feed *change_feed_new(const struct change_feed_options *options);
void change_feed_free(struct change_feed **feed); /* safe on NULL, and before the end */

/* After the end: the last revision that the feed covered. */
int64_t change_feed_newest(const struct change_feed *feed);
/* After the end: the ID of the cluster that was read, or 0 if it reports none. */
uint64_t change_feed_cluster_id(const struct change_feed *feed);
/* After the end: why changes may be missing, as sentences, or NULL. */
const char *change_feed_omission(const struct change_feed *feed);
/* After the end: the revision of the compaction that limited the history, or 0. */
int64_t change_feed_compacted(const struct change_feed *feed);

#endif
