/* The identity of a Raft log beyond terms and indexes.
 *
 * Raft takes two entries with the same term and index for the same entry. That fails when voters are reverted to
 * disk images or restored under the same cluster ID, because they use those terms and indexes a second time. A term
 * history records two kinds of facts that never change in a cluster whose disks keep their data:
 *
 *   - the random ID that the leader of a term has chosen;
 *   - a range of committed entries of that term.
 *
 * Two histories that contradict each other therefore prove a fork. Either fact may be unknown, as for a term that
 * upstream etcd led, and an unknown fact contradicts nothing.
 *
 * Encoding: for each term, in ascending order, its four fields as little-endian 64-bit words.
 *
 * Threads: any; the functions hold no state. */
#ifndef PEER_TERM_HISTORY_H
#define PEER_TERM_HISTORY_H

#include "raft/types.h"

/* Older terms are forgotten, and a fork before them is no longer visible. */
#define TERM_HISTORY_MAX 128
#define TERM_RECORD_BYTES 32

struct term_record {
    raft_term term;
    uint64_t id; /* 0: unknown. */
    /* The entries from `first` to `last` are committed and have this term; 0: none is known. */
    raft_index first;
    raft_index last;
};

/* Zero-initialize it. Its records never contradict each other. */
struct term_history {
    struct term_record records[TERM_HISTORY_MAX]; /* They are in ascending order of term. */
    size_t count;
};

/* Returns a record of `history` that contradicts `record`, or NULL. */
const struct term_record *term_history_conflict(const struct term_history *history,
                                                const struct term_record *record);
/* Returns the oldest record of `own` that contradicts `other`, or NULL. */
const struct term_record *term_history_compare(const struct term_history *own,
                                               const struct term_history *other);
/* Returns true if an entry of `term` is known to be committed. */
bool term_history_has_committed(const struct term_history *history, raft_term term);

/* Adds the facts of `record`, which must not contradict the history. Returns true if they are more than a later
 * `last`, which changes with every entry and can be read from the log again. */
bool term_history_add(struct term_history *history, const struct term_record *record);
/* Forgets the terms after `term` and the entries after `index`. */
void term_history_truncate(struct term_history *history, raft_term term, raft_index index);

void term_history_encode(const struct term_history *history, struct buf *out);
/* ERR_CORRUPT: the length is wrong, or the records are out of order or contradict each other. *out is empty then. */
FALLIBLE term_history_decode(struct slice bytes, struct term_history *out);

#endif
