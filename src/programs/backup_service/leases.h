/* Records the TTLs of the leases that recorded keys use. A snapshot contains the leases of its time. For a later
 * lease, watch events carry only the ID, so its TTL is requested from the cluster when it is first seen. */
#ifndef BACKUP_SERVICE_LEASES_H
#define BACKUP_SERVICE_LEASES_H

#include "programs/backup_service/context.h"

struct leases *leases_new(struct backup *backup);
void leases_free(struct leases **leases); /* safe on NULL */
/* Notes the lease of a recorded key, and requests its TTL if the lease is new. ID 0 is ignored. */
void leases_track(struct leases *leases, int64_t id);
/* Returns true if no request for a TTL is in flight. */
bool leases_are_resolved(const struct leases *leases);
/* Writes the TTLs that have arrived since the last file. */
void leases_write(struct leases *leases, struct changefile_writer *writer);
/* Forgets the leases that are already in files. Called when a snapshot begins, which will contain them. */
void leases_forget(struct leases *leases);

#endif
