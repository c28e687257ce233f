/* Saves the key index to member/index at a clean shutdown, and loads it at the next startup.
 *
 * Without the file, startup reads every row of the database, values included: 17 s for 8 GB at 450 MB/s. The file is
 * about 2 % of that size.
 *
 * The file is only a cache. Its first block has the database's fingerprint (backend_fingerprint()), so a write by
 * any program, or copying the database, invalidates it. Startup removes the file. All rows are read if it is
 * missing, as after a crash, or corrupt.
 *
 * The file is a sequence of blocks (sizes in bytes):
 *
 *   content length (4) | CRC-32C of the content (4) | content = kind (1), payload
 *
 *   kind     payload
 *   state    first block: the fingerprint, the newest revision (8)
 *   keys     a part of the index (state/mvcc/keyindex_image.c)
 *   leases   for each key with a lease: lease ID (8; 0 if that lease does not exist), key length (4), key
 *   end      last block: none
 *
 * Numbers are little-endian. */
#include "machine/machine_priv.h"

#include "base/digest.h"
#include "storage/side_file.h"

#define BLOCK_BYTES ((size_t)1 << 20)
#define BLOCK_HEADER_LEN 8
#define STATE_LEN (BACKEND_FINGERPRINT_LEN + 8)

enum block_kind {
    BLOCK_KEYS = 2,
    BLOCK_LEASES,
    BLOCK_END,
    /* This value is also the format version. Older files used 1 and are ignored, because they lack the keys of
     * leases that do not exist. */
    BLOCK_STATE,
};

/* Builds the content of the state block for the open database. */
static void state_of(const struct machine *machine, int64_t revision, uint8_t out[STATE_LEN])
{
    backend_fingerprint(machine->backend, out);
    put_le64(out + BACKEND_FINGERPRINT_LEN, (uint64_t)revision);
}

/* ---- writing --------------------------------------------------------------------------------- */

struct index_writer {
    struct machine *machine;
    struct file *file;
    uint64_t offset;
    struct buf block; /* starts with space for the length and checksum */
    lease_id lease;   /* whose keys are being written */
    enum err err;
    struct errbuf *why;
};

static void block_begin(struct index_writer *writer, enum block_kind kind)
{
    buf_reset(&writer->block);
    memset(buf_extend(&writer->block, BLOCK_HEADER_LEN), 0, BLOCK_HEADER_LEN);
    buf_append_byte(&writer->block, (uint8_t)kind);
}

/* Fills in the block's length and checksum, and appends it to the file. Does nothing after an earlier error. */
static void block_write(struct index_writer *writer)
{
    struct slice content = slice_skip(buf_slice(&writer->block), BLOCK_HEADER_LEN);
    if (writer->err != ERR_OK) {
        return;
    }
    if (content.len > UINT32_MAX) { /* a key of gigabytes */
        writer->err = errf(writer->why, ERR_TOO_LARGE,
                           "cannot save the key index: a key is longer than 4 GiB");
        return;
    }
    put_le32(writer->block.data, (uint32_t)content.len);
    put_le32(writer->block.data + 4, crc32c(0, content.data, content.len));
    writer->err = file_pwrite(writer->file, writer->block.data, writer->block.len, writer->offset,
                              writer->why);
    writer->offset += writer->block.len;
}

static void write_keys(struct index_writer *writer)
{
    struct buf last = {0};
    bool has_more = true;
    while (has_more && writer->err == ERR_OK) {
        block_begin(writer, BLOCK_KEYS);
        has_more = mvcc_write_image(writer->machine->mvcc, &last, BLOCK_BYTES, &writer->block);
        block_write(writer);
    }
    buf_fini(&last);
}

/* Adds a key of writer->lease to the block, and starts a new block when that is full. */
static bool write_lease_key(void *ctx, struct slice key)
{
    struct index_writer *writer = ctx;
    uint8_t head[12];
    put_le64(head, (uint64_t)writer->lease);
    put_le32(head + 8, (uint32_t)key.len);
    buf_append(&writer->block, head, sizeof(head));
    buf_append_slice(&writer->block, key);
    if (writer->block.len >= BLOCK_BYTES) {
        block_write(writer);
        block_begin(writer, BLOCK_LEASES);
    }
    return writer->err == ERR_OK;
}

static void write_lease(void *ctx, lease_id id, uint64_t)
{
    struct index_writer *writer = ctx;
    writer->lease = id;
    lessor_keys(writer->machine->lessor, id, SLICE_EMPTY, write_lease_key, writer);
}

static void write_leases(struct index_writer *writer)
{
    block_begin(writer, BLOCK_LEASES);
    for (size_t part = 0; part < LEASE_PARTS && writer->err == ERR_OK; part++) {
        lessor_each(writer->machine->lessor, part, write_lease, writer);
    }
    /* "Strays" are the keys whose row names a lease that does not exist. */
    writer->lease = 0;
    lessor_strays(writer->machine->lessor, write_lease_key, writer);
    block_write(writer);
}

static FALLIBLE write_file(void *ctx, struct file *file, struct errbuf *why)
{
    struct machine *machine = ctx;
    struct index_writer writer = {.machine = machine, .file = file, .why = why};
    uint8_t state[STATE_LEN];
    block_begin(&writer, BLOCK_STATE);
    state_of(machine, mvcc_revision(machine->mvcc), state);
    buf_append(&writer.block, state, sizeof(state));
    block_write(&writer);
    write_keys(&writer);
    write_leases(&writer);
    block_begin(&writer, BLOCK_END);
    block_write(&writer);
    buf_fini(&writer.block);
    return writer.err;
}

void machine_save_index(struct machine *machine)
{
    struct errbuf why;
    /* Save the index only if the file has all changes, and no compaction is still removing rows. */
    if (machine->backend == NULL || machine->mvcc == NULL || !backend_finish(machine->backend) ||
        !mvcc_has_image(machine->mvcc)) {
        return;
    }
    char *path = side_file_path(machine->options.member_dir, SIDE_FILE_INDEX);
    if (side_file_fill(machine->options.env->disk, machine->options.member_dir, SIDE_FILE_INDEX,
                       write_file, machine, &why) != ERR_OK) {
        LOG_WARN(&machine->options.log,
                 "cannot save the key index; the next startup will take longer",
                 log_str("path", path), log_error(why.text));
    }
    mem_free(path);
}

/* ---- reading --------------------------------------------------------------------------------- */

struct index_reader {
    struct machine *machine;
    struct file *file;
    uint64_t offset;
    uint64_t size;
    struct buf block;
    int64_t revision;
    bool has_ended; /* BLOCK_END was read */
};

/* Reads the next block and verifies its checksum. *out is its content, valid until the next call. */
static FALLIBLE block_read(struct index_reader *reader, struct slice *out, struct errbuf *why)
{
    uint8_t head[BLOCK_HEADER_LEN];
    TRY(file_pread_all(reader->file, head, sizeof(head), reader->offset, why));
    uint32_t len = get_le32(head);
    reader->offset += sizeof(head);
    if (len == 0 || len > reader->size - reader->offset) {
        return errf(why, ERR_CORRUPT, "the index cache file (member/index) is truncated");
    }
    buf_reset(&reader->block);
    TRY(file_pread_all(reader->file, buf_extend(&reader->block, len), len, reader->offset, why));
    reader->offset += len;
    *out = buf_slice(&reader->block);
    return crc32c(0, out->data, out->len) == get_le32(head + 4)
               ? ERR_OK
               : errf(why, ERR_CORRUPT, "the index cache file (member/index) has a wrong checksum");
}

static FALLIBLE read_leases(struct machine *machine, struct slice content)
{
    struct reader reader = reader_init(content);
    while (reader_left(&reader) > 0) {
        lease_id lease = (lease_id)reader_le64(&reader);
        struct slice key = reader_bytes(&reader, reader_le32(&reader));
        if (reader.err != ERR_OK || key.len == 0) {
            return ERR_CORRUPT;
        }
        if (lease == 0) {
            lessor_attach_stray(machine->lessor, key);
        } else {
            lessor_attach(machine->lessor, key, lease);
        }
    }
    return ERR_OK;
}

/* Loads the content of a block into the key index or the lessor. */
static FALLIBLE block_load(struct index_reader *reader, struct slice block)
{
    struct slice content = slice_skip(block, 1);
    switch (block.data[0]) {
    case BLOCK_KEYS:
        return mvcc_read_image(reader->machine->mvcc, content, reader->revision);
    case BLOCK_LEASES:
        return read_leases(reader->machine, content);
    case BLOCK_END:
        reader->has_ended = true;
        return ERR_OK;
    default:
        return ERR_CORRUPT;
    }
}

/* Reads the first block, and sets *matches_out if it matches the current database. */
static FALLIBLE state_read(struct index_reader *reader, bool *matches_out, struct errbuf *why)
{
    struct slice block;
    uint8_t ours[STATE_LEN];
    *matches_out = false;
    TRY(file_size(reader->file, &reader->size, why));
    TRY(block_read(reader, &block, why));
    if (block.len != 1 + STATE_LEN || block.data[0] != BLOCK_STATE) {
        return ERR_OK;
    }
    reader->revision = (int64_t)get_le64(block.data + 1 + BACKEND_FINGERPRINT_LEN);
    state_of(reader->machine, reader->revision, ours);
    *matches_out = memcmp(ours, block.data + 1, STATE_LEN) == 0 && reader->revision > 0 &&
                   reader->revision <= REVISION_MAIN_MAX;
    return ERR_OK;
}

/* Loads all blocks. A file for another state of the database is ignored, which is no error. */
static FALLIBLE read_file(struct index_reader *reader, struct errbuf *why)
{
    bool matches;
    struct slice block;
    TRY(state_read(reader, &matches, why));
    while (matches && !reader->has_ended) {
        TRY(block_read(reader, &block, why));
        enum err err = block_load(reader, block);
        if (err != ERR_OK) {
            return errf(why, err, "the index cache file (member/index) has a malformed block");
        }
    }
    return ERR_OK;
}

FALLIBLE machine__read_index(struct machine *machine, struct errbuf *why)
{
    struct disk *disk = machine->options.env->disk;
    struct index_reader reader = {.machine = machine};
    char *path = side_file_path(machine->options.member_dir, SIDE_FILE_INDEX);
    enum err err = ERR_OK;
    if (disk_exists(disk, path)) {
        err = disk_open(disk, path, FILE_READ, &reader.file, why);
        if (err == ERR_OK) {
            err = read_file(&reader, why);
        }
        file_close(&reader.file);
        buf_fini(&reader.block);
        if (reader.has_ended) {
            LOG_INFO(&machine->options.log, "loaded the key index saved at the last shutdown",
                     log_str("path", path), log_u64("bytes", reader.size));
        }
        /* The next commit invalidates the file anyway. */
        enum err ignored = disk_unlink(disk, path, NULL);
        (void)ignored;
    }
    mem_free(path);
    return err;
}
