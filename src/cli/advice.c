/* Advice for a rejected command line. It parses the arguments again instead of interpreting the error, because
 * cobra's error often names the wrong word: "etcdctl --ca-file ca.pem --no-sync get foo" is reported as the unknown
 * command "foo".
 *
 * check_words() walks the arguments. For an unknown command or flag, every known name gets a rank, and those with
 * the best rank are suggested. A hint of the program's advisor takes precedence, except over RANK_REARRANGED. */
#include "cli/advice.h"

#include "base/edits.h"
#include "base/text/value_advice.h"

#include <stdio.h>

/* ---- candidates ------------------------------------------------------------------------ */

/* How well a candidate fits; a lower rank is better. */
enum rank {
    RANK_REARRANGED, /* the right words in another form: "list members", "member-list" */
    RANK_SYNONYM,
    RANK_ONE_EDIT,
    RANK_ELSEWHERE, /* the exact name, under another command */
    RANK_PART,      /* one name begins or ends with the other */
    RANK_TWO_EDITS,
    RANK_NONE,
};

/* The candidates of the best rank so far. */
struct candidates {
    enum rank rank;
    struct buf names; /* all but the last one, with commas */
    struct buf last;
};

/* Adds <prefix><name> to the candidates if its rank equals theirs, or replaces them if it is better. */
static void consider_candidate(struct candidates *best, enum rank rank, const char *prefix,
                               const char *name)
{
    if (rank == RANK_NONE || rank > best->rank) {
        return;
    }
    if (rank < best->rank) {
        buf_reset(&best->names);
    } else {
        buf_printf(&best->names, "%s%s", best->names.len > 0 ? ", " : "", buf_cstr(&best->last));
    }
    best->rank = rank;
    buf_reset(&best->last);
    buf_printf(&best->last, "%s%s", prefix, name);
}

static void consider_command(struct candidates *best, enum rank rank,
                             const struct command_path *path)
{
    struct buf name = {0};
    command_name(path, &name);
    buf_append_byte(&name, '\'');
    consider_candidate(best, rank, "'", buf_cstr(&name));
    buf_fini(&name);
}

/* Appends "<before>a, b or c<after>" if there is a candidate, and returns whether there is. */
static bool append_candidates(struct candidates *best, const char *before, const char *after,
                              struct buf *out)
{
    if (best->rank != RANK_NONE) {
        buf_printf(out, "%s%s%s%s%s", before, buf_cstr(&best->names),
                   best->names.len > 0 ? " or " : "", buf_cstr(&best->last), after);
    }
    return best->rank != RANK_NONE;
}

static void candidates_fini(struct candidates *best)
{
    buf_fini(&best->names);
    buf_fini(&best->last);
}

/* Returns true if `part` begins `whole`, or ends it after a hyphen. */
static bool is_prefix_or_suffix(const char *part, const char *whole)
{
    enum { PART_LEN_MIN = 3 };
    size_t len = strlen(part);
    size_t whole_len = strlen(whole);
    return len >= PART_LEN_MIN && len < whole_len &&
           (strncmp(whole, part, len) == 0 ||
            (whole[whole_len - len - 1] == '-' && strcmp(whole + whole_len - len, part) == 0));
}

/* Ranks `name` as a correction of the misspelled `typed`. Two edits turn a short word into almost any other, so for
 * a short word they count only if all its characters occur in `name`. */
static enum rank rank_spelling(const char *typed, const char *name)
{
    enum { SHORT_LEN_MAX = 5 };
    size_t edits = edit_distance(typed, name);
    size_t len = strlen(typed);
    if (edits <= 1 && len > 1) {
        return RANK_ONE_EDIT;
    }
    if (is_prefix_or_suffix(typed, name) || is_prefix_or_suffix(name, typed)) {
        return RANK_PART;
    }
    return edits == 2 && (len > SHORT_LEN_MAX || (len > 1 && strspn(typed, name) == len))
               ? RANK_TWO_EDITS
               : RANK_NONE;
}

/* Moves to the next command of the tree that help lists, parents first. Returns false after the last one. */
static bool next_command(struct command_path *path)
{
    const struct command *previous = NULL;
    for (;;) {
        const struct command *parent = command_of(path);
        bool is_after = previous == NULL;
        for (size_t i = 0; i < parent->child_count; i++) {
            const struct command *child = command_child(parent, i);
            if (is_after && !child->is_hidden) {
                path->steps[path->depth++] = child;
                return true;
            }
            is_after = is_after || child == previous;
        }
        if (path->depth == 1) {
            return false;
        }
        previous = path->steps[--path->depth];
    }
}

/* Appends the advisor's explanation of an unknown word, and returns true if it has one. */
static bool explain_word(const struct advisor *advisor, const struct command_path *path,
                         const char *word, struct buf *out)
{
    if (advisor == NULL) {
        return false;
    }
    struct buf name = {0};
    const char *text = NULL;
    command_name(path, &name);
    for (size_t i = 0; i < advisor->hint_count && text == NULL; i++) {
        const struct advice_hint *hint = &advisor->hints[i];
        bool is_here = hint->command == NULL || strcmp(hint->command, buf_cstr(&name)) == 0;
        text = is_here && value_is_among(word, hint->words) ? hint->text : NULL;
    }
    buf_fini(&name);
    if (text == NULL) {
        return advisor->explain_word != NULL && advisor->explain_word(path, word, out);
    }
    /* Several flags may have the same hint. */
    if (strstr(buf_cstr(out), text) == NULL) {
        buf_printf(out, "%s\n", text);
    }
    return true;
}

/* ---- commands -------------------------------------------------------------------------- */

static bool is_synonym(const char *typed, const char *name)
{
    static const struct {
        const char *typed;
        const char *meant;
    } synonyms[] = {
        {"delete remove rm del erase drop destroy unset", "del delete remove revoke"},
        {"create new add join", "add grant"},
        {"ls show all", "list"},
        {"read cat show fetch describe info", "get"},
        {"write insert store", "put"},
        {"info state stat stats show", "status"},
        {"backup create take dump", "save"},
        {"load recover import", "restore"},
        {"ttl get info", "timetolive"},
        {"renew refresh extend", "keep-alive"},
        {"clear reset delete remove rm", "disarm"},
        {"password change-password", "passwd"},
        {"search find", "grep"},
        {"transaction", "txn"},
        {"dump", "export"},
        {"ping check", "health"},
        {"on", "enable"},
        {"off", "disable"},
    };
    for (size_t i = 0; i < ARRAY_LEN(synonyms); i++) {
        if (value_is_among(typed, synonyms[i].typed) && value_is_among(name, synonyms[i].meant)) {
            return true;
        }
    }
    return false;
}

/* Ranks a command as a correction of `typed`, which is no subcommand of `parent`. `next` is the word after `typed`. */
static enum rank rank_command(const struct command *parent, const char *typed, const char *next,
                              const struct command_path *candidate)
{
    const char *name = command_of(candidate)->name;
    const struct command *group = candidate->steps[candidate->depth - 2];
    if (group == parent) {
        return is_synonym(typed, name) ? RANK_SYNONYM : rank_spelling(typed, name);
    }
    char joined[EDITS_LEN_MAX];
    snprintf(joined, sizeof(joined), "%s-%s", group->name, name);
    bool is_same = edit_distance(typed, name) == 0;
    /* The command is under another parent. Look for "member-list" or "list member" in place of "member list". */
    if (edit_distance(typed, joined) <= 1 ||
        ((is_same || is_synonym(typed, name)) && edit_distance(next, group->name) <= 1)) {
        return RANK_REARRANGED;
    }
    return is_same ? RANK_ELSEWHERE : RANK_NONE;
}

static bool has_child(const struct command *parent, const char *name)
{
    for (size_t i = 0; i < parent->child_count; i++) {
        if (strcmp(command_child(parent, i)->name, name) == 0) {
            return true;
        }
    }
    return false;
}

static void list_subcommands(const struct command_path *path, struct buf *out)
{
    const struct command *parent = command_of(path);
    const char *separator = "' has the commands ";
    buf_append_byte(out, '\'');
    command_name(path, out);
    for (const struct command *child = command_next_child(parent, NULL); child != NULL;
         child = command_next_child(parent, child)) {
        buf_printf(out, "%s%s", separator, child->name);
        separator = ", ";
    }
    buf_append_str(out, ".\n");
}

/* Appends suggestions for the unknown command `typed`, and lists the subcommands if no suggestion is close. */
static void advise_command(const struct advisor *advisor, const struct command_path *path,
                           const char *typed, const char *next, struct buf *out)
{
    struct candidates best = {.rank = RANK_NONE};
    struct command_path other = {.steps = {path->steps[0]}, .depth = 1};
    while (next_command(&other)) {
        consider_command(&best, rank_command(command_of(path), typed, next, &other), &other);
    }
    if (best.rank == RANK_REARRANGED || !explain_word(advisor, path, typed, out)) {
        append_candidates(&best, "Did you mean ", "?\n", out);
        if (path->depth > 1 && best.rank >= RANK_ELSEWHERE) {
            list_subcommands(path, out);
        }
    }
    candidates_fini(&best);
}

/* ---- flags ----------------------------------------------------------------------------- */

static bool has_flag(const struct pflag_spec *specs, size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(specs[i].name, name) == 0) {
            return true;
        }
    }
    return false;
}

/* Appends advice on an unknown flag: a similar flag of this command, or the commands that have this flag. `word` is
 * the flag with its dashes, and without a value. */
static void advise_flag(const struct advisor *advisor, const struct command_path *path,
                        const struct pflag_set *flags, const char *word, struct buf *out)
{
    const char *name = word + strspn(word, "-");
    struct candidates similar_flags = {.rank = RANK_NONE};
    struct candidates owning_commands = {.rank = RANK_NONE};
    for (size_t i = 0; i < pflag_count(flags); i++) {
        const char *known = pflag_at(flags, i)->spec->name;
        consider_candidate(&similar_flags,
                           edit_distance(name, known) == 0 ? RANK_REARRANGED
                                                           : rank_spelling(name, known),
                           "--", known);
    }
    struct command_path other = {.steps = {path->steps[0]}, .depth = 1};
    while (next_command(&other)) {
        const struct command *owner = command_of(&other);
        if (has_flag(owner->flags, owner->flag_count, name) ||
            has_flag(owner->shared_flags, owner->shared_flag_count, name)) {
            /* Prefer a command under the same top-level command. */
            bool is_related = path->depth > 1 && other.steps[1] == path->steps[1];
            consider_command(&owning_commands, is_related ? RANK_SYNONYM : RANK_ELSEWHERE, &other);
        }
    }
    if (similar_flags.rank != RANK_REARRANGED && explain_word(advisor, path, word, out)) {
        /* The advisor knows better than a guess from the spelling. */
    } else if (similar_flags.rank < owning_commands.rank) {
        append_candidates(&similar_flags, "Did you mean ", "?\n", out);
    } else if (owning_commands.rank != RANK_NONE && command_of(path)->run == NULL) {
        buf_printf(out, "Put --%s after the command that it belongs to.\n", name);
    } else if (owning_commands.rank != RANK_NONE) {
        buf_printf(out, "This command has no --%s; it is a flag of ", name);
        append_candidates(&owning_commands, "", ".\n", out);
    } else if (out->len == 0 && command_of(path)->run != NULL &&
               strstr(command_of(path)->use, "<value>") != NULL) {
        /* Suggest "--" only for commands that take a <value>. Elsewhere the word is probably a wrong flag, and as
         * the first key of a range it would widen a deletion. */
        buf_append_str(out, "If an argument begins with a dash, put -- after the flags: ");
        command_name(path, out);
        buf_append_str(out, " -- ARGUMENTS\n");
    }
    candidates_fini(&similar_flags);
    candidates_fini(&owning_commands);
}

/* Appends advice on a flag's value, unless it is valid. `value` is NULL if it is missing. */
static void advise_value(struct pflag_set *flags, struct pflag *flag, const char *value,
                         struct buf *out)
{
    const struct pflag_spec *spec = flag->spec;
    struct buf ignored = {0};
    bool is_valid = value != NULL && pflag_set_value(flags, flag, value, &ignored) == ERR_OK;
    buf_fini(&ignored);
    char prefix[EDITS_LEN_MAX];
    snprintf(prefix, sizeof(prefix), "--%s=", spec->name);
    if (value == NULL) {
        buf_printf(out, "Give %sVALUE: %s.\n", prefix, spec->usage);
    } else if (is_valid) {
        return;
    } else if (spec->type == PFLAG_BOOL) {
        value_advise_bool(prefix, out);
    } else if (spec->type == PFLAG_INT64 || spec->type == PFLAG_UINT64) {
        value_advise_number(prefix, spec->usage, value, out);
    } else if (spec->type == PFLAG_DURATION || spec->type == PFLAG_INTERVAL) {
        value_advise_duration(prefix, value, out);
    }
}

/* Appends advice on one word that begins with a dash, if it is wrong. Returns true if the word consumes `next` as
 * its value. `next` is NULL at the end of the line. */
static bool check_flag(const struct advisor *advisor, const struct command_path *path,
                       struct pflag_set *flags, const char *word, const char *next, struct buf *out)
{
    char name[EDITS_LEN_MAX];
    const char *equals = strchr(word, '=');
    snprintf(name, sizeof(name), "%.*s", (int)strcspn(word, "="), word);
    bool is_long = word[1] == '-';
    struct pflag *flag =
        is_long ? pflag_find(flags, slice_str(name + 2)) : pflag_find_short(flags, word[1]);
    bool has_several_letters = !is_long && strlen(name) > 2; /* "-wjson", "-in" or "-prefix" */
    /* The flag is unknown, or is a long flag with a single dash. Assume that a following plain word is its value. */
    if (flag == NULL || (has_several_letters && pflag_find(flags, slice_str(name + 1)) != NULL)) {
        advise_flag(advisor, path, flags, name, out);
        return equals == NULL && next != NULL && next[0] != '-';
    }
    bool is_bool = pflag_value_optional(flag->spec);
    if (has_several_letters) {
        return false;
    }
    /* Detect "--flag =value" and "--flag= value". */
    if (next != NULL && (equals == NULL ? next[0] == '=' : equals[1] == 0 && next[0] != '-')) {
        buf_printf(out, "Write %s=VALUE without spaces around the '='.\n", name);
        return true;
    }
    if (equals != NULL) {
        advise_value(flags, flag, equals + 1, out);
        return false;
    }
    if (!is_bool) {
        /* A flag that lacks its value, as after an unset shell variable, takes the next flag or command for it. */
        bool is_missing =
            next == NULL || strncmp(next, "--", 2) == 0 || has_child(command_of(path), next);
        advise_value(flags, flag, is_missing ? NULL : next, out);
        return true;
    }
    /* Detect "--flag true": a boolean flag takes its value only after '='. */
    if (next != NULL && value_is_among(next, "true false")) {
        snprintf(name, sizeof(name), "--%s=", flag->spec->name);
        value_advise_bool(name, out);
        return true;
    }
    return false;
}

/* ---- command lines --------------------------------------------------------------------- */

/* Reports every wrong flag up to an unknown command, after which the valid flags are unknown too. */
static void check_words(const struct advisor *advisor, const struct command_path *path,
                        const char *const *words, size_t count, struct buf *out)
{
    struct pflag_set *flags = command_flags(path, true);
    for (size_t i = 0; i < count && strcmp(words[i], "--") != 0; i++) {
        const char *word = words[i];
        const char *next = i + 1 < count ? words[i + 1] : NULL;
        if (value_has_odd_dash(word)) {
            buf_append_str(out, VALUE_ODD_DASH_ADVICE);
            break;
        }
        if (value_has_escaped_space(word)) {
            buf_append_str(out, VALUE_ESCAPED_SPACE_ADVICE);
            break;
        }
        if (word[0] == '-' && word[1] != 0) {
            i += check_flag(advisor, path, flags, word, next, out);
        } else if (command_of(path)->run == NULL && word[0] != 0) {
            /* After a wrong flag, the error may name another word although the command is right. */
            if (!has_child(command_of(path), word)) {
                advise_command(advisor, path, word, next == NULL ? "" : next, out);
            }
            break;
        }
    }
    pflag_set_free(&flags);
}

/* Returns true if the number of arguments contradicts the usage line, in which <a> is required, [b] is optional and
 * "..." repeats. The line is read up to the first '(' or '|'. */
static bool has_wrong_arg_count(const struct command_call *call)
{
    const char *use = command_of(call->path)->use;
    size_t required = 0;
    size_t optional = 0;
    for (size_t i = 0; i < strcspn(use, "(|"); i++) {
        required += use[i] == '<' && use[i - 1] == ' ';
        optional += use[i] == '[' && strncmp(use + i, "[options]", strlen("[options]")) != 0;
    }
    size_t count = pflag_narg(call->flags);
    return count < required || (count > required + optional && strstr(use, "...") == NULL);
}

static void append_usage(const struct command_path *path, struct buf *out)
{
    const struct command *command = command_of(path);
    if (command->run == NULL) {
        return;
    }
    const char *arguments = strchr(command->use, ' ');
    if (arguments != NULL) {
        buf_append_str(out, "The form is: ");
        command_name(path, out);
        buf_printf(out, "%s\n", arguments);
    }
    if (command->example != NULL) {
        buf_printf(out, "For example: %.*s\n", (int)strcspn(command->example, "\n"),
                   command->example);
    }
}

static void append_help_pointer(const struct command_path *path, struct buf *out)
{
    buf_append_str(out, "Run '");
    command_name(path, out);
    buf_append_str(out, " --help' for usage.\n");
}

void advice_for_words(const struct command_program *program, const struct command_path *path,
                      const char *const *words, size_t count, struct buf *out)
{
    struct buf advice = {0};
    check_words(program->advisor, path, words, count, &advice);
    if (advice.len == 0) {
        append_usage(path, &advice);
    }
    buf_append_slice(out, buf_slice(&advice));
    append_help_pointer(path, out);
    buf_fini(&advice);
}

void advice_for_failure(const struct command_call *call, int code, struct buf *out)
{
    const struct advisor *advisor = call->program->advisor;
    struct buf specific = {0};
    struct buf advice = {0};
    if (advisor != NULL && advisor->explain_failure(call, code, &specific)) {
        /* Prefer advice on the words to the advisor's: a misplaced word also shifts the arguments, so it is the
         * likelier cause. */
        check_words(advisor, call->path, call->raw_args, call->raw_count, &advice);
        buf_append_slice(out, buf_slice(advice.len > 0 ? &advice : &specific));
        if (advice.len + specific.len == 0 && has_wrong_arg_count(call)) {
            append_usage(call->path, out);
        }
        append_help_pointer(call->path, out);
    }
    buf_fini(&specific);
    buf_fini(&advice);
}
