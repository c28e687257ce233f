/* The "load" of each member in /ui/members: what its clients did in the last seconds, the heaviest first.
 *
 *   {"seconds": 3.004, "loopSeconds": 0.12, "clients": [{...}], "others": {...}}
 *   {"error": "why it is unavailable, for display"}
 *   null, until there are two samples
 *
 * The rows are etcdcpb.ClientUsage messages, with counters as differences (programs/survey/usage.h).
 *
 * Threads: loop thread only. */
#ifndef UI_LOADS_H
#define UI_LOADS_H

#include "programs/survey/health.h"

struct loads;

struct loads *loads_new(void);
void loads_free(struct loads **loads); /* safe on NULL */

/* Keeps the members' counters for later differences, and forgets members that are not listed. */
void loads_record(struct loads *loads, const struct health *health, mono_ns now);
void loads_append_json(const struct loads *loads, const struct health_member *member,
                       struct buf *out);

#endif
