/* CRC-32C (Castagnoli), and the combination of the CRCs of two adjacent blocks. crc32c() uses ISA-L if the build has
 * it, and otherwise SSE4.2 or a lookup table. It has its own file so that programs without checksums need not link
 * ISA-L, of which Debian has no static library. */
#include "base/digest.h"

#define POLYNOMIAL 0x82f63b78u /* 0x1EDC6F41, bit-reflected: the highest bit is x^0 */

/* Multiplies two polynomials over GF(2) modulo POLYNOMIAL, by shift and add; -(bit) is an all-ones or zero mask.
 * Neither ISA-L nor zlib can combine CRC-32C values. */
static uint32_t multiply(uint32_t a, uint32_t b)
{
    uint32_t product = 0;
    for (; a != 0; a <<= 1) {
        product ^= b & -(a >> 31);
        b = b >> 1 ^ (POLYNOMIAL & -(b & 1));
    }
    return product;
}

/* Returns the CRC of two concatenated blocks. `factor` is crc32c_factor() of the second block's length. */
uint32_t crc32c_join(uint32_t first, uint32_t second, uint32_t factor)
{
    return multiply(first, factor) ^ second;
}

/* Returns x^(8 * len) modulo POLYNOMIAL, by repeated squaring: each further byte multiplies a CRC by x^8. */
uint32_t crc32c_factor(size_t len)
{
    uint32_t factor = 1u << 31; /* the polynomial 1; shifted right by 8, it is x^8 */
    for (uint32_t power = factor >> 8; len > 0; len /= 2, power = multiply(power, power)) {
        factor = len % 2 == 1 ? multiply(factor, power) : factor;
    }
    return factor;
}

#if defined(__x86_64__)
/* Computes the CRC with the SSE4.2 instruction, eight bytes at a time. */
__attribute__((target("sse4.2"))) static uint32_t crc32c_sse42(uint32_t crc, const uint8_t *pos,
                                                               size_t len)
{
    uint64_t state = ~crc;
    for (; len >= sizeof(state); pos += sizeof(state), len -= sizeof(state)) {
        state = __builtin_ia32_crc32di(state, get_le64(pos));
    }
    crc = (uint32_t)state;
    if (len >= sizeof(crc)) {
        crc = __builtin_ia32_crc32si(crc, get_le32(pos));
        pos += sizeof(crc);
        len -= sizeof(crc);
    }
    for (; len > 0; pos++, len--) {
        crc = __builtin_ia32_crc32qi(crc, *pos);
    }
    return ~crc;
}
#endif

#if defined(HAVE_ISAL)
#include <isa-l/crc.h>

/* ISA-L computes several CRCs in parallel. For fewer bytes, combining them costs more than that saves. */
#define PARALLEL_BYTES_MIN 256

/* Like Go's crc32.Update(), this takes and returns the final, inverted CRC, whereas ISA-L works on the raw register.
 * ISA-L's length is an int, so larger inputs are split. */
uint32_t crc32c(uint32_t crc, const void *data, size_t len)
{
    unsigned char *pos = (unsigned char *)(uintptr_t)data;
#if defined(__x86_64__)
    if (len < PARALLEL_BYTES_MIN && __builtin_cpu_supports("sse4.2")) {
        return crc32c_sse42(crc, pos, len);
    }
#endif
    while (len > 0) {
        size_t part = MIN(len, (1u << 30));
        crc = ~crc32_iscsi(pos, (int)part, ~crc);
        pos += part;
        len -= part;
    }
    return crc;
}

#else

/* table[k][b] is the CRC register after byte b and k zero bytes, so that eight bytes take one step.
 * Every read of the database computes the CRC of its pages. Constant once main() runs. */
static uint32_t table[8][256];

__attribute__((constructor)) static void table_fill(void)
{
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint32_t crc = byte;
        for (unsigned bit = 0; bit < 64; bit++) {
            crc = (crc >> 1) ^ ((crc & 1) != 0 ? POLYNOMIAL : 0);
            table[bit / 8][byte] = crc;
        }
    }
}

uint32_t crc32c(uint32_t crc, const void *data, size_t len)
{
    const uint8_t *pos = data;
#if defined(__x86_64__)
    if (__builtin_cpu_supports("sse4.2")) {
        return crc32c_sse42(crc, pos, len);
    }
#endif
    crc = ~crc;
    for (; len >= 8; pos += 8, len -= 8) {
        uint32_t low = crc ^ get_le32(pos);
        crc = table[7][low & 255] ^ table[6][low >> 8 & 255] ^ table[5][low >> 16 & 255] ^
              table[4][low >> 24] ^ table[3][pos[4]] ^ table[2][pos[5]] ^ table[1][pos[6]] ^
              table[0][pos[7]];
    }
    for (; len > 0; pos++, len--) {
        crc = (crc >> 8) ^ table[0][(crc ^ *pos) & 255];
    }
    return ~crc;
}

#endif
