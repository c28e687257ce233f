/* Computes the steps that make a cluster's roles, users and rules (limits and quotas) match a file.
 *
 * Each item of the file is made to match exactly; items that only the cluster has are deleted only when pruning.
 * Steps are collected per operation, and concatenated in the safe order of enum access_op. The plan fails if it
 * could lock out root or the caller.
 *
 * plan_role(), plan_user() and plan_rule() get a step with `item` (from the file) and `before` (from the cluster)
 * set, and use it as the template of the steps that they add. */
#include "programs/etcdctl/access/access.h"

#include "programs/common/output/readable.h"

#include <inttypes.h>

#define NAME_COLUMNS 100

struct access_planner {
    const struct access *cluster;
    const struct access *file;
    const struct access_plan_options *options;
    struct buf steps[OP_COUNT];
    struct errbuf *why;
};

static void add_step(struct access_planner *planner, struct access_step step)
{
    buf_append(&planner->steps[step.op], &step, sizeof(step));
}

static FALLIBLE fail_on_item(const struct access_planner *planner, enum err err,
                             const struct access_item *item, const char *problem)
{
    struct buf text = {0};
    buf_append_str(&text, planner->options->file);
    if (item->line > 0) {
        buf_printf(&text, ":%" PRIu64, item->line);
    }
    buf_append_str(&text, ": ");
    access_write_name(item, &text);
    (void)errf(planner->why, err, "%s %s", buf_cstr(&text), problem);
    buf_fini(&text);
    return err;
}

static bool is_root(struct slice name)
{
    return slice_eq_str(name, ACCESS_ROOT);
}

bool access_must_stay_admin(const struct access *cluster, const struct access_plan_options *options,
                            struct slice name)
{
    const struct access_item *user = access_find(cluster, ACCESS_USER, name);
    return is_root(name) || slice_eq(name, options->caller) ||
           (options->is_caller_unknown && user != NULL &&
            access_has_role(user, SLICE(ACCESS_ROOT)));
}

/* ---- items of the file ----------------------------------------------------------------------- */

static bool is_valid_range(const struct access_permission *permission)
{
    return permission->key.len > 0 && (access_range_of(permission) != RANGE_SPAN ||
                                       slice_cmp(permission->key, permission->end) < 0);
}

/* Adds the steps that create a role and grant, narrow and revoke its permissions. A change from read to write first
 * grants readwrite and later narrows it, so that a user whose read access moves to another role has no gap. */
static FALLIBLE plan_role(struct access_planner *planner, struct access_step step)
{
    const struct access_item *role = step.item;
    if (step.before == NULL) {
        step.op = OP_ADD_ROLE;
        add_step(planner, step);
    }
    for (size_t i = 0; i < role->permission_count; i++) {
        const struct access_permission *wanted = &role->permissions[i];
        const struct access_permission *old =
            step.before == NULL ? NULL : access_find_range(step.before, wanted);
        unsigned old_rights = old == NULL ? 0 : old->rights;
        if (old_rights != wanted->rights && !is_valid_range(wanted)) {
            return fail_on_item(planner, ERR_INVALID, role,
                                "has a permission whose key is empty, or not before its range_end");
        }
        if ((wanted->rights & ~old_rights) != 0) {
            step.op = OP_GRANT_PERMISSION;
            step.permission = *wanted;
            step.permission.rights |= old_rights;
            add_step(planner, step);
        }
        if ((old_rights & ~wanted->rights) != 0) {
            step.op = OP_NARROW_PERMISSION;
            step.permission = *wanted;
            add_step(planner, step);
        }
    }
    step.op = OP_REVOKE_PERMISSION;
    for (size_t i = 0; step.before != NULL && i < step.before->permission_count; i++) {
        step.permission = step.before->permissions[i];
        if (access_find_range(role, &step.permission) == NULL) {
            add_step(planner, step);
        }
    }
    return ERR_OK;
}

/* Fails unless `role`, which `user` is to have, will exist after the import. The role root can be granted without
 * existing. */
static FALLIBLE check_role_exists(const struct access_planner *planner,
                                  const struct access_item *user, struct slice role)
{
    if (is_root(role) || access_find(planner->file, ACCESS_ROLE, role) != NULL ||
        (!planner->options->prunes && access_find(planner->cluster, ACCESS_ROLE, role) != NULL)) {
        return ERR_OK;
    }
    struct buf problem = {0};
    buf_append_str(&problem, "has the role ");
    readable_line(role, NAME_COLUMNS, &problem);
    buf_append_str(&problem, planner->options->prunes
                                 ? ", which the file does not define"
                                 : ", which is neither in the file nor in the cluster");
    enum err err = fail_on_item(planner, ERR_INVALID, user, buf_cstr(&problem));
    buf_fini(&problem);
    return err;
}

/* Adds the steps that create a user, set or remove the password, and grant and revoke roles. */
static FALLIBLE plan_user(struct access_planner *planner, struct access_step step)
{
    const struct access_item *user = step.item;
    const struct access_item *before = step.before;
    if (before == NULL) {
        step.op = OP_ADD_USER;
        add_step(planner, step);
    }
    if (user->password_hash.len > 0 &&
        (before == NULL || !slice_eq(before->password_hash, user->password_hash))) {
        step.op = OP_SET_PASSWORD;
        add_step(planner, step);
    }
    if (user->has_no_password && before != NULL && before->may_have_password) {
        step.op = OP_REMOVE_PASSWORD;
        add_step(planner, step);
    }
    step.op = OP_GRANT_ROLE;
    for (size_t i = 0; i < user->role_count; i++) {
        step.role = user->roles[i];
        TRY(check_role_exists(planner, user, step.role));
        if (before == NULL || !access_has_role(before, step.role)) {
            add_step(planner, step);
        }
    }
    step.op = OP_REVOKE_ROLE;
    for (size_t i = 0; before != NULL && i < before->role_count; i++) {
        step.role = before->roles[i];
        if (access_has_role(user, step.role)) {
            continue;
        }
        if (is_root(step.role) &&
            access_must_stay_admin(planner->cluster, planner->options, user->name)) {
            return fail_on_item(
                planner, ERR_PERM, user,
                "would lose the role root, which could lock you out; keep that role in "
                "the file, or revoke it as another user");
        }
        add_step(planner, step);
    }
    return ERR_OK;
}

static bool rules_are_equal(const struct rule *a, const struct rule *b)
{
    return a->bounds == b->bounds && a->is_report_only == b->is_report_only &&
           memcmp(a->max, b->max, sizeof(a->max)) == 0;
}

/* Returns true if a client under this limit could not run the import that corrects it. */
static bool is_too_strict_for_import(const struct rule *rule)
{
    static const uint64_t needed[RULE_BOUND_COUNT] = {[RULE_REQUESTS] = 1,
                                                      [RULE_WRITE_BYTES] = 1024,
                                                      [RULE_READ_BYTES] = 1024,
                                                      [RULE_CONNECTIONS] = 1};
    for (enum rule_bound bound = 0; bound < RULE_BOUND_COUNT && !rule->is_report_only; bound++) {
        if (rule_has(rule, bound) && rule->max[bound] < needed[bound]) {
            return true;
        }
    }
    return false;
}

static FALLIBLE plan_rule(struct access_planner *planner, struct access_step step)
{
    const struct rule *rule = &step.item->rule;
    if (step.before != NULL && rules_are_equal(rule, &step.before->rule)) {
        return ERR_OK;
    }
    /* Check whether the rule could apply to root or the caller. Any address rule may, because a client cannot know
     * the address under which a member sees it. The default rule does if the caller has not logged in. */
    bool may_apply_to_admin =
        rule->scope == RULE_ADDRESS ||
        (rule->scope == RULE_DEFAULT && planner->options->caller.len == 0 &&
         !planner->options->is_caller_unknown) ||
        (rule->scope == RULE_USER &&
         access_must_stay_admin(planner->cluster, planner->options, rule->subject));
    if (may_apply_to_admin && is_too_strict_for_import(rule)) {
        return fail_on_item(
            planner, ERR_PERM, step.item,
            "has a bound of 0, or below 1,024 bytes per second, which could lock you "
            "out; use `etcdctl limit set` if you mean that");
    }
    step.op = OP_SET_RULE;
    add_step(planner, step);
    return ERR_OK;
}

/* ---- the plan -------------------------------------------------------------------------------- */

/* Adds a step that deletes an item of the cluster, unless the item is root or the file has it. */
static FALLIBLE plan_deletion(struct access_planner *planner, const struct access_item *item)
{
    static const enum access_op ops[] = {[ACCESS_ROLE] = OP_DELETE_ROLE,
                                         [ACCESS_USER] = OP_DELETE_USER,
                                         [ACCESS_RULE] = OP_DELETE_RULE};
    if (is_root(item->name) || access_find(planner->file, item->kind, item->name) != NULL) {
        return ERR_OK;
    }
    if (item->kind == ACCESS_USER &&
        access_must_stay_admin(planner->cluster, planner->options, item->name)) {
        return fail_on_item(
            planner, ERR_PERM, item,
            "would be deleted, which could lock you out; add it to the file, or delete "
            "it as another user");
    }
    add_step(planner, (struct access_step){.op = ops[item->kind], .item = item, .before = item});
    return ERR_OK;
}

static FALLIBLE plan_items(struct access_planner *planner)
{
    for (size_t i = 0; i < planner->file->count; i++) {
        const struct access_item *item = &planner->file->items[i];
        const struct access_step step = {
            .item = item, .before = access_find(planner->cluster, item->kind, item->name)};
        TRY(item->kind == ACCESS_ROLE   ? plan_role(planner, step)
            : item->kind == ACCESS_USER ? plan_user(planner, step)
                                        : plan_rule(planner, step));
    }
    for (size_t i = 0; planner->options->prunes && i < planner->cluster->count; i++) {
        TRY(plan_deletion(planner, &planner->cluster->items[i]));
    }
    return ERR_OK;
}

FALLIBLE access_plan(const struct access *cluster, const struct access *file,
                     const struct access_plan_options *options, struct buf *steps,
                     struct errbuf *why)
{
    struct access_planner planner = {
        .cluster = cluster, .file = file, .options = options, .why = why};
    enum err err = plan_items(&planner);
    for (enum access_op op = 0; op < OP_COUNT; op++) {
        buf_append_slice(steps, err == ERR_OK ? buf_slice(&planner.steps[op]) : SLICE_EMPTY);
        buf_fini(&planner.steps[op]);
    }
    return err;
}
