/* Finds this host's IP address in one of two ways:
 *
 * - At a restart, own_host_recall() reads the file `host` that own_host_save() wrote. Without that file, it resolves
 *   this member's peer URL in the database.
 * - Before a bootstrap, own_host_find_listed() looks for the --join endpoint that resolves to a local address.
 *
 * config_needs_host() is true while the flags leave some URL to be derived from that address, and config_set_host()
 * derives them. */
#include "bootstrap/own_host.h"

#include "base/mem.h"
#include "client/endpoint.h"
#include "config/join.h"
#include "env/resolver.h"
#include "state/membership/member.h"
#include "storage/bolt/bolt.h"
#include "storage/side_file.h"

#define HOST_LEN_MAX 64

FALLIBLE own_host_save(const struct config *config, struct disk *disk, const char *host,
                       struct errbuf *why)
{
    const char *dir = config_member_dir(config);
    if (config->is_check) { /* --check-config writes nothing. */
        return ERR_OK;
    }
    TRY(disk_mkdir_all(disk, dir, 0700, why));
    return side_file_write(disk, dir, SIDE_FILE_HOST, slice_str(host), why);
}

/* Tests whether the address belongs to this host by binding to it. */
static bool is_local_address(struct env *env, const char *address)
{
    const struct listen_options options = {0};
    struct listener *listener = NULL;
    if (net_listen(env->net, address, "0", &options, NULL, NULL, &listener, NULL) != ERR_OK) {
        return false;
    }
    listener_close(&listener);
    return true;
}

FALLIBLE own_host_resolve(struct env *env, struct arena *arena, const char *hostname,
                          const char **out, struct errbuf *why)
{
    struct resolved found = {.items = &hostname, .count = 1};
    unsigned patience_s = 0; /* no retries of the look-up */
    if (ip_parse(slice_str(hostname), NULL) == 0 && env->resolver != NULL &&
        env->resolver->addresses(arena, hostname, &patience_s, &found, why) != ERR_OK) {
        return ERR_NOT_FOUND;
    }
    for (size_t i = 0; i < found.count; i++) {
        if (is_local_address(env, found.items[i])) {
            *out = arena_printf(arena, "%s", found.items[i]);
            return ERR_OK;
        }
    }
    return errf(why, ERR_INVALID, "%s is not an address of this host", hostname);
}

/* ---- the address of an earlier start --------------------------------------------------------- */

/* Returns the first peer URL of the member called `name`, in the arena. */
static FALLIBLE find_peer_url(struct bolt_tx *tx, const char *name, struct arena *arena,
                              struct url *out, struct errbuf *why)
{
    struct bolt_bucket *bucket = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    /* Preset the message for a missing bucket, or for the cursor's end. */
    errf(why, ERR_NOT_FOUND, "the database has no member named %s", name);
    TRY(bolt_bucket(bolt_root(tx), SLICE("members"), &bucket));
    bolt_cursor_init(&cursor, bucket);
    for (enum err err = bolt_cursor_first(&cursor, &item);;
         err = bolt_cursor_next(&cursor, &item)) {
        struct member member = {0};
        TRY(err);
        TRY(member_decode_row(item.value, &member, why));
        const char *text = strcmp(member.name, name) == 0 && member.peer_urls.count > 0
                               ? arena_printf(arena, "%s", member.peer_urls.urls[0])
                               : NULL;
        member_fini(&member);
        if (text != NULL) {
            return url_parse(arena, slice_str(text), out, why);
        }
    }
}

static bool has_port(const struct url_list *urls, const char *port)
{
    for (size_t i = 0; i < urls->count; i++) {
        if (strcmp(urls->items[i].port, port) == 0) {
            return true;
        }
    }
    return false;
}

static FALLIBLE host_from_database(const struct config *config, struct env *env,
                                   struct arena *arena, const char **out, struct errbuf *why)
{
    const struct bolt_options options = {.read_only = true, .no_freelist_sync = true};
    struct bolt *db = NULL;
    struct url url = {0};
    TRY(bolt_open(env->disk, config_backend_path(config), &options, &db, why));
    struct bolt_tx *tx = bolt_read_begin(db);
    enum err err = find_peer_url(tx, config->name, arena, &url, why);
    bolt_read_end(&tx);
    bolt_close(&db);
    TRY(err);
    if (!has_port(&config->listen_peer_urls, url.port)) {
        return errf(why, ERR_INVALID,
                    "--listen-peer-urls does not include the port of the recorded peer URL %s",
                    url.text);
    }
    return own_host_resolve(env, arena, url.hostname, out, why);
}

/* Returns the address that replaces the recorded one, or NULL. It is that of --initial-advertise-peer-urls, if the
 * recorded one is gone or the member would otherwise not listen where it advertises. */
static const char *find_new_host(const struct config *config, struct env *env, struct arena *arena,
                                 const char *recorded)
{
    struct errbuf why;
    const char *host = NULL;
    bool is_default_listen = false;
    const char *advertised_host = config_given_peer_host(config, &is_default_listen);
    if (advertised_host == NULL) {
        return NULL;
    }
    /* Consider a move if the recorded address is gone, or if the listen URLs are derived and the advertised host is
     * an IP address. A name is no such sign: it may resolve to several local addresses, the recorded one among them. */
    bool may_have_moved = (is_default_listen && ip_parse(slice_str(advertised_host), NULL) != 0) ||
                          !is_local_address(env, recorded);
    /* The new address must be local and different, and may be a loopback address only if the old one was. */
    bool is_replacement =
        may_have_moved && own_host_resolve(env, arena, advertised_host, &host, &why) == ERR_OK &&
        strcmp(host, recorded) != 0 && (config_is_loopback(recorded) || !config_is_loopback(host));
    return is_replacement ? host : NULL;
}

static FALLIBLE use_recorded_host(struct config *config, struct env *env, struct arena *arena,
                                  const char *recorded, struct errbuf *why)
{
    struct log log = config_log(config);
    const char *host = find_new_host(config, env, arena, recorded);
    if (host != NULL) {
        LOG_INFO(&log, "this member's address has changed", log_str("from", recorded),
                 log_str("to", host));
        TRY(config_set_host(config, host, why));
        return own_host_save(config, env->disk, host, why);
    }
    if (config_needs_host(config) && !is_local_address(env, recorded)) {
        LOG_WARN(&log, "this member's recorded address is not an address of this host",
                 log_str("host", recorded),
                 log_str("remedy", "if the address has changed, run `etcdctl member update`, and "
                                   "start with the new peer URL in --initial-advertise-peer-urls"));
    }
    return config_set_host(config, recorded, why);
}

FALLIBLE own_host_recall(struct config *config, struct env *env, struct errbuf *why)
{
    struct log log = config_log(config);
    struct arena arena;
    struct buf recorded = {0};
    struct errbuf reason = {""};
    const char *host = NULL;
    bool joins = config->join.count > 0;
    enum err err = ERR_OK;
    /* Without --join, ignore the record if it is not needed, or with --force-new-cluster, whose data directory may be a
     * copy from another host. */
    if (!joins && (config->force_new_cluster || !config_needs_host(config))) {
        return ERR_OK;
    }
    arena_init(&arena);
    if (side_file_read(env->disk, config_member_dir(config), SIDE_FILE_HOST, HOST_LEN_MAX,
                       &recorded, NULL) == ERR_OK &&
        ip_parse(buf_slice(&recorded), NULL) != 0) {
        err = use_recorded_host(config, env, &arena, buf_cstr(&recorded), why);
    } else if (joins && config_needs_host(config)) {
        if (host_from_database(config, env, &arena, &host, &reason) == ERR_OK) {
            err = config_set_host(config, host, why);
            err = err == ERR_OK ? own_host_save(config, env->disk, host, why) : err;
        } else { /* The server refuses to start if the others cannot reach it now. */
            LOG_WARN(&log, "cannot read this member's URLs from the member list in its database",
                     log_error(reason.text));
        }
    }
    buf_fini(&recorded);
    arena_fini(&arena);
    return err;
}

/* ---- the address in --join ------------------------------------------------------------------- */

/* Returns true if the endpoint is an IP address and port that --listen-client-urls names literally. */
static bool is_listen_ip(const struct config *config, const struct endpoint *endpoint)
{
    for (size_t i = 0; i < config->listen_client_urls.count; i++) {
        const struct url *url = &config->listen_client_urls.items[i];
        if (strcmp(url->hostname, endpoint->host) == 0 && strcmp(url->port, endpoint->port) == 0) {
            return ip_parse(slice_str(url->hostname), NULL) != 0;
        }
    }
    return false;
}

FALLIBLE own_host_find_listed(const struct config *config, struct env *env, struct arena *arena,
                              const char **out, struct errbuf *why)
{
    const char *found = NULL;
    const char *second_found = NULL;
    bool lists_other_hosts = false;
    /* Preset the message for the case that nothing is found. A resolver error replaces it. */
    errf(why, ERR_NOT_FOUND, "--join does not list this host's own address with its client port");
    for (size_t i = 0; i < config->join.count; i++) {
        struct endpoint endpoint;
        struct errbuf reason = {""};
        const char *address = NULL;
        if (endpoint_parse(arena, config->join.items[i], &endpoint, NULL) != ERR_OK ||
            !has_port(&config->listen_client_urls, endpoint.port)) {
            continue; /* The client reports an invalid endpoint. */
        }
        if (is_listen_ip(config, &endpoint)) {
            *out = endpoint.host;
            return ERR_OK;
        }
        enum err err = own_host_resolve(env, arena, endpoint.host, &address, &reason);
        lists_other_hosts = lists_other_hosts || err != ERR_OK;
        if (err == ERR_NOT_FOUND) {
            *why = reason;
        } else if (err == ERR_OK && found == NULL) {
            found = address;
        } else if (err == ERR_OK && strcmp(found, address) != 0) {
            second_found = address;
        }
    }
    if (second_found != NULL) {
        return errf(why, ERR_NOT_FOUND,
                    "%s and %s in --join are both addresses of this host: choose one with "
                    "--listen-client-urls",
                    found, second_found);
    }
    if (found != NULL && lists_other_hosts && config_is_loopback(found)) {
        return errf(why, ERR_NOT_FOUND,
                    "this host's name in --join resolves to the loopback address %s: correct "
                    "/etc/hosts, or give the listen and advertise URLs",
                    found);
    }
    if (found == NULL) {
        return ERR_NOT_FOUND;
    }
    *out = found;
    return ERR_OK;
}
