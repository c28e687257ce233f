/* tls_for_*() make the contexts of listeners, and tls_to_*() those of outgoing connections.
 *
 * Source: etcd's server/embed (configurePeerListeners, configureClientListeners, ClientSelfCert)
 * and client/pkg/transport (TLSInfo). */
#include "bootstrap/tls_settings.h"

#include "base/mem.h"
#include "env/posix/posix.h"

#define X509_TIME_MAX_S INT64_C(253402300799) /* the end of the year 9999 */
#define YEAR_S (INT64_C(365) * 24 * 3600)

static bool is_set(const char *text)
{
    return text[0] != 0;
}

static const struct url *first_secure_url(const struct url_list *urls)
{
    for (size_t i = 0; i < urls->count; i++) {
        if (strcmp(urls->items[i].scheme, "https") == 0 ||
            strcmp(urls->items[i].scheme, "unixs") == 0) {
            return &urls->items[i];
        }
    }
    return NULL;
}

static struct tls_names names_of(const struct config_strings *strings)
{
    return (struct tls_names){.items = strings->items, .count = strings->count};
}

/* Returns the options that are common to listeners and outgoing connections. */
static struct tls_options common_options(const struct config *config, const struct config_tls *tls,
                                         const struct log *log)
{
    return (struct tls_options){
        .cert_file = tls->cert_file,
        .key_file = tls->key_file,
        .ca_file = tls->trusted_ca_file,
        .ca_flag = tls == &config->peer_tls ? "--peer-trusted-ca-file" : "--trusted-ca-file",
        .needs_ca = config->is_check,
        .crl_file = tls->crl_file,
        .allowed_cns = names_of(&tls->allowed_cns),
        .allowed_hosts = names_of(&tls->allowed_hostnames),
        .server_name = tls->server_name,
        .min_version = config->tls_min_version,
        .max_version = config->tls_max_version,
        .ciphers =
            names_of(tls->cipher_suites.count > 0 ? &tls->cipher_suites : &config->cipher_suites),
        .log = log,
    };
}

/* Generates the certificate for --auto-tls in fixtures/`name`, for the hosts in `lists`, and points `options` to it.
 * With --check-config (is_check) it only validates the flags. */
static FALLIBLE make_certificate(struct env *env, const struct config *config, const char *name,
                                 const struct url_list *const lists[2], struct arena *arena,
                                 struct tls_options *options, struct errbuf *why)
{
    const char *dir = arena_printf(arena, "%s/fixtures/%s", config->data_dir, name);
    int64_t years_max = (X509_TIME_MAX_S - env_now_wall(env) / (int64_t)NS_PER_SEC) / YEAR_S;
    if (config->self_signed_cert_validity > (uint64_t)years_max && !disk_exists(env->disk, dir)) {
        return errf(why, ERR_INVALID, "--self-signed-cert-validity must be at most %lld years",
                    (long long)years_max);
    }
    if (config->is_check) {
        options->key_file = "";
        return ERR_OK;
    }
    size_t count = 0;
    const char **hosts =
        arena_alloc(arena, (lists[0]->count + lists[1]->count + 1) * sizeof(*hosts));
    for (size_t i = 0; i < 2; i++) {
        for (size_t k = 0; k < lists[i]->count; k++) {
            hosts[count++] = lists[i]->items[k].host;
        }
    }
    options->cert_file = arena_printf(arena, "%s/cert.pem", dir);
    options->key_file = arena_printf(arena, "%s/key.pem", dir);
    TRY(disk_mkdir_all(env->disk, config->data_dir, 0700, why));
    return tls_self_signed(env->disk, dir, &(struct tls_names){.items = hosts, .count = count},
                           (unsigned)config->self_signed_cert_validity, env_now_wall(env), why);
}

static bool has_certificate(const struct config_tls *tls)
{
    return is_set(tls->cert_file) ? is_set(tls->key_file) : tls->auto_tls;
}

static FALLIBLE new_listener_context(struct env *env, struct loop *loop,
                                     struct tls_options *options, const struct config_tls *tls,
                                     const char *flag_prefix, struct tls **out, struct errbuf *why)
{
    if (tls->client_cert_auth && !is_set(tls->trusted_ca_file)) {
        return errf(why, ERR_INVALID,
                    "--%sclient-cert-auth requires --%strusted-ca-file, because it would otherwise "
                    "accept a certificate of any public CA. If you mean that, name the system's CA "
                    "bundle",
                    flag_prefix, flag_prefix);
    }
    /* With --check-config, --auto-tls has generated no certificate. Make a client context then, which needs none and
     * still validates the other files. */
    options->is_server = is_set(options->cert_file);
    options->wants_cert = tls->client_cert_auth || is_set(tls->trusted_ca_file);
    return tls_new(env, loop, options, out, why);
}

/* Makes the context that the client, HTTP and metrics listeners share, or sets *out to NULL if none of them uses
 * TLS. */
static FALLIBLE new_client_listener_context(struct env *env, struct loop *loop,
                                            const struct config *config, const struct log *log,
                                            bool is_cert_optional, struct tls **out,
                                            struct errbuf *why)
{
    const struct config_tls *tls = &config->client_tls;
    const struct url_list *const lists[] = {&config->listen_client_urls,
                                            &config->listen_client_http_urls};
    struct tls_options options = common_options(config, tls, log);
    struct arena arena;
    const struct url *secure = first_secure_url(lists[0]);
    secure = secure == NULL ? first_secure_url(lists[1]) : secure;
    bool is_metrics_only = secure == NULL;
    secure = is_metrics_only ? first_secure_url(&config->listen_metrics_urls) : secure;
    *out = NULL;
    if (secure == NULL) {
        return ERR_OK;
    }
    options.rejected = "rejected connection on client endpoint"; /* the log message */
    options.is_cert_optional = is_cert_optional;
    arena_init(&arena);
    enum err err = ERR_OK;
    if (tls->auto_tls && !is_set(tls->cert_file)) {
        err = make_certificate(env, config, "client", lists, &arena, &options, why);
    }
    if (err == ERR_OK && !has_certificate(tls) && is_metrics_only) {
        err = errf(why, ERR_INVALID,
                   "client TLS key/cert (--cert-file, --key-file) must be provided for metrics "
                   "secure url %s",
                   secure->text);
    } else if (err == ERR_OK && !has_certificate(tls)) {
        err = errf(why, ERR_INVALID,
                   "TLS key/cert (--cert-file, --key-file) must be provided for client url %s with "
                   "HTTPS scheme",
                   secure->text);
    }
    err = err == ERR_OK ? new_listener_context(env, loop, &options, tls, "", out, why) : err;
    arena_fini(&arena);
    return err;
}

FALLIBLE tls_for_clients(struct env *env, struct loop *loop, const struct config *config,
                         const struct log *log, struct tls **out, struct errbuf *why)
{
    return new_client_listener_context(env, loop, config, log, false, out, why);
}

FALLIBLE tls_for_api(struct env *env, struct loop *loop, const struct config *config,
                     const struct log *log, struct tls **out, struct errbuf *why)
{
    return new_client_listener_context(env, loop, config, log,
                                       config->client_tls.client_cert_optional, out, why);
}

static FALLIBLE peer_options(struct env *env, const struct config *config, const struct log *log,
                             struct arena *arena, struct tls_options *out, struct errbuf *why)
{
    const struct config_tls *tls = &config->peer_tls;
    const struct url_list none = {0};
    const struct url_list *const lists[] = {&config->listen_peer_urls, &none};
    *out = common_options(config, tls, log);
    return tls->auto_tls && !is_set(tls->cert_file)
               ? make_certificate(env, config, "peer", lists, arena, out, why)
               : ERR_OK;
}

FALLIBLE tls_for_peers(struct env *env, struct loop *loop, const struct config *config,
                       const struct log *log, struct tls **out, struct errbuf *why)
{
    const struct config_tls *tls = &config->peer_tls;
    const struct url *secure = first_secure_url(&config->listen_peer_urls);
    struct tls_options options;
    struct arena arena;
    *out = NULL;
    if (secure == NULL) {
        return ERR_OK;
    }
    arena_init(&arena);
    enum err err = peer_options(env, config, log, &arena, &options, why);
    if (err == ERR_OK && !has_certificate(tls)) {
        err = errf(why, ERR_INVALID,
                   "cannot listen on TLS for %s: KeyFile and CertFile are not presented",
                   secure->host);
    }
    if (err == ERR_OK) {
        options.rejected = "rejected connection on peer endpoint";
        /* Require the peer's certificate to name the address that it connects from. */
        options.checks_origin = !tls->skip_client_san_verify;
        err = new_listener_context(env, loop, &options, tls, "peer-", out, why);
    }
    arena_fini(&arena);
    return err;
}

FALLIBLE tls_to_peers(struct env *env, struct loop *loop, const struct config *config,
                      const struct log *log, struct tls **out, struct errbuf *why)
{
    const struct config_tls *tls = &config->peer_tls;
    struct tls_options options;
    struct arena arena;
    *out = NULL;
    if (!tls->auto_tls && !is_set(tls->cert_file) && !is_set(tls->trusted_ca_file) &&
        !tls->insecure_skip_verify) {
        return ERR_OK;
    }
    arena_init(&arena);
    enum err err = peer_options(env, config, log, &arena, &options, why);
    if (err == ERR_OK) {
        if (is_set(tls->client_cert_file)) {
            options.cert_file = tls->client_cert_file;
            options.key_file = tls->client_key_file;
        }
        /* Ignore --peer-crl-file without a TLS listener, as upstream does. Otherwise it applies to outgoing
         * connections too, because Raft messages from a revoked peer could arrive on them. */
        if (first_secure_url(&config->listen_peer_urls) == NULL) {
            options.crl_file = NULL;
        }
        options.trusts_any =
            tls->insecure_skip_verify || (tls->auto_tls && !is_set(tls->cert_file));
        options.is_nameless = tls->empty_cn; /* Our certificate must have no common name. */
        err = tls_new(env, loop, &options, out, why);
    }
    arena_fini(&arena);
    return err;
}

FALLIBLE tls_to_clients(struct env *env, struct loop *loop, const struct config *config,
                        const struct log *log, struct tls **out, struct errbuf *why)
{
    const struct config_tls *tls = &config->client_tls;
    bool has_client_files =
        is_set(tls->cert_file) || is_set(tls->key_file) || is_set(tls->trusted_ca_file);
    struct tls_options options =
        common_options(config, has_client_files ? tls : &config->peer_tls, log);
    if (is_set(tls->client_cert_file) && has_client_files) {
        options.cert_file = tls->client_cert_file;
        options.key_file = tls->client_key_file;
    }
    options.crl_file = NULL;
    options.allowed_cns = options.allowed_hosts = (struct tls_names){0};
    options.trusts_any = config->client_tls.auto_tls;
    options.is_nameless = tls->empty_cn;
    return tls_new(env, loop, &options, out, why);
}
