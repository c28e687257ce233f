/* Walks a request as its execution would, and adds each row that the loop would read to prefetch->cold, unless the
 * row is in memory. Every add_...() function handles one kind of operation. */
#include "machine/prefetch.h"

#include "codec/proto/pb.h"
#include "machine/txn_exec_priv.h"

typedef Etcdserverpb__TxnRequest TxnRequest;
typedef Etcdserverpb__RangeRequest RangeRequest;

struct search {
    struct mvcc *mvcc;
    const struct watch_hub *watch;
    struct prefetch *prefetch;
    bool wants_reply;  /* false for another member's entry */
    bool is_read_only; /* such a transaction reads the row of every compare */
};

static void add_rows(const struct search *search, const struct mvcc_prefetch *rows)
{
    mvcc_prefetch(search->mvcc, rows, &search->prefetch->keys_left, &search->prefetch->cold);
}

/* Adds the current rows of the first `limit` keys of a range. */
static void add_newest(const struct search *search, struct slice key, struct slice end,
                       uint64_t limit)
{
    add_rows(search, &(struct mvcc_prefetch){.range = key_range_of(key, end), .limit = limit});
}

/* Adds the rows that the loop reads to filter, sort and encode a Range. `copied_rows_max` is the number of response
 * rows that the loop may copy itself: 0 for a plain Range, whose rows the reader threads copy. */
static void add_range(const struct search *search, const RangeRequest *range,
                      uint64_t copied_rows_max)
{
    bool is_by_key = range->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY;
    bool is_by_value = range->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE;
    bool is_filtered = range->min_mod_revision != 0 || range->max_mod_revision != 0 ||
                       range->min_create_revision != 0 || range->max_create_revision != 0;
    bool is_plain_key_order = is_by_key && !is_filtered;
    struct mvcc_prefetch rows = {
        .range = key_range_of(pb_bytes(range->key), pb_bytes(range->range_end)),
        .revision = range->revision,
        .limit = is_plain_key_order && range->limit > 0 ? (uint64_t)range->limit : UINT64_MAX,
        .is_reverse =
            is_by_key && range->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND,
    };
    if (range->count_only) {
        return;
    }
    /* If the index can find the first few rows by create or mod revision, only those are needed. */
    struct key_selection selection;
    if (range->revision <= 0 && range_is_selection(range, &selection) &&
        mvcc_prefetch_selection(search->mvcc, &selection, &search->prefetch->keys_left,
                                &search->prefetch->cold)) {
        return;
    }
    /* Choose which rows to fetch:
     *   1. all, if they are sorted by value, or the returned ones must be read but are not known yet;
     *   2. only those whose metadata the index lacks (is_bare), for keys_only, a filter or another sort;
     *   3. otherwise the first ones, which the loop copies. */
    if (is_by_value || (range->keys_only && !is_by_key) ||
        (copied_rows_max > 0 && !is_plain_key_order)) {
        add_rows(search, &rows);
    } else if (range->keys_only || !is_plain_key_order) {
        rows.is_bare = true;
        add_rows(search, &rows);
    } else if (copied_rows_max > 0) {
        rows.limit = MIN(rows.limit, copied_rows_max);
        add_rows(search, &rows);
    }
}

/* Adds the key's current row if the response, the put itself or a watcher needs it. */
static void add_put(const struct search *search, const Etcdserverpb__PutRequest *put)
{
    if ((put->prev_kv && search->wants_reply) || put->ignore_value || put->ignore_lease ||
        watch_hub_may_want_prev(search->watch, pb_bytes(put->key))) {
        add_newest(search, pb_bytes(put->key), SLICE_EMPTY, 1);
    }
}

/* Adds the rows to be deleted if the response or a watcher needs them as prev_kvs. */
static void add_delete(const struct search *search, const Etcdserverpb__DeleteRangeRequest *delete)
{
    if ((delete->prev_kv && search->wants_reply) ||
        watch_hub_may_want_prev(search->watch, pb_bytes(delete->key))) {
        add_newest(search, pb_bytes(delete->key), pb_bytes(delete->range_end),
                   TXN_EXEC_COPY_ROWS_MAX);
    }
}

static void add_txn(const struct search *search, const TxnRequest *txn, unsigned depth);

static void add_branch(const struct search *search, Etcdserverpb__RequestOp *const *ops,
                       size_t count, unsigned depth)
{
    for (size_t i = 0; i < count && search->prefetch->keys_left > 0; i++) {
        const Etcdserverpb__RequestOp *op = ops[i];
        search->prefetch->keys_left--;
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            add_put(search, op->request_put);
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE) {
            add_delete(search, op->request_delete_range);
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
            add_txn(search, op->request_txn, depth + 1);
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE &&
                   search->wants_reply) {
            add_range(search, op->request_range, TXN_EXEC_COPY_ROWS_MAX);
        }
    }
}

/* Adds the rows of the compares and of both branches. Skips the branch that will not be taken, if the key index
 * decides the compares. Kubernetes' updates, for example, read a row only when they conflict. */
static void add_txn(const struct search *search, const TxnRequest *txn, unsigned depth)
{
    enum { DEPTH_MAX = 8 }; /* bounds the recursion */
    enum compare_guess all = COMPARE_HOLDS;
    if (depth > DEPTH_MAX) {
        return;
    }
    for (size_t i = 0;
         i < txn->n_compare && all != COMPARE_FAILS && search->prefetch->keys_left > 0; i++) {
        const Etcdserverpb__Compare *compare = txn->compare[i];
        enum compare_guess one = txn_exec__guess(search->mvcc, compare);
        all = one == COMPARE_HOLDS ? all : one;
        search->prefetch->keys_left--;
        if (txn_exec__needs_row(compare) || (search->is_read_only && compare->range_end.len == 0)) {
            add_newest(search, pb_bytes(compare->key), pb_bytes(compare->range_end), UINT64_MAX);
        }
    }
    if (all != COMPARE_FAILS) {
        add_branch(search, txn->success, txn->n_success, depth);
    }
    if (all != COMPARE_HOLDS) {
        add_branch(search, txn->failure, txn->n_failure, depth);
    }
}

void prefetch_request(struct machine *machine, enum request_kind kind, const void *message,
                      struct prefetch *prefetch)
{
    const struct search search = {
        .mvcc = machine->mvcc,
        .watch = machine->watch,
        .prefetch = prefetch,
        .wants_reply = true,
        .is_read_only = kind == REQUEST_TXN_READ,
    };
    if (kind == REQUEST_RANGE) {
        add_range(&search, message, 0);
    } else if (kind == REQUEST_PUT) {
        add_put(&search, message);
    } else if (kind == REQUEST_DELETE_RANGE) {
        add_delete(&search, message);
    } else if (kind == REQUEST_TXN || kind == REQUEST_TXN_READ) {
        add_txn(&search, message, 0);
    }
}

void prefetch_entry(struct machine *machine, const struct raft_entry *entry,
                    struct prefetch *prefetch)
{
    const struct search search = {
        .mvcc = machine->mvcc, .watch = machine->watch, .prefetch = prefetch};
    Etcdserverpb__InternalRaftRequest *request = NULL;
    struct errbuf why;
    struct arena arena;
    if (entry->type != RAFT_ENTRY_NORMAL || entry->payload == NULL) {
        return;
    }
    arena_init(&arena);
    /* An entry that does not decode is a v2 request, or is reported when it is applied. */
    if (pb_decode_limits(&arena, &etcdserverpb__internal_raft_request__descriptor,
                         raft_payload_slice(entry->payload), PB_LIMITS_STORED, &request,
                         &why) == ERR_OK) {
        if (request->put != NULL) {
            add_put(&search, request->put);
        } else if (request->delete_range != NULL) {
            add_delete(&search, request->delete_range);
        } else if (request->txn != NULL) {
            add_txn(&search, request->txn, 0);
        }
    }
    arena_fini(&arena);
}
