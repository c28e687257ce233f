/* Closes the database of a backend without blocking the loop, for a member that continues with another one.
 *
 * Threads: loop thread only. */
#ifndef STORAGE_BACKEND_RETIRE_H
#define STORAGE_BACKEND_RETIRE_H

#include "storage/backend/backend.h"

/* Commits what is pending, and closes the file on the executor. Call it in each iteration of the loop until it returns true;
 * backend_close() then does no I/O. The backend must not be in use, and only these two calls may follow. */
bool backend_retire(struct backend *backend);

#endif
