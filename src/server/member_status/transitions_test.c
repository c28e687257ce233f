#include "server/member_status/transitions.h"

#include "unit.h"

/* One letter per state, in the order of the enums: rePlaying, Marked, Active, Removed, rolled Back, Diverged,
 * Superseded; sound, dissenting, outvoted, unverified; normal, delayed, cut off, stalled, behind. */
static const char phases[] = "PMARBDS";
static const char verdicts[] = "sdou";
static const char levels[] = "ndcsb";

/* The next state from each of those; a dot means no change. */
static const struct {
    const char *phase;
    const char *data;
    const char *service;
} expected[EVIDENCE_COUNT] = {
    [EVIDENCE_REPLAYED] = {"A......", "....", "....."},
    [EVIDENCE_MARK] = {"M......", "....", "....."},
    [EVIDENCE_CLUSTER_REVERTED] = {".A.....", "....", "....."},
    [EVIDENCE_REMOVAL] = {".RR....", "....", "....."},
    [EVIDENCE_LOST_ENTRIES] = {".BBB...", "....", "....."},
    [EVIDENCE_CONTRADICTED] = {"..DD...", "....", "....."},
    [EVIDENCE_OTHER_CLUSTER] = {"..S....", "....", "....."},
    [EVIDENCE_VERDICT_LOST] = {".......", "u...", "....."},
    [EVIDENCE_UNLIKE_LEADER] = {".......", "d...", "....."},
    [EVIDENCE_LIKE_LEADER] = {".......", ".s..", "....."},
    [EVIDENCE_UNLIKE_MAJORITY] = {".......", "oo.o", "....."},
    [EVIDENCE_LIKE_MAJORITY] = {".......", ".sss", "....."},
    [EVIDENCE_NEW_DATA] = {".......", ".sss", "....."},
    [EVIDENCE_PROGRESS] = {".......", "....", ".nnnn"},
    [EVIDENCE_DELAY] = {".......", "....", "d...."},
    [EVIDENCE_ELECTION] = {".......", "....", "d.d.."},
    [EVIDENCE_ISOLATION] = {".......", "....", "cc.cc"},
    [EVIDENCE_STALL] = {".......", "....", "sss.."},
    [EVIDENCE_LAG] = {".......", "....", "bbbb."},
};

enum { STATES = (int)PHASE_COUNT * (int)DATA_COUNT * (int)SERVICE_COUNT };

static struct member_state state_at(unsigned at)
{
    return (struct member_state){.phase = (enum member_phase)(at % PHASE_COUNT),
                                 .data = (enum data_verdict)(at / PHASE_COUNT % DATA_COUNT),
                                 .service = (enum service_level)(at / PHASE_COUNT / DATA_COUNT)};
}

static void expect(const char *letters, const char *row, unsigned from, unsigned to)
{
    assert_int_equal(strlen(row), strlen(letters));
    assert_int_equal(from == to ? '.' : letters[to], row[from]);
}

TEST(transitions, every_pair_of_state_and_evidence)
{
    for (unsigned at = 0; at < STATES; at++) {
        for (unsigned evidence = 0; evidence < EVIDENCE_COUNT; evidence++) {
            struct member_state from = state_at(at);
            struct member_state to = member_state_next(from, (enum evidence)evidence);
            expect(phases, expected[evidence].phase, from.phase, to.phase);
            expect(verdicts, expected[evidence].data, from.data, to.data);
            expect(levels, expected[evidence].service, from.service, to.service);
        }
    }
}

static void check_permissions(struct member_state state, enum config_inconsistency action)
{
    bool is_trusted = state.data == DATA_SOUND || action == CONFIG_INCONSISTENCY_REPORT;
    bool is_replaceable = state.data == DATA_OUTVOTED && action == CONFIG_INCONSISTENCY_RESYNC;
    bool differs = strchr("do", verdicts[state.data]) != NULL;
    const struct {
        unsigned permission;
        const char *phases;
    } rows[] = {
        {MAY_RUN, "PMAR"},
        {MAY_VOTE, "MAR"},
        {MAY_CAMPAIGN, "A"},
        {MAY_PUBLISH, "A"},
        {MAY_LEAD, is_trusted ? "A" : ""},
        {MAY_SHOW_DATA, is_trusted ? "PMAR" : ""},
        {MAY_PROPOSE, is_trusted && state.service == SERVICE_NORMAL ? "PMA" : ""},
        {MAY_SERVE, is_trusted && strchr("nd", levels[state.service]) != NULL ? "PMA" : ""},
        {MAY_RESYNC, is_replaceable ? "A" : ""},
        {MAY_INSTALL, differs && action == CONFIG_INCONSISTENCY_FENCE ? "" : phases},
        {MAY_USE_READ_INDEX, phases},
        {MAY_OVERWRITE, differs ? "" : phases},
    };
    unsigned wanted = 0;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        wanted |= strchr(rows[i].phases, phases[state.phase]) != NULL ? rows[i].permission : 0;
    }
    assert_int_equal(member_state_permits(state, action), wanted);
}

TEST(transitions, the_permissions_of_every_state)
{
    for (unsigned at = 0; at < STATES; at++) {
        check_permissions(state_at(at), CONFIG_INCONSISTENCY_REPORT);
        check_permissions(state_at(at), CONFIG_INCONSISTENCY_FENCE);
        check_permissions(state_at(at), CONFIG_INCONSISTENCY_RESYNC);
    }
}

/* safety_copy.c tests the permission, and reads the field only without it. */
TEST(transitions, a_member_may_overwrite_its_data_exactly_if_no_comparison_is_needed)
{
    for (unsigned at = 0; at < STATES; at++) {
        for (unsigned findings = 0; findings < 2 * FINDING_IN_CHECK; findings++) {
            struct member_status status = {.state = state_at(at), .findings = findings};
            member_status_conclude(&status, CONFIG_INCONSISTENCY_REPORT);
            unsigned permissions = member_state_permits(status.state, CONFIG_INCONSISTENCY_REPORT) &
                                   ~member_findings_deny(findings, CONFIG_INCONSISTENCY_REPORT);
            assert_int_equal((permissions & MAY_OVERWRITE) != 0,
                             status.comparison == COMPARISON_NOT_NEEDED);
        }
    }
}
