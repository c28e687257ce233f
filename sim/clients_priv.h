/* Shared by clients*.c. A client host runs one program with several workers. All of this is the
 * program's memory. */
#ifndef SIM_CLIENTS_PRIV_H
#define SIM_CLIENTS_PRIV_H

#include "world_priv.h"

#include "base/mem_scope.h"
#include "check_watch.h"
#include "client/client_rpc.h"
#include "client/keeper.h"
#include "client/lock/contender.h"
#include "client/lock/session.h"
#include "client/watcher.h"

struct worker {
    struct clients *clients;
    struct worker_record *record; /* the world's */
    unsigned number;              /* in the whole world */
    char name[16];
    struct sim_rng rng;
    struct timer timer;
    void (*next)(struct worker *worker); /* what the timer does */
    bool is_done;                        /* in PHASE_REST */
    struct arena arena;                  /* of the request under way */
    union {
        struct request_worker *request;
        struct watch_worker *watch;
        struct lease_worker *lease;
        struct lock_worker *lock;
    } as;
    bool (*is_content)(struct worker *worker, const char **why); /* NULL: when it is done */
};

struct clients {
    struct world *world;
    struct sim_host *host;
    unsigned number; /* of the host */
    struct loop *loop;
    struct client *client;
    struct client_watcher *watcher;
    struct client_keeper *keeper;
    struct timer start; /* of the workers, once there are users */
    struct worker workers[WORKERS_MAX];
    unsigned worker_count;
};

static inline mono_ns worker_now(const struct worker *worker)
{
    return sim_now(worker->clients->world->sim);
}

static inline uint64_t worker_below(struct worker *worker, uint64_t limit)
{
    return sim_rng_below(&worker->rng, limit);
}

static inline bool worker_chance(struct worker *worker, unsigned percent)
{
    return sim_rng_chance(&worker->rng, percent);
}

/* Returns the generator of the client with this unique name. It differs after each restart of the host. */
static inline struct sim_rng clients_derive_rng(const struct clients *clients, const char *name)
{
    const struct world *world = clients->world;
    return sim_derive_rng(world->sim, name, world->client_boots[clients->number]);
}

/* `username` NULL: none. */
struct client *clients_connect(struct clients *clients, const char *username);
/* Calls `next` after a while: up to `ns`. */
void worker_pause(struct worker *worker, uint64_t ns, void (*next)(struct worker *worker));
void worker_start_rpc(struct worker *worker, enum method_id method, const void *request,
                      client_rpc_fn *done);
/* A request has ended. False: with an error, which is one that faults explain. */
bool worker_check_result(struct worker *worker, const struct client_result *result);

void operator_start(struct clients *clients);
/* clients_users.c: makes users, and then gives and takes rights; a user who needs them. */
#define USERS_PASSWORD "secret"
void rights_operator_start(struct clients *clients);
void user_start(struct clients *clients);
void members_operator_start(struct clients *clients, struct client *client);
void request_worker_start(struct worker *worker);
void watch_worker_start(struct worker *worker);
void lease_worker_start(struct worker *worker);
void lock_worker_start(struct worker *worker);

#endif
