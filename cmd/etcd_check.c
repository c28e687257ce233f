#include "etcd_check.h"

#include "bootstrap/tls_settings.h"
#include "net/tls/tls_expiry.h"
#include "server/request/signed_tokens.h"

#include <stdio.h>

struct check {
    struct env *env;
    struct loop *loop;
    const struct config *config;
    struct log log;
    bool is_faulty;
    bool has_expiry_warning;
};

static void judge(struct check *check, const char *title, enum err err, const struct errbuf *why)
{
    if (err != ERR_OK) {
        LOG_ERROR(&check->log, title, log_error(why->text));
        check->is_faulty = true;
    }
}

/* --initial-cluster counts for a member without data, unless others tell it who the members are. */
static void check_founding(struct check *check)
{
    const struct config *config = check->config;
    struct disk *disk = check->env->disk;
    struct errbuf why = {{0}};
    struct url_map map;
    if (config->initial_cluster[0] != 0 && config->join.count == 0 &&
        !config_is_proxy(config, disk) && !disk_exists(disk, config_member_dir(config))) {
        judge(check, "cannot bootstrap the cluster",
              config_bootstrap(config, check->env->resolver, &map, &why), &why);
    }
}

typedef FALLIBLE tls_reader(struct env *env, struct loop *loop, const struct config *config,
                            const struct log *log, struct tls **out, struct errbuf *why);

/* Returns NULL if there is nothing to check. A certificate of --auto-tls is made at the start. */
static struct tls *load_certificates(struct check *check, const struct config_tls *settings,
                                     tls_reader *read)
{
    struct errbuf why = {{0}};
    struct tls *tls = NULL;
    if (!settings->auto_tls || settings->cert_file[0] != 0) {
        enum err err = read(check->env, check->loop, check->config, &check->log, &tls, &why);
        judge(check, "cannot load the TLS certificates", err, &why);
    }
    return tls;
}

static void check_certificates(struct check *check)
{
    static const char *const uses[] = {"peer", "peer", "client"};
    struct tls *loaded[ARRAY_LEN(uses)];
    struct tls_expiry *expiry = tls_expiry_new(check->env, check->loop, &check->log, NULL);
    loaded[0] = load_certificates(check, &check->config->peer_tls, tls_for_peers);
    loaded[1] = load_certificates(check, &check->config->peer_tls, tls_to_peers);
    loaded[2] = load_certificates(check, &check->config->client_tls, tls_for_clients);
    for (size_t i = 0; i < ARRAY_LEN(uses); i++) {
        enum tls_expiry_state state = tls_expiry_add(expiry, uses[i], loaded[i]);
        check->has_expiry_warning = check->has_expiry_warning || state != TLS_EXPIRY_FINE;
        if (state == TLS_EXPIRY_EXPIRED) {
            LOG_ERROR(&check->log, "TLS handshakes would fail, because a certificate has expired",
                      log_str("use", uses[i]));
            check->is_faulty = true;
        }
    }
    tls_expiry_free(&expiry);
    for (size_t i = 0; i < ARRAY_LEN(uses); i++) {
        tls_free(&loaded[i]);
    }
}

static void check_tokens(struct check *check)
{
    struct errbuf why = {{0}};
    struct signed_tokens *tokens = NULL;
    enum err err = signed_tokens_new(check->env, check->loop, &check->log,
                                     check->config->auth_token, &tokens, &why);
    judge(check, "cannot load the JWT key", err, &why);
    signed_tokens_free(&tokens);
}

/* The file is not read: that would use up a pipe. A member with data does not need it. */
static void check_password_file(struct check *check)
{
    const struct config *config = check->config;
    struct disk *disk = check->env->disk;
    struct errbuf why = {{0}};
    struct file_info info;
    if (config->join_password_file[0] != 0 && config->join.count > 0 &&
        !disk_exists(disk, config_member_dir(config))) {
        judge(check, "cannot use --join-password-file",
              disk_stat(disk, config->join_password_file, &info, &why), &why);
    }
}

int etcd_check(struct env *env, struct loop *loop, const struct config *config)
{
    struct check check = {.env = env, .loop = loop, .config = config, .log = config_log(config)};
    check_founding(&check);
    check_certificates(&check);
    check_tokens(&check);
    check_password_file(&check);
    if (check.is_faulty) {
        return 1;
    }
    puts("The configuration is valid.");
    if (check.has_expiry_warning) {
        printf("Warning: a certificate has expired, or expires within %d days.\n",
               TLS_EXPIRY_WARNING_DAYS);
    }
    return 0;
}
