/* grep: searches key names and values (programs/search/search.h) with the conventions of GNU grep. A key takes
 * the place of a file. docs/operations/search.md lists the differences.
 *
 * Keys are read page by page at one revision, and search_key() prints the hits of each. The data of Kubernetes
 * Secrets is masked by default, and encrypted values cannot be searched. If either may have changed the result, the
 * command reports an omission (outcome_omit()), which makes its exit status 7. */
#include "base/text/json_writer.h"
#include "client/client_rpc.h"
#include "codec/proto/pb.h"
#include "programs/common/outcome.h"
#include "programs/common/output/progress.h"
#include "programs/common/output/readable.h"
#include "programs/common/pager.h"
#include "programs/common/read_source.h"
#include "programs/search/search.h"

#include "codec/proto/status.h"
#include "programs/etcdctl/commands.h"

#include <inttypes.h>

static const struct pflag_spec grep_flags[] = {
    OUTCOME_ACCEPT_FLAG,
    READ_SOURCE_FLAGS,
    {"basic-regexp", 'G', PFLAG_BOOL, "false",
     "the pattern is a basic regular expression (default)", NULL},
    {"count", 'c', PFLAG_BOOL, "false", "print each matching key and its number of matching lines",
     NULL},
    {"extended-regexp", 'E', PFLAG_BOOL, "false", "the pattern is an extended regular expression",
     NULL},
    {"files-with-matches", 'l', PFLAG_BOOL, "false", "print only the keys that match", NULL},
    {"files-without-match", 'L', PFLAG_BOOL, "false", "print only the keys that do not match",
     NULL},
    {"fixed-strings", 'F', PFLAG_BOOL, "false", "the pattern is a plain substring", NULL},
    {"ignore-case", 'i', PFLAG_BOOL, "false", "ignore differences of case", NULL},
    {"invert-match", 'v', PFLAG_BOOL, "false", "select the lines that do not match", NULL},
    {"keys-only", 0, PFLAG_BOOL, "false", "search only key names", NULL},
    {"line-number", 'n', PFLAG_BOOL, "false",
     "prefix each matching line with its line number within the value", NULL},
    {"line-regexp", 'x', PFLAG_BOOL, "false", "match only whole lines", NULL},
    {"max-count", 'm', PFLAG_INT64, "-1", "maximum number of matching lines per key (-1: no limit)",
     NULL},
    {"perl-regexp", 'P', PFLAG_BOOL, "false", "the pattern is a Perl regular expression", NULL},
    {"quiet", 'q', PFLAG_BOOL, "false", "print nothing, and exit at the first match", NULL},
    {"raw", 0, PFLAG_BOOL, "false", "search Kubernetes objects as stored instead of as YAML", NULL},
    {"regexp", 'e', PFLAG_REPEATED, "",
     "pattern to search for, instead of the pattern argument; may be repeated", NULL},
    {"show-secrets", 0, PFLAG_BOOL, "false", "search and print the data of Kubernetes Secrets",
     NULL},
    {"text", 'a', PFLAG_BOOL, "false", "print the matching lines of binary values too, escaped",
     NULL},
    {"values-only", 0, PFLAG_BOOL, "false", "search only values", NULL},
    {"word-regexp", 'W', PFLAG_BOOL, "false",
     "match only whole words (also -w, if no output format follows it)", NULL},
};

static const char grep_long[] =
    "Searches the names and values of all keys under the prefix, at one revision.\n"
    "Prints KEY for a matching name, and KEY:LINE for each matching line of a value.\n"
    "Kubernetes objects are searched as YAML, in which the data of Secrets is masked.\n"
    "The exit status is 0 if something matched, 1 if nothing did, and 2 after an error. It is 7 "
    "if\n"
    "masking hides a match, or if a value is encrypted or could not be searched.";

#define GREP_MATCH 0
#define GREP_NO_MATCH 1
#define GREP_ERROR 2

/* The search ends after this many keys have exceeded their work limit, because each takes about a second. */
#define SKIPPED_MAX 10
/* Output is written after each page, and when it reaches this size. */
#define OUTPUT_BYTES_MAX ((size_t)64 * 1024)
/* The progress line is updated after this much work (programs/search/matcher.h), about a tenth of a second. */
#define PROGRESS_WORK (SEARCH_KEY_WORK_MAX / 10)
#define ERROR_KEY_COLUMNS 200

/* What is printed: by default, with -c, -l, -L and -q. */
enum grep_output {
    GREP_LINES,
    GREP_COUNTS,
    GREP_MATCHING_KEYS,
    GREP_NONMATCHING_KEYS,
    GREP_NOTHING
};

struct grep {
    struct ctl *ctl;
    struct search search;
    /* Repeats the search with the data of Secrets, to detect what masking hides. */
    struct search unmasked;
    struct progress progress;
    struct slice prefix;
    enum grep_output output;
    uint64_t lines_max; /* per key */
    bool shows_numbers;
    bool shows_binary;
    bool is_json;
    struct json_writer record; /* of the current line, if is_json */
    bool has_match;
    uint64_t keys_searched;
    uint64_t keys_too_costly;
    uint64_t masked_keys;    /* keys whose result masking has changed */
    uint64_t encrypted_keys; /* keys whose result may depend on their plain text */
};

/* ---- output ---------------------------------------------------------------------------------- */

/* Writes the pending results. It first erases the progress line, which may be on the same terminal. */
static void flush_output(struct grep *grep)
{
    if (grep->ctl->out.len > 0) {
        struct buf pending = grep->ctl->out;
        grep->ctl->out = (struct buf){0};
        progress_end(&grep->progress);
        grep->ctl->out = pending;
        ctl__flush(grep->ctl);
    }
}

static void begin_record(struct grep *grep, const Mvccpb__KeyValue *kv)
{
    struct buf *out = &grep->ctl->out;
    if (grep->is_json) {
        grep->record = json_begin_object(out, JSON_ESCAPE_GO);
        readable_member(&grep->record, "key", pb_bytes(kv->key));
        json_put_i64(&grep->record, "mod_revision", kv->mod_revision);
    } else {
        readable_line(pb_bytes(kv->key), SIZE_MAX, out);
    }
}

static void end_record(struct grep *grep)
{
    if (grep->is_json) {
        json_end(&grep->record);
    }
    buf_append_byte(&grep->ctl->out, '\n');
    if (grep->ctl->out.len >= OUTPUT_BYTES_MAX) {
        flush_output(grep);
    }
}

/* Prints one hit. Line number 0 stands for the key's name. */
static void print_hit(struct grep *grep, const Mvccpb__KeyValue *kv, const struct search_hit *hit)
{
    struct buf *out = &grep->ctl->out;
    begin_record(grep, kv);
    if (grep->is_json) {
        json_put_u64(&grep->record, "line_number", hit->line_number);
    }
    if (hit->line_number > 0 && grep->is_json) {
        readable_member(&grep->record, "line", hit->line);
    } else if (hit->line_number > 0) {
        if (grep->shows_numbers) {
            buf_printf(out, ":%llu", (unsigned long long)hit->line_number);
        }
        buf_append_byte(out, ':');
        readable_text(hit->line, out);
    }
    end_record(grep);
}

/* Prints a key's line for -c, -l or -L, given its number of hits. */
static void print_key_summary(struct grep *grep, const Mvccpb__KeyValue *kv, uint64_t count)
{
    if (grep->output == GREP_COUNTS && count > 0) {
        begin_record(grep, kv);
        if (grep->is_json) {
            json_put_u64(&grep->record, "count", count);
        } else {
            buf_printf(&grep->ctl->out, ":%llu", (unsigned long long)count);
        }
        end_record(grep);
    } else if (grep->output == (count > 0 ? GREP_MATCHING_KEYS : GREP_NONMATCHING_KEYS)) {
        begin_record(grep, kv);
        end_record(grep);
    }
}

/* Writes the pending results and erases the progress line, so that a message can follow. */
static void flush_and_end_progress(struct grep *grep)
{
    flush_output(grep);
    progress_end(&grep->progress);
}

/* ---- errors of the cluster ------------------------------------------------------------------- */

/* Appends the prefixes that a role may read, one per line. */
static void append_readable_ranges(struct ctl *ctl, char *role, struct buf *out)
{
    Etcdserverpb__AuthRoleGetRequest *request =
        pb_new(&ctl->arena, &etcdserverpb__auth_role_get_request__descriptor);
    struct ctl_rpc rpc = {
        .method = METHOD_ROLE_GET, .request = request, .deadline = ctl__deadline(ctl)};
    request->role = role;
    const Etcdserverpb__AuthRoleGetResponse *reply =
        ctl__call(ctl, ctl->client, &rpc) ? rpc.reply : NULL;
    for (size_t i = 0; reply != NULL && i < reply->n_perm; i++) {
        const Authpb__Permission *permission = reply->perm[i];
        struct slice key = pb_bytes(permission->key);
        if (permission->permtype != AUTHPB__PERMISSION__TYPE__WRITE &&
            slice_eq(pb_bytes(permission->range_end), client_prefix_end(&ctl->arena, key))) {
            buf_append_str(out, "\n  ");
            readable_line(key, ERROR_KEY_COLUMNS, out);
        }
    }
}

/* Prints a permission error. If the user's roles are readable, it suggests prefixes that the user may read. */
static void fail_with_readable_prefixes(struct grep *grep, const char *error)
{
    struct ctl *ctl = grep->ctl;
    struct buf prefixes = {0};
    Etcdserverpb__AuthUserGetRequest *request =
        pb_new(&ctl->arena, &etcdserverpb__auth_user_get_request__descriptor);
    struct ctl_rpc rpc = {
        .method = METHOD_USER_GET, .request = request, .deadline = ctl__deadline(ctl)};
    request->name =
        arena_printf(&ctl->arena, "%s", ctl->options.username == NULL ? "" : ctl->options.username);
    if (request->name[0] != 0 && ctl__call(ctl, ctl->client, &rpc)) {
        const Etcdserverpb__AuthUserGetResponse *user = rpc.reply;
        for (size_t i = 0; i < user->n_roles; i++) {
            append_readable_ranges(ctl, user->roles[i], &prefixes);
        }
    }
    (void)ctl__fail_text(
        ctl, GREP_ERROR,
        slice_str(arena_printf(&ctl->arena,
                               "%s: pass a prefix under which the user may read every key%s%s",
                               error, prefixes.len > 0 ? ", such as:" : "", buf_cstr(&prefixes))));
    buf_fini(&prefixes);
}

static void report_read_failure(struct grep *grep, const struct pager *pager)
{
    flush_and_end_progress(grep);
    if (status_of_text(pager->error) == STATUS_PERMISSION_DENIED) {
        fail_with_readable_prefixes(grep, pager->error);
    } else {
        (void)read_source_fail(grep->ctl, pager->error);
    }
    if (grep->keys_searched > 0) {
        outcome_omit(
            grep->ctl,
            "the results are incomplete: %llu of %llu keys were searched at revision %lld.",
            (unsigned long long)grep->keys_searched,
            (unsigned long long)grep->keys_searched + pager->range.left,
            (long long)pager->range.revision);
    }
}

/* ---- searching ------------------------------------------------------------------------------- */

/* Counts the key if encryption or masking may have affected its result. A Secret with the same number of hits when
 * unmasked does not count, so that searches of a Kubernetes cluster usually succeed. */
static void count_if_data_hidden(struct grep *grep, const Mvccpb__KeyValue *kv, uint64_t count)
{
    struct search_hit hit;
    struct errbuf why;
    uint64_t unmasked = 0;
    enum err err = ERR_OK;
    grep->encrypted_keys += grep->search.is_encrypted && !grep->search.options.is_raw;
    if (!grep->search.is_masked) {
        return;
    }
    search_begin(&grep->unmasked, pb_bytes(kv->key), pb_bytes(kv->value));
    while (unmasked <= count && (err = search_next(&grep->unmasked, &hit, &why)) == ERR_OK) {
        unmasked++;
    }
    grep->masked_keys += unmasked != count || err == ERR_TOO_LARGE;
}

/* Searches one key's name and value, and prints the result. ERR_TOO_LARGE means that the key has exceeded its work
 * limit. */
static void search_key(struct grep *grep, const Mvccpb__KeyValue *kv)
{
    struct search_hit hit;
    struct errbuf why;
    uint64_t count = 0;
    bool prints_lines = grep->shows_binary || grep->is_json;
    enum err err = ERR_OK;
    search_begin(&grep->search, pb_bytes(kv->key), pb_bytes(kv->value));
    while (count < grep->lines_max && (err = search_next(&grep->search, &hit, &why)) == ERR_OK) {
        count++;
        if (grep->output != GREP_LINES) {
            continue;
        }
        if (hit.line_number > 0 && !prints_lines && search_is_binary(&grep->search)) {
            begin_record(grep, kv);
            buf_append_str(&grep->ctl->out, ": binary value matches");
            end_record(grep);
            break;
        }
        /* The value has turned out to be text, so its further hits need no test. */
        prints_lines = prints_lines || hit.line_number > 0;
        print_hit(grep, kv, &hit);
    }
    grep->has_match = grep->has_match || count > 0;
    grep->keys_searched++;
    if (err == ERR_EOF) {
        count_if_data_hidden(grep, kv, count);
    }
    if (err != ERR_TOO_LARGE) {
        print_key_summary(grep, kv, count);
        return;
    }
    flush_and_end_progress(grep);
    outcome_omit(grep->ctl, "cannot search all of %s: %s.",
                 readable_name(&grep->ctl->arena, pb_bytes(kv->key)), why.text);
    if (++grep->keys_too_costly == SKIPPED_MAX) {
        outcome_omit(grep->ctl, "the search has stopped after %d such keys.", SKIPPED_MAX);
    }
    ctl__flush(grep->ctl);
}

static bool has_output_failed(const struct grep *grep)
{
    const struct terminal *terminal = grep->ctl->terminal;
    return terminal->has_output_failed != NULL && terminal->has_output_failed(terminal->ctx);
}

static bool is_finished(const struct grep *grep)
{
    return (grep->output == GREP_NOTHING && grep->has_match) ||
           grep->keys_too_costly == SKIPPED_MAX || has_output_failed(grep);
}

static void search_page(struct grep *grep, const Etcdserverpb__RangeResponse *page, uint64_t total)
{
    uint64_t reported_work = grep->search.work;
    for (size_t i = 0; i < page->n_kvs && !is_finished(grep); i++) {
        search_key(grep, page->kvs[i]);
        if (grep->search.work - reported_work > PROGRESS_WORK) {
            reported_work = grep->search.work;
            flush_output(grep);
            progress_show(&grep->progress, grep->keys_searched, total);
            /* With --backup, the loop handles Ctrl-C. */
            loop_turn(grep->ctl->loop, false);
        }
    }
    flush_output(grep);
    progress_show(&grep->progress, grep->keys_searched, total);
}

static void report_hidden_data(const struct grep *grep)
{
    if (grep->masked_keys > 0) {
        outcome_omit(grep->ctl,
                     "Secrets whose masked data would change the result: %" PRIu64
                     "; add --show-secrets to search it.",
                     grep->masked_keys);
    }
    if (grep->encrypted_keys > 0) {
        outcome_omit(grep->ctl,
                     "values that are encrypted at rest, and cannot be searched: %" PRIu64
                     "; --raw searches them as stored.",
                     grep->encrypted_keys);
    }
}

static int search_all(struct grep *grep, int64_t revision)
{
    const Etcdserverpb__RangeResponse *page = NULL;
    struct pager pager;
    int code = CTL_OK;
    pager_init(&pager, grep->ctl, grep->prefix, revision);
    pager.range.keys_only = !grep->search.options.in_values;
    pager.is_silent = true;
    while (!is_finished(grep) && (code = pager_next(&pager, &page)) == CTL_OK && page != NULL) {
        search_page(grep, page, grep->keys_searched + page->n_kvs + pager.range.left);
    }
    if (code != CTL_OK) {
        report_read_failure(grep, &pager);
    }
    progress_end(&grep->progress);
    pager_fini(&pager);
    if (has_output_failed(grep)) {
        /* With --backup, the loop handles a closed pipe, and exits without a message. */
        loop_turn(grep->ctl->loop, false);
        return ctl__fail(grep->ctl, GREP_ERROR, "cannot write to standard output");
    }
    if (grep->output == GREP_NOTHING && grep->has_match) {
        outcome_accept_omissions(grep->ctl); /* With --quiet, one match is a complete result. */
        return GREP_MATCH;
    }
    report_hidden_data(grep);
    return code != CTL_OK ? GREP_ERROR : grep->has_match ? GREP_MATCH : GREP_NO_MATCH;
}

/* ---- the command line ------------------------------------------------------------------------ */

static bool is_format(const struct pflag *write_out, const char *word)
{
    for (const char *const *format = write_out->spec->choices; *format != NULL; format++) {
        if (strcmp(*format, word) == 0) {
            return true;
        }
    }
    return false;
}

/* Replaces w with W in a group of short flags such as -iw, unless an output format follows. Returns true if the next
 * word is the value of the group's last flag. */
static bool rewrite_short_flags(const struct pflag_set *flags, char *word, const char *next)
{
    for (char *letter = word + 1; *letter != 0 && *letter != '='; letter++) {
        const struct pflag *flag = pflag_find_short(flags, *letter);
        if (*letter == 'w' && letter[1] != '=' &&
            !is_format(flag, letter[1] != 0 ? letter + 1 : next)) {
            *letter = 'W';
        } else if (flag != NULL && !pflag_value_optional(flag->spec)) {
            return letter[1] == 0;
        }
    }
    return false;
}

/* Rewrites -w to -W (--word-regexp) unless an output format follows, because -w is also etcdctl's --write-out. It
 * skips the words that are values of flags. */
static void rewrite_arguments(const struct command_call *call, const char **words)
{
    struct arena *arena = &ctl_of(call)->arena;
    for (size_t i = 0; i < call->raw_count && strcmp(words[i], "--") != 0; i++) {
        if (strncmp(words[i], "--", 2) == 0) {
            const struct pflag *flag = pflag_find(call->flags, slice_str(words[i] + 2));
            i += flag != NULL && !pflag_value_optional(flag->spec);
        } else if (words[i][0] == '-') {
            char *word = arena_printf(arena, "%s", words[i]);
            words[i] = word;
            i +=
                rewrite_short_flags(call->flags, word, i + 1 < call->raw_count ? words[i + 1] : "");
        }
    }
}

static int read_syntax(struct ctl *ctl, const struct pflag_set *flags, enum matcher_syntax *out)
{
    static const char *const names[] = {[MATCHER_BASIC] = "basic-regexp",
                                        [MATCHER_EXTENDED] = "extended-regexp",
                                        [MATCHER_FIXED] = "fixed-strings",
                                        [MATCHER_PERL] = "perl-regexp"};
    size_t count = 0;
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (pflag_bool(flags, names[i])) {
            *out = (enum matcher_syntax)i;
            count++;
        }
    }
    return count > 1 ? ctl__fail(ctl, GREP_ERROR, "use only one of -E, -F, -G and -P") : CTL_OK;
}

static int read_patterns(struct grep *grep, const struct pflag_set *flags,
                         struct matcher_options *out)
{
    const struct pflag *given = pflag_find(flags, SLICE("regexp"));
    /* Without -e, the first argument is the pattern. The prefix may follow. */
    size_t pattern_args = given->changed ? 0 : 1;
    if (pflag_narg(flags) < pattern_args || pflag_narg(flags) > pattern_args + 1) {
        return ctl__fail(grep->ctl, GREP_ERROR, "grep takes a pattern and at most one prefix%s",
                         pflag_changed(flags, "write-out") && pflag_narg(flags) == 0
                             ? "; to search for the name of a format as a word, use -W"
                             : "");
    }
    const char *const *texts = given->changed ? given->list.items : pflag_args(flags);
    out->pattern_count = given->changed ? given->list.count : 1;
    struct slice *patterns = arena_alloc(&grep->ctl->arena, out->pattern_count * sizeof(*patterns));
    for (size_t i = 0; i < out->pattern_count; i++) {
        patterns[i] = slice_str(texts[i]);
    }
    out->patterns = patterns;
    grep->prefix =
        pflag_narg(flags) > pattern_args ? slice_str(pflag_arg(flags, pattern_args)) : SLICE_EMPTY;
    return read_syntax(grep->ctl, flags, &out->syntax);
}

static int read_flags(struct grep *grep, const struct pflag_set *flags)
{
    struct errbuf why = {{0}};
    struct search_options options = {
        .matcher = {.ignores_case = pflag_bool(flags, "ignore-case"),
                    .is_whole_word = pflag_bool(flags, "word-regexp"),
                    .is_whole_line = pflag_bool(flags, "line-regexp")},
        .in_keys = !pflag_bool(flags, "values-only"),
        .in_values = !pflag_bool(flags, "keys-only"),
        .is_inverted = pflag_bool(flags, "invert-match"),
        .is_raw = pflag_bool(flags, "raw"),
        .show_secrets = pflag_bool(flags, "show-secrets"),
    };
    if (!options.in_keys && !options.in_values) {
        return ctl__fail(grep->ctl, GREP_ERROR, "use only one of --keys-only and --values-only");
    }
    if (pflag_bool(flags, "files-with-matches") && pflag_bool(flags, "files-without-match")) {
        return ctl__fail(grep->ctl, GREP_ERROR, "use only one of -l and -L");
    }
    grep->output = pflag_bool(flags, "quiet")                 ? GREP_NOTHING
                   : pflag_bool(flags, "files-with-matches")  ? GREP_MATCHING_KEYS
                   : pflag_bool(flags, "files-without-match") ? GREP_NONMATCHING_KEYS
                   : pflag_bool(flags, "count")               ? GREP_COUNTS
                                                              : GREP_LINES;
    int64_t lines_max = pflag_i64(flags, "max-count");
    grep->lines_max = lines_max < 0 ? UINT64_MAX : (uint64_t)lines_max;
    if (grep->output != GREP_LINES && grep->output != GREP_COUNTS && lines_max != 0) {
        grep->lines_max = 1;
    }
    grep->shows_numbers = pflag_bool(flags, "line-number");
    grep->shows_binary = pflag_bool(flags, "text");
    int code = read_patterns(grep, flags, &options.matcher);
    struct search_options unmasked = options;
    unmasked.show_secrets = true;
    if (code == CTL_OK && (search_init(&grep->search, &options, &why) != ERR_OK ||
                           search_init(&grep->unmasked, &unmasked, &why) != ERR_OK)) {
        return ctl__fail(grep->ctl, GREP_ERROR, "%s", why.text);
    }
    return code;
}

static int grep_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct grep grep = {.ctl = ctl, .progress = {.ctl = ctl, .unit = "keys"}};
    int64_t revision = 0;
    outcome_follow_lines(ctl);
    int code = read_flags(&grep, call->flags);
    code = code == CTL_OK ? read_source_open(ctl, call, grep.prefix, &revision) : code;
    grep.is_json = ctl->printer.format == PRINT_JSON;
    if (code == CTL_OK && !grep.is_json && ctl->printer.format != PRINT_SIMPLE) {
        code = ctl__fail(ctl, GREP_ERROR,
                         "grep supports only the output formats simple and json (-w selects the "
                         "output format; -W matches whole words)");
    }
    /* etcdctl's usual status after an error is 1, which here means that nothing matched. */
    code = code == CTL_OK ? search_all(&grep, revision) : GREP_ERROR;
    search_fini(&grep.search);
    search_fini(&grep.unmasked);
    return code;
}

const struct command ctl__grep_command = {
    .name = "grep",
    .group = GROUP_STORED,
    .is_extra = true,
    .use = "grep [options] <pattern> [prefix]",
    .summary = "Searches key names and values",
    .example = "etcdctl grep -i timeout config/\n"
               "etcdctl grep -lF 10.0.3.7\n"
               "etcdctl grep -E 'image: .*:latest' /registry/pods/\n"
               "etcdctl grep --at '1 hour ago' -w json password",
    .long_text = grep_long,
    FLAGS(grep_flags),
    .rewrite_args = rewrite_arguments,
    .usage_exit_code = GREP_ERROR,
    .run = grep_run,
};
