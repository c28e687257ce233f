/* The command `etcdctl endpoint health`. */
#ifndef PROGRAMS_ETCDCTL_ENDPOINT_HEALTH_H
#define PROGRAMS_ETCDCTL_ENDPOINT_HEALTH_H

#include "programs/common/ctl.h"

int ctl__endpoint_health(const struct command_call *call);

/* An endpoint that has responded; a cluster_id of 0 is unknown. */
struct endpoint_seen {
    const char *endpoint;
    uint64_t cluster_id;
};

/* Warns if the cluster IDs differ. Members that were bootstrapped separately look healthy, but share no data. */
void ctl__warn_of_clusters(struct ctl *ctl, const struct endpoint_seen *list, size_t count);

#endif
