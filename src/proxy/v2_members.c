/* A refresh queries the known peer URLs in turn, until one returns the member list. That list replaces both the peer
 * URLs, which are saved for the next start, and the client URLs, to which requests are forwarded. */
#include "proxy/v2_members.h"

#include "base/text/json_writer.h"
#include "codec/json/json.h"
#include "net/client/http_fetch.h"

#include <stdlib.h>

#define RESPONSE_NS (10 * NS_PER_SEC)
#define RESPONSE_LEN_MAX ((size_t)1 << 20)
#define FILE_MAX_LEN ((size_t)1 << 20)
/* Compatibility: with a refresh interval of at least this default, a proxy without available members refreshes
 * every second. */
#define REFRESH_DEFAULT_NS (30 * NS_PER_SEC)
#define REFRESH_MIN_NS (100 * NS_PER_MS)

/* A list of URLs, with its own arena. */
struct urls {
    struct arena arena;
    const char **items;
    size_t count;
};

/* A client URL of a member. */
struct client_url {
    const char *url;
    mono_ns excluded_until; /* after a failure; 0: it has not failed */
};

struct v2_members {
    struct v2_members_options options;
    struct http_client *http;
    struct http_fetch *fetch;    /* NULL: no request is in flight */
    struct timer timer;          /* until the next refresh */
    struct urls peers;           /* the members' peer URLs */
    size_t tried;                /* how many of `peers` this refresh has tried */
    struct urls clients;         /* the members' client URLs */
    struct client_url *shuffled; /* one per URL in `clients`, in random order */
    bool has_refreshed;          /* The first refresh has finished. */
    bool is_logged;              /* "endpoints found" has been logged */
};

/* ---- lists of URLs --------------------------------------------------------------------------- */

static int compare_strings(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Appends the strings of a JSON array. Any other value adds nothing. */
static void urls_add(struct urls *urls, const struct json *list)
{
    size_t added_count = list != NULL && list->kind == JSON_ARRAY ? list->children.count : 0;
    const char **all = arena_alloc(&urls->arena, (urls->count + added_count + 1) * sizeof(*all));
    for (size_t i = 0; i < urls->count; i++) {
        all[i] = urls->items[i];
    }
    for (const struct json *item = added_count > 0 ? list->children.first : NULL; item != NULL;
         item = item->next) {
        struct slice text = json_string_or(item, SLICE_EMPTY);
        all[urls->count++] = arena_strndup(&urls->arena, (const char *)text.data, text.len);
    }
    urls->items = all;
}

static void urls_sort(struct urls *urls)
{
    if (urls->count > 1) {
        qsort(urls->items, urls->count, sizeof(*urls->items), compare_strings);
    }
}

static bool urls_equal(const struct urls *a, const struct urls *b)
{
    bool is_equal = a->count == b->count;
    for (size_t i = 0; i < a->count && is_equal; i++) {
        is_equal = strcmp(a->items[i], b->items[i]) == 0;
    }
    return is_equal;
}

/* Frees `urls`, and moves `replacement` into it, with its arena. */
static void urls_replace(struct urls *urls, struct urls *replacement)
{
    arena_fini(&urls->arena);
    *urls = *replacement;
}

/* ---- the file -------------------------------------------------------------------------------- */

bool v2_members_is_known(struct disk *disk, const char *dir)
{
    char *path = mem_printf("%s/cluster", dir);
    bool is_known = disk_exists(disk, path);
    mem_free(path);
    return is_known;
}

static FALLIBLE read_file(struct v2_members *members, struct errbuf *why)
{
    struct buf text = {0};
    struct json *file = NULL;
    char *path = mem_printf("%s/cluster", members->options.dir);
    enum err err = disk_read_file(members->options.env->disk, path, FILE_MAX_LEN, &text, why);
    if (err == ERR_OK) {
        err = json_parse(&members->peers.arena, buf_slice(&text), &file, why);
    }
    if (err == ERR_OK) {
        urls_add(&members->peers, json_get(file, "PeerURLs"));
        LOG_INFO(&members->options.log, "proxy using peer URLS from cluster file",
                 log_strs("peer-urls", members->peers.items, members->peers.count),
                 log_str("cluster-file", path));
    }
    buf_fini(&text);
    mem_free(path);
    return err;
}

/* Saves the peer URLs. A failure is only logged, because the proxy can serve without the file. */
static void write_file(const struct v2_members *members)
{
    struct disk *disk = members->options.env->disk;
    struct buf text = {0};
    struct errbuf why;
    char *path = mem_printf("%s/cluster", members->options.dir);
    char *temporary = mem_printf("%s.bak", path);
    struct json_writer json = json_begin_object(&text, JSON_ESCAPE_GO);
    json_put_strs(&json, "PeerURLs", members->peers.items, members->peers.count);
    json_end(&json);
    if (disk_write_file(disk, temporary, buf_slice(&text), &why) != ERR_OK ||
        disk_rename(disk, temporary, path, &why) != ERR_OK ||
        disk_sync_dir(disk, members->options.dir, &why) != ERR_OK) {
        LOG_WARN(&members->options.log, "proxy failed to write cluster file", log_str("path", path),
                 log_error(why.text));
    }
    buf_fini(&text);
    mem_free(temporary);
    mem_free(path);
}

/* ---- the member list ---------------------------------------------------------------------------- */

/* Returns the time until which a known client URL is excluded, or 0. */
static mono_ns exclusion_of(const struct v2_members *members, const char *url)
{
    for (size_t i = 0; i < members->clients.count; i++) {
        if (strcmp(members->shuffled[i].url, url) == 0) {
            return members->shuffled[i].excluded_until;
        }
    }
    return 0;
}

/* Replaces the client URLs, and shuffles them so that many proxies do not all use the same member. An excluded URL
 * stays excluded. */
static void set_client_urls(struct v2_members *members, struct urls *clients)
{
    struct client_url *all = arena_alloc(&clients->arena, (clients->count + 1) * sizeof(*all));
    for (size_t i = 0; i < clients->count; i++) {
        size_t at = env_random_u64(members->options.env) % (i + 1);
        all[i] = all[at];
        all[at] = (struct client_url){clients->items[i], exclusion_of(members, clients->items[i])};
    }
    urls_replace(&members->clients, clients);
    members->shuffled = all;
    if (!members->is_logged && clients->count > 0) {
        members->is_logged = true;
        LOG_INFO(&members->options.log, "endpoints found",
                 log_strs("endpoints", members->clients.items, members->clients.count));
    }
}

/* Replaces the peer URLs, and saves them if they have changed or the file is missing. */
static void set_peer_urls(struct v2_members *members, struct urls *peers)
{
    bool has_changed = !urls_equal(&members->peers, peers);
    if (has_changed) {
        LOG_INFO(&members->options.log, "proxy updated peer URLs",
                 log_strs("from", members->peers.items, members->peers.count),
                 log_strs("to", peers->items, peers->count));
    }
    urls_replace(&members->peers, peers);
    if (has_changed || !v2_members_is_known(members->options.env->disk, members->options.dir)) {
        write_file(members);
    }
}

static size_t available_count(const struct v2_members *members)
{
    mono_ns now = loop_now(members->options.loop);
    size_t count = 0;
    for (size_t i = 0; i < members->clients.count; i++) {
        count += members->shuffled[i].excluded_until <= now;
    }
    return count;
}

/* Schedules the next refresh, and calls found() after the first. */
static void finish_refresh(struct v2_members *members)
{
    const struct v2_members_options *options = &members->options;
    bool retries_early = options->refresh_ns >= REFRESH_DEFAULT_NS && available_count(members) == 0;
    timer_start(options->loop, &members->timer,
                loop_now(options->loop) + (retries_early ? NS_PER_SEC : options->refresh_ns));
    if (!members->has_refreshed) {
        members->has_refreshed = true;
        options->found(options->ctx);
    }
}

/* ---- refreshing ---------------------------------------------------------------------------------- */

static void query_next_peer(struct v2_members *members);

/* Updates the URLs from a response to GET /members. Returns false if it is not a member list. */
static bool apply_member_list(struct v2_members *members, struct http_fetch *fetch,
                              const struct http_fetch_response *response)
{
    struct urls peers = {0};
    struct urls clients = {0};
    struct json *list = NULL;
    struct slice cluster;
    arena_init(&peers.arena);
    arena_init(&clients.arena);
    bool is_list = response->err == ERR_OK && response->status == 200 &&
                   http_fetch_field(fetch, "X-Etcd-Cluster-ID", &cluster) &&
                   json_parse(&peers.arena, response->body, &list, NULL) == ERR_OK &&
                   list->kind == JSON_ARRAY && list->children.count > 0;
    if (!is_list) {
        arena_fini(&peers.arena);
        arena_fini(&clients.arena);
        return false;
    }
    for (const struct json *item = list->children.first; item != NULL; item = item->next) {
        urls_add(&peers, json_get(item, "peerURLs"));
        urls_add(&clients, json_get(item, "clientURLs"));
    }
    urls_sort(&peers);
    urls_sort(&clients);
    set_client_urls(members, &clients);
    set_peer_urls(members, &peers);
    return true;
}

static void on_member_list(struct http_fetch *fetch, const struct http_fetch_response *response,
                           void *ctx)
{
    struct v2_members *members = ctx;
    members->fetch = NULL;
    if (apply_member_list(members, fetch, response)) {
        finish_refresh(members);
        return;
    }
    LOG_WARN(&members->options.log, "failed to get cluster response",
             log_str("address", members->peers.items[members->tried - 1]),
             log_error(response->err == ERR_OK ? "the response contains no member list"
                                               : response->why));
    query_next_peer(members);
}

static void query_next_peer(struct v2_members *members)
{
    if (members->tried == members->peers.count) {
        /* The known members are kept, because their client URLs may still work. */
        LOG_WARN(&members->options.log, "failed to get cluster from remote peers",
                 log_strs("peer-urls", members->peers.items, members->peers.count));
        finish_refresh(members);
        return;
    }
    const struct http_fetch_options options = {
        .url = members->peers.items[members->tried++],
        .method = "GET",
        .target = "/members",
        .response_max = RESPONSE_LEN_MAX,
        .total_ns = RESPONSE_NS,
        .done = on_member_list,
        .ctx = members,
    };
    members->fetch = http_fetch_start(members->http, &options);
}

static void start_refresh(struct timer *timer)
{
    struct v2_members *members = CONTAINER_OF(timer, struct v2_members, timer);
    members->tried = 0;
    query_next_peer(members);
}

/* ---- life cycle ------------------------------------------------------------------------------------ */

FALLIBLE v2_members_open(const struct v2_members_options *options, struct v2_members **out,
                         struct errbuf *why)
{
    struct v2_members *members = NEW(struct v2_members);
    struct disk *disk = options->env->disk;
    members->options = *options;
    if (options->refresh_ns < REFRESH_MIN_NS) {
        members->options.refresh_ns = REFRESH_MIN_NS;
    }
    arena_init(&members->peers.arena);
    arena_init(&members->clients.arena);
    timer_init(&members->timer, start_refresh);
    members->http = http_client_new(options->env, options->loop);
    http_client_use_tls(members->http, options->tls);
    enum err err = disk_mkdir_all(disk, options->dir, 0700, why);
    if (err == ERR_OK && v2_members_is_known(disk, options->dir)) {
        err = read_file(members, why);
    } else if (err == ERR_OK) {
        members->peers.items = arena_alloc(&members->peers.arena,
                                           (options->peer_url_count + 1) * sizeof(const char *));
        for (size_t i = 0; i < options->peer_url_count; i++) {
            const char *url = options->peer_urls[i];
            members->peers.items[members->peers.count++] =
                arena_strndup(&members->peers.arena, url, strlen(url));
        }
        LOG_INFO(&options->log, "proxy using peer URLS",
                 log_strs("peer-urls", members->peers.items, members->peers.count));
    }
    if (err != ERR_OK) {
        v2_members_close(&members);
        return err;
    }
    timer_start(options->loop, &members->timer, loop_now(options->loop));
    *out = members;
    return ERR_OK;
}

void v2_members_close(struct v2_members **members_ptr)
{
    struct v2_members *members = *members_ptr;
    if (members == NULL) {
        return;
    }
    timer_stop(members->options.loop, &members->timer);
    http_fetch_cancel(&members->fetch);
    http_client_free(&members->http);
    arena_fini(&members->peers.arena);
    arena_fini(&members->clients.arena);
    mem_free(members);
    *members_ptr = NULL;
}

size_t v2_members_urls(const struct v2_members *members, struct arena *arena,
                       const char *const **out)
{
    mono_ns now = loop_now(members->options.loop);
    size_t count = 0;
    const char **urls = arena_alloc(arena, (members->clients.count + 1) * sizeof(*urls));
    for (size_t i = 0; i < members->clients.count; i++) {
        const struct client_url *client_url = &members->shuffled[i];
        if (client_url->excluded_until <= now) {
            urls[count++] = arena_strndup(arena, client_url->url, strlen(client_url->url));
        }
    }
    *out = urls;
    return count;
}

void v2_members_failed(struct v2_members *members, const char *url)
{
    const struct v2_members_options *options = &members->options;
    mono_ns now = loop_now(options->loop);
    for (size_t i = 0; i < members->clients.count; i++) {
        struct client_url *client_url = &members->shuffled[i];
        if (strcmp(client_url->url, url) == 0 && client_url->excluded_until <= now) {
            client_url->excluded_until = now + options->failure_wait_ns;
            LOG_WARN(&options->log, "marked endpoint unavailable", log_str("endpoint", url),
                     log_duration("wait", (int64_t)options->failure_wait_ns));
        }
    }
}
