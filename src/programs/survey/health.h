/* Classifies the members of a cluster from what its endpoints returned, for `etcdctl top` and the web UI.
 *
 * A missing response proves nothing, because a proxy, a load balancer or a forwarded port hides healthy
 * members. A member that does not respond is therefore down only on this evidence, in this order:
 *
 * 1. An etcd.c leader reports that the member does not respond to it.
 * 2. No other member is connected to it or follows it, and one that has a leader has lost it.
 * 3. The same, but the witness has no leader and may itself be cut off. Then the witness must be
 *    reachable at its advertised URL, and the member must refuse connections at its own.
 *
 * A learner never campaigns, so it keeps naming its last leader. That claim does not count if the learner has lost
 * its connection to that member, or if a voter has no leader.
 *
 * Ownership: the result is in the caller's arena, and borrows from the input.
 * Threads:   pure functions. */
#ifndef SURVEY_HEALTH_H
#define SURVEY_HEALTH_H

#include "env/env.h"

#include "base/mem.h"

#include "etcdc.pb-c.h"

/* Further peers of a member are ignored, and make its links unknown. */
#define HEALTH_LINKS_MAX 128

/* The peer connections of a member according to its /metrics, which upstream etcd has too. */
struct health_links {
    bool is_known;
    bool has_leader;
    uint64_t connected[HEALTH_LINKS_MAX]; /* The member itself is among them. */
    size_t count;
};

/* Requests that test a member's service without a write. */
enum health_test {
    HEALTH_TEST_READ,  /* A linearizable read needs a quorum, and a member that applies entries. */
    HEALTH_TEST_LEASE, /* A lease look-up takes the path of a renewal, to the leader's peer URL. */
    HEALTH_TEST_COUNT,
};

/* A test that was not sent, or not permitted, has neither passed nor an error. */
struct health_outcome {
    bool has_passed;
    const char *error;
    uint64_t took_ns;
};

/* The outcome of one status request to one endpoint. */
struct health_probe {
    const char *endpoint;
    bool is_proxy;
    uint64_t member_id; /* the member that responded, now or earlier; 0: none */
    const Etcdserverpb__StatusResponse *status; /* It is NULL or has a header. */
    const Etcdcpb__ReportResponse *report;      /* It is NULL unless the member runs etcd.c. */
    mono_ns responded_at;
    uint64_t took_ns;
    struct health_outcome tests[HEALTH_TEST_COUNT];
    /* The following fields apply if there is no status. */
    const char *error;
    const char *advice; /* The cause of a failed connection and the next step, or NULL. */
    uint32_t code;      /* the gRPC status; GRPC_UNAVAILABLE for a connection error */
    bool is_refused;    /* The host is reachable, but nothing listens on the port. */
    bool is_leaderless; /* The server reported that it has no leader. */
    bool is_denied;     /* The server has a leader, but denies the user its status. */
    const struct health_links *links; /* It is NULL unless they were fetched. */
};

enum health_member_state {
    HEALTH_MEMBER_OK,
    HEALTH_MEMBER_NO_LEADER,
    HEALTH_MEMBER_DOWN,
    HEALTH_MEMBER_UNREACHABLE,
    HEALTH_MEMBER_NOT_STARTED,
};

struct health_member {
    const Etcdserverpb__Member *member; /* Without a member list it has at most an ID. */
    enum health_member_state state;
    const struct health_probe *probe;           /* It is NULL if no endpoint leads to the member. */
    const Etcdserverpb__StatusResponse *status; /* It is NULL unless the member returned one. */
    const char *error;                          /* why there is no status, or "" */
    bool is_direct;                             /* It has responded at a URL that it advertises. */
    bool is_foreign;                            /* Another cluster responds at the member's URL. */
};

enum health_state {
    HEALTH_HEALTHY,
    HEALTH_DEGRADED, /* There is a leader, but a member has failed or differs, or a voter has not started. */
    HEALTH_NO_LEADER, /* No member that responds has a leader. */
    HEALTH_UNKNOWN,   /* No member responds. */
};

struct health {
    enum health_state state;
    struct health_member *members; /* in the order of the member list */
    size_t count;
    uint64_t leader; /* 0 if unknown */
    bool is_quorum_lost;
    bool is_complete; /* There was a member list. */
    bool via_proxy;
    const char *note;                           /* why the list is incomplete, or "" */
    const Etcdcpb__FailureTolerance *tolerance; /* It is NULL unless the leader reported it. */
};

/* `list` is the cluster's member list, or NULL. The list of a gRPC proxy does not qualify. */
struct health health_classify(struct arena *arena, const Etcdserverpb__MemberListResponse *list,
                              const struct health_probe *const *probes, size_t count);

/* Returns the error in which the member reports a data inconsistency, or NULL. `status` may be NULL. */
const char *health_inconsistency(const Etcdserverpb__StatusResponse *status);
/* Returns the reason why an etcd.c member considers itself unhealthy, or NULL. `status` may be NULL. */
const char *health_fault(const Etcdserverpb__StatusResponse *status);

/* Reads the links from a complete response to GET /metrics. */
void health_links_parse(struct slice metrics, struct health_links *out);

/* The state names that programs/ui/members.h documents. */
const char *health_state_name(enum health_state state);
const char *health_member_state_name(enum health_member_state state);

#endif
