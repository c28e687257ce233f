/* server/request/reconfig_check.c, promote.c and member_list.c: requests that change the membership. */
#include "stage.h"

#include <inttypes.h>

#define UNSTARTED STATUS_MEMBER_NOT_ENOUGH_STARTED

/* Each letter is one peer. 'c' has started and has been connected for 5 s, 'n' has newly connected,
 * 'd' has started and is down, and '-' has never started. EVE is a connected learner. */
static void open_with(const char *peers)
{
    stage_open_leader(1, NULL);
    stage_change(RAFTPB_ADD_LEARNER_NODE, EVE);
    stage_publish(EVE);
    stage_ticks(50);
    for (enum who who = ANN; *peers != 0; who++, peers++) {
        mono_ns since = loop_now(stage.world.loop) - 5 * NS_PER_SEC + (*peers == 'n');
        fake.of[who].connected_at = strchr("cn", *peers) != NULL ? since : 0;
        stage_change(RAFTPB_ADD_NODE, who);
        if (*peers != '-') {
            stage_publish(who);
        }
    }
}

static bool is_ready_to_vote(enum who who)
{
    return server__is_ready_to_vote(stage.server,
                                    member_set_find(server_members(stage.server), fake.of[who].id));
}

TEST(members, a_change_is_refused_if_it_could_cost_the_quorum)
{
    enum { OK = STATUS_OK, SICK = STATUS_UNHEALTHY };
    static const struct {
        const char *peers;
        int add_voter, add_learner, remove_self, remove_ann, promote;
        bool promotes_by_itself, spares_ann;
    } cases[] = {
        {"", OK, OK, UNSTARTED, OK, OK, true, true},
        {"c", OK, OK, OK, OK, OK, true, false},
        {"d", SICK, SICK, SICK, OK, OK, false, false},
        {"-", UNSTARTED, SICK, UNSTARTED, OK, OK, false, false},
        {"cc", OK, OK, OK, OK, OK, true, true},
        {"cn", SICK, OK, SICK, SICK, OK, true, false},
        {"nc", SICK, OK, SICK, SICK, OK, true, false},
        {"dc", SICK, OK, SICK, OK, OK, true, true},
        {"c-", UNSTARTED, OK, UNSTARTED, UNSTARTED, OK, true, false},
        {"--", UNSTARTED, SICK, UNSTARTED, UNSTARTED, UNSTARTED, false, false},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        open_with(cases[i].peers);
        struct server *server = stage.server;
        assert_int_equal(server__may_add(server, false), cases[i].add_voter);
        assert_int_equal(server__may_add(server, true), cases[i].add_learner);
        assert_int_equal(server__may_remove(server, fake.of[SELF].id), cases[i].remove_self);
        raft_id ann = cases[i].peers[0] == 0 ? 7 : fake.of[ANN].id;
        assert_int_equal(server__may_remove(server, ann), cases[i].remove_ann);
        assert_int_equal(server__has_quorum_without(server, ann), cases[i].spares_ann);
        assert_int_equal(server__may_remove(server, fake.of[EVE].id), OK);
        assert_int_equal(server__may_promote(server, fake.of[EVE].id), cases[i].promote);
        assert_int_equal(is_ready_to_vote(EVE), cases[i].promotes_by_itself);
        stage.config->strict_reconfig_check = false;
        assert_int_equal(server__may_add(server, false), OK);
        assert_int_equal(server__may_remove(server, fake.of[SELF].id), OK);
        assert_int_equal(server__may_promote(server, fake.of[EVE].id), OK);
        stage_close();
    }
}

TEST(members, a_learner_is_ready_with_a_name_a_lasting_connection_and_nine_tenths_of_the_log)
{
    stage_open_leader(1, NULL);
    stage_change(RAFTPB_ADD_LEARNER_NODE, EVE);
    stage_ticks(50);
    assert_false(is_ready_to_vote(EVE));
    while (stage_raft().last_index < 20) {
        fake.of[EVE].is_silent = stage_raft().last_index >= 18;
        stage_publish(EVE);
    }
    fake.of[EVE].connected_at = 0;
    assert_false(is_ready_to_vote(EVE));
    fake.of[EVE].connected_at = loop_now(stage.world.loop) - 5 * NS_PER_SEC + 1;
    assert_false(is_ready_to_vote(EVE));
    fake.of[EVE].connected_at--;
    assert_true(is_ready_to_vote(EVE));
    stage_publish(EVE);
    assert_false(is_ready_to_vote(EVE));
    assert_int_equal(server__may_promote(stage.server, fake.of[EVE].id), STATUS_LEARNER_NOT_READY);
    assert_int_equal(server__may_promote(stage.server, 7), STATUS_MEMBER_NOT_FOUND);
    assert_int_equal(server__may_promote(stage.server, replica_id_from(7)),
                     STATUS_MEMBER_NOT_FOUND);
    stage_close();
}

static struct call *request_member_change(enum request_kind kind, raft_id id, bool is_automatic)
{
    Etcdserverpb__MemberRemoveRequest remove = ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;
    Etcdserverpb__MemberPromoteRequest promote = ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;
    remove.id = promote.id = id;
    struct call *call =
        call_new(kind, kind == REQUEST_MEMBER_REMOVE ? &remove.base : &promote.base);
    call->request.is_automatic = is_automatic;
    (void)stage_submit(call);
    stage_ticks(2);
    return call;
}

TEST(members, a_follower_passes_on_the_leaders_verdict)
{
    static const struct {
        const char *path, *body, *text;
        unsigned status;
        enum status result;
    } cases[] = {
        {"/members/promote/7$", "", NULL, 200, STATUS_OK},
        {"/members/promote/7$", "gone", NULL, 404, STATUS_MEMBER_NOT_FOUND},
        {"/members/promote/7$", "membership: can only promote a learner member\n", NULL, 412,
         STATUS_MEMBER_NOT_LEARNER},
        {"/members/promote/7?automatic$", "it lags\n", "it lags", 412, STATUS_LEARNER_NOT_READY},
        {"/members/replace/7$", "", NULL, 200, STATUS_OK},
        {"/members/replace/7$", "", NULL, 410, STATUS_MEMBER_NOT_FOUND},
        {"/members/replace/7$", "", NULL, 404, STATUS_MEMBER_NOT_FOUND}, /* by its own judgement */
        {"/members/replace/7$", "it runs\n", "it runs", 409, STATUS_UNHEALTHY},
        {"/members/replace/7$", "", "etcdserver: the leader has not responded: empty response", 500,
         STATUS_UNHEALTHY},
    };
    stage_open_follower(3, NULL);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        bool removes = strstr(cases[i].path, "replace") != NULL;
        const struct call *call =
            request_member_change(removes ? REQUEST_MEMBER_REMOVE : REQUEST_MEMBER_PROMOTE, 7,
                                  removes || strchr(cases[i].path, '?') != NULL);
        if (!removes) {
            stage_respond(ANN, cases[i].path, 500, SLICE("busy\n"));
            assert_int_equal(stage_logged("\"response\":\"busy\""), i + 1);
            stage_ticks(1);
        }
        stage_respond(ANN, cases[i].path, cases[i].status, slice_str(cases[i].body));
        assert_ends(call, cases[i].result);
        assert_string_equal(call->request.text == NULL ? "" : call->request.text,
                            cases[i].text == NULL ? "" : cases[i].text);
    }
    assert_waits(request_member_change(REQUEST_MEMBER_PROMOTE, 7,
                                       false)); /* The stop cancels its request. */
    stage_close();
}

TEST(members, a_waiting_change_continues_under_the_next_leader)
{
    stage_open(3, "--strict-reconfig-check=false");
    const struct call *call = request_member_change(REQUEST_MEMBER_PROMOTE, 7, false);
    stage_elect(SELF);
    stage_ticks(1);
    assert_ends(call, STATUS_MEMBER_NOT_FOUND);

    Etcdserverpb__MoveLeaderRequest move = ETCDSERVERPB__MOVE_LEADER_REQUEST__INIT;
    move.targetid = fake.of[ANN].id;
    call = stage_call(REQUEST_MOVE_LEADER, &move.base);
    stage_ticks(71);
    assert_ends(call, STATUS_TIMEOUT_TRANSFER);

    stage_elect(ANN);
    call = request_member_change(REQUEST_MEMBER_REMOVE, fake.of[ANN].id, false);
    assert_waits(call);
    stage_elect(BOB);
    stage_ticks(1);
    assert_ends(call, STATUS_OK);
    stage_close();
}

TEST(members, responses_list_the_members_after_the_change)
{
    char self[160];
    char added[160];
    char expected[512];
    stage_open_leader(1, NULL);
    snprintf(self, sizeof(self),
             "{'ID':'%" PRIu64 "','name':'m0','peerURLs':['http://10.0.1.0:2380'],"
             "'clientURLs':['http://localhost:2379']}",
             fake.of[SELF].id);
    struct call *call = stage_submit(
        CALL(MEMBER_ADD, member_add, "{'peerURLs':['http://a:1','http://b:1'],'isLearner':true}"));
    raft_id id = stage.server->machine->conf_state.learners.ids[0];
    snprintf(added, sizeof(added),
             "{'ID':'%" PRIu64 "','peerURLs':['http://a:1','http://b:1'],'isLearner':true}", id);
    bool is_first = id < fake.of[SELF].id;
    snprintf(expected, sizeof(expected), "{'member':%s,'members':[%s,%s]}", added,
             is_first ? added : self, is_first ? self : added);
    assert_replies(call, member_add, expected);
    snprintf(expected, sizeof(expected), "{'members':[%s]}", self);
    assert_replies(request_member_change(REQUEST_MEMBER_REMOVE, id, false), member_remove,
                   expected);
    stage_close();
}
