/* The scrub: every so often all of the file is read again, slowly, on the executor.
 *
 * Damage found ends the process, as damage met by a read does: a member that stops is repaired from
 * its peers or a snapshot, one that goes on may serve what is wrong. An alarm would instead keep
 * the whole cluster from writing because one disk rots.
 *
 * Each slice reads the newest state, so a pass retains no pages however long it takes.
 *
 * A record (docs/internals/formats/README.md) carries the schedule across restarts: the time since the last
 * pass, and the position of a pass in progress. Time that the member runs is counted on the monotonic
 * clock and saved periodically. The wall clock only adds the downtime, so a wrong one can make a pass
 * early, but never later than one interval of running time. Without a valid record, a database that
 * holds entries is due. Every loss of the record thus errs towards scrubbing. */
#include "storage/backend/backend_priv.h"

#include "base/budget.h"
#include "base/digest.h"
#include "storage/bolt/bolt_scrub.h"
#include "storage/side_file.h"

#define SLICE_PAGES 128          /* half a megabyte: a commit waits for one slice at most */
#define PACE_NS (10 * NS_PER_MS) /* from one slice to the next: some 50 MB/s */
/* A pass that is due at startup waits for a sixteenth of the interval, at most for this long, because
 * the member first has to catch up. The record is saved at the same period between passes. */
#define PERIOD_MAX_NS (300 * NS_PER_SEC)
#define PERIOD_SHARE 16
#define SAVE_MIN_NS NS_PER_SEC /* the period during a pass, and the shortest one */
#define RECORD_VERSION 1
#define RECORD_BYTES_MAX ((size_t)1 << 20)

struct scrub {
    struct backend *backend;
    struct timer timer;      /* the next slice, or the next saving of the record */
    struct bolt_scrub *walk; /* NULL: between passes */
    struct backend_scrub_stats stats;
    uint64_t counted;   /* pages of this pass that are in `stats`, or were read before a restart */
    uint64_t waited_ns; /* since the end of the last pass, as of `waited_at` */
    mono_ns waited_at;
    mono_ns saved_at;

    /* The executor's while a job is in flight. */
    struct job job;
    struct bolt_tx *tx; /* NULL: the job only saves the record */
    bool must_save;
    wall_ns now_wall;
    bool is_done;
    enum err err;
    enum err save_err;
    struct errbuf why;
};

/* ---- the record ------------------------------------------------------------------------------ */

static FALLIBLE record_save(const struct scrub *scrub)
{
    const struct backend_options *options = &scrub->backend->options;
    struct buf bytes = {0};
    struct errbuf why;
    put_le32(buf_extend(&bytes, 4), 0);
    put_le32(buf_extend(&bytes, 4), RECORD_VERSION);
    put_le64(buf_extend(&bytes, 8), (uint64_t)scrub->now_wall);
    put_le64(buf_extend(&bytes, 8), scrub->is_done ? 0 : scrub->waited_ns);
    if (scrub->walk != NULL && !scrub->is_done) {
        bolt_scrub_save(scrub->walk, &bytes);
    }
    put_le32(bytes.data, crc32c(0, bytes.data + 4, bytes.len - 4));
    enum err err = side_file_write(options->env->disk, options->scrub_dir, SIDE_FILE_SCRUB,
                                   buf_slice(&bytes), &why);
    buf_fini(&bytes);
    return err;
}

static FALLIBLE record_decode(struct scrub *scrub, struct slice bytes)
{
    const struct backend_options *options = &scrub->backend->options;
    struct reader in = reader_init(bytes);
    uint32_t crc = reader_le32(&in);
    uint32_t version = reader_le32(&in);
    wall_ns saved_wall = (wall_ns)reader_le64(&in);
    uint64_t waited_ns = reader_le64(&in);
    struct slice position = reader_rest(&in);
    if (reader_finish(&in) != ERR_OK || crc != crc32c(0, bytes.data + 4, bytes.len - 4) ||
        version != RECORD_VERSION) {
        return ERR_CORRUPT;
    }
    if (position.len > 0) {
        struct bolt_scrub_stats pass;
        scrub->walk = bolt_scrub_load(position);
        if (scrub->walk == NULL) {
            return ERR_CORRUPT;
        }
        bolt_scrub_stats(scrub->walk, &pass);
        scrub->counted = pass.pages;
    }
    wall_ns now = env_now_wall(options->env);
    uint64_t down_ns = now > saved_wall ? (uint64_t)now - (uint64_t)saved_wall : 0;
    scrub->waited_ns =
        MIN(waited_ns, options->scrub_interval_ns) + MIN(down_ns, options->scrub_interval_ns);
    return ERR_OK;
}

static void record_load(struct scrub *scrub)
{
    const struct backend_options *options = &scrub->backend->options;
    struct buf bytes = {0};
    struct errbuf why;
    enum err err = side_file_read(options->env->disk, options->scrub_dir, SIDE_FILE_SCRUB,
                                  RECORD_BYTES_MAX, &bytes, &why);
    if (err == ERR_OK) {
        err = record_decode(scrub, buf_slice(&bytes));
    }
    buf_fini(&bytes);
    if (err != ERR_OK && backend_consistent_index(scrub->backend) > 0) {
        scrub->waited_ns = options->scrub_interval_ns;
    }
    scrub->stats.record_errors += err != ERR_OK && err != ERR_NOT_FOUND;
}

/* ---- slices ---------------------------------------------------------------------------------- */

static void slice_run(struct job *job)
{
    struct scrub *scrub = CONTAINER_OF(job, struct scrub, job);
    scrub->is_done = false;
    scrub->save_err = ERR_OK;
    if (scrub->tx != NULL) {
        bolt_tx_set_scanning(scrub->tx, true);
        scrub->err =
            bolt_scrub_step(scrub->walk, scrub->tx, SLICE_PAGES, &scrub->is_done, &scrub->why);
        bolt_tx_set_scanning(scrub->tx, false);
    }
    if (scrub->err == ERR_OK && scrub->backend->options.scrub_dir != NULL &&
        (scrub->must_save || scrub->is_done)) {
        scrub->save_err = record_save(scrub);
    }
}

static void wait_for(struct scrub *scrub, uint64_t ns)
{
    backend__timer_start(scrub->backend, &scrub->timer, ns);
}

static uint64_t period_ns(const struct scrub *scrub)
{
    return MIN(scrub->backend->options.scrub_interval_ns / PERIOD_SHARE, PERIOD_MAX_NS);
}

static bool is_due(const struct scrub *scrub)
{
    return scrub->walk != NULL || scrub->waited_ns >= scrub->backend->options.scrub_interval_ns;
}

/* Waits for the next pass, or for the next saving of the record. */
static void wait_between_passes(struct scrub *scrub)
{
    const struct backend_options *options = &scrub->backend->options;
    ASSERT(!is_due(scrub));
    uint64_t left_ns = options->scrub_interval_ns - scrub->waited_ns;
    uint64_t save_ns = period_ns(scrub) > SAVE_MIN_NS ? period_ns(scrub) : SAVE_MIN_NS;
    wait_for(scrub, options->scrub_dir == NULL ? left_ns : MIN(left_ns, save_ns));
}

static void count_slice(struct scrub *scrub)
{
    struct bolt_scrub_stats pass;
    bolt_read_end(&scrub->tx);
    backend__defrag_tidy(scrub->backend);
    bolt_scrub_stats(scrub->walk, &pass);
    scrub->stats.pages += pass.pages - scrub->counted;
    scrub->counted = pass.pages;
    if (scrub->is_done) {
        scrub->stats.passes++;
        scrub->stats.unsealed = pass.unsealed;
        scrub->counted = 0;
        scrub->waited_ns = 0;
        scrub->waited_at = backend__now(scrub->backend);
        bolt_scrub_free(&scrub->walk);
    }
}

static void slice_done(struct job *job)
{
    struct scrub *scrub = CONTAINER_OF(job, struct scrub, job);
    if (scrub->err != ERR_OK) {
        backend_read_failed(scrub->backend, scrub->err, scrub->why.text);
    }
    scrub->stats.record_errors += scrub->save_err != ERR_OK;
    if (scrub->tx != NULL) {
        count_slice(scrub);
    }
    if (scrub->backend->is_closing) {
        return; /* backend__scrub_close() ends the pass */
    }
    if (scrub->walk != NULL) {
        wait_for(scrub, PACE_NS);
    } else {
        wait_between_passes(scrub);
    }
}

static void on_timer(struct timer *timer)
{
    struct scrub *scrub = CONTAINER_OF(timer, struct scrub, timer);
    const struct backend_options *options = &scrub->backend->options;
    mono_ns now = backend__now(scrub->backend);
    scrub->waited_ns += now - scrub->waited_at;
    scrub->waited_at = now;
    if (is_due(scrub)) {
        scrub->walk = scrub->walk == NULL ? bolt_scrub_new() : scrub->walk;
        scrub->tx = bolt_read_begin(scrub->backend->db);
    }
    scrub->must_save = now - scrub->saved_at >= SAVE_MIN_NS;
    scrub->saved_at = scrub->must_save ? now : scrub->saved_at;
    scrub->now_wall = env_now_wall(options->env);
    scrub->job = (struct job){.run = slice_run, .done = slice_done};
    executor_submit(scrub->backend->executor, &scrub->job);
}

/* ---- life ------------------------------------------------------------------------------------ */

void backend__scrub_open(struct backend *backend)
{
    const struct backend_options *options = &backend->options;
    struct scrub *scrub = NEW(struct scrub);
    scrub->backend = backend;
    backend->scrub = scrub;
    timer_init(&scrub->timer, on_timer);
    if (!backend__has_loop(backend) || options->scrub_interval_ns == 0) {
        return;
    }
    scrub->waited_at = backend__now(scrub->backend);
    if (options->scrub_dir != NULL) {
        record_load(scrub);
    }
    if (is_due(scrub)) {
        wait_for(scrub, period_ns(scrub));
    } else {
        wait_between_passes(scrub);
    }
}

void backend__scrub_stop(struct backend *backend)
{
    backend__timer_stop(backend, &backend->scrub->timer);
}

void backend__scrub_close(struct backend *backend)
{
    struct scrub *scrub = backend->scrub;
    backend->scrub = NULL;
    if (scrub != NULL) {
        bolt_scrub_free(&scrub->walk);
        mem_free(scrub);
    }
}

void backend_scrub_stats(const struct backend *backend, struct backend_scrub_stats *out)
{
    *out = backend->scrub->stats;
    out->is_under_way = backend->scrub->walk != NULL;
}
