/* Accounts for three resources, each summed over all responses:
 *
 *   whole_bytes   responses that the proxy buffers whole
 *   window_bytes  the part of each HTTP/2 window that exceeds PACING_FREE_WINDOW
 *   pinned_bytes  what paused responses occupy in the members' send queues
 *
 * When a resource runs out, abort_stalled() aborts the responses that hold some of it and whose clients have stopped
 * reading. */
#include "proxy/pacing.h"

#include "base/mem.h"

#define WHOLE_BYTES_MAX ((uint64_t)16 << 20)
/* One window gets at most two thirds of what the others leave: up to 16 MiB, as in grpc-go. */
#define WINDOW_BYTES_MAX ((uint64_t)24 << 20)
/* A window grows to this multiple of what its client has read. */
#define WINDOW_GROWTH 4
/* When a budget has run out, responses that use one are aborted after this long without progress.
 * A member applies the same limit when a response holds up a compaction. */
#define BUDGET_STALL_NS (30 * NS_PER_SEC)
/* A member starts no call on a connection with 16 MiB of unsent responses, and all clients share the
 * proxy's. Beyond this limit, responses are aborted after PINNED_STALL_NS without progress. */
#define PINNED_BYTES_MAX ((uint64_t)12 << 20)
#define PINNED_STALL_NS NS_PER_SEC
#define SWEEP_NS (100 * NS_PER_MS)
#define SIZE_HINT_BITS 12

struct pacing {
    struct loop *loop;
    struct list waiting; /* of struct pace, by waiting_since */
    struct timer sweep;
    uint64_t whole_bytes;
    uint64_t window_bytes;
    uint64_t pinned_bytes;
    bool is_budget_exhausted; /* A budget has run out since the last sweep. */
    uint32_t size_hints[1 << SIZE_HINT_BITS];
};

/* Returns the part of the response's window that counts against WINDOW_BYTES_MAX. */
static uint64_t window_cost(const struct pace *pace)
{
    return pace->window > PACING_FREE_WINDOW ? pace->window - PACING_FREE_WINDOW : 0;
}

static void schedule_sweep(struct pacing *pacing)
{
    if ((pacing->is_budget_exhausted || pacing->pinned_bytes > PINNED_BYTES_MAX) &&
        !timer_running(&pacing->sweep)) {
        timer_start(pacing->loop, &pacing->sweep, loop_now(pacing->loop) + SWEEP_NS);
    }
}

static void abort_stalled(struct timer *timer)
{
    struct pacing *pacing = CONTAINER_OF(timer, struct pacing, sweep);
    LIST_FOR_EACH (&pacing->waiting, link) {
        struct pace *pace = CONTAINER_OF(link, struct pace, link);
        uint64_t stalled_ns = loop_now(pacing->loop) - pace->waiting_since;
        bool blocks_member = pacing->pinned_bytes > PINNED_BYTES_MAX && pace->pinned_bytes > 0;
        bool starves_others =
            pacing->is_budget_exhausted && pace->whole_bytes + window_cost(pace) > 0;
        if ((blocks_member && stalled_ns >= PINNED_STALL_NS) ||
            (starves_others && stalled_ns >= BUDGET_STALL_NS)) {
            pace->abort(pace);
        }
    }
    pacing->is_budget_exhausted = false;
    schedule_sweep(pacing);
}

struct pacing *pacing_new(struct loop *loop)
{
    struct pacing *pacing = NEW(struct pacing);
    pacing->loop = loop;
    list_init(&pacing->waiting);
    timer_init(&pacing->sweep, abort_stalled);
    return pacing;
}

uint32_t *pacing_size_hint(struct pacing *pacing, uint64_t key)
{
    /* Fibonacci hashing: the top bits of the product select the slot. */
    return &pacing->size_hints[key * 0x9e3779b97f4a7c15U >> (64 - SIZE_HINT_BITS)];
}

void pace_init(struct pace *pace, struct pacing *pacing, void (*abort)(struct pace *pace))
{
    *pace = (struct pace){.pacing = pacing, .abort = abort, .window = PACING_FIRST_WINDOW};
    list_init(&pace->link);
}

void pace_fini(struct pace *pace)
{
    pace_resume(pace);
    pace->pacing->whole_bytes -= pace->whole_bytes;
    pace->pacing->window_bytes -= window_cost(pace);
    pace_init(pace, pace->pacing, pace->abort);
}

bool pace_reserve_whole(struct pace *pace, uint64_t len)
{
    struct pacing *pacing = pace->pacing;
    pacing->whole_bytes -= pace->whole_bytes;
    pace->whole_bytes = 0;
    if (pacing->whole_bytes + len > WHOLE_BYTES_MAX) {
        pacing->is_budget_exhausted |= len <= WHOLE_BYTES_MAX; /* unless it could never fit */
        schedule_sweep(pacing);
        return false;
    }
    pace_fini(pace);
    pace->whole_bytes = len;
    pacing->whole_bytes += len;
    return true;
}

bool pace_widen(struct pace *pace, uint64_t wanted)
{
    struct pacing *pacing = pace->pacing;
    uint64_t others = pacing->window_bytes - window_cost(pace);
    uint64_t limit = PACING_FREE_WINDOW + (WINDOW_BYTES_MAX - others) * 2 / 3;
    uint64_t window = MIN(wanted, limit);
    /* The budget counts as exhausted only if other responses hold more than three quarters of it. */
    if (wanted > limit && others > WINDOW_BYTES_MAX / 4 * 3) {
        pacing->is_budget_exhausted = true;
        schedule_sweep(pacing);
    }
    if (window <= pace->window) {
        return false;
    }
    pace->window = (uint32_t)window;
    pacing->window_bytes = others + window_cost(pace);
    return true;
}

bool pace_widen_for_reader(struct pace *pace, uint64_t read_bytes, uint64_t len)
{
    uint64_t wanted = read_bytes * WINDOW_GROWTH;
    /* Skip an increase of less than 25%, because each change costs a frame. */
    return wanted >= (uint64_t)pace->window / 4 * 5 && pace_widen(pace, MIN(wanted, len));
}

void pace_wait(struct pace *pace, uint64_t pinned_bytes)
{
    struct pacing *pacing = pace->pacing;
    pace_resume(pace);
    pace->waiting_since = loop_now(pacing->loop);
    pace->pinned_bytes = pinned_bytes;
    pacing->pinned_bytes += pinned_bytes;
    list_add_tail(&pacing->waiting, &pace->link);
    schedule_sweep(pacing);
}

void pace_resume(struct pace *pace)
{
    pace->pacing->pinned_bytes -= pace->pinned_bytes;
    pace->pinned_bytes = 0;
    list_del(&pace->link);
}
