/* Encodes and decodes the frames of Raft messages on the streams between members.
 *
 *   message stream   u64 length, raftpb.Message
 *   msgapp stream    0x00                                          link heartbeat
 *                    0x01, u64 count, count × (u64 length, raftpb.Entry), u64 commit
 *                    0x02, u64 length, raftpb.Message
 *
 * Numbers are big-endian. 0x01 is a MsgApp that begins where the frame before it has ended, in the
 * same term: both ends remember term and index, which start at 0 with each connection. On the
 * message stream a link heartbeat is a MsgHeartbeat whose sender and recipient are 0.
 *
 * Source: rafthttp's msgappv2 and message codecs, byte for byte.
 * Threads: one at a time. */
#ifndef PEER_PEER_CODEC_H
#define PEER_PEER_CODEC_H

#include "base/bytes.h"
#include "base/mem.h"
#include "raft/types.h"

/* The maximum message size, as upstream. Memory grows with the bytes received, not with the announced length. */
#define PEER_MESSAGE_MAX ((uint64_t)512 * 1024 * 1024)
/* The maximum number of entries in a message. Members send at most 1 MiB per message, or a single entry. */
#define PEER_ENTRIES_MAX ((uint64_t)1024 * 1024)

enum peer_stream_kind {
    PEER_STREAM_MSGAPP,
    PEER_STREAM_MESSAGE,
    PEER_STREAM_COUNT,
};

/* For each connection, set `kind` and zero the rest. */
struct peer_encoder {
    enum peer_stream_kind kind;
    raft_term term;
    raft_index index;
};

/* Appends one frame. Only MsgApp and MsgProp may go on a msgapp stream. */
void peer_encode(struct peer_encoder *encoder, const struct raft_message *message, struct buf *out);
void peer_encode_heartbeat(const struct peer_encoder *encoder, struct buf *out);
/* Appends the message alone, as the body of POST /raft has it. */
void peer_encode_bare(const struct raft_message *message, struct buf *out);

/* `message` is borrowed until the callback returns. `len` is the length of the frame. */
typedef void peer_decoded_fn(void *ctx, const struct raft_message *message, size_t len);

struct peer_decoder {
    enum peer_stream_kind kind;
    raft_id local;  /* recipient of 0x01 frames */
    raft_id remote; /* sender of 0x01 frames */
    raft_term term;
    raft_index index;
    struct arena arena;       /* holds the message being delivered */
    struct buf partial_frame; /* an incomplete frame */
    size_t scanned;           /* bytes of a 0x01 frame whose entries are complete; 0: not begun */
    uint64_t entries_left;    /* entries after `scanned` */
    bool is_stopped;
};

void peer_decoder_init(struct peer_decoder *decoder, enum peer_stream_kind kind, raft_id local,
                       raft_id remote);
/* In a callback, use peer_decoder_stop() instead. */
void peer_decoder_fini(struct peer_decoder *decoder);
/* Stops the delivery of messages. */
void peer_decoder_stop(struct peer_decoder *decoder);
/* Calls `fn` for each complete message, except link heartbeats and unknown types. After ERR_CORRUPT or
 * ERR_TOO_LARGE, the connection must be closed. */
FALLIBLE peer_decoder_feed(struct peer_decoder *decoder, struct slice in, peer_decoded_fn *fn,
                           void *ctx, struct errbuf *why);

/* Decodes one unframed message, and calls `fn` unless its type is unknown. */
FALLIBLE peer_decode_bare(struct slice in, peer_decoded_fn *fn, void *ctx, struct errbuf *why);

#endif
