/* TLS as the configuration asks for it: for those who connect to this member, and for its own
 * connections to others.
 *
 * *out is NULL where no address of that kind is https or unixs. Each certificate of --auto-tls and
 * --peer-auto-tls is made here, below <data-dir>/fixtures, when it is not there yet, except with --check-config.
 *
 * ERR_INVALID with etcd's sentence when a certificate is missing; else as tls_new(). */
#ifndef BOOTSTRAP_TLS_SETTINGS_H
#define BOOTSTRAP_TLS_SETTINGS_H

#include "config/config.h"
#include "env/loop.h"
#include "net/tls/tls.h"

struct log;

/* `log` is borrowed as long as the result lives. */
FALLIBLE tls_for_clients(struct env *env, struct loop *loop, const struct config *config,
                         const struct log *log, struct tls **out, struct errbuf *why);
/* The same, but it honors --client-cert-optional. Only a member's API can ask a client for a password instead, so the
 * ports of a bootstrap, a join and the v2 proxy keep requiring a certificate. */
FALLIBLE tls_for_api(struct env *env, struct loop *loop, const struct config *config,
                     const struct log *log, struct tls **out, struct errbuf *why);
FALLIBLE tls_for_peers(struct env *env, struct loop *loop, const struct config *config,
                       const struct log *log, struct tls **out, struct errbuf *why);
/* TLS for connections to other members, whatever their addresses are; NULL without any of the
 * --peer-* files. */
FALLIBLE tls_to_peers(struct env *env, struct loop *loop, const struct config *config,
                      const struct log *log, struct tls **out, struct errbuf *why);
/* TLS for connections to members at their client URLs, as a v2 proxy makes them: with the files of
 * --cert-file and its like, else with those of --peer-cert-file. Never NULL. */
FALLIBLE tls_to_clients(struct env *env, struct loop *loop, const struct config *config,
                        const struct log *log, struct tls **out, struct errbuf *why);

#endif
