/* Decides when to shrink the database file, and by how much per commit. storage/bolt/bolt_shrink.c moves the pages.
 *
 * Two kinds of space can be reclaimed:
 *
 * - Free pages inside the database. Each commit moves a few pages from the end into them, so that the database ends
 *   earlier. Pages that a compaction frees are often full again by the next one, so only sustained free space
 *   counts: the minimum over the current time window and the previous one. A window lasts `delay_ns`.
 * - The unused tail of the file, after the end of the database. It is truncated one commit after the moves, unless a
 *   crash or a reader of an older state prevents that.
 *
 * The states are:
 *
 *   inactive  becomes active when there is too much free space, or the file has had an unused tail for `delay_ns`
 *   active    commits move pages and truncate; if no client writes, empty commits are made for that
 *   paused    follows IDLE_COMMITS commits without progress (a reader holds an old state, or nothing is left to do),
 *             and becomes inactive after `delay_ns`
 *
 * The server selects urgent mode when space is running out. All pages that are free now then count, without waiting
 * for a window, the threshold is lower, and a pause lasts only PAUSE_URGENT_NS.
 *
 * Threads: the loop, except for the fields of a commit (see struct shrink). */
#include "storage/backend/backend_priv.h"

/* Pages moved per commit: only half a megabyte, because a sync of the WAL queues after them on the disk. */
#define PAGES_PER_COMMIT 128
#define INTERVAL_NS (100 * NS_PER_MS) /* between commits without rows */
#define IDLE_COMMITS 4                /* moving and truncating take three commits */
#define PAUSE_URGENT_NS (5 * NS_PER_SEC)

/* Pages are moved once 1/5 of the database is free, until 1/10 is. In urgent mode both thresholds are 1/20. */
#define START_DIVISOR 5
#define STOP_DIVISOR 10
#define URGENT_DIVISOR 20
#define START_BYTES_MIN ((uint64_t)64 << 10)

struct shrink {
    struct backend *backend;
    uint64_t delay_ns; /* 0 disables shrinking */
    bool is_urgent;
    struct timer timer;

    mono_ns window_start;
    uint64_t free_min_previous; /* minimum of free bytes in the previous window */
    uint64_t free_min;          /* the same in the current window */
    uint64_t size;              /* bytes of the database when last observed */
    uint64_t free;              /* its free bytes, including pages pending for readers */
    bool has_unused_tail;       /* the file is longer than the database needs */
    mono_ns unused_tail_since;  /* 0 if there is no unused tail */

    bool is_active;
    unsigned idle_commits; /* commits in a row that have changed nothing */
    mono_ns paused_until;  /* in the past unless paused */

    /* The state of one commit: set on the loop before it, and on the executor during it. */
    bool is_in_commit;    /* this commit takes part in shrinking */
    uint64_t page_budget; /* 0: only truncate */
    uint64_t moved_pages;
    bool was_truncated;
    uint64_t free_after; /* the loop copies this and the next field when the commit has finished */
    bool has_unused_tail_after;
};

/* ---- measuring free space -------------------------------------------------------------------- */

/* Updates the minimums of free space, and starts a new window when one has passed. Bytes by which the database has
 * shrunk since the last call are subtracted from the minimums, because they are no longer free space in it. */
static void observe_free_space(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    mono_ns now = backend__now(backend);
    uint64_t size = bolt_tx_size(backend->tree);
    uint64_t released = size < shrink->size ? shrink->size - size : 0;
    shrink->free_min -= MIN(released, shrink->free_min);
    shrink->free_min_previous -= MIN(released, shrink->free_min_previous);
    shrink->size = size;
    shrink->free_min = MIN(shrink->free_min, shrink->free);
    if (now - shrink->window_start >= shrink->delay_ns) {
        shrink->free_min_previous = shrink->free_min;
        shrink->free_min = shrink->free;
        shrink->window_start = now;
    }
}

static bool is_truncation_overdue(const struct backend *backend)
{
    const struct shrink *shrink = backend->shrink;
    return shrink->unused_tail_since != 0 &&
           backend__now(backend) - shrink->unused_tail_since >= shrink->delay_ns;
}

/* Returns true if pages should be moved. */
static bool has_too_much_free_space(const struct shrink *shrink)
{
    uint64_t sustained_free = MIN(shrink->free_min, shrink->free_min_previous);
    if (shrink->is_urgent) {
        return shrink->free > shrink->size / URGENT_DIVISOR;
    }
    return shrink->is_active ? sustained_free > shrink->size / STOP_DIVISOR
                             : sustained_free >= shrink->size / START_DIVISOR &&
                                   sustained_free >= START_BYTES_MIN;
}

/* ---- scheduling ------------------------------------------------------------------------------ */

/* Sets the timer for the next empty commit if active, and otherwise for the end of the window or of the pause. */
static void start_timer(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    mono_ns now = backend__now(backend);
    mono_ns deadline = shrink->window_start + shrink->delay_ns;
    if (shrink->paused_until > now && shrink->paused_until < deadline) {
        deadline = shrink->paused_until;
    }
    if (shrink->is_active) {
        deadline = now + INTERVAL_NS;
    }
    if (!backend->is_closing) {
        backend__timer_start(backend, &shrink->timer, deadline - now);
    }
}

/* Activates shrinking if it is needed and not paused, and restarts the timer. */
static void reschedule(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    observe_free_space(backend);
    bool is_paused = shrink->paused_until > backend__now(backend);
    shrink->is_active =
        shrink->is_active ||
        (!is_paused && (has_too_much_free_space(shrink) || is_truncation_overdue(backend)));
    start_timer(backend);
}

static void on_timer(struct timer *timer)
{
    struct shrink *shrink = CONTAINER_OF(timer, struct shrink, timer);
    struct backend *backend = shrink->backend;
    reschedule(backend);
    if (shrink->is_active) {
        backend->is_due = true;
        backend__commit_maybe(backend);
    }
}

static void update_unused_tail_since(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    if (!shrink->has_unused_tail) {
        shrink->unused_tail_since = 0;
    } else if (shrink->unused_tail_since == 0) {
        shrink->unused_tail_since = backend__now(backend);
    }
}

void backend_set_shrink(struct backend *backend, uint64_t delay_ns, bool is_urgent)
{
    struct shrink *shrink = backend->shrink;
    is_urgent = is_urgent && delay_ns > 0;
    if (shrink->delay_ns == delay_ns && shrink->is_urgent == is_urgent) {
        return;
    }
    if (shrink->delay_ns != delay_ns) {
        shrink->window_start = backend__now(backend);
        shrink->free_min_previous = 0;
        shrink->free_min = shrink->free;
        shrink->size = bolt_tx_size(backend->tree);
        update_unused_tail_since(backend);
    }
    shrink->delay_ns = delay_ns;
    shrink->is_urgent = is_urgent;
    shrink->is_active = false;
    shrink->paused_until = 0;
    if (delay_ns > 0) {
        reschedule(backend);
    } else {
        backend__timer_stop(backend, &shrink->timer);
    }
}

/* ---- a commit -------------------------------------------------------------------------------- */

/* Step 1, on the loop before the commit: decides whether it shrinks, and how many pages it may move. */
void backend__shrink_prepare(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    shrink->moved_pages = 0;
    shrink->was_truncated = false;
    shrink->is_in_commit =
        shrink->is_active && !backend->is_closing && !backend_is_defragmenting(backend);
    shrink->page_budget =
        shrink->is_in_commit && has_too_much_free_space(shrink) ? PAGES_PER_COMMIT : 0;
}

bool backend__shrink_commits(const struct backend *backend)
{
    return backend->shrink->is_in_commit;
}

/* Step 2, on the executor, in the transaction: moves pages. */
FALLIBLE backend__shrink_move(struct backend *backend, struct bolt_tx *tx)
{
    struct shrink *shrink = backend->shrink;
    return shrink->is_in_commit ? bolt_move_pages(tx, shrink->page_budget, &shrink->moved_pages)
                                : ERR_OK;
}

/* Step 3, on the executor after the commit: truncates the file, and measures the space that remains. */
FALLIBLE backend__shrink_truncate(struct backend *backend, struct errbuf *why)
{
    struct shrink *shrink = backend->shrink;
    struct bolt_stats stats;
    bolt_stats(backend->db, &stats);
    shrink->free_after = (stats.free_pages + stats.pending_pages) * bolt_page_size(backend->db);
    enum err err =
        shrink->is_in_commit ? bolt_truncate(backend->db, &shrink->was_truncated, why) : ERR_OK;
    bolt_stats(backend->db, &stats);
    shrink->has_unused_tail_after = stats.surplus > 0; /* bolt's name for the unused tail */
    return err;
}

/* Step 4, on the loop: takes over the measurements, and pauses if the last commits made no progress. */
void backend__shrink_finish(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    uint64_t size_before = shrink->size;
    shrink->free = shrink->free_after;
    shrink->has_unused_tail = shrink->has_unused_tail_after;
    update_unused_tail_since(backend);
    if (shrink->delay_ns == 0 || backend->is_closing) {
        return;
    }
    observe_free_space(backend);
    if (shrink->is_in_commit) {
        bool is_idle =
            shrink->moved_pages == 0 && !shrink->was_truncated && shrink->size >= size_before;
        shrink->idle_commits = is_idle ? shrink->idle_commits + 1 : 0;
        shrink->is_in_commit = false;
    }
    if (shrink->idle_commits == IDLE_COMMITS) {
        shrink->idle_commits = 0;
        shrink->is_active = false;
        shrink->paused_until =
            backend__now(backend) + (shrink->is_urgent ? PAUSE_URGENT_NS : shrink->delay_ns);
    }
    reschedule(backend);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

void backend__shrink_open(struct backend *backend)
{
    struct shrink *shrink = NEW(struct shrink);
    shrink->backend = backend;
    timer_init(&shrink->timer, on_timer);
    backend->shrink = shrink;
    shrink->free = bolt_tx_size(backend->tree) - bolt_tx_size_in_use(backend->tree);
    shrink->free_after = shrink->free;
    struct bolt_stats stats;
    bolt_stats(backend->db, &stats);
    shrink->has_unused_tail = stats.surplus > 0;
    shrink->has_unused_tail_after = shrink->has_unused_tail;
}

void backend__shrink_stop(struct backend *backend)
{
    backend__timer_stop(backend, &backend->shrink->timer);
}

void backend__shrink_close(struct backend *backend)
{
    mem_free(backend->shrink);
    backend->shrink = NULL;
}
