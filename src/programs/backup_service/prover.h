/* Proves that the cluster continues the recorded history, and finds out why changes were lost. */
#ifndef BACKUP_SERVICE_PROVER_H
#define BACKUP_SERVICE_PROVER_H

#include "programs/backup_service/context.h"

struct prover *prover_new(struct backup *backup);
void prover_free(struct prover **prover); /* safe on NULL; no job of it may be running */

/* Starts a proof. It ends with EVENT_PROVEN, EVENT_DIVERGED, EVENT_CHANGES_LOST or EVENT_OTHER_CLUSTER. */
void prover_begin(struct prover *prover);
/* The two responses to EVENT_PROOF_DUE. `last` is the last recorded change, and `revision` the newest revision in any
 * file or held. */
void prover_postpone(struct prover *prover);
void prover_attempt(struct prover *prover, int64_t last, int64_t revision);
/* The response to EVENT_CLUSTER_HASHED. It takes `held`, the change files that follow the revision `on_disk`. */
void prover_hash_files(struct prover *prover, int64_t on_disk, struct buf *held);

/* Decides why the changes after `revision` are lost. Ends with EVENT_GAP, EVENT_DIVERGED or EVENT_OTHER_CLUSTER. */
void prover_explain(struct prover *prover, int64_t revision);
/* Ends any work without an event. */
void prover_cancel(struct prover *prover);

#endif
