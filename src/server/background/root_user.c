/* Sets up the user root before this member serves clients.
 *
 *   --initial-root-password-file   in a new cluster: creates root, and enables authentication
 *   --join-user=root               the same with the join password, if that flag is absent. Hosts that have all lost their
 *                                  data would otherwise bootstrap a cluster without authentication
 *   --join-user=root, no password  with --join-cert and --client-cert-auth: root gets none, and logs in by certificate
 *   member/root-password           a "reset": sets root's password once (storage/password_file.h). With the first
 *                                  flag it enables authentication too, which a restored cluster may lack
 *
 * Each step is an ordinary request that follows from the replicated state. So a restart continues where a crash has
 * interrupted, and if several members take the same step, only the first has an effect.
 *
 * Reading, hashing and removing a file block the loop once, before any client is served. */
#include "server/background/tasks.h"

#include "base/digest.h"
#include "base/password.h"
#include "codec/proto/pb.h"
#include "server/background/releases/releases.h"
#include "server/background/root_user.h"
#include "storage/password_file.h"
#include "storage/side_file.h"

#include "rpc.pb-c.h"

#include <inttypes.h>

/* No password matches this hash. Unlike a user with the option no_password, such a root can be given one later. */
#define LOCKED_HASH "*"
#define RETRY_NS (500 * NS_PER_MS)
/* An older reset is discarded. Upstream etcd ignores the file, and a migration must not undo a later password change. */
#define RESET_LIFETIME_NS (NS_PER_SEC * 24 * 3600)

/*   STARTING -> STEPPING <-> REQUESTING
 *       |          |
 *       +----> FINISHING -> DONE */
enum root_state {
    ROOT_STARTING,   /* Whether anything is to be done is not decided yet. */
    ROOT_STEPPING,   /* `hash` is set, and the next step is due at `next_at`. */
    ROOT_REQUESTING, /* A step is in flight. */
    ROOT_FINISHING,
    ROOT_DONE,
};

/* The state of a reset: there is no file, the file is too old, or its hash is still to be written to root, or has
 * been. */
enum root_reset { RESET_NONE, RESET_EXPIRED, RESET_PENDING, RESET_STORED };

struct root_user {
    struct server *server;
    struct arena arena;
    char *hash; /* in base64; NULL until the setup of a new cluster, or a reset, has begun */
    const char *reset_hash;        /* the hash of the reset */
    const char *hash_before_reset; /* root's hash when the reset was requested; NULL: unknown */
    const char *path;              /* of the password for a new cluster, or "" */
    const char *password;          /* that password if it has no file, or NULL */
    bool is_locked;                /* Root is to get LOCKED_HASH instead of a password. */
    enum root_reset reset;
    enum root_state state;
    mono_ns next_at;
    struct server_request request;
    struct arena request_arena;
};

static bool has_password_flag(const struct server *server)
{
    return server->config->initial_root_password_file[0] != 0;
}

/* Returns true if the flags call for authentication, and it is not enabled. */
static bool must_enable_auth(const struct server *server)
{
    const struct root_user *root = server->tasks->root_user;
    return (root->path[0] != 0 || root->password != NULL) && !server_auth_is_enabled(server);
}

/* Returns true if no key was ever written, and the setup's own steps explain the auth revision: it starts at 1, and
 * adding the user, the role and the grant each raise it by one. `auth disable` raises it too, so a flag that stays
 * in place does not enable authentication again. Once the setup has begun, keys no longer matter. */
static bool is_new_cluster(const struct root_user *root)
{
    const struct machine *machine = root->server->machine;
    const Authpb__User *user = auth_user(machine->auth, SLICE(AUTH_ROOT));
    int steps = (user != NULL) + (auth_role(machine->auth, SLICE(AUTH_ROOT)) != NULL) +
                (user != NULL && auth_has_role(user, AUTH_ROOT));
    return auth_revision(machine->auth) <= 1 + (uint64_t)steps &&
           (root->hash != NULL || mvcc_revision(machine->mvcc) <= 1);
}

bool root_user_holds_clients(const struct server *server)
{
    const struct root_user *root = server->tasks->root_user;
    return root->state != ROOT_DONE &&
           (root->reset != RESET_NONE || (must_enable_auth(server) && is_new_cluster(root)));
}

static void set_hash(struct root_user *root, struct slice hash)
{
    struct buf text = {0};
    base64_encode(hash, &text);
    root->hash = arena_printf(&root->arena, "%s", buf_cstr(&text));
    buf_fini(&text);
}

static bool has_v2_entries(const struct machine *machine, struct slice directory)
{
    size_t count = 0;
    mem_free(v2store_names(machine->v2, directory, &count));
    return count > 0;
}

/* Completes is_new_cluster() with the expensive checks, and sets root->hash. Returns false if the cluster has v2 keys
 * or users, or a root whose password is not the one in the file. */
static bool begin_setup(struct root_user *root)
{
    const struct server *server = root->server;
    const Authpb__User *user = auth_user(server->machine->auth, SLICE(AUTH_ROOT));
    unsigned cost = (unsigned)server->config->bcrypt_cost;
    struct env *env = server->options.env;
    const char *password = root->password;
    const char *hash = NULL;
    struct errbuf why;
    /* The v2 store has its keys under /1, and its users and roles under /2. */
    if (has_v2_entries(server->machine, SLICE("/1")) ||
        has_v2_entries(server->machine, SLICE("/2"))) {
        return false;
    }
    if (root->is_locked) {
        if (user != NULL && !slice_eq_str(pb_bytes(user->password), LOCKED_HASH)) {
            return false;
        }
        set_hash(root, SLICE(LOCKED_HASH));
        return true;
    }
    enum err err = ERR_OK;
    if (root->path[0] == 0 && password[0] == 0) {
        err = errf(&why, ERR_INVALID,
                   "it is empty or in a pipe, so the new cluster would have no authentication; "
                   "set it, or remove --join-user");
    } else if (root->path[0] == 0) {
        err = password_file_hash_text(env, password, cost, &root->arena, &hash, &why);
    } else if (user == NULL) {
        err = password_file_hash(env, &server->log, root->path, cost, &root->arena, &hash, &why);
    } else {
        err =
            password_file_read(env->disk, &server->log, root->path, &root->arena, &password, &why);
    }
    if (err != ERR_OK) {
        fatal("cannot use %s: %s",
              has_password_flag(server) ? "--initial-root-password-file" : "the join password",
              why.text);
    }
    if (user != NULL && !password_matches(password, pb_bytes(user->password))) {
        return false;
    }
    set_hash(root, user == NULL ? slice_str(hash) : pb_bytes(user->password));
    return true;
}

static void root_user_on_done(struct server_request *request)
{
    struct root_user *root = CONTAINER_OF(request, struct root_user, request);
    root->state = ROOT_STEPPING;
    if (request->status != STATUS_OK) {
        LOG_INFO(&root->server->log,
                 "a step in the setup of the user root had no effect; checking again",
                 log_error(status_row(request->status)->text));
        root->next_at = loop_now(root->server->loop) + RETRY_NS;
    } else if (root->reset == RESET_PENDING &&
               (request->kind == REQUEST_USER_ADD || request->kind == REQUEST_USER_PASSWORD)) {
        root->reset = RESET_STORED;
    }
}

static void submit(struct root_user *root, enum request_kind kind, const void *message)
{
    root->request = (struct server_request){
        .kind = kind,
        .message = message,
        .arena = &root->request_arena,
        .done = root_user_on_done,
    };
    server_submit_own(root->server, &root->request);
}

/* Returns a random password to send beside the hash. Compatibility: etcd 3.4 ignores the hash, and would accept an
 * empty password; a random one locks the account there. */
static char *random_password(struct root_user *root)
{
    uint64_t random[2];
    env_random(root->server->options.env, random, sizeof(random));
    return arena_printf(&root->request_arena, "%016" PRIx64 "%016" PRIx64, random[0], random[1]);
}

/* Submits the first request that is still needed: add root, set its password, add the role, grant it, enable
 * authentication. Returns false if none is left. */
static bool submit_next_step(struct root_user *root)
{
    const struct auth *auth = root->server->machine->auth;
    const Authpb__User *user = auth_user(auth, SLICE(AUTH_ROOT));
    struct arena *arena = &root->request_arena;
    arena_reset(arena);
    char *name = arena_printf(arena, AUTH_ROOT);
    if (user == NULL) {
        Etcdserverpb__AuthUserAddRequest *add =
            pb_new(arena, &etcdserverpb__auth_user_add_request__descriptor);
        add->name = name;
        add->password = random_password(root);
        add->hashedpassword = root->hash;
        submit(root, REQUEST_USER_ADD, add);
    } else if (auth_is_passwordless(user)) {
        /* Only a new user can get a password, and root cannot be deleted while authentication is enabled. */
        if (server_auth_is_enabled(root->server)) {
            return false;
        }
        Etcdserverpb__AuthUserDeleteRequest *removal =
            pb_new(arena, &etcdserverpb__auth_user_delete_request__descriptor);
        removal->name = name;
        submit(root, REQUEST_USER_DELETE, removal);
    } else if (root->reset == RESET_PENDING) {
        Etcdserverpb__AuthUserChangePasswordRequest *change =
            pb_new(arena, &etcdserverpb__auth_user_change_password_request__descriptor);
        change->name = name;
        change->password = random_password(root);
        change->hashedpassword = root->hash;
        submit(root, REQUEST_USER_PASSWORD, change);
    } else if (!must_enable_auth(root->server)) {
        return false;
    } else if (auth_role(auth, SLICE(AUTH_ROOT)) == NULL) {
        Etcdserverpb__AuthRoleAddRequest *add =
            pb_new(arena, &etcdserverpb__auth_role_add_request__descriptor);
        add->name = name;
        submit(root, REQUEST_ROLE_ADD, add);
    } else if (!auth_has_role(user, AUTH_ROOT)) {
        Etcdserverpb__AuthUserGrantRoleRequest *grant =
            pb_new(arena, &etcdserverpb__auth_user_grant_role_request__descriptor);
        grant->user = grant->role = name;
        submit(root, REQUEST_GRANT_ROLE, grant);
    } else {
        submit(root, REQUEST_AUTH_ENABLE,
               pb_new(arena, &etcdserverpb__auth_enable_request__descriptor));
    }
    return true;
}

/* Returns true if somebody else has changed the password since the reset was requested. */
static bool is_superseded(const struct root_user *root)
{
    const Authpb__User *user = auth_user(root->server->machine->auth, SLICE(AUTH_ROOT));
    struct slice present = user == NULL ? SLICE_EMPTY : pb_bytes(user->password);
    return root->hash_before_reset != NULL && root->reset != RESET_STORED &&
           !slice_eq_str(present, root->hash_before_reset) &&
           !slice_eq_str(present, root->reset_hash);
}

/* Deletes member/root-password, and logs the outcome. */
static void finish_reset(const struct root_user *root)
{
    const struct server *server = root->server;
    const Authpb__User *user = auth_user(server->machine->auth, SLICE(AUTH_ROOT));
    struct errbuf why;
    if (side_file_remove(server->options.env->disk, config_member_dir(server->config),
                         SIDE_FILE_ROOT_PASSWORD, &why) != ERR_OK) {
        fatal("cannot finish the reset of root's password: %s", why.text);
    }
    if (root->reset == RESET_EXPIRED || is_superseded(root)) {
        LOG_WARN(&server->log,
                 root->reset == RESET_EXPIRED
                     ? "discarded a reset of root's password that is older than a day"
                     : "discarded a reset of root's password, which has changed since the request",
                 log_str("remedy", "run `etcdutl reset-root-password` again if you still need it"));
    } else if (auth_is_passwordless(user)) {
        LOG_ERROR(&server->log,
                  "cannot reset root's password: the user was created with --no-password",
                  log_str("remedy", "use a client certificate with the common name root"));
    } else {
        LOG_WARN(&server->log, "reset root's password");
    }
}

static bool has_work(const struct root_user *root)
{
    return root->reset != RESET_EXPIRED && !is_superseded(root) &&
           root_user_holds_clients(root->server);
}

static enum root_state on_starting(struct root_user *root)
{
    /* Use even an expired reset if a restored cluster would otherwise stay without authentication. */
    if (root->reset == RESET_EXPIRED && must_enable_auth(root->server)) {
        root->reset = RESET_PENDING;
    }
    if (!has_work(root)) {
        return ROOT_FINISHING;
    }
    if (root->reset == RESET_PENDING) {
        return ROOT_STEPPING;
    }
    return begin_setup(root) ? ROOT_STEPPING : ROOT_FINISHING;
}

static enum root_state on_stepping(struct root_user *root)
{
    if (!has_work(root)) {
        return ROOT_FINISHING;
    }
    return submit_next_step(root) ? ROOT_REQUESTING : ROOT_FINISHING;
}

static enum root_state on_finishing(struct root_user *root)
{
    const struct server *server = root->server;
    if (root->reset != RESET_NONE) {
        finish_reset(root);
    } else if (must_enable_auth(server)) {
        LOG_WARN(&server->log,
                 has_password_flag(server)
                     ? "authentication is disabled; ignoring --initial-root-password-file, "
                       "because the cluster is not new"
                     : "authentication is disabled, although --join-user is set");
    } else if (root->hash != NULL) {
        LOG_INFO(&server->log, "enabled authentication in the new cluster");
    }
    return ROOT_DONE;
}

/* Each action returns the next state. ROOT_REQUESTING waits for its response, and ROOT_DONE is final. */
static enum root_state (*const actions[ROOT_DONE + 1])(struct root_user *root) = {
    [ROOT_STARTING] = on_starting, [ROOT_STEPPING] = on_stepping, [ROOT_FINISHING] = on_finishing};

/* Runs the state machine once this member has published, and so has applied everything committed before its start. */
static void root_user_tick(struct server *server)
{
    struct root_user *root = server->tasks->root_user;
    while (actions[root->state] != NULL && server->has_published &&
           loop_now(server->loop) >= root->next_at && !releases_is_trial_learner(server)) {
        root->state = actions[root->state](root);
    }
}

static bool is_reset_expired(const struct server *server)
{
    struct env *env = server->options.env;
    char *path = side_file_path(config_member_dir(server->config), SIDE_FILE_ROOT_PASSWORD);
    struct file_info info = {0};
    enum err err = disk_stat(env->disk, path, &info, NULL);
    mem_free(path);
    return err == ERR_OK && info.written_ns != 0 &&
           info.written_ns + RESET_LIFETIME_NS < (uint64_t)env_now_wall(env);
}

/* With --join-user=root, takes root's password from the join flags. An empty file or a pipe, which has size 0 and
 * which the join may have consumed, gives an empty password that begin_setup() rejects. */
static void use_join_password(struct root_user *root)
{
    const struct config *config = root->server->config;
    struct file_info info = {0};
    struct slice name;
    struct slice password = slice_split(slice_str(config->join_user), ':', &name);
    if (config->join.count == 0 || !slice_eq_str(name, AUTH_ROOT)) {
        return;
    }
    if (config->join_password_file[0] == 0) {
        root->password = config->join_password[0] != 0 ? config->join_password
                         : password.len > 0            ? (const char *)password.data
                                                       : "";
        root->is_locked = root->password[0] == 0 && config->join_cert[0] != 0 &&
                          config->client_tls.client_cert_auth;
    } else if (disk_stat(root->server->options.env->disk, config->join_password_file, &info,
                         NULL) == ERR_OK &&
               info.size > 0) {
        root->path = config->join_password_file;
    } else {
        root->password = "";
    }
}

static void root_user_load(struct server *server)
{
    struct root_user *root = BACKGROUND_NEW(server, struct root_user);
    struct errbuf why;
    root->server = server;
    root->path = server->config->initial_root_password_file;
    background_arena_init(server, &root->arena);
    background_arena_init(server, &root->request_arena);
    server->tasks->root_user = root;
    if (server->config->enable_v2 && server->config->initial_root_password_file[0] != 0) {
        LOG_WARN(
            &server->log, "--initial-root-password-file does not protect the v2 API",
            log_str("remedy",
                    "enable v2 authentication and restrict its role guest, or remove --enable-v2"));
    }
    enum err err =
        password_file_load_reset(server->options.env->disk, config_member_dir(server->config),
                                 &root->arena, &root->reset_hash, &root->hash_before_reset, &why);
    if (err == ERR_OK) {
        root->reset = is_reset_expired(server) ? RESET_EXPIRED : RESET_PENDING;
        set_hash(root, slice_str(root->reset_hash));
    } else if (err != ERR_NOT_FOUND && err != ERR_CORRUPT && err != ERR_PERM &&
               !must_enable_auth(server)) {
        /* A disk error does not show that the file exists, and no client depends on it. */
        LOG_WARN(&server->log, "cannot check for a reset of root's password", log_error(why.text));
    } else if (err != ERR_NOT_FOUND) {
        fatal("cannot reset root's password: %s; delete that file, or run `etcdutl "
              "reset-root-password` again as the owner of the data directory",
              why.text);
    }
    if (root->reset == RESET_NONE && !has_password_flag(server)) {
        use_join_password(root);
    }
}

const struct background_task root_user_task = {.load = root_user_load, .tick = root_user_tick};
