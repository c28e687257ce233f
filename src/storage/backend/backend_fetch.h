/* Ahead of deleting many rows of bucket `key` that may lie anywhere in a large file: their pages are
 * fetched together, on the backend's thread, before the commit that needs them.
 *
 * Threads:   the loop thread. */
#ifndef STORAGE_BACKEND_FETCH_H
#define STORAGE_BACKEND_FETCH_H

#include "storage/backend/backend.h"

/* `revs` ascend, and are copied. Call it before backend_delete_row(). */
void backend_fetch_rows(struct backend *backend, const struct revision *revs, size_t count);

#endif
