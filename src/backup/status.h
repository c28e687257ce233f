/* status.json of a backup directory: the report of `etcdctl backup run`, and its record of uploaded files.
 *
 * Threads: one at a time. */
#ifndef BACKUP_STATUS_H
#define BACKUP_STATUS_H

#include "backup/uploads.h"
#include "base/text/json_writer.h"

#define BACKUP_STATUS_NAME "status.json"
#define BACKUP_TROUBLES_MAX 12
#define BACKUP_V2_WARNING                                                                          \
    "the cluster has keys of the v2 API, which this backup does not include; use `etcdutl backup`"

/* Sizes are in bytes. */
struct backup_space {
    uint64_t max_size; /* the size budget; 0: there is none */
    uint64_t size;     /* of the files; 0: this and the following are not known */
    uint64_t capacity; /* what the budget and the volume allow */
    uint64_t
        needed; /* by the retention, with room for the next snapshot; UINT64_MAX: it has no end */
    int64_t full_in_ms; /* until the next snapshot has no room; INT64_MAX: not expected */
};

/* Adds the field `space`, unless there is nothing to report. */
void backup_space_write(const struct backup_space *space, struct json_writer *json);

struct backup_status {
    uint64_t cluster_id;              /* 0: not known yet */
    uint64_t timeline;                /* the one that is being recorded */
    uint64_t inode;                   /* of the directory, to recognize a copy; 0: not known */
    struct changefile_point covered;  /* the directory has all writes up to this time */
    struct changefile_point snapshot; /* the newest one */
    /* The revision of the last uploaded change file, and the time of the last uploaded snapshot. Releases without
     * `uploads` had only this record. */
    struct changefile_point sent;
    uint64_t unsent;                  /* the number of files that wait for their upload */
    bool has_hook;                    /* the service runs a hook (--exec) */
    bool deletes_sent;                /* the service runs with --delete-sent */
    uint64_t hook_checksum;           /* of the command that `uploads` belongs to; 0: no record */
    struct changefile_point uploaded; /* the off-site copy has all writes up to this time */
    struct uploads uploads;           /* owned */
    struct backup_space space;
    bool has_v2_keys;
    const char *troubles[BACKUP_TROUBLES_MAX]; /* error messages */
    size_t trouble_count;
};

void backup_status_fini(struct backup_status *status);
/* Appends JSON. */
void backup_status_write(const struct backup_status *status, struct buf *out);
/* Returns ERR_NOT_FOUND if no service has written to the directory, and ERR_CORRUPT for an invalid file. Read the
 * status before listing the directory: a running service writes files first and reports them afterwards. */
FALLIBLE backup_status_read(struct disk *disk, const char *folder, struct arena *arena,
                            struct backup_status *out, struct errbuf *why);

/* Checks by names and sizes that the newest revision of the selected timeline can be restored, that it is at least
 * `revision`, and that the newest snapshot is not older than `snapshot`. Files in `uploads` (may be NULL) count as present. Returns ERR_NOT_FOUND or ERR_CORRUPT. */
FALLIBLE backup_check_newest(struct backup_folder *folder, int64_t revision,
                             struct changefile_point snapshot, const struct uploads *uploads,
                             struct errbuf *why);

#endif
