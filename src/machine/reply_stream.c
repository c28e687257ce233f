/* Writes the pieces in order. A Range that is fully written stays open until the stream is closed, because it holds
 * little memory. */
#include "machine/reply_stream.h"

void reply_stream_init(struct reply_stream *stream, struct reply_part *items, size_t cap)
{
    *stream = (struct reply_stream){.items = items, .cap = cap};
}

static struct reply_part *piece_add(struct reply_stream *stream, uint64_t len)
{
    ASSERT(stream->count < stream->cap);
    ASSERT(stream->next == 0);
    stream->len += len;
    return &stream->items[stream->count++];
}

void reply_stream_add_bytes(struct reply_stream *stream, struct slice bytes)
{
    *piece_add(stream, bytes.len) = (struct reply_part){.bytes = bytes};
}

void reply_stream_add_range(struct reply_stream *stream, struct range *range)
{
    *piece_add(stream, range_len(range)) = (struct reply_part){.range = range};
}

void reply_stream_close(struct reply_stream *stream)
{
    for (size_t i = 0; i < stream->count; i++) {
        if (stream->items[i].range != NULL) {
            range_close(stream->items[i].range);
        }
    }
    *stream = (struct reply_stream){0};
}

uint64_t reply_stream_len(const struct reply_stream *stream)
{
    return stream->len;
}

/* Copies bytes of a piece: as many as fit and the budget allows. */
static size_t bytes_fill(struct reply_stream *stream, struct slice bytes, uint8_t *at, size_t room,
                         uint64_t *budget)
{
    size_t len = bytes.len - stream->at;
    if (len > room) {
        len = room;
    }
    if (len / RANGE_UNIT_BYTES > *budget) {
        len = (size_t)(*budget * RANGE_UNIT_BYTES);
    }
    if (len > 0) {
        memcpy(at, bytes.data + stream->at, len);
    }
    *budget -= len / RANGE_UNIT_BYTES;
    stream->at += len;
    return len;
}

size_t reply_stream_fill_deferring(struct reply_stream *stream, uint8_t *at, size_t room,
                                   uint64_t *budget, struct range_deferred *deferred)
{
    size_t done = 0;
    while (*budget > 0 && done < room && stream->next < stream->count) {
        const struct reply_part *piece = &stream->items[stream->next];
        bool is_written = false;
        if (piece->range != NULL) {
            done += range_fill_deferring(piece->range, at + done, room - done, budget, deferred);
            is_written = range_is_written(piece->range);
        } else {
            done += bytes_fill(stream, piece->bytes, at + done, room - done, budget);
            is_written = stream->at == piece->bytes.len;
        }
        if (is_written) {
            stream->next++;
            stream->at = 0;
        }
    }
    return done;
}

struct slice reply_stream_take_deferring(struct reply_stream *stream, struct arena *arena,
                                         struct range_deferred *deferred)
{
    size_t len = (size_t)stream->len;
    uint8_t *bytes = arena_alloc(arena, len);
    uint64_t budget = UINT64_MAX;
    size_t filled = reply_stream_fill_deferring(stream, bytes, len, &budget, deferred);
    ASSERT(filled == len);
    reply_stream_close(stream);
    return slice_of(bytes, len);
}

void reply_stream_detach(struct reply_stream *stream)
{
    for (size_t i = 0; i < stream->count; i++) {
        if (stream->items[i].range != NULL) {
            range_detach(stream->items[i].range);
        }
    }
}

void reply_stream_pause(struct reply_stream *stream)
{
    if (stream->next < stream->count && stream->items[stream->next].range != NULL) {
        range_pause(stream->items[stream->next].range);
    }
}

bool reply_stream_delays_compaction(const struct reply_stream *stream)
{
    for (size_t i = 0; i < stream->count; i++) {
        const struct range *range = stream->items[i].range;
        if (range != NULL && mvcc_read_is_waited_for(&range->read)) {
            return true;
        }
    }
    return false;
}

uint64_t reply_stream_rows(const struct reply_stream *stream)
{
    uint64_t rows = 0;
    for (size_t i = 0; i < stream->count; i++) {
        rows += stream->items[i].range == NULL ? 0 : range_rows(stream->items[i].range);
    }
    return rows;
}

int64_t reply_stream_revision(const struct reply_stream *stream)
{
    int64_t oldest = 0;
    for (size_t i = 0; i < stream->count; i++) {
        const struct range *range = stream->items[i].range;
        if (range != NULL && (oldest == 0 || range->read.at < oldest)) {
            oldest = range->read.at;
        }
    }
    return oldest;
}
