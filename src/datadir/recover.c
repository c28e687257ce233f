/* A Raft snapshot (.snap file) normally contains the serialized v2 store, called its document here, which has the
 * membership. Upstream 3.7 does not need that store, and 3.8 neither saves nor sends it, so this file rebuilds it.
 *
 * The database has everything that the store would hold except the keys of the v2 API. Its
 * membership is that of its consistent index, so the rebuilt snapshot moves forward to that index.
 * Replaying older membership changes over it could accept one that the cluster rejected. */
#include "datadir/recover.h"

#include "raft/confchange.h"
#include "state/membership/member.h"
#include "storage/bolt/bolt.h"

#include <inttypes.h>

FALLIBLE recover_wal_connects(struct disk *disk, const char *dir, struct wal_position from,
                              struct wal_position to, bool *out, struct errbuf *why)
{
    ASSERT(from.index < to.index);
    struct wal_contents contents = {0};
    raft_index count = to.index - from.index;
    /* ERR_CORRUPT only means "not connected" here, because a snapshot from the leader leaves a gap in the WAL. The
     * later wal_open() reports real corruption. */
    enum err err = wal_read(disk, dir, from, &contents, why);
    *out = err == ERR_OK && contents.entry_count >= count &&
           contents.entries[count - 1].term == to.term;
    wal_contents_fini(&contents);
    return err == ERR_CORRUPT ? ERR_OK : err;
}

typedef FALLIBLE row_reader(struct member_set *members, const struct bolt_item *row,
                            struct errbuf *why);

static FALLIBLE read_member(struct member_set *members, const struct bolt_item *row,
                            struct errbuf *why)
{
    struct member member = {0};
    enum err err = member_decode_row(row->value, &member, why);
    if (err == ERR_OK && (member_set_count(members) == RAFT_MEMBERS_MAX ||
                          member_set_add(members, &member) != ERR_OK)) {
        err = errf(why, ERR_CORRUPT, "member %" PRIx64 " is invalid", member.id);
    }
    member_fini(&member);
    return err;
}

/* Records an ID as removed, by adding a placeholder member and removing it. */
static FALLIBLE read_removed_member(struct member_set *members, const struct bolt_item *row,
                                    struct errbuf *why)
{
    char no_name[] = "";
    struct member member = {.name = no_name};
    if (slice_hex_to_u64(row->key, &member.id) != ERR_OK ||
        member_set_add(members, &member) != ERR_OK ||
        member_set_remove(members, member.id) != ERR_OK) {
        return errf(why, ERR_CORRUPT,
                    "the database's list of removed members has an invalid member ID");
    }
    return ERR_OK;
}

static FALLIBLE read_version(struct member_set *members, const struct bolt_item *row,
                             struct errbuf *)
{
    if (slice_eq_str(row->key, "clusterVersion")) {
        member_set_version(members, row->value);
    }
    return ERR_OK;
}

/* Calls `read` for each row. A missing bucket has no rows. */
static FALLIBLE read_bucket(struct bolt_tx *tx, enum backend_bucket which, row_reader *read,
                            struct member_set *members, struct errbuf *why)
{
    const char *name = backend_bucket_name(which);
    struct bolt_bucket *bucket = NULL;
    struct bolt_cursor cursor;
    struct bolt_item row;
    enum err err = bolt_bucket(bolt_root(tx), slice_str(name), &bucket);
    if (err == ERR_OK) {
        bolt_cursor_init(&cursor, bucket);
        err = bolt_cursor_first(&cursor, &row);
    }
    for (; err == ERR_OK; err = bolt_cursor_next(&cursor, &row)) {
        TRY(read(members, &row, why));
    }
    TRY(bolt_tx_failure(tx, why));
    return err == ERR_NOT_FOUND
               ? ERR_OK
               : errf(why, ERR_CORRUPT, "the database's bucket %s cannot be read", name);
}

static FALLIBLE read_membership(struct bolt_tx *tx, struct member_set *members, struct errbuf *why)
{
    TRY(read_bucket(tx, BUCKET_CLUSTER, read_version, members, why));
    TRY(read_bucket(tx, BUCKET_MEMBERS_REMOVED, read_removed_member, members, why));
    TRY(read_bucket(tx, BUCKET_MEMBERS, read_member, members, why));
    return member_set_count(members) > 0
               ? ERR_OK
               : errf(why, ERR_CORRUPT, "the database's member list is empty");
}

FALLIBLE recover_document(struct bolt *database, struct buf *out, struct errbuf *why)
{
    struct member_set *members = member_set_new(0);
    struct bolt_tx *tx = bolt_read_begin(database);
    enum err err = read_membership(tx, members, why);
    bolt_read_end(&tx);
    if (err == ERR_OK) {
        member_set_encode_v2(members, out);
    }
    member_set_free(&members);
    return err;
}

/* Returns true if a ConfChange entry in `contents` is about this member. */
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

/* Checks that the database knows every voter of the WAL's snapshot record, and that the WAL names every member of
 * the database. One that etcd 3.4 restored can still list the old cluster's members, which would change the quorum. */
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
    struct bolt_tx *tx = backend_snapshot_begin(backend);
    enum err err = read_membership(tx, members, why);
    backend_snapshot_end(backend, &tx);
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
