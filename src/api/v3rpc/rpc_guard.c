/* Ends long-lived calls whose user is deleted or loses the permission. Such a call registers a guard (struct
 * rpc_guard) with the permissions that it needs. A guard that fails moves from the list `valid` to `revoked`.
 *
 * The server reports each change of users and roles right after it is applied, and every guard is
 * evaluated then. So a permission that is revoked and granted again, or a user who is deleted and
 * created again, within one batch of entries is noticed too. Calls cannot be finished in the middle of
 * applying, so that is left to a task. */
#include "api/v3rpc/rpc_priv.h"

/* Returns STATUS_OK if the call's user still has the permissions, and otherwise the error for the call. */
static enum status check_permissions(const struct rpc_guard *guard)
{
    const struct server *server = guard->api->server;
    const struct rpc_need *need = &guard->need;
    if (!server_auth_is_enabled(server)) {
        /* Authentication is off. With --client-cert-optional, a call that has a user may come from a client without
         * a certificate, which is no longer allowed. End the call; a client with a certificate can repeat it. */
        bool may_be_anonymous =
            guard->api->config->client_tls.client_cert_optional && guard->who->user.len > 0;
        return may_be_anonymous ? STATUS_REAUTHENTICATE : STATUS_OK;
    }
    if (guard->who->user.len == 0) {
        return STATUS_USER_EMPTY;
    }
    if (!server_has_user(server, guard->who->user)) {
        return STATUS_PERMISSION_DENIED;
    }
    enum status status = need->is_admin ? server_permits_admin(server, guard->who) : STATUS_OK;
    if (status == STATUS_OK && need->read_key.len > 0) {
        status =
            server_still_permits(server, guard->who, AUTH_READ, need->read_key, need->read_end);
    }
    if (status == STATUS_OK && need->write_key.len > 0) {
        status = server_still_permits(server, guard->who, AUTH_WRITE, need->write_key, SLICE_EMPTY);
    }
    return status;
}

/* Revokes the guard if it no longer holds. `has_gap` means that this member has skipped changes of users, so the
 * same name may now be another user, and the client must authenticate again. */
static void recheck(struct rpc_guard *guard, bool has_gap)
{
    struct api *api = guard->api;
    guard->status = check_permissions(guard);
    if (guard->status == STATUS_OK && has_gap && server_auth_is_enabled(api->server)) {
        guard->status = STATUS_REAUTHENTICATE;
    }
    if (guard->status != STATUS_OK) {
        list_del(&guard->link);
        list_add_tail(&api->guards.revoked, &guard->link);
        loop_task_add(api->options.loop, LOOP_STEP, &api->guards.notify);
    }
}

static void guards_on_auth_change(void *ctx, bool has_gap)
{
    struct api *api = ctx;
    LIST_FOR_EACH (&api->guards.valid, link) {
        recheck(CONTAINER_OF(link, struct rpc_guard, link), has_gap);
    }
}

static void guards_notify(struct task *task)
{
    struct api *api = CONTAINER_OF(task, struct api, guards.notify);
    for (struct list *link = list_pop(&api->guards.revoked); link != NULL;
         link = list_pop(&api->guards.revoked)) {
        struct rpc_guard *guard = CONTAINER_OF(link, struct rpc_guard, link);
        if (guard->revoked != NULL) {
            guard->revoked(guard);
        }
    }
}

void rpc_guards_init(struct api *api)
{
    list_init(&api->guards.valid);
    list_init(&api->guards.revoked);
    task_init(&api->guards.notify, guards_notify);
    server_on_auth_change(api->server, guards_on_auth_change, api);
}

void rpc_guards_fini(struct api *api)
{
    ASSERT(list_empty(&api->guards.valid));
    ASSERT(list_empty(&api->guards.revoked));
    loop_task_remove(&api->guards.notify);
}

void rpc__guard_begin(struct api *api, struct rpc_guard *guard, const struct identity *who,
                      const struct rpc_need *need, rpc_revoked_fn *revoked)
{
    ASSERT(!rpc__guard_has_begun(guard));
    *guard = (struct rpc_guard){.api = api, .who = who, .need = *need, .revoked = revoked};
    list_init(&guard->link);
    list_add_tail(&api->guards.valid, &guard->link);
    recheck(guard, false);
}

void rpc__guard_end(struct rpc_guard *guard)
{
    if (rpc__guard_has_begun(guard)) {
        list_del(&guard->link);
    }
}
