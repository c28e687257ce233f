/* Runs one member inside the calling process, like upstream's package embed. The etcd program, tests and the
 * simulator use it.
 *
 *   struct embed_options options = {.env = env, .loop = loop, .config = config};
 *   if (embed_start(&options, &member, &why) != ERR_OK) { ... }
 *   loop_run(loop);                        // until a handler calls embed_stop(), then loop_stop()
 *   embed_free(&member);
 *
 * One process can run several members, each with its own configuration; they may share an env and a loop. A member
 * has no global state: signals, standard streams and the report after fatal() belong to the program (cmd/etcd.c). A
 * member starts in three stages:
 *
 *   bound     Every configured address is bound before the data directory is touched, so a second server started by
 *             mistake changes nothing. Connections wait in the listen backlog.
 *   opened    The data directory is read, elections begin, and the peer port responds.
 *   serving   Every write that this member may have acknowledged before the start is applied. Waiting clients are
 *             served, and see their own writes.
 *
 * Ownership: env, loop and configuration are borrowed and outlive the member.
 * Threads:   loop thread only.
 * Failure:   embed_start() returns startup errors. A later failure, such as a failed sync or corruption, exits the
 *            process through fatal(). */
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
    /* Supplies process statistics for /metrics and /debug/vars. If NULL, they are omitted. */
    void (*process_info)(struct process_info *out);
    /* Registers the environment's own metrics; may be NULL. */
    void (*env_metrics)(void *ctx, struct metrics *metrics);
    /* Returns the private memory of the process in bytes, for --max-memory-bytes. If NULL, there is no limit. */
    uint64_t (*memory)(void);
    /* Returns the memory limit of the process's cgroup, or 0. It applies unless --max-memory-bytes is set; may be NULL. */
    uint64_t (*cgroup_memory)(void);
    const struct profiler *profiler; /* for /debug/pprof/; NULL: no profiles */
    unsigned cpu_count;              /* for the start-up log */
    uint64_t wal_segment_bytes;      /* 0: the default; tests use smaller segments */
    uint64_t log_kept_bytes;         /* Raft log kept for lagging members; 0: as configured */
    uint64_t pending_bytes_max;      /* of writes not committed to the database; 0: default */
    /* Sleeps while another process holds the database lock. If NULL, a locked database fails the start with
     * ERR_LOCKED. */
    void (*sleep_ms)(uint32_t ms);
    /* Called after all addresses are bound and before the data directory is opened, to complete the configuration.
     * It may run the event loop. ERR_CANCELED means that the reason has been logged. May be NULL. */
    enum err (*on_bound)(void *ctx, struct errbuf *why);
    /* The caller listens on the metrics URLs until on_bound() returns (embed/join_probes.h). */
    bool binds_metrics_late;
    void (*on_serving)(void *ctx); /* once, from the loop; may be NULL */
    /* Called once from the loop, after on_serving, when the cluster has applied this member's name and client URLs.
     * May be NULL. */
    void (*on_ready)(void *ctx);
    /* Called when this member has been removed from the cluster; the caller should stop it. May be NULL. */
    void (*on_removed)(void *ctx);
    void *ctx;
    /* The result of joining a running cluster (bootstrap/joining.h). The member does not join if this is NULL, or
     * has no member ID when on_bound() returns. */
    const struct joined *joined;
};

/* Binds one listen URL; `tls` is used for https and unixs. Returns the errors of net_listen(). */
FALLIBLE embed_listen(struct net *net, const struct url *url, const struct listen_options *options,
                      struct tls *tls, struct listener **out, struct errbuf *why);

/* Fails if no host could bind the listen URLs, because one is invalid or two overlap. It opens no socket. A v2 proxy
 * uses only --listen-client-urls. */
FALLIBLE embed_check_addresses(const struct config *config, bool is_proxy, struct errbuf *why);

/* Binds the listeners, opens the data directory and starts the member. Blocks the loop while it reads the directory.
 * Returns the errors of net_listen() and server_open(), or ERR_CANCELED if the reason has been logged. After an
 * error, only the files that were written remain. */
FALLIBLE embed_start(const struct embed_options *options, struct embed **out, struct errbuf *why);

/* Reloads certificates, CAs, revocation lists and the JWT key. Changes are also detected automatically; this call
 * shows immediately whether the new files are usable. */
void embed_reload(struct embed *member);

/* Stops gracefully: refuses new connections, gives calls in progress 5 s, flushes everything to disk, and then calls
 * done(ctx) from the loop. Call it only once. */
void embed_stop(struct embed *member, void (*done)(void *ctx), void *ctx);

/* Frees the member, after embed_stop() has called done(). Sets the pointer to NULL, and accepts NULL. */
void embed_free(struct embed **member);

struct server *embed_server(struct embed *member);

#endif
