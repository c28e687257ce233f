/* Logging in: one login at a time, for which calls and streams wait. */
#include "client/client_priv.h"

#include "client/client_rpc.h"
#include "codec/proto/pb.h"

#include "rpc.pb-c.h"

bool client__has_credentials(const struct client *client)
{
    return client->username[0] != 0 && client->password[0] != 0;
}

static void login_end(struct client *client, const struct client_result *result)
{
    client->is_logging_in = false;
    client_login_fn *done = client->login_done;
    client->login_done = NULL;
    struct list waiting;
    list_init(&waiting);
    LIST_FOR_EACH (&client->calls, node) {
        if (CONTAINER_OF(node, struct client_call, link)->state == CALL_LOGIN) {
            list_del(node);
            list_add_tail(&waiting, node);
        }
    }
    for (struct list *node = list_pop(&waiting); node != NULL; node = list_pop(&waiting)) {
        struct client_call *call = CONTAINER_OF(node, struct client_call, link);
        list_add_tail(&client->calls, node);
        if (result->status == GRPC_OK) {
            call->state = CALL_WAITING;
            client__call_send(call);
        } else {
            client__call_end(call, result->status, result->message, SLICE_EMPTY);
        }
    }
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
        bool is_off = strcmp(result->message, "etcdserver: authentication is not enabled") == 0;
        if (is_off) {
            buf_reset(&client->token); /* else the old one may be good at another member */
        }
        login_end(client, is_off ? &ok : result);
        return;
    }
    buf_reset(&client->token);
    struct arena arena;
    arena_init(&arena);
    Etcdserverpb__AuthenticateResponse *answer = NULL;
    struct errbuf why = {{0}};
    if (pb_decode_limits(&arena, &etcdserverpb__authenticate_response__descriptor, reply,
                         PB_LIMITS_NONE, &answer, &why) == ERR_OK) {
        buf_append_str(&client->token, answer->token);
        login_end(client, &ok);
    } else {
        struct client_result bad = {
            .status = GRPC_INTERNAL, .message = why.text, .error = why.text};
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
    client->login = (struct client_call){
        CLIENT_CALL_OF(METHOD_AUTHENTICATE),
        .request = buf_slice(&client->login_request),
        .deadline = client->dial_timeout_ns == 0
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

/* A token holds the auth revision of its login, so a new login is needed after users or roles have changed.
 * A request with a client certificate gets the current revision each time: sending it again is enough.
 * Without a token, which is the state when authentication is enabled after the login, the server checks the
 * permissions of the certificate's common name. Its refusal says nothing about the user's permissions. */
bool client__auth_is_stale(const struct client *client, bool had_token, const char *message)
{
    bool is_old = strcmp(message, "etcdserver: revision of auth store is old") == 0;
    if (!client__has_credentials(client)) {
        return is_old && client->token.len == 0;
    }
    return is_old || strcmp(message, "etcdserver: user name is empty") == 0 ||
           strcmp(message, "etcdserver: invalid auth token") == 0 ||
           (!had_token && strcmp(message, "etcdserver: permission denied") == 0);
}
