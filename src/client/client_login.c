/* Gets the client's token with Authenticate. One login runs at a time. It is started by client_login(), or by a
 * call, stream or stall check whose token was rejected. Calls and streams wait for its end. */
#include "client/client_priv.h"

#include "client/client_rpc.h"
#include "codec/proto/pb.h"
#include "codec/proto/status.h"

#include "rpc.pb-c.h"

bool client__has_credentials(const struct client *client)
{
    return client->username[0] != 0 && client->password[0] != 0;
}

/* Resumes the waiting calls and streams, and reports the result to the caller of client_login(), if there is one. */
static void login_end(struct client *client, const struct client_result *result)
{
    client->is_logging_in = false;
    client_login_fn *done = client->login_done;
    client->login_done = NULL;
    if (result->status == GRPC_OK) {
        client->login_count++;
        client->is_check_refused = false;
    }
    client__calls_login_ended(client, result->status == GRPC_OK ? NULL : result);
    client__streams_login_ended(client, result->status == GRPC_OK ? NULL : result);
    if (done != NULL) {
        done(client, result, client->login_ctx);
    }
}

static void login_reply(struct client_call *call, const struct client_result *result,
                        struct slice reply)
{
    struct client *client = call->client;
    static const struct client_result ok = {.status = GRPC_OK, .message = "", .error = ""};
    if (result->status != GRPC_OK) {
        bool is_auth_disabled = status_is(result->message, STATUS_AUTH_NOT_ENABLED);
        if (is_auth_disabled) {
            /* The login counts as successful, without a token. Other errors keep the old token, which may still be
             * valid at another member. */
            buf_reset(&client->token);
        }
        login_end(client, is_auth_disabled ? &ok : result);
        return;
    }
    buf_reset(&client->token);
    struct arena arena;
    arena_init(&arena);
    Etcdserverpb__AuthenticateResponse *response = NULL;
    struct errbuf why = {{0}};
    if (pb_decode_limits(&arena, &etcdserverpb__authenticate_response__descriptor, reply,
                         PB_LIMITS_NONE, &response, &why) == ERR_OK) {
        buf_append_str(&client->token, response->token);
        login_end(client, &ok);
    } else {
        struct client_result bad = {.status = GRPC_INTERNAL,
                                    .type = STATUS_OWN_TEXT,
                                    .message = why.text,
                                    .error = why.text};
        login_end(client, &bad);
    }
    arena_fini(&arena);
}

void client__login_start(struct client *client)
{
    if (client->is_logging_in || !client__has_credentials(client)) {
        return;
    }
    struct arena arena;
    arena_init(&arena);
    Etcdserverpb__AuthenticateRequest *request =
        pb_new(&arena, &etcdserverpb__authenticate_request__descriptor);
    request->name = arena_strndup(&arena, client->username, strlen(client->username));
    request->password = arena_strndup(&arena, client->password, strlen(client->password));
    buf_reset(&client->login_request);
    pb_encode(request, &client->login_request);
    arena_fini(&arena);
    client->is_logging_in = true;
    /* A login that only replaces a rejected token is retried without a deadline, because the calls and streams that
     * wait for it have their own. */
    bool is_renewal = client->login_done == NULL;
    client->login = (struct client_call){
        CLIENT_CALL_OF(METHOD_AUTHENTICATE),
        .request = buf_slice(&client->login_request),
        .is_persistent = is_renewal,
        .deadline = is_renewal || client->dial_timeout_ns == 0
                        ? UINT64_MAX
                        : env_now_mono(client->env) + client->dial_timeout_ns,
        .is_login = true,
        .done = login_reply,
    };
    client_call_start(client, &client->login);
}

void client__login_not_needed(struct task *task)
{
    struct client *client = CONTAINER_OF(task, struct client, login_task);
    static const struct client_result ok = {.status = GRPC_OK, .message = "", .error = ""};
    client_login_fn *done = client->login_done;
    client->login_done = NULL;
    done(client, &ok, client->login_ctx);
}

void client_login(struct client *client, client_login_fn *done, void *ctx)
{
    ASSERT(client->login_done == NULL);
    client->login_done = done;
    client->login_ctx = ctx;
    if (client__has_credentials(client)) {
        client__login_start(client);
    } else {
        loop_task_add(client->loop, LOOP_STEP, &client->login_task);
    }
}
