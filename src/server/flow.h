/* The source of a write, by which proposals are scheduled. */
#ifndef SERVER_FLOW_H
#define SERVER_FLOW_H

#include <stdint.h>

/* Both fields are hashes. Both are zero for a request of the member itself. */
struct flow {
    uint64_t client;
    uint64_t connection;
};

#endif
