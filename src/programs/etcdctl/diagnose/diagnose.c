/* diagnose: samples a cluster for a few seconds, and prints the findings of programs/diagnosis.
 *
 * A sampling is one round of requests to all members. It yields a sample (their status and metrics) and a diagnosis,
 * which the monitor derives from the samples so far. sample_cluster() runs:
 *
 *   1. a few samplings to discover all members;
 *   2. SAMPLE_INTERVALS more, spread over --duration;
 *   3. further ones while the diagnosis is provisional, as during an election.
 *
 * Only the last diagnosis is printed. */
#include "backup/folder.h"
#include "programs/common/outcome.h"
#include "programs/common/output/findings.h"
#include "programs/etcdctl/backup/backup_commands.h"
#include "programs/etcdctl/diagnose/bundle.h"
#include "programs/etcdctl/diagnose/local_members.h"

#include "programs/etcdctl/commands.h"

static const struct pflag_spec diagnose_flags[] = {
    {"backup-dir", 0, PFLAG_NONEMPTY, "",
     "also check that the continuous backup in this directory is current", NULL},
    {"bundle", 0, PFLAG_NONEMPTY, "",
     "also write a support archive (.tar.gz) to this file, which must not exist", NULL},
    {"data-dir", 0, PFLAG_NONEMPTY, "",
     "data directory of a member on this host, for the member list if no login is possible", NULL},
    {"duration", 0, PFLAG_INTERVAL, "5s", "sampling time, from 1s to 10m", NULL},
    {"metrics-urls", 0, PFLAG_STRINGS, "",
     "URLs that serve the members' /metrics, if their endpoints do not", NULL},
};

static const char diagnose_long[] =
    "Samples the status and the metrics of every member, and prints what is wrong: present\n"
    "faults before risks, and causes before their symptoms. It also lists what it could not "
    "check.\n"
    "The exit status is 0 if the cluster is healthy, 1 for a warning and 2 for a critical "
    "finding.\n"
    "It tests each member with requests that write nothing and read no keys. It needs no quorum,\n"
    "and works with upstream etcd. Members of etcd.c also report the last 15 minutes.\n"
    "A bundle has no stored values, passwords, tokens or private keys. It has stacks and profiles\n"
    "of the members that run with --enable-pprof.";

#define DURATION_MIN_NS NS_PER_SEC
#define DURATION_MAX_NS (600 * NS_PER_SEC)
/* With the default duration, the samples fall on different fractions of a second, which the rule about
 * clocks needs. */
#define SAMPLE_INTERVALS 6
#define DISCOVERY_ROUNDS_MAX 2
/* Each sampling waits this long for a member that hangs, unless --command-timeout is given. */
#define CHECKUP_TIMEOUT_NS (2 * NS_PER_SEC)
/* Sampling continues for at most this long, to distinguish a failover from an outage. */
#define EXTENSION_NS (10 * NS_PER_SEC)
#define EXTENSION_STEP_NS (500 * NS_PER_MS)
#define BACKUP_AGE_MAX_NS (300 * NS_PER_SEC)
/* The report fits a terminal of 24 rows, with one row left for the prompt. */
#define SCREEN_ROWS 23

struct diagnose {
    struct ctl *ctl;
    uint64_t duration_ns;
    uint64_t timeout_ns;
    struct backup_check backup;
    const Etcdserverpb__MemberListResponse *local_list; /* NULL without --data-dir */
    struct monitor *monitor;
    struct sampling *sampling; /* the most recent one */
    const struct sampling_result *result;
    bool is_done;
    struct bundle *bundle; /* NULL without --bundle */
};

static void diagnose_on_sampling(void *ctx, const struct sampling_result *result)
{
    struct diagnose *diagnose = ctx;
    diagnose->result = result;
    diagnose->is_done = true;
}

/* Sleeps until `start_time` (0: not at all), runs one sampling, and waits for diagnose->result. */
static void run_sampling_at(struct diagnose *diagnose, mono_ns start_time)
{
    const struct sampling_options options = {.timeout_ns = diagnose->timeout_ns,
                                             .wants_usage = true,
                                             .done = diagnose_on_sampling,
                                             .ctx = diagnose};
    for (mono_ns now = env_now_mono(diagnose->ctl->env); now < start_time;
         now = env_now_mono(diagnose->ctl->env)) {
        ctl__sleep(diagnose->ctl, start_time - now);
    }
    sampling_free(&diagnose->sampling);
    diagnose->is_done = false;
    diagnose->sampling = sampling_start(diagnose->monitor, &options);
    ctl__wait(diagnose->ctl, &diagnose->is_done);
}

/* If the member list could not be read from the cluster, takes it from a local data directory and repeats the
 * sampling. The MemberList call needs a login, which needs a quorum. */
static void use_local_list(struct diagnose *diagnose)
{
    const struct sample *sample = diagnose->result->sample;
    const Etcdserverpb__MemberListResponse *list = diagnose->local_list;
    if (sample->health->is_complete || sample->health->via_proxy) {
        return;
    }
    if (list != NULL && !local_members_fit(list, sample)) {
        outcome_note(
            diagnose->ctl,
            "ignoring --data-dir, because its member list differs from that of an endpoint.");
        return;
    }
    list = list != NULL ? list : local_members_find(diagnose->ctl, sample);
    if (list != NULL) {
        monitor_use_local_list(diagnose->monitor, list);
        run_sampling_at(diagnose, 0);
    }
}

static void sample_cluster(struct diagnose *diagnose)
{
    struct env *env = diagnose->ctl->env;
    run_sampling_at(diagnose, 0);
    use_local_list(diagnose);
    /* Rates count from the first sample that has a member, so all member endpoints are discovered first. */
    for (size_t i = 0; i < DISCOVERY_ROUNDS_MAX && diagnose->result->may_see_more; i++) {
        run_sampling_at(diagnose, 0);
    }
    mono_ns began = env_now_mono(env);
    mono_ns end = began + diagnose->duration_ns;
    if (diagnose->bundle != NULL) {
        bundle_begin(diagnose->bundle, monitor_surveyor(diagnose->monitor),
                     diagnose->result->sample, diagnose->duration_ns);
    }
    /* Samples whose time has passed while a member hung are skipped. */
    for (uint64_t step = 1; step < SAMPLE_INTERVALS; step++) {
        mono_ns start_time = began + diagnose->duration_ns * step / SAMPLE_INTERVALS;
        if (env_now_mono(env) <= start_time) {
            run_sampling_at(diagnose, start_time);
        }
    }
    run_sampling_at(diagnose, end);
    while (diagnose->result->diagnosis.is_provisional && env_now_mono(env) < end + EXTENSION_NS) {
        run_sampling_at(diagnose, env_now_mono(env) + EXTENSION_STEP_NS);
    }
}

/* Creates the monitor and logs in. Only wrong credentials make the command fail; any other login failure is passed
 * to the monitor as a symptom. */
static int connect_monitor(struct diagnose *diagnose, const struct pflag *urls)
{
    struct ctl *ctl = diagnose->ctl;
    struct errbuf why = {{0}};
    const char *error = NULL;
    const struct monitor_options options = {.window_ns = diagnose->duration_ns + EXTENSION_NS,
                                            .backup = &diagnose->backup,
                                            .metrics_urls = urls->list.items,
                                            .metrics_url_count = urls->list.count,
                                            .is_thorough = true,
                                            .wants_settings = diagnose->bundle != NULL};
    ctl->options.log = NULL; /* The findings show what fails. */
    if (monitor_new(ctl->env, ctl->loop, &ctl->options, &options, &diagnose->monitor, &why) !=
        ERR_OK) {
        return ctl__fail(ctl, CTL_BAD_CONNECTION, "%s", why.text);
    }
    struct client *client = surveyor_client(monitor_surveyor(diagnose->monitor));
    uint32_t status = ctl__log_in(ctl, client, &error);
    if (status == GRPC_INVALID_ARGUMENT) {
        return ctl__fail(ctl, CTL_BAD_CONNECTION, "%s", error);
    }
    if (status != GRPC_OK) {
        monitor_note_login_error(diagnose->monitor, error);
    }
    return CTL_OK;
}

static int read_flags(struct diagnose *diagnose, const struct command_call *call)
{
    struct ctl *ctl = diagnose->ctl;
    int code = ctl__setup(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    diagnose->duration_ns = (uint64_t)pflag_i64(call->flags, "duration");
    if (diagnose->duration_ns < DURATION_MIN_NS || diagnose->duration_ns > DURATION_MAX_NS) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--duration must be from 1s to 10m");
    }
    if (ctl->printer.format != PRINT_JSON && ctl->printer.format != PRINT_SIMPLE) {
        return ctl__shown(ctl, ERR_UNSUPPORTED);
    }
    bool has_timeout = pflag_changed(call->flags, "command-timeout") && ctl->command_timeout_ns > 0;
    diagnose->timeout_ns = has_timeout ? ctl->command_timeout_ns : CHECKUP_TIMEOUT_NS;
    if (pflag_changed(call->flags, "data-dir")) {
        struct errbuf why;
        if (local_members_read(ctl, pflag_str(call->flags, "data-dir"), &diagnose->local_list,
                               &why) != ERR_OK) {
            return ctl__fail(ctl, CTL_BAD_ARGS, "cannot read the member list in --data-dir: %s",
                             why.text);
        }
    }
    if (pflag_changed(call->flags, "backup-dir")) {
        const char *path = pflag_str(call->flags, "backup-dir");
        struct errbuf why;
        if (backup_check_local(path, &why) != ERR_OK) {
            return ctl__fail(ctl, CTL_BAD_ARGS, "%s", why.text);
        }
        diagnose->backup = ctl__backup_check(ctl, path, BACKUP_AGE_MAX_NS);
    }
    return pflag_changed(call->flags, "bundle")
               ? bundle_new(ctl, pflag_str(call->flags, "bundle"), &diagnose->bundle)
               : CTL_OK;
}

static int diagnose_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct diagnose diagnose = {.ctl = ctl};
    int code = read_flags(&diagnose, call);
    code = code == CTL_OK
               ? connect_monitor(&diagnose, pflag_find(call->flags, SLICE("metrics-urls")))
               : code;
    if (code == CTL_OK) {
        sample_cluster(&diagnose);
        const struct diagnosis *diagnosis = &diagnose.result->diagnosis;
        if (ctl->printer.format == PRINT_JSON) {
            diagnosis_json(diagnosis, &ctl->out);
            buf_append_byte(&ctl->out, '\n');
        } else {
            findings_print(diagnosis, SCREEN_ROWS, &ctl->out);
        }
        ctl__flush(ctl);
        code = diagnose.bundle == NULL ? CTL_OK : bundle_finish(diagnose.bundle, diagnose.result);
        code = code == CTL_OK ? (int)diagnosis->severity : code;
    }
    bundle_free(&diagnose.bundle);
    sampling_free(&diagnose.sampling);
    monitor_free(&diagnose.monitor);
    return code;
}

const struct command ctl__diagnose_command = {
    .name = "diagnose",
    .group = GROUP_OBSERVE,
    .is_extra = true,
    .use = "diagnose [options]",
    .surplus = COMMAND_SURPLUS_REFUSED,
    .summary = "Checks the health of the cluster, and names the cause of a problem",
    .example = "etcdctl diagnose\n"
               "etcdctl diagnose --duration=30s -w json\n"
               "etcdctl diagnose --backup-dir=/var/lib/etcd-backup --bundle=support.tar.gz",
    .long_text = diagnose_long,
    FLAGS(diagnose_flags),
    .run = diagnose_run,
};
