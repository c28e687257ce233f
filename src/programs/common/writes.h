/* The progress and the report of the commands that apply a plan (programs/apply/applier.h).
 *
 * Threads: loop thread only. */
#ifndef CTL_WRITES_H
#define CTL_WRITES_H

#include "programs/apply/applier.h"
#include "programs/common/ctl.h"

/* Runs the loop until *is_done, while the applier writes `plan`. SIGINT and SIGTERM interrupt the applier. */
void writes_wait(struct ctl *ctl, struct applier *applier, const struct plan *plan,
                 const bool *is_done);
/* Appends "1 created, 2 updated, 3 deleted". */
void writes_print_counts(const struct plan_counts *counts, struct buf *out);
/* Adds the counts to the JSON outcome. */
void writes_add_counts(struct ctl *ctl, const struct plan_counts *counts);
/* Prints the error, and what was applied and what was not. Returns the exit code. */
int writes_fail(struct ctl *ctl, const struct applier_outcome *outcome, const struct plan *plan,
                const char *error);

#endif
