/* Computes the changes that an import needs, in one pass over the sorted input. The keys under the
 * --prune prefix are listed in the same order, so a stored key that the pass skips is not in the
 * input. */
#include "programs/etcdctl/import/import_priv.h"

#include "codec/proto/pb.h"
#include "programs/common/output/diff.h"
#include "programs/common/output/readable.h"
#include "programs/common/pager.h"
#include "programs/etcdctl/rules.h"

#include <inttypes.h>

#define DUPLICATES_SHOWN_MAX 10 /* Further duplicate keys are only counted. */

struct planner {
    struct import *import;
    struct import_batch batch;
    struct pager pager;
    const Etcdserverpb__RangeResponse *page; /* NULL: there is nothing (more) to prune */
    size_t page_at;
    /* The newest entry waits here until the next one shows that no duplicate replaces it. */
    struct buf held_key;
    struct buf held_value;
    int64_t held_line;
    uint64_t duplicates;
};

static void print_change(struct ctl *ctl, char mark, struct slice key)
{
    buf_printf(&ctl->out, "%c ", mark);
    readable_line(key, SIZE_MAX, &ctl->out);
    buf_append_byte(&ctl->out, '\n');
}

static int plan_put(void *ctx, const struct spool_entry *entry, const Mvccpb__KeyValue *stored)
{
    struct import *import = ctx;
    if (stored != NULL && slice_eq(pb_bytes(stored->value), entry->value)) {
        import->unchanged++;
        return CTL_OK;
    }
    import->planned.created += stored == NULL;
    import->planned.updated += stored != NULL;
    if (import->is_dry) {
        print_change(import->ctl, stored == NULL ? '+' : '~', entry->key);
        if (stored != NULL) {
            diff_values(entry->key, pb_bytes(stored->value), entry->value,
                        (struct diff_options){.context = DIFF_CONTEXT_DEFAULT}, &import->ctl->out);
        }
        ctl__flush(import->ctl);
        return CTL_OK;
    }
    size_t bytes = 2 * entry->key.len + entry->value.len; /* The guard repeats the key. */
    if (bytes > import->largest_put_bytes) {
        import->largest_put_bytes = bytes;
        import->largest_put_offset = spool_end(&import->puts);
        import->largest_put_line = entry->number;
    }
    struct spool_entry put = *entry;
    struct errbuf why;
    put.number = stored == NULL ? 0 : stored->mod_revision;
    return spool_append(&import->puts, &put, &why) == ERR_OK ? CTL_OK
                                                             : import__spool_failed(import, &why);
}

static int plan_batch(struct planner *planner)
{
    struct import_batch *batch = &planner->batch;
    int code =
        import__look_up(planner->import, batch->entries, batch->count, plan_put, planner->import);
    import__batch_reset(batch);
    return code;
}

/* Plans the deletion of the stored keys that sort before `kept`, and skips `kept` itself. With NULL
 * it plans the deletion of all remaining keys. */
static int plan_deletes(struct planner *planner, const struct slice *kept)
{
    struct import *import = planner->import;
    int code = CTL_OK;
    while (code == CTL_OK && planner->page != NULL) {
        if (planner->page_at == planner->page->n_kvs) {
            code = pager_next(&planner->pager, &planner->page);
            planner->page_at = 0;
            continue;
        }
        const Mvccpb__KeyValue *kv = planner->page->kvs[planner->page_at];
        struct spool_entry entry = {.key = pb_bytes(kv->key), .number = kv->mod_revision};
        struct errbuf why;
        int order = kept == NULL ? -1 : slice_cmp(entry.key, *kept);
        if (order > 0) {
            break;
        }
        planner->page_at++;
        if (order < 0 && !ctl__skips_rule(import->ctl, entry.key, &import->has_skipped_rule) &&
            spool_append(&import->deletes, &entry, &why) != ERR_OK) {
            code = import__spool_failed(import, &why);
        }
    }
    return code;
}

static int plan_held_entry(struct planner *planner)
{
    struct spool_entry entry = {.key = buf_slice(&planner->held_key),
                                .value = buf_slice(&planner->held_value),
                                .number = planner->held_line};
    if (entry.key.len == 0) {
        return CTL_OK;
    }
    int code = plan_deletes(planner, &entry.key);
    if (code == CTL_OK && !import__batch_fits(&planner->batch, &entry)) {
        code = plan_batch(planner);
    }
    if (code == CTL_OK) {
        import__batch_add(&planner->batch, &entry);
    }
    return code;
}

static int take_entry(struct planner *planner, const struct spool_entry *entry)
{
    struct import *import = planner->import;
    int code = CTL_OK;
    if (!slice_eq(entry->key, buf_slice(&planner->held_key))) {
        code = plan_held_entry(planner);
    } else if (++planner->duplicates <= DUPLICATES_SHOWN_MAX) {
        buf_printf(&import->ctl->err,
                   "Warning: %s:%" PRId64 ": key %s is also on line %" PRId64
                   "; the later value is used\n",
                   import->name, entry->number, import__show_key(import, entry->key),
                   planner->held_line);
    }
    buf_reset(&planner->held_key);
    buf_append_slice(&planner->held_key, entry->key);
    buf_reset(&planner->held_value);
    buf_append_slice(&planner->held_value, entry->value);
    planner->held_line = entry->number;
    return code;
}

static int plan_all(struct planner *planner)
{
    struct import *import = planner->import;
    struct spool_entry entry;
    struct errbuf why;
    enum err err = ERR_OK;
    int code = import->prunes ? pager_next(&planner->pager, &planner->page) : CTL_OK;
    while (code == CTL_OK && (err = sorter_next(import->input, &entry, &why)) == ERR_OK) {
        code = take_entry(planner, &entry);
    }
    if (code == CTL_OK && err != ERR_EOF) {
        code = import__spool_failed(import, &why);
    }
    if (planner->duplicates > DUPLICATES_SHOWN_MAX) {
        buf_printf(&import->ctl->err, "Warning: %s has %" PRIu64 " more duplicate keys\n",
                   import->name, planner->duplicates - DUPLICATES_SHOWN_MAX);
    }
    code = code == CTL_OK ? plan_held_entry(planner) : code;
    code = code == CTL_OK ? plan_batch(planner) : code;
    return code == CTL_OK ? plan_deletes(planner, NULL) : code;
}

static int print_deletes(struct import *import)
{
    struct spool_reader reader;
    struct spool_entry entry;
    struct errbuf why;
    enum err err;
    spool_reader_init(&reader, &import->deletes, 0, spool_end(&import->deletes));
    while ((err = spool_read(&reader, &entry, &why)) == ERR_OK) {
        print_change(import->ctl, '-', entry.key);
        ctl__flush(import->ctl);
    }
    spool_reader_fini(&reader);
    return err == ERR_EOF ? CTL_OK : import__spool_failed(import, &why);
}

int import__plan(struct import *import)
{
    struct planner planner = {.import = import};
    arena_init(&planner.batch.arena);
    pager_init(&planner.pager, import->ctl, import->prefix, 0);
    planner.pager.range.keys_only = true;
    int code = plan_all(&planner);
    import->planned.deleted = import->deletes.count;
    pager_fini(&planner.pager);
    arena_fini(&planner.batch.arena);
    buf_fini(&planner.held_key);
    buf_fini(&planner.held_value);
    return code == CTL_OK && import->is_dry ? print_deletes(import) : code;
}
