#include "base/digest.h"

#include "base/mem.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

uint64_t fnv1a64(const void *data, size_t len)
{
    const uint8_t *at = data;
    uint64_t hash = 0xcbf29ce484222325u;
    for (size_t i = 0; i < len; i++) {
        hash = (hash ^ at[i]) * 0x100000001b3u;
    }
    return hash;
}

uint64_t hash64(uint64_t seed, struct slice data)
{
    return XXH3_64bits_withSeed(data.data, data.len, seed);
}

static void digest(const EVP_MD *kind, struct slice data, uint8_t *out)
{
    if (EVP_Digest(data.data, data.len, out, NULL, kind, NULL) != 1) {
        fatal("OpenSSL provides no %s; check its configuration (openssl.cnf, OPENSSL_CONF)",
              EVP_MD_get0_name(kind));
    }
}

#ifdef STATIC_PROGRAMS
/* The host's configuration is for another OpenSSL, and may name providers that cannot be loaded. */
__attribute__((constructor)) static void ignore_host_configuration(void)
{
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, NULL);
}
#endif

void crypto_skip_exit_cleanup(void)
{
    /* If this fails, so does the first use of OpenSSL, which reports it. */
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
}

bool secret_equal(struct slice a, struct slice b)
{
    return a.len == b.len && CRYPTO_memcmp(a.data, b.data, a.len) == 0;
}

void sha1(struct slice data, uint8_t out[SHA1_LEN])
{
    digest(EVP_sha1(), data, out);
}

void sha256(struct slice data, uint8_t out[SHA256_LEN])
{
    digest(EVP_sha256(), data, out);
}

struct sha256 {
    EVP_MD_CTX *ctx;
};

struct sha256 *sha256_new(void)
{
    struct sha256 *sha = NEW(struct sha256);
    sha->ctx = EVP_MD_CTX_new();
    ASSERT(sha->ctx != NULL);
    ASSERT(EVP_DigestInit_ex(sha->ctx, EVP_sha256(), NULL) == 1);
    return sha;
}

void sha256_update(struct sha256 *sha, const void *data, size_t len)
{
    ASSERT(EVP_DigestUpdate(sha->ctx, data, len) == 1);
}

void sha256_final(struct sha256 *sha, uint8_t out[SHA256_LEN])
{
    ASSERT(EVP_DigestFinal_ex(sha->ctx, out, NULL) == 1);
    ASSERT(EVP_DigestInit_ex(sha->ctx, EVP_sha256(), NULL) == 1);
}

void sha256_free(struct sha256 **sha)
{
    if (*sha != NULL) {
        EVP_MD_CTX_free((*sha)->ctx);
        mem_free(*sha);
        *sha = NULL;
    }
}

void base64_encode(struct slice data, struct buf *out)
{
    enum { STEP = 3 << 20 }; /* OpenSSL's lengths are ints. */
    for (size_t at = 0; at < data.len; at += STEP) {
        size_t len = data.len - at < STEP ? data.len - at : STEP;
        uint8_t *text = buf_reserve(out, (len + 2) / 3 * 4 + 1); /* OpenSSL appends a 0. */
        out->len += (size_t)EVP_EncodeBlock(text, data.data + at, (int)len);
    }
}

/* The value of each base64 digit plus 1, and 0 for other bytes. */
static const uint8_t base64_values[256] = {
    ['A'] = 1,  ['B'] = 2,  ['C'] = 3,  ['D'] = 4,  ['E'] = 5,  ['F'] = 6,  ['G'] = 7,  ['H'] = 8,
    ['I'] = 9,  ['J'] = 10, ['K'] = 11, ['L'] = 12, ['M'] = 13, ['N'] = 14, ['O'] = 15, ['P'] = 16,
    ['Q'] = 17, ['R'] = 18, ['S'] = 19, ['T'] = 20, ['U'] = 21, ['V'] = 22, ['W'] = 23, ['X'] = 24,
    ['Y'] = 25, ['Z'] = 26, ['a'] = 27, ['b'] = 28, ['c'] = 29, ['d'] = 30, ['e'] = 31, ['f'] = 32,
    ['g'] = 33, ['h'] = 34, ['i'] = 35, ['j'] = 36, ['k'] = 37, ['l'] = 38, ['m'] = 39, ['n'] = 40,
    ['o'] = 41, ['p'] = 42, ['q'] = 43, ['r'] = 44, ['s'] = 45, ['t'] = 46, ['u'] = 47, ['v'] = 48,
    ['w'] = 49, ['x'] = 50, ['y'] = 51, ['z'] = 52, ['0'] = 53, ['1'] = 54, ['2'] = 55, ['3'] = 56,
    ['4'] = 57, ['5'] = 58, ['6'] = 59, ['7'] = 60, ['8'] = 61, ['9'] = 62, ['+'] = 63, ['/'] = 64,
};

/* Returns false if one of the four digits is invalid. */
static inline bool base64_group(const uint8_t *digits, uint8_t *out)
{
    /* An invalid digit wraps around, and sets the highest bit. */
    uint32_t word = (base64_values[digits[0]] - 1u) << 18 | (base64_values[digits[1]] - 1u) << 12 |
                    (base64_values[digits[2]] - 1u) << 6 | (base64_values[digits[3]] - 1u);
    out[0] = (uint8_t)(word >> 16);
    out[1] = (uint8_t)(word >> 8);
    out[2] = (uint8_t)word;
    return word >> 31 == 0;
}

/* EVP_DecodeBlock() is not used, because it accepts padding anywhere and skips blanks. */
FALLIBLE base64_decode(struct slice text, struct buf *out)
{
    if (text.len % 4 != 0) {
        return ERR_INVALID;
    }
    if (text.len == 0) {
        return ERR_OK;
    }
    uint8_t last[4];
    memcpy(last, text.data + text.len - sizeof(last), sizeof(last));
    size_t padding = last[3] != '=' ? 0 : last[2] != '=' ? 1 : 2;
    memset(last + sizeof(last) - padding, 'A', padding);
    uint8_t *at = buf_reserve(out, text.len / 4 * 3);
    for (size_t i = 0; i + sizeof(last) < text.len; i += 4, at += 3) {
        if (!base64_group(text.data + i, at)) {
            return ERR_INVALID;
        }
    }
    if (!base64_group(last, at)) {
        return ERR_INVALID;
    }
    out->len += text.len / 4 * 3 - padding;
    return ERR_OK;
}
