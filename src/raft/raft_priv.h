/* The inside of raft, shared by its files and its tests.
 *
 *   raft.c           states and terms, ticks, the public inputs and observers
 *   raft_start.c     creation from the configuration and the stored state
 *   raft_guard.c     which messages make sense at all
 *   raft_vote.c      campaigning and voting
 *   raft_leader.c    replication and commit
 *   raft_follower.c  what followers and candidates do with messages
 *   raft_read.c      read indexes
 *   raft_conf.c      membership changes
 *   raft_ready.c     effects out, completions in
 *
 * Over: tracker (configuration and progress), raftlog, quorum. */
#ifndef RAFT_RAFT_PRIV_H
#define RAFT_RAFT_PRIV_H

#include "base/planted.h"
#include "raft/raft.h"
#include "raft/raftlog.h"
#include "raft/tracker.h"

/* Mistakes that the simulation's build of raft can make on purpose (raft_sim_test.c): the simulation
 * must find them. In every other build the condition is the constant false. */
enum raft_bug {
    RAFT_BUG_NONE,
    /* Requests for votes leave before the candidate's term is durable. */
    RAFT_BUG_TERM_NOT_DURABLE,
    /* Requests for votes leave before the log that they name is durable. */
    RAFT_BUG_LOG_NOT_DURABLE,
    /* Changes below a received snapshot alter the snapshot's configuration. */
    RAFT_BUG_CONF_CHANGE_OVER_SNAPSHOT,
    /* A restart believes the hard state's commit index alone. */
    RAFT_BUG_COMMIT_FROM_HARD_STATE,
    /* Votes, or acknowledgements of entries, leave before what they promise is durable. */
    RAFT_BUG_VOTE_BEFORE_SYNC,
    RAFT_BUG_ACK_BEFORE_SYNC,
    /* Leaders commit entries of earlier terms by counting copies: Raft's figure 8. */
    RAFT_BUG_COMMIT_OLD_TERM,
    /* Leaders take receipts for acknowledgements. */
    RAFT_BUG_RECEIPT_COUNTS,
};
#ifdef RAFT_PLANTED_BUGS
#define RAFT_HAS_BUG(config, which) ((config).bug == (which))
#elif defined(PLANTED_BUGS)
/* Simulated members make those of them that their node does not hide. */
static inline bool raft__is_planted(enum raft_bug bug)
{
    return (bug == RAFT_BUG_TERM_NOT_DURABLE && PLANTED(term_not_durable)) ||
           (bug == RAFT_BUG_COMMIT_FROM_HARD_STATE && PLANTED(commit_forgotten)) ||
           (bug == RAFT_BUG_LOG_NOT_DURABLE && PLANTED(log_not_durable)) ||
           (bug == RAFT_BUG_VOTE_BEFORE_SYNC && PLANTED(vote_before_sync)) ||
           (bug == RAFT_BUG_ACK_BEFORE_SYNC && PLANTED(ack_before_sync)) ||
           (bug == RAFT_BUG_RECEIPT_COUNTS && PLANTED(receipt_counts)) ||
           (bug == RAFT_BUG_COMMIT_OLD_TERM && PLANTED(commit_old_term));
}
#define RAFT_HAS_BUG(config, which) ((void)sizeof(config), raft__is_planted(which))
#else
#define RAFT_HAS_BUG(config, which) ((void)sizeof(config), false)
#endif

/* Messages on their way into a ready; entries and contexts live in the arena. */
struct raft_outbox {
    struct raft_message *items;
    size_t count;
    size_t cap;
    struct arena arena;
};

struct raft_read_request {
    raft_id from;     /* who asked; ourselves or nobody: answered by a read state */
    raft_index index; /* commit index when it was asked */
    uint32_t context_len;
    uint8_t context[RAFT_CONTEXT_MAX];
};

/* First in, first out. */
struct raft_read_queue {
    struct raft_read_request *items;
    size_t head;
    size_t count;
    size_t cap;
};

/* Reads that wait for a quorum or a commit; beyond it requests are dropped, and asked again. */
#define RAFT_READS_MAX 65536

struct raft {
    struct raft_config config; /* limits normalised; the restored state in it is not used again */
    struct raft_trace trace;
    uint64_t rng;

    raft_term term;
    raft_id vote;
    raft_id lead;
    enum raft_state state;
    bool is_learner;
    bool is_barred;        /* raft_set_barred() */
    bool compares_content; /* raft_set_compares_content() */
    enum raft_disk disk;

    raft_index acknowledged; /* the index in the last positive MsgAppResp to `lead`; 0: none */
    raft_index received;     /* the highest such index; it may not be durable yet */
    uint32_t unreported;     /* appends with new entries since the last MsgHeartbeatResp */
    raft_id lead_transferee; /* proposals are dropped meanwhile */
    raft_index pending_conf_index; /* a conf change may lie there: none is accepted below it */
    uint64_t uncommitted_bytes;    /* payload appended in this term of ours and not yet applied */

    uint32_t
        election_elapsed; /* ticks since the leader was heard, or (leader) the quorum checked */
    uint32_t heartbeat_elapsed;
    uint32_t campaign_delay; /* raft_set_campaign_delay() */
    uint32_t
        leaderless_ticks; /* since a leader was heard; unlike election_elapsed, not reset by terms */
    uint32_t election_timeout; /* drawn anew from [election_ticks, 2*election_ticks) */
    /* Of a follower, until it hears its leader or changes its state; see raft_set_leader_lost(). */
    bool is_lead_lost;
    bool is_polling;  /* `tracker` counts the responses to its last raft_poll(). */
    bool has_yielded; /* It has granted a pre-vote since then. */
    bool has_refused; /* It has refused one, because its own log is longer. */
    /* After granting a poll, it ignores its leader for this many ticks. If the leader returned and lengthened its log, the
     * poll's winner would depose the leader, and then lose the election. */
    uint32_t promised_ticks;

    struct raftlog log;
    struct tracker tracker;
    /* While a received snapshot is pending: the configuration of the state machine that it
     * replaces, which may still be applying conf changes. */
    struct tracker_config replaced_config;

    struct raft_read_queue reads_pending;     /* until this term's first commit */
    struct raft_read_queue reads_unconfirmed; /* until a quorum has acknowledged them */
    uint64_t reads_confirmed;                 /* how many have been, in this term */

    struct raft_outbox now;
    struct raft_outbox after;
    struct raft_read_state *read_states;
    size_t read_state_count;
    size_t read_state_cap;
    struct arena read_arena;

    struct raft_soft_state soft_handed; /* as the last ready had them */
    struct raft_hard_state hard_handed;
    uint64_t persists_handed; /* readys that need a persist: handed out, */
    uint64_t persists_done;   /* and reported done */

    struct raft_invalid invalid;
};

#define TRACE(raft, level, ...) RAFT_TRACE(&(raft)->trace, level, __VA_ARGS__)
#define PX PRIx64
#define PU PRIu64

/* --- raft.c --- */

void raft__become_follower(struct raft *raft, raft_term term, raft_id lead);
void raft__become_candidate(struct raft *raft);
void raft__become_pre_candidate(struct raft *raft);
void raft__become_leader(struct raft *raft);
bool raft__is_promotable(const struct raft *raft);
/* A message from ourselves, or one that the guard let through. */
FALLIBLE raft__step(struct raft *raft, const struct raft_message *m);
/* Counts a message that makes no sense; returns ERR_INVALID. */
enum err raft__nonsense(struct raft *raft, enum raft_message_type type, raft_id from,
                        const char *reason);
/* Counts a heartbeat that proves the loss of acknowledged entries; returns ERR_INVALID. */
enum err raft__log_lost(struct raft *raft, const struct raft_message *m, const char *reason);
struct raft_soft_state raft__soft_state(const struct raft *raft);
struct raft_hard_state raft__hard_state(const struct raft *raft);

/* --- raft_guard.c --- */

/* Could an honest peer have sent it? */
bool raft__is_sensible(const struct raft *raft, const struct raft_message *m);

/* --- raft_vote.c --- */

enum raft_campaign {
    RAFT_CAMPAIGN_PRE_ELECTION,
    RAFT_CAMPAIGN_ELECTION,
    RAFT_CAMPAIGN_TRANSFER,
};

void raft__handle_poll_resp(struct raft *raft, const struct raft_message *m);
void raft__hup(struct raft *raft, enum raft_campaign kind);
void raft__handle_vote(struct raft *raft, const struct raft_message *m);
void raft__handle_vote_resp(struct raft *raft, const struct raft_message *m);
void raft__refuse_vote(struct raft *raft, const struct raft_message *m);
/* Requests for votes, and some refusals, tell how far the log is committed. */
void raft__learn_commit(struct raft *raft, const struct raft_message *m);
/* A vote request that overrides the leader's lease, because the leader asked for it. */
bool raft__is_transfer_vote(const struct raft_message *m);

/* --- raft_leader.c --- */

FALLIBLE raft__step_leader(struct raft *raft, const struct raft_message *m);
/* Checks and appends proposals of ours or forwarded ones; replaces unfit conf changes. */
FALLIBLE raft__leader_propose(struct raft *raft, const struct raft_entry *entries, size_t count);
FALLIBLE raft__leader_propose_payloads(struct raft *raft, struct raft_payload *const *payloads,
                                       size_t count);
/* The empty entry that starts a term. */
void raft__append_empty(struct raft *raft);
bool raft__maybe_commit(struct raft *raft);
void raft__send_append(struct raft *raft, struct progress *pr);
bool raft__maybe_send_append(struct raft *raft, struct progress *pr, bool send_if_empty);
void raft__bcast_append(struct raft *raft);
void raft__bcast_heartbeat(struct raft *raft);
/* A hard state with this commit index is durable. A leader announces the removal that waited for it. */
void raft__commit_synced(struct raft *raft, raft_index commit);
/* Once an election timeout: a leader that is no voter any more asks another to take its place. */
void raft__hand_over_if_removed(struct raft *raft);

/* --- raft_follower.c --- */

FALLIBLE raft__step_follower(struct raft *raft, const struct raft_message *m);
FALLIBLE raft__step_candidate(struct raft *raft, const struct raft_message *m);

/* --- raft_read.c --- */

void raft__read_queue_fini(struct raft_read_queue *queue);
void raft__read_reset(struct raft *raft);
/* A leader was asked by `from`. */
void raft__read_ask(struct raft *raft, raft_id from, raft_term from_term, struct slice context);
/* The first commit of the term has happened: answer or confirm what waited for it. */
void raft__read_release(struct raft *raft);
/* A heartbeat response carried a context. */
void raft__read_ack(struct raft *raft, struct progress *pr, struct slice context);
/* What a heartbeat carries: the newest unconfirmed request's number. Empty: none. */
struct slice raft__read_context(const struct raft *raft, uint8_t storage[8]);
void raft__read_state_add(struct raft *raft, raft_index index, struct slice context);

/* --- raft_conf.c --- */

/* Why a leader must not append this change now; NULL if it may. The text lives in `storage`. */
#define RAFT_REFUSAL_MAX 128
const char *raft__conf_refusal(const struct raft *raft, const struct raft_conf_change *change,
                               char storage[RAFT_REFUSAL_MAX]);
void raft__conf_trace_refused(const struct raft *raft, const struct raft_conf_change *change,
                              const char *why);
void raft__conf_switch(struct raft *raft, const struct tracker_config *config);
/* Commits the membership changes that a later one in the log proves committed. Linear in the uncommitted entries. */
void raft__commit_proven(struct raft *raft);
/* The entry that ends a joint configuration by itself, if its time has come. */
void raft__conf_auto_leave(struct raft *raft);

/* --- raft_ready.c --- */

void raft__outbox_fini(struct raft_outbox *box);
/* Fills in `from` and `term` as the type demands, and queues a copy of the message, its context
 * and its entries. */
void raft__send(struct raft *raft, struct raft_message m);
/* The same; `m.entries` is in the arena of `now` already, with references of its own. */
void raft__send_append_message(struct raft *raft, struct raft_message m);
/* The storage half of raft_persisted(); the messages to ourselves are the other. */
void raft__persist_done(struct raft *raft, const struct raft_persist *persist);

#endif
