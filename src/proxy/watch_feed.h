/* Watches of many clients that share few of the cluster's.
 *
 * A feed is one watch in the cluster; its receivers are watches of clients, all of the same range and user.
 * A receiver has its own start, its own filters and its own pace. A receiver with a start that the
 * running feed has not passed is served by it; one that asks for older events gets a feed that
 * begins there, and moves to the running one as soon as nothing between the two can be missed. A
 * receiver whose client does not read is taken off, so that it holds up nobody and no memory, and
 * resumes where it stopped when its client reads again. The feed that it then gets has a stream of its
 * own, which pauses for it, so the cluster sends the history once and at the client's pace.
 *
 * No event is lost, told twice or out of order, because of these invariants:
 *  1. A feed tells every event of its range from its start on, in order; `next` is behind the last one.
 *  2. A receiver's `next` is behind everything it has been told, and never below its feed's. It is told nothing of
 *     earlier revisions.
 *
 * Ownership: a receiver belongs to its client's stream (watch_serve.c), which leaves the hub before it is freed.
 * Threads:   loop thread only. Receivers are told from the loop, never from inside of these functions. */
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
    RECEIVER_PROGRESS = 1 << 3, /* wants notes of how far it is */
    RECEIVER_FRAGMENT = 1 << 4, /* takes large sets of events in pieces */
};
/* The flags below this one decide what an event looks like. */
#define RECEIVER_LOOKS 8

struct receiver {
    /* Set by the stream. */
    struct grpc_call *call;
    uint64_t *responses; /* of that call, for grpc_call_take_reserve() */
    struct slice token;  /* of its client; borrowed */
    int64_t id;          /* of the watch, in that call */
    uint64_t cluster_id; /* that has created the watch */
    unsigned flags;
    struct list link;
    struct map_node node;
    struct list wait_link; /* on the stream's list of those that wait for the client to read */
    bool is_rejoining;     /* it is back on a feed, which has told it nothing yet */
    /* Set by the hub. */
    struct feed_range *range;
    struct watch_feed *feed; /* NULL: taken off */
    struct list feed_link;
    int64_t next;
    uint64_t term;  /* the highest Raft term of the feeds that it has left */
    bool has_begun; /* The cluster is known to have reached the revision before `next`. */
};

struct feed_hub *feed_hub_new(struct grpc_proxy *proxy);

/* key and range_end as in a request, with the namespace before them. From revision `next` on (at least 1). `newest`:
 * what the store had lately, to tell history from news. */
void feed_hub_join(struct feed_hub *hub, struct receiver *receiver, struct slice key,
                   struct slice range_end, int64_t next, int64_t newest);
/* Call it after proxy__watch_waits(), when the receiver's client is writable again. Puts the receiver back on a feed if it was
 * taken off, or resumes the feed that has paused for it. */
void feed_hub_rejoin(struct feed_hub *hub, struct receiver *receiver);
/* Safe when it never joined. */
void feed_hub_leave(struct feed_hub *hub, struct receiver *receiver);
/* Asks the cluster how far the receiver's feed is; proxy__watch_progress() comes when it has said so.
 * The calls of one event-loop iteration share one request on each of the cluster's streams. */
void watch_receiver_ask(const struct receiver *receiver);
/* All events up to this revision have been told to the receiver. Returns 0 if it was taken off, or if the
 * cluster is not known to have reached its start. */
int64_t watch_receiver_told(const struct receiver *receiver);
/* Returns the Raft term that the cluster has last reported for the receiver's watch, or 0. */
uint64_t watch_receiver_term(const struct receiver *receiver);

/* ---- watch_serve.c, called by the hub ---------------------------------------------------------- */

/* The watch is over: compacted away, or refused. The hub has let go of the receiver, which is freed. */
void proxy__watch_ended(struct receiver *receiver, int64_t compact_revision, const char *reason);
/* The receiver was taken off, or its feed has paused for it. */
void proxy__watch_waits(struct receiver *receiver);
/* The receiver's feed has had news for it. */
void proxy__watch_served(struct receiver *receiver);
/* Feeds know more of how far they are. */
void proxy__watch_progress(struct grpc_proxy *proxy);

/* ---- watch_event.c: what receivers are sent ---------------------------------------------------- */

/* One response of the cluster on its way to many receivers. Its events are encoded once for all who want them
 * alike. */
struct watch_news {
    const Etcdserverpb__WatchResponse *response;
    int64_t first; /* revisions of its events */
    int64_t last;
    size_t revision_count;
    struct buf header; /* of each message: the field `header` */
    struct news_body *bodies[RECEIVER_LOOKS];
};

void watch_news_init(struct watch_news *news, const Etcdserverpb__WatchResponse *response);
void watch_news_fini(struct watch_news *news);
/* Sends the events from the receiver's `next` on. */
void watch_news_send(struct watch_news *news, const struct receiver *receiver);
/* A message without events. */
void watch_send(struct grpc_call *call, const Etcdserverpb__WatchResponse *response);

#endif
