/* Stops this member shortly after it has been removed from the cluster.
 *
 *   1. The member learns of its removal by applying the entry, or from a peer that reports it (leaving_on_report()).
 *   2. It applies its remaining entries. If it applied the removal without following a leader, it also waits until a
 *      remaining voter reports the removal, which shows that the commit is known elsewhere.
 *   3. It responds to the request that removed it, and fails the others.
 *   4. When the timer expires, it calls on_removed(), which stops it. */
#include "server/background/tasks.h"

#include "server/background/members/members.h"
#include "server/background/space/space.h"

struct leaving {
    struct server *server;
    bool has_begun;          /* begin_leaving() has run. */
    bool needs_confirmation; /* Possibly no remaining voter knows that the removal is committed. */
    /* A voter has reported the removal. If it runs etcd.c, the commit is on its disk. */
    bool is_confirmed;
    mono_ns leave_by; /* After this time, unapplied entries no longer delay the stop. */
    struct timer timer;
};

/* The delay before stopping, in which the others can learn that the removal is committed. Source: etcd's
 * stopWithDelay. */
#define LEAVE_NS NS_PER_SEC
/* The delay for a follower, which only has to apply its remaining entries and respond to their requests. */
#define FOLLOWER_LEAVE_NS (50 * NS_PER_MS)

static void log_and_stop(struct server *server)
{
    LOG_WARN(&server->log, "server error",
             log_error("the member has been permanently removed from the cluster"));
    LOG_WARN(&server->log, "data-dir used by this member must be removed",
             log_str("data-dir", server->config->data_dir));
    if (server->options.on_removed != NULL) {
        server->options.on_removed(server->options.ctx);
    }
}

void leaving_on_report(void *ctx, raft_id reporter)
{
    struct server *server = ctx;
    server->tasks->leaving->is_confirmed |=
        !raft_id_set_has(&server->machine->conf_state.learners, reporter);
    (void)member_status_report(server, EVIDENCE_REMOVAL, NULL);
}

/* Returns true while the member must neither acknowledge its removal nor exit. A leader that commits its own removal
 * may be the only one to know; if the others crashed now, they would need its vote. */
static bool awaits_confirmation(const struct server *server)
{
    return server->tasks->leaving->needs_confirmation && !server->tasks->leaving->is_confirmed;
}

static void on_leave_timer(struct timer *timer)
{
    struct server *server = CONTAINER_OF(timer, struct leaving, timer)->server;
    if (!member_status_may(server, MAY_RUN)) {
        return;
    }
    if (awaits_confirmation(server) ||
        (server__is_applying(server) &&
         loop_now(server->loop) < server->tasks->leaving->leave_by)) {
        timer_start(server->loop, timer, loop_now(server->loop) + FOLLOWER_LEAVE_NS);
    } else {
        log_and_stop(server);
    }
}

/* Responds with success to the pending requests to remove this member, whether it has applied the entry or only
 * heard of it from the others. */
static void finish_removal_requests(struct server *server)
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

/* Starts the timer for the stop. A follower stops sooner: no member depends on it, and clients that do not retry
 * keep sending it requests until then. */
static void begin_leaving(struct server *server)
{
    struct leaving *leaving = server->tasks->leaving;
    mono_ns now = loop_now(server->loop);
    bool is_follower = server->has_published && server->leader != RAFT_NONE &&
                       server->leader != server->machine->member_id;
    leaving->has_begun = true;
    leaving->needs_confirmation =
        server->has_published && !is_follower &&
        member_set_is_removed(server->machine->members, server->machine->member_id);
    leaving->leave_by = now + LEAVE_NS;
    timer_start(server->loop, &leaving->timer, now + (is_follower ? FOLLOWER_LEAVE_NS : LEAVE_NS));
    if (awaits_confirmation(server)) {
        LOG_INFO(&server->log, "this member was removed; waiting for a remaining voter to apply "
                               "the removal before exiting");
    }
}

/* After the removal, fails the requests that wait for other members. They cannot succeed, and their clients should
 * retry on another member. */
static void turn_late(struct server *server)
{
    struct leaving *leaving = server->tasks->leaving;
    if (member_status_may(server, MAY_CAMPAIGN) || server->is_stopping ||
        member_status_get(server).state.phase != PHASE_REMOVED) {
        return;
    }
    if (!leaving->has_begun) {
        begin_leaving(server);
    }
    if (!server__is_applying(server) && !awaits_confirmation(server)) {
        finish_removal_requests(server);
        refusals_sweep(server);
        server__interrupt(server, REQUEST_ON_REMOVAL, NULL);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------- */

static void open(struct server *server)
{
    server->tasks->leaving = BACKGROUND_NEW(server, struct leaving);
    server->tasks->leaving->server = server;
    timer_init(&server->tasks->leaving->timer, on_leave_timer);
}

static void stop(struct server *server)
{
    timer_stop(server->loop, &server->tasks->leaving->timer);
}

const struct background_task leaving_task = {.open = open, .turn_late = turn_late, .stop = stop};
