/* etcdctl import: makes the cluster's keys match a file. Only the last phase changes a key.
 *
 *   1. Read    validates the whole input (programs/common/input/records.h) and sorts it (programs/spool/sorter.h).
 *   2. Plan    compares it with the cluster and lists the puts and deletes (import_plan.c).
 *   3. Check   tests the quotas, and has the deletions approved.
 *   4. Apply   writes the plan (import_apply.c). */
#include "programs/etcdctl/import/import_priv.h"

#include "base/text/json_writer.h"
#include "cli/environment.h"
#include "programs/common/input/records.h"
#include "programs/common/outcome.h"
#include "programs/common/pager.h"
#include "programs/etcdctl/access/access_cluster.h"
#include "programs/etcdctl/rules.h"

#include <inttypes.h>

static const struct pflag_spec import_flags[] = {
    OUTCOME_ACCEPT_FLAG,
    {"access", 0, PFLAG_BOOL, "false",
     "import users, roles, limits and quotas instead of keys, as export --access prints them",
     NULL},
    {"dry-run", 0, PFLAG_BOOL, "false", "write nothing, show what would change", NULL},
    {"encoding", 0, PFLAG_STRING, "",
     "what the fields key and value contain, if the input does not show it: text, base64 (as from "
     "get -w json) or base64-values (as from Consul)",
     NULL},
    {"exit-code", 0, PFLAG_BOOL, "false", "with --dry-run, exit with 8 if anything would change",
     NULL},
    {"if-unchanged", 0, PFLAG_BOOL, "false",
     "refuse to overwrite or delete keys that have changed since the input was exported with "
     "--details",
     NULL},
    {"include-leased", 0, PFLAG_BOOL, "false",
     "also write and delete keys that have a lease in the input or the cluster, such as locks",
     NULL},
    OUTCOME_MAX_DELETES_FLAG,
    {"prune", 0, PFLAG_STRING, "", "delete keys with this prefix that are not in the input", NULL},
    {"prune-all", 0, PFLAG_BOOL, "false",
     "delete all keys that are not in the input; with --access, all such users, roles, limits and "
     "quotas",
     NULL},
};

static const char import_long[] =
    "Reads JSON or YAML as export writes it, the output of get -w json or the JSON gateway, or\n"
    "Consul's export, from a file or from standard input (no file, or -). Records may be in any\n"
    "order. Invalid, incomplete or ambiguous input changes nothing.\n"
    "Keys are written first and deleted last, unless a quota needs their space, in transactions "
    "of\n"
    "up to 128 keys. If one fails after the first, import reports what it applied, exits with 7\n"
    "and can be run again.\n"
    "\n"
    "Keys with a lease are skipped, unless you pass --include-leased: an existing key then keeps\n"
    "its lease, and a new key has none.\n"
    "\n"
    "Truncation is detected in a JSON array and in YAML that begins with export's comment. A\n"
    "sequence of JSON objects, or other YAML, looks complete if it is cut between two lines.\n"
    "--prune then deletes the missing keys, up to --max-deletes.\n"
    "\n"
    "With --access, each listed user and role gets exactly the listed roles and permissions. "
    "Grants\n"
    "precede revocations, each of which counts against --max-deletes. Root and the caller keep "
    "the\n"
    "role root and their passwords.";

/* The sorter and the plan move to a temporary file beyond this size. */
#define SPOOL_MEMORY_MAX ((size_t)4 * 1024 * 1024)

struct source {
    const struct terminal *terminal;
    int handle;
    enum records_encoding encoding;
};

static enum err read_source(void *ctx, void *data, size_t len, size_t *count_out,
                            struct errbuf *why)
{
    const struct source *source = ctx;
    return source->terminal->read_input(source->handle, data, len, count_out, why);
}

/* Phase 1: passes every record to the sorter, except the keys that store limits and quotas. */
static int read_and_sort_records(struct import *import, struct records *records)
{
    struct record record;
    struct errbuf why;
    uint64_t consul_flags_count = 0;
    enum err err;
    while ((err = records_next(records, &record, &why)) == ERR_OK) {
        if (ctl__skips_rule(import->ctl, record.key, &import->has_skipped_rule)) {
            continue;
        }
        int code = import__attach_revision(import, &record);
        if (code != CTL_OK) {
            return code;
        }
        /* The number packs the record's line and whether its key had a lease: see IMPORT_LEASED. */
        struct spool_entry entry = {.key = record.key,
                                    .value = record.value,
                                    .number = (int64_t)record.line * 2 +
                                              (record.has_lease ? IMPORT_LEASED : 0)};
        if (sorter_add(import->input, &entry, &why) != ERR_OK) {
            return import__spool_failed(import, &why);
        }
        import->input_count++;
        import->under_prefix_count += slice_starts(record.key, import->prefix);
        consul_flags_count += record.has_consul_flags;
    }
    if (err != ERR_EOF) {
        bool is_invalid = err == ERR_INVALID || err == ERR_TOO_LARGE;
        return ctl__fail(import->ctl, is_invalid ? CTL_INVALID_INPUT : CTL_ERROR, "%s", why.text);
    }
    if (consul_flags_count > 0) {
        outcome_note(import->ctl, "etcd cannot store Consul's flags; keys affected: %" PRIu64,
                     consul_flags_count);
    }
    if (records_omission(records) != NULL) {
        outcome_omit(import->ctl, "%s", records_omission(records));
    }
    return sorter_finish(import->input, &why) == ERR_OK ? CTL_OK
                                                        : import__spool_failed(import, &why);
}

/* Runs phases 1 to 3, which change nothing. */
static int read_plan_and_check(struct import *import, struct source *source)
{
    struct ctl *ctl = import->ctl;
    struct records *records = records_new(import->name, source->encoding, read_source, source);
    import->input = sorter_new(&import->spool_options);
    int code = read_and_sort_records(import, records);
    records_free(&records);
    code = code == CTL_OK ? import__plan(import) : code;
    sorter_free(&import->input);
    buf_fini(&import->revisions.value);
    import__report_conflicts(import);
    code = code == CTL_OK ? import__check_quotas(import) : code;
    if (code != CTL_OK) {
        return code;
    }
    /* Warn if the input has no key under the --prune prefix. The deletions still need the user's approval. */
    if (import->plan.counts.deleted > 0 && import->under_prefix_count == 0) {
        outcome_note(ctl, "%s lists none of the keys to prune, so it may be the wrong file",
                     import->name);
    }
    return import->is_dry_run ? outcome_approve_dry_run(ctl, import->plan.counts.deleted)
                              : outcome_approve(ctl, import->plan.counts.deleted);
}

static void add_json_fields(const struct import *import, const struct plan_counts *counts)
{
    struct ctl *ctl = import->ctl;
    writes_add_counts(ctl, counts);
    outcome_count(ctl, "unchanged", import->unchanged);
    outcome_count(ctl, "skipped_leased", import->skipped_leased);
    if (import->is_dry_run) {
        json_put_bool(outcome_json(ctl), "dry_run", true);
        outcome_list_changes(ctl, buf_slice(&import->changes_json));
    }
}

static void print_summary(const struct import *import, const struct plan_counts *counts)
{
    struct buf *out = &import->ctl->out;
    writes_print_counts(counts, out);
    buf_printf(out, ", %" PRIu64 " unchanged", import->unchanged);
    if (import->skipped_leased > 0) {
        buf_printf(out, ", %" PRIu64 " with a lease skipped", import->skipped_leased);
    }
    buf_append_str(out, import->is_dry_run ? " (dry run: nothing is written)\n" : "\n");
}

static int run_phases(struct import *import, struct source *source)
{
    struct ctl *ctl = import->ctl;
    int code = read_plan_and_check(import, source);
    if (code != CTL_OK) {
        buf_append_str(&ctl->err, "No keys were changed.\n");
        return code;
    }
    ctl__flush(ctl);
    const struct plan_counts *counts =
        import->is_dry_run ? &import->plan.counts : &applier_outcome(import->applier)->applied;
    code = import->is_dry_run ? CTL_OK : import__apply(import);
    add_json_fields(import, counts);
    if (code == CTL_OK && !outcome_is_json(ctl)) {
        print_summary(import, counts);
    }
    if (import->skipped_leased > 0) {
        outcome_note(ctl,
                     "keys with a lease belong to their holder; --include-leased changes them too");
    }
    return import->is_dry_run ? outcome_of_dry_run(ctl, plan_counts_total(counts)) : code;
}

static int check_prune(struct ctl *ctl, const struct pflag_set *flags)
{
    const char *prefix = pflag_str(flags, "prune");
    /* Reject `--prune --dry-run`, which would take the second flag for the prefix, and write. */
    if (strncmp(prefix, "--", 2) == 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--prune needs a prefix, such as --prune=config/");
    }
    if (pflag_changed(flags, "prune") && pflag_bool(flags, "prune-all")) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--prune cannot be combined with --prune-all");
    }
    /* Reject an empty prefix without offering a corrected command: the usual cause is an unset variable. */
    if (pflag_changed(flags, "prune") && prefix[0] == 0) {
        return ctl__fail(
            ctl, CTL_BAD_ARGS,
            "the --prune prefix is empty; to prune the whole key space, use --prune-all");
    }
    return CTL_OK;
}

static int read_encoding(struct ctl *ctl, const char *name, enum records_encoding *out)
{
    static const char *const names[] = {[RECORDS_DETECT] = "",
                                        [RECORDS_TEXT] = "text",
                                        [RECORDS_BASE64] = "base64",
                                        [RECORDS_BASE64_VALUES] = "base64-values"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (strcmp(name, names[i]) == 0) {
            *out = (enum records_encoding)i;
            return CTL_OK;
        }
    }
    return ctl__fail(ctl, CTL_BAD_ARGS, "--encoding must be text, base64 or base64-values");
}

static int import_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const struct pflag_set *flags = call->flags;
    if (pflag_narg(flags) > 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "import takes one file, or standard input");
    }
    bool is_stdin = pflag_narg(flags) == 0 || strcmp(pflag_arg(flags, 0), "-") == 0;
    const char *path = is_stdin ? NULL : pflag_arg(flags, 0);
    struct source source = {.terminal = ctl->terminal};
    struct errbuf why;
    if (ctl->terminal->open_input(path, &source.handle, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "%s", why.text);
    }
    /* The flags are read after pager_open(), which adds the environment to them. */
    int code = pager_open(ctl, call);
    code = code == CTL_OK ? check_prune(ctl, flags) : code;
    code =
        code == CTL_OK ? read_encoding(ctl, pflag_str(flags, "encoding"), &source.encoding) : code;
    if (code == CTL_OK && pflag_bool(flags, "exit-code") && !pflag_bool(flags, "dry-run")) {
        code = ctl__fail(ctl, CTL_BAD_ARGS, "--exit-code requires --dry-run");
    }
    if (code == CTL_OK && pflag_bool(flags, "access")) {
        code = access_import_run(call, is_stdin ? "stdin" : path, read_source, &source);
    } else if (code == CTL_OK) {
        const char *tmpdir = environment_get(ctl->environment, "TMPDIR");
        struct import import = {.ctl = ctl,
                                .name = is_stdin ? "stdin" : path,
                                .is_dry_run = pflag_bool(flags, "dry-run"),
                                .includes_leased = pflag_bool(flags, "include-leased"),
                                .prunes =
                                    pflag_changed(flags, "prune") || pflag_bool(flags, "prune-all"),
                                .prefix = slice_str(pflag_str(flags, "prune")),
                                .spool_options = {.env = ctl->env,
                                                  .dir = tmpdir[0] == 0 ? "/var/tmp" : tmpdir,
                                                  .memory_max = SPOOL_MEMORY_MAX},
                                .revisions = {.are_checked = pflag_bool(flags, "if-unchanged")}};
        plan_init(&import.plan, &import.spool_options);
        import.applier = import__new_applier(&import);
        code = run_phases(&import, &source);
        applier_free(&import.applier);
        plan_fini(&import.plan);
        buf_fini(&import.changes_json);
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
               "etcdctl import --prune=config/ --max-deletes=10 < config.json\n"
               "etcdctl import --access --dry-run --exit-code access.yaml",
    .long_text = import_long,
    FLAGS(import_flags),
    .run = import_run,
};
