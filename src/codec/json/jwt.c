#include "codec/json/jwt.h"

#include "base/digest.h"
#include "base/text/json_writer.h"

#include <math.h>
#include <openssl/ecdsa.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <openssl/x509.h>

enum family {
    HMAC_SHA,
    RSA_PKCS1,
    RSA_PSS,
    ECDSA,
    EDDSA,
};

struct method {
    const char *name;
    enum family family;
    const EVP_MD *(*digest)(void);
    int key_bits; /* of the one curve that ES... allows */
};

static const struct method methods[] = {
    {"HS256", HMAC_SHA, EVP_sha256, 0},  {"HS384", HMAC_SHA, EVP_sha384, 0},
    {"HS512", HMAC_SHA, EVP_sha512, 0},  {"RS256", RSA_PKCS1, EVP_sha256, 0},
    {"RS384", RSA_PKCS1, EVP_sha384, 0}, {"RS512", RSA_PKCS1, EVP_sha512, 0},
    {"PS256", RSA_PSS, EVP_sha256, 0},   {"PS384", RSA_PSS, EVP_sha384, 0},
    {"PS512", RSA_PSS, EVP_sha512, 0},   {"ES256", ECDSA, EVP_sha256, 256},
    {"ES384", ECDSA, EVP_sha384, 384},   {"ES512", ECDSA, EVP_sha512, 521},
    {"EdDSA", EDDSA, NULL, 0},
};

/* A token replaces the one with the same slot, which then costs a verification again. */
#define VERIFIED_SLOTS 4096

struct jwt_key {
    const struct method *method;
    struct buf secret;                            /* of an HMAC */
    EVP_PKEY *pair;                               /* NULL: tokens are only checked */
    EVP_PKEY *public;                             /* may be `pair` */
    uint8_t verified[VERIFIED_SLOTS][SHA256_LEN]; /* digests of whole tokens */
};

/* ---- keys ------------------------------------------------------------------------------------ */

static EVP_PKEY *read_private(struct slice pem)
{
    BIO *bio = BIO_new_mem_buf(pem.data, (int)pem.len);
    EVP_PKEY *key = PEM_read_bio_PrivateKey(bio, NULL, NULL, (void *)(uintptr_t)"");
    BIO_free(bio);
    return key;
}

/* A public key, or the one in a certificate. */
static EVP_PKEY *read_public(struct slice pem)
{
    BIO *bio = BIO_new_mem_buf(pem.data, (int)pem.len);
    EVP_PKEY *key = PEM_read_bio_PUBKEY(bio, NULL, NULL, NULL);
    BIO_free(bio);
    if (key == NULL) {
        bio = BIO_new_mem_buf(pem.data, (int)pem.len);
        X509 *cert = PEM_read_bio_X509(bio, NULL, NULL, NULL);
        key = cert == NULL ? NULL : X509_get_pubkey(cert);
        X509_free(cert);
        BIO_free(bio);
    }
    return key;
}

static bool fits(const struct method *method, const EVP_PKEY *key)
{
    int type = EVP_PKEY_get_base_id(key);
    switch (method->family) {
    case ECDSA:
        return type == EVP_PKEY_EC && EVP_PKEY_get_bits(key) == method->key_bits;
    case EDDSA:
        return type == EVP_PKEY_ED25519;
    case RSA_PKCS1:
    case RSA_PSS:
        return type == EVP_PKEY_RSA;
    case HMAC_SHA:
        break;
    }
    return false;
}

static FALLIBLE read_keys(struct jwt_key *key, struct slice private_key, struct slice public_key,
                          struct errbuf *why)
{
    const char *name = key->method->name;
    if (private_key.len == 0 && public_key.len == 0) {
        return errf(why, ERR_INVALID, "auth: missing key data");
    }
    if (private_key.len > 0) {
        key->pair = read_private(private_key);
        if (key->pair == NULL || !fits(key->method, key->pair)) {
            return errf(why, ERR_INVALID, "auth: priv-key contains no private key for %s", name);
        }
    }
    if (public_key.len > 0) {
        key->public = read_public(public_key);
        if (key->public == NULL || !fits(key->method, key->public)) {
            return errf(why, ERR_INVALID, "auth: pub-key contains no public key for %s", name);
        }
    }
    if (key->pair != NULL && key->public != NULL && EVP_PKEY_eq(key->pair, key->public) != 1) {
        return errf(why, ERR_INVALID, "auth: public and private keys don't match");
    }
    if (key->public == NULL) {
        EVP_PKEY_up_ref(key->pair);
        key->public = key->pair;
    }
    return ERR_OK;
}

FALLIBLE jwt_key_new(const char *method, struct slice private_key, struct slice public_key,
                     struct jwt_key **out, struct errbuf *why)
{
    struct jwt_key *key = NEW(struct jwt_key);
    enum err err = ERR_OK;
    *out = NULL;
    for (size_t i = 0; i < ARRAY_LEN(methods); i++) {
        if (strcmp(method, methods[i].name) == 0) {
            key->method = &methods[i];
        }
    }
    if (key->method == NULL) {
        err = errf(why, ERR_INVALID, "auth: invalid auth signature method: \"%s\"", method);
    } else if (key->method->family != HMAC_SHA) {
        err = read_keys(key, private_key, public_key, why);
    } else if (private_key.len == 0) {
        err = errf(why, ERR_INVALID, "auth: missing key data");
    } else {
        buf_append_slice(&key->secret, private_key);
    }
    if (err != ERR_OK) {
        jwt_key_free(&key);
        return err;
    }
    *out = key;
    return ERR_OK;
}

void jwt_key_free(struct jwt_key **key)
{
    if (*key != NULL) {
        buf_fini(&(*key)->secret);
        EVP_PKEY_free((*key)->pair);
        EVP_PKEY_free((*key)->public);
        mem_free(*key);
        *key = NULL;
    }
}

/* ---- signatures ------------------------------------------------------------------------------ */

static const EVP_MD *digest_of(const struct method *method)
{
    return method->digest == NULL ? NULL : method->digest();
}

static void hmac(const struct jwt_key *key, struct slice text, struct buf *out)
{
    unsigned len = 0;
    uint8_t *at = buf_reserve(out, EVP_MAX_MD_SIZE);
    ASSERT(HMAC(digest_of(key->method), key->secret.data, (int)key->secret.len, text.data, text.len,
                at, &len) != NULL);
    buf_extend(out, len);
}

/* RFC 7518 section 3.5 requires a salt as long as the digest, but other issuers may use another length. */
static bool set_padding(const struct jwt_key *key, EVP_PKEY_CTX *how, int salt_len)
{
    return key->method->family != RSA_PSS ||
           (EVP_PKEY_CTX_set_rsa_padding(how, RSA_PKCS1_PSS_PADDING) == 1 &&
            EVP_PKEY_CTX_set_rsa_pss_saltlen(how, salt_len) == 1);
}

/* An ECDSA signature is two numbers: in ASN.1 for OpenSSL, side by side in a token. */
static size_t number_len(const struct jwt_key *key)
{
    return ((size_t)key->method->key_bits + 7) / 8;
}

static void asn1_to_pair(const struct jwt_key *key, struct buf *signature)
{
    size_t len = number_len(key);
    const uint8_t *at = signature->data;
    ECDSA_SIG *pair = d2i_ECDSA_SIG(NULL, &at, (long)signature->len);
    ASSERT(pair != NULL);
    buf_reset(signature);
    uint8_t *out = buf_extend(signature, 2 * len);
    BN_bn2binpad(ECDSA_SIG_get0_r(pair), out, (int)len);
    BN_bn2binpad(ECDSA_SIG_get0_s(pair), out + len, (int)len);
    ECDSA_SIG_free(pair);
}

static bool pair_to_asn1(const struct jwt_key *key, struct buf *signature)
{
    size_t len = number_len(key);
    if (signature->len != 2 * len) {
        return false;
    }
    ECDSA_SIG *pair = ECDSA_SIG_new();
    BIGNUM *r = BN_bin2bn(signature->data, (int)len, NULL);
    BIGNUM *s = BN_bin2bn(signature->data + len, (int)len, NULL);
    ASSERT(ECDSA_SIG_set0(pair, r, s) == 1);
    buf_reset(signature);
    int size = i2d_ECDSA_SIG(pair, NULL);
    ASSERT(size > 0);
    uint8_t *at = buf_extend(signature, (size_t)size);
    i2d_ECDSA_SIG(pair, &at);
    ECDSA_SIG_free(pair);
    return true;
}

static void sign(const struct jwt_key *key, struct slice text, struct buf *out)
{
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    EVP_PKEY_CTX *how = NULL; /* owned by ctx */
    size_t len = 0;
    bool is_ok = EVP_DigestSignInit(ctx, &how, digest_of(key->method), NULL, key->pair) == 1 &&
                 set_padding(key, how, RSA_PSS_SALTLEN_DIGEST) &&
                 EVP_DigestSign(ctx, NULL, &len, text.data, text.len) == 1 &&
                 EVP_DigestSign(ctx, buf_reserve(out, len), &len, text.data, text.len) == 1;
    ASSERT(is_ok);
    buf_extend(out, len);
    EVP_MD_CTX_free(ctx);
    if (key->method->family == ECDSA) {
        asn1_to_pair(key, out);
    }
}

static bool is_signed(const struct jwt_key *key, struct slice text, struct buf *signature)
{
    if (key->method->family == HMAC_SHA) {
        struct buf right = {0};
        hmac(key, text, &right);
        bool is_same = signature->len == right.len &&
                       CRYPTO_memcmp(signature->data, right.data, right.len) == 0;
        buf_fini(&right);
        return is_same;
    }
    if (signature->len == 0 || (key->method->family == ECDSA && !pair_to_asn1(key, signature))) {
        return false;
    }
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    EVP_PKEY_CTX *how = NULL;
    bool is_good =
        EVP_DigestVerifyInit(ctx, &how, digest_of(key->method), NULL, key->public) == 1 &&
        set_padding(key, how, RSA_PSS_SALTLEN_AUTO) &&
        EVP_DigestVerify(ctx, signature->data, signature->len, text.data, text.len) == 1;
    EVP_MD_CTX_free(ctx);
    return is_good;
}

/* ---- the compact form: header.claims.signature, each in base64 for URLs, without padding ------ */

static void put_part(struct slice data, struct buf *out)
{
    size_t start = out->len;
    base64_encode(data, out);
    while (out->len > start && out->data[out->len - 1] == '=') {
        out->len--;
    }
    for (size_t i = start; i < out->len; i++) {
        uint8_t c = out->data[i];
        out->data[i] = c == '+' ? '-' : c == '/' ? '_' : c;
    }
}

static bool get_part(struct slice text, struct buf *out)
{
    struct buf plain = {0};
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        bool is_other = c == '+' || c == '/' || c == '='; /* valid only in standard base64 */
        buf_append_byte(&plain, is_other ? '!' : c == '-' ? '+' : c == '_' ? '/' : c);
    }
    while (plain.len % 4 != 0) {
        buf_append_byte(&plain, '=');
    }
    bool is_good = base64_decode(buf_slice(&plain), out) == ERR_OK;
    buf_fini(&plain);
    return is_good;
}

FALLIBLE jwt_sign(const struct jwt_key *key, struct slice claims, struct buf *out)
{
    struct buf text = {0};
    struct buf signature = {0};
    if (key->method->family != HMAC_SHA && key->pair == NULL) {
        return ERR_INVALID;
    }
    struct json_writer json = json_begin_object(&text, JSON_ESCAPE_GO);
    json_put_str(&json, "alg", key->method->name);
    json_put_str(&json, "typ", "JWT");
    json_end(&json);
    size_t start = out->len;
    put_part(buf_slice(&text), out);
    buf_append_byte(out, '.');
    put_part(claims, out);
    struct slice signed_part = slice_skip(buf_slice(out), start);
    if (key->method->family == HMAC_SHA) {
        hmac(key, signed_part, &signature);
    } else {
        sign(key, signed_part, &signature);
    }
    buf_append_byte(out, '.');
    put_part(buf_slice(&signature), out);
    buf_fini(&text);
    buf_fini(&signature);
    return ERR_OK;
}

static FALLIBLE parse_part(struct slice text, struct arena *arena, struct json **out,
                           struct errbuf *why)
{
    struct buf data = {0};
    enum err err = ERR_INVALID;
    if (!get_part(text, &data)) {
        err = errf(why, ERR_INVALID, "illegal base64 data");
    } else if (json_parse(arena, buf_slice(&data), out, why) == ERR_OK) {
        err = (*out)->kind == JSON_OBJECT
                  ? ERR_OK
                  : errf(why, ERR_INVALID, "the JWT's header or payload is not a JSON object");
    }
    buf_fini(&data);
    return err;
}

/* Reads a claim in seconds, which may have a fraction, or `other` if it is not a number. Returns false if it is absent. */
static bool get_seconds(const struct json *claims, const char *name, double other, double *out)
{
    const struct json *claim = json_get(claims, name);
    if (claim == NULL || claim->kind == JSON_NULL) {
        return false;
    }
    *out = claim->kind == JSON_INT      ? (double)claim->integer
           : claim->kind == JSON_UINT   ? (double)claim->uinteger
           : claim->kind == JSON_DOUBLE ? claim->number
                                        : other;
    return true;
}

/* `signature` is the last part of `token`. */
static bool has_valid_signature(struct jwt_key *key, struct slice token, struct slice signature)
{
    uint8_t digest[SHA256_LEN];
    sha256(token, digest);
    uint8_t *slot = key->verified[get_le32(digest) % VERIFIED_SLOTS];
    if (CRYPTO_memcmp(slot, digest, SHA256_LEN) == 0) {
        return true;
    }
    struct buf bytes = {0};
    bool is_valid = get_part(signature, &bytes) &&
                    is_signed(key, slice_of(token.data, token.len - signature.len - 1), &bytes);
    buf_fini(&bytes);
    if (is_valid) {
        memcpy(slot, digest, SHA256_LEN);
    }
    return is_valid;
}

FALLIBLE jwt_verify(struct jwt_key *key, struct slice token, int64_t now_s, struct arena *arena,
                    const struct json **claims_out, struct errbuf *why)
{
    struct slice header;
    struct slice body;
    struct slice signature = slice_split(slice_split(token, '.', &header), '.', &body);
    struct json *fields = NULL;
    struct json *claims = NULL;
    double seconds;
    if (signature.data == NULL || memchr(signature.data, '.', signature.len) != NULL) {
        return errf(why, ERR_INVALID, "token contains an invalid number of segments");
    }
    TRY(parse_part(header, arena, &fields, why));
    if (!slice_eq_str(json_string_or(json_get(fields, "alg"), SLICE_EMPTY), key->method->name)) {
        return errf(why, ERR_INVALID, "invalid signing method");
    }
    if (!has_valid_signature(key, token, signature)) {
        return errf(why, ERR_INVALID, "signature is invalid");
    }
    TRY(parse_part(body, arena, &claims, why));
    if (get_seconds(claims, "exp", -INFINITY, &seconds) && (double)now_s >= seconds) {
        return errf(why, ERR_INVALID, "token is expired");
    }
    if (get_seconds(claims, "nbf", INFINITY, &seconds) && (double)now_s < seconds) {
        return errf(why, ERR_INVALID, "token is not valid yet");
    }
    *claims_out = claims;
    return ERR_OK;
}
