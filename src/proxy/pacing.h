/* Limits the gRPC proxy's memory for responses that clients have not read yet.
 *
 * A member may send PACING_FIRST_WINDOW bytes of each response before the proxy widens its window. Any more
 * comes from one of two budgets: for responses that are buffered whole, and for the HTTP/2 windows of those that
 * are forwarded at their client's pace. No response waits for a budget; it continues with a small window
 * instead.
 *
 * Ownership: a pace is embedded in its response, from pace_init() to pace_fini(). Threads:   loop thread only. */
#ifndef PROXY_PACING_H
#define PROXY_PACING_H

#include "codec/proto/grpc.h"
#include "env/loop.h"

/* A member keeps a response of up to this size in memory, too, and produces larger ones in pieces. */
#define PACING_FIRST_WINDOW ((uint32_t)64 * 1024 + GRPC_PREFIX_LEN)
/* A window of this size needs no budget. It carries about 2 MB/s at a round trip of 100 ms. */
#define PACING_FREE_WINDOW ((uint32_t)256 * 1024)
#define PACING_ABORTED "the proxy has aborted a response that the client was not reading"

struct pacing;

/* One response's share of the budgets. */
struct pace {
    struct pacing *pacing;
    /* Called from a timer when the client has stalled and others need the resources. It must call
     * pace_fini(). */
    void (*abort)(struct pace *pace);
    struct list link; /* pacing->waiting */
    mono_ns waiting_since;
    uint32_t window;       /* the HTTP/2 window that the member may use, in bytes */
    uint64_t whole_bytes;  /* reserved by pace_reserve_whole() */
    uint64_t pinned_bytes; /* as given to pace_wait() */
};

struct pacing *pacing_new(struct loop *loop);
/* Returns the slot in which the caller remembers the size of the last large response with this key. Keys may
 * collide. */
uint32_t *pacing_size_hint(struct pacing *pacing, uint64_t key);

void pace_init(struct pace *pace, struct pacing *pacing, void (*abort)(struct pace *pace));
/* Releases everything. The pace is then as after pace_init(). */
void pace_fini(struct pace *pace);
/* Reserves memory for a whole response in place of the window, or returns false. */
bool pace_reserve_whole(struct pace *pace, uint64_t len);
/* Grows pace->window towards `wanted`, and returns whether it has changed. */
bool pace_widen(struct pace *pace, uint64_t wanted);
/* Widens the window in proportion to the `read_bytes` that the client has read, up to the response's `len`. Returns
 * whether it has changed. */
bool pace_widen_for_reader(struct pace *pace, uint64_t read_bytes, uint64_t len);
/* From now on the response waits for its client, and keeps `pinned_bytes` queued at the member. */
void pace_wait(struct pace *pace, uint64_t pinned_bytes);
/* Undoes pace_wait(): the response no longer waits for its client. */
void pace_resume(struct pace *pace);

#endif
