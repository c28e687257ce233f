/* Polls the cluster's revision. A poll is reported only when all endpoints have agreed on the cluster ID, and have
 * shown whether they are gRPC proxies. */
#ifndef BACKUP_SERVICE_FOLLOWER_H
#define BACKUP_SERVICE_FOLLOWER_H

#include "programs/backup_service/context.h"

struct follower *follower_new(struct backup *backup);
void follower_free(struct follower **follower); /* safe on NULL */
/* Polls without waiting for the interval, unless a poll is in flight. The first call starts the polling. */
void follower_poll_now(struct follower *follower);
/* Takes the cluster ID of any response. Reports EVENT_CLUSTER_CHANGED if it differs from the previous one. */
void follower_note_cluster(struct follower *follower, uint64_t cluster_id);

#endif
