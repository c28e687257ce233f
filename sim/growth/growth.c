#include "growth.h"

#include "fuzz/script.h"

#include <math.h>
#include <stdlib.h>

#define DEFAULT_N 1000
#define LONG_FACTOR 4
#define CALLS_IN_FLIGHT 50
#define TXN_OPERATIONS 100
#define WAIT_NS (600 * NS_PER_SEC)
/* Covers what grows in steps, such as the height of a tree or the capacity of an array. */
#define GROWTH_SLACK 1.25

static struct growth_case *cases;

void growth_register(struct growth_case *c)
{
    c->next = cases;
    cases = c;
}

struct growth_case *growth_cases(void)
{
    return cases;
}

/* ---- calls ----------------------------------------------------------------------------------- */

struct growth_call {
    struct client_call call;
    struct buf request;
};

static void disconnect(struct growth *g)
{
    sim_enter(g->host);
    client_free(&g->client);
    sim_leave(g->host);
    for (struct list *node = list_pop(&g->streams); node != NULL; node = list_pop(&g->streams)) {
        mem_free(CONTAINER_OF(node, struct growth_stream, link));
    }
    g->pending = 0;
}

static void growth_on_login(struct client *client, const struct client_result *result, void *ctx)
{
    struct growth *g = ctx;
    g->failures += result->status != GRPC_OK;
    g->pending--;
}

void growth_connect(struct growth *g, unsigned member, const char *user)
{
    char endpoint[32];
    snprintf(endpoint, sizeof(endpoint), "10.0.0.%u:2379", member + 1);
    const char *const endpoints[] = {endpoint};
    const struct client_options options = {
        .endpoints = endpoints, .endpoint_count = 1, .username = user, .password = "p"};
    struct errbuf why;
    disconnect(g);
    g->member = member;
    sim_enter(g->host);
    enum err err =
        client_new(sim_host_env(g->host), sim_host_loop(g->host), &options, &g->client, &why);
    sim_leave(g->host);
    assert_int_equal(err, ERR_OK);
    if (user != NULL) { /* calls do not wait for the login */
        g->pending++;
        sim_enter(g->host);
        client_login(g->client, growth_on_login, g);
        sim_leave(g->host);
        growth_wait(g, 0);
    }
}

static void encode(enum method_id method, struct slice fields, struct buf *out)
{
    static struct script script;
    script.repeated_bytes = 0;
    script_encode(&script, method_get(method)->spec.request, fields, out);
}

static void growth_on_done(struct client_call *done, const struct client_result *result,
                           struct slice reply)
{
    struct growth_call *call = CONTAINER_OF(done, struct growth_call, call);
    struct growth *g = done->ctx;
    if (result->status != GRPC_OK && g->failures++ == 0 && !g->accepts_failures) {
        fprintf(stderr, "%s: %s\n", done->path, result->error);
    }
    g->pending--;
    buf_reset(&g->reply);
    buf_append_slice(&g->reply, reply);
    buf_fini(&call->request);
    mem_free(call);
}

static void start_text(struct growth *g, struct slice text)
{
    const struct method *method = script_method(script_word(&text));
    ASSERT(method != NULL);
    sim_enter(g->host);
    struct growth_call *call = NEW(struct growth_call);
    encode(method->id, text, &call->request);
    call->call.path = method_path(method->id);
    call->call.request = buf_slice(&call->request);
    call->call.deadline = UINT64_MAX;
    call->call.done = growth_on_done;
    call->call.ctx = g;
    g->pending++;
    client_call_start(g->client, &call->call);
    sim_leave(g->host);
}

__attribute__((format(printf, 2, 0))) static void append_text(struct buf *out, const char *format,
                                                              va_list args)
{
    va_list again;
    va_copy(again, args);
    size_t len = (size_t)vsnprintf(NULL, 0, format, again);
    va_end(again);
    vsnprintf((char *)buf_reserve(out, len + 1), len + 1, format, args);
    out->len += len;
}

/* Appends `format`, which is not a literal, with one number. */
static void append_numbered(struct buf *out, const char *format, ...)
{
    va_list args;
    va_start(args, format);
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wformat-nonliteral"
#pragma GCC diagnostic ignored "-Wmissing-format-attribute"
    append_text(out, format, args);
#pragma GCC diagnostic pop
    va_end(args);
}

__attribute__((format(printf, 2, 0))) static void start_formatted(struct growth *g,
                                                                  const char *format, va_list args)
{
    struct buf text = {0};
    append_text(&text, format, args);
    start_text(g, buf_slice(&text));
    buf_fini(&text);
}

void growth_start(struct growth *g, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    start_formatted(g, format, args);
    va_end(args);
}

void growth_wait(struct growth *g, unsigned pending)
{
    mono_ns until = sim_now(g->cluster.sim) + WAIT_NS;
    while (g->pending > pending) {
        sim_step(g->cluster.sim);
        assert_true(sim_now(g->cluster.sim) < until);
    }
    assert_true(g->accepts_failures || g->failures == 0);
}

void growth_call(struct growth *g, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    start_formatted(g, format, args);
    va_end(args);
    growth_wait(g, 0);
}

void growth_call_each(struct growth *g, unsigned count, const char *format)
{
    struct buf text = {0};
    for (unsigned i = 0; i < count; i++) {
        buf_reset(&text);
        append_numbered(&text, format, i);
        start_text(g, buf_slice(&text));
        if (g->pending == CALLS_IN_FLIGHT) {
            growth_wait(g, 0);
        }
    }
    growth_wait(g, 0);
    buf_fini(&text);
}

void growth_txn_each(struct growth *g, unsigned count, const char *format)
{
    struct buf text = {0};
    for (unsigned i = 0; i < count;) {
        buf_reset(&text);
        buf_append_str(&text, "Txn");
        for (unsigned k = 0; k < TXN_OPERATIONS && i < count; k++, i++) {
            buf_append_str(&text, " success{ ");
            append_numbered(&text, format, i);
            buf_append_str(&text, " }");
        }
        start_text(g, buf_slice(&text));
        growth_wait(g, 8);
    }
    growth_wait(g, 0);
    buf_fini(&text);
}

void growth_start_scattered(struct growth *g, const char *format)
{
    enum { PRIME = 7919, BURST = 3000 };
    struct buf text = {0};
    ASSERT(g->n % PRIME != 0);
    for (unsigned i = 0; i < g->n; i++) {
        buf_reset(&text);
        append_numbered(&text, format, 1 + (unsigned)((uint64_t)i * PRIME % g->n));
        start_text(g, buf_slice(&text));
        if ((i + 1) % BURST == 0) {
            cluster_run(&g->cluster, 100 * NS_PER_MS);
        }
    }
    buf_fini(&text);
}

void growth_put_keys(struct growth *g)
{
    growth_txn_each(g, g->n, "request_put{ key=k/%1$06u value=v%1$u }");
}

void growth_enable_auth(struct growth *g)
{
    growth_call(g, "UserAdd name=root password=p");
    growth_call(g, "UserGrantRole user=root role=root");
    growth_call(g, "UserAdd name=app password=p");
    growth_call(g, "RoleAdd name=app");
    growth_call(g, "RoleGrantPermission name=app perm{ permType=2 key=k/ range_end=k0 }");
    growth_call(g, "UserGrantRole user=app role=app");
    growth_call(g, "AuthEnable");
}

const void *growth_reply(struct growth *g, const ProtobufCMessageDescriptor *type)
{
    struct slice copy = slice_of(arena_dup(&g->arena, g->reply.data, g->reply.len), g->reply.len);
    void *reply = NULL;
    assert_int_equal(pb_decode_limits(&g->arena, type, copy, PB_LIMITS_NONE, &reply, NULL), ERR_OK);
    return reply;
}

/* ---- streams --------------------------------------------------------------------------------- */

static void growth_on_message(struct client_stream *from, struct slice message)
{
    struct growth_stream *stream = CONTAINER_OF(from, struct growth_stream, stream);
    stream->messages++;
    stream->bytes += message.len;
    if (stream->on_message != NULL) {
        stream->on_message(stream, message);
    }
}

static void growth_on_end(struct client_stream *from, const struct client_result *result)
{
    CONTAINER_OF(from, struct growth_stream, stream)->is_ended = true;
}

struct growth_stream *growth_open(struct growth *g, enum method_id method)
{
    static const struct client_stream_handler handler = {.message = growth_on_message,
                                                         .end = growth_on_end};
    struct growth_stream *stream = NEW(struct growth_stream);
    stream->method = method;
    stream->stream.path = method_path(method);
    stream->stream.handler = &handler;
    stream->stream.deadline = UINT64_MAX;
    list_add_tail(&g->streams, &stream->link);
    sim_enter(g->host);
    client_stream_open(g->client, &stream->stream);
    sim_leave(g->host);
    return stream;
}

void growth_send(struct growth *g, struct growth_stream *stream, const char *format, ...)
{
    struct buf text = {0};
    struct buf request = {0};
    va_list args;
    va_start(args, format);
    append_text(&text, format, args);
    va_end(args);
    encode(stream->method, buf_slice(&text), &request);
    sim_enter(g->host);
    client_stream_send(&stream->stream, buf_slice(&request));
    if (method_get(stream->method)->spec.kind == GRPC_SERVER_STREAM) {
        client_stream_close_send(&stream->stream);
    }
    sim_leave(g->host);
    buf_fini(&request);
    buf_fini(&text);
}

void growth_cancel(struct growth *g, struct growth_stream *stream)
{
    sim_enter(g->host);
    client_stream_cancel(&stream->stream);
    sim_leave(g->host);
}

void growth_wait_count(struct growth *g, const uint64_t *counter, uint64_t value)
{
    mono_ns until = sim_now(g->cluster.sim) + WAIT_NS;
    while (*counter < value) {
        sim_step(g->cluster.sim);
        assert_true(sim_now(g->cluster.sim) < until);
    }
}

/* ---- measuring ------------------------------------------------------------------------------- */

/* Adds the work of a member since the last call. */
static void collect(struct growth *g, unsigned member)
{
    struct sim_host *host = g->cluster.members[member].host;
    if (!sim_is_up(host)) {
        return;
    }
    uint64_t steps = loop_stats(sim_host_loop(host))->steps + sim_env_job_steps(sim_host_env(host));
    uint64_t turn_steps = loop_take_steps_max(sim_host_loop(host));
    g->steps += steps - g->counted[member];
    g->counted[member] = steps;
    if (g->cluster.members[member].embed != NULL) {
        struct server *server = cluster_server(&g->cluster, member);
        g->kinds |= server->succeeded_kinds;
        server->succeeded_kinds = 0;
    }
    g->turn_steps = turn_steps > g->turn_steps ? turn_steps : g->turn_steps;
}

static void collect_all(struct growth *g)
{
    for (unsigned i = 0; i < g->cluster.count; i++) {
        collect(g, i);
    }
}

static void growth_on_stopped(void *ctx)
{
    ((struct sim_member *)ctx)->is_stopped = true;
}

void growth_stop(struct growth *g, unsigned member)
{
    struct sim_member *stopping = &g->cluster.members[member];
    mono_ns until = sim_now(g->cluster.sim) + WAIT_NS;
    sim_enter(stopping->host);
    embed_stop(stopping->embed, growth_on_stopped, stopping);
    sim_leave(stopping->host);
    while (!stopping->is_stopped) {
        sim_step(g->cluster.sim);
        assert_true(sim_now(g->cluster.sim) < until);
    }
    collect(g, member);
    uint64_t mark = work_done();
    assert_int_equal(sim_member_exit(stopping), 0);
    g->steps += work_done() - mark;
    g->counted[member] = 0;
}

void growth_boot(struct growth *g, unsigned member)
{
    uint64_t mark = work_done();
    cluster_boot(&g->cluster, member);
    g->steps += work_done() - mark;
}

static bool client_main(struct sim_host *host, void *ctx)
{
    return true;
}

static void measure(const struct growth_case *c, unsigned n, struct growth *g)
{
    const char *flags[ARRAY_LEN(c->flags) + 2] = {"--bcrypt-cost=4"};
    memcpy(flags + 1, c->flags, sizeof(c->flags));
    *g = (struct growth){.n = n};
    list_init(&g->streams);
    cluster_open(&g->cluster, 1, c->members == 0 ? 1 : c->members, flags);
    g->cluster.unchecked = "the work of the checkers would be measured too";
    g->host = sim_host_new(g->cluster.sim, "client");
    sim_boot(g->host, client_main, NULL);
    growth_connect(g, g->cluster.leader, NULL);
    if (c->prepare != NULL) {
        c->prepare(g);
    }
    cluster_run(&g->cluster, 300 * NS_PER_MS); /* the database commits what `prepare` wrote */
    collect_all(g);
    g->steps = 0;
    g->turn_steps = 0;
    g->kinds = 0;
    c->run(g);
    cluster_run(&g->cluster, 300 * NS_PER_MS);
    collect_all(g);
    disconnect(g);
    buf_fini(&g->reply);
    arena_fini(&g->arena);
    cluster_discard(&g->cluster);
}

void growth_check(struct growth_case *c)
{
    static struct growth small;
    static struct growth large;
    const char *only = getenv("GROWTH");
    if (only != NULL && strcmp(only, "1") != 0 && strstr(c->name, only) == NULL) {
        TEST_SKIP("not selected by GROWTH");
    }
    if (c->has_passed) {
        return;
    }
    unsigned n = (c->n == 0 ? DEFAULT_N : c->n) * (test_is_long() ? LONG_FACTOR : 1);
    measure(c, n, &small);
    measure(c, 10 * n, &large);
    c->kinds = large.kinds;
    double factor = (double)large.steps / (double)small.steps;
    double factor_max = (c->is_logarithmic ? 1 : 10) * log(10.0 * n) / log(n) * GROWTH_SLACK;
    uint64_t turn_max = GROWTH_TURN_STEPS_MAX + (uint64_t)c->turn_steps_per_item * large.n;
    if (only != NULL || factor > factor_max || large.turn_steps > turn_max) {
        printf("# %s: N = %u: %llu steps, %llu in one iteration; 10 N: %llu (x %.1f), %llu\n",
               c->name, n, (unsigned long long)small.steps, (unsigned long long)small.turn_steps,
               (unsigned long long)large.steps, factor, (unsigned long long)large.turn_steps);
    }
    if (factor > factor_max) {
        fail_msg("the work grows by a factor of %.1f; the limit is %.1f", factor, factor_max);
    }
    assert_in_range(small.turn_steps, 1, turn_max);
    assert_in_range(large.turn_steps, 1, turn_max);
    c->has_passed = true;
}
