/* `etcdutl reset-root-password` does not change the database. It leaves a request file in the member's directory,
 * and the member changes the password at its next start. The file holds the new bcrypt hash, a NUL byte, and root's
 * current hash. */
#include "programs/etcdutl/utl_priv.h"

#include "cli/staged_file.h"
#include "codec/proto/pb.h"
#include "env/posix/posix_process.h"
#include "programs/common/outcome.h"
#include "storage/bolt/bolt.h"
#include "storage/password_file.h"
#include "storage/side_file.h"

#define BCRYPT_COST 10 /* the server's default */
/* A running member commits its database every 100 ms. */
#define COMMIT_WAIT_NS (250 * NS_PER_MS)

static const struct pflag_spec reset_flags[] = {
    {"data-dir", 0, PFLAG_NONEMPTY, "", "data directory of one member (required)", NULL},
    {"password-file", 0, PFLAG_NONEMPTY, "", "file or pipe with the new password (required)", NULL},
};

/* Appends root's current password hash, if any. The member may be running; if the hash read here is wrong, the member
 * discards the reset request. */
static FALLIBLE read_current_hash(struct ctl *ctl, const char *dir, struct buf *out,
                                  struct errbuf *why)
{
    const struct bolt_options options = {.read_only = true, .no_map = true, .no_lock = true};
    struct bolt *db = NULL;
    struct bolt_bucket *users = NULL;
    Authpb__User *user = NULL;
    struct slice row;
    ctl__sleep(ctl, COMMIT_WAIT_NS);
    TRY(bolt_open(ctl->env->disk, arena_printf(&ctl->arena, "%s/snap/db", dir), &options, &db,
                  why));
    struct bolt_tx *tx = bolt_read_begin(db);
    bool has_root = bolt_bucket(bolt_root(tx), SLICE("authUsers"), &users) == ERR_OK &&
                    bolt_get(users, SLICE("root"), &row) == ERR_OK;
    enum err err = has_root ? pb_decode(&ctl->arena, &authpb__user__descriptor, row, &user, why)
                            : bolt_tx_failure(tx, why);
    if (has_root && err == ERR_OK) {
        buf_append_slice(out, pb_bytes(user->password));
    }
    bolt_read_end(&tx);
    bolt_close(&db);
    return err;
}

static FALLIBLE request_reset(struct ctl *ctl, const struct pflag_set *flags, struct errbuf *why)
{
    const char *dir = arena_printf(&ctl->arena, "%s/member", pflag_str(flags, "data-dir"));
    const char *hash = NULL;
    struct file_info info;
    enum err err =
        disk_stat(ctl->env->disk, arena_printf(&ctl->arena, "%s/snap/db", dir), &info, why);
    if (err != ERR_OK) {
        return err_wrap(why, err, "cannot find a member's database in --data-dir");
    }
    if (posix_is_root_but_not_owner(dir)) {
        return errf(why, ERR_PERM,
                    "the member could not read a file that root creates; run this command as the "
                    "owner of %s",
                    dir);
    }
    TRY(password_file_hash(ctl->env, &ctl->log, pflag_str(flags, "password-file"), BCRYPT_COST,
                           &ctl->arena, &hash, why));
    char *path = side_file_path(dir, SIDE_FILE_ROOT_PASSWORD);
    struct buf request = {0};
    buf_append(&request, hash, strlen(hash) + 1);
    err = read_current_hash(ctl, dir, &request, why);
    err = err == ERR_OK
              ? staged_file_write(ctl->env, path, buf_slice(&request), STAGED_REPLACE, why)
              : err_wrap(why, err,
                         "cannot read root's present password; stop the member and try again");
    buf_fini(&request);
    mem_free(path);
    return err;
}

static int reset_root_password_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct errbuf why = {{0}};
    outcome_report_prose(ctl);
    int code = utl__setup(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    if (request_reset(ctl, call->flags, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    buf_append_str(&ctl->out,
                   "Requested the reset. Restart this member within a day, and check its log.\n"
                   "It must run etcd.c; upstream etcd ignores the request.\n");
    return CTL_OK;
}

static enum err needs_dir_and_password(const struct command_call *call, struct buf *why)
{
    static const char *const names[] = {"data-dir", "password-file", NULL};
    return utl__need_flags(call, names, why);
}

const struct command utl__reset_root_password_command = {
    .name = "reset-root-password",
    .use = "reset-root-password --data-dir {dir} --password-file {file}",
    .summary = "Replaces a lost root password at a member's next start",
    .example =
        "etcdutl reset-root-password --data-dir /var/lib/etcd/default --password-file password.txt",
    .long_text =
        "Run it on one member, as the owner of the data directory, and restart that member.\n"
        "The member then changes the password in the whole cluster, which needs a quorum.",
    FLAGS(reset_flags),
    .check_args = needs_dir_and_password,
    .surplus = COMMAND_SURPLUS_REFUSED,
    .run = reset_root_password_run,
};
