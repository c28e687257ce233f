/* Reads of rows of bucket `key` on the reader threads, so that the loop neither waits for the disk nor
 * copies long lists.
 *
 * The loop collects what it needs in a list, starts the list, and is called back. A row is either
 * copied to a given place, or only brought into the page cache (prefetched), from where the loop reads
 * it later. Prefetching is advice: the loop waits if the row has been evicted again by then.
 *
 * Ownership: the destination of a copy belongs to the readers until done() is called.
 * Threads:   the loop thread.
 * Failure:   corruption that a reader finds is fatal, as it is on the loop. */
#ifndef STORAGE_BACKEND_READ_H
#define STORAGE_BACKEND_READ_H

#include "storage/backend/backend.h"

/* Bytes [skip, skip + len) of a row. */
struct row_read {
    struct revision rev;
    uint32_t row_len; /* as the key index has it */
    uint32_t skip;
    uint32_t len;
    uint8_t *to; /* NULL: prefetch the row */
};

/* A zeroed struct is an empty list. No row may be deleted between filling and starting it. */
struct read_list {
    struct backend *backend;
    struct row_read *rows;
    size_t count;
    size_t cap;
    struct revision scan_from; /* main 0: no scan */
    bool is_cold;              /* the rows are known not to be in memory: read them in parallel */
    bool is_urgent;            /* the read does not queue after those of clients */
};

/* Copies a committed row on the loop. Returns false if that could wait
 * for the disk, or if the row is not committed: call read_list_copy() then. */
bool backend_try_copy_row(struct backend *backend, const struct row_read *row);

/* Adds a copy of a row that exists. One that is not committed yet is copied immediately instead. */
void read_list_copy(struct read_list *list, struct backend *backend, const struct row_read *row);
/* Adds a row to prefetch, unless it is in memory or does not exist. */
void read_list_prefetch(struct read_list *list, struct backend *backend, struct revision rev,
                        uint32_t row_len);
/* Adds the prefetching of the next rows in the order of revisions: about 512 KiB of them. */
void read_list_scan(struct read_list *list, struct backend *backend, struct revision from);
bool read_list_is_empty(const struct read_list *list);
/* For a list that is not started. */
void read_list_fini(struct read_list *list);

/* Starts reading the list, which must not be empty, and leaves it empty. done() is called once, never from inside this
 * call, and at the latest when the backend is closed. The result is valid until then. */
struct backend_read;
struct backend_read *backend_read_start(struct read_list *list, backend_done_fn *done, void *ctx);
/* Skips the rows that have not been read yet. done() is still called. Safe on NULL. */
void backend_read_abandon(struct backend_read *read);
/* Abandons a read that only prefetches, and suppresses its done(). NULLs; safe on NULL. */
void backend_read_cancel(struct backend_read **read);

#endif
