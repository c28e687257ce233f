#include "programs/survey/poller.h"

#include "base/mem.h"

struct poller_endpoint *poller_find(const struct poller *poller, struct slice text)
{
    for (size_t i = 0; i < poller->endpoint_count; i++) {
        if (slice_eq_str(text, poller->endpoints[i].text)) {
            return &poller->endpoints[i];
        }
    }
    return NULL;
}

/* Adds the endpoint, unless it is known or invalid, or the table is full. */
static void add_endpoint(struct poller *poller, const char *text, bool is_given)
{
    struct arena arena;
    struct endpoint parsed;
    struct errbuf why;
    arena_init(&arena);
    if (poller->endpoint_count < CLIENT_ENDPOINTS_MAX &&
        poller_find(poller, slice_str(text)) == NULL && !endpoint_is_blank(text) &&
        endpoint_parse(&arena, text, &parsed, &why) == ERR_OK) {
        poller->endpoints[poller->endpoint_count++] =
            (struct poller_endpoint){.text = mem_strdup(text), .is_given = is_given};
    }
    arena_fini(&arena);
}

static void drop_endpoint(struct poller *poller, size_t index)
{
    struct poller_endpoint *endpoint = &poller->endpoints[index];
    mem_free(endpoint->text);
    buf_fini(&endpoint->why);
    *endpoint = poller->endpoints[--poller->endpoint_count];
}

static bool is_advertised(const Etcdserverpb__MemberListResponse *list, const char *text)
{
    for (size_t i = 0; i < list->n_members; i++) {
        for (size_t url = 0; url < list->members[i]->n_clienturls; url++) {
            if (strcmp(list->members[i]->clienturls[url], text) == 0) {
                return true;
            }
        }
    }
    return false;
}

static void poller_on_connection(void *ctx, const char *text, bool is_connected, const char *why)
{
    struct poller *poller = ctx;
    struct poller_endpoint *endpoint = poller_find(poller, slice_str(text));
    if (endpoint != NULL) {
        endpoint->is_down = !is_connected;
        endpoint->lacks_report = false; /* Another server may listen there next. */
        endpoint->member_id = 0;
        buf_reset(&endpoint->why);
        buf_append_str(&endpoint->why, why);
        loop_task_add(poller->loop, LOOP_STEP, &poller->fail_down);
    }
}

/* Fails the first poll whose endpoint is down. Returns false if there is none. */
static bool fail_first_down_poll(struct poller *poller)
{
    LIST_FOR_EACH (&poller->polls, node) {
        struct poller_poll *poll = CONTAINER_OF(node, struct poller_poll, link);
        struct poller_endpoint *endpoint = poller_find(poller, slice_str(poll->endpoint));
        if (endpoint != NULL && endpoint->is_down) {
            const char *why = buf_cstr(&endpoint->why);
            struct client_result result = {
                .status = GRPC_UNAVAILABLE, .type = STATUS_OWN_TEXT, .message = why, .error = why};
            poller_abort(poll);
            poll->done(poll->ctx, &result, NULL);
            return true;
        }
    }
    return false;
}

/* Fails all polls whose endpoint is down. A callback may abort or free other polls, so the search restarts after
 * each one. */
static void poller_fail_down(struct task *task)
{
    while (fail_first_down_poll(CONTAINER_OF(task, struct poller, fail_down))) {
    }
}

static void poller_on_response(void *ctx, const struct client_result *result, void *reply)
{
    struct poller_poll *poll = ctx;
    poll->rpc = NULL;
    list_del(&poll->link);
    poll->done(poll->ctx, result, reply);
}

void poller_init(struct poller *poller, struct loop *loop, struct client_options *options)
{
    *poller = (struct poller){.loop = loop};
    poller->endpoints = mem_array(CLIENT_ENDPOINTS_MAX, sizeof(*poller->endpoints));
    list_init(&poller->polls);
    task_init(&poller->fail_down, poller_fail_down);
    for (size_t i = 0; i < options->endpoint_count; i++) {
        add_endpoint(poller, options->endpoints[i], true);
    }
    options->is_inspector = true;
    options->observer = NULL; /* The polls report what fails. */
    options->on_connection = poller_on_connection;
    options->connection_ctx = poller;
}

void poller_fini(struct poller *poller)
{
    loop_task_remove(&poller->fail_down);
    while (poller->endpoint_count > 0) {
        drop_endpoint(poller, poller->endpoint_count - 1);
    }
    mem_free(poller->endpoints);
}

FALLIBLE poller_learn(struct poller *poller, const Etcdserverpb__MemberListResponse *list,
                      bool may_drop, struct errbuf *why)
{
    size_t old_count = poller->endpoint_count;
    for (size_t i = old_count; may_drop && i-- > 0;) {
        if (!poller->endpoints[i].is_given && !is_advertised(list, poller->endpoints[i].text)) {
            drop_endpoint(poller, i);
        }
    }
    size_t kept_count = poller->endpoint_count;
    for (size_t i = 0; i < list->n_members; i++) {
        for (size_t url = 0; url < list->members[i]->n_clienturls; url++) {
            add_endpoint(poller, list->members[i]->clienturls[url], false);
        }
    }
    if (kept_count == old_count && poller->endpoint_count == kept_count) {
        return ERR_OK;
    }
    const char **texts = (const char **)mem_array(poller->endpoint_count + 1, sizeof(*texts));
    for (size_t i = 0; i < poller->endpoint_count; i++) {
        texts[i] = poller->endpoints[i].text;
    }
    enum err err = client_set_endpoints(poller->client, texts, poller->endpoint_count, why);
    mem_free((void *)texts);
    return err;
}

void poller_start(struct poller *poller, struct poller_poll *poll, enum method_id method,
                  const void *request, mono_ns deadline)
{
    struct buf encoded = {0};
    ASSERT(poll->rpc == NULL);
    if (request != NULL) {
        pb_encode(request, &encoded);
    }
    const struct remote *remote = client_endpoint(poller->client, slice_str(poll->endpoint));
    poll->rpc = client_rpc_start_encoded(poller->client, remote, method, &encoded, deadline,
                                         poller_on_response, poll);
    if (poll->needs_leader) {
        client_rpc_require_leader(poll->rpc);
    }
    list_init(&poll->link);
    list_add_tail(&poller->polls, &poll->link);
    loop_task_add(poller->loop, LOOP_STEP, &poller->fail_down);
}

void poller_abort(struct poller_poll *poll)
{
    if (poll->rpc != NULL) {
        client_rpc_abort(&poll->rpc);
        list_del(&poll->link);
    }
}
