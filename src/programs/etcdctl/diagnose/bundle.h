/* The support archive of `etcdctl diagnose --bundle`: a .tar.gz with the findings, and each member's status,
 * metrics, peer links, recent warnings, settings, stacks and profiles.
 *
 * No request of it returns a key's value or reads a file. Secrets can therefore only come from a command line,
 * of which only known harmless values are kept (command_line.h), and from URLs, whose userinfo is removed.
 * A member redacts its own warnings (base/text/log_recent.h) and settings (config/settings.h).
 *
 * Ownership: a bundle must be freed before the surveyor.
 * Threads:   loop thread only. */
#ifndef CTL_DIAGNOSE_BUNDLE_H
#define CTL_DIAGNOSE_BUNDLE_H

#include "programs/common/ctl.h"
#include "programs/diagnosis/monitor.h"

struct bundle;

/* Checks that the file is new and can be created. Returns CTL_OK, or the code of a printed error. */
int bundle_new(struct ctl *ctl, const char *path, struct bundle **out);
void bundle_free(struct bundle **bundle); /* safe on NULL */

/* Starts the requests, which run while the caller samples. The CPU profile covers that duration. */
void bundle_begin(struct bundle *bundle, const struct surveyor *surveyor,
                  const struct sample *sample, uint64_t duration_ns);
/* Waits for the responses, and writes the file. What a member does not return is listed in missing.txt.
 * Returns CTL_OK, or the code of a printed error. */
int bundle_finish(struct bundle *bundle, const struct sampling_result *result);

#endif
