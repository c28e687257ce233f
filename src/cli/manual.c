/* Writes roff with the man(7) macros: .TH title, .SH section, .SS subsection, .PP paragraph, .TP list item, .br line
 * break, .RS/.RE indentation, and .nf/.fi around verbatim text. */
#include "cli/manual.h"

#include "base/mem.h"

/* Escapes text for roff, in which "\" begins an escape, and a plain "-" becomes a hyphen that cannot be pasted into
 * a shell. */
static void append_escaped(struct slice text, struct buf *out)
{
    static const char special[] = "\\-'`^~";
    static const char *const escapes[] = {"\\e", "\\-", "\\(aq", "\\(ga", "\\(ha", "\\(ti"};
    for (size_t i = 0; i < text.len; i++) {
        const char *found = strchr(special, text.data[i]);
        if (found != NULL && *found != 0) {
            buf_append_str(out, escapes[found - special]);
        } else {
            buf_append_byte(out, text.data[i]);
        }
    }
}

/* Help text is wrapped at about 95 columns, and a manual page at the reader's width. So a line of at least this
 * length is joined with the next one, unless that is indented. */
#define WRAPPED_LEN_MIN 70

void manual_text(const char *text, struct buf *out)
{
    struct slice rest = slice_str(text);
    while (rest.len > 0) {
        struct slice line;
        rest = slice_split(rest, '\n', &line);
        if (line.len == 0) {
            buf_append_str(out, ".PP\n");
            continue;
        }
        /* keeps a leading dot from starting a macro */
        buf_append_str(out, line.data[0] == '.' ? "\\&" : "");
        append_escaped(line, out);
        buf_append_byte(out, '\n');
        bool continues = rest.len > 0 && rest.data[0] != '\n';
        if (continues && (line.len < WRAPPED_LEN_MIN || rest.data[0] == ' ')) {
            buf_append_str(out, ".br\n");
        }
    }
}

void manual_begin(const char *name, const char *summary, const char *use, struct buf *out)
{
    struct slice text = slice_str(summary);
    /* drop the final period */
    text.len -= text.len > 0 && text.data[text.len - 1] == '.' ? 1 : 0;
    buf_append_str(out, ".TH ");
    for (const char *c = name; *c != 0; c++) {
        buf_append_byte(out, (uint8_t)(*c >= 'a' && *c <= 'z' ? *c - 'a' + 'A' : *c));
    }
    buf_printf(out, " 1 \"\" \"etcd.c, as etcd " CLI_VERSION "\" \"\"\n.SH NAME\n%s \\- ", name);
    append_escaped(text, out);
    buf_append_str(out, "\n.SH SYNOPSIS\n");
    manual_text(use, out);
}

void manual_flag(const struct pflag_spec *spec, struct buf *out)
{
    buf_append_str(out, ".TP\n");
    if (spec->shorthand != 0) {
        buf_printf(out, "\\fB\\-%c\\fR, ", spec->shorthand);
    }
    buf_append_str(out, "\\fB\\-\\-");
    append_escaped(slice_str(spec->name), out);
    buf_append_str(out, "\\fR");
    /* The default follows the name, as in --help. An empty default is omitted. */
    struct buf initial = {0};
    pflag_format_initial(spec, &initial);
    if (initial.len > 0) {
        buf_append_str(out, pflag_value_optional(spec) ? "[=" : "=");
        append_escaped(buf_slice(&initial), out);
        buf_append_str(out, pflag_value_optional(spec) ? "]" : "");
    }
    buf_append_byte(out, '\n');
    buf_fini(&initial);
    manual_text(spec->usage, out);
}

static void append_flags(const struct pflag_spec *specs, size_t count, struct buf *out)
{
    for (size_t i = 0; i < count; i++) {
        manual_flag(&specs[i], out);
    }
}

/* Appends a command's usage as a heading: "etcdctl endpoint health [flags]". */
static void append_heading(const struct command *command, const char *parent_name, struct buf *out)
{
    buf_append_str(out, ".SS \"");
    append_escaped(slice_str(parent_name), out);
    buf_append_byte(out, ' ');
    append_escaped(slice_str(command->use), out);
    buf_append_str(out, "\"\n");
}

/* Appends the subcommands of `parent` that are in `group`, or all if that is NULL. `parent_name` is the parent's full
 * name. */
static void append_commands(const struct command *parent, const char *group,
                            const char *parent_name, struct buf *out)
{
    const struct command *child = NULL;
    while ((child = command_next_child(parent, child)) != NULL) {
        if (child->is_hidden ||
            (group != NULL && (child->group == NULL || strcmp(child->group, group) != 0))) {
            continue;
        }
        if (child->run != NULL || child->shared_flag_count > 0) {
            append_heading(child, parent_name, out);
            append_escaped(slice_str(child->summary), out);
            buf_append_str(out, ".\n");
            if (child->long_text != NULL) {
                buf_append_str(out, ".PP\n");
                manual_text(child->long_text, out);
            }
            if (child->example != NULL) {
                buf_append_str(out, ".PP\n.RS 4\n.nf\n");
                append_escaped(slice_str(child->example), out);
                buf_append_str(out, "\n.fi\n.RE\n");
            }
            append_flags(child->flags, child->flag_count, out);
            append_flags(child->shared_flags, child->shared_flag_count, out);
        }
        struct buf name = {0};
        buf_printf(&name, "%s %s", parent_name, child->name);
        append_commands(child, NULL, buf_cstr(&name), out);
        buf_fini(&name);
    }
}

void manual_commands(const struct command *commands, size_t count, const char *parent_name,
                     struct buf *out)
{
    const struct command parent = {.children = commands, .child_count = count};
    append_commands(&parent, NULL, parent_name, out);
}

void command_manual(const struct command *root, struct buf *out)
{
    struct buf use = {0};
    buf_printf(&use, "%s command [options] [arguments]", root->name);
    manual_begin(root->name, root->summary, buf_cstr(&use), out);
    buf_fini(&use);
    if (root->long_text != NULL) {
        buf_append_str(out, ".SH DESCRIPTION\n");
        manual_text(root->long_text, out);
    }
    for (size_t i = 0; root->groups != NULL && root->groups[i] != NULL; i++) {
        buf_append_str(out, ".SH \"");
        for (const char *c = root->groups[i]; *c != 0; c++) {
            buf_append_byte(out, (uint8_t)(*c >= 'a' && *c <= 'z' ? *c - 'a' + 'A' : *c));
        }
        buf_append_str(out, "\"\n");
        append_commands(root, root->groups[i], root->name, out);
    }
    if (root->groups == NULL) {
        buf_append_str(out, ".SH COMMANDS\n");
        append_commands(root, NULL, root->name, out);
    }
    buf_append_str(out, ".SH OPTIONS\n"
                        "These options apply to every command.\n");
    append_flags(root->shared_flags, root->shared_flag_count, out);
}
