/* Creates, stops and frees the state of the request path (requests.h). */
#include "server/request/requests_priv.h"

#include "server/request/read_ahead.h"
#include "server/request/signed_tokens.h"
#include "server/request/tokens.h"

void requests_open(struct server *server, const struct request_hooks *hooks)
{
    struct requests *requests = NEW(struct requests);
    ASSERT(server->requests == NULL);
    requests->hooks = *hooks;
    gate_queue_init(&requests->gates, server->loop, server__on_gates_passed, server);
    map_init(&requests->proposed);
    for (size_t i = 0; i < REQUEST_STATE_COUNT; i++) {
        list_init(&requests->in_state[i]);
    }
    for (size_t i = 0; i < READ_LANES; i++) {
        list_init(&requests->lanes[i]);
    }
    list_init(&requests->lease_forward_queue);
    list_init(&requests->sources);
    list_init(&requests->pins);
    requests->read_ahead = read_ahead_pool_new();
    server->requests = requests;
}

static void collect_gauges(void *ctx)
{
    const struct server *server = ctx;
    const struct requests *requests = server->requests;
    struct server_request_gauges gauges = {
        .lease_forwards = requests->lease_window.in_flight,
        .read_ahead_bytes = read_ahead_pool_bytes(requests->read_ahead),
    };
    LIST_FOR_EACH (&requests->in_state[REQUEST_PROPOSED], link) {
        gauges.proposals_pending++;
    }
    LIST_FOR_EACH (&requests->in_state[REQUEST_AWAITS_CHANGE], link) {
        gauges.proposals_pending++;
    }
    LIST_FOR_EACH (&requests->in_state[REQUEST_HELD], link) {
        gauges.proposals_pending++;
    }
    server_metrics_requests(server->metrics, &gauges);
}

FALLIBLE requests_load(struct server *server, struct errbuf *why)
{
    struct requests *requests = server->requests;
    TRY(signed_tokens_new(server->options.env, server->loop, &server->log,
                          server->config->auth_token, &requests->signed_tokens, why));
    requests->tokens = tokens_new(server->config->auth_token_ttl_s * NS_PER_SEC,
                                  env_random_u64(server->options.env));
    metrics_on_collect(server->options.metrics, collect_gauges, server);
    return ERR_OK;
}

void requests_reload(struct server *server)
{
    signed_tokens_refresh(server->requests->signed_tokens);
}

void requests_turn_begin(struct server *server)
{
    server->requests->sources_until = 0;
}

struct list *requests_in(const struct server *server, enum request_state state)
{
    ASSERT(state < REQUEST_STATE_COUNT);
    return &server->requests->in_state[state];
}

struct gate_queue *server_gates(const struct server *server)
{
    return &server->requests->gates;
}

void requests_stop(struct server *server)
{
    signed_tokens_stop(server->requests->signed_tokens);
}

bool requests_are_idle(const struct server *server)
{
    return signed_tokens_is_idle(server->requests->signed_tokens) &&
           list_empty(&server->requests->in_state[REQUEST_DONE]);
}

void requests_free(struct server *server)
{
    struct requests *requests = server->requests;
    tokens_free(&requests->tokens);
    signed_tokens_free(&requests->signed_tokens);
    read_ahead_pool_free(&requests->read_ahead);
    gate_queue_fini(&requests->gates);
    map_fini(&requests->proposed);
    mem_free(requests);
    server->requests = NULL;
}
