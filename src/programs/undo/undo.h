/* Plans and applies `undelete` and `revert`, for etcdctl and the web UI. A `struct undo` is one such operation.
 *
 * Planning only reads. It compares the old values in the source, which is the cluster's history or a backup, with
 * the target cluster at one revision, and records the changes with their values in a spool (a list that overflows
 * into a temporary file). The plan therefore survives a compaction. Applying first has the server check permissions,
 * and then writes transactions in which each key has a guard: a comparison with the mod_revision that the plan saw.
 * A plan that fits into one transaction is atomic; a namespace's plan never is.
 *
 * Messages for the user are called remarks. A remark is a note, which is harmless, or an omission, which means that
 * the result is incomplete or may be wrong. After an omission nothing is written, unless the request has
 * accepts_partial.
 *
 *     undo = undo_new(&options, &request);
 *     undo_plan(undo, done, ctx);      then undo_error(), undo_summary(), undo_visit()
 *     undo_apply(undo, done, ctx);     then undo_error(), undo_outcome()
 *
 * Memory:    a few pages of keys, and about four times spool.memory_max. A namespace adds up to
 *            64 MiB for the order of its objects.
 * Ownership: the request is copied. The source's client is borrowed until planning is done, and the
 *            target's until undo_free().
 * Threads:   loop thread only. done() comes from the loop, and may free the undo. Only a spool with
 *            a directory blocks on the disk.
 * Failure:   a message. Messages and remarks quote stored bytes, so they are safe to print. */
#ifndef UNDO_UNDO_H
#define UNDO_UNDO_H

#include "programs/spool/spool.h"
#include "programs/undo/cursor.h"

#define UNDO_BACKUP_HINT "use --backup with the directory of `etcdctl backup run`"
#define UNDO_ETCD_PREFIX "/registry" /* the default of kube-apiserver's --etcd-prefix */

struct undo;

enum undo_operation {
    UNDO_UNDELETE,  /* Creates the keys that are missing. */
    UNDO_REVERT,    /* Also overwrites keys, and with a prefix deletes those that are newer. */
    UNDO_NAMESPACE, /* Restores a Kubernetes namespace with its objects. */
    UNDO_LOCATE,    /* Only finds the revision that UNDO_NAMESPACE would restore. */
};

struct undo_request {
    enum undo_operation operation;
    struct slice key; /* or the name of the namespace */
    bool is_prefix;
    struct slice etcd_prefix; /* for a namespace: see undo_etcd_prefix() */
    /* The state to restore, which UNDO_REVERT requires. 0 selects the last value of each deleted
     * key, or the revision before the namespace's deletion began. */
    int64_t revision;
    /* A lease marks a key as owned by a running process, such as the holder of a lock. Unless this
     * is set, a key is skipped if its lease is not the one that it had in the restored state. */
    bool includes_leased;
    bool accepts_partial; /* Apply the plan even if it has omissions. */
};

/* Phrases for advice in messages, which name the flags of etcdctl or the controls of the web UI. */
struct undo_wording {
    const char *use_backup;
    const char *use_namespace;
    const char *include_leased;
    const char *select_state;
    const char *revision; /* precedes a number */
    const char *etcd_prefix;
};

struct undo_options {
    const struct undo_wording *wording;
    /* A backup may lack changes after the first of these revisions, up to the second; 0: it has no gap. */
    int64_t gaps_from;
    int64_t gaps_until;
    struct undo_store source;
    struct undo_store target; /* has the source's client unless the source is a backup */
    struct spool_options spool;
};

enum undo_action { UNDO_CREATE, UNDO_UPDATE, UNDO_DELETE, UNDO_KEEP };

struct undo_change {
    enum undo_action action; /* UNDO_KEEP is internal: the key is restored only if it disappears. */
    struct slice key;
    struct slice value;
    int64_t from_revision;    /* the mod_revision of the value */
    int64_t create_revision;  /* of the key when it had the value */
    int64_t current_revision; /* the mod_revision of the key in the target; 0: it is absent */
    int64_t growth;           /* the bytes that it adds to the usage of a quota */
    bool loses_lease;
    /* the write order in a namespace (object_graph.h); a transaction never mixes stages */
    uint8_t stage;
};

struct undo_counts {
    uint64_t created;
    uint64_t updated;
    uint64_t deleted;
};

struct undo_summary {
    int64_t revision;        /* of the restored state; 0: each key has its own */
    int64_t target_revision; /* with which the plan compared */
    uint64_t target_cluster_id;
    struct undo_counts planned;
    uint64_t unchanged;
    uint64_t skipped; /* keys that the plan leaves out, for reasons that the remarks give */
    /* Without a revision: the one that undoes only the last deletion of a prefix; 0: it would change nothing. */
    int64_t before_last_deletion;
    bool needs_no_backup; /* UNDO_LOCATE: `revision` is one of the target's own history. */
};

struct undo_outcome {
    struct undo_counts applied;
    uint64_t unknown;   /* changes in a transaction whose outcome is unknown */
    uint64_t pending;   /* changes that were certainly not applied */
    uint64_t too_large; /* those of them that exceed the request limit, so a retry cannot help */
    bool was_interrupted;
    bool is_over_quota;
};

struct undo_remark {
    const char *text;
    bool is_omission;
};

typedef void undo_done_fn(void *ctx);

/* Returns ERR_INVALID with a message for an empty key or an impossible namespace. */
FALLIBLE undo_request_check(const struct undo_request *request, struct errbuf *why);
/* Returns what the keys of an API server with this --etcd-prefix begin with: "/registry/". */
struct slice undo_etcd_prefix(struct arena *arena, struct slice flag);
struct slice undo_namespace_key(struct arena *arena, const struct undo_request *request);

/* The request must have passed undo_request_check(). */
struct undo *undo_new(const struct undo_options *options, const struct undo_request *request);
/* Abandons the work in progress without calling done(). Safe on NULL. */
void undo_free(struct undo **undo);

void undo_plan(struct undo *undo, undo_done_fn *done, void *ctx);
/* Adds an omission that the caller knows of. */
void undo_omit(struct undo *undo, const char *text);
/* Returns true if there is an omission that the request does not accept. */
bool undo_is_refused(const struct undo *undo);
/* May be called once, after planning has succeeded. */
void undo_apply(struct undo *undo, undo_done_fn *done, void *ctx);
/* Makes undo_apply() stop after the transaction in flight. */
void undo_interrupt(struct undo *undo);

/* Returns why planning or applying has failed, or NULL. */
const char *undo_error(const struct undo *undo);
const struct undo_summary *undo_summary(const struct undo *undo);
const struct undo_outcome *undo_outcome(const struct undo *undo);
/* Takes the next remark, whose text lives as long as the undo. Returns false if there is none. */
bool undo_take_remark(struct undo *undo, struct undo_remark *out);
/* Calls `visit` with the planned changes in order, until it returns false. It fails only if the
 * temporary file cannot be read. */
FALLIBLE undo_visit(const struct undo *undo,
                    bool (*visit)(void *ctx, const struct undo_change *change), void *ctx,
                    struct errbuf *why);

static inline const char *undo_action_name(enum undo_action action)
{
    return action == UNDO_CREATE ? "create" : action == UNDO_UPDATE ? "update" : "delete";
}

static inline uint64_t undo_counts_total(const struct undo_counts *counts)
{
    return counts->created + counts->updated + counts->deleted;
}

#endif
