/* Applies the plan of an import: the puts, then the deletes, so that a failure leaves too many keys
 * rather than too few. Only when a quota rejects a put do the deletes go first, to free its space.
 * Each change is guarded by the mod_revision that the plan saw. Puts and deletes share transactions,
 * so a plan that fits into one is atomic.
 *
 * apply_remaining() reads the parts of the plan into batches, and apply_batch() sends each batch as one or more
 * transactions. send_next_txn() handles the result:
 *
 *   succeeded             advance
 *   a guard failed        read the keys; skip deletes of absent keys and newly leased keys, and retry; else fail
 *   too large             halve the transaction, and retry
 *   over a quota          NEEDS_SPACE: continue with the deletes first, once
 *   any other error       fail; the outcome is unknown unless had_no_effect()
 *
 * A probe sends the same transactions with guards that always fail, so that the server checks permissions and sizes
 * without changing anything. */
#include "programs/etcdctl/import/import_priv.h"

#include "programs/common/outcome.h"
#include "programs/common/output/progress.h"

#include <inttypes.h>

/* A smaller put is not probed, because no usable --max-request-bytes rejects it. */
#define PROBE_BYTES_MIN 1024
#define IMPOSSIBLE_REVISION (-1) /* No key has this mod_revision. */

/* A result of send_next_txn(), in addition to the exit codes: the deletes must precede the remaining puts. */
#define NEEDS_SPACE (-1)

struct applier {
    struct import *import;
    struct guarded guarded;
    struct progress progress;
    struct import_batch batch;
    enum import_part parts[IMPORT_BATCH_KEYS]; /* of the batch's entries */
    /* For each entry of the batch: is_skipped if the key to delete no longer exists, or the key now has a lease;
     * is_leased in the second case. */
    bool is_skipped[IMPORT_BATCH_KEYS];
    bool is_leased[IMPORT_BATCH_KEYS];
    size_t skipped_count;
    bool is_probing;    /* Nothing is changed, and only the permissions are tested. */
    bool deletes_first; /* set after NEEDS_SPACE */
    bool is_over_quota; /* a quota has ended the import */
    struct import_counts applied;
    uint64_t done[IMPORT_PART_COUNT]; /* changes of the plan that are applied or skipped */
    size_t unknown_count;             /* changes in a transaction with an unknown outcome */
    const char *stopped_at;           /* the first key that is not known to be applied, or NULL */
    enum import_part stopped_part;
    const bool *is_interrupted; /* NULL while probing */
};

static uint64_t count_planned(const struct import *import)
{
    return import->planned.created + import->planned.updated + import->planned.deleted;
}

static uint64_t count_done(const struct applier *applier)
{
    return applier->done[IMPORT_SHRINK] + applier->done[IMPORT_GROW] + applier->done[IMPORT_DELETE];
}

/* Fails if the server would reject the largest put of the plan, usually for its size. */
static int probe_largest_put(struct import *import)
{
    const struct spool *puts = &import->plan[import->largest_put_part];
    struct spool_reader reader;
    struct spool_entry put;
    struct guarded guarded;
    struct errbuf why;
    struct ctl_rpc rpc;
    int code = CTL_OK;
    if (import->largest_put_bytes < PROBE_BYTES_MIN) {
        return CTL_OK;
    }
    guarded_init(&guarded, import->ctl);
    spool_reader_init(&reader, puts, import->largest_put_offset, spool_end(puts));
    if (spool_read(&reader, &put, &why) != ERR_OK) {
        code = import__spool_failed(import, &why);
    } else {
        /* The server checks the size of the request even though the guard always fails. A quota error is ignored here,
         * because other changes may free the space. */
        guarded_put(&guarded, put.key, put.value, IMPOSSIBLE_REVISION);
        if (!guarded_send(&guarded, &rpc) && !import__is_over_quota(&rpc)) {
            code = ctl__fail(import->ctl, CTL_ERROR, "%s:%" PRId64 ": cannot write key %s: %s%s",
                             import->name, import->largest_put_line,
                             import__show_key(import, put.key), rpc.error,
                             import__is_too_large(&rpc)
                                 ? ". Check --max-request-bytes on both the server and etcdctl"
                                 : "");
        }
    }
    spool_reader_fini(&reader);
    guarded_fini(&guarded);
    return code;
}

/* Compares an entry with its stored key after a failed guard. Marks it as skipped, or fails if the key was modified. */
static int check_conflict(void *ctx, const struct spool_entry *entry,
                          const Mvccpb__KeyValue *stored)
{
    struct applier *applier = ctx;
    size_t index = (size_t)(entry - applier->batch.entries);
    bool is_leased = stored != NULL && stored->lease != 0 && !applier->import->includes_leased;
    if (applier->is_skipped[index]) {
        return CTL_OK;
    }
    /* A change is skipped if the key to delete is already absent, or if the key has gained a lease since the plan, and
     * so belongs to the lease holder. */
    if (is_leased || (stored == NULL && applier->parts[index] == IMPORT_DELETE)) {
        applier->is_leased[index] = is_leased;
        applier->skipped_count++;
        applier->is_skipped[index] = true;
    } else if (entry->number != (stored == NULL ? 0 : stored->mod_revision)) {
        return ctl__fail(applier->import->ctl, CTL_ERROR,
                         "key %s was modified concurrently during the import",
                         import__show_key(applier->import, entry->key));
    }
    return CTL_OK;
}

/* Finds out why the guards of a transaction failed. Returns CTL_OK if a retry can succeed. */
static int resolve_conflict(struct applier *applier, size_t first, size_t count)
{
    size_t skipped_before = applier->skipped_count;
    int code = import__look_up(applier->import, applier->batch.entries + first, count,
                               check_conflict, applier);
    if (code == CTL_OK && applier->skipped_count == skipped_before) {
        return ctl__fail(applier->import->ctl, CTL_ERROR,
                         "the import stopped because another client concurrently created and "
                         "deleted one of its keys; run it again");
    }
    return code;
}

/* Returns true if a failed transaction certainly changed nothing. RESOURCE_EXHAUSTED alone does not
 * qualify: upstream etcd applies the write that fills its database and then returns that status. */
static bool had_no_effect(const struct ctl_rpc *rpc)
{
    return rpc->status == GRPC_INVALID_ARGUMENT || rpc->status == GRPC_PERMISSION_DENIED ||
           rpc->status == GRPC_UNAUTHENTICATED || import__is_too_large(rpc) ||
           import__is_over_quota(rpc) || rpc->type == STATUS_LIMIT_EXCEEDED;
}

/* Builds the transaction for a part of the batch, and returns what it would change. */
static struct import_counts build_txn(struct applier *applier, size_t first, size_t count)
{
    struct import_counts changes = {0};
    guarded_reset(&applier->guarded);
    for (size_t i = first; i < first + count; i++) {
        const struct spool_entry *entry = &applier->batch.entries[i];
        if (applier->is_skipped[i]) {
            continue;
        }
        if (applier->is_probing) {
            /* A delete needs the same permission as a put, but has no value and is not subject to quotas. */
            guarded_delete(&applier->guarded, entry->key, IMPOSSIBLE_REVISION);
        } else if (applier->parts[i] != IMPORT_DELETE) {
            guarded_put(&applier->guarded, entry->key, entry->value, entry->number);
            changes.created += entry->number == 0;
            changes.updated += entry->number != 0;
        } else {
            guarded_delete(&applier->guarded, entry->key, entry->number);
            changes.deleted++;
        }
    }
    return changes;
}

/* Sends one transaction for *txn_size entries from *first on. It advances *first if they were applied, and reduces
 * *txn_size if the server needs a smaller transaction. CTL_OK without advancing means retry. */
static int send_next_txn(struct applier *applier, size_t *first, size_t *txn_size)
{
    struct import *import = applier->import;
    struct import_counts changes = build_txn(applier, *first, *txn_size);
    struct ctl_rpc rpc;
    bool has_response = guarded_send(&applier->guarded, &rpc);
    if (has_response && applier->is_probing) {
        *first += *txn_size;
        return CTL_OK;
    }
    if (has_response && ((const Etcdserverpb__TxnResponse *)rpc.reply)->succeeded) {
        if (applier->guarded.count > 0) {
            outcome_begin_changes(import->ctl);
        }
        applier->applied.created += changes.created;
        applier->applied.updated += changes.updated;
        applier->applied.deleted += changes.deleted;
        for (size_t i = 0; i < *txn_size; i++) {
            import->skipped_leased += applier->is_leased[*first];
            applier->done[applier->parts[(*first)++]]++;
        }
        progress_show(&applier->progress, count_done(applier), count_planned(import));
        return CTL_OK;
    }
    progress_end(&applier->progress);
    if (has_response) {
        return resolve_conflict(applier, *first, *txn_size);
    }
    size_t smaller = import__retry_count(import, &rpc, *txn_size);
    if (smaller > 0) {
        *txn_size = smaller;
        return CTL_OK;
    }
    /* Over a quota, let the deletes go first if that may help. It cannot if this transaction was all that is left,
     * because its own deletes were counted and did not suffice. */
    if (import__is_over_quota(&rpc) && !applier->deletes_first && import->planned.deleted > 0 &&
        count_done(applier) + *txn_size < count_planned(import)) {
        return NEEDS_SPACE;
    }
    applier->is_over_quota = import__is_over_quota(&rpc);
    if (!applier->is_probing && !had_no_effect(&rpc)) {
        applier->unknown_count = *txn_size;
        outcome_begin_changes(import->ctl);
    }
    return ctl__fail_text(import->ctl, CTL_ERROR, slice_str(rpc.error));
}

static int apply_batch(struct applier *applier)
{
    struct import *import = applier->import;
    struct import_batch *batch = &applier->batch;
    size_t first = 0;
    size_t txn_size = import->txn_keys_max;
    int code = CTL_OK;
    while (code == CTL_OK && first < batch->count) {
        txn_size = MIN(txn_size, batch->count - first);
        if (!applier->is_probing && *applier->is_interrupted) {
            progress_end(&applier->progress);
            code = ctl__fail(import->ctl, CTL_INTERRUPTED, "the import was interrupted");
        } else {
            code = send_next_txn(applier, &first, &txn_size);
        }
    }
    if (code != CTL_OK && code != NEEDS_SPACE) {
        applier->stopped_at = import__show_key(import, batch->entries[first].key);
        applier->stopped_part = applier->parts[first];
    }
    import__batch_reset(batch);
    memset(applier->is_leased, 0, sizeof(applier->is_leased));
    memset(applier->is_skipped, 0, sizeof(applier->is_skipped));
    return code;
}

/* Adds what is left of a part of the plan to the batch, and applies the batch whenever it is full. */
static int apply_plan_part(struct applier *applier, enum import_part part)
{
    const struct spool *spool = &applier->import->plan[part];
    uint64_t already_done = applier->done[part];
    struct spool_reader reader;
    struct spool_entry entry;
    struct errbuf why;
    enum err err = ERR_OK;
    int code = CTL_OK;
    spool_reader_init(&reader, spool, 0, spool_end(spool));
    while (code == CTL_OK && (err = spool_read(&reader, &entry, &why)) == ERR_OK) {
        if (already_done > 0) {
            already_done--;
            continue;
        }
        code = import__batch_fits(&applier->batch, &entry) ? CTL_OK : apply_batch(applier);
        if (code == CTL_OK) {
            applier->parts[applier->batch.count] = part;
            import__batch_add(&applier->batch, &entry);
        }
    }
    spool_reader_fini(&reader);
    return code == CTL_OK && err != ERR_EOF ? import__spool_failed(applier->import, &why) : code;
}

static int apply_remaining(struct applier *applier)
{
    bool deletes_first = applier->deletes_first;
    guarded_init(&applier->guarded, applier->import->ctl);
    arena_init(&applier->batch.arena);
    int code = apply_plan_part(applier, IMPORT_SHRINK);
    code = code == CTL_OK ? apply_plan_part(applier, deletes_first ? IMPORT_DELETE : IMPORT_GROW)
                          : code;
    code = code == CTL_OK ? apply_plan_part(applier, deletes_first ? IMPORT_GROW : IMPORT_DELETE)
                          : code;
    code = code == CTL_OK ? apply_batch(applier) : code;
    progress_end(&applier->progress);
    arena_fini(&applier->batch.arena);
    guarded_fini(&applier->guarded);
    return code;
}

int import__test_writes(struct import *import)
{
    struct applier applier = {
        .import = import, .progress = {.ctl = import->ctl}, .is_probing = true};
    int code = import->has_all_permissions ? CTL_OK : apply_remaining(&applier);
    return code == CTL_OK ? probe_largest_put(import) : code;
}

static void report_failure(const struct applier *applier)
{
    struct ctl *ctl = applier->import->ctl;
    uint64_t total = count_planned(applier->import);
    uint64_t not_applied = total - count_done(applier) - applier->unknown_count;
    outcome_count(ctl, "unknown", applier->unknown_count);
    outcome_count(ctl, "not_applied", not_applied);
    buf_printf(&ctl->err,
               "Applied: %" PRIu64 " created, %" PRIu64 " updated, %" PRIu64 " deleted.\n",
               applier->applied.created, applier->applied.updated, applier->applied.deleted);
    if (applier->unknown_count > 0) {
        buf_printf(&ctl->err, "Outcome unknown: %zu of %" PRIu64 " changes, in one transaction.\n",
                   applier->unknown_count, total);
    }
    buf_printf(&ctl->err, "Not applied: %" PRIu64 " of %" PRIu64 " changes.\n", not_applied, total);
    if (applier->stopped_at != NULL) {
        buf_printf(&ctl->err, "The import stopped at the %s of key %s. ",
                   applier->stopped_part == IMPORT_DELETE ? "deletion" : "put",
                   applier->stopped_at);
    }
    buf_append_str(&ctl->err, applier->is_over_quota
                                  ? "The rest needs a larger quota, or free space in its prefix.\n"
                                  : "Run the command again to apply the rest.\n");
}

int import__apply(struct import *import, struct import_counts *out)
{
    struct ctl *ctl = import->ctl;
    struct applier applier = {.import = import,
                              .progress = {.ctl = ctl, .unit = "keys"},
                              .is_interrupted = ctl__catch_interrupt(ctl)};
    int code = apply_remaining(&applier);
    if (code == NEEDS_SPACE) {
        applier.deletes_first = true;
        code = apply_remaining(&applier);
    }
    if (code != CTL_OK) {
        report_failure(&applier);
    }
    *out = applier.applied;
    return code;
}
