/* Tells the sandbox (src/env/sandbox) which files, directories and ports the configuration needs, and enters it. A
 * new flag that names a path must be added here. */
#include "config/config_priv.h"

static bool is_unix(const char *url)
{
    return strncmp(url, "unix:", 5) == 0 || strncmp(url, "unixs:", 6) == 0;
}

static void allow_listeners(struct sandbox *sandbox, struct arena *arena,
                            const struct url_list *urls)
{
    for (size_t i = 0; i < urls->count; i++) {
        const struct url *url = &urls->items[i];
        uint64_t port = 0;
        if (is_unix(url->text)) {
            sandbox_allow(sandbox, SANDBOX_SOCKET, config_socket_path(arena, url));
        } else if (slice_to_u64(slice_str(url->port), &port) == ERR_OK && port <= UINT16_MAX) {
            sandbox_allow_port(sandbox, (uint16_t)port);
        }
    }
}

static void allow_log(struct sandbox *sandbox, const char *output)
{
    const char *path = logging_file_of(output);
    if (path != NULL) {
        sandbox_allow(sandbox, SANDBOX_LOG, path);
    }
}

static void allow_tls(struct sandbox *sandbox, const struct config_tls *tls)
{
    const char *const files[] = {tls->cert_file,       tls->key_file,        tls->client_cert_file,
                                 tls->client_key_file, tls->trusted_ca_file, tls->crl_file};
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        sandbox_allow(sandbox, SANDBOX_KEY, files[i]);
    }
}

/* Allows the JWT key files that --auth-token names: "jwt,pub-key=FILE,priv-key=FILE". */
static void allow_token_keys(struct sandbox *sandbox, struct arena *arena, const char *options)
{
    for (struct slice rest = slice_str(options); rest.len > 0;) {
        struct slice option;
        struct slice name;
        rest = slice_split(rest, ',', &option);
        struct slice value = slice_split(option, '=', &name);
        if (value.len > 0 && (slice_eq_str(name, "pub-key") || slice_eq_str(name, "priv-key"))) {
            sandbox_allow(sandbox, SANDBOX_KEY,
                          arena_strndup(arena, (const char *)value.data, value.len));
        }
    }
}

/* Allows all certificate, key and password files. */
static void allow_keys(struct sandbox *sandbox, struct arena *arena, const struct config *config)
{
    const char *const files[] = {
        config->discovery_cert, config->discovery_key, config->discovery_cacert,  config->join_cert,
        config->join_key,       config->join_cacert,   config->join_password_file};
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        sandbox_allow(sandbox, SANDBOX_KEY, files[i]);
    }
    sandbox_allow(sandbox, SANDBOX_KEY, config->initial_root_password_file);
    allow_tls(sandbox, &config->client_tls);
    allow_tls(sandbox, &config->peer_tls);
    allow_token_keys(sandbox, arena, config->auth_token);
}

/* Allows the data and WAL directories, and the backup of --restore-from. */
static void allow_data(struct sandbox *sandbox, struct arena *arena, const struct config *config)
{
    static const char *const contents[] = {"member", "fixtures", "proxy"};
    sandbox_allow(sandbox, SANDBOX_DIRECTORY, config->data_dir);
    for (size_t i = 0; i < ARRAY_LEN(contents); i++) {
        sandbox_allow(sandbox, SANDBOX_CONTENTS,
                      arena_printf(arena, "%s/%s", config->data_dir, contents[i]));
    }
    sandbox_allow(sandbox, SANDBOX_NEW_FILE, config_backend_path(config));
    sandbox_allow(sandbox, SANDBOX_DIRECTORY, config->wal_dir);
    sandbox_allow(sandbox, SANDBOX_CONTENTS, config->wal_dir);
    if (config->restore_from[0] != 0) {
        sandbox_allow(sandbox, SANDBOX_READ, config->restore_from);
        sandbox_need(sandbox, SANDBOX_MOVES_FILES);
    }
}

const char *config_socket_path(struct arena *arena, const struct url *url)
{
    ASSERT(strncmp(url->scheme, "unix", 4) == 0);
    return url->opaque[0] != 0 ? url->opaque : arena_printf(arena, "%s%s", url->host, url->path);
}

FALLIBLE config_enter_sandbox(const struct config *config, struct errbuf *why)
{
    struct arena *arena = &config->priv->arena;
    struct sandbox *sandbox = sandbox_new(config->sandbox_mode);
    struct log log = config_log(config);
    allow_data(sandbox, arena, config);
    allow_keys(sandbox, arena, config);
    allow_listeners(sandbox, arena, &config->listen_peer_urls);
    allow_listeners(sandbox, arena, &config->listen_client_urls);
    allow_listeners(sandbox, arena, &config->listen_client_http_urls);
    allow_listeners(sandbox, arena, &config->listen_metrics_urls);
    /* Log files need access only for rotation. Otherwise they are already open, and stay open. */
    for (size_t i = 0; config->enable_log_rotation && i < config->log_outputs.count; i++) {
        allow_log(sandbox, config->log_outputs.items[i]);
    }
    if (config->audit_log[0] != 0 && strcmp(config->audit_log, "-") != 0) {
        allow_log(sandbox, config->audit_log);
    }
    for (size_t i = 0; i < config->sandbox_read_paths.count; i++) {
        sandbox_allow(sandbox, SANDBOX_READ, config->sandbox_read_paths.items[i]);
    }
    if (config->memory_mlock) {
        sandbox_need(sandbox, SANDBOX_LOCKS_MEMORY);
    }
    enum err err = sandbox_enter(sandbox, &log, why);
    sandbox_free(&sandbox);
    if (err == ERR_PERM) {
        const struct errbuf cause = *why;
        errf(why, err, "%s; give etcd read and write access to the parent directory, and restart",
             cause.text);
    }
    return err == ERR_OK ? ERR_OK : err_wrap(why, err, "cannot access data directory");
}
