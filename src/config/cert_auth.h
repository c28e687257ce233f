/* Ports that accept connections without a certificate, although a setting requires one.
 *
 * Upstream etcd runs with such settings, so a member of an existing cluster does too: it logs a warning, exports a
 * metric for `etcdctl diagnose`, and fails --check-config. A new cluster has no client that depends on the open port,
 * so it is not bootstrapped.
 *
 * Threads: loop thread only. */
#ifndef CONFIG_CERT_AUTH_H
#define CONFIG_CERT_AUTH_H

#include "config/config.h"

enum config_port {
    CONFIG_PORT_CLIENT,
    CONFIG_PORT_PEER,
    CONFIG_PORT_COUNT,
};

/* Returns true if a setting requires certificates at the port, and has no effect. */
bool config_ignores_cert_auth(const struct config *config, enum config_port port);

/* Call it before this member bootstraps a cluster. A restored cluster is not new.
 *
 * ERR_INVALID: config_ignores_cert_auth() holds for a port; the message names the setting and the remedy. */
FALLIBLE config_check_new_cluster(const struct config *config, struct errbuf *why);

#endif
