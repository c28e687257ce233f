/* The command `etcdctl compaction`. */
#include "programs/etcdctl/commands.h"

#include "base/text/gotext.h"

static const struct pflag_spec compaction_flags[] = {
    {"physical", 0, PFLAG_BOOL, "false",
     "wait until the compacted revisions are physically removed from the database", NULL},
};

static int compaction_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__CompactionRequest request = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    if (pflag_narg(call->flags) != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "compaction command needs 1 argument");
    }
    const char *revision = pflag_arg(call->flags, 0);
    struct errbuf cause = {{0}};
    if (go_parse_int(slice_str(revision), 10, 64, &request.revision, &cause) != ERR_OK) {
        struct buf why = {0};
        buf_append_str(&why, "strconv.ParseInt: parsing ");
        go_quote(slice_str(revision), &why);
        buf_printf(&why, ": %s", cause.text);
        return ctl__fail_buf(ctl, CTL_ERROR, &why);
    }
    request.physical = pflag_bool(call->flags, "physical");
    struct ctl_rpc rpc = {.method = METHOD_COMPACT, .request = &request};
    int code = ctl__open_and_request(ctl, call, &rpc);
    if (code == CTL_OK) {
        buf_printf(&ctl->out, "compacted revision %lld\n", (long long)request.revision);
    }
    return code;
}

const struct command ctl__compaction_command = {
    .name = "compaction",
    .group = GROUP_KEYS,
    .use = "compaction [options] <revision>",
    .summary = "Deletes the history before a revision",
    .example = "etcdctl compaction 1234",
    FLAGS(compaction_flags),
    .run = compaction_run,
};
