#include "peer/term_history.h"

#include <string.h>

static bool is_valid(const struct term_record *record)
{
    return record->term != 0 && record->first <= record->last &&
           (record->first == 0) == (record->last == 0);
}

/* Returns true if both records cannot be true of one log: the same term has two leader IDs, or the entries of the
 * lower term do not all precede those of the higher one. Unknown values (0) contradict nothing. */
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

/* Merges two records of the same term. Returns true if `into` has gained the ID or an earlier `first`. */
static bool merge_record(struct term_record *into, const struct term_record *from)
{
    bool learns_id = into->id == 0 && from->id != 0;
    bool learns_first = from->first != 0 && (into->first == 0 || from->first < into->first);
    into->id = learns_id ? from->id : into->id;
    into->first = learns_first ? from->first : into->first;
    into->last = MAX(from->last, into->last);
    return learns_id || learns_first;
}

bool term_history_add(struct term_history *history, const struct term_record *record)
{
    struct term_record *records = history->records;
    size_t position = history->count;
    ASSERT(is_valid(record));
    ASSERT(term_history_conflict(history, record) == NULL);
    while (position > 0 && records[position - 1].term > record->term) {
        position--;
    }
    if (position > 0 && records[position - 1].term == record->term) {
        return merge_record(&records[position - 1], record);
    }
    bool is_full = history->count == TERM_HISTORY_MAX;
    /* Skip a record without facts, and one that is older than all records of a full history. */
    if ((record->id == 0 && record->first == 0) || (is_full && position == 0)) {
        return false;
    }
    if (is_full) { /* Drop the oldest record. */
        position--;
        memmove(records, records + 1, position * sizeof(*records));
    } else {
        memmove(records + position + 1, records + position,
                (history->count - position) * sizeof(*records));
        history->count++;
    }
    records[position] = *record;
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
        uint8_t *cursor = buf_extend(out, TERM_RECORD_BYTES);
        put_le64(cursor, record->term);
        put_le64(cursor + 8, record->id);
        put_le64(cursor + 16, record->first);
        put_le64(cursor + 24, record->last);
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
        const uint8_t *cursor = bytes.data + i * TERM_RECORD_BYTES;
        const struct term_record record = {.term = get_le64(cursor),
                                           .id = get_le64(cursor + 8),
                                           .first = get_le64(cursor + 16),
                                           .last = get_le64(cursor + 24)};
        /* Terms must ascend, and each range of entries must begin after the previous one. */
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
