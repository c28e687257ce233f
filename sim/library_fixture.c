#include "library_fixture.h"

#include "client/client_rpc.h"
#include "state/mvcc/mvcc.h"

#include "unit.h"

#include <inttypes.h>
#include <stdio.h>

#define STEP_NS (100 * NS_PER_MS)
/* Elections take part of this. A member gives a lost proposal up after 7 s. */
#define CALL_NS_MAX (10 * NS_PER_SEC)
#define WATCH_SILENCE_NS_MAX (15 * NS_PER_SEC)
#define NAMES 4

#define APP_FAIL(app, format, ...)                                                                 \
    ((app)->site->failure.text[0] != 0                                                             \
         ? (void)0                                                                                 \
         : (void)errf(&(app)->site->failure, ERR_INVALID, "%.3f s, application %u: " format,       \
                      (double)now_of(app) / (double)NS_PER_SEC, (app)->number, __VA_ARGS__))

static mono_ns now_of(const struct app *app)
{
    return sim_now(app->site->cluster.sim);
}

static void check_age(struct app *app, const char *what, mono_ns since, uint64_t limit)
{
    mono_ns from = since > app->site->available_since ? since : app->site->available_since;
    if (app->number != APP_ONE_ENDPOINT && from != UINT64_MAX && now_of(app) > from + limit) {
        APP_FAIL(app, "%s hangs although a majority is reachable", what);
    }
}

/* Returns the store of the member that has applied the most. */
static struct mvcc *newest_store(struct site *site)
{
    struct mvcc *newest = NULL;
    for (unsigned at = 0; at < MEMBERS; at++) {
        if (sim_is_up(site->cluster.members[at].host)) {
            struct mvcc *mvcc = cluster_server(&site->cluster, at)->machine->mvcc;
            newest = newest == NULL || mvcc_revision(mvcc) > mvcc_revision(newest) ? mvcc : newest;
        }
    }
    return newest;
}

/* ---- locks ----------------------------------------------------------------------------------- */

static bool believes_held(const struct app_claim *claim)
{
    return claim->state == CLAIM_HELD && claim->lease == claim->app->lease;
}

static void check_alone(const struct app_claim *claim)
{
    for (unsigned i = 0; i < APPS * CLAIMS; i++) {
        const struct app_claim *other = &claim->app->site->apps[i / CLAIMS].claims[i % CLAIMS];
        if (believes_held(other) && strcmp(other->name, claim->name) == 0 &&
            (other->app != claim->app || other->thread != claim->thread)) {
            APP_FAIL(claim->app, "%s has a second holder in application %u", claim->name,
                     i / CLAIMS);
        }
    }
}

static void check_held(const struct app_claim *claim)
{
    struct mvcc *store = newest_store(claim->app->site);
    struct key_version version;
    if (mvcc_revision(store) >= client_contender_revision(claim->contender) &&
        !mvcc_get_version(store, client_contender_key(claim->contender), &version)) {
        APP_FAIL(claim->app, "it holds %s, but the key is gone", claim->name);
    }
}

static void claim_drop(struct app_claim *claim)
{
    client_contender_free(&claim->contender);
    claim->state = CLAIM_FREE;
}

static void claim_on_done(struct client_contender *contender, const char *error, void *ctx)
{
    struct app_claim *claim = ctx;
    struct app *app = claim->app;
    bool is_taken = claim->state == CLAIM_TRYING && strcmp(error, CLIENT_LOCKED) == 0;
    if (error[0] != 0 && !is_taken && claim->lease == app->lease && !app->site->is_restoring) {
        APP_FAIL(app, "%s has failed: %s", claim->name, error);
    }
    if (error[0] != 0 || claim->state == CLAIM_RELEASING) {
        claim_drop(claim);
        return;
    }
    if (!app->site->is_restoring) {
        check_alone(claim);
    }
    claim->state = CLAIM_HELD;
    app->site->locks++;
}

static void claim_start(struct app_claim *claim)
{
    struct app *app = claim->app;
    unsigned name = (unsigned)sim_rng_below(&app->rng, NAMES);
    const uint8_t value = (uint8_t)sim_rng_below(&app->rng, 3);
    snprintf(claim->name, sizeof(claim->name), "lock%u", name % NAMES);
    claim->state = sim_rng_chance(&app->rng, 30) ? CLAIM_TRYING : CLAIM_WAITING;
    claim->since = now_of(app);
    claim->lease = app->lease;
    claim->thread = sim_rng_below(&app->rng, 2);
    const struct client_contender_options options = {
        .client = app->client,
        .lease = app->lease,
        .owner = claim->thread,
        .name = slice_str(claim->name),
        .value = slice_of(&value, name == 0),
        .is_election = name == 0,
        .is_try = claim->state == CLAIM_TRYING,
    };
    claim->contender = client_contender_start(&options, claim_on_done, claim);
}

static void claim_release(struct app_claim *claim)
{
    claim->state = CLAIM_RELEASING;
    claim->since = now_of(claim->app);
    client_contender_leave(claim->contender, UINT64_MAX, claim_on_done, claim);
    if (sim_rng_chance(&claim->app->rng, 20)) {
        claim_drop(claim);
    }
}

static void claim_step(struct app_claim *claim)
{
    struct app *app = claim->app;
    bool is_finishing = app->site->is_finishing;
    switch (claim->state) {
    case CLAIM_FREE:
        if (app->lease != 0 && !is_finishing &&
            sim_rng_chance(&app->rng, app->site->is_eager ? 100 : 5)) {
            claim_start(claim);
        }
        break;
    case CLAIM_WAITING:
        if (!is_finishing && sim_rng_chance(&app->rng, 2)) {
            claim_release(claim);
        }
        break;
    case CLAIM_HELD:
        if (believes_held(claim)) {
            check_held(claim);
        }
        if (is_finishing || (!app->keeps_locks && sim_rng_chance(&app->rng, 10))) {
            claim_release(claim);
        }
        break;
    case CLAIM_TRYING:
    case CLAIM_RELEASING:
        check_age(app, claim->name, claim->since, CALL_NS_MAX);
        break;
    }
}

static void session_on_ready(struct client_session *session, const char *error, void *ctx)
{
    struct app *app = ctx;
    app->lease = client_session_lease(session);
    if (error[0] != 0) {
        APP_FAIL(app, "its session has ended: %s", error);
    }
}

static void session_on_lost(struct client_session *session, const char *error, void *ctx)
{
    struct app *app = ctx;
    bool has_expired =
        app->number == APP_SHORT_SESSION && strcmp(error, CLIENT_LEASE_NOT_FOUND) == 0;
    if (!has_expired && !app->site->is_restoring) {
        APP_FAIL(app, "its session has ended: %s", error);
    }
    Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    revoke.id = app->lease;
    (void)client_rpc_start(app->client, METHOD_LEASE_REVOKE, &revoke, UINT64_MAX, NULL, NULL);
    client_session_free(&app->session);
    app->lease = 0;
    app->site->lost_sessions++;
}

static void session_start(struct app *app)
{
    const struct client_session_options options = {
        .client = app->client,
        .keeper = app->keeper,
        .ttl_s = app->number == APP_SHORT_SESSION ? 3 + (int64_t)sim_rng_below(&app->rng, 7) : 90,
        .ready = session_on_ready,
        .lost = session_on_lost,
        .ctx = app,
    };
    app->session = client_session_open(&options);
}

/* ---- reads, writes and watches --------------------------------------------------------------- */

static void check_event(struct app_watch *watch, const Mvccpb__KeyValue *kv)
{
    struct app *app = watch->app;
    int64_t *applied_at = &app->site->applied_at[get_le32(kv->value.data)];
    if (watch->version != 0 && kv->version != watch->version + 1) {
        APP_FAIL(app, "a watch skips from version %" PRId64 " to %" PRId64, watch->version,
                 kv->version);
    }
    if (*applied_at != 0 && *applied_at != kv->mod_revision) {
        APP_FAIL(app, "the write of revision %" PRId64 " was applied twice", *applied_at);
    }
    *applied_at = kv->mod_revision;
    watch->version = kv->version;
    watch->heard_at = now_of(app);
}

static void watch_on_update(struct client_watch *from, const struct client_watch_update *update,
                            void *ctx)
{
    struct app_watch *watch = ctx;
    for (size_t i = 0; i < update->response->n_events; i++) {
        check_event(watch, update->response->events[i]->kv);
    }
    if (!update->is_end) {
        return;
    }
    if (!watch->app->site->is_restoring || update->status != GRPC_OUT_OF_RANGE) {
        APP_FAIL(watch->app, "a watch has ended: %s", update->error);
    }
    watch->app->site->ended_watches++;
    watch->version = 0;
    client_watch_free(&watch->watch);
}

static void watch_step(struct app_watch *watch)
{
    const struct client_watch_options options = {.key = SLICE("w")};
    if (watch->watch == NULL) {
        watch->watch = client_watch_start(watch->watcher, &options, watch_on_update, watch);
    }
    check_age(watch->app, "a watch", watch->heard_at, WATCH_SILENCE_NS_MAX);
}

static void app_on_read(void *ctx, const struct client_result *result, void *reply)
{
    struct app *app = ctx;
    app->read_since = 0;
    if (reply == NULL && app->number != APP_ONE_ENDPOINT &&
        app->site->available_since != UINT64_MAX) {
        APP_FAIL(app, "a read has failed: %s", result->error);
    }
}

void site_write(struct site *site, struct app *app)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    uint8_t number[4];
    assert_true(site->write_count < WRITES_MAX);
    put_le32(number, site->write_count++);
    put.key = pb_binary(SLICE("w"));
    put.value = pb_binary(slice_of(number, sizeof(number)));
    sim_enter(app->host);
    (void)client_rpc_start(app->client, METHOD_PUT, &put, UINT64_MAX, NULL, NULL);
    sim_leave(app->host);
}

/* ---- applications ---------------------------------------------------------------------------- */

static bool app_step(struct sim_host *host, void *ctx)
{
    struct app *app = ctx;
    if (app->session == NULL) {
        session_start(app);
    }
    for (unsigned i = 0; i < CLAIMS; i++) {
        claim_step(&app->claims[i]);
    }
    for (unsigned i = 0; i < WATCHES; i++) {
        watch_step(&app->watches[i]);
    }
    if (app->read_since != 0) {
        check_age(app, "a read", app->read_since, CALL_NS_MAX);
    } else if (sim_rng_chance(&app->rng, 10)) {
        Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
        range.key = pb_binary(SLICE("w"));
        app->read_since = now_of(app);
        (void)client_rpc_start(app->client, METHOD_RANGE, &range, UINT64_MAX, app_on_read, app);
    }
    return true;
}

static bool app_main(struct sim_host *host, void *ctx)
{
    static const char *const endpoints[] = {"10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"};
    struct app *app = ctx;
    const struct client_options options = {
        .endpoints = endpoints,
        .endpoint_count = app->number == APP_ONE_ENDPOINT ? 1 : MEMBERS,
        .dial_timeout_ns = 2 * NS_PER_SEC,
        .username = "root",
        .password = "secret",
    };
    struct errbuf why;
    assert_int_equal(
        client_new(sim_host_env(host), sim_host_loop(host), &options, &app->client, &why), ERR_OK);
    app->keeper = client_keeper_new(app->client);
    for (unsigned i = 0; i < CLAIMS; i++) {
        app->claims[i].app = app;
    }
    for (unsigned i = 0; i < WATCHES; i++) {
        app->watches[i].app = app;
        app->watches[i].watcher = client_watcher_new(app->client, true);
    }
    return true;
}

static bool app_close(struct sim_host *host, void *ctx)
{
    struct app *app = ctx;
    for (unsigned i = 0; i < CLAIMS; i++) {
        claim_drop(&app->claims[i]);
    }
    for (unsigned i = 0; i < WATCHES; i++) {
        client_watch_free(&app->watches[i].watch);
        client_watcher_free(&app->watches[i].watcher);
    }
    client_session_free(&app->session);
    client_keeper_free(&app->keeper);
    client_free(&app->client);
    return true;
}

void site_start(struct site *site)
{
    site->available_since = sim_now(site->cluster.sim);
    for (unsigned i = 0; i < APPS; i++) {
        struct app *app = &site->apps[i];
        app->site = site;
        app->number = i;
        app->rng = sim_derive_rng(site->cluster.sim, "application", i);
        app->host = sim_host_new(site->cluster.sim, "application");
        sim_host_drift(app->host, (int32_t)sim_rng_below(&app->rng, 2000) - 1000);
        sim_boot(app->host, app_main, app);
    }
}

void site_run(struct site *site, uint64_t ns)
{
    for (uint64_t passed = 0; passed < ns && site->failure.text[0] == 0; passed += STEP_NS) {
        for (unsigned i = 0; i < APPS && !site->is_restoring; i++) {
            struct app *app = &site->apps[i];
            assert_true(sim_call(app->host, app_step, app));
            if (sim_rng_chance(&app->rng, 8)) {
                site_write(site, app);
            }
        }
        cluster_run(&site->cluster, STEP_NS);
    }
}

static bool has_claims(const struct site *site)
{
    for (unsigned i = 0; i < APPS * CLAIMS; i++) {
        if (site->apps[i / CLAIMS].claims[i % CLAIMS].state != CLAIM_FREE) {
            return true;
        }
    }
    return false;
}

static void check_at_rest(struct app *app)
{
    struct mvcc *store = newest_store(app->site);
    struct key_version version;
    for (unsigned name = 0; name < NAMES; name++) {
        char key[32];
        snprintf(key, sizeof(key), "lock%u/%" PRIx64, name, (uint64_t)app->lease);
        if (mvcc_get_version(store, slice_str(key), &version)) {
            APP_FAIL(app, "%s exists after its release", key);
        }
    }
    for (unsigned i = 0; i < WATCHES && mvcc_get_version(store, SLICE("w"), &version); i++) {
        if (app->watches[i].version != version.version) {
            APP_FAIL(app, "a watch is silent since version %" PRId64, app->watches[i].version);
        }
    }
}

void site_finish(struct site *site)
{
    site->is_finishing = true;
    /* A restore can revive a lease that nobody renews. Its keys block their locks until it expires. */
    for (unsigned seconds = 0; seconds < 3 || (has_claims(site) && seconds < 100); seconds++) {
        site_run(site, NS_PER_SEC);
    }
    site_write(site, &site->apps[0]);
    cluster_run(&site->cluster, 8 * NS_PER_SEC);
    for (unsigned i = 0; i < APPS; i++) {
        check_at_rest(&site->apps[i]);
    }
    if (has_claims(site)) {
        APP_FAIL(&site->apps[0], "%s", "a waiter never gets a free lock");
    }
    for (unsigned i = 0; i < APPS; i++) {
        assert_true(sim_call(site->apps[i].host, app_close, &site->apps[i]));
        assert_int_equal(sim_exit(site->apps[i].host), 0);
    }
    cluster_discard(&site->cluster);
}
