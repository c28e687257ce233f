/* Predicts the usage of each prefix quota after an import, so that an import that cannot fit fails before its first
 * write. The forecast starts from the usage that a member reports, and each planned change adjusts it. Quotas are
 * stored as rules (state/rule.h), like client limits. */
#include "programs/etcdctl/import/import_priv.h"

#include "codec/proto/pb.h"
#include "codec/proto/pbwire.h"
#include "programs/etcdctl/rules.h"
#include "state/mvcc/keyindex.h"
#include "state/quota_forecast.h"

#include "etcdc.pb-c.h"

int import__load_quotas(struct import *import)
{
    static const Etcdcpb__RulesRequest request = ETCDCPB__RULES_REQUEST__INIT;
    struct ctl *ctl = import->ctl;
    struct ctl_rpc rpc = {
        .method = METHOD_RULES, .request = &request, .deadline = ctl__deadline(ctl)};
    const Etcdserverpb__RangeResponse *stored = NULL;
    /* Success also proves that the user may write any key, because etcd.c serves this method only to such users.
     * Upstream etcd lacks it, and has no quotas. */
    import->has_all_permissions = ctl__call(ctl, ctl->client, &rpc);
    const Etcdcpb__RulesResponse *active = rpc.reply;
    if (active == NULL || active->n_rules == 0) {
        return CTL_OK;
    }
    int code = ctl__rule_read_all(ctl, &stored);
    if (code != CTL_OK || stored->n_kvs == 0 || stored->header == NULL) {
        return code;
    }
    /* Estimate one revision per batch. Revisions are varints, so they affect the size of a key. */
    import->last_revision =
        stored->header->revision + 1 + (int64_t)(import->input_count / IMPORT_BATCH_KEYS);
    import->quotas = arena_alloc(&ctl->arena, stored->n_kvs * sizeof(*import->quotas));
    for (size_t i = 0; i < stored->n_kvs; i++) {
        const Mvccpb__KeyValue *kv = stored->kvs[i];
        const Etcdcpb__RuleStatus *status = ctl__rule_status(active, pb_bytes(kv->key));
        struct rule rule;
        struct errbuf why;
        /* Forecast only the quotas that are active, valid and enforced. */
        if (status != NULL &&
            rule_parse(pb_bytes(kv->key), pb_bytes(kv->value), kv->lease, &rule, &why) == ERR_OK &&
            rule.scope == RULE_QUOTA && !rule.is_report_only) {
            struct quota_usage used = {(int64_t)status->used_bytes, (int64_t)status->used_keys};
            import->quotas[import->quota_count++] =
                (struct quota_forecast){.rule = rule, .used = used};
        }
    }
    return CTL_OK;
}

/* Returns the bytes that a key counts against a quota: its encoded size, with value and metadata. */
static int64_t quota_bytes_of(const struct kv_row *row)
{
    return (int64_t)keyindex_wire_len((uint32_t)kv_row_size(row));
}

void import__forecast_change(struct import *import, enum import_part part,
                             const struct spool_entry *entry, const Mvccpb__KeyValue *stored)
{
    /* The growth is the size of the key after the change, minus its size before. */
    struct kv_row row = {.key = entry->key, .create_revision = import->last_revision};
    int64_t bytes = 0;
    if (stored != NULL) {
        row.value = pb_bytes(stored->value);
        row.create_revision = stored->create_revision;
        row.mod_revision = stored->mod_revision;
        row.version = stored->version;
        row.lease = stored->lease;
        bytes -= quota_bytes_of(&row);
    }
    if (part != IMPORT_DELETE) {
        row.value = entry->value;
        row.mod_revision = import->last_revision;
        row.version += row.version < INT64_MAX;
        bytes += quota_bytes_of(&row);
    }
    /* The number of keys changes by +1 for a new key, by -1 for a delete, and otherwise by 0. */
    struct quota_usage growth = {.bytes = bytes,
                                 .keys = (stored == NULL) - (part == IMPORT_DELETE)};
    for (size_t i = 0; i < import->quota_count; i++) {
        quota_forecast_add(&import->quotas[i], entry->key, growth, part == IMPORT_GROW);
    }
}

int import__check_quotas(struct import *import)
{
    struct errbuf why;
    for (size_t i = 0; i < import->quota_count; i++) {
        if (quota_forecast_check(&import->quotas[i], false, &why) != ERR_OK) {
            return ctl__fail(import->ctl, CTL_ERROR, "%s", why.text);
        }
    }
    return CTL_OK;
}
