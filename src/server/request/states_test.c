#include "server/request/states.h"

#include "unit.h"

static bool always(const struct server_request *request)
{
    return true;
}

/* One letter per state, in the order of the enum: New, Local, Asking, awaits read Index, Confirmed, Ranging, awaits
 * lEase, awaits leaDer, awaits chanGe, Held, Proposed, reMoving, Working, reFusing, done (X). */
static const char names[] = "NLAICREDGHPMWFX";
static_assert(sizeof(names) == REQUEST_STATE_COUNT + 1, "each state has a letter");

static char letter_of(enum status status)
{
    static const enum status statuses[] = {STATUS_OK,        STATUS_TIMEOUT,     STATUS_CANCELED,
                                           STATUS_NO_LEADER, STATUS_NOT_SERVING, STATUS_FENCED,
                                           STATUS_STOPPED};
    for (size_t i = 0; i < ARRAY_LEN(statuses); i++) {
        if (statuses[i] == status) {
            return ".tclrfs"[i];
        }
    }
    return '?';
}

static void expect_outcomes(struct server_request request, enum request_event event,
                            const char *expected)
{
    char got[sizeof(names)] = "";
    for (request.state = 0; request.state < REQUEST_STATE_COUNT; request.state++) {
        got[request.state] = letter_of(request_outcome(&request, event));
        assert_true(got[request.state] == '.' || request_state_reacts(request.state, event));
    }
    assert_string_equal(got, expected);
}

static struct server_request impatient(enum request_kind kind, bool is_in_raft)
{
    return (struct server_request){
        .kind = kind, .needs_leader = true, .may_refuse = always, .is_in_raft = is_in_raft};
}

TEST(request_states, each_event_ends_a_request_as_listed)
{
    static const char *const expected[REQUEST_EVENT_COUNT] = {
        [REQUEST_ON_TIMEOUT] = "..tt..ttttt....",
        [REQUEST_ON_LEADERLESS_TIMEOUT] = "..ttt.ttttt....",
        [REQUEST_ON_CANCEL] = "cccccccccccccc.",
        [REQUEST_ON_NO_LEADER] = "..ll....lll....",
        [REQUEST_ON_REFUSAL] = "..rrr.r.rrr....",
        [REQUEST_ON_FENCE] = ".fffff.ffftff..",
        [REQUEST_ON_REMOVAL] = "..ss....srs....",
        [REQUEST_ON_STOP] = ".ssssssssssssr.",
    };
    for (enum request_event event = 0; event < REQUEST_EVENT_COUNT; event++) {
        bool is_optional = event == REQUEST_ON_NO_LEADER || event == REQUEST_ON_REFUSAL;
        expect_outcomes(impatient(REQUEST_PUT, 0), event, expected[event]);
        expect_outcomes((struct server_request){.kind = REQUEST_PUT, .is_in_raft = true}, event,
                        is_optional ? "..............." : expected[event]);
    }
}

TEST(request_states, a_request_that_raft_or_the_leader_has_taken_keeps_waiting)
{
    expect_outcomes(impatient(REQUEST_PUT, 1), REQUEST_ON_NO_LEADER, "..ll....ll.....");
    expect_outcomes(impatient(REQUEST_PUT, 1), REQUEST_ON_REFUSAL, "..rrr.r.rr.....");
    expect_outcomes(impatient(REQUEST_MEMBER_PROMOTE, 1), REQUEST_ON_NO_LEADER, "........ll.....");
    expect_outcomes(impatient(REQUEST_MEMBER_PROMOTE, 1), REQUEST_ON_REFUSAL, "......r.rr.....");
    expect_outcomes(impatient(REQUEST_AUTHENTICATE, 1), REQUEST_ON_NO_LEADER, "..ll....ll.....");
    expect_outcomes(impatient(REQUEST_AUTHENTICATE, 1), REQUEST_ON_REFUSAL, "..rrr.r.rrr....");
}

static void expect_repeatable_in(struct server_request request, const char *states)
{
    for (request.state = 0; request.state < REQUEST_STATE_COUNT; request.state++) {
        bool expected = strchr(states, names[request.state]) != NULL;
        assert_int_equal(request_may_end_with(&request, STATUS_NOT_SERVING), expected);
        assert_int_equal(request_may_end_with(&request, STATUS_NO_LEADER), expected);
        assert_true(request_may_end_with(&request, STATUS_TIMEOUT));
    }
}

TEST(request_states, only_a_request_without_an_effect_may_be_repeated)
{
    expect_repeatable_in(impatient(REQUEST_PUT, 0), "NLAICREGHPF");
    expect_repeatable_in(impatient(REQUEST_PUT, 1), "NLAICREGHF");
    expect_repeatable_in(impatient(REQUEST_MEMBER_PROMOTE, 1), "NLEGHF");
}

TEST(request_states, only_the_listed_transitions_are_allowed)
{
    static const char *const next[REQUEST_STATE_COUNT] = {
        "LACDGHPFX", "REDWX", "IX",  "CX", "REPWX", "REHWX", "RX", "AGPX",
        "DPX",       "PX",    "MWX", "X",  "LWX",   "X",     ""};
    for (enum request_state from = 0; from < REQUEST_STATE_COUNT; from++) {
        for (enum request_state to = 0; to < REQUEST_STATE_COUNT; to++) {
            assert_int_equal(request_may_move(from, to), strchr(next[from], names[to]) != NULL);
        }
    }
}
