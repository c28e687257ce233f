/* Prints stored bytes safely. Keys and values may hold anything, and the output of these functions
 * never has a character that moves the cursor, starts an escape sequence or reorders text (see
 * decode_is_control()). Our own commands print stored bytes only through them. The commands that
 * upstream etcd also has print the exact bytes.
 *
 * Threads: pure functions. */
#ifndef CTL_OUTPUT_READABLE_H
#define CTL_OUTPUT_READABLE_H

#include "base/bytes.h"
#include "base/mem.h"
#include "base/text/json_writer.h"

/* Returns true for UTF-8 without C0 or C1 controls other than tab, LF and CR. That does not make it
 * safe to print: it may have CR or bidirectional controls. */
bool readable_is_text(struct slice bytes);
/* Returns true for such text if a YAML string can hold it too. */
bool readable_is_yaml_text(struct slice text);

/* Appends one line of at most about `columns`: the bytes themselves, or a quoted Go string if they
 * have a control character or invalid UTF-8. "…" replaces what does not fit. */
void readable_line(struct slice bytes, size_t columns, struct buf *out);
/* Returns the same for a name in a message, such as that of a member or a user. */
const char *readable_name(struct arena *arena, struct slice name);

/* Appends text with its newlines and tabs. Other control characters and invalid UTF-8 are replaced by
 * escapes such as \r, \x1b and \u202e. */
void readable_text(struct slice bytes, struct buf *out);
/* The same, in place. */
void readable_escape(struct buf *text);

/* Adds a field to a JSON object: "name":"text", or "name_base64":"…" unless readable_is_text(). */
void readable_member(struct json_writer *json, const char *name, struct slice bytes);

#endif
