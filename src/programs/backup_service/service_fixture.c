#include "programs/backup_service/service_fixture.h"

#include "base/digest.h"
#include "embed/embed.h"
#include "offline/restore.h"

#include "unit.h"

#define WAIT_NS (300 * NS_PER_SEC)
#define JOB_NS (3 * NS_PER_MS)
#define WAL_SEGMENT_BYTES ((uint64_t)64 << 10)
#define KEY_COUNT 20
#define DATA_DIR "/data"
#define PEER_URL "http://localhost:2380"
#define TOKEN "etcd-cluster"

static const char *const endpoints[RIG_PLACES] = {[RIG_CLUSTER] = "http://127.0.0.1:2379",
                                                  [RIG_RESTORED] = "http://127.0.0.1:3379"};

static void assert_ok(enum err err, const struct errbuf *why)
{
    if (err != ERR_OK) {
        fail_msg("%s", why->text);
    }
}

void rig_fail(struct rig *rig, const char *why)
{
    fputs(buf_cstr(&rig->log_text), stderr);
    fail_msg("seed %llu: %s", (unsigned long long)rig->seed, why);
}

/* ---- time ------------------------------------------------------------------------------------ */

static mono_ns now_of(const struct rig *rig)
{
    return sim_env_now(rig->hosts[RIG_SERVICE].env);
}

static mono_ns due_of(const struct rig_host *host)
{
    if (host->env == NULL) {
        return UINT64_MAX;
    }
    mono_ns event = sim_env_due(host->env);
    return event < loop_due(host->loop) ? event : loop_due(host->loop);
}

static void step_service(struct rig *rig)
{
    if (rig->service == NULL) {
        return;
    }
    rig->states |= 1u << rig->service->backup.state;
    if (!backup_service_step(rig->service)) {
        backup_service_close(&rig->service);
    }
}

void rig_skip(struct rig *rig, uint64_t ns)
{
    for (size_t i = 0; i < RIG_PLACES; i++) {
        if (rig->hosts[i].env != NULL) {
            sim_env_advance(rig->hosts[i].env, ns);
        }
    }
}

void rig_turn(struct rig *rig, mono_ns deadline)
{
    mono_ns now = now_of(rig);
    mono_ns due = deadline;
    if (now >= deadline) {
        rig_fail(rig, "a wait has timed out");
    }
    for (size_t i = 0; i < RIG_PLACES; i++) {
        due = due_of(&rig->hosts[i]) < due ? due_of(&rig->hosts[i]) : due;
    }
    due = due > now ? due : now;
    rig_skip(rig, due - now);
    for (size_t i = 0; i < RIG_PLACES; i++) {
        if (due_of(&rig->hosts[i]) <= due) {
            loop_turn(rig->hosts[i].loop, false);
        }
    }
    step_service(rig);
}

mono_ns rig_deadline(const struct rig *rig)
{
    return now_of(rig) + WAIT_NS;
}

void rig_run(struct rig *rig, uint64_t ns)
{
    mono_ns end = now_of(rig) + ns;
    while (now_of(rig) < end) {
        rig_turn(rig, end);
    }
}

/* ---- hosts ----------------------------------------------------------------------------------- */

static void host_open(struct rig *rig, enum rig_place place, struct disk *disk)
{
    struct env *env = sim_env_new(sim_rng_u64(&rig->rng), disk);
    if (place != RIG_SERVICE) {
        sim_env_advance(env, now_of(rig) - sim_env_now(env));
    }
    sim_net_join(rig->net, env);
    sim_net_place(env, place);
    rig->hosts[place] = (struct rig_host){.env = env, .loop = loop_new(env)};
}

static int64_t read_clock(void *ctx)
{
    return env_now_wall(ctx);
}

static void drop_line(void *ctx, enum log_level level, struct slice line)
{
}

static void set_true(void *ctx)
{
    *(bool *)ctx = true;
}

static void await_flag(struct rig *rig, const bool *flag)
{
    RIG_AWAIT(rig, *flag);
}

static struct client *connect_to(const struct rig_host *host, enum rig_place place,
                                 size_t reply_max)
{
    const struct client_options options = {
        .endpoints = &endpoints[place], .endpoint_count = 1, .reply_max = reply_max};
    struct client *client = NULL;
    struct errbuf why;
    assert_ok(client_new(host->env, host->loop, &options, &client, &why), &why);
    return client;
}

static void member_start(struct rig *rig, enum rig_place place, const char *token)
{
    static const char *const environment[] = {NULL};
    struct rig_host *host = &rig->hosts[place];
    const char *argv[] = {
        "etcd",
        "--data-dir",
        DATA_DIR,
        "--log-level=fatal",
        arena_printf(&rig->arena, "--initial-cluster-token=%s", token),
        arena_printf(&rig->arena, "--listen-client-urls=%s", endpoints[place]),
        arena_printf(&rig->arena, "--advertise-client-urls=%s", endpoints[place]),
        arena_printf(&rig->arena, "--listen-peer-urls=http://127.0.0.1:%d", 2380 + (int)place),
    };
    const struct config_input input = {.argc = ARRAY_LEN(argv),
                                       .argv = argv,
                                       .environ = environment,
                                       .disk = host->env->disk,
                                       .clock = read_clock,
                                       .clock_ctx = host->env,
                                       .standard_out = {.fn = drop_line},
                                       .standard_error = {.fn = drop_line}};
    int status = 0;
    bool is_ready = false;
    struct errbuf why;
    assert_int_equal(config_load(&input, &host->config, &status), CONFIG_RUN);
    const struct embed_options options = {.env = host->env,
                                          .loop = host->loop,
                                          .config = host->config,
                                          .wal_segment_bytes = WAL_SEGMENT_BYTES,
                                          .on_ready = set_true,
                                          .ctx = &is_ready};
    assert_ok(embed_start(&options, &host->member, &why), &why);
    await_flag(rig, &is_ready);
    host->user = connect_to(host, place, 0);
}

static void member_stop(struct rig *rig, struct rig_host *host)
{
    bool has_stopped = false;
    client_free(&host->user);
    embed_stop(host->member, set_true, &has_stopped);
    await_flag(rig, &has_stopped);
    embed_free(&host->member);
    config_free(&host->config);
}

static void host_close(struct rig *rig, enum rig_place place)
{
    struct rig_host *host = &rig->hosts[place];
    if (host->env == NULL) {
        return;
    }
    struct disk *disk = host->env->disk;
    if (host->member != NULL) {
        member_stop(rig, host);
    }
    loop_free(&host->loop);
    sim_net_leave(host->env);
    sim_env_free(&host->env);
    sim_disk_free(&disk);
}

static void start_restored(struct rig *rig, enum rig_place place, struct disk *disk,
                           int64_t revision, uint64_t bump)
{
    const struct log no_log = {0};
    struct backup_folder folder;
    struct backup_chain chain;
    struct backup_findings findings = {0};
    struct errbuf why;
    struct disk *copy = sim_disk_clone(disk); /* The service keeps writing while a member stops. */
    host_close(rig, place);
    host_open(rig, place, copy);
    struct env *env = rig->hosts[place].env;
    sim_disk_set_capacity(env->disk, 0);
    assert_ok(backup_folder_open(env->disk, RIG_PATH, &folder, &why), &why);
    if (backup_chain_to(&folder, revision, &chain, &why) != ERR_OK) {
        rig_fail(rig, why.text);
    }
    const struct restore_options options = {.env = env,
                                            .log = &no_log,
                                            .snapshot_path =
                                                backup_folder_path(&folder, chain.snapshot),
                                            .folder = &folder,
                                            .chain = &chain,
                                            .revision = revision,
                                            .findings = &findings,
                                            .data_dir = DATA_DIR,
                                            .name = "default",
                                            .peer_urls = PEER_URL,
                                            .initial_cluster = "default=" PEER_URL,
                                            .initial_cluster_token = TOKEN,
                                            .revision_bump = bump,
                                            .mark_compacted = bump > 0,
                                            .keeps_old_ids = true,
                                            .is_temporary = true};
    if (restore_run(&options, &why) != ERR_OK) {
        rig_fail(rig, why.text);
    }
    buf_fini(&findings.default_ttl_leases);
    backup_folder_fini(&folder);
    member_start(rig, place, TOKEN);
}

/* ---- the cluster ----------------------------------------------------------------------------- */

struct pending_call {
    struct client_call call;
    struct arena *arena;
    struct slice reply;
    bool is_done;
};

static void on_call_done(struct client_call *call, const struct client_result *result,
                         struct slice reply)
{
    struct pending_call *pending = CONTAINER_OF(call, struct pending_call, call);
    assert_string_equal(result->error, "");
    pending->reply = slice_of(arena_dup(pending->arena, reply.data, reply.len), reply.len);
    pending->is_done = true;
}

static void *call_in(struct rig *rig, struct arena *arena, enum rig_place place,
                     enum method_id method, const void *request)
{
    struct pending_call pending = {.call = {CLIENT_CALL_OF(method),
                                            .request = pb_encode_arena(request, arena),
                                            .deadline = UINT64_MAX, .done = on_call_done},
                                   .arena = arena};
    void *reply = NULL;
    struct errbuf why;
    client_call_start(rig->hosts[place].user, &pending.call);
    await_flag(rig, &pending.is_done);
    assert_ok(client_rpc_decode(arena, method, pending.reply, &reply, &why), &why);
    return reply;
}

void *rig_call(struct rig *rig, enum rig_place place, enum method_id method, const void *request)
{
    return call_in(rig, &rig->arena, place, method, request);
}

/* Returns the CRC of all keys at a revision (0: the latest), and sets *latest_out. */
static uint32_t read_keys(struct rig *rig, enum rig_place place, int64_t revision,
                          int64_t *latest_out)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    uint32_t crc = 0;
    struct arena arena;
    arena_init(&arena);
    request.revision = revision;
    request.key = request.range_end = pb_binary(SLICE("\0"));
    const Etcdserverpb__RangeResponse *range = call_in(rig, &arena, place, METHOD_RANGE, &request);
    for (size_t i = 0; i < range->n_kvs; i++) {
        struct slice bytes = pb_encode_arena(range->kvs[i], &arena);
        crc = crc32c(crc, bytes.data, bytes.len);
    }
    *latest_out = range->header->revision;
    arena_fini(&arena);
    return crc;
}

/* The revision goes back in a restore, and jumps in a bump. */
static void remember_keys(struct rig *rig, int64_t revision)
{
    uint32_t crc = read_keys(rig, RIG_CLUSTER, revision, &rig->revision);
    size_t offset = (size_t)(revision == 0 ? rig->revision : revision) * sizeof(crc);
    while (rig->keys.len <= offset) {
        buf_append(&rig->keys, &crc, sizeof(crc));
    }
    put_le32(rig->keys.data + offset, crc);
}

void rig_put(struct rig *rig, const char *key, struct slice value, int64_t lease)
{
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = pb_binary(slice_str(key));
    request.value = pb_binary(value);
    request.lease = lease;
    rig_call(rig, RIG_CLUSTER, METHOD_PUT, &request);
    remember_keys(rig, 0);
}

/* Puts one key, and in half of the cases deletes two others in the same revision. */
static void write_one(struct rig *rig)
{
    unsigned number = (unsigned)sim_rng_below(&rig->rng, KEY_COUNT);
    uint64_t value = sim_rng_u64(&rig->rng);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest deletion = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__RequestOp first = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp second = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp *ops[] = {&first, &second};
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    put.key = pb_binary(slice_str(arena_printf(&rig->arena, "key%02u", number)));
    put.value = pb_binary(slice_of(&value, sizeof(value)));
    deletion.key = pb_binary(slice_str(arena_printf(&rig->arena, "key%02u", number + 1)));
    deletion.range_end = pb_binary(slice_str(arena_printf(&rig->arena, "key%02u", number + 3)));
    first.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    first.request_put = &put;
    second.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    second.request_delete_range = &deletion;
    txn.success = ops;
    txn.n_success = 1 + value % 2;
    rig_call(rig, RIG_CLUSTER, METHOD_TXN, &txn);
    remember_keys(rig, 0);
}

void rig_write(struct rig *rig, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        write_one(rig);
    }
}

void rig_compact(struct rig *rig)
{
    Etcdserverpb__CompactionRequest request = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    request.revision = rig->revision;
    request.physical = true;
    rig_call(rig, RIG_CLUSTER, METHOD_COMPACT, &request);
}

void rig_add_user(struct rig *rig, const char *name)
{
    Etcdserverpb__AuthUserAddRequest request;
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;
    etcdserverpb__auth_user_add_request__init(&request);
    options.no_password = true;
    request.name = arena_printf(&rig->arena, "%s", name);
    request.options = &options;
    rig_call(rig, RIG_CLUSTER, METHOD_USER_ADD, &request);
}

void rig_restart_cluster(struct rig *rig)
{
    member_stop(rig, &rig->hosts[RIG_CLUSTER]);
    member_start(rig, RIG_CLUSTER, TOKEN);
}

void rig_rebuild_cluster(struct rig *rig, const char *token)
{
    host_close(rig, RIG_CLUSTER);
    host_open(rig, RIG_CLUSTER, sim_disk_new());
    member_start(rig, RIG_CLUSTER, token);
    remember_keys(rig, 0);
}

void rig_restore_cluster(struct rig *rig, int64_t revision, uint64_t bump)
{
    start_restored(rig, RIG_CLUSTER, rig_disk(rig), revision, bump);
    remember_keys(rig, 0);
    /* This may bring back a history that an earlier restore had replaced. */
    for (int64_t earlier = 1; bump == 0 && earlier < revision; earlier++) {
        remember_keys(rig, earlier);
    }
}

void rig_cut(struct rig *rig, bool is_cut)
{
    sim_net_link(rig->net, RIG_SERVICE, RIG_CLUSTER)->is_refusing = is_cut;
    if (is_cut) {
        sim_net_break(rig->net, RIG_SERVICE, RIG_CLUSTER);
    }
}

/* ---- the command of --exec ------------------------------------------------------------------- */

static void on_process_end(struct timer *timer)
{
    struct rig *rig = CONTAINER_OF(timer, struct rig, process_end);
    if (rig->exit_status == 0) {
        buf_printf(&rig->uploaded, "%s\n", rig->process.argv[0]);
    }
    rig->process.done(rig->process.arg, rig->exit_status, 0);
}

static enum err run_process(void *ctx, struct env *env, const struct terminal_process *process,
                            struct errbuf *why)
{
    struct rig *rig = ctx;
    const char **command = arena_alloc(&rig->arena, sizeof(*command));
    assert_false(timer_running(&rig->process_end));
    *command = arena_printf(&rig->arena, "%s", process->argv[2]);
    rig->process = *process;
    rig->process.argv = command;
    timer_start(rig->hosts[RIG_SERVICE].loop, &rig->process_end, now_of(rig) + rig->upload_ns);
    return ERR_OK;
}

/* The command ignores signals, so it always runs for upload_ns. */
static void ignore_signal(int group, bool is_forced)
{
}

static void describe_exit(int status, int signum, char *out, size_t cap)
{
    snprintf(out, cap, "exit status %d", status);
}

/* ---- the service ----------------------------------------------------------------------------- */

static void keep_line(void *ctx, enum log_level level, struct slice line)
{
    struct rig *rig = ctx;
    assert_false(rig->is_in_job); /* The log of etcdctl belongs to the loop's thread. */
    buf_append_slice(&rig->log_text, line);
}

static void count_error(void *ctx, const char *message)
{
    struct rig *rig = ctx;
    buf_printf(&rig->log_text, "Error: %s\n", message);
    rig->errors++;
}

/* Jobs take a random time, so that the three executors interleave differently with each seed. */
static mono_ns run_job(void *ctx, struct job *job)
{
    struct rig *rig = ctx;
    rig->is_in_job = true;
    job->run(job);
    rig->is_in_job = false;
    return now_of(rig) + 1 + sim_rng_below(&rig->rng, JOB_NS);
}

struct disk *rig_disk(const struct rig *rig)
{
    return rig->hosts[RIG_SERVICE].env->disk;
}

void rig_replace_disk(struct rig *rig, struct disk *disk)
{
    assert_null(rig->service);
    sim_disk_free(&rig->hosts[RIG_SERVICE].env->disk);
    rig->hosts[RIG_SERVICE].env->disk = disk;
}

void rig_set_volume(struct rig *rig, uint64_t bytes)
{
    rig->volume_bytes = bytes;
    sim_disk_set_capacity(rig_disk(rig), bytes);
}

static int64_t free_bytes(void *ctx, const char *path)
{
    const struct rig *rig = ctx;
    uint64_t used = sim_disk_used(rig_disk(rig));
    return rig->volume_bytes == 0     ? -1
           : rig->volume_bytes > used ? (int64_t)(rig->volume_bytes - used)
                                      : 0;
}

void rig_start(struct rig *rig)
{
    struct rig_host *host = &rig->hosts[RIG_SERVICE];
    struct errbuf why;
    assert_null(rig->service);
    rig->states = rig->errors = 0;
    assert_ok(backup_service_open(host->env, host->loop, &rig->options, &rig->service, &why), &why);
    struct client *client = connect_to(host, RIG_CLUSTER, rig->reply_max);
    backup_service_start(rig->service, &client);
}

void rig_stop(struct rig *rig)
{
    backup_service_stop(rig->service);
    step_service(rig);
    RIG_AWAIT(rig, rig->service == NULL);
}

static bool has_caught_up(struct rig *rig)
{
    const struct backup *backup = &rig->service->backup;
    return backup->is_proven(backup) && backup->required_snapshot_revision == 0 &&
           !backup->is_auth_stale && backup->status.covered.revision == rig->revision;
}

void rig_catch_up(struct rig *rig)
{
    mono_ns deadline = rig_deadline(rig);
    do {
        rig_turn(rig, deadline);
        rig_run(rig, 100 * NS_PER_MS);
    } while (!has_caught_up(rig) || rig_covered(rig_disk(rig)) != rig->revision);
}

/* ---- the backup ------------------------------------------------------------------------------ */

struct rig_listing rig_list(struct disk *disk)
{
    struct rig_listing listing = {0};
    struct backup_folder folder;
    struct backup_span span = {.last = -1};
    if (backup_folder_open(disk, RIG_PATH, &folder, NULL) != ERR_OK) {
        return listing;
    }
    listing.timeline = folder.timeline;
    for (size_t i = 0; i < folder.count; i++) {
        listing.snapshots += folder.files[i].is_snapshot;
    }
    while (backup_span_after(&folder, span.last, &span)) {
        listing.spans++;
        listing.first = span.first->last;
        listing.last = span.last;
    }
    for (bool has = backup_folder_select_first(&folder); has;
         has = backup_folder_select_next(&folder)) {
        listing.timelines++;
    }
    backup_folder_fini(&folder);
    return listing;
}

int64_t rig_covered(struct disk *disk)
{
    struct backup_status status = {0};
    struct arena arena;
    struct errbuf why;
    arena_init(&arena);
    enum err err = backup_status_read(disk, RIG_PATH, &arena, &status, &why);
    assert_ok(err == ERR_NOT_FOUND ? ERR_OK : err, &why);
    int64_t covered = status.covered.revision;
    backup_status_fini(&status);
    arena_fini(&arena);
    return covered;
}

void rig_check_restore(struct rig *rig, struct disk *disk, int64_t revision)
{
    int64_t restored = 0;
    assert_in_range(revision, 1, rig->revision);
    start_restored(rig, RIG_RESTORED, disk, revision, 0);
    uint32_t crc = read_keys(rig, RIG_RESTORED, 0, &restored);
    if (restored != revision || crc != get_le32(rig->keys.data + (size_t)revision * sizeof(crc))) {
        rig_fail(rig, "the restored keys differ from the cluster's");
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

void rig_init(struct rig *rig, uint64_t seed)
{
    *rig = (struct rig){.seed = seed, .net = sim_net_new(), .upload_ns = 10 * NS_PER_MS};
    sim_rng_init(&rig->rng, seed);
    arena_init(&rig->arena);
    timer_init(&rig->process_end, on_process_end);
    host_open(rig, RIG_SERVICE, sim_disk_new());
    sim_env_time_jobs(rig->hosts[RIG_SERVICE].env, run_job, rig, 1);
    const struct log_options log = {.level = LOG_LEVEL_INFO,
                                    .format = LOG_FORMAT_JSON,
                                    .clock = read_clock,
                                    .clock_ctx = rig->hosts[RIG_SERVICE].env,
                                    .sinks = {{.fn = keep_line, .ctx = rig}},
                                    .sink_count = 1};
    rig->log_core = log_core_new(&log);
    rig->log = log_handle(rig->log_core, NULL);
    rig->terminal = (struct terminal){
        .ctx = rig, .run = run_process, .stop_group = ignore_signal, .exit_text = describe_exit};
    rig->options = (struct backup_service_options){.path = RIG_PATH,
                                                   .flush_ns = 200 * NS_PER_MS,
                                                   .snapshot_ns = 3600 * NS_PER_SEC,
                                                   .metrics_address = "",
                                                   .log = &rig->log,
                                                   .hook = "",
                                                   .hook_timeout_ns = 60 * NS_PER_SEC,
                                                   .terminal = &rig->terminal,
                                                   .free_bytes = free_bytes,
                                                   .on_error = count_error,
                                                   .ctx = rig};
    rig_rebuild_cluster(rig, TOKEN);
}

void rig_fini(struct rig *rig)
{
    if (rig->service != NULL) {
        rig_stop(rig);
    }
    host_close(rig, RIG_RESTORED);
    host_close(rig, RIG_CLUSTER);
    host_close(rig, RIG_SERVICE);
    sim_net_free(&rig->net);
    log_core_free(&rig->log_core);
    buf_fini(&rig->log_text);
    buf_fini(&rig->uploaded);
    buf_fini(&rig->keys);
    arena_fini(&rig->arena);
}
