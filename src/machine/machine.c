/* Creates, loads and frees the machine, and connects its parts: the hooks of the key-value store lead to the lessor
 * and the watchers, and those of the watchers to the permission checks. Entries are applied in entry.c, and
 * snapshots are installed in install.c. */
#include "machine/machine_priv.h"

#include "state/rule.h"
#include "storage/bolt/bolt.h"

struct machine *machine_new(const struct machine_options *options)
{
    struct machine *machine = NEW(struct machine);
    machine->options = *options;
    arena_init(&machine->scratch);
    list_init(&machine->replaced);
    list_init(&machine->rejected);
    machine->v2 = v2store_new(env_random_u64(options->env));
    return machine;
}

FALLIBLE machine_open(struct machine *machine, const struct backend_options *database,
                      struct errbuf *why)
{
    machine->database = *database;
    return backend_open(database, &machine->backend, why);
}

void machine_close(struct machine *machine)
{
    ASSERT(machine->mvcc == NULL);
    backend_close(&machine->backend);
}

void machine_identify(struct machine *machine, member_id self, uint64_t cluster_id)
{
    ASSERT(machine->mvcc == NULL);
    machine->member_id = self;
    machine->cluster_id = cluster_id;
}

void machine_start_at(struct machine *machine, raft_index index,
                      const struct raft_conf_state *conf_state)
{
    ASSERT(machine->applied == 0);
    ASSERT(machine->mvcc == NULL);
    machine->applied = index;
    machine->conf_state = *conf_state;
}

void machine__set_applied_term(struct machine *machine, raft_term term)
{
    machine->applied_term = term;
    if (machine->apply != NULL) { /* A migration has no store yet. */
        apply_set_term(machine->apply, term);
    }
}

void machine_free(struct machine **machine)
{
    struct machine *m = *machine;
    if (m == NULL) {
        return;
    }
    while (machine__tidy(m, true)) {
    }
    ASSERT(!machine_has_replaced_state(m));
    auth_close(&m->incoming.auth);
    mvcc_close(&m->incoming.mvcc);
    lessor_close(&m->incoming.lessor);
    backend_close(&m->incoming.backend);
    apply_free(&m->apply);
    alarms_close(&m->alarms);
    auth_close(&m->auth);
    watch_hub_free(&m->watch);
    mvcc_close(&m->mvcc);
    lessor_close(&m->lessor);
    backend_close(&m->backend);
    machine__forget_rejected(m, 0);
    member_set_free(&m->members);
    v2store_free(&m->v2);
    arena_fini(&m->scratch);
    buf_fini(&m->v2_text);
    mem_free(m);
    *machine = NULL;
}

/* ---- the document of a snapshot ------------------------------------------------------------- */

void machine_snapshot_fini(struct machine_snapshot *snapshot)
{
    bolt_close(&snapshot->file);
    member_set_free(&snapshot->members);
    v2store_free(&snapshot->v2);
}

FALLIBLE machine_snapshot_read(uint64_t cluster_id, uint64_t hash_seed, struct slice document,
                               struct machine_snapshot *snapshot, struct errbuf *why)
{
    snapshot->members = member_set_new(cluster_id);
    snapshot->v2 = v2store_new(hash_seed);
    TRY(v2store_recover(snapshot->v2, document, why));
    return member_set_read_v2(snapshot->members, snapshot->v2, why);
}

FALLIBLE machine_load_document(struct machine *machine, struct slice document, struct errbuf *why)
{
    struct machine_snapshot snapshot = {0};
    if (document.len == 0) {
        machine->members = member_set_new(machine->cluster_id);
        return ERR_OK;
    }
    enum err err = machine_snapshot_read(machine->cluster_id, env_random_u64(machine->options.env),
                                         document, &snapshot, why);
    if (err == ERR_OK) {
        v2store_free(&machine->v2);
        machine->v2 = snapshot.v2;
        machine->members = snapshot.members;
        snapshot.v2 = NULL;
        snapshot.members = NULL;
    }
    machine_snapshot_fini(&snapshot);
    return err;
}

/* ---- the store ------------------------------------------------------------------------------ */

void machine_on_rule_change(struct machine *machine, void (*changed)(void *ctx), void *ctx)
{
    machine->rules_changed = changed;
    machine->rules_changed_ctx = ctx;
}

void machine_on_compaction(struct machine *machine, void (*applied)(void *ctx), void *ctx)
{
    machine->compaction_applied = applied;
    machine->compaction_ctx = ctx;
}

/* Notifies the listener that the stored limits and quotas (state/rule.h) may have changed. */
static void report_rule_change(struct machine *machine)
{
    machine->has_changed_rule = false;
    if (machine->rules_changed != NULL) {
        machine->rules_changed(machine->rules_changed_ctx);
    }
}

/* The store's hook for a key that is written or loaded: attaches the key to its lease, and notes if it holds a rule.
 * No entry is applied while a snapshot is being loaded, so the key then belongs to the incoming state. */
static void on_attach(void *ctx, struct slice key, lease_id lease)
{
    struct machine *machine = ctx;
    struct lessor *incoming = machine->incoming.lessor;
    machine->has_changed_rule |= rule_is_key(key);
    lessor_attach(incoming != NULL ? incoming : machine->lessor, key, lease);
}

/* The store's hook for a completed revision: passes its changes to the watchers. */
static void on_changed(void *ctx, int64_t revision, const struct mvcc_change *changes, size_t count)
{
    struct machine *machine = ctx;
    watch_hub_changed(machine->watch, revision, changes, count);
    if (machine->has_changed_rule) {
        report_rule_change(machine);
    }
}

static void on_compacted(void *ctx, int64_t revision)
{
    struct machine *machine = ctx;
    machine->options.hooks.compacted(machine->options.hooks.ctx, revision);
}

/* Returns etcd's cancel_reason for a watch that fails its permission check, or NULL for STATUS_OK. */
static const char *reason_of(enum status status)
{
    if (status == STATUS_AUTH_OLD_REVISION) {
        return "rpc error: code = InvalidArgument desc = etcdserver: revision of auth store is old";
    }
    return status == STATUS_OK ? NULL
           : status == STATUS_USER_EMPTY
               ? "rpc error: code = InvalidArgument desc = etcdserver: user name is empty"
               : "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
}

/* Converts a range back to the range_end of a request. */
static struct slice range_end_of(const struct key_range *range)
{
    return range->kind == KEY_SPAN   ? range->end
           : range->kind == KEY_FROM ? slice_of("", 1)
                                     : SLICE_EMPTY;
}

/* Authorizes a new watch. Returns NULL if it is permitted, and otherwise the reason. `owner` is a struct identity,
 * or NULL for a watch of the member itself. */
static const char *check_new_watch(void *ctx, void *owner, const struct key_range *range)
{
    return owner == NULL
               ? NULL
               : reason_of(permit_keys(ctx, owner, AUTH_READ, range->from, range_end_of(range)));
}

/* Authorizes an existing watch again, before each batch of events. Returns like check_new_watch(). */
static const char *recheck_watch(void *ctx, void *owner, const struct key_range *range)
{
    return owner == NULL ? NULL
                         : reason_of(permit_keys_recheck(ctx, owner, AUTH_READ, range->from,
                                                         range_end_of(range)));
}

static void on_watch_wake(void *ctx)
{
    struct machine *machine = ctx;
    machine->options.hooks.watch_wake(machine->options.hooks.ctx);
}

struct mvcc *machine__new_store(struct machine *machine, struct backend *backend)
{
    const struct mvcc_options store = {
        .backend = backend,
        .hash_seed = env_random_u64(machine->options.env),
        .hooks = {.ctx = machine,
                  .attach = on_attach,
                  .changed = on_changed,
                  .compacted = on_compacted},
        .compact_batch_limit = machine->options.compact_batch_limit,
        .compact_sleep_ms = machine->options.compact_sleep_ms,
        .retained_bytes_max = machine->options.retained_bytes_max,
        .hash_bytes_max = machine->options.hash_bytes_max,
    };
    return mvcc_new(&store);
}

struct lessor *machine__new_lessor(struct machine *machine, struct backend *backend)
{
    const struct lessor_options leases = {
        .backend = backend,
        .seed = env_random_u64(machine->options.env),
    };
    return lessor_new(&leases);
}

/* Sets up everything that depends on a loaded store. After a snapshot, the existing watchers move to the new store. */
FALLIBLE machine__finish_load(struct machine *machine, struct errbuf *why)
{
    LOG_INFO(&machine->options.log, "kvstore restored",
             log_i64("current-rev", mvcc_revision(machine->mvcc)));
    if (machine->watch == NULL) {
        struct watch_options watch = {
            .store = machine->mvcc,
            .ctx = machine,
            .wake = on_watch_wake,
            .refuses = check_new_watch,
            .revokes = recheck_watch,
            .hash_seed = env_random_u64(machine->options.env),
        };
        machine->watch = watch_hub_new(&watch);
    } else {
        watch_hub_restored(machine->watch, machine->mvcc);
    }
    TRY(alarms_open(machine->backend, &machine->alarms, why));
    TRY(machine__load_downgrade(machine, why));
    struct apply_options apply = {
        .mvcc = machine->mvcc,
        .backend = machine->backend,
        .alarms = machine->alarms,
        .cluster_id = machine->cluster_id,
        .member_id = machine->member_id,
        .lessor = machine->lessor,
    };
    machine->apply = apply_new(&apply);
    machine__set_applied_term(machine, backend_term(machine->backend));
    report_rule_change(machine);
    return ERR_OK;
}

/* Loads the leases, and creates a store whose keys are not loaded yet. */
static FALLIBLE open_lessor_and_store(struct machine *machine, struct errbuf *why)
{
    machine->lessor = machine__new_lessor(machine, machine->backend);
    TRY(lessor_load(machine->lessor, SIZE_MAX, why));
    machine->mvcc = machine__new_store(machine, machine->backend);
    return ERR_OK;
}

FALLIBLE machine_load(struct machine *machine, struct errbuf *why)
{
    TRY(open_lessor_and_store(machine, why));
    enum err err = machine__read_index(machine, why);
    if (err != ERR_OK) {
        LOG_WARN(&machine->options.log,
                 "the saved key index is unusable; rebuilding it from the database",
                 log_error(why->text));
        /* Discard what the index file has partly filled in. */
        mvcc_close(&machine->mvcc);
        lessor_close(&machine->lessor);
        TRY(open_lessor_and_store(machine, why));
    }
    TRY(mvcc_load(machine->mvcc, SIZE_MAX, why));
    auth_close(&machine->auth);
    TRY(auth_open(machine->backend, &machine->auth, why));
    return machine__finish_load(machine, why);
}
