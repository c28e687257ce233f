/* A listener that serves TLS and plaintext on one address. The first byte of a connection decides: a TLS client
 * begins with a handshake record (RFC 8446, 5.1), and no HTTP request begins with that byte.
 *
 *   inner listener ── on_accept ──> struct sniffer ── 1st byte ──> TLS listener ──> accept()
 *                                                         └─────── plaintext ─────> accept()
 *
 * The byte is not lost: the next read of the socket returns it first.
 *
 * A sniffer stays in place as a wrapper of its socket. The TLS listener wraps `source`, a stand-in listener that
 * only stores its accept callback, through which on_first_byte() passes the TLS connections. */
#include "base/mem.h"
#include "net/tls/tls.h"

#define HANDSHAKE_RECORD 0x16
/* A connection that sends nothing for this long is closed, like one whose TLS handshake times out. */
#define FIRST_BYTE_TIMEOUT_NS (10 * NS_PER_SEC)
#define UNDECIDED_MAX 4096 /* connections without a first byte; beyond that the oldest is closed */

struct mixed {
    struct listener listener;
    struct listener source;  /* feeds connections to the TLS listener */
    struct listener *inner;  /* the listening socket */
    struct listener *secure; /* the TLS listener */
    struct loop *loop;
    accept_fn *accept;
    void *ctx;
    accept_fn *tls_accept; /* the TLS listener's callback */
    void *tls_accept_ctx;
    struct list undecided; /* of struct sniffer, the oldest first */
    size_t undecided_count;
};

/* Wraps an accepted socket, to read its first byte and return that byte with the next read. */
struct sniffer {
    struct sock sock;
    struct sock *inner;
    struct loop *loop;
    struct mixed *mixed; /* NULL once it has been handed out */
    struct list link;
    struct timer timer;
    struct sock_addr peer;
    uint8_t first;
    bool has_first; /* `first` has been read here, but not yet by the user */
    bool wants_read;
    struct task notify_task; /* notifies the user that `first` is readable */
    const struct sock_handler *handler;
    void *ctx;
};

static struct net sniffer_net;
static struct net source_net;

static struct sniffer *sniffer_of(struct sock *sock)
{
    return CONTAINER_OF(sock, struct sniffer, sock);
}

/* ---- until the first byte -------------------------------------------------------------------- */

/* Removes the sniffer from the connections that await their first byte, and stops its timeout. */
static void leave_undecided(struct sniffer *sniffer)
{
    if (sniffer->mixed != NULL) {
        list_del(&sniffer->link);
        sniffer->mixed->undecided_count--;
        sniffer->mixed = NULL;
        timer_stop(sniffer->loop, &sniffer->timer);
    }
}

static void sniffer_close(struct sniffer *sniffer)
{
    leave_undecided(sniffer);
    loop_task_remove(&sniffer->notify_task);
    sock_close(&sniffer->inner);
    mem_free(sniffer);
}

static void on_timer(struct timer *timer)
{
    sniffer_close(CONTAINER_OF(timer, struct sniffer, timer));
}

static void on_first_byte(struct sock *inner, void *ctx)
{
    struct sniffer *sniffer = ctx;
    struct mixed *mixed = sniffer->mixed;
    size_t len = 0;
    enum err err = sock_read(inner, &sniffer->first, 1, &len);
    if (err == ERR_AGAIN) {
        return;
    }
    if (err != ERR_OK) {
        sniffer_close(sniffer);
        return;
    }
    leave_undecided(sniffer);
    sniffer->has_first = true;
    struct sock_addr peer = sniffer->peer; /* the callee may close the socket */
    if (sniffer->first == HANDSHAKE_RECORD) {
        mixed->tls_accept(&sniffer->sock, &peer, mixed->tls_accept_ctx);
    } else {
        mixed->accept(&sniffer->sock, &peer, mixed->ctx);
    }
}

static void on_accept(struct sock *inner, const struct sock_addr *peer, void *ctx);

/* ---- after the first byte: forwarding to the inner socket ------------------------------------ */

static void on_readable(struct sock *, void *ctx)
{
    struct sniffer *sniffer = ctx;
    sniffer->handler->readable(&sniffer->sock, sniffer->ctx);
}

static void on_writable(struct sock *, void *ctx)
{
    struct sniffer *sniffer = ctx;
    sniffer->handler->writable(&sniffer->sock, sniffer->ctx);
}

static const struct sock_handler first_events = {.readable = on_first_byte};
static const struct sock_handler events = {.readable = on_readable, .writable = on_writable};

static void on_notify_task(struct task *task)
{
    struct sniffer *sniffer = CONTAINER_OF(task, struct sniffer, notify_task);
    if (sniffer->has_first && sniffer->wants_read) {
        sniffer->handler->readable(&sniffer->sock, sniffer->ctx);
    }
}

/* Schedules a readable event for the stored byte, for which the inner socket will raise none. */
static void notify_first_byte(struct sniffer *sniffer)
{
    if (sniffer->has_first && sniffer->wants_read) {
        loop_task_add(sniffer->loop, LOOP_INPUT, &sniffer->notify_task);
    }
}

static void on_accept(struct sock *inner, const struct sock_addr *peer, void *ctx)
{
    struct mixed *mixed = ctx;
    struct sniffer *sniffer = NEW(struct sniffer);
    sniffer->sock.net = &sniffer_net;
    sniffer->inner = inner;
    sniffer->loop = mixed->loop;
    sniffer->mixed = mixed;
    sniffer->peer = *peer;
    sniffer->wants_read = true;
    task_init(&sniffer->notify_task, on_notify_task);
    timer_init(&sniffer->timer, on_timer);
    if (mixed->undecided_count == UNDECIDED_MAX) {
        sniffer_close(CONTAINER_OF(mixed->undecided.next, struct sniffer, link));
    }
    list_add_tail(&mixed->undecided, &sniffer->link);
    mixed->undecided_count++;
    timer_start(mixed->loop, &sniffer->timer, loop_now(mixed->loop) + FIRST_BYTE_TIMEOUT_NS);
    sock_set_handler(inner, &first_events, sniffer);
}

static void sniffer_set_handler(struct sock *base, const struct sock_handler *handler, void *ctx)
{
    struct sniffer *sniffer = sniffer_of(base);
    sniffer->handler = handler;
    sniffer->ctx = ctx;
    sock_set_handler(sniffer->inner, &events, sniffer);
    notify_first_byte(sniffer);
}

static enum err sniffer_read(struct sock *base, void *data, size_t len, size_t *n_out)
{
    struct sniffer *sniffer = sniffer_of(base);
    if (!sniffer->has_first || len == 0) {
        return sock_read(sniffer->inner, data, len, n_out);
    }
    size_t more = 0;
    *(uint8_t *)data = sniffer->first;
    sniffer->has_first = false;
    /* An error of this read is left for the next one to report. */
    enum err err =
        len == 1 ? ERR_AGAIN : sock_read(sniffer->inner, (uint8_t *)data + 1, len - 1, &more);
    *n_out = err == ERR_OK ? 1 + more : 1;
    return ERR_OK;
}

static enum err sniffer_writev(struct sock *base, const struct iov *iov, size_t count,
                               size_t *n_out)
{
    return sock_writev(sniffer_of(base)->inner, iov, count, n_out);
}

static void sniffer_want_read(struct sock *base, bool wanted)
{
    struct sniffer *sniffer = sniffer_of(base);
    sniffer->wants_read = wanted;
    sock_want_read(sniffer->inner, wanted);
    notify_first_byte(sniffer);
}

static void sniffer_want_write(struct sock *base, bool wanted)
{
    sock_want_write(sniffer_of(base)->inner, wanted);
}

static void sniffer_shutdown(struct sock *base)
{
    sock_shutdown(sniffer_of(base)->inner);
}

static void sniffer_stop_reading(struct sock *base)
{
    sock_stop_reading(sniffer_of(base)->inner);
}

static size_t sniffer_unsent(struct sock *base)
{
    return sock_unsent(sniffer_of(base)->inner);
}

static uint64_t sniffer_unacked_ns(struct sock *base)
{
    return sock_unacked_ns(sniffer_of(base)->inner);
}

static void sniffer_local_addr(const struct sock *base, struct sock_addr *out)
{
    sock_local_addr(CONTAINER_OF_CONST(base, struct sniffer, sock)->inner, out);
}

/* Returns NULL, which prevents offloading to an I/O thread, until the user has read the stored byte. */
static struct sock *sniffer_wrapped(struct sock *base)
{
    struct sniffer *sniffer = sniffer_of(base);
    return sniffer->has_first ? NULL : sniffer->inner;
}

static void sniffer_sock_close(struct sock *base)
{
    sniffer_close(sniffer_of(base));
}

/* ---- the TLS listener's source --------------------------------------------------------------- */

static struct mixed *mixed_of_source(const struct listener *source)
{
    return CONTAINER_OF((struct listener *)(uintptr_t)source, struct mixed, source);
}

static void source_accept(struct listener *source, accept_fn *accept, void *ctx)
{
    struct mixed *mixed = mixed_of_source(source);
    mixed->tls_accept = accept;
    mixed->tls_accept_ctx = ctx;
}

static void source_addr(const struct listener *source, struct sock_addr *out)
{
    listener_addr(mixed_of_source(source)->inner, out);
}

static void source_close(struct listener *)
{
    /* The source is part of struct mixed, and is freed with it. */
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
    while (!list_empty(&mixed->undecided)) {
        sniffer_close(CONTAINER_OF(mixed->undecided.next, struct sniffer, link));
    }
    listener_close(&mixed->secure);
    listener_close(&mixed->inner);
    mem_free(mixed);
}

static const struct net_ops sniffer_ops = {
    .listener_close = mixed_close,
    .listener_accept = mixed_accept,
    .listener_pause = mixed_pause,
    .listener_addr = mixed_addr,
    .set_handler = sniffer_set_handler,
    .read = sniffer_read,
    .writev = sniffer_writev,
    .want_read = sniffer_want_read,
    .want_write = sniffer_want_write,
    .shutdown = sniffer_shutdown,
    .stop_reading = sniffer_stop_reading,
    .unsent = sniffer_unsent,
    .unacked_ns = sniffer_unacked_ns,
    .local_addr = sniffer_local_addr,
    .close = sniffer_sock_close,
    .wrapped = sniffer_wrapped,
};
static struct net sniffer_net = {.ops = &sniffer_ops};

struct listener *tls_mixed_listener(struct tls *tls, struct loop *loop, struct listener *inner)
{
    struct mixed *mixed = NEW(struct mixed);
    mixed->listener.net = &sniffer_net;
    mixed->source.net = &source_net;
    mixed->inner = inner;
    mixed->loop = loop;
    list_init(&mixed->undecided);
    mixed->secure = tls_listener(tls, &mixed->source);
    return &mixed->listener;
}
