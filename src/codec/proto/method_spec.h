/* A method of a gRPC service: its names, its messages, and how a server under load treats it.
 *
 * Threads: any; nothing changes. */
#ifndef CODEC_METHOD_SPEC_H
#define CODEC_METHOD_SPEC_H

#include <protobuf-c/protobuf-c.h>

enum grpc_kind {
    GRPC_UNARY,
    GRPC_SERVER_STREAM,
    GRPC_CLIENT_STREAM,
    GRPC_BIDI,
};

/* net/server/admission.h has the limits. */
enum admission_class {
    ADMISSION_VITAL,
    ADMISSION_WRITE,
    ADMISSION_READ,
    ADMISSION_BULK,
};

struct method_spec {
    const char *service;   /* "etcdserverpb.KV" */
    const char *name;      /* "Range" */
    const char *grpc_path; /* "/etcdserverpb.KV/Range" */
    /* Paths in the JSON gateway, from the google.api.http annotations of etcd's services. NULL: none. */
    const char *http_path;
    const char *http_alias;
    enum grpc_kind kind;
    const ProtobufCMessageDescriptor *request;
    const ProtobufCMessageDescriptor *response;
    enum admission_class admission;
    bool is_for_learners; /* Compatibility: a learner serves the method too */
};

#define METHOD_NAMES(service_, name_)                                                              \
    .service = (service_), .name = (name_), .grpc_path = "/" service_ "/" name_
#define METHOD_SPEC(service_, name_, http_path_, package, request_, response_)                     \
    METHOD_NAMES(service_, name_), .http_path = (http_path_),                                      \
        .request = &package##__##request_##__descriptor,                                           \
        .response = &package##__##response_##__descriptor

#endif
