/* Reads users and roles through the API or from a snapshot, and limits and quotas from their keys. */
#include "programs/etcdctl/access/access_cluster.h"

#include "backup/gzip/database.h"
#include "client/download.h"
#include "codec/proto/pb.h"
#include "codec/proto/pb_text.h"
#include "codec/proto/status.h"
#include "programs/common/pager.h"
#include "programs/common/scratch.h"
#include "programs/etcdctl/rules.h"

#include "auth.pb-c.h"

#include <inttypes.h>

static void add_role(struct access *access, struct slice name, Authpb__Permission *const *list,
                     size_t count)
{
    struct access_item *role = access_add(access, ACCESS_ROLE, name);
    /* For the role root, etcd 3.5 and later report a permission that is not stored. */
    role->permission_count = slice_eq_str(name, ACCESS_ROOT) ? 0 : count;
    role->permissions = arena_alloc(&access->arena, (count + 1) * sizeof(*role->permissions));
    for (size_t i = 0; i < role->permission_count; i++) {
        role->permissions[i] = (struct access_permission){
            .key = access_keep(access, pb_bytes(list[i]->key)),
            .end = access_keep(access, pb_bytes(list[i]->range_end)),
            .rights = list[i]->permtype == AUTHPB__PERMISSION__TYPE__READWRITE ? ACCESS_READWRITE
                      : list[i]->permtype == AUTHPB__PERMISSION__TYPE__WRITE   ? ACCESS_WRITE
                                                                               : ACCESS_READ};
    }
}

static struct slice unescape_name(struct access *access, const char *text)
{
    return access_keep(access, pb_text_bytes(&access->arena, slice_str(text)));
}

static struct access_item *add_user(struct access *access, struct slice name, char *const *roles,
                                    size_t count)
{
    struct access_item *user = access_add(access, ACCESS_USER, name);
    user->roles = arena_alloc(&access->arena, (count + 1) * sizeof(*user->roles));
    for (; user->role_count < count; user->role_count++) {
        user->roles[user->role_count] = unescape_name(access, roles[user->role_count]);
    }
    return user;
}

/* ---- through the API ------------------------------------------------------------------------- */

/* Sends a UserGet or RoleGet request. If the user or role was deleted after it was listed, it returns CTL_OK and
 * leaves rpc->reply NULL. */
static int request_allowing_not_found(struct ctl *ctl, struct ctl_rpc *rpc)
{
    rpc->deadline = ctl__deadline(ctl);
    return ctl__call(ctl, ctl->client, rpc) || rpc->type == STATUS_USER_NOT_FOUND ||
                   rpc->type == STATUS_ROLE_NOT_FOUND
               ? CTL_OK
               : ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc->error));
}

static int load_role(struct ctl *ctl, struct slice name, struct access *out)
{
    Etcdserverpb__AuthRoleGetRequest request;
    etcdserverpb__auth_role_get_request__init(&request);
    request.role = pb_text_escape(&out->arena, name);
    struct ctl_rpc rpc = {.method = METHOD_ROLE_GET, .request = &request, .arena = &out->arena};
    int code = request_allowing_not_found(ctl, &rpc);
    const Etcdserverpb__AuthRoleGetResponse *reply = rpc.reply;
    if (reply != NULL) {
        add_role(out, name, reply->perm, reply->n_perm);
    }
    return code;
}

static int load_user(struct ctl *ctl, char *name, struct access *out)
{
    Etcdserverpb__AuthUserGetRequest request;
    etcdserverpb__auth_user_get_request__init(&request);
    request.name = name;
    struct ctl_rpc rpc = {.method = METHOD_USER_GET, .request = &request, .arena = &out->arena};
    int code = request_allowing_not_found(ctl, &rpc);
    const Etcdserverpb__AuthUserGetResponse *reply = rpc.reply;
    if (reply != NULL) {
        (void)add_user(out, unescape_name(out, name), reply->roles, reply->n_roles);
    }
    return code;
}

int access_load_role(struct ctl *ctl, struct slice name, struct access *out)
{
    int code = load_role(ctl, name, out);
    access_sort(out);
    return code;
}

/* Adds the limits and quotas that are stored at `revision` (0: the latest). Invalid rules are skipped: they have no
 * effect, and `etcdctl limit list` reports them. */
int access_load_rules(struct ctl *ctl, int64_t revision, struct access *out)
{
    const Etcdserverpb__RangeResponse *page = NULL;
    struct pager pager;
    struct errbuf why;
    int code;
    pager_init(&pager, ctl, SLICE(RULE_PREFIX), revision);
    while ((code = pager_next(&pager, &page)) == CTL_OK && page != NULL) {
        for (size_t i = 0; i < page->n_kvs; i++) {
            const Mvccpb__KeyValue *kv = page->kvs[i];
            struct rule rule;
            if (rule_is_key(pb_bytes(kv->key)) && rule_parse(pb_bytes(kv->key), pb_bytes(kv->value),
                                                             kv->lease, &rule, &why) == ERR_OK) {
                struct access_item *item = access_add(out, ACCESS_RULE, pb_bytes(kv->key));
                item->rule = rule;
                /* The subject is the end of the key. Point it at the item's copy, which outlives the page. */
                item->rule.subject = slice_skip(item->name, item->name.len - rule.subject.len);
            }
        }
    }
    pager_fini(&pager);
    access_sort(out);
    return code;
}

int access_load(struct ctl *ctl, struct access *out)
{
    struct ctl_rpc roles = {
        .method = METHOD_ROLE_LIST,
        .request = pb_new(&out->arena, &etcdserverpb__auth_role_list_request__descriptor),
        .arena = &out->arena};
    struct ctl_rpc users = {
        .method = METHOD_USER_LIST,
        .request = pb_new(&out->arena, &etcdserverpb__auth_user_list_request__descriptor),
        .arena = &out->arena};
    int code = ctl__request(ctl, &roles);
    code = code == CTL_OK ? ctl__request(ctl, &users) : code;
    const Etcdserverpb__AuthRoleListResponse *role_list = roles.reply;
    const Etcdserverpb__AuthUserListResponse *user_list = users.reply;
    for (size_t i = 0; code == CTL_OK && i < role_list->n_roles; i++) {
        code = load_role(ctl, unescape_name(out, role_list->roles[i]), out);
    }
    for (size_t i = 0; code == CTL_OK && i < user_list->n_users; i++) {
        code = load_user(ctl, user_list->users[i], out);
    }
    return code == CTL_OK ? access_load_rules(ctl, 0, out) : code;
}

int access_check_rules(struct ctl *ctl, const struct access *access)
{
    const Etcdcpb__RulesResponse *active = NULL;
    int code = ctl__rule_read_active(ctl, &active);
    size_t stored = 0;
    for (size_t i = 0; i < access->count; i++) {
        stored += access->items[i].kind == ACCESS_RULE;
    }
    /* Compare the number of stored rules with the number enforced. Above RULES_MAX they differ anyway. */
    if (code == CTL_OK && active != NULL && stored <= RULES_MAX && active->n_rules != stored) {
        return ctl__fail(ctl, CTL_ERROR,
                         "the endpoint shows other limits and quotas than the members enforce; if "
                         "it is a gRPC proxy with --namespace, connect to a member, and otherwise "
                         "run the command again");
    }
    return code;
}

/* Tries to log in with a random password. *out is one of the three errors that describe the user or the cluster. */
static int fail_to_log_in(struct ctl *ctl, struct slice name, enum status *out)
{
    Etcdserverpb__AuthenticateRequest *request =
        pb_new(&ctl->arena, &etcdserverpb__authenticate_request__descriptor);
    request->name = pb_text_escape(&ctl->arena, name);
    request->password = arena_printf(&ctl->arena, "%016" PRIx64, env_random_u64(ctl->env));
    struct ctl_rpc rpc = {
        .method = METHOD_AUTHENTICATE, .request = request, .deadline = ctl__deadline(ctl)};
    if (ctl__call(ctl, ctl->client, &rpc)) {
        return ctl__fail(ctl, CTL_ERROR, "cannot check how users log in: any password is accepted");
    }
    if (rpc.type != STATUS_AUTH_NOT_ENABLED && rpc.type != STATUS_NO_PASSWORD_USER &&
        rpc.type != STATUS_AUTH_FAILED) {
        return ctl__fail(ctl, CTL_ERROR, "cannot check how users log in: %s", rpc.error);
    }
    *out = rpc.type;
    return CTL_OK;
}

int access_probe_password(struct ctl *ctl, struct access_item *user)
{
    enum status status = STATUS_OK;
    int code = fail_to_log_in(ctl, user->name, &status);
    user->has_no_password = status == STATUS_NO_PASSWORD_USER;
    user->may_have_password = status == STATUS_AUTH_FAILED;
    return code;
}

int access_read_auth_status(struct ctl *ctl, bool *is_enabled_out)
{
    const Etcdserverpb__AuthStatusRequest request = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    struct ctl_rpc rpc = {
        .method = METHOD_AUTH_STATUS, .request = &request, .deadline = ctl__deadline(ctl)};
    enum status status = STATUS_OK;
    if (ctl__call(ctl, ctl->client, &rpc)) {
        *is_enabled_out = ((const Etcdserverpb__AuthStatusResponse *)rpc.reply)->enabled;
        return CTL_OK;
    }
    /* Compatibility: etcd 3.4 has no AuthStatus. */
    int code = rpc.status == GRPC_UNIMPLEMENTED
                   ? fail_to_log_in(ctl, SLICE_EMPTY, &status)
                   : ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
    *is_enabled_out = status != STATUS_AUTH_NOT_ENABLED;
    return code;
}

/* ---- from a snapshot ------------------------------------------------------------------------- */

struct snapshot_scan {
    struct access *access;
    const char *path;
    struct errbuf *why;
};

static FALLIBLE decode_row(const struct snapshot_scan *scan, const ProtobufCMessageDescriptor *type,
                           const struct bolt_item *item, void *out)
{
    struct slice row = access_keep(scan->access, item->value);
    return pb_decode(&scan->access->arena, type, row, out, NULL) == ERR_OK
               ? ERR_OK
               : errf(scan->why, ERR_CORRUPT,
                      "%s: the snapshot is corrupt: a user or a role is invalid", scan->path);
}

static enum err scan_role(void *ctx, const struct bolt_item *item)
{
    const struct snapshot_scan *scan = ctx;
    Authpb__Role *role = NULL;
    TRY(decode_row(scan, &authpb__role__descriptor, item, &role));
    add_role(scan->access, pb_bytes(role->name), role->keypermission, role->n_keypermission);
    return ERR_OK;
}

static enum err scan_user(void *ctx, const struct bolt_item *item)
{
    const struct snapshot_scan *scan = ctx;
    Authpb__User *row = NULL;
    TRY(decode_row(scan, &authpb__user__descriptor, item, &row));
    struct access_item *user =
        add_user(scan->access, pb_bytes(row->name), row->roles, row->n_roles);
    user->has_no_password = row->options != NULL && row->options->no_password;
    if (access_is_hash(pb_bytes(row->password))) {
        user->password_hash = pb_bytes(row->password);
    }
    return ERR_OK;
}

FALLIBLE access_load_snapshot(struct disk *disk, const char *path, struct access *out,
                              struct errbuf *why)
{
    struct snapshot_scan scan = {.access = out, .path = path, .why = why};
    struct backup_database database;
    TRY(backup_database_open(disk, path, &database, why));
    enum err err = backup_database_scan(&database, BUCKET_AUTH_ROLES, scan_role, &scan, why);
    if (err == ERR_OK) {
        err = backup_database_scan(&database, BUCKET_AUTH_USERS, scan_user, &scan, why);
    }
    backup_database_close(&database);
    access_sort(out);
    return err;
}

struct secrets_download {
    struct download download;
    bool is_done;
};

static void secrets_on_downloaded(struct download *download)
{
    CONTAINER_OF(download, struct secrets_download, download)->is_done = true;
}

static FALLIBLE download_snapshot(struct ctl *ctl, const char *path, struct errbuf *why)
{
    static const struct log silent = {0};
    struct secrets_download fetch = {.download = {.env = ctl->env,
                                                  .loop = ctl->loop,
                                                  .client = ctl->client,
                                                  .log = &silent,
                                                  .deadline = UINT64_MAX,
                                                  .silence_ns = DOWNLOAD_SILENCE_NS,
                                                  .done = secrets_on_downloaded}};
    struct file *file = NULL;
    TRY(disk_open(ctl->env->disk, path, FILE_WRITE | FILE_CREATE, &file, why));
    fetch.download.file = file;
    download_start(&fetch.download);
    ctl__wait(ctl, &fetch.is_done);
    file_close(&file);
    return fetch.download.has_failed ? errf(why, ERR_IO, "%s", fetch.download.why.text) : ERR_OK;
}

/* Copies each user's password hash and no_password option from `snapshot` into `access`. */
static FALLIBLE copy_secrets(const struct access *snapshot, struct access *access,
                             struct errbuf *why)
{
    for (size_t i = 0; i < access->count; i++) {
        struct access_item *user = &access->items[i];
        if (user->kind != ACCESS_USER) {
            continue;
        }
        const struct access_item *stored = access_find(snapshot, ACCESS_USER, user->name);
        if (stored == NULL) {
            return errf(why, ERR_AGAIN, "the users have just changed; run the command again");
        }
        user->password_hash = access_keep(access, stored->password_hash);
        user->has_no_password = stored->has_no_password;
        user->may_have_password = !stored->has_no_password;
    }
    return ERR_OK;
}

int access_load_secrets(struct ctl *ctl, struct access *access)
{
    const char *directory = NULL;
    struct access snapshot;
    struct errbuf why;
    if (scratch_make(ctl, &directory, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    const char *path = arena_printf(&ctl->arena, "%s/db", directory);
    access_init(&snapshot);
    enum err err = download_snapshot(ctl, path, &why);
    err = err == ERR_OK ? access_load_snapshot(ctl->env->disk, path, &snapshot, &why) : err;
    err = err == ERR_OK ? copy_secrets(&snapshot, access, &why) : err;
    access_fini(&snapshot);
    scratch_remove(ctl, directory);
    return err == ERR_OK
               ? CTL_OK
               : ctl__fail(ctl, CTL_ERROR, "cannot read the password hashes from a snapshot: %s",
                           why.text);
}
