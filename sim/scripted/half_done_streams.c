/* Watches and backups that begin before, during and after an operation. */
#include "half_done.h"

#include "base/digest.h"

/* Now; compacted; history that an operation may compact; the operation's own revision; the next one. */
static const int64_t starts[] = {0, 1, 28, 55, 56};
/* In base64, these are keyB and keyz. */
#define FIRST_KEY SLICE("\x91\xec\x81")
#define END_KEY SLICE("\x91\xec\xb3")
#define FLAG_SETS (2 * WATCH_FRAGMENT)
#define WATCHES_MAX (ARRAY_LEN(starts) * FLAG_SETS * 4)

struct watch {
    struct watch_request request;
    struct identity who;
    struct watch_stream *stream;
    int64_t promised; /* The member has stated that all events up to here are delivered. */
    bool has_progress;
    bool has_ended; /* It was refused or canceled. */
    uint32_t events_crc;
};

static struct watch watches[MOMENT_COUNT][WATCHES_MAX];
static size_t watch_count;
static int64_t revision_at[MOMENT_COUNT];
static struct server_pin *backup;
static raft_index backup_index;

static void on_events(void *ctx, const struct watch_batch *batch)
{
    struct watch *watch = ctx;
    struct watch_event_iter events = watch_event_iter_init(batch->body);
    for (struct watch_event event; watch_event_next(&events, &event);) {
        assert_in_range(event.kv.mod, watch->promised + 1, batch->revision);
    }
    watch_event_iter_fini(&events);
    assert_true(batch->revision <= server_header(stage.server).revision);
    watch->promised = batch->revision;
    for (size_t i = 0; i < batch->body->piece_count; i++) {
        struct slice bytes = batch->body->pieces[i].bytes;
        watch->events_crc = crc32c(watch->events_crc, bytes.data, bytes.len);
    }
}

static void on_canceled(void *ctx, watch_id id, int64_t compact_revision, const char *reason)
{
    ((struct watch *)ctx)->has_ended = true;
}

static void on_progress(void *ctx, watch_id id, int64_t revision)
{
    struct watch *watch = ctx;
    assert_true(revision >= watch->promised);
    watch->promised = revision;
    watch->has_progress = true;
}

static void *owner_of(void *ctx)
{
    return &((struct watch *)ctx)->who;
}

static void open_watch(struct watch *watch, const char *user, struct watch_request request)
{
    static const struct watch_sink sink = {
        .events = on_events, .canceled = on_canceled, .progress = on_progress, .owner = owner_of};
    *watch = (struct watch){
        .request = request,
        .who = {.user = slice_str(user), .auth_revision = server_auth_revision(stage.server)},
        .stream = watch_stream_open(server_watch_hub(stage.server), &sink, watch)};
    watch->has_ended =
        watch_create(watch->stream, &request, &(watch_id){0}, &(const char *){NULL}) != ERR_OK;
    watch_stream_ask_progress(watch->stream);
    watch_stream_tick(watch->stream);
}

static void on_pinned(void *ctx, struct bolt_tx *tx)
{
    assert_true(backend_snapshot_index(tx) >= backup_index);
    server_pin_end(&backup);
}

void streams_open(enum moment moment)
{
    watch_count = 0;
    revision_at[moment] = server_header(stage.server).revision;
    for (unsigned flags = 0; flags < FLAG_SETS; flags++) {
        if (test_is_long() ? __builtin_popcount(flags) > 2
                           : flags != (WATCH_PREV_KV | WATCH_PROGRESS)) {
            continue;
        }
        for (size_t i = 0; i < 4 * ARRAY_LEN(starts); i++) {
            open_watch(&watches[moment][watch_count++], (i & 1) == 0 ? "root" : "u",
                       (struct watch_request){.key = FIRST_KEY,
                                              .range_end = (i & 2) == 0 ? END_KEY : SLICE_EMPTY,
                                              .start_revision = starts[i / 4],
                                              .flags = flags});
        }
    }
    if (moment == DURING) {
        backup_index = stage.server->machine->applied;
        backup = server_pin_begin(stage.server, on_pinned, NULL);
    }
}

static bool are_same(size_t at, enum moment a, enum moment b)
{
    return watches[a][at].events_crc == watches[b][at].events_crc &&
           watches[a][at].has_ended == watches[b][at].has_ended;
}

static bool is_right(size_t at)
{
    const struct watch *watch = &watches[DURING][at];
    if (watches[AFTER][at].has_ended) {
        return are_same(at, DURING, BEFORE) || are_same(at, DURING, AFTER);
    }
    if (watch->request.start_revision == 0) {
        return watch->has_progress &&
               are_same(at, DURING, revision_at[DURING] == revision_at[BEFORE] ? BEFORE : AFTER);
    }
    return watch->has_progress && are_same(at, DURING, BEFORE) && are_same(at, DURING, AFTER);
}

void streams_check(void)
{
    run_as_root(CALL(PUT, put, "{'key':'keyB'}"));
    run_as_root(CALL(DELETE_RANGE, delete_range, "{'key':'keyB'}"));
    assert_null(backup);
    assert_int_not_equal(watches[DURING][0].events_crc, 0);
    for (size_t i = 0; i < watch_count; i++) {
        const struct watch *watch = &watches[DURING][i];
        if (!is_right(i)) {
            fail_msg("watch %zu from revision %d with flags %u differs from the model", i,
                     (int)watch->request.start_revision, watch->request.flags);
        }
        for (enum moment moment = BEFORE; moment < MOMENT_COUNT; moment++) {
            watch_stream_close(&watches[moment][i].stream);
        }
    }
}
