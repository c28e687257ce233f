/* A keep's timer fires when it is to be renewed, and then until a response comes or its deadline passes.
 *
 * A response names only its lease. At most one renewal of a lease is in flight, so that the response tells which
 * request the server has executed. It serves every keep of the lease that is older than that request.
 *
 * A server that denies one renewal ends the whole stream, and does not name the lease. The next stream therefore begins
 * with only the oldest unanswered renewal, the suspect. */
#include "client/keeper.h"

#include "base/mem.h"
#include "base/planted.h"
#include "client/client_priv.h"
#include "codec/proto/methods.h"
#include "codec/proto/pb.h"
#include "rpc.pb-c.h"

#define TTL_MAX_S ((int64_t)9000000000) /* what a server grants at most */
#define FIRST_RESPONSE_S 5
#define POLL_NS (250 * NS_PER_MS)
/* A lease is given up early by one part in so many, for clocks of different speed, plus the time to report it. */
#define MARGIN_PARTS 100
#define MARGIN_NS (30 * NS_PER_MS)

struct client_keep {
    struct client_keeper *keeper;
    struct list link;       /* keeper->keeps; on none once it has ended */
    struct map_node node;   /* keeper->ids, as long as it is on the list */
    uint64_t round;         /* the last response that it has seen, by the keeper's count */
    uint64_t first_renewal; /* the number of the first renewal that was sent after its start */
    int64_t lease;
    mono_ns deadline; /* the lease may be gone from then on */
    struct timer timer;
    struct client_recovery recovery;
    client_keep_fn *fn;
    void *ctx;
    uint64_t interruptions; /* the keeper's count at the last renewal */
    bool was_interrupted;
    bool was_renewed;
    bool has_ended;
};

/* A request in flight. */
struct renewal {
    struct list link;     /* keeper->renewals */
    struct map_node node; /* keeper->renewal_ids */
    int64_t lease;
    uint64_t number;
    mono_ns sent_at;
};

struct client_keeper {
    struct client *client;
    struct client_stream stream;
    struct timer timer; /* until the stream is opened again */
    struct list keeps;
    struct map ids;
    struct list renewals; /* oldest first */
    struct map renewal_ids;
    uint64_t renewal_count;
    uint64_t round;
    struct arena arena;
    struct buf out;
    Etcdserverpb__ResponseHeader *header; /* of the answer that is told of; NULL: none */
    mono_ns quiet_since;                  /* with renewals in flight */
    unsigned failures;                    /* of streams, since the last response */
    uint64_t interruptions;
    uint64_t term;    /* of the last response */
    int64_t revision; /* likewise */
    int64_t suspect;
    bool has_suspect;
    bool is_running; /* The stream is on a connection. */
};

static struct client_keep *keep_of(struct list *node)
{
    return CONTAINER_OF(node, struct client_keep, link);
}

/* Matches a keep of this lease that has not been visited in this round. */
static bool keep_eq(const struct map_node *node, const void *lease)
{
    const struct client_keep *keep = CONTAINER_OF_CONST(node, struct client_keep, node);
    return keep->lease == *(const int64_t *)lease && keep->round != keep->keeper->round;
}

/* Returns each keep of the lease once in a round, whatever the callbacks free. */
static struct client_keep *next_keep(struct client_keeper *keeper, int64_t lease)
{
    struct map_node *node = map_find(&keeper->ids, client__id_hash(lease), keep_eq, &lease);
    if (node == NULL) {
        return NULL;
    }
    struct client_keep *keep = CONTAINER_OF(node, struct client_keep, node);
    keep->round = keeper->round;
    return keep;
}

static void take_off(struct client_keep *keep)
{
    if (!keep->has_ended) {
        map_remove(&keep->keeper->ids, &keep->node);
    }
    list_del(&keep->link);
    timer_stop(keep->keeper->client->loop, &keep->timer);
    keep->has_ended = true;
}

static void end_keep(struct client_keep *keep, const char *error)
{
    take_off(keep);
    keep->fn(keep, 0, error, keep->ctx);
}

static uint64_t ttl_ns(int64_t ttl_s)
{
    return (uint64_t)(ttl_s > TTL_MAX_S ? TTL_MAX_S : ttl_s) * NS_PER_SEC;
}

/* ---- renewals in flight ------------------------------------------------------------------ */

static bool renewal_eq(const struct map_node *node, const void *lease)
{
    return CONTAINER_OF_CONST(node, struct renewal, node)->lease == *(const int64_t *)lease;
}

static struct renewal *renewal_find(const struct client_keeper *keeper, int64_t lease)
{
    struct map_node *node =
        map_find(&keeper->renewal_ids, client__id_hash(lease), renewal_eq, &lease);
    return node == NULL ? NULL : CONTAINER_OF(node, struct renewal, node);
}

static void renewal_free(struct client_keeper *keeper, struct renewal *renewal)
{
    map_remove(&keeper->renewal_ids, &renewal->node);
    list_del(&renewal->link);
    mem_free(renewal);
}

static void renewal_send(struct client_keeper *keeper, int64_t lease)
{
    if (!keeper->is_running || (keeper->has_suspect && lease != keeper->suspect) ||
        renewal_find(keeper, lease) != NULL) {
        return;
    }
    struct renewal *renewal = NEW(struct renewal);
    renewal->lease = lease;
    renewal->number = keeper->renewal_count++;
    renewal->sent_at = loop_now(keeper->client->loop);
    if (list_empty(&keeper->renewals)) {
        keeper->quiet_since = renewal->sent_at;
    }
    list_add_tail(&keeper->renewals, &renewal->link);
    map_insert(&keeper->renewal_ids, &renewal->node, client__id_hash(lease));
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    request.id = lease;
    buf_reset(&keeper->out);
    pb_encode(&request, &keeper->out);
    client_stream_send(&keeper->stream, buf_slice(&keeper->out));
}

static void renew_all(struct client_keeper *keeper)
{
    LIST_FOR_EACH (&keeper->keeps, node) {
        renewal_send(keeper, keep_of(node)->lease);
    }
}

/* ---- the stream -------------------------------------------------------------------------- */

static void close_stream(struct client_keeper *keeper)
{
    client_stream_cancel(&keeper->stream);
    timer_stop(keeper->client->loop, &keeper->timer);
    keeper->is_running = false;
    LIST_FOR_EACH (&keeper->renewals, node) {
        renewal_free(keeper, CONTAINER_OF(node, struct renewal, link));
    }
}

static void reopen_later(struct client_keeper *keeper)
{
    struct client *client = keeper->client;
    close_stream(keeper);
    timer_start(client->loop, &keeper->timer,
                loop_now(client->loop) + client_recovery_pause_ns(client, ++keeper->failures));
}

static void on_reopen(struct timer *timer)
{
    struct client_keeper *keeper = CONTAINER_OF(timer, struct client_keeper, timer);
    if (!list_empty(&keeper->keeps)) {
        client_stream_open(keeper->client, &keeper->stream);
    }
}

static void on_opened(struct client_stream *stream)
{
    struct client_keeper *keeper = CONTAINER_OF(stream, struct client_keeper, stream);
    keeper->is_running = true;
    keeper->interruptions++;
    keeper->round++;
    keeper->has_suspect = keeper->has_suspect && next_keep(keeper, keeper->suspect) != NULL;
    renew_all(keeper);
}

/* Applies a failure of the stream to each keep. The callbacks may start and free any. */
static void fail_keeps(struct client_keeper *keeper, enum client_failure failure, const char *error)
{
    keeper->round++;
    while (!list_empty(&keeper->keeps) && keep_of(keeper->keeps.next)->round != keeper->round) {
        struct client_keep *keep = keep_of(list_pop(&keeper->keeps));
        keep->round = keeper->round;
        list_add_tail(&keeper->keeps, &keep->link);
        if (!client_recovery_count_failure(&keep->recovery, failure, keep->was_renewed)) {
            end_keep(keep, error);
        }
    }
}

static void on_end(struct client_stream *stream, const struct client_result *result)
{
    struct client_keeper *keeper = CONTAINER_OF(stream, struct client_keeper, stream);
    if (result->failure != CLIENT_FAILURE_DEFINITE || list_empty(&keeper->renewals) ||
        client_error_status(result->error) != GRPC_PERMISSION_DENIED) {
        reopen_later(keeper);
        fail_keeps(keeper, result->failure, result->error);
        return;
    }
    int64_t oldest = CONTAINER_OF(keeper->renewals.next, struct renewal, link)->lease;
    keeper->suspect = oldest;
    keeper->has_suspect = keeper->renewal_ids.count > 1;
    /* Each round makes progress, and a pause for each denied lease could let the others expire. */
    close_stream(keeper);
    client_stream_open(keeper->client, &keeper->stream);
    if (keeper->has_suspect) {
        return;
    }
    keeper->round++;
    for (struct client_keep *keep = next_keep(keeper, oldest); keep != NULL;
         keep = next_keep(keeper, oldest)) {
        end_keep(keep, result->error);
    }
}

static void renewed(struct client_keep *keep, mono_ns sent_at, int64_t ttl_s)
{
    struct loop *loop = keep->keeper->client->loop;
    uint64_t ttl = ttl_ns(ttl_s);
    mono_ns from = PLANTED(lease_from_response) ? loop_now(loop) : sent_at;
    mono_ns deadline = from + ttl - ttl / MARGIN_PARTS - MARGIN_NS;
    if (deadline <= loop_now(loop)) {
        renewal_send(keep->keeper, keep->lease); /* The response is too old to prove anything. */
        return;
    }
    keep->deadline = deadline;
    keep->was_renewed = true;
    keep->was_interrupted = keep->interruptions != keep->keeper->interruptions;
    keep->interruptions = keep->keeper->interruptions;
    keep->recovery = (struct client_recovery){0};
    timer_start(loop, &keep->timer, from + ttl / 3);
    keep->fn(keep, ttl_s, "", keep->ctx);
}

static void on_answer(struct client_keeper *keeper, int64_t lease, int64_t ttl_s)
{
    struct renewal *found = renewal_find(keeper, lease);
    if (found == NULL) {
        return;
    }
    struct renewal renewal = *found;
    if (keeper->has_suspect) {
        keeper->has_suspect = false;
        renew_all(keeper);
    }
    renewal_free(keeper, found);
    keeper->round++;
    for (struct client_keep *keep = next_keep(keeper, lease); keep != NULL;
         keep = next_keep(keeper, lease)) {
        if (renewal.number < keep->first_renewal) {
            renewal_send(keeper, lease);
        } else if (ttl_s > 0) {
            renewed(keep, renewal.sent_at, ttl_s);
        } else {
            end_keep(keep, CLIENT_LEASE_NOT_FOUND);
        }
    }
}

/* A stream to a proxy outlives a restart of the cluster, so only the headers can show one. */
static void take_header(struct client_keeper *keeper, Etcdserverpb__ResponseHeader *header)
{
    keeper->header = header;
    if (header != NULL) {
        keeper->interruptions +=
            header->raft_term != keeper->term || header->revision < keeper->revision;
        keeper->term = header->raft_term;
        keeper->revision = header->revision;
    }
}

static void on_message(struct client_stream *stream, struct slice message)
{
    struct client_keeper *keeper = CONTAINER_OF(stream, struct client_keeper, stream);
    Etcdserverpb__LeaseKeepAliveResponse *answer = NULL;
    keeper->quiet_since = loop_now(keeper->client->loop);
    keeper->failures = 0;
    if (pb_decode_limits(&keeper->arena, &etcdserverpb__lease_keep_alive_response__descriptor,
                         message, PB_LIMITS_NONE, &answer, NULL) == ERR_OK) {
        take_header(keeper, answer->header);
        on_answer(keeper, answer->id, answer->ttl);
        keeper->header = NULL;
    } else {
        reopen_later(keeper);
        fail_keeps(
            keeper, CLIENT_FAILURE_DEFINITE,
            "rpc error: code = Internal desc = grpc: failed to unmarshal the received message");
    }
    arena_reset(&keeper->arena);
}

static const struct client_stream_handler stream_events = {
    .opened = on_opened, .message = on_message, .end = on_end};

/* ---- keeps ------------------------------------------------------------------------------- */

/* A renewal can hang at a member that passes the check for a stall, because it takes another path to the leader. So the
 * attempt also ends when its silence has lasted half as long as the lease has left. */
static bool is_attempt_over(const struct client_keep *keep, mono_ns now)
{
    const struct client_keeper *keeper = keep->keeper;
    uint64_t silence = now - keeper->quiet_since;
    return !list_empty(&keeper->renewals) &&
           (silence >= client_recovery_attempt_ns(keeper->failures) ||
            (keeper->client->count > 1 &&
             keeper->stream.at->stall.passed_at > keeper->quiet_since &&
             silence >= CLIENT_OVERDUE_NS && silence >= (keep->deadline - now) / 2));
}

static void on_due(struct timer *timer)
{
    struct client_keep *keep = CONTAINER_OF(timer, struct client_keep, timer);
    struct client_keeper *keeper = keep->keeper;
    mono_ns now = loop_now(keeper->client->loop);
    if (now >= keep->deadline) {
        end_keep(keep, CLIENT_LEASE_NOT_FOUND);
        return;
    }
    if (is_attempt_over(keep, now)) {
        reopen_later(keeper);
    }
    renewal_send(keeper, keep->lease);
    mono_ns next = now + POLL_NS;
    timer_start(keeper->client->loop, &keep->timer, next < keep->deadline ? next : keep->deadline);
}

struct client_keep *client_keep_start(struct client_keeper *keeper, int64_t lease, int64_t ttl_s,
                                      client_keep_fn *fn, void *ctx)
{
    struct client_keep *keep = NEW(struct client_keep);
    struct loop *loop = keeper->client->loop;
    keep->keeper = keeper;
    keep->round = keeper->round;
    keep->first_renewal = keeper->renewal_count;
    keep->lease = lease;
    keep->fn = fn;
    keep->ctx = ctx;
    keep->deadline = loop_now(loop) + ttl_ns(ttl_s > 0 ? ttl_s : FIRST_RESPONSE_S);
    timer_init(&keep->timer, on_due);
    list_add_tail(&keeper->keeps, &keep->link);
    map_insert(&keeper->ids, &keep->node, client__id_hash(lease));
    timer_start(loop, &keep->timer, loop_now(loop) + POLL_NS);
    renewal_send(keeper, lease);
    if (!client_stream_is_open(&keeper->stream) && !timer_running(&keeper->timer)) {
        client_stream_open(keeper->client, &keeper->stream);
    }
    return keep;
}

Etcdserverpb__ResponseHeader *client_keep_header(const struct client_keep *keep)
{
    return keep->keeper->header;
}

bool client_keep_was_interrupted(const struct client_keep *keep)
{
    return keep->was_interrupted;
}

mono_ns client_keep_sure_until(const struct client_keep *keep)
{
    return keep->was_renewed ? keep->deadline : 0;
}

void client_keep_free(struct client_keep **out)
{
    struct client_keep *keep = *out;
    if (keep == NULL) {
        return;
    }
    *out = NULL;
    struct client_keeper *keeper = keep->keeper;
    take_off(keep);
    mem_free(keep);
    if (list_empty(&keeper->keeps)) {
        close_stream(keeper);
    }
}

struct client_keeper *client_keeper_new(struct client *client)
{
    struct client_keeper *keeper = NEW(struct client_keeper);
    keeper->client = client;
    keeper->stream = (struct client_stream){.path = method_path(METHOD_LEASE_KEEP_ALIVE),
                                            .handler = &stream_events,
                                            .deadline = UINT64_MAX,
                                            .requires_leader = true,
                                            .is_reopened = true};
    timer_init(&keeper->timer, on_reopen);
    list_init(&keeper->keeps);
    map_init(&keeper->ids);
    list_init(&keeper->renewals);
    map_init(&keeper->renewal_ids);
    arena_init(&keeper->arena);
    return keeper;
}

bool client_keeper_is_idle(const struct client_keeper *keeper)
{
    return list_empty(&keeper->keeps);
}

void client_keeper_free(struct client_keeper **out)
{
    struct client_keeper *keeper = *out;
    if (keeper == NULL) {
        return;
    }
    ASSERT(client_keeper_is_idle(keeper));
    close_stream(keeper);
    map_fini(&keeper->renewal_ids);
    map_fini(&keeper->ids);
    buf_fini(&keeper->out);
    arena_fini(&keeper->arena);
    mem_free(keeper);
    *out = NULL;
}
