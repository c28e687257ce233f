/* The prefix by which the server and the tools group keys. */
#ifndef BASE_TEXT_KEY_PREFIX_H
#define BASE_TEXT_KEY_PREFIX_H

#include "base/bytes.h"

/* The part of a key up to the separator that ends level `depth` below its first `base_len` bytes, or all
 * of the key. A separator at the beginning is no level: /registry/pods/a begins with /registry/. */
static inline struct slice prefixes_part(struct slice key, size_t base_len, size_t depth)
{
    size_t level = 0;
    for (size_t at = base_len; at < key.len; at++) {
        if (key.data[at] == '/' && at > base_len && ++level == depth) {
            return slice_of(key.data, at + 1);
        }
    }
    return key;
}

#endif
