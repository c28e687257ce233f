/* The node: drives one raft with its log on disk, once a turn of the loop.
 *
 *   poll     messages of other members go to raft as they come (node_step)
 *   step     proposals and read requests gathered in this turn go to raft as one batch
 *   persist  what raft wants written goes to the WAL as one write and one sync; messages leave,
 *            and what is committed is applied, while the disk works
 *
 * Messages that promise something (votes, acknowledgements of entries) leave when what they promise
 * is on disk. One that has no write of its own or before it to wait for leaves at once.
 *
 * Several writes may be in flight; their completions come back as loop events, in order. A commit
 * index that moved alone is not worth a sync: it travels with the next write, unless it commits a
 * membership change.
 *
 * Backpressure: proposals wait here while too much is in flight (server/write_window.h), the leader has too
 * much unapplied or the connection to it is full. They leave fairly among clients (server/proposal_queue.h).
 * One whose request has timed out meanwhile is dropped and costs no bandwidth. This member's own are bounded
 * by admission control (net/server/admission.h). A write whose request has ended is never appended after a
 * later write of the same member (server/forwarding.h).
 *
 * Ticks never wait for the disk, so a leader whose disk hangs goes on sending heartbeats. Whoever
 * notices that with node_stalled_ns() may hand leadership over; a stalled node does not campaign:
 * it could not record any vote, not even its own.
 *
 * While the disk is late, committed entries are applied without it (docs/internals/apply-ahead.md).
 *
 * It knows nothing of requests and state: entries go out through hooks.
 *
 * Ownership: owns the raft and the wal given to it.
 * Threads:   loop thread only. Hooks run in the persist phase. */
#ifndef SERVER_NODE_H
#define SERVER_NODE_H

#include "env/loop.h"
#include "raft/quorum.h"
#include "raft/raft.h"
#include "server/flow.h"
#include "storage/wal/wal.h"

struct node;

struct node_hooks {
    void *ctx;
    /* Committed entries, in order, each exactly once in the life of this node. Returns the index of
     * the last entry applied by now; node_applied() tells of those that take longer. Whoever keeps
     * an entry takes a reference to its payload. */
    raft_index (*apply)(void *ctx, const struct raft_entry *entries, size_t count);
    /* Returns true if entries may be applied before they are durable here. NULL: never. */
    bool (*may_apply_ahead)(void *ctx);
    /* node_storable() has changed. A lower value comes before the entries that exceed it. Needed with the above. */
    void (*storable)(void *ctx);
    /* An answer to node_read_index(): reads may be served once `index` is applied. */
    void (*read_index)(void *ctx, raft_index index, struct slice context);
    /* Another member's state takes the place of this one's, in two steps: its file is to be made
     * durable, then node_snapshot_saved(); when its record is in the log, the state itself is to be
     * changed, then node_snapshot_installed(). Neither is called from inside. Borrowed until the
     * latter. */
    void (*save_snapshot)(void *ctx, const struct raft_snapshot *snapshot);
    void (*install_snapshot)(void *ctx, const struct raft_snapshot *snapshot);
    /* Raft has appended or forwarded an `is_wanted` proposal; `attached` is its payload's. Called
     * in the step phase, too. `position` is for node_settled(). May be NULL. */
    void (*taken)(void *ctx, void *attached, uint64_t position);
    /* Returns the bytes that can be applied before applying pauses for the database. NULL: any. */
    uint64_t (*apply_room)(void *ctx);
    /* A forwarded `is_wanted` proposal of `term` has come back unappended, and may be given to
     * node_propose_again(). `is_overtaken`: newer ones may have been appended. Called from
     * node_step(). A membership change comes back, with `term` 0, if the leader has rejected it. May be
     * NULL without `admits_change`. */
    void (*returned)(void *ctx, const struct raft_entry *entry, raft_term term, bool is_overtaken);
    /* Returns true while proposals must wait although there is a leader. May be NULL. */
    bool (*holds)(void *ctx);
    /* Judges each normal entry of this member just before it is appended or forwarded. After false the proposal is
     * dropped. May be NULL. */
    bool (*permits)(void *ctx, struct slice entry);
    /* Checks the bytes of a forwarded ConfChange just before the leader appends it. After false it is
     * returned to its origin. May be NULL. */
    bool (*admits_change)(void *ctx, struct slice change);
    /* Reserves disk space for an entry that the leader is about to append. After ERR_AGAIN the proposal waits, and after
     * ERR_NOSPACE it is dropped. Only with ERR_AGAIN may the hook have proposed something. May be NULL. */
    enum err (*reserve)(void *ctx, const struct raft_entry *entry);
    /* The node calls this hook, outside the persist phase, when `entries` are on disk. They were
     * queued for the WAL at `began`. The hook may be NULL. */
    void (*written)(void *ctx, const struct raft_entry *entries, size_t count, mono_ns began);
    /* Leader, own state or term changed. */
    void (*changed)(void *ctx, const struct raft_soft_state *state);
    /* False while the leader is unreachable or the connection to it is full. Proposals wait then:
     * forwarded over a dead connection, their outcome would be unknown. NULL: always true. */
    bool (*may_forward)(void *ctx, raft_id leader);
    /* False if the connections to this member are known to be down. NULL: always true. */
    bool (*reaches)(void *ctx, raft_id member);
    /* Ranks a voter for node_successor(), which prefers higher ranks. NULL ranks all equally. */
    uint64_t (*rank)(void *ctx, raft_id member);
    /* Sends messages to other members, in order; they are borrowed until it returns. Proposals are
     * sent in any phase. NULL: there are no other members. */
    void (*send)(void *ctx, const struct raft_message *messages, size_t count);
};

#define NODE_BACKLOG_BYTES_MAX ((uint64_t)64 << 20)

struct node_options {
    struct loop *loop;
    struct raft *raft;
    struct wal *wal;
    uint64_t tick_ms;
    uint64_t stall_ns; /* 0: never */
    /* A leader appends no further proposals while this much payload is unapplied, or more than it
     * has recently applied within `stall_ns`; 0: no limit. */
    uint64_t unapplied_bytes_max;
    uint64_t window_cost_max; /* of the write window; 0: WINDOW_COST_MAX */
    uint64_t
        backlog_bytes_max; /* of entries that wait for a late disk; 0: NODE_BACKLOG_BYTES_MAX */
    /* How long a proposal of another member may wait here: until its client has been told of a
     * timeout. 0: no limit. */
    uint64_t forwarded_ns;
    /* Forwarded messages are numbered from here. The wall clock in ns keeps them in order across a
     * restart. */
    uint64_t forward_sequence;
    bool is_held; /* until node_release() it takes part in nothing and writes nothing */
    struct node_hooks hooks;
};

/* Starts ticking. */
struct node *node_new(const struct node_options *options);
/* Frees node, raft and wal. Nothing may be in flight: node_is_idle(). Safe on NULL. */
void node_free(struct node **node);
/* Takes no further proposals and stops ticking; what is in flight completes. */
void node_stop(struct node *node);
bool node_is_idle(const struct node *node);
void node_release(struct node *node);
/* Returns the last entry whose effects may be written to files, or UINT64_MAX if that holds for all that were handed out. */
raft_index node_storable(const struct node *node);
/* Returns the memory of the entries that wait for the WAL. Beyond the maximum, applying waits for them. */
uint64_t node_backlog_bytes_max(const struct node *node);
uint64_t node_backlog_bytes(const struct node *node);
/* Advances raft's clock by `ticks`. */
void node_advance(struct node *node, uint32_t ticks);
/* How long the disk has worked on the current WAL write, in ns, once that exceeds `stall_ns` plus an
 * allowance for its size; otherwise 0. Time spent queued after other writes does not count. */
uint64_t node_stalled_ns(const struct node *node);

/* Queues a proposal; takes its own reference. While no leader is there and reached it waits. Dropped when
 * `payload->attached` has become NULL before raft has seen it and `is_wanted` was given. */
void node_propose(struct node *node, struct raft_payload *payload, bool is_wanted);
/* Queues the proposal of a client's request, as node_propose() does with `is_wanted`. */
void node_propose_request(struct node *node, struct raft_payload *payload, struct flow flow);
/* Queues a returned proposal before all of its flow that were queued after its request `started`. */
void node_propose_again(struct node *node, struct raft_payload *payload, struct flow flow,
                        mono_ns started);
/* A taken proposal has been applied or returned. One whose request was given up may still be in flight. */
void node_settled(struct node *node, uint64_t position);
/* Applying a proposal of `flow` has cost this much more than its size, in bytes of payload. */
void node_charge(struct node *node, struct flow flow, uint64_t cost);
/* Queues a proposal that only the leader of `term` may make: dropped when this member does not lead
 * in that term at the moment when raft gets it. It is never forwarded to another leader. */
void node_propose_leading(struct node *node, struct raft_payload *payload, raft_term term);
/* Returns true if a ConfChange can be appended or forwarded now. No earlier change that this member knows of
 * is then in flight, so the caller's checks see the membership that the change will apply to. */
bool node_takes_change(const struct node *node);
/* Passes the bytes of a ConfChange to Raft, which requires node_takes_change(). The change counts as in
 * flight until `payload->attached` becomes NULL. */
void node_propose_change(struct node *node, struct raft_payload *payload);
/* A message of another member: raft has it at once, its effects leave in the next persist phase.
 * Forwarded proposals wait while the leader has no room or hands leadership over, and
 * changes of the members until the one in front of them is applied.
 *
 * ERR_AGAIN  among others: a snapshot, while another one is being installed
 * others     raft_step()'s: it was dropped */
FALLIBLE node_step(struct node *node, const struct raft_message *message);
void node_snapshot_saved(struct node *node);
void node_snapshot_installed(struct node *node);
/* Asks for a read index; the answer comes through the hook, or never: ask again after a while. */
void node_read_index(struct node *node, struct slice context);

/* Entries up to `index` are applied: of those that the apply hook has not reported itself. */
void node_applied(struct node *node, raft_index index);

/* A snapshot file for `snapshot` is durable: writes its record, then calls done(ctx). One at a
 * time; the struct is borrowed until then. */
void node_save_snapshot(struct node *node, const struct wal_snapshot *snapshot,
                        void (*done)(void *ctx), void *ctx);

/* The voter to hand leadership to: of those that are connected and have responded about as recently as
 * any, the most advanced of the highest rank. RAFT_NONE: there is none, or this member does not lead. */
raft_id node_successor(const struct node *node);

/* The time of raft's next tick. What is due as often is done in the same turn, so that an idle
 * member wakes up once for both. */
mono_ns node_next_tick(const struct node *node);

struct raft *node_raft(struct node *node);
struct wal *node_wal(struct node *node);
size_t node_pending(const struct node *node); /* proposals that raft has not taken yet */

struct node_stats {
    uint64_t waiting_bytes; /* memory of the proposals that raft has not taken yet */
    uint64_t window_cost;   /* the limit of what is in flight: see server/write_window.h */
    /* Proposals of other members that found no room, or waited too long. */
    uint64_t forwarded_dropped;
    /* The proposals of node_propose_leading() so far, and how many of them, in order, were appended or dropped. */
    uint64_t leading_added;
    uint64_t leading_left;
};
struct node_stats node_stats(const struct node *node);

#endif
