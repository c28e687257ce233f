/* Reads a backup directory when the service starts, and decides where recording continues. */
#ifndef BACKUP_SERVICE_RESUME_H
#define BACKUP_SERVICE_RESUME_H

#include "programs/backup_service/context.h"

struct backup_resume {
    int64_t from;      /* the last recorded revision; 0: start at the cluster's newest */
    uint64_t checksum; /* the history checksum at `from`; 0: not known */
    uint64_t wait_ns;  /* until the next snapshot is due */
    uint64_t inode;    /* of the directory */
    const char *new_timeline_reason; /* NULL: the timeline continues */
};

/* Reads status.json into backup->status, and checks it against the files. */
FALLIBLE backup_resume_read(struct backup *backup, struct backup_resume *out, struct errbuf *why);

#endif
