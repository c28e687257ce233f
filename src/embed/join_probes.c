#include "embed/join_probes.h"

#include "base/mem.h"
#include "bootstrap/tls_settings.h"
#include "embed/embed.h"
#include "net/server/http.h"

struct join_probes {
    struct log log;
    struct tls *tls;
    struct http_server *server;
};

static void join_probes_on_request(struct http_request *request, void *)
{
    if (slice_eq_str(http_path(request), "/livez")) {
        http_reply(request, 200, NULL, 0, SLICE("ok\n"));
    } else {
        http_reply_error(request, 503, "etcdserver: waiting to join the cluster");
    }
}

static FALLIBLE listen_for_probes(struct join_probes *probes, struct env *env, struct loop *loop,
                                  const struct config *config, struct errbuf *why)
{
    const struct listen_options socket = {.reuse_port = config->socket_reuse_port,
                                          .reuse_address = config->socket_reuse_address};
    for (size_t i = 0; i < config->listen_metrics_urls.count; i++) {
        const struct url *url = &config->listen_metrics_urls.items[i];
        bool is_secure = strcmp(url->scheme, "https") == 0 || strcmp(url->scheme, "unixs") == 0;
        struct listener *listener = NULL;
        if (is_secure && config->client_tls.auto_tls) {
            continue; /* The certificate would be generated before this host knows its address. */
        }
        if (is_secure && probes->tls == NULL) {
            TRY(tls_for_clients(env, loop, config, &probes->log, &probes->tls, why));
        }
        TRY(embed_listen(env->net, url, &socket, probes->tls, &listener, why));
        http_server_take(probes->server, listener);
    }
    return ERR_OK;
}

FALLIBLE join_probes_open(struct env *env, struct loop *loop, const struct config *config,
                          struct join_probes **out, struct errbuf *why)
{
    struct join_probes *probes = NEW(struct join_probes);
    probes->log = config_log(config);
    const struct http_options options = {.on_request = join_probes_on_request, .log = &probes->log};
    probes->server = http_server_new(env, loop, &options);
    enum err err = listen_for_probes(probes, env, loop, config, why);
    if (err != ERR_OK) {
        join_probes_close(&probes);
        return err;
    }
    *out = probes;
    return ERR_OK;
}

void join_probes_close(struct join_probes **probes)
{
    if (*probes != NULL) {
        http_server_free(&(*probes)->server);
        tls_destroy(&(*probes)->tls);
        mem_free(*probes);
        *probes = NULL;
    }
}
