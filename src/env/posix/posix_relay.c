/* A connection is a pair of sockets and two flows, one each way:
 *
 *   client socket --splice--> pipe --splice--> server socket
 *                 <--         pipe         <--
 *
 * A flow has a pipe only while there is something in it, so an idle connection holds two
 * descriptors. A flow either reads into an empty pipe or waits to write the rest of it. */
#include "env/posix/posix_relay.h"

#include "base/mem.h"
#include "env/posix/posix_net.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define PIPE_BYTES ((size_t)256 * 1024)
#define PIPES_KEPT 64 /* empty pipes kept for reuse */
/* After this time for the look-up and the connection, the client is given to the next server. */
#define CONNECT_NS (10 * NS_PER_SEC)

/* One of the servers. It becomes inactive when a connection to it fails, and active again when a probe, which is a
 * test connection, succeeds. */
struct target {
    struct relay_server server;
    char name[300]; /* host:port */
    char port[8];
    bool is_active;
    struct relay *relay;
    struct dial *probe; /* NULL unless an inactive target is being tested. */
    struct timer timer; /* Starts the next probe, or ends the current one. */
};

struct flow {
    int pipe[2];     /* -1: none */
    size_t buffered; /* bytes in the pipe */
    bool is_eof;
};

struct pair {
    struct relay *relay;
    struct sock *socks[2]; /* client, server */
    struct flow flows[2];  /* flows[i] goes from socks[i] to the other socket */
    struct target *target;
    struct dial *dial;
    struct timer timer; /* The timeout of `dial`. */
    unsigned tries;
};

struct relay {
    struct relay_options options;
    int pipes[PIPES_KEPT][2];
    size_t pipe_count;
    struct target *targets;
    size_t next; /* round-robin position, for servers without weights */
};

static void start_timer(struct relay *relay, struct timer *timer, uint64_t delay_ns)
{
    timer_start(relay->options.loop, timer, loop_now(relay->options.loop) + delay_ns);
}

/* ---- servers --------------------------------------------------------------------------------- */

/* Picks a random active server of this priority, in proportion to its weight. `total` is the sum of those weights. */
static struct target *choose_by_weight(struct relay *relay, uint16_t priority, unsigned total)
{
    unsigned chosen = (unsigned)random() % total;
    for (size_t i = 0;; i++) {
        struct target *target = &relay->targets[i];
        if (!target->is_active || target->server.priority != priority) {
            continue;
        }
        if (chosen < target->server.weight) {
            return target;
        }
        chosen -= target->server.weight;
    }
}

/* Chooses the server for a connection. Returns NULL if no server is active and the connection has used up its
 * attempts. */
static struct target *choose_target(struct relay *relay, const struct pair *pair)
{
    size_t count = relay->options.server_count;
    uint16_t priority = UINT16_MAX;
    unsigned weights = 0;
    /* The loop finds the lowest priority number among the active servers, and the sum of the weights at it. */
    bool has_active = false;
    for (size_t i = 0; i < count; i++) {
        const struct target *target = &relay->targets[i];
        if (target->is_active && (!has_active || target->server.priority <= priority)) {
            weights = has_active && target->server.priority == priority ? weights : 0;
            weights += target->server.weight;
            priority = target->server.priority;
            has_active = true;
        }
    }
    /* Without weights use round-robin. If no server is active, try the inactive ones, with two attempts per server. */
    if (weights > 0) {
        return choose_by_weight(relay, priority, weights);
    }
    for (size_t i = 0; i < count; i++) {
        struct target *target = &relay->targets[relay->next++ % count];
        if (has_active ? target->is_active && target->server.priority == priority
                       : pair->tries < 2 * count) {
            return target;
        }
    }
    return NULL;
}

static struct dial *dial_target(struct target *target, struct timer *timeout, connect_fn *done,
                                void *ctx)
{
    struct relay *relay = target->relay;
    start_timer(relay, timeout, CONNECT_NS);
    return net_connect(relay->options.env->net, target->server.host, target->port, done, ctx);
}

/* Cancels a connection attempt, and calls `done` with a timeout error. */
static void time_out_dial(struct dial **dial, connect_fn *done, void *ctx)
{
    struct errbuf why = {"connection timed out"};
    if (net_connect_lookup(*dial) != NULL) {
        errf(&why, ERR_TIMEOUT, NET_LOOKUP_TIMEOUT, net_connect_lookup(*dial));
    }
    net_connect_cancel(dial);
    done(NULL, &why, ctx);
}

static void deactivate(struct target *target, const char *message, const char *why)
{
    struct relay *relay = target->relay;
    target->is_active = false;
    start_timer(relay, &target->timer, relay->options.retry_ns);
    LOG_WARN(relay->options.log, message, log_str("address", target->name),
             log_duration("interval", (int64_t)relay->options.retry_ns), log_error(why));
}

static void target_on_probed(struct sock *sock, const struct errbuf *why, void *ctx)
{
    struct target *target = ctx;
    target->probe = NULL;
    if (sock == NULL) {
        deactivate(target, "failed to activate endpoint (stay inactive for another interval)",
                   why->text);
        return;
    }
    sock_close(&sock);
    timer_stop(target->relay->options.loop, &target->timer);
    target->is_active = true;
    LOG_INFO(target->relay->options.log, "activated", log_str("address", target->name));
}

static void target_on_timer(struct timer *timer)
{
    struct target *target = CONTAINER_OF(timer, struct target, timer);
    if (target->probe == NULL) {
        target->probe = dial_target(target, timer, target_on_probed, target);
    } else {
        time_out_dial(&target->probe, target_on_probed, target);
    }
}

/* ---- pairs ----------------------------------------------------------------------------------- */

static bool take_pipe(struct relay *relay, struct flow *flow)
{
    if (relay->pipe_count > 0) {
        memcpy(flow->pipe, relay->pipes[--relay->pipe_count], sizeof(flow->pipe));
        return true;
    }
    if (pipe2(flow->pipe, O_NONBLOCK | O_CLOEXEC) != 0) {
        flow->pipe[0] = flow->pipe[1] = -1;
        return false;
    }
    (void)fcntl(flow->pipe[0], F_SETPIPE_SZ, (int)PIPE_BYTES); /* on failure it stays 64 KiB */
    return true;
}

/* Releases the flow's pipe. An empty pipe is kept for another flow. */
static void release_pipe(struct relay *relay, struct flow *flow, bool is_empty)
{
    if (flow->pipe[0] < 0) {
        return;
    }
    if (is_empty && relay->pipe_count < PIPES_KEPT) {
        memcpy(relay->pipes[relay->pipe_count++], flow->pipe, sizeof(flow->pipe));
    } else {
        close(flow->pipe[0]);
        close(flow->pipe[1]);
    }
    flow->pipe[0] = flow->pipe[1] = -1;
}

static void pair_close(struct pair *pair)
{
    for (int i = 0; i < 2; i++) {
        release_pipe(pair->relay, &pair->flows[i], pair->flows[i].buffered == 0);
        sock_close(&pair->socks[i]);
    }
    mem_free(pair);
}

/* ---- bytes ----------------------------------------------------------------------------------- */

/* Fills the flow's pipe from `source` if it is empty, and writes as much as possible to `destination`. Returns
 * false if the connection has failed. */
static bool move_bytes(struct relay *relay, struct flow *flow, int source, int destination)
{
    const unsigned flags = SPLICE_F_MOVE | SPLICE_F_NONBLOCK;
    if (flow->buffered == 0) {
        if (!take_pipe(relay, flow)) {
            return false;
        }
        ssize_t len = splice(source, NULL, flow->pipe[1], NULL, PIPE_BYTES, flags);
        flow->is_eof = len == 0;
        if (len <= 0) {
            return flow->is_eof || errno == EAGAIN;
        }
        flow->buffered = (size_t)len;
    }
    ssize_t len = splice(flow->pipe[0], NULL, destination, NULL, flow->buffered, flags);
    flow->buffered -= len > 0 ? (size_t)len : 0;
    return len > 0 || errno == EAGAIN;
}

/* Forwards bytes from socks[from] to the other socket, and passes on the end of the stream. Closes the pair after
 * an error, or when both directions have ended. */
static void pair_forward(struct pair *pair, int from)
{
    struct flow *flow = &pair->flows[from];
    struct sock *source = pair->socks[from];
    struct sock *destination = pair->socks[1 - from];
    if (!move_bytes(pair->relay, flow, posix__sock_below(source)->fd,
                    posix__sock_below(destination)->fd) ||
        (pair->flows[0].is_eof && pair->flows[1].is_eof)) {
        pair_close(pair);
        return;
    }
    if (flow->buffered == 0) {
        release_pipe(pair->relay, flow, true);
    }
    if (flow->is_eof) {
        sock_shutdown(destination);
    }
    sock_want_read(source, flow->buffered == 0 && !flow->is_eof);
    sock_want_write(destination, flow->buffered > 0);
}

static void pair_on_readable(struct sock *sock, void *ctx)
{
    struct pair *pair = ctx;
    pair_forward(pair, sock == pair->socks[0] ? 0 : 1);
}

static void pair_on_writable(struct sock *sock, void *ctx)
{
    struct pair *pair = ctx;
    pair_forward(pair, sock == pair->socks[0] ? 1 : 0);
}

/* ---- connecting ------------------------------------------------------------------------------ */

static connect_fn pair_on_connected;

static void pair_connect(struct pair *pair)
{
    pair->target = choose_target(pair->relay, pair);
    if (pair->target == NULL) {
        pair_close(pair);
        return;
    }
    pair->tries++;
    pair->dial = dial_target(pair->target, &pair->timer, pair_on_connected, pair);
}

static void pair_on_connected(struct sock *sock, const struct errbuf *why, void *ctx)
{
    static const struct sock_handler handler = {pair_on_readable, pair_on_writable};
    struct pair *pair = ctx;
    pair->dial = NULL;
    timer_stop(pair->relay->options.loop, &pair->timer);
    if (sock == NULL) {
        if (pair->target->is_active) {
            deactivate(pair->target, "deactivated endpoint", why->text);
        }
        pair_connect(pair);
        return;
    }
    pair->socks[1] = sock;
    sock_set_handler(pair->socks[0], &handler, pair);
    sock_set_handler(pair->socks[1], &handler, pair);
}

static void pair_on_timeout(struct timer *timer)
{
    struct pair *pair = CONTAINER_OF(timer, struct pair, timer);
    time_out_dial(&pair->dial, pair_on_connected, pair);
}

static void relay_on_accept(struct sock *sock, const struct sock_addr *, void *ctx)
{
    struct pair *pair = NEW(struct pair);
    pair->relay = ctx;
    pair->socks[0] = sock;
    pair->flows[0] = pair->flows[1] = (struct flow){.pipe = {-1, -1}};
    timer_init(&pair->timer, pair_on_timeout);
    pair_connect(pair);
}

/* ---- start ----------------------------------------------------------------------------------- */

static void targets_new(struct relay *relay)
{
    size_t count = relay->options.server_count;
    relay->targets = mem_zalloc(count * sizeof(relay->targets[0]));
    for (size_t i = 0; i < count; i++) {
        struct target *target = &relay->targets[i];
        target->relay = relay;
        target->server = relay->options.servers[i];
        target->is_active = true;
        bool is_ipv6 = strchr(target->server.host, ':') != NULL;
        snprintf(target->name, sizeof(target->name), is_ipv6 ? "[%s]:%u" : "%s:%u",
                 target->server.host, target->server.port);
        snprintf(target->port, sizeof(target->port), "%u", target->server.port);
        timer_init(&target->timer, target_on_timer);
    }
}

[[noreturn]] void posix_relay_run(const struct relay_options *options)
{
    struct relay relay = {.options = *options};
    /* splice() has no MSG_NOSIGNAL, and a peer that has reset its connection must not end the process. */
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGPIPE);
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
    targets_new(&relay);
    listener_accept(options->listener, relay_on_accept, &relay);
    loop_run(options->loop);
    UNREACHABLE();
}
