#include "programs/etcdctl/diagnose/local_members.h"

#include "codec/proto/pb.h"
#include "state/membership/member.h"
#include "storage/bolt/bolt.h"

/* A read that finds corruption is retried, because a running member may reuse a page while it is read. */
#define READ_ATTEMPTS 3
/* No cluster is that large, so a longer list counts as corrupt. */
#define MEMBERS_MAX 256

static char **copy_urls(struct arena *arena, const struct member_urls *urls, size_t *count_out)
{
    char **copy = (char **)arena_alloc(arena, (urls->count + 1) * sizeof(*copy));
    for (size_t i = 0; i < urls->count; i++) {
        copy[i] = arena_printf(arena, "%s", urls->urls[i]);
    }
    *count_out = urls->count;
    return copy;
}

static FALLIBLE add_member_from_row(struct arena *arena, struct slice row,
                                    Etcdserverpb__MemberListResponse *list, struct errbuf *why)
{
    struct member stored = {0};
    if (list->n_members == MEMBERS_MAX) {
        return errf(why, ERR_CORRUPT, "the database has too many members");
    }
    TRY(member_decode_row(row, &stored, why));
    Etcdserverpb__Member *member = pb_new(arena, &etcdserverpb__member__descriptor);
    member->id = stored.id;
    member->name = arena_printf(arena, "%s", stored.name);
    member->islearner = stored.is_learner;
    member->peerurls = copy_urls(arena, &stored.peer_urls, &member->n_peerurls);
    member->clienturls = copy_urls(arena, &stored.client_urls, &member->n_clienturls);
    list->members[list->n_members++] = member;
    member_fini(&stored);
    return ERR_OK;
}

static FALLIBLE read_members_bucket(struct arena *arena, struct bolt_tx *tx,
                                    const Etcdserverpb__MemberListResponse **out,
                                    struct errbuf *why)
{
    Etcdserverpb__MemberListResponse *list =
        pb_new(arena, &etcdserverpb__member_list_response__descriptor);
    struct bolt_bucket *bucket = NULL;
    list->members =
        (Etcdserverpb__Member **)arena_alloc(arena, MEMBERS_MAX * sizeof(*list->members));
    if (bolt_bucket(bolt_root(tx), SLICE("members"), &bucket) == ERR_OK) {
        struct bolt_cursor cursor;
        struct bolt_item item;
        bolt_cursor_init(&cursor, bucket);
        for (enum err err = bolt_cursor_first(&cursor, &item); err == ERR_OK;
             err = bolt_cursor_next(&cursor, &item)) {
            TRY(add_member_from_row(arena, item.value, list, why));
        }
    }
    TRY(bolt_tx_failure(tx, why));
    if (list->n_members == 0) {
        return errf(why, ERR_CORRUPT, "the database has no members");
    }
    *out = list;
    return ERR_OK;
}

FALLIBLE local_members_read(struct ctl *ctl, const char *data_dir,
                            const Etcdserverpb__MemberListResponse **out, struct errbuf *why)
{
    const struct bolt_options options = {.read_only = true, .no_map = true, .no_lock = true};
    const char *path = arena_printf(&ctl->arena, "%s/member/snap/db", data_dir);
    enum err err = ERR_CORRUPT;
    for (size_t i = 0; i < READ_ATTEMPTS && err == ERR_CORRUPT; i++) {
        struct bolt *db = NULL;
        err = bolt_open(ctl->env->disk, path, &options, &db, why);
        if (err == ERR_OK) {
            struct bolt_tx *tx = bolt_read_begin(db);
            err = read_members_bucket(&ctl->arena, tx, out, why);
            bolt_read_end(&tx);
            bolt_close(&db);
        }
    }
    return err;
}

/* Returns true if the list includes this member, and the member's metrics neither lack a listed member nor count
 * more peers than the list has. */
static bool agrees_with_metrics(const Etcdserverpb__MemberListResponse *list,
                                const struct member_sample *member)
{
    bool is_listed = false;
    for (size_t i = 0; i < list->n_members; i++) {
        if (metrics_omit_member(member->metrics, list->members[i]->id)) {
            return false;
        }
        is_listed = is_listed || list->members[i]->id == member->id;
    }
    return is_listed && !(exposition_sum(member->metrics, KNOWN_PEERS) > (double)list->n_members);
}

bool local_members_fit(const Etcdserverpb__MemberListResponse *list, const struct sample *sample)
{
    for (size_t i = 0; i < sample->count; i++) {
        if (sample->members[i].metrics != NULL && !agrees_with_metrics(list, &sample->members[i])) {
            return false;
        }
    }
    return true;
}

const Etcdserverpb__MemberListResponse *local_members_find(struct ctl *ctl,
                                                           const struct sample *sample)
{
    static const char variable[] = "ETCD_DATA_DIR=";
    /* The candidates: $ETCD_DATA_DIR, which is filled in below, and the directories of Debian and kubeadm. */
    const char *dirs[] = {"", "/var/lib/etcd/default", "/var/lib/etcd"};
    bool has_any_metrics = false;
    for (const char *const *each = ctl->environment; *each != NULL; each++) {
        if (slice_starts(slice_str(*each), slice_str(variable))) {
            dirs[0] = *each + strlen(variable);
        }
    }
    for (size_t i = 0; i < sample->count; i++) {
        has_any_metrics = has_any_metrics || sample->members[i].metrics != NULL;
    }
    /* Take the first list that the metrics confirm. A list with one member is ignored, because all single members
     * with the default flags have the same ID. */
    for (size_t i = 0; i < ARRAY_LEN(dirs) && has_any_metrics; i++) {
        const Etcdserverpb__MemberListResponse *list = NULL;
        struct errbuf why;
        if (dirs[i][0] != 0 && local_members_read(ctl, dirs[i], &list, &why) == ERR_OK &&
            list->n_members > 1 && local_members_fit(list, sample)) {
            return list;
        }
    }
    return NULL;
}
