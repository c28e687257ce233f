/* An empty host joins a cluster whose responses are arbitrary.
 *
 * The input is a script (script.h). Each line is a response of a mock at 10.0.0.1 and 10.0.0.4. The mock uses the lines
 * of a method or path in order, and repeats the last.
 *
 *   METHOD FIELDS           MemberList, Report, Poll, MemberAdd, ReplicaAdd, MemberRemove, AuthStatus or Authenticate
 *   fail METHOD STATUS TEXT
 *   http PATH STATUS BODY   on the peer port
 *   dial FROM TO            member FROM keeps requesting from the host a Raft stream of member TO; several lines add up
 *   mode N                  selects the host's flags: --join in several forms, or --initial-cluster-state=existing
 *
 * Properties, beyond those of testbed.h: the host tries to remove only a member that was listed with its own peer URL;
 * it adds itself only as a learner; it starts only under an ID that is among its members, and stores a record from
 * which a restart works; a host that gives up reports why, and has no WAL. */
#include "script.h"
#include "testbed.h"

#include "net/server/grpc_server.h"
#include "net/server/http.h"
#include "storage/wal/wal.h"

#include "etcdc.pb-c.h"

#include <inttypes.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t size_max, unsigned seed);

#define RUN_SECONDS 10
#define DIALS_MAX 2
#define OWN_IDS_MAX 64

static const struct {
    unsigned at;
    const char *flags;
} modes[] = {
    {2, "auto-promote=true"},
    {2, "read-replica=true"},
    {2, "dead-member-timeout=1m+cluster-size=3+initial-cluster-token=t"},
    {2, "join-user=root:p"},
    {2, "cluster-size=3+join=http://10.0.0.1:2379,http://10.0.0.3:2379,http://10.0.0.4:2379"},
    {2, "join=http://10.0.0.1:2379,http://10.0.0.4:2379"},
    {1, "auto-promote=false"},
};

static const struct {
    const char *service;
    const char *name;
    const ProtobufCMessageDescriptor *response;
} routes[] = {
    {"etcdserverpb.Cluster", "MemberList", &etcdserverpb__member_list_response__descriptor},
    {"etcdserverpb.Cluster", "MemberAdd", &etcdserverpb__member_add_response__descriptor},
    {"etcdserverpb.Cluster", "MemberRemove", &etcdserverpb__member_remove_response__descriptor},
    {"etcdcpb.Replicas", "ReplicaAdd", &etcdserverpb__member_add_response__descriptor},
    {"etcdcpb.Activity", "Report", &etcdcpb__report_response__descriptor},
    {"etcdcpb.Bootstrap", "Poll", &etcdcpb__poll_response__descriptor},
    {"etcdserverpb.Auth", "AuthStatus", &etcdserverpb__auth_status_response__descriptor},
    {"etcdserverpb.Auth", "Authenticate", &etcdserverpb__authenticate_response__descriptor},
};
#define ROUTE_COUNT ARRAY_LEN(routes)

struct mock {
    struct testbed *bed;
    struct script script;
    struct slice text;
    struct grpc_method methods[ROUTE_COUNT];
    struct grpc_service services[ROUTE_COUNT];
    size_t requests[ROUTE_COUNT];
    size_t http_requests[3];
    uint64_t own_ids[OWN_IDS_MAX]; /* listed with a URL that has the host's address */
    size_t own_id_count;
};

/* ---- the mock -------------------------------------------------------------------------------- */

/* Returns the line for request number `nth` to `name`, or an empty slice. */
static struct slice find_line(const struct mock *mock, struct slice name, size_t nth)
{
    struct slice found = SLICE_EMPTY;
    size_t count = 0;
    for (struct slice rest = mock->text; rest.len > 0 && count <= nth;) {
        struct slice line;
        rest = slice_split(rest, '\n', &line);
        struct slice words = line;
        struct slice word = script_word(&words);
        word =
            slice_eq_str(word, "fail") || slice_eq_str(word, "http") ? script_word(&words) : word;
        if (slice_eq(word, name)) {
            found = line;
            count++;
        }
    }
    return found;
}

static void note_own_ids(struct mock *mock, struct arena *arena, struct slice response)
{
    Etcdserverpb__MemberListResponse *list = NULL;
    if (pb_decode(arena, routes[0].response, response, &list, NULL) != ERR_OK) {
        return;
    }
    for (size_t i = 0; i < list->n_members; i++) {
        for (size_t k = 0; k < list->members[i]->n_peerurls; k++) {
            if (strstr(list->members[i]->peerurls[k], "10.0.0.3:") != NULL) {
                mock->own_ids[mock->own_id_count++ % OWN_IDS_MAX] = list->members[i]->id;
            }
        }
    }
}

static void check_request(struct mock *mock, struct arena *arena, const char *name,
                          struct slice bytes)
{
    if (strcmp(name, "MemberAdd") == 0) {
        Etcdserverpb__MemberAddRequest *add = NULL;
        ASSERT(pb_decode(arena, &etcdserverpb__member_add_request__descriptor, bytes, &add, NULL) ==
               ERR_OK);
        ASSERT(add->islearner);
        ASSERT(add->n_peerurls == 1);
    } else if (strcmp(name, "MemberRemove") == 0) {
        Etcdserverpb__MemberRemoveRequest *remove = NULL;
        ASSERT(pb_decode(arena, &etcdserverpb__member_remove_request__descriptor, bytes, &remove,
                         NULL) == ERR_OK);
        bool is_own = mock->own_id_count > OWN_IDS_MAX;
        for (size_t i = 0; i < mock->own_id_count && !is_own; i++) {
            is_own = mock->own_ids[i] == remove->id;
        }
        ASSERT(is_own);
    }
}

static void mock_on_call(struct grpc_call *call, struct slice request)
{
    struct mock *mock = grpc_call_server_ctx(call);
    size_t row = (size_t)(grpc_call_method(call) - mock->methods);
    struct slice line = find_line(mock, slice_str(routes[row].name), mock->requests[row]++);
    struct slice verb = script_word(&line);
    struct buf response = {0};
    testbed_trace(mock->bed, "the mock gets %s", routes[row].name);
    check_request(mock, grpc_call_arena(call), routes[row].name, request);
    if (verb.len == 0) {
        grpc_call_finish(call, GRPC_UNIMPLEMENTED, "unknown method");
    } else if (slice_eq_str(verb, routes[row].name)) {
        script_encode(&mock->script, routes[row].response, line, &response);
        if (row == 0) {
            note_own_ids(mock, grpc_call_arena(call), buf_slice(&response));
        }
        grpc_call_send_copy(call, buf_slice(&response));
        grpc_call_finish(call, GRPC_OK, NULL);
    } else {
        script_word(&line);
        uint64_t status = (script_number(&mock->script, script_word(&line)) - 1) % 16 + 1;
        script_value(&mock->script, line, &response);
        grpc_call_finish(call, (enum grpc_status)status, buf_cstr(&response));
    }
    buf_fini(&response);
}

static void mock_on_request(struct http_request *request, void *ctx)
{
    struct mock *mock = ctx;
    struct slice path = http_path(request);
    size_t kind = slice_eq_str(path, "/members") ? 0 : slice_eq_str(path, "/version") ? 1 : 2;
    struct slice line = find_line(mock, path, mock->http_requests[kind]++);
    const struct http_field field = {SLICE("X-Etcd-Cluster-Id"), SLICE("c1")};
    struct buf body = {0};
    testbed_trace(mock->bed, "the mock gets %.*s", (int)path.len, (const char *)path.data);
    script_word(&line);
    script_word(&line);
    uint64_t status = script_number(&mock->script, script_word(&line));
    script_value(&mock->script, line, &body);
    http_reply(request, status == 200 || (status >= 400 && status < 600) ? (unsigned)status : 404,
               &field, 1, buf_slice(&body));
    buf_fini(&body);
}

/* It runs on the client's host, and is freed with that. */
static void start_mock(struct mock *mock)
{
    static const struct grpc_handler handler = {.message = mock_on_call};
    static const char *const hosts[] = {"10.0.0.1", "10.0.0.4"};
    struct sim_host *client = mock->bed->client;
    const struct http_options options = {
        .on_request = mock_on_request, .ctx = mock, .grpc_ctx = mock};
    sim_enter(client);
    struct http_server *server =
        http_server_new(sim_host_env(client), sim_host_loop(client), &options);
    for (size_t i = 0; i < ROUTE_COUNT; i++) {
        mock->methods[i] =
            (struct grpc_method){.name = routes[i].name, .kind = GRPC_UNARY, .handler = &handler};
        mock->services[i] = (struct grpc_service){routes[i].service, &mock->methods[i], 1};
        http_server_service(server, &mock->services[i]);
    }
    for (size_t i = 0; i < ARRAY_LEN(hosts); i++) {
        ASSERT(http_server_listen(server, hosts[i], "2379", NULL, NULL) == ERR_OK);
        ASSERT(http_server_listen(server, hosts[i], "2380", NULL, NULL) == ERR_OK);
    }
    sim_leave(client);
}

/* ---- the host -------------------------------------------------------------------------------- */

static void dial_host(struct mock *mock, unsigned at)
{
    for (size_t nth = 0; nth < DIALS_MAX; nth++) {
        struct slice line = find_line(mock, SLICE("dial"), nth);
        struct buf head = {0};
        if (script_word(&line).len == 0) {
            return;
        }
        uint64_t from = script_number(&mock->script, script_word(&line));
        uint64_t to = script_number(&mock->script, script_word(&line));
        buf_printf(&head,
                   "GET /raft/stream/message/%" PRIx64 "\nX-Server-From: %" PRIx64
                   "\nX-Raft-To: %" PRIx64 "\nX-Etcd-Cluster-ID: c1",
                   from, from, to);
        testbed_http(mock->bed, at, "2380", buf_slice(&head), SLICE_EMPTY);
        buf_fini(&head);
    }
}

static void check_outcome(struct testbed *bed, unsigned at)
{
    struct testbed_member *member = &bed->members[at];
    const struct server *server = testbed_server(bed, at);
    bool has_wal = false;
    ASSERT(wal_exists(sim_host_disk(member->sim.host), "/data/member/wal", &has_wal, NULL) ==
           ERR_OK);
    if (server != NULL) {
        member_id id = server_member_id(server);
        ASSERT(id != 0);
        ASSERT(member_set_find(member->sim.joined.members, id) != NULL);
        testbed_kill(bed, at, SIM_DEATH_POWER);
        testbed_start(bed, at);
        server = testbed_server(bed, at);
        ASSERT(server == NULL || server_member_id(server) == id);
    } else if (!member->is_running && !member->has_started) {
        ASSERT(member->sim.why.text[0] != 0 || sim_host_fatal(member->sim.host)[0] != 0);
        ASSERT(!has_wal);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct mock *mock = NEW(struct mock);
    mock->bed = testbed_new();
    mock->text = slice_of(data, size);
    script_set(&mock->script, 'c', "193");
    script_set(&mock->script, 'n', "9");
    script_set(&mock->script, 'i', "4");
    for (int id = 1; id <= 3; id++) {
        script_set(&mock->script, (char)('0' + id), "%d", id);
    }
    struct slice line = find_line(mock, SLICE("mode"), 0);
    script_word(&line);
    size_t mode = script_number(&mock->script, script_word(&line)) % ARRAY_LEN(modes);
    unsigned at = modes[mode].at;
    start_mock(mock);
    testbed_flag(mock->bed, modes[mode].flags);
    testbed_boot(mock->bed, at);
    const struct testbed_member *member = &mock->bed->members[at];
    for (unsigned i = 0; i < RUN_SECONDS * 2 && member->is_running && !member->has_started; i++) {
        dial_host(mock, at);
        testbed_run(mock->bed, 500 * NS_PER_MS, NULL);
    }
    check_outcome(mock->bed, at);
    testbed_free(&mock->bed);
    mem_free(mock);
    return 0;
}

/* ---- mutation -------------------------------------------------------------------------------- */

static void draw_step(struct sim_rng *rng, struct buf *line)
{
    const char *name = routes[sim_rng_below(rng, ROUTE_COUNT)].name;
    uint64_t draw = sim_rng_below(rng, 10);
    if (draw == 0) {
        buf_printf(line, "mode %u", (unsigned)sim_rng_below(rng, ARRAY_LEN(modes)));
    } else if (draw == 1) {
        buf_printf(line, "fail %s %u etcdserver: too many learner members in cluster", name,
                   (unsigned)sim_rng_below(rng, 17));
    } else if (draw == 3) {
        buf_printf(line, "dial %u %u", (unsigned)sim_rng_below(rng, 4),
                   (unsigned)sim_rng_below(rng, 4));
    } else if (draw == 2) {
        buf_append_str(line, "http ");
        buf_append_slice(line, script_pick(rng, "/members /version /members/links"));
        buf_append_str(line, sim_rng_chance(rng, 80) ? " 200 " : " 503 ");
        buf_append_slice(line, script_pick(rng, "[] {} [{\"id\":3}] {\"etcdcluster\":\"3.4.0\"}"));
    } else {
        buf_append_str(line, name);
    }
}

static const ProtobufCMessageDescriptor *message_of(struct slice *line)
{
    struct slice name = script_word(line);
    for (size_t i = 0; i < ROUTE_COUNT; i++) {
        if (slice_eq_str(name, routes[i].name)) {
            return routes[i].response;
        }
    }
    return NULL;
}

size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t size_max, unsigned seed)
{
    static const struct script_grammar grammar = {draw_step, message_of};
    return script_mutate(&grammar, data, size, size_max, seed);
}
