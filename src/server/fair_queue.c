/* The tree and its virtual times are described in fair_queue.h. Further terms:
 *
 *   share   a node of the tree: the root, a member, a client, or a connection (a leaf)
 *   debt    how far a share's `start` is ahead of its parent's virtual time
 *   grace   the cost that may follow a large item without waiting for that item's debt
 *   light   said of a share for which far less cost arrives than for its siblings
 *   run     consecutive items that are served from one leaf: up to FAIR_RUN_COST, or one large item
 *   period  the time between two calls of fair_queue_sweep()
 *   epoch   EPOCH_SWEEPS periods. A debt expires at the end of the epoch after the one in which it arose.
 *
 * Example of the grace: an item of 1 MiB advances its share's `start` by 1 MiB, and sets a grace of 16 KiB. A next
 * run of 4 KiB is ordered as if the 1 MiB had not been charged, and leaves 12 KiB of grace. A next run of 20 KiB
 * does not fit, and waits until the busy siblings have been served about 1 MiB each.
 *
 * Each parent keeps its children that have items in a heap, ordered by finish_of(). To save heap operations, the
 * heaps are updated only once after a run, or after consecutive pushes to one leaf: see flush_pending_leaf(). */
#include "server/fair_queue.h"

#include "base/budget.h"
#include "base/err.h"
#include "base/mem.h"

#define PERIODS 3 /* for which arrivals are remembered */
#define EPOCH_SWEEPS 5
/* A share is light if its siblings average at least this percentage of its arrivals. The index is the level of the
 * parent. Members and connections need a larger margin, because those of a single client often differ by chance. */
static const uint64_t light_percent[FAIR_LEVELS] = {400, 150, 400};

struct fair_share {
    struct fair_share *parent; /* NULL for the root */
    struct fair_path path;     /* up to its level, and zero below */
    size_t level;              /* 0 for the root */
    struct map_node by_id;
    struct list link; /* in fair_queue.shares */

    /* Its place among its siblings, in the virtual time of the parent. */
    struct heap_node in_parent; /* while it has items */
    uint64_t start;             /* advances by each cost that is charged */
    uint64_t charged;           /* in this epoch */
    uint64_t next_cost;         /* of the run that it would be served next */
    uint64_t large_cost;        /* of the last item above FAIR_RUN_COST */
    uint64_t grace;             /* what may still be served as if that item had not been charged */
    uint64_t serial;            /* of its last move in the heap; breaks ties in the order */

    /* The cost that has arrived in the last periods between sweeps; the current one is first. */
    uint64_t arrived[PERIODS];
    size_t active_count; /* children with arrivals, as counted by the last sweep */

    /* A leaf has items, and any other share has children. */
    struct list items;
    uint64_t items_cost;
    struct heap waiting;    /* the children that have items */
    size_t child_count;     /* idle ones included */
    uint64_t now;           /* the virtual time of the children */
    uint64_t next_cost_max; /* among the waiting children, at the last sweep */
};

struct fair_queue {
    struct fair_share root;
    struct map by_id;
    struct list shares; /* children precede their parents */
    uint64_t next_serial;
    uint64_t sweeps;
    struct fair_share *last_leaf; /* a cache of find_or_create_leaf() */
    /* The leaf that was last served or pushed to. The heaps are out of date until flush_pending_leaf(). */
    struct fair_share *pending_leaf;
    uint64_t run_cost; /* served from it in this run; 0 if it was pushed to */
};

static struct fair_share *share_at(const struct heap_node *node)
{
    return CONTAINER_OF((struct heap_node *)(uintptr_t)node, struct fair_share, in_parent);
}

/* Returns the virtual time at which the share's next run would end. Within its grace, the last large item is not
 * counted. */
static uint64_t finish_of(const struct fair_share *share)
{
    uint64_t finish = share->start + share->next_cost;
    return share->next_cost <= share->grace ? finish - share->large_cost : finish;
}

static bool finishes_first(const struct heap_node *left, const struct heap_node *right)
{
    const struct fair_share *a = share_at(left);
    const struct fair_share *b = share_at(right);
    if (finish_of(a) != finish_of(b)) {
        return finish_of(a) < finish_of(b);
    }
    return a->serial < b->serial;
}

static struct fair_item *first_item(const struct fair_share *share)
{
    return list_empty(&share->items) ? NULL
                                     : CONTAINER_OF(share->items.next, struct fair_item, link);
}

static void share_init(struct fair_share *share)
{
    list_init(&share->items);
    heap_init(&share->waiting, finishes_first);
}

struct share_key {
    struct fair_path path;
    size_t level;
};

static bool same_path(const struct fair_path *a, const struct fair_path *b)
{
    return memcmp(a->ids, b->ids, sizeof(a->ids)) == 0;
}

static bool has_key(const struct map_node *node, const void *arg)
{
    const struct fair_share *share = CONTAINER_OF_CONST(node, struct fair_share, by_id);
    const struct share_key *key = arg;
    return share->level == key->level && same_path(&share->path, &key->path);
}

/* The IDs are hashes already. */
static uint64_t hash_of(const struct share_key *key)
{
    uint64_t hash = key->level;
    for (size_t i = 0; i < FAIR_LEVELS; i++) {
        hash = hash * 31 + key->path.ids[i];
    }
    return hash;
}

static struct fair_share *find(const struct fair_queue *queue, const struct share_key *key)
{
    struct map_node *node = map_find(&queue->by_id, hash_of(key), has_key, key);
    return node == NULL ? NULL : CONTAINER_OF(node, struct fair_share, by_id);
}

/* Creates the leaf and its missing ancestors. */
static struct fair_share *create_leaf(struct fair_queue *queue, const struct fair_path *path)
{
    struct fair_share *parent = &queue->root;
    struct share_key key = {0};
    while (key.level < FAIR_LEVELS) {
        key.path.ids[key.level] = path->ids[key.level];
        key.level++;
        struct fair_share *share = find(queue, &key);
        if (share == NULL) {
            share = NEW(struct fair_share);
            share_init(share);
            share->parent = parent;
            share->path = key.path;
            share->level = key.level;
            map_insert(&queue->by_id, &share->by_id, hash_of(&key));
            list_add_head(&queue->shares, &share->link);
            parent->child_count++;
        }
        parent = share;
    }
    return parent;
}

static struct fair_share *find_or_create_leaf(struct fair_queue *queue,
                                              const struct fair_path *path)
{
    if (queue->last_leaf == NULL || !same_path(&queue->last_leaf->path, path)) {
        struct fair_share *leaf = find(queue, &(struct share_key){*path, FAIR_LEVELS});
        queue->last_leaf = leaf != NULL ? leaf : create_leaf(queue, path);
    }
    return queue->last_leaf;
}

/* The cost of a leaf's next run, roughly. */
static uint64_t next_run_cost(const struct fair_share *leaf)
{
    uint64_t first = first_item(leaf)->cost;
    return first >= FAIR_RUN_COST ? first : MIN(leaf->items_cost, FAIR_RUN_COST);
}

/* Charges `cost` to a leaf and its ancestors, and reinserts each that still has items into its parent's heap. */
static void charge_and_requeue(struct fair_queue *queue, struct fair_share *leaf, uint64_t cost,
                               bool is_large_item)
{
    for (struct fair_share *share = leaf; share->parent != NULL; share = share->parent) {
        struct fair_share *parent = share->parent;
        const struct fair_item *item = first_item(share);
        const struct heap_node *child = heap_min(&share->waiting);
        /* A share that was idle resumes at its parent's time. */
        if (!heap_has(&share->in_parent) && share->start < parent->now) {
            share->start = parent->now;
        }
        heap_remove(&parent->waiting, &share->in_parent);
        share->start += cost;
        share->charged += cost;
        budget_spend(&share->grace, cost);
        if (is_large_item) {
            share->large_cost = cost;
            share->grace = FAIR_SMALL_COST;
        }
        parent->now += cost / parent->child_count;
        if (item != NULL || child != NULL) {
            share->next_cost = item != NULL ? next_run_cost(share) : share_at(child)->next_cost;
            share->serial = queue->next_serial++;
            heap_push(&parent->waiting, &share->in_parent);
        }
    }
}

/* Charges the current run, if any, and updates the heaps for the pending leaf. Only a single large item can have
 * made the run exceed FAIR_RUN_COST. */
static void flush_pending_leaf(struct fair_queue *queue)
{
    if (queue->pending_leaf != NULL) {
        charge_and_requeue(queue, queue->pending_leaf, queue->run_cost,
                           queue->run_cost > FAIR_RUN_COST);
        queue->pending_leaf = NULL;
        queue->run_cost = 0;
    }
}

struct fair_queue *fair_queue_new(void)
{
    struct fair_queue *queue = NEW(struct fair_queue);
    share_init(&queue->root);
    map_init(&queue->by_id);
    list_init(&queue->shares);
    return queue;
}

void fair_queue_free(struct fair_queue **queue)
{
    if (*queue == NULL) {
        return;
    }
    for (size_t i = 0; i < PERIODS; i++) {
        (void)fair_queue_sweep(*queue);
    }
    ASSERT(list_empty(&(*queue)->shares));
    heap_fini(&(*queue)->root.waiting);
    map_fini(&(*queue)->by_id);
    mem_free(*queue);
    *queue = NULL;
}

void fair_queue_push(struct fair_queue *queue, const struct fair_path *path, struct fair_item *item)
{
    ASSERT(item->leaf == NULL);
    ASSERT(item->cost > 0);
    item->leaf = find_or_create_leaf(queue, path);
    if (queue->pending_leaf != item->leaf || queue->run_cost > 0) {
        flush_pending_leaf(queue);
    }
    list_add_tail(&item->leaf->items, &item->link);
    item->leaf->items_cost += item->cost;
    queue->pending_leaf = item->leaf;
}

struct fair_item *fair_queue_peek(struct fair_queue *queue)
{
    struct fair_item *next = queue->run_cost == 0 ? NULL : first_item(queue->pending_leaf);
    if (next != NULL && queue->run_cost + next->cost <= FAIR_RUN_COST) {
        return next;
    }
    flush_pending_leaf(queue);
    const struct fair_share *share = &queue->root;
    while (share->waiting.count > 0) {
        share = share_at(heap_min(&share->waiting));
    }
    return first_item(share);
}

void fair_queue_serve(struct fair_queue *queue, struct fair_item *item)
{
    ASSERT(item == first_item(item->leaf));
    if (queue->pending_leaf != item->leaf) {
        flush_pending_leaf(queue);
    }
    queue->pending_leaf = item->leaf;
    queue->run_cost += item->cost;
    item->leaf->items_cost -= item->cost;
    list_del(&item->link);
    item->leaf = NULL;
}

void fair_queue_remove(struct fair_queue *queue, struct fair_item *item)
{
    flush_pending_leaf(queue);
    struct fair_share *leaf = item->leaf;
    bool was_first = item == first_item(leaf);
    leaf->items_cost -= item->cost;
    list_del(&item->link);
    item->leaf = NULL;
    if (was_first) {
        charge_and_requeue(queue, leaf, 0, false);
    }
}

void fair_queue_charge(struct fair_queue *queue, const struct fair_path *path, uint64_t cost)
{
    struct fair_share *leaf = find_or_create_leaf(queue, path);
    flush_pending_leaf(queue);
    charge_and_requeue(queue, leaf, cost, false);
}

void fair_queue_count_arrival(struct fair_queue *queue, const struct fair_path *path, uint64_t cost)
{
    find_or_create_leaf(queue, path)->arrived[0] += cost;
}

bool fair_item_has_short_backlog(const struct fair_item *item)
{
    return item->leaf->items_cost <= FAIR_SMALL_COST;
}

/* Raises the share's virtual time to the earliest start among its waiting children, because idle children slow it
 * down. Also updates `next_cost_max`. */
static void advance_virtual_time(struct fair_share *share)
{
    uint64_t earliest = UINT64_MAX;
    share->next_cost_max = 0;
    for (size_t i = 0; i < share->waiting.count; i++) {
        const struct fair_share *child = share_at(share->waiting.nodes[i]);
        earliest = MIN(child->start, earliest);
        if (child->next_cost > share->next_cost_max) {
            share->next_cost_max = child->next_cost;
        }
    }
    if (earliest != UINT64_MAX && earliest > share->now) {
        share->now = earliest;
    }
}

static uint64_t arrivals_of(const struct fair_share *share)
{
    return share->arrived[0] + share->arrived[1] + share->arrived[2];
}

/* Adds this period's arrivals of each share to its parent, and returns true if any share is light. Only shares with
 * arrivals in the middle period are judged, because a heavy one looks light in the period in which it starts or
 * ends. */
static bool sum_arrivals_and_find_light(struct fair_queue *queue)
{
    static_assert(PERIODS == 3, "the period that is judged lies between two others");
    bool is_found = false;
    LIST_FOR_EACH (&queue->shares, link) {
        const struct fair_share *share = CONTAINER_OF(link, struct fair_share, link);
        share->parent->arrived[0] += share->arrived[0];
        share->parent->active_count += arrivals_of(share) > 0;
    }
    LIST_FOR_EACH (&queue->shares, link) {
        const struct fair_share *share = CONTAINER_OF(link, struct fair_share, link);
        const struct fair_share *parent = share->parent;
        uint64_t own = arrivals_of(share);
        is_found |= share->arrived[1] > 0 && parent->active_count > 1 &&
                    own * light_percent[parent->level] / 100 <=
                        (arrivals_of(parent) - own) / (parent->active_count - 1);
    }
    return is_found;
}

static void begin_period(struct fair_share *share)
{
    memmove(share->arrived + 1, share->arrived, (PERIODS - 1) * sizeof(share->arrived[0]));
    share->arrived[0] = 0;
    share->active_count = 0;
    advance_virtual_time(share);
}

/* Ends an epoch: forgives the debt beyond what was charged in it. The cost of the largest waiting run stays too,
 * because that run is served only when its siblings are ahead by so much. */
static void expire_debt(struct fair_share *share)
{
    struct fair_share *parent = share->parent;
    uint64_t start_max = parent->now + parent->next_cost_max + share->charged;
    if (share->start > start_max) {
        bool is_waiting = heap_has(&share->in_parent);
        heap_remove(&parent->waiting, &share->in_parent);
        share->start = start_max;
        share->large_cost = MIN(share->large_cost, share->charged);
        if (is_waiting) {
            heap_push(&parent->waiting, &share->in_parent);
        }
    }
    share->charged = 0;
}

bool fair_queue_sweep(struct fair_queue *queue)
{
    flush_pending_leaf(queue);
    bool has_light_share = sum_arrivals_and_find_light(queue);
    queue->last_leaf = NULL;
    begin_period(&queue->root);
    LIST_FOR_EACH (&queue->shares, link) {
        struct fair_share *share = CONTAINER_OF(link, struct fair_share, link);
        begin_period(share);
        if (heap_has(&share->in_parent) || arrivals_of(share) > 0) {
            continue;
        }
        /* Free the idle share. Its children were idle too, and precede it in the list. */
        ASSERT(share->child_count == 0);
        share->parent->child_count--;
        list_del(&share->link);
        map_remove(&queue->by_id, &share->by_id);
        heap_fini(&share->waiting);
        mem_free(share);
    }
    if (++queue->sweeps % EPOCH_SWEEPS == 0) {
        LIST_FOR_EACH (&queue->shares, link) {
            expire_debt(CONTAINER_OF(link, struct fair_share, link));
        }
    }
    return has_light_share;
}
