#include "server/request/tokens.h"

#include "base/coll.h"
#include "base/digest.h"
#include "base/mem.h"

/* The first character of a digest. No token contains it, so a digest from an entry cannot be used as a token. */
#define DIGEST_MARK '~'
/* Bounds the memory if clients log in endlessly. Beyond it, the least recently used token is dropped. */
#define TOKENS_MAX 1000000
/* Expired tokens that one call frees. The others are left for later calls, and are not accepted. */
#define DROPS_MAX 16

struct token {
    struct map_node node; /* must be first: has_text() casts it to the token */
    struct list link;     /* tokens->all */
    mono_ns expires_at;
    struct slice text; /* `text` and `user` are stored right after this struct. */
    struct slice user;
};

struct tokens {
    struct map by_text;
    struct list all; /* ordered by expiry, earliest first */
    uint64_t ttl_ns;
    uint64_t seed;
};

struct tokens *tokens_new(uint64_t ttl_ns, uint64_t hash_seed)
{
    struct tokens *tokens = NEW(struct tokens);
    tokens->ttl_ns = ttl_ns;
    tokens->seed = hash_seed;
    map_init(&tokens->by_text);
    list_init(&tokens->all);
    return tokens;
}

void tokens_free(struct tokens **tokens)
{
    if (*tokens != NULL) {
        tokens_drop_all(*tokens);
        map_fini(&(*tokens)->by_text);
        mem_free(*tokens);
        *tokens = NULL;
    }
}

static void drop(struct tokens *tokens, struct token *token)
{
    map_remove(&tokens->by_text, &token->node);
    list_del(&token->link);
    mem_free(token);
}

static struct token *oldest(struct tokens *tokens)
{
    return list_empty(&tokens->all) ? NULL : CONTAINER_OF(tokens->all.next, struct token, link);
}

static void drop_expired(struct tokens *tokens, mono_ns now)
{
    struct token *token = oldest(tokens);
    for (unsigned i = 0; i < DROPS_MAX && token != NULL &&
                         (token->expires_at <= now || tokens->by_text.count > TOKENS_MAX);
         i++) {
        drop(tokens, token);
        token = oldest(tokens);
    }
}

static bool has_text(const struct map_node *node, const void *key)
{
    return slice_eq(((const struct token *)(const void *)node)->text, *(const struct slice *)key);
}

static struct token *find(struct tokens *tokens, struct slice text)
{
    struct map_node *node = map_find(&tokens->by_text, hash64(tokens->seed, text), has_text, &text);
    return node == NULL ? NULL : CONTAINER_OF(node, struct token, node);
}

void tokens_add(struct tokens *tokens, struct slice text, struct slice user, mono_ns now)
{
    struct token *token = mem_alloc(sizeof(*token) + text.len + user.len);
    uint8_t *at = (uint8_t *)(token + 1);
    if (text.len > 0) {
        memcpy(at, text.data, text.len);
    }
    if (user.len > 0) {
        memcpy(at + text.len, user.data, user.len);
    }
    *token = (struct token){.expires_at = now + tokens->ttl_ns,
                            .text = slice_of(at, text.len),
                            .user = slice_of(at + text.len, user.len)};
    if (find(tokens, text) == NULL) {
        map_insert(&tokens->by_text, &token->node, hash64(tokens->seed, text));
        list_add_tail(&tokens->all, &token->link);
    } else {
        mem_free(token); /* The token is already known. */
    }
    drop_expired(tokens, now);
}

void tokens_digest(struct slice random_part, char out[TOKEN_DIGEST_LEN + 1])
{
    uint8_t digest[SHA256_LEN];
    struct buf text = {0};
    sha256(random_part, digest);
    base64_encode(slice_of(digest, sizeof(digest)), &text);
    ASSERT(text.len + 1 == TOKEN_DIGEST_LEN);
    out[0] = DIGEST_MARK;
    memcpy(out + 1, buf_cstr(&text), TOKEN_DIGEST_LEN);
    buf_fini(&text);
}

/* Finds a client's token, "<random part>.<index>". It is stored with the digest of the random part, or with the
 * random part itself, whichever its entry had. */
static struct token *find_client_token(struct tokens *tokens, struct slice text)
{
    char digest[TOKEN_DIGEST_LEN + 1];
    struct buf digest_form = {0};
    size_t len = 0;
    while (len < text.len && text.data[len] != '.') {
        len++;
    }
    if (text.len > 0 && text.data[0] == DIGEST_MARK) {
        return NULL;
    }
    tokens_digest(slice_of(text.data, len), digest);
    buf_append_str(&digest_form, digest);
    buf_append_slice(&digest_form, slice_skip(text, len));
    struct token *token = find(tokens, buf_slice(&digest_form));
    buf_fini(&digest_form);
    return token != NULL ? token : find(tokens, text);
}

struct slice tokens_user(struct tokens *tokens, struct slice text, mono_ns now)
{
    drop_expired(tokens, now);
    struct token *token = find_client_token(tokens, text);
    if (token == NULL || token->expires_at <= now) {
        return SLICE_EMPTY;
    }
    token->expires_at = now + tokens->ttl_ns;
    list_del(&token->link);
    list_add_tail(&tokens->all, &token->link);
    return token->user;
}

void tokens_drop_user(struct tokens *tokens, struct slice user)
{
    LIST_FOR_EACH (&tokens->all, node) {
        struct token *token = CONTAINER_OF(node, struct token, link);
        if (slice_eq(token->user, user)) {
            drop(tokens, token);
        }
    }
}

void tokens_drop_all(struct tokens *tokens)
{
    for (struct token *token = oldest(tokens); token != NULL; token = oldest(tokens)) {
        drop(tokens, token);
    }
}
