/* Runs the corruption checks: the rounds (server/member_status/hash_round.h) that compare HashKV with all other
 * members. This file decides when a trigger fires, and carries out its consequence. One round runs at a time.
 *
 *   STARTUP      runs once the membership is current. No client is served before it has ended.
 *   TIMER        runs every --corrupt-check-time on the leader, and REPLICA likewise on a read replica.
 *   COMPACTION   runs every --compact-hash-check-time for the stored hashes (compact_hash.c), newest first, until one
 *                is comparable on all members or differs.
 *   ALARM        runs on each member until it matches the majority. Once its database has been replaced, the member
 *                then disarms the alarm.
 *
 * A CORRUPT alarm makes the cluster refuse writes. A single-member cluster only checks that its own two hashes agree,
 * and verifies page checksums every --corrupt-check-time (boot_storage.c). */
#include "server/background/tasks.h"

#include "server/background/integrity/hash_collector.h"
#include "server/background/integrity/integrity.h"
#include "server/background/releases/releases.h"
#include "server/member_status/comparison.h"

#include "rpc.pb-c.h"

/* The interval between rounds during a CORRUPT alarm, and the delay before the first. Compatibility: monitoring
 * and upstream's tests expect the alarm to outlast the check that raised it. */
#define ALARMED_INTERVAL_NS (10 * NS_PER_SEC)
/* Replaces ALARMED_INTERVAL_NS once this member has installed another member's database. */
#define REPAIRED_INTERVAL_NS NS_PER_SEC
/* The delay before the check of compactions is retried because another round is in progress. */
#define BUSY_NS (100 * NS_PER_MS)

enum startup_check : uint8_t { STARTUP_DONE, STARTUP_DUE, STARTUP_RUNNING };

struct checker {
    struct server *server;
    struct hash_collector *collector;
    enum startup_check startup;
    struct timer periodic;

    struct timer compacted;
    size_t age;                /* which compaction's hash is being compared; 0 is the newest */
    int64_t verified_revision; /* the newest compaction whose hashes were the same everywhere */

    bool was_repaired;     /* The database was replaced, so a CORRUPT alarm may be outdated. */
    bool matches_majority; /* This member has matched the majority during the current alarm. */
    mono_ns compared_at;   /* the last round during an alarm; otherwise the last tick */
};

static void begin_round(struct checker *checker, enum hash_trigger trigger)
{
    hash_collector_begin(checker->collector, (struct hash_request){.trigger = trigger});
}

/* ---- consequences ---------------------------------------------------------------------------- */

static void propose_corrupt(struct server *server, member_id id,
                            Etcdserverpb__AlarmRequest__AlarmAction action)
{
    Etcdserverpb__AlarmRequest alarm = ETCDSERVERPB__ALARM_REQUEST__INIT;
    alarm.action = action;
    alarm.memberid = id;
    alarm.alarm = ETCDSERVERPB__ALARM_TYPE__CORRUPT;
    struct raft_payload *payload = server__encode_own(server, REQUEST_ALARM, &alarm);
    node_propose(server->node, payload, false);
    raft_payload_unref(&payload);
}

/* Raises alarms for at most `limit` blamed members. The ID 0 means that the inconsistent member is unknown. */
static void raise_alarms(struct server *server, const struct hash_tally *tally, size_t limit)
{
    if (tally->blamed_count == 0) {
        propose_corrupt(server, 0, ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE);
    }
    for (size_t i = 0; i < MIN(tally->blamed_count, limit); i++) {
        propose_corrupt(server, tally->blamed[i],
                        ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE);
    }
}

static void request_state_check(struct checker *checker, const struct hash_round *round)
{
    struct server *server = checker->server;
    if (round->trigger == TRIGGER_REPLICA) {
        LOG_ERROR(&server->log,
                  "data inconsistency detected on this read replica; requesting a comparison with "
                  "the majority",
                  log_i64("revision", round->own.hash_revision), log_u64("hash", round->own.hash));
    } else {
        checker->was_repaired = false;
    }
    comparison_request_check(server);
}

static void on_difference(struct checker *checker, const struct hash_round *round,
                          const struct hash_tally *tally)
{
    struct server *server = checker->server;
    switch (hash_rule_of(round->trigger)->consequence) {
    case CONSEQUENCE_EXIT:
        fatal("%llx found data inconsistency with peers; restore this member from a snapshot, or "
              "replace it",
              (unsigned long long)server->machine->member_id);
    case CONSEQUENCE_ALARM_FIRST:
        raise_alarms(server, tally, 1);
        break;
    case CONSEQUENCE_ALARM_ALL:
        raise_alarms(server, tally, SIZE_MAX);
        break;
    case CONSEQUENCE_STATE_CHECK:
        if (!tally->is_own_in_majority && member_status_get(server).inconsistency == NULL) {
            request_state_check(checker, round);
        }
        break;
    case CONSEQUENCE_FENCE: /* comparison_leader.c; HashKV does not show which members are copies. */
    case CONSEQUENCE_REPORT: /* upstream_check.c */
        UNREACHABLE();
    }
}

/* ---- compactions ----------------------------------------------------------------------------- */

static void log_compactions_checked(const struct checker *checker, size_t count)
{
    LOG_INFO(&checker->server->log, "finished compaction hash check",
             log_u64("number-of-hashes-checked", count));
}

/* Begins the round for the compaction at checker->age, or ends the check if no unverified one is left. A
 * single-member cluster only counts its hashes. */
static void begin_compaction_round(struct checker *checker)
{
    struct server *server = checker->server;
    const struct mvcc_hash_result *stored =
        compact_hashes_at(server->tasks->compact_hashes, checker->age);
    while (stored != NULL && stored->hash_revision > checker->verified_revision &&
           machine_is_alone(server->machine)) {
        stored = compact_hashes_at(server->tasks->compact_hashes, ++checker->age);
    }
    if (stored == NULL || stored->hash_revision <= checker->verified_revision ||
        !server->is_leader) {
        log_compactions_checked(checker, checker->age);
        return;
    }
    hash_collector_begin(checker->collector,
                         (struct hash_request){.trigger = TRIGGER_COMPACTION, .stored = stored});
}

/* Continues with an older compaction if the hashes agree, but a member has supplied no comparable one. */
static void after_compaction_round(struct checker *checker, const struct hash_round *round,
                                   const struct hash_tally *tally)
{
    if (tally->agreeing == round->count) {
        checker->verified_revision = round->own.hash_revision;
    } else if (tally->differing == 0) {
        checker->age++;
        begin_compaction_round(checker);
        return;
    }
    log_compactions_checked(checker, checker->age + 1);
}

static void on_compacted_timer(struct timer *timer)
{
    struct checker *checker = CONTAINER_OF(timer, struct checker, compacted);
    struct server *server = checker->server;
    mono_ns now = loop_now(server->loop);
    if (server->is_leader && !hash_collector_is_idle(checker->collector)) {
        timer_start(server->loop, timer, now + BUSY_NS);
        return;
    }
    timer_start(server->loop, timer, now + (uint64_t)server->config->compact_hash_check_time_ns);
    if (server->is_leader) {
        LOG_INFO(&server->log, "starting compact hash check",
                 log_hex("local-member-id", server->machine->member_id),
                 log_duration("timeout", config_request_timeout_ns(server->config)));
        checker->age = 0;
        begin_compaction_round(checker);
    }
}

/* ---- during an alarm ------------------------------------------------------------------------- */

/* Disarms the alarms of all members with this member's hash: a corrupt leader may have blamed a consistent member. */
static void disarm_matching_members(struct server *server, const struct hash_round *round,
                                    const struct hash_tally *tally)
{
    const struct alarms *alarms = server->machine->alarms;
    ASSERT(tally->is_own_in_majority);
    for (size_t i = 0; i < alarms_count(alarms); i++) {
        struct alarm alarm = alarms_at(alarms, i);
        bool is_equal = alarm.member_id == server->machine->member_id;
        for (size_t j = 0; j < round->count && !is_equal; j++) {
            is_equal = round->others[j].member == alarm.member_id && tally->votes[j] == VOTE_SAME;
        }
        if (alarm.type == ALARM_CORRUPT && is_equal) {
            LOG_INFO(&server->log,
                     "disarming the CORRUPT alarm because this member's data was replaced",
                     log_str("alarm", "CORRUPT"), log_hex("from", alarm.member_id));
            propose_corrupt(server, alarm.member_id,
                            ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE);
        }
    }
}

static void after_alarm_round(struct checker *checker, const struct hash_round *round,
                              const struct hash_tally *tally)
{
    if (!tally->is_own_in_majority) {
        return;
    }
    checker->matches_majority = true;
    /* A learner among upstream members may not propose that. */
    if (checker->was_repaired && !releases_is_trial_learner(checker->server)) {
        disarm_matching_members(checker->server, round, tally);
    }
}

void checker_on_install(struct checker *checker)
{
    if (checker != NULL) {
        checker->was_repaired = true;
    }
}

/* Begins a round during a CORRUPT alarm: until this member matches the majority, and after a repair until the alarm
 * is gone. */
static void checker_tick(struct server *server)
{
    struct checker *checker = server->tasks->checker;
    if (!hash_collector_is_idle(checker->collector) || server->is_stopping ||
        server__runs_as_replica(server)) {
        return;
    }
    mono_ns now = loop_now(server->loop);
    if (!alarms_any(server->machine->alarms, ALARM_CORRUPT)) {
        checker->compared_at = now;
        checker->matches_majority = false;
        return;
    }
    mono_ns pause = checker->was_repaired ? REPAIRED_INTERVAL_NS : ALARMED_INTERVAL_NS;
    if (now - checker->compared_at >= pause &&
        (checker->was_repaired || !checker->matches_majority) && !server_is_fenced(server)) {
        checker->compared_at = now;
        begin_round(checker, TRIGGER_ALARM);
    }
}

/* ---- rounds ---------------------------------------------------------------------------------- */

static void checker_on_round(void *ctx, enum status status, const struct hash_round *round)
{
    struct checker *checker = ctx;
    struct server *server = checker->server;
    if (server->is_stopping) {
        return;
    }
    if (status != STATUS_OK) {
        LOG_WARN(&server->log, "failed to check hash KV", log_error(status_row(status)->text));
        checker->startup = round->trigger == TRIGGER_STARTUP ? STARTUP_DONE : checker->startup;
        return;
    }
    const struct hash_tally tally = hash_round_count(round, &server->machine->conf_state);
    hash_round_log(server, round, &tally);
    if (tally.differing > 0 || tally.has_own_changed) {
        on_difference(checker, round, &tally);
    }
    if (round->trigger == TRIGGER_STARTUP) {
        ASSERT(checker->startup == STARTUP_RUNNING);
        checker->startup = STARTUP_DONE;
        server__kick(server);
    } else if (round->trigger == TRIGGER_COMPACTION) {
        after_compaction_round(checker, round, &tally);
    } else if (round->trigger == TRIGGER_ALARM) {
        after_alarm_round(checker, round, &tally);
    }
}

static void on_periodic_timer(struct timer *timer)
{
    struct checker *checker = CONTAINER_OF(timer, struct checker, periodic);
    struct server *server = checker->server;
    timer_start(server->loop, timer,
                loop_now(server->loop) + (uint64_t)server->config->corrupt_check_time_ns);
    if (!hash_collector_is_idle(checker->collector)) {
        return;
    }
    if (server->is_leader) {
        begin_round(checker, TRIGGER_TIMER);
    } else if (server__runs_as_replica(server) && !server_is_fenced(server)) {
        begin_round(checker, TRIGGER_REPLICA);
    }
}

static void checker_turn(struct server *server)
{
    struct checker *checker = server->tasks->checker;
    if (checker->startup == STARTUP_DUE && hash_collector_is_idle(checker->collector) &&
        !server->is_stopping && member_status_may(server, MAY_VOTE)) {
        checker->startup = STARTUP_RUNNING;
        begin_round(checker, TRIGGER_STARTUP);
    }
}

bool checker_holds_clients(const struct server *server)
{
    const struct checker *checker = server->tasks->checker;
    return checker != NULL && checker->startup != STARTUP_DONE;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void checker_start(struct server *server)
{
    const struct config *config = server->config;
    struct checker *checker = BACKGROUND_NEW(server, struct checker);
    server->tasks->checker = checker;
    checker->server = server;
    checker->collector = hash_collector_new(server, checker_on_round, checker);
    timer_init(&checker->periodic, on_periodic_timer);
    timer_init(&checker->compacted, on_compacted_timer);
    if (config->gates[CONFIG_GATE_INITIAL_CORRUPT_CHECK] && server->is_restarted) {
        LOG_INFO(&server->log, "starting initial corruption check",
                 log_hex("local-member-id", server->machine->member_id),
                 log_duration("timeout", config_request_timeout_ns(config)));
        checker->startup = STARTUP_DUE;
    }
    if (config->corrupt_check_time_ns > 0) {
        LOG_INFO(&server->log, "enabled corruption checking",
                 log_hex("local-member-id", server->machine->member_id),
                 log_duration("interval", config->corrupt_check_time_ns));
        timer_start(server->loop, &checker->periodic,
                    loop_now(server->loop) + (uint64_t)config->corrupt_check_time_ns);
    }
    if (config->gates[CONFIG_GATE_COMPACT_HASH_CHECK]) {
        timer_start(server->loop, &checker->compacted,
                    loop_now(server->loop) + (uint64_t)config->compact_hash_check_time_ns);
    }
}

static void checker_stop(struct server *server)
{
    struct checker *checker = server->tasks->checker;
    timer_stop(server->loop, &checker->periodic);
    timer_stop(server->loop, &checker->compacted);
    hash_collector_cancel(checker->collector);
}

static void checker_close(struct server *server)
{
    if (server->tasks->checker != NULL) {
        hash_collector_cancel(server->tasks->checker->collector);
    }
}

const struct background_task checker_task = {.start = checker_start,
                                             .turn = checker_turn,
                                             .tick = checker_tick,
                                             .stop = checker_stop,
                                             .close = checker_close};
