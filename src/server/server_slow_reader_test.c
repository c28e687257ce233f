/* Large responses that a client reads slowly, while the keys change and history is compacted. */
#include "server/server_fixture.h"

#include "state/mvcc/mvcc_priv.h"

#define KEYS 200
#define VALUE_BYTES 1000

typedef Etcdserverpb__RangeRequest RangeRequest;

/* A response in progress, and what it has to be. */
struct download {
    struct call *call;
    struct buf expected;
    struct buf got;
};

static void open_world(struct world *w, struct config **config)
{
    *config = world_config("100000");
    world_open(w, *config, sim_disk_new());
}

static void close_world(struct world *w, struct config **config)
{
    world_check(w);
    world_close(w);
    sim_disk_free(&w->disk);
    config_free(config);
}

static void put_key(struct world *w, unsigned number, uint64_t version)
{
    char key[16];
    char value[VALUE_BYTES];
    snprintf(key, sizeof(key), "k%03u", number);
    memset(value, 'a' + (int)(version % 26), sizeof(value) - 1);
    value[sizeof(value) - 1] = '\0';
    call_end(w, call_submit(w, call_put(key, value)), STATUS_OK);
}

static void put_all(struct world *w, unsigned version)
{
    for (unsigned i = 0; i < KEYS; i++) {
        put_key(w, i, version + i);
    }
}

static struct call *compaction_begin(struct world *w)
{
    return call_submit(w, call_compact(mvcc_revision(w->server->machine->mvcc), true));
}

static void pass(struct world *w, unsigned seconds)
{
    for (unsigned i = 0; i < 10 * seconds; i++) {
        sim_env_advance(w->env, 100 * NS_PER_MS);
        loop_turn(w->loop, false);
    }
}

static struct mvcc_stats store_stats(const struct world *w)
{
    struct mvcc_stats stats;
    mvcc_stats(w->server->machine->mvcc, &stats);
    return stats;
}

static RangeRequest all_keys(void)
{
    RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = pb_binary(SLICE("k"));
    request.range_end = pb_binary(SLICE("l"));
    return request;
}

/* Sends a read twice: for the whole response at once, and for one that is read piece by piece. */
static void download_open(struct world *w, struct download *reader, enum request_kind kind,
                          const ProtobufCMessage *request)
{
    struct call *whole = call_submit(w, call_new(kind, request));
    *reader = (struct download){.call = call_new(kind, request)};
    assert_int_equal(call_wait(w, whole), STATUS_OK);
    buf_append_slice(&reader->expected, whole->request.reply);
    call_free(whole);
    reader->call->request.takes_source = true;
    assert_int_equal(call_wait(w, call_submit(w, reader->call)), STATUS_OK);
    assert_non_null(reader->call->request.source.fill);
}

static enum err download_take(struct world *w, struct download *reader, size_t bytes)
{
    const struct reply_source *source = &reader->call->request.source;
    size_t end = reader->got.len + bytes < source->len ? reader->got.len + bytes : source->len;
    while (reader->got.len < end) {
        size_t len = 0;
        size_t room = end - reader->got.len;
        loop_turn(w->loop, false);
        enum err err = source->fill(source->ctx, buf_reserve(&reader->got, room), room, &len);
        if (err != ERR_OK && err != ERR_AGAIN) {
            return err;
        }
        reader->got.len += len;
    }
    return ERR_OK;
}

static void download_close(struct download *reader)
{
    reader->call->request.source.close(reader->call->request.source.ctx);
    call_free(reader->call);
    buf_fini(&reader->expected);
    buf_fini(&reader->got);
}

static void download_finish(struct world *w, struct download *reader)
{
    assert_int_equal(download_take(w, reader, reader->expected.len), ERR_OK);
    assert_true(slice_eq(buf_slice(&reader->got), buf_slice(&reader->expected)));
    download_close(reader);
}

TEST(server_slow_reader, compaction_does_not_wait_and_stalled_readers_get_their_responses)
{
    struct world w;
    struct config *config;
    struct download readers[20];
    RangeRequest request = all_keys();
    open_world(&w, &config);
    put_all(&w, 0);
    for (size_t i = 0; i < ARRAY_LEN(readers); i++) {
        download_open(&w, &readers[i], REQUEST_RANGE, &request.base);
        assert_int_equal(download_take(&w, &readers[i], i * 777), ERR_OK);
    }
    for (unsigned version = 1; version <= 3; version++) {
        put_all(&w, version);
        call_end(&w, compaction_begin(&w), STATUS_OK);
        assert_int_equal(store_stats(&w).index.revisions, KEYS);
        assert_int_equal(store_stats(&w).open_reads, ARRAY_LEN(readers));
    }
    /* One copy of each row serves all of them. */
    assert_in_range(store_stats(&w).retained_bytes, KEYS * VALUE_BYTES, 3 * KEYS * VALUE_BYTES);
    pass(&w, 700);
    for (size_t i = 0; i < ARRAY_LEN(readers); i++) {
        download_finish(&w, &readers[i]);
    }
    assert_int_equal(store_stats(&w).retained_bytes, 0);
    close_world(&w, &config);
}

static RangeRequest random_range(struct sim_rng *rng)
{
    RangeRequest request = all_keys();
    request.sort_order = (unsigned)sim_rng_below(rng, 3);
    request.sort_target = sim_rng_chance(rng, 70) ? 0 : (unsigned)sim_rng_below(rng, 5);
    request.limit = sim_rng_chance(rng, 30) ? KEYS / 2 : 0;
    request.min_create_revision = sim_rng_chance(rng, 30) ? 20 : 0;
    return request;
}

/* A Range, or a Txn of three that ends with one of keys only. */
static void random_download_open(struct world *w, struct download *reader, struct sim_rng *rng)
{
    RangeRequest ranges[3];
    Etcdserverpb__RequestOp ops[3];
    Etcdserverpb__RequestOp *list[3];
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    for (size_t i = 0; i < ARRAY_LEN(ops); i++) {
        ranges[i] = random_range(rng);
        ops[i] = (Etcdserverpb__RequestOp)ETCDSERVERPB__REQUEST_OP__INIT;
        ops[i].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        ops[i].request_range = &ranges[i];
        list[i] = &ops[i];
    }
    ranges[2].keys_only = true;
    txn.success = list;
    txn.n_success = ARRAY_LEN(list);
    if (sim_rng_chance(rng, 30)) {
        download_open(w, reader, REQUEST_TXN_READ, &txn.base);
    } else {
        download_open(w, reader, REQUEST_RANGE, &ranges[0].base);
    }
}

static void random_change(struct world *w, struct sim_rng *rng)
{
    char key[16];
    unsigned number = (unsigned)sim_rng_below(rng, KEYS);
    if (sim_rng_chance(rng, 75)) {
        put_key(w, number, sim_rng_u64(rng));
        return;
    }
    snprintf(key, sizeof(key), "k%03u", number);
    call_end(w, call_submit(w, call_delete(key)), STATUS_OK);
}

TEST(server_slow_reader, responses_of_any_order_are_unchanged_by_writes_and_compactions)
{
    struct world w;
    struct config *config;
    struct sim_rng rng;
    struct download readers[8];
    unsigned finished = 0;
    sim_rng_init(&rng, 1);
    open_world(&w, &config);
    put_all(&w, 0);
    for (size_t i = 0; i < ARRAY_LEN(readers); i++) {
        random_download_open(&w, &readers[i], &rng);
    }
    for (unsigned step = 0; step < 3000; step++) {
        struct download *reader = &readers[sim_rng_below(&rng, ARRAY_LEN(readers))];
        random_change(&w, &rng);
        if (step % 20 == 0) {
            put_key(&w, 0, step); /* a revision that is not compacted yet */
            call_end(&w, compaction_begin(&w), STATUS_OK);
        }
        assert_int_equal(download_take(&w, reader, sim_rng_below(&rng, 8000)), ERR_OK);
        if (reader->got.len == reader->expected.len) {
            download_finish(&w, reader);
            random_download_open(&w, reader, &rng);
            finished++;
        }
    }
    assert_true(finished > 30);
    for (size_t i = 0; i < ARRAY_LEN(readers); i++) {
        download_close(&readers[i]);
    }
    assert_int_equal(store_stats(&w).retained_bytes, 0);
    close_world(&w, &config);
}

TEST(server_slow_reader, previous_values_of_a_deletion_outlive_their_compaction)
{
    struct world w;
    struct config *config;
    void *decoded = NULL;
    open_world(&w, &config);
    put_all(&w, 0);
    struct download reader = {.call = call_delete_range("k", "l", true)};
    reader.call->request.takes_source = true;
    assert_int_equal(call_wait(&w, call_submit(&w, reader.call)), STATUS_OK);
    put_key(&w, KEYS, 0);
    call_end(&w, compaction_begin(&w), STATUS_OK);
    assert_int_equal(store_stats(&w).index.revisions, 1);
    assert_int_equal(download_take(&w, &reader, reader.call->request.source.len), ERR_OK);
    assert_int_equal(pb_decode(&reader.call->arena,
                               &etcdserverpb__delete_range_response__descriptor,
                               buf_slice(&reader.got), &decoded, NULL),
                     ERR_OK);
    const Etcdserverpb__DeleteRangeResponse *response = decoded;
    assert_int_equal(response->n_prev_kvs, KEYS);
    for (unsigned i = 0; i < KEYS; i++) {
        assert_int_equal(response->prev_kvs[i]->value.data[0], 'a' + i % 26);
    }
    download_close(&reader);
    close_world(&w, &config);
}

TEST(server_slow_reader, at_the_memory_limit_compaction_waits_and_only_a_stalled_reader_is_reset)
{
    enum { LIMIT = 20 * VALUE_BYTES };
    struct world w;
    struct config *config;
    struct download slow;
    struct download stalled;
    RangeRequest request = all_keys();
    open_world(&w, &config);
    w.server->machine->mvcc->options.retained_bytes_max = LIMIT;
    put_all(&w, 0);
    download_open(&w, &slow, REQUEST_RANGE, &request.base);
    download_open(&w, &stalled, REQUEST_RANGE, &request.base);
    put_all(&w, 1);
    struct call *compaction = compaction_begin(&w);
    unsigned seconds = 0;
    for (; compaction->done == 0 && seconds < 400; seconds++) {
        assert_int_equal(download_take(&w, &slow, VALUE_BYTES), ERR_OK);
        pass(&w, 1);
        assert_in_range(store_stats(&w).retained_bytes, 0, LIMIT);
    }
    assert_in_range(seconds, KEYS / 4, KEYS + 30); /* Up to 128 rows are read ahead. */
    call_end(&w, compaction, STATUS_OK);
    assert_int_equal(download_take(&w, &stalled, 1), ERR_CANCELED);
    download_close(&stalled);
    download_finish(&w, &slow);
    close_world(&w, &config);
}

TEST(server_slow_reader, a_reader_delays_a_compaction_for_30_s_without_progress_and_600_s_in_all)
{
    enum { STEP_S = 10 };
    struct world w;
    struct config *config;
    struct download trickling;
    struct download stalling;
    RangeRequest request = all_keys();
    open_world(&w, &config);
    w.server->machine->mvcc->options.retained_bytes_max = VALUE_BYTES;
    put_all(&w, 0);
    download_open(&w, &trickling, REQUEST_RANGE, &request.base);
    download_open(&w, &stalling, REQUEST_RANGE, &request.base);
    put_all(&w, 1);
    pass(&w, 60); /* Nobody waits for them yet. */
    struct call *compaction = compaction_begin(&w);
    for (unsigned seconds = STEP_S; seconds <= 600; seconds += STEP_S) {
        pass(&w, STEP_S);
        assert_int_equal(download_take(&w, &trickling, 1), ERR_OK);
        if (seconds == 20 || seconds == 60) {
            assert_int_equal(download_take(&w, &stalling, 1),
                             seconds == 20 ? ERR_OK : ERR_CANCELED);
        }
    }
    pass(&w, STEP_S);
    assert_int_equal(download_take(&w, &trickling, 1), ERR_CANCELED);
    call_end(&w, compaction, STATUS_OK);
    download_close(&stalling);
    download_close(&trickling);
    close_world(&w, &config);
}
