/* The prefix by which the server and the tools group keys. */
#ifndef BASE_TEXT_KEY_PREFIX_H
#define BASE_TEXT_KEY_PREFIX_H

#include "base/bytes.h"

/* Returns the key's prefix up to and including the `depth`-th '/' after its first `base_len` bytes, or the whole key if
 * it has fewer. A leading '/' does not count: at depth 1, /registry/pods/a gives /registry/. */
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
