/* Parsing descends through up to three levels: the program, an optional group ("member"), and the command. Each
 * level has a struct urfave_call with its own flags, which are parsed as by Go's flag package.
 *
 * urfave/cli prints four layouts of help. Their quirks are reproduced, because scripts compare the output. */
#include "cli/urfave.h"

#include "base/mem.h"
#include "base/text/goflag.h"
#include "cli/command.h"

#define EXIT_NO_TOPIC 3

/* What a flag was set to. */
struct value {
    bool boolean;
    int64_t number;
    const char *text;
    const char **items;
    size_t item_count;
    struct arena *arena; /* holds the items */
};

struct urfave_call {
    const struct urfave_program *program;
    const struct urfave_call *parent; /* NULL at the program's level */
    const char *path;                 /* "etcdctl member" */
    struct arena *arena;              /* lives until urfave_run() returns */
    const struct urfave_flag *flags;  /* including -h, and -v at the program's level */
    size_t flag_count;
    struct value *values;  /* one per flag */
    struct goflag *names;  /* one per name; a flag may have two names */
    size_t *flag_index_of; /* for each name, the index of its flag */
    size_t name_count;
    struct goflag_set *set; /* the parser, over `names` */
};

static const struct urfave_flag help_flag = {"help, h", URFAVE_BOOL, NULL, "show help"};
static const struct urfave_flag version_flag = {"version, v", URFAVE_BOOL, NULL,
                                                "print the version"};
static const struct urfave_command help_command = {
    .name = "help",
    .usage = "Shows a list of commands or help for one command",
    .args_usage = "[command]",
};

/* ---- flags ----------------------------------------------------------------------------------- */

static enum err add_item(const struct goflag *flag, const char *text, struct errbuf *)
{
    struct value *value = flag->target;
    const char **items = arena_alloc(value->arena, (value->item_count + 1) * sizeof(*items));
    for (size_t i = 0; i < value->item_count; i++) {
        items[i] = value->items[i];
    }
    items[value->item_count++] = text;
    value->items = items;
    return ERR_OK;
}

static struct goflag goflag_of(enum urfave_kind kind, const char *name, struct value *value)
{
    switch (kind) {
    case URFAVE_BOOL:
        return (struct goflag){.name = name, .kind = GOFLAG_BOOL, .target = &value->boolean};
    case URFAVE_INT:
        return (struct goflag){.name = name, .kind = GOFLAG_INT, .target = &value->number};
    case URFAVE_DURATION:
        return (struct goflag){.name = name, .kind = GOFLAG_DURATION, .target = &value->number};
    case URFAVE_STRING:
        return (struct goflag){.name = name, .kind = GOFLAG_STRING, .target = &value->text};
    case URFAVE_STRINGS:
        return (struct goflag){.name = name, .kind = GOFLAG_FUNC, .target = value, .fn = add_item};
    }
    UNREACHABLE();
}

#define NAMES_MAX 2 /* names per flag */

/* Registers flag number `index` under each of its names, and sets its default. */
static void add_flag(struct urfave_call *call, size_t index)
{
    const struct urfave_flag *flag = &call->flags[index];
    struct value *value = &call->values[index];
    struct slice names = slice_str(flag->names);
    *value = (struct value){.text = "", .arena = call->arena};
    while (names.len > 0) {
        struct slice name;
        names = slice_split(names, ',', &name);
        /* skip the space after the comma */
        names = names.len > 0 ? slice_skip(names, 1) : names;
        const char *text = arena_strndup(call->arena, (const char *)name.data, name.len);
        call->flag_index_of[call->name_count] = index;
        call->names[call->name_count++] = goflag_of(flag->kind, text, value);
    }
    if (flag->initial != NULL) {
        enum err err = goflag_assign(&call->names[call->name_count - 1], flag->initial, NULL);
        ASSERT(err == ERR_OK);
    }
}

/* Sets up a level's parser for `flags`, plus --help, and --version at the program's level. */
static void call_init(struct urfave_call *call, const struct urfave_flag *flags, size_t count)
{
    bool is_program = call->parent == NULL;
    struct urfave_flag *all = arena_alloc(call->arena, (count + 2) * sizeof(*all));
    for (size_t i = 0; i < count; i++) {
        all[i] = flags[i];
    }
    all[count++] = help_flag;
    if (is_program) {
        all[count++] = version_flag;
    }
    call->flags = all;
    call->flag_count = count;
    call->values = arena_alloc(call->arena, count * sizeof(*call->values));
    call->names = arena_alloc(call->arena, count * NAMES_MAX * sizeof(*call->names));
    call->flag_index_of =
        arena_alloc(call->arena, count * NAMES_MAX * sizeof(*call->flag_index_of));
    for (size_t i = 0; i < count; i++) {
        add_flag(call, i);
    }
    call->set = goflag_new(call->names, call->name_count);
}

/* Rejects a flag that was given under both of its names, even with the same value. */
static enum err check_one_name_per_flag(const struct urfave_call *call, struct errbuf *why)
{
    for (size_t i = 1; i < call->name_count; i++) {
        const char *first = call->names[i - 1].name;
        const char *second = call->names[i].name;
        if (call->flag_index_of[i] == call->flag_index_of[i - 1] &&
            goflag_given(call->set, first) && goflag_given(call->set, second)) {
            return errf(why, ERR_INVALID, "Cannot use two forms of the same flag: %s %s", second,
                        first);
        }
    }
    return ERR_OK;
}

static const struct value *find_value(const struct urfave_call *call, const char *name,
                                      enum urfave_kind kind)
{
    for (size_t i = 0; i < call->name_count; i++) {
        size_t flag_index = call->flag_index_of[i];
        if (strcmp(call->names[i].name, name) == 0) {
            ASSERT(call->flags[flag_index].kind == kind);
            return &call->values[flag_index];
        }
    }
    UNREACHABLE();
}

static const struct value *find_number(const struct urfave_call *call, const char *name)
{
    const struct goflag *flag = goflag_find(call->set, slice_str(name));
    ASSERT(flag != NULL);
    return find_value(call, name, flag->kind == GOFLAG_INT ? URFAVE_INT : URFAVE_DURATION);
}

/* ---- help ------------------------------------------------------------------------------------ */

/* Lines of two columns, as text/tabwriter aligns them. */
struct rows {
    struct buf left[32];
    const char *right[32];
    size_t count;
};

static struct buf *rows_add(struct rows *rows, const char *right)
{
    ASSERT(rows->count < ARRAY_LEN(rows->left));
    rows->right[rows->count] = right;
    rows->left[rows->count] = (struct buf){0};
    return &rows->left[rows->count++];
}

static void rows_print(struct rows *rows, struct buf *out)
{
    size_t width = 0;
    for (size_t i = 0; i < rows->count; i++) {
        width = MAX(rows->left[i].len, width);
    }
    for (size_t i = 0; i < rows->count; i++) {
        buf_printf(out, "   %-*s%s\n", (int)width + 2, buf_cstr(&rows->left[i]), rows->right[i]);
        buf_fini(&rows->left[i]);
    }
}

/* Adds a flag's help row: "--output simple, -o simple", and its description followed by the default. */
static void flag_row(struct rows *rows, struct arena *arena, const struct urfave_flag *flag)
{
    const char *backquote = strchr(flag->usage, '`');
    const char *placeholder = flag->kind == URFAVE_BOOL ? "" : "value";
    const char *usage = flag->usage;
    if (backquote != NULL) {
        size_t len = strcspn(backquote + 1, "`");
        placeholder = arena_strndup(arena, backquote + 1, len);
        usage = arena_printf(arena, "%.*s%s%s", (int)(backquote - usage), usage, placeholder,
                             backquote + len + 2);
    }
    const char *initial = flag->initial != NULL      ? flag->initial
                          : flag->kind == URFAVE_INT ? "0"
                                                     : "";
    if (initial[0] != 0 && flag->kind != URFAVE_BOOL) {
        const char *quote = flag->kind == URFAVE_STRING ? "\"" : "";
        usage = arena_printf(arena, "%s (default: %s%s%s)", usage, quote, initial, quote);
    }
    struct buf *left = rows_add(rows, usage);
    struct slice names = slice_str(flag->names);
    while (names.len > 0) {
        struct slice name;
        names = slice_split(names, ',', &name);
        names = names.len > 0 ? slice_skip(names, 1) : names;
        buf_printf(left, "%s%s%.*s%s%s", left->len > 0 ? ", " : "", name.len == 1 ? "-" : "--",
                   (int)name.len, (const char *)name.data, placeholder[0] != 0 ? " " : "",
                   placeholder);
    }
}

static void print_flags(const struct urfave_call *call, const char *title,
                        const struct urfave_flag *flags, size_t count, struct buf *out)
{
    struct rows rows = {.count = 0};
    buf_printf(out, "\n%s:\n", title);
    for (size_t i = 0; i < count; i++) {
        flag_row(&rows, call->arena, &flags[i]);
    }
    rows_print(&rows, out);
}

static void print_commands(const struct urfave_command *commands, size_t count, bool with_help,
                           struct buf *out)
{
    struct rows rows = {.count = 0};
    buf_append_str(out, "\nCOMMANDS:\n");
    for (size_t i = 0; i < count; i++) {
        buf_append_str(rows_add(&rows, commands[i].usage), commands[i].name);
    }
    if (with_help) {
        buf_append_str(rows_add(&rows, help_command.usage), "help, h");
    }
    rows_print(&rows, out);
}

/* Prints and frees `text`. */
static void print(const struct urfave_call *call, struct buf *text)
{
    call->program->print(call->program->ctx, buf_slice(text));
    buf_fini(text);
}

/* Prints the help of the program (`group` is NULL), or of a group of commands. */
static void show_program_help(const struct urfave_call *call, const struct urfave_command *group)
{
    const struct urfave_program *program = call->program;
    struct buf out = {0};
    buf_printf(&out,
               "NAME:\n   %s - %s\n\nUSAGE:\n   %s [global options] command [command options] "
               "[arguments...]\n\nVERSION:\n   %s\n",
               call->path, group == NULL ? program->usage : group->usage, call->path,
               program->version);
    if (group == NULL) {
        print_commands(program->commands, program->command_count, true, &out);
    } else {
        print_commands(group->children, group->child_count, false, &out);
    }
    print_flags(call, "GLOBAL OPTIONS", call->flags, call->flag_count, &out);
    print(call, &out);
}

static void show_group_help(const struct urfave_call *call, const struct urfave_command *group)
{
    struct buf out = {0};
    buf_printf(&out,
               "NAME:\n   %s - %s\n\nUSAGE:\n   %s command [command options] [arguments...]\n",
               call->path, group->usage, call->path);
    print_commands(group->children, group->child_count, false, &out);
    print_flags(call, "OPTIONS", call->flags, call->flag_count, &out);
    buf_append_str(&out, "   \n");
    print(call, &out);
}

/* `parent` is the call of the level above. As in urfave/cli, the help of the top-level `help` command omits its
 * name. */
static void show_command_help(const struct urfave_call *parent,
                              const struct urfave_command *command)
{
    struct buf out = {0};
    const char *path = parent->parent == NULL && command == &help_command
                           ? ""
                           : arena_printf(parent->arena, "%s %s", parent->path, command->name);
    buf_printf(&out, "NAME:\n   %s - %s\n\nUSAGE:\n   %s%s %s\n", path, command->usage, path,
               command->flag_count > 0 ? " [command options]" : "",
               command->args_usage != NULL ? command->args_usage : "[arguments...]");
    if (command->description != NULL) {
        buf_printf(&out, "\nDESCRIPTION:\n   %s\n", command->description);
    }
    if (command->flag_count > 0) {
        print_flags(parent, "OPTIONS", command->flags, command->flag_count, &out);
        buf_append_str(&out, "   \n");
    }
    print(parent, &out);
}

/* ---- running --------------------------------------------------------------------------------- */

static int fail(const struct urfave_call *call, int code, const char *message)
{
    struct buf text = {0};
    buf_printf(&text, "%s\n", message);
    call->program->print_error(call->program->ctx, buf_slice(&text));
    buf_fini(&text);
    return code;
}

static void print_message(const struct urfave_call *call, const char *before, const char *message,
                          const char *after)
{
    struct buf text = {0};
    buf_printf(&text, "%s%s%s", before, message, after);
    print(call, &text);
}

static const struct urfave_command *find_command(const struct urfave_command *commands,
                                                 size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(commands[i].name, name) == 0) {
            return &commands[i];
        }
    }
    return strcmp(name, "help") == 0 || strcmp(name, "h") == 0 ? &help_command : NULL;
}

/* Returns true if `arg` names one of the flags of this level. */
static bool is_flag(const struct urfave_call *call, const char *arg)
{
    if (arg[0] != '-' || arg[1] == 0 || strcmp(arg, "--") == 0) {
        return false;
    }
    const char *name = arg + (arg[1] == '-' ? 2 : 1);
    return goflag_find(call->set, slice_of(name, strcspn(name, "="))) != NULL;
}

/* Moves the command's flags and their values before its arguments, where Go's flag package looks for them.
 * urfave/cli treats boolean flags like others here, so the word after one moves with it and ends the flags: in "ls
 * -r dir --sort", --sort is an argument. */
static const char *const *move_flags_first(const struct urfave_call *call, const char *const *args,
                                           size_t count, size_t *count_out)
{
    const char **out = arena_alloc(call->arena, (count + 1) * sizeof(*out));
    const char **positional = arena_alloc(call->arena, (count + 1) * sizeof(*positional));
    size_t out_count = 0;
    size_t positional_count = 0;
    bool may_be_value = false;
    size_t i = 0;
    for (; i < count; i++) {
        if (may_be_value && !is_flag(call, args[i])) {
            may_be_value = false;
            out[out_count++] = args[i];
        } else if (strcmp(args[i], "--") == 0) {
            out[out_count++] = args[i++]; /* ends the flags */
            break;
        } else if (is_flag(call, args[i])) {
            out[out_count++] = args[i];
            may_be_value = strchr(args[i], '=') == NULL;
        } else {
            positional[positional_count++] = args[i];
        }
    }
    for (size_t j = 0; j < positional_count; j++) {
        out[out_count++] = positional[j];
    }
    for (; i < count; i++) {
        out[out_count++] = args[i];
    }
    ASSERT(out_count == count);
    *count_out = out_count;
    return out;
}

/* Prints help on the topic in call's first argument, or else on the program or `group`. `parent` is the level whose
 * commands are the topics. `is_help_command`: the user typed "help", rather than no command or an unknown one. */
static int run_help(const struct urfave_call *parent, const struct urfave_command *group,
                    const struct urfave_call *call, bool is_help_command)
{
    const struct urfave_program *program = parent->program;
    if (urfave_narg(call) > 0) {
        const char *name = urfave_arg(call, 0);
        const struct urfave_command *topic =
            group == NULL ? find_command(program->commands, program->command_count, name)
                          : find_command(group->children, group->child_count, name);
        if (topic == NULL) {
            return fail(parent, EXIT_NO_TOPIC,
                        arena_printf(parent->arena, "No help topic for '%s'", name));
        }
        show_command_help(parent, topic);
    } else if (group == NULL || is_help_command) {
        show_program_help(parent, group);
    } else {
        show_group_help(parent, group);
    }
    return 0;
}

/* Warns of the arguments after the first `used`, which the command ignores. */
static void warn_of_extra_args(const struct urfave_call *call, size_t used)
{
    size_t count = urfave_narg(call);
    if (count > used) {
        struct buf warning = {0};
        const char *first = urfave_arg(call, used);
        command_warn_of_surplus(&first, count - used, &warning);
        call->program->print_error(call->program->ctx, buf_slice(&warning));
        buf_fini(&warning);
    }
}

static int run_command(const struct urfave_call *parent, const struct urfave_command *group,
                       const struct urfave_command *command, const char *const *args, size_t count)
{
    struct urfave_call call = {
        .program = parent->program, .parent = parent, .arena = parent->arena};
    struct errbuf why;
    int code = 0;
    call_init(&call, command->flags, command->flag_count);
    const char *const *ordered = move_flags_first(&call, args, count, &count);
    enum err err = goflag_parse(call.set, (int)count, ordered, &why);
    err = err == ERR_OK ? check_one_name_per_flag(&call, &why) : err;
    if (err != ERR_OK) {
        print_message(parent, "Incorrect Usage: ", why.text, "\n\n");
        show_command_help(parent, command);
        code = fail(parent, 1, why.text);
    } else if (urfave_bool(&call, "help")) {
        show_command_help(parent, command);
    } else if (command == &help_command) {
        code = run_help(parent, group, &call, true);
    } else {
        if (command->ignores_surplus) {
            warn_of_extra_args(&call, command->args_used);
        }
        code = command->run(&call);
    }
    goflag_free(&call.set);
    return code;
}

static int run_group(const struct urfave_call *parent, const struct urfave_command *group,
                     const char *const *args, size_t count)
{
    struct urfave_call call = {
        .program = parent->program,
        .parent = parent,
        .path = arena_printf(parent->arena, "%s %s", parent->path, group->name),
        .arena = parent->arena,
    };
    struct errbuf why;
    int code = 0;
    call_init(&call, NULL, 0);
    if (goflag_parse(call.set, (int)count, args, &why) != ERR_OK) {
        print_message(parent, "Incorrect Usage. ", why.text, "\n\n");
        show_group_help(&call, group);
        code = fail(parent, 1, why.text);
    } else if (urfave_bool(&call, "help")) {
        show_group_help(&call, group);
    } else {
        size_t narg = urfave_narg(&call);
        const struct urfave_command *command =
            narg == 0 ? NULL
                      : find_command(group->children, group->child_count, urfave_arg(&call, 0));
        /* The last `narg` arguments follow the flags; the first of them is the command's name. */
        code = command == NULL
                   ? run_help(&call, group, &call, false)
                   : run_command(&call, group, command, args + (count - narg) + 1, narg - 1);
    }
    goflag_free(&call.set);
    return code;
}

static int run_program(struct urfave_call *call, const char *const *args, size_t count)
{
    const struct urfave_program *program = call->program;
    struct errbuf why;
    struct errbuf duplicate_error;
    enum err err = goflag_parse(call->set, (int)count, args, &why);
    if (check_one_name_per_flag(call, &duplicate_error) != ERR_OK) {
        print_message(call, "", duplicate_error.text, "\n");
        show_program_help(call, NULL);
        return fail(call, 1, duplicate_error.text);
    }
    if (err != ERR_OK) {
        print_message(call, "Incorrect Usage. ", why.text, "\n\n");
        show_program_help(call, NULL);
        return fail(call, 1, why.text);
    }
    if (urfave_bool(call, "help")) {
        show_program_help(call, NULL);
        return 0;
    }
    if (urfave_bool(call, "version")) {
        print_message(call, program->version_text, "", "");
        return 0;
    }
    size_t narg = urfave_narg(call);
    const struct urfave_command *command =
        narg == 0 ? NULL
                  : find_command(program->commands, program->command_count, urfave_arg(call, 0));
    if (command == NULL) {
        return run_help(call, NULL, call, false);
    }
    args += count - narg + 1;
    return command->child_count > 0 ? run_group(call, command, args, narg - 1)
                                    : run_command(call, NULL, command, args, narg - 1);
}

int urfave_run(const struct urfave_program *program, const char *const *args, size_t count)
{
    struct arena arena;
    struct urfave_call call = {.program = program, .path = program->name, .arena = &arena};
    arena_init(&arena);
    call_init(&call, program->flags, program->flag_count);
    int code = run_program(&call, args, count);
    goflag_free(&call.set);
    arena_fini(&arena);
    return code;
}

/* ---- for commands ---------------------------------------------------------------------------- */

const struct urfave_program *urfave_program(const struct urfave_call *call)
{
    return call->program;
}

size_t urfave_narg(const struct urfave_call *call)
{
    return goflag_narg(call->set);
}

const char *urfave_arg(const struct urfave_call *call, size_t index)
{
    return goflag_arg(call->set, index);
}

bool urfave_bool(const struct urfave_call *call, const char *name)
{
    return find_value(call, name, URFAVE_BOOL)->boolean;
}

int64_t urfave_int(const struct urfave_call *call, const char *name)
{
    return find_number(call, name)->number;
}

const char *urfave_str(const struct urfave_call *call, const char *name)
{
    return find_value(call, name, URFAVE_STRING)->text;
}

const char *const *urfave_strs(const struct urfave_call *call, const char *name, size_t *count_out)
{
    const struct value *value = find_value(call, name, URFAVE_STRINGS);
    *count_out = value->item_count;
    return value->items;
}

static const struct urfave_call *root_of(const struct urfave_call *call)
{
    while (call->parent != NULL) {
        call = call->parent;
    }
    return call;
}

bool urfave_global_bool(const struct urfave_call *call, const char *name)
{
    return urfave_bool(root_of(call), name);
}

int64_t urfave_global_int(const struct urfave_call *call, const char *name)
{
    return urfave_int(root_of(call), name);
}

const char *urfave_global_str(const struct urfave_call *call, const char *name)
{
    return urfave_str(root_of(call), name);
}
