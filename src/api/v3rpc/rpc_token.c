/* Finds the user of a call by its token, or by its certificate.
 *
 * This member may not yet know a token that another member has just issued, or even that authentication is enabled.
 * As in upstream etcd, the call then waits until this member has applied the login. The unary calls of rpc.c,
 * watches and lease renewals do so with rpc__await_token(). For other streams, locks and elections, token_handler
 * wraps the method's handler: it forwards events, and holds the first message back until the token is known. */
#include "api/v3rpc/rpc_priv.h"

/* A wait until this member has applied the login that issued a token. */
struct rpc_token_wait {
    struct server_request request;
    struct arena arena;
    struct grpc_call *call; /* NULL: the call no longer waits */
    rpc_token_fn *due;      /* called when the wait ends */
};

/* A call whose first event is held back. Lives in the call's arena. */
struct held_call {
    struct list link; /* in api->held_calls */
    struct grpc_call *call;
    struct slice message;
    struct rpc_token_wait *wait;
};

/* Restricts a client that --client-cert-optional has let in without a certificate: it needs authentication to be
 * enabled, and a token except for a login or AuthStatus. The server would also refuse a request without a user, but
 * not if authentication is disabled before the request gets there. */
enum status rpc__check_anonymous(struct grpc_call *call)
{
    const struct api *api = rpc__api(call);
    if (!api__needs_password(api, grpc_call_origin(call))) {
        return STATUS_OK;
    }
    if (!server_auth_is_enabled(api->server)) {
        return STATUS_NEEDS_CERTIFICATE;
    }
    enum request_kind kind = rpc__method(call)->request;
    return grpc_call_token(call).len > 0 || kind == REQUEST_AUTHENTICATE ||
                   kind == REQUEST_AUTH_STATUS
               ? STATUS_OK
               : STATUS_USER_EMPTY;
}

enum status rpc__who(struct grpc_call *call, struct identity *out)
{
    return rpc__who_in(call, grpc_call_arena(call), out);
}

enum status rpc__who_in(struct grpc_call *call, struct arena *arena, struct identity *out)
{
    struct api *api = rpc__api(call);
    *out = (struct identity){.user = SLICE_EMPTY};
    if (!server_auth_is_enabled(api->server)) {
        return rpc__check_anonymous(call); /* any token is ignored */
    }
    struct slice token = grpc_call_token(call);
    /* Without a token, the user is the common name of the client certificate. */
    if (token.len == 0 && api->config->client_tls.client_cert_auth) {
        out->user = grpc_call_common_name(call);
        out->auth_revision = out->user.len == 0 ? 0 : server_auth_revision(api->server);
        grpc_call_identify(call, out->user);
        return STATUS_OK;
    }
    enum status status = server_identify(api->server, token, arena, out);
    if (status == STATUS_OK) {
        grpc_call_identify(call, out->user);
    }
    return status;
}

static void on_token_applied(struct server_request *request)
{
    struct rpc_token_wait *wait = CONTAINER_OF(request, struct rpc_token_wait, request);
    if (wait->call != NULL) {
        wait->due(wait->call, request->status);
    }
    arena_fini(&wait->arena);
    mem_free(wait);
}

/* Returns true if an unavailable member may fail the wait, so that the client fails over (rpc_failover.c). */
static bool token_wait_may_refuse(const struct server_request *request)
{
    struct grpc_call *call = CONTAINER_OF_CONST(request, struct rpc_token_wait, request)->call;
    return call == NULL || rpc__may_refuse(call);
}

/* Returns NULL unless the token was issued by an entry that this member has not applied. Otherwise submits an
 * AuthStatus request, only for its read index, and calls due() when that completes. */
struct rpc_token_wait *rpc__await_token(struct grpc_call *call, rpc_token_fn *due)
{
    struct api *api = rpc__api(call);
    if (!server_token_is_early(api->server, grpc_call_token(call))) {
        return NULL;
    }
    struct rpc_token_wait *wait = NEW(struct rpc_token_wait);
    arena_init(&wait->arena);
    wait->call = call;
    wait->due = due;
    wait->request = (struct server_request){
        .kind = REQUEST_AUTH_STATUS,
        .may_refuse = grpc_call_method(call)->kind != GRPC_SERVER_STREAM && rpc__fails_over(call)
                          ? token_wait_may_refuse
                          : NULL,
        .who = {.is_member = true},
        .arena = &wait->arena,
        .started = loop_now(api->options.loop),
        .done = on_token_applied,
    };
    server_submit(api->server, &wait->request);
    return wait;
}

/* Detaches the call from its wait, which frees itself when its request completes. */
void rpc__forget_token(struct rpc_token_wait **wait)
{
    if (*wait != NULL) {
        (*wait)->call = NULL;
        *wait = NULL;
    }
}

/* ---- calls that are held back ---------------------------------------------------------------- */

static struct held_call *find_held(struct grpc_call *call)
{
    LIST_FOR_EACH (&rpc__api(call)->held_calls, link) {
        struct held_call *held = CONTAINER_OF(link, struct held_call, link);
        if (held->call == call) {
            return held;
        }
    }
    return NULL;
}

/* Fails a held call. The method's own handler never sees it. */
static void finish_held(struct grpc_call *call, enum status status)
{
    rpc_counters_started(rpc__counters(call));
    rpc__finish_status(call, status);
}

/* Passes the held message to the method's handler, or fails the call if the wait has failed. */
static void on_token_wait_done(struct grpc_call *call, enum status status)
{
    struct held_call *held = find_held(call);
    list_del(&held->link);
    if (status == STATUS_OK) {
        rpc__method(call)->handler->message(call, held->message);
    } else {
        finish_held(call, status);
    }
}

static void on_message(struct grpc_call *call, struct slice message)
{
    struct rpc_token_wait *wait = rpc__await_token(call, on_token_wait_done);
    if (wait == NULL) {
        rpc__method(call)->handler->message(call, message);
        return;
    }
    struct held_call *held = ARENA_NEW(grpc_call_arena(call), struct held_call);
    held->call = call;
    held->message = message;
    held->wait = wait;
    list_add_tail(&rpc__api(call)->held_calls, &held->link);
}

static void on_cancel(struct grpc_call *call, enum grpc_status why)
{
    struct held_call *held = find_held(call);
    if (held == NULL) {
        rpc__method(call)->handler->cancel(call, why);
        return;
    }
    list_del(&held->link);
    rpc__forget_token(&held->wait);
    finish_held(call, rpc__cancel_status(why));
}

static void on_writable(struct grpc_call *call)
{
    if (rpc__method(call)->handler->writable != NULL) {
        rpc__method(call)->handler->writable(call);
    }
}

static const struct grpc_handler token_handler = {
    .message = on_message,
    .cancel = on_cancel,
    .writable = on_writable,
};

const struct grpc_handler *rpc__token_handler(const struct rpc_method *row)
{
    bool has_one_message = row->spec.kind == GRPC_UNARY || row->spec.kind == GRPC_SERVER_STREAM;
    return has_one_message ? &token_handler : row->handler;
}
