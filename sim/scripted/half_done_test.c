/* Every request gets its right result while a long operation is half done.
 *
 * Each operation is held, and gets all requests: Range, Put and DeleteRange with every pair of options, and Txns with
 * every pair of operations. The model is the same member at rest, before and after the operation. */
#include "stage.h"

#include "base/digest.h"
#include "server/request/precheck.h"

#define REQUESTS_MAX 8192
#define SPAN "'range_end':'keyz'"
#define ALL "'key':'keyA'," SPAN

/* ---- requests -------------------------------------------------------------------------------- */

static struct arena texts;
static struct {
    enum request_kind kind;
    const ProtobufCMessageDescriptor *type;
    const char *json;
} requests[REQUESTS_MAX];
static size_t request_count;

static void add_request(enum request_kind kind, const ProtobufCMessageDescriptor *type,
                        const char *json)
{
    assert_true(request_count < REQUESTS_MAX);
    requests[request_count].kind = kind;
    requests[request_count].type = type;
    requests[request_count++].json = json;
}

#define TYPE(name) (&etcdserverpb__##name##_request__descriptor)
#define TEXT(...) arena_printf(&texts, __VA_ARGS__)

/* A held entry has changed the first key and not yet the second. The third does not exist before it. */
static const char *const keys[] = {"keyB", "keyZ", "keya"};

static const struct {
    enum request_kind kind;
    const ProtobufCMessageDescriptor *type;
    const char *field;
    const char *options[12];
} methods[] = {
    {REQUEST_RANGE,
     TYPE(range),
     "request_range",
     {"'serializable':true", SPAN, "'revision':1", "'revision':28", "'revision':99999", "'limit':2",
      "'keys_only':true", "'count_only':true", "'sort_target':'VERSION'", "'sort_order':'DESCEND'",
      "'min_create_revision':3"}},
    {REQUEST_PUT,
     TYPE(put),
     "request_put",
     {"'prev_kv':true", "'ignore_value':true", "'ignore_lease':true", "'lease':1", "'lease':9"}},
    {REQUEST_DELETE_RANGE,
     TYPE(delete_range),
     "request_delete_range",
     {"'prev_kv':true", SPAN, "'range_end':'AA=='"}},
};

static void add_option_pairs(size_t method, const char *key)
{
    for (const char *const *a = methods[method].options; *a != NULL; a++) {
        for (const char *const *b = a + 1; *b != NULL; b++) {
            if (strncmp(*a, *b, strcspn(*a, ":")) != 0) {
                add_request(methods[method].kind, methods[method].type,
                            TEXT("{'key':'%s',%s,%s}", key, *a, *b));
            }
        }
    }
}

static void add_txn(const char *json)
{
    bool writes = strstr(json, "request_put") != NULL || strstr(json, "request_delete") != NULL;
    add_request(writes ? REQUEST_TXN : REQUEST_TXN_READ, TYPE(txn), json);
}

static void add_txns(size_t key_count)
{
    static const char *const compares[] = {
        "'target':'VERSION','version':2", "'target':'CREATE','create_revision':2",
        "'target':'MOD','result':'LESS','mod_revision':54", "'target':'VALUE','value':'valu'",
        "'target':'LEASE','lease':1"};
    const char *ops[64];
    size_t count = 0;
    for (size_t key = 0; key < key_count; key++) {
        for (size_t i = 0; i < ARRAY_LEN(methods); i++) {
            for (const char *const *option = methods[i].options; *option != NULL; option++) {
                assert_true(count < ARRAY_LEN(ops));
                ops[count++] = TEXT("{'%s':{'key':'%s',%s}}", methods[i].field, keys[key], *option);
            }
        }
    }
    for (size_t a = 0; a < count; a++) {
        for (size_t b = 0; b < count; b++) {
            add_txn(TEXT("{'success':[%s,%s]}", ops[a], ops[b]));
        }
        for (size_t i = 0; i < ARRAY_LEN(compares); i++) {
            add_txn(TEXT("{'compare':[{%s,%s}],'success':[{'request_txn':{'success':[%s]}}]}",
                         a % 2 == 0 ? ALL : "'key':'keyA'", compares[i], ops[a]));
        }
    }
}

static void list_requests(void)
{
    arena_init(&texts);
    request_count = 0;
    for (size_t i = 0; i < ARRAY_LEN(methods); i++) {
        for (size_t key = 0; key < ARRAY_LEN(keys); key++) {
            add_option_pairs(i, keys[key]);
        }
    }
    add_txns(test_is_long() ? ARRAY_LEN(keys) : 1);
    add_request(REQUEST_HASH_KV, &etcdserverpb__hash_kvrequest__descriptor, "{}");
    add_request(REQUEST_ALARM_LIST, TYPE(alarm), "{}");
    add_request(REQUEST_MEMBER_LIST, TYPE(member_list), "{}");
    add_request(REQUEST_LEASE_LIST, TYPE(lease_leases), "{}");
    add_request(REQUEST_LEASE_GRANT, TYPE(lease_grant), "{'ID':1,'TTL':60}");
    add_request(REQUEST_COMPACT, TYPE(compaction), "{'revision':40}");
    add_request(REQUEST_AUTH_STATUS, TYPE(auth_status), "{}");
    add_request(REQUEST_USER_LIST, TYPE(auth_user_list), "{}");
    add_request(REQUEST_USER_GET, TYPE(auth_user_get), "{'name':'u'}");
    add_request(REQUEST_ROLE_LIST, TYPE(auth_role_list), "{}");
    add_request(REQUEST_ROLE_GET, TYPE(auth_role_get), "{'role':'r'}");
}

/* ---- the member ------------------------------------------------------------------------------ */

static struct call *as(const char *user, struct call *call)
{
    call->request.who = (struct identity){.user = slice_str(user),
                                          .auth_revision = server_auth_revision(stage.server)};
    return call;
}

static void change(struct call *call)
{
    assert_ends(stage_submit(as("root", call)), STATUS_OK);
}

/* The keys keyA to keyZ have two versions and the lease 1. The user u may use all but the first. */
static void open_with_state(void)
{
    stage_open_follower(3, "--compaction-batch-limit=1");
    change(CALL(LEASE_GRANT, lease_grant, "{'ID':1,'TTL':60}"));
    for (int i = 0; i < 2 * 26; i++) {
        change(CALL(PUT, put, TEXT("{'key':'key%c','value':'valu','lease':1}", 'A' + i % 26)));
    }
    change(call_compact(2, false));
    change(CALL(ROLE_ADD, auth_role_add, "{'name':'r'}"));
    change(CALL(GRANT_PERMISSION, auth_role_grant_permission,
                "{'name':'r','perm':{'permType':'READWRITE','key':'keyB'," SPAN "}}"));
    static const char *const users[] = {"a", "b", "c", "root", "u"};
    for (size_t i = 0; i < ARRAY_LEN(users); i++) {
        change(
            CALL(USER_ADD, auth_user_add, TEXT("{'name':'%s','hashedPassword':'hash'}", users[i])));
        change(CALL(GRANT_ROLE, auth_user_grant_role, TEXT("{'user':'%s','role':'r'}", users[i])));
    }
    change(CALL(GRANT_ROLE, auth_user_grant_role, "{'user':'root','role':'root'}"));
    change(CALL(AUTH_ENABLE, auth_enable, "{}"));
    stage_ticks(2);
}

/* ---- operations: each returns when it is half done ------------------------------------------- */

static void hold_delete(void)
{
    stage_half_apply(as("root", CALL(DELETE_RANGE, delete_range, "{" ALL ",'prev_kv':true}")));
}

static void hold_txn(void)
{
    stage_half_apply(as(
        "root",
        CALL(TXN, txn,
             "{'success':[{'request_put':{'key':'keyA'}},{'request_put':{'key':'keya','lease':1}},"
             "{'request_delete_range':{'key':'keyB','range_end':'keya'}}]}")));
}

static void hold_revocation(void)
{
    stage_half_apply(as("root", CALL(LEASE_REVOKE, lease_revoke, "{'ID':1}")));
}

static void hold_role_deletion(void)
{
    stage_half_apply(as("root", CALL(ROLE_DELETE, auth_role_delete, "{'role':'r'}")));
}

static void hold_compaction(void)
{
    change(call_compact(39, false));
    assert_false(mvcc_is_compacted(stage.server->machine->mvcc, 39));
}

static void hold_defragmentation(void)
{
    stage_stall_disk(true);
    const struct call *call = stage_submit(as("root", CALL(DEFRAGMENT, defragment, "{}")));
    assert_int_equal(call->request.state, REQUEST_WORKING);
}

static void (*const operations[])(void) = {hold_delete,     hold_txn,
                                           hold_revocation, hold_role_deletion,
                                           hold_compaction, hold_defragmentation};

static void finish_operation(void)
{
    stage_finish_apply();
    stage_stall_disk(false);
    stage_ticks(3);
}

/* ---- results --------------------------------------------------------------------------------- */

static struct call *calls[REQUESTS_MAX];

static struct server_request *prepare(size_t at, const char *user)
{
    calls[at] = as(user, call_from_json(requests[at].kind, requests[at].type, requests[at].json));
    struct server_request *request = &calls[at]->request;
    request->is_serializable = request_type(request->kind)->way == REQUEST_AT_ONCE;
    request->flow.connection = 1; /* The operation must not wait in the same lane. */
    return request;
}

static bool is_proposed_directly(const struct server_request *request)
{
    return request_is_write(request->kind) &&
           precheck_passes(stage.server->machine, &request->who, request->kind, request->message);
}

/* Runs all requests after begin() has returned, and drops their proposals. Those that need a read index request it
 * before begin(), because they would otherwise wait for its entry. */
static void submit_all(const char *user, void (*begin)(void))
{
    raft_index read_index = stage.server->machine->applied;
    stage.drops_reads = true;
    for (size_t i = 0; i < request_count; i++) {
        const struct server_request *request = prepare(i, user);
        if (!request->is_serializable && !is_proposed_directly(request)) {
            (void)call_submit(&stage.world, calls[i]);
        }
    }
    stage_settle();
    begin();
    stage.drops_proposals = true;
    for (size_t i = 0; i < request_count; i++) {
        if (calls[i]->request.started == 0) {
            (void)call_submit(&stage.world, calls[i]);
        }
    }
    stage.drops_reads = false;
    stage_grant_read(ANN, stage.term, read_index);
    assert_true(list_empty(requests_in(stage.server, REQUEST_AWAITS_READ_INDEX)));
}

/* Hashes each status and response. A write whose proposal was dropped counts as canceled. */
static void collect(uint64_t *results)
{
    for (size_t i = 0; i < request_count; i++) {
        if (stage.drops_proposals && calls[i]->request.state == REQUEST_PROPOSED) {
            server_cancel(stage.server, &calls[i]->request, STATUS_CANCELED);
        }
    }
    stage_settle();
    for (size_t i = 0; i < request_count; i++) {
        results[i] = hash64(calls[i]->request.status, calls[i]->request.reply);
        call_free(calls[i]);
    }
    stage.drops_proposals = false;
}

static uint64_t before[REQUESTS_MAX];
static uint64_t during[REQUESTS_MAX];
static uint64_t after[REQUESTS_MAX];

static void check_reads(size_t operation, const char *user)
{
    open_with_state();
    submit_all(user, stage_settle);
    collect(before);
    submit_all(user, operations[operation]);
    finish_operation();
    collect(during);
    submit_all(user, stage_settle);
    collect(after);
    for (size_t i = 0; i < request_count; i++) {
        bool is_stale = operations[operation] == hold_role_deletion &&
                        during[i] == hash64(STATUS_AUTH_OLD_REVISION,
                                            SLICE_EMPTY); /* The client logs in again. */
        /* A write that the operation authorizes has no model: its trial may fail as its dropped entry would have. */
        bool is_unknown = before[i] == hash64(STATUS_PERMISSION_DENIED, SLICE_EMPTY) &&
                          after[i] == hash64(STATUS_CANCELED, SLICE_EMPTY);
        if (during[i] != before[i] && during[i] != after[i] && !is_stale && !is_unknown) {
            fail_msg("operation %zu, user %s: %s %s", operation, user, requests[i].type->name,
                     requests[i].json);
        }
    }
    world_check(&stage.world);
    stage_close();
}

TEST(half_done, a_read_or_a_refusal_is_that_of_the_state_before_or_after_the_operation)
{
    list_requests();
    for (size_t operation = 0; operation < ARRAY_LEN(operations); operation++) {
        check_reads(operation, "root");
        check_reads(operation, "u");
    }
    arena_fini(&texts);
}

/* Returns the digest of the rows. Without users, no token becomes stale when the role is deleted. */
static uint64_t run_writes(size_t operation, bool is_held, uint64_t *results)
{
    open_with_state();
    change(CALL(AUTH_DISABLE, auth_disable, "{}"));
    operations[operation]();
    if (!is_held) {
        finish_operation();
    }
    for (size_t i = 0; i < request_count; i++) {
        if (is_proposed_directly(prepare(i, ""))) {
            (void)call_submit(&stage.world, calls[i]);
        } else {
            server_reject(stage.server, &calls[i]->request, STATUS_CANCELED);
        }
    }
    stage_settle();
    finish_operation();
    collect(results);
    uint64_t digest = backend_digest(stage.server->machine->backend).sum;
    world_check(&stage.world);
    stage_close();
    return digest;
}

TEST(half_done, a_write_has_the_same_result_as_after_the_operation)
{
    list_requests();
    for (size_t operation = 0; operation < ARRAY_LEN(operations); operation++) {
        uint64_t digest = run_writes(operation, false, after);
        assert_int_equal(run_writes(operation, true, during), digest);
        assert_memory_equal(during, after, request_count * sizeof(after[0]));
    }
    arena_fini(&texts);
}
