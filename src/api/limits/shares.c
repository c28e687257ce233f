/* Keeps the history of one tenant from filling the database of all. quotas.c bounds a prefix's live keys; this file
 * divides the database file, in which old revisions take space too.
 *
 * Tenant: a key prefix with an enforced byte quota. It owns the keys that no narrower tenant covers.
 * Footprint: the space of a tenant's rows, old revisions included, plus the tombstones that deleting its keys would
 * add (state/mvcc/footprint.h). So a delete never raises a footprint, and needs no check.
 * Share: the part of the database that is set aside for a tenant. A tenant beyond its share "borrows".
 * Mark: a threshold of database use, as a fraction of --quota-backend-bytes.
 *
 * A put is admitted if it leaves space for every other tenant to reach the same fraction of its own share, or all of
 * it. Used space is the measured size of the database, so that an error in a footprint can make the division unfair,
 * but cannot raise NOSPACE.
 *
 * For example, two tenants have quotas of 1 MB each in a database of 64 MB, and so shares of 12 MB. One may write up
 * to 44 MB: the mark of 56 MB (28/32), less the other's share. The other can then still write 12 MB.
 *
 *   0 ........................ 28/32 ........ 30/32 ........ --quota-backend-bytes
 *     shares and borrowed space |  writes in    | pages that commits
 *                               |  flight at    | copy, and differences
 *                               |  other members| between the members
 *
 * Under a memory limit, the key index is divided too, because puts fail for all when it is full.
 *
 * A member does not see the writes in flight at the others, so pacing.c bounds them. */
#include "api/limits/limits_priv.h"

#include "base/budget.h"
#include "net/server/memory_bounds.h"
#include "storage/backend/backend_footprint.h"

#include <inttypes.h>

/* The marks and the other fractions below are in 32nds. */
#define MARK_PARTS 32
#define MARK_BORROWED 28 /* the limit for a put beyond the tenant's share */
#define MARK_UNFREED 29  /* for a put that is beyond it only until a compaction frees its pages */
#define MARK_OWN 30      /* for a put within the share */
/* Free pages may be too scattered for a large value, so the file may exceed the quota (server_set_has_tenants()).
 * Once the file reaches this mark, writes above SMALL_BYTES_MAX are rejected. A smaller write fits any free page. */
#define MARK_SCATTERED 60
#define SMALL_BYTES_MAX 2048
#define PAGE_BYTES 4096
/* In 32nds of the memory that the key index may take: all shares together, and where borrowing stops. The rest is for
 * requests, which are rejected when memory is short. */
#define MEMORY_SHARES 16
#define MEMORY_BORROWED 24
/* Together the shares have at least this many 32nds, so that a small quota has space for history. */
#define SHARES_MIN 12
/* Each tenant is promised space for its quota (docs/operations/noisy-clients.md) while the quotas sum to at most
 * this many 32nds. The constant affects only the metric etcdc_quota_overcommitted.
 *
 * The value allows for wasted pages. A leaf may be only a quarter full (storage/bolt/bolt_spill.c), and then takes
 * up to 3.5 times the footprint of its rows. Shares sum to 12/32, so a tenant with nearly all of them can reach the
 * mark of 30/32 at 30 / (12 * 3.5) = 0.71 of its share, and the others get only that fraction of theirs. With quotas
 * that sum to an eighth, a share is three times its quota, which leaves 2.1 times the quota. The worst rows, those
 * of just over half a page, need twice the quota. A sum of a quarter would leave 1.07, too little for most rows. */
#define PROMISED_SUM 4
/* If the quotas sum to more than half of the database, not all shares fit, and only this much is kept free for them. */
#define SMALL_RESERVE 4
/* Other tenants are measured again after this fraction of the database's quota has been written or compacted. */
#define STALE_DIVISOR 256
/* The pages that a commit frees count as free from the next commit on, and one more may be in progress. */
#define COMMITS_UNTIL_FREE 3
/* Larger sizes are clamped, so that their sums cannot overflow. */
#define BYTES_MAX (UINT64_C(1) << 50)

/* What the puts of one write add to one tenant, in the file and in the key index. */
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

static uint64_t mark_bytes(const struct shares *shares, unsigned parts)
{
    return shares->capacity / MARK_PARTS * parts;
}

static uint64_t max_bytes(const struct loaded_rule *tenant)
{
    return MIN(tenant->rule.max[RULE_MAX_BYTES], BYTES_MAX);
}

/* Sets each tenant's share in proportion to its quota, so that the shares sum to SHARES_MIN. A share is at least 1.5
 * times its quota, because keys of ordinary sizes take up to that in pages and tombstones. Memory is divided
 * equally, but no tenant gets more of it than of the file, because it could not use that. */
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
    double scale = (double)mark_bytes(shares, SHARES_MIN) / (double)(sum > 0 ? sum : 1);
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

/* Measures the footprints again and returns true, unless at most `tolerance` bytes have been written or compacted
 * since the last measurement. */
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

/* Saves each footprint in `unfreed` when a compaction starts. Compaction lowers a footprint before it frees the
 * pages, and meanwhile that space would count twice: as used, and as reserved for the tenant's unused share. */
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

/* Advances freed_at_commit, and returns true until the pages of the last compaction are free. freed_at_commit is
 * UINT64_MAX while rows are being removed, and then the commit count at which their pages are free. */
static bool has_unfreed_pages(struct limit_state *state, uint64_t commits)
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

/* The database's space as one write sees it, in bytes. */
struct space {
    uint64_t used; /* with what is not committed yet, and this member's writes in flight */
    uint64_t file; /* the same with the free pages */
    uint64_t max_underestimate; /* by which `used` may be too low */
    uint64_t added;             /* by the write */
    bool has_unfreed_pages;
};

/* Returns the space that counts against a share: its footprint and its writes in flight, or `unfreed` if larger. */
static uint64_t taken_by(const struct share *share, bool with_unfreed)
{
    uint64_t taken = footprint_total(share->footprint) + share->in_flight;
    return with_unfreed && share->unfreed > taken ? share->unfreed : taken;
}

/* Returns the bytes that must stay free for all tombstones, and for each tenant but the writer to reach the fraction
 * `level` (0 to 1) of its share. */
static uint64_t reserve_for(const struct limit_state *state, const struct loaded_rule *writer,
                            double level, bool with_unfreed)
{
    const struct rule_list *quotas = &state->of[RULE_QUOTA];
    uint64_t unused = 0;
    uint64_t tombstones = 0;
    for (size_t i = 0; i < quotas->count; i++) {
        const struct share *share = &quotas->items[i]->quota.share;
        uint64_t unused_share =
            quotas->items[i] == writer ? 0 : (uint64_t)(level * (double)share->bytes);
        budget_spend(&unused_share, taken_by(share, with_unfreed)); /* subtracts, but not below 0 */
        unused += unused_share;
        tombstones += share->footprint.tombstones;
    }
    const struct shares *shares = &state->shares;
    return tombstones +
           (shares->has_small_reserve ? MIN(unused, mark_bytes(shares, SMALL_RESERVE)) : unused);
}

/* Returns true if the database has space for the write, judged for one of its tenants. */
static bool part_fits(const struct limit_state *state, const struct share_part *part,
                      const struct space *space)
{
    const struct shares *shares = &state->shares;
    const struct share *share = &part->tenant->quota.share;
    uint64_t used = space->used + space->added;
    /* The tenant borrows: the others' whole shares must stay free. */
    if (taken_by(share, false) + part->bytes >= share->bytes) {
        return used + space->max_underestimate + reserve_for(state, part->tenant, 1, false) <=
               mark_bytes(shares, MARK_BORROWED);
    }
    /* The tenant is within its share: the others must be able to reach the same fraction of theirs. The level
     * reaches 1 only through space that a compaction has not freed yet. */
    double level =
        (double)(taken_by(share, space->has_unfreed_pages) + part->bytes) / (double)share->bytes;
    uint64_t reserve = reserve_for(state, part->tenant, MIN(level, 1), space->has_unfreed_pages);
    return used + reserve <= mark_bytes(shares, level < 1 ? MARK_OWN : MARK_UNFREED);
}

/* Returns the remedy for the error message. A compaction frees only history. If the tenant is within its share, the
 * others have taken more space than they are charged for, and a defragmentation packs their pages. */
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

static void format_share_error(const struct share_part *part, const struct space *space,
                               struct errbuf *why)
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

/* Returns true if the key index has memory for the write. A tenant may exceed its share of the key index while that
 * leaves memory for the shares of all others. */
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
static bool check_part(const struct limit_state *state, const struct share_part *part,
                       const struct space *space, struct errbuf *why)
{
    struct loaded_rule *tenant = part->tenant;
    if (!part_fits(state, part, space)) {
        format_share_error(part, space, why);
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
    /* Pacing lets one write of any size through, so each other member may have an equally large write in flight.
     * Count the part beyond its two windows once per other member. */
    uint64_t oversize = write->bytes;
    budget_spend(&oversize, 2 * pacing__window(state));
    uint64_t uncommitted = backend_pending_footprint(backend) + state->shares.in_flight;
    /* New rows of mixed lengths take up to twice their footprint, but waste at most a page each. That waste is
     * max_underestimate, which a borrowing tenant must leave free, or it would take the others' shares. */
    return (struct space){.used = stats.size_live + uncommitted,
                          .file = stats.size + uncommitted,
                          .max_underestimate = MIN(uncommitted, stats.pending_ops * PAGE_BYTES),
                          .added = write->bytes + oversize * pacing__other_members(state),
                          .has_unfreed_pages = has_unfreed_pages(state, stats.commits)};
}

bool shares__admit(struct limit_state *state, const struct caller *caller,
                   struct share_write *write, struct errbuf *why)
{
    if (write->parts == NULL) {
        return true;
    }
    const struct space space = space_for(state, write);
    if (space.added > SMALL_BYTES_MAX &&
        space.file + space.added > mark_bytes(&state->shares, MARK_SCATTERED)) {
        rules__count_exceeded(write->parts->tenant, RULE_MAX_BYTES, caller);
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
        /* Before rejecting, check again with exact footprints if the cached ones were stale. */
        if (!check_part(state, part, &space, why) &&
            !(measure_if_stale(state, 0) && check_part(state, part, &space, why))) {
            rules__count_exceeded(part->tenant, RULE_MAX_BYTES, caller);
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
