/* A gate is a futex with three states: closed, closed with a sleeping waiter, and open. The waiter may free the gate
 * before FUTEX_WAKE runs. That causes at most a spurious wake-up, which every futex user must tolerate. */
#include "env/posix/posix_gate.h"

#include <errno.h>
#include <linux/futex.h>
#include <poll.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { GATE_CLOSED, GATE_ASLEEP, GATE_OPEN };

void posix_gate_open(struct posix_gate *gate)
{
    if (atomic_exchange(&gate->state, GATE_OPEN) == GATE_ASLEEP) {
        syscall(SYS_futex, &gate->state, FUTEX_WAKE_PRIVATE, 1, NULL, NULL, 0);
    }
}

void posix_gate_wait(struct posix_gate *gate)
{
    uint32_t state = GATE_CLOSED;
    if (!atomic_compare_exchange_strong(&gate->state, &state, GATE_ASLEEP)) {
        return; /* already open */
    }
    while (atomic_load(&gate->state) != GATE_OPEN) {
        syscall(SYS_futex, &gate->state, FUTEX_WAIT_PRIVATE, GATE_ASLEEP, NULL, NULL, 0);
    }
}

bool posix_gate_is_open(const struct posix_gate *gate)
{
    return atomic_load(&gate->state) == GATE_OPEN;
}

enum err posix_bell_open(int *out, struct errbuf *why)
{
    int bell = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (bell < 0) {
        return errf(why, ERR_IO,
                    "cannot create the eventfd for dispatching etcd client callbacks: %s",
                    strerror(errno));
    }
    *out = bell;
    return ERR_OK;
}

void posix_bell_ring(int bell)
{
    uint64_t one = 1;
    ssize_t written = write(bell, &one, sizeof(one));
    ASSERT(written == sizeof(one));
}

void posix_bell_silence(int bell)
{
    uint64_t count = 0;
    ssize_t got = read(bell, &count, sizeof(count));
    (void)got; /* EAGAIN if the bell has not rung */
}

void posix_bell_close(int bell)
{
    close(bell);
}

enum err posix_write_all(int fd, struct slice bytes, struct errbuf *why)
{
    while (bytes.len > 0) {
        ssize_t written = write(fd, bytes.data, bytes.len);
        if (written >= 0) {
            bytes = slice_of(bytes.data + written, bytes.len - (size_t)written);
        } else if (errno == EAGAIN) {
            struct pollfd ready = {.fd = fd, .events = POLLOUT};
            (void)poll(&ready, 1, -1);
        } else if (errno != EINTR) {
            return errf(why, errno == ENOSPC ? ERR_NOSPACE : ERR_IO, "write: %s", strerror(errno));
        }
    }
    return ERR_OK;
}
