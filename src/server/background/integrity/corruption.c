/* Corruption checks that compare key-value hashes between members. The first three are upstream etcd's.
 *
 *   initial    At a restart (InitialCorruptCheck), this member compares its hash with the others' at its revision,
 *              and exits if they differ.
 *   periodic   Every --corrupt-check-time, the leader hashes its data, fetches the others' hashes, and hashes its
 *              data again after a linearizable read.
 *   compacted  With CompactHashCheck, the leader compares the hashes of compactions (compact_hash.c), newest first,
 *              and looks for a majority.
 *   alarmed    During a CORRUPT alarm, each member compares itself with the others. One that differs from the
 *              majority requests a state check (server/member_status/comparison.c). Once that has replaced its
 *              database, the member disarms the alarm.
 *   replica    No member checks a read replica, because its alarm would stop the cluster's writes. Every
 *              --corrupt-check-time the replica compares itself with the others, and requests a state check if it
 *              differs.
 *
 * An inconsistent member gets a CORRUPT alarm, which makes the cluster refuse writes. A single-member cluster only
 * checks that its own two hashes agree, and verifies page checksums every --corrupt-check-time (boot_storage.c).
 *
 * One check runs at a time, and `step` names it. It gets this member's hash (on_own_hash(), or the stored one of a
 * compaction), then the others' (on_peer_hashes()), and compares them in the check_*() function of its name. */
#include "server/background/tasks.h"

#include "codec/proto/pb.h"
#include "server/background/integrity/integrity.h"
#include "server/background/releases/releases.h"

#include "rpc.pb-c.h"

enum check {
    CHECK_NONE,
    CHECK_INITIAL,
    CHECK_PERIODIC_FIRST,  /* periodic: the leader's first hash, and the others' hashes */
    CHECK_PERIODIC_SECOND, /* periodic: the leader's second hash */
    CHECK_COMPACTED,
    CHECK_ALARMED,
    CHECK_REPLICA,
};
/* The interval between comparisons during a CORRUPT alarm, and the delay before the first. Compatibility: monitoring
 * and upstream's tests expect the alarm to outlast the check that raised it. */
#define ALARMED_INTERVAL_NS (10 * NS_PER_SEC)
/* Replaces ALARMED_INTERVAL_NS once this member has installed another member's database. */
#define REPAIRED_INTERVAL_NS NS_PER_SEC

struct checker {
    bool is_initial_due; /* The initial check waits for the current membership. */
    struct server *server;
    struct timer periodic;
    struct timer compacted;
    enum check step; /* one check at a time */
    struct arena arena;
    struct server_request request;
    Etcdserverpb__HashKVResponse own; /* this member's hash; its header is not valid */
    struct peer_hashes *peers;
    bool holds_clients;        /* until the initial check is over */
    size_t age;                /* which compaction's hash is being compared; 0 is the newest */
    int64_t verified_revision; /* the newest compaction whose hashes were the same everywhere */
    bool was_repaired;         /* The database was replaced, so a CORRUPT alarm may be outdated. */
    bool matches_majority;     /* This member has matched the majority during the current alarm. */
    mono_ns compared_at;       /* the last comparison during an alarm; otherwise the last tick */
};

static void on_own_hash(struct server_request *request);

static void request_own_hash(struct checker *checker, enum check step, int64_t revision)
{
    struct server *server = checker->server;
    ASSERT(checker->step == CHECK_NONE); /* one request, one arena */
    Etcdserverpb__HashKVRequest *message =
        pb_new(&checker->arena, &etcdserverpb__hash_kvrequest__descriptor);
    message->revision = revision;
    checker->step = step;
    checker->request = (struct server_request){
        .kind = REQUEST_HASH_KV,
        .is_serializable = step != CHECK_PERIODIC_SECOND,
        .message = message,
        .arena = &checker->arena,
        .done = on_own_hash,
    };
    server_submit_own(server, &checker->request);
}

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

/* Raises a CORRUPT alarm for member `id`. An ID of 0 means that the inconsistent member is unknown. */
static void raise_corrupt(struct server *server, member_id id)
{
    propose_corrupt(server, id, ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE);
}

/* ---- initial --------------------------------------------------------------------------------- */

static void check_initial(struct checker *checker)
{
    struct server *server = checker->server;
    const Etcdserverpb__HashKVResponse *own = &checker->own;
    bool differs = false;
    for (size_t i = 0; i < checker->peers->count; i++) {
        const struct peer_hash *peer = &checker->peers->of[i];
        if (!peer->has_hash || peer->hash == own->hash) {
            continue;
        }
        bool is_comparable = peer->compact_revision == own->compact_revision;
        differs |= is_comparable;
        LOG_WARN(&server->log,
                 is_comparable ? "found different hash values from remote peer"
                               : "found different compact revision values from remote peer",
                 log_hex("local-member-id", server->machine->member_id),
                 log_i64("local-member-revision", own->hash_revision),
                 log_i64("local-member-compact-revision", own->compact_revision),
                 log_u64("local-member-hash", own->hash), log_hex("remote-peer-id", peer->member),
                 log_i64("remote-peer-revision", peer->revision),
                 log_i64("remote-peer-compact-revision", peer->compact_revision),
                 log_u64("remote-peer-hash", peer->hash));
    }
    if (differs) {
        fatal("%llx found data inconsistency with peers; restore this member from a snapshot, or "
              "replace it",
              (unsigned long long)server->machine->member_id);
    }
    LOG_INFO(&server->log, "initial corruption checking passed; no corruption",
             log_hex("local-member-id", server->machine->member_id));
}

/* ---- periodic -------------------------------------------------------------------------------- */

/* Returns what is wrong with a follower's hash, or NULL. `own` is the leader's first hash, and `newest` its second. */
static const char *fault_of(const struct peer_hash *peer, const Etcdserverpb__HashKVResponse *own,
                            const Etcdserverpb__HashKVResponse *newest)
{
    if (peer->revision > newest->header->revision) {
        return "revision from follower must be less than or equal to leader's";
    }
    if (peer->compact_revision > newest->compact_revision) {
        return "compact revision from follower must be less than or equal to leader's";
    }
    if (peer->compact_revision == own->compact_revision && peer->hash != own->hash) {
        return "same compact revision then hashes must match";
    }
    return NULL;
}

static void check_periodic(struct checker *checker, const Etcdserverpb__HashKVResponse *second)
{
    struct server *server = checker->server;
    const Etcdserverpb__HashKVResponse *first = &checker->own;
    uint64_t checked = 0;
    bool is_alarmed = false;
    if (second->hash != first->hash && second->hash_revision == first->hash_revision &&
        second->compact_revision == first->compact_revision) {
        LOG_WARN(&server->log, "found hash mismatch", log_i64("revision-1", first->hash_revision),
                 log_i64("compact-revision-1", first->compact_revision),
                 log_u64("hash-1", first->hash), log_i64("revision-2", second->hash_revision),
                 log_i64("compact-revision-2", second->compact_revision),
                 log_u64("hash-2", second->hash));
        raise_corrupt(server, server->machine->member_id);
        is_alarmed = true;
    }
    for (size_t i = 0; i < checker->peers->count; i++) {
        const struct peer_hash *peer = &checker->peers->of[i];
        const char *fault = peer->has_hash ? fault_of(peer, first, second) : NULL;
        checked += peer->has_hash;
        if (fault == NULL) {
            continue;
        }
        LOG_WARN(&server->log, fault, log_i64("leader-revision", second->header->revision),
                 log_i64("leader-compact-revision", second->compact_revision),
                 log_u64("leader-hash", first->hash), log_i64("follower-revision", peer->revision),
                 log_i64("follower-compact-revision", peer->compact_revision),
                 log_u64("follower-hash", peer->hash), log_hex("follower-peer-id", peer->member));
        if (!is_alarmed) { /* Compatibility: one alarm per check. */
            raise_corrupt(server, peer->member);
            is_alarmed = true;
        }
    }
    LOG_INFO(&server->log, "finished peer corruption check",
             log_u64("number-of-peers-checked", checked));
}

/* ---- after a compaction ---------------------------------------------------------------------- */

/* The delay before a check is retried because another one is in progress. */
#define BUSY_NS (100 * NS_PER_MS)

/* Returns the number of members, including this one, that have `hash`. */
static size_t count_members_with(const struct checker *checker, uint32_t hash)
{
    size_t count = checker->own.hash == hash;
    for (size_t i = 0; i < checker->peers->count; i++) {
        const struct peer_hash *peer = &checker->peers->of[i];
        count += peer->has_hash && peer->hash == hash;
    }
    return count;
}

/* Raises an alarm for each member whose hash differs from the majority's, or for member 0 if there is no majority. */
static void raise_alarms_for_minority(struct checker *checker, size_t quorum)
{
    struct server *server = checker->server;
    bool has_majority = count_members_with(checker, checker->own.hash) >= quorum;
    for (size_t i = 0; i < checker->peers->count; i++) {
        has_majority |= count_members_with(checker, checker->peers->of[i].hash) >= quorum;
    }
    LOG_ERROR(&server->log,
              has_majority ? "Detected compaction hash mismatch"
                           : "Detected compaction hash mismatch but cannot identify the corrupted "
                             "members, so intentionally set the memberID as 0",
              log_hex("leader-id", server->machine->member_id),
              log_i64("leader-revision", checker->own.hash_revision),
              log_i64("leader-compact-revision", checker->own.compact_revision),
              log_u64("leader-hash", checker->own.hash));
    if (!has_majority) {
        raise_corrupt(server, 0);
        return;
    }
    if (count_members_with(checker, checker->own.hash) < quorum) {
        raise_corrupt(server, server->machine->member_id);
    }
    for (size_t i = 0; i < checker->peers->count; i++) {
        const struct peer_hash *peer = &checker->peers->of[i];
        if (peer->has_hash && count_members_with(checker, peer->hash) < quorum) {
            raise_corrupt(server, peer->member);
        }
    }
}

/* Compares the hashes of one compaction, and raises alarms if they differ. Returns false if they agree but a member
 * has supplied no comparable hash, so that an older compaction must be compared. */
static bool check_compacted(struct checker *checker)
{
    struct server *server = checker->server;
    struct peer_hashes *peers = checker->peers;
    size_t checked = 0;
    for (size_t i = 0; i < peers->count; i++) {
        struct peer_hash *peer = &peers->of[i];
        peer->has_hash &= peer->compact_revision == checker->own.compact_revision;
        checked += peer->has_hash;
    }
    if (count_members_with(checker, checker->own.hash) < checked + 1) {
        raise_alarms_for_minority(checker, quorum_size(peers->count + 1));
        return true;
    }
    if (checked == peers->count) {
        checker->verified_revision = checker->own.hash_revision;
        LOG_INFO(&server->log, "successfully checked hash on whole cluster",
                 log_u64("number-of-peers-checked", checked),
                 log_i64("revision", checker->own.hash_revision),
                 log_i64("compactRevision", checker->own.compact_revision));
        return true;
    }
    LOG_WARN(&server->log,
             "skipped revision in compaction hash check; was not able to check all peers",
             log_u64("number-of-peers-checked", checked), log_u64("number-of-peers", peers->count),
             log_i64("revision", checker->own.hash_revision),
             log_i64("compactRevision", checker->own.compact_revision));
    return false;
}

static void log_compacted(const struct checker *checker, size_t count)
{
    LOG_INFO(&checker->server->log, "finished compaction hash check",
             log_u64("number-of-hashes-checked", count));
}

/* ---- under an alarm -------------------------------------------------------------------------- */

static void disarm(struct checker *checker, member_id id)
{
    struct server *server = checker->server;
    LOG_INFO(&server->log, "disarming the CORRUPT alarm because this member's data was replaced",
             log_str("alarm", "CORRUPT"), log_hex("from", id));
    propose_corrupt(server, id, ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE);
}

/* Disarms the alarms of all members with this member's hash: a corrupt leader may have blamed a consistent member. */
static void disarm_matching_members(struct checker *checker)
{
    const struct server *server = checker->server;
    const struct alarms *alarms = server->machine->alarms;
    const struct peer_hashes *peers = checker->peers;
    for (size_t i = 0; i < alarms_count(alarms); i++) {
        struct alarm alarm = alarms_at(alarms, i);
        bool is_equal = alarm.member_id == server->machine->member_id;
        for (size_t j = 0; j < peers->count && !is_equal; j++) {
            const struct peer_hash *peer = &peers->of[j];
            is_equal = peer->member == alarm.member_id && peer->has_hash &&
                       peer->hash == checker->own.hash;
        }
        if (alarm.type == ALARM_CORRUPT && is_equal) {
            disarm(checker, alarm.member_id);
        }
    }
}

/* Returns true if more than half of the configured voters have `hash`. */
static bool is_hash_of_majority(const struct checker *checker, uint32_t hash)
{
    const struct machine *machine = checker->server->machine;
    const struct raft_id_set *voters = &machine->conf_state.voters;
    size_t count = checker->own.hash == hash && raft_id_set_has(voters, machine->member_id);
    for (size_t i = 0; i < checker->peers->count; i++) {
        const struct peer_hash *peer = &checker->peers->of[i];
        count += peer->has_hash && peer->hash == hash && raft_id_set_has(voters, peer->member);
    }
    return count >= quorum_size(voters->count);
}

static bool differs_from_a_peer(const struct checker *checker)
{
    for (size_t i = 0; i < checker->peers->count; i++) {
        const struct peer_hash *peer = &checker->peers->of[i];
        if (peer->has_hash && peer->hash != checker->own.hash) {
            return true;
        }
    }
    return false;
}

/* Compares the newest hashes during an alarm; writes are refused then, so consistent members soon reach the same
 * revision. A repaired member that matches the majority disarms the alarm. Any member that does not match it, and
 * differs from a peer, requests a state check. */
static void check_alarmed(struct checker *checker)
{
    struct peer_hashes *peers = checker->peers;
    for (size_t i = 0; i < peers->count; i++) {
        struct peer_hash *peer = &peers->of[i];
        peer->has_hash &= peer->revision == checker->own.hash_revision &&
                          peer->compact_revision == checker->own.compact_revision;
    }
    if (is_hash_of_majority(checker, checker->own.hash)) {
        checker->matches_majority = true;
        /* A learner among upstream members may not propose that. */
        if (checker->was_repaired && !releases_is_trial_learner(checker->server)) {
            disarm_matching_members(checker);
        }
    } else if (differs_from_a_peer(checker) && comparison_error(checker->server) == NULL) {
        checker->was_repaired = false;
        comparison_request_check(checker->server);
    }
}

static void check_replica(struct checker *checker)
{
    struct server *server = checker->server;
    struct peer_hashes *peers = checker->peers;
    for (size_t i = 0; i < peers->count; i++) {
        peers->of[i].has_hash &= peers->of[i].compact_revision == checker->own.compact_revision;
    }
    if (differs_from_a_peer(checker) && !is_hash_of_majority(checker, checker->own.hash) &&
        comparison_error(server) == NULL) {
        LOG_ERROR(&server->log,
                  "data inconsistency detected on this read replica; requesting a comparison with "
                  "the majority",
                  log_i64("revision", checker->own.hash_revision),
                  log_u64("hash", checker->own.hash));
        comparison_request_check(server);
    }
}

void checker_on_install(struct checker *checker)
{
    if (checker != NULL) {
        checker->was_repaired = true;
    }
}

/* Starts the check during a CORRUPT alarm. It is repeated until this member matches the majority, and after a repair
 * until the alarm is gone. */
static void tick(struct server *server)
{
    struct checker *checker = server->tasks->checker;
    if (checker->step != CHECK_NONE || server->is_stopping || server__runs_as_replica(server)) {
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
        request_own_hash(checker, CHECK_ALARMED, 0);
    }
}

/* ---- steps ----------------------------------------------------------------------------------- */

static void request_compaction_hashes(struct checker *checker);

/* Continues the current check when all other members have responded or failed. */
static void on_peer_hashes(void *ctx)
{
    struct checker *checker = ctx;
    enum check step = checker->step;
    checker->step = CHECK_NONE;
    if (step == CHECK_PERIODIC_FIRST) {
        request_own_hash(checker, CHECK_PERIODIC_SECOND, 0);
    } else if (step == CHECK_ALARMED) {
        check_alarmed(checker);
    } else if (step == CHECK_REPLICA) {
        check_replica(checker);
    } else if (step == CHECK_INITIAL) {
        check_initial(checker);
        checker->holds_clients = false;
        server__kick(checker->server);
    } else if (check_compacted(checker)) {
        log_compacted(checker, checker->age + 1);
    } else {
        checker->age++;
        request_compaction_hashes(checker);
    }
}

/* Fetches the others' hashes for the compaction at checker->age, or ends the check if no unverified one is left. A
 * single-member cluster only counts its hashes. */
static void request_compaction_hashes(struct checker *checker)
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
        log_compacted(checker, checker->age);
        return;
    }
    ASSERT(checker->step == CHECK_NONE);
    checker->step = CHECK_COMPACTED;
    checker->own.hash = stored->hash;
    checker->own.hash_revision = stored->hash_revision;
    checker->own.compact_revision = stored->compact_revision;
    peer_hashes_request(checker->peers, stored->hash_revision, on_peer_hashes, checker);
}

/* Handles this member's own hash: ends the periodic check after its second hash, and otherwise fetches the others'. */
static void on_own_hash(struct server_request *request)
{
    struct checker *checker = CONTAINER_OF(request, struct checker, request);
    struct server *server = checker->server;
    void *decoded = NULL;
    if (server->is_stopping) {
        return;
    }
    if (request->status != STATUS_OK ||
        pb_decode(&checker->arena, &etcdserverpb__hash_kvresponse__descriptor, request->reply,
                  &decoded, NULL) != ERR_OK) {
        LOG_WARN(&server->log, "failed to check hash KV",
                 log_error(status_row(request->status)->text));
        checker->step = CHECK_NONE;
        checker->holds_clients = false;
    } else if (checker->step == CHECK_PERIODIC_SECOND) {
        check_periodic(checker, decoded);
        checker->step = CHECK_NONE;
    } else {
        checker->own = *(const Etcdserverpb__HashKVResponse *)decoded;
        arena_reset(&checker->arena);
        /* 0 selects the newest revision. For the revision of a compaction, peers might return an older, stored hash. */
        int64_t revision = checker->step == CHECK_ALARMED ? 0 : checker->own.hash_revision;
        peer_hashes_request(checker->peers, revision, on_peer_hashes, checker);
        return;
    }
    arena_reset(&checker->arena);
}

static void on_periodic_timer(struct timer *timer)
{
    struct checker *checker = CONTAINER_OF(timer, struct checker, periodic);
    struct server *server = checker->server;
    timer_start(server->loop, timer,
                loop_now(server->loop) + (uint64_t)server->config->corrupt_check_time_ns);
    if (server->is_leader && checker->step == CHECK_NONE) {
        request_own_hash(checker, CHECK_PERIODIC_FIRST, 0);
    } else if (server__runs_as_replica(server) && checker->step == CHECK_NONE &&
               !server_is_fenced(server)) {
        request_own_hash(checker, CHECK_REPLICA, 0);
    }
}

static void on_compacted_timer(struct timer *timer)
{
    struct checker *checker = CONTAINER_OF(timer, struct checker, compacted);
    struct server *server = checker->server;
    mono_ns now = loop_now(server->loop);
    if (server->is_leader && checker->step != CHECK_NONE) {
        timer_start(server->loop, timer, now + BUSY_NS);
        return;
    }
    timer_start(server->loop, timer, now + (uint64_t)server->config->compact_hash_check_time_ns);
    if (server->is_leader) {
        LOG_INFO(&server->log, "starting compact hash check",
                 log_hex("local-member-id", server->machine->member_id),
                 log_duration("timeout", config_request_timeout_ns(server->config)));
        checker->age = 0;
        request_compaction_hashes(checker);
    }
}

static void start(struct server *server)
{
    const struct config *config = server->config;
    struct checker *checker = BACKGROUND_NEW(server, struct checker);
    server->tasks->checker = checker;
    checker->server = server;
    checker->peers = peer_hashes_new(server);
    background_arena_init(server, &checker->arena);
    timer_init(&checker->periodic, on_periodic_timer);
    timer_init(&checker->compacted, on_compacted_timer);
    if (config->gates[CONFIG_GATE_INITIAL_CORRUPT_CHECK] && server->is_restarted) {
        LOG_INFO(&server->log, "starting initial corruption check",
                 log_hex("local-member-id", server->machine->member_id),
                 log_duration("timeout", config_request_timeout_ns(config)));
        checker->holds_clients = true;
        checker->is_initial_due = true;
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

static void turn(struct server *server)
{
    struct checker *checker = server->tasks->checker;
    if (checker->is_initial_due && checker->step == CHECK_NONE && !server->is_stopping &&
        member_status_may(server, MAY_VOTE)) {
        checker->is_initial_due = false;
        request_own_hash(checker, CHECK_INITIAL, 0);
    }
}

bool checker_holds_clients(const struct server *server)
{
    const struct checker *checker = server->tasks->checker;
    return checker != NULL && checker->holds_clients;
}

static void stop(struct server *server)
{
    struct checker *checker = server->tasks->checker;
    timer_stop(server->loop, &checker->periodic);
    timer_stop(server->loop, &checker->compacted);
    peer_hashes_cancel(checker->peers);
}

static void corruption_close(struct server *server)
{
    if (server->tasks->checker != NULL) {
        peer_hashes_free(&server->tasks->checker->peers);
    }
}

const struct background_task checker_task = {
    .start = start, .turn = turn, .tick = tick, .stop = stop, .close = corruption_close};
