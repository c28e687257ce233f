/* --join: derives the listen and advertise URLs that the flags leave open from one address of this host, called
 * `host` below. bootstrap/own_host.h determines that address. For the peer port and for the client port:
 *
 *   flag        not given                                 given
 *   listen      `host`; for clients, also 127.0.0.1       kept
 *   advertise   the first listen URL that others reach    "localhost" and wildcard addresses become `host`
 *
 * Given URLs that only this host can reach are an error, unless `host` is itself a loopback address. */
#include "config/join.h"

#include "config/config_priv.h"

#include <stdio.h>

#define HOST_NAME_PATH "/proc/sys/kernel/hostname"
#define HOST_NAME_MAX_LEN 255

/* The listen and advertise URLs of the peer port or of the client port. */
struct port_urls {
    const char *listen_flag;
    const char *advertise_flag;
    struct url_list *listen;
    struct url_list *advertise;
    const char *port;
    bool is_secure;
    bool adds_loopback; /* also listen on 127.0.0.1, for local clients */
};

bool config_is_loopback(const char *host)
{
    uint8_t bytes[16] = {0};
    static const uint8_t ipv6_loopback[16] = {[15] = 1};
    int ip_version = ip_parse(slice_str(host), bytes);
    return strcmp(host, "localhost") == 0 || (ip_version == 4 && bytes[0] == 127) ||
           (ip_version == 6 && memcmp(bytes, ipv6_loopback, sizeof(ipv6_loopback)) == 0);
}

static bool is_wildcard_address(const char *host)
{
    return host[0] == 0 || strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0;
}

static bool is_unix(const struct url *url)
{
    return strncmp(url->scheme, "unix", 4) == 0;
}

static const char *url_text(struct arena *arena, const char *scheme, const char *host,
                            const char *port)
{
    return arena_printf(arena, strchr(host, ':') == NULL ? "%s://%s:%s" : "%s://[%s]:%s", scheme,
                        host, port);
}

/* Sets the listen URLs from `host`. If the flag was given, only checks that other hosts can reach one of its URLs. */
static FALLIBLE set_listen(struct config *config, const struct port_urls *port_urls,
                           const char *host, struct errbuf *why)
{
    struct arena *arena = &config->priv->arena;
    const char *scheme = port_urls->is_secure ? "https" : "http";
    const char *text = url_text(arena, scheme, host, port_urls->port);
    if (!config__given(config, port_urls->listen_flag)) {
        if (port_urls->adds_loopback && !config_is_loopback(host)) {
            text = arena_printf(arena, "%s,%s", text,
                                url_text(arena, scheme, "127.0.0.1", port_urls->port));
        }
        return url_list_parse(arena, slice_str(text), port_urls->listen, why);
    }
    for (size_t i = 0; i < port_urls->listen->count; i++) {
        const struct url *url = &port_urls->listen->items[i];
        if (config_is_loopback(host) || (!is_unix(url) && !config_is_loopback(url->hostname))) {
            return ERR_OK;
        }
    }
    return errf(why, ERR_INVALID,
                "%s %s is a local-only address, which other hosts cannot reach: omit the flag, or "
                "specify %s",
                config__name_as_typed(config, config__row(port_urls->listen_flag)),
                url_list_text(arena, port_urls->listen), text);
}

/* Advertises the first listen URL that other hosts can reach. */
static FALLIBLE advertise_listen_url(struct config *config, const struct port_urls *port_urls,
                                     const char *host, struct errbuf *why)
{
    struct arena *arena = &config->priv->arena;
    for (size_t i = 0; i < port_urls->listen->count; i++) {
        const struct url *url = &port_urls->listen->items[i];
        if (is_unix(url) || (config_is_loopback(url->hostname) && !config_is_loopback(host))) {
            continue;
        }
        const char *name = is_wildcard_address(url->hostname) ? host : url->hostname;
        return url_list_parse(arena, slice_str(url_text(arena, url->scheme, name, url->port)),
                              port_urls->advertise, why);
    }
    return errf(why, ERR_INVALID,
                "--%s is required, because none of the listen addresses is suitable for "
                "advertising to other hosts",
                port_urls->advertise_flag);
}

/* Sets the advertised URLs: from the listen URLs, or from the flag with its placeholders replaced by `host`. */
static FALLIBLE set_advertised(struct config *config, const struct port_urls *port_urls,
                               const char *host, struct errbuf *why)
{
    struct arena *arena = &config->priv->arena;
    struct buf text = {0};
    if (!config__given(config, port_urls->advertise_flag)) {
        return advertise_listen_url(config, port_urls, host, why);
    }
    for (size_t i = 0; i < port_urls->advertise->count; i++) {
        const struct url *url = &port_urls->advertise->items[i];
        bool is_localhost = strcmp(url->hostname, "localhost") == 0 && !config_is_loopback(host);
        bool is_replaced = !is_unix(url) && (is_localhost || is_wildcard_address(url->hostname));
        const char *host_url = url_text(arena, url->scheme, host, url->port);
        if (!is_replaced && !is_unix(url) && config_is_loopback(url->hostname) &&
            !config_is_loopback(host)) {
            buf_fini(&text);
            return errf(why, ERR_INVALID,
                        "%s %s is a local-only address, which other hosts cannot reach: omit the "
                        "flag, or specify %s",
                        config__name_as_typed(config, config__row(port_urls->advertise_flag)),
                        url->text, host_url);
        }
        buf_printf(&text, "%s%s", i == 0 ? "" : ",", is_replaced ? host_url : url->text);
    }
    const char *copy = arena_strndup(arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return url_list_parse(arena, slice_str(copy), port_urls->advertise, why);
}

static bool is_secure(const struct config_tls *tls)
{
    return tls->cert_file[0] != 0 || tls->auto_tls;
}

static struct port_urls peer_port_urls(struct config *config)
{
    return (struct port_urls){.listen_flag = "listen-peer-urls",
                              .advertise_flag = "initial-advertise-peer-urls",
                              .listen = &config->listen_peer_urls,
                              .advertise = &config->initial_advertise_peer_urls,
                              .port = "2380",
                              .is_secure = is_secure(&config->peer_tls)};
}

static struct port_urls client_port_urls(struct config *config)
{
    return (struct port_urls){.listen_flag = "listen-client-urls",
                              .advertise_flag = "advertise-client-urls",
                              .listen = &config->listen_client_urls,
                              .advertise = &config->advertise_client_urls,
                              .port = "2379",
                              .is_secure = is_secure(&config->client_tls),
                              .adds_loopback = true};
}

FALLIBLE config_assume_host(struct config *config, struct errbuf *why)
{
    const struct port_urls ports[] = {peer_port_urls(config), client_port_urls(config)};
    for (size_t i = 0; i < ARRAY_LEN(ports); i++) {
        if (!config__given(config, ports[i].listen_flag)) {
            TRY(set_listen(config, &ports[i], "this-host", why));
        }
    }
    return ERR_OK;
}

FALLIBLE config_set_host(struct config *config, const char *host, struct errbuf *why)
{
    const struct port_urls ports[] = {peer_port_urls(config), client_port_urls(config)};
    struct log log = config_log(config);
    for (size_t i = 0; i < ARRAY_LEN(ports); i++) {
        if (config->join.count == 0 && config__given(config, ports[i].listen_flag)) {
            continue; /* Without --join, the recorded address only replaces the defaults. */
        }
        TRY(set_listen(config, &ports[i], host, why));
        TRY(set_advertised(config, &ports[i], host, why));
    }
    LOG_INFO(&log,
             "using this host's address for the listen and advertise URLs that were not specified",
             log_str("host", host),
             log_str("peer-urls",
                     url_list_text(&config->priv->arena, &config->initial_advertise_peer_urls)),
             log_str("client-urls",
                     url_list_text(&config->priv->arena, &config->advertise_client_urls)));
    return ERR_OK;
}

/* Returns true if a URL has "localhost" or a wildcard address, which stands for this host's address. */
static bool has_placeholder(const struct url_list *urls)
{
    for (size_t i = 0; i < urls->count; i++) {
        const struct url *url = &urls->items[i];
        if (!is_unix(url) &&
            (strcmp(url->hostname, "localhost") == 0 || is_wildcard_address(url->hostname))) {
            return true;
        }
    }
    return false;
}

bool config_needs_host(const struct config *config)
{
    return !config__given(config, "listen-peer-urls") ||
           !config__given(config, "listen-client-urls") ||
           has_placeholder(&config->initial_advertise_peer_urls) ||
           has_placeholder(&config->advertise_client_urls);
}

bool config_has_default_peer_urls(const struct config *config)
{
    return !config__given(config, "listen-peer-urls") &&
           !config__given(config, "initial-advertise-peer-urls");
}

bool config_lacks_advertised_peer_urls(const struct config *config)
{
    return config->join.count == 0 && config__given(config, "listen-peer-urls") &&
           !config__given(config, "initial-advertise-peer-urls");
}

uint64_t config_bootstrap_size(const struct config *config)
{
    struct url_map map;
    uint64_t size = config->cluster_size;
    /* Without --cluster-size, count the members of --initial-cluster. Ignore a list of one: it names the first host
     * of a cluster that has grown since, which must not bootstrap again after it has lost its disk. */
    if (size == 0 && config->initial_cluster[0] != 0 &&
        url_map_parse(&config->priv->arena, slice_str(config->initial_cluster), &map, NULL) ==
            ERR_OK &&
        map.count > 1) {
        size = map.count;
    }
    /* Bootstrapping needs the state "new", a voting member, and at least `size` entries in --join. */
    bool is_allowed = strcmp(config->initial_cluster_state, "new") == 0 && !config->read_replica;
    return is_allowed && config->join.count >= size ? size : 0;
}

const char *config__host_name(struct disk *disk, struct arena *arena)
{
    struct file *file;
    char name[HOST_NAME_MAX_LEN + 1];
    size_t len = 0;
    if (disk_open(disk, HOST_NAME_PATH, FILE_READ, &file, NULL) != ERR_OK) {
        return NULL;
    }
    enum err err = file_pread(file, name, sizeof(name) - 1, 0, &len, NULL);
    file_close(&file);
    while (len > 0 && name[len - 1] == '\n') {
        len--;
    }
    return err == ERR_OK && len > 0 ? arena_strndup(arena, name, len) : NULL;
}

const char *config_given_peer_host(const struct config *config, bool *is_default_listen_out)
{
    const struct url_list *urls = &config->initial_advertise_peer_urls;
    *is_default_listen_out = !config__given(config, "listen-peer-urls");
    bool is_given = config__given(config, "initial-advertise-peer-urls") && urls->count > 0;
    return is_given && !has_placeholder(urls) && !is_unix(&urls->items[0]) ? urls->items[0].hostname
                                                                           : NULL;
}
