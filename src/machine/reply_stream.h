/* A response that is encoded incrementally. It is a sequence of pieces: ready bytes, and Ranges whose rows are read as
 * they are written.
 *
 * The response of a Range is one piece. That of a DeleteRange or Txn consists of bytes (headers, tags, lengths, small
 * responses) around its large Ranges, so only those bytes take memory.
 *
 * It is not a queue: all pieces are added first, and then written once, in order.
 *
 * Ownership: `items` and the bytes are borrowed until reply_stream_close(), which closes the added Ranges.
 * Threads:   loop thread only. */
#ifndef MACHINE_REPLY_STREAM_H
#define MACHINE_REPLY_STREAM_H

#include "machine/range.h"

struct reply_part {
    struct range *range; /* already measured; NULL if the piece is `bytes` */
    struct slice bytes;
};

struct reply_stream {
    struct reply_part *items;
    size_t count;
    size_t cap;
    size_t next; /* items[0 .. next) are written */
    size_t at;   /* bytes of items[next] that are written */
    uint64_t len;
};

void reply_stream_init(struct reply_stream *stream, struct reply_part *items, size_t cap);
void reply_stream_add_bytes(struct reply_stream *stream, struct slice bytes);
void reply_stream_add_range(struct reply_stream *stream, struct range *range);
void reply_stream_close(struct reply_stream *stream);

/* Length of the whole reply in bytes. */
uint64_t reply_stream_len(const struct reply_stream *stream);
/* Writes the next bytes of the reply, like range_fill_deferring(). */
size_t reply_stream_fill_deferring(struct reply_stream *stream, uint8_t *at, size_t room,
                                   uint64_t *budget, struct range_deferred *deferred);
/* Writes the whole reply into the arena and closes the stream. Nothing may have been written before. */
struct slice reply_stream_take_deferring(struct reply_stream *stream, struct arena *arena,
                                         struct range_deferred *deferred);
/* How many rows are read for the reply. */
uint64_t reply_stream_rows(const struct reply_stream *stream);
/* The oldest revision that the reply is read at; 0: it reads no rows. */
int64_t reply_stream_revision(const struct reply_stream *stream);
/* Calls range_detach() on each Range, for a reply that is sent at a client's pace. Call it before the first byte. */
void reply_stream_detach(struct reply_stream *stream);
/* Pauses the Ranges. Call it before anything is written to the store and before returning to the event loop. */
void reply_stream_pause(struct reply_stream *stream);
/* Returns true if a compaction waits for rows that the reply still needs. */
bool reply_stream_delays_compaction(const struct reply_stream *stream);

#endif
