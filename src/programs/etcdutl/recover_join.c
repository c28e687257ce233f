/* `etcdutl recover --join` replaces this host's member with an empty one, and adds that to the running cluster:
 *
 * 1. Contact all known members, and find the one cluster that has a quorum.
 * 2. Refuse if this host has newer data than that cluster.
 * 3. Add the new member to the cluster, write its files, and move the old data aside. */
#include "programs/etcdutl/recovery.h"

#include "backup/snapshot.h"
#include "cli/environment.h"
#include "offline/stored_members.h"
#include "programs/common/outcome.h"
#include "programs/recovery/rejoin.h"

#include <inttypes.h>

/* Sets *out to the most up-to-date member of the one cluster that has a quorum. */
static int find_cluster(struct recovery *recovery, const struct recovery_peers *peers,
                        const struct recovery_peer **out)
{
    const struct recovery_peer *found = NULL;
    for (size_t i = 0; i < peers->count; i++) {
        const struct recovery_peer *peer = &peers->items[i];
        if (peer->has_quorum && found != NULL && found->cluster_id != peer->cluster_id) {
            return ctl__fail(recovery->ctl, CTL_ERROR,
                             "two clusters serve, %" PRIx64 " at %s and %" PRIx64
                             " at %s; stop the "
                             "members of the wrong one first",
                             found->cluster_id, found->url, peer->cluster_id, peer->url);
        }
        if (peer->has_quorum && (found == NULL || peer->revision > found->revision)) {
            found = peer;
        }
    }
    if (found != NULL) {
        *out = found;
        return CTL_OK;
    }
    for (size_t i = 0; i < peers->count; i++) {
        const struct recovery_peer *peer = &peers->items[i];
        if (!peer->is_own) {
            buf_printf(&recovery->ctl->err, "%s: %s\n",
                       recovery_label(recovery, peer->name, peer->id),
                       peer->error != NULL ? peer->error : "it runs without a quorum");
        }
    }
    return ctl__fail(
        recovery->ctl, CTL_ERROR,
        "no cluster serves; start the recovered member first, and check that this "
        "host's --join or --initial-cluster names it. If this host has already joined, "
        "start its member");
}

/* Returns the revision of this host's data. The WAL is replayed only if the database is at or below `limit` and the
 * WAL could raise it above; otherwise the database's revision suffices for a comparison with `limit`. Unreadable
 * data counts as revision 0, because it is a reason to join. */
static int64_t local_revision(struct recovery *recovery, int64_t limit)
{
    struct disk *disk = recovery->ctl->env->disk;
    const struct config *config = recovery->host.config;
    struct backup_snapshot_info database;
    struct errbuf why;
    if (backup_snapshot_read_info(disk, config_backend_path(config), &database, &why) != ERR_OK) {
        return 0;
    }
    /* After a crash, the database lacks the last entries. Each adds at most one revision. */
    raft_index last = member_replay_last_index(config, disk);
    bool may_exceed = database.revision <= limit && last > database.index &&
                      last - database.index > (uint64_t)(limit - database.revision);
    return may_exceed && recovery_replay(recovery, &why) == ERR_OK ? recovery->local.revision
                                                                   : database.revision;
}

/* Fails if this host has a higher revision than the cluster. A command on the wrong host, or an empty cluster at the
 * old addresses, must not move the newest data aside. */
static int check_local_is_not_newer(struct recovery *recovery, const struct recovery_peer *cluster)
{
    struct ctl *ctl = recovery->ctl;
    const char *label = recovery_label(recovery, recovery->host.config->name, 0);
    int64_t revision = recovery_flag_has(recovery, "ignore", label)
                           ? 0
                           : local_revision(recovery, cluster->revision);
    if (revision <= cluster->revision) {
        return CTL_OK;
    }
    ctl__offer(ctl, (const char *const[]){"ignore", NULL},
               arena_printf(&ctl->arena, "--ignore=%s", label));
    return ctl__fail(
        ctl, CTL_ERROR,
        "this host has revision %" PRId64 ", but the cluster at %s %s; it may be empty, "
        "or not the recovered one",
        revision, cluster->url,
        cluster->revision == 0 ? "does not report its own"
                               : arena_printf(&ctl->arena, "has only %" PRId64, cluster->revision));
}

/* Returns the client URLs of the responding voters of this cluster. Other endpoints of --join may still belong to the
 * old cluster. */
static struct config_strings endpoints_of(struct ctl *ctl, const struct recovery_peers *peers,
                                          uint64_t cluster_id)
{
    const char **items = (const char **)arena_alloc(&ctl->arena, peers->count * sizeof(char *));
    size_t count = 0;
    for (size_t i = 0; i < peers->count; i++) {
        const struct recovery_peer *peer = &peers->items[i];
        const struct member *member =
            peer->has_quorum ? member_set_find(peer->members, peer->id) : NULL;
        if (member != NULL && peer->cluster_id == cluster_id && !member->is_learner &&
            member->client_urls.count > 0) {
            items[count++] = member->client_urls.urls[0];
        }
    }
    return (struct config_strings){.items = items, .count = count};
}

/* Falls back on the ETCDCTL_* variables, because a member with a static --initial-cluster has no --join credentials. */
static void default_credentials_from_environment(const struct ctl *ctl, struct config *config)
{
    if (config->join_user[0] != 0 || config->join_cert[0] != 0) {
        return;
    }
    config->join_user = environment_get(ctl->environment, "ETCDCTL_USER");
    config->join_password = environment_get(ctl->environment, "ETCDCTL_PASSWORD");
    config->join_cert = environment_get(ctl->environment, "ETCDCTL_CERT");
    config->join_key = environment_get(ctl->environment, "ETCDCTL_KEY");
    if (config->join_cacert[0] == 0) {
        config->join_cacert = environment_get(ctl->environment, "ETCDCTL_CACERT");
    }
}

static void report_wait(void *ctx, const char *reason)
{
    struct ctl *ctl = ctx;
    buf_printf(&ctl->err, "Waiting: %s\n", reason);
    ctl__flush(ctl);
}

static int add_host(struct recovery *recovery, struct config_strings endpoints)
{
    struct ctl *ctl = recovery->ctl;
    const struct rejoin_options options = {.env = ctl->env,
                                           .loop = ctl->loop,
                                           .config = recovery->host.config,
                                           .endpoints = endpoints,
                                           .data_dir = recovery->swap.new_data_dir,
                                           .wal_dir = recovery->swap.new_wal_dir,
                                           .on_wait = report_wait,
                                           .ctx = ctl};
    struct rejoin_result result;
    struct errbuf why;
    ctl__flush(ctl);
    enum err err = rejoin_run(&options, &result, &why);
    if (result.has_changed_cluster) {
        outcome_begin_changes(ctl);
    }
    if (err != ERR_OK) {
        const struct config *config = recovery->host.config;
        bool is_anonymous = config->join_user[0] == 0 && config->join_cert[0] == 0;
        return ctl__fail(
            ctl, CTL_ERROR, "%s%s", why.text,
            is_anonymous ? "; if the cluster needs a login, set ETCDCTL_USER or ETCDCTL_CERT" : "");
    }
    int code = recovery_commit(recovery, "before-recovery");
    if (code == CTL_OK) {
        recovery_report_old_data(recovery);
        buf_printf(&ctl->out,
                   "Added this host as member %" PRIx64
                   ". Start it now. With upstream etcd, also run `etcdctl member promote %" PRIx64
                   "`.\n",
                   result.member_id, result.member_id);
    }
    return code;
}

static int check_and_join(struct recovery *recovery, const struct recovery_peers *peers,
                          bool is_running)
{
    struct ctl *ctl = recovery->ctl;
    const struct recovery_peer *cluster = NULL;
    int code = find_cluster(recovery, peers, &cluster);
    if (code != CTL_OK || cluster == NULL) {
        return code;
    }
    struct config_strings endpoints = endpoints_of(ctl, peers, cluster->cluster_id);
    if (endpoints.count == 0) {
        return ctl__fail(
            ctl, CTL_ERROR,
            "the member at %s is still starting; run the command again when it is ready",
            cluster->url);
    }
    code = is_running ? CTL_OK : check_local_is_not_newer(recovery, cluster);
    if (code != CTL_OK) {
        return code;
    }
    buf_printf(&ctl->out, "Cluster %" PRIx64 " serves at %s, at revision %" PRId64 ".\n",
               cluster->cluster_id, endpoints.items[0], cluster->revision);
    if (pflag_bool(recovery->flags, "dry-run")) {
        buf_append_str(&ctl->out, "This was a dry run.\n");
        return CTL_OK;
    }
    return add_host(recovery, endpoints);
}

int recover_join(struct recovery *recovery, const char *running_error)
{
    struct ctl *ctl = recovery->ctl;
    struct config *config = recovery->host.config;
    struct recovery_peers peers;
    struct errbuf why;
    if (running_error != NULL && !pflag_bool(recovery->flags, "dry-run")) {
        return ctl__fail(ctl, CTL_ERROR, "%s", running_error);
    }
    /* Errors are ignored: the old member list only adds to the hosts in the settings, and is often missing or
     * corrupt here. */
    struct member_set *known = member_set_new(0);
    (void)!stored_members_read(ctl->env->disk, config_backend_path(config), known, &why);
    default_credentials_from_environment(ctl, config);
    int code = recovery_peers_survey(ctl->env, ctl->loop, config, known, &peers, &why) == ERR_OK
                   ? check_and_join(recovery, &peers, running_error != NULL)
                   : ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    recovery_peers_fini(&peers);
    member_set_free(&known);
    return code;
}
