/* Writes and parses the keys and JSON values of rules (examples in rule.h), and the address ranges in their keys. A
 * "bound" is one limit of a rule, and the "subject" is the user, address range or key prefix that it applies to. */
#include "state/rule.h"

#include "base/text/json_writer.h"
#include "base/text/url.h"
#include "codec/json/json.h"

/* rule_write_name() truncates the subject to this many bytes. */
#define NAME_SUBJECT_MAX 100
#define REPORT_ONLY_FIELD "report_only"
#define QUOTA_BOUNDS (RULE_BIT(RULE_MAX_BYTES) | RULE_BIT(RULE_MAX_KEYS))
/* The prefix of an IPv4-mapped IPv6 address, ::ffff:0:0/96. */
#define MAPPED_BITS 96

static const uint8_t mapped_prefix[MAPPED_BITS / 8] = {[10] = 0xff, [11] = 0xff};

static const char *const scope_names[RULE_SCOPE_COUNT] = {
    [RULE_USER] = "user",
    [RULE_ADDRESS] = "address",
    [RULE_DEFAULT] = "default",
    [RULE_QUOTA] = "quota",
};

static const struct {
    const char *flag;
    const char *field;
} bound_names[RULE_BOUND_COUNT] = {
    [RULE_REQUESTS] = {"requests-per-second", "requests_per_second"},
    [RULE_WRITE_BYTES] = {"write-bytes-per-second", "write_bytes_per_second"},
    [RULE_READ_BYTES] = {"read-bytes-per-second", "read_bytes_per_second"},
    [RULE_WATCHERS] = {"watchers", "watchers"},
    [RULE_CONNECTIONS] = {"connections", "connections"},
    [RULE_MAX_BYTES] = {"max-bytes", "max_bytes"},
    [RULE_MAX_KEYS] = {"max-keys", "max_keys"},
};

const char *rule_scope_name(enum rule_scope scope)
{
    ASSERT(scope < RULE_SCOPE_COUNT);
    return scope_names[scope];
}

const char *rule_bound_flag(enum rule_bound bound)
{
    ASSERT(bound < RULE_BOUND_COUNT);
    return bound_names[bound].flag;
}

const char *rule_bound_field(enum rule_bound bound)
{
    ASSERT(bound < RULE_BOUND_COUNT);
    return bound_names[bound].field;
}

/* ---- writing --------------------------------------------------------------------------------- */

void rule_write_key(const struct rule *rule, struct buf *out)
{
    buf_printf(out, RULE_PREFIX "%s", rule_scope_name(rule->scope));
    if (rule->scope != RULE_DEFAULT) {
        buf_append_byte(out, '/');
        buf_append_slice(out, rule->subject);
    }
}

void rule_write_value(const struct rule *rule, struct buf *out)
{
    ASSERT(rule->bounds != 0);
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    for (enum rule_bound bound = 0; bound < RULE_BOUND_COUNT; bound++) {
        if (rule_has(rule, bound)) {
            json_put_u64(&json, rule_bound_field(bound), rule->max[bound]);
        }
    }
    json_opt_bool(&json, REPORT_ONLY_FIELD, rule->is_report_only);
    json_end(&json);
}

void rule_write_name(const struct rule *rule, struct buf *out)
{
    buf_append_str(out, rule_scope_name(rule->scope));
    if (rule->scope == RULE_DEFAULT) {
        return;
    }
    buf_append_str(out, rule->subject.len == 0 ? " ''" : " ");
    for (size_t i = 0; i < rule->subject.len && i < NAME_SUBJECT_MAX; i++) {
        uint8_t byte = rule->subject.data[i];
        if (byte_is_unescaped[byte]) {
            buf_append_byte(out, byte);
        } else {
            buf_printf(out, "\\x%02x", byte);
        }
    }
    buf_append_str(out, rule->subject.len > NAME_SUBJECT_MAX ? "..." : "");
}

/* ---- parsing --------------------------------------------------------------------------------- */

/* Only the canonical form is valid, so that two keys never name the same range. */
static bool parse_canonical_range(struct slice text, struct address_range *out)
{
    struct buf canonical = {0};
    if (!address_range_parse(text, out)) {
        return false;
    }
    address_range_write(out, &canonical);
    bool is_canonical = slice_eq(buf_slice(&canonical), text);
    buf_fini(&canonical);
    return is_canonical;
}

/* Parses RULE_PREFIX "<scope>/<subject>". */
static FALLIBLE parse_key(struct slice key, struct rule *rule, struct errbuf *why)
{
    struct slice scope;
    ASSERT(rule_is_key(key));
    struct slice rest = slice_skip(key, SLICE(RULE_PREFIX).len);
    rule->subject = slice_split(rest, '/', &scope);
    while (rule->scope < RULE_SCOPE_COUNT && !slice_eq_str(scope, scope_names[rule->scope])) {
        rule->scope++;
    }
    /* The default rule must have no subject, and every other rule needs one. A user's name must not be empty. */
    bool has_subject = scope.len < rest.len;
    if (rule->scope == RULE_SCOPE_COUNT || has_subject == (rule->scope == RULE_DEFAULT) ||
        (rule->scope == RULE_USER && rule->subject.len == 0)) {
        return errf(why, ERR_INVALID, "the key names no user, address range, default or quota");
    }
    if (rule->subject.len > RULE_SUBJECT_MAX) {
        return errf(why, ERR_INVALID, "the name or prefix is longer than %d bytes",
                    RULE_SUBJECT_MAX);
    }
    if (rule->scope == RULE_ADDRESS && !parse_canonical_range(rule->subject, &rule->range)) {
        return errf(why, ERR_INVALID, "the address range is not in canonical CIDR notation");
    }
    return ERR_OK;
}

static FALLIBLE parse_field(const struct json *field, struct rule *rule, struct errbuf *why)
{
    if (slice_eq_str(field->key, REPORT_ONLY_FIELD) && field->kind == JSON_BOOL) {
        rule->is_report_only = field->boolean;
        return ERR_OK;
    }
    enum rule_bound bound = 0;
    while (bound < RULE_BOUND_COUNT && !slice_eq_str(field->key, bound_names[bound].field)) {
        bound++;
    }
    /* A quota accepts only the bounds of quotas, and other rules only the others. */
    if (bound == RULE_BOUND_COUNT ||
        ((RULE_BIT(bound) & QUOTA_BOUNDS) != 0) != (rule->scope == RULE_QUOTA)) {
        return errf(why, ERR_INVALID, "the value has an unknown field");
    }
    if (field->kind != JSON_INT || field->integer < 0) {
        return errf(why, ERR_INVALID, "%s is not a non-negative integer", rule_bound_field(bound));
    }
    rule->bounds |= RULE_BIT(bound);
    rule->max[bound] = (uint64_t)field->integer;
    return ERR_OK;
}

static FALLIBLE parse_value(struct arena *arena, struct slice value, struct rule *rule,
                            struct errbuf *why)
{
    struct json *object = NULL;
    if (value.len == 0 || value.len > RULE_VALUE_MAX ||
        json_parse(arena, value, &object, why) != ERR_OK || object->kind != JSON_OBJECT) {
        return errf(why, ERR_INVALID, "the value is not a JSON object of at most %d bytes",
                    RULE_VALUE_MAX);
    }
    for (const struct json *field = object->children.first; field != NULL; field = field->next) {
        TRY(parse_field(field, rule, why));
    }
    return rule->bounds != 0 ? ERR_OK : errf(why, ERR_INVALID, "the value sets no limit");
}

FALLIBLE rule_parse(struct slice key, struct slice value, int64_t lease, struct rule *out,
                    struct errbuf *why)
{
    struct rule rule = {0};
    struct arena arena;
    TRY(parse_key(key, &rule, why));
    if (lease != 0) {
        return errf(why, ERR_INVALID, "the key is attached to a lease");
    }
    arena_init(&arena);
    enum err err = parse_value(&arena, value, &rule, why);
    arena_fini(&arena);
    if (err == ERR_OK) {
        *out = rule;
    }
    return err;
}

bool rule_is_valid(struct slice key, struct slice value, int64_t lease)
{
    struct rule rule;
    struct errbuf why;
    return rule_is_key(key) && rule_parse(key, value, lease, &rule, &why) == ERR_OK;
}

/* ---- address ranges -------------------------------------------------------------------------- */

static bool is_ipv4(const struct address_range *range)
{
    return range->bits >= MAPPED_BITS &&
           memcmp(range->bytes, mapped_prefix, sizeof(mapped_prefix)) == 0;
}

/* Returns the bits of byte `at` that belong to a prefix of this length. */
static uint8_t prefix_mask(unsigned bits, unsigned at)
{
    unsigned inside = bits <= 8 * at ? 0 : bits - 8 * at;
    return (uint8_t)(inside >= 8 ? 0xffU : 0xff00U >> inside);
}

bool address_range_parse(struct slice text, struct address_range *out)
{
    struct address_range range = {0};
    struct slice address;
    struct slice length = slice_split(text, '/', &address);
    int family = ip_parse(address, range.bytes);
    uint64_t bits_max = family == 4 ? 128 - MAPPED_BITS : 128;
    uint64_t bits = bits_max;
    if (family == 0 || (address.len < text.len && slice_to_u64(length, &bits) != ERR_OK) ||
        bits > bits_max) {
        return false;
    }
    range.bits = (unsigned)(128 - bits_max + bits);
    if (family == 4) {
        memcpy(range.bytes + sizeof(mapped_prefix), range.bytes, 4);
        memcpy(range.bytes, mapped_prefix, sizeof(mapped_prefix));
    }
    for (unsigned at = 0; at < sizeof(range.bytes); at++) {
        range.bytes[at] &= prefix_mask(range.bits, at);
    }
    *out = range;
    return true;
}

/* RFC 5952 section 4.2: "::" replaces the first of the longest runs of two or more zero groups. */
static void write_ipv6(const uint8_t bytes[16], struct buf *out)
{
    unsigned groups[8];
    size_t gap_at = ARRAY_LEN(groups);
    size_t gap_len = 1;
    size_t run = 0;
    for (size_t i = 0; i < ARRAY_LEN(groups); i++) {
        groups[i] = (unsigned)bytes[2 * i] << 8 | bytes[2 * i + 1];
        run = groups[i] == 0 ? run + 1 : 0;
        if (run > gap_len) {
            gap_len = run;
            gap_at = i + 1 - run;
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(groups); i++) {
        if (i == gap_at) {
            buf_append_str(out, "::");
        } else if (i < gap_at || i >= gap_at + gap_len) {
            buf_printf(out, "%s%x", i == 0 || i == gap_at + gap_len ? "" : ":", groups[i]);
        }
    }
}

void address_range_write(const struct address_range *range, struct buf *out)
{
    const uint8_t *bytes = range->bytes;
    if (is_ipv4(range)) {
        buf_printf(out, "%u.%u.%u.%u/%u", bytes[12], bytes[13], bytes[14], bytes[15],
                   range->bits - MAPPED_BITS);
    } else {
        write_ipv6(bytes, out);
        buf_printf(out, "/%u", range->bits);
    }
}

bool address_range_has(const struct address_range *range, const struct address_range *address)
{
    /* Compare from the last byte, where the addresses of one network differ. */
    for (unsigned at = (range->bits + 7) / 8; at > 0; at--) {
        if ((address->bytes[at - 1] & prefix_mask(range->bits, at - 1)) != range->bytes[at - 1]) {
            return false;
        }
    }
    /* An IPv6 range contains no IPv4 address. */
    return is_ipv4(range) == is_ipv4(address);
}
