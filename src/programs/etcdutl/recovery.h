/* Code that `etcdutl recover` and `etcdutl force-new-cluster` share. Both replace the member in this host's data
 * directory.
 *
 * Functions that return an int give CTL_OK, or the exit status of an error that they have printed.
 *
 * Threads: loop thread only. */
#ifndef ETCDUTL_RECOVERY_H
#define ETCDUTL_RECOVERY_H

#include "offline/data_swap.h"
#include "offline/member_replay.h"
#include "programs/etcdutl/utl_priv.h"
#include "programs/recovery/host.h"
#include "programs/recovery/peers.h"

/* One run of either command. It must not move. */
struct recovery {
    struct ctl *ctl;
    const struct pflag_set *flags;
    struct recovery_host host;
    struct data_swap swap;
    struct member_replay local; /* zero until recovery_replay() */
};

/* Reads the settings from NULL-terminated arguments of `etcd`. Call recovery_close() even after an error. */
int recovery_open(struct recovery *recovery, const struct command_call *call,
                  const char *const *arguments);
/* Prepares recovery->swap, which replaces the member's files, and undoes an interrupted swap. */
int recovery_open_data(struct recovery *recovery);
void recovery_close(struct recovery *recovery);

/* Applies this host's WAL to a copy of its database, and fills recovery->local. The member must be locked. */
FALLIBLE recovery_replay(struct recovery *recovery, struct errbuf *why);
/* Prints each reason to distrust recovery->local as a warning that needs --accept-partial (outcome_omit()). */
void recovery_report_local_warnings(struct recovery *recovery);

struct recovery_restore {
    const char *backup; /* a backup directory or a snapshot; NULL: recovery->local */
    const char *name;
    const char *const *peer_urls;
    size_t peer_url_count;
    int64_t highest_revision; /* the highest that clients may have seen */
};

/* Writes a single-member cluster with new IDs and a new revision, for recovery_commit(). */
int recovery_restore(struct recovery *recovery, const struct recovery_restore *restore);
/* Puts the new member in place. The old one goes to a directory whose name is `prefix` and the time. */
int recovery_commit(struct recovery *recovery, const char *prefix);
/* Prints where the old member is. */
void recovery_report_old_data(struct recovery *recovery);

/* Returns true if a list flag has this item. */
bool recovery_flag_has(const struct recovery *recovery, const char *flag, const char *item);
/* Returns the member's name, or its ID if the name is missing, or unsuitable for a terminal or a command line. */
const char *recovery_label(struct recovery *recovery, const char *name, member_id id);

/* The two forms of `etcdutl recover`. `running_error` is NULL, or the error that shows that this host's member runs. */
int recover_cluster(struct recovery *recovery, const char *running_error);
int recover_join(struct recovery *recovery, const char *running_error);

#endif
