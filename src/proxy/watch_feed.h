/* Coalesces the watches of many clients into few watches in the cluster.
 *
 * A feed is one watch in the cluster. Its receivers are clients' watches with the same range and user, each with its
 * own start revision, filters and pace. The hub holds all feeds.
 *
 * A receiver joins the running feed if that has not passed its start revision. A receiver that needs older events
 * gets a new feed, and moves to the running one as soon as it can miss nothing. A receiver whose client does not read
 * is removed from its feed, so that it delays no others and holds no memory. When the client reads again, the receiver
 * resumes on a feed with a dedicated stream, which pauses for it. So the cluster sends the history once, at the
 * client's pace.
 *
 * No event is lost, duplicated or reordered, because of these invariants:
 *  1. A feed delivers every event of its range from its start on, in order. Its `next` follows the last one.
 *  2. A receiver's `next` follows every event delivered to it, and is never below its feed's. It gets no event of an
 *     earlier revision.
 *
 * Ownership: a receiver belongs to its client's stream (watch_serve.c), and leaves the hub before it is freed.
 * Threads:   loop thread only. Events are delivered from the loop, never from inside these functions. */
#ifndef PROXY_WATCH_FEED_H
#define PROXY_WATCH_FEED_H

#include "client/watcher.h"
#include "proxy/grpc_proxy.h"
#include "rpc.pb-c.h"

struct feed_hub;
struct feed_range;
struct watch_feed;

enum receiver_flags {
    RECEIVER_PREV_KV = 1 << 0,
    RECEIVER_NO_PUT = 1 << 1,
    RECEIVER_NO_DELETE = 1 << 2,
    RECEIVER_PROGRESS = 1 << 3, /* wants periodic progress notifications */
    RECEIVER_FRAGMENT = 1 << 4, /* accepts fragmented responses */
};
/* The number of combinations of the first three flags, which determine how events are encoded. */
#define RECEIVER_ENCODINGS 8

struct receiver {
    /* Set by the stream. */
    struct grpc_call *call;
    uint64_t *responses; /* the call's count of revisions sent, for grpc_call_take_reserve() */
    struct slice token;  /* of its client; borrowed */
    int64_t id;          /* of the watch, in that call */
    uint64_t cluster_id; /* of the cluster in which the watch was created */
    unsigned flags;
    struct list link;      /* in the stream's list of receivers */
    struct map_node node;  /* in the stream's map by ID */
    struct list wait_link; /* on the stream's list of those that wait for the client to read */
    bool is_rejoining;     /* it has rejoined a feed, which has delivered nothing to it yet */
    /* Set by the hub. */
    struct feed_range *range;
    struct watch_feed *feed; /* NULL: removed, because its client has stalled */
    struct list feed_link;
    int64_t next;          /* the first revision that it has not received */
    uint64_t term;         /* the highest Raft term of the feeds that it has left */
    bool is_start_reached; /* The cluster is known to have reached the revision before `next`. */
};

struct feed_hub *feed_hub_new(struct grpc_proxy *proxy);

/* Adds a receiver for the events from revision `next` (at least 1) on. `key` and `range_end` are as in a
 * request, and include the namespace. `newest` is a recent store revision, which separates history from live
 * events. */
void feed_hub_join(struct feed_hub *hub, struct receiver *receiver, struct slice key,
                   struct slice range_end, int64_t next, int64_t newest);
/* Puts the receiver back on a feed if it was removed, or resumes the feed that has paused for it. Call it after
 * proxy__watch_wait_for_client(), when the receiver's client is writable again. */
void feed_hub_rejoin(struct feed_hub *hub, struct receiver *receiver);
/* Removes the receiver from its feed and range. Safe if it never joined. */
void feed_hub_leave(struct feed_hub *hub, struct receiver *receiver);
/* Requests the progress of the receiver's feed from the cluster. proxy__watch_progress() is called on the
 * response. The calls of one event-loop iteration share one request on each of the cluster's streams. */
void watch_receiver_request_progress(const struct receiver *receiver);
/* Returns the revision up to which the receiver has all events, or 0 if it has no feed or the cluster is not
 * known to have reached its start. */
int64_t watch_receiver_revision(const struct receiver *receiver);
/* Returns the Raft term that the cluster has last reported for the receiver's watch, or 0. */
uint64_t watch_receiver_term(const struct receiver *receiver);

/* ---- watch_serve.c, called by the hub ---------------------------------------------------------- */

/* Cancels a watch that was compacted or rejected, and frees the receiver, which the hub has released. */
void proxy__watch_ended(struct receiver *receiver, int64_t compact_revision, const char *reason);
/* Queues the receiver for feed_hub_rejoin(): it has left its feed, or the feed has paused for it. */
void proxy__watch_wait_for_client(struct receiver *receiver);
/* Frees the receiver's place among those that are rejoining, if it has one. The hub calls it on each delivery. */
void proxy__watch_end_rejoin(struct receiver *receiver);
/* The progress of some feeds has advanced, so pending progress requests may be complete. */
void proxy__watch_progress(struct grpc_proxy *proxy);

/* ---- watch_event.c: what receivers are sent ---------------------------------------------------- */

/* One response of the cluster, to be sent to many receivers. Its events are encoded once per combination of
 * filters and prev_kv. */
struct feed_batch {
    const Etcdserverpb__WatchResponse *response;
    int64_t first; /* revisions of its events */
    int64_t last;
    size_t revision_count;
    struct buf header; /* the encoded `header` field of each message */
    struct batch_body *bodies[RECEIVER_ENCODINGS];
};

void feed_batch_init(struct feed_batch *batch, const Etcdserverpb__WatchResponse *response);
void feed_batch_fini(struct feed_batch *batch);
/* Sends the events from the receiver's `next` on. */
void feed_batch_send(struct feed_batch *batch, const struct receiver *receiver);
/* Sends a response without events. */
void watch_send(struct grpc_call *call, const Etcdserverpb__WatchResponse *response);

#endif
