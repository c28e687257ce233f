/* The frame of Kubernetes' KEP-6264:
 *
 *   offset  size  meaning
 *   0       4     COMPRESSION_MAGIC
 *   4       1     the algorithm
 *   5       4     CRC-32C of all other bytes, little-endian
 *   9             ALGORITHM_STORED: the object. ALGORITHM_DEFLATE: its length as a varint, and raw DEFLATE */
#include "programs/decode/compression.h"

#include "base/digest.h"
#include "codec/gzip.h"
#include "codec/proto/pbwire.h"

enum : uint8_t { ALGORITHM_AT = 4, CRC_AT = 5, BODY_AT = 9 };
enum : uint8_t { ALGORITHM_STORED, ALGORITHM_DEFLATE };

/* A larger object is not inflated, because DEFLATE can expand a thousandfold. Kubernetes limits objects to 3 MiB. */
constexpr size_t OBJECT_LEN_MAX = (size_t)4 * 1024 * 1024;

const char *compression_unwrap(struct arena *arena, struct slice *value)
{
    static const char corrupt[] = "the compressed Kubernetes object is corrupt";
    if (!slice_starts(*value, COMPRESSION_MAGIC)) {
        return nullptr;
    }
    if (value->len < BODY_AT) {
        return corrupt;
    }
    struct slice body = slice_skip(*value, BODY_AT);
    uint8_t algorithm = value->data[ALGORITHM_AT];
    if (crc32c(crc32c(0, value->data, CRC_AT), body.data, body.len) !=
        get_le32(value->data + CRC_AT)) {
        return corrupt;
    }
    if (algorithm == ALGORITHM_STORED) {
        *value = body;
        return nullptr;
    }
    if (algorithm != ALGORITHM_DEFLATE) {
        return "the Kubernetes object is compressed with an unknown algorithm";
    }
    uint64_t len = 0;
    enum err err = ERR_OK;
    const uint8_t *stream = pbwire_get_varint(body.data, body.data + body.len, &len, &err);
    if (stream == nullptr || len > OBJECT_LEN_MAX) {
        return stream == nullptr ? corrupt : "the compressed Kubernetes object exceeds 4 MiB";
    }
    struct buf object = {0};
    err = gzip_decode_raw(slice_skip(body, (size_t)(stream - body.data)), len, &object);
    bool is_whole = err == ERR_OK && object.len == len;
    if (is_whole) {
        *value = slice_of(arena_dup(arena, object.data, object.len), object.len);
    }
    buf_fini(&object);
    return is_whole ? nullptr : corrupt;
}
