/* Decides when to shrink the database file, and by how much per commit. storage/bolt/bolt_shrink.c moves the pages.
 *
 * Free pages are not necessarily waste: those that a compaction frees are often full again by the next one. So only the
 * minimum of free space counts, over the last whole window of `delay_ns` and the current one. Shrinking starts when
 * that minimum is a large share of the file, and leaves some free space.
 *
 * Each commit then moves a few pages; if no client writes, empty commits are made for that. The file is truncated one
 * commit after the database has released its end. A crash or a reader of an older state can prevent the truncation, so
 * a file that has been too long for `delay_ns` gets empty commits too. After several commits without progress, because
 * a reader holds an old state or nothing is left to do, shrinking pauses for another `delay_ns`.
 *
 * Threads: the loop, except for the fields of a commit (see struct shrink). */
#include "storage/backend/backend_priv.h"

/* Half a megabyte, which is small because a sync of the WAL queues after it on the disk. */
#define PAGES_PER_COMMIT 128
#define INTERVAL_NS (100 * NS_PER_MS) /* between commits without rows */
#define IDLE_COMMITS 4                /* moving and truncating take three commits */
#define PAUSE_URGENT_NS (5 * NS_PER_SEC)

/* Shrinking begins when a fifth of the file is free, and ends at a tenth (a twentieth if urgent). */
#define SHARE_BEGIN 5
#define SHARE_END 10
#define SHARE_END_URGENT 20
#define BYTES_BEGIN ((uint64_t)64 << 10)

struct shrink {
    struct backend *backend;
    uint64_t delay_ns; /* 0 disables shrinking */
    bool is_urgent;
    struct timer timer;

    mono_ns window_start;
    uint64_t free_min_before; /* minimum of free bytes in the previous window */
    uint64_t free_min;        /* the same in the current window */
    uint64_t size;            /* bytes of the database when last observed */
    uint64_t free;            /* its free bytes, including pages pending for readers */
    bool has_surplus;         /* the file is longer than the database needs */
    mono_ns surplus_since;    /* 0 if there is no surplus */

    bool is_active;
    unsigned idle; /* commits in a row that have changed nothing */
    mono_ns paused_until;

    /* The state of one commit: set on the loop before it, and on the executor during it. */
    bool is_in_commit;
    uint64_t budget;
    uint64_t moved;
    bool is_shorter;
    uint64_t free_after;
    bool has_surplus_after;
};

/* ---- measuring free space -------------------------------------------------------------------- */

/* Updates the minimums of free space. Bytes that were returned to the file system no longer count in them. */
static void observe_free_space(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    mono_ns now = backend__now(backend);
    uint64_t size = bolt_tx_size(backend->tree);
    uint64_t released = size < shrink->size ? shrink->size - size : 0;
    shrink->free_min -= MIN(released, shrink->free_min);
    shrink->free_min_before -= MIN(released, shrink->free_min_before);
    shrink->size = size;
    shrink->free_min = MIN(shrink->free_min, shrink->free);
    if (now - shrink->window_start >= shrink->delay_ns) {
        shrink->free_min_before = shrink->free_min;
        shrink->free_min = shrink->free;
        shrink->window_start = now;
    }
}

static bool has_old_surplus(const struct backend *backend)
{
    const struct shrink *shrink = backend->shrink;
    return shrink->surplus_since != 0 &&
           backend__now(backend) - shrink->surplus_since >= shrink->delay_ns;
}

static bool has_excess_space(const struct shrink *shrink)
{
    uint64_t spare = MIN(shrink->free_min, shrink->free_min_before);
    if (shrink->is_urgent) {
        return shrink->free > shrink->size / SHARE_END_URGENT;
    }
    return shrink->is_active ? spare > shrink->size / SHARE_END
                             : spare >= shrink->size / SHARE_BEGIN && spare >= BYTES_BEGIN;
}

/* ---- scheduling ------------------------------------------------------------------------------ */

static void arm(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    mono_ns now = backend__now(backend);
    mono_ns at = shrink->window_start + shrink->delay_ns;
    if (shrink->paused_until > now && shrink->paused_until < at) {
        at = shrink->paused_until;
    }
    if (shrink->is_active) {
        at = now + INTERVAL_NS;
    }
    if (!backend->is_closing) {
        backend__timer_start(backend, &shrink->timer, at - now);
    }
}

static void reschedule(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    observe_free_space(backend);
    bool is_paused = shrink->paused_until > backend__now(backend);
    shrink->is_active =
        shrink->is_active || (!is_paused && (has_excess_space(shrink) || has_old_surplus(backend)));
    arm(backend);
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

static void note_surplus(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    if (!shrink->has_surplus) {
        shrink->surplus_since = 0;
    } else if (shrink->surplus_since == 0) {
        shrink->surplus_since = backend__now(backend);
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
        shrink->free_min_before = 0;
        shrink->free_min = shrink->free;
        shrink->size = bolt_tx_size(backend->tree);
        note_surplus(backend);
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

void backend__shrink_prepare(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    shrink->moved = 0;
    shrink->is_shorter = false;
    shrink->is_in_commit =
        shrink->is_active && !backend->is_closing && !backend_is_defragmenting(backend);
    shrink->budget = shrink->is_in_commit && has_excess_space(shrink) ? PAGES_PER_COMMIT : 0;
}

bool backend__shrink_commits(const struct backend *backend)
{
    return backend->shrink->is_in_commit;
}

FALLIBLE backend__shrink_move(struct backend *backend, struct bolt_tx *tx)
{
    struct shrink *shrink = backend->shrink;
    return shrink->is_in_commit ? bolt_move_pages(tx, shrink->budget, &shrink->moved) : ERR_OK;
}

FALLIBLE backend__shrink_truncate(struct backend *backend, struct errbuf *why)
{
    struct shrink *shrink = backend->shrink;
    struct bolt_stats stats;
    bolt_stats(backend->db, &stats);
    shrink->free_after = (stats.free_pages + stats.pending_pages) * bolt_page_size(backend->db);
    enum err err =
        shrink->is_in_commit ? bolt_truncate(backend->db, &shrink->is_shorter, why) : ERR_OK;
    bolt_stats(backend->db, &stats);
    shrink->has_surplus_after = stats.surplus > 0;
    return err;
}

void backend__shrink_finish(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    uint64_t size = shrink->size;
    shrink->free = shrink->free_after;
    shrink->has_surplus = shrink->has_surplus_after;
    note_surplus(backend);
    if (shrink->delay_ns == 0 || backend->is_closing) {
        return;
    }
    observe_free_space(backend);
    if (shrink->is_in_commit) {
        bool is_idle = shrink->moved == 0 && !shrink->is_shorter && shrink->size >= size;
        shrink->idle = is_idle ? shrink->idle + 1 : 0;
        shrink->is_in_commit = false;
    }
    if (shrink->idle == IDLE_COMMITS) {
        shrink->idle = 0;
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
    shrink->has_surplus = stats.surplus > 0;
    shrink->has_surplus_after = shrink->has_surplus;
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
