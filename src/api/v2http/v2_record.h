/* Users and roles of the v2 API as JSON, in requests and in the store:
 *
 *   {"user":"ada","password":"$2a$…","roles":["writer"]}
 *   {"role":"writer","permissions":{"kv":{"read":["/app/a"],"write":[]}}}
 *
 * A request may contain "grant" and "revoke" instead of the complete lists.
 *
 * Compatibility: a list that was not given is null, and differs from an empty one.
 *
 * Ownership: everything is allocated in the caller's arena.
 * Threads:   no shared state. */
#ifndef API_V2_RECORD_H
#define API_V2_RECORD_H

#include "base/bytes.h"
#include "base/mem.h"

struct v2_names {
    struct slice *items;
    size_t count;
    bool is_given;
};

struct v2_user {
    struct slice name;
    struct slice password;
    struct v2_names roles;
    struct v2_names grant;
    struct v2_names revoke;
};

struct v2_permissions {
    struct v2_names read;
    struct v2_names write;
    bool is_given;
};

struct v2_role {
    struct slice name;
    struct v2_permissions permissions;
    struct v2_permissions grant;
    struct v2_permissions revoke;
};

/* Both parsers return ERR_CORRUPT if the text is not JSON, or a field has the wrong type. */
FALLIBLE v2_user_read(struct arena *arena, struct slice text, struct v2_user *out);
FALLIBLE v2_role_read(struct arena *arena, struct slice text, struct v2_role *out);
/* Both writers append the record, without `grant` and `revoke`. */
void v2_user_write(const struct v2_user *user, struct buf *out);
void v2_role_write(const struct v2_role *role, struct buf *out);

/* Adds the role root if the user is root. */
void v2_user_attach_root(struct arena *arena, struct v2_user *user);
bool v2_permissions_are_empty(const struct v2_permissions *permissions);

/* Applies `change`, whose password is already hashed, to `old`. On failure, *which_out is the offending role or
 * permission, and *what_out is "read" or "write".
 *
 * ERR_EXISTS      a granted role or permission is already present
 * ERR_NOT_FOUND   the user lacks a revoked role */
FALLIBLE v2_user_merge(struct arena *arena, const struct v2_user *old, const struct v2_user *change,
                       struct v2_user *out, struct slice *which_out);
FALLIBLE v2_role_merge(struct arena *arena, const struct v2_role *old, const struct v2_role *change,
                       struct v2_role *out, struct slice *which_out, const char **what_out);

#endif
