/* Sources: large responses, to reads and to writes, that are encoded as their socket drains.
 *
 * The reader threads copy the rows (server/request/read_ahead.h). However large the response is, a source needs
 * memory only for its read-ahead and its socket's window. A client may be slow: compaction does not wait for it, but
 * copies the rows that it still needs into memory (state/mvcc/mvcc_retain.c). Only when that memory is used up does
 * compaction wait. Then a source that has not advanced for SOURCE_STALL_NS, or is not finished after SOURCE_HOLD_NS,
 * is aborted, and its stream is reset when it is polled next.
 *
 * Each turn of the event loop has a budget for sources, which goes to those that are polled first;
 * net/server/grpc_send.c polls them round-robin, so none starves. The budget is limited in units and in time. While
 * other requests arrive, the time is short, because a put takes three turns and each would be delayed. */
#include "server/request/requests_priv.h"

#include "base/budget.h"
#include "base/planted.h"
#include "net/server/admission.h"
#include "server/request/read_ahead.h"

/* A response up to this size is encoded in one piece, which is cheaper than a source. */
#define WHOLE_MAX ((uint64_t)64 * 1024)
/* Replaces WHOLE_MAX while memory is short, because the response to a write cannot be refused. */
#define WHOLE_MAX_WHEN_SHORT ((uint64_t)1024)
/* The minimum budget of a turn for sources, however long the turn has been: about 0.1 ms, or 20 KB in rows of 256
 * bytes. With less, each socket write would cost client and server more than the rows that it carries. */
#define MIN_TURN_UNITS ((uint64_t)512)
/* The budget between two checks of the clock: about 10 rows, which may be on 10 different pages. */
#define STEP_UNITS ((uint64_t)256)
/* The limit on the time without any progress. A source is polled when its connection's 256 KiB of output have
 * drained, which takes this long at 70 kbit/s. */
#define SOURCE_STALL_NS (30 * NS_PER_SEC)
/* The limit on how long a source delays compaction. The history that accumulates meanwhile counts against the quota. */
#define SOURCE_HOLD_NS (600 * NS_PER_SEC)

struct server_source {
    struct server *server;
    struct reply_stream *stream; /* the rows of the response */
    struct read_ahead ahead;
    uint64_t left;    /* bytes that are not encoded yet */
    struct list link; /* server->requests->sources */
    bool is_aborted;  /* The source was aborted, and `stream` is closed. */
    /* The fields below are valid while a compaction waits for this source. */
    bool blocks_compaction;
    mono_ns blocks_since;
    mono_ns progressed_at; /* the last tick that saw progress, or `blocks_since` */
    bool has_progressed;   /* since the last tick */
};

/* Returns true while this turn has time for sources. The time starts when the first source is polled. */
static bool has_time(struct server *server)
{
    mono_ns now = env_now_mono(server->options.env);
    if (server->requests->sources_until == 0) {
        uint64_t turn_ns = loop_turn_ns(server->loop);
        /* Other clients count as active if a request was submitted recently. */
        bool has_other_requests =
            loop_now(server->loop) - server->requests->submitted_at < SERVER_SHARED_NS;
        uint64_t slice_ns = has_other_requests ? SERVER_SOURCE_SHARED_NS : SERVER_SOURCE_NS;
        uint64_t rest_ns = turn_ns < SERVER_TURN_NS ? SERVER_TURN_NS - turn_ns : 0;
        server->requests->sources_until = now + MIN(slice_ns, rest_ns);
    }
    return now < server->requests->sources_until;
}

/* Returns the budget for one step, or 0 if the turn's units or time are used up. */
static uint64_t step_units(struct server *server)
{
    uint64_t spent = server->per_turn.sources - server->left.sources;
    bool may_continue = has_time(server) || spent < MIN_TURN_UNITS;
    return may_continue ? MIN(server->left.sources, STEP_UNITS) : 0;
}

/* Encodes as much as fits into `room` and into the turn's budget, and returns the number of bytes. Unless `deferred`
 * is NULL, some rows are only listed there, for the reader threads to copy. */
static size_t encode_rows(struct server_source *source, uint8_t *at, size_t room,
                          struct range_deferred *deferred)
{
    struct server *server = source->server;
    size_t len = 0;
    for (uint64_t units = step_units(server); units > 0 && len < room; units = step_units(server)) {
        uint64_t left = units;
        size_t got =
            reply_stream_fill_deferring(source->stream, at + len, room - len, &left, deferred);
        ASSERT(left <= units);
        ASSERT(got <= room - len);
        server->left.sources -= units - left;
        len += got;
        if (got == 0 && left == units) {
            break; /* The response is complete. */
        }
    }
    reply_stream_pause(source->stream);
    source->left -= len;
    return len;
}

/* Lays out further batches of the response and passes their rows to the reader threads, while window and budget
 * allow. */
static void read_ahead(struct server_source *source)
{
    while (source->left > 0 && step_units(source->server) > 0) {
        struct range_deferred deferred = {.takes_large = true};
        size_t room = 0;
        uint8_t *at = read_ahead_begin(&source->ahead, source->left, &room);
        if (at == NULL) {
            return;
        }
        size_t len = encode_rows(source, at, room, &deferred);
        read_ahead_end(&source->ahead, len, &deferred.list);
        if (len < room) {
            return;
        }
    }
}

/* Reads rows on the loop thread. Used when memory is short, or stalled clients hold all the read-ahead memory. */
static bool read_on_loop(struct server_source *source, size_t want, struct reply_piece *out)
{
    uint8_t *bytes = mem_alloc(want);
    size_t len = encode_rows(source, bytes, want, NULL);
    if (len == 0) {
        mem_free(bytes);
        return false;
    }
    *out = (struct reply_piece){.bytes = slice_of(bytes, len), .release = mem_free, .ctx = bytes};
    return true;
}

static enum err source_next(void *ctx, size_t want, struct reply_piece *out)
{
    struct server_source *source = ctx;
    if (source->is_aborted) {
        return ERR_CANCELED;
    }
    if (!admission_is_short(source->server->options.admission)) {
        read_ahead(source);
    }
    bool has_piece = read_ahead_is_empty(&source->ahead)
                         ? read_on_loop(source, want, out)
                         : read_ahead_take(&source->ahead, want, out);
    source->has_progressed = source->has_progressed || has_piece;
    return has_piece ? ERR_OK : ERR_AGAIN;
}

static enum err source_fill(void *ctx, uint8_t *at, size_t room, size_t *len_out)
{
    struct reply_piece piece;
    *len_out = 0;
    TRY(source_next(ctx, room, &piece));
    memcpy(at, piece.bytes.data, piece.bytes.len);
    *len_out = piece.bytes.len;
    piece.release(piece.ctx);
    return ERR_OK;
}

static bool source_wait(void *ctx, void (*wake)(void *arg), void *arg)
{
    struct server_source *source = ctx;
    return read_ahead_wait(&source->ahead, wake, arg);
}

static void source_close(void *ctx)
{
    struct server_source *source = ctx;
    if (!source->is_aborted) {
        reply_stream_close(source->stream);
    }
    read_ahead_fini(&source->ahead);
    list_del(&source->link);
}

static void abort_source(struct server_source *source)
{
    ASSERT(!source->is_aborted);
    reply_stream_close(source->stream);
    list_del(&source->link);
    source->is_aborted = true;
    read_ahead_wake(&source->ahead); /* A waiting receiver has to see the error. */
    read_ahead_fini(&source->ahead);
}

static void abort_slow_source(struct server_source *source, const char *why)
{
    LOG_WARN(&source->server->log,
             "aborted a range response to a slow client, so that compaction can continue",
             log_str("why", why), log_u64("size", reply_stream_len(source->stream)),
             log_i64("revision", reply_stream_revision(source->stream)));
    abort_source(source);
}

void server__abort_slow_sources(struct server *server)
{
    mono_ns now = loop_now(server->loop);
    read_ahead_pool_tick(server->requests->read_ahead);
    LIST_FOR_EACH (&server->requests->sources, link) {
        struct server_source *source = CONTAINER_OF(link, struct server_source, link);
        if (!reply_stream_delays_compaction(source->stream)) {
            source->blocks_compaction = false;
            continue;
        }
        if (!source->blocks_compaction) {
            source->blocks_since = now;
        }
        if (!source->blocks_compaction || source->has_progressed) {
            source->progressed_at = now;
        }
        source->blocks_compaction = true;
        source->has_progressed = false;
        if (now - source->blocks_since >= SOURCE_HOLD_NS) {
            abort_slow_source(source, "it exceeded the time limit");
        } else if (now - source->progressed_at >= SOURCE_STALL_NS) {
            abort_slow_source(source, "the client stopped reading");
        }
    }
}

void server__stop_sources(struct server *server)
{
    LIST_FOR_EACH (&server->requests->sources, link) {
        abort_source(CONTAINER_OF(link, struct server_source, link));
    }
}

/* A request, not a source, that waits for the reader threads: see server__await_rows(). */
struct awaited_rows {
    struct server *server;
    struct server_request *request;
    bool is_reply;
};

/* Finishes the request, or queues it to run again now that its rows are cached. It needs no new read index: a read
 * that runs later than it could have is still linearizable. */
static void on_rows_read(void *ctx)
{
    const struct awaited_rows *awaited = ctx;
    struct server *server = awaited->server;
    struct server_request *request = awaited->request;
    server->working--;
    request->rows = NULL;
    if (request->status != STATUS_OK) {
        request->reply = SLICE_EMPTY; /* Some rows are missing. */
    }
    if (request->status != STATUS_OK || awaited->is_reply) {
        server__finish(server, request, request->status);
    } else {
        server__move(server, request, REQUEST_LOCAL);
    }
    server__kick(server);
}

void server__await_rows(struct server *server, struct server_request *request,
                        struct read_list *list, bool is_reply)
{
    struct awaited_rows *awaited = ARENA_NEW(request->arena, struct awaited_rows);
    *awaited = (struct awaited_rows){.server = server, .request = request, .is_reply = is_reply};
    server__move(server, request, REQUEST_WORKING);
    server->working++;
    request->status = STATUS_OK;
    request->rows = backend_read_start(list, on_rows_read, awaited);
}

/* A write is not abandoned: it has taken effect, and must be acknowledged. */
void server__abandon_rows(struct server_request *request, enum status status)
{
    if (request->rows != NULL && status != STATUS_OK && !request_is_write(request->kind)) {
        request->status = status;
        backend_read_abandon(request->rows);
    }
}

/* Encodes the response in one piece. The request finishes when the reader threads have copied any uncached rows. */
static void respond_whole(struct server *server, struct server_request *request,
                          struct reply_stream *stream)
{
    struct range_deferred deferred = {0};
    budget_spend(&server->left.reads, RANGE_ROW_UNITS * (1 + reply_stream_rows(stream)) +
                                          reply_stream_len(stream) / RANGE_UNIT_BYTES);
    request->reply = reply_stream_take_deferring(stream, request->arena, &deferred);
    if (read_list_is_empty(&deferred.list)) {
        server__finish(server, request, STATUS_OK);
    } else {
        server__await_rows(server, request, &deferred.list, true);
    }
}

void server__complete_stream(struct server *server, struct server_request *request,
                             struct reply_stream *stream)
{
    uint64_t len = reply_stream_len(stream);
    ASSERT(request->source.fill == NULL);
    if (request->takes_source &&
        (len > WHOLE_MAX ||
         (len > WHOLE_MAX_WHEN_SHORT && admission_is_short(server->options.admission)))) {
        struct server_source *source = ARENA_NEW(request->arena, struct server_source);
        source->server = server;
        source->stream = stream;
        source->left = len;
        read_ahead_init(&source->ahead, server->requests->read_ahead);
        list_init(&source->link);
        request->source = (struct reply_source){
            .len = len,
            .fill = source_fill,
            .next = source_next,
            .wait = source_wait,
            .close = source_close,
            .ctx = source,
        };
        list_add_tail(&server->requests->sources, &source->link);
        if (!PLANTED(reader_holds_history)) {
            reply_stream_detach(stream); /* Compaction need not wait for this response. */
        }
        reply_stream_pause(stream);
        request->ended_at = env_now_mono(server->options.env);
        server__finish(server, request, STATUS_OK);
    } else {
        respond_whole(server, request, stream);
    }
}
