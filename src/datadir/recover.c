/* Start-up without a .snap file, which upstream 3.7 does not need.
 *
 * The database has everything that the file would hold except the keys of the v2 API. Its
 * membership is that of its consistent index, so the rebuilt snapshot moves forward to that index.
 * Replaying older membership changes over it could accept one that the cluster rejected. */
#include "datadir/recover.h"

#include "raft/confchange.h"
#include "state/membership/member.h"

#include <inttypes.h>

FALLIBLE recover_wal_is_complete(struct disk *disk, const char *dir,
                                 const struct wal_position *snapshots, size_t count, bool *out,
                                 struct errbuf *why)
{
    struct wal_position newest = snapshots[count - 1];
    struct wal_contents contents = {0};
    if (snapshots[0].index > 0) {
        *out = false; /* The first segment has been purged. */
        return ERR_OK;
    }
    /* A snapshot from the leader leaves a gap. The later wal_open() reports real corruption. */
    enum err err = wal_read(disk, dir, snapshots[0], &contents, why);
    *out = err == ERR_OK && contents.entry_count >= newest.index &&
           contents.entries[newest.index - 1].term == newest.term;
    wal_contents_fini(&contents);
    return err == ERR_CORRUPT ? ERR_OK : err;
}

struct membership_scan {
    struct member_set *members;
    enum err err;
    struct errbuf *why;
};

static bool scan_member(void *ctx, struct slice key, struct slice value)
{
    struct membership_scan *scan = ctx;
    struct member member = {0};
    scan->err = member_decode_row(value, &member, scan->why);
    if (scan->err == ERR_OK && (member_set_count(scan->members) == RAFT_MEMBERS_MAX ||
                                member_set_add(scan->members, &member) != ERR_OK)) {
        scan->err = errf(scan->why, ERR_CORRUPT, "member %" PRIx64 " is invalid", member.id);
    }
    member_fini(&member);
    return scan->err == ERR_OK;
}

static bool scan_removed_member(void *ctx, struct slice key, struct slice value)
{
    struct membership_scan *scan = ctx;
    char no_name[] = "";
    struct member member = {.name = no_name};
    if (slice_hex_to_u64(key, &member.id) != ERR_OK ||
        member_set_add(scan->members, &member) != ERR_OK ||
        member_set_remove(scan->members, member.id) != ERR_OK) {
        scan->err = errf(scan->why, ERR_CORRUPT,
                         "the database's list of removed members has an invalid member ID");
    }
    return scan->err == ERR_OK;
}

static FALLIBLE read_membership(struct backend *backend, struct member_set *members,
                                struct errbuf *why)
{
    struct membership_scan scan = {.members = members, .why = why};
    struct slice text;
    if (backend_get(backend, BUCKET_CLUSTER, SLICE("clusterVersion"), &text)) {
        member_set_version(members, text);
    }
    backend_scan(backend, BUCKET_MEMBERS_REMOVED, SLICE_EMPTY, SLICE_EMPTY, scan_removed_member,
                 &scan);
    TRY(scan.err);
    backend_scan(backend, BUCKET_MEMBERS, SLICE_EMPTY, SLICE_EMPTY, scan_member, &scan);
    TRY(scan.err);
    return member_set_count(members) > 0
               ? ERR_OK
               : errf(why, ERR_CORRUPT, "the database's member list is empty");
}

static bool is_named_by_change(const struct wal_contents *contents, member_id id)
{
    for (size_t i = 0; i < contents->entry_count; i++) {
        const struct raft_entry *entry = &contents->entries[i];
        struct raft_conf_change change;
        if (entry->type != RAFT_ENTRY_NORMAL &&
            raft_conf_change_decode(entry->type, raft_payload_slice(entry->payload), &change) ==
                ERR_OK &&
            change.change_count == 1 && change.changes[0].node_id == id) {
            return true;
        }
    }
    return false;
}

/* A database that etcd 3.4 restored can still list the members of the old cluster, which would
 * change the quorum. So the WAL must account for every member, and the database for every voter. */
static FALLIBLE compare_with_wal(struct disk *disk, const char *dir, const struct snap *snap,
                                 const struct member_set *members, struct errbuf *why)
{
    struct raft_conf_state recorded;
    struct wal_contents contents = {0};
    TRY(wal_snapshot_conf_state(disk, dir, snap->index, &recorded, why));
    for (size_t i = 0; i < recorded.voters.count; i++) {
        member_id id = recorded.voters.ids[i];
        if (member_set_find(members, id) == NULL && !member_set_is_removed(members, id)) {
            return errf(why, ERR_CORRUPT,
                        "the database and the WAL are inconsistent: the WAL lists member %" PRIx64
                        " as a voter, but the database does not have it",
                        id);
        }
    }
    enum err err =
        wal_read(disk, dir, (struct wal_position){snap->index, snap->term}, &contents, why);
    for (size_t i = 0; err == ERR_OK && i < member_set_count(members); i++) {
        member_id id = member_set_at(members, i)->id;
        if (!raft_id_set_has(&recorded.voters, id) && !raft_id_set_has(&recorded.learners, id) &&
            !is_named_by_change(&contents, id)) {
            err =
                errf(why, ERR_CORRUPT,
                     "the database and the WAL are inconsistent: the database lists member %" PRIx64
                     ", but the WAL has no record of it",
                     id);
        }
    }
    wal_contents_fini(&contents);
    return err;
}

FALLIBLE recover_snapshot_from_database(struct backend *backend, struct disk *disk,
                                        const char *wal_dir, struct snap *snap, struct errbuf *why)
{
    struct member_set *members = member_set_new(0);
    enum err err = read_membership(backend, members, why);
    if (err == ERR_OK) {
        err = compare_with_wal(disk, wal_dir, snap, members, why);
    }
    if (err == ERR_OK) {
        for (size_t i = 0; i < member_set_count(members); i++) {
            const struct member *member = member_set_at(members, i);
            struct raft_id_set *set =
                member->is_learner ? &snap->conf_state.learners : &snap->conf_state.voters;
            set->ids[set->count++] = member->id;
        }
        member_set_encode_v2(members, &snap->file);
        snap->data = buf_slice(&snap->file);
    }
    member_set_free(&members);
    return err;
}

void recover_advance_snapshot(struct snap *snap, struct wal_contents *contents, raft_index index)
{
    ASSERT(index >= snap->index);
    size_t covered = index - snap->index;
    ASSERT(covered <= contents->entry_count);
    if (covered == 0) {
        return;
    }
    snap->index = index;
    snap->term = contents->entries[covered - 1].term;
    for (size_t i = 0; i < covered; i++) {
        raft_payload_unref(&contents->entries[i].payload);
    }
    contents->entry_count -= covered;
    memmove(contents->entries, contents->entries + covered,
            contents->entry_count * sizeof(contents->entries[0]));
}
