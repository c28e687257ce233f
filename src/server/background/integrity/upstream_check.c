/* Runs the rounds of TRIGGER_UPSTREAM (server/member_status/hash_round.h), which compare this member's keys with those
 * of one upstream member at a time. Those members take no part in a state check. Rounds run on leaders and followers,
 * independently of those in corruption.c.
 *
 * Upstream reads its compact revision and its rows at different moments, so a difference is reported when a second round
 * confirms it. Rounds stay with a member that differs, until it agrees or no longer runs upstream etcd. */
#include "server/background/tasks.h"

#include "server/background/integrity/hash_collector.h"
#include "server/background/integrity/integrity.h"
#include "server/member_status/comparison.h"

/* Upstream applies no write while it hashes, and reads its whole database. So the pause between two rounds grows
 * with the database, unless --corrupt-check-time sets it. Without that flag, a database above ROUTINE_BYTES_MAX is
 * compared only after this member has refused an entry that an upstream member may have applied. The pause is at
 * least PAUSE_ELECTIONS election timeouts. */
#define PAUSE_ELECTIONS 5
#define PAUSE_PER_MIB_NS (500 * NS_PER_MS)
#define ROUTINE_BYTES_MAX ((uint64_t)256 << 20)
#define ROUNDS_TO_REPORT 2

struct upstream_check {
    struct server *server;
    struct hash_collector *collector;
    /* extra rounds due after such a refusal, enough to reach every member */
    size_t extra_rounds;
    mono_ns paused_at;   /* when the last round ended */
    size_t cursor;       /* the next index in server->connected */
    raft_id member;      /* of the current or last round */
    unsigned mismatches; /* with that member since it last agreed */
};

static void clear_mismatches(struct upstream_check *check)
{
    if (check->mismatches >= ROUNDS_TO_REPORT) {
        LOG_INFO(&check->server->log, "the upstream member that differed agrees or has left",
                 log_hex("remote-peer-id", check->member));
    }
    check->mismatches = 0;
    comparison_set_differing_upstream(check->server, RAFT_NONE);
}

static void count_mismatch(struct upstream_check *check, const struct hash_round *round)
{
    ASSERT(hash_rule_of(round->trigger)->consequence == CONSEQUENCE_REPORT);
    if (++check->mismatches == ROUNDS_TO_REPORT) {
        comparison_set_differing_upstream(check->server, check->member);
        LOG_ERROR(
            &check->server->log,
            "data inconsistency detected: this member differs from an upstream member; compare "
            "all with \"etcdctl endpoint hashkv --cluster\" and save a snapshot of each side "
            "before you "
            "replace a member, because the majority may be wrong",
            log_hex("local-member-id", check->server->machine->member_id),
            log_hex("remote-peer-id", check->member),
            log_i64("revision", round->others[0].revision));
    }
}

static void begin_pause(struct upstream_check *check)
{
    check->paused_at = loop_now(check->server->loop);
}

static bool is_due(const struct upstream_check *check)
{
    const struct server *server = check->server;
    mono_ns paused = loop_now(server->loop) - check->paused_at;
    struct backend_stats stats;
    if (paused < PAUSE_ELECTIONS * server__election_ns(server) || server->leader == RAFT_NONE) {
        return false;
    }
    if (server->config->corrupt_check_time_ns > 0) {
        return paused >= (mono_ns)server->config->corrupt_check_time_ns;
    }
    backend_stats(server->machine->backend, &stats);
    return paused >= (stats.size_in_use >> 20) * PAUSE_PER_MIB_NS &&
           (stats.size_in_use <= ROUTINE_BYTES_MAX || check->extra_rounds > 0 ||
            check->mismatches > 0);
}

/* Schedules extra rounds if this member has refused an entry that upstream members may have applied: one with a
 * permission check, in a mixed cluster, and not for a missing key or lease. */
void upstream_check_on_refusal(struct server *server, enum request_kind kind, enum status status)
{
    if (request_type(kind)->needs != NULL && status != STATUS_LEASE_NOT_FOUND &&
        status != STATUS_KEY_NOT_FOUND && server->machine->dialects.own != DIALECT_NATIVE) {
        server->tasks->upstream_check->extra_rounds = server->connected.count;
    }
}

static void log_skipped(const struct upstream_check *check, const char *reason)
{
    LOG_DEBUG(&check->server->log, "skipped a comparison with an upstream member",
              log_error(reason));
}

static void upstream_check_on_round(void *ctx, enum status status, const struct hash_round *round)
{
    struct upstream_check *check = ctx;
    begin_pause(check);
    if (status != STATUS_OK) {
        log_skipped(check, status_row(status)->text);
        return;
    }
    const struct hash_tally tally = hash_round_count(round, &check->server->machine->conf_state);
    if (tally.differing > 0) {
        count_mismatch(check, round);
    } else if (tally.agreeing > 0) {
        check->extra_rounds -= check->extra_rounds > 0;
        clear_mismatches(check);
    } else if (tally.silent < round->count) {
        log_skipped(check, "the compact revisions differ");
    }
}

static bool runs_upstream(const struct server *server, raft_id id)
{
    return peers_release(server->peers, id).family == PEER_UPSTREAM;
}

/* Returns the next connected upstream member in round-robin order, or RAFT_NONE. */
static raft_id next_member(struct upstream_check *check)
{
    const struct server *server = check->server;
    for (size_t i = 0; i < server->connected.count; i++) {
        raft_id id = server->connected.ids[check->cursor++ % server->connected.count];
        if (runs_upstream(server, id) && peers_streams(server->peers, id).is_dialed) {
            return id;
        }
    }
    return RAFT_NONE;
}

static void upstream_check_tick(struct server *server)
{
    struct upstream_check *check = server->tasks->upstream_check;
    if (!hash_collector_is_idle(check->collector) || server->is_stopping) {
        return;
    }
    if (check->mismatches > 0 && !runs_upstream(server, check->member)) {
        clear_mismatches(check);
    }
    /* Keep restarting the pause while no member runs upstream etcd, or this one is still starting. */
    if (server->machine->dialects.own == DIALECT_NATIVE || !server->has_published) {
        begin_pause(check);
    }
    if (!is_due(check)) {
        return;
    }
    check->member = check->mismatches > 0 ? check->member : next_member(check);
    if (check->member != RAFT_NONE) {
        hash_collector_begin(check->collector, (struct hash_request){.trigger = TRIGGER_UPSTREAM,
                                                                     .peer = check->member});
    }
}

static void upstream_check_load(struct server *server)
{
    struct upstream_check *check = BACKGROUND_NEW(server, struct upstream_check);
    check->server = server;
    check->collector = hash_collector_new(server, upstream_check_on_round, check);
    begin_pause(check);
    server->tasks->upstream_check = check;
}

static void upstream_check_stop(struct server *server)
{
    if (server->tasks->upstream_check != NULL) {
        hash_collector_cancel(server->tasks->upstream_check->collector);
    }
}

const struct background_task upstream_check_task = {.load = upstream_check_load,
                                                    .tick = upstream_check_tick,
                                                    .stop = upstream_check_stop,
                                                    .close = upstream_check_stop};
