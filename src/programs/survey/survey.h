/* Collects the evidence from which programs/survey/health.h classifies the members of a cluster.
 *
 * A survey sends its requests concurrently to every endpoint that was given or that a member advertises.
 * A response counts for the member that sent it, so a member is found behind a forwarded port too.
 *
 * Ownership: a surveyor outlives its surveys. It remembers the member list between them.
 * Threads:   loop thread only; done() is called from the loop. */
#ifndef CLIENT_SURVEY_H
#define CLIENT_SURVEY_H

#include "client/client.h"
#include "net/client/http_fetch.h"
#include "programs/survey/health.h"

struct surveyor;
struct survey;

/* Creates a client and starts to connect. The errors are those of client_new(). */
FALLIBLE surveyor_new(struct env *env, struct loop *loop, const struct client_options *options,
                      struct surveyor **out, struct errbuf *why);
/* No survey may be left. It is safe on NULL. */
void surveyor_free(struct surveyor **surveyor);
/* Returns the client, whose endpoints follow the member list. */
struct client *surveyor_client(const struct surveyor *surveyor);
/* Uses a copy of this member list, and its endpoints, until a given endpoint returns one. */
void surveyor_assume_list(struct surveyor *surveyor, const Etcdserverpb__MemberListResponse *list);
/* Returns true if the endpoint was given, or is in the most recent member list. */
bool surveyor_knows(const struct surveyor *surveyor, struct slice endpoint);
/* Starts a GET request to an endpoint, with the cluster's TLS settings. It follows no redirect. */
struct http_fetch *surveyor_fetch(const struct surveyor *surveyor, const char *endpoint,
                                  struct http_fetch_options options);

struct survey_result {
    struct health health;
    const Etcdserverpb__AlarmResponse
        *alarms;                  /* It is NULL unless some are active, wanted and read. */
    const char *foreign_endpoint; /* A given endpoint that serves another cluster, or NULL. */
    bool may_reach_more;          /* The next survey has more connections to a load balancer. */
    /* The cause of HEALTH_UNKNOWN. */
    uint32_t status;
    const char *error;
};

struct survey_options {
    uint64_t timeout_ns;
    bool wants_usage; /* Members of etcd.c then report it (programs/survey/usage.h). */
    bool wants_alarms;
    /* Passed on in etcdcpb.ReportRequest. */
    bool wants_evidence;
    bool wants_metrics;
    bool wants_settings;
    /* Runs each health_test at each member, and has it check that it could rejoin. If a load balancer hides members, later surveys also use more
 * connections to it; what the surveyor's client_options point to must then still be valid. */
    bool is_thorough;
    /* Called once, within the timeout, and may free the survey. The result lives until then. */
    void (*done)(void *ctx, const struct survey_result *result);
    void *ctx;
};

struct survey *survey_start(struct surveyor *surveyor, const struct survey_options *options);
/* Cancels the survey if it is in progress. It is safe on NULL. */
void survey_free(struct survey **survey);

#endif
