/* Tracks how much of its limits each client has used, and computes how long a request must wait.
 *
 * A rule (state/rule.h) sets bounds: rates (requests, bytes written, bytes read) and counts (watchers, connections).
 * An account holds the usage under one rule: a token bucket per rate, and a counter per count. A variable named
 * `bounds` is a bit set of RULE_BIT() values.
 *
 * A rule for a user or an address range has one account, and all such rules that match a client apply. The default
 * rule has an account per client, and applies to each bound that no enforced rule of that client sets. So a rule for
 * watchers, or a report-only rule, never lifts the default's request rate. Root is exempt from the default.
 *
 * For each request, waits.c calls:
 *   1. accounts__plan(): finds the client's accounts (the "match"), and when each allows the request (the "plan");
 *   2. accounts__charge(), unless it rejects the request: takes the request's cost (its "demand") from the buckets;
 *   3. accounts__refund(), if the request is canceled while it waits. */
#include "api/limits/limits_priv.h"

#include "base/digest.h"

/* Beyond this many accounts (3 MB), the default forgets those that were used least recently and have no request,
 * stream or counted connection. Such a client starts again with a full bucket. */
#define IDLE_ACCOUNTS_MAX 10000
#define EVICTION_STEPS 4 /* accounts examined for each new one */
/* The minimum login rate. Even a client that may make no request needs auth tokens, for lease renewals and for each
 * run of a health check. */
#define LOGINS_PER_SECOND_MIN 10

/* A connection that counts against an account's connection limit, from its first request that can be limited until
 * it closes. A connection without a slot stays open, because it may carry lease renewals or the command that lifts
 * the limit. */
struct connection_slot {
    struct map_node node;
    struct list link;
    struct http_close_hook hook;
    struct limit_account *account; /* holds a reference */
};

/* ---- life cycle ------------------------------------------------------------------------------ */

static void account_unref(struct limit_account *account)
{
    ASSERT(account->refs > 0);
    if (--account->refs == 0) {
        ASSERT(list_empty(&account->waiters));
        ASSERT(account->watchers == 0);
        timer_stop(account->rule->state->loop, &account->wake);
        rules__unref(&account->rule);
        mem_free(account);
    }
}

static void slot_free(struct connection_slot *slot)
{
    struct limit_account *account = slot->account;
    map_remove(&account->rule->state->connection_slots, &slot->node);
    list_del(&slot->link);
    list_del(&slot->hook.link);
    mem_free(slot);
    account->connection_count--;
    account_unref(account);
}

/* Removes the account from its rule and frees its connection slots. Requests and streams may still reference it. */
static void account_remove(struct limit_account *account)
{
    LIST_FOR_EACH (&account->connection_slots, link) {
        slot_free(CONTAINER_OF(link, struct connection_slot, link));
    }
    map_remove(&account->rule->accounts, &account->node);
    list_del(&account->link);
    account_unref(account);
}

void accounts__retire(struct loaded_rule *rule)
{
    LIST_FOR_EACH (&rule->account_list, link) {
        account_remove(CONTAINER_OF(link, struct limit_account, link));
    }
}

/* While the rule has too many accounts, drops the least recently used ones that only the rule references. */
static void evict_idle_accounts(struct loaded_rule *rule)
{
    for (unsigned i = 0; i < EVICTION_STEPS && rule->accounts.count >= IDLE_ACCOUNTS_MAX; i++) {
        struct limit_account *oldest =
            CONTAINER_OF(list_pop(&rule->account_list), struct limit_account, link);
        if (oldest->refs == 1) {
            account_remove(oldest);
        } else {
            list_add_tail(&rule->account_list, &oldest->link);
        }
    }
}

/* Keys are seeded hashes of 64 bits, so equal hashes are taken for equal keys. */
static bool has_hash(const struct map_node *node, const void *hash)
{
    return node->hash == *(const uint64_t *)hash;
}

static double login_rate(const struct rule *rule)
{
    uint64_t max = rule->max[RULE_REQUESTS];
    return (double)MAX(max, LOGINS_PER_SECOND_MIN);
}

static struct limit_account *account_new(struct loaded_rule *rule, uint64_t client)
{
    struct limit_state *state = rule->state;
    struct limit_account *account = NEW(struct limit_account);
    mono_ns now = loop_now(state->loop);
    evict_idle_accounts(rule);
    account->refs = 1; /* held by the rule */
    account->rule = rules__ref(rule);
    account->serial = ++state->account_serial;
    for (size_t i = 0; i < ARRAY_LEN(account->buckets); i++) {
        account->buckets[i].tokens = (double)rule->rule.max[i];
        account->buckets[i].filled_at = now;
    }
    account->logins.tokens = login_rate(&rule->rule);
    account->logins.filled_at = now;
    list_init(&account->link);
    list_init(&account->connection_slots);
    list_init(&account->waiters);
    timer_init(&account->wake, streams__wake_waiters);
    map_insert(&rule->accounts, &account->node, client);
    return account;
}

/* ---- matching -------------------------------------------------------------------------------- */

/* Adds the client's account under `rule` to the match, creating it if needed, and marks it as most recently used.
 * `client` is client_hash() for the default rule, and 0 for any other. */
static void match_add(struct limit_match *match, struct loaded_rule *rule, uint64_t client,
                      unsigned bounds)
{
    struct map_node *node = map_find(&rule->accounts, client, has_hash, &client);
    struct limit_account *account =
        node != NULL ? CONTAINER_OF(node, struct limit_account, node) : account_new(rule, client);
    list_del(&account->link);
    list_add_tail(&rule->account_list, &account->link);
    ASSERT(match->count < MATCH_MAX);
    match->accounts[match->count] = account;
    match->bounds[match->count++] = bounds;
}

/* Parses the client's IP address. Returns false for a Unix socket. */
static bool address_of(const struct http_origin *origin, struct address_range *out)
{
    struct slice address;
    (void)slice_split(origin->host, '%', &address); /* without an IPv6 zone */
    return address_range_parse(address, out);
}

/* Returns the key of the client's account under the default rule: a hash of its name, else of its address. */
static uint64_t client_hash(const struct limit_state *state, const struct caller *caller)
{
    struct slice name = caller_name(caller);
    struct address_range address;
    if (name.len > 0) {
        return hash64(state->seed, name);
    }
    return hash64(state->seed + 1, address_of(caller->origin, &address)
                                       ? slice_of(address.bytes, sizeof(address.bytes))
                                       : caller->origin->host);
}

bool accounts__is_root(const struct limit_state *state, struct slice user)
{
    const Authpb__User *found = user.len == 0 ? NULL : auth_user(state->machine->auth, user);
    /* The root of the v2 API need not be a v3 user. */
    return found != NULL ? auth_has_role(found, AUTH_ROOT) : slice_eq_str(user, AUTH_ROOT);
}

void accounts__match(struct limit_state *state, const struct caller *caller,
                     struct limit_match *out)
{
    const struct rule_list *ranges = &state->of[RULE_ADDRESS];
    struct slice name = caller_name(caller);
    struct loaded_rule *user = rules__floor(&state->of[RULE_USER], name);
    struct address_range address;
    out->count = 0;
    if (user != NULL && slice_eq(user->rule.subject, name)) {
        match_add(out, user, 0, user->rule.bounds);
    }
    /* Add the address ranges, narrowest first, and keep one place free for the default rule. */
    if (ranges->count > 0 && address_of(caller->origin, &address)) {
        for (size_t i = 0; i < ranges->count && out->count < MATCH_MAX - 1; i++) {
            if (address_range_has(&ranges->items[i]->rule.range, &address)) {
                match_add(out, ranges->items[i], 0, ranges->items[i]->rule.bounds);
            }
        }
    }
    if (state->of[RULE_DEFAULT].count == 0 || accounts__is_root(state, caller->user)) {
        return;
    }
    /* The default rule keeps only the bounds that no enforced rule in the match sets. */
    struct loaded_rule *default_rule = state->of[RULE_DEFAULT].items[0];
    unsigned bounds = default_rule->rule.bounds;
    for (size_t i = 0; i < out->count; i++) {
        bounds &= out->accounts[i]->rule->rule.is_report_only ? ~0U : ~out->bounds[i];
    }
    if (bounds != 0) {
        match_add(out, default_rule, client_hash(state, caller), bounds);
    }
}

void accounts__retain(struct limit_match *match)
{
    for (size_t i = 0; i < match->count; i++) {
        match->accounts[i]->refs++;
    }
}

void accounts__release(struct limit_match *match)
{
    while (match->count > 0) {
        account_unref(match->accounts[--match->count]);
    }
}

/* ---- connections ----------------------------------------------------------------------------- */

static uint64_t slot_hash(const struct limit_account *account, const struct http_origin *origin)
{
    return hash64(account->serial, slice_of(&origin->connection, sizeof(origin->connection)));
}

static bool has_slot(const struct limit_account *account, const struct http_origin *origin)
{
    uint64_t hash = slot_hash(account, origin);
    return map_find(&account->rule->state->connection_slots, hash, has_hash, &hash) != NULL;
}

static bool has_free_slot(const struct limit_account *account)
{
    return account->connection_count < account->rule->rule.max[RULE_CONNECTIONS];
}

static void slot_on_close(struct http_close_hook *hook)
{
    slot_free(CONTAINER_OF(hook, struct connection_slot, hook));
}

void accounts__count_connection(const struct limit_match *match, struct http_origin *origin)
{
    for (size_t i = 0; i < match->count && !origin->is_closed; i++) {
        struct limit_account *account = match->accounts[i];
        if ((match->bounds[i] & RULE_BIT(RULE_CONNECTIONS)) == 0 || !has_free_slot(account) ||
            has_slot(account, origin)) {
            continue;
        }
        struct connection_slot *slot = NEW(struct connection_slot);
        slot->account = account;
        account->refs++;
        account->connection_count++;
        list_add_tail(&account->connection_slots, &slot->link);
        map_insert(&account->rule->state->connection_slots, &slot->node,
                   slot_hash(account, origin));
        http_origin_on_close(origin, &slot->hook, slot_on_close);
    }
}

/* ---- rates ----------------------------------------------------------------------------------- */

/* Adds the tokens earned since the last refill, up to one second's worth. Returns the balance. */
static double bucket_refill(struct bucket *bucket, double rate, mono_ns now)
{
    bucket->tokens += rate * (double)(now - bucket->filled_at) / (double)NS_PER_SEC;
    bucket->tokens = MIN(bucket->tokens, rate);
    bucket->filled_at = now;
    return bucket->tokens;
}

double accounts__balance(struct limit_account *account, enum rule_bound bound)
{
    ASSERT(bound < ARRAY_LEN(account->buckets));
    return bucket_refill(&account->buckets[bound], (double)account->rule->rule.max[bound],
                         loop_now(account->rule->state->loop));
}

static void charge(struct limit_account *account, unsigned bounds, enum rule_bound bound,
                   double amount)
{
    if ((bounds & RULE_BIT(bound)) != 0) {
        account->buckets[bound].tokens = accounts__balance(account, bound) - amount;
    }
}

void accounts__charge_read(const struct limit_match *match, double bytes)
{
    for (size_t i = 0; i < match->count; i++) {
        charge(match->accounts[i], match->bounds[i], RULE_READ_BYTES, bytes);
    }
}

/* ---- admission ------------------------------------------------------------------------------- */

static double login_balance(struct limit_account *account)
{
    return bucket_refill(&account->logins, login_rate(&account->rule->rule),
                         loop_now(account->rule->state->loop));
}

/* Returns the time from which the bound allows the request: 0 for now, and UINT64_MAX for never. */
static mono_ns allowed_from(struct limit_account *account, enum rule_bound bound,
                            const struct caller *caller, const struct demand *demand)
{
    const struct rule *rule = &account->rule->rule;
    if (bound == RULE_WATCHERS) {
        return account->watchers < rule->max[RULE_WATCHERS] ? 0 : UINT64_MAX;
    }
    if (bound == RULE_CONNECTIONS) {
        return has_free_slot(account) || has_slot(account, caller->origin) ? 0 : UINT64_MAX;
    }
    bool is_login = demand->login != LOGIN_NONE;
    double rate = is_login ? login_rate(rule) : (double)rule->max[bound];
    if (rate == 0) {
        return UINT64_MAX;
    }
    /* The time until the bucket holds one token again. */
    double seconds =
        (1 - (is_login ? login_balance(account) : accounts__balance(account, bound))) / rate;
    seconds = MIN(seconds, WAIT_SECONDS_MAX);
    return seconds <= 0
               ? 0
               : loop_now(account->rule->state->loop) + (uint64_t)(seconds * (double)NS_PER_SEC);
}

/* Returns the longest delay that any of the account's `bounds` imposes. */
static struct limit_delay delay_of(struct limit_account *account, unsigned bounds,
                                   const struct caller *caller, const struct demand *demand)
{
    struct limit_delay delay = {0};
    for (enum rule_bound bound = 0; bound < RULE_BOUND_COUNT; bound++) {
        mono_ns due =
            (bounds & RULE_BIT(bound)) == 0 ? 0 : allowed_from(account, bound, caller, demand);
        if (due > delay.due) {
            delay = (struct limit_delay){.due = due, .rule = account->rule, .bound = bound};
        }
    }
    return delay;
}

/* Returns the delay that the earlier plan `paid` had for the same account and bounds, or NULL. */
static const struct limit_delay *find_paid(const struct limit_plan *paid,
                                           const struct limit_account *account, unsigned bounds)
{
    for (size_t i = 0; paid != NULL && i < paid->match.count; i++) {
        if (paid->match.accounts[i] == account && paid->match.bounds[i] == bounds) {
            return &paid->delays[i];
        }
    }
    return NULL;
}

void accounts__plan(struct limit_state *state, const struct caller *caller,
                    const struct demand *demand, const struct limit_plan *paid,
                    struct limit_plan *out)
{
    struct limit_match *match = &out->match;
    accounts__match(state, caller, match);
    out->slowest = (struct limit_delay){0};
    for (size_t i = 0; i < match->count; i++) {
        struct limit_account *account = match->accounts[i];
        const struct rule *rule = &account->rule->rule;
        /* A login passes here twice. Address rules apply only before the password check (CLAIMED), and the other
         * rules only after it (VERIFIED). */
        bool is_skipped =
            demand->login == (rule->scope == RULE_ADDRESS ? LOGIN_VERIFIED : LOGIN_CLAIMED);
        match->bounds[i] &= is_skipped ? 0 : demand->bounds;
        const struct limit_delay *paid_delay = find_paid(paid, account, match->bounds[i]);
        struct limit_delay delay =
            paid_delay != NULL ? *paid_delay : delay_of(account, match->bounds[i], caller, demand);
        /* An exceeded report-only rule is counted in the metrics, but neither delays nor is charged. */
        if (delay.rule != NULL && rule->is_report_only) {
            if (!demand->skips_reports) {
                rules__count_exceeded(delay.rule, delay.bound, caller);
            }
            match->bounds[i] = 0;
            delay = (struct limit_delay){0};
        }
        out->is_paid[i] = paid_delay != NULL;
        out->delays[i] = delay;
        out->slowest = delay.due > out->slowest.due ? delay : out->slowest;
    }
}

/* Takes the demand's cost from the account's buckets. `sign` is 1 for a charge, and -1 for a refund. */
static void charge_demand(struct limit_account *account, unsigned bounds,
                          const struct demand *demand, double sign)
{
    if (demand->login == LOGIN_NONE) {
        charge(account, bounds, RULE_REQUESTS, sign * (double)demand->requests);
        charge(account, bounds, RULE_WRITE_BYTES, sign * (double)demand->write_bytes);
        charge(account, bounds, RULE_READ_BYTES, sign * (double)demand->read_bytes);
    } else if (bounds != 0) {
        account->logins.tokens = login_balance(account) - sign;
    }
}

void accounts__charge(const struct limit_plan *plan, const struct caller *caller,
                      const struct demand *demand)
{
    for (size_t i = 0; i < plan->match.count; i++) {
        if (!plan->is_paid[i]) {
            charge_demand(plan->match.accounts[i], plan->match.bounds[i], demand, 1);
        }
    }
    accounts__count_connection(&plan->match, caller->origin);
}

void accounts__refund(const struct limit_match *match, const struct demand *demand)
{
    for (size_t i = 0; i < match->count; i++) {
        charge_demand(match->accounts[i], match->bounds[i], demand, -1);
    }
}
