/* struct etcd_config: the client's settings, parsed from name and value strings by etcd_config_set(). */
#include "etcdclient/etcdclient_priv.h"

#include "base/text/gotext.h"

#define DEFAULT_REQUESTS_MAX 100000

typedef FALLIBLE set_fn(struct etcd_config *config, const char *value, struct errbuf *why);

/* ---- setters --------------------------------------------------------------------------------- */

static FALLIBLE parse_duration(const char *value, uint64_t *out_ns, struct errbuf *why)
{
    int64_t ns = 0;
    TRY(go_parse_duration(slice_str(value), &ns, why));
    if (ns < 0) {
        return errf(why, ERR_INVALID, "the duration must not be negative");
    }
    *out_ns = (uint64_t)ns;
    return ERR_OK;
}

static FALLIBLE set_endpoints(struct etcd_config *config, const char *value, struct errbuf *why)
{
    size_t count = 1;
    for (const char *at = value; *at != 0; at++) {
        count += *at == ',';
    }
    if (count > CLIENT_ENDPOINTS_MAX) {
        return errf(why, ERR_INVALID, "more than %d endpoints", CLIENT_ENDPOINTS_MAX);
    }
    const char **endpoints = arena_alloc(&config->arena, count * sizeof(*endpoints));
    for (size_t i = 0; i < count; i++) {
        size_t len = strcspn(value, ",");
        endpoints[i] = arena_strndup(&config->arena, value, len);
        value += len + 1;
    }
    config->endpoints = endpoints;
    config->endpoint_count = count;
    return ERR_OK;
}

/* "name:password", or the name alone. */
static FALLIBLE set_user(struct etcd_config *config, const char *value, struct errbuf *why)
{
    size_t len = strcspn(value, ":");
    (void)why;
    config->username = arena_strndup(&config->arena, value, len);
    if (value[len] == ':') {
        config->password = arena_printf(&config->arena, "%s", value + len + 1);
    }
    return ERR_OK;
}

static FALLIBLE set_password(struct etcd_config *config, const char *value, struct errbuf *why)
{
    (void)why;
    config->password = arena_printf(&config->arena, "%s", value);
    return ERR_OK;
}

static FALLIBLE set_command_timeout(struct etcd_config *config, const char *value,
                                    struct errbuf *why)
{
    uint64_t ns = 0;
    TRY(parse_duration(value, &ns, why));
    uint64_t ms = (ns + NS_PER_MS - 1) / NS_PER_MS;
    config->timeout_ms = ms < ETCD_NO_TIMEOUT ? (uint32_t)ms : ETCD_NO_TIMEOUT;
    return ERR_OK;
}

static FALLIBLE set_dial_timeout(struct etcd_config *config, const char *value, struct errbuf *why)
{
    return parse_duration(value, &config->dial_timeout_ns, why);
}

static FALLIBLE set_keepalive_time(struct etcd_config *config, const char *value,
                                   struct errbuf *why)
{
    return parse_duration(value, &config->keepalive_ns, why);
}

static FALLIBLE set_keepalive_timeout(struct etcd_config *config, const char *value,
                                      struct errbuf *why)
{
    return parse_duration(value, &config->keepalive_timeout_ns, why);
}

static FALLIBLE set_progress_time(struct etcd_config *config, const char *value, struct errbuf *why)
{
    return parse_duration(value, &config->progress_ns, why);
}

static FALLIBLE set_auto_sync(struct etcd_config *config, const char *value, struct errbuf *why)
{
    return parse_duration(value, &config->auto_sync_ns, why);
}

static FALLIBLE set_callbacks(struct etcd_config *config, const char *value, struct errbuf *why)
{
    config->is_dispatched = strcmp(value, "dispatch") == 0;
    return config->is_dispatched || strcmp(value, "thread") == 0
               ? ERR_OK
               : errf(why, ERR_INVALID,
                      "the libetcdclient setting \"callbacks\" must be \"thread\" (run them on its "
                      "thread) or \"dispatch\" (run them in your event loop)");
}

static FALLIBLE set_max_requests(struct etcd_config *config, const char *value, struct errbuf *why)
{
    uint64_t count = 0;
    TRY(go_parse_uint(slice_str(value), 10, 32, &count, why));
    config->requests_max = count;
    return ERR_OK;
}

/* Stores a TLS setting in *out. A non-empty value also enables TLS for endpoints without a scheme. */
static FALLIBLE set_tls_text(struct etcd_config *config, const char *value, const char **out)
{
    *out = arena_printf(&config->arena, "%s", value);
    config->wants_tls = config->wants_tls || value[0] != 0;
    return ERR_OK;
}

static FALLIBLE set_cacert(struct etcd_config *config, const char *value, struct errbuf *why)
{
    (void)why;
    config->tls.ca_pem = NULL;
    return set_tls_text(config, value, &config->tls.ca_file);
}

static FALLIBLE set_cert(struct etcd_config *config, const char *value, struct errbuf *why)
{
    (void)why;
    config->tls.cert_pem = NULL;
    return set_tls_text(config, value, &config->tls.cert_file);
}

static FALLIBLE set_key(struct etcd_config *config, const char *value, struct errbuf *why)
{
    (void)why;
    config->tls.key_pem = NULL;
    return set_tls_text(config, value, &config->tls.key_file);
}

/* The *_pem setters take a file's contents instead of its path. The setting's name then stands in for the path. */
static FALLIBLE set_cacert_pem(struct etcd_config *config, const char *value, struct errbuf *why)
{
    (void)why;
    config->tls.ca_pem = arena_printf(&config->arena, "%s", value);
    return set_tls_text(config, value[0] == 0 ? "" : "cacert-pem", &config->tls.ca_file);
}

static FALLIBLE set_cert_pem(struct etcd_config *config, const char *value, struct errbuf *why)
{
    (void)why;
    config->tls.cert_pem = arena_printf(&config->arena, "%s", value);
    return set_tls_text(config, value[0] == 0 ? "" : "cert-pem", &config->tls.cert_file);
}

static FALLIBLE set_key_pem(struct etcd_config *config, const char *value, struct errbuf *why)
{
    (void)why;
    config->tls.key_pem = arena_printf(&config->arena, "%s", value);
    return set_tls_text(config, value[0] == 0 ? "" : "key-pem", &config->tls.key_file);
}

static FALLIBLE set_server_name(struct etcd_config *config, const char *value, struct errbuf *why)
{
    (void)why;
    return set_tls_text(config, value, &config->tls.server_name);
}

static FALLIBLE set_skip_verify(struct etcd_config *config, const char *value, struct errbuf *why)
{
    config->tls.trusts_any = strcmp(value, "true") == 0;
    return config->tls.trusts_any || strcmp(value, "false") == 0
               ? ERR_OK
               : errf(why, ERR_INVALID, "the value must be true or false");
}

static const struct {
    const char *name;
    set_fn *set;
} settings[] = {
    {"endpoints", set_endpoints},
    {"user", set_user},
    {"password", set_password},
    {"command-timeout", set_command_timeout},
    {"dial-timeout", set_dial_timeout},
    {"keepalive-time", set_keepalive_time},
    {"keepalive-timeout", set_keepalive_timeout},
    {"watch-progress-time", set_progress_time},
    {"auto-sync-interval", set_auto_sync},
    {"callbacks", set_callbacks},
    {"max-requests", set_max_requests},
    {"cacert", set_cacert},
    {"cert", set_cert},
    {"key", set_key},
    {"cacert-pem", set_cacert_pem},
    {"cert-pem", set_cert_pem},
    {"key-pem", set_key_pem},
    {"tls-server-name", set_server_name},
    {"insecure-skip-tls-verify", set_skip_verify},
};

/* ---- life cycle ------------------------------------------------------------------------------ */

struct etcd_config *etcd_config_new(void)
{
    static const char *const endpoints[] = {"127.0.0.1:2379"};
    struct etcd_config *config = NEW(struct etcd_config);
    arena_init(&config->arena);
    config->endpoints = endpoints;
    config->endpoint_count = 1;
    config->timeout_ms = 5000;
    config->dial_timeout_ns = 2 * NS_PER_SEC;
    config->keepalive_ns = 2 * NS_PER_SEC;
    config->keepalive_timeout_ns = 6 * NS_PER_SEC;
    config->progress_ns = ETCD__PROGRESS_NS;
    config->requests_max = DEFAULT_REQUESTS_MAX;
    return config;
}

int etcd_config_set(struct etcd_config *config, const char *name, const char *value,
                    struct etcd_error *error)
{
    if (value == NULL) {
        struct errbuf why = {{0}};
        errf(&why, ERR_INVALID, "the value of the client setting %s must not be NULL", name);
        return etcd__error(error, ETCD_INVALID_ARGUMENT, why.text);
    }
    for (size_t i = 0; i < ARRAY_LEN(settings); i++) {
        struct errbuf why = {{0}};
        if (strcmp(settings[i].name, name) != 0) {
            continue;
        }
        enum err err = settings[i].set(config, value, &why);
        if (err == ERR_OK) {
            return etcd__error(error, ETCD_OK, "");
        }
        char *text = mem_printf("%s \"%.100s\": %s", name, value, why.text);
        int code = etcd__error(error, ETCD_INVALID_ARGUMENT, text);
        mem_free(text);
        return code;
    }
    char *text = mem_printf("unknown setting \"%.100s\"", name);
    etcd__error(error, ETCD_INVALID_ARGUMENT, text);
    mem_free(text);
    return ETCD_INVALID_ARGUMENT;
}

void etcd_config_on_log(struct etcd_config *config, etcd_log_fn *fn, void *ctx)
{
    config->on_log = fn;
    config->log_ctx = ctx;
}

void etcd_config_on_connection(struct etcd_config *config, etcd_connection_fn *fn, void *ctx)
{
    config->on_connection = fn;
    config->connection_ctx = ctx;
}

void etcd_config_free(struct etcd_config **config)
{
    if (*config != NULL) {
        arena_fini(&(*config)->arena);
        mem_free(*config);
        *config = NULL;
    }
}

/* ---- the endpoints of an open handle ------------------------------------------------------- */

struct endpoints_call {
    struct etcd__call call;
    struct etcd_config *config;
};

static FALLIBLE replace_endpoints(struct etcd_client *client, struct etcd_config *config,
                                  struct errbuf *why)
{
    for (size_t i = 0; i < config->endpoint_count; i++) {
        struct endpoint endpoint;
        TRY(endpoint_parse(&config->arena, config->endpoints[i], &endpoint, why));
        if (endpoint.security == ENDPOINT_TLS && !client->has_tls) {
            return errf(why, ERR_INVALID,
                        "the endpoint %.200s needs TLS, but the client was opened without it",
                        config->endpoints[i]);
        }
    }
    return client_set_endpoints(client->client, config->endpoints, config->endpoint_count, why);
}

static void endpoints_start(struct etcd__call *call)
{
    struct errbuf why = {{0}};
    enum err err = replace_endpoints(call->client,
                                     CONTAINER_OF(call, struct endpoints_call, call)->config, &why);
    etcd__finish(call, err == ERR_OK ? ETCD_OK : ETCD_INVALID_ARGUMENT, why.text);
}

int etcd_set_endpoints(struct etcd_client *client, const char *endpoints, struct etcd_error *error)
{
    struct endpoints_call update = {.config = etcd_config_new()};
    int code = etcd_config_set(update.config, "endpoints", endpoints, error);
    if (code == ETCD_OK) {
        etcd__call_init(&update.call, client, endpoints_start, NULL, 0);
        code = etcd__call_wait(&update.call, error);
    }
    etcd_config_free(&update.config);
    return code;
}
