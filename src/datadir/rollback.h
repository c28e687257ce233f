/* The marks that keep a member from starting with a data directory:
 *
 *   member/rolled-back   It has lost entries that it had acknowledged. The evidence disappears with the next leader,
 *                        and its votes could then elect a leader without those entries.
 *   member/diverged      It has committed entries that the cluster has lost, and may have their only copy.
 *
 * A mark is one line of evidence. A second line binds it to the WAL that was judged, and the mark lapses when the WAL
 * ends with another entry. A mark without that line lapses only when the WAL is newly restored. After a tab,
 * the first line may name the lost entry, for server/member_status/guard.c.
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

/* Writes a mark durably. With `binds` it reads the whole WAL, to which nothing may be appended afterwards. */
FALLIBLE rollback_mark(const struct config *config, struct disk *disk,
                       const struct rollback_mark *mark, bool binds, struct errbuf *why);

/* Describes cause and remedy in `why`, and returns ERR_CORRUPT. */
enum err rollback_explain(const struct config *config, enum side_file mark, const char *evidence,
                          struct errbuf *why);

/* Fails with the explanation if either mark holds. Unless `lost_index_out` is NULL, a mark that names its lost entry only
 * sets that; the caller must then keep the member from voting. */
FALLIBLE rollback_check(const struct config *config, struct disk *disk, raft_index *lost_index_out,
                        struct errbuf *why);
/* Removes the marks, once they have lapsed or --force-new-cluster has overruled them. */
FALLIBLE rollback_clear(const struct config *config, struct disk *disk, struct errbuf *why);

#endif
