/* What the lease commands show, in each format. */
#include "programs/common/output/print_priv.h"

#include "base/digest.h"
#include "base/text/gotext.h"
#include "base/text/json_writer.h"

/* Go's %016x of a signed number. */
void print__lease_id(int64_t id, struct buf *out)
{
    if (id < 0) {
        buf_printf(out, "-%015llx", 0 - (unsigned long long)id);
    } else {
        buf_printf(out, "%016llx", (unsigned long long)id);
    }
}

/* ---- simple ---------------------------------------------------------------------------- */

void print__simple_lease_grant(struct printer *p, const Etcdserverpb__LeaseGrantResponse *grant)
{
    buf_append_str(p->out, "lease ");
    print__lease_id(grant->id, p->out);
    buf_printf(p->out, " granted with TTL(%llds)\n", (long long)grant->ttl);
}

void print__simple_lease_revoke(struct printer *p, int64_t id,
                                const Etcdserverpb__LeaseRevokeResponse *)
{
    buf_append_str(p->out, "lease ");
    print__lease_id(id, p->out);
    buf_append_str(p->out, " revoked\n");
}

void print__simple_lease_kept(struct printer *p, const Etcdserverpb__LeaseKeepAliveResponse *kept)
{
    buf_append_str(p->out, "lease ");
    print__lease_id(kept->id, p->out);
    buf_printf(p->out, " keepalived with TTL(%lld)\n", (long long)kept->ttl);
}

void print__simple_lease_time(struct printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *time,
                              bool shows_keys)
{
    buf_append_str(p->out, "lease ");
    print__lease_id(time->id, p->out);
    if (time->grantedttl == 0 && time->ttl == -1) {
        buf_append_str(p->out, " already expired\n");
        return;
    }
    buf_printf(p->out, " granted with TTL(%llds), remaining(%llds)", (long long)time->grantedttl,
               (long long)time->ttl);
    if (shows_keys) {
        buf_append_str(p->out, ", attached keys([");
        for (size_t i = 0; i < time->n_keys; i++) {
            buf_append_str(p->out, i == 0 ? "" : " ");
            buf_append_slice(p->out, pb_bytes(time->keys[i]));
        }
        buf_append_str(p->out, "])");
    }
    buf_append_byte(p->out, '\n');
}

void print__simple_leases(struct printer *p, const Etcdserverpb__LeaseLeasesResponse *list)
{
    buf_printf(p->out, "found %zu leases\n", list->n_leases);
    for (size_t i = 0; i < list->n_leases; i++) {
        print__lease_id(list->leases[i]->id, p->out);
        buf_append_byte(p->out, '\n');
    }
}

/* ---- table ----------------------------------------------------------------------------- */

void print__table_leases(struct printer *p, const Etcdserverpb__LeaseLeasesResponse *list)
{
    static const char *const titles[] = {"Lease ID"};
    struct table *table = table_new(titles, ARRAY_LEN(titles));
    struct buf id = {0};
    for (size_t i = 0; i < list->n_leases; i++) {
        buf_reset(&id);
        print__lease_id(list->leases[i]->id, &id);
        table_cell(table, buf_slice(&id));
    }
    buf_fini(&id);
    table_draw(table, p->out);
    table_free(&table);
}

/* ---- fields ---------------------------------------------------------------------------- */

static void field_lease(struct printer *p, int64_t id)
{
    if (p->is_hex && id < 0) {
        buf_printf(p->out, "\"ID\" : -%llx\n", 0 - (unsigned long long)id);
    } else {
        buf_printf(p->out, p->is_hex ? "\"ID\" : %llx\n" : "\"ID\" : %lld\n", (long long)id);
    }
}

static void field_number(struct printer *p, const char *name, int64_t number)
{
    buf_printf(p->out, "\"%s\" : %lld\n", name, (long long)number);
}

void print__fields_lease_grant(struct printer *p, const Etcdserverpb__LeaseGrantResponse *grant)
{
    print__fields_header(p, grant->header);
    field_lease(p, grant->id);
    field_number(p, "TTL", grant->ttl);
}

void print__fields_lease_revoke(struct printer *p, int64_t,
                                const Etcdserverpb__LeaseRevokeResponse *revoke)
{
    print__fields_header(p, revoke->header);
}

void print__fields_lease_kept(struct printer *p, const Etcdserverpb__LeaseKeepAliveResponse *kept)
{
    print__fields_header(p, kept->header);
    field_lease(p, kept->id);
    field_number(p, "TTL", kept->ttl);
}

void print__fields_lease_time(struct printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *time,
                              bool)
{
    print__fields_header(p, time->header);
    field_lease(p, time->id);
    field_number(p, "TTL", time->ttl);
    field_number(p, "GrantedTTL", time->grantedttl);
    for (size_t i = 0; i < time->n_keys; i++) {
        buf_append_str(p->out, "\"Key\" : ");
        go_quote(pb_bytes(time->keys[i]), p->out);
        buf_append_byte(p->out, '\n');
    }
}

void print__fields_leases(struct printer *p, const Etcdserverpb__LeaseLeasesResponse *list)
{
    print__fields_header(p, list->header);
    for (size_t i = 0; i < list->n_leases; i++) {
        field_lease(p, list->leases[i]->id);
    }
}

/* ---- json: clientv3's own structs, in which the header's fields lie open ---------------- */

/* With -w json-hex, the ID is a hexadecimal string. */
static void json_id(const struct printer *p, struct json_writer *json, const char *name, int64_t id)
{
    if (p->is_json_hex) {
        json_put_id(json, name, (uint64_t)id);
    } else {
        json_put_i64(json, name, id);
    }
}

static struct json_writer json_begin(struct printer *p, const Etcdserverpb__ResponseHeader *maybe)
{
    const Etcdserverpb__ResponseHeader *header = print__header(maybe);
    struct json_writer json = json_begin_object(p->out, JSON_ESCAPE_GO);
    if (p->is_json_hex) {
        json_put_id(&json, "cluster_id", header->cluster_id);
        json_put_id(&json, "member_id", header->member_id);
    } else {
        json_opt_u64(&json, "cluster_id", header->cluster_id);
        json_opt_u64(&json, "member_id", header->member_id);
    }
    json_opt_u64(&json, "revision", (uint64_t)header->revision);
    json_opt_u64(&json, "raft_term", header->raft_term);
    return json;
}

void print__json_lease_grant(struct printer *p, const Etcdserverpb__LeaseGrantResponse *grant)
{
    struct json_writer json = json_begin(p, grant->header);
    json_id(p, &json, "ID", grant->id);
    json_put_i64(&json, "TTL", grant->ttl);
    json_put_str(&json, "Error", "");
    json_end_line(&json);
}

void print__json_lease_kept(struct printer *p, const Etcdserverpb__LeaseKeepAliveResponse *kept)
{
    struct json_writer json = json_begin(p, kept->header);
    json_id(p, &json, "ID", kept->id);
    json_put_i64(&json, "TTL", kept->ttl);
    json_end_line(&json);
}

void print__json_lease_time(struct printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *time,
                            bool)
{
    struct json_writer json = json_begin(p, time->header);
    json_id(p, &json, "id", time->id);
    json_put_i64(&json, "ttl", time->ttl);
    json_put_i64(&json, "granted-ttl", time->grantedttl);
    if (time->n_keys == 0) {
        json_put_null(&json, "keys");
    } else {
        json_open_array(&json, "keys");
        for (size_t i = 0; i < time->n_keys; i++) {
            if (p->is_json_hex) {
                buf_append_hex(json_open_string(&json, nullptr), pb_bytes(time->keys[i]));
                json_close_string(&json);
            } else {
                json_put_base64(&json, nullptr, pb_bytes(time->keys[i]));
            }
        }
        json_close(&json);
    }
    json_end_line(&json);
}

void print__json_leases(struct printer *p, const Etcdserverpb__LeaseLeasesResponse *list)
{
    struct json_writer json = json_begin(p, list->header);
    json_open_array(&json, "leases");
    for (size_t i = 0; i < list->n_leases; i++) {
        json_open_object(&json, nullptr);
        json_id(p, &json, "id", list->leases[i]->id);
        json_close(&json);
    }
    json_close(&json);
    json_end_line(&json);
}

/* ---- protobuf: of clientv3's own structs only the header can be encoded ------------------ */

static void protobuf_header(struct printer *p, const Etcdserverpb__ResponseHeader *header)
{
    pb_encode(print__header(header), p->out);
}

void print__protobuf_lease_grant(struct printer *p, const Etcdserverpb__LeaseGrantResponse *grant)
{
    protobuf_header(p, grant->header);
}

void print__protobuf_lease_kept(struct printer *p, const Etcdserverpb__LeaseKeepAliveResponse *kept)
{
    protobuf_header(p, kept->header);
}

void print__protobuf_lease_time(struct printer *p,
                                const Etcdserverpb__LeaseTimeToLiveResponse *time, bool)
{
    protobuf_header(p, time->header);
}

void print__protobuf_leases(struct printer *p, const Etcdserverpb__LeaseLeasesResponse *list)
{
    protobuf_header(p, list->header);
}

/* ---- the printer ----------------------------------------------------------------------- */

enum err print_lease_grant(struct printer *p, const Etcdserverpb__LeaseGrantResponse *grant)
{
    if (p->ops->lease_grant == NULL) {
        return ERR_UNSUPPORTED;
    }
    p->ops->lease_grant(p, grant);
    return ERR_OK;
}

enum err print_lease_revoke(struct printer *p, int64_t id,
                            const Etcdserverpb__LeaseRevokeResponse *revoke)
{
    if (p->ops->lease_revoke == NULL) {
        return ERR_UNSUPPORTED;
    }
    p->ops->lease_revoke(p, id, revoke);
    return ERR_OK;
}

enum err print_lease_kept(struct printer *p, const Etcdserverpb__LeaseKeepAliveResponse *kept)
{
    if (p->ops->lease_kept == NULL) {
        return ERR_UNSUPPORTED;
    }
    p->ops->lease_kept(p, kept);
    return ERR_OK;
}

enum err print_lease_time(struct printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *time,
                          bool shows_keys)
{
    if (p->ops->lease_time == NULL) {
        return ERR_UNSUPPORTED;
    }
    p->ops->lease_time(p, time, shows_keys);
    return ERR_OK;
}

void print_lease_over(struct printer *p, int64_t id)
{
    buf_append_str(p->out, "lease ");
    print__lease_id(id, p->out);
    buf_append_str(p->out, " expired or revoked.\n");
}

enum err print_leases(struct printer *p, const Etcdserverpb__LeaseLeasesResponse *list)
{
    if (p->ops->leases == NULL) {
        return ERR_UNSUPPORTED;
    }
    p->ops->leases(p, list);
    return ERR_OK;
}
