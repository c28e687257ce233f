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
    struct embed *embed;        /* NULL: it still asks the others who it is */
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

/* `founders`: how many members the cluster has, from number 1 on; 0: this one alone. */
void sim_member_init(struct sim_member *member, struct sim *sim, unsigned number,
                     unsigned initial_members);
__attribute__((format(printf, 2, 3))) void sim_member_flag(struct sim_member *member,
                                                           const char *format, ...);
/* It joins a running cluster, `cluster` being its --initial-cluster: when it has no data, it asks the
 * others first, and `embed` comes later. */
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
