/* Plans and applies `undelete` and `revert`, for etcdctl and the web UI. A `struct undo` is one such operation.
 *
 * Planning only reads. It compares the old values in the source, which is the cluster's history or a backup, with
 * the target cluster at one revision, and writes a plan for programs/apply/applier.h.
 *
 * Messages for the user are called remarks. A remark is a note, which is harmless, or an omission, which means that
 * the result is incomplete or may be wrong. After an omission nothing is written, unless the request has
 * accepts_partial.
 *
 *     undo = undo_new(&options, &request);
 *     undo_plan(undo, done, ctx);      then undo_error(), undo_summary()
 *     undo_apply(undo, done, ctx);     then undo_error(), applier_outcome(undo_applier())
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

#include "programs/apply/applier.h"
#include "programs/undo/cursor.h"
#include "programs/undo/deletions.h"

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
    /* The state to restore, which UNDO_REVERT requires. 0 selects the state before the deletion: the last one of a
     * key or a namespace, or the only one of the keys that a prefix lacks. If those have several, planning fails. */
    int64_t revision;
    /* A lease marks a key as owned by a running process, such as the holder of a lock. Unless this
     * is set, a key is skipped if its lease is not the one that it had in the restored state. If it
     * is set, the key gets that lease back, provided that the lease is still alive. */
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
    struct store_client source;
    struct store_client target; /* has the source's client unless the source is a backup */
    struct spool_options spool;
};

struct undo_summary {
    int64_t revision;        /* of the restored state; 0: each key has its own */
    int64_t target_revision; /* with which the plan compared */
    uint64_t target_cluster_id;
    const struct plan *plan; /* A change's origin is the mod_revision of its value. */
    uint64_t unchanged;
    uint64_t skipped; /* keys that the plan leaves out, for reasons that the remarks give */
    /* For a prefix without a revision: the last deletions of its missing keys, including the skipped ones. With more
     * than one row, planning has failed, and the user has to choose a revision. */
    struct deletions deletions;
    bool needs_no_backup; /* UNDO_LOCATE: `revision` is one of the target's own history. */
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
/* May be called once, after planning has succeeded, unless the undo is refused. */
void undo_apply(struct undo *undo, undo_done_fn *done, void *ctx);
/* Returns the applier, for applier_interrupt() and applier_outcome(). */
struct applier *undo_applier(const struct undo *undo);

/* Returns why planning or applying has failed, or NULL. */
const char *undo_error(const struct undo *undo);
const struct undo_summary *undo_summary(const struct undo *undo);
/* Takes the next remark, whose text lives as long as the undo. Returns false if there is none. */
bool undo_take_remark(struct undo *undo, struct undo_remark *out);

#endif
