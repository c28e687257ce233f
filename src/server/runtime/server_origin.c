/* Checks where a database comes from. One of a newer etcd may hold what we do not understand, and
 * is refused before anything is changed. datadir/pairing.c compares it with the WAL. */
#include "server/runtime/runtime.h"

#include "config/join.h"

#include <stdio.h>

/* "3.6.0", major and minor only: what members of one minor version write, all of them read. */
static bool is_newer(struct slice version)
{
    unsigned ours[2];
    unsigned theirs[2];
    char text[32];
    snprintf(text, sizeof(text), "%.*s", (int)version.len, (const char *)version.data);
    int known = sscanf(CONFIG_ETCD_VERSION, "%u.%u", &ours[0], &ours[1]);
    ASSERT(known == 2);
    if (sscanf(text, "%u.%u", &theirs[0], &theirs[1]) != 2) {
        return false; /* nothing that we could name; it is only shown */
    }
    return theirs[0] != ours[0] ? theirs[0] > ours[0] : theirs[1] > ours[1];
}

static FALLIBLE check_version(struct server *server, enum backend_bucket bucket, const char *key,
                              struct errbuf *why)
{
    struct slice version;
    if (!backend_get(server->machine->backend, bucket, slice_str(key), &version) ||
        !is_newer(version)) {
        return ERR_OK;
    }
    return errf(why, ERR_UNSUPPORTED,
                "the database %s was last used by a newer etcd: its %s is %.*s, and this server "
                "supports %s; run the newer etcd again, or use it to downgrade the cluster first",
                config_backend_path(server->config), key,
                (int)(version.len < 32 ? version.len : 32), (const char *)version.data,
                CONFIG_ETCD_VERSION);
}

struct recorded {
    uint64_t id;
    size_t member_count;
    struct member self;
};

static bool note_member_row(void *ctx, struct slice key, struct slice value)
{
    struct recorded *recorded = ctx;
    struct errbuf why;
    uint64_t id;
    recorded->member_count++;
    if (slice_hex_to_u64(key, &id) == ERR_OK && id == recorded->id &&
        member_decode_row(value, &recorded->self, &why) != ERR_OK) {
        recorded->self = (struct member){0}; /* An unreadable row records no address. */
    }
    return true;
}

static bool is_network_url(const char *text)
{
    struct arena arena;
    struct url url;
    arena_init(&arena);
    bool is_network = url_parse(&arena, slice_str(text), &url, NULL) == ERR_OK &&
                      strncmp(url.scheme, "http", 4) == 0 && !config_is_loopback(url.hostname) &&
                      strcmp(url.hostname, "0.0.0.0") != 0;
    arena_fini(&arena);
    return is_network;
}

/* A member that listens on localhost by default still dials the others, so the cluster looks healthy. But two
 * such members cannot reach each other. */
static FALLIBLE check_peer_address(struct server *server, struct errbuf *why)
{
    const struct config *config = server->config;
    struct recorded recorded = {.id = server->machine->member_id};
    const struct member_urls *urls = &recorded.self.peer_urls;
    enum err err = ERR_OK;
    if (!config_has_default_peer_urls(config) || config->force_new_cluster ||
        is_network_url(config->listen_peer_urls.items[0].text)) {
        return ERR_OK;
    }
    backend_scan(server->machine->backend, BUCKET_MEMBERS, SLICE_EMPTY, SLICE_EMPTY,
                 note_member_row, &recorded);
    if (recorded.member_count > 1 && urls->count > 0 && is_network_url(urls->urls[0])) {
        err = errf(why, ERR_INVALID,
                   "this member's peer URL is %s, but it would listen on localhost only. Specify "
                   "--listen-peer-urls, --listen-client-urls and --advertise-client-urls. "
                   "Alternatively, specify --join and --name",
                   urls->urls[0]);
    }
    member_fini(&recorded.self);
    return err;
}

FALLIBLE server__check_origin(struct server *server, struct errbuf *why)
{
    TRY(check_version(server, BUCKET_META, "storageVersion", why));
    TRY(check_version(server, BUCKET_CLUSTER, "clusterVersion", why));
    return check_peer_address(server, why);
}
