/* For tests: clients that each write 1, 2, 3, ... to a key of their own, through one member, and
 * continue with the next number after a timeout or an error.
 *
 * The numbers in the history of each key must increase, and include every acknowledged one. A number
 * is stored as the length of the value. */
#ifndef SIM_ORDER_FIXTURE_H
#define SIM_ORDER_FIXTURE_H

#include "cluster_fixture.h"

#define WRITERS_PER_MEMBER 3

struct writer {
    char key[16];
    unsigned member;
    uint64_t timeout_ns;
    struct tally tally;
    struct server_request *request; /* valid while tally.pending > 0 */
    mono_ns started;
    size_t number; /* of the last write */
};

struct writers {
    struct cluster *cluster;
    struct writer all[CLUSTER_MEMBERS_MAX * WRITERS_PER_MEMBER];
    size_t count;
};

/* The writers of a member time out after `timeout_ns`, half of it, and so on. `writers` must not move. */
void writers_init(struct writers *writers, struct cluster *cluster, uint64_t timeout_ns);
/* Cancels the writes that have timed out, and starts the next ones. All members must be running. */
void writers_step(struct writers *writers);
/* Waits for the last writes. Returns false, with the reason, if a key's history is wrong. */
bool writers_finish(struct writers *writers, struct errbuf *why);

#endif
