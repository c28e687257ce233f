/* The bounded list of the deletions from which a user chooses where an undelete begins.
 *
 * The newest deletions have a row each. If there are too many, earlier ones share rows. A deletion of many keys, or
 * the first after a long pause, is the last to lose its row, so that the beginning of a batched deletion stays visible.
 *
 * Threads: pure functions. */
#ifndef UNDO_DELETIONS_H
#define UNDO_DELETIONS_H

#include <stddef.h>
#include <stdint.h>

constexpr size_t DELETIONS_MAX = 20;

enum deletion_source : uint8_t {
    DELETION_IN_BACKUP,
    DELETION_UNRECORDED, /* The backup has the key, and no history has its deletion. */
    DELETION_IN_CLUSTER,
};

struct deletion {
    enum deletion_source source;
    int64_t
        revision; /* of the row's first deletion; if that is unrecorded, the earliest possible one */
    int64_t last_revision; /* of its last one */
    uint64_t keys;
    uint64_t leased;     /* those of the keys that had a lease */
    uint64_t first_keys; /* those of the first deletion */
};

struct deletions {
    struct deletion rows[DELETIONS_MAX];
    size_t count;
};

/* Counts a deleted key. Keys must come in the order of their revisions, and then of their sources. */
void deletions_add(struct deletions *list, int64_t revision, enum deletion_source source,
                   bool is_leased);

#endif
