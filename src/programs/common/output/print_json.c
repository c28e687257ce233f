/* The json format: one line as Go's encoding/json writes the response structs. */
#include "programs/common/output/print_priv.h"

#include "codec/json/json.h"
#include "codec/json/pbjson.h"
#include "programs/common/output/readable.h"

void print__json(struct printer *p, const void *message)
{
    pbjson_encode(message, p->is_json_hex ? PBJSON_HEX : PBJSON_GO, p->out);
}

void print__json_line(struct printer *p, const void *message)
{
    print__json(p, message);
    buf_append_byte(p->out, '\n');
}

static void show_put(struct printer *p, const Etcdserverpb__PutResponse *put)
{
    print__json_line(p, put);
}

static void number(struct printer *p, const char *name, int64_t value)
{
    if (value != 0) {
        buf_printf(p->out, ",\"%s\":%lld", name, (long long)value);
    }
}

/* The same fields in the same order, but for what readable_member() makes of bytes. */
static void show_get_text(struct printer *p, const Etcdserverpb__RangeResponse *range)
{
    buf_append_str(p->out, "{\"header\":");
    print__json(p, print__header(range->header));
    for (size_t i = 0; i < range->n_kvs; i++) {
        const Mvccpb__KeyValue *kv = range->kvs[i];
        buf_append_str(p->out, i == 0 ? ",\"kvs\":[{" : ",{");
        readable_member("key", pb_bytes(kv->key), p->out);
        number(p, "create_revision", kv->create_revision);
        number(p, "mod_revision", kv->mod_revision);
        number(p, "version", kv->version);
        if (kv->value.len > 0) {
            buf_append_byte(p->out, ',');
            readable_member("value", pb_bytes(kv->value), p->out);
        }
        number(p, "lease", kv->lease);
        buf_append_byte(p->out, '}');
    }
    buf_append_str(p->out, range->n_kvs > 0 ? "]" : "");
    buf_append_str(p->out, range->more ? ",\"more\":true" : "");
    number(p, "count", range->count);
    buf_append_str(p->out, "}\n");
}

static void show_get(struct printer *p, const Etcdserverpb__RangeResponse *range)
{
    if (p->has_text) {
        show_get_text(p, range);
    } else {
        print__json_line(p, range);
    }
}

static void show_del(struct printer *p, const Etcdserverpb__DeleteRangeResponse *del)
{
    print__json_line(p, del);
}

static void show_txn(struct printer *p, const Etcdserverpb__TxnResponse *txn)
{
    print__json_line(p, txn);
}

static void show_alarms(struct printer *p, const Etcdserverpb__AlarmResponse *alarms,
                        const Etcdserverpb__MemberListResponse *)
{
    print__json_line(p, alarms);
}

static void show_lease_revoke(struct printer *p, int64_t,
                              const Etcdserverpb__LeaseRevokeResponse *revoke)
{
    print__json_line(p, revoke);
}

static void show_string(struct printer *p, const char *text)
{
    json_append_string(p->out, slice_str(text));
}

/* clientv3's own struct, whose fields have no names for JSON. Its end without a server (no header)
 * has a nil slice of events. */
static void show_watch(struct printer *p, const Etcdserverpb__WatchResponse *watch)
{
    buf_append_str(p->out, "{\"Header\":");
    print__json(p, print__header(watch->header));
    buf_append_str(p->out, ",\"Events\":");
    for (size_t i = 0; i < watch->n_events; i++) {
        buf_append_byte(p->out, i == 0 ? '[' : ',');
        print__json(p, watch->events[i]);
    }
    buf_append_str(p->out, watch->n_events > 0 ? "]" : watch->header == NULL ? "null" : "[]");
    buf_printf(p->out, ",\"CompactRevision\":%lld,\"Canceled\":%s,\"Created\":%s,\"CancelReason\":",
               (long long)watch->compact_revision, watch->canceled ? "true" : "false",
               watch->created ? "true" : "false");
    show_string(p, watch->cancel_reason);
    buf_append_str(p->out, "}\n");
}

/* Compatibility: --hex changes the JSON of the member commands and of no others. */
static void show_membership(struct printer *p, const void *message)
{
    pbjson_encode(message, p->is_hex || p->is_json_hex ? PBJSON_HEX : PBJSON_GO, p->out);
    buf_append_byte(p->out, '\n');
}

static void show_members(struct printer *p, const Etcdserverpb__MemberListResponse *list)
{
    show_membership(p, list);
}

static void show_member_change(struct printer *p, const struct print_member_change *change)
{
    show_membership(p, change->answer);
}

/* A nil slice is null in Go. */
static void end_list(struct printer *p, size_t count)
{
    buf_append_str(p->out, count == 0 ? "null\n" : "]\n");
}

static void show_health(struct printer *p, const struct print_health *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        buf_append_str(p->out, i == 0 ? "[" : ",");
        buf_append_str(p->out, "{\"endpoint\":");
        show_string(p, list[i].endpoint);
        buf_printf(p->out, ",\"health\":%s,\"took\":\"", list[i].is_healthy ? "true" : "false");
        print__took(&list[i], p->out);
        buf_append_byte(p->out, '"');
        if (list[i].error[0] != 0) {
            buf_append_str(p->out, ",\"error\":");
            show_string(p, list[i].error);
        }
        buf_append_byte(p->out, '}');
    }
    end_list(p, count);
}

/* [{"Endpoint":"…","<name>":{…}},…] */
static void endpoint_item(struct printer *p, size_t index, const char *endpoint, const char *name,
                          const void *message)
{
    buf_append_str(p->out, index == 0 ? "[" : ",");
    buf_append_str(p->out, "{\"Endpoint\":");
    show_string(p, endpoint);
    buf_printf(p->out, ",\"%s\":", name);
    print__json(p, message);
    buf_append_byte(p->out, '}');
}

static void show_status(struct printer *p, const struct print_status *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        endpoint_item(p, i, list[i].endpoint, "Status", list[i].status);
    }
    end_list(p, count);
}

static void show_hashkv(struct printer *p, const struct print_hashkv *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        endpoint_item(p, i, list[i].endpoint, "HashKV", list[i].hashkv);
    }
    end_list(p, count);
}

static void show_move_leader(struct printer *p, uint64_t, uint64_t,
                             const Etcdserverpb__MoveLeaderResponse *move)
{
    print__json_line(p, move);
}

static void show_downgrade(struct printer *p, const char *,
                           const Etcdserverpb__DowngradeResponse *downgrade)
{
    print__json_line(p, downgrade);
}

const struct print_ops print_json_ops = {
    .put = show_put,
    .get = show_get,
    .del = show_del,
    .txn = show_txn,
    .watch = show_watch,
    .members = show_members,
    .member_change = show_member_change,
    .alarms = show_alarms,
    .lease_grant = print__json_lease_grant,
    .lease_revoke = show_lease_revoke,
    .lease_kept = print__json_lease_kept,
    .lease_time = print__json_lease_time,
    .leases = print__json_leases,
    .health = show_health,
    .status = show_status,
    .hashkv = show_hashkv,
    .move_leader = show_move_leader,
    .downgrade = show_downgrade,
};
