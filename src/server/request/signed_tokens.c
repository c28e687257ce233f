/* A reload of the key has three steps, of which only one is in progress at a time:
 *
 *   1. A thread reads the key files (`file_read`).
 *   2. A job parses them into `next`, unless their digest is that of the current key (`is_parsing`).
 *   3. The loop installs the new key, or logs the error, and starts the timer for the next reload. */
#include "server/request/signed_tokens.h"

#include "base/digest.h"
#include "base/text/gotext.h"
#include "base/text/json_writer.h"
#include "codec/json/jwt.h"
#include "env/posix/posix_files.h"

#define TTL_DEFAULT_NS (300 * (int64_t)NS_PER_SEC)

#define REFRESH_NS (5 * NS_PER_SEC)

/* ---- the setting: "jwt,sign-method=RS256,priv-key=key.pem,pub-key=pub.pem,ttl=10m" ------------ */

enum option {
    SIGN_METHOD,
    PRIVATE_KEY,
    PUBLIC_KEY,
    TTL,
    OPTION_COUNT,
};

/* The result of loading the key files. */
struct loaded_key {
    struct jwt_key *key; /* NULL if the files are unchanged, or `why` has an error */
    uint8_t digest[SHA256_LEN];
    struct errbuf why;
};

struct signed_tokens {
    struct env *env;
    struct loop *loop;
    struct log log;
    struct arena arena;
    const char *values[OPTION_COUNT];
    struct jwt_key *key;
    uint8_t digest[SHA256_LEN]; /* of the files of `key` */
    int64_t ttl_ns;
    struct timer timer;
    struct blocking_call *file_read; /* NULL: none is in flight */
    struct buf files;                /* the contents that `file_read` has read; the job's input */
    struct job job;
    struct loaded_key next;     /* owned by the job while it runs */
    struct errbuf logged_error; /* the last error, so that it is logged only once */
    bool is_parsing;
    bool is_stopped;
};

static const char *const option_names[OPTION_COUNT] = {
    [SIGN_METHOD] = "sign-method",
    [PRIVATE_KEY] = "priv-key",
    [PUBLIC_KEY] = "pub-key",
    [TTL] = "ttl",
};

/* Compatibility: other names are ignored. */
static FALLIBLE parse_options(struct slice rest, struct arena *arena,
                              const char *values[OPTION_COUNT], struct errbuf *why)
{
    while (rest.data != NULL) {
        struct slice part;
        struct slice name;
        rest = slice_split(rest, ',', &part);
        struct slice value = slice_split(part, '=', &name);
        for (size_t i = 0; i < OPTION_COUNT; i++) {
            if (!slice_eq_str(name, option_names[i])) {
                continue;
            }
            if (values[i] != NULL) {
                return errf(why, ERR_INVALID,
                            "--auth-token: auth: invalid auth options: %s is specified twice",
                            option_names[i]);
            }
            values[i] = arena_strndup(arena, (const char *)value.data, value.len);
        }
    }
    for (size_t i = 0; i < OPTION_COUNT; i++) {
        values[i] = values[i] == NULL ? "" : values[i];
    }
    return ERR_OK;
}

/* Appends both key paths, each with its NUL, as posix_files_read() takes them. */
static void encode_paths(const struct signed_tokens *tokens, struct buf *out)
{
    buf_append(out, tokens->values[PRIVATE_KEY], strlen(tokens->values[PRIVATE_KEY]) + 1);
    buf_append(out, tokens->values[PUBLIC_KEY], strlen(tokens->values[PUBLIC_KEY]) + 1);
}

/* Builds tokens->next.key from tokens->files, unless they match tokens->digest, and frees them. Runs on any thread. */
static FALLIBLE load_key(struct signed_tokens *tokens)
{
    struct loaded_key *out = &tokens->next;
    struct slice files = buf_slice(&tokens->files);
    enum err err = ERR_OK;
    sha256(files, out->digest);
    if (memcmp(out->digest, tokens->digest, SHA256_LEN) != 0) {
        struct slice private_key = posix_files_next(&files);
        struct slice public_key = posix_files_next(&files);
        err =
            jwt_key_new(tokens->values[SIGN_METHOD], private_key, public_key, &out->key, &out->why);
    }
    buf_fini(&tokens->files);
    return err;
}

static void use_key(struct signed_tokens *tokens, const struct loaded_key *loaded_key)
{
    jwt_key_free(&tokens->key);
    tokens->key = loaded_key->key;
    memcpy(tokens->digest, loaded_key->digest, SHA256_LEN);
}

/* Parses the TTL, and loads the key for the first time, on this thread. */
static FALLIBLE apply_options(struct signed_tokens *tokens, struct errbuf *why)
{
    const char *ttl = tokens->values[TTL];
    tokens->ttl_ns = TTL_DEFAULT_NS;
    if (ttl[0] != '\0') {
        TRY(go_parse_duration(slice_str(ttl), &tokens->ttl_ns, why));
    }
    struct buf paths = {0};
    encode_paths(tokens, &paths);
    enum err err =
        posix_files_read(tokens->env->disk, buf_slice(&paths), &tokens->files, &tokens->next.why);
    buf_fini(&paths);
    err = err == ERR_OK ? load_key(tokens) : err;
    if (err != ERR_OK) {
        return errf(why, err, "%s", tokens->next.why.text);
    }
    use_key(tokens, &tokens->next);
    return ERR_OK;
}

/* ---- reloading the key files ------------------------------------------------------------------ */

static void run_parse_job(struct job *job)
{
    struct signed_tokens *tokens = CONTAINER_OF(job, struct signed_tokens, job);
    if (load_key(tokens) == ERR_OK) {
        tokens->next.why.text[0] = '\0';
    }
}

static void finish_reload(struct job *job)
{
    struct signed_tokens *tokens = CONTAINER_OF(job, struct signed_tokens, job);
    const char *why = tokens->next.why.text;
    tokens->is_parsing = false;
    if (tokens->next.key != NULL) {
        use_key(tokens, &tokens->next);
        LOG_INFO(&tokens->log, "reloaded the JWT key");
    } else if (why[0] != '\0' && strcmp(why, tokens->logged_error.text) != 0) {
        LOG_WARN(&tokens->log,
                 "failed to reload the key file of --auth-token; keeping the last usable JWT key",
                 log_error(why));
    }
    tokens->logged_error = tokens->next.why;
    if (!tokens->is_stopped) {
        timer_start(tokens->loop, &tokens->timer, loop_now(tokens->loop) + REFRESH_NS);
    }
}

static void on_key_files(enum err err, struct slice contents, const char *why, void *ctx)
{
    struct signed_tokens *tokens = ctx;
    tokens->file_read = NULL;
    tokens->next.key = NULL;
    errf(&tokens->next.why, err, "%s", err == ERR_OK ? "" : why);
    if (err != ERR_OK) {
        finish_reload(&tokens->job);
        return;
    }
    buf_append_slice(&tokens->files, contents);
    tokens->is_parsing = true;
    tokens->job = (struct job){.run = run_parse_job, .done = finish_reload};
    executor_submit(env_pool(tokens->env, POOL_AUTH), &tokens->job);
}

void signed_tokens_refresh(struct signed_tokens *tokens)
{
    if (tokens != NULL && tokens->file_read == NULL && !tokens->is_parsing && !tokens->is_stopped) {
        struct buf paths = {0};
        encode_paths(tokens, &paths);
        posix_files_read_start(tokens->env, buf_slice(&paths), on_key_files, tokens,
                               &tokens->file_read);
        buf_fini(&paths);
    }
}

static void on_timer(struct timer *timer)
{
    signed_tokens_refresh(CONTAINER_OF(timer, struct signed_tokens, timer));
}

void signed_tokens_stop(struct signed_tokens *tokens)
{
    if (tokens != NULL) {
        tokens->is_stopped = true;
        posix_blocking_cancel(&tokens->file_read);
        timer_stop(tokens->loop, &tokens->timer);
    }
}

bool signed_tokens_is_idle(const struct signed_tokens *tokens)
{
    return tokens == NULL || !tokens->is_parsing;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

FALLIBLE signed_tokens_new(struct env *env, struct loop *loop, const struct log *log,
                           const char *setting, struct signed_tokens **out, struct errbuf *why)
{
    struct slice kind;
    struct slice options = slice_split(slice_str(setting), ',', &kind);
    *out = NULL;
    if (!slice_eq_str(kind, "jwt")) {
        return ERR_OK;
    }
    struct signed_tokens *tokens = NEW(struct signed_tokens);
    tokens->env = env;
    tokens->loop = loop;
    tokens->log = *log;
    arena_init(&tokens->arena);
    timer_init(&tokens->timer, on_timer);
    enum err err = parse_options(options, &tokens->arena, tokens->values, why);
    if (err == ERR_OK) {
        err = apply_options(tokens, why);
    }
    if (err != ERR_OK) {
        signed_tokens_free(&tokens);
        return err;
    }
    *out = tokens;
    return ERR_OK;
}

void signed_tokens_free(struct signed_tokens **tokens)
{
    if (*tokens != NULL) {
        ASSERT(!(*tokens)->is_parsing);
        timer_stop((*tokens)->loop, &(*tokens)->timer);
        posix_blocking_cancel(&(*tokens)->file_read);
        buf_fini(&(*tokens)->files);
        jwt_key_free(&(*tokens)->key);
        arena_fini(&(*tokens)->arena);
        mem_free(*tokens);
        *tokens = NULL;
    }
}

/* ---- tokens ---------------------------------------------------------------------------------- */

FALLIBLE signed_tokens_issue(const struct signed_tokens *tokens, struct slice user,
                             uint64_t revision, int64_t now_ns, struct buf *out)
{
    struct buf claims = {0};
    struct json_writer json = json_begin_object(&claims, JSON_ESCAPE_GO);
    json_put_i64(&json, "exp", (now_ns + tokens->ttl_ns) / (int64_t)NS_PER_SEC);
    json_put_u64(&json, "revision", revision);
    json_put_text(&json, "username", user);
    json_end(&json);
    enum err err = jwt_sign(tokens->key, buf_slice(&claims), out);
    buf_fini(&claims);
    return err;
}

FALLIBLE signed_tokens_check(const struct signed_tokens *tokens, struct slice token, int64_t now_ns,
                             struct arena *arena, struct slice *user_out, uint64_t *revision_out,
                             struct errbuf *why)
{
    const struct json *claims = NULL;
    TRY(jwt_verify(tokens->key, token, now_ns / (int64_t)NS_PER_SEC, arena, &claims, why));
    *user_out = json_string_or(json_get(claims, "username"), SLICE_EMPTY);
    if (user_out->len == 0 || json_to_u64(json_get(claims, "revision"), revision_out) != ERR_OK) {
        return errf(why, ERR_INVALID, "the JWT lacks a valid \"username\" or \"revision\" claim");
    }
    return ERR_OK;
}
