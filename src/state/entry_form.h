/* The forms of a normal log entry, and the releases of upstream etcd that can apply each. A release exits on any other
 * entry, and again at every start until a snapshot covers it.
 *
 * "Metadata" is a member's attributes or the cluster version. Upstream writes it as a v2 request up to 3.5, and as a v3
 * request since 3.6, and neither suits every release. One InternalRaftRequest can hold both, however: 3.4 to 3.6 then
 * apply only its v2 field, and 3.7 skips that field, which it has reserved. etcd.c applies only the v3 field.
 *
 * Threads: any. */
#ifndef STATE_ENTRY_FORM_H
#define STATE_ENTRY_FORM_H

#include "base/version.h"

enum entry_form {
    ENTRY_PORTABLE,    /* every release: a request of the v3 API, or metadata in both forms */
    ENTRY_V3_METADATA, /* 3.5 and later; includes downgrades */
    ENTRY_V2_METADATA, /* up to 3.6; 3.7.4 and later patch releases of 3.7 ignore it */
    ENTRY_V2_DATA,     /* up to 3.5: a request of the v2 API */
};

/* Reads only the outermost fields. A malformed entry is classified by the fields before the fault. */
enum entry_form entry_form_of(struct slice entry);
/* Returns false if that release of upstream etcd exits on such an entry. */
bool entry_form_suits(enum entry_form form, struct version version, uint32_t patch);
/* Returns true for a v2 request that is not wrapped in an InternalRaftRequest. */
bool entry_is_bare_v2(struct slice entry);
/* Returns the outermost length-delimited field with this number. Its `data` is NULL if there is none. */
struct slice entry_field(struct slice entry, uint32_t number);

#endif
