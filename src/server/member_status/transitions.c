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
#define IN_ANY_PHASE (MAY_INSTALL | MAY_USE_READ_INDEX | MAY_OVERWRITE)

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

bool member_state_differs(struct member_state state)
{
    return state.data == DATA_OUTVOTED || state.data == DATA_DISSENTING;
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
    if (member_state_differs(state)) {
        denied |=
            action == CONFIG_INCONSISTENCY_FENCE ? MAY_OVERWRITE | MAY_INSTALL : MAY_OVERWRITE;
    }
    return (phase_permits[state.phase] | IN_ANY_PHASE) & ~denied;
}

unsigned member_findings_deny(unsigned findings, enum config_inconsistency action)
{
    unsigned denied = 0;
    if ((findings & FINDING_DOUBTFUL_HISTORY) != 0 && action != CONFIG_INCONSISTENCY_REPORT) {
        denied |= MAY_USE_READ_INDEX;
    }
    if ((findings & FINDING_UNVERIFIED) != 0) {
        denied |= MAY_OVERWRITE;
    }
    return denied;
}

/* ---- conclusions ----------------------------------------------------------------------------- */

static bool has_all(const struct member_status *status, unsigned findings)
{
    return (status->findings & findings) == findings;
}

static enum comparison_status comparison_of(const struct member_status *status)
{
    if (member_state_differs(status->state)) {
        return COMPARISON_DATA_DIFFERS;
    }
    if (!has_all(status, FINDING_UNVERIFIED)) {
        return COMPARISON_NOT_NEEDED;
    }
    if (has_all(status, FINDING_DISPUTE)) {
        return COMPARISON_NO_MAJORITY;
    }
    return has_all(status, FINDING_IN_CHECK) ? COMPARISON_RUNNING : COMPARISON_NOT_STARTED;
}

static const char *inconsistency_of(const struct member_status *status)
{
    if (status->state.data == DATA_OUTVOTED) {
        return "data inconsistency detected: this member differs from the majority";
    }
    if (has_all(status, FINDING_DISPUTE) || status->state.data == DATA_DISSENTING) {
        return "data inconsistency detected: members differ, and no majority agrees";
    }
    return status->state.data == DATA_UNVERIFIED
               ? "member/standing is corrupt, and no majority has confirmed this member's data yet"
               : nullptr;
}

/* In each table, the first row whose findings all hold applies. The last row has none, and no reason. */
struct fault_row {
    unsigned findings;
    const char *reason;
};

static const struct fault_row progress_faults[] = {
    {FINDING_NO_CONTACT, "this member has no contact with a leader and its quorum"},
    {FINDING_QUORUM_FULL, "this member's cluster has no quorum with disk space"},
    {FINDING_NO_COMMITS, "this member's cluster commits no entries"},
    {FINDING_NO_APPLIES, "this member applies no entries"},
    {0, nullptr},
};

static const struct fault_row service_faults[] = {
    {FINDING_LEFT_BEHIND, "this member is behind the cluster"},
    {FINDING_NO_APPLIES, "this member is behind the cluster"},
    {FINDING_UNPUBLISHED, "this member has not joined its cluster since its start"},
    {0, nullptr},
};

static const struct fault_row storage_faults[] = {
    {FINDING_DISK_FULL | FINDING_LEFT_BEHIND,
     "this member is behind the cluster for lack of disk space"},
    {FINDING_DISK_FULL, "this member's disk is full"},
    {FINDING_WAL_STALLED, "this member's WAL disk is stalled"},
    {FINDING_DATABASE_STALLED, "this member's database disk is stalled"},
    {0, nullptr},
};

static const char *first_fault(const struct member_status *status, const struct fault_row *row)
{
    while (!has_all(status, row->findings)) {
        row++;
    }
    return row->reason;
}

/* With --client-failover=false, a member that cannot serve has no refusal. */
static const char *service_fault_of(const struct member_status *status,
                                    enum config_inconsistency action)
{
    if (status->refusal != nullptr) {
        return status->refusal;
    }
    if ((member_state_permits(status->state, action) & MAY_SHOW_DATA) == 0) {
        return "this member's data is inconsistent";
    }
    return first_fault(status, service_faults);
}

void member_status_conclude(struct member_status *status, enum config_inconsistency action)
{
    status->comparison = comparison_of(status);
    status->inconsistency = inconsistency_of(status);
    status->suspects_difference =
        status->inconsistency != nullptr || has_all(status, FINDING_OTHER_DIGEST);
    status->progress_fault = first_fault(status, progress_faults);
    status->service_fault = service_fault_of(status, action);
    status->storage_fault = first_fault(status, storage_faults);
    status->fault = status->storage_fault != nullptr   ? status->storage_fault
                    : status->service_fault != nullptr ? status->service_fault
                                                       : status->progress_fault;
    /* Data that a comparison has rejected counts as suspect, so an installation keeps it. */
    ASSERT(status->suspects_difference || !member_state_differs(status->state));
}
