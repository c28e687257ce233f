/* `etcdctl history` prints the retained changes of a key or a prefix.
 *
 * Each change is formatted as it arrives, and printed immediately. With --limit, a heap buffers the newest ones
 * until all have been read. With --audit-log, a first pass over the changes collects their revisions, and the audit
 * logs are searched for their authors; the second pass prints. */
#include "base/text/json_writer.h"
#include "codec/proto/pb.h"
#include "programs/common/audit_log.h"
#include "programs/common/backup_read.h"
#include "programs/common/changes.h"
#include "programs/common/input/time_text.h"
#include "programs/common/outcome.h"
#include "programs/common/output/diff.h"
#include "programs/common/output/readable.h"
#include "programs/common/output/width.h"
#include "programs/common/pager.h"
#include "programs/common/read_source.h"
#include "programs/common/revision_times.h"
#include "programs/undo/undo.h"

#include "programs/etcdctl/commands.h"

#include <inttypes.h>
#include <stdio.h>

static const struct pflag_spec history_flags[] = {
    OUTCOME_ACCEPT_FLAG,
    {"audit-log", 0, PFLAG_STRINGS, "",
     "show who made each change, using these audit logs of the members; arguments after the key "
     "are "
     "read as additional audit log files",
     NULL},
    READ_SOURCE_FLAGS,
    {"diff", 0, PFLAG_BOOL, "false", "show a diff of each decoded value against the previous one",
     NULL},
    {"limit", 0, PFLAG_INT64, "0", "show only this many of the newest changes (0: all)", NULL},
    {"prefix", 0, PFLAG_BOOL, "false", "show the changes of all keys with the given prefix", NULL},
    KV_SHOW_SECRETS_FLAG,
    {"since", 0, PFLAG_TIME, "",
     "show only changes since this revision or time, such as '2 hours ago' (with upstream etcd, a "
     "time requires --backup)",
     NULL},
    {"unified", 'U', PFLAG_INT64, "2", "with --diff: number of unchanged lines around each change",
     NULL},
};

static const char history_long[] =
    "Prints the history that the server retains: every change since the last compaction, and the "
    "last\n"
    "change before it. Deleted keys have a history too. With -w json, prints one object per line.\n"
    "The exit status is 7 if changes since --since are compacted, the backup has a gap, or the "
    "audit\n"
    "logs lack an author.";

#define KEY_COLUMNS 40
#define VALUE_COLUMNS 60
#define WHO_COLUMNS 30
/* With --limit, the command fails if the buffered output exceeds this size. */
#define BUFFERED_BYTES_MAX ((size_t)256 * 1024 * 1024)
/* Output is written in pieces of this size, because a system call costs more than a line. */
#define FLUSH_BYTES ((size_t)32 * 1024)

struct history {
    struct ctl *ctl;
    bool is_prefix;
    bool is_json;
    bool shows_diff;
    struct diff_options diff;
    int64_t since;               /* the first revision that is wanted; 0: the oldest */
    int64_t until;               /* the last one; 0: the latest */
    struct revision_times times; /* of the revisions, where the server knows them */
    int64_t shown_second;        /* the time in shown_time, in Unix seconds */
    struct buf shown_time;       /* cached, because formatting a time is slow */
    bool shows_authors;
    struct audit_log who; /* with --audit-log */
    /* With --limit, the newest changes are buffered in a heap, already formatted, until all have been read. */
    int64_t limit;
    struct heap buffered;
    uint64_t arrivals; /* number of changes received */
    size_t buffered_bytes;
    bool is_too_large;             /* the buffer has exceeded BUFFERED_BYTES_MAX */
    uint64_t unknown_authors;      /* among the changes that were printed */
    uint64_t changes_without_time; /* changes without a time whose authors are looked up */
};

/* One formatted change in history->buffered. */
struct buffered {
    struct heap_node node;
    int64_t revision;
    uint64_t arrival; /* orders the changes of one revision */
    struct buf text;
};

/* Orders changes by revision, and then by arrival. Arrival alone is not enough: the changes that survive a
 * compaction arrive in key order. */
static bool is_older(const struct heap_node *a, const struct heap_node *b)
{
    const struct buffered *left = CONTAINER_OF_CONST(a, struct buffered, node);
    const struct buffered *right = CONTAINER_OF_CONST(b, struct buffered, node);
    return left->revision != right->revision ? left->revision < right->revision
                                             : left->arrival < right->arrival;
}

static const char *change_name(const Mvccpb__Event *event)
{
    return event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE ? "delete"
           : event->kv->version == 1                        ? "create"
                                                            : "update";
}

/* Ends a line, without the blanks of an empty last column. */
static void end_line(struct buf *out)
{
    while (out->len > 0 && out->data[out->len - 1] == ' ') {
        out->len--;
    }
    buf_append_byte(out, '\n');
}

static bool has_times(const struct history *history)
{
    return history->times.count > 0;
}

/* Returns the width of the REVISION column, from the newest revision that has a time. Revisions can have 16 digits
 * after a restore. */
static int revision_columns(const struct history *history)
{
    const struct timeline *times = has_times(history) ? &history->times.members[0].timeline : NULL;
    int64_t newest =
        times == NULL || times->count == 0 ? 0 : times->points[times->count - 1].revision;
    char text[U64_TEXT_MAX];
    int digits = (int)u64_text((uint64_t)newest, text);
    return MAX(digits, (int)strlen("REVISION"));
}

/* Appends a number that is not negative, aligned to the right, and the gap after its column. */
static void show_number(int64_t number, size_t columns, struct buf *out)
{
    char text[U64_TEXT_MAX];
    size_t len = u64_text((uint64_t)number, text);
    size_t blanks = len < columns ? columns - len : 0;
    memset(buf_extend(out, blanks), ' ', blanks);
    buf_append(out, text, len);
    buf_append_str(out, "  ");
}

static void show_time(struct history *history, int64_t revision, struct buf *out)
{
    int64_t ms = 0;
    if (revision_times_of(&history->times, revision, &ms)) {
        if (history->shown_time.len == 0 || ms <= 0 || ms / 1000 != history->shown_second) {
            buf_reset(&history->shown_time);
            time_text_print(ms, &history->shown_time);
            history->shown_second = ms <= 0 ? -1 : ms / 1000;
        }
        buf_append_slice(out, buf_slice(&history->shown_time));
        buf_append_str(out, "  ");
    } else {
        buf_printf(out, "%-*s  ", TIME_TEXT_COLUMNS, "-");
    }
}

static size_t author_columns(const struct history *history)
{
    size_t widest = MIN(history->who.columns, WHO_COLUMNS);
    return MAX(widest, strlen("WHO"));
}

/* Appends the WHO column: the author, "-" for an expired lease, or "?" if the audit logs do not have the change. */
static void show_author(const struct history *history, int64_t revision, struct buf *out)
{
    const char *who = audit_log_who(&history->who, revision);
    size_t start = out->len;
    readable_line(slice_str(who == NULL ? "?" : who[0] == '\0' ? "-" : who), WHO_COLUMNS, out);
    size_t columns = width_of(slice_skip(buf_slice(out), start));
    size_t wanted = author_columns(history);
    buf_printf(out, "%*s  ", columns < wanted ? (int)(wanted - columns) : 0, "");
}

static void show_line(struct history *history, const Mvccpb__Event *event, struct buf *out)
{
    const Mvccpb__KeyValue *kv = event->kv;
    show_number(kv->mod_revision, (size_t)revision_columns(history), out);
    if (has_times(history)) {
        show_time(history, kv->mod_revision, out);
    }
    if (history->shows_authors) {
        show_author(history, kv->mod_revision, out);
    }
    buf_append_str(out, change_name(event));
    buf_append_str(out, "  ");
    if (event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE) {
        buf_append_str(out, "      -  ");
    } else {
        show_number(kv->version, strlen("VERSION"), out);
    }
    if (kv->lease == 0) {
        buf_append_str(out, "-               ");
    } else {
        buf_printf(out, "%016llx", (unsigned long long)kv->lease);
    }
    if (history->is_prefix) {
        buf_append_str(out, "  ");
        readable_line(pb_bytes(kv->key), history->shows_diff ? SIZE_MAX : KEY_COLUMNS, out);
    }
    if (event->type != MVCCPB__EVENT__EVENT_TYPE__DELETE && !history->shows_diff) {
        buf_append_str(out, "  ");
        readable_line(pb_bytes(kv->value), VALUE_COLUMNS, out);
    }
    end_line(out);
    if (history->shows_diff) {
        diff_values(pb_bytes(kv->key),
                    event->prev_kv == NULL ? SLICE_EMPTY : pb_bytes(event->prev_kv->value),
                    pb_bytes(kv->value), history->diff, out);
        if (event->prev_kv == NULL && kv->version != 1) {
            buf_append_str(out, "\\ The previous value is no longer in the history.\n");
        }
    }
}

static void show_json(struct history *history, const Mvccpb__Event *event, struct buf *out)
{
    const Mvccpb__KeyValue *kv = event->kv;
    const char *who = audit_log_who(&history->who, kv->mod_revision);
    int64_t ms = 0;
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_i64(&json, "revision", kv->mod_revision);
    if (revision_times_of(&history->times, kv->mod_revision, &ms)) {
        json_put_formatted(&json, "time", time_text_print_utc, ms);
    }
    if (who != NULL && who[0] != '\0') {
        readable_member(&json, "who", slice_str(who));
    } else if (history->shows_authors) {
        json_put_bool(&json, who == NULL ? "who_unknown" : "lease_expired", true);
    }
    json_put_str(&json, "change", change_name(event));
    readable_member(&json, "key", pb_bytes(kv->key));
    if (event->type != MVCCPB__EVENT__EVENT_TYPE__DELETE) {
        json_put_i64(&json, "create_revision", kv->create_revision);
        json_put_i64(&json, "version", kv->version);
        if (kv->lease != 0) {
            json_put_strf(&json, "lease", "%016llx", (unsigned long long)kv->lease);
        }
        readable_member(&json, "value", pb_bytes(kv->value));
    }
    if (history->shows_diff && event->prev_kv != NULL) {
        readable_member(&json, "previous_value", pb_bytes(event->prev_kv->value));
    }
    json_end_line(&json);
}

static void drop_oldest(struct history *history)
{
    struct buffered *buffered = CONTAINER_OF(heap_min(&history->buffered), struct buffered, node);
    heap_remove(&history->buffered, &buffered->node);
    history->buffered_bytes -= buffered->text.len;
    buf_fini(&buffered->text);
    mem_free(buffered);
}

/* Counts a printed change whose author is unknown, and writes the output once enough has collected. */
static void after_change_printed(struct history *history, int64_t revision)
{
    history->unknown_authors +=
        history->shows_authors && audit_log_who(&history->who, revision) == NULL;
    if (history->ctl->out.len >= FLUSH_BYTES) {
        ctl__flush(history->ctl);
    }
}

static bool print_or_buffer_change(void *ctx, const Mvccpb__Event *event)
{
    struct history *history = ctx;
    struct buffered *buffered = history->limit > 0 ? NEW(struct buffered) : NULL;
    struct buf *out = buffered == NULL ? &history->ctl->out : &buffered->text;
    if (history->is_json) {
        show_json(history, event, out);
    } else {
        show_line(history, event, out);
    }
    if (buffered == NULL) {
        after_change_printed(history, event->kv->mod_revision);
        return true;
    }
    buffered->revision = event->kv->mod_revision;
    buffered->arrival = history->arrivals++;
    heap_push(&history->buffered, &buffered->node);
    history->buffered_bytes += buffered->text.len;
    if (history->buffered.count > (uint64_t)history->limit) {
        drop_oldest(history);
    }
    history->is_too_large = history->buffered_bytes > BUFFERED_BYTES_MAX;
    return !history->is_too_large;
}

static int check_flags(struct ctl *ctl, const struct pflag_set *flags)
{
    bool is_prefix = pflag_bool(flags, "prefix");
    bool has_files = pflag_changed(flags, "audit-log");
    if (pflag_narg(flags) < 1 || (pflag_narg(flags) > 1 && !has_files) ||
        (pflag_arg(flags, 0)[0] == 0 && !is_prefix)) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "history requires one argument: a key, or a prefix with --prefix");
    }
    if (pflag_i64(flags, "limit") < 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--limit must not be negative");
    }
    if (pflag_i64(flags, "unified") < 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--unified must not be negative");
    }
    if ((pflag_changed(flags, "unified") || pflag_bool(flags, "show-secrets")) &&
        !pflag_bool(flags, "diff")) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--unified and --show-secrets require --diff");
    }
    return read_source_check(ctl, flags);
}

/* Resolves --since, a revision or a time. The revision that was current at that time is excluded. */
static int read_since(struct history *history, const char *text)
{
    if (text[0] == 0 ||
        (slice_to_i64(slice_str(text), &history->since) == ERR_OK && history->since >= 0)) {
        return CTL_OK;
    }
    return revision_times_find(history->ctl, text, REVISION_TIMES_SINCE, &history->since);
}

/* First pass: registers a change's revision and approximate time, for audit_log_read() to look for. */
static bool request_author(void *ctx, const Mvccpb__Event *event)
{
    struct history *history = ctx;
    int64_t now_ms = env_now_wall(history->ctl->env) / (int64_t)NS_PER_MS;
    int64_t ms = 0;
    bool has_time = revision_times_of(&history->times, event->kv->mod_revision, &ms);
    history->changes_without_time += !has_time;
    audit_log_want(&history->who, event->kv->mod_revision,
                   event->type != MVCCPB__EVENT__EVENT_TYPE__DELETE, ms,
                   has_time ? timeline_window_ms(now_ms - ms) : 0);
    return true;
}

/* Handles --audit-log: reads the changes once to collect their revisions, and then the files. Arguments after the key
 * are audit logs too, because a shell expands a pattern to several arguments. */
static int read_authors(struct history *history, const struct pflag_set *flags)
{
    const struct pflag *given = pflag_find(flags, SLICE("audit-log"));
    struct changes changes = {.key = slice_str(pflag_arg(flags, 0)),
                              .is_prefix = history->is_prefix,
                              .since = history->since,
                              .until = history->until,
                              .on_event = request_author,
                              .ctx = history};
    history->shows_authors = given->changed;
    int code = history->shows_authors ? changes_read(history->ctl, &changes) : CTL_OK;
    history->who.cluster_id = changes.cluster_id;
    if (code == CTL_OK) {
        code = audit_log_read(history->ctl, &history->who, given->list.items, given->list.count);
    }
    if (code == CTL_OK) {
        code = audit_log_read(history->ctl, &history->who, pflag_args(flags) + 1,
                              pflag_narg(flags) - 1);
    }
    return code;
}

/* Reports what the output lacks: gaps of a backup, compacted changes, and unknown authors. `first` is the earliest
 * revision whose changes were requested. */
static void report_omissions(const struct history *history, int64_t first,
                             const struct changes *changes)
{
    struct ctl *ctl = history->ctl;
    int64_t compacted = changes->compacted;
    if (ctl->source != NULL && history->until == 0 && history->since > changes->newest) {
        outcome_omit(ctl, "the backup ends at revision %" PRId64 ", before the requested period.",
                     changes->newest);
    }
    backup_read_report_gaps(ctl, first, history->until, outcome_omit);
    if (compacted > first && history->since > 0) {
        outcome_omit(ctl,
                     "the changes from revision %" PRId64 " to %" PRId64
                     " are compacted, except for the last one of each key that existed then%s.",
                     first, compacted, ctl->source == NULL ? ": " UNDO_BACKUP_HINT : "");
    } else if (compacted > first) {
        outcome_note(ctl, "the history before revision %" PRId64 " is compacted.", compacted);
    }
    if (history->changes_without_time > 0) {
        outcome_omit(ctl,
                     "%" PRIu64 " of these changes have no time, as after a restore, so their "
                     "authors may be from another history of the cluster.",
                     history->changes_without_time);
    }
    if (history->unknown_authors > 0) {
        outcome_omit(ctl,
                     "the audit logs do not identify the author of %" PRIu64
                     " of these changes; pass the files of all members, also rotated ones.",
                     history->unknown_authors);
    }
}

static int print_changes(struct history *history, const struct pflag_set *flags)
{
    struct ctl *ctl = history->ctl;
    struct changes changes = {.key = slice_str(pflag_arg(flags, 0)),
                              .is_prefix = history->is_prefix,
                              .since = history->since,
                              .until = history->until,
                              .with_prev = history->shows_diff,
                              .on_event = print_or_buffer_change,
                              .ctx = history};
    if (!history->is_json) {
        buf_printf(&ctl->out, "%*s  %s", revision_columns(history), "REVISION",
                   has_times(history) ? "TIME                       " : "");
        if (history->shows_authors) {
            buf_printf(&ctl->out, "%-*s  ", (int)author_columns(history), "WHO");
        }
        buf_printf(&ctl->out, "CHANGE  VERSION  LEASE           %s%s",
                   history->is_prefix ? "  KEY" : "", history->shows_diff ? "" : "  VALUE");
        end_line(&ctl->out);
    }
    int code = changes_read(ctl, &changes);
    if (code == CTL_OK && history->is_too_large) {
        code = ctl__fail(
            ctl, CTL_ERROR,
            "the requested history exceeds the memory limit of %zu MiB; use a lower --limit",
            BUFFERED_BYTES_MAX >> 20);
    }
    /* If --limit is reached, nothing before the oldest buffered change was requested. */
    int64_t first =
        history->limit > 0 && history->buffered.count == (uint64_t)history->limit
            ? CONTAINER_OF(heap_min(&history->buffered), struct buffered, node)->revision
            : history->since;
    while (history->buffered.count > 0) {
        struct buffered *buffered =
            CONTAINER_OF(heap_min(&history->buffered), struct buffered, node);
        if (code == CTL_OK) {
            buf_append_slice(&ctl->out, buf_slice(&buffered->text));
            after_change_printed(history, buffered->revision);
        }
        drop_oldest(history);
    }
    heap_fini(&history->buffered);
    ctl__flush(ctl);
    if (code == CTL_OK) {
        report_omissions(history, first, &changes);
    }
    return code;
}

static int history_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct history history = {.ctl = ctl,
                              .is_prefix = pflag_bool(call->flags, "prefix"),
                              .shows_diff = pflag_bool(call->flags, "diff"),
                              .limit = pflag_i64(call->flags, "limit")};
    history.diff = (struct diff_options){.context = (size_t)pflag_i64(call->flags, "unified"),
                                         .show_secrets = pflag_bool(call->flags, "show-secrets")};
    heap_init(&history.buffered, is_older);
    outcome_follow_lines(ctl);
    int code = check_flags(ctl, call->flags);
    if (code == CTL_OK) {
        struct slice key = slice_str(pflag_arg(call->flags, 0));
        backup_read_want(
            ctl, &(struct backup_read){.flags = call->flags,
                                       .range = backup_read_range(ctl, key, history.is_prefix),
                                       .revision = pflag_i64(call->flags, "rev"),
                                       .time = pflag_str(call->flags, "at"),
                                       .with_history = true});
        code = pager_open(ctl, call);
    }
    if (code != CTL_OK) {
        return code;
    }
    history.is_json = ctl->printer.format == PRINT_JSON;
    if (!history.is_json && ctl->printer.format != PRINT_SIMPLE) {
        return ctl__shown(ctl, ERR_UNSUPPORTED);
    }
    code = read_since(&history, pflag_str(call->flags, "since"));
    if (code == CTL_OK) {
        code = read_source_revision(ctl, call->flags, &history.until);
    }
    if (code == CTL_OK) {
        code = revision_times_load(ctl, &history.times);
    }
    if (code == CTL_OK) {
        code = read_authors(&history, call->flags);
    }
    if (code == CTL_OK) {
        code = print_changes(&history, call->flags);
    }
    audit_log_fini(&history.who);
    buf_fini(&history.shown_time);
    revision_times_warn(ctl, &history.times);
    revision_times_fini(&history.times);
    return code;
}

const struct command ctl__history_command = {
    .name = "history",
    .group = GROUP_STORED,
    .is_extra = true,
    .use = "history [options] <key>",
    .summary = "Prints the changes of a key",
    .example = "etcdctl history greeting\n"
               "etcdctl history config/ --prefix --limit=20\n"
               "etcdctl history config/app --diff --since='2 hours ago'\n"
               "etcdctl history config/app --audit-log /var/log/etcd/audit*.json",
    .long_text = history_long,
    FLAGS(history_flags),
    .run = history_run,
};
