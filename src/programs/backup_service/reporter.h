/* Reports the status of the backup: status.json and metrics. */
#ifndef BACKUP_SERVICE_REPORTER_H
#define BACKUP_SERVICE_REPORTER_H

#include "programs/backup_service/context.h"

struct reporter *reporter_new(struct backup *backup);
void reporter_free(struct reporter **reporter); /* safe on NULL */
/* Serves metrics for Prometheus at http://ADDRESS/metrics. */
FALLIBLE reporter_listen(struct reporter *reporter, const char *address, struct errbuf *why);
/* Writes status.json now instead of some seconds later. */
void reporter_write(struct reporter *reporter);
bool reporter_is_idle(const struct reporter *reporter);

#endif
