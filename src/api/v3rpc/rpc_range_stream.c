/* KV.RangeStream, new in etcd 3.7: the response to a Range, split into messages of bounded size.
 *
 * The server runs a single Range, so all messages have the same revision. It produces the encoded response on demand
 * (struct reply_source), and this file splits it between rows. The header comes first in that encoding, and is held
 * back for the last message. `more` and `count` come last anyway.
 *
 *   on_done   sends a small response as the only message, or starts reading a large one
 *   pump      reads, splits and sends while the call is writable; it resumes in the next event-loop iteration if the
 *             server's budget is used up, or when the call is writable again
 *
 * Memory: the message that is being built, and the call's send queue. */
#include "api/v3rpc/rpc_priv.h"

#include "api/v3rpc/check.h"
#include "codec/proto/pbwire.h"

/* rpc.proto: RangeStreamResponse.range_response, RangeResponse.header */
#define RANGE_RESPONSE_FIELD 1
#define HEADER_FIELD 1
/* Space that is reserved before the rows for the tag and length of range_response. */
#define HEAD_MAX ((size_t)(1 + PBWIRE_VARINT_MAX))
/* The target size of a message. A larger row gets a message of its own. */
#define MESSAGE_BYTES ((size_t)128 << 10)

/* Lives in the call's arena. */
struct range_stream {
    struct server_request request;
    struct grpc_call *call;
    struct timer pump_timer;
    struct rpc_guard guard; /* ends the stream if the user loses the permission; while is_reading */
    bool is_reading;        /* request.source is open */
    uint64_t unread_bytes;  /* bytes of the reply that are still to be read */
    /* the encoded header field, in the arena; empty until it has been read */
    struct slice header;

    /* The buffer has `cap` bytes. [from, to) has been read and not yet sent, and at least HEAD_MAX bytes before it
     * are free. */
    uint8_t *bytes;
    size_t from;
    size_t to;
    size_t cap;
};

/* ---- messages -------------------------------------------------------------------------------- */

/* Prepends the tag and length of range_response to [from, to), and moves `from` back. The length includes
 * `extra_len` bytes that are stored elsewhere. */
static void prepend_field_head(struct range_stream *stream, size_t extra_len)
{
    size_t len = stream->to - stream->from + extra_len;
    ASSERT(stream->from >= HEAD_MAX);
    stream->from -= pbwire_head_size(RANGE_RESPONSE_FIELD, len);
    pbwire_put_head(stream->bytes + stream->from, RANGE_RESPONSE_FIELD, len);
}

/* Sends [from, end) as one message. The call takes ownership of the buffer. */
static void send_buffer(struct range_stream *stream, size_t end)
{
    const struct grpc_chunk chunk = {.bytes =
                                         slice_of(stream->bytes + stream->from, end - stream->from),
                                     .release = mem_free,
                                     .ctx = stream->bytes};
    stream->bytes = NULL;
    rpc_counters_sent(rpc__counters(stream->call));
    grpc_call_send_chunks(stream->call, &chunk, 1);
}

/* Gives the stream a new buffer with `cap` bytes, which starts with a copy of `initial`. The old one is not freed. */
static void buffer_new(struct range_stream *stream, size_t cap, struct slice initial)
{
    uint8_t *bytes = mem_alloc(HEAD_MAX + cap);
    if (initial.len > 0) {
        memcpy(bytes + HEAD_MAX, initial.data, initial.len);
    }
    stream->bytes = bytes;
    stream->from = HEAD_MAX;
    stream->to = HEAD_MAX + initial.len;
    stream->cap = HEAD_MAX + cap;
}

/* Returns the end of the field that starts at `from`, or 0 if it is incomplete. The server's encoding is trusted. */
static size_t field_end(const struct range_stream *stream, size_t from)
{
    const uint8_t *end = stream->bytes + stream->to;
    uint64_t tag = 0;
    uint64_t len = 0;
    enum err err = ERR_OK;
    const uint8_t *pos = pbwire_get_varint(stream->bytes + from, end, &tag, &err);
    pos = pos == NULL ? NULL : pbwire_get_varint(pos, end, &len, &err);
    /* The low three bits of a tag are the wire type. */
    if (pos != NULL && (tag & 7) != PBWIRE_BYTES) {
        len = 0; /* `more` or `count`: the varint was the value, not a length */
    }
    return pos == NULL || len > (uint64_t)(end - pos) ? 0
                                                      : (size_t)(pos - stream->bytes) + (size_t)len;
}

/* Moves the header field out of the buffer into stream->header, once it has been read completely. */
static void take_header(struct range_stream *stream)
{
    size_t end = field_end(stream, stream->from);
    if (stream->header.len > 0 || end == 0) {
        return;
    }
    ASSERT(stream->bytes[stream->from] == pbwire_tag(HEADER_FIELD, PBWIRE_BYTES));
    size_t len = end - stream->from;
    stream->header =
        slice_of(arena_dup(grpc_call_arena(stream->call), stream->bytes + stream->from, len), len);
    stream->from = end;
}

/* Sends the complete rows in the buffer, and carries the rest over to a new one. Grows the buffer if it holds no
 * complete row. */
static void send_rows(struct range_stream *stream)
{
    uint8_t *bytes = stream->bytes;
    size_t to = stream->to;
    size_t end = stream->from;
    /* Find the end of the last complete row that does not reach the end of the buffer. */
    for (size_t next = field_end(stream, end); next != 0 && next < to;) {
        end = next;
        next = field_end(stream, end);
    }
    struct slice rest = slice_of(bytes + end, to - end);
    if (end == stream->from) {
        buffer_new(stream, 2 * stream->cap, rest);
        mem_free(bytes);
        return;
    }
    /* Send the old buffer through a copy of the stream, while the stream continues with a new one. */
    struct range_stream rows = *stream;
    rows.to = end;
    buffer_new(stream, MAX(MESSAGE_BYTES, 2 * rest.len), rest);
    prepend_field_head(&rows, 0);
    send_buffer(&rows, end);
}

/* ---- the life of a stream -------------------------------------------------------------------- */

static void end_reading(struct range_stream *stream)
{
    timer_stop(rpc__api(stream->call)->options.loop, &stream->pump_timer);
    rpc__guard_end(&stream->guard);
    stream->request.source.close(stream->request.source.ctx);
    stream->is_reading = false;
    mem_free(stream->bytes);
    stream->bytes = NULL;
}

/* Sends the last message: the header, the remaining rows, `more` and `count`. */
static void send_last(struct range_stream *stream)
{
    struct slice rest = slice_of(stream->bytes + stream->from, stream->to - stream->from);
    uint8_t *bytes = stream->bytes;
    buffer_new(stream, stream->header.len + rest.len, stream->header);
    memcpy(stream->bytes + stream->to, rest.data, rest.len);
    stream->to += rest.len;
    mem_free(bytes);
    prepend_field_head(stream, 0);
    send_buffer(stream, stream->to);
}

static void fail_read(struct range_stream *stream)
{
    /* Either the client was so slow that compaction did not wait for it, or the server is stopping. */
    const struct api *api = rpc__api(stream->call);
    enum status status = api->lasting.is_stopping ? STATUS_STOPPED : STATUS_COMPACTED;
    end_reading(stream);
    rpc__finish_status(stream->call, status);
}

static void range_stream_revoked(struct rpc_guard *guard)
{
    struct range_stream *stream = CONTAINER_OF(guard, struct range_stream, guard);
    end_reading(stream);
    rpc__finish_status(stream->call, guard->status);
}

/* Schedules pump() for the next event-loop iteration. */
static void pump_soon(void *ctx)
{
    struct range_stream *stream = ctx;
    struct loop *loop = rpc__api(stream->call)->options.loop;
    timer_start(loop, &stream->pump_timer, loop_now(loop));
}

static void pump(struct range_stream *stream)
{
    const struct reply_source *source = &stream->request.source;
    if (stream->guard.status != STATUS_OK) {
        return; /* The permission is lost; range_stream_revoked() will end the call. */
    }
    while (stream->unread_bytes > 0 && grpc_call_writable(stream->call)) {
        size_t room = stream->cap - stream->to;
        size_t len = 0;
        struct errbuf why;
        room = room < stream->unread_bytes ? room : (size_t)stream->unread_bytes;
        if (!admission_may_take(rpc__api(stream->call)->options.admission, room, &why)) {
            end_reading(stream);
            rpc__finish(stream->call, GRPC_RESOURCE_EXHAUSTED, why.text);
            return;
        }
        enum err err = source->fill(source->ctx, stream->bytes + stream->to, room, &len);
        if (err == ERR_AGAIN) {
            /* Resume when the rows have been read from the disk, or else in the next iteration. */
            if (!source->wait(source->ctx, pump_soon, stream)) {
                pump_soon(stream);
            }
            return;
        }
        if (err != ERR_OK) {
            fail_read(stream);
            return;
        }
        stream->to += len;
        stream->unread_bytes -= len;
        take_header(stream);
        if (stream->unread_bytes > 0 && stream->to == stream->cap) {
            send_rows(stream);
        }
    }
    if (stream->unread_bytes == 0) {
        send_last(stream);
        end_reading(stream);
        rpc__finish(stream->call, GRPC_OK, NULL);
    }
}

static void on_pump_timer(struct timer *timer)
{
    pump(CONTAINER_OF(timer, struct range_stream, pump_timer));
}

static void on_done(struct server_request *request)
{
    struct range_stream *stream = CONTAINER_OF(request, struct range_stream, request);
    if (request->status != STATUS_OK) {
        rpc__finish_request(request, stream->call);
    } else if (request->source.fill != NULL) {
        const Etcdserverpb__RangeRequest *range = request->message;
        const struct rpc_need need = {.read_key = pb_bytes(range->key),
                                      .read_end = pb_bytes(range->range_end)};
        rpc__guard_begin(rpc__api(stream->call), &stream->guard, &request->who, &need,
                         range_stream_revoked);
        stream->is_reading = true;
        stream->unread_bytes = request->source.len;
        buffer_new(stream, MESSAGE_BYTES, SLICE_EMPTY);
        pump(stream);
    } else {
        buffer_new(stream, request->reply.len, request->reply);
        prepend_field_head(stream, 0);
        send_buffer(stream, stream->to);
        rpc__finish(stream->call, GRPC_OK, NULL);
    }
}

/* ---- the handler ----------------------------------------------------------------------------- */

/* Returns upstream 3.7's error message if it rejects the request, or NULL. Compatibility: a sort target without an
 * order is accepted. It sorts the whole response, as in a Range, whereas upstream sorts each message separately. */
static const char *unsupported_reason(const Etcdserverpb__RangeRequest *range)
{
    bool is_ordinary = range->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__NONE ||
                       (range->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND &&
                        range->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY);
    if (!is_ordinary) {
        return "RangeStream does not support custom sort orders";
    }
    if (range->min_mod_revision != 0 || range->max_mod_revision != 0 ||
        range->min_create_revision != 0 || range->max_create_revision != 0) {
        return "RangeStream does not support revision filters";
    }
    return NULL;
}

static void on_message(struct grpc_call *call, struct slice bytes)
{
    struct api *api = rpc__api(call);
    struct arena *arena = grpc_call_arena(call);
    void *message = NULL;
    enum status status = rpc__start(call);
    if (!rpc__decode(call, arena, &etcdserverpb__range_request__descriptor, bytes, &message)) {
        return;
    }
    const Etcdserverpb__RangeRequest *range = message;
    status = status == STATUS_OK ? check_range(range) : status;
    if (status == STATUS_OK && unsupported_reason(range) != NULL) {
        rpc__finish(call, GRPC_UNIMPLEMENTED, unsupported_reason(range));
        return;
    }
    struct range_stream *stream = ARENA_NEW(arena, struct range_stream);
    stream->call = call;
    timer_init(&stream->pump_timer, on_pump_timer);
    stream->request = (struct server_request){
        .kind = REQUEST_RANGE,
        .is_serializable = range->serializable,
        .takes_source = true,
        .message = message,
        .encoded = bytes,
        .arena = arena,
        .started = loop_now(api->options.loop),
        .needs_leader = server_leader(api->server) == 0 && rpc__needs_leader(call),
        .done = on_done,
    };
    grpc_call_set_data(call, stream);
    status = status == STATUS_OK ? rpc__who(call, &stream->request.who) : status;
    if (status != STATUS_OK) {
        rpc__finish_status(call, status);
        return;
    }
    rpc__submit(call, &stream->request);
}

static void on_writable(struct grpc_call *call)
{
    struct range_stream *stream = grpc_call_data(call);
    if (stream != NULL && stream->is_reading && !timer_running(&stream->pump_timer)) {
        pump(stream);
    }
}

static void on_cancel(struct grpc_call *call, enum grpc_status why)
{
    struct range_stream *stream = grpc_call_data(call);
    if (stream->is_reading) {
        end_reading(stream);
        rpc__finish(call, why, "");
    } else {
        server_cancel(rpc__api(call)->server, &stream->request, rpc__cancel_status(why));
    }
}

const struct server_request *rpc__range_stream_request(const struct grpc_call *call)
{
    const struct range_stream *stream = grpc_call_data(call);
    return stream == NULL ? NULL : &stream->request;
}

const struct grpc_handler rpc__range_stream_handler = {
    .message = on_message,
    .cancel = on_cancel,
    .writable = on_writable,
};
