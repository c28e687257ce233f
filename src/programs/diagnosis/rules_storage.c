/* Health rules about data consistency, the disks, the backend quota and the backup. rules.def lists the rule_*()
 * functions, and rules.h explains the terms and helpers. A "share" is a fraction from 0 to 1. */
#include "programs/diagnosis/rules.h"

#include "cli/command_repeat.h"

#include <stdlib.h>

#define DB_SIZE "etcd_mvcc_db_total_size_in_bytes"
#define DB_IN_USE "etcd_mvcc_db_total_size_in_use_in_bytes"
#define DB_QUOTA "etcd_server_quota_backend_bytes"

#define STALL_CRITICAL_SECONDS 5.0
/* Shares of the backend quota. */
#define QUOTA_CRITICAL 0.9
#define QUOTA_WARNING 0.8
/* Growth is reported if it would reach the quota within this time. */
#define GROWTH_HORIZON (4 * HOUR)
/* A sample that is shorter than COMPACTION_INTERVAL may be a burst, and warns only this far ahead. */
#define BURST_HORIZON HOUR
/* The database grows between two compactions. Kubernetes compacts this often. */
#define COMPACTION_INTERVAL (5 * MINUTE)
/* Automatic compaction runs at least hourly, once it has begun. */
#define COMPACTION_OVERDUE (2 * HOUR)
/* Uncompacted history is reported from this many revisions on, and is negligible below SHORT_HISTORY. */
#define HISTORY_REVISIONS 100000
#define SHORT_HISTORY 10
/* Free space in a smaller database file is not reported. */
#define UNUSED_SIZE_MIN 200e6
/* With less free space, a member runs on what it has preallocated. */
#define FREE_BYTES_MIN 8e6
/* A member looks for its files every 2 s, and has none before its bootstrap. */
#define FILES_LOST_SECONDS 2.5
/* A lease takes about this many bytes of the database. */
#define LEASE_SIZE 64
/* From this many leases without keys on, a leak is likely; a tenth is enough if they fill the quota. */
#define LEAKED_LEASES 10000
/* Most fsyncs should be faster than this histogram bound, which is above the 25 ms of slow but supported disks. */
#define USUAL_FSYNC_SECONDS 0.032
/* The histogram bound closest to 1 s, above which a member logs an fsync as slow. */
#define STALLED_FSYNC_SECONDS 1.024
/* Fewer slow fsyncs in 15 minutes are outliers, however idle the cluster is. */
#define PAST_SLOW_FSYNCS 10

#define COMPARE_HASHES "etcdctl endpoint hashkv --cluster -w table"
#define FIND_SPACE "etcdctl du --history"
#define WATCH_DISK "iostat -dx 1"

/* ---- alarms and data ------------------------------------------------------------------------- */

static const char *explain_no_status(const struct evaluation *e)
{
    const char *reason = e->now->login_error != NULL
                             ? "the members' status needs a login, which has failed"
                             : "no member has returned its status";
    FOR_EACH_MEMBER (e->now, member) {
        if (member_has_timed_out(member) && e->now->login_error == NULL) {
            return "no member has returned its status in time; try a longer --command-timeout";
        }
        if (member->health->state == HEALTH_MEMBER_OK) {
            reason = "no member has returned its status, which may need a login or the role root";
        }
    }
    return reason;
}

/* Returns true if the alarm is active, and sets *out to its member if that is known. It looks for "memberID:123
 * alarm:NOSPACE " in a status, or "ALARM NOSPACE" in /health, which names only one alarm. If neither is available,
 * it marks the rule as skipped. The Alarm request is not used, because it needs a quorum. */
static bool has_alarm(struct evaluation *e, const char *type, const struct member_sample **out)
{
    const char *in_status = arena_printf(e->arena, "alarm:%s", type);
    const char *in_health = arena_printf(e->arena, "ALARM %s", type);
    bool is_known = false;
    bool is_active = false;
    FOR_EACH_MEMBER (e->now, member) {
        const Etcdserverpb__StatusResponse *status = member->health->status;
        const char *health = member->health_text == NULL ? "" : member->health_text;
        is_known = is_known || status != NULL || strstr(health, "\"health\":\"true\"") != NULL;
        is_active = is_active || strstr(health, in_health) != NULL;
        for (size_t i = 0; status != NULL && i < status->n_errors; i++) {
            const char *id = strstr(status->errors[i], "memberID:");
            if (strstr(status->errors[i], in_status) != NULL) {
                *out = id == NULL ? NULL
                                  : sample_find(e->now, strtoull(strchr(id, ':') + 1, NULL, 10));
                return true;
            }
        }
    }
    if (!is_known && !is_active) {
        rule_skip(e, NULL, explain_no_status(e));
    }
    return is_active;
}

/* Returns the status if the member has applied nothing for a second, and otherwise NULL. Only then do its index and
 * revision belong together, because upstream etcd reads them at different times. */
static const Etcdserverpb__StatusResponse *idle_status(const struct evaluation *e,
                                                       const struct member_sample *member)
{
    const struct sample *earlier = sample_earlier(e, 1);
    const struct member_sample *then = earlier == NULL ? NULL : sample_find(earlier, member->id);
    const Etcdserverpb__StatusResponse *before = then == NULL ? NULL : then->health->status;
    const Etcdserverpb__StatusResponse *now = member->health->status;
    return now != NULL && before != NULL && now->raftappliedindex == before->raftappliedindex &&
                   now->header->revision == before->header->revision
               ? now
               : NULL;
}

/* Reports the member if, among the idle members at its applied index, at least half have another revision. */
static void compare_revisions(struct evaluation *e, const struct member_sample *member)
{
    const Etcdserverpb__StatusResponse *own = idle_status(e, member);
    const struct member_sample *witness = NULL;
    size_t agreeing = 0;
    size_t differing = 0;
    FOR_EACH_MEMBER (e->now, other) {
        const Etcdserverpb__StatusResponse *theirs = idle_status(e, other);
        if (own != NULL && theirs != NULL && own->raftappliedindex == theirs->raftappliedindex) {
            bool agrees = own->header->revision == theirs->header->revision;
            agreeing += agrees;
            differing += !agrees;
            witness = agrees ? witness : other;
        }
    }
    if (witness != NULL && differing >= agreeing) {
        rule_report(e, SEVERITY_CRITICAL, member, "the data differs between members",
                    arena_printf(e->arena,
                                 "after the same Raft entry it has revision %lld, and %s has %lld",
                                 (long long)own->header->revision, witness->name,
                                 (long long)witness->health->status->header->revision),
                    COMPARE_HASHES);
    }
}

void rule_inconsistent(struct evaluation *e)
{
    const struct member_sample *alarmed = NULL;
    const char *disputing = "";
    FOR_EACH_MEMBER (e->now, member) {
        const char *error = health_inconsistency(member->health->status);
        if (member_metric(member, "etcdc_server_data_disputed") == 1 ||
            (error != NULL && strstr(error, "no majority") != NULL)) {
            disputing = text_list(e, disputing, member->name);
        } else if (error != NULL || member_metric(member, "etcdc_server_data_inconsistent") == 1) {
            rule_report(e, SEVERITY_CRITICAL, member, "the data differs from the majority's",
                        "the member keeps a copy of its data, and applies new writes",
                        "journalctl -u etcd -g 'inconsistency|resynchronize'");
        } else if (e->now->count > 1 && member_is_running(member) && !member_is_etcdc(member)) {
            rule_skip(e, member, "upstream etcd compares no hashes by default");
        }
    }
    if (disputing[0] != 0) {
        rule_report(e, SEVERITY_CRITICAL, NULL, "the data differs between members",
                    arena_printf(e->arena, "no majority agrees, according to %s", disputing),
                    COMPARE_HASHES);
    }
    if (!rule_has_reported(e, "data-inconsistent") && has_alarm(e, "CORRUPT", &alarmed)) {
        rule_report(e, SEVERITY_CRITICAL, alarmed, "the CORRUPT alarm is active",
                    "a check has found different data; requests fail until the alarm is disarmed",
                    COMPARE_HASHES);
    }
    if (!rule_has_reported(e, "data-inconsistent")) {
        FOR_EACH_MEMBER (e->now, member) {
            compare_revisions(e, member);
        }
    }
}

void rule_database_replaced(struct evaluation *e, const struct member_sample *member)
{
    static const char name[] = "etcdc_server_replaced_databases_total";
    const struct member_sample *before = member_before(e, member);
    bool is_new = member_uptime(e, member) < HOUR ||
                  (before != NULL && member_increase(member, before, name) > 0);
    if (member_metric(member, name) > 0) {
        rule_report(e, is_new ? SEVERITY_WARNING : SEVERITY_INFO, member,
                    "an inconsistent database was replaced",
                    "the old one is kept in member/snap; check it for lost writes",
                    "journalctl -u etcd -g 'keeping this member'");
    }
}

/* ---- disks ----------------------------------------------------------------------------------- */

static bool has_lost_files(const struct sample *sample, const struct member_sample *member)
{
    const struct member_sample *then = sample_find(sample, member->id);
    return member_metric(then, "etcdc_disk_files_lost") == 1 &&
           member_metric(then, "etcd_server_proposals_applied_total") > 0;
}

void rule_files_lost(struct evaluation *e, const struct member_sample *member)
{
    const struct health_probe *probe = member->health->probe;
    if (sample_lasted(e, has_lost_files, member) < FILES_LOST_SECONDS) {
        e->is_provisional = e->is_provisional || has_lost_files(e->now, member);
        return;
    }
    rule_report(e, member_is_voter(member) ? SEVERITY_CRITICAL : SEVERITY_WARNING, member,
                "the data files were deleted or replaced",
                "the member runs on a WAL or database that is no longer in its data directory; "
                "save a snapshot now, and do not restart it before that",
                arena_printf(e->arena,
                             "etcdctl snapshot save rescue.db --consistency=s --endpoints=%s",
                             text_for_shell(probe == NULL ? "" : probe->endpoint, "URL")));
}

static const char *describe_full_directory(struct evaluation *e, const struct member_sample *member)
{
    const char *name = "WAL or data";
    EXPOSITION_FOR_EACH (member->metrics, "etcdc_disk_full", each) {
        if (each->value == 1) {
            name = slice_eq_str(series_label(each, "directory"), "WAL") ? "WAL" : "data";
        }
    }
    return arena_printf(e->arena, "the member cannot allocate space in its %s directory", name);
}

void rule_disk_full(struct evaluation *e, const struct member_sample *member)
{
    static const struct past_event full = {"disk_full", "the disk was full", "it ran out of space",
                                           "df -h"};
    double is_low = member_metric(member, "etcdc_disk_space_low");
    double free_bytes = member_metric(member, "etcdc_disk_free_bytes");
    if (isnan(is_low)) {
        rule_skip(e, member, SKIP_NOT_EXPORTED);
    } else if (is_low == 1) {
        rule_report(e, member_is_voter(member) ? SEVERITY_CRITICAL : SEVERITY_WARNING, member,
                    "the disk is full", describe_full_directory(e, member), "df -h");
    } else if (free_bytes >= 0 && free_bytes < FREE_BYTES_MIN) {
        rule_report(
            e, SEVERITY_WARNING, member, "the disk is full",
            arena_printf(
                e->arena,
                "%s are free; it stops storing writes once the preallocated space is used up",
                text_bytes(e, free_bytes)),
            "df -h");
    } else {
        past_report(e, member, &full);
    }
}

void rule_disk_stalled(struct evaluation *e, const struct member_sample *member)
{
    double seconds = member_metric(member, "etcdc_disk_wal_stalled_seconds");
    if (isnan(seconds)) {
        rule_skip(e, member, SKIP_NOT_EXPORTED);
    } else if (seconds > 0) {
        rule_report(e,
                    seconds >= STALL_CRITICAL_SECONDS && member_is_voter(member) ? SEVERITY_CRITICAL
                                                                                 : SEVERITY_WARNING,
                    member, "the disk does not respond",
                    arena_printf(e->arena, "a WAL write has been in progress for %s",
                                 text_seconds(e, seconds)),
                    WATCH_DISK);
    } else if (member_metric(member, "etcdc_server_storing") == 0 &&
               member_metric(member, "etcdc_disk_space_low") == 0) {
        rule_report(e, member_is_voter(member) ? SEVERITY_CRITICAL : SEVERITY_WARNING, member,
                    "the disk does not respond", "a commit of the database does not complete",
                    WATCH_DISK);
    }
}

struct disk_operation {
    const char *histogram;
    const char *plural;
    double bound; /* An operation that takes longer is slow. It is a bound of the histogram. */
};

static const struct disk_operation disk_operations[] = {
    {"etcd_disk_wal_fsync_duration_seconds", "WAL fsyncs", 0.128},
    {"etcd_disk_wal_write_duration_seconds", "WAL writes", 0.128},
    {"etcd_disk_backend_commit_duration_seconds", "database commits", 1.024},
};

/* Returns true if any of these holds:
 *
 * 1. At least three operations, and at least 1% of all, exceeded the bound.
 * 2. None did, but the mean of five or more is over half the bound.
 * 3. All did, and there were at least two.
 * 4. The mean is over eight times the bound. */
static bool is_slow(struct observations seen, double bound)
{
    return (seen.slow >= 3 && seen.slow >= seen.count / 100) ||
           (seen.count >= 5 && seen.mean > bound / 2 && seen.mean < bound && seen.slow == 0) ||
           (seen.count >= 2 && seen.slow == seen.count) || seen.mean > 8 * bound;
}

static void report_slow_disk(struct evaluation *e, enum severity severity,
                             const struct member_sample *member,
                             const struct disk_operation *operation, struct observations seen,
                             const char *when, bool is_current)
{
    rule_report(e, severity, member,
                is_current ? "the disk is slow" : "the disk was slow, and is idle now",
                arena_printf(e->arena, "%.0f %s %s took %s on average, and %.0f took over %s",
                             seen.count, operation->plural, when, text_seconds(e, seen.mean),
                             seen.slow, text_seconds(e, operation->bound)),
                WATCH_DISK);
}

/* Reports a disk on which three quarters of the fsyncs exceed USUAL_FSYNC_SECONDS: in the window or, if no fsync in
 * the window was fast, since the start. Returns true after a finding. */
static bool check_typical_fsync(struct evaluation *e, const struct member_sample *member,
                                const struct member_sample *before)
{
    struct disk_operation operation = disk_operations[0];
    operation.bound = USUAL_FSYNC_SECONDS;
    struct observations recent =
        member_observations(e->arena, member, before, operation.histogram, operation.bound);
    struct observations all =
        member_observations(e->arena, member, NULL, operation.histogram, operation.bound);
    double enough = e->now->is_thorough ? 5 : 50;
    if (recent.count >= enough && recent.slow >= 0.75 * recent.count) {
        report_slow_disk(e, SEVERITY_WARNING, member, &operation, recent, "during the sample",
                         true);
        return true;
    }
    if (recent.slow == recent.count && all.count >= 2 * enough && all.slow >= 0.75 * all.count) {
        report_slow_disk(e, SEVERITY_WARNING, member, &operation, all, "since its start",
                         recent.count > 0);
        return true;
    }
    return false;
}

/* Reports stalled fsyncs of upstream etcd, whose histogram does not show when they happened. They are a warning only
 * at an average of two per 15 minutes. Returns true after a finding. */
static bool check_undated_stalls(struct evaluation *e, const struct member_sample *member)
{
    double stalls = member_observations(e->arena, member, NULL, disk_operations[0].histogram,
                                        STALLED_FSYNC_SECONDS)
                        .slow;
    double uptime = member_uptime(e, member);
    if (!e->now->is_thorough || !(stalls > 0 && uptime > 0)) {
        return false;
    }
    bool is_frequent = stalls >= 2 && stalls >= 2 * uptime / PAST_WINDOW_SECONDS;
    rule_report_past(
        e, is_frequent ? SEVERITY_WARNING : SEVERITY_INFO, member, "the disk has stalled",
        arena_printf(e->arena, "%.0f of its WAL fsyncs took over 1 s since it started %s ago",
                     stalls, text_seconds(e, uptime)),
        WATCH_DISK);
    return true;
}

/* Reports the most serious kind of slow disk operation of the last 15 minutes. Returns true after a finding. */
static bool check_past_disk(struct evaluation *e, const struct member_sample *member)
{
    static const struct past_event wal = {"wal_stall", "the disk has stalled",
                                          "a WAL fsync stalled", WATCH_DISK};
    static const struct past_event commit = {"commit_stall", "the disk has stalled",
                                             "a database commit stalled", WATCH_DISK};
    static const struct past_event slow = {"wal_slow", "the disk was slow",
                                           "WAL fsyncs took over 128 ms", WATCH_DISK};
    double count = past_count(member, slow.kind);
    if (isnan(count)) {
        return check_undated_stalls(e, member);
    }
    if (past_is_serious(member, wal.kind)) {
        return past_report(e, member, &wal);
    }
    if (count >= PAST_SLOW_FSYNCS && count >= past_count(member, "wal_sync") / 100) {
        return past_report(e, member, &slow);
    }
    return (!past_is_serious(member, commit.kind) && past_report(e, member, &wal)) ||
           past_report(e, member, &commit);
}

/* Reports a slow disk. It prefers the operations in the window, then the events of the last 15 minutes, and then the
 * histogram since the member's start. */
void rule_slow_disk(struct evaluation *e, const struct member_sample *member)
{
    const struct member_sample *before = member_before(e, member);
    const struct disk_operation *fsync = &disk_operations[0];
    for (size_t i = 0; i < ARRAY_LEN(disk_operations) && before != NULL; i++) {
        const struct disk_operation *operation = &disk_operations[i];
        struct observations seen =
            member_observations(e->arena, member, before, operation->histogram, operation->bound);
        if (is_slow(seen, operation->bound)) {
            report_slow_disk(e, SEVERITY_WARNING, member, operation, seen, "during the sample",
                             true);
            return;
        }
    }
    struct observations recent =
        member_observations(e->arena, member, before, fsync->histogram, fsync->bound);
    if (before != NULL && check_typical_fsync(e, member, before)) {
        return;
    }
    /* Most fsyncs in the window were fast, so only past events remain to report. */
    if (before != NULL && recent.count > 2 * recent.slow) {
        check_past_disk(e, member);
        return;
    }
    /* The window has too few writes to judge. The fsyncs since the start make a warning only if most were slow. */
    struct observations all =
        member_observations(e->arena, member, NULL, fsync->histogram, fsync->bound);
    bool was_slow = all.slow >= 3 && all.slow >= all.count / 10;
    bool is_mostly_slow = was_slow && all.slow > all.count / 2 && all.mean > 1.5 * fsync->bound;
    if (!is_mostly_slow && check_past_disk(e, member)) {
        return;
    }
    if (was_slow) {
        report_slow_disk(e, is_mostly_slow ? SEVERITY_WARNING : SEVERITY_INFO, member, fsync, all,
                         "since its start", before == NULL || recent.slow > 0);
    } else {
        rule_skip(e, member,
                  before == NULL ? SKIP_NEEDS_RATES : "too few writes during the sample");
    }
}

/* ---- space ----------------------------------------------------------------------------------- */

/* Returns the number of revisions since the last compaction. Upstream's gauge is -1 before the first. */
static double history_revisions(const struct member_sample *member)
{
    double compacted = member_metric(member, "etcd_debugging_mvcc_compact_revision");
    return member_metric(member, "etcd_debugging_mvcc_current_revision") - MAX(compacted, 0);
}

static bool is_compacted_regularly(const struct evaluation *e, const struct member_sample *member)
{
    struct slice setting = member_setting(member, "auto-compaction-retention");
    double last = member_metric(member, "etcd_debugging_mvcc_db_compaction_last");
    if (setting.len > 0 && !slice_eq_str(setting, "0")) {
        return true;
    }
    /* A restart resets the time of the last compaction to 0. */
    return last > 0 ? member_clock(e, member) - last < COMPACTION_OVERDUE
                    : member_metric(member, "etcd_debugging_mvcc_compact_revision") > 0 &&
                          member_uptime(e, member) < COMPACTION_OVERDUE;
}

static const char *describe_space(const struct evaluation *e, const struct member_sample *member)
{
    double quota = member_metric(member, DB_QUOTA);
    double keys = member_metric(member, "etcd_debugging_mvcc_keys_total");
    return arena_printf(e->arena,
                        "the database has %s (%s in use) of a quota of %s, with %.0f key%s and a "
                        "history of %.0f revision%s",
                        text_bytes(e, member_metric(member, DB_SIZE)),
                        text_bytes(e, member_metric(member, DB_IN_USE)), text_bytes(e, quota), keys,
                        keys == 1 ? "" : "s", history_revisions(member),
                        history_revisions(member) == 1 ? "" : "s");
}

/* Returns the share of the quota, or NAN if there is none. */
static double quota_share(const struct member_sample *member, const char *size)
{
    double quota = member_metric(member, DB_QUOTA);
    return quota > 0 ? member_metric(member, size) / quota : NAN;
}

/* Returns the member whose database fills the largest share of its quota, or NULL. All members store the same data,
 * so one finding about it is enough. */
static const struct member_sample *find_fullest(struct evaluation *e)
{
    const struct member_sample *fullest = NULL;
    FOR_EACH_MEMBER (e->now, member) {
        if (rule_has_metrics(e, member) &&
            (fullest == NULL || isnan(quota_share(fullest, DB_SIZE)) ||
             quota_share(member, DB_SIZE) > quota_share(fullest, DB_SIZE))) {
            fullest = member;
        }
    }
    return fullest;
}

/* Reports many leases without keys. For upstream etcd the numbers are estimates: it counts leases only since its
 * start, and any of its keys may have one. */
void rule_lease_leak(struct evaluation *e)
{
    const struct member_sample *member = find_fullest(e);
    double leases = member_metric(member, "etcdc_leases");
    double keys = member_metric(member, "etcdc_lease_keys");
    if (isnan(leases)) {
        leases = member_metric(member, "etcd_debugging_lease_granted_total") -
                 member_metric(member, "etcd_debugging_lease_revoked_total");
        keys = member_metric(member, "etcd_debugging_mvcc_keys_total");
    }
    double unused = leases - keys;
    bool fills_quota = quota_share(member, DB_IN_USE) >= 0.5 &&
                       unused * LEASE_SIZE >= member_metric(member, DB_IN_USE) / 3;
    if (unused > keys && unused >= (fills_quota ? 0.1 : 1) * LEAKED_LEASES) {
        (fills_quota ? rule_report : rule_report_risk)(
            e, SEVERITY_WARNING, NULL, "leases are leaking",
            arena_printf(e->arena,
                         "at least %.0f of %.0f leases have no key, and stay until they expire or "
                         "are revoked; %s",
                         unused, leases, describe_space(e, member)),
            "etcdctl lease list");
    }
}

/* Returns the command that defragments this member. */
static const char *defrag_command(const struct evaluation *e, const struct member_sample *member)
{
    const struct health_probe *probe = member->health->probe;
    return arena_printf(e->arena, "etcdctl defrag --endpoints=%s",
                        text_for_shell(probe == NULL ? "" : probe->endpoint, "URL"));
}

/* Returns true if defragmentation is the next step. Compaction comes first, unless most of the file is free.
 * Upstream etcd counts the pages that a compaction has freed as in use until later writes, which the alarm prevents. */
static bool should_defragment(const struct member_sample *member)
{
    double used = member_metric(member, DB_IN_USE) / member_metric(member, DB_SIZE);
    bool is_compacted = member_metric(member, "etcd_debugging_mvcc_compact_revision") > 0;
    bool may_overcount =
        !member_is_etcdc(member) && history_revisions(member) < SHORT_HISTORY &&
        member_metric(member, "etcd_disk_backend_defrag_duration_seconds_count") == 0;
    return used < 0.5 || (is_compacted && (used < QUOTA_WARNING || may_overcount));
}

static bool is_mostly_history(const struct member_sample *member)
{
    return history_revisions(member) >= SHORT_HISTORY &&
           history_revisions(member) > 2 * member_metric(member, "etcd_debugging_mvcc_keys_total");
}

/* Returns a member whose larger quota would hold this member's database, or NULL. */
static const struct member_sample *find_larger_quota(const struct evaluation *e,
                                                     const struct member_sample *member)
{
    FOR_EACH_MEMBER (e->now, other) {
        double quota = member_metric(other, DB_QUOTA);
        if (member_is_voter(other) && quota > member_metric(member, DB_QUOTA) &&
            member_metric(member, DB_SIZE) < QUOTA_WARNING * quota) {
            return other;
        }
    }
    return NULL;
}

/* Returns what fills the quota, or "" if another finding explains it. */
static const char *explain_size(const struct evaluation *e, const struct member_sample *member)
{
    if (rule_has_reported(e, "lease-leak")) {
        return "";
    }
    const struct member_sample *larger = find_larger_quota(e, member);
    if (larger != NULL) {
        return arena_printf(
            e->arena,
            "%s has a smaller --quota-backend-bytes than %s (%s), so raise it and disarm any alarm",
            member->name, larger->name, text_bytes(e, member_metric(larger, DB_QUOTA)));
    }
    if (should_defragment(member)) {
        return "the file has free pages, and has not been defragmented";
    }
    if (!is_mostly_history(member)) {
        return "current keys probably fill it, so delete some or raise --quota-backend-bytes";
    }
    return is_compacted_regularly(e, member)
               ? "old revisions fill it, because compaction retains too many"
               : "the history is not being compacted, so set --auto-compaction-retention";
}

/* Returns the cause of the alarm, and the next step. `alarmed` may be NULL. */
static const char *explain_alarm(const struct evaluation *e, const struct member_sample *fullest,
                                 const struct member_sample *alarmed, const char **command_out)
{
    if (!(quota_share(fullest, DB_SIZE) < 0.5)) {
        *command_out = find_larger_quota(e, fullest) != NULL ? "systemctl cat etcd"
                       : should_defragment(fullest)          ? defrag_command(e, fullest)
                                                             : FIND_SPACE;
        return explain_size(e, fullest);
    }
    if (alarmed != NULL && alarmed->metrics == NULL) {
        *command_out = "df -h";
        return arena_printf(
            e->arena, "the disk of %s is probably full, as the database is far below the quota",
            alarmed->name);
    }
    *command_out = "etcdctl alarm disarm";
    return "a disk or the quota was full earlier, and the alarm has not been disarmed";
}

/* Reports the NOSPACE alarm. The advice is for the fullest member, because that would raise the alarm again. */
void rule_nospace(struct evaluation *e)
{
    const struct member_sample *alarmed = NULL;
    if (!has_alarm(e, "NOSPACE", &alarmed)) {
        return;
    }
    const struct member_sample *fullest = find_fullest(e);
    const char *evidence = "all writes that add data fail";
    const char *command = FIND_SPACE;
    if (fullest != NULL) {
        evidence = arena_printf(e->arena, "%s; on %s, %s", evidence, fullest->name,
                                describe_space(e, fullest));
    }
    if (fullest != NULL && !rule_has_reported(e, "disk-full")) {
        evidence = text_clauses(e, explain_alarm(e, fullest, alarmed, &command), evidence);
    }
    rule_report(e, SEVERITY_CRITICAL, alarmed, "the NOSPACE alarm is active", evidence, command);
}

static double growth_between(const struct member_sample *after, const struct member_sample *before)
{
    return member_increase(after, before, DB_IN_USE) / member_seconds(after, before);
}

/* Returns the growth in bytes per second. With three samples, it is that of the slower half of the window,
 * so that one large write is not extrapolated. */
static double growth_of(const struct evaluation *e, const struct member_sample *member,
                        const struct member_sample *before)
{
    const struct member_sample *middle_sample = sample_find(e->samples[e->count / 2], member->id);
    if (!member_is_same_process(middle_sample, member) ||
        middle_sample->scraped_at <= before->scraped_at ||
        middle_sample->scraped_at >= member->scraped_at) {
        return growth_between(member, before);
    }
    double first = growth_between(middle_sample, before);
    double second = growth_between(member, middle_sample);
    return MIN(first, second);
}

/* Reports a database whose growth would reach the quota within GROWTH_HORIZON. */
static void check_growth(struct evaluation *e, const struct member_sample *member)
{
    const struct member_sample *before = member_before(e, member);
    if (before == NULL || sample_earlier(e, 1) == NULL) {
        rule_skip(e, member, SKIP_NEEDS_RATES);
        return;
    }
    bool is_compacted = is_compacted_regularly(e, member);
    double growth = growth_of(e, member, before);
    double free_bytes_of_quota = member_metric(member, DB_QUOTA) - member_metric(member, DB_IN_USE);
    if (free_bytes_of_quota < growth * GROWTH_HORIZON) {
        bool may_level_off = is_compacted && free_bytes_of_quota > growth * 2 * COMPACTION_INTERVAL;
        bool may_be_burst = member_seconds(member, before) < COMPACTION_INTERVAL &&
                            free_bytes_of_quota > growth * BURST_HORIZON;
        rule_report_risk(e, may_level_off || may_be_burst ? SEVERITY_INFO : SEVERITY_WARNING,
                         member,
                         arena_printf(e->arena, "the quota will be reached in %s",
                                      text_seconds(e, free_bytes_of_quota / growth)),
                         arena_printf(e->arena, "if the growth of %s per second continues %s; %s",
                                      text_bytes(e, growth),
                                      is_compacted ? "despite compaction" : "without compaction",
                                      describe_space(e, member)),
                         "etcdctl top --sort=bytes");
    }
}

void rule_quota(struct evaluation *e)
{
    const struct member_sample *member = find_fullest(e);
    double size = quota_share(member, DB_SIZE);
    double in_use = quota_share(member, DB_IN_USE);
    if (isnan(size) || rule_has_reported(e, "nospace-alarm")) {
        return;
    }
    if (size < QUOTA_CRITICAL && in_use < QUOTA_WARNING) {
        check_growth(e, member);
        return;
    }
    /* Free pages are reused, so the file grows only when they run out. */
    bool is_full = in_use >= QUOTA_CRITICAL || size >= 1;
    (is_full ? rule_report : rule_report_risk)(
        e, is_full ? SEVERITY_CRITICAL : SEVERITY_WARNING, member,
        arena_printf(e->arena, "the database is at %.0f%% of its quota", 100 * size),
        text_clauses(e, explain_size(e, member), describe_space(e, member)),
        in_use < 0.5 ? defrag_command(e, member) : FIND_SPACE);
}

void rule_no_compaction(struct evaluation *e)
{
    const struct member_sample *member = find_fullest(e);
    FOR_EACH_MEMBER (e->now, other) {
        if (is_compacted_regularly(e, other)) {
            return;
        }
    }
    double history = history_revisions(member);
    bool is_filling = quota_share(member, DB_IN_USE) >= 0.5;
    if (is_mostly_history(member) && (is_filling || history >= HISTORY_REVISIONS)) {
        rule_report_risk(e, is_filling ? SEVERITY_WARNING : SEVERITY_INFO, NULL,
                         "the history is not being compacted",
                         arena_printf(e->arena, "set --auto-compaction-retention; %s",
                                      describe_space(e, member)),
                         FIND_SPACE);
    }
}

void rule_unused_space(struct evaluation *e, const struct member_sample *member)
{
    double size = member_metric(member, DB_SIZE);
    double in_use = member_metric(member, DB_IN_USE);
    if (size > UNUSED_SIZE_MIN && in_use < size / 2) {
        rule_report(e, SEVERITY_INFO, member, "most of the database file is free space",
                    arena_printf(e->arena, "%s of %s are in use", text_bytes(e, in_use),
                                 text_bytes(e, size)),
                    defrag_command(e, member));
    }
}

/* ---- the backup ------------------------------------------------------------------------------ */

static bool is_of_another_cluster(const struct evaluation *e)
{
    FOR_EACH_MEMBER (e->now, member) {
        if (member->health->status != NULL && e->backup->cluster_id != 0) {
            return member->health->status->header->cluster_id != e->backup->cluster_id;
        }
    }
    return false;
}

void rule_backup(struct evaluation *e)
{
    const struct backup_check *backup = e->backup;
    if (backup == NULL) {
        return;
    }
    if (backup->directory == NULL) {
        rule_skip(e, NULL, "no --backup-dir was given");
        return;
    }
    struct buf quoted = {0};
    command_quote(slice_str(backup->directory), &quoted);
    const char *directory = text_of(e, buf_slice(&quoted));
    const char *status = arena_printf(e->arena, "etcdctl backup status %s", directory);
    buf_fini(&quoted);
    if (backup->problem != NULL) {
        rule_report_risk(e, SEVERITY_CRITICAL, NULL, "the backup is not current", backup->problem,
                         status);
    } else if (is_of_another_cluster(e)) {
        rule_report_risk(e, SEVERITY_CRITICAL, NULL, "the backup is of another cluster",
                         arena_printf(e->arena, "it records the cluster %llx",
                                      (unsigned long long)backup->cluster_id),
                         status);
    } else if (backup->failure != NULL) {
        rule_report_risk(e, SEVERITY_WARNING, NULL, "the backup service reports an error",
                         backup->failure, status);
    } else if (e->now->wall - backup->timeline_start < HOUR) {
        rule_report_risk(
            e, SEVERITY_WARNING, NULL, "the backup has started a new timeline",
            "the cluster was restored or rebuilt within the last hour, and may have lost data",
            arena_printf(e->arena, "etcdctl backup list %s", directory));
    }
}
