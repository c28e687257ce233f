/* Computes the changes that an import needs, in one pass over the sorted input.
 *
 *   1. take_entry() holds back each input entry, so that the last of several with the same key wins.
 *   2. When pruning, the stored keys are listed in the same order. queue_deletes_before() queues those that
 *      the input has passed over.
 *   3. Input entries and keys to prune wait in a queue. When it is full, its keys are read from the cluster, and
 *      decide_put() or decide_delete() chooses for each whether it goes into the plan. Keys to prune are read again
 *      because a listing without values has neither their sizes nor, from upstream etcd 3.7, their leases. */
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
    struct plan
        queue; /* A put's origin is the number of its entry, and its guard the exported revision. */
    struct pager pager;
    const Etcdserverpb__RangeResponse *page; /* NULL: there is nothing (more) to prune */
    size_t page_index;
    /* The newest entry waits here until the next one shows that no duplicate replaces it. */
    struct buf held_key;
    struct buf held_value;
    int64_t held_number; /* its line and lease bit: see IMPORT_LEASED */
    uint64_t duplicates;
};

static void print_change(struct import *import, const struct plan_change *change)
{
    struct ctl *ctl = import->ctl;
    if (outcome_is_json(ctl)) {
        struct json_writer json = json_continue_array(&import->changes_json, JSON_ESCAPE_GO,
                                                      import->changes_json.len > 0);
        json_open_object(&json, nullptr);
        json_put_str(&json, "action", plan_action_name(change->action));
        readable_member(&json, "key", change->key);
        json_close(&json);
    } else {
        buf_printf(&ctl->out, "%c ", plan_action_mark(change->action));
        readable_line(change->key, SIZE_MAX, &ctl->out);
        buf_append_byte(&ctl->out, '\n');
    }
}

/* Returns false if the value is unchanged, the key has a lease, or --if-unchanged finds a conflict. Otherwise makes
 * the queued change a guarded put. `stored` is the key in the cluster, or NULL. */
static bool decide_put(struct import *import, struct plan_change *change,
                       const struct kv_row *stored)
{
    if (stored != NULL && slice_eq(stored->value, change->value)) {
        import->unchanged++;
        return false;
    }
    bool is_leased =
        (change->origin & IMPORT_LEASED) != 0 || (stored != NULL && stored->lease != 0);
    if (is_leased && !import->includes_leased) {
        import->skipped_leased++;
        return false;
    }
    if (!import__check_put(import, change->key, change->guard, stored)) {
        return false;
    }
    int64_t line = change->origin / 2;
    int64_t last_revision = applier_outcome(import->applier)->revision + 1 +
                            (int64_t)(import->input_count / PLAN_TXN_KEYS_MAX);
    *change = plan_put(change->key, change->value, 0, stored, last_revision);
    change->origin = line;
    if (import->is_dry_run) {
        print_change(import, change);
        if (stored != NULL && !outcome_is_json(import->ctl)) {
            diff_values(change->key, stored->value, change->value,
                        (struct diff_options){.context = DIFF_CONTEXT_DEFAULT}, &import->ctl->out);
        }
        ctl__flush(import->ctl);
    }
    return true;
}

static bool decide_delete(struct import *import, struct plan_change *change,
                          const struct kv_row *stored)
{
    if (stored == NULL) {
        return false;
    }
    if (stored->lease != 0 && !import->includes_leased) {
        import->skipped_leased++;
        return false;
    }
    *change = plan_delete(stored);
    return import__check_delete(import, stored);
}

static const char *plan_queued(void *ctx, struct plan_change *queued, const struct kv_row *stored)
{
    struct import *import = ctx;
    struct plan_change change = *queued;
    if (import->plan_error == ERR_OK &&
        (change.action == PLAN_DELETE ? decide_delete : decide_put)(import, &change, stored)) {
        import->plan_error = plan_add(&import->plan, &change, &import->why);
    }
    return NULL;
}

static int flush_queue(struct planner *planner)
{
    struct import *import = planner->import;
    int code = import__look_up(import, &planner->queue, plan_queued);
    plan_fini(&planner->queue);
    plan_init(&planner->queue, &import->spool_options);
    return code == CTL_OK && import->plan_error != ERR_OK
               ? import__spool_failed(import, &import->why)
               : code;
}

/* Flushes at half of the memory limit, so that the queue needs a temporary file only for a huge value. */
static int enqueue(struct planner *planner, const struct plan_change *change)
{
    struct errbuf why;
    if (plan_add(&planner->queue, change, &why) != ERR_OK) {
        return import__spool_failed(planner->import, &why);
    }
    bool is_full = spool_end(&planner->queue.spool) > planner->import->spool_options.memory_max / 2;
    return is_full ? flush_queue(planner) : CTL_OK;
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
        struct plan_change entry = {.key = pb_bytes(kv->key), .action = PLAN_DELETE};
        int order = input_key == NULL ? -1 : slice_cmp(entry.key, *input_key);
        if (order > 0) {
            break;
        }
        planner->page_index++;
        if (order < 0 && !ctl__skips_rule(import->ctl, entry.key, &import->has_skipped_rule)) {
            code = enqueue(planner, &entry);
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
    int64_t exported = import__detach_revision(planner->import, &entry);
    const struct plan_change put = {
        .key = entry.key, .value = entry.value, .guard = exported, .origin = entry.number};
    int code = queue_deletes_before(planner, &entry.key);
    return code == CTL_OK ? enqueue(planner, &put) : code;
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
    code = code == CTL_OK ? queue_deletes_before(planner, NULL) : code;
    return code == CTL_OK ? flush_queue(planner) : code;
}

static bool print_delete(void *ctx, const struct plan_change *change)
{
    struct import *import = ctx;
    if (change->action == PLAN_DELETE) {
        print_change(import, change);
        ctl__flush(import->ctl);
    }
    return true;
}

int import__plan(struct import *import)
{
    struct planner planner = {.import = import};
    struct errbuf why;
    plan_init(&planner.queue, &import->spool_options);
    pager_init(&planner.pager, import->ctl, import->prefix, 0);
    planner.pager.range.keys_only = true;
    int code = plan_all(&planner);
    pager_fini(&planner.pager);
    plan_fini(&planner.queue);
    buf_fini(&planner.held_key);
    buf_fini(&planner.held_value);
    if (code == CTL_OK && import->is_dry_run &&
        plan_visit(&import->plan, print_delete, import, &why) != ERR_OK) {
        return import__spool_failed(import, &why);
    }
    return code;
}
