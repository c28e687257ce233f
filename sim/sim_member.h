/* A member of a cluster on a simulated host: the whole of etcd, from its flags to its disk.
 *
 * Member number n is called "m<n>", with clients on 10.0.0.<n>:2379, members on 10.0.0.<n>:2380 and
 * its data in /data. The struct outlives the program: it may be booted again after any end. */
#ifndef SIM_SIM_MEMBER_H
#define SIM_SIM_MEMBER_H

#include "bootstrap/join_cluster.h"
#include "embed/embed.h"
#include "sim.h"

#define SIM_MEMBER_FLAGS_MAX 40

struct sim_member {
    struct sim_host *host;
    char flags[SIM_MEMBER_FLAGS_MAX][256];
    size_t flag_count;
    uint64_t log_kept_bytes;    /* embed_options' */
    uint64_t pending_bytes_max; /* the same */
    uint64_t wal_segment_bytes; /* the same; at first 64 KiB */
    struct config *config;      /* these two are the program's memory, and go with it */
    struct embed *embed;        /* NULL while it queries its peers for its identity */
    struct joining *joining;
    struct join_cluster *join_cluster; /* the same with --join */
    bool has_host;                     /* and it knows where it listens */
    struct joined joined;
    struct timer timer; /* behind joining's done() */
    struct errbuf why;  /* it could not start */
    bool is_refused;    /* for what the others have said, which they may see otherwise later */
    bool is_removed;    /* from the cluster; it stops by itself */
    bool is_stopped;
    unsigned boots;
    /* The program's log; may be NULL. */
    void (*log)(void *ctx, const struct sim_member *member, struct slice line);
    void *log_ctx;
};

/* `initial_members`: the size of the initial cluster, whose members are numbered from 1; 0 for a single-member
 * cluster. */
void sim_member_init(struct sim_member *member, struct sim *sim, unsigned number,
                     unsigned initial_members);
__attribute__((format(printf, 2, 3))) void sim_member_flag(struct sim_member *member,
                                                           const char *format, ...);
/* Makes the member join a running cluster, with `cluster` as its --initial-cluster. A member without data queries its
 * peers first, so `embed` is set later. */
void sim_member_join(struct sim_member *member, const char *cluster);
/* It joins the cluster by itself with --join, and finds out its peer URL. Call it after sim_member_init(). */
void sim_member_join_itself(struct sim_member *member, const char *endpoint);
/* False: it has not started, for the reason in `why` or in sim_host_fatal(). */
bool sim_member_boot(struct sim_member *member);
/* A clean stop; the world turns until it has ended. Returns how many blocks of memory were left, and
 * SIZE_MAX when it did not stop within a minute. */
size_t sim_member_stop(struct sim_member *member, struct sim *sim);
/* The end of one that has stopped because it was removed (is_removed, is_stopped). */
size_t sim_member_exit(struct sim_member *member);

#endif
