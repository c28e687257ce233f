/* Arbitrary bytes as a peer stream; the first bit of the first byte selects the kind. Properties: the result does not
 * depend on how the bytes are split; re-encoding the decoded messages gives a stream that decodes and re-encodes to the
 * same bytes. */
#include "peer/peer_codec.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct output {
    struct peer_encoder encoder;
    struct buf bytes;
};

static void on_message(void *ctx, const struct raft_message *message, size_t len)
{
    struct output *output = ctx;
    ASSERT(len > 0);
    if (output->encoder.kind == PEER_STREAM_MESSAGE || message->type == RAFT_MSG_APP) {
        peer_encode(&output->encoder, message, &output->bytes);
    }
}

static struct buf reencode(enum peer_stream_kind kind, struct slice in, size_t step,
                           enum err *err_out)
{
    struct peer_decoder decoder;
    struct output output = {.encoder.kind = kind};
    enum err err = ERR_OK;
    peer_decoder_init(&decoder, kind, 1, 2);
    while (in.len > 0 && err == ERR_OK) {
        struct slice piece = slice_of(in.data, in.len < step ? in.len : step);
        err = peer_decoder_feed(&decoder, piece, on_message, &output, NULL);
        in = slice_skip(in, piece.len);
    }
    peer_decoder_fini(&decoder);
    *err_out = err;
    return output.bytes;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    enum err errs[4];
    if (size == 0 || size > 4096) {
        return 0;
    }
    enum peer_stream_kind kind = (data[0] & 1) != 0 ? PEER_STREAM_MSGAPP : PEER_STREAM_MESSAGE;
    struct slice in = slice_of(data + 1, size - 1);
    struct buf whole = reencode(kind, in, SIZE_MAX, &errs[0]);
    struct buf pieces = reencode(kind, in, 1, &errs[1]);
    ASSERT(errs[0] == errs[1]);
    ASSERT(slice_eq(buf_slice(&whole), buf_slice(&pieces)));
    struct buf again = reencode(kind, buf_slice(&whole), 100, &errs[2]);
    struct buf third = reencode(kind, buf_slice(&again), SIZE_MAX, &errs[3]);
    ASSERT(errs[2] == ERR_OK && errs[3] == ERR_OK);
    ASSERT(slice_eq(buf_slice(&again), buf_slice(&third)));
    buf_fini(&whole);
    buf_fini(&pieces);
    buf_fini(&again);
    buf_fini(&third);
    return 0;
}
