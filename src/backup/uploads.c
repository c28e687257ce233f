#include "backup/uploads.h"

void uploads_fini(struct uploads *uploads)
{
    mem_free(uploads->items);
    *uploads = (struct uploads){0};
}

static void append(struct uploads *uploads, struct backup_file item)
{
    ARRAY_GROW(uploads->items, uploads->count, uploads->cap);
    item.name = NULL;
    item.size = 0;
    uploads->items[uploads->count++] = item;
}

void uploads_copy(const struct uploads *from, struct uploads *to)
{
    to->count = 0;
    for (size_t i = 0; i < from->count; i++) {
        append(to, from->items[i]);
    }
}

/* Returns true for the same snapshot, and for ranges of one timeline that overlap or are adjacent. */
static bool touches(const struct backup_file *a, const struct backup_file *b)
{
    if (a->is_snapshot || b->is_snapshot) {
        return backup_file_is_same(a, b);
    }
    return a->timeline == b->timeline && a->after <= b->last && b->after <= a->last;
}

void uploads_add(struct uploads *uploads, const struct backup_file *file)
{
    struct backup_file merged = *file;
    size_t kept = 0;
    for (size_t i = 0; i < uploads->count; i++) {
        const struct backup_file *item = &uploads->items[i];
        if (!touches(item, file)) {
            uploads->items[kept++] = *item;
            continue;
        }
        merged.after = MIN(item->after, merged.after);
        if (item->last > merged.last) {
            merged.last = item->last;
            merged.ms = item->ms;
        }
    }
    uploads->count = kept;
    append(uploads, merged);
}

bool uploads_has(const struct uploads *uploads, const struct backup_file *file)
{
    for (size_t i = 0; i < uploads->count; i++) {
        const struct backup_file *item = &uploads->items[i];
        if (touches(item, file) && item->after <= file->after && item->last >= file->last) {
            return true;
        }
    }
    return false;
}

void uploads_prune(struct uploads *uploads, const struct backup_folder *folder)
{
    size_t kept = 0;
    for (size_t i = 0; i < uploads->count; i++) {
        bool is_needed = false;
        for (size_t j = 0; j < folder->all_count && !is_needed; j++) {
            is_needed = touches(&uploads->items[i], &folder->all[j]);
        }
        if (is_needed) {
            uploads->items[kept++] = uploads->items[i];
        }
    }
    uploads->count = kept;
}

const struct backup_file *uploads_after(const struct uploads *uploads, uint64_t timeline,
                                        int64_t revision)
{
    for (size_t i = 0; i < uploads->count; i++) {
        const struct backup_file *item = &uploads->items[i];
        if (item->timeline == timeline && item->after <= revision && item->last > revision) {
            return item;
        }
    }
    return NULL;
}

struct changefile_point uploads_reach(const struct uploads *uploads, uint64_t timeline)
{
    const struct backup_file *newest = NULL;
    for (size_t i = 0; i < uploads->count; i++) {
        const struct backup_file *item = &uploads->items[i];
        if (item->timeline == timeline && item->is_snapshot &&
            (newest == NULL || item->last >= newest->last)) {
            newest = item;
        }
    }
    if (newest == NULL) {
        return (struct changefile_point){0};
    }
    const struct backup_file *changes = uploads_after(uploads, timeline, newest->last);
    newest = changes != NULL ? changes : newest;
    return (struct changefile_point){.revision = newest->last, .ms = newest->ms};
}
