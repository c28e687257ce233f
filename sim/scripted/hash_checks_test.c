/* server/background/integrity: what follows from the hashes that peers return for GET /members/hashkv.
 *
 * A response is one letter. 'o' is the member's own hash, 'x' and 'y' are others, and '-' is an error. The rest have
 * another hash too: 'e' with an earlier compaction, 'l' with a later one, and 'r' at a later revision. */
#include "stage.h"

#include "server/background/integrity/integrity.h"

#define PATH "/members/hashkv"

static struct mvcc_hash_result newest_hash(void)
{
    const struct mvcc *store = stage.server->machine->mvcc;
    return (struct mvcc_hash_result){.hash = world_hash(&stage.world),
                                     .compact_revision = mvcc_compact_revision(store)};
}

/* Waits for the member's request, and then responds for ANN and the peers after her. */
static void respond(const char *letters, struct mvcc_hash_result own)
{
    for (unsigned ticks = 0; fake_call(ANN, PATH) == nullptr; ticks++) {
        assert_in_range(ticks, 0, 600);
        stage_ticks(1);
    }
    for (size_t i = 0; letters[i] != 0; i++) {
        char letter = letters[i];
        char body[128];
        snprintf(body, sizeof(body),
                 "{\"header\":{\"revision\":%d},\"hash\":%u,\"compact_revision\":%d}",
                 (int)mvcc_revision(stage.server->machine->mvcc) + (letter == 'r'),
                 own.hash + (letter != 'o') + (letter == 'y'),
                 (int)own.compact_revision + 2 * (letter == 'l') - (letter == 'e'));
        stage_respond((enum who)(ANN + i), PATH, letter == '-' ? 500 : 200, slice_str(body));
    }
}

/* Each alarm is the initial of its member, or '0'. */
static void assert_alarms(const char *expected)
{
    stage_ticks(1);
    assert_int_equal(server_alarm_count(stage.server), strlen(expected));
    for (size_t i = 0; i < strlen(expected); i++) {
        uint64_t id = 0;
        assert_int_equal(server_alarm_at(stage.server, i, &id), ALARM_CORRUPT);
        assert_non_null(strchr(expected, id == 0 ? '0' : "SABCDE"[fake_who(id)]));
    }
}

TEST(hash_checks, the_timer_blames_a_follower_that_differs_from_the_leader_or_is_ahead_of_it)
{
    static const char *const cases[][3] = {
        {"oo", "", "\"number-of-peers-checked\":2"},
        {"e-", "", "\"number-of-peers-checked\":1"},
        {"ox", "B", "same compact revision then hashes must match"},
        {"r-", "A", "\"revision from follower must be less"},
        {"ol", "B", "compact revision from follower must be less"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        stage_open_leader(3, "--corrupt-check-time=2s");
        respond(cases[i][0], newest_hash());
        assert_alarms(cases[i][1]);
        assert_int_equal(stage_logged(cases[i][2]), 1);
        stage_close();
    }
    stage_open_leader(3, "--corrupt-check-time=2s");
    respond("xx", newest_hash());
    stage_ticks(1);
    assert_int_equal(stage_logged("hashes must match"), 2);
    assert_int_equal(server_alarm_count(stage.server), 1);
    stage_close();
}

TEST(hash_checks, a_compaction_blames_the_minority_of_all_members_or_nobody_in_particular)
{
    static const char *const cases[][3] = {
        {"ooo", "", "successfully checked hash on whole cluster"},
        {"ooe", "", "skipped revision in compaction hash check"},
        {"oox", "C", "Detected compaction hash mismatch\""},
        {"xxx", "S", "Detected compaction hash mismatch\""},
        {"ox-", "0", "cannot identify the corrupted members"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        stage_open_leader(3, "--feature-gates=CompactHashCheck=true");
        stage_change(RAFTPB_ADD_LEARNER_NODE, CAT);
        assert_ends(stage_submit(call_put("k", "v")), STATUS_OK);
        assert_ends(stage_submit(call_compact(2, false)), STATUS_OK);
        stage_ticks(2);
        respond(cases[i][0], *compact_hashes_find(stage.server, 2));
        assert_alarms(cases[i][1]);
        assert_int_equal(stage_logged(cases[i][2]), 1);
        assert_int_equal(stage_logged("\"number-of-hashes-checked\":1"), 1);
        stage_close();
    }
}

TEST(hash_checks, a_restarted_member_serves_unless_a_comparable_hash_differs)
{
    static const char *const cases[] = {"oo", "--", "el"};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        stage_open_follower(3, nullptr);
        stage_restart("--feature-gates=InitialCorruptCheck=true");
        assert_true(checker_holds_clients(stage.server));
        respond(cases[i], newest_hash());
        assert_false(checker_holds_clients(stage.server));
        assert_int_equal(stage_logged("initial corruption checking passed"), 1);
        assert_int_equal(stage_logged("found different compact"), cases[i][0] == 'e' ? 2 : 0);
        stage_close();
    }
}

static void raise_own_alarm(void)
{
    Etcdserverpb__AlarmRequest alarm = ETCDSERVERPB__ALARM_REQUEST__INIT;
    alarm.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    alarm.alarm = ETCDSERVERPB__ALARM_TYPE__CORRUPT;
    alarm.memberid = fake.of[SELF].id;
    assert_ends(stage_call(REQUEST_ALARM, &alarm.base), STATUS_OK);
}

TEST(hash_checks, during_an_alarm_a_member_requests_a_state_check_or_disarms_after_its_repair)
{
    static const struct {
        const char *letters;
        bool is_repaired;
        bool wants_check;
        const char *alarms;
    } cases[] = {
        {"ox", false, false, "S"}, {"x-", false, true, "S"}, {"re", false, false, "S"},
        {"o-", true, false, ""},   {"--", true, false, "S"}, {"xy", true, true, "S"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        stage_open_follower(3, nullptr);
        struct mvcc_hash_result own = newest_hash();
        raise_own_alarm();
        if (cases[i].is_repaired) {
            checker_on_install(stage.server->tasks->checker);
        }
        respond(cases[i].letters, own);
        stage_heartbeat();
        uint64_t flags = stage_sent(ANN, RAFT_MSG_HEARTBEAT_RESP)->extensions.report.flags;
        assert_int_equal((flags & REPORT_WANTS_CHECK) != 0, cases[i].wants_check);
        assert_alarms(cases[i].alarms);
        stage_close();
    }
}

TEST(hash_checks, a_difference_from_an_upstream_member_is_reported_from_its_second_round_on)
{
    static const char rounds[] = "xox-exe-orrollo";
    static const char reports[] = "000001110010010";
    stage_open_follower(3, nullptr);
    fake.of[ANN].family = PEER_UPSTREAM;
    fake.options.hooks.identified(stage.server);
    for (size_t i = 0; rounds[i] != 0; i++) {
        respond((const char[]){rounds[i], 0}, newest_hash());
        assert_int_equal(stage_metric("etcdc_server_data_disputed"), reports[i] - '0');
        assert_int_equal(fake_call_count(BOB, PATH), 0);
    }
    assert_int_equal(stage_logged("differs from an upstream member"), 3);
    assert_int_equal(stage_state().data, DATA_SOUND);
    assert_alarms("");
    stage_close();
}
