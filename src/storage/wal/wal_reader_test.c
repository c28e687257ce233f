/* Distinguishes a torn record from a corrupt one, wherever the sectors divide it (see wal_reader.c). */
#include "storage/wal/wal_sim_fixture.h"

#define FILE_BYTES ((size_t)5 * WAL_SECTOR_BYTES)
#define DATA_BYTES 1101 /* The record needs no padding. */

/* A segment with one record that ends at `offset`, and a second one of DATA_BYTES. */
static struct buf segment_new(size_t offset, enum wal_record_type type)
{
    uint8_t data[DATA_BYTES];
    struct buf bytes = {0};
    uint32_t crc = 0;
    memset(data, 'x', sizeof(data));
    wal__put_record(&bytes, &crc, WAL_RECORD_ENTRY, slice_of(data, offset - 20), SLICE_EMPTY);
    assert_int_equal(bytes.len, offset);
    wal__put_record(&bytes, &crc, type, slice_of(data, sizeof(data)), SLICE_EMPTY);
    size_t rest = FILE_BYTES - bytes.len;
    memset(buf_extend(&bytes, rest), 0, rest);
    return bytes;
}

static bool count_record(int64_t type, uint32_t crc, struct slice data, void *ctx)
{
    (*(size_t *)ctx)++;
    return true;
}

/* The second record must end the log with `expected`. Frees the bytes. */
static void assert_ends_with(struct buf *bytes, enum err expected)
{
    struct wal_world w = wal_sim_new("");
    size_t count = 0;
    wal_world_write_file(&w, WAL_SIM_FIRST, buf_slice(bytes));
    assert_int_equal(wal_dump(w.env->disk, w.dir, count_record, &count, NULL), expected);
    assert_int_equal(count, 1);
    wal_sim_fini(&w);
    buf_fini(bytes);
}

TEST(wal_reader, a_record_of_any_type_that_lacks_any_sector_is_torn)
{
    static const enum wal_record_type cases[] = {WAL_RECORD_METADATA, WAL_RECORD_SNAPSHOT};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (size_t offset = 464; offset < WAL_SECTOR_BYTES; offset += 8) {
            for (size_t sector = 1; sector <= 3; sector++) {
                struct buf bytes = segment_new(offset, cases[i]);
                memset(bytes.data + sector * WAL_SECTOR_BYTES, 0, WAL_SECTOR_BYTES);
                assert_ends_with(&bytes, ERR_OK);
            }
        }
    }
}

TEST(wal_reader, a_file_may_end_anywhere_in_the_head_of_a_record)
{
    for (size_t len = 0; len < 24; len++) {
        struct buf bytes = segment_new(496, WAL_RECORD_ENTRY);
        bytes.len = 496 + len;
        assert_ends_with(&bytes, ERR_OK);
    }
}

TEST(wal_reader, zeros_that_do_not_fill_a_sector_are_damage)
{
    for (size_t offset = 464; offset < WAL_SECTOR_BYTES; offset += 8) {
        struct buf bytes = segment_new(offset, WAL_RECORD_ENTRY);
        memset(bytes.data + WAL_SECTOR_BYTES + 24, 0, 2 * WAL_SECTOR_BYTES - 25);
        assert_ends_with(&bytes, ERR_CORRUPT);
    }
}

TEST(wal_reader, a_missing_sector_does_not_excuse_a_damaged_head)
{
    /* The record begins with 08 type 10 crc 1a length; this crc takes five bytes. */
    static const struct {
        size_t at;
        uint8_t was, is;
    } cases[] = {{0, 0x08, 0x28}, {1, WAL_RECORD_ENTRY, 0}, {1, WAL_RECORD_ENTRY, 6},
                 {2, 0x10, 0x28}, {8, 0x1a, 0x2a},          {10, DATA_BYTES >> 7, 1}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf bytes = segment_new(256, WAL_RECORD_ENTRY);
        uint8_t *record = bytes.data + 256 + WAL_FRAME_BYTES;
        memset(bytes.data + WAL_SECTOR_BYTES, 0, WAL_SECTOR_BYTES);
        assert_int_equal(record[cases[i].at], cases[i].was);
        record[cases[i].at] = cases[i].is;
        assert_ends_with(&bytes, ERR_CORRUPT);
    }
}
