/* Shares the read budget of an iteration among the reads that may run: serializable ones (state LOCAL), and
 * linearizable ones (CONFIRMED) whose read index is applied.
 *
 * A read of bounded cost, such as that of one key or most lease renewals, runs in the order of arrival. Any other
 * read runs in steps, and so does the check of a write (dry_run.c). It moves to state RANGING, and waits in a
 * lane: one of 64 queues, chosen by the hash of its connection. Lanes take turns, and so do the reads of a lane, one
 * step each. So a backlog of costly reads delays a read in another lane by only one step for each busy lane.
 *
 * CONFIRMED reads first get half of the budget, LOCAL reads all but the last quarter, and the lanes the rest, so
 * none starves. What the lanes leave goes to the first two again. */
#include "server/request/requests_priv.h"

#include "base/uninitialized.h"
#include "codec/proto/pb.h"
#include "net/server/admission.h"
#include "state/rule.h"

#include "rpc.pb-c.h"

/* The budget of one step. The clock is checked between steps. */
#define READ_STEP_UNITS ((uint64_t)1000)
/* A read of a row up to this size may be a probe. Its response takes little more memory than its stream, and the
 * number of streams is limited. */
#define SMALL_ROW_BYTES 2048

static_assert(READ_LANES == 64, "busy_lanes has a bit for each");

/* ---- reads in steps -------------------------------------------------------------------------- */

/* Returns true if the range covers only rule keys (limits and quotas). An operator must be able to read the rules to
 * change them, and their number and size are bounded. */
static bool reads_only_rules(const Etcdserverpb__RangeRequest *range)
{
    struct slice end = pb_bytes(range->range_end);
    return rule_is_key(pb_bytes(range->key)) &&
           (end.len == 0 || rule_is_key(end) || slice_eq(end, SLICE(RULE_PREFIX_END)));
}

/* Returns true if the Range looks like a liveness probe, which reads one key: "health" for `endpoint health`, or
 * else a small or absent one. */
static bool may_be_probe(const struct server *server, const Etcdserverpb__RangeRequest *range)
{
    struct slice key = pb_bytes(range->key);
    struct key_version version;
    return range->range_end.len == 0 && range->revision <= 0 &&
           (slice_eq(key, SLICE("health")) ||
            !mvcc_peek_version(server->machine->mvcc, key, &version) ||
            version.row_len <= SMALL_ROW_BYTES);
}

/* Returns true if the read is served even while memory is short. Probes are, unless --max-memory-bytes sets the
 * limit. */
static bool is_exempt_from_memory_limit(const struct server *server,
                                        const struct server_request *request)
{
    return request->kind == REQUEST_RANGE &&
           (reads_only_rules(request->message) ||
            (server->memory.is_derived && may_be_probe(server, request->message)));
}

bool server__lacks_memory(struct server *server, struct server_request *request, uint64_t reply_len)
{
    enum admission_class class =
        reply_len >= ADMISSION_REPLY_BULK ? ADMISSION_BULK : ADMISSION_READ;
    if (request->who.is_member || reply_len < request->assured_len ||
        (class == ADMISSION_READ && !admission_is_short(server->options.admission)) ||
        is_exempt_from_memory_limit(server, request)) {
        return false;
    }
    EMPTY_ERRBUF(why);
    if (admission_has_memory(server->options.admission, class, &why)) {
        return false;
    }
    request->text = arena_strndup(request->arena, why.text, strlen(why.text));
    return true;
}

void server__enter_lane(struct server *server, struct server_request *request)
{
    unsigned lane = (unsigned)(request->flow.connection % READ_LANES);
    list_add_tail(&server->requests->lanes[lane], &request->lane_link);
    server->requests->busy_lanes |= UINT64_C(1) << lane;
}

void server__queue_read(struct server *server, struct server_request *request,
                        struct server_read *read)
{
    ASSERT(request->read == NULL);
    request->read = read;
    server__move(server, request, REQUEST_RANGING);
}

/* Runs one step of request->read. Then responds, or moves the request to the end of its lane. */
static void take_step(struct server *server, struct server_request *request)
{
    struct server_read *read = request->read;
    uint64_t allowed = server->left.reads > 0 ? server->left.reads : server->per_turn.reads;
    uint64_t units = MIN(allowed, READ_STEP_UNITS);
    uint64_t left = units;
    bool is_done = read->step(server, request, &left);
    ASSERT(left <= units);
    budget_spend(&server->left.reads, units - left);
    if (is_done) {
        request->read = NULL;
        read->respond(server, request, read);
    } else if (!request_is_write(request->kind) && server__lacks_memory(server, request, 0)) {
        /* Memory is checked after each step: reads take turns, so all of them grow before the first one ends. */
        server__finish(server, request, STATUS_MEMORY_SHORT);
    } else {
        server__move(server, request, REQUEST_RANGING);
    }
}

void server__begin_read(struct server *server, struct server_request *request,
                        struct server_read *read)
{
    ASSERT(request->read == NULL);
    request->read = read;
    take_step(server, request);
}

/* Returns the first request of the next busy lane. Some request must be RANGING. */
static struct server_request *next_in_lanes(struct requests *requests)
{
    for (;;) {
        ASSERT(requests->busy_lanes != 0);
        /* Take the first busy lane from `next_lane` on, or wrap around. The bit of an empty lane is cleared here. */
        uint64_t later = requests->busy_lanes & (UINT64_MAX << requests->next_lane);
        unsigned lane = (unsigned)__builtin_ctzll(later != 0 ? later : requests->busy_lanes);
        requests->next_lane = (lane + 1) % READ_LANES;
        if (!list_empty(&requests->lanes[lane])) {
            return CONTAINER_OF(requests->lanes[lane].next, struct server_request, lane_link);
        }
        requests->busy_lanes &= ~(UINT64_C(1) << lane);
    }
}

/* Postpones a request whose permission check must wait for the entry being applied. In a lane that counts as a step,
 * so that the lane does not spin. */
static void postpone_for_entry(struct server *server, struct server_request *request)
{
    if (request->state == REQUEST_RANGING) {
        budget_spend(&server->left.reads, READ_STEP_UNITS);
        server__move(server, request, REQUEST_RANGING);
    }
}

/* Starts a read, unless memory is short now. Any number of reads can be admitted before the first one runs, so
 * memory is checked again here. */
static void admit_and_run(struct server *server, struct server_request *request)
{
    enum method_id method = request_type(request->kind)->method;
    if (method != METHOD_NONE && method_get(method)->spec.admission == ADMISSION_READ &&
        !request->is_forwarded && server__lacks_memory(server, request, 0)) {
        server__finish(server, request, STATUS_MEMORY_SHORT);
        return;
    }
    server->requests->hooks.run_read(server, request);
}

/* Starts the request, or takes its next step if it has begun (request->read). Charges the work to the read budget
 * and to the client. */
static void run_metered(struct server *server, struct server_request *request)
{
    struct server_meter meter = server__meter_begin(&server->left.reads);
    server__charge(server, request);
    if (request->read == NULL && !request->is_forwarded &&
        permit_must_wait(server->machine, &request->who, request->kind, request->message)) {
        postpone_for_entry(server, request);
    } else if (request->read == NULL) {
        admit_and_run(server, request);
    } else {
        take_step(server, request);
    }
    server__meter_end(&meter);
}

/* Steps through the lanes while there is budget and time. Takes at least one step, however long the iteration has
 * been. */
static void run_lanes(struct server *server)
{
    const struct list *ranging = &server->requests->in_state[REQUEST_RANGING];
    bool may_continue = true;
    while (may_continue && !list_empty(ranging)) {
        run_metered(server, next_in_lanes(server->requests));
        may_continue = server->left.reads > 0 && !list_empty(ranging) && server__has_time(server);
    }
}

/* ---- reads that have become ready ------------------------------------------------------------ */

static bool has_unknown_cost(struct server *server, const struct server_request *request)
{
    if (request->kind == REQUEST_LEASE_RENEW) {
        const Etcdserverpb__LeaseKeepAliveRequest *renewal = request->message;
        return !request->is_forwarded &&
               permit_lease_is_costly(server->machine, &request->who, renewal->id);
    }
    if (request->kind == REQUEST_LEASE_TIME_TO_LIVE) {
        return ((const Etcdserverpb__LeaseTimeToLiveRequest *)request->message)->keys;
    }
    if (request->kind == REQUEST_RANGE) {
        return ((const Etcdserverpb__RangeRequest *)request->message)->range_end.len > 0;
    }
    return request->kind == REQUEST_TXN_READ || request->kind == REQUEST_USER_LIST ||
           request->kind == REQUEST_ROLE_LIST || request->kind == REQUEST_PREFIXES ||
           request_is_write(request->kind);
}

/* Runs the requests that are CONFIRMED or LOCAL, until only `reserve` units are left. Returns false if
 * some have to wait for that reason. */
static bool run_ready(struct server *server, enum request_state state, uint64_t reserve)
{
    struct list *ready = &server->requests->in_state[state];
    bool is_confirmed = state == REQUEST_CONFIRMED;
    if (list_empty(ready) || (is_confirmed && server->requests->hooks.holds_reads(server))) {
        return true;
    }
    LIST_FOR_EACH (ready, link) {
        struct server_request *request = CONTAINER_OF(link, struct server_request, link);
        if (is_confirmed && request->read_index > server->machine->applied) {
            break; /* later ones have later indices */
        }
        if (server->left.reads <= reserve) {
            return false;
        }
        struct server_meter meter = server__meter_begin(&server->left.reads);
        bool needs_lane = has_unknown_cost(server, request);
        server__meter_end(&meter);
        if (needs_lane) {
            server__move(server, request, REQUEST_RANGING);
        } else {
            run_metered(server, request);
        }
    }
    return true;
}

void server__run_reads(struct server *server)
{
    uint64_t quarter = server->per_turn.reads / 4;
    bool has_run_confirmed = run_ready(server, REQUEST_CONFIRMED, 2 * quarter);
    bool has_run_local = run_ready(server, REQUEST_LOCAL, quarter);
    run_lanes(server);
    server__resume_changes(server);
    has_run_confirmed = has_run_confirmed || run_ready(server, REQUEST_CONFIRMED, 0);
    has_run_local = has_run_local || run_ready(server, REQUEST_LOCAL, 0);
    if (!has_run_confirmed || !has_run_local ||
        !list_empty(&server->requests->in_state[REQUEST_RANGING])) {
        server__kick(server);
    }
}
