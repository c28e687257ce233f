/* Keeps track of why each endpoint is unusable (cause.h). An endpoint has two records:
 *
 *   remote->cause           why its connections have failed; it applies while the endpoint is down
 *   remote->response_cause  what an error response has shown; it applies while the endpoint is up, until
 *                           remote->response_cause_until
 *
 * cause_of() combines them. For an observer, a timer announces an explanation once no endpoint has been usable for
 * two seconds, and again when the explanation has changed for that long. */
#include "client/cause.h"

#include "base/mem.h"
#include "client/client_priv.h"

/* The wait is counted in ticks, because a program may not run its event loop while it reads its input. */
#define TICK_NS (250 * NS_PER_MS)
#define TICKS_BEFORE_NOTICE 8
/* How long a "no leader" response counts. While attempts are overdue or fail, such a member repeats it twice per
 * second. */
#define NO_LEADER_VALID_NS (3 * NS_PER_SEC)
/* A dial that hangs for this long is reported instead of the failure of the previous dial. */
#define DIAL_OVERDUE_NS (5 * NS_PER_SEC)

/* ---- evidence -------------------------------------------------------------------------------- */

static enum conn_error classify(const struct remote *remote, const char *error)
{
    const struct conn_evidence evidence = {
        .error = error,
        .port = remote->endpoint.port,
        .uses_tls = remote->is_secure,
        .has_certificate = remote->client->has_certificate,
        .is_http1 = grpc_conn_is_http1(remote->conn),
    };
    return conn_error_of_client(&evidence, remote->cause);
}

/* Returns why the endpoint is unusable now, or CONN_ERROR_NONE. */
static enum conn_error cause_of(const struct remote *remote)
{
    mono_ns now = loop_now(remote->client->loop);
    if (grpc_conn_is_http1(remote->conn)) {
        return classify(remote, "");
    }
    if (remote->is_up) {
        return now < remote->response_cause_until ? remote->response_cause : CONN_ERROR_NONE;
    }
    bool is_dialing = remote->conn != NULL && !grpc_conn_is_lost(remote->conn);
    bool is_known = remote->cause != CONN_ERROR_NONE && remote->cause != CONN_ERROR_UNKNOWN;
    if (!is_dialing || (is_known && now < remote->dialed_at + DIAL_OVERDUE_NS)) {
        return remote->cause;
    }
    /* A dial is in progress: report the stage at which it hangs. */
    return grpc_conn_is_resolving(remote->conn)  ? CONN_ERROR_LOOKUP
           : grpc_conn_is_accepted(remote->conn) ? CONN_ERROR_SILENT
                                                 : CONN_ERROR_TIMEOUT;
}

void client__cause_on_down(struct remote *remote, const char *why)
{
    enum conn_error cause = classify(remote, why);
    /* Keep the previous cause if the client alternates between TLS and cleartext (`is_guess`), and this dial has
     * only failed for using the wrong one. */
    bool is_wrong_guess = remote->is_guess && remote->cause != CONN_ERROR_NONE &&
                          (cause == CONN_ERROR_NOT_TLS || cause == CONN_ERROR_CLOSED_CLEARTEXT);
    remote->cause = is_wrong_guess ? remote->cause : cause;
    remote->response_cause_until = 0;
}

/* Returns true if the error response shows a fault of the endpoint. A missing login does not. */
static bool blames_endpoint(const char *message)
{
    enum conn_error cause = conn_error_of_response(message);
    return cause == CONN_ERROR_NO_QUORUM || cause == CONN_ERROR_NOT_GRPC;
}

void client__cause_on_response(struct remote *remote, const char *message)
{
    if (blames_endpoint(message)) {
        remote->response_cause = conn_error_of_response(message);
        remote->response_cause_until = remote->response_cause == CONN_ERROR_NO_QUORUM
                                           ? loop_now(remote->client->loop) + NO_LEADER_VALID_NS
                                           : UINT64_MAX;
    }
}

bool client__cause_is_known(const struct remote *remote)
{
    return cause_of(remote) != CONN_ERROR_NONE;
}

static const struct remote *find_usable(const struct client *client)
{
    for (size_t i = 0; i < client->count; i++) {
        if (cause_of(client->remotes[i]) == CONN_ERROR_NONE) {
            return client->remotes[i];
        }
    }
    return NULL;
}

/* ---- explanations ---------------------------------------------------------------------------- */

/* Appends "ENDPOINTS: advice" for each distinct advice. A usable endpoint is treated as having the code `otherwise`,
 * and is omitted if that is CONN_ERROR_NONE. */
static void explain(const struct client *client, enum conn_error otherwise, const char *separator,
                    struct buf *out)
{
    struct buf *advice = mem_zalloc(client->count * sizeof(*advice));
    const char *lead_in = "";
    for (size_t i = 0; i < client->count; i++) {
        const struct remote *remote = client->remotes[i];
        enum conn_error cause = cause_of(remote);
        conn_error_advise(cause != CONN_ERROR_NONE ? cause : otherwise, remote->why.text,
                          client->settings, &advice[i]);
    }
    for (size_t i = 0; i < client->count; i++) {
        if (advice[i].len > 0) {
            buf_printf(out, "%s%s", lead_in, client->remotes[i]->endpoint.text);
            for (size_t k = i + 1; k < client->count; k++) {
                if (slice_eq(buf_slice(&advice[i]), buf_slice(&advice[k]))) {
                    buf_printf(out, ", %s", client->remotes[k]->endpoint.text);
                    buf_reset(&advice[k]);
                }
            }
            buf_printf(out, ": %s", buf_cstr(&advice[i]));
            lead_in = separator;
        }
        buf_fini(&advice[i]);
    }
    mem_free(advice);
}

void client_explain(const struct client *client, const char *separator, struct buf *out)
{
    explain(client, CONN_ERROR_NONE, separator, out);
}

void client_explain_endpoint(const struct remote *remote, struct buf *out)
{
    if (remote != NULL) {
        conn_error_advise(cause_of(remote), remote->why.text, remote->client->settings, out);
    }
}

bool client_explain_timeout(const struct client *client, struct buf *out)
{
    const char *error = client_connection_error(client);
    if (find_usable(client) != NULL) {
        return false;
    }
    buf_append_str(out, ": ");
    client_explain(client, ". ", out);
    if (error[0] != 0) {
        buf_printf(out, " (%s)", error);
    }
    return true;
}

/* ---- the observer ---------------------------------------------------------------------------- */

static void notify(const struct client *client, enum client_notice_kind kind, const char *text)
{
    const struct client_notice notice = {.kind = kind,
                                         .endpoint = client->remotes[0]->endpoint.text,
                                         .text = text,
                                         .settings = client->settings};
    client->observer->notify(client->observer, &notice);
}

/* Returns true if an endpoint is usable. If a wait was announced, also notifies the observer of its end. */
static bool resume_if_usable(struct client *client)
{
    const struct remote *usable = find_usable(client);
    if (usable == NULL) {
        return false;
    }
    client->wait.ticks = 0;
    if (client->wait.announced.len > 0) {
        buf_reset(&client->wait.announced);
        notify(client, CLIENT_NOTICE_RESUMED, usable->endpoint.text);
    }
    return true;
}

static void cause_on_tick(struct timer *timer)
{
    struct client *client = CONTAINER_OF(timer, struct client, wait.timer);
    struct client_wait *wait = &client->wait;
    struct buf text = {0};
    timer_start(client->loop, timer, loop_now(client->loop) + TICK_NS);
    if (resume_if_usable(client)) {
        return;
    }
    client_explain(client, "\n", &text);
    /* Count the consecutive ticks in which the explanation differs from the one last announced. */
    wait->ticks = slice_eq(buf_slice(&text), buf_slice(&wait->announced)) ? 0 : wait->ticks + 1;
    if (wait->ticks == TICKS_BEFORE_NOTICE) {
        wait->ticks = 0;
        buf_reset(&wait->announced);
        buf_append_slice(&wait->announced, buf_slice(&text));
        notify(client, CLIENT_NOTICE_WAITING, buf_cstr(&text));
    }
    buf_fini(&text);
}

void client__cause_init(struct client *client)
{
    timer_init(&client->wait.timer, cause_on_tick);
    if (client->observer != NULL) {
        timer_start(client->loop, &client->wait.timer, env_now_mono(client->env) + TICK_NS);
    }
}

void client__cause_fini(struct client *client)
{
    timer_stop(client->loop, &client->wait.timer);
    buf_fini(&client->wait.announced);
}

void client__cause_on_success(struct remote *remote)
{
    struct client *client = remote->client;
    remote->response_cause_until = 0;
    if (client->observer != NULL) {
        resume_if_usable(client);
        notify(client, CLIENT_NOTICE_SUCCEEDED, "");
    }
}

void client__cause_on_failure(struct client *client, const struct client_result *result)
{
    struct buf text = {0};
    if (client->observer == NULL) {
        return;
    }
    if (result->failure == CLIENT_FAILURE_OUTAGE || blames_endpoint(result->message)) {
        bool is_late = result->status == GRPC_DEADLINE_EXCEEDED;
        explain(client, is_late ? CONN_ERROR_SLOW : CONN_ERROR_NONE, "\n", &text);
    }
    notify(client, CLIENT_NOTICE_FAILED, buf_cstr(&text));
    buf_fini(&text);
}
