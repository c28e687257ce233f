/* The two sources that `etcdutl recover` can restore: this host's data and the backup.
 *
 * Sources are ordered by their last committed revision. That also holds across recoveries, because each raises the
 * revision. Among equal revisions, a later version of the users and roles counts.
 *
 * Threads: loop thread only. */
#ifndef ETCDUTL_RECOVER_SOURCES_H
#define ETCDUTL_RECOVER_SOURCES_H

#include "programs/etcdutl/recovery.h"

struct recover_source {
    const char *label; /* as in --ignore */
    bool exists;
    bool is_ignored;
    const char *error; /* why it cannot be restored, or NULL */
    int64_t revision;  /* the revision after a restore; 0: unknown */
    int64_t committed; /* Writes after this revision may never have been acknowledged. */
    uint64_t auth_revision;
    int64_t current_ms; /* when it last had all writes, since 1970; 0: unknown */
    bool has_v2_keys;   /* The cluster had some. Only this host's data restores them. */
    /* It may belong to another cluster, and so be the wanted one despite a lower revision. */
    bool may_be_other_cluster;
};

struct recover_sources {
    struct recover_source local;
    struct recover_source backup;
    const struct recover_source *chosen; /* NULL: neither can be restored */
    struct member_set
        *members; /* of this host's data, and of the backup if it is chosen; the caller frees it */
};

/* Reads both, and chooses the newer one that is not ignored, or the backup if a restore point was requested. The
 * data of a running member is only estimated. A backup that cannot be read is an error. */
FALLIBLE recover_sources_read(struct recovery *recovery, bool is_running,
                              struct recover_sources *out, struct errbuf *why);

/* Returns true if `source` has, or may have, a write that `other` lacks. */
bool recover_source_is_newer(const struct recover_source *source,
                             const struct recover_source *other);

bool recover_have_common_member(const struct member_set *some, const struct member_set *others);

#endif
