/* zlib helpers, shared by the files that implement codec/gzip.h. */
#ifndef CODEC_GZIP_PRIV_H
#define CODEC_GZIP_PRIV_H

#include "base/bytes.h"
#include "base/mem.h"

#include <zlib.h>

#define STEP 65536 /* bytes of output space to reserve per call of the library */

/* zlib's windowBits argument: a window of 2^15 bytes, plus 16 to select the gzip header and trailer. */
#define GZIP_BITS (15 + 16)

static inline voidpf z_alloc(voidpf, uInt count, uInt size)
{
    return mem_array(count, size);
}
static inline void z_free(voidpf, voidpf ptr)
{
    mem_free(ptr);
}

/* Returns the address of the input, which is not NULL even for an empty slice. */
static inline const Bytef *z_input(struct slice in)
{
    static const Bytef empty;
    return in.data == NULL ? &empty : in.data;
}

#endif
