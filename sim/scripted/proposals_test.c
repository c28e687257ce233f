/* server/request/precheck.c, propose.c and the gates: which writes enter the log, in what order and in what form. */
#include "stage.h"

#include "server/request/precheck.h"
#include "storage/bolt/bolt.h"

#include "etcdserver.pb-c.h"
#include "raft_internal.pb-c.h"

#define TXN(operations) "{'success':[" operations "]}"
#define NESTED(operations) "{'request_txn':{'failure':[" operations "]}}"
#define RANGE_AT(revision) "{'request_range':{'key':'keyA','revision':" #revision "}}"
#define PUT(options) "{'request_put':{'key':'keyA'" options "}}"
#define DELETE_TO(end) "{'request_delete_range':{'key':'keyA','range_end':'" end "'}}"

/* Returns true if the write is proposed without a read index. It never commits. */
static bool is_proposed_at_once(struct call *call)
{
    stage.drops_proposals = stage.drops_reads = true;
    bool is_proposed = stage_submit(call)->request.state == REQUEST_PROPOSED;
    server_cancel(stage.server, &call->request, STATUS_CANCELED);
    stage_settle();
    stage.drops_proposals = stage.drops_reads = false;
    return is_proposed;
}

TEST(proposals, a_txn_that_releases_may_judge_differently_is_tried_first)
{
    static const struct {
        const char *json;
        dialect_flags dialect;
        bool is_safe;
    } cases[] = {
        {TXN(RANGE_AT(0) "," RANGE_AT(3) "," RANGE_AT(4) ",{}"), DIALECT_FREE_NESTING, true},
        {TXN(RANGE_AT(2) "," RANGE_AT(3)), 0, false},
        {TXN(NESTED(RANGE_AT(5) "," RANGE_AT(4))), 0, false},
        {TXN(RANGE_AT(3)), DIALECT_UNCHECKED_READS, false},
        {TXN(NESTED(RANGE_AT(0))), DIALECT_UNCHECKED_READS, true},
        {TXN(NESTED(PUT(""))), DIALECT_FREE_NESTING, false},
        {TXN(DELETE_TO("AA==") "," PUT("")), 0, true},
        {TXN(DELETE_TO("keyB") "," PUT(",'ignore_value':true")), 0, true},
        {TXN(DELETE_TO("AA==") "," PUT(",'ignore_value':true")), 0, false},
        {TXN(DELETE_TO("AA==") "," PUT(",'ignore_lease':true")), 0, false},
    };
    stage_open_follower(3, NULL);
    for (int i = 0; i < 3; i++) {
        assert_ends(stage_submit(call_put("k", "v")), STATUS_OK);
    }
    assert_ends(stage_submit(call_compact(3, false)), STATUS_OK);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        stage.server->machine->dialects.own = cases[i].dialect;
        assert_int_equal(is_proposed_at_once(CALL(TXN, txn, cases[i].json)), cases[i].is_safe);
    }
    raft_index last = stage_raft().last_index;
    assert_ends(stage_submit(CALL(TXN, txn, TXN(PUT("") "," RANGE_AT(2)))), STATUS_COMPACTED);
    assert_int_equal(stage_raft().last_index, last);

    stage_append(RAFT_ENTRY_NORMAL, server__encode_nospace(stage.server));
    uint64_t member = 0;
    assert_int_equal(server_alarm_at(stage.server, 0, &member), ETCDSERVERPB__ALARM_TYPE__NOSPACE);
    assert_int_equal(member, fake.of[SELF].id);
    assert_true(is_proposed_at_once(CALL(TXN, txn, TXN(PUT("")))));
    assert_ends(stage_submit(CALL(TXN, txn, TXN(NESTED(PUT(""))))), STATUS_NO_SPACE);
    assert_int_equal(stage_raft().last_index, last + 1);
    stage_close();
}

static struct call *on_connection(uint64_t connection, struct call *call)
{
    call->request.flow = (struct flow){1, connection};
    return stage_submit(call);
}

/* Its other branch reads a future revision. */
static struct call *doubtful_put(void)
{
    return CALL(TXN, txn, "{'success':[" PUT("") "],'failure':[" RANGE_AT(99) "]}");
}

TEST(proposals, a_checked_write_delays_only_its_own_connection_and_can_be_withdrawn)
{
    stage_open_follower(3, NULL);
    stage.drops_reads = true;
    const struct call *checked = on_connection(1, doubtful_put());
    const struct call *behind = on_connection(1, call_put("k", "v"));
    struct call *canceled = on_connection(2, doubtful_put());
    const struct call *released = on_connection(2, call_put("k", "v"));
    assert_ends(on_connection(3, call_put("k", "v")), STATUS_OK);
    assert_waits(released);
    server_cancel(stage.server, &canceled->request, STATUS_CANCELED);
    stage_settle();
    assert_int_equal(released->request.revision, 3);
    stage_grant_read(ANN, stage.term, stage_raft().last_index);
    assert_int_equal(checked->request.revision, 4);
    assert_int_equal(behind->request.revision, 5);

    /* Raft has had only its read index, so it can still be refused. */
    struct call *moving = doubtful_put();
    moving->request.may_refuse = stage_may_refuse;
    (void)stage_submit(moving);
    fake.of[ANN].connected_at = 0;
    stage_heartbeat();
    stage_grant_read(ANN, stage.term, stage_raft().last_index);
    assert_int_equal(moving->request.state, REQUEST_PROPOSED);
    fake.of[ANN].is_silent = true;
    stage_ticks(10);
    assert_ends(moving, STATUS_NOT_SERVING);
    stage_close();
}

TEST(proposals, pipelined_checks_share_a_read_index_and_the_users_of_a_connection_keep_their_order)
{
    struct call *calls[6];
    stage_open_follower(3, NULL);
    stage.drops_reads = true;
    for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
        calls[i] = i % 3 == 2 ? call_put("k", "v") : doubtful_put();
        calls[i]->request.flow = (struct flow){.client = i + 1, .connection = 1};
        assert_waits(stage_submit(calls[i]));
    }
    /* The first read index was requested before the later writes arrived. */
    stage_grant_read(ANN, stage.term, stage_raft().last_index);
    assert_waits(calls[1]);
    stage_grant_read(ANN, stage.term, stage_raft().last_index);
    for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
        assert_ends(calls[i], STATUS_OK);
        assert_int_equal(calls[i]->request.revision, 2 + i);
    }
    stage_close();
}

TEST(proposals, held_writes_leave_in_their_order_and_time_out_in_any_state)
{
    stage_open_follower(3, NULL);
    fake.of[ANN].is_silent = stage.drops_proposals = stage.drops_reads = true;
    stage_ticks(3);
    const struct call *older = on_connection(2, call_put("k", "v"));
    stage_ticks(3);
    const struct call *newer = on_connection(1, call_put("k", "v"));
    assert_int_equal(stage_count(ANN, RAFT_MSG_PROP), 0);
    fake.of[ANN].is_silent = false;
    const struct call *checked = on_connection(3, doubtful_put());
    stage_grant_read(ANN, stage.term, 99);
    stage_ticks(68);
    assert_int_equal(older->done, 1);
    assert_waits(newer);
    assert_waits(checked);
    stage_ticks(3);
    assert_ends(checked, STATUS_TIMEOUT);
    stage_close();
}

static struct call *named(enum request_kind kind, char *name)
{
    Etcdserverpb__AuthUserAddRequest user;
    Etcdserverpb__AuthRoleAddRequest role;
    etcdserverpb__auth_user_add_request__init(&user);
    etcdserverpb__auth_role_add_request__init(&role);
    user.name = role.name = name;
    return call_new(kind, kind == REQUEST_USER_ADD ? &user.base : &role.base);
}

static struct call *put_as(const char *user)
{
    struct call *call = call_put("k", "v");
    call->request.who.user = slice_str(user);
    return call;
}

TEST(proposals, names_and_permissions_that_would_stop_upstream_stay_out_of_the_log)
{
    static char long_name[BOLT_KEY_MAX + 2];
    static const enum request_kind kinds[] = {REQUEST_USER_ADD, REQUEST_ROLE_ADD};
    char names[][3] = {"u\xff", "r\xff"};
    memset(long_name, 'n', BOLT_KEY_MAX + 1);
    stage_open_follower(3, NULL);
    assert_ends(stage_submit(put_as(names[0])), STATUS_INVALID_UTF8);
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
        struct call *call = stage_submit(named(kinds[i], names[i]));
        assert_ends(call, STATUS_INVALID_UTF8);
        assert_false(precheck_is_utf8(&call->request.who, call->request.message));
        stage_append(RAFT_ENTRY_NORMAL,
                     server__encode_own(stage.server, kinds[i], call->request.message));
        assert_ends(stage_submit(named(kinds[1 - i], names[i])), STATUS_INVALID_UTF8);
        assert_ends(stage_submit(named(kinds[i], long_name)), STATUS_NAME_TOO_LONG);
    }
    assert_ends(stage_submit(CALL(GRANT_PERMISSION, auth_role_grant_permission, "{'name':'r'}")),
                STATUS_PERMISSION_NOT_GIVEN);
    assert_ends(
        stage_submit(CALL(GRANT_PERMISSION, auth_role_grant_permission, "{'name':'r','perm':{}}")),
        STATUS_INVALID_AUTH_MANAGEMENT);
    assert_int_equal(stage_count(ANN, RAFT_MSG_PROP), 0);
    assert_true(is_proposed_at_once(named(REQUEST_ROLE_ADD, long_name + 1)));

    /* What an older release has stored stays usable. */
    Etcdserverpb__AuthUserGrantRoleRequest grant;
    etcdserverpb__auth_user_grant_role_request__init(&grant);
    grant.user = names[0];
    grant.role = names[1];
    assert_ends(stage_call(REQUEST_GRANT_ROLE, &grant.base), STATUS_OK);
    const struct call *put = stage_submit(put_as(names[0]));
    assert_ends(put, STATUS_OK);
    assert_false(precheck_is_utf8(&put->request.who, put->request.message));
    stage_close();
}

static struct slice last_proposal(void)
{
    return raft_payload_slice(stage_sent(ANN, RAFT_MSG_PROP)->message.entries[0].payload);
}

TEST(proposals, an_entry_is_upstreams_encoding_and_states_a_dialect_only_where_that_matters)
{
    /* Field 2000 of the header has the dialect plus one. */
    static const char *const stated[] = {"\x80\x7d\1", "\x80\x7d\2"};
    stage_open_follower(3, NULL);
    const struct {
        struct call *call;
        dialect_flags dialect;
        bool states_dialect;
    } cases[] = {
        {put_as(""), DIALECT_UPSTREAM, false},
        {put_as("u"), DIALECT_NATIVE, true},
        {CALL(TXN, txn, TXN(PUT(""))), DIALECT_NATIVE, false},
        {CALL(TXN, txn, TXN(PUT(""))), DIALECT_UPSTREAM, true},
        {CALL(TXN, txn, TXN(NESTED(PUT("")))), DIALECT_NATIVE, true},
        {CALL(ROLE_ADD, auth_role_add, "{'name':'r'}"), DIALECT_UPSTREAM, true},
        {CALL(AUTHENTICATE, internal_authenticate, "{'name':'u'}"), DIALECT_NATIVE, true},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct call *call = cases[i].call;
        Etcdserverpb__InternalRaftRequest *entry = NULL;
        stage.server->machine->dialects.own = cases[i].dialect;
        stage.config->max_request_bytes = 1000;
        call->request.who.auth_revision = call->request.who.user.len == 0;
        assert_int_equal(stage_submit(call)->done, 1);
        struct slice bytes = last_proposal();
        assert_int_equal(memmem(bytes.data, bytes.len, stated[cases[i].dialect], 3) != NULL,
                         cases[i].states_dialect);
        assert_int_equal(pb_decode(&call->arena, &etcdserverpb__internal_raft_request__descriptor,
                                   bytes, &entry, NULL),
                         ERR_OK);
        assert_true(slice_eq(pb_encode_arena(entry, &call->arena), bytes));
        assert_int_equal(entry->header->auth_revision, 0);

        /* The limit applies to the entry without its dialect. */
        stage.config->max_request_bytes = bytes.len - (cases[i].states_dialect ? 3 : 0);
        for (int excess = 0; excess < 2; excess++, stage.config->max_request_bytes--) {
            struct call *again = call_new(call->request.kind, call->request.message);
            again->request.who = call->request.who;
            assert_int_equal(stage_submit(again)->request.status == STATUS_REQUEST_TOO_LARGE,
                             excess);
        }
    }
    const struct identity user = {.user = SLICE("u")};
    assert_true(precheck_needs_dialect(0, &user, REQUEST_TXN, cases[2].call->request.message));
    assert_false(precheck_needs_dialect(0, &user, REQUEST_COMPACT, NULL));
    stage_close();
}

TEST(proposals, the_members_own_entries_mean_the_same_in_every_form)
{
    for (enum entry_form form = ENTRY_PORTABLE; form <= ENTRY_V2_METADATA; form++) {
        stage_open_follower(3, NULL);
        stage.config->name = "new\xff-\xc3\xa9";
        stage_append(RAFT_ENTRY_NORMAL, server__encode_publish(stage.server, form));
        const struct member *self = member_set_find(server_members(stage.server), fake.of[SELF].id);
        assert_string_equal(self->name, "new\xef\xbf\xbd-\xc3\xa9");
        assert_int_equal(self->client_urls.count, 1);
        assert_string_equal(self->client_urls.urls[0], "http://localhost:2379");
        stage_append(RAFT_ENTRY_NORMAL,
                     server__encode_version(stage.server, (char[]){"3.5.0"}, form));
        assert_string_equal(member_set_cluster_version(server_members(stage.server)), "3.5.0");
        stage_close();
    }
}

TEST(proposals, a_v2_request_is_found_by_the_id_that_precedes_it)
{
    Etcdserverpb__Request put = ETCDSERVERPB__REQUEST__INIT;
    Etcdserverpb__Request *entry = NULL;
    put.method = (char[]){"PUT"};
    put.path = pb_binary(SLICE("/1/k"));
    put.has_path = true;
    stage_open_follower(3, "--enable-v2");
    struct call *call = stage_call(REQUEST_V2, &put.base);
    assert_ends(call, STATUS_OK);
    assert_int_equal(pb_decode(&call->arena, put.base.descriptor, last_proposal(), &entry, NULL),
                     ERR_OK);
    assert_true(slice_eq_str(pb_bytes(entry->path), "/1/k"));

    struct raft_payload *sync =
        server__encode_v2(stage.server, (char[]){"SYNC"}, SLICE_EMPTY, SLICE_EMPTY, 77);
    assert_int_equal(
        pb_decode(&call->arena, put.base.descriptor, raft_payload_slice(sync), &entry, NULL),
        ERR_OK);
    assert_int_equal(entry->time, 77);
    raft_payload_unref(&sync);
    stage_close();
}
