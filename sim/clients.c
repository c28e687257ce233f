#include "clients_priv.h"

#include <stdio.h>

#define CALL_NS (4 * NS_PER_SEC)

/* ---- workers --------------------------------------------------------------------------------- */

static void on_timer(struct timer *timer)
{
    struct worker *worker = CONTAINER_OF(timer, struct worker, timer);
    worker->next(worker);
}

void worker_pause(struct worker *worker, uint64_t ns, void (*next)(struct worker *worker))
{
    worker->next = next;
    timer_start(worker->clients->loop, &worker->timer,
                loop_now(worker->clients->loop) + worker_below(worker, ns + 1));
}

void worker_start_rpc(struct worker *worker, enum method_id method, const void *request,
                      client_rpc_fn *done)
{
    client_rpc_start(worker->clients->client, method, request,
                     loop_now(worker->clients->loop) + CALL_NS, done, worker);
}

/* What a server says when it is not to blame. */
static bool is_excusable(uint32_t status, const char *message)
{
    bool is_learner = strcmp(message, "etcdserver: rpc not supported for learner") == 0;
    return is_learner || status == GRPC_UNAVAILABLE || status == GRPC_DEADLINE_EXCEEDED ||
           status == GRPC_CANCELED || status == GRPC_RESOURCE_EXHAUSTED;
}

bool worker_check_result(struct worker *worker, const struct client_result *result)
{
    struct world *world = worker->clients->world;
    world_note(world, result->status);
    if (result->status == GRPC_OK) {
        world->result->responses++;
        worker->record->responses++;
        worker->record->responded_at = worker_now(worker);
        return true;
    }
    world->result->errors++;
    SAY(world, worker->name, "error: %s", result->error);
    if (!is_excusable(result->status, result->message)) {
        verdict_fail(world->verdict, "%s: %s", worker->name, result->error);
    }
    return false;
}

/* ---- a host of clients ----------------------------------------------------------------------- */

static void start_worker(struct clients *clients, unsigned host, unsigned at)
{
    struct worker *worker = &clients->workers[at];
    worker->clients = clients;
    worker->record = &clients->world->workers[host][at];
    worker->number = host * WORKERS_MAX + at;
    snprintf(worker->name, sizeof(worker->name), "c%u.%u", host + 1, at + 1);
    worker->rng = clients_derive_rng(clients, worker->name);
    timer_init(&worker->timer, on_timer);
    arena_init(&worker->arena);
    static void (*const kinds[CLIENT_HOSTS][WORKERS_MAX])(struct worker *worker) = {
        {watch_worker_start, lease_worker_start, lease_worker_start, request_worker_start,
         lock_worker_start, request_worker_start},
        {watch_worker_start, request_worker_start, lock_worker_start, lock_worker_start,
         request_worker_start, lease_worker_start},
    };
    kinds[host][at](worker);
}

/* A watch or a renewal that begins before users do would end with them. */
static void start_workers(struct timer *timer)
{
    struct clients *clients = CONTAINER_OF(timer, struct clients, start);
    const struct world *world = clients->world;
    if (world->options.has_users && !world->users_are_ready) {
        timer_start(clients->loop, timer, loop_now(clients->loop) + 50 * NS_PER_MS);
        return;
    }
    clients->worker_count = world->options.workers;
    for (unsigned i = 0; i < clients->worker_count; i++) {
        start_worker(clients, clients->number, i);
    }
    if (world->options.has_users) {
        user_start(clients);
    }
}

struct boot {
    struct world *world;
    unsigned host;
};

/* The client has the endpoints of the hosts from `first` on. */
static struct client *connect_from(struct clients *clients, const char *username, unsigned first)
{
    const struct world *world = clients->world;
    char names[MEMBERS_MAX][32];
    const char *endpoints[MEMBERS_MAX];
    struct client *client = NULL;
    struct client_options options = {
        .endpoints = endpoints + first,
        .endpoint_count = world->options.hosts - first,
        .keepalive_ns = 5 * NS_PER_SEC,
        .keepalive_timeout_ns = 2 * NS_PER_SEC,
        .username = username,
        .password = USERS_PASSWORD,
    };
    struct errbuf why;
    for (unsigned i = 0; i < world->options.hosts; i++) {
        snprintf(names[i], sizeof(names[i]), "10.0.0.%u:2379", i + 1);
        endpoints[i] = names[i];
    }
    if (client_new(sim_host_env(clients->host), clients->loop, &options, &client, &why) != ERR_OK) {
        fatal("%s", why.text);
    }
    return client;
}

/* Connects a client of the program on a host, or of a user in it. */
struct client *clients_connect(struct clients *clients, const char *username)
{
    const struct options *options = &clients->world->options;
    bool uses_replica = options->has_replica && clients->number == options->replica_clients;
    return connect_from(clients, username, uses_replica ? options->hosts - 1 : 0);
}

static bool run_clients(struct sim_host *host, void *ctx)
{
    const struct boot *boot = ctx;
    struct world *world = boot->world;
    struct clients *clients = NEW(struct clients);
    world->clients[boot->host] = clients;
    clients->world = world;
    clients->host = host;
    clients->number = boot->host;
    clients->loop = sim_host_loop(host);
    clients->client = clients_connect(clients, world->options.has_users ? "root" : NULL);
    clients->watcher = client_watcher_new(clients->client, false);
    clients->keeper = client_keeper_new(clients->client);
    if (boot->host == 0) {
        operator_start(clients);
    }
    if (boot->host == 1 && world->options.hosts > world->options.members) {
        const char *user = world->options.has_users ? "root" : NULL;
        members_operator_start(clients, world->options.has_replica ? connect_from(clients, user, 0)
                                                                   : clients->client);
    }
    if (boot->host == 0 && world->options.has_users) {
        rights_operator_start(clients);
    }
    timer_init(&clients->start, start_workers);
    start_workers(&clients->start);
    return true;
}

void clients_boot(struct world *world, unsigned host)
{
    struct boot boot = {.world = world, .host = host};
    world->client_boots[host]++;
    sim_boot(world->client_hosts[host], run_clients, &boot);
}

bool clients_are_done(struct world *world, unsigned host, const char **why)
{
    struct clients *clients = world->clients[host];
    for (unsigned i = 0; i < clients->worker_count; i++) {
        struct worker *worker = &clients->workers[i];
        if (worker->is_content != NULL ? !worker->is_content(worker, why) : !worker->is_done) {
            *why = worker->name;
            return false;
        }
    }
    return true;
}
