/* The rows of `etcdctl top` and `member list --status`: the members of the most recent survey
 * (client/survey.h), sorted by name, with their rates since the survey before.
 *
 * Threads: the loop's. */
#ifndef CTL_MEMBERS_H
#define CTL_MEMBERS_H

#include "client/survey.h"
#include "programs/common/ctl_priv.h"

struct member {
    const struct health_member *health;
    uint64_t id;
    const char *name; /* A member without a name has its peer URL, its endpoint or "-" here. */
    double applied_per_sec; /* It is negative unless the member responded to both surveys. */
    /* It is NULL unless the member runs etcd.c and responded to both surveys. */
    const Etcdcpb__ReportResponse *report;
};

struct members {
    struct member *list;
    size_t count;
    const struct survey_result *result; /* It is NULL until the first survey has finished. */
    /* The remaining fields are private. */
    struct ctl *ctl;
    uint32_t client_limit;
    struct surveyor *surveyor;
    struct survey *shown;
    struct survey *running;
};

/* Connects and logs in, after ctl__setup(). A login that fails for lack of a leader is no error.
 * Returns CTL_OK, or an exit code after printing the error. members_close() is needed after both. */
int members_open(struct members *members, struct ctl *ctl, uint32_t client_limit);
void members_close(struct members *members);
struct client *members_client(const struct members *members);

/* Starts a survey, which replaces the rows within the timeout. No other may be in progress. */
void members_ask(struct members *members, uint64_t timeout_ns);
bool members_are_asked(const struct members *members);

/* Returns the leader if it has returned its status, and otherwise NULL. */
const struct member *members_leader(const struct members *members);
/* Returns the number of entries that the leader has applied and this member has not. The two respond at
 * slightly different times, so a busy member may seem to lag a little. */
uint64_t members_lag(const struct member *leader, const struct member *member);

/* Appends the line "failure tolerance: N", with the leader's reason if there is one. */
void members_print_tolerance(const Etcdcpb__FailureTolerance *tolerance, struct buf *out);

#endif
