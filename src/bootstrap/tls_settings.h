/* Creates the TLS contexts of a member from its configuration, for its listeners and for its outgoing
 * connections.
 *
 * *out is NULL if no listen URL of that kind is https or unixs. Missing certificates for --auto-tls and
 * --peer-auto-tls are generated in <data-dir>/fixtures, except with --check-config.
 *
 * Errors: ERR_INVALID with upstream's message if a certificate is missing; otherwise as tls_new(). */
#ifndef BOOTSTRAP_TLS_SETTINGS_H
#define BOOTSTRAP_TLS_SETTINGS_H

#include "config/config.h"
#include "env/loop.h"
#include "net/tls/tls.h"

struct log;

/* `log` is borrowed as long as the result lives. */
FALLIBLE tls_for_clients(struct env *env, struct loop *loop, const struct config *config,
                         const struct log *log, struct tls **out, struct errbuf *why);
/* Like tls_for_clients(), but honors --client-cert-optional. Only a member's API can ask a client for a password
 * instead, so the ports of a bootstrap, a join and the v2 proxy keep requiring a certificate. */
FALLIBLE tls_for_api(struct env *env, struct loop *loop, const struct config *config,
                     const struct log *log, struct tls **out, struct errbuf *why);
FALLIBLE tls_for_peers(struct env *env, struct loop *loop, const struct config *config,
                       const struct log *log, struct tls **out, struct errbuf *why);
/* TLS for connections to other members, whatever their addresses are; NULL without any of the
 * --peer-* files. */
FALLIBLE tls_to_peers(struct env *env, struct loop *loop, const struct config *config,
                      const struct log *log, struct tls **out, struct errbuf *why);
/* TLS for connections to members at their client URLs, as a v2 proxy makes them: with the files of
 * --cert-file and the related flags, else with those of --peer-cert-file. Never NULL. */
FALLIBLE tls_to_clients(struct env *env, struct loop *loop, const struct config *config,
                        const struct log *log, struct tls **out, struct errbuf *why);

#endif
