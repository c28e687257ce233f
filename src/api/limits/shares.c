/* Keeps the history of one tenant from filling the database of all.
 *
 * A tenant is an enforced quota of bytes, and owns the keys that no narrower tenant covers. Its footprint is the space
 * of their rows, old revisions included, and of the tombstones that deleting them would add (state/mvcc/footprint.h).
 * So a delete never raises a footprint, and needs no check.
 *
 * Each tenant has a share of the database. A put is admitted if it leaves space for every other tenant to reach the
 * same fraction of its own share, or all of it. Space is the measured size of the database, so that an error in a
 * footprint can make the division unfair, but cannot raise NOSPACE.
 *
 * For example, two tenants have 1 MB each in a database of 64 MB, and so shares of 12 MB. One may write up to 44 MB:
 * the mark of 56 MB, less the other's share. The other can then still write 12 MB.
 *
 *   0 ........................ 14/16 ........ 15/16 ........ --quota-backend-bytes
 *     shares and borrowed space |  writes in    | pages that commits
 *                               |  flight at    | copy, and differences
 *                               |  other members| between the members
 *
 * The promise to tenants (docs/operations/noisy-clients.md) allows for wasted pages. A leaf may be only a quarter full
 * (storage/bolt/bolt_spill.c), and then takes up to 3.5 times the footprint of its rows. Shares sum to 12/32, so a tenant
 * with nearly all of them can reach the mark of 30/32 at 30 / (12 * 3.5) = 0.71 of its share, and the others get only that
 * fraction of theirs. With quotas that sum to an eighth, a share is three times its quota, which leaves 2.1 times the quota.
 * The worst rows, those of just over half a page, need twice the quota. A quarter would leave 1.07, too little for most rows.
 *
 * Under a memory limit, the key index is divided too, because puts fail for all when it is full.
 *
 * A member does not see the writes in flight at the others, so pacing.c bounds them. */
#include "api/limits/limits_priv.h"

#include "base/budget.h"
#include "net/server/memory_bounds.h"
#include "storage/backend/backend_footprint.h"

#include <inttypes.h>

/* These marks are in 32nds of the database's quota. A put beyond the tenant's share stops at the first, and any put at
 * the last. The middle one is for space that a compaction has not freed yet. */
#define MARK_PARTS 32
#define MARK_BORROWED 28
#define MARK_UNFREED 29
#define MARK_OWN 30
/* Free pages may be too scattered for a large value, so the file may exceed the quota (server_set_has_tenants()). It stops
 * here for writes that need adjacent pages. A small write fits any page. */
#define MARK_SCATTERED 60
#define SMALL_BYTES_MAX 2048
#define PAGE_BYTES 4096
/* In 32nds of the memory that the key index may take: all shares together, and where borrowing stops. The rest is for
 * requests, which are rejected when memory is short. */
#define MEMORY_SHARES 16
#define MEMORY_BORROWED 24
/* Together the shares have at least this many 32nds, so that a small quota has space for history. */
#define SHARES_MIN 12
/* The promise to tenants holds while the quotas sum to at most this many 32nds. It affects only the metric and the
 * advice. */
#define PROMISED_SUM 4
/* If the quotas sum to more than half of the database, not all shares fit, and only this much is kept free for them. */
#define SMALL_RESERVE 4
/* Other tenants are measured again after this fraction of the database's quota has been written or compacted. */
#define STALE_DIVISOR 256
/* The pages that a commit frees count as free from the next commit on, and one more may be in progress. */
#define COMMITS_UNTIL_FREE 3
/* Larger sizes are clamped, so that their sums cannot overflow. */
#define BYTES_MAX (UINT64_C(1) << 50)

struct share_part {
    struct share_part *next;
    struct loaded_rule *tenant; /* holds a reference */
    uint64_t bytes;
    uint64_t memory;
};

/* ---- tenants --------------------------------------------------------------------------------- */

static bool is_tenant(const struct loaded_rule *rule)
{
    return rule_has(&rule->rule, RULE_MAX_BYTES) && !rule->rule.is_report_only;
}

/* Returns the nearest of a quota and its ancestors that is a tenant, or NULL. */
static struct loaded_rule *tenant_of(struct loaded_rule *quota)
{
    while (quota != NULL && !is_tenant(quota)) {
        quota = quota->quota.parent;
    }
    return quota;
}

static uint64_t mark(const struct shares *shares, unsigned parts)
{
    return shares->capacity / MARK_PARTS * parts;
}

static uint64_t max_bytes(const struct loaded_rule *tenant)
{
    return MIN(tenant->rule.max[RULE_MAX_BYTES], BYTES_MAX);
}

/* A share is half again its quota, because keys of ordinary sizes take up to that in pages and tombstones.
 * Memory is divided equally, but no tenant gets more of it than of the file, because it could not use that. */
void shares__divide(struct limit_state *state)
{
    const struct rule_list *quotas = &state->of[RULE_QUOTA];
    struct shares *shares = &state->shares;
    uint64_t sum = 0;
    shares->capacity = MIN((uint64_t)config_quota(server_config(state->server)), BYTES_MAX);
    shares->memory = memory_bounds_of(server_config(state->server)->max_memory_bytes).stored;
    shares->tenant_count = 0;
    shares->measured_store = NULL;
    for (size_t i = 0; i < quotas->count; i++) {
        shares->tenant_count += is_tenant(quotas->items[i]);
        sum += is_tenant(quotas->items[i]) ? max_bytes(quotas->items[i]) : 0;
    }
    double scale = (double)mark(shares, SHARES_MIN) / (double)(sum > 0 ? sum : 1);
    uint64_t memory_each = shares->memory / MARK_PARTS * MEMORY_SHARES /
                           (shares->tenant_count > 0 ? shares->tenant_count : 1);
    shares->is_overcommitted = sum > shares->capacity / (MARK_PARTS / PROMISED_SUM);
    shares->has_small_reserve = sum > shares->capacity / 2;
    for (size_t i = 0; i < quotas->count; i++) {
        struct loaded_rule *rule = quotas->items[i];
        double bytes = is_tenant(rule) ? (double)max_bytes(rule) * MAX(scale, 1.5) : 0;
        rule->quota.share.bytes = (uint64_t)bytes;
        rule->quota.share.memory = MIN((uint64_t)bytes, memory_each);
    }
    server_set_has_tenants(state->server, shares->tenant_count > 0);
}

/* ---- footprints ------------------------------------------------------------------------------ */

void shares__measure(struct limit_state *state)
{
    const struct rule_list *quotas = &state->of[RULE_QUOTA];
    for (size_t i = 0; i < quotas->count; i++) {
        struct loaded_rule *rule = quotas->items[i];
        struct loaded_rule *outer = tenant_of(rule->quota.parent);
        struct share *share = &rule->quota.share;
        if (!is_tenant(rule)) {
            continue;
        }
        share->footprint = mvcc_footprint(state->machine->mvcc, &rule->quota.range);
        if (outer != NULL) { /* The outer tenant precedes this one in key order. */
            outer->quota.share.footprint =
                footprint_sub(outer->quota.share.footprint, share->footprint);
        }
    }
    state->shares.measured_store = state->machine->mvcc;
    state->shares.measured_turnover = mvcc_footprint_turnover(state->machine->mvcc);
}

/* Returns false if no footprint can have changed by more than `tolerance`. */
static bool measure_if_stale(struct limit_state *state, uint64_t tolerance)
{
    const struct mvcc *store = state->machine->mvcc;
    if (state->shares.measured_store == store &&
        mvcc_footprint_turnover(store) - state->shares.measured_turnover <= tolerance) {
        return false;
    }
    shares__measure(state);
    return true;
}

/* Compaction lowers a footprint before it frees the pages. Meanwhile that space would count twice, as used and as
 * reserved, so the former footprints are kept. */
static void shares_on_compaction(void *ctx)
{
    struct limit_state *state = ctx;
    const struct rule_list *quotas = &state->of[RULE_QUOTA];
    bool was_compacting = !mvcc_is_compacted(state->machine->mvcc, state->shares.compaction);
    shares__measure(state);
    for (size_t i = 0; i < quotas->count; i++) {
        struct share *share = &quotas->items[i]->quota.share;
        uint64_t now = footprint_total(share->footprint);
        share->unfreed = was_compacting && share->unfreed > now ? share->unfreed : now;
    }
    state->shares.compaction = mvcc_compact_revision(state->machine->mvcc);
    state->shares.freed_at_commit = UINT64_MAX;
}

/* Returns true until the pages of the last compaction are free. */
static bool is_compacting(struct limit_state *state, uint64_t commits)
{
    struct shares *shares = &state->shares;
    if (shares->freed_at_commit != UINT64_MAX &&
        shares->freed_at_commit > commits + COMMITS_UNTIL_FREE) {
        shares->freed_at_commit = 0; /* A snapshot has replaced the database, and its count. */
    }
    if (shares->freed_at_commit == UINT64_MAX &&
        mvcc_is_compacted(state->machine->mvcc, shares->compaction)) {
        shares->freed_at_commit = commits + COMMITS_UNTIL_FREE;
    }
    return commits < shares->freed_at_commit;
}

/* ---- admission ------------------------------------------------------------------------------- */

struct space {
    uint64_t used;  /* with what is not committed yet, and this member's writes in flight */
    uint64_t file;  /* the same with the free pages */
    uint64_t error; /* by which `used` may be too low */
    uint64_t added; /* by the write */
    bool is_compacting;
};

static uint64_t taken_by(const struct share *share, bool with_unfreed)
{
    uint64_t taken = footprint_total(share->footprint) + share->in_flight;
    return with_unfreed && share->unfreed > taken ? share->unfreed : taken;
}

/* Returns what must stay free for all tombstones, and for the others to fill `level` of their shares. */
static uint64_t reserve_for(const struct limit_state *state, const struct loaded_rule *writer,
                            double level, bool with_unfreed)
{
    const struct rule_list *quotas = &state->of[RULE_QUOTA];
    uint64_t unused = 0;
    uint64_t tombstones = 0;
    for (size_t i = 0; i < quotas->count; i++) {
        const struct share *share = &quotas->items[i]->quota.share;
        uint64_t due = quotas->items[i] == writer ? 0 : (uint64_t)(level * (double)share->bytes);
        budget_spend(&due, taken_by(share, with_unfreed));
        unused += due;
        tombstones += share->footprint.tombstones;
    }
    const struct shares *shares = &state->shares;
    return tombstones +
           (shares->has_small_reserve ? MIN(unused, mark(shares, SMALL_RESERVE)) : unused);
}

static bool part_fits(const struct limit_state *state, const struct share_part *part,
                      const struct space *space)
{
    const struct shares *shares = &state->shares;
    const struct share *share = &part->tenant->quota.share;
    uint64_t used = space->used + space->added;
    if (taken_by(share, false) + part->bytes >= share->bytes) {
        return used + space->error + reserve_for(state, part->tenant, 1, false) <=
               mark(shares, MARK_BORROWED);
    }
    double level =
        (double)(taken_by(share, space->is_compacting) + part->bytes) / (double)share->bytes;
    uint64_t reserve = reserve_for(state, part->tenant, MIN(level, 1), space->is_compacting);
    return used + reserve <= mark(shares, level < 1 ? MARK_OWN : MARK_UNFREED);
}

/* A compaction frees only history. If the tenant is within its share, the others have taken more space than they are
 * charged for, and a defragmentation packs their pages. */
static const char *advice_for(const struct share_part *part)
{
    const struct share *share = &part->tenant->quota.share;
    if (taken_by(share, false) + part->bytes < share->bytes) {
        return "ask for a compaction and then a defragmentation, and for a --quota-backend-bytes "
               "of 8 times the sum of the quotas";
    }
    return "wait for the next compaction; if that does not help, delete keys or ask for a larger "
           "--quota-backend-bytes";
}

static void explain(const struct share_part *part, const struct space *space, struct errbuf *why)
{
    struct loaded_rule *tenant = part->tenant;
    (void)errf(why, ERR_NOSPACE,
               "etcdserver: quota exceeded: history (%s): its keys and their history take %" PRIu64
               " bytes, of a share of %" PRIu64 ", and the database has no more to spare (%" PRIu64
               " of %" PRIu64 " in use, and the rest reserved); %s",
               buf_cstr(&tenant->name), taken_by(&tenant->quota.share, false),
               tenant->quota.share.bytes, space->used, tenant->state->shares.capacity,
               advice_for(part));
}

/* A tenant may exceed its share of the key index while that leaves memory for the shares of all others. */
static bool memory_fits(const struct limit_state *state, const struct share_part *part)
{
    const struct rule_list *quotas = &state->of[RULE_QUOTA];
    const struct shares *shares = &state->shares;
    const struct share *own = &part->tenant->quota.share;
    if (shares->memory == UINT64_MAX || shares->tenant_count < 2 ||
        own->footprint.memory + own->memory_in_flight + part->memory <= own->memory) {
        return true;
    }
    struct mvcc_stats stats;
    mvcc_stats(state->machine->mvcc, &stats);
    uint64_t needed = stats.index.bytes + shares->memory_in_flight + part->memory;
    for (size_t i = 0; i < quotas->count; i++) {
        const struct share *share = &quotas->items[i]->quota.share;
        uint64_t unused = share->memory;
        budget_spend(&unused, share->footprint.memory + share->memory_in_flight);
        needed += unused;
    }
    return needed <= shares->memory / MARK_PARTS * MEMORY_BORROWED;
}

/* Returns false, with the reason, if a part of a write must be rejected. */
static bool judge_part(const struct limit_state *state, const struct share_part *part,
                       const struct space *space, struct errbuf *why)
{
    struct loaded_rule *tenant = part->tenant;
    if (!part_fits(state, part, space)) {
        explain(part, space, why);
        return false;
    }
    if (!memory_fits(state, part)) {
        (void)errf(
            why, ERR_NOSPACE,
            "etcdserver: quota exceeded: history (%s): its keys and their history take %" PRIu64
            " bytes of memory, of a share of %" PRIu64
            ", and --max-memory-bytes has no more to spare; delete keys, and wait for the next "
            "compaction",
            buf_cstr(&tenant->name), tenant->quota.share.footprint.memory,
            tenant->quota.share.memory);
        return false;
    }
    return true;
}

static struct space space_for(struct limit_state *state, const struct share_write *write)
{
    const struct backend *backend = state->machine->backend;
    struct backend_stats stats;
    backend_stats(backend, &stats);
    /* Each other member may have such a write in flight too, beyond what pacing allows for. */
    uint64_t oversize = write->bytes;
    budget_spend(&oversize, 2 * pacing__window(state));
    uint64_t uncommitted = backend_pending_footprint(backend) + state->shares.in_flight;
    /* New rows of mixed lengths take up to twice their footprint, but waste at most a page each. A tenant that borrows
     * allows for that, or it would take the others' shares. */
    return (struct space){.used = stats.size_live + uncommitted,
                          .file = stats.size + uncommitted,
                          .error = MIN(uncommitted, stats.pending_ops * PAGE_BYTES),
                          .added = write->bytes + oversize * pacing__other_members(state),
                          .is_compacting = is_compacting(state, stats.commits)};
}

bool shares__admit(struct limit_state *state, const struct caller *caller,
                   struct share_write *write, struct errbuf *why)
{
    if (write->parts == NULL) {
        return true;
    }
    const struct space space = space_for(state, write);
    if (space.added > SMALL_BYTES_MAX &&
        space.file + space.added > mark(&state->shares, MARK_SCATTERED)) {
        rules__count_excess(write->parts->tenant, RULE_MAX_BYTES, caller);
        (void)errf(
            why, ERR_NOSPACE,
            "etcdserver: quota exceeded: the database file has %" PRIu64
            " bytes with a quota of %" PRIu64
            ", and its free pages may be too scattered for this write; ask for a defragmentation",
            space.file, state->shares.capacity);
        return false;
    }
    (void)measure_if_stale(state,
                           MIN(state->shares.capacity, state->shares.memory) / STALE_DIVISOR);
    for (const struct share_part *part = write->parts; part != NULL; part = part->next) {
        if (!judge_part(state, part, &space, why) &&
            !(measure_if_stale(state, 0) && judge_part(state, part, &space, why))) {
            rules__count_excess(part->tenant, RULE_MAX_BYTES, caller);
            return false;
        }
    }
    for (const struct share_part *part = write->parts; part != NULL; part = part->next) {
        struct share *share = &part->tenant->quota.share;
        share->in_flight += part->bytes;
        share->unfreed += part->bytes;
        share->memory_in_flight += part->memory;
        state->shares.memory_in_flight += part->memory;
    }
    state->shares.in_flight += write->bytes;
    write->is_admitted = true;
    return true;
}

/* ---- writes ---------------------------------------------------------------------------------- */

void shares__add_put(struct share_write *write, struct arena *arena, struct loaded_rule *quota,
                     size_t key_len, uint64_t row_len)
{
    struct loaded_rule *tenant = tenant_of(quota);
    if (tenant == NULL) {
        return;
    }
    struct share_part *part = write->parts;
    while (part != NULL && part->tenant != tenant) {
        part = part->next;
    }
    if (part == NULL) {
        part = ARENA_NEW(arena, struct share_part);
        *part = (struct share_part){.next = write->parts, .tenant = rules__ref(tenant)};
        write->parts = part;
    }
    const struct footprint footprint = footprint_of_put(key_len, row_len);
    part->bytes += footprint_total(footprint);
    part->memory += footprint.memory;
    write->bytes += footprint_total(footprint);
}

void shares__release(struct share_write *write)
{
    for (struct share_part *part = write->parts; part != NULL; part = part->next) {
        if (write->is_admitted) {
            part->tenant->quota.share.in_flight -= part->bytes;
            part->tenant->state->shares.in_flight -= part->bytes;
            part->tenant->quota.share.memory_in_flight -= part->memory;
            part->tenant->state->shares.memory_in_flight -= part->memory;
        }
        rules__unref(&part->tenant);
    }
}

struct loaded_rule *shares__tenant(const struct limit_state *state, struct slice key)
{
    return tenant_of(quotas__narrowest(state, key));
}

void shares__init(struct limit_state *state)
{
    state->shares.compaction = -1;
    machine_on_compaction(state->machine, shares_on_compaction, state);
}
