/* Implements Myers' diff algorithm in linear space ("An O(ND) Difference Algorithm and Its Variations", section 4b).
 *
 * A diff is a path through a grid, in which x counts old lines and y new ones. A step right removes a line, and a
 * step down adds one; each is an "edit". A step along a diagonal, k = x - y, passes an equal line for free.
 *
 * 1. Lines are replaced by numbers. Those that occur in only one text are marked as changed and left out of the
 *    grid, which makes most real inputs trivial.
 * 2. compare_region() searches from both corners of a region, one edit per round, until the paths meet. It splits
 *    the region there, and repeats for both parts.
 * 3. collect_runs() groups the lines into removed, added and equal runs.
 *
 * Two bounds limit step 2. A search that exceeds SEARCH_EDITS_MAX splits at its furthest point. Once COST_MAX is
 * spent, the remaining regions count as changed. */
#include "programs/decode/line_diff.h"

#include "base/mem.h"

#include <stdlib.h>

#define SEARCH_EDITS_MAX 1024
/* This many steps take a few tenths of a second. */
#define COST_MAX ((uint64_t)100 * 1000 * 1000)
#define UNREACHED (-1)

struct line {
    struct slice text;
    uint32_t id;     /* Equal lines have the same one. */
    bool is_new;     /* The line belongs to the new text. */
    bool is_changed; /* The line is removed or added. */
};

struct side {
    struct line *lines;
    size_t count;
    /* The search sees only the lines that also occur in the other text. */
    uint32_t *ids;
    uint32_t *indexes; /* in `lines` */
    int32_t shared_count;
};

/* A region is [x, x_end) of the old side's ids and [y, y_end) of the new side's. */
struct region {
    int32_t x;
    int32_t y;
    int32_t x_end;
    int32_t y_end;
};

/* One direction of a search. Its coordinates are distances from the corner where it starts. */
struct frontier {
    const uint32_t *old; /* the first id in this direction */
    const uint32_t *new;
    ptrdiff_t step; /* 1 forward, -1 backward */
    int32_t edits;  /* the last completed round, or -1 */
    /* The furthest x on diagonal k = x - y is at index k + SEARCH_EDITS_MAX. */
    int32_t reach[2 * SEARCH_EDITS_MAX + 1];
};

struct search {
    struct side old;
    struct side new;
    struct frontier forward;
    struct frontier backward;
    uint64_t cost;
};

/* ---- preparing ------------------------------------------------------------------------------- */

/* Returns false if the text has too many lines. */
static bool split_lines(struct side *side, struct slice text, bool is_new)
{
    struct slice line;
    for (struct slice rest = text; rest.len > 0 && side->count < LINE_DIFF_LINES_MAX;
         side->count++) {
        rest = slice_split(rest, '\n', &line);
    }
    side->lines = mem_array(side->count, sizeof(*side->lines));
    for (size_t i = 0; i < side->count; i++) {
        text = slice_split(text, '\n', &line);
        side->lines[i] = (struct line){.text = line, .is_new = is_new};
    }
    return text.len == 0;
}

static int compare_lines(const void *a, const void *b)
{
    return slice_cmp((*(struct line *const *)a)->text, (*(struct line *const *)b)->text);
}

/* Gives equal lines the same id, and marks lines that occur in only one text as changed. It groups by sorting,
 * because no input makes that quadratic, unlike a hash table. */
static void number_lines(struct side *old, struct side *new)
{
    size_t count = old->count + new->count;
    struct line **sorted = mem_array(count, sizeof(struct line *));
    for (size_t i = 0; i < count; i++) {
        sorted[i] = i < old->count ? &old->lines[i] : &new->lines[i - old->count];
    }
    qsort(sorted, count, sizeof(struct line *), compare_lines);
    for (size_t first = 0, end = 0; first < count; first = end) {
        bool is_shared = false;
        while (end < count && slice_eq(sorted[end]->text, sorted[first]->text)) {
            is_shared = is_shared || sorted[end]->is_new != sorted[first]->is_new;
            end++;
        }
        for (size_t i = first; i < end; i++) {
            sorted[i]->id = (uint32_t)first;
            sorted[i]->is_changed = !is_shared;
        }
    }
    mem_free(sorted);
}

static void select_shared(struct side *side)
{
    side->ids = mem_array(side->count, sizeof(*side->ids));
    side->indexes = mem_array(side->count, sizeof(*side->indexes));
    for (size_t i = 0; i < side->count; i++) {
        if (!side->lines[i].is_changed) {
            side->ids[side->shared_count] = side->lines[i].id;
            side->indexes[side->shared_count++] = (uint32_t)i;
        }
    }
}

/* ---- searching ------------------------------------------------------------------------------- */

/* Returns the furthest x on diagonal k after the last round, or UNREACHED. A round reaches only every other
 * diagonal, those with the parity of its number of edits. */
static int32_t reach_of(const struct frontier *frontier, int32_t k)
{
    bool is_current = abs(k) <= frontier->edits && (k + frontier->edits) % 2 == 0;
    return is_current ? frontier->reach[k + SEARCH_EDITS_MAX] : UNREACHED;
}

/* Extends every path by one edit and by the equal lines after it, in a region of width by height. */
static void advance(struct frontier *frontier, int32_t width, int32_t height, uint64_t *cost)
{
    int32_t edits = frontier->edits + 1;
    for (int32_t k = -edits; k <= edits; k += 2) {
        /* Enter diagonal k by a removal from k - 1 or an addition from k + 1, whichever gets further within the
         * region. */
        int32_t left = reach_of(frontier, k - 1);
        int32_t above = reach_of(frontier, k + 1);
        int32_t x = edits == 0 ? 0 : left != UNREACHED && left < width ? left + 1 : UNREACHED;
        if (above > x && above - k <= height) {
            x = above;
        }
        int32_t start = x;
        while (x != UNREACHED && x < width && x - k < height &&
               frontier->old[x * frontier->step] == frontier->new[(x - k) * frontier->step]) {
            x++;
        }
        frontier->reach[k + SEARCH_EDITS_MAX] = x;
        *cost += (uint64_t)(x - start) + 1;
    }
    frontier->edits = edits;
}

/* Returns true if a forward path overlaps a backward path, and sets *k_out to its diagonal. */
static bool find_overlap(const struct search *search, int32_t width, int32_t height, int32_t *k_out)
{
    int32_t edits = search->forward.edits;
    if ((width - height + edits + search->backward.edits) % 2 != 0) {
        return false;
    }
    /* Among equally short scripts, the highest diagonal is the one that removes before it adds. */
    for (int32_t k = edits; k >= -edits; k -= 2) {
        int32_t forward_x = reach_of(&search->forward, k);
        int32_t backward_x = reach_of(&search->backward, width - height - k);
        if (forward_x != UNREACHED && backward_x != UNREACHED && forward_x + backward_x >= width) {
            *k_out = k;
            return true;
        }
    }
    return false;
}

/* Returns the diagonal on which a path has got furthest, measured as x + y = 2x - k. */
static int32_t furthest_diagonal(const struct frontier *frontier)
{
    int32_t best = 0;
    int32_t best_distance = -1;
    for (int32_t k = -frontier->edits; k <= frontier->edits; k += 2) {
        int32_t x = reach_of(frontier, k);
        if (x != UNREACHED && 2 * x - k >= best_distance) {
            best = k;
            best_distance = 2 * x - k;
        }
    }
    return best;
}

/* Returns the part of the region before the point where it is split. The region is not empty in either
 * direction, and begins and ends with different lines. */
static struct region find_first_half(struct search *search, struct region region)
{
    struct frontier *forward = &search->forward;
    struct frontier *backward = &search->backward;
    int32_t width = region.x_end - region.x;
    int32_t height = region.y_end - region.y;
    int32_t k = 0;
    forward->old = search->old.ids + region.x;
    forward->new = search->new.ids + region.y;
    backward->old = search->old.ids + region.x_end - 1;
    backward->new = search->new.ids + region.y_end - 1;
    forward->edits = -1;
    backward->edits = -1;
    while (!find_overlap(search, width, height, &k)) {
        if (backward->edits == SEARCH_EDITS_MAX ||
            (search->cost > COST_MAX && forward->edits > 0)) {
            k = furthest_diagonal(forward);
            break;
        }
        advance(forward->edits == backward->edits ? forward : backward, width, height,
                &search->cost);
    }
    int32_t x = reach_of(forward, k);
    return (struct region){region.x, region.y, region.x + x, region.y + x - k};
}

static void mark_changed(struct side *side, int32_t first, int32_t end)
{
    for (int32_t i = first; i < end; i++) {
        side->lines[side->indexes[i]].is_changed = true;
    }
}

/* Marks the changed lines of a region. It recurses only into the first part, which has at most half of the edits, so
 * the depth is logarithmic. */
static void compare_region(struct search *search, struct region region)
{
    const uint32_t *old = search->old.ids;
    const uint32_t *new = search->new.ids;
    for (;;) {
        while (region.x < region.x_end && region.y < region.y_end &&
               old[region.x] == new[region.y]) {
            region.x++;
            region.y++;
        }
        while (region.x < region.x_end && region.y < region.y_end &&
               old[region.x_end - 1] == new[region.y_end - 1]) {
            region.x_end--;
            region.y_end--;
        }
        if (region.x == region.x_end || region.y == region.y_end || search->cost > COST_MAX) {
            break;
        }
        struct region first = find_first_half(search, region);
        compare_region(search, first);
        region.x = first.x_end;
        region.y = first.y_end;
    }
    mark_changed(&search->old, region.x, region.x_end);
    mark_changed(&search->new, region.y, region.y_end);
}

/* ---- the result ------------------------------------------------------------------------------ */

static void add_run(struct buf *runs, enum line_op op, const struct line *first, size_t count)
{
    if (count > 0) {
        struct slice last = first[count - 1].text;
        size_t len = (size_t)(last.data - first->text.data) + last.len;
        /* If the last line is empty, include its newline, without which slice_split() would not yield it. */
        struct line_run run = {op, count, slice_of(first->text.data, len + (last.len == 0))};
        buf_append(runs, &run, sizeof(run));
    }
}

static size_t count_lines(const struct side *side, size_t first, size_t max, bool is_changed)
{
    size_t count = 0;
    while (count < max && first + count < side->count &&
           side->lines[first + count].is_changed == is_changed) {
        count++;
    }
    return count;
}

static void collect_runs(const struct side *old, const struct side *new, struct buf *runs)
{
    size_t x = 0;
    size_t y = 0;
    while (x < old->count || y < new->count) {
        size_t removed = count_lines(old, x, SIZE_MAX, true);
        size_t added = count_lines(new, y, SIZE_MAX, true);
        size_t equal = 0;
        add_run(runs, LINE_REMOVED, old->lines + x, removed);
        add_run(runs, LINE_ADDED, new->lines + y, added);
        x += removed;
        y += added;
        while (count_lines(old, x + equal, 1, false) > 0 &&
               count_lines(new, y + equal, 1, false) > 0) {
            equal++;
        }
        ASSERT(removed + added + equal > 0);
        add_run(runs, LINE_EQUAL, old->lines + x, equal);
        x += equal;
        y += equal;
    }
}

static void side_fini(struct side *side)
{
    mem_free(side->lines);
    mem_free(side->ids);
    mem_free(side->indexes);
}

void line_diff_init(struct line_diff *diff, struct slice old, struct slice new)
{
    struct search *search = NEW(struct search);
    struct buf runs = {0};
    bool is_old_complete = split_lines(&search->old, old, false);
    bool is_new_complete = split_lines(&search->new, new, true);
    number_lines(&search->old, &search->new);
    select_shared(&search->old);
    select_shared(&search->new);
    search->forward.step = 1;
    search->backward.step = -1;
    compare_region(search, (struct region){.x_end = search->old.shared_count,
                                           .y_end = search->new.shared_count});
    collect_runs(&search->old, &search->new, &runs);
    *diff = (struct line_diff){.runs = (struct line_run *)(void *)runs.data,
                               .run_count = runs.len / sizeof(struct line_run),
                               .is_truncated = !is_old_complete || !is_new_complete};
    side_fini(&search->old);
    side_fini(&search->new);
    mem_free(search);
}

void line_diff_fini(struct line_diff *diff)
{
    mem_free(diff->runs);
    *diff = (struct line_diff){0};
}
