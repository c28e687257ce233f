/* Handles full disks across the cluster. While a quorum has space, a full disk affects only its own member.
 *
 * A member's level is SPACE_OK, SPACE_LOW (the disk is full, and the WAL writes to preallocated space) or SPACE_OUT
 * (only a last reserve for elections and alarms is left). The quorum's level is the best that a majority has.
 *
 *   - Each follower reports its level to the leader, which sends back the level of the quorum. Only the quorum's
 *     level rejects writes or raises NOSPACE. A member without a report counts as SPACE_OK.
 *   - A leader transfers leadership to a voter with a better level.
 *   - At SPACE_LOW, a member still stores entries. So when the quorum reaches SPACE_LOW, the member that filled up
 *     last still has most of its preallocated space for the alarm, deletes and compactions.
 *   - At SPACE_OUT, a member drops entries, which to Raft is a lost message. It still votes and responds to
 *     heartbeats. It uses its last reserve only if the quorum is at SPACE_OUT too, because reads need an entry of
 *     each new term. */

#include "server/background/tasks.h"

#include "server/background/members/members.h"
#include "server/background/snapshots/snapshots.h"
#include "server/background/space/space.h"
#include "server/member_status/comparison.h"

/* A new leader has the reports of all responsive members after this many heartbeats. */
#define REPORT_TICKS 2
/* The largest entry that may use the last reserve. Alarms and member attributes are smaller; larger writes that were
 * admitted before the disks filled up time out. */
#define RESERVE_ENTRY_BYTES_MAX 2048

/* The leader's record of a member that has reported a lack of space. */
struct full_member {
    raft_id id;
    enum space_level level;
    bool needs_snapshot; /* Raft waits for the outcome of a withheld snapshot. */
};

struct space_quorum {
    struct full_member reports[RAFT_MEMBERS_MAX]; /* on the leader, from this tenure */
    size_t report_count;
    /* What the leader's heartbeats say about space: the last one received or, on the leader, made. */
    struct space_notice notice;
    /* the leader's commit index as last heard; on the leader, at the last tick */
    raft_index leader_commit;
    bool lacks_for_snapshot; /* The leader's snapshot did not fit on this member's disk. */
    uint64_t admitted_bytes; /* passed to Raft in this loop iteration, and not yet to the WAL */
    uint64_t behind_ticks;   /* for how long this member has lagged for lack of space */
};

/* ---- levels ---------------------------------------------------------------------------------- */

static struct full_member *report_of(const struct server *server, raft_id id)
{
    struct space_quorum *state = server->tasks->space_quorum;
    for (size_t i = 0; i < state->report_count; i++) {
        if (state->reports[i].id == id) {
            return &state->reports[i];
        }
    }
    return NULL;
}

enum space_level space_of_member(const struct server *server, raft_id id)
{
    const struct space_notice *notice = &server->tasks->space_quorum->notice;
    if (id == server->machine->member_id) {
        return server_space_level(server);
    }
    for (size_t i = 0; !server->is_leader && i < ARRAY_LEN(notice->out); i++) {
        if (notice->out[i] == id && id != RAFT_NONE) {
            return SPACE_OUT;
        }
    }
    const struct full_member *report = report_of(server, id);
    return report == NULL ? SPACE_OK : report->level;
}

enum space_level space_of_quorum(const struct server *server)
{
    if (!server->is_leader) {
        return (enum space_level)server->tasks->space_quorum->notice.level;
    }
    const struct raft_id_set *voters = &server->machine->conf_state.voters;
    size_t counts[SPACE_OUT + 1] = {0};
    for (size_t i = 0; i < voters->count; i++) {
        counts[space_of_member(server, voters->ids[i])]++;
    }
    size_t tolerated = voters->count - quorum_size(voters->count);
    if (counts[SPACE_OUT] > tolerated) {
        return SPACE_OUT;
    }
    return counts[SPACE_LOW] + counts[SPACE_OUT] > tolerated ? SPACE_LOW : SPACE_OK;
}

/* Returns true if this member stores no entries, because it is out of space while the quorum is not. */
static bool drops_entries(const struct server *server)
{
    return server_space_level(server) == SPACE_OUT && space_of_quorum(server) != SPACE_OUT;
}

/* ---- messages -------------------------------------------------------------------------------- */

static struct space_notice notice_of_leader(const struct server *server)
{
    const struct space_quorum *state = server->tasks->space_quorum;
    struct space_notice notice = {.level = space_of_quorum(server)};
    size_t count = 0;
    for (size_t i = 0; i < state->report_count && count < ARRAY_LEN(notice.out); i++) {
        if (state->reports[i].level == SPACE_OUT) {
            notice.out[count++] = state->reports[i].id;
            notice.commit = server_commit_index(server);
        }
    }
    return notice;
}

void space_write(const struct server *server, struct peer_extensions *extensions)
{
    extensions->own_space = server_space_level(server);
    if (server->is_leader) {
        extensions->space = notice_of_leader(server);
    }
}

static void note_report(struct server *server, raft_id id, enum space_level level)
{
    struct space_quorum *state = server->tasks->space_quorum;
    struct full_member *report = report_of(server, id);
    if (report != NULL) {
        report->level = level;
    } else if (level != SPACE_OK && state->report_count < ARRAY_LEN(state->reports)) {
        state->reports[state->report_count++] = (struct full_member){.id = id, .level = level};
    }
}

/* Trims a MsgApp to the entries that fit; any prefix is a valid message. Returns false if none fits, because an
 * empty prefix would only make the leader resend immediately. */
static bool admit_entries(struct server *server, struct raft_message *message)
{
    if (drops_entries(server)) {
        return false;
    }
    if (message->entry_count == 0) {
        return true;
    }
    message->entry_count = wal_admit(node_wal(server->node), message->entries, message->entry_count,
                                     space_of_quorum(server) == SPACE_OUT,
                                     &server->tasks->space_quorum->admitted_bytes);
    return message->entry_count > 0;
}

bool space_admits(struct server *server, struct raft_message *message,
                  const struct peer_extensions *extensions)
{
    struct space_quorum *state = server->tasks->space_quorum;
    if (server->is_stopping || message->term < raft_current_term(node_raft(server->node))) {
        return true;
    }
    if (message->type == RAFT_MSG_APP) {
        state->leader_commit = message->commit;
        return admit_entries(server, message);
    }
    if (message->type == RAFT_MSG_HEARTBEAT) {
        state->notice = extensions->space;
        if (state->notice.commit != 0) {
            state->leader_commit = state->notice.commit;
        }
    } else if (message->type == RAFT_MSG_HEARTBEAT_RESP && server->is_leader) {
        note_report(server, message->from, (enum space_level)extensions->own_space);
    }
    return true;
}

bool space_withholds(struct server *server, const struct raft_message *message)
{
    struct full_member *report = report_of(server, message->to);
    if (message->type != RAFT_MSG_SNAP || report == NULL || report->level != SPACE_OUT) {
        return false;
    }
    report->needs_snapshot = true;
    return true;
}

/* ---- the leader ------------------------------------------------------------------------------ */

FALLIBLE space_reserve(void *ctx, const struct raft_entry *entry)
{
    struct server *server = ctx;
    bool uses_reserve = space_of_quorum(server) == SPACE_OUT;
    if (uses_reserve && raft_payload_slice(entry->payload).len > RESERVE_ENTRY_BYTES_MAX) {
        return ERR_NOSPACE;
    }
    if (drops_entries(server)) {
        return ERR_AGAIN; /* The entry waits for the next leader. */
    }
    uint64_t *admitted = &server->tasks->space_quorum->admitted_bytes;
    return wal_admit(node_wal(server->node), entry, 1, uses_reserve, admitted) == 1 ? ERR_OK
                                                                                    : ERR_AGAIN;
}

/* Makes Raft retry a withheld snapshot once its receiver has space, and drops the records of recovered and removed
 * members. */
static void prune_reports(struct server *server)
{
    struct space_quorum *state = server->tasks->space_quorum;
    for (size_t i = state->report_count; i-- > 0;) {
        struct full_member *report = &state->reports[i];
        if (report->needs_snapshot && report->level != SPACE_OUT) {
            report->needs_snapshot = false;
            raft_report_snapshot(node_raft(server->node), report->id, false);
        }
        if (report->level == SPACE_OK ||
            member_set_find(server->machine->members, report->id) == NULL) {
            *report = state->reports[--state->report_count];
        }
    }
}

/* Transfers leadership to a voter with more space. A transfer blocks writes until the successor has the whole Raft
 * log, so the successor must already have what was committed a tick ago. */
static void yield_if_fuller(struct server *server)
{
    const struct raft *raft = node_raft(server->node);
    enum space_level own = server_space_level(server);
    uint64_t report_ns = REPORT_TICKS * server->config->heartbeat_ms * NS_PER_MS;
    if (own == SPACE_OK || loop_now(server->loop) - server->leader_since < report_ns) {
        return;
    }
    raft_id successor = node_successor(server->node);
    for (size_t i = 0; i < raft_peer_count(raft); i++) {
        struct raft_peer_status peer;
        raft_peer(raft, i, &peer);
        if (peer.id == successor && space_of_member(server, successor) < own &&
            !comparison_is_member_fenced(server, successor) &&
            peer.match >= server->tasks->space_quorum->leader_commit) {
            server__yield(server);
        }
    }
}

/* ---- a member that is left behind ------------------------------------------------------------ */

void space_on_snapshot_too_large(void *ctx, const struct raft_message *message)
{
    struct server *server = ctx;
    if (message->from == server->leader) {
        server->tasks->space_quorum->lacks_for_snapshot = true;
        server->tasks->space_quorum->leader_commit = message->snapshot->index;
    }
}

bool space_lacks_for_snapshot(const struct server *server)
{
    return server->tasks->space_quorum->lacks_for_snapshot;
}

/* Becomes true after an election timeout. Before that, clients that fail over get refusals, and this member may
 * still free its own files. */
bool server_is_left_behind(const struct server *server)
{
    return server->tasks->space_quorum->behind_ticks > server->config->election_ticks;
}

/* Tracks for how long this member has lagged for lack of space. Only catching up ends the lag; with free space
 * alone, clients would still get stale data. */
static void track_lag(struct server *server)
{
    struct space_quorum *state = server->tasks->space_quorum;
    bool was_left_behind = server_is_left_behind(server);
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    if (raft.last_index >= state->leader_commit && !server__is_installing(server)) {
        state->behind_ticks = 0;
        state->lacks_for_snapshot = false;
    } else if (was_left_behind || state->lacks_for_snapshot ||
               server_space_level(server) == SPACE_OUT) {
        state->behind_ticks += !server__runs_as_replica(server);
    }
    if (server_is_left_behind(server) && !was_left_behind) {
        LOG_WARN(&server->log,
                 "the cluster continues without this member, because its disk is full",
                 log_str("remedy", "free space or enlarge the disk, and the member catches up; or "
                                   "replace the member"));
    } else if (was_left_behind && !server_is_left_behind(server)) {
        LOG_INFO(&server->log, "this member has caught up after its disk was full");
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void space_quorum_tick(struct server *server)
{
    struct space_quorum *state = server->tasks->space_quorum;
    if (server->is_leader) {
        prune_reports(server);
        yield_if_fuller(server);
        state->notice = notice_of_leader(server);
        state->leader_commit = server_commit_index(server);
    }
    track_lag(server);
}

static void space_quorum_turn_end(struct server *server)
{
    server->tasks->space_quorum->admitted_bytes = 0;
}

static void space_quorum_leader_changed(struct server *server)
{
    server->tasks->space_quorum->report_count = 0;
}

static void space_quorum_open(struct server *server)
{
    server->tasks->space_quorum = BACKGROUND_NEW(server, struct space_quorum);
}

static void space_quorum_start(struct server *server)
{
    wal_prepare(node_wal(server->node));
}

const struct background_task space_quorum_task = {.open = space_quorum_open,
                                                  .start = space_quorum_start,
                                                  .tick = space_quorum_tick,
                                                  .turn_end = space_quorum_turn_end,
                                                  .leader_changed = space_quorum_leader_changed};
