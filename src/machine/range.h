/* Executes one Range in steps: fetches, filters, sorts and limits its rows.
 *
 *   open -> measure … measure -> fill … fill -> close
 *
 * The response is measured first, because a gRPC message begins with its length. Its bytes are then encoded as the
 * caller has space for them. A Range at the current revision without filters, keys_only or a sort target other than the
 * key is measured in O(log n) when it is opened. A sorted Range keeps references to its rows
 * (machine/sort/range_sort.h). Any other uses constant memory, because rows are read as they are encoded.
 *
 * The store may change between two calls. The Range sees the state at its opening, and keeps compaction from removing
 * rows until it is detached or closed. A caller that keeps it across turns calls range_pause() before each.
 *
 * Work is counted in units of about 0.1 us, not in time, so that every run takes the same steps.
 *
 * Ownership: the request is borrowed until range_close().
 * Threads:   loop thread only.
 * Failure:   a row that contradicts the index means a corrupt database, which is fatal. */
#ifndef MACHINE_RANGE_H
#define MACHINE_RANGE_H

#include "base/mem.h"
#include "codec/proto/status.h"
#include "machine/reply.h"
#include "machine/sort/range_sort.h"
#include "state/mvcc/mvcc.h"

#include "rpc.pb-c.h"

/* Units of looking a row up. A key that is only passed in the index costs one. */
#define RANGE_ROW_UNITS ((uint64_t)12)
/* Units of deferring a row to the reader threads. */
#define RANGE_DEFER_UNITS ((uint64_t)2)
/* Units of encoding a key without its value (a "bare" row) from the index. */
#define RANGE_BARE_UNITS ((uint64_t)1)
/* Units of reading a page for a row, in addition. */
#define RANGE_PAGE_UNITS ((uint64_t)12)
/* Bytes that are copied for one unit. */
#define RANGE_UNIT_BYTES ((uint64_t)256)

enum range_stage {
    RANGE_COUNT,  /* counts the keys at a past revision */
    RANGE_WALK,   /* sums the lengths of the rows one by one */
    RANGE_SELECT, /* takes the first few rows by revision from the index */
    RANGE_GATHER, /* collects references to the rows to sort */
    RANGE_SORT,
    RANGE_SUM,  /* sums the lengths of the sorted rows */
    RANGE_HEAD, /* The length is known; this and the later stages encode. */
    RANGE_ROWS,
    RANGE_TAIL,
    RANGE_END,
};

/* Rows that range_fill() leaves to the reader threads. Their bytes in the reply stay unwritten until the
 * list has been read. */
struct range_deferred {
    struct read_list list;
    bool takes_large; /* defer large rows even if they are in memory */
};

/* Embed; all is private. */
struct range {
    struct mvcc_read read;
    const Etcdserverpb__RangeRequest *request;
    enum range_stage stage;
    bool is_filtered;
    bool is_sorted; /* by a target other than the key */
    bool is_reverse;
    int64_t revision;   /* current when it was opened: for the header */
    uint64_t limit;     /* UINT64_MAX: none */
    uint64_t total;     /* keys of the whole range */
    uint64_t found;     /* rows that pass the filters; counted up to limit + 1 */
    uint64_t row_count; /* rows in the reply */
    uint64_t bytes;     /* their encoded length */

    struct key_bounds filter;
    struct range_sort sort;

    uint32_t row_field;    /* the field number of rows in the reply */
    uint64_t rows_written; /* rows that are already encoded */
    struct revision row;   /* the current row, which is being encoded */
    uint32_t row_len;
    size_t item_len;     /* of the current row, with tag and length; 0 if there is none */
    size_t item_written; /* bytes of item_len that are already written */
    struct buf bare;     /* the current row without its value; empty if not read yet */
    uint8_t head[96];
    size_t head_len;
    uint8_t tail[24];
    size_t tail_len;
    size_t head_or_tail_written; /* bytes of `head` or `tail` that are already written */
};

/* Opens a Range. `header` is NULL for a response inside a Txn; otherwise its revision is replaced by the current one.
 *
 * Fails with STATUS_COMPACTED or STATUS_FUTURE_REVISION, and then there is nothing to close. */
enum status range_open(struct mvcc *mvcc, const Etcdserverpb__RangeRequest *request,
                       const struct reply_header *header, struct range *range);
/* Opens a Range on the same state as `other`, which must still be open. See mvcc_read_open_beside(). */
void range_open_beside(const struct mvcc_read *other, const Etcdserverpb__RangeRequest *request,
                       const struct reply_header *header, struct range *range);
/* Returns true if keyindex_select() can find the rows of the request. Sets the input of *out. */
bool range_is_selection(const Etcdserverpb__RangeRequest *request, struct key_selection *out);
void range_close(struct range *range);
/* Makes the Range encode only the prev_kvs of a DeleteRangeResponse or the prev_kv of a PutResponse. Call it before the
 * first byte is written. */
void range_encode_as_prev_kvs(struct range *range, bool is_put);
/* Works until the length is known (true) or *budget units are used up. */
bool range_measure(struct range *range, uint64_t *budget);
/* Length of the whole reply in bytes, once it is measured. */
uint64_t range_len(const struct range *range);
/* How many rows the reply has. */
uint64_t range_rows(const struct range *range);
/* Writes up to `room` further bytes of the reply, and returns their number. It writes fewer if the budget runs out, and
 * none if it is 0. All calls together write range_len() bytes. */
size_t range_fill(struct range *range, uint8_t *at, size_t room, uint64_t *budget);
/* Like range_fill(), but adds rows to `deferred` instead of waiting for the disk, unless it is NULL. */
size_t range_fill_deferring(struct range *range, uint8_t *at, size_t room, uint64_t *budget,
                            struct range_deferred *deferred);
/* Returns true once the whole reply is written. */
bool range_is_written(const struct range *range);
/* From now on compaction does not wait for the Range: mvcc_read_detach(). Call it when the Range is
 * measured, before its first byte. */
void range_detach(struct range *range);
/* Pauses the Range. Call it before any write to the store, and before returning to the event loop. */
void range_pause(struct range *range);

#endif
