/* A map from the SHA-256 of a token to the login that produced it, with the oldest evicted first. A principal is
 *   'u' password hash, user name    for a token from a recorded login
 *   't' SHA-256 of the token        for any other token
 *   empty                           without a token */
#include "proxy/logins.h"

#include "base/coll.h"
#include "base/digest.h"
#include "base/mem.h"
#include "codec/proto/pbwire.h"

/* rpc.proto: AuthenticateRequest.name and .password, AuthenticateResponse.token */
#define NAME_FIELD 1
#define PASSWORD_FIELD 2
#define TOKEN_FIELD 2

struct login {
    struct map_node node;
    struct list link;           /* logins.by_age */
    uint8_t digest[SHA256_LEN]; /* of the token */
    uint64_t password_hash;     /* seeded; it only distinguishes passwords */
    size_t user_len;
    uint8_t user[] COUNTED_BY(user_len);
};

struct logins {
    struct map by_digest;
    struct list by_age; /* oldest first */
    size_t user_bytes;  /* sum of user_len */
    uint64_t seed;
};

/* Returns a string field of a protobuf message, or an empty slice. If the field is repeated, the last value counts,
 * as it does for the cluster. */
static struct slice string_field(struct slice message, uint32_t number)
{
    struct pbwire_iter fields = pbwire_iter_init(message);
    struct pbwire_field field;
    struct slice value = SLICE_EMPTY;
    while (pbwire_next(&fields, &field)) {
        if (field.number == number && field.type == PBWIRE_BYTES) {
            value = field.bytes;
        }
    }
    return fields.err == ERR_OK ? value : SLICE_EMPTY;
}

static bool login_has_digest(const struct map_node *node, const void *digest)
{
    return memcmp(CONTAINER_OF_CONST(node, struct login, node)->digest, digest, SHA256_LEN) == 0;
}

static uint64_t digest_hash(const struct logins *logins, const uint8_t digest[SHA256_LEN])
{
    return hash64(logins->seed, slice_of(digest, SHA256_LEN));
}

static const struct login *login_find(const struct logins *logins, const uint8_t digest[SHA256_LEN])
{
    const struct map_node *node =
        map_find(&logins->by_digest, digest_hash(logins, digest), login_has_digest, digest);
    return node == NULL ? NULL : CONTAINER_OF_CONST(node, struct login, node);
}

static void forget_oldest(struct logins *logins)
{
    struct login *login = CONTAINER_OF(list_pop(&logins->by_age), struct login, link);
    map_remove(&logins->by_digest, &login->node);
    logins->user_bytes -= login->user_len;
    mem_free(login);
}

struct logins *logins_new(uint64_t hash_seed)
{
    struct logins *logins = NEW(struct logins);
    logins->seed = hash_seed;
    map_init(&logins->by_digest);
    list_init(&logins->by_age);
    return logins;
}

void logins_free(struct logins **logins)
{
    if (*logins == NULL) {
        return;
    }
    while (!list_empty(&(*logins)->by_age)) {
        forget_oldest(*logins);
    }
    map_fini(&(*logins)->by_digest);
    mem_free(*logins);
    *logins = NULL;
}

void logins_record(struct logins *logins, struct slice request, struct slice response)
{
    struct slice user = string_field(request, NAME_FIELD);
    struct slice token = string_field(response, TOKEN_FIELD);
    uint8_t digest[SHA256_LEN];
    if (user.len == 0 || user.len > LOGINS_BYTES_MAX || token.len == 0) {
        return;
    }
    sha256(token, digest);
    if (login_find(logins, digest) != NULL) {
        return; /* two logins within a second may get the same JWT */
    }
    while (logins->by_digest.count >= LOGINS_MAX ||
           logins->user_bytes + user.len > LOGINS_BYTES_MAX) {
        forget_oldest(logins);
    }
    struct login *login = mem_zalloc(sizeof(*login) + user.len);
    memcpy(login->digest, digest, SHA256_LEN);
    login->user_len = user.len;
    memcpy(login->user, user.data, user.len);
    login->password_hash = hash64(logins->seed, string_field(request, PASSWORD_FIELD));
    logins->user_bytes += user.len;
    list_init(&login->link);
    list_add_tail(&logins->by_age, &login->link);
    map_insert(&logins->by_digest, &login->node, digest_hash(logins, digest));
}

void logins_principal(const struct logins *logins, struct slice token, struct buf *out)
{
    uint8_t digest[SHA256_LEN];
    if (token.len == 0) {
        return;
    }
    sha256(token, digest);
    const struct login *login = login_find(logins, digest);
    /* The first byte keeps a user's name from being mistaken for a digest. */
    buf_append_byte(out, login != NULL ? 'u' : 't');
    if (login == NULL) {
        buf_append(out, digest, SHA256_LEN);
        return;
    }
    buf_append(out, &login->password_hash, sizeof(login->password_hash));
    buf_append(out, login->user, login->user_len);
}
