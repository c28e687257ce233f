/* One member as an object: what the program `etcd` runs, for programs, tests and the simulator that
 * want it in their own process, as Go's package embed does.
 *
 *   struct embed_options options = {.env = env, .loop = loop, .config = config};
 *   if (embed_start(&options, &member, &why) != ERR_OK) { ... }
 *   loop_run(loop);                        // until a handler calls embed_stop(), then loop_stop()
 *   embed_free(&member);
 *
 * Several members live side by side in one process, each with a configuration of its own; they may
 * share an env and a loop. A member keeps nothing outside of itself: signals, standard streams and
 * the words after fatal() are the program's (cmd/etcd.c).
 *
 *   bound     every address of the configuration is bound, before the data directory is touched:
 *             a second server started by mistake changes nothing. Who connects waits in the socket
 *   opened    the directory is read, elections begin; the peer port answers
 *   serving   whatever this member may have acknowledged before it was started is applied: those
 *             who waited are served, and find what they wrote
 *
 * Ownership: env, loop and configuration are borrowed and outlive the member.
 * Threads:   loop thread only.
 * Failure:   embed_start() says in a sentence what keeps the member from starting. What breaks
 *            later (a failed sync, damage) ends the process: fatal(). */
#ifndef EMBED_EMBED_H
#define EMBED_EMBED_H

#include "config/config.h"
#include "env/loop.h"

struct embed;
struct joined;
struct metrics;
struct process_info;
struct profiler;
struct server;
struct tls;

struct embed_options {
    struct env *env;
    struct loop *loop;
    const struct config *config;
    /* Facts of the process for /metrics and /debug/vars; NULL: they are left out. */
    void (*process_info)(struct process_info *out);
    /* Registers the environment's own metrics; may be NULL. */
    void (*env_metrics)(void *ctx, struct metrics *metrics);
    /* Bytes that the process has to itself, for --max-memory-bytes; NULL: no ceiling. */
    uint64_t (*memory)(void);
    /* Returns the memory limit of the process's cgroup, or 0. It applies unless --max-memory-bytes is set; may be NULL. */
    uint64_t (*cgroup_memory)(void);
    const struct profiler *profiler; /* for /debug/pprof/; NULL: no profiles */
    unsigned cpu_count;              /* for the start-up log */
    uint64_t wal_segment_bytes;      /* 0: etcd's; tests fill smaller ones */
    uint64_t log_kept_bytes;         /* of entries that another member lacks; 0: as configured */
    uint64_t pending_bytes_max;      /* of writes not committed to the database; 0: default */
    /* Sleeps while another process has the database locked, until it is free; NULL: that keeps the
     * member from starting (ERR_LOCKED). */
    void (*sleep_ms)(uint32_t ms);
    /* All addresses are bound, and the directory is next: the time to find out what the
     * configuration lacks. May turn the loop. ERR_CANCELED: all has been said. NULL: nothing. */
    enum err (*on_bound)(void *ctx, struct errbuf *why);
    /* The caller listens on the metrics URLs until on_bound() returns (embed/join_probes.h). */
    bool binds_metrics_late;
    void (*on_serving)(void *ctx); /* once, from the loop; may be NULL */
    /* Once, from the loop, behind on_serving: a leader is known and has this member's names, too.
     * May be NULL. */
    void (*on_ready)(void *ctx);
    /* This member was removed from the cluster: stop it. May be NULL. */
    void (*on_removed)(void *ctx);
    void *ctx;
    /* From bootstrap/joining.h, when the member joins a running cluster; NULL, or without an id once
     * on_bound() is back: it does not. */
    const struct joined *joined;
};

/* Binds one address of the configuration; `tls` is for those with https or unixs. Errors as net_listen(). */
FALLIBLE embed_listen(struct net *net, const struct url *url, const struct listen_options *options,
                      struct tls *tls, struct listener **out, struct errbuf *why);

/* Fails if no host could bind the listen URLs, because one is invalid or two overlap. It opens no socket. A v2 proxy
 * uses only --listen-client-urls. */
FALLIBLE embed_check_addresses(const struct config *config, bool is_proxy, struct errbuf *why);

/* Binds, opens the data directory and starts. Reading a large directory takes its time, in which
 * the loop does not turn. Errors as net_listen() and server_open(), and ERR_CANCELED when the log
 * has said all; then nothing is left of the member but what was written. */
FALLIBLE embed_start(const struct embed_options *options, struct embed **out, struct errbuf *why);

/* Reads certificates, authorities, revocation lists and the key of tokens anew. They are also looked at
 * by themselves: this is for who wants to know at once whether they can be used. */
void embed_reload(struct embed *member);

/* A clean stop: no new connections, calls in progress get 5 s, everything goes to disk; then
 * done(ctx), from the loop. Once. */
void embed_stop(struct embed *member, void (*done)(void *ctx), void *ctx);

/* Frees the member. Call it after embed_stop()'s done. NULLs; safe on NULL. */
void embed_free(struct embed **member);

struct server *embed_server(struct embed *member);

#endif
