/* Iterates over the keys of a range at a revision.
 *
 * For a subtree that has not changed since that revision, the summary in its parent (keyindex_priv.h) is accurate, so
 * the iterator can count or skip it in one step.
 *
 * The iterator's position is a "place": a path from the root to a key, with a node and a slot for each level. Level
 * 0 is the root. A change of the tree's shape increments its `epoch` and invalidates all places. So the iterator is
 * in one of these states:
 *
 *   not started   the first move seeks to an end of the range
 *   started       `place` is at the key visited last
 *   paused        `place` is invalid; the next move seeks to the key after `last`
 *   done */
#include "state/mvcc/keyindex_priv.h"

/* Moves to the key before the place, which may be past the end of its leaf. Returns false at the first key. */
static bool place_back(struct keyindex_place *place)
{
    unsigned level = place->depth - 1u;
    while (place->slot[level] == 0) {
        if (level == 0) {
            return false;
        }
        level--;
    }
    place->slot[level]--;
    for (; level + 1 < place->depth; level++) {
        struct keyindex_node *child = inner_of(place->node[level])->child[place->slot[level]];
        place->node[level + 1] = child;
        place->slot[level + 1] = (uint16_t)(child->count - 1);
    }
    return true;
}

/* Sets the place after the last key of the index. */
static void place_end(const struct keyindex *index, struct keyindex_place *place)
{
    struct keyindex_node *node = index->root;
    *place = (struct keyindex_place){.epoch = index->epoch, .depth = index->depth};
    for (unsigned level = 0; level + 1 < index->depth; level++) {
        place->node[level] = node;
        place->slot[level] = (uint16_t)(node->count - 1);
        node = inner_of(node)->child[node->count - 1];
    }
    place->node[index->depth - 1] = node;
    place->slot[index->depth - 1] = node->count;
}

void keyindex_iter_init(struct keyindex_iter *iter, const struct keyindex *index,
                        const struct key_range *range, int64_t at)
{
    *iter = (struct keyindex_iter){.index = index, .at = end_of(at), .range = *range};
}

void keyindex_iter_within(struct keyindex_iter *iter, uint32_t sub)
{
    ASSERT(!iter->is_started);
    iter->at.sub = sub;
}

void keyindex_iter_fini(struct keyindex_iter *iter)
{
    buf_fini(&iter->last);
}

void keyindex_iter_pause(struct keyindex_iter *iter)
{
    if (!iter->is_started || iter->is_done || iter->is_paused) {
        return;
    }
    ASSERT(iter->place.epoch == iter->index->epoch);
    buf_reset(&iter->last);
    buf_append_slice(&iter->last, record_key(keyindex__place_record(&iter->place)));
    iter->is_paused = true;
}

/* Moves to the first key, or to the one after the last returned. Returns false at the end of the tree. */
static bool iter_forward(struct keyindex_iter *iter)
{
    struct keyindex_place *place = &iter->place;
    if (!iter->is_started) {
        keyindex__place_seek(iter->index, iter->range.from, place);
    } else if (iter->is_paused) {
        keyindex__place_seek(iter->index, buf_slice(&iter->last), place);
        if (place->is_found) {
            place->slot[place->depth - 1]++;
        }
    } else {
        ASSERT(place->epoch == iter->index->epoch);
        place->slot[place->depth - 1]++;
    }
    return keyindex__place_settle(place);
}

/* Like iter_forward(), in descending order. */
static bool iter_backward(struct keyindex_iter *iter)
{
    struct keyindex_place *place = &iter->place;
    if (iter->is_paused) {
        keyindex__place_seek(iter->index, buf_slice(&iter->last), place);
    } else if (iter->is_started) {
        ASSERT(place->epoch == iter->index->epoch);
    } else if (iter->range.kind == KEY_FROM) {
        place_end(iter->index, place);
    } else if (iter->range.kind == KEY_SPAN) {
        keyindex__place_seek(iter->index, iter->range.end, place);
    } else {
        keyindex__place_seek(iter->index, iter->range.from, place);
        return keyindex__place_settle(place); /* the direction does not matter for one key */
    }
    return place_back(place);
}

static bool iter_move(struct keyindex_iter *iter)
{
    bool has_moved = iter->is_reverse ? iter_backward(iter) : iter_forward(iter);
    work_count(WORK_NODE_STEPS);
    iter->is_started = true;
    iter->is_paused = false;
    return has_moved;
}

/* Returns true if the key is in the range. A forward iteration starts inside it, so one without an end needs no
 * check. */
static bool is_in_range(const struct keyindex_iter *iter, struct slice key)
{
    if (iter->is_reverse || iter->range.kind != KEY_FROM) {
        return key_range_has(&iter->range, key);
    }
    return true;
}

/* A record with a typical key spans two cache lines. */
static void record_prefetch(const struct keyindex_record *record)
{
    __builtin_prefetch(record);
    __builtin_prefetch((const uint8_t *)record + 64);
}

/* Returns the record `ahead` slots after the place, if it is in this leaf or in its next sibling. */
static const struct keyindex_record *record_ahead(const struct keyindex_place *place,
                                                  unsigned ahead)
{
    unsigned leaf = place->depth - 1u;
    const struct keyindex_node *node = place->node[leaf];
    unsigned slot = place->slot[leaf] + ahead;
    if (slot >= node->count && leaf > 0 &&
        place->slot[leaf - 1] + 1 < place->node[leaf - 1]->count) {
        slot -= node->count;
        node = inner_of_const(place->node[leaf - 1])->child[place->slot[leaf - 1] + 1];
    }
    return slot < node->count ? node->record[slot] : NULL;
}

/* Records are rarely in the CPU cache, so prefetch one a few keys ahead. */
static void iter_prefetch(const struct keyindex_iter *iter)
{
    enum { AHEAD = 12 };
    unsigned leaf = iter->place.depth - 1u;
    unsigned slot = iter->place.slot[leaf];
    if (iter->range.kind == KEY_ONE) {
        return;
    }
    if (iter->is_reverse) {
        if (slot >= AHEAD) {
            record_prefetch(iter->place.node[leaf]->record[slot - AHEAD]);
        }
        return;
    }
    const struct keyindex_record *far = record_ahead(&iter->place, AHEAD);
    /* A record that was prefetched earlier is cached by now, so its history can be prefetched. */
    const struct keyindex_record *near = record_ahead(&iter->place, AHEAD / 2);
    if (far != NULL) {
        record_prefetch(far);
    }
    if (near != NULL) {
        __builtin_prefetch(record_history(near));
    }
}

/* Returns the newest main revision that the iterator sees completely. An iterator inside a transaction sees only a
 * part of its own. */
static int64_t last_whole_revision(const struct keyindex_iter *iter)
{
    return iter->at.sub == UINT32_MAX ? iter->at.main : iter->at.main - 1;
}

static unsigned first_slot(const struct keyindex_node *node, bool is_reverse)
{
    return is_reverse ? node->count - 1u : 0;
}

/* Returns the topmost level whose current child begins at the place, in the iterator's direction. Returns the leaf's
 * level if the place is not at the start of its leaf. */
static unsigned subtree_start_level(const struct keyindex_iter *iter)
{
    const struct keyindex_place *place = &iter->place;
    unsigned top = place->depth - 1u;
    while (top > 0 && place->slot[top] == first_slot(place->node[top], iter->is_reverse)) {
        top--;
    }
    return top;
}

/* Moves to the last key, in the iterator's direction, below the place's slot at `top`. */
static void move_to_subtree_end(struct keyindex_iter *iter, unsigned top)
{
    struct keyindex_place *place = &iter->place;
    for (unsigned level = top; level + 1 < place->depth; level++) {
        struct keyindex_node *child = inner_of(place->node[level])->child[place->slot[level]];
        place->node[level + 1] = child;
        place->slot[level + 1] = (uint16_t)first_slot(child, !iter->is_reverse);
    }
}

/* Skips the largest subtree that begins at the place, has not changed since iter->at, and has no live key within the
 * filter. Returns false if there is none. */
static bool iter_skip_empty(struct keyindex_iter *iter)
{
    const struct keyindex_place *place = &iter->place;
    for (unsigned top = subtree_start_level(iter); top + 1 < place->depth; top++) {
        const struct keyindex_inner *inner = inner_of_const(place->node[top]);
        unsigned slot = place->slot[top];
        if (inner->newest[slot] <= last_whole_revision(iter) &&
            (inner->sum[slot].keys == 0 ||
             (iter->filter != NULL && !bounds_overlap(&inner->bounds[slot], iter->filter)))) {
            move_to_subtree_end(iter, top);
            return true;
        }
    }
    return false;
}

bool keyindex_iter_next(struct keyindex_iter *iter, struct key_version *out, uint64_t *budget)
{
    while (!iter->is_done) {
        if (budget != NULL && *budget == 0) {
            return false;
        }
        if (!iter_move(iter)) {
            break;
        }
        const struct keyindex_record *record = keyindex__place_record(&iter->place);
        iter_prefetch(iter);
        if (!is_in_range(iter, record_key(record))) {
            break;
        }
        if (budget != NULL) {
            (*budget)--;
        }
        if (!iter_skip_empty(iter) && keyindex__record_get(record, iter->at, out)) {
            return true;
        }
    }
    iter->is_done = true;
    return false;
}

static bool iter_is_before(const struct keyindex_iter *iter, struct slice a, struct slice b)
{
    return iter->is_reverse ? slice_cmp(a, b) > 0 : slice_cmp(a, b) < 0;
}

bool keyindex_iter_next_until(struct keyindex_iter *iter, struct slice stop,
                              struct key_version *out, uint64_t *budget, bool *is_at_stop_out)
{
    ASSERT(key_range_has(&iter->range, stop));
    *is_at_stop_out = false;
    while (budget == NULL || *budget > 0) {
        if (budget != NULL) {
            (*budget)--;
        }
        const struct keyindex_record *record =
            !iter->is_done && iter_move(iter) ? keyindex__place_record(&iter->place) : NULL;
        if (record == NULL || !iter_is_before(iter, record_key(record), stop)) {
            buf_reset(&iter->last);
            /* Pause at `stop`, so that the next call continues after it. */
            buf_append_slice(&iter->last, stop);
            iter->is_paused = true;
            *is_at_stop_out = true;
            return false;
        }
        if (keyindex__record_get(record, iter->at, out)) {
            return true;
        }
    }
    return false;
}

bool keyindex_iter_has_ahead(const struct keyindex_iter *iter, struct slice key)
{
    if (iter->is_done || !key_range_has(&iter->range, key)) {
        return false;
    }
    ASSERT(iter->is_paused || !iter->is_started);
    return !iter->is_started || iter_is_before(iter, buf_slice(&iter->last), key);
}

/* Returns true if all keys below child `slot` are in the range, given that its first key is. */
static bool is_all_inside(const struct keyindex_node *node, unsigned slot,
                          const struct key_range *range)
{
    if (range->kind == KEY_FROM) {
        return true;
    }
    return range->kind == KEY_SPAN && slot + 1u < node->count &&
           slice_cmp(record_key(node->record[slot + 1]), range->end) <= 0;
}

/* With the place at the first key of a leaf, moves it to the last key of the largest subtree that begins there, is
 * inside the range, and has not changed since iter->at. *out counts its live keys. Returns false if there is none. */
static bool count_and_skip_subtree(struct keyindex_iter *iter, struct key_count *out)
{
    const struct keyindex_place *place = &iter->place;
    for (unsigned top = subtree_start_level(iter); top + 1 < place->depth; top++) {
        const struct keyindex_inner *inner = inner_of_const(place->node[top]);
        unsigned slot = place->slot[top];
        if (inner->newest[slot] <= last_whole_revision(iter) &&
            is_all_inside(place->node[top], slot, &iter->range)) {
            *out = inner->sum[slot];
            move_to_subtree_end(iter, top);
            return true;
        }
    }
    return false;
}

bool keyindex_iter_count(struct keyindex_iter *iter, uint64_t *budget, struct key_count *total)
{
    struct key_version version;
    ASSERT(!iter->is_reverse);
    while (!iter->is_done && *budget > 0) {
        struct key_count below;
        --*budget;
        if (!iter_move(iter) ||
            !is_in_range(iter, record_key(keyindex__place_record(&iter->place)))) {
            iter->is_done = true;
        } else if (iter->place.slot[iter->place.depth - 1] == 0 &&
                   count_and_skip_subtree(iter, &below)) {
            *total = count_add(*total, below);
        } else if (keyindex__record_get(keyindex__place_record(&iter->place), iter->at, &version)) {
            total->keys++;
            total->wire_bytes += keyindex_wire_len(version.row_len);
        }
    }
    return iter->is_done;
}
