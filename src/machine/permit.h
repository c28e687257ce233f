/* Who may do what: the one place that decides it, on the decoded request.
 *
 * It is asked twice: by the member that a client talks to, before anything is done, and by every
 * member when the entry is applied, because rights may have changed in between. There only what
 * the entry's dialect checks is checked, so that all come to the same state.
 *
 * Source: etcd's server/auth (isOpPermitted, IsAdminPermitted), server/etcdserver/apply_auth.go and
 * api/v3rpc/maintenance.go. */
#ifndef MACHINE_PERMIT_H
#define MACHINE_PERMIT_H

#include "machine/request_kind.h"
#include "state/auth/auth.h"
#include "state/dialect.h"

struct machine;

/* Who asks: of a client that showed no token all zero. */
struct identity {
    struct slice user;
    uint64_t auth_revision; /* of the users and roles as of which the token was looked at */
    bool is_member;         /* no client, but this member itself */
    /* A stream has outlived its user: a new user of that name is someone else. */
    bool is_deleted;
};

/* STATUS_OK while authentication is disabled. STATUS_USER_EMPTY, STATUS_AUTH_OLD_REVISION,
 * STATUS_PERMISSION_DENIED. */
enum status permit_request(struct machine *machine, const struct identity *who,
                           enum request_kind kind, const void *message);
/* Returns true if a write's entry would be permitted, and this member is not known to lack changes of users and roles.
 * False may also mean that the check is costly: the cost of this call is linear in the size of the request. */
bool permit_is_evident(struct machine *machine, const struct identity *who, enum request_kind kind,
                       const void *message);
/* Returns true if permit_request() would decide by the keys of a lease that the entry in progress has half changed. */
bool permit_must_wait(struct machine *machine, const struct identity *who, enum request_kind kind,
                      const void *message);
enum status permit_entry(struct machine *machine, dialect_flags dialect, const struct identity *who,
                         enum request_kind kind, const void *message);
/* Whether permit_entry() refuses a write of this kind whenever permit_request() does, given the same
 * users and roles. */
bool permit_entry_is_enough(enum request_kind kind);
/* May `who` begin to use these keys, outside of a request: a new watch? */
enum status permit_keys(struct machine *machine, const struct identity *who, enum auth_right right,
                        struct slice key, struct slice range_end);
/* May `who` continue to use them? The token's revision is ignored: otherwise every change of any user or
 * role would end all streams that were opened with a JWT. */
enum status permit_keys_still(struct machine *machine, const struct identity *who,
                              enum auth_right right, struct slice key, struct slice range_end);
/* May `who` read all keys of the lease? Call it only while authentication is enabled. */
enum status permit_lease_keys(struct machine *machine, const struct identity *who, int64_t id);
/* Would authorizing `who` to renew the lease visit more than a few of its permissions? The cost of
 * this call is bounded. */
bool permit_lease_is_costly(struct machine *machine, const struct identity *who, int64_t id);
/* What only administrators may do, and has no request: a snapshot. */
enum status permit_admin(struct machine *machine, const struct identity *who);

#endif
