/* Keeps the members of an earlier restore with the same IDs away from a restored member that has no leader yet.
 *
 * Such a member has a longer log, so it would win the first election. It also knows that a member with this one's ID
 * has published itself, which this one cannot have done without a leader. So a peer that has run is asked for its
 * member list before any of its messages counts. After the first election, the term history keeps it out.
 *
 * Threads: loop thread only. */
#include "server/runtime/runtime.h"

#include "bootstrap/bootstrapped.h"
#include "datadir/wal_summary.h"

void server__on_earlier_restore(void *ctx)
{
    const struct server *server = ctx;
    if (server->runtime->is_restored) {
        fatal("member %llx has already been bootstrapped: a running member comes from an earlier "
              "restore with the same arguments, and would overwrite the restored data. Restore all "
              "members again with a new --initial-cluster-token. If only this member has lost its "
              "data, remove it from the cluster and add it as a new member",
              (unsigned long long)server->machine->member_id);
    }
}

/* Without an answer, the peer's next message starts another check. */
static void on_no_objection(void *ctx)
{
    struct runtime *runtime = ((struct server *)ctx)->runtime;
    if (founder_check_has_answer(runtime->peer_check)) {
        bool has_room = raft_id_set_add(&runtime->checked, runtime->asked);
        ASSERT(has_room);
    }
    runtime->asked = RAFT_NONE;
}

static void ask(struct server *server, raft_id id)
{
    struct runtime *runtime = server->runtime;
    const struct member *self =
        member_set_find(server->machine->members, server->machine->member_id);
    const struct member *peer = member_set_find(server->machine->members, id);
    struct member_set *pair = member_set_new(server->machine->cluster_id);
    const struct founder_check_options options = {
        .loop = server->loop,
        .disk = server->options.env->disk,
        .peers = server->peers,
        .config = server->config,
        .log = &server->log,
        .member_id = server->machine->member_id,
        .allowed = on_no_objection,
        .objected = server__on_earlier_restore,
        .ctx = server,
    };
    if (self == NULL || peer == NULL || member_set_add(pair, self) != ERR_OK ||
        member_set_add(pair, peer) != ERR_OK) {
        member_set_free(&pair);
        return;
    }
    founder_check_free(&runtime->peer_check);
    runtime->asked = id;
    runtime->peer_check = founder_check_begin(&options, pair);
}

/* Returns true if the message shows that its sender has only the entries of the restore. */
static bool is_from_unused_member(const struct raft_message *message)
{
    if (message->type == RAFT_MSG_PRE_VOTE || message->type == RAFT_MSG_VOTE) {
        return message->log_term <= INITIAL_TERM;
    }
    return (message->type == RAFT_MSG_PRE_VOTE_RESP || message->type == RAFT_MSG_VOTE_RESP) &&
           !message->reject;
}

bool server__doubts_sender(struct server *server, const struct raft_message *message)
{
    const struct runtime *runtime = server->runtime;
    if (!runtime->is_restored || is_from_unused_member(message) ||
        raft_id_set_has(&runtime->checked, message->from)) {
        return false;
    }
    /* A member that was added after the restore has no known URL. If it leads, the others have formed a cluster. */
    if (member_set_find(server->machine->members, message->from) == NULL) {
        return false;
    }
    if (runtime->asked == RAFT_NONE && !server->is_stopping) {
        ask(server, message->from);
    }
    return true;
}
