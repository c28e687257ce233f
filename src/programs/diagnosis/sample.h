/* What was observed of a cluster at one time: the input of the rules. monitor.c collects samples, and
 * tests write them by hand.
 *
 * Ownership: a sample borrows everything from whoever made it.
 * Threads:   pure functions. */
#ifndef DIAGNOSIS_SAMPLE_H
#define DIAGNOSIS_SAMPLE_H

#include "programs/diagnosis/diagnosis.h"
#include "programs/diagnosis/exposition.h"
#include "programs/survey/health.h"

/* The members in a member's own list, with itself. Upstream etcd exports them since 3.6. */
#define KNOWN_PEERS "etcd_network_known_peers"

struct member_sample {
    uint64_t id;      /* 0 if only the endpoint is known */
    const char *name; /* A member without a name has its ID or its endpoint here. */
    const struct health_member *health;
    bool is_given; /* The sample is thorough, and the user has named the member's endpoint. */
    /* The member's /metrics, or NULL and the reason. They need neither a login nor a quorum, so a member
     * may have metrics although the survey found nothing. */
    const struct exposition *metrics;
    const char *metrics_error;
    /* Why this host, which is a member's, cannot use the peer URL; "" if it can, and NULL if it has not tried. */
    const char *peer_url_error;
    /* The remaining fields are valid only with metrics. */
    const char
        *metrics_url; /* It is NULL unless they came from one of monitor_options.metrics_urls. */
    bool serves_http; /* Its endpoint has returned them too. */
    mono_ns scraped_at;
    /* The member's clock is ahead of this host's by a number of seconds in this range; NAN if unknown. */
    double clock_min;
    double clock_max;
    /* The first expiry in the chain that the endpoint presented, in seconds since 1970; 0 without TLS. */
    int64_t certificate_expiry;
    /* The response to GET /health, or NULL. It is requested if no member returns its status. */
    const char *health_text;
    const char *health_error; /* Why that request has failed, or NULL. */
};

struct sample {
    mono_ns began;
    mono_ns ended;
    double wall; /* This host's clock at the end, in seconds since 1970. */
    const struct health *health;
    const char *error; /* Why no member responded to the survey. */
    const char
        *login_error; /* Why the login has failed; NULL if it has not, or has succeeded since. */
    const char *foreign_endpoint; /* A given endpoint that serves another cluster, or NULL. */
    /* Given endpoints that lead to no member and do not respond, each with its error; or NULL. */
    const char *dead_endpoints;
    /* The metrics URLs that have responded. Each has only `name`, `metrics` and, as `health_text`, its /readyz/bootstrap. */
    const struct member_sample *listeners;
    size_t listener_count;
    const struct member_sample *members;
    size_t count;
    bool skips_verification; /* This program accepts any server certificate. */
    bool is_thorough;        /* See struct monitor_options. */
};

/* Returns NULL if the sample has no such member, or the ID is 0. */
const struct member_sample *sample_find(const struct sample *sample, uint64_t id);
/* Returns NULL unless the member has returned its status, and runs etcd.c. */
const Etcdcpb__Evidence *member_evidence(const struct member_sample *member);
/* Returns true if the metrics have a member list, and it lacks this ID. */
bool metrics_omit_member(const struct exposition *metrics, uint64_t id);

/* Evaluates all rules. There is at least one sample, and the oldest is first. `backup` may be NULL. */
struct diagnosis diagnosis_evaluate(struct arena *arena, const struct sample *const *samples,
                                    size_t count, const struct backup_check *backup);

#endif
