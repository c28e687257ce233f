/* Format: the index in 8 bytes, then their CRC-32C in 4, both big-endian. */
#include "datadir/received_index.h"

#include "base/digest.h"
#include "base/mem.h"
#include "storage/side_file.h"

#define INDEX_BYTES 8
#define FILE_BYTES 12

FALLIBLE received_index_load(struct disk *disk, const char *dir, raft_index *out,
                             struct errbuf *why)
{
    struct buf bytes = {0};
    enum err err = side_file_read(disk, dir, SIDE_FILE_RECEIVED_INDEX, FILE_BYTES, &bytes, why);
    if (err == ERR_OK && bytes.len == FILE_BYTES &&
        get_be32(bytes.data + INDEX_BYTES) == crc32c(0, bytes.data, INDEX_BYTES)) {
        *out = get_be64(bytes.data);
    } else if (err == ERR_NOT_FOUND) {
        *out = 0;
        err = ERR_OK;
    } else if (err == ERR_OK || err == ERR_TOO_LARGE) {
        err = errf(why, ERR_CORRUPT, "the file %s/%s has the wrong length or checksum", dir,
                   side_file_name(SIDE_FILE_RECEIVED_INDEX));
    }
    buf_fini(&bytes);
    return err;
}

FALLIBLE received_index_raise(struct disk *disk, const char *dir, raft_index index,
                              struct errbuf *why)
{
    raft_index stored = 0;
    enum err err = received_index_load(disk, dir, &stored, why);
    if (err != ERR_OK && err != ERR_CORRUPT) {
        return err;
    }
    /* An equal index is written again, because an earlier process may not have synced its name. */
    uint8_t bytes[FILE_BYTES];
    put_be64(bytes, MAX(index, stored));
    put_be32(bytes + INDEX_BYTES, crc32c(0, bytes, INDEX_BYTES));
    return side_file_write(disk, dir, SIDE_FILE_RECEIVED_INDEX, slice_of(bytes, sizeof(bytes)),
                           why);
}
