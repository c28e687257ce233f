/* Helpers for the rules of rules.def, private to this directory.
 *
 * A rule examines a series of samples (sample.h), the "window"; e->now is the newest. A parameter `before` is the
 * same member in an older sample, from which rates are computed. A "thorough" sample is one of `etcdctl diagnose`,
 * not of a live display. A member's "evidence" is the part of etcd.c's extended status response (Report) that has
 * its recent warnings, client errors and peer link errors. A missing metric is NAN, which fails every comparison, so
 * `!(x > 0)` is also true if x is unknown.
 *
 * A rule calls rule_report() for what it finds, and rule_skip() for what it cannot check. If it calls neither, the
 * check has passed. A finding is critical only if requests fail or are about to, or data is at risk; a rolling
 * restart must not cause one. */
#ifndef DIAGNOSIS_RULES_H
#define DIAGNOSIS_RULES_H

#include "client/conn_error.h"
#include "programs/diagnosis/sample.h"

#define MINUTE 60.0
#define HOUR 3600.0
#define DAY 86400.0
/* How far back the rules look for events that have ended. */
#define PAST_WINDOW_SECONDS (15 * MINUTE)

#define STARTED "grpc_server_started_total"
#define HANDLED "grpc_server_handled_total"
#define RECEIVED "grpc_server_msg_received_total"
#define WATCHERS "etcd_debugging_mvcc_watcher_total"
#define UNREAD_WATCH "Watch: the client reads"

#define READ_LOG "journalctl -u etcd -n 50"
#define DIAGNOSE_ALL_MEMBERS "etcdctl diagnose --endpoints=URLS_OF_ALL_MEMBERS"
#define LIST_MEMBERS "etcdctl member list --status --consistency=s"

struct evaluation {
    struct arena *arena;
    const struct sample *const *samples; /* oldest first */
    size_t count;
    const struct sample *now; /* the newest sample */
    const struct backup_check *backup;
    bool is_provisional;  /* set by a rule; see struct diagnosis */
    bool has_long_pauses; /* A starved member pauses for so long that any request would be slow. */
    /* The remaining fields are private to diagnosis.c. */
    size_t rule;
    struct buf findings;
    struct buf skips;
};

typedef void rule_CLUSTER_fn(struct evaluation *e);
typedef void rule_MEMBER_fn(struct evaluation *e, const struct member_sample *member);
typedef void rule_RATES_fn(struct evaluation *e, const struct member_sample *member,
                           const struct member_sample *before);
#define RULE(function, name, scope, manual, causes, alerts) rule_##scope##_fn rule_##function;
#include "programs/diagnosis/rules.def"
#undef RULE

/* ---- results (diagnosis.c) ------------------------------------------------------------------- */

/* `member` is NULL for the whole cluster. The texts are constants or live in e->arena. */
void rule_report(struct evaluation *e, enum severity severity, const struct member_sample *member,
                 const char *summary, const char *evidence, const char *command);
/* Reports what will or may fail later. That ranks below every present fault. */
void rule_report_risk(struct evaluation *e, enum severity severity,
                      const struct member_sample *member, const char *summary, const char *evidence,
                      const char *command);
/* Reports what has some other cause. Unless a finding explains it, its evidence also quotes the members' errors. */
void rule_report_symptom(struct evaluation *e, enum severity severity,
                         const struct member_sample *member, const char *summary,
                         const char *evidence, const char *command);
/* Reports what has ended, but may recur. It ranks as a risk, and explains only other events of the past. */
void rule_report_past(struct evaluation *e, enum severity severity,
                      const struct member_sample *member, const char *summary, const char *evidence,
                      const char *command);
void rule_skip(struct evaluation *e, const struct member_sample *member, const char *reason);
/* Returns true if the member has metrics, and otherwise calls rule_skip(). */
bool rule_has_metrics(struct evaluation *e, const struct member_sample *member);
/* Returns the sample from which the member's rates count, or NULL after calling rule_skip(). */
const struct member_sample *rule_rates_since(struct evaluation *e,
                                             const struct member_sample *member);
/* Returns true if an earlier rule of this name has reported something that is not past. */
bool rule_has_reported(const struct evaluation *e, const char *name);
/* Returns true if an earlier rule has reported a present fault. */
bool rule_has_fault(const struct evaluation *e);

/* Returns why a member that is not known to run is unchecked. */
const char *skip_reason_of_silent(const struct member_sample *member);
#define SKIP_NEEDS_RATES "it takes two samples that are a second apart"
#define SKIP_NOT_EXPORTED "upstream etcd does not export it"

/* ---- reading samples (sample.c) -------------------------------------------------------------- */

#define FOR_EACH_MEMBER(sample, each)                                                              \
    for (const struct member_sample *each = (sample)->members;                                     \
         each != (sample)->members + (sample)->count; each++)

/* Returns the last sample that ended at least `seconds` before the newest began, or NULL. */
const struct sample *sample_earlier(const struct evaluation *e, double seconds);
/* Returns the sample before the newest, or the newest if it is the only one. */
const struct sample *sample_previous(const struct evaluation *e);
/* Returns for how many seconds `holds` has been true of every sample; 0 if it is true of the newest only, or not at
 * all. */
double sample_lasted(const struct evaluation *e,
                     bool (*holds)(const struct sample *, const struct member_sample *),
                     const struct member_sample *member);

/* Returns true if every member has a row, according to the member list or the metrics. */
bool sample_has_all_members(const struct sample *sample);

/* Returns how long an outage must last to be more than a failover (rules_members.c). */
double outage_seconds(const struct evaluation *e);

/* Returns the oldest earlier sample of the same process that has metrics, or NULL. */
const struct member_sample *member_before(const struct evaluation *e,
                                          const struct member_sample *member);
bool member_is_same_process(const struct member_sample *a, const struct member_sample *b);
bool member_is_running(const struct member_sample *member);
bool member_has_leader(const struct member_sample *member);
/* Returns why this program has no connection to the member. */
enum conn_error member_conn_error(const struct member_sample *member);
/* Returns true if the request for its status got no response in time. */
bool member_has_timed_out(const struct member_sample *member);
bool member_is_voter(const struct member_sample *member);
/* Returns true if the member is known to run etcd.c. */
bool member_is_etcdc(const struct member_sample *member);
/* Returns NULL unless the member runs etcd.c and has returned its status. */
const Etcdcpb__ReportResponse *member_report(const struct member_sample *member);
/* Returns the member's oldest evidence in the window, or NULL. */
const Etcdcpb__Evidence *member_first_evidence(const struct evaluation *e,
                                               const struct member_sample *member);
/* Returns NULL if `evidence` is NULL, or has no such link. */
const Etcdcpb__PeerLink *evidence_link(const Etcdcpb__Evidence *evidence, uint64_t peer);
/* Returns the sum of the series of this name, or NAN. `member` may be NULL. */
double member_metric(const struct member_sample *member, const char *name);
/* Returns the increase of a counter. It counts from 0 if `before` is NULL or lacks it. */
double member_increase(const struct member_sample *member, const struct member_sample *before,
                       const char *name);
double series_increase(const struct series *series, const struct member_sample *before);
/* Returns the increase of the series whose label `key` is the peer's ID, or their value if `before` is
 * NULL; NAN if there is none. */
double member_about_peer(const struct member_sample *member, const struct member_sample *before,
                         const char *name, const char *key, uint64_t peer);
double member_seconds(const struct member_sample *member, const struct member_sample *before);
/* Returns the time by the member's own clock, in seconds since 1970. */
double member_clock(const struct evaluation *e, const struct member_sample *member);
double member_uptime(const struct evaluation *e, const struct member_sample *member);
/* Returns a value of etcdc_server_setting_info; it is empty if the member does not export it. */
struct slice member_setting(const struct member_sample *member, const char *name);

/* The observations of a histogram since `before`, or since the member started. */
struct observations {
    double count; /* It is NAN if the histogram is missing. */
    double mean;  /* It is NAN without observations. */
    double slow;  /* the number above the bound, which must be a bucket bound */
};
struct observations member_observations(struct arena *arena, const struct member_sample *member,
                                        const struct member_sample *before, const char *histogram,
                                        double bound);

/* ---- the last 15 minutes (past.c) ------------------------------------------------------------ */

struct past_event {
    const char *kind; /* The label of etcdc_server_recent_events. */
    const char *summary;
    const char *what; /* The evidence begins with it. */
    const char *command;
};

/* Returns NAN if the member does not export its events. */
double past_count(const struct member_sample *member, const char *kind);
/* Returns true if the events were repeated or long. */
bool past_is_serious(const struct member_sample *member, const char *kind);
/* Reports the events, unless this is a live display. Returns true after a finding. */
bool past_report(struct evaluation *e, const struct member_sample *member,
                 const struct past_event *event);

/* ---- texts, in e->arena (sample.c) ----------------------------------------------------------- */

const char *text_seconds(const struct evaluation *e, double seconds); /* "300 ms", "12 days" */
const char *text_bytes(const struct evaluation *e, double bytes);
const char *text_of(const struct evaluation *e, struct slice text);
/* Returns text from the network if it is safe in a shell command, and otherwise the placeholder. */
const char *text_for_shell(const char *text, const char *placeholder);
/* Returns `list` with one more item; the empty list is "". */
const char *text_list(const struct evaluation *e, const char *list, const char *item);
/* Joins two texts with a semicolon; either may be "". */
const char *text_clauses(const struct evaluation *e, const char *first, const char *second);

/* ---- errors members report (rules_log.c, rules_network.c) ------------------------------------ */

/* Returns the warning about a write that has timed out within the last minute, or NULL. */
const Etcdcpb__LogWarning *find_write_timeout(const struct member_sample *member);
bool member_logs_slow_requests(const struct evaluation *e, const struct member_sample *member);
/* Returns why connections to and from the member fail, or "". */
const char *quote_links(const struct evaluation *e, const struct member_sample *member);
/* Returns the code of the error that quote_links() quotes. */
enum conn_error member_link_error(const struct evaluation *e, const struct member_sample *member);
/* Returns why a member has rejected a peer in the last minute, or "". `member` is NULL for any. */
const char *quote_rejection(const struct evaluation *e, const struct member_sample *member);
/* Returns what the members report as failing, from any source that this user may read; or "". `member` is NULL for
 * all. Errors that `known` contains are left out. */
const char *quote_errors(const struct evaluation *e, const struct member_sample *member,
                         const char *known);
/* Names a member that has no peer CA in common with this one, or returns "" (rules_config.c). */
const char *describe_peer_trust(const struct evaluation *e, const struct member_sample *member);
/* Returns the member's Raft timing if it is too tight in itself or for its round trips, or "". */
const char *describe_timing(const struct evaluation *e, const struct member_sample *member);
/* Quotes a client's failure in the window whose message contains `part`, or returns "" (rules_errors.c). */
const char *quote_failure_about(const struct evaluation *e, const struct member_sample *member,
                                const char *part);
/* Returns "--NAME is VALUE" and how that differs from other members, or "" (rules_config.c). */
const char *describe_setting(const struct evaluation *e, const struct member_sample *member,
                             const char *name);

/* ---- clients (rules_load.c) ------------------------------------------------------------------ */

/* Returns true if this program calls the method. */
bool method_is_of_survey(struct slice method);
/* Returns the increase of a gRPC counter for one method. NULL selects all methods that this program does not call. */
double count_calls(const struct member_sample *member, const struct member_sample *before,
                   const char *counter, const char *method);
/* Names the work that dominates the window, by bytes or else by requests, or returns "". */
const char *describe_traffic(const struct evaluation *e, const struct member_sample *member);
/* Returns true if a rate limit has delayed requests in the window, which may be those of this program. */
bool member_has_delayed(const struct evaluation *e, const struct member_sample *member);

#endif
