/* The file member/rolled-back marks a data directory that has lost Raft entries which its member had
 * acknowledged. server/background/guard.c detects that. The member must never run under its ID again, because the
 * evidence disappears with the next leader, and its votes could then elect a leader without those entries.
 *
 * Threads: any; the functions block and hold no state. */
#ifndef DATADIR_ROLLBACK_H
#define DATADIR_ROLLBACK_H

#include "config/config.h"
#include "env/env.h"

/* A directory that was set aside is never deleted. With this many, the next one stays in place. */
#define ROLLBACK_KEPT_MAX 3

/* Writes the mark durably. `evidence` is one line for the operator. */
FALLIBLE rollback_mark(const struct config *config, struct disk *disk, const char *evidence,
                       struct errbuf *why);

/* Describes cause and remedy in `why`, and returns ERR_CORRUPT. */
enum err rollback_explain(const struct config *config, const char *evidence, struct errbuf *why);

/* Writes the mark member/diverged: this member has committed entries that the cluster has lost. Such a directory
 * may be their only copy, so rollback_set_aside() leaves it alone. */
FALLIBLE rollback_mark_diverged(const struct config *config, struct disk *disk,
                                const char *evidence, struct errbuf *why);

/* Describes cause and remedy of that mark in `why`, and returns ERR_CORRUPT. */
enum err rollback_explain_diverged(const struct config *config, const char *evidence,
                                   struct errbuf *why);

/* Fails with the explanation if the directory has either mark. --force-new-cluster removes the mark instead, because
 * an outdated copy may be the last one. */
FALLIBLE rollback_check(const struct config *config, struct disk *disk, struct errbuf *why);

/* If the directory is marked, renames `member` to `member.rolled-back-<Unix time>`, which leaves the host
 * empty. The files of a separate --wal-dir move to a subdirectory of that name. After a crash in between, the
 * next call completes the work. ERR_EXISTS: ROLLBACK_KEPT_MAX is reached. */
FALLIBLE rollback_set_aside(const struct config *config, struct env *env, struct errbuf *why);

#endif
