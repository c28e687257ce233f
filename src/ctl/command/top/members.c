#include "ctl/command/top/members.h"

#include <stdlib.h>

/* One endpoint. */
struct member_probe {
    struct members *members;
    struct poller_poll poll;
    struct member *owner; /* who advertises it; NULL: it was given */
    mono_ns asked_at;
    bool has_no_report; /* it leads to a server that knows only the status */
};

static void set_text(struct buf *text, const char *value)
{
    buf_reset(text);
    buf_append_str(text, value);
}

/* ---- answers --------------------------------------------------------------------------------- */

static void take_status(struct member *member, const Etcdserverpb__StatusResponse *status,
                        mono_ns asked_at, mono_ns now)
{
    member->applied_per_sec = -1;
    if (member->answered_at != 0 && now > member->answered_at &&
        status->raftappliedindex >= member->applied) {
        member->applied_per_sec = (double)(status->raftappliedindex - member->applied) *
                                  (double)NS_PER_SEC / (double)(now - member->answered_at);
    }
    member->has_answered = true;
    member->answered_at = now;
    member->took_ns = now - asked_at;
    member->leader = status->leader;
    member->applied = status->raftappliedindex;
    member->size = status->dbsize;
    member->in_use = status->dbsizeinuse;
    member->is_learner = status->islearner;
    set_text(&member->version, status->version);
    buf_reset(&member->error);
    for (size_t i = 0; i < status->n_errors; i++) {
        buf_printf(&member->error, "%s%s", i == 0 ? "" : ", ", status->errors[i]);
    }
}

/* What grpc-go puts in front of the reason why there is no connection. */
#define DIAL_ERROR "connection error: desc = \"transport: Error while dialing: "

static void fail(struct member_probe *probe, const char *why)
{
    struct slice reason = slice_str(why);
    if (slice_starts(reason, SLICE(DIAL_ERROR))) {
        reason = slice_skip(reason, sizeof(DIAL_ERROR) - 1);
        reason.len -= reason.len > 0 && reason.data[reason.len - 1] == '"';
    }
    probe->members->pending--;
    if (probe->owner != NULL && !probe->owner->has_answered) {
        buf_reset(&probe->owner->error);
        buf_append_slice(&probe->owner->error, reason);
    }
}

/* `sent` ends with the callback that has it. */
static void keep_report(struct member *member, const Etcdcpb__ReportResponse *sent)
{
    Etcdcpb__ReportResponse *copy = NULL;
    arena_reset(&member->arena);
    member->report = NULL;
    if (sent != NULL && sent->interval > 0 && member->answered_at != 0 &&
        pb_decode_limits(&member->arena, &etcdcpb__report_response__descriptor,
                         pb_encode_arena(sent, &member->arena), CLIENT_REPLY_LIMITS, &copy,
                         NULL) == ERR_OK) {
        member->report = copy;
    }
}

/* `report` is NULL where the server has none. */
static void take(struct member_probe *probe, const char *error,
                 const Etcdserverpb__StatusResponse *status, const Etcdcpb__ReportResponse *report)
{
    struct members *members = probe->members;
    ASSERT(members->pending > 0);
    if (status == NULL || status->header == NULL) {
        fail(probe, error);
        return;
    }
    members->pending--;
    for (size_t i = 0; i < members->count; i++) {
        struct member *member = &members->list[i];
        /* It may have answered through another endpoint. */
        if (member->id == status->header->member_id && !member->has_answered) {
            keep_report(member, report);
            take_status(member, status, probe->asked_at, env_now_mono(members->ctl->env));
        }
    }
}

static void on_status(void *ctx, const struct client_result *result, void *reply)
{
    struct member_probe *probe = ctx;
    take(probe, result->message, reply, NULL);
}

static void ask(struct member_probe *probe);

static void on_report(void *ctx, const struct client_result *result, void *reply)
{
    struct member_probe *probe = ctx;
    const Etcdcpb__ReportResponse *report = reply;
    if (result->status == GRPC_UNIMPLEMENTED) {
        probe->has_no_report = true;
        ask(probe);
        return;
    }
    take(probe, result->message, report == NULL ? NULL : report->status, report);
}

static void ask(struct member_probe *probe)
{
    struct members *members = probe->members;
    Etcdcpb__ReportRequest request = ETCDCPB__REPORT_REQUEST__INIT;
    request.limit = members->client_limit;
    probe->asked_at = env_now_mono(members->ctl->env);
    probe->poll.done = probe->has_no_report ? on_status : on_report;
    poller_start(&members->poller, &probe->poll,
                 probe->has_no_report ? METHOD_STATUS : METHOD_REPORT,
                 probe->has_no_report ? NULL : &request, members->deadline);
}

void members_ask(struct members *members, mono_ns deadline)
{
    ASSERT(members->pending == 0);
    for (size_t i = 0; i < members->count; i++) {
        members->list[i].has_answered = false;
    }
    members->pending = members->probe_count;
    members->deadline = deadline;
    for (size_t i = 0; i < members->probe_count; i++) {
        ask(&members->probes[i]);
    }
}

bool members_are_asked(const struct members *members)
{
    return members->pending == 0;
}

/* ---- who is there ---------------------------------------------------------------------------- */

static void set_owner(struct members *members, const char *endpoint, struct member *owner)
{
    for (size_t i = 0; i < members->probe_count; i++) {
        if (strcmp(members->probes[i].poll.endpoint, endpoint) == 0) {
            members->probes[i].owner = owner;
        }
    }
}

static void add_probes(struct members *members)
{
    members->probe_count = members->poller.endpoint_count;
    members->probes =
        arena_zalloc(&members->ctl->arena, members->probe_count * sizeof(*members->probes));
    for (size_t i = 0; i < members->probe_count; i++) {
        struct member_probe *probe = &members->probes[i];
        probe->members = members;
        probe->poll =
            (struct poller_poll){.endpoint = members->poller.endpoints[i].text, .ctx = probe};
    }
}

static void add_member(struct members *members, const Etcdserverpb__Member *told)
{
    struct member *member = &members->list[members->count++];
    *member = (struct member){.id = told->id, .name = told->name, .is_learner = told->islearner};
    arena_init(&member->arena);
    if (told->name[0] == 0 && told->n_peerurls > 0) {
        member->name = told->peerurls[0];
    }
    if (told->n_clienturls == 0) {
        set_text(&member->error, "not started");
    }
    for (size_t i = 0; i < told->n_clienturls; i++) {
        struct endpoint parsed;
        struct errbuf why = {{0}};
        if (endpoint_parse(&members->ctl->arena, told->clienturls[i], &parsed, &why) == ERR_OK) {
            set_owner(members, told->clienturls[i], member);
        } else {
            set_text(&member->error, why.text);
        }
    }
}

static int compare_names(const void *left, const void *right)
{
    const Etcdserverpb__Member *const *a = left;
    const Etcdserverpb__Member *const *b = right;
    int order = strcmp((*a)->name, (*b)->name);
    return order != 0 ? order : ((*a)->id > (*b)->id) - ((*a)->id < (*b)->id);
}

int members_open(struct members *members, struct ctl *ctl)
{
    struct ctl_rpc rpc;
    struct errbuf why = {{0}};
    *members = (struct members){.ctl = ctl};
    ctl->options.log = NULL; /* the table says what fails */
    poller_init(&members->poller, ctl->loop, &ctl->options);
    int code = ctl__connect(ctl);
    if (code != CTL_OK) {
        return code;
    }
    /* Serializable: a member without a leader answers too. */
    if (!ctl__member_list(ctl, ctl->client, true, &rpc)) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
    }
    const Etcdserverpb__MemberListResponse *told = rpc.reply;
    if (told->n_members > 0) {
        qsort(told->members, told->n_members, sizeof(*told->members), compare_names);
    }
    members->poller.client = ctl->client;
    if (poller_learn(&members->poller, told, false, &why) != ERR_OK) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(why.text));
    }
    add_probes(members);
    members->list = arena_zalloc(&ctl->arena, (told->n_members + 1) * sizeof(*members->list));
    for (size_t i = 0; i < told->n_members; i++) {
        add_member(members, told->members[i]);
    }
    return CTL_OK;
}

void members_close(struct members *members)
{
    client_free(&members->ctl->client); /* it calls back when connections change */
    poller_fini(&members->poller);
    for (size_t i = 0; i < members->count; i++) {
        buf_fini(&members->list[i].error);
        buf_fini(&members->list[i].version);
        arena_fini(&members->list[i].arena);
    }
}

/* ---- who leads ------------------------------------------------------------------------------- */

const struct member *members_leader(const struct members *members)
{
    for (size_t i = 0; i < members->count; i++) {
        const struct member *member = &members->list[i];
        if (member->has_answered && member->leader == member->id) {
            return member;
        }
    }
    return NULL;
}

uint64_t members_lag(const struct member *leader, const struct member *member)
{
    return leader->applied > member->applied ? leader->applied - member->applied : 0;
}
