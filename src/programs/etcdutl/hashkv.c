/* The command `etcdutl hashkv`. */
#include "programs/etcdutl/utl_priv.h"

#include "base/text/json_writer.h"
#include "programs/common/output/table.h"
#include "state/mvcc/mvcc.h"

#include <inttypes.h>

static const struct pflag_spec hashkv_flags[] = {
    {"rev", 0, PFLAG_INT64, "0", "hash the store up to this revision (0: the latest)", NULL},
};

static FALLIBLE hash_store(struct ctl *ctl, struct backend *backend, int64_t revision,
                           struct mvcc_hash_result *out, struct errbuf *why)
{
    struct mvcc_options options = {.backend = backend, .hash_seed = env_random_u64(ctl->env)};
    struct mvcc *store = NULL;
    struct mvcc_hash *hash = NULL;
    TRY(mvcc_open(&options, &store, why));
    enum err err = mvcc_hash_begin(store, revision, &hash);
    if (err == ERR_OK) {
        mvcc_hash_run(hash);
        mvcc_hash_end(&hash, out);
    } else {
        errf(why, err, "%s",
             err == ERR_COMPACTED ? "mvcc: required revision has been compacted"
                                  : "mvcc: required revision is a future revision");
    }
    mvcc_close(&store);
    return err;
}

static FALLIBLE hash_file(struct ctl *ctl, const struct command_call *call,
                          struct mvcc_hash_result *out, struct errbuf *why)
{
    const char *path = pflag_arg(call->flags, 0);
    TRY(utl__decompress(ctl, &path, why));
    struct utl_lock lock = utl__lock(ctl, call, path);
    struct backend_options options = {.env = ctl->env, .path = path};
    struct backend *backend = NULL;
    struct file_info info;
    TRY(disk_stat(ctl->env->disk, path, &info, why));
    enum err err = ERR_OK;
    do {
        err = backend_open(&options, &backend, why);
    } while (utl__lock_is_awaited(&lock, err, why));
    TRY(err);
    err = hash_store(ctl, backend, pflag_i64(call->flags, "rev"), out, why);
    backend_close(&backend);
    return err;
}

static void show_hash_table(struct ctl *ctl, const struct mvcc_hash_result *hash)
{
    static const char *const titles[] = {"hash", "hash revision", "compact revision"};
    struct table *table = table_new(titles, ARRAY_LEN(titles));
    table_cellf(table, "%" PRIu32, hash->hash);
    table_cellf(table, "%" PRId64, hash->hash_revision);
    table_cellf(table, "%" PRId64, hash->compact_revision);
    if (ctl->printer.format == PRINT_TABLE) {
        table_draw(table, &ctl->out);
    } else {
        table_join(table, ", ", &ctl->out);
    }
    table_free(&table);
}

static int show_hash(struct ctl *ctl, const struct mvcc_hash_result *hash)
{
    switch (ctl->printer.format) {
    case PRINT_SIMPLE:
    case PRINT_TABLE:
        show_hash_table(ctl, hash);
        return CTL_OK;
    case PRINT_FIELDS:
        buf_printf(&ctl->out,
                   "\"Hash\" : %" PRIu32 "\n\"Hash revision\" : %" PRId64
                   "\n\"Compact revision\" : %" PRId64 "\n",
                   hash->hash, hash->hash_revision, hash->compact_revision);
        return CTL_OK;
    case PRINT_JSON: {
        struct json_writer json = json_begin_object(&ctl->out, JSON_ESCAPE_GO);
        json_put_u64(&json, "hash", hash->hash);
        json_put_i64(&json, "hashRevision", hash->hash_revision);
        json_put_i64(&json, "compactRevision", hash->compact_revision);
        json_end_line(&json);
        return CTL_OK;
    }
    case PRINT_PROTOBUF:
        return ctl__shown(ctl, ERR_UNSUPPORTED);
    }
    UNREACHABLE();
}

static int hashkv_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct mvcc_hash_result hash = {0};
    struct errbuf why = {{0}};
    int code = utl__setup(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    enum err err = hash_file(ctl, call, &hash, &why);
    utl__remove_decompressed(ctl);
    if (err != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    return show_hash(ctl, &hash);
}

static enum err needs_one(const struct command_call *call, struct buf *why)
{
    size_t count = pflag_narg(call->flags);
    if (count == 1) {
        return ERR_OK;
    }
    buf_printf(why, "accepts 1 arg(s), received %zu", count);
    return ERR_INVALID;
}

const struct command utl__hashkv_command = {
    .name = "hashkv",
    .use = "hashkv <filename>",
    .summary = "Prints a hash of the key-value history in a database file",
    .example = "etcdutl hashkv /var/lib/etcd/default/member/snap/db",
    FLAGS(hashkv_flags),
    .check_args = needs_one,
    .run = hashkv_run,
};
