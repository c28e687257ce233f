/* `etcdctl export` prints one record per key, in key order, in the formats that records.h reads. */
#include "base/digest.h"
#include "base/text/json_writer.h"
#include "codec/json/gojson.h"
#include "codec/proto/pb.h"
#include "programs/common/input/records.h"
#include "programs/common/outcome.h"
#include "programs/common/output/progress.h"
#include "programs/common/output/readable.h"
#include "programs/common/pager.h"
#include "programs/common/read_source.h"

#include "programs/etcdctl/access/access_cluster.h"
#include "programs/etcdctl/rules.h"

static const struct pflag_spec export_flags[] = {
    {"access", 0, PFLAG_BOOL, "false",
     "print the users, roles, limits and quotas instead of keys, as YAML or with -w json", NULL},
    READ_SOURCE_FLAGS,
    {"details", 0, PFLAG_BOOL, "false", "also print revisions and versions", NULL},
    {"values-as-json", 0, PFLAG_BOOL, "false",
     "embed JSON values directly in the output instead of quoting them as strings", NULL},
    {"with-secrets", 0, PFLAG_BOOL, "false",
     "with --access, also print the password hashes, which takes a snapshot download", NULL},
    {"yaml", 0, PFLAG_BOOL, "false", "print YAML, which keeps multi-line values readable", NULL},
};

static const char export_long[] =
    "Prints one record per key, in key order. Binary keys and values are base64, in the fields\n"
    "key_base64 and value_base64. import detects a truncated export, in JSON and in YAML.\n"
    "A key with a lease has the field lease, and import skips it unless you pass --include-leased.";

struct export {
    struct ctl *ctl;
    bool is_yaml;
    bool embeds_json_values;
    bool prints_details;
    bool has_skipped_rule;      /* the note about skipped limits and quotas has been printed */
    uint64_t count;             /* records written so far */
    struct json_writer records; /* begun with the first record */
};

/* ---- JSON ------------------------------------------------------------------------------------ */

/* Returns true if a value is JSON that can be embedded in the output, and imported again byte for byte. */
static bool is_embeddable_json(struct slice value)
{
    struct slice rest = value;
    struct slice found = SLICE_EMPTY;
    struct errbuf why;
    if (!readable_is_text(value) || gojson_next(&rest, &found, &why) != ERR_OK ||
        found.len != value.len) {
        return false;
    }
    /* The record around the value adds a level, which counts against import's depth limit. */
    struct buf nested = {0};
    buf_printf(&nested, "[%.*s]", (int)value.len, (const char *)value.data);
    rest = buf_slice(&nested);
    bool fits = gojson_next(&rest, &found, &why) == ERR_OK;
    buf_fini(&nested);
    return fits;
}

static void write_json(struct export *export, const Mvccpb__KeyValue *kv, struct buf *out)
{
    struct slice value = pb_bytes(kv->value);
    if (export->count == 0) {
        export->records = json_begin_array(out, JSON_ESCAPE_GO);
        export->records.layout = JSON_LINES;
    }
    struct json_writer json =
        json_begin_object(json_slot(&export->records, nullptr), JSON_ESCAPE_GO);
    readable_member(&json, "key", pb_bytes(kv->key));
    if (export->embeds_json_values && is_embeddable_json(value)) {
        buf_append_slice(json_slot(&json, "value_json"), value);
    } else {
        readable_member(&json, "value", value);
    }
    if (export->prints_details) {
        json_put_i64(&json, "create_revision", kv->create_revision);
        json_put_i64(&json, "mod_revision", kv->mod_revision);
        json_put_i64(&json, "version", kv->version);
    }
    /* Without this field, an import would turn a lock into a key that never expires. */
    if (kv->lease != 0) {
        buf_printf(json_open_string(&json, "lease"), "%016llx", (unsigned long long)kv->lease);
        json_close_string(&json);
    }
    json_end(&json);
}

/* ---- YAML ------------------------------------------------------------------------------------ */

/* Returns true if text can be written as a YAML literal block and read back unchanged: it ends with exactly one
 * newline, and has no CR, no leading white space and no blank at the end of a line. */
static bool fits_literal_block(struct slice text)
{
    if (text.len == 0 || memchr(text.data, '\n', text.len) == NULL ||
        memchr(text.data, '\r', text.len) != NULL || text.data[0] == ' ' || text.data[0] == '\t' ||
        text.data[0] == '\n') {
        return false;
    }
    for (size_t i = 1; i < text.len; i++) {
        if (text.data[i] == '\n' && (text.data[i - 1] == ' ' || text.data[i - 1] == '\t')) {
            return false;
        }
    }
    return text.data[text.len - 1] == '\n' && text.data[text.len - 2] != '\n';
}

static void write_yaml_field(const char *start, const char *name, struct slice bytes,
                             struct buf *out)
{
    buf_printf(out, "%s%s", start, name);
    if (!readable_is_yaml_text(bytes)) {
        buf_append_str(out, "_base64: \"");
        base64_encode(bytes, out);
        buf_append_str(out, "\"\n");
    } else if (fits_literal_block(bytes)) {
        buf_append_str(out, ": |\n");
        while (bytes.len > 0) {
            struct slice line;
            bytes = slice_split(bytes, '\n', &line);
            buf_append_str(out, line.len == 0 ? "" : "    ");
            buf_append_slice(out, line);
            buf_append_byte(out, '\n');
        }
    } else {
        buf_append_str(out, ": ");
        json_quote(out, bytes, JSON_ESCAPE_PROTO);
        buf_append_byte(out, '\n');
    }
}

static void write_yaml(const struct export *export, const Mvccpb__KeyValue *kv, struct buf *out)
{
    buf_append_str(out, export->count == 0 ? RECORDS_YAML_HEADER "\n" : "");
    write_yaml_field("- ", "key", pb_bytes(kv->key), out);
    write_yaml_field("  ", "value", pb_bytes(kv->value), out);
    if (export->prints_details) {
        buf_printf(out, "  create_revision: %lld\n  mod_revision: %lld\n  version: %lld\n",
                   (long long)kv->create_revision, (long long)kv->mod_revision,
                   (long long)kv->version);
    }
    if (kv->lease != 0) {
        buf_printf(out, "  lease: \"%016llx\"\n", (unsigned long long)kv->lease);
    }
}

/* ---- the command ----------------------------------------------------------------------------- */

/* Writes the buffered output, and fails if any write has failed. The export must then stop: its closing marker would
 * make a file with a gap look complete. */
static int flush_output(struct ctl *ctl)
{
    const struct terminal *terminal = ctl->terminal;
    ctl__flush(ctl);
    if (terminal->has_output_failed != NULL && terminal->has_output_failed(terminal->ctx)) {
        return ctl__fail(ctl, CTL_ERROR, "cannot write standard output: the export is incomplete");
    }
    return CTL_OK;
}

static int write_all(struct export *export, struct slice prefix, int64_t revision)
{
    struct ctl *ctl = export->ctl;
    const Etcdserverpb__RangeResponse *page = NULL;
    struct progress progress = {.ctl = ctl, .unit = "keys"};
    struct pager pager;
    int code = CTL_OK;
    pager_init(&pager, ctl, prefix, revision);
    while (code == CTL_OK && (code = pager_next(&pager, &page)) == CTL_OK && page != NULL) {
        for (size_t i = 0; i < page->n_kvs; i++) {
            /* The keys that store limits and quotas are skipped, with one note; --access exports them. */
            if (ctl__skips_rule(ctl, pb_bytes(page->kvs[i]->key), &export->has_skipped_rule)) {
                continue;
            }
            if (export->is_yaml) {
                write_yaml(export, page->kvs[i], &ctl->out);
            } else {
                write_json(export, page->kvs[i], &ctl->out);
            }
            export->count++;
        }
        code = flush_output(ctl);
        progress_show(&progress, export->count, export->count + pager.range.left);
    }
    progress_end(&progress);
    pager_fini(&pager);
    if (code != CTL_OK) {
        return code;
    }
    if (export->count > 0 && !export->is_yaml) {
        json_end_line(&export->records);
    } else {
        buf_append_str(&ctl->out, export->count == 0 ? "[]\n" : RECORDS_YAML_TRAILER "\n");
    }
    return flush_output(ctl);
}

static int export_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct export export = {.ctl = ctl,
                            .is_yaml = pflag_bool(call->flags, "yaml"),
                            .embeds_json_values = pflag_bool(call->flags, "values-as-json"),
                            .prints_details = pflag_bool(call->flags, "details")};
    int64_t revision = pflag_i64(call->flags, "rev");
    /* The environment is not applied yet, so --yaml overrides ETCDCTL_WRITE_OUT. */
    if (export.is_yaml && pflag_changed(call->flags, "write-out") && outcome_is_json(ctl)) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--yaml cannot be combined with -w json");
    }
    if (pflag_bool(call->flags, "access")) {
        return access_export_run(call);
    }
    if (pflag_bool(call->flags, "with-secrets")) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--with-secrets requires --access");
    }
    if (pflag_narg(call->flags) > 1 || revision < 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "export takes at most one prefix, and --rev must not be negative");
    }
    if (export.is_yaml && export.embeds_json_values) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--values-as-json cannot be combined with --yaml");
    }
    struct slice prefix =
        pflag_narg(call->flags) == 0 ? SLICE_EMPTY : slice_str(pflag_arg(call->flags, 0));
    int code = read_source_open(ctl, call, prefix, &revision);
    return code == CTL_OK ? write_all(&export, prefix, revision) : code;
}

const struct command ctl__export_command = {
    .name = "export",
    .group = GROUP_STORED,
    .is_extra = true,
    .use = "export [options] [prefix]",
    .summary = "Prints keys with their values as readable JSON or YAML",
    .example = "etcdctl export config/ > config.json\n"
               "etcdctl export config/ --values-as-json\n"
               "etcdctl export --yaml --rev=1234 > store.yaml\n"
               "etcdctl export --access > access.yaml",
    .long_text = export_long,
    FLAGS(export_flags),
    .run = export_run,
};
