/* Reads and changes the access (access.h) of a cluster, through ctl->client and with upstream's API.
 *
 *   access_load.c     cluster, snapshot or backup to value
 *   access_apply.c    one step of a plan
 *   access_export.c   `export --access`
 *   access_import.c   `import --access`
 *
 * Functions that return an int return CTL_OK, or an exit code after printing the error.
 *
 * Threads: loop thread only. */
#ifndef CTL_ACCESS_ACCESS_CLUSTER_H
#define CTL_ACCESS_ACCESS_CLUSTER_H

#include "programs/common/ctl.h"
#include "programs/etcdctl/access/access.h"

/* Each of these functions adds items and sorts them. The API cannot read all items atomically. */
int access_load(struct ctl *ctl, struct access *out);
int access_load_rules(struct ctl *ctl, int64_t revision, struct access *out);
int access_load_role(struct ctl *ctl, struct slice name, struct access *out);
FALLIBLE access_load_snapshot(struct disk *disk, const char *path, struct access *out,
                              struct errbuf *why);
/* Fails if the members enforce rules that `access` lacks, as through a proxy with a namespace. */
int access_check_rules(struct ctl *ctl, const struct access *access);
/* Completes the users of `access`. Only a snapshot has their secrets, so it downloads one to a temporary file. */
int access_load_secrets(struct ctl *ctl, struct access *access);
/* Sets the user's `has_no_password` or `may_have_password` from the error of a failed login, or neither if the error
 * shows nothing, as while authentication is disabled. */
int access_probe_password(struct ctl *ctl, struct access_item *user);
int access_read_auth_status(struct ctl *ctl, bool *is_enabled_out);

/* Calls outcome_begin_changes() unless the step has certainly had no effect. */
int access_apply(struct ctl *ctl, const struct access *cluster, const struct access *file,
                 const struct access_step *step);

int access_export_run(const struct command_call *call);
/* The command has connected. */
int access_import_run(const struct command_call *call, const char *name, text_input_read_fn *read,
                      void *ctx);

#endif
