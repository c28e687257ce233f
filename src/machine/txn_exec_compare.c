/* Evaluates the compares of a Txn. A compare of a range visits its keys until one fails, which may take several
 * turns.
 *
 * The functions that return enum compare_guess only predict the result from the current state, before the Txn runs:
 * txn_exec__guess() from the key index alone, and txn_exec_predict() also from small rows that are in memory. */
#include "machine/txn_exec_priv.h"

#include "codec/proto/pb.h"

typedef Etcdserverpb__Compare Compare;

/* Work units of comparing one key: a lookup in the index, and perhaps reading its row. */
#define COMPARE_UNITS ((uint64_t)4)
/* The longest row that a prediction reads. */
#define PREDICT_ROW_MAX ((size_t)16 << 10)

static int compare_int(int64_t a, int64_t b)
{
    return THREE_WAY(a, b);
}

/* Returns the sign of the row's target field minus the compare's operand. An operand that is set for another target
 * counts as zero, as in etcd. */
static int compare_kv(const Compare *compare, const struct mvcc_row *row)
{
    Etcdserverpb__Compare__TargetUnionCase set = compare->target_union_case;
    switch (compare->target) {
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE:
        return slice_cmp(row->value, set == ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE
                                         ? pb_bytes(compare->value)
                                         : SLICE_EMPTY);
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE:
        return compare_int(row->create, set == ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION
                                            ? compare->create_revision
                                            : 0);
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD:
        return compare_int(row->mod, set == ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION
                                         ? compare->mod_revision
                                         : 0);
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__VERSION:
        return compare_int(row->version, set == ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION
                                             ? compare->version
                                             : 0);
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE:
        return compare_int(row->lease,
                           set == ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE ? compare->lease : 0);
    case _ETCDSERVERPB__COMPARE__COMPARE_TARGET_IS_INT_SIZE:
        break;
    }
    return 0;
}

static bool holds_for(const Compare *compare, const struct mvcc_row *row)
{
    int order = compare_kv(compare, row);
    switch (compare->result) {
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL:
        return order == 0;
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL:
        return order != 0;
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER:
        return order > 0;
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS:
        return order < 0;
    case _ETCDSERVERPB__COMPARE__COMPARE_RESULT_IS_INT_SIZE:
        break;
    }
    return true; /* compatibility: an unknown operator holds */
}

/* The result of a compare when its key does not exist: a value compare fails, the others see
 * zeros. */
static bool holds_for_missing_key(const Compare *compare)
{
    struct mvcc_row none = {0};
    return compare->target != ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE &&
           holds_for(compare, &none);
}

/* Returns true if the compared field is not in the key index. */
bool txn_exec__needs_row(const Compare *compare)
{
    return compare->target == ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE ||
           compare->target == ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE;
}

/* Returns a row with only the fields that the key index has. */
static struct mvcc_row row_of_version(const struct key_version *version)
{
    return (struct mvcc_row){
        .create = version->create, .mod = version->mod.main, .version = version->version};
}

enum compare_guess txn_exec__guess(struct mvcc *mvcc, const Compare *compare)
{
    struct key_version version;
    if (compare->range_end.len > 0 || txn_exec__needs_row(compare)) {
        return COMPARE_NOT_KNOWN;
    }
    if (!mvcc_peek_version(mvcc, pb_bytes(compare->key), &version)) {
        return holds_for_missing_key(compare) ? COMPARE_HOLDS : COMPARE_FAILS;
    }
    struct mvcc_row row = row_of_version(&version);
    return holds_for(compare, &row) ? COMPARE_HOLDS : COMPARE_FAILS;
}

static enum compare_guess predict_compare(struct mvcc *mvcc, const Compare *compare)
{
    struct slice raw;
    struct mvcc_row row = {0};
    if (compare->range_end.len > 0 || !txn_exec__needs_row(compare)) {
        return txn_exec__guess(mvcc, compare);
    }
    if (!mvcc_read_one(mvcc, pb_bytes(compare->key), PREDICT_ROW_MAX, &raw) ||
        (raw.len > 0 && mvcc_row_parse(raw, &row) != ERR_OK)) {
        return COMPARE_NOT_KNOWN;
    }
    bool holds = raw.len == 0 ? holds_for_missing_key(compare) : holds_for(compare, &row);
    return holds ? COMPARE_HOLDS : COMPARE_FAILS;
}

enum compare_guess txn_exec_predict(struct mvcc *mvcc, const Etcdserverpb__TxnRequest *txn)
{
    enum compare_guess all = COMPARE_HOLDS;
    for (size_t i = 0; i < txn->n_compare && all != COMPARE_FAILS; i++) {
        enum compare_guess one = predict_compare(mvcc, txn->compare[i]);
        all = one == COMPARE_HOLDS ? all : one;
    }
    return all;
}

/* Evaluates a compare of one key. A writing Txn reads the row only if the key index lacks the compared field. */
static bool holds_for_single_key(struct txn_exec *exec, const Compare *compare)
{
    struct mvcc *mvcc = exec->apply->options.mvcc;
    struct slice key = pb_bytes(compare->key);
    struct mvcc_row row;
    struct key_version version;
    bool exists;
    if (exec->is_pinned) {
        exists = mvcc_read_get(exec->pinned_read, key, &row);
    } else if (exec->kind == TXN_EXEC_TXN && !txn_exec__needs_row(compare)) {
        exists = mvcc_get_version(mvcc, key, &version);
        row = exists ? row_of_version(&version) : (struct mvcc_row){0};
    } else {
        exists = mvcc_get(mvcc, key, &row);
    }
    return exists ? holds_for(compare, &row) : holds_for_missing_key(compare);
}

/* ---- of ranges ------------------------------------------------------------------------------- */

/* Opens exec->compared, the read of the compare's range, at the revision that the Txn sees. */
static void compared_open(struct txn_exec *exec, const Compare *compare)
{
    struct key_range range = key_range_of(pb_bytes(compare->key), pb_bytes(compare->range_end));
    if (exec->compared == NULL) {
        exec->compared = arena_alloc(exec->arena, sizeof(*exec->compared));
    }
    if (exec->is_pinned) {
        mvcc_read_open_beside(exec->pinned_read, &range, exec->compared);
    } else {
        enum err err = mvcc_read_open(exec->apply->options.mvcc, &range, 0, exec->compared);
        ASSERT(err == ERR_OK); /* the current revision is never compacted */
    }
    exec->is_comparing = true;
    exec->has_compared = false;
}

/* Evaluates the compare for one key of its range. The index has metadata only for a key's newest version. */
static bool holds_for_version(struct txn_exec *exec, const Compare *compare,
                              const struct key_version *version, uint64_t *budget)
{
    struct mvcc_row row = row_of_version(version);
    if (txn_exec__needs_row(compare) || !version->is_newest) {
        uint64_t pages = exec->compared->pages;
        struct slice raw = mvcc_read_row(exec->compared, version->mod, version->row_len);
        budget_spend(budget, RANGE_ROW_UNITS + RANGE_PAGE_UNITS * (exec->compared->pages - pages) +
                                 raw.len / RANGE_UNIT_BYTES);
        if (mvcc_row_parse(raw, &row) != ERR_OK) {
            fatal("the database is corrupt: a record is not a valid key-value pair; restore this "
                  "member from a snapshot or replace it");
        }
    }
    return holds_for(compare, &row);
}

/* Sets *holds_out if the compare holds for every key of its range; an empty range counts as one missing key. Returns
 * false if the budget is used up, and continues in the next call. */
static bool compare_range(struct txn_exec *exec, const Compare *compare, uint64_t *budget,
                          bool *holds_out)
{
    struct key_version version;
    bool holds = true;
    if (!exec->is_comparing) {
        compared_open(exec, compare);
    }
    while (holds && *budget > 0 && mvcc_read_key(exec->compared, &version, budget)) {
        exec->has_compared = true;
        holds = holds_for_version(exec, compare, &version, budget);
    }
    if (holds && !mvcc_read_is_done(exec->compared)) {
        return false;
    }
    mvcc_read_close(exec->compared);
    exec->is_comparing = false;
    *holds_out = exec->has_compared ? holds : holds_for_missing_key(compare);
    return true;
}

bool txn_exec__compare(struct txn_exec *exec, const Etcdserverpb__TxnRequest *txn, uint64_t *budget,
                       bool *holds_out)
{
    bool holds = true;
    for (; holds && exec->compare < txn->n_compare; exec->compare++) {
        const Compare *compare = txn->compare[exec->compare];
        if (*budget == 0) {
            return false;
        }
        if (compare->range_end.len == 0) {
            holds = holds_for_single_key(exec, compare);
            budget_spend(budget, COMPARE_UNITS);
        } else if (!compare_range(exec, compare, budget, &holds)) {
            return false;
        }
    }
    exec->compare = 0;
    *holds_out = holds;
    return true;
}
