/* Sizes in the flags that upstream etcd does not have. Upstream's flags take only a number of bytes.
 *
 *   4096, 0x1000, 100MB, 100M, 1GiB, 1Gi, '1.5 GB'
 *
 * The prefixes k, M, G, T, P and E are powers of 1000, and with an i powers of 1024. Letter case is ignored.
 *
 * Threads: pure functions. */
#ifndef BASE_SIZE_H
#define BASE_SIZE_H

#include "base/bytes.h"

/* Parses a size into bytes. A fraction of a byte is rounded up, because 0 often means unlimited.
 *
 * ERR_INVALID  the text is not a size, or the size exceeds `max` */
FALLIBLE size_parse(struct slice text, uint64_t max, uint64_t *bytes_out, struct errbuf *why);

#endif
