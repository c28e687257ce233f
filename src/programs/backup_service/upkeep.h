/* Maintains the directory after each new file, and periodically: deletes expired files, merges small ones, finds the
 * next file to upload, and notices lost files. */
#ifndef BACKUP_SERVICE_UPKEEP_H
#define BACKUP_SERVICE_UPKEEP_H

#include "programs/backup_service/context.h"

struct upkeep *upkeep_new(struct backup *backup);
void upkeep_free(struct upkeep **upkeep); /* safe on NULL */
/* Runs a maintenance pass, or reports EVENT_UPKEEP_DUE after the one that is in progress.
 *
 * The files of the timeline must lead at least to `stored_revision`; 0 skips that check. With `may_upload`, the
 * pass validates and reports the next file to upload. `hook_file`, the hook's last file, stays until it is uploaded. */
void upkeep_begin(struct upkeep *upkeep, int64_t stored_revision, bool may_upload,
                  const struct backup_file *hook_file);
bool upkeep_is_idle(const struct upkeep *upkeep);

#endif
