/* Encodes and sends watch responses to the proxy's clients. A response consists of a header, the watch ID and
 * the events. Only the ID differs between receivers, so the header and the events are encoded once, and large
 * events are shared instead of copied. */
#include "proxy/watch_feed.h"

#include "base/mem.h"
#include "codec/proto/pb.h"
#include "codec/proto/pbwire.h"

/* Field numbers of etcdserverpb.WatchResponse. */
enum {
    RESPONSE_HEADER = 1,
    RESPONSE_WATCH_ID = 2,
    RESPONSE_FRAGMENT = 7,
    RESPONSE_EVENTS = 11,
};

/* Responses are fragmented at this size, as upstream does with its default limits: 1.5 MiB per request plus 512
 * KiB of overhead. */
#define FRAGMENT_MAX ((size_t)2 * 1024 * 1024)
/* the encoded header, watch ID and fragment flag of a response */
#define HEAD_BYTES_MAX ((size_t)128)
/* While a client's queue is full, longer messages are queued by reference: a copy is faster, but takes more memory. */
#define STALLED_COPY_MAX ((size_t)512)
/* Upstream etcd cuts a response at this many revisions (watchBatchMaxRevs), but still names its current
 * revision in the header. A client that resumed after that revision would lose the remaining events. */
#define UPSTREAM_BATCH_REVISIONS 1000

/* Encoded events, shared by the responses that contain them. */
struct batch_body {
    size_t refs;
    struct buf bytes;
};

static void body_unref(void *ctx)
{
    struct batch_body *body = ctx;
    if (--body->refs == 0) {
        buf_fini(&body->bytes);
        mem_free(body);
    }
}

/* ---- encoding -------------------------------------------------------------------------------- */

static bool is_wanted(const Mvccpb__Event *event, unsigned flags)
{
    unsigned unwanted =
        event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE ? RECEIVER_NO_DELETE : RECEIVER_NO_PUT;
    return (flags & unwanted) == 0;
}

/* Encodes the batch's events from revision `from` on, with the filters and prev_kv setting in `flags`. */
static struct batch_body *body_new(const struct feed_batch *batch, unsigned flags, int64_t from)
{
    struct batch_body *body = NEW(struct batch_body);
    body->refs = 1;
    for (size_t i = 0; i < batch->response->n_events; i++) {
        Mvccpb__Event event = *batch->response->events[i];
        if (event.kv->mod_revision < from || !is_wanted(&event, flags)) {
            continue;
        }
        if ((flags & RECEIVER_PREV_KV) == 0) {
            event.prev_kv = NULL;
        }
        size_t size = pb_size(&event);
        uint8_t *at = buf_extend(&body->bytes, pbwire_bytes_size(RESPONSE_EVENTS, size));
        pb_put(pbwire_put_head(at, RESPONSE_EVENTS, size), size, &event);
    }
    return body;
}

static size_t count_revisions(const Etcdserverpb__WatchResponse *response)
{
    size_t count = 0;
    for (size_t i = 0; i < response->n_events; i++) {
        count += i == 0 ||
                 response->events[i]->kv->mod_revision != response->events[i - 1]->kv->mod_revision;
    }
    return count;
}

void feed_batch_init(struct feed_batch *batch, const Etcdserverpb__WatchResponse *response)
{
    *batch = (struct feed_batch){.response = response, .revision_count = count_revisions(response)};
    if (response->n_events > 0) {
        batch->first = response->events[0]->kv->mod_revision;
        batch->last = response->events[response->n_events - 1]->kv->mod_revision;
    }
    if (response->header != NULL) {
        Etcdserverpb__ResponseHeader header = *response->header;
        /* The response may have been cut, so claim no revision after its last event. */
        if (batch->revision_count == UPSTREAM_BATCH_REVISIONS) {
            header.revision = batch->last;
        }
        size_t size = pb_size(&header);
        uint8_t *at = buf_extend(&batch->header, pbwire_bytes_size(RESPONSE_HEADER, size));
        pb_put(pbwire_put_head(at, RESPONSE_HEADER, size), size, &header);
    }
}

void feed_batch_fini(struct feed_batch *batch)
{
    for (size_t i = 0; i < RECEIVER_ENCODINGS; i++) {
        if (batch->bodies[i] != NULL) {
            body_unref(batch->bodies[i]);
        }
    }
    buf_fini(&batch->header);
}

/* ---- sending --------------------------------------------------------------------------------- */

/* Queues `head` followed by `events`, which lie in `body`. A small message is copied; a large one references `body`. */
static void send_message(struct grpc_call *call, struct slice head, struct slice events,
                         struct batch_body *body)
{
    size_t len = head.len + events.len;
    size_t copy_max = grpc_call_queued(call) < GRPC_SEND_HIGH ? GRPC_ROOM_MAX : STALLED_COPY_MAX;
    uint8_t *at = len <= copy_max ? grpc_call_send_room(call, len) : NULL;
    proxy__sent(call);
    if (at != NULL) {
        memcpy(at, head.data, head.len);
        memcpy(at + head.len, events.data, events.len);
        return;
    }
    void *copy = mem_dup(head.data, head.len);
    const struct grpc_chunk chunks[] = {
        {.bytes = slice_of(copy, head.len), .release = mem_free, .ctx = copy},
        {.bytes = events, .release = body_unref, .ctx = body},
    };
    body->refs++;
    grpc_call_send_chunks(call, chunks, ARRAY_LEN(chunks));
}

/* Length of the next fragment: as many whole events from the beginning as fit, but at least one. */
static size_t fragment_len(struct slice events)
{
    struct pbwire_iter it = pbwire_iter_init(events);
    struct pbwire_field field;
    size_t len = 0;
    while (pbwire_next(&it, &field)) {
        size_t len_with_event = (size_t)(it.next - events.data);
        if (len > 0 && len_with_event + HEAD_BYTES_MAX >= FRAGMENT_MAX) {
            break;
        }
        len = len_with_event;
    }
    return len;
}

void feed_batch_send(struct feed_batch *batch, const struct receiver *receiver)
{
    /* the low bits: prev_kv and the filters */
    unsigned encoding = receiver->flags % RECEIVER_ENCODINGS;
    /* A body with all events is cached in the batch for other receivers. One that starts later is used only once. */
    bool wants_whole_batch = receiver->next <= batch->first;
    struct batch_body *body =
        wants_whole_batch && batch->bodies[encoding] != NULL
            ? batch->bodies[encoding]
            : body_new(batch, encoding, wants_whole_batch ? batch->first : receiver->next);
    struct slice events = buf_slice(&body->bytes);
    uint8_t head[HEAD_BYTES_MAX];
    ASSERT(batch->header.len + 2 * (1 + PBWIRE_VARINT_MAX) <= HEAD_BYTES_MAX);
    while (events.len > 0) {
        uint8_t *at = head;
        bool must_fragment =
            (receiver->flags & RECEIVER_FRAGMENT) != 0 && events.len >= FRAGMENT_MAX;
        size_t len = must_fragment ? fragment_len(events) : events.len;
        if (batch->header.len > 0) {
            memcpy(at, batch->header.data, batch->header.len);
            at += batch->header.len;
        }
        at =
            receiver->id == 0 ? at : pbwire_put_uint(at, RESPONSE_WATCH_ID, (uint64_t)receiver->id);
        at = len == events.len ? at : pbwire_put_uint(at, RESPONSE_FRAGMENT, 1);
        send_message(receiver->call, slice_of(head, (size_t)(at - head)),
                     slice_of(events.data, len), body);
        events = slice_skip(events, len);
    }
    if (wants_whole_batch) {
        batch->bodies[encoding] = body;
    } else {
        body_unref(body);
    }
}

void watch_send(struct grpc_call *call, const Etcdserverpb__WatchResponse *response)
{
    struct buf message = {0};
    pb_encode(response, &message);
    proxy__sent(call);
    grpc_call_send_copy(call, buf_slice(&message));
    buf_fini(&message);
}
