/* Fetches the other members' key-value hashes at one revision from their peer ports: GET /members/hashkv with the
 * body {"revision":N}. api/etcdhttp/peer_hash.c serves that endpoint. */
#include "server/background/tasks.h"

#include "base/text/json_writer.h"
#include "codec/json/json.h"
#include "server/background/integrity/integrity.h"

#include <stdio.h>

#define RESPONSE_MAX ((size_t)64 * 1024)

struct peer_hashes *peer_hashes_new(struct server *server)
{
    struct peer_hashes *hashes = NEW(struct peer_hashes);
    hashes->server = server;
    return hashes;
}

void peer_hashes_free(struct peer_hashes **hashes)
{
    if (*hashes != NULL) {
        peer_hashes_cancel(*hashes);
        mem_free(*hashes);
        *hashes = NULL;
    }
}

void peer_hashes_cancel(struct peer_hashes *hashes)
{
    for (size_t i = 0; i < hashes->count; i++) {
        peer_call_cancel(&hashes->of[i].call);
    }
    hashes->waiting = 0;
    hashes->count = 0;
}

/* Returns a signed field, since a compact revision may be -1. A missing field is 0, because upstream etcd omits
 * zeros. */
static int64_t int_field(const struct json *json, const char *name)
{
    const struct json *value = json_get(json, name);
    return value != NULL && value->kind == JSON_INT ? value->integer : 0;
}

static bool parse_response(struct peer_hash *hash, struct slice body)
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
    struct peer_hash *hash = ctx;
    struct peer_hashes *hashes = hash->hashes;
    hash->call = NULL;
    hash->has_hash = response->status == 200 && parse_response(hash, response->body);
    if (!hash->has_hash) {
        struct errbuf why;
        struct slice text = response->why != nullptr ? slice_str(response->why) : response->body;
        errf(&why, ERR_IO, "%.*s", (int)MIN(text.len, 200), (const char *)text.data);
        LOG_WARN(&hashes->server->log, "failed hash kv request",
                 log_hex("local-member-id", hashes->server->machine->member_id),
                 log_i64("requested-revision", hashes->revision),
                 log_hex("remote-peer-id", hash->member), log_error(why.text));
    }
    ASSERT(hashes->waiting > 0);
    if (--hashes->waiting == 0) {
        hashes->done(hashes->ctx);
    }
}

/* `only` is RAFT_NONE for all members. */
static void request_hashes(struct peer_hashes *hashes, raft_id only, int64_t revision,
                           void (*done)(void *ctx), void *ctx)
{
    struct server *server = hashes->server;
    const struct member_set *members = server->machine->members;
    struct buf body = {0};
    struct json_writer json = json_begin_object(&body, JSON_ESCAPE_GO);
    json_put_i64(&json, "revision", revision);
    json_end(&json);
    const struct peer_request request = {
        .method = "GET",
        .path = "/members/hashkv",
        .content_type = "application/json",
        .body = buf_slice(&body),
        .timeout_ns = (uint64_t)config_request_timeout_ns(server->config),
        .response_max = RESPONSE_MAX,
    };
    peer_hashes_cancel(hashes);
    hashes->revision = revision;
    hashes->done = done;
    hashes->ctx = ctx;
    for (size_t i = 0; i < member_set_count(members); i++) {
        raft_id id = member_set_at(members, i)->id;
        if (id != server->machine->member_id && !member_is_replica(member_set_at(members, i)) &&
            (only == RAFT_NONE || id == only) && hashes->count < ARRAY_LEN(hashes->of)) {
            struct peer_hash *hash = &hashes->of[hashes->count++];
            *hash = (struct peer_hash){.hashes = hashes, .member = id};
            hashes->waiting++;
            hash->call = peers_call(server->peers, id, &request, on_hash_response, hash);
        }
    }
    buf_fini(&body);
    if (hashes->waiting == 0) {
        done(ctx);
    }
}

void peer_hashes_request(struct peer_hashes *hashes, int64_t revision, void (*done)(void *ctx),
                         void *ctx)
{
    request_hashes(hashes, RAFT_NONE, revision, done, ctx);
}

void peer_hashes_request_one(struct peer_hashes *hashes, raft_id member, void (*done)(void *ctx),
                             void *ctx)
{
    ASSERT(member != RAFT_NONE);
    request_hashes(hashes, member, 0, done, ctx);
}
