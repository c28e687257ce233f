#include "programs/search/matcher.h"

#include "base/mem.h"
#include "base/text/utf8.h"
#include "programs/search/posix_regex.h"

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

/* The cost of trying one item of a pattern. Passing over a byte costs 1. */
#define STEP_COST 8
#define MATCH_LIMIT 100000000
/* The limit of the backtracking state. A group can repeat some hundred thousand times within it. */
#define STACK_BYTES_MAX ((size_t)64 * 1024 * 1024)
#define STACK_BYTES_MIN ((size_t)32 * 1024)

/* One pattern, compiled twice. Only lines with invalid UTF-8 use PCRE2_MATCH_INVALID_UTF, because it is slower, and
 * in PCRE2 10.42 it misses matches of \D, \S and \W. */
struct pattern {
    pcre2_code *for_valid_utf8;
    pcre2_code *for_invalid_utf8;
};

struct matcher {
    struct pattern patterns[MATCHER_PATTERNS_MAX];
    size_t count;
    pcre2_match_context *context;
    pcre2_match_data *data;
    pcre2_jit_stack *stack; /* It is NULL where PCRE2 has no JIT compiler. */
    /* State of the match in progress. */
    uint64_t budget;
    size_t position; /* the offset in the line at the last charge_step() */
};

/* Charges one step and the bytes passed over to the budget, and aborts the match when the budget is used up. PCRE2
 * calls this before each item of the pattern. */
static int charge_step(pcre2_callout_block *block, void *ctx)
{
    struct matcher *matcher = ctx;
    size_t position = block->current_position;
    uint64_t cost = STEP_COST + (position > matcher->position ? position - matcher->position
                                                              : matcher->position - position);
    matcher->position = position;
    matcher->budget -= MIN(cost, matcher->budget);
    return matcher->budget == 0 ? PCRE2_ERROR_CALLOUT : 0;
}

static FALLIBLE compile(struct buf *source, uint32_t flags, pcre2_code **out, struct errbuf *why)
{
    int code = 0;
    PCRE2_SIZE offset = 0;
    pcre2_compile_context *context = pcre2_compile_context_create(NULL);
    ASSERT(context != NULL);
    /* A carriage return is an ordinary character, whatever default PCRE2 was built with. */
    pcre2_set_newline(context, PCRE2_NEWLINE_LF);
    *out = pcre2_compile((PCRE2_SPTR)buf_cstr(source), source->len, flags, &code, &offset, context);
    pcre2_compile_context_free(context);
    if (*out == NULL) {
        PCRE2_UCHAR message[200];
        pcre2_get_error_message(code, message, sizeof(message));
        return errf(why, ERR_INVALID, "%s", (const char *)message);
    }
    /* If this fails, pcre2_match() interprets the pattern, with the same results. */
    (void)pcre2_jit_compile(*out, PCRE2_JIT_COMPLETE);
    return ERR_OK;
}

/* Appends the pattern in PCRE2 syntax, with the anchors for a whole line or a whole word. */
static FALLIBLE translate(const struct matcher_options *options, struct slice text, struct buf *out,
                          struct errbuf *why)
{
    bool is_wrapped = options->is_whole_line || options->is_whole_word;
    if (is_wrapped) {
        buf_append_str(out, options->is_whole_line ? "^(?:" : "(?<!\\w)(?:");
    }
    if (options->syntax == MATCHER_FIXED) {
        posix_regex_quote(text, out);
    } else if (options->syntax == MATCHER_PERL) {
        buf_append_slice(out, text);
    } else {
        TRY(posix_regex_translate(text, options->syntax == MATCHER_EXTENDED, out, why));
    }
    if (is_wrapped) {
        /* The \E ends a \Q that the pattern has left open. */
        buf_append_str(out, options->is_whole_line ? "\\E)$" : "\\E)(?!\\w)");
    }
    return ERR_OK;
}

static FALLIBLE add_pattern(struct matcher *matcher, const struct matcher_options *options,
                            struct slice text, struct errbuf *why)
{
    if (text.len > MATCHER_PATTERN_LEN_MAX) {
        return errf(why, ERR_INVALID, "the search expression is longer than %d bytes",
                    MATCHER_PATTERN_LEN_MAX);
    }
    if (matcher->count == MATCHER_PATTERNS_MAX) {
        return errf(why, ERR_INVALID, "there are more than %d patterns", MATCHER_PATTERNS_MAX);
    }
    struct pattern *pattern = &matcher->patterns[matcher->count++];
    struct buf source = {0};
    bool is_utf8 = utf8_valid(text);
    uint32_t flags = PCRE2_AUTO_CALLOUT | PCRE2_NEVER_BACKSLASH_C | PCRE2_DOLLAR_ENDONLY |
                     PCRE2_DOTALL | (options->ignores_case ? PCRE2_CASELESS : 0) |
                     (is_utf8 ? PCRE2_UTF | PCRE2_UCP : PCRE2_NEVER_UTF);
    enum err err = translate(options, text, &source, why);
    if (err == ERR_OK) {
        err = compile(&source, flags, &pattern->for_valid_utf8, why);
    }
    if (err == ERR_OK) {
        err = compile(&source, flags | (is_utf8 ? PCRE2_MATCH_INVALID_UTF : 0),
                      &pattern->for_invalid_utf8, why);
    }
    buf_fini(&source);
    return err;
}

static FALLIBLE add_patterns(struct matcher *matcher, const struct matcher_options *options,
                             struct errbuf *why)
{
    for (size_t i = 0; i < options->pattern_count; i++) {
        struct slice rest = options->patterns[i];
        for (bool has_more = true; has_more;) {
            struct slice text;
            size_t len = rest.len;
            rest = slice_split(rest, '\n', &text);
            has_more = text.len < len;
            TRY(add_pattern(matcher, options, text, why));
        }
    }
    return ERR_OK;
}

FALLIBLE matcher_new(const struct matcher_options *options, struct matcher **out,
                     struct errbuf *why)
{
    struct matcher *matcher = NEW(struct matcher);
    struct errbuf cause = {{0}};
    if (add_patterns(matcher, options, &cause) != ERR_OK) {
        matcher_free(&matcher);
        return errf(why, ERR_INVALID, "invalid pattern: %s", cause.text);
    }
    matcher->context = pcre2_match_context_create(NULL);
    matcher->data = pcre2_match_data_create(1, NULL);
    ASSERT(matcher->context != NULL);
    ASSERT(matcher->data != NULL);
    matcher->stack = pcre2_jit_stack_create(STACK_BYTES_MIN, STACK_BYTES_MAX, NULL);
    pcre2_jit_stack_assign(matcher->context, NULL, matcher->stack);
    pcre2_set_match_limit(matcher->context, MATCH_LIMIT);
    pcre2_set_heap_limit(matcher->context, STACK_BYTES_MAX / 1024);
    pcre2_set_callout(matcher->context, charge_step, matcher);
    *out = matcher;
    return ERR_OK;
}

void matcher_free(struct matcher **matcher)
{
    struct matcher *old = *matcher;
    if (old == NULL) {
        return;
    }
    for (size_t i = 0; i < old->count; i++) {
        pcre2_code_free(old->patterns[i].for_valid_utf8);
        pcre2_code_free(old->patterns[i].for_invalid_utf8);
    }
    pcre2_match_context_free(old->context);
    pcre2_match_data_free(old->data);
    pcre2_jit_stack_free(old->stack);
    mem_free(old);
    *matcher = NULL;
}

FALLIBLE matcher_find(struct matcher *matcher, struct slice line, uint64_t *budget,
                      struct matcher_span *out)
{
    bool is_valid = utf8_valid(line);
    int result = PCRE2_ERROR_NOMATCH;
    matcher->budget = *budget;
    for (size_t i = 0; i < matcher->count && result == PCRE2_ERROR_NOMATCH; i++) {
        const struct pattern *pattern = &matcher->patterns[i];
        matcher->position = 0;
        result = pcre2_match(is_valid ? pattern->for_valid_utf8 : pattern->for_invalid_utf8,
                             line.len == 0 ? (PCRE2_SPTR) "" : line.data, line.len, 0,
                             is_valid ? PCRE2_NO_UTF_CHECK : 0, matcher->data, matcher->context);
    }
    *budget = matcher->budget;
    if (result < 0) {
        return result == PCRE2_ERROR_NOMATCH ? ERR_NOT_FOUND : ERR_TOO_LARGE;
    }
    const PCRE2_SIZE *offsets = pcre2_get_ovector_pointer(matcher->data);
    /* Before PCRE2 10.38, \K in a lookahead could put the start after the end. */
    *out = (struct matcher_span){.start = MIN(offsets[0], offsets[1]), .end = offsets[1]};
    return ERR_OK;
}
