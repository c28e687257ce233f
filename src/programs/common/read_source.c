#include "programs/common/read_source.h"

#include "programs/common/backup_read.h"
#include "programs/common/pager.h"
#include "programs/common/revision_times.h"
#include "programs/undo/undo.h"

int read_source_check(struct ctl *ctl, const struct pflag_set *flags)
{
    if (pflag_i64(flags, "rev") < 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--rev must not be negative");
    }
    if (pflag_changed(flags, "at") && pflag_i64(flags, "rev") > 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--at and --rev are mutually exclusive");
    }
    return CTL_OK;
}

int read_source_revision(struct ctl *ctl, const struct pflag_set *flags, int64_t *revision_out)
{
    if (pflag_changed(flags, "at")) {
        return revision_times_find(ctl, pflag_str(flags, "at"), REVISION_TIMES_AT, revision_out);
    }
    *revision_out = pflag_i64(flags, "rev");
    return CTL_OK;
}

int read_source_open(struct ctl *ctl, const struct command_call *call, struct slice prefix,
                     int64_t *revision_out)
{
    int code = read_source_check(ctl, call->flags);
    if (code != CTL_OK) {
        return code;
    }
    backup_read_want(ctl, &(struct backup_read){.flags = call->flags,
                                                .range = backup_read_range(ctl, prefix, true),
                                                .revision = pflag_i64(call->flags, "rev"),
                                                .time = pflag_str(call->flags, "at")});
    code = pager_open(ctl, call);
    return code == CTL_OK ? read_source_revision(ctl, call->flags, revision_out) : code;
}

int read_source_fail(struct ctl *ctl, const char *error)
{
    if (ctl->source == NULL && status_of_text(error) == STATUS_COMPACTED) {
        return ctl__fail(ctl, CTL_ERROR, "%s: " UNDO_BACKUP_HINT, error);
    }
    return ctl__fail_text(ctl, CTL_ERROR, slice_str(error));
}
