#include "check_state.h"

#include "base/digest.h"
#include "base/mem_scope.h"
#include "codec/proto/pb.h"
#include "machine/machine.h"

#include <inttypes.h>

/* ---- the parts of the state, as text --------------------------------------------------------- */

static void describe_members(struct machine *machine, struct buf *out)
{
    for (size_t i = 0; i < member_set_count(machine->members); i++) {
        /* A snapshot has the name of a member only once that has published it, as in upstream etcd. */
        const struct member *member = member_set_at(machine->members, i);
        buf_printf(out, "%" PRIx64, member->id);
        member_encode_raft_attributes(member, out);
        if (member->client_urls.count > 0) {
            member_encode_attributes(member, out);
        }
    }
    uint64_t removed = 0; /* a sum, because their order is no part of the state */
    for (size_t i = 0; i < member_set_removed_count(machine->members); i++) {
        removed += member_set_removed_at(machine->members, i);
    }
    buf_printf(out, " %" PRIx64 " %s", removed, member_set_cluster_version(machine->members));
}

static void describe_conf_state(struct machine *machine, struct buf *out)
{
    conf_state_json(&machine->conf_state, out);
}

static void describe_revisions(struct machine *machine, struct buf *out)
{
    buf_printf(out, "%" PRId64 " %" PRId64, mvcc_revision(machine->mvcc),
               mvcc_compact_revision(machine->mvcc));
}

struct lease_sum {
    struct lessor *lessor;
    uint64_t sum;
};

/* Omits the TTL, which a primary raises to its own minimum; the rows have the replicated one. */
static void add_lease(void *ctx, lease_id id, uint64_t)
{
    struct lease_sum *leases = ctx;
    struct lease_info info = {0};
    bool exists = lessor_get(leases->lessor, id, &info);
    ASSERT(exists);
    const int64_t fields[] = {id, info.left, info.key_count};
    leases->sum += hash64(0, slice_of(fields, sizeof(fields)));
}

static void describe_leases(struct machine *machine, struct buf *out)
{
    struct lease_sum leases = {.lessor = machine->lessor};
    for (size_t part = 0; part < LEASE_PARTS; part++) {
        lessor_each(machine->lessor, part, add_lease, &leases);
    }
    buf_printf(out, "%" PRIx64, leases.sum);
}

static void describe_alarms(struct machine *machine, struct buf *out)
{
    for (size_t i = 0; i < alarms_count(machine->alarms); i++) {
        alarm_encode(alarms_at(machine->alarms, i), out);
    }
}

struct auth_text {
    const struct auth *auth;
    struct buf *out;
};

static void add_user(void *ctx, struct slice name)
{
    const struct auth_text *text = ctx;
    pb_encode(auth_user(text->auth, name), text->out);
}

static void add_role(void *ctx, struct slice name)
{
    const struct auth_text *text = ctx;
    pb_encode(auth_role(text->auth, name), text->out);
}

static void describe_auth(struct machine *machine, struct buf *out)
{
    struct auth_text text = {.auth = machine->auth, .out = out};
    buf_printf(out, "%d %" PRIu64, auth_is_enabled(machine->auth), auth_revision(machine->auth));
    auth_users(machine->auth, add_user, &text);
    auth_roles(machine->auth, add_role, &text);
}

static bool add_row(void *ctx, struct slice key, struct slice value)
{
    buf_append_slice(ctx, key);
    buf_append_slice(ctx, value);
    return true;
}

static void describe_lease_rows(struct machine *machine, struct buf *out)
{
    backend_scan(machine->backend, BUCKET_LEASE, SLICE_EMPTY, SLICE_EMPTY, add_row, out);
}

static void describe_keys(struct machine *machine, struct buf *out)
{
    struct mvcc_hash *hash = NULL;
    struct mvcc_hash_result result = {0};
    enum err err = mvcc_hash_begin(machine->mvcc, 0, &hash);
    ASSERT(err == ERR_OK);
    mvcc_hash_run(hash);
    mvcc_hash_end(&hash, &result);
    buf_printf(out, "%" PRIu32, result.hash);
}

static const struct {
    const char *name;
    enum check_state_depth depth;
    void (*describe)(struct machine *machine, struct buf *out);
} parts[] = {
    {"members", CHECK_STATE_MEMBERSHIP, describe_members},
    {"Raft configuration", CHECK_STATE_MEMBERSHIP, describe_conf_state},
    {"revisions", CHECK_STATE_MEMORY, describe_revisions},
    {"leases", CHECK_STATE_MEMORY, describe_leases},
    {"alarms", CHECK_STATE_MEMORY, describe_alarms},
    {"users and roles", CHECK_STATE_MEMORY, describe_auth},
    {"stored leases", CHECK_STATE_DATABASE, describe_lease_rows},
    {"keys", CHECK_STATE_DATABASE, describe_keys},
};

/* ---- comparing ------------------------------------------------------------------------------- */

struct sighting {
    const char *name; /* of the member; NULL: none has been seen */
    uint64_t hash;
};

struct check_state {
    struct verdict *verdict;
    struct sighting *seen; /* one for each index and part */
    size_t count;
};

struct check_state *check_state_new(struct verdict *verdict)
{
    struct check_state *check = NEW(struct check_state);
    check->verdict = verdict;
    return check;
}

void check_state_free(struct check_state **check)
{
    if (*check != NULL) {
        mem_free((*check)->seen);
        mem_free(*check);
        *check = NULL;
    }
}

static struct sighting *sighting_at(struct check_state *check, raft_index index, size_t part)
{
    size_t at = index * ARRAY_LEN(parts) + part;
    if (at >= check->count) {
        size_t count = 2 * (at + 1);
        struct mem_scope *scope = mem_scope_enter(NULL); /* it outlives the member's program */
        check->seen = mem_realloc(check->seen, count * sizeof(*check->seen));
        mem_scope_enter(scope);
        memset(check->seen + check->count, 0, (count - check->count) * sizeof(*check->seen));
        check->count = count;
    }
    return &check->seen[at];
}

void check_state_look(struct check_state *check, const char *name, struct machine *machine,
                      enum check_state_depth depth)
{
    struct buf text = {0};
    /* In a replay, only the membership follows the applied index; the database is ahead of it. An
     * entry that is half applied has changed the leases already. */
    if (machine->applied < backend_consistent_index(machine->backend) ||
        machine->entry.is_in_progress) {
        depth = CHECK_STATE_MEMBERSHIP;
    }
    for (size_t i = 0; i < ARRAY_LEN(parts) && parts[i].depth <= depth; i++) {
        buf_reset(&text);
        parts[i].describe(machine, &text);
        uint64_t hash = hash64(0, buf_slice(&text));
        struct sighting *first = sighting_at(check, machine->applied, i);
        if (first->name == NULL) {
            *first = (struct sighting){.name = name, .hash = hash};
        } else if (first->hash != hash) {
            verdict_fail(check->verdict, "%s at entry %" PRIu64 ": %s differs from what %s had",
                         parts[i].name, machine->applied, name, first->name);
        }
    }
    buf_fini(&text);
}
