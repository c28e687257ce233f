/* Invariants:
 *
 *   1. A waiting entry has one place, in a lane at the lowest gate of place->gates.
 *   2. A lane is never empty, and a gate has at most one lane for each key.
 *   3. Only the head of a lane is polled, and an arriving entry only if its lane does not exist. So entries that share
 *      a lane at each of their gates leave the queue in the order in which they entered.
 *   4. When a head leaves, its lane is woken. So each head has been polled since it became the head, or will be.
 *
 * The successor of a head is polled from the event loop, and never by the call that removed the head. So a
 * cancellation runs no other request, and a long lane is released in steps. */
#include "server/gate_queue.h"

#include "base/budget.h"
#include "base/mem.h"

struct gate_lane {
    struct gate_queue *queue;
    struct gate_stage *stage;
    struct list places;
    struct map_node
        node;         /* Its hash is the key. In stage->by_key, unless that is GATE_UNORDERED. */
    struct list link; /* in stage->lanes */
    struct list woken_link; /* in stage->woken, or in no list */
};

struct gate_place {
    struct gate_entry *entry;
    struct gate_lane *lane;
    struct list link; /* in lane->places */
    unsigned
        gates; /* GATE_BIT() of the lane's gate, and of those that the entry must pass after it */
};

/* ---- lanes ----------------------------------------------------------------------------------- */

static struct gate_entry *entry_at(struct list *link)
{
    return CONTAINER_OF(link, struct gate_place, link)->entry;
}

static struct gate_entry *lane_head(const struct gate_lane *lane)
{
    ASSERT(!list_empty(&lane->places));
    return entry_at(lane->places.next);
}

static bool lane_has_key(const struct map_node *node, const void *key)
{
    return node->hash == *(const uint64_t *)key;
}

static struct gate_lane *lane_find(const struct gate_stage *stage, uint64_t key)
{
    struct map_node *node = map_find(&stage->by_key, key, lane_has_key, &key);
    return node == nullptr ? nullptr : CONTAINER_OF(node, struct gate_lane, node);
}

static struct gate_lane *lane_new(struct gate_queue *queue, struct gate_stage *stage, uint64_t key)
{
    struct gate_lane *lane = NEW(struct gate_lane);
    lane->queue = queue;
    lane->stage = stage;
    lane->node.hash = key;
    list_init(&lane->places);
    list_init(&lane->woken_link);
    list_add_tail(&stage->lanes, &lane->link);
    if (key != GATE_UNORDERED) {
        map_insert(&stage->by_key, &lane->node, key);
    }
    return lane;
}

static void lane_free(struct gate_lane *lane)
{
    ASSERT(list_empty(&lane->places));
    if (lane->node.hash != GATE_UNORDERED) {
        map_remove(&lane->stage->by_key, &lane->node);
    }
    list_del(&lane->link);
    list_del(&lane->woken_link);
    mem_free(lane);
}

static void lane_wake(struct gate_lane *lane)
{
    if (list_empty(&lane->woken_link)) {
        list_add_tail(&lane->stage->woken, &lane->woken_link);
        loop_task_add(lane->queue->loop, LOOP_INPUT, &lane->queue->step);
    }
}

/* This function and the next are not inlined, so that an entry which meets no other does not pay for their frames. */
[[gnu::noinline]] static bool lane_exists(const struct gate_stage *stage,
                                          const struct gate_entry *entry)
{
    return lane_find(stage, stage->gate->lane(entry)) != nullptr;
}

/* Appends the entry to its lane at the first of `gates`. */
[[gnu::noinline]] static void lane_join(struct gate_queue *queue, struct gate_entry *entry,
                                        unsigned gates)
{
    struct gate_stage *stage = &queue->stages[__builtin_ctz(gates)];
    uint64_t key = stage->gate->lane(entry);
    struct gate_lane *lane = lane_find(stage, key);
    lane = lane != nullptr ? lane : lane_new(queue, stage, key);
    entry->place = NEW(struct gate_place);
    *entry->place = (struct gate_place){.entry = entry, .lane = lane, .gates = gates};
    list_add_tail(&lane->places, &entry->place->link);
    if (stage->gate->join != nullptr) {
        stage->gate->join(queue->ctx, entry);
    }
}

/* Takes a waiting entry out of its lane, whether it has passed or not. */
static void lane_leave(struct gate_entry *entry)
{
    struct gate_lane *lane = entry->place->lane;
    const struct gate *gate = lane->stage->gate;
    void *ctx = lane->queue->ctx;
    bool was_head = lane_head(lane) == entry;
    list_del(&entry->place->link);
    mem_free(entry->place);
    entry->place = nullptr;
    if (list_empty(&lane->places)) {
        lane_free(lane);
    } else if (was_head) {
        lane_wake(lane);
    }
    if (gate->leave != nullptr) {
        gate->leave(ctx, entry);
    }
}

/* ---- descending ------------------------------------------------------------------------------ */

enum gate_verdict gate_queue_enter(struct gate_queue *queue, struct gate_entry *entry,
                                   unsigned gates)
{
    ASSERT(entry->place == nullptr);
    for (; gates != 0; gates &= gates - 1) {
        const struct gate_stage *stage = &queue->stages[__builtin_ctz(gates)];
        bool has_earlier = stage->by_key.count > 0 && lane_exists(stage, entry);
        enum gate_verdict verdict = has_earlier ? GATE_HOLD : stage->gate->poll(queue->ctx, entry);
        if (verdict != GATE_PASS) {
            if (verdict == GATE_HOLD) {
                lane_join(queue, entry, gates);
            }
            return verdict;
        }
    }
    return GATE_PASS;
}

void gate_queue_wake(struct gate_entry *entry)
{
    ASSERT(entry->place != nullptr);
    if (lane_head(entry->place->lane) == entry) {
        lane_wake(entry->place->lane);
    }
}

void gate_queue_poll(struct gate_entry *entry)
{
    ASSERT(entry->place != nullptr);
    struct gate_lane *lane = entry->place->lane;
    struct gate_queue *queue = lane->queue;
    ASSERT(queue->polled == nullptr);
    if (lane_head(lane) != entry) {
        return;
    }
    queue->polled = entry;
    enum gate_verdict verdict = lane->stage->gate->poll(queue->ctx, entry);
    bool is_removed = queue->polled == nullptr;
    queue->polled = nullptr;
    ASSERT(is_removed == (verdict == GATE_REJECT));
    if (verdict != GATE_PASS) {
        return;
    }
    list_del(&lane->link);
    list_add_tail(&lane->stage->lanes, &lane->link);
    unsigned later_gates = entry->place->gates & (entry->place->gates - 1);
    lane_leave(entry);
    if (gate_queue_enter(queue, entry, later_gates) == GATE_PASS) {
        queue->passed(queue->ctx, entry);
    }
}

/* Polls the heads of the woken lanes. Each gate has its own budget, so that a backlog at one delays no other. */
static void gate_queue_step(struct task *task)
{
    struct gate_queue *queue = CONTAINER_OF(task, struct gate_queue, step);
    for (struct gate_stage *stage = queue->stages; stage < queue->stages + GATES_MAX; stage++) {
        uint64_t budget = GATE_STEP_BYTES;
        while (budget > 0 && !list_empty(&stage->woken)) {
            struct gate_entry *head =
                lane_head(CONTAINER_OF(list_pop(&stage->woken), struct gate_lane, woken_link));
            budget_spend(&budget, stage->gate->cost == nullptr ? 0 : stage->gate->cost(head));
            gate_queue_poll(head);
        }
        if (!list_empty(&stage->woken)) {
            loop_task_add(queue->loop, LOOP_INPUT, task);
        }
    }
}

void gate_queue_remove(struct gate_entry *entry)
{
    if (entry->place == nullptr) {
        return;
    }
    if (entry->place->lane->queue->polled == entry) {
        entry->place->lane->queue->polled = nullptr;
    }
    lane_leave(entry);
}

void gate_queue_visit(struct gate_queue *queue, unsigned id, gate_entry_fn *visit)
{
    LIST_FOR_EACH (&queue->stages[id].lanes, link) {
        struct gate_lane *lane = CONTAINER_OF(link, struct gate_lane, link);
        struct list *at = lane->places.next;
        for (bool is_last = false; !is_last;) { /* The removal of its last entry frees the lane. */
            struct gate_entry *entry = entry_at(at);
            at = at->next;
            is_last = at == &lane->places;
            work_count(WORK_NODE_STEPS);
            visit(queue->ctx, entry);
        }
    }
}

/* ---- life cycle and observers ---------------------------------------------------------------- */

void gate_queue_init(struct gate_queue *queue, struct loop *loop, gate_entry_fn *passed, void *ctx)
{
    *queue = (struct gate_queue){.loop = loop, .passed = passed, .ctx = ctx};
    task_init(&queue->step, gate_queue_step);
    for (size_t i = 0; i < GATES_MAX; i++) {
        map_init(&queue->stages[i].by_key);
        list_init(&queue->stages[i].lanes);
        list_init(&queue->stages[i].woken);
    }
}

void gate_queue_fini(struct gate_queue *queue)
{
    loop_task_remove(&queue->step);
    for (size_t i = 0; i < GATES_MAX; i++) {
        ASSERT(list_empty(&queue->stages[i].lanes));
        map_fini(&queue->stages[i].by_key);
    }
}

void gate_queue_set(struct gate_queue *queue, unsigned id, const struct gate *gate)
{
    ASSERT(id < GATES_MAX);
    ASSERT(gate->poll != nullptr);
    queue->stages[id].gate = gate;
}

static struct gate_entry *head_after(const struct gate_stage *stage, const struct list *link)
{
    return link->next == &stage->lanes
               ? nullptr
               : lane_head(CONTAINER_OF(link->next, struct gate_lane, link));
}

struct gate_entry *gate_queue_first_head(const struct gate_queue *queue, unsigned id)
{
    return head_after(&queue->stages[id], &queue->stages[id].lanes);
}

struct gate_entry *gate_queue_next_head(const struct gate_entry *head)
{
    return head_after(head->place->lane->stage, &head->place->lane->link);
}

struct gate_entry *gate_queue_last(const struct gate_queue *queue, unsigned id, uint64_t key)
{
    const struct gate_lane *lane = lane_find(&queue->stages[id], key);
    return lane == nullptr ? nullptr : entry_at(lane->places.prev);
}

struct gate_entry *gate_entry_earlier(const struct gate_entry *entry)
{
    return lane_head(entry->place->lane) == entry ? nullptr : entry_at(entry->place->link.prev);
}

void gate_queue_check(const struct gate_queue *queue)
{
    for (unsigned id = 0; id < GATES_MAX; id++) {
        const struct gate_stage *stage = &queue->stages[id];
        size_t keyed = 0;
        LIST_FOR_EACH (&stage->lanes, link) {
            const struct gate_lane *lane = CONTAINER_OF(link, struct gate_lane, link);
            bool is_keyed = lane->node.hash != GATE_UNORDERED;
            keyed += is_keyed;
            ASSERT(lane->stage == stage);
            ASSERT(!list_empty(&lane->places));
            ASSERT(is_keyed ? lane_find(stage, lane->node.hash) == lane
                            : lane->places.next == lane->places.prev);
            LIST_FOR_EACH (&lane->places, at) {
                ASSERT(entry_at(at)->place->lane == lane);
                ASSERT((unsigned)__builtin_ctz(entry_at(at)->place->gates) == id);
            }
        }
        ASSERT(keyed == stage->by_key.count);
    }
}
