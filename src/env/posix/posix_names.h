/* Checks in the DNS whether an IP address belongs to one of the names in a certificate.
 *
 * Compatibility: as in upstream etcd (isHostInDNS), a name matches if it resolves to the address or
 * if the address resolves to it; "*.example.com" can match only in the second way. Here the look-ups
 * run concurrently, so that one without a response does not hide the match of another.
 *
 * Threads: loop thread only; the look-ups are blocking calls (posix_blocking.h). */
#ifndef ENV_POSIX_NAMES_H
#define ENV_POSIX_NAMES_H

#include "env/env.h"

struct name_check;
/* Runs once, never inside posix_name_check_start(); the handle is already invalid. `why` is the error
 * of the last look-up that failed, or "". */
typedef void name_check_fn(bool is_match, const char *why, void *ctx);

/* Each of the `names` is followed by a zero byte. All arguments are copied. */
struct name_check *posix_name_check_start(struct env *env, const char *address, struct slice names,
                                          name_check_fn *fn, void *ctx);
/* fn will not be called. NULLs; safe on NULL. */
void posix_name_check_cancel(struct name_check **check);

#endif
