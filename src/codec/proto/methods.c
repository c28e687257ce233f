/* Builds the table of gRPC methods from the rows of methods.def. */
#include "codec/proto/methods.h"

#include "base/bytes.h"

#include "election.pb-c.h"
#include "etcdc.pb-c.h"
#include "lock.pb-c.h"
#include "rpc.pb-c.h"

#define KV "etcdserverpb.KV"
#define WATCH "etcdserverpb.Watch"
#define LEASE "etcdserverpb.Lease"
#define CLUSTER "etcdserverpb.Cluster"
#define MAINTENANCE "etcdserverpb.Maintenance"
#define AUTH "etcdserverpb.Auth"
#define LOCK "v3lockpb.Lock"
#define ELECTION "v3electionpb.Election"

/* The messages of the method are etcdserverpb's `type`_request and `type`_response. */
#define ETCD(service, name, http_path, type)                                                       \
    METHOD_SPEC(service, name, http_path, etcdserverpb, type##_request, type##_response)
#define READS .access = METHOD_ACCESS_READ, .is_repeatable = true

static const struct method methods[METHOD_COUNT] = {
#define ROW(name, ...) [METHOD_##name] = {.id = METHOD_##name, __VA_ARGS__},
#include "codec/proto/methods.def"
#undef ROW
};

const struct method *method_get(enum method_id id)
{
    ASSERT(id > METHOD_NONE && id < METHOD_COUNT);
    return &methods[id];
}

const char *method_path(enum method_id id)
{
    return method_get(id)->spec.grpc_path;
}
