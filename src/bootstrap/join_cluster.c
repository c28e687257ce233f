/* A join has two phases, before and after the addresses are bound. A retry restarts its phase.
 *
 * Phase 1, join_cluster_find_host(). A host that may bootstrap (bootstrap.h) gets here only if a cluster exists.
 * 1. Fetch the member list, and connect to a peer URL. The socket's local address is this host's address.
 * 2. Verify that the cluster matches the flags, and that this host's name is free.
 * 3. If a member (`former`) has this host's peer URL, "claim" the URL: prove that it leads here (join_claim.h). Then
 *    remove that member, or take its ID if `etcdctl member add` has reserved it for this host.
 *
 * Phase 2, join_cluster_add(): fetch the member list again, and add this host as a learner.
 *
 * A step that cannot continue calls retry_later(), or fail_join() with the message in `fatal_error`. */
#include "bootstrap/join_cluster.h"

#include "base/mem.h"
#include "base/planted.h"
#include "bootstrap/bootstrap.h"
#include "bootstrap/join_claim.h"
#include "bootstrap/join_contact.h"
#include "bootstrap/join_record.h"
#include "bootstrap/join_survey.h"
#include "bootstrap/own_host.h"
#include "client/endpoint.h"
#include "codec/proto/status.h"
#include "config/join.h"
#include "raft/types.h"
#include "state/membership/member.h"
#include "storage/bolt/bolt.h"
#include "storage/wal/wal.h"

#include "rpc.pb-c.h"

#include <inttypes.h>

#define DIAL_TIMEOUT_NS (3 * NS_PER_SEC)
#define BACKOFF_MAX_NS (8 * NS_PER_SEC)
/* A replacement normally waits a few seconds for the voters' connections and for the leader's timeout. It is
 * retried at this interval and without a warning for that long. */
#define CLAIM_RETRY_NS (500 * NS_PER_MS)
#define CLAIM_QUIET_NS (4 * NS_PER_SEC)

struct target { /* an address to dial, in order to learn this host's own */
    const char *host;
    const char *port;
};

struct join_cluster {
    struct env *env;
    struct loop *loop;
    struct config *config;
    struct log log;
    struct arena arena;
    struct join_contact *contact;         /* this attempt's client for the --join endpoints */
    const struct join_findings *findings; /* the responses that `contact` collected */
    const char *file_password;            /* NULL until it is read; a pipe can be read only once. */
    struct bootstrap *bootstrap;
    bool may_bootstrap; /* The flags allow it, and no cluster has been seen. */
    struct errbuf fatal_error;
    struct errbuf retry_reason;                   /* of the last backoff */
    struct timer timer;                           /* ends a backoff, or times out `dial` */
    void (*on_expiry)(struct join_cluster *join); /* called when the timer fires */
    /* restarts the current phase after a backoff */
    void (*restart_phase)(struct join_cluster *join);
    mono_ns backoff_ns;
    bool has_removed; /* A previous member at this address has been removed. */
    /* The first phase: join_cluster_find_host(). */
    struct dial *dial;
    struct target *targets;
    size_t target_count;
    size_t next_target;
    const char *loopback_member; /* describes a member with a loopback peer URL; NULL: none */
    struct errbuf dial_error;
    const char *host;    /* this host's address */
    bool has_connected;  /* The members have been reached from that address. */
    uint64_t cluster_id; /* 0: no cluster has matched the flags yet */
    /* A down member with this host's name, which --dead-member-timeout lets this host replace; 0: none. */
    member_id same_name_member;
    struct join_claim *claim;
    mono_ns claimed_at;
    member_id removed_id;  /* of the last removal request, for the log */
    member_id reserved_id; /* the voter that `etcdctl member add` added for this host; 0: none */
    /* The second phase: join_cluster_add(). */
    bool may_have_been_added; /* An earlier attempt may have succeeded without a response. */
    struct errbuf learners;   /* describes the learners in the last member list */
    struct joined result;
    join_cluster_done_fn *done;
    void *ctx;
};

/* ---- an earlier start ------------------------------------------------------------------------ */

/* Fails if the database has entries although there is no WAL, which usually means a wrong or unmounted --wal-dir.
 * The server would refuse to start too, but only after the join had removed this member from the cluster. */
FALLIBLE join_cluster_check_empty(const struct config *config, struct disk *disk,
                                  struct errbuf *why)
{
    const char *path = config_backend_path(config);
    const struct bolt_options options = {.read_only = true};
    struct bolt *db = NULL;
    struct bolt_bucket *meta = NULL;
    struct slice row = SLICE_EMPTY;
    uint64_t index = 0;
    if (!disk_exists(disk, path)) {
        return ERR_OK;
    }
    if (bolt_open(disk, path, &options, &db, why) != ERR_OK) {
        /* A crash during the first start leaves such a file, which the server initializes. */
        struct log log = config_log(config);
        LOG_WARN(&log,
                 "the data directory has no WAL, and its database is unreadable; treating the "
                 "directory as empty",
                 log_error(why->text));
        return ERR_OK;
    }
    struct bolt_tx *tx = bolt_read_begin(db);
    if (bolt_bucket(bolt_root(tx), SLICE("meta"), &meta) == ERR_OK &&
        bolt_get(meta, SLICE("consistent_index"), &row) == ERR_OK && row.len >= sizeof(index)) {
        index = get_be64(row.data);
    }
    bolt_read_end(&tx);
    bolt_close(&db);
    if (index == 0) {
        return ERR_OK;
    }
    return errf(why, ERR_CORRUPT,
                "the WAL in %s is missing, but the database %s holds entries up to %" PRIu64
                "; put the WAL back (is it in another --wal-dir, or in member/wal?), or empty the "
                "data directory to "
                "join as a new member",
                config_wal_dir(config), path, index);
}

FALLIBLE join_cluster_recall(struct config *config, struct env *env, bool *is_due_out,
                             struct joined *joined_out, struct errbuf *why)
{
    bool joins = config->join.count > 0;
    bool has_wal = false;
    /* Without --join, opening the data directory reports the error, with its remedy. */
    enum err err = wal_exists(env->disk, config_wal_dir(config), &has_wal, why);
    TRY(joins ? err : ERR_OK);
    if (has_wal) {
        TRY(own_host_recall(config, env, why));
        TRY(join_record_load(config, env->disk, joined_out, why));
    } else if (joins) {
        TRY(join_cluster_check_empty(config, env->disk, why));
    }
    *is_due_out = joins && !has_wal;
    return ERR_OK;
}

/* Stores what a restart needs, so that it does not depend on the cluster. */
static FALLIBLE record_result(struct join_cluster *join, struct errbuf *why)
{
    if (join->host != NULL) {
        TRY(own_host_save(join->config, join->env->disk, join->host, why));
    }
    return join_record_save(join->config, join->env->disk, &join->result, why);
}

/* ---- retries and failures ------------------------------------------------------------------------- */

static void on_timer(struct timer *timer)
{
    struct join_cluster *join = CONTAINER_OF(timer, struct join_cluster, timer);
    join->on_expiry(join);
}

static void schedule(struct join_cluster *join, mono_ns ns,
                     void (*on_expiry)(struct join_cluster *join))
{
    join->on_expiry = on_expiry;
    timer_start(join->loop, &join->timer, loop_now(join->loop) + ns);
}

static void report_failure(struct join_cluster *join)
{
    join->done(join->ctx, join->fatal_error.text);
}

/* Fails the join with the error message in join->refusal. done() is called from the loop. */
static void fail_join(struct join_cluster *join)
{
    schedule(join, 0, report_failure);
}

static void retry_later(struct join_cluster *join, const char *what, const char *error)
{
    errf(&join->retry_reason, ERR_AGAIN, "cannot %s: %s", what, error);
    LOG_WARN(&join->log, "waiting for the cluster to accept this member", log_str("step", what),
             log_error(error), log_duration("backoff", (int64_t)join->backoff_ns));
    schedule(join, join->backoff_ns, join->restart_phase);
    join->backoff_ns = MIN(join->backoff_ns * 2, BACKOFF_MAX_NS);
}

/* Returns true if the request has succeeded. Otherwise it schedules a retry, or fails the join. */
static bool require_success(struct join_cluster *join, const struct client_result *result,
                            const char *what)
{
    if (result->status == GRPC_OK) {
        return true;
    }
    if (join_is_permanent_error(result)) {
        bool is_about_user = result->status != GRPC_UNIMPLEMENTED;
        errf(&join->fatal_error, ERR_INVALID,
             "cannot join the cluster: it rejected the request to %s: %s%s", what, result->error,
             is_about_user ? "; --join-user takes a user with the role root" : "");
        fail_join(join);
    } else {
        retry_later(join, what, result->error);
    }
    return false;
}

/* Returns the endpoints and TLS files, without a user. */
static struct client_options client_options_of(const struct join_cluster *join)
{
    struct client_options options;
    join_client_options(join->config, &options);
    options.log = &join->log;
    return options;
}

static FALLIBLE make_client_options(struct join_cluster *join, struct client_options *out,
                                    struct errbuf *why)
{
    struct client_options options = client_options_of(join);
    TRY(join_set_credentials(join->config, join->env->disk, &join->arena, &join->file_password,
                             &options, why));
    *out = options;
    return ERR_OK;
}

static void request_members(struct join_cluster *join, join_contact_fn *done)
{
    struct client_options options;
    join_contact_free(&join->contact);
    join->findings = NULL;
    if (make_client_options(join, &options, &join->fatal_error) != ERR_OK ||
        join_contact_start(join->env, join->loop, &options, join->cluster_id, done, join,
                           &join->contact, &join->fatal_error) != ERR_OK) {
        fail_join(join);
    }
}

/* Keeps the findings, and returns true if they have a member list. Otherwise it retries or fails the join. */
static bool require_member_list(struct join_cluster *join, const struct join_findings *findings)
{
    join->findings = findings;
    if (findings->list == NULL) {
        return require_success(join, &findings->failure, findings->failed_step);
    }
    if (findings->list->header->cluster_id == 0) {
        errf(&join->fatal_error, ERR_INVALID,
             "an endpoint of --join reports no cluster ID, so it is a gRPC proxy: give the client "
             "URLs of the members themselves");
        fail_join(join);
        return false;
    }
    return true;
}

/* Returns true, and commits to joining, if the cluster matches the flags. Otherwise it retries or fails the join. A
 * host that may bootstrap always retries, because an unrelated cluster may yet release the address. */
static bool verify_cluster(struct join_cluster *join, const struct join_findings *findings)
{
    struct errbuf why;
    if (join->cluster_id != 0) {
        return true;
    }
    enum err err =
        join_match_check(join->config, findings->list, findings->endpoints, findings->count, &why);
    if (err == ERR_AGAIN || (err != ERR_OK && join->may_bootstrap)) {
        retry_later(join, "verify its identity", why.text);
        return false;
    }
    if (err != ERR_OK) {
        join->fatal_error = why;
        fail_join(join);
        return false;
    }
    join->cluster_id = findings->list->header->cluster_id;
    join->may_bootstrap = false;
    join->backoff_ns = NS_PER_SEC;
    bootstrap_free(&join->bootstrap);
    LOG_INFO(&join->log, "a cluster exists; joining it as a new member",
             log_hex("cluster-id", join->cluster_id));
    return true;
}

/* ---- members with this host's name or peer URL ----------------------------------------------- */

/* Returns true if some endpoint is disconnected from member `id`, and none is connected to it. */
static bool is_reported_down(const struct join_findings *findings, member_id id)
{
    bool is_down = false;
    for (size_t i = 0; i < findings->count; i++) {
        const Etcdcpb__ReportResponse *report = findings->endpoints[i].report;
        for (size_t k = 0; report != NULL && k < report->n_connected; k++) {
            if (report->connected[k] == id) {
                return false;
            }
        }
        for (size_t k = 0; report != NULL && k < report->n_disconnected; k++) {
            is_down |= report->disconnected[k] == id;
        }
    }
    return is_down;
}

/* Fails the join and returns false if a member other than `former` has this host's name. With --dead-member-timeout
 * one such member may be down: this host then waits as a learner, and is promoted after that timeout. */
static bool require_free_name(struct join_cluster *join, const Etcdserverpb__Member *former)
{
    const struct config *config = join->config;
    const Etcdserverpb__MemberListResponse *list = join->findings->list;
    for (size_t i = 0; i < list->n_members && !PLANTED(join_taken_name); i++) {
        const Etcdserverpb__Member *member = list->members[i];
        if (member == former || member->id == join->same_name_member || member->name[0] == 0 ||
            strcmp(member->name, config->name) != 0) {
            continue;
        }
        if (config->dead_member_timeout_ns > 0 && !config->read_replica &&
            join->same_name_member == 0 && !replica_id_matches(member->id) &&
            is_reported_down(join->findings, member->id)) {
            join->same_name_member = member->id;
            continue;
        }
        errf(&join->fatal_error, ERR_INVALID,
             "cannot join the cluster: member %" PRIx64 " at %s already has the name %s. Choose "
             "another --name, or, if that member is permanently gone, remove it with `etcdctl "
             "member remove %" PRIx64 "`",
             member->id, member->n_peerurls == 0 ? "no peer URL" : member->peerurls[0],
             config->name, member->id);
        fail_join(join);
        return false;
    }
    return true;
}

/* Succeeds if this is an address of this host, at a port that this process listens on for members.
 * ERR_AGAIN: DNS may still catch up, as it does with a pod that has moved. */
static FALLIBLE check_own_url(struct join_cluster *join, const struct url *url, struct errbuf *why)
{
    const struct url_list *listen = &join->config->listen_peer_urls;
    const char *address = NULL;
    bool has_port = false;
    for (size_t i = 0; i < listen->count; i++) {
        has_port = has_port || strcmp(listen->items[i].port, url->port) == 0;
    }
    if (!has_port) {
        return ERR_INVALID;
    }
    enum err err = own_host_resolve(join->env, &join->arena, url->hostname, &address, why);
    bool is_name = ip_parse(slice_str(url->hostname), NULL) == 0;
    bool may_change = err == ERR_NOT_FOUND || (is_name && config_bootstrap_size(join->config) > 0);
    return err != ERR_OK && may_change ? ERR_AGAIN : err;
}

/* Returns true if the flags allow this host to replace the member. Otherwise it retries or fails the join. */
static bool require_replaceable(struct join_cluster *join, const Etcdserverpb__Member *former)
{
    const struct url_list *urls = &join->config->initial_advertise_peer_urls;
    if (!join->config->join_replace) {
        errf(&join->fatal_error, ERR_INVALID,
             "member %" PRIx64 " (%s) has this host's peer URL, and --join-replace is false; if "
             "that member's data is lost, remove it with `etcdctl member remove %" PRIx64 "`",
             former->id, former->name, former->id);
        fail_join(join);
        return false;
    }
    for (size_t i = 0; i < urls->count; i++) {
        struct errbuf why = {""};
        enum err err = check_own_url(join, &urls->items[i], &why);
        if (err == ERR_AGAIN) {
            retry_later(join, "resolve this member's peer URL", why.text);
            return false;
        }
        if (err != ERR_OK) {
            errf(&join->fatal_error, ERR_INVALID,
                 "member %" PRIx64
                 " (%s) already uses the peer URL %s. It appears to be another host, because this "
                 "host does not listen at that URL: change this host's "
                 "--initial-advertise-peer-urls, or, if that member is permanently gone, remove it "
                 "with `etcdctl member remove %" PRIx64 "`",
                 former->id, former->name, urls->items[i].text, former->id);
            fail_join(join);
            return false;
        }
    }
    return true;
}

static void retry_claim(struct join_cluster *join, const char *error)
{
    if (loop_now(join->loop) - join->claimed_at < CLAIM_QUIET_NS) {
        schedule(join, CLAIM_RETRY_NS, join->restart_phase);
    } else {
        retry_later(join, "replace the member at this peer URL", error);
    }
}

static void on_removed(void *ctx, const struct client_result *result, void *)
{
    struct join_cluster *join = ctx;
    if (result->status == GRPC_UNAVAILABLE || result->status == GRPC_NOT_FOUND) {
        retry_claim(join, result->error);
    } else if (require_success(join, result, "remove the previous member at this address")) {
        LOG_WARN(&join->log,
                 "this host has lost its data; removed its old member ID from the cluster, and "
                 "rejoining as a new member",
                 log_hex("removed-member-id", join->removed_id));
        join->backoff_ns = NS_PER_SEC;
        /* Delay after repeated removals, so that a cluster that keeps listing the member causes no busy loop. */
        schedule(join, join->has_removed ? CLAIM_RETRY_NS : 0, join->restart_phase);
        join->has_removed = true;
    }
}

static void remove_member(struct join_cluster *join, const Etcdserverpb__Member *former)
{
    Etcdserverpb__MemberRemoveRequest remove = ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;
    remove.id = join->removed_id = former->id;
    join_contact_change(join->contact, METHOD_MEMBER_REMOVE, &remove, on_removed);
}

/* Steps 2 and 3. Ends the first phase once no other member has this host's name or peer URL. */
static void resolve_conflicts(struct join_cluster *join)
{
    const struct config *config = join->config;
    const Etcdserverpb__MemberListResponse *list = join->findings->list;
    const Etcdserverpb__Member *former = join_match_own_url(config, list);
    struct errbuf why;
    /* A voter without a name has never started: `etcdctl member add` has added it for this host. Take its ID,
     * because the quorum may already depend on it, so that it could not be removed. */
    bool is_reserved =
        former != NULL && former->name[0] == 0 && !former->islearner && !config->read_replica;
    if (!verify_cluster(join, join->findings) ||
        (former != NULL && !is_reserved && !require_replaceable(join, former)) ||
        !require_free_name(join, former)) {
        return;
    }
    if (former != NULL && join->claim == NULL) {
        join->claimed_at = loop_now(join->loop);
        if (join_claim_open(join->env, join->loop, config, join->cluster_id, &join->claim,
                            &join->fatal_error) != ERR_OK) {
            fail_join(join);
            return;
        }
    }
    if (former != NULL && join_claim_check(join->claim, list, former, &why) != ERR_OK &&
        !PLANTED(replace_unproven)) {
        retry_claim(join, why.text);
    } else if (former != NULL && !is_reserved) {
        remove_member(join, former);
    } else {
        join->reserved_id = is_reserved ? former->id : RAFT_NONE;
        join->backoff_ns = NS_PER_SEC;
        join_claim_close(&join->claim);
        join->done(join->ctx, NULL);
    }
}

/* ---- this host's address --------------------------------------------------------------------- */

static void dial_next(struct join_cluster *join);

static void use_host(struct join_cluster *join, const char *host)
{
    /* A host that has found itself in --join keeps that address, under which the cluster may know it. */
    bool is_set = join->host != NULL;
    join->host = is_set ? join->host : host;
    if (!is_set && config_set_host(join->config, host, &join->fatal_error) != ERR_OK) {
        fail_join(join);
        return;
    }
    join->has_connected = true;
    resolve_conflicts(join);
}

static void on_connected(struct sock *sock, const struct errbuf *why, void *ctx)
{
    struct join_cluster *join = ctx;
    struct sock_addr local = {""};
    struct slice host = SLICE_EMPTY;
    struct slice port = SLICE_EMPTY;
    join->dial = NULL;
    timer_stop(join->loop, &join->timer);
    if (sock == NULL) {
        join->dial_error = *why;
        dial_next(join);
        return;
    }
    sock_local_addr(sock, &local);
    sock_close(&sock);
    /* A Unix socket has no IP address, and means that the cluster is on this machine. */
    bool is_ip = host_port_split(slice_str(local.text), &host, &port, NULL) == ERR_OK &&
                 ip_parse(host, NULL) != 0;
    const char *text =
        is_ip ? arena_strndup(&join->arena, (const char *)host.data, host.len) : "127.0.0.1";
    if (join->loopback_member != NULL && !config_is_loopback(text)) {
        errf(&join->fatal_error, ERR_INVALID,
             "cannot join the cluster, because an existing member has a loopback peer URL (%s): "
             "add a network address to its --listen-peer-urls, and advertise it with `etcdctl "
             "member update ID --peer-urls=...`",
             join->loopback_member);
        fail_join(join);
        return;
    }
    use_host(join, text);
}

static void on_dial_timeout(struct join_cluster *join)
{
    const struct target *target = &join->targets[join->next_target - 1];
    net_connect_cancel(&join->dial);
    errf(&join->dial_error, ERR_IO, "%s:%s does not respond", target->host, target->port);
    dial_next(join);
}

static void dial_next(struct join_cluster *join)
{
    if (join->next_target == join->target_count) {
        retry_later(join, "connect to its members",
                    join->target_count == 0 ? "no member has a peer URL" : join->dial_error.text);
        return;
    }
    const struct target *target = &join->targets[join->next_target++];
    schedule(join, DIAL_TIMEOUT_NS, on_dial_timeout);
    join->dial = net_connect(join->env->net, target->host, target->port, on_connected, join);
}

static void add_target(struct join_cluster *join, const char *host, const char *port)
{
    join->targets = mem_realloc(join->targets, (join->target_count + 1) * sizeof(*join->targets));
    join->targets[join->target_count++] = (struct target){.host = host, .port = port};
}

/* Adds a member's peer URL to the dial targets. Sets fatal_error if it needs TLS that this host lacks. */
static void add_peer_url(struct join_cluster *join, const Etcdserverpb__Member *member,
                         const char *text)
{
    struct url url;
    if (url_parse(&join->arena, slice_str(arena_strndup(&join->arena, text, strlen(text))), &url,
                  NULL) != ERR_OK) {
        return;
    }
    add_target(join, url.hostname, url.port);
    if (config_is_loopback(url.hostname)) {
        join->loopback_member =
            arena_printf(&join->arena, "member %" PRIx64 ", %s", member->id, url.text);
    }
    const struct config_tls *tls = &join->config->peer_tls;
    if (strcmp(url.scheme, "https") == 0 && tls->cert_file[0] == 0 && !tls->auto_tls) {
        errf(&join->fatal_error, ERR_INVALID,
             "the cluster uses peer TLS: also specify --peer-cert-file, --peer-key-file and "
             "--peer-trusted-ca-file");
    }
}

static void on_phase1_members(void *ctx, const struct join_findings *findings)
{
    struct join_cluster *join = ctx;
    const Etcdserverpb__MemberListResponse *list = findings->list;
    /* A host that may bootstrap verifies the cluster first, so that it takes no address from an unrelated one.
     * Any other host needs its address for that verification. */
    if (!require_member_list(join, findings) ||
        (join->may_bootstrap && !verify_cluster(join, findings))) {
        return;
    }
    if (join->has_connected) {
        resolve_conflicts(join);
        return;
    }
    join->target_count = join->next_target = 0;
    join->loopback_member = NULL;
    for (size_t i = 0; i < list->n_members; i++) {
        for (size_t k = 0; k < list->members[i]->n_peerurls; k++) {
            add_peer_url(join, list->members[i], list->members[i]->peerurls[k]);
        }
    }
    if (join->fatal_error.text[0] != 0) {
        fail_join(join);
        return;
    }
    if (join->loopback_member != NULL) {
        /* A loopback URL leads to this machine wherever the member is, so dial the --join endpoints instead. */
        join->target_count = 0;
        for (size_t i = 0; i < join->config->join.count; i++) {
            struct endpoint endpoint;
            if (endpoint_parse(&join->arena, join->config->join.items[i], &endpoint, NULL) ==
                ERR_OK) {
                add_target(join, endpoint.host, endpoint.port);
            }
        }
    }
    dial_next(join);
}

static void inspect_cluster(struct join_cluster *join)
{
    request_members(join, on_phase1_members);
}

/* ---- a cluster that may not exist yet -------------------------------------------------------- */

static void on_bootstrap_done(void *ctx, const struct joined *joined, const char *why)
{
    struct join_cluster *join = ctx;
    if (why != NULL) {
        errf(&join->fatal_error, ERR_INVALID, "%s", why);
        fail_join(join);
        return;
    }
    if (joined == NULL) {
        inspect_cluster(join);
        return;
    }
    join->result = *joined;
    if (joined->must_restore) {
        join->done(join->ctx, NULL);
        return;
    }
    if (record_result(join, &join->fatal_error) != ERR_OK) {
        fail_join(join);
        return;
    }
    LOG_INFO(&join->log, "bootstrapping the cluster that all hosts have agreed on",
             log_hex("local-member-id", joined->member_id),
             log_hex("cluster-id", joined->cluster_id),
             log_u64("members", member_set_count(joined->members)));
    join->done(join->ctx, NULL);
}

/* Starts or resumes the bootstrap if the flags allow one, and otherwise goes to step 1. A host that cannot find its
 * own address in --join, as while its DNS name does not exist yet, cannot be polled, and can only join. */
static void find_cluster(struct join_cluster *join)
{
    struct errbuf why = {""};
    if (join->bootstrap != NULL) {
        join_contact_free(&join->contact);
        bootstrap_resume(join->bootstrap);
        return;
    }
    bool needs_host = join->may_bootstrap && config_needs_host(join->config);
    if (needs_host &&
        own_host_find_listed(join->config, join->env, &join->arena, &join->host, &why) != ERR_OK) {
        LOG_WARN(&join->log,
                 "cannot tell which --join URL belongs to this host, so it will join an existing "
                 "cluster but not bootstrap a new one",
                 log_error(why.text));
        inspect_cluster(join);
    } else if (needs_host &&
               config_set_host(join->config, join->host, &join->fatal_error) != ERR_OK) {
        fail_join(join);
    } else if (join->may_bootstrap) {
        const struct client_options options = client_options_of(join);
        join_contact_free(&join->contact);
        join->bootstrap =
            bootstrap_start(join->env, join->loop, join->config, &options, on_bootstrap_done, join);
    } else {
        inspect_cluster(join);
    }
}

/* ---- adding this member ---------------------------------------------------------------------- */

/* Records the member list, in which `self` is this member's ID, and completes the join. */
static void finish_join(struct join_cluster *join, uint64_t self,
                        Etcdserverpb__Member *const *members, size_t count)
{
    join->result = (struct joined){.member_id = self,
                                   .cluster_id = join->cluster_id,
                                   .members = member_set_new(join->cluster_id)};
    enum err err = self == RAFT_NONE ? ERR_INVALID : ERR_OK;
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        struct member member = {.id = members[i]->id, .is_learner = members[i]->islearner};
        member.name = mem_strdup(members[i]->name);
        for (size_t k = 0; k < members[i]->n_peerurls; k++) {
            member_urls_add(&member.peer_urls, slice_str(members[i]->peerurls[k]));
        }
        err = member_set_add(join->result.members, &member);
        member_fini(&member);
    }
    if (err != ERR_OK || member_set_find(join->result.members, self) == NULL) {
        member_set_free(&join->result.members);
        join->result = (struct joined){0};
        retry_later(join, "add this member", "its member list is invalid");
        return;
    }
    if (record_result(join, &join->fatal_error) != ERR_OK) {
        fail_join(join);
        return;
    }
    LOG_INFO(&join->log, "joined the cluster", log_hex("local-member-id", self),
             log_hex("cluster-id", join->cluster_id), log_u64("members", count));
    join->done(join->ctx, NULL);
}

static void on_added(void *ctx, const struct client_result *result, void *reply)
{
    struct join_cluster *join = ctx;
    const Etcdserverpb__MemberAddResponse *added = reply;
    /* Only these two statuses prove that the member was not added. */
    join->may_have_been_added |=
        result->status != GRPC_FAILED_PRECONDITION && result->status != GRPC_UNIMPLEMENTED;
    if (join->config->read_replica && result->status == GRPC_UNIMPLEMENTED) {
        errf(&join->fatal_error, ERR_INVALID,
             "cannot join with --read-replica: every member must run a release of etcd.c that "
             "supports read replicas (%s)",
             result->error);
        fail_join(join);
        return;
    }
    if (strstr(result->error, "too many learner") != NULL && join->learners.text[0] != 0) {
        struct errbuf text;
        errf(&text, ERR_AGAIN,
             "%s: this member cannot join until an existing learner is promoted or removed (the "
             "cluster has %s); if that persists, check that learner's log, run `etcdctl member "
             "remove`, or set --dead-member-timeout",
             result->error, join->learners.text);
        retry_later(join, "add this member", text.text);
        return;
    }
    if (!require_success(join, result, "add this member")) {
        return;
    }
    if (added->header == NULL || added->header->cluster_id != join->cluster_id) {
        errf(&join->fatal_error, ERR_INVALID,
             "an endpoint of --join leads to several clusters, and another one than %" PRIx64
             " has added this host as a learner: remove it there, and correct --join",
             join->cluster_id);
        fail_join(join);
        return;
    }
    finish_join(join, added->member == NULL ? RAFT_NONE : added->member->id, added->members,
                added->n_members);
}

static void add_self(struct join_cluster *join)
{
    const struct url_list *urls = &join->config->initial_advertise_peer_urls;
    Etcdserverpb__MemberAddRequest add = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    add.peerurls = arena_alloc(&join->arena, urls->count * sizeof(*add.peerurls));
    for (size_t i = 0; i < urls->count; i++) {
        add.peerurls[add.n_peerurls++] =
            arena_strndup(&join->arena, urls->items[i].text, strlen(urls->items[i].text));
    }
    add.islearner = true;
    join_contact_change(join->contact,
                        join->config->read_replica ? METHOD_REPLICA_ADD : METHOD_MEMBER_ADD, &add,
                        on_added);
}

/* Lists the learners for an error message, without read replicas, which do not count against --max-learners. */
static const char *describe_learners(struct arena *arena,
                                     const Etcdserverpb__MemberListResponse *list)
{
    const char *text = "";
    for (size_t i = 0; i < list->n_members && i < RAFT_MEMBERS_MAX; i++) {
        const Etcdserverpb__Member *member = list->members[i];
        if (member->islearner && !replica_id_matches(member->id)) {
            text = arena_printf(arena, "%s%slearner %" PRIx64 " (%.60s, %.100s)", text,
                                text[0] == 0 ? "" : ", ", member->id,
                                member->name[0] == 0 ? "never started" : member->name,
                                member->n_peerurls == 0 ? "no peer URL" : member->peerurls[0]);
        }
    }
    return text;
}

static void on_phase2_members(void *ctx, const struct join_findings *findings)
{
    struct join_cluster *join = ctx;
    const Etcdserverpb__MemberListResponse *list = findings->list;
    if (!require_member_list(join, findings)) {
        return;
    }
    struct arena scratch;
    arena_init(&scratch);
    errf(&join->learners, ERR_OK, "%s", describe_learners(&scratch, list));
    arena_fini(&scratch);
    const Etcdserverpb__Member *former = join_match_own_url(join->config, list);
    if (!require_free_name(join, former)) {
        return;
    }
    if (former == NULL) {
        add_self(join);
    } else if (former->name[0] == 0 && former->id == join->reserved_id) {
        finish_join(join, former->id, list->members, list->n_members);
    } else if (former->name[0] == 0 && former->islearner && join->may_have_been_added) {
        remove_member(join, former); /* left by an earlier attempt whose response was lost */
    } else {
        /* The addresses are bound by now, so this process cannot claim the URL any more. */
        errf(&join->fatal_error, ERR_INVALID,
             "member %" PRIx64 " was added with this host's peer URL while this host was joining; "
             "restart this host, unless another machine has taken its place",
             former->id);
        fail_join(join);
    }
}

static void report_success(struct join_cluster *join)
{
    join->done(join->ctx, NULL);
}

static void start_adding(struct join_cluster *join)
{
    if (join->result.member_id != RAFT_NONE) { /* The bootstrap has made this host a member. */
        schedule(join, 0, report_success);
        return;
    }
    request_members(join, on_phase2_members);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

struct join_cluster *join_cluster_new(struct env *env, struct loop *loop, struct config *config)
{
    struct join_cluster *join = NEW(struct join_cluster);
    join->env = env;
    join->loop = loop;
    join->config = config;
    join->log = config_log(config);
    join->backoff_ns = NS_PER_SEC;
    arena_init(&join->arena);
    timer_init(&join->timer, on_timer);
    join->may_bootstrap = config_bootstrap_size(config) > 0;
    return join;
}

static void begin_phase(struct join_cluster *join, void (*phase)(struct join_cluster *join),
                        join_cluster_done_fn *done, void *ctx)
{
    join->done = done;
    join->ctx = ctx;
    join->restart_phase = phase;
    phase(join);
}

void join_cluster_find_host(struct join_cluster *join, join_cluster_done_fn *done, void *ctx)
{
    LOG_INFO(&join->log, "joining a cluster",
             log_strs("endpoints", join->config->join.items, join->config->join.count),
             log_bool("may-bootstrap", join->may_bootstrap));
    if (join->config->initial_cluster[0] != 0) {
        LOG_INFO(
            &join->log,
            "--join takes precedence over --initial-cluster. To bootstrap a new cluster with "
            "--join, list the client URLs of all its hosts and set --cluster-size to their number");
    }
    begin_phase(join, find_cluster, done, ctx);
}

void join_cluster_add(struct join_cluster *join, join_cluster_done_fn *done, void *ctx)
{
    begin_phase(join, start_adding, done, ctx);
}

const char *join_cluster_obstacle(const struct join_cluster *join)
{
    return join->retry_reason.text;
}

bool join_cluster_must_restore(const struct join_cluster *join)
{
    return join->result.must_restore;
}

struct joined join_cluster_result(struct join_cluster *join)
{
    struct joined result = join->result;
    join->result = (struct joined){0};
    return result;
}

void join_cluster_free(struct join_cluster **join_ptr)
{
    struct join_cluster *join = *join_ptr;
    if (join == NULL) {
        return;
    }
    *join_ptr = NULL;
    timer_stop(join->loop, &join->timer);
    net_connect_cancel(&join->dial);
    bootstrap_free(&join->bootstrap);
    join_claim_close(&join->claim);
    join_contact_free(&join->contact);
    member_set_free(&join->result.members);
    mem_free(join->targets);
    arena_fini(&join->arena);
    mem_free(join);
}
