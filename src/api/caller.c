#include "api/caller.h"

#include "api/api_priv.h"

void api__submit(struct api *api, const struct caller *caller, struct server_request *request)
{
    /* The flow identifies the client and the connection, for the server's fair scheduling. */
    request->flow = (struct flow){
        .client =
            caller->user.len > 0 ? http_origin_client_of(caller->user) : caller->origin->client,
        .connection = caller->origin->connection,
    };
    /* A member that does not serve clients rejects the request here, before it is charged to any limit. */
    if (server_turns_away(api->server, request)) {
        return;
    }
    api__account(caller, request); /* the statistics of load per client */
    if (limits_apply_to(&api->limits, request)) {
        limits_submit(&api->limits, caller, request);
    } else {
        server_submit(api->server, request);
    }
}
