/* etcdctl import: makes the cluster's keys match a file. Only the last phase changes a key.
 *
 *   1. Read    validates the whole input (programs/common/input/records.h) and sorts it (programs/spool/sorter.h).
 *   2. Plan    compares it with the cluster and lists the puts and deletes (import_plan.c).
 *   3. Check   applies --max-deletes, probes the largest put, and confirms a suspicious --prune.
 *   4. Apply   writes the puts, then the deletes (import_apply.c). */
#include "programs/etcdctl/import/import_priv.h"

#include "cli/environment.h"
#include "programs/common/input/records.h"
#include "programs/common/pager.h"
#include "programs/etcdctl/rules.h"

#include <inttypes.h>
#include <strings.h>

static const struct pflag_spec import_flags[] = {
    {"dry-run", 0, PFLAG_BOOL, "false", "write nothing, show what would change", NULL},
    {"max-deletes", 0, PFLAG_INT64, "0",
     "change nothing if --prune would delete more keys than this (default: no limit)", NULL},
    {"prune", 0, PFLAG_STRING, "", "delete keys with this prefix that are not in the input", NULL},
};

static const char import_long[] =
    "Reads JSON or YAML as export writes it, or Consul's export format, from a file or from "
    "standard\n"
    "input (no file, or -). Records may be in any order. Invalid input changes nothing.\n"
    "Keys are written first and deleted last, in transactions of up to 128 keys. If one fails, "
    "import\n"
    "reports what it applied and can be run again. Existing keys keep their leases.\n"
    "\n"
    "Truncation is detected, and changes nothing, in a JSON array (which export and Consul\n"
    "write) and in YAML that begins with export's comment. A sequence of JSON objects that is\n"
    "cut between two records looks complete. So does other YAML, even if it is cut within a\n"
    "value. --prune then deletes the missing keys: limit that with --max-deletes.";

/* The sorter and each half of the plan move to a temporary file beyond this size. */
#define SPOOL_MEMORY_MAX ((size_t)4 * 1024 * 1024)
#define NO_LIMIT (-1)

struct source {
    const struct terminal *terminal;
    int handle;
};

static enum err read_source(void *ctx, void *data, size_t len, size_t *count_out,
                            struct errbuf *why)
{
    const struct source *source = ctx;
    return source->terminal->read_input(source->handle, data, len, count_out, why);
}

static int sort_records(struct import *import, struct records *records)
{
    struct record record;
    struct errbuf why;
    uint64_t flagged_count = 0;
    enum err err;
    while ((err = records_next(records, &record, &why)) == ERR_OK) {
        if (ctl__skips_rule(import->ctl, record.key, &import->has_skipped_rule)) {
            continue;
        }
        struct spool_entry entry = {
            .key = record.key, .value = record.value, .number = (int64_t)record.line};
        if (sorter_add(import->input, &entry, &why) != ERR_OK) {
            return import__spool_failed(import, &why);
        }
        import->input_count++;
        import->under_prefix_count += slice_starts(record.key, import->prefix);
        flagged_count += record.has_consul_flags;
    }
    if (err != ERR_EOF) {
        bool is_invalid = err == ERR_INVALID || err == ERR_TOO_LARGE;
        return ctl__fail(import->ctl, is_invalid ? CTL_INVALID_INPUT : CTL_ERROR, "%s", why.text);
    }
    if (flagged_count > 0) {
        buf_printf(&import->ctl->err,
                   "Warning: etcd cannot store Consul's flags; keys affected: %" PRIu64 "\n",
                   flagged_count);
    }
    return sorter_finish(import->input, &why) == ERR_OK ? CTL_OK
                                                        : import__spool_failed(import, &why);
}

static int check_max_deletes(struct import *import, int64_t max_deletes)
{
    if (max_deletes != NO_LIMIT && import->planned.deleted > (uint64_t)max_deletes) {
        return ctl__fail(import->ctl, CTL_ERROR,
                         "--prune would delete %" PRIu64 " keys, more than --max-deletes=%" PRId64
                         "; --dry-run lists them",
                         import->planned.deleted, max_deletes);
    }
    return CTL_OK;
}

/* Warns about a --prune that is probably a mistake, and asks if a user is at a terminal. A script
 * that passes --max-deletes has already set its own bound. */
static int confirm_prune(struct import *import, int64_t max_deletes)
{
    struct ctl *ctl = import->ctl;
    if (import->planned.deleted == 0 ||
        (import->prefix.len > 0 && import->under_prefix_count > 0)) {
        return CTL_OK;
    }
    if (import->prefix.len == 0) {
        buf_append_str(&ctl->err, "Warning: the --prune prefix is empty and matches every key");
    } else {
        buf_printf(&ctl->err, "Warning: no key in %s has the --prune prefix %s", import->name,
                   import__show_key(import, import->prefix));
    }
    buf_printf(&ctl->err, "; keys to delete: %" PRIu64 "\n", import->planned.deleted);
    ctl__flush(ctl);
    if (import->is_dry || max_deletes != NO_LIMIT) {
        return CTL_OK;
    }
    struct buf answer = {0};
    bool is_asked = ctl->terminal->ask("Delete them? [y/N] ", &answer);
    const char *text = buf_cstr(&answer);
    bool is_declined = is_asked && strcasecmp(text, "y") != 0 && strcasecmp(text, "yes") != 0;
    buf_fini(&answer);
    return is_declined
               ? ctl__fail(ctl, CTL_ERROR,
                           "import canceled: the deletion of keys by --prune was not confirmed")
               : CTL_OK;
}

/* Runs the phases that change nothing. */
static int prepare(struct import *import, struct source *source, int64_t max_deletes)
{
    struct records *records = records_new(import->name, read_source, source);
    import->input = sorter_new(&import->spool_options);
    int code = sort_records(import, records);
    records_free(&records);
    if (code == CTL_OK && import->prunes && import->input_count == 0 && max_deletes == NO_LIMIT) {
        code = ctl__fail(import->ctl, CTL_INVALID_INPUT,
                         "the input %s has no keys, so --prune would delete every key with the "
                         "prefix; to allow that, set --max-deletes=N",
                         import->name);
    }
    code = code == CTL_OK ? import__plan(import) : code;
    sorter_free(&import->input);
    code = code == CTL_OK ? check_max_deletes(import, max_deletes) : code;
    code = code == CTL_OK ? import__probe(import) : code;
    return code == CTL_OK ? confirm_prune(import, max_deletes) : code;
}

static int run_phases(struct import *import, struct source *source, int64_t max_deletes)
{
    struct ctl *ctl = import->ctl;
    int code = prepare(import, source, max_deletes);
    if (code != CTL_OK) {
        buf_append_str(&ctl->err, "No keys were changed.\n");
        return code;
    }
    ctl__flush(ctl);
    struct import_counts counts = import->planned;
    code = import->is_dry ? CTL_OK : import__apply(import, &counts);
    if (code == CTL_OK) {
        buf_printf(&ctl->out,
                   "%" PRIu64 " created, %" PRIu64 " updated, %" PRIu64 " deleted, %" PRIu64
                   " unchanged%s\n",
                   counts.created, counts.updated, counts.deleted, import->unchanged,
                   import->is_dry ? " (dry run: nothing is written)" : "");
    }
    return code;
}

static int check_flags(struct ctl *ctl, const struct pflag_set *flags)
{
    if (pflag_narg(flags) > 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "import takes one file, or standard input");
    }
    /* `--prune --dry-run` would take the second flag for the prefix, and write. */
    if (strncmp(pflag_str(flags, "prune"), "--", 2) == 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--prune needs a prefix, such as --prune=config/");
    }
    return CTL_OK;
}

static int import_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const struct pflag_set *flags = call->flags;
    int code = check_flags(ctl, flags);
    if (code != CTL_OK) {
        return code;
    }
    bool is_stdin = pflag_narg(flags) == 0 || strcmp(pflag_arg(flags, 0), "-") == 0;
    const char *path = is_stdin ? NULL : pflag_arg(flags, 0);
    struct source source = {.terminal = ctl->terminal};
    struct errbuf why;
    if (ctl->terminal->open_input(path, &source.handle, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "%s", why.text);
    }
    /* The flags are read after pager_open(), which adds the environment to them. */
    code = pager_open(ctl, call);
    if (code == CTL_OK && pflag_i64(flags, "max-deletes") < 0) {
        code = ctl__fail(ctl, CTL_BAD_ARGS, "--max-deletes must not be negative");
    }
    if (code == CTL_OK) {
        const char *tmpdir = environment_get(ctl->environment, "TMPDIR");
        struct import import = {.ctl = ctl,
                                .name = is_stdin ? "stdin" : path,
                                .is_dry = pflag_bool(flags, "dry-run"),
                                .prunes = pflag_changed(flags, "prune"),
                                .prefix = slice_str(pflag_str(flags, "prune")),
                                .spool_options = {.env = ctl->env,
                                                  .dir = tmpdir[0] == 0 ? "/var/tmp" : tmpdir,
                                                  .memory_max = SPOOL_MEMORY_MAX},
                                .txn_keys_max = IMPORT_BATCH_KEYS};
        spool_init(&import.puts, &import.spool_options);
        spool_init(&import.deletes, &import.spool_options);
        code = run_phases(&import, &source,
                          pflag_changed(flags, "max-deletes") ? pflag_i64(flags, "max-deletes")
                                                              : NO_LIMIT);
        spool_fini(&import.puts);
        spool_fini(&import.deletes);
    }
    ctl->terminal->close_input(source.handle);
    return code;
}

const struct command ctl__import_command = {
    .name = "import",
    .group = GROUP_STORED,
    .is_extra = true,
    .use = "import [options] [file]",
    .summary = "Imports keys from an export, writing only those that differ",
    .example = "etcdctl import --dry-run config.json\n"
               "etcdctl import --prune=config/ < config.json",
    .long_text = import_long,
    FLAGS(import_flags),
    .run = import_run,
};
