/* Reads the metadata of a Kubernetes object in CBOR, in which the API server can store custom resources.
 *
 * Threads: pure functions. */
#ifndef DECODE_METADATA_H
#define DECODE_METADATA_H

#include "base/bytes.h"

enum metadata_field {
    METADATA_FIELD_UID,
    METADATA_FIELD_DELETION_TIMESTAMP,
    METADATA_FIELD_OWNER_UID
};

/* Borrows the text, which is never empty, until it returns. */
typedef void metadata_fn(void *ctx, enum metadata_field field, struct slice text);

/* Returns false, without calling `visit`, if the value is not a Kubernetes object in CBOR. */
bool metadata_read_cbor(struct slice value, metadata_fn *visit, void *ctx);

#endif
