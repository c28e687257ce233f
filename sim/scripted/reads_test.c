/* server/request/range.c, source.c, read_queue.c and maintenance.c: reads that are refused or abandoned. */
#include "stage.h"

#include "net/server/admission.h"

/* The filter makes the member visit each key. */
#define ALL "{'key':'AA==','range_end':'AA==','min_mod_revision':2}"

static void open_with_data(size_t value_len)
{
    char *value = memset(mem_zalloc(value_len + 1), 'v', value_len);
    stage_open_follower(3, NULL);
    assert_ends(stage_submit(call_put("a", "v")), STATUS_OK);
    assert_ends(stage_submit(call_put("large", value)), STATUS_OK);
    mem_free(value);
    stage_ticks(3);
}

static void assert_no_read_is_open(void)
{
    struct mvcc_stats stats;
    mvcc_stats(stage.server->machine->mvcc, &stats);
    assert_int_equal(stats.open_reads, 0);
}

static uint64_t memory_used;

static uint64_t measure_memory(void)
{
    return memory_used;
}

TEST(reads, when_memory_is_short_large_responses_are_refused_first_and_health_checks_never)
{
    const uint64_t percent = (uint64_t)100 << 20;
    unsigned only_small = 0;
    open_with_data(ADMISSION_REPLY_BULK);
    struct admission_options options = {.loop = stage.world.loop,
                                        .requests_max = percent,
                                        .memory_max = 100 * percent,
                                        .memory = measure_memory};
    for (memory_used = 100 * percent; memory_used >= 60 * percent; memory_used -= 5 * percent) {
        stage.server->options.admission = admission_new(&options);
        struct call *own = call_get("a");
        own->request.who.is_member = true;
        assert_ends(stage_submit(own), STATUS_OK);
        const struct server_request *small = &stage_submit(call_get("a"))->request;
        const struct server_request *large = &stage_submit(CALL(RANGE, range, ALL))->request;
        only_small += small->status == STATUS_OK && large->status == STATUS_MEMORY_SHORT;
        if (memory_used == 100 * percent) {
            assert_int_equal(small->status, STATUS_MEMORY_SHORT);
            assert_non_null(strstr(small->text, "--max-memory-bytes"));
        }
        admission_free(&stage.server->options.admission);
    }
    assert_true(only_small > 0);
    assert_no_read_is_open();
    stage_close();
}

static uint64_t cgroup_memory(void)
{
    return (uint64_t)256 << 20;
}

/* The keys are "__etcdc_rules/", "__etcdc_rules0" and "__etcdc_rules1". */
#define RULES "{'key':'X19ldGNkY19ydWxlcy8=','range_end':'X19ldGNkY19ydWxlczA='}"
#define BEYOND_RULES "{'key':'X19ldGNkY19ydWxlcy8=','range_end':'X19ldGNkY19ydWxlczE='}"

TEST(reads, a_full_member_serves_the_rules_and_under_derived_bounds_also_probes)
{
    open_with_data(20000);
    assert_ends(stage_submit(call_put("health", "v")), STATUS_OK);
    memory_used = cgroup_memory();
    for (int is_derived = 0; is_derived <= 1; is_derived++) {
        const struct admission_options options = {.loop = stage.world.loop,
                                                  .memory_max = memory_used,
                                                  .memory = measure_memory,
                                                  .cgroup_memory =
                                                      is_derived ? cgroup_memory : NULL};
        stage.server->options.admission = admission_new(&options);
        stage.server->memory = admission_bounds(stage.server->options.admission);
        enum status of_probe = is_derived ? STATUS_OK : STATUS_MEMORY_SHORT;
        assert_ends(stage_submit(call_get("health")), of_probe);
        assert_ends(stage_submit(call_get("a")), of_probe);
        assert_ends(stage_submit(call_get("absent")), of_probe);
        assert_ends(stage_submit(call_get("large")), STATUS_MEMORY_SHORT);
        assert_ends(stage_submit(CALL(RANGE, range, RULES)), STATUS_OK);
        assert_ends(stage_submit(CALL(RANGE, range, BEYOND_RULES)), STATUS_MEMORY_SHORT);
        admission_free(&stage.server->options.admission);
    }
    assert_no_read_is_open();
    stage_close();
}

/* 128 gets of the key "large", after the operations `first`. */
static struct call *call_gets(enum request_kind kind, const char *first)
{
    struct buf json = {0};
    buf_printf(&json, "{'success':[%s", first);
    for (int i = 0; i < 128; i++) {
        buf_printf(&json, "{'request_range':{'key':'bGFyZ2U='}}%s", i < 127 ? "," : "]}");
    }
    struct call *call =
        call_from_json(kind, &etcdserverpb__txn_request__descriptor, buf_cstr(&json));
    buf_fini(&json);
    call->request.takes_source = true;
    return call;
}

TEST(reads, a_txn_of_many_gets_holds_only_a_part_of_its_response)
{
    open_with_data(20000);
    struct call *calls[] = {call_gets(REQUEST_TXN_READ, ""),
                            call_gets(REQUEST_TXN, "{'request_put':{'key':'keyA'}},")};
    for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
        const struct reply_source *source = &calls[i]->request.source;
        assert_ends(stage_submit(calls[i]), STATUS_OK);
        assert_true(calls[i]->arena.used < source->len / 8);
        source->close(source->ctx);
    }
    assert_no_read_is_open();
    stage_close();
}

/* Reads and closes the source of the call. */
static void *decode_source(struct call *call, const ProtobufCMessageDescriptor *descriptor)
{
    const struct reply_source *source = &call->request.source;
    assert_non_null(source->fill);
    uint8_t *bytes = arena_alloc(&call->arena, source->len);
    for (size_t at = 0, len = 0; at < source->len; at += len) {
        enum err err = source->fill(source->ctx, bytes + at, source->len - at, &len);
        assert_true(err == ERR_OK || err == ERR_AGAIN);
        stage_ticks(1);
    }
    void *message = NULL;
    assert_int_equal(pb_decode_limits(&call->arena, descriptor, slice_of(bytes, source->len),
                                      PB_LIMITS_STORED, &message, NULL),
                     ERR_OK);
    source->close(source->ctx);
    return message;
}

#define SWAP "{'key':'bGFyZ2U=','prev_kv':true}"

TEST(reads, a_txn_does_not_copy_a_large_prev_kv)
{
    open_with_data(100000);
    struct call *call = CALL(TXN, txn, "{'success':[{'request_put':" SWAP "}]}");
    call->request.takes_source = true;
    assert_ends(stage_submit(call), STATUS_OK);
    assert_true(call->arena.used < 10000);
    const Etcdserverpb__TxnResponse *txn =
        decode_source(call, &etcdserverpb__txn_response__descriptor);
    assert_int_equal(txn->responses[0]->response_put->prev_kv->value.len, 100000);
    assert_no_read_is_open();
    stage_close();
}

TEST(reads, a_put_does_not_copy_its_prev_kv_while_memory_is_short)
{
    open_with_data(20000);
    const struct admission_options options = {
        .loop = stage.world.loop, .memory_max = 100000, .memory = measure_memory};
    memory_used = options.memory_max;
    stage.server->options.admission = admission_new(&options);
    struct call *call = CALL(PUT, put, "{'key':'bGFyZ2U=','prev_kv':true,'lease':7}");
    call->request.takes_source = true;
    assert_ends(stage_submit(call), STATUS_LEASE_NOT_FOUND);
    call = CALL(PUT, put, SWAP);
    call->request.takes_source = true;
    assert_ends(stage_submit(call), STATUS_OK);
    assert_true(call->arena.used < 10000);
    const Etcdserverpb__PutResponse *put =
        decode_source(call, &etcdserverpb__put_response__descriptor);
    assert_int_equal(put->prev_kv->value.len, 20000);
    assert_int_equal(put->header->revision, put->prev_kv->mod_revision + 1);
    assert_int_equal(put->header->member_id, stage.server->machine->member_id);
    admission_free(&stage.server->options.admission);
    assert_no_read_is_open();
    stage_close();
}

TEST(reads, a_txn_is_refused_when_memory_becomes_short_between_its_steps)
{
    open_with_data(200);
    const struct admission_options options = {
        .loop = stage.world.loop, .memory_max = 100000, .memory = measure_memory};
    struct call *call = call_gets(REQUEST_TXN_READ, "");
    memory_used = 0;
    stage.server->options.admission = admission_new(&options);
    stage.server->per_turn.reads = 100;
    call->request.is_serializable = true;
    (void)call_submit(&stage.world, call);
    loop_turn(stage.world.loop, false);
    assert_non_null(call->request.read);
    memory_used = options.memory_max;
    call_end(&stage.world, call, STATUS_MEMORY_SHORT);
    admission_free(&stage.server->options.admission);
    assert_no_read_is_open();
    stage_close();
}

static void count_wake(void *ctx)
{
    (*(unsigned *)ctx)++;
}

TEST(reads, a_receiver_is_woken_once_when_its_rows_are_read_unless_it_has_left)
{
    open_with_data(300000);
    for (int leaves = 0; leaves < 2; leaves++) {
        unsigned wakes = 0;
        struct call *call = CALL(RANGE, range, ALL);
        const struct reply_source *source = &call->request.source;
        call->request.takes_source = call->request.is_serializable = true;
        assert_int_equal(call_wait(&stage.world, call_submit(&stage.world, call)), STATUS_OK);
        stage_stall_disk(true);
        assert_int_equal(source->next(source->ctx, 100, &(struct reply_piece){0}), ERR_AGAIN);
        assert_true(source->wait(source->ctx, count_wake, &wakes));
        stage_stall_disk(leaves);
        source->close(source->ctx);
        call_free(call);
        stage_stall_disk(false);
        assert_int_equal(wakes, !leaves);
        assert_int_equal(stage_metric("etcdc_server_read_ahead_bytes"), 0);
    }
    stage_close();
}

TEST(reads, a_fence_ends_the_responses_that_are_being_sent)
{
    struct reply_piece piece;
    unsigned wakes = 0;
    open_with_data(300000);
    struct call *call = CALL(RANGE, range, ALL);
    call->request.takes_source = true;
    const struct reply_source *source = &stage_submit(call)->request.source;
    stage_stall_disk(true);
    assert_int_equal(source->next(source->ctx, 100, &piece), ERR_AGAIN);
    assert_true(source->wait(source->ctx, count_wake, &wakes));
    assert_true(member_status_report(stage.server, EVIDENCE_UNLIKE_MAJORITY, NULL));
    assert_int_equal(wakes, 1);
    assert_int_equal(source->next(source->ctx, 100, &piece), ERR_CANCELED);
    stage_stall_disk(false);
    assert_int_equal(stage_metric("etcdc_server_read_ahead_bytes"), 0);
    assert_no_read_is_open();
    source->close(source->ctx);
    stage_close();
}

TEST(reads, a_read_that_is_canceled_between_two_steps_leaves_nothing_open)
{
    open_with_data(1);
    for (int i = 0; i < 30; i++) {
        char key[16];
        snprintf(key, sizeof(key), "%d", i);
        assert_ends(stage_submit(call_put(key, "v")), STATUS_OK);
    }
    stage_elect(SELF);
    stage_change(RAFTPB_REMOVE_NODE, ANN);
    stage_change(RAFTPB_REMOVE_NODE, BOB);
    stage.server->per_turn.reads = 4;
    struct call *calls[] = {CALL(RANGE, range, ALL),
                            CALL(TXN_READ, txn, "{'success':[{'request_range':" ALL "}]}"),
                            CALL(TXN, txn,
                                 "{'compare':[{'key':'AA==','range_end':'AA==','version':1}],"
                                 "'failure':[{'request_range':{'key':'AA==','revision':99}}]}")};
    for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
        (void)call_submit(&stage.world, calls[i]);
        while (calls[i]->request.read == NULL) {
            assert_waits(calls[i]);
            loop_turn(stage.world.loop, true);
        }
        server_cancel(stage.server, &calls[i]->request, STATUS_CANCELED);
        call_end(&stage.world, calls[i], STATUS_CANCELED);
        assert_no_read_is_open();
    }
    stage_close();
}

TEST(reads, more_reads_than_an_iteration_has_budget_for_wait_for_no_timer)
{
    open_with_data(1);
    stage.server->per_turn.reads = 40;
    for (int is_serializable = 0; is_serializable < 2; is_serializable++) {
        struct call *calls[50];
        for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
            calls[i] = call_get("a");
            calls[i]->request.is_serializable = is_serializable;
            (void)call_submit(&stage.world, calls[i]);
        }
        stage_settle();
        for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
            assert_ends(calls[i], STATUS_OK);
            call_free(calls[i]);
        }
    }
    assert_ends(stage_submit(CALL(RANGE, range, "{'key':'keyA','revision':99}")),
                STATUS_FUTURE_REVISION);
    assert_int_equal(stage_metric("etcd_server_range_duration_seconds_count{success=\"true\"}"),
                     100);
    assert_int_equal(
        stage_metric(
            "etcd_server_request_duration_seconds_count{success=\"false\",type=\"Range\"}"),
        1);
    stage_close();
}

TEST(reads, a_defragmentation_reports_its_failure_or_the_stop)
{
    open_with_data(1);
    sim_disk_fail(stage.disk, SIM_OP_CREATE, "snap/", 1, 1, ERR_IO);
    const struct call *call = stage_submit(CALL(DEFRAGMENT, defragment, "{}"));
    assert_ends(call, STATUS_OWN_TEXT);
    assert_non_null(strstr(call->request.text, "snap/"));
    assert_int_equal(stage_metric("etcd_disk_defrag_inflight"), 0);
    stage_stall_disk(true);
    call = stage_submit(CALL(DEFRAGMENT, defragment, "{}"));
    assert_int_equal(stage_metric("etcd_disk_defrag_inflight"), 1);
    server_stop(stage.server, world_on_stopped, &stage.world);
    stage_stall_disk(false);
    assert_ends(call, STATUS_STOPPED);
    stage_close();
}

static void count_pin(void *ctx, struct bolt_tx *tx)
{
    assert_non_null(tx);
    (*(unsigned *)ctx)++;
}

TEST(reads, a_pin_delays_the_stop_unless_it_has_ended_also_before_its_commit)
{
    unsigned pinned = 0;
    open_with_data(1);
    struct server_pin *pin = server_pin_begin(stage.server, count_pin, &pinned);
    server_pin_end(&pin);
    server_pin_end(&pin);
    pin = server_pin_begin(stage.server, count_pin, &pinned);
    stage_ticks(1);
    assert_int_equal(pinned, 1);
    server_stop(stage.server, world_on_stopped, &stage.world);
    stage_settle();
    assert_false(stage.world.is_stopped);
    server_pin_end(&pin);
    stage_settle();
    assert_true(stage.world.is_stopped);
    stage_close();
}

static raft_term term_of_a_serializable_read(void)
{
    struct call *call = stage_submit(CALL(RANGE, range, "{'key':'YQ==','serializable':true}"));
    assert_ends(call, STATUS_OK);
    const Etcdserverpb__RangeResponse *response =
        call_reply(call, &etcdserverpb__range_response__descriptor);
    return response->header->raft_term;
}

TEST(reads, a_response_has_a_new_term_only_when_an_entry_of_it_is_applied)
{
    open_with_data(1);
    raft_term old = stage.term;
    stage.withholds_commits = true;
    stage_elect(BOB);
    assert_int_equal(term_of_a_serializable_read(), old);
    stage.withholds_commits = false;
    stage_ticks(1);
    assert_int_equal(term_of_a_serializable_read(), old + 1);
    stage_close();
}
