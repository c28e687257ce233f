/* peer_codec.h shows the frame formats. In the sizes below, 1 is the frame type and each 8 is a big-endian number. */
#include "peer/peer_codec.h"

#include "codec/proto/pbwire.h"
#include "storage/raftconv.h"

enum frame_type {
    FRAME_HEARTBEAT = 0,
    FRAME_ENTRIES = 1,
    FRAME_MESSAGE = 2,
};

/* ---- encoding -------------------------------------------------------------------------------- */

#define STACK_ENTRIES_MAX 8

/* Appends `prefix` bytes for the caller to fill in, and then the encoded message. Returns the address of the prefix. */
static uint8_t *put_message(const struct raft_message *message, size_t prefix, size_t *len_out,
                            struct buf *out)
{
    struct raftpb_entry stack_entries[STACK_ENTRIES_MAX];
    bool fits_stack = message->entry_count <= STACK_ENTRIES_MAX;
    struct raftpb_entry *entries =
        fits_stack ? stack_entries : mem_array(message->entry_count, sizeof(*entries));
    struct raftpb_message pb = raftconv_message(message, entries);
    *len_out = raftpb_message_size(&pb);
    uint8_t *cursor = buf_extend(out, prefix + *len_out);
    raftpb_message_put(cursor + prefix, &pb);
    if (!fits_stack) {
        mem_free(entries);
    }
    return cursor;
}

static void put_entries(const struct raft_message *message, struct buf *out)
{
    size_t size = 1 + 8 + 8; /* type, count and commit index */
    for (size_t i = 0; i < message->entry_count; i++) {
        struct raftpb_entry entry = raftconv_entry(&message->entries[i]);
        size += 8 + raftpb_entry_size(&entry);
    }
    uint8_t *cursor = buf_extend(out, size);
    const uint8_t *end = cursor + size;
    *cursor++ = FRAME_ENTRIES;
    put_be64(cursor, message->entry_count);
    cursor += 8;
    for (size_t i = 0; i < message->entry_count; i++) {
        struct raftpb_entry entry = raftconv_entry(&message->entries[i]);
        uint8_t *start = cursor + 8;
        uint8_t *next = raftpb_entry_put(start, &entry);
        put_be64(cursor, (uint64_t)(next - start));
        cursor = next;
    }
    put_be64(cursor, message->commit);
    ASSERT(cursor + 8 == end);
}

static raft_index last_index(const struct raft_message *message)
{
    return message->entry_count == 0 ? message->index
                                     : message->entries[message->entry_count - 1].index;
}

static void encode_msgapp(struct peer_encoder *encoder, const struct raft_message *message,
                          struct buf *out)
{
    size_t len;
    ASSERT(message->type == RAFT_MSG_APP || message->type == RAFT_MSG_PROP);
    /* Use the compact frame if the message continues where the previous one ended, in the same term. */
    if (message->type == RAFT_MSG_APP && encoder->index == message->index &&
        encoder->term == message->log_term && message->log_term == message->term) {
        put_entries(message, out);
        encoder->index += message->entry_count;
        return;
    }
    uint8_t *cursor = put_message(message, 1 + 8, &len, out);
    cursor[0] = FRAME_MESSAGE;
    put_be64(cursor + 1, len);
    encoder->term = message->term;
    encoder->index = last_index(message);
}

void peer_encode(struct peer_encoder *encoder, const struct raft_message *message, struct buf *out)
{
    size_t len;
    if (encoder->kind == PEER_STREAM_MSGAPP) {
        encode_msgapp(encoder, message, out);
        return;
    }
    uint8_t *cursor = put_message(message, 8, &len, out);
    put_be64(cursor, len);
}

void peer_encode_heartbeat(const struct peer_encoder *encoder, struct buf *out)
{
    size_t len;
    if (encoder->kind == PEER_STREAM_MSGAPP) {
        buf_append_byte(out, FRAME_HEARTBEAT);
        return;
    }
    const struct raft_message heartbeat = {.type = RAFT_MSG_HEARTBEAT};
    uint8_t *cursor = put_message(&heartbeat, 8, &len, out);
    put_be64(cursor, len);
}

void peer_encode_bare(const struct raft_message *message, struct buf *out)
{
    size_t len;
    put_message(message, 0, &len, out);
}

/* A larger reassembly buffer is freed once it is empty. */
#define PARTIAL_BUFFER_KEEP_MAX ((size_t)1024 * 1024)

/* ---- frame boundaries ---------------------------------------------------------------------- */

static FALLIBLE too_large(struct errbuf *why, uint64_t len)
{
    return errf(why, ERR_TOO_LARGE,
                "a Raft message of %llu bytes from the peer exceeds the size limit",
                (unsigned long long)len);
}

/* Finds the end of a length-prefixed frame, whose length follows `prefix` bytes. ERR_AGAIN: the frame is
 * incomplete. */
static FALLIBLE find_message_end(struct slice in, size_t prefix, size_t *end_out,
                                 struct errbuf *why)
{
    if (in.len < prefix + 8) {
        return ERR_AGAIN;
    }
    uint64_t len = get_be64(in.data + prefix);
    if (len > PEER_MESSAGE_MAX) {
        return too_large(why, len);
    }
    *end_out = prefix + 8 + (size_t)len;
    return in.len < *end_out ? ERR_AGAIN : ERR_OK;
}

/* Finds the end of a FRAME_ENTRIES frame. The scan resumes after the entries that an earlier call found
 * complete. */
static FALLIBLE find_entries_end(struct peer_decoder *decoder, struct slice in, size_t *end_out,
                                 struct errbuf *why)
{
    if (decoder->scanned == 0) {
        if (in.len < 1 + 8) {
            return ERR_AGAIN;
        }
        decoder->entries_left = get_be64(in.data + 1);
        decoder->scanned = 1 + 8;
        if (decoder->entries_left > PEER_ENTRIES_MAX) {
            return errf(why, ERR_TOO_LARGE,
                        "a Raft message of %llu entries from the peer exceeds the entry limit",
                        (unsigned long long)decoder->entries_left);
        }
    }
    for (; decoder->entries_left > 0; decoder->entries_left--) {
        if (in.len - decoder->scanned < 8) {
            return ERR_AGAIN;
        }
        uint64_t len = get_be64(in.data + decoder->scanned);
        if (len > PEER_MESSAGE_MAX || decoder->scanned + len > PEER_MESSAGE_MAX) {
            return too_large(why, len);
        }
        if (in.len - decoder->scanned - 8 < len) {
            return ERR_AGAIN;
        }
        decoder->scanned += 8 + (size_t)len;
    }
    *end_out = decoder->scanned + 8;
    return in.len < *end_out ? ERR_AGAIN : ERR_OK;
}

static FALLIBLE find_frame_end(struct peer_decoder *decoder, struct slice in, size_t *end_out,
                               struct errbuf *why)
{
    if (in.len == 0) {
        return ERR_AGAIN;
    }
    if (decoder->kind == PEER_STREAM_MESSAGE) {
        return find_message_end(in, 0, end_out, why);
    }
    switch (in.data[0]) {
    case FRAME_HEARTBEAT:
        *end_out = 1;
        return ERR_OK;
    case FRAME_ENTRIES:
        return find_entries_end(decoder, in, end_out, why);
    case FRAME_MESSAGE:
        return find_message_end(in, 1, end_out, why);
    default:
        return errf(why, ERR_CORRUPT, "unknown frame type %u in the Raft stream from the peer",
                    in.data[0]);
    }
}

/* ---- decoding -------------------------------------------------------------------------------- */

/* Limits the entry count before decoding: an empty entry takes two bytes on the wire, but tens in memory. */
static bool is_entry_count_allowed(struct slice in)
{
    struct pbwire_iter it = pbwire_iter_init(in);
    struct pbwire_field field;
    uint64_t count = 0;
    while (pbwire_next(&it, &field)) {
        count += field.number == 7; /* raftpb.Message.entries */
    }
    return count <= PEER_ENTRIES_MAX;
}

static bool is_link_heartbeat(const struct raft_message *message)
{
    return message->type == RAFT_MSG_HEARTBEAT && message->from == RAFT_NONE &&
           message->to == RAFT_NONE;
}

/* Succeeds with *is_known false for a message type of a later version, which the caller skips. */
static FALLIBLE decode_message(struct arena *arena, struct slice in, struct raft_message *out,
                               bool *is_known, struct errbuf *why)
{
    struct raftpb_message pb;
    *is_known = false;
    if (!is_entry_count_allowed(in) || raftpb_message_decode(arena, in, &pb) != ERR_OK) {
        return errf(why, ERR_CORRUPT, "cannot decode the data from the peer as a Raft message");
    }
    enum err err = raftconv_message_from(arena, &pb, out);
    if (err == ERR_UNSUPPORTED) {
        return ERR_OK;
    }
    *is_known = err == ERR_OK;
    return err == ERR_OK ? ERR_OK : errf(why, err, "malformed Raft message");
}

/* The frame must be complete, with its lengths validated by find_entries_end(). */
static FALLIBLE decode_entries(struct peer_decoder *decoder, struct slice frame,
                               struct raft_message *out, struct errbuf *why)
{
    size_t count = (size_t)get_be64(frame.data + 1);
    const uint8_t *cursor = frame.data + 1 + 8;
    struct raft_message message = {
        .type = RAFT_MSG_APP,
        .from = decoder->remote,
        .to = decoder->local,
        .term = decoder->term,
        .log_term = decoder->term,
        .index = decoder->index,
        .entries = arena_alloc(&decoder->arena, count * sizeof(*message.entries)),
    };
    for (; message.entry_count < count; message.entry_count++) {
        struct raftpb_entry entry;
        struct slice bytes = slice_of(cursor + 8, (size_t)get_be64(cursor));
        if (raftpb_entry_decode(bytes, &entry) != ERR_OK ||
            raftconv_entry_from(&entry, &message.entries[message.entry_count]) != ERR_OK) {
            raftconv_message_release(&message);
            return errf(why, ERR_CORRUPT, "cannot decode a Raft log entry from the peer");
        }
        cursor = bytes.data + bytes.len;
    }
    message.commit = get_be64(cursor);
    decoder->index += count;
    *out = message;
    return ERR_OK;
}

static FALLIBLE decode_frame(struct peer_decoder *decoder, struct slice frame, peer_decoded_fn *fn,
                             void *ctx, struct errbuf *why)
{
    struct raft_message message;
    bool is_msgapp = decoder->kind == PEER_STREAM_MSGAPP;
    bool is_known = true;
    if (is_msgapp && frame.data[0] == FRAME_HEARTBEAT) {
        return ERR_OK;
    }
    if (is_msgapp && frame.data[0] == FRAME_ENTRIES) {
        TRY(decode_entries(decoder, frame, &message, why));
    } else {
        TRY(decode_message(&decoder->arena, slice_skip(frame, is_msgapp ? 1 + 8 : 8), &message,
                           &is_known, why));
        if (is_msgapp && is_known) {
            decoder->term = message.term;
            decoder->index = last_index(&message);
        }
    }
    if (is_known) {
        if (!is_link_heartbeat(&message)) {
            fn(ctx, &message, frame.len);
        }
        raftconv_message_release(&message);
    }
    return ERR_OK;
}

FALLIBLE peer_decoder_feed(struct peer_decoder *decoder, struct slice in, peer_decoded_fn *fn,
                           void *ctx, struct errbuf *why)
{
    /* Decode straight from `in`, unless it continues a frame from the previous call. */
    bool has_partial_frame = decoder->partial_frame.len > 0;
    if (has_partial_frame) {
        buf_append_slice(&decoder->partial_frame, in);
        in = buf_slice(&decoder->partial_frame);
    }
    size_t end = 0;
    enum err err = ERR_OK;
    while (!decoder->is_stopped && (err = find_frame_end(decoder, in, &end, why)) == ERR_OK) {
        decoder->scanned = 0;
        err = decode_frame(decoder, slice_of(in.data, end), fn, ctx, why);
        arena_reset(&decoder->arena);
        if (err != ERR_OK) {
            break;
        }
        in = slice_skip(in, end);
    }
    if (decoder->is_stopped || (err != ERR_OK && err != ERR_AGAIN)) {
        return decoder->is_stopped ? ERR_OK : err;
    }
    /* Keep the incomplete rest for the next call. */
    if (has_partial_frame) {
        buf_consume(&decoder->partial_frame, decoder->partial_frame.len - in.len);
        if (decoder->partial_frame.len == 0 &&
            decoder->partial_frame.cap > PARTIAL_BUFFER_KEEP_MAX) {
            buf_fini(&decoder->partial_frame);
        }
    } else {
        buf_append_slice(&decoder->partial_frame, in);
    }
    return ERR_OK;
}

FALLIBLE peer_decode_bare(struct slice in, peer_decoded_fn *fn, void *ctx, struct errbuf *why)
{
    struct raft_message message;
    struct arena arena;
    bool is_known = false;
    arena_init(&arena);
    enum err err = decode_message(&arena, in, &message, &is_known, why);
    if (is_known) {
        fn(ctx, &message, in.len);
        raftconv_message_release(&message);
    }
    arena_fini(&arena);
    return err;
}

void peer_decoder_init(struct peer_decoder *decoder, enum peer_stream_kind kind, raft_id local,
                       raft_id remote)
{
    *decoder = (struct peer_decoder){.kind = kind, .local = local, .remote = remote};
    arena_init(&decoder->arena);
}

void peer_decoder_fini(struct peer_decoder *decoder)
{
    arena_fini(&decoder->arena);
    buf_fini(&decoder->partial_frame);
}

void peer_decoder_stop(struct peer_decoder *decoder)
{
    decoder->is_stopped = true;
}
