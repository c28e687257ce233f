/* The harness of the growth test: cost grows no faster than the job.
 *
 * A case runs twice in a new simulated cluster, at sizes N and 10 N. Its `prepare` is not measured.
 * During its `run` the harness counts the members' work (base/work.h), and fails the test if
 *
 *   1. the total, with that of other threads, grows faster than N log N (or than log N), or
 *   2. one event-loop iteration exceeds GROWTH_TURN_STEPS_MAX.
 *
 *     static void read_all(struct growth *g)
 *     {
 *         growth_call(g, "Range key=k/ range_end=k0");
 *     }
 *     GROWTH_CASE(range_of_all_keys, .prepare = growth_put_keys, .run = read_all)
 *
 * Requests are text in the syntax of sim/fuzz/script.h, and go through gRPC to the member
 * `g->member`. GROWTH=1 in the environment prints the counts, and GROWTH=word runs only the cases
 * with that word in their name. */
#ifndef SIM_GROWTH_GROWTH_H
#define SIM_GROWTH_GROWTH_H

#include "cluster_fixture.h"

#include "client/client_stream.h"
#include "codec/proto/methods.h"
#include "server/background/tasks.h"
#include "unit.h"

/* About 3 ms. An iteration has several budgets of up to 1 ms each (server/server_priv.h). */
#define GROWTH_TURN_STEPS_MAX ((uint64_t)300000)

#define GROWTH_FORMAT(at) __attribute__((format(printf, at, (at) + 1)))

struct growth {
    unsigned n; /* the size of this run */
    struct cluster cluster;
    unsigned member;       /* that the client is connected to; at first the leader */
    struct buf reply;      /* of the call that ended last */
    unsigned pending;      /* calls in flight */
    bool accepts_failures; /* otherwise a failed call fails the test */
    unsigned failures;

    /* The harness's. */
    struct sim_host *host;
    struct client *client;
    struct list streams;
    struct arena arena;
    uint64_t counted[CLUSTER_MEMBERS_MAX];
    uint64_t steps;
    uint64_t turn_steps;
    uint64_t kinds; /* a bit for each kind of request that has succeeded */
};

struct growth_case {
    const char *name;
    void (*prepare)(struct growth *g); /* may be NULL */
    void (*run)(struct growth *g);
    unsigned n;           /* the smaller size; 0: 1,000. With ETCDC_LONG=1, four times that */
    unsigned members;     /* 0: one */
    const char *flags[4]; /* of every member */
    bool is_logarithmic;  /* the job does not depend on the size */
    /* For an exception that invariant 10 of ARCHITECTURE.md states: one iteration may take this
     * many more steps for each of the N items. */
    unsigned turn_steps_per_item;
    const struct background_task *tasks[20]; /* background tasks that `run` gives work to */
    uint64_t kinds;                          /* the harness's: growth.kinds of the last run */
    bool has_passed;
    struct growth_case *next;
};

void growth_register(struct growth_case *c);
/* Returns the first of all cases of the program. */
struct growth_case *growth_cases(void);
void growth_check(struct growth_case *c);

#define GROWTH_CASE(name_, ...)                                                                    \
    static struct growth_case name_##_case = {.name = #name_, __VA_ARGS__};                        \
    __attribute__((constructor)) static void name_##_case_register(void)                           \
    {                                                                                              \
        growth_register(&name_##_case);                                                            \
    }                                                                                              \
    FULL_TEST(growth, name_)                                                                       \
    {                                                                                              \
        growth_check(&name_##_case);                                                               \
    }

/* ---- calls ----------------------------------------------------------------------------------- */

/* Replaces the client, which ends its calls and streams. `user` may be NULL; the password is "p". */
void growth_connect(struct growth *g, unsigned member, const char *user);
/* Starts a call, such as "Put key=a value=x*100", and does not wait. */
GROWTH_FORMAT(2) void growth_start(struct growth *g, const char *format, ...);
/* Runs until at most `pending` calls are in flight. */
void growth_wait(struct growth *g, unsigned pending);
/* Starts a call and waits for all calls. */
GROWTH_FORMAT(2) void growth_call(struct growth *g, const char *format, ...);
/* Calls `count` times, 50 at a time. The format gets the number of the call, from 0, as an unsigned;
 * write %1$u to use it repeatedly. */
void growth_call_each(struct growth *g, unsigned count, const char *format);
/* The same for operations such as "request_put{ key=k/%06u }", 100 in each Txn. */
void growth_txn_each(struct growth *g, unsigned count, const char *format);
/* Starts N calls, with the numbers from 1 to N in a scattered order, and does not wait for them. They arrive in bursts
 * of a fixed size, because an iteration decodes all the requests that it has read. */
void growth_start_scattered(struct growth *g, const char *format);
/* Puts N keys, from k/000000 on. */
void growth_put_keys(struct growth *g);
/* Enables authentication, with the users "root" and "app", who may use the keys of growth_put_keys(). */
void growth_enable_auth(struct growth *g);
/* Decodes `g->reply`. The result lives until the end of the run. */
const void *growth_reply(struct growth *g, const ProtobufCMessageDescriptor *type);

/* ---- streams --------------------------------------------------------------------------------- */

/* Owned by the harness until the client is replaced or the run ends. */
struct growth_stream {
    struct client_stream stream;
    enum method_id method;
    uint64_t messages; /* received */
    uint64_t bytes;
    bool is_ended;
    /* May be set: called for each response, which is borrowed. */
    void (*on_message)(struct growth_stream *stream, struct slice message);
    void *ctx;
    struct list link;
};

struct growth_stream *growth_open(struct growth *g, enum method_id method);
/* Sends the fields of one request, such as "create_request{ key=a }". */
GROWTH_FORMAT(3)
void growth_send(struct growth *g, struct growth_stream *stream, const char *format, ...);
void growth_cancel(struct growth *g, struct growth_stream *stream);
/* Runs until *counter is at least `value`. */
void growth_wait_count(struct growth *g, const uint64_t *counter, uint64_t value);

/* ---- members --------------------------------------------------------------------------------- */

/* Stops a member cleanly. Its work until the exit counts, the exit itself only in the total. */
void growth_stop(struct growth *g, unsigned member);
/* Starts it again. Reading the data directory precedes the first iteration: it counts only in the
 * total. */
void growth_boot(struct growth *g, unsigned member);

#endif
