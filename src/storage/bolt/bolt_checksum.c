/* Page checksums, stored where bbolt does not look.
 *
 * Each element of a page has the position of its key, so a gap may precede the first key. bbolt leaves none; etcd.c
 * leaves CHECKSUM_LEN bytes after the last element, called the seal. A page that has them is sealed:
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

/* The last two assertions ensure that no flipped bit makes a sealed page look unsealed. */
static_assert(CHECKSUM_OFF_TXID + 8 == CHECKSUM_LEN, "all of it is used");
static_assert((CHECKSUM_LEN & (CHECKSUM_LEN - 1)) != 0, "two bits apart from no seal at all");
static_assert(CHECKSUM_LEN < ELEM_LEN, "no number of elements more makes the same position");

static size_t seal_offset(uint32_t count)
{
    return PAGE_HEADER_LEN + (size_t)count * ELEM_LEN;
}

static uint32_t page_crc(const uint8_t *page, size_t len, size_t seal_start)
{
    static const uint8_t zeros[4];
    size_t after_crc = seal_start + CHECKSUM_OFF_TXID;
    uint32_t crc = crc32c(0, page, seal_start);
    crc = crc32c(crc, zeros, sizeof(zeros));
    return crc32c(crc, page + after_crc, len - after_crc);
}

void bolt__checksum_put(uint8_t *page, size_t len, uint64_t txid)
{
    uint32_t count = get_le16(page + 10); /* the header's element count */
    size_t seal_start = seal_offset(count);
    ASSERT(seal_start + CHECKSUM_LEN <= len);
    put_le64(page + seal_start + CHECKSUM_OFF_TXID, txid);
    put_le32(page + seal_start + CHECKSUM_OFF_CRC, page_crc(page, len, seal_start));
}

/* Returns the offset of the first key in the page. In a leaf element, four bytes of flags precede the key's
 * position. */
static uint64_t first_key_offset(const struct bolt_page *page)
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

/* Checks the seal of a page of the state `txid`. Returns CHECKSUM_NONE for an unsealed page, and sets *problem with
 * CHECKSUM_BROKEN. */
enum bolt_checksum bolt__checksum_check(const struct bolt_page *page, uint64_t txid,
                                        const char **problem)
{
    size_t seal_start = seal_offset(page->count);
    if (page->count == 0 && is_blank(page)) {
        return CHECKSUM_NONE;
    }
    /* An empty page that is not blank has no key to show a seal, and must have one. */
    uint64_t position = page->count == 0 ? seal_start + CHECKSUM_LEN : first_key_offset(page);
    if (position == seal_start) {
        return CHECKSUM_NONE;
    }
    if (position != seal_start + CHECKSUM_LEN || position > page->len) {
        *problem = "has its first key in an invalid position";
        return CHECKSUM_BROKEN;
    }
    if (get_le32(page->data + seal_start + CHECKSUM_OFF_CRC) !=
        page_crc(page->data, page->len, seal_start)) {
        *problem = "has a checksum mismatch";
        return CHECKSUM_BROKEN;
    }
    if (get_le64(page->data + seal_start + CHECKSUM_OFF_TXID) > txid) {
        *problem = "was written by a later transaction than the one that refers to it";
        return CHECKSUM_BROKEN;
    }
    return CHECKSUM_GOOD;
}

/* ---- the freelist ---------------------------------------------------------------------------- */

/* The last 8 bytes of a freelist page are the CRC-32C of all before them, and FREELIST_MARK. bbolt has zeros or a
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
