/* nghttp2 does the protocol. What is added here:
 *
 *   - our allocator (h2_mem.h);
 *   - DATA by reference: pull() promises a length, write() moves the bytes behind the frame header;
 *   - limits on header blocks;
 *   - receive windows that grow during a bulk transfer;
 *   - budgets, and what a peer may not say on a stream that is over (h2_guard.h);
 *   - the server's refusal of a very long field, which ends only its stream (h2_long.h);
 *   - the server's check of header blocks (h2_fields.h) and of content-length against DATA;
 *   - header blocks of usual answers as they are given (h2.h): a third of what nghttp2 takes for an
 *     answer is the look-up of fields that are always the same;
 *   - RST_STREAM(NO_ERROR) after a complete answer to a request that is not complete, as
 *     RFC 9113 section 8.1 allows and grpc-go does.
 *
 * CONTINUATION frames: nghttp2 itself ends a session after 8 of them in one header block (Debian's
 * 1.52 has the fix of CVE-2024-28182). SETTINGS and PING acknowledgements that the peer does not
 * read are bounded by nghttp2 too (1000). */
#include "codec/http/h2_peek.h"
#include "codec/http/h2_priv.h"

#include "base/mem.h"

#define FRAME_HEAD_LEN 9

/* The payload tells the PING of a shutdown from a keepalive that was sent before it. */
static const uint8_t drain_ping[8] = {'s', 'h', 'u', 't', 'd', 'o', 'w', 'n'};

/* nghttp2 has it from 1.67 on, and the library at run time may be newer than these headers. */
__attribute__((weak)) void nghttp2_option_set_glitch_rate_limit(nghttp2_option *option,
                                                                uint64_t burst, uint64_t rate);

/* ---- streams ---------------------------------------------------------------------------- */

struct h2_stream *h2__stream_new(struct h2 *h2, void *owner)
{
    struct h2_stream *stream = h2_mem_zalloc(h2->options.memory, sizeof(*stream));
    stream->owner = owner;
    stream->window.size = h2->options.stream_window;
    stream->length_left = H2_LENGTH_NONE;
    stream->opened_at = h2->now_ns;
    list_add_tail(&h2->streams, &stream->link);
    return stream;
}

void h2__stream_free(struct h2 *h2, struct h2_stream *stream)
{
    h2->long_heads -= stream->long_head;
    list_del(&stream->link);
    h2_mem_free(h2->options.memory, stream);
}

static void stream_close(struct h2 *h2, int32_t id, uint32_t code)
{
    struct h2_stream *stream = h2__stream_of(h2, id);
    if (stream != NULL) {
        void *owner = stream->owner;
        nghttp2_session_set_stream_user_data(h2->session, id, NULL);
        if (h2->block_stream == stream) {
            h2->block_stream = NULL;
        }
        h2__stream_free(h2, stream);
        h2->handler.closed(owner, code);
    }
}

/* RFC 9113 section 8.1.1: malformed is an error of the stream. */
static void malformed(struct h2 *h2, int32_t id)
{
    struct h2_stream *stream = h2__stream_of(h2, id);
    if (stream != NULL) {
        stream->is_malformed = true;
    }
    h2->resets_due++;
    nghttp2_submit_rst_stream(h2->session, NGHTTP2_FLAG_NONE, id, NGHTTP2_PROTOCOL_ERROR);
}

/* ---- header blocks ---------------------------------------------------------------------- */

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    struct h2 *h2 = user;
    h2->block_bytes = 0;
    h2->block_count = 0;
    bool is_request =
        frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST;
    h2_fields_init(&h2->fields, !is_request);
    if (!is_request) {
        h2->block_stream = h2__stream_of(h2, frame->hd.stream_id);
        return 0;
    }
    h2->block_stream = NULL;
    int32_t id = frame->hd.stream_id;
    /* nghttp2 honors a GOAWAY only once it has left. */
    void *owner = h2->is_over || id > h2->goaway_id ? NULL : h2->handler.open(h2->ctx, id);
    if (owner == NULL) {
        nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, id, NGHTTP2_REFUSED_STREAM);
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    h2->accepted_id = id;
    h2->block_stream = h2__stream_new(h2, owner);
    nghttp2_session_set_stream_user_data(session, id, h2->block_stream);
    return 0;
}

/* Tokens are long. Few clients have such, and who opens many streams with them is no client. */
static bool is_too_large(const struct h2 *h2)
{
    return h2->block_count > h2->options.header_count_max ||
           h2->block_bytes > h2->options.header_bytes_max ||
           (h2->block_bytes > H2_LONG_HEAD && h2->long_heads + h2->block_bytes > H2_LONG_HEADS_MAX);
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_len, const uint8_t *value, size_t value_len, uint8_t, void *user)
{
    struct h2 *h2 = user;
    struct slice field_name = slice_of(name, name_len);
    struct slice field_value = slice_of(value, value_len);
    h2->block_count++;
    h2->block_bytes += (uint32_t)(name_len + value_len + 32);
    if (is_too_large(h2)) {
        nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id,
                                  NGHTTP2_FRAME_SIZE_ERROR);
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    if (!h2->options.is_client && !h2_fields_add(&h2->fields, field_name, field_value)) {
        malformed(h2, frame->hd.stream_id);
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    if (h2->block_stream != NULL) {
        h2->handler.field(h2->block_stream->owner, field_name, field_value);
    }
    return 0;
}

/* END_STREAM before the content-length is reached. */
static bool is_short(const struct h2_stream *stream)
{
    return stream->length_left != H2_LENGTH_NONE && stream->length_left != 0;
}

static void on_headers_done(struct h2 *h2, struct h2_stream *stream, const nghttp2_frame *frame)
{
    bool is_first =
        frame->headers.cat == NGHTTP2_HCAT_REQUEST || frame->headers.cat == NGHTTP2_HCAT_RESPONSE;
    /* A client's final response after a 1xx one, and trailers, both have category HEADERS; both
     * are told apart by who has seen a final status. Trailers always end the stream. */
    bool is_end = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    if (!h2->options.is_client && !h2_fields_finish(&h2->fields, is_end)) {
        malformed(h2, frame->hd.stream_id);
        return;
    }
    if (is_first) {
        stream->length_left = h2->fields.length;
        stream->long_head = h2->block_bytes > H2_LONG_HEAD ? h2->block_bytes : 0;
        h2->long_heads += stream->long_head;
    }
    h2->handler.headers(stream->owner, !is_first && is_end);
}

static void on_message_frame(struct h2 *h2, const nghttp2_frame *frame)
{
    int32_t id = frame->hd.stream_id;
    struct h2_stream *stream = h2__stream_of(h2, id);
    if (stream == NULL || stream->is_malformed) {
        return;
    }
    bool is_end = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    if (is_end && is_short(stream)) {
        malformed(h2, id);
        return;
    }
    if (frame->hd.type == NGHTTP2_HEADERS) {
        on_headers_done(h2, stream, frame);
    }
    if (is_end && !stream->is_malformed) {
        h2->handler.end(stream->owner);
    }
}

/* ---- other events ----------------------------------------------------------------------- */

static bool has_setting(const nghttp2_settings *settings, int32_t id)
{
    for (size_t i = 0; i < settings->niv; i++) {
        if (settings->iv[i].settings_id == id) {
            return true;
        }
    }
    return false;
}

static void on_settings(struct h2 *h2, const nghttp2_settings *settings)
{
    if (has_setting(settings, NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE)) {
        h2->has_new_window = true;
    }
    if (has_setting(settings, NGHTTP2_SETTINGS_HEADER_TABLE_SIZE)) {
        h2->owes_table_size = true;
    }
}

static void on_goaway(struct h2 *h2, const nghttp2_goaway *goaway)
{
    if (h2->handler.goaway != NULL) {
        h2->handler.goaway(h2->ctx, goaway->last_stream_id, goaway->error_code,
                           slice_of(goaway->opaque_data, goaway->opaque_data_len));
    }
}

/* The budget of resets: see h2.h. nghttp2 closes the stream after this. */
static void on_reset_recv(struct h2 *h2, int32_t id)
{
    const struct h2_stream *stream = h2__stream_of(h2, id);
    if (stream == NULL || h2->options.is_client || stream->has_responded ||
        h2->now_ns - stream->opened_at >= H2_RESET_AGE_NS) {
        return;
    }
    if (!h2_guard_reset_take(&h2->guard, h2->now_ns)) {
        h2_terminate(h2, H2_ENHANCE_YOUR_CALM, "too many HTTP/2 streams were reset");
    }
}

static void on_ping_recv(struct h2 *h2, const nghttp2_ping *ping)
{
    bool is_ack = (ping->hd.flags & NGHTTP2_FLAG_ACK) != 0;
    if (!is_ack && h2->options.holds_pongs) {
        h2_pong(h2);
        memcpy(h2->ping, ping->opaque_data, sizeof(h2->ping));
        h2->owes_pong = !h2->is_over;
    }
    if (is_ack && h2->drain == H2_DRAIN_PING &&
        memcmp(ping->opaque_data, drain_ping, sizeof(drain_ping)) == 0) {
        h2->drain = H2_DRAIN_ACKED;
    }
    if (h2->handler.ping != NULL) {
        h2->handler.ping(h2->ctx, is_ack);
    }
}

static int on_frame_recv(nghttp2_session *, const nghttp2_frame *frame, void *user)
{
    struct h2 *h2 = user;
    switch (frame->hd.type) {
    case NGHTTP2_HEADERS:
    case NGHTTP2_DATA:
        on_message_frame(h2, frame);
        break;
    case NGHTTP2_RST_STREAM:
        on_reset_recv(h2, frame->hd.stream_id);
        break;
    case NGHTTP2_SETTINGS:
        on_settings(h2, &frame->settings);
        break;
    case NGHTTP2_PING:
        on_ping_recv(h2, &frame->ping);
        break;
    case NGHTTP2_GOAWAY:
        on_goaway(h2, &frame->goaway);
        break;
    default:
        break;
    }
    return 0;
}

/* Counts `len` bytes of DATA against the content-length. False: more than was said. */
static bool length_take(struct h2_stream *stream, size_t len)
{
    if (stream->length_left == H2_LENGTH_NONE) {
        return true;
    }
    if (len > stream->length_left) {
        return false;
    }
    stream->length_left -= len;
    return true;
}

/* Counts `len` received bytes for the window of stream `id`, or of the connection if `id` is 0.
 * grpc-go measures the bandwidth-delay product with pings instead. That is not needed here: TCP
 * limits what is in flight, and a large window costs memory only when a reader stops. */
static void window_grow(struct h2 *h2, int32_t id, struct h2_window *window, size_t len)
{
    uint32_t max = h2->options.window_max;
    window->received += len;
    if (window->is_fixed || window->size >= max || window->received < window->size) {
        return;
    }
    window->size = window->size < max / 2 ? 2 * window->size : max;
    window->received = 0;
    int rv = nghttp2_session_set_local_window_size(h2->session, NGHTTP2_FLAG_NONE, id,
                                                   (int32_t)window->size);
    ASSERT(rv == 0);
}

static int on_data_chunk(nghttp2_session *session, uint8_t, int32_t id, const uint8_t *data,
                         size_t len, void *user)
{
    struct h2 *h2 = user;
    struct h2_stream *stream = h2__stream_of(h2, id);
    if (stream != NULL && !stream->is_malformed && !length_take(stream, len)) {
        malformed(h2, id);
    }
    window_grow(h2, 0, &h2->window, len);
    if (stream == NULL || stream->is_malformed) {
        nghttp2_session_consume(session, id, len);
    } else if (h2->handler.data(stream->owner, slice_of(data, len))) {
        nghttp2_session_consume(session, id, len);
        window_grow(h2, id, &stream->window, len);
    } else {
        stream->kept += len;
        bool is_behind = stream->kept > stream->window.size / 4;
        stream->window.received = is_behind ? 0 : stream->window.received + len;
        /* What one stream keeps must not stop the others. */
        nghttp2_session_consume_connection(session, len);
    }
    return 0;
}

static int on_stream_close(nghttp2_session *, int32_t id, uint32_t code, void *user)
{
    stream_close(user, id, code);
    return 0;
}

/* nghttp2 answers it with a reset, or ends the session. */
static int on_invalid_frame(nghttp2_session *, const nghttp2_frame *, int, void *user)
{
    struct h2 *h2 = user;
    h2->resets_due++;
    return 0;
}

/* RFC 9113 section 6.9.2: a changed initial window that takes a stream over the maximum is an error
 * of the connection; nghttp2 makes one of the stream of it. */
static void on_reset_send(struct h2 *h2, int32_t id, uint32_t code)
{
    if (code == NGHTTP2_REFUSED_STREAM && !h2->options.is_client) {
        const struct h2_stream *accepted = h2__stream_of(h2, id);
        ASSERT(accepted == NULL || accepted->is_read_only); /* The client will repeat it. */
    }
    if (code == NGHTTP2_FLOW_CONTROL_ERROR && h2->has_new_window) {
        h2_terminate(h2, H2_FLOW_CONTROL_ERROR,
                     "the initial window size makes a stream's window exceed 2^31 - 1");
    } else if (code != NGHTTP2_NO_ERROR && code != NGHTTP2_CANCEL &&
               !h2_guard_reset_take(&h2->guard, h2->now_ns)) {
        h2_terminate(h2, H2_ENHANCE_YOUR_CALM, "too many HTTP/2 streams were reset");
    }
}

/* Sees every GOAWAY, also those with which nghttp2 ends a session. */
static void on_goaway_send(struct h2 *h2, int32_t last_id)
{
    ASSERT(last_id >= h2->accepted_id); /* The client will repeat the later requests. */
    h2->goaway_id = last_id < h2->goaway_id ? last_id : h2->goaway_id;
    if (h2->drain == H2_DRAIN_NOTICE) {
        h2->drain = H2_DRAIN_PING;
        int rv = nghttp2_submit_ping(h2->session, NGHTTP2_FLAG_NONE, drain_ping);
        ASSERT(rv == 0);
    } else if (h2->drain == H2_DRAIN_FINAL) {
        h2->drain = H2_DRAIN_NONE;
    }
}

static int on_frame_send(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    struct h2 *h2 = user;
    if (frame->hd.type == NGHTTP2_RST_STREAM) {
        h2->resets_due -= h2->resets_due > 0;
        on_reset_send(h2, frame->hd.stream_id, frame->rst_stream.error_code);
        return 0;
    }
    if (frame->hd.type == NGHTTP2_GOAWAY) {
        on_goaway_send(h2, frame->goaway.last_stream_id);
    } else if (frame->hd.type == NGHTTP2_DATA) {
        h2_guard_data_sent(&h2->guard);
    } else if (h2->options.is_client && frame->hd.type == NGHTTP2_HEADERS) {
        h2_guard_request_sent(&h2->guard);
    }
    bool is_end = (frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA) &&
                  (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    if (is_end && !h2->options.is_client &&
        nghttp2_session_get_stream_remote_close(session, frame->hd.stream_id) == 0) {
        nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id,
                                  NGHTTP2_NO_ERROR);
    }
    return 0;
}

/* Queued and never sent: a request that met a GOAWAY, or whose headers did not fit. */
static int on_frame_not_send(nghttp2_session *, const nghttp2_frame *frame, int, void *user)
{
    struct h2 *h2 = user;
    if (h2->options.is_client && frame->hd.type == NGHTTP2_HEADERS &&
        frame->headers.cat == NGHTTP2_HCAT_REQUEST) {
        stream_close(h2, frame->hd.stream_id, NGHTTP2_REFUSED_STREAM);
    }
    return 0;
}

/* ---- bodies ---------------------------------------------------------------------------- */

/* Whether the trailers can leave behind this DATA frame, in the same write: on_send_data() follows
 * at once unless the output is full. */
static bool usual_fits(const struct h2 *h2, size_t len)
{
    return len > 0 && h2->out->len < h2->out_limit && !h2->owes_table_size;
}

static void usual_end(struct h2 *h2, struct h2_stream *stream, int32_t id, size_t len,
                      uint32_t *flags)
{
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (usual_fits(h2, len)) {
        stream->end_is_usual = true;
        return;
    }
    *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
    h2_trailers(h2, id, h2->options.usual.fields, h2->options.usual.field_count);
}

static ssize_t on_read(nghttp2_session *, int32_t id, uint8_t *, size_t max, uint32_t *flags,
                       nghttp2_data_source *, void *user)
{
    struct h2 *h2 = user;
    struct h2_stream *stream = h2__stream_of(h2, id);
    if (stream == NULL) {
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    size_t len = 0;
    *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
    switch (h2->handler.pull(stream->owner, max, &len)) {
    case H2_PULL_MORE:
        ASSERT(len > 0);
        break;
    case H2_PULL_WAIT:
        return NGHTTP2_ERR_DEFERRED;
    case H2_PULL_END:
        *flags |= NGHTTP2_DATA_FLAG_EOF;
        break;
    case H2_PULL_TRAILERS:
        *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
        break;
    case H2_PULL_USUAL:
        usual_end(h2, stream, id, len, flags);
        break;
    case H2_PULL_FAIL:
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    ASSERT(len <= max);
    return (ssize_t)len;
}

const nghttp2_data_provider h2__provider = {.read_callback = on_read};

/* RFC 9113 section 6.2: a HEADERS frame with both pieces as its block. */
static void headers_append(struct outq *out, uint8_t flags, int32_t id, struct slice first,
                           struct slice second)
{
    size_t len = first.len + second.len;
    uint8_t head[FRAME_HEAD_LEN] = {
        (uint8_t)(len >> 16),
        (uint8_t)(len >> 8),
        (uint8_t)len,
        NGHTTP2_HEADERS,
        flags | NGHTTP2_FLAG_END_HEADERS,
    };
    put_be32(head + 5, (uint32_t)id);
    outq_append(out, head, sizeof(head));
    outq_append(out, first.data, first.len);
    outq_append(out, second.data, second.len);
}

static int on_send_data(nghttp2_session *, nghttp2_frame *frame, const uint8_t *head, size_t len,
                        nghttp2_data_source *, void *user)
{
    struct h2 *h2 = user;
    ASSERT(h2->out != NULL);
    ASSERT(frame->data.padlen == 0);
    struct h2_stream *stream = h2__stream_of(h2, frame->hd.stream_id);
    if (stream == NULL) {
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    if (h2->out->len >= h2->out_limit) {
        /* One call of mem_send sends DATA frames until it has something else to return: this is
         * the only place to stop it. The frame waits, with the bytes that pull() promised. */
        return NGHTTP2_ERR_WOULDBLOCK;
    }
    uint8_t own_head[FRAME_HEAD_LEN];
    memcpy(own_head, head, sizeof(own_head));
    if (stream->end_is_usual) {
        own_head[4] &= (uint8_t)~NGHTTP2_FLAG_END_STREAM;
    }
    outq_append(h2->out, own_head, sizeof(own_head));
    if (len > 0) {
        uint64_t before = h2->out->len;
        h2->handler.write(stream->owner, h2->out, len);
        ASSERT(h2->out->len == before + len);
    }
    if (stream->end_is_usual) {
        headers_append(h2->out, NGHTTP2_FLAG_END_STREAM, frame->hd.stream_id, SLICE_EMPTY,
                       h2->options.usual.trailers);
    }
    return 0;
}

/* ---- life ------------------------------------------------------------------------------ */

static nghttp2_session_callbacks *callbacks_new(void)
{
    nghttp2_session_callbacks *callbacks;
    int rv = nghttp2_session_callbacks_new(&callbacks);
    ASSERT(rv == 0);
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame_recv);
    nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(callbacks, on_invalid_frame);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data_chunk);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, on_frame_send);
    nghttp2_session_callbacks_set_on_frame_not_send_callback(callbacks, on_frame_not_send);
    nghttp2_session_callbacks_set_send_data_callback(callbacks, on_send_data);
    return callbacks;
}

static nghttp2_option *option_new(const struct h2_options *options)
{
    nghttp2_option *option;
    int rv = nghttp2_option_new(&option);
    ASSERT(rv == 0);
    nghttp2_option_set_no_auto_window_update(option, 1);
    nghttp2_option_set_no_closed_streams(option, 1);
    /* nghttp2's own limit counts the resets of ordinary calls too: off. */
    nghttp2_option_set_stream_reset_rate_limit(option, UINT64_MAX, UINT32_MAX);
    /* Its limit on glitches counts each DATA frame that was in flight when a request was refused. */
    if (nghttp2_option_set_glitch_rate_limit != NULL) {
        nghttp2_option_set_glitch_rate_limit(option, UINT64_MAX, UINT32_MAX);
    }
    nghttp2_option_set_no_auto_ping_ack(option, options->holds_pongs);
    if (options->is_client) {
        /* A grpc-message may end in a blank: grpc-go sends it as it is. */
        nghttp2_option_set_no_rfc9113_leading_and_trailing_ws_validation(option, 1);
    } else {
        nghttp2_option_set_no_http_messaging(option, 1); /* h2_fields.h instead */
    }
    return option;
}

static void submit_settings(struct h2 *h2)
{
    nghttp2_settings_entry entries[6];
    size_t count = 0;
    entries[count++] =
        (nghttp2_settings_entry){NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, h2->options.stream_window};
    entries[count++] = (nghttp2_settings_entry){NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE,
                                                h2->options.header_bytes_max};
    if (h2->options.is_client) {
        entries[count++] = (nghttp2_settings_entry){NGHTTP2_SETTINGS_ENABLE_PUSH, 0};
        if (h2->options.is_inspector) {
            entries[count++] = (nghttp2_settings_entry){H2_SETTING_INSPECTOR, 1};
        }
    } else {
        /* RFC 9218 instead of dependency trees: cheaper, and urgency does what we need. */
        entries[count++] = (nghttp2_settings_entry){NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1};
        if (h2->options.streams_max != UINT32_MAX) {
            entries[count++] = (nghttp2_settings_entry){NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS,
                                                        h2->options.streams_max};
        }
    }
    int rv = nghttp2_submit_settings(h2->session, NGHTTP2_FLAG_NONE, entries, count);
    ASSERT(rv == 0);
}

struct h2 *h2_new(const struct h2_options *options, const struct h2_handler *handler, void *ctx)
{
    struct h2 *h2 = NEW(struct h2);
    h2->handler = *handler;
    h2->ctx = ctx;
    h2->options = *options;
    h2->window.size = options->connection_window;
    h2->goaway_id = INT32_MAX;
    list_init(&h2->streams);
    h2_guard_init(&h2->guard, !options->is_client);
    h2_long_init(&h2->long_blocks, H2_LONG_STRING);
    nghttp2_session_callbacks *callbacks = callbacks_new();
    nghttp2_option *option = option_new(options);
    nghttp2_mem mem = h2_mem_of(options->memory);
    int rv = options->is_client
                 ? nghttp2_session_client_new3(&h2->session, callbacks, h2, option, &mem)
                 : nghttp2_session_server_new3(&h2->session, callbacks, h2, option, &mem);
    ASSERT(rv == 0);
    nghttp2_option_del(option);
    nghttp2_session_callbacks_del(callbacks);
    if (options->first_id != 0) {
        rv = nghttp2_session_set_next_stream_id(h2->session, options->first_id);
        ASSERT(rv == 0);
    }
    submit_settings(h2);
    rv = nghttp2_session_set_local_window_size(h2->session, NGHTTP2_FLAG_NONE, 0,
                                               (int32_t)options->connection_window);
    ASSERT(rv == 0);
    return h2;
}

void h2_free(struct h2 **h2_ptr)
{
    struct h2 *h2 = *h2_ptr;
    if (h2 == NULL) {
        return;
    }
    ASSERT(h2->out == NULL);
    nghttp2_session_del(h2->session);
    h2_long_fini(&h2->long_blocks);
    while (!list_empty(&h2->streams)) {
        h2__stream_free(h2, CONTAINER_OF(h2->streams.next, struct h2_stream, link));
    }
    mem_free(h2);
    *h2_ptr = NULL;
}

/* ---- bytes ----------------------------------------------------------------------------- */

static void feed_session(struct h2 *h2, struct slice in)
{
    while (in.len > 0 && !h2->is_over) {
        ssize_t taken = nghttp2_session_mem_recv(h2->session, in.data, in.len);
        if (taken < 0) {
            /* A bad preface, or more to acknowledge than nghttp2 keeps: no more is understood. */
            if (taken == NGHTTP2_ERR_FLOODED) {
                h2_terminate(h2, H2_ENHANCE_YOUR_CALM, "received too many HTTP/2 control frames");
            }
            h2->is_over = true;
            break;
        }
        in = slice_skip(in, (size_t)taken);
    }
}

static void feed(struct h2 *h2, struct slice in)
{
    if (h2->options.is_client || h2->options.header_bytes_max > H2_LONG_STRING) {
        feed_session(h2, in);
        return;
    }
    while (in.len > 0 && !h2->is_over) {
        feed_session(h2, h2_long_next(&h2->long_blocks, &in));
    }
}

/* Feeds what the guard lets pass of `in`. Returns how many bytes were consumed; 0: a frame head is incomplete, or
 * *out ends the session.
 *
 * A server feeds one HEADERS frame, or the frames in front of the next one. If those end the session, nghttp2 must
 * not see the later requests: it would refuse each of them after the GOAWAY. */
static size_t feed_next(struct h2 *h2, struct slice in, uint64_t now_ns, struct h2_verdict *out)
{
    size_t len = 0;
    size_t at = h2->options.is_client ? in.len : h2_guard_block(&h2->guard, in, &len);
    in.len = at > 0 ? at : len;
    in.len = h2_guard_pass(&h2->guard, in, now_ns, out);
    feed(h2, in);
    return in.len + out->drop;
}

/* Feeds all frames of `in`. An incomplete frame head at its end is kept in h2->rest. */
static void recv_frames(struct h2 *h2, struct slice in, struct h2_verdict *out)
{
    while (in.len > 0 && !h2->is_over && out->code == H2_NO_ERROR) {
        size_t done = feed_next(h2, in, h2->now_ns, out);
        in = slice_skip(in, done);
        if (done == 0 && out->code == H2_NO_ERROR) {
            ASSERT(in.len < sizeof(h2->rest));
            memcpy(h2->rest, in.data, in.len);
            h2->rest_len = in.len;
            return;
        }
        /* Resets are counted when they leave: the input of one turn may have provoked ten times as
         * many. */
        if (h2->resets_due > H2_RESETS_BURST) {
            *out =
                (struct h2_verdict){H2_ENHANCE_YOUR_CALM, "too many HTTP/2 streams were reset", 0};
        }
    }
}

/* Moves bytes from *in to h2->rest until the frame head there is complete. False: *in has ended before. */
static bool complete_head(struct h2 *h2, struct slice *in)
{
    for (;;) {
        size_t len = h2_guard_head_len(slice_of(h2->rest, h2->rest_len));
        if (len != 0 && h2->rest_len == len) {
            return true;
        }
        if (in->len == 0) {
            return false;
        }
        h2->rest[h2->rest_len++] = in->data[0];
        *in = slice_skip(*in, 1);
    }
}

FALLIBLE h2_recv(struct h2 *h2, struct slice in, uint64_t now_ns)
{
    struct h2_verdict verdict = {0};
    h2->now_ns = now_ns;
    if (h2->rest_len > 0 && complete_head(h2, &in)) {
        uint8_t head[GUARD_HEAD_MAX];
        struct slice whole = slice_of(head, h2->rest_len);
        memcpy(head, h2->rest, whole.len);
        h2->rest_len = 0;
        recv_frames(h2, whole, &verdict);
    }
    recv_frames(h2, in, &verdict);
    if (verdict.code != H2_NO_ERROR && nghttp2_session_want_read(h2->session) != 0) {
        h2_terminate(h2, verdict.code, verdict.why);
    }
    if (h2->is_over || nghttp2_session_want_read(h2->session) == 0) {
        return ERR_CLOSED;
    }
    return ERR_OK;
}

/* A HEADERS frame that nghttp2 has made. Its stream is gone when it was the last one. */
static void send_block(struct h2 *h2, const uint8_t *frame, size_t len)
{
    int32_t id = (int32_t)get_be32(frame + 5);
    struct h2_stream *stream = h2__stream_of(h2, id);
    struct slice block = slice_of(frame + FRAME_HEAD_LEN, len - FRAME_HEAD_LEN);
    h2->owes_table_size = false;
    if (stream != NULL) {
        stream->has_responded = true;
    }
    if (stream != NULL && stream->head_is_usual) {
        /* Nothing stands in it but, maybe, a new size of the table. */
        stream->head_is_usual = false;
        headers_append(h2->out, frame[4], id, block, h2->options.usual.head);
        return;
    }
    outq_append(h2->out, frame, len);
}

bool h2_send(struct h2 *h2, struct outq *out, size_t limit)
{
    ASSERT(h2->out == NULL);
    h2->out = out;
    h2->out_limit = limit;
    bool is_limited = false;
    if (h2->drain == H2_DRAIN_ACKED && !h2->is_over) {
        h2->drain = H2_DRAIN_FINAL;
        h2__goaway(h2, H2_NO_ERROR, SLICE_EMPTY);
    }
    if (h2->owes_pong && nghttp2_session_want_write(h2->session) != 0) {
        h2_pong(h2);
    }
    for (;;) {
        if (out->len >= limit) {
            is_limited = nghttp2_session_want_write(h2->session) != 0;
            break;
        }
        const uint8_t *data;
        ssize_t len = nghttp2_session_mem_send(h2->session, &data);
        if (len < 0) {
            h2->is_over = true;
            break;
        }
        if (len == 0) {
            is_limited = out->len >= limit && nghttp2_session_want_write(h2->session) != 0;
            break;
        }
        if (data[3] == NGHTTP2_HEADERS && !h2->options.is_client) {
            send_block(h2, data, (size_t)len);
        } else {
            outq_append(out, data, (size_t)len);
        }
    }
    h2->has_new_window = h2->has_new_window && is_limited;
    h2->out = NULL;
    return is_limited;
}

bool h2_is_done(const struct h2 *h2)
{
    return h2->is_over || (nghttp2_session_want_read(h2->session) == 0 &&
                           nghttp2_session_want_write(h2->session) == 0);
}

bool h2_is_owed(const struct h2 *h2)
{
    return h2_guard_is_owed(&h2->guard);
}
