#include "programs/common/writes.h"

#include "programs/common/outcome.h"
#include "programs/common/output/progress.h"

#include <inttypes.h>

void writes_wait(struct ctl *ctl, struct applier *applier, const struct plan *plan,
                 const bool *is_done)
{
    const struct applier_outcome *outcome = applier_outcome(applier);
    const bool *is_interrupted = ctl__catch_interrupt(ctl);
    uint64_t total = plan_counts_total(&plan->counts);
    struct progress progress = {.ctl = ctl, .unit = "keys"};
    while (!*is_done) {
        loop_turn(ctl->loop, true);
        if (*is_interrupted) {
            applier_interrupt(applier);
        }
        if (total > 1) {
            progress_show(&progress, total - outcome->pending, total);
        }
    }
    progress_end(&progress);
    if (plan_counts_total(&outcome->applied) + outcome->unknown > 0) {
        outcome_begin_changes(ctl);
    }
}

void writes_print_counts(const struct plan_counts *counts, struct buf *out)
{
    buf_printf(out, "%" PRIu64 " created, %" PRIu64 " updated, %" PRIu64 " deleted",
               counts->created, counts->updated, counts->deleted);
}

void writes_add_counts(struct ctl *ctl, const struct plan_counts *counts)
{
    outcome_count(ctl, "created", counts->created);
    outcome_count(ctl, "updated", counts->updated);
    outcome_count(ctl, "deleted", counts->deleted);
}

int writes_fail(struct ctl *ctl, const struct applier_outcome *outcome, const struct plan *plan,
                const char *error)
{
    uint64_t total = plan_counts_total(&plan->counts);
    int code = ctl__fail_text(ctl, outcome->was_interrupted ? CTL_INTERRUPTED : CTL_ERROR,
                              slice_str(error));
    outcome_count(ctl, "unknown", outcome->unknown);
    outcome_count(ctl, "not_applied", outcome->pending);
    buf_append_str(&ctl->err, "Applied: ");
    writes_print_counts(&outcome->applied, &ctl->err);
    buf_append_str(&ctl->err, ".\n");
    if (outcome->unknown > 0) {
        buf_printf(&ctl->err,
                   "Outcome unknown: %" PRIu64 " of %" PRIu64 " changes, in one transaction.\n",
                   outcome->unknown, total);
    }
    buf_printf(&ctl->err, "Not applied: %" PRIu64 " of %" PRIu64 " changes.\n", outcome->pending,
               total);
    return code;
}
