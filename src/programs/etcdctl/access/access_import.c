/* etcdctl import --access: makes the cluster's users, roles, limits and quotas match a file.
 *
 * The API has no transactions for users and roles. So everything that can be refused is checked before the first
 * change, the steps are safe to stop between (enum access_op), and the result is read again at the end.
 *
 *   1. make_plan() reads the cluster, computes the steps and checks them.
 *   2. run_plan() has the deletions approved, and applies the steps, or only prints them with --dry-run.
 *   3. verify_cluster_matches() plans again, and expects no steps. */
#include "programs/etcdctl/access/access_cluster.h"

#include "base/text/json_writer.h"
#include "base/version.h"
#include "codec/proto/pb.h"
#include "programs/common/outcome.h"
#include "programs/common/output/readable.h"
#include "programs/etcdctl/rules.h"

#include <inttypes.h>

enum action { ACTION_CREATE, ACTION_UPDATE, ACTION_DELETE, ACTION_COUNT };

struct access_import {
    struct ctl *ctl;
    bool is_dry_run;
    bool has_logged_in; /* options.caller is certain. A certificate could be replaced by a proxy. */
    struct access_plan_options options;
    struct access file;
    struct access cluster;
    struct buf plan;
    struct access_step *steps; /* in `plan` */
    size_t count;
    uint64_t reported[ACTION_COUNT]; /* number of steps printed so far, by action */
    struct buf changes_json;         /* the reported steps as JSON, each after a comma */
};

/* ---- steps as text --------------------------------------------------------------------------- */

static void write_permission(const struct access_permission *permission, struct buf *out)
{
    static const char *const words[] = {[RANGE_ALL_KEYS] = "all keys",
                                        [RANGE_PREFIX] = "prefix ",
                                        [RANGE_FROM_KEY] = "from key ",
                                        [RANGE_KEY] = "key ",
                                        [RANGE_SPAN] = "keys "};
    enum access_range range = access_range_of(permission);
    buf_printf(out, ": %s %s", access_rights_name(permission->rights), words[range]);
    if (range != RANGE_ALL_KEYS) {
        readable_line(permission->key, SIZE_MAX, out);
    }
    if (range == RANGE_SPAN) {
        buf_append_str(out, " until ");
        readable_line(permission->end, SIZE_MAX, out);
    }
}

/* Appends `before`, and then the maxima that a limit or quota sets, as name=value. */
static void write_bounds(const char *before, const struct rule *rule, struct buf *out)
{
    buf_append_str(out, before);
    for (enum rule_bound bound = 0; bound < RULE_BOUND_COUNT; bound++) {
        if (rule_has(rule, bound)) {
            buf_printf(out, " %s=%" PRIu64, rule_bound_field(bound), rule->max[bound]);
        }
    }
    buf_append_str(out, rule->is_report_only ? " report_only" : "");
}

/* Appends a step as text, such as `role web: read prefix a/`, and returns the action under which it is counted. */
static enum action describe_step(const struct access_step *step, struct buf *out)
{
    const struct access_permission *old = NULL;
    bool is_update = step->op == OP_SET_PASSWORD && step->before != NULL;
    access_write_name(step->item, out);
    if (step->item->kind == ACCESS_RULE) {
        is_update = step->op == OP_SET_RULE && step->before != NULL;
        write_bounds(":", &step->item->rule, out);
        if (is_update) {
            write_bounds(", was", &step->before->rule, out);
        }
    } else if (step->permission.rights != 0) {
        write_permission(&step->permission, out);
        if (step->op == OP_GRANT_PERMISSION && step->before != NULL) {
            old = access_find_range(step->before, &step->permission);
        }
        if (old != NULL || step->op == OP_NARROW_PERMISSION) {
            buf_printf(out, ", was %s",
                       access_rights_name(old != NULL ? old->rights : ACCESS_READWRITE));
        }
    } else if (step->role.len > 0) {
        buf_append_str(out, ": role ");
        readable_line(step->role, SIZE_MAX, out);
    } else if (step->op == OP_SET_PASSWORD) {
        buf_append_str(out, ": password");
    } else if (step->op == OP_REMOVE_PASSWORD) {
        buf_append_str(out, ": password, by recreating the user");
    }
    return step->op >= OP_NARROW_PERMISSION ? ACTION_DELETE
           : is_update || old != NULL       ? ACTION_UPDATE
                                            : ACTION_CREATE;
}

static void report_step(struct access_import *import, const struct access_step *step)
{
    static const char *const actions[] = {"create", "update", "delete"};
    struct buf text = {0};
    enum action action = describe_step(step, &text);
    import->reported[action]++;
    if (outcome_is_json(import->ctl)) {
        struct json_writer json = json_continue_array(&import->changes_json, JSON_ESCAPE_GO,
                                                      import->changes_json.len > 0);
        json_open_object(&json, nullptr);
        json_put_str(&json, "action", actions[action]);
        json_put_text(&json, "item", buf_slice(&text));
        json_close(&json);
    } else {
        buf_printf(&import->ctl->out, "%c %s\n",
                   step->op == OP_NARROW_PERMISSION ? '~' : "+~-"[action], buf_cstr(&text));
        ctl__flush(import->ctl);
    }
    buf_fini(&text);
}

static void report_counts(const struct access_import *import)
{
    struct ctl *ctl = import->ctl;
    const uint64_t *counts = import->reported;
    outcome_count(ctl, "created", counts[ACTION_CREATE]);
    outcome_count(ctl, "updated", counts[ACTION_UPDATE]);
    outcome_count(ctl, "deleted", counts[ACTION_DELETE]);
    json_opt_bool(outcome_json(ctl), "dry_run", import->is_dry_run);
    outcome_list_changes(ctl, buf_slice(&import->changes_json));
    if (!outcome_is_json(ctl)) {
        buf_printf(&ctl->out, "%" PRIu64 " created, %" PRIu64 " updated, %" PRIu64 " deleted%s\n",
                   counts[ACTION_CREATE], counts[ACTION_UPDATE], counts[ACTION_DELETE],
                   import->is_dry_run ? " (dry run: nothing is written)" : "");
    }
}

static const char *name_of(struct ctl *ctl, const struct access_item *item)
{
    struct buf name = {0};
    access_write_name(item, &name);
    const char *kept = arena_printf(&ctl->arena, "%s", buf_cstr(&name));
    buf_fini(&name);
    return kept;
}

/* ---- checks ---------------------------------------------------------------------------------- */

/* Finds the user that this command runs as. Without credentials, the cluster could be read only if authentication is
 * disabled, or through a proxy that has its own. */
static void identify_caller(struct access_import *import)
{
    struct ctl *ctl = import->ctl;
    const struct client_options *options = &ctl->options;
    bool has_token = options->token != NULL && options->token[0] != 0;
    bool has_password = options->username != NULL && options->username[0] != 0 &&
                        options->password != NULL && options->password[0] != 0;
    if (has_token || has_password) {
        import->has_logged_in = !has_token;
        import->options.is_caller_unknown = has_token;
        import->options.caller = has_token ? SLICE_EMPTY : slice_str(options->username);
    } else if (options->tls.cert_file != NULL && options->tls.cert_file[0] != 0) {
        struct tls *tls = NULL;
        struct buf name = {0};
        struct errbuf why;
        import->options.is_caller_unknown =
            tls_new(ctl->env, ctl->loop, &options->tls, &tls, &why) != ERR_OK ||
            !tls_own_common_name(tls, &name);
        import->options.caller = access_keep(&import->file, buf_slice(&name));
        buf_fini(&name);
        tls_destroy(&tls);
    }
}

/* Returns true if the file has a password hash for an existing user, which must be compared with the stored hash. */
static bool needs_stored_hashes(const struct access_import *import)
{
    for (size_t i = 0; i < import->file.count; i++) {
        const struct access_item *user = &import->file.items[i];
        if (user->password_hash.len > 0 &&
            access_find(&import->cluster, ACCESS_USER, user->name) != NULL) {
            return true;
        }
    }
    return false;
}

/* Finds out whether the existing users that are to have no password may have one. */
static int probe_passwords(struct access_import *import)
{
    struct ctl *ctl = import->ctl;
    int code = CTL_OK;
    for (size_t i = 0; code == CTL_OK && i < import->file.count; i++) {
        const struct access_item *wanted = &import->file.items[i];
        struct access_item *user = access_find(&import->cluster, wanted->kind, wanted->name);
        if (!wanted->has_no_password || user == NULL) {
            continue;
        }
        code = access_probe_password(ctl, user);
        if (code == CTL_OK && !user->has_no_password && !user->may_have_password) {
            outcome_note(
                ctl, "whether %s has a password is not checked while authentication is disabled",
                name_of(ctl, user));
        }
    }
    return code;
}

/* Returns true if all members accept a password hash. Compatibility: etcd 3.4 ignores the hash of a request, and would
 * set the empty password. An unresponsive member can run 3.4 only in a cluster with 3.5, or with etcd.c, which sends it
 * a random password instead. */
static bool members_accept_hashes(struct ctl *ctl)
{
    struct ctl_rpc list;
    uint32_t oldest_minor = UINT32_MAX;
    bool has_unknown_version = false;
    if (!ctl__member_list(ctl, ctl->client, true, &list)) {
        return false;
    }
    const Etcdserverpb__MemberListResponse *members = list.reply;
    for (size_t i = 0; i < members->n_members; i++) {
        const Etcdserverpb__Member *member = members->members[i];
        struct ctl_rpc rpc = {0};
        struct version version;
        if (member->n_clienturls > 0 &&
            ctl__ask_status(ctl, member->clienturls[0], &rpc) == CTL_OK && rpc.reply != NULL &&
            version_read(slice_str(((const Etcdserverpb__StatusResponse *)rpc.reply)->version),
                         &version) == ERR_OK) {
            oldest_minor = MIN(version.minor, oldest_minor);
        } else {
            has_unknown_version = true;
        }
    }
    /* Every known version must be 3.5 or later, or 3.6 or later if some member's version is unknown. */
    return oldest_minor != UINT32_MAX && oldest_minor >= (has_unknown_version ? 6 : 5);
}

static bool has_step(const struct access_import *import, enum access_op op)
{
    for (size_t i = 0; i < import->count; i++) {
        if (import->steps[i].op == op) {
            return true;
        }
    }
    return false;
}

/* Returns why a password is not set or removed, or NULL. */
static const char *reason_to_skip_password(const struct access_import *import,
                                           const struct access_step *step, bool is_hash_accepted)
{
    if (step->before != NULL &&
        access_must_stay_admin(&import->cluster, &import->options, step->item->name)) {
        return "that could lock you out; change it with `etcdctl user passwd`";
    }
    if (step->op == OP_REMOVE_PASSWORD) {
        /* The user is deleted first. If the cluster takes this command for that user, it could not add it again. */
        return import->has_logged_in || !access_has_role(step->before, SLICE(ACCESS_ROOT))
                   ? NULL
                   : "that could lock you out; log in as another user with --user";
    }
    if (step->before != NULL && step->before->has_no_password) {
        return "the user was created with no_password; delete it first";
    }
    return is_hash_accepted ? NULL : "a member runs or may run etcd 3.4, which accepts no hash";
}

/* Removes the password steps that cannot be applied safely from the plan, with a warning for each. */
static void drop_unsafe_passwords(struct access_import *import)
{
    bool is_hash_accepted = has_step(import, OP_SET_PASSWORD) && members_accept_hashes(import->ctl);
    size_t kept = 0;
    for (size_t i = 0; i < import->count; i++) {
        const struct access_step *step = &import->steps[i];
        const char *obstacle = step->op == OP_SET_PASSWORD || step->op == OP_REMOVE_PASSWORD
                                   ? reason_to_skip_password(import, step, is_hash_accepted)
                                   : NULL;
        if (obstacle == NULL) {
            import->steps[kept++] = *step;
        } else {
            outcome_omit(import->ctl, "the password of %s is not %s: %s",
                         name_of(import->ctl, step->item),
                         step->op == OP_SET_PASSWORD ? "set" : "removed", obstacle);
        }
    }
    import->count = kept;
}

/* Warns of likely mistakes: a `*` in a key or name, and a new user who cannot log in with a password. */
static void warn_about_step(struct ctl *ctl, const struct access_step *step)
{
    const struct access_item *item = step->item;
    struct slice subject = step->op == OP_SET_RULE && step->before == NULL ? item->rule.subject
                           : step->op == OP_GRANT_PERMISSION               ? step->permission.key
                                                                           : SLICE_EMPTY;
    if (subject.len > 0 && memchr(subject.data, '*', subject.len) != NULL) {
        outcome_omit(ctl, "in %s, `*` is not a wildcard and matches only itself",
                     name_of(ctl, item));
    }
    if (step->op == OP_ADD_USER && !item->has_no_password && item->password_hash.len == 0) {
        outcome_note(ctl,
                     "%s can log in only by certificate until `etcdctl user passwd` gives it a "
                     "password",
                     name_of(ctl, item));
    }
}

/* Fails if the new limits and quotas would exceed RULES_MAX, and reports members that would not enforce them. */
static int check_rule_steps(struct access_import *import)
{
    size_t rules = 0;
    for (size_t i = 0; i < import->cluster.count; i++) {
        rules += import->cluster.items[i].kind == ACCESS_RULE;
    }
    for (size_t i = 0; i < import->count; i++) {
        rules += import->steps[i].op == OP_SET_RULE && import->steps[i].before == NULL;
    }
    if (rules > RULES_MAX) {
        /* Above the maximum, a member would ignore some rules, at least until the deletions are applied. */
        return ctl__fail(import->ctl, CTL_ERROR,
                         "the cluster would have %zu limits and quotas, more than the maximum of "
                         "%d; nothing was changed",
                         rules, RULES_MAX);
    }
    return ctl__rule_require_enforcement(import->ctl);
}

/* Returns the item that the cluster has after the import, or NULL. */
static const struct access_item *find_result(const struct access_import *import,
                                             enum access_kind kind, struct slice name)
{
    const struct access_item *item = access_find(&import->file, kind, name);
    bool stays = !import->options.prunes || slice_eq_str(name, ACCESS_ROOT);
    return item == NULL && stays ? access_find(&import->cluster, kind, name) : item;
}

/* Reports what is legitimate, but keeps the result from protecting what it seems to. Unchanged items count too, so
 * that a drift check reports the same. */
static int note_weak_protection(const struct access_import *import)
{
    struct ctl *ctl = import->ctl;
    const struct access *sides[] = {&import->file, &import->cluster};
    uint64_t quota_sum = 0;
    bool is_enabled = false;
    for (size_t side = 0; side < ARRAY_LEN(sides); side++) {
        for (size_t i = 0; i < sides[side]->count; i++) {
            const struct access_item *item = &sides[side]->items[i];
            if (item->kind != ACCESS_RULE || find_result(import, ACCESS_RULE, item->name) != item) {
                continue;
            }
            quota_sum += ctl__rule_reserved_bytes(&item->rule);
            if (item->rule.scope == RULE_USER &&
                find_result(import, ACCESS_USER, item->rule.subject) == NULL) {
                ctl__rule_note_unknown_user(ctl, &item->rule);
            }
        }
    }
    ctl__rule_note_overcommitment(ctl, quota_sum);
    int code = access_read_auth_status(ctl, &is_enabled);
    if (code == CTL_OK && !is_enabled) {
        outcome_note(ctl,
                     "authentication is disabled, so every client may read and write all keys");
    }
    return code;
}

static int make_plan(struct access_import *import)
{
    struct ctl *ctl = import->ctl;
    struct errbuf why;
    int code = access_load(ctl, &import->cluster);
    code = code == CTL_OK ? access_check_rules(ctl, &import->cluster) : code;
    if (code == CTL_OK) {
        code = needs_stored_hashes(import) ? access_load_secrets(ctl, &import->cluster)
                                           : probe_passwords(import);
    }
    if (code != CTL_OK) {
        return code;
    }
    identify_caller(import);
    enum err err =
        access_plan(&import->cluster, &import->file, &import->options, &import->plan, &why);
    if (err != ERR_OK) {
        return ctl__fail(ctl, err == ERR_INVALID ? CTL_INVALID_INPUT : CTL_ERROR,
                         "%s; nothing was changed", why.text);
    }
    import->steps = (struct access_step *)(void *)import->plan.data;
    import->count = import->plan.len / sizeof(*import->steps);
    drop_unsafe_passwords(import);
    for (size_t i = 0; i < import->count; i++) {
        warn_about_step(ctl, &import->steps[i]);
    }
    code = note_weak_protection(import);
    return code == CTL_OK && has_step(import, OP_SET_RULE) ? check_rule_steps(import) : code;
}

/* ---- changes --------------------------------------------------------------------------------- */

/* Reads the cluster again, and fails if it still differs from the file. Passwords are not compared, because that would
 * need another snapshot. */
static int verify_cluster_matches(struct access_import *import)
{
    struct ctl *ctl = import->ctl;
    struct access now;
    struct buf remaining_steps = {0};
    struct errbuf why;
    access_init(&now);
    int code = access_load(ctl, &now);
    code = code == CTL_OK ? access_check_rules(ctl, &now) : code;
    bool differs = code == CTL_OK && access_plan(&now, &import->file, &import->options,
                                                 &remaining_steps, &why) != ERR_OK;
    for (size_t offset = 0; offset < remaining_steps.len; offset += sizeof(struct access_step)) {
        differs |=
            ((const struct access_step *)(const void *)(remaining_steps.data + offset))->op !=
            OP_SET_PASSWORD;
    }
    buf_fini(&remaining_steps);
    access_fini(&now);
    return differs ? ctl__fail(ctl, CTL_ERROR,
                               "the cluster still differs from %s, because another client has "
                               "changed it during the import; run the command again",
                               import->options.file)
                   : code;
}

static int apply_steps(struct access_import *import)
{
    struct ctl *ctl = import->ctl;
    const bool *is_interrupted = ctl__catch_interrupt(ctl);
    for (size_t i = 0; i < import->count; i++) {
        const struct access_step *step = &import->steps[i];
        int code = *is_interrupted ? ctl__fail(ctl, CTL_INTERRUPTED, "the import was interrupted")
                                   : access_apply(ctl, &import->cluster, &import->file, step);
        if (code != CTL_OK) {
            outcome_count(ctl, "not_applied", import->count - i);
            buf_printf(&ctl->err,
                       "The import stopped at %s, with %zu of %zu changes left. Run the command "
                       "again to apply them.\n",
                       name_of(ctl, step->item), import->count - i, import->count);
            return code;
        }
        report_step(import, step);
    }
    return import->count > 0 ? verify_cluster_matches(import) : CTL_OK;
}

static int run_plan(struct access_import *import)
{
    struct ctl *ctl = import->ctl;
    uint64_t deletions = 0;
    ctl__flush(ctl); /* The notes precede the steps. */
    for (size_t i = 0; i < import->count; i++) {
        deletions += import->steps[i].op >= OP_NARROW_PERMISSION;
        if (import->is_dry_run) {
            report_step(import, &import->steps[i]);
        }
    }
    outcome_name_deletions(ctl, "item");
    int code = import->is_dry_run ? outcome_approve_dry_run(ctl, deletions)
                                  : outcome_approve(ctl, deletions);
    if (code != CTL_OK) {
        return code;
    }
    code = import->is_dry_run ? outcome_of_dry_run(ctl, import->count) : apply_steps(import);
    report_counts(import);
    return code;
}

int access_import_run(const struct command_call *call, const char *name, text_input_read_fn *read,
                      void *ctx)
{
    static const char *const key_only_flags[] = {"encoding", "if-unchanged", "include-leased",
                                                 "prune"};
    struct ctl *ctl = ctl_of(call);
    struct errbuf why;
    for (size_t i = 0; i < ARRAY_LEN(key_only_flags); i++) {
        if (pflag_changed(call->flags, key_only_flags[i])) {
            return ctl__fail(ctl, CTL_BAD_ARGS, "--%s applies to keys, and not with --access%s",
                             key_only_flags[i],
                             strcmp(key_only_flags[i], "prune") == 0 ? "; use --prune-all" : "");
        }
    }
    struct access_import import = {
        .ctl = ctl,
        .is_dry_run = pflag_bool(call->flags, "dry-run"),
        .options = {.file = name, .prunes = pflag_bool(call->flags, "prune-all")}};
    access_init(&import.file);
    access_init(&import.cluster);
    enum err err = access_read(&import.file, name, read, ctx, &why);
    bool is_invalid = err == ERR_INVALID || err == ERR_TOO_LARGE;
    int code = err == ERR_OK
                   ? make_plan(&import)
                   : ctl__fail(ctl, is_invalid ? CTL_INVALID_INPUT : CTL_ERROR, "%s", why.text);
    code = code == CTL_OK ? run_plan(&import) : code;
    buf_fini(&import.changes_json);
    buf_fini(&import.plan);
    access_fini(&import.cluster);
    access_fini(&import.file);
    return code;
}
