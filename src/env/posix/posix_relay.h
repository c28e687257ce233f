/* Passes TCP connections on to one of several servers, byte for byte.
 *
 * Bytes go from socket to socket through pipes (splice(2)): they are not copied. A client that has ended
 * its half still gets the rest of the answer. A server that cannot be reached is left out until it
 * can be again; while none can, each new client tries them all.
 *
 * Of several servers the ones with the lowest priority number are used, by their weights; without
 * weights one after the other (RFC 2782, as etcd's gateway does it).
 *
 * Threads: one calls posix_relay_run(), which starts one per server to probe it while it is left out.
 * Failure: a connection that fails is closed, at both ends. */
#ifndef ENV_POSIX_RELAY_H
#define ENV_POSIX_RELAY_H

#include "base/err.h"
#include "base/log.h"

struct relay_server {
    const char *host; /* a name or an address */
    uint16_t port;
    uint16_t priority;
    uint16_t weight;
};

struct relay_options {
    int listener; /* a listening socket that does not block */
    const struct relay_server *servers;
    size_t server_count;
    uint64_t retry_ns; /* from one try of a server that is left out to the next */
    const struct log *log;
};

/* A socket for `listener`. ERR_IO with Go's sentence. */
FALLIBLE posix_relay_listen(const char *host, uint16_t port, int backlog, int *out,
                            struct errbuf *why);
/* Returns only with an error. */
FALLIBLE posix_relay_run(const struct relay_options *options, struct errbuf *why);

#endif
