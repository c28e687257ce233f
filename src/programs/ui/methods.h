/* The gRPC methods that the page may call through the JSON gateway, and which of them only read.
 *
 * Threads: pure functions. */
#ifndef UI_METHODS_H
#define UI_METHODS_H

#include "base/bytes.h"
#include "codec/proto/methods.h"

/* The method behind a path of the JSON gateway; NULL: there is none. */
const struct method *ui_method_at(struct slice path);
/* Whether the message, for a method with METHOD_ACCESS_BY_MESSAGE, changes nothing. One that makes no sense
 * counts as a write. */
bool ui_message_reads(const struct method *method, struct slice message);

#endif
