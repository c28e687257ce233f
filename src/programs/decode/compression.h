/* Reads the objects that the Kubernetes API server has compressed (--storage-compression-config, since 1.38).
 *
 * Threads: pure functions. */
#ifndef DECODE_COMPRESSION_H
#define DECODE_COMPRESSION_H

#include "base/bytes.h"
#include "base/mem.h"

#define COMPRESSION_MAGIC SLICE("\0k8s")

/* Replaces a compressed *value by the object, which lives in the arena or in the value. Other values stay as they are.
 * Returns nullptr, or why a compressed value cannot be read. */
const char *compression_unwrap(struct arena *arena, struct slice *value);

#endif
