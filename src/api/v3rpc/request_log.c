/* Request logging: a warning for each slow request and, at debug level, a line for each request, for each call that
 * is long-lived or fails, and for each HTTP response. At other levels this costs only a comparison.
 *
 * Keys are shown, values, passwords and tokens are not. */
#include "api/v3rpc/rpc_priv.h"

#include "machine/request_text.h"

/* Logs upstream's "request stats" line, with additional fields: the time per stage, the user and the error. */
void rpc__log_request(const struct grpc_call *call, const struct server_request *request,
                      uint64_t reply_len)
{
    const struct api *api = rpc__api(call);
    const struct log *log = server_log(api->server);
    int64_t limit = api->config->warning_unary_request_duration_ns;
    mono_ns now = loop_now(api->options.loop);
    uint64_t took = now - grpc_call_started(call); /* includes the time to hash a password */
    bool is_slow = limit > 0 && took > (uint64_t)limit;
    if (!is_slow && !log_enabled(log, LOG_LEVEL_DEBUG)) {
        return;
    }
    const struct log_field none = {.kind = LOG_KIND_SKIP};
    const char *error = request->status == STATUS_OK ? NULL
                        : request->text != NULL      ? request->text
                                                     : status_row(request->status)->text;
    struct buf text = {0};
    struct request_times times = request_times(request, now);
    request_text(request->kind, request->message, &text);
    LOG_AT(log, is_slow ? LOG_LEVEL_WARN : LOG_LEVEL_DEBUG, "request stats",
           log_duration("time spent", (int64_t)took), log_str("remote", grpc_call_peer(call)),
           log_str("response type", rpc__method(call)->spec.name),
           log_u64("request size", request->encoded.len), log_u64("response size", reply_len),
           log_slice("request content", buf_slice(&text)),
           log_duration("queue", (int64_t)times.queue), log_duration("sync", (int64_t)times.sync),
           log_duration("apply", (int64_t)times.apply), log_duration("send", (int64_t)times.send),
           request->who.user.len == 0 ? none : log_slice("user", request->who.user),
           error == NULL ? none : log_error(error));
    buf_fini(&text);
}

void rpc__log_end(const struct grpc_call *call, enum grpc_status status, const char *text)
{
    const struct api *api = rpc__api(call);
    const struct rpc_method *method = rpc__method(call);
    const struct log *log = server_log(api->server);
    if (!log_enabled(log, LOG_LEVEL_DEBUG) || (status == GRPC_OK && method->handler == NULL)) {
        return; /* rpc__log_request() logs a successful unary call */
    }
    const struct log_field none = {.kind = LOG_KIND_SKIP};
    uint64_t took = loop_now(api->options.loop) - grpc_call_started(call);
    LOG_DEBUG(log, "call ended", log_duration("time spent", (int64_t)took),
              log_str("remote", grpc_call_peer(call)), log_str("method", method->spec.name),
              log_u64("status", status), text == NULL ? none : log_error(text));
}

void web__log_answer(const struct web *web, const struct http_request *request, unsigned status)
{
    const struct api *api = web->api;
    uint64_t took = loop_now(api->options.loop) - http_started(request);
    LOG_DEBUG(server_log(api->server), "HTTP request completed",
              log_duration("time spent", (int64_t)took), log_str("remote", http_peer(request)),
              log_slice("method", http_method(request)), log_slice("path", http_path(request)),
              log_u64("status", status));
}
