#include "etcd_check.h"

#include "api/audit.h"
#include "base/password.h"
#include "bootstrap/discovery_v3.h"
#include "bootstrap/initial_cluster.h"
#include "bootstrap/join_cluster.h"
#include "bootstrap/join_contact.h"
#include "bootstrap/join_survey.h"
#include "bootstrap/joining.h"
#include "bootstrap/own_host.h"
#include "bootstrap/tls_settings.h"
#include "config/cert_auth.h"
#include "config/join.h"
#include "config/settings.h"
#include "embed/embed.h"
#include "env/posix/posix_process.h"
#include "net/tls/tls_expiry.h"
#include "offline/incomplete.h"
#include "proxy/v2_proxy.h"
#include "server/request/signed_tokens.h"
#include "state/entry_form.h"
#include "storage/password_file.h"
#include "storage/wal/wal.h"

#include "etcd_restore.h"

#include <stdio.h>

struct check {
    struct env *env;
    struct loop *loop;
    const struct config *config;
    struct log log;
    bool is_proxy;   /* The process would run as a v2 proxy. */
    bool has_failed; /* An error was logged, so the exit status is 1. */
    bool has_expiry_warning;
    const char *missing_usage; /* an extended key usage that a certificate lacks, or NULL */
};

/* Unless `err` is ERR_OK, logs the error and the settings that it mentions, and fails the check. */
static void report_if_error(struct check *check, const char *title, enum err err,
                            const struct errbuf *why)
{
    if (err != ERR_OK) {
        config_log_suspects(check->config, why->text);
        LOG_ERROR(&check->log, title, log_error(why->text));
        check->has_failed = true;
    }
}

/* Checks the client settings and the password file of --join. */
static FALLIBLE check_join(const struct check *check, struct arena *arena, struct errbuf *why)
{
    const struct config *config = check->config;
    struct client_options options;
    struct file_info info;
    const char *password = NULL;
    join_client_options(config, &options);
    options.log = &check->log;
    TRY(client_check_options(check->env, check->loop, &options, why));
    if (config->join_password_file[0] == 0) {
        return ERR_OK;
    }
    enum err err = disk_stat(check->env->disk, config->join_password_file, &info, why);
    if (err != ERR_OK) {
        return err_wrap(why, err, "cannot use --join-password-file");
    }
    /* Reading a pipe would consume its contents. */
    return posix_is_stream(config->join_password_file)
               ? ERR_OK
               : join_read_password(config, check->env->disk, arena, &password, why);
}

static FALLIBLE check_root_password(const struct check *check, struct arena *arena,
                                    struct errbuf *why)
{
    const char *path = check->config->initial_root_password_file;
    const char *hash = NULL;
    if (path[0] == 0 || posix_is_stream(path)) {
        return ERR_OK;
    }
    enum err err =
        password_file_hash(check->env, &check->log, path, PASSWORD_COST_MIN, arena, &hash, why);
    return err == ERR_OK ? ERR_OK : err_wrap(why, err, "cannot use --initial-root-password-file");
}

FALLIBLE etcd_check_start(struct disk *disk, const struct config *config, struct errbuf *why)
{
    bool has_wal = false;
    TRY(config_check_data_dir(config, disk, why));
    /* Check the settings of a new cluster only if this start is sure to bootstrap one. With --join, only the other
     * hosts can show that. A disk error is ignored here: opening the data directory reports it with its remedy. */
    bool bootstraps =
        config->join.count == 0 && strcmp(config->initial_cluster_state, "new") == 0 &&
        wal_exists(disk, config_wal_dir(config), &has_wal, NULL) == ERR_OK && !has_wal;
    return bootstraps ? config_check_new_cluster(config, why) : ERR_OK;
}

/* Checks what a member without data does at startup, up to its first request to another host. */
static FALLIBLE check_new_member(const struct check *check, struct arena *arena, struct errbuf *why)
{
    const struct config *config = check->config;
    struct env *env = check->env;
    struct url_map map;
    struct initial_cluster initial_cluster;
    bool is_joining = false;
    TRY(config_check_first_start(config, why));
    /* With --restore-from the directory need not be empty: an interrupted restore leaves a database without a WAL. */
    if (config->restore_from[0] == 0) {
        TRY(join_cluster_check_empty(config, env->disk, why));
    }
    TRY(check_root_password(check, arena, why));
    TRY(etcd_restore_check(env, config, arena, why));
    if (config->join.count > 0) {
        return check_join(check, arena, why);
    }
    TRY(joining_is_due(config, env->disk, &is_joining, why));
    if (config->discovery_srv[0] != 0) {
        return ERR_OK;
    }
    if (is_joining) {
        return joining_read_members(config, env->resolver, &map, why);
    }
    if (config->discovery[0] != 0) {
        return discovery_check(env, check->loop, config, why);
    }
    if (config->discovery_endpoints.count > 0) {
        return discovery_v3_check(env, check->loop, config, why);
    }
    TRY(config_bootstrap(config, env->resolver, &map, why));
    TRY(initial_cluster_init(&initial_cluster, &map, config->initial_cluster_token, config->name,
                             why));
    initial_cluster_fini(&initial_cluster);
    return ERR_OK;
}

static FALLIBLE check_new_proxy(const struct check *check, struct arena *arena, struct errbuf *why)
{
    const struct config *config = check->config;
    struct url_map map;
    if (config->discovery[0] != 0) {
        return discovery_check(check->env, check->loop, config, why);
    }
    return config->discovery_srv[0] != 0
               ? ERR_OK
               : url_map_parse(arena, slice_str(config->initial_cluster), &map, why);
}

/* Checks the data directory, and the settings for finding the cluster. A member or proxy that already has its data
 * ignores those settings. */
static void check_first_start(struct check *check)
{
    const struct config *config = check->config;
    struct disk *disk = check->env->disk;
    struct errbuf why = {{0}};
    struct arena arena;
    bool has_wal = false;
    arena_init(&arena);
    if (check->is_proxy) {
        if (!v2_members_is_known(disk, arena_printf(&arena, "%s/proxy", config->data_dir))) {
            report_if_error(check, "cannot find the cluster", check_new_proxy(check, &arena, &why),
                            &why);
        }
    } else if (incomplete_refuse(disk, config->data_dir, &why) != ERR_OK ||
               etcd_check_start(disk, config, &why) != ERR_OK) {
        report_if_error(check, "the member cannot start", ERR_INVALID, &why);
    } else {
        enum err err = wal_exists(disk, config_wal_dir(config), &has_wal, &why);
        /* The check may run as a user who cannot read the data, which is no error. The member is then assumed to
         * have a WAL, unless --initial-cluster-state is "new". */
        report_if_error(check, "cannot access the data directory", err == ERR_PERM ? ERR_OK : err,
                        &why);
        if (!has_wal && (err == ERR_OK || strcmp(config->initial_cluster_state, "new") == 0)) {
            report_if_error(check, "cannot bootstrap the cluster",
                            check_new_member(check, &arena, &why), &why);
        }
    }
    arena_fini(&arena);
}

typedef FALLIBLE tls_reader(struct env *env, struct loop *loop, const struct config *config,
                            const struct log *log, struct tls **out, struct errbuf *why);

/* Loads one TLS configuration, and reports an error. Returns NULL after an error, or if it is not in use. */
static struct tls *load_certificates(struct check *check, tls_reader *read)
{
    struct errbuf why = {{0}};
    struct tls *tls = NULL;
    enum err err = read(check->env, check->loop, check->config, &check->log, &tls, &why);
    report_if_error(check, "cannot load the TLS certificates", err, &why);
    return tls;
}

/* Returns false if the settings name only this member, which then dials no peer, unless its cluster has grown since. */
static bool expects_peers(const struct config *config)
{
    struct slice rest = slice_str(config->initial_cluster);
    bool expects = rest.len == 0 || config->join.count > 0; /* Discovery leaves the list empty. */
    while (rest.len > 0) {
        struct slice member;
        struct slice name;
        rest = slice_split(rest, ',', &member);
        slice_split(member, '=', &name);
        expects = expects || !slice_eq_str(name, config->name);
    }
    return expects;
}

/* Loads the certificates for accepting (tls_for_*) and dialing (tls_to_*), and checks their expiry and key usages. */
static void check_certificates(struct check *check)
{
    static const char *const uses[] = {"peer", "peer", "client", "client"};
    struct tls *loaded[ARRAY_LEN(uses)];
    struct tls_expiry *expiry = tls_expiry_new(check->env, check->loop, &check->log, NULL);
    loaded[0] = load_certificates(check, tls_for_peers);
    loaded[1] = load_certificates(check, tls_to_peers);
    loaded[2] = load_certificates(check, tls_for_clients);
    loaded[3] = check->is_proxy ? load_certificates(check, tls_to_clients) : NULL;
    for (size_t i = 0; i < ARRAY_LEN(uses); i++) {
        enum tls_expiry_state state = tls_expiry_add(expiry, uses[i], loaded[i], false);
        check->has_expiry_warning = check->has_expiry_warning || state != TLS_EXPIRY_FINE;
        if (state == TLS_EXPIRY_EXPIRED) {
            LOG_ERROR(&check->log, "TLS handshakes would fail, because a certificate has expired",
                      log_str("use", uses[i]));
            check->has_failed = true;
        }
        check->missing_usage = tls_expiry_missing_usage(expiry);
        if (check->missing_usage != NULL && strcmp(uses[i], "peer") == 0 && !check->is_proxy &&
            expects_peers(check->config)) {
            LOG_ERROR(&check->log,
                      "the member could not join its cluster, because the peer certificate lacks "
                      "an extended key usage",
                      log_str("usage", check->missing_usage));
            check->has_failed = true;
        }
    }
    tls_expiry_free(&expiry);
    for (size_t i = 0; i < ARRAY_LEN(uses); i++) {
        tls_destroy(&loaded[i]);
    }
}

static void check_tokens(struct check *check)
{
    struct errbuf why = {{0}};
    struct signed_tokens *tokens = NULL;
    enum err err = signed_tokens_new(check->env, check->loop, &check->log,
                                     check->config->auth_token, &tokens, &why);
    report_if_error(check, "cannot load the JWT key", err, &why);
    signed_tokens_free(&tokens);
}

/* Returns true if the directory of `path` may be the snapshot or WAL directory, or an ancestor, which a start
 * creates. */
static bool may_create_parent(const struct config *config, const char *path)
{
    const char *const created[] = {config_snap_dir(config), config_wal_dir(config)};
    const char *slash = strrchr(path, '/');
    for (size_t i = 0; slash != NULL && i < ARRAY_LEN(created); i++) {
        size_t len = (size_t)(slash - path);
        if (path[0] != '/' && created[i][0] == '/') {
            return true; /* it depends on the working directory of the start */
        }
        if (strncmp(created[i], path, len) == 0 &&
            (created[i][len] == '/' || created[i][len] == 0)) {
            return true;
        }
    }
    return false;
}

/* With config->is_check, opening a log creates no file. */
static void check_audit_log(struct check *check)
{
    struct errbuf why = {{0}};
    struct audit *audit = NULL;
    enum err err = audit_open(check->env, check->loop, check->config, 0, &audit, &why);
    if (err != ERR_NOT_FOUND || !may_create_parent(check->config, check->config->audit_log)) {
        report_if_error(check, "cannot open the audit log", err, &why);
    }
    audit_close(&audit);
}

/* Warns if the WAL has v2 entries after its last snapshot, which some upstream releases cannot replay. These are no
 * errors, because the target release is unknown. */
static void check_replay(const struct check *check)
{
    const char *dir = config_wal_dir(check->config);
    struct wal_position *snapshots = NULL;
    struct wal_contents wal = {0};
    struct errbuf why = {"it has no snapshot record"};
    /* The index of the last entry of each form (state/entry_form.h), or 0. */
    raft_index last[ENTRY_V2_DATA + 1] = {0};
    size_t count = 0;
    if (wal_snapshots(check->env->disk, dir, &snapshots, &count, &why) != ERR_OK || count == 0 ||
        wal_read(check->env->disk, dir, snapshots[count - 1], &wal, &why) != ERR_OK) {
        LOG_WARN(&check->log, "cannot check whether upstream etcd can replay the WAL",
                 log_error(why.text));
    }
    for (size_t i = 0; i < wal.entry_count; i++) {
        if (wal.entries[i].type == RAFT_ENTRY_NORMAL) {
            last[entry_form_of(raft_payload_slice(wal.entries[i].payload))] = wal.entries[i].index;
        }
    }
    if (last[ENTRY_V2_METADATA] > 0) {
        LOG_WARN(&check->log, "upstream etcd 3.7.0 to 3.7.3 and 3.8 cannot replay the WAL",
                 log_u64("entry", last[ENTRY_V2_METADATA]),
                 log_str("remedy", "before you move to such a release, run this release of etcd.c "
                                   "on every member, and check again"));
    }
    if (last[ENTRY_V2_DATA] > 0) {
        LOG_WARN(&check->log, "upstream etcd 3.6 and later cannot replay the WAL",
                 log_u64("entry", last[ENTRY_V2_DATA]),
                 log_str("remedy", "before you move to such a release, delete the v2 keys, and "
                                   "start each member once with --snapshot-count=1"));
    }
    wal_contents_fini(&wal);
    mem_free(snapshots);
}

/* Prints the equivalent settings for upstream etcd. A member that uses --join needs the address that it has
 * recorded. */
static FALLIBLE print_upstream(struct env *env, struct config *config, struct errbuf *why)
{
    const struct url *urls_before_recall = config->advertise_client_urls.items;
    struct buf text = {0};
    bool has_wal = false;
    TRY(wal_exists(env->disk, config_wal_dir(config), &has_wal, why));
    if (!has_wal) {
        return errf(why, ERR_NOT_FOUND,
                    "%s has no WAL; give this command all settings of the member",
                    config_wal_dir(config));
    }
    TRY(own_host_recall(config, env, why));
    /* own_host_recall() replaces the advertised URLs if it finds a recorded address. */
    if (config->join.count > 0 && config_needs_host(config) &&
        config->advertise_client_urls.items == urls_before_recall) {
        return errf(why, ERR_NOT_FOUND, "this member's address is unknown; stop it and try again");
    }
    enum err err = config_print_upstream(config, &text, why);
    if (err == ERR_OK && (fputs(buf_cstr(&text), stdout) < 0 || fflush(stdout) != 0)) {
        err = errf(why, ERR_IO, "cannot write to standard output");
    }
    buf_fini(&text);
    return err;
}

int etcd_check(struct env *env, struct loop *loop, struct config *config)
{
    struct check check = {.env = env,
                          .loop = loop,
                          .config = config,
                          .log = config_log(config),
                          .is_proxy = config_is_proxy(config, env->disk)};
    struct errbuf why = {{0}};
    if (config_prints_upstream(config)) {
        report_if_error(&check, "cannot print the settings for upstream etcd",
                        print_upstream(env, config, &why), &why);
        if (!check.has_failed) {
            check_replay(&check);
        }
        return check.has_failed;
    }
    enum err err = config->join.count > 0 ? config_assume_host(config, &why) : ERR_OK;
    err = err == ERR_OK ? embed_check_addresses(config, check.is_proxy, &why) : err;
    report_if_error(&check, "cannot listen on the configured address", err, &why);
    check_first_start(&check);
    check_certificates(&check);
    if (!check.is_proxy) {
        check_tokens(&check);
        check_audit_log(&check);
    }
    if (check.has_failed) {
        return 1;
    }
    puts("The configuration is valid.");
    if (config->force_new_cluster) {
        puts("Warning: --force-new-cluster is set, so each start removes all other members.");
    }
    if (check.has_expiry_warning) {
        printf("Warning: a certificate has expired, or expires within %d days.\n",
               TLS_EXPIRY_WARNING_DAYS);
    }
    if (check.missing_usage != NULL) {
        printf("Warning: a certificate lacks the extended key usage %s, so handshakes that verify "
               "it fail.\n",
               check.missing_usage);
    }
    return 0;
}
