/* The table of gRPC methods, with one row for each in methods.def.
 *
 * A row holds what the server, the client, the gRPC proxy and the web UI must agree on. The handlers
 * are not here: the server's are in machine/requests.def and api/v3rpc/rpc.c.
 *
 * Threads: any; the table is constant. */
#ifndef CODEC_METHODS_H
#define CODEC_METHODS_H

#include "codec/proto/method_spec.h"

/* This metadata marks a MemberRemove that --join sends to replace a member. Upstream ignores it. */
#define METHOD_AUTOMATIC_METADATA "etcdc-automatic"
/* With this metadata, a client promises to repeat a call elsewhere after UNAVAILABLE with METHOD_REFUSAL. */
#define METHOD_FAILOVER_METADATA "etcdc-failover"
#define METHOD_REFUSAL "there is no connection available"

enum method_id {
    METHOD_NONE,
#define ROW(name, ...) METHOD_##name,
#include "codec/proto/methods.def"
#undef ROW
    METHOD_COUNT,
};
#define METHOD_FIRST (METHOD_NONE + 1)

/* The access decides whether the web UI serves a method without --write. */
enum method_access {
    METHOD_ACCESS_WRITE,
    METHOD_ACCESS_READ,
    METHOD_ACCESS_BY_MESSAGE, /* ui_message_reads() inspects the request. */
};

struct method {
    struct method_spec spec;
    enum method_id id;
    enum method_access access;
    /* A unary call may be retried although a server may have executed it. For the methods of
     * clientv3's retry.go this is upstream's policy; Authenticate and AuthStatus are retried too. */
    bool is_repeatable;
    /* The web UI does not apply --command-timeout to the call. */
    bool is_long_running;
    /* The messages contain keys. The gRPC proxy serves the method only if it can apply --namespace
     * to them. */
    bool has_keys;
    /* Upstream etcd lacks the method. Only the web UI serves its JSON path. */
    bool is_extension;
};

/* Returns the row of a method from METHOD_FIRST to METHOD_COUNT - 1. */
const struct method *method_get(enum method_id id);

/* Returns true for a unary method that may change state. */
static inline bool method_is_write(const struct method *method)
{
    return method->spec.kind == GRPC_UNARY && method->access != METHOD_ACCESS_READ;
}

/* Returns the gRPC path, for example "/etcdserverpb.KV/Range". */
const char *method_path(enum method_id id);

#endif
