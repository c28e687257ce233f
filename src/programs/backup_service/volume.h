/* Keeps enough space free for the next snapshot, on the volume and within the size budget, and forecasts when space
 * will run out. This is one step of the job in upkeep.c. */
#ifndef BACKUP_SERVICE_VOLUME_H
#define BACKUP_SERVICE_VOLUME_H

#include "backup/thinning.h"
#include "programs/backup_service/context.h"

/* Zero is its initial state. The job owns it between volume_prepare() and volume_report(). */
struct volume {
    struct thinning thinning;
    uint64_t merge_bytes; /* the maximum size of a merged change file */
    bool has_thinned;     /* since the service started */
    /* Private. */
    struct backup_space space;
    uint64_t database_bytes;
    /* The bytes that the volume allows the backup, including its existing files. */
    uint64_t room;
    /* `room` may not shrink before this time, because freed space can be reported late. */
    mono_ns room_frozen_until;
    mono_ns prepared;              /* when the last job began */
    bool has_ledger;               /* thinning.ledger has been read */
    bool is_ledger_new;            /* The directory had none, and no job has measured it yet. */
    bool is_full;                  /* recording must pause for lack of space */
    bool may_shrink;               /* the job may lower `room` */
    bool is_measured;              /* the job has made a forecast, which needs a snapshot */
    bool wants_snapshot;           /* the changes after the newest snapshot are too large */
    int64_t snapshot_ms;           /* of the newest snapshot when the job began */
    int64_t requested_snapshot_ms; /* `snapshot_ms` at the last EVENT_SNAPSHOT_DUE */
    /* Space is reported as short until this time, because revisions within --keep were deleted. */
    mono_ns short_until;
    mono_ns logged[2]; /* when the forecast was last logged: [0] as sufficient, [1] as short */
};

void volume_fini(struct volume *volume);
/* On the loop, before the job. */
void volume_prepare(struct volume *volume, const struct backup *backup);
/* In the job. The first call reads the ledger. */
struct ledger *volume_ledger(struct volume *volume, const struct backup_folder *folder);
/* In the job. Deleted files leave the folder, whose selection changes. */
FALLIBLE volume_make_room(struct volume *volume, const struct backup *backup,
                          struct backup_folder *folder, struct retention_clock clock,
                          struct errbuf *why);
/* On the loop, after the job: updates the status, logs, and may report EVENT_SNAPSHOT_DUE. */
void volume_report(struct volume *volume, struct backup *backup);

#endif
