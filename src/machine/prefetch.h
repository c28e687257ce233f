/* Finds the rows that a request will read on the loop and that are not in memory, so that the reader
 * threads can fetch them in parallel before it runs.
 *
 * It is a guess from the current state, and a wrong one costs only time. It is seldom wrong: a row that
 * is written between the guess and the request is in memory anyway. Left out are the rows of responses
 * that the reader threads copy themselves (machine/range.h), and the prev_kvs of large deletions
 * (state/watch/watch_prefetch.c).
 *
 * Threads: loop thread only. */
#ifndef MACHINE_PREFETCH_H
#define MACHINE_PREFETCH_H

#include "machine/machine.h"

struct prefetch {
    struct read_list cold;
    uint64_t keys_left; /* keys that may still be examined; the loop reads further rows itself */
};

/* Adds the rows of a request of this member's client. */
void prefetch_request(struct machine *machine, enum request_kind kind, const void *message,
                      struct prefetch *prefetch);
/* Adds the rows of another member's entry, which gets no response here. */
void prefetch_entry(struct machine *machine, const struct raft_entry *entry,
                    struct prefetch *prefetch);

#endif
