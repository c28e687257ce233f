/* The requests that a half-done operation gets. Each row of requests.def must have one that succeeds. */
#include "half_done.h"

#include "base/digest.h"
#include "codec/proto/pbwire.h"
#include "machine/apply_v2.h"

#include "etcdc.pb-c.h"
#include "raft_internal.pb-c.h"

#include <inttypes.h>

/* All tests share the list, which is never freed. */
static struct arena storage;
static struct request_case cases[CASES_MAX];
static size_t case_count;

#define TYPE(name) (&etcdserverpb__##name##_request__descriptor)
#define TEXT(...) arena_printf(&storage, __VA_ARGS__)
#define ADD(kind, name, ...) add(REQUEST_##kind, TYPE(name), TEXT(__VA_ARGS__))

static void add(enum request_kind kind, const ProtobufCMessageDescriptor *type, const char *json)
{
    for (int is_root = 1; is_root >= 0; is_root--) {
        assert_true(case_count < CASES_MAX);
        cases[case_count++] = (struct request_case){
            .kind = kind, .user = is_root ? "root" : "u", .json = json, .type = type};
    }
}

/* ---- keys: every pair of options, and of Txn operations -------------------------------------- */

/* A held entry has changed the first key and not yet the second. The third does not exist before it. */
static const char *const keys[] = {"keyB", "keyZ", "keya"};

static const struct {
    enum request_kind kind;
    const ProtobufCMessageDescriptor *type;
    const char *field;
    const char *options[16];
} methods[] = {
    {REQUEST_RANGE,
     TYPE(range),
     "request_range",
     {"'serializable':true", SPAN, "'revision':1", "'revision':28", "'revision':55", "'limit':2",
      "'keys_only':true", "'count_only':true", "'sort_target':'VERSION'", "'sort_order':'DESCEND'",
      "'min_create_revision':3", "'max_create_revision':20", "'min_mod_revision':30",
      "'max_mod_revision':54"}},
    {REQUEST_PUT,
     TYPE(put),
     "request_put",
     {"'value':'more'", "'prev_kv':true", "'ignore_value':true", "'ignore_lease':true", "'lease':1",
      "'lease':9"}},
    {REQUEST_DELETE_RANGE,
     TYPE(delete_range),
     "request_delete_range",
     {"'prev_kv':true", SPAN, "'range_end':'AA=='"}},
};

static bool has_option(size_t method, const char *field)
{
    for (const char *const *option = methods[method].options; *option != NULL; option++) {
        if (strstr(*option, formatted("'%s':", field)) != NULL) {
            return true;
        }
    }
    return strcmp(field, "key") == 0;
}

static void add_option_pairs(size_t method, const char *key)
{
    enum request_kind kind = methods[method].kind;
    const ProtobufCMessageDescriptor *type = methods[method].type;
    for (const char *const *a = methods[method].options; *a != NULL; a++) {
        add(kind, type, TEXT("{'key':'%s',%s}", key, *a));
        for (const char *const *b = a + 1; *b != NULL; b++) {
            if (strncmp(*a, *b, strcspn(*a, ":")) == 0) {
                continue;
            }
            add(kind, type, TEXT("{'key':'%s',%s,%s}", key, *a, *b));
            /* Most options of a Range matter only for several keys. */
            if (kind == REQUEST_RANGE && strcmp(*a, SPAN) != 0 && strcmp(*b, SPAN) != 0) {
                add(kind, type, TEXT("{'key':'%s'," SPAN ",%s,%s}", key, *a, *b));
            }
        }
    }
}

static void add_txn(const char *json)
{
    bool writes = strstr(json, "request_put") != NULL || strstr(json, "request_delete") != NULL;
    add(writes ? REQUEST_TXN : REQUEST_TXN_READ, TYPE(txn), json);
}

static void add_txns(void)
{
    static const char *const compares[] = {
        "'target':'VERSION','version':2", "'target':'CREATE','create_revision':3",
        "'target':'MOD','result':'LESS','mod_revision':55", "'target':'VALUE','value':'valu'",
        "'target':'LEASE','lease':1"};
    const char *ops[80];
    size_t count = 0;
    for (size_t key = 0; key < ARRAY_LEN(keys); key++) {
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
        for (size_t i = 0; i < 2 * ARRAY_LEN(compares); i++) {
            add_txn(TEXT("{'compare':[{'key':'keyB',%s%s}],"
                         "'success':[{'request_txn':{'success':[%s]}}],'failure':[%s]}",
                         i % 2 == 0 ? SPAN "," : "", compares[i / 2], ops[a],
                         ops[(a + 1) % count]));
        }
    }
}

static void add_combinations(void)
{
    size_t first = case_count;
    for (size_t i = 0; i < ARRAY_LEN(methods); i++) {
        for (size_t key = 0; key < ARRAY_LEN(keys); key++) {
            add_option_pairs(i, keys[key]);
        }
    }
    add_txns();
    for (size_t i = first; i < case_count; i++) {
        cases[i].is_combination = true;
    }
}

/* ---- the other kinds ------------------------------------------------------------------------- */

static void add_leases(void)
{
    ADD(LEASE_LIST, lease_leases, "{}");
    ADD(LEASE_GRANT, lease_grant, "{'ID':4,'TTL':60}");
    ADD(LEASE_GRANT, lease_grant, "{'ID':1,'TTL':60}");
    ADD(LEASE_CHECKPOINT, lease_checkpoint, "{'checkpoints':[{'ID':1,'remaining_TTL':30}]}");
    for (int id = 1; id <= 4; id++) {
        ADD(LEASE_RENEW, lease_keep_alive, "{'ID':%d}", id);
        ADD(LEASE_TIME_TO_LIVE, lease_time_to_live, "{'ID':%d}", id);
        ADD(LEASE_TIME_TO_LIVE, lease_time_to_live, "{'ID':%d,'keys':true}", id);
        ADD(LEASE_REVOKE, lease_revoke, "{'ID':%d}", id);
        ADD(PUT, put, "{'key':'keyB','lease':%d}", id);
        ADD(TXN, txn, "{'success':[{'request_put':{'key':'keyB','lease':%d}}]}", id);
    }
}

static void add_auth(void)
{
    ADD(AUTH_STATUS, auth_status, "{}");
    ADD(USER_LIST, auth_user_list, "{}");
    for (const char *name = "abcu"; *name != 0; name++) {
        ADD(USER_GET, auth_user_get, "{'name':'%c'}", *name);
    }
    ADD(ROLE_LIST, auth_role_list, "{}");
    ADD(ROLE_GET, auth_role_get, "{'role':'r'}");
    ADD(AUTHENTICATE, internal_authenticate, "{'name':'u','simple_token':'letters'}");
    ADD(AUTH_ENABLE, auth_enable, "{}");
    ADD(AUTH_DISABLE, auth_disable, "{}");
    ADD(USER_ADD, auth_user_add, "{'name':'new','hashedPassword':'hash'}");
    ADD(USER_DELETE, auth_user_delete, "{'name':'u'}");
    ADD(USER_PASSWORD, auth_user_change_password, "{'name':'u','hashedPassword':'more'}");
    ADD(GRANT_ROLE, auth_user_grant_role, "{'user':'u','role':'root'}");
    ADD(REVOKE_ROLE, auth_user_revoke_role, "{'name':'u','role':'r'}");
    ADD(ROLE_ADD, auth_role_add, "{'name':'new'}");
    ADD(ROLE_ADD, auth_role_add, "{'name':'r'}");
    ADD(ROLE_DELETE, auth_role_delete, "{'role':'r'}");
    ADD(GRANT_PERMISSION, auth_role_grant_permission, "{'name':'r','perm':{'key':'keyA'}}");
    ADD(REVOKE_PERMISSION, auth_role_revoke_permission, "{'role':'r','key':'keyB'," SPAN "}");
}

static void add_cluster(void)
{
    raft_id learner = fake.of[CAT].id;
    const char *urls = "'peerURLs':['http://10.0.1.9:2380']";
    ADD(MEMBER_LIST, member_list, "{}");
    ADD(MEMBER_ADD, member_add, "{%s}", urls);
    ADD(REPLICA_ADD, member_add, "{%s}", urls);
    ADD(MEMBER_UPDATE, member_update, "{'ID':'%" PRIu64 "',%s}", learner, urls);
    ADD(MEMBER_PROMOTE, member_promote, "{'ID':'%" PRIu64 "'}", learner);
    ADD(MEMBER_REMOVE, member_remove, "{'ID':'%" PRIu64 "'}", fake.of[BOB].id);
    ADD(MOVE_LEADER, move_leader, "{'targetID':'%" PRIu64 "'}", fake.of[SELF].id);
    ADD(DOWNGRADE, downgrade, "{'action':'CANCEL'}");
    ADD(DOWNGRADE, downgrade, "{'action':'ENABLE','version':'3.6'}");
    add(REQUEST_VERSION_SET, &membershippb__cluster_version_set_request__descriptor,
        "{'ver':'3.7.0'}");
    add(REQUEST_DOWNGRADE_SET, &membershippb__downgrade_info_set_request__descriptor, "{}");
    add(REQUEST_ATTRIBUTES_SET, &membershippb__cluster_member_attr_set_request__descriptor,
        TEXT("{'member_ID':'%" PRIu64 "','member_attributes':{'name':'cat'}}", learner));
}

static void add_maintenance(void)
{
    ADD(STATUS, status, "{}");
    ADD(HASH, hash, "{}");
    add(REQUEST_HASH_KV, &etcdserverpb__hash_kvrequest__descriptor, "{}");
    add(REQUEST_HASH_KV, &etcdserverpb__hash_kvrequest__descriptor, "{'revision':39}");
    ADD(DEFRAGMENT, defragment, "{}");
    ADD(COMPACT, compaction, "{'revision':40,'physical':true}");
    ADD(COMPACT, compaction, "{'revision':55}");
    ADD(ALARM_LIST, alarm, "{}");
    ADD(ALARM, alarm, "{'action':'ACTIVATE','memberID':1,'alarm':'NOSPACE'}");
    add(REQUEST_TIMES, &etcdcpb__points_request__descriptor, "{}");
    add(REQUEST_PREFIXES, &etcdcpb__prefixes_request__descriptor, "{'key':'keyB'," SPAN "}");
    /* The paths are /1/ and /1/a. */
    add(REQUEST_V2_READ, &etcdserverpb__request__descriptor, "{'Method':'GET','Path':'LzEv'}");
    add(REQUEST_V2, &etcdserverpb__request__descriptor, "{'Method':'PUT','Path':'LzEvYQ=='}");
}

struct request_case *cases_list(size_t *count_out)
{
    if (case_count == 0) {
        arena_init(&storage);
        add_leases();
        add_auth();
        add_cluster();
        add_maintenance();
        add_combinations();
    }
    *count_out = case_count;
    return cases;
}

struct call *case_call(struct request_case *which)
{
    if (which->decoded == NULL) {
        which->decoded = call_from_json(which->kind, which->type, which->json);
    }
    struct call *call = NEW(struct call);
    arena_init(&call->arena);
    call->request = which->decoded->request;
    call->request.arena = &call->arena;
    call->request.is_serializable =
        request_type(which->kind)->way == REQUEST_AT_ONCE ||
        (!request_is_write(which->kind) && strstr(which->json, "serializable") != NULL);
    return as_user(which->user, call);
}

bool case_changes_member(const struct request_case *which)
{
    uint64_t kinds = KIND(DEFRAGMENT) | KIND(MOVE_LEADER) | KIND(DOWNGRADE);
    if (which->kind == REQUEST_ALARM_LIST) {
        return true; /* It appends an entry. */
    }
    return strcmp(which->user, "root") == 0 &&
           (request_changes_members(which->kind) || (kinds >> which->kind & 1) != 0);
}

/* ---- responses ------------------------------------------------------------------------------- */

#define FIELD(number) (UINT64_C(1) << (number))

static const uint64_t varying_fields[REQUEST_KIND_COUNT] = {
    [REQUEST_LEASE_RENEW] = FIELD(1),                  /* The header is from before the renewal. */
    [REQUEST_LEASE_TIME_TO_LIVE] = FIELD(3),           /* the remaining time */
    [REQUEST_STATUS] = FIELD(3) | FIELD(5) | FIELD(9), /* sizes, and the commit index */
    [REQUEST_TIMES] = ~(FIELD(1) | FIELD(2)),
};

uint64_t reply_digest(const struct server_request *request)
{
    if (request->kind == REQUEST_V2 || request->kind == REQUEST_V2_READ) {
        const struct v2_response *response = (const void *)request->reply.data;
        return hash64(response->index, response->text);
    }
    uint64_t digest = 0;
    struct pbwire_iter fields = pbwire_iter_init(request->reply);
    for (struct pbwire_field field; pbwire_next(&fields, &field);) {
        if (field.number >= 64 || (varying_fields[request->kind] & FIELD(field.number)) == 0) {
            digest =
                hash64(digest + field.number, field.type == PBWIRE_BYTES
                                                  ? field.bytes
                                                  : slice_of(&field.value, sizeof(field.value)));
        }
    }
    return digest;
}

/* ---- completeness ---------------------------------------------------------------------------- */

TEST(half_done, every_option_has_a_case)
{
    for (size_t i = 0; i < ARRAY_LEN(methods); i++) {
        const ProtobufCMessageDescriptor *type = methods[i].type;
        for (unsigned field = 0; field < type->n_fields; field++) {
            if (!has_option(i, type->fields[field].name)) {
                fail_msg("%s.%s has no case", type->name, type->fields[field].name);
            }
        }
    }
}

static bool first_case_succeeds(enum request_kind kind)
{
    for (size_t i = 0; i < case_count; i++) {
        if (cases[i].kind == kind) {
            const struct call *call = stage_submit(case_call(&cases[i]));
            for (unsigned ticks = 0; call->done == 0 && ticks < 10; ticks++) {
                stage_ticks(1);
            }
            return call->done == 1 && call->request.status == STATUS_OK;
        }
    }
    return false;
}

TEST(half_done, every_kind_of_request_has_a_case_that_succeeds)
{
    open_with_state(SELF);
    (void)cases_list(&(size_t){0});
    for (enum request_kind kind = 0; kind < REQUEST_KIND_COUNT; kind++) {
        if (first_case_succeeds(kind)) {
            continue;
        }
        stage_close(); /* An earlier case may have deleted what this one needs. */
        open_with_state(SELF);
        if (!first_case_succeeds(kind)) {
            fail_msg("%s has no case, or its first one fails", request_kind_name(kind));
        }
    }
    stage_close();
}
