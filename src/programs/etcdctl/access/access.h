/* The access configuration of a cluster as an in-memory value: its roles, users, limits and quotas.
 * `export --access` and `import --access` move it between a cluster and a file
 * (docs/operations/access-as-code.md).
 *
 *   access.c           the value, and its items as text
 *   access_read.c      file to value
 *   access_write.c     value to file
 *   access_plan.c      the steps from one value to another
 *
 * Ownership: a value owns all of its bytes; steps borrow from both values.
 * Threads:   one at a time. */
#ifndef CTL_ACCESS_ACCESS_H
#define CTL_ACCESS_ACCESS_H

#include "base/mem.h"
#include "programs/common/input/text_input.h"
#include "state/rule.h"

#define ACCESS_ROOT "root" /* the user, and the role */

enum access_kind { ACCESS_ROLE, ACCESS_USER, ACCESS_RULE };

enum access_rights { ACCESS_READ = 1 << 0, ACCESS_WRITE = 1 << 1, ACCESS_READWRITE = 3 };

struct access_permission {
    struct slice key; /* with `end`, a range as in a request */
    struct slice end;
    unsigned rights;
};

struct access_item {
    enum access_kind kind;
    struct slice name; /* for a rule (a limit or a quota), the etcd key that stores it */
    uint64_t line;     /* in a file; otherwise 0 */
    /* For a role. The role root has no permissions, because it may do everything. */
    struct access_permission *permissions;
    size_t permission_count;
    /* For a user. Only a snapshot reveals `password_hash`, and a snapshot or a login the two flags after it. */
    struct slice *roles;
    size_t role_count;
    struct slice password_hash; /* empty: not known, or no password matches */
    bool has_no_password;       /* etcd's option no_password */
    bool may_have_password;     /* The user is known to lack that option. */
    struct rule rule;           /* for a limit or quota; its subject borrows from `name` */
};

struct access {
    struct arena arena;
    struct access_item *items;
    size_t count;
    size_t cap;
};

void access_init(struct access *access);
void access_fini(struct access *access);
/* Returns a copy of `bytes` that lives as long as `access`. */
struct slice access_keep(struct access *access, struct slice bytes);
/* Copies the name. The item is valid until the next call. */
struct access_item *access_add(struct access *access, enum access_kind kind, struct slice name);
/* Sorts the items and their lists, and merges duplicates within a list. The functions below require sorted items. */
void access_sort(struct access *access);

/* Each returns NULL if there is none. */
struct access_item *access_find(const struct access *access, enum access_kind kind,
                                struct slice name);
const struct access_permission *access_find_range(const struct access_item *role,
                                                  const struct access_permission *range);
bool access_has_role(const struct access_item *user, struct slice role);
/* Returns true for a bcrypt hash. */
bool access_is_hash(struct slice text);

/* "read", "write" or "readwrite". */
const char *access_rights_name(unsigned rights);
/* The shape of a permission's range. RANGE_SPAN is any [key, end) that has none of the other shapes. */
enum access_range { RANGE_ALL_KEYS, RANGE_PREFIX, RANGE_FROM_KEY, RANGE_KEY, RANGE_SPAN };
enum access_range access_range_of(const struct access_permission *permission);
/* Appends text that is safe to print: `role web`, `quota web/`, `limit user web`. */
void access_write_name(const struct access_item *item, struct buf *out);

/* ---- files ----------------------------------------------------------------------------------- */

enum access_format : uint8_t { ACCESS_YAML, ACCESS_JSON };

/* Appends a text from which access_read() makes the same value. */
void access_write(const struct access *access, enum access_format format, bool with_secrets,
                  struct buf *out);
/* Adds the items of a YAML or JSON list, and sorts them. The message is "name:line: problem".
 *
 * ERR_INVALID, ERR_TOO_LARGE   the text is malformed or truncated
 * other                        the read function's error */
FALLIBLE access_read(struct access *access, const char *name, text_input_read_fn *read, void *ctx,
                     struct errbuf *why);

/* ---- plans ----------------------------------------------------------------------------------- */

/* The kinds of step, in the order in which they are applied. Limits and quotas precede the users that they restrict,
 * and every grant precedes every revocation. So a user never temporarily loses a permission that it has both before and
 * after the import. */
enum access_op {
    OP_SET_RULE,
    OP_ADD_ROLE,
    OP_GRANT_PERMISSION,
    OP_ADD_USER,
    OP_SET_PASSWORD,
    OP_GRANT_ROLE,
    OP_NARROW_PERMISSION, /* Removes read or write from readwrite. It and all later ops count as deletions. */
    OP_REVOKE_ROLE,
    OP_REVOKE_PERMISSION,
    OP_REMOVE_PASSWORD, /* Deletes the user and adds it again, because no_password cannot be set later. */
    OP_DELETE_USER,
    OP_DELETE_ROLE,
    OP_DELETE_RULE,
    OP_COUNT,
};

struct access_step {
    enum access_op op;
    const struct access_item *item;
    const struct access_item *before; /* the same item in the cluster, or NULL */
    struct access_permission
        permission; /* with the rights after the step, unless it revokes them */
    struct slice role;
};

struct access_plan_options {
    const char *file;    /* for messages */
    bool prunes;         /* Items that the file lacks are deleted, except for root. */
    struct slice caller; /* empty: authentication is disabled, or `is_caller_unknown` is set */
    bool is_caller_unknown;
};

/* Returns true for root and the caller. If the caller is not known, it may be any user with the role root. */
bool access_must_stay_admin(const struct access *cluster, const struct access_plan_options *options,
                            struct slice name);

/* Appends the steps, as struct access_step. It compares the passwords of users whose hash the file has.
 *
 * ERR_INVALID   the file cannot be applied to this cluster
 * ERR_PERM      it would lock out the caller or root */
FALLIBLE access_plan(const struct access *cluster, const struct access *file,
                     const struct access_plan_options *options, struct buf *steps,
                     struct errbuf *why);

#endif
