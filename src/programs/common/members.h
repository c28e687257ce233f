/* The rows of `etcdctl top` and `member list --status`: the members of the most recent survey
 * (programs/survey/survey.h), sorted by name, with their rates since the survey before.
 *
 * Threads: loop thread only. */
#ifndef CTL_MEMBERS_H
#define CTL_MEMBERS_H

#include "base/text/json_writer.h"
#include "programs/common/ctl.h"
#include "programs/diagnosis/monitor.h"
#include "programs/survey/usage.h"

/* Latencies of the requests that completed between two surveys. */
struct request_latencies {
    uint64_t count;
    uint64_t p50; /* Both are bounds of etcd_server_request_duration_seconds, in nanoseconds. */
    uint64_t p99;
};

/* One row of the table. */
struct member_row {
    const struct health_member *health;
    uint64_t id;
    const char *name; /* A member without a name has its peer URL, its endpoint or its ID here. */
    double applied_per_sec; /* negative unless the member responded to both surveys */
    /* The next four fields are NULL unless the member runs etcd.c and responded to both surveys. */
    const Etcdcpb__ReportResponse *report;
    const struct usage_delta *usage;
    const struct request_latencies *reads;
    const struct request_latencies *writes;
};

/* The handle of one survey: `sampling` with `wants_usage`, and otherwise `survey`. Both are NULL if there is none. */
struct members_query {
    struct survey *survey;
    struct sampling *sampling;
};

struct members {
    struct member_row *list;
    size_t count;
    const struct survey_result *result; /* NULL until the first survey has finished */
    const struct diagnosis *diagnosis;  /* NULL like `result`, and always without `wants_usage` */
    /* The remaining fields are private. */
    struct ctl *ctl;
    bool wants_usage;
    struct monitor *monitor;
    struct arena arena;             /* holds the rates of `list` */
    struct members_query finished;  /* owns the data that `list` and `result` point to */
    struct members_query in_flight; /* replaces `finished` when it is done */
};

/* Connects and logs in, after ctl__setup(). A login that fails for lack of a leader is not an error.
 * With `wants_usage`, each survey includes the activity and the diagnosis, over at least `window_ns`.
 * Returns CTL_OK, or an exit code after printing the error. members_close() is needed in both cases. */
int members_open(struct members *members, struct ctl *ctl, bool wants_usage, uint64_t window_ns);
void members_close(struct members *members);
struct client *members_client(const struct members *members);

/* Starts a survey, which replaces the rows within the timeout. It requires members_is_idle(), which returns true if no
 * survey is in progress. */
void members_start_survey(struct members *members, uint64_t timeout_ns);
bool members_is_idle(const struct members *members);

/* Returns the leader if it has returned its status, and otherwise NULL. */
const struct member_row *members_leader(const struct members *members);
/* Returns the number of entries that the leader has applied and this member has not. The two respond at
 * slightly different times, so a busy member may seem to lag a little. */
uint64_t members_lag(const struct member_row *leader, const struct member_row *member);

/* Appends the line "failure tolerance: N", with the leader's reason if there is one. */
void members_print_tolerance(const Etcdcpb__FailureTolerance *tolerance, struct buf *out);
/* Adds the fields about the quorum and the failure tolerance to a JSON object. */
void members_json_cluster(const struct health *health, struct json_writer *json);

#endif
