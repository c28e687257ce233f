/* Compares what requests get during an operation with what they get at rest.
 *
 *   reads and refusals   One member gets all cases before, during and after the operation, and proposes no write.
 *   changes              One member gets them during the operation, and its twin after it.
 *   stopping             The member stops during the operation, gets all cases, and restarts. */
#include "half_done.h"

#include "base/digest.h"

/* The sampling interval of the cases, unless ETCDC_LONG is set. */
#define SAMPLE_COMBINATIONS 40
#define SAMPLE_CHANGES 40
/* With the writes that restore their keys, these stay below SERVER_APPLY_GAP_MAX. */
#define WRITES_MAX 2000
/* The slowest operation, and the slowest request after it, end within this time. */
#define FINISH_TICKS 8

static const struct operation *operation;
static enum who leader;
static struct sim_rng rng;

struct result {
    enum status status;
    uint64_t digest;
    bool is_direct; /* It is a write that needs no check before its proposal. */
    bool has_read_index;
};

struct read_batch {
    struct call *calls[CASES_MAX];
    struct result results[CASES_MAX];
};

struct selection {
    struct request_case *cases[CASES_MAX];
    size_t count;
};

static struct selection sample;
/* An early request has its read index from before the operation, and so does not wait for it. */
static struct read_batch before, early, during, after;
static uint64_t state_after;

static bool is_sampled(unsigned one_in)
{
    return test_is_long() || sim_rng_below(&rng, one_in) == 0;
}

/* ---- the operation --------------------------------------------------------------------------- */

static void open_member(void)
{
    open_with_state(leader);
    if (operation->prepare != NULL) {
        operation->prepare();
    }
}

static void begin_operation(void)
{
    operation->begin();
    assert_true(operation->is_half_done());
}

static void pass_time(void)
{
    for (unsigned i = 0; i < FINISH_TICKS; i++) {
        stage_ticks(1);
        respond_to_forwarded();
    }
}

static void release_operation(void)
{
    stage.server->is_prefetching = false;
    stage_finish_apply();
    stage_stall_disk(false);
    if (operation->finish != NULL) {
        operation->finish();
    }
}

static void finish_operation(void)
{
    release_operation();
    pass_time();
}

/* Covers all buckets, and the rows that compaction has removed. */
static uint64_t state_digest(void)
{
    struct backend *backend = stage.server->machine->backend;
    struct backend_view *view = backend_view_begin(backend);
    uint32_t hash = 0;
    assert_int_equal(backend_view_hash(view, &hash, NULL), ERR_OK);
    backend_view_end(&view);
    world_check(&stage.world);
    return backend_digest(backend).sum + hash;
}

/* ---- batches --------------------------------------------------------------------------------- */

static void submit_batch(struct read_batch *batch, const struct selection *selection)
{
    for (size_t i = 0; i < selection->count; i++) {
        batch->calls[i] = case_call(selection->cases[i]);
        struct server_request *request = &batch->calls[i]->request;
        /* The operation's own requests are in lane 0. */
        request->flow.connection = batch == &early ? 1 : 2;
        (void)call_submit(&stage.world, batch->calls[i]);
        batch->results[i] = (struct result){.is_direct = request->state == REQUEST_HELD,
                                            .has_read_index = request->state == REQUEST_ASKING};
    }
    stage_settle();
    respond_to_forwarded();
}

static void submit_half_way(struct read_batch *batch, const struct selection *selection)
{
    assert_true(operation->is_half_done());
    raft_index applied = stage.server->machine->applied;
    submit_batch(batch, selection);
    assert_true(operation->is_half_done() ||
                (operation->is_paced_by_writes && stage.server->machine->applied > applied));
}

static const char *role_name(void)
{
    return leader == SELF ? "leader" : "follower";
}

static const char *describe(const struct request_case *which)
{
    return formatted("%s, user %s: %s %s", role_name(), which->user, request_kind_name(which->kind),
                     which->json);
}

/* A write that would have been proposed ends with STATUS_CANCELED. */
static void cancel_held(void)
{
    LIST_FOR_EACH (requests_in(stage.server, REQUEST_HELD), link) {
        server_cancel(stage.server, CONTAINER_OF(link, struct server_request, link),
                      STATUS_CANCELED);
    }
    stage_settle();
}

static void collect(struct read_batch *batch, const struct selection *selection)
{
    for (size_t i = 0; i < selection->count; i++) {
        const struct server_request *request = &batch->calls[i]->request;
        if (batch->calls[i]->done == 0) {
            fail_msg("%s still waits in state %d", describe(selection->cases[i]),
                     (int)request->state);
        }
        batch->results[i].status = request->status;
        if (request->status == STATUS_OK && (operation->shows_in >> request->kind & 1) == 0) {
            batch->results[i].digest = reply_digest(request);
        }
        call_free(batch->calls[i]);
    }
}

static bool are_same(const struct read_batch *a, const struct read_batch *b, size_t at)
{
    return a->results[at].status == b->results[at].status &&
           a->results[at].digest == b->results[at].digest;
}

static const char *status_at(const struct read_batch *batch, size_t at)
{
    enum status status = batch->results[at].status;
    return status == STATUS_OK ? "OK" : status_row(status)->text;
}

/* ---- reads and refusals ---------------------------------------------------------------------- */

static enum gate_verdict always_hold(void *, struct gate_entry *)
{
    return GATE_HOLD;
}

static void hold_writes(bool is_held)
{
    static struct gate closed;
    const struct gate *open = &server__gates[GATE_MEMBER_STATUS];
    closed = *open;
    closed.poll = always_hold;
    gate_queue_set(server_gates(stage.server), GATE_MEMBER_STATUS, is_held ? &closed : open);
}

static void take_sample(void)
{
    size_t count = 0;
    struct request_case *cases = cases_list(&count);
    sample.count = 0;
    for (size_t i = 0; i < count; i++) {
        if (cases[i].is_combination ? is_sampled(SAMPLE_COMBINATIONS)
                                    : !case_changes_member(&cases[i])) {
            sample.cases[sample.count++] = &cases[i];
        }
    }
}

static void read_at_rest(struct read_batch *batch, enum moment moment)
{
    hold_writes(true);
    streams_open(moment);
    submit_batch(batch, &sample);
    cancel_held();
    collect(batch, &sample);
    hold_writes(false);
}

/* Returns with the operation half done, and the early requests past their read index. */
static void begin_after_read_index(void)
{
    raft_index read_index = stage.server->machine->applied;
    stage.drops_reads = true;
    hold_writes(true);
    submit_batch(&early, &sample);
    cancel_held();
    hold_writes(false);
    begin_operation();
    hold_writes(true);
    stage.drops_reads = false;
    if (leader == SELF) {
        stage_send(ANN, (struct raft_message){
                            .type = RAFT_MSG_HEARTBEAT_RESP,
                            .term = stage.term,
                            .context = stage_sent(ANN, RAFT_MSG_HEARTBEAT)->message.context});
    } else {
        stage_grant_read(ANN, stage.term, read_index);
    }
}

/* Requests for keys must have their results by now, unless they name a lease that may be half changed. */
static void assert_ran_half_way(const struct read_batch *batch)
{
    assert_true(list_empty(requests_in(stage.server, REQUEST_ASKING)));
    assert_true(list_empty(requests_in(stage.server, REQUEST_AWAITS_READ_INDEX)));
    for (size_t i = 0; i < sample.count; i++) {
        const struct request_case *which = sample.cases[i];
        enum request_state state = batch->calls[i]->request.state;
        bool may_wait = !which->is_combination || strstr(which->json, "'lease':1") != NULL;
        if (state != REQUEST_DONE && state != REQUEST_HELD && !may_wait) {
            fail_msg("%s waits for the operation in state %d", describe(which), (int)state);
        }
    }
}

static bool is_error_of_put(enum status status)
{
    return status == STATUS_KEY_NOT_FOUND || status == STATUS_LEASE_NOT_FOUND;
}

static bool is_right(const struct read_batch *batch, size_t at)
{
    const struct result *result = &batch->results[at];
    if (operation->changes_auth && result->status == STATUS_AUTH_OLD_REVISION) {
        return true; /* The client logs in again. */
    }
    switch (operation->visibility) {
    case CHANGES_NOTHING:
        return are_same(batch, &before, at) && are_same(batch, &after, at);
    case IS_APPLIED:
        return are_same(batch, &after, at);
    case IS_COMMITTED:
        break;
    }
    bool may_be_old = batch == &early || !result->has_read_index;
    /* A trial can fail where the model has none. The entry would have failed in the same way. */
    bool lacks_model =
        result->has_read_index && after.results[at].is_direct && is_error_of_put(result->status);
    /* A trial that has paused checks no puts, so of two errors it reports that of the range. */
    bool has_two_errors =
        result->has_read_index && is_error_of_put(after.results[at].status) &&
        (result->status == STATUS_COMPACTED || result->status == STATUS_FUTURE_REVISION) &&
        strstr(sample.cases[at]->json, "'revision':") != NULL;
    return are_same(batch, &after, at) || (may_be_old && are_same(batch, &before, at)) ||
           lacks_model || has_two_errors;
}

static void compare_reads(const struct read_batch *batch)
{
    unsigned wrong = 0;
    for (size_t i = 0; i < sample.count && wrong < 10; i++) {
        if (!is_right(batch, i)) {
            wrong++;
            print_error("%s: %s \"%s\", before \"%s\", after \"%s\"\n", describe(sample.cases[i]),
                        batch == &early ? "early" : "during", status_at(batch, i),
                        status_at(&before, i), status_at(&after, i));
        }
    }
    assert_int_equal(wrong, 0);
}

static void check_reads(void)
{
    bool has_early = operation->visibility == IS_COMMITTED;
    open_member();
    take_sample();
    read_at_rest(&before, BEFORE);
    (has_early ? begin_after_read_index : begin_operation)();
    hold_writes(true);
    streams_open(DURING);
    submit_half_way(&during, &sample);
    assert_ran_half_way(has_early ? &early : &during);
    finish_operation();
    assert_false(operation->is_half_done());
    cancel_held();
    read_at_rest(&after, AFTER);
    if (has_early) {
        collect(&early, &sample);
        compare_reads(&early);
    }
    collect(&during, &sample);
    compare_reads(&during);
    state_after = state_digest();
    streams_check();
    stage_close();
}

/* ---- changes --------------------------------------------------------------------------------- */

static uint64_t run_changes(struct read_batch *batch, const struct selection *changes, bool is_held)
{
    open_member();
    if (operation->changes_auth) { /* Otherwise the held member's tokens would become stale. */
        run_as_root(CALL(AUTH_DISABLE, auth_disable, "{}"));
    }
    if (is_held) {
        pass_time(); /* The ID of a new member depends on the time. */
        begin_operation();
        submit_half_way(batch, changes);
        finish_operation();
    } else {
        begin_operation();
        finish_operation();
        submit_batch(batch, changes);
        pass_time();
    }
    collect(batch, changes);
    uint64_t digest = state_digest();
    if (is_held) { /* The files must have that state, too. */
        stage_restart(NULL);
        assert_int_equal(state_digest(), digest);
    }
    stage_close();
    return digest;
}

/* Empties the selection. */
static void compare_changes(struct selection *changes)
{
    static struct read_batch held, model;
    uint64_t digest = run_changes(&held, changes, true);
    uint64_t expected = run_changes(&model, changes, false);
    for (size_t i = 0; i < changes->count; i++) {
        if (!are_same(&held, &model, i)) {
            fail_msg("%s: during \"%s\", after \"%s\"", describe(changes->cases[i]),
                     status_at(&held, i), status_at(&model, i));
        }
    }
    if (digest != expected) {
        fail_msg("%s and %zu more leave a different state", describe(changes->cases[0]),
                 changes->count - 1);
    }
    changes->count = 0;
}

/* Writes of keys share a member. Any other change might make later ones fail, and gets its own. */
static void check_changes(void)
{
    static struct request_case restore = {
        .kind = REQUEST_TXN,
        .user = "root",
        .type = &etcdserverpb__txn_request__descriptor,
        .json = "{'success':[{'request_put':{'key':'keyB','value':'valu'}},"
                "{'request_put':{'key':'keyZ'}},{'request_delete_range':{'key':'keya'}}]}"};
    static struct selection writes, one;
    size_t count = 0;
    struct request_case *cases = cases_list(&count);
    writes.count = one.count = 0;
    for (size_t i = 0, at = 0; i < count; i++) {
        /* The result of a checked write depends on which earlier ones its check sees. check_reads() has compared those. */
        bool is_direct = false;
        if (at < sample.count && sample.cases[at] == &cases[i]) {
            is_direct = during.results[at].is_direct && after.results[at].is_direct;
            at++;
        }
        if (is_direct && cases[i].is_combination) {
            if (writes.count == 2 * (size_t)WRITES_MAX) {
                compare_changes(&writes);
            }
            writes.cases[writes.count++] = &cases[i];
            writes.cases[writes.count++] = &restore;
        } else if ((is_direct || case_changes_member(&cases[i])) && is_sampled(SAMPLE_CHANGES)) {
            one.cases[one.count++] = &cases[i];
            compare_changes(&one);
        }
    }
    assert_true(writes.count > 0);
    compare_changes(&writes);
}

/* ---- stopping -------------------------------------------------------------------------------- */

static void check_stopping(void)
{
    static struct selection late;
    size_t count = 0;
    struct request_case *cases = cases_list(&count);
    late = sample;
    for (size_t i = 0; i < count; i++) {
        if (case_changes_member(&cases[i])) {
            late.cases[late.count++] = &cases[i];
        }
    }
    open_member();
    begin_operation();
    hold_writes(true);
    submit_half_way(&during, &sample);
    stage.server->working++; /* Like a job in flight, this keeps the stop half done. */
    server_stop(stage.server, world_on_stopped, &stage.world);
    submit_batch(&early, &late);
    release_operation();
    assert_false(stage.world.is_stopped);
    stage.server->working--;
    server__kick(stage.server);
    stage_stop();
    collect(&early, &late);
    collect(&during, &sample);
    for (size_t i = 0; i < late.count; i++) {
        if (early.results[i].status != STATUS_STOPPED ||
            (i < sample.count && during.results[i].status != STATUS_STOPPED &&
             !is_right(&during, i))) {
            fail_msg("%s has a wrong result at a stop", describe(late.cases[i]));
        }
    }
    stage_start(NULL);
    stage_elect(leader);
    pass_time();
    assert_int_equal(state_digest(), state_after);
    stage_close();
}

void check_operation(const struct operation *checked)
{
    operation = checked;
    sim_rng_init(&rng, hash64(test_number("SEED", 1), slice_str(operation->name)));
    enum who sampled = is_sampled(2) ? SELF : ANN;
    for (leader = SELF; leader <= ANN; leader++) {
        if (operation->roles == (leader == SELF ? AS_FOLLOWER : AS_LEADER)) {
            continue;
        }
        if (test_is_long() || operation->roles != IN_BOTH_ROLES || leader == sampled) {
            check_reads();
            check_changes();
            check_stopping();
        } else if (operation->visibility == IS_COMMITTED) {
            check_reads();
        }
    }
}
