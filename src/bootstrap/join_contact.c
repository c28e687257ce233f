/* After the login, each endpoint gets up to three concurrent calls. Most endpoints implement only some of them:
 *
 *   list     MemberList, which any running member serves
 *   report   etcd.c's Report, with the member's --join settings and its connections to peers
 *   poll     the Poll of bootstrap.h, which only a host without data serves
 *
 * The last two identify the cluster, and are omitted once its ID is known. done() is called when every reachable
 * endpoint has responded, or STRAGGLER_NS after the first list, or at the first list of a known cluster. */
#include "bootstrap/join_contact.h"

#include "base/mem.h"
#include "bootstrap/bootstrap.h"
#include "codec/proto/status.h"
#include "net/client/grpc_client.h"
#include "storage/password_file.h"

#define RESPONSE_TIMEOUT_NS (10 * NS_PER_SEC)
/* Once one endpoint has sent a list, the others get this long. One that takes longer counts as silent, which
 * can only delay a join. */
#define STRAGGLER_NS (2 * NS_PER_SEC)

struct endpoint_calls {
    struct join_contact *contact;
    struct join_endpoint *endpoint;
    struct client_call list;
    struct client_call report;
    struct client_call poll;
    unsigned pending;
    bool is_down;             /* Connecting has failed, so the pending calls are not waited for. */
    struct member empty_host; /* from the response to `poll` */
};

struct join_contact {
    struct loop *loop;
    const struct log *log;
    struct arena arena;
    struct client *client;
    uint64_t cluster_id; /* 0: not known yet */
    struct endpoint_calls *calls;
    struct join_findings findings;
    bool is_collecting;                 /* from the login until done() */
    struct timer timer;                 /* It ends the wait for responses. */
    const struct remote *list_endpoint; /* the sender of findings.list */
    join_contact_fn *done;
    void *ctx;
    struct client_call change; /* for join_contact_change() */
    enum method_id change_method;
    client_rpc_fn *change_done;
};

/* Records why there is no member list. A later error replaces an earlier one only if that was a timeout or
 * UNAVAILABLE, because a rejection explains more. */
static void record_failure(struct join_contact *contact, uint32_t status, const char *error)
{
    struct client_result *failure = &contact->findings.failure;
    LOG_DEBUG(contact->log, "an endpoint of --join has sent no member list", log_error(error));
    if (failure->status == GRPC_OK || failure->status == GRPC_UNAVAILABLE ||
        failure->status == GRPC_DEADLINE_EXCEEDED) {
        failure->status = status;
        failure->message = failure->error = arena_printf(&contact->arena, "%s", error);
    }
}

static void schedule_done_if_complete(struct join_contact *contact)
{
    bool has_known_cluster = contact->cluster_id != 0 && contact->findings.list != NULL;
    for (size_t i = 0; i < contact->findings.count && !has_known_cluster; i++) {
        if (contact->calls[i].pending > 0 && !contact->calls[i].is_down) {
            return;
        }
    }
    timer_start(contact->loop, &contact->timer, loop_now(contact->loop));
}

/* Decodes a response into the arena. Returns NULL if the call has failed, or the response is invalid. */
static void *decode_response(struct join_contact *contact, const ProtobufCMessageDescriptor *type,
                             const struct client_result *result, struct slice reply)
{
    void *message = NULL;
    struct slice reply_copy =
        slice_of(arena_dup(&contact->arena, reply.data, reply.len), reply.len);
    return result->status == GRPC_OK &&
                   pb_decode(&contact->arena, type, reply_copy, &message, NULL) == ERR_OK
               ? message
               : NULL;
}

static void record_ids(struct join_endpoint *endpoint, const Etcdserverpb__ResponseHeader *header)
{
    if (header != NULL && header->cluster_id != 0) {
        endpoint->cluster_id = header->cluster_id;
        endpoint->member_id = header->member_id;
    }
}

static void on_member_list(struct endpoint_calls *calls, const struct client_result *result,
                           struct slice reply)
{
    struct join_contact *contact = calls->contact;
    Etcdserverpb__MemberListResponse *list =
        decode_response(contact, &etcdserverpb__member_list_response__descriptor, result, reply);
    if (list == NULL) {
        record_failure(contact, result->status == GRPC_OK ? GRPC_INTERNAL : result->status,
                       result->status == GRPC_OK ? "the member list is invalid" : result->error);
        return;
    }
    if (list->header == NULL) {
        list->header = pb_new(&contact->arena, &etcdserverpb__response_header__descriptor);
    }
    record_ids(calls->endpoint, list->header);
    if (contact->cluster_id != 0 && contact->cluster_id != list->header->cluster_id) {
        record_failure(contact, GRPC_UNAVAILABLE,
                       "an endpoint of --join now serves another cluster");
    } else if (contact->findings.list == NULL || contact->findings.list->header->cluster_id == 0) {
        /* Keep the first list, unless it had no cluster ID, as from a gRPC proxy. */
        contact->findings.list = list;
        contact->list_endpoint = calls->list.remote;
        timer_start(contact->loop, &contact->timer, loop_now(contact->loop) + STRAGGLER_NS);
    }
}

/* Handles the response to any of the three calls. A failed report or poll only means another kind of server. */
static void contact_on_response(struct client_call *call, const struct client_result *result,
                                struct slice reply)
{
    struct endpoint_calls *calls = call->ctx;
    struct join_contact *contact = calls->contact;
    struct errbuf why;
    if (!contact->is_collecting) {
        return;
    }
    if (call == &calls->list) {
        on_member_list(calls, result, reply);
    } else if (call == &calls->report) {
        const Etcdcpb__ReportResponse *report =
            decode_response(contact, &etcdcpb__report_response__descriptor, result, reply);
        if (report != NULL && report->status != NULL) {
            calls->endpoint->report = report;
            record_ids(calls->endpoint, report->status->header);
        }
    } else {
        const Etcdcpb__PollResponse *poll =
            decode_response(contact, &etcdcpb__poll_response__descriptor, result, reply);
        if (poll != NULL &&
            member_decode_row(pb_bytes(poll->member), &calls->empty_host, &why) == ERR_OK) {
            calls->endpoint->empty_host = &calls->empty_host;
        }
    }
    calls->pending--;
    schedule_done_if_complete(contact);
}

/* Stops waiting for an endpoint as soon as connecting fails, instead of at the deadline of its calls. */
static void contact_on_connection(void *ctx, const char *endpoint, bool is_connected,
                                  const char *why)
{
    struct join_contact *contact = ctx;
    for (size_t i = 0; i < contact->findings.count; i++) {
        if (strcmp(contact->calls[i].endpoint->text, endpoint) == 0) {
            contact->calls[i].is_down = !is_connected;
        }
    }
    if (contact->is_collecting && !is_connected) {
        record_failure(contact, GRPC_UNAVAILABLE, why);
        schedule_done_if_complete(contact);
    }
}

static void start_call(struct endpoint_calls *calls, struct client_call *call, const char *path,
                       struct slice request)
{
    struct join_contact *contact = calls->contact;
    *call = (struct client_call){
        .path = path,
        .request = request,
        .deadline = loop_now(contact->loop) + RESPONSE_TIMEOUT_NS,
        .remote = client_endpoint(contact->client, slice_str(calls->endpoint->text)),
        .done = contact_on_response,
        .ctx = calls,
    };
    calls->pending++;
    client_call_start(contact->client, call);
}

static void contact_on_login(struct client *, const struct client_result *result, void *ctx)
{
    struct join_contact *contact = ctx;
    Etcdserverpb__MemberListRequest list = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    Etcdcpb__ReportRequest report = ETCDCPB__REPORT_REQUEST__INIT;
    if (result->status != GRPC_OK) {
        record_failure(contact, result->status, result->error);
        schedule_done_if_complete(contact);
        return;
    }
    list.linearizable = true;
    contact->findings.failed_step = "list its members";
    contact->is_collecting = true;
    for (size_t i = 0; i < contact->findings.count; i++) {
        struct endpoint_calls *calls = &contact->calls[i];
        start_call(calls, &calls->list, method_path(METHOD_MEMBER_LIST),
                   pb_encode_arena(&list, &contact->arena));
        if (contact->cluster_id == 0) {
            start_call(calls, &calls->report, method_path(METHOD_REPORT),
                       pb_encode_arena(&report, &contact->arena));
            start_call(calls, &calls->poll, BOOTSTRAP_POLL_PATH, SLICE_EMPTY);
        }
    }
    schedule_done_if_complete(contact);
}

static void contact_on_timer(struct timer *timer)
{
    struct join_contact *contact = CONTAINER_OF(timer, struct join_contact, timer);
    contact->is_collecting = false;
    if (contact->findings.failure.status == GRPC_OK) {
        record_failure(contact, GRPC_UNAVAILABLE, client_connection_error(contact->client));
    }
    contact->done(contact->ctx, &contact->findings);
}

FALLIBLE join_contact_start(struct env *env, struct loop *loop,
                            const struct client_options *options, uint64_t cluster_id,
                            join_contact_fn *done, void *ctx, struct join_contact **out,
                            struct errbuf *why)
{
    struct join_contact *contact = NEW(struct join_contact);
    struct client_options client_options = *options;
    *contact = (struct join_contact){
        .loop = loop, .log = options->log, .cluster_id = cluster_id, .done = done, .ctx = ctx};
    arena_init(&contact->arena);
    timer_init(&contact->timer, contact_on_timer);
    client_options.log = NULL; /* The client would warn of every rejected call. */
    client_options.dial_timeout_ns = RESPONSE_TIMEOUT_NS;
    client_options.on_connection = contact_on_connection;
    client_options.connection_ctx = contact;
    enum err err = client_new(env, loop, &client_options, &contact->client, why);
    if (err != ERR_OK) {
        join_contact_free(&contact);
        return err;
    }
    size_t count = client_endpoint_count(contact->client);
    struct join_endpoint *endpoints = arena_zalloc(&contact->arena, count * sizeof(*endpoints));
    contact->calls = arena_zalloc(&contact->arena, count * sizeof(*contact->calls));
    for (size_t i = 0; i < count; i++) {
        endpoints[i].text = client_endpoint_text(contact->client, i);
        contact->calls[i].contact = contact;
        contact->calls[i].endpoint = &endpoints[i];
    }
    contact->findings = (struct join_findings){
        .endpoints = endpoints, .count = count, .failed_step = "authenticate this member"};
    client_login(contact->client, contact_on_login, contact);
    *out = contact;
    return ERR_OK;
}

static void contact_on_changed(struct client_call *call, const struct client_result *result,
                               struct slice reply)
{
    static const struct client_result invalid = {.status = GRPC_INTERNAL,
                                                 .message = "the response is invalid",
                                                 .error = "the response is invalid"};
    struct join_contact *contact = call->ctx;
    void *message =
        decode_response(contact, method_get(contact->change_method)->spec.response, result, reply);
    contact->change_done(contact->ctx,
                         result->status == GRPC_OK && message == NULL ? &invalid : result, message);
}

void join_contact_change(struct join_contact *contact, enum method_id method, const void *request,
                         client_rpc_fn *done)
{
    ASSERT(contact->list_endpoint != NULL);
    ASSERT(contact->change_done == NULL);
    struct grpc_metadata *automatic_flag = ARENA_NEW(&contact->arena, struct grpc_metadata);
    *automatic_flag =
        (struct grpc_metadata){.name = SLICE(METHOD_AUTOMATIC_METADATA), .value = SLICE("true")};
    contact->change_method = method;
    contact->change_done = done;
    contact->change = (struct client_call){
        .path = method_path(method),
        .request = pb_encode_arena(request, &contact->arena),
        .deadline = loop_now(contact->loop) + RESPONSE_TIMEOUT_NS,
        .remote = contact->list_endpoint,
        .metadata = automatic_flag,
        .metadata_count = method == METHOD_MEMBER_REMOVE, /* Only a removal has the flag. */
        .done = contact_on_changed,
        .ctx = contact,
    };
    client_call_start(contact->client, &contact->change);
}

void join_contact_free(struct join_contact **contact_ptr)
{
    struct join_contact *contact = *contact_ptr;
    if (contact == NULL) {
        return;
    }
    timer_stop(contact->loop, &contact->timer);
    client_free(&contact->client);
    for (size_t i = 0; i < contact->findings.count; i++) {
        member_fini(&contact->calls[i].empty_host);
    }
    arena_fini(&contact->arena);
    mem_free(contact);
    *contact_ptr = NULL;
}

/* An unknown user, such as the name in a client certificate, is recognized by the message. Its status code is the
 * same as that of "too many learners", which is transient. */
bool join_is_permanent_error(const struct client_result *result)
{
    return result->status == GRPC_INVALID_ARGUMENT || result->status == GRPC_PERMISSION_DENIED ||
           result->status == GRPC_UNAUTHENTICATED || result->status == GRPC_UNIMPLEMENTED ||
           status_is(result->error, STATUS_USER_NOT_FOUND);
}

FALLIBLE join_read_password(const struct config *config, struct disk *disk, struct arena *arena,
                            const char **out, struct errbuf *why)
{
    struct log log = config_log(config);
    enum err err = password_file_read(disk, &log, config->join_password_file, arena, out, why);
    return err == ERR_OK ? ERR_OK : err_wrap(why, err, "cannot use --join-password-file");
}

/* Returns true if --initial-root-password-file is a non-empty file. A pipe, whose size is 0, does not count: it can
 * be read only once, and creating the root user needs that read. */
static bool has_root_password_file(const struct config *config, struct disk *disk)
{
    const char *path = config->initial_root_password_file;
    struct file_info info = {0};
    return path[0] != 0 && disk_stat(disk, path, &info, NULL) == ERR_OK && info.size > 0;
}

FALLIBLE join_set_credentials(const struct config *config, struct disk *disk, struct arena *arena,
                              const char **file_password, struct client_options *options,
                              struct errbuf *why)
{
    const char *user = config->join_user;
    const char *colon = strchr(user, ':');
    if (*file_password == NULL && config->join_password_file[0] != 0) {
        TRY(join_read_password(config, disk, arena, file_password, why));
    } else if (*file_password == NULL && user[0] == 0 && has_root_password_file(config, disk)) {
        struct log log = config_log(config);
        enum err err = password_file_read(disk, &log, config->initial_root_password_file, arena,
                                          file_password, why);
        TRY(err == ERR_OK ? ERR_OK : err_wrap(why, err, "cannot use --initial-root-password-file"));
    }
    options->username = user[0] == 0 && *file_password != NULL ? "root" : user;
    options->password = *file_password != NULL ? *file_password : config->join_password;
    if (colon != NULL && options->password[0] == 0) {
        options->username = arena_strndup(arena, user, (size_t)(colon - user));
        options->password = colon + 1;
    }
    return ERR_OK;
}
