/* Passwords in files: one that the operator provides, and member/root-password.
 *
 * member/root-password holds a bcrypt hash, and requests that the member make it root's password at its next start.
 * The member does so through the Raft log. A change to its database would reach no other member, and the WAL could
 * undo it.
 *
 * A NUL and the hash that it replaces may follow. The request is void once root has another one.
 *
 * Threads: any; the functions block and hold no state. Results are in the arena. */
#ifndef STORAGE_PASSWORD_FILE_H
#define STORAGE_PASSWORD_FILE_H

#include "base/log.h"
#include "base/mem.h"
#include "env/env.h"

/* The file or pipe holds one line, whose line ending is not part of the password. A password that
 * its owner probably cannot type is returned unchanged, with a warning in `log`. */
FALLIBLE password_file_read(struct disk *disk, const struct log *log, const char *path,
                            struct arena *arena, const char **out, struct errbuf *why);

/* Reads a new password in the same way, and returns its bcrypt hash. */
FALLIBLE password_file_hash(struct env *env, const struct log *log, const char *path, unsigned cost,
                            struct arena *arena, const char **out, struct errbuf *why);

/* Returns the hash of a password that the caller has already. */
FALLIBLE password_file_hash_text(struct env *env, const char *password, unsigned cost,
                                 struct arena *arena, const char **out, struct errbuf *why);

/* Reads member/root-password. ERR_NOT_FOUND: no reset is pending. ERR_CORRUPT: it holds no hash.
 * *replaces_out is NULL if the request names no previous hash, and empty if root had no password. */
FALLIBLE password_file_load_reset(struct disk *disk, const char *member_dir, struct arena *arena,
                                  const char **out, const char **replaces_out, struct errbuf *why);

#endif
