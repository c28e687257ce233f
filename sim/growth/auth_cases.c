/* Growth cases in the number of users, roles, permissions and tokens. */
#include "growth.h"

#include "rpc.pb-c.h"

static void add_users(struct growth *g)
{
    growth_call_each(g, g->n, "UserAdd name=u%06u options{ no_password=1 }");
}

static void manage_users(struct growth *g)
{
    growth_enable_auth(g);
    growth_connect(g, 0, "root");
    add_users(g);
    growth_call_each(g, g->n, "UserGrantRole user=u%06u role=app");
    growth_call_each(g, g->n, "UserGet name=u%06u");
    growth_call_each(g, g->n, "UserRevokeRole name=u%06u role=app");
    growth_call_each(g, g->n, "UserDelete name=u%06u");
    growth_call(g, "AuthStatus");
    growth_call(g, "AuthDisable");
}
GROWTH_CASE(users_one_by_one, .run = manage_users, .n = 200)

static void add_users_with_role(struct growth *g)
{
    add_users(g);
    growth_call(g, "RoleAdd name=r");
    growth_call_each(g, g->n, "UserGrantRole user=u%06u role=r");
    growth_call_each(g, g->n, "RoleAdd name=r%06u");
}

static void list_users_and_roles(struct growth *g)
{
    growth_call_each(g, 20, "RoleList");
    growth_call_each(g, 20, "UserList");
    const Etcdserverpb__AuthUserListResponse *reply =
        growth_reply(g, &etcdserverpb__auth_user_list_response__descriptor);
    assert_int_equal(reply->n_users, g->n);
    growth_call(g, "RoleDelete role=r");
    for (unsigned i = 0; i < g->n; i++) {
        const struct auth *auth = cluster_server(&g->cluster, 0)->machine->auth;
        char name[16];
        snprintf(name, sizeof(name), "u%06u", i);
        assert_int_equal(auth_user(auth, slice_str(name))->n_roles, 0);
    }
    growth_stop(g, 0);
    growth_boot(g, 0);
}
GROWTH_CASE(all_users_and_a_restart, .prepare = add_users_with_role, .run = list_users_and_roles,
            .n = 500)

/* The user "app" gets N permissions in N / 10 roles, and a lease with a key under each. */
static void grant_permissions(struct growth *g)
{
    growth_call_each(g, g->n / 10, "RoleAdd name=r%u");
    for (unsigned i = 0; i < g->n; i++) {
        growth_start(g, "RoleGrantPermission name=r%u perm{ permType=2 key=p/%u/ range_end=p/%u0 }",
                     i / 10, i, i);
        growth_wait(g, 50);
    }
    growth_call(g, "LeaseGrant TTL=3600 ID=1");
    growth_txn_each(g, g->n, "request_put{ key=p/%u/a lease=1 }");
    growth_enable_auth(g);
    growth_connect(g, 0, "root");
    growth_call_each(g, g->n / 10, "UserGrantRole user=app role=r%u");
    growth_connect(g, 0, "app");
    growth_call(g, "Range key=p/0/a");
}

static void use_permissions(struct growth *g)
{
    growth_txn_each(g, 500, "request_put{ key=p/%u/b }");
    growth_call_each(g, 200, "Range key=p/%1$u/ range_end=p/%1$u0");
}
GROWTH_CASE(requests_of_a_user_with_many_permissions, .prepare = grant_permissions,
            .run = use_permissions, .n = 500, .is_logarithmic = true)

static void use_scattered_lease(struct growth *g)
{
    growth_txn_each(g, 100, "request_put{ key=p/%u/b lease=1 }");
    growth_call_each(g, 50, "Put key=p/%u/b lease=1");
}
GROWTH_CASE(lease_under_many_permissions, .prepare = grant_permissions, .run = use_scattered_lease,
            .n = 300, .turn_steps_per_item = 40)

/* Requests of bounded cost do not wait for the costly renewals that came before them. */
static void renew_scattered_lease(struct growth *g)
{
    enum { RENEWALS = 200 };
    growth_call(g, "LeaseGrant TTL=3600 ID=2");
    growth_txn_each(g, 100, "request_put{ key=p/0/%u lease=2 }");
    struct growth_stream *costly = growth_open(g, METHOD_LEASE_KEEP_ALIVE);
    struct growth_stream *ordinary = growth_open(g, METHOD_LEASE_KEEP_ALIVE);
    for (unsigned i = 0; i < RENEWALS; i++) {
        growth_send(g, costly, "ID=1");
    }
    growth_wait_count(g, &costly->messages, 1);
    growth_send(g, ordinary, "ID=2");
    growth_call(g, "Range key=p/0/a serializable=1");
    growth_wait_count(g, &ordinary->messages, 1);
    assert_true(g->n < 1000 || costly->messages < RENEWALS / 2);
    growth_wait_count(g, &costly->messages, RENEWALS);
}
GROWTH_CASE(renewals_under_many_permissions, .prepare = grant_permissions,
            .run = renew_scattered_lease, .n = 200, .turn_steps_per_item = 40)

static void fill_role(struct growth *g)
{
    growth_call(g, "RoleAdd name=r");
    growth_call_each(g, g->n, "RoleGrantPermission name=r perm{ key=p/%u }");
}

static void change_role(struct growth *g)
{
    growth_call_each(g, 50, "RoleGrantPermission name=r perm{ key=q/%u }");
    growth_call_each(g, 50, "RoleGet role=r");
    growth_call_each(g, 50, "RoleRevokePermission role=r key=q/%u");
}
GROWTH_CASE(permissions_of_one_role, .prepare = fill_role, .run = change_role, .n = 100)

static void log_in_often(struct growth *g)
{
    growth_enable_auth(g);
    growth_connect(g, 0, "root");
    growth_call_each(g, g->n, "Authenticate name=app password=p");
    growth_call(g, "UserChangePassword name=app password=q");
}
GROWTH_CASE(tokens, .run = log_in_often, .n = 20)
