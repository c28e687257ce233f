/* revert and undelete: a value that a key had is written again. */
#include "codec/pb.h"
#include "ctl/changes.h"
#include "ctl/command/backup/backup_read.h"
#include "ctl/guarded.h"
#include "ctl/output/readable.h"
#include "ctl/pager.h"

#include "ctl/command/commands.h"

#include <stdarg.h>
#include <stdio.h>

static const struct pflag_spec revert_flags[] = {
    {"backup", 0, PFLAG_NONEMPTY, "",
     "read the value from this `etcdctl backup run` directory instead of the cluster's history",
     NULL},
    {"rev", 0, PFLAG_INT64, "0", "revision whose value to restore", NULL},
    KV_TIMELINE_FLAG,
};

static const char revert_long[] =
    "Writes nothing if the key is modified concurrently. The key keeps its current lease.";

static const char undelete_long[] =
    "Works until the deletion is compacted. Writes nothing if the key is created concurrently.\n"
    "The restored key has no lease.";

#define KEY_COLUMNS 60

/* "Error: <key> <sentence>" */
__attribute__((format(printf, 3, 4))) static int refuse(struct ctl *ctl, struct slice key,
                                                        const char *format, ...)
{
    struct errbuf sentence;
    struct buf why = {0};
    va_list args;
    va_start(args, format);
    vsnprintf(sentence.text, sizeof(sentence.text), format, args);
    va_end(args);
    readable_line(key, KEY_COLUMNS, &why);
    buf_printf(&why, " %s", sentence.text);
    int code = ctl__fail_text(ctl, CTL_ERROR, buf_slice(&why));
    buf_fini(&why);
    return code;
}

/* Writes the value if the key is still as it was seen. */
static int put_back(struct ctl *ctl, struct slice key, struct slice value, int64_t seen)
{
    struct guarded guarded;
    guarded_init(&guarded, ctl);
    guarded_put(&guarded, key, value, seen);
    int code = guarded_commit(&guarded);
    guarded_fini(&guarded);
    if (code == CTL_OK) {
        buf_append_str(&ctl->out, "OK\n");
    }
    return code;
}

/* The key as of a revision (0: now); *mod_out: when it was written, 0: it was not there. Its value is
 * appended to `value`, unless that is NULL. */
static int read_key(struct ctl *ctl, struct slice key, int64_t revision, int64_t *mod_out,
                    struct buf *value)
{
    const Etcdserverpb__RangeResponse *page = NULL;
    struct pager pager;
    pager_init(&pager, ctl, key, revision);
    pager.is_single = true;
    pager.keys_only = value == NULL;
    int code = pager_next(&pager, &page);
    *mod_out = 0;
    if (code == CTL_OK && page->n_kvs > 0) {
        *mod_out = page->kvs[0]->mod_revision;
        if (value != NULL) {
            buf_append_slice(value, pb_bytes(page->kvs[0]->value));
        }
    }
    pager_fini(&pager);
    return code;
}

/* Checks the arguments and connects. */
static int open_key(struct ctl *ctl, const struct command_call *call, struct slice *key_out)
{
    if (pflag_narg(call->flags) != 1 || pflag_arg(call->flags, 0)[0] == 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "%s needs one key", command_of(call->path)->name);
    }
    *key_out = slice_str(pflag_arg(call->flags, 0));
    return pager_open(ctl, call);
}

static int revert_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct slice key = SLICE_EMPTY;
    struct buf value = {0};
    int64_t revision = pflag_i64(call->flags, "rev");
    int64_t then = 0;
    int64_t now = 0;
    if (revision <= 0) {
        return ctl__fail(
            ctl, CTL_BAD_ARGS,
            "revert needs --rev: the revision whose value to restore (see etcdctl history)");
    }
    if (pflag_narg(call->flags) == 1) {
        backup_read_want(
            ctl, &(struct backup_read){.flags = call->flags,
                                       .range = {.key = slice_str(pflag_arg(call->flags, 0))},
                                       .revision = revision});
    }
    int code = open_key(ctl, call, &key);
    if (code == CTL_OK) {
        code = read_key(ctl, key, revision, &then, &value);
    }
    if (code == CTL_OK && then == 0) {
        code = refuse(ctl, key, "did not exist at revision %lld", (long long)revision);
    }
    if (code == CTL_OK && ctl->reading != NULL) {
        client_free(&ctl->client);
        backup_read_end(ctl);
        code = ctl__connect(ctl);
    }
    if (code == CTL_OK) {
        code = read_key(ctl, key, 0, &now, NULL);
    }
    if (code == CTL_OK) {
        code = put_back(ctl, key, buf_slice(&value), now);
    }
    buf_fini(&value);
    return code;
}

/* ---- undelete -------------------------------------------------------------------------------- */

struct last {
    bool is_known;   /* the key had a change that is retained */
    bool is_deleted; /* by the last one */
    struct buf value;
};

static bool tell(void *ctx, const Mvccpb__Event *event)
{
    struct last *last = ctx;
    last->is_deleted = event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE && event->prev_kv != NULL;
    last->is_known = true;
    if (last->is_deleted) {
        buf_reset(&last->value);
        buf_append_slice(&last->value, pb_bytes(event->prev_kv->value));
    }
    return true;
}

static int undelete_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct last last = {0};
    struct changes changes = {.with_prev = true, .tell = tell, .ctx = &last};
    int code = open_key(ctl, call, &changes.key);
    if (code == CTL_OK) {
        code = changes_read(ctl, &changes);
    }
    if (code == CTL_OK && !last.is_known) {
        code = refuse(ctl, changes.key,
                      "has no history: it never existed, or its deletion has been compacted");
    } else if (code == CTL_OK && !last.is_deleted) {
        code = refuse(ctl, changes.key, "is not deleted");
    }
    if (code == CTL_OK) {
        code = put_back(ctl, changes.key, buf_slice(&last.value), 0);
    }
    buf_fini(&last.value);
    return code;
}

const struct command ctl__revert_command = {
    .name = "revert",
    .group = GROUP_STORED,
    .is_extra = true,
    .use = "revert <key> --rev=<revision>",
    .summary = "Restores the value that a key had at a revision",
    .example = "etcdctl history greeting\n"
               "etcdctl revert greeting --rev=1234",
    .long_text = revert_long,
    FLAGS(revert_flags),
    .run = revert_run,
};

const struct command ctl__undelete_command = {
    .name = "undelete",
    .group = GROUP_STORED,
    .is_extra = true,
    .use = "undelete <key>",
    .summary = "Restores a deleted key with its last value",
    .example = "etcdctl undelete greeting",
    .long_text = undelete_long,
    .run = undelete_run,
};
