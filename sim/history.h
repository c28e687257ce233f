/* The true history of the keys: every revision with its changes, as the members have applied them. All checkers compare
 * with it.
 *
 * The first member that applies a revision records it; every other one must have made the same changes. An applied
 * revision is committed, so every request that begins later must see it.
 *
 * A position in the history is a revision and the number of its changes that have been made, or HISTORY_WHOLE for all.
 * Times are simulated.
 *
 * Threads: one. Returned data lives as long as the history. */
#ifndef SIM_HISTORY_H
#define SIM_HISTORY_H

#include "base/bytes.h"

#define HISTORY_WHOLE UINT32_MAX

/* The first thing that a checker has found wrong. */
struct verdict {
    bool is_bad;
    char text[2000];
};
/* Later calls change nothing. */
__attribute__((format(printf, 2, 3))) void verdict_fail(struct verdict *verdict, const char *format,
                                                        ...);

/* Arguments for "%.*s". Values may be long, and their first bytes identify them. */
#define SHOWN(slice) (int)((slice).len > 24 ? 24 : (slice).len), (const char *)(slice).data

struct history_change {
    int64_t revision;
    uint32_t sub; /* its number in the revision, from 0 */
    bool is_delete;
    struct slice key;
    struct slice value;
    int64_t create; /* revision; 0 for a delete, as all below */
    int64_t version;
    int64_t lease;
    uint64_t at;                         /* when the first member had applied it */
    const struct history_change *before; /* the key's last one, maybe a delete; NULL: none */
};

struct history;
struct history *history_new(struct verdict *verdict); /* borrowed */
void history_free(struct history **history);

/* Records that a member has applied a whole revision. The caller leaves `at` and `before` of the changes unset. Each
 * member reports its revisions in order, starting at a recorded one or at the next. */
void history_record(struct history *history, const char *member,
                    const struct history_change *changes, size_t count, uint64_t now);

int64_t history_revision(const struct history *history); /* the newest; at first 1 */
const struct history_change *history_at(const struct history *history, int64_t revision,
                                        size_t *count_out);
/* NULL: it does not live there. */
const struct history_change *history_get(const struct history *history, struct slice key,
                                         int64_t revision, uint32_t sub);
/* Iterates over the keys that exist at a position in the history, from history_seek() up to but excluding `end` (a
 * single 0 byte: no limit). history_next() returns NULL after the last key. Do not call history_record() meanwhile. */
size_t history_seek(const struct history *history, struct slice from);
const struct history_change *history_next(const struct history *history, size_t *at,
                                          struct slice end, int64_t revision, uint32_t sub);
/* Whether etcd's range has the key: end "" is `key` alone, one 0 byte all from `key` on. */
bool history_in_range(struct slice key, struct slice range, struct slice end);

/* Marks a revision as created by one request. Returns false if another request has claimed it. */
bool history_claim(struct history *history, int64_t revision);

#endif
