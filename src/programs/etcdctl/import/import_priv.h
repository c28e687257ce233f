/* Declarations that the phases of `etcdctl import` share; import.c describes the phases.
 *
 * Functions that return an int return CTL_OK, or an exit code after printing the error. */
#ifndef CTL_COMMAND_IMPORT_IMPORT_PRIV_H
#define CTL_COMMAND_IMPORT_IMPORT_PRIV_H

#include "programs/common/writes.h"
#include "programs/spool/sorter.h"

/* An input entry's number is twice its line, plus this bit if the key had a lease. */
#define IMPORT_LEASED 1

struct record;

/* The state of --if-unchanged. */
struct import_revisions {
    bool are_checked; /* --if-unchanged */
    int64_t newest;   /* the highest mod_revision in the input */
    uint64_t conflicts;
    struct buf value; /* scratch */
};

struct import {
    struct ctl *ctl;
    const char *name; /* of the input, for messages */
    bool is_dry_run;
    bool has_skipped_rule; /* the note about skipped limits and quotas has been printed */
    bool includes_leased;
    bool prunes;
    struct slice prefix; /* of --prune */
    struct spool_options spool_options;
    struct sorter *input;
    uint64_t input_count;
    uint64_t under_prefix_count; /* input keys under the --prune prefix */
    struct plan plan;            /* in key order; a change's origin is its line */
    enum err plan_error; /* of the first change that could not be added, with its cause in `why` */
    struct errbuf why;
    struct applier *applier;
    bool is_done; /* The applier's operation has ended. */
    uint64_t unchanged;
    uint64_t skipped_leased;
    struct buf changes_json; /* the changes of a dry run as JSON, each after a comma */
    struct import_revisions revisions;
};

/* ---- import_plan.c ------------------------------------------------------------------------------- */

/* Compares the sorted input with the cluster and fills the plan. A dry run also prints the plan. */
int import__plan(struct import *import);

/* ---- import_unchanged.c -------------------------------------------------------------------------- */

/* Without --if-unchanged, the following functions change nothing and allow everything. */

/* Appends the record's revision to its value, which is then valid until the next call. */
int import__attach_revision(struct import *import, struct record *record);
/* Removes the appended revision from the entry's value, and returns it. */
int64_t import__detach_revision(const struct import *import, struct spool_entry *entry);
/* Each returns true if the key is unchanged since the export, where it had the mod_revision `exported`. Otherwise it
 * reports the conflict as an omission. */
bool import__check_put(struct import *import, struct slice key, int64_t exported,
                       const struct kv_row *stored);
bool import__check_delete(struct import *import, const struct kv_row *stored);
/* Prints the summary of the conflicts. Call it after planning. */
void import__report_conflicts(struct import *import);

/* ---- import_apply.c ------------------------------------------------------------------------------ */

struct applier *import__new_applier(struct import *import);
/* Reads the keys of `changes` from the cluster, and visits them in order. */
int import__look_up(struct import *import, const struct plan *changes, applier_key_fn *visit);
/* Fails if the result of the plan would exceed a quota. */
int import__check_quotas(struct import *import);
/* Applies the plan. After a failure it also prints what was applied. */
int import__apply(struct import *import);

/* Returns a key as messages show it. The text lives as long as the run. */
const char *import__show_key(struct import *import, struct slice key);
/* Prints the failure of a temporary file. */
int import__spool_failed(struct import *import, const struct errbuf *why);

#endif
