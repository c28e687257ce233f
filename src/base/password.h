/* Password hashes in bcrypt's text format, as etcd stores them ("$2a$10$...").
 *
 * Threads: any. A call takes 45 ms of CPU at cost 10, and twice as long for each further step, so use a thread pool. */
#ifndef BASE_PASSWORD_H
#define BASE_PASSWORD_H

#include "base/bytes.h"
#include "base/err.h"

#define PASSWORD_COST_MIN 4
#define PASSWORD_COST_MAX 31
#define PASSWORD_SALT_LEN 16
/* bcrypt uses only this many bytes. etcd rejects a longer new password, and truncates one at login. */
#define PASSWORD_LEN_MAX 72

/* Appends the hash. Fails with ERR_INVALID if the cost is out of range. */
FALLIBLE password_hash(const char *password, unsigned cost, const uint8_t salt[PASSWORD_SALT_LEN],
                       struct buf *out);
/* Returns true if `password` matches `hashed`, comparing in constant time. Nothing matches a text that is not bcrypt.
 * The empty password never matches: an unset variable, or a program that creates users for certificates, stores its
 * hash, and anybody could then log in. */
bool password_matches(const char *password, struct slice hashed);

#endif
