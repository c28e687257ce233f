/* Parsing and help. What etcdctl prints is compared with Debian's in test/e2e/v2/etcdctl_v2_test.py. */
#include "cli/urfave.h"

#include "base/mem.h"
#include "cli/environment.h"

#include "unit.h"

struct screen {
    struct buf out;
    struct buf err;
};

static void on_print(void *ctx, struct slice text)
{
    buf_append_slice(&((struct screen *)ctx)->out, text);
}

static void on_error(void *ctx, struct slice text)
{
    buf_append_slice(&((struct screen *)ctx)->err, text);
}

/* Writes down what it was given. */
static int show_run(const struct urfave_call *call)
{
    struct screen *screen = urfave_program(call)->ctx;
    size_t count;
    const char *const *names = urfave_strs(call, "name", &count);
    buf_printf(&screen->out, "%s r=%d ttl=%d value=%s", urfave_global_str(call, "output"),
               urfave_bool(call, "r"), (int)urfave_int(call, "ttl"), urfave_str(call, "value"));
    for (size_t i = 0; i < count; i++) {
        buf_printf(&screen->out, " name=%s", names[i]);
    }
    for (size_t i = 0; i < urfave_narg(call); i++) {
        buf_printf(&screen->out, " [%s]", urfave_arg(call, i));
    }
    return 7;
}

static const struct urfave_flag global_flags[] = {
    {"output, o", URFAVE_STRING, "simple", "the `format`"},
    {"timeout", URFAVE_DURATION, "2s", "how long"},
};
static const struct urfave_flag show_flags[] = {
    {"recursive, r", URFAVE_BOOL, NULL, "all"},
    {"ttl", URFAVE_INT, NULL, "seconds"},
    {"value", URFAVE_STRING, NULL, "a text"},
    {"name", URFAVE_STRINGS, NULL, "names"},
};
static const struct urfave_command group_commands[] = {
    {.name = "show",
     .usage = "shows below",
     .args_usage = " ",
     .flags = show_flags,
     .flag_count = 4,
     .run = show_run},
};
static const struct urfave_command commands[] = {
    {.name = "show",
     .usage = "shows",
     .args_usage = "<key>",
     .flags = show_flags,
     .flag_count = 4,
     .run = show_run},
    {.name = "group", .usage = "has one", .children = group_commands, .child_count = 1},
};

/* Words parted by '|'. */
static int run(struct screen *screen, const char *line)
{
    const struct urfave_program program = {
        .name = "prog",
        .usage = "does",
        .version = "1.2",
        .version_text = "prog 1.2\n",
        .flags = global_flags,
        .flag_count = 2,
        .commands = commands,
        .command_count = 2,
        .print = on_print,
        .print_error = on_error,
        .ctx = screen,
    };
    char text[256];
    const char *words[16] = {text};
    size_t count = line[0] == 0 ? 0 : 1;
    snprintf(text, sizeof(text), "%s", line);
    for (char *at = text; *at != 0; at++) {
        if (*at == '|') {
            *at = 0;
            words[count++] = at + 1;
        }
    }
    words[count] = NULL;
    buf_reset(&screen->out);
    buf_reset(&screen->err);
    return urfave_run(&program, words, count);
}

static void fini(struct screen *screen)
{
    buf_fini(&screen->out);
    buf_fini(&screen->err);
}

TEST(urfave, flags_may_stand_before_and_behind_the_arguments_of_their_command)
{
    static const struct {
        const char *line;
        const char *out;
    } rows[] = {
        {"show|a|b", "simple r=0 ttl=0 value= [a] [b]"},
        {"show|a|--ttl|5|b|-r", "simple r=1 ttl=5 value= [a] [b]"},
        {"-o|json|show|--ttl=0x10|a", "json r=0 ttl=16 value= [a]"},
        {"--output=x|group|show|a|--value|-1|--recursive", "x r=1 ttl=0 value=-1 [a]"},
        {"show|--|a|-r", "simple r=0 ttl=0 value= [a] [-r]"},
        {"show|a|--|-r", "simple r=0 ttl=0 value= [a] [-r]"},
        {"show|a|-x", "simple r=0 ttl=0 value= [a] [-x]"},
        /* What follows a boolean is taken for its value and moves with it, and ends the flags. */
        {"show|b|-r|a", "simple r=1 ttl=0 value= [a] [b]"},
        {"show|-r|a|--ttl|5", "simple r=1 ttl=0 value= [a] [--ttl] [5]"},
        {"show|a|--name|x|b|-name=y", "simple r=0 ttl=0 value= name=x name=y [a] [b]"},
    };
    struct screen screen = {0};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_int_equal(run(&screen, rows[i].line), 7);
        assert_string_equal(buf_cstr(&screen.out), rows[i].out);
        assert_int_equal(screen.err.len, 0);
    }
    fini(&screen);
}

TEST(urfave, a_wrong_line_is_told_on_both_outputs_and_ends_with_its_code)
{
    static const struct {
        const char *line;
        int code;
        const char *out; /* begins with */
        const char *err;
    } rows[] = {
        {"--nosuch", 1, "Incorrect Usage. flag provided but not defined: -nosuch\n\nNAME:\n",
         "flag provided but not defined: -nosuch\n"},
        {"show|--ttl|x", 1,
         "Incorrect Usage: invalid value \"x\" for flag -ttl: parse error\n\nNAME:\n   prog show",
         "invalid value \"x\" for flag -ttl: parse error\n"},
        {"show|--ttl", 1, "Incorrect Usage: flag needs an argument: -ttl\n",
         "flag needs an argument: -ttl\n"},
        {"show|-r|--recursive", 1, "Incorrect Usage: Cannot use two forms of the same flag: r",
         "Cannot use two forms of the same flag: r recursive\n"},
        {"nosuch", 3, "", "No help topic for 'nosuch'\n"},
        {"group|nosuch", 3, "", "No help topic for 'nosuch'\n"},
        {"help|nosuch", 3, "", "No help topic for 'nosuch'\n"},
    };
    struct screen screen = {0};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_int_equal(run(&screen, rows[i].line), rows[i].code);
        assert_true(slice_starts(buf_slice(&screen.out), slice_str(rows[i].out)));
        assert_string_equal(buf_cstr(&screen.err), rows[i].err);
    }
    fini(&screen);
}

TEST(urfave, help_comes_in_the_layouts_of_program_group_and_command)
{
    static const struct {
        const char *line;
        const char *out;
    } rows[] = {
        {"", "NAME:\n   prog - does\n\nUSAGE:\n   prog [global options] command [command options] "
             "[arguments...]\n\nVERSION:\n   1.2\n\nCOMMANDS:\n   show     shows\n   group    has "
             "one\n "
             "  help, h  Shows a list of commands or help for one command\n\nGLOBAL OPTIONS:\n   "
             "--output format, -o format  the format (default: \"simple\")\n   --timeout value     "
             "       "
             " how long (default: 2s)\n   --help, -h                  show help\n   --version, -v  "
             "      "
             "       print the version\n"},
        {"group",
         "NAME:\n   prog group - has one\n\nUSAGE:\n   prog group command [command options] "
         "[arguments...]\n\nCOMMANDS:\n   show  shows below\n\nOPTIONS:\n   --help, -h  show "
         "help\n  "
         " \n"},
        {"group|show|-h",
         "NAME:\n   prog group show - shows below\n\nUSAGE:\n   prog group show [command options]  "
         "\n\nOPTIONS:\n   --recursive, -r  all\n   --ttl value      seconds (default: 0)\n   "
         "--value value    a text\n   --name value     names\n   \n"},
        {"--version", "prog 1.2\n"},
    };
    struct screen screen = {0};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_int_equal(run(&screen, rows[i].line), 0);
        assert_string_equal(buf_cstr(&screen.out), rows[i].out);
    }
    fini(&screen);
}

TEST(environment, the_first_of_a_name_is_read_and_the_last_is_passed_on)
{
    static const char *const ours[] = {"A=1", "AB=2", "A=3", NULL};
    static const char *const more[] = {"C=4", "AB=5", NULL};
    const char **joined = environment_join(ours, more);
    assert_string_equal(environment_get(ours, "A"), "1");
    assert_string_equal(environment_get(ours, "B"), "");
    assert_string_equal(joined[0], "A=3");
    assert_string_equal(joined[1], "C=4");
    assert_string_equal(joined[2], "AB=5");
    assert_null(joined[3]);
    mem_free((void *)joined);
}
