/* Serializes the key index for the index file (machine/index_file.c). For each key, in ascending order:
 *
 *   length of the key, key, create, version, count of revisions, and of each, oldest first:
 *   main minus the previous main, sub, length of the row
 *
 * All numbers are protobuf's varints; create and version are the newest revision's. A row length of 0 is a
 * tombstone. The image is written and read in parts, each of which ends after a whole key. */
#include "state/mvcc/keyindex_priv.h"

#include "codec/proto/pbwire.h"

#define NUMBERS_MAX 4 /* varints per key; each revision adds three */

static void write_record(const struct keyindex_record *record, struct buf *out)
{
    uint32_t count = keyindex__record_revs(record);
    int64_t previous_main = 0;
    size_t len_max = record->key_len + (NUMBERS_MAX + 3 * (size_t)count) * PBWIRE_VARINT_MAX;
    uint8_t *at = buf_reserve(out, len_max);
    at = pbwire_put_varint(at, record->key_len);
    memcpy(at, record->key, record->key_len);
    at = pbwire_put_varint(at + record->key_len, (uint64_t)record_create(record));
    at = pbwire_put_varint(at, (uint64_t)record_version(record));
    at = pbwire_put_varint(at, count);
    for (uint32_t i = 0; i < count; i++) {
        struct keyindex_old rev = keyindex__record_rev(record, i);
        at = pbwire_put_varint(at, (uint64_t)(rev.main - previous_main));
        at = pbwire_put_varint(at, rev.sub);
        at = pbwire_put_varint(at, rev.row_len);
        previous_main = rev.main;
    }
    out->len = (size_t)(at - out->data);
}

/* Appends the keys after *last until `out` has `enough` bytes. Then sets *last and returns true; false at the end. */
bool keyindex_write_image(const struct keyindex *index, struct buf *last, size_t enough,
                          struct buf *out)
{
    struct keyindex_place place;
    keyindex__place_seek(index, buf_slice(last), &place);
    if (place.is_found) {
        place.slot[place.depth - 1]++;
    }
    while (keyindex__place_settle(&place)) {
        const struct keyindex_record *record = keyindex__place_record(&place);
        write_record(record, out);
        if (out->len >= enough) {
            buf_reset(last);
            buf_append_slice(last, record_key(record));
            return true;
        }
        place.slot[place.depth - 1]++;
    }
    return false;
}

/* Returns true if `key` is greater than every key in the index. */
static bool is_after_all(const struct keyindex *index, struct slice key)
{
    const struct keyindex_node *node = index->root;
    while (!node->is_leaf) {
        node = inner_of_const(node)->child[node->count - 1];
    }
    return node->count == 0 || slice_cmp(record_key(node->record[node->count - 1]), key) < 0;
}

/* Reads one key, and validates everything that keyindex_restore() assumes. */
static FALLIBLE read_record(struct keyindex *index, struct reader *reader, int64_t newest)
{
    struct slice key = reader_bytes(reader, reader_varint(reader));
    uint64_t create = reader_varint(reader);
    uint64_t version = reader_varint(reader);
    uint64_t count = reader_varint(reader);
    struct revision rev = {0};
    if (key.len == 0 || key.len > KEYINDEX_KEY_MAX || count == 0 || !is_after_all(index, key)) {
        return ERR_CORRUPT;
    }
    for (; count > 0; count--) {
        uint64_t delta = reader_varint(reader);
        uint64_t sub = reader_varint(reader);
        uint64_t row_len = reader_varint(reader);
        bool is_newest = count == 1;
        /* Revisions must ascend strictly, must not pass `newest`, and must fit their fields. */
        if (reader->err != ERR_OK || delta > (uint64_t)(newest - rev.main) || sub >= UINT32_MAX ||
            row_len > UINT32_MAX || (delta == 0 && sub <= rev.sub)) {
            return ERR_CORRUPT;
        }
        rev = (struct revision){.main = rev.main + (int64_t)delta, .sub = (uint32_t)sub};
        /* A put has a create revision up to its own and a positive version. A tombstone has neither. */
        bool is_live = row_len > 0;
        bool is_consistent = is_live ? create > 0 && create <= (uint64_t)rev.main && version > 0 &&
                                           version <= INT64_MAX
                                     : create == 0 && version == 0;
        if (is_newest && !is_consistent) {
            return ERR_CORRUPT;
        }
        /* The index keeps create and version only for the newest revision, so older puts get placeholders. */
        int64_t rev_create = is_newest ? (int64_t)create : (is_live ? rev.main : 0);
        int64_t rev_version = is_newest ? (int64_t)version : is_live;
        if (!keyindex_restore(index, key, rev, rev_create, rev_version, (uint32_t)row_len)) {
            return ERR_CORRUPT;
        }
    }
    return ERR_OK;
}

FALLIBLE keyindex_read_image(struct keyindex *index, struct slice part, int64_t newest)
{
    ASSERT(newest >= 0 && newest <= REVISION_MAIN_MAX);
    struct reader reader = reader_init(part);
    while (reader_left(&reader) > 0) {
        TRY(read_record(index, &reader, newest));
    }
    return reader_finish(&reader);
}
