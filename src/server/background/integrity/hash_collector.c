/* Collects the hashes of a round (hash_collector.h). The request to another member is GET /members/hashkv with the
 * body {"revision":N}, where 0 selects its newest revision; api/etcdhttp/peer_hash.c serves it.
 *
 *   IDLE -> OWN           This member hashes its newest revision, unless the rule names another.
 *        -> OTHERS        The other members are asked concurrently, until each has responded or failed.
 *        -> OWN_LATER     If the rule uses a read index, this member hashes after one.
 *        -> IDLE */
#include "server/background/integrity/hash_collector.h"

#include "base/text/json_writer.h"
#include "codec/json/json.h"
#include "codec/proto/pb.h"
#include "server/background_task.h"

#include "rpc.pb-c.h"

#define RESPONSE_MAX ((size_t)64 * 1024)

enum collector_step : uint8_t {
    COLLECTOR_IDLE,
    COLLECTOR_OWN,
    COLLECTOR_OTHERS,
    COLLECTOR_OWN_LATER,
};

struct hash_call {
    struct hash_collector *collector;
    struct peer_call *call; /* nullptr once it has finished */
};

struct hash_collector {
    struct server *server;
    hash_collector_done_fn *done;
    void *ctx;
    enum collector_step step;
    struct hash_round round;
    struct arena arena;
    struct server_request request;            /* for the own hash */
    struct hash_call calls[RAFT_MEMBERS_MAX]; /* by position in `round.others` */
    size_t waiting;                           /* the calls in flight */
    int64_t requested_revision;               /* of those calls */
};

static void request_others(struct hash_collector *collector, raft_id only);

static const struct hash_rule *rule_of(const struct hash_collector *collector)
{
    return hash_rule_of(collector->round.trigger);
}

static void end_round(struct hash_collector *collector, enum status status)
{
    ASSERT(collector->step != COLLECTOR_IDLE);
    ASSERT(collector->waiting == 0);
    collector->step = COLLECTOR_IDLE;
    collector->done(collector->ctx, status, &collector->round);
}

/* ---- this member's hash ---------------------------------------------------------------------- */

static enum status read_own_hash(struct hash_collector *collector, struct member_hash *out)
{
    const struct server_request *request = &collector->request;
    Etcdserverpb__HashKVResponse *response = nullptr;
    if (collector->server->is_stopping) {
        return STATUS_STOPPED;
    }
    if (request->status != STATUS_OK) {
        return request->status;
    }
    enum err err = pb_decode(&collector->arena, &etcdserverpb__hash_kvresponse__descriptor,
                             request->reply, &response, nullptr);
    ASSERT(err == ERR_OK); /* This member has encoded it. */
    *out = (struct member_hash){.member = collector->server->machine->member_id,
                                .has_hash = true,
                                .hash = response->hash,
                                .hash_revision = response->hash_revision,
                                .compact_revision = response->compact_revision,
                                .revision = response->header->revision};
    return STATUS_OK;
}

/* Ends a round at another member's revision, in which the hash after the read index is this member's only one. */
static void end_peer_round(struct hash_collector *collector, enum status status)
{
    struct hash_round *round = &collector->round;
    if (status == STATUS_FUTURE_REVISION) {
        /* The error is a result: this member has at most the revision before. */
        round->own_later.revision = round->others[0].revision - 1;
        end_round(collector, STATUS_OK);
        return;
    }
    round->own = round->own_later;
    /* A hash that a compaction has stored names the compaction before it. Members state "none" as -1 or 0. */
    round->own_later.compact_revision =
        MAX(mvcc_compact_revision(collector->server->machine->mvcc), 0);
    end_round(collector, status);
}

static void on_own_hash(struct server_request *request)
{
    struct hash_collector *collector = CONTAINER_OF(request, struct hash_collector, request);
    struct hash_round *round = &collector->round;
    bool is_first = collector->step == COLLECTOR_OWN;
    ASSERT(is_first || collector->step == COLLECTOR_OWN_LATER);
    enum status status = read_own_hash(collector, is_first ? &round->own : &round->own_later);
    arena_reset(&collector->arena);
    if (is_first && status == STATUS_OK) {
        request_others(collector, RAFT_NONE);
    } else if (rule_of(collector)->point == AT_PEER_REVISION) {
        end_peer_round(collector, status);
    } else {
        end_round(collector, status);
    }
}

static void request_own_hash(struct hash_collector *collector, enum collector_step step,
                             int64_t revision)
{
    Etcdserverpb__HashKVRequest *message =
        pb_new(&collector->arena, &etcdserverpb__hash_kvrequest__descriptor);
    message->revision = revision;
    collector->step = step;
    collector->request = (struct server_request){
        .kind = REQUEST_HASH_KV,
        .is_serializable = step != COLLECTOR_OWN_LATER,
        .message = message,
        .arena = &collector->arena,
        .done = on_own_hash,
    };
    server_submit_own(collector->server, &collector->request);
}

/* ---- the others' hashes ---------------------------------------------------------------------- */

static void on_others_done(struct hash_collector *collector)
{
    const struct hash_rule *rule = rule_of(collector);
    struct member_hash *peer = &collector->round.others[0];
    if (rule->point != AT_PEER_REVISION && rule->uses_read_index) {
        request_own_hash(collector, COLLECTOR_OWN_LATER, 0);
    } else if (rule->point != AT_PEER_REVISION) {
        end_round(collector, STATUS_OK);
    } else if (peer->has_hash && peer->revision > 0) {
        request_own_hash(collector, COLLECTOR_OWN_LATER, peer->revision);
    } else {
        peer->has_hash = false;
        end_round(collector, STATUS_OK);
    }
}

/* Returns a signed field, since a compact revision may be -1. A missing field is 0, because upstream etcd omits
 * zeros. */
static int64_t int_field(const struct json *json, const char *name)
{
    const struct json *value = json_get(json, name);
    return value != NULL && value->kind == JSON_INT ? value->integer : 0;
}

static bool parse_response(struct member_hash *hash, struct slice body)
{
    struct arena arena;
    struct json *json = NULL;
    arena_init(&arena);
    bool is_read = json_parse(&arena, body, &json, NULL) == ERR_OK && json->kind == JSON_OBJECT;
    if (is_read) {
        hash->revision = int_field(json_get(json, "header"), "revision");
        hash->compact_revision = int_field(json, "compact_revision");
        hash->hash = (uint32_t)int_field(json, "hash");
    }
    arena_fini(&arena);
    return is_read;
}

static void on_hash_response(void *ctx, const struct peer_response *response)
{
    struct hash_call *call = ctx;
    struct hash_collector *collector = call->collector;
    struct member_hash *hash = &collector->round.others[call - collector->calls];
    int64_t requested = collector->requested_revision;
    call->call = nullptr;
    hash->has_hash = response->status == 200 && parse_response(hash, response->body);
    hash->hash_revision = requested != 0 ? requested : hash->revision;
    if (!hash->has_hash) {
        struct errbuf why;
        struct slice text = response->why != nullptr ? slice_str(response->why) : response->body;
        errf(&why, ERR_IO, "%.*s", (int)MIN(text.len, 200), (const char *)text.data);
        LOG_WARN(&collector->server->log, "failed hash kv request",
                 log_hex("local-member-id", collector->server->machine->member_id),
                 log_i64("requested-revision", requested), log_hex("remote-peer-id", hash->member),
                 log_error(why.text));
    }
    ASSERT(collector->waiting > 0);
    if (--collector->waiting == 0) {
        on_others_done(collector);
    }
}

/* `only` is RAFT_NONE for all members. */
static void request_others(struct hash_collector *collector, raft_id only)
{
    struct server *server = collector->server;
    struct hash_round *round = &collector->round;
    const struct member_set *members = server->machine->members;
    enum hash_point point = rule_of(collector)->point;
    collector->step = COLLECTOR_OTHERS;
    collector->requested_revision =
        point == AT_EACH_NEWEST || point == AT_PEER_REVISION ? 0 : round->own.hash_revision;
    struct buf body = {0};
    struct json_writer json = json_begin_object(&body, JSON_ESCAPE_GO);
    json_put_i64(&json, "revision", collector->requested_revision);
    json_end(&json);
    const struct peer_request request = {
        .method = "GET",
        .path = "/members/hashkv",
        .content_type = "application/json",
        .body = buf_slice(&body),
        .timeout_ns = (uint64_t)config_request_timeout_ns(server->config),
        .response_max = RESPONSE_MAX,
    };
    for (size_t i = 0; i < member_set_count(members); i++) {
        raft_id id = member_set_at(members, i)->id;
        if (id != server->machine->member_id && !member_is_replica(member_set_at(members, i)) &&
            (only == RAFT_NONE || id == only) && round->count < ARRAY_LEN(round->others)) {
            struct hash_call *call = &collector->calls[round->count];
            round->others[round->count++].member = id;
            collector->waiting++;
            call->collector = collector;
            call->call = peers_call(server->peers, id, &request, on_hash_response, call);
        }
    }
    buf_fini(&body);
    if (collector->waiting == 0) {
        on_others_done(collector);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

struct hash_collector *hash_collector_new(struct server *server, hash_collector_done_fn *done,
                                          void *ctx)
{
    struct hash_collector *collector = BACKGROUND_NEW(server, struct hash_collector);
    collector->server = server;
    collector->done = done;
    collector->ctx = ctx;
    background_arena_init(server, &collector->arena);
    return collector;
}

void hash_collector_begin(struct hash_collector *collector, struct hash_request request)
{
    enum hash_point point = hash_rule_of(request.trigger)->point;
    struct hash_round *round = &collector->round;
    ASSERT(collector->step == COLLECTOR_IDLE);
    ASSERT(point != AT_ENTRY);
    ASSERT((point == AT_COMPACTION) == (request.stored != nullptr));
    ASSERT((point == AT_PEER_REVISION) == (request.peer != RAFT_NONE));
    *round = (struct hash_round){.trigger = request.trigger,
                                 .own.member = collector->server->machine->member_id};
    if (request.stored != nullptr) {
        round->own.has_hash = true;
        round->own.hash = request.stored->hash;
        round->own.hash_revision = request.stored->hash_revision;
        round->own.compact_revision = request.stored->compact_revision;
    }
    if (point == AT_COMPACTION || point == AT_PEER_REVISION) {
        request_others(collector, request.peer);
    } else {
        request_own_hash(collector, COLLECTOR_OWN, 0);
    }
}

void hash_collector_cancel(struct hash_collector *collector)
{
    for (size_t i = 0; i < collector->round.count; i++) {
        peer_call_cancel(&collector->calls[i].call);
    }
    collector->waiting = 0;
}

bool hash_collector_is_idle(const struct hash_collector *collector)
{
    return collector->step == COLLECTOR_IDLE;
}
