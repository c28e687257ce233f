/* What stands in the body of a stream between members: raft messages in frames, both ways.
 *
 *   message stream   u64 length, raftpb.Message
 *   msgapp stream    0x00                                          link heartbeat
 *                    0x01, u64 count, count × (u64 length, raftpb.Entry), u64 commit
 *                    0x02, u64 length, raftpb.Message
 *
 * Numbers are big-endian. 0x01 is a MsgApp that begins where the frame before it has ended, in the
 * same term: both ends remember term and index, which start at 0 with each connection. On the
 * message stream a heartbeat of the link is a MsgHeartbeat from nobody to nobody.
 *
 * Source: rafthttp's msgappv2 and message codecs, byte for byte.
 * Threads: one at a time. */
#ifndef PEER_PEER_CODEC_H
#define PEER_PEER_CODEC_H

#include "base/bytes.h"
#include "base/mem.h"
#include "raft/types.h"

/* The largest message, as etcd's reader allows. Memory grows with what has come, not with what is
 * announced. */
#define PEER_MESSAGE_MAX ((uint64_t)512 * 1024 * 1024)
/* Entries in one message. Members send 1 MiB at once, or one entry. */
#define PEER_ENTRIES_MAX ((uint64_t)1024 * 1024)

enum peer_stream_kind {
    PEER_STREAM_MSGAPP,
    PEER_STREAM_MESSAGE,
    PEER_STREAM_COUNT,
};

/* Zero-initialised but for the kind, for each connection. */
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

/* Borrowed until it returns. `len` is the length of the frame. */
typedef void peer_decoded_fn(void *ctx, const struct raft_message *message, size_t len);

struct peer_decoder {
    enum peer_stream_kind kind;
    raft_id local;  /* whom a frame 0x01 is for */
    raft_id remote; /* and from */
    raft_term term;
    raft_index index;
    struct arena arena; /* of the message being told */
    struct buf held;    /* the beginning of a frame */
    size_t scanned;     /* of a frame 0x01: up to here its entries are whole; 0: not begun */
    uint64_t left;      /* and so many follow */
    bool is_stopped;
};

void peer_decoder_init(struct peer_decoder *decoder, enum peer_stream_kind kind, raft_id local,
                       raft_id remote);
void peer_decoder_fini(struct peer_decoder *decoder); /* not from a callback: stop it there */
/* No message is told any more. */
void peer_decoder_stop(struct peer_decoder *decoder);
/* Tells every whole message; heartbeats of the link and messages of unknown types are dropped. An
 * error ends the connection: ERR_CORRUPT, ERR_TOO_LARGE. */
FALLIBLE peer_decoder_feed(struct peer_decoder *decoder, struct slice in, peer_decoded_fn *fn,
                           void *ctx, struct errbuf *why);

/* A bare message. What it tells is as above. */
FALLIBLE peer_decode_bare(struct slice in, peer_decoded_fn *fn, void *ctx, struct errbuf *why);

#endif
