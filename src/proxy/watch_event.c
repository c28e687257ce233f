/* A message is the header, the id of the watch, and the events. Only the id differs between receivers: header and
 * events are encoded once, and large events are sent from where they lie, shared by all. */
#include "proxy/watch_feed.h"

#include "base/mem.h"
#include "codec/proto/pb.h"
#include "codec/proto/pbwire.h"

enum {
    RESPONSE_HEADER = 1,
    RESPONSE_WATCH_ID = 2,
    RESPONSE_FRAGMENT = 7,
    RESPONSE_EVENTS = 11,
};

/* Length at which events are cut into fragments, as etcd does with its usual limits: 1.5 MiB of a
 * request, and 512 KiB around it. */
#define FRAGMENT_MAX ((size_t)2 * 1024 * 1024)
#define HEAD_MAX ((size_t)128) /* of a message before its events */
/* A longer message is shared if it will wait in the queue: a copy is faster, but takes more memory than a reference. */
#define STALLED_COPY_MAX ((size_t)512)
/* Upstream etcd cuts a response at this many revisions (watchBatchMaxRevs), but still names its current
 * revision in the header. A client that resumed after that revision would lose the remaining events. */
#define UPSTREAM_BATCH_REVISIONS 1000

/* Events, encoded; shared by those who are being sent them. */
struct news_body {
    size_t refs;
    struct buf bytes;
};

static void body_unref(void *ctx)
{
    struct news_body *body = ctx;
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

static struct news_body *body_new(const struct watch_news *news, unsigned flags, int64_t from)
{
    struct news_body *body = NEW(struct news_body);
    body->refs = 1;
    for (size_t i = 0; i < news->response->n_events; i++) {
        Mvccpb__Event event = *news->response->events[i];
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

void watch_news_init(struct watch_news *news, const Etcdserverpb__WatchResponse *response)
{
    *news = (struct watch_news){.response = response, .revision_count = count_revisions(response)};
    if (response->n_events > 0) {
        news->first = response->events[0]->kv->mod_revision;
        news->last = response->events[response->n_events - 1]->kv->mod_revision;
    }
    if (response->header != NULL) {
        Etcdserverpb__ResponseHeader header = *response->header;
        if (news->revision_count == UPSTREAM_BATCH_REVISIONS) {
            header.revision = news->last;
        }
        size_t size = pb_size(&header);
        uint8_t *at = buf_extend(&news->header, pbwire_bytes_size(RESPONSE_HEADER, size));
        pb_put(pbwire_put_head(at, RESPONSE_HEADER, size), size, &header);
    }
}

void watch_news_fini(struct watch_news *news)
{
    for (size_t i = 0; i < RECEIVER_LOOKS; i++) {
        if (news->bodies[i] != NULL) {
            body_unref(news->bodies[i]);
        }
    }
    buf_fini(&news->header);
}

/* ---- sending --------------------------------------------------------------------------------- */

static void send(struct grpc_call *call, struct slice head, struct slice events,
                 struct news_body *body)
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
        size_t with_it = (size_t)(it.next - events.data);
        if (len > 0 && with_it + HEAD_MAX >= FRAGMENT_MAX) {
            break;
        }
        len = with_it;
    }
    return len;
}

void watch_news_send(struct watch_news *news, const struct receiver *receiver)
{
    unsigned looks = receiver->flags % RECEIVER_LOOKS;
    bool is_usual = receiver->next <= news->first;
    struct news_body *body = is_usual && news->bodies[looks] != NULL
                                 ? news->bodies[looks]
                                 : body_new(news, looks, is_usual ? news->first : receiver->next);
    struct slice events = buf_slice(&body->bytes);
    uint8_t head[HEAD_MAX];
    ASSERT(news->header.len + 2 * (1 + PBWIRE_VARINT_MAX) <= HEAD_MAX);
    while (events.len > 0) {
        uint8_t *at = head;
        bool may_cut = (receiver->flags & RECEIVER_FRAGMENT) != 0 && events.len >= FRAGMENT_MAX;
        size_t len = may_cut ? fragment_len(events) : events.len;
        if (news->header.len > 0) {
            memcpy(at, news->header.data, news->header.len);
            at += news->header.len;
        }
        at =
            receiver->id == 0 ? at : pbwire_put_uint(at, RESPONSE_WATCH_ID, (uint64_t)receiver->id);
        at = len == events.len ? at : pbwire_put_uint(at, RESPONSE_FRAGMENT, 1);
        send(receiver->call, slice_of(head, (size_t)(at - head)), slice_of(events.data, len), body);
        events = slice_skip(events, len);
    }
    if (is_usual) {
        news->bodies[looks] = body;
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
