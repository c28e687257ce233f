/* Installs a snapshot: a follower that has fallen behind the leader's log replaces its state with the leader's
 * database.
 *
 * Work that is in progress is handled as follows:
 * - A partly applied entry is completed first, and gets its response.
 * - Reads, responses being sent, hashes and snapshot downloads continue on the old state, at their revision. The old
 *   state is closed when the last of them ends.
 * - Watchers continue in the new store from the revision that they have reached, or are canceled if it is compacted.
 * - A defragmentation is canceled.
 * - A compaction continues in the new store, because its entry precedes the snapshot.
 *
 * The new file is renamed into place first. Its leases, users and keys are then loaded in steps, while the old state
 * serves reads. The old state is also freed in steps. */
#include "machine/machine_priv.h"

#include "base/planted.h"
#include "storage/backend/backend_retire.h"

/* About 1 ms of work. */
#define ROWS_PER_TURN 1000

/* The state before an installation, in machine.replaced. `mvcc` is NULL once only the backend remains to be closed. */
struct replaced_state {
    struct list link;
    struct backend *backend;
    struct lessor *lessor;
    struct mvcc *mvcc;
    struct alarms *alarms;
    struct apply *apply;
    struct auth *auth;
    struct v2store *v2;
};

/* Frees one batch of everything but the backend. Returns true when all is freed. */
static bool free_stores(struct replaced_state *old)
{
    if (!lessor_drain(old->lessor, ROWS_PER_TURN) || !mvcc_drain(old->mvcc, ROWS_PER_TURN) ||
        !auth_drain(old->auth, ROWS_PER_TURN) || !v2store_drain(old->v2, ROWS_PER_TURN)) {
        return false;
    }
    auth_close(&old->auth);
    v2store_free(&old->v2);
    apply_free(&old->apply);
    alarms_close(&old->alarms);
    mvcc_close(&old->mvcc);
    lessor_close(&old->lessor);
    return true;
}

bool machine__tidy(struct machine *machine, bool may_block)
{
    LIST_FOR_EACH (&machine->replaced, link) {
        struct replaced_state *old = CONTAINER_OF(link, struct replaced_state, link);
        if (old->mvcc != NULL && (mvcc_is_in_use(old->mvcc) || backend_is_in_use(old->backend))) {
            continue;
        }
        if (old->mvcc != NULL && !free_stores(old)) {
            return true;
        }
        /* backend_retire() is true once closing no longer blocks the loop. */
        if (may_block || backend_retire(old->backend)) {
            list_del(link);
            backend_close(&old->backend);
            mem_free(old);
        }
    }
    return false;
}

bool machine_tidy(struct machine *machine)
{
    return machine__tidy(machine, false);
}

/* Moves the current state to machine.replaced. Its file is already unlinked, and is freed when it is closed. */
static void retire_current_state(struct machine *machine)
{
    struct replaced_state *old = NEW(struct replaced_state);
    *old = (struct replaced_state){
        .backend = machine->backend,
        .lessor = machine->lessor,
        .mvcc = machine->mvcc,
        .alarms = machine->alarms,
        .apply = machine->apply,
        .auth = machine->auth,
        .v2 = machine->v2,
    };
    /* A backend must have no limit on its commits when it is closed. */
    backend_limit_commits(old->backend, UINT64_MAX);
    machine->alarms = NULL;
    machine->apply = NULL;
    list_init(&old->link);
    list_add_tail(&machine->replaced, &old->link);
}

FALLIBLE machine_open_received(const struct machine *machine, const char *path, struct bolt **out,
                               struct errbuf *why)
{
    return backend_open_received(&machine->database, path, out, why);
}

/* Opens the snapshot's database, and creates the empty stores of machine.incoming over it. */
static FALLIBLE open_incoming(struct machine *machine, struct machine_snapshot *snapshot,
                              struct errbuf *why)
{
    struct machine_incoming *incoming = &machine->incoming;
    struct backend_options database = machine->database;
    database.file = snapshot->file;
    snapshot->file = NULL;
    TRY(backend_open(&database, &incoming->backend, why));
    incoming->lessor = machine__new_lessor(machine, incoming->backend);
    incoming->auth = auth_new(incoming->backend);
    incoming->mvcc = machine__new_store(machine, incoming->backend);
    return ERR_OK;
}

/* Makes the loaded machine.incoming the current state, together with the snapshot's members and v2 store. */
static FALLIBLE switch_to_incoming(struct machine *machine, struct machine_snapshot *snapshot,
                                   struct errbuf *why)
{
    retire_current_state(machine);
    machine->backend = machine->incoming.backend;
    machine->lessor = machine->incoming.lessor;
    machine->mvcc = machine->incoming.mvcc;
    machine->auth = machine->incoming.auth;
    machine->incoming = (struct machine_incoming){0};
    member_set_free(&machine->members);
    machine->members = snapshot->members;
    snapshot->members = NULL;
    v2store_move_watchers(machine->v2, snapshot->v2);
    machine->v2 = snapshot->v2;
    snapshot->v2 = NULL;
    machine->v2_changed = snapshot->index;
    machine->v2_index = v2store_index(machine->v2);
    machine->conf_state =
        PLANTED(install_keeps_members) ? machine->conf_state : snapshot->conf_state;
    machine->applied = snapshot->index;
    machine->has_repaired_members = false;
    TRY(machine__finish_load(machine, why));
    machine__set_applied_term(machine, snapshot->term);
    (void)machine_tidy(machine);
    return ERR_OK;
}

FALLIBLE machine_install(struct machine *machine, struct machine_snapshot *snapshot,
                         struct errbuf *why)
{
    ASSERT(snapshot->index >= machine->applied);
    if (backend_is_defragmenting(machine->backend)) {
        backend_defrag_cancel(machine->backend, ERR_CANCELED,
                              "a snapshot from the leader is replacing the database");
        return errf(
            why, ERR_AGAIN,
            "the snapshot will be installed after the running defragmentation has been aborted");
    }
    uint64_t budget = UINT64_MAX;
    while (machine->entry.is_in_progress && !machine_step(machine, &budget)) {
    }
    if (machine->incoming.backend == NULL) {
        TRY(open_incoming(machine, snapshot, why));
    }
    /* Each load returns ERR_AGAIN until it is complete, and the caller then calls again in the next turn. */
    TRY(lessor_load(machine->incoming.lessor, ROWS_PER_TURN, why)); /* before keys are attached */
    TRY(auth_load(machine->incoming.auth, ROWS_PER_TURN, why));
    TRY(mvcc_load(machine->incoming.mvcc, ROWS_PER_TURN, why));
    return switch_to_incoming(machine, snapshot, why);
}
