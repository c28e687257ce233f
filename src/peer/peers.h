/* The connections to the other members of the cluster: etcd's peer protocol (rafthttp) over
 * HTTP/1.1.
 *
 * Messages are sent at most once, in order on each stream, and dropped when a peer is slow or away:
 * raft sends again what matters. A peer that hangs costs the memory of its queue and nobody's time.
 *
 *   msgapp stream    entries, in the compact frames of msgappv2, and forwarded proposals
 *   message stream   everything else
 *   pipeline         POST /raft, while a stream is missing
 *   snapshot         POST /raft/snapshot, the whole database
 *
 * Bulk data has a connection of its own, so heartbeats, acknowledgements and read indexes never
 * queue behind it. Compatibility: upstream sends proposals on the message stream, but accepts any
 * message on either.
 *
 * The receiver of messages opens the stream, so each pair of members has four.
 *
 * A sender that the membership here does not have yet, because it is behind, is a *remote*: nothing is
 * dialed, and answers go on the streams that it opens, or by pipeline to the address that it gives
 * (X-PeerURLs).
 *
 * Compatibility: etcd refuses the streams of remotes (404). Answers then depend on that address, which is
 * http://localhost:2380 for a member that was restarted without --initial-advertise-peer-urls.
 *
 * Ownership: env, loop and metrics are borrowed. Payloads of queued entries are referenced.
 * Threads:   loop thread only. */
#ifndef PEER_PEERS_H
#define PEER_PEERS_H

#include "base/log.h"
#include "base/metrics.h"
#include "base/version.h"
#include "net/server/http.h"
#include "raft/types.h"

struct peers;

/* Called while input is read (from peers_serve(), too) and from timers, never from inside of
 * peers_send() and the others. They may call every function of this header but peers_free(). */
struct peers_hooks {
    void *ctx;
    /* A message to this member, from one that was not removed; raft_step() checks the rest.
     * Borrowed until it returns; whoever keeps an entry takes a reference to its payload. */
    void (*message)(void *ctx, const struct raft_message *message);
    /* The same for a MsgSnap, whose database stands in options.snapshot_dir by the name of
     * snap_db_name(), whole, durable and checked. */
    void (*snapshot)(void *ctx, const struct raft_message *message);
    /* The database of this MsgSnap has not fit on the disk. May be NULL. */
    void (*snapshot_too_large)(void *ctx, const struct raft_message *message);
    /* A message for this peer was dropped, or the stream for entries broke (raft_report_unreachable). */
    void (*report_unreachable)(void *ctx, raft_id id);
    /* A queue has drained, so peers_has_room() may have become true. Called in the output phase,
     * too. May be NULL. */
    void (*room)(void *ctx);
    /* peers_release() may have changed. Called before the messages of that connection. May be NULL. */
    void (*identified)(void *ctx);
    /* Returns the dialect (state/dialect.h) of the upstream members that this member knows of, or 0. May be NULL. */
    uint32_t (*upstream_dialect)(void *ctx);
    /* A peer's upstream_dialect() was not 0. Called before the messages of that connection. May be NULL. */
    void (*upstream_reported)(void *ctx, uint32_t dialect);
    /* A peer says that this member has been removed from the cluster; it may repeat that. */
    void (*removed)(void *ctx, raft_id reporter);
    /* Was this member removed? Its streams are answered with 410. */
    bool (*is_removed)(void *ctx, raft_id id);
};

struct tls;
struct peers_options {
    struct env *env;
    struct loop *loop;
    struct log log;
    struct metrics *metrics;
    const char *version; /* "3.6.0": what others are told that this member speaks; borrowed */
    raft_id member_id;
    uint64_t cluster_id;
    struct tls *tls;             /* for URLs with https; may be NULL; borrowed */
    const char *const *own_urls; /* advertised peer URLs; borrowed */
    size_t own_url_count;
    const char *local_address; /* source IP address of dials; may be NULL; borrowed */
    const char *snapshot_dir;  /* where databases of other members are received; borrowed */
    uint64_t leader_priority;  /* --leader-priority, which is announced to every peer */
    uint64_t election_timeout_ns;
    uint64_t read_timeout_ns;  /* --raft-read-timeout */
    uint64_t write_timeout_ns; /* --raft-write-timeout */
    struct peers_hooks hooks;
};

struct peers *peers_new(const struct peers_options *options);
/* The order of a stop: peers_stop(), then http_server_stop() of the peer port and its done(), which
 * sees the requests gone that peers_serve() has taken; then this, when no question is open and
 * peers_is_idle(). Closes what is left at once; safe on NULL. */
void peers_free(struct peers **peers);
/* Ends all streams and dials no more; what is in the queues is sent first. */
void peers_stop(struct peers *peers);

/* Begins to dial; nothing for a peer that is here already. At least one URL; copied. */
void peers_add(struct peers *peers, raft_id id, const char *const *urls, size_t url_count);
void peers_update(struct peers *peers, raft_id id, const char *const *urls, size_t url_count);
void peers_remove(struct peers *peers, raft_id id);
/* Ends the connections of remotes that were removed from the cluster, as hooks.is_removed says. */
void peers_drop_removed(struct peers *peers);
/* The advertised peer URLs have changed. Copied. */
void peers_own_urls(struct peers *peers, const char *const *urls, size_t count);

/* Queues them; they leave in this turn's output phase. Messages to nobody (to == 0) and to members
 * that are not here are dropped. No MsgSnap: */
void peers_send(struct peers *peers, const struct raft_message *messages, size_t count);
/* Backpressure for senders that have no window of their own: false while entries for this peer wait
 * for its connection. hooks.room reports the change. */
bool peers_has_room(const struct peers *peers, raft_id id);
/* Sends a MsgSnap with the database that `tx` pins. done() comes once, never from inside; until then
 * `tx` is read on the pool. False: it will not come, the peer is not here. */
struct bolt_tx;
typedef void peer_snapshot_done_fn(void *ctx, bool is_sent);
bool peers_send_snapshot(struct peers *peers, const struct raft_message *message,
                         struct bolt_tx *tx, peer_snapshot_done_fn *done, void *ctx);
/* No snapshot is on its way, to or from here. After peers_stop() that comes soon, and no job of this
 * module runs on the pool any more. */
bool peers_is_idle(const struct peers *peers);

/* For the HTTP server of the peer port:
 *
 *     static bool is_early(struct http_request *request, void *ctx)    http_options.is_early
 *     {
 *         return peers_is_early(peers, request) || ...;
 *     }
 *     static void on_request(struct http_request *request, void *ctx)  http_options.on_request
 *     {
 *         if (!peers_serve(peers, request)) { ... the port's other paths ... }
 *     }
 *
 * True: the path is one of the protocol's (/raft, /raft/stream/..., /raft/probing), and the request
 * is answered here, now or later. */
bool peers_serve(struct peers *peers, struct http_request *request);
/* The body of such a request is taken while it comes, and may be this long
 * (http_options.early_body_max). */
#define PEERS_BODY_MAX ((uint64_t)512 * 1024 * 1024)
bool peers_is_early(const struct peers *peers, const struct http_request *request);

/* Gives the time since which messages reach this peer; false: they do not. */
bool peers_active_since(const struct peers *peers, raft_id id, mono_ns *since_out);

/* A member states this number in the response to each stream. It rises with each change that peers may rely on.
 * A missing number counts as 0. Upstream etcd states none, and PEER_PROTOCOL_MIN does not apply to it. */
enum peer_protocol {
    /* As the leader, the member is correct however soon it is replaced. */
    PEER_PROTOCOL_EARLY_ELECTION = 1,
    /* A member of etcd.c with a lower number is refused. */
    PEER_PROTOCOL_MIN = PEER_PROTOCOL_EARLY_ELECTION,
    PEER_PROTOCOL = PEER_PROTOCOL_EARLY_ELECTION,
};

/* The open message streams between this member and a peer. */
struct peer_streams {
    bool is_dialed;   /* This member has connected to the peer. */
    bool is_accepted; /* The peer has connected to this member. */
    bool
        cannot_dial; /* The last attempt to connect to the peer has failed, here or at an HTTP proxy. */
    bool
        are_all_closed; /* Neither member has a stream to the other, for messages or for entries. */
    uint64_t protocol;  /* of the last stream that this member has dialed */
    uint64_t round_trip_ns; /* smoothed; 0: not measured yet */
};
struct peer_streams peers_streams(const struct peers *peers, raft_id id);

/* The release that a peer ran when it was last heard of. Every exchange that can carry entries updates it first. */
struct peer_release {
    enum peer_family {
        PEER_UNIDENTIFIED,
        PEER_UPSTREAM,
        /* The peer runs an etcd.c below PEER_PROTOCOL_MIN, and no message passes in either direction. */
        PEER_REFUSED,
        PEER_ETCDC,
    } family;
    struct version version;
    uint32_t patch;
    bool has_priority; /* A member of etcd.c announces its --leader-priority when it dials. */
    uint64_t leader_priority;
};
struct peer_release peers_release(const struct peers *peers, raft_id id);

/* ---- short questions to a peer ------------------------------------------------------------------
 * GET /version, /members; POST /leases, /leases/internal. */

/* Connections that are kept between frequent requests, for all peers together. */
#define PEERS_KEPT_CONNECTIONS_MAX 2048

struct peer_call;
struct peer_response {
    unsigned status;     /* 0: there was no answer, and `why` says what happened */
    struct slice body;   /* valid until done() returns */
    uint64_t cluster_id; /* the answer's X-Etcd-Cluster-ID; 0: none */
    const char *why;
};
typedef void peer_done_fn(void *ctx, const struct peer_response *answer);

struct peer_request {
    const char *method;       /* "GET", "POST"; borrowed, static */
    const char *path;         /* copied */
    const char *content_type; /* of the body; NULL without; borrowed, static */
    struct slice body;        /* copied */
    struct slice token;       /* a client's, for the Authorization header; may be empty; copied */
    uint64_t timeout_ns;      /* for everything */
    size_t response_max;      /* bytes of the answer's body */
    bool is_frequent;         /* connections are kept between such questions */
};
/* Each of the peer's URLs is tried in turn until one answers, whatever the status. done() is called
 * once, never from inside; the call is gone when it returns. */
struct peer_call *peers_call(struct peers *peers, raft_id id, const struct peer_request *question,
                             peer_done_fn *done, void *ctx);
/* Someone who is not a peer (yet): before a member has joined or was opened. */
struct peer_call *peers_call_url(struct peers *peers, const char *url,
                                 const struct peer_request *question, peer_done_fn *done,
                                 void *ctx);
/* done() does not come. NULLs; safe on NULL. */
void peer_call_cancel(struct peer_call **call);

#endif
