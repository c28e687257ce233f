/* server/request/auth.c and submit.c: identities, the lifetime of tokens, and when a refusal is certain. */
#include "stage.h"

#include "server/request/tokens.h"

#include "raft_internal.pb-c.h"

static struct call *as(const char *user, struct call *call)
{
    call->request.who = (struct identity){.user = slice_str(user),
                                          .auth_revision = server_auth_revision(stage.server)};
    return stage_submit(call);
}

static void change(struct call *call)
{
    assert_ends(as("root", call), STATUS_OK);
}

/* The user u may use the key "mine". */
static void open_with_users(void)
{
    stage_open_follower(3, NULL);
    change(CALL(USER_ADD, auth_user_add, "{'name':'root','hashedPassword':'aGFzaA=='}"));
    change(CALL(USER_ADD, auth_user_add, "{'name':'u','hashedPassword':'aGFzaA=='}"));
    change(CALL(ROLE_ADD, auth_role_add, "{'name':'root'}"));
    change(CALL(ROLE_ADD, auth_role_add, "{'name':'r'}"));
    change(CALL(GRANT_ROLE, auth_user_grant_role, "{'user':'root','role':'root'}"));
    change(CALL(GRANT_ROLE, auth_user_grant_role, "{'user':'u','role':'r'}"));
    change(CALL(GRANT_PERMISSION, auth_role_grant_permission,
                "{'name':'r','perm':{'permType':'READWRITE','key':'mine'}}"));
    change(CALL(AUTH_ENABLE, auth_enable, "{}"));
}

static struct slice login(const char *user, bool hides_random_part)
{
    char random_part[TOKEN_DIGEST_LEN + 1] = "letters";
    char json[128];
    if (hides_random_part) {
        tokens_digest(SLICE("letters"), random_part);
    }
    snprintf(json, sizeof(json), "{'name':'%s','simple_token':'%s'}", user, random_part);
    struct call *call = CALL(AUTHENTICATE, internal_authenticate, json);
    call->request.letters = hides_random_part ? "letters" : NULL;
    const ProtobufCMessageDescriptor *type = &etcdserverpb__authenticate_response__descriptor;
    assert_non_null(strstr(reply_as_json(stage_submit(call), type), "token"));
    return slice_str(((Etcdserverpb__AuthenticateResponse *)call_reply(call, type))->token);
}

/* Returns the token's user, or "invalid". */
static const char *user_of(struct slice token)
{
    static char name[16];
    struct identity who = {.is_member = true};
    struct arena arena;
    arena_init(&arena);
    enum status status = server_identify(stage.server, token, &arena, &who);
    assert_false(who.is_member);
    assert_int_equal(who.auth_revision, who.user.len > 0 ? server_auth_revision(stage.server) : 0);
    snprintf(name, sizeof(name), "%s",
             who.user.len > 0 ? arena_strndup(&arena, (const char *)who.user.data, who.user.len)
                              : "");
    arena_fini(&arena);
    return status == STATUS_INVALID_AUTH_TOKEN ? "invalid" : name;
}

TEST(auth, a_token_ends_with_its_password_its_user_authentication_or_a_gap_in_the_log)
{
    open_with_users();
    struct slice root = login("root", false);
    struct slice token = login("u", true);
    assert_string_equal(user_of(token), "u");
    assert_string_equal(user_of(SLICE_EMPTY), "");
    change(CALL(USER_PASSWORD, auth_user_change_password, "{'name':'u','hashedPassword':'bmV3'}"));
    assert_string_equal(user_of(token), "invalid");
    token = login("u", true);
    assert_true(server_has_user(stage.server, SLICE("u")));
    change(CALL(USER_DELETE, auth_user_delete, "{'name':'u'}"));
    assert_string_equal(user_of(token), "invalid");

    server__auth_installed(stage.server, server_auth_revision(stage.server));
    assert_string_equal(user_of(root), "root");
    server__auth_installed(stage.server, server_auth_revision(stage.server) - 1);
    assert_string_equal(user_of(root), "invalid");
    root = login("root", true);
    change(CALL(AUTH_DISABLE, auth_disable, "{}"));
    assert_string_equal(user_of(root), "");
    change(CALL(AUTH_ENABLE, auth_enable, "{}"));
    assert_string_equal(user_of(root), "invalid");
    stage_close();
}

TEST(auth, a_token_is_early_only_if_it_names_an_entry_that_is_not_applied_yet)
{
    char next[32];
    open_with_users();
    assert_false(server_token_is_early(stage.server, login("u", true)));
    snprintf(next, sizeof(next), "a.%u", (unsigned)stage.server->machine->applied);
    assert_true(server_token_is_early(stage.server, slice_str(next)));
    assert_false(server_token_is_early(stage.server, SLICE("999")));
    assert_false(server_token_is_early(stage.server, SLICE("a.999x")));

    assert_true(server_hides_tokens(stage.server));
    fake.of[BOB].family = PEER_UNIDENTIFIED;
    assert_false(server_hides_tokens(stage.server));
    fake.of[BOB].family = PEER_UPSTREAM;
    assert_false(server_hides_tokens(stage.server));
    stage_close();
}

TEST(auth, a_signed_token_outlasts_a_restart_but_not_its_key)
{
    static const char flag[] = "--auth-token=jwt,sign-method=HS256,priv-key=/key";
    struct buf token = {0};
    open_with_users();
    assert_int_equal(disk_write_file(stage.disk, "/key", SLICE("one"), NULL), ERR_OK);
    stage_restart(flag);
    stage_elect(ANN);
    char simple[32];
    snprintf(simple, sizeof(simple), "letters.%u", (unsigned)stage.server->machine->applied);
    assert_false(server_token_is_early(stage.server, slice_str(simple)));
    buf_append_slice(&token, login("u", false));
    assert_string_equal(user_of(slice_str(simple)), "invalid");
    stage_restart(flag);
    assert_string_equal(user_of(buf_slice(&token)), "u");

    assert_int_equal(disk_unlink(stage.disk, "/key", NULL), ERR_OK);
    stage_ticks(110);
    assert_int_equal(disk_write_file(stage.disk, "/key", SLICE_EMPTY, NULL), ERR_OK);
    stage_ticks(160);
    assert_string_equal(user_of(buf_slice(&token)), "u");
    assert_int_equal(disk_write_file(stage.disk, "/key", SLICE("two"), NULL), ERR_OK);
    stage_ticks(110);
    assert_string_equal(user_of(buf_slice(&token)), "invalid");
    assert_int_equal(stage_logged("failed to reload the key"), 2);
    assert_int_equal(stage_logged("reloaded the JWT key"), 1);

    stage_stall_disk(true);
    server_reload(stage.server);
    server_reload(stage.server);
    server_stop(stage.server, world_on_stopped, &stage.world);
    assert_false(requests_are_idle(stage.server));
    stage_stall_disk(false);
    server_reload(stage.server);
    assert_true(requests_are_idle(stage.server));
    buf_fini(&token);
    stage_close();
}

static void count_change(void *ctx, bool has_gap)
{
    ((unsigned *)ctx)[has_gap]++;
}

TEST(auth, streams_hear_of_each_change_of_users_and_of_no_other_entry)
{
    unsigned counts[2] = {0};
    open_with_users();
    server_on_auth_change(stage.server, count_change, counts);
    change(call_put("k", "v"));
    (void)login("u", true);
    change(CALL(REVOKE_ROLE, auth_user_revoke_role, "{'name':'u','role':'r'}"));
    server__auth_installed(stage.server, 1);
    assert_int_equal(counts[false], 1);
    assert_int_equal(counts[true], 1);
    stage_close();
}

TEST(auth, users_and_roles_are_read_as_stored_but_root_may_do_everything)
{
    struct slice hash = SLICE_EMPTY;
    open_with_users();
    assert_replies(as("root", CALL(AUTH_STATUS, auth_status, "{}")), auth_status,
                   "{'enabled':true,'authRevision':'8'}");
    assert_replies(as("root", CALL(USER_LIST, auth_user_list, "{}")), auth_user_list,
                   "{'users':['root','u']}");
    assert_replies(as("u", CALL(USER_GET, auth_user_get, "{'name':'u'}")), auth_user_get,
                   "{'roles':['r']}");
    assert_replies(as("u", CALL(ROLE_GET, auth_role_get, "{'role':'r'}")), auth_role_get,
                   "{'perm':[{'permType':'READWRITE','key':'mine'}]}");
    assert_replies(as("root", CALL(ROLE_GET, auth_role_get, "{'role':'root'}")), auth_role_get,
                   "{'perm':[{'permType':'READWRITE','range_end':'AA=='}]}");
    for (char json[] = "{'name':'a'}"; json[9] < 'q'; json[9]++) {
        change(CALL(ROLE_ADD, auth_role_add, json));
    }
    struct call *list = as("root", CALL(ROLE_LIST, auth_role_list, "{}"));
    assert_replies(
        list, auth_role_list,
        "{'roles':['a','b','c','d','e','f','g','h','i','j','k','l','m','n','o','p','r','root']}");
    change(CALL(USER_ADD, auth_user_add, "{'name':'n','options':{'no_password':true}}"));
    assert_int_equal(server_password(stage.server, "n", &list->arena, &hash),
                     STATUS_NO_PASSWORD_USER);
    assert_int_equal(server_password(stage.server, "x", &list->arena, &hash), STATUS_AUTH_FAILED);
    assert_int_equal(server_password(stage.server, "u", &list->arena, &hash), STATUS_OK);
    assert_true(slice_eq_str(hash, "hash"));
    struct identity self = server_own_identity(stage.server);
    assert_true(slice_eq_str(self.user, "root"));
    assert_int_equal(self.auth_revision, server_auth_revision(stage.server));
    stage_close();
}

TEST(auth, a_user_is_refused_only_after_a_read_index_and_leaves_no_entry)
{
    open_with_users();
    raft_index last = stage_raft().last_index;
    stage.drops_reads = true;
    assert_ends(as("", call_put("k", "v")), STATUS_USER_EMPTY);
    assert_ends(as("", call_get("k")), STATUS_USER_EMPTY);
    assert_ends(as("u", CALL(MEMBER_REMOVE, member_remove, "{'ID':1}")), STATUS_PERMISSION_DENIED);
    assert_ends(as("u", CALL(DEFRAGMENT, defragment, "{}")), STATUS_PERMISSION_DENIED);
    assert_ends(as("u", call_compact(1, false)), STATUS_PERMISSION_DENIED);
    const struct call *calls[] = {
        as("u", CALL(TXN, txn, "{'success':[{'request_put':{'key':'your'}}]}")),
        as("u", call_put("k", "v")), as("u", call_get("k")),
        as("u", CALL(USER_LIST, auth_user_list, "{}")),
        as("u", CALL(ROLE_ADD, auth_role_add, "{'name':'x'}"))};
    for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
        assert_waits(calls[i]);
    }
    stage.drops_reads = false;
    stage_ticks(6);
    for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
        assert_ends(calls[i], STATUS_PERMISSION_DENIED);
    }
    assert_int_equal(stage_raft().last_index, last);
    stage_close();
}

TEST(auth, the_list_of_leases_needs_every_attached_key_and_a_peers_renewal_needs_no_user)
{
    open_with_users();
    stage_elect(SELF);
    for (char json[] = "{'ID':1,'TTL':60}"; json[6] <= '9'; json[6]++) {
        change(CALL(LEASE_GRANT, lease_grant, json));
    }
    change(CALL(PUT, put, "{'key':'mine','lease':1}"));
    assert_ends(as("u", CALL(LEASE_LIST, lease_leases, "{}")), STATUS_OK);
    struct call *stale = CALL(LEASE_LIST, lease_leases, "{}");
    stale->request.who = (struct identity){.user = SLICE("u"), .auth_revision = 1};
    assert_ends(stage_submit(stale), STATUS_AUTH_OLD_REVISION);
    change(CALL(PUT, put, "{'key':'your','lease':5}"));
    assert_ends(as("u", CALL(LEASE_LIST, lease_leases, "{}")), STATUS_PERMISSION_DENIED);
    assert_ends(as("root", CALL(LEASE_LIST, lease_leases, "{}")), STATUS_OK);
    struct call *forwarded = CALL(LEASE_RENEW, lease_keep_alive, "{'ID':5}");
    forwarded->request.is_forwarded = true;
    assert_replies(stage_submit(forwarded), lease_keep_alive, "{'ID':'5','TTL':'60'}");
    stage_close();
}

TEST(auth, a_half_applied_entry_discloses_no_key_of_a_lease)
{
    open_with_users();
    stage_elect(SELF);
    stage_ticks(5);
    change(CALL(LEASE_GRANT, lease_grant, "{'ID':1,'TTL':60}"));
    for (char json[] = "{'key':'keyA'}"; json[11] <= 'Z'; json[11]++) {
        change(CALL(PUT, put, json));
    }
    struct call *txn =
        CALL(TXN, txn,
             "{'success':[{'request_delete_range':{'key':'keyA','range_end':'keyZ'}},"
             "{'request_put':{'key':'hide','lease':1}}]}");
    txn->request.who = (struct identity){.user = SLICE("root"),
                                         .auth_revision = server_auth_revision(stage.server)};
    stage_half_apply(txn);
    const struct call *time =
        as("u", CALL(LEASE_TIME_TO_LIVE, lease_time_to_live, "{'ID':1,'keys':true}"));
    stage_finish_apply();
    assert_ends(time, STATUS_PERMISSION_DENIED);
    stage_close();
}

/* Takes the key "hide" from the lease 1, and gives it "hidf" many steps later; or the other way around. */
static struct call *swap_hidden_keys(bool is_reversed)
{
    struct buf json = {0};
    buf_printf(&json, "{'success':[{'request_put':{'key':'hid%c'}},", is_reversed ? 'f' : 'e');
    for (int letter = 'A'; letter <= 'Z'; letter++) {
        buf_printf(&json, "{'request_put':{'key':'key%c'}},", letter);
    }
    buf_printf(&json, "{'request_put':{'key':'hid%c','lease':1}}]}", is_reversed ? 'e' : 'f');
    struct call *call = CALL(TXN, txn, buf_cstr(&json));
    buf_fini(&json);
    return as("root", call);
}

TEST(auth, a_renewal_waits_for_at_most_one_txn_that_changes_the_keys_of_its_lease)
{
    open_with_users();
    stage_elect(SELF);
    stage_ticks(5);
    change(CALL(LEASE_GRANT, lease_grant, "{'ID':1,'TTL':60}"));
    change(CALL(LEASE_GRANT, lease_grant, "{'ID':2,'TTL':60}"));
    change(CALL(PUT, put, "{'key':'hide','lease':1}"));
    change(CALL(PUT, put, "{'key':'mine','lease':2}"));
    stage.server->per_turn.apply = 0;
    const struct call *first = swap_hidden_keys(false);
    const struct call *second = swap_hidden_keys(true);
    stage.server->per_turn.apply = 50;
    while (lessor_first_key(stage.server->machine->lessor, 1, &(struct slice){0})) {
        assert_waits(first);
        loop_turn(stage.world.loop, false);
    }
    stage.server->per_turn.apply = stage.server->left.apply = 0;
    const struct call *renewal = as("u", CALL(LEASE_RENEW, lease_keep_alive, "{'ID':1}"));
    const struct call *hash = as("root", CALL(HASH, hash, "{}"));
    assert_waits(renewal);
    assert_ends(as("u", CALL(LEASE_RENEW, lease_keep_alive, "{'ID':2}")), STATUS_OK);
    change(CALL(LEASE_RENEW, lease_keep_alive, "{'ID':1}"));
    stage.server->per_turn.apply = 200;
    for (unsigned turns = 0; first->done == 0 && turns < 100; turns++) {
        loop_turn(stage.world.loop, false);
    }
    assert_waits(second);
    assert_int_equal(hash->request.state, REQUEST_WORKING);
    assert_ends(renewal, STATUS_PERMISSION_DENIED);
    stage_finish_apply();
    stage_close();
}

TEST(auth, a_follower_discloses_no_key_of_a_lease_that_only_the_leader_knows)
{
    open_with_users();
    for (int is_root = 0; is_root < 2; is_root++) {
        const struct call *time =
            as(is_root ? "root" : "u",
               CALL(LEASE_TIME_TO_LIVE, lease_time_to_live, "{'ID':1,'keys':true}"));
        stage_respond(ANN, "/leases/internal", 200, SLICE("\x0a\5\x10\1\x2a\1x"));
        assert_ends(time, is_root ? STATUS_OK : STATUS_PERMISSION_DENIED);
    }
    stage_close();
}

TEST(auth, a_renewal_waits_neither_for_its_users_txn_nor_for_being_forwarded)
{
    open_with_users();
    stage_elect(SELF);
    stage_ticks(5);
    change(CALL(GRANT_PERMISSION, auth_role_grant_permission,
                "{'name':'r','perm':{'permType':'READWRITE','key':'keyA','range_end':'keyz'}}"));
    change(CALL(LEASE_GRANT, lease_grant, "{'ID':1,'TTL':60}"));
    struct buf json = {0};
    buf_append_str(&json, "{'success':[");
    for (int letter = 'A'; letter <= 'Z'; letter++) {
        buf_printf(&json, "{'request_put':{'key':'key%c','lease':1}}%s", letter,
                   letter == 'Z' ? "]}" : ",");
    }
    stage.server->per_turn.apply = 0;
    const struct call *txn = as("u", CALL(TXN, txn, buf_cstr(&json)));
    buf_fini(&json);
    stage.server->per_turn.apply = 50;
    while (!lessor_first_key(stage.server->machine->lessor, 1, &(struct slice){0})) {
        assert_waits(txn);
        loop_turn(stage.world.loop, false);
    }
    stage.server->per_turn.apply = stage.server->left.apply = 0;
    struct call *own = CALL(LEASE_RENEW, lease_keep_alive, "{'ID':1}");
    struct call *forwarded = CALL(LEASE_RENEW, lease_keep_alive, "{'ID':1}");
    own->request.is_serializable = forwarded->request.is_serializable = true;
    forwarded->request.is_forwarded = true;
    assert_ends(as("u", own), STATUS_OK);
    assert_ends(stage_submit(forwarded), STATUS_OK);
    assert_waits(txn);
    stage_finish_apply();
    stage_close();
}
