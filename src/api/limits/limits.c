/* Admits, delays or rejects a client's request. A `struct limit_ticket` carries the request through these steps:
 *
 *   1. limits_submit() rejects a forbidden change of the keys that store the rules (shape.c).
 *   2. ticket_begin() charges the rate and count limits (waits.c), and chooses the request's gates (server/gates.h).
 *   3. GATE_RATE holds it until its charge is repaid (waits.c).
 *   4. GATE_TENANT_WINDOW holds a write until the tenants' writes in flight leave room for it (pacing.c).
 *   5. GATE_QUOTA checks a write against the quotas (quotas.c, shares.c).
 *   6. ticket_done() corrects the charge for bytes read, and releases what steps 4 and 5 reserved.
 *
 * After a delay in step 3 or 4, limits__resume() repeats the checks that may be outdated.
 *
 * A login is admitted twice: by limits_submit_login() before its password check, and by limits_submit() after it. */
#include "api/limits/limits_priv.h"

#include "base/digest.h"
#include "codec/proto/pb.h"

/* A request that would wait longer is rejected, so that a client without a deadline learns of the limit. */
#define REQUEST_DELAY_MAX_NS (30 * NS_PER_SEC)
/* The bound for logins is lower, because a lease renewal may be waiting for the token. */
#define LOGIN_DELAY_MAX_NS (2 * NS_PER_SEC)
/* A call takes about this much memory besides its message. */
#define CALL_BYTES 4096
/* A larger request for a watcher counts against the memory of delayed requests. */
#define SMALL_WATCH_BYTES 1024

static void ticket_reject(struct limit_ticket *ticket, const struct errbuf *why)
{
    ticket->request->text = arena_printf(ticket->request->arena, "%s", why->text);
    server_reject(ticket->state->server, ticket->request, STATUS_LIMIT_EXCEEDED);
}

static enum gate_verdict quota_poll(void *, struct gate_entry *entry)
{
    struct limit_ticket *ticket = limits__ticket(entry);
    struct errbuf why;
    if (quotas__admit(ticket->state, &ticket->caller, ticket->request, &ticket->write, &why)) {
        return GATE_PASS;
    }
    ticket_reject(ticket, &why);
    return GATE_REJECT;
}

static const struct gate quota_gate = {.poll = quota_poll};

void limits_init(struct limits *limits, struct env *env, struct loop *loop, struct server *server,
                 struct metrics *metrics)
{
    struct limit_state *state = NEW(struct limit_state);
    *limits = (struct limits){.state = state};
    state->limits = limits;
    state->env = env;
    state->loop = loop;
    state->server = server;
    state->machine = server_machine(server);
    state->metrics = metrics;
    map_init(&state->connection_slots);
    streams__init(state);
    waits__init(state);
    quotas__open(state);
    shares__init(state);
    pacing__init(state);
    rules__init(state);
    gate_queue_set(server_gates(server), GATE_RATE, &waits__gate);
    gate_queue_set(server_gates(server), GATE_TENANT_WINDOW, &pacing__gate);
    gate_queue_set(server_gates(server), GATE_QUOTA, &quota_gate);
}

void limits_stop(struct limits *limits)
{
    limits->state->is_stopping = true;
    waits__rules_changed(limits->state);
    pacing__stop(limits->state);
}

void limits_fini(struct limits *limits)
{
    struct limit_state *state = limits->state;
    streams__fini(state);
    waits__fini(state);
    quotas__close(state);
    pacing__fini(state);
    rules__fini(state);
    ASSERT(state->connection_slots.count == 0);
    map_fini(&state->connection_slots);
    mem_free(state);
    *limits = (struct limits){0};
}

/* Reloads the rules if they have changed. Returns true if requests must go through admission. */
static bool refresh_if_active(struct limits *limits)
{
    return limits->is_active && rules__refresh(limits->state);
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Charges or refunds the difference between the bytes actually read and the estimate. */
static void correct_read_charge(struct limit_ticket *ticket, uint64_t read_bytes)
{
    accounts__charge_read(&ticket->readers, (double)read_bytes - (double)ticket->read_bytes);
    accounts__release(&ticket->readers);
}

static void ticket_done(struct server_request *request)
{
    struct limit_ticket *ticket = limits__ticket(&request->gate_entry);
    bool has_succeeded = request->status == STATUS_OK;
    uint64_t len = request->source.fill != NULL ? request->source.len : request->reply.len;
    /* The response of the v2 store is a structure; v2_keys.c charges its text. */
    bool is_v2 = request->kind == REQUEST_V2 || request->kind == REQUEST_V2_READ;
    correct_read_charge(ticket, has_succeeded && !is_v2 ? len : 0);
    if (ticket->write != NULL) {
        quotas__complete(ticket->state, ticket->write, &ticket->slot, request);
    } else if (ticket->slot.bytes > 0) {
        pacing__release(ticket->state, &ticket->slot);
    }
    request->gate_entry.context = NULL;
    request->done = ticket->done;
    request->done(request);
}

static bool has_read_limit(const struct limit_match *match)
{
    unsigned bounds = 0;
    for (size_t i = 0; i < match->count; i++) {
        bounds |= match->bounds[i];
    }
    return (bounds & RULE_BIT(RULE_READ_BYTES)) != 0;
}

/* Returns what the request costs, or nothing if no limit applies to it. The cost includes the expected size of the
 * response. Otherwise any number of concurrent lists would be admitted before the first is charged. */
static struct demand request_demand(struct limit_state *state, const struct caller *caller,
                                    const struct server_request *request)
{
    struct limit_match match;
    accounts__match(state, caller, &match);
    if (caller->is_prepaid || (match.count == 0 && state->wait_count == 0)) {
        return (struct demand){0};
    }
    struct demand demand = shape__demand(state->machine, request);
    if (caller->is_counted) {
        demand.bounds &= ~RULE_BIT(RULE_REQUESTS);
    }
    if ((demand.bounds & RULE_BIT(RULE_READ_BYTES)) != 0 && has_read_limit(&match)) {
        demand.read_bytes = shape__estimate_read(state->machine, request);
    }
    demand.delay_max_ns = REQUEST_DELAY_MAX_NS;
    return demand;
}

/* Returns what a login costs, before or after its password is verified. Root may have come to lift a limit, so no
 * rule applies to its login. */
static struct demand login_demand(const struct limit_state *state, struct slice user,
                                  bool is_verified)
{
    return (struct demand){.bounds = accounts__is_root(state, user) ? 0 : RULE_BIT(RULE_REQUESTS),
                           .delay_max_ns = LOGIN_DELAY_MAX_NS,
                           .login = is_verified ? LOGIN_VERIFIED : LOGIN_CLAIMED};
}

uint64_t limits__lane(const struct limit_state *state, const struct caller *caller)
{
    return hash64(state->seed ^ caller->origin->connection, caller->user);
}

/* Authenticates the caller again if users or roles changed during the delay, because the server rejects an identity
 * with an old auth revision. Merely updating that revision would be unsafe: the change may have invalidated the
 * token. */
static enum status ticket_reauthenticate(struct limit_ticket *ticket)
{
    struct identity who = ticket->request->who;
    if (ticket->caller.identify == NULL || who.user.len == 0 ||
        who.auth_revision == server_auth_revision(ticket->state->server)) {
        return STATUS_OK;
    }
    enum status status = ticket->caller.identify(ticket->caller.call, &who);
    if (status == STATUS_OK) {
        ticket->request->who = who;
    }
    return status;
}

/* Credentials, rules and the member's state may have changed during the delay. The clock of the server's timeouts
 * starts now. */
enum gate_verdict limits__resume(struct limit_ticket *ticket)
{
    struct limit_state *state = ticket->state;
    enum status status = ticket_reauthenticate(ticket);
    status = status == STATUS_OK ? shape__guard_rules(state, ticket->request) : status;
    ticket->request->started = loop_now(state->loop);
    if (status != STATUS_OK) {
        server_reject(state->server, ticket->request, status);
        return GATE_REJECT;
    }
    /* The server rejects the request here if the member has stopped serving clients. */
    return server_turns_away(state->server, ticket->request) ? GATE_REJECT : GATE_PASS;
}

/* Rejects a delayed request after a change of the rules. One that becomes due passes GATE_RATE instead. */
static void ticket_on_rejected(struct limit_waiter *waiter, const struct errbuf *rejection)
{
    struct limit_ticket *ticket = CONTAINER_OF(waiter, struct limit_ticket, waiter);
    ASSERT(rejection != NULL);
    ticket->request->started = loop_now(ticket->state->loop);
    ticket_reject(ticket, rejection);
}

static void ticket_begin(struct limit_state *state, const struct caller *caller,
                         struct server_request *request, struct demand demand)
{
    struct limit_ticket *ticket = ARENA_NEW(request->arena, struct limit_ticket);
    struct errbuf why;
    *ticket =
        (struct limit_ticket){.state = state,
                              .request = request,
                              .caller = *caller,
                              .done = request->done,
                              .waiter = {.done = ticket_on_rejected, .payers = &ticket->readers},
                              .read_bytes = demand.read_bytes};
    request->gate_entry.context = &ticket->waiter;
    request->done = ticket_done;
    demand.held_bytes = CALL_BYTES + 2 * request->encoded.len; /* as bytes, and decoded */
    /* An exempt request overtakes the delayed ones, unless it must follow the writes of its lane. */
    enum limit_verdict verdict =
        demand.bounds == 0 && !demand.is_ordered
            ? LIMIT_ADMITTED
            : waits__charge(state, caller, &demand, &ticket->waiter, server_gates(state->server),
                            &request->gate_entry, &why);
    if (verdict == LIMIT_REJECTED) {
        ticket_reject(ticket, &why);
        return;
    }
    unsigned gates = verdict == LIMIT_DELAYED ? GATE_BIT(GATE_RATE) : 0;
    if (request_is_write(request->kind)) {
        gates |= GATE_BIT(GATE_TENANT_WINDOW) | GATE_BIT(GATE_QUOTA);
    }
    server_submit_through(state->server, request, gates);
}

void limits_submit(struct limits *limits, const struct caller *caller,
                   struct server_request *request)
{
    struct limit_state *state = limits->state;
    enum status status = shape__guard_rules(state, request);
    if (status != STATUS_OK) {
        server_reject(state->server, request, status);
    } else if (!refresh_if_active(limits)) {
        server_submit(state->server, request);
    } else if (request->kind == REQUEST_AUTHENTICATE) {
        const Etcdserverpb__InternalAuthenticateRequest *login = request->message;
        struct caller verified = *caller;
        verified.user = slice_str(login->name);
        ticket_begin(state, &verified, request, login_demand(state, verified.user, true));
    } else {
        ticket_begin(state, caller, request, request_demand(state, caller, request));
    }
}

void limits_submit_login(struct limits *limits, const struct caller *caller,
                         struct server_request *request)
{
    struct limit_state *state = limits->state;
    if (!refresh_if_active(limits)) {
        server_submit(state->server, request);
        return;
    }
    /* Charge the login without a user name: the name is not verified yet, and invented names must not create
     * accounts under the default rule. */
    const struct caller anonymous = {.origin = caller->origin, .deadline = caller->deadline};
    struct demand verified = login_demand(state, caller->user, true);
    struct errbuf why;
    verified.skips_reports = true;
    /* Reject now if the user's own limits would reject the login later, to save the password hash. */
    if (server_has_user(state->server, caller->user) &&
        waits__rejects(state, caller, &verified, &why)) {
        request->text = arena_printf(request->arena, "%s", why.text);
        server_reject(state->server, request, STATUS_LIMIT_EXCEEDED);
    } else {
        ticket_begin(state, &anonymous, request, login_demand(state, caller->user, false));
    }
}

/* ---- work that is not a server request ------------------------------------------------------- */

/* Charges the demand to the caller's rate limits. Only the caller's deadline bounds the delay, because clientv3
 * never resumes a rejected watch or download. */
static enum limit_verdict await_rates(struct limits *limits, const struct caller *caller,
                                      struct demand demand, struct limit_waiter *waiter,
                                      struct errbuf *why)
{
    demand.requests = 1;
    demand.delay_max_ns = UINT64_MAX;
    return refresh_if_active(limits) ? waits__admit(limits->state, caller, &demand, waiter, why)
                                     : LIMIT_ADMITTED;
}

enum limit_verdict limits_await_watcher(struct limits *limits, const struct caller *caller,
                                        size_t request_len, struct limit_waiter *waiter,
                                        struct errbuf *why)
{
    /* Count only a large request against the memory for delayed requests, so that a full queue rejects no ordinary
     * watch. Small ones stay bounded, because a stream has at most one delayed request. */
    const struct demand demand = {
        .bounds = RULE_BIT(RULE_REQUESTS),
        .held_bytes = request_len > SMALL_WATCH_BYTES ? CALL_BYTES + 2 * request_len : 0,
        .is_watcher = true};
    return await_rates(limits, caller, demand, waiter, why);
}

enum limit_verdict limits_await_read(struct limits *limits, const struct caller *caller,
                                     struct limit_waiter *waiter, struct errbuf *why)
{
    unsigned bounds =
        RULE_BIT(RULE_REQUESTS) | RULE_BIT(RULE_READ_BYTES) | RULE_BIT(RULE_CONNECTIONS);
    return await_rates(limits, caller, (struct demand){.bounds = bounds}, waiter, why);
}

enum limit_verdict limits_await_bytes(struct limits *limits, const struct caller *caller,
                                      uint64_t bytes, struct limit_waiter *waiter,
                                      struct errbuf *why)
{
    const struct demand demand = {.bounds = RULE_BIT(RULE_READ_BYTES), .read_bytes = bytes};
    return await_rates(limits, caller, demand, waiter, why);
}

uint64_t limits_read_rate(struct limits *limits, const struct caller *caller)
{
    struct limit_match match = {0};
    uint64_t rate = UINT64_MAX;
    if (refresh_if_active(limits)) {
        accounts__match(limits->state, caller, &match);
    }
    for (size_t i = 0; i < match.count; i++) {
        const struct rule *rule = &match.accounts[i]->rule->rule;
        if ((match.bounds[i] & RULE_BIT(RULE_READ_BYTES)) != 0 && !rule->is_report_only &&
            rule->max[RULE_READ_BYTES] < rate) {
            rate = rule->max[RULE_READ_BYTES];
        }
    }
    return rate;
}

void limits_charge_read(struct limits *limits, const struct caller *caller, uint64_t bytes)
{
    struct limit_match match;
    if (refresh_if_active(limits)) {
        accounts__match(limits->state, caller, &match);
        accounts__charge_read(&match, (double)bytes);
    }
}
