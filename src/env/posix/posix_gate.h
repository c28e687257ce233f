/* Primitives with which one thread signals another.
 *
 *   gate   a one-shot event with a single waiter
 *   bell   an eventfd that is readable from posix_bell_ring() until posix_bell_silence(), for the event loop of
 *          an application that uses the client library */
#ifndef ENV_POSIX_GATE_H
#define ENV_POSIX_GATE_H

#include "base/bytes.h"

#include <stdatomic.h>

/* A zeroed gate is closed. The waiter owns the storage, and may free it as soon as posix_gate_wait() returns. */
struct posix_gate {
    _Atomic uint32_t state;
};
void posix_gate_open(struct posix_gate *gate);
void posix_gate_wait(struct posix_gate *gate);
bool posix_gate_is_open(const struct posix_gate *gate);

/* Stores the bell's descriptor in *out. ERR_IO: it cannot be created, as at the limit of open files. */
FALLIBLE posix_bell_open(int *out, struct errbuf *why);
void posix_bell_ring(int bell);
void posix_bell_silence(int bell);
void posix_bell_close(int bell);

/* Writes all bytes, without a timeout. Fails with ERR_IO or ERR_NOSPACE, and the system's error message. */
FALLIBLE posix_write_all(int fd, struct slice bytes, struct errbuf *why);

#endif
