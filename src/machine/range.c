/* Executes a Range, whose result is defined by these steps:
 *
 *   1. filter  by mod and create revision
 *   2. sort    by the target, ascending if the request gives no order. (In that case upstream etcd sorts only the
 *              first limit + 1 keys, and so returns the wrong ones.)
 *   3. cut     to the limit, and set `more` if rows were cut
 *
 * `count` is that of the whole range, before filters and limit. Ties keep key order, also when descending, as Go's
 * sort does for the few rows where it is stable.
 *
 * A Range in key order, in either direction, walks the key index once to measure the response (unless the index
 * knows the length), and once to encode it. Both walks read the same revision. Other orders sort references to the
 * rows (machine/sort/range_sort.h), except that the index itself finds the first few by create or mod revision,
 * which locks and elections request.
 *
 * range_measure() takes one of these paths through enum range_stage:
 *
 *   COUNT                                      count_only, or the index knows the rows' total length
 *   COUNT -> WALK                              key order with a filter, keys_only, or a limit at a past revision
 *   COUNT -> SELECT                            the first few rows by revision, if the index finds them
 *   COUNT -> SELECT -> GATHER -> SORT -> SUM   any other sort
 *
 * The function of each stage returns false if the budget ran out, and otherwise has set the next stage. range_fill()
 * then writes HEAD (the response header), ROWS and TAIL (`more` and `count`). */
#include "machine/range.h"

#include "base/budget.h"
#include "codec/proto/pb.h"
#include "codec/proto/pbwire.h"

/* rpc.proto: RangeResponse.kvs, PutResponse.prev_kv, DeleteRangeResponse.prev_kvs. Their tags are equally long. */
#define KVS_FIELD 2
#define PREV_KV_FIELD 2
#define PREV_KVS_FIELD 3
/* Number of sorted rows whose lengths are summed per work unit. */
#define REFS_PER_UNIT 16
/* Slots that keyindex_select() visits for one unit. */
#define VISITS_PER_UNIT 8
/* Copying a shorter row that is in memory costs the loop less than passing it to a reader thread. */
#define DEFER_BYTES_MIN 1024

typedef Etcdserverpb__RangeRequest RangeRequest;

/* ---- requests -------------------------------------------------------------------------------- */

static bool has_filter(const RangeRequest *request)
{
    return request->min_mod_revision != 0 || request->max_mod_revision != 0 ||
           request->min_create_revision != 0 || request->max_create_revision != 0;
}

/* Converts a request's bounds, in which 0 means none. */
static struct revision_span span_of(int64_t min, int64_t max)
{
    return (struct revision_span){min == 0 ? INT64_MIN : min, max == 0 ? INT64_MAX : max};
}

static struct key_bounds filter_of(const RangeRequest *request)
{
    return (struct key_bounds){
        .create = span_of(request->min_create_revision, request->max_create_revision),
        .mod = span_of(request->min_mod_revision, request->max_mod_revision),
    };
}

/* ---- rows ------------------------------------------------------------------------------------ */

static struct slice row_read(struct range *range, struct revision mod, uint32_t row_len,
                             uint64_t *budget)
{
    uint64_t pages = range->read.pages;
    struct slice raw = mvcc_read_row(&range->read, mod, row_len);
    budget_spend(budget, RANGE_ROW_UNITS + RANGE_PAGE_UNITS * (range->read.pages - pages));
    return raw;
}

/* Reads and parses a row. */
static void row_load(struct range *range, struct revision mod, uint32_t row_len,
                     struct mvcc_row *out, uint64_t *budget)
{
    if (mvcc_row_parse(row_read(range, mod, row_len, budget), out) != ERR_OK) {
        fatal("the database is corrupt: a record is not a valid key-value pair; restore this "
              "member from a snapshot or replace it");
    }
}

/* Loads the key, its create and mod revision and its version: from the index for the newest version, otherwise from the
 * row. */
static void metadata_load(struct range *range, const struct key_version *version,
                          struct mvcc_row *out, uint64_t *budget)
{
    if (!version->is_newest) {
        row_load(range, version->mod, version->row_len, out, budget);
        return;
    }
    *out = (struct mvcc_row){
        .key = version->key,
        .create = version->create,
        .mod = version->mod.main,
        .version = version->version,
    };
}

static bool is_between(int64_t value, int64_t min, int64_t max)
{
    return !(max != 0 && value > max) && !(min != 0 && value < min);
}

/* Returns true if the key passes the request's revision filters. */
static bool passes_filters(struct range *range, const struct key_version *version, uint64_t *budget)
{
    const RangeRequest *request = range->request;
    struct mvcc_row row;
    if (!range->is_filtered) {
        return true;
    }
    if (!is_between(version->mod.main, request->min_mod_revision, request->max_mod_revision)) {
        return false;
    }
    if (request->min_create_revision == 0 && request->max_create_revision == 0) {
        return true;
    }
    metadata_load(range, version, &row, budget);
    return is_between(row.create, request->min_create_revision, request->max_create_revision);
}

/* Returns the "bare" row, that is without its value, as keys_only responds with it. */
static struct kv_row bare_of(const struct mvcc_row *row)
{
    return (struct kv_row){
        .key = row->key,
        .create_revision = row->create,
        .mod_revision = row->mod,
        .version = row->version,
        .lease = row->lease,
    };
}

/* Returns the length of a row in the response, without tag and length. */
static uint32_t body_len(struct range *range, const struct key_version *version, uint64_t *budget)
{
    struct mvcc_row row;
    if (!range->request->keys_only) {
        return version->row_len;
    }
    if (mvcc_read_bare(&range->read, version, &row)) {
        budget_spend(budget, RANGE_BARE_UNITS);
    } else {
        row_load(range, version->mod, version->row_len, &row, budget);
    }
    struct kv_row bare = bare_of(&row);
    return (uint32_t)kv_row_size(&bare);
}

/* ---- sorting --------------------------------------------------------------------------------- */

static bool sorts_by_value(const struct range *range)
{
    return range->request->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE;
}

/* Returns the 64-bit sort key of a row for the request's sort target. */
static uint64_t sort_key_of(struct range *range, const struct key_version *version,
                            uint64_t *budget)
{
    struct mvcc_row row;
    if (sorts_by_value(range)) {
        row_load(range, version->mod, version->row_len, &row, budget);
        return range_sort_value(&range->sort, row.value, budget);
    }
    metadata_load(range, version, &row, budget);
    switch (range->request->sort_target) {
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VERSION:
        return range_sort_number(&range->sort, row.version);
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE:
        return range_sort_number(&range->sort, row.create);
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD:
        return range_sort_number(&range->sort, row.mod);
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY:
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE:
    case _ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET_IS_INT_SIZE:
        break;
    }
    UNREACHABLE();
}

/* The range_value_fn of the sort. */
static struct slice value_of(void *ctx, const struct range_ref *ref, uint64_t *budget)
{
    struct mvcc_row row;
    row_load(ctx, (struct revision){ref->mod_main, ref->mod_sub}, ref->row_len, &row, budget);
    return row.value;
}

/* Counts a row as found, and keeps a reference to it if the reply may have it. */
static void ref_add(struct range *range, const struct key_version *version, uint64_t *budget)
{
    ASSERT(range->found < INT32_MAX); /* More keys do not fit in memory. */
    struct range_ref ref = {
        .order = sort_key_of(range, version, budget),
        .mod_main = version->mod.main,
        .mod_sub = version->mod.sub,
        .row_len = version->row_len,
        .at = (uint32_t)range->found++ & INT32_MAX,
    };
    if (range_sort_wants(&range->sort, ref.order)) {
        ref.body_len = body_len(range, version, budget);
        range_sort_add(&range->sort, &ref);
    }
}

/* ---- measuring ------------------------------------------------------------------------------- */

/* Ends the measuring: encodes the tail of the response (`more` is field 3, `count` field 4), and enters RANGE_HEAD. */
static void end_measuring(struct range *range)
{
    uint64_t found = range->is_filtered ? range->found : range->total;
    struct buf tail = {.data = range->tail, .cap = sizeof(range->tail)};
    range->stage = RANGE_HEAD;
    mvcc_read_expect(&range->read, range->row_count);
    if (range->request->count_only) {
        found = 0;
    }
    reply_put_uint(&tail, 3, found > range->limit);
    reply_put_uint(&tail, 4, range->total);
    ASSERT(tail.data == range->tail); /* at most 2 + 11 bytes: it never grows */
    range->tail_len = tail.len;
}

/* Returns the maximum number of keys that RANGE_WALK or RANGE_GATHER visits, as a hint for mvcc_read_expect(). */
static uint64_t visited_max(const struct range *range)
{
    return range->is_sorted || range->is_filtered || range->total < range->limit ? range->total
                                                                                 : range->limit;
}

static void rewind_keys(struct range *range)
{
    mvcc_read_rewind(&range->read, range->is_reverse);
    mvcc_read_filter(&range->read, range->is_filtered ? &range->filter : NULL);
}

/* Chooses the next stage once the keys of the range are counted. */
static void choose_stage_after_count(struct range *range, struct key_count total)
{
    range->total = total.keys;
    if (range->request->count_only) {
        end_measuring(range);
        return;
    }
    rewind_keys(range);
    if (range->is_sorted) {
        range->stage = RANGE_SELECT;
        return;
    }
    if (range->is_filtered || range->request->keys_only) {
        mvcc_read_expect(&range->read, visited_max(range));
        range->stage = RANGE_WALK;
        return;
    }
    range->row_count = MIN(total.keys, range->limit);
    range->bytes = total.wire_bytes;
    /* The index can sum the first `limit` rows only at the current revision. */
    if (range->row_count < total.keys && !range->read.is_current) {
        range->bytes = 0;
        range->stage = RANGE_WALK;
        return;
    }
    if (range->row_count < total.keys) {
        range->bytes = mvcc_read_count(&range->read, range->limit, range->is_reverse).wire_bytes;
    }
    end_measuring(range);
}

static bool count_keys(struct range *range, uint64_t *budget)
{
    struct key_count total;
    if (!mvcc_read_measure(&range->read, budget, &total)) {
        return false;
    }
    choose_stage_after_count(range, total);
    return true;
}

/* Finds the next key that passes the filters. Returns false at the end of the range, or if the budget is used up. */
static bool next_key(struct range *range, struct key_version *version, uint64_t *budget)
{
    while (*budget > 0 && mvcc_read_key(&range->read, version, budget)) {
        if (passes_filters(range, version, budget)) {
            return true;
        }
    }
    return false;
}

/* RANGE_WALK: counts the rows of the response and sums their lengths, and then rewinds for the encoding. */
static bool walk_and_measure(struct range *range, uint64_t *budget)
{
    struct key_version version;
    /* With a filter, one row beyond the limit is needed to set `more`. */
    uint64_t enough = range->limit + (range->is_filtered && range->limit < UINT64_MAX);
    while (range->found < enough) {
        if (!next_key(range, &version, budget)) {
            if (!mvcc_read_is_done(&range->read)) {
                return false;
            }
            break;
        }
        range->found++;
        if (range->found <= range->limit) {
            range->row_count = range->found;
            range->bytes += keyindex_wire_len(body_len(range, &version, budget));
        }
    }
    rewind_keys(range);
    end_measuring(range);
    return true;
}

/* RANGE_SELECT: takes the first rows by revision from the index, or falls back to RANGE_GATHER. */
static bool select_first(struct range *range, uint64_t *budget)
{
    struct key_selection selection;
    bool is_selected = range_is_selection(range->request, &selection) &&
                       mvcc_read_select(&range->read, &selection);
    budget_spend(budget, selection.visits / VISITS_PER_UNIT);
    if (!is_selected) {
        mvcc_read_expect(&range->read, visited_max(range));
        range->stage = RANGE_GATHER;
        return true;
    }
    for (; range->row_count < MIN(selection.count, range->limit); range->row_count++) {
        ref_add(range, &selection.keys[range->row_count], budget);
        range->bytes += keyindex_wire_len(range->sort.refs[range->row_count].body_len);
    }
    range->found = selection.count;
    end_measuring(range);
    return true;
}

/* RANGE_GATHER: adds every matching row to the sort, which drops those beyond the limit whenever it is full. */
static bool gather(struct range *range, uint64_t *budget)
{
    struct key_version version;
    for (;;) {
        if (range_sort_is_full(&range->sort) &&
            !range_sort_run(&range->sort, false, value_of, range, budget)) {
            return false;
        }
        if (!next_key(range, &version, budget)) {
            break;
        }
        ref_add(range, &version, budget);
    }
    if (!mvcc_read_is_done(&range->read)) {
        return false;
    }
    range->stage = RANGE_SORT;
    return true;
}

static bool sort_gathered(struct range *range, uint64_t *budget)
{
    if (!range_sort_run(&range->sort, true, value_of, range, budget)) {
        return false;
    }
    range->stage = RANGE_SUM;
    return true;
}

static bool sum_sorted(struct range *range, uint64_t *budget)
{
    for (; range->row_count < range->sort.count; range->row_count++) {
        if (*budget == 0) {
            return false;
        }
        range->bytes += keyindex_wire_len(range->sort.refs[range->row_count].body_len);
        budget_spend(budget, range->row_count % REFS_PER_UNIT == 0);
        work_count(1);
    }
    end_measuring(range);
    return true;
}

bool range_measure(struct range *range, uint64_t *budget)
{
    static bool (*const steps[])(struct range *range, uint64_t *budget) = {
        [RANGE_COUNT] = count_keys, [RANGE_WALK] = walk_and_measure, [RANGE_SELECT] = select_first,
        [RANGE_GATHER] = gather,    [RANGE_SORT] = sort_gathered,    [RANGE_SUM] = sum_sorted,
    };
    while (range->stage < RANGE_HEAD) {
        if (!steps[range->stage](range, budget)) {
            return false;
        }
    }
    return true;
}

uint64_t range_len(const struct range *range)
{
    ASSERT(range->stage >= RANGE_HEAD);
    return range->head_len + range->bytes + range->tail_len;
}

uint64_t range_rows(const struct range *range)
{
    ASSERT(range->stage >= RANGE_HEAD);
    return range->row_count;
}

/* ---- encoding -------------------------------------------------------------------------------- */

/* Encodes the row without its value into range->bare. */
static void bare_set(struct range *range, const struct mvcc_row *row)
{
    struct kv_row bare = bare_of(row);
    kv_row_encode(&bare, &range->bare);
}

/* Makes the next row of the response the current one. Returns false if the budget is used up. */
static bool row_find(struct range *range, uint64_t *budget)
{
    struct key_version version;
    struct mvcc_row row;
    buf_reset(&range->bare);
    if (range->is_sorted) {
        const struct range_ref *ref = &range->sort.refs[range->rows_written];
        range->row = (struct revision){.main = ref->mod_main, .sub = ref->mod_sub};
        range->row_len = ref->row_len;
        return true;
    }
    if (!next_key(range, &version, budget)) {
        ASSERT(!mvcc_read_is_done(&range->read)); /* measuring has found the row */
        return false;
    }
    range->row = version.mod;
    range->row_len = version.row_len;
    if (range->request->keys_only && mvcc_read_bare(&range->read, &version, &row)) {
        budget_spend(budget, RANGE_BARE_UNITS);
        bare_set(range, &row);
    }
    return true;
}

/* Returns the body of the current row. Its `data` is NULL if the row is left to the reader threads. */
static struct slice row_body(struct range *range, struct range_deferred *deferred, uint64_t *budget)
{
    struct slice body = {.len = range->row_len};
    if (range->request->keys_only) {
        if (range->bare.len == 0) {
            struct mvcc_row row;
            row_load(range, range->row, range->row_len, &row, budget);
            bare_set(range, &row);
        }
        return buf_slice(&range->bare);
    }
    if (deferred == NULL) {
        return row_read(range, range->row, range->row_len, budget);
    }
    if (deferred->takes_large && range->row_len >= DEFER_BYTES_MIN) {
        return body;
    }
    uint64_t pages = range->read.pages;
    if (!mvcc_read_try_row(&range->read, range->row, range->row_len, &body)) {
        deferred->list.is_cold = true;
        return (struct slice){.len = range->row_len};
    }
    budget_spend(budget, RANGE_ROW_UNITS + RANGE_PAGE_UNITS * (range->read.pages - pages));
    return body;
}

/* Copies `bytes` from offset `skip` to `at`, up to `room` bytes. Returns the number copied. */
static size_t copy_from(struct slice bytes, size_t skip, uint8_t *at, size_t room)
{
    size_t len = MIN(bytes.len - skip, room);
    if (len > 0) {
        work_count_bytes(len);
        memcpy(at, bytes.data + skip, len);
    }
    return len;
}

/* Defers to the reader threads as much of the current row as fits, starting at offset `skip`. */
static size_t defer_from(struct range *range, size_t skip, uint8_t *at, size_t room,
                         struct read_list *list, uint64_t *budget)
{
    size_t count = list->count;
    struct row_read row = {
        .rev = range->row,
        .row_len = range->row_len,
        .skip = (uint32_t)skip,
        .len = (uint32_t)MIN(range->row_len - skip, room),
    };
    row.to = at;
    if (row.len > 0) {
        mvcc_read_defer(&range->read, &row, list);
    }
    if (list->count == count) { /* It was in memory, and has been copied. */
        budget_spend(budget, RANGE_ROW_UNITS + row.len / RANGE_UNIT_BYTES);
    } else {
        budget_spend(budget, RANGE_DEFER_UNITS);
    }
    return row.len;
}

/* Writes as much of the current or next row as fits: first its tag and length, then its body. Returns the number of
 * bytes written, or 0 if the budget is used up. */
static size_t row_fill(struct range *range, uint8_t *at, size_t room, uint64_t *budget,
                       struct range_deferred *deferred)
{
    uint8_t head[2 * PBWIRE_VARINT_MAX];
    size_t done = 0;
    if (range->item_len == 0) {
        if (!row_find(range, budget)) {
            return 0;
        }
        range->item_written = 0;
    }
    struct slice body = row_body(range, deferred, budget);
    size_t head_len = (size_t)(pbwire_put_head(head, range->row_field, body.len) - head);
    range->item_len = head_len + body.len;
    if (range->item_written < head_len) {
        done = copy_from(slice_of(head, head_len), range->item_written, at, room);
    }
    if (range->item_written + done >= head_len) {
        size_t skip = range->item_written + done - head_len;
        if (deferred != NULL && body.data == NULL) {
            done += defer_from(range, skip, at + done, room - done, &deferred->list, budget);
        } else {
            done += copy_from(body, skip, at + done, room - done);
            budget_spend(budget, done / RANGE_UNIT_BYTES);
        }
    }
    range->item_written += done;
    if (range->item_written == range->item_len) {
        range->item_len = 0;
        range->rows_written++;
    }
    return done;
}

/* Writes as much of the response's head or tail as fits, and enters the next stage once all of it is written. */
static size_t head_or_tail_fill(struct range *range, struct slice bytes, uint8_t *at, size_t room)
{
    size_t len = copy_from(bytes, range->head_or_tail_written, at, room);
    range->head_or_tail_written += len;
    if (range->head_or_tail_written == bytes.len) {
        range->head_or_tail_written = 0;
        range->stage++;
    }
    return len;
}

size_t range_fill(struct range *range, uint8_t *at, size_t room, uint64_t *budget)
{
    return range_fill_deferring(range, at, room, budget, NULL);
}

size_t range_fill_deferring(struct range *range, uint8_t *at, size_t room, uint64_t *budget,
                            struct range_deferred *deferred)
{
    size_t done = 0;
    ASSERT(range->stage >= RANGE_HEAD);
    while (*budget > 0 && done < room && range->stage != RANGE_END) {
        if (range->stage == RANGE_HEAD) {
            done += head_or_tail_fill(range, slice_of(range->head, range->head_len), at, room);
        } else if (range->stage == RANGE_TAIL) {
            done += head_or_tail_fill(range, slice_of(range->tail, range->tail_len), at + done,
                                      room - done);
        } else if (range->rows_written == range->row_count) {
            /* All rows are written, so compaction need not keep any for this read. */
            mvcc_read_detach(&range->read, MVCC_NEED_NOTHING);
            range->stage = RANGE_TAIL;
        } else {
            done += row_fill(range, at + done, room - done, budget, deferred);
        }
    }
    return done;
}

bool range_is_written(const struct range *range)
{
    return range->stage == RANGE_END;
}

void range_detach(struct range *range)
{
    ASSERT(range->stage == RANGE_HEAD);
    /* A sorted Range may still need any row of its range, and another one only those after its position. */
    enum mvcc_read_need need = range->is_sorted ? MVCC_NEED_ROWS : MVCC_NEED_REST;
    mvcc_read_detach(&range->read, range->row_count == 0 ? MVCC_NEED_NOTHING : need);
}

void range_pause(struct range *range)
{
    mvcc_read_pause(&range->read);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

/* An unknown sort target leaves the rows in key order. */
static bool needs_sort(const RangeRequest *request)
{
    switch (request->sort_target) {
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VERSION:
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE:
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD:
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE:
        return true;
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY:
    case _ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET_IS_INT_SIZE:
        break;
    }
    return false;
}

static struct key_range keys_of(const RangeRequest *request)
{
    return key_range_of(pb_bytes(request->key), pb_bytes(request->range_end));
}

bool range_is_selection(const RangeRequest *request, struct key_selection *out)
{
    out->range = keys_of(request);
    out->filter = filter_of(request);
    out->is_by_create = request->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE;
    out->is_descending = request->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    out->wanted = (size_t)request->limit + has_filter(request); /* an extra row decides `more` */
    out->visits = 0;
    return request->limit > 0 && request->limit < KEYINDEX_SELECT_MAX &&
           (out->is_by_create ||
            request->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD);
}

static void range_init(struct range *range, const RangeRequest *request, int64_t revision)
{
    *range = (struct range){
        .request = request,
        .row_field = KVS_FIELD,
        .limit = request->limit > 0 ? (uint64_t)request->limit : UINT64_MAX,
        .is_filtered = has_filter(request),
        .filter = filter_of(request),
        .is_sorted = needs_sort(request),
        .is_reverse = request->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY &&
                      request->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND,
        .revision = revision,
    };
    range_sort_init(&range->sort, range->limit,
                    request->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND,
                    (uint64_t)revision);
}

/* Encodes the header, if any. At the current revision it also counts the keys, which needs no budget. */
static void range_begin(struct range *range, const struct reply_header *header)
{
    if (header != NULL) {
        struct buf head = {.data = range->head, .cap = sizeof(range->head)};
        struct reply_header now = *header;
        now.revision = range->revision;
        reply_put_header(&head, 1, &now);
        ASSERT(head.data == range->head); /* at most 2 + 4 * 11 bytes: it never grows */
        range->head_len = head.len;
    }
    if (range->read.is_current) {
        uint64_t none = 0;
        bool is_counted = count_keys(range, &none);
        ASSERT(is_counted);
    }
}

enum status range_open(struct mvcc *mvcc, const RangeRequest *request,
                       const struct reply_header *header, struct range *range)
{
    struct key_range keys = keys_of(request);
    range_init(range, request, mvcc_revision(mvcc));
    enum err err = mvcc_read_open(mvcc, &keys, request->revision, &range->read);
    if (err != ERR_OK) {
        return err == ERR_COMPACTED ? STATUS_COMPACTED : STATUS_FUTURE_REVISION;
    }
    range_begin(range, header);
    return STATUS_OK;
}

void range_open_beside(const struct mvcc_read *other, const RangeRequest *request,
                       const struct reply_header *header, struct range *range)
{
    struct key_range keys = keys_of(request);
    range_init(range, request, other->at);
    mvcc_read_open_beside(other, &keys, &range->read);
    range_begin(range, header);
}

void range_encode_as_prev_kvs(struct range *range, bool is_put)
{
    ASSERT(range->stage == RANGE_HEAD);
    ASSERT(range->head_or_tail_written == 0);
    ASSERT(range->head_len == 0);
    range->row_field = is_put ? PREV_KV_FIELD : PREV_KVS_FIELD;
    range->tail_len = 0;
}

void range_close(struct range *range)
{
    mvcc_read_close(&range->read);
    range_sort_fini(&range->sort);
    buf_fini(&range->bare);
}
