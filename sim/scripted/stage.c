/* The member's process, its clock and its clients. stage_peers.c plays the other members. */
#include "stage_priv.h"

#include "codec/json/pbjson.h"
#include "offline/restore.h"
#include "sim/env/sim_net.h"

#include "etcdserver.pb-c.h"

#include <stdlib.h>

#define TICK_NS (100 * NS_PER_MS)
#define CALLS_MAX 4096
/* A member that is kept from applying never becomes idle. */
#define SETTLE_TURNS_MAX 1000

struct stage stage;

static struct sim_net *network;
static char initial_cluster[256];
static struct call *calls[CALLS_MAX];
static size_t call_count;
static jmp_buf death;
static struct timer alarm_clock;

/* ---- time ------------------------------------------------------------------------------------ */

void stage_settle(void)
{
    struct world *w = &stage.world;
    for (unsigned turns = 0; turns < SETTLE_TURNS_MAX; turns++) {
        loop_turn(w->loop, false);
        if (!stage__respond() && loop_due(w->loop) > loop_now(w->loop) &&
            sim_env_due(w->env) > loop_now(w->loop)) {
            return;
        }
    }
}

static void on_alarm(struct timer *)
{
    /* The event itself stops the clock. */
}

static void run_for(uint64_t ns)
{
    timer_init(&alarm_clock, on_alarm);
    timer_start(stage.world.loop, &alarm_clock, loop_now(stage.world.loop) + ns);
    while (timer_running(&alarm_clock)) {
        loop_turn(stage.world.loop, true);
        stage_settle();
    }
}

static void on_fatal(const char *sentence)
{
    errf(&stage.last_words, ERR_OK, "%s", sentence);
    longjmp(death, 1);
}

bool stage_dies_in(void (*action)(void))
{
    fatal_hook_set(on_fatal);
    if (setjmp(death) == 0) {
        action();
    }
    fatal_hook_set(NULL);
    timer_stop(stage.world.loop, &alarm_clock);
    return stage.last_words.text[0] != 0;
}

/* The test acts halfway between two ticks of the member. */
static void run_tick(void)
{
    run_for(TICK_NS / 4 * 3);
    if (stage.leader != SELF && !fake.of[stage.leader].is_silent) {
        stage_heartbeat();
    }
    run_for(TICK_NS / 4);
}

void stage_ticks(unsigned count)
{
    assert_string_equal(stage.last_words.text, "");
    while (count > 0 && !stage_dies_in(run_tick)) {
        count--;
    }
}

void stage_stall_disk(bool is_stalled)
{
    sim_env_delay_jobs(stage.world.env, is_stalled ? 3600 * NS_PER_SEC : 0);
    if (!is_stalled) {
        sim_env_hasten_jobs(stage.world.env, 0);
        stage_settle();
    }
}

void stage_pause_apply(bool is_paused)
{
    stage.server->is_prefetching = is_paused;
    stage_settle();
}

void stage_half_apply(struct call *call)
{
    stage.server->per_turn.apply = 0;
    assert_waits(stage_submit(call));
    stage.server->per_turn.apply = 50;
    for (unsigned turns = 0; !stage.server->machine->entry.is_in_progress; turns++) {
        assert_true(turns < SETTLE_TURNS_MAX);
        loop_turn(stage.world.loop, false);
    }
    stage.server->per_turn.apply = stage.server->left.apply = 0;
    stage_settle();
    assert_true(stage.server->machine->entry.is_in_progress);
}

void stage_finish_apply(void)
{
    stage.server->per_turn.apply = SERVER_APPLY_UNITS;
    stage_settle();
    assert_false(stage.server->machine->entry.is_in_progress);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void on_log(void *ctx, enum log_level level, struct slice line)
{
    buf_append_slice(&stage.log, line);
    if (getenv("LOG") != NULL) {
        fwrite(line.data, 1, line.len, stderr);
    }
}

static void load_config(const char *flag)
{
    const char *argv[] = {"etcd",
                          "--name=m0",
                          "--data-dir=/data",
                          "--initial-advertise-peer-urls=http://10.0.1.0:2380",
                          "--initial-cluster",
                          initial_cluster,
                          flag};
    const struct config_input input = {.argc = (int)ARRAY_LEN(argv) - (flag == NULL),
                                       .argv = argv,
                                       .environ = (const char *const[]){NULL},
                                       .disk = stage.disk,
                                       .clock = world_clock,
                                       .standard_out = {on_log, NULL},
                                       .standard_error = {on_log, NULL}};
    assert_int_equal(config_load(&input, &stage.config, &(int){0}), CONFIG_RUN);
}

void stage_start(const char *flag)
{
    struct errbuf why;
    load_config(flag);
    stage.leader = SELF;
    for (enum who who = ANN; who < PEER_COUNT; who++) {
        fake.of[who].connected_at = NS_PER_SEC; /* The clock begins there. */
    }
    if (!world_try(&stage.world, stage.config, stage.disk, 65536, &why)) {
        fail_msg("%s", why.text);
    }
    stage.server = stage.world.server;
    network = sim_net_new();
    sim_net_join(network, stage.world.env);
    fake.options.hooks.identified(stage.server);
    run_for(TICK_NS / 2);
}

void stage_open(unsigned voters, const char *flag)
{
    stage = (struct stage){.disk = sim_disk_new(), .voters = voters};
    initial_cluster[0] = 0;
    call_count = 0;
    for (unsigned who = SELF; who < PEER_COUNT; who++) {
        char url[32];
        size_t len = strlen(initial_cluster);
        snprintf(url, sizeof(url), STAGE_PEER_URL, who);
        fake.of[who] = (struct fake_peer){
            .id = ids_member((const char *[]){url}, 1, "etcd-cluster"),
            .family = who == SELF ? PEER_UNIDENTIFIED : PEER_ETCDC,
            .extensions.notice = {.flags = NOTICE_PRESENT | NOTICE_DIGEST_KNOWN, .incarnation = 1},
            .extensions.report.flags = REPORT_PRESENT};
        if (who < voters) {
            snprintf(initial_cluster + len, sizeof(initial_cluster) - len, "%sm%u=%s",
                     who == SELF ? "" : ",", who, url);
        }
    }
    stage_start(flag);
}

static void open_with_leader(unsigned voters, const char *flag, enum who leader)
{
    stage_open(voters, flag);
    stage_elect(leader);
    stage_ticks(5);
    assert_true(stage.server->has_published);
    assert_int_equal(stage_state().service, SERVICE_NORMAL);
    for (enum who who = ANN; who < PEER_COUNT; who++) {
        memset(fake.of[who].counts, 0, sizeof(fake.of[who].counts));
    }
}

void stage_open_follower(unsigned voters, const char *flag)
{
    open_with_leader(voters, flag, ANN);
}

void stage_open_leader(unsigned voters, const char *flag)
{
    open_with_leader(voters, flag, SELF);
}

void stage_stop(void)
{
    struct world *w = &stage.world;
    sim_env_delay_jobs(w->env, 0);
    sim_env_hasten_jobs(w->env, 0);
    stage.server->is_prefetching = false;
    if (!stage.server->is_stopping) {
        server_stop(stage.server, world_on_stopped, w);
    }
    for (unsigned turns = 0; !w->is_stopped; turns++) {
        assert_true(turns < SETTLE_TURNS_MAX);
        loop_turn(w->loop, true);
    }
    while (call_count > 0) {
        call_free(calls[--call_count]);
    }
    sim_net_leave(w->env);
    sim_net_free(&network);
    world_free(w);
    config_free(&stage.config);
    stage.server = NULL;
}

void stage_restart(const char *flag)
{
    stage_stop();
    stage_start(flag);
}

void stage_restore(void)
{
    struct errbuf why;
    struct file *file = NULL;
    struct restore_options options = {.env = sim_env_new(1, stage.disk),
                                      .log = &(struct log){0},
                                      .snapshot_path = "/old/member/snap/db",
                                      .data_dir = "/data",
                                      .name = "m0",
                                      .peer_urls = "http://10.0.1.0:2380",
                                      .initial_cluster = initial_cluster,
                                      .initial_cluster_token = "etcd-cluster",
                                      .keeps_old_ids = true,
                                      .skip_hash_check = true};
    /* Copying the file's unused reserve would take most of a test's time. */
    if (disk_rename(stage.disk, "/data", "/old", &why) != ERR_OK ||
        disk_open(stage.disk, options.snapshot_path, FILE_WRITE, &file, &why) != ERR_OK ||
        file_truncate(file, (uint64_t)256 << 10, &why) != ERR_OK ||
        restore_run(&options, &why) != ERR_OK) {
        fail_msg("%s", why.text);
    }
    file_close(&file);
    sim_env_free(&options.env);
    stage.term = 0;
}

void stage_close(void)
{
    if (stage.server != NULL) {
        stage_stop();
    }
    sim_disk_free(&stage.disk);
    buf_fini(&stage.log);
}

/* ---- clients --------------------------------------------------------------------------------- */

bool stage_may_refuse(const struct server_request *request)
{
    return !stage.clients_stay;
}

struct call *stage_submit(struct call *call)
{
    assert_true(call_count < CALLS_MAX);
    calls[call_count++] = call;
    call->request.started = loop_now(stage.world.loop);
    call->request.is_serializable |= request_type(call->request.kind)->way == REQUEST_AT_ONCE;
    if (!server_turns_away(stage.server, &call->request)) {
        server_submit(stage.server, &call->request);
    }
    stage_settle();
    return call;
}

struct call *stage_call(enum request_kind kind, const ProtobufCMessage *message)
{
    return stage_submit(call_new(kind, message));
}

static char *requoted(struct arena *arena, const char *text, char from, char to)
{
    char *copy = arena_printf(arena, "%s", text);
    for (char *at = strchr(copy, from); at != NULL; at = strchr(at, from)) {
        *at = to;
    }
    return copy;
}

struct call *call_from_json(enum request_kind kind, const ProtobufCMessageDescriptor *type,
                            const char *json)
{
    struct arena arena;
    struct errbuf why;
    void *message = NULL;
    arena_init(&arena);
    if (pbjson_decode(&arena, type, slice_str(requoted(&arena, json, '\'', '"')), &message, &why) !=
        ERR_OK) {
        fail_msg("%s: %s", json, why.text);
    }
    if (kind == REQUEST_V2 || kind == REQUEST_V2_READ) { /* The decoder knows no optional fields. */
        Etcdserverpb__Request *v2 = message;
        v2->has_path = v2->has_expiration = true;
    }
    struct call *call = call_new(kind, message);
    arena_fini(&arena);
    return call;
}

const char *reply_as_json(struct call *call, const ProtobufCMessageDescriptor *type)
{
    struct buf json = {0};
    assert_ends(call, STATUS_OK);
    uint8_t *reply = call_reply(call, type);
    Etcdserverpb__ResponseHeader **header = (void *)(reply + type->fields[0].offset);
    assert_int_equal((*header)->cluster_id, fake.options.cluster_id);
    assert_int_equal((*header)->member_id, fake.of[SELF].id);
    assert_int_equal((*header)->raft_term, stage.server->machine->applied_term);
    /* Compatibility: the Cluster service states no revision. */
    assert_int_equal((*header)->revision == 0, strstr(type->name, "Member") != NULL);
    *header = NULL;
    pbjson_encode(reply, PBJSON_PROTO, &json);
    const char *text = requoted(&call->arena, buf_cstr(&json), '"', '\'');
    buf_fini(&json);
    return text;
}

/* ---- observers ------------------------------------------------------------------------------- */

struct raft_status stage_raft(void)
{
    struct raft_status status;
    raft_status(node_raft(stage.server->node), &status);
    return status;
}

struct member_state stage_state(void)
{
    return member_status_get(stage.server).state;
}

uint64_t stage_metric(const char *series)
{
    struct buf text = {0};
    char start[200];
    snprintf(start, sizeof(start), "\n%s ", series);
    metrics_write(stage.world.metrics, &text);
    const char *line = strstr(buf_cstr(&text), start);
    assert_non_null(line);
    uint64_t value = (uint64_t)strtod(line + strlen(start), NULL);
    buf_fini(&text);
    return value;
}

unsigned stage_logged(const char *text)
{
    unsigned count = 0;
    for (const char *at = strstr(buf_cstr(&stage.log), text); at != NULL;
         at = strstr(at + 1, text)) {
        count++;
    }
    return count;
}
