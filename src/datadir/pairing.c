/* find_contradiction() runs five checks: a restored database with an older WAL, a restored WAL with another database,
 * the WAL of another cluster, that of another member, and different terms for one entry.
 *
 * Only etcd.c stores a digest of the data with the consistent index, so a known digest shows that it wrote the
 * database last. A restore of N members, by any tool, leaves:
 *
 *   the WAL        N membership changes of term 1, a vote in that term, and a snapshot record at N
 *   a .snap file   term 1, index N, the new members
 *   the database   the old data with consistent index N. Since 3.5 also term 1, and the new members without client
 *                  URLs; etcdctl 3.4 leaves the old members
 *
 * A bootstrap writes the same N entries, but no vote, and its database has no data until a later term. */
#include "datadir/pairing.h"

#include "state/membership/member.h"

#include <inttypes.h>

/* The database's members, current and removed, compared with the WAL and the flags. */
struct member_rows {
    const struct pairing *pairing;
    size_t count;
    bool has_published;     /* A member has client URLs, so the cluster has had a leader. */
    bool has_member_of_wal; /* the WAL names one of them */
    bool
        is_wal_member_foreign; /* The WAL's member has neither the configured name nor such a peer URL. */
    member_id configured; /* the member that has both; 0: none */
};

static bool has_configured_url(const struct config *config, const struct member *member)
{
    const struct url_list *urls = &config->initial_advertise_peer_urls;
    for (size_t i = 0; i < urls->count; i++) {
        for (size_t k = 0; k < member->peer_urls.count; k++) {
            if (strcmp(urls->items[i].text, member->peer_urls.urls[k]) == 0) {
                return true;
            }
        }
    }
    return false;
}

static bool match_member_id(void *ctx, struct slice key, struct slice)
{
    struct member_rows *rows = ctx;
    member_id id = 0;
    rows->has_member_of_wal |=
        slice_hex_to_u64(key, &id) == ERR_OK && wal_summary_names(rows->pairing->wal, id);
    return true;
}

static bool inspect_member(void *ctx, struct slice key, struct slice value)
{
    struct member_rows *rows = ctx;
    const struct config *config = rows->pairing->config;
    struct member member = {0};
    struct errbuf ignored;
    if (member_decode_row(value, &member, &ignored) == ERR_OK) {
        bool has_name = strcmp(member.name, config->name) == 0;
        bool has_url = has_configured_url(config, &member);
        rows->count++;
        rows->has_published |= member.client_urls.count > 0;
        rows->is_wal_member_foreign |=
            member.id == rows->pairing->wal->member_id && !has_name && !has_url;
        rows->configured = has_name && has_url ? member.id : rows->configured;
        member_fini(&member);
    }
    return match_member_id(ctx, key, value);
}

/* ---- restores -------------------------------------------------------------------------------- */

/* Returns true if the database is from a restore, and has applied no entry of a leader since. */
static bool is_newly_restored(const struct pairing *pairing, const struct member_rows *rows)
{
    struct backend *backend = pairing->backend;
    raft_index index = backend_consistent_index(backend);
    bool has_keys = backend_has_revisions(backend);
    struct slice version;
    /* No leader so far. Keys or a cluster version can then only come from a restore, not from a bootstrap. */
    if (backend_term(backend) == INITIAL_TERM && rows->count > 0 && !rows->has_published) {
        return has_keys || backend_get(backend, BUCKET_CLUSTER, SLICE("clusterVersion"), &version);
    }
    if (!has_keys || index > RAFT_MEMBERS_MAX || backend_digest(backend).is_known) {
        return false;
    }
    /* After a restore by etcdctl 3.4, only the .snap file has the term. */
    struct arena arena;
    arena_init(&arena);
    bool has_file =
        disk_exists(pairing->disk, arena_printf(&arena, "%s/%s", config_snap_dir(pairing->config),
                                                snap_name(&arena, INITIAL_TERM, index)));
    arena_fini(&arena);
    return has_file;
}

/* If --wal-dir points elsewhere, but member/wal holds a WAL from a restore, returns that WAL's last term; otherwise
 * 0. */
static raft_term bypassed_restore_term(const struct pairing *pairing)
{
    const struct config *config = pairing->config;
    struct wal_summary summary = {0};
    struct errbuf ignored;
    char *dir = mem_printf("%s/wal", config_member_dir(config));
    bool is_bypassed = config->wal_dir[0] != 0 && strcmp(dir, config->wal_dir) != 0 &&
                       wal_dump(pairing->disk, dir, wal_summary_add, &summary, &ignored) == ERR_OK;
    raft_term term = is_bypassed && summary.restored_at > 0 ? summary.hard_state.term : 0;
    wal_summary_fini(&summary);
    mem_free(dir);
    return term;
}

/* Fails if the database comes from a restore, and the WAL does not come from the same one. */
static FALLIBLE check_restored_database(const struct pairing *pairing,
                                        const struct member_rows *rows, struct errbuf *why)
{
    const struct wal_summary *wal = pairing->wal;
    raft_index index = backend_consistent_index(pairing->backend);
    if (wal->has_first_entry && wal->restored_at == 0 &&
        bypassed_restore_term(pairing) > INITIAL_TERM) {
        return errf(why, ERR_CORRUPT,
                    "the database has run with a restored WAL, but this WAL is not from a restore");
    }
    if (!is_newly_restored(pairing, rows)) {
        return ERR_OK;
    }
    /* The WAL of `etcdutl backup`, or of a member that joined, begins with the restore's snapshot. */
    bool begins_with_restore =
        wal->restored_at > 0 || (!wal->has_first_entry && wal->initial_snapshot > 0);
    /* The WAL must begin with a restore, have no leader's entry at the database's index, and record no later
     * snapshot: a snapshot is recorded only after the database has reached it. */
    if (!begins_with_restore || wal_summary_term(wal, index) > INITIAL_TERM ||
        pairing->newest_snapshot > index) {
        return errf(why, ERR_CORRUPT,
                    "the database is newly restored, but the WAL is not from that restore");
    }
    /* The WAL of an earlier restore with the same arguments looks like one after a crash before the database's first
     * commit. Only the new WAL, which a restore without --wal-dir leaves in the data directory, distinguishes them. */
    if (wal->hard_state.term > INITIAL_TERM && bypassed_restore_term(pairing) == INITIAL_TERM) {
        return errf(why, ERR_CORRUPT,
                    "the database is newly restored, but the WAL has been in use (if you copied it "
                    "from member/wal after this restore, just delete member/wal)");
    }
    return ERR_OK;
}

/* Fails if the WAL comes from a restore, and the database is behind that, or is ahead of a WAL that no leader has
 * used. */
static FALLIBLE check_restored_wal(const struct pairing *pairing, struct errbuf *why)
{
    const struct wal_summary *wal = pairing->wal;
    raft_index index = backend_consistent_index(pairing->backend);
    bool is_unused = wal->restored_at > 0 && wal->hard_state.term == INITIAL_TERM;
    if (index < wal->restored_at || (is_unused && index > wal->hard_state.commit)) {
        return errf(why, ERR_CORRUPT,
                    "the WAL is from a restore at entry %" PRIu64
                    ", but the database is at entry %" PRIu64,
                    wal->restored_at, index);
    }
    return ERR_OK;
}

/* ---- other clusters, members and histories --------------------------------------------------- */

/* Fails if the WAL and the database have no member in common. Any one suffices, because a member that is catching up
 * is not in its own database yet. */
static FALLIBLE check_cluster(const struct pairing *pairing, const struct member_rows *rows,
                              struct errbuf *why)
{
    const struct wal_summary *wal = pairing->wal;
    const struct snap *snap = pairing->snap;
    raft_index index = backend_consistent_index(pairing->backend);
    bool has_common_member = rows->count == 0 || rows->has_member_of_wal;
    /* A database that etcdctl 3.4 restored lists only the old members until a new one publishes itself. Its .snap
     * file is used instead, unless etcd.c, which repairs the list, has written the database. */
    if (snap != NULL && snap->term == INITIAL_TERM && !backend_digest(pairing->backend).is_known) {
        index = snap->index;
        has_common_member = false;
        for (size_t i = 0; i < snap->conf_state.voters.count; i++) {
            has_common_member |= wal_summary_names(wal, snap->conf_state.voters.ids[i]);
        }
    }
    /* Also pass if the WAL names no member up to that index, so that there is nothing to compare. `etcdutl backup`
     * gives the WAL a new member ID, and drops its membership changes. */
    if (has_common_member || wal->first_named_at == 0 || wal->first_named_at > index) {
        return ERR_OK;
    }
    return errf(why, ERR_CORRUPT, "the WAL is that of member %" PRIx64 " of another cluster",
                wal->member_id);
}

/* Fails if --wal-dir holds another member's WAL: --name and the peer URL match one member, and the WAL's member has
 * neither. Only the flags can show this, because all members have equal databases. Without --wal-dir there is no
 * check, because a whole data directory may move to another member's host, as for --force-new-cluster. */
static FALLIBLE check_owner(const struct pairing *pairing, const struct member_rows *rows,
                            struct errbuf *why)
{
    const struct config *config = pairing->config;
    bool are_rows_current =
        backend_consistent_index(pairing->backend) >= pairing->wal->last_named_at;
    if (config->wal_dir[0] == 0 || config->force_new_cluster || !are_rows_current ||
        !rows->is_wal_member_foreign || rows->configured == 0) {
        return ERR_OK;
    }
    return errf(why, ERR_CORRUPT,
                "the WAL is that of member %" PRIx64
                ", but --name and the peer URL are those of member %" PRIx64,
                pairing->wal->member_id, rows->configured);
}

/* Fails if the entry at the consistent index has different terms in the database and the WAL. The check needs a term
 * that etcd.c stored, because etcd 3.4 and some tools move the index without it. It skips entries that a snapshot or
 * a database from another member has superseded. */
static FALLIBLE check_term(const struct pairing *pairing, struct errbuf *why)
{
    raft_index index = backend_consistent_index(pairing->backend);
    raft_term stored = backend_term(pairing->backend);
    raft_term logged = wal_summary_term(pairing->wal, index);
    if (!backend_digest(pairing->backend).is_known || pairing->is_received ||
        index <= pairing->newest_snapshot || stored == 0 || logged == 0 || stored == logged) {
        return ERR_OK;
    }
    return errf(why, ERR_CORRUPT,
                "entry %" PRIu64 " has term %" PRIu64 " in the database and term %" PRIu64
                " in the WAL",
                index, stored, logged);
}

static FALLIBLE find_contradiction(const struct pairing *pairing, struct errbuf *why)
{
    struct member_rows rows = {.pairing = pairing};
    backend_scan(pairing->backend, BUCKET_MEMBERS, SLICE_EMPTY, SLICE_EMPTY, inspect_member, &rows);
    backend_scan(pairing->backend, BUCKET_MEMBERS_REMOVED, SLICE_EMPTY, SLICE_EMPTY,
                 match_member_id, &rows);
    TRY(check_restored_database(pairing, &rows, why));
    TRY(check_restored_wal(pairing, why));
    TRY(check_cluster(pairing, &rows, why));
    TRY(check_owner(pairing, &rows, why));
    return check_term(pairing, why);
}

FALLIBLE pairing_check(const struct pairing *pairing, struct errbuf *why)
{
    const struct config *config = pairing->config;
    struct errbuf evidence;
    if (find_contradiction(pairing, &evidence) == ERR_OK) {
        return ERR_OK;
    }
    return errf(why, ERR_CORRUPT, "the WAL in %s does not belong to the database %s: %s; %s",
                config_wal_dir(config), config_backend_path(config), evidence.text,
                bypassed_restore_term(pairing) > 0
                    ? "the restore wrote its WAL to member/wal in the data directory: move the "
                      "files of --wal-dir aside, and move those of member/wal there"
                    : "check --data-dir and --wal-dir, or move both aside and then restore with "
                      "both flags or replace the member");
}
