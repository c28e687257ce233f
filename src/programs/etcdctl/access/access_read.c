/* Parses the file of `import --access`. Unknown fields are rejected, because a misspelled one would revoke permissions
 * or lift a limit. No message quotes a value, which could be a password.
 *
 * The file is a list of four kinds of entries. Limits and quotas are both called rules; their maxima are bounds.
 *
 *   - {role: web, permissions: [{access: read, prefix: a/}]}
 *   - {user: alice, roles: [web]}
 *   - {limit: user alice, requests_per_second: 100}
 *   - {quota: a/, max_bytes: 1MB} */
#include "programs/etcdctl/access/access.h"

#include "base/text/size.h"
#include "client/client_rpc.h"
#include "codec/yaml.h"
#include "programs/common/input/records.h"
#include "programs/common/output/readable.h"

#include <inttypes.h>
#include <strings.h>

struct parser {
    struct access *access;
    struct records *records;
    struct errbuf *why;
};

#define REJECT(parser, line, ...) records_fail((parser)->records, line, (parser)->why, __VA_ARGS__)

/* ---- fields ---------------------------------------------------------------------------------- */

/* Rejects a map with a field that is not in `known`, or that has no value. An unset variable of a template leaves that. */
static FALLIBLE check_fields(const struct parser *parser, const struct yaml_node *map,
                             const char *known)
{
    for (size_t i = 0; i < map->count; i++) {
        const struct yaml_node *name = map->pairs[i].key;
        if (!records_is_listed(name->text, known)) {
            return REJECT(parser, name->line, "unknown field \"%s\"; this entry takes %s",
                          readable_name(&parser->access->arena, name->text), known);
        }
        if (map->pairs[i].value->kind == YAML_KIND_NULL) {
            return REJECT(
                parser, name->line, "\"%s\" has no value%s", (const char *)name->text.data,
                records_is_listed(name->text, "roles, permissions") ? "; for none, write []" : "");
        }
    }
    return ERR_OK;
}

/* Reads a scalar as it is written, so that names such as 007 and "no" are not converted to a number or a Boolean.
 * JSON has no tag !!binary, so binary data can also be written as {"base64": "..."}. */
static FALLIBLE read_bytes(const struct parser *parser, const struct yaml_node *node,
                           const char *field, struct slice *out)
{
    const struct yaml_node *encoded = node->count == 1 ? yaml_find(node, "base64") : nullptr;
    node = encoded != nullptr ? encoded : node;
    if (node->kind == YAML_KIND_NULL ||
        (node->kind == YAML_KIND_BOOL &&
         strcasecmp((const char *)node->text.data, node->boolean ? "true" : "false") == 0)) {
        return REJECT(parser, node->line, "\"%s\" must be a string, and not null, true or false",
                      field);
    }
    TRY(records_read_bytes(parser->records, node, field, encoded != nullptr, out, parser->why));
    *out = access_keep(parser->access, *out);
    return ERR_OK;
}

static FALLIBLE read_nonempty(const struct parser *parser, const struct yaml_node *node,
                              const char *field, struct slice *out)
{
    TRY(read_bytes(parser, node, field, out));
    return out->len > 0 ? ERR_OK : REJECT(parser, node->line, "\"%s\" is empty", field);
}

/* Rejects what may be meant as a switch, like etcdctl's --prefix and --from-key. `from_key: 1` would grant nearly all
 * keys. */
static FALLIBLE read_key(const struct parser *parser, const struct yaml_node *map,
                         const char *field, struct slice *out)
{
    const struct yaml_node *node = yaml_find(map, field);
    if (node->kind == YAML_KIND_BOOL ||
        (node->kind == YAML_KIND_INT && strcmp(field, "from_key") == 0)) {
        return REJECT(parser, node->line,
                      "\"%s\" takes a key, and is not a switch; if that is the key, quote it",
                      field);
    }
    return read_bytes(parser, node, field, out);
}

static FALLIBLE read_optional_bool(const struct parser *parser, const struct yaml_node *map,
                                   const char *field, bool *out)
{
    const struct yaml_node *node = yaml_find(map, field);
    if (node != NULL && node->kind != YAML_KIND_BOOL) {
        return REJECT(parser, node->line, "\"%s\" must be true or false", field);
    }
    *out = node != NULL && node->boolean;
    return ERR_OK;
}

/* Returns the list in `field`. An absent field counts as an empty list. */
static FALLIBLE read_list(const struct parser *parser, const struct yaml_node *map,
                          const char *field, const struct yaml_node **out)
{
    static const struct yaml_node empty = {.kind = YAML_KIND_LIST};
    const struct yaml_node *node = yaml_find(map, field);
    *out = node == NULL ? &empty : node;
    return (*out)->kind == YAML_KIND_LIST
               ? ERR_OK
               : REJECT(parser, (*out)->line, "\"%s\" must be a list, such as [a, b]", field);
}

/* ---- roles and users ------------------------------------------------------------------------- */

/* Converts a permission's key, prefix, from_key or all_keys field to the key and range end of etcd's API. */
static FALLIBLE read_range(const struct parser *parser, const struct yaml_node *map,
                           struct access_permission *out)
{
    const struct slice nul_key = slice_of("", 1);
    const struct yaml_node *prefix = yaml_find(map, "prefix");
    const struct yaml_node *from = yaml_find(map, "from_key");
    const struct yaml_node *key = yaml_find(map, "key");
    const struct yaml_node *end = yaml_find(map, "range_end");
    bool is_all = false;
    TRY(read_optional_bool(parser, map, "all_keys", &is_all));
    if ((prefix != NULL) + (from != NULL) + (key != NULL) + is_all != 1 ||
        (end != NULL && key == NULL)) {
        return REJECT(parser, map->line,
                      "a permission needs exactly one of prefix, key, key with range_end, from_key "
                      "and all_keys");
    }
    if (key != NULL) {
        TRY(read_key(parser, map, "key", &out->key));
        TRY(end == NULL ? ERR_OK : read_key(parser, map, "range_end", &out->end));
        return end == NULL || out->end.len > 0
                   ? ERR_OK
                   : REJECT(parser, end->line, "\"range_end\" is empty");
    }
    /* Start from all keys: a single NUL byte is the lowest key, and as a range end it means no upper bound. */
    out->key = out->end = nul_key;
    if (prefix == NULL) {
        return from == NULL ? ERR_OK : read_key(parser, map, "from_key", &out->key);
    }
    TRY(read_key(parser, map, "prefix", &out->key));
    if (out->key.len == 0) { /* The usual cause is an unset variable. */
        return REJECT(parser, prefix->line,
                      "the prefix is empty; to grant all keys, write all_keys: true");
    }
    out->end = client_prefix_end(&parser->access->arena, out->key);
    return ERR_OK;
}

static FALLIBLE read_permission(const struct parser *parser, const struct yaml_node *map,
                                struct access_permission *out)
{
    if (map->kind != YAML_KIND_MAP) {
        return REJECT(parser, map->line,
                      "expected a permission such as {access: read, prefix: a/}");
    }
    TRY(records_resolve_map(parser->records, map, &map, parser->why));
    TRY(check_fields(parser, map, "access, prefix, key, range_end, from_key, all_keys"));
    const struct yaml_node *rights = yaml_find(map, "access");
    for (out->rights = ACCESS_READ; rights != NULL && out->rights <= ACCESS_READWRITE;
         out->rights++) {
        if (slice_eq_str(rights->text, access_rights_name(out->rights))) {
            return read_range(parser, map, out);
        }
    }
    return REJECT(parser, map->line, "\"access\" must be read, write or readwrite");
}

static FALLIBLE read_role(const struct parser *parser, const struct yaml_node *map)
{
    const struct yaml_node *list = NULL;
    struct slice name = SLICE_EMPTY;
    TRY(check_fields(parser, map, "role, permissions"));
    TRY(read_nonempty(parser, yaml_find(map, "role"), "role", &name));
    TRY(read_list(parser, map, "permissions", &list));
    if (list->count > 0 && slice_eq_str(name, ACCESS_ROOT)) {
        return REJECT(parser, list->line,
                      "the role root may do everything, and takes no permissions");
    }
    struct access_item *role = access_add(parser->access, ACCESS_ROLE, name);
    role->permissions =
        arena_zalloc(&parser->access->arena, (list->count + 1) * sizeof(*role->permissions));
    for (size_t i = 0; i < list->count; i++) {
        TRY(read_permission(parser, list->items[i], &role->permissions[role->permission_count++]));
    }
    return ERR_OK;
}

static FALLIBLE read_user(const struct parser *parser, const struct yaml_node *map)
{
    const struct yaml_node *hash = yaml_find(map, "password_hash");
    const struct yaml_node *list = NULL;
    struct slice name = SLICE_EMPTY;
    TRY(check_fields(parser, map, "user, roles, no_password, password_hash"));
    TRY(read_nonempty(parser, yaml_find(map, "user"), "user", &name));
    TRY(read_list(parser, map, "roles", &list));
    struct access_item *user = access_add(parser->access, ACCESS_USER, name);
    user->roles = arena_zalloc(&parser->access->arena, (list->count + 1) * sizeof(*user->roles));
    for (size_t i = 0; i < list->count; i++) {
        TRY(read_nonempty(parser, list->items[i], "roles", &user->roles[user->role_count++]));
    }
    TRY(read_optional_bool(parser, map, "no_password", &user->has_no_password));
    if (hash == NULL) {
        return ERR_OK;
    }
    TRY(read_bytes(parser, hash, "password_hash", &user->password_hash));
    if (!access_is_hash(user->password_hash)) {
        return REJECT(
            parser, hash->line,
            "\"password_hash\" must be a bcrypt hash of 60 characters, which starts with $2");
    }
    return user->has_no_password
               ? REJECT(parser, hash->line, "password_hash and no_password exclude each other")
               : ERR_OK;
}

/* ---- limits and quotas ----------------------------------------------------------------------- */

/* Reads the client that a limit applies to, in the syntax of `etcdctl limit set`. */
static FALLIBLE read_limit_subject(const struct parser *parser, const struct yaml_node *node,
                                   struct rule *rule)
{
    struct slice text = SLICE_EMPTY;
    struct slice scope;
    TRY(read_nonempty(parser, node, "limit", &text));
    rule->subject = slice_split(text, ' ', &scope);
    /* Look up the first word among the scopes of limits, which precede RULE_QUOTA in the enum. */
    while (rule->scope < RULE_QUOTA && !slice_eq_str(scope, rule_scope_name(rule->scope))) {
        rule->scope++;
    }
    if (rule->scope == RULE_QUOTA || (rule->subject.len == 0) != (rule->scope == RULE_DEFAULT)) {
        return REJECT(parser, node->line,
                      "\"limit\" must be `user NAME`, `address RANGE` or `default`");
    }
    if (rule->scope != RULE_ADDRESS) {
        return ERR_OK;
    }
    if (!address_range_parse(rule->subject, &rule->range)) {
        return REJECT(parser, node->line, "expected an IP address, or a range such as 10.0.0.0/8");
    }
    struct buf canonical = {0};
    address_range_write(&rule->range, &canonical);
    rule->subject = access_keep(parser->access, buf_slice(&canonical));
    buf_fini(&canonical);
    return ERR_OK;
}

static FALLIBLE read_bound(const struct parser *parser, const struct yaml_node *node,
                           enum rule_bound bound, uint64_t *out)
{
    const char *field = rule_bound_field(bound);
    bool is_size = bound == RULE_MAX_BYTES || bound == RULE_WRITE_BYTES || bound == RULE_READ_BYTES;
    struct slice text = node->text;
    struct errbuf cause;
    TRY(node->tag == nullptr ? ERR_OK : read_bytes(parser, node, field, &text));
    if ((slice_to_u64(text, out) == ERR_OK && *out <= INT64_MAX) ||
        (is_size && size_parse(text, INT64_MAX, out, &cause) == ERR_OK)) {
        return ERR_OK;
    }
    return REJECT(parser, node->line, "\"%s\" must be %s", field,
                  is_size ? "a size, such as 1000000 or 1MB" : "a non-negative integer");
}

static FALLIBLE read_rule(const struct parser *parser, const struct yaml_node *map)
{
    const struct yaml_node *prefix = yaml_find(map, "quota");
    struct rule rule = {0};
    if (prefix != NULL) {
        bool is_all = false;
        TRY(check_fields(parser, map, "quota, all_keys, max_bytes, max_keys, report_only"));
        TRY(read_key(parser, map, "quota", &rule.subject));
        TRY(read_optional_bool(parser, map, "all_keys", &is_all));
        /* Stored data: 0.6 exported a quota on all keys without the field. */
        is_all = is_all || (rule.subject.len == 0 && records_is_export(parser->records));
        if (is_all != (rule.subject.len == 0)) {
            return REJECT(parser, prefix->line, "%s",
                          is_all ? "a quota with all_keys must have the prefix \"\""
                                 : "the prefix is empty; to limit all keys, add all_keys: true");
        }
        rule.scope = RULE_QUOTA;
    } else {
        TRY(check_fields(parser, map,
                         "limit, requests_per_second, write_bytes_per_second, "
                         "read_bytes_per_second, watchers, connections, report_only"));
        TRY(read_limit_subject(parser, yaml_find(map, "limit"), &rule));
    }
    for (enum rule_bound bound = 0; bound < RULE_BOUND_COUNT; bound++) {
        const struct yaml_node *node = yaml_find(map, rule_bound_field(bound));
        if (node != NULL) {
            TRY(read_bound(parser, node, bound, &rule.max[bound]));
            rule.bounds |= RULE_BIT(bound);
        }
    }
    TRY(read_optional_bool(parser, map, "report_only", &rule.is_report_only));
    if (rule.bounds == 0) {
        return REJECT(parser, map->line, "the entry sets no bound, such as %s",
                      rule_bound_field(prefix != NULL ? RULE_MAX_BYTES : RULE_REQUESTS));
    }
    if (rule.subject.len > RULE_SUBJECT_MAX) {
        return REJECT(parser, map->line, "the name or prefix is longer than %d bytes",
                      RULE_SUBJECT_MAX);
    }
    struct buf key = {0};
    rule_write_key(&rule, &key);
    struct access_item *item = access_add(parser->access, ACCESS_RULE, buf_slice(&key));
    item->rule = rule;
    /* The subject is the end of the key. Point it at the item's copy of the key. */
    item->rule.subject = slice_skip(item->name, item->name.len - rule.subject.len);
    buf_fini(&key);
    return ERR_OK;
}

/* ---- the list -------------------------------------------------------------------------------- */

static FALLIBLE read_item(const struct parser *parser, const struct yaml_node *map)
{
    if (yaml_find(map, "user") != NULL) {
        TRY(read_user(parser, map));
    } else if (yaml_find(map, "role") != NULL) {
        TRY(read_role(parser, map));
    } else if (yaml_find(map, "limit") != NULL || yaml_find(map, "quota") != NULL) {
        TRY(read_rule(parser, map));
    } else {
        return REJECT(parser, map->line, "%s",
                      yaml_find(map, "key") != NULL
                          ? "this entry is a key; import keys without --access"
                          : "an entry needs one of the fields role, user, limit and quota, "
                            "followed by a colon and a space");
    }
    parser->access->items[parser->access->count - 1].line = map->line;
    return ERR_OK;
}

static FALLIBLE check_unique(const struct parser *parser)
{
    for (size_t i = 1; i < parser->access->count; i++) {
        const struct access_item *a = &parser->access->items[i - 1];
        const struct access_item *b = &parser->access->items[i];
        if (a->kind == b->kind && slice_eq(a->name, b->name)) {
            struct buf name = {0};
            access_write_name(a, &name);
            enum err err = REJECT(parser, MAX(a->line, b->line), "%s is also on line %" PRIu64,
                                  buf_cstr(&name), MIN(a->line, b->line));
            buf_fini(&name);
            return err;
        }
    }
    return ERR_OK;
}

FALLIBLE access_read(struct access *access, const char *name, text_input_read_fn *read, void *ctx,
                     struct errbuf *why)
{
    struct records *records = records_new(name, RECORDS_TEXT, read, ctx);
    const struct parser parser = {.access = access, .records = records, .why = why};
    const struct yaml_node *map = NULL;
    enum err err = ERR_OK;
    while (err == ERR_OK && (err = records_next_entry(records, &map, why)) == ERR_OK) {
        err = read_item(&parser, map);
    }
    if (err == ERR_EOF) {
        access_sort(access);
        err = check_unique(&parser);
    }
    records_free(&records);
    return err;
}
