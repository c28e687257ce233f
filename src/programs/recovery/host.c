#include "programs/recovery/host.h"

#include "bootstrap/own_host.h"
#include "config/join.h"

/* Collects the warnings and errors that are logged while the settings are loaded. */
static void host_on_log(void *ctx, enum log_level level, struct slice line)
{
    struct recovery_host *host = ctx;
    if (!host->is_loaded && level >= LOG_LEVEL_WARN) {
        buf_append_slice(&host->log, line);
    }
}

static int64_t host_wall_clock(void *ctx)
{
    return env_now_wall(ctx);
}

FALLIBLE recovery_host_open(struct recovery_host *host, struct env *env,
                            const char *const *arguments, struct errbuf *why)
{
    static const char *const no_variables[] = {NULL};
    *host = (struct recovery_host){.argv = {"etcd", "--check-config"}};
    arena_init(&host->arena);
    struct config_input input = {.argc = 2,
                                 .argv = host->argv,
                                 .environ = no_variables,
                                 .disk = env->disk,
                                 .clock = host_wall_clock,
                                 .clock_ctx = env,
                                 .is_lenient = true,
                                 .standard_out = {host_on_log, host},
                                 .standard_error = {host_on_log, host}};
    for (; *arguments != NULL; arguments++) {
        ASSERT((size_t)input.argc < ARRAY_LEN(host->argv));
        host->argv[input.argc++] = *arguments;
    }
    int status = 0;
    enum config_verdict verdict = config_load(&input, &host->config, &status);
    host->is_loaded = true;
    return verdict == CONFIG_RUN
               ? ERR_OK
               : errf(why, ERR_INVALID, "cannot use the member's settings, for the reason above");
}

void recovery_host_close(struct recovery_host *host)
{
    config_free(&host->config);
    buf_fini(&host->log);
    arena_fini(&host->arena);
}

/* Looks for this host's address among the hosts in --join, and else uses the one recorded in the data directory.
 * --join comes first, because the record is outdated if the host has moved. */
FALLIBLE recovery_host_find_address(struct recovery_host *host, struct env *env, struct errbuf *why)
{
    struct config *config = host->config;
    bool needs_host = config->join.count > 0 && config_needs_host(config);
    const char *address = NULL;
    struct arena arena;
    struct errbuf lookup_error = {""};
    arena_init(&arena);
    enum err err =
        needs_host && own_host_find_listed(config, env, &arena, &address, &lookup_error) == ERR_OK
            ? config_set_host(config, address, why)
            : own_host_recall(config, env, why);
    arena_fini(&arena);
    TRY(err);
    /* Fail if neither had an address, so that the peer URL is still on localhost. */
    if (needs_host &&
        strcmp(config->initial_advertise_peer_urls.items[0].hostname, "localhost") == 0 &&
        address == NULL) {
        return errf(why, ERR_INVALID, "cannot find this host's address: %s", lookup_error.text);
    }
    return ERR_OK;
}

FALLIBLE recovery_host_recall_peer_urls(struct recovery_host *host,
                                        const struct member_set *members, member_id id,
                                        struct errbuf *why)
{
    const struct member *own = NULL;
    size_t count = 0;
    if (!config_lacks_advertised_peer_urls(host->config)) {
        return ERR_OK;
    }
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        if (id != 0 ? member->id == id : strcmp(member->name, host->config->name) == 0) {
            own = member;
            count++;
        }
    }
    if (count != 1) {
        return errf(why, ERR_INVALID,
                    "cannot find this host's peer URL; add --initial-advertise-peer-urls "
                    "(ETCD_INITIAL_ADVERTISE_PEER_URLS) to its settings");
    }
    const char *urls = "";
    for (size_t i = 0; i < own->peer_urls.count; i++) {
        urls =
            arena_printf(&host->arena, "%s%s%s", urls, i == 0 ? "" : ",", own->peer_urls.urls[i]);
    }
    return url_list_parse(&host->arena, slice_str(urls), &host->config->initial_advertise_peer_urls,
                          why);
}

static FALLIBLE check_ports_are_free(const struct url_list *urls, struct env *env,
                                     struct errbuf *why)
{
    const struct listen_options options = {0};
    for (size_t i = 0; i < urls->count; i++) {
        const struct url *url = &urls->items[i];
        struct listener *probe = NULL;
        /* Try to listen, and fail only if the port is in use. Other errors are the server's to report: it may have
         * privileges or addresses that this process lacks. */
        if (strncmp(url->scheme, "http", 4) == 0 &&
            net_listen(env->net, url->hostname, url->port, &options, NULL, NULL, &probe, NULL) ==
                ERR_EXISTS) {
            return errf(why, ERR_LOCKED, "a server is running at %s; stop it first", url->text);
        }
        listener_close(&probe);
    }
    return ERR_OK;
}

FALLIBLE recovery_host_check_ports(const struct recovery_host *host, struct env *env,
                                   struct errbuf *why)
{
    TRY(check_ports_are_free(&host->config->listen_client_urls, env, why));
    return check_ports_are_free(&host->config->listen_peer_urls, env, why);
}
