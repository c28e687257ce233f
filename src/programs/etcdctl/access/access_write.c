/* Writes the file of `export --access`, with one line per permission and bound, so that a diff shows what changed. */
#include "programs/etcdctl/access/access.h"

#include "base/digest.h"
#include "base/text/json_writer.h"
#include "programs/common/input/records.h"
#include "programs/common/output/readable.h"

#include <inttypes.h>

/* Appends `label`, and then `bytes` as a quoted string, or as !!binary if they are not text. */
static void write_scalar(const char *label, struct slice bytes, struct buf *out)
{
    buf_append_str(out, label);
    if (readable_is_yaml_text(bytes)) {
        json_quote(out, bytes, JSON_ESCAPE_PROTO);
    } else {
        buf_append_str(out, "!!binary \"");
        base64_encode(bytes, out);
        buf_append_byte(out, '"');
    }
}

static void write_permission(const struct access_permission *permission, struct buf *out)
{
    static const char *const fields[] = {[RANGE_PREFIX] = "prefix: ",
                                         [RANGE_FROM_KEY] = "from_key: ",
                                         [RANGE_KEY] = "key: ",
                                         [RANGE_SPAN] = "key: "};
    enum access_range range = access_range_of(permission);
    buf_printf(out, "\n    - {access: %s, ", access_rights_name(permission->rights));
    if (range == RANGE_ALL_KEYS) {
        buf_append_str(out, "all_keys: true");
    } else {
        write_scalar(fields[range], permission->key, out);
    }
    if (range == RANGE_SPAN) {
        write_scalar(", range_end: ", permission->end, out);
    }
    buf_append_byte(out, '}');
}

static void write_role(const struct access_item *role, struct buf *out)
{
    write_scalar("- role: ", role->name, out);
    buf_append_str(out, role->permission_count > 0 ? "\n  permissions:" : "");
    for (size_t i = 0; i < role->permission_count; i++) {
        write_permission(&role->permissions[i], out);
    }
}

static void write_user(const struct access_item *user, bool with_secrets, struct buf *out)
{
    write_scalar("- user: ", user->name, out);
    buf_append_str(out, "\n  roles: [");
    for (size_t i = 0; i < user->role_count; i++) {
        write_scalar(i == 0 ? "" : ", ", user->roles[i], out);
    }
    buf_append_byte(out, ']');
    if (with_secrets && user->has_no_password) {
        buf_append_str(out, "\n  no_password: true");
    } else if (with_secrets && user->password_hash.len > 0) {
        write_scalar("\n  password_hash: ", user->password_hash, out);
    }
}

static void write_rule(const struct rule *rule, struct buf *out)
{
    if (rule->scope == RULE_QUOTA) {
        write_scalar("- quota: ", rule->subject, out);
    } else {
        struct buf client = {0};
        buf_printf(&client, "%s%s", rule_scope_name(rule->scope),
                   rule->scope == RULE_DEFAULT ? "" : " ");
        buf_append_slice(&client, rule->subject);
        write_scalar("- limit: ", buf_slice(&client), out);
        buf_fini(&client);
    }
    for (enum rule_bound bound = 0; bound < RULE_BOUND_COUNT; bound++) {
        if (rule_has(rule, bound)) {
            buf_printf(out, "\n  %s: %" PRIu64, rule_bound_field(bound), rule->max[bound]);
        }
    }
    buf_append_str(out, rule->is_report_only ? "\n  report_only: true" : "");
}

void access_write(const struct access *access, bool with_secrets, struct buf *out)
{
    buf_append_str(out, RECORDS_YAML_HEADER "\n");
    buf_append_str(out, access->count == 0 ? "[]\n" : "");
    for (size_t i = 0; i < access->count; i++) {
        const struct access_item *item = &access->items[i];
        if (item->kind == ACCESS_ROLE) {
            write_role(item, out);
        } else if (item->kind == ACCESS_USER) {
            write_user(item, with_secrets, out);
        } else {
            write_rule(&item->rule, out);
        }
        buf_append_byte(out, '\n');
    }
    buf_append_str(out, RECORDS_YAML_TRAILER "\n");
}
