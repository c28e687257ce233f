/* Downloads and stores the snapshots of a backup, one at a time. The watch continues meanwhile. */
#ifndef BACKUP_SERVICE_SNAPSHOTS_H
#define BACKUP_SERVICE_SNAPSHOTS_H

#include "programs/backup_service/context.h"

struct snapshots *snapshots_new(struct backup *backup);
void snapshots_free(struct snapshots **snapshots); /* safe on NULL; no job of it may be running */
/* Schedules the next snapshot, unless one is in progress. After a failure, the next attempt is scheduled
 * automatically. */
void snapshots_schedule(struct snapshots *snapshots, uint64_t wait_ns);
/* The history was interrupted at `revision`: a snapshot in progress is discarded if it is newer. */
void snapshots_limit(struct snapshots *snapshots, int64_t revision);
/* Starts or stores the snapshot that was waiting for the proof. */
void snapshots_resume(struct snapshots *snapshots);
/* Aborts a download, and unschedules the next one. */
void snapshots_cancel(struct snapshots *snapshots);
/* Requests HashKV of a recorded revision, with which `backup verify` compares a restored database. */
void snapshots_request_hash(struct snapshots *snapshots, int64_t revision);
bool snapshots_is_busy(const struct snapshots *snapshots);
bool snapshots_is_held(const struct snapshots *snapshots);
bool snapshots_is_storing(const struct snapshots *snapshots);

#endif
