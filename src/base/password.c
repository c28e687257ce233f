#include "base/password.h"

#include "base/digest.h"
#include "base/mem.h"

#include <crypt.h>

/* Runs bcrypt with `setting`, the version, cost and salt of a hash. Returns the hash, which points into `data`, or
 * NULL. The password is truncated, because bcrypt uses only 72 bytes and crypt_r() refuses 512 or more. */
static const char *run_bcrypt(const char *password, const char *setting, struct crypt_data *data)
{
    char truncated[PASSWORD_LEN_MAX + 1] = {0};
    memcpy(truncated, password, strnlen(password, PASSWORD_LEN_MAX));
    const char *out = crypt_r(truncated, setting, data);
    mem_clear(truncated, sizeof(truncated));
    return out == NULL || out[0] == '*' ? NULL : out;
}

/* Appends the salt in bcrypt's own base64: 128 bits in 22 characters. Not every C library can do that. */
static void salt_write(struct buf *out, const uint8_t salt[PASSWORD_SALT_LEN])
{
    static const char digits[] = "./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    unsigned bits = 0;
    unsigned count = 0;
    for (size_t i = 0; i < PASSWORD_SALT_LEN; i++) {
        bits = bits << 8 | salt[i];
        for (count += 8; count >= 6; count -= 6) {
            buf_append(out, &digits[bits >> (count - 6) & 63], 1);
        }
    }
    buf_append(out, &digits[bits << (6 - count) & 63], 1);
}

FALLIBLE password_hash(const char *password, unsigned cost, const uint8_t salt[PASSWORD_SALT_LEN],
                       struct buf *out)
{
    if (cost < PASSWORD_COST_MIN || cost > PASSWORD_COST_MAX) {
        return ERR_INVALID;
    }
    struct buf setting = {0};
    struct crypt_data *data = NEW(struct crypt_data);
    buf_printf(&setting, "$2a$%02u$", cost);
    salt_write(&setting, salt);
    const char *hashed = run_bcrypt(password, buf_cstr(&setting), data);
    if (hashed != NULL) {
        buf_append_str(out, hashed);
    }
    buf_fini(&setting);
    mem_free(data);
    return hashed == NULL ? ERR_INVALID : ERR_OK;
}

/* A bcrypt text is "$2a$10$", 22 characters of salt and 31 of digest. */
enum { COST_AND_SALT_LEN = 3 + 22, DIGEST_LEN = 31 };

/* Appends the setting for crypt_r() and finds the digest. Returns false if `hashed` is not bcrypt.
 *
 * An administrator can store any bytes as a hash, and crypt_r() alone would also accept DES or MD5.
 * Compatibility: Go's bcrypt ignores the minor version, the separators after it, and trailing bytes. */
static bool hash_parse(struct slice hashed, struct buf *setting, struct slice *digest_out)
{
    if (hashed.len < 3 || hashed.data[0] != '$' || hashed.data[1] > '2') {
        return false;
    }
    /* The prefix is "$2$", or has a minor version, as in "$2a$". */
    size_t version_len = hashed.data[2] == '$' ? 3 : 4;
    if (hashed.len < version_len + COST_AND_SALT_LEN + DIGEST_LEN) {
        return false;
    }
    const uint8_t *cost = hashed.data + version_len;
    buf_append_str(setting, hashed.data[2] == 'a' ? "$2a$" : "$2b$");
    buf_append(setting, cost, 2);
    buf_append_byte(setting, '$');
    buf_append(setting, cost + 3, COST_AND_SALT_LEN - 3);
    *digest_out = slice_of(cost + COST_AND_SALT_LEN, DIGEST_LEN);
    return true;
}

bool password_matches(const char *password, struct slice hashed)
{
    struct buf setting = {0};
    struct slice digest = SLICE_EMPTY;
    struct crypt_data *data = NEW(struct crypt_data);
    const char *computed = hash_parse(hashed, &setting, &digest)
                               ? run_bcrypt(password, buf_cstr(&setting), data)
                               : NULL;
    bool is_complete = computed != NULL && strlen(computed) == setting.len + DIGEST_LEN;
    bool is_equal =
        is_complete && secret_equal(slice_of(computed + setting.len, digest.len), digest);
    buf_fini(&setting);
    mem_free(data);
    return is_equal && password[0] != '\0';
}
