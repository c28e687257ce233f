#include "codec/json/jwt.h"

#include "base/digest.h"
#include "unit.h"

#include <openssl/evp.h>
#include <openssl/pem.h>

#define NOW 1700000000

static struct jwt_key *hmac_key(const char *method, struct slice secret)
{
    struct jwt_key *key = NULL;
    assert_int_equal(jwt_key_new(method, secret, SLICE_EMPTY, &key, NULL), ERR_OK);
    return key;
}

static const char *refusal(struct jwt_key *key, const char *token, int64_t now_s)
{
    static struct errbuf why;
    const struct json *claims = NULL;
    struct arena arena;
    arena_init(&arena);
    why.text[0] = '\0';
    enum err err = jwt_verify(key, slice_str(token), now_s, &arena, &claims, &why);
    arena_fini(&arena);
    return err == ERR_OK ? NULL : why.text;
}

/* RFC 7515, appendix A.1: made by others, with line breaks inside. */
TEST(jwt, the_example_of_the_rfc_is_read)
{
    static const char secret[] =
        "AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ+EstJQLr/T+1qS0gZH75aKtMN3Yj0iPS4hcgUu"
        "TwjAzZr1Z9CAow==";
    static const char token[] =
        "eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9."
        "eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA"
        "6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";
    struct buf plain = {0};
    assert_int_equal(base64_decode(slice_str(secret), &plain), ERR_OK);
    struct jwt_key *key = hmac_key("HS256", buf_slice(&plain));
    assert_null(refusal(key, token, 1300819379));
    assert_string_equal(refusal(key, token, 1300819380), "token is expired");
    jwt_key_free(&key);
    key = hmac_key("HS384", buf_slice(&plain));
    assert_string_equal(refusal(key, token, 0), "invalid signing method");
    jwt_key_free(&key);
    buf_fini(&plain);
}

struct pem {
    BIO *private_key;
    BIO *public_key;
};

static struct slice text_of(BIO *bio)
{
    char *data = NULL;
    long len = BIO_get_mem_data(bio, &data);
    return slice_of(data, (size_t)len);
}

static void pem_init(struct pem *pem, const char *kind)
{
    EVP_PKEY *key = strncmp(kind, "P-", 2) == 0 ? EVP_PKEY_Q_keygen(NULL, NULL, "EC", kind)
                    : strcmp(kind, "RSA") == 0  ? EVP_PKEY_Q_keygen(NULL, NULL, kind, (size_t)2048)
                                                : EVP_PKEY_Q_keygen(NULL, NULL, kind);
    assert_non_null(key);
    pem->private_key = BIO_new(BIO_s_mem());
    pem->public_key = BIO_new(BIO_s_mem());
    assert_int_equal(PEM_write_bio_PrivateKey(pem->private_key, key, NULL, NULL, 0, NULL, NULL), 1);
    assert_int_equal(PEM_write_bio_PUBKEY(pem->public_key, key), 1);
    EVP_PKEY_free(key);
}

static void pem_fini(struct pem *pem)
{
    BIO_free(pem->private_key);
    BIO_free(pem->public_key);
}

TEST(jwt, each_method_signs_and_its_public_key_checks)
{
    static const char *const cases[][2] = {
        {"RS256", "RSA"},   {"RS512", "RSA"},   {"PS256", "RSA"},   {"PS384", "RSA"},
        {"ES256", "P-256"}, {"ES384", "P-384"}, {"ES512", "P-521"}, {"EdDSA", "ED25519"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct pem pem;
        struct jwt_key *signer = NULL;
        struct jwt_key *checker = NULL;
        struct buf token = {0};
        print_message("# %s\n", cases[i][0]);
        pem_init(&pem, cases[i][1]);
        assert_int_equal(
            jwt_key_new(cases[i][0], text_of(pem.private_key), SLICE_EMPTY, &signer, NULL), ERR_OK);
        assert_int_equal(
            jwt_key_new(cases[i][0], SLICE_EMPTY, text_of(pem.public_key), &checker, NULL), ERR_OK);
        assert_int_equal(jwt_sign(checker, SLICE("{}"), &token), ERR_INVALID);
        assert_int_equal(jwt_sign(signer, SLICE("{\"username\":\"ann\"}"), &token), ERR_OK);
        assert_null(refusal(signer, buf_cstr(&token), NOW));
        assert_null(refusal(checker, buf_cstr(&token), NOW));
        char *dot = strrchr((char *)token.data, '.');
        dot[10] = dot[10] == 'A' ? 'B' : 'A';
        assert_string_equal(refusal(checker, buf_cstr(&token), NOW), "signature is invalid");
        *dot = '\0';
        assert_string_equal(refusal(checker, (char *)token.data, NOW),
                            "token contains an invalid number of segments");
        buf_fini(&token);
        jwt_key_free(&signer);
        jwt_key_free(&checker);
        pem_fini(&pem);
    }
}

TEST(jwt, an_issued_token_is_the_standard_one)
{
    struct jwt_key *key = hmac_key("HS256", SLICE("secret"));
    struct buf token = {0};
    assert_int_equal(jwt_sign(key, SLICE("{}"), &token), ERR_OK);
    /* The header is {"alg":"HS256","typ":"JWT"}. */
    assert_string_equal(
        buf_cstr(&token),
        "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.e30.t-IDcSemACt8x4iTMCda8Yhe3iZaWbvV5XKSTbuAn0M");
    buf_fini(&token);
    jwt_key_free(&key);
}

/* A stranger who knows the public key signs with it as if it were the secret of an HMAC. */
TEST(jwt, a_token_may_not_choose_its_method)
{
    struct pem pem;
    struct jwt_key *checker = NULL;
    struct buf token = {0};
    pem_init(&pem, "RSA");
    assert_int_equal(jwt_key_new("RS256", SLICE_EMPTY, text_of(pem.public_key), &checker, NULL),
                     ERR_OK);
    struct jwt_key *forger = hmac_key("HS256", text_of(pem.public_key));
    assert_int_equal(jwt_sign(forger, SLICE("{\"username\":\"root\"}"), &token), ERR_OK);
    assert_string_equal(refusal(checker, buf_cstr(&token), NOW), "invalid signing method");
    /* {"alg":"none"}, with and without a signature */
    assert_string_equal(refusal(checker, "eyJhbGciOiJub25lIn0.e30.", NOW),
                        "invalid signing method");
    assert_string_equal(refusal(checker, "eyJhbGciOiJub25lIn0.e30.QQ", NOW),
                        "invalid signing method");
    assert_string_equal(refusal(checker, "", NOW), "token contains an invalid number of segments");
    assert_string_equal(refusal(checker, "..", NOW), "JSON: the input is empty");
    buf_fini(&token);
    jwt_key_free(&forger);
    jwt_key_free(&checker);
    pem_fini(&pem);
}

TEST(jwt, times_count_and_what_is_no_time_is_refused)
{
    static const struct {
        const char *claims;
        const char *refusal;
    } cases[] = {
        {"{}", NULL},
        {"{\"exp\":null}", NULL},
        {"{\"exp\":1700000000.5}", NULL},
        {"{\"exp\":1700000000}", "token is expired"},
        {"{\"exp\":\"1800000000\"}", "token is expired"},
        {"{\"nbf\":1700000000}", NULL},
        {"{\"nbf\":1700000001}", "token is not valid yet"},
        {"{\"nbf\":\"0\"}", "token is not valid yet"},
        {"[]", "the JWT's header or payload is not a JSON object"},
    };
    struct jwt_key *key = hmac_key("HS512", SLICE("secret"));
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf token = {0};
        print_message("# %s\n", cases[i].claims);
        assert_int_equal(jwt_sign(key, slice_str(cases[i].claims), &token), ERR_OK);
        const char *said = refusal(key, buf_cstr(&token), NOW);
        assert_string_equal(said == NULL ? "" : said,
                            cases[i].refusal == NULL ? "" : cases[i].refusal);
        buf_fini(&token);
    }
    jwt_key_free(&key);
}

TEST(jwt, keys_that_do_not_fit_are_refused)
{
    struct pem rsa;
    struct pem other;
    struct pem curve;
    pem_init(&rsa, "RSA");
    pem_init(&other, "RSA");
    pem_init(&curve, "P-384");
    const struct {
        const char *method;
        struct slice private_key;
        struct slice public_key;
        const char *refusal;
    } cases[] = {
        {"", SLICE("x"), SLICE_EMPTY, "auth: invalid auth signature method: \"\""},
        {"none", SLICE("x"), SLICE_EMPTY, "auth: invalid auth signature method: \"none\""},
        {"HS256", SLICE_EMPTY, SLICE("x"), "auth: missing key data"},
        {"RS256", SLICE_EMPTY, SLICE_EMPTY, "auth: missing key data"},
        {"RS256", SLICE("x"), SLICE_EMPTY, "auth: priv-key contains no private key for RS256"},
        {"ES256", text_of(rsa.private_key), SLICE_EMPTY,
         "auth: priv-key contains no private key for ES256"},
        {"ES256", SLICE_EMPTY, text_of(curve.public_key),
         "auth: pub-key contains no public key for ES256"},
        {"RS256", text_of(rsa.private_key), text_of(other.public_key),
         "auth: public and private keys don't match"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct jwt_key *key = NULL;
        struct errbuf why;
        assert_int_equal(
            jwt_key_new(cases[i].method, cases[i].private_key, cases[i].public_key, &key, &why),
            ERR_INVALID);
        assert_string_equal(why.text, cases[i].refusal);
        assert_null(key);
    }
    pem_fini(&rsa);
    pem_fini(&other);
    pem_fini(&curve);
}

TEST(jwt, a_verified_token_still_expires_and_vouches_for_no_other_token_or_key)
{
    struct jwt_key *key = hmac_key("HS256", SLICE("old"));
    struct jwt_key *rotated = hmac_key("HS256", SLICE("new"));
    struct buf token = {0};
    assert_int_equal(jwt_sign(key, SLICE("{\"nbf\":10,\"exp\":20}"), &token), ERR_OK);
    for (unsigned round = 0; round < 2; round++) {
        assert_null(refusal(key, buf_cstr(&token), 19));
        assert_string_equal(refusal(key, buf_cstr(&token), 20), "token is expired");
        assert_string_equal(refusal(key, buf_cstr(&token), 9), "token is not valid yet");
        assert_string_equal(refusal(rotated, buf_cstr(&token), 19), "signature is invalid");
        for (size_t i = 0; i < token.len; i++) {
            token.data[i] ^= 0x10;
            assert_non_null(refusal(key, buf_cstr(&token), 19));
            token.data[i] ^= 0x10;
        }
    }
    buf_fini(&token);
    jwt_key_free(&key);
    jwt_key_free(&rotated);
}
