/* What single entries do to the machine. They are written in JSON, with ' for ". In base64, the keys a, b and c are
 * YQ==, Yg== and Yw==. */
#include "machine/machine_fixture.h"

#include "codec/json/pbjson.h"
#include "machine/apply_v2.h"
#include "machine/prefetch.h"
#include "state/rule.h"
#include "storage/bolt/bolt.h"

typedef Etcdserverpb__InternalRaftRequest Entry;

#define AS_ROOT "'header':{'username':'root'},"

static void setup(struct world *w)
{
    world_open(w, sim_disk_new(), "/a");
}

static void teardown(struct world *w)
{
    struct disk *disk = w->manual.env.disk;
    world_close(w);
    sim_disk_free(&disk);
}

static Entry *entry_of(struct world *w, const char *fields)
{
    char *json = arena_printf(&w->arena, "{%s}", fields);
    Entry *entry = NULL;
    for (char *quote = strchr(json, '\''); quote != NULL; quote = strchr(quote, '\'')) {
        *quote = '"';
    }
    assert_int_equal(pbjson_decode(&w->arena, &etcdserverpb__internal_raft_request__descriptor,
                                   slice_str(json), &entry, NULL),
                     ERR_OK);
    return entry;
}

static enum status status_of(struct world *w, const Entry *entry)
{
    unsigned done = w->done;
    assert_true(world_apply(w, entry, UINT64_MAX));
    assert_int_equal(w->done, done + 1);
    return w->status;
}

static void must_apply(struct world *w, const char *fields)
{
    assert_int_equal(status_of(w, entry_of(w, fields)), STATUS_OK);
}

/* ---- users and roles ------------------------------------------------------------------------- */

/* Returns the roles of user "u", and the permissions of role "r" as in "Ra Wac". "-": there is no such row. */
static const char *auth_text(struct world *w)
{
    const Authpb__User *user = auth_user(w->machine->auth, SLICE("u"));
    const Authpb__Role *role = auth_role(w->machine->auth, SLICE("r"));
    struct buf out = {0};
    buf_append_str(&out, user == NULL ? "- " : "");
    for (size_t i = 0; user != NULL && i < user->n_roles; i++) {
        buf_printf(&out, "%s ", user->roles[i]);
    }
    buf_append_str(&out, role == NULL ? "| -" : "|");
    for (size_t i = 0; role != NULL && i < role->n_keypermission; i++) {
        const Authpb__Permission *one = role->keypermission[i];
        buf_append_str(&out, one->permtype == AUTHPB__PERMISSION__TYPE__READ ? " R" : " W");
        buf_append_slice(&out, pb_bytes(one->key));
        buf_append_slice(&out, pb_bytes(one->range_end));
    }
    const char *text = arena_printf(&w->arena, "%s", buf_cstr(&out));
    buf_fini(&out);
    return text;
}

#define GRANT(fields) "'auth_role_grant_permission':{'name':'r','perm':{" fields "}}"
#define REVOKE(fields) "'auth_role_revoke_permission':{'role':'r'," fields "}"
#define A_TO_C "'key':'YQ==','range_end':'Yw=='"
#define AS_UPSTREAM "'header':{'dialect':2}," /* DIALECT_UPSTREAM + 1 */

TEST(entry, the_auth_revision_counts_exactly_the_changes_of_users_and_roles)
{
    static const struct {
        const char *entry;
        enum status status;
        const char *after; /* NULL: nothing changes */
    } steps[] = {
        {"'auth_user_add':{}", STATUS_USER_EMPTY, NULL},
        {"'auth_user_grant_role':{'user':'u','role':'root'}", STATUS_USER_NOT_FOUND, NULL},
        {"'auth_user_add':{'name':'u'}", STATUS_OK, "| -"},
        {"'auth_user_add':{'name':'u'}", STATUS_USER_EXISTS, NULL},
        {"'auth_user_grant_role':{'user':'u','role':'r'}", STATUS_ROLE_NOT_FOUND, NULL},
        {"'auth_user_grant_role':{'user':'u','role':'root'}", STATUS_OK, "root | -"},
        {GRANT(A_TO_C), STATUS_ROLE_NOT_FOUND, NULL},
        {"'auth_role_add':{}", STATUS_ROLE_EMPTY, NULL},
        {"'auth_role_add':{'name':'r'}", STATUS_OK, "root |"},
        {"'auth_role_add':{'name':'r'}", STATUS_ROLE_EXISTS, NULL},
        {"'auth_user_grant_role':{'user':'u','role':'r'}", STATUS_OK, "r root |"},
        {"'auth_user_grant_role':{'user':'u','role':'r'}", STATUS_OK, NULL},
        {"'auth_user_revoke_role':{'name':'u','role':'root'}", STATUS_OK, "r |"},
        {"'auth_user_revoke_role':{'name':'u','role':'root'}", STATUS_ROLE_NOT_GRANTED, NULL},
        {GRANT("'key':'Yw==','range_end':'YQ=='"), STATUS_INVALID_AUTH_MANAGEMENT, NULL},
        {GRANT("'key':'Yg=='"), STATUS_OK, "r | Rb"},
        {GRANT(A_TO_C), STATUS_OK, "r | Rac Rb"},
        {GRANT("'key':'YQ=='"), STATUS_OK, "r | Ra Rac Rb"},
        {GRANT("'permType':1," A_TO_C), STATUS_OK, "r | Ra Wac Rb"},
        {AS_UPSTREAM GRANT(A_TO_C), STATUS_PERMISSION_KEPT, "r | Ra Wac Rac Rb"},
        {AS_UPSTREAM GRANT("'permType':1,'key':'Yg=='"), STATUS_OK, "r | Ra Wac Rac Wb"},
        {REVOKE(A_TO_C), STATUS_OK, "r | Ra Wb"},
        {REVOKE("'key':'Yw=='"), STATUS_PERMISSION_NOT_GRANTED, NULL},
        {"'auth_role_delete':{'role':'r'}", STATUS_OK, "| -"},
        {"'auth_role_delete':{'role':'r'}", STATUS_ROLE_NOT_FOUND, NULL},
        {"'auth_enable':{}", STATUS_ROOT_USER_NOT_FOUND, NULL},
        {"'auth_user_add':{'name':'root'}", STATUS_OK, "| -"},
        {"'auth_enable':{}", STATUS_ROOT_WITHOUT_ROLE, NULL},
        {"'auth_user_grant_role':{'user':'root','role':'root'}", STATUS_OK, "| -"},
        {"'auth_enable':{}", STATUS_OK, NULL},
        {"'auth_user_delete':{'name':'u'}", STATUS_USER_EMPTY, NULL},
        {AS_ROOT "'auth_user_delete':{'name':'u'}", STATUS_OK, "- | -"},
        {"'authenticate':{'name':'u'}", STATUS_AUTH_FAILED, NULL},
        {AS_ROOT "'auth_user_delete':{'name':'root'}", STATUS_INVALID_AUTH_MANAGEMENT, NULL},
        {AS_ROOT "'auth_role_delete':{'role':'root'}", STATUS_INVALID_AUTH_MANAGEMENT, NULL},
        {AS_ROOT "'auth_user_revoke_role':{'name':'root','role':'root'}",
         STATUS_INVALID_AUTH_MANAGEMENT, NULL},
        {AS_ROOT "'auth_disable':{}", STATUS_OK, "- | -"},
        {"'auth_disable':{}", STATUS_OK, NULL},
        {"'auth_user_delete':{'name':'root'}", STATUS_OK, "- | -"},
    };
    struct world w;
    setup(&w);
    for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
        const char *want = steps[i].after == NULL ? auth_text(&w) : steps[i].after;
        uint64_t revision = auth_revision(w.machine->auth) + (steps[i].after != NULL);
        assert_int_equal(status_of(&w, entry_of(&w, steps[i].entry)), steps[i].status);
        assert_string_equal(auth_text(&w), want);
        assert_int_equal(auth_revision(w.machine->auth), revision);
    }
    teardown(&w);
}

TEST(entry, a_password_is_hashed_only_if_the_entry_has_no_hash)
{
    struct world w;
    setup(&w);
    must_apply(&w,
               "'auth_user_add':{'name':'u','password':'plain','hashedPassword':'YWJj\\r\\nZA=='}");
    assert_true(slice_eq_str(pb_bytes(auth_user(w.machine->auth, SLICE("u"))->password), "abcd"));
    must_apply(&w, "'auth_user_change_password':{'name':'u','password':'plain'}");
    assert_true(
        slice_starts(pb_bytes(auth_user(w.machine->auth, SLICE("u"))->password), SLICE("$2a$10$")));
    teardown(&w);
}

TEST(entry, a_name_may_be_as_long_as_a_key_of_the_database)
{
    static const char *const kinds[] = {"auth_user_add", "auth_role_add"};
    struct world w;
    setup(&w);
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
        for (int excess = 0; excess <= 1; excess++) {
            char *fields = arena_printf(&w.arena, "'%s':{'name':'%0*d'}", kinds[i],
                                        (int)BOLT_KEY_MAX + excess, 0);
            assert_int_equal(status_of(&w, entry_of(&w, fields)),
                             excess == 0 ? STATUS_OK : STATUS_NAME_TOO_LONG);
        }
    }
    teardown(&w);
}

TEST(entry, a_write_under_a_name_that_is_not_utf8_forces_a_snapshot_only_if_the_user_is_gone)
{
    char name[] = "\xe9";
    struct world w;
    setup(&w);
    Entry *put = entry_of(&w, "'header':{},'put':{'key':'YQ=='}");
    Entry *add = entry_of(&w, "'auth_user_add':{}");
    put->header->username = add->auth_user_add->name = name;
    assert_int_equal(status_of(&w, put), STATUS_OK);
    assert_int_equal(w.machine->no_replay_index, 1);
    assert_int_equal(status_of(&w, add), STATUS_OK);
    assert_int_equal(status_of(&w, put), STATUS_OK);
    assert_int_equal(w.machine->no_replay_index, 2);
    teardown(&w);
}

/* ---- keys and leases ------------------------------------------------------------------------- */

TEST(entry, a_read_that_upstream_has_proposed_is_skipped)
{
    struct world w;
    setup(&w);
    assert_true(world_apply(&w, entry_of(&w, AS_ROOT "'auth_user_list':{}"), UINT64_MAX));
    assert_int_equal(w.machine->applied, 1);
    assert_int_equal(w.done, 0);
    teardown(&w);
}

TEST(entry, a_revocation_deletes_the_keys_of_its_lease_even_if_the_store_lacks_one)
{
    struct world w;
    struct mvcc_row row;
    setup(&w);
    must_apply(&w, "'lease_grant':{'ID':7,'TTL':10}");
    must_apply(&w, "'put':{'key':'Yg==','lease':7}");
    must_apply(&w, "'put':{'key':'Yw=='}");
    lessor_attach(w.machine->lessor, SLICE("a"), 7);
    assert_true(world_apply(&w, entry_of(&w, "'lease_revoke':{'ID':7}"), 10000));
    assert_false(lessor_has(w.machine->lessor, 7));
    assert_false(mvcc_get(w.machine->mvcc, SLICE("b"), &row));
    assert_true(mvcc_get(w.machine->mvcc, SLICE("c"), &row));
    teardown(&w);
}

static void count_call(void *calls)
{
    ++*(unsigned *)calls;
}

TEST(entry, only_the_write_of_a_rule_calls_its_listener)
{
    struct world w;
    unsigned calls = 0;
    setup(&w);
    machine_on_rule_change(w.machine, count_call, &calls);
    Entry *entry = entry_of(&w, "'put':{}");
    entry->put->key = pb_binary(SLICE(RULE_PREFIX "a"));
    assert_int_equal(status_of(&w, entry), STATUS_OK);
    assert_int_equal(calls, 1);
    must_apply(&w, "'put':{'key':'YQ=='}");
    assert_int_equal(calls, 1);
    teardown(&w);
}

TEST(entry, compares_are_predicted_to_fail_if_one_does_and_to_hold_if_all_do)
{
    static const char *const compares[] = {
        [COMPARE_FAILS] = "'key':'YQ==','version':2",
        [COMPARE_HOLDS] = "'key':'YQ==','target':'VALUE','value':'Yg=='",
        [COMPARE_NOT_KNOWN] = A_TO_C,
    };
    struct world w;
    setup(&w);
    must_apply(&w, "'put':{'key':'YQ==','value':'Yg=='}");
    for (size_t a = 0; a < ARRAY_LEN(compares); a++) {
        for (size_t b = 0; b < ARRAY_LEN(compares); b++) {
            char *fields =
                arena_printf(&w.arena, "'txn':{'compare':[{%s},{%s}]}", compares[a], compares[b]);
            enum compare_guess guess = txn_exec_predict(w.machine->mvcc, entry_of(&w, fields)->txn);
            assert_int_equal(guess == COMPARE_FAILS, a == COMPARE_FAILS || b == COMPARE_FAILS);
            assert_int_equal(guess == COMPARE_HOLDS, a == COMPARE_HOLDS && b == COMPARE_HOLDS);
        }
    }
    teardown(&w);
}

static uint64_t keys_prefetched(struct world *w, enum request_kind kind, const void *message)
{
    struct prefetch prefetch = {.keys_left = 100};
    prefetch_request(w->machine, kind, message, &prefetch);
    read_list_fini(&prefetch.cold);
    return 100 - prefetch.keys_left;
}

TEST(entry, a_deletion_prefetches_its_keys_only_for_prev_kv)
{
    struct world w;
    setup(&w);
    must_apply(&w, "'put':{'key':'YQ=='}");
    must_apply(&w, "'put':{'key':'Yg=='}");
    Entry *entry = entry_of(&w, "'delete_range':{" A_TO_C "}");
    assert_int_equal(keys_prefetched(&w, REQUEST_DELETE_RANGE, entry->delete_range), 0);
    entry->delete_range->prev_kv = true;
    assert_true(keys_prefetched(&w, REQUEST_DELETE_RANGE, entry->delete_range) >= 2);
    teardown(&w);
}

/* ---- the v2 API ------------------------------------------------------------------------------ */

TEST(entry, v2_attributes_of_an_unknown_member_are_not_stored)
{
    struct world w;
    struct slice reply;
    setup(&w);
    Entry *entry = entry_of(&w, "'v2':{'Method':'PUT'}");
    entry->v2->has_id = entry->v2->has_path = entry->v2->has_val = true;
    entry->v2->path = pb_binary(SLICE("/0/members/9/attributes"));
    entry->v2->val = pb_binary(SLICE("{\"name\":\"n\",\"clientURLs\":[\"http://n:2379\"]}"));
    assert_true(world_apply(&w, entry->v2, UINT64_MAX));
    assert_null(member_set_find(w.machine->members, 9));
    assert_true(machine_read_v2(w.machine, entry->v2, false, &w.arena, &reply));
    assert_int_equal(((const struct v2_response *)(const void *)reply.data)->error,
                     V2_KEY_NOT_FOUND);
    teardown(&w);
}
