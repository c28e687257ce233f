/* A plan is a list of guarded changes, which import, revert and undelete write and programs/apply/applier.h executes.
 * A guard is the mod_revision that the planner saw: the change is applied only if the key still has it. The values
 * are in the plan, so it survives a compaction.
 *
 * Ownership: added changes are copied. The options are borrowed until plan_fini().
 * Threads:   one at a time. Calls block on the disk if the spool has a directory.
 * Failure:   the errors of programs/spool/spool.h. */
#ifndef APPLY_PLAN_H
#define APPLY_PLAN_H

#include "codec/proto/pbwire.h"
#include "programs/spool/spool.h"

#include "kv.pb-c.h"

/* The limits on one transaction, which match a server's defaults. */
constexpr size_t PLAN_TXN_KEYS_MAX = 128;
constexpr size_t PLAN_TXN_BYTES_MAX = (size_t)1024 * 1024;

enum plan_action : uint8_t {
    PLAN_CREATE,
    PLAN_UPDATE,
    PLAN_DELETE,
    PLAN_KEEP, /* writes nothing, but has a guard */
    PLAN_SKIP, /* has no guard either; only the result of a conflict */
};

/* What a change does to the usage of a quota. */
enum plan_part : uint8_t { PLAN_PART_SHRINK, PLAN_PART_GROW, PLAN_PART_DELETE, PLAN_PART_COUNT };

struct plan_change {
    struct slice key;
    struct slice value;
    int64_t guard;  /* 0: the key is absent */
    int64_t lease;  /* to attach; 0: an existing key keeps its lease, and a new one has none */
    int64_t growth; /* the bytes that it adds to the usage of a quota */
    enum plan_action action;
    enum plan_part part;
    uint8_t stage; /* A transaction never mixes stages. */
    /* The applier ignores the remaining fields. */
    bool loses_lease;
    int64_t origin;          /* of the value: its mod_revision, or its line in a file */
    int64_t create_revision; /* of the key when it had the value */
};

struct plan_counts {
    uint64_t created;
    uint64_t updated;
    uint64_t deleted;
};

struct plan {
    struct spool spool;
    bool
        is_staged; /* The planner sets this to have the changes applied in the order of the spool. */
    struct plan_counts counts;
    uint64_t part_counts[PLAN_PART_COUNT];
    uint64_t largest_offset; /* of the largest put */
    size_t largest_bytes;    /* in a request; 0: there is no put */
    struct buf scratch;
};

void plan_init(struct plan *plan, const struct spool_options *options);
void plan_fini(struct plan *plan);

/* Returns the change that stores a value over `current`, which is NULL for an absent key. `revision` estimates the
 * revision of the write, which affects the size of the stored key. */
struct plan_change plan_put(struct slice key, struct slice value, int64_t lease,
                            const struct kv_row *current, int64_t revision);
struct plan_change plan_delete(const struct kv_row *current);
FALLIBLE plan_add(struct plan *plan, const struct plan_change *change, struct errbuf *why);

/* Reads from a reader of plan->spool. Returns ERR_EOF after the last change. *out is valid until the next call. */
FALLIBLE plan_read(struct spool_reader *reader, struct plan_change *out, struct errbuf *why);
/* Calls `visit` with the changes that write, in order, until it returns false. */
FALLIBLE plan_visit(const struct plan *plan,
                    bool (*visit)(void *ctx, const struct plan_change *change), void *ctx,
                    struct errbuf *why);

/* Returns a row that borrows the key and the value of `kv`. */
struct kv_row plan_row_of(const Mvccpb__KeyValue *kv);
void plan_count(struct plan_counts *counts, enum plan_action action);

static inline uint64_t plan_counts_total(const struct plan_counts *counts)
{
    return counts->created + counts->updated + counts->deleted;
}

static inline const char *plan_action_name(enum plan_action action)
{
    return action == PLAN_CREATE ? "create" : action == PLAN_UPDATE ? "update" : "delete";
}

static inline char plan_action_mark(enum plan_action action)
{
    return action == PLAN_CREATE ? '+' : action == PLAN_UPDATE ? '~' : '-';
}

#endif
