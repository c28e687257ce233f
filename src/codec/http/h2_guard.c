/* RFC 9113 section 4.1: a frame is 9 bytes of head (length 24 bits, type 8, flags 8, a reserved
 * bit, stream 31) and its payload. A state of a stream is kept in a ring by its number:
 *
 *   PASSED_OVER -- HEADERS --> OPEN -- END_STREAM --> OVER
 *                              OPEN, OVER -- RST_STREAM --> RESET
 *
 * The ring holds the streams last_id, last_id - 2, ... as far as it reaches. */
#include "codec/http/h2_guard.h"

#include "base/bytes.h"

enum {
    FRAME_DATA = 0,
    FRAME_HEADERS = 1,
    FRAME_PRIORITY = 2,
    FRAME_RST_STREAM = 3,
    FRAME_PUSH_PROMISE = 5,
    FRAME_PING = 6,
    FRAME_WINDOW_UPDATE = 8,
    FRAME_CONTINUATION = 9,
};

enum {
    FLAG_END_STREAM = 0x1,
    FLAG_END_HEADERS = 0x4,
};

enum stream_state {
    STREAM_PASSED_OVER, /* a later one was opened first: it never can be */
    STREAM_OPEN,        /* or closed by us: what is on its way is ignored */
    STREAM_OVER,        /* nothing more may come from the client */
    STREAM_RESET,       /* by the client: what it had queued may still come */
};

/* Go's and C-core's clients send at most two for a DATA frame they got, one of them for the whole
 * connection; they may be late, and a client may open its windows step by step. */
#define UPDATES_PER_DATA 8
#define UPDATES_PER_STREAM 8
#define EARNED_MAX (UINT32_MAX / 2)

#define ID_MASK 0x7fffffffu
/* SETTINGS_MAX_FRAME_SIZE, which we do not change. nghttp2 does not look at it in CONTINUATION. */
#define FRAME_LEN_MAX 16384

/* ---- budgets ---------------------------------------------------------------------------- */

static void budget_init(struct h2_budget *budget, uint64_t burst, uint64_t per_sec)
{
    uint64_t cost = 1000000000 / per_sec;
    *budget = (struct h2_budget){.burst_ns = cost * burst, .cost_ns = cost};
}

/* The generic cell rate algorithm: each event costs time, and may run ahead by the burst. */
static bool budget_take(struct h2_budget *budget, uint64_t now)
{
    uint64_t base = budget->free_at > now ? budget->free_at : now;
    if (base + budget->cost_ns > now + budget->burst_ns) {
        return false;
    }
    budget->free_at = base + budget->cost_ns;
    return true;
}

static bool refuse(struct h2_verdict *out, enum h2_code code, const char *why)
{
    *out = (struct h2_verdict){.code = code, .why = why};
    return false;
}

static void earn(uint32_t *left, uint32_t count)
{
    *left += *left < EARNED_MAX ? count : 0;
}

/* A frame that was earned costs nothing, others cost the budget. */
static bool earned_take(uint32_t *left, struct h2_budget *budget, uint64_t now)
{
    if (*left > 0) {
        (*left)--;
        return true;
    }
    return budget_take(budget, now);
}

static bool data_pay(struct h2_guard *guard, uint8_t flags, uint64_t now)
{
    return (flags & FLAG_END_STREAM) != 0 ? earned_take(&guard->ends_left, &guard->controls, now)
                                          : budget_take(&guard->controls, now);
}

static bool pay(struct h2_guard *guard, uint8_t type, uint8_t flags, uint32_t len, uint64_t now,
                struct h2_verdict *out)
{
    switch (type) {
    case FRAME_HEADERS:
    case FRAME_CONTINUATION: /* nghttp2 counts them */
        return true;
    case FRAME_DATA:
        return len > 0 || data_pay(guard, flags, now) ||
               refuse(out, H2_ENHANCE_YOUR_CALM, "received too many empty HTTP/2 DATA frames");
    case FRAME_RST_STREAM:
        return earned_take(&guard->resets_left, &guard->resets, now) ||
               refuse(out, H2_ENHANCE_YOUR_CALM, "too many HTTP/2 streams were reset");
    case FRAME_WINDOW_UPDATE:
        return earned_take(&guard->updates_left, &guard->controls, now) ||
               refuse(out, H2_ENHANCE_YOUR_CALM, "received too many HTTP/2 WINDOW_UPDATE frames");
    case FRAME_PING:
        return earned_take(&guard->pings_left, &guard->controls, now) ||
               refuse(out, H2_ENHANCE_YOUR_CALM, "received too many HTTP/2 control frames");
    default:
        return budget_take(&guard->controls, now) ||
               refuse(out, H2_ENHANCE_YOUR_CALM, "received too many HTTP/2 control frames");
    }
}

/* ---- streams ---------------------------------------------------------------------------- */

static uint8_t *state_of(struct h2_guard *guard, uint32_t id)
{
    return &guard->streams[id / 2 % GUARD_STREAMS];
}

static bool is_known(const struct h2_guard *guard, uint32_t id)
{
    return id % 2 == 1 && id <= guard->last_id && (guard->last_id - id) / 2 < GUARD_STREAMS;
}

/* HEADERS of a new stream: those between it and the last one are passed over. */
static void stream_open(struct h2_guard *guard, uint32_t id)
{
    uint32_t next = guard->last_id == 0 ? 1 : guard->last_id + 2;
    uint32_t first = (id - next) / 2 < GUARD_STREAMS ? next : id - 2 * (GUARD_STREAMS - 1);
    for (uint32_t passed = first; passed < id; passed += 2) {
        *state_of(guard, passed) = STREAM_PASSED_OVER;
    }
    guard->last_id = id;
    *state_of(guard, id) = STREAM_OPEN;
    earn(&guard->updates_left, UPDATES_PER_STREAM);
    earn(&guard->resets_left, 1);
    earn(&guard->ends_left, 1);
}

/* RFC 9113 section 5.1: "An endpoint that receives any frames after receiving a frame with the
 * END_STREAM flag set" has a connection error STREAM_CLOSED. After RST_STREAM it may make one of it
 * (section 5.4.1), but not for DATA: grpc-java sends the request of a call that it has reset already, and
 * nghttp2 ignores it. Section 5.1.1: an identifier that is not above the last is PROTOCOL_ERROR.
 * Idle and even streams are left to nghttp2. */
static bool stream_check(struct h2_guard *guard, uint8_t type, uint8_t flags, uint32_t id,
                         struct h2_verdict *out)
{
    bool is_message = type == FRAME_DATA || type == FRAME_HEADERS;
    if (!guard->is_server || (!is_message && type != FRAME_RST_STREAM)) {
        return true;
    }
    if (type == FRAME_HEADERS && id % 2 == 1 && id > guard->last_id) {
        stream_open(guard, id);
    }
    if (!is_known(guard, id)) {
        return true;
    }
    uint8_t *state = state_of(guard, id);
    if (*state == STREAM_RESET) {
        return type != FRAME_HEADERS ||
               refuse(out, H2_STREAM_CLOSED,
                      "received a request on an HTTP/2 stream that the client has already reset");
    }
    if (is_message && *state == STREAM_OVER) {
        return refuse(out, H2_STREAM_CLOSED,
                      "received a frame on an HTTP/2 stream that the client has already closed");
    }
    if (is_message && *state == STREAM_PASSED_OVER) {
        return refuse(out, H2_PROTOCOL_ERROR,
                      "received a frame on an HTTP/2 stream that the client never opened");
    }
    if (type == FRAME_RST_STREAM) {
        *state = STREAM_RESET;
    } else if ((flags & FLAG_END_STREAM) != 0) {
        *state = STREAM_OVER;
    }
    return true;
}

/* ---- heads ------------------------------------------------------------------------------ */

/* Told that we use no priorities (RFC 9218 section 2.1), nghttp2 looks at none. What is left of
 * them: RFC 9113 section 6.3, and the self-dependency of RFC 7540 section 5.3.1. */
static bool priority_check(const uint8_t *head, size_t head_len, uint32_t id,
                           struct h2_verdict *out)
{
    if (id == 0) {
        return refuse(out, H2_PROTOCOL_ERROR,
                      "received a PRIORITY frame for stream 0, which HTTP/2 forbids");
    }
    if (head_len == GUARD_HEAD_MAX && (get_be32(head + GUARD_HEAD_LEN) & ID_MASK) == id) {
        return refuse(out, H2_PROTOCOL_ERROR,
                      "a stream's priority depends on the stream itself, which HTTP/2 forbids");
    }
    return true;
}

static uint32_t payload_len(const uint8_t *head)
{
    return (uint32_t)head[0] << 16 | (uint32_t)head[1] << 8 | head[2];
}

size_t h2_guard_head_len(struct slice in)
{
    if (in.len < GUARD_HEAD_LEN) {
        return 0;
    }
    uint32_t len = payload_len(in.data);
    bool is_one = (in.data[3] == FRAME_PRIORITY && len == 5) ||
                  (in.data[3] == FRAME_RST_STREAM && len == GUARD_HEAD_MAX - GUARD_HEAD_LEN);
    return is_one ? GUARD_HEAD_MAX : GUARD_HEAD_LEN;
}

/* Whether the frame is an RST_STREAM for a stream that the client has never opened. */
static bool is_idle_reset(const struct h2_guard *guard, const uint8_t *head, size_t head_len)
{
    uint32_t id = get_be32(head + 5) & ID_MASK;
    return guard->is_server && guard->has_begun && !guard->in_block &&
           head[3] == FRAME_RST_STREAM && head_len == GUARD_HEAD_MAX && id % 2 == 1 &&
           id > guard->last_id;
}

static bool head_check(struct h2_guard *guard, const uint8_t *head, size_t head_len, uint64_t now,
                       struct h2_verdict *out)
{
    uint32_t len = payload_len(head);
    uint8_t type = head[3];
    uint8_t flags = head[4];
    uint32_t id = get_be32(head + 5) & ID_MASK;
    guard->skip = len - (uint32_t)(head_len - GUARD_HEAD_LEN);
    guard->type = type;
    if (len > FRAME_LEN_MAX) {
        return refuse(out, H2_FRAME_SIZE_ERROR,
                      "received an HTTP/2 frame larger than SETTINGS_MAX_FRAME_SIZE");
    }
    /* Inside of a header block nghttp2 refuses all but its CONTINUATION. */
    if (!guard->in_block) {
        if (!stream_check(guard, type, flags, id, out)) {
            return false;
        }
        if (type == FRAME_PRIORITY && !priority_check(head, head_len, id, out)) {
            return false;
        }
    }
    if (type == FRAME_HEADERS || type == FRAME_PUSH_PROMISE || type == FRAME_CONTINUATION) {
        guard->in_block = (flags & FLAG_END_HEADERS) == 0;
    }
    return pay(guard, type, flags, len, now, out);
}

void h2_guard_init(struct h2_guard *guard, bool is_server)
{
    *guard = (struct h2_guard){
        .is_server = is_server,
        .has_begun = !is_server,
        .skip = is_server ? H2_PREFACE_LEN : 0,
        .updates_left = H2_CONTROL_BURST,
        .type = UINT8_MAX,
    };
    budget_init(&guard->resets, H2_RESETS_BURST, H2_RESETS_PER_SEC);
    budget_init(&guard->controls, H2_CONTROL_BURST, H2_CONTROL_PER_SEC);
}

/* Checks the frame head at the front of `in`. False: it is not complete, or *out says what becomes of the frame. */
static bool head_pass(struct h2_guard *guard, struct slice in, uint64_t now, size_t *len_out,
                      struct h2_verdict *out)
{
    size_t len = h2_guard_head_len(in);
    *len_out = len;
    if (len == 0 || in.len < len) {
        return false;
    }
    if (is_idle_reset(guard, in.data, len)) {
        if (!budget_take(&guard->resets, now)) {
            return refuse(out, H2_ENHANCE_YOUR_CALM, "too many HTTP/2 streams were reset");
        }
        out->drop = len;
        return false;
    }
    return head_check(guard, in.data, len, now, out);
}

size_t h2_guard_pass(struct h2_guard *guard, struct slice in, uint64_t now_ns,
                     struct h2_verdict *out)
{
    size_t at = 0;
    *out = (struct h2_verdict){0};
    while (at < in.len) {
        size_t part = in.len - at < guard->skip ? in.len - at : guard->skip;
        if (part > 0) {
            guard->skip -= (uint32_t)part;
        } else if (!head_pass(guard, slice_skip(in, at), now_ns, &part, out)) {
            return at;
        }
        at += part;
        guard->has_begun |= guard->skip == 0 && guard->type != UINT8_MAX;
    }
    return at;
}

size_t h2_guard_block(const struct h2_guard *guard, struct slice in, size_t *len_out)
{
    size_t at = guard->skip;
    while (at <= in.len && in.len - at >= GUARD_HEAD_LEN) {
        size_t len = GUARD_HEAD_LEN + payload_len(in.data + at);
        if (in.data[at + 3] == FRAME_HEADERS && in.len - at >= len) {
            *len_out = len;
            return at;
        }
        at += len;
    }
    return in.len;
}

bool h2_guard_reset_take(struct h2_guard *guard, uint64_t now_ns)
{
    return budget_take(&guard->resets, now_ns);
}

void h2_guard_request_sent(struct h2_guard *guard)
{
    earn(&guard->resets_left, 1);
    earn(&guard->ends_left, 1);
}

void h2_guard_data_sent(struct h2_guard *guard)
{
    earn(&guard->updates_left, UPDATES_PER_DATA);
    earn(&guard->pings_left, 1);
}

bool h2_guard_is_owed(const struct h2_guard *guard)
{
    bool in_block_payload =
        guard->skip > 0 && (guard->type == FRAME_HEADERS || guard->type == FRAME_CONTINUATION);
    return !guard->has_begun || guard->in_block || in_block_payload;
}
