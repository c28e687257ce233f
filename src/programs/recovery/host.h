/* The settings of the member on this host, read as its service reads them.
 *
 * Threads: loop thread only; the functions block. */
#ifndef RECOVERY_HOST_H
#define RECOVERY_HOST_H

#include "config/config.h"
#include "state/membership/member.h"

/* The struct must not move while it is open. */
struct recovery_host {
    struct config *config;
    struct buf
        log; /* the warnings and errors of reading the settings, as lines of the server log */
    /* Private. */
    struct arena arena;
    const char *argv[8];
    bool is_loaded;
};

/* Loads the settings from the NULL-terminated arguments that `etcd` would get, and borrows their texts. It creates no
 * file. Call recovery_host_close() even after an error. */
FALLIBLE recovery_host_open(struct recovery_host *host, struct env *env,
                            const char *const *arguments, struct errbuf *why);
void recovery_host_close(struct recovery_host *host);

/* Completes the URLs that the settings leave to --join. */
FALLIBLE recovery_host_find_address(struct recovery_host *host, struct env *env,
                                    struct errbuf *why);

/* A member with data needs no --initial-advertise-peer-urls, so its settings may lack it. In that case, takes the URLs of
 * the member with this ID, or with this host's name if the ID is 0. */
FALLIBLE recovery_host_recall_peer_urls(struct recovery_host *host,
                                        const struct member_set *members, member_id id,
                                        struct errbuf *why);

/* Fails with ERR_LOCKED if a process listens at one of the member's addresses. A member that waits to join has no database
 * whose lock would show it. */
FALLIBLE recovery_host_check_ports(const struct recovery_host *host, struct env *env,
                                   struct errbuf *why);

#endif
