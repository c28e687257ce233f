#include "server/member_status/transitions.h"

/* A set of states is a bit mask. */
#define IN(state) (1u << (state))
#define ANY (~0u)
#define ACTIVE_OR_REMOVED (IN(PHASE_ACTIVE) | IN(PHASE_REMOVED))

/* The part of `struct member_state` that a piece of evidence changes. */
enum subject {
    OF_PHASE,
    OF_DATA,
    OF_SERVICE,
};

static const struct transition {
    enum subject subject;
    unsigned from; /* In any other state, the evidence changes nothing. */
    unsigned to;
} transitions[EVIDENCE_COUNT] = {
    [EVIDENCE_REPLAYED] = {OF_PHASE, IN(PHASE_REPLAYING), PHASE_ACTIVE},
    [EVIDENCE_MARK] = {OF_PHASE, IN(PHASE_REPLAYING), PHASE_MARKED},
    [EVIDENCE_CLUSTER_REVERTED] = {OF_PHASE, IN(PHASE_MARKED), PHASE_ACTIVE},
    [EVIDENCE_REMOVAL] = {OF_PHASE, IN(PHASE_MARKED) | IN(PHASE_ACTIVE), PHASE_REMOVED},
    [EVIDENCE_LOST_ENTRIES] = {OF_PHASE, ACTIVE_OR_REMOVED | IN(PHASE_MARKED), PHASE_ROLLED_BACK},
    [EVIDENCE_CONTRADICTED] = {OF_PHASE, ACTIVE_OR_REMOVED, PHASE_DIVERGED},
    [EVIDENCE_OTHER_CLUSTER] = {OF_PHASE, IN(PHASE_ACTIVE), PHASE_SUPERSEDED},
    [EVIDENCE_VERDICT_LOST] = {OF_DATA, IN(DATA_SOUND), DATA_UNVERIFIED},
    [EVIDENCE_UNLIKE_LEADER] = {OF_DATA, IN(DATA_SOUND), DATA_DISSENTING},
    [EVIDENCE_LIKE_LEADER] = {OF_DATA, IN(DATA_DISSENTING), DATA_SOUND},
    [EVIDENCE_UNLIKE_MAJORITY] = {OF_DATA, ANY, DATA_OUTVOTED},
    [EVIDENCE_LIKE_MAJORITY] = {OF_DATA, ANY, DATA_SOUND},
    [EVIDENCE_NEW_DATA] = {OF_DATA, ANY, DATA_SOUND},
    [EVIDENCE_PROGRESS] = {OF_SERVICE, ANY, SERVICE_NORMAL},
    [EVIDENCE_DELAY] = {OF_SERVICE, IN(SERVICE_NORMAL), SERVICE_DELAYED},
    [EVIDENCE_ELECTION] = {OF_SERVICE, IN(SERVICE_NORMAL) | IN(SERVICE_CUT_OFF), SERVICE_DELAYED},
    [EVIDENCE_ISOLATION] = {OF_SERVICE, ANY, SERVICE_CUT_OFF},
    [EVIDENCE_STALL] = {OF_SERVICE, ~IN(SERVICE_BEHIND), SERVICE_STALLED},
    [EVIDENCE_LAG] = {OF_SERVICE, ANY, SERVICE_BEHIND},
};

#define SERVES (MAY_SHOW_DATA | MAY_PROPOSE | MAY_SERVE)

/* A marked member is connected, but guard.c passes no message to Raft. A removed member still notifies the others
 * that its removal is committed. */
static const unsigned phase_permits[PHASE_COUNT] = {
    [PHASE_REPLAYING] = MAY_RUN | SERVES,
    [PHASE_MARKED] = MAY_RUN | MAY_VOTE | SERVES,
    [PHASE_ACTIVE] =
        MAY_RUN | MAY_VOTE | MAY_CAMPAIGN | MAY_LEAD | MAY_PUBLISH | MAY_RESYNC | SERVES,
    [PHASE_REMOVED] = MAY_RUN | MAY_VOTE | MAY_SHOW_DATA,
};

struct member_state member_state_next(struct member_state state, enum evidence evidence)
{
    ASSERT(evidence < EVIDENCE_COUNT);
    const struct transition *row = &transitions[evidence];
    if (row->subject == OF_DATA) {
        state.data = (row->from & IN(state.data)) != 0 ? (enum data_verdict)row->to : state.data;
    } else if (row->subject == OF_SERVICE) {
        state.service =
            (row->from & IN(state.service)) != 0 ? (enum service_level)row->to : state.service;
    } else if ((row->from & IN(state.phase)) != 0) {
        state.phase = (enum member_phase)row->to;
    }
    return state;
}

/* A fenced member keeps voting, so that fencing never reduces the failure tolerance. */
unsigned member_state_permits(struct member_state state, enum config_inconsistency action)
{
    unsigned denied = 0;
    if (state.data != DATA_SOUND && action != CONFIG_INCONSISTENCY_REPORT) {
        denied |= SERVES | MAY_LEAD;
    }
    if (state.service != SERVICE_NORMAL) {
        denied |= state.service == SERVICE_DELAYED ? MAY_PROPOSE : MAY_PROPOSE | MAY_SERVE;
    }
    if (state.data != DATA_OUTVOTED || action != CONFIG_INCONSISTENCY_RESYNC) {
        denied |= MAY_RESYNC;
    }
    return phase_permits[state.phase] & ~denied;
}
