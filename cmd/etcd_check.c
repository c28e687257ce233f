#include "etcd_check.h"

#include "bootstrap/tls_settings.h"
#include "server/request/signed_tokens.h"

#include <stdio.h>

struct check {
    struct env *env;
    struct loop *loop;
    const struct config *config;
    struct log log;
    bool is_faulty;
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

/* A certificate of --auto-tls is made at the start. */
static void check_certificates(struct check *check, const struct config_tls *settings,
                               tls_reader *read)
{
    struct errbuf why = {{0}};
    struct tls *tls = NULL;
    if (settings->auto_tls && settings->cert_file[0] == 0) {
        return;
    }
    enum err err = read(check->env, check->loop, check->config, &check->log, &tls, &why);
    judge(check, "cannot load the TLS certificates", err, &why);
    tls_free(&tls);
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
    check_certificates(&check, &config->peer_tls, tls_for_peers);
    check_certificates(&check, &config->peer_tls, tls_to_peers);
    check_certificates(&check, &config->client_tls, tls_for_clients);
    check_tokens(&check);
    check_password_file(&check);
    if (check.is_faulty) {
        return 1;
    }
    puts("The configuration is valid.");
    return 0;
}
