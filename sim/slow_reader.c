/* The client behind the slow link. It lists all keys, downloads snapshots or watches everything while
 * the load runs. Lists and snapshots take several compaction intervals, and must arrive whole. */
#include "slow_priv.h"

#include "base/mem.h"
#include "codec/proto/methods.h"

#include "rpc.pb-c.h"

struct slow_client {
    struct slow *slow;
    struct client *client;
    struct client_stream stream;
};

static void read_next(struct slow_client *reader);

static bool matches_history(const struct history *history, const Etcdserverpb__RangeResponse *list)
{
    size_t at = history_seek(history, SLICE("k"));
    for (size_t i = 0;; i++) {
        const struct history_change *change =
            history_next(history, &at, SLICE("l"), list->header->revision, HISTORY_WHOLE);
        if (change == NULL || i == list->n_kvs) {
            return change == NULL && i == list->n_kvs;
        }
        const Mvccpb__KeyValue *kv = list->kvs[i];
        if (kv->mod_revision != change->revision ||
            !slice_eq(slice_of(kv->value.data, kv->value.len), change->value)) {
            return false;
        }
    }
}

static void on_listed(void *ctx, const struct client_result *result, void *reply)
{
    struct slow_client *reader = ctx;
    struct world *world = reader->slow->world;
    if (slow_expect_ok(reader->slow, "a slow list", result) &&
        !matches_history(world->history, reply)) {
        verdict_fail(world->verdict, "a slow list differs from the keys at its revision");
    }
    read_next(reader);
}

static void on_message(struct client_stream *stream, struct slice message)
{
    const struct slow_client *reader = stream->ctx;
    world_note(reader->slow->world, message.len);
}

static void on_stream_end(struct client_stream *stream, const struct client_result *result)
{
    struct slow_client *reader = stream->ctx;
    if (slow_expect_ok(reader->slow, "a slow stream", result)) {
        read_next(reader);
    }
}

static void open_stream(struct slow_client *reader, const char *path, const void *request)
{
    static const struct client_stream_handler handler = {.message = on_message,
                                                         .end = on_stream_end};
    struct buf message = {0};
    reader->stream = (struct client_stream){
        .path = path, .handler = &handler, .deadline = UINT64_MAX, .ctx = reader};
    client_stream_open(reader->client, &reader->stream);
    pb_encode(request, &message);
    client_stream_send(&reader->stream, buf_slice(&message));
    buf_fini(&message);
}

static void read_next(struct slow_client *reader)
{
    struct slow *slow = reader->slow;
    SAY(slow->world, "reader", "%s", slow->is_reading ? "has a whole response" : "begins");
    slow->is_reading = slow->is_loading;
    if (!slow->is_reading) {
        return;
    }
    if (slow->plan.reader == READER_LIST) {
        Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
        range.key = pb_binary(SLICE("k"));
        range.range_end = pb_binary(SLICE("l"));
        client_rpc_start(reader->client, METHOD_RANGE, &range, UINT64_MAX, on_listed, reader);
    } else {
        Etcdserverpb__SnapshotRequest request = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
        open_stream(reader, method_path(METHOD_SNAPSHOT), &request);
        client_stream_close_send(&reader->stream);
    }
}

/* It may fall behind a compaction and be canceled; only its effect on the others is checked. */
static void watch_all(struct slow_client *reader)
{
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    create.key = pb_binary(SLICE("k"));
    create.range_end = pb_binary(SLICE("l"));
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    open_stream(reader, method_path(METHOD_WATCH), &request);
}

static bool run_reader(struct sim_host *host, void *ctx)
{
    struct slow *slow = ctx;
    struct slow_client *reader = NEW(struct slow_client);
    reader->slow = slow;
    struct sim_rng rng = sim_derive_rng(slow->world->sim, "reader", 0);
    reader->client = slow_connect(host, slow_pick_member(slow, &rng));
    if (slow->plan.reader == READER_WATCH) {
        watch_all(reader);
    } else if (slow->plan.reader != READER_NONE) {
        read_next(reader);
    }
    return true;
}

void slow_reader_boot(struct slow *slow)
{
    sim_boot(slow->world->client_hosts[HOST_SLOW], run_reader, slow);
}
