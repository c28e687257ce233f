/* Runs the --exec command for each finished file, one at a time. */
#ifndef BACKUP_SERVICE_HOOK_H
#define BACKUP_SERVICE_HOOK_H

#include "programs/backup_service/context.h"

struct hook_runner *hook_runner_new(struct backup *backup);
void hook_runner_free(struct hook_runner **runner); /* safe on NULL */
/* Returns false while the command runs, during the pause after a failure, and after hook_abort(). */
bool hook_is_ready(const struct hook_runner *runner);
/* Offers the next file to upload. It is ignored unless the runner is ready. */
void hook_offer(struct hook_runner *runner, const struct backup_file *file);
bool hook_is_running(const struct hook_runner *runner);
/* Returns the file that the command got last, without its name; it is zeroed before the first one. */
const struct backup_file *hook_last_file(const struct hook_runner *runner);
/* Ends the pause after a failure. */
void hook_skip_retry_pause(struct hook_runner *runner);
/* Terminates the command, and runs no further one. hook_is_running() is true until it has exited. */
void hook_abort(struct hook_runner *runner);

#endif
