/* Decodes and applies the entries of the Raft log.
 *
 * A normal entry is one of
 *
 *   empty                 a leader's first, which changes nothing
 *   InternalRaftRequest   a request on keys, leases, users or alarms
 *   Request (bare)        a v2 request (apply_v2.h), or a member's attributes (membership.c)
 *
 * state/entry_form.h distinguishes them.
 *
 * `is_new` is true if the database does not have the entry yet. After a restart, the entries up to the consistent
 * index are replayed with `is_new` false, which rebuilds only the state that is kept in memory.
 *
 * Most entries are applied within machine_apply(). Three kinds set entry.is_in_progress and continue in
 * machine_step():
 *
 *   entry.is_expiry      a v2 SYNC, which expires keys
 *   entry.deleted_role   a RoleDelete, which removes the role from its users
 *   neither              a Txn, DeleteRange or LeaseRevoke, or a Put while memory is short (entry.exec) */
#include "machine/machine_priv.h"

#include "base/budget.h"
#include "base/planted.h"
#include "base/text/utf8.h"
#include "codec/proto/pb.h"
#include "codec/proto/pb_text.h"
#include "codec/proto/pbwire.h"
#include "machine/apply_v2.h"
#include "state/entry_form.h"

#include <inttypes.h>

/* ---- requests that are applied in one step --------------------------------------------------- */

enum status machine__apply_put(struct machine *machine, const void *message, struct arena *arena,
                               struct slice *reply_out)
{
    return apply_put(machine->apply, message, arena, reply_out);
}

enum status machine__apply_compact(struct machine *machine, const void *message,
                                   struct arena *arena, struct slice *reply_out)
{
    enum status status = apply_compact(machine->apply, message, arena, reply_out);
    if (status == STATUS_OK && machine->compaction_applied != NULL) {
        machine->compaction_applied(machine->compaction_ctx);
    }
    return status;
}

enum status machine__apply_alarm(struct machine *machine, const void *message, struct arena *arena,
                                 struct slice *reply_out)
{
    return apply_alarm(machine->apply, message, arena, reply_out);
}

enum status machine__apply_lease_grant(struct machine *machine, const void *message,
                                       struct arena *arena, struct slice *reply_out)
{
    return apply_lease_grant(machine->apply, message, arena, reply_out);
}

enum status machine__apply_lease_checkpoint(struct machine *machine, const void *message,
                                            struct arena *, struct slice *)
{
    apply_lease_checkpoint(machine->apply, message, member_set_count(machine->members) == 1);
    return STATUS_OK;
}

/* ---- requests ------------------------------------------------------------------------------- */

/* Requests a snapshot (machine.no_replay_index) if the request or its user has a name that is not UTF-8. etcd 3.7
 * exits on such an entry, but never replays it once a snapshot covers the deletion of the name and the rejected
 * writes that were in flight then. */
static void note_invalid_names(struct machine *machine, const void *message, struct slice user)
{
    if (!pb_text_is_utf8(message, NULL, NULL) || !utf8_valid(user)) {
        machine->no_replay_index = machine->entry.index;
    }
}

/* Passes the result of a request to hooks.done. */
static void report_done(struct machine *machine, const struct machine_request *request,
                        mono_ns began, enum status status, struct slice reply,
                        struct reply_stream *stream, const struct txn_summary *summary)
{
    int64_t revision = mvcc_revision(machine->mvcc);
    struct machine_done done = {
        .kind = request->kind,
        .message = request->message,
        .owner = request->owner,
        .began = began,
        .status = status,
        .revision = revision == machine->entry.revision ? 0 : revision,
        .reply = reply,
        .stream = stream,
        .user = request->who.user,
        .summary = summary,
    };
    /* Check the names in a change of users or roles, in a failed login, and in a request by a user who no longer
     * exists. */
    if (request_type(request->kind)->right == RIGHT_ADMIN_TWICE ||
        (status != STATUS_OK && request->kind == REQUEST_AUTHENTICATE) ||
        (!utf8_valid(request->who.user) && auth_user(machine->auth, request->who.user) == NULL)) {
        note_invalid_names(machine, request->message, request->who.user);
    }
    machine->options.hooks.done(machine->options.hooks.ctx, &done);
}

static enum txn_exec_kind exec_kind(enum request_kind kind)
{
    if (kind == REQUEST_PUT) {
        return TXN_EXEC_PUT;
    }
    ASSERT(kind == REQUEST_TXN || kind == REQUEST_DELETE_RANGE || kind == REQUEST_LEASE_REVOKE);
    return kind == REQUEST_TXN            ? TXN_EXEC_TXN
           : kind == REQUEST_DELETE_RANGE ? TXN_EXEC_DELETE
                                          : TXN_EXEC_REVOKE;
}

/* Returns true if a response must be built: the request was proposed here, and its user may see the result. Some
 * dialects apply a Txn without all permission checks; the full check is then made for the response alone. */
static bool should_build_reply(struct machine *machine, const struct machine_request *request)
{
    dialect_flags strict = request->dialect & ~(dialect_flags)DIALECT_UNCHECKED;
    return request->owner != NULL && (strict == request->dialect ||
                                      permit_entry(machine, strict, &request->who, request->kind,
                                                   request->message) == STATUS_OK);
}

/* Checks the permissions, and then applies the request or begins its steps. Reports the result unless steps remain. */
static void apply_request(struct machine *machine, const struct machine_request *request,
                          uint64_t *budget)
{
    const struct request_type *type = request_type(request->kind);
    mono_ns began = env_now_mono(machine->options.env);
    struct slice reply = SLICE_EMPTY;
    ASSERT(type->field != 0);
    machine->entry.dialect = request->dialect;
    apply_set_dialect(machine->apply, request->dialect);
    enum status allowed = PLANTED(rights_once)
                              ? STATUS_OK
                              : permit_entry(machine, request->dialect, &request->who,
                                             request->kind, request->message);
    if (allowed != STATUS_OK) {
        report_done(machine, request, began, allowed, SLICE_EMPTY, NULL, NULL);
        return;
    }
    budget_spend(budget, type->work == NULL ? 0 : type->work(request->message));
    /* Requests without an `apply` function run in txn_exec. So does a Put while memory is short, because txn_exec
     * need not copy its prev_kv. */
    bool is_direct =
        type->apply != NULL && !(request->kind == REQUEST_PUT && request->is_memory_short);
    enum status status =
        is_direct
            ? type->apply(machine, request->message, request->arena, &reply)
            : txn_exec_open(&machine->entry.exec, machine->apply, exec_kind(request->kind),
                            request->message, request->arena, should_build_reply(machine, request));
    bool has_steps = !is_direct || machine->entry.deleted_role != NULL;
    if (status != STATUS_OK || !has_steps) {
        report_done(machine, request, began, status, reply, NULL, NULL);
        return;
    }
    if (!is_direct && request->is_memory_short) {
        txn_exec_avoid_copies(&machine->entry.exec);
    }
    machine->entry.is_in_progress = true;
    machine->entry.request = *request;
    machine->entry.began = began;
}

/* ---- from the entry's bytes ------------------------------------------------------------------ */

/* Returns true for a read that an upstream member has passed through the Raft log. */
static bool changes_nothing(const Etcdserverpb__InternalRaftRequest *request)
{
    return request->range != NULL || request->auth_status != NULL ||
           request->auth_user_get != NULL || request->auth_user_list != NULL ||
           request->auth_role_get != NULL || request->auth_role_list != NULL ||
           request->downgrade_version_test != NULL;
}

/* Sets has_unstated_auth for an AuthEnable or a permission grant whose header states no dialect (state/dialect.h). */
static void note_unstated_auth(struct machine *machine,
                               const Etcdserverpb__InternalRaftRequest *request)
{
    machine->has_unstated_auth |=
        (request->auth_enable != NULL || request->auth_role_grant_permission != NULL) &&
        (request->header == NULL || request->header->dialect == 0);
}

/* Returns the request's field for this kind, or NULL if the entry is of another kind. */
static const void *message_of(const Etcdserverpb__InternalRaftRequest *request,
                              enum request_kind kind)
{
    const struct request_type *type = request_type(kind);
    const void *slot = (const char *)request + type->offset;
    return type->field == 0 ? NULL : *(const void *const *)slot;
}

static_assert(REQUEST_V2 > REQUEST_VERSION_SET && REQUEST_V2 > REQUEST_ATTRIBUTES_SET,
              "of metadata in both forms, the v3 form is found first");

/* Finds the kind, the user and the dialect of an entry that was decoded from the log, and applies it. */
static void apply_decoded(struct machine *machine, const Etcdserverpb__InternalRaftRequest *request,
                          uint64_t *budget)
{
    for (unsigned kind = 0; kind < REQUEST_KIND_COUNT; kind++) {
        const void *message = message_of(request, (enum request_kind)kind);
        if (message != NULL) {
            struct machine_request decoded = {
                .kind = (enum request_kind)kind,
                .message = message,
                .arena = &machine->scratch,
                .dialect = machine->entry.index <= machine->dialects.unstated_until
                               ? machine->dialects.unstated
                               : DIALECT_NATIVE,
            };
            if (request->header != NULL) {
                machine->entry.request_id = request->header->id;
                decoded.who.user = slice_str(request->header->username);
                decoded.who.auth_revision = request->header->auth_revision;
                /* The header holds the dialect plus 1, or 0 if it states none. */
                decoded.dialect =
                    request->header->dialect == 0 ? decoded.dialect : request->header->dialect - 1;
            }
            apply_request(machine, &decoded, budget);
            return;
        }
    }
    if (!changes_nothing(request)) {
        fatal("log entry %" PRIu64 " is a request that this version does not support; start the "
              "etcd version that wrote this data directory",
              machine->entry.index);
    }
}

/* Expires v2 keys up to entry.cutoff. Returns true when done, or false if the budget is used up. */
static bool continue_expiry(struct machine *machine, uint64_t *budget)
{
    const struct machine_hooks *hooks = &machine->options.hooks;
    return v2store_expire_each(machine->v2, machine->entry.cutoff,
                               env_now_wall(machine->options.env), budget, hooks->v2_expired,
                               hooks->ctx);
}

/* Applies a bare v2 request: member attributes or the cluster version, a SYNC, or an operation on v2 keys. The v2
 * store is only in memory, so it is changed even if `is_new` is false. */
static void apply_v2(struct machine *machine, const Etcdserverpb__Request *request, bool is_new,
                     uint64_t *budget)
{
    mono_ns began = env_now_mono(machine->options.env);
    struct machine_request done = {.kind = REQUEST_V2, .message = request};
    if (request->method != NULL && strcmp(request->method, "PUT") == 0) {
        done.kind = machine__apply_v2_membership(machine, request, is_new);
    }
    /* Not every upstream release can replay attributes or a version in v2 form, so request a snapshot. */
    if (done.kind != REQUEST_V2) {
        machine->no_replay_index = machine->entry.index;
    }
    if (request->method != NULL && strcmp(request->method, "SYNC") == 0) {
        machine->entry.request = (struct machine_request){.kind = REQUEST_V2};
        machine->entry.request_id = is_new ? request->id : 0;
        machine->entry.cutoff = request->time;
        machine->entry.is_expiry = machine->entry.is_in_progress =
            !continue_expiry(machine, budget);
    } else if (done.kind == REQUEST_V2) {
        (void)machine__apply_v2_request(machine, request, NULL, NULL);
    }
    if (is_new) {
        report_done(machine, &done, began, STATUS_OK, SLICE_EMPTY, NULL, NULL);
    }
}

/* Returns true if an entry that the database already has must be replayed for state that is only in memory: the v2
 * store, the cluster version and member attributes in the form of etcd 3.5 and later, has_unstated_auth and
 * no_replay_index. Other entries need not be decoded. */
static bool affects_memory(struct slice bytes)
{
    struct pbwire_iter it = pbwire_iter_init(bytes);
    struct pbwire_field field;
    while (pbwire_next(&it, &field)) {
        if (field.number == request_type(REQUEST_V2)->field ||
            field.number == request_type(REQUEST_AUTH_ENABLE)->field ||
            (field.number >= request_type(REQUEST_USER_ADD)->field &&
             field.number <= request_type(REQUEST_REVOKE_PERMISSION)->field) ||
            field.number == request_type(REQUEST_VERSION_SET)->field ||
            field.number == request_type(REQUEST_ATTRIBUTES_SET)->field) {
            return true;
        }
    }
    return false;
}

/* Replays an entry for which affects_memory() is true, without changing the database. */
static FALLIBLE replay_in_memory(struct machine *machine, struct slice bytes, struct errbuf *why)
{
    Etcdserverpb__InternalRaftRequest *request = NULL;
    TRY(pb_decode_limits(&machine->scratch, &etcdserverpb__internal_raft_request__descriptor, bytes,
                         PB_LIMITS_STORED, &request, why));
    note_unstated_auth(machine, request);
    for (enum request_kind kind = 0; kind < REQUEST_KIND_COUNT; kind++) {
        const void *message = message_of(request, kind);
        if (message != NULL) {
            note_invalid_names(machine, message, SLICE_EMPTY);
        }
    }
    if (request->cluster_version_set != NULL) {
        machine__apply_version(machine, slice_str(request->cluster_version_set->ver), false);
    } else if (request->cluster_member_attr_set != NULL) {
        machine__apply_attributes(machine, request->cluster_member_attr_set, false);
    } else if (request->v2 != NULL) {
        (void)machine__apply_v2_request(machine, request->v2, NULL, NULL);
    }
    return ERR_OK;
}

/* Decodes the payload of a normal entry, and applies or replays it. */
static void apply_bytes(struct machine *machine, const struct raft_entry *entry, bool is_new,
                        uint64_t *budget)
{
    struct slice bytes = raft_payload_slice(entry->payload);
    struct errbuf why = {""};
    enum err err = ERR_OK;
    arena_reset(&machine->scratch);
    if (entry_is_bare_v2(bytes)) {
        Etcdserverpb__Request *v2 = NULL;
        err = pb_decode_limits(&machine->scratch, &etcdserverpb__request__descriptor, bytes,
                               PB_LIMITS_STORED, &v2, &why);
        if (err == ERR_OK) {
            apply_v2(machine, v2, is_new, budget);
        }
    } else if (!is_new) {
        err = affects_memory(bytes) ? replay_in_memory(machine, bytes, &why) : ERR_OK;
    } else {
        Etcdserverpb__InternalRaftRequest *request = NULL;
        err = pb_decode_limits(&machine->scratch, &etcdserverpb__internal_raft_request__descriptor,
                               bytes, PB_LIMITS_STORED, &request, &why);
        if (err == ERR_OK) {
            note_unstated_auth(machine, request);
            apply_decoded(machine, request, budget);
        }
    }
    if (err != ERR_OK) {
        fatal("log entry %" PRIu64 " is not a valid request (%s); the WAL is corrupt: restore this "
              "member from a snapshot or replace it",
              entry->index, why.text);
    }
}

/* ---- entries -------------------------------------------------------------------------------- */

/* Closes the entry's database transaction, if it has one, and advances the applied index. */
static void entry_end(struct machine *machine)
{
    const struct machine_entry *entry = &machine->entry;
    if (backend_is_applying(machine->backend)) {
        backend_end(machine->backend, entry->index, entry->term);
    }
    machine->applied = entry->index;
    machine__set_applied_term(machine, entry->term);
    if (machine->v2_index != v2store_index(machine->v2)) {
        machine->v2_index = v2store_index(machine->v2);
        machine->v2_changed = entry->index;
    }
}

/* Returns the base cost of applying an entry, in work units. */
static uint64_t entry_units(const struct raft_entry *entry)
{
    enum { ENTRY_UNITS = 8, BYTES_PER_UNIT = 256 };
    return ENTRY_UNITS + (entry->payload == NULL ? 0 : entry->payload->len / BYTES_PER_UNIT);
}

bool machine_apply(struct machine *machine, const struct raft_entry *entry,
                   const struct machine_request *request, uint64_t *budget)
{
    bool is_new = entry->index > backend_consistent_index(machine->backend) -
                                     (PLANTED(replay_twice) && machine->applied > 1);
    ASSERT(!machine->entry.is_in_progress);
    ASSERT(entry->index == machine->applied + 1);
    machine->entry.index = entry->index;
    machine->entry.term = entry->term;
    machine->entry.request_id = 0;
    if (machine->mvcc != NULL) { /* a migration has no store yet */
        machine->entry.revision = mvcc_revision(machine->mvcc);
    }
    budget_spend(budget, entry_units(entry));
    if (is_new) {
        backend_begin(machine->backend);
    }
    /* Repair the database's member list once, with the first new entry after those that the WAL had at startup. */
    if (is_new && !machine->has_repaired_members && entry->index > machine->replay_end &&
        member_set_count(machine->members) > 0) {
        machine->has_repaired_members = true;
        machine__repair_member_rows(machine);
    }
    if (entry->type != RAFT_ENTRY_NORMAL) {
        mono_ns began = env_now_mono(machine->options.env);
        enum status status = machine__apply_conf_change(machine, entry, is_new);
        if (request != NULL) {
            report_done(machine, request, began, status, SLICE_EMPTY, NULL, NULL);
        }
    } else if (request != NULL && is_new) {
        apply_request(machine, request, budget);
    } else if (entry->payload != NULL && entry->payload->len > 0) {
        apply_bytes(machine, entry, is_new, budget);
    }
    if (machine->entry.is_in_progress) {
        return false;
    }
    entry_end(machine);
    return true;
}

bool machine_step(struct machine *machine, uint64_t *budget)
{
    struct machine_entry *entry = &machine->entry;
    struct reply_stream *stream = NULL;
    struct slice reply = SLICE_EMPTY;
    ASSERT(entry->is_in_progress);
    if (entry->is_expiry) {
        if (!continue_expiry(machine, budget)) {
            return false;
        }
        entry->is_expiry = entry->is_in_progress = false;
        entry_end(machine);
        return true;
    }
    const struct txn_summary *summary = NULL;
    enum status status = STATUS_OK;
    if (entry->deleted_role != NULL) {
        if (!machine__continue_role_delete(machine, budget, entry->request.arena, &reply)) {
            return false;
        }
    } else {
        if (!txn_exec_step(&entry->exec, budget)) {
            return false;
        }
        summary = machine->summarizes ? txn_exec_summarize(&entry->exec) : NULL;
        status = txn_exec_end(&entry->exec, &reply, &stream);
        /* The writes are applied, but the waiting client gets no response body: report why. */
        if (status == STATUS_OK && entry->request.owner != NULL && reply.len == 0 &&
            stream == NULL) {
            status = txn_exec_is_reply_dropped(&entry->exec) ? STATUS_REPLY_DROPPED
                                                             : STATUS_APPLIED_WITHOUT_READS;
        }
    }
    entry->is_in_progress = false;
    report_done(machine, &entry->request, entry->began, status, reply, stream, summary);
    entry_end(machine);
    return true;
}
