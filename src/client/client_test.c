/* A client against servers in the same loop that answer what a script says. */
#include "client/client_rpc.h"

#include "client/client_priv.h"
#include "codec/proto/pbwire.h"
#include "env/posix/posix.h"
#include "net/server/grpc_server.h"
#include "net/server/http.h"
#include "rpc.pb-c.h"

#include "unit.h"

#include <stdio.h>

/* ---- the server ------------------------------------------------------------------------ */

struct answer {
    enum grpc_status status;
    const char *message;
};

#define ANSWERS_MAX 101

struct world {
    struct env *env;
    struct loop *loop;
    struct http_server *server;
    char endpoint[64];
    struct answer answers[ANSWERS_MAX]; /* of reads and writes, in turn; the last one stays */
    size_t answer_count;
    size_t asked;
    struct answer login;
    size_t full; /* logins that are refused at first, for want of space */
    size_t logins;
    char token[64]; /* of the last read or write */
    char needs_leader[8];
    bool is_silent;         /* never answers */
    struct grpc_call *held; /* by that */
    bool is_canceled;       /* and has heard that no client waits for it */
};

static void on_kv(struct grpc_call *call, struct slice message)
{
    struct world *world = grpc_call_server_ctx(call);
    struct slice token = SLICE_EMPTY;
    grpc_call_metadata(call, "token", 0, &token);
    snprintf(world->token, sizeof(world->token), "%.*s", (int)token.len, (const char *)token.data);
    struct slice needs = SLICE_EMPTY;
    grpc_call_metadata(call, "hasleader", 0, &needs);
    snprintf(world->needs_leader, sizeof(world->needs_leader), "%.*s", (int)needs.len,
             (const char *)needs.data);
    size_t turn = world->asked < world->answer_count ? world->asked : world->answer_count - 1;
    world->asked++;
    if (world->is_silent) {
        world->held = call;
        return;
    }
    if (world->answers[turn].status == GRPC_OK) {
        grpc_call_send_copy(call, message); /* an echo is an answer to bytes */
    }
    grpc_call_finish(call, world->answers[turn].status, world->answers[turn].message);
}

static void on_kv_cancel(struct grpc_call *call, enum grpc_status why)
{
    struct world *world = grpc_call_server_ctx(call);
    world->is_canceled = why == GRPC_CANCELED;
    grpc_call_finish(call, why, NULL);
}

static void on_login(struct grpc_call *call, struct slice message)
{
    struct world *world = grpc_call_server_ctx(call);
    (void)message;
    world->logins++;
    if (world->logins <= world->full) {
        grpc_call_finish(call, GRPC_RESOURCE_EXHAUSTED,
                         "etcdserver: mvcc: database space exceeded");
        return;
    }
    if (world->login.status == GRPC_OK) {
        char token[32];
        Etcdserverpb__AuthenticateResponse *answer =
            pb_new(grpc_call_arena(call), &etcdserverpb__authenticate_response__descriptor);
        snprintf(token, sizeof(token), "token-%zu", world->logins);
        answer->token = token;
        grpc_call_send_copy(call, pb_encode_arena(answer, grpc_call_arena(call)));
    }
    grpc_call_finish(call, world->login.status, world->login.message);
}

static const struct grpc_handler kv_handler = {.message = on_kv, .cancel = on_kv_cancel};
static const struct grpc_handler login_handler = {.message = on_login};
static const struct grpc_method kv_methods[] = {
    {.name = "Range", .kind = GRPC_UNARY, .handler = &kv_handler},
    {.name = "Put", .kind = GRPC_UNARY, .handler = &kv_handler}};
static const struct grpc_method auth_methods[] = {
    {.name = "Authenticate", .kind = GRPC_UNARY, .handler = &login_handler}};
static const struct grpc_service kv_service = {"etcdserverpb.KV", kv_methods, 2};
static const struct grpc_service auth_service = {"etcdserverpb.Auth", auth_methods, 1};

static void world_listen(struct world *world, const char *port)
{
    struct errbuf why = {{0}};
    struct sock_addr addr;
    struct http_options options = {.grpc_ctx = world};
    world->server = http_server_new(world->env, world->loop, &options);
    http_server_service(world->server, &kv_service);
    http_server_service(world->server, &auth_service);
    assert_int_equal(http_server_listen(world->server, "127.0.0.1", port, NULL, &why), ERR_OK);
    http_server_addr(world->server, 0, &addr);
    snprintf(world->endpoint, sizeof(world->endpoint), "%.60s", addr.text);
}

static void world_init(struct world *world)
{
    *world = (struct world){.answers = {{GRPC_OK, NULL}}, .answer_count = 1};
    world->env = posix_env_new();
    world->loop = loop_new(world->env);
    world_listen(world, "0");
}

static void world_fini(struct world *world)
{
    http_server_free(&world->server);
    loop_free(&world->loop);
    posix_env_free(&world->env);
}

/* ---- calls ----------------------------------------------------------------------------- */

struct outcome {
    struct client_call call;
    uint32_t status;
    char error[256];
    size_t reply_len;
    bool is_over;
};

static void over(struct client_call *call, const struct client_result *result, struct slice reply)
{
    struct outcome *outcome = CONTAINER_OF(call, struct outcome, call);
    outcome->status = result->status;
    outcome->reply_len = reply.len;
    snprintf(outcome->error, sizeof(outcome->error), "%s", result->error);
    outcome->is_over = true;
}

static struct client *connect_to(struct world *world, const char *const *endpoints, size_t count,
                                 const char *user)
{
    struct client_options options = {.endpoints = endpoints,
                                     .endpoint_count = count,
                                     .username = user,
                                     .password = "secret",
                                     .request_max = 1000};
    struct client *client = NULL;
    struct errbuf why = {{0}};
    assert_int_equal(client_new(world->env, world->loop, &options, &client, &why), ERR_OK);
    return client;
}

static struct client *connect_world(struct world *world, const char *user)
{
    const char *endpoints[] = {world->endpoint};
    return connect_to(world, endpoints, 1, user);
}

static void start(struct world *world, struct client *client, bool is_read, size_t len,
                  uint64_t timeout_ns, struct outcome *outcome)
{
    static const uint8_t request[2000];
    *outcome = (struct outcome){
        .call = {.path = is_read ? "/etcdserverpb.KV/Range" : "/etcdserverpb.KV/Put",
                 .request = slice_of(request, len),
                 .deadline = env_now_mono(world->env) + timeout_ns,
                 .is_repeatable = is_read,
                 .done = over}};
    client_call_start(client, &outcome->call);
    assert_false(outcome->is_over); /* never from inside */
}

static void finish(struct world *world, struct outcome *outcome)
{
    while (!outcome->is_over) {
        loop_turn(world->loop, true);
    }
}

static void run(struct world *world, struct client *client, bool is_read, struct outcome *outcome)
{
    start(world, client, is_read, 10, 10 * NS_PER_SEC, outcome);
    finish(world, outcome);
}

TEST(client, an_answer_comes_back)
{
    struct world world;
    struct outcome outcome;
    world_init(&world);
    struct client *client = connect_world(&world, NULL);
    run(&world, client, false, &outcome);
    assert_int_equal(outcome.status, GRPC_OK);
    assert_string_equal(outcome.error, "");
    assert_int_equal(outcome.reply_len, 10);
    assert_int_equal(world.asked, 1);
    assert_string_equal(client_connection_error(client), "");
    client_free(&client);
    client_free(&client);
    world_fini(&world);
}

TEST(client, a_read_is_sent_again_while_the_server_is_unavailable)
{
    struct world world;
    struct outcome outcome;
    world_init(&world);
    world.answers[0] = (struct answer){GRPC_UNAVAILABLE, "etcdserver: leader changed"};
    world.answers[1] = (struct answer){GRPC_UNAVAILABLE, "etcdserver: no leader"};
    world.answers[2] = (struct answer){GRPC_OK, NULL};
    world.answer_count = 3;
    struct client *client = connect_world(&world, NULL);
    run(&world, client, true, &outcome);
    assert_int_equal(outcome.status, GRPC_OK);
    assert_int_equal(world.asked, 3);
    client_free(&client);
    world_fini(&world);
}

TEST(client, a_write_that_may_have_been_seen_is_not_sent_again)
{
    struct world world;
    struct outcome outcome;
    world_init(&world);
    world.answers[0] = (struct answer){GRPC_UNAVAILABLE, "the server went away"};
    struct client *client = connect_world(&world, NULL);
    run(&world, client, false, &outcome);
    assert_int_equal(outcome.status, GRPC_UNAVAILABLE);
    assert_string_equal(outcome.error, "rpc error: code = Unavailable desc = the server went away");
    assert_int_equal(world.asked, 1);
    client_free(&client);
    world_fini(&world);
}

/* Its clock is ahead; the write may be in the log all the same. */
TEST(client, a_write_that_a_server_has_given_up_before_the_deadline_is_not_sent_again)
{
    struct world world;
    struct outcome outcome;
    world_init(&world);
    struct client *client = connect_world(&world, NULL);
    world.answers[0] = (struct answer){GRPC_DEADLINE_EXCEEDED, "context deadline exceeded"};
    run(&world, client, false, &outcome);
    assert_int_equal(outcome.status, GRPC_DEADLINE_EXCEEDED);
    assert_int_equal(world.asked, 1);

    world.asked = 0;
    world.answers[1] = (struct answer){GRPC_OK, NULL};
    world.answer_count = 2;
    run(&world, client, true, &outcome); /* a read */
    assert_int_equal(outcome.status, GRPC_OK);
    assert_int_equal(world.asked, 2);
    client_free(&client);
    world_fini(&world);
}

TEST(client, an_error_of_etcd_is_shown_bare_and_ends_the_call)
{
    struct world world;
    struct outcome outcome;
    world_init(&world);
    world.answers[0] = (struct answer){GRPC_OUT_OF_RANGE,
                                       "etcdserver: mvcc: required revision has been compacted"};
    struct client *client = connect_world(&world, NULL);
    run(&world, client, true, &outcome);
    assert_string_equal(outcome.error, "etcdserver: mvcc: required revision has been compacted");
    assert_int_equal(world.asked, 1);
    client_free(&client);
    world_fini(&world);
}

TEST(client, an_endpoint_that_is_down_is_passed_over)
{
    struct world world;
    struct outcome outcome;
    world_init(&world);
    const char *endpoints[] = {"127.0.0.1:1", world.endpoint, "http://127.0.0.1:1"};
    struct client *client = connect_to(&world, endpoints, 3, NULL);
    for (int i = 0; i < 5; i++) {
        run(&world, client, false, &outcome);
        assert_int_equal(outcome.status, GRPC_OK);
    }
    client_free(&client);
    world_fini(&world);
}

/* A server that was asked for a leader refuses before it looks at the request. */
TEST(client, a_member_without_a_leader_is_passed_over_also_by_a_write)
{
    struct world world;
    struct outcome outcome;
    world_init(&world);
    const char *endpoints[] = {world.endpoint, world.endpoint};
    struct client *client = connect_to(&world, endpoints, 2, NULL);
    world.answers[0] = (struct answer){GRPC_UNAVAILABLE, "etcdserver: no leader"};
    world.answers[1] = (struct answer){GRPC_OK, NULL};
    world.answer_count = 2;
    run(&world, client, false, &outcome);
    assert_int_equal(outcome.status, GRPC_OK);
    assert_int_equal(world.asked, 2);
    assert_string_equal(world.needs_leader, "true");

    /* When all have refused, a member is to wait for a leader; what it says then counts. */
    world.asked = 0;
    world.answer_count = 1;
    run(&world, client, false, &outcome);
    assert_int_equal(outcome.status, GRPC_UNAVAILABLE);
    assert_string_equal(outcome.error, "etcdserver: no leader");
    assert_int_equal(world.asked, 3);
    assert_string_equal(world.needs_leader, "");
    client_free(&client);
    world_fini(&world);
}

TEST(client, a_call_waits_for_a_server_that_comes_up_later)
{
    struct world world;
    struct outcome outcome;
    world_init(&world);
    struct client *client = connect_world(&world, NULL);
    char port[8];
    snprintf(port, sizeof(port), "%.7s", strrchr(world.endpoint, ':') + 1);
    http_server_free(&world.server);
    start(&world, client, false, 10, 10 * NS_PER_SEC, &outcome);
    for (int i = 0; i < 20 && !outcome.is_over; i++) {
        loop_turn(world.loop, true);
        if (i == 5) {
            world_listen(&world, port);
        }
    }
    if (world.server == NULL) {
        world_listen(&world, port);
    }
    finish(&world, &outcome);
    assert_int_equal(outcome.status, GRPC_OK);
    client_free(&client);
    world_fini(&world);
}

TEST(client, without_a_server_the_deadline_ends_the_call)
{
    struct world world;
    struct outcome outcome;
    world_init(&world);
    const char *endpoints[] = {"127.0.0.1:1"};
    struct client *client = connect_to(&world, endpoints, 1, NULL);
    start(&world, client, true, 10, 150 * NS_PER_MS, &outcome);
    mono_ns before = env_now_mono(world.env);
    finish(&world, &outcome);
    assert_true(env_now_mono(world.env) - before >= 100 * NS_PER_MS);
    assert_int_equal(outcome.status, GRPC_DEADLINE_EXCEEDED);
    assert_string_equal(outcome.error, "context deadline exceeded");
    assert_true(strlen(client_connection_error(client)) > 0);
    client_free(&client);
    world_fini(&world);
}

TEST(client, a_request_over_the_limit_never_leaves)
{
    struct world world;
    struct outcome outcome;
    world_init(&world);
    struct client *client = connect_world(&world, NULL);
    start(&world, client, false, 1001, 10 * NS_PER_SEC, &outcome);
    finish(&world, &outcome);
    assert_string_equal(outcome.error, "rpc error: code = ResourceExhausted desc = trying to send "
                                       "message larger than max (1001 vs. 1000)");
    assert_int_equal(world.asked, 0);
    client_free(&client);
    world_fini(&world);
}

TEST(client, freeing_it_drops_its_calls)
{
    struct world world;
    struct outcome outcomes[2];
    world_init(&world);
    const char *nowhere[] = {"127.0.0.1:1"};
    struct client *waiting = connect_to(&world, nowhere, 1, NULL);
    struct client *running = connect_world(&world, NULL);
    start(&world, waiting, true, 10, 10 * NS_PER_SEC, &outcomes[0]);
    start(&world, running, true, 10, 10 * NS_PER_SEC, &outcomes[1]);
    loop_turn(world.loop, false);
    loop_turn(world.loop, false);
    client_free(&waiting);
    client_free(&running);
    assert_false(outcomes[0].is_over);
    world_fini(&world);
}

static void count_line(void *ctx, enum log_level, struct slice)
{
    (*(size_t *)ctx)++;
}

TEST(client, a_call_that_is_aborted_ends_at_once)
{
    size_t warnings = 0;
    const struct log_options logging = {.level = LOG_LEVEL_WARN,
                                        .clock = posix_log_clock,
                                        .sinks = {{count_line, &warnings}},
                                        .sink_count = 1};
    struct log log = {.core = log_core_new(&logging)};
    struct world world;
    struct outcome outcome;
    world_init(&world);
    world.is_silent = true;
    struct client *client = connect_world(&world, NULL);
    start(&world, client, true, 10, 1000 * NS_PER_SEC, &outcome);
    while (world.asked == 0) {
        loop_turn(world.loop, true);
    }
    client->log = &log;
    client_call_abort(&outcome.call);
    assert_false(outcome.is_over); /* never from inside */
    finish(&world, &outcome);
    assert_int_equal(outcome.status, GRPC_DEADLINE_EXCEEDED);
    while (!world.is_canceled) {
        loop_turn(world.loop, true);
    }
    assert_int_equal(world.asked, 1); /* though it was a read, it is not sent again */
    assert_int_equal(warnings, 0);
    client_free(&client);
    log_core_free(&log.core);
    world_fini(&world);
}

TEST(client, other_endpoints_take_new_calls_while_calls_at_the_old_ones_go_on)
{
    struct world world;
    struct world other = {.answers = {{GRPC_OK, NULL}}, .answer_count = 1};
    struct outcome held;
    struct outcome outcome;
    struct errbuf why = {{0}};
    world_init(&world);
    other.env = world.env;
    other.loop = world.loop;
    world_listen(&other, "0");
    world.is_silent = true;
    struct client *client = connect_world(&world, NULL);
    start(&world, client, false, 10, 1000 * NS_PER_SEC, &held);
    while (world.asked == 0) {
        loop_turn(world.loop, true);
    }
    const char *endpoints[] = {other.endpoint, "nothing"};
    assert_int_equal(client_set_endpoints(client, endpoints, 0, &why), ERR_INVALID);
    assert_int_equal(client_set_endpoints(client, endpoints, 2, &why), ERR_INVALID);
    assert_string_equal(client_endpoint_text(client, 0), world.endpoint);
    assert_int_equal(client_set_endpoints(client, endpoints, 1, &why), ERR_OK);
    for (int i = 0; i < 3; i++) {
        run(&world, client, false, &outcome);
        assert_int_equal(outcome.status, GRPC_OK);
    }
    assert_int_equal(world.asked, 1);
    assert_int_equal(other.asked, 3);

    assert_false(held.is_over);
    grpc_call_send_copy(world.held, SLICE("late"));
    grpc_call_finish(world.held, GRPC_OK, NULL);
    finish(&world, &held);
    assert_int_equal(held.status, GRPC_OK);
    while (!list_empty(&client->draining)) { /* the connection ends behind it */
        loop_turn(world.loop, true);
    }

    /* And back: the first one is connected again. */
    world.is_silent = false;
    endpoints[0] = world.endpoint;
    assert_int_equal(client_set_endpoints(client, endpoints, 1, &why), ERR_OK);
    run(&world, client, false, &outcome);
    assert_int_equal(outcome.status, GRPC_OK);
    assert_int_equal(world.asked, 2);
    client_free(&client);
    http_server_free(&other.server);
    world_fini(&world);
}

/* ---- logging in -------------------------------------------------------------------------- */

struct login_outcome {
    bool is_over;
    char error[256];
};

static void logged_in(struct client *client, const struct client_result *result, void *ctx)
{
    struct login_outcome *outcome = ctx;
    (void)client;
    snprintf(outcome->error, sizeof(outcome->error), "%s", result->error);
    outcome->is_over = true;
}

static void log_in(struct world *world, struct client *client, struct login_outcome *outcome)
{
    *outcome = (struct login_outcome){0};
    client_login(client, logged_in, outcome);
    assert_false(outcome->is_over);
    while (!outcome->is_over) {
        loop_turn(world->loop, true);
    }
}

TEST(client, a_login_brings_a_token_that_calls_carry)
{
    struct world world;
    struct outcome outcome;
    struct login_outcome login;
    world_init(&world);
    struct client *client = connect_world(&world, "root");
    log_in(&world, client, &login);
    assert_string_equal(login.error, "");
    run(&world, client, true, &outcome);
    assert_string_equal(world.token, "token-1");
    assert_int_equal(world.logins, 1);
    client_free(&client);
    world_fini(&world);
}

TEST(client, a_member_with_a_full_disk_is_passed_over_by_a_login)
{
    struct world world;
    struct login_outcome login;
    world_init(&world);
    const char *endpoints[] = {world.endpoint, world.endpoint};
    struct client *client = connect_to(&world, endpoints, 2, "root");
    world.full = 1;
    log_in(&world, client, &login);
    assert_string_equal(login.error, "");
    assert_int_equal(world.logins, 2);
    client_free(&client);

    client = connect_to(&world, endpoints, 1, "root"); /* there is no other */
    world.full = 3;
    log_in(&world, client, &login);
    assert_string_equal(login.error, "etcdserver: mvcc: database space exceeded");
    assert_int_equal(world.logins, 3);
    client_free(&client);
    world_fini(&world);
}

TEST(client, without_a_user_there_is_no_login)
{
    struct world world;
    struct outcome outcome;
    struct login_outcome login;
    world_init(&world);
    struct client *client = connect_world(&world, "");
    log_in(&world, client, &login);
    assert_string_equal(login.error, "");
    run(&world, client, true, &outcome);
    assert_string_equal(world.token, "");
    assert_int_equal(world.logins, 0);
    client_free(&client);
    world_fini(&world);
}

TEST(client, a_server_without_authentication_is_no_error)
{
    struct world world;
    struct outcome outcome;
    struct login_outcome login;
    world_init(&world);
    world.login =
        (struct answer){GRPC_FAILED_PRECONDITION, "etcdserver: authentication is not enabled"};
    struct client *client = connect_world(&world, "root");
    log_in(&world, client, &login);
    assert_string_equal(login.error, "");
    run(&world, client, true, &outcome);
    assert_string_equal(world.token, "");
    client_free(&client);
    world_fini(&world);
}

TEST(client, a_wrong_password_is_said)
{
    struct world world;
    struct login_outcome login;
    static const char text[] = "etcdserver: authentication failed, invalid user ID or password";
    world_init(&world);
    world.login = (struct answer){GRPC_INVALID_ARGUMENT, text};
    struct client *client = connect_world(&world, "root");
    log_in(&world, client, &login);
    assert_string_equal(login.error, text);
    client_free(&client);
    world_fini(&world);
}

TEST(client, a_token_that_is_no_longer_good_is_replaced)
{
    struct world world;
    struct outcome outcomes[2];
    struct login_outcome login;
    world_init(&world);
    world.answers[0] = (struct answer){GRPC_UNAUTHENTICATED, "etcdserver: invalid auth token"};
    world.answers[1] = (struct answer){GRPC_UNAUTHENTICATED, "etcdserver: invalid auth token"};
    world.answers[2] = (struct answer){GRPC_OK, NULL};
    world.answer_count = 3;
    struct client *client = connect_world(&world, "root");
    log_in(&world, client, &login);
    start(&world, client, false, 10, 10 * NS_PER_SEC, &outcomes[0]);
    start(&world, client, false, 10, 10 * NS_PER_SEC, &outcomes[1]);
    finish(&world, &outcomes[0]);
    finish(&world, &outcomes[1]);
    assert_int_equal(outcomes[0].status, GRPC_OK);
    assert_int_equal(outcomes[1].status, GRPC_OK);
    assert_string_equal(world.token, "token-2");
    assert_int_equal(world.logins, 2);
    client_free(&client);
    world_fini(&world);
}

TEST(client, with_a_certificate_for_a_login_a_call_is_repeated_while_roles_change)
{
    struct world world;
    struct outcome outcome;
    world_init(&world);
    for (size_t i = 0; i < 3; i++) {
        world.answers[i] =
            (struct answer){GRPC_INVALID_ARGUMENT, "etcdserver: revision of auth store is old"};
    }
    world.answers[3] = (struct answer){GRPC_OK, NULL};
    world.answer_count = 4;
    struct client *client = connect_world(&world, "");
    run(&world, client, false, &outcome);
    assert_int_equal(outcome.status, GRPC_OK);
    assert_int_equal(world.asked, 4);
    assert_int_equal(world.logins, 0);

    /* Without a login the error is final. */
    world.answers[0] = (struct answer){GRPC_INVALID_ARGUMENT, "etcdserver: user name is empty"};
    world.answer_count = 1;
    world.asked = 0;
    run(&world, client, false, &outcome);
    assert_string_equal(outcome.error, "etcdserver: user name is empty");
    assert_int_equal(world.asked, 1);
    client_free(&client);
    world_fini(&world);
}

TEST(client, a_stale_token_is_replaced_also_at_the_last_attempt_of_an_outage)
{
    struct world world;
    struct outcome outcome;
    struct login_outcome login;
    world_init(&world);
    for (size_t i = 0; i < 99; i++) {
        world.answers[i] = (struct answer){GRPC_UNAVAILABLE, "etcdserver: leader changed"};
    }
    world.answers[99] = (struct answer){GRPC_UNAUTHENTICATED, "etcdserver: invalid auth token"};
    world.answers[100] = (struct answer){GRPC_OK, NULL};
    world.answer_count = 101;
    struct client *client = connect_world(&world, "root");
    log_in(&world, client, &login);
    run(&world, client, true, &outcome);
    assert_string_equal(outcome.error, "");
    assert_string_equal(world.token, "token-2");
    client_free(&client);
    world_fini(&world);
}

TEST(client, when_the_new_login_fails_so_does_the_call)
{
    struct world world;
    struct outcome outcome;
    struct login_outcome login;
    world_init(&world);
    world.answers[0] = (struct answer){GRPC_UNAUTHENTICATED, "etcdserver: invalid auth token"};
    struct client *client = connect_world(&world, "root");
    log_in(&world, client, &login);
    world.login = (struct answer){GRPC_INVALID_ARGUMENT, "etcdserver: user name not found"};
    run(&world, client, false, &outcome);
    assert_string_equal(outcome.error, "etcdserver: user name not found");
    assert_int_equal(world.asked, 1);

    /* The old token is still sent: other members may take it. */
    world.answers[0] = (struct answer){GRPC_OK, NULL};
    run(&world, client, false, &outcome);
    assert_int_equal(outcome.status, GRPC_OK);
    assert_string_equal(world.token, "token-1");
    client_free(&client);
    world_fini(&world);
}

/* ---- refusals -------------------------------------------------------------------------- */

TEST(client, refuses_options_that_make_no_sense)
{
    static const struct {
        const char *endpoint;
        size_t request_max;
        size_t reply_max;
        bool wants_tls;
        const char *cert_file;
        const char *key_file;
        enum err err;
        const char *why;
    } cases[] = {
        {NULL, 0, 0, false, NULL, NULL, ERR_INVALID, "etcdclient: no available endpoints"},
        {"127.0.0.1:1", 10, 5, false, NULL, NULL, ERR_INVALID,
         "gRPC message recv limit (5 bytes) must be greater than send limit (10 bytes)"},
        {"https://127.0.0.1:1", 0, 0, false, "a.crt", "", ERR_INVALID,
         "KeyFile and CertFile must both be present[key: , cert: a.crt]"},
        {"http://127.0.0.1:1", 0, 0, false, NULL, "a.key", ERR_INVALID,
         "KeyFile and CertFile must both be present[key: a.key, cert: ]"},
        {"https://127.0.0.1:1", 0, 0, false, NULL, NULL, ERR_NOT_FOUND,
         "open /nowhere/ca.pem: no such file or directory"},
        {"127.0.0.1:1", 0, 0, true, NULL, NULL, ERR_NOT_FOUND,
         "open /nowhere/ca.pem: no such file or directory"},
        {"localhost", 0, 0, false, NULL, NULL, ERR_INVALID,
         "endpoint \"localhost\": missing port in address"},
    };
    struct world world;
    world_init(&world);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct client_options options = {.endpoints = &cases[i].endpoint,
                                         .endpoint_count = cases[i].endpoint != NULL,
                                         .request_max = cases[i].request_max,
                                         .reply_max = cases[i].reply_max,
                                         .wants_tls = cases[i].wants_tls,
                                         .tls = {.ca_file = "/nowhere/ca.pem",
                                                 .cert_file = cases[i].cert_file,
                                                 .key_file = cases[i].key_file}};
        struct client *client = NULL;
        struct errbuf why = {{0}};
        assert_int_equal(client_new(world.env, world.loop, &options, &client, &why), cases[i].err);
        assert_string_equal(why.text, cases[i].why);
        assert_null(client);
    }
    world_fini(&world);
}

TEST(client, knows_the_errors_of_etcd)
{
    assert_true(client_error_is_etcd("etcdserver: Peer URLs already exists"));
    assert_true(client_error_is_etcd("etcdserver: key not found"));
    assert_true(client_error_is_etcd("etcdserver: wrong downgrade target version format"));
    assert_false(client_error_is_etcd("etcdserver: key not foun"));
    assert_false(client_error_is_etcd(""));
    assert_false(client_error_is_etcd("auth: token signing attempted with verify-only key"));
    assert_false(client_error_is_etcd("etcdserver: request timed out, leader transfer took too "
                                      "long"));
}

TEST(client, the_text_of_an_error_keeps_its_status)
{
    for (uint32_t status = GRPC_CANCELED; status <= GRPC_UNAUTHENTICATED; status++) {
        struct buf text = {0};
        client_error_format(status, "rpc error: code = Aborted desc = nested", &text);
        assert_int_equal(client_error_status(buf_cstr(&text)), status);
        buf_fini(&text);
    }
    assert_int_equal(client_error_status("etcdserver: request timed out"), GRPC_UNAVAILABLE);
    assert_int_equal(client_error_status("etcdserver: invalid auth token"), GRPC_UNAUTHENTICATED);
    assert_int_equal(client_error_status("rpc error: code = OK desc = x"), GRPC_UNKNOWN);
    assert_int_equal(client_error_status("rpc error: code = "), GRPC_UNKNOWN);
    assert_int_equal(client_error_status("other"), GRPC_UNKNOWN);
}

/* A reply to a Txn with so many replies to Txns inside of each other. */
static struct buf nested_reply(size_t levels)
{
    enum { RESPONSES = 3, RESPONSE_TXN = 4 };
    size_t *lens = mem_array(levels + 1, sizeof(lens[0])); /* of the reply with so many inside */
    struct buf out = {0};
    for (size_t i = 1; i <= levels; i++) {
        lens[i] = pbwire_bytes_size(RESPONSES, pbwire_bytes_size(RESPONSE_TXN, lens[i - 1]));
    }
    uint8_t *at = buf_extend(&out, lens[levels]);
    for (size_t i = levels; i > 0; i--) {
        at = pbwire_put_head(at, RESPONSES, pbwire_bytes_size(RESPONSE_TXN, lens[i - 1]));
        at = pbwire_put_head(at, RESPONSE_TXN, lens[i - 1]);
    }
    assert_true(at == out.data + out.len);
    mem_free(lens);
    return out;
}

static enum err decode_nested(size_t levels, struct errbuf *why)
{
    struct arena arena;
    struct buf bytes = nested_reply(levels);
    void *reply = NULL;
    arena_init(&arena);
    enum err err = client_rpc_decode(&arena, METHOD_TXN, buf_slice(&bytes), &reply, why);
    assert_true((err == ERR_OK) == (reply != NULL));
    arena_fini(&arena);
    buf_fini(&bytes);
    return err;
}

/* A nested reply is limited in depth because callers walk it recursively. */
TEST(client, a_reply_that_is_nested_without_end_is_refused)
{
    struct errbuf why = {{0}};
    assert_int_equal(decode_nested(0, &why), ERR_OK);
    assert_int_equal(decode_nested(CLIENT_REPLY_DEPTH_MAX / 2 - 1, &why), ERR_OK);
    assert_int_equal(decode_nested(CLIENT_REPLY_DEPTH_MAX / 2, &why), ERR_TOO_LARGE);
    assert_string_not_equal(why.text, "");
    assert_int_equal(decode_nested(200000, &why), ERR_TOO_LARGE);
}

/* ---- endpoints ---------------------------------------------------------------------------- */

TEST(client, blank_endpoints_are_left_out_and_bad_ones_where_that_is_asked_for)
{
    struct world world;
    struct outcome outcome;
    struct errbuf why = {{0}};
    struct client *client = NULL;
    world_init(&world);
    const char *endpoints[] = {" ", world.endpoint, "", "h:abc"};
    struct client_options options = {.endpoints = endpoints, .endpoint_count = 3};
    assert_int_equal(client_new(world.env, world.loop, &options, &client, &why), ERR_OK);
    run(&world, client, false, &outcome);
    assert_int_equal(outcome.status, GRPC_OK);
    client_free(&client);

    options.endpoint_count = 4;
    assert_int_equal(client_new(world.env, world.loop, &options, &client, &why), ERR_INVALID);
    assert_string_equal(why.text, "endpoint \"h:abc\": invalid port \"abc\"");
    options.skips_bad_endpoints = true;
    assert_int_equal(client_new(world.env, world.loop, &options, &client, &why), ERR_OK);
    run(&world, client, false, &outcome);
    assert_int_equal(outcome.status, GRPC_OK);
    client_free(&client);

    options.endpoint_count = 1;
    assert_int_equal(client_new(world.env, world.loop, &options, &client, &why), ERR_INVALID);
    assert_string_equal(why.text, "etcdclient: no available endpoints");
    options.endpoints = &endpoints[3];
    assert_int_equal(client_new(world.env, world.loop, &options, &client, &why), ERR_INVALID);
    assert_string_equal(why.text, "endpoint \"h:abc\": invalid port \"abc\"");
    world_fini(&world);
}
