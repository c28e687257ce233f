#include "programs/undo/deletions.h"

#include "base/bytes.h"

/* This many of the newest rows are never merged. */
constexpr size_t EXACT_ROWS = 8;

/* Returns how much it matters that a deletion begins at this row, which is not the first. */
static double weight_of(const struct deletion *row)
{
    return (double)(row->revision - row[-1].last_revision) * (double)row->first_keys;
}

/* Merges the row of the lowest weight into the one before it. */
static void free_one_row(struct deletions *list)
{
    struct deletion *lightest = &list->rows[1];
    for (size_t i = 2; i < list->count - EXACT_ROWS; i++) {
        lightest = weight_of(&list->rows[i]) < weight_of(lightest) ? &list->rows[i] : lightest;
    }
    lightest[-1].last_revision = lightest->last_revision;
    lightest[-1].keys += lightest->keys;
    lightest[-1].leased += lightest->leased;
    list->count--;
    memmove(lightest, lightest + 1,
            (size_t)(list->rows + list->count - lightest) * sizeof(*lightest));
}

void deletions_add(struct deletions *list, int64_t revision, enum deletion_source source,
                   bool is_leased)
{
    struct deletion *row = list->count == 0 ? nullptr : &list->rows[list->count - 1];
    ASSERT(row == nullptr || row->revision <= revision);
    if (row == nullptr || row->revision != revision || row->source != source) {
        if (list->count == DELETIONS_MAX) {
            free_one_row(list);
        }
        row = &list->rows[list->count++];
        *row = (struct deletion){.source = source, .revision = revision, .last_revision = revision};
    }
    row->first_keys = ++row->keys;
    row->leased += is_leased;
}
