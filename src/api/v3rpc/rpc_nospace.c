/* Stores a limit or a quota (a put under RULE_PREFIX) while a NOSPACE alarm is active, so that the operator can
 * throttle the client that fills the database.
 *
 * Every release refuses a put under that alarm when it applies the entry. An exception there would make members of
 * different releases, or two replays of one WAL, diverge. So after such a refusal, rpc__resubmit_rule() proposes:
 *   1. a deactivation of each NOSPACE alarm;
 *   2. the put again;
 *   3. an activation of each of those alarms.
 * All are submitted together with the put's flow (client and connection), within which proposals keep their order.
 * The refused put was itself an applied entry, so this member's list of alarms is current.
 *
 * If a crash or an election loses step 3, a member without space still refuses its clients' writes, and raises its
 * own alarm again.
 *
 * Known race: step 3 also undoes an operator's `alarm disarm` that commits after the refusal and before step 3,
 * because no entry can raise an alarm conditionally. Waiting for the outcome of step 1 instead would admit all
 * writes for a whole commit. */
#include "api/v3rpc/rpc_priv.h"

#include "machine/machine.h"
#include "state/rule.h"

/* A client can raise alarms for invented members. With more than this many, the put stays refused. */
#define ALARMS_MAX 32

/* One request of step 1 or 3. It has its own memory and outlives a canceled call, so that the alarm is raised again
 * in any case. */
struct alarm_change {
    struct server_request request;
    struct arena arena;
    Etcdserverpb__AlarmRequest message;
    const struct log *log;
};

static void alarm_change_done(struct server_request *request)
{
    struct alarm_change *change = CONTAINER_OF(request, struct alarm_change, request);
    if (request->status != STATUS_OK) {
        LOG_WARN(change->log,
                 "failed to suspend or restore a NOSPACE alarm; check `etcdctl alarm list`",
                 log_hex("from", change->message.memberid),
                 log_error(status_row(request->status)->text));
    }
    arena_fini(&change->arena);
    mem_free(change);
}

/* Submits `action` for each active NOSPACE alarm. */
static void change_alarms(struct api *api, struct flow flow,
                          Etcdserverpb__AlarmRequest__AlarmAction action)
{
    const struct alarms *alarms = server_machine(api->server)->alarms;
    for (size_t i = 0; i < alarms_count(alarms); i++) {
        struct alarm alarm = alarms_at(alarms, i);
        if (alarm.type != ALARM_NOSPACE) {
            continue;
        }
        struct alarm_change *change = NEW(struct alarm_change);
        arena_init(&change->arena);
        change->log = server_log(api->server);
        change->message = (Etcdserverpb__AlarmRequest)ETCDSERVERPB__ALARM_REQUEST__INIT;
        change->message.action = action;
        change->message.memberid = alarm.member_id;
        change->message.alarm = ETCDSERVERPB__ALARM_TYPE__NOSPACE;
        change->request = (struct server_request){
            .kind = REQUEST_ALARM,
            .flow = flow,
            .message = &change->message,
            .arena = &change->arena,
            .done = alarm_change_done,
        };
        server_submit_own(api->server, &change->request);
    }
}

bool rpc__resubmit_rule(struct api *api, struct server_request *request)
{
    const Etcdserverpb__PutRequest *put = request->message;
    ASSERT(request->status == STATUS_NO_SPACE);
    /* Only a valid rule that was refused when applied qualifies. A put that never reached Raft was refused for lack
     * of space on the disk itself. */
    if (request->kind != REQUEST_PUT || !request->is_in_raft || api->lasting.is_stopping ||
        !rule_is_valid(pb_bytes(put->key), pb_bytes(put->value), put->lease) ||
        alarms_count(server_machine(api->server)->alarms) > ALARMS_MAX) {
        return false;
    }
    /* Check the permission again: the alarm requests run with the member's own identity, and the user may have lost
     * the role root since the put was admitted. */
    if (server_permits_admin(api->server, &request->who) != STATUS_OK) {
        return false;
    }
    LOG_INFO(server_log(api->server), "suspending the NOSPACE alarms to store a limit or a quota",
             log_slice("key", pb_bytes(put->key)));
    request->started = loop_now(api->options.loop);
    change_alarms(api, request->flow, ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE);
    server_submit(api->server, request);
    change_alarms(api, request->flow, ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE);
    return true;
}
