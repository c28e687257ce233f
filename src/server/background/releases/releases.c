/* Keeps this member from proposing or sending an entry that another member's release cannot apply; releases.h has the
 * rules. Each entry has a form (state/entry_form.h), which these releases apply:
 *
 *   ENTRY_PORTABLE      all
 *   ENTRY_V3_METADATA   3.5 and later
 *   ENTRY_V2_METADATA   up to 3.6
 *   ENTRY_V2_DATA       up to 3.5
 *
 * cluster_releases_of() summarizes the releases of the peers. For a member that is down, the recorded cluster version
 * serves as a lower bound. A "trial learner" is an etcd.c learner in a cluster with upstream members. */
#include "server/background/releases/releases.h"

#include "codec/proto/pb.h"
#include "server/background/snapshots/snapshots.h"
#include "server/background/tasks.h"
#include "server/cluster_releases.h"

static const struct version v3_5 = {3, 5};
static const struct version v3_6 = {3, 6};

/* Returns the minor number of the recorded cluster version; no member is older. It is 0 until a leader has heard
 * from all members, and 4 if all run etcd.c. */
static uint32_t recorded_minor(const struct server *server)
{
    struct version version;
    const char *text = member_set_cluster_version(server->machine->members);
    return version_read(slice_str(text), &version) == ERR_OK ? version.minor : 0;
}

static enum peer_family leader_family(const struct server *server)
{
    return server->is_leader ? PEER_ETCDC : peers_release(server->peers, server->leader).family;
}

bool releases_accept(const struct server *server, enum entry_form form)
{
    if (form == ENTRY_PORTABLE) {
        return true;
    }
    struct cluster_releases all = cluster_releases_of(server);
    uint32_t recorded = recorded_minor(server);
    if (form == ENTRY_V3_METADATA) {
        /* No known member is older than 3.5, and none can be: all are identified, or the cluster version or a
         * downgrade in progress, which began with such an entry, rules it out. */
        return (!all.has_upstream || version_cmp(all.oldest.version, v3_5) >= 0) &&
               (all.is_complete || recorded >= 5 || server->machine->downgrade.major != 0);
    }
    /* The v2 API stays available while a member is down, so the recorded version stands in for that member's. */
    bool allows_v2 = version_cmp(all.newest.version, v3_6) < 0 && recorded < 6;
    if (form == ENTRY_V2_DATA) {
        return allows_v2;
    }
    /* ENTRY_V2_METADATA. Also consult the dialect: a member publishes before it has caught up, when its member list
     * and recorded version may be outdated, but its leader's report of upstream members is not. */
    return allows_v2 && all.is_complete && !dialects_may_have_3_7(server);
}

/* Returns the v3 or the v2 form of metadata if all members accept it, and otherwise the portable form. */
static enum entry_form metadata_form_or_portable(const struct server *server, bool is_v3)
{
    enum entry_form form = is_v3 ? ENTRY_V3_METADATA : ENTRY_V2_METADATA;
    return releases_accept(server, form) ? form : ENTRY_PORTABLE;
}

enum entry_form releases_metadata_form(const struct server *server)
{
    struct cluster_releases all = cluster_releases_of(server);
    return all.has_upstream
               ? metadata_form_or_portable(server, version_cmp(all.newest.version, v3_6) >= 0)
               : ENTRY_PORTABLE;
}

/* Waits up to half an election timeout for unidentified members. That is enough, because a running member identifies
 * itself when it dials, and upstream dials every 100 ms. */
bool releases_are_pending(const struct server *server)
{
    bool may_be_mixed = leader_family(server) == PEER_UNIDENTIFIED ||
                        server->machine->dialects.own != DIALECT_NATIVE;
    return may_be_mixed && !cluster_releases_of(server).is_complete &&
           releases_metadata_form(server) == ENTRY_PORTABLE &&
           loop_now(server->loop) - server->leader_since < server__election_ns(server) / 2;
}

bool releases_is_trial_learner(const struct server *server)
{
    return server_is_learner(server) && server->config->join.count == 0 &&
           cluster_releases_of(server).has_upstream;
}

static bool raises_nospace(struct slice entry)
{
    Etcdserverpb__AlarmRequest *alarm = NULL;
    struct arena arena;
    arena_init(&arena);
    bool raises =
        pb_decode(&arena, &etcdserverpb__alarm_request__descriptor,
                  entry_field(entry, request_type(REQUEST_ALARM)->field), &alarm, NULL) == ERR_OK &&
        alarm->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE &&
        alarm->alarm == ETCDSERVERPB__ALARM_TYPE__NOSPACE;
    arena_fini(&arena);
    return raises;
}

/* Returns true if an upstream learner could propose this entry: it publishes its attributes, serves the v2 API, and
 * raises NOSPACE at its quota. */
static bool suits_learner(struct slice entry)
{
    return entry_field(entry, request_type(REQUEST_ATTRIBUTES_SET)->field).data != NULL ||
           entry_is_bare_v2(entry) || raises_nospace(entry);
}

bool releases_permit(void *ctx, struct slice entry)
{
    const struct server *server = ctx;
    if (!releases_accept(server, entry_form_of(entry))) {
        LOG_WARN(&server->log,
                 "dropped a proposal that the release of another member may be unable to apply");
        return false;
    }
    if (releases_is_trial_learner(server) && !suits_learner(entry)) {
        LOG_WARN(&server->log,
                 "dropped a proposal, because this member is a learner among upstream members");
        return false;
    }
    return true;
}

/* Returns true if a member of that release would exit on applying the entry. */
static bool would_exit(struct peer_release release, const struct raft_entry *entry)
{
    return entry->type == RAFT_ENTRY_NORMAL &&
           !entry_form_suits(entry_form_of(raft_payload_slice(entry->payload)), release.version,
                             release.patch);
}

bool releases_withhold(struct server *server, const struct raft_message *message)
{
    if (message->type != RAFT_MSG_APP) {
        return false;
    }
    struct peer_release release = peers_release(server->peers, message->to);
    for (size_t i = 0; release.family == PEER_UPSTREAM && i < message->entry_count; i++) {
        if (!would_exit(release, &message->entries[i])) {
            continue;
        }
        if (snapshotter_drop_through(server, message->entries[i].index)) {
            LOG_WARN(&server->log,
                     "a member's release cannot apply a log entry; it gets a snapshot instead, "
                     "once other members have committed the entry",
                     log_hex("remote-peer-id", message->to),
                     log_u64("entry", message->entries[i].index));
        }
        return true;
    }
    return false;
}
