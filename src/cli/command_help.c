/* Help in the layout of cobra 1.10, which etcdctl 3.7, etcdutl and benchmark have:
 *
 *   what it does            help only, not after an error
 *
 *   Usage:
 *     etcdctl [command]
 *
 *   Examples:               of commands that have some
 *     etcdctl get foo
 *
 *   Available Commands:     or a list for each group
 *     get         ...       names are filled up to a column
 *
 *   Flags:
 *     -h, --help   ...      the type of a value behind the name, its default at the end
 *
 *   Global Flags:           of the commands above; the root's own unless it has a command for them */
#include "cli/command.h"

#include "base/mem.h"
#include "base/text/gotext.h"

#define NAME_WIDTH_MIN 11
#define FLAG_GAP 3

/* ---- flags ----------------------------------------------------------------------------------- */

static const char *type_name(enum pflag_type type)
{
    switch (type) {
    case PFLAG_BOOL:
        return "";
    case PFLAG_STRING:
    case PFLAG_NONEMPTY:
    case PFLAG_REPEATED:
        return " string";
    case PFLAG_INT64:
        return " int";
    case PFLAG_UINT64:
        return " uint";
    case PFLAG_FLOAT64:
        return " float";
    case PFLAG_SIZE:
        return " size";
    case PFLAG_TIME:
        return " time";
    case PFLAG_DURATION:
    case PFLAG_INTERVAL:
        return " duration";
    case PFLAG_STRINGS:
        return " strings";
    }
    UNREACHABLE();
}

/* "  -w, --write-out string" */
static void append_flag_name(const struct pflag_spec *spec, struct buf *out)
{
    if (spec->shorthand != 0) {
        buf_printf(out, "  -%c, --%s", spec->shorthand, spec->name);
    } else {
        buf_printf(out, "      --%s", spec->name);
    }
    buf_append_str(out, type_name(spec->type));
}

/* A default that says something. */
static void append_default(const struct pflag_spec *spec, struct buf *out)
{
    static const char *const zeros[] = {"", "0", "0s", "false", "[]"};
    struct buf initial = {0};
    bool is_zero = false;
    pflag_format_initial(spec, &initial);
    for (size_t i = 0; i < ARRAY_LEN(zeros); i++) {
        is_zero = is_zero || slice_eq_str(buf_slice(&initial), zeros[i]);
    }
    if (spec->initial[0] != 0 && (spec->type == PFLAG_STRING || !is_zero)) {
        buf_append_str(out, " (default ");
        if (spec->type == PFLAG_STRING) {
            go_quote(slice_str(spec->initial), out);
        } else {
            buf_append_slice(out, buf_slice(&initial));
        }
        buf_append_byte(out, ')');
    }
    buf_fini(&initial);
}

static bool is_listed(const struct pflag *flag, const struct command *root, bool is_inherited)
{
    bool is_hidden = false;
    for (size_t i = 0; root->shared_flags_command != NULL && i < root->shared_flag_count; i++) {
        is_hidden = is_hidden || flag->spec == &root->shared_flags[i];
    }
    return flag->is_inherited == is_inherited && !is_hidden;
}

static void append_flag_lines(const struct pflag *const *flags, size_t count, const char *command,
                              struct buf *out)
{
    struct buf name = {0};
    size_t width = 0;
    for (size_t i = 0; i < count; i++) {
        buf_reset(&name);
        append_flag_name(flags[i]->spec, &name);
        width = name.len > width ? name.len : width;
    }
    for (size_t i = 0; i < count; i++) {
        const struct pflag_spec *spec = flags[i]->spec;
        buf_reset(&name);
        append_flag_name(spec, &name);
        buf_append_slice(out, buf_slice(&name));
        buf_printf(out, "%*s", (int)(width - name.len + FLAG_GAP), "");
        if (spec->usage == NULL) { /* -h, which every command has */
            buf_printf(out, "help for %s", command);
        } else {
            buf_append_str(out, spec->usage);
            append_default(spec, out);
        }
        buf_append_byte(out, '\n');
    }
    buf_fini(&name);
}

static void append_flags(const char *title, const struct command_path *path,
                         const struct pflag_set *flags, bool is_inherited, struct buf *out)
{
    const struct pflag **listed = mem_array(pflag_count(flags) + 1, sizeof(*listed));
    size_t count = 0;
    for (size_t i = 0; i < pflag_count(flags); i++) {
        const struct pflag *flag = pflag_at(flags, i);
        bool is_root_help = path->depth == 1 && flag->spec->usage == NULL &&
                            path->steps[0]->shared_flags_command != NULL;
        if (is_listed(flag, path->steps[0], is_inherited) && !is_root_help) {
            listed[count++] = flag;
        }
    }
    if (count > 0) {
        buf_printf(out, "\n%s:\n", title);
        append_flag_lines(listed, count, command_of(path)->name, out);
    }
    mem_free((void *)listed);
}

void command_shared_flags(const struct command *root, struct buf *out)
{
    const struct command_path path = {.steps = {root}, .depth = 1};
    struct pflag_set *flags = command_flags(&path, false);
    const struct pflag **listed = mem_array(pflag_count(flags) + 1, sizeof(*listed));
    for (size_t i = 0; i < pflag_count(flags); i++) {
        listed[i] = pflag_at(flags, i);
    }
    append_flag_lines(listed, pflag_count(flags), root->name, out);
    mem_free((void *)listed);
    pflag_set_free(&flags);
}

/* ---- commands -------------------------------------------------------------------------------- */

/* Appends the commands of one group; NULL: of all. */
static void append_commands(const struct command *parent, const char *group, struct buf *out)
{
    const struct command *child = NULL;
    size_t width = NAME_WIDTH_MIN;
    for (size_t i = 0; i < parent->child_count; i++) {
        size_t len = strlen(command_child(parent, i)->name);
        width = len > width && !command_child(parent, i)->is_hidden ? len : width;
    }
    while ((child = command_next_child(parent, child)) != NULL) {
        if (!child->is_hidden &&
            (group == NULL || (child->group != NULL && strcmp(child->group, group) == 0))) {
            buf_printf(out, "  %-*s %s\n", (int)width, child->name, child->summary);
        }
    }
}

static void append_use(const struct command_path *path, struct buf *out)
{
    const struct command *command = command_of(path);
    buf_append_str(out, "Usage:\n  ");
    if (command->run == NULL) {
        command_name(path, out);
        buf_append_str(out, " [command]\n");
        return;
    }
    if (path->depth > 1) {
        struct command_path parent = *path;
        parent.depth--;
        command_name(&parent, out);
        buf_append_byte(out, ' ');
    }
    buf_append_str(out, command->use);
    if (!command->use_is_complete && strstr(command->use, "[flags]") == NULL) {
        buf_append_str(out, " [flags]");
    }
    buf_append_byte(out, '\n');
}

/* Each line indented as the usage is. */
static void append_examples(const char *text, struct buf *out)
{
    if (text == NULL) {
        return;
    }
    buf_append_str(out, "\nExamples:\n");
    for (struct slice rest = slice_str(text); rest.len > 0;) {
        struct slice line;
        rest = slice_split(rest, '\n', &line);
        buf_append_str(out, "  ");
        buf_append_slice(out, line);
        buf_append_byte(out, '\n');
    }
}

void command_usage(const struct command_path *path, struct buf *out)
{
    const struct command *command = command_of(path);
    append_use(path, out);
    append_examples(command->example, out);
    for (size_t i = 0; command->groups != NULL && command->groups[i] != NULL; i++) {
        buf_printf(out, "\n%s\n", command->groups[i]);
        append_commands(command, command->groups[i], out);
    }
    if (command->child_count > 0 && command->groups == NULL) {
        buf_append_str(out, "\nAvailable Commands:\n");
        append_commands(command, NULL, out);
    }
    struct pflag_set *flags = command_flags(path, true);
    append_flags("Flags", path, flags, false, out);
    append_flags("Global Flags", path, flags, true, out);
    pflag_set_free(&flags);
    if (command->child_count > 0) {
        buf_append_str(out, "\nUse \"");
        command_name(path, out);
        buf_append_str(out, " [command] --help\" for more information about a command.\n");
    }
}

/* Without the blanks and empty lines around it. */
static void append_text(const char *text, struct buf *out)
{
    struct slice rest = slice_str(text);
    while (rest.len > 0 && strchr("\n\t ", rest.data[0]) != NULL) {
        rest = slice_skip(rest, 1);
    }
    while (rest.len > 0 && strchr("\n\t ", rest.data[rest.len - 1]) != NULL) {
        rest.len--;
    }
    buf_append_slice(out, rest);
    buf_append_str(out, "\n\n");
}

void command_help(const struct command_path *path, struct buf *out)
{
    const struct command *command = command_of(path);
    const struct command *root = path->steps[0];
    append_text(command->summary, out);
    if (command->long_text != NULL) {
        append_text(command->long_text, out);
    }
    command_usage(path, out);
    if (root->shared_flags_command != NULL) {
        buf_printf(out,
                   "Use \"%s %s\" for a list of global command-line options (applies to all "
                   "commands).\n",
                   root->name, root->shared_flags_command);
    }
}

/* ---- the command "help" ---------------------------------------------------------------------- */

/* Go's %#q of a list: raw quotes where a word allows them. */
static void append_topic(const char *const *words, size_t count, struct buf *out)
{
    buf_append_byte(out, '[');
    for (size_t i = 0; i < count; i++) {
        buf_append_str(out, i == 0 ? "" : " ");
        bool is_raw = strchr(words[i], '`') == NULL;
        for (const char *p = words[i]; *p != 0; p++) {
            is_raw = is_raw && ((uint8_t)*p >= ' ' || *p == '\t') && *p != 0x7f;
        }
        if (is_raw) {
            buf_printf(out, "`%s`", words[i]);
        } else {
            go_quote(slice_str(words[i]), out);
        }
    }
    buf_append_byte(out, ']');
}

int command_help_run(const struct command_call *call)
{
    const struct command_program *program = call->program;
    size_t count = pflag_narg(call->flags);
    const char **rest = mem_array(count + 1, sizeof(*rest));
    size_t rest_count = 0;
    struct command_path path;
    struct buf text = {0};
    enum err err = command_find(program->root, pflag_args(call->flags), count, &path, rest,
                                &rest_count, &text);
    buf_reset(&text);
    if (err != ERR_OK) {
        buf_append_str(&text, "Unknown help topic ");
        append_topic(pflag_args(call->flags), count, &text);
        buf_append_byte(&text, '\n');
        program->print_error(program->ctx, buf_slice(&text));
        path = (struct command_path){.steps = {program->root}, .depth = 1};
        buf_reset(&text);
        command_usage(&path, &text);
    } else {
        command_warn_of_surplus(rest, rest_count, &text);
        if (text.len > 0) {
            program->print_error(program->ctx, buf_slice(&text));
        }
        buf_reset(&text);
        command_help(&path, &text);
    }
    program->print(program->ctx, buf_slice(&text));
    buf_fini(&text);
    mem_free((void *)rest);
    return COMMAND_EXIT_OK;
}
