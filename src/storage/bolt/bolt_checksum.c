/* Page checksums, stored where bbolt does not look.
 *
 * Each element of a page has the position of its key, so a gap may precede the first key. bbolt leaves none; etcd.c
 * leaves CHECKSUM_LEN bytes after the last element, called the seal:
 *
 *   offset  size  content
 *   0       4     CRC-32C of the whole page, overflow included, with these four bytes as zeros
 *   4       8     the transaction that wrote the page
 *
 * The position of the first key shows whether a page is sealed: it is either the end of the elements, or CHECKSUM_LEN
 * bytes later. Any other position is corruption, as is a wrong checksum. A page without elements is unsealed if it
 * contains only zeros. As a result:
 *
 * - Any single flipped bit of a sealed page is detected. If it changes the first position, the element count or the
 *   page type, the position fits neither case; otherwise the checksum is wrong.
 * - A page written by bbolt is recognized from its contents, without a record in the file that bbolt would not
 *   maintain. It has no checksum until it is rewritten.
 *
 * bolt_verify.c decides when a page is checked. A trailer after the data would not work, because the lengths that
 * distinguish it from a value may themselves be corrupt. */
#include "storage/bolt/bolt_priv.h"

#include "base/digest.h"

#define CHECKSUM_OFF_CRC 0
#define CHECKSUM_OFF_TXID 4

static_assert(CHECKSUM_OFF_TXID + 8 == CHECKSUM_LEN, "all of it is used");
static_assert((CHECKSUM_LEN & (CHECKSUM_LEN - 1)) != 0, "two bits apart from no seal at all");
static_assert(CHECKSUM_LEN < ELEM_LEN, "no number of elements more makes the same position");

static size_t seal_offset(uint32_t count)
{
    return PAGE_HEADER_LEN + (size_t)count * ELEM_LEN;
}

static uint32_t page_crc(const uint8_t *page, size_t len, size_t seal)
{
    static const uint8_t zeros[4];
    size_t rest = seal + CHECKSUM_OFF_TXID;
    uint32_t crc = crc32c(0, page, seal);
    crc = crc32c(crc, zeros, sizeof(zeros));
    return crc32c(crc, page + rest, len - rest);
}

void bolt__checksum_put(uint8_t *page, size_t len, uint64_t txid)
{
    uint32_t count = get_le16(page + 10);
    size_t seal = seal_offset(count);
    ASSERT(seal + CHECKSUM_LEN <= len);
    put_le64(page + seal + CHECKSUM_OFF_TXID, txid);
    put_le32(page + seal + CHECKSUM_OFF_CRC, page_crc(page, len, seal));
}

static uint64_t first_position(const struct bolt_page *page)
{
    return PAGE_HEADER_LEN +
           (uint64_t)get_le32(page->data + PAGE_HEADER_LEN + (page->is_leaf ? 4 : 0));
}

/* Returns true if only zeros follow the header, as in an empty page written by bbolt. */
static bool is_blank(const struct bolt_page *page)
{
    const uint8_t *body = page->data + PAGE_HEADER_LEN;
    size_t len = page->len - PAGE_HEADER_LEN;
    return body[0] == 0 && memcmp(body, body + 1, len - 1) == 0;
}

enum bolt_checksum bolt__checksum_check(const struct bolt_page *page, uint64_t txid,
                                        const char **problem)
{
    size_t seal = seal_offset(page->count);
    if (page->count == 0 && is_blank(page)) {
        return CHECKSUM_NONE;
    }
    uint64_t position = page->count == 0 ? seal + CHECKSUM_LEN : first_position(page);
    if (position == seal) {
        return CHECKSUM_NONE;
    }
    if (position != seal + CHECKSUM_LEN || position > page->len) {
        *problem = "has its first key in an invalid position";
        return CHECKSUM_BROKEN;
    }
    if (get_le32(page->data + seal + CHECKSUM_OFF_CRC) != page_crc(page->data, page->len, seal)) {
        *problem = "has a checksum mismatch";
        return CHECKSUM_BROKEN;
    }
    if (get_le64(page->data + seal + CHECKSUM_OFF_TXID) > txid) {
        *problem = "was written by a later transaction than the one that refers to it";
        return CHECKSUM_BROKEN;
    }
    return CHECKSUM_GOOD;
}

/* ---- the freelist ---------------------------------------------------------------------------- */

/* The last 8 bytes of the page are the CRC-32C of all before them, and a mark. bbolt has zeros or a
 * page id there, and no page id has the mark as its upper half. */
#define FREELIST_MARK 0xC5EA1EDFu

void bolt__freelist_checksum_put(uint8_t *page, size_t len)
{
    uint8_t *trailer = page + len - FREELIST_CHECKSUM_LEN;
    put_le32(trailer, crc32c(0, page, len - FREELIST_CHECKSUM_LEN));
    put_le32(trailer + 4, FREELIST_MARK);
}

bool bolt__freelist_is_broken(struct slice page)
{
    const uint8_t *trailer = page.data + page.len - FREELIST_CHECKSUM_LEN;
    return get_le32(trailer + 4) == FREELIST_MARK &&
           get_le32(trailer) != crc32c(0, page.data, page.len - FREELIST_CHECKSUM_LEN);
}
