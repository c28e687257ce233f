/* A limit or a quota, and how it is stored: as one ordinary key under RULE_PREFIX.
 *
 *   __etcdc_rules/user/alice            {"requests_per_second":100,"watchers":10}
 *   __etcdc_rules/address/10.0.0.0/8    {"connections":50,"report_only":true}
 *   __etcdc_rules/default               {"read_bytes_per_second":1000000}
 *   __etcdc_rules/quota//tenants/a/     {"max_bytes":1000000,"max_keys":100}
 *
 * So rules need no kind of log entry, and upstream etcd replicates, hashes and keeps them. Applying an
 * entry never depends on them: api/limits enforces them before a request is proposed.
 *
 * Threads: pure functions. */
#ifndef STATE_RULE_H
#define STATE_RULE_H

#include "base/bytes.h"
#include "codec/proto/status.h"

#define RULE_PREFIX_END "__etcdc_rules0"

/* A member reloads its rules in one event-loop iteration; these bounds keep that near a millisecond. It ignores
 * and reports a rule beyond one of them. */
#define RULES_MAX 1000
#define RULE_SUBJECT_MAX 1024
#define RULE_VALUE_MAX 1024

enum rule_scope { RULE_USER, RULE_ADDRESS, RULE_DEFAULT, RULE_QUOTA, RULE_SCOPE_COUNT };

/* What a rule can bound. The first three are rates per second; the last two belong to quotas. */
enum rule_bound {
    RULE_REQUESTS,
    RULE_WRITE_BYTES,
    RULE_READ_BYTES,
    RULE_WATCHERS,
    RULE_CONNECTIONS,
    RULE_MAX_BYTES,
    RULE_MAX_KEYS,
    RULE_BOUND_COUNT,
};
#define RULE_BIT(bound) (1U << (bound))

/* IPv4 is held in its IPv4-mapped form, so that both spellings of an address are equal. */
struct address_range {
    uint8_t bytes[16];
    unsigned bits; /* the prefix length, of 128 */
};

struct rule {
    enum rule_scope scope;
    struct slice subject; /* borrowed: a name, a canonical address range, a key prefix, or empty */
    struct address_range range; /* RULE_ADDRESS only */
    unsigned bounds;            /* RULE_BIT() of each bound that is set */
    uint64_t max[RULE_BOUND_COUNT];
    bool is_report_only;
};

static inline bool rule_is_key(struct slice key)
{
    return slice_starts(key, SLICE(RULE_PREFIX));
}

static inline bool rule_has(const struct rule *rule, enum rule_bound bound)
{
    return (rule->bounds & RULE_BIT(bound)) != 0;
}

/* "user", "address", "default" or "quota". */
const char *rule_scope_name(enum rule_scope scope);
/* The flag of etcdctl, such as "requests-per-second". */
const char *rule_bound_flag(enum rule_bound bound);
/* The JSON field and the label value, such as "requests_per_second". */
const char *rule_bound_field(enum rule_bound bound);

/* Append the key and the value under which the rule is stored. */
void rule_write_key(const struct rule *rule, struct buf *out);
void rule_write_value(const struct rule *rule, struct buf *out);
/* For messages and labels: `user alice`, `quota /a/`. The text is printable ASCII of bounded length. */
void rule_write_name(const struct rule *rule, struct buf *out);

/* Reads a stored key; out->subject borrows from `key`. A field that this release does not know makes the rule
 * invalid, because enforcing a part of it could be wrong. So does a lease, which others could revoke.
 *
 * ERR_INVALID   with the reason */
FALLIBLE rule_parse(struct slice key, struct slice value, int64_t lease, struct rule *out,
                    struct errbuf *why);
/* Returns true if the key and the value form a valid rule. The key need not be under RULE_PREFIX. */
bool rule_is_valid(struct slice key, struct slice value, int64_t lease);

/* Parses an IP address or a range in CIDR notation, and clears the bits after the prefix. */
bool address_range_parse(struct slice text, struct address_range *out);
/* Appends the canonical form: "10.0.0.0/8", "2001:db8::/32" (RFC 5952). */
void address_range_write(const struct address_range *range, struct buf *out);
/* An IPv6 range, even ::/0, contains no IPv4 address. */
bool address_range_has(const struct address_range *range, const struct address_range *address);

#endif
