/* The members of a cluster, asked for their status again and again; those of etcd.c tell in the same answer what
 * their clients do.
 *
 * Each endpoint that was given and each that a member advertises is asked; an answer counts for the
 * member that gave it. So a member is seen through a forwarded port or a load balancer too.
 *
 * Ownership: ctl->client is connected by members_open() and freed by members_close().
 * Threads:   the loop's. */
#ifndef CTL_COMMAND_TOP_MEMBERS_H
#define CTL_COMMAND_TOP_MEMBERS_H

#include "client/poller.h"
#include "ctl/ctl_priv.h"

#include "etcdc.pb-c.h"

struct member {
    uint64_t id;
    const char *name; /* its first peer URL when it has not started yet */
    bool is_learner;
    /* What the last round of status requests brought: */
    bool has_answered;
    struct buf error; /* its alarms, or why it has not answered */
    /* What the member last answered; older than the round when it is away: */
    uint64_t leader;  /* 0: it knows none */
    uint64_t applied; /* index of the last entry that it has applied */
    int64_t size;     /* bytes of its database */
    int64_t in_use;
    struct buf version;
    mono_ns answered_at;
    uint64_t took_ns;       /* from the question to the answer */
    double applied_per_sec; /* since the answer before; negative: there was none */
    /* Since the answer before. NULL: there was none, or the member is none of etcd.c. */
    const Etcdcpb__ReportResponse *report;
    struct arena arena; /* of `report` */
};

struct members {
    struct member *list;
    size_t count;
    uint32_t client_limit; /* of each member's report; set by the caller */
    /* Private. */
    struct ctl *ctl;
    struct poller poller;
    struct member_probe *probes;
    size_t probe_count;
    size_t pending;
    mono_ns deadline; /* of the round */
};

/* After ctl__setup(). CTL_OK, or an exit code after the error has been printed; members_close() is
 * needed after both. */
int members_open(struct members *members, struct ctl *ctl);
void members_close(struct members *members);

/* Begins a round; the one before must be over. All answers are there, or given up, at `deadline`. */
void members_ask(struct members *members, mono_ns deadline);
/* Whether the round is over. */
bool members_are_asked(const struct members *members);

/* The member that leads; NULL: none that has answered does. */
const struct member *members_leader(const struct members *members);
/* Entries that the leader has applied and this member has not. The two answer at slightly different
 * times, so a busy member may seem to lag a little. */
uint64_t members_lag(const struct member *leader, const struct member *member);

#endif
