/* Translates POSIX regular expressions, with the extensions of GNU grep, to PCRE2 syntax.
 *
 * The translation matches the same lines. It may match another part of a line, because POSIX prefers
 * the longest alternative and PCRE2 the first. Where GNU grep only warns, as for `\d`, this is an error.
 *
 * Threads: pure functions. */
#ifndef SEARCH_POSIX_REGEX_H
#define SEARCH_POSIX_REGEX_H

#include "base/bytes.h"

/* Appends the translation of a basic or an extended expression, which is at most 12 times as long.
 * Returns ERR_INVALID with the cause. PCRE2 finds the remaining errors, such as an invalid range. */
FALLIBLE posix_regex_translate(struct slice pattern, bool is_extended, struct buf *out,
                               struct errbuf *why);

/* Appends an expression that matches exactly `text`. */
void posix_regex_quote(struct slice text, struct buf *out);

#endif
