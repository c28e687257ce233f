#include "offline/snapshot_file.h"

#include "backup/gzip/reader.h"
#include "backup/snapshot.h"
#include "base/digest.h"
#include "base/mem.h"
#include "storage/bolt/bolt.h"

#include <inttypes.h>

#define STEP ((size_t)1 << 20)
/* Pages are multiples of this size, so the size of a file shows whether a digest follows them. */
#define SECTOR 512
static_assert(STEP % SECTOR == 0, "a digest must not be split between two steps");
static_assert(STEP >= BOLT_HEAD_LEN, "the first step must contain the meta pages");

/* ---- what the file is ------------------------------------------------------------------------ */

#define MAGIC(bytes) bytes, sizeof(bytes) - 1
#define DECOMPRESS(tool) "is compressed with " tool "; decompress it first"

static const struct {
    size_t offset;
    const char *magic;
    size_t len;
    const char *diagnosis;
} formats[] = {
    {0, MAGIC("\x1f\x8b"), DECOMPRESS("gzip")},
    {0, MAGIC("\x28\xb5\x2f\xfd"), DECOMPRESS("zstd")},
    {0, MAGIC("\xfd\x37zXZ"), DECOMPRESS("xz")},
    {0, MAGIC("BZh"), DECOMPRESS("bzip2")},
    {0, MAGIC("\x04\x22\x4d\x18"), DECOMPRESS("lz4")},
    {0, MAGIC("PK\x03\x04"), "is a compressed zip archive; extract the snapshot first"},
    {257, MAGIC("ustar"), "is a tar archive; extract the snapshot first"},
    {0, MAGIC("age-encryption.org/"), "is encrypted with age; decrypt it first"},
    {0, MAGIC("-----BEGIN AGE"), "is encrypted with age; decrypt it first"},
    {0, MAGIC("-----BEGIN PGP MESSAGE"), "is encrypted with OpenPGP; decrypt it first"},
    {0, MAGIC("Salted__"), "is encrypted with OpenSSL; decrypt it first"},
    /* The bbolt magic number. This entry is reached only if the meta page is not valid. */
    {16, MAGIC("\xed\xda\x0c\xed"), "is truncated or corrupt: it has no valid meta page"},
};

/* Sets *out to the length of the database that begins with `head`. For any other file, the error names its format. */
static FALLIBLE read_length(const char *path, struct slice head, uint64_t *out, struct errbuf *why)
{
    if (bolt_copy_len(head, out)) {
        return ERR_OK;
    }
    if (head.len == 0) {
        return errf(why, ERR_CORRUPT, "%s is empty", path);
    }
    for (size_t i = 0; i < ARRAY_LEN(formats); i++) {
        if (head.len >= formats[i].offset + formats[i].len &&
            memcmp(head.data + formats[i].offset, formats[i].magic, formats[i].len) == 0) {
            return errf(why, ERR_CORRUPT, "%s %s", path, formats[i].diagnosis);
        }
    }
    return errf(why, ERR_CORRUPT, "%s is not an etcd snapshot: it does not begin with a database",
                path);
}

static FALLIBLE check_length(const char *path, uint64_t size, uint64_t database_len,
                             struct errbuf *why)
{
    return size >= database_len
               ? ERR_OK
               : errf(why, ERR_CORRUPT,
                      "%s is truncated: it has %" PRIu64 " of the database's %" PRIu64 " bytes",
                      path, size, database_len);
}

FALLIBLE snapshot_file_check(struct disk *disk, const char *path, struct errbuf *why)
{
    struct file_info info;
    struct backup_reader reader = {0};
    size_t len = 0;
    uint64_t database_len = 0;
    enum err err = ERR_OK;
    if (disk_stat(disk, path, &info, NULL) != ERR_OK ||
        backup_reader_open(disk, path, &reader, NULL) != ERR_OK) {
        backup_reader_close(&reader);
        return ERR_OK;
    }
    uint8_t *head = mem_alloc(BOLT_HEAD_LEN);
    if (backup_reader_read(&reader, head, BOLT_HEAD_LEN, &len, NULL) == ERR_OK) {
        err =
            len > 0 && info.size == 0
                ? errf(why, ERR_INVALID, "%s is a pipe or a device; save it to a file first", path)
                : read_length(path, slice_of(head, len), &database_len, why);
    }
    if (err == ERR_OK && reader.gzip == NULL) {
        err = check_length(path, info.size, database_len, why);
    }
    mem_free(head);
    backup_reader_close(&reader);
    return err;
}

/* ---- copying --------------------------------------------------------------------------------- */

struct copying {
    const struct snapshot_copy *copy;
    struct backup_reader source;
    struct file *target;   /* NULL if the source is only verified */
    struct sha256 *sha;    /* NULL if the hash is not checked */
    uint8_t *data;         /* STEP bytes */
    uint64_t database_len; /* the length of the database, according to its meta page */
    uint64_t copied;
    bool has_digest;
    uint8_t digest[SHA256_LEN]; /* the one in the source */
};

/* Reads the whole source, separates a trailing digest from it, and hashes and writes the rest as `c` requires. */
static FALLIBLE copy_all(struct copying *c, struct errbuf *why)
{
    uint64_t total = 0; /* It stays 0 for a pipe. */
    size_t len = STEP;
    TRY(file_size(c->source.file, &total, why));
    while (len == STEP) {
        TRY(backup_reader_read(&c->source, c->data, STEP, &len, why));
        if (c->copied == 0) {
            TRY(read_length(c->copy->source, slice_of(c->data, len), &c->database_len, why));
        }
        uint64_t done = c->source.offset;
        c->has_digest = len % SECTOR == SHA256_LEN;
        if (c->has_digest) {
            len -= SHA256_LEN;
            memcpy(c->digest, c->data + len, SHA256_LEN);
        }
        if (c->sha != NULL) {
            sha256_update(c->sha, c->data, len);
        }
        if (c->target != NULL) {
            TRY(file_pwrite(c->target, c->data, len, c->copied, why));
        }
        c->copied += len;
        if (c->copy->progress != NULL && done <= total) {
            c->copy->progress(c->copy->ctx, done, total);
        }
    }
    return ERR_OK;
}

/* Appends a digest as Go's %v prints it. */
static void print_digest(const uint8_t digest[SHA256_LEN], struct buf *out)
{
    for (size_t i = 0; i < SHA256_LEN; i++) {
        buf_printf(out, "%s%u", i == 0 ? "[" : " ", digest[i]);
    }
    buf_append_byte(out, ']');
}

static FALLIBLE check_digest(struct copying *c, struct errbuf *why)
{
    uint8_t got[SHA256_LEN];
    struct buf text = {0};
    sha256_final(c->sha, got);
    if (memcmp(c->digest, got, SHA256_LEN) == 0) {
        return ERR_OK;
    }
    print_digest(c->digest, &text);
    buf_append_str(&text, ", got ");
    print_digest(got, &text);
    enum err err = errf(why, ERR_CORRUPT, "expected sha256 %s", buf_cstr(&text));
    buf_fini(&text);
    return err;
}

/* Checks that a source without a complete digest ends at a sector boundary. */
static FALLIBLE check_end(const struct copying *c, struct errbuf *why)
{
    return c->copied % SECTOR == 0
               ? ERR_OK
               : errf(why, ERR_CORRUPT, "%s is truncated within its hash, or has trailing data",
                      c->copy->source);
}

/* Checks the length, the digest and the content. A missing digest is reported last, so that --skip-hash-check is
 * suggested only for a file that is otherwise usable. */
static FALLIBLE check_copy(struct copying *c, struct errbuf *why)
{
    const struct snapshot_copy *copy = c->copy;
    struct backup_snapshot_info info;
    TRY(check_length(copy->source, c->copied, c->database_len, why));
    if (c->has_digest && !copy->skip_hash_check) {
        TRY(check_digest(c, why));
    }
    enum err err = backup_snapshot_read_info(copy->disk, copy->target, &info, why);
    if (err == ERR_CORRUPT) {
        return err_wrap(why, err, "%s is corrupt, or is not an etcd snapshot", copy->source);
    }
    TRY(err);
    if (c->has_digest || copy->skip_hash_check) {
        return ERR_OK;
    }
    TRY(check_end(c, why));
    return errf(why, ERR_INVALID, "snapshot missing hash but --skip-hash-check=false");
}

FALLIBLE snapshot_file_copy(const struct snapshot_copy *copy, struct errbuf *why)
{
    struct copying c = {.copy = copy};
    enum err err = backup_reader_open(copy->disk, copy->source, &c.source, why);
    if (err == ERR_NOT_FOUND) {
        return errf(why, err, "open %s: no such file or directory", copy->source);
    }
    if (err != ERR_OK) {
        backup_reader_close(&c.source);
        return err;
    }
    c.sha = copy->skip_hash_check ? NULL : sha256_new();
    c.data = mem_alloc(STEP);
    err = disk_open(copy->disk, copy->target, FILE_WRITE | FILE_CREATE | FILE_TRUNCATE, &c.target,
                    why);
    err = err == ERR_OK ? copy_all(&c, why) : err;
    backup_reader_close(&c.source);
    file_close(&c.target);
    err = err == ERR_OK ? check_copy(&c, why) : err;
    mem_free(c.data);
    sha256_free(&c.sha);
    return err;
}

/* ---- verifying ------------------------------------------------------------------------------- */

static FALLIBLE verify_source(struct copying *c, struct errbuf *why)
{
    uint64_t size = 0;
    TRY(file_size(c->source.file, &size, why));
    if (c->source.gzip == NULL && size % SECTOR == 0) {
        return ERR_OK; /* There is no digest, so reading the file would prove nothing. */
    }
    TRY(copy_all(c, why));
    if (!c->has_digest) {
        return check_end(c, why);
    }
    enum err err = check_digest(c, why);
    return err == ERR_OK ? ERR_OK : err_wrap(why, err, "%s is corrupt", c->copy->source);
}

FALLIBLE snapshot_file_verify_hash(struct disk *disk, const char *path, struct errbuf *why)
{
    const struct snapshot_copy copy = {.disk = disk, .source = path};
    struct copying c = {.copy = &copy, .sha = sha256_new(), .data = mem_alloc(STEP)};
    enum err err = backup_reader_open(disk, path, &c.source, why);
    err = err == ERR_OK ? verify_source(&c, why) : err;
    backup_reader_close(&c.source);
    mem_free(c.data);
    sha256_free(&c.sha);
    return err;
}
