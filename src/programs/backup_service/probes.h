/* Polls the state that a watch does not report: the compact revision, users and roles, and keys of the v2 API. */
#ifndef BACKUP_SERVICE_PROBES_H
#define BACKUP_SERVICE_PROBES_H

#include "programs/backup_service/context.h"

struct probes *probes_new(struct backup *backup);
/* The client must have been freed, because it holds the calls. Safe on NULL. */
void probes_free(struct probes **probes);
/* Called after each poll while changes are being recorded, with its revision. */
void probes_poll(struct probes *probes, int64_t revision, bool is_recorder_idle,
                 bool is_snapshot_busy);

#endif
