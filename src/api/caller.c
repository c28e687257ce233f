#include "api/caller.h"

#include "api/api_priv.h"
#include "base/digest.h"

/* The seeds keep a user who is named like a host apart from that host. */
enum { SEED_NAME = 1, SEED_HOST };

void api__submit(struct api *api, const struct caller *caller, struct server_request *request)
{
    struct slice name = caller_name(caller);
    request->flow = (struct flow){
        .client = name.len > 0 ? hash64(SEED_NAME, name) : hash64(SEED_HOST, caller->origin->host),
        .connection = caller->origin->connection,
    };
    api__account(caller, request);
    if (limits_apply_to(&api->limits, request)) {
        limits_submit(&api->limits, caller, request);
    } else {
        server_submit(api->server, request);
    }
}
