/* The gRPC methods that the web UI may call through the JSON gateway, and which of them are read-only.
 *
 * Threads: pure functions. */
#ifndef UI_METHODS_H
#define UI_METHODS_H

#include "base/bytes.h"
#include "codec/proto/methods.h"

/* Returns the method at a path of the JSON gateway, or NULL. */
const struct method *ui_method_at(struct slice path);
/* Returns true if a request to a METHOD_ACCESS_BY_MESSAGE method changes nothing. A malformed one counts as a write. */
bool ui_message_reads(const struct method *method, struct slice message);

#endif
