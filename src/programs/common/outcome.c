#include "programs/common/outcome.h"

#include "base/text/json_writer.h"
#include "cli/environment.h"
#include "programs/common/output/readable.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <strings.h>

/* The JSON outcome lists at most this many bytes of notes, and of omissions. Standard error has all of them. */
#define LISTED_BYTES_MAX ((size_t)1 << 20)
/* A longer message is truncated. Callers shorten the keys that they quote. */
#define TEXT_BYTES_MAX 8192

struct outcome {
    /* `fields`, `notes` and `omissions` hold JSON items without their brackets. */
    struct buf fields;
    struct json_writer json; /* writes to `fields` */
    struct buf notes;
    struct buf omissions;
    struct buf diverted_text; /* standard output, if it is diverted */
    struct buf error;         /* the last error that was printed */
    const char *offer;        /* the command suggested with it, or NULL */
    const char *noun;         /* what a deletion removes, such as "key" */
    bool has_output;          /* Something was written to standard output. */
    bool is_json_lines;       /* see outcome_follow_lines() */
    bool escapes_text; /* Plain text goes to standard output with its control characters escaped. */
    bool diverts_text; /* Plain text goes to `diverted_text`, for the JSON field "report". */
    bool has_changed;  /* A write was applied, or may have been. */
    bool are_omissions_accepted;
};

struct outcome *outcome_new(void)
{
    struct outcome *outcome = NEW(struct outcome);
    outcome->noun = "key";
    outcome->json = json_continue_object(&outcome->fields, JSON_ESCAPE_GO, false);
    return outcome;
}

void outcome_free(struct outcome **outcome)
{
    buf_fini(&(*outcome)->fields);
    buf_fini(&(*outcome)->notes);
    buf_fini(&(*outcome)->omissions);
    buf_fini(&(*outcome)->diverted_text);
    buf_fini(&(*outcome)->error);
    mem_free(*outcome);
    *outcome = NULL;
}

/* ---- facts ----------------------------------------------------------------------------------- */

__attribute__((format(printf, 4, 0))) static void print_and_list(struct ctl *ctl, const char *label,
                                                                 struct buf *list,
                                                                 const char *format, va_list args)
{
    char text[TEXT_BYTES_MAX];
    vsnprintf(text, sizeof(text), format, args);
    buf_printf(&ctl->err, "%s: %s\n", label, text);
    if (list->len < LISTED_BYTES_MAX) {
        struct json_writer json = json_continue_array(list, JSON_ESCAPE_GO, list->len > 0);
        json_put_str(&json, nullptr, text);
    }
}

void outcome_note(struct ctl *ctl, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    print_and_list(ctl, "Note", &ctl->outcome->notes, format, args);
    va_end(args);
}

void outcome_omit(struct ctl *ctl, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    print_and_list(ctl, "Warning", &ctl->outcome->omissions, format, args);
    va_end(args);
}

void outcome_accept_omissions(struct ctl *ctl)
{
    ctl->outcome->are_omissions_accepted = true;
}

void outcome_name_deletions(struct ctl *ctl, const char *noun)
{
    ctl->outcome->noun = noun;
}

void outcome_begin_changes(struct ctl *ctl)
{
    ctl->outcome->has_changed = true;
}

struct json_writer *outcome_json(struct ctl *ctl)
{
    return &ctl->outcome->json;
}

void outcome_list_changes(struct ctl *ctl, struct slice items)
{
    struct json_writer *json = outcome_json(ctl);
    json_open_array(json, "changes");
    json_put_items(json, items);
    json_close(json);
}

void outcome_count(struct ctl *ctl, const char *name, uint64_t count)
{
    json_put_u64(outcome_json(ctl), name, count);
}

void outcome_follow_lines(struct ctl *ctl)
{
    ctl->outcome->is_json_lines = true;
}

void outcome_report_prose(struct ctl *ctl)
{
    ctl->outcome->escapes_text = !outcome_is_json(ctl);
    ctl->outcome->diverts_text = outcome_is_json(ctl);
}

void outcome_on_output(struct ctl *ctl)
{
    if (ctl->outcome->escapes_text) {
        readable_escape(&ctl->out);
    }
    if (ctl->outcome->diverts_text) {
        buf_append_slice(&ctl->outcome->diverted_text, buf_slice(&ctl->out));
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
    return ctl->outcome->omissions.len > 0 && !ctl->outcome->are_omissions_accepted &&
           (accept == NULL || !accept->boolean);
}

static bool exceeds_max_deletes(const struct ctl *ctl, uint64_t deletes)
{
    return deletes > 0 && deletes > pflag_u64(ctl->call->flags, "max-deletes");
}

static bool has_max_deletes(const struct ctl *ctl)
{
    const struct pflag *bound = find_flag(ctl, "max-deletes");
    return bound != NULL && bound->changed;
}

/* Suggests one command line with all the missing flags, so that the user is not refused twice. */
static void offer_acceptance(struct ctl *ctl, uint64_t deletes)
{
    bool needs_max_deletes = exceeds_max_deletes(ctl, deletes);
    bool needs_accept_partial = has_unaccepted_omissions(ctl);
    if (needs_accept_partial && find_flag(ctl, "accept-partial") == NULL) {
        return;
    }
    const char *bound = arena_printf(&ctl->arena, "--max-deletes=%" PRIu64, deletes);
    /* The flags to remove from the repeated command line. The first is skipped unless it is added again. */
    const char *omitted[] = {"accept-partial", needs_max_deletes ? "max-deletes" : NULL, NULL};
    ctl__offer(ctl, omitted + !needs_accept_partial,
               arena_printf(&ctl->arena, "%s%s%s", needs_accept_partial ? "--accept-partial" : "",
                            needs_accept_partial && needs_max_deletes ? " " : "",
                            needs_max_deletes ? bound : ""));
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
    if (!has_max_deletes(ctl) || !exceeds_max_deletes(ctl, deletes)) {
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
    return deletes == 0 || has_max_deletes(ctl) ? outcome_approve_dry_run(ctl, deletes)
                                                : confirm_deletes(ctl, deletes);
}

/* ---- exit status ----------------------------------------------------------------------------- */

/* Reads the flag and the variable directly, because a command may fail before it has applied its environment. Only
 * etcdctl has such variables. */
bool outcome_is_json(const struct ctl *ctl)
{
    const struct pflag *flag = find_flag(ctl, "write-out");
    bool has_variables = strcmp(ctl->call->program->root->name, "etcdctl") == 0;
    const char *format = flag != NULL && flag->changed ? flag->text
                         : has_variables ? environment_get(ctl->environment, "ETCDCTL_WRITE_OUT")
                                         : "";
    return strcmp(format, "json") == 0 || strcmp(format, "json-hex") == 0;
}

static bool is_absent_upstream(const struct command_path *path)
{
    for (size_t i = 0; i < path->depth; i++) {
        if (path->steps[i]->is_extra) {
            return true;
        }
    }
    return false;
}

static void print_list(struct json_writer *json, const char *name, const struct buf *items)
{
    if (items->len > 0) {
        json_open_array(json, name);
        json_put_items(json, buf_slice(items));
        json_close(json);
    }
}

static void add_report_field(struct ctl *ctl)
{
    struct json_writer *json = outcome_json(ctl);
    json_open_array(json, "report");
    for (struct slice rest = buf_slice(&ctl->outcome->diverted_text); rest.len > 0;) {
        struct slice line;
        rest = slice_split(rest, '\n', &line);
        json_put_text(json, nullptr, line);
    }
    json_close(json);
    ctl->outcome->diverts_text = false;
}

static void print_json(struct ctl *ctl, bool has_failed, bool is_partial)
{
    const struct outcome *outcome = ctl->outcome;
    /* With one object per line, a complete result adds no outcome line, even if the output is empty. */
    bool needs_outcome_line =
        outcome->is_json_lines ? has_failed || is_partial : !outcome->has_output;
    if (!needs_outcome_line && outcome->fields.len == 0) {
        return;
    }
    struct json_writer json = json_begin_object(&ctl->out, JSON_ESCAPE_GO);
    json_put_str(&json, "outcome", has_failed ? "failed" : is_partial ? "partial" : "complete");
    json_put_items(&json, buf_slice(&outcome->fields));
    print_list(&json, "omissions", &outcome->omissions);
    print_list(&json, "notes", &outcome->notes);
    json_opt_text(&json, "error", buf_slice(&outcome->error));
    json_opt_text(&json, "accept", slice_str(outcome->offer == NULL ? "" : outcome->offer));
    json_end_line(&json);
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
    bool prints_json =
        outcome->diverts_text || (is_absent_upstream(ctl->call->path) && outcome_is_json(ctl));
    if (outcome->diverts_text) {
        add_report_field(ctl);
    }
    if (prints_json) {
        /* A partial result, a drift and a status without an error after JSON lines are not failures. */
        bool has_failed = code != CTL_OK && code != CTL_PARTIAL && code != CTL_DRIFT &&
                          (has_error || !outcome->is_json_lines);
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
