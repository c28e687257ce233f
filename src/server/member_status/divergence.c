/* A "suspect" is a leader whose history may differ from this member's (divergence.h). It is tracked for a limited time,
 * in which this member keeps requesting a read index from it:
 *
 *   Suspect because          Dropped messages                  A read index proves divergence if
 *   it contradicts the log   its vote requests, and all that   it is of the contradicted term, or below `commit`
 *                            it sends as that term's leader
 *   its log seems short      none                              it is below `commit` */
#include "server/member_status/divergence.h"

#include "base/planted.h"

#include <inttypes.h>

/* A contradicted leader gets no vote for this many election timeouts, in which the others can elect another. The
 * limit matters for a deposed leader, whose old entries can conflict without any fault. */
#define SUSPICION_TIMEOUTS 5
/* An impossible index, with which a diverged member signals its state to the leader. */
#define BEYOND_ANY_LOG ((raft_index)1 << 48)

/* A suspect leader. */
struct suspect {
    raft_id id;
    raft_term term;
    bool is_contradicted; /* Otherwise only its log seems too short. */
    raft_index commit;    /* this member's commit index before the first request */
    uint64_t context;     /* It identifies the read index requests to this leader. */
    mono_ns requested_at;
    mono_ns expires_at; /* when the suspicion expires */
};

struct divergence {
    struct suspect suspects[RAFT_MEMBERS_MAX];
    size_t count;
};

static struct suspect *find_suspect(const struct server *server, raft_id id)
{
    struct divergence *divergence = server->member_status->divergence;
    for (size_t i = 0; i < divergence->count; i++) {
        if (divergence->suspects[i].id == id) {
            return &divergence->suspects[i];
        }
    }
    return NULL;
}

void divergence_request_read_index(struct server *server, raft_id leader, uint64_t context)
{
    uint8_t bytes[8];
    put_be64(bytes, context);
    struct raft_entry entry = {.payload = raft_payload_copy(slice_of(bytes, sizeof(bytes)))};
    const struct raft_message request = {.type = RAFT_MSG_READ_INDEX,
                                         .from = server->machine->member_id,
                                         .to = leader,
                                         .entries = &entry,
                                         .entry_count = 1};
    peers_send(server->peers, &request, 1);
    raft_payload_unref(&entry.payload);
}

static void request_read_index(struct server *server, struct suspect *suspect)
{
    divergence_request_read_index(server, suspect->id, suspect->context);
    suspect->requested_at = loop_now(server->loop);
}

/* Records the leader as a suspect, and sends it the first read index request. */
static void challenge_leader(struct server *server, raft_id id, raft_term term,
                             bool is_contradicted)
{
    struct divergence *divergence = server->member_status->divergence;
    struct suspect *suspect = find_suspect(server, id);
    struct raft_status raft;
    if (suspect == NULL && divergence->count == ARRAY_LEN(divergence->suspects)) {
        return;
    }
    suspect = suspect != NULL ? suspect : &divergence->suspects[divergence->count++];
    raft_status(node_raft(server->node), &raft);
    *suspect = (struct suspect){
        .id = id,
        .term = term,
        .is_contradicted = is_contradicted,
        .commit = raft.hard_state.commit,
        .context = id_generator_next(&server->ids),
        .expires_at = loop_now(server->loop) + SUSPICION_TIMEOUTS * server__election_ns(server),
    };
    request_read_index(server, suspect);
}

/* Makes this member exit as diverged, and notifies an etcd.c leader. */
static void report_diverged(struct server *server, raft_id leader, raft_term term,
                            const char *detail)
{
    /* The notification is an acknowledgement of an impossible index. An etcd.c leader drops it and logs the cause,
     * but an upstream leader would count it. */
    if (member_status_report(server, EVIDENCE_CONTRADICTED, detail) &&
        peers_release(server->peers, leader).family == PEER_ETCDC) {
        const struct raft_message report = {.type = RAFT_MSG_APP_RESP,
                                            .from = server->machine->member_id,
                                            .to = leader,
                                            .term = term,
                                            .index = BEYOND_ANY_LOG};
        peers_send(server->peers, &report, 1);
    }
}

static void report_contradicted(struct server *server, raft_id leader, raft_term term)
{
    struct errbuf evidence;
    errf(&evidence, ERR_OK,
         "leader %" PRIx64 " of term %" PRIu64 " has committed different entries than this member",
         leader, term);
    report_diverged(server, leader, term, evidence.text);
}

void divergence_on_conflict(struct server *server, const struct raft_message *message)
{
    if (PLANTED(any_leader_is_right)) {
        report_contradicted(server, message->from, message->term);
        return;
    }
    LOG_WARN(&server->log,
             "a leader contradicts entries that this member has committed; ignoring it unless a "
             "majority confirms it",
             log_hex("leader-id", message->from), log_u64("term", message->term));
    challenge_leader(server, message->from, message->term, true);
}

void divergence_on_short_log(struct server *server, raft_id leader)
{
    if (find_suspect(server, leader) == NULL) {
        challenge_leader(server, leader, raft_current_term(node_raft(server->node)), false);
    }
}

bool divergence_rejects_read_index(struct server *server, raft_id leader, raft_index index,
                                   raft_index commit)
{
    struct errbuf evidence;
    if (index >= commit || PLANTED(fork_serves)) {
        return false;
    }
    errf(&evidence, ERR_OK,
         "leader %" PRIx64 " has committed entries up to %" PRIu64
         ", and this member up to %" PRIu64,
         leader, index, commit);
    /* Compatibility: an upstream leader that is the only voter responds before its first commit. */
    if (peers_release(server->peers, leader).family == PEER_ETCDC) {
        report_diverged(server, leader, raft_current_term(node_raft(server->node)), evidence.text);
    } else {
        LOG_WARN(&server->log, "ignored a read index that is older than this member's data",
                 log_error(evidence.text));
    }
    return true;
}

bool divergence_is_response(const struct raft_message *message, uint64_t context)
{
    if (message->type != RAFT_MSG_READ_INDEX_RESP || message->entry_count != 1) {
        return false;
    }
    struct slice bytes = raft_payload_slice(message->entries[0].payload);
    return bytes.len == 8 && get_be64(bytes.data) == context;
}

bool divergence_intercepts(struct server *server, const struct raft_message *message)
{
    struct suspect *suspect = find_suspect(server, message->from);
    if (suspect == NULL) {
        return false;
    }
    if (divergence_is_response(message, suspect->context)) {
        if (suspect->is_contradicted && message->term == suspect->term) {
            report_contradicted(server, suspect->id, suspect->term);
        } else {
            (void)divergence_rejects_read_index(server, suspect->id, message->index,
                                                suspect->commit);
        }
        return true;
    }
    if (message->type == RAFT_MSG_VOTE || message->type == RAFT_MSG_PRE_VOTE) {
        return suspect->is_contradicted;
    }
    /* Drop only what the suspect sends as a leader. Its responses still pass, so that this member can lead it. */
    bool is_leading = message->type == RAFT_MSG_APP || message->type == RAFT_MSG_HEARTBEAT ||
                      message->type == RAFT_MSG_SNAP || message->type == RAFT_MSG_TIMEOUT_NOW ||
                      message->type == RAFT_MSG_READ_INDEX_RESP;
    return suspect->is_contradicted && is_leading && message->term == suspect->term;
}

static void divergence_tick(struct server *server)
{
    struct divergence *divergence = server->member_status->divergence;
    mono_ns now = loop_now(server->loop);
    for (size_t i = divergence->count; i-- > 0;) {
        struct suspect *suspect = &divergence->suspects[i];
        if (now >= suspect->expires_at) {
            *suspect = divergence->suspects[--divergence->count];
        } else if (now - suspect->requested_at >= SERVER_READ_RETRY_NS) {
            request_read_index(server, suspect);
        }
    }
}

static void divergence_load(struct server *server)
{
    server->member_status->divergence = BACKGROUND_NEW(server, struct divergence);
}

const struct background_task divergence_task = {.load = divergence_load, .tick = divergence_tick};
