/* The first byte of a connection says who gets it: a TLS client begins with a handshake record (RFC 8446,
 * 5.1), and no HTTP request begins with that byte.
 *
 *   the address ── on_accept ──> struct opened ── on_first ──> the TLS listener ──> accept()
 *                                                     └──────── as it is ─────────> accept()
 *
 * The byte is given back: whoever reads next gets it before the others. */
#include "base/mem.h"
#include "net/tls/tls.h"

#define HANDSHAKE_RECORD 0x16
/* A connection that has sent nothing for so long is closed, as one whose TLS handshake takes longer. */
#define FIRST_NS (10 * NS_PER_SEC)
#define SILENT_MAX 4096 /* the oldest is closed when there are more */

struct mixed {
    struct listener listener;
    struct listener source;  /* what the TLS listener takes connections from */
    struct listener *inner;  /* the address */
    struct listener *secure; /* the TLS listener */
    struct loop *loop;
    accept_fn *accept;
    void *ctx;
    accept_fn *shake; /* the TLS listener's own */
    void *shake_ctx;
    struct list silent; /* of struct opened, the oldest first */
    size_t silent_count;
};

struct opened {
    struct sock sock;
    struct sock *inner;
    struct loop *loop;
    struct mixed *mixed; /* NULL once it has been handed out */
    struct list link;
    struct timer timer;
    struct sock_addr peer;
    uint8_t first;
    bool has_first; /* it was read here, and its user lacks it */
    bool wants_read;
    struct task again; /* tells the user of the byte */
    const struct sock_handler *handler;
    void *ctx;
};

static struct net opened_net;
static struct net source_net;

static struct opened *opened_of(struct sock *sock)
{
    return CONTAINER_OF(sock, struct opened, sock);
}

/* ---- until the first byte -------------------------------------------------------------------- */

static void leave_silent(struct opened *opened)
{
    if (opened->mixed != NULL) {
        list_del(&opened->link);
        opened->mixed->silent_count--;
        opened->mixed = NULL;
        timer_stop(opened->loop, &opened->timer);
    }
}

static void opened_close(struct opened *opened)
{
    leave_silent(opened);
    loop_task_remove(&opened->again);
    sock_close(&opened->inner);
    mem_free(opened);
}

static void on_timer(struct timer *timer)
{
    opened_close(CONTAINER_OF(timer, struct opened, timer));
}

static void on_first(struct sock *inner, void *ctx)
{
    struct opened *opened = ctx;
    struct mixed *mixed = opened->mixed;
    size_t len = 0;
    enum err err = sock_read(inner, &opened->first, 1, &len);
    if (err == ERR_AGAIN) {
        return;
    }
    if (err != ERR_OK) {
        opened_close(opened);
        return;
    }
    leave_silent(opened);
    opened->has_first = true;
    struct sock_addr peer = opened->peer; /* the callee may close the socket at once */
    if (opened->first == HANDSHAKE_RECORD) {
        mixed->shake(&opened->sock, &peer, mixed->shake_ctx);
    } else {
        mixed->accept(&opened->sock, &peer, mixed->ctx);
    }
}

static void on_accept(struct sock *inner, const struct sock_addr *peer, void *ctx);

/* ---- from then on: a socket like the one beneath --------------------------------------------- */

static void on_readable(struct sock *, void *ctx)
{
    struct opened *opened = ctx;
    opened->handler->readable(&opened->sock, opened->ctx);
}

static void on_writable(struct sock *, void *ctx)
{
    struct opened *opened = ctx;
    opened->handler->writable(&opened->sock, opened->ctx);
}

static const struct sock_handler first_events = {.readable = on_first};
static const struct sock_handler events = {.readable = on_readable, .writable = on_writable};

static void on_again(struct task *task)
{
    struct opened *opened = CONTAINER_OF(task, struct opened, again);
    if (opened->has_first && opened->wants_read) {
        opened->handler->readable(&opened->sock, opened->ctx);
    }
}

static void tell_of_first(struct opened *opened)
{
    if (opened->has_first && opened->wants_read) {
        loop_task_add(opened->loop, LOOP_INPUT, &opened->again);
    }
}

static void on_accept(struct sock *inner, const struct sock_addr *peer, void *ctx)
{
    struct mixed *mixed = ctx;
    struct opened *opened = NEW(struct opened);
    opened->sock.net = &opened_net;
    opened->inner = inner;
    opened->loop = mixed->loop;
    opened->mixed = mixed;
    opened->peer = *peer;
    opened->wants_read = true;
    task_init(&opened->again, on_again);
    timer_init(&opened->timer, on_timer);
    if (mixed->silent_count == SILENT_MAX) {
        opened_close(CONTAINER_OF(mixed->silent.next, struct opened, link));
    }
    list_add_tail(&mixed->silent, &opened->link);
    mixed->silent_count++;
    timer_start(mixed->loop, &opened->timer, loop_now(mixed->loop) + FIRST_NS);
    sock_set_handler(inner, &first_events, opened);
}

static void opened_set_handler(struct sock *base, const struct sock_handler *handler, void *ctx)
{
    struct opened *opened = opened_of(base);
    opened->handler = handler;
    opened->ctx = ctx;
    sock_set_handler(opened->inner, &events, opened);
    tell_of_first(opened);
}

static enum err opened_read(struct sock *base, void *data, size_t len, size_t *n_out)
{
    struct opened *opened = opened_of(base);
    if (!opened->has_first || len == 0) {
        return sock_read(opened->inner, data, len, n_out);
    }
    size_t more = 0;
    *(uint8_t *)data = opened->first;
    opened->has_first = false;
    /* What the socket cannot give at the moment it tells of later. */
    enum err err =
        len == 1 ? ERR_AGAIN : sock_read(opened->inner, (uint8_t *)data + 1, len - 1, &more);
    *n_out = err == ERR_OK ? 1 + more : 1;
    return ERR_OK;
}

static enum err opened_writev(struct sock *base, const struct iov *iov, size_t count, size_t *n_out)
{
    return sock_writev(opened_of(base)->inner, iov, count, n_out);
}

static void opened_want_read(struct sock *base, bool wanted)
{
    struct opened *opened = opened_of(base);
    opened->wants_read = wanted;
    sock_want_read(opened->inner, wanted);
    tell_of_first(opened);
}

static void opened_want_write(struct sock *base, bool wanted)
{
    sock_want_write(opened_of(base)->inner, wanted);
}

static void opened_shutdown(struct sock *base)
{
    sock_shutdown(opened_of(base)->inner);
}

static void opened_stop_reading(struct sock *base)
{
    sock_stop_reading(opened_of(base)->inner);
}

static size_t opened_unsent(struct sock *base)
{
    return sock_unsent(opened_of(base)->inner);
}

static uint64_t opened_unacked_ns(struct sock *base)
{
    return sock_unacked_ns(opened_of(base)->inner);
}

static void opened_local_addr(const struct sock *base, struct sock_addr *out)
{
    sock_local_addr(CONTAINER_OF_CONST(base, struct opened, sock)->inner, out);
}

static struct sock *opened_wrapped(struct sock *base)
{
    struct opened *opened = opened_of(base);
    return opened->has_first ? NULL : opened->inner;
}

static void opened_end(struct sock *base)
{
    opened_close(opened_of(base));
}

/* ---- the TLS listener's source --------------------------------------------------------------- */

static struct mixed *mixed_of_source(const struct listener *source)
{
    return CONTAINER_OF((struct listener *)(uintptr_t)source, struct mixed, source);
}

static void source_accept(struct listener *source, accept_fn *accept, void *ctx)
{
    struct mixed *mixed = mixed_of_source(source);
    mixed->shake = accept;
    mixed->shake_ctx = ctx;
}

static void source_addr(const struct listener *source, struct sock_addr *out)
{
    listener_addr(mixed_of_source(source)->inner, out);
}

static void source_close(struct listener *)
{
    /* it is a part of the mixed one */
}

static const struct net_ops source_ops = {
    .listener_close = source_close,
    .listener_accept = source_accept,
    .listener_addr = source_addr,
};
static struct net source_net = {.ops = &source_ops};

/* ---- the listener ---------------------------------------------------------------------------- */

static struct mixed *mixed_of(const struct listener *listener)
{
    return CONTAINER_OF((struct listener *)(uintptr_t)listener, struct mixed, listener);
}

static void mixed_accept(struct listener *listener, accept_fn *accept, void *ctx)
{
    struct mixed *mixed = mixed_of(listener);
    mixed->accept = accept;
    mixed->ctx = ctx;
    listener_accept(mixed->secure, accept, ctx);
    listener_accept(mixed->inner, on_accept, mixed);
}

static void mixed_pause(struct listener *listener, bool paused)
{
    listener_pause(mixed_of(listener)->inner, paused);
}

static void mixed_addr(const struct listener *listener, struct sock_addr *out)
{
    listener_addr(mixed_of(listener)->inner, out);
}

static void mixed_close(struct listener *listener)
{
    struct mixed *mixed = mixed_of(listener);
    while (!list_empty(&mixed->silent)) {
        opened_close(CONTAINER_OF(mixed->silent.next, struct opened, link));
    }
    listener_close(&mixed->secure);
    listener_close(&mixed->inner);
    mem_free(mixed);
}

static const struct net_ops opened_ops = {
    .listener_close = mixed_close,
    .listener_accept = mixed_accept,
    .listener_pause = mixed_pause,
    .listener_addr = mixed_addr,
    .set_handler = opened_set_handler,
    .read = opened_read,
    .writev = opened_writev,
    .want_read = opened_want_read,
    .want_write = opened_want_write,
    .shutdown = opened_shutdown,
    .stop_reading = opened_stop_reading,
    .unsent = opened_unsent,
    .unacked_ns = opened_unacked_ns,
    .local_addr = opened_local_addr,
    .close = opened_end,
    .wrapped = opened_wrapped,
};
static struct net opened_net = {.ops = &opened_ops};

struct listener *tls_mixed_listener(struct tls *tls, struct loop *loop, struct listener *inner)
{
    struct mixed *mixed = NEW(struct mixed);
    mixed->listener.net = &opened_net;
    mixed->source.net = &source_net;
    mixed->inner = inner;
    mixed->loop = loop;
    list_init(&mixed->silent);
    mixed->secure = tls_listener(tls, &mixed->source);
    return &mixed->listener;
}
