/* Membership in the v2 store, from which etcd 3.4 and 3.5 recover it:
 *
 *   /0/members/<id>/raftAttributes   {"peerURLs":[…],"isLearner":true?}
 *   /0/members/<id>/attributes       {"name":"…","clientURLs":[…]}
 *   /0/removed_members/<id>          a file with an empty value
 *   /0/version                       "3.4.0"
 *
 * Ids are hexadecimal, without leading zeros. Compatibility: each change of the membership makes the
 * same changes of the store as in etcd, since each of them has an index that clients of the v2 API
 * see. */
#include "state/membership/member.h"

#include "base/mem.h"
#include "state/v2store/v2store.h"

#include <inttypes.h>
#include <stdio.h>

#define PATH_MAX_LEN 96

enum { RAFT_ATTRIBUTES, ATTRIBUTES };

static void member_path(member_id id, const char *suffix, char out[PATH_MAX_LEN])
{
    snprintf(out, PATH_MAX_LEN, "/0/members/%" PRIx64 "%s", id, suffix);
}

typedef void change_fn(struct v2store *store, const struct v2_change *change,
                       struct v2_outcome *out);

static void change(struct v2store *store, change_fn *apply, const char *path, struct slice value)
{
    struct v2_outcome outcome = {0};
    struct v2_change what = {
        .path = slice_str(path),
        .value = value,
        .is_recursive = true,
        .expires_at = V2_PERMANENT,
    };
    apply(store, &what, &outcome);
    v2_outcome_fini(&outcome);
}

void member_v2_add(struct v2store *store, const struct member *member)
{
    char path[PATH_MAX_LEN];
    struct buf text = {0};
    member_path(member->id, "/raftAttributes", path);
    member_encode_raft_attributes(member, &text);
    change(store, v2store_create, path, buf_slice(&text));
    buf_fini(&text);
}

void member_v2_update(struct v2store *store, const struct member *member)
{
    char path[PATH_MAX_LEN];
    struct buf text = {0};
    member_path(member->id, "/raftAttributes", path);
    member_encode_raft_attributes(member, &text);
    change(store, v2store_update, path, buf_slice(&text));
    buf_fini(&text);
}

void member_v2_publish(struct v2store *store, const struct member *member)
{
    char path[PATH_MAX_LEN];
    struct buf text = {0};
    member_path(member->id, "/attributes", path);
    member_encode_attributes(member, &text);
    change(store, v2store_set, path, buf_slice(&text));
    buf_fini(&text);
}

void member_v2_remove(struct v2store *store, member_id id)
{
    char path[PATH_MAX_LEN];
    member_path(id, "", path);
    change(store, v2store_delete, path, SLICE_EMPTY);
    snprintf(path, sizeof(path), "/0/removed_members/%" PRIx64, id);
    change(store, v2store_create, path, SLICE_EMPTY);
}

void member_v2_version(struct v2store *store, struct slice version)
{
    change(store, v2store_set, "/0/version", version);
}

/* ---- whole sets ------------------------------------------------------------------------------ */

static void add_set(const struct member_set *set, struct v2store *store)
{
    const char *version = member_set_cluster_version(set);
    for (size_t i = 0; i < member_set_count(set); i++) {
        const struct member *member = member_set_at(set, i);
        member_v2_add(store, member);
        if (member->name[0] != '\0' || member->client_urls.count > 0) {
            member_v2_publish(store, member);
        }
    }
    for (size_t i = 0; i < member_set_removed_count(set); i++) {
        member_v2_remove(store, member_set_removed_at(set, i));
    }
    if (version[0] != '\0') {
        member_v2_version(store, slice_str(version));
    }
}

void member_set_write_v2(const struct member_set *set, struct v2store *store)
{
    change(store, v2store_delete, "/0/members", SLICE_EMPTY);
    change(store, v2store_delete, "/0/removed_members", SLICE_EMPTY);
    change(store, v2store_delete, "/0/version", SLICE_EMPTY);
    add_set(set, store);
}

void member_set_encode_v2(const struct member_set *set, struct buf *out)
{
    struct v2store *store = v2store_new(0);
    add_set(set, store);
    v2store_save(store, out);
    v2store_free(&store);
}

/* What the file has to say of the member; "{}" without one. */
static FALLIBLE read_file(const struct v2store *store, member_id id, int which, struct member *out,
                          struct errbuf *why)
{
    char path[PATH_MAX_LEN];
    struct slice text = which == ATTRIBUTES ? SLICE("{}") : SLICE_EMPTY;
    member_path(id, which == ATTRIBUTES ? "/attributes" : "/raftAttributes", path);
    if (!v2store_value(store, slice_str(path), &text) && which == RAFT_ATTRIBUTES) {
        return errf(why, ERR_CORRUPT,
                    "v2 store: member %" PRIx64
                    " has no peer URLs (raftAttributes); the snapshot is corrupt",
                    id);
    }
    return member_decode_attributes(text, out, why);
}

static FALLIBLE read_member(struct member_set *set, const struct v2store *store, struct slice name,
                            struct errbuf *why)
{
    struct member attributes = {0};
    struct member member = {0};
    member_id id;
    if (slice_hex_to_u64(name, &id) != ERR_OK) {
        return errf(why, ERR_CORRUPT,
                    "v2 store: an entry of the member list is not a valid member ID");
    }
    enum err err = read_file(store, id, RAFT_ATTRIBUTES, &member, why);
    if (err == ERR_OK) {
        err = read_file(store, id, ATTRIBUTES, &attributes, why);
    }
    if (err == ERR_OK) {
        member.id = id;
        mem_free(member.name);
        member.name = attributes.name;
        member.client_urls = attributes.client_urls;
        attributes.name = NULL;
        attributes.client_urls = (struct member_urls){0};
        err = member_set_add(set, &member);
        if (err != ERR_OK) {
            err = errf(why, ERR_CORRUPT, "v2 store: two members have the id %" PRIx64, id);
        }
    }
    member_fini(&attributes);
    member_fini(&member);
    return err;
}

static FALLIBLE read_removed(struct member_set *set, struct slice name, struct errbuf *why)
{
    member_id id;
    if (slice_hex_to_u64(name, &id) != ERR_OK || member_set_find(set, id) != NULL) {
        return errf(why, ERR_CORRUPT,
                    "v2 store: the list of removed members has an invalid ID, or the ID of a "
                    "current member");
    }
    enum err gone = member_set_remove(set, id);
    ASSERT(gone == ERR_NOT_FOUND);
    return ERR_OK;
}

FALLIBLE member_set_read_v2(struct member_set *set, const struct v2store *store, struct errbuf *why)
{
    struct slice version = SLICE_EMPTY;
    size_t count = 0;
    enum err err = ERR_OK;
    struct slice *names = v2store_names(store, SLICE("/0/members"), &count);
    if (count == 0) {
        err = errf(why, ERR_CORRUPT, "v2 store: the snapshot lists no cluster members");
    }
    for (size_t i = 0; err == ERR_OK && i < count; i++) {
        err = read_member(set, store, names[i], why);
    }
    mem_free(names);
    names = v2store_names(store, SLICE("/0/removed_members"), &count);
    for (size_t i = 0; err == ERR_OK && i < count; i++) {
        err = read_removed(set, names[i], why);
    }
    mem_free(names);
    TRY(err);
    v2store_value(store, SLICE("/0/version"), &version);
    if (version.len > 32) {
        return errf(why, ERR_CORRUPT, "v2 store: the cluster version is invalid");
    }
    member_set_version(set, version);
    return ERR_OK;
}
