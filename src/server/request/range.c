/* Large reads: Ranges that are measured, and Txns that only read, in slices of a turn's work.
 *
 *   run -> small: whole reply, DONE in the same turn
 *     \--> RANGING: a slice a turn until the length is known --> DONE, whole or as a source
 *          (server/request/source.c) */
#include "server/request/requests_priv.h"

#include "base/budget.h"
#include "machine/prefetch.h"
#include "net/server/admission.h"

/* One that is not answered yet: a Range that is being measured, or a Txn. */
struct server_read {
    struct txn_exec *exec; /* the Txn */
    struct range *range;
};

/* Between two looks at the clock. */
#define READ_STEP_UNITS ((uint64_t)1000)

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

static bool read_step(struct server_read *read, uint64_t *budget)
{
    if (read->exec != NULL) {
        return txn_exec_step(read->exec, budget);
    }
    bool is_measured = range_measure(read->range, budget);
    if (!is_measured) {
        range_pause(read->range);
    }
    return is_measured;
}

/* False: the turn has no more work for it. */
static bool read_steps(struct server *server, struct server_read *read)
{
    bool is_done = false;
    do {
        uint64_t units = budget_least(server->left.reads, READ_STEP_UNITS);
        uint64_t left = units;
        is_done = read_step(read, &left);
        ASSERT(left <= units);
        server->left.reads -= units - left;
    } while (!is_done && server->left.reads > 0 && server__has_time(server));
    if (!is_done) {
        server__kick(server);
    }
    return is_done;
}

/* Many requests are admitted before the first of them is answered: each asks again for the memory that
 * its reply takes. Members' own questions, as those of /health, are answered. True: refused. */
static bool lacks_memory(struct server *server, struct server_request *request, uint64_t reply_len)
{
    struct admission *admission = server->options.admission;
    struct errbuf why;
    enum admission_class class =
        request->who.is_member
            ? ADMISSION_VITAL
            : (reply_len >= ADMISSION_REPLY_BULK ? ADMISSION_BULK : ADMISSION_READ);
    if (admission_has_memory(admission, class, &why)) {
        return false;
    }
    request->text = arena_strndup(request->arena, why.text, strlen(why.text));
    server__finish(server, request, STATUS_MEMORY_SHORT);
    return true;
}

static void read_answer(struct server *server, struct server_request *request)
{
    struct server_read *read = request->read;
    struct reply_stream *stream = NULL;
    enum status status = STATUS_OK;
    ASSERT(read != NULL);
    request->read = NULL;
    if (read->exec != NULL) {
        status = txn_exec_end(read->exec, &request->reply, &stream);
        budget_spend(&server->left.reads, request->reply.len / RANGE_UNIT_BYTES);
    } else {
        stream = arena_alloc(request->arena, sizeof(*stream));
        reply_stream_init(stream, arena_alloc(request->arena, sizeof(struct reply_part)), 1);
        reply_stream_add_range(stream, read->range);
    }
    if (stream != NULL && lacks_memory(server, request, reply_stream_len(stream))) {
        reply_stream_close(stream);
    } else if (stream != NULL) {
        server__answer_stream(server, request, stream);
        admission_took(server->options.admission, request->reply.len);
    } else {
        admission_took(server->options.admission, request->reply.len);
        server__finish(server, request, status);
    }
}

static void read_begin(struct server *server, struct server_request *request,
                       struct server_read *read)
{
    ASSERT(request->read == NULL);
    request->read = read;
    if (read_steps(server, read)) {
        read_answer(server, request);
        return;
    }
    server__move(server, request, REQUEST_RANGING);
}

void server__run_range(struct server *server, struct server_request *request)
{
    if (lacks_memory(server, request, 0)) {
        return;
    }
    if (apply_range_one(server->machine->apply, request->message, request->arena,
                        &request->reply)) {
        admission_took(server->options.admission, request->reply.len);
        budget_spend(&server->left.reads, RANGE_ROW_UNITS);
        server__finish(server, request, STATUS_OK);
        return;
    }
    if (prefetch_read(server, request)) {
        return;
    }
    struct server_read *read = ARENA_NEW(request->arena, struct server_read);
    read->range = arena_alloc(request->arena, sizeof(*read->range));
    enum status status = apply_range_open(server->machine->apply, request->message, read->range);
    if (status != STATUS_OK) {
        server__finish(server, request, status);
        return;
    }
    read_begin(server, request, read);
}

void server__run_txn(struct server *server, struct server_request *request)
{
    if (prefetch_read(server, request)) {
        return;
    }
    struct server_read *read = ARENA_NEW(request->arena, struct server_read);
    read->exec = arena_alloc(request->arena, sizeof(*read->exec));
    enum status status = txn_exec_open(read->exec, server->machine->apply, TXN_EXEC_TXN_READ,
                                       request->message, request->arena, true);
    if (status != STATUS_OK) {
        server__finish(server, request, status);
        return;
    }
    read_begin(server, request, read);
}

/* The one that was worked on last goes behind the others. */
void server__continue_ranges(struct server *server)
{
    bool has_time = true;
    while (has_time && !list_empty(&server->requests->in_state[REQUEST_RANGING]) &&
           server->left.reads > 0) {
        struct server_request *request = CONTAINER_OF(
            server->requests->in_state[REQUEST_RANGING].next, struct server_request, link);
        if (read_steps(server, request->read)) {
            read_answer(server, request);
        } else {
            server__move(server, request, REQUEST_RANGING);
            has_time = server__has_time(server);
        }
    }
    if (!list_empty(&server->requests->in_state[REQUEST_RANGING])) {
        server__kick(server);
    }
}

void server__drop_range(struct server_request *request)
{
    struct server_read *read = request->read;
    ASSERT(read != NULL);
    request->read = NULL;
    if (read->exec != NULL) {
        txn_exec_close(read->exec);
    } else {
        range_close(read->range);
    }
}
