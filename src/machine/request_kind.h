/* The properties of each kind of request. requests.def has one row per kind.
 *
 * A request is validated and authorized, and waits for the Raft log or a read index as its row specifies. It is then
 * executed by `apply` if it goes through the log, or else by its function in src/server/runtime/local.c.
 *
 * Threads: any; the table is constant. */
#ifndef MACHINE_REQUEST_KIND_H
#define MACHINE_REQUEST_KIND_H

#include "base/bytes.h"
#include "codec/proto/methods.h"
#include "codec/proto/status.h"

enum request_kind {
#define ROW(kind, ...) kind,
#include "machine/requests.def"
#undef ROW
    REQUEST_KIND_COUNT,
};

struct arena;
struct machine;

/* How a request is routed. */
enum request_way {
    REQUEST_BY_READ_INDEX, /* from local state after a read index, or immediately if serializable */
    REQUEST_AT_ONCE,       /* immediately, from local state */
    REQUEST_BY_LOG,        /* proposed, committed, applied by every member */
    REQUEST_BY_MEMBERSHIP, /* a ConfChange in the log (server/runtime/membership.c) */
};

/* Who may send the request while authentication is enabled (machine/permit.h). */
enum request_right {
    RIGHT_ADMIN,       /* the role root */
    RIGHT_ADMIN_TWICE, /* the role root, checked again when the entry is applied */
    RIGHT_USER,        /* any named user who passes `needs` */
    RIGHT_KEYS,        /* anyone who passes `needs`; without keys no name is required */
    RIGHT_ANYONE,
};

struct permit_check; /* defined in machine/permit.c */

struct request_type {
    const char *name; /* "Range", "Put", … in etcd's metrics and logs */
    /* The unary gRPC method of the request. METHOD_NONE if there is none, or if it shares that of another kind:
     * TXN_READ that of TXN, and ALARM_LIST that of ALARM. */
    enum method_id method;
    enum request_way way;
    /* For REQUEST_BY_LOG, the field of InternalRaftRequest that carries the request, and the offset of its pointer in
     * the decoded message. Otherwise 0. */
    uint32_t field;
    size_t offset;
    enum request_right right;
    bool is_for_fenced; /* also served by a member whose data is inconsistent */
    /* Checks the permissions that depend on the message. NULL if there are none. */
    void (*needs)(struct permit_check *check, const void *message);
    /* Returns the quota cost in bytes. NULL if the request is allowed even when the quota is exceeded. */
    uint64_t (*cost)(const void *message);
    /* Returns the work units of applying the request, in addition to those of every entry. May be NULL. */
    uint64_t (*work)(const void *message);
    /* Applies an entry of this kind. NULL, with a nonzero `field`, if the request may be large and is applied in steps
     * (machine/txn_exec.h). */
    enum status (*apply)(struct machine *machine, const void *message, struct arena *arena,
                         struct slice *reply_out);
    /* Describes the request for the server log. NULL if `name` suffices. */
    void (*text)(const void *message, struct buf *out);
};

const struct request_type *request_type(enum request_kind kind);

/* "Range", "Put", … as etcd's metrics and slow-request logs name them. */
static inline const char *request_kind_name(enum request_kind kind)
{
    return request_type(kind)->name;
}

static inline bool request_is_write(enum request_kind kind)
{
    return request_type(kind)->way == REQUEST_BY_LOG;
}

static inline bool request_changes_members(enum request_kind kind)
{
    return request_type(kind)->way == REQUEST_BY_MEMBERSHIP;
}

#endif
