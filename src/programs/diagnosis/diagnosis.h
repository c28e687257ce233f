/* The health of a cluster as a list of findings. `etcdctl diagnose`, `etcdctl top` and the web UI all show
 * this result; only the first also tests the service. monitor.h obtains it from a cluster.
 *
 * Ownership: a diagnosis and its strings live in one arena. The strings contain text from servers, so a
 *            caller must escape them for its display.
 * Threads:   pure functions. */
#ifndef DIAGNOSIS_DIAGNOSIS_H
#define DIAGNOSIS_DIAGNOSIS_H

#include "base/bytes.h"
#include "programs/survey/health.h"

/* The values are the exit codes of `etcdctl diagnose`. */
enum severity {
    SEVERITY_INFO = 0, /* the cluster is still healthy */
    SEVERITY_WARNING = 1,
    SEVERITY_CRITICAL = 2,
};

struct finding {
    const char *rule; /* a stable name, such as "slow-disk" */
    enum severity severity;
    const char *member;   /* "" if the finding concerns the whole cluster */
    uint64_t member_id;   /* 0 if there is no member, or its ID is unknown */
    const char *summary;  /* A few words without the member, such as "slow disk". */
    const char *evidence; /* What was measured. */
    const char *command;  /* What to run next. */
    const char *manual;   /* Relative to docs/, such as "operations/tuning.md#disk". */
    const char *cause;    /* The rule of the finding that explains this one, or "". */
    bool is_risk;         /* It concerns a future failure; nothing fails because of it yet. */
    bool is_symptom;      /* It has some other cause, whether or not that was found. */
    bool is_past;         /* It happened in the last 15 minutes, and has ended. */
};

/* Rules that could not be evaluated for one reason. */
struct unchecked {
    const char *const *rules;
    size_t rule_count;
    const char *members; /* Their names, separated by ", "; "" for the whole cluster. */
    const char *reason;
};

/* The state of a backup directory, which the caller inspects. */
struct backup_check {
    const char *directory; /* NULL: the user has named none, which is listed as unchecked. */
    const char *problem;   /* Why the backup is not current, or NULL. */
    const char *failure;   /* What the service last reported as failing, or NULL. */
    uint64_t cluster_id;   /* The cluster that it records; 0 if that is unknown. */
    double timeline_start; /* In seconds since 1970; 0 if the directory has only one timeline. */
};

/* What a rule has measured on a member, for display. */
struct member_reading {
    uint64_t member_id;
    double fsync_seconds; /* The mean WAL fsync latency in the window; negative if unknown. */
};

struct diagnosis {
    enum severity severity; /* the highest of all findings */
    /* Present faults precede risks, the worst of each is first, and a cause precedes its symptoms. */
    const struct finding *findings;
    size_t finding_count;
    const struct unchecked *unchecked;
    size_t unchecked_count;
    double seconds; /* the window of the rates; 0 after the first sample */
    /* A finding will become critical if it lasts for a few more seconds, such as a missing leader. */
    bool is_provisional;
    bool lacks_metrics; /* Members respond, but most rules could run on none of them. */
    const struct member_reading *readings;
    size_t reading_count;
};

/* Returns "healthy", "warning" or "critical". */
const char *diagnosis_status(const struct diagnosis *diagnosis);
/* A cluster with a warning or a critical finding is degraded, even if all its members respond. */
enum health_state diagnosis_state(const struct diagnosis *diagnosis, const struct health *health);
/* Returns "info", "warning" or "critical". */
const char *severity_name(enum severity severity);

/* Appends this object:
 *
 *   {"status": "warning", "seconds": 5.002,
 *    "findings": [{"rule": "slow-disk", "severity": "warning", "member": "m2", "member_id": "7119bf42",
 *                  "summary": "...", "evidence": "...", "command": "...", "manual": "operations/tuning.md#disk",
 *                  "cause": "", "past": false}],
 *    "unchecked": [{"rules": ["clock-skew"], "members": "m1, m3", "reason": "..."}]}
 *
 * Every field is always present. "member_id" is hexadecimal, or "". */
void diagnosis_json(const struct diagnosis *diagnosis, struct buf *out);

#endif
