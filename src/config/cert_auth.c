/* Detects ports that are open by mistake: some flag, variable or key requires client certificates, but the
 * effective settings do not.
 *
 * A "requirement" is a setting that asks for client certificates: client-cert-auth, a CA file, or a list of allowed
 * names. While the configuration loads, config__note_*() record requirements that the configuration file overrides
 * or misspells. Then resolve_port() looks for these faults, in this order:
 *
 *   1. The only requirement is one that was overridden or misspelled.
 *   2. The port has no TLS listener.
 *   3. Auto-TLS discards the requirement.
 *   4. Allowed names are set, but neither a CA file nor client-cert-auth. */
#include "config/cert_auth.h"

#include "base/edits.h"
#include "config/config_priv.h"
#include "config/join.h"

#include <strings.h>

#define REQUIREMENT_COUNT 4
#define CA_FILE_INDEX 1 /* index of the CA file in port.rows */

static const struct port {
    const char *noun;
    const char *flag_prefix;
    const char *listen_flag;
    const char *section; /* in the configuration file */
    /* The names of the requirements in the flag table. Only the first two make a listener request a certificate. */
    const char *rows[REQUIREMENT_COUNT];
} ports[CONFIG_PORT_COUNT] = {
    [CONFIG_PORT_CLIENT] = {"client",
                            "",
                            "listen-client-urls",
                            "client-transport-security",
                            {"client-cert-auth", "trusted-ca-file", "client-cert-allowed-hostname",
                             "client-transport-security.allowed-cn"}},
    [CONFIG_PORT_PEER] = {"peer",
                          "peer-",
                          "listen-peer-urls",
                          "peer-transport-security",
                          {"peer-client-cert-auth", "peer-trusted-ca-file",
                           "peer-cert-allowed-hostname", "peer-cert-allowed-cn"}},
};

/* ---- requirements that have no effect -------------------------------------------------------- */

void config__note_overridden_cert_auth(struct config *config, const struct config_row *row,
                                       const char *name, const char *value)
{
    for (size_t port = 0; port < CONFIG_PORT_COUNT; port++) {
        for (size_t i = 0; i < REQUIREMENT_COUNT; i++) {
            if (strcmp(row->name, ports[port].rows[i]) == 0 && value[0] != 0 &&
                strcmp(value, "false") != 0) {
                config->priv->ignored_cert_auth[port] = name;
            }
        }
    }
}

/* Returns true if `key` names a requirement, allowing one typo per five characters. */
static bool resembles_requirement(const char *key)
{
    static const char *const names[] = {"client-cert-auth",
                                        "trusted-ca-file",
                                        "ca-file",
                                        "allowed-cn",
                                        "allowed-hostname",
                                        "cert-allowed-cn",
                                        "cert-allowed-hostname",
                                        "client-cert-allowed-hostname"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        size_t edits = edit_distance(key, names[i]);
        if (edits <= strlen(names[i]) / 5) {
            return true;
        }
    }
    return false;
}

/* Returns true if the value looks as if it turns a setting on: true, a non-empty list, or other text than "off". */
static bool is_enabled(const struct yaml_node *node)
{
    static const char *const off[] = {"", "false", "no", "off", "0"};
    if (node->kind == YAML_KIND_BOOL) {
        return node->boolean;
    }
    if (node->kind == YAML_KIND_LIST) {
        return node->count > 0;
    }
    bool is_on = node->kind != YAML_KIND_NULL && node->kind != YAML_KIND_MAP;
    for (size_t i = 0; is_on && i < ARRAY_LEN(off); i++) {
        is_on = strcasecmp((const char *)node->text.data, off[i]) != 0;
    }
    return is_on;
}

void config__note_ignored_key(const struct config *config, const char *path,
                              const struct yaml_node *value)
{
    const char *dot = strrchr(path, '.');
    const char *key = dot == NULL ? path : dot + 1;
    /* The key is about the peer port if it or its section begins with "peer". Strip that prefix from the key. */
    bool has_prefix = strncasecmp(key, "peer", 4) == 0;
    bool is_peer = has_prefix || strncasecmp(path, "peer", 4) == 0;
    key += has_prefix ? 4 + strspn(key + 4, "-_") : 0;
    /* Skip the discovery keys: their CA verifies the discovery service, not this member's clients. */
    if (strncasecmp(path, "discovery", 9) != 0 && is_enabled(value) && resembles_requirement(key)) {
        config->priv->ignored_cert_auth[is_peer ? CONFIG_PORT_PEER : CONFIG_PORT_CLIENT] = path;
    }
}

/* ---- the effective settings ------------------------------------------------------------------ */

static struct config_tls *tls_of(struct config *config, enum config_port port)
{
    return port == CONFIG_PORT_PEER ? &config->peer_tls : &config->client_tls;
}

static bool has_secure_url(const struct url_list *urls)
{
    for (size_t i = 0; i < urls->count; i++) {
        if (strcmp(urls->items[i].scheme, "https") == 0 ||
            strcmp(urls->items[i].scheme, "unixs") == 0) {
            return true;
        }
    }
    return false;
}

bool config__has_tls_listener(struct config *config, enum config_port port)
{
    const struct config_tls *tls = tls_of(config, port);
    const char *host_file =
        arena_printf(&config->priv->arena, "%s/" CONFIG_HOST_FILE, config_member_dir(config));
    /* config_set_host() later replaces the default URL of a member that joins or has joined. */
    if ((tls->cert_file[0] != 0 || tls->auto_tls) &&
        !config__given(config, ports[port].listen_flag) &&
        (config->join.count > 0 || disk_exists(config->priv->in->disk, host_file))) {
        return true;
    }
    return port == CONFIG_PORT_PEER ? has_secure_url(&config->listen_peer_urls)
                                    : has_secure_url(&config->listen_client_urls) ||
                                          has_secure_url(&config->listen_client_http_urls) ||
                                          has_secure_url(&config->listen_metrics_urls);
}

/* Returns true if auto-TLS cancels the port's certificate verification. Compatibility: upstream discards all TLS
 * settings of a port whose certificate it generates. Here they are kept if verification can succeed, which needs a
 * CA and, for peers, a client certificate that is not generated. */
static bool is_discarded_by_auto_tls(const struct config_tls *tls, enum config_port port)
{
    bool can_verify = tls->trusted_ca_file[0] != 0 &&
                      (port == CONFIG_PORT_CLIENT || tls->client_cert_file[0] != 0);
    return tls->auto_tls && tls->cert_file[0] == 0 && !can_verify;
}

static void discard_verification(struct config_tls *tls)
{
    tls->client_cert_auth = false;
    tls->trusted_ca_file = "";
    tls->crl_file = "";
    tls->allowed_cns = (struct config_strings){0};
    tls->allowed_hostnames = (struct config_strings){0};
}

/* Returns the first effective requirement as it was typed, or NULL. A CA file requires certificates only of a port that
 * has TLS: installers such as karmadactl name one for ports that they serve without. */
static const char *find_requirement(const struct config *config, const struct port *port,
                                    bool has_tls)
{
    for (size_t i = 0; i < REQUIREMENT_COUNT; i++) {
        const struct config_row *row = config__row(port->rows[i]);
        if (config__is_non_default(config, row) && (has_tls || i != CA_FILE_INDEX)) {
            return config__name_as_typed(config, row);
        }
    }
    return NULL;
}

/* Discards the port's verification settings if auto-TLS overrides them. Returns an error message with a remedy if
 * the port is open by mistake, or NULL. */
static const char *resolve_port(struct config *config, enum config_port index)
{
    const struct port *port = &ports[index];
    struct arena *arena = &config->priv->arena;
    struct config_tls *tls = tls_of(config, index);
    const char *ignored = config->priv->ignored_cert_auth[index];
    bool has_tls = config__has_tls_listener(config, index);
    const char *setting = find_requirement(config, port, has_tls);
    /* A peer port on the default loopback URL is no fault: single members are often given peer certificates that
     * they never use. */
    bool is_unused = index == CONFIG_PORT_PEER && !has_tls && config->join.count == 0 &&
                     !config__given(config, port->listen_flag);
    const char *prefix = port->flag_prefix;
    const char *cause = NULL;
    bool is_discarded = is_discarded_by_auto_tls(tls, index);
    if (is_discarded) {
        discard_verification(tls);
    }
    if (is_unused || (setting == NULL && ignored == NULL)) {
        return NULL;
    }
    if (setting == NULL) {
        setting = ignored;
        cause = arena_printf(arena,
                             "only the keys under %s in %s take effect; set client-cert-auth and "
                             "trusted-ca-file there, once",
                             port->section, config->config_file);
    } else if (!has_tls) {
        cause = arena_printf(arena, "no %s URL has TLS; use https in --%s", port->noun,
                             port->listen_flag);
    } else if (is_discarded) {
        cause = arena_printf(arena,
                             "--%sauto-tls overrides it; set --%scert-file, --%skey-file and "
                             "--%strusted-ca-file instead",
                             prefix, prefix, prefix, prefix);
    } else if (!tls->client_cert_auth && tls->trusted_ca_file[0] == 0) {
        cause = arena_printf(arena, "there is no CA; set --%strusted-ca-file", prefix);
    } else {
        return NULL;
    }
    return arena_printf(arena,
                        "the %s port accepts connections without a certificate despite %s, because "
                        "%s, or remove %s to accept anyone",
                        port->noun, setting, cause, setting);
}

void config__resolve_cert_auth(struct config *config)
{
    struct config_priv *priv = config->priv;
    struct log log = config_log(config);
    /* Skip a v2 proxy: it has no cluster of its own, and also uses the CA files to verify members. */
    if (config_is_proxy(config, priv->in->disk)) {
        return;
    }
    for (unsigned port = 0; port < CONFIG_PORT_COUNT; port++) {
        priv->cert_auth_faults[port] = resolve_port(config, (enum config_port)port);
        if (priv->cert_auth_faults[port] != NULL) {
            LOG_WARN(&log, "certificate authentication is not in effect",
                     log_error(priv->cert_auth_faults[port]));
        }
    }
}

/* ---- results --------------------------------------------------------------------------------- */

bool config_ignores_cert_auth(const struct config *config, enum config_port port)
{
    return config->priv->cert_auth_faults[port] != NULL;
}

FALLIBLE config_check_new_cluster(const struct config *config, struct errbuf *why)
{
    for (size_t port = 0; port < CONFIG_PORT_COUNT && config->restore_from[0] == 0; port++) {
        if (config->priv->cert_auth_faults[port] != NULL) {
            return errf(why, ERR_INVALID, "cannot bootstrap a new cluster: %s",
                        config->priv->cert_auth_faults[port]);
        }
    }
    return ERR_OK;
}
