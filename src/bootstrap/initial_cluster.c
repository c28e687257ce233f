#include "bootstrap/initial_cluster.h"

#include "base/mem.h"
#include "bootstrap/ids.h"
#include "codec/proto/raftpb.h"

FALLIBLE initial_cluster_init(struct initial_cluster *out, const struct url_map *map,
                              const char *token, const char *name, struct errbuf *why)
{
    struct arena arena;
    arena_init(&arena);
    struct initial_cluster initial_cluster = {0};
    uint64_t *ids = arena_alloc(&arena, (map->count + 1) * sizeof(ids[0]));
    for (size_t i = 0; i < map->count; i++) {
        const struct url_map_entry *entry = &map->items[i];
        ids[i] = ids_member(url_list_texts(&arena, &entry->urls), entry->urls.count, token);
        if (strcmp(entry->name, name) == 0) {
            initial_cluster.self = ids[i];
        }
    }
    initial_cluster.cluster_id = ids_cluster(ids, map->count);
    initial_cluster.members = member_set_new(initial_cluster.cluster_id);
    enum err err = map->count <= RAFT_MEMBERS_MAX ? ERR_OK : ERR_TOO_LARGE;
    for (size_t i = 0; i < map->count && err == ERR_OK; i++) {
        const struct url_map_entry *entry = &map->items[i];
        struct member member = {.id = ids[i], .name = mem_strdup(entry->name)};
        for (size_t k = 0; k < entry->urls.count; k++) {
            member_urls_add(&member.peer_urls, slice_str(entry->urls.items[k].text));
        }
        err = member_set_add(initial_cluster.members, &member);
        member_fini(&member);
    }
    arena_fini(&arena);
    if (err != ERR_OK) {
        initial_cluster_fini(&initial_cluster);
        return errf(why, ERR_INVALID,
                    "--initial-cluster has duplicate member IDs or too many members");
    }
    *out = initial_cluster;
    return ERR_OK;
}

void initial_cluster_fini(struct initial_cluster *initial_cluster)
{
    member_set_free(&initial_cluster->members);
}

struct raft_payload *initial_cluster_entry(const struct member *member)
{
    struct buf context = {0};
    member_encode_row(member, &context);
    struct raftpb_conf_change change = {
        .type = RAFTPB_ADD_NODE,
        .node_id = member->id,
        .context = buf_slice(&context),
    };
    struct raft_payload *payload = raft_payload_new(raftpb_conf_change_size(&change));
    raftpb_conf_change_put(payload->bytes, &change);
    buf_fini(&context);
    return payload;
}
