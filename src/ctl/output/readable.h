/* Stored bytes as people read them: keys and values may hold anything, and none of it reaches a
 * terminal as a control character.
 *
 * Threads: pure functions. */
#ifndef CTL_OUTPUT_READABLE_H
#define CTL_OUTPUT_READABLE_H

#include "base/bytes.h"

/* UTF-8 without control characters other than tabs and line ends. */
bool readable_is_text(struct slice bytes);

/* On one line of at most about `columns`: as it stands, or as a Go string in quotes if it has more
 * lines or is no text. What is cut off is shown as "…". Appends. */
void readable_line(struct slice bytes, size_t columns, struct buf *out);

/* A member of a JSON object: "name":"text", or "name_base64":"…" for what is no text. Appends. */
void readable_member(const char *name, struct slice bytes, struct buf *out);

#endif
