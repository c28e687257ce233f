/* Handles the result of an applied entry: updates metrics, logs a warning if it was slow, starts follow-up work, and
 * responds to the client. */
#include "server/runtime/runtime.h"

#include "machine/request_text.h"
#include "net/server/admission.h"
#include "server/background/integrity/integrity.h"
#include "server/background/releases/releases.h"
#include "server/background/space/space.h"

#include <inttypes.h>

/* Performs this member's side effects of an applied entry, whichever member has proposed it:
 *
 *   - raises the NOSPACE alarm if the write has exceeded the quota;
 *   - after a compaction, starts to remove its rows;
 *   - after a login or a change of users, updates the tokens;
 *   - after a refusal, may schedule a comparison of hashes with upstream members, which may have applied the entry;
 *   - informs the disk space task when this member's NOSPACE alarm is raised or cleared. */
static void run_side_effects(struct server *server, enum request_kind kind, const void *message,
                             enum status status)
{
    if (!server_space_fits_quota(server, apply_take_cost(server->machine->apply)) &&
        !alarms_any(server->machine->alarms, ALARM_NOSPACE)) {
        server__raise_nospace(server);
    }
    if (kind == REQUEST_COMPACT && status == STATUS_OK) {
        server__compact_soon(server);
    }
    /* STATUS_PERMISSION_KEPT is an error for the client, but the grant was applied. */
    if (status == STATUS_OK || status == STATUS_PERMISSION_KEPT) {
        server__auth_applied(server, kind, message);
    } else {
        upstream_check_on_refusal(server, kind, status);
    }
    if (kind == REQUEST_ALARM) {
        const Etcdserverpb__AlarmRequest *alarm = message;
        if (alarm->memberid == server->machine->member_id &&
            alarm->alarm == ETCDSERVERPB__ALARM_TYPE__NOSPACE) {
            server_space_alarm_applied(
                server, alarm->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE);
        }
    }
}

/* Logs upstream etcd's warning. The additional fields at the end show where the request spent its time. */
static void warn_slow(struct server *server, const struct machine_done *done, uint64_t took_ns)
{
    struct buf request = {0};
    struct buf response = {0};
    struct request_times times = {0};
    uint64_t len = done->stream != NULL ? reply_stream_len(done->stream) : done->reply.len;
    if (done->owner != NULL) {
        times = request_times(done->owner, 0);
    }
    request_text(done->kind, done->message, &request);
    buf_printf(&response, "size:%" PRIu64, len);
    LOG_WARN(&server->log, "apply request took too long", log_duration("took", (int64_t)took_ns),
             log_duration("expected-duration", server->config->warning_apply_duration_ns),
             log_str("prefix", ""), log_slice("request", buf_slice(&request)),
             log_slice("response", buf_slice(&response)),
             log_error(done->status == STATUS_OK ? NULL : status_row(done->status)->text),
             log_duration("queue", (int64_t)times.queue), log_duration("sync", (int64_t)times.sync),
             log_duration("apply", (int64_t)took_ns));
    buf_fini(&request);
    buf_fini(&response);
}

/* Finishes this member's request with the result of its entry. Some kinds need a reply that the state machine cannot
 * build, and two are finished later: this member's own removal, and a physical compaction. */
static void respond(struct server *server, struct server_request *request,
                    const struct machine_done *done)
{
    if (request->kind == REQUEST_MEMBER_REMOVE && done->status == STATUS_OK &&
        request->changed_member == server->machine->member_id &&
        member_status_get(server).state.phase == PHASE_REMOVED) {
        return; /* finish_removal_requests() in leaving.c responds. */
    }
    if (request->kind != REQUEST_DOWNGRADE_SET) { /* whose reply was set when it was proposed */
        request->reply = done->reply;
    }
    if (request_changes_members(request->kind) && done->status == STATUS_OK) {
        request->reply = server__members_reply(server, request);
    }
    if (request->kind == REQUEST_AUTHENTICATE && done->status == STATUS_OK &&
        server__login_needs_token(server, request)) {
        server__finish(server, request, server__complete_login(server, request));
        return;
    }
    if (request->kind == REQUEST_USER_PASSWORD && done->status == STATUS_OK) {
        server__finish(server, request, server__complete_password(server, request));
        return;
    }
    if (done->stream != NULL) {
        server__complete_stream(server, request, done->stream);
        return;
    }
    if (request->kind == REQUEST_COMPACT && done->status == STATUS_OK) {
        const Etcdserverpb__CompactionRequest *message = request->message;
        if (message->physical) { /* compaction_committed() in history.c responds. */
            server__detach(server, request);
            server__move(server, request, REQUEST_REMOVING);
            return;
        }
    }
    server__count_refused_promotion(server, request, done->status);
    server__finish(server, request, done->status);
}

void server__applied(void *ctx, const struct machine_done *done)
{
    struct server *server = ctx;
    /* The request is NULL if another member has proposed the entry, or no client waits for it any more. */
    struct server_request *request = done->owner;
    mono_ns ended = env_now_mono(server->options.env);
    uint64_t took = ended - done->began;
    if (request != NULL) {
        node_settled(server->node, request->position); /* frees its room in the write window */
        request->began_at = done->began;
        request->ended_at = ended;
        request->revision = done->revision;
        request->summary = done->summary;
    } else if (done->summary != NULL) {
        server__report_deletion(server, done); /* for the audit log */
    }
    server->succeeded_kinds |= (uint64_t)(done->status == STATUS_OK) << done->kind;
    server_metrics_applied(server->metrics, done->kind, done->status == STATUS_OK, took);
    if ((int64_t)took > server->config->warning_apply_duration_ns) {
        warn_slow(server, done, took);
    }
    if (done->kind == REQUEST_VERSION_SET) {
        dialects_on_peer_identified(server); /* The cluster version affects the dialect. */
    }
    run_side_effects(server, done->kind, done->message, done->status);
    if (request != NULL) {
        respond(server, request, done);
    }
}
