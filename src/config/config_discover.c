/* --discovery-srv: builds the initial cluster from the SRV records of a domain, _etcd-server-ssl for members with
 * TLS and _etcd-server for the others.
 *
 * Compatibility: the record that resolves to an advertised peer URL of this member gets this member's name, and the
 * others are numbered (upstream's client/pkg/srv). Member IDs are derived from the URLs, so all members compute the
 * same cluster. */
#include "config/config_priv.h"

#include "env/resolver.h"

#include <stdlib.h>

static void note_wal_file(const char *name, void *ctx)
{
    size_t len = strlen(name);
    if (len > 4 && strcmp(name + len - 4, ".wal") == 0) {
        *(bool *)ctx = true;
    }
}

/* Returns true if the member already has a WAL, and so needs no discovery. */
static bool is_initialized(const struct config *config, struct disk *disk)
{
    struct arena *arena = &config->priv->arena;
    bool has_wal = false;
    const char *dir = config->wal_dir;
    if (dir[0] == 0) {
        dir = config->data_dir[0] == 0 ? arena_printf(arena, "%s.etcd/member/wal", config->name)
                                       : arena_printf(arena, "%s/member/wal", config->data_dir);
    }
    enum err err = disk_list(disk, dir, note_wal_file, &has_wal, NULL);
    return err == ERR_OK && has_wal;
}

struct search {
    const struct config *config;
    const struct resolver *resolver;
    struct arena *arena;
    struct buf cluster; /* name=url,… */
};

/* Returns the advertised peer URL that resolves to `address`, or NULL. own[i] is the address of URL i. */
static const struct url *own_url(const struct search *search, const char *const *own,
                                 const char *address)
{
    const struct url_list *advertised = &search->config->initial_advertise_peer_urls;
    for (size_t i = 0; i < advertised->count; i++) {
        if (strcmp(own[i], address) == 0) {
            return &advertised->items[i];
        }
    }
    return NULL;
}

/* Sets own[i] to the address of this member's advertised peer URL i. */
static FALLIBLE resolve_own(const struct search *search, const char **own, struct errbuf *why)
{
    const struct url_list *advertised = &search->config->initial_advertise_peer_urls;
    for (size_t i = 0; i < advertised->count; i++) {
        const struct url *url = &advertised->items[i];
        uint16_t port = (uint16_t)strtoul(url->port, NULL, 10);
        TRY(search->resolver->address(search->arena, url->hostname, port, &own[i], why));
    }
    return ERR_OK;
}

/* Looks up the SRV records of one service, and appends its members to search->cluster. Bad records are skipped; the
 * last error is returned only if no member was found. */
static FALLIBLE lookup_members(struct search *search, const char *scheme, const char *service,
                               struct errbuf *why)
{
    const struct config *config = search->config;
    struct srv_records records;
    size_t start_len = search->cluster.len;
    unsigned number = 0;
    const char **own = arena_alloc(search->arena, (config->initial_advertise_peer_urls.count + 1) *
                                                      sizeof(own[0]));
    TRY(resolve_own(search, own, why));
    TRY(search->resolver->srv(search->arena, service, config->discovery_srv, &records, why));
    enum err err = ERR_OK;
    for (size_t i = 0; i < records.count; i++) {
        const struct srv_record *record = &records.items[i];
        const char *address;
        err = search->resolver->address(search->arena, record->host, record->port, &address, why);
        if (err != ERR_OK) {
            continue;
        }
        const struct url *self = own_url(search, own, address);
        const char *name =
            self != NULL ? config->name : arena_printf(search->arena, "%u", number++);
        bool is_ipv6 = strchr(record->host, ':') != NULL;
        const char *url = arena_printf(search->arena, "%s://%s%s%s:%u", scheme, is_ipv6 ? "[" : "",
                                       record->host, is_ipv6 ? "]" : "", record->port);
        if (self != NULL && strcmp(self->scheme, scheme) != 0) {
            err = errf(why, ERR_INVALID,
                       "bootstrap at %s from DNS for %s has scheme mismatch with expected peer %s",
                       url, service, self->text);
            continue;
        }
        buf_printf(&search->cluster, "%s%s=%s", search->cluster.len > 0 ? "," : "", name, url);
    }
    return search->cluster.len > start_len ? ERR_OK : err;
}

/* Calls lookup_members() for the service `base` with the --discovery-srv-name suffix, and logs the result. Appends
 * a failure to `errors`. */
static void search_service(struct search *search, const char *scheme, const char *base,
                           struct errbuf *errors)
{
    const struct config *config = search->config;
    struct log log = config_log(config);
    struct errbuf why = {{0}};
    const char *suffix = config->discovery_srv_name;
    const char *service =
        arena_printf(search->arena, "%s%s%s", base, suffix[0] == 0 ? "" : "-", suffix);
    size_t start_len = search->cluster.len;
    if (lookup_members(search, scheme, service, &why) != ERR_OK) {
        const char *earlier = arena_printf(search->arena, "%s", errors->text);
        (void)errf(errors, ERR_NOT_FOUND, "%s%serror querying DNS SRV records for _%s %s", earlier,
                   earlier[0] == 0 ? "" : "\n", service, why.text);
    }
    LOG_INFO(&log, arena_printf(search->arena, "get cluster for %s SRV", base),
             log_str("service-scheme", scheme), log_str("service-name", service),
             log_str("server-name", config->name), log_str("discovery-srv", config->discovery_srv),
             log_slice("found-cluster", slice_skip(buf_slice(&search->cluster), start_len)),
             log_error(why.text));
}

FALLIBLE config_discover(struct config *config, struct disk *disk, const struct resolver *resolver,
                         struct errbuf *why)
{
    struct search search = {.config = config, .resolver = resolver, .arena = &config->priv->arena};
    struct errbuf all = {{0}};
    if (config->discovery_srv[0] == 0 || is_initialized(config, disk)) {
        return ERR_OK;
    }
    search_service(&search, "https", "etcd-server-ssl", &all);
    search_service(&search, "http", "etcd-server", &all);
    if (search.cluster.len == 0) {
        return errf(why, ERR_NOT_FOUND, "error setting up initial cluster: %s", all.text);
    }
    config->initial_cluster =
        arena_strndup(search.arena, buf_cstr(&search.cluster), search.cluster.len);
    config->is_discovered = true;
    buf_fini(&search.cluster);
    return ERR_OK;
}
