/* Advice for users who give etcdutl a command or a flag of etcdctl. */
#include "programs/etcdutl/utl_priv.h"

#include "base/text/value_advice.h"
#include "cli/advice.h"

static const struct advice_hint hints[] = {
    {"etcdutl snapshot", "save backup",
     "Saving a snapshot needs a running server. Use: etcdctl snapshot save FILE"},
    {"etcdutl", "save",
     "Saving a snapshot needs a running server. Use: etcdctl snapshot save FILE"},
    {"etcdutl snapshot restore", UTL_SERVER_FLAGS, UTL_SERVER_FLAGS_ADVICE},
    {"etcdutl", "--version -v -V", "Did you mean 'etcdutl version'?"},
    {"etcdutl defrag", "--endpoints --cluster",
     "To defragment a running member, use 'etcdctl defrag'. etcdutl takes the --data-dir of a "
     "stopped one."},
    {NULL, "--endpoints --cacert --cert --key --user --password",
     "etcdutl works on files: omit --endpoints and the credentials. For a running server, use "
     "etcdctl."},
};

/* Suggests etcdctl for an unknown command that belongs to it. Returns true if it has appended advice. */
static bool explain_word(const struct command_path *path, const char *word, struct buf *out)
{
    bool needs_server =
        path->depth == 1 &&
        value_is_among(word, "get put del txn watch compact compaction lease member "
                             "endpoint alarm move-leader auth user role check");
    if (needs_server) {
        buf_printf(out, "That command needs a running server. Did you mean 'etcdctl %s'?\n", word);
    }
    return needs_server;
}

static bool is_usage_error(const struct command_call *, int code, struct buf *)
{
    return code == CTL_BAD_ARGS || code == CTL_BAD_FEATURE;
}

const struct advisor utl__advisor = {
    .hints = hints,
    .hint_count = ARRAY_LEN(hints),
    .explain_word = explain_word,
    .explain_failure = is_usage_error,
};
