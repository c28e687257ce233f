/* The auth store: users, roles and their permissions.
 *
 * The rows have upstream's format (authpb.User and authpb.Role; buckets auth, authUsers and authRoles), so that either
 * program can open the data directory. All rows are also in memory. For each active user, the keys that the roles allow
 * are cached as merged spans.
 *
 * The rules for changing users and roles are in machine/apply_auth.c.
 *
 * Ownership: rows are borrowed until the next change.
 * Threads:   loop thread only. */
#ifndef STATE_AUTH_H
#define STATE_AUTH_H

#include "base/bytes.h"
#include "base/err.h"

#include "auth.pb-c.h"

#define AUTH_ROOT "root" /* the user, and the role that may do everything */

struct auth;
struct backend;

enum auth_right {
    AUTH_READ,
    AUTH_WRITE,
    AUTH_RIGHT_COUNT,
};

/* The meaning of a range that ends at or before its first key, in a permission or in a request. */
enum auth_odd_ranges {
    AUTH_ODD_FIRST_KEY, /* It stands for its first key. */
    /* As in upstream etcd, such a permission allows nothing, nor does one without a key. Such a request is decided by
     * permission_tree.h. */
    AUTH_ODD_AS_3_4,
    AUTH_ODD_AS_3_7,
};

/* Reads all rows. ERR_CORRUPT. */
FALLIBLE auth_open(struct backend *backend, struct auth **out, struct errbuf *why);
/* The same in steps: call auth_load() until it does not return ERR_AGAIN. Until then, and after an
 * error, the result can only be closed. */
struct auth *auth_new(struct backend *backend);
FALLIBLE auth_load(struct auth *auth, size_t rows_max, struct errbuf *why);
/* Frees up to `rows_max` users and roles, before auth_close(). Returns true if none is left. */
bool auth_drain(struct auth *auth, size_t rows_max);
void auth_close(struct auth **auth); /* NULLs; safe on NULL */

bool auth_is_enabled(const struct auth *auth);
/* Begins at 1 and grows with every change of users and roles. */
uint64_t auth_revision(const struct auth *auth);

/* NULL: there is none of that name. */
const Authpb__User *auth_user(const struct auth *auth, struct slice name);
const Authpb__Role *auth_role(const struct auth *auth, struct slice name);
/* List users and roles in order of their names. */
typedef void auth_name_fn(void *ctx, struct slice name);
void auth_users(const struct auth *auth, auth_name_fn *each, void *ctx);
void auth_roles(const struct auth *auth, auth_name_fn *each, void *ctx);

/* ---- changes: only while an entry is applied (backend_begin()) ------------------------------- */

void auth_put_user(struct auth *auth,
                   const Authpb__User *user); /* may be a changed copy of a row */
void auth_delete_user(struct auth *auth, struct slice name);
void auth_put_role(struct auth *auth, const Authpb__Role *role);
void auth_delete_role(struct auth *auth, struct slice name);
void auth_enable(struct auth *auth, bool is_enabled);
/* Increments the auth revision. Call it once for each request that changes something. */
void auth_count_change(struct auth *auth);

/* ---- permissions ----------------------------------------------------------------------------- */

/* Returns false for a permission without a key, or with an odd range. */
bool auth_permission_is_valid(const Authpb__Permission *permission);
bool auth_has_role(const Authpb__User *user, const char *role);
/* Returns true if the user was created with no_password, and so can never get a password. */
bool auth_is_passwordless(const Authpb__User *user);
/* Returns the next user who has the role, in unspecified order. *cursor is 0 at first, and SIZE_MAX at the end. NULL
 * before the end means that *budget, counted in users, is used up. Between two calls the role must be removed from the
 * returned user, and no user may be added. */
const Authpb__User *auth_next_holder(const struct auth *auth, const char *role, size_t *cursor,
                                     uint64_t *budget);
/* Returns true if the user's roles cover all keys from `key` to `range_end`. An empty range_end means one key, and "\0"
 * all keys from `key` on. The role root covers everything. */
bool auth_may(struct auth *auth, const Authpb__User *user, enum auth_odd_ranges odd,
              enum auth_right right, struct slice key, struct slice range_end);
/* Like auth_may() for one key. On success the permission also covers [key, *end_out), where an empty end is unbounded.
 * *end_out is borrowed until the next change. */
bool auth_may_until(struct auth *auth, const Authpb__User *user, enum auth_odd_ranges odd,
                    enum auth_right right, struct slice key, struct slice *end_out);

#endif
