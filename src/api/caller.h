/* The client that sent a request, and the only path by which client requests reach the server.
 *
 * A client is identified by its user, else by the name in its certificate, else by its host. So opening more
 * connections gives it no advantage in the scheduling of writes.
 *
 * Threads: loop thread only. */
#ifndef API_CALLER_H
#define API_CALLER_H

#include "net/server/http_origin.h"
#include "server/request.h"

struct api;
struct grpc_call;

/* The origin and the user are borrowed from the call or the HTTP request. */
struct caller {
    struct http_origin *origin;
    struct slice user; /* authenticated by the v3 or the v2 API; may be empty */
    mono_ns deadline;  /* bounds the delay by a rate limit; UINT64_MAX: none */
    /* The request continues a call that limits have admitted, such as a Lock that waits, or is exempt from
     * them. Quotas still apply. */
    bool is_prepaid;
    bool is_counted; /* Its call has been counted as a request. All other limits apply. */
    /* Checks the credentials of `call` again after a delay. Both are NULL for the v2 API. */
    enum status (*identify)(struct grpc_call *call, struct identity *out);
    struct grpc_call *call;
};

/* Returns the user, else the certificate's common name. It is empty if the client has only a host. */
static inline struct slice caller_name(const struct caller *caller)
{
    return caller->user.len > 0 ? caller->user : caller->origin->common_name;
}

/* server_submit() for a request that a client has caused. Limits and quotas may delay or reject it. */
void api__submit(struct api *api, const struct caller *caller, struct server_request *request);

#endif
