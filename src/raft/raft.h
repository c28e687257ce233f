/* Raft: one member's consensus state machine, with the contract of etcd's raft library.
 *
 * Events go in (a tick, a message, a proposal, "this is on disk now"), effects come out
 * (raft_ready): state and entries to persist, messages to send, entries to apply, read states.
 * There is no I/O, no clock, no thread and no global here; given the same calls a raft does the
 * same things, bit for bit. It elects (PreVote, CheckQuorum), replicates (probe, replicate,
 * snapshot, with an in-flight window), serves read indexes, transfers
 * leadership, changes membership one at a time or through joint consensus, and keeps the log of
 * entries above the last compaction in memory. It is not a server: who the members are on the
 * network, what an entry means and where things are stored is its driver's business.
 *
 * The driver's turn:
 *
 *     raft_step / raft_propose / raft_tick ... everything that has arrived
 *     while (raft_has_ready(raft)):
 *         raft_ready(raft, &rd)
 *         1. send rd.messages to the others, now, in parallel with the disk
 *         2. write rd.snapshot, rd.entries, rd.hard_state, in this order, after all earlier
 *            readys; sync if rd.must_sync
 *         3. when that is done (and all before it): raft_persisted(raft, &rd), then send
 *            those of rd.after whose `to` is not ourselves
 *         4. apply rd.committed; then raft_applied(raft, index of the last of them)
 *         5. raft_ready_reset(&rd)
 *
 * The order of step 2 matters when a power cut ends a write halfway: a hard state whose entries are
 * missing would have its commit index vouch for the entries that they replace. A snapshot that is
 * written replaces the whole log: entries that the disk holds from before it are void, also those
 * above its index.
 *
 * Several readys may be in flight, each in a struct of its own: ask for the next while the disk
 * works on this one. Persists complete in the order in which they were handed out. Steps 3 and 4
 * need not wait for each other.
 *
 * What is promised:
 *  - Nothing in `messages` depends on the disk: a leader's entries may travel to followers before
 *    they are durable here, and the leader counts its own copy only at raft_persisted().
 *    Whatever makes a promise (requests for votes, votes, append acknowledgements) is in `after`.
 *  - `committed` holds entries that a quorum has AND that raft_persisted() has covered here, unless
 *    the disk is late (raft_set_disk()). (With sync_storage an entry may be in `entries` and
 *    in `committed` of one ready; the driver then persists before it applies.)
 *  - A completed persist counts only if the log still holds what was written: an entry replaced
 *    since then, in a newer term, is not taken for durable (the append ABA race: index and term
 *    of the last entry are compared, and a persist from an older term moves nothing).
 *  - While a received snapshot is not yet persisted no committed entries are handed out.
 *
 * Hostile peers: raft_step() refuses what makes no sense (impossible terms and indices, holes in
 * entries, commits beyond the log, acknowledgements of the future) with ERR_INVALID and counts it;
 * no message reaches an ASSERT. Entries and snapshots must have met a size limit in the decoder.
 *
 * Ownership: raft takes its own references on payloads and snapshots it keeps.
 * Threads:   loop thread only. Payload bytes of entries in a ready may be read by another thread
 *            until raft_ready_reset(). */
#ifndef RAFT_RAFT_H
#define RAFT_RAFT_H

#include "base/mem.h"
#include "raft/confchange.h"
#include "raft/types.h"

struct raft;

enum raft_state {
    RAFT_FOLLOWER = 0,
    RAFT_CANDIDATE = 1,
    RAFT_LEADER = 2,
    RAFT_PRE_CANDIDATE = 3,
};

/* "StateFollower" and its like. */
const char *raft_state_name(enum raft_state state);

enum raft_trace_level { RAFT_DEBUG, RAFT_INFO, RAFT_WARN, RAFT_ERROR };

/* One line, without newline, in the words of etcd's raft ("1 became leader at term 2"); ids are
 * printed in hexadecimal. Formatting costs nothing when no hook is set. */
typedef void raft_trace_fn(void *priv, enum raft_trace_level level, const char *line);

#define RAFT_NO_LIMIT UINT64_MAX

struct raft_config {
    raft_id id;
    uint32_t election_ticks;  /* more than heartbeat_ticks; elections start after 1 to 2 times it */
    uint32_t heartbeat_ticks; /* at least 1 */
    uint64_t message_bytes_max;   /* entries in one MsgApp, encoded; one entry always fits */
    uint64_t committed_bytes_max; /* entries handed out and not yet applied; 0: as above */
    /* Payload that a leader accepts beyond what is applied; 0: no limit. */
    uint64_t uncommitted_bytes_max;
    uint32_t inflight_max;       /* MsgApps sent and not acknowledged, per peer; at least 1 */
    uint64_t inflight_bytes_max; /* their payload; 0: no limit; else >= message_bytes_max */
    /* With this many persists in flight at a late disk, each further one collects message_bytes_max; 0: no limit. */
    uint32_t persists_max;
    /* A probe that is repeated carries no entries. Upstream resends them with every heartbeat
     * response, which floods a link on which one message takes longer than a heartbeat interval. */
    bool repeats_probes_empty;
    /* A follower omits acknowledgements without news (raft_follower.c), and confirms its own reads (raft_read.c). */
    bool saves_messages;
    /* The commit index of a membership change is synced before the change is applied, and before a leader announces
     * a removal. Otherwise a restarted member could need the vote of one that has already left. */
    bool syncs_conf_commits;
    bool check_quorum;            /* a leader that hears no majority steps down */
    bool pre_vote;                /* ask before disturbing: no new term without a chance to win */
    bool proposal_forwarding_off; /* a follower drops proposals */
    bool conf_change_validation_off; /* accept conf changes that raft would refuse to propose */
    bool step_down_on_removal;       /* see raft_apply_conf_change() */
    bool sync_storage;               /* see "What is promised" */
    uint64_t seed;                   /* of the election timeouts; differ it between members */
    raft_trace_fn *trace;            /* may be NULL */
    void *trace_priv;
#ifdef RAFT_PLANTED_BUGS
    int bug; /* enum raft_bug (raft_priv.h): only the simulation's build of raft has it */
#endif

    /* What an earlier life left on disk. A first start has zeroes, no snapshot, and the
     * founding members in conf_state with their ConfChange entries (or a snapshot) in the log. */
    struct raft_hard_state hard_state;
    struct raft_snapshot *snapshot;           /* newest one, or NULL; entries follow its index */
    const struct raft_conf_state *conf_state; /* as of `applied`; NULL: the snapshot's, or empty */
    const struct raft_entry *entries;         /* contiguous; payloads are referenced, not taken */
    size_t entry_count;
    raft_index applied; /* 0: the snapshot's index. Entries above it are handed out again */
};

/* A config with etcd's defaults (10 election ticks, 1 heartbeat tick, 1 MiB messages, 512 in
 * flight, check_quorum, pre_vote); id and restored state are the caller's to fill. */
struct raft_config raft_config_default(raft_id id, uint64_t seed);

/* ERR_INVALID  the config contradicts itself
 * ERR_CORRUPT  the restored state does: holes in the entries, commit beyond the log, ...
 * Both leave a sentence in `errbuf` (may be NULL). */
FALLIBLE raft_new(const struct raft_config *config, struct errbuf *errbuf, struct raft **out);

/* The first start of a member of a new cluster: the log gets one ConfChange entry (raftpb bytes,
 * context and all) per founding member, at term 1, committed, and the configuration they make.
 * They come out of the first ready to be persisted, and are then handed out to be applied.
 *
 * ERR_EXISTS   the log, term or configuration is not empty
 * ERR_INVALID  a payload is not a ConfChange that adds a node, or there is none */
FALLIBLE raft_bootstrap(struct raft *raft, struct raft_payload *const *changes, size_t count);

/* Safe on NULL; nulls the pointer. Readys may outlive it. */
void raft_free(struct raft **raft);

/* --- events ----------------------------------------------------------------------------------- */

/* The clock moved by one tick (etcd: one heartbeat interval). */
void raft_tick(struct raft *raft);

/* A message from another member. Borrows it; references what it keeps.
 *
 * ERR_INVALID    a local type, not for us, from ourselves, or nonsense: dropped and counted
 * ERR_NOT_FOUND  a response from a member that is not in the configuration: dropped
 * ERR_AGAIN      a forwarded proposal that was dropped, as in raft_propose() */
FALLIBLE raft_step(struct raft *raft, const struct raft_message *message);

/* Proposes `count` normal entries at once: appended when we lead, forwarded when we follow.
 * Takes its own references. The entries come back through `committed`, or never.
 *
 * ERR_AGAIN  dropped: no leader, leadership is being transferred, we were removed, or too much
 *            is uncommitted. Nothing was appended. */
FALLIBLE raft_propose(struct raft *raft, struct raft_payload *const *payloads, size_t count);

/* Returns false if raft_propose() would fail whatever the size of the entries. */
bool raft_takes_proposals(const struct raft *raft);

/* Proposes a conf change; errors as above, and raft_conf_change_decode()'s. A leader appends an
 * empty normal entry in its place while another change is pending or when it does not fit the joint
 * state. */
FALLIBLE raft_propose_conf_change(struct raft *raft, const struct raft_conf_change *change);
/* The same with the entry's bytes ready made (what etcd's context needs). */
FALLIBLE raft_propose_conf_change_data(struct raft *raft, enum raft_entry_type type,
                                       struct raft_payload *data);
/* False: this member leads, and would put the empty entry there, because the last change, or one that
 * an earlier leader may have left, is not applied. */
bool raft_takes_conf_change(const struct raft *raft);

/* A conf change entry is being applied: every member calls this at the entry's place in the
 * order. Gives the configuration from here on, to be stored with the applied index. Entries below a
 * received snapshot may still be applied until raft_persisted() reports it installed, not later.
 *
 * A leader that removes or demotes itself goes on leading without being able to append, so that the
 * others learn that the change is committed, and once an election timeout it asks the most advanced
 * of them to take over. So a removed member is to be stopped when it no longer leads, and some time
 * later: a successor may need its vote, or learn from its refusal that the removal is committed.
 * With step_down_on_removal it steps down at once.
 *
 * ERR_INVALID  the change cannot follow the present configuration (same on every member);
 *              nothing changed, *out is the present configuration's state anyway */
FALLIBLE raft_apply_conf_change(struct raft *raft, const struct raft_conf_change *change,
                                struct raft_conf_state *out);

/* Asks for an index that is safe to read at: comes back in `reads` with the same context, or never
 * (no leader, lost message): ask again after a while. Context of at most RAFT_CONTEXT_MAX bytes.
 *
 * The leader confirms by a round of heartbeats that it still leads. Upstream's lease-based reads,
 * which save that round, are left out on purpose: even with perfect clocks a leader may count on
 * its lease while a successor commits, because a transfer of leadership overrides the lease, a
 * restarted voter has forgotten it, and the quorum is checked only once an election timeout. */
#define RAFT_CONTEXT_MAX 64
void raft_read_index(struct raft *raft, struct slice context);

/* Starts an election now, if this member may. */
void raft_campaign(struct raft *raft);

/* Tells a follower that it cannot reach its leader, or can again. It then grants votes without waiting for the election
 * timeout. It keeps its leader, because it may be the only one that cannot reach it. A message of the leader ends this. */
void raft_set_leader_lost(struct raft *raft, bool is_lost);
/* Such a follower requests pre-votes, and changes nothing unless a quorum grants them; then it campaigns. It skips the
 * call if it has granted another member's pre-vote since the last one. With `is_last_resort`, it also does unless it has
 * refused one. */
void raft_poll(struct raft *raft, bool is_last_resort);
bool raft_is_leader_lost(const struct raft *raft);

/* Asks the leader (us or another) to hand over to `target`. Given up after an election timeout. */
void raft_transfer_leader(struct raft *raft, raft_id target);

/* While it is barred, a member does not campaign, also when asked to; it votes as ever. */
void raft_set_barred(struct raft *raft, bool is_barred);

/* Makes a follower compare its committed entries with the leader's by content, and let the leader repeat one
 * when it catches up. Two clusters with one ID can have different entries with the same index and term. A
 * difference is reported like that of a term: raft_step() returns ERR_INVALID, for raft_reason_conflict. */
void raft_set_compares_content(struct raft *raft, bool compares);

/* Postpones this member's first campaign after the loss of a leader by `ticks`, so that others win.
 * Later campaigns, transfers and votes are not affected. */
void raft_set_campaign_delay(struct raft *raft, uint32_t ticks);

/* docs/internals/apply-ahead.md has the rules. */
enum raft_disk {
    RAFT_DISK_PROMPT,
    RAFT_DISK_LATE, /* Committed entries are handed out before they are durable, and receipts are sent. */
    RAFT_DISK_BACKLOGGED, /* It is late, and too much waits for it to do either. */
};
void raft_set_disk(struct raft *raft, enum raft_disk disk);

/* A follower acts as if it had no leader, so that it will vote; nothing on a leader. */
void raft_forget_leader(struct raft *raft);

/* The transport could not deliver to `peer`; a snapshot reached it, or did not. */
void raft_report_unreachable(struct raft *raft, raft_id peer);
void raft_report_snapshot(struct raft *raft, raft_id peer, bool is_sent);
/* A snapshot at `index` has reached `peer`. For a driver that sends a newer snapshot than the one in
 * the MsgSnap: replication resumes after `index`, so the entries before it may be compacted. */
void raft_report_snapshot_at(struct raft *raft, raft_id peer, raft_index index);

/* --- effects ---------------------------------------------------------------------------------- */

struct raft_soft_state {
    raft_id lead;
    enum raft_state state;
};

struct raft_read_state {
    raft_index index; /* apply up to here, then read */
    struct slice context;
};

/* What one persist proves when it completes. */
struct raft_persist {
    uint64_t number;           /* counts the readys that need a persist, from 1; 0: needs none */
    raft_term term;            /* ours when it was handed out */
    raft_index index;          /* last entry that is then on disk; 0: none was waiting */
    raft_term log_term;        /* and its term */
    raft_index snapshot_index; /* 0: no snapshot in it */
};

/* Zero-initialise. Filled by raft_ready(), emptied by raft_ready_reset(); its memory is reused. */
struct raft_ready {
    bool has_soft_state; /* leader or own state changed */
    struct raft_soft_state soft_state;

    bool has_hard_state; /* write it */
    struct raft_hard_state hard_state;
    bool must_sync; /* entries, snapshot, term or vote; a commit only with syncs_conf_commits */
    struct raft_entry *entries; /* write them; a lower index than before replaces what was there */
    size_t entry_count;
    struct raft_snapshot *snapshot; /* install it before `entries`; NULL: none */
    struct raft_persist persist;

    struct raft_message *messages; /* send now */
    size_t message_count;
    struct raft_message *after; /* send once this ready and all before it are persisted; */
    size_t after_count;         /* those addressed to ourselves are raft_persisted()'s */

    struct raft_entry *committed; /* apply, in order */
    size_t committed_count;

    struct raft_read_state *reads;
    size_t read_count;

    /* private */
    size_t entry_cap, committed_cap, message_cap, after_cap, read_cap;
    struct arena now_arena, after_arena, read_arena;
};

void raft_ready_reset(struct raft_ready *ready); /* drops references, keeps memory */
void raft_ready_fini(struct raft_ready *ready);  /* frees; safe on a zeroed struct */

bool raft_has_ready(const struct raft *raft);

/* Hands out everything there is; `out` must be zeroed or reset. What is handed out once does not
 * come again. */
void raft_ready(struct raft *raft, struct raft_ready *out);

/* True when the ready holds something to write or a message that waits for writes before it: then
 * raft_persisted() is owed, in order. Calling it for others too is harmless. */
bool raft_ready_needs_persist(const struct raft_ready *ready);

/* This ready's snapshot, hard state and entries are durable, and so are all before it: even one
 * that only carries a commit index waits its turn, for it vouches for the entries before it. Its
 * snapshot, if any, has been installed in the state machine too. Out of order it ASSERTs. */
void raft_persisted(struct raft *raft, const struct raft_ready *ready);

/* The state machine has applied everything handed out up to `index`. */
void raft_applied(struct raft *raft, raft_index index);

/* --- log upkeep ------------------------------------------------------------------------------- */

/* The state machine at `index` (handed out and applied) has been saved: a follower that needs
 * entries below the first one is sent this snapshot. Replaces the one before; takes its own
 * references.
 *
 * ERR_EXISTS   the present snapshot is as new or newer, or another member's has arrived that is
 * ERR_INVALID  `index` was not handed out yet, or is no longer in the log */
FALLIBLE raft_create_snapshot(struct raft *raft, raft_index index,
                              const struct raft_conf_state *conf_state, struct raft_payload *data);

/* Forgets entries up to and including `index`, at a cost in proportion to their number: forget
 * many in several steps where pauses matter.
 *
 * ERR_COMPACTED  already gone
 * ERR_INVALID    `index` is not applied or not durable, or no snapshot covers it */
FALLIBLE raft_compact(struct raft *raft, raft_index index);
/* Frees the payloads of the durable entries up to `index`, which must be applied, and returns their bytes. Terms and types stay.
 * A member that needs such an entry gets a MsgSnap, in which the driver must replace the snapshot by a current one. */
uint64_t raft_release(struct raft *raft, raft_index index);

/* --- observers -------------------------------------------------------------------------------- */

struct raft_status {
    raft_id id;
    raft_id lead;
    raft_id lead_transferee; /* a transfer is in progress */
    enum raft_state state;
    bool is_learner;
    struct raft_hard_state hard_state;
    raft_index applied;
    raft_index stable;         /* last index durable here; 0: a snapshot is taking its place */
    raft_index usable;         /* `stable`, or the last one that need not wait for a late disk */
    raft_index first_index;    /* first one in the log */
    raft_index last_index;     /* last one in the log */
    raft_index snapshot_index; /* newest snapshot's */
    uint64_t nonsense_count;   /* messages dropped because they made no sense */
};

/* The last message that was dropped as invalid. */
struct raft_invalid {
    uint64_t count; /* This counts all of them; the other fields are zero until the first. */
    enum raft_message_type type;
    raft_id from;
    const char *reason; /* This is a static string. */
    bool
        is_log_lost; /* The leader has committed entries that this member acknowledged and lacks. */
};
const struct raft_invalid *raft_last_invalid(const struct raft *raft);

void raft_status(const struct raft *raft, struct raft_status *out);
/* Returns the last durable entry that a handed-out commit index covers; 0 while a snapshot is pending. The driver must
 * not store the effects of later entries, nor make a snapshot of them. */
raft_index raft_stored_index(const struct raft *raft);
raft_term raft_current_term(const struct raft *raft);
raft_id raft_leader(const struct raft *raft);
/* Returns the ticks since this member last heard from a leader; 0 on the leader. */
uint32_t raft_leaderless_ticks(const struct raft *raft);
enum raft_state raft_get_state(const struct raft *raft);
void raft_conf_state(const struct raft *raft, struct raft_conf_state *out);
/* It leads and is the only voter: an entry that is durable here is committed. */
bool raft_decides_alone(const struct raft *raft);
/* Payload that this member has appended as the leader and not yet applied; 0 unless it leads. */
uint64_t raft_unapplied_bytes(const struct raft *raft);
/* Newest snapshot, borrowed; NULL when there is none. */
struct raft_snapshot *raft_latest_snapshot(const struct raft *raft);

/* The term of the entry at `index`: ERR_COMPACTED below the log, ERR_FUTURE above it. */
FALLIBLE raft_entry_term(const struct raft *raft, raft_index index, raft_term *out);
/* The entry itself, borrowed until the next event; errors as above. */
FALLIBLE raft_entry_at(const struct raft *raft, raft_index index, const struct raft_entry **out);

enum raft_peer_state { RAFT_PEER_PROBE, RAFT_PEER_REPLICATE, RAFT_PEER_SNAPSHOT };

/* What a leader knows of one member. */
struct raft_peer_status {
    raft_id id;
    bool is_learner;
    bool is_recent_active;
    bool is_paused;
    enum raft_peer_state state;
    raft_index match;    /* highest index known to be durable there */
    raft_index received; /* at least `match`; what exceeds it may be lost in a crash */
    raft_index next;     /* next one to send */
    raft_index pending_snapshot;
    uint32_t inflight_count;
    /* election_ticks at its last response, less one for each tick since; 0: it has been silent for
     * an election timeout. Unlike is_recent_active, this is not reset by the quorum check. */
    uint32_t freshness;
};

/* The progress of peers, in ascending order of id; meaningful on a leader. */
size_t raft_peer_count(const struct raft *raft);
void raft_peer(const struct raft *raft, size_t i, struct raft_peer_status *out);

/* Walks everything and ASSERTs what must hold. Slow; for tests and sim. */
void raft_check(const struct raft *raft);

#endif
