/* Temporary directories for one command.
 *
 * Threads: loop thread only. */
#ifndef CTL_SCRATCH_H
#define CTL_SCRATCH_H

#include "programs/common/ctl.h"

/* Returns $TMPDIR or /var/tmp. */
const char *scratch_parent(const struct ctl *ctl);
/* Creates a directory in $TMPDIR or /var/tmp, because /tmp may be in memory and databases are large. *out is valid
 * until the command exits.
 *
 * An interrupt deletes the directory and exits in the next event-loop iteration, unless ctl__catch_interrupt() has been
 * called. A write to a closed pipe or a hangup always does so. After SIGKILL or a crash, only empty files remain
 * (env/posix/tools/posix_hidden_disk.h); for the same reason, files cannot be moved out of the directory. */
FALLIBLE scratch_make(struct ctl *ctl, const char **out, struct errbuf *why);
/* Creates a temporary directory next to `path`, which need not exist. It suits any number of files. A signal terminates
 * the program immediately, and another process then deletes the directory. */
FALLIBLE scratch_make_beside(struct ctl *ctl, const char *path, const char **out,
                             struct errbuf *why);
/* Deletes a temporary directory and its contents, on a best-effort basis. */
void scratch_remove(struct ctl *ctl, const char *path);

#endif
