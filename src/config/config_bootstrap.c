/* Checks for a member's first start: validates the initial cluster, and determines whether the data directory is
 * empty, a member's or a v2 proxy's. */
#include "config/config_priv.h"

#include "base/text/gotext.h"
#include "config/same_urls.h"

/* ---- the initial cluster --------------------------------------------------------------------- */

static bool list_has(const struct url_list *list, const char *text)
{
    for (size_t i = 0; i < list->count; i++) {
        if (strcmp(list->items[i].text, text) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns the URLs of `list` that `other` lacks, each after `prefix` and separated by commas; NULL if there are
 * none. */
static const char *format_missing_urls(const struct config_bootstrap *input,
                                       const struct url_list *list, const struct url_list *other,
                                       const char *prefix)
{
    struct buf text = {0};
    const char *copy = NULL;
    for (size_t i = 0; i < list->count; i++) {
        if (!list_has(other, list->items[i].text)) {
            buf_printf(&text, "%s%s%s", text.len == 0 ? "" : ",", prefix, list->items[i].text);
        }
    }
    if (text.len > 0) {
        copy = arena_strndup(input->arena, buf_cstr(&text), text.len);
    }
    buf_fini(&text);
    return copy;
}

/* Checks that the advertised peer URLs match this member's in --initial-cluster, as upstream's
 * ServerConfig.advertiseMatchesCluster does. */
static enum err check_advertised(const struct config_bootstrap *input,
                                 const struct url_list *initial, struct errbuf *why)
{
    struct arena *arena = input->arena;
    const struct url_list *advertised = input->advertised;
    struct same_urls same = {.arena = arena,
                             .resolver = input->resolver,
                             .log = input->log,
                             .retry_budget_s = SAME_URLS_RETRY_BUDGET_S};
    const char *reason = same_urls_differ(&same, advertised, initial);
    if (reason == NULL) {
        return ERR_OK;
    }
    const char *prefix = arena_printf(arena, "%s=", input->name);
    const char *missing_urls = format_missing_urls(input, initial, advertised, prefix);
    if (missing_urls != NULL) {
        return errf(why, ERR_INVALID,
                    "--initial-cluster has %s but missing from --initial-advertise-peer-urls=%s "
                    "(%s)",
                    missing_urls, url_list_text(arena, advertised), reason);
    }
    missing_urls = format_missing_urls(input, advertised, initial, "");
    struct url_map_entry own = {.name = input->name, .urls = *advertised};
    struct url_map map = {.items = &own, .count = 1};
    const char *shown = url_map_text(arena, &map);
    if (missing_urls != NULL) {
        return errf(why, ERR_INVALID,
                    "--initial-advertise-peer-urls has %s but missing from --initial-cluster=%s",
                    missing_urls, shown);
    }
    return errf(why, ERR_INVALID, "failed to resolve %s to match --initial-cluster=%s (%s)",
                url_list_text(arena, advertised), shown, reason);
}

/* Returns true if a URL occurs twice, within one member's sorted list or in two members. */
static bool has_duplicate_url(const struct url_map *map)
{
    for (size_t i = 0; i < map->count; i++) {
        const struct url_list *urls = &map->items[i].urls;
        for (size_t k = 0; k < urls->count; k++) {
            if (k > 0 && strcmp(urls->items[k - 1].text, urls->items[k].text) == 0) {
                return true;
            }
            for (size_t later = i + 1; later < map->count; later++) {
                if (list_has(&map->items[later].urls, urls->items[k].text)) {
                    return true;
                }
            }
        }
    }
    return false;
}

FALLIBLE config_check_bootstrap(const struct config_bootstrap *input, struct url_map *out,
                                struct errbuf *why)
{
    struct url_map map;
    if (url_map_parse(input->arena, slice_str(input->initial_cluster), &map, why) != ERR_OK) {
        return err_wrap(why, ERR_INVALID, "error setting up initial cluster");
    }
    const struct url_map_entry *own = url_map_find(&map, input->name);
    if (own == NULL) {
        struct buf quoted = {0};
        go_quote(slice_str(input->name), &quoted);
        if (input->is_discovered) {
            errf(why, ERR_INVALID, "cannot find local etcd member %s in SRV records",
                 buf_cstr(&quoted));
            buf_fini(&quoted);
            return ERR_INVALID;
        }
        errf(why, ERR_INVALID, "couldn't find local name %s in the initial cluster configuration",
             buf_cstr(&quoted));
        buf_fini(&quoted);
        return ERR_INVALID;
    }
    if (!input->is_discovered && input->advertised != NULL) {
        TRY(check_advertised(input, &own->urls, why));
    }
    if (has_duplicate_url(&map)) {
        return errf(why, ERR_INVALID, "initial cluster %s has duplicate url",
                    url_map_text(input->arena, &map));
    }
    *out = map;
    return ERR_OK;
}

FALLIBLE config_bootstrap(const struct config *config, const struct resolver *resolver,
                          struct url_map *out, struct errbuf *why)
{
    struct log log = config_log(config);
    bool joins = strcmp(config->initial_cluster_state, "existing") == 0;
    struct config_bootstrap initial_cluster = {
        .arena = &config->priv->arena,
        .name = config->name,
        .initial_cluster = config->initial_cluster,
        .is_discovered = config->is_discovered,
        .advertised = joins ? NULL : &config->initial_advertise_peer_urls,
        .resolver = resolver,
        .log = &log,
    };
    return config_check_bootstrap(&initial_cluster, out, why);
}

void config_set_discovered(struct config *config, const char *cluster)
{
    config->initial_cluster = arena_strndup(&config->priv->arena, cluster, strlen(cluster));
    config->initial_cluster_token =
        config->discovery[0] != 0 ? config->discovery : config->discovery_token;
}

/* ---- the data directory ---------------------------------------------------------------------- */

/* A scan of the data directory for the subdirectories "member" and "proxy". */
struct dir_scan {
    const struct config *config;
    bool has_member;
    bool has_proxy;
};

static void scan_entry(const char *name, void *ctx)
{
    struct dir_scan *dir_scan = ctx;
    if (strcmp(name, "member") == 0) {
        dir_scan->has_member = true;
    } else if (strcmp(name, "proxy") == 0) {
        dir_scan->has_proxy = true;
    } else {
        struct log log = config_log(dir_scan->config);
        LOG_WARN(&log, "found invalid file under data directory", log_str("filename", name),
                 log_str("data-dir", dir_scan->config->data_dir));
    }
}

static const char *dir_type(const struct dir_scan *dir_scan)
{
    return dir_scan->has_member ? "member" : dir_scan->has_proxy ? "proxy" : "empty";
}

/* Compatibility: up to etcd 3.5, the default fallback is "proxy". --enable-v2 restores that default. */
bool config_falls_back_to_proxy(const struct config *config)
{
    return config->enable_v2 && (strcmp(config->discovery_fallback, "proxy") == 0 ||
                                 !config__given(config, "discovery-fallback"));
}

bool config__may_be_proxy(const struct config *config)
{
    return strcmp(config->proxy, "off") != 0 ||
           (config->discovery[0] != 0 && config_falls_back_to_proxy(config));
}

static void scan_entry_quietly(const char *name, void *ctx)
{
    struct dir_scan *dir_scan = ctx;
    dir_scan->has_member = dir_scan->has_member || strcmp(name, "member") == 0;
    dir_scan->has_proxy = dir_scan->has_proxy || strcmp(name, "proxy") == 0;
}

bool config_is_proxy(const struct config *config, struct disk *disk)
{
    struct dir_scan dir_scan = {.config = config};
    /* A data directory that belongs to a member, or exists but cannot be listed, rules out the v2 proxy. */
    if (!config__may_be_proxy(config) ||
        (disk_list(disk, config->data_dir, scan_entry_quietly, &dir_scan, NULL) != ERR_OK &&
         disk_exists(disk, config->data_dir)) ||
        dir_scan.has_member) {
        return false;
    }
    return dir_scan.has_proxy || strcmp(config->proxy, "off") != 0;
}

FALLIBLE config_identify_dir(const struct config *config, struct disk *disk, enum config_dir *out)
{
    struct dir_scan dir_scan = {.config = config};
    struct log log = config_log(config);
    struct errbuf why;
    enum err err = disk_list(disk, config->data_dir, scan_entry, &dir_scan, &why);
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        config_log_suspects(config, why.text);
        LOG_FATAL(&log, "failed to list data directory", log_str("dir", config->data_dir),
                  log_error(why.text));
        return err;
    }
    if (dir_scan.has_member && dir_scan.has_proxy) {
        LOG_FATAL(&log, "invalid datadir; both member and proxy directories exist");
        return ERR_INVALID;
    }
    if (!dir_scan.has_member && !dir_scan.has_proxy) {
        LOG_INFO(&log, "Initialize and start etcd server", log_str("data-dir", config->data_dir),
                 log_str("dir-type", dir_type(&dir_scan)));
        *out = CONFIG_DIR_EMPTY;
        return ERR_OK;
    }
    LOG_INFO(&log, "server has already been initialized", log_str("data-dir", config->data_dir),
             log_str("dir-type", dir_type(&dir_scan)));
    if (dir_scan.has_proxy && config__may_be_proxy(config)) {
        *out = CONFIG_DIR_PROXY;
        return ERR_OK;
    }
    if (dir_scan.has_proxy) {
        LOG_FATAL(&log, "v2 http proxy has already been deprecated in 3.6",
                  log_str("dir-type", dir_type(&dir_scan)));
        return ERR_UNSUPPORTED;
    }
    *out = CONFIG_DIR_MEMBER;
    return ERR_OK;
}
