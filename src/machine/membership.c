/* Applies membership changes, and the attributes (name and client URLs) that members publish.
 *
 * The membership is kept in memory, as a member set and in the v2 store, and in the database's buckets. `is_new` is
 * false for an entry that the database already has, which is applied to memory alone.
 *
 * The learner limit. Upstream judges the addition of a learner by each member's --max-learners at the time of
 * applying, so a changed flag changes who votes. Here the first of these decides:
 *
 *   1. The limit in the entry. etcd.c states the proposer's limit, so the log decides.
 *   2. The member list that this member got when it joined: the cluster has accepted whoever is on it.
 *   3. The database, if it has applied the entry. It lists every member that was ever accepted.
 *   4. machine_options.unstated_learner_limit, for the first application of an entry that upstream or
 *      an older release proposed. Those members decide by their flag and record the outcome nowhere in
 *      the log, so only the same flag can match them.
 *
 * If the flags differed, the log shows it later: only a member that the cluster accepted can publish its attributes
 * or be promoted. This member therefore remembers the additions that it has rejected, and applies one after all when
 * such an entry names its member (overrule_rejection()). */
#include "machine/machine_priv.h"

#include "base/failpoint.h"
#include "base/planted.h"
#include "base/text/json_writer.h"
#include "codec/proto/pb.h"

#include <inttypes.h>
#include <stdio.h>

/* Rejected additions that are remembered. Beyond that the oldest is forgotten and stays rejected. A
 * member usually starts within seconds of its addition, and the rejection is logged. */
#define REJECTED_MAX 256

void conf_state_json(const struct raft_conf_state *state, struct buf *out)
{
    const struct {
        const char *name;
        const struct raft_id_set *set;
    } sets[] = {
        {"voters", &state->voters},
        {"learners", &state->learners},
        {"voters_outgoing", &state->voters_outgoing},
        {"learners_next", &state->learners_next},
    };
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    for (size_t i = 0; i < ARRAY_LEN(sets); i++) {
        if (sets[i].set->count == 0) {
            continue;
        }
        json_open_array(&json, sets[i].name);
        for (size_t k = 0; k < sets[i].set->count; k++) {
            json_put_u64(&json, nullptr, sets[i].set->ids[k]);
        }
        json_close(&json);
    }
    json_put_bool(&json, "auto_leave", state->auto_leave);
    json_end(&json);
}

/* Formats the row key of a member, its ID in hex, into `key`. */
static struct slice member_key(member_id id, char key[24])
{
    snprintf(key, 24, "%" PRIx64, id);
    return slice_str(key);
}

static void member_rows_put(struct machine *machine, const struct member *member)
{
    char key[24];
    struct buf row = {0};
    member_encode_row(member, &row);
    backend_put(machine->backend, BUCKET_MEMBERS, member_key(member->id, key), buf_slice(&row));
    buf_fini(&row);
}

static void member_rows_remove(struct machine *machine, member_id id)
{
    char key[24];
    backend_delete(machine->backend, BUCKET_MEMBERS, member_key(id, key));
    backend_put(machine->backend, BUCKET_MEMBERS_REMOVED, member_key(id, key), SLICE("removed"));
}

/* Returns true if the database lists the member as current or removed. */
static bool database_lists(const struct machine *machine, member_id id)
{
    char key[24];
    struct slice row;
    return backend_get(machine->backend, BUCKET_MEMBERS, member_key(id, key), &row) ||
           backend_get(machine->backend, BUCKET_MEMBERS_REMOVED, member_key(id, key), &row);
}

/* Returns true if the database lists every current voter. Only then does a missing member prove that its addition
 * was rejected: the database of a v2 backup or a migration lists no members. */
static bool database_lists_all_voters(const struct machine *machine)
{
    for (size_t i = 0; i < member_set_count(machine->members); i++) {
        const struct member *member = member_set_at(machine->members, i);
        if (!member->is_learner && !database_lists(machine, member->id)) {
            return false;
        }
    }
    return true;
}

static bool database_has_voter(const struct machine *machine, member_id id)
{
    char key[24];
    struct slice row;
    struct member member = {0};
    struct errbuf why;
    bool is_voter = backend_get(machine->backend, BUCKET_MEMBERS, member_key(id, key), &row) &&
                    member_decode_row(row, &member, &why) == ERR_OK && !member.is_learner;
    member_fini(&member);
    return is_voter;
}

static bool has_url(const struct member_urls *urls, const char *url)
{
    for (size_t i = 0; i < urls->count; i++) {
        if (strcmp(urls->urls[i], url) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns true if they are different members and have a peer URL in common. */
static bool shares_peer_url(const struct member *other, const struct member *member)
{
    for (size_t k = 0; k < member->peer_urls.count && other->id != member->id; k++) {
        if (has_url(&other->peer_urls, member->peer_urls.urls[k])) {
            return true;
        }
    }
    return false;
}

/* Returns another member that has one of the URLs of `member`, or NULL. */
static const struct member *find_url_owner(const struct member_set *set,
                                           const struct member *member)
{
    for (size_t i = 0; i < member_set_count(set); i++) {
        if (shares_peer_url(member_set_at(set, i), member)) {
            return member_set_at(set, i);
        }
    }
    return NULL;
}

static bool has_taken_url(const struct member_set *set, const struct member *member)
{
    return find_url_owner(set, member) != NULL;
}

/* Returns true if a voter, or a learner that has started, has one of the URLs of `member`. Any other
 * owner may be a learner that the rest of the cluster rejected. */
static bool is_url_used_by_accepted_member(const struct member_set *set,
                                           const struct member *member)
{
    for (size_t i = 0; i < member_set_count(set); i++) {
        const struct member *other = member_set_at(set, i);
        if (shares_peer_url(other, member) && (!other->is_learner || other->name[0] != '\0')) {
            return true;
        }
    }
    return false;
}

static size_t learner_count(const struct member_set *set)
{
    size_t count = 0;
    for (size_t i = 0; i < member_set_count(set); i++) {
        count += member_set_at(set, i)->is_learner;
    }
    return count;
}

/* A ConfChange of one member, with the fields of its context (the member as JSON). */
struct change {
    enum raft_conf_change_type type;
    struct member member; /* only the ID if the entry has no context */
    bool has_context;
    bool promotes;
    bool exempts_replicas; /* read replicas do not count against --max-learners */
    bool has_learner_limit;
    uint64_t learner_limit; /* valid if has_learner_limit */
};

/* An addition that members with another --max-learners may have accepted. */
struct rejected_addition {
    struct list link; /* in machine.rejected */
    struct change change;
};

/* Returns the member from the list that this member received when it joined, or NULL. */
static const struct member *listed_at_join(const struct machine *machine, member_id id)
{
    const struct member_set *joined = machine->options.joined_members;
    return joined == NULL ? NULL : member_set_find(joined, id);
}

/* Decides whether a learner may be added, by rules 1 to 4 at the top of this file. The entry determines whether read
 * replicas count, because upstream members and older releases always count them, and every member must accept the
 * same changes. */
static enum status validate_learner(const struct machine *machine, const struct change *change,
                                    bool is_new)
{
    size_t replicas = member_set_replica_count(machine->members);
    if (change->exempts_replicas && member_is_replica(&change->member)) {
        return replicas < MEMBER_REPLICAS_MAX ? STATUS_OK : STATUS_TOO_MANY_REPLICAS;
    }
    size_t count = learner_count(machine->members) - (change->exempts_replicas ? replicas : 0);
    bool is_accepted = (int64_t)count < machine->options.unstated_learner_limit; /* rule 4 */
    if (PLANTED(learner_limit_local)) {
        return is_accepted ? STATUS_OK : STATUS_TOO_MANY_LEARNERS;
    }
    if (change->has_learner_limit) {
        is_accepted = count < change->learner_limit; /* rule 1 */
    } else if (listed_at_join(machine, change->member.id) != NULL) {
        is_accepted = true; /* rule 2 */
    } else if (!is_new && database_lists_all_voters(machine) && !PLANTED(replay_ignores_database)) {
        is_accepted = database_lists(machine, change->member.id); /* rule 3 */
    }
    return is_accepted ? STATUS_OK : STATUS_TOO_MANY_LEARNERS;
}

/* Validates a change when its entry is applied. Every member must reach the same result. Source: etcd's
 * ValidateConfigurationChange. */
static enum status validate_change(const struct machine *machine, const struct change *change,
                                   bool is_new)
{
    const struct member_set *set = machine->members;
    const struct member *old = member_set_find(set, change->member.id);
    bool is_addition =
        change->type == RAFT_CONF_ADD_NODE || change->type == RAFT_CONF_ADD_LEARNER_NODE;
    if (member_set_is_removed(set, change->member.id)) {
        return STATUS_MEMBER_NOT_FOUND;
    }
    if (!is_addition || change->promotes) {
        if (old == NULL) {
            return STATUS_MEMBER_NOT_FOUND;
        }
        return change->promotes && !old->is_learner  ? STATUS_MEMBER_NOT_LEARNER
               : has_taken_url(set, &change->member) ? STATUS_PEER_URL_EXISTS
                                                     : STATUS_OK;
    }
    if (old != NULL) {
        return STATUS_MEMBER_EXISTS;
    }
    if (has_taken_url(set, &change->member)) {
        return STATUS_PEER_URL_EXISTS;
    }
    return change->type == RAFT_CONF_ADD_LEARNER_NODE ? validate_learner(machine, change, is_new)
                                                      : STATUS_OK;
}

static void add_member(struct machine *machine, const struct member *member)
{
    if (member_set_add(machine->members, member) == ERR_OK) {
        LOG_INFO(&machine->options.log, "added member", log_hex("cluster-id", machine->cluster_id),
                 log_hex("local-member-id", machine->member_id),
                 log_hex("added-peer-id", member->id),
                 log_strs("added-peer-peer-urls",
                          (const char *const *)(const void *)member->peer_urls.urls,
                          member->peer_urls.count),
                 log_bool("added-peer-is-learner", member->is_learner));
    }
}

/* Applies a validated change to the member set, the v2 store and, if `is_new`, the database. */
static void change_members(struct machine *machine, const struct change *change, bool is_new)
{
    member_id id = change->member.id;
    enum err err = ERR_OK;
    if (change->type == RAFT_CONF_REMOVE_NODE) {
        err = member_set_remove(machine->members, id);
        if (err == ERR_OK) {
            member_v2_remove(machine->v2, id);
        }
        if (is_new && err == ERR_OK) {
            member_rows_remove(machine, id);
        }
        return;
    }
    if (change->type == RAFT_CONF_UPDATE_NODE) {
        err = member_set_peer_urls(machine->members, id, &change->member.peer_urls);
    } else if (change->promotes) {
        err = member_set_promote(machine->members, id);
    } else {
        add_member(machine, &change->member);
    }
    const struct member *member = member_set_find(machine->members, id);
    if (err != ERR_OK || member == NULL) {
        return;
    }
    if (change->type == RAFT_CONF_UPDATE_NODE || change->promotes) {
        member_v2_update(machine->v2, member);
    } else {
        member_v2_add(machine->v2, member);
    }
    if (is_new) {
        member_rows_put(machine, member);
    }
}

/* Decodes the change and its context into *out. Returns false if it does not concern exactly one member. */
static bool read_change(const struct raft_conf_change *conf, struct change *out)
{
    struct errbuf why;
    const struct raft_conf_change_single *single = &conf->changes[0];
    *out = (struct change){.type = single->type};
    if (conf->change_count != 1 || single->node_id == 0) {
        return false;
    }
    out->has_context = conf->context.len > 0 &&
                       member_decode_row(conf->context, &out->member, &why) == ERR_OK &&
                       out->member.id == single->node_id;
    out->promotes = out->has_context && member_decode_promotes(conf->context);
    out->exempts_replicas = out->has_context && member_decode_exempts_replicas(conf->context);
    out->has_learner_limit =
        out->has_context && member_decode_learner_limit(conf->context, &out->learner_limit);
    out->member.id = single->node_id;
    return true;
}

/* Applies `conf` to Raft, and then `change` to the membership unless it is NULL. */
static void apply_change(struct machine *machine, const struct raft_conf_change *conf,
                         const struct change *change, bool is_new)
{
    struct raft_conf_state state = machine->conf_state;
    struct buf json = {0};
    enum err err = machine->options.hooks.conf_change(machine->options.hooks.ctx, conf, &state);
    if (err == ERR_OK && change != NULL) {
        /* Upstream counts replicas as learners and might reject this entry in a replay, so request a snapshot. */
        if (change->exempts_replicas && learner_count(machine->members) > 0) {
            machine->no_replay_index = machine->entry.index;
        }
        change_members(machine, change, is_new);
    }
    machine->conf_state = state;
    conf_state_json(&state, &json);
    if (is_new) {
        backend_set_conf_state(machine->backend, buf_slice(&json));
    }
    buf_fini(&json);
}

/* ---- additions that other members judged differently ------------------------------------------ */

static void free_rejected(struct machine *machine, struct rejected_addition *rejected)
{
    list_del(&rejected->link);
    machine->rejected_count--;
    member_fini(&rejected->change.member);
    mem_free(rejected);
}

void machine__forget_rejected(struct machine *machine, size_t keep)
{
    while (machine->rejected_count > keep) {
        free_rejected(machine,
                      CONTAINER_OF(machine->rejected.next, struct rejected_addition, link));
    }
}

/* Appends the change to machine.rejected, and takes ownership of change->member. */
static void remember_rejected(struct machine *machine, struct change *change)
{
    struct rejected_addition *rejected = NEW(struct rejected_addition);
    rejected->change = *change;
    change->member = (struct member){0};
    list_init(&rejected->link);
    list_add_tail(&machine->rejected, &rejected->link);
    machine->rejected_count++;
    machine__forget_rejected(machine, REJECTED_MAX);
}

static void apply_single_change(struct machine *machine, const struct change *change, bool is_new)
{
    const struct raft_conf_change conf = {
        .is_v1 = true,
        .change_count = 1,
        .changes = {{.type = change->type, .node_id = change->member.id}},
    };
    apply_change(machine, &conf, change, is_new);
}

/* Adds member `id` now if this member has rejected its addition earlier: the entry that is being applied proves that
 * the cluster accepted it. An unstarted learner with the same URL cannot have been a member as well, so it is
 * removed. If all members have the same limit, no entry ever names a rejected member. */
static void overrule_rejection(struct machine *machine, member_id id, bool is_new)
{
    const struct member_set *set = machine->members;
    struct rejected_addition *found = NULL;
    LIST_FOR_EACH (&machine->rejected, link) {
        struct rejected_addition *rejected = CONTAINER_OF(link, struct rejected_addition, link);
        found = rejected->change.member.id == id ? rejected : found;
    }
    if (found == NULL || member_set_find(set, id) != NULL || member_set_is_removed(set, id) ||
        is_url_used_by_accepted_member(set, &found->change.member) ||
        PLANTED(learner_limit_local)) {
        return;
    }
    if (is_new) {
        LOG_WARN(&machine->options.log,
                 "adding a member that this member had rejected, because the rest of the cluster "
                 "accepted it with another --max-learners",
                 log_hex("member-id", id));
    }
    /* Remove the learners that hold its URLs. The loop is bounded, because Raft may refuse a removal. */
    for (size_t rounds = member_set_count(set); rounds > 0; rounds--) {
        const struct member *owner = find_url_owner(set, &found->change.member);
        if (owner != NULL) {
            const struct change removal = {.type = RAFT_CONF_REMOVE_NODE, .member.id = owner->id};
            apply_single_change(machine, &removal, is_new);
        }
    }
    apply_single_change(machine, &found->change, is_new);
    free_rejected(machine, found);
}

/* Returns true if the addition of a voter must be treated as a promotion. That happens in this sequence:
 *   1. A learner is proposed, and the cluster rejects it.
 *   2. The same URLs are added as a voter within the same second, which gives the same member ID.
 *   3. This member applies both entries later. It finds the ID in its database or join list, and so wrongly accepts
 *      the learner of step 1. */
static bool repeats_rejected_learner(const struct machine *machine, const struct change *change,
                                     bool is_new)
{
    const struct member *old = member_set_find(machine->members, change->member.id);
    const struct member *listed = listed_at_join(machine, change->member.id);
    return change->type == RAFT_CONF_ADD_NODE && old != NULL && old->is_learner &&
           old->id == machine->unstated_learner &&
           ((listed != NULL && !listed->is_learner) ||
            (!is_new && database_has_voter(machine, old->id)));
}

/* ---- repair of the database's member list ------------------------------------------------------ */

struct stale_rows {
    const struct machine *machine;
    struct arena *arena;
    struct buf ids;
};

/* backend_scan() callback: collects the IDs of rows that are neither in the member set nor in Raft's configuration. */
static bool note_stale_row(void *ctx, struct slice key, struct slice row)
{
    struct stale_rows *stale = ctx;
    const struct machine *machine = stale->machine;
    member_id id = 0;
    if (slice_hex_to_u64(key, &id) == ERR_OK && member_set_find(machine->members, id) == NULL &&
        !raft_id_set_has(&machine->conf_state.voters, id) &&
        !raft_id_set_has(&machine->conf_state.learners, id)) {
        LOG_WARN(&machine->options.log,
                 "deleting a former member from the database; it is not in the Raft configuration",
                 log_hex("member-id", id),
                 log_str("member", arena_strndup(stale->arena, (const char *)row.data, row.len)));
        buf_append(&stale->ids, &id, sizeof(id));
    }
    return true;
}

void machine__repair_member_rows(struct machine *machine)
{
    struct stale_rows stale = {.machine = machine, .arena = &machine->scratch};
    char key[24];
    struct slice row;
    backend_scan(machine->backend, BUCKET_MEMBERS, SLICE_EMPTY, SLICE_EMPTY, note_stale_row,
                 &stale);
    for (size_t at = 0; at < stale.ids.len; at += sizeof(member_id)) {
        member_id id;
        memcpy(&id, stale.ids.data + at, sizeof(id));
        backend_delete(machine->backend, BUCKET_MEMBERS, member_key(id, key));
    }
    buf_fini(&stale.ids);
    for (size_t i = 0; i < member_set_count(machine->members); i++) {
        const struct member *member = member_set_at(machine->members, i);
        /* Delete a current member from the removed ones: a restore with the old token reuses its ID. */
        if (backend_get(machine->backend, BUCKET_MEMBERS_REMOVED, member_key(member->id, key),
                        &row)) {
            backend_delete(machine->backend, BUCKET_MEMBERS_REMOVED, member_key(member->id, key));
        }
        /* Write the row if it is missing, or shows a voter as a learner: upstream 3.5 before 3.5.20 did not store
         * promotions. */
        if (member->is_learner ? !database_lists(machine, member->id)
                               : !database_has_voter(machine, member->id)) {
            member_rows_put(machine, member);
        }
    }
}

/* ---- entries --------------------------------------------------------------------------------- */

enum status machine__apply_conf_change(struct machine *machine, const struct raft_entry *entry,
                                       bool is_new)
{
    struct raft_conf_change conf;
    struct change change;
    enum status status = STATUS_OK;
    FAILPOINT(beforeApplyOneConfChange);
    if (raft_conf_change_decode(entry->type, raft_payload_slice(entry->payload), &conf) != ERR_OK) {
        fatal("log entry %" PRIu64 " is a membership change that cannot be read; the WAL is "
              "corrupt: restore this member from a snapshot or replace it",
              entry->index);
    }
    /* Changes that raft proposes itself name no member, or have no context: the membership ignores them. */
    bool affects_members =
        read_change(&conf, &change) && (change.has_context || change.type == RAFT_CONF_REMOVE_NODE);
    if (affects_members && change.promotes) {
        overrule_rejection(machine, change.member.id, is_new);
    }
    if (affects_members) {
        change.promotes |= repeats_rejected_learner(machine, &change, is_new);
        status = validate_change(machine, &change, is_new);
    }
    if (status == STATUS_TOO_MANY_LEARNERS && is_new && !change.has_learner_limit) {
        LOG_ERROR(&machine->options.log,
                  "this member rejected a new learner because of its --max-learners limit; members "
                  "with a higher limit accept it, which leaves the member lists inconsistent",
                  log_hex("member-id", change.member.id),
                  log_i64("max-learners", machine->options.unstated_learner_limit),
                  log_str("remedy", "give all members and read replicas the same --max-learners; "
                                    "replace this member if its `member list` still differs after "
                                    "the learner has started"));
    }
    if (status != STATUS_OK) {
        conf.changes[0].node_id = RAFT_NONE; /* Raft still gets the change, as a no-op */
    }
    if (status == STATUS_OK && change.type == RAFT_CONF_ADD_LEARNER_NODE &&
        !change.has_learner_limit) {
        machine->unstated_learner = change.member.id;
    }
    apply_change(machine, &conf, status == STATUS_OK && affects_members ? &change : NULL, is_new);
    /* Remember an addition that other members may have accepted: one over the learner limit, or one whose URL is
     * held only by an unstarted learner, which they may have rejected. */
    if (status == STATUS_TOO_MANY_LEARNERS ||
        (status == STATUS_PEER_URL_EXISTS && change.type != RAFT_CONF_UPDATE_NODE &&
         !change.promotes && !is_url_used_by_accepted_member(machine->members, &change.member))) {
        remember_rejected(machine, &change);
    }
    member_fini(&change.member);
    return status;
}

/* ---- attributes, and requests in v2 form ---------------------------------------------------- */

/* Stores the name and client URLs that a member has published. */
static void apply_attributes(struct machine *machine, member_id id, struct slice name,
                             const struct member_urls *client_urls, bool is_new)
{
    overrule_rejection(machine, id, is_new);
    enum err err = member_set_attributes(machine->members, id, name, client_urls);
    const struct member *member = member_set_find(machine->members, id);
    if (err == ERR_OK) {
        member_v2_publish(machine->v2, member);
    }
    if (err == ERR_OK && is_new) {
        member_rows_put(machine, member);
    }
    if (is_new) {
        machine->options.hooks.published(machine->options.hooks.ctx, id);
    }
}

static void apply_v2_attributes(struct machine *machine, member_id id, struct slice json,
                                bool is_new)
{
    struct member attributes = {0};
    struct errbuf why;
    if (member_decode_attributes(json, &attributes, &why) != ERR_OK) {
        fatal("the Raft log contains invalid member attributes (%s); restore this member from a "
              "snapshot or replace it",
              why.text);
    }
    apply_attributes(machine, id, slice_str(attributes.name), &attributes.client_urls, is_new);
    member_fini(&attributes);
}

void machine__apply_attributes(struct machine *machine,
                               const Membershippb__ClusterMemberAttrSetRequest *set, bool is_new)
{
    const Membershippb__Attributes *attributes = set->member_attributes;
    struct member_urls urls = {0};
    if (attributes == NULL) {
        return;
    }
    for (size_t i = 0; i < attributes->n_client_urls; i++) {
        member_urls_add(&urls, slice_str(attributes->client_urls[i]));
    }
    apply_attributes(machine, set->member_id, slice_str(attributes->name), &urls, is_new);
    member_urls_fini(&urls);
}

enum status machine__apply_attributes_set(struct machine *machine, const void *message,
                                          struct arena *, struct slice *)
{
    machine__apply_attributes(machine, message, true);
    return STATUS_OK;
}

/* Parses the member ID from "/0/members/<hex id>/attributes". Returns false for any other path. */
static bool parse_attributes_path(struct slice path, member_id *out)
{
    static const char prefix[] = "/0/members/";
    struct slice id;
    if (!slice_starts(path, slice_str(prefix))) {
        return false;
    }
    struct slice rest = slice_split(slice_skip(path, strlen(prefix)), '/', &id);
    return slice_eq_str(rest, "attributes") && slice_hex_to_u64(id, out) == ERR_OK;
}

enum request_kind machine__apply_v2_membership(struct machine *machine,
                                               const Etcdserverpb__Request *request, bool is_new)
{
    member_id id;
    struct slice path = pb_bytes(request->path);
    if (request->has_prevexist || request->previndex > 0 || request->prevvalue.len > 0) {
        return REQUEST_V2;
    }
    if (parse_attributes_path(path, &id)) {
        apply_v2_attributes(machine, id, pb_bytes(request->val), is_new);
        return REQUEST_ATTRIBUTES_SET;
    }
    if (slice_eq_str(path, "/0/version")) {
        machine__apply_version(machine, pb_bytes(request->val), is_new);
        return REQUEST_VERSION_SET;
    }
    return REQUEST_V2;
}
