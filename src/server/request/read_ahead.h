/* The part of a large response that is being read, or has been read and is not sent yet.
 *
 * The loop lays out a batch of the response and leaves its rows to the reader threads. Finished batches
 * are handed out in order, in pieces that refer to them. A response has a window of such bytes. It
 * grows while the receiver waits for the readers. When memory is in demand it shrinks while the readers
 * wait for the receiver, so a slow client holds little.
 *
 * All responses of a member share a pool of READ_AHEAD_BYTES_MAX. When half of it is in use, each gets
 * only the smallest window; when all of it is, the owner has to read on the loop.
 *
 * Ownership: batches in flight, and pieces, may outlive both their read_ahead and the pool.
 * Threads:   loop thread only. */
#ifndef SERVER_REQUEST_READ_AHEAD_H
#define SERVER_REQUEST_READ_AHEAD_H

#include "base/knob.h"
#include "server/request.h"
#include "storage/backend/backend_read.h"

#define READ_AHEAD_BYTES_MAX KNOB(read_ahead_bytes, (uint64_t)16 << 20)

struct read_ahead_pool *read_ahead_pool_new(void);
void read_ahead_pool_free(struct read_ahead_pool **pool); /* safe on NULL */
uint64_t read_ahead_pool_bytes(const struct read_ahead_pool *pool);
/* Frees the spare buffers if none was needed since the last call. */
void read_ahead_pool_tick(struct read_ahead_pool *pool);

/* Embed it in the response; all fields are private. */
struct read_ahead {
    struct read_ahead_pool *pool;
    struct list batches; /* oldest first */
    size_t taken;        /* bytes already taken from the first batch */
    size_t bytes;        /* the total capacity of the batches */
    size_t window;
    void (*wake)(void *arg); /* NULL: nobody waits */
    void *wake_arg;
};

void read_ahead_init(struct read_ahead *ahead, struct read_ahead_pool *pool);
/* Drops the batches and wakes nobody. It may be called again. */
void read_ahead_fini(struct read_ahead *ahead);

/* Allocates the next batch, of at most `left` bytes, and returns its buffer. Returns NULL if the window or the pool
 * is full. */
uint8_t *read_ahead_begin(struct read_ahead *ahead, uint64_t left, size_t *room_out);
/* Completes the batch, whose first `len` bytes are written except for the rows in `list`. Takes ownership of the
 * list, and starts to read its rows. */
void read_ahead_end(struct read_ahead *ahead, size_t len, struct read_list *list);

bool read_ahead_is_empty(const struct read_ahead *ahead);
/* Takes up to `want` bytes. Returns false if there is no batch, or the first is still being read. */
bool read_ahead_take(struct read_ahead *ahead, size_t want, struct reply_piece *out);
/* Implements reply_source.wait. */
bool read_ahead_wait(struct read_ahead *ahead, void (*wake)(void *arg), void *arg);
/* Calls the callback of read_ahead_wait(), if there is one. */
void read_ahead_wake(struct read_ahead *ahead);

#endif
