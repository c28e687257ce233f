/* The peer port as other programs see it: the checks of rafthttp, in the order and with the messages of etcd 3.4.23,
 * 3.5.36 and 3.6.17. */
#include "peer/peer_fixture.h"

#include "base/mem.h"
#include "net/client/http_client.h"
#include "peer/peer_codec.h"

#include "unit.h"

/* A request from host 0 to the peer port of host 1, and what came back. */
struct exchange {
    struct http_call *call;
    unsigned status;
    struct buf body;
    char version[32];
    char cluster[32];
    char allow[32];
    bool is_over;
};

static void copy_field(const struct http_call *call, const char *name, char out[32])
{
    struct slice value = SLICE_EMPTY;
    http_call_field(call, name, &value);
    snprintf(out, 32, "%.*s", (int)value.len, (const char *)value.data);
}

static void on_head(struct http_call *call, unsigned status, void *ctx)
{
    struct exchange *exchange = ctx;
    exchange->status = status;
    copy_field(call, "x-server-version", exchange->version);
    copy_field(call, "x-etcd-cluster-id", exchange->cluster);
    copy_field(call, "allow", exchange->allow);
}

static void on_body(struct http_call *, struct slice bytes, void *ctx)
{
    buf_append_slice(&((struct exchange *)ctx)->body, bytes);
}

static void on_end(struct http_call *, enum err, const char *, void *ctx)
{
    ((struct exchange *)ctx)->is_over = true;
}

static const struct http_call_handler handler = {.head = on_head, .body = on_body, .end = on_end};

/* Fields as "Name: value" in order, ending with NULL. */
static void send_request(struct peer_world *w, struct http_client *client, const char *method,
                         const char *path, const char *const *fields, struct slice body,
                         struct exchange *out)
{
    struct http_field list[16];
    struct http_call_options options = {.url = "http://10.0.0.2:2380",
                                        .method = method,
                                        .path = path,
                                        .fields = list,
                                        .body = body,
                                        .handler = &handler,
                                        .ctx = out};
    *out = (struct exchange){0};
    for (; fields[options.field_count] != NULL; options.field_count++) {
        struct slice name;
        struct slice value = slice_split(slice_str(fields[options.field_count]), ':', &name);
        list[options.field_count] = (struct http_field){name, slice_skip(value, 1)};
    }
    out->call = http_call_start(client, &options);
    peer_world_run(w, 20 * NS_PER_MS);
}

#define VERSION "X-Server-Version: 3.5.30"
#define MIN_CLUSTER "X-Min-Cluster-Version: 3.0.0"
#define CLUSTER "X-Etcd-Cluster-ID: c1"
#define FROM "X-Server-From: a1"
#define TO "X-Raft-To: a2"

TEST(peer_serve, each_check_has_its_status_and_text_and_comes_in_its_order)
{
    static const struct {
        const char *method;
        const char *path;
        const char *fields[8];
        unsigned status;
        const char *body;
    } rows[] = {
        {"POST", "/raft/stream/msgapp/a1", {NULL}, 405, "Method Not Allowed\n"},
        {"GET", "/raft/stream/x", {NULL}, 412, "incompatible version\n"},
        {"GET",
         "/raft/stream/x",
         {"X-Server-Version: 2.3.8", MIN_CLUSTER, CLUSTER, NULL},
         412,
         "incompatible version\n"},
        {"GET",
         "/raft/stream/x",
         {"X-Server-Version: x", MIN_CLUSTER, CLUSTER, NULL},
         412,
         "incompatible version\n"},
        {"GET",
         "/raft/stream/x",
         {VERSION, "X-Min-Cluster-Version: 3.7.0", CLUSTER, NULL},
         412,
         "incompatible version\n"},
        {"GET",
         "/raft/stream/x",
         {VERSION, MIN_CLUSTER, "X-Etcd-Cluster-ID: 0c1", NULL},
         412,
         "cluster ID mismatch\n"},
        {"GET", "/raft/stream/x", {VERSION, MIN_CLUSTER, CLUSTER, NULL}, 404, "invalid path\n"},
        {"GET",
         "/raft/stream/other/a1",
         {VERSION, MIN_CLUSTER, CLUSTER, NULL},
         404,
         "invalid path\n"},
        {"GET",
         "/raft/stream/msgapp/a1/a",
         {VERSION, MIN_CLUSTER, CLUSTER, NULL},
         404,
         "invalid path\n"},
        {"GET", "/raft/stream/", {VERSION, MIN_CLUSTER, CLUSTER, NULL}, 404, "invalid path\n"},
        {"GET",
         "/raft/stream/message/",
         {VERSION, MIN_CLUSTER, CLUSTER, NULL},
         404,
         "invalid from\n"},
        {"GET",
         "/raft/stream/msgapp/xyz",
         {VERSION, MIN_CLUSTER, CLUSTER, NULL},
         404,
         "invalid from\n"},
        {"GET",
         "/raft/stream/msgapp/dead",
         {VERSION, MIN_CLUSTER, CLUSTER, NULL},
         410,
         "removed member\n"},
        {"GET",
         "/raft/stream/msgapp/b1",
         {VERSION, MIN_CLUSTER, CLUSTER, NULL},
         404,
         "error sender not found\n"},
        {"GET",
         "/raft/stream/msgapp/a1",
         {VERSION, MIN_CLUSTER, CLUSTER, NULL},
         412,
         "to field mismatch\n"},
        {"GET",
         "/raft/stream/message/a1",
         {VERSION, MIN_CLUSTER, CLUSTER, "X-Raft-To: a3", NULL},
         412,
         "to field mismatch\n"},
        {"GET", "/raft", {NULL}, 405, "Method Not Allowed\n"},
        {"GET",
         "/raft/stream/message/a1",
         {MIN_CLUSTER, CLUSTER, TO, NULL},
         412,
         "incompatible version\n"},
        {"POST", "/raft", {VERSION, MIN_CLUSTER, FROM, NULL}, 412, "cluster ID mismatch\n"},
        {"POST",
         "/raft",
         {VERSION, MIN_CLUSTER, CLUSTER, FROM, NULL},
         400,
         "error unmarshalling raft message\n"},
    };
    struct peer_world *w = peer_world_new();
    struct http_client *client = http_client_new(w->hosts[0].env, w->hosts[0].loop);
    w->hosts[1].removed_id = 0xdead;
    peer_world_add(w, 1, 0);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct exchange got;
        bool is_post = strcmp(rows[i].method, "POST") == 0;
        send_request(w, client, rows[i].method, rows[i].path, rows[i].fields,
                     is_post ? SLICE("\xff") : SLICE_EMPTY, &got);
        assert_true(got.is_over);
        assert_string_equal(buf_cstr(&got.body), rows[i].body);
        assert_int_equal(got.status, rows[i].status);
        bool has_method = got.status != 405;
        assert_string_equal(got.cluster, has_method ? "c1" : "");
        assert_string_equal(got.version, has_method && !is_post ? "3.6.0" : "");
        assert_string_equal(got.allow, has_method ? "" : is_post ? "GET" : "POST");
        buf_fini(&got.body);
    }
    http_client_free(&client);
    peer_world_free(&w);
}

TEST(peer_serve, a_newer_stream_ends_the_older)
{
    static const char *const fields[] = {VERSION, MIN_CLUSTER, CLUSTER, FROM, TO, NULL};
    struct peer_world *w = peer_world_new();
    struct http_client *client = http_client_new(w->hosts[0].env, w->hosts[0].loop);
    struct exchange first;
    struct exchange second;
    const struct raft_message message = {
        .type = RAFT_MSG_HEARTBEAT, .to = 0xa1, .from = 0xa2, .term = 1};
    peer_world_add(w, 1, 0);
    send_request(w, client, "GET", "/raft/stream/message/a1", fields, SLICE_EMPTY, &first);
    assert_int_equal(first.status, 200);
    assert_string_equal(first.version, "3.6.0");
    assert_false(first.is_over);
    send_request(w, client, "GET", "/raft/stream/message/a1", fields, SLICE_EMPTY, &second);
    assert_true(first.is_over);
    assert_false(second.is_over);
    peers_send(w->hosts[1].peers, &message, 1);
    peer_world_run(w, NS_PER_MS);
    assert_int_equal(first.body.len, 0);
    assert_true(second.body.len > 8);
    http_call_cancel(&second.call);
    buf_fini(&second.body);
    http_client_free(&client);
    peer_world_free(&w);
}

/* Host 0 does not know host 1 as a member, so it never dials. */
TEST(peer_serve, a_response_identifies_etcdc_until_the_peer_dials)
{
    static const char *const fields[] = {VERSION, MIN_CLUSTER, CLUSTER, FROM, TO, NULL};
    struct peer_world *w = peer_world_new();
    struct http_client *client = http_client_new(w->hosts[0].env, w->hosts[0].loop);
    const struct peers *peers = w->hosts[1].peers;
    w->hosts[0].is_upstream = true;
    peer_world_add(w, 1, 0);
    peer_world_run(w, 200 * NS_PER_MS);
    assert_int_equal(peers_release(peers, 0xa1).family, PEER_UNIDENTIFIED);

    w->hosts[0].is_upstream = false;
    peer_world_run(w, 200 * NS_PER_MS);
    assert_false(peers_streams(peers, 0xa1).is_accepted);
    assert_int_equal(peers_release(peers, 0xa1).family, PEER_ETCDC);

    for (unsigned i = 0; i < 2; i++) { /* a rollback, and a second migration */
        w->hosts[0].is_upstream = i == 0;
        peer_world_cut(w, 0);
        peer_world_run(w, 200 * NS_PER_MS);
        assert_int_equal(peers_release(peers, 0xa1).family,
                         i == 0 ? PEER_UNIDENTIFIED : PEER_ETCDC);
    }

    struct exchange dial;
    send_request(w, client, "GET", "/raft/stream/message/a1", fields, SLICE_EMPTY, &dial);
    peer_world_cut(w, 0);
    peer_world_run(w, 200 * NS_PER_MS);
    assert_true(peers_streams(peers, 0xa1).is_dialed);
    assert_int_equal(peers_release(peers, 0xa1).family, PEER_UPSTREAM);
    w->hosts[0].is_upstream = true;
    peer_world_cut(w, 0);
    peer_world_run(w, 200 * NS_PER_MS);
    assert_int_equal(peers_release(peers, 0xa1).family, PEER_UPSTREAM);
    http_call_cancel(&dial.call);
    buf_fini(&dial.body);
    http_client_free(&client);
    peer_world_free(&w);
}

TEST(peer_serve, a_posted_message_identifies_etcdc)
{
    struct peer_world *w = peer_world_new();
    const struct raft_message message = {
        .type = RAFT_MSG_HEARTBEAT, .to = 0xa2, .from = 0xa1, .term = 1};
    w->hosts[0].is_upstream = true;
    w->hosts[1].is_upstream = true;
    peer_world_add(w, 0, 1);
    peer_world_add(w, 1, 0);
    peer_world_run(w, 10 * NS_PER_MS); /* The next dials are due after 100 ms. */
    assert_int_equal(peers_release(w->hosts[1].peers, 0xa1).family, PEER_UNIDENTIFIED);
    w->hosts[1].is_upstream = false;
    peers_send(w->hosts[0].peers, &message, 1);
    peer_world_run(w, 10 * NS_PER_MS);
    assert_int_equal(w->hosts[1].posts, 1);
    assert_int_equal(peer_world_streams(w), 0);
    assert_int_equal(peers_release(w->hosts[1].peers, 0xa1).family, PEER_ETCDC);
    peer_world_free(&w);
}

/* Host 0 cannot dial. The test dials in its place, as a release without X-Upstream-Dialect. */
TEST(peer_serve, an_old_release_exchanges_no_message_until_it_is_upgraded)
{
    static const char *const fields[] = {"X-Server-Version: 3.7.0",  MIN_CLUSTER, CLUSTER, FROM, TO,
                                         "X-Server-Program: etcd.c", NULL};
    struct peer_world *w = peer_world_new();
    struct http_client *client = http_client_new(w->hosts[0].env, w->hosts[0].loop);
    struct peers *peers = w->hosts[1].peers;
    const struct raft_message from_old = {
        .type = RAFT_MSG_HEARTBEAT, .to = 0xa2, .from = 0xa1, .term = 1};
    const struct raft_message to_old = {
        .type = RAFT_MSG_HEARTBEAT, .to = 0xa1, .from = 0xa2, .term = 1};
    struct exchange got;
    struct buf body = {0};
    w->hosts[0].is_upstream = true;
    peer_world_add(w, 1, 0);
    send_request(w, client, "GET", "/raft/stream/message/a1", fields, SLICE_EMPTY, &got);
    assert_int_equal(got.status, 412);
    assert_non_null(strstr(buf_cstr(&got.body), "upgrade all members to 0.6 first"));
    buf_fini(&got.body);

    peer_encode_bare(&from_old, &body);
    send_request(w, client, "POST", "/raft", fields, buf_slice(&body), &got);
    assert_int_equal(got.status, 500);
    peers_send(peers, &to_old, 1);
    peer_world_run(w, 200 * NS_PER_MS);
    assert_int_equal(peers_release(peers, 0xa1).family, PEER_REFUSED);
    assert_int_equal(w->hosts[0].posts, 0);
    assert_int_equal(w->hosts[1].message_count, 0);

    w->hosts[0].is_upstream = false;
    peer_world_run(w, 1200 * NS_PER_MS);
    assert_int_equal(peers_release(peers, 0xa1).family, PEER_ETCDC);
    peers_send(peers, &to_old, 1);
    peer_world_run(w, 10 * NS_PER_MS);
    assert_int_equal(w->hosts[0].message_count, 1);
    buf_fini(&got.body);
    buf_fini(&body);
    http_client_free(&client);
    peer_world_free(&w);
}

/* The dials of 0.5 and 0.6 are the same, so the response to this member's own dial decides. */
TEST(peer_serve, a_peer_below_the_minimum_protocol_is_refused_until_it_is_replaced)
{
    static const char *const old[] = {VERSION,
                                      MIN_CLUSTER,
                                      CLUSTER,
                                      FROM,
                                      TO,
                                      "X-Server-Program: etcd.c",
                                      "X-Upstream-Dialect: 0",
                                      NULL};
    static const char *const upstream[] = {VERSION, MIN_CLUSTER, CLUSTER, FROM, TO, NULL};
    static const char *const upgraded[] = {VERSION,
                                           MIN_CLUSTER,
                                           CLUSTER,
                                           FROM,
                                           TO,
                                           "X-Server-Program: etcd.c",
                                           "X-Upstream-Dialect: 0",
                                           "X-Peer-Protocol: 1",
                                           NULL};
    static const struct {
        const char *const *dial; /* nullptr: only its response to a dial shows the replacement */
        enum peer_family family;
    } replacements[] = {{nullptr, PEER_ETCDC}, {upgraded, PEER_ETCDC}, {upstream, PEER_UPSTREAM}};
    const struct raft_message heartbeat = {.type = RAFT_MSG_HEARTBEAT, .to = 0xa2, .from = 0xa1};
    struct buf body = {0};
    peer_encode_bare(&heartbeat, &body);
    for (size_t i = 0; i < ARRAY_LEN(replacements); i++) {
        struct peer_world *w = peer_world_new();
        struct http_client *client = http_client_new(w->hosts[0].env, w->hosts[0].loop);
        struct peers *peers = w->hosts[1].peers;
        struct exchange got;
        w->hosts[0].is_outdated = true;
        peer_world_add(w, 1, 0);
        peer_world_run(w, 200 * NS_PER_MS);
        assert_int_equal(peers_release(peers, 0xa1).family, PEER_REFUSED);
        send_request(w, client, "GET", "/raft/stream/message/a1", old, SLICE_EMPTY, &got);
        assert_int_equal(got.status, 412);
        assert_non_null(strstr(buf_cstr(&got.body), "upgrade all members to 0.6 first"));
        buf_fini(&got.body);
        send_request(w, client, "POST", "/raft", old, buf_slice(&body), &got);
        assert_int_equal(got.status, 500);
        assert_int_equal(w->hosts[1].message_count, 0);
        buf_fini(&got.body);

        w->hosts[0].is_outdated = false;
        if (replacements[i].dial == nullptr) {
            peer_world_run(w, 1200 * NS_PER_MS);
        } else {
            w->hosts[0].proxy_status = 502;
            send_request(w, client, "GET", "/raft/stream/message/a1", replacements[i].dial,
                         SLICE_EMPTY, &got);
            assert_int_equal(got.status, 200);
            http_call_cancel(&got.call);
            buf_fini(&got.body);
        }
        assert_int_equal(peers_release(peers, 0xa1).family, replacements[i].family);
        http_client_free(&client);
        peer_world_free(&w);
    }
    buf_fini(&body);
}

/* A proposal keeps its origin when a former leader forwards it. */
TEST(peer_serve, a_forwarded_message_does_not_identify_its_origin)
{
    static const char *const forwarders[][5] = {
        {VERSION, MIN_CLUSTER, CLUSTER, "X-Server-From: a3", NULL},
        {VERSION, MIN_CLUSTER, CLUSTER, FROM, NULL},
    };
    struct peer_world *w = peer_world_new();
    struct http_client *client = http_client_new(w->hosts[0].env, w->hosts[0].loop);
    const struct raft_message message = {.type = RAFT_MSG_PROP, .to = 0xa2, .from = 0xa1};
    struct buf body = {0};
    peer_encode_bare(&message, &body);
    w->hosts[0].is_upstream = true;
    peer_world_add(w, 1, 0);
    for (size_t i = 0; i < ARRAY_LEN(forwarders); i++) {
        struct exchange got;
        send_request(w, client, "POST", "/raft", forwarders[i], buf_slice(&body), &got);
        assert_int_equal(got.status, 204);
        assert_int_equal(peers_release(w->hosts[1].peers, 0xa1).family,
                         i == 0 ? PEER_UNIDENTIFIED : PEER_UPSTREAM);
        buf_fini(&got.body);
    }
    buf_fini(&body);
    http_client_free(&client);
    peer_world_free(&w);
}

/* A message of 8 MiB, more than an HTTP body may have here otherwise, for us and for another. */
TEST(peer_serve, a_posted_message_of_any_size_is_for_this_member_or_refused)
{
    static const char *const fields[] = {VERSION, MIN_CLUSTER, CLUSTER, FROM, NULL};
    struct peer_world *w = peer_world_new();
    struct http_client *client = http_client_new(w->hosts[0].env, w->hosts[0].loop);
    struct raft_payload *payload = raft_payload_new(8 * 1024 * 1024);
    struct raft_entry entry = {.index = 2, .term = 1, .payload = payload};
    memset(payload->bytes, 'x', payload->len);
    for (raft_id to = 0xa2; to <= 0xa3; to++) {
        const struct raft_message message = {.type = RAFT_MSG_APP,
                                             .to = to,
                                             .from = 0xa1,
                                             .term = 1,
                                             .entries = &entry,
                                             .entry_count = 1};
        struct buf body = {0};
        struct exchange got;
        peer_encode_bare(&message, &body);
        send_request(w, client, "POST", "/raft", fields, buf_slice(&body), &got);
        assert_true(got.is_over);
        assert_int_equal(got.status, to == 0xa2 ? 204 : 500);
        assert_string_equal(buf_cstr(&got.body),
                            to == 0xa2 ? "" : "error processing raft message\n");
        assert_int_equal(w->hosts[1].message_count, 1);
        buf_fini(&got.body);
        buf_fini(&body);
    }
    raft_payload_unref(&payload);
    http_client_free(&client);
    peer_world_free(&w);
}

TEST(peer_serve, a_probe_is_told_the_time)
{
    static const char *const fields[] = {NULL};
    struct peer_world *w = peer_world_new();
    struct http_client *client = http_client_new(w->hosts[0].env, w->hosts[0].loop);
    struct exchange got;
    send_request(w, client, "GET", "/raft/probing", fields, SLICE_EMPTY, &got);
    assert_int_equal(got.status, 200);
    assert_string_equal(buf_cstr(&got.body),
                        "{\"OK\":true,\"Now\":\"2020-09-13T12:26:40.0002Z\"}\n");
    buf_fini(&got.body);
    http_client_free(&client);
    peer_world_free(&w);
}

/* ---- requests -------------------------------------------------------------------------------- */

struct heard {
    unsigned count;
    unsigned status;
    char body[64];
    char why[100];
    uint64_t cluster_id;
};

static void on_response(void *ctx, const struct peer_response *response)
{
    struct heard *heard = ctx;
    heard->count++;
    heard->status = response->status;
    heard->cluster_id = response->cluster_id;
    snprintf(heard->body, sizeof(heard->body), "%.*s", (int)response->body.len,
             (const char *)response->body.data);
    snprintf(heard->why, sizeof(heard->why), "%s", response->why == NULL ? "" : response->why);
}

TEST(peer_serve, a_question_is_answered_by_the_first_url_that_serves)
{
    static const char *const urls[] = {"http://10.9.9.9:2380", "http://10.0.0.2:2380"};
    struct peer_world *w = peer_world_new();
    const struct peer_request request = {
        .method = "GET", .path = "/version", .timeout_ns = NS_PER_SEC, .response_max = 8};
    struct peer_request narrow = request;
    struct heard heard[5] = {0};
    struct peers *peers = w->hosts[0].peers;
    narrow.response_max = 7;
    peers_add(peers, 0xa2, urls, 2);
    peers_call(peers, 0xa2, &request, on_response, &heard[0]);
    peers_call(peers, 0xb2, &request, on_response, &heard[1]);
    peers_call_url(peers, urls[1], &narrow, on_response, &heard[2]);
    peers_call_url(peers, urls[0], &request, on_response, &heard[3]);
    struct peer_call *call = peers_call(peers, 0xa2, &request, on_response, &heard[4]);
    peer_call_cancel(&call);
    assert_int_equal(heard[0].count + heard[1].count, 0);
    peer_world_run(w, 10 * NS_PER_MS);
    assert_int_equal(heard[0].status, 200);
    assert_string_equal(heard[0].body, "/version");
    assert_int_equal(heard[0].cluster_id, 0);
    assert_string_equal(heard[1].why, "no such peer");
    assert_string_equal(heard[2].why, "the peer's HTTP response exceeds the size limit");
    assert_string_equal(heard[3].why, "dial tcp 10.9.9.9:2380: connect: connection refused");
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(heard[i].count, 1);
    }
    assert_int_equal(heard[4].count, 0);
    peer_world_free(&w);
}

TEST(peer_serve, a_question_to_a_hung_peer_ends_in_time)
{
    struct peer_world *w = peer_world_new();
    const struct peer_request request = {
        .method = "GET", .path = "/version", .timeout_ns = NS_PER_SEC, .response_max = 100};
    struct heard heard = {0};
    w->hosts[1].is_paused = true;
    peers_call_url(w->hosts[0].peers, "http://10.0.0.2:2380", &request, on_response, &heard);
    peer_world_run(w, 990 * NS_PER_MS);
    assert_int_equal(heard.count, 0);
    peer_world_run(w, 20 * NS_PER_MS);
    assert_int_equal(heard.count, 1);
    assert_string_equal(heard.why, "context deadline exceeded");
    peer_world_free(&w);
}
