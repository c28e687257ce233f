/* A TCP proxy that forwards each connection to one of several servers, for `etcd gateway`.
 *
 * Bytes move between the sockets through pipes (splice(2)), without being copied. A client that has closed its
 * sending side still gets the rest of the response. An unreachable server is skipped until a probe succeeds; while
 * all are unreachable, each new connection tries them all.
 *
 * The servers with the lowest priority number are chosen by weight, or round-robin if they have no weights (RFC
 * 2782, as in upstream's gateway).
 *
 * Each connection resolves its server's name and tries all addresses, with net_connect().
 *
 * Threads: loop thread only.
 * Failure: a connection that fails is closed at both ends. */
#ifndef ENV_POSIX_RELAY_H
#define ENV_POSIX_RELAY_H

#include "base/log.h"
#include "env/loop.h"

struct relay_server {
    const char *host; /* a name or an address */
    uint16_t port;
    uint16_t priority;
    uint16_t weight;
};

struct relay_options {
    struct env *env; /* from posix_env_new() */
    struct loop *loop;
    struct listener *listener; /* without an accept function */
    const struct relay_server *servers;
    size_t server_count;
    uint64_t retry_ns; /* interval between probes of an unreachable server */
    const struct log *log;
};

/* Runs the loop until the process exits. */
[[noreturn]] void posix_relay_run(const struct relay_options *options);

#endif
