/* Authorization (RBAC) of decoded requests.
 *
 * A write is checked twice: by the member that receives it, before the proposal, and by every member when the entry is
 * applied, because permissions may have changed in between. The second check follows the entry's dialect, so that all
 * members reach the same state.
 *
 * Source: etcd's server/auth (isOpPermitted, IsAdminPermitted), server/etcdserver/apply_auth.go and
 * api/v3rpc/maintenance.go. */
#ifndef MACHINE_PERMIT_H
#define MACHINE_PERMIT_H

#include "machine/request_kind.h"
#include "state/auth/auth.h"
#include "state/dialect.h"

struct machine;

/* The sender of a request. All fields are zero for a client without credentials. */
struct identity {
    struct slice user;
    uint64_t auth_revision; /* the auth revision at which the token was verified */
    bool is_member;         /* the request comes from this member, not from a client */
    /* A stream has outlived its user: a new user of that name is someone else. */
    bool is_deleted;
};

/* Checks a request on the member that received it. Returns STATUS_OK (always, while authentication is disabled),
 * STATUS_USER_EMPTY, STATUS_AUTH_OLD_REVISION or STATUS_PERMISSION_DENIED. */
enum status permit_request(struct machine *machine, const struct identity *who,
                           enum request_kind kind, const void *message);
/* Returns true if a write's entry would be permitted, and this member is not known to lack changes of users and roles.
 * False may also mean that the check is costly: the cost of this call is linear in the size of the request. */
bool permit_passes_quick_check(struct machine *machine, const struct identity *who,
                               enum request_kind kind, const void *message);
/* Returns true if permit_request() would decide by the keys of a lease that the entry in progress has half changed. */
bool permit_must_wait(struct machine *machine, const struct identity *who, enum request_kind kind,
                      const void *message);
/* Checks a request when its entry is applied, by the rules of the entry's dialect. */
enum status permit_entry(struct machine *machine, dialect_flags dialect, const struct identity *who,
                         enum request_kind kind, const void *message);
/* Whether permit_entry() refuses a write of this kind whenever permit_request() does, given the same
 * users and roles. */
bool permit_entry_is_enough(enum request_kind kind);
/* Checks that `who` may begin to use these keys outside of a request, as for a new watch. */
enum status permit_keys(struct machine *machine, const struct identity *who, enum auth_right right,
                        struct slice key, struct slice range_end);
/* Checks that `who` may continue to use these keys. The token's revision is ignored: otherwise every change of any
 * user or role would end all streams that were opened with a JWT. */
enum status permit_keys_recheck(struct machine *machine, const struct identity *who,
                                enum auth_right right, struct slice key, struct slice range_end);
/* May `who` read all keys of the lease? Call it only while authentication is enabled. */
enum status permit_lease_keys(struct machine *machine, const struct identity *who, int64_t id);
/* Would authorizing `who` to renew the lease visit more than a few of its permissions? The cost of
 * this call is bounded. */
bool permit_lease_is_costly(struct machine *machine, const struct identity *who, int64_t id);
/* Checks for the role root. Also used for operations without a request kind, such as a snapshot download. */
enum status permit_admin(struct machine *machine, const struct identity *who);

#endif
