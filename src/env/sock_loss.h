/* Packet loss on a TCP connection, as the kernel counts it.
 *
 * Threads: loop thread only. */
#ifndef ENV_SOCK_LOSS_H
#define ENV_SOCK_LOSS_H

#include "env/env.h"

struct sock_loss {
    uint64_t sent; /* Segments with data. */
    /* Retransmissions, without those that the receiver has reported as duplicates. */
    uint64_t lost;
};

/* Adds the counts since the connection was opened. NULL, a Unix socket and a simulated one add nothing. */
void sock_loss_add(struct sock *sock, struct sock_loss *sum);

#endif
