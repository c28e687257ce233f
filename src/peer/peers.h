/* The connections to the other members of the cluster: etcd's peer protocol (rafthttp) over
 * HTTP/1.1.
 *
 * Messages are sent at most once, in order on each stream, and dropped when a peer is slow or down:
 * Raft retransmits what matters. A hung peer costs the memory of its queue, and blocks nothing.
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
 * A *remote* is a sender that is not in the local membership yet, because this member lags. It is not dialed.
 * Responses go on the streams that it opens, or by pipeline to the address in its X-PeerURLs header.
 *
 * Compatibility: etcd refuses the streams of remotes (404). Responses then depend on that address, which is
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

/* The hooks are called while input is read, including from peers_serve(), and from timers; never from inside the
 * other functions of this header. They may call any of those except peers_free(). */
struct peers_hooks {
    void *ctx;
    /* Delivers a message for this member from a sender that was not removed; raft_step() checks the rest. The
     * message is borrowed: to keep an entry, take a reference to its payload. */
    void (*message)(void *ctx, const struct raft_message *message);
    /* Delivers a MsgSnap. Its database is complete, synced and verified, in options.snapshot_dir under
     * snap_db_name(). */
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
    /* Returns true if member `id` was removed. Its stream requests get status 410. */
    bool (*is_removed)(void *ctx, raft_id id);
};

struct tls;
struct peers_options {
    struct env *env;
    struct loop *loop;
    struct log log;
    struct metrics *metrics;
    const char *version; /* the etcd version reported to peers, such as "3.6.0"; borrowed */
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
/* Closes the remaining connections; accepts NULL. To shut down, call peers_stop(), then http_server_stop() for
 * the peer port, and wait for its done(), which ends the requests that peers_serve() has taken. Call this
 * function last, when no peer_call is in flight and peers_is_idle(). */
void peers_free(struct peers **peers);
/* Flushes the stream queues, closes all streams, and stops dialing. */
void peers_stop(struct peers *peers);

/* Adds a peer, which may have been a remote, and starts to dial it. Does nothing if it was already added. The URLs, at
 * least one, are copied. */
void peers_add(struct peers *peers, raft_id id, const char *const *urls, size_t url_count);
void peers_update(struct peers *peers, raft_id id, const char *const *urls, size_t url_count);
void peers_remove(struct peers *peers, raft_id id);
/* Ends the connections of remotes that were removed from the cluster, as hooks.is_removed says. */
void peers_drop_removed(struct peers *peers);
/* The advertised peer URLs have changed. Copied. */
void peers_own_urls(struct peers *peers, const char *const *urls, size_t count);

/* Queues the messages for the output phase of this event-loop iteration. Messages to ID 0 or to unknown members
 * are dropped. A MsgSnap needs peers_send_snapshot() instead. */
void peers_send(struct peers *peers, const struct raft_message *messages, size_t count);
/* Backpressure for senders that have no window of their own: false while entries for this peer wait
 * for its connection. hooks.room reports the change. */
bool peers_has_room(const struct peers *peers, raft_id id);
/* Sends a MsgSnap with the database that `tx` pins. done() is called once, later; until then the thread pool
 * reads `tx`. Returns false, without calling done(), if the peer is unknown or peers_stop() has been called. */
struct bolt_tx;
typedef void peer_snapshot_done_fn(void *ctx, bool is_sent);
bool peers_send_snapshot(struct peers *peers, const struct raft_message *message,
                         struct bolt_tx *tx, peer_snapshot_done_fn *done, void *ctx);
/* Returns true if no snapshot is being sent or received. That follows soon after peers_stop(), and means that no
 * job of this module runs on the thread pool. */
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
 * gets its response here, now or later. */
bool peers_serve(struct peers *peers, struct http_request *request);
/* The bodies of POST /raft and /raft/snapshot are read as they arrive. This is their
 * http_options.early_body_max. */
#define PEERS_BODY_MAX ((uint64_t)512 * 1024 * 1024)
bool peers_is_early(const struct peers *peers, const struct http_request *request);

/* Returns true if messages reach this peer, and sets the time since which they do. */
bool peers_active_since(const struct peers *peers, raft_id id, mono_ns *since_out);

/* A member states this number in the request and the response of each stream. It rises with each change that peers
 * may rely on. A missing number counts as 0. Upstream etcd states none, and PEER_PROTOCOL_MIN does not apply to it. */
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
    /* The last attempt to connect to the peer has failed, here or at an HTTP proxy. */
    bool cannot_dial;
    /* Neither member has a stream to the other, for messages or for entries. */
    bool are_all_closed;
    uint64_t protocol;      /* of the last stream that this member has dialed */
    uint64_t round_trip_ns; /* smoothed; 0: not measured yet */
};
struct peer_streams peers_streams(const struct peers *peers, raft_id id);

/* The release that a peer ran when it was last heard of. Every exchange that can carry entries updates it first. */
struct peer_release {
    /* The family is the implementation that the peer runs. */
    enum peer_family {
        PEER_UNIDENTIFIED,
        PEER_UPSTREAM,
        /* The peer runs an etcd.c below PEER_PROTOCOL_MIN, and no message passes in either direction. As a
         * leader, such a release could relay a stamped proposal, which would apply twice (server/request/resubmit.c). */
        PEER_REFUSED,
        PEER_ETCDC,
    } family;
    struct version version;
    uint32_t patch;
    bool has_priority; /* A member of etcd.c announces its --leader-priority when it dials. */
    uint64_t leader_priority;
};
struct peer_release peers_release(const struct peers *peers, raft_id id);

/* ---- one-shot requests to peers ------------------------------------------------------------------
 * GET /version, /members; POST /leases, /leases/internal. */

/* Connections that are kept between frequent requests, for all peers together. */
#define PEERS_KEPT_CONNECTIONS_MAX 2048

struct peer_call;
struct peer_response {
    unsigned status;     /* 0: there was no response, and `why` has the error */
    struct slice body;   /* valid until done() returns */
    uint64_t cluster_id; /* from the X-Etcd-Cluster-ID header; 0: none */
    const char *why;
};
typedef void peer_done_fn(void *ctx, const struct peer_response *response);

struct peer_request {
    const char *method;       /* "GET", "POST"; borrowed, static */
    const char *path;         /* copied */
    const char *content_type; /* of the body; NULL without; borrowed, static */
    struct slice body;        /* copied */
    struct slice token;       /* a client's, for the Authorization header; may be empty; copied */
    uint64_t timeout_ns;      /* for the whole call */
    size_t response_max;      /* maximum bytes of the response body */
    bool is_frequent;         /* keeps the connection open for reuse */
};
/* Tries the peer's URLs in order until one responds, with any status. done() is called once, later, and the call
 * is freed when it returns. */
struct peer_call *peers_call(struct peers *peers, raft_id id, const struct peer_request *request,
                             peer_done_fn *done, void *ctx);
/* Like peers_call(), for a server that is not a peer yet, as before this member has joined or started. */
struct peer_call *peers_call_url(struct peers *peers, const char *url,
                                 const struct peer_request *request, peer_done_fn *done, void *ctx);
/* Cancels the call without calling done(). Sets the pointer to NULL, and accepts NULL. */
void peer_call_cancel(struct peer_call **call);

#endif
