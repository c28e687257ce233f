/* bolt_scrub: reads the whole database again, in small steps, to find rot before somebody needs the
 * page.
 *
 * Each step may read a newer state, so a pass pins no pages. Every page that is in use from the first
 * step to the last is looked at: its checksum, where it has one, that its elements
 * lie inside of it, and that its keys ascend. What it costs is up to whoever makes the steps.
 *
 * It reads what the system gives: a page that is in memory is not fetched from the disk for it.
 *
 * Ownership: a step's read transaction stays the caller's. Use it for nothing else.
 * Threads:   one at a time. */
#ifndef STORAGE_BOLT_SCRUB_H
#define STORAGE_BOLT_SCRUB_H

#include "storage/bolt/bolt.h"

struct bolt_scrub;

struct bolt_scrub *bolt_scrub_new(void);
void bolt_scrub_free(struct bolt_scrub **scrub); /* NULLs; safe on NULL */

/* Looks at about `pages` more pages. *is_done_out: that was all. ERR_CORRUPT, ERR_IO: a sentence
 * that names file and page; it is over then. */
FALLIBLE bolt_scrub_step(struct bolt_scrub *scrub, struct bolt_tx *tx, uint64_t pages,
                         bool *is_done_out, struct errbuf *why);

/* Appends the position of a pass, between two steps. It consists of keys, so it is valid in any later
 * state, also of another file. */
void bolt_scrub_save(const struct bolt_scrub *scrub, struct buf *out);
/* Returns a pass that continues from a saved position, or NULL if the bytes are none. */
struct bolt_scrub *bolt_scrub_load(struct slice saved);

struct bolt_scrub_stats {
    uint64_t pages;    /* looked at, overflow pages included */
    uint64_t unsealed; /* of those, without a checksum: written by others */
};
void bolt_scrub_stats(const struct bolt_scrub *scrub, struct bolt_scrub_stats *out);

#endif
