/* A stable external merge sort of entries by key: add all of them, finish, then read them in order.
 *
 * Memory:    three times the options' memory_max, plus one entry for each of SORTER_FAN_IN runs.
 * Ownership: added entries are copied. The options are borrowed until sorter_free().
 * Threads:   one at a time. Calls block on the disk.
 * Failure:   the errors of programs/spool/spool.h. After one, only sorter_free() is allowed. */
#ifndef SPOOL_SORTER_H
#define SPOOL_SORTER_H

#include "programs/spool/spool.h"

/* The number of runs merged concurrently. More runs take further passes over the data. */
#define SORTER_FAN_IN 16

struct sorter;

struct sorter *sorter_new(const struct spool_options *options);
void sorter_free(struct sorter **sorter);

FALLIBLE sorter_add(struct sorter *sorter, const struct spool_entry *entry, struct errbuf *why);
FALLIBLE sorter_finish(struct sorter *sorter, struct errbuf *why);
/* Returns ERR_EOF after the last entry. *out is valid until the next call. */
FALLIBLE sorter_next(struct sorter *sorter, struct spool_entry *out, struct errbuf *why);

#endif
