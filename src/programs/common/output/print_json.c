/* The json format: one line as Go's encoding/json writes the response structs. */
#include "programs/common/output/print_priv.h"

#include "base/text/json_writer.h"
#include "codec/json/pbjson.h"
#include "programs/common/output/readable.h"

void print__json(const struct printer *p, const void *message, struct buf *out)
{
    pbjson_encode(message, p->is_json_hex ? PBJSON_HEX : PBJSON_GO, out);
}

void print__json_line(struct printer *p, const void *message)
{
    print__json(p, message, p->out);
    buf_append_byte(p->out, '\n');
}

static void show_put(struct printer *p, const Etcdserverpb__PutResponse *put)
{
    print__json_line(p, put);
}

/* The same fields in the same order, but for what readable_member() makes of bytes. */
static void show_get_text(struct printer *p, const Etcdserverpb__RangeResponse *range)
{
    struct json_writer json = json_begin_object(p->out, JSON_ESCAPE_GO);
    print__json(p, print__header(range->header), json_slot(&json, "header"));
    if (range->n_kvs > 0) {
        json_open_array(&json, "kvs");
        for (size_t i = 0; i < range->n_kvs; i++) {
            const Mvccpb__KeyValue *kv = range->kvs[i];
            json_open_object(&json, nullptr);
            readable_member(&json, "key", pb_bytes(kv->key));
            json_opt_i64(&json, "create_revision", kv->create_revision);
            json_opt_i64(&json, "mod_revision", kv->mod_revision);
            json_opt_i64(&json, "version", kv->version);
            if (kv->value.len > 0) {
                readable_member(&json, "value", pb_bytes(kv->value));
            }
            json_opt_i64(&json, "lease", kv->lease);
            json_close(&json);
        }
        json_close(&json);
    }
    json_opt_bool(&json, "more", range->more);
    json_opt_i64(&json, "count", range->count);
    json_end_line(&json);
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

/* clientv3's own struct, whose fields have no names for JSON. Its end without a server (no header)
 * has a nil slice of events. */
static void show_watch(struct printer *p, const Etcdserverpb__WatchResponse *watch)
{
    struct json_writer json = json_begin_object(p->out, JSON_ESCAPE_GO);
    print__json(p, print__header(watch->header), json_slot(&json, "Header"));
    if (watch->n_events == 0 && watch->header == NULL) {
        json_put_null(&json, "Events");
    } else {
        json_open_array(&json, "Events");
        for (size_t i = 0; i < watch->n_events; i++) {
            print__json(p, watch->events[i], json_slot(&json, nullptr));
        }
        json_close(&json);
    }
    json_put_i64(&json, "CompactRevision", watch->compact_revision);
    json_put_bool(&json, "Canceled", watch->canceled);
    json_put_bool(&json, "Created", watch->created);
    json_put_str(&json, "CancelReason", watch->cancel_reason);
    json_end_line(&json);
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

/* Returns false after it has printed an empty list, which is null in Go. */
static bool begin_list(struct printer *p, size_t count, struct json_writer *out)
{
    if (count == 0) {
        buf_append_str(p->out, "null\n");
        return false;
    }
    *out = json_begin_array(p->out, JSON_ESCAPE_GO);
    return true;
}

static void show_health(struct printer *p, const struct print_health *list, size_t count)
{
    struct json_writer json;
    if (begin_list(p, count, &json)) {
        for (size_t i = 0; i < count; i++) {
            json_open_object(&json, nullptr);
            json_put_str(&json, "endpoint", list[i].endpoint);
            json_put_bool(&json, "health", list[i].is_healthy);
            print__took(&list[i], json_open_string(&json, "took"));
            json_close_string(&json);
            json_opt_text(&json, "error", slice_str(list[i].error));
            json_close(&json);
        }
        json_end_line(&json);
    }
}

/* [{"Endpoint":"…","<name>":{…}},…] */
static void endpoint_item(struct printer *p, struct json_writer *json, const char *endpoint,
                          const char *name, const void *message)
{
    json_open_object(json, nullptr);
    json_put_str(json, "Endpoint", endpoint);
    print__json(p, message, json_slot(json, name));
    json_close(json);
}

static void show_status(struct printer *p, const struct print_status *list, size_t count)
{
    struct json_writer json;
    if (begin_list(p, count, &json)) {
        for (size_t i = 0; i < count; i++) {
            endpoint_item(p, &json, list[i].endpoint, "Status", list[i].status);
        }
        json_end_line(&json);
    }
}

static void show_hashkv(struct printer *p, const struct print_hashkv *list, size_t count)
{
    struct json_writer json;
    if (begin_list(p, count, &json)) {
        for (size_t i = 0; i < count; i++) {
            endpoint_item(p, &json, list[i].endpoint, "HashKV", list[i].hashkv);
        }
        json_end_line(&json);
    }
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
