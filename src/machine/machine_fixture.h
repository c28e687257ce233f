/* A machine whose entries and jobs the test controls. */
#ifndef MACHINE_MACHINE_FIXTURE_H
#define MACHINE_MACHINE_FIXTURE_H

#include "codec/proto/pb.h"
#include "machine/machine.h"
#include "sim/env/manual_env.h"
#include "unit.h"

#include "raft_internal.pb-c.h"

struct world {
    const char *dir;
    struct manual_env manual;
    struct log_core *log;
    char *member_dir;
    char *path; /* of the database */
    struct machine *machine;
    struct arena arena;
    unsigned done;                /* requests applied */
    unsigned versions;            /* versions applied */
    enum status status;           /* of the last one */
    uint64_t events;              /* delivered to the watcher */
    int64_t last_event;           /* its revision */
    int64_t canceled_for;         /* compact revision of a canceled watcher */
    struct raft_payload *payload; /* of the newest entry, which may be half applied */
};

static unsigned indexes_read; /* from their files, according to the log */

static inline void look_for_index(void *, enum log_level, struct slice text)
{
    indexes_read += memmem(text.data, text.len, "loaded the key index", 20) != NULL;
}

static inline int64_t clock_zero(void *)
{
    return 0;
}

static inline void on_done(void *ctx, const struct machine_done *done)
{
    struct world *w = ctx;
    w->done++;
    w->status = done->status;
    if (done->stream != NULL) {
        reply_stream_close(done->stream);
    }
}

static inline enum err on_conf_change(void *, const struct raft_conf_change *,
                                      struct raft_conf_state *)
{
    return ERR_INVALID;
}

static inline void on_published(void *, member_id)
{
}

static inline void on_compacted(void *, int64_t)
{
}

static inline void on_versions(void *ctx, bool is_new)
{
    struct world *w = ctx;
    w->versions += is_new;
}

static inline void on_wake(void *)
{
}

static inline void world_open(struct world *w, struct disk *disk, const char *dir)
{
    struct errbuf why = {""};
    *w = (struct world){.dir = dir};
    arena_init(&w->arena);
    manual_env_init(&w->manual, disk);
    w->log = log_core_new(&(struct log_options){.level = LOG_LEVEL_INFO,
                                                .clock = clock_zero,
                                                .sinks = {{look_for_index, NULL}},
                                                .sink_count = 1});
    w->member_dir = mem_printf("%s/member", dir);
    w->path = mem_printf("%s/snap/db", w->member_dir);
    const char *snap_dir = arena_printf(&w->arena, "%s/snap", w->member_dir);
    assert_int_equal(disk_mkdir_all(disk, snap_dir, 0700, &why), ERR_OK);
    struct machine_options options = {
        .env = &w->manual.env,
        .version = "3.7.0",
        .member_dir = w->member_dir,
        .compact_batch_limit = 1000,
        .compact_sleep_ms = 10,
        .log = log_handle(w->log, NULL),
        .hooks = {.ctx = w,
                  .conf_change = on_conf_change,
                  .published = on_published,
                  .versions = on_versions,
                  .done = on_done,
                  .compacted = on_compacted,
                  .watch_wake = on_wake},
    };
    w->machine = machine_new(&options);
    struct backend_options database = {.env = &w->manual.env, .path = w->path};
    assert_int_equal(machine_open(w->machine, &database, &why), ERR_OK);
    w->machine->member_id = 1;
    w->machine->cluster_id = 2;
    w->machine->members = member_set_new(2);
    assert_int_equal(machine_load(w->machine, &why), ERR_OK);
}

static inline void world_close(struct world *w)
{
    manual_settle(&w->manual);
    machine_free(&w->machine);
    raft_payload_unref(&w->payload);
    log_core_free(&w->log);
    mem_free(w->member_dir);
    mem_free(w->path);
    arena_fini(&w->arena);
}

/* Applies an InternalRaftRequest or a v2 Request as another member's entry.
 * Returns false if the budget has ended first. */
static inline bool world_apply(struct world *w, const void *request, uint64_t budget)
{
    struct buf bytes = {0};
    pb_encode(request, &bytes);
    raft_payload_unref(&w->payload);
    w->payload = raft_payload_copy(buf_slice(&bytes));
    struct raft_entry entry = {.index = w->machine->applied + 1, .term = 3, .payload = w->payload};
    bool is_applied = machine_apply(w->machine, &entry, NULL, &budget);
    if (!is_applied && budget > 0) {
        is_applied = machine_step(w->machine, &budget);
    }
    buf_fini(&bytes);
    return is_applied;
}

#endif
