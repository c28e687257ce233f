/* Sums the growth of the changes under each quota's prefix (rule.subject), and compares the result with its bounds. */
#include "programs/apply/quota_forecast.h"

#include "codec/proto/pb.h"
#include "state/rule.h"

#include <inttypes.h>

struct usage {
    int64_t used;     /* before the plan */
    int64_t growth;   /* by all of its changes; may be negative */
    bool has_growing; /* Some change adds to it. */
};

struct forecast {
    struct rule rule;
    struct usage bytes;
    struct usage keys;
};

static bool add_to_forecasts(void *ctx, const struct plan_change *change)
{
    const struct buf *list = ctx;
    for (size_t offset = 0; offset < list->len; offset += sizeof(struct forecast)) {
        struct forecast *forecast = (void *)(list->data + offset);
        if (slice_starts(change->key, forecast->rule.subject) && !rule_is_key(change->key)) {
            forecast->bytes.growth += change->growth;
            forecast->bytes.has_growing |= change->part == PLAN_PART_GROW;
            forecast->keys.growth +=
                (change->action == PLAN_CREATE) - (change->action == PLAN_DELETE);
            forecast->keys.has_growing |= change->action == PLAN_CREATE;
        }
    }
    return true;
}

/* Checks a bound if any single change adds to it. The plan's net growth cannot excuse that: the server's limits may
 * split even a small plan, and a prefix that stays over its quota would then accept only the deletions. */
static FALLIBLE check_bound(const struct rule *rule, enum rule_bound bound, struct usage usage,
                            struct errbuf *why)
{
    int64_t needed = usage.used + usage.growth;
    if (!usage.has_growing || !rule_has(rule, bound) || needed <= 0 ||
        (uint64_t)needed <= rule->max[bound]) {
        return ERR_OK;
    }
    struct buf name = {};
    rule_write_name(rule, &name);
    enum err err = errf(why, ERR_TOO_LARGE,
                        "the result needs %s=%" PRId64 ", but %s allows %" PRIu64
                        "; nothing was changed. Raise it with `etcdctl quota set`",
                        rule_bound_flag(bound), needed, buf_cstr(&name), rule->max[bound]);
    buf_fini(&name);
    return err;
}

/* Appends the forecast of a stored quota, if it is valid, enforced and active, and overlaps the prefix. */
static void begin_forecast(const Mvccpb__KeyValue *kv, struct slice prefix,
                           const Etcdcpb__RulesResponse *active, struct buf *list)
{
    struct forecast forecast = {};
    const struct rule *rule = &forecast.rule;
    struct errbuf why;
    if (rule_parse(pb_bytes(kv->key), pb_bytes(kv->value), kv->lease, &forecast.rule, &why) !=
            ERR_OK ||
        rule->is_report_only ||
        !(slice_starts(prefix, rule->subject) || slice_starts(rule->subject, prefix))) {
        return;
    }
    for (size_t i = 0; i < active->n_rules; i++) {
        if (slice_eq(pb_bytes(active->rules[i]->key), pb_bytes(kv->key))) {
            forecast.bytes.used = (int64_t)active->rules[i]->used_bytes;
            forecast.keys.used = (int64_t)active->rules[i]->used_keys;
            buf_append(list, &forecast, sizeof(forecast));
        }
    }
}

FALLIBLE quota_forecast(const struct plan *plan, struct slice prefix,
                        const Etcdcpb__RulesResponse *active,
                        const Etcdserverpb__RangeResponse *stored, struct errbuf *why)
{
    struct buf list = {};
    for (size_t i = 0; i < stored->n_kvs; i++) {
        begin_forecast(stored->kvs[i], prefix, active, &list);
    }
    enum err err = list.len == 0 ? ERR_OK : plan_visit(plan, add_to_forecasts, &list, why);
    for (size_t offset = 0; offset < list.len && err == ERR_OK; offset += sizeof(struct forecast)) {
        const struct forecast *forecast = (void *)(list.data + offset);
        err = check_bound(&forecast->rule, RULE_MAX_KEYS, forecast->keys, why);
        if (err == ERR_OK) {
            err = check_bound(&forecast->rule, RULE_MAX_BYTES, forecast->bytes, why);
        }
    }
    buf_fini(&list);
    return err;
}
