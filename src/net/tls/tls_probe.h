/* Looks once whether a server shows a certificate for its name that one of the authorities has signed.
 *
 * Threads: any; blocks until the handshake is over.
 * Failure: ERR_PERM: it does not, or cannot be reached; ERR_INVALID: `ca_file` has no authorities. */
#ifndef NET_TLS_PROBE_H
#define NET_TLS_PROBE_H

#include "base/err.h"

#include <stdint.h>

FALLIBLE tls_probe(const char *host, uint16_t port, const char *ca_file, struct errbuf *why);

#endif
