/* Applies the plan of an import: all puts in key order, then all deletes in key order. Each change is
 * guarded by the mod_revision that the plan saw. Puts and deletes share transactions, so a plan that
 * fits into one is atomic. */
#include "programs/etcdctl/import/import_priv.h"

#include "programs/common/output/progress.h"

#include <inttypes.h>

/* A smaller put is not probed, because no usable --max-request-bytes rejects it. */
#define PROBE_BYTES_MIN 1024
#define NO_REVISION (-1) /* No key has this mod_revision. */

struct applier {
    struct import *import;
    struct guarded guarded;
    struct progress progress;
    struct import_batch batch;
    size_t put_count;                    /* the batch's puts, which precede its deletes */
    bool is_obsolete[IMPORT_BATCH_KEYS]; /* the key to delete is already gone */
    size_t obsolete_count;
    struct import_counts applied;
    uint64_t done;          /* changes of the plan that are applied or obsolete */
    size_t unknown_count;   /* changes in a transaction with an unknown outcome */
    const char *stopped_at; /* the first key that is not known to be applied, or NULL */
    const bool *is_interrupted;
};

int import__probe(struct import *import)
{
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
    spool_reader_init(&reader, &import->puts, import->largest_put_offset, spool_end(&import->puts));
    if (spool_read(&reader, &put, &why) != ERR_OK) {
        code = import__spool_failed(import, &why);
    } else {
        /* The server checks the size of the request even though the guard always fails. */
        guarded_put(&guarded, put.key, put.value, NO_REVISION);
        if (!guarded_send(&guarded, &rpc)) {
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

static int check_conflict(void *ctx, const struct spool_entry *entry,
                          const Mvccpb__KeyValue *stored)
{
    struct applier *applier = ctx;
    size_t index = (size_t)(entry - applier->batch.entries);
    if (stored == NULL && index >= applier->put_count) {
        /* Leases expire during a long import, and the key's absence is what the plan wants. */
        applier->obsolete_count += !applier->is_obsolete[index];
        applier->is_obsolete[index] = true;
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
    size_t obsolete_before = applier->obsolete_count;
    int code = import__look_up(applier->import, applier->batch.entries + first, count,
                               check_conflict, applier);
    if (code == CTL_OK && applier->obsolete_count == obsolete_before) {
        return ctl__fail(applier->import->ctl, CTL_ERROR,
                         "the import stopped because another client concurrently created and "
                         "deleted one of its keys; run it again");
    }
    return code;
}

/* Returns true if a failed transaction certainly changed nothing. RESOURCE_EXHAUSTED does not
 * qualify: upstream etcd applies the write that exceeds its quota and then returns that status. */
static bool is_rejected(const struct ctl_rpc *rpc)
{
    return rpc->status == GRPC_INVALID_ARGUMENT || rpc->status == GRPC_PERMISSION_DENIED ||
           rpc->status == GRPC_UNAUTHENTICATED || import__is_too_large(rpc);
}

/* Builds the transaction for a part of the batch, and returns what it would change. */
static struct import_counts build_txn(struct applier *applier, size_t first, size_t count)
{
    struct import_counts changes = {0};
    guarded_reset(&applier->guarded);
    for (size_t i = first; i < first + count; i++) {
        const struct spool_entry *entry = &applier->batch.entries[i];
        if (i < applier->put_count) {
            guarded_put(&applier->guarded, entry->key, entry->value, entry->number);
            changes.created += entry->number == 0;
            changes.updated += entry->number != 0;
        } else if (!applier->is_obsolete[i]) {
            guarded_delete(&applier->guarded, entry->key, entry->number);
            changes.deleted++;
        }
    }
    return changes;
}

/* Sends one transaction for *step entries from *first on. It advances *first if they were applied,
 * and reduces *step if the server needs a smaller transaction. */
static int apply_part(struct applier *applier, size_t *first, size_t *step)
{
    struct import *import = applier->import;
    struct import_counts changes = build_txn(applier, *first, *step);
    struct ctl_rpc rpc;
    bool is_sent = guarded_send(&applier->guarded, &rpc);
    if (is_sent && ((const Etcdserverpb__TxnResponse *)rpc.reply)->succeeded) {
        applier->applied.created += changes.created;
        applier->applied.updated += changes.updated;
        applier->applied.deleted += changes.deleted;
        applier->done += *step;
        *first += *step;
        progress_show(&applier->progress, applier->done,
                      import->puts.count + import->deletes.count);
        return CTL_OK;
    }
    progress_end(&applier->progress);
    if (is_sent) {
        return resolve_conflict(applier, *first, *step);
    }
    size_t smaller = import__retry_count(import, &rpc, *step);
    if (smaller == 0) {
        applier->unknown_count = is_rejected(&rpc) ? 0 : *step;
        return ctl__fail_text(import->ctl, CTL_ERROR, slice_str(rpc.error));
    }
    *step = smaller;
    return CTL_OK;
}

static int apply_batch(struct applier *applier)
{
    struct import *import = applier->import;
    struct import_batch *batch = &applier->batch;
    size_t first = 0;
    size_t step = import->txn_keys_max;
    int code = CTL_OK;
    while (code == CTL_OK && first < batch->count) {
        step = step < batch->count - first ? step : batch->count - first;
        if (*applier->is_interrupted) {
            progress_end(&applier->progress);
            code = ctl__fail(import->ctl, CTL_INTERRUPTED, "the import was interrupted");
        } else {
            code = apply_part(applier, &first, &step);
        }
    }
    if (code != CTL_OK) {
        applier->stopped_at = import__show_key(import, batch->entries[first].key);
    }
    import__batch_reset(batch);
    applier->put_count = 0;
    memset(applier->is_obsolete, 0, sizeof(applier->is_obsolete));
    return code;
}

/* Adds a spool's entries to the batch, and applies the batch whenever it is full. */
static int apply_spool(struct applier *applier, const struct spool *spool)
{
    struct spool_reader reader;
    struct spool_entry entry;
    struct errbuf why;
    enum err err = ERR_OK;
    int code = CTL_OK;
    spool_reader_init(&reader, spool, 0, spool_end(spool));
    while (code == CTL_OK && (err = spool_read(&reader, &entry, &why)) == ERR_OK) {
        if (!import__batch_fits(&applier->batch, &entry)) {
            code = apply_batch(applier);
        }
        import__batch_add(&applier->batch, &entry);
        applier->put_count += spool == &applier->import->puts;
    }
    spool_reader_fini(&reader);
    return code == CTL_OK && err != ERR_EOF ? import__spool_failed(applier->import, &why) : code;
}

static void report_failure(const struct applier *applier)
{
    const struct import *import = applier->import;
    struct buf *err = &import->ctl->err;
    uint64_t total = import->puts.count + import->deletes.count;
    buf_printf(err, "Applied: %" PRIu64 " created, %" PRIu64 " updated, %" PRIu64 " deleted.\n",
               applier->applied.created, applier->applied.updated, applier->applied.deleted);
    if (applier->unknown_count > 0) {
        buf_printf(err, "Outcome unknown: %zu of %" PRIu64 " changes, in one transaction.\n",
                   applier->unknown_count, total);
    }
    buf_printf(err, "Not applied: %" PRIu64 " of %" PRIu64 " changes.\n",
               total - applier->done - applier->unknown_count, total);
    if (applier->stopped_at != NULL) {
        buf_printf(err, "The import stopped at the %s of key %s. ",
                   applier->done < import->puts.count ? "put" : "deletion", applier->stopped_at);
    }
    buf_append_str(err, "Run the command again to apply the rest.\n");
}

int import__apply(struct import *import, struct import_counts *out)
{
    struct ctl *ctl = import->ctl;
    struct applier applier = {.import = import,
                              .progress = {.ctl = ctl, .unit = "keys"},
                              .is_interrupted = ctl__catch_interrupt(ctl)};
    guarded_init(&applier.guarded, ctl);
    arena_init(&applier.batch.arena);
    int code = apply_spool(&applier, &import->puts);
    code = code == CTL_OK ? apply_spool(&applier, &import->deletes) : code;
    code = code == CTL_OK ? apply_batch(&applier) : code;
    progress_end(&applier.progress);
    if (code != CTL_OK) {
        report_failure(&applier);
    }
    *out = applier.applied;
    arena_fini(&applier.batch.arena);
    guarded_fini(&applier.guarded);
    return code;
}
