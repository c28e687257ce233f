/* Small things that carry a word from one thread to another.
 *
 *   a gate   opens once, for the one thread that waits for it
 *   a bell   a descriptor that is readable from when it is rung until it is silenced: for loops that
 *            are not ours */
#ifndef ENV_POSIX_GATE_H
#define ENV_POSIX_GATE_H

#include "base/bytes.h"

#include <stdatomic.h>

/* Zeroed: closed. Lives in the storage of who waits, which may go as soon as the wait returns. */
struct posix_gate {
    _Atomic uint32_t state;
};
void posix_gate_open(struct posix_gate *gate);
void posix_gate_wait(struct posix_gate *gate);
bool posix_gate_is_open(const struct posix_gate *gate);

/* The descriptor, for posix_bell_close(). ERR_IO: there are too many. */
FALLIBLE posix_bell_open(int *out, struct errbuf *why);
void posix_bell_ring(int bell);
void posix_bell_silence(int bell);
void posix_bell_close(int bell);

/* Writes all of it, however long that takes. ERR_IO, ERR_NOSPACE with the system's reason. */
FALLIBLE posix_write_all(int fd, struct slice bytes, struct errbuf *why);

#endif
