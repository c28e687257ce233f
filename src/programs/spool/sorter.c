/* Entries gather in memory and are appended to a spool as sorted runs. Runs stay in input order, and
 * the earlier run wins a tie, which makes the sort stable. */
#include "programs/spool/sorter.h"

#include "base/mem.h"

#include <stdlib.h>

struct pending {
    struct spool_entry entry; /* points into the sorter's arena */
    size_t index;             /* position in the run, because qsort(3) is not stable */
};

/* The position in one run during a merge. CONSUMED: `entry` must be read next; LOADED: it is valid. */
struct cursor {
    struct spool_reader reader;
    struct spool_entry entry;
    enum { CURSOR_CONSUMED, CURSOR_LOADED, CURSOR_DONE } state;
};

struct sorter {
    const struct spool_options *options;
    struct arena arena;
    struct buf pending;   /* an array of struct pending */
    size_t pending_bytes; /* memory used by that array and the arena */
    struct spool runs;
    struct buf run_ends; /* a le64 offset in `runs` for each run */
    struct cursor cursors[SORTER_FAN_IN];
    size_t cursor_count;
};

struct sorter *sorter_new(const struct spool_options *options)
{
    struct sorter *sorter = NEW(struct sorter);
    sorter->options = options;
    arena_init(&sorter->arena);
    spool_init(&sorter->runs, options);
    return sorter;
}

static void close_cursors(struct sorter *sorter)
{
    while (sorter->cursor_count > 0) {
        spool_reader_fini(&sorter->cursors[--sorter->cursor_count].reader);
    }
}

void sorter_free(struct sorter **sorter)
{
    if (*sorter == NULL) {
        return;
    }
    close_cursors(*sorter);
    arena_fini(&(*sorter)->arena);
    buf_fini(&(*sorter)->pending);
    spool_fini(&(*sorter)->runs);
    buf_fini(&(*sorter)->run_ends);
    mem_free(*sorter);
    *sorter = NULL;
}

static int compare_pending(const void *left, const void *right)
{
    const struct pending *a = left;
    const struct pending *b = right;
    int order = slice_cmp(a->entry.key, b->entry.key);
    return order != 0 ? order : THREE_WAY(a->index, b->index);
}

static FALLIBLE write_run(struct sorter *sorter, struct errbuf *why)
{
    struct pending *pending = (void *)sorter->pending.data;
    size_t count = sorter->pending.len / sizeof(*pending);
    if (count == 0) {
        return ERR_OK;
    }
    qsort(pending, count, sizeof(*pending), compare_pending);
    for (size_t i = 0; i < count; i++) {
        TRY(spool_append(&sorter->runs, &pending[i].entry, why));
    }
    put_le64(buf_extend(&sorter->run_ends, 8), spool_end(&sorter->runs));
    buf_reset(&sorter->pending);
    arena_reset(&sorter->arena);
    sorter->pending_bytes = 0;
    return ERR_OK;
}

FALLIBLE sorter_add(struct sorter *sorter, const struct spool_entry *entry, struct errbuf *why)
{
    struct pending pending = {.entry = *entry, .index = sorter->pending.len / sizeof(pending)};
    pending.entry.key.data = arena_dup(&sorter->arena, entry->key.data, entry->key.len);
    pending.entry.value.data = arena_dup(&sorter->arena, entry->value.data, entry->value.len);
    buf_append(&sorter->pending, &pending, sizeof(pending));
    sorter->pending_bytes += sizeof(pending) + entry->key.len + entry->value.len;
    return sorter->pending_bytes >= sorter->options->memory_max ? write_run(sorter, why) : ERR_OK;
}

static size_t run_count(const struct sorter *sorter)
{
    return sorter->run_ends.len / 8;
}

/* Makes sorter_next() merge up to SORTER_FAN_IN runs, starting with run `first`. */
static void open_cursors(struct sorter *sorter, size_t first)
{
    const uint8_t *ends = sorter->run_ends.data;
    close_cursors(sorter);
    for (size_t run = first; run < run_count(sorter) && run < first + SORTER_FAN_IN; run++) {
        struct cursor *cursor = &sorter->cursors[sorter->cursor_count++];
        cursor->state = CURSOR_CONSUMED;
        spool_reader_init(&cursor->reader, &sorter->runs,
                          run == 0 ? 0 : get_le64(ends + 8 * (run - 1)), get_le64(ends + 8 * run));
    }
}

/* One merge pass: merges each group of SORTER_FAN_IN runs into one run of the new spool `runs`. */
static FALLIBLE merge_groups(struct sorter *sorter, struct spool *runs, struct buf *run_ends,
                             struct errbuf *why)
{
    for (size_t first = 0; first < run_count(sorter); first += SORTER_FAN_IN) {
        struct spool_entry entry;
        enum err err;
        open_cursors(sorter, first);
        while ((err = sorter_next(sorter, &entry, why)) == ERR_OK) {
            TRY(spool_append(runs, &entry, why));
        }
        if (err != ERR_EOF) {
            return err;
        }
        put_le64(buf_extend(run_ends, 8), spool_end(runs));
    }
    return ERR_OK;
}

FALLIBLE sorter_finish(struct sorter *sorter, struct errbuf *why)
{
    TRY(write_run(sorter, why));
    buf_fini(&sorter->pending);
    while (run_count(sorter) > SORTER_FAN_IN) {
        struct spool runs;
        struct buf run_ends = {0};
        spool_init(&runs, sorter->options);
        enum err err = merge_groups(sorter, &runs, &run_ends, why);
        spool_fini(&sorter->runs);
        buf_fini(&sorter->run_ends);
        sorter->runs = runs;
        sorter->run_ends = run_ends;
        TRY(err);
    }
    open_cursors(sorter, 0);
    return ERR_OK;
}

FALLIBLE sorter_next(struct sorter *sorter, struct spool_entry *out, struct errbuf *why)
{
    struct cursor *smallest = NULL;
    for (size_t i = 0; i < sorter->cursor_count; i++) {
        struct cursor *cursor = &sorter->cursors[i];
        if (cursor->state == CURSOR_CONSUMED) {
            enum err err = spool_read(&cursor->reader, &cursor->entry, why);
            if (err != ERR_OK && err != ERR_EOF) {
                return err;
            }
            cursor->state = err == ERR_OK ? CURSOR_LOADED : CURSOR_DONE;
        }
        if (cursor->state == CURSOR_LOADED &&
            (smallest == NULL || slice_cmp(cursor->entry.key, smallest->entry.key) < 0)) {
            smallest = cursor;
        }
    }
    if (smallest == NULL) {
        return ERR_EOF;
    }
    smallest->state = CURSOR_CONSUMED;
    *out = smallest->entry;
    return ERR_OK;
}
