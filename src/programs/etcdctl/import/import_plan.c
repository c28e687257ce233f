/* Computes the changes that an import needs, in one pass over the sorted input.
 *
 *   1. take_entry() holds back each input entry, so that the last of several with the same key wins.
 *   2. When pruning, the stored keys are listed in the same order. queue_deletes_before() queues those that
 *      the input has passed over.
 *   3. Input entries and keys to prune wait in two batches. A full batch is looked up in the cluster, and
 *      plan_put() or plan_delete() then decides for each key whether it goes into the plan. */
#include "programs/etcdctl/import/import_priv.h"

#include "base/text/json_writer.h"
#include "codec/proto/pb.h"
#include "programs/common/outcome.h"
#include "programs/common/output/diff.h"
#include "programs/common/output/readable.h"
#include "programs/common/pager.h"
#include "programs/etcdctl/rules.h"

#include <inttypes.h>

#define DUPLICATES_SHOWN_MAX 10 /* Further duplicate keys are only counted. */

struct planner {
    struct import *import;
    struct import_batch batch;
    /* Keys that the input lacks. They are read again, because a listing without values has neither
     * their sizes nor, from upstream etcd 3.7, their leases. */
    struct import_batch prune_batch;
    struct pager pager;
    const Etcdserverpb__RangeResponse *page; /* NULL: there is nothing (more) to prune */
    size_t page_index;
    /* The newest entry waits here until the next one shows that no duplicate replaces it. */
    struct buf held_key;
    struct buf held_value;
    int64_t held_number; /* its line and lease bit: see IMPORT_LEASED */
    uint64_t duplicates;
};

static void print_change(struct import *import, char mark, const char *action, struct slice key)
{
    struct ctl *ctl = import->ctl;
    if (outcome_is_json(ctl)) {
        struct json_writer json = json_continue_array(&import->changes_json, JSON_ESCAPE_GO,
                                                      import->changes_json.len > 0);
        json_open_object(&json, nullptr);
        json_put_str(&json, "action", action);
        readable_member(&json, "key", key);
        json_close(&json);
    } else {
        buf_printf(&ctl->out, "%c ", mark);
        readable_line(key, SIZE_MAX, &ctl->out);
        buf_append_byte(&ctl->out, '\n');
    }
}

/* Appends a change to the plan, with the stored mod_revision as its guard, and adds it to the quota forecast. A dry
 * run stores only the deletes, which it prints at the end. */
static int add_change(struct import *import, enum import_part part, const struct spool_entry *entry,
                      const Mvccpb__KeyValue *stored)
{
    struct spool_entry change = *entry;
    struct errbuf why;
    change.number = stored == NULL ? 0 : stored->mod_revision;
    import__forecast_change(import, part, entry, stored);
    if (import->is_dry_run && part != IMPORT_DELETE) {
        return CTL_OK;
    }
    return spool_append(&import->plan[part], &change, &why) == ERR_OK
               ? CTL_OK
               : import__spool_failed(import, &why);
}

/* Plans the put of an input entry, unless the value is unchanged, the key has a lease, or --if-unchanged finds a
 * conflict. `stored` is the key in the cluster, or NULL. */
static int plan_put(void *ctx, const struct spool_entry *sorted, const Mvccpb__KeyValue *stored)
{
    struct import *import = ctx;
    struct spool_entry record = *sorted;
    const struct spool_entry *entry = &record;
    int64_t exported_revision = import__detach_revision(import, &record);
    if (stored != NULL && slice_eq(pb_bytes(stored->value), entry->value)) {
        import->unchanged++;
        return CTL_OK;
    }
    bool is_leased = (entry->number & IMPORT_LEASED) != 0 || (stored != NULL && stored->lease != 0);
    if (is_leased && !import->includes_leased) {
        import->skipped_leased++;
        return CTL_OK;
    }
    if (!import__check_put(import, entry->key, exported_revision, stored)) {
        return CTL_OK;
    }
    import->planned.created += stored == NULL;
    import->planned.updated += stored != NULL;
    enum import_part part =
        stored != NULL && entry->value.len <= stored->value.len ? IMPORT_SHRINK : IMPORT_GROW;
    size_t bytes = 2 * entry->key.len + entry->value.len; /* The guard repeats the key. */
    if (import->is_dry_run) {
        print_change(import, stored == NULL ? '+' : '~', stored == NULL ? "create" : "update",
                     entry->key);
        if (stored != NULL && !outcome_is_json(import->ctl)) {
            diff_values(entry->key, pb_bytes(stored->value), entry->value,
                        (struct diff_options){.context = DIFF_CONTEXT_DEFAULT}, &import->ctl->out);
        }
        ctl__flush(import->ctl);
    } else if (bytes > import->largest_put_bytes) {
        import->largest_put_bytes = bytes;
        import->largest_put_part = part;
        import->largest_put_offset = spool_end(&import->plan[part]);
        import->largest_put_line = entry->number / 2;
    }
    return add_change(import, part, entry, stored);
}

static int plan_delete(void *ctx, const struct spool_entry *entry, const Mvccpb__KeyValue *stored)
{
    struct import *import = ctx;
    if (stored == NULL) {
        return CTL_OK;
    }
    if (stored->lease != 0 && !import->includes_leased) {
        import->skipped_leased++;
        return CTL_OK;
    }
    if (!import__check_delete(import, stored)) {
        return CTL_OK;
    }
    import->planned.deleted++;
    return add_change(import, IMPORT_DELETE, entry, stored);
}

static int look_up_and_plan(struct import *import, struct import_batch *batch,
                            import_visit_fn *visit)
{
    int code = import__look_up(import, batch->entries, batch->count, visit, import);
    import__batch_reset(batch);
    return code;
}

/* Adds an entry to a batch, which is planned first if it is full. */
static int enqueue(struct import *import, struct import_batch *batch, import_visit_fn *visit,
                   const struct spool_entry *entry)
{
    int code = import__batch_fits(batch, entry) ? CTL_OK : look_up_and_plan(import, batch, visit);
    import__batch_add(batch, entry);
    return code;
}

/* Queues the stored keys that sort before `input_key` for deletion, and skips `input_key` itself. With NULL it
 * queues all remaining keys. */
static int queue_deletes_before(struct planner *planner, const struct slice *input_key)
{
    struct import *import = planner->import;
    int code = CTL_OK;
    while (code == CTL_OK && planner->page != NULL) {
        if (planner->page_index == planner->page->n_kvs) {
            code = pager_next(&planner->pager, &planner->page);
            planner->page_index = 0;
            continue;
        }
        const Mvccpb__KeyValue *kv = planner->page->kvs[planner->page_index];
        struct spool_entry entry = {.key = pb_bytes(kv->key)};
        int order = input_key == NULL ? -1 : slice_cmp(entry.key, *input_key);
        if (order > 0) {
            break;
        }
        planner->page_index++;
        if (order < 0 && !ctl__skips_rule(import->ctl, entry.key, &import->has_skipped_rule)) {
            code = enqueue(import, &planner->prune_batch, plan_delete, &entry);
        }
    }
    return code;
}

/* Queues the held entry, if there is one, and the keys to prune that precede it. */
static int queue_held_entry(struct planner *planner)
{
    struct spool_entry entry = {.key = buf_slice(&planner->held_key),
                                .value = buf_slice(&planner->held_value),
                                .number = planner->held_number};
    if (entry.key.len == 0) {
        return CTL_OK;
    }
    int code = queue_deletes_before(planner, &entry.key);
    return code == CTL_OK ? enqueue(planner->import, &planner->batch, plan_put, &entry) : code;
}

/* Makes `entry` the held entry. The previous one is queued, or dropped if it has the same key. */
static int take_entry(struct planner *planner, const struct spool_entry *entry)
{
    struct import *import = planner->import;
    int code = CTL_OK;
    if (!slice_eq(entry->key, buf_slice(&planner->held_key))) {
        code = queue_held_entry(planner);
    } else if (++planner->duplicates <= DUPLICATES_SHOWN_MAX) {
        outcome_note(import->ctl,
                     "%s:%" PRId64 ": key %s is also on line %" PRId64 "; the later value is used",
                     import->name, entry->number / 2, import__show_key(import, entry->key),
                     planner->held_number / 2);
    }
    buf_reset(&planner->held_key);
    buf_append_slice(&planner->held_key, entry->key);
    buf_reset(&planner->held_value);
    buf_append_slice(&planner->held_value, entry->value);
    planner->held_number = entry->number;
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
        outcome_note(import->ctl, "%s has %" PRIu64 " more duplicate keys", import->name,
                     planner->duplicates - DUPLICATES_SHOWN_MAX);
    }
    code = code == CTL_OK ? queue_held_entry(planner) : code;
    code = code == CTL_OK ? look_up_and_plan(import, &planner->batch, plan_put) : code;
    code = code == CTL_OK ? queue_deletes_before(planner, NULL) : code;
    return code == CTL_OK ? look_up_and_plan(import, &planner->prune_batch, plan_delete) : code;
}

static int print_deletes(struct import *import)
{
    struct spool_reader reader;
    struct spool_entry entry;
    struct errbuf why;
    enum err err;
    const struct spool *deletes = &import->plan[IMPORT_DELETE];
    spool_reader_init(&reader, deletes, 0, spool_end(deletes));
    while ((err = spool_read(&reader, &entry, &why)) == ERR_OK) {
        print_change(import, '-', "delete", entry.key);
        ctl__flush(import->ctl);
    }
    spool_reader_fini(&reader);
    return err == ERR_EOF ? CTL_OK : import__spool_failed(import, &why);
}

int import__plan(struct import *import)
{
    struct planner planner = {.import = import};
    arena_init(&planner.batch.arena);
    arena_init(&planner.prune_batch.arena);
    pager_init(&planner.pager, import->ctl, import->prefix, 0);
    planner.pager.range.keys_only = true;
    int code = plan_all(&planner);
    pager_fini(&planner.pager);
    arena_fini(&planner.batch.arena);
    arena_fini(&planner.prune_batch.arena);
    buf_fini(&planner.held_key);
    buf_fini(&planner.held_value);
    return code == CTL_OK && import->is_dry_run ? print_deletes(import) : code;
}
