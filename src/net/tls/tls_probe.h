/* Connects to a server once, and checks that its certificate is valid for `host` and signed by a CA in `ca_file`.
 *
 * Threads:   any; blocks until the handshake is over.
 * Failure:   ERR_PERM if the check fails or the server is unreachable; ERR_INVALID if `ca_file` has no certificate. */
#ifndef NET_TLS_PROBE_H
#define NET_TLS_PROBE_H

#include "base/err.h"

#include <stdint.h>

FALLIBLE tls_probe(const char *host, uint16_t port, const char *ca_file, struct errbuf *why);

#endif
