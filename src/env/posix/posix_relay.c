/* A connection is a pair of sockets and two flows, one each way:
 *
 *   client socket --splice--> pipe --splice--> server socket
 *                 <--         pipe         <--
 *
 * A flow has a pipe only while there is something in it, so an idle connection is two sockets and 200
 * bytes. epoll tells of changes alone (EPOLLET): what it has told is kept in the `can_` flags until
 * the kernel says EAGAIN. */
#include "env/posix/posix_relay.h"

#include "base/coll.h"
#include "base/mem.h"
#include "env/posix/posix_thread.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define PIPE_BYTES ((size_t)256 * 1024)
#define PIPES_KEPT 64                     /* empty ones, for the next flow */
#define SHARE_BYTES ((size_t)1024 * 1024) /* of a flow, before others have their turn */
#define CONNECT_NS (10 * NS_PER_SEC)
#define EVENTS_MAX 256

struct address {
    struct sockaddr_storage bytes;
    socklen_t len;
};

struct target {
    struct relay_server server;
    char name[300]; /* host:port */
    struct address address;
    bool is_active;
    struct relay *relay;
    struct posix_thread *monitor_thread;
};

struct end {
    struct pair *pair;
    int fd;
    bool can_read;
    bool can_write;
    bool has_ended; /* nothing more comes from it */
};

struct flow {
    int pipe[2]; /* -1: none */
    size_t held; /* bytes in it */
    bool is_over;
};

struct pair {
    struct list link;     /* relay->connecting, in order of their deadlines; relay->ready; closed */
    struct end ends[2];   /* client, server */
    struct flow flows[2]; /* from the end of that number to the other */
    struct target *target; /* while it connects */
    mono_ns deadline;
    unsigned tries;
    bool is_connected;
};

struct relay {
    struct relay_options options;
    int epoll;
    struct list connecting;
    struct list ready; /* there is more to do than a turn's share */
    /* Freed at the end of the turn: there may be an event of the other socket. */
    struct list closed;
    int pipes[PIPES_KEPT][2];
    size_t pipe_count;
    struct posix_monitor *monitor; /* of the targets */
    struct target *targets;
    size_t next; /* for those without weights */
};

static mono_ns now(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (mono_ns)time.tv_sec * NS_PER_SEC + (mono_ns)time.tv_nsec;
}

/* ---- servers --------------------------------------------------------------------------------- */

static bool resolve(const struct relay_server *server, struct address *out)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    char port[8];
    snprintf(port, sizeof(port), "%u", server->port);
    if (getaddrinfo(server->host, port, &hints, &found) != 0) {
        return false;
    }
    memcpy(&out->bytes, found->ai_addr, found->ai_addrlen);
    out->len = found->ai_addrlen;
    freeaddrinfo(found);
    return true;
}

static struct target *by_weight(struct relay *relay, uint16_t priority, unsigned total)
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

/* NULL: this client has tried enough. */
static struct target *choose(struct relay *relay, const struct pair *pair)
{
    size_t count = relay->options.server_count;
    uint16_t priority = UINT16_MAX;
    unsigned weights = 0;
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
    if (weights > 0) {
        return by_weight(relay, priority, weights);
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

static void leave_out(struct relay *relay, struct target *target, const char *why)
{
    posix_monitor_enter(relay->monitor);
    bool was_active = target->is_active;
    target->is_active = false;
    posix_monitor_leave(relay->monitor);
    if (was_active) {
        LOG_WARN(relay->options.log, "deactivated endpoint", log_str("address", target->name),
                 log_duration("interval", (int64_t)relay->options.retry_ns), log_error(why));
    }
}

/* Runs on the other thread. */
static bool answers(const struct address *address)
{
    int fd = socket(address->bytes.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    int error = 0;
    socklen_t len = sizeof(error);
    struct pollfd connected = {.fd = fd, .events = POLLOUT};
    bool is_good =
        fd >= 0 && (connect(fd, (const struct sockaddr *)&address->bytes, address->len) == 0 ||
                    (errno == EINPROGRESS && poll(&connected, 1, CONNECT_NS / NS_PER_MS) == 1 &&
                     getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len) == 0 && error == 0));
    if (fd >= 0) {
        close(fd);
    }
    return is_good;
}

static void try_again(struct relay *relay, struct target *target)
{
    struct address address;
    posix_monitor_enter(relay->monitor);
    bool is_active = target->is_active;
    posix_monitor_leave(relay->monitor);
    if (is_active) {
        return;
    }
    if (!resolve(&target->server, &address) || !answers(&address)) {
        LOG_WARN(relay->options.log,
                 "failed to activate endpoint (stay inactive for another interval)",
                 log_str("address", target->name),
                 log_duration("interval", (int64_t)relay->options.retry_ns));
        return;
    }
    posix_monitor_enter(relay->monitor);
    target->address = address;
    target->is_active = true;
    posix_monitor_leave(relay->monitor);
    LOG_INFO(relay->options.log, "activated", log_str("address", target->name));
}

/* Each target has its own thread, so that a look-up without a response delays no other target. */
static void look_after(void *ctx)
{
    struct target *target = ctx;
    struct relay *relay = target->relay;
    for (;;) {
        posix_monitor_enter(relay->monitor);
        posix_monitor_wait(relay->monitor, now() + relay->options.retry_ns);
        posix_monitor_leave(relay->monitor);
        try_again(relay, target);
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
    (void)fcntl(flow->pipe[0], F_SETPIPE_SZ, (int)PIPE_BYTES); /* else it is 64 KiB */
    return true;
}

/* `is_empty`: it may serve another flow. */
static void leave_pipe(struct relay *relay, struct flow *flow, bool is_empty)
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

static void pair_close(struct relay *relay, struct pair *pair)
{
    for (int i = 0; i < 2; i++) {
        leave_pipe(relay, &pair->flows[i], pair->flows[i].held == 0);
        if (pair->ends[i].fd >= 0) {
            close(pair->ends[i].fd);
            pair->ends[i].fd = -1;
        }
    }
    list_del(&pair->link);
    list_add_tail(&relay->closed, &pair->link);
}

static void set_options(int fd)
{
    int on = 1;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on));
}

static bool listen_to(struct relay *relay, struct end *end)
{
    struct epoll_event event = {.events = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET,
                                .data.ptr = end};
    return epoll_ctl(relay->epoll, EPOLL_CTL_ADD, end->fd, &event) == 0;
}

/* False: there is no server. */
static bool pair_connect(struct relay *relay, struct pair *pair)
{
    struct end *end = &pair->ends[1];
    for (;;) {
        posix_monitor_enter(relay->monitor);
        struct target *target = choose(relay, pair);
        struct address address = {.len = 0};
        if (target != NULL) {
            address = target->address;
        }
        posix_monitor_leave(relay->monitor);
        if (target == NULL) {
            return false;
        }
        pair->tries++;
        pair->target = target;
        end->fd = socket(address.bytes.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
        if (end->fd >= 0 && address.len > 0 &&
            (connect(end->fd, (struct sockaddr *)&address.bytes, address.len) == 0 ||
             errno == EINPROGRESS) &&
            listen_to(relay, end)) {
            set_options(end->fd);
            pair->deadline = now() + CONNECT_NS;
            list_del(&pair->link);
            list_add_tail(&relay->connecting, &pair->link);
            return true;
        }
        char reason[128];
        leave_out(relay, target, err_errno_text(errno, reason, sizeof(reason)));
        if (end->fd >= 0) {
            close(end->fd);
            end->fd = -1;
        }
    }
}

/* ---- bytes ----------------------------------------------------------------------------------- */

enum moved {
    MOVED_NONE,
    MOVED_SOME,
    MOVED_FAILED,
};

static enum moved fill_pipe(struct relay *relay, struct end *from, struct flow *flow)
{
    if (!from->can_read || from->has_ended || flow->held >= PIPE_BYTES) {
        return MOVED_NONE;
    }
    if (flow->pipe[0] < 0 && !take_pipe(relay, flow)) {
        return MOVED_FAILED;
    }
    ssize_t len = splice(from->fd, NULL, flow->pipe[1], NULL, PIPE_BYTES - flow->held,
                         SPLICE_F_MOVE | SPLICE_F_NONBLOCK);
    if (len > 0) {
        flow->held += (size_t)len;
        return MOVED_SOME;
    }
    if (len == 0) {
        from->has_ended = true;
        return MOVED_SOME;
    }
    if (errno != EAGAIN) {
        return MOVED_FAILED;
    }
    if (flow->held == 0) { /* else the pipe may be what is full */
        from->can_read = false;
    }
    return MOVED_NONE;
}

static enum moved empty_pipe(struct end *to, struct flow *flow)
{
    if (!to->can_write || flow->held == 0) {
        return MOVED_NONE;
    }
    ssize_t len =
        splice(flow->pipe[0], NULL, to->fd, NULL, flow->held, SPLICE_F_MOVE | SPLICE_F_NONBLOCK);
    if (len > 0) {
        flow->held -= (size_t)len;
        return MOVED_SOME;
    }
    if (errno != EAGAIN) {
        return MOVED_FAILED;
    }
    to->can_write = false;
    return MOVED_NONE;
}

/* False: the connection has failed. *has_more: its share is used up. */
static bool move_bytes(struct relay *relay, struct pair *pair, int from, bool *has_more)
{
    struct flow *flow = &pair->flows[from];
    struct end *to = &pair->ends[1 - from];
    size_t moved = 0;
    enum moved in = MOVED_SOME;
    enum moved out = MOVED_SOME;
    while (!flow->is_over && (in == MOVED_SOME || out == MOVED_SOME) && moved < SHARE_BYTES) {
        in = fill_pipe(relay, &pair->ends[from], flow);
        size_t held = flow->held;
        out = empty_pipe(to, flow);
        moved += held - flow->held;
        if (in == MOVED_FAILED || out == MOVED_FAILED) {
            return false;
        }
        if (flow->held == 0 && pair->ends[from].has_ended) {
            (void)shutdown(to->fd, SHUT_WR);
            flow->is_over = true;
        }
    }
    if (flow->held == 0) {
        leave_pipe(relay, flow, true);
    }
    *has_more = *has_more || moved >= SHARE_BYTES;
    return true;
}

static void pair_work(struct relay *relay, struct pair *pair)
{
    bool has_more = false;
    bool is_good = move_bytes(relay, pair, 0, &has_more) && move_bytes(relay, pair, 1, &has_more);
    if (!is_good || (pair->flows[0].is_over && pair->flows[1].is_over)) {
        pair_close(relay, pair);
        return;
    }
    list_del(&pair->link);
    if (has_more) {
        list_add_tail(&relay->ready, &pair->link);
    }
}

/* ---- events ---------------------------------------------------------------------------------- */

static void server_failed(struct relay *relay, struct pair *pair, const char *why)
{
    leave_out(relay, pair->target, why);
    close(pair->ends[1].fd);
    pair->ends[1] = (struct end){.pair = pair, .fd = -1};
    if (!pair_connect(relay, pair)) {
        pair_close(relay, pair);
    }
}

static void on_connected(struct relay *relay, struct pair *pair)
{
    int error = 0;
    socklen_t len = sizeof(error);
    (void)getsockopt(pair->ends[1].fd, SOL_SOCKET, SO_ERROR, &error, &len);
    if (error != 0) {
        char reason[128];
        server_failed(relay, pair, err_errno_text(error, reason, sizeof(reason)));
        return;
    }
    pair->is_connected = true;
    list_del(&pair->link);
    if (!listen_to(relay, &pair->ends[0])) {
        pair_close(relay, pair);
        return;
    }
    pair_work(relay, pair);
}

static void on_event(struct relay *relay, struct end *end, uint32_t events)
{
    if (end->fd < 0) {
        return; /* closed in this turn */
    }
    end->can_read = end->can_read || (events & (EPOLLIN | EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
    end->can_write = end->can_write || (events & (EPOLLOUT | EPOLLHUP | EPOLLERR)) != 0;
    if (end->pair->is_connected) {
        pair_work(relay, end->pair);
    } else if (end->can_write) {
        on_connected(relay, end->pair);
    }
}

static void accept_all(struct relay *relay)
{
    for (int i = 0; i < EVENTS_MAX; i++) {
        int fd = accept4(relay->options.listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd < 0) {
            if (errno == EMFILE || errno == ENFILE) {
                (void)poll(NULL, 0, 10); /* until a connection ends; those there are go on */
            }
            return;
        }
        struct pair *pair = NEW(struct pair);
        list_init(&pair->link);
        set_options(fd);
        for (int k = 0; k < 2; k++) {
            pair->ends[k] = (struct end){.pair = pair, .fd = k == 0 ? fd : -1};
            pair->flows[k] = (struct flow){.pipe = {-1, -1}};
        }
        if (!pair_connect(relay, pair)) {
            pair_close(relay, pair);
        }
    }
}

static struct pair *first_of(const struct list *pairs)
{
    return list_empty(pairs) ? NULL : CONTAINER_OF(pairs->next, struct pair, link);
}

static void give_up_late(struct relay *relay)
{
    mono_ns time = now();
    for (struct pair *pair = first_of(&relay->connecting); pair != NULL && pair->deadline <= time;
         pair = first_of(&relay->connecting)) {
        server_failed(relay, pair, "connection timed out");
    }
}

static void turn(struct relay *relay)
{
    struct epoll_event events[EVENTS_MAX];
    bool has_work = !list_empty(&relay->ready);
    int wait_ms = has_work ? 0 : list_empty(&relay->connecting) ? -1 : 100;
    int count = epoll_wait(relay->epoll, events, EVENTS_MAX, wait_ms);
    for (int i = 0; i < count; i++) {
        if (events[i].data.ptr == NULL) {
            accept_all(relay);
        } else {
            on_event(relay, events[i].data.ptr, events[i].events);
        }
    }
    struct list ready;
    list_init(&ready);
    list_splice(&ready, &relay->ready);
    for (struct pair *pair = first_of(&ready); pair != NULL; pair = first_of(&ready)) {
        pair_work(relay, pair);
    }
    give_up_late(relay);
    for (struct list *node = list_pop(&relay->closed); node != NULL;
         node = list_pop(&relay->closed)) {
        mem_free(CONTAINER_OF(node, struct pair, link));
    }
}

/* ---- start ----------------------------------------------------------------------------------- */

static void targets_new(struct relay *relay)
{
    size_t count = relay->options.server_count;
    relay->targets = mem_zalloc(count * sizeof(relay->targets[0]));
    for (size_t i = 0; i < count; i++) {
        struct target *target = &relay->targets[i];
        target->server = relay->options.servers[i];
        bool is_ipv6 = strchr(target->server.host, ':') != NULL;
        snprintf(target->name, sizeof(target->name), is_ipv6 ? "[%s]:%u" : "%s:%u",
                 target->server.host, target->server.port);
        target->is_active = resolve(&target->server, &target->address);
    }
}

FALLIBLE posix_relay_listen(const char *host, uint16_t port, int backlog, int *out,
                            struct errbuf *why)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
    struct addrinfo *found = NULL;
    char text[8];
    int on = 1;
    snprintf(text, sizeof(text), "%u", port);
    int code = getaddrinfo(host[0] == 0 ? NULL : host, text, &hints, &found);
    if (code != 0) {
        return errf(why, ERR_IO, "listen tcp: lookup %s: %s", host, gai_strerror(code));
    }
    int fd = socket(found->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    bool is_bound = fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) == 0 &&
                    bind(fd, found->ai_addr, found->ai_addrlen) == 0 && listen(fd, backlog) == 0;
    int error = errno;
    freeaddrinfo(found);
    if (is_bound) {
        *out = fd;
        return ERR_OK;
    }
    if (fd >= 0) {
        close(fd);
    }
    char reason[128];
    return errf(why, ERR_IO, "listen tcp %s:%u: bind: %s", host, port,
                err_errno_text(error, reason, sizeof(reason)));
}

FALLIBLE posix_relay_run(const struct relay_options *options, struct errbuf *why)
{
    struct relay relay = {.options = *options, .epoll = epoll_create1(EPOLL_CLOEXEC)};
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = NULL};
    if (relay.epoll < 0 || epoll_ctl(relay.epoll, EPOLL_CTL_ADD, options->listener, &event) != 0) {
        return errf(why, ERR_IO, "epoll: %s", strerror(errno));
    }
    /* splice() has no MSG_NOSIGNAL, and a peer that has reset its connection must not end the process. */
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGPIPE);
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
    list_init(&relay.connecting);
    list_init(&relay.ready);
    list_init(&relay.closed);
    targets_new(&relay);
    relay.monitor = posix_monitor_new();
    for (size_t i = 0; i < options->server_count; i++) {
        struct target *target = &relay.targets[i];
        target->relay = &relay;
        TRY(posix_thread_start("monitor", look_after, target, &target->monitor_thread, why));
    }
    for (;;) {
        turn(&relay);
    }
}
