/* Maintains the groups of watchers, and finds those that want a change. A group is the watchers with the same range
 * and the same filters (NOPUT, NODELETE). It is "exact" if the range is one key, and otherwise a "span".
 *
 *   hub->ranges   hash table of all groups, by range; a change finds the exact groups of its key here
 *   hub->groups   array of all groups, for walks in steps; group->place is the position
 *   hub->spans    an interval tree for each combination of filters, so a change never visits a span that would drop it
 *
 * A span without synced watchers may leave its tree, so lagging watchers add no cost to writes. */
#include "state/watch/watch_priv.h"

#include "base/digest.h"

#define GROUPS_CAP_MIN ((size_t)16)

struct group_id {
    struct key_range range;
    unsigned filters;
};

/* Returns the size of the struct, which the bytes of the range follow. An exact group omits the fields from `span`
 * on. */
static size_t group_size(bool is_exact)
{
    return is_exact ? offsetof(struct watch_group, span) : sizeof(struct watch_group);
}

static struct slice group_key(const struct watch_group *group)
{
    return slice_of((const uint8_t *)group + group_size(group->is_exact), group->key_len);
}

struct key_range watch__group_range(const struct watch_group *group)
{
    if (group->is_exact) {
        return (struct key_range){.kind = KEY_ONE, .from = group_key(group)};
    }
    return (struct key_range){
        .kind = group->span.end.len == 0 ? KEY_FROM : KEY_SPAN,
        .from = group->span.from,
        .end = group->span.end,
    };
}

/* Hashes a range. The filters are omitted, so that a change hashes its key only once. */
static uint64_t range_hash(const struct watch_hub *hub, const struct key_range *range)
{
    uint64_t hash = hash64(hub->options.hash_seed, range->from);
    return range->kind == KEY_SPAN ? hash64(hash, range->end) : hash;
}

static uint64_t group_hash(const void *hub, const struct linmap_node *node)
{
    struct key_range range =
        watch__group_range(CONTAINER_OF_CONST(node, struct watch_group, by_range));
    return range_hash(hub, &range);
}

static bool group_has_id(const struct linmap_node *node, const void *key)
{
    const struct watch_group *group = CONTAINER_OF_CONST(node, struct watch_group, by_range);
    const struct group_id *id = key;
    struct key_range range = watch__group_range(group);
    return group->filters == id->filters && range.kind == id->range.kind &&
           slice_eq(range.from, id->range.from) &&
           (range.kind != KEY_SPAN || slice_eq(range.end, id->range.end));
}

static struct watch_group *group_find(const struct watch_hub *hub, uint64_t hash,
                                      const struct group_id *id)
{
    struct linmap_node *node = linmap_find(&hub->ranges, hash, group_has_id, id);
    return node == NULL ? NULL : CONTAINER_OF(node, struct watch_group, by_range);
}

static void groups_resize(struct watch_hub *hub, size_t cap)
{
    ASSERT(cap >= hub->ranges.count);
    hub->group_cap = cap;
    hub->groups =
        (struct watch_group **)mem_realloc((void *)hub->groups, cap * sizeof(struct watch_group *));
}

static struct watch_group *group_new(struct watch_hub *hub, const struct group_id *id)
{
    struct slice key = id->range.from;
    struct slice end = id->range.kind == KEY_SPAN ? id->range.end : SLICE_EMPTY;
    size_t size = group_size(id->range.kind == KEY_ONE);
    ASSERT(key.len <= GROUP_KEY_LEN_MAX);
    struct watch_group *group = slab_alloc(&hub->slabs, size + key.len + end.len);
    uint8_t *bytes = (uint8_t *)group + size;
    memset(group, 0, size);
    group->is_exact = id->range.kind == KEY_ONE;
    group->key_len = (uint32_t)key.len & GROUP_KEY_LEN_MAX;
    group->filters = id->filters & FILTER_MASK;
    list_init(&group->synced);
    memcpy(bytes, key.data, key.len);
    if (end.len > 0) {
        memcpy(bytes + key.len, end.data, end.len);
    }
    if (group->is_exact) {
        hub->exact_count[group->filters]++;
    } else {
        group->span.from = group_key(group);
        group->span.end = slice_of(bytes + key.len, end.len);
    }
    if (hub->ranges.count == hub->group_cap) {
        groups_resize(hub, hub->group_cap == 0 ? GROUPS_CAP_MIN : 2 * hub->group_cap);
    }
    group->place = (uint32_t)hub->ranges.count;
    hub->groups[group->place] = group;
    linmap_insert(&hub->ranges, &group->by_range);
    return group;
}

static void group_free(struct watch_hub *hub, struct watch_group *group)
{
    struct key_range range = watch__group_range(group);
    watch__group_unindex(hub, group);
    hub->exact_count[group->filters] -= group->is_exact;
    linmap_remove(&hub->ranges, &group->by_range);
    size_t count = hub->ranges.count;
    /* Move the last group into the gap. stale_groups counts a prefix of the array, and must stay within it. */
    hub->groups[group->place] = hub->groups[count];
    hub->groups[group->place]->place = group->place;
    hub->stale_groups = MIN(hub->stale_groups, count);
    if (hub->group_cap > GROUPS_CAP_MIN && count < hub->group_cap / 4) {
        groups_resize(hub, hub->group_cap / 2);
    }
    slab_free(&hub->slabs, group, group_size(group->is_exact) + watch__range_bytes(&range));
}

void watch__groups_init(struct watch_hub *hub)
{
    linmap_init(&hub->ranges, group_hash, hub);
    for (size_t i = 0; i < ARRAY_LEN(hub->spans); i++) {
        itree_init(&hub->spans[i]);
    }
}

void watch__groups_fini(struct watch_hub *hub)
{
    ASSERT(hub->ranges.count == 0);
    linmap_fini(&hub->ranges);
    mem_free((void *)hub->groups);
}

/* Returns the group with a new reference, and creates it if necessary. */
struct watch_group *watch__group_get(struct watch_hub *hub, const struct key_range *range,
                                     unsigned filters)
{
    const struct group_id id = {.range = *range, .filters = filters};
    struct watch_group *group = group_find(hub, range_hash(hub, range), &id);
    if (group == NULL) {
        group = group_new(hub, &id);
    }
    group->refs++;
    return group;
}

void watch__group_unref(struct watch_hub *hub, struct watch_group *group)
{
    ASSERT(group->refs > 0);
    if (--group->refs == 0) {
        watch__recent_drop(hub, group);
        group_free(hub, group);
    }
}

/* Inserts a span into its interval tree, and charges that to the hub's budget if any is left. */
void watch__group_index(struct watch_hub *hub, struct watch_group *group)
{
    if (!group->is_exact && !group->is_in_tree) {
        group->is_in_tree = true;
        hub->cost_left -= hub->cost_left > 0 ? TREE_COST : 0;
        itree_insert(&hub->spans[group->filters], &group->span);
    }
}

void watch__group_unindex(struct watch_hub *hub, struct watch_group *group)
{
    ASSERT(list_empty(&group->synced));
    if (group->is_in_tree) {
        group->is_in_tree = false;
        hub->cost_left -= hub->cost_left > 0 ? TREE_COST : 0;
        itree_remove(&hub->spans[group->filters], &group->span);
    }
}

struct group_visit {
    watch_group_fn *each;
    void *ctx;
    bool wants_more;
};

static bool visit_span(void *ctx, struct itree_node *node)
{
    struct group_visit *visit = ctx;
    visit->wants_more = visit->each(visit->ctx, CONTAINER_OF(node, struct watch_group, span));
    return visit->wants_more;
}

/* Calls `each` for the groups that want this change, until it returns false. */
void watch__groups_of(const struct watch_hub *hub, struct slice key, bool is_delete,
                      watch_group_fn *each, void *ctx)
{
    /* Two combinations let the change pass: no filter, and the filter against the other kind of change. */
    const unsigned filters[] = {0, is_delete ? WATCH_NO_PUT : WATCH_NO_DELETE};
    struct group_visit visit = {.each = each, .ctx = ctx, .wants_more = true};
    struct group_id id = {.range = {.kind = KEY_ONE, .from = key}};
    bool has_exact = hub->exact_count[filters[0]] + hub->exact_count[filters[1]] > 0;
    uint64_t hash = has_exact ? range_hash(hub, &id.range) : 0;
    for (size_t i = 0; i < ARRAY_LEN(filters) && visit.wants_more; i++) {
        id.filters = filters[i];
        struct watch_group *group =
            hub->exact_count[id.filters] > 0 ? group_find(hub, hash, &id) : NULL;
        visit.wants_more = group == NULL || each(ctx, group);
        if (visit.wants_more && hub->spans[id.filters].count > 0) {
            itree_stab(&hub->spans[id.filters], key, visit_span, &visit);
        }
    }
}

void watch__group_check(const struct watch_hub *hub, const struct watch_group *group)
{
    const struct group_id id = {.range = watch__group_range(group), .filters = group->filters};
    ASSERT(group->refs > 0);
    ASSERT(group_find(hub, range_hash(hub, &id.range), &id) == group);
    ASSERT(hub->groups[group->place] == group);
    ASSERT(group->is_exact || group->is_in_tree || list_empty(&group->synced));
    ASSERT(!group->is_in_tree || itree_find(&hub->spans[group->filters], group->span.from,
                                            group->span.end) == &group->span);
}
