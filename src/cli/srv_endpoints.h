/* Discovers endpoints for etcdctl's --discovery-srv, from the SRV records _etcd-client-ssl._tcp and
 * _etcd-client._tcp of a domain.
 *
 * Threads: any; blocks while the system's resolver does. */
#ifndef CLI_SRV_ENDPOINTS_H
#define CLI_SRV_ENDPOINTS_H

#include "base/bytes.h"
#include "env/resolver.h"

struct srv_endpoints_options {
    const struct resolver *resolver; /* NULL: no DNS */
    const char *domain;
    const char *suffix;  /* appended to the service names; "": none */
    bool takes_insecure; /* also accept endpoints without TLS */
};

/* Returns the endpoint URLs, in the arena. Unless takes_insecure is set, endpoints without TLS are skipped, each
 * with a line appended to *ignored, so the list may be empty. ERR_NOT_FOUND: both look-ups failed. */
FALLIBLE srv_endpoints(struct arena *arena, const struct srv_endpoints_options *options,
                       const char *const **out, size_t *count_out, struct buf *ignored,
                       struct errbuf *why);

#endif
