/* The last step in the check of a write that GATE_READ_INDEX holds (server/runtime/admission.c): a Txn is evaluated
 * without writing anything. A write that passes is HELD until the earlier ones of its lane have left. */
#include "server/request/requests_priv.h"

/* The dry run of a Txn, which read_queue.c runs in steps like a read. */
struct txn_dry_run {
    struct server_read read;
    struct txn_exec exec;
};

static void end_check(struct server *server, struct server_request *request, enum status status)
{
    if (status == STATUS_OK) {
        server__move(server, request, REQUEST_HELD);
        gate_queue_wake(&request->gate_entry);
    } else {
        server__finish(server, request, status);
    }
}

static struct txn_exec *dry_run_exec(struct server_read *read)
{
    return &CONTAINER_OF(read, struct txn_dry_run, read)->exec;
}

static bool step_dry_run(struct server *server, struct server_request *request, uint64_t *budget)
{
    return txn_exec_step(dry_run_exec(request->read), budget);
}

static void end_dry_run(struct server *server, struct server_request *request,
                        struct server_read *read)
{
    struct reply_stream *stream = NULL;
    end_check(server, request, txn_exec_end(dry_run_exec(read), &request->reply, &stream));
}

static void drop_dry_run(struct server_read *read)
{
    txn_exec_close(dry_run_exec(read));
}

void server__dry_run(struct server *server, struct server_request *request)
{
    ASSERT(request->state == REQUEST_RANGING);
    if (request->kind != REQUEST_TXN) {
        end_check(server, request, STATUS_OK);
        return;
    }
    struct txn_dry_run *dry_run = arena_alloc(request->arena, sizeof(*dry_run));
    dry_run->read = (struct server_read){step_dry_run, end_dry_run, drop_dry_run};
    enum status status = txn_exec_open_dry_run(&dry_run->exec, server->machine->apply,
                                               request->message, request->arena);
    if (status == STATUS_OK) {
        server__begin_read(server, request, &dry_run->read);
    } else {
        server__finish(server, request, status);
    }
}
