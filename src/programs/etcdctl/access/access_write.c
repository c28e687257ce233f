/* Writes the file of `export --access`, with one line per permission and bound, so that a diff shows what changed.
 *
 * Each function writes both YAML and JSON, so that the two cannot get different fields. */
#include "programs/etcdctl/access/access.h"

#include "base/digest.h"
#include "base/text/json_writer.h"
#include "programs/common/input/records.h"
#include "programs/common/output/readable.h"

#include <inttypes.h>

struct writer {
    struct buf yaml;
    struct json_writer json; /* inside the current entry */
};

/* Adds a field, or an item of a list if `name` is nullptr. In YAML, it follows `before`. */
static void write_bytes(struct writer *writer, const char *before, const char *name,
                        struct slice bytes)
{
    buf_printf(&writer->yaml, "%s%s%s", before, name == nullptr ? "" : name,
               name == nullptr ? "" : ": ");
    if (readable_is_yaml_text(bytes)) {
        json_quote(&writer->yaml, bytes, JSON_ESCAPE_PROTO);
        json_put_text(&writer->json, name, bytes);
        return;
    }
    buf_append_str(&writer->yaml, "!!binary \"");
    base64_encode(bytes, &writer->yaml);
    buf_append_byte(&writer->yaml, '"');
    json_open_object(&writer->json, name);
    json_put_base64(&writer->json, "base64", bytes);
    json_close(&writer->json);
}

static void write_if(struct writer *writer, const char *before, const char *name, bool is_true)
{
    if (is_true) {
        buf_printf(&writer->yaml, "%s%s: true", before, name);
        json_put_bool(&writer->json, name, true);
    }
}

static void write_permission(struct writer *writer, const struct access_permission *permission)
{
    static const char *const fields[] = {[RANGE_PREFIX] = "prefix",
                                         [RANGE_FROM_KEY] = "from_key",
                                         [RANGE_KEY] = "key",
                                         [RANGE_SPAN] = "key"};
    enum access_range range = access_range_of(permission);
    buf_printf(&writer->yaml, "\n    - {access: %s", access_rights_name(permission->rights));
    json_open_object(&writer->json, nullptr);
    json_put_str(&writer->json, "access", access_rights_name(permission->rights));
    write_if(writer, ", ", "all_keys", range == RANGE_ALL_KEYS);
    if (range != RANGE_ALL_KEYS) {
        write_bytes(writer, ", ", fields[range], permission->key);
    }
    if (range == RANGE_SPAN) {
        write_bytes(writer, ", ", "range_end", permission->end);
    }
    buf_append_byte(&writer->yaml, '}');
    json_close(&writer->json);
}

static void write_role(struct writer *writer, const struct access_item *role)
{
    write_bytes(writer, "- ", "role", role->name);
    buf_append_str(&writer->yaml, role->permission_count > 0 ? "\n  permissions:" : "");
    json_open_array(&writer->json, "permissions");
    for (size_t i = 0; i < role->permission_count; i++) {
        write_permission(writer, &role->permissions[i]);
    }
    json_close(&writer->json);
}

static void write_user(struct writer *writer, const struct access_item *user, bool with_secrets)
{
    write_bytes(writer, "- ", "user", user->name);
    buf_append_str(&writer->yaml, "\n  roles: [");
    json_open_array(&writer->json, "roles");
    for (size_t i = 0; i < user->role_count; i++) {
        write_bytes(writer, i == 0 ? "" : ", ", nullptr, user->roles[i]);
    }
    buf_append_byte(&writer->yaml, ']');
    json_close(&writer->json);
    write_if(writer, "\n  ", "no_password", with_secrets && user->has_no_password);
    if (with_secrets && !user->has_no_password && user->password_hash.len > 0) {
        write_bytes(writer, "\n  ", "password_hash", user->password_hash);
    }
}

static void write_rule(struct writer *writer, const struct rule *rule)
{
    if (rule->scope == RULE_QUOTA) {
        write_bytes(writer, "- ", "quota", rule->subject);
        write_if(writer, "\n  ", "all_keys", rule->subject.len == 0);
    } else {
        struct buf client = {0};
        buf_printf(&client, "%s%s", rule_scope_name(rule->scope),
                   rule->scope == RULE_DEFAULT ? "" : " ");
        buf_append_slice(&client, rule->subject);
        write_bytes(writer, "- ", "limit", buf_slice(&client));
        buf_fini(&client);
    }
    for (enum rule_bound bound = 0; bound < RULE_BOUND_COUNT; bound++) {
        if (rule_has(rule, bound)) {
            buf_printf(&writer->yaml, "\n  %s: %" PRIu64, rule_bound_field(bound),
                       rule->max[bound]);
            json_put_u64(&writer->json, rule_bound_field(bound), rule->max[bound]);
        }
    }
    write_if(writer, "\n  ", "report_only", rule->is_report_only);
}

void access_write(const struct access *access, enum access_format format, bool with_secrets,
                  struct buf *out)
{
    struct buf json = {0};
    struct json_writer entries = json_begin_array(&json, JSON_ESCAPE_GO);
    struct writer writer = {0};
    entries.layout = JSON_LINES;
    buf_append_str(&writer.yaml, RECORDS_ACCESS_HEADER "\n");
    buf_append_str(&writer.yaml, access->count == 0 ? "[]\n" : "");
    for (size_t i = 0; i < access->count; i++) {
        const struct access_item *item = &access->items[i];
        writer.json = json_begin_object(json_slot(&entries, nullptr), JSON_ESCAPE_GO);
        if (item->kind == ACCESS_ROLE) {
            write_role(&writer, item);
        } else if (item->kind == ACCESS_USER) {
            write_user(&writer, item, with_secrets);
        } else {
            write_rule(&writer, &item->rule);
        }
        buf_append_byte(&writer.yaml, '\n');
        json_end(&writer.json);
    }
    buf_append_str(&writer.yaml, RECORDS_YAML_TRAILER "\n");
    json_end_line(&entries);
    buf_append_slice(out, buf_slice(format == ACCESS_JSON ? &json : &writer.yaml));
    buf_fini(&json);
    buf_fini(&writer.yaml);
}
