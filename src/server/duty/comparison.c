/* A running comparison of what etcd.c's own members have applied.
 *
 * Each member keeps a digest of what entries wrote (storage/backend.h): members that are alike have the same
 * one at the same entry. With a heartbeat the leader names an entry, the answers bring the digests there, and
 * the next heartbeat has the verdict:
 *
 *   leader     heartbeat    index: the entry        reject, log_term, reject_hint: the last verdict
 *   follower   its answer   index, reject_hint, reject: the digest there, if it is known
 *                           log_term 1: this member is fenced off and wants the database
 *
 * The verdict is what all say that know their digest, or what more than half of the voters say. A member
 * that does not know its own, because another program has written its database, takes the verdict's over.
 * One that knows another differs, and is fenced off:
 *
 *   - it applies nothing more and answers no client, which may ask the others
 *   - it votes, because its log is sound, but does not lead
 *   - the leader sends its database, which takes the place of this member's
 *
 * The leader does not wait for read replicas. Each compares itself with a verdict when it reaches that entry.
 *
 * Without a verdict no member is fenced off: two of two that differ do not know who is right.
 *
 * Etcd leaves these fields of heartbeats empty and ignores them; its members are not even sent them. What
 * a disk changes behind our back is found by others: page checksums and --corrupt-check-time. */
#include "server/duty/duties.h"

#include "server/duty/replicas.h"
#include "storage/bolt.h"

#include <inttypes.h>

/* Entries whose digests are remembered: a question may come late. */
#define RECENT 4096
/* How long the leader waits for the answers to one comparison. */
#define ANSWER_NS (2 * NS_PER_SEC)
/* Pause before the database is sent again to a member that did not get the first one. */
#define HEAL_NS (2 * NS_PER_SEC)
/* A member that is fenced off for this long ends: committed entries gather in its memory
 * meanwhile. */
#define FENCED_MAX_NS (600 * NS_PER_SEC)

struct answer {
    raft_id id;
    struct backend_digest digest;
};

struct digests {
    struct server *server;
    uint64_t recent[RECENT]; /* the sum after entry i, at i % RECENT, for first <= i <= last */
    raft_index first;
    raft_index last;

    /* The entry that was asked for last, and this member's digest there. */
    raft_index asked;
    bool is_reached;
    struct backend_digest own;

    /* A read replica keeps the verdict about `asked` until it has applied that entry. */
    bool has_pending_verdict;
    uint64_t pending_verdict;

    /* The leader's. */
    raft_term term;
    bool is_open; /* answers are still coming */
    bool is_disputed;
    mono_ns asked_at;
    struct answer answers[RAFT_MEMBERS_MAX];
    size_t answer_count;
    raft_index judged; /* the last verdict's entry; 0: there is none */
    uint64_t verdict;
    raft_id healed; /* who got a database last */
    mono_ns healed_at;

    bool is_fenced;
    mono_ns fenced_at;
    raft_index fenced_index; /* applied then, with the entry under way */
    /* Another member's state, whose database has come; or NULL. */
    struct raft_snapshot *state;
    struct job read_job;
    bool is_read;
    bool is_placing;
    struct takeover takeover;
};

bool digests_is_fenced(const struct digests *digests)
{
    return digests->is_fenced;
}

bool digests_is_placing(const struct digests *digests)
{
    return digests->is_placing;
}

/* ---- this member's digests ------------------------------------------------------------------- */

void digests_applied(struct digests *digests)
{
    const struct machine *machine = digests->server->machine;
    raft_index index = machine->applied;
    ASSERT(index >= digests->last);
    /* After a start, or with another member's database, the database may contain later entries
     * already. Its digest is that of the last of them. */
    bool is_repeated = index < backend_consistent_index(machine->backend);
    if (index != digests->last + 1 || is_repeated) {
        digests->first = index + is_repeated;
    }
    digests->last = index;
    if (is_repeated) {
        return;
    }
    struct backend_digest digest = backend_digest(machine->backend);
    digests->recent[index % RECENT] = digest.sum;
    if (index == digests->asked) {
        digests->own = digest;
        digests->is_reached = true;
    }
}

static void set_question(struct digests *digests, raft_index index)
{
    raft_index last = digests->last;
    digests->is_open = false; /* of the time when this member led */
    digests->asked = index;
    digests->is_reached = index <= last && index >= digests->first && last - index < RECENT;
    if (digests->is_reached) {
        digests->own = backend_digest(digests->server->machine->backend);
        digests->own.sum = digests->recent[index % RECENT];
    }
}

/* ---- the verdict ----------------------------------------------------------------------------- */

void digests_fence(struct digests *digests)
{
    struct server *server = digests->server;
    if (digests->is_fenced) {
        return;
    }
    digests->is_fenced = true;
    digests->fenced_at = loop_now(server->loop);
    digests->fenced_index = server->machine->applied + server->machine->entry.is_on;
    raft_set_barred(node_raft(server->node), true);
    server__finish_all(server, REQUEST_PROPOSED, STATUS_TIMEOUT); /* they may still happen */
    server__refuse_waiting(server, STATUS_FENCED);
}

/* Compares the digest of this member at the entry `asked`, which it has applied, with the
 * verdict. */
static void judge(struct digests *digests, uint64_t verdict)
{
    const struct server *server = digests->server;
    struct backend *backend = server->machine->backend;
    ASSERT(digests->is_reached);
    uint64_t offset = verdict - digests->own.sum;
    if (digests->is_fenced || (digests->own.is_known && offset == 0)) {
        return;
    }
    if (digests->own.is_known) {
        LOG_ERROR(&server->log,
                  "data inconsistency detected: this member differs from the majority; rejecting "
                  "client requests until resynchronized from the leader",
                  log_hex("local-member-id", server->machine->member_id),
                  log_u64("index", digests->asked), log_hex("digest", digests->own.sum),
                  log_hex("digest-of-majority", verdict));
        digests_fence(digests);
    } else if (!backend_digest(backend).is_known) {
        backend_correct_digest(backend, offset);
        digests->first = digests->last + 1; /* they were counted from another start */
        digests->is_reached = false;
    }
}

/* How many of the voters say `sum`. */
static size_t count_of(const struct digests *digests, uint64_t sum)
{
    const struct server *server = digests->server;
    const struct raft_id_set *voters = &server->machine->conf_state.voters;
    size_t count = digests->own.is_known && digests->own.sum == sum &&
                   raft_id_set_has(voters, server->machine->member_id);
    for (size_t i = 0; i < digests->answer_count; i++) {
        const struct answer *answer = &digests->answers[i];
        count += answer->digest.is_known && answer->digest.sum == sum &&
                 raft_id_set_has(voters, answer->id);
    }
    return count;
}

/* False: those who know their digests differ, and none has a majority. */
static bool find_verdict(const struct digests *digests, uint64_t *out)
{
    size_t voters = digests->server->machine->conf_state.voters.count;
    bool is_known = digests->own.is_known;
    bool is_same = true;
    *out = digests->own.sum;
    for (size_t i = 0; i < digests->answer_count; i++) {
        const struct backend_digest *digest = &digests->answers[i].digest;
        if (digest->is_known && !is_known) {
            is_known = true;
            *out = digest->sum;
        }
        is_same = is_same && (!digest->is_known || digest->sum == *out);
    }
    if (is_same || count_of(digests, *out) > voters / 2) {
        return true;
    }
    for (size_t i = 0; i < digests->answer_count; i++) {
        if (count_of(digests, digests->answers[i].digest.sum) > voters / 2) {
            *out = digests->answers[i].digest.sum;
            return true;
        }
    }
    return false;
}

static void end_round(struct digests *digests)
{
    const struct server *server = digests->server;
    uint64_t verdict;
    ASSERT(digests->is_open);
    digests->is_open = false;
    if (find_verdict(digests, &verdict)) {
        digests->judged = digests->asked;
        digests->verdict = verdict;
        digests->is_disputed = false;
        judge(digests, verdict);
    } else if (!digests->is_disputed) {
        digests->is_disputed = true;
        LOG_ERROR(&server->log,
                  "data inconsistency detected, and no majority of members agrees; compare them "
                  "with \"etcdctl endpoint hashkv --cluster\" and replace a member",
                  log_u64("index", digests->asked));
    }
}

/* ---- the leader asks ------------------------------------------------------------------------- */

static bool is_ours(const struct server *server, raft_id id)
{
    struct peer_program program;
    return peers_program(server->peers, id, &program) && program.is_etcdc;
}

/* Have all answered who can? */
static bool is_complete(const struct digests *digests)
{
    const struct server *server = digests->server;
    size_t count = 0;
    for (size_t i = 0; i < server->connected.count; i++) {
        raft_id id = server->connected.ids[i];
        count += is_ours(server, id) && !server__is_replica(server, id) &&
                 server__reaches((void *)(uintptr_t)server, id);
    }
    return digests->answer_count >= count;
}

/* Called with each heartbeat: begins a new round, unless one is open or nothing has changed. */
static void begin_round(struct digests *digests)
{
    const struct server *server = digests->server;
    raft_term term = raft_current_term(node_raft(server->node));
    if (digests->term != term) {
        digests->term = term;
        digests->is_open = false;
        digests->is_disputed = false;
        digests->judged = 0;
    }
    if (!digests->is_open && !digests->is_fenced && digests->last > digests->judged) {
        set_question(digests, digests->last);
        digests->is_open = digests->is_reached;
        digests->answer_count = 0;
        digests->asked_at = loop_now(server->loop);
    }
}

static void tick(struct server *server)
{
    struct digests *digests = server->digests;
    mono_ns now = loop_now(server->loop);
    if (server->is_leader && digests->is_open && now - digests->asked_at >= ANSWER_NS) {
        end_round(digests);
    }
    if (digests->is_fenced && server->is_leader) {
        server__yield(server);
    }
    if (digests->is_fenced && now - digests->fenced_at >= FENCED_MAX_NS) {
        fatal("data inconsistency detected: this member differs from the majority, and no leader "
              "has sent its database; replace this member");
    }
}

/* ---- heartbeats ------------------------------------------------------------------------------ */

void digests_write(struct digests *digests, struct raft_message *message)
{
    if (!is_ours(digests->server, message->to)) {
        return;
    }
    if (message->type == RAFT_MSG_HEARTBEAT) {
        begin_round(digests);
        message->index = digests->is_open ? digests->asked : 0;
        message->reject = digests->judged != 0;
        message->log_term = digests->judged;
        message->reject_hint = digests->judged != 0 ? digests->verdict : 0;
        return;
    }
    message->index = digests->is_reached ? digests->asked : 0;
    message->reject = digests->is_reached && digests->own.is_known;
    message->reject_hint = digests->is_reached ? digests->own.sum : 0;
    message->log_term = digests->is_fenced && digests->state == NULL;
}

/* The leader's database, as for a member that lags behind the log. */
static void heal(struct digests *digests, raft_id id)
{
    struct server *server = digests->server;
    mono_ns now = loop_now(server->loop);
    if (digests->is_fenced || server__is_delivering(server, id) ||
        (digests->healed == id && now - digests->healed_at < HEAL_NS)) {
        return;
    }
    const struct raft_message message = {
        .type = RAFT_MSG_SNAP,
        .to = id,
        .from = server->machine->member_id,
        .term = raft_current_term(node_raft(server->node)),
    };
    if (replicas_withholds_message(server, &message)) {
        return;
    }
    digests->healed = id;
    digests->healed_at = now;
    LOG_WARN(&server->log, "sending the database to a member with inconsistent data",
             log_hex("remote-member-id", id));
    server__deliver(server, &message);
}

static void take_answer(struct digests *digests, const struct raft_message *message)
{
    if (message->log_term != 0) {
        heal(digests, message->from);
    }
    if (server__is_replica(digests->server, message->from)) {
        if (digests->is_open && is_complete(digests)) { /* the leader is the only voter */
            end_round(digests);
        }
        return;
    }
    if (!digests->is_open || message->index != digests->asked) {
        return;
    }
    struct answer *answer = NULL;
    for (size_t i = 0; i < digests->answer_count && answer == NULL; i++) {
        answer = digests->answers[i].id == message->from ? &digests->answers[i] : NULL;
    }
    if (answer == NULL && digests->answer_count < ARRAY_LEN(digests->answers)) {
        answer = &digests->answers[digests->answer_count++];
    }
    if (answer != NULL) {
        *answer = (struct answer){
            .id = message->from,
            .digest = {.sum = message->reject_hint, .is_known = message->reject},
        };
    }
    if (is_complete(digests)) {
        end_round(digests);
    }
}

static void follow_verdicts(struct digests *digests, const struct raft_message *heartbeat)
{
    if (!digests->has_pending_verdict && heartbeat->reject) {
        set_question(digests, heartbeat->log_term);
        digests->has_pending_verdict = true;
        digests->pending_verdict = heartbeat->reject_hint;
    }
    if (digests->has_pending_verdict && digests->last >= digests->asked) {
        digests->has_pending_verdict = false;
        if (digests->is_reached &&
            digests->asked != 0) { /* a snapshot may have skipped the entry */
            judge(digests, digests->pending_verdict);
        }
    }
}

void digests_read(struct digests *digests, struct raft_message *message)
{
    const struct server *server = digests->server;
    raft_term term = raft_current_term(node_raft(server->node));
    if (message->type == RAFT_MSG_HEARTBEAT_RESP && server->is_leader && message->term == term) {
        take_answer(digests, message);
    }
    bool is_from_leader = message->type == RAFT_MSG_HEARTBEAT && message->from == server->leader &&
                          message->term == term;
    if (is_from_leader && server__runs_as_replica(server)) {
        follow_verdicts(digests, message);
    } else if (is_from_leader) {
        if (message->reject && message->log_term == digests->asked && digests->is_reached) {
            judge(digests, message->reject_hint);
        }
        if (message->index != 0 && message->index != digests->asked) {
            set_question(digests, message->index);
        }
    }
    message->index = 0;
    message->log_term = 0;
    message->reject = false;
    message->reject_hint = 0;
}

/* ---- healing --------------------------------------------------------------------------------- */

static void drop_state(struct digests *digests)
{
    digests->is_read = false;
    digests->is_placing = false;
    takeover_drop(&digests->takeover);
    raft_snapshot_unref(&digests->state);
}

static void read_run(struct job *job)
{
    struct digests *digests = CONTAINER_OF(job, struct digests, read_job);
    takeover_read(&digests->takeover, digests->server);
}

static void read_done(struct job *job)
{
    struct digests *digests = CONTAINER_OF(job, struct digests, read_job);
    struct server *server = digests->server;
    ASSERT(server->working > 0);
    server->working--;
    digests->is_read = digests->takeover.err == ERR_OK;
    if (!digests->is_read) {
        LOG_WARN(&server->log, "the received database is unusable; requesting another one",
                 log_error(digests->takeover.why.text));
        drop_state(digests);
    }
    server__kick(server);
}

bool digests_take_state(struct digests *digests, struct raft_snapshot *snapshot)
{
    struct server *server = digests->server;
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    if (!digests->is_fenced || (digests->state == NULL && snapshot->index > raft.last_index)) {
        return false; /* this member lacks the log, too */
    }
    if (digests->state == NULL && snapshot->index >= server->machine->applied &&
        !server->is_stopping) {
        digests->state = raft_snapshot_ref(snapshot);
        takeover_begin(&digests->takeover, server, digests->state);
        digests->read_job = (struct job){.run = read_run, .done = read_done};
        server->working++;
        executor_submit(env_pool(server->options.env, POOL_HASH), &digests->read_job);
    }
    return true;
}

static bool has_same_configuration(const struct raft_conf_state *a, const struct raft_conf_state *b)
{
    return raft_id_set_eq(&a->voters, &b->voters) && raft_id_set_eq(&a->learners, &b->learners);
}

static void end_fence(struct digests *digests)
{
    struct server *server = digests->server;
    ASSERT(digests->is_fenced);
    digests->is_fenced = false;
    digests->asked = 0;
    digests->first = digests->last + 1;
    drop_state(digests);
    raft_set_barred(node_raft(server->node), false);
    server__kick(server);
    LOG_INFO(&server->log, "resynchronized the database from the leader",
             log_u64("index", server->machine->applied));
}

/* The log behind the state is to be on this member's disk, so that a restart finds both. */
static bool may_place(const struct digests *digests)
{
    const struct server *server = digests->server;
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    return digests->is_read && !server->machine->entry.is_on && !server__is_installing(server) &&
           raft.stable >= digests->state->index && raft.hard_state.commit >= digests->state->index;
}

/* Puts the database into its place in steps. */
static void place(struct digests *digests)
{
    struct server *server = digests->server;
    struct takeover *takeover = &digests->takeover;
    ASSERT(digests->is_fenced);
    ASSERT(digests->is_read);
    digests->is_placing = true;
    bool is_same =
        has_same_configuration(&server->machine->conf_state, &takeover->state.conf_state);
    enum err err = takeover_step(takeover, server);
    if (err == ERR_AGAIN) {
        return;
    }
    if (err != ERR_OK) {
        fatal("cannot resynchronize the database from the leader: %s; replace this member if the "
              "error persists",
              takeover->why.text);
    }
    if (!is_same) {
        fatal("the database was resynchronized from the leader and contains a different member "
              "list; restart this member to load it");
    }
    end_fence(digests);
}

static void turn(struct server *server)
{
    struct digests *digests = server->digests;
    const struct machine *machine = server->machine;
    if (digests->last != machine->applied) {
        digests_applied(digests); /* another member's state has come */
    }
    if (digests->is_fenced && digests->fenced_index < machine->applied && !machine->entry.is_on) {
        end_fence(
            digests); /* raft has taken another member's state over, and this one is as good */
    } else if (digests->is_placing || may_place(digests)) {
        place(digests);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void load(struct server *server)
{
    struct digests *digests = NEW(struct digests);
    digests->server = server;
    digests->first = 1;
    server->digests = digests;
}

static void free_digests(struct server *server)
{
    if (server->digests != NULL) {
        drop_state(server->digests);
        mem_free(server->digests);
        server->digests = NULL;
    }
}

const struct duty comparison_duty = {
    .load = load, .turn = turn, .tick = tick, .free = free_digests};
