/* Finds patterns in one line of text, with a bound on the work. This is the only user of PCRE2.
 *
 * Patterns and lines are UTF-8. An invalid byte in a line matches nothing, not even a dot, as in GNU
 * grep. A pattern that is not valid UTF-8 is matched byte by byte instead.
 *
 * Work is counted in deterministic units, of which a core does about a billion per second. PCRE2's own
 * match limit is set too, but it restarts at each position of a line, and so misses quadratic patterns.
 *
 * Threads: one at a time. */
#ifndef SEARCH_MATCHER_H
#define SEARCH_MATCHER_H

#include "base/bytes.h"

/* Longer or more patterns are rejected. The length keeps PCRE2's compiled form below its 64 KiB. */
#define MATCHER_PATTERN_LEN_MAX 4096
#define MATCHER_PATTERNS_MAX 1000

enum matcher_syntax {
    MATCHER_BASIC,    /* grep -G */
    MATCHER_EXTENDED, /* grep -E */
    MATCHER_FIXED,    /* grep -F */
    MATCHER_PERL,     /* grep -P */
};

struct matcher_options {
    /* A line matches if any pattern does. A newline separates patterns too, as in grep. */
    const struct slice *patterns;
    size_t pattern_count;
    enum matcher_syntax syntax;
    bool ignores_case;
    bool is_whole_word;
    bool is_whole_line;
};

/* Byte offsets in a line; start <= end. */
struct matcher_span {
    size_t start;
    size_t end;
};

struct matcher;

/* Returns ERR_INVALID with the cause if a pattern is invalid or too large. */
FALLIBLE matcher_new(const struct matcher_options *options, struct matcher **out,
                     struct errbuf *why);
/* It is safe on NULL. */
void matcher_free(struct matcher **matcher);

/* Finds the first match of the first pattern that matches, and subtracts the work from *budget.
 *
 * ERR_NOT_FOUND  no pattern matches
 * ERR_TOO_LARGE  the budget or a limit of PCRE2 is exhausted, so the result is unknown */
FALLIBLE matcher_find(struct matcher *matcher, struct slice line, uint64_t *budget,
                      struct matcher_span *out);

#endif
