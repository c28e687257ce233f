/* Private declarations of src/peer. Each peer has a struct peer, whose parts are implemented in these files:
 *
 *   peers.c      the list, message routing, whether a peer is active
 *   peer_out.c   streams that the peer opens, on which this member sends
 *   peer_in.c    streams that this member opens, on which it receives
 *   peer_post.c  the pipeline
 *   peer_probe.c round trips and clocks
 *   peer_health.c last errors and restarts
 *   peer_serve.c requests at the peer port
 *   peer_call.c   one-shot requests
 *   peer_snapshot_out.c, peer_snapshot_in.c   snapshot transfers */
#ifndef PEER_PEERS_PRIV_H
#define PEER_PEERS_PRIV_H

#include "net/client/http_client.h"

#include "base/knob.h"
#include "peer/peer_codec.h"
#include "peer/peer_health.h"
#include "peer/peers.h"

/* The minimum interval between attempts to open a stream. */
#define PEER_REDIAL_NS (100 * NS_PER_MS)
/* The same for a peer of an unsupported release, which logs each stream that this member opens and closes. */
#define PEER_REDIAL_REFUSED_NS NS_PER_SEC
/* Bytes of messages that one stream or the pipeline holds, plus one message; further ones are dropped.
 * This is a last resort: raft's window and peers_has_room() stop the senders long before. */
#define PEER_QUEUE_BYTES_MAX KNOB(peer_queue_bytes, (size_t)64 * 1024 * 1024)
#define PEER_POSTS_MAX 4 /* in flight per peer */
#define PEER_POSTS_QUEUED 64
#define PEER_ID_TEXT 17
/* An interrupted snapshot transfer resumes if at least this much has been transferred; otherwise it restarts. */
#define PEER_SNAPSHOT_RESUME_BYTES_MIN ((uint64_t)16 * 1024 * 1024)
/* How long both sides keep an interrupted snapshot transfer resumable. */
#define PEER_SNAPSHOT_RESUME_NS (60 * NS_PER_SEC)

/* Metrics of snapshots in one direction: sent, or received. */
struct snapshot_metrics {
    struct metric *inflight;
    struct metric *successes;
    struct metric *failures;
    struct histogram *seconds;
};

struct peer_metrics {
    struct metrics *group;
    struct metric *known; /* 1 from the addition of the peer until its removal */
    struct metric *active;
    struct metric *disconnected;
    struct metric *sent_bytes; /* of frames, those of link heartbeats included */
    struct metric *sent_failures;
    struct metric *received_bytes;
    struct metric *received_failures;
    struct histogram *round_trip;
    struct metric *recent_round_trip;
    struct snapshot_metrics snapshots_sent;
    struct snapshot_metrics snapshots_received;
};

/* The stream that the peer opens, on which this member sends. */
struct peer_out {
    struct peer *peer;
    struct peer_encoder encoder;
    struct http_request *request; /* NULL: there is none */
    struct buf ready;             /* encoded, but not yet flushed */
    struct list queue;            /* of struct queued, while the socket is full */
    size_t queue_count;
    size_t queue_bytes;
    struct timer heartbeat;
};

/* The stream that this member opens, on which it receives. */
struct peer_in {
    struct peer *peer;
    enum peer_stream_kind kind;
    struct http_call *call; /* NULL: waiting to dial */
    struct peer_decoder decoder;
    struct timer redial;
    mono_ns dialed_at;
    bool has_failed_dial;      /* since the stream was last open */
    uint64_t protocol;         /* that the peer stated when the stream was last open */
    size_t url;                /* index of the URL that was dialed */
    unsigned status;           /* HTTP status of the current call; 0: no response yet */
    struct buf error_body;     /* the body of a response other than 200 */
    uint64_t error_cluster_id; /* the cluster ID in that response */
};

struct peer_posts {
    struct list waiting; /* of struct post */
    size_t waiting_count;
    struct list running;
    size_t running_count;
    size_t bytes;      /* of the bodies in both lists */
    bool is_peer_down; /* a stream or a request has failed, and none has succeeded since */
};

struct peer_probe {
    struct timer timer;
    struct http_call *call;
    mono_ns sent_at;
    struct buf response;
    uint64_t round_trip_ns; /* smoothed; 0: none yet */
    uint64_t last_ns;       /* The round trip of the last probe; 0 if that has failed. */
    int64_t clock_ahead_ns; /* how far the local clock is ahead of the peer's */
    bool is_healthy;
    struct errbuf why; /* the error of the last probe */
    mono_ns report_at;
};

/* The count of recent restarts stays at this number if there were more. */
#define PEER_RESTARTS_MAX 16

struct peer_history {
    struct peer_error outbound;
    struct peer_error inbound;
    mono_ns connected_at; /* This member last opened a stream then; 0: never. */
    bool was_refused;     /* The peer's port has refused a connection since then. */
    bool is_probe_failing;
    mono_ns restarted_at[PEER_RESTARTS_MAX]; /* This is a ring. */
    size_t restarts;
};

struct peer {
    struct peers *peers;
    struct list link; /* peers->all, or peers->retired */
    raft_id id;
    char id_text[PEER_ID_TEXT];
    char **urls;
    size_t url_count;
    size_t url;          /* index of the URL in use */
    bool is_remote;      /* not in the local membership yet (peers.h) */
    struct timer expiry; /* of a remote */
    bool is_retired;     /* removed, and about to be freed */
    bool is_active;
    mono_ns active_since;
    bool is_unreachable; /* hooks.report_unreachable is pending */
    struct peer_release release;
    /* The protocol number that the peer last stated as a member of etcd.c is below PEER_PROTOCOL_MIN. */
    bool is_outdated;
    struct peer_metrics *metrics;
    struct peer_out out[PEER_STREAM_COUNT];
    struct peer_in in[PEER_STREAM_COUNT];
    struct peer_posts posts;
    struct peer_probe probe;
    struct peer_history history;
};

struct peers {
    struct peers_options options;
    struct log log;
    char id_text[PEER_ID_TEXT];
    char cluster_text[PEER_ID_TEXT];
    char dialect_text[PEER_ID_TEXT]; /* of the last peers__upstream_field() */
    char *own_urls;                  /* "url,url", or NULL */
    struct http_client *client;
    struct list all;
    /* removed peers; freed in the close phase, since their callbacks may be running */
    struct list retired;
    struct task report_task;
    struct task free_task;
    size_t remote_count;
    struct list inbound; /* requests whose body is still coming */
    uint64_t inbound_bytes;
    struct list snapshots;          /* outgoing snapshot transfers */
    struct list incoming_snapshots; /* incoming snapshot transfers */
    unsigned incoming_snapshot_count;
    struct metrics *group; /* owns the next two histograms */
    struct histogram *snapshot_fsync_seconds;
    struct histogram *snapshot_save_seconds;
    uint64_t
        snapshot_resume_bytes_min; /* PEER_SNAPSHOT_RESUME_BYTES_MIN, unless a test lowers it */
    bool is_stopped;
};

/* peers.c */
const char *peers__stream_name(enum peer_stream_kind kind); /* as etcd's log calls it */
struct peer *peers__find(const struct peers *peers, raft_id id);
void peers__add_remote(struct peers *peers, raft_id id, struct slice urls);
/* Fills in the header fields of every request, and returns their number. */
#define PEER_FIELDS_MAX 10
size_t peers__common_headers(struct peers *peers, struct http_field out[PEER_FIELDS_MAX]);
/* Members of etcd.c recognize each other by this field of their requests. Upstream etcd ignores it. */
#define PEER_PROGRAM_FIELD "X-Server-Program"
#define PEER_PROGRAM "etcd.c"
/* This field carries --leader-priority in decimal. */
#define PEER_PRIORITY_FIELD "X-Leader-Priority"
/* This field carries PEER_PROTOCOL in decimal, in the request and the response of a stream. Release 0.6 sends it only
 * in the response. */
#define PEER_PROTOCOL_FIELD "X-Peer-Protocol"
/* This field carries peers_hooks.upstream_dialect in decimal, in requests and in the responses of streams. */
#define PEER_UPSTREAM_FIELD "X-Upstream-Dialect"
struct http_field peers__upstream_field(struct peers *peers);
/* The reason for PEER_REFUSED, in the logs and diagnoses of both members. */
#define PEER_REFUSED_TEXT                                                                          \
    "etcd.c 0.5 or older cannot run beside this release; upgrade all members to 0.6 first, or "    \
    "stop all members and upgrade them together"
/* `version` and `upstream` are the values of X-Server-Version and PEER_UPSTREAM_FIELD, or empty. `dialed` has the
 * family and the priority that the peer's dial states, and is NULL for any other exchange. */
void peer__identify(struct peer *peer, const struct peer_release *dialed, struct slice version,
                    struct slice upstream);
/* Returns the cluster ID in the header of a response, or 0. */
uint64_t peers__response_cluster_id(const struct http_call *call);
uint64_t peers__connect_timeout_ns(const struct peers *peers);
void peers__deliver(struct peers *peers, const struct raft_message *message);
/* Returns false for a message from a removed or refused member, or for another member. */
bool peers__accepts(struct peers *peers, const struct raft_message *message);
void peer__report_removed(const struct peer *peer);
void peer__activate(struct peer *peer);
/* "failed to <action> <peer> on <source> (<why>)" */
void peer__deactivate(struct peer *peer, const char *action, const char *source, const char *why);
void peer__mark_unreachable(struct peer *peer);
void peer__report_drained(struct peer *peer); /* calls hooks.room */
void peers__snapshot_begins(struct snapshot_metrics *metrics);
void peers__snapshot_ends(struct snapshot_metrics *metrics, bool is_success, uint64_t took_ns);
/* Switches to the peer's next URL after a failure of `url`, unless that has already happened. */
void peer__url_failed(struct peer *peer, size_t url);

/* peer_out.c */
void peer_out__init(struct peer_out *out, struct peer *peer, enum peer_stream_kind kind);
/* Takes the request, which has been checked, and replaces an older one. */
void peer_out__attach(struct peer_out *out, struct http_request *request);
/* False: the queue is full. */
bool peer_out__send(struct peer_out *out, const struct raft_message *message);
void peer_out__flush(struct peer_out *out); /* what peer_out__send() has encoded */
/* Writes all queued messages, even to a full socket, and ends the stream. */
void peer_out__stop(struct peer_out *out);
void peer_out__fini(struct peer_out *out);

/* peer_in.c */
void peer_in__init(struct peer_in *in, struct peer *peer, enum peer_stream_kind kind);
void peer_in__start(struct peer_in *in);
void peer_in__stop(struct peer_in *in);
void peer_in__fini(struct peer_in *in);

/* peer_post.c */
void peer_posts__init(struct peer *peer);
bool peer_posts__send(struct peer *peer, const struct raft_message *message);
void peer_posts__stop(struct peer *peer);
/* Logs status 412 in response to a message or a snapshot. `cluster_id` and `body` are those of the response. */
void peers__log_precondition_failed(const struct peers *peers, raft_id to, uint64_t cluster_id,
                                    struct slice body);

/* peer_probe.c */
void peer_probe__init(struct peer *peer);
void peer_probe__start(struct peer *peer);
void peer_probe__stop(struct peer *peer);
void peer_probe__fini(struct peer *peer);
/* Responds to GET /raft/probing. */
void peers__serve_probe(struct peers *peers, struct http_request *request);

/* peer_health.c */
void peer_health__outbound_failed(struct peer *peer, const char *why);
void peer_health__inbound_failed(struct peer *peer, const char *why);
void peer_health__connected(struct peer *peer);
void peer_health__probed(struct peer *peer);

/* peer_serve.c */
void peers__drop_inbound(struct peers *peers);
/* Sends an error response like Go's http.Error, with the header fields of the peer protocol. */
void peers__reply_error(const struct peers *peers, struct http_request *request, unsigned status,
                        const char *text);

/* peer_snapshot_out.c */
void peers__stop_snapshots(struct peers *peers);
void peers__cancel_snapshots_to(struct peers *peers, raft_id id);

/* peer_snapshot_in.c */
/* Serves POST /raft/snapshot. The caller has checked the sender's version and cluster ID. */
void peers__serve_snapshot(struct peers *peers, struct http_request *request, raft_id from);
/* Serves GET /raft/snapshot?transfer=<id>, which returns the number of file bytes received. */
void peers__serve_resume_offset(struct peers *peers, struct http_request *request);
void peers__abort_incoming_snapshots(struct peers *peers, const char *why);

#endif
