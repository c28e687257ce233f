/* Source: github.com/spf13/cobra 1.8, Find() and execute().
 *
 * Finding walks down while the first word that is neither a flag nor a flag's value names a child,
 * wholly or by an unambiguous prefix. Whether a flag takes the next word is asked of the command
 * reached so far, to which an unknown flag looks as if it took one: "etcdctl --nosuch get foo"
 * complains about the command "foo". We keep that, because the text is what scripts see. */
#include "cli/command.h"

#include "base/edits.h"
#include "base/mem.h"
#include "base/text/gotext.h"
#include "base/text/redact.h"
#include "cli/advice.h"
#include "cli/manual.h"

const char cli_release[] = RELEASE;

static const struct pflag_spec help_spec = {
    .name = "help", .shorthand = 'h', .type = PFLAG_BOOL, .initial = "false"};

static void put(const struct command_program *program, struct slice text)
{
    program->print(program->ctx, text);
}

static void put_error(const struct command_program *program, const struct buf *text)
{
    program->print_error(program->ctx, buf_slice(text));
}

/* ---- finding --------------------------------------------------------------------------- */

struct pflag_set *command_flags(const struct command_path *path, bool with_help)
{
    struct pflag_set *set = pflag_set_new();
    const struct command *command = command_of(path);
    pflag_add(set, command->flags, command->flag_count, false);
    pflag_add(set, command->shared_flags, command->shared_flag_count, false);
    if (with_help) {
        pflag_add(set, &help_spec, 1, false);
    }
    for (size_t i = path->depth - 1; i-- > 0;) {
        const struct command *parent = path->steps[i];
        pflag_add(set, parent->shared_flags, parent->shared_flag_count, true);
    }
    return set;
}

void command_name(const struct command_path *path, struct buf *out)
{
    for (size_t i = 0; i < path->depth; i++) {
        buf_printf(out, "%s%s", i == 0 ? "" : " ", path->steps[i]->name);
    }
}

static bool starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Does this word, written without "=", take the one behind it? */
static bool takes_next(const struct pflag_set *flags, const char *word)
{
    if (word[0] != '-' || strchr(word, '=') != NULL) {
        return false;
    }
    const struct pflag *flag = NULL;
    if (word[1] == '-') {
        flag = pflag_find(flags, slice_str(word + 2));
    } else if (word[1] != 0 && word[2] == 0) {
        flag = pflag_find_short(flags, word[1]);
    } else {
        return false;
    }
    return flag == NULL || !pflag_value_optional(flag->spec);
}

/* The index of the first word that is no flag and no flag's value, or `count`. */
static size_t first_word(const struct pflag_set *flags, const char *const *args, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(args[i], "--") == 0) {
            break;
        }
        if (takes_next(flags, args[i])) {
            i++;
        } else if (args[i][0] != 0 && args[i][0] != '-') {
            return i;
        }
    }
    return count;
}

const struct command *command_next_child(const struct command *parent,
                                         const struct command *previous)
{
    const struct command *next = NULL;
    for (size_t i = 0; i < parent->child_count; i++) {
        const struct command *child = command_child(parent, i);
        if ((previous == NULL || strcmp(child->name, previous->name) > 0) &&
            (next == NULL || strcmp(child->name, next->name) < 0)) {
            next = child;
        }
    }
    return next;
}

/* The child of that name, else the only one whose name starts so. */
static const struct command *find_child(const struct command *parent, const char *name)
{
    const struct command *match = NULL;
    const struct command *extra = NULL;
    size_t match_count = 0;
    size_t extra_count = 0;
    for (size_t i = 0; i < parent->child_count; i++) {
        const struct command *child = command_child(parent, i);
        if (strcmp(child->name, name) == 0) {
            return child;
        }
        if (starts_with(child->name, name) && !child->is_extra) {
            match = child;
            match_count++;
        } else if (starts_with(child->name, name)) {
            extra = child;
            extra_count++;
        }
    }
    return match_count == 1 ? match : match_count == 0 && extra_count == 1 ? extra : NULL;
}

enum err command_find(const struct command *root, const char *const *args, size_t count,
                      struct command_path *out, const char **rest_out, size_t *rest_count_out,
                      struct buf *why)
{
    *out = (struct command_path){.steps = {root}, .depth = 1};
    size_t rest = count;
    if (count > 0) {
        memcpy((void *)rest_out, (const void *)args, count * sizeof(*args));
    }
    for (;;) {
        const struct command *parent = command_of(out);
        struct pflag_set *flags = command_flags(out, false);
        size_t word = first_word(flags, rest_out, rest);
        pflag_set_free(&flags);
        const struct command *child = word == rest ? NULL : find_child(parent, rest_out[word]);
        if (child == NULL) {
            *rest_count_out = rest;
            if (word < rest && parent == root) {
                buf_append_str(why, "unknown command \"");
                buf_printf(why, "%s\" for \"%s\"", rest_out[word], root->name);
                command_suggest(root, rest_out[word], why);
                return ERR_INVALID;
            }
            return ERR_OK;
        }
        memmove((void *)(rest_out + word), (const void *)(rest_out + word + 1),
                (rest - word - 1) * sizeof(*rest_out));
        rest--;
        ASSERT(out->depth < COMMAND_DEPTH_MAX);
        out->steps[out->depth++] = child;
    }
}

/* ---- suggestions ----------------------------------------------------------------------- */

/* cobra suggests what is at most so many edits away. */
#define SUGGEST_DISTANCE 2
/* Fewer for a command that etcd lacks, so that most answers to unknown words stay etcd's. */
#define SUGGEST_DISTANCE_EXTRA 1
#define SUGGEST_TITLE "\n\nDid you mean this?\n"

static int lower(char c)
{
    return c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c;
}

static bool starts_with_any_case(const char *text, const char *prefix)
{
    for (; *prefix != 0; text++, prefix++) {
        if (lower(*text) != lower(*prefix)) {
            return false;
        }
    }
    return true;
}

void command_suggest(const struct command *parent, const char *typed, struct buf *out)
{
    bool any = false;
    for (size_t i = 0; i < parent->child_count; i++) {
        const struct command *child = command_child(parent, i);
        const char *name = child->name;
        size_t distance = child->is_extra ? SUGGEST_DISTANCE_EXTRA : SUGGEST_DISTANCE;
        if (child->is_hidden ||
            (!starts_with_any_case(name, typed) && edit_distance(typed, name) > distance)) {
            continue;
        }
        buf_append_str(out, any ? "" : SUGGEST_TITLE);
        buf_printf(out, "\t%s\n", name);
        any = true;
    }
}

/* ---- running --------------------------------------------------------------------------- */

static void show_help(const struct command_program *program, const struct command_path *path)
{
    struct buf text = {0};
    command_help(path, &text);
    put(program, buf_slice(&text));
    buf_fini(&text);
}

/* Appends a line with the program's hint about the first flag that has one, and that `error` names. NULL: any
 * flag; then the first word that is not a flag, the command, is looked up too, and the search ends there. */
static void append_hint(const struct command_program *program, const char *const *words,
                        size_t count, const struct buf *error, struct buf *out)
{
    for (size_t i = 0; i < count && program->hint != NULL; i++) {
        bool is_flag = words[i][0] == '-';
        bool is_meant = error == NULL || (is_flag && memmem(error->data, error->len, words[i],
                                                            strcspn(words[i], "=")) != NULL);
        const char *hint = is_meant ? program->hint(words[i]) : NULL;
        if (hint != NULL) {
            buf_printf(out, "%s\n", hint);
        }
        if (hint != NULL || (error == NULL && !is_flag)) {
            return;
        }
    }
}

/* For a terminal: prints the message with our advice in place of cobra's suggestions. */
static void advise(const struct command_call *call, const char *label, const struct buf *message)
{
    struct buf text = {0};
    buf_append_str(&text, label);
    buf_append_slice(&text, buf_slice(message));
    const char *suggestions = strstr(buf_cstr(&text), SUGGEST_TITLE);
    text.len -= suggestions == NULL ? 0 : strlen(suggestions);
    buf_append_byte(&text, '\n');
    advice_for_words(call->program, call->path, call->raw_args, call->raw_count, &text);
    put_error(call->program, &text);
    buf_fini(&text);
}

static bool omits_usage(const struct command_program *program)
{
    return program->is_error_terminal && program->is_output_terminal;
}

/* What is wrong with a command line: the sentence, the usage, and an empty line. The usage goes to
 * standard output, as up to etcd 3.6; 3.7 has it beside the sentence. */
static int usage_error(const struct command_call *call, const struct buf *why)
{
    const struct command_program *program = call->program;
    const struct command_path *path = call->path;
    struct buf text = {0};
    if (program->is_error_terminal) {
        advise(call, "Error: ", why);
    } else {
        buf_append_str(&text, "Error: ");
        buf_append_slice(&text, buf_slice(why));
        buf_append_byte(&text, '\n');
        append_hint(program, call->raw_args, call->raw_count, why, &text);
        put_error(program, &text);
    }
    if (!omits_usage(program)) {
        buf_reset(&text);
        command_usage(path, &text);
        put(program, buf_slice(&text));
        program->print_error(program->ctx, SLICE("\n"));
    }
    buf_fini(&text);
    int code = command_of(path)->usage_exit_code;
    return code != 0 ? code : COMMAND_EXIT_ERROR;
}

/* A stray argument is often an endpoint, and its URL may contain a password. */
static void quote_argument(const char *arg, struct buf *out)
{
    struct buf shown = {0};
    redact_urls(slice_str(arg), &shown);
    go_quote(buf_slice(&shown), out);
    buf_fini(&shown);
}

void command_warn_of_surplus(const char *const *args, size_t count, struct buf *out)
{
    if (count > 0) {
        buf_append_str(out, "Warning: ignoring the unexpected argument ");
        quote_argument(args[0], out);
        buf_append_str(out, count > 1 ? " and those after it\n" : "\n");
    }
}

/* Applies the command's `surplus`: prints a warning, or returns ERR_INVALID with the reason in *why.
 * ERR_CANCELED: advice was printed in place of the help of a group. */
static enum err check_surplus(const struct command_call *call, struct buf *why)
{
    const struct command *command = command_of(call->path);
    bool is_group = command->run == NULL;
    size_t count = pflag_narg(call->flags);
    const char *first = count == 0 ? "" : pflag_arg(call->flags, 0);
    bool is_meant =
        is_group ? strcmp(first, "help") == 0 : command->surplus == COMMAND_SURPLUS_CHECKED;
    if (count == 0 || is_meant) {
        return ERR_OK;
    }
    bool is_refused = command->surplus == COMMAND_SURPLUS_REFUSED;
    struct buf warning = {0};
    if (is_group || is_refused) {
        struct buf *out = is_refused ? why : &warning;
        buf_append_str(out, is_refused ? "" : "Warning: nothing was done: ");
        buf_append_str(out, is_group ? "unknown command " : "unexpected argument ");
        quote_argument(first, out);
        buf_append_str(out, " for \"");
        command_name(call->path, out);
        buf_append_byte(out, '"');
        command_suggest(command, first, out);
    } else {
        command_warn_of_surplus(pflag_args(call->flags), count, &warning);
    }
    enum err err = is_refused ? ERR_INVALID : ERR_OK;
    if (!is_refused && is_group && call->program->is_error_terminal) {
        advise(call, "", &warning);
        err = omits_usage(call->program) ? ERR_CANCELED : ERR_OK;
    } else if (!is_refused) {
        buf_append_str(&warning, is_group ? "\n" : "");
        put_error(call->program, &warning);
    }
    buf_fini(&warning);
    return err;
}

static int run_and_advise(const struct command_call *call)
{
    command_run_fn *around = call->program->around;
    int code = around != NULL ? around(call) : command_of(call->path)->run(call);
    if (code != COMMAND_EXIT_OK && call->program->is_error_terminal) {
        struct buf text = {0};
        advice_for_failure(call, code, &text);
        if (text.len > 0) {
            put_error(call->program, &text);
        }
        buf_fini(&text);
    }
    return code;
}

static int run_parsed(const struct command_call *call)
{
    const struct command *command = command_of(call->path);
    struct buf why = {0};
    int code = COMMAND_EXIT_OK;
    enum err err = pflag_parse(call->flags, call->raw_args, call->raw_count, &why);
    bool wants_help = err == ERR_NOT_FOUND || (err == ERR_OK && pflag_bool(call->flags, "help"));
    if (err == ERR_OK && !wants_help) {
        err = check_surplus(call, &why);
    }
    if (err == ERR_CANCELED) {
        return COMMAND_EXIT_OK;
    }
    if (err == ERR_OK && !wants_help && command->check_args != NULL) {
        err = command->check_args(call, &why);
    }
    if (err != ERR_OK && !wants_help) {
        code = usage_error(call, &why);
    } else if (wants_help || command->run == NULL) {
        show_help(call->program, call->path);
    } else {
        code = run_and_advise(call);
    }
    buf_fini(&why);
    return code;
}

static int run(const struct command_program *program, const struct command_path *path,
               const char **args, size_t count)
{
    const struct command *command = command_of(path);
    struct pflag_set *flags = command_flags(path, true);
    struct command_call call = {
        .program = program, .path = path, .flags = flags, .raw_args = args, .raw_count = count};
    if (command->rewrite_args != NULL) {
        command->rewrite_args(&call, args);
    }
    int code = command->flags_are_raw ? command->run(&call) : run_parsed(&call);
    pflag_set_free(&flags);
    return code;
}

static int print_manual(const struct command_program *program)
{
    struct buf page = {0};
    command_manual(program->root, &page);
    put(program, buf_slice(&page));
    buf_fini(&page);
    return COMMAND_EXIT_OK;
}

int command_execute(const struct command_program *program, const char *const *args, size_t count)
{
    if (count == 1 && strcmp(args[0], COMMAND_MANUAL) == 0) {
        return print_manual(program);
    }
    struct command_path path;
    struct buf why = {0};
    const char **rest = mem_array(count + 1, sizeof(*rest));
    size_t rest_count = 0;
    int code = COMMAND_EXIT_ERROR;
    if (command_find(program->root, args, count, &path, rest, &rest_count, &why) == ERR_OK) {
        code = run(program, &path, rest, rest_count);
    } else if (program->is_error_terminal) {
        const struct command_call call = {
            .program = program, .path = &path, .raw_args = rest, .raw_count = rest_count};
        advise(&call, "Error: ", &why);
    } else {
        struct buf text = {0};
        buf_append_str(&text, "Error: ");
        buf_append_slice(&text, buf_slice(&why));
        buf_append_str(&text, "\nRun '");
        command_name(&path, &text);
        buf_append_str(&text, " --help' for usage.\n");
        append_hint(program, args, count, NULL, &text);
        put_error(program, &text);
        buf_fini(&text);
    }
    mem_free((void *)rest);
    buf_fini(&why);
    return code;
}
