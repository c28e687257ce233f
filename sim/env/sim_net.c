/* Invariants:
 *  1. Everything of a host (listeners, sockets, dials) is on its lists, ordered by `id`.
 *  2. A socket's `peer` is set exactly while both ends exist. What an end has sent before it closed
 *     still arrives, and then its end.
 *  3. Handlers run in sim_net_poll() only, and may close anything: after each call the next thing
 * to look at is found by its id, not by a pointer. */
#include "sim/env/sim_net_priv.h"

#include "base/mem.h"
#include "base/mem_scope.h"

#include <stdio.h>

#define DELAY_NS (50 * NS_PER_US)
#define PORT_FIRST 20000u
#define PROBE_NS (15 * NS_PER_SEC) /* Linux and Go: an idle connection is probed that often */
/* On a link with a bandwidth a write arrives in pieces of this size, so that the sender can refill
 * its window while the rest is still queued. */
#define SEGMENT_BYTES ((size_t)16 * 1024)

enum event_kind { EVENT_BYTES, EVENT_END, EVENT_RESET };

/* Something on its way to a socket. */
struct event {
    struct list link;
    mono_ns due;
    enum event_kind kind;
    unsigned from; /* place */
    size_t len;
    uint8_t bytes[];
};

struct sim_listener {
    struct listener listener;
    struct list link;
    struct net_host *host;
    struct sock_addr addr;
    accept_fn *accept; /* NULL: they wait */
    void *ctx;
    bool is_paused;
    struct list waiting; /* sockets that nobody has accepted, through their `link` */
};

struct sim_sock {
    struct sock sock;
    struct list link; /* the host's, or the listener's */
    uint64_t id;
    struct net_host *host;
    struct sim_sock *peer; /* NULL: its end is closed, or its host gone */
    unsigned far;          /* the peer's place */
    bool is_orphan;        /* the peer's host has lost power, and sends no FIN or RST */
    struct sock_addr from;
    const struct sock_handler *handler;
    void *ctx;
    struct list events;
    mono_ns last_due; /* later events do not overtake */
    struct buf input; /* arrived */
    size_t input_at;
    size_t queued; /* bytes that arrived and were not read, or are on their way */
    bool wants_read;
    bool wants_write;
    bool is_shut; /* we have sent our end */
    bool at_end;
    bool is_reset;
};

struct sim_dial {
    struct dial dial;
    struct list link;
    uint64_t id;
    struct net_host *host;
    unsigned far; /* place */
    mono_ns due;
    struct sock_addr to;
    connect_fn *fn;
    void *ctx;
};

/* The network's own memory is nobody's: hosts come and go. */
static struct mem_scope *outside(void)
{
    return mem_scope_enter(NULL);
}

static struct net_host *host_of(const struct net *net)
{
    return CONTAINER_OF((struct net *)(uintptr_t)net, struct net_host, net);
}

static struct sim_sock *sock_of(struct sock *sock)
{
    return CONTAINER_OF(sock, struct sim_sock, sock);
}

static mono_ns now_of(const struct net_host *host)
{
    return sim_env_now(host->env);
}

static const struct sim_link *link_of(const struct sim_net *net, unsigned from, unsigned to)
{
    return &net->links[from][to];
}

static uint64_t delay_of(struct sim_net *net, unsigned from, unsigned to)
{
    const struct sim_link *link = link_of(net, from, to);
    struct sim_rng *rng = &net->traffic[from][to].rng;
    return link->delay_ns + (link->jitter_ns == 0 ? 0 : sim_rng_below(rng, link->jitter_ns));
}

static void name_address(const char *host, const char *port, struct sock_addr *out)
{
    bool is_local = host[0] == '\0' || strcmp(host, "localhost") == 0;
    snprintf(out->text, sizeof(out->text), "%s:%s", is_local ? "127.0.0.1" : host, port);
}

/* ---- what is on its way ---------------------------------------------------------------------- */

/* Returns when the last of `len` bytes that reach a queue at `at` has left it. */
static mono_ns pass_queue(mono_ns *busy_until, uint64_t rate, mono_ns at, size_t len)
{
    if (rate == 0) {
        return at;
    }
    *busy_until = (*busy_until > at ? *busy_until : at) + len * NS_PER_SEC / rate;
    return *busy_until;
}

/* Queues `len` bytes on the link to place `to`; returns when the last of them has left. */
static mono_ns transmit(const struct net_host *from, unsigned to, size_t len)
{
    struct uplink *uplink = &from->world->uplinks[from->place];
    struct link_traffic *traffic = &from->world->traffic[from->place][to];
    uint64_t rate = link_of(from->world, from->place, to)->bytes_per_second;
    mono_ns at = pass_queue(&uplink->busy_until, uplink->bytes_per_second, now_of(from), len);
    traffic->sent_bytes += len;
    return pass_queue(&traffic->busy_until, rate, at, len);
}

/* Sends an event from a socket of `from` to `sock`. */
static struct event *event_send(const struct net_host *from, struct sim_sock *sock,
                                enum event_kind kind, size_t len)
{
    struct event *event = mem_alloc(sizeof(*event) + len);
    unsigned to = sock->host->place;
    mono_ns due = transmit(from, to, len) + delay_of(from->world, from->place, to);
    sock->last_due = due > sock->last_due ? due : sock->last_due;
    *event = (struct event){.due = sock->last_due, .kind = kind, .from = from->place, .len = len};
    list_add_tail(&sock->events, &event->link);
    sock->host->has_changed = true;
    return event;
}

/* The time at which an event arrives; UINT64_MAX: not before the link is mended. */
static mono_ns event_due(const struct sim_sock *sock, const struct event *event)
{
    const struct sim_link *link = link_of(sock->host->world, event->from, sock->host->place);
    return link->is_cut ? UINT64_MAX : event->due;
}

/* Resets a connection that the peer's kernel has forgotten, in response to data or to a TCP keepalive probe. */
static void refuse_orphan(struct sim_sock *sock, uint64_t delay_ns)
{
    struct event *event = mem_alloc(sizeof(*event));
    sock->last_due = now_of(sock->host) + delay_ns;
    *event = (struct event){.due = sock->last_due, .kind = EVENT_RESET, .from = sock->far};
    list_add_tail(&sock->events, &event->link);
    sock->is_orphan = false;
    sock->host->has_changed = true;
}

static void arrive(struct sim_sock *sock)
{
    LIST_FOR_EACH (&sock->events, node) {
        struct event *event = CONTAINER_OF(node, struct event, link);
        if (event_due(sock, event) > now_of(sock->host)) {
            return;
        }
        switch (event->kind) {
        case EVENT_BYTES:
            buf_append(&sock->input, event->bytes, event->len);
            break;
        case EVENT_END:
            sock->at_end = true;
            break;
        case EVENT_RESET:
            sock->is_reset = true;
            break;
        }
        list_del(&event->link);
        mem_free(event);
    }
}

/* ---- sockets --------------------------------------------------------------------------------- */

static struct sim_sock *sock_new(struct net_host *host)
{
    struct sim_sock *sock = NEW(struct sim_sock);
    sock->sock.net = &host->net;
    sock->host = host;
    sock->id = ++host->world->last_id;
    sock->wants_read = true;
    list_init(&sock->events);
    list_init(&sock->link);
    return sock;
}

static void sock_free(struct sim_sock *sock, enum event_kind last)
{
    sock->host->close_count++;
    if (sock->peer != NULL) {
        if (!sock->is_shut || last == EVENT_RESET) {
            event_send(sock->host, sock->peer, last, 0);
        }
        sock->peer->peer = NULL;
        sock->peer->host->has_changed = true;
    }
    for (struct list *node = list_pop(&sock->events); node != NULL;
         node = list_pop(&sock->events)) {
        mem_free(CONTAINER_OF(node, struct event, link));
    }
    list_del(&sock->link);
    buf_fini(&sock->input);
    mem_free(sock);
}

static void sim_set_handler(struct sock *base, const struct sock_handler *handler, void *ctx)
{
    sock_of(base)->host->has_changed = true;
    sock_of(base)->handler = handler;
    sock_of(base)->ctx = ctx;
}

static enum err sim_read(struct sock *base, void *data, size_t len, size_t *n_out)
{
    struct sim_sock *sock = sock_of(base);
    size_t left = sock->input.len - sock->input_at;
    if (sock->is_reset) {
        return ERR_CLOSED;
    }
    if (left == 0) {
        return sock->at_end ? ERR_EOF : ERR_AGAIN;
    }
    size_t part = left < len ? left : len;
    memcpy(data, sock->input.data + sock->input_at, part);
    sock->input_at += part;
    sock->queued -= part;
    *n_out = part;
    if (sock->peer != NULL) {
        sock->peer->host->has_changed = true; /* it may have waited for room */
    }
    if (sock->input_at == sock->input.len) {
        buf_reset(&sock->input);
        sock->input_at = 0;
    }
    return ERR_OK;
}

static size_t room_of(const struct sim_sock *sock)
{
    size_t window = link_of(sock->host->world, sock->host->place, sock->far)->window_bytes;
    window = window == 0 ? SIM_NET_WINDOW : window;
    return sock->peer == NULL || sock->peer->queued > window ? 0 : window - sock->peer->queued;
}

static bool is_place_taken(const struct sim_net *net, unsigned place)
{
    LIST_FOR_EACH (&net->hosts, node) {
        if (CONTAINER_OF(node, struct net_host, link)->place == place) {
            return true;
        }
    }
    return false;
}

/* Its host is down: it is neither accepted nor refused until that is up again. */
static void write_to_orphan(struct sim_sock *sock)
{
    if (is_place_taken(sock->host->world, sock->far)) {
        struct mem_scope *scope = outside();
        refuse_orphan(sock, 2 * link_of(sock->host->world, sock->far, sock->host->place)->delay_ns);
        mem_scope_enter(scope);
    }
}

/* Copies `len` bytes of the concatenated buffers, from `offset` on. */
static void copy_iov(const struct iov *iov, size_t offset, size_t len, uint8_t *out)
{
    for (; len > 0; iov++) {
        if (offset >= iov->len) {
            offset -= iov->len;
            continue;
        }
        size_t part = iov->len - offset < len ? iov->len - offset : len;
        memcpy(out, (const uint8_t *)iov->data + offset, part);
        out += part;
        len -= part;
        offset = 0;
    }
}

static enum err sim_writev(struct sock *base, const struct iov *iov, size_t count, size_t *n_out)
{
    struct sim_sock *sock = sock_of(base);
    size_t total = 0;
    for (size_t i = 0; i < count; i++) {
        total += iov[i].len;
    }
    if (sock->is_orphan && !sock->is_shut) {
        write_to_orphan(sock);
        *n_out = total;
        return ERR_OK;
    }
    if (sock->is_reset || sock->peer == NULL || sock->is_shut) {
        return ERR_CLOSED;
    }
    size_t room = room_of(sock);
    total = total < room ? total : room;
    if (total == 0) {
        return ERR_AGAIN;
    }
    struct mem_scope *scope = outside();
    const struct sim_net *net = sock->host->world;
    bool is_paced = link_of(net, sock->host->place, sock->far)->bytes_per_second > 0 ||
                    net->uplinks[sock->host->place].bytes_per_second > 0;
    for (size_t sent = 0; sent < total;) {
        size_t len = is_paced && total - sent > SEGMENT_BYTES ? SEGMENT_BYTES : total - sent;
        copy_iov(iov, sent, len, event_send(sock->host, sock->peer, EVENT_BYTES, len)->bytes);
        sent += len;
    }
    sock->peer->queued += total;
    mem_scope_enter(scope);
    *n_out = total;
    return ERR_OK;
}

static void sim_want_read(struct sock *sock, bool wanted)
{
    sock_of(sock)->host->has_changed = true;
    sock_of(sock)->wants_read = wanted;
}

static void sim_want_write(struct sock *sock, bool wanted)
{
    sock_of(sock)->host->has_changed = true;
    sock_of(sock)->wants_write = wanted;
}

static void sim_shutdown(struct sock *base)
{
    struct sim_sock *sock = sock_of(base);
    if (!sock->is_shut && sock->peer != NULL) {
        struct mem_scope *scope = outside();
        event_send(sock->host, sock->peer, EVENT_END, 0);
        mem_scope_enter(scope);
    }
    sock->is_shut = true;
}

static void sim_local_addr(const struct sock *base, struct sock_addr *out)
{
    const struct sim_sock *sock = sock_of((struct sock *)(uintptr_t)base);
    snprintf(out->text, sizeof(out->text), "%s:%llu", sock->host->address,
             (unsigned long long)(40000 + sock->id % 20000));
}

/* As with TCP, closing with input that was not read is a reset. */
static void sim_close(struct sock *base)
{
    struct sim_sock *sock = sock_of(base);
    struct mem_scope *scope = outside();
    sock_free(sock, sock->queued > 0 ? EVENT_RESET : EVENT_END);
    mem_scope_enter(scope);
}

static bool is_readable(const struct sim_sock *sock)
{
    return sock->handler != NULL && sock->wants_read &&
           (sock->input.len > sock->input_at || sock->at_end || sock->is_reset);
}

static bool is_writable(const struct sim_sock *sock)
{
    return sock->handler != NULL && sock->wants_write &&
           (room_of(sock) > 0 || sock->peer == NULL || sock->is_reset);
}

/* ---- listeners ------------------------------------------------------------------------------- */

static struct sim_listener *listener_find(const struct sim_net *world, const char *address)
{
    LIST_FOR_EACH (&world->hosts, host) {
        LIST_FOR_EACH (&CONTAINER_OF(host, struct net_host, link)->listeners, node) {
            struct sim_listener *listener = CONTAINER_OF(node, struct sim_listener, link);
            if (strcmp(listener->addr.text, address) == 0) {
                return listener;
            }
        }
    }
    return NULL;
}

static enum err sim_listen(struct net *net, const char *host, const char *port,
                           const struct listen_options *, accept_fn *accept, void *ctx,
                           struct listener **out, struct errbuf *why)
{
    struct net_host *owner = host_of(net);
    struct sock_addr addr = {""};
    char chosen[16];
    if (strcmp(port, "0") == 0) {
        snprintf(chosen, sizeof(chosen), "%u", PORT_FIRST + ++owner->world->last_port);
        port = chosen;
    }
    name_address(host, port, &addr);
    if (listener_find(owner->world, addr.text) != NULL) {
        return errf(why, ERR_EXISTS, "listen tcp %s: bind: address already in use", addr.text);
    }
    struct mem_scope *scope = outside();
    struct sim_listener *listener = NEW(struct sim_listener);
    listener->listener.net = net;
    listener->host = owner;
    listener->addr = addr;
    listener->accept = accept;
    listener->ctx = ctx;
    list_init(&listener->waiting);
    list_add_tail(&owner->listeners, &listener->link);
    mem_scope_enter(scope);
    *out = &listener->listener;
    return ERR_OK;
}

static struct sim_listener *listener_of(const struct listener *listener)
{
    return CONTAINER_OF((struct listener *)(uintptr_t)listener, struct sim_listener, listener);
}

static void sim_listener_close(struct listener *base)
{
    struct sim_listener *listener = listener_of(base);
    struct mem_scope *scope = outside();
    while (!list_empty(&listener->waiting)) {
        sock_free(CONTAINER_OF(listener->waiting.next, struct sim_sock, link), EVENT_RESET);
    }
    list_del(&listener->link);
    mem_free(listener);
    mem_scope_enter(scope);
}

static void sim_listener_accept(struct listener *listener, accept_fn *accept, void *ctx)
{
    listener_of(listener)->host->has_changed = true;
    listener_of(listener)->accept = accept;
    listener_of(listener)->ctx = ctx;
}

static void sim_listener_pause(struct listener *listener, bool paused)
{
    listener_of(listener)->host->has_changed = true;
    listener_of(listener)->is_paused = paused;
}

static void sim_listener_addr(const struct listener *listener, struct sock_addr *out)
{
    *out = listener_of(listener)->addr;
}

static bool has_caller(const struct sim_listener *listener)
{
    return listener->accept != NULL && !listener->is_paused && !list_empty(&listener->waiting);
}

/* ---- connecting ------------------------------------------------------------------------------ */

/* The place of an address; the caller's own place when no host has it. */
static unsigned place_of(const struct net_host *host, const char *address)
{
    const struct sim_listener *listener = listener_find(host->world, address);
    return listener == NULL ? host->place : listener->host->place;
}

/* The time at which a connection stands; UINT64_MAX: the link is cut, one way or the other. */
static mono_ns dial_due(const struct sim_dial *dial)
{
    const struct sim_net *world = dial->host->world;
    bool is_cut = link_of(world, dial->host->place, dial->far)->is_cut ||
                  link_of(world, dial->far, dial->host->place)->is_cut;
    return is_cut ? UINT64_MAX : dial->due;
}

static struct dial *sim_connect(struct net *net, const char *host, const char *port, connect_fn *fn,
                                void *ctx)
{
    struct net_host *owner = host_of(net);
    struct mem_scope *scope = outside();
    struct sim_dial *dial = NEW(struct sim_dial);
    dial->dial.net = net;
    dial->id = ++owner->world->last_id;
    dial->host = owner;
    dial->fn = fn;
    dial->ctx = ctx;
    if (owner->world->resolve != NULL) {
        host = owner->world->resolve(owner->world->resolve_ctx, owner->place, host);
    }
    name_address(host, port, &dial->to);
    dial->far = place_of(owner, dial->to.text);
    dial->due = now_of(owner) + delay_of(owner->world, owner->place, dial->far) +
                delay_of(owner->world, dial->far, owner->place);
    list_add_tail(&owner->dials, &dial->link);
    owner->has_changed = true;
    mem_scope_enter(scope);
    return &dial->dial;
}

static void dial_free(struct sim_dial *dial)
{
    list_del(&dial->link);
    mem_free(dial);
}

static void sim_connect_cancel(struct dial *dial)
{
    dial_free(CONTAINER_OF(dial, struct sim_dial, dial));
}

/* Makes both ends of a new connection; the other one waits in the listener. */
static struct sim_sock *connected(struct net_host *host, struct sim_listener *listener)
{
    struct sim_sock *near_end = sock_new(host);
    struct sim_sock *far_end = sock_new(listener->host);
    near_end->peer = far_end;
    near_end->far = listener->host->place;
    far_end->peer = near_end;
    far_end->far = host->place;
    sim_local_addr(&near_end->sock, &far_end->from);
    list_add_tail(&listener->waiting, &far_end->link);
    listener->host->has_changed = true;
    list_add_tail(&host->socks, &near_end->link);
    return near_end;
}

/* ---- polling --------------------------------------------------------------------------------- */

static void finish_dial(struct sim_dial *dial)
{
    struct errbuf why = {""};
    struct mem_scope *scope = outside();
    struct sim_listener *listener = listener_find(dial->host->world, dial->to.text);
    bool is_refused =
        listener == NULL || link_of(dial->host->world, dial->host->place, dial->far)->is_refusing;
    struct sim_sock *sock = is_refused ? NULL : connected(dial->host, listener);
    struct sim_dial over = *dial;
    dial_free(dial);
    mem_scope_enter(scope);
    if (sock == NULL) {
        snprintf(why.text, sizeof(why.text), "dial tcp %s: connect: connection refused",
                 over.to.text);
        over.fn(NULL, &why, over.ctx);
    } else {
        over.fn(&sock->sock, NULL, over.ctx);
    }
}

static void poll_dials(struct net_host *host)
{
    mono_ns now = now_of(host);
    for (struct list *node = host->dials.next; node != &host->dials;) {
        struct sim_dial *dial = CONTAINER_OF(node, struct sim_dial, link);
        if (dial_due(dial) <= now) {
            finish_dial(dial);
            node = host->dials.next; /* the handler may have canceled others */
        } else {
            node = node->next;
        }
    }
}

static struct sim_listener *next_caller(const struct net_host *host)
{
    LIST_FOR_EACH (&host->listeners, node) {
        struct sim_listener *listener = CONTAINER_OF(node, struct sim_listener, link);
        if (has_caller(listener)) {
            return listener;
        }
    }
    return NULL;
}

static void poll_listeners(struct net_host *host)
{
    for (struct sim_listener *listener = next_caller(host); listener != NULL;
         listener = next_caller(host)) {
        struct sim_sock *sock = CONTAINER_OF(listener->waiting.next, struct sim_sock, link);
        struct sock_addr from = sock->from;
        list_del(&sock->link);
        sock->id = ++host->world->last_id;
        list_add_tail(&host->socks, &sock->link);
        listener->accept(&sock->sock, &from, listener->ctx);
    }
}

/* The first socket behind `id`; NULL: none. */
static struct sim_sock *sock_after(const struct net_host *host, uint64_t id)
{
    LIST_FOR_EACH (&host->socks, node) {
        struct sim_sock *sock = CONTAINER_OF(node, struct sim_sock, link);
        if (sock->id > id) {
            return sock;
        }
    }
    return NULL;
}

/* Its handlers may close any socket of the host, this one too. */
static void poll_sock(struct sim_sock *sock)
{
    struct net_host *host = sock->host;
    if (!list_empty(&sock->events)) {
        struct mem_scope *scope = outside();
        arrive(sock);
        mem_scope_enter(scope);
    }
    if (is_readable(sock)) {
        uint64_t id = sock->id;
        uint64_t closed = host->close_count;
        sock->handler->readable(&sock->sock, sock->ctx);
        if (host->close_count != closed) {
            struct sim_sock *still = sock_after(host, id - 1);
            if (still == NULL || still->id != id) {
                return;
            }
        }
    }
    if (is_writable(sock)) {
        sock->handler->writable(&sock->sock, sock->ctx);
    }
}

static void poll_socks(struct net_host *host)
{
    uint64_t last = host->world->last_id; /* those made meanwhile wait for the next poll */
    struct sim_sock *sock = sock_after(host, 0);
    while (sock != NULL && sock->id <= last) {
        uint64_t id = sock->id;
        uint64_t closed = host->close_count;
        poll_sock(sock);
        if (host->close_count != closed) {
            sock = sock_after(host, id);
        } else {
            struct list *next = sock->link.next;
            sock = next == &host->socks ? NULL : CONTAINER_OF(next, struct sim_sock, link);
        }
    }
}

void sim_net_poll(struct net *net)
{
    struct net_host *host = host_of(net);
    poll_dials(host);
    poll_listeners(host);
    poll_socks(host);
    host->has_changed = true;
}

static mono_ns sock_due(const struct sim_sock *sock)
{
    if (is_readable(sock) || is_writable(sock)) {
        return 0;
    }
    return list_empty(&sock->events)
               ? UINT64_MAX
               : event_due(sock, CONTAINER_OF(sock->events.next, struct event, link));
}

static mono_ns host_due(const struct net_host *host)
{
    mono_ns due = next_caller(host) == NULL ? UINT64_MAX : 0;
    LIST_FOR_EACH (&host->dials, node) {
        mono_ns one = dial_due(CONTAINER_OF(node, struct sim_dial, link));
        due = one < due ? one : due;
    }
    LIST_FOR_EACH (&host->socks, node) {
        mono_ns one = sock_due(CONTAINER_OF(node, struct sim_sock, link));
        due = one < due ? one : due;
    }
    return due;
}

mono_ns sim_net_due(const struct net *net)
{
    struct net_host *host = host_of(net);
    if (host->has_changed) {
        host->due = host_due(host);
        host->has_changed = false;
    }
    return host->due;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static const struct net_ops sim_net_ops = {
    .listen = sim_listen,
    .listener_close = sim_listener_close,
    .listener_accept = sim_listener_accept,
    .listener_pause = sim_listener_pause,
    .listener_addr = sim_listener_addr,
    .connect = sim_connect,
    .connect_cancel = sim_connect_cancel,
    .set_handler = sim_set_handler,
    .read = sim_read,
    .writev = sim_writev,
    .want_read = sim_want_read,
    .want_write = sim_want_write,
    .shutdown = sim_shutdown,
    .local_addr = sim_local_addr,
    .close = sim_close,
};

struct sim_net *sim_net_new(void)
{
    struct sim_net *net = NEW(struct sim_net);
    list_init(&net->hosts);
    sim_net_seed(net, 0);
    sim_net_delay(net, DELAY_NS);
    return net;
}

void sim_net_free(struct sim_net **net)
{
    if (*net != NULL) {
        ASSERT(list_empty(&(*net)->hosts));
        mem_free(*net);
        *net = NULL;
    }
}

void sim_net_break(struct sim_net *net, unsigned a, unsigned b)
{
    struct mem_scope *scope = outside();
    LIST_FOR_EACH (&net->hosts, node) {
        struct net_host *host = CONTAINER_OF(node, struct net_host, link);
        if (host->place != a && host->place != b) {
            continue;
        }
        LIST_FOR_EACH (&host->socks, link) {
            struct sim_sock *sock = CONTAINER_OF(link, struct sim_sock, link);
            if (sock->far == (host->place == a ? b : a) && !sock->is_reset) {
                refuse_orphan(sock, 0);
            }
        }
    }
    mem_scope_enter(scope);
}

void sim_net_break_one_side(struct sim_net *net, unsigned seeing, unsigned other)
{
    struct mem_scope *scope = outside();
    LIST_FOR_EACH (&net->hosts, node) {
        struct net_host *host = CONTAINER_OF(node, struct net_host, link);
        LIST_FOR_EACH (&host->socks, link) {
            struct sim_sock *sock = CONTAINER_OF(link, struct sim_sock, link);
            if (host->place == seeing && sock->far == other && !sock->is_reset &&
                sock->peer != NULL) {
                sock->peer->is_orphan = true;
                sock->peer->peer = NULL;
                sock->peer = NULL;
                refuse_orphan(sock, 0);
            }
        }
    }
    mem_scope_enter(scope);
}

void sim_net_place(struct env *env, unsigned place)
{
    struct net_host *host = host_of(env->net);
    struct sim_net *net = host->world;
    struct mem_scope *scope = outside();
    ASSERT(place < SIM_NET_PLACES && list_empty(&host->socks) && list_empty(&host->listeners));
    host->place = place;
    LIST_FOR_EACH (&net->hosts, node) {
        LIST_FOR_EACH (&CONTAINER_OF(node, struct net_host, link)->socks, link) {
            struct sim_sock *sock = CONTAINER_OF(link, struct sim_sock, link);
            if (sock->is_orphan && sock->far == place) {
                struct sim_rng *rng = &net->traffic[sock->host->place][place].rng;
                refuse_orphan(sock, sim_rng_below(rng, PROBE_NS));
            }
        }
    }
    mem_scope_enter(scope);
}

void sim_net_names(struct sim_net *net, sim_names_fn *resolve, void *ctx)
{
    net->resolve = resolve;
    net->resolve_ctx = ctx;
}

void sim_net_address(struct env *env, const char *address)
{
    struct net_host *host = host_of(env->net);
    snprintf(host->address, sizeof(host->address), "%s", address);
}

void sim_net_join(struct sim_net *net, struct env *env)
{
    ASSERT(env->net == NULL);
    struct mem_scope *scope = outside();
    struct net_host *host = NEW(struct net_host);
    host->net.ops = &sim_net_ops;
    host->world = net;
    host->env = env;
    host->has_changed = true;
    snprintf(host->address, sizeof(host->address), "127.0.0.1");
    list_init(&host->listeners);
    list_init(&host->socks);
    list_init(&host->dials);
    list_add_tail(&net->hosts, &host->link);
    mem_scope_enter(scope);
    env->net = &host->net;
}

/* What `place` has sent to this socket and a cut link holds up: no socket is left to send it again. */
static void lose_held_up(struct sim_sock *sock, unsigned place)
{
    if (!link_of(sock->host->world, place, sock->host->place)->is_cut) {
        return;
    }
    LIST_FOR_EACH (&sock->events, node) {
        list_del(node);
        mem_free(CONTAINER_OF(node, struct event, link));
    }
}

void sim_net_vanish(struct env *env)
{
    struct net_host *host = host_of(env->net);
    LIST_FOR_EACH (&host->socks, node) {
        struct sim_sock *sock = CONTAINER_OF(node, struct sim_sock, link);
        if (sock->peer != NULL) {
            lose_held_up(sock->peer, host->place);
            sock->peer->is_orphan = true;
            sock->peer->peer = NULL;
            sock->peer = NULL;
        }
    }
    sim_net_leave(env);
}

void sim_net_leave(struct env *env)
{
    struct net_host *host = host_of(env->net);
    struct mem_scope *scope = outside();
    while (!list_empty(&host->listeners)) {
        sim_listener_close(
            &CONTAINER_OF(host->listeners.next, struct sim_listener, link)->listener);
    }
    while (!list_empty(&host->dials)) {
        dial_free(CONTAINER_OF(host->dials.next, struct sim_dial, link));
    }
    while (!list_empty(&host->socks)) {
        sock_free(CONTAINER_OF(host->socks.next, struct sim_sock, link), EVENT_RESET);
    }
    list_del(&host->link);
    mem_free(host);
    mem_scope_enter(scope);
    env->net = NULL;
}
