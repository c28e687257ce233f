/* Sums the growth of the writes under the rule's prefix (rule.subject), and compares the result with its bounds. */
#include "state/quota_forecast.h"

#include <inttypes.h>

void quota_forecast_add(struct quota_forecast *forecast, struct slice key,
                        struct quota_usage growth, bool is_larger)
{
    if (slice_starts(key, forecast->rule.subject) && !rule_is_key(key)) {
        forecast->growth.bytes += growth.bytes;
        forecast->growth.keys += growth.keys;
        forecast->adds_bytes = forecast->adds_bytes || is_larger;
        forecast->adds_keys = forecast->adds_keys || growth.keys > 0;
    }
}

/* Fails if the rule sets this bound and `needed` exceeds it. */
static FALLIBLE check_bound(const struct rule *rule, enum rule_bound bound, int64_t needed,
                            struct errbuf *why)
{
    if (!rule_has(rule, bound) || needed <= 0 || (uint64_t)needed <= rule->max[bound]) {
        return ERR_OK;
    }
    struct buf name = {0};
    rule_write_name(rule, &name);
    enum err err = errf(why, ERR_TOO_LARGE,
                        "the result needs %s=%" PRId64 ", but %s allows %" PRIu64
                        "; nothing was changed. Raise it with `etcdctl quota set`",
                        rule_bound_flag(bound), needed, buf_cstr(&name), rule->max[bound]);
    buf_fini(&name);
    return err;
}

FALLIBLE quota_forecast_check(const struct quota_forecast *forecast, bool is_atomic,
                              struct errbuf *why)
{
    const struct quota_usage *used = &forecast->used;
    const struct quota_usage *growth = &forecast->growth;
    enum err err = ERR_OK;
    /* Check a bound only if the writes add to it, as a member does: by their sum if they are one transaction, and
     * otherwise if any single write adds. */
    if (is_atomic ? growth->keys > 0 : forecast->adds_keys) {
        err = check_bound(&forecast->rule, RULE_MAX_KEYS, used->keys + growth->keys, why);
    }
    if (err == ERR_OK && (is_atomic ? growth->bytes > 0 : forecast->adds_bytes)) {
        err = check_bound(&forecast->rule, RULE_MAX_BYTES, used->bytes + growth->bytes, why);
    }
    return err;
}
