/* How long the leases last that recorded keys belong to. A snapshot has the leases that there were; a later one is
 * only named by its keys, so the cluster is asked for its TTL when it is first seen. */
#ifndef BACKUP_SERVICE_LEASES_H
#define BACKUP_SERVICE_LEASES_H

#include "programs/backup_service/context.h"

struct leases *leases_new(struct backup *backup);
void leases_free(struct leases **leases); /* safe on NULL */
/* A recorded key belongs to this lease; 0: to none. */
void leases_see(struct leases *leases, int64_t id);
/* Returns true if no request for a TTL is in flight. */
bool leases_are_answered(const struct leases *leases);
/* Writes the TTLs that have arrived since the last file. */
void leases_write(struct leases *leases, struct changefile_writer *writer);
/* A snapshot begins, which has all leases that are in files. */
void leases_forget(struct leases *leases);

#endif
