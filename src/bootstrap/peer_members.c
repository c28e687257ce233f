#include "bootstrap/peer_members.h"

#include "codec/json/json.h"
#include "raft/types.h"

static FALLIBLE read_listed_urls(const struct json *row, const char *name, struct member_urls *out)
{
    const struct json *urls = json_get(row, name);
    if (urls == NULL || urls->kind != JSON_ARRAY) {
        return ERR_OK;
    }
    if (urls->children.count > MEMBER_URLS_MAX) {
        return ERR_TOO_LARGE;
    }
    for (const struct json *url = urls->children.first; url != NULL; url = url->next) {
        member_urls_add(out, json_string_or(url, SLICE_EMPTY));
    }
    return ERR_OK;
}

static FALLIBLE read_member_list(struct arena *arena, struct slice body, struct member_set *out)
{
    struct json *list = NULL;
    TRY(json_parse(arena, body, &list, NULL));
    if (list->kind != JSON_ARRAY || list->children.count == 0 ||
        list->children.count > RAFT_MEMBERS_MAX) {
        return ERR_INVALID;
    }
    for (const struct json *row = list->children.first; row != NULL; row = row->next) {
        struct slice name = json_string_or(json_get(row, "name"), SLICE(""));
        struct member member = {.name = mem_printf("%.*s", (int)name.len, (const char *)name.data),
                                .is_learner = json_bool_or(json_get(row, "isLearner"), false)};
        enum err err = json_to_u64(json_get(row, "id"), &member.id);
        err = err == ERR_OK ? read_listed_urls(row, "peerURLs", &member.peer_urls) : err;
        err = err == ERR_OK ? read_listed_urls(row, "clientURLs", &member.client_urls) : err;
        err = err == ERR_OK ? member_set_add(out, &member) : err;
        member_fini(&member);
        TRY(err);
    }
    return ERR_OK;
}

struct member_set *peer_members_read(const struct http_fetch *fetch,
                                     const struct http_fetch_response *response,
                                     struct arena *arena, uint64_t *cluster_id_out)
{
    struct slice id = SLICE_EMPTY;
    if (response->err != ERR_OK || response->status != 200 ||
        !http_fetch_field(fetch, "X-Etcd-Cluster-ID", &id) ||
        slice_hex_to_u64(id, cluster_id_out) != ERR_OK) {
        return NULL;
    }
    struct member_set *members = member_set_new(*cluster_id_out);
    if (read_member_list(arena, response->body, members) != ERR_OK) {
        member_set_free(&members);
    }
    return members;
}
