/* The file `join` in the WAL directory: this member's ID and the other members, until its WAL contains them.
 *
 * A host that waits to bootstrap a cluster keeps its ID and its plan here (bootstrap/bootstrap.h). A member
 * that restarts before its first entries are committed reads here whom to connect to. The file is in the WAL
 * directory so that a host cannot lose its votes and keep its ID.
 *
 * Threads: any; the functions block and hold no state. */
#ifndef BOOTSTRAP_JOIN_RECORD_H
#define BOOTSTRAP_JOIN_RECORD_H

#include "bootstrap/joining.h"

/* The caller owns out->members. `*out` is zero if there is no file.
 *
 * ERR_CORRUPT   the file cannot be parsed
 * others        from the disk */
FALLIBLE join_record_load(const struct config *config, struct disk *disk, struct joined *out,
                          struct errbuf *why);

/* Replaces the file atomically and durably, and creates the directories that lead to it. */
FALLIBLE join_record_save(const struct config *config, struct disk *disk,
                          const struct joined *record, struct errbuf *why);

/* Succeeds if there is no file. */
FALLIBLE join_record_remove(const struct config *config, struct disk *disk, struct errbuf *why);

#endif
