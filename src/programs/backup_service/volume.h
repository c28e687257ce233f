/* Keeps room for the next snapshot, on the volume and within the size budget, and reports how long that will last.
 * It is a step of the upkeep's job. */
#ifndef BACKUP_SERVICE_VOLUME_H
#define BACKUP_SERVICE_VOLUME_H

#include "backup/thinning.h"
#include "programs/backup_service/context.h"

/* Zero is its initial state. The job owns it between volume_prepare() and volume_report(). */
struct volume {
    struct thinning thinning;
    uint64_t merge_bytes; /* A merged change file may have this size. */
    bool has_thinned;     /* since the service started */
    /* Private. */
    struct backup_space space;
    uint64_t database_bytes;
    uint64_t room;       /* for the backup's files on the volume, including the existing ones */
    mono_ns room_is_due; /* It does not shrink before this time. */
    mono_ns prepared;    /* when the last job began */
    bool has_ledger;
    bool is_ledger_new; /* The directory had none, and no job has measured it yet. */
    bool is_full;
    bool may_shrink;
    bool is_measured;
    bool wants_snapshot;
    int64_t snapshot_ms; /* of the newest snapshot when the job began */
    int64_t hurried_ms;  /* its value at the last EVENT_SNAPSHOT_DUE */
    mono_ns short_until; /* It has deleted revisions that --keep asks for. */
    mono_ns logged[2];   /* when it last said that the space suffices, and that it does not */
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
