/* Admission: the guard of the rules' keys, then rates and counts, then quotas. */
#include "api/limits/limits_priv.h"

#include "codec/proto/pb.h"

/* What an admitted request has to settle when it completes. It lives in the request's arena. */
struct limit_ticket {
    request_done_fn *done;      /* the request's own */
    struct limit_match readers; /* retained */
    uint64_t read_bytes;        /* charged in advance */
    struct limit_state *state;
    struct quota_write *write; /* may be NULL */
};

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
    map_init(&state->seats);
    streams__init(state);
    quotas__open(state);
    rules__init(state);
}

void limits_fini(struct limits *limits)
{
    struct limit_state *state = limits->state;
    streams__fini(state);
    quotas__close(state);
    rules__fini(state);
    ASSERT(state->seats.count == 0);
    map_fini(&state->seats);
    mem_free(state);
    *limits = (struct limits){0};
}

/* ---- logins ---------------------------------------------------------------------------------- */

/* Returns false for a user with the role root, who may have come to lift a limit. */
static bool match_login(struct limit_state *state, const struct caller *caller,
                        struct limit_match *out)
{
    const Authpb__User *user = auth_user(state->machine->auth, caller->user);
    if (user != NULL && auth_has_role(user, AUTH_ROOT)) {
        return false;
    }
    /* Invented names must not fill the default's accounts. */
    const struct caller anonymous = {.origin = caller->origin};
    accounts__match(state, user != NULL ? caller : &anonymous, out);
    return true;
}

static bool admit_login(struct limit_state *state, const struct caller *caller, bool is_by_address,
                        struct errbuf *why)
{
    struct limit_match match;
    if (!match_login(state, caller, &match)) {
        return true;
    }
    /* A user without an allowance is rejected before its password is hashed, too. */
    if (!is_by_address) {
        accounts__select(&match, false);
    }
    if (!accounts__allow_login(&match, caller, why)) {
        return false;
    }
    accounts__select(&match, is_by_address);
    accounts__charge_login(&match);
    return true;
}

/* The user is charged only after the password has matched, so that nobody can use up another's logins. */
bool limits_admit_login(struct limits *limits, struct http_origin *origin, struct slice user,
                        struct errbuf *why)
{
    const struct caller caller = {.origin = origin, .user = user};
    return !limits->is_active || !rules__refresh(limits->state) ||
           admit_login(limits->state, &caller, true, why);
}

static bool admit_verified_login(struct limit_state *state, struct http_origin *origin,
                                 const Etcdserverpb__InternalAuthenticateRequest *login,
                                 struct errbuf *why)
{
    const struct caller caller = {.origin = origin, .user = slice_str(login->name)};
    return admit_login(state, &caller, false, why);
}

/* ---- requests -------------------------------------------------------------------------------- */

static void settle(struct limit_ticket *ticket, uint64_t read_bytes)
{
    accounts__charge_read(&ticket->readers, (double)read_bytes - (double)ticket->read_bytes);
    accounts__release(&ticket->readers);
}

static void ticket_done(struct server_request *request)
{
    struct limit_ticket *ticket = request->ticket;
    bool has_succeeded = request->status == STATUS_OK;
    uint64_t len = request->source.fill != NULL ? request->source.len : request->reply.len;
    /* The response of the v2 store is a structure; v2_keys.c charges its text. */
    bool is_v2 = request->kind == REQUEST_V2 || request->kind == REQUEST_V2_READ;
    settle(ticket, has_succeeded && !is_v2 ? len : 0);
    if (ticket->write != NULL) {
        quotas__complete(ticket->state, ticket->write, request);
    }
    request->ticket = NULL;
    request->done = ticket->done;
    request->done(request);
}

static bool limits_reads(const struct limit_match *match)
{
    unsigned bounds = 0;
    for (size_t i = 0; i < match->count; i++) {
        bounds |= match->bounds[i];
    }
    return (bounds & RULE_BIT(RULE_READ_BYTES)) != 0;
}

/* The expected size of a response is charged immediately. Otherwise any number of concurrent lists would
 * be admitted before the first is charged. */
static bool admit_rates(struct limit_state *state, const struct caller *caller,
                        const struct server_request *request, struct limit_ticket *ticket,
                        struct errbuf *why)
{
    struct limit_match match;
    accounts__match(state, caller, &match);
    if (match.count == 0) {
        return true;
    }
    struct demand demand = shape__demand(state->machine, request);
    if (caller->is_counted) {
        demand.bounds &= ~RULE_BIT(RULE_REQUESTS);
    }
    bool charges_read = (demand.bounds & RULE_BIT(RULE_READ_BYTES)) != 0 && limits_reads(&match);
    demand.read_bytes = charges_read ? shape__estimate_read(state->machine, request) : 0;
    if (!accounts__admit(&match, caller, &demand, why)) {
        return false;
    }
    if (charges_read) {
        accounts__retain(&match);
        ticket->readers = match;
        ticket->read_bytes = demand.read_bytes;
    }
    return true;
}

static enum status admit(struct limit_state *state, const struct caller *caller,
                         struct server_request *request)
{
    struct limit_ticket ticket = {.done = request->done, .state = state};
    struct errbuf why;
    bool is_admitted =
        request->kind == REQUEST_AUTHENTICATE
            ? admit_verified_login(state, caller->origin, request->message, &why)
            : (caller->is_prepaid || admit_rates(state, caller, request, &ticket, &why)) &&
                  quotas__admit(state, caller, request, &ticket.write, &why);
    if (!is_admitted) {
        settle(&ticket, 0);
        request->text = arena_printf(request->arena, "%s", why.text);
        return STATUS_LIMIT_EXCEEDED;
    }
    if (ticket.readers.count > 0 || ticket.write != NULL) {
        request->ticket = ARENA_NEW(request->arena, struct limit_ticket);
        *request->ticket = ticket;
        request->done = ticket_done;
    }
    return STATUS_OK;
}

void limits_submit(struct limits *limits, const struct caller *caller,
                   struct server_request *request)
{
    struct limit_state *state = limits->state;
    enum status status = shape__guard_rules(state, request);
    if (status == STATUS_OK && limits->is_active && rules__refresh(state)) {
        status = admit(state, caller, request);
    }
    if (status == STATUS_OK) {
        server_submit(state->server, request);
    } else {
        server_reject(state->server, request, status);
    }
}

/* ---- other reads ----------------------------------------------------------------------------- */

bool limits_admit_read(struct limits *limits, const struct caller *caller, struct errbuf *why)
{
    const struct demand demand = {
        .bounds = RULE_BIT(RULE_REQUESTS) | RULE_BIT(RULE_READ_BYTES) | RULE_BIT(RULE_CONNECTIONS),
        .requests = 1,
    };
    struct limit_match match;
    if (!limits->is_active || !rules__refresh(limits->state)) {
        return true;
    }
    accounts__match(limits->state, caller, &match);
    return accounts__admit(&match, caller, &demand, why);
}

void limits_charge_read(struct limits *limits, const struct caller *caller, uint64_t bytes)
{
    struct limit_match match;
    if (limits->is_active && rules__refresh(limits->state)) {
        accounts__match(limits->state, caller, &match);
        accounts__charge_read(&match, (double)bytes);
    }
}
