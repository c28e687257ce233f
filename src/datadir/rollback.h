/* The marks that keep a member from starting with a data directory:
 *
 *   member/rolled-back   It has lost entries that it had acknowledged. The evidence disappears with the next leader,
 *                        and its votes could then elect a leader without those entries.
 *   member/diverged      It has committed entries that the cluster has lost, and may have their only copy.
 *
 * A mark is one line of evidence. A second line binds it to the WAL that was judged, and the mark lapses when the WAL
 * ends with another entry. A mark without that line lapses only when the WAL is newly restored.
 *
 * Threads: any; the functions block and hold no state. */
#ifndef DATADIR_ROLLBACK_H
#define DATADIR_ROLLBACK_H

#include "config/config.h"
#include "env/env.h"
#include "storage/side_file.h"

/* A directory that was set aside is never deleted. With this many, the next one stays in place. */
#define ROLLBACK_KEPT_MAX 3

/* Writes a mark durably. With `binds` it reads the whole WAL, to which nothing may be appended afterwards. */
FALLIBLE rollback_mark(const struct config *config, struct disk *disk, enum side_file mark,
                       const char *evidence, bool binds, struct errbuf *why);

/* Describes cause and remedy in `why`, and returns ERR_CORRUPT. */
enum err rollback_explain(const struct config *config, enum side_file mark, const char *evidence,
                          struct errbuf *why);

/* Fails with the explanation if either mark holds. */
FALLIBLE rollback_check(const struct config *config, struct disk *disk, struct errbuf *why);
/* Removes the marks, once they have lapsed or --force-new-cluster has overruled them. */
FALLIBLE rollback_clear(const struct config *config, struct disk *disk, struct errbuf *why);

/* If member/rolled-back holds, renames `member` to `member.rolled-back-<Unix time>`, which leaves the host
 * empty. The files of a separate --wal-dir move to a subdirectory of that name. After a crash in between, the
 * next call completes the work. ERR_EXISTS: ROLLBACK_KEPT_MAX is reached. */
FALLIBLE rollback_set_aside(const struct config *config, struct env *env, struct errbuf *why);

#endif
