/* A database that is not in the page cache: the loop never waits for the disk, and clients get the bytes
 * that they get from a member with everything in memory. */
#include "server/server_fixture.h"

#include "base/digest.h"
#include "server/request/read_ahead.h"

FILE_TIER(TIER_FULL);

#define KEYS 300
#define UNITS_MAX 65536 /* 256 MiB */
#define LEASE 7

typedef Etcdserverpb__RangeRequest RangeRequest;

/* The page cache of the cold member's database. */
static struct {
    const struct disk_ops *real;
    struct disk_ops ops;
    uint64_t bits[UNITS_MAX / 64];
    bool is_in_job;
    bool keeps_nothing; /* of what a job reads */
    unsigned loop_misses;
} cache;

/* Returns true if all of it was cached. */
static bool cache_fill(const struct file *file, uint64_t offset, size_t len, bool is_kept)
{
    bool was_cached = true;
    if (strstr(file->path, "snap/db") == NULL) {
        return true;
    }
    for (uint64_t unit = offset / FILE_CACHE_UNIT; unit * FILE_CACHE_UNIT < offset + len; unit++) {
        assert_true(unit < UNITS_MAX);
        was_cached = was_cached && (cache.bits[unit / 64] >> (unit % 64) & 1) != 0;
        cache.bits[unit / 64] |= (uint64_t)is_kept << (unit % 64);
    }
    return was_cached;
}

static enum err cache_pread(struct file *file, void *data, size_t len, uint64_t offset,
                            size_t *n_out, struct errbuf *why)
{
    bool was_cached = cache_fill(file, offset, len, !cache.is_in_job || !cache.keeps_nothing);
    cache.loop_misses += !was_cached && !cache.is_in_job;
    return cache.real->pread(file, data, len, offset, n_out, why);
}

static enum err cache_pwrite(struct file *file, const void *data, size_t len, uint64_t offset,
                             struct errbuf *why)
{
    (void)cache_fill(file, offset, len, true);
    return cache.real->pwrite(file, data, len, offset, why);
}

static uint64_t cache_cached(struct file *, struct slice, uint64_t offset)
{
    return cache.bits[offset / FILE_CACHE_UNIT / 64];
}

static mono_ns run_job(void *env, struct job *job)
{
    cache.is_in_job = true;
    job->run(job);
    cache.is_in_job = false;
    return sim_env_now(env) + NS_PER_MS;
}

/* ---- two members that get the same requests -------------------------------------------------- */

struct side {
    struct world w;
    struct watch_stream *stream;
    uint32_t events_crc;
    uint64_t events;
};

struct pair {
    struct config *config;
    struct side warm;
    struct side cold;
    struct sim_rng rng;
};

static void on_events(void *ctx, const struct watch_batch *batch)
{
    struct side *side = ctx;
    for (size_t i = 0; i < batch->body->piece_count; i++) {
        struct slice bytes = batch->body->pieces[i].bytes;
        side->events_crc = crc32c(side->events_crc, bytes.data, bytes.len);
    }
    side->events += batch->body->event_count;
}

static void on_canceled(void *, watch_id id, int64_t compact_revision, const char *)
{
    fail_msg("watch %lld was canceled at %lld", (long long)id, (long long)compact_revision);
}

static void pass(struct world *w, unsigned tenths)
{
    for (mono_ns end = loop_now(w->loop) + tenths * 100 * NS_PER_MS; loop_now(w->loop) < end;) {
        loop_turn(w->loop, true);
    }
}

static void take_reply(struct world *w, struct call *call, struct buf *out)
{
    const struct reply_source *source = &call->request.source;
    call->request.takes_source = true;
    assert_int_equal(call_wait(w, call_submit(w, call)), STATUS_OK);
    buf_append_slice(out, call->request.reply);
    for (unsigned turns = 0; source->fill != NULL && out->len < source->len; turns++) {
        size_t len = 0;
        enum err err = source->fill(source->ctx, buf_reserve(out, 16384), 16384, &len);
        assert_true(turns < 100000);
        assert_true(err == ERR_OK || err == ERR_AGAIN);
        out->len += len;
        if (err == ERR_AGAIN) {
            loop_turn(w->loop, true);
        }
    }
    if (source->fill != NULL) {
        source->close(source->ctx);
    }
    call_free(call);
}

static void submit_to_both(struct pair *p, enum request_kind kind, const ProtobufCMessage *message)
{
    struct buf warm = {0};
    struct buf cold = {0};
    take_reply(&p->warm.w, call_new(kind, message), &warm);
    take_reply(&p->cold.w, call_new(kind, message), &cold);
    assert_true(slice_eq(buf_slice(&warm), buf_slice(&cold)));
    buf_fini(&warm);
    buf_fini(&cold);
}

static ProtobufCBinaryData key_of(unsigned number, char bytes[16])
{
    snprintf(bytes, 16, "k%03u", number);
    return pb_binary(slice_str(bytes));
}

static void put(struct pair *p, unsigned number, bool prev_kv)
{
    static const size_t lens[] = {10, 300, 6000, 6000, 20000, 90000};
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    char key[16];
    size_t len = lens[sim_rng_below(&p->rng, ARRAY_LEN(lens) - (number % 10 != 0))];
    uint8_t *value = mem_alloc(len);
    for (size_t i = 0, first = (size_t)sim_rng_below(&p->rng, 256); i < len; i++) {
        value[i] = (uint8_t)(first + i + i / 251);
    }
    request.key = key_of(number, key);
    request.value = pb_binary(slice_of(value, len));
    request.lease = sim_rng_chance(&p->rng, 30) ? LEASE : 0;
    request.prev_kv = prev_kv;
    submit_to_both(p, REQUEST_PUT, &request.base);
    mem_free(value);
}

/* The commit makes the loop drop its own copies of pages; it also has to forget what it saw cached. */
static void evict(struct pair *p)
{
    put(p, KEYS, false);
    pass(&p->warm.w, 5);
    pass(&p->cold.w, 25);
    memset(cache.bits, 0, sizeof(cache.bits));
}

/* Takes `disk`, which is the cold member's. */
static void pair_open_on(struct pair *p, uint64_t seed, struct disk *disk)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    RangeRequest get = ETCDSERVERPB__RANGE_REQUEST__INIT;
    *p = (struct pair){.config = world_config("100000")};
    sim_rng_init(&p->rng, seed);
    memset(&cache, 0, sizeof(cache));
    cache.real = disk->ops;
    cache.ops = *disk->ops;
    cache.ops.pread = cache_pread;
    cache.ops.pwrite = cache_pwrite;
    cache.ops.cached = cache_cached;
    disk->ops = &cache.ops;
    world_open(&p->warm.w, p->config, sim_disk_new());
    world_open(&p->cold.w, p->config, disk);
    sim_env_time_jobs(p->cold.w.env, run_job, p->cold.w.env, 4);
    grant.id = LEASE;
    grant.ttl = 1000000;
    submit_to_both(p, REQUEST_LEASE_GRANT, &grant.base);
    for (unsigned i = 0; i < 2 * KEYS; i++) {
        put(p, i < KEYS ? i : (unsigned)sim_rng_below(&p->rng, KEYS), false);
    }
    evict(p);
    cache.loop_misses = 0;
    get.key = pb_binary(SLICE("k001"));
    submit_to_both(p, REQUEST_RANGE, &get.base); /* The first miss turns looking ahead on. */
    assert_true(backend_is_cold(p->cold.w.server->machine->backend));
    assert_false(backend_is_cold(p->warm.w.server->machine->backend));
}

static void pair_open(struct pair *p, uint64_t seed)
{
    pair_open_on(p, seed, sim_disk_new());
}

static void side_close(struct side *side)
{
    if (side->stream != NULL) {
        watch_stream_close(&side->stream);
    }
    world_check(&side->w);
    world_close(&side->w);
}

static void pair_close(struct pair *p)
{
    side_close(&p->warm);
    side_close(&p->cold);
    p->cold.w.disk->ops = cache.real;
    sim_disk_free(&p->warm.w.disk);
    sim_disk_free(&p->cold.w.disk);
    config_free(&p->config);
}

/* ---- requests -------------------------------------------------------------------------------- */

struct drawn_range {
    RangeRequest request;
    char key[16];
    char end[16];
};

static void draw_range(struct pair *p, struct drawn_range *out)
{
    struct sim_rng *rng = &p->rng;
    RangeRequest *request = &out->request;
    unsigned first = (unsigned)sim_rng_below(rng, KEYS);
    int64_t revision = mvcc_revision(p->warm.w.server->machine->mvcc);
    *request = (RangeRequest)ETCDSERVERPB__RANGE_REQUEST__INIT;
    request->key = key_of(first, out->key);
    if (sim_rng_chance(rng, 75)) {
        request->range_end = key_of(
            first + (unsigned)sim_rng_below(rng, sim_rng_chance(rng, 50) ? 8 : KEYS), out->end);
    }
    request->limit = sim_rng_chance(rng, 40) ? (int64_t)sim_rng_below(rng, 100) : 0;
    request->revision = sim_rng_chance(rng, 30) ? revision - (int64_t)sim_rng_below(rng, KEYS) : 0;
    request->keys_only = sim_rng_chance(rng, 25);
    request->sort_order = (Etcdserverpb__RangeRequest__SortOrder)sim_rng_below(rng, 3);
    request->sort_target =
        (Etcdserverpb__RangeRequest__SortTarget)(sim_rng_chance(rng, 30) ? sim_rng_below(rng, 5)
                                                                         : 0);
    request->min_create_revision = sim_rng_chance(rng, 15) ? KEYS / 2 : 0;
}

/* If the compare holds, keep the key's value and return the old row; otherwise read a range. */
static void submit_txn(struct pair *p, bool writes)
{
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    Etcdserverpb__PutRequest touch = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__RequestOp ops[2] = {ETCDSERVERPB__REQUEST_OP__INIT,
                                      ETCDSERVERPB__REQUEST_OP__INIT};
    Etcdserverpb__RequestOp *op_list[] = {&ops[0], &ops[1]};
    Etcdserverpb__Compare *compare_list[] = {&compare};
    struct drawn_range range;
    char key[16];
    char other[16];
    draw_range(p, &range);
    compare.key = key_of((unsigned)sim_rng_below(&p->rng, KEYS), key);
    compare.target = (Etcdserverpb__Compare__CompareTarget)sim_rng_below(&p->rng, 5);
    compare.result = (Etcdserverpb__Compare__CompareResult)sim_rng_below(&p->rng, 4);
    touch.key = key_of((unsigned)sim_rng_below(&p->rng, KEYS), other);
    touch.prev_kv = sim_rng_chance(&p->rng, 50);
    touch.ignore_value = !touch.prev_kv;
    ops[0].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    ops[0].request_put = &touch;
    ops[1].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    ops[1].request_range = &range.request;
    txn.n_compare = txn.n_failure = 1;
    txn.n_success = writes;
    txn.compare = compare_list;
    txn.success = &op_list[0];
    txn.failure = &op_list[1];
    submit_to_both(p, writes ? REQUEST_TXN : REQUEST_TXN_READ, &txn.base);
}

static void submit_random_request(struct pair *p)
{
    struct drawn_range range;
    uint64_t kind = sim_rng_below(&p->rng, 6);
    if (kind < 3) {
        draw_range(p, &range);
        submit_to_both(p, REQUEST_RANGE, &range.request.base);
    } else if (kind < 5) {
        submit_txn(p, kind == 3);
    } else {
        put(p, (unsigned)sim_rng_below(&p->rng, KEYS), true);
    }
}

static struct backend_stats cold_stats(const struct pair *p)
{
    struct backend_stats stats;
    backend_stats(p->cold.w.server->machine->backend, &stats);
    return stats;
}

TEST(server_cold, no_request_makes_the_loop_wait_for_the_disk)
{
    struct pair p;
    pair_open(&p, 1);
    for (unsigned i = 0; i < 300; i++) {
        submit_random_request(&p);
        if (cache.loop_misses > 0) {
            fail_msg("request %u has read the disk on the loop", i);
        }
        evict(&p);
    }
    assert_int_equal(cold_stats(&p).blocking_rows, 0);
    assert_true(cold_stats(&p).reader_rows > 1000);
    assert_int_equal(read_ahead_pool_bytes(p.cold.w.server->requests->read_ahead), 0);
    pair_close(&p);
}

static RangeRequest list_all(void)
{
    RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = pb_binary(SLICE("k"));
    request.range_end = pb_binary(SLICE("l"));
    return request;
}

static const struct env_ops *real_env_ops;

/* Within a job, a second passes between any two readings. */
static mono_ns slow_job_clock(struct env *env)
{
    static uint64_t readings;
    return real_env_ops->now_mono(env) + (cache.is_in_job ? ++readings * NS_PER_SEC : 0);
}

/* A page that wrongly counts as cached is read by a page fault, with many others around it. */
TEST(server_cold, a_slow_list_discards_what_was_known_of_the_page_cache)
{
    struct pair p;
    struct slice row;
    RangeRequest request = list_all();
    struct disk *disk = sim_disk_new();
    sim_disk_allow_maps(disk);
    pair_open_on(&p, 9, disk);
    struct backend *backend = p.cold.w.server->machine->backend;
    const struct revision first = {.main = 2};
    cache.keeps_nothing = true;
    real_env_ops = p.cold.w.env->ops;
    struct env_ops slow = *real_env_ops;
    slow.now_mono = slow_job_clock;
    for (int is_slow = 0; is_slow < 2; is_slow++) {
        pass(&p.cold.w, 25);
        memset(cache.bits, 0xff, sizeof(cache.bits));
        assert_int_equal(backend_try_row(backend, first, &row), ERR_OK);
        memset(cache.bits, 0, sizeof(cache.bits));
        p.cold.w.env->ops = is_slow ? &slow : real_env_ops;
        submit_to_both(&p, REQUEST_RANGE, &request.base);
        p.cold.w.env->ops = real_env_ops;
        assert_int_equal(backend_try_row(backend, first, &row), is_slow ? ERR_AGAIN : ERR_OK);
    }
    pair_close(&p);
}

static void note_wake(void *is_woken)
{
    *(bool *)is_woken = true;
}

TEST(server_cold, a_list_reads_far_ahead_only_after_its_first_batch)
{
    struct pair p;
    struct reply_piece piece;
    bool is_woken = false;
    RangeRequest request = list_all();
    pair_open(&p, 10);
    const struct read_ahead_pool *pool = p.cold.w.server->requests->read_ahead;
    struct call *call = call_new(REQUEST_RANGE, &request.base);
    const struct reply_source *source = &call->request.source;
    call->request.takes_source = true;
    assert_int_equal(call_wait(&p.cold.w, call_submit(&p.cold.w, call)), STATUS_OK);
    while (!is_woken) {
        assert_int_equal(source->next(source->ctx, 100, &piece), ERR_AGAIN);
        assert_true(source->wait(source->ctx, note_wake, &is_woken));
        assert_true(read_ahead_pool_bytes(pool) <= 128 << 10);
        loop_turn(p.cold.w.loop, true);
    }
    assert_int_equal(source->next(source->ctx, 100, &piece), ERR_OK);
    assert_in_range(read_ahead_pool_bytes(pool), 512 << 10, 1 << 20);
    piece.release(piece.ctx);
    source->close(source->ctx);
    call_free(call);
    pair_close(&p);
}

TEST(server_cold, keys_only_reads_no_row_and_has_the_lease)
{
    struct pair p;
    RangeRequest request = list_all();
    struct buf replies[2] = {0};
    Etcdserverpb__RangeResponse *decoded[2];
    struct arena arena;
    unsigned leased = 0;
    pair_open(&p, 2);
    arena_init(&arena);
    uint64_t rows = cold_stats(&p).reader_rows;
    for (size_t i = 0; i < 2; i++) {
        request.keys_only = i == 0;
        take_reply(&p.cold.w, call_new(REQUEST_RANGE, &request.base), &replies[i]);
        assert_true((cold_stats(&p).reader_rows == rows) == request.keys_only);
        assert_int_equal(pb_decode(&arena, &etcdserverpb__range_response__descriptor,
                                   buf_slice(&replies[i]), &decoded[i], NULL),
                         ERR_OK);
    }
    assert_int_equal(cache.loop_misses, 0);
    assert_int_equal(decoded[0]->n_kvs, KEYS + 1);
    for (size_t i = 0; i <= KEYS; i++) {
        const Mvccpb__KeyValue *bare = decoded[0]->kvs[i];
        const Mvccpb__KeyValue *whole = decoded[1]->kvs[i];
        assert_true(slice_eq(pb_bytes(bare->key), pb_bytes(whole->key)));
        assert_int_equal(bare->create_revision, whole->create_revision);
        assert_int_equal(bare->mod_revision, whole->mod_revision);
        assert_int_equal(bare->version, whole->version);
        assert_int_equal(bare->lease, whole->lease);
        assert_int_equal(bare->value.len, 0);
        leased += bare->lease == LEASE;
    }
    assert_true(leased > 0);
    arena_fini(&arena);
    buf_fini(&replies[0]);
    buf_fini(&replies[1]);
    pair_close(&p);
}

/* Upstream etcd can leave such keys behind. */
TEST(server_cold, keys_only_has_the_id_of_a_lease_that_does_not_exist)
{
    struct world w;
    struct config *config = world_config("100000");
    RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    world_open(&w, config, sim_disk_new());
    mvcc_begin(w.server->machine->mvcc);
    (void)mvcc_put(w.server->machine->mvcc, SLICE("stray"), SLICE("v"), 99);
    (void)mvcc_end(w.server->machine->mvcc);
    request.key = pb_binary(SLICE("stray"));
    request.keys_only = true;
    for (unsigned start = 0; start < 3; start++) {
        struct call *call = call_submit(&w, call_new(REQUEST_RANGE, &request.base));
        assert_int_equal(call_wait(&w, call), STATUS_OK);
        const Etcdserverpb__RangeResponse *reply =
            call_reply(call, &etcdserverpb__range_response__descriptor);
        assert_int_equal(reply->kvs[0]->lease, 99);
        call_free(call);
        world_close(&w);
        if (start == 1) { /* The next start reads all rows instead of the saved index. */
            assert_int_equal(disk_unlink(w.disk, "/data/member/index", NULL), ERR_OK);
        }
        world_open(&w, config, w.disk);
    }
    world_check(&w);
    world_close(&w);
    sim_disk_free(&w.disk);
    config_free(&config);
}

/* ---- watchers -------------------------------------------------------------------------------- */

static void watch_both(struct pair *p, const char *key, const char *end, int64_t start)
{
    static const struct watch_sink sink = {.events = on_events, .canceled = on_canceled};
    struct side *sides[] = {&p->warm, &p->cold};
    for (size_t i = 0; i < ARRAY_LEN(sides); i++) {
        struct side *side = sides[i];
        const struct watch_request request = {.key = slice_str(key),
                                              .range_end = slice_str(end),
                                              .start_revision = start,
                                              .flags = WATCH_PREV_KV};
        const char *why = NULL;
        watch_id id = 0;
        if (side->stream == NULL) {
            side->stream = watch_stream_open(server_watch_hub(side->w.server), &sink, side);
        }
        assert_int_equal(watch_create(side->stream, &request, &id, &why), ERR_OK);
    }
}

static void assert_same_events(struct pair *p, uint64_t at_least)
{
    pass(&p->warm.w, 1);
    pass(&p->cold.w, 50);
    assert_true(p->warm.events >= at_least);
    assert_int_equal(p->cold.events, p->warm.events);
    assert_int_equal(p->cold.events_crc, p->warm.events_crc);
}

TEST(server_cold, no_watcher_makes_the_loop_wait_for_the_disk)
{
    struct pair p;
    pair_open(&p, 3);
    watch_both(&p, "k", "l", 1);
    assert_same_events(&p, 2 * KEYS);
    for (unsigned i = 0; i < 40; i++) {
        evict(&p);
        put(&p, (unsigned)sim_rng_below(&p.rng, KEYS), false);
    }
    assert_same_events(&p, 2 * KEYS + 80);
    evict(&p);
    watch_both(&p, "k300", "", 1);
    assert_same_events(&p, 40);
    evict(&p);
    watch_both(&p, "k310", "k320", 1); /* few rows of the history, found through the index */
    assert_same_events(&p, 2 * KEYS + 100);
    assert_int_equal(cache.loop_misses, 0);
    pair_close(&p);
}

TEST(server_cold, the_prev_kvs_of_a_large_deletion_are_prefetched_in_steps)
{
    struct pair p;
    Etcdserverpb__DeleteRangeRequest all = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    char value[1000] = "";
    pair_open(&p, 6);
    memset(value, 'v', sizeof(value) - 1);
    for (unsigned i = 0; i < 4500; i++) {
        char key[16];
        snprintf(key, sizeof(key), "m%04u", i);
        call_end(&p.warm.w, call_submit(&p.warm.w, call_put(key, value)), STATUS_OK);
        call_end(&p.cold.w, call_submit(&p.cold.w, call_put(key, value)), STATUS_OK);
    }
    evict(&p);
    watch_both(&p, "m", "n", 0);
    all.key = pb_binary(SLICE("m"));
    all.range_end = pb_binary(SLICE("n"));
    submit_to_both(&p, REQUEST_DELETE_RANGE, &all.base);
    assert_same_events(&p, 4500);
    assert_int_equal(cache.loop_misses, 0);
    pair_close(&p);
}

TEST(server_cold, a_compaction_right_after_a_put_does_not_cancel_its_watcher)
{
    struct pair p;
    Etcdserverpb__CompactionRequest compaction = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    pair_open(&p, 7);
    watch_both(&p, "k", "l", 0);
    for (unsigned i = 0; i < 5; i++) {
        put(&p, 7 * i, false);
        assert_int_equal(p.cold.events, i + 1);
    }
    compaction.revision = mvcc_revision(p.warm.w.server->machine->mvcc);
    submit_to_both(&p, REQUEST_COMPACT, &compaction.base);
    assert_same_events(&p, 5);
    pair_close(&p);
}

TEST(server_cold, abandoned_reads_delay_no_write_and_skip_their_rows)
{
    struct pair p;
    struct call *calls[KEYS];
    Etcdserverpb__PutRequest write = ETCDSERVERPB__PUT_REQUEST__INIT;
    pair_open(&p, 8);
    uint64_t rows = cold_stats(&p).reader_rows;
    for (unsigned i = 0; i < KEYS; i++) {
        char key[16];
        (void)key_of(i, key);
        calls[i] = call_get(key);
        calls[i]->request.is_serializable = true;
        (void)call_submit(&p.cold.w, calls[i]);
    }
    loop_turn(p.cold.w.loop, false);
    write.key = pb_binary(SLICE("k299"));
    write.prev_kv = true;
    call_end(&p.cold.w, call_submit(&p.cold.w, call_new(REQUEST_PUT, &write.base)), STATUS_OK);
    assert_int_equal(calls[KEYS / 2]->done, 0);
    for (unsigned i = 0; i < KEYS; i++) {
        server_cancel(p.cold.w.server, &calls[i]->request, STATUS_TIMEOUT);
    }
    for (unsigned i = 0; i < KEYS; i++) {
        assert_true(call_wait(&p.cold.w, calls[i]) == STATUS_OK ||
                    calls[i]->request.reply.len == 0);
        call_free(calls[i]);
    }
    assert_in_range(cold_stats(&p).reader_rows - rows, 1, KEYS / 2);
    pair_close(&p);
}

TEST(server_cold, everything_progresses_when_prefetched_rows_are_evicted_again)
{
    struct pair p;
    pair_open(&p, 4);
    cache.keeps_nothing = true;
    watch_both(&p, "k", "l", 2 * KEYS - 50);
    for (unsigned i = 0; i < 40; i++) {
        submit_random_request(&p);
        evict(&p);
    }
    assert_same_events(&p, 50);
    assert_true(cold_stats(&p).blocking_rows > 0);
    pair_close(&p);
}

TEST(server_cold, a_stop_answers_the_requests_that_wait_for_rows)
{
    struct pair p;
    struct call *calls[20];
    pair_open(&p, 5);
    watch_both(&p, "k", "l", 1);
    for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
        struct drawn_range range;
        draw_range(&p, &range);
        calls[i] = call_new(REQUEST_RANGE, &range.request.base);
        calls[i]->request.is_serializable = true;
        (void)call_submit(&p.cold.w, calls[i]);
    }
    loop_turn(p.cold.w.loop, false);
    assert_true(p.cold.w.server->working > 0);
    bool waited[ARRAY_LEN(calls)];
    for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
        waited[i] = calls[i]->request.state == REQUEST_WORKING;
    }
    pair_close(&p);
    for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
        assert_true(!waited[i] || calls[i]->request.status == STATUS_STOPPED);
        call_free(calls[i]);
    }
}
