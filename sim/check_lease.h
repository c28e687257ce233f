/* Checks that leases end on time. Keys that begin with CHECK_LEASE_PREFIX are attached to a lease, and are deleted only
 * when it expires or is revoked, so the history shows when a lease has ended.
 *
 *   never early   a lease lives for its TTL after the last acknowledged renewal, unless a client revokes it
 *   never late    long after that, nothing of it is left; checked only while no fault is active
 *   atomic        all keys of a lease are deleted in one revision, and none is attached afterwards */
#ifndef SIM_CHECK_LEASE_H
#define SIM_CHECK_LEASE_H

#include "history.h"

#define CHECK_LEASE_PREFIX "lease/"

struct check_lease {
    int64_t id;
    uint64_t granted_ns; /* its time to live */
    uint64_t renewed;    /* the earliest time at which the last acknowledged renewal was sent */
    bool is_revoked;     /* a client has requested its revocation */
    uint64_t ended;      /* when its keys went; 0: they have not */
};

struct check_leases {
    const struct history *history;
    struct verdict *verdict;
    struct check_lease *leases;
    size_t count;
    size_t cap;
};

void check_leases_fini(struct check_leases *leases);
/* Valid until the next one is added. */
struct check_lease *check_lease_add(struct check_leases *leases, int64_t id, uint64_t ttl_s,
                                    uint64_t sent);
struct check_lease *check_lease_find(struct check_leases *leases, int64_t id); /* NULL: unknown */
/* Each change of the history, once. */
void check_lease_change(struct check_leases *leases, const struct history_change *change);
/* No lease whose time, and `slack_ns` more, has passed since `healed` still has a key. */
void check_leases_overdue(struct check_leases *leases, uint64_t now, uint64_t healed,
                          uint64_t slack_ns);

#endif
