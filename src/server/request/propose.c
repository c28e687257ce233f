/* Encodes requests as Raft entries, both those of clients and the member's own. */
#include "server/request/requests_priv.h"

#include "base/text/utf8.h"
#include "codec/proto/pb.h"
#include "codec/proto/pb_text.h"
#include "codec/proto/pbwire.h"
#include "codec/proto/raftpb.h"
#include "server/request/precheck.h"

#include "etcdserver.pb-c.h"
#include "membership.pb-c.h"

#include <inttypes.h>
#include <stdio.h>

/* Protobuf field numbers: `header` in an InternalRaftRequest, the fields of that RequestHeader, and the ID in a v2
 * request. HEADER_DIALECT is an extension of etcd.c, and holds the entry's dialect plus one. */
enum {
    HEADER = 100,
    HEADER_ID = 1,
    HEADER_USER = 2,
    HEADER_REVISION = 3,
    HEADER_DIALECT = 2000,
    V2_ID = 1
};

/* Encodes an InternalRaftRequest as etcd 3.7 does. The client's own bytes never enter the log, because releases read
 * other encodings differently: up to 3.6, a range_end that is present but empty means all later keys. Keys and values
 * are still copied only once, since the decoded message borrows them. */
static struct raft_payload *encode_v3_entry(uint64_t id, const struct identity *who,
                                            dialect_flags dialect, enum request_kind kind,
                                            const void *message)
{
    uint32_t field = request_type(kind)->field;
    bool has_dialect = precheck_needs_dialect(dialect, who, kind, message);
    ASSERT(id != 0);
    ASSERT(field != 0); /* requests of this kind go through the log */
    size_t user_len = pb_text_put(who->user, NULL);
    bool has_revision = user_len > 0 && who->auth_revision != 0;
    size_t head_len = pbwire_uint_size(HEADER_ID, id);
    head_len += user_len > 0 ? pbwire_bytes_size(HEADER_USER, user_len) : 0;
    head_len += has_revision ? pbwire_uint_size(HEADER_REVISION, who->auth_revision) : 0;
    head_len += has_dialect ? pbwire_uint_size(HEADER_DIALECT, dialect + 1) : 0;
    size_t body_len = pb_size(message);
    size_t len = pbwire_bytes_size(field, body_len) + pbwire_bytes_size(HEADER, head_len);
    struct raft_payload *payload = raft_payload_new(len);
    uint8_t *at = payload->bytes;
    /* Fields are written in the order of their numbers, so the request precedes or follows the header. */
    if (field < HEADER) {
        at = pb_put(pbwire_put_head(at, field, body_len), body_len, message);
    }
    at = pbwire_put_head(at, HEADER, head_len);
    at = pbwire_put_uint(at, HEADER_ID, id);
    if (user_len > 0) {
        at = pbwire_put_head(at, HEADER_USER, user_len);
        at += pb_text_put(who->user, at);
    }
    if (has_revision) {
        at = pbwire_put_uint(at, HEADER_REVISION, who->auth_revision);
    }
    if (has_dialect) {
        at = pbwire_put_uint(at, HEADER_DIALECT, dialect + 1);
    }
    if (field > HEADER) {
        at = pb_put(pbwire_put_head(at, field, body_len), body_len, message);
    }
    ASSERT(at == payload->bytes + len);
    return payload;
}

/* Compatibility: a v2 request is stored in the Raft log without an envelope, and begins with its ID. */
static struct raft_payload *encode_v2_entry(uint64_t id, struct slice encoded)
{
    ASSERT(id != 0);
    ASSERT(encoded.len > 0);
    size_t head_len = pbwire_uint_size(V2_ID, id);
    struct raft_payload *payload = raft_payload_new(head_len + encoded.len);
    uint8_t *at = pbwire_put_uint(payload->bytes, V2_ID, id);
    memcpy(at, encoded.data, encoded.len);
    return payload;
}

struct raft_payload *server__encode(struct server *server, struct server_request *request)
{
    request->id = id_generator_next(&server->ids);
    request->dialect = server->machine->dialects.own;
    if (request->kind == REQUEST_V2) {
        return encode_v2_entry(request->id, request->encoded);
    }
    return encode_v3_entry(request->id, &request->who, request->dialect, request->kind,
                           request->message);
}

/* Compatibility: the limit applies to the entry as upstream would write it, without a dialect. */
static bool is_too_large(const struct server *server, const struct server_request *request,
                         const struct raft_payload *payload)
{
    uint64_t limit = server->config->max_request_bytes;
    if (payload->len > limit &&
        precheck_needs_dialect(request->dialect, &request->who, request->kind, request->message)) {
        limit += pbwire_uint_size(HEADER_DIALECT, request->dialect + 1);
    }
    return payload->len > limit;
}

enum status server__encode_write(struct server *server, struct server_request *request)
{
    struct raft_payload *payload = server__encode(server, request);
    if (is_too_large(server, request, payload)) {
        raft_payload_unref(&payload);
        return STATUS_REQUEST_TOO_LARGE;
    }
    server__attach(server, request, payload);
    return STATUS_OK;
}

uint64_t server__request_id(struct slice entry)
{
    struct pbwire_iter it = pbwire_iter_init(entry);
    struct pbwire_field field;
    uint64_t v2_id = 0;
    while (pbwire_next(&it, &field)) {
        if (field.number == V2_ID && field.type == PBWIRE_VARINT) {
            v2_id = field.value;
        }
        if (field.number != HEADER || field.type != PBWIRE_BYTES) {
            continue;
        }
        struct pbwire_iter header = pbwire_iter_init(field.bytes);
        while (pbwire_next(&header, &field)) {
            if (field.number == HEADER_ID && field.type == PBWIRE_VARINT) {
                return field.value;
            }
        }
        return 0;
    }
    return v2_id;
}

struct raft_payload *server__encode_own(struct server *server, enum request_kind kind,
                                        const void *message)
{
    struct identity self = server_own_identity(server);
    return encode_v3_entry(id_generator_next(&server->ids), &self, server->machine->dialects.own,
                           kind, message);
}

struct raft_payload *server__encode_nospace(struct server *server)
{
    Etcdserverpb__AlarmRequest alarm = ETCDSERVERPB__ALARM_REQUEST__INIT;
    alarm.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    alarm.memberid = server->machine->member_id;
    alarm.alarm = ETCDSERVERPB__ALARM_TYPE__NOSPACE;
    return server__encode_own(server, REQUEST_ALARM, &alarm);
}

/* Encodes a request of the v2 API. Every scalar is written, as gogo does for proto2. */
struct raft_payload *server__encode_v2(struct server *server, char *method, struct slice path,
                                       struct slice value, wall_ns time)
{
    Etcdserverpb__Request request = ETCDSERVERPB__REQUEST__INIT;
    request.has_id = request.has_dir = request.has_previndex = request.has_expiration =
        request.has_wait = request.has_since = request.has_recursive = request.has_sorted =
            request.has_quorum = request.has_time = request.has_stream = true;
    request.has_path = request.has_val = request.has_prevvalue = true;
    request.id = id_generator_next(&server->ids);
    request.method = method;
    request.time = time;
    request.path = pb_binary(path);
    request.val = pb_binary(value);
    struct buf encoded = {0};
    pb_encode(&request, &encoded);
    struct raft_payload *payload = raft_payload_copy(buf_slice(&encoded));
    buf_fini(&encoded);
    return payload;
}

static struct raft_payload *encode_v2_put(struct server *server, struct slice path,
                                          struct slice value)
{
    static char put[] = "PUT";
    return server__encode_v2(server, put, path, value, 0);
}

/* Replaces what is not UTF-8 by U+FFFD, as the JSON of the member's row does. */
static char *as_utf8(struct arena *arena, const char *text)
{
    struct buf valid = {0};
    for (struct slice rest = slice_str(text); rest.len > 0;) {
        size_t len = utf8_len(rest);
        buf_append_slice(&valid, len == 0 ? SLICE("\xef\xbf\xbd") : slice_of(rest.data, len));
        rest = slice_skip(rest, len == 0 ? 1 : len);
    }
    char *copy = pb_text_escape(arena, buf_slice(&valid));
    buf_fini(&valid);
    return copy;
}

/* Encodes this member's name and client URLs, which it publishes at each start. encode_v2_publish() has the same in v2
 * form. */
static struct raft_payload *encode_v3_publish(struct server *server)
{
    const struct url_list *urls = &server->config->advertise_client_urls;
    struct arena arena;
    arena_init(&arena);
    Membershippb__ClusterMemberAttrSetRequest *set =
        pb_new(&arena, &membershippb__cluster_member_attr_set_request__descriptor);
    Membershippb__Attributes *attributes = pb_new(&arena, &membershippb__attributes__descriptor);
    attributes->name = as_utf8(&arena, server->config->name);
    attributes->client_urls = arena_alloc(&arena, (urls->count + 1) * sizeof(char *));
    for (size_t i = 0; i < urls->count; i++) {
        attributes->client_urls[attributes->n_client_urls++] = as_utf8(&arena, urls->items[i].text);
    }
    set->member_id = server->machine->member_id;
    set->member_attributes = attributes;
    struct raft_payload *payload = server__encode_own(server, REQUEST_ATTRIBUTES_SET, set);
    arena_fini(&arena);
    return payload;
}

static struct raft_payload *encode_v2_publish(struct server *server)
{
    char path[64];
    struct buf value = {0};
    struct member self = {.id = server->machine->member_id,
                          .name = mem_strdup(server->config->name)};
    for (size_t i = 0; i < server->config->advertise_client_urls.count; i++) {
        member_urls_add(&self.client_urls,
                        slice_str(server->config->advertise_client_urls.items[i].text));
    }
    member_encode_attributes(&self, &value);
    snprintf(path, sizeof(path), "/0/members/%" PRIx64 "/attributes", server->machine->member_id);
    struct raft_payload *payload = encode_v2_put(server, slice_str(path), buf_slice(&value));
    buf_fini(&value);
    member_fini(&self);
    return payload;
}

/* Takes ownership of the same change in v2 and in v3 form, and returns the entry in `form` (state/entry_form.h). A
 * portable entry is one InternalRaftRequest with both, so that every release finds a form that it applies. */
static struct raft_payload *metadata_entry(enum entry_form form, struct raft_payload *v2,
                                           struct raft_payload *v3)
{
    ASSERT(form != ENTRY_V2_DATA);
    struct raft_payload *payload = NULL;
    if (form == ENTRY_PORTABLE) {
        uint32_t field = request_type(REQUEST_V2)->field;
        payload = raft_payload_new(pbwire_bytes_size(field, v2->len) + v3->len);
        uint8_t *at = pbwire_put_head(payload->bytes, field, v2->len);
        memcpy(at, v2->bytes, v2->len);
        memcpy(at + v2->len, v3->bytes, v3->len);
    } else {
        payload = raft_payload_ref(form == ENTRY_V2_METADATA ? v2 : v3);
    }
    raft_payload_unref(&v2);
    raft_payload_unref(&v3);
    ASSERT(entry_form_of(raft_payload_slice(payload)) == form);
    return payload;
}

struct raft_payload *server__encode_publish(struct server *server, enum entry_form form)
{
    struct raft_payload *v2 = encode_v2_publish(server);
    return metadata_entry(form, v2, encode_v3_publish(server));
}

struct raft_payload *server__encode_version(struct server *server, char *version,
                                            enum entry_form form)
{
    Membershippb__ClusterVersionSetRequest set;
    membershippb__cluster_version_set_request__init(&set);
    set.ver = version;
    struct raft_payload *v2 = encode_v2_put(server, SLICE("/0/version"), slice_str(version));
    return metadata_entry(form, v2, server__encode_own(server, REQUEST_VERSION_SET, &set));
}

uint64_t server__change_id(struct slice entry)
{
    struct raftpb_conf_change change;
    return raftpb_conf_change_decode(entry, &change) == ERR_OK ? change.id : 0;
}
