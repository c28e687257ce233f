#include "bootstrap/join_survey.h"

#include "base/mem.h"
#include "client/client_rpc.h"

#include "rpc.pb-c.h"

#define RESPONSE_LEN_MAX 4096

/* The request to one endpoint. */
struct survey_call {
    struct client_call call;
    const char *endpoint;
};

struct join_survey {
    struct arena arena;
    struct log log;
    struct client *client;
    join_survey_fn *on_response;
    void *ctx;
};

void join_client_options(const struct config *config, struct client_options *out)
{
    const struct config_tls *own = &config->client_tls;
    bool has_cert = config->join_cert[0] != 0;
    *out = (struct client_options){
        /* Also use members that have not rejoined their cluster since they started. */
        .is_inspector = true,
        .endpoints = config->join.items,
        .endpoint_count = config->join.count,
        .tls = {.cert_file = has_cert ? config->join_cert : own->cert_file,
                .key_file = has_cert ? config->join_key : own->key_file,
                .ca_file = config->join_cacert[0] != 0 ? config->join_cacert : own->trusted_ca_file,
                .ca_flag = config->join_cacert[0] != 0 ? "--join-cacert" : "--trusted-ca-file",
                .needs_ca = config->is_check,
                .trusts_any = config->join_insecure_skip_tls_verify},
    };
}

static void on_survey_reply(struct client_call *call, const struct client_result *result,
                            struct slice reply)
{
    struct join_survey *survey = call->ctx;
    const char *endpoint = CONTAINER_OF(call, struct survey_call, call)->endpoint;
    struct errbuf why = {""};
    void *decoded = NULL;
    if (result->status != GRPC_OK ||
        client_rpc_decode(&survey->arena, METHOD_AUTH_STATUS, reply, &decoded, &why) != ERR_OK) {
        LOG_DEBUG(&survey->log, "cannot get the cluster ID from an endpoint of --join",
                  log_str("endpoint", endpoint),
                  log_error(result->status != GRPC_OK ? result->error : why.text));
        return;
    }
    const Etcdserverpb__ResponseHeader *header =
        ((const Etcdserverpb__AuthStatusResponse *)decoded)->header;
    if (header != NULL && header->cluster_id != 0 && header->member_id != 0) {
        survey->on_response(survey->ctx, endpoint, header->cluster_id, header->member_id);
    }
}

FALLIBLE join_survey_start(struct env *env, struct loop *loop, const struct config *config,
                           join_survey_fn *on_response, void *ctx, struct join_survey **out,
                           struct errbuf *why)
{
    struct client_options options;
    struct client *client = NULL;
    join_client_options(config, &options);
    options.reply_max = RESPONSE_LEN_MAX;
    TRY(client_new(env, loop, &options, &client, why));
    struct join_survey *survey = NEW(struct join_survey);
    arena_init(&survey->arena);
    survey->log = config_log(config);
    survey->client = client;
    survey->on_response = on_response;
    survey->ctx = ctx;
    for (size_t i = 0; i < client_endpoint_count(client); i++) {
        struct survey_call *request = ARENA_NEW(&survey->arena, struct survey_call);
        request->endpoint = client_endpoint_text(client, i);
        request->call = (struct client_call){
            .path = method_path(METHOD_AUTH_STATUS),
            .deadline = UINT64_MAX,
            .remote = client_endpoint(client, slice_str(request->endpoint)),
            .done = on_survey_reply,
            .ctx = survey,
        };
        client_call_start(client, &request->call);
    }
    *out = survey;
    return ERR_OK;
}

void join_survey_free(struct join_survey **survey)
{
    if (*survey != NULL) {
        client_free(&(*survey)->client);
        arena_fini(&(*survey)->arena);
        mem_free(*survey);
        *survey = NULL;
    }
}
