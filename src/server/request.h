/* A client's request on its way through the server: the seam between api and server.
 *
 * api decodes and checks a message, fills a request and hands it over with server_submit(); the
 * server answers with done(), exactly once, never from inside server_submit(). Nothing in the
 * server knows a socket, a stream or a gateway.
 *
 * Ownership: the request, its message and its arena belong to the server from server_submit() until
 * done(). The reply's bytes live in the arena.
 * Threads:   loop thread only. */
#ifndef SERVER_REQUEST_H
#define SERVER_REQUEST_H

#include "base/coll.h"
#include "base/mem.h"
#include "env/env.h"
#include "machine/permit.h"
#include "machine/request_kind.h"
#include "server/flow.h"
#include "server/gate_queue.h"

struct backend_read;
struct peer_call;
struct server_request;
struct txn_summary;
struct usage;
typedef void request_done_fn(struct server_request *request);

/* Bytes that stay until release(ctx), on the loop thread. They may outlive their source. */
struct reply_piece {
    struct slice bytes;
    void (*release)(void *ctx);
    void *ctx;
};

/* A large reply that is made while it is sent: `len` bytes in all, and never all of them in memory.
 *
 * The receiver of a source closes it, exactly once and before the request's arena goes; until then
 * the store keeps what is still to be read. It may be given up by the server when nobody takes its
 * bytes while compaction waits for them: it then fails, and is closed all the same. */
struct reply_source {
    uint64_t len;
    /* Up to `room` bytes, at least one. ERR_AGAIN: no more in this turn of the loop. ERR_CANCELED:
     * given up. */
    enum err (*fill)(void *ctx, uint8_t *at, size_t room, size_t *len_out);
    /* The same without a copy. */
    enum err (*next)(void *ctx, size_t want, struct reply_piece *out);
    /* After ERR_AGAIN. True: the bytes are being read from the disk, and wake(arg) is called when it is
     * worth asking again, unless the source is closed before. */
    bool (*wait)(void *ctx, void (*wake)(void *arg), void *arg);
    void (*close)(void *ctx);
    void *ctx;
};

/* What a request waits for, and what holds meanwhile. server/request/states.c has the table of its life. */
enum request_state {
    /* It is inside server_submit(), or a limit delays it (server/gates.h). It is on no list. */
    REQUEST_NEW,
    /* It needs no read index, or no other one, and runs in the next persist phase. */
    REQUEST_LOCAL,
    /* It needs a read index that is requested after its arrival, so not the one in flight. */
    REQUEST_ASKING,
    /* It shares the one read index request in flight. */
    REQUEST_AWAITS_READ_INDEX,
    /* It runs once `read_index` is applied. */
    REQUEST_CONFIRMED,
    /* It is a read of unknown cost, or the check of a held write, and waits in its lane for a step. */
    REQUEST_RANGING,
    /* It is a renewal or a TTL query, and waits for the lessor or for the leader's response. */
    REQUEST_AWAITS_LEASE,
    /* It waits for a leadership transfer, or for the leader to promote or replace a member. */
    REQUEST_AWAITS_LEADER,
    /* It is a membership change that waits for a leader or an earlier change, and is then checked again. */
    REQUEST_AWAITS_CHANGE,
    /* Its entry is attached, but not proposed: an earlier write is being checked, or the member may not propose. */
    REQUEST_HELD,
    /* Its entry is attached, and not applied. Until `is_in_raft`, ending the request withdraws it. */
    REQUEST_PROPOSED,
    /* It is a physical compaction that has been applied, and waits for the removal of its rows. */
    REQUEST_REMOVING,
    /* A job or the state machine uses its memory, and only that can end it. */
    REQUEST_WORKING,
    /* It has not begun, and gets STATUS_NOT_SERVING in the next sweep of refusals. */
    REQUEST_REFUSING,
    /* It has its status and no entry, and waits for done(). */
    REQUEST_DONE,
    REQUEST_STATE_COUNT,
};

struct server_request {
    /* Set by the caller. */
    enum request_kind kind;
    bool is_serializable : 1; /* reads: answer from local state at once */
    bool takes_source : 1;    /* a large reply may come as `source` */
    bool needs_leader : 1;    /* STATUS_NO_LEADER rather than a long wait for one */
    bool is_forwarded : 1; /* by another member, because this one leads: STATUS_NOT_LEADER if not */
    bool is_automatic : 1; /* No operator has requested this change, so stricter rules apply. */
    bool has_old_leader
        : 1;                /* The leader cannot judge an automatic removal, so this member does. */
    bool is_probe : 1;      /* This linearizable read succeeds only at a healthy member. */
    bool is_prefetched : 1; /* The server sets it when it has looked for a read's rows. */
    bool is_in_raft
        : 1; /* The server sets it when Raft takes the entry, which may then be applied. */
    struct identity who; /* on whose behalf */
    struct flow flow;    /* of a write */
    struct usage *usage; /* pays for the work; the server takes this reference; may be NULL */
    struct slice token;  /* of `who`, to forward to the leader; may be empty */
    const void *message; /* the decoded protobuf, of the type that kind tells */
    struct slice
        encoded;         /* as received, for limits and logs; only that of REQUEST_V2 is proposed */
    const char *letters; /* of the token for a login whose message has only their digest; or NULL */
    struct arena *arena;
    mono_ns started;
    request_done_fn *done;
    /* NULL unless the client repeats it after STATUS_NOT_SERVING. Returns false while it does better to wait here. */
    bool (*may_refuse)(const struct server_request *request);
    struct gate_entry gate_entry; /* zero, except for the `context` of api/limits */

    /* The server's. */
    struct list link;
    enum request_state state;
    dialect_flags dialect; /* of a write's entry */
    void *attachment;      /* the log entry's payload while proposed: a reference */
    struct map_node by_id;
    /* The kinds share these words, because memory limits count the size of waiting requests. */
    union {
        struct {
            uint64_t id;       /* in the entry of a write */
            uint64_t position; /* of its proposal, for node_settled() */
            union {
                uint64_t read_index; /* any kind, while it is CONFIRMED */
                uint64_t
                    proposed_term; /* a write: the term in which it was appended or forwarded */
                uint64_t changed_member; /* a membership change that this member has proposed */
                uint64_t former_leader;  /* MoveLeader */
            };
        };
        struct request_lease {
            uint64_t round;     /* the confirmation of leadership that it waits for, or 0 */
            uint64_t committed; /* the commit index when it first ran here, or 0 */
            int64_t revision;   /* for the header of a renewal */
        } lease;
    };
    struct backend_read *rows;      /* that a read waits for while it is WORKING, or NULL */
    struct server_read *read;       /* while it is RANGING, once it has begun */
    struct list lane_link;          /* while it is RANGING */
    struct lease_forward *question; /* to the leader, in AWAITS_LEASE */
    struct peer_call *call;         /* the same in AWAITS_LEADER */
    mono_ns handed_at;              /* Raft got its entry or read index request; or 0 */
    mono_ns began_at;               /* when it was its turn to be applied or answered */
    mono_ns ended_at;
    /* The server records the times of a write's entry only while tracing is enabled; 0 is "not yet". */
    mono_ns wal_queued_at; /* set together with `wal_synced_at` */
    mono_ns wal_synced_at;
    mono_ns committed_at;

    /* The answer: when status is STATUS_OK the encoded response message, or, with a fill function,
     * its source. */
    enum status status;
    /* Set by the caller: a read with a shorter reply is not rejected for lack of memory. Here it fills a gap. */
    uint32_t assured_len;
    int64_t revision;                  /* that a write has made; 0: no key has changed */
    const struct txn_summary *summary; /* in the arena, or NULL: see machine_done.summary */
    const char *text; /* replaces the text of the status, or is NULL; in the arena */
    struct slice reply;
    struct reply_source source;
};

/* How long the parts of a request took, in ns; what it had no need of is 0. */
struct request_times {
    uint64_t queue; /* until raft had it: there must be a leader, and a read shares a read index */
    uint64_t sync;  /* until it was committed, so on disk; of a read: until it may be answered */
    uint64_t apply; /* doing it, or of a read finding it */
    uint64_t send;  /* of a reply that is made while it is sent */
};
struct request_times request_times(const struct server_request *request, mono_ns sent);

#endif
