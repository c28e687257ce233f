/* The replicated state machine of a member: keys, leases, alarms and the membership in one database, and the watchers.
 *
 *   new -> open (the database) -> load (the store) -> apply (entries, in order) … -> free
 *                                                 \-> install (a snapshot from the leader)
 *
 * The same entries in the same order give every member the same state. Entries up to the database's
 * consistent index are already in the database; they are replayed only for state in memory, such as the membership.
 * Everything an entry does to the database, and its index, go to disk in one transaction (storage/backend/backend.h).
 *
 * The machine knows no Raft driver, request queue or timer. It notifies the server through hooks.
 *
 * Ownership: owns its parts. Callers may read them through their own headers, and drive what no entry decides: the
 *            clock of leases, commits and defragmentation of the database, the removal of compacted rows, deliveries
 *            to watchers. All else is changed by the functions below.
 * Threads:   loop thread only.
 * Failure:   an entry that cannot be read or is not supported is fatal,
 *            because a member that skips an entry becomes inconsistent. */
#ifndef MACHINE_MACHINE_H
#define MACHINE_MACHINE_H

#include "base/log.h"
#include "base/version.h"
#include "machine/alarm.h"
#include "machine/apply.h"
#include "machine/permit.h"
#include "machine/request_kind.h"
#include "machine/txn_exec.h"
#include "raft/raft.h"
#include "state/auth/auth.h"
#include "state/lease/lease.h"
#include "state/membership/member.h"
#include "state/v2store/v2store.h"
#include "state/watch/watch.h"

/* A request as its proposer decoded it. */
struct machine_request {
    enum request_kind kind;
    const void *message;
    struct arena *arena; /* the reply lives in it */
    struct identity who; /* the user, as recorded in the entry */
    dialect_flags dialect;
    void *owner;          /* opaque pointer of the proposer */
    bool is_memory_short; /* affects how the reply is held, but not its bytes */
};

/* The result of applying a request. */
struct machine_done {
    enum request_kind kind;
    const void *message;
    void *owner; /* machine_request.owner; NULL if not proposed here */
    mono_ns began;
    enum status status;
    int64_t revision;            /* the revision it created; 0 if no key changed */
    struct slice reply;          /* the encoded response, unless `stream` is set */
    struct reply_stream *stream; /* a large response, which the owner closes */
    struct slice user;           /* the user, as recorded in the entry */
    /* What a successful Txn, DeleteRange or LeaseRevoke did; NULL unless machine.summarizes. */
    const struct txn_summary *summary;
};

struct machine_hooks {
    void *ctx;
    /* Applies a membership change to Raft. On an error the change has no effect. */
    enum err (*conf_change)(void *ctx, const struct raft_conf_change *change,
                            struct raft_conf_state *out);
    /* A member's name and client URLs have been applied. */
    void (*published)(void *ctx, member_id id);
    /* The cluster version or the downgrade target was applied. `is_new` is false during the replay at startup. */
    void (*versions)(void *ctx, bool is_new);
    /* A request has been applied: once for each, also for those of other members. */
    void (*done)(void *ctx, const struct machine_done *done);
    /* A key of the v2 store expires; not called again for entries that the database has. May be
     * NULL. */
    v2_expiry_fn *v2_expired;
    /* A compaction has removed its last row. */
    void (*compacted)(void *ctx, int64_t revision);
    /* watch_hub_step() has work to do. The hook must only schedule it. */
    void (*watch_wake)(void *ctx);
};

/* The machine cannot see the member's configuration (tools/layers enforces that), because a setting
 * may differ between members and between a run and its replay. A setting that would affect the result
 * of an entry is evaluated before the proposal and written into the entry. */
struct machine_options {
    struct env *env;
    const char *version;    /* the etcd version that is implemented; borrowed */
    const char *member_dir; /* for the saved key index; borrowed */
    /* The pace at which compacted rows are removed; they are invisible from the entry on. */
    uint32_t compact_batch_limit;
    uint32_t compact_sleep_ms;
    uint64_t retained_bytes_max; /* see mvcc_options */
    uint64_t hash_bytes_max;
    struct log log;
    struct machine_hooks hooks;
    /* The learner limit for a new entry of upstream etcd or an older release, which states none. A
     * replay does not use it; see membership.c. */
    int64_t unstated_learner_limit;
    /* The cluster's members at the time that this one joined; borrowed. NULL: unknown. */
    const struct member_set *joined_members;
};

struct machine {
    struct machine_options options;
    uint64_t member_id;
    uint64_t cluster_id;
    bool summarizes;          /* machine_done.summary is wanted */
    struct dialects dialects; /* set by the member */
    bool has_unstated_auth;   /* The log has a grant or AuthEnable that states no dialect. */

    struct backend *backend;
    struct member_set *members;
    struct v2store *v2; /* the members, and the keys of the v2 API */
    struct lessor *lessor;
    struct mvcc *mvcc;
    struct watch_hub *watch;
    struct alarms *alarms;
    struct auth *auth;
    struct apply *apply;

    struct raft_conf_state conf_state; /* as of applied */
    struct version downgrade;          /* the target version; zero if there is none */
    raft_index applied;                /* the last applied entry */
    raft_term applied_term;
    raft_index v2_changed; /* no later entry has changed the v2 store */
    uint64_t v2_index;     /* the v2 store's index after that entry */
    /* The last entry that another member might replay differently, after a rollback or as a new member; 0 if there
     * is none. A snapshot is forced to prevent that (server/background/snapshots/snapshots.c). Such an entry depends on its
     * dialect, has a name that is not UTF-8, is ENTRY_V2_METADATA, or adds a learner which upstream etcd may reject,
     * because it counts read replicas against --max-learners. */
    raft_index no_replay_index;
    struct list rejected; /* struct rejected_addition, oldest first */
    size_t rejected_count;
    /* The WAL ended here at startup. Until then the database's member rows may be ahead of the applied entries,
     * because etcd 3.4 does not advance the consistent index with them. */
    raft_index replay_end;
    bool has_repaired_members;  /* since the database was opened or installed */
    member_id unstated_learner; /* the last one accepted from an entry that states no limit */

    /* The entry being applied. If it takes several steps, its changes are invisible and its rows are not sealed until
     * the last step. */
    struct machine_entry {
        bool is_in_progress;
        raft_index index;
        raft_term term;
        int64_t revision;    /* the store's revision before the entry */
        uint64_t request_id; /* 0 unless decoded here and new to the database */
        dialect_flags dialect;
        struct machine_request request;
        mono_ns began;
        struct txn_exec exec;
        /* The steps expire v2 keys up to `cutoff`, each atomically. `exec` is unused. */
        bool is_expiry;
        int64_t cutoff;
        const char *deleted_role; /* The steps remove this role from users. `exec` is unused. */
        size_t user_cursor;       /* auth_next_holder() */
    } entry;
    struct arena scratch; /* one entry's decoded request */
    struct buf v2_text;   /* reused for responses of the v2 store */

    struct backend_options database;
    /* The state of a snapshot that is being installed, while it is loaded. */
    struct machine_incoming {
        struct backend *backend;
        struct lessor *lessor;
        struct mvcc *mvcc;
        struct auth *auth;
    } incoming;
    struct list replaced; /* struct replaced_state: still being read or freed */

    bool has_changed_rule; /* The store's current transaction has written under RULE_PREFIX. */
    void (*rules_changed)(void *ctx);
    void *rules_changed_ctx;
    void (*compaction_applied)(void *ctx); /* may be NULL */
    void *compaction_ctx;
};

struct machine *machine_new(const struct machine_options *options);
/* Opens the database. Errors are backend_open()'s. */
FALLIBLE machine_open(struct machine *machine, const struct backend_options *database,
                      struct errbuf *why);
/* Closes the database again, so that its file can be replaced. Only before machine_load(). */
void machine_close(struct machine *machine);
/* Sets the member and cluster IDs. Call it before the functions below. */
void machine_identify(struct machine *machine, member_id self, uint64_t cluster_id);
/* Loads the members and the v2 store from the newest snapshot. `document` is empty if there is no snapshot. Fails with
 * ERR_CORRUPT. */
FALLIBLE machine_load_document(struct machine *machine, struct slice document, struct errbuf *why);
/* Sets the index and configuration of the newest snapshot, after which replay starts. Without a snapshot the log has
 * all entries, and the call is unnecessary. */
void machine_start_at(struct machine *machine, raft_index index,
                      const struct raft_conf_state *conf_state);
/* Builds the store over the database. ERR_CORRUPT. */
FALLIBLE machine_load(struct machine *machine, struct errbuf *why);
/* changed() is called after each revision that writes a key of state/rule.h, and after a snapshot has replaced the
 * store. It may only count keys and schedule work. There is one listener, and `ctx` must stay valid while entries
 * are applied. */
void machine_on_rule_change(struct machine *machine, void (*changed)(void *ctx), void *ctx);
/* Likewise, has `applied` called after each compaction's entry, before the store forgets any of its revisions. */
void machine_on_compaction(struct machine *machine, void (*applied)(void *ctx), void *ctx);
/* Commits everything, and saves the key index in a file for the next machine_load() (index_file.c). Nothing
 * can be applied afterwards. To be called before machine_free() at a clean stop; optional. */
void machine_save_index(struct machine *machine);
/* No read, hash job or watch stream may be open, not even on a replaced state. Safe on NULL. */
void machine_free(struct machine **machine);

/* Applies the next entry, and subtracts the work from *budget. `request` is the decoded request if this member proposed
 * it, or NULL to decode the entry.
 *
 * Returns false if the request needs more steps: call machine_step() until it returns true. Until then no other entry
 * can be applied, and the caller must keep the entry's payload alive. */
bool machine_apply(struct machine *machine, const struct raft_entry *entry,
                   const struct machine_request *request, uint64_t *budget);
/* Performs one step of the entry in progress. Returns true when the entry is applied. */
bool machine_step(struct machine *machine, uint64_t *budget);

/* ---- the document of a snapshot -------------------------------------------------------------- */

/* A document is the data of a Raft snapshot besides the database: a point-in-time copy of the members and the v2 keys.
 * Members of etcd 3.4 need it; machine_snapshot_read() parses it.
 *
 * Threads: loop thread only, except for machine_document_end(). */
struct machine_document;
struct machine_document *machine_document_new(struct machine *machine);
/* Calls copied() once, in a later turn, when machine_document_end() may be called, unless the document is freed
 * first. */
void machine_document_wait(struct machine *machine, struct machine_document *document,
                           void (*copied)(void *ctx), void *ctx);
/* Encodes and frees the document. This is slow, and may run on any thread. */
struct raft_payload *machine_document_end(struct machine_document **document);
void machine_document_free(struct machine_document **document); /* safe on NULL */
/* Is a document, or a large listing of the v2 API, still being copied? Then no entry may begin,
 * because it would have to copy the rest at once. */
bool machine_is_copying(const struct machine *machine);

/* ---- snapshot installation ------------------------------------------------------------------- */

struct machine_snapshot {
    struct bolt *file; /* from machine_open_received(); taken and renamed, then NULL */
    raft_index index;
    raft_term term;
    struct raft_conf_state conf_state;
    struct member_set *members; /* taken by machine_install(), then NULL */
    struct v2store *v2;         /* likewise */
};
void machine_snapshot_fini(struct machine_snapshot *snapshot);
/* Parses the members and the v2 store from the document of a Raft snapshot. Fails with ERR_CORRUPT. May run on any
 * thread. */
FALLIBLE machine_snapshot_read(uint64_t cluster_id, uint64_t hash_seed, struct slice document,
                               struct machine_snapshot *snapshot, struct errbuf *why);

/* Returns the simple token for the Authenticate being applied. `random_part` comes from its entry. */
char *machine_token(const struct machine *machine, struct arena *arena, const char *random_part);

/* Opens a database received from another member, which must be a synced file in the directory of this member's
 * database. It reads the whole file, so do not call it on the loop thread. Errors are backend_open()'s. */
FALLIBLE machine_open_received(const struct machine *machine, const char *path, struct bolt **out,
                               struct errbuf *why);
/* Replaces the state with a snapshot; install.c describes the effect on work in progress. The caller must have made the
 * snapshot durable in the WAL, so that startup can recover from a crash in between.
 *
 * ERR_AGAIN   call again in the next turn with the same snapshot. Meanwhile reads see the old state, and no entry or
 *             defragmentation may begin
 * others      the new database is unusable, and the machine can only be freed */
FALLIBLE machine_install(struct machine *machine, struct machine_snapshot *snapshot,
                         struct errbuf *why);
/* Frees one batch of the replaced states that are no longer read. Returns true if it must be called again in the next
 * turn. */
bool machine_tidy(struct machine *machine);
/* Returns true while a state that a snapshot replaced is still being read or freed. */
static inline bool machine_has_replaced_state(const struct machine *machine)
{
    return !list_empty(&machine->replaced);
}

/* Returns true if this member is the only one in the cluster. */
static inline bool machine_is_alone(const struct machine *machine)
{
    const struct raft_conf_state *state = &machine->conf_state;
    return state->voters.count == 1 && state->voters.ids[0] == machine->member_id &&
           state->voters_outgoing.count == 0 && state->learners.count == 0 &&
           state->learners_next.count == 0;
}

/* A ConfState as JSON, as etcd keeps it in the database. */
void conf_state_json(const struct raft_conf_state *state, struct buf *out);

#endif
