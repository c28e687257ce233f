#include "peer/term_history.h"

#include <string.h>

static bool is_valid(const struct term_record *record)
{
    return record->term != 0 && record->first <= record->last &&
           (record->first == 0) == (record->last == 0);
}

/* Terms never decrease along a log, so all entries of a lower term come before those of a higher one. */
static bool contradict(const struct term_record *a, const struct term_record *b)
{
    if (a->term == b->term) {
        return a->id != 0 && b->id != 0 && a->id != b->id;
    }
    const struct term_record *earlier = a->term < b->term ? a : b;
    const struct term_record *later = a->term < b->term ? b : a;
    return later->first != 0 && earlier->last >= later->first;
}

const struct term_record *term_history_conflict(const struct term_history *history,
                                                const struct term_record *record)
{
    for (size_t i = 0; i < history->count; i++) {
        if (contradict(&history->records[i], record)) {
            return &history->records[i];
        }
    }
    return NULL;
}

const struct term_record *term_history_compare(const struct term_history *own,
                                               const struct term_history *other)
{
    for (size_t i = 0; i < own->count; i++) {
        if (term_history_conflict(other, &own->records[i]) != NULL) {
            return &own->records[i];
        }
    }
    return NULL;
}

bool term_history_has_committed(const struct term_history *history, raft_term term)
{
    for (size_t i = 0; i < history->count; i++) {
        if (history->records[i].term == term) {
            return history->records[i].first != 0;
        }
    }
    return false;
}

static bool merge_record(struct term_record *into, const struct term_record *from)
{
    bool has_id = into->id == 0 && from->id != 0;
    bool has_first = from->first != 0 && (into->first == 0 || from->first < into->first);
    into->id = has_id ? from->id : into->id;
    into->first = has_first ? from->first : into->first;
    into->last = MAX(from->last, into->last);
    return has_id || has_first;
}

bool term_history_add(struct term_history *history, const struct term_record *record)
{
    struct term_record *records = history->records;
    size_t at = history->count;
    ASSERT(is_valid(record));
    ASSERT(term_history_conflict(history, record) == NULL);
    while (at > 0 && records[at - 1].term > record->term) {
        at--;
    }
    if (at > 0 && records[at - 1].term == record->term) {
        return merge_record(&records[at - 1], record);
    }
    bool is_full = history->count == TERM_HISTORY_MAX;
    if ((record->id == 0 && record->first == 0) || (is_full && at == 0)) {
        return false;
    }
    if (is_full) {
        at--;
        memmove(records, records + 1, at * sizeof(*records));
    } else {
        memmove(records + at + 1, records + at, (history->count - at) * sizeof(*records));
        history->count++;
    }
    records[at] = *record;
    return true;
}

void term_history_truncate(struct term_history *history, raft_term term, raft_index index)
{
    while (history->count > 0 && history->records[history->count - 1].term > term) {
        history->count--;
    }
    for (size_t i = 0; i < history->count; i++) {
        struct term_record *record = &history->records[i];
        if (record->first > index) {
            record->first = record->last = 0;
        } else if (record->last > index) {
            record->last = index;
        }
    }
}

void term_history_encode(const struct term_history *history, struct buf *out)
{
    for (size_t i = 0; i < history->count; i++) {
        const struct term_record *record = &history->records[i];
        uint8_t *at = buf_extend(out, TERM_RECORD_BYTES);
        put_le64(at, record->term);
        put_le64(at + 8, record->id);
        put_le64(at + 16, record->first);
        put_le64(at + 24, record->last);
    }
}

FALLIBLE term_history_decode(struct slice bytes, struct term_history *out)
{
    size_t count = bytes.len / TERM_RECORD_BYTES;
    raft_term term = 0;
    raft_index last = 0;
    out->count = 0;
    if (bytes.len % TERM_RECORD_BYTES != 0 || count > TERM_HISTORY_MAX) {
        return ERR_CORRUPT;
    }
    for (size_t i = 0; i < count; i++) {
        const uint8_t *at = bytes.data + i * TERM_RECORD_BYTES;
        const struct term_record record = {.term = get_le64(at),
                                           .id = get_le64(at + 8),
                                           .first = get_le64(at + 16),
                                           .last = get_le64(at + 24)};
        if (!is_valid(&record) || record.term <= term ||
            (record.first != 0 && record.first <= last)) {
            return ERR_CORRUPT;
        }
        term = record.term;
        last = MAX(record.last, last);
        out->records[i] = record;
    }
    out->count = count;
    return ERR_OK;
}
