/* The member's life and clockwork: how its parts are put together, started and stopped, and what is
 * due in each turn of the loop. Requests come in through server/request/submit.c. */
#include "server/server_priv.h"

#include "server/background/priority.h"
#include "server/request/read_ahead.h"

#include "bootstrap/bootstrapped.h"
#include "bootstrap/joining.h"
#include "server/request/signed_tokens.h"
#include "server/request/tokens.h"
#include "server/state_file.h"

/* Sees to it that the hooks run soon: in this turn when their phase is still ahead, else without a
 * wait in between. */
static void kicked(struct task *task)
{
    UNUSED(task);
}

void server__kick(struct server *server)
{
    loop_task_add(server->loop, LOOP_STEP, &server->kick_task);
}

struct state_file *server__open_state_file(const struct server *server, const char *name,
                                           struct buf *contents)
{
    const struct state_file_options options = {
        .env = server->options.env,
        .loop = server->loop,
        .log = server->log,
        .metrics = server->options.metrics,
        .dir = config_member_dir(server->config),
        .name = name,
        .cluster_id = server->machine->cluster_id,
        .member_id = server->machine->member_id,
    };
    return state_file_open(&options, contents);
}

/* ---- turns ---------------------------------------------------------------------------------- */

static uint64_t units_of(const struct server_units *units)
{
    return units->apply + units->reads + units->sources;
}

static void turn_begin(struct server *server)
{
    uint64_t spent = units_of(&server->per_turn) - units_of(&server->left);
    if (server->turn > 0 && spent > server->units_max) {
        server->units_max = spent;
    }
    server->turn++;
    server->left = server->per_turn;
    server->sources_until = 0;
}

static void on_step(struct hook *hook)
{
    struct server *server = CONTAINER_OF(hook, struct server, step_hook);
    turn_begin(server);
    duties_turn_begin(server);
    server__begin_reads(server);
}

/* From now on the request's outcome is unknown until its entry is applied. */
static void on_proposal_taken(void *ctx, void *attached)
{
    const struct server *server = ctx;
    struct server_request *request = attached;
    request->handed_at = loop_now(server->loop);
}

/* Runs after node's own hook of this phase, when committed entries are applied. */
static void on_persist(struct hook *hook)
{
    struct server *server = CONTAINER_OF(hook, struct server, persist_hook);
    server__continue_entries(server);
    duties_turn(server);
    server__run_reads(server);
    duties_turn_late(server);
    server__call_done(server);
    duties_turn_end(server);
    server__watch_flush(server);
}

/* ---- clockwork ------------------------------------------------------------------------------ */

static void on_tick(struct timer *timer)
{
    struct server *server = CONTAINER_OF(timer, struct server, tick);
    server__time_out(server);
    server__give_up_sources(server);
    server__retry_read_index(server);
    duties_tick(server);
    timer_start(server->loop, timer, node_next_tick(server->node));
}

static void on_changed(void *ctx, const struct raft_soft_state *state)
{
    struct server *server = ctx;
    server__tell_leader(server, state->lead);
    if (state->lead != server->leader && state->lead != RAFT_NONE) {
        server->leader_since = loop_now(server->loop);
        server_metrics_leader_elected(server->metrics);
    }
    server->heartbeat_at = 0;
    if (state->lead == RAFT_NONE && server->leader != RAFT_NONE) {
        server->leaderless_since = loop_now(server->loop);
    }
    server->leader = state->lead;
    server->is_leader = state->state == RAFT_LEADER;
    machine_set_term(server->machine, raft_current_term(node_raft(server->node)));
    server_metrics_leader_changed(server->metrics, state->lead != RAFT_NONE, server->is_leader);
    if (state->lead != RAFT_NONE && !list_empty(&server->requests[REQUEST_READING])) {
        /* The former leader does not answer any more. Compatibility: etcd fails these reads with
         * "leader changed"; any leader's read index is as good. */
        server_metrics_read_index(server->metrics, SERVER_READ_FAILED);
        server__ask_read_index(server, &server->read_attempts);
    }
    duties_leader_changed(server);
}

/* ---- what entries mean to the member -------------------------------------------------------- */

static enum err on_conf_change(void *ctx, const struct raft_conf_change *change,
                               struct raft_conf_state *out)
{
    struct server *server = ctx;
    server->has_new_members = true;
    server->has_new_urls |= change->changes[0].type == RAFT_CONF_UPDATE_NODE;
    if (change->changes[0].type == RAFT_CONF_REMOVE_NODE &&
        change->changes[0].node_id == server->machine->member_id) {
        server__leave(server);
    }
    return raft_apply_conf_change(node_raft(server->node), change, out);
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
    server->options = *options;
    server->config = options->config;
    server->loop = options->loop;
    server->log = options->log;
    task_init(&server->kick_task, kicked);
    server->per_turn = (struct server_units){
        .apply = SERVER_APPLY_UNITS,
        .reads = SERVER_READ_UNITS,
        .sources = SERVER_SOURCE_UNITS,
    };
    server->log_bytes_max = SERVER_LOG_BYTES_MAX;
    server->compaction_hash_bytes_max = SERVER_COMPACTION_HASH_BYTES_MAX;
    map_init(&server->proposed);
    for (size_t i = 0; i < REQUEST_STATE_COUNT; i++) {
        list_init(&server->requests[i]);
    }
    list_init(&server->lease_questions);
    list_init(&server->sources);
    server->read_ahead = read_ahead_pool_new();
    list_init(&server->pins);
    list_init(&server->deliveries);
    duties_open(server);
    server->machine = new_machine(server);
    server->metrics = server_metrics_new(server);
    server__watch_open(server);
    enum err err = server__boot(server, why);
    if (err == ERR_OK) {
        err = machine_load(server->machine, why);
    }
    if (err == ERR_OK) {
        err = signed_tokens_new(options->env, options->loop, &server->log,
                                options->config->auth_token, &server->signed_tokens, why);
    }
    if (err != ERR_OK) {
        server_free(&server);
        return err;
    }
    server__peers_open(server);
    server->tokens = tokens_new(server->config->auth_token_ttl_s * NS_PER_SEC,
                                env_random_u64(server->options.env));
    duties_load(server);
    id_generator_init(&server->ids, server->machine->member_id, env_now_wall(options->env));
    *out = server;
    return ERR_OK;
}

/* A fenced member refuses to take over, so any other voter is better. */
static uint64_t rank_successor(void *ctx, raft_id member)
{
    return comparison_is_member_fenced(ctx, member) ? 0 : 1 + priority_rank(ctx, member);
}

struct node_hooks server__node_hooks(struct server *server)
{
    bool is_traced = server->config->enable_distributed_tracing;
    return (struct node_hooks){
        .ctx = server,
        .apply = is_traced ? server__time_and_apply : server__apply_entries,
        .written = is_traced ? server__time_written : NULL,
        .read_index = server__on_read_index,
        .taken = on_proposal_taken,
        .returned = server__on_proposal_returned,
        .changed = on_changed,
        .reaches = server__reaches,
        .rank = rank_successor,
        .may_forward = server__may_forward,
        .send = server__send,
        .save_snapshot = server__save_snapshot,
        .install_snapshot = server__install_snapshot,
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
    server__on_rollback(
        ctx, "the cluster records that this member has run before, but its WAL is empty");
}

/* One who founds a cluster with others takes part in nothing before they have been asked. */
static void ask_founders(struct server *server)
{
    if (server->founders != NULL && member_set_count(server->founders) > 1) {
        const struct founder_check_options options = {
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
        server->founder_check = founder_check_begin(&options, server->founders);
        server->founders = NULL;
    }
    member_set_free(&server->founders);
}

void server_start(struct server *server)
{
    ASSERT(!server->is_stopping);
    ASSERT(server->checker == NULL); /* it starts once */
    struct startup_log_member self = server__log_identity(server);
    const char *version = member_set_cluster_version(server->machine->members);
    startup_log_limits(server->config);
    startup_log_start(server->config, &self, version[0] == '\0' ? NULL : version);
    loop_hook_add(server->loop, LOOP_STEP, &server->step_hook, on_step);
    loop_hook_add(server->loop, LOOP_PERSIST, &server->persist_hook, on_persist);
    timer_init(&server->tick, on_tick);
    timer_start(server->loop, &server->tick,
                loop_now(server->loop) + server->config->heartbeat_ms * NS_PER_MS);
    server__connect(server,
                    server->founders != NULL ? server->founders : server__known_members(server));
    ask_founders(server);
    duties_start(server);
    signed_tokens_refresh(server->signed_tokens);
    server__kick(server);
}

/* At the end of every turn while stopping: what is waited for are jobs, whose ends bring turns. */
static void on_stopping(struct hook *hook)
{
    struct server *server = CONTAINER_OF(hook, struct server, stop_hook);
    bool is_idle = duties_are_stopped(server);
    is_idle = is_idle && node_is_idle(server->node) && server->working == 0 &&
              !server__can_continue_entries(server) && peers_is_idle(server->peers) &&
              signed_tokens_is_idle(server->signed_tokens) &&
              list_empty(&server->requests[REQUEST_DONE]);
    if (!is_idle) {
        return;
    }
    loop_hook_remove(&server->stop_hook);
    loop_hook_remove(&server->step_hook);
    loop_hook_remove(&server->persist_hook);
    loop_task_remove(&server->kick_task);
    server__watch_stop(server);
    server->stopped(server->stopped_ctx);
}

void server_stop(struct server *server, void (*done)(void *ctx), void *ctx)
{
    ASSERT(!server->is_stopping);
    server->is_stopping = true;
    server->stopped = done;
    server->stopped_ctx = ctx;
    timer_stop(server->loop, &server->tick);
    duties_stop(server);
    signed_tokens_stop(server->signed_tokens);
    founder_check_free(&server->founder_check);
    if (server->is_leader && machine_is_alone(server->machine)) {
        struct startup_log_member self = server__log_identity(server);
        startup_log_alone(server->config, &self, server->leader);
    }
    node_stop(server->node);
    backend_defrag_cancel(server->machine->backend, ERR_CLOSED, "stopping the member");
    server__refuse_waiting(server, STATUS_STOPPED);
    loop_hook_add(server->loop, LOOP_CLOSE, &server->stop_hook, on_stopping);
    server__kick(server);
}

void server_reload(struct server *server)
{
    signed_tokens_refresh(server->signed_tokens);
}

void server_free(struct server **server)
{
    struct server *s = *server;
    if (s == NULL) {
        return;
    }
    founder_check_free(&s->founder_check);
    peers_free(&s->peers);
    server__drop_deliveries(s);
    member_set_free(&s->founders);
    node_free(&s->node);
    server__backlog_free(s);
    tokens_free(&s->tokens);
    signed_tokens_free(&s->signed_tokens);
    server__watch_close(s);
    if (s->is_stopping) {
        machine_save_index(s->machine);
    }
    machine_free(&s->machine);
    read_ahead_pool_free(&s->read_ahead);
    server_metrics_free(&s->metrics);
    duties_free(s); /* last: what was closed above may have reported to them */
    map_fini(&s->proposed);
    mem_free(s);
    *server = NULL;
}
