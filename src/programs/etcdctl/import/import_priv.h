/* Declarations that the phases of `etcdctl import` share; import.c describes the phases.
 *
 * Functions that return an int return CTL_OK, or an exit code after printing the error. */
#ifndef CTL_COMMAND_IMPORT_IMPORT_PRIV_H
#define CTL_COMMAND_IMPORT_IMPORT_PRIV_H

#include "programs/common/guarded.h"
#include "programs/spool/sorter.h"

/* Import's own limits on one transaction, which match a server's defaults. */
#define IMPORT_BATCH_KEYS GUARDED_KEYS_MAX
#define IMPORT_BATCH_BYTES ((size_t)1024 * 1024)

/* An input entry's number is twice its line, plus this bit if the key had a lease. */
#define IMPORT_LEASED 1

/* The parts of a plan, in the order in which they are normally applied. */
enum import_part {
    IMPORT_SHRINK, /* updates that need no additional space */
    IMPORT_GROW,   /* the other puts */
    IMPORT_DELETE,
    IMPORT_PART_COUNT,
};

struct import_counts {
    uint64_t created;
    uint64_t updated;
    uint64_t deleted;
};

struct quota_forecast;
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
    /* The plan, in key order. An entry's number is the key's mod_revision, or 0 if it is absent. */
    struct spool plan[IMPORT_PART_COUNT];
    struct import_counts planned;
    uint64_t unchanged;
    uint64_t skipped_leased;
    struct buf changes_json; /* the changes of a dry run as JSON, each after a comma */
    /* The largest put of the plan, whose size import__test_writes() tests: its place in the plan, and its input
     * line. */
    enum import_part largest_put_part;
    uint64_t largest_put_offset;
    size_t largest_put_bytes;
    int64_t largest_put_line;
    /* The maximum number of keys in a transaction. It shrinks until the server accepts it. */
    size_t txn_keys_max;
    struct import_revisions revisions;
    /* From import__load_quotas(). */
    bool has_all_permissions; /* false: not known */
    struct quota_forecast *quotas;
    size_t quota_count;
    int64_t last_revision; /* estimated last revision of the import */
};

/* Entries that are read from the server or written to it together. */
struct import_batch {
    struct arena arena;
    struct spool_entry entries[IMPORT_BATCH_KEYS];
    size_t count;
    size_t bytes;
};

/* ---- import_batch.c ------------------------------------------------------------------------------ */

bool import__batch_fits(const struct import_batch *batch, const struct spool_entry *entry);
/* Copies an entry that fits. */
void import__batch_add(struct import_batch *batch, const struct spool_entry *entry);
void import__batch_reset(struct import_batch *batch);

/* Returns true if the server or the client rejected a transaction for its size in bytes. */
bool import__is_too_large(const struct ctl_rpc *rpc);
/* Returns true if a prefix quota rejected it. */
bool import__is_over_quota(const struct ctl_rpc *rpc);
/* After a failed transaction of `count` keys, returns the number of keys to retry with, or 0 if a
 * smaller transaction would not help. */
size_t import__retry_count(struct import *import, const struct ctl_rpc *rpc, size_t count);

/* `stored` is the key in the cluster, or NULL if it is absent. */
typedef int import_visit_fn(void *ctx, const struct spool_entry *entry,
                            const Mvccpb__KeyValue *stored);
/* Reads the entries' keys from the cluster and visits them in order, until a visit fails. */
int import__look_up(struct import *import, const struct spool_entry *entries, size_t count,
                    import_visit_fn *visit, void *ctx);

/* Returns a key as messages show it. The text lives as long as the run. */
const char *import__show_key(struct import *import, struct slice key);
/* Prints the failure of a temporary file. */
int import__spool_failed(struct import *import, const struct errbuf *why);

/* ---- import_plan.c ------------------------------------------------------------------------------- */

/* Compares the sorted input with the cluster and fills the plan. A dry run also prints the plan. */
int import__plan(struct import *import);

/* ---- import_quota.c ------------------------------------------------------------------------------ */

/* Reads the quotas that the endpoint enforces, if the user may see them. */
int import__load_quotas(struct import *import);
/* Adds a planned change to the usage of its quotas. `stored` is NULL for a new key. */
void import__forecast_change(struct import *import, enum import_part part,
                             const struct spool_entry *entry, const Mvccpb__KeyValue *stored);
/* Fails if the result of the plan would exceed a quota. */
int import__check_quotas(struct import *import);

/* ---- import_unchanged.c -------------------------------------------------------------------------- */

/* Without --if-unchanged, the following functions change nothing and allow everything. */

/* Appends the record's revision to its value, which is then valid until the next call. */
int import__attach_revision(struct import *import, struct record *record);
/* Removes the appended revision from the entry's value, and returns it. */
int64_t import__detach_revision(const struct import *import, struct spool_entry *entry);
/* Each returns true if the key is unchanged since the export, where it had the mod_revision `exported`. Otherwise it
 * reports the conflict as an omission. */
bool import__check_put(struct import *import, struct slice key, int64_t exported,
                       const Mvccpb__KeyValue *stored);
bool import__check_delete(struct import *import, const Mvccpb__KeyValue *stored);
/* Prints the summary of the conflicts. Call it after planning. */
void import__report_conflicts(struct import *import);

/* ---- import_apply.c ------------------------------------------------------------------------------ */

/* Checks, without changing a key, that the server accepts the largest put of the plan, and that the
 * user may write all of its keys. */
int import__test_writes(struct import *import);
/* Applies the plan. After a failure it also prints what was applied. *out counts the applied changes. */
int import__apply(struct import *import, struct import_counts *out);

#endif
