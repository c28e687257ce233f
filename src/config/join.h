/* What --join derives from the flags. config.h declares config_set_host(). */
#ifndef CONFIG_JOIN_H
#define CONFIG_JOIN_H

#include "config/config.h"

/* The file in the member directory that records this host's address, so that a restart does not need the
 * cluster to find it. */
#define CONFIG_HOST_FILE "host"

/* Returns the minimum number of hosts that may bootstrap a cluster together (bootstrap/bootstrap.h), or 0 if
 * this member may only join an existing one. */
uint64_t config_bootstrap_size(const struct config *config);

/* Returns true unless the flags give all four listen and advertise URLs, with no localhost or wildcard address
 * among the advertised ones. */
bool config_needs_host(const struct config *config);

/* Returns true if neither --listen-peer-urls nor --initial-advertise-peer-urls was given. */
bool config_has_default_peer_urls(const struct config *config);

/* Returns true if --listen-peer-urls was given, but neither --initial-advertise-peer-urls nor --join. */
bool config_lacks_advertised_peer_urls(const struct config *config);

/* Returns the host in --initial-advertise-peer-urls, or NULL if that flag names none. *is_default_listen_out is true
 * unless --listen-peer-urls was given. */
const char *config_given_peer_host(const struct config *config, bool *is_default_listen_out);

/* For --check-config: sets the default listen URLs as config_set_host() will, with a placeholder for the host. */
FALLIBLE config_assume_host(struct config *config, struct errbuf *why);

#endif
