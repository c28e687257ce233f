#include "server/request/tokens.h"

#include "codec/json/jwt.h"
#include "server/request/signed_tokens.h"
#include "sim/env/sim.h"

#include "unit.h"

#define TTL 100

static bool is_of(struct tokens *tokens, const char *text, const char *user, mono_ns now)
{
    /* The copy has no terminator, so that ASan sees a read past its end. */
    size_t len = strlen(text);
    uint8_t *copy = len == 0 ? NULL : memcpy(mem_alloc(len), text, len);
    bool is_same = slice_eq_str(tokens_user(tokens, slice_of(copy, len), now), user);
    mem_free(copy);
    return is_same;
}

TEST(tokens, a_token_lasts_for_its_ttl_after_each_use_however_many_expire_with_it)
{
    struct tokens *tokens = tokens_new(TTL, 1);
    for (char text[] = "A.1"; text[0] <= 'z'; text[0]++) {
        tokens_add(tokens, slice_str(text), SLICE("u"), 0);
    }
    tokens_add(tokens, SLICE("A.1"), SLICE("other"), 0);
    tokens_add(tokens, SLICE("nobody.1"), SLICE_EMPTY, 0);
    assert_true(is_of(tokens, "A.1", "u", TTL - 1));
    assert_true(is_of(tokens, "z.1", "", TTL));
    assert_true(is_of(tokens, "A.1", "u", 2 * TTL - 2));
    assert_true(is_of(tokens, "A.1", "", 3 * TTL - 2));
    tokens_free(&tokens);
    tokens_free(&tokens);
}

TEST(tokens, the_digest_in_the_log_is_no_token)
{
    struct tokens *tokens = tokens_new(TTL, 1);
    char logged[TOKEN_DIGEST_LEN + 3] = {[TOKEN_DIGEST_LEN + 1] = '7'};
    tokens_digest(SLICE("letters"), logged);
    logged[TOKEN_DIGEST_LEN] = '.';
    tokens_add(tokens, slice_str(logged), SLICE("u"), 0);
    assert_true(is_of(tokens, "letters.7", "u", 0));
    const char *others[] = {logged, "letters.8", "letterz.7", "letters", ""};
    for (size_t i = 0; i < ARRAY_LEN(others); i++) {
        assert_true(is_of(tokens, others[i], "", 0));
    }
    tokens_free(&tokens);
}

#define HMAC "jwt,sign-method=HS256,priv-key=/key"

static bool accepts(const struct signed_tokens *tokens, struct buf *token, int64_t now_s)
{
    struct arena arena;
    struct slice user = SLICE_EMPTY;
    uint64_t revision = 0;
    arena_init(&arena);
    bool is_valid = signed_tokens_check(tokens, buf_slice(token), now_s * (int64_t)NS_PER_SEC,
                                        &arena, &user, &revision, NULL) == ERR_OK;
    assert_true(!is_valid || (slice_eq_str(user, "u") && revision == 7));
    arena_fini(&arena);
    return is_valid;
}

static void check_claims(const struct signed_tokens *tokens, int64_t ttl_s)
{
    static const char *const incomplete[] = {"{\"revision\":7}", "{\"username\":\"u\"}"};
    struct buf token = {0};
    struct jwt_key *key = NULL;
    assert_int_equal(signed_tokens_issue(tokens, SLICE("u"), 7, 0, &token), ERR_OK);
    assert_true(accepts(tokens, &token, ttl_s - 1));
    assert_false(accepts(tokens, &token, ttl_s + 1));
    assert_int_equal(jwt_key_new("HS256", SLICE("secret"), SLICE_EMPTY, &key, NULL), ERR_OK);
    for (size_t i = 0; i < ARRAY_LEN(incomplete); i++) {
        buf_reset(&token);
        assert_int_equal(jwt_sign(key, slice_str(incomplete[i]), &token), ERR_OK);
        assert_false(accepts(tokens, &token, 0));
    }
    jwt_key_free(&key);
    buf_fini(&token);
}

TEST(signed_tokens, a_valid_setting_gives_tokens_of_its_ttl_and_any_other_is_refused)
{
    static const struct {
        const char *setting;
        int64_t ttl_s; /* 0: invalid */
    } cases[] = {{HMAC, 300},
                 {HMAC ",unknown=1,ttl=10s", 10},
                 {HMAC ",ttl=soon", 0},
                 {HMAC ",ttl=1s,ttl=1s", 0},
                 {HMAC ",pub-key=/missing", 0},
                 {"jwt,priv-key=/key", 0}};
    struct disk *disk = sim_disk_new();
    struct env *env = sim_env_new(1, disk);
    struct loop *loop = loop_new(env);
    assert_int_equal(disk_write_file(disk, "/key", SLICE("secret"), NULL), ERR_OK);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct signed_tokens *tokens = NULL;
        struct errbuf why;
        enum err err =
            signed_tokens_new(env, loop, &(struct log){0}, cases[i].setting, &tokens, &why);
        assert_int_equal(err == ERR_OK, cases[i].ttl_s > 0);
        if (err == ERR_OK) {
            check_claims(tokens, cases[i].ttl_s);
        }
        signed_tokens_free(&tokens);
    }
    loop_free(&loop);
    sim_env_free(&env);
    sim_disk_free(&disk);
}
