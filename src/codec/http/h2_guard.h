/* What the heads of a peer's frames say, before nghttp2 sees them. Inside of h2 only; both roles.
 *
 * nghttp2 keeps no closed streams (it would keep as many as may be open: four milliards), and
 * tells nobody of the frames that it ignores. So the heads are walked here, which is little work,
 * for what needs every one of them:
 *
 *   - budgets: control frames, frames of unknown types, empty DATA, and WINDOW_UPDATEs, PINGs and
 *     resets that nothing we sent and no stream explains;
 *   - server: frames on streams that the client has ended or has passed over, and HEADERS on those
 *     that it has reset (RFC 9113 section 5.1). Only the last GUARD_STREAMS are known; frames on
 *     older ones are ignored;
 *   - frames that are too long, and PRIORITY, which nghttp2 does not look at;
 *   - whether the peer owes the rest of a header block, or the SETTINGS of its preface.
 *
 * What it passes is nghttp2's to judge. One thing it takes out: the reset of a stream that was never opened, as
 * C-core's clients (Python, C++) send it for a call that ends before its request has left. It would end the
 * session; grpc-go ignores it.
 *
 * No ownership: the struct is a value. */
#ifndef CODEC_H2_GUARD_H
#define CODEC_H2_GUARD_H

#include "codec/http/h2.h"

#define GUARD_STREAMS 128
#define GUARD_HEAD_LEN 9
/* The longest head that is looked at: PRIORITY with the stream it depends on, RST_STREAM with its error code. */
#define GUARD_HEAD_MAX 13

struct h2_budget {
    uint64_t burst_ns; /* cost * burst */
    uint64_t cost_ns;  /* of one */
    uint64_t free_at;  /* virtual time up to which everything is paid */
};

struct h2_guard {
    bool is_server;
    bool has_begun; /* the first frame is whole */
    bool in_block;  /* END_HEADERS is still to come */
    uint8_t type;   /* of the frame whose payload is being passed */
    uint32_t skip;  /* bytes of payload, first of the preface, still to pass */
    uint32_t last_id;
    uint8_t streams[GUARD_STREAMS]; /* enum in h2_guard.c, by (id / 2) % GUARD_STREAMS */
    struct h2_budget resets;
    struct h2_budget controls;
    /* Frames that the peer may send without a cost to its budgets. */
    uint32_t updates_left;
    uint32_t pings_left;
    uint32_t resets_left;
    uint32_t ends_left; /* DATA without a byte that ends its stream, as grpc-go sends it */
};

struct h2_verdict {
    enum h2_code code; /* the session ends with it; H2_NO_ERROR: it goes on */
    const char *why;
    size_t drop; /* length of a frame that nghttp2 must not get; 0: none */
};

void h2_guard_init(struct h2_guard *guard, bool is_server);
/* Returns how many bytes of `in` nghttp2 may get. Fewer than in.len: the next frame ends the session (out->code),
 * or is to be dropped (out->drop), or its head is not complete: then the caller keeps these bytes, 12 at most, and
 * passes them again together with the next input. */
size_t h2_guard_pass(struct h2_guard *guard, struct slice in, uint64_t now_ns,
                     struct h2_verdict *out);
/* Length of the frame head at the front of `in`; 0: `in` is too short to tell. */
size_t h2_guard_head_len(struct slice in);
/* Finds the next HEADERS frame that is whole in `in`: its offset, and its length with the head;
 * in.len when there is none. Judges nothing. */
size_t h2_guard_block(const struct h2_guard *guard, struct slice in, size_t *len_out);
/* A stream was reset, by whichever side, and its peer gained by it (h2.h). False: one too many. */
bool h2_guard_reset_take(struct h2_guard *guard, uint64_t now_ns);
/* Client: a request is sent, whose stream the server may reset. */
void h2_guard_request_sent(struct h2_guard *guard);
/* A DATA frame is sent: WINDOW_UPDATEs for it are due, and a PING with which grpc-go measures the
 * line (its bandwidth estimation, one for each DATA frame at most). */
void h2_guard_data_sent(struct h2_guard *guard);
/* The peer owes the rest of a header block or of its preface. */
bool h2_guard_is_owed(const struct h2_guard *guard);

#endif
