/* Redacts a member's command line, so that it can be shared.
 *
 * Upstream etcd serves its command line unredacted, and any version may have a secret flag that is unknown here. So a
 * value is kept only if its flag is known to be harmless.
 *
 * Threads: pure functions. */
#ifndef CTL_DIAGNOSE_COMMAND_LINE_H
#define CTL_DIAGNOSE_COMMAND_LINE_H

#include "codec/json/json.h"

/* Appends one line per argument. `arguments` is an array of strings; anything else, or NULL, appends nothing. */
void command_line_redact(const struct json *arguments, struct buf *out);

#endif
