/* A fair queue for password hashing. A turn is one bcrypt job in this queue.
 *
 * bcrypt takes 45 ms of CPU time. At most PASSWORD_TURNS_MAX jobs run on the pool concurrently, and the others wait,
 * so that one thread of the pool stays free.
 *
 * Waiting turns are served round robin on four levels: administrators and all others, the users of each class, the
 * hosts of each user, and the passwords from each host. Clients that repeat a stale password therefore delay
 * mostly themselves.
 *
 * Ownership: a turn is embedded in the request that waits for it. It belongs to the queue from password_turn_take()
 *            until done(), finish_if_no_hash_needed() or password_turn_leave().
 * Threads:   loop thread only; run() on the pool.
 * Failure:   the memory of waiting turns is bounded; beyond the bound a turn is rejected. */
#ifndef API_PASSWORD_TURN_H
#define API_PASSWORD_TURN_H

#include "env/loop.h"

/* The number of passwords that are hashed concurrently: one less than the pool has threads. */
#define PASSWORD_TURNS_MAX 3
/* Memory that all waiting turns may take together. */
#define PASSWORD_TURNS_BYTES ((uint64_t)32 * 1024 * 1024)
/* Additional memory that is reserved for the first turn of a user, or of an administrator's host or password. */
#define PASSWORD_TURNS_RESERVE_BYTES ((uint64_t)8 * 1024 * 1024)

struct password_group;
struct password_turn;
struct password_turns;

struct password_turn {
    /* Set by the caller. */
    void (*run)(struct password_turn *turn);  /* hashes, on the pool */
    void (*done)(struct password_turn *turn); /* called on the loop after run() */
    /* Called after a wait, before run(). Returns true if no hash is needed any more and the callback has completed
     * the request. May be NULL. */
    bool (*finish_if_no_hash_needed)(struct password_turn *turn);
    uint64_t bytes;    /* memory that the request holds while it waits */
    bool is_admin;     /* The user has the role root, or manages users. */
    uint64_t user;     /* a hash of the name */
    uint64_t host;     /* http_origin.client */
    uint64_t password; /* the start of its keyed digest; 0 unless it is a login */

    /* Private to the queue. */
    struct password_turns *turns;
    struct password_group *group; /* of its password, while it waits */
    struct job job;
    struct list link; /* empty unless the turn waits */
};

struct password_turns *password_turns_new(struct loop *loop, struct executor *pool);
void password_turns_free(struct password_turns **turns); /* no turn waits or runs; safe on NULL */

/* Runs or queues the turn. Returns false if the queue is full. */
bool password_turn_take(struct password_turns *turns, struct password_turn *turn);
/* Removes a waiting turn from the queue and returns true. Returns false if it is not waiting; a running turn still
 * gets done(). */
bool password_turn_leave(struct password_turn *turn);

size_t password_turns_waiting(const struct password_turns *turns);

#endif
