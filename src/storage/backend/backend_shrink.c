/* When the file becomes shorter, and by how much a commit (storage/bolt/bolt_shrink.c has the how).
 *
 * What is free is not too much: a compaction frees pages, which are full again when the next one
 * comes, and moving others to and fro between them would be work for nothing. So only the least that
 * was free in all of a window of `delay` counts, and in what has passed of the next one. It has to
 * be a good part of the file to begin with, and some of it stays.
 *
 * Each commit then moves a few pages; while no client writes, commits without rows are made for it.
 * The end of the file is cut off a commit after the database has given it up. A crash or a reader of
 * an older state can prevent that, so a file that has been too long for `delay` gets such commits, too.
 * When several in a row have changed nothing, because a reader holds an old state or nothing is left
 * to be done, it rests for another `delay`.
 *
 * Threads: the loop's, but for what a commit does (see struct shrink). */
#include "storage/backend/backend_priv.h"

/* Half a megabyte: a sync of the log queues behind it in the disk. */
#define PAGES_A_COMMIT 128
#define INTERVAL_NS (100 * NS_PER_MS) /* between commits without rows */
#define IDLE_COMMITS 4                /* until what was moved is cut off it takes three */
#define REST_URGENT_NS (5 * NS_PER_SEC)

/* Begins with a fifth of the file, ends at a tenth. */
#define SHARE_BEGIN 5
#define SHARE_END 10
#define SHARE_END_URGENT 20
#define BYTES_BEGIN ((uint64_t)64 << 10)

struct shrink {
    struct backend *backend;
    uint64_t delay_ns; /* 0: never */
    bool is_urgent;
    struct timer timer;

    mono_ns window_start;
    uint64_t least_before; /* bytes that were free at the least in the window before this one */
    uint64_t least;        /* and in this one */
    uint64_t size;         /* of the tree seen last */
    uint64_t free;         /* in it, with what only waits for readers to end */
    bool has_surplus;      /* the file is longer than the tree by more than it has to */
    mono_ns surplus_since; /* 0: it has none */

    bool is_on;
    unsigned idle; /* commits in a row that have changed nothing */
    mono_ns rest_until;

    /* The state of one commit: set on the loop before it, and on the executor during it. */
    bool is_in_commit;
    uint64_t budget;
    uint64_t moved;
    bool is_shorter;
    uint64_t free_after;
    bool has_surplus_after;
};

/* ---- how much is too much -------------------------------------------------------------------- */

/* What has been given back was part of what was free all the time. */
static void look(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    mono_ns now = backend__now(backend);
    uint64_t size = bolt_tx_size(backend->tree);
    uint64_t given = size < shrink->size ? shrink->size - size : 0;
    shrink->least -= MIN(given, shrink->least);
    shrink->least_before -= MIN(given, shrink->least_before);
    shrink->size = size;
    shrink->least = MIN(shrink->least, shrink->free);
    if (now - shrink->window_start >= shrink->delay_ns) {
        shrink->least_before = shrink->least;
        shrink->least = shrink->free;
        shrink->window_start = now;
    }
}

static bool has_old_surplus(const struct backend *backend)
{
    const struct shrink *shrink = backend->shrink;
    return shrink->surplus_since != 0 &&
           backend__now(backend) - shrink->surplus_since >= shrink->delay_ns;
}

static bool is_too_much(const struct shrink *shrink)
{
    uint64_t spare = MIN(shrink->least, shrink->least_before);
    if (shrink->is_urgent) {
        return shrink->free > shrink->size / SHARE_END_URGENT;
    }
    return shrink->is_on ? spare > shrink->size / SHARE_END
                         : spare >= shrink->size / SHARE_BEGIN && spare >= BYTES_BEGIN;
}

/* ---- turns ----------------------------------------------------------------------------------- */

static void arm(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    mono_ns now = backend__now(backend);
    mono_ns at = shrink->window_start + shrink->delay_ns;
    if (shrink->rest_until > now && shrink->rest_until < at) {
        at = shrink->rest_until;
    }
    if (shrink->is_on) {
        at = now + INTERVAL_NS;
    }
    if (!backend->is_closing) {
        backend__timer_start(backend, &shrink->timer, at - now);
    }
}

static void turn(struct backend *backend)
{
    struct shrink *shrink = backend->shrink;
    look(backend);
    bool is_resting = shrink->rest_until > backend__now(backend);
    shrink->is_on =
        shrink->is_on || (!is_resting && (is_too_much(shrink) || has_old_surplus(backend)));
    arm(backend);
}

static void on_timer(struct timer *timer)
{
    struct shrink *shrink = CONTAINER_OF(timer, struct shrink, timer);
    struct backend *backend = shrink->backend;
    turn(backend);
    if (shrink->is_on) {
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
        shrink->least_before = 0;
        shrink->least = shrink->free;
        shrink->size = bolt_tx_size(backend->tree);
        note_surplus(backend);
    }
    shrink->delay_ns = delay_ns;
    shrink->is_urgent = is_urgent;
    shrink->is_on = false;
    shrink->rest_until = 0;
    if (delay_ns > 0) {
        turn(backend);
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
        shrink->is_on && !backend->is_closing && !backend_is_defragmenting(backend);
    shrink->budget = shrink->is_in_commit && is_too_much(shrink) ? PAGES_A_COMMIT : 0;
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
    look(backend);
    if (shrink->is_in_commit) {
        bool is_idle = shrink->moved == 0 && !shrink->is_shorter && shrink->size >= size;
        shrink->idle = is_idle ? shrink->idle + 1 : 0;
        shrink->is_in_commit = false;
    }
    if (shrink->idle == IDLE_COMMITS) {
        shrink->idle = 0;
        shrink->is_on = false;
        shrink->rest_until =
            backend__now(backend) + (shrink->is_urgent ? REST_URGENT_NS : shrink->delay_ns);
    }
    turn(backend);
}

/* ---- life ------------------------------------------------------------------------------------ */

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
