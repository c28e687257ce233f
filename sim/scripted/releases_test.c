/* server/background/releases/releases.c: what a member proposes among members of other releases. */
#include "stage.h"

#include "server/background/releases/releases.h"

/* A peer's release is one of these, or the minor version of upstream etcd. */
enum { UNKNOWN = 0, OURS = 1 };

static void identify(enum who who, uint32_t release)
{
    fake.of[who].family = release == UNKNOWN ? PEER_UNIDENTIFIED
                          : release == OURS  ? PEER_ETCDC
                                             : PEER_UPSTREAM;
    fake.of[who].minor = release > OURS ? release : 0;
    fake.options.hooks.identified(stage.server);
}

static enum entry_form last_form(void)
{
    const struct raft_message *message = &stage_sent(ANN, RAFT_MSG_PROP)->message;
    return entry_form_of(raft_payload_slice(message->entries[0].payload));
}

/* Bypasses the checks of all callers. Takes `payload`. */
static bool reaches_leader(struct raft_payload *payload)
{
    stage.drops_proposals = true;
    (void)stage_count(ANN, RAFT_MSG_PROP);
    node_propose(stage.server->node, payload, false);
    raft_payload_unref(&payload);
    stage_settle();
    stage.drops_proposals = false;
    return stage_count(ANN, RAFT_MSG_PROP) == 1;
}

static struct raft_payload *entry_in(enum entry_form form)
{
    return form != ENTRY_V2_DATA
               ? server__encode_publish(stage.server, form)
               : server__encode_v2(stage.server, (char[]){"PUT"}, SLICE("/1/k"), SLICE("v"), 0);
}

static void store_version(uint32_t minor)
{
    char text[VERSION_TEXT];
    version_write((struct version){3, minor}, text);
    stage_append(RAFT_ENTRY_NORMAL, server__encode_version(stage.server, text, ENTRY_PORTABLE));
}

static bool survives(uint32_t release, enum entry_form form)
{
    return release == OURS || form == ENTRY_PORTABLE ||
           (release != UNKNOWN && (form == ENTRY_V3_METADATA ? release >= 5 : release <= 6));
}

TEST(releases, a_new_member_publishes_among_any_two_releases_and_stops_neither)
{
    static const uint32_t releases[] = {UNKNOWN, OURS, 4, 5, 6, 7, 8};
    size_t count = ARRAY_LEN(releases);
    for (size_t i = 0; i < count * count; i++) {
        uint32_t leader = releases[i % count];
        uint32_t other = releases[i / count];
        stage_open(3, NULL);
        identify(ANN, leader);
        identify(BOB, other);
        stage_elect(ANN);
        stage_ticks(25);
        assert_true(stage.server->has_published);
        assert_int_equal(stage_count(ANN, RAFT_MSG_PROP), 1);
        assert_true(survives(leader, last_form()));
        assert_true(survives(other, last_form()));
        if (other > OURS && (leader == other || leader == OURS)) {
            assert_int_equal(last_form(), other <= 5 ? ENTRY_V2_METADATA : ENTRY_V3_METADATA);
        } else if (leader == OURS && other == OURS) {
            assert_int_equal(last_form(), ENTRY_PORTABLE);
        }
        stage_close();
    }
}

TEST(releases, publishing_waits_for_a_member_to_identify_itself_only_if_it_may_matter)
{
    static const uint32_t leaders[] = {UNKNOWN, 7, OURS};
    for (size_t i = 0; i < ARRAY_LEN(leaders); i++) {
        stage_open(3, NULL);
        identify(ANN, leaders[i]);
        identify(BOB, UNKNOWN);
        stage_elect(ANN);
        stage_ticks(3);
        assert_int_equal(stage_count(ANN, RAFT_MSG_PROP), leaders[i] == OURS);
        identify(ANN, 7);
        identify(BOB, 7);
        stage_settle();
        assert_int_equal(last_form(), leaders[i] == OURS ? ENTRY_PORTABLE : ENTRY_V3_METADATA);
        stage_close();
    }
}

TEST(releases, the_proposer_drops_what_a_member_may_be_unable_to_apply)
{
    static const struct {
        uint32_t leader;
        uint32_t other;
        uint32_t recorded;
        const char *passes; /* by enum entry_form */
    } cases[] = {
        {OURS, OURS, 4, "yyyy"},    {OURS, 4, 4, "y-yy"},       {OURS, 5, 5, "yyyy"},
        {OURS, 6, 4, "yy--"},       {7, OURS, 4, "yy--"},       {7, 4, 4, "y---"},
        {OURS, UNKNOWN, 4, "y--y"}, {UNKNOWN, OURS, 4, "y--y"}, {OURS, UNKNOWN, 5, "yy-y"},
        {OURS, UNKNOWN, 6, "yy--"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        char passes[] = "----";
        stage_open_follower(3, NULL);
        store_version(cases[i].recorded);
        identify(ANN, cases[i].leader);
        identify(BOB, cases[i].other);
        for (enum entry_form form = ENTRY_PORTABLE; form <= ENTRY_V2_DATA; form++) {
            passes[form] = reaches_leader(entry_in(form)) ? 'y' : '-';
        }
        if (strcmp(passes, cases[i].passes) != 0) {
            fail_msg("case %zu: %s", i, passes);
        }
        stage_close();
    }
}

TEST(releases, a_report_of_3_7_outweighs_an_outdated_member_list)
{
    stage_open_follower(3, NULL);
    fake.options.hooks.upstream_reported(stage.server,
                                         dialect_of_upstream((struct version){3, 7}, 0));
    assert_false(releases_accept(stage.server, ENTRY_V2_METADATA));
    stage_close();
}

static struct raft_payload *alarm_entry(bool raises, Etcdserverpb__AlarmType type)
{
    Etcdserverpb__AlarmRequest alarm = ETCDSERVERPB__ALARM_REQUEST__INIT;
    alarm.action = raises ? ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE
                          : ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    alarm.alarm = type;
    return server__encode_own(stage.server, REQUEST_ALARM, &alarm);
}

TEST(releases, a_learner_on_trial_proposes_only_what_upstreams_learner_would)
{
    const Etcdserverpb__AuthEnableRequest enable = ETCDSERVERPB__AUTH_ENABLE_REQUEST__INIT;
    for (int i = 0; i < 4; i++) {
        bool is_learner = i & 1;
        bool is_mixed = i & 2;
        bool is_free = !is_learner || !is_mixed;
        stage_open_follower(3, NULL);
        const struct member *self = member_set_find(server_members(stage.server), fake.of[SELF].id);
        /* No entry demotes a voter. */
        ((struct member *)(uintptr_t)self)->is_learner = is_learner; // NOLINT
        identify(BOB, is_mixed ? 5 : OURS);
        for (enum entry_form form = ENTRY_PORTABLE; form <= ENTRY_V2_DATA; form++) {
            assert_true(reaches_leader(entry_in(form)));
        }
        assert_true(reaches_leader(alarm_entry(true, ETCDSERVERPB__ALARM_TYPE__NOSPACE)));
        assert_int_equal(reaches_leader(alarm_entry(false, ETCDSERVERPB__ALARM_TYPE__NOSPACE)),
                         is_free);
        assert_int_equal(reaches_leader(alarm_entry(true, ETCDSERVERPB__ALARM_TYPE__CORRUPT)),
                         is_free);
        assert_int_equal(
            reaches_leader(server__encode_own(stage.server, REQUEST_AUTH_ENABLE, &enable)),
            is_free);
        stage_close();
    }
}

TEST(releases, a_replay_gives_the_same_v2_index_and_a_snapshot_covers_the_v2_form)
{
    for (enum entry_form form = ENTRY_PORTABLE; form <= ENTRY_V2_METADATA; form++) {
        stage_open_follower(3, NULL);
        uint64_t before = v2store_index(stage.server->machine->v2);
        store_version(4);
        stage_append(RAFT_ENTRY_NORMAL, entry_in(form));
        stage_ticks(3);
        assert_int_equal(v2store_index(stage.server->machine->v2), before + 2);
        assert_int_equal(stage_logged("saved snapshot to disk"), form == ENTRY_V2_METADATA);
        stage_restart(NULL);
        assert_int_equal(v2store_index(stage.server->machine->v2), before + 2);
        stage_close();
    }
}

TEST(releases, a_leader_sends_no_member_an_entry_on_which_it_would_exit)
{
    static const struct {
        uint32_t release;
        const char *gets; /* by enum entry_form */
    } cases[] = {{OURS, "yyyy"}, {4, "y-yy"}, {5, "yyyy"}, {6, "yyy-"}, {7, "yy--"}, {8, "yy--"}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (enum entry_form form = ENTRY_PORTABLE; form <= ENTRY_V2_DATA; form++) {
            stage_open_leader(3, NULL);
            identify(BOB, cases[i].release);
            fake.of[ANN].is_silent = fake.of[BOB].is_silent = true;
            stage_append(RAFT_ENTRY_NORMAL, entry_in(form));
            bool gets = cases[i].gets[form] == 'y';
            assert_int_equal(stage_count(BOB, RAFT_MSG_APP), gets);

            raft_index index = stage_raft().last_index;
            stage_ticks(2);
            assert_int_equal(stage_logged("triggering snapshot"), 0);
            fake.of[ANN].is_silent = false;
            stage_ticks(5);
            assert_true(stage.server->machine->applied >= index);
            assert_int_equal(stage_raft().first_index > index, !gets);
            stage_close();
        }
    }
    assert_false(entry_form_suits(ENTRY_V2_METADATA, (struct version){3, 7}, 3));
    assert_true(entry_form_suits(ENTRY_V2_METADATA, (struct version){3, 7}, 4));
    assert_false(entry_form_suits(ENTRY_V2_METADATA, (struct version){3, 8}, 4));
}
