/* Rewrites the requests and responses that the gRPC proxy forwards.
 *
 *   --namespace                            clients see only the keys under a prefix
 *   --experimental-serializable-ordering   no read returns an older state than an earlier read
 *
 * The prefix is added to each key of a request, and removed from each key of a response. As upstream, the Lock and
 * Election services are not rewritten.
 *
 * Ownership: results live in the arena, and may point into the input message.
 * Threads:   pure functions.
 * Source:    clientv3/namespace. */
#ifndef PROXY_REWRITE_H
#define PROXY_REWRITE_H

#include "codec/proto/pb.h"

/* The type of a message, which determines where its keys are. */
enum rewrite_kind {
    REWRITE_NONE, /* no keys */
    REWRITE_RANGE,
    REWRITE_PUT,
    REWRITE_DELETE,
    REWRITE_TXN,
    REWRITE_LEASE, /* a lease's time to live, whose reply names keys */
};

/* Adds the prefix to both ends of a range. An empty key stays empty, so that the server rejects it. */
void rewrite_range(struct arena *arena, struct slice prefix, ProtobufCBinaryData *key,
                   ProtobufCBinaryData *range_end);
/* Removes the prefix from a key. */
void rewrite_strip(struct slice prefix, ProtobufCBinaryData *key);

struct rewriting {
    struct slice prefix; /* may be empty */
    /* Makes all reads linearizable. That is stronger than upstream's proxy, which compares revisions and tries
     * other members until one is recent enough. */
    bool is_ordered;
};

const ProtobufCMessageDescriptor *rewrite_reply_type(enum rewrite_kind kind);

/* Both rewrite a complete message. They fail with ERR_CORRUPT or ERR_TOO_LARGE if it cannot be decoded. */
FALLIBLE rewrite_request(struct arena *arena, const struct rewriting *how, enum rewrite_kind kind,
                         struct slice in, struct slice *out, struct errbuf *why);
FALLIBLE rewrite_reply(struct arena *arena, struct slice prefix, enum rewrite_kind kind,
                       struct slice in, struct slice *out, struct errbuf *why);

#endif
