/* The source of a write, by which proposals are scheduled. */
#ifndef SERVER_FLOW_H
#define SERVER_FLOW_H

#include <stdint.h>

/* Both fields are hashes, and are equal on all members for the same client. Zero in both stands for the
 * member itself. */
struct flow {
    uint64_t client;
    uint64_t connection;
};

#endif
