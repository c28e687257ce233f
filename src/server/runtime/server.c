/* The member's life and clockwork: how its parts are put together, started and stopped, and what is
 * due in each turn of the loop. Requests come in through server/request/submit.c. */
#include "server/runtime/runtime.h"

#include "server/background/releases/releases.h"

#include "bootstrap/bootstrapped.h"
#include "bootstrap/joining.h"
#include "server/background/members/members.h"
#include "server/background/root_user.h"
#include "server/background/snapshots/snapshots.h"
#include "server/background/space/space.h"
#include "server/member_status/comparison.h"

/* ---- turns ---------------------------------------------------------------------------------- */

static uint64_t units_of(const struct server_units *units)
{
    return units->apply + units->reads + units->sources;
}

static void turn_begin(struct server *server)
{
    uint64_t spent = units_of(&server->per_turn) - units_of(&server->left);
    if (server->runtime->turn > 0 && spent > server->units_max) {
        server->units_max = spent;
    }
    server->runtime->turn++;
    server->left = server->per_turn;
    requests_turn_begin(server);
}

static void on_step(struct hook *hook)
{
    struct server *server = CONTAINER_OF(hook, struct runtime, step_hook)->server;
    turn_begin(server);
    background_turn_begin(server);
    server__begin_reads(server);
}

static uint64_t apply_room(void *ctx)
{
    const struct server *server = ctx;
    return backend_room(server->machine->backend);
}

static bool may_apply_ahead(void *ctx)
{
    const struct server *server = ctx;
    return server->config->apply_ahead && !server->config->serve_before_rejoin &&
           server->has_published && !root_user_holds_clients(server) &&
           !raft_decides_alone(node_raft(server->node));
}

/* Runs after node's own hook of this phase, when committed entries are applied. */
static void on_persist(struct hook *hook)
{
    struct server *server = CONTAINER_OF(hook, struct runtime, persist_hook)->server;
    server__continue_entries(server);
    server__report_stored(server);
    background_turn(server);
    server__run_reads(server);
    server__resume_writes(server);
    server__charge(server, NULL);
    background_turn_late(server);
    server__call_done(server);
    background_turn_end(server);
    server__watch_flush(server);
}

/* ---- clockwork ------------------------------------------------------------------------------ */

static void on_tick(struct timer *timer)
{
    struct server *server = CONTAINER_OF(timer, struct runtime, tick)->server;
    server__time_out(server);
    server__abort_slow_sources(server);
    server__resend_read_index_on_timeout(server);
    background_tick(server);
    timer_start(server->loop, timer, node_next_tick(server->node));
}

static void on_changed(void *ctx, const struct raft_soft_state *state)
{
    struct server *server = ctx;
    server__log_leader_change(server, state->lead);
    if (state->lead != server->leader && state->lead != RAFT_NONE) {
        server->leader_since = loop_now(server->loop);
        server_metrics_leader_elected(server->metrics);
    }
    server->runtime->heartbeat_at = 0;
    if (state->lead == RAFT_NONE && server->leader != RAFT_NONE) {
        server->leaderless_since = loop_now(server->loop);
    }
    server->leader = state->lead;
    server->is_leader = state->state == RAFT_LEADER;
    server_metrics_leader_changed(server->metrics, state->lead != RAFT_NONE, server->is_leader);
    if (state->lead != RAFT_NONE) {
        server__resend_read_index_to_new_leader(server);
    }
    background_leader_changed(server);
}

/* ---- what entries mean to the member -------------------------------------------------------- */

static enum err on_conf_change(void *ctx, const struct raft_conf_change *change,
                               struct raft_conf_state *out)
{
    struct server *server = ctx;
    server__members_changed(server, change->changes[0].type == RAFT_CONF_UPDATE_NODE);
    TRY(raft_apply_conf_change(node_raft(server->node), change, out));
    if (change->changes[0].type == RAFT_CONF_REMOVE_NODE &&
        change->changes[0].node_id == server->machine->member_id) {
        (void)member_status_report(server, EVIDENCE_REMOVAL, NULL);
    }
    return ERR_OK;
}

/* ---- life cycle ----------------------------------------------------------------------------- */

static struct machine *new_machine(struct server *server)
{
    struct machine_options options = {
        .env = server->options.env,
        .version = CONFIG_ETCD_VERSION,
        .member_dir = config_member_dir(server->config),
        .compact_batch_limit = (uint32_t)config_compaction_batch_limit(server->config),
        .compact_sleep_ms =
            (uint32_t)(config_compaction_sleep_ns(server->config) / (int64_t)NS_PER_MS),
        .retained_bytes_max = server->memory.has_limit ? server->memory.share : 0,
        .hash_bytes_max = server->memory.share,
        .log = server->log,
        .unstated_learner_limit = server->config->max_learners,
        .joined_members = server->options.joined == NULL ? NULL : server->options.joined->members,
        .hooks = {.ctx = server,
                  .conf_change = on_conf_change,
                  .published = server__published,
                  .versions = server__versions_applied,
                  .done = server__applied,
                  .v2_expired = server__report_v2_expiry,
                  .compacted = server__compacted,
                  .watch_wake = server__watch_wake},
    };
    return machine_new(&options);
}

FALLIBLE server_open(const struct server_options *options, struct server **out, struct errbuf *why)
{
    struct server *server = NEW(struct server);
    server__init(server, options);
    server->runtime = NEW(struct runtime);
    server->runtime->server = server;
    requests_open(server, &server__request_hooks);
    for (enum request_gate id = GATE_ADMISSION; id < GATE_COUNT; id++) {
        gate_queue_set(server_gates(server), id, &server__gates[id]);
    }
    background_open(server);
    server->machine = new_machine(server);
    server->metrics = server_metrics_new(server);
    server__watch_open(server);
    enum err err = server__boot(server, why);
    if (err == ERR_OK) {
        err = machine_load(server->machine, why);
    }
    if (err == ERR_OK) {
        err = requests_load(server, why);
    }
    if (err != ERR_OK) {
        server_free(&server);
        return err;
    }
    server__peers_open(server);
    background_load(server);
    id_generator_init(&server->ids, server->machine->member_id, env_now_wall(options->env));
    *out = server;
    return ERR_OK;
}

/* A fenced member refuses to take over, so any other voter is better. Disk space counts before priorities. */
static uint64_t rank_successor(void *ctx, raft_id member)
{
    uint64_t space = (uint64_t)(SPACE_OUT - space_of_member(ctx, member)) << 32;
    return comparison_is_member_fenced(ctx, member) ? 0 : 1 + space + priority_rank(ctx, member);
}

struct node_hooks server__node_hooks(struct server *server)
{
    bool is_traced = server->config->enable_distributed_tracing;
    return (struct node_hooks){
        .ctx = server,
        .apply = is_traced ? server__time_and_apply : server__apply_entries,
        .may_apply_ahead = may_apply_ahead,
        .storable = backpressure_limit_commits,
        .written = is_traced ? server__time_written : NULL,
        .read_index = server__on_read_index,
        .taken = server__on_proposal_taken,
        .holds = server__holds_new_proposals,
        .permits = releases_permit,
        .admits_change = server__admits_forwarded_change,
        .reserve = space_reserve,
        .apply_room = apply_room,
        .returned = server__on_proposal_returned,
        .changed = on_changed,
        .reaches = server__reaches,
        .rank = rank_successor,
        .may_forward = server__may_forward,
        .send = server__send,
        .save_snapshot = server__schedule_snapshot_save,
        .install_snapshot = server__schedule_snapshot_install,
    };
}

static void may_found(void *ctx)
{
    struct server *server = ctx;
    node_release(server->node);
}

/* With --join, this member's ID is on its disk. So the disk is an image from before the first start. */
static void has_founded_before(void *ctx)
{
    (void)member_status_report(
        ctx, EVIDENCE_LOST_ENTRIES,
        "the cluster records that this member has run before, but its WAL is empty");
}

/* One who founds a cluster with others takes part in nothing before they have been asked. */
static void ask_founders(struct server *server)
{
    if (server->runtime->initial_members != NULL &&
        member_set_count(server->runtime->initial_members) > 1) {
        const struct bootstrap_check_options options = {
            .loop = server->loop,
            .disk = server->options.env->disk,
            .peers = server->peers,
            .config = server->config,
            .log = &server->log,
            .member_id = server->machine->member_id,
            .allowed = may_found,
            .objected = server->config->join.count > 0 ? has_founded_before : NULL,
            .ctx = server,
        };
        server->runtime->bootstrap_check =
            bootstrap_check_begin(&options, server->runtime->initial_members);
        server->runtime->initial_members = NULL;
    }
    member_set_free(&server->runtime->initial_members);
}

void server_start(struct server *server)
{
    ASSERT(!server->is_stopping);
    ASSERT(!server->runtime->is_started);
    server->runtime->is_started = true;
    struct startup_log_member self = server__log_identity(server);
    const char *version = member_set_cluster_version(server->machine->members);
    startup_log_limits(server->config);
    startup_log_start(server->config, &self, version[0] == '\0' ? NULL : version);
    loop_hook_add(server->loop, LOOP_STEP, &server->runtime->step_hook, on_step);
    loop_hook_add(server->loop, LOOP_PERSIST, &server->runtime->persist_hook, on_persist);
    timer_init(&server->runtime->tick, on_tick);
    timer_start(server->loop, &server->runtime->tick,
                loop_now(server->loop) + server->config->heartbeat_ms * NS_PER_MS);
    if (server->runtime->initial_members != NULL) {
        server__connect(server, server->runtime->initial_members);
    } else {
        server__members_changed(server, false);
    }
    ask_founders(server);
    background_start(server);
    requests_reload(server);
    server__kick(server);
}

/* At the end of every turn while stopping: what is waited for are jobs, whose ends bring turns. */
static void on_stopping(struct hook *hook)
{
    struct server *server = CONTAINER_OF(hook, struct runtime, stop_hook)->server;
    bool is_idle = background_is_stopped(server);
    is_idle = is_idle && node_is_idle(server->node) && server->working == 0 &&
              !server__can_continue_entries(server) && peers_is_idle(server->peers) &&
              requests_are_idle(server);
    if (!is_idle) {
        return;
    }
    loop_hook_remove(&server->runtime->stop_hook);
    loop_hook_remove(&server->runtime->step_hook);
    loop_hook_remove(&server->runtime->persist_hook);
    loop_task_remove(&server->kick_task);
    server__watch_stop(server);
    server->runtime->stopped(server->runtime->stopped_ctx);
}

void server_stop(struct server *server, void (*done)(void *ctx), void *ctx)
{
    ASSERT(!server->is_stopping);
    server->is_stopping = true;
    server->runtime->stopped = done;
    server->runtime->stopped_ctx = ctx;
    timer_stop(server->loop, &server->runtime->tick);
    background_stop(server);
    requests_stop(server);
    bootstrap_check_free(&server->runtime->bootstrap_check);
    if (server->is_leader && machine_is_alone(server->machine)) {
        struct startup_log_member self = server__log_identity(server);
        startup_log_alone(server->config, &self, server->leader);
    }
    node_stop(server->node);
    backend_defrag_cancel(server->machine->backend, ERR_CLOSED, "stopping the member");
    server__interrupt(server, REQUEST_ON_STOP, NULL);
    server__stop_sources(server);
    loop_hook_add(server->loop, LOOP_CLOSE, &server->runtime->stop_hook, on_stopping);
    server__kick(server);
}

void server_reload(struct server *server)
{
    requests_reload(server);
}

void server_free(struct server **server)
{
    struct server *s = *server;
    if (s == NULL) {
        return;
    }
    bootstrap_check_free(&s->runtime->bootstrap_check);
    peers_free(&s->peers);
    server__drop_deliveries(s);
    member_set_free(&s->runtime->initial_members);
    node_free(&s->node);
    server__backlog_free(s);
    server__watch_close(s);
    if (s->is_stopping) {
        machine_save_index(s->machine);
    }
    machine_free(&s->machine);
    server_metrics_free(&s->metrics);
    background_free(s); /* last: what was closed above may have reported to them */
    requests_free(s);
    mem_free(s->runtime);
    mem_free(s);
    *server = NULL;
}
