/* Fences a member whose data is inconsistent (comparison.c), and replaces its database with the leader's.
 *
 * A fenced member rejects client requests and ends its streams. It keeps replicating, applying and voting, so
 * fencing never reduces the failure tolerance. It campaigns only when the others elect nobody, which means that it
 * has the longest log, and then hands leadership over.
 *
 *   fenced -> waiting    resync_permit(): the leader's data is that of a counted majority. Applying pauses,
 *                        because the database that arrives must not be older than this one
 *   waiting -> reading   the database has arrived; the old one gets a second name (datadir/replaced_database.h)
 *   reading -> placing   this member's WAL has the entries of the new database
 *
 * Before placing begins, a leader change or a timeout returns the member to the first state. */
#include "server/background/duties.h"

#include "base/planted.h"
#include "datadir/replaced_database.h"

/* Committed entries accumulate in memory while applying pauses, so an attempt is abandoned after this long.
 * Each timeout doubles the limit, so that a large database on a slow link arrives in the end. */
#define ATTEMPT_MIN_NS (600 * NS_PER_SEC)
#define ATTEMPT_MAX_NS (16 * ATTEMPT_MIN_NS)
/* The pause after a failed attempt doubles from the first value up to the second. */
#define RETRY_MIN_NS NS_PER_SEC
#define RETRY_MAX_NS (300 * NS_PER_SEC)
/* A sound member that can win an election does so within two election timeouts. */
#define LEADERLESS_TIMEOUTS 3

enum resync_step { RESYNC_IDLE, RESYNC_WAITING, RESYNC_READING, RESYNC_READ, RESYNC_PLACING };

struct resync {
    struct server *server;
    bool is_fenced;
    bool is_halted;
    bool has_open_streams; /* The API has not been told of the fence yet. */
    void (*on_fence)(void *ctx);
    void *on_fence_ctx;

    enum resync_step step;
    raft_term term; /* The leader of this term has been asked for its database. */
    mono_ns began;
    mono_ns retry_at;
    uint64_t retry_ns;
    uint64_t attempt_ns;
    struct raft_snapshot *snapshot; /* It is held from READING on. */
    struct takeover takeover;
    struct job job;
};

/* ---- the fence ------------------------------------------------------------------------------- */

bool server_is_fenced(const struct server *server)
{
    return server->duties->resync->is_fenced || server->duties->resync->is_halted;
}

void server_on_fence(struct server *server, void (*fenced)(void *ctx), void *ctx)
{
    server->duties->resync->on_fence = fenced;
    server->duties->resync->on_fence_ctx = ctx;
}

static void update_candidacy(const struct resync *resync)
{
    const struct server *server = resync->server;
    struct raft *raft = node_raft(server->node);
    bool is_needed =
        raft_leaderless_ticks(raft) >= LEADERLESS_TIMEOUTS * server->config->election_ticks &&
        !PLANTED(fenced_never_leads);
    raft_set_barred(raft, resync->is_halted || (resync->is_fenced && !is_needed));
}

static void reject_clients(struct resync *resync)
{
    struct server *server = resync->server;
    server__finish_all(server, REQUEST_PROPOSED, STATUS_TIMEOUT); /* They may still be applied. */
    server__refuse_waiting(server, STATUS_FENCED);
    resync->has_open_streams = true;
    server__kick(server);
}

void resync_set_fenced(struct server *server, bool is_fenced)
{
    struct resync *resync = server->duties->resync;
    if (is_fenced && !server_is_fenced(server)) {
        reject_clients(resync);
    }
    resync->is_fenced = is_fenced;
    update_candidacy(resync);
}

void resync_halt(struct server *server)
{
    struct resync *resync = server->duties->resync;
    if (!server_is_fenced(server)) {
        reject_clients(resync);
    }
    resync->is_halted = true;
    update_candidacy(resync);
}

bool resync_pauses_apply(const struct server *server)
{
    return server->duties->resync->is_halted || server->duties->resync->step != RESYNC_IDLE;
}

/* ---- replacing the database ------------------------------------------------------------------ */

bool resync_wants_database(const struct server *server)
{
    return server->duties->resync->step == RESYNC_WAITING;
}

bool resync_is_placing(const struct server *server)
{
    return server->duties->resync->step == RESYNC_PLACING;
}

static void end_attempt(struct resync *resync)
{
    resync->step = RESYNC_IDLE;
    takeover_drop(&resync->takeover);
    raft_snapshot_unref(&resync->snapshot);
    server__kick(resync->server);
}

static void fail_attempt(struct resync *resync, const char *reason)
{
    struct server *server = resync->server;
    ASSERT(resync->step != RESYNC_READING);
    ASSERT(resync->step != RESYNC_PLACING);
    if (resync->is_fenced) {
        LOG_WARN(&server->log, "cannot resynchronize the database from the leader; will retry",
                 log_error(reason), log_duration("retry-in", (int64_t)resync->retry_ns));
        resync->retry_at = loop_now(server->loop) + resync->retry_ns;
        resync->retry_ns =
            resync->retry_ns < RETRY_MAX_NS / 2 ? 2 * resync->retry_ns : RETRY_MAX_NS;
    }
    if (resync->step != RESYNC_IDLE &&
        loop_now(server->loop) - resync->began >= resync->attempt_ns &&
        resync->attempt_ns < ATTEMPT_MAX_NS) {
        resync->attempt_ns *= 2;
    }
    takeover_abandon(&resync->takeover, server);
    end_attempt(resync);
}

/* The directory is listed on the event loop, which has no clients to delay. */
void resync_permit(struct server *server)
{
    struct resync *resync = server->duties->resync;
    struct errbuf why;
    if (server->config->inconsistency_action != CONFIG_INCONSISTENCY_RESYNC ||
        resync->step != RESYNC_IDLE || resync->is_halted || server->is_stopping ||
        loop_now(server->loop) < resync->retry_at) {
        return;
    }
    ASSERT(resync->is_fenced);
    if (replaced_database_check_room(server->options.env->disk, server->config, &why) != ERR_OK) {
        fail_attempt(resync, why.text);
        return;
    }
    resync->step = RESYNC_WAITING;
    resync->term = raft_current_term(node_raft(server->node));
    resync->began = loop_now(server->loop);
}

static void resync_read_run(struct job *job)
{
    struct resync *resync = CONTAINER_OF(job, struct resync, job);
    takeover_read(&resync->takeover, resync->server);
}

static void resync_read_done(struct job *job)
{
    struct resync *resync = CONTAINER_OF(job, struct resync, job);
    struct server *server = resync->server;
    ASSERT(server->working > 0);
    server->working--;
    takeover_end_read(&resync->takeover, server);
    resync->step = RESYNC_READ;
    if (resync->takeover.err != ERR_OK) {
        fail_attempt(resync, resync->takeover.why.text);
    }
    server__kick(server);
}

bool resync_take_snapshot(struct server *server, const struct raft_message *message)
{
    struct resync *resync = server->duties->resync;
    const struct raft_conf_state *own = &server->machine->conf_state;
    struct raft_snapshot *snapshot = message->snapshot;
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    if (resync->step != RESYNC_WAITING) {
        return resync->step != RESYNC_IDLE;
    }
    if (message->term != resync->term || snapshot->index > raft.last_index) {
        return false; /* Raft decides, because this member lacks the log, too. */
    }
    if (!raft_id_set_eq(&own->voters, &snapshot->conf_state.voters) ||
        !raft_id_set_eq(&own->learners, &snapshot->conf_state.learners)) {
        /* Raft learns of a membership change only when its entry is applied. */
        fail_attempt(resync, "the leader's database has a different member list");
    } else if (snapshot->index >= server->machine->applied + server->machine->entry.is_on &&
               !server->is_stopping && !server__is_installing(server)) {
        resync->snapshot = raft_snapshot_ref(snapshot);
        takeover_begin(&resync->takeover, server, snapshot);
        resync->step = RESYNC_READING;
        resync->job = (struct job){.run = resync_read_run, .done = resync_read_done};
        server->working++;
        executor_submit(env_pool(server->options.env, POOL_HASH), &resync->job);
    }
    return true;
}

/* The entries of the new database must be in this member's WAL, so that a restart finds both. */
static bool may_place(const struct resync *resync)
{
    const struct server *server = resync->server;
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    return !server->machine->entry.is_on && raft.stable >= resync->snapshot->index &&
           raft.hard_state.commit >= resync->snapshot->index;
}

static void place(struct resync *resync)
{
    struct server *server = resync->server;
    resync->step = RESYNC_PLACING;
    enum err err = takeover_step(&resync->takeover, server);
    if (err == ERR_AGAIN) {
        return;
    }
    if (err != ERR_OK) {
        fatal("cannot resynchronize the database from the leader: %s; replace this member if the "
              "error persists",
              resync->takeover.why.text);
    }
    end_attempt(resync);
    resync->retry_ns = RETRY_MIN_NS;
    resync->attempt_ns = ATTEMPT_MIN_NS;
    /* The earlier log may be of another history, and must not be replayed. */
    snapshotter_force(server->duties->snapshotter);
    LOG_INFO(&server->log, "resynchronized the database from the leader",
             log_u64("index", server->machine->applied));
}

/* Returns why the attempt has to end, or NULL. */
static const char *obstacle_of(const struct resync *resync)
{
    const struct server *server = resync->server;
    const struct raft *raft = node_raft(server->node);
    if (!resync->is_fenced || resync->is_halted || server->is_stopping) {
        return "the member no longer needs it";
    }
    if (raft_current_term(raft) != resync->term || raft_leader(raft) == RAFT_NONE) {
        return "the leader has changed";
    }
    return loop_now(server->loop) - resync->began >= resync->attempt_ns
               ? "the transfer has timed out"
               : NULL;
}

static void resync_turn(struct server *server)
{
    struct resync *resync = server->duties->resync;
    if (resync->has_open_streams && resync->on_fence != NULL) {
        resync->has_open_streams = false;
        resync->on_fence(resync->on_fence_ctx);
    }
    if (resync->step == RESYNC_IDLE || resync->step == RESYNC_READING) {
        return;
    }
    const char *obstacle = resync->step == RESYNC_PLACING ? NULL : obstacle_of(resync);
    if (obstacle != NULL) {
        fail_attempt(resync, obstacle);
    } else if (resync->step == RESYNC_PLACING ||
               (resync->step == RESYNC_READ && may_place(resync))) {
        place(resync);
    }
}

static void resync_tick(struct server *server)
{
    if (server_is_fenced(server)) {
        update_candidacy(server->duties->resync);
        server__yield(server);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void resync_load(struct server *server)
{
    struct resync *resync = NEW(struct resync);
    resync->server = server;
    resync->retry_ns = RETRY_MIN_NS;
    resync->attempt_ns = ATTEMPT_MIN_NS;
    server->duties->resync = resync;
}

static bool resync_is_stopped(struct server *server)
{
    return server->duties->resync->snapshot == NULL;
}

static void resync_free(struct server *server)
{
    ASSERT(server->duties->resync == NULL || server->duties->resync->snapshot == NULL);
    mem_free(server->duties->resync);
    server->duties->resync = NULL;
}

const struct duty resync_duty = {.load = resync_load,
                                 .turn = resync_turn,
                                 .tick = resync_tick,
                                 .is_stopped = resync_is_stopped,
                                 .free = resync_free};
