/* What a data directory shows about the dialects (state/dialect.h) of its WAL: the contents of member/dialect, or
 * else the traces of upstream etcd in the database.
 *
 * Threads: that of the backend. */
#ifndef DATADIR_STORED_DIALECTS_H
#define DATADIR_STORED_DIALECTS_H

#include "state/dialect.h"
#include "storage/backend/backend.h"

#define STORED_DIALECTS_LEN 16
/* A database names no patch release. For 3.5 and later, the latest is assumed. */
#define DIALECT_PATCH_LATEST (UINT32_MAX - 1)

/* Returns the dialects of a member whose upstream peers have this one. */
struct dialects dialects_beside_upstream(dialect_flags dialect);

void stored_dialects_encode(struct dialects dialects, uint8_t out[STORED_DIALECTS_LEN]);
/* Leaves *out unchanged if the contents are too short. */
void stored_dialects_decode(struct slice contents, struct dialects *out);

/* Returns true, and sets *out, if the database is from a cluster with upstream members. */
bool stored_dialects_infer(struct backend *backend, struct dialects *out);

#endif
