/* Declarations that the parts of make-mirror share: make_mirror.c reads and watches the source, mirror_target.c writes
 * the destination, and mirror_lease.c maintains the destination's leases.
 *
 * Without a checkpoint, the destination gets what upstream etcdctl would write, and the command exits at the first
 * failure. A checkpoint is a key in the destination that records the mirror's progress. Every transaction updates it,
 * and succeeds only if the key is unchanged since this mirror last read or wrote it. So a transaction with an unknown
 * outcome can be retried, and of two mirrors with the same checkpoint, one acts as a standby.
 *
 * Functions return CTL_OK, MIRROR_AGAIN, MIRROR_RELOAD, or an exit code after printing the error.
 *
 * Threads: loop thread only. */
#ifndef CTL_COMMAND_MAKE_MIRROR_MIRROR_PRIV_H
#define CTL_COMMAND_MAKE_MIRROR_MIRROR_PRIV_H

#include "client/keeper.h"
#include "programs/common/ctl.h"

/* Only with a checkpoint: the failure may be transient, so read the checkpoint and resume from it. */
#define MIRROR_AGAIN (-1)
/* Another mirror has advanced the checkpoint, so discard the pending operations and resume from it. */
#define MIRROR_RELOAD (-2)

/* The full copy that is in progress. A repeated one makes up for changes that the source has compacted. */
enum mirror_copy : uint8_t { MIRROR_COPY_NONE, MIRROR_COPY_FIRST, MIRROR_COPY_REPEATED };

/* The checkpoint, which the destination stores as JSON. */
struct mirror_checkpoint {
    uint64_t cluster_id;   /* the source's */
    int64_t revision;      /* the destination has all changes up to it */
    enum mirror_copy copy; /* at `revision` */
    /* The last key of that copy so far. It is empty while the copy has only pruned. */
    struct slice copied_to;
};

struct mirror_leases;

struct mirror {
    struct ctl *ctl;
    struct client *source; /* ctl->client */
    struct client *target;
    struct slice prefix;        /* of the keys in the source */
    struct slice target_prefix; /* replaces `prefix` in the destination */
    size_t ops_max;             /* in one transaction; SIZE_MAX: no limit */
    bool prunes;
    bool has_skipped_rule;
    struct slice checkpoint_key;       /* empty: none */
    struct mirror_leases *leases;      /* NULL without --leases */
    struct mirror_checkpoint position; /* the checkpoint that the next transaction writes */
    struct buf copied_to;              /* owns the bytes of position.copied_to during a copy */
    int64_t checkpoint_mod_revision;   /* mod_revision of the checkpoint key; 0: absent */
    bool must_copy;                    /* the changes since the checkpoint are compacted */
    int64_t keys_written;              /* keys written or deleted */
    /* The pending transaction. */
    struct arena arena;
    Etcdserverpb__RequestOp **ops;
    size_t op_count;
    size_t op_cap;
    size_t bytes;
};

/* Makes one call and waits for it. The response is allocated in `arena`. Returns false with the cause in rpc->error. */
bool mirror__call(struct mirror *mirror, struct client *client, struct arena *arena,
                  struct ctl_rpc *rpc);
/* Handles a failed call. Returns MIRROR_AGAIN if a retry may help, and otherwise prints the error and returns its
 * code. */
int mirror__handle_failure(struct mirror *mirror, const struct ctl_rpc *rpc);

/* ---- the destination ------------------------------------------------------------------------- */

/* Reads the checkpoint into mirror->position, whose bytes live in `arena`. *found_out is false if there is none. A
 * checkpoint of other prefixes is an error. */
int mirror__load_checkpoint(struct mirror *mirror, struct arena *arena, bool *found_out);
/* Returns the destination's name for a key of the source. */
struct slice mirror__target_key(const struct mirror *mirror, struct arena *arena, struct slice key);
/* Adds changes of one revision of the source, which become one transaction if they fit. Changes of
 * several revisions share a transaction when no key is in two of them. The keys and values are
 * copied. */
int mirror__add_events(struct mirror *mirror, Mvccpb__Event *const *events, size_t count);
/* Adds the deletion of a key, given by its name in the destination. */
int mirror__add_delete(struct mirror *mirror, struct slice key);
/* Records that a full copy has added the source's keys up to and including `key`. */
void mirror__set_copied_to(struct mirror *mirror, struct slice key);
/* Sends the pending transaction, if it has any operations. */
int mirror__flush(struct mirror *mirror);
/* Writes only the checkpoint, if there is one. No operations may be pending. */
int mirror__write_checkpoint(struct mirror *mirror);
/* Discards the pending operations. */
void mirror__discard_pending(struct mirror *mirror);
void mirror__target_fini(struct mirror *mirror);

/* ---- leases ---------------------------------------------------------------------------------- */

struct mirror_leases *mirror_leases_new(struct mirror *mirror);
void mirror_leases_free(struct mirror_leases **leases); /* call it before freeing the clients */
/* Ensures that the destination has the lease. *id_out is its ID, or 0 if the source no longer has it. */
int mirror_leases_ensure(struct mirror_leases *leases, int64_t id, int64_t *id_out);
/* After a restart, resumes renewing the destination's leases. Calls copy() for each key whose lease has expired in the
 * destination but not in the source. */
int mirror_leases_resume(struct mirror_leases *leases,
                         int (*copy)(struct mirror *mirror, struct slice key));
/* Stops renewing all leases, after the destination has lost one. mirror_leases_ensure() then grants each again. */
void mirror_leases_stop_renewing(struct mirror_leases *leases);

#endif
