/* `etcdutl recover` on the host that starts the new cluster. run_plan() has the steps:
 *
 * 1. Print the revision of each source: this host's data, the backup and the other members (peers). Only the first
 *    two can be restored, and recover_sources.c has chosen one.
 * 2. Refuse if a second cluster could result: the members that respond must be too few for a quorum, and none of
 *    them may have a leader.
 * 3. Print what the choice loses. The operator must name each unresponsive member in --lost, and each source that
 *    may be newer in --ignore.
 * 4. Ask for a confirmation, and restore. */
#include "programs/etcdutl/recover_sources.h"

#include "base/text/json_writer.h"
#include "cli/command_repeat.h"
#include "programs/common/input/time_text.h"
#include "programs/common/outcome.h"

#include <inttypes.h>
#include <strings.h>

struct plan {
    struct recovery *recovery;
    struct ctl *ctl;
    struct recover_sources sources;
    struct recovery_peers peers;
    /* Comma-separated labels, for messages. */
    const char *unresponsive; /* the unresponsive members, which --lost has to name */
    /* sources that may be newer than the chosen one, and are not ignored */
    const char *unaccepted_newer;
    /* what --ignore has to name: `unaccepted_newer`, and the sources that it names already */
    const char *to_ignore;
    bool is_lost_flag_incomplete; /* --lost omits an unresponsive member. */
    int64_t highest_revision;     /* the highest revision of any source */
};

static const char *append_label(struct plan *plan, const char *list, const char *label)
{
    return arena_printf(&plan->ctl->arena, "%s%s%s", list, list[0] == 0 ? "" : ",", label);
}

static const char *label_of(struct plan *plan, const struct recovery_peer *peer)
{
    return recovery_label(plan->recovery, peer->name, peer->id);
}

static bool has_name_or_id(struct plan *plan, const struct recovery_peer *peer, const char *word)
{
    return strcmp(word, label_of(plan, peer)) == 0 ||
           strcmp(word, recovery_label(plan->recovery, "", peer->id)) == 0;
}

static bool is_in_flag(struct plan *plan, const char *flag, const struct recovery_peer *peer)
{
    return recovery_flag_has(plan->recovery, flag, label_of(plan, peer)) ||
           recovery_flag_has(plan->recovery, flag, recovery_label(plan->recovery, "", peer->id));
}

/* ---- the comparison -------------------------------------------------------------------------- */

static void print_source(const struct recover_source *source, const char *title, struct buf *out)
{
    buf_printf(out, "%s: ", title);
    if (!source->exists) {
        buf_append_str(out, "no data\n");
        return;
    }
    if (source->error != NULL) {
        buf_printf(out, "cannot be restored: %s\n", source->error);
        return;
    }
    buf_printf(out, "revision %" PRId64, source->revision);
    if (source->committed < source->revision) {
        buf_printf(out, ", confirmed up to %" PRId64, source->committed);
    }
    if (source->current_ms != 0) {
        buf_append_str(out, ", current at ");
        time_text_print(source->current_ms, out);
    }
    buf_append_byte(out, '\n');
}

static void print_comparison(struct plan *plan)
{
    const struct recover_sources *sources = &plan->sources;
    struct buf *out = &plan->ctl->out;
    const struct config *config = plan->recovery->host.config;
    buf_printf(out, "This host is %s at %s, with its data in %s.\n\n", sources->local.label,
               url_list_text(&plan->ctl->arena, &config->initial_advertise_peer_urls),
               config->data_dir);
    print_source(&sources->local,
                 arena_printf(&plan->ctl->arena, "%s (this host)", sources->local.label), out);
    for (size_t i = 0; i < plan->peers.count; i++) {
        const struct recovery_peer *peer = &plan->peers.items[i];
        if (peer->is_own) {
            continue;
        }
        buf_printf(out, "%s: ", label_of(plan, peer));
        if (peer->error != NULL) {
            buf_printf(out, "silent: %s\n", peer->error);
        } else if (peer->revision == 0) {
            buf_append_str(out, "running, but it does not report its revision\n");
        } else {
            buf_printf(out, "revision %" PRId64 ", running\n", peer->revision);
        }
    }
    if (sources->backup.exists) {
        print_source(&sources->backup, "backup", out);
    } else {
        buf_append_str(out, "No backup was compared. If you have one, pass it as --backup.\n");
    }
}

/* Adds a source to the plan's highest revision and lists. If it may be newer than the chosen one, prints what would
 * be lost. */
static void assess_source(struct plan *plan, const struct recover_source *source, bool is_newer)
{
    plan->highest_revision = MAX(source->revision, plan->highest_revision);
    if (source->is_ignored || is_newer) {
        plan->to_ignore = append_label(plan, plan->to_ignore, source->label);
    }
    if (!is_newer) {
        return;
    }
    if (!source->is_ignored) {
        plan->unaccepted_newer = append_label(plan, plan->unaccepted_newer, source->label);
    }
    int64_t lead = source->committed - plan->sources.chosen->committed;
    if (source->may_be_other_cluster) {
        buf_printf(&plan->ctl->out,
                   "The data of %s belongs to another cluster, so the revisions do not show "
                   "which is newer.\n",
                   source->label);
    } else if (lead > 0) {
        buf_printf(&plan->ctl->out, "It lacks writes that %s has, up to revision %" PRId64 ".\n",
                   source->label, source->committed);
    } else {
        buf_printf(&plan->ctl->out, "It may lack changes that %s has.\n", source->label);
    }
}

/* Assesses a responding peer as a source. Lists any other as unresponsive, unless it is a replica and so can never
 * vote. */
static void assess_peer(struct plan *plan, const struct recovery_peer *peer)
{
    if (peer->error == NULL) {
        const struct recover_source source = {.label = label_of(plan, peer),
                                              .exists = true,
                                              .is_ignored = is_in_flag(plan, "ignore", peer),
                                              .revision = peer->revision,
                                              .committed = peer->revision};
        assess_source(plan, &source, recover_source_is_newer(&source, plan->sources.chosen));
    } else if (!peer->is_replica) {
        plan->unresponsive = append_label(plan, plan->unresponsive, label_of(plan, peer));
        plan->is_lost_flag_incomplete |= !is_in_flag(plan, "lost", peer);
    }
}

/* Step 3: prints what the choice loses, and fills the plan's lists of what the operator has to accept. */
static void assess_and_print_choice(struct plan *plan)
{
    const struct recover_source *local = &plan->sources.local;
    const struct recover_source *backup = &plan->sources.backup;
    const struct recover_source *chosen = plan->sources.chosen;
    struct buf *out = &plan->ctl->out;
    buf_printf(out,
               "\nThe new cluster continues from %s, and loses any write after revision %" PRId64
               ".\n",
               chosen == local ? "this host's data" : "the backup", chosen->revision);
    /* Local data that cannot be restored counts as newer, because its WAL may hold any later write. */
    assess_source(plan, local,
                  chosen != local && (local->error != NULL || local->may_be_other_cluster ||
                                      recover_source_is_newer(local, chosen)));
    assess_source(plan, backup,
                  chosen != backup &&
                      (backup->may_be_other_cluster || recover_source_is_newer(backup, chosen)));
    for (size_t i = 0; i < plan->peers.count; i++) {
        if (!plan->peers.items[i].is_own) {
            assess_peer(plan, &plan->peers.items[i]);
        }
    }
    if (chosen == backup && (local->has_v2_keys || backup->has_v2_keys)) {
        buf_append_str(out, "It loses the keys of the v2 API, which no backup has.\n");
    }
    buf_append_str(out,
                   "Before it starts, stop the clients that hold locks or elect a leader, such as "
                   "Patroni: the data may name a former holder. Clients that only watch or cache, "
                   "such as Kubernetes API servers and APISIX, notice the new revision.\n");
}

static void add_json_fields(struct plan *plan)
{
    const struct recover_source *chosen = plan->sources.chosen;
    json_put_str(outcome_json(plan->ctl), "source", chosen->label);
    outcome_count(plan->ctl, "source_revision", (uint64_t)chosen->revision);
    json_put_str(outcome_json(plan->ctl), "silent", plan->unresponsive);
}

/* ---- refusals -------------------------------------------------------------------------------- */

/* Step 2: fails if the old cluster, or one that another host has recovered, has a quorum or a leader. */
static int check_no_quorum(struct plan *plan)
{
    const char *url = NULL;
    for (size_t i = 0; i < plan->peers.count; i++) {
        const struct recovery_peer *peer = &plan->peers.items[i];
        if (peer->has_quorum && !recover_have_common_member(peer->members, plan->sources.members)) {
            return ctl__fail(plan->ctl, CTL_ERROR,
                             "another host has already recovered: %s serves cluster %" PRIx64
                             " at %s; add this host to it with `etcdutl recover --join`",
                             label_of(plan, peer), peer->cluster_id, peer->url);
        }
        url = peer->has_quorum ? peer->url : url;
    }
    if (url == NULL) {
        return plan->peers.leader_witness == NULL
                   ? CTL_OK
                   : ctl__fail(plan->ctl, CTL_ERROR,
                               "the member at %s reports a leader, so its cluster has a quorum; "
                               "if that leader has just stopped, run the command again in a few "
                               "seconds",
                               plan->peers.leader_witness);
    }
    return ctl__fail(
        plan->ctl, CTL_ERROR,
        "the cluster at %s has a quorum; to replace only this host's data, use "
        "`etcdutl recover --join`, and to replace the cluster's, stop all members first",
        url);
}

/* Validates the names in --ignore and --lost. A mistyped --ignore would silently change the source. A running member in
 * --lost shows that the operator is mistaken about it. */
static int check_names(struct plan *plan)
{
    const struct pflag *ignored = pflag_find(plan->recovery->flags, SLICE("ignore"));
    for (size_t i = 0; i < ignored->list.count; i++) {
        const char *word = ignored->list.items[i];
        bool is_known = strcmp(word, plan->sources.local.label) == 0 ||
                        (strcmp(word, "backup") == 0 && plan->sources.backup.exists);
        for (size_t k = 0; k < plan->peers.count; k++) {
            is_known |=
                !plan->peers.items[k].is_own && has_name_or_id(plan, &plan->peers.items[k], word);
        }
        if (!is_known) {
            return ctl__fail(plan->ctl, CTL_BAD_ARGS,
                             "--ignore names \"%s\", which is none of the sources above", word);
        }
    }
    for (size_t i = 0; i < plan->peers.count; i++) {
        const struct recovery_peer *peer = &plan->peers.items[i];
        if (peer->error == NULL && !peer->is_own && is_in_flag(plan, "lost", peer)) {
            return ctl__fail(plan->ctl, CTL_ERROR,
                             "--lost names %s, which is running at %s; stop it, or omit it from "
                             "--lost",
                             label_of(plan, peer), peer->url);
        }
    }
    return CTL_OK;
}

/* Fails if a member responds at this host's peer URL although the local member is stopped. The settings were then
 * copied from another host, and would give the new member that host's address. */
static int check_own_url(struct plan *plan)
{
    for (size_t i = 0; i < plan->peers.count; i++) {
        const struct recovery_peer *peer = &plan->peers.items[i];
        if (peer->is_own && peer->error == NULL) {
            return ctl__fail(plan->ctl, CTL_ERROR,
                             "%s runs on another host at %s, which is the peer URL in this host's "
                             "settings; correct them",
                             label_of(plan, peer), peer->url);
        }
    }
    return CTL_OK;
}

/* Returns "--lost=... --ignore=...", without the flags that are not needed. */
static const char *accepting_flags(struct plan *plan)
{
    return arena_printf(&plan->ctl->arena, "%s%s%s%s%s",
                        plan->unresponsive[0] == 0 ? "" : "--lost=", plan->unresponsive,
                        plan->unresponsive[0] == 0 || plan->to_ignore[0] == 0 ? "" : " ",
                        plan->to_ignore[0] == 0 ? "" : "--ignore=", plan->to_ignore);
}

/* Prints a note if starting this host's member would restore the quorum, which may make a recovery unnecessary. */
static void note_if_start_restores_quorum(struct plan *plan)
{
    const struct member_replay *local = &plan->recovery->local;
    const struct member_set *members = local->members;
    size_t voters = 0;
    size_t running = 0;
    for (size_t i = 0; members != NULL && i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        bool runs = member->id == local->member_id;
        for (size_t k = 0; k < plan->peers.count; k++) {
            runs |= plan->peers.items[k].id == member->id && plan->peers.items[k].error == NULL;
        }
        voters += !member->is_learner;
        running += !member->is_learner && runs;
    }
    if (running > 1 && 2 * running > voters) {
        outcome_note(plan->ctl,
                     "this member would complete a quorum, so starting it may be enough.");
    }
}

static void print_next_command(struct plan *plan)
{
    struct buf *out = &plan->ctl->out;
    if (plan->unaccepted_newer[0] != 0) {
        buf_printf(
            out, "The newest data may be that of %s. Use it instead, or pass over it as follows.\n",
            plan->unaccepted_newer);
    }
    if (plan->unresponsive[0] != 0) {
        buf_printf(out,
                   "Continue only if %s will never start again with the old data, and if no other "
                   "host has recovered the cluster.\n",
                   plan->unresponsive);
    }
    buf_append_str(out, "This was a dry run. To recover, run: ");
    command_repeat(plan->ctl->call, (const char *const[]){"dry-run", "lost", "ignore", NULL},
                   accepting_flags(plan), out);
    out->len -= out->data[out->len - 1] == ' '; /* remove a trailing space */
    buf_append_byte(out, '\n');
}

/* Fails unless the operator has accepted each risk. Each error suggests only its own flag, so that a pasted command
 * accepts no risk that was not named. */
static int check_accepted(struct plan *plan)
{
    struct ctl *ctl = plan->ctl;
    if (plan->unaccepted_newer[0] != 0) {
        ctl__offer(ctl, (const char *const[]){"ignore", NULL},
                   arena_printf(&ctl->arena, "--ignore=%s", plan->to_ignore));
        return ctl__fail(ctl, CTL_ERROR,
                         "the newest data may be that of %s, which this recovery would not use; "
                         "nothing was changed",
                         plan->unaccepted_newer);
    }
    if (plan->is_lost_flag_incomplete) {
        ctl__offer(ctl, (const char *const[]){"lost", NULL},
                   arena_printf(&ctl->arena, "--lost=%s", plan->unresponsive));
        return ctl__fail(ctl, CTL_ERROR,
                         "silent members that return could form a second cluster; make sure that "
                         "%s will never start again with the old data and that no other host has "
                         "recovered the cluster, and name each in --lost",
                         plan->unresponsive);
    }
    return outcome_approve(ctl, 0);
}

static int confirm(struct plan *plan)
{
    struct ctl *ctl = plan->ctl;
    struct buf reply = {0};
    if (pflag_bool(plan->recovery->flags, "yes")) {
        return CTL_OK;
    }
    ctl__flush(ctl);
    bool has_terminal = ctl->terminal->prompt != NULL &&
                        ctl->terminal->prompt("Recover the cluster? [y/N] ", &reply);
    bool is_confirmed =
        strcasecmp(buf_cstr(&reply), "y") == 0 || strcasecmp(buf_cstr(&reply), "yes") == 0;
    buf_fini(&reply);
    if (!has_terminal) {
        ctl__offer(ctl, (const char *const[]){"yes", NULL}, "--yes");
    }
    return is_confirmed
               ? CTL_OK
               : ctl__fail(ctl, CTL_ERROR, "the recovery was not confirmed; nothing was changed");
}

/* ---- the restore ----------------------------------------------------------------------------- */

static int restore_chosen(struct plan *plan)
{
    struct recovery *recovery = plan->recovery;
    struct ctl *ctl = plan->ctl;
    const struct config *config = recovery->host.config;
    bool is_local = plan->sources.chosen == &plan->sources.local;
    const struct recovery_restore restore = {
        .backup = is_local ? NULL : pflag_str(recovery->flags, "backup"),
        .name = config->name,
        .peer_urls = url_list_texts(&ctl->arena, &config->initial_advertise_peer_urls),
        .peer_url_count = config->initial_advertise_peer_urls.count,
        .highest_revision = plan->highest_revision};
    struct errbuf why;
    if (!is_local && recovery->local.database != NULL) {
        disk_remove_tree(ctl->env->disk,
                         recovery->local.database); /* The backup needs the space. */
    }
    int code = recovery_restore(recovery, &restore);
    /* Keep the old member's record of this host's address. With --join, the server takes it from the new member
     * list. */
    if (code == CTL_OK && config->join.count == 0 &&
        data_swap_keep_address(&recovery->swap, &why) != ERR_OK) {
        code = ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    code = code == CTL_OK ? recovery_commit(recovery, "before-recovery") : code;
    if (code == CTL_OK) {
        recovery_report_old_data(recovery);
        buf_append_str(&ctl->out, "Start this member. Then run `etcdutl recover --join` on each "
                                  "other host, and start it.\n");
    }
    return code;
}

/* `running_error` is NULL, or the error that shows that this host's member runs. A dry run tolerates it. */
static int run_plan(struct plan *plan, const char *running_error)
{
    struct ctl *ctl = plan->ctl;
    print_comparison(plan);
    int code = check_no_quorum(plan);
    code = code == CTL_OK ? check_names(plan) : code;
    code = code == CTL_OK && running_error == NULL ? check_own_url(plan) : code;
    if (code != CTL_OK) {
        return code;
    }
    if (plan->sources.chosen == NULL) {
        return ctl__fail(ctl, CTL_ERROR,
                         "there is nothing to restore on this host; pass a backup as --backup, or "
                         "run the command on a host that has data");
    }
    assess_and_print_choice(plan);
    add_json_fields(plan);
    ctl__flush(ctl);
    note_if_start_restores_quorum(plan);
    if (plan->sources.chosen == &plan->sources.local) {
        recovery_report_local_warnings(plan->recovery);
    }
    if (pflag_bool(plan->recovery->flags, "dry-run")) {
        print_next_command(plan);
        return CTL_OK;
    }
    code = running_error != NULL ? ctl__fail(ctl, CTL_ERROR, "%s", running_error)
                                 : check_accepted(plan);
    code = code == CTL_OK ? confirm(plan) : code;
    return code == CTL_OK ? restore_chosen(plan) : code;
}

int recover_cluster(struct recovery *recovery, const char *running_error)
{
    struct ctl *ctl = recovery->ctl;
    struct plan plan = {.recovery = recovery,
                        .ctl = ctl,
                        .unresponsive = "",
                        .unaccepted_newer = "",
                        .to_ignore = ""};
    struct errbuf why;
    enum err err = recover_sources_read(recovery, running_error != NULL, &plan.sources, &why);
    if (err == ERR_OK) {
        err = recovery_host_recall_peer_urls(&recovery->host, plan.sources.members,
                                             recovery->local.member_id, &why);
    }
    if (err == ERR_OK) {
        err = recovery_peers_survey(ctl->env, ctl->loop, recovery->host.config,
                                    plan.sources.members, &plan.peers, &why);
    }
    int code =
        err == ERR_OK ? run_plan(&plan, running_error) : ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    recovery_peers_fini(&plan.peers);
    member_set_free(&plan.sources.members);
    return code;
}
