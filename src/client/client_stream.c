/* A stream's states, and who moves it on:
 *
 *   CLOSED   not open, or ended
 *   STARTING to be sent in the next turn   the timer
 *   WAITING  no connection stands          an endpoint comes up, or the deadline
 *   LOGIN    a login is under way          its end, or the deadline
 *   RUNNING  sent to one endpoint          its end
 *
 * What is sent before it runs gathers in `unsent`. A stream that ends because its token is no
 * longer good waits for a new one when it is opened again. Other streams do not: the login may fail, and
 * their token may be good enough. */
#include "client/client_stream.h"

#include "base/mem.h"
#include "client/client_priv.h"

enum stream_state {
    STREAM_CLOSED,
    STREAM_STARTING,
    STREAM_WAITING,
    STREAM_LOGIN,
    STREAM_RUNNING,
};

/* Nothing refers to it any more. */
static void detach(struct client_stream *stream)
{
    stream->state = STREAM_CLOSED;
    list_del(&stream->link);
    timer_stop(stream->client->loop, &stream->timer);
    grpc_stream_free(&stream->stream);
    buf_fini(&stream->unsent);
}

static void stream_end(struct client_stream *stream, uint32_t status, const char *message)
{
    struct client *client = stream->client;
    struct buf kept = {0}; /* detach() frees what `message` may point into */
    struct buf error = {0};
    bool is_past = stream->deadline != UINT64_MAX && env_now_mono(client->env) >= stream->deadline;
    buf_append_str(&kept, message);
    client__error_text(status, message, is_past, &error);
    LOG_DEBUG(client->log, "stream ended", log_str("method", stream->path),
              log_error(buf_cstr(&error)));
    enum client_failure failure = client_failure_of(client, status, message, stream->had_token);
    if (failure == CLIENT_FAILURE_TOKEN) {
        client__stream_refuse_token(stream);
    }
    /* A response alone does not show progress, because it may be the rejection of a watch. */
    if (stream->state == STREAM_RUNNING && stream->has_responded &&
        loop_now(client->loop) - stream->sent_at >= CLIENT_IDLE_NS) {
        stream->rotation.tries = 0;
    }
    detach(stream);
    struct client_result result = {.status = status,
                                   .type = status_of_text(buf_cstr(&kept)),
                                   .failure = failure,
                                   .message = buf_cstr(&kept),
                                   .error = buf_cstr(&error)};
    if (status != GRPC_OK) {
        client__cause_on_failure(client, &result);
    }
    stream->handler->end(stream, &result);
    buf_fini(&kept);
    buf_fini(&error);
}

/* ---- the connection's side --------------------------------------------------------------- */

static void on_message(struct grpc_stream *grpc, struct slice message, void *ctx)
{
    struct client_stream *stream = ctx;
    ASSERT(stream->stream == grpc);
    stream->quiet_since = loop_now(stream->client->loop);
    stream->awaits_response = false;
    if (!stream->has_responded) {
        client__cause_on_success(stream->at);
    }
    stream->has_responded = true;
    stream->handler->message(stream, message);
}

static void on_end(struct grpc_stream *grpc, const struct grpc_result *result, void *ctx)
{
    struct client_stream *stream = ctx;
    ASSERT(stream->stream == grpc);
    client__cause_on_response(stream->at, result->message);
    if (stream->is_reopened && strcmp(result->message, CLIENT_LEADERLESS_ERROR) == 0) {
        client__stall_check(stream->at, loop_now(stream->client->loop));
    }
    stream_end(stream, result->status, result->message);
}

static void on_writable(struct grpc_stream *grpc, void *ctx)
{
    struct client_stream *stream = ctx;
    ASSERT(stream->stream == grpc);
    if (stream->handler->writable != NULL) {
        stream->handler->writable(stream);
    }
}

static const struct grpc_stream_handler grpc_events = {
    .message = on_message, .end = on_end, .writable = on_writable};

/* ---- sending it -------------------------------------------------------------------------- */

/* A response only moves `quiet_since`, so the timer may fire early. */
static mono_ns check_time(const struct client_stream *stream)
{
    return stream->quiet_since + (stream->awaits_response ? CLIENT_OVERDUE_NS : CLIENT_IDLE_NS);
}

static void watch_for_stall(struct client_stream *stream, bool awaits_response)
{
    stream->quiet_since = loop_now(stream->client->loop);
    stream->awaits_response = awaits_response;
    if (stream->is_reopened && stream->remote == NULL) {
        timer_start(stream->client->loop, &stream->timer, check_time(stream));
    }
}

static void check_for_stall(struct client_stream *stream)
{
    mono_ns now = loop_now(stream->client->loop);
    if (now < check_time(stream)) {
        timer_start(stream->client->loop, &stream->timer, check_time(stream));
        return;
    }
    client__stall_check(stream->at, now - (now - stream->quiet_since) / 2);
    watch_for_stall(stream, false);
}

static void send_unsent(struct client_stream *stream)
{
    struct reader reader = reader_init(buf_slice(&stream->unsent));
    while (reader_left(&reader) > 0) {
        struct slice message = reader_bytes(&reader, reader_le64(&reader));
        grpc_stream_send(stream->stream, message);
    }
    enum err err = reader_finish(&reader);
    ASSERT(err == ERR_OK); /* we wrote it ourselves */
    buf_fini(&stream->unsent);
    if (stream->is_half_closed) {
        grpc_stream_close_send(stream->stream);
    }
}

/* Sends it to an endpoint that stands, or leaves it waiting for one. */
static void stream_start(struct client_stream *stream)
{
    struct client *client = stream->client;
    bool needs_login = stream->is_token_refused && stream->login_count == client->login_count;
    if (needs_login) {
        client__login_start(client);
    }
    if (client->is_logging_in &&
        (needs_login || !stream->is_reopened || client->login_count == 0)) {
        stream->state = STREAM_LOGIN;
        timer_start(client->loop, &stream->timer, stream->deadline);
        return;
    }
    struct remote *remote = client__pick(client, stream->remote, &stream->rotation);
    if (remote == NULL) {
        stream->state = STREAM_WAITING;
        timer_start(client->loop, &stream->timer, stream->deadline);
        return;
    }
    struct grpc_metadata metadata[CLIENT_METADATA_MAX + CLIENT_METADATA_OWN_MAX];
    size_t count = client__metadata(client, true, metadata);
    count = client__metadata_own(stream->metadata, stream->metadata_count, metadata, count);
    if (stream->requires_leader) {
        metadata[count++] = client__needs_leader;
    }
    if (client->count > 1 && stream->remote == NULL && !stream->declines_failover) {
        metadata[count++] = client__fails_over;
    }
    LOG_DEBUG(client->log, "opening a stream", log_str("method", stream->path),
              log_str("endpoint", remote->endpoint.text));
    timer_stop(client->loop, &stream->timer);
    stream->state = STREAM_RUNNING;
    stream->at = remote;
    stream->has_responded = false;
    stream->sent_at = loop_now(client->loop);
    stream->had_token = client__has_token(client, stream->metadata, stream->metadata_count);
    stream->login_count = client->login_count;
    stream->is_token_refused = false;
    stream->stream = grpc_stream_open(remote->conn, stream->path, metadata, count, stream->deadline,
                                      &grpc_events, stream);
    grpc_stream_set_lasting(stream->stream);
    watch_for_stall(stream, stream->unsent.len > 0);
    send_unsent(stream);
    if (stream->handler->opened != NULL) {
        stream->handler->opened(stream);
    }
}

static void on_timer(struct timer *timer)
{
    struct client_stream *stream = CONTAINER_OF(timer, struct client_stream, timer);
    if (stream->state == STREAM_STARTING) {
        stream_start(stream);
        return;
    }
    if (stream->state == STREAM_RUNNING) {
        check_for_stall(stream);
        return;
    }
    struct buf message = {0};
    const char *why = client_connection_error(stream->client);
    if (stream->state == STREAM_WAITING && why[0] != 0) {
        buf_printf(&message, "latest balancer error: last connection error: %s", why);
    } else {
        buf_append_str(&message, "context deadline exceeded");
    }
    stream_end(stream, GRPC_DEADLINE_EXCEEDED, buf_cstr(&message));
    buf_fini(&message);
}

/* ---- the client's side ------------------------------------------------------------------- */

/* Each stream of `state`, while handlers may open and cancel any. */
static struct client_stream *take(struct client *client, struct list *waiting)
{
    struct list *node = list_pop(waiting);
    if (node == NULL) {
        return NULL;
    }
    list_add_tail(&client->streams, node);
    return CONTAINER_OF(node, struct client_stream, link);
}

static void gather(struct client *client, enum stream_state state, struct list *out)
{
    list_init(out);
    LIST_FOR_EACH (&client->streams, node) {
        if (CONTAINER_OF(node, struct client_stream, link)->state == (int)state) {
            list_del(node);
            list_add_tail(out, node);
        }
    }
}

void client__streams_dispatch(struct client *client)
{
    struct list waiting;
    gather(client, STREAM_WAITING, &waiting);
    for (struct client_stream *stream = take(client, &waiting); stream != NULL;
         stream = take(client, &waiting)) {
        stream_start(stream);
    }
}

void client__streams_login_ended(struct client *client, const struct client_result *failure)
{
    struct list waiting;
    gather(client, STREAM_LOGIN, &waiting);
    for (struct client_stream *stream = take(client, &waiting); stream != NULL;
         stream = take(client, &waiting)) {
        if (failure == NULL) {
            stream_start(stream);
        } else {
            stream_end(stream, failure->status, failure->message);
        }
    }
}

static bool stays(struct client_stream *stream)
{
    const uint64_t patience_ns = 60 * NS_PER_SEC;
    const struct stall *stall = &stream->at->stall;
    return stream->handler->stays != NULL && !stream->at->is_removed &&
           stream->sent_at >= stall->abandoned_before &&
           loop_now(stream->client->loop) - stall->since < patience_ns &&
           stream->handler->stays(stream);
}

void client__streams_leave(struct client *client, const struct remote *remote, mono_ns before)
{
    struct list running;
    gather(client, STREAM_RUNNING, &running);
    for (struct client_stream *stream = take(client, &running); stream != NULL;
         stream = take(client, &running)) {
        if (stream->is_reopened && stream->at == remote && stream->sent_at < before &&
            !stays(stream)) {
            stream_end(stream, GRPC_UNAVAILABLE, "the client has stopped using this endpoint");
        }
    }
}

void client__stream_refuse_token(struct client_stream *stream)
{
    stream->is_token_refused = true;
    if (stream->login_count == stream->client->login_count) {
        client__login_start(stream->client);
    }
}

void client__streams_free(struct client *client)
{
    while (!list_empty(&client->streams)) {
        detach(CONTAINER_OF(client->streams.next, struct client_stream, link));
    }
}

/* ---- the owner's side -------------------------------------------------------------------- */

void client_stream_open(struct client *client, struct client_stream *stream)
{
    ASSERT(stream->state == STREAM_CLOSED);
    stream->client = client;
    stream->stream = NULL;
    stream->is_half_closed = false;
    stream->unsent = (struct buf){0};
    stream->state = STREAM_STARTING;
    timer_init(&stream->timer, on_timer);
    list_init(&stream->link);
    list_add_tail(&client->streams, &stream->link);
    timer_start(client->loop, &stream->timer, loop_now(client->loop));
}

void client_stream_send(struct client_stream *stream, struct slice message)
{
    ASSERT(stream->state != STREAM_CLOSED);
    ASSERT(!stream->is_half_closed);
    if (stream->state == STREAM_RUNNING) {
        grpc_stream_send(stream->stream, message);
        if (!stream->awaits_response) {
            watch_for_stall(stream, true);
        }
        return;
    }
    put_le64(buf_extend(&stream->unsent, 8), message.len);
    buf_append_slice(&stream->unsent, message);
}

void client_stream_close_send(struct client_stream *stream)
{
    ASSERT(stream->state != STREAM_CLOSED);
    stream->is_half_closed = true;
    if (stream->state == STREAM_RUNNING) {
        grpc_stream_close_send(stream->stream);
    }
}

bool client_stream_writable(struct client_stream *stream)
{
    return stream->state != STREAM_RUNNING || grpc_stream_writable(stream->stream);
}

void client_stream_pause(struct client_stream *stream, bool is_paused)
{
    if (stream->state == STREAM_RUNNING) {
        grpc_stream_pause(stream->stream, is_paused);
    }
}

void client_stream_cancel(struct client_stream *stream)
{
    if (stream->state != STREAM_CLOSED) {
        detach(stream);
    }
}

bool client_stream_is_open(const struct client_stream *stream)
{
    return stream->state != STREAM_CLOSED;
}

bool client_stream_is_draining(const struct client_stream *stream)
{
    return stream->state == STREAM_RUNNING && grpc_stream_is_draining(stream->stream);
}

bool client_stream_is_running(const struct client_stream *stream)
{
    return stream->state == STREAM_RUNNING;
}
