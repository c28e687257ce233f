/* DNS look-ups, for SRV discovery, for the comparison of URLs, and for clients.
 *
 * Threads: any; a look-up blocks until the system's resolver returns.
 * Failure: ERR_NOT_FOUND if there is no such name or record, or else ERR_IO. Error messages match Go's. */
#ifndef ENV_RESOLVER_H
#define ENV_RESOLVER_H

#include "base/err.h"
#include "base/mem.h"

struct srv_record {
    const char *host; /* without the trailing dot */
    uint16_t port;
    uint16_t priority;
    uint16_t weight;
};

struct srv_records {
    struct srv_record *items;
    size_t count;
};

/* The addresses of a host, as text without port and brackets, or the names of an address. At least one. */
struct resolved {
    const char **items;
    size_t count;
};

struct resolver {
    /* Looks up the SRV records of _service._tcp.domain; on success there is at least one. They are sorted by
     * priority and then by descending weight, without the random selection of RFC 2782. */
    FALLIBLE(*srv)
    (struct arena *arena, const char *service, const char *domain, struct srv_records *out,
     struct errbuf *why);
    /* Returns the first address of a host with the port, as text, so that two names can be compared. */
    FALLIBLE(*address)
    (struct arena *arena, const char *host, uint16_t port, const char **out, struct errbuf *why);
    /* Looks up all addresses of a host. A name may not resolve yet, as for a container that starts concurrently, so
     * a failed look-up is retried every second for up to *patience_s seconds. The time spent is subtracted from
     * *patience_s. */
    FALLIBLE(*addresses)
    (struct arena *arena, const char *host, unsigned *patience_s, struct resolved *out,
     struct errbuf *why);
    /* Looks up all names of an address. */
    FALLIBLE(*names)
    (struct arena *arena, const char *address, struct resolved *out, struct errbuf *why);
};

/* The system's resolver, which uses /etc/resolv.conf and /etc/hosts. */
extern const struct resolver posix_resolver;

#endif
