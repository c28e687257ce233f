/* Users whose permissions change. An operator creates the user ann with a role, and then repeatedly grants and revokes
 * that role's permission on a key. On each client host, a worker puts and gets the keys as ann. If a permission did not
 * change between a request and its response, the request must be permitted or denied accordingly. A serializable read
 * may see an older state.
 *
 * All other workers run as root. */
#include "clients_priv.h"

#include "codec/proto/pb.h"

#include <stdio.h>

#define ROLE "r"
#define USER "ann"

/* ---- the operator ---------------------------------------------------------------------------- */

struct rights_operator {
    struct clients *clients;
    struct sim_rng rng;
    struct timer timer;
    struct arena arena; /* of the request under way */
    size_t step;        /* of the setting up */
    struct right *right;
    bool is_giving;
};

static void operate_later(struct rights_operator *self, uint64_t ns)
{
    struct loop *loop = self->clients->loop;
    timer_start(loop, &self->timer, loop_now(loop) + sim_rng_below(&self->rng, ns));
}

static void send(struct rights_operator *self, enum method_id method, const void *request,
                 client_rpc_fn *done)
{
    client_rpc_start(self->clients->client, method, request,
                     loop_now(self->clients->loop) + 4 * NS_PER_SEC, done, self);
}

static void on_changed(void *ctx, const struct client_result *result, void *)
{
    struct rights_operator *self = ctx;
    struct right *right = self->right;
    world_note(self->clients->world, result->status);
    SAY(self->clients->world, "oper", "right %s: %s", self->is_giving ? "given" : "taken",
        result->status == GRPC_OK ? "done" : result->error);
    right->changes++;
    if (result->status == GRPC_OK) {
        right->is_given = self->is_giving;
    } else {
        right->is_unclear = true;
    }
    operate_later(self, NS_PER_SEC);
}

static void *message(struct rights_operator *self, const ProtobufCMessageDescriptor *type)
{
    return pb_new(&self->arena, type);
}

static char *text_of(struct rights_operator *self, const char *text)
{
    return arena_strndup(&self->arena, text, strlen(text));
}

static void change_right(struct rights_operator *self)
{
    struct world *world = self->clients->world;
    char text[8];
    size_t number = sim_rng_below(&self->rng, RIGHTS_MAX);
    size_t len = (size_t)snprintf(text, sizeof(text), "u%zu", number);
    ProtobufCBinaryData key = pb_binary(slice_of(text, len));
    self->right = &world->rights[number];
    self->is_giving = !self->right->is_given;
    self->right->changes++;
    SAY(world, "oper", "%s the right to %s", self->is_giving ? "give" : "take", text);
    if (self->is_giving) {
        Etcdserverpb__AuthRoleGrantPermissionRequest *request =
            message(self, &etcdserverpb__auth_role_grant_permission_request__descriptor);
        request->perm = message(self, &authpb__permission__descriptor);
        request->perm->permtype = AUTHPB__PERMISSION__TYPE__READWRITE;
        request->perm->key = key;
        request->name = text_of(self, ROLE);
        send(self, METHOD_ROLE_GRANT, request, on_changed);
    } else {
        Etcdserverpb__AuthRoleRevokePermissionRequest *request =
            message(self, &etcdserverpb__auth_role_revoke_permission_request__descriptor);
        request->role = text_of(self, ROLE);
        request->key = key;
        send(self, METHOD_ROLE_REVOKE, request, on_changed);
    }
}

static void on_set_up(void *ctx, const struct client_result *result, void *)
{
    struct rights_operator *self = ctx;
    SAY(self->clients->world, "oper", "step %zu for users: %s", self->step, result->error);
    /* What an earlier try has made exists already. */
    if (result->status == GRPC_OK || result->status == GRPC_FAILED_PRECONDITION) {
        self->step++;
    }
    operate_later(self, 20 * NS_PER_MS);
}

static void add_user(struct rights_operator *self, const char *name)
{
    Etcdserverpb__AuthUserAddRequest *request =
        message(self, &etcdserverpb__auth_user_add_request__descriptor);
    request->name = text_of(self, name);
    request->password = text_of(self, USERS_PASSWORD);
    send(self, METHOD_USER_ADD, request, on_set_up);
}

static void give_role(struct rights_operator *self, const char *user, const char *role)
{
    Etcdserverpb__AuthUserGrantRoleRequest *request =
        message(self, &etcdserverpb__auth_user_grant_role_request__descriptor);
    request->user = text_of(self, user);
    request->role = text_of(self, role);
    send(self, METHOD_USER_GRANT, request, on_set_up);
}

/* False: all of it is done. */
static bool set_up(struct rights_operator *self)
{
    Etcdserverpb__AuthRoleAddRequest *add_role =
        message(self, &etcdserverpb__auth_role_add_request__descriptor);
    add_role->name = text_of(self, ROLE);
    switch (self->step) {
    case 0:
        add_user(self, "root");
        return true;
    case 1:
        give_role(self, "root", "root");
        return true;
    case 2:
        add_user(self, USER);
        return true;
    case 3:
        send(self, METHOD_ROLE_ADD, add_role, on_set_up);
        return true;
    case 4:
        give_role(self, USER, ROLE);
        return true;
    case 5:
        send(self, METHOD_AUTH_ENABLE,
             message(self, &etcdserverpb__auth_enable_request__descriptor), on_set_up);
        return true;
    default:
        return false;
    }
}

static void operate(struct timer *timer)
{
    struct rights_operator *self = CONTAINER_OF(timer, struct rights_operator, timer);
    struct world *world = self->clients->world;
    arena_reset(&self->arena);
    if (set_up(self)) {
        return;
    }
    world->users_are_ready = true;
    if (world->phase != PHASE_REST) {
        change_right(self);
    }
}

void rights_operator_start(struct clients *clients)
{
    struct rights_operator *self = NEW(struct rights_operator);
    self->clients = clients;
    arena_init(&self->arena);
    for (size_t i = 0; i < RIGHTS_MAX; i++) {
        struct right *right = &clients->world->rights[i];
        if (right->changes % 2 != 0) { /* the program was killed meanwhile */
            right->changes++;
            right->is_unclear = true;
        }
    }
    self->rng = clients_derive_rng(clients, "rights");
    timer_init(&self->timer, operate);
    operate_later(self, 20 * NS_PER_MS);
}

/* ---- the user -------------------------------------------------------------------------------- */

struct user {
    struct clients *clients;
    struct client *client;
    struct sim_rng rng;
    struct timer timer;
    char name[16];
    struct right *right; /* to the key of the request under way */
    unsigned changes;    /* of it, when the request began */
    bool is_serializable;
    char value[24]; /* "": it reads */
};

static void next_later(struct user *self)
{
    struct loop *loop = self->clients->loop;
    const struct world *world = self->clients->world;
    uint64_t pause = sim_rng_below(&self->rng, world->options.think_ns + 1);
    if (world->phase != PHASE_REST) {
        timer_start(loop, &self->timer, loop_now(loop) + pause);
    }
}

static void on_response(void *ctx, const struct client_result *result, void *)
{
    struct user *self = ctx;
    struct world *world = self->clients->world;
    const struct right *right = self->right;
    bool is_sure = !right->is_unclear && right->changes == self->changes &&
                   right->changes % 2 == 0 && !self->is_serializable;
    world_note(world, result->status);
    SAY(world, self->name, "u%td %s: %s", right - world->rights, self->value,
        result->status == GRPC_OK ? "done" : result->error);
    if (result->status == GRPC_PERMISSION_DENIED) {
        if (is_sure && right->is_given) {
            verdict_fail(world->verdict, "%s has the right to u%td, and is refused", self->name,
                         right - world->rights);
        }
        struct mem_scope *scope = mem_scope_enter(NULL);
        check_once_refused(world->once, self->value);
        mem_scope_enter(scope);
    } else if (result->status == GRPC_OK && is_sure && !right->is_given) {
        verdict_fail(world->verdict, "%s has no right to u%td, and is served", self->name,
                     right - world->rights);
    }
    next_later(self);
}

static void next_request(struct timer *timer)
{
    struct user *self = CONTAINER_OF(timer, struct user, timer);
    struct world *world = self->clients->world;
    size_t number = sim_rng_below(&self->rng, RIGHTS_MAX);
    mono_ns deadline = loop_now(self->clients->loop) + 4 * NS_PER_SEC;
    char key[8];
    size_t key_len = (size_t)snprintf(key, sizeof(key), "u%zu", number);
    self->right = &world->rights[number];
    self->changes = self->right->changes;
    self->value[0] = '\0';
    self->is_serializable = false;
    if (sim_rng_chance(&self->rng, 60)) {
        Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
        int len = snprintf(self->value, sizeof(self->value), "w%u-%u",
                           CLIENT_HOSTS * WORKERS_MAX + self->clients->number,
                           world->user_values[self->clients->number]++);
        put.key = pb_binary(slice_of(key, key_len));
        put.value = pb_binary(slice_of(self->value, (size_t)len));
        client_rpc_start(self->client, METHOD_PUT, &put, deadline, on_response, self);
    } else {
        Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
        range.key = pb_binary(slice_of(key, key_len));
        range.serializable = self->is_serializable = sim_rng_chance(&self->rng, 20);
        client_rpc_start(self->client, METHOD_RANGE, &range, deadline, on_response, self);
    }
}

void user_start(struct clients *clients)
{
    struct user *self = NEW(struct user);
    self->clients = clients;
    self->client = clients_connect(clients, USER);
    snprintf(self->name, sizeof(self->name), USER "%u", clients->number + 1);
    self->rng = clients_derive_rng(clients, self->name);
    timer_init(&self->timer, next_request);
    next_later(self);
}
