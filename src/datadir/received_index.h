/* The file member/received-index: the highest consistent index of a database that another member has
 * sent together with a snapshot of a lower index (server_deliver.c).
 *
 * A member's own database never contains an entry that its WAL lacks, so such a pair means that the
 * WAL has lost entries, and the member refuses to start. A received database is the exception until
 * the entries after the snapshot have arrived, and this file lets the next start recognize it. Those
 * entries are committed and this member has not acknowledged them, so it cannot win an election
 * without them, and it skips them when they arrive.
 *
 * Threads: any; the functions block and hold no state. */
#ifndef DATADIR_RECEIVED_INDEX_H
#define DATADIR_RECEIVED_INDEX_H

#include "env/env.h"
#include "raft/types.h"

/* `dir` is the member directory. The index is 0 if the file does not exist.
 *
 * ERR_CORRUPT   the file has the wrong length or checksum
 * others        from the disk */
FALLIBLE received_index_load(struct disk *disk, const char *dir, raft_index *out,
                             struct errbuf *why);

/* Stores `index` atomically and durably, unless the file has a higher one: the database that it
 * describes stays in use until the next one is installed. A corrupt file is replaced. */
FALLIBLE received_index_raise(struct disk *disk, const char *dir, raft_index index,
                              struct errbuf *why);

#endif
