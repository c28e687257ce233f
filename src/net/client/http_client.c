/* A call is one request and its connection:
 *
 *   DIALING --connected--> UP --response, error or cancel--> OVER
 *                          UP --response, with keep-alive--> IDLE --reused by the next call--> UP
 *                                                            IDLE --timeout, input or close--> OVER
 *
 * A failed or canceled dial also leads to OVER.
 *
 * One timer serves three deadlines: total_at for the whole call, inactivity_deadline(), and ack_due_at, which
 * detects a dead host behind a reused connection. Traffic does not restart the timer: when it fires, it computes
 * the deadlines again, and is set again if none has passed. */
#include "net/client/http_client.h"

#include "base/mem.h"
#include "base/text/url.h"
#include "codec/http/http1_reader.h"
#include "net/client/http_proxy.h"
#include "net/stream.h"

#include <stdio.h>

#define USER_AGENT "etcd.c"
/* handler->room() requests the next piece of a streamed body when at most this many bytes are queued. */
#define BODY_LOW_WATERMARK ((uint64_t)128 * 1024)
/* The number of idle connections, and how long each is kept. That is longer than the interval between probes of a
 * peer, and shorter than the idle timeouts of servers (etcd's peer port: 5 minutes; nginx: 75 s). */
#define IDLE_MAX 64
#define IDLE_NS (30 * NS_PER_SEC)

struct http_client {
    struct env *env;
    struct tls *tls; /* borrowed; may be NULL */
    char *proxy;     /* NULL: none */
    struct loop *loop;
    struct stream_group group;
    size_t call_count; /* neither over nor idle */
    struct list idle;  /* of struct http_call, the latest first */
    size_t idle_count;
    size_t idle_max;
    const char *source_address; /* borrowed; may be NULL */
};

enum call_state {
    CALL_DIALING,
    CALL_UP,
    CALL_IDLE,
    CALL_OVER,
};

struct http_call {
    struct stream stream; /* from CALL_UP on */
    struct http_client *client;
    enum call_state state;
    const struct http_call_handler *handler;
    void *ctx;
    struct dial *dial; /* NULL in CALL_DIALING: the URL is invalid, see `why` */
    struct buf request;
    struct http1_reader *response;
    char *address; /* for error messages: "tcp 10.0.0.1:2380" */
    struct errbuf why;
    struct timer timer;
    uint64_t connect_ns; /* These three are the limits of http_call_options; 0: none. */
    uint64_t silence_ns;
    uint64_t write_ns;
    mono_ns total_at;      /* UINT64_MAX: never */
    mono_ns last_input_at; /* the last input, or when the call last began to wait for it */
    mono_ns ack_due_at;  /* When to check that TCP has delivered the request; UINT64_MAX: never. */
    bool is_in_callback; /* handler->end() is running */
    bool is_body_open;   /* the request body is streamed, and not complete yet */
    bool awaits_piece;   /* room() was called, and the piece has not been written yet */
    bool keep_alive;     /* the connection may be reused */
    bool is_reused;
    bool was_sent;    /* some of the request may have reached the server */
    char *url;        /* only with `keep_alive`: identifies the connection for reuse */
    struct list link; /* client->idle */
};

/* ---- ending a call --------------------------------------------------------------------------- */

static void call_free(struct http_call *call)
{
    http1_reader_free(&call->response);
    buf_fini(&call->request);
    mem_free(call->address);
    mem_free(call->url);
    mem_free(call);
}

/* Closes the connection. If the call has a stream, it is freed when that is disposed of. */
static void call_close(struct http_call *call)
{
    bool has_stream = call->state == CALL_UP;
    ASSERT(call->state != CALL_OVER);
    ASSERT(call->client->call_count > 0);
    call->state = CALL_OVER;
    call->client->call_count--;
    timer_stop(call->client->loop, &call->timer);
    net_connect_cancel(&call->dial);
    if (has_stream) {
        stream_kill(&call->stream);
    } else {
        call_free(call);
    }
}

static void call_end(struct http_call *call, enum err err, const char *why)
{
    call->is_in_callback = true;
    call->handler->end(call, err, why, call->ctx);
    call_close(call);
}

/* ---- between two calls ----------------------------------------------------------------------- */

static void idle_close(struct http_call *call)
{
    ASSERT(call->state == CALL_IDLE);
    list_del(&call->link);
    call->client->idle_count--;
    call->state = CALL_OVER;
    timer_stop(call->client->loop, &call->timer);
    stream_kill(&call->stream);
}

void http_client_close_idle(struct http_client *client, const char *url)
{
    LIST_FOR_EACH (&client->idle, link) {
        struct http_call *call = CONTAINER_OF(link, struct http_call, link);
        if (strcmp(call->url, url) == 0) {
            idle_close(call);
        }
    }
}

/* Reports the end of the response, and keeps the connection for reuse. */
static void call_keep_idle(struct http_call *call)
{
    struct http_client *client = call->client;
    call->is_in_callback = true;
    call->handler->end(call, ERR_OK, "", call->ctx);
    call->is_in_callback = false;
    http1_reader_free(&call->response);
    call->state = CALL_IDLE;
    client->call_count--;
    client->idle_count++;
    list_add_head(&client->idle, &call->link);
    stream_pause(&call->stream, false);
    timer_start(client->loop, &call->timer, loop_now(client->loop) + IDLE_NS);
}

static struct http_call *idle_take(struct http_client *client, const char *url)
{
    LIST_FOR_EACH (&client->idle, link) {
        struct http_call *call = CONTAINER_OF(link, struct http_call, link);
        if (strcmp(call->url, url) == 0) {
            list_del(&call->link);
            client->idle_count--;
            timer_stop(client->loop, &call->timer);
            return call;
        }
    }
    return NULL;
}

/* ---- timeouts -------------------------------------------------------------------------------- */

/* Returns the time at which the call times out unless bytes are transferred, or UINT64_MAX for never. The limit is:
 *
 *   while dialing             connect_ns
 *   in the TLS handshake      connect_ns + silence_ns; none if silence_ns is 0
 *   while paused              none
 *   with unsent output        the smaller of write_ns and silence_ns, ignoring one that is 0
 *   otherwise                 silence_ns */
static mono_ns inactivity_deadline(const struct http_call *call)
{
    /* A handshake needs CPU time at both ends. If the short limit of a dial ended it, busy peers
     * would only redo each other's handshakes. It has a timeout of its own, as in upstream etcd. */
    if (tls_is_handshaking(call->dial)) {
        return call->silence_ns == 0 ? UINT64_MAX
                                     : call->last_input_at + call->connect_ns + call->silence_ns;
    }
    uint64_t limit = call->state == CALL_DIALING ? call->connect_ns
                     : call->stream.is_paused    ? 0
                     : call->stream.out.len == 0 ? call->silence_ns
                     : call->write_ns == 0       ? call->silence_ns
                     : call->silence_ns == 0     ? call->write_ns
                                                 : MIN(call->silence_ns, call->write_ns);
    mono_ns sent_at = call->state == CALL_DIALING ? 0 : call->stream.sent_at;
    mono_ns last_traffic_at = MAX(sent_at, call->last_input_at);
    return limit == 0 ? UINT64_MAX : last_traffic_at + limit;
}

static void arm_timer(struct http_call *call)
{
    mono_ns due = inactivity_deadline(call);
    due = MIN(call->total_at, due);
    due = MIN(call->ack_due_at, due);
    if (due != UINT64_MAX) {
        timer_start(call->client->loop, &call->timer, due);
    }
}

static void on_timer(struct timer *timer)
{
    struct http_call *call = CONTAINER_OF(timer, struct http_call, timer);
    mono_ns now = loop_now(call->client->loop);
    struct errbuf why;
    if (call->state == CALL_IDLE) {
        idle_close(call);
        return;
    }
    if (call->state == CALL_DIALING && call->dial == NULL) {
        call_end(call, ERR_INVALID, call->why.text);
        return;
    }
    const char *unresolved = net_connect_lookup(call->dial); /* the name that awaits DNS, or NULL */
    if (unresolved != NULL && (now >= call->total_at || now >= inactivity_deadline(call))) {
        errf(&why, ERR_TIMEOUT, NET_LOOKUP_TIMEOUT, unresolved);
        call_end(call, ERR_TIMEOUT, why.text);
        return;
    }
    if (now >= call->total_at) {
        call_end(call, ERR_TIMEOUT, "context deadline exceeded");
        return;
    }
    bool is_unreachable = false;
    if (now >= call->ack_due_at) {
        call->ack_due_at = UINT64_MAX;
        /* The host is unreachable if TCP has left the request unacknowledged. Half of the limit allows for the
         * kernel's coarse clock. */
        is_unreachable = sock_unacked_ns(call->stream.sock) >= call->write_ns / 2;
    }
    if (!is_unreachable && now < inactivity_deadline(call)) {
        arm_timer(call);
        return;
    }
    /* A timeout in the TLS handshake is reported as "read": the host was reached, but the server is silent. */
    bool is_dial = call->state == CALL_DIALING && !tls_is_handshaking(call->dial);
    errf(&why, ERR_TIMEOUT, "%s %s: i/o timeout", is_dial ? "dial" : "read", call->address);
    call_end(call, ERR_TIMEOUT, why.text);
}

/* ---- the connection -------------------------------------------------------------------------- */

static struct http_call *call_of(struct stream *stream)
{
    return CONTAINER_OF(stream, struct http_call, stream);
}

static bool on_head(void *ctx)
{
    struct http_call *call = ctx;
    if (call->handler->head != NULL) {
        call->handler->head(call, http1_reader_status(call->response), call->ctx);
    }
    return call->state == CALL_UP;
}

static bool on_body(void *ctx, struct slice bytes)
{
    struct http_call *call = ctx;
    call->handler->body(call, bytes, call->ctx);
    return call->state == CALL_UP;
}

static void on_input(struct stream *stream, struct slice bytes)
{
    struct http_call *call = call_of(stream);
    struct errbuf why = {""};
    if (call->state == CALL_IDLE) {
        idle_close(call); /* data without a request */
        return;
    }
    if (call->state != CALL_UP) {
        return;
    }
    call->last_input_at = loop_now(call->client->loop);
    enum err err = http1_reader_feed(call->response, bytes, &why);
    /* ERR_OK: the response is complete. ERR_AGAIN: it needs more bytes. ERR_CANCELED: a callback closed the call. */
    if (err == ERR_OK && call->keep_alive && http1_reader_keeps_alive(call->response) &&
        stream->out.len == 0 && call->client->idle_count < call->client->idle_max) {
        call_keep_idle(call);
    } else if (err != ERR_AGAIN && err != ERR_CANCELED) {
        call_end(call, err, why.text);
    }
}

/* Runs before the stream writes, and requests the next piece of a streamed body. Returns true if the handler has
 * already supplied that piece and more may follow. */
static bool on_fill(struct stream *stream)
{
    struct http_call *call = call_of(stream);
    call->was_sent = true; /* The stream writes after this function. */
    if (call->state == CALL_UP && call->is_body_open && !call->awaits_piece &&
        stream->out.len <= BODY_LOW_WATERMARK) {
        call->awaits_piece = true;
        call->handler->room(call, call->ctx);
    }
    return call->state == CALL_UP && call->is_body_open && !call->awaits_piece;
}

/* Queues the bytes as one chunk of the body (RFC 9112 section 7.1). */
void http_call_write(struct http_call *call, struct slice bytes)
{
    char size[24];
    ASSERT(call->awaits_piece);
    call->awaits_piece = false;
    if (call->state != CALL_UP || bytes.len == 0) {
        return;
    }
    int len = snprintf(size, sizeof(size), "%zx\r\n", bytes.len);
    outq_append(&call->stream.out, size, (size_t)len);
    outq_append(&call->stream.out, bytes.data, bytes.len);
    outq_append(&call->stream.out, "\r\n", 2);
    stream_touch(&call->stream);
}

void http_call_write_end(struct http_call *call)
{
    ASSERT(call->awaits_piece);
    call->awaits_piece = false;
    call->is_body_open = false;
    if (call->state == CALL_UP) {
        outq_append(&call->stream.out, "0\r\n\r\n", 5);
        stream_touch(&call->stream);
    }
}

static void on_lost(struct stream *stream, enum err err)
{
    struct http_call *call = call_of(stream);
    struct errbuf why = {""};
    if (call->state == CALL_IDLE) {
        idle_close(call);
        return;
    }
    if (err == ERR_EOF) {
        err = http1_reader_end(call->response, &why);
    } else {
        errf(&why, err, "read %s: %s", call->address,
             err == ERR_TIMEOUT ? "i/o timeout" : "connection reset by peer");
    }
    call_end(call, err, why.text);
}

static void on_dispose(struct stream *stream)
{
    call_free(call_of(stream));
}

static const struct stream_handler stream_events = {
    .input = on_input, .fill = on_fill, .lost = on_lost, .dispose = on_dispose};

static void send_request(struct http_call *call)
{
    call->state = CALL_UP;
    outq_append(&call->stream.out, call->request.data, call->request.len);
    buf_fini(&call->request);
    stream_touch(&call->stream);
    call->last_input_at = loop_now(call->client->loop);
    arm_timer(call);
}

static void on_connect(struct sock *sock, const struct errbuf *why, void *ctx)
{
    struct http_call *call = ctx;
    struct http_client *client = call->client;
    call->dial = NULL;
    if (sock == NULL) {
        call_end(call, ERR_IO, why->text);
        return;
    }
    stream_init(&call->stream, &client->group, sock, &stream_events);
    call->stream.reads_always = true; /* the response or a close may precede the end of the body */
    send_request(call);
}

/* ---- starting -------------------------------------------------------------------------------- */

static FALLIBLE select_proxy(const struct http_client *client, struct arena *arena, bool is_secure,
                             const char *host, const char *port, struct http_proxy *out,
                             struct errbuf *why)
{
    enum http_proxy_traffic traffic = is_secure ? HTTP_PROXY_FOR_HTTPS : HTTP_PROXY_FOR_HTTP;
    return client->proxy != NULL
               ? http_proxy_parse(arena, client->proxy, traffic, out, why)
               : http_proxy_select(client->env, arena, traffic, host, port, out, why);
}

static void dial(struct http_call *call, const struct http_proxy *proxy, const char *host,
                 const char *port, bool is_secure)
{
    struct net *net = call->client->env->net;
    if (is_secure) {
        call->dial =
            http_proxy_connect(net, proxy, call->client->tls, host, port, NULL, on_connect, call);
    } else if (proxy->host != NULL) {
        call->dial = net_connect(net, proxy->host, proxy->port, on_connect, call);
    } else {
        call->dial = net_connect(net, host, port, on_connect, call);
    }
    net_connect_bind(call->dial, call->client->source_address);
}

/* Builds the request and, unless the connection is reused, dials the address in the URL. */
static FALLIBLE build_request_and_dial(struct http_call *call,
                                       const struct http_call_options *options, struct arena *arena,
                                       struct errbuf *why)
{
    struct url url;
    struct http1_field *fields = arena_alloc(arena, (options->field_count + 3) * sizeof(*fields));
    size_t field_count = 0;
    bool has_agent = false;
    TRY(url_parse(arena, slice_str(options->url), &url, why));
    bool is_unix = strncmp(url.scheme, "unix", 4) == 0;
    bool is_secure = strcmp(url.scheme, "https") == 0 || strcmp(url.scheme, "unixs") == 0;
    if (!is_unix && !is_secure && strcmp(url.scheme, "http") != 0) {
        return errf(why, ERR_UNSUPPORTED, "%s: unsupported protocol scheme \"%s\"", options->url,
                    url.scheme);
    }
    if (is_secure && call->client->tls == NULL) {
        return errf(why, ERR_INVALID, "%s needs TLS, and no certificates are configured",
                    options->url);
    }
    struct http_proxy proxy = {0};
    const char *target = options->path;
    const char *port = url.port[0] != '\0' ? url.port : is_secure ? "443" : "80";
    if (!is_unix) {
        TRY(select_proxy(call->client, arena, is_secure, url.hostname, port, &proxy, why));
    }
    /* A plain HTTP request goes to the proxy with the whole URL as its target; HTTPS uses a tunnel instead. */
    if (proxy.host != NULL && !is_secure) {
        target = arena_printf(arena, "http://%s%s", url.host, options->path);
        if (proxy.authorization != NULL) {
            fields[field_count++] =
                (struct http1_field){SLICE("Proxy-Authorization"), slice_str(proxy.authorization)};
        }
    }
    for (size_t i = 0; i < options->field_count; i++) {
        const struct http_field *field = &options->fields[i];
        fields[field_count++] = (struct http1_field){field->name, field->value};
        has_agent = has_agent || http_field_is(field, "User-Agent");
    }
    if (!has_agent) {
        fields[field_count++] = (struct http1_field){SLICE("User-Agent"), SLICE(USER_AGENT)};
    }
    if (call->is_body_open) {
        fields[field_count++] = (struct http1_field){SLICE("Transfer-Encoding"), SLICE("chunked")};
    }
    http1_request_head(&call->request, options->method, target,
                       options->host != NULL ? options->host
                       : is_unix             ? "localhost"
                                             : url.host,
                       fields, field_count,
                       options->body.data == NULL ? UINT64_MAX : options->body.len);
    buf_append_slice(&call->request, options->body);
    if (call->state == CALL_IDLE) {
        return ERR_OK; /* already connected */
    }
    if (is_unix) {
        /* The socket's name is the host and the path together, as for a listener. */
        const char *path =
            url.opaque[0] != '\0' ? url.opaque : arena_printf(arena, "%s%s", url.host, url.path);
        call->address = mem_printf("unix %s", path);
        dial(call, &proxy, path, "unix", is_secure);
    } else {
        call->address = proxy.host != NULL ? mem_printf("tcp %s:%s", proxy.host, proxy.port)
                                           : mem_printf("tcp %s", url.host);
        dial(call, &proxy, url.hostname, port, is_secure);
    }
    return ERR_OK;
}

struct http_call *http_call_start(struct http_client *client,
                                  const struct http_call_options *options)
{
    struct http_call *call = options->keep_alive ? idle_take(client, options->url) : NULL;
    if (call == NULL) {
        call = NEW(struct http_call);
        timer_init(&call->timer, on_timer);
        call->keep_alive = options->keep_alive;
        call->url = options->keep_alive ? mem_strdup(options->url) : NULL;
    }
    struct http1_reader_options reader_options = {
        .head_max = HTTP_CLIENT_HEAD_MAX,
        .field_max = HTTP_CLIENT_FIELDS_MAX,
        .is_head = strcmp(options->method, "HEAD") == 0,
        .on_head = on_head,
        .on_body = on_body,
        .ctx = call,
    };
    struct arena arena;
    mono_ns now = loop_now(client->loop);
    call->client = client;
    call->handler = options->handler;
    call->ctx = options->ctx;
    call->is_body_open = options->handler->room != NULL;
    call->response = http1_reader_new(&reader_options);
    call->connect_ns = options->connect_ns;
    call->silence_ns = options->silence_ns;
    call->write_ns = options->write_ns;
    call->total_at = options->total_ns == 0 ? UINT64_MAX : now + options->total_ns;
    call->last_input_at = now;
    call->is_reused = call->state == CALL_IDLE;
    call->was_sent = false;
    call->ack_due_at = call->is_reused && call->write_ns != 0 ? now + call->write_ns : UINT64_MAX;
    client->call_count++;
    arena_init(&arena);
    enum err err = build_request_and_dial(call, options, &arena, &call->why);
    if (err == ERR_OK && call->state == CALL_IDLE) {
        send_request(call);
    } else if (err == ERR_OK) {
        arm_timer(call);
    } else {
        /* Report the error from the timer, because no callback may run inside this function. */
        timer_start(client->loop, &call->timer, now);
    }
    arena_fini(&arena);
    return call;
}

void http_call_cancel(struct http_call **call)
{
    if (*call != NULL && !(*call)->is_in_callback) {
        call_close(*call);
    }
    *call = NULL;
}

void http_call_pause(struct http_call *call, bool paused)
{
    if (call->state == CALL_UP && call->stream.is_paused != paused) {
        stream_pause(&call->stream, paused);
        call->last_input_at = loop_now(call->client->loop);
        arm_timer(call);
    }
}

bool http_call_is_reused(const struct http_call *call)
{
    return call->is_reused;
}

bool http_call_was_sent(const struct http_call *call)
{
    return call->was_sent;
}

bool http_call_field(const struct http_call *call, const char *name, struct slice *out)
{
    return http1_reader_field(call->response, name, out);
}

bool http_call_field_at(const struct http_call *call, size_t index, struct http_field *out)
{
    struct http1_field field;
    if (!http1_reader_field_at(call->response, index, &field)) {
        return false;
    }
    *out = (struct http_field){field.name, field.value};
    return true;
}

/* ---- the client ------------------------------------------------------------------------------ */

struct http_client *http_client_new(struct env *env, struct loop *loop)
{
    struct http_client *client = NEW(struct http_client);
    client->env = env;
    client->loop = loop;
    stream_group_init(&client->group, loop);
    list_init(&client->idle);
    client->idle_max = IDLE_MAX;
    return client;
}

void http_client_use_source(struct http_client *client, const char *address)
{
    client->source_address = address;
}

void http_client_use_tls(struct http_client *client, struct tls *tls)
{
    client->tls = tls;
}

void http_client_use_proxy(struct http_client *client, const char *url)
{
    mem_free(client->proxy);
    client->proxy = mem_strdup(url);
}

void http_client_keep_idle(struct http_client *client, size_t max)
{
    client->idle_max = max;
}

void http_client_free(struct http_client **client)
{
    if (*client != NULL) {
        ASSERT((*client)->call_count == 0);
        while (!list_empty(&(*client)->idle)) {
            idle_close(CONTAINER_OF((*client)->idle.next, struct http_call, link));
        }
        stream_group_bury(&(*client)->group);
        stream_group_fini(&(*client)->group);
        mem_free((*client)->proxy);
        mem_free(*client);
        *client = NULL;
    }
}

struct loop *http_client_loop(const struct http_client *client)
{
    return client->loop;
}

int64_t http_call_certificate_expiry(const struct http_call *call)
{
    ASSERT(call->state == CALL_UP);
    return tls_peer_expiry(call->stream.sock);
}
