/* Removes the userinfo of URLs ("user:password" in scheme://user:password@host) from text that is about
 * to be logged or printed.
 *
 * The text may be anything, such as an error message that quotes a malformed URL. So this is no URL parser:
 * in doubt it hides too much. The user name is hidden too, because it is often a token.
 *
 * Threads: pure. */
#ifndef BASE_REDACT_H
#define BASE_REDACT_H

#include "base/bytes.h"

#define REDACTED "(hidden)"

/* Returns the first userinfo, as a part of `text`; empty if there is none. */
struct slice redact_find_userinfo(struct slice text);
/* Appends `text` with REDACTED in place of each userinfo. */
void redact_urls(struct slice text, struct buf *out);
/* Overwrites each userinfo with asterisks. */
void redact_blank_urls(char *text);
/* Returns true if a URL's password contains a comma. Check this before splitting a list of URLs: in the parts, the
 * pieces of the password can no longer be recognized. */
bool redact_userinfo_has_comma(struct slice list);
/* Returns true if an environment variable of this name may hold a password. It is a guess, for variables
 * that we do not know: a misspelled one of ours, or one that a container's start script reads. */
bool redact_name_is_secret(const char *name);

#endif
