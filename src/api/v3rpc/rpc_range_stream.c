/* KV.RangeStream, new in etcd 3.7: the reply of a Range as many messages, none of them large.
 *
 * It is one Range, opened once, so all messages are as of one revision. The server gives its reply's
 * bytes as they are taken (struct reply_source); they are cut behind whole rows here. The header,
 * which comes first in the reply, waits for the last message; `more` and `count` are there by nature.
 *
 *   done     a small reply is the only message; of a large one begin to read
 *   pump     read, cut and send while the call is writable; go on in the next turn of the loop when
 *            the server has given enough for this one, or when the call is writable again
 *
 * Memory: one message in the making, and what the call may queue. */
#include "api/v3rpc/rpc_priv.h"

#include "api/v3rpc/check.h"
#include "codec/proto/pbwire.h"

/* rpc.proto: RangeStreamResponse.range_response, RangeResponse.header */
#define RANGE_RESPONSE_FIELD 1
#define HEADER_FIELD 1
/* Room for the tag and length of range_response in front of the rows. */
#define HEAD_MAX ((size_t)(1 + PBWIRE_VARINT_MAX))
/* The size that messages are cut to. A larger row is a message of its own. */
#define MESSAGE_BYTES ((size_t)128 << 10)

/* Lives in the call's arena. */
struct range_stream {
    struct server_request request;
    struct grpc_call *call;
    struct timer again;
    struct rpc_guard guard; /* while is_reading */
    bool is_reading;        /* request.source is open */
    uint64_t left;          /* bytes of the reply that are still to be read */
    struct slice header;    /* as a field of the reply; in the arena. Empty: not read yet */

    uint8_t *bytes; /* [from, to) is read and not sent; HEAD_MAX bytes at least are free in front */
    size_t from;
    size_t to;
    size_t cap;
};

/* ---- messages -------------------------------------------------------------------------------- */

/* The tag and length of what lies at `from` and, `more` bytes long, elsewhere. Moves `from`. */
static void put_head(struct range_stream *stream, size_t more)
{
    size_t len = stream->to - stream->from + more;
    ASSERT(stream->from >= HEAD_MAX);
    stream->from -= pbwire_head_size(RANGE_RESPONSE_FIELD, len);
    pbwire_put_head(stream->bytes + stream->from, RANGE_RESPONSE_FIELD, len);
}

static void give(struct range_stream *stream, size_t end)
{
    const struct grpc_chunk chunk = {.bytes =
                                         slice_of(stream->bytes + stream->from, end - stream->from),
                                     .release = mem_free,
                                     .ctx = stream->bytes};
    stream->bytes = NULL;
    rpc_counters_sent(rpc__counters(stream->call));
    grpc_call_send_chunks(stream->call, &chunk, 1);
}

static void buffer_new(struct range_stream *stream, size_t cap, struct slice begin)
{
    uint8_t *bytes = mem_alloc(HEAD_MAX + cap);
    if (begin.len > 0) {
        memcpy(bytes + HEAD_MAX, begin.data, begin.len);
    }
    stream->bytes = bytes;
    stream->from = HEAD_MAX;
    stream->to = HEAD_MAX + begin.len;
    stream->cap = HEAD_MAX + cap;
}

/* The end of the first field; 0: it is not all there. What the server has made is well-formed. */
static size_t field_end(const struct range_stream *stream, size_t from)
{
    const uint8_t *end = stream->bytes + stream->to;
    uint64_t tag = 0;
    uint64_t len = 0;
    enum err err = ERR_OK;
    const uint8_t *at = pbwire_get_varint(stream->bytes + from, end, &tag, &err);
    at = at == NULL ? NULL : pbwire_get_varint(at, end, &len, &err);
    if (at != NULL && (tag & 7) != PBWIRE_BYTES) {
        len = 0; /* `more` or `count`: that was its value */
    }
    return at == NULL || len > (uint64_t)(end - at) ? 0
                                                    : (size_t)(at - stream->bytes) + (size_t)len;
}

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

/* The whole rows that are read; the rest of the buffer begins the next one. Makes room if there is
 * no whole row. */
static void send_rows(struct range_stream *stream)
{
    uint8_t *bytes = stream->bytes;
    size_t to = stream->to;
    size_t end = stream->from;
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
    struct range_stream rows = *stream;
    rows.to = end;
    buffer_new(stream, MAX(MESSAGE_BYTES, 2 * rest.len), rest);
    put_head(&rows, 0);
    give(&rows, end);
}

/* ---- the life of a stream -------------------------------------------------------------------- */

static void end_reading(struct range_stream *stream)
{
    timer_stop(rpc__api(stream->call)->options.loop, &stream->again);
    rpc__guard_end(&stream->guard);
    stream->request.source.close(stream->request.source.ctx);
    stream->is_reading = false;
    mem_free(stream->bytes);
    stream->bytes = NULL;
}

/* Header, last rows, `more` and `count`. */
static void send_last(struct range_stream *stream)
{
    struct slice rest = slice_of(stream->bytes + stream->from, stream->to - stream->from);
    uint8_t *bytes = stream->bytes;
    buffer_new(stream, stream->header.len + rest.len, stream->header);
    memcpy(stream->bytes + stream->to, rest.data, rest.len);
    stream->to += rest.len;
    mem_free(bytes);
    put_head(stream, 0);
    give(stream, stream->to);
}

static void fail(struct range_stream *stream)
{
    /* A client so slow that compaction did not wait for it, or the server's end. */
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

static void pump_soon(void *ctx)
{
    struct range_stream *stream = ctx;
    struct loop *loop = rpc__api(stream->call)->options.loop;
    timer_start(loop, &stream->again, loop_now(loop));
}

static void pump(struct range_stream *stream)
{
    const struct reply_source *source = &stream->request.source;
    if (stream->guard.status != STATUS_OK) {
        return; /* range_stream_revoked() is due */
    }
    while (stream->left > 0 && grpc_call_writable(stream->call)) {
        size_t room = stream->cap - stream->to;
        size_t len = 0;
        struct errbuf why;
        room = room < stream->left ? room : (size_t)stream->left;
        if (!admission_may_take(rpc__api(stream->call)->options.admission, room, &why)) {
            end_reading(stream);
            rpc__finish(stream->call, GRPC_RESOURCE_EXHAUSTED, why.text);
            return;
        }
        enum err err = source->fill(source->ctx, stream->bytes + stream->to, room, &len);
        if (err == ERR_AGAIN) {
            if (!source->wait(source->ctx, pump_soon, stream)) {
                pump_soon(stream);
            }
            return;
        }
        if (err != ERR_OK) {
            fail(stream);
            return;
        }
        stream->to += len;
        stream->left -= len;
        take_header(stream);
        if (stream->left > 0 && stream->to == stream->cap) {
            send_rows(stream);
        }
    }
    if (stream->left == 0) {
        send_last(stream);
        end_reading(stream);
        rpc__finish(stream->call, GRPC_OK, NULL);
    }
}

static void on_again(struct timer *timer)
{
    pump(CONTAINER_OF(timer, struct range_stream, again));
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
        stream->left = request->source.len;
        buffer_new(stream, MESSAGE_BYTES, SLICE_EMPTY);
        pump(stream);
    } else {
        buffer_new(stream, request->reply.len, request->reply);
        put_head(stream, 0);
        give(stream, stream->to);
        rpc__finish(stream->call, GRPC_OK, NULL);
    }
}

/* ---- the handler ----------------------------------------------------------------------------- */

/* Compatibility: what etcd 3.7 refuses, in its words. A target without an order is taken, and sorts as in
 * a Range: the whole reply, where etcd sorts each message by itself. */
static const char *unsupported(const Etcdserverpb__RangeRequest *range)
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
    if (status == STATUS_OK && unsupported(range) != NULL) {
        rpc__finish(call, GRPC_UNIMPLEMENTED, unsupported(range));
        return;
    }
    struct range_stream *stream = ARENA_NEW(arena, struct range_stream);
    stream->call = call;
    timer_init(&stream->again, on_again);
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
    if (stream != NULL && stream->is_reading && !timer_running(&stream->again)) {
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
        api__cancel(rpc__api(call), &stream->request, rpc__cancel_status(why));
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
