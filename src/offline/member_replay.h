/* Turns the data directory of a stopped member into the source of a restore: it copies the database, and applies the
 * rest of the WAL to the copy.
 *
 * Entries that are not known to be committed are applied too. The commit index on disk lags, so the cluster may
 * have acknowledged them.
 *
 * Threads: the env's loop thread; blocks until done.
 * Failure: an entry that cannot be applied aborts the process, as it would abort the server. */
#ifndef OFFLINE_MEMBER_REPLAY_H
#define OFFLINE_MEMBER_REPLAY_H

#include "config/config.h"
#include "raft/types.h"
#include "state/membership/member.h"

#define MEMBER_REPLAY_WARNINGS_MAX 3
#define MEMBER_REPLAY_COPY "db"

struct member_replay_options {
    struct env *env;
    const struct config *config; /* names the directories; the caller keeps servers out of them */
    const char *work_dir;        /* exists, and receives the file MEMBER_REPLAY_COPY */
    /* Receives the number of bytes copied so far. May be NULL. */
    void (*progress)(void *ctx, uint64_t done, uint64_t total);
    void *ctx;
};

struct member_replay {
    char *database; /* the path of the copy */
    uint64_t cluster_id;
    member_id member_id;
    raft_term last_term;
    raft_index last_index;
    int64_t revision;
    /* The revision and the version of the users and roles, without the entries that may not be committed. */
    int64_t committed_revision;
    uint64_t committed_auth_revision;
    int64_t
        current_ms; /* when the member last had all writes of its cluster, since 1970; 0: unknown */
    struct member_set *members;
    struct v2store *v2;
    bool has_v2_keys;
    /* Signs that the data is wrong. The caller must show them, because a restore discards their evidence. */
    struct errbuf warnings[MEMBER_REPLAY_WARNINGS_MAX];
    size_t warning_count;
};

/* Returns the index of the WAL's last readable entry, or 0. */
raft_index member_replay_last_index(const struct config *config, struct disk *disk);

/* Call member_replay_fini() also after an error. */
FALLIBLE member_replay_run(const struct member_replay_options *options, struct member_replay *out,
                           struct errbuf *why);
/* Leaves the copy in place. Safe on a zeroed structure. */
void member_replay_fini(struct member_replay *replay);

#endif
