/* The last step of planning refuses a result that exceeds a prefix quota, which would otherwise stop the writes halfway.
 *
 * Only etcd.c has quotas, and it shows them only to the role root. If they cannot be read, the plan stands, and the
 * server rejects the first transaction that does not fit.
 *
 * The server lists its quotas, which it calls rules, with their usage. For each one that overlaps the restored keys,
 * next_quota reads the rule's key, which holds the limit, and quota_step compares the limit with the usage after the
 * plan. */
#include "programs/undo/undo_priv.h"

#include "state/quota_forecast.h"

#include "etcdc.pb-c.h"

struct usage {
    struct slice key; /* of the rule */
    struct quota_usage used;
};

struct quota_planner {
    struct client_rpc *rpc;
    struct usage *usages;
    size_t count;
    size_t next; /* the index of the usage to check next */
};

static bool count_change(void *ctx, const struct undo_change *change)
{
    int64_t keys = (change->action == UNDO_CREATE) - (change->action == UNDO_DELETE);
    quota_forecast_add(ctx, change->key, (struct quota_usage){change->growth, keys},
                       change->growth > 0);
    return true;
}

/* Adds the plan's changes to the quota's usage. Returns false, after failing the undo, if they do not fit. */
static bool check_quota(struct undo *undo, const struct rule *rule, const struct usage *usage)
{
    struct quota_forecast forecast = {.rule = *rule, .used = usage->used};
    struct errbuf why;
    enum err err = undo_visit(undo, count_change, &forecast, &why);
    if (err != ERR_OK) {
        return undo__fail_spool(undo, err, &why);
    }
    bool is_atomic = undo->request.operation != UNDO_NAMESPACE &&
                     undo->plan.count <= BATCH_KEYS_MAX &&
                     spool_end(&undo->plan) <= BATCH_BYTES_MAX;
    return quota_forecast_check(&forecast, is_atomic, &why) == ERR_OK ||
           undo__fail(undo, "%s", why.text);
}

static bool quota_step(struct undo *undo);

/* Waits for the list of rules, and then starts reading the next quota's key. Ends planning after the last. */
static bool next_quota(struct undo *undo)
{
    const struct quota_planner *planner = undo->quotas;
    if (planner->rpc != NULL) {
        return false;
    }
    if (planner->next == planner->count) {
        return undo__finish(undo);
    }
    cursor_open(&undo->current, &undo->options.target,
                &(struct cursor_range){.key = planner->usages[planner->next].key});
    undo->step = quota_step;
    return true;
}

/* Checks the quota that was read, unless it is gone, invalid or not enforced. Returns true to continue. */
static bool quota_step(struct undo *undo)
{
    const struct kv_row *row = NULL;
    struct rule rule;
    struct errbuf why;
    if (cursor_peek(&undo->current, &row) == CURSOR_WAIT) {
        return false;
    }
    const struct usage *usage = &undo->quotas->usages[undo->quotas->next++];
    undo->step = next_quota;
    return row == NULL || rule_parse(row->key, row->value, row->lease, &rule, &why) != ERR_OK ||
           rule.is_report_only || check_quota(undo, &rule, usage);
}

/* Returns true if the key is that of a quota whose prefix overlaps the keys to restore. */
static bool is_overlapping_quota(const struct undo_request *request, struct slice rule_key)
{
    const struct slice quotas = SLICE(RULE_PREFIX "quota/");
    struct slice keys = request->operation == UNDO_NAMESPACE ? request->etcd_prefix : request->key;
    if (!slice_starts(rule_key, quotas)) {
        return false;
    }
    struct slice prefix = slice_skip(rule_key, quotas.len);
    return slice_starts(keys, prefix) || slice_starts(prefix, keys);
}

static void quotas_on_rules(void *ctx, const struct client_result *, void *reply)
{
    struct undo *undo = ctx;
    struct quota_planner *planner = undo->quotas;
    const Etcdcpb__RulesResponse *list = reply;
    size_t count = list == NULL ? 0 : list->n_rules;
    planner->rpc = NULL;
    planner->usages = arena_alloc(&undo->arena, count * sizeof(*planner->usages));
    for (size_t i = 0; i < count; i++) {
        struct slice key = pb_bytes(list->rules[i]->key);
        if (is_overlapping_quota(&undo->request, key)) {
            struct usage *usage = &planner->usages[planner->count++];
            usage->key = slice_of(arena_dup(&undo->arena, key.data, key.len), key.len);
            usage->used.bytes = (int64_t)list->rules[i]->used_bytes;
            usage->used.keys = (int64_t)list->rules[i]->used_keys;
        }
    }
    undo__resume(undo);
}

bool undo__plan_quotas(struct undo *undo)
{
    const struct undo_store *target = &undo->options.target;
    Etcdcpb__RulesRequest request = ETCDCPB__RULES_REQUEST__INIT;
    /* A plan without growth cannot exceed a quota, and a single change cannot stop halfway. */
    if (!undo->has_growth || undo->plan.count == 1) {
        return undo__finish(undo);
    }
    undo->quotas = NEW(struct quota_planner);
    undo->quotas->rpc = client_rpc_start(target->client, METHOD_RULES, &request,
                                         undo_store_deadline(target), quotas_on_rules, undo);
    undo->step = next_quota;
    return false;
}

void undo__free_quotas(struct undo *undo)
{
    if (undo->quotas != NULL) {
        client_rpc_abort(&undo->quotas->rpc);
        mem_free(undo->quotas);
        undo->quotas = NULL;
    }
}
