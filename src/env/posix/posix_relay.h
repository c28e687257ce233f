/* Passes TCP connections on to one of several servers, byte for byte.
 *
 * Bytes go from socket to socket through pipes (splice(2)): they are not copied. A client that has ended
 * its half still gets the rest of the answer. A server that cannot be reached is left out until it
 * can be again; while none can, each new client tries them all.
 *
 * Of several servers the ones with the lowest priority number are used, by their weights; without
 * weights one after the other (RFC 2782, as etcd's gateway does it).
 *
 * Each connection resolves its server's name and tries all addresses, by net_connect().
 *
 * Threads: loop thread only.
 * Failure: a connection that fails is closed, at both ends. */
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
    uint64_t retry_ns; /* from one try of a server that is left out to the next */
    const struct log *log;
};

/* Runs the loop until the process exits. */
[[noreturn]] void posix_relay_run(const struct relay_options *options);

#endif
