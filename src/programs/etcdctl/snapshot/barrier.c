/* The barrier is the linearizable read before a snapshot: a count of a tiny key range, whose response header gives
 * the revision and the member. It is retried after transient errors, until a timer expires that starts when the
 * first attempt is connected. barrier_pass() then decides:
 *
 *   a revision, or a denial     ERR_OK; the checks report the denial later
 *   never connected             ERR_IO
 *   failed, and optional        ERR_OK, with out->failure
 *   failed otherwise            ERR_AGAIN */
#include "programs/etcdctl/snapshot/barrier.h"

#include "backup/snapshot.h"
#include "client/client_rpc.h"
#include "client/client_stream.h"

#include <inttypes.h>

/* A connected member gets this long to serve the read. That covers several elections with the default timeout. */
#define READ_TIMEOUT_NS (10 * NS_PER_SEC)
#define RETRY_NS (100 * NS_PER_MS)
/* Number of Status requests that must all reach the same member. One would expose a round-robin proxy that has no other
 * clients, but other clients make its choice random. */
#define MEMBER_PROBES 8

#define UNCONFIRMED "cannot confirm that the snapshot is current: "
#define OVERRIDE "or add --consistency=s to accept data that may be outdated"

/* The linearizable read. It uses a stream instead of a call, so that its timeout can exclude the time to connect. */
struct read {
    struct ctl *ctl;
    struct client_stream stream;
    enum method_id method; /* Range, or AuthStatus if the member is short of memory */
    struct timer timeout;
    struct barrier result; /* revision 0: none yet */
    const char *error;     /* of the last attempt */
    bool is_optional;
    bool has_connected;
    bool is_transient; /* Another attempt may succeed. */
    bool is_attempt_done;
};

/* Starts the timeout at the first connection. An optional read gets at most half of the remaining time. */
static void read_on_opened(struct client_stream *stream)
{
    struct read *read = CONTAINER_OF(stream, struct read, stream);
    if (!read->has_connected) {
        mono_ns now = loop_now(read->ctl->loop);
        uint64_t half_ns = stream->deadline > now ? (stream->deadline - now) / 2 : 0;
        uint64_t timeout_ns =
            read->is_optional && half_ns < READ_TIMEOUT_NS ? half_ns : READ_TIMEOUT_NS;
        read->has_connected = true;
        timer_start(read->ctl->loop, &read->timeout, now + timeout_ns);
    }
}

static void read_on_message(struct client_stream *stream, struct slice bytes)
{
    struct read *read = CONTAINER_OF(stream, struct read, stream);
    struct errbuf why;
    void *reply = NULL;
    if (client_rpc_decode(&read->ctl->arena, read->method, bytes, &reply, &why) != ERR_OK) {
        read->error = arena_printf(&read->ctl->arena, "%s", why.text);
        return;
    }
    const Etcdserverpb__ResponseHeader *header =
        read->method == METHOD_RANGE ? ((Etcdserverpb__RangeResponse *)reply)->header
                                     : ((Etcdserverpb__AuthStatusResponse *)reply)->header;
    if (header != NULL) {
        read->result =
            (struct barrier){.revision = header->revision, .member_id = header->member_id};
    }
}

static void read_on_end(struct client_stream *stream, const struct client_result *result)
{
    struct read *read = CONTAINER_OF(stream, struct read, stream);
    if (result->status != GRPC_OK) {
        read->error = arena_printf(&read->ctl->arena, "%s", result->error);
        read->is_transient = result->status == GRPC_UNAVAILABLE;
        /* An etcd.c member that rejects reads for lack of memory still serves AuthStatus, which is linearizable too. */
        if (read->method == METHOD_RANGE && result->type == STATUS_MEMORY_SHORT) {
            read->method = METHOD_AUTH_STATUS;
            read->is_transient = true;
        }
        /* Record a denial. INVALID_ARGUMENT is one too: etcd returns it for a missing user name. */
        if (result->status == GRPC_PERMISSION_DENIED || result->status == GRPC_UNAUTHENTICATED ||
            result->status == GRPC_INVALID_ARGUMENT) {
            read->result.denial = read->error;
        }
    }
    read->is_attempt_done = true;
}

static void read_on_timeout(struct timer *timer)
{
    CONTAINER_OF(timer, struct read, timeout)->is_attempt_done = true;
}

static void read_once(struct read *read)
{
    /* Count the range ["\0", "\0\1"). A leasing proxy would serve a single key from its cache, but not a range. */
    uint8_t bounds[] = {0, 1};
    struct buf message = {0};
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = (ProtobufCBinaryData){.len = 1, .data = &bounds[0]};
    request.range_end = (ProtobufCBinaryData){.len = 2, .data = bounds};
    request.count_only = true;
    /* An AuthStatus request is an empty message. */
    if (read->method == METHOD_RANGE) {
        pb_encode(&request, &message);
    }
    read->stream.path = method_path(read->method);
    read->is_attempt_done = read->is_transient = false;
    client_stream_open(read->ctl->client, &read->stream);
    client_stream_send(&read->stream, buf_slice(&message));
    client_stream_close_send(&read->stream);
    buf_fini(&message);
    ctl__wait(read->ctl, &read->is_attempt_done);
    client_stream_cancel(&read->stream);
}

FALLIBLE barrier_pass(struct ctl *ctl, mono_ns deadline, bool is_optional, struct barrier *out,
                      struct errbuf *why)
{
    static const struct client_stream_handler handler = {
        .opened = read_on_opened, .message = read_on_message, .end = read_on_end};
    struct read read = {
        .ctl = ctl,
        .method = METHOD_RANGE,
        .stream = {.handler = &handler, .deadline = deadline, .requires_leader = true},
        .error = "no response",
        .is_optional = is_optional};
    timer_init(&read.timeout, read_on_timeout);
    read_once(&read);
    while (read.is_transient) {
        ctl__sleep(ctl, RETRY_NS);
        if (!timer_running(&read.timeout)) {
            break;
        }
        read_once(&read);
    }
    timer_stop(ctl->loop, &read.timeout);
    if (read.result.revision != 0 || read.result.denial != NULL) {
        *out = read.result;
        return ERR_OK;
    }
    if (!read.has_connected) {
        return errf(why, ERR_IO, "%s", read.error);
    }
    if (is_optional) {
        *out = (struct barrier){.failure = read.error};
        return ERR_OK;
    }
    return errf(why, ERR_AGAIN,
                UNCONFIRMED "a linearizable read failed (%s). Use a voter that has a quorum, save "
                            "to a new file, " OVERRIDE,
                read.error);
}

static FALLIBLE check_denial(const struct barrier *barrier, struct errbuf *why)
{
    return barrier->denial == NULL ? ERR_OK
                                   : errf(why, ERR_PERM, UNCONFIRMED "%s", barrier->denial);
}

FALLIBLE barrier_check_file(struct ctl *ctl, const struct barrier *barrier, const char *path,
                            struct errbuf *why)
{
    struct backup_snapshot_info info;
    TRY(check_denial(barrier, why));
    TRY(backup_snapshot_read_info(ctl->env->disk, path, &info, why));
    if (info.revision < barrier->revision) {
        return errf(why, ERR_AGAIN,
                    "the snapshot is not current: it has revision %" PRId64
                    ", but the cluster had reached %" PRId64
                    ". Connect directly to a voter, " OVERRIDE,
                    info.revision, barrier->revision);
    }
    return ERR_OK;
}

FALLIBLE barrier_check_member(struct ctl *ctl, const struct barrier *barrier, struct errbuf *why)
{
    /* Unlike a serializable read, a Status request is never served from a proxy's cache. */
    const Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    TRY(check_denial(barrier, why));
    for (int i = 0; i < MEMBER_PROBES; i++) {
        struct ctl_rpc rpc = {
            .method = METHOD_STATUS, .request = &request, .deadline = ctl__deadline(ctl)};
        if (!ctl__call(ctl, ctl->client, &rpc)) {
            return errf(why, ERR_IO, "%s", rpc.error);
        }
        const Etcdserverpb__StatusResponse *status = rpc.reply;
        if (status->header == NULL || status->header->member_id != barrier->member_id) {
            return errf(why, ERR_AGAIN,
                        UNCONFIRMED "the endpoint leads to several members. Connect directly to a "
                                    "voter, save to a file, " OVERRIDE);
        }
    }
    return ERR_OK;
}
