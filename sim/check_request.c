#include "check_request.h"

#include "base/mem.h"
#include "codec/proto/pb.h"

#include <stdio.h>

/* The state of a replay. */
struct replay {
    const struct history *history;
    const struct check_request *check;
    int64_t revision;
    uint32_t sub; /* HISTORY_WHOLE: nothing is changed here */
    const struct history_change *changes;
    size_t change_count;
    char *why;
    size_t why_len;
};

__attribute__((format(printf, 2, 3))) static bool wrong(struct replay *replay, const char *format,
                                                        ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(replay->why, replay->why_len, format, args);
    va_end(args);
    return false;
}

/* ---- parts of replies ------------------------------------------------------------------------ */

static bool same_pair(struct replay *replay, const Mvccpb__KeyValue *kv,
                      const struct history_change *change)
{
    struct slice key = pb_bytes(kv->key);
    struct slice value = pb_bytes(kv->value);
    if (slice_eq(key, change->key) && slice_eq(value, change->value) &&
        kv->mod_revision == change->revision && kv->create_revision == change->create &&
        kv->version == change->version && kv->lease == change->lease) {
        return true;
    }
    return wrong(replay, "it has %.*s=%.*s of revision %lld, but there is %.*s=%.*s of %lld",
                 SHOWN(key), SHOWN(value), (long long)kv->mod_revision, SHOWN(change->key),
                 SHOWN(change->value), (long long)change->revision);
}

static bool same_previous(struct replay *replay, const Mvccpb__KeyValue *kv,
                          const struct history_change *change)
{
    if (kv == NULL || change == NULL) {
        return kv == NULL && change == NULL
                   ? true
                   : wrong(replay, "prev_kv is %s",
                           kv == NULL ? "missing" : "of a key that did not live");
    }
    return same_pair(replay, kv, change);
}

static bool range_is_right(struct replay *replay, const Etcdserverpb__RangeRequest *range,
                           const Etcdserverpb__RangeResponse *reply)
{
    int64_t revision = range->revision > 0 ? range->revision : replay->revision;
    uint32_t sub = range->revision > 0 ? HISTORY_WHOLE : replay->sub;
    struct slice key = pb_bytes(range->key);
    struct slice end = pb_bytes(range->range_end);
    size_t at = history_seek(replay->history, key);
    int64_t count = 0;
    for (;;) {
        const struct history_change *change =
            end.len == 0 ? (count == 0 ? history_get(replay->history, key, revision, sub) : NULL)
                         : history_next(replay->history, &at, end, revision, sub);
        if (change == NULL) {
            break;
        }
        bool is_cut = range->limit > 0 && count >= range->limit;
        if (!range->count_only && !is_cut) {
            if ((size_t)count >= reply->n_kvs) {
                return wrong(replay, "it lacks %.*s=%.*s of revision %lld", SHOWN(change->key),
                             SHOWN(change->value), (long long)change->revision);
            }
            if (!same_pair(replay, reply->kvs[count], change)) {
                return false;
            }
        }
        count++;
    }
    bool is_cut = range->limit > 0 && count > range->limit;
    size_t expected = range->count_only ? 0 : (size_t)(is_cut ? range->limit : count);
    if (reply->count != count || reply->n_kvs != expected) {
        return wrong(replay, "it has %zu of %lld keys, but there are %lld", reply->n_kvs,
                     (long long)reply->count, (long long)count);
    }
    return true;
}

/* The next change of the revision, which must be this. */
static const struct history_change *next_change(struct replay *replay, struct slice key,
                                                bool is_delete)
{
    if (replay->sub == HISTORY_WHOLE || replay->sub >= replay->change_count) {
        wrong(replay, "%s %.*s is not in the history", is_delete ? "delete" : "put", SHOWN(key));
        return NULL;
    }
    const struct history_change *change = &replay->changes[replay->sub];
    if (change->is_delete != is_delete || !slice_eq(change->key, key)) {
        wrong(replay, "the history has a change of %.*s in place of %.*s", SHOWN(change->key),
              SHOWN(key));
        return NULL;
    }
    return change;
}

static bool put_is_right(struct replay *replay, const Etcdserverpb__PutRequest *put,
                         const Etcdserverpb__PutResponse *reply)
{
    const struct history_change *change = next_change(replay, pb_bytes(put->key), false);
    if (change == NULL) {
        return false;
    }
    if (!slice_eq(change->value, pb_bytes(put->value)) || change->lease != put->lease) {
        return wrong(replay, "put %.*s has become %.*s", SHOWN(pb_bytes(put->value)),
                     SHOWN(change->value));
    }
    const struct history_change *before =
        history_get(replay->history, change->key, replay->revision, replay->sub);
    replay->sub++;
    return same_previous(replay, reply->prev_kv, put->prev_kv ? before : NULL);
}

static bool delete_is_right(struct replay *replay, const Etcdserverpb__DeleteRangeRequest *range,
                            const Etcdserverpb__DeleteRangeResponse *reply)
{
    struct slice key = pb_bytes(range->key);
    struct slice end = pb_bytes(range->range_end);
    size_t at = history_seek(replay->history, key);
    uint32_t sub = replay->sub; /* all of them lived before the first was deleted */
    int64_t count = 0;
    for (;;) {
        const struct history_change *change =
            end.len == 0
                ? (count == 0 ? history_get(replay->history, key, replay->revision, sub) : NULL)
                : history_next(replay->history, &at, end, replay->revision, sub);
        if (change == NULL) {
            break;
        }
        if (next_change(replay, change->key, true) == NULL) {
            return false;
        }
        if (range->prev_kv && ((size_t)count >= reply->n_prev_kvs ||
                               !same_pair(replay, reply->prev_kvs[count], change))) {
            return wrong(replay, "its prev_kvs are not what was deleted");
        }
        replay->sub++;
        count++;
    }
    if (reply->deleted != count) {
        return wrong(replay, "it deleted %lld keys, but there were %lld", (long long)reply->deleted,
                     (long long)count);
    }
    return true;
}

/* ---- compares -------------------------------------------------------------------------------- */

static int order(int64_t a, int64_t b)
{
    return a < b ? -1 : a > b;
}

static bool holds(const struct replay *replay, const Etcdserverpb__Compare *compare)
{
    const struct history_change *change =
        history_get(replay->history, pb_bytes(compare->key), replay->revision, replay->sub);
    int sign = 0;
    switch (compare->target) {
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__VERSION:
        sign = order(change == NULL ? 0 : change->version, compare->version);
        break;
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE:
        sign = order(change == NULL ? 0 : change->create, compare->create_revision);
        break;
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD:
        sign = order(change == NULL ? 0 : change->revision, compare->mod_revision);
        break;
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE:
        if (change == NULL) {
            return false; /* compatibility: a missing key has no value to compare */
        }
        sign = slice_cmp(change->value, pb_bytes(compare->value));
        break;
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE:
        sign = order(change == NULL ? 0 : change->lease, compare->lease);
        break;
    case _ETCDSERVERPB__COMPARE__COMPARE_TARGET_IS_INT_SIZE:
        UNREACHABLE();
    }
    switch (compare->result) {
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL:
        return sign == 0;
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER:
        return sign > 0;
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS:
        return sign < 0;
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL:
        return sign != 0;
    case _ETCDSERVERPB__COMPARE__COMPARE_RESULT_IS_INT_SIZE:
        break;
    }
    UNREACHABLE();
}

/* ---- whole replies --------------------------------------------------------------------------- */

static bool operation_is_right(struct replay *replay, const Etcdserverpb__RequestOp *op,
                               const Etcdserverpb__ResponseOp *reply)
{
    if ((int)op->request_case != (int)reply->response_case) {
        return wrong(replay, "an answer is of another kind than its request");
    }
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE) {
        return range_is_right(replay, op->request_range, reply->response_range);
    }
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
        return put_is_right(replay, op->request_put, reply->response_put);
    }
    ASSERT(op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE);
    return delete_is_right(replay, op->request_delete_range, reply->response_delete_range);
}

/* Does the reply fit a transaction that made the revision (is_writer), or one that found it and
 * changed nothing? */
static bool explains(struct replay *replay, bool is_writer, const Etcdserverpb__TxnResponse *reply)
{
    const Etcdserverpb__TxnRequest *request = replay->check->request;
    replay->sub = is_writer ? 0 : HISTORY_WHOLE;
    bool succeeds = true;
    for (size_t i = 0; i < request->n_compare; i++) {
        succeeds = succeeds && holds(replay, request->compare[i]);
    }
    if (succeeds != reply->succeeded) {
        return wrong(replay, "its compares %s", succeeds ? "hold" : "do not hold");
    }
    size_t count = succeeds ? request->n_success : request->n_failure;
    Etcdserverpb__RequestOp **ops = succeeds ? request->success : request->failure;
    if (reply->n_responses != count) {
        return wrong(replay, "it has %zu answers to %zu requests", reply->n_responses, count);
    }
    for (size_t i = 0; i < count; i++) {
        if (!operation_is_right(replay, ops[i], reply->responses[i])) {
            return false;
        }
    }
    if (is_writer && replay->sub != replay->change_count) {
        return wrong(replay, "the revision has %zu changes, of which it made %u",
                     replay->change_count, replay->sub);
    }
    return true;
}

static bool reads_compacted(const struct check_request *check, bool succeeded)
{
    const Etcdserverpb__TxnRequest *request = check->request;
    for (size_t i = 0; i < (succeeded ? request->n_success : request->n_failure); i++) {
        const Etcdserverpb__RequestOp *op = succeeded ? request->success[i] : request->failure[i];
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE &&
            op->request_range->revision > 0 && op->request_range->revision < check->compacted) {
            return true;
        }
    }
    return false;
}

void check_reply(struct history *history, struct verdict *verdict,
                 const struct check_request *check, const Etcdserverpb__TxnResponse *reply)
{
    int64_t revision = reply->header->revision;
    char as_writer[300] = "";
    char as_reader[300] = "";
    struct replay replay = {.history = history, .check = check, .revision = revision};
    if (revision > history_revision(history)) {
        verdict_fail(verdict, "%s is answered at revision %lld, which no member has applied",
                     check->who, (long long)revision);
        return;
    }
    if (!check->is_serializable && revision < check->floor) {
        verdict_fail(verdict, "%s is answered at revision %lld; %lld was there before it began",
                     check->who, (long long)revision, (long long)check->floor);
        return;
    }
    if (!check->is_serializable && reads_compacted(check, reply->succeeded)) {
        verdict_fail(verdict, "%s has read what was compacted before it began", check->who);
        return;
    }
    replay.changes = history_at(history, revision, &replay.change_count);
    replay.why = as_writer;
    replay.why_len = sizeof(as_writer);
    if (revision > check->floor && replay.change_count > 0 && explains(&replay, true, reply)) {
        if (!history_claim(history, revision)) {
            verdict_fail(verdict, "%s is told revision %lld, and so was another", check->who,
                         (long long)revision);
        }
        return;
    }
    replay.why = as_reader;
    replay.why_len = sizeof(as_reader);
    if (!explains(&replay, false, reply)) {
        verdict_fail(verdict, "%s is answered wrongly at revision %lld: %s%s%s", check->who,
                     (long long)revision, as_reader,
                     as_writer[0] == '\0' ? "" : "; as a write: ", as_writer);
    }
}

/* ---- once ------------------------------------------------------------------------------------ */

enum once { ONCE_APPLIED = 1, ONCE_REFUSED = 2 };

#define WRITERS_MAX 64

struct check_once {
    struct verdict *verdict;
    struct buf values[WRITERS_MAX]; /* enum once, by number */
};

struct check_once *check_once_new(struct verdict *verdict)
{
    struct check_once *once = NEW(struct check_once);
    once->verdict = verdict;
    return once;
}

void check_once_free(struct check_once **once)
{
    if (*once != NULL) {
        for (size_t i = 0; i < WRITERS_MAX; i++) {
            buf_fini(&(*once)->values[i]);
        }
        mem_free(*once);
        *once = NULL;
    }
}

/* NULL: not such a value. */
static uint8_t *find_value(struct check_once *once, struct slice value)
{
    unsigned writer = 0;
    unsigned number = 0;
    char text[32];
    snprintf(text, sizeof(text), "%.*s", SHOWN(value));
    /* NOLINTNEXTLINE(bugprone-unchecked-string-to-number-conversion): the simulator wrote the text. */
    if (sscanf(text, "w%u-%u", &writer, &number) != 2 || writer >= WRITERS_MAX) {
        return NULL;
    }
    struct buf *values = &once->values[writer];
    while (values->len <= number) {
        buf_append(values, "\0\0\0\0\0\0\0\0", 8);
    }
    return &values->data[number];
}

void check_once_applied(struct check_once *once, const struct history_change *change)
{
    uint8_t *state = change->is_delete ? NULL : find_value(once, change->value);
    if (state == NULL) {
        return;
    }
    if (*state != 0) {
        verdict_fail(once->verdict, "%.*s=%.*s is written at revision %lld, but it was %s",
                     SHOWN(change->key), SHOWN(change->value), (long long)change->revision,
                     *state == ONCE_APPLIED ? "written before" : "refused");
    }
    *state = ONCE_APPLIED;
}

void check_once_refused(struct check_once *once, const char *value)
{
    uint8_t *state = find_value(once, slice_str(value));
    if (state != NULL && *state == ONCE_APPLIED) {
        verdict_fail(once->verdict, "%s was written, and its request was refused", value);
    } else if (state != NULL) {
        *state = ONCE_REFUSED;
    }
}
