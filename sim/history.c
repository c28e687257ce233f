#include "history.h"

#include "base/mem.h"

#include <stdio.h>

struct revision_record {
    struct history_change *changes;
    size_t count;
    bool is_claimed;
};

struct key_record {
    struct slice key;
    const struct history_change *last;
};

struct history {
    struct verdict *verdict;
    struct arena arena;
    struct revision_record *revisions; /* by revision; 0 and 1 have no change */
    size_t revision_count;
    size_t revision_cap;
    struct key_record *keys; /* in byte order */
    size_t key_count;
    size_t key_cap;
};

void verdict_fail(struct verdict *verdict, const char *format, ...)
{
    if (verdict->is_bad) {
        return;
    }
    va_list args;
    va_start(args, format);
    vsnprintf(verdict->text, sizeof(verdict->text), format, args);
    va_end(args);
    verdict->is_bad = true;
}

struct history *history_new(struct verdict *verdict)
{
    struct history *history = NEW(struct history);
    history->verdict = verdict;
    arena_init(&history->arena);
    history->revision_cap = 1024;
    history->revisions = mem_zalloc(history->revision_cap * sizeof(*history->revisions));
    history->revision_count = 2;
    return history;
}

void history_free(struct history **history)
{
    if (*history != NULL) {
        arena_fini(&(*history)->arena);
        mem_free((*history)->revisions);
        mem_free((*history)->keys);
        mem_free(*history);
        *history = NULL;
    }
}

int64_t history_revision(const struct history *history)
{
    return (int64_t)history->revision_count - 1;
}

/* ---- keys ------------------------------------------------------------------------------------ */

/* The position of the first key at or behind `key`. */
static size_t key_position(const struct history *history, struct slice key)
{
    size_t low = 0;
    size_t high = history->key_count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (slice_cmp(history->keys[middle].key, key) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct key_record *key_record(struct history *history, struct slice key)
{
    size_t at = key_position(history, key);
    if (at < history->key_count && slice_eq(history->keys[at].key, key)) {
        return &history->keys[at];
    }
    if (history->key_count == history->key_cap) {
        history->key_cap = history->key_cap == 0 ? 64 : history->key_cap * 2;
        history->keys = mem_realloc(history->keys, history->key_cap * sizeof(*history->keys));
    }
    memmove(&history->keys[at + 1], &history->keys[at],
            (history->key_count - at) * sizeof(*history->keys));
    history->key_count++;
    history->keys[at] = (struct key_record){.key = key};
    return &history->keys[at];
}

/* ---- recording ------------------------------------------------------------------------------- */

static void describe(const struct history_change *change, char out[200])
{
    snprintf(out, 200, "%s %.*s=%.*s create %lld version %lld lease %llx",
             change->is_delete ? "delete" : "put", SHOWN(change->key), SHOWN(change->value),
             (long long)change->create, (long long)change->version,
             (unsigned long long)change->lease);
}

static bool same_change(const struct history_change *a, const struct history_change *b)
{
    return a->is_delete == b->is_delete && slice_eq(a->key, b->key) &&
           slice_eq(a->value, b->value) && a->create == b->create && a->version == b->version &&
           a->lease == b->lease;
}

static void compare(struct history *history, const char *member,
                    const struct history_change *changes, size_t count)
{
    const struct revision_record *known = &history->revisions[changes[0].revision];
    if (known->count != count) {
        verdict_fail(history->verdict, "%s made %zu changes in revision %lld, others %zu", member,
                     count, (long long)changes[0].revision, known->count);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        if (!same_change(&known->changes[i], &changes[i])) {
            char own[200];
            char theirs[200];
            describe(&changes[i], own);
            describe(&known->changes[i], theirs);
            verdict_fail(history->verdict, "members differ in revision %lld: %s has %s, others %s",
                         (long long)changes[0].revision, member, own, theirs);
            return;
        }
    }
}

static void append(struct history *history, const struct history_change *changes, size_t count,
                   uint64_t now)
{
    if (history->revision_count == history->revision_cap) {
        history->revision_cap *= 2;
        history->revisions =
            mem_realloc(history->revisions, history->revision_cap * sizeof(*history->revisions));
    }
    struct revision_record *record = &history->revisions[history->revision_count++];
    struct arena *arena = &history->arena;
    *record = (struct revision_record){.count = count};
    record->changes = arena_dup(arena, changes, count * sizeof(*changes));
    for (size_t i = 0; i < count; i++) {
        struct history_change *change = &record->changes[i];
        change->key =
            slice_of(arena_dup(arena, change->key.data, change->key.len), change->key.len);
        change->value =
            slice_of(arena_dup(arena, change->value.data, change->value.len), change->value.len);
        change->at = now;
        struct key_record *key = key_record(history, change->key);
        change->before = key->last;
        key->last = change;
    }
}

void history_record(struct history *history, const char *member,
                    const struct history_change *changes, size_t count, uint64_t now)
{
    int64_t revision = changes[0].revision;
    if (revision <= history_revision(history)) {
        compare(history, member, changes, count);
    } else if (revision == history_revision(history) + 1) {
        append(history, changes, count, now);
    } else {
        verdict_fail(history->verdict, "%s has revision %lld; the newest of all members is %lld",
                     member, (long long)revision, (long long)history_revision(history));
    }
}

/* ---- looking --------------------------------------------------------------------------------- */

const struct history_change *history_at(const struct history *history, int64_t revision,
                                        size_t *count_out)
{
    *count_out = 0;
    if (revision < 0 || revision > history_revision(history)) {
        return NULL;
    }
    *count_out = history->revisions[revision].count;
    return history->revisions[revision].changes;
}

static const struct history_change *as_of(const struct history_change *last, int64_t revision,
                                          uint32_t sub)
{
    while (last != NULL &&
           (last->revision > revision || (last->revision == revision && last->sub >= sub))) {
        last = last->before;
    }
    return last == NULL || last->is_delete ? NULL : last;
}

const struct history_change *history_get(const struct history *history, struct slice key,
                                         int64_t revision, uint32_t sub)
{
    size_t at = key_position(history, key);
    if (at == history->key_count || !slice_eq(history->keys[at].key, key)) {
        return NULL;
    }
    return as_of(history->keys[at].last, revision, sub);
}

static bool is_all(struct slice end)
{
    return end.len == 1 && end.data[0] == 0;
}

size_t history_seek(const struct history *history, struct slice from)
{
    return key_position(history, from);
}

const struct history_change *history_next(const struct history *history, size_t *at,
                                          struct slice end, int64_t revision, uint32_t sub)
{
    while (*at < history->key_count) {
        const struct key_record *key = &history->keys[*at];
        if (!is_all(end) && slice_cmp(key->key, end) >= 0) {
            return NULL;
        }
        (*at)++;
        const struct history_change *change = as_of(key->last, revision, sub);
        if (change != NULL) {
            return change;
        }
    }
    return NULL;
}

bool history_in_range(struct slice key, struct slice range, struct slice end)
{
    if (end.len == 0) {
        return slice_eq(key, range);
    }
    return slice_cmp(key, range) >= 0 && (is_all(end) || slice_cmp(key, end) < 0);
}

bool history_claim(struct history *history, int64_t revision)
{
    bool was_claimed = history->revisions[revision].is_claimed;
    history->revisions[revision].is_claimed = true;
    return !was_claimed;
}
