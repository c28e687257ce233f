#include "server/request/precheck.h"

#include "base/planted.h"
#include "base/text/utf8.h"
#include "codec/proto/pb.h"
#include "codec/proto/pb_text.h"
#include "machine/machine.h"
#include "storage/bolt/bolt.h"

/* The properties of a Txn that the check needs, over all of its branches. */
struct txn_traits {
    bool is_nested;
    bool has_open_ended_delete; /* from a key to the last one */
    bool keeps_value_or_lease;  /* a Put with ignore_value or ignore_lease */
    /* The bounds of the revisions that Ranges name. If none does, revision_min is INT64_MAX. */
    int64_t revision_min;
    int64_t revision_max;
};

static void add_traits(const Etcdserverpb__TxnRequest *txn, struct txn_traits *traits)
{
    for (size_t i = 0; i < txn->n_success + txn->n_failure; i++) {
        const Etcdserverpb__RequestOp *op =
            i < txn->n_success ? txn->success[i] : txn->failure[i - txn->n_success];
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
            traits->is_nested = true;
            add_traits(op->request_txn, traits);
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            traits->keeps_value_or_lease |=
                op->request_put->ignore_value || op->request_put->ignore_lease;
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE) {
            traits->has_open_ended_delete |=
                slice_eq(pb_bytes(op->request_delete_range->range_end), slice_of("", 1));
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE &&
                   op->request_range->revision != 0) {
            int64_t revision = op->request_range->revision;
            traits->revision_min = MIN(revision, traits->revision_min);
            traits->revision_max = MAX(revision, traits->revision_max);
        }
    }
}

static struct txn_traits traits_of(const Etcdserverpb__TxnRequest *txn)
{
    struct txn_traits traits = {.revision_min = INT64_MAX};
    add_traits(txn, &traits);
    return traits;
}

/* Returns true if the Txn can be proposed without a dry run (dry_run.c). A dry run is needed if the Txn might fail on
 * etcd.c, while some release of upstream etcd would apply it. */
static bool txn_needs_no_dry_run(const struct machine *machine, const Etcdserverpb__TxnRequest *txn)
{
    struct txn_traits traits = traits_of(txn);
    /* A dialect is a set of flags that make applying behave like an upstream release. Under UNCHECKED_READS, applying
     * does not check the revisions of Ranges; under FREE_NESTING, it ignores the NOSPACE alarm for nested Puts. The
     * check before the proposal is then the only one. Require the dry run, because the tests below use this member's
     * state, which may lag behind a compaction or an alarm. */
    dialect_flags dialect = machine->dialects.own;
    if ((traits.revision_min != INT64_MAX && (dialect & DIALECT_UNCHECKED_READS) != 0) ||
        (traits.is_nested && (dialect & DIALECT_FREE_NESTING) != 0)) {
        return false;
    }
    /* No dry run is needed if all of these hold:
     *  - No Range names a compacted or a future revision.
     *  - No open-ended delete can remove the key of a Put with ignore_value or ignore_lease.
     *  - No alarm is active that could refuse a nested operation. */
    return traits.revision_min >= mvcc_compact_revision(machine->mvcc) &&
           traits.revision_max <= mvcc_revision(machine->mvcc) &&
           !(traits.has_open_ended_delete && traits.keeps_value_or_lease) &&
           !(traits.is_nested && alarms_count(machine->alarms) > 0);
}

/* Returns the error for an invalid permission, or for a user or role name that is too long to be stored. */
static enum status validate_auth_change(enum request_kind kind, const void *message)
{
    const char *name = "";
    if (kind == REQUEST_GRANT_PERMISSION) {
        const Etcdserverpb__AuthRoleGrantPermissionRequest *grant = message;
        if (grant->perm == NULL) {
            return STATUS_PERMISSION_NOT_GIVEN;
        }
        return auth_permission_is_valid(grant->perm) ? STATUS_OK : STATUS_INVALID_AUTH_MANAGEMENT;
    }
    if (kind == REQUEST_USER_ADD) {
        name = ((const Etcdserverpb__AuthUserAddRequest *)message)->name;
    } else if (kind == REQUEST_ROLE_ADD) {
        name = ((const Etcdserverpb__AuthRoleAddRequest *)message)->name;
    }
    return strlen(name) > BOLT_KEY_MAX ? STATUS_NAME_TOO_LONG : STATUS_OK;
}

static bool is_stored_name(void *ctx, struct slice name)
{
    return auth_user(ctx, name) != NULL || auth_role(ctx, name) != NULL;
}

bool precheck_is_utf8(const struct identity *who, const void *message)
{
    return utf8_valid(who->user) && pb_text_is_utf8(message, NULL, NULL);
}

/* Returns true if each string is UTF-8 or names an existing user or role. Releases before etcd 3.7 accepted any
 * bytes in names. Those users and roles stay usable, but no more are created. */
static bool has_valid_strings(struct auth *auth, const struct identity *who, enum request_kind kind,
                              const void *message)
{
    bool is_new = kind == REQUEST_USER_ADD || kind == REQUEST_ROLE_ADD;
    return (utf8_valid(who->user) || is_stored_name(auth, who->user)) &&
           pb_text_is_utf8(message, is_new ? NULL : is_stored_name, auth);
}

bool precheck_passes(struct machine *machine, const struct identity *who, enum request_kind kind,
                     const void *message)
{
    return (PLANTED(rights_once) || permit_passes_quick_check(machine, who, kind, message)) &&
           has_valid_strings(machine->auth, who, kind, message) &&
           (kind == REQUEST_TXN ? txn_needs_no_dry_run(machine, message)
                                : validate_auth_change(kind, message) == STATUS_OK);
}

enum status precheck_refusal(struct machine *machine, const struct identity *who,
                             enum request_kind kind, const void *message)
{
    enum status status = permit_request(machine, who, kind, message);
    if (status == STATUS_OK && !has_valid_strings(machine->auth, who, kind, message)) {
        return STATUS_INVALID_UTF8;
    }
    return status != STATUS_OK ? status : validate_auth_change(kind, message);
}

bool precheck_needs_dialect(dialect_flags dialect, const struct identity *who,
                            enum request_kind kind, const void *message)
{
    const struct request_type *type = request_type(kind);
    /* A Txn without a user must state its dialect, unless that is the native one and the Txn is not nested. Only
     * DIALECT_UNCHECKED_READS could change the result of such a Txn, and no member assumes that flag for an entry
     * that states no dialect. */
    if (kind == REQUEST_TXN && who->user.len == 0) {
        return dialect != DIALECT_NATIVE || traits_of(message).is_nested;
    }
    /* Any other entry must state it if dialects may differ on it: a user's request that needs permissions on keys, a
     * change of users or roles (RIGHT_ADMIN_TWICE), or a login. */
    return (type->needs != NULL && who->user.len > 0) || type->right == RIGHT_ADMIN_TWICE ||
           kind == REQUEST_AUTHENTICATE;
}
