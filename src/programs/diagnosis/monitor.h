/* Samples a cluster and evaluates the rules of health on the recent samples.
 *
 *   monitor_new(env, loop, &cluster, &options, &monitor, &why);
 *   checkup = checkup_start(monitor, &(struct checkup_options){.timeout_ns = ..., .done = on_done});
 *   in on_done(): diagnosis_json(&result->diagnosis, &out); checkup_free(&checkup);
 *
 * A checkup is a survey (programs/survey/survey.h) together with the /metrics of each member. It writes nothing
 * and reads no keys. Rates need two checkups; until then their rules are listed as unchecked. Checkups
 * may overlap, and may come at any intervals.
 *
 * Ownership: a monitor outlives its checkups.
 * Threads:   loop thread only; done() is called from the loop.
 * Failure:   a checkup cannot fail. If no member responds, that is its finding. */
#ifndef DIAGNOSIS_MONITOR_H
#define DIAGNOSIS_MONITOR_H

#include "programs/diagnosis/sample.h"
#include "programs/survey/survey.h"

struct monitor;
struct checkup;

/* A zeroed structure selects the defaults. */
struct monitor_options {
    /* Rates cover about this much time, and at least the last two checkups. The default is 15 s. */
    uint64_t window_ns;
    /* It is borrowed, and read by each checkup. NULL omits the rule about backups. */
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
/* No checkup may be left. It is safe on NULL. */
void monitor_free(struct monitor **monitor);
struct surveyor *monitor_surveyor(const struct monitor *monitor);
/* Supplies the member list from a data directory, and discards the samples that lacked it. This host is then taken for
 * a member's, so checkups also test the peer URLs of a cluster that has no leader. */
void monitor_use_local_list(struct monitor *monitor, const Etcdserverpb__MemberListResponse *list);
/* Notes why the caller's login has failed. The text is borrowed. */
void monitor_note_login_error(struct monitor *monitor, const char *error);

struct checkup_result {
    const struct survey_result *survey;
    struct diagnosis diagnosis;
    const struct sample *sample;
    bool may_see_more; /* the next checkup has another way to reach members or their metrics */
};

struct checkup_options {
    uint64_t timeout_ns;
    /* These two are passed to the survey. Without the usage, no finding names a client. */
    bool wants_usage;
    bool wants_alarms;
    /* Called once, and may free the checkup. The result lives until then. The call comes within
     * twice the timeout, and usually within the timeout even if a member hangs. */
    void (*done)(void *ctx, const struct checkup_result *result);
    void *ctx;
};

struct checkup *checkup_start(struct monitor *monitor, const struct checkup_options *options);
/* Cancels the checkup if it is in progress. It is safe on NULL. */
void checkup_free(struct checkup **checkup);

#endif
