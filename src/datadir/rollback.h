/* Marker files ("marks") that keep a member from starting with its data directory:
 *
 *   member/rolled-back   The member has lost entries that it had acknowledged. The evidence disappears with the next
 *                        leader, and the member's votes could then elect a leader without those entries.
 *   member/diverged      The member has committed entries that the cluster has lost, and may have their only copy.
 *
 * A mark has this text, where the parts in brackets are optional:
 *
 *   EVIDENCE[<tab>entry LOST_INDEX ~LOST_INDEX]
 *   [WAL CRC ~CRC]
 *
 * The second line binds the mark to the WAL by the CRC of its last entry. A bound mark applies until the WAL ends
 * with another entry; an unbound one, until the WAL is newly restored. LOST_INDEX is for
 * server/member_status/guard.c.
 *
 * Threads: any; the functions block and hold no state. */
#ifndef DATADIR_ROLLBACK_H
#define DATADIR_ROLLBACK_H

#include "config/config.h"
#include "env/env.h"
#include "raft/types.h"
#include "storage/side_file.h"

struct rollback_mark {
    enum side_file file;
    const char *evidence;
    raft_index lost_index; /* 0: unknown. */
};

/* Writes a mark durably. With `binds_to_wal` it reads the whole WAL, to which nothing may be appended afterwards. */
FALLIBLE rollback_mark(const struct config *config, struct disk *disk,
                       const struct rollback_mark *mark, bool binds_to_wal, struct errbuf *why);

/* Describes cause and remedy in `why`, and returns ERR_CORRUPT. */
enum err rollback_explain(const struct config *config, enum side_file mark, const char *evidence,
                          struct errbuf *why);

/* Fails with the explanation if either mark applies. Exception: if `lost_index_out` is given and member/rolled-back
 * names its lost entry, sets *lost_index_out and succeeds; the caller must then keep the member from voting. */
FALLIBLE rollback_check(const struct config *config, struct disk *disk, raft_index *lost_index_out,
                        struct errbuf *why);
/* Removes the marks, once they no longer apply or --force-new-cluster has overruled them. */
FALLIBLE rollback_clear(const struct config *config, struct disk *disk, struct errbuf *why);

#endif
