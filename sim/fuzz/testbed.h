/* Whole members and one client host in a simulated world, for fuzz targets.
 *
 * Member 1 bootstraps a cluster alone. Member 2 joins with --initial-cluster-state=existing, and member 3 with --join.
 * The testbed aborts if one of these properties is violated:
 *
 *   1. A member that has started does not exit unless it is removed, and starts again after any stop or crash.
 *   2. The invariants of Raft and of all stores hold (testbed_check).
 *   3. The replicated state is a function of the applied index: on all members, after restarts with any flags, and in
 *      a replay of the whole WAL into an empty database (check_state.h).
 *   4. A clean stop completes and frees all memory.
 *   5. Every HTTP response is well-formed.
 *
 * With FUZZ_TRACE=1 in the environment, it prints the members' logs and the responses.
 *
 * Ownership: what is allocated between sim_enter() and sim_leave() of `client` is freed with the testbed.
 * Threads:   one. */
#ifndef SIM_FUZZ_TESTBED_H
#define SIM_FUZZ_TESTBED_H

#include "check_state.h"
#include "codec/http/http1_reader.h"
#include "server/server_priv.h"
#include "sim_member.h"

#define TESTBED_MEMBERS 3
#define TESTBED_FLAGS_MAX 16

struct testbed_member {
    struct sim_member sim;
    size_t fixed_flags;
    bool is_running; /* as far as the testbed has noticed */
    bool has_started;
    bool is_removed;
};

struct testbed {
    struct sim *sim;
    struct sim_host *client;
    struct timer alarm; /* the client's; it ends testbed_run() */
    struct testbed_member members[TESTBED_MEMBERS];
    /* For later starts: "name=value", or several of these joined by "+". The strings are borrowed. */
    const char *flags[TESTBED_FLAGS_MAX];
    size_t flag_count;
    uint64_t turns;
    bool is_tracing;
    bool may_refuse; /* waives property 1, if the member gives a reason */
    struct verdict verdict;
    struct check_state *state;
};

/* No member runs yet. */
struct testbed *testbed_new(void);
/* Checks properties 3 and 4. */
void testbed_free(struct testbed **bed);
__attribute__((format(printf, 1, 2), noreturn)) void testbed_fail(const char *format, ...);
__attribute__((format(printf, 2, 3))) void testbed_trace(const struct testbed *bed,
                                                         const char *format, ...);

/* Replaces an earlier flag of the same name. */
void testbed_flag(struct testbed *bed, const char *flag);
/* `at` is the member's number less 1. These do nothing if the member is in that state already, or was removed. */
void testbed_boot(struct testbed *bed, unsigned at);
void testbed_start(struct testbed *bed, unsigned at); /* also waits for a leader */
void testbed_stop(struct testbed *bed, unsigned at);
void testbed_kill(struct testbed *bed, unsigned at, enum sim_death death);
/* Creates the host if the member has never run. */
struct sim_host *testbed_host(struct testbed *bed, unsigned at);
/* Returns NULL unless the member has opened its data directory and runs. */
struct server *testbed_server(struct testbed *bed, unsigned at);

/* Runs the world for `ns`, or until *is_done, which may be NULL. */
void testbed_run(struct testbed *bed, uint64_t ns, const bool *is_done);
/* Checks properties 1 to 3. */
void testbed_check(struct testbed *bed, enum check_state_depth depth);

/* ---- HTTP/1.1 (testbed_http.c) --------------------------------------------------------------- */

/* It lives as long as the testbed. */
struct testbed_http {
    unsigned status; /* 0: the head has not arrived */
    struct buf body;
    struct http1_reader *reader;
    bool is_complete;
    bool may_be_pipelined; /* the server may have seen more than one request */
    bool is_over;          /* complete, or the connection is closed */
    bool is_head;
    struct buf output;
    struct sock *sock;
};

/* Sends a request, and runs the world until the response is complete or the request seems to wait for something.
 *
 * `head` is "METHOD target", and then header lines, separated by \n. The version and Content-Length are added, and
 * Host if it is missing. */
struct testbed_http *testbed_http(struct testbed *bed, unsigned at, const char *port,
                                  struct slice head, struct slice body);
/* The same for a server that is not a member. */
struct testbed_http *testbed_http_to(struct testbed *bed, const char *host, const char *port,
                                     struct slice head, struct slice body);
/* Consumes one request of an input: its head, an empty line, its body, and a form feed. */
void testbed_http_next(struct slice *input, struct slice *head_out, struct slice *body_out);
/* Aborts if the response claims to be JSON and is not a sequence of JSON values. */
void testbed_http_check_json(const struct testbed_http *http);

#endif
