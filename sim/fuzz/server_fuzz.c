/* Whole members under any sequence of requests, restarts and flags, through their real gRPC and HTTP front ends.
 *
 * The input is a script (script.h) of these steps. Leading `flag` steps apply to the first start.
 *
 *   call METHOD FIELDS      starts a call, and waits briefly for its end; `post` does not wait
 *   json METHOD FIELDS      the same through the JSON gateway
 *   send METHOD FIELDS      sends on the newest open stream of that method, or opens one
 *   cancel|finish|pause|resume METHOD      acts on the oldest open call of that method
 *   http|peer METHOD TARGET BODY           an HTTP request to the client port or the peer port
 *   with token|anonymous|deadline|leader   changes how later calls are made
 *   at N                    directs later steps to member N
 *   start, stop, restart, kill, power      the last two crash the member and start it again
 *   doom N                  cuts the power at the Nth disk operation from now
 *   force                   restarts with --force-new-cluster
 *   flag NAME=VALUE         for later starts
 *   disconnect, wait MILLISECONDS, times N STEP
 *
 * Variables: $r the revision, $1 to $3 the members' IDs, $n the last added ID ($N in hexadecimal), $c the cluster ID,
 * $l the last lease, $k and $e the last key and revision of a lock or an election, $i the iteration.
 *
 * Properties, beyond those of testbed.h: every response decodes; a unary call ends; an acknowledged revision is never
 * lost; nobody reads or writes keys without a token while authentication is enabled; a snapshot matches its digest. */
#include "script.h"
#include "testbed.h"

#include "base/digest.h"
#include "codec/json/pbjson.h"
#include "net/client/grpc_client.h"

#include "election.pb-c.h"
#include "lock.pb-c.h"
#include "rpc.pb-c.h"

#include <inttypes.h>
#include <stdio.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t size_max, unsigned seed);

/* The following limits bound the time of one run. */
#define STEPS_MAX 300
#define TURNS_MAX 4000
#define STARTS_MAX 6
/* No call that does not wait for an event takes longer. */
#define PATIENCE_NS (20 * NS_PER_MS)

static const char *const flags[] = {
    "audit-log=/audit+audit-reads=true",
    "auth-token=jwt,priv-key=/jwt-key,sign-method=HS256,ttl=5s",
    "auth-token=simple",
    "auth-token-ttl=2",
    "auto-compaction-mode=periodic+auto-compaction-retention=1s",
    "auto-compaction-mode=revision+auto-compaction-retention=2",
    "auto-promote=true",
    "backend-batch-interval=1ms",
    "backend-batch-interval=1h",
    "backend-batch-limit=1",
    "backend-shrink-delay=1s",
    "bootstrap-defrag-threshold-megabytes=1",
    "compaction-batch-limit=1",
    "corrupt-check-time=1s",
    "dead-member-timeout=1m+cluster-size=1",
    "enable-distributed-tracing=true+distributed-tracing-sampling-rate=1000000",
    "enable-grpc-gateway=false",
    "enable-v2=true",
    "feature-gates=AllAlpha=true+compact-hash-check-time=1s",
    "feature-gates=LeaseCheckpoint=true",
    "feature-gates=StopGRPCServiceOnDefrag=true",
    "heartbeat-interval=100+election-timeout=1000",
    "heartbeat-interval=5000+election-timeout=25000",
    "leader-priority=0",
    "leader-priority=5",
    "log-level=debug+warning-apply-duration=1ns+warning-unary-request-duration=1ns",
    "max-concurrent-streams=2",
    "max-learners=0",
    "max-learners=3",
    "max-request-bytes=100",
    "max-request-bytes=1572864",
    "max-txn-ops=1",
    "max-txn-ops=128",
    "metrics=extensive",
    "nospace-disarm-threshold-percent=90",
    "pre-vote=false",
    "quota-backend-bytes=0",
    "quota-backend-bytes=1",
    "quota-backend-bytes=100000",
    "scrub-interval=1s",
    "snapshot-count=3+snapshot-catchup-entries=1+snapshot-catchup-bytes=1",
    "snapshot-count=10000",
    "snapshot-stall-timeout=1s",
    "strict-reconfig-check=false",
    "watch-progress-notify-interval=200ms",
};

struct call {
    struct run *run;
    const struct method *method;
    struct grpc_stream *stream; /* NULL: the call has ended */
    unsigned at;
    bool is_over;
    bool is_finished; /* no more requests may be sent */
    bool must_end;
    int64_t least_revision; /* of a successful response */
    uint64_t forbidden_at;  /* the auth revision at which it must not succeed, or 0 */
    struct buf snapshot;
};

struct run {
    struct testbed *bed;
    struct script script;
    struct grpc_conn *conns[TESTBED_MEMBERS];
    struct call calls[STEPS_MAX];
    size_t call_count;
    unsigned steps;
    unsigned starts;
    unsigned at;
    int64_t revision; /* the highest in any response */
    char token[512];  /* of the last Authenticate */
    bool is_anonymous;
    bool has_deadline;
    bool requires_leader;
};

/* ---- responses ------------------------------------------------------------------------------- */

static void remember_key(struct run *run, ProtobufCBinaryData key)
{
    script_set(&run->script, 'k', "%.*s", (int)key.len, key.len == 0 ? "" : (const char *)key.data);
}

static void remember(struct run *run, enum method_id id, const void *response)
{
    if (id == METHOD_AUTHENTICATE) {
        const Etcdserverpb__AuthenticateResponse *login = response;
        snprintf(run->token, sizeof(run->token), "%s", login->token);
        run->is_anonymous = false;
    } else if (id == METHOD_MEMBER_ADD || id == METHOD_REPLICA_ADD) {
        const Etcdserverpb__MemberAddResponse *added = response;
        script_set(&run->script, 'n', "%" PRIu64, added->member->id);
        script_set(&run->script, 'N', "%" PRIx64, added->member->id);
    } else if (id == METHOD_LEASE_GRANT) {
        const Etcdserverpb__LeaseGrantResponse *granted = response;
        script_set(&run->script, 'l', "%" PRId64, granted->id);
    } else if (id == METHOD_LOCK) {
        remember_key(run, ((const V3lockpb__LockResponse *)response)->key);
    } else if (id == METHOD_CAMPAIGN) {
        const V3electionpb__CampaignResponse *won = response;
        remember_key(run, won->leader->key);
        script_set(&run->script, 'e', "%" PRId64, won->leader->rev);
    }
}

static bool uses_keys(enum method_id id)
{
    return id == METHOD_RANGE || id == METHOD_PUT || id == METHOD_DELETE;
}

static void check_revision(struct call *call, const ProtobufCMessage *response)
{
    struct run *run = call->run;
    const ProtobufCFieldDescriptor *first = &response->descriptor->fields[0];
    ASSERT(strcmp(first->name, "header") == 0);
    const Etcdserverpb__ResponseHeader *header =
        *(Etcdserverpb__ResponseHeader *const *)((const char *)response + first->offset);
    if (header->revision < call->least_revision) {
        testbed_fail("%s has revision %" PRId64 ", but %" PRId64 " was acknowledged before",
                     call->method->spec.name, header->revision, call->least_revision);
    }
    run->revision = header->revision > run->revision ? header->revision : run->revision;
}

static void call_on_message(struct grpc_stream *, struct slice bytes, void *ctx)
{
    struct call *call = ctx;
    const struct server *server = testbed_server(call->run->bed, call->at);
    enum method_id id = call->method->id;
    struct arena arena;
    struct errbuf why;
    void *response = NULL;
    arena_init(&arena);
    if (pb_decode_limits(&arena, call->method->spec.response, bytes, PB_LIMITS_NONE, &response,
                         &why) != ERR_OK) {
        testbed_fail("the response to %s is malformed: %s", call->method->spec.name, why.text);
    }
    if (call->forbidden_at != 0 && server != NULL && server_auth_is_enabled(server) &&
        server_auth_revision(server) == call->forbidden_at) {
        testbed_fail("%s has succeeded without a token", call->method->spec.name);
    }
    if (uses_keys(id) || id == METHOD_TXN) {
        check_revision(call, response);
    } else if (id == METHOD_SNAPSHOT) {
        buf_append_slice(&call->snapshot,
                         pb_bytes(((const Etcdserverpb__SnapshotResponse *)response)->blob));
    }
    remember(call->run, id, response);
    arena_fini(&arena);
}

static void call_on_end(struct grpc_stream *, const struct grpc_result *result, void *ctx)
{
    struct call *call = ctx;
    testbed_trace(call->run->bed, "%s: %u %s", call->method->spec.name, result->status,
                  result->message);
    if (call->method->id == METHOD_SNAPSHOT && result->status == GRPC_OK) {
        uint8_t digest[SHA256_LEN];
        ASSERT(call->snapshot.len > SHA256_LEN);
        size_t len = call->snapshot.len - SHA256_LEN;
        sha256(slice_of(call->snapshot.data, len), digest);
        ASSERT(memcmp(digest, call->snapshot.data + len, SHA256_LEN) == 0);
    }
    buf_fini(&call->snapshot);
    call->is_over = true;
    grpc_stream_free(&call->stream);
}

/* ---- calls ----------------------------------------------------------------------------------- */

static void disconnect(struct run *run, unsigned at)
{
    sim_enter(run->bed->client);
    for (size_t i = 0; i < run->call_count; i++) {
        if (run->calls[i].at == at) {
            grpc_stream_free(&run->calls[i].stream);
            run->calls[i].is_over = true;
        }
    }
    grpc_conn_close(&run->conns[at]);
    sim_leave(run->bed->client);
}

static struct grpc_conn *connection_of(struct run *run)
{
    struct sim_host *client = run->bed->client;
    char host[16];
    if (run->conns[run->at] != NULL && grpc_conn_is_lost(run->conns[run->at])) {
        disconnect(run, run->at);
    }
    if (run->conns[run->at] == NULL) {
        snprintf(host, sizeof(host), "10.0.0.%u", run->at + 1);
        const struct grpc_conn_options options = {.host = host, .port = "2379"};
        sim_enter(client);
        run->conns[run->at] = grpc_conn_open(sim_host_env(client), sim_host_loop(client), &options);
        sim_leave(client);
    }
    return run->conns[run->at];
}

static bool has_token(const struct run *run)
{
    return run->token[0] != 0 && !run->is_anonymous;
}

static struct call *open_call(struct run *run, const struct method *method)
{
    static const struct grpc_stream_handler handler = {call_on_message, call_on_end, NULL};
    const struct server *server = testbed_server(run->bed, run->at);
    struct grpc_conn *conn = connection_of(run);
    struct grpc_metadata metadata[2];
    size_t count = 0;
    struct call *call = &run->calls[run->call_count++];
    *call = (struct call){.run = run, .method = method, .at = run->at};
    if (has_token(run)) {
        metadata[count++] = (struct grpc_metadata){SLICE("token"), slice_str(run->token)};
    } else if (server != NULL && server_auth_is_enabled(server) && uses_keys(method->id)) {
        call->forbidden_at = server_auth_revision(server);
    }
    if (run->requires_leader) {
        metadata[count++] = (struct grpc_metadata){SLICE("hasleader"), SLICE("true")};
    }
    call->must_end = server != NULL && server_is_current(server) &&
                     method->spec.kind == GRPC_UNARY && method->id != METHOD_LOCK &&
                     method->id != METHOD_CAMPAIGN;
    mono_ns deadline = run->has_deadline ? sim_now(run->bed->sim) + 300 * NS_PER_MS : UINT64_MAX;
    sim_enter(run->bed->client);
    call->stream =
        grpc_stream_open(conn, method->spec.grpc_path, metadata, count, deadline, &handler, call);
    sim_leave(run->bed->client);
    return call;
}

/* Returns the newest or the oldest open call, or NULL. */
static struct call *find_call(struct run *run, const struct method *method, bool is_newest)
{
    struct call *found = NULL;
    for (size_t i = 0; i < run->call_count && (found == NULL || is_newest); i++) {
        struct call *call = &run->calls[i];
        found = call->method == method && !call->is_over ? call : found;
    }
    return found;
}

static bool is_linearizable(const struct method *method, struct slice request)
{
    struct arena arena;
    Etcdserverpb__RangeRequest *range = NULL;
    if (method->id != METHOD_RANGE) {
        return uses_keys(method->id);
    }
    arena_init(&arena);
    bool is = pb_decode(&arena, method->spec.request, request, &range, NULL) == ERR_OK &&
              !range->serializable;
    arena_fini(&arena);
    return is;
}

static void step_call(struct run *run, struct slice verb, struct slice line)
{
    const struct method *method = script_method(script_word(&line));
    struct buf request = {0};
    if (method == NULL) {
        return;
    }
    bool is_bidi = method->spec.kind == GRPC_BIDI;
    struct call *call = is_bidi && slice_eq_str(verb, "send") ? find_call(run, method, true) : NULL;
    call = call == NULL || call->is_finished ? open_call(run, method) : call;
    script_encode(&run->script, method->spec.request, line, &request);
    call->least_revision = is_linearizable(method, buf_slice(&request)) ? run->revision : 0;
    sim_enter(run->bed->client);
    grpc_stream_send(call->stream, buf_slice(&request));
    if (!is_bidi) {
        grpc_stream_close_send(call->stream);
        call->is_finished = true;
    }
    sim_leave(run->bed->client);
    buf_fini(&request);
    if (!slice_eq_str(verb, "post")) {
        testbed_run(run->bed, is_bidi ? NS_PER_MS : PATIENCE_NS, &call->is_over);
    }
}

static void step_control(struct run *run, struct slice verb, struct slice line)
{
    struct call *call = find_call(run, script_method(script_word(&line)), false);
    if (call == NULL) {
        return;
    }
    sim_enter(run->bed->client);
    if (slice_eq_str(verb, "cancel")) {
        grpc_stream_free(&call->stream);
        call->is_over = true;
    } else if (!slice_eq_str(verb, "finish")) {
        grpc_stream_pause(call->stream, slice_eq_str(verb, "pause"));
        call->must_end = false;
    } else if (!call->is_finished) {
        grpc_stream_close_send(call->stream);
        call->is_finished = true;
    }
    sim_leave(run->bed->client);
}

static void send_http(struct run *run, const char *port, struct buf *head, struct slice body)
{
    buf_printf(head, "\nX-Etcd-Cluster-Id: %s\nContent-Type: application/x-www-form-urlencoded",
               run->script.variables['C']);
    if (has_token(run)) {
        buf_printf(head, "\nAuthorization: %s", run->token);
    }
    testbed_http_check_json(testbed_http(run->bed, run->at, port, buf_slice(head), body));
    buf_fini(head);
}

static void step_json(struct run *run, struct slice verb, struct slice line)
{
    const struct method *method = script_method(script_word(&line));
    struct buf request = {0};
    struct buf head = {0};
    struct buf body = {0};
    struct arena arena;
    void *message = NULL;
    if (method == NULL || method->spec.http_path == NULL) {
        return;
    }
    arena_init(&arena);
    script_encode(&run->script, method->spec.request, line, &request);
    if (pb_decode(&arena, method->spec.request, buf_slice(&request), &message, NULL) == ERR_OK) {
        pbjson_encode(message, PBJSON_PROTO, &body);
        buf_printf(&head, "POST %s", method->spec.http_path);
        send_http(run, "2379", &head, buf_slice(&body));
    }
    arena_fini(&arena);
    buf_fini(&request);
    buf_fini(&body);
}

static void step_http(struct run *run, struct slice verb, struct slice line)
{
    struct buf head = {0};
    struct buf body = {0};
    buf_append_slice(&head, script_word(&line));
    buf_append_byte(&head, ' ');
    script_value(&run->script, script_word(&line), &head);
    script_value(&run->script, script_word(&line), &body);
    send_http(run, slice_eq_str(verb, "peer") ? "2380" : "2379", &head, buf_slice(&body));
    buf_fini(&body);
}

static void step_with(struct run *run, struct slice verb, struct slice line)
{
    struct slice what = script_word(&line);
    run->is_anonymous =
        slice_eq_str(what, "anonymous") || (run->is_anonymous && !slice_eq_str(what, "token"));
    run->has_deadline ^= slice_eq_str(what, "deadline");
    run->requires_leader ^= slice_eq_str(what, "leader");
}

/* ---- the operator ---------------------------------------------------------------------------- */

static void step_flag(struct run *run, struct slice verb, struct slice line)
{
    struct slice word = script_word(&line);
    for (size_t i = 0; i < ARRAY_LEN(flags) && word.len > 0; i++) {
        if (slice_starts(slice_str(flags[i]), word)) {
            testbed_flag(run->bed, flags[i]);
            return;
        }
    }
}

static void step_start(struct run *run, struct slice verb, struct slice line)
{
    if (!run->bed->members[run->at].is_running && run->starts++ < STARTS_MAX) {
        disconnect(run, run->at);
        testbed_start(run->bed, run->at);
    }
}

static void step_stop(struct run *run, struct slice verb, struct slice line)
{
    if (slice_eq_str(verb, "kill") || slice_eq_str(verb, "power")) {
        testbed_kill(run->bed, run->at,
                     slice_eq_str(verb, "kill") ? SIM_DEATH_KILL : SIM_DEATH_POWER);
    } else {
        testbed_stop(run->bed, run->at);
    }
    if (!slice_eq_str(verb, "stop")) {
        step_start(run, verb, line);
    }
}

/* Where other members have run, or after a crash, the flag may discard acknowledged writes, as with upstream etcd. */
static void step_force(struct run *run, struct slice verb, struct slice line)
{
    struct testbed *bed = run->bed;
    if (run->at == 0 && testbed_server(bed, 0) != NULL && bed->members[1].sim.host == NULL &&
        bed->members[2].sim.host == NULL) {
        testbed_flag(bed, "force-new-cluster=true");
        step_stop(run, verb, line);
        testbed_flag(bed, "force-new-cluster=false");
    }
}

static void step_doom(struct run *run, struct slice verb, struct slice line)
{
    if (testbed_server(run->bed, run->at) != NULL) {
        sim_kill_at(run->bed->members[run->at].sim.host,
                    script_number(&run->script, script_word(&line)) % 64, SIM_DEATH_POWER);
    }
}

static void step_at(struct run *run, struct slice verb, struct slice line)
{
    run->at = (unsigned)((script_number(&run->script, script_word(&line)) - 1) % TESTBED_MEMBERS);
}

static void step_disconnect(struct run *run, struct slice verb, struct slice line)
{
    disconnect(run, run->at);
}

static void step_wait(struct run *run, struct slice verb, struct slice line)
{
    uint64_t ms = script_number(&run->script, script_word(&line)) % 1000000;
    for (; ms > 1000 && run->bed->turns < TURNS_MAX; ms -= 1000) {
        testbed_run(run->bed, NS_PER_SEC, NULL);
    }
    testbed_run(run->bed, ms % 1001 * NS_PER_MS, NULL);
}

/* ---- scripts --------------------------------------------------------------------------------- */

#define STREAMS "Watch Watch Watch LeaseKeepAlive"
#define LASTING STREAMS " Snapshot RangeStream Observe Lock Campaign Defragment Put Range"

static const struct {
    const char *verb;
    void (*run)(struct run *run, struct slice verb, struct slice line);
    unsigned weight; /* in new steps */
    const char *arguments[3];
} steps[] = {
    {"call", step_call, 40, {NULL}},
    {"call", step_call, 25, {"Put Put Txn Txn Range DeleteRange LeaseGrant Compact Lock Campaign"}},
    {"post", step_call, 15, {NULL}},
    {"json", step_json, 8, {NULL}},
    {"send", step_call, 10, {STREAMS}},
    {"cancel", step_control, 3, {LASTING}},
    {"finish", step_control, 1, {STREAMS}},
    {"pause", step_control, 2, {LASTING}},
    {"resume", step_control, 1, {LASTING}},
    {"http",
     step_http,
     4,
     {"GET GET PUT PUT POST DELETE",
      "/v2/keys/a /v2/keys/a?ttl=1 /v2/keys/d/b /v2/keys/d?recursive=true /v2/keys/a?wait=true "
      "/v2/members /v2/members/$N /v2/stats/self /v2/stats/leader /v2/auth/enable",
      "value=v dir=true"}},
    {"http",
     step_http,
     2,
     {"GET", "/health /health?serializable=true&exclude=NOSPACE /livez?verbose /readyz /version "
             "/debug/vars /metrics"}},
    {"peer",
     step_http,
     2,
     {"GET POST",
      "/members /members/links /members/hashkv /members/promote/$n /members/replace/$n "
      "/leases /leases/internal /downgrade/enabled /version /raft/probing",
      "\\08\\01 \\0a\\04\\08\\01\\10\\01 {\"revision\":$r}"}},
    {"with", step_with, 3, {"token anonymous deadline leader"}},
    {"at", step_at, 2, {"1 1 2 3"}},
    {"start", step_start, 2, {""}},
    {"stop", step_stop, 1, {""}},
    {"restart", step_stop, 2, {""}},
    {"kill", step_stop, 1, {""}},
    {"power", step_stop, 2, {""}},
    {"force", step_force, 1, {""}},
    {"doom", step_doom, 1, {"1 2 3 5 8 13"}},
    {"flag", step_flag, 5, {NULL}},
    {"disconnect", step_disconnect, 1, {""}},
    {"wait", step_wait, 5, {"0 1 20 120 120 600 1100 2600 8000"}},
};

static void set_variables(struct run *run)
{
    script_set(&run->script, 'r', "%" PRId64, run->revision);
    for (unsigned i = 0; i < TESTBED_MEMBERS; i++) {
        const struct server *server = testbed_server(run->bed, i);
        if (server != NULL) {
            script_set(&run->script, (char)('1' + i), "%" PRIu64, server_member_id(server));
            script_set(&run->script, 'c', "%" PRIu64, server_cluster_id(server));
            script_set(&run->script, 'C', "%" PRIx64, server_cluster_id(server));
        }
    }
}

static void run_step(struct run *run, struct slice line)
{
    struct slice verb = script_word(&line);
    for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
        if (slice_eq_str(verb, steps[i].verb)) {
            if (run->starts == 0 && steps[i].run != step_flag) {
                step_start(run, verb, line);
            }
            set_variables(run);
            steps[i].run(run, verb, line);
            return;
        }
    }
}

/* Consumes "times N" and returns N; else returns 1. */
static uint64_t repetitions(struct slice *line)
{
    struct slice rest = *line;
    uint64_t count = 1;
    if (slice_eq_str(script_word(&rest), "times") &&
        slice_to_u64(script_word(&rest), &count) == ERR_OK) {
        *line = rest;
    }
    return count;
}

static void await_calls(struct run *run)
{
    /* Streams may occupy all of --max-concurrent-streams. */
    sim_enter(run->bed->client);
    for (size_t i = 0; i < run->call_count; i++) {
        if (!run->calls[i].must_end) {
            grpc_stream_free(&run->calls[i].stream);
        }
    }
    sim_leave(run->bed->client);
    for (size_t i = 0; i < run->call_count; i++) {
        const struct call *call = &run->calls[i];
        if (call->must_end && run->bed->members[call->at].is_running) {
            testbed_run(run->bed, 1000 * NS_PER_SEC, &call->is_over);
        }
        if (call->must_end && !call->is_over && run->bed->members[call->at].is_running) {
            testbed_fail("%s never ends", call->method->spec.name);
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct run *run = NEW(struct run);
    run->bed = testbed_new();
    run->revision = 1;
    for (struct slice rest = slice_of(data, size); rest.len > 0;) {
        struct slice line;
        rest = slice_split(rest, '\n', &line);
        testbed_trace(run->bed, "> %.*s", (int)line.len, (const char *)line.data);
        uint64_t count = repetitions(&line);
        for (uint64_t i = 0; i < count && run->steps < STEPS_MAX && run->bed->turns < TURNS_MAX;
             i++) {
            run->steps++;
            script_set(&run->script, 'i', "%" PRIu64, i);
            run_step(run, line);
        }
        testbed_check(run->bed, CHECK_STATE_MEMORY);
    }
    await_calls(run);
    testbed_run(run->bed, NS_PER_MS, NULL);
    testbed_free(&run->bed);
    mem_free(run);
    return 0;
}

/* ---- mutation -------------------------------------------------------------------------------- */

static void draw_step(struct sim_rng *rng, struct buf *line)
{
    size_t row = 0;
    uint64_t total = 0;
    for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
        total += steps[i].weight;
        row = sim_rng_below(rng, total) < steps[i].weight ? i : row;
    }
    if (steps[row].run == step_call && sim_rng_chance(rng, 4)) {
        buf_printf(line, "times %d ", 2 << sim_rng_below(rng, 5));
    }
    buf_append_str(line, steps[row].verb);
    if (steps[row].run == step_flag) {
        buf_printf(line, " %s", flags[sim_rng_below(rng, ARRAY_LEN(flags))]);
    } else if (steps[row].arguments[0] == NULL) {
        uint64_t id = METHOD_FIRST + sim_rng_below(rng, METHOD_COUNT - METHOD_FIRST);
        buf_printf(line, " %s", method_get((enum method_id)id)->spec.name);
    }
    for (size_t i = 0; i < ARRAY_LEN(steps[row].arguments) && steps[row].arguments[i] != NULL;
         i++) {
        buf_append_byte(line, ' ');
        buf_append_slice(line, script_pick(rng, steps[row].arguments[i]));
    }
}

static const ProtobufCMessageDescriptor *message_of(struct slice *line)
{
    repetitions(line);
    struct slice verb = script_word(line);
    const struct method *method = script_method(script_word(line));
    bool has_message = slice_eq_str(verb, "call") || slice_eq_str(verb, "post") ||
                       slice_eq_str(verb, "json") || slice_eq_str(verb, "send");
    return has_message && method != NULL ? method->spec.request : NULL;
}

size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t size_max, unsigned seed)
{
    static const struct script_grammar grammar = {draw_step, message_of};
    return script_mutate(&grammar, data, size, size_max, seed);
}
