/* The command `etcdutl snapshot`. */
#include "programs/etcdutl/utl_priv.h"

#include "backup/gzip/reader.h"
#include "base/text/gotext.h"
#include "base/text/json_writer.h"
#include "cli/humanize.h"
#include "offline/snapshot_file.h"
#include "programs/common/output/table.h"
#include "programs/common/scratch.h"
#include "programs/etcdutl/dbstatus.h"

#include <inttypes.h>

static void status_table(const struct dbstatus *status, bool with_version, struct table *table)
{
    struct buf size = {0};
    humanize_bytes((uint64_t)status->total_size, &size);
    table_cellf(table, "%" PRIx32, status->hash);
    table_cellf(table, "%" PRId64, status->revision);
    table_cellf(table, "%" PRId64, status->key_count);
    table_cell(table, buf_slice(&size));
    if (with_version) {
        table_cell(table, slice_str(status->version));
    }
    buf_fini(&size);
}

static void show_table(struct ctl *ctl, const struct dbstatus *status, bool with_version)
{
    static const char *const titles[] = {"hash", "revision", "total keys", "total size", "version"};
    struct table *table = table_new(titles, ARRAY_LEN(titles) - (with_version ? 0 : 1));
    status_table(status, with_version, table);
    if (ctl->printer.format == PRINT_TABLE) {
        table_draw(table, &ctl->out);
    } else {
        table_join(table, ", ", &ctl->out);
    }
    table_free(&table);
}

static void show_fields(struct ctl *ctl, const struct dbstatus *status, bool with_version)
{
    buf_printf(&ctl->out,
               "\"Hash\" : %" PRIu32 "\n\"Revision\" : %" PRId64 "\n\"Keys\" : %" PRId64
               "\n\"Size\" : %" PRId64 "\n",
               status->hash, status->revision, status->key_count, status->total_size);
    if (with_version) {
        buf_printf(&ctl->out, "\"Version\" : %s\n", status->version);
    }
}

static void show_json(struct ctl *ctl, const struct dbstatus *status, bool with_version)
{
    struct json_writer json = json_begin_object(&ctl->out, JSON_ESCAPE_GO);
    json_put_u64(&json, "hash", status->hash);
    json_put_i64(&json, "revision", status->revision);
    json_put_i64(&json, "totalKey", status->key_count);
    json_put_i64(&json, "totalSize", status->total_size);
    if (with_version) {
        json_put_str(&json, "version", status->version);
    }
    json_end_line(&json);
}

static int show_status(struct ctl *ctl, const struct dbstatus *status, bool with_version)
{
    switch (ctl->printer.format) {
    case PRINT_SIMPLE:
    case PRINT_TABLE:
        show_table(ctl, status, with_version);
        return CTL_OK;
    case PRINT_FIELDS:
        show_fields(ctl, status, with_version);
        return CTL_OK;
    case PRINT_JSON:
        show_json(ctl, status, with_version);
        return CTL_OK;
    case PRINT_PROTOBUF:
        return ctl__shown(ctl, ERR_UNSUPPORTED);
    }
    UNREACHABLE();
}

FALLIBLE utl__decompress(struct ctl *ctl, const char **path, struct errbuf *why)
{
    struct snapshot_copy copy = {.disk = ctl->env->disk, .source = *path, .skip_hash_check = true};
    const char *scratch = NULL;
    if (!backup_is_compressed(copy.disk, *path)) {
        return ERR_OK;
    }
    TRY(scratch_make(ctl, &scratch, why));
    copy.disk = ctl->env->disk; /* scratch_make() may have replaced it. */
    *path = copy.target = arena_printf(&ctl->arena, "%s/db", scratch);
    return snapshot_file_copy(&copy, why);
}

void utl__remove_decompressed(struct ctl *ctl)
{
    if (ctl->scratch != NULL) {
        scratch_remove(ctl, ctl->scratch);
    }
}

int utl__status(struct ctl *ctl, const struct command_call *call, bool with_version)
{
    struct dbstatus status;
    struct errbuf why = {{0}};
    if (pflag_narg(call->flags) != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "snapshot status requires exactly one argument");
    }
    const char *source = pflag_arg(call->flags, 0);
    const char *path = source;
    /* The hash is checked last, because the other checks can name what is corrupt. */
    bool is_read = snapshot_file_check(ctl->env->disk, source, &why) == ERR_OK &&
                   utl__decompress(ctl, &path, &why) == ERR_OK &&
                   dbstatus_read(ctl->env->disk, path, &status, &why) == ERR_OK &&
                   snapshot_file_verify_hash(ctl->env->disk, source, &why) == ERR_OK;
    utl__remove_decompressed(ctl);
    if (!is_read) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    return show_status(ctl, &status, with_version);
}

static int status_run(const struct command_call *call)
{
    int code = utl__setup(ctl_of(call), call);
    return code == CTL_OK ? utl__status(ctl_of(call), call, true) : code;
}

static int restore_run_command(const struct command_call *call)
{
    int code = utl__setup(ctl_of(call), call);
    return code == CTL_OK ? utl__restore(ctl_of(call), call) : code;
}

static const struct command snapshot_commands[] = {
    {.name = "restore",
     .use = "restore <filename> --data-dir {output dir} [options]",
     .summary = "Restores a snapshot to a new data directory",
     .example =
         "etcdutl snapshot restore --from backup.db --data-dir new.etcd\n"
         "etcdutl snapshot restore --from /var/lib/etcd-backup --to-time '2026-12-23 10:41'\n"
         "cat backups/*.db backups/*.gz | etcdutl snapshot restore --from - --to-revision 1234",
     .long_text = utl__restore_long,
     .flags = utl__restore_flags,
     .flag_count = UTL_RESTORE_FLAGS,
     .run = restore_run_command},
    {.name = "status",
     .use = "status <filename>",
     .summary = "Prints the status of a snapshot file",
     .example = "etcdutl snapshot status backup.db -w table",
     .long_text =
         "Verifies the file's pages, and its trailing SHA-256 if it has one. The simple format\n"
         "prints these comma-separated fields: hash, revision, total keys, total size, version.",
     .run = status_run},
};

const struct command utl__snapshot_command = {
    .name = "snapshot",
    .use = "snapshot <subcommand>",
    .surplus = COMMAND_SURPLUS_REFUSED,
    .summary = "Manages snapshots",
    CHILDREN(snapshot_commands),
};
