/* This member was removed from the cluster: it stops, after a moment.
 *
 * With --join, a member that learns of its removal at its start may be an old disk image of a host that has since
 * replaced it. The cluster then lists a successor with this member's name and peer URL, and arrives here when it
 * dials that successor. This member then rejoins as after any rollback. A retired machine, whose successor runs
 * elsewhere, and a member that an operator has removed stay out and leave their data in place. */
#include "server/background/duties.h"

#include "codec/json/json.h"

#include <inttypes.h>

#define LIST_TIMEOUT_NS (2 * NS_PER_SEC)
#define DIAL_CHECK_NS (100 * NS_PER_MS)
#define LIST_LEN_MAX ((size_t)1 << 20)

struct leaving {
    struct server *server;
    bool is_on;
    bool needs_confirmation; /* Possibly no remaining voter knows that the removal is committed. */
    mono_ns leave_by;
    struct timer timer;
    struct peer_call *call; /* This asks for the member list. */
    size_t asked_count;
    member_id successor;
    mono_ns give_up_at; /* This member waits until then for a peer that dials the successor. */
};

/* The others may still need to hear that the removal is committed. Source: etcd's stopWithDelay. */
#define LEAVE_NS NS_PER_SEC
/* A follower only applies the entries that it has, and responds to their requests. */
#define FOLLOWER_LEAVE_NS (50 * NS_PER_MS)

static void announce_removal(struct server *server)
{
    LOG_WARN(&server->log, "server error",
             log_error("the member has been permanently removed from the cluster"));
    LOG_WARN(&server->log, "data-dir used by this member must be removed",
             log_str("data-dir", server->config->data_dir));
    if (server->options.on_removed != NULL) {
        server->options.on_removed(server->options.ctx);
    }
}

static bool is_successor(const struct server *server, const struct json *row, uint64_t *id_out)
{
    const struct url_list *own = &server->config->initial_advertise_peer_urls;
    const struct json *urls = json_get(row, "peerURLs");
    if (json_to_u64(json_get(row, "id"), id_out) != ERR_OK ||
        *id_out == server->machine->member_id || urls == NULL || urls->kind != JSON_ARRAY ||
        !slice_eq_str(json_string_or(json_get(row, "name"), SLICE_EMPTY), server->config->name)) {
        return false;
    }
    for (const struct json *url = urls->children.first; url != NULL; url = url->next) {
        for (size_t i = 0; i < own->count; i++) {
            if (slice_eq_str(json_string_or(url, SLICE_EMPTY), own->items[i].text)) {
                return true;
            }
        }
    }
    return false;
}

static void await_dial(struct server *server)
{
    struct leaving *leaving = server->duties->leaving;
    mono_ns now = loop_now(server->loop);
    if (peers_mistaken_for(server->peers) == leaving->successor) {
        struct errbuf evidence;
        errf(&evidence, ERR_OK, "member %" PRIx64 " has replaced this member at the same address",
             leaving->successor);
        (void)standing_report(server, EVIDENCE_LOST_ENTRIES, evidence.text);
    } else if (now < leaving->give_up_at) {
        timer_start(server->loop, &leaving->timer, now + DIAL_CHECK_NS);
    } else {
        LOG_WARN(&server->log,
                 "another machine has replaced this member, and the cluster connects to that "
                 "machine; exiting without changing the data directory",
                 log_hex("successor-member-id", leaving->successor));
        announce_removal(server);
    }
}

static void ask_next_member(struct server *server);

static void on_member_list(void *ctx, const struct peer_answer *answer)
{
    struct server *server = ctx;
    struct arena arena;
    struct json *list = NULL;
    uint64_t id = 0;
    bool has_successor = false;
    server->duties->leaving->call = NULL;
    arena_init(&arena);
    bool is_list = answer->status == 200 && answer->cluster_id == server->machine->cluster_id &&
                   json_parse(&arena, answer->body, &list, NULL) == ERR_OK &&
                   list->kind == JSON_ARRAY;
    for (const struct json *row = is_list ? list->children.first : NULL;
         row != NULL && !has_successor; row = row->next) {
        has_successor = is_successor(server, row, &id);
    }
    arena_fini(&arena);
    /* The list may be that of a recovered cluster's predecessor. */
    if (has_successor && !succession_is_unproven(server, id)) {
        /* The peers dial again when their streams to this host's previous process have timed out. */
        server->duties->leaving->successor = id;
        server->duties->leaving->give_up_at =
            loop_now(server->loop) + (mono_ns)server->config->raft_read_timeout_ns + LEAVE_NS;
        await_dial(server);
    } else if (is_list) {
        announce_removal(server);
    } else {
        LOG_WARN(&server->log,
                 "failed to get the member list from a peer, which is needed to check whether a "
                 "new member has replaced this one",
                 log_u64("status-code", answer->status), log_error(answer->why));
        ask_next_member(server);
    }
}

static void ask_next_member(struct server *server)
{
    static const struct peer_question question = {.method = "GET",
                                                  .path = "/members",
                                                  .timeout_ns = LIST_TIMEOUT_NS,
                                                  .answer_max = LIST_LEN_MAX};
    struct leaving *leaving = server->duties->leaving;
    if (leaving->asked_count >= server->connected.count) {
        announce_removal(server);
        return;
    }
    leaving->call = peers_ask(server->peers, server->connected.ids[leaving->asked_count++],
                              &question, on_member_list, server);
}

/* A leader that commits its own removal may be the only one to know. If the others crash now, they need its vote,
 * so it neither acknowledges the removal nor exits before one of them has applied it. */
static bool awaits_confirmation(const struct server *server)
{
    return server->duties->leaving->needs_confirmation && !succession_is_removal_confirmed(server);
}

static void on_leave(struct timer *timer)
{
    struct server *server = CONTAINER_OF(timer, struct leaving, timer)->server;
    if (!standing_may(server, MAY_RUN)) {
        return;
    }
    if (server->duties->leaving->successor != RAFT_NONE) {
        await_dial(server);
    } else if (server->config->join.count > 0 && server->config->join_replace &&
               !server->has_published) {
        ask_next_member(server);
    } else if (awaits_confirmation(server) ||
               (server__is_applying(server) &&
                loop_now(server->loop) < server->duties->leaving->leave_by)) {
        timer_start(server->loop, timer, loop_now(server->loop) + FOLLOWER_LEAVE_NS);
    } else {
        announce_removal(server);
    }
}

/* Acknowledges this member's removal, whether it has applied the entry or only heard of it from the others. */
static void confirm_own_removal(struct server *server)
{
    LIST_FOR_EACH (requests_in(server, REQUEST_PROPOSED), link) {
        struct server_request *request = CONTAINER_OF(link, struct server_request, link);
        if (request->kind == REQUEST_MEMBER_REMOVE &&
            request->changed_member == server->machine->member_id) {
            request->reply = server__members_reply(server, request);
            server__finish(server, request, STATUS_OK);
        }
    }
}

/* Nobody needs to hear from a follower, and until it stops, clients that repeat no call keep sending it requests. */
static void begin_leaving(struct server *server)
{
    struct leaving *leaving = server->duties->leaving;
    mono_ns now = loop_now(server->loop);
    bool follows = server->has_published && server->leader != RAFT_NONE &&
                   server->leader != server->machine->member_id;
    leaving->is_on = true;
    leaving->needs_confirmation =
        server->has_published && !follows &&
        member_set_is_removed(server->machine->members, server->machine->member_id);
    leaving->leave_by = now + LEAVE_NS;
    timer_start(server->loop, &leaving->timer, now + (follows ? FOLLOWER_LEAVE_NS : LEAVE_NS));
    if (awaits_confirmation(server)) {
        LOG_INFO(&server->log, "this member was removed; waiting for a remaining voter to apply "
                               "the removal before exiting");
    }
}

/* Refuses requests that wait for the others: they would wait in vain, and their clients do better to
 * ask another member. */
static void turn_late(struct server *server)
{
    struct leaving *leaving = server->duties->leaving;
    if (standing_state(server).phase != PHASE_REMOVED || server->is_stopping) {
        return;
    }
    if (!leaving->is_on) {
        begin_leaving(server);
    }
    if (!server__is_applying(server) && !awaits_confirmation(server)) {
        confirm_own_removal(server);
        refusals_sweep(server);
        server__interrupt(server, REQUEST_ON_REMOVAL, NULL);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------- */

static void open(struct server *server)
{
    server->duties->leaving = NEW(struct leaving);
    server->duties->leaving->server = server;
    timer_init(&server->duties->leaving->timer, on_leave);
}

static void stop(struct server *server)
{
    timer_stop(server->loop, &server->duties->leaving->timer);
    peer_call_cancel(&server->duties->leaving->call);
}

static void free_leaving(struct server *server)
{
    mem_free(server->duties->leaving);
    server->duties->leaving = NULL;
}

const struct duty leaving_duty = {
    .open = open, .turn_late = turn_late, .stop = stop, .free = free_leaving};
