/* Password handling in the v3 API. A new password is hashed before it enters the Raft log, and that of a login is
 * verified before a token is issued. Both wait in the queue of api/password_turn.h. A verified password is cached as
 * a digest under a random key of this process, so the next login with it needs no hash and no wait.
 *
 * Users and permissions are checked when a request arrives, and again when it leaves the queue. So a client that may
 * not add a user causes no hashing, and a user who was deleted meanwhile gets no token.
 *
 * The steps: rpc__password_hash() completes the request if it needs no hash, and otherwise queues it; on_run() runs
 * bcrypt on the pool; on_done() rewrites the request without the plain password; finish() returns it to rpc.c. */
#include "api/v3rpc/rpc_priv.h"

#include "api/password_turn.h"
#include "base/digest.h"
#include "base/password.h"
#include "machine/machine.h"
#include "server/request/tokens.h"

#include "raft_internal.pb-c.h"

/* Memory that a waiting request takes in addition to its message. */
#define WAITING_CALL_BYTES ((uint64_t)4096)
#define CACHE_SIZE 1024
#define NAME_LOGGED_MAX ((size_t)256)
#define RANDOM_TEXT_LEN 23 /* the random part of a token: 131 bits; upstream uses 16 characters */

/* The cache of verified passwords. */
struct passwords {
    uint8_t key[SHA256_LEN]; /* random, so that the digests are useless outside this process */
    uint8_t known[CACHE_SIZE][SHA256_LEN]; /* a ring buffer of verified digests */
    size_t next;
};

/* The hashing or verification of one request's password. It lives in the request's arena. */
struct rpc_password {
    struct password_turn turn;
    struct api *api;
    struct server_request *request;
    const void *message; /* the client's message; the Raft log gets a rewritten one */
    const char *password;
    struct slice stored; /* for a login: the hash to compare with */
    uint8_t salt[PASSWORD_SALT_LEN];
    unsigned cost;
    struct buf hashed;          /* for a new password: its hash, made with `salt` and `cost` */
    bool has_succeeded;         /* The password matched, or was hashed without an error. */
    uint8_t digest[SHA256_LEN]; /* of stored and password */
};

void api__passwords_init(struct api *api)
{
    api->passwords = NEW(struct passwords);
    api->password_turns =
        password_turns_new(api->options.loop, env_pool(api->options.env, POOL_AUTH));
    env_random(api->options.env, api->passwords->key, SHA256_LEN);
}

void api__passwords_fini(struct api *api)
{
    password_turns_free(&api->password_turns);
    mem_free(api->passwords);
    api->passwords = NULL;
}

bool rpc__has_password(enum request_kind kind)
{
    return kind == REQUEST_AUTHENTICATE || kind == REQUEST_USER_ADD ||
           kind == REQUEST_USER_PASSWORD;
}

/* ---- rewriting the request for the Raft log -------------------------------------------------- */

static void replace_message(struct server_request *request, const void *message)
{
    request->message = message;
    request->encoded = pb_encode_arena(message, request->arena);
}

/* Returns RANDOM_TEXT_LEN random characters. Compatibility: the alphabet is that of upstream's simple tokens. */
static char *random_text(struct api *api, struct arena *arena)
{
    static const char alphabet[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    char *random_part = arena_zalloc(arena, RANDOM_TEXT_LEN + 1);
    for (size_t i = 0; i < RANDOM_TEXT_LEN;) {
        uint8_t byte;
        env_random(api->options.env, &byte, 1);
        if (byte < 4 * (sizeof(alphabet) - 1)) { /* avoids modulo bias */
            random_part[i++] = alphabet[byte % (sizeof(alphabet) - 1)];
        }
    }
    return random_part;
}

/* Replaces a verified login with the internal request that issues its token, which has no password. */
static void replace_login(struct api *api, struct server_request *request)
{
    const Etcdserverpb__AuthenticateRequest *login = request->message;
    Etcdserverpb__InternalAuthenticateRequest *out =
        pb_new(request->arena, &etcdserverpb__internal_authenticate_request__descriptor);
    out->name = login->name;
    LOG_DEBUG(server_log(api->server), "password accepted; issuing a token",
              log_str("user", login->name));
    char *random_part = random_text(api, request->arena);
    out->simple_token = random_part;
    request->letters = NULL;
    /* If no member is upstream etcd, the Raft log gets only a digest of the token. The token's random part stays in
     * request->letters, for the response. */
    if (server_hides_tokens(api->server)) {
        request->letters = random_part;
        out->simple_token = arena_alloc(request->arena, TOKEN_DIGEST_LEN + 1);
        tokens_digest(slice_str(random_part), out->simple_token);
    }
    replace_message(request, out);
}

/* Replaces the client's password with `hashed`, a hash in base64.
 *
 * Compatibility: etcd 3.4 ignores hashedPassword and hashes the field `password`, so an empty one would
 * open the account on a 3.4 member. A random one locks it there. Later versions ignore that field if
 * hashedPassword is set, so a missing hash becomes one that no password matches. */
static void replace_password(struct api *api, struct server_request *request, const char *hashed)
{
    static const char no_hash[] = "Kg=="; /* "*" */
    hashed = hashed[0] == 0 ? no_hash : hashed;
    char *copy = arena_strndup(request->arena, hashed, strlen(hashed));
    if (request->kind == REQUEST_USER_ADD) {
        Etcdserverpb__AuthUserAddRequest *out =
            arena_dup(request->arena, request->message, sizeof(*out));
        out->password = random_text(api, request->arena);
        out->hashedpassword = copy;
        replace_message(request, out);
    } else {
        Etcdserverpb__AuthUserChangePasswordRequest *out =
            arena_dup(request->arena, request->message, sizeof(*out));
        out->password = random_text(api, request->arena);
        out->hashedpassword = copy;
        replace_message(request, out);
    }
}

/* Compatibility: upstream logs the client's error with the prefix "auth:" instead of "etcdserver:". */
#define AUTH_FAILED_LOG_TEXT "auth: authentication failed, invalid user ID or password"

/* Completes the password step. A failed login is logged with upstream's message, which operators search for to
 * detect password guessing. */
static void finish(struct rpc_password *password, enum status status)
{
    struct api *api = password->api;
    struct server_request *request = password->request;
    if (request->kind == REQUEST_AUTHENTICATE && status != STATUS_OK) {
        const Etcdserverpb__AuthenticateRequest *login = password->message;
        struct slice name = slice_str(login->name);
        name.len = MIN(name.len, NAME_LOGGED_MAX);
        LOG_WARN(server_log(api->server), "invalid authentication was requested",
                 log_slice("user", name),
                 log_error(status == STATUS_AUTH_FAILED ? AUTH_FAILED_LOG_TEXT
                                                        : status_row(status)->text));
    }
    rpc__password_done(api, request, status);
}

/* ---- the job --------------------------------------------------------------------------------- */

static void on_run(struct password_turn *turn)
{
    struct rpc_password *password = CONTAINER_OF(turn, struct rpc_password, turn);
    password->has_succeeded = password->request->kind == REQUEST_AUTHENTICATE
                                  ? password_matches(password->password, password->stored)
                                  : password_hash(password->password, password->cost,
                                                  password->salt, &password->hashed) == ERR_OK;
}

void api__password_remember(struct api *api, const uint8_t digest[SHA256_LEN])
{
    struct passwords *passwords = api->passwords;
    memcpy(passwords->known[passwords->next], digest, SHA256_LEN);
    passwords->next = (passwords->next + 1) % CACHE_SIZE;
}

bool api__password_is_known(const struct api *api, const uint8_t digest[SHA256_LEN])
{
    const struct passwords *passwords = api->passwords;
    for (size_t i = 0; i < CACHE_SIZE; i++) {
        if (memcmp(passwords->known[i], digest, SHA256_LEN) == 0) {
            return true;
        }
    }
    return false;
}

static void on_done(struct password_turn *turn)
{
    struct rpc_password *password = CONTAINER_OF(turn, struct rpc_password, turn);
    struct api *api = password->api;
    enum status status = STATUS_OK;
    if (!password->has_succeeded) {
        status = STATUS_AUTH_FAILED;
    } else if (password->request->kind == REQUEST_AUTHENTICATE) {
        api__password_remember(api, password->digest);
        replace_login(api, password->request);
    } else {
        struct buf text = {0};
        base64_encode(buf_slice(&password->hashed), &text);
        replace_password(api, password->request, buf_cstr(&text));
        buf_fini(&text);
    }
    buf_fini(&password->hashed);
    finish(password, status);
}

void api__password_digest(const struct api *api, struct slice stored, const char *password,
                          uint8_t out[SHA256_LEN])
{
    const struct passwords *passwords = api->passwords;
    struct sha256 *sha = sha256_new();
    sha256_update(sha, passwords->key, SHA256_LEN);
    sha256_update(sha, stored.data, stored.len);
    sha256_update(sha, password, strlen(password));
    sha256_final(sha, out);
    sha256_free(&sha);
}

/* Checks that the user exists (for a login) or that the caller is an administrator. Sets *out to the password to
 * hash or compare, or to NULL if there is none, and for a login *stored to the user's hash.
 *
 * Compatibility: the two requests treat an empty password differently. UserAdd hashes it like any
 * other and ignores hashedPassword. UserChangePassword stores hashedPassword instead, and if that is
 * empty too, no password matches. test/e2e/auth/password_test.py compares every combination. */
static enum status password_of(struct api *api, struct server_request *request,
                               struct slice *stored, const char **out)
{
    if (request->kind == REQUEST_AUTHENTICATE) {
        const Etcdserverpb__AuthenticateRequest *login = request->message;
        *out = login->password;
        return server_password(api->server, login->name, request->arena, stored);
    }
    enum status status = server_permits_admin(api->server, &request->who);
    if (request->kind == REQUEST_USER_ADD) {
        const Etcdserverpb__AuthUserAddRequest *add = request->message;
        *out = add->options != NULL && add->options->no_password ? NULL : add->password;
    } else {
        const Etcdserverpb__AuthUserChangePasswordRequest *change = request->message;
        *out = change->password[0] == 0 ? NULL : change->password;
    }
    return status;
}

/* Finishes a request that is rejected or needs no hash, and returns true. Returns false if a hash is needed. */
static bool finish_if_no_hash_needed(struct password_turn *turn)
{
    struct rpc_password *password = CONTAINER_OF(turn, struct rpc_password, turn);
    struct api *api = password->api;
    struct server_request *request = password->request;
    bool is_login = request->kind == REQUEST_AUTHENTICATE;
    enum status status = password_of(api, request, &password->stored, &password->password);
    if (status == STATUS_OK && password->password != NULL && !is_login &&
        strlen(password->password) > PASSWORD_LEN_MAX) {
        status = STATUS_PASSWORD_TOO_LONG;
    }
    if (status == STATUS_OK && is_login) {
        api__password_digest(api, password->stored, password->password, password->digest);
        /* The queue groups equal passwords by the start of their digest. */
        memcpy(&turn->password, password->digest, sizeof(turn->password));
        if (api__password_is_known(api, password->digest)) {
            replace_login(api, request);
            password->password = NULL; /* cached: no hash is needed */
        }
    }
    if (status == STATUS_OK && password->password != NULL) {
        return false;
    }
    if (status == STATUS_OK && request->kind == REQUEST_USER_ADD) {
        /* A password that accompanies no_password has no effect, and must not reach the WAL. */
        replace_password(api, request, "");
    } else if (status == STATUS_OK && request->kind == REQUEST_USER_PASSWORD) {
        const Etcdserverpb__AuthUserChangePasswordRequest *change = request->message;
        replace_password(api, request, change->hashedpassword);
    }
    finish(password, status);
    return true;
}

/* ---- what rpc.c calls ------------------------------------------------------------------------ */

struct rpc_password *rpc__password_new(struct grpc_call *call, struct server_request *request)
{
    struct api *api = rpc__api(call);
    struct slice user =
        request->kind == REQUEST_AUTHENTICATE
            ? slice_str(((const Etcdserverpb__AuthenticateRequest *)request->message)->name)
            : request->who.user;
    struct rpc_password *password = ARENA_NEW(request->arena, struct rpc_password);
    password->turn = (struct password_turn){
        .run = on_run,
        .done = on_done,
        .finish_if_no_hash_needed = finish_if_no_hash_needed,
        .bytes = WAITING_CALL_BYTES + 2 * request->encoded.len, /* as bytes, and decoded */
        .is_admin = permit_admin(server_machine(api->server), &(struct identity){.user = user}) ==
                    STATUS_OK,
        .user = http_origin_client_of(user),
        .host = grpc_call_origin(call)->client,
    };
    password->api = api;
    password->request = request;
    password->message = request->message;
    password->cost = (unsigned)api->config->bcrypt_cost;
    env_random(api->options.env, password->salt, sizeof(password->salt));
    return password;
}

void rpc__password_hash(struct rpc_password *password)
{
    struct api *api = password->api;
    struct server_request *request = password->request;
    request->message = password->message; /* A repeated check starts from the client's message. */
    if (finish_if_no_hash_needed(&password->turn) ||
        password_turn_take(api->password_turns, &password->turn)) {
        return;
    }
    request->text = arena_printf(request->arena,
                                 "etcdserver: too many requests: %zu password checks are queued",
                                 password_turns_waiting(api->password_turns));
    finish(password, STATUS_TOO_MANY_REQUESTS);
}

bool rpc__password_cancel(struct rpc_password *password)
{
    return password_turn_leave(&password->turn);
}

bool rpc__password_has_changed(const struct rpc_password *password)
{
    const Etcdserverpb__AuthenticateRequest *login = password->message;
    struct slice stored = SLICE_EMPTY;
    return server_password(password->api->server, login->name, password->request->arena, &stored) !=
               STATUS_OK ||
           !slice_eq(stored, password->stored);
}
