/* Detects members that have applied the same entries and hold different keys. This file has the follower's side,
 * comparison_leader.c the leader's, and resync.c what happens to a member that differs.
 *
 *   1. Every heartbeat carries the leader's digest at one entry (digests.h). A follower whose own digest there is
 *      different or unknown requests a state check. The digest decides nothing else.
 *   2. The leader names an entry. All voters, and the learners that asked, report their state hashes there.
 *   3. The verdict is the hash that more than half of the configured voters have reported.
 *   4. A member with another hash is outvoted. It is fenced, and may replace its database with that of a leader
 *      whose hash is the verdict.
 *   5. A member with the leader's hash adopts the leader's digest, which ends its requests.
 *
 * If hashes differ and there is no verdict, all members report a dispute and no database is replaced. A voter that
 * starts later is counted then, unless it needs a Raft snapshot first: a copy of the leader's database is no second
 * witness for it.
 *
 * Two known digests that differ indicate different histories, as after voters were reverted to disk images. Raft
 * cannot see that if the terms repeat. Such a follower therefore holds its linearizable reads until the check
 * ends, and is fenced in a dispute. A restored database has no known digest, and serves in a dispute like upstream.
 *
 * Members of upstream etcd and of earlier releases take no part, and count as silent voters; see upstream_check.c. */
#include "server/background/comparison_priv.h"

#include "base/planted.h"
#include "datadir/state_file.h"
#include "server/background/divergence.h"
#include "server/background/duties.h"

/* A member that has not connected yet gets messages through the pipeline, and may run either program. */
static bool is_upstream(const struct server *server, raft_id id)
{
    struct peer_program program;
    return peers_program(server->peers, id, &program) && !program.is_etcdc;
}

static bool only_reports(const struct server *server)
{
    return server->config->inconsistency_action == CONFIG_INCONSISTENCY_REPORT;
}

/* ---- what this member concludes -------------------------------------------------------------- */

static void store_standing(struct comparison *comparison)
{
    const uint8_t bytes[] = {(uint8_t)comparison->standing, comparison->is_copy};
    if (!PLANTED(fence_not_stored)) {
        state_file_store(comparison->file, slice_of(bytes, sizeof(bytes)));
    }
}

void comparison__set_standing(struct comparison *comparison, enum standing standing)
{
    struct server *server = comparison->server;
    if (standing == comparison->standing) {
        return;
    }
    comparison->standing = standing;
    store_standing(comparison);
    metric_set(comparison->outvoted_metric, standing == STANDING_OUTVOTED);
    if (standing == STANDING_SOUND) {
        LOG_INFO(&server->log, "the data of this member is consistent again");
    } else if (standing == STANDING_DISSENTING) {
        LOG_ERROR(&server->log,
                  "data inconsistency detected: this member has applied different writes than the "
                  "leader, and keeps its data until a majority decides",
                  log_hex("local-member-id", server->machine->member_id),
                  log_str("on-inconsistency", server->config->on_inconsistency));
    } else {
        LOG_ERROR(&server->log,
                  "data inconsistency detected: this member differs from the majority",
                  log_hex("local-member-id", server->machine->member_id),
                  log_str("on-inconsistency", server->config->on_inconsistency));
    }
    resync_set_fenced(server, standing != STANDING_SOUND && !only_reports(server));
}

void comparison__set_confirmed(struct comparison *comparison)
{
    if (comparison->is_copy) {
        comparison->is_copy = false;
        store_standing(comparison);
    }
    comparison__set_standing(comparison, STANDING_SOUND);
}

void comparison_on_copy(struct server *server)
{
    server->duties->comparison->is_copy = !PLANTED(copy_votes);
    store_standing(server->duties->comparison);
}

static void export_disputed(const struct comparison *comparison)
{
    metric_set(comparison->disputed_metric,
               comparison->is_disputed ||
                   upstream_check_differing(comparison->server) != RAFT_NONE);
}

void comparison__set_disputed(struct comparison *comparison, bool is_disputed)
{
    if (is_disputed && !comparison->is_disputed) {
        LOG_ERROR(&comparison->server->log,
                  "data inconsistency detected, and no majority of members agrees; start all "
                  "voters, or compare them with \"etcdctl endpoint hashkv --cluster\" and replace "
                  "a member");
    }
    comparison->is_disputed = is_disputed && !PLANTED(dispute_hidden);
    export_disputed(comparison);
}

const char *comparison_error(const struct server *server)
{
    const struct comparison *comparison = server->duties->comparison;
    if (comparison->standing == STANDING_OUTVOTED) {
        return "data inconsistency detected: this member differs from the majority";
    }
    if (comparison->is_disputed || comparison->standing == STANDING_DISSENTING) {
        return "data inconsistency detected: members differ, and no majority agrees";
    }
    return NULL;
}

void comparison_request_check(struct server *server)
{
    server->duties->comparison->wants_check = true;
}

void comparison_on_install(struct server *server)
{
    struct comparison *comparison = server->duties->comparison;
    struct comparison_follower *follower = &comparison->follower;
    digests_forget(server->duties->digests);
    follower->relation = RELATION_PENDING;
    follower->has_sample = follower->takes_part = follower->is_in_majority = false;
    comparison->wants_check = comparison->is_copy;
    comparison__set_standing(comparison, STANDING_SOUND);
}

bool comparison_has_doubt(const struct server *server)
{
    const struct comparison *comparison = server->duties->comparison;
    return comparison_error(server) != NULL || comparison->follower.relation == RELATION_DIFFERENT;
}

/* ---- digests --------------------------------------------------------------------------------- */

static void begin_session(struct comparison *comparison)
{
    struct comparison_follower *follower = &comparison->follower;
    follower->session_began = loop_now(comparison->server->loop);
    follower->session_commit = server_commit_index(comparison->server);
    follower->has_heartbeat = follower->is_verified = follower->has_sample = false;
}

/* Voters that were reverted can reach the same term again. A new connection usually reveals that before their first
 * heartbeat does, which a leader that is the only voter need not send for a read. */
static void track_session(struct comparison *comparison, raft_id leader, raft_term term)
{
    struct comparison_follower *follower = &comparison->follower;
    mono_ns connected_at = 0;
    (void)peers_active_since(comparison->server->peers, leader, &connected_at);
    if (follower->term == term && follower->connected_at == connected_at) {
        return;
    }
    if (follower->term != term) {
        *follower = (struct comparison_follower){.term = term};
        comparison->wants_check |= comparison->standing != STANDING_SOUND || comparison->is_copy;
    }
    follower->connected_at = connected_at;
    begin_session(comparison);
}

static void set_relation(struct comparison *comparison, enum relation relation)
{
    struct comparison_follower *follower = &comparison->follower;
    bool needs_check = relation == RELATION_UNKNOWN || relation == RELATION_DIFFERENT;
    /* A check in progress ends in a judgement, or in a new digest that is compared again. */
    bool is_covered = follower->takes_part && !follower->has_rebased;
    if (relation != follower->relation && needs_check && !is_covered) {
        comparison->wants_check = true;
        follower->is_in_majority = false;
    }
    follower->relation = relation;
}

static void compare_sample(struct comparison *comparison)
{
    const struct digests *digests = comparison->server->duties->digests;
    struct comparison_follower *follower = &comparison->follower;
    uint64_t own = 0;
    if (!follower->has_sample || follower->sample_index > digests_last(digests)) {
        return;
    }
    follower->has_sample = false;
    if (digests_at(digests, follower->sample_index, &own)) {
        bool is_same = own == follower->sample_digest;
        set_relation(comparison, is_same ? RELATION_SAME : RELATION_DIFFERENT);
        follower->is_verified |= is_same && follower->sample_index >= follower->session_commit;
        if (!is_same && PLANTED(digest_decides)) {
            comparison__set_standing(comparison, STANDING_OUTVOTED);
        }
    }
}

/* A lagging member keeps one sample until it has applied that entry. */
static void take_sample(struct comparison *comparison, const struct notice *notice)
{
    struct comparison_follower *follower = &comparison->follower;
    bool is_known = (notice->flags & NOTICE_DIGEST_KNOWN) != 0 &&
                    backend_digest(comparison->server->machine->backend).is_known;
    if ((notice->flags & NOTICE_FENCED) != 0 || !is_known) {
        set_relation(comparison,
                     (notice->flags & NOTICE_FENCED) != 0 ? RELATION_PENDING : RELATION_UNKNOWN);
        follower->has_sample = false;
        follower->is_verified = true;
        return;
    }
    if (!follower->has_sample) {
        follower->has_sample = true;
        follower->sample_index = notice->sample_index;
        follower->sample_digest = notice->sample_digest;
    }
    compare_sample(comparison);
}

bool comparison_holds_reads(struct server *server)
{
    struct comparison *comparison = server->duties->comparison;
    const struct comparison_follower *follower = &comparison->follower;
    const struct raft *raft = node_raft(server->node);
    raft_id leader = raft_leader(raft);
    if (only_reports(server) || leader == server->machine->member_id || PLANTED(fork_serves)) {
        return false;
    }
    if (leader != RAFT_NONE) {
        track_session(comparison, leader, raft_current_term(raft));
    }
    compare_sample(comparison);
    if (follower->relation == RELATION_DIFFERENT && !follower->is_in_majority) {
        return true;
    }
    /* A leader that is slow to apply has no sample that is recent enough, and must not stop all reads. */
    return !follower->is_verified && !is_upstream(server, leader) &&
           loop_now(server->loop) - follower->session_began < server__election_ns(server);
}

/* ---- state checks ---------------------------------------------------------------------------- */

/* Returns true if this member is a voter, and the current check has no verdict. */
static bool lacks_vote(const struct server *server, const struct notice *notice)
{
    return notice->check_id != 0 && notice->verdict == 0 &&
           raft_id_set_has(&server->machine->conf_state.voters, server->machine->member_id);
}

static void join_check(struct comparison *comparison, const struct notice *notice)
{
    struct server *server = comparison->server;
    struct comparison_follower *follower = &comparison->follower;
    follower->check_id = notice->check_id;
    follower->has_rebased = false;
    /* A member that still waits for a judgement needs the new check, because the old one is gone. */
    bool is_unsettled = comparison->standing != STANDING_SOUND ||
                        follower->relation == RELATION_UNKNOWN ||
                        follower->relation == RELATION_DIFFERENT;
    follower->takes_part = notice->check_id != 0 && notice->check_index != 0 &&
                           !resync_pauses_apply(server) &&
                           (comparison->wants_check || is_unsettled || lacks_vote(server, notice));
    if (follower->takes_part) {
        comparison->wants_check = false;
        digests_hash_at(server->duties->digests, notice->check_index);
    }
}

static void judge(struct comparison *comparison, const struct notice *notice, uint64_t own)
{
    struct server *server = comparison->server;
    struct comparison_follower *follower = &comparison->follower;
    bool is_like_leader = own == notice->hash;
    if (is_like_leader && (notice->flags & NOTICE_DIGEST_KNOWN) != 0 && !follower->has_rebased) {
        digests_rebase(server->duties->digests, notice->digest);
        follower->has_rebased = true;
        follower->relation = RELATION_PENDING;
    }
    if (notice->verdict != 0) {
        follower->is_in_majority = own == notice->verdict && !comparison->wants_check;
        if (own == notice->verdict) {
            comparison__set_confirmed(comparison);
        } else {
            comparison__set_standing(comparison, STANDING_OUTVOTED);
        }
        if (own != notice->verdict && notice->hash == notice->verdict) {
            resync_permit(server);
        }
    } else if (is_like_leader && comparison->standing == STANDING_DISSENTING) {
        comparison__set_standing(comparison, STANDING_SOUND);
    } else if (!is_like_leader && notice->hash != 0 && (notice->flags & NOTICE_DISPUTED) != 0 &&
               follower->relation == RELATION_DIFFERENT && comparison->standing == STANDING_SOUND) {
        comparison__set_standing(comparison, STANDING_DISSENTING);
    }
}

static void on_notice(struct comparison *comparison, raft_id leader, const struct notice *notice)
{
    struct server *server = comparison->server;
    struct comparison_follower *follower = &comparison->follower;
    const struct state_hash *own = digests_state_hash(server->duties->digests);
    comparison__set_disputed(comparison, (notice->flags & NOTICE_DISPUTED) != 0);
    if (follower->incarnation != 0 && follower->incarnation != notice->incarnation) {
        begin_session(comparison);
    }
    follower->incarnation = notice->incarnation;
    follower->has_heartbeat = (notice->flags & NOTICE_PRESENT) != 0;
    if (!follower->has_heartbeat) {
        follower->is_verified = true;
        return;
    }
    if (notice->last_index < follower->session_commit) {
        divergence_suspect(server, leader);
    }
    take_sample(comparison, notice);
    if (notice->check_id != follower->check_id) {
        join_check(comparison, notice);
    }
    if (follower->takes_part && own->status == STATE_HASH_MISSED) {
        follower->takes_part = false;
        comparison->wants_check = true;
    }
    /* A snapshot or a promotion has come after the start of the check. */
    comparison->wants_check |= !follower->takes_part && lacks_vote(server, notice);
    if (follower->takes_part && own->status == STATE_HASH_DONE) {
        judge(comparison, notice, own->hash);
    }
}

static struct report report_of(const struct comparison *comparison)
{
    const struct comparison_follower *follower = &comparison->follower;
    const struct state_hash *own = digests_state_hash(comparison->server->duties->digests);
    bool is_paused = resync_pauses_apply(comparison->server);
    struct report report = {.flags = REPORT_PRESENT, .check_id = follower->check_id};
    if (follower->takes_part) {
        report.hash = own->hash;
        report.flags |= own->status != STATE_HASH_DONE ? REPORT_HASHING : 0;
    }
    report.flags |= follower->relation == RELATION_SAME ? REPORT_SAME_DIGEST : 0;
    report.flags |= comparison->wants_check && !is_paused ? REPORT_WANTS_CHECK : 0;
    report.flags |= resync_wants_database(comparison->server) ? REPORT_WANTS_DATABASE : 0;
    report.flags |= server_is_fenced(comparison->server) ? REPORT_FENCED : 0;
    report.flags |= comparison->is_copy ? REPORT_IS_COPY : 0;
    return report;
}

/* ---- heartbeats ------------------------------------------------------------------------------ */

/* `words` is a struct notice or a struct report of `size` bytes. */
static struct raft_payload *encode_words(const void *words, size_t size)
{
    uint8_t bytes[sizeof(struct notice)];
    size_t len = 0;
    ASSERT(size <= sizeof(bytes));
    for (size_t at = 0; at < size; at += 8) {
        uint64_t word;
        memcpy(&word, (const uint8_t *)words + at, 8);
        put_le64(bytes + at, word);
        len = word != 0 ? at + 8 : len;
    }
    return raft_payload_copy(slice_of(bytes, len));
}

static void decode_words(const struct raft_message *message, void *words, size_t size)
{
    bool is_there = message->entry_count > 0 && message->entries[0].index == 0;
    struct slice bytes = is_there ? raft_payload_slice(message->entries[0].payload) : SLICE_EMPTY;
    for (size_t at = 0; at < size; at += 8) {
        uint64_t word = at + 8 <= bytes.len ? get_le64(bytes.data + at) : 0;
        memcpy((uint8_t *)words + at, &word, 8);
    }
}

struct raft_payload *comparison_payload(struct server *server, const struct raft_message *message)
{
    struct comparison *comparison = server->duties->comparison;
    const struct raft *raft = node_raft(server->node);
    if (is_upstream(server, message->to) || message->term != raft_current_term(raft)) {
        return NULL;
    }
    if (message->type == RAFT_MSG_HEARTBEAT && raft_get_state(raft) == RAFT_LEADER) {
        struct notice notice = comparison__notice(comparison);
        return encode_words(&notice, sizeof(notice));
    }
    if (message->type == RAFT_MSG_HEARTBEAT_RESP && comparison->follower.has_heartbeat &&
        comparison->follower.term == message->term) {
        struct report report = report_of(comparison);
        return encode_words(&report, sizeof(report));
    }
    return NULL;
}

void comparison_read(struct server *server, struct raft_message *message)
{
    struct comparison *comparison = server->duties->comparison;
    const struct raft *raft = node_raft(server->node);
    bool is_heartbeat = message->type == RAFT_MSG_HEARTBEAT;
    bool is_leader = raft_get_state(raft) == RAFT_LEADER;
    raft_term term = raft_current_term(raft);
    bool is_from_leader = message->term > term || (message->term == term && !is_leader);
    if ((is_heartbeat || message->type == RAFT_MSG_APP) && is_from_leader) {
        track_session(comparison, message->from, message->term);
    }
    if (is_heartbeat && is_from_leader) {
        struct notice notice;
        decode_words(message, &notice, sizeof(notice));
        on_notice(comparison, message->from, &notice);
    }
    if (message->type == RAFT_MSG_HEARTBEAT_RESP && message->term == term && is_leader) {
        struct report report;
        decode_words(message, &report, sizeof(report));
        if ((report.flags & REPORT_PRESENT) != 0) {
            comparison__on_report(comparison, message->from, &report);
        }
    }
    if (is_heartbeat || message->type == RAFT_MSG_HEARTBEAT_RESP) {
        /* Earlier releases put digests into the four fields, which Raft would reject. */
        message->index = message->log_term = message->reject_hint = 0;
        message->reject = false;
        message->entries = NULL;
        message->entry_count = 0;
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

/* The only voter is the majority, and may have nobody to exchange heartbeats with. */
static void comparison_tick(struct server *server)
{
    const struct raft_conf_state *configuration = &server->machine->conf_state;
    export_disputed(server->duties->comparison);
    if (server->is_leader && configuration->voters.count == 1 &&
        raft_id_set_has(&configuration->voters, server->machine->member_id)) {
        comparison__set_disputed(server->duties->comparison, false);
        comparison__set_confirmed(server->duties->comparison);
    }
}

static void comparison_load(struct server *server)
{
    struct comparison *comparison = NEW(struct comparison);
    struct metrics *metrics = server->options.metrics;
    comparison->server = server;
    comparison->incarnation = env_random_u64(server->options.env) | 1;
    comparison->outvoted_metric =
        metrics_gauge(metrics, "etcdc_server_data_inconsistent",
                      "1 if this member's data differs from that of the majority of voters.", "");
    comparison->disputed_metric =
        metrics_gauge(metrics, "etcdc_server_data_disputed",
                      "1 if members have different data, and no majority of voters agrees.", "");
    comparison->checks_total = metrics_counter(
        metrics, "etcdc_server_data_checks_total",
        "Comparisons of the members' data hashes that this leader has started.", "");
    server->duties->comparison = comparison;
    struct buf stored = {0};
    comparison->file = server__open_state_file(server, SIDE_FILE_STANDING, &stored);
    if (stored.len >= 2 && stored.data[0] <= STANDING_OUTVOTED) {
        comparison->stored_standing = (enum standing)stored.data[0];
        comparison->is_copy = stored.data[1] != 0;
    }
    buf_fini(&stored);
}

/* --force-new-cluster makes this member's data the cluster's. */
static void comparison_start(struct server *server)
{
    struct comparison *comparison = server->duties->comparison;
    if (comparison->stored_standing == STANDING_SOUND) {
        return;
    }
    if (server->config->force_new_cluster) {
        store_standing(comparison);
    } else {
        comparison__set_standing(comparison, comparison->stored_standing);
    }
}

static void comparison_stop(struct server *server)
{
    state_file_stop(server->duties->comparison->file);
}

static bool comparison_is_stopped(struct server *server)
{
    return state_file_is_idle(server->duties->comparison->file);
}

static void comparison_free(struct server *server)
{
    if (server->duties->comparison != NULL) {
        state_file_close(&server->duties->comparison->file);
    }
    mem_free(server->duties->comparison);
    server->duties->comparison = NULL;
}

const struct duty comparison_duty = {.load = comparison_load,
                                     .start = comparison_start,
                                     .tick = comparison_tick,
                                     .stop = comparison_stop,
                                     .is_stopped = comparison_is_stopped,
                                     .free = comparison_free};
