/* etcd: one member of a cluster.
 *
 *   config -> env and loop -> member (embed/embed.h) -> loop -> stop
 *
 * Here is what a process has one of: signals, the words after fatal(), the service manager. */
#include "base/digest.h"
#include "base/log.h"
#include "base/metrics.h"
#include "bootstrap/discovery_v3.h"
#include "bootstrap/join_cluster.h"
#include "bootstrap/join_survey.h"
#include "bootstrap/startup_log.h"
#include "client/client.h"
#include "config/config.h"
#include "config/config_advice.h"
#include "embed/embed.h"
#include "embed/join_probes.h"
#include "env/disk_gauge.h"
#include "env/posix/posix.h"
#include "env/posix/posix_cgroup.h"
#include "env/posix/posix_offload.h"
#include "env/posix/posix_process.h"
#include "env/posix/posix_steps.h"
#include "env/posix/posix_trim.h"
#include "env/posix/posix_tty.h"
#include "env/profiler.h"
#include "env/resolver.h"
#include "net/server/memory_bounds.h"
#include "offline/incomplete.h"
#include "proxy/proxy.h"
#include "state/membership/member.h"
#include "storage/wal/wal.h"

#include "etcd_check.h"
#include "etcd_restore.h"
#include "etcd_shell.h"
#include "etcd_v2_proxy.h"
#include "git_sha.h"

#ifdef FAILPOINTS
#include "failpoints.h"
#endif

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

extern char **environ;

/* How far a start has come, for the title of what ends it. */
enum stage {
    STAGE_FINDING, /* the other members: by DNS, or by asking them */
    STAGE_BINDING, /* reading certificates and listening */
    STAGE_OPENING, /* the data */
};

struct process {
    struct env *env;
    struct loop *loop;
    struct posix_trimmer *trimmer;
    struct disk_gauge *disk_gauge;
    struct config *config;
    struct arena arguments; /* the command line, which `config` borrows */
    struct embed *member;
#ifdef FAILPOINTS
    struct failpoints *failpoints; /* NULL: not asked for */
#endif
    struct join_cluster *join_cluster; /* with --join, until the member is added */
    struct join_probes *join_probes;   /* likewise */
    struct joined joined;              /* zero: the member joins no running cluster */
    bool is_discovered;
    bool is_stopping;
    bool is_surplus; /* others have taken all places of the discovery token */
    struct errbuf why;
    enum stage stage;
    int signum;               /* the one that stops us; 0 */
    enum log_level log_level; /* of --log-level */
};

static void on_stopped(void *ctx)
{
    struct process *p = ctx;
    loop_stop(p->loop);
}

static void stop_member(struct process *p)
{
    if (!p->is_stopping) {
        p->is_stopping = true;
        embed_stop(p->member, on_stopped, p);
    }
}

static void on_signal(int signum, void *ctx)
{
    struct process *p = ctx;
    if (p->signum != 0) {
        return; /* it is stopping already */
    }
    p->signum = signum;
    startup_log_signal(p->config, signum);
    stop_member(p);
}

/* Its terminal is gone: as every program it goes, too. Without one it is a service manager's "reload". */
static void on_hang_up(int signum, void *ctx)
{
    struct process *p = ctx;
    if (posix_tty_is_gone()) {
        on_signal(signum, ctx);
    } else if (p->signum == 0 && p->member != NULL) {
        embed_reload(p->member);
    }
}

/* Debug logs on, and off again: a restart for another --log-level may end what they are wanted for.
 * Compatibility: etcd up to 3.4 has PUT /config/local/log, which any client may send. */
static void on_log_level(int signum, void *ctx)
{
    (void)signum;
    struct process *p = ctx;
    struct log log = config_log(p->config);
    enum log_level level = LOG_LEVEL_DEBUG;
    if (log_level_get(log.core) == LOG_LEVEL_DEBUG) {
        level = p->log_level == LOG_LEVEL_DEBUG ? LOG_LEVEL_INFO : p->log_level;
    }
    log_level_set(log.core, LOG_LEVEL_INFO); /* for the next line */
    LOG_INFO(&log, "log level changed", log_str("level", log_level_name(level)));
    log_level_set(log.core, level);
}

/* Compatibility: the process then ends with status 0. */
static void on_removed(void *ctx)
{
    stop_member(ctx);
}

/* Compatibility: until etcd serves, a signal ends it at once. Reading a large directory takes long,
 * and there is nothing to finish: what a kill leaves behind is a whole directory at any time. */
static void on_serving(void *ctx)
{
    struct process *p = ctx;
    posix_on_signal(p->env, SIGTERM, on_signal, p);
    posix_on_signal(p->env, SIGINT, on_signal, p);
    posix_on_signal(p->env, SIGHUP, on_hang_up, p);
}

static void on_ready(void *ctx)
{
    struct process *p = ctx;
    struct log log = config_log(p->config);
    if (posix_notify_ready(&log)) {
        startup_log_notified(p->config);
    }
}

static void on_joined(void *ctx, const struct joined *joined, const char *why)
{
    struct process *p = ctx;
    if (joined != NULL) {
        p->joined = *joined;
    } else {
        errf(&p->why, ERR_INVALID, "%s", why);
    }
    loop_stop(p->loop);
}

static void on_cluster(void *ctx, const char *why)
{
    struct process *p = ctx;
    if (why != NULL) {
        errf(&p->why, ERR_INVALID, "%s", why);
    }
    loop_stop(p->loop);
}

/* --join with --restore-from: all hosts are empty, and the others wait for this one. */
static FALLIBLE restore_cluster(struct process *p, struct errbuf *why)
{
    bool is_due = false;
    join_cluster_free(&p->join_cluster);
    join_probes_close(&p->join_probes);
    p->stage = STAGE_OPENING;
    TRY(etcd_restore(p->env, p->config, why));
    return join_cluster_recall(p->config, p->env, &is_due, &p->joined, why);
}

/* --join: finds the addresses to bind. */
static FALLIBLE meet_cluster(struct process *p, struct errbuf *why)
{
    /* The clients of the join do not log, so this load of their files gives the warnings. */
    struct log log = config_log(p->config);
    struct client_options options;
    join_client_options(p->config, &options);
    options.log = &log;
    TRY(client_check_options(p->env, p->loop, &options, why));
    TRY(join_probes_open(p->env, p->loop, p->config, &p->join_probes, why));
    p->join_cluster = join_cluster_new(p->env, p->loop, p->config);
    join_cluster_find_host(p->join_cluster, on_cluster, p);
    loop_run(p->loop);
    *why = p->why;
    if (why->text[0] != 0) {
        join_cluster_free(&p->join_cluster);
        return ERR_INVALID;
    }
    if (join_cluster_must_restore(p->join_cluster)) {
        return restore_cluster(p, why);
    }
    etcd_restore_warn_ignored(p->config, "this member joins an existing cluster");
    return ERR_OK;
}

/* --join: becomes a member, when the addresses are bound. */
static FALLIBLE enter_cluster(struct process *p, struct errbuf *why)
{
    join_cluster_add(p->join_cluster, on_cluster, p);
    loop_run(p->loop);
    p->joined = join_cluster_result(p->join_cluster);
    join_cluster_free(&p->join_cluster);
    join_probes_close(&p->join_probes);
    *why = p->why;
    return why->text[0] == 0 ? ERR_OK : ERR_INVALID;
}

/* A member that joins a running cluster asks it for its own identity first. */
static FALLIBLE join(struct process *p, struct errbuf *why)
{
    bool is_due = false;
    TRY(join_cluster_recall(p->config, p->env, &is_due, &p->joined, why));
    if (p->config->join.count > 0) {
        return is_due ? meet_cluster(p, why) : ERR_OK;
    }
    TRY(joining_is_due(p->config, p->env->disk, &is_due, why));
    if (!is_due) {
        return ERR_OK;
    }
    struct joining *joining = joining_start(p->env, p->loop, p->config, on_joined, p);
    loop_run(p->loop);
    joining_free(&joining);
    *why = p->why;
    return p->joined.member_id != 0 ? ERR_OK : ERR_INVALID;
}

static void on_discovered(void *ctx, const char *cluster)
{
    struct process *p = ctx;
    if (cluster != NULL) {
        config_set_discovered(p->config, cluster);
        p->is_discovered = true;
    }
    loop_stop(p->loop);
}

/* A member that founds a cluster with others which it does not know yet finds them by discovery
 * first. Not before the addresses are bound: a registration cannot be taken back. */
static enum err discover(void *ctx, struct errbuf *why)
{
    struct process *p = ctx;
    bool is_due = false;
    p->stage = STAGE_FINDING;
    if (p->join_cluster != NULL) {
        TRY(enter_cluster(p, why));
        p->stage = STAGE_OPENING;
        return ERR_OK;
    }
    TRY(discovery_is_due(p->config, p->env->disk, &is_due, why));
    if (!is_due) {
        p->stage = STAGE_OPENING;
        return ERR_OK;
    }
    if (p->config->discovery[0] != 0) {
        struct discovery *discovery = discovery_start(p->env, p->loop, p->config, on_discovered, p);
        loop_run(p->loop);
        p->is_surplus = discovery_is_full(discovery);
        discovery_free(&discovery);
    } else {
        struct discovery_v3 *discovery =
            discovery_v3_start(p->env, p->loop, p->config, on_discovered, p);
        loop_run(p->loop);
        discovery_v3_free(&discovery);
    }
    p->stage = STAGE_OPENING;
    return p->is_discovered ? ERR_OK : ERR_CANCELED;
}

/* ETCDC_CPUS lets tests run with the defaults of a larger host. */
static unsigned assumed_cpus(const struct process *p)
{
    uint64_t cpus;
    enum err err = slice_to_u64(slice_str(p->env->variable("ETCDC_CPUS")), &cpus);
    return err == ERR_OK && cpus <= UINT16_MAX ? (unsigned)cpus : posix_usable_cpus();
}

static FALLIBLE start_io_threads(const struct process *p, struct errbuf *why)
{
    int64_t chosen = p->config->io_threads;
    const char *forced = p->env->variable("ETCDC_FORCE_OFFLOAD");
    bool recalls_eagerly = strcmp(forced, "restless") == 0;
    struct offload_options options = {
        .threads = chosen < 0 ? posix_offload_default_threads(assumed_cpus(p)) : (unsigned)chosen,
        .is_forced = recalls_eagerly || strcmp(forced, "1") == 0,
        .recalls_eagerly = recalls_eagerly,
    };
    return posix_offload_open(p->env, &options, why);
}

static void add_env_metrics(void *ctx, struct metrics *metrics)
{
    struct process *p = ctx;
    posix_offload_metrics(p->env, metrics);
    posix_executor_metrics(p->env, metrics);
    disk_gauge_register(p->disk_gauge, metrics);
    sandbox_metrics(metrics);
    metric_set(metrics_gauge(metrics, "etcdc_host_memory_limit_bytes",
                             "Memory limit of the cgroup at startup, or the host's memory.", ""),
               (double)posix_usable_memory());
}

/* ETCDC_CGROUP_ROOT lets tests supply /proc/self/cgroup and /sys/fs/cgroup in a directory of their own. */
static uint64_t cgroup_memory(void)
{
    const char *root = getenv("ETCDC_CGROUP_ROOT");
    return posix_cgroup_memory(root != NULL ? root : "");
}

static FALLIBLE start_member(struct process *p, struct errbuf *why)
{
    p->stage = STAGE_OPENING;
    TRY(etcd_restore_prepare(p->env, p->config, why));
    p->stage = STAGE_FINDING;
    TRY(join(p, why));
    struct embed_options options = {
        .env = p->env,
        .loop = p->loop,
        .config = p->config,
        .process_info = posix_process_info,
        .env_metrics = add_env_metrics,
        .memory = posix_memory_used,
        .cgroup_memory = cgroup_memory,
        .profiler = &posix_profiler,
        .cpu_count = posix_cpu_count(),
        .sleep_ms = posix_sleep_ms,
        .on_bound = discover,
        .binds_metrics_late = p->join_probes != NULL,
        .on_serving = on_serving,
        .on_ready = on_ready,
        .on_removed = on_removed,
        .ctx = p,
        .joined = &p->joined,
    };
    p->stage = STAGE_BINDING;
    return embed_start(&options, &p->member, why);
}

static FALLIBLE check_first_start(struct process *p, struct errbuf *why)
{
    bool has_wal = false;
    p->stage = STAGE_OPENING;
    TRY(incomplete_refuse(p->env->disk, p->config->data_dir, why));
    /* Opening the data directory reports an error with its remedy. */
    if (wal_exists(p->env->disk, config_wal_dir(p->config), &has_wal, NULL) == ERR_OK && !has_wal) {
        TRY(config_check_first_start(p->config, why));
    }
    p->stage = STAGE_FINDING;
    return ERR_OK;
}

/* Runs the member until it has stopped. */
static FALLIBLE run_member(struct process *p, struct errbuf *why)
{
#ifdef FAILPOINTS
    TRY(failpoints_start(&p->failpoints, why));
#endif
    TRY(check_first_start(p, why));
    TRY(config_discover(p->config, p->env->disk, &posix_resolver, why));
    TRY(start_io_threads(p, why));
    p->disk_gauge = disk_gauge_new(p->env, p->loop, p->config->data_dir, config_wal_dir(p->config),
                                   config_backend_path(p->config));
    TRY(start_member(p, why));
    loop_run(p->loop);
    return ERR_OK;
}

/* Compatibility: etcd calls whatever keeps it from starting "discovery failed". */
static const char *title(const struct process *p, const char *why)
{
    if (strncmp(why, "listen ", 7) == 0) {
        return "cannot listen on the configured address";
    }
    switch (p->stage) {
    case STAGE_FINDING:
        return "discovery failed";
    case STAGE_BINDING:
        return "cannot load the TLS certificates";
    case STAGE_OPENING:
        return "the member cannot start";
    }
    UNREACHABLE();
}

/* A file of the configuration that this user may not read: says what would let it. */
static struct log_field remedy(const char *why, char *text, size_t cap)
{
    char path[4096];
    bool is_denied = strstr(why, ": permission denied") != NULL;
    bool names_file = is_denied && sscanf(why, "open %4095[^:]", path) == 1;
    if (names_file && posix_explain_denied(path, text, cap)) {
        return log_str("remedy", text);
    }
    if (is_denied && sandbox_confines_files()) {
        return log_str("remedy", "check the owner and mode of the path; if they allow the access, "
                                 "see --sandbox and --sandbox-read-paths");
    }
    return (struct log_field){.kind = LOG_KIND_SKIP};
}

static void release(struct process *p)
{
    embed_free(&p->member);
    join_cluster_free(&p->join_cluster);
    join_probes_close(&p->join_probes);
    member_set_free(&p->joined.members);
#ifdef FAILPOINTS
    failpoints_stop(&p->failpoints);
#endif
    disk_gauge_free(&p->disk_gauge);
    posix_trimmer_free(&p->trimmer);
    loop_free(&p->loop);
    config_free(&p->config);
    arena_fini(&p->arguments);
    posix_env_free(&p->env);
}

static struct log fatal_log;

static void fatal_line(const char *sentence)
{
    LOG_FATAL(&fatal_log, sentence);
}

[[noreturn]] static void fail_to_start(const struct process *p, const char *why)
{
    char text[9000];
    config_log_suspects(p->config, why);
    LOG_FATAL(&fatal_log, title(p, why), log_error(why), remedy(why, text, sizeof(text)));
    config_advise_start(why);
    exit(1);
}

/* The threads of the log are the first, and so start inside the sandbox like all others. */
static void confine(struct process *p)
{
    struct errbuf why = {""};
    p->stage = STAGE_OPENING;
    if (etcd_check_start(posix_disk(), p->config, &why) != ERR_OK ||
        config_enter_sandbox(p->config, &why) != ERR_OK ||
        config_start_log_threads(p->config, &why) != ERR_OK) {
        fail_to_start(p, why.text);
    }
    struct log log = config_log(p->config);
    posix_notify_progress(&log);
    p->stage = STAGE_FINDING;
}

/* Returns a copy of the arguments, and blanks the secrets in the originals, which every local user can read in
 * the process list. */
static const char *const *take_arguments(struct arena *arena, int argc, char **argv)
{
    const char **copy = arena_zalloc(arena, ((size_t)argc + 1) * sizeof(*copy));
    for (int i = 0; i < argc; i++) {
        copy[i] = arena_strndup(arena, argv[i], strlen(argv[i]));
    }
    config_blank_secrets(argc, argv);
    return copy;
}

int main(int argc, char **argv)
{
    int status = 0;
    posix_open_standard_descriptors();
    crypto_skip_exit_cleanup();
    if (etcd_shell(argc, argv, &status)) {
        return status;
    }
    posix_end_on_signals();
    posix_handle_crashes();
    posix_explain_unreadable_files();
    posix_raise_fd_limit();
    struct process p = {0};
    arena_init(&p.arguments);
    const char *const *args = take_arguments(&p.arguments, argc, argv);
    if (proxy_is_command(argc, args)) {
        int code = proxy_main(argc, args);
        arena_fini(&p.arguments);
        return code;
    }
    struct errbuf why = {""};
    struct config_input input = {
        .argc = argc,
        .argv = args,
        .environ = (const char *const *)environ,
        .git_sha = GIT_SHA,
        .disk = posix_disk(),
        .clock = posix_log_clock,
        .local_time = true,
        .queues_log = true,
    };
    if (config_load(&input, &p.config, &status) == CONFIG_EXIT) {
        arena_fini(&p.arguments);
        return status;
    }
    fatal_log = config_log(p.config);
    fatal_hook_set(fatal_line);
    p.log_level = log_level_get(fatal_log.core);
    if (!p.config->is_check) {
        confine(&p);
    }
    struct memory_bounds memory = config_has_memory_setting(p.config)
                                      ? memory_bounds_of(p.config->max_memory_bytes)
                                      : memory_bounds_derived(cgroup_memory(), 0);
    if (memory.ample < MEMORY_AMPLE) {
        posix_trim_large_blocks();
    }
    posix_steps_start(); /* A stop does not wait for the steps, which would delay a restart. */
    p.env = posix_env_new();
    p.loop = loop_new(p.env);
    p.trimmer = posix_trimmer_new(p.loop);
    if (p.config->is_check) {
        status = etcd_check(p.env, p.loop, p.config);
        release(&p);
        return status;
    }
    posix_on_signal(p.env, SIGUSR1, on_log_level, &p);
    bool is_proxy = config_is_proxy(p.config, p.env->disk);
    enum err err = is_proxy ? ERR_OK : run_member(&p, &why);
    if (is_proxy || (p.is_surplus && config_falls_back_to_proxy(p.config))) {
        err = etcd_v2_proxy(p.env, p.loop, p.config, &p.signum, &why);
    }
    if (err == ERR_CANCELED) {
        exit(1);
    }
    if (err != ERR_OK) {
        fail_to_start(&p, why.text);
    }
    int signum = p.signum;
    release(&p);
    if (signum == 0) {
        return 0; /* removed from the cluster */
    }
    /* As etcd: having stopped cleanly, die of the signal, so that who waits sees which it was. */
    posix_die_of(signum);
}
