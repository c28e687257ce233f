/* The operations with which the owner of an HTTP/2 session sends frames; h2.h documents them. nghttp2 queues the
 * frames until h2_send().
 *
 * The "usual" response is the fixed header block and trailers of a successful call. The owner has encoded them in
 * advance (h2_options.usual), so that nghttp2 need not do so for each response. */
#include "codec/http/h2_priv.h"

#include "base/uninitialized.h"

#define FIELDS_MAX 512

/* Converts the fields to nghttp2's type. Static fields are not copied, and those whose value changes with each
 * request (is_passing) are kept out of the HPACK table. */
static void to_nghttp2_fields(const struct h2_field *fields, size_t count, nghttp2_nv *out)
{
    ASSERT(count <= FIELDS_MAX);
    for (size_t i = 0; i < count; i++) {
        /* The union casts away const: nghttp2 only reads the bytes, but its type is also used for receiving. */
        union {
            const uint8_t *in;
            uint8_t *out;
        } name = {fields[i].name.data}, value = {fields[i].value.data};
        out[i] = (nghttp2_nv){
            .name = name.out,
            .value = value.out,
            .namelen = fields[i].name.len,
            .valuelen = fields[i].value.len,
            .flags = fields[i].is_static
                         ? NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE
                         : NGHTTP2_NV_FLAG_NONE,
        };
        out[i].flags |= fields[i].is_passing ? NGHTTP2_NV_FLAG_NO_INDEX : NGHTTP2_NV_FLAG_NONE;
    }
}

void h2_respond(struct h2 *h2, int32_t id, const struct h2_field *fields, size_t count,
                bool has_body)
{
    UNINITIALIZED nghttp2_nv values[FIELDS_MAX];
    to_nghttp2_fields(fields, count, values);
    int rv =
        nghttp2_submit_response(h2->session, id, values, count, has_body ? &h2__provider : NULL);
    ASSERT(rv == 0);
}

void h2_respond_usual(struct h2 *h2, int32_t id)
{
    struct h2_stream *stream = h2__stream_of(h2, id);
    ASSERT(stream != NULL && h2->options.usual.head.len > 0);
    stream->head_is_usual = true;
    /* Submit an empty header block. h2.c substitutes the encoded one when it writes the frame. */
    int rv = nghttp2_submit_response(h2->session, id, NULL, 0, &h2__provider);
    ASSERT(rv == 0);
}

int32_t h2_request(struct h2 *h2, const struct h2_field *fields, size_t count, bool has_body,
                   void *stream)
{
    UNINITIALIZED nghttp2_nv values[FIELDS_MAX];
    to_nghttp2_fields(fields, count, values);
    struct h2_stream *h2_stream = h2__stream_new(h2, stream);
    int32_t id = nghttp2_submit_request(h2->session, NULL, values, count,
                                        has_body ? &h2__provider : NULL, h2_stream);
    ASSERT(id > 0 || id == NGHTTP2_ERR_STREAM_ID_NOT_AVAILABLE);
    if (id < 0) {
        h2__stream_free(h2, h2_stream);
        return 0;
    }
    return id;
}

void h2_trailers(struct h2 *h2, int32_t id, const struct h2_field *fields, size_t count)
{
    UNINITIALIZED nghttp2_nv values[FIELDS_MAX];
    to_nghttp2_fields(fields, count, values);
    int rv = nghttp2_submit_trailer(h2->session, id, values, count);
    ASSERT(rv == 0);
}

void h2_resume(struct h2 *h2, int32_t id)
{
    /* NGHTTP2_ERR_INVALID_ARGUMENT means that the stream is not deferred, so its data will be pulled anyway. */
    nghttp2_session_resume_data(h2->session, id);
}

void h2_reset(struct h2 *h2, int32_t id, enum h2_code code)
{
    int rv = nghttp2_submit_rst_stream(h2->session, NGHTTP2_FLAG_NONE, id, (uint32_t)code);
    ASSERT(rv == 0);
}

void h2_abandon_read(struct h2 *h2, int32_t id)
{
    struct h2_stream *stream = h2__stream_of(h2, id);
    ASSERT(stream != NULL);
    stream->is_read_only = true;
    h2_reset(h2, id, H2_REFUSED_STREAM);
}

void h2_consume(struct h2 *h2, int32_t id, size_t len)
{
    struct h2_stream *stream = h2__stream_of(h2, id);
    if (stream != NULL) {
        stream->kept -= MIN(len, stream->kept);
    }
    nghttp2_session_consume_stream(h2->session, id, len);
}

void h2_widen(struct h2 *h2, int32_t id, uint32_t size, bool is_fixed)
{
    struct h2_stream *stream = h2__stream_of(h2, id);
    ASSERT(size <= INT32_MAX);
    if (stream == NULL) {
        return;
    }
    stream->window.is_fixed = is_fixed;
    if (size > stream->window.size) {
        stream->window.size = size;
        int rv = nghttp2_session_set_local_window_size(h2->session, NGHTTP2_FLAG_NONE, id,
                                                       (int32_t)size);
        ASSERT(rv == 0);
    }
}

void h2_urgency(struct h2 *h2, int32_t id, uint32_t urgency)
{
    nghttp2_extpri priority = {.urgency = urgency, .inc = 1};
    ASSERT(urgency <= NGHTTP2_EXTPRI_URGENCY_LOW);
    nghttp2_session_change_extpri_stream_priority(h2->session, id, &priority, 1);
}

uint32_t h2_peer_streams_max(struct h2 *h2)
{
    return nghttp2_session_get_remote_settings(h2->session,
                                               NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
}

void h2_ping(struct h2 *h2)
{
    int rv = nghttp2_submit_ping(h2->session, NGHTTP2_FLAG_NONE, NULL);
    ASSERT(rv == 0);
}

bool h2_owes_pong(const struct h2 *h2)
{
    return h2->owes_pong;
}

void h2_pong(struct h2 *h2)
{
    if (!h2->owes_pong) {
        return;
    }
    h2->owes_pong = false;
    int rv = nghttp2_submit_ping(h2->session, NGHTTP2_FLAG_ACK, h2->ping);
    ASSERT(rv == 0 || rv == NGHTTP2_ERR_FLOODED);
    if (rv == NGHTTP2_ERR_FLOODED) { /* the peer does not read the acknowledgments */
        h2_terminate(h2, H2_ENHANCE_YOUR_CALM, "received too many HTTP/2 control frames");
    }
}

/* Queues a GOAWAY. Its last stream ID never exceeds that of an earlier one (RFC 9113 section 6.8). */
void h2__goaway(struct h2 *h2, enum h2_code code, struct slice debug)
{
    int32_t last = nghttp2_session_get_last_proc_stream_id(h2->session);
    h2->goaway_id = MIN(last, h2->goaway_id);
    int rv = nghttp2_submit_goaway(h2->session, NGHTTP2_FLAG_NONE, h2->goaway_id, (uint32_t)code,
                                   debug.data, debug.len);
    ASSERT(rv == 0 || rv == NGHTTP2_ERR_INVALID_ARGUMENT);
}

void h2_shutdown(struct h2 *h2)
{
    /* A second call does nothing. It happens if the server stops while this connection is already draining. */
    if (h2_is_draining(h2)) {
        return;
    }
    h2->drain = H2_DRAIN_NOTICE;
    /* Queue the first GOAWAY; enum h2_drain lists the later steps. If either side has already sent a GOAWAY, this
     * sends nothing, and the session ends with its last stream. */
    int rv = nghttp2_submit_shutdown_notice(h2->session);
    ASSERT(rv == 0);
}

bool h2_is_draining(const struct h2 *h2)
{
    return h2->drain != H2_DRAIN_NONE;
}

const char *h2_take_violation(struct h2 *h2)
{
    const char *violation = h2->violation;
    h2->violation = NULL;
    return violation;
}

void h2_terminate(struct h2 *h2, enum h2_code code, const char *debug)
{
    h2->violation = debug;
    if (!h2->is_over) {
        h2->is_over = true;
        h2__goaway(h2, code, slice_str(debug));
    }
}
