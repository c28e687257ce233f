/* The leader's duties towards leases: to let them run out, to keep what is left of them in the
 * log, and to answer who renews them or asks for their time.
 *
 * When this member is the primary. Leading is not enough: an entry of its own term must have been
 * applied. Then every grant and revoke that any earlier leader acknowledged is applied here, too,
 * and no client hears that a lease is unknown which somebody was granted; and what an earlier
 * leader let run out is gone before this one gives leases their time again.
 *
 * When it is sure. A process that was stopped for a while may lead no more and not know it. When
 * the clock of ticks shows a gap of more than DOUBT_TICKS, it is in doubt until a read index that was
 * requested after the gap has confirmed that it leads (etcd issue 15247).
 *
 * A starved leader pauses again before each confirmation arrives, so it must work while in doubt. A
 * confirmation proves leadership at the time of its request, however late it is read. It therefore
 * releases the requests that had arrived by then, and the expiry of the leases that had ended by then.
 *
 * A deposed leader lacks the grants and revocations of its successor, and may have one at any moment without a sign of it
 * (election.c). So every response waits for a read index that was requested after the request arrived. Concurrent
 * requests share one.
 *
 * The turn that notices such a gap expires no lease that ended in it: a wait that the stop has broken
 * off returns without what lies in the sockets, and a renewal in there was sent in time.
 *
 * What it proposes, it proposes as the leader of this term (node_propose_leading): a revoke that
 * comes too late is dropped, never forwarded to a leader that has given the lease more time.
 *
 * A renewal touches neither log nor disk, with one exception: of a lease that has a checkpoint the
 * first renewal clears it, through the log, before it is answered (lease.h, LEASE_CLEAR). That is
 * one entry for each checkpoint, and leases that are renewed within LEASE_CHECKPOINT_S have none.
 *
 * Upstream etcd may renew a lease without clearing its checkpoint, and a restore loses the renewals after its snapshot.
 * If either may have happened, a new leader clears all checkpoints before it becomes the primary. It does that through
 * the log, so that the rows stay equal to those of upstream members.
 *
 * A member that does not lead asks the leader (server/request/lease_forward.c). */
#include "server/background/tasks.h"

#include "base/failpoint.h"
#include "base/knob.h"
#include "base/planted.h"
#include "codec/proto/pb.h"
#include "codec/proto/pbwire.h"
#include "server/background/leases/leases.h"
#include "server/background/releases/releases.h"
#include "server/background/space/space.h"

/* Leases, and keys of theirs, that are let run out at a time. With a million others in memory each
 * costs 3 to 4 us to name, to propose and to take away: below a millisecond. */
#define WINDOW 256
/* While earlier revokes wait for the network or the disk, further slices follow at this pace per
 * lease or key. Expiry then takes up to half of the event loop, whatever the round trip is. */
#define PACE_NS (8 * NS_PER_US)
/* Leases and keys in flight at which expiry waits: the pace fills it in a round trip of 500 ms. */
#define IN_FLIGHT_MAX 65536
/* Compatibility: etcd's bound for the checkpoints of one entry. */
#define CHECKPOINTS_MAX 1000
/* Ticks that may be missed before this member doubts that it leads; etcd's number. */
#define DOUBT_TICKS 3
/* Leases that share a slot wait for each other's committed revocations. It is prime, to spread the IDs. */
#define REVOCATION_SLOTS 1021

struct lease_desk {
    struct server *server;
    struct timer timer;   /* wakes the loop for the next thing due */
    uint64_t term;        /* raft's term in which we are primary */
    uint64_t ticked;      /* time of the last tick */
    mono_ns paused_at;    /* the tick before the last gap */
    mono_ns resumed_at;   /* the tick after it */
    mono_ns led_at;       /* This member is known to have led at this time or later. */
    bool was_stopped;     /* noticed in this turn */
    uint64_t looked;      /* lessor_changes() when the waiting were last looked at */
    raft_index looked_at; /* the last applied entry then */
    bool was_ready;       /* is_ready() then */
    mono_ns paced_until;  /* no slice beyond WINDOW is proposed before this time */

    /* What this leader proposed before `marked_at` is dropped or applied once the proposal queue has released
     * `marked_count` proposals of its own, and the log is then applied up to `marked_index`. */
    mono_ns marked_at;
    uint64_t marked_count;
    raft_index marked_index; /* UINT64_MAX until the queue has released them */

    struct read_attempts doubt; /* whose response confirms that this member still leads */
    uint64_t round;             /* number of leadership confirmations started */
    mono_ns round_began;
    uint64_t confirmed_round;
    uint64_t wanted_round; /* The last one that a request waits for. */

    bool may_have_stale_checkpoints;
    uint64_t clearing_term; /* The last pass that clears them began in this term, */
    mono_ns clearing_at;    /* has last proposed at this time, */
    size_t clearing_part;   /* and continues with this part of the leases. */

    raft_index scanned; /* `revoked_at` covers the unapplied entries up to here */
    raft_index revoked_at[REVOCATION_SLOTS]; /* the last committed LeaseRevoke, by lease ID */
};

static bool is_ready(const struct lease_desk *desk)
{
    return lessor_is_primary(desk->server->machine->lessor);
}

static bool is_in_doubt(const struct lease_desk *desk)
{
    return desk->led_at < desk->resumed_at && !PLANTED(zombie_revoke);
}

/* Compatibility: no lease may expire within one and a half election timeouts. */
static int64_t ttl_min_s(const struct config *config)
{
    uint64_t ms = 3 * config->election_ticks / 2 * config->heartbeat_ms;
    return (int64_t)((ms + 999) / 1000);
}

/* ---- proposing ------------------------------------------------------------------------------- */

static void propose(struct lease_desk *desk, enum request_kind kind, const void *message)
{
    ASSERT(desk->server->is_leader);
    struct raft_payload *payload = server__encode_own(desk->server, kind, message);
    if (PLANTED(zombie_revoke)) {
        node_propose(desk->server->node, payload, false);
    } else {
        node_propose_leading(desk->server->node, payload, desk->term);
    }
    raft_payload_unref(&payload);
}

static void propose_checkpoints(struct lease_desk *desk, const struct lease_left *left,
                                size_t count)
{
    Etcdserverpb__LeaseCheckpoint *all = mem_array(count, sizeof(*all));
    Etcdserverpb__LeaseCheckpoint **each = mem_array(count, sizeof(*each));
    Etcdserverpb__LeaseCheckpointRequest request = ETCDSERVERPB__LEASE_CHECKPOINT_REQUEST__INIT;
    for (size_t i = 0; i < count; i++) {
        etcdserverpb__lease_checkpoint__init(&all[i]);
        all[i].id = left[i].id;
        all[i].remaining_ttl = left[i].left;
        each[i] = &all[i];
    }
    request.checkpoints = each;
    request.n_checkpoints = count;
    propose(desk, REQUEST_LEASE_CHECKPOINT, &request);
    mem_free(each);
    mem_free(all);
}

/* ---- stale checkpoints ----------------------------------------------------------------------- */

struct clearing {
    struct lease_desk *desk;
    struct lease_left resets[CHECKPOINTS_MAX];
    size_t count;
    size_t visited;
};

static void propose_resets(struct clearing *clearing)
{
    if (clearing->count > 0) {
        propose_checkpoints(clearing->desk, clearing->resets, clearing->count);
        clearing->count = 0;
    }
}

static void add_reset(void *ctx, lease_id id, uint64_t)
{
    struct clearing *clearing = ctx;
    struct lease_info info;
    clearing->visited++;
    if (lessor_get(clearing->desk->server->machine->lessor, id, &info) && info.left > 0) {
        clearing->resets[clearing->count++] = (struct lease_left){.id = id};
    }
    if (clearing->count == CHECKPOINTS_MAX) {
        propose_resets(clearing);
    }
}

/* Proposes one slice of the resets. The pass is repeated, because Raft can drop a proposal. */
static void clear_checkpoints(struct lease_desk *desk)
{
    struct server *server = desk->server;
    mono_ns now = loop_now(server->loop);
    if (desk->clearing_term != desk->term ||
        (desk->clearing_part == LEASE_PARTS &&
         now - desk->clearing_at >= LEASE_RETRY_S * NS_PER_SEC)) {
        desk->clearing_term = desk->term;
        desk->clearing_part = 0;
    }
    if (desk->clearing_part == LEASE_PARTS) {
        return;
    }
    struct clearing clearing = {.desk = desk};
    while (desk->clearing_part < LEASE_PARTS && clearing.visited < CHECKPOINTS_MAX) {
        lessor_each(server->machine->lessor, desk->clearing_part++, add_reset, &clearing);
    }
    propose_resets(&clearing);
    desk->clearing_at = now;
    server__kick(server);
}

/* Upstream etcd and restores leave a database without a digest. The suspicion lasts until no checkpoint is left,
 * also in the WAL. */
static void suspect_checkpoints(struct lease_desk *desk)
{
    const struct machine *machine = desk->server->machine;
    desk->may_have_stale_checkpoints =
        (lessor_checkpointed(machine->lessor) > 0 || machine->applied < machine->replay_end) &&
        (desk->may_have_stale_checkpoints || !backend_digest(machine->backend).is_known ||
         dialects_follow_upstream(desk->server));
}

/* ---- leading --------------------------------------------------------------------------------- */

bool lease_desk_read_index(struct server *server, struct slice context)
{
    struct lease_desk *desk = server->tasks->leases;
    if (!read_attempts_match(&desk->doubt, context)) {
        return false;
    }
    ASSERT(desk->confirmed_round < desk->round);
    desk->doubt.count = 0;
    desk->confirmed_round = desk->round;
    desk->led_at = desk->round_began;
    desk->was_ready = false; /* makes the waiting requests run again */
    return true;
}

static void request_confirmation(struct lease_desk *desk)
{
    if (desk->doubt.count == 0) {
        desk->round++;
        desk->round_began = loop_now(desk->server->loop);
    }
    server__request_read_index(desk->server, &desk->doubt);
    server__kick(desk->server);
}

static void look_after_waiting(struct lease_desk *desk);

static void leader_changed(struct server *server)
{
    struct lease_desk *desk = server->tasks->leases;
    if (!server->is_leader) {
        lessor_demote(server->machine->lessor);
        desk->doubt.count = 0;
    }
    look_after_waiting(desk);
}

static void lead(struct lease_desk *desk)
{
    struct server *server = desk->server;
    uint64_t term = raft_current_term(node_raft(server->node));
    bool leads = server->is_leader && server->machine->applied_term == term;
    if (!leads || (lessor_is_primary(server->machine->lessor) && desk->term == term)) {
        return;
    }
    desk->term = term;
    desk->marked_index = 0;
    desk->led_at = loop_now(server->loop);
    desk->doubt.count = 0;
    lessor_demote(server->machine->lessor);
    if (desk->may_have_stale_checkpoints && lessor_checkpointed(server->machine->lessor) > 0) {
        clear_checkpoints(desk);
        return;
    }
    lessor_set_ttl_min(server->machine->lessor, ttl_min_s(server->config));
    lessor_promote(server->machine->lessor,
                   server->config->election_ticks * server->config->heartbeat_ms * NS_PER_MS);
}

static void wait_on(struct server *server, struct server_request *request)
{
    if (request->is_forwarded && !server->is_leader) {
        server__finish(server, request, STATUS_NOT_LEADER);
    } else {
        server__forward_lease(server, request);
    }
}

static void look_after_waiting(struct lease_desk *desk)
{
    LIST_FOR_EACH (requests_in(desk->server, REQUEST_AWAITS_LEASE), link) {
        wait_on(desk->server, CONTAINER_OF(link, struct server_request, link));
    }
}

static void tick(struct server *server)
{
    struct lease_desk *desk = server->tasks->leases;
    uint64_t now = loop_now(server->loop);
    uint64_t gap = DOUBT_TICKS * server->config->heartbeat_ms * NS_PER_MS;
    desk->was_stopped = now - desk->ticked > gap;
    if (desk->was_stopped) {
        desk->paused_at = desk->ticked;
        desk->resumed_at = now;
    }
    if (is_ready(desk)) {
        bool is_asked = desk->doubt.count > 0 && now - desk->doubt.sent_at < SERVER_READ_RETRY_NS;
        if ((is_in_doubt(desk) || desk->doubt.count > 0) && !is_asked) {
            request_confirmation(desk);
        }
    }
    desk->ticked = now;
    look_after_waiting(desk);
}

/* ---- expiry and checkpoints ------------------------------------------------------------------ */

/* Only the leader's gate matters: every member stores the checkpoints that it finds in the log, and
 * a leader without the gate still resets them at a renewal. */
static bool makes_checkpoints(const struct server *server)
{
    const struct config *config = server->config;
    return config->gates[CONFIG_GATE_LEASE_CHECKPOINT] ||
           (machine_is_alone(server->machine) &&
            !config->gates_set_off[CONFIG_GATE_LEASE_CHECKPOINT]);
}

/* Takes one slice of expired leases although WINDOW is full. Returns how many. */
static size_t expire_beyond_window(struct lease_desk *desk, lease_id ids[WINDOW])
{
    struct lessor *lessor = desk->server->machine->lessor;
    uint64_t work_max = lessor_ending_work(lessor) + WINDOW;
    size_t count = 0;
    while (lessor_expire(lessor, IN_FLIGHT_MAX, &ids[count], 1) == 1) {
        count++;
        if (count == WINDOW || lessor_ending_work(lessor) >= work_max ||
            !server__has_time(desk->server)) {
            break;
        }
    }
    return count;
}

/* Returns how many. */
static size_t let_run_out(struct lease_desk *desk)
{
    struct server *server = desk->server;
    struct lessor *lessor = server->machine->lessor;
    mono_ns now = loop_now(server->loop);
    uint64_t work_before = lessor_ending_work(lessor);
    lease_id ids[WINDOW];
    size_t count = lessor_expire(lessor, KNOB(expiry_window, WINDOW), ids, ARRAY_LEN(ids));
    /* If applying is the bottleneck, more revokes would only delay the writes of clients. */
    if (count == 0 && now >= desk->paced_until && !server__is_applying(server) &&
        !PLANTED(expiry_per_round_trip)) {
        count = expire_beyond_window(desk, ids);
    }
    if (count > 0) {
        desk->paced_until = now + (lessor_ending_work(lessor) - work_before) * PACE_NS;
    }
    for (size_t i = 0; i < count; i++) {
        Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
        request.id = ids[i];
        propose(desk, REQUEST_LEASE_REVOKE, &request);
    }
    return count;
}

static void keep_what_is_left(struct lease_desk *desk)
{
    struct lease_left left[CHECKPOINTS_MAX];
    struct lessor *lessor = desk->server->machine->lessor;
    size_t due = lessor_checkpoints(lessor, left, ARRAY_LEN(left));
    size_t count = 0;
    for (size_t i = 0; i < due && makes_checkpoints(desk->server); i++) {
        if (lessor_checkpoint_begin(lessor, left[i].id)) {
            left[count++] = left[i];
        }
    }
    if (count > 0) {
        propose_checkpoints(desk, left, count);
    }
}

/* Reports to the lessor which revokes are no longer in flight. Only those may be repeated. It does not wait for an empty
 * queue, which an overloaded leader never has. */
static void settle_revokes(struct lease_desk *desk)
{
    struct server *server = desk->server;
    if (lessor_ending(server->machine->lessor) == 0) {
        return;
    }
    struct node_stats stats = node_stats(server->node);
    if (server->machine->applied >= desk->marked_index) {
        lessor_set_settled(server->machine->lessor, desk->marked_at);
        desk->marked_at = loop_now(server->loop);
        desk->marked_count = stats.leading_added;
        desk->marked_index = UINT64_MAX;
    }
    if (desk->marked_index == UINT64_MAX && stats.leading_left >= desk->marked_count) {
        struct raft_status raft;
        raft_status(node_raft(server->node), &raft);
        desk->marked_index = raft.last_index;
    }
}

/* Leases that end after this time may not expire yet. */
static mono_ns expiry_horizon(const struct lease_desk *desk)
{
    if (desk->was_stopped && !PLANTED(zombie_revoke)) {
        return MIN(desk->led_at, desk->paused_at);
    }
    return is_in_doubt(desk) ? desk->led_at : UINT64_MAX;
}

/* After the turn's renewals, so that those that came in time count.
 *
 * One slice of what is due, and the timer for the next. What the window holds up goes on when
 * revokes have been applied, when the pace allows it, or when one that got lost is due again. */
static void turn_late(struct server *server)
{
    struct lease_desk *desk = server->tasks->leases;
    struct lessor *lessor = server->machine->lessor;
    uint64_t now = loop_now(server->loop);
    if (!is_ready(desk) || server->is_stopping) {
        timer_stop(server->loop, &desk->timer);
        return;
    }
    /* A confirmation counts only for requests that precede it, so it starts after all of this turn. */
    if (desk->wanted_round > desk->confirmed_round && desk->doubt.count == 0) {
        request_confirmation(desk);
    }
    mono_ns horizon = expiry_horizon(desk);
    bool is_held_up = false;
    if (lessor_due(lessor) <= MIN(now, horizon)) {
        lessor_set_horizon(lessor, horizon);
        lessor_step(lessor);
        is_held_up = let_run_out(desk) == 0 && lessor_ending(lessor) > 0;
        keep_what_is_left(desk);
    }
    settle_revokes(desk);
    uint64_t due = lessor_due(lessor);
    if (is_in_doubt(desk) && due > desk->led_at) {
        due = UINT64_MAX; /* The confirmation wakes the loop. */
    } else if (due <= now && is_held_up) {
        due = desk->paced_until > now ? desk->paced_until : now + LEASE_RETRY_S * NS_PER_SEC;
    }
    if (due == UINT64_MAX) {
        timer_stop(server->loop, &desk->timer);
    } else if (!timer_running(&desk->timer) || desk->timer.deadline != due) {
        timer_start(server->loop, &desk->timer, due);
    }
}

/* ---- answering ------------------------------------------------------------------------------- */

void lease_desk_complete_grant(struct server *server, struct server_request *request)
{
    const Etcdserverpb__LeaseGrantRequest *asked = request->message;
    int64_t ttl_min = ttl_min_s(server->config);
    if (asked->id != 0 && asked->ttl >= ttl_min) {
        return;
    }
    Etcdserverpb__LeaseGrantRequest *chosen = arena_dup(request->arena, asked, sizeof(*asked));
    chosen->ttl = asked->ttl < ttl_min ? ttl_min : asked->ttl;
    while (chosen->id == 0) {
        chosen->id = (int64_t)(id_generator_next(&server->ids) & INT64_MAX);
    }
    request->message = chosen;
}

/* Returns true while entries that were committed when the request arrived are not applied. Another member may
 * have applied them, and acknowledged a grant or a revocation. */
static bool is_behind(struct server *server, struct server_request *request)
{
    if (request->lease.committed == 0) {
        request->lease.committed = server_commit_index(server);
    }
    return server->machine->applied < request->lease.committed;
}

/* Returns true once a quorum has confirmed that this member led after the request arrived. */
static bool try_confirm(struct lease_desk *desk, struct server_request *request)
{
    if (request->lease.round == 0) {
        request->lease.round = desk->round + 1;
    }
    if (desk->confirmed_round >= request->lease.round ||
        raft_decides_alone(node_raft(desk->server->node))) {
        return true;
    }
    desk->wanted_round =
        desk->wanted_round > request->lease.round ? desk->wanted_round : request->lease.round;
    return false;
}

/* Responds that the lease does not exist, or returns false until that is certain. */
static bool try_deny(struct lease_desk *desk, struct server_request *request)
{
    if (is_behind(desk->server, request) || !try_confirm(desk, request)) {
        return false;
    }
    server__reply_no_lease(desk->server, request);
    return true;
}

/* All members write a revocation before the header, so only the first field is read. */
static void note_revocation(struct lease_desk *desk, const struct raft_entry *entry)
{
    enum { REVOKE_ID = 1 };
    struct pbwire_iter fields = pbwire_iter_init(raft_payload_slice(entry->payload));
    struct pbwire_field field;
    if (entry->type != RAFT_ENTRY_NORMAL || !pbwire_next(&fields, &field) ||
        field.number != request_type(REQUEST_LEASE_REVOKE)->field || field.type != PBWIRE_BYTES) {
        return;
    }
    for (fields = pbwire_iter_init(field.bytes); pbwire_next(&fields, &field);) {
        if (field.number == REVOKE_ID && field.type == PBWIRE_VARINT) {
            desk->revoked_at[field.value % REVOCATION_SLOTS] = entry->index;
        }
    }
}

/* Returns true if a committed entry that is not applied yet may revoke the lease. Other renewals must not wait
 * for a backlog of entries, or their leases would expire. Each entry is read at most once. */
static bool may_be_revoked(struct lease_desk *desk, raft_index committed, lease_id id)
{
    raft_index applied = desk->server->machine->applied;
    desk->scanned = desk->scanned > applied ? desk->scanned : applied;
    for (; desk->scanned < committed; desk->scanned++) {
        const struct raft_entry *entry = NULL;
        if (raft_entry_at(node_raft(desk->server->node), desk->scanned + 1, &entry) != ERR_OK) {
            return true;
        }
        note_revocation(desk, entry);
    }
    return desk->revoked_at[(uint64_t)id % REVOCATION_SLOTS] > applied;
}

/* False: it waits on. */
static bool try_renew(struct lease_desk *desk, struct server_request *request)
{
    struct server *server = desk->server;
    const Etcdserverpb__LeaseKeepAliveRequest *message = request->message;
    int64_t ttl = 0;
    FAILPOINT(beforeCheckpointInLeaseRenew);
    switch (lessor_renew(server->machine->lessor, message->id, &ttl)) {
    case LEASE_UNKNOWN:
        return try_deny(desk, request);
    case LEASE_RENEWED:
        if (is_behind(server, request) &&
            may_be_revoked(desk, request->lease.committed, message->id)) {
            return false;
        }
        if (!PLANTED(renewal_unconfirmed) && !try_confirm(desk, request)) {
            return false;
        }
        lessor_count_renewal(server->machine->lessor);
        server__reply_renewed(server, request, ttl);
        return true;
    case LEASE_CLEAR:
        propose_checkpoints(desk, &(struct lease_left){.id = message->id}, 1);
        return false;
    case LEASE_CLEARING:
    case LEASE_ENDING:
        return false;
    }
    UNREACHABLE();
}

static bool try_answer_time(struct lease_desk *desk, struct server_request *request)
{
    struct server *server = desk->server;
    const Etcdserverpb__LeaseTimeToLiveRequest *message = request->message;
    struct lease_info info;
    if (!lessor_get(server->machine->lessor, message->id, &info)) {
        return try_deny(desk, request);
    }
    if (is_behind(server, request) &&
        (message->keys || may_be_revoked(desk, request->lease.committed, message->id))) {
        return false;
    }
    if (!try_confirm(desk, request)) {
        return false;
    }
    if (message->keys) {
        server__lease_keys(server, request);
        return true;
    }
    struct buf fields = {0};
    reply_put_uint(&fields, 3, (uint64_t)lessor_remaining_s(server->machine->lessor, &info));
    reply_put_uint(&fields, 4, (uint64_t)info.ttl);
    server__reply_lease_time(server, request, buf_slice(&fields));
    buf_fini(&fields);
    return true;
}

static bool try_answer(struct lease_desk *desk, struct server_request *request)
{
    return is_ready(desk) &&
           (request->kind == REQUEST_LEASE_RENEW ? try_renew(desk, request)
                                                 : try_answer_time(desk, request));
}

void lease_desk_run(struct server *server, struct server_request *request)
{
    struct lease_desk *desk = server->tasks->leases;
    /* Compatibility: a renewal's header is taken before it is done, so that a lease revoked at
     * revision 3 is not said to live at 4. */
    request->lease.revision = mvcc_revision(server->machine->mvcc);
    if (!try_answer(desk, request)) {
        server__move(server, request, REQUEST_AWAITS_LEASE);
        wait_on(server, request);
    }
}

/* ---- turns ----------------------------------------------------------------------------------- */

static void turn_begin(struct server *server)
{
    uint64_t now = loop_now(server->loop);
    if (PLANTED(wall_clock_leases)) {
        /* In the simulator both clocks begin together, this much apart. */
        now = (uint64_t)env_now_wall(server->options.env) - 1599999999 * NS_PER_SEC;
    }
    lessor_advance(server->machine->lessor, now);
}

/* Goes on with requests that have waited for this member to be ready, for a revoke or for a
 * checkpoint. */
static void look_at_waiting(struct lease_desk *desk)
{
    uint64_t changes = lessor_changes(desk->server->machine->lessor);
    raft_index applied = desk->server->machine->applied;
    bool has_changed =
        changes != desk->looked || applied != desk->looked_at || is_ready(desk) != desk->was_ready;
    desk->looked = changes;
    desk->looked_at = applied;
    desk->was_ready = is_ready(desk);
    if (!has_changed) {
        return;
    }
    LIST_FOR_EACH (requests_in(desk->server, REQUEST_AWAITS_LEASE), link) {
        (void)try_answer(desk, CONTAINER_OF(link, struct server_request, link));
    }
}

static void turn(struct server *server)
{
    suspect_checkpoints(server->tasks->leases);
    lead(server->tasks->leases);
    if (!list_empty(requests_in(server, REQUEST_AWAITS_LEASE))) {
        look_at_waiting(server->tasks->leases);
    }
}

static void turn_end(struct server *server)
{
    server->tasks->leases->was_stopped = false;
}

/* ---- life cycle ------------------------------------------------------------------------------- */

static void woken(struct timer *)
{
    /* the turn does it */
}

static void load(struct server *server)
{
    struct lease_desk *desk = BACKGROUND_NEW(server, struct lease_desk);
    desk->server = server;
    desk->ticked = loop_now(server->loop);
    /* Unless it writes a key, etcd 3.4 leaves the digest in place, and shows only as a later term in the WAL. */
    raft_term last_term = 0;
    desk->may_have_stale_checkpoints =
        raft_entry_term(node_raft(server->node), server->machine->replay_end, &last_term) ==
            ERR_OK &&
        last_term > backend_term(server->machine->backend);
    timer_init(&desk->timer, woken);
    server->tasks->leases = desk;
}

static void stop(struct server *server)
{
    timer_stop(server->loop, &server->tasks->leases->timer);
}

static void leases_close(struct server *server)
{
    if (server->tasks->leases != NULL) {
        timer_stop(server->loop, &server->tasks->leases->timer);
    }
}

const struct background_task lease_task = {
    .load = load,
    .turn_begin = turn_begin,
    .turn = turn,
    .turn_late = turn_late,
    .turn_end = turn_end,
    .tick = tick,
    .leader_changed = leader_changed,
    .stop = stop,
    .close = leases_close,
};
