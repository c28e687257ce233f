/* A session is ready after its first renewal. The grant alone does not tell how much time the lease has left: its
 * response may have been delayed. */
#include "client/lock/session.h"

#include "base/mem.h"
#include "client/lock/contender_priv.h"

static void grant(struct client_session *session);

static bool session_eq(const struct map_node *node, const void *lease)
{
    return CONTAINER_OF_CONST(node, struct client_session, node)->lease == *(const int64_t *)lease;
}

struct client_session *client__session_find(const struct client *client, int64_t lease)
{
    struct map_node *node = map_find(&client->sessions, client__id_hash(lease), session_eq, &lease);
    return node == NULL ? NULL : CONTAINER_OF(node, struct client_session, node);
}

void client__session_lose(struct client_session *session, const char *error)
{
    ASSERT(session->keep != NULL);
    client_keep_free(&session->keep);
    lock_keys_detach(session);
    if (session->options.lost != NULL) {
        session->options.lost(session, error, session->options.ctx);
    }
}

static void on_renewal(struct client_session *session)
{
    const struct client_session_options *options = &session->options;
    if (options->renewed != NULL) {
        options->renewed(session, options->ctx);
    }
    if (!session->is_ready) {
        session->is_ready = true;
        map_insert(&options->client->sessions, &session->node, client__id_hash(session->lease));
        options->ready(session, "", options->ctx);
    } else {
        lock_keys_verify(session, client_keep_was_interrupted(session->keep));
    }
}

static void on_keep(struct client_keep *, int64_t ttl_s, const char *error, void *ctx)
{
    struct client_session *session = ctx;
    if (ttl_s > 0) {
        on_renewal(session);
    } else if (session->is_ready) {
        client__session_lose(session, error);
    } else if (session->options.lease == 0 && strcmp(error, CLIENT_LEASE_NOT_FOUND) == 0) {
        client_keep_free(&session->keep); /* An outage has outlasted the new lease. */
        grant(session);
    } else {
        session->options.ready(session, error, session->options.ctx);
    }
}

static void keep_alive(struct client_session *session, int64_t lease, int64_t ttl_s)
{
    session->lease = lease;
    session->keep = client_keep_start(session->options.keeper, lease, ttl_s, on_keep, session);
}

static void granted(void *ctx, const struct client_result *result, void *reply)
{
    struct client_session *session = ctx;
    const Etcdserverpb__LeaseGrantResponse *response = reply;
    session->grant = NULL;
    if (response == NULL) {
        session->options.ready(session, result->error, session->options.ctx);
    } else {
        keep_alive(session, response->id, response->ttl);
    }
}

static void grant(struct client_session *session)
{
    const struct client_session_options *options = &session->options;
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.ttl = options->ttl_s == 0 ? CLIENT_SESSION_TTL_S : options->ttl_s;
    session->grant = client_rpc_start(options->client, METHOD_LEASE_GRANT, &request, UINT64_MAX,
                                      granted, session);
    client_rpc_persist(session->grant, false);
}

struct client_session *client_session_open(const struct client_session_options *options)
{
    struct client_session *session = NEW(struct client_session);
    session->options = *options;
    list_init(&session->lock_keys);
    list_init(&session->idle_keys);
    if (options->lease != 0) {
        keep_alive(session, options->lease, 0);
    } else {
        grant(session);
    }
    return session;
}

/* The lease has no keys, so it does no harm if this fails. */
static void revoke_unused(struct client *client, int64_t lease)
{
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = lease;
    (void)client_rpc_start(client, METHOD_LEASE_REVOKE, &request, UINT64_MAX, NULL, NULL);
}

/* A lease whose session was given up before the server answered. */
static void granted_too_late(void *ctx, const struct client_result *, void *reply)
{
    const Etcdserverpb__LeaseGrantResponse *response = reply;
    if (response != NULL) {
        revoke_unused(ctx, response->id);
    }
}

void client_session_free(struct client_session **out)
{
    struct client_session *session = *out;
    if (session == NULL) {
        return;
    }
    if (session->grant != NULL && !client_rpc_cancel_unsent(&session->grant)) {
        client_rpc_hand_over(&session->grant, granted_too_late, session->options.client);
    }
    if (session->keep != NULL && !session->is_ready && session->options.lease == 0) {
        revoke_unused(session->options.client, session->lease);
    }
    if (session->is_ready) {
        map_remove(&session->options.client->sessions, &session->node);
    }
    lock_keys_detach(session);
    client_keep_free(&session->keep);
    mem_free(session);
    *out = NULL;
}

mono_ns client_session_sure_until(const struct client_session *session)
{
    return session->keep == NULL ? 0 : client_keep_sure_until(session->keep);
}

int64_t client_session_lease(const struct client_session *session)
{
    return session->is_ready ? session->lease : 0;
}
