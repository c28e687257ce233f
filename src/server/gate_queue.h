/* A queue whose entries descend through a list of gates, each of which passes, holds or rejects them.
 *
 * A gate decides only whether one entry may proceed. The queue owns the order, the waiting and the cancellation.
 * Entries that must keep their order share a "lane", whose key the gate names, and a gate is asked only about the head
 * of a lane. For example, with writes 1 to 4 of one connection, and write 5 of another:
 *
 *   gate 0:  [4] [5]      Two lanes. The gate may release their heads in any order.
 *   gate 1:  [2, 3]       The gate holds 2, and has not been asked about 3. When 4 arrives, it follows 3.
 *   gate 2:               1 has passed, and left the queue.
 *
 * A lane exists only while it has entries. So an entry that meets no waiting one costs one call per gate, and no
 * allocation or look-up.
 *
 * An entry ends exactly once: it passes its last gate, or gate_queue_remove() takes it out.
 *
 * Ownership: entries and gates are borrowed.
 * Threads:   loop thread only. A gate's poll() and join() may enter other entries. */
#ifndef SERVER_GATE_QUEUE_H
#define SERVER_GATE_QUEUE_H

#include "base/coll.h"
#include "env/loop.h"

static constexpr unsigned GATES_MAX = 6;
#define GATE_BIT(id) (1U << (id))
/* The key of an entry that needs no order, and waits in a lane of its own. */
static constexpr uint64_t GATE_UNORDERED = UINT64_MAX;
/* One event-loop iteration polls woken entries at a gate until their gate.cost() sums to this. */
static constexpr uint64_t GATE_STEP_BYTES = 1 << 20;

enum gate_verdict : uint8_t {
    GATE_PASS,
    /* The entry waits. The gate's owner calls gate_queue_wake() or gate_queue_poll() when that may have changed. */
    GATE_HOLD,
    /* The gate has ended the entry, which includes gate_queue_remove(). The queue does not touch it again. */
    GATE_REJECT,
};

struct gate_place;

/* Embed it, zeroed. It is small, because memory limits count the size of requests that never wait here. */
struct gate_entry {
    void *context;            /* for the gates; the queue does not use it */
    struct gate_place *place; /* private; NULL unless it waits */
};

/* `ctx` is that of the queue. A gate that never holds needs only poll(). */
struct gate {
    /* Judges an entry that has no earlier one in its lane. It may be called again at any time after GATE_HOLD. */
    enum gate_verdict (*poll)(void *ctx, struct gate_entry *entry);
    /* Returns the key of the entry's lane: a hash, or GATE_UNORDERED. */
    uint64_t (*lane)(const struct gate_entry *entry);
    /* The entry has begun to wait here, because it is held or follows another. May be NULL. */
    void (*join)(void *ctx, struct gate_entry *entry);
    /* The entry has ended its wait here, because it has passed or was removed. May be NULL. */
    void (*leave)(void *ctx, struct gate_entry *entry);
    /* Returns the work that follows from passing the entry, in bytes. NULL: it is negligible. */
    uint64_t (*cost)(const struct gate_entry *entry);
};

typedef void gate_entry_fn(void *ctx, struct gate_entry *entry);

/* The fields are private. */
struct gate_queue {
    struct gate_stage {
        const struct gate *gate;
        struct map by_key; /* the lanes, except those of unordered entries */
        struct list lanes; /* all of them; the one that passed an entry last is at the end */
        struct list woken; /* the lanes whose heads are to be polled */
    } stages[GATES_MAX];
    struct loop *loop;
    struct task step;
    const struct gate_entry *polled; /* the waiting entry that a gate is judging, or NULL */
    gate_entry_fn *passed;
    void *ctx;
};

/* passed() receives each entry that has passed its last gate after a wait. */
void gate_queue_init(struct gate_queue *queue, struct loop *loop, gate_entry_fn *passed, void *ctx);
/* No entry may wait. */
void gate_queue_fini(struct gate_queue *queue);
/* Registers a gate. Entries pass gates in the order of their IDs. */
void gate_queue_set(struct gate_queue *queue, unsigned id, const struct gate *gate);

/* Takes the entry through `gates`, a set of GATE_BIT(), as far as they allow. It overtakes whatever waits at the other
 * gates. passed() can follow only GATE_HOLD. */
enum gate_verdict gate_queue_enter(struct gate_queue *queue, struct gate_entry *entry,
                                   unsigned gates);
/* Polls a waiting entry's gate from the event loop, once the entry is the head of its lane. */
void gate_queue_wake(struct gate_entry *entry);
/* The same, but immediately if it is the head. Do not call it from a gate's poll(). */
void gate_queue_poll(struct gate_entry *entry);
/* Ends the entry's wait without passed(). Safe if it does not wait. */
void gate_queue_remove(struct gate_entry *entry);
/* Calls visit() for each entry that waits at a gate. It may remove that entry, and no other. */
void gate_queue_visit(struct gate_queue *queue, unsigned id, gate_entry_fn *visit);

/* Each of these returns NULL if there is no such entry. */
/* The heads of the lanes at a gate, in round-robin order. */
struct gate_entry *gate_queue_first_head(const struct gate_queue *queue, unsigned id);
struct gate_entry *gate_queue_next_head(const struct gate_entry *head);
/* The last entry of a lane. */
struct gate_entry *gate_queue_last(const struct gate_queue *queue, unsigned id, uint64_t key);
/* The predecessor of a waiting entry in its lane. */
struct gate_entry *gate_entry_earlier(const struct gate_entry *entry);

/* Returns the number of lanes at a gate, without those of unordered entries. */
static inline size_t gate_queue_lane_count(const struct gate_queue *queue, unsigned id)
{
    return queue->stages[id].by_key.count;
}

static inline bool gate_entry_is_waiting(const struct gate_entry *entry)
{
    return entry->place != nullptr;
}

/* Asserts the invariants of gate_queue.c. Slow; for tests. */
void gate_queue_check(const struct gate_queue *queue);

#endif
