/* Checksums of pages, in a place that bbolt does not look at.
 *
 * A page says itself where each key is, so nothing has to stand between its elements and its first
 * key; bbolt puts the key there at once, we leave CHECKSUM_LEN bytes for a seal:
 *
 *   offset  size  behind the last element
 *   0       4     CRC-32C of the whole page, overflow included, with these four bytes as zeros
 *   4       8     the transaction that wrote the page
 *
 * Which of the two a page is stands in its first element: the key's position is the length of the
 * elements, or that and CHECKSUM_LEN. Any other position is damage, and so is a wrong checksum. A
 * page without elements is Go's when nothing but zeros is in it. So:
 *
 *   - any one flipped bit of a sealed page is found: where it changes the first position, the
 *     count of elements or the kind of page, the position fits neither; elsewhere the sum is wrong
 *   - a page of Go's is told by itself, without a record in the file that Go would not keep up; it
 *     goes without a checksum until it is written anew
 *
 * bolt_verify.c decides when a page is checked. A trailer after the data would not do instead: the
 * lengths that tell it from a value are what may be corrupt. */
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

/* Nothing behind the header: an empty page of Go's, which zeroes what it does not use. */
static bool is_blank(const struct bolt_page *page)
{
    const uint8_t *behind = page->data + PAGE_HEADER_LEN;
    size_t len = page->len - PAGE_HEADER_LEN;
    return behind[0] == 0 && memcmp(behind, behind + 1, len - 1) == 0;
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
