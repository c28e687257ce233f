/* Implements --force-new-cluster, which turns a member into a single-member cluster with its data. It is the recovery
 * from a permanent loss of quorum.
 *
 * Compatibility: as in upstream etcd, each other member is removed by a committed ConfChange entry of its own. These
 * are applied like any other entry, so the log, the database and the membership agree afterwards, and a second start
 * with the flag changes nothing.
 *
 * Unlike upstream, entries that are not known to be committed are kept. The commit index on disk lags, so acknowledged
 * writes may lie beyond it. */
#include "datadir/new_cluster.h"

#include "codec/proto/raftpb.h"
#include "config/config.h"
#include "raft/confchange.h"
#include "state/membership/member.h"
#include "state/v2store/v2store.h"
#include "storage/snap.h"
#include "storage/wal/wal.h"

/* An ID that the log has added as a member. The log does not record which changes were rejected when they were
 * applied, so there may be many more than a cluster can have. That is harmless: the removal of such an ID is
 * rejected too. */
struct candidate {
    raft_id id;
    bool is_voter;
};

/* The state of one call of new_cluster_force(). */
struct force_state {
    const struct new_cluster_options *options;
    struct wal *wal;
    struct wal_contents contents;
    raft_id self;
    struct candidate *members; /* as of the last entry */
    size_t member_count;
    bool is_removed;            /* this member was removed from its cluster */
    struct raft_entry *entries; /* the ConfChange entries to append */
    size_t count;
    struct wal_write write;
    bool is_written;
};

static struct candidate *find_member(const struct force_state *forced, raft_id id)
{
    for (size_t i = 0; i < forced->member_count; i++) {
        if (forced->members[i].id == id) {
            return &forced->members[i];
        }
    }
    return NULL;
}

static void track_addition(struct force_state *forced, raft_id id, bool is_voter)
{
    struct candidate *member = find_member(forced, id);
    if (member == NULL) {
        forced->members =
            mem_realloc(forced->members, (forced->member_count + 1) * sizeof(*member));
        member = &forced->members[forced->member_count++];
        *member = (struct candidate){.id = id};
    }
    member->is_voter |= is_voter;
}

/* Removes a member from the list, unless no other voter would remain, which Raft refuses too. */
static void track_removal(struct force_state *forced, raft_id id)
{
    struct candidate *member = find_member(forced, id);
    bool has_other_voter = false;
    for (size_t i = 0; i < forced->member_count && !has_other_voter; i++) {
        has_other_voter = forced->members[i].is_voter && forced->members[i].id != id;
    }
    if (member != NULL && has_other_voter) {
        *member = forced->members[--forced->member_count];
        forced->is_removed |= id == forced->self;
    }
}

static void track_all(struct force_state *forced, const struct raft_id_set *ids, bool are_voters)
{
    for (size_t i = 0; i < ids->count; i++) {
        track_addition(forced, ids->ids[i], are_voters);
    }
}

static void track_change(struct force_state *forced, const struct raft_conf_change *change)
{
    for (size_t i = 0; i < change->change_count; i++) {
        const struct raft_conf_change_single *single = &change->changes[i];
        if (single->type == RAFT_CONF_REMOVE_NODE) {
            track_removal(forced, single->node_id);
        } else if (single->type != RAFT_CONF_UPDATE_NODE && single->node_id != 0) {
            track_addition(forced, single->node_id, single->type == RAFT_CONF_ADD_NODE);
        }
    }
}

/* Returns true if the snapshot lists the member as removed. Startup later reports a snapshot that cannot be read. */
static bool is_removed_in(const struct snap *snap, raft_id id)
{
    struct v2store *store = v2store_new(id);
    struct member_set *members = member_set_new(0);
    struct errbuf why;
    bool is_removed = snap->data.len > 0 && v2store_recover(store, snap->data, &why) == ERR_OK &&
                      member_set_read_v2(members, store, &why) == ERR_OK &&
                      member_set_is_removed(members, id);
    member_set_free(&members);
    v2store_free(&store);
    return is_removed;
}

/* Returns the error for a removed member. Its ID can never be a member again, so the data needs a new one. */
static FALLIBLE refuse_removed(const struct config *config, struct errbuf *why)
{
    bool has_wal_dir = config->wal_dir[0] != '\0';
    return errf(why, ERR_INVALID,
                "--force-new-cluster cannot use the ID of a member that was removed from its "
                "cluster. Keep the data directory, which is unchanged. Copy it under a new ID with "
                "`etcdutl backup --data-dir %s%s%s --backup-dir NEW`, and start with "
                "--force-new-cluster --data-dir NEW%s",
                config->data_dir, has_wal_dir ? " --wal-dir " : "", config->wal_dir,
                has_wal_dir ? " and without --wal-dir" : "");
}

/* Finds the members as they are once the whole log is applied. */
static FALLIBLE find_members(struct force_state *forced, const struct snap *snap,
                             struct errbuf *why)
{
    const struct raft_conf_state *state = &snap->conf_state;
    track_all(forced, &state->voters, true);
    track_all(forced, &state->voters_outgoing, false);
    track_all(forced, &state->learners, false);
    track_all(forced, &state->learners_next, false);
    for (size_t i = 0; i < forced->contents.entry_count; i++) {
        const struct raft_entry *entry = &forced->contents.entries[i];
        struct raft_conf_change change;
        if (entry->type == RAFT_ENTRY_NORMAL) {
            continue;
        }
        if (raft_conf_change_decode(entry->type, raft_payload_slice(entry->payload), &change) !=
            ERR_OK) {
            return errf(why, ERR_CORRUPT,
                        "log entry %llu is a membership change that cannot be read; restore this "
                        "member from a snapshot",
                        (unsigned long long)entry->index);
        }
        track_change(forced, &change);
    }
    return ERR_OK;
}

/* Adds a ConfChange entry to forced->entries. `last` is the index at which the WAL ends. */
static void add_entry(struct force_state *forced, raft_index last, enum raft_conf_change_type type,
                      raft_id id, struct slice context)
{
    struct buf bytes = {0};
    struct raft_conf_change change = {
        .is_v1 = true,
        .change_count = 1,
        .changes = {{.type = type, .node_id = id}},
        .context = context,
    };
    enum raft_entry_type entry_type = raft_conf_change_encode(&change, &bytes);
    forced->entries[forced->count] = (struct raft_entry){
        .index = last + 1 + forced->count,
        .term = forced->contents.hard_state.term,
        .type = entry_type,
        .payload = raft_payload_copy(buf_slice(&bytes)),
    };
    forced->count++;
    buf_fini(&bytes);
}

/* Adds a ConfChange entry for this member, with the given peer URLs (NULL: none). */
static void add_own_entry(struct force_state *forced, raft_index last,
                          enum raft_conf_change_type type, const struct url_list *peer_urls)
{
    struct member self = {.id = forced->self, .name = mem_strdup(forced->options->config->name)};
    struct buf context = {0};
    for (size_t i = 0; peer_urls != NULL && i < peer_urls->count; i++) {
        member_urls_add(&self.peer_urls, slice_str(peer_urls->items[i].text));
    }
    member_encode_row(&self, &context);
    add_entry(forced, last, type, forced->self, buf_slice(&context));
    buf_fini(&context);
    member_fini(&self);
}

static void promote_self(struct force_state *forced, raft_index last)
{
    struct buf context = {0};
    member_encode_promotion(forced->self, &context);
    add_entry(forced, last, RAFT_CONF_ADD_NODE, forced->self, buf_slice(&context));
    buf_fini(&context);
}

/* Builds the entries, in this order:
 *   1. Make this member a voter, so that Raft always has one: promote it, or add the new ID from `etcdctl backup`.
 *   2. Remove every other member.
 *   3. Set the peer URLs of a new ID. Before step 2, a former member could have them, and the change would fail. */
static void make_entries(struct force_state *forced, raft_index last)
{
    const struct candidate *self = find_member(forced, forced->self);
    bool is_listed = self != NULL;
    forced->entries = mem_array(forced->member_count + 2, sizeof(*forced->entries));
    if (!is_listed) {
        add_own_entry(forced, last, RAFT_CONF_ADD_NODE, NULL);
    } else if (!self->is_voter) {
        promote_self(forced, last);
    }
    for (size_t i = 0; i < forced->member_count; i++) {
        if (forced->members[i].id != forced->self) {
            add_entry(forced, last, RAFT_CONF_REMOVE_NODE, forced->members[i].id, SLICE_EMPTY);
        }
    }
    if (!is_listed) {
        add_own_entry(forced, last, RAFT_CONF_UPDATE_NODE,
                      &forced->options->config->initial_advertise_peer_urls);
    }
}

static void on_written(struct wal_write *write)
{
    CONTAINER_OF(write, struct force_state, write)->is_written = true;
}

static void write_entries(struct force_state *forced, raft_index last)
{
    struct raft_hard_state state = forced->contents.hard_state;
    state.commit = last + forced->count;
    forced->write = (struct wal_write){
        .entries = forced->entries,
        .entry_count = forced->count,
        .has_hard_state = true,
        .hard_state = state,
        .must_sync = true,
        .done = on_written,
    };
    wal_append(forced->wal, &forced->write);
    while (!forced->is_written) {
        env_poll(forced->options->env, UINT64_MAX);
    }
}

/* Raises the hard state's term to that of the last entry, as raft_new() does. A torn write can leave entries without
 * the hard state of their term. */
static void adopt_last_term(struct wal_contents *contents)
{
    raft_term term =
        contents->entry_count == 0 ? 0 : contents->entries[contents->entry_count - 1].term;
    if (contents->hard_state.term < term) {
        contents->hard_state.term = term;
        contents->hard_state.vote = RAFT_NONE;
    }
}

static FALLIBLE force(struct force_state *forced, const struct snap *snap, struct errbuf *why)
{
    struct raftpb_metadata metadata;
    const struct wal_contents *contents = &forced->contents;
    raft_index last = snap->index + contents->entry_count;
    if (raftpb_metadata_decode(buf_slice(&contents->metadata), &metadata) != ERR_OK || last == 0) {
        return ERR_OK; /* startup reports the error, or bootstraps the cluster */
    }
    forced->self = metadata.node_id;
    TRY(find_members(forced, snap, why));
    if (forced->is_removed || is_removed_in(snap, forced->self)) {
        return refuse_removed(forced->options->config, why);
    }
    adopt_last_term(&forced->contents);
    make_entries(forced, last);
    /* Write if there are new entries, or if the commit index lags: a power failure may have interrupted an earlier
     * attempt between its entries and their commit index. */
    if (contents->has_hard_state ? contents->hard_state.commit < last + forced->count
                                 : forced->count > 0) {
        write_entries(forced, last);
    }
    LOG_INFO(forced->options->log, "forcing restart member",
             log_hex("cluster-id", metadata.cluster_id), log_hex("local-member-id", forced->self),
             log_u64("wal-commit-index", contents->hard_state.commit),
             log_u64("commit-index", last + forced->count));
    return ERR_OK;
}

FALLIBLE new_cluster_force(const struct new_cluster_options *options, const struct snap *snap,
                           struct errbuf *why)
{
    struct force_state *forced = NEW(struct force_state);
    struct wal_config config = {
        .env = options->env,
        .dir = config_wal_dir(options->config),
        .least_index = options->least_index,
        .unsafe_no_fsync = options->config->unsafe_no_fsync,
        .segment_bytes = options->wal_segment_bytes,
    };
    struct wal_position start = {.index = snap->index, .term = snap->term};
    forced->options = options;
    enum err err = wal_open(&config, start, &forced->wal, &forced->contents, why);
    if (err == ERR_OK) {
        err = force(forced, snap, why);
    }
    wal_close(&forced->wal);
    wal_contents_fini(&forced->contents);
    for (size_t i = 0; i < forced->count; i++) {
        raft_payload_unref(&forced->entries[i].payload);
    }
    mem_free(forced->entries);
    mem_free(forced->members);
    mem_free(forced);
    return err;
}
