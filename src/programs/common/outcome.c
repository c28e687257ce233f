#include "programs/common/outcome.h"

#include "cli/environment.h"
#include "codec/json/json.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <strings.h>

/* The JSON outcome lists at most this many bytes of notes, and of omissions. Standard error has all of them. */
#define LISTED_BYTES_MAX ((size_t)1 << 20)
/* A longer message is truncated. Callers shorten the keys that they quote. */
#define TEXT_BYTES_MAX 8192

struct outcome {
    /* `fields`, `notes` and `omissions` hold JSON items, each preceded by a comma. */
    struct buf fields;
    struct buf notes;
    struct buf omissions;
    struct buf prose;  /* standard output, if it is diverted */
    struct buf error;  /* the last error that was printed */
    const char *offer; /* the command suggested with it, or NULL */
    const char *noun;  /* what a deletion removes, such as "key" */
    bool has_output;
    bool has_lines;
    bool diverts_prose;
    bool has_changed;
    bool is_accepted;
};

struct outcome *outcome_new(void)
{
    struct outcome *outcome = NEW(struct outcome);
    outcome->noun = "key";
    return outcome;
}

void outcome_free(struct outcome **outcome)
{
    buf_fini(&(*outcome)->fields);
    buf_fini(&(*outcome)->notes);
    buf_fini(&(*outcome)->omissions);
    buf_fini(&(*outcome)->prose);
    buf_fini(&(*outcome)->error);
    mem_free(*outcome);
    *outcome = NULL;
}

/* ---- facts ----------------------------------------------------------------------------------- */

__attribute__((format(printf, 4, 0))) static void
report(struct ctl *ctl, const char *label, struct buf *list, const char *format, va_list args)
{
    char text[TEXT_BYTES_MAX];
    vsnprintf(text, sizeof(text), format, args);
    buf_printf(&ctl->err, "%s: %s\n", label, text);
    if (list->len < LISTED_BYTES_MAX) {
        buf_append_byte(list, ',');
        json_append_string(list, slice_str(text));
    }
}

void outcome_note(struct ctl *ctl, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    report(ctl, "Note", &ctl->outcome->notes, format, args);
    va_end(args);
}

void outcome_omit(struct ctl *ctl, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    report(ctl, "Warning", &ctl->outcome->omissions, format, args);
    va_end(args);
}

void outcome_accept_omissions(struct ctl *ctl)
{
    ctl->outcome->is_accepted = true;
}

void outcome_name_deletions(struct ctl *ctl, const char *noun)
{
    ctl->outcome->noun = noun;
}

void outcome_begin_changes(struct ctl *ctl)
{
    ctl->outcome->has_changed = true;
}

struct buf *outcome_field(struct ctl *ctl, const char *name)
{
    buf_printf(&ctl->outcome->fields, ",\"%s\":", name);
    return &ctl->outcome->fields;
}

void outcome_count(struct ctl *ctl, const char *name, uint64_t count)
{
    buf_printf(outcome_field(ctl, name), "%" PRIu64, count);
}

void outcome_follow_lines(struct ctl *ctl)
{
    ctl->outcome->has_lines = true;
}

void outcome_report_prose(struct ctl *ctl)
{
    ctl->outcome->diverts_prose = outcome_is_json(ctl);
}

void outcome_on_output(struct ctl *ctl)
{
    if (ctl->outcome->diverts_prose) {
        buf_append_slice(&ctl->outcome->prose, buf_slice(&ctl->out));
        buf_reset(&ctl->out);
    } else {
        ctl->outcome->has_output = true;
    }
}

void outcome_on_error(struct ctl *ctl, struct slice message)
{
    buf_reset(&ctl->outcome->error);
    buf_append_slice(&ctl->outcome->error, message);
    ctl->outcome->offer = ctl->offer;
}

/* ---- decisions ------------------------------------------------------------------------------- */

/* Returns NULL if the command has no such flag. */
static const struct pflag *find_flag(const struct ctl *ctl, const char *name)
{
    return pflag_find(ctl->call->flags, slice_str(name));
}

static bool has_unaccepted_omissions(const struct ctl *ctl)
{
    const struct pflag *accept = find_flag(ctl, "accept-partial");
    return ctl->outcome->omissions.len > 0 && !ctl->outcome->is_accepted &&
           (accept == NULL || !accept->boolean);
}

static bool exceeds_bound(const struct ctl *ctl, uint64_t deletes)
{
    return deletes > 0 && deletes > pflag_u64(ctl->call->flags, "max-deletes");
}

static bool has_bound(const struct ctl *ctl)
{
    const struct pflag *bound = find_flag(ctl, "max-deletes");
    return bound != NULL && bound->changed;
}

/* Suggests one command line with all the missing flags, so that the user is not refused twice. */
static void offer_acceptance(struct ctl *ctl, uint64_t deletes)
{
    bool needs_bound = exceeds_bound(ctl, deletes);
    bool needs_flag = has_unaccepted_omissions(ctl);
    if (needs_flag && find_flag(ctl, "accept-partial") == NULL) {
        return;
    }
    const char *bound = arena_printf(&ctl->arena, "--max-deletes=%" PRIu64, deletes);
    const char *omitted[] = {"accept-partial", needs_bound ? "max-deletes" : NULL, NULL};
    ctl__offer(ctl, omitted + !needs_flag,
               arena_printf(&ctl->arena, "%s%s%s", needs_flag ? "--accept-partial" : "",
                            needs_flag && needs_bound ? " " : "", needs_bound ? bound : ""));
}

static int confirm_deletes(struct ctl *ctl, uint64_t deletes)
{
    struct buf reply = {0};
    const char *keys = arena_printf(&ctl->arena, "%" PRIu64 " %s%s", deletes, ctl->outcome->noun,
                                    deletes == 1 ? "" : "s");
    ctl__flush(ctl);
    bool has_prompted =
        ctl->terminal->prompt != NULL &&
        ctl->terminal->prompt(arena_printf(&ctl->arena, "Delete %s? [y/N] ", keys), &reply);
    bool is_confirmed =
        strcasecmp(buf_cstr(&reply), "y") == 0 || strcasecmp(buf_cstr(&reply), "yes") == 0;
    buf_fini(&reply);
    if (has_prompted) {
        return is_confirmed ? CTL_OK
                            : ctl__fail(ctl, CTL_ERROR,
                                        "the deletion was not confirmed; nothing was changed");
    }
    offer_acceptance(ctl, deletes);
    return ctl__fail(
        ctl, CTL_ERROR,
        "deleting %s needs --max-deletes, or a confirmation on a terminal; nothing was "
        "changed, and --dry-run lists the changes",
        keys);
}

int outcome_approve_dry_run(struct ctl *ctl, uint64_t deletes)
{
    if (!has_bound(ctl) || !exceeds_bound(ctl, deletes)) {
        return CTL_OK;
    }
    offer_acceptance(ctl, deletes);
    return ctl__fail(ctl, CTL_ERROR,
                     "the command would delete %" PRIu64 " %ss, more than --max-deletes=%" PRIu64
                     "; nothing was changed",
                     deletes, ctl->outcome->noun, pflag_u64(ctl->call->flags, "max-deletes"));
}

int outcome_of_dry_run(const struct ctl *ctl, uint64_t changes)
{
    return changes > 0 && pflag_bool(ctl->call->flags, "exit-code") ? CTL_DRIFT : CTL_OK;
}

int outcome_approve(struct ctl *ctl, uint64_t deletes)
{
    if (has_unaccepted_omissions(ctl)) {
        offer_acceptance(ctl, deletes);
        return ctl__fail(
            ctl, CTL_ERROR,
            "the result would be incomplete, for the reasons above; nothing was changed");
    }
    return deletes == 0 || has_bound(ctl) ? outcome_approve_dry_run(ctl, deletes)
                                          : confirm_deletes(ctl, deletes);
}

/* ---- the end --------------------------------------------------------------------------------- */

/* A command may fail before it has read its environment, which only etcdctl does. */
bool outcome_is_json(const struct ctl *ctl)
{
    const struct pflag *flag = find_flag(ctl, "write-out");
    bool has_variables = strcmp(ctl->call->program->root->name, "etcdctl") == 0;
    const char *format = flag != NULL && flag->changed ? flag->text
                         : has_variables ? environment_get(ctl->environment, "ETCDCTL_WRITE_OUT")
                                         : "";
    return strcmp(format, "json") == 0 || strcmp(format, "json-hex") == 0;
}

static bool is_ours(const struct command_path *path)
{
    for (size_t i = 0; i < path->depth; i++) {
        if (path->steps[i]->is_extra) {
            return true;
        }
    }
    return false;
}

static void print_list(const char *name, const struct buf *items, struct buf *out)
{
    if (items->len > 0) {
        buf_printf(out, ",\"%s\":[", name);
        buf_append_slice(out, slice_skip(buf_slice(items), 1));
        buf_append_byte(out, ']');
    }
}

static void print_text(const char *name, struct slice text, struct buf *out)
{
    if (text.len > 0) {
        buf_printf(out, ",\"%s\":", name);
        json_append_string(out, text);
    }
}

static void add_report(struct ctl *ctl)
{
    struct buf *list = outcome_field(ctl, "report");
    buf_append_byte(list, '[');
    for (struct slice rest = buf_slice(&ctl->outcome->prose); rest.len > 0;) {
        struct slice line;
        rest = slice_split(rest, '\n', &line);
        json_append_string(list, line);
        buf_append_str(list, rest.len > 0 ? "," : "");
    }
    buf_append_byte(list, ']');
    ctl->outcome->diverts_prose = false;
}

static void print_json(struct ctl *ctl, bool has_failed, bool is_partial)
{
    const struct outcome *outcome = ctl->outcome;
    struct buf *out = &ctl->out;
    /* With one object per line, a complete result adds no outcome line, even if the output is empty. */
    bool is_due = outcome->has_lines ? has_failed || is_partial : !outcome->has_output;
    if (!is_due && outcome->fields.len == 0) {
        return;
    }
    buf_printf(out, "{\"outcome\":\"%s\"",
               has_failed   ? "failed"
               : is_partial ? "partial"
                            : "complete");
    buf_append_slice(out, buf_slice(&outcome->fields));
    print_list("omissions", &outcome->omissions, out);
    print_list("notes", &outcome->notes, out);
    print_text("error", buf_slice(&outcome->error), out);
    print_text("accept", slice_str(outcome->offer == NULL ? "" : outcome->offer), out);
    buf_append_str(out, "}\n");
}

int outcome_end(struct ctl *ctl, int code)
{
    const struct outcome *outcome = ctl->outcome;
    ctl__flush(ctl);
    /* Without an error, a nonzero status is a result, such as grep's for no match. */
    bool has_error = code != CTL_OK && outcome->error.len > 0;
    if (!has_error && has_unaccepted_omissions(ctl)) {
        offer_acceptance(ctl, 0);
        code = ctl__fail(ctl, CTL_PARTIAL, "the result is incomplete, for the reasons above");
    } else if (code != CTL_OK && outcome->has_changed) {
        code = CTL_PARTIAL;
    }
    bool is_reported = outcome->diverts_prose || (is_ours(ctl->call->path) && outcome_is_json(ctl));
    if (outcome->diverts_prose) {
        add_report(ctl);
    }
    if (is_reported) {
        bool has_failed = code != CTL_OK && code != CTL_PARTIAL && code != CTL_DRIFT &&
                          (has_error || !outcome->has_lines);
        print_json(ctl, has_failed, code == CTL_PARTIAL || outcome->omissions.len > 0);
    }
    ctl__flush(ctl);
    /* After a write error the program would exit with 1, which means that nothing was changed. */
    const struct terminal *terminal = ctl->terminal;
    if (code == CTL_OK && outcome->has_changed && terminal->has_output_failed != NULL &&
        terminal->has_output_failed(terminal->ctx)) {
        code = ctl__fail(ctl, CTL_PARTIAL,
                         "all changes were applied, but the report could not be written");
    }
    return code;
}
