/* Ranges, and Txns that only read. They take steps (server/request/read_queue.c) until the length of
 * the response is known, which is then given whole or as a source (server/request/source.c). */
#include "server/request/requests_priv.h"

#include "base/budget.h"
#include "machine/prefetch.h"

struct range_read {
    struct server_read read;
    struct range range;
};

struct txn_read {
    struct server_read read;
    struct txn_exec exec;
};

/* Returns true if the read has to wait for its rows (machine/prefetch.h). */
static bool prefetch_read(struct server *server, struct server_request *request)
{
    struct prefetch prefetch = {.keys_left = SERVER_PREFETCH_KEYS_MAX};
    if (request->is_prefetched || !mvcc_is_cold(server->machine->mvcc)) {
        return false;
    }
    request->is_prefetched = true;
    prefetch_request(server->machine, request->kind, request->message, &prefetch);
    budget_spend(&server->left.reads,
                 (SERVER_PREFETCH_KEYS_MAX - prefetch.keys_left) * RANGE_DEFER_UNITS);
    if (read_list_is_empty(&prefetch.cold)) {
        return false;
    }
    server__await_rows(server, request, &prefetch.cold, false);
    return true;
}

static void answer_with_stream(struct server *server, struct server_request *request,
                               struct reply_stream *stream)
{
    if (server__lacks_memory(server, request, reply_stream_len(stream))) {
        reply_stream_close(stream);
        server__finish(server, request, STATUS_MEMORY_SHORT);
        return;
    }
    server__complete_stream(server, request, stream);
}

static struct range *range_of(struct server_read *read)
{
    return &CONTAINER_OF(read, struct range_read, read)->range;
}

static bool step_range(struct server *server, struct server_request *request, uint64_t *budget)
{
    bool is_measured = range_measure(range_of(request->read), budget);
    if (!is_measured) {
        range_pause(range_of(request->read));
    }
    return is_measured;
}

static void answer_range(struct server *server, struct server_request *request,
                         struct server_read *read)
{
    struct reply_stream *stream = arena_alloc(request->arena, sizeof(*stream));
    reply_stream_init(stream, arena_alloc(request->arena, sizeof(struct reply_part)), 1);
    reply_stream_add_range(stream, range_of(read));
    answer_with_stream(server, request, stream);
}

static void drop_range(struct server_read *read)
{
    range_close(range_of(read));
}

void server__run_range(struct server *server, struct server_request *request)
{
    if (apply_range_one(server->machine->apply, request->message, request->arena,
                        &request->reply)) {
        budget_spend(&server->left.reads, RANGE_ROW_UNITS);
        server__finish(server, request, STATUS_OK);
        return;
    }
    if (prefetch_read(server, request)) {
        return;
    }
    struct range_read *own = arena_alloc(request->arena, sizeof(*own));
    own->read = (struct server_read){step_range, answer_range, drop_range};
    enum status status = apply_range_open(server->machine->apply, request->message, &own->range);
    if (status != STATUS_OK) {
        server__finish(server, request, status);
        return;
    }
    server__begin_read(server, request, &own->read);
}

static struct txn_exec *exec_of(struct server_read *read)
{
    return &CONTAINER_OF(read, struct txn_read, read)->exec;
}

static bool step_txn(struct server *, struct server_request *request, uint64_t *budget)
{
    return txn_exec_step(exec_of(request->read), budget);
}

static void answer_txn(struct server *server, struct server_request *request,
                       struct server_read *read)
{
    struct reply_stream *stream = NULL;
    enum status status = txn_exec_end(exec_of(read), &request->reply, &stream);
    budget_spend(&server->left.reads, request->reply.len / RANGE_UNIT_BYTES);
    if (stream != NULL) {
        answer_with_stream(server, request, stream);
        return;
    }
    server__finish(server, request, status);
}

static void drop_txn(struct server_read *read)
{
    txn_exec_close(exec_of(read));
}

void server__run_txn(struct server *server, struct server_request *request)
{
    if (server__lacks_memory(server, request, 0)) {
        server__finish(server, request, STATUS_MEMORY_SHORT);
        return;
    }
    if (prefetch_read(server, request)) {
        return;
    }
    struct txn_read *own = arena_alloc(request->arena, sizeof(*own));
    own->read = (struct server_read){step_txn, answer_txn, drop_txn};
    enum status status = txn_exec_open(&own->exec, server->machine->apply, TXN_EXEC_TXN_READ,
                                       request->message, request->arena, true);
    if (status != STATUS_OK) {
        server__finish(server, request, status);
        return;
    }
    server__begin_read(server, request, &own->read);
}
