/* Reads a range of keys at one revision, in pages of a few megabytes, without blocking the loop.
 *
 * The owner calls cursor_peek() until it returns CURSOR_WAIT, and again when it is woken.
 *
 * Ownership: a row is valid until the next cursor_peek() after cursor_next(), or cursor_open().
 * Threads:   loop thread only. */
#ifndef UNDO_CURSOR_H
#define UNDO_CURSOR_H

#include "client/client_rpc.h"
#include "client/range_pager.h"
#include "programs/apply/applier.h"

#include "rpc.pb-c.h"

struct cursor_range {
    struct slice key;
    bool is_prefix;
    struct slice from; /* with is_prefix: skips the keys before this one; may be empty */
    int64_t revision;  /* 0: the latest */
    bool keys_only;
    bool wants_one; /* The owner reads only the first row. */
};

enum cursor_state { CURSOR_ROW, CURSOR_END, CURSOR_WAIT, CURSOR_FAILED };

struct cursor {
    struct range_pager pager;
    uint64_t cluster_id; /* known after the first page */
    struct errbuf error; /* after CURSOR_FAILED */
    /* Private. */
    void (*wake)(void *ctx);
    void *ctx;
    const struct store_client *store;
    struct client_rpc *rpc;
    struct arena arena; /* of the page */
    struct kv_row *rows;
    size_t count;
    size_t index; /* the index of the current row */
    bool has_failed;
};

void cursor_init(struct cursor *cursor, void (*wake)(void *ctx), void *ctx);
void cursor_fini(struct cursor *cursor);
/* Starts over with another range, which it copies. It borrows the store. */
void cursor_open(struct cursor *cursor, const struct store_client *store,
                 const struct cursor_range *range);
/* Sets *out to the current row, or to NULL unless the result is CURSOR_ROW. */
enum cursor_state cursor_peek(struct cursor *cursor, const struct kv_row **out);
void cursor_next(struct cursor *cursor);
/* Returns true if the cursor has failed because its revision is compacted. */
bool cursor_is_compacted(const struct cursor *cursor);

#endif
