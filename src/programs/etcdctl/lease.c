/* lease grant, revoke, timetolive, list, keep-alive. */
#include "programs/etcdctl/commands.h"

#include "base/text/gotext.h"
#include "client/keeper.h"
#include "codec/proto/pb.h"

static const struct pflag_spec keep_alive_flags[] = {
    {"once", 0, PFLAG_BOOL, "false", "renew the lease once and exit", NULL},
};

static const struct pflag_spec time_to_live_flags[] = {
    {"keys", 0, PFLAG_BOOL, "false", "also print the keys attached to the lease", NULL},
};

/* The only argument as a lease, in hexadecimal. */
static int lease_argument(struct ctl *ctl, const struct command_call *call, int64_t *out)
{
    struct buf quoted = {0};
    const char *text = pflag_arg(call->flags, 0);
    const char *error = kv_op_parse_hex(text, out);
    if (error == NULL) {
        return CTL_OK;
    }
    go_quote(slice_str(text), &quoted);
    int code = ctl__fail(ctl, CTL_BAD_ARGS,
                         "bad lease ID arg (strconv.ParseInt: parsing %s: %s), expecting ID in Hex",
                         buf_cstr(&quoted), error);
    buf_fini(&quoted);
    return code;
}

/* Connects and calls; a failure is printed as `format` says it, which has one %s. */
__attribute__((format(printf, 4, 0))) static int
call_out(struct ctl *ctl, const struct command_call *call, struct ctl_rpc *rpc, const char *format)
{
    int code = ctl__open(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    rpc->deadline = ctl__deadline(ctl);
    if (!ctl__call(ctl, ctl->client, rpc)) {
        return ctl__fail(ctl, CTL_ERROR, format, rpc->error);
    }
    return CTL_OK;
}

static int lease_grant_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct errbuf why;
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    if (pflag_narg(call->flags) != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "lease grant command needs TTL argument");
    }
    const char *text = pflag_arg(call->flags, 0);
    if (go_parse_int(slice_str(text), 10, 64, &request.ttl, &why) != ERR_OK) {
        struct buf quoted = {0};
        go_quote(slice_str(text), &quoted);
        int code = ctl__fail(ctl, CTL_BAD_ARGS, "bad TTL (strconv.ParseInt: parsing %s: %s)",
                             buf_cstr(&quoted), why.text);
        buf_fini(&quoted);
        return code;
    }
    struct ctl_rpc rpc = {.method = METHOD_LEASE_GRANT, .request = &request};
    int code = call_out(ctl, call, &rpc, "failed to grant lease (%s)");
    return code != CTL_OK ? code : ctl__shown(ctl, print_lease_grant(&ctl->printer, rpc.reply));
}

/* etcdctl's own words: clientv3's type of this one answer cannot be encoded. */
static int refuse_protobuf(struct ctl *ctl, const Etcdserverpb__LeaseRevokeResponse *revoke)
{
    const Etcdserverpb__ResponseHeader *header = revoke->header;
    if (header == NULL) {
        return ctl__fail(ctl, CTL_BAD_FEATURE,
                         "marshal unsupported for type clientv3.LeaseRevokeResponse ({<nil>})");
    }
    return ctl__fail(ctl, CTL_BAD_FEATURE,
                     "marshal unsupported for type clientv3.LeaseRevokeResponse "
                     "({cluster_id:%llu member_id:%llu revision:%lld raft_term:%llu })",
                     (unsigned long long)header->cluster_id, (unsigned long long)header->member_id,
                     (long long)header->revision, (unsigned long long)header->raft_term);
}

static int lease_revoke_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    if (pflag_narg(call->flags) != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "lease revoke command needs 1 argument");
    }
    int code = lease_argument(ctl, call, &request.id);
    if (code != CTL_OK) {
        return code;
    }
    struct ctl_rpc rpc = {.method = METHOD_LEASE_REVOKE, .request = &request};
    code = call_out(ctl, call, &rpc, "failed to revoke lease (%s)");
    if (code == CTL_OK && ctl->printer.format == PRINT_PROTOBUF) {
        return refuse_protobuf(ctl, rpc.reply);
    }
    return code != CTL_OK
               ? code
               : ctl__shown(ctl, print_lease_revoke(&ctl->printer, request.id, rpc.reply));
}

static int lease_time_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    if (pflag_narg(call->flags) != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "lease timetolive command needs lease ID as argument");
    }
    int code = lease_argument(ctl, call, &request.id);
    if (code != CTL_OK) {
        return code;
    }
    request.keys = pflag_bool(call->flags, "keys");
    struct ctl_rpc rpc = {.method = METHOD_LEASE_TIME_TO_LIVE, .request = &request};
    code = call_out(ctl, call, &rpc, "%s");
    return code != CTL_OK
               ? code
               : ctl__shown(ctl, print_lease_time(&ctl->printer, rpc.reply, request.keys));
}

static int lease_list_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__LeaseLeasesRequest request = ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    struct ctl_rpc rpc = {.method = METHOD_LEASE_LIST, .request = &request};
    int code = call_out(ctl, call, &rpc, "%s");
    return code != CTL_OK ? code : ctl__shown(ctl, print_leases(&ctl->printer, rpc.reply));
}

/* ---- keep-alive ------------------------------------------------------------------------ */

struct keeping {
    struct ctl *ctl;
    struct client_keep *keep;
    int64_t id;
    bool is_once;
    int code;
    bool is_over;
};

static void on_renewal(struct client_keep *keep, int64_t ttl_s, const char *error, void *ctx)
{
    struct keeping *keeping = ctx;
    struct ctl *ctl = keeping->ctl;
    if (ttl_s > 0) {
        Etcdserverpb__LeaseKeepAliveResponse reply = ETCDSERVERPB__LEASE_KEEP_ALIVE_RESPONSE__INIT;
        reply.header = client_keep_header(keep);
        reply.id = keeping->id;
        reply.ttl = ttl_s;
        keeping->code = ctl__shown(ctl, print_lease_kept(&ctl->printer, &reply));
        ctl__flush(ctl);
    } else {
        /* Compatibility: scripts match upstream's last line. Upstream then exits with 0, which a supervisor takes for
         * success. */
        if (!keeping->is_once && strcmp(error, CLIENT_LEASE_NOT_FOUND) == 0 &&
            ctl->printer.format == PRINT_SIMPLE) {
            print_lease_over(&ctl->printer, keeping->id);
            ctl__flush(ctl);
        }
        keeping->code = ctl__fail(ctl, CTL_BAD_CONNECTION, "%s", error);
    }
    keeping->is_over = ttl_s == 0 || keeping->is_once || keeping->code != CTL_OK;
    if (keeping->is_over) {
        client_keep_free(&keeping->keep);
    }
}

static int keep(struct ctl *ctl, int64_t id, bool is_once)
{
    struct keeping keeping = {.ctl = ctl, .id = id, .is_once = is_once};
    struct client_keeper *keeper = client_keeper_new(ctl->client);
    /* Like upstream, --once waits for a server indefinitely. */
    keeping.keep = client_keep_start(keeper, id, is_once ? INT32_MAX : 0, on_renewal, &keeping);
    ctl__wait(ctl, &keeping.is_over);
    client_keeper_free(&keeper);
    return keeping.code;
}

static int lease_keep_alive_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    int64_t id;
    if (pflag_narg(call->flags) != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "lease keep-alive command needs lease ID as argument");
    }
    int code = lease_argument(ctl, call, &id);
    if (code == CTL_OK) {
        code = ctl__open(ctl, call);
    }
    return code != CTL_OK ? code : keep(ctl, id, pflag_bool(call->flags, "once"));
}

static const struct command lease_commands[] = {
    {.name = "grant",
     .use = "grant <ttl>",
     .summary = "Grants a lease",
     .example = "etcdctl lease grant 60",
     .run = lease_grant_run},
    {.name = "keep-alive",
     .use = "keep-alive [options] <leaseID>",
     .summary = "Renews a lease repeatedly until the command is interrupted",
     .example = "etcdctl lease keep-alive 32695410dcc0ca06",
     FLAGS(keep_alive_flags),
     .run = lease_keep_alive_run},
    {.name = "list",
     .use = "list",
     .summary = "Lists the leases",
     .example = "etcdctl lease list",
     .surplus = COMMAND_SURPLUS_WARNED,
     .run = lease_list_run},
    {.name = "revoke",
     .use = "revoke <leaseID>",
     .summary = "Revokes a lease: its keys are deleted",
     .example = "etcdctl lease revoke 32695410dcc0ca06",
     .run = lease_revoke_run},
    {.name = "timetolive",
     .use = "timetolive <leaseID> [options]",
     .summary = "Prints the remaining TTL of a lease",
     .example = "etcdctl lease timetolive 32695410dcc0ca06 --keys",
     FLAGS(time_to_live_flags),
     .run = lease_time_run},
};

const struct command ctl__lease_command = {
    .name = "lease",
    .group = GROUP_KEYS,
    .use = "lease <subcommand>",
    .summary = "Manages leases",
    CHILDREN(lease_commands),
};
