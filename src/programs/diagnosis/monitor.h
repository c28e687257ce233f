/* Samples a cluster and evaluates the rules of health on the recent samples.
 *
 *   monitor_new(env, loop, &cluster, &options, &monitor, &why);
 *   sampling = sampling_start(monitor, &(struct sampling_options){.timeout_ns = ..., .done = on_done});
 *   in on_done(): diagnosis_json(&result->diagnosis, &out); sampling_free(&sampling);
 *
 * A sampling takes one sample: a survey (programs/survey/survey.h) and each member's /metrics. It writes nothing
 * and reads no keys. Rates need two samplings; until then their rules are listed as unchecked. Samplings
 * may overlap, and may come at any intervals.
 *
 * Ownership: a monitor outlives its samplings.
 * Threads:   loop thread only; done() is called from the loop.
 * Failure:   a sampling cannot fail. If no member responds, that is its finding. */
#ifndef DIAGNOSIS_MONITOR_H
#define DIAGNOSIS_MONITOR_H

#include "programs/diagnosis/sample.h"
#include "programs/survey/survey.h"

struct monitor;
struct sampling;

/* A zeroed structure selects the defaults. */
struct monitor_options {
    /* Rates cover about this much time, and at least the last two samplings. The default is 15 s. */
    uint64_t window_ns;
    /* It is borrowed, and read by each sampling. NULL omits the rule about backups. */
    const struct backup_check *backup;
    /* Further URLs that serve the /metrics of members, in any order. They are borrowed. */
    const char *const *metrics_urls;
    size_t metrics_url_count;
    /* Selects a one-time examination instead of a live display. Surveys are thorough (programs/survey/survey.h), a
     * lack of evidence is a warning, and symptoms that would flicker in a display are findings too. */
    bool is_thorough;
    bool wants_settings; /* passed to the survey */
};

/* Creates a monitor and its surveyor. The errors are those of surveyor_new(). */
FALLIBLE monitor_new(struct env *env, struct loop *loop, const struct client_options *cluster,
                     const struct monitor_options *options, struct monitor **out,
                     struct errbuf *why);
/* No sampling may be left. It is safe on NULL. */
void monitor_free(struct monitor **monitor);
struct surveyor *monitor_surveyor(const struct monitor *monitor);
/* Supplies the member list from a data directory, and discards the samples that lacked it. This host is then taken for
 * a member's, so samplings also test the peer URLs of a cluster that has no leader. */
void monitor_use_local_list(struct monitor *monitor, const Etcdserverpb__MemberListResponse *list);
/* Notes why the caller's login has failed. The text is borrowed. */
void monitor_note_login_error(struct monitor *monitor, const char *error);

struct sampling_result {
    const struct survey_result *survey;
    struct diagnosis diagnosis;
    const struct sample *sample;
    bool may_see_more; /* the next sampling has another way to reach members or their metrics */
};

struct sampling_options {
    uint64_t timeout_ns;
    /* These two are passed to the survey. Without the usage, no finding names a client. */
    bool wants_usage;
    bool wants_alarms;
    /* Called once, and may free the sampling. The result lives until then. The call comes within
     * twice the timeout, and usually within the timeout even if a member hangs. */
    void (*done)(void *ctx, const struct sampling_result *result);
    void *ctx;
};

struct sampling *sampling_start(struct monitor *monitor, const struct sampling_options *options);
/* Cancels the sampling if it is in progress. It is safe on NULL. */
void sampling_free(struct sampling **sampling);

#endif
