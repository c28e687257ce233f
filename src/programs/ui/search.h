/* POST /ui/search: one bounded step of a search in key names and values (programs/search/search.h).
 *
 * Request; all members but "pattern" are optional:
 *
 *   {"pattern": "nginx",     text
 *    "base64": false,        true: the pattern is in base64, so that it can have any bytes
 *    "prefix": "L2E=",       base64; the default is all keys
 *    "key": "L2Ev", "range_end": "L2Iv",     base64; they narrow the search to a range within the prefix
 *    "regex": false,         false: a substring; true: a Perl-compatible regular expression
 *    "ignore_case": false,
 *    "keys": true,           searches key names
 *    "values": true,         searches values; Kubernetes objects are decoded first
 *    "show_secrets": false,  masked data of Secrets never matches
 *    "revision": "0",        a number or a decimal string; 0 is the revision that the web UI shows
 *    "cursor": "..."}        from the previous response; the other members must stay the same
 *
 * Response:
 *
 *   {"matches": [{           one per key, in key order; at most UI_SEARCH_MATCHES_MAX
 *       "key": "L2EvYg==",   base64
 *       "mod_revision": "7",
 *       "in_key": false,     the key name matches
 *       "line_number": 3,    the first matching line of the value, from 1; 0 if there is none
 *       "line": "...",       that line, shortened around the match; it may contain control characters
 *       "before": "...", "match": "...", "after": "...",     the three parts of "line"
 *       "binary": false}],   the value is not text, so "line" and its parts are empty
 *    "skipped": ["L2M="],    keys, in base64, whose value was not searched completely, because the
 *                            pattern exceeded its work limit; the web UI must report them
 *    "masked": 2,            Secrets in this step whose masked data was not searched
 *    "encrypted": 0,         values in this step that are encrypted at rest, and so cannot match
 *    "scanned": 2000,        keys searched by this step and all previous ones
 *    "total": 1000000,       keys to search
 *    "revision": "42",       the revision that all steps read
 *    "cursor": "..."}        absent after the last step
 *
 * The caller repeats the request with each cursor, and cancels the search by stopping: the server keeps
 * no state between steps. A step may have no matches.
 *
 * Errors are those of the gateway, with a message for display. Code 3 is an invalid request or pattern,
 * 7 a prefix that the user may not read, and 11 a revision that is compacted. After an error the
 * matches so far are correct, but incomplete.
 *
 * Threads: loop thread only. Decoding and matching run on a thread pool. */
#ifndef UI_SEARCH_H
#define UI_SEARCH_H

#include "programs/ui/ui_priv.h"

#define UI_SEARCH_MATCHES_MAX 200

struct ui_search *ui_search_new(struct ui *ui);
/* Cancels the steps in progress, and runs the loop until they have responded. */
void ui_search_stop(struct ui_search *search);
/* No step may be in progress. It is safe on NULL. */
void ui_search_free(struct ui_search **search);

void ui_search_serve(struct ui_search *search, struct http_request *request);

#endif
