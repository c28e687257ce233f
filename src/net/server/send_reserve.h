/* The reserve of watch streams: how much a stream may queue beyond GRPC_SEND_HIGH, so that a compaction does not
 * cancel a watcher whose client pauses briefly.
 *
 * A stream may queue more responses than upstream does, of any size, or 16 MiB if that is more. All streams of a member
 * or a proxy share a pool of 192 MiB, or less with a small memory limit. The pool counts memory, so bytes to which
 * several streams refer are charged once. When it is full, the stream that has been stalled longest gives way: it loses
 * its queue and is reset, and its client resumes after the last event that it has received.
 *
 * Ownership: a reserve is part of what holds the bytes, an HTTP/2 stream or an HTTP/1 connection. So they count until
 *            they are sent or dropped, even after the handler has finished.
 * Threads:   loop thread only. */
#ifndef NET_SEND_RESERVE_H
#define NET_SEND_RESERVE_H

#include "base/bytes.h"
#include "base/coll.h"
#include "env/loop.h"

struct admission;
struct reserve_pool;
struct send_reserve;

/* Upstream queues 128 responses at a member, and 1,024 in its gRPC proxy. The rest is a margin for its other buffers. */
#define RESERVE_MEMBER_RESPONSES 256
#define RESERVE_PROXY_RESPONSES 1152

/* The output queue to which a reserve belongs. */
struct reserve_queue {
    uint64_t (*len)(struct send_reserve *reserve);     /* bytes */
    mono_ns (*moved_at)(struct send_reserve *reserve); /* when a byte last left */
    /* Discards the queue and breaks the stream. Called from the loop, never from inside send_reserve_take(). */
    void (*discard)(struct send_reserve *reserve);
};

/* The fields are private. */
struct send_reserve {
    const struct reserve_queue *queue;
    struct reserve_account *account; /* NULL unless the stream uses its reserve */
    struct list evicted_link;        /* on the pool's list until discard() */
};

/* `admission` is borrowed, and may be NULL. */
struct reserve_pool *reserve_pool_new(struct loop *loop, struct admission *admission,
                                      uint64_t responses_max);
void reserve_pool_free(struct reserve_pool **pool); /* No stream may be left. Safe on NULL. */

void send_reserve_init(struct send_reserve *reserve, const struct reserve_queue *queue);
/* Returns the charge to the pool. The reserve stays usable. */
void send_reserve_fini(struct send_reserve *reserve);
/* See grpc_call_take_reserve(). Returns false if `pool` is NULL. */
bool send_reserve_take(struct send_reserve *reserve, struct reserve_pool *pool, uint64_t responses);

void send_reserve__update(struct send_reserve *reserve, struct slice shared);

/* Call it when the queue has grown or shrunk, and before it does the opposite. */
static inline void send_reserve_update(struct send_reserve *reserve)
{
    if (reserve->account != NULL) {
        send_reserve__update(reserve, SLICE_EMPTY);
    }
}

/* The same, when the queue has grown and ends with a reference to `shared`, which other streams may refer to. */
static inline void send_reserve_update_shared(struct send_reserve *reserve, struct slice shared)
{
    if (reserve->account != NULL) {
        send_reserve__update(reserve, shared);
    }
}

#endif
