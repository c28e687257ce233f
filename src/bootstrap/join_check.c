/* A check logs in and then lists the roles. The first result that set_result_once() gets counts. The end timer fires
 * at that result or after CHECK_TIMEOUT_NS, and frees the client. */
#include "bootstrap/join_check.h"

#include "base/mem.h"
#include "bootstrap/join_contact.h"
#include "bootstrap/join_survey.h"

#include "etcdc.pb-c.h"

/* `etcdctl diagnose` waits this long. A slower check has an unknown result. */
#define CHECK_TIMEOUT_NS (3 * NS_PER_SEC)
/* A result is reused for this long, so that one run of that command makes one check, and the next run notices a
 * repaired file. */
#define RESULT_LIFETIME_NS (10 * NS_PER_SEC)

struct join_check {
    struct env *env;
    struct loop *loop;
    const struct config *config;
    struct client *client; /* NULL unless a check is in progress */
    struct client_call call;
    struct timer end_timer; /* frees the client, which cannot be freed from its own callbacks */
    bool has_result;
    Etcdcpb__RejoinCheck__Result result;
    struct errbuf reason;
    struct errbuf tls_error; /* of any endpoint */
    mono_ns began;
    uint64_t auth_revision; /* when the check began; a change invalidates the result */
};

static void set_result_once(struct join_check *check, Etcdcpb__RejoinCheck__Result result,
                            const char *reason)
{
    if (!check->has_result) {
        check->has_result = true;
        check->result = result;
        (void)errf(&check->reason, ERR_INVALID, "%s", reason);
        timer_start(check->loop, &check->end_timer, loop_now(check->loop));
    }
}

/* Ends the check. If it has no result yet, a certificate error counts as a rejection, and otherwise the result is
 * unknown. */
static void join_check_on_end(struct timer *timer)
{
    struct join_check *check = CONTAINER_OF(timer, struct join_check, end_timer);
    if (check->tls_error.text[0] != 0) {
        set_result_once(check, ETCDCPB__REJOIN_CHECK__RESULT__REJECTED, check->tls_error.text);
    }
    set_result_once(check, ETCDCPB__REJOIN_CHECK__RESULT__UNKNOWN,
                    "no endpoint of --join has responded");
    timer_stop(check->loop, timer);
    client_free(&check->client);
}

/* Sets the result from a response. After a certificate error, a transient failure sets none, so that
 * join_check_on_end() reports the certificate. */
static void classify_response(struct join_check *check, const struct client_result *result)
{
    if (result->status == GRPC_OK) {
        set_result_once(check, ETCDCPB__REJOIN_CHECK__RESULT__ACCEPTED, "");
    } else if (join_is_permanent_error(result)) {
        set_result_once(check, ETCDCPB__REJOIN_CHECK__RESULT__REJECTED, result->error);
    } else if (check->tls_error.text[0] == 0) {
        set_result_once(check, ETCDCPB__REJOIN_CHECK__RESULT__UNKNOWN, result->error);
    }
}

static void join_check_on_roles(struct client_call *call, const struct client_result *result,
                                struct slice)
{
    classify_response(call->ctx, result);
}

static void join_check_on_login(struct client *client, const struct client_result *result,
                                void *ctx)
{
    struct join_check *check = ctx;
    if (result->status != GRPC_OK) {
        classify_response(check, result);
        return;
    }
    check->call = (struct client_call){CLIENT_CALL_OF(METHOD_ROLE_LIST), .deadline = UINT64_MAX,
                                       .done = join_check_on_roles, .ctx = check};
    client_call_start(client, &check->call);
}

/* Records a certificate error, which shows only as a failure to connect. */
static void join_check_on_connection(void *ctx, const char *endpoint, bool is_connected,
                                     const char *why)
{
    struct join_check *check = ctx;
    if (!is_connected && strstr(why, "certificate") != NULL) {
        (void)errf(&check->tls_error, ERR_PERM, "%s: %s", endpoint, why);
    }
}

/* Returns true if --join-password-file has size 0, as a pipe does. Reading a pipe would block, or consume the
 * password that the next start needs. */
static bool has_piped_password(const struct join_check *check)
{
    const char *path = check->config->join_password_file;
    struct file_info info = {0};
    return path[0] != 0 && disk_stat(check->env->disk, path, &info, NULL) == ERR_OK &&
           info.size == 0;
}

static void start_check(struct join_check *check)
{
    struct client_options options;
    struct arena arena;
    struct errbuf why;
    const char *password = NULL;
    if (has_piped_password(check)) {
        set_result_once(check, ETCDCPB__REJOIN_CHECK__RESULT__UNKNOWN,
                        "--join-password-file is empty or a pipe");
        return;
    }
    arena_init(&arena);
    join_client_options(check->config, &options);
    options.on_connection = join_check_on_connection;
    options.connection_ctx = check;
    if (join_set_credentials(check->config, check->env->disk, &arena, &password, &options, &why) !=
            ERR_OK ||
        client_new(check->env, check->loop, &options, &check->client, &why) != ERR_OK) {
        set_result_once(check, ETCDCPB__REJOIN_CHECK__RESULT__REJECTED, why.text);
    } else {
        timer_start(check->loop, &check->end_timer, check->began + CHECK_TIMEOUT_NS);
        client_login(check->client, join_check_on_login, check);
    }
    arena_fini(&arena);
}

struct join_check *join_check_new(struct env *env, struct loop *loop, const struct config *config)
{
    struct join_check *check = NEW(struct join_check);
    *check = (struct join_check){.env = env, .loop = loop, .config = config};
    timer_init(&check->end_timer, join_check_on_end);
    return check;
}

void join_check_free(struct join_check **check)
{
    if (*check != NULL) {
        timer_stop((*check)->loop, &(*check)->end_timer);
        client_free(&(*check)->client);
        mem_free(*check);
        *check = NULL;
    }
}

void join_check_poll(struct join_check *check, uint64_t auth_revision,
                     struct Etcdcpb__RejoinCheck *out)
{
    mono_ns now = loop_now(check->loop);
    bool is_current = check->has_result && auth_revision == check->auth_revision &&
                      now - check->began < RESULT_LIFETIME_NS;
    if (!is_current && check->client == NULL) {
        check->has_result = false;
        check->tls_error.text[0] = 0;
        check->began = now;
        check->auth_revision = auth_revision;
        start_check(check);
    }
    out->result = check->has_result ? check->result : ETCDCPB__REJOIN_CHECK__RESULT__PENDING;
    if (check->has_result) {
        out->reason = check->reason.text;
    }
}
