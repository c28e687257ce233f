/* The responses of the Cluster service. */
#include "server/request/requests_priv.h"

#include "codec/proto/pb.h"

static char **urls_dup(struct arena *arena, const struct member_urls *urls)
{
    char **copy = arena_alloc(arena, (urls->count + 1) * sizeof(char *));
    for (size_t i = 0; i < urls->count; i++) {
        copy[i] = arena_strndup(arena, urls->urls[i], strlen(urls->urls[i]));
    }
    return copy;
}

/* Encodes the member list without the member `removed`. All responses of the Cluster service have the same fields,
 * except that of MemberAdd, which also has the new member, `added`. Either ID may be 0. */
static struct slice encode_member_list(struct server *server, struct arena *arena, member_id added,
                                       member_id removed)
{
    Etcdserverpb__MemberListResponse *out =
        pb_new(arena, &etcdserverpb__member_list_response__descriptor);
    Etcdserverpb__MemberAddResponse *add_response =
        pb_new(arena, &etcdserverpb__member_add_response__descriptor);
    size_t count = member_set_count(server->machine->members);
    out->header = pb_new(arena, &etcdserverpb__response_header__descriptor);
    out->header->cluster_id = server->machine->cluster_id;
    out->header->member_id = server->machine->member_id;
    out->header->raft_term = server->machine->applied_term;
    out->members = arena_alloc(arena, (count + 1) * sizeof(out->members[0]));
    for (size_t i = 0; i < count; i++) {
        const struct member *member = member_set_at(server->machine->members, i);
        if (member->id == removed) {
            continue;
        }
        Etcdserverpb__Member *entry = pb_new(arena, &etcdserverpb__member__descriptor);
        entry->id = member->id;
        entry->name = arena_strndup(arena, member->name, strlen(member->name));
        entry->peerurls = urls_dup(arena, &member->peer_urls);
        entry->n_peerurls = member->peer_urls.count;
        entry->clienturls = urls_dup(arena, &member->client_urls);
        entry->n_clienturls = member->client_urls.count;
        entry->islearner = member->is_learner;
        out->members[out->n_members++] = entry;
        add_response->member = member->id == added ? entry : add_response->member;
    }
    add_response->header = out->header;
    add_response->members = out->members;
    add_response->n_members = out->n_members;
    return added == 0 ? pb_encode_arena(out, arena) : pb_encode_arena(add_response, arena);
}

struct slice server_member_list(struct server *server, struct arena *arena)
{
    return encode_member_list(server, arena, 0, 0);
}

struct slice server__members_reply(struct server *server, struct server_request *request)
{
    bool adds = request->kind == REQUEST_MEMBER_ADD || request->kind == REQUEST_REPLICA_ADD;
    member_id added = adds ? request->changed_member : 0;
    member_id removed = request->kind == REQUEST_MEMBER_REMOVE ? request->changed_member : 0;
    return encode_member_list(server, request->arena, added, removed);
}
