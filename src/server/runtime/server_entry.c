/* Committed entries in turns of the loop: what the machine applies (machine/machine.h). What the
 * member does about it: server_applied.c.
 *
 * A turn applies as much as it has units and time for. A Txn, a DeleteRange or a LeaseRevoke may
 * take several turns: between two of them the store's transaction is suspended (state/mvcc/mvcc.h),
 * reads are answered as of the revision before, and nothing is sealed (storage/backend/backend.h), so a
 * crash finds all of it on disk or nothing, and the log has it still. Entries behind it wait in the
 * backlog. */
#include "server/runtime/runtime.h"

#include "base/budget.h"
#include "net/server/admission.h"
#include "server/background/integrity/integrity.h"
#include "server/background/members/members.h"
#include "server/background/snapshots/snapshots.h"
#include "server/background/space/space.h"

/* Between two looks at the clock: 100 keys. */
#define STEP_UNITS ((uint64_t)1000)
/* What an entry may take of a turn that has no units left, so that a small one is never cut. */
#define FIRST_UNITS ((uint64_t)256)
/* A byte of payload takes about 4 ns, and a unit 100 ns. */
#define COST_PER_UNIT 25
/* The reply of a Txn may always hold this much memory. */
#define REPLY_ALWAYS_BYTES ((uint64_t)1 << 20)

/* What raft may be told to be applied: it does not know yet of what came with another's state. */
static raft_index applied_of(const struct server *server, raft_index handed)
{
    return server->machine->applied < handed ? server->machine->applied : handed;
}

/* ---- one entry ------------------------------------------------------------------------------- */

/* A committed Txn cannot be refused, but its reply can: that of many sorted gets takes any amount of memory. */
static bool step_entry(struct server *server, uint64_t *budget)
{
    struct txn_exec *exec = &server->machine->entry.exec;
    uint64_t before = txn_exec_kept_bytes(exec);
    bool is_done = machine_step(server->machine, budget);
    uint64_t kept = txn_exec_kept_bytes(exec);
    if (!is_done && kept > before && kept > REPLY_ALWAYS_BYTES &&
        !admission_has_memory(server->options.admission, ADMISSION_READ, NULL)) {
        txn_exec_drop_reply(exec);
    }
    return is_done;
}

/* Goes on with the large request under way: as much as the turn has units and time for, and at
 * least one step in each turn. True: it is applied. */
static bool continue_entry(struct server *server, bool is_first)
{
    struct server_request *request = server->machine->entry.request.owner;
    bool is_done = false;
    uint64_t spent = 0;
    ASSERT(server->machine->entry.is_in_progress);
    if (!is_first && server->runtime->entry_turn == server->runtime->turn &&
        !server__has_time(server)) {
        return false;
    }
    server->runtime->entry_turn = server->runtime->turn;
    server__charge(server, request);
    do {
        uint64_t units = MIN(server->left.apply, STEP_UNITS);
        uint64_t first = MIN(server->per_turn.apply, FIRST_UNITS);
        if (is_first && units < first) {
            units = first;
        }
        uint64_t left = units;
        struct server_meter meter = server__meter_begin(&server->left.apply);
        is_done = step_entry(server, &left);
        ASSERT(left <= units);
        is_first = false;
        budget_spend(&server->left.apply, units - left);
        server__meter_end(&meter);
        spent += units - left;
    } while (!is_done && server->left.apply > 0 && server__has_time(server));
    if (request != NULL && spent > FIRST_UNITS) {
        node_charge(server->node, request->flow, spent * COST_PER_UNIT);
    }
    if (!is_done && request != NULL && request->state != REQUEST_WORKING) {
        server__move(server, request, REQUEST_WORKING);
    }
    return is_done;
}

/* False: it is begun and goes on in the next turn. */
static bool apply_entry(struct server *server, const struct raft_entry *entry)
{
    struct server_request *request = server__request_of_entry(server, entry);
    struct machine_request own = {0};
    if (entry->index <= server->machine->applied) {
        return true; /* another member's state has it */
    }
    server__note_entry(server, entry);
    if (!server->has_published) {
        server__check_publish_entry(server, entry);
    }
    server__charge(server, request);
    if (request != NULL) {
        own = (struct machine_request){
            .kind = request->kind,
            .message = request->message,
            .arena = request->arena,
            .who = request->who,
            .dialect = request->dialect,
            .owner = request,
            .is_memory_short =
                request->takes_source && admission_is_short(server->options.admission),
        };
    }
    struct server_meter meter = server__meter_begin(&server->left.apply);
    bool is_applied =
        machine_apply(server->machine, entry, request == NULL ? NULL : &own, &server->left.apply);
    server__meter_end(&meter);
    return is_applied || continue_entry(server, true);
}

/* ---- turns ---------------------------------------------------------------------------------- */

/* The backlog holds what a turn had no work left for. Its first entry may be begun already. */

static void backlog_add(struct server *server, const struct raft_entry *entry)
{
    struct server_backlog *backlog = &server->backlog;
    if (backlog->count == backlog->cap && backlog->first > backlog->cap / 2) {
        /* Under sustained load it never becomes empty. */
        backlog->count -= backlog->first;
        memmove(backlog->entries, backlog->entries + backlog->first,
                backlog->count * sizeof(backlog->entries[0]));
        backlog->first = 0;
    }
    struct raft_entry *kept = ARRAY_PUSH(backlog->entries, backlog->count, backlog->cap);
    *kept = *entry;
    if (kept->payload != NULL) {
        kept->payload = raft_payload_ref(kept->payload);
    }
}

static void backlog_pop(struct server *server)
{
    struct server_backlog *backlog = &server->backlog;
    ASSERT(backlog->first < backlog->count);
    struct raft_entry *entry = &backlog->entries[backlog->first++];
    raft_payload_unref(&entry->payload);
    if (backlog->first == backlog->count) {
        server__backlog_free(server);
    }
}

void server__backlog_free(struct server *server)
{
    struct server_backlog *backlog = &server->backlog;
    for (size_t i = backlog->first; i < backlog->count; i++) {
        raft_payload_unref(&backlog->entries[i].payload);
    }
    mem_free(backlog->entries);
    *backlog = (struct server_backlog){0};
}

void server__continue_entries(struct server *server)
{
    struct server_backlog *backlog = &server->backlog;
    raft_index handed = 0;
    while (backlog->count > 0 && server->left.apply > 0 && backpressure_allows_entry(server)) {
        struct raft_entry entry = backlog->entries[backlog->first];
        bool is_resumed = server->machine->entry.is_in_progress;
        if (!is_resumed && server__prefetch_entries(server, backlog->entries + backlog->first,
                                                    backlog->count - backlog->first)) {
            break;
        }
        bool is_applied = is_resumed ? continue_entry(server, false) : apply_entry(server, &entry);
        if (!is_applied) {
            break;
        }
        handed = entry.index;
        backlog_pop(server);
        digests_applied(server);
        if (is_resumed) {
            break; /* Otherwise a series of large entries would starve what waits for the end of one. */
        }
    }
    server__charge(server, NULL);
    if (handed != 0) {
        node_applied(server->node, applied_of(server, handed));
        snapshotter_applied(server);
        server__kick(server); /* raft may have more now */
    }
    if (server__can_continue_entries(server)) {
        server__kick(server);
    }
}

raft_index server__apply_entries(void *ctx, const struct raft_entry *entries, size_t count)
{
    struct server *server = ctx;
    size_t i = 0;
    ASSERT(count > 0);
    while (i < count && server->backlog.count == 0 && server->left.apply > 0 &&
           backpressure_allows_entry(server) && !safety_copy_delays(server, &entries[i])) {
        if (server__prefetch_entries(server, entries + i, count - i) ||
            !apply_entry(server, &entries[i])) {
            break;
        }
        digests_applied(server);
        i++;
    }
    server__charge(server, NULL);
    for (; i < count; i++) {
        backlog_add(server, &entries[i]);
    }
    if (server__can_continue_entries(server)) {
        server__kick(server);
    }
    snapshotter_applied(server);
    return applied_of(server, entries[count - 1].index);
}
