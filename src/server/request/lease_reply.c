/* Builds the responses to lease renewals and TimeToLive, on the leader and on a member that has forwarded to it.
 * They are encoded by hand. In both messages, field 1 is the header, 2 the lease ID, and 3 the TTL. */
#include "server/request/requests_priv.h"

#include "base/text/log_recent.h"

void server__reply_lease_time(struct server *server, struct server_request *request,
                              struct slice fields)
{
    const Etcdserverpb__LeaseTimeToLiveRequest *message = request->message;
    struct buf out = {0};
    struct reply_header header = apply_header(server->machine->apply);
    reply_put_header(&out, 1, &header);
    reply_put_uint(&out, 2, (uint64_t)message->id);
    buf_append_slice(&out, fields);
    request->reply = slice_of(arena_dup(request->arena, out.data, out.len), out.len);
    buf_fini(&out);
    server__finish(server, request, STATUS_OK);
}

void server__reply_renewed(struct server *server, struct server_request *request, int64_t ttl)
{
    const Etcdserverpb__LeaseKeepAliveRequest *message = request->message;
    uint8_t bytes[96];
    /* The stack buffer holds the four numbers of the header, the ID and the TTL, so it never grows. */
    struct buf out = {.data = bytes, .cap = sizeof(bytes)};
    struct reply_header header = apply_header(server->machine->apply);
    header.revision = request->lease.revision;
    reply_put_header(&out, 1, &header);
    reply_put_uint(&out, 2, (uint64_t)message->id);
    reply_put_uint(&out, 3, (uint64_t)ttl);
    ASSERT(out.data == bytes);
    if (ttl <= 0) {
        log_note_failure(&server->log, "LeaseKeepAlive", status_text(STATUS_LEASE_NOT_FOUND), "");
    }
    request->reply = slice_of(arena_dup(request->arena, out.data, out.len), out.len);
    server__finish(server, request, STATUS_OK);
}

/* Responds that the lease does not exist: with an error status to a member that has forwarded the request, and with
 * a TTL of 0 (renewal) or -1 (TimeToLive) to a client. */
void server__reply_no_lease(struct server *server, struct server_request *request)
{
    if (request->is_forwarded) {
        server__finish(server, request, STATUS_LEASE_NOT_FOUND);
    } else if (request->kind == REQUEST_LEASE_RENEW) {
        server__reply_renewed(server, request, 0);
    } else {
        struct buf fields = {0};
        reply_put_uint(&fields, 3, (uint64_t)-1);
        server__reply_lease_time(server, request, buf_slice(&fields));
        buf_fini(&fields);
    }
}
