#include "storage/password_file.h"

#include "base/password.h"
#include "base/text/password_line.h"
#include "base/text/utf8.h"
#include "storage/side_file.h"

#define PASSWORD_FILE_MAX ((size_t)64 << 10) /* bytes; a larger file is rejected as a mistake */
#define BCRYPT_HASH_LEN 60

static bool has_leading_or_trailing_blank(struct slice password)
{
    /* The last two are the no-break space and the zero-width space, which come with copied text. */
    static const char *const blanks[] = {" ", "\t", "\r", "\xc2\xa0", "\xe2\x80\x8b"};
    for (size_t i = 0; i < ARRAY_LEN(blanks); i++) {
        struct slice blank = slice_str(blanks[i]);
        if (password.len >= blank.len &&
            (slice_starts(password, blank) ||
             slice_eq(slice_skip(password, password.len - blank.len), blank))) {
            return true;
        }
    }
    return false;
}

static void warn_if_hard_to_type(const struct log *log, const char *path, struct slice password)
{
    struct log_field remedy =
        log_str("remedy", "correct the file; if the password is already set, change it with "
                          "etcdctl user passwd or etcdutl reset-root-password");
    if (has_leading_or_trailing_blank(password)) {
        LOG_WARN(log,
                 "the password file has a leading or trailing blank, which is part of the password",
                 log_str("path", path), remedy);
    }
    if (!utf8_valid(password)) {
        LOG_WARN(log,
                 "the password file is not valid UTF-8, so most clients cannot send the password",
                 log_str("path", path), remedy);
    }
}

FALLIBLE password_file_read(struct disk *disk, const struct log *log, const char *path,
                            struct arena *arena, const char **out, struct errbuf *why)
{
    struct buf text = {0};
    enum err err = disk_read_file(disk, path, PASSWORD_FILE_MAX, &text, why);
    if (err == ERR_OK && password_line(&text, why) != ERR_OK) {
        err = errf(why, ERR_INVALID, "%s must contain one line of text: the password, in UTF-8",
                   path);
    }
    /* Drop a final LF or CRLF. */
    size_t len = text.len;
    len -= len > 0 && text.data[len - 1] == '\n';
    len -= len > 0 && len < text.len && text.data[len - 1] == '\r';
    if (err == ERR_OK && len == 0) {
        err = errf(why, ERR_INVALID, "%s is empty", path);
    } else if (err == ERR_OK && memchr(text.data, '\n', len) != NULL) {
        err = errf(why, ERR_INVALID, "%s must contain one line of text: the password", path);
    } else if (err == ERR_OK) {
        warn_if_hard_to_type(log, path, slice_of(text.data, len));
        *out = arena_strndup(arena, (const char *)text.data, len);
    }
    buf_fini(&text);
    return err;
}

FALLIBLE password_file_hash_text(struct env *env, const char *password, unsigned cost,
                                 struct arena *arena, const char **out, struct errbuf *why)
{
    uint8_t salt[PASSWORD_SALT_LEN];
    struct buf hash = {0};
    env_random(env, salt, sizeof(salt));
    enum err err = password_hash(password, cost, salt, &hash);
    if (err == ERR_OK) {
        *out = arena_printf(arena, "%s", buf_cstr(&hash));
    }
    buf_fini(&hash);
    return err == ERR_OK ? ERR_OK : errf(why, err, "cannot hash the password");
}

FALLIBLE password_file_hash(struct env *env, const struct log *log, const char *path, unsigned cost,
                            struct arena *arena, const char **out, struct errbuf *why)
{
    const char *password = "";
    TRY(password_file_read(env->disk, log, path, arena, &password, why));
    if (strlen(password) > PASSWORD_LEN_MAX) {
        return errf(why, ERR_INVALID, "the password in %s is longer than %d bytes", path,
                    PASSWORD_LEN_MAX);
    }
    return password_file_hash_text(env, password, cost, arena, out, why);
}

FALLIBLE password_file_load_reset(struct disk *disk, const char *member_dir, struct arena *arena,
                                  const char **out, const char **replaces_out, struct errbuf *why)
{
    struct buf hash = {0};
    enum err err =
        side_file_read(disk, member_dir, SIDE_FILE_ROOT_PASSWORD, PASSWORD_FILE_MAX, &hash, why);
    /* The file is a hash, optionally followed by a NUL and the hash that it replaces. `text` ends at that NUL. */
    const char *text = buf_cstr(&hash);
    if (err == ERR_OK && (strlen(text) != BCRYPT_HASH_LEN || strncmp(text, "$2", 2) != 0)) {
        err = errf(why, ERR_CORRUPT, "%s/%s does not contain a bcrypt hash", member_dir,
                   side_file_name(SIDE_FILE_ROOT_PASSWORD));
    } else if (err == ERR_OK) {
        *out = arena_printf(arena, "%s", text);
        *replaces_out = hash.len > BCRYPT_HASH_LEN
                            ? arena_printf(arena, "%s", text + BCRYPT_HASH_LEN + 1)
                            : NULL;
    }
    buf_fini(&hash);
    return err;
}
