/* Rate limits delay clients without breaking them. The tests run whole members in simulated time. */
#include "limits_fixture.h"

#include "client/watcher.h"
#include "server/gates.h"

#include "lock.pb-c.h"

#define TEN_PER_SECOND "{\"requests_per_second\":10}"

static struct world *world_limited(unsigned members, const char *rule)
{
    struct world *w = world_open(1, members);
    set_rule(w, "default", rule);
    w->call_ns = 60 * NS_PER_SEC;
    w->served = 0;
    return w;
}

static void start_puts(struct world *w, unsigned count, size_t len)
{
    for (unsigned i = 0; i < count; i++) {
        start(w, METHOD_PUT, put_of(w, "t", len));
    }
    cluster_run(&w->cluster, 50 * NS_PER_MS);
}

static uint64_t drain_ms(struct world *w)
{
    mono_ns began = sim_now(w->cluster.sim);
    drain(w);
    return (sim_now(w->cluster.sim) - began) / NS_PER_MS;
}

static const Etcdserverpb__RangeResponse *list_of(struct world *w, const char *prefix)
{
    return fetch(w, METHOD_RANGE, range_of(w, prefix), &etcdserverpb__range_response__descriptor);
}

static void start_rule(struct world *w, const char *name, const char *value)
{
    start(w, METHOD_PUT, put_text(w, rule_key(w, name), slice_str(value)));
}

/* Replaces the current host's first client, which closes its connection. */
static void reconnect(struct world *w, struct client_options options)
{
    static const char *const endpoints[] = {"10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"};
    struct sim_host *host = w->hosts[w->host];
    struct errbuf why;
    options.endpoints = endpoints;
    options.endpoint_count = w->cluster.count;
    sim_enter(host);
    client_free(&w->clients[w->host][0]);
    assert_int_equal(client_new(sim_host_env(host), sim_host_loop(host), &options,
                                &w->clients[w->host][0], &why),
                     ERR_OK);
    sim_leave(host);
    w->pending = 0;
    cluster_run(&w->cluster, 50 * NS_PER_MS);
}

TEST(limit_delays, a_long_delay_is_neither_a_timeout_nor_a_stall)
{
    struct world *w = world_limited(3, "{\"requests_per_second\":2}");
    reconnect(w, (struct client_options){0});
    for (unsigned i = 0; i < 39; i++) {
        start(w, METHOD_PUT, put_of(w, "t", 1));
        start(w, METHOD_RANGE, range_of(w, "t"));
    }
    assert_in_range(drain_ms(w), 11900, 12100);
    assert_int_equal(w->served, 78);
    world_close(w);
}

TEST(limit_delays, a_request_beyond_its_deadline_or_a_bound_is_rejected_immediately)
{
    static const struct {
        uint64_t call_ms;
        size_t len;
        unsigned count;
        unsigned served;
    } cases[] = {{3050, 1, 50, 3}, {600000, 1, 50, 31}, {600000, VALUE_MAX, 25, 21}};
    struct world *w = world_open(1, 1);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        set_rule(w, "default", "{\"requests_per_second\":1}");
        w->call_ns = cases[i].call_ms * NS_PER_MS;
        w->served = w->rejected = 0;
        start_puts(w, cases[i].count, cases[i].len);
        cluster_run(&w->cluster, 500 * NS_PER_MS);
        assert_int_equal(w->rejected, cases[i].count - cases[i].served);
        drain(w);
        assert_int_equal(w->served, cases[i].served);
    }
    world_close(w);
}

/* Only the puts with prev_kv depend on the debt of bytes. */
TEST(limit_delays, writes_keep_their_order_across_buckets_and_rule_changes)
{
    enum { PUTS = 600 };
    struct world *w = world_limited(1, "{\"read_bytes_per_second\":1000}");
    assert_int_equal(call(w, METHOD_PUT, put_of(w, "u", 9000)), GRPC_OK);
    (void)list_of(w, "u");
    for (unsigned i = 0; i < PUTS; i++) {
        Etcdserverpb__PutRequest *put = put_of(w, arena_printf(&w->arena, "t/%03u", i), 1);
        put->prev_kv = i % 7 == 0;
        start(w, METHOD_PUT, put);
        if (i == 100) {
            start_rule(w, "address/10.0.0.0/8", "{\"requests_per_second\":50}");
        } else if (i == 400) {
            start(w, METHOD_DELETE, delete_of(w, RULE_PREFIX, true));
        }
        cluster_run(&w->cluster, NS_PER_MS / 5);
    }
    assert_in_range(drain_ms(w), 0, 100);
    const Etcdserverpb__RangeResponse *all = list_of(w, "t/");
    assert_int_equal(all->n_kvs, PUTS);
    for (size_t i = 1; i < PUTS; i++) {
        assert_true(all->kvs[i - 1]->mod_revision < all->kvs[i]->mod_revision);
    }
    world_close(w);
}

TEST(limit_delays, only_a_change_of_its_own_rules_affects_a_delayed_request)
{
    struct world *w = world_limited(1, TEN_PER_SECOND);
    start_puts(w, 30, 1);
    start_rule(w, "user/other", TEN_PER_SECOND);
    assert_in_range(drain_ms(w), 1900, 2000);
    start_puts(w, 30, 1);
    start_rule(w, "default", "{\"requests_per_second\":0}");
    assert_in_range(drain_ms(w), 0, 50);
    assert_int_equal(w->rejected, 30);
    world_close(w);
}

TEST(limit_delays, a_canceled_request_is_dropped_and_refunded)
{
    struct world *w = world_limited(1, "{\"requests_per_second\":1}");
    V3lockpb__LockRequest lock = V3LOCKPB__LOCK_REQUEST__INIT;
    lock.name = pb_binary(SLICE("t"));
    start(w, METHOD_PUT, put_of(w, "t", 1));
    start(w, METHOD_LOCK, &lock);
    start(w, METHOD_RANGE_STREAM, range_of(w, "t"));
    start(w, METHOD_SNAPSHOT, pb_new(&w->arena, &etcdserverpb__snapshot_request__descriptor));
    start(w, METHOD_OBSERVE, &lock); /* A LeaderRequest has the same first field. */
    start_puts(w, 5, 1);
    assert_int_equal(w->pending, 9);
    reconnect(w, (struct client_options){0});
    start_puts(w, 1, 1);
    assert_in_range(drain_ms(w), 500, 1000);
    cluster_run(&w->cluster, 10 * NS_PER_SEC);
    assert_int_equal(list_of(w, "t")->kvs[0]->version, 2);
    world_close(w);
}

TEST(limit_delays, renewals_and_checks_pass_a_full_queue_and_a_revoke_follows_it)
{
    struct world *w = world_limited(1, TEN_PER_SECOND);
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__LeaseKeepAliveRequest renewal = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    Etcdserverpb__MemberListRequest members = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    Etcdserverpb__PutRequest *put = put_of(w, "u", 1);
    grant.id = renewal.id = revoke.id = put->lease = 7;
    grant.ttl = 2;
    members.linearizable = true;
    assert_int_equal(call(w, METHOD_LEASE_GRANT, &grant), GRPC_OK);
    start_puts(w, 60, 1);
    start(w, METHOD_PUT, put);
    start(w, METHOD_LEASE_REVOKE, &revoke);
    w->call_ns = 50 * NS_PER_MS;
    for (unsigned i = 0; i < 5; i++) {
        start(w, METHOD_LEASE_KEEP_ALIVE, &renewal);
        start(w, METHOD_MEMBER_LIST, &members);
        cluster_run(&w->cluster, NS_PER_SEC);
    }
    drain(w);
    assert_int_equal(w->served, 1 + 60 + 2 + 2 * 5);
    world_close(w);
}

TEST(limit_delays, a_shutdown_serves_delayed_requests_without_waiting)
{
    struct world *w = world_limited(1, TEN_PER_SECOND);
    start_puts(w, 200, 1);
    mono_ns began = sim_now(w->cluster.sim);
    assert_int_equal(sim_member_stop(&w->cluster.members[0], w->cluster.sim), 0);
    drain(w);
    assert_true(sim_now(w->cluster.sim) - began < NS_PER_SEC);
    assert_int_equal(w->served, 200);
    world_close(w);
}

static bool waits_for_tenant_window(struct world *w)
{
    const struct gate_queue *gates = server_gates(cluster_server(&w->cluster, 0));
    return gate_queue_first_head(gates, GATE_TENANT_WINDOW) != nullptr;
}

/* A put with ignore_value counts as the largest request, so 50 fill the windows. Each is followed by one without a
 * tenant. */
static void overfill_tenant_window(struct world *w, unsigned pairs)
{
    Etcdserverpb__PutRequest *large = put_of(w, "t/k", 0);
    large->ignore_value = true;
    for (unsigned i = 0; i < pairs; i++) {
        start(w, METHOD_PUT, large);
        start(w, METHOD_PUT, put_of(w, arena_printf(&w->arena, "u/%03u", i), 1));
    }
    cluster_run(&w->cluster, 20 * NS_PER_MS);
    assert_true(waits_for_tenant_window(w));
}

TEST(limit_delays, writes_keep_their_order_at_a_full_tenant_window_and_can_be_canceled_there)
{
    enum { PAIRS = 100 };
    struct world *w = world_open(1, 3);
    set_rule(w, "quota/t/", "{\"max_bytes\":100000000}");
    assert_int_equal(call(w, METHOD_PUT, put_of(w, "t/k", 1)), GRPC_OK);
    for (unsigned i = 0; i < 3; i++) {
        cluster_shape(&w->cluster, i, 25 * NS_PER_MS, 0);
    }
    overfill_tenant_window(w, PAIRS);
    drain(w);
    const Etcdserverpb__RangeResponse *all = list_of(w, "u/");
    assert_int_equal(all->n_kvs, PAIRS);
    for (size_t i = 1; i < PAIRS; i++) {
        assert_int_equal(all->kvs[i]->mod_revision, all->kvs[i - 1]->mod_revision + 2);
    }
    overfill_tenant_window(w, PAIRS);
    reconnect(w, (struct client_options){0});
    assert_false(waits_for_tenant_window(w));
    cluster_run(&w->cluster, NS_PER_SEC);
    assert_int_equal(list_of(w, "u/")->kvs[PAIRS - 1]->version, 1);
    world_close(w);
}

TEST(limit_delays, a_tool_outlasts_any_rate_but_zero)
{
    struct world *w = world_limited(1, "{\"write_bytes_per_second\":1}");
    reconnect(w, (struct client_options){.waits_for_limits = true});
    w->call_ns = CALL_NS;
    start_puts(w, 2, 70);
    assert_in_range(drain_ms(w), 70000, 80000);
    assert_int_equal(list_of(w, "t")->kvs[0]->version, 2);
    set_rule(w, "default", "{\"write_bytes_per_second\":0}");
    assert_int_equal(call(w, METHOD_PUT, put_of(w, "t", 1)), GRPC_RESOURCE_EXHAUSTED);
    world_close(w);
}

static void count_events(struct client_watch *watch, const struct client_watch_update *update,
                         void *ctx)
{
    assert_false(update->is_end);
    *(size_t *)ctx += update->response->n_events;
}

TEST(limit_delays, watchers_are_created_in_order_at_the_rate)
{
    struct world *w = world_limited(1, TEN_PER_SECOND);
    size_t events[60] = {0};
    assert_int_equal(call(w, METHOD_PUT, put_of(w, "t", 1)), GRPC_OK);
    sim_enter(w->hosts[1]);
    struct client_watcher *watcher = client_watcher_new(w->clients[1][0], false);
    for (size_t i = 0; i < ARRAY_LEN(events); i++) {
        const struct client_watch_options options = {.key = slice_str(i % 2 == 0 ? "t" : "u"),
                                                     .start_revision = 1};
        (void)client_watch_start(watcher, &options, count_events, &events[i]);
    }
    sim_leave(w->hosts[1]);
    cluster_run(&w->cluster, 3 * NS_PER_SEC);
    for (size_t i = 0; i < ARRAY_LEN(events); i++) {
        assert_int_equal(events[i], i % 2 == 0 && i < 40);
    }
    world_close(w);
}

struct download_count {
    struct client_stream stream;
    uint64_t bytes;
    bool is_over;
};

static void count_part(struct client_stream *stream, struct slice bytes)
{
    CONTAINER_OF(stream, struct download_count, stream)->bytes += bytes.len;
}

static void count_end(struct client_stream *stream, const struct client_result *result)
{
    assert_int_equal(result->status, GRPC_OK);
    CONTAINER_OF(stream, struct download_count, stream)->is_over = true;
}

TEST(limit_delays, a_snapshot_is_paced_and_shares_the_rate_with_reads)
{
    static const struct client_stream_handler handler = {.message = count_part, .end = count_end};
    struct world *w = world_limited(1, "{\"read_bytes_per_second\":300000}");
    struct download_count download = {.stream = {.path = method_path(METHOD_SNAPSHOT),
                                                 .handler = &handler,
                                                 .deadline = UINT64_MAX}};
    start_puts(w, 10, VALUE_MAX);
    drain(w);
    mono_ns began = sim_now(w->cluster.sim);
    sim_enter(w->hosts[0]);
    client_stream_open(w->clients[0][0], &download.stream);
    client_stream_send(&download.stream, SLICE_EMPTY);
    client_stream_close_send(&download.stream);
    sim_leave(w->hosts[0]);
    w->call_ns = CALL_NS;
    while (!download.is_over) {
        assert_int_equal(call(w, METHOD_RANGE, range_of(w, "u")), GRPC_OK);
        assert_true(download.bytes < 300 * (2000 + (sim_now(w->cluster.sim) - began) / NS_PER_MS));
    }
    assert_true(download.bytes > (uint64_t)10 * VALUE_MAX);
    world_close(w);
}

static char *text_of(struct world *w, const char *text)
{
    return arena_printf(&w->arena, "%s", text);
}

static const void *login_of(struct world *w, const char *user, const char *password)
{
    Etcdserverpb__AuthenticateRequest *login =
        pb_new(&w->arena, &etcdserverpb__authenticate_request__descriptor);
    login->name = text_of(w, user);
    login->password = text_of(w, password);
    return login;
}

/* The client gets only a token, so that it cannot hide a failure by logging in again. */
static void log_in(struct world *w, const char *user)
{
    const Etcdserverpb__AuthenticateResponse *reply =
        fetch(w, METHOD_AUTHENTICATE, login_of(w, user, "p"),
              &etcdserverpb__authenticate_response__descriptor);
    reconnect(w, (struct client_options){.token = reply->token});
}

/* The client is root. The user "a" has no role. */
static struct world *world_with_users(void)
{
    struct world *w = world_open(1, 1);
    Etcdserverpb__AuthUserAddRequest add;
    etcdserverpb__auth_user_add_request__init(&add);
    Etcdserverpb__AuthUserGrantRoleRequest grant;
    etcdserverpb__auth_user_grant_role_request__init(&grant);
    Etcdserverpb__AuthEnableRequest enable = ETCDSERVERPB__AUTH_ENABLE_REQUEST__INIT;
    add.name = text_of(w, "a");
    add.password = text_of(w, "p");
    assert_int_equal(call(w, METHOD_USER_ADD, &add), GRPC_OK);
    add.name = grant.user = grant.role = text_of(w, "root");
    assert_int_equal(call(w, METHOD_USER_ADD, &add), GRPC_OK);
    assert_int_equal(call(w, METHOD_USER_GRANT, &grant), GRPC_OK);
    assert_int_equal(call(w, METHOD_AUTH_ENABLE, &enable), GRPC_OK);
    log_in(w, "root");
    w->call_ns = 60 * NS_PER_SEC;
    return w;
}

/* Invalidates the user's tokens, and waits for all calls. */
static void change_password(struct world *w, const char *user)
{
    Etcdserverpb__AuthUserChangePasswordRequest change;
    etcdserverpb__auth_user_change_password_request__init(&change);
    change.name = text_of(w, user);
    change.password = text_of(w, "q");
    start(w, METHOD_USER_PASSWORD, &change);
    drain(w);
}

TEST(limit_delays, an_auth_change_fails_only_the_delayed_requests_that_it_concerns)
{
    struct world *w = world_with_users();
    set_rule(w, "user/root", "{\"requests_per_second\":1}");
    w->served = 0;
    start_puts(w, 3, 1);
    change_password(w, "a");
    assert_int_equal(w->served, 3 + 1);
    start_puts(w, 1, 1);
    change_password(w, "root");
    assert_int_equal(w->status, GRPC_UNAUTHENTICATED);
    world_close(w);
}

struct raw_stream {
    struct client_stream stream;
    unsigned responses;
    uint32_t status;
};

static void raw_on_message(struct client_stream *stream, struct slice bytes)
{
    CONTAINER_OF(stream, struct raw_stream, stream)->responses++;
}

static void raw_on_end(struct client_stream *stream, const struct client_result *result)
{
    CONTAINER_OF(stream, struct raw_stream, stream)->status = result->status;
}

static struct raw_stream *open_raw(struct world *w, enum method_id method, struct slice request)
{
    static const struct client_stream_handler handler = {.message = raw_on_message,
                                                         .end = raw_on_end};
    struct raw_stream *raw = ARENA_NEW(&w->arena, struct raw_stream);
    raw->stream = (struct client_stream){
        .path = method_path(method), .handler = &handler, .deadline = UINT64_MAX};
    sim_enter(w->hosts[0]);
    client_stream_open(w->clients[0][0], &raw->stream);
    client_stream_send(&raw->stream, request);
    client_stream_close_send(&raw->stream);
    sim_leave(w->hosts[0]);
    cluster_run(&w->cluster, STEP_NS);
    return raw;
}

static struct raw_stream *open_watch(struct world *w, size_t key_len)
{
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    create.key = pb_binary(slice_of(arena_zalloc(&w->arena, key_len), key_len));
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    return open_raw(w, METHOD_WATCH, pb_encode_arena(&request, &w->arena));
}

TEST(limit_delays, a_watch_whose_token_goes_stale_during_its_delay_can_be_resumed)
{
    struct world *w = world_with_users();
    set_rule(w, "user/root", "{\"requests_per_second\":1}");
    start_puts(w, 1, 1);
    const struct raw_stream *watch = open_watch(w, 1);
    change_password(w, "root");
    cluster_run(&w->cluster, NS_PER_SEC);
    assert_int_equal(watch->responses, 0);
    assert_int_equal(watch->status, GRPC_UNAVAILABLE);
    world_close(w);
}

TEST(limit_delays, writes_that_only_follow_their_lane_are_bounded_per_account)
{
    struct world *w = world_limited(1, "{\"read_bytes_per_second\":1000}");
    Etcdserverpb__PutRequest *put = put_of(w, "u", 5000);
    assert_int_equal(call(w, METHOD_PUT, put), GRPC_OK);
    (void)list_of(w, "u");
    put->prev_kv = true;
    start(w, METHOD_PUT, put);
    start_puts(w, 25, VALUE_MAX);
    drain(w);
    assert_int_equal(w->rejected, 5);
    world_close(w);
}

TEST(limit_delays, many_new_watch_streams_leave_requests_a_share)
{
    struct world *w = world_limited(1, TEN_PER_SECOND);
    const struct raw_stream *last = NULL;
    for (unsigned i = 0; i < 60; i++) {
        last = open_watch(w, 1);
    }
    start_rule(w, "user/other", TEN_PER_SECOND);
    start_puts(w, 1, 1);
    assert_in_range(drain_ms(w), 0, 250);
    cluster_run(&w->cluster, 4 * NS_PER_SEC);
    assert_int_equal(last->responses, 0);
    cluster_run(&w->cluster, NS_PER_SEC / 2);
    assert_int_equal(last->responses, 1);
    for (unsigned i = 0; i < 30; i++) {
        (void)open_watch(w, 1);
    }
    reconnect(w, (struct client_options){0}); /* Only what was charged is refunded. */
    start_puts(w, 10, 1);
    assert_in_range(drain_ms(w), 700, 1000);
    world_close(w);
}

TEST(limit_delays, large_delayed_watch_requests_are_bounded_in_memory)
{
    struct world *w = world_limited(1, "{\"requests_per_second\":1}");
    const struct raw_stream *large = NULL;
    start_puts(w, 3, 1);
    for (unsigned i = 0; i < 6; i++) {
        large = open_watch(w, 1000000);
        cluster_run(&w->cluster, 200 * NS_PER_MS);
    }
    const struct raw_stream *small = open_watch(w, 1);
    assert_int_equal(large->responses, 1); /* the rejection */
    assert_int_equal(small->responses, 0);
    lift_rule(w, "default");
    cluster_run(&w->cluster, 50 * NS_PER_MS);
    assert_int_equal(small->responses, 1);
    world_close(w);
}

TEST(limit_delays, a_snapshot_at_a_low_rate_causes_no_long_debt)
{
    struct world *w = world_limited(1, "{\"read_bytes_per_second\":5000}");
    assert_int_equal(call(w, METHOD_PUT, put_of(w, "t", VALUE_MAX)), GRPC_OK);
    const struct raw_stream *snapshot = open_raw(w, METHOD_SNAPSHOT, SLICE_EMPTY);
    w->call_ns = 4 * NS_PER_SEC;
    for (unsigned i = 0; i < 3; i++) {
        cluster_run(&w->cluster, NS_PER_SEC);
        assert_int_equal(call(w, METHOD_RANGE, range_of(w, "u")), GRPC_OK);
    }
    assert_true(snapshot->responses > 3);
    world_close(w);
}

TEST(limit_delays, only_root_suspends_a_nospace_alarm)
{
    struct world *w = world_with_users();
    const Etcdserverpb__PutRequest *put =
        put_text(w, rule_key(w, "default"), SLICE(TEN_PER_SECOND));
    Etcdserverpb__AlarmRequest alarm = ETCDSERVERPB__ALARM_REQUEST__INIT;
    alarm.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    alarm.alarm = ETCDSERVERPB__ALARM_TYPE__NOSPACE;
    alarm.memberid = 1;
    assert_int_equal(call(w, METHOD_ALARM, &alarm), GRPC_OK);
    log_in(w, "a");
    for (w->host = 0; w->host < HOSTS; w->host++) { /* The second host has no token. */
        uint64_t before = cluster_server(&w->cluster, 0)->machine->applied;
        assert_int_equal(call(w, METHOD_PUT, put),
                         w->host == 0 ? GRPC_PERMISSION_DENIED : GRPC_INVALID_ARGUMENT);
        assert_in_range(cluster_server(&w->cluster, 0)->machine->applied - before, 0, 1);
    }
    w->host = 0;
    log_in(w, "root");
    assert_int_equal(call(w, METHOD_PUT, put), GRPC_OK);
    world_close(w);
}

TEST(limit_delays, only_root_looks_up_a_user_under_any_limit)
{
    struct world *w = world_with_users();
    Etcdserverpb__AuthUserGetRequest get;
    etcdserverpb__auth_user_get_request__init(&get);
    get.name = text_of(w, "a");
    set_rule(w, "address/10.0.0.0/8", "{\"requests_per_second\":0}");
    assert_int_equal(call(w, METHOD_USER_GET, &get), GRPC_OK);
    log_in(w, "a");
    assert_int_equal(call(w, METHOD_USER_GET, &get), GRPC_RESOURCE_EXHAUSTED);
    world_close(w);
}

TEST(limit_delays, a_login_without_an_allowance_is_rejected_before_its_password_is_checked)
{
    struct world *w = world_with_users();
    set_rule(w, "user/a", TEN_PER_SECOND);
    for (unsigned i = 0; i < 30; i++) {
        start(w, METHOD_AUTHENTICATE, login_of(w, "a", "p"));
    }
    cluster_run(&w->cluster, 500 * NS_PER_MS);
    w->call_ns = NS_PER_SEC;
    start(w, METHOD_AUTHENTICATE, login_of(w, "a", "wrong"));
    drain(w);
    assert_int_equal(w->rejected, 1);
    assert_int_equal(call(w, METHOD_AUTHENTICATE, login_of(w, "a", "wrong")),
                     GRPC_INVALID_ARGUMENT);
    world_close(w);
}
