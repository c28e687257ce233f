/* The IDs of a starting member: from its WAL, or for a new one from the flags. */
#include "server/runtime/boot.h"

#include "bootstrap/join_record.h"
#include "codec/proto/raftpb.h"

#include <inttypes.h>

FALLIBLE boot__identity_from_log(struct boot *boot)
{
    struct raftpb_metadata metadata;
    if (raftpb_metadata_decode(buf_slice(&boot->contents.metadata), &metadata) != ERR_OK ||
        metadata.node_id == 0) {
        return errf(boot->why, ERR_CORRUPT,
                    "the WAL in %s has no member ID; its first segment is corrupt: restore this "
                    "member from a snapshot or replace it",
                    config_wal_dir(boot->config));
    }
    machine_identify(boot->server->machine, metadata.node_id, metadata.cluster_id);
    return ERR_OK;
}

FALLIBLE boot__identity_from_flags(struct boot *boot)
{
    struct url_map map;
    const struct config *config = boot->config;
    const struct joined *joined = boot->server->options.joined;
    if (joined != NULL) {
        machine_identify(boot->server->machine, joined->member_id, joined->cluster_id);
        /* Only a member that bootstraps the cluster writes the initial members to its WAL. Any other gets them from
         * the leader. */
        boot->initial_cluster.members =
            joined->is_initial_member ? member_set_new(joined->cluster_id) : NULL;
        for (size_t i = 0; joined->is_initial_member && i < member_set_count(joined->members);
             i++) {
            enum err err =
                member_set_add(boot->initial_cluster.members, member_set_at(joined->members, i));
            ASSERT(err == ERR_OK);
        }
        return ERR_OK;
    }
    TRY(config_bootstrap(config, boot->server->options.env->resolver, &map, boot->why));
    TRY(initial_cluster_init(&boot->initial_cluster, &map, config->initial_cluster_token,
                             config->name, boot->why));
    machine_identify(boot->server->machine, boot->initial_cluster.self,
                     boot->initial_cluster.cluster_id);
    return ERR_OK;
}

FALLIBLE boot__resume_bootstrap(struct boot *boot)
{
    struct server *server = boot->server;
    uint64_t wal_member_id = server->machine->member_id;
    uint64_t cluster_id = server->machine->cluster_id;
    TRY(boot__identity_from_flags(boot));
    if (server->machine->member_id != wal_member_id || server->machine->cluster_id != cluster_id) {
        return errf(boot->why, ERR_INVALID,
                    "the WAL in %s is left over from an interrupted first start with different "
                    "--initial-* flags (member %" PRIx64 ", cluster %" PRIx64
                    "); it contains no data, so remove the data directory, or start with the "
                    "original flags",
                    config_wal_dir(boot->config), wal_member_id, cluster_id);
    }
    return ERR_OK;
}

FALLIBLE boot__retire_join_record(struct boot *boot)
{
    struct server *server = boot->server;
    const struct joined *joined = server->options.joined;
    /* Keep the record while it is this member's, and the WAL has no committed entry yet. */
    if (joined == NULL || !boot->has_log ||
        (joined->member_id == server->machine->member_id && !boot->has_snap &&
         boot->contents.hard_state.commit == 0)) {
        return ERR_OK;
    }
    server->options.joined = NULL;
    return join_record_remove(boot->config, boot->disk, boot->why);
}

/* Returns true if this member bootstraps a new cluster, as opposed to joining a running one. */
bool boot__is_initial_member(const struct boot *boot)
{
    const struct joined *joined = boot->server->options.joined;
    return joined != NULL ? joined->is_initial_member
                          : boot->config->join.count == 0 &&
                                strcmp(boot->config->initial_cluster_state, "existing") != 0;
}

FALLIBLE boot__create_log(struct boot *boot)
{
    struct raftpb_metadata metadata = {.node_id = boot->server->machine->member_id,
                                       .cluster_id = boot->server->machine->cluster_id};
    struct buf bytes = {0};
    raftpb_metadata_put(buf_extend(&bytes, raftpb_metadata_size(&metadata)), &metadata);
    enum err err = wal_create(boot->disk, config_wal_dir(boot->config), buf_slice(&bytes),
                              boot->server->options.wal_segment_bytes, boot->why);
    buf_fini(&bytes);
    return err;
}
