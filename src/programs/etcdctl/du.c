/* du: which prefixes take how much of the store.
 *
 * Keys come in the order of their bytes, so those of one prefix come together: one row is open at a
 * time. Of the closed ones the largest are kept; the others are added up. */
#include "cli/humanize.h"
#include "codec/proto/pb.h"
#include "programs/common/kubernetes.h"
#include "programs/common/output/progress.h"
#include "programs/common/output/readable.h"
#include "programs/common/pager.h"
#include "programs/common/prefixes.h"
#include "programs/common/read_source.h"

#include "programs/etcdctl/commands.h"

#include <stdlib.h>

static const struct pflag_spec du_flags[] = {
    READ_SOURCE_FLAGS,
    {"depth", 0, PFLAG_INT64, "1",
     "group keys by this many path levels (separated by /) below the given prefix", NULL},
    {"limit", 0, PFLAG_INT64, "100",
     "maximum number of rows, largest first; the rest are summed in one row", NULL},
};

static const char du_long[] =
    "Sums the size of the current keys and values, and the number of writes since each key was "
    "created.\n"
    "Older revisions are not counted, but also use space until they are compacted.";

#define ROWS_MAX 10000 /* shown; twice as many are kept */
#define PREFIX_COLUMNS 80

struct usage {
    uint64_t bytes; /* of keys and values */
    uint64_t keys;
    uint64_t writes; /* since the keys were created */
};

struct row {
    struct buf prefix;
    struct usage usage;
};

struct du {
    struct ctl *ctl;
    struct slice prefix;
    size_t depth;
    size_t limit;
    struct row *rows; /* the last one is open */
    size_t count;
    struct usage total;
    struct usage others; /* of rows that are not shown */
    uint64_t other_rows;
};

static void usage_add(struct usage *sum, const struct usage *usage)
{
    sum->bytes += usage->bytes;
    sum->keys += usage->keys;
    sum->writes += usage->writes;
}

/* The largest first, then by name. */
static int compare_rows(const void *left, const void *right)
{
    const struct row *a = left;
    const struct row *b = right;
    if (a->usage.bytes != b->usage.bytes) {
        return a->usage.bytes > b->usage.bytes ? -1 : 1;
    }
    return slice_cmp(buf_slice(&a->prefix), buf_slice(&b->prefix));
}

/* Sorts the rows and keeps the first ones. */
static void keep_largest(struct du *du)
{
    if (du->count > 0) {
        qsort(du->rows, du->count, sizeof(*du->rows), compare_rows);
    }
    while (du->count > du->limit) {
        struct row *row = &du->rows[--du->count];
        usage_add(&du->others, &row->usage);
        du->other_rows++;
        buf_fini(&row->prefix);
    }
}

/* What the row of a key is called. All of what one resource of Kubernetes has is one row at least, also
 * where its folder lies in another one. */
static struct slice row_prefix(const struct du *du, struct slice key)
{
    struct slice part = prefixes_part(key, du->prefix.len, du->depth);
    struct slice resource = kubernetes_prefix(key);
    return part.len > SLICE("/registry/").len && part.len < resource.len ? resource : part;
}

static void count_key(struct du *du, const Mvccpb__KeyValue *kv)
{
    struct usage usage = {
        .bytes = kv->key.len + kv->value.len, .keys = 1, .writes = (uint64_t)kv->version};
    struct slice prefix = row_prefix(du, pb_bytes(kv->key));
    if (du->count == 0 || !slice_eq(buf_slice(&du->rows[du->count - 1].prefix), prefix)) {
        if (du->count == 2 * du->limit) {
            keep_largest(du);
        }
        du->rows[du->count] = (struct row){0};
        buf_append_slice(&du->rows[du->count++].prefix, prefix);
    }
    usage_add(&du->rows[du->count - 1].usage, &usage);
    usage_add(&du->total, &usage);
}

/* Reads at *revision, and replaces a 0 there with the latest revision. */
static int count_all(struct du *du, int64_t *revision)
{
    const Etcdserverpb__RangeResponse *page = NULL;
    struct progress progress = {.ctl = du->ctl, .unit = "keys"};
    struct pager pager;
    int code = CTL_OK;
    pager_init(&pager, du->ctl, du->prefix, *revision);
    while ((code = pager_next(&pager, &page)) == CTL_OK && page != NULL) {
        for (size_t i = 0; i < page->n_kvs; i++) {
            count_key(du, page->kvs[i]);
        }
        progress_show(&progress, du->total.keys, du->total.keys + pager.range.left);
    }
    progress_end(&progress);
    *revision = pager.range.revision;
    pager_fini(&pager);
    return code;
}

/* ---- output ---------------------------------------------------------------------------------- */

/* Name of the resource of Kubernetes that a row is about; none: empty. */
static void resource_of(struct slice prefix, struct buf *out)
{
    struct slice resource = kubernetes_prefix(prefix);
    if (resource.len > 0 && resource.len == prefix.len) {
        kubernetes_name(resource, out);
    }
}

static void show_line(const struct usage *usage, struct slice name, struct buf *out)
{
    struct buf size = {0};
    struct buf resource = {0};
    humanize_bytes(usage->bytes, &size);
    buf_printf(out, "%8s  %9llu  %9llu  ", buf_cstr(&size), (unsigned long long)usage->keys,
               (unsigned long long)usage->writes);
    readable_line(name, PREFIX_COLUMNS, out);
    resource_of(name, &resource);
    if (resource.len > 0) {
        buf_append_str(out, "  (");
        readable_line(buf_slice(&resource), PREFIX_COLUMNS, out);
        buf_append_byte(out, ')');
    }
    buf_append_byte(out, '\n');
    buf_fini(&resource);
    buf_fini(&size);
}

static void show_lines(const struct du *du, struct buf *out)
{
    buf_append_str(out, "    SIZE       KEYS     WRITES  PREFIX\n");
    for (size_t i = 0; i < du->count; i++) {
        show_line(&du->rows[i].usage, buf_slice(&du->rows[i].prefix), out);
    }
    if (du->other_rows > 0) {
        struct buf name = {0};
        buf_printf(&name, "(%llu others)", (unsigned long long)du->other_rows);
        show_line(&du->others, buf_slice(&name), out);
        buf_fini(&name);
    }
    show_line(&du->total, SLICE("(total)"), out);
}

static void json_usage(const struct usage *usage, struct buf *out)
{
    buf_printf(out, "\"bytes\":%llu,\"keys\":%llu,\"writes\":%llu",
               (unsigned long long)usage->bytes, (unsigned long long)usage->keys,
               (unsigned long long)usage->writes);
}

static void json_row(const struct row *row, struct buf *out)
{
    struct buf resource = {0};
    resource_of(buf_slice(&row->prefix), &resource);
    buf_append_byte(out, '{');
    readable_member("prefix", buf_slice(&row->prefix), out);
    buf_append_byte(out, ',');
    if (resource.len > 0) {
        readable_member("resource", buf_slice(&resource), out);
        buf_append_byte(out, ',');
    }
    json_usage(&row->usage, out);
    buf_append_byte(out, '}');
    buf_fini(&resource);
}

static void show_json(const struct du *du, int64_t revision, struct buf *out)
{
    buf_printf(out, "{\"revision\":%lld,", (long long)revision);
    json_usage(&du->total, out);
    buf_append_str(out, ",\"prefixes\":[");
    for (size_t i = 0; i < du->count; i++) {
        buf_append_str(out, i == 0 ? "" : ",");
        json_row(&du->rows[i], out);
    }
    buf_append_str(out, "]}\n");
}

static int du_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    int64_t depth = pflag_i64(call->flags, "depth");
    int64_t limit = pflag_i64(call->flags, "limit");
    int64_t revision = 0;
    if (pflag_narg(call->flags) > 1 || depth < 1 || limit < 1 || limit > ROWS_MAX) {
        return ctl__fail(
            ctl, CTL_BAD_ARGS,
            "du takes at most one prefix, a --depth of at least 1, and a --limit from 1 to %d",
            ROWS_MAX);
    }
    struct slice prefix =
        pflag_narg(call->flags) == 0 ? SLICE_EMPTY : slice_str(pflag_arg(call->flags, 0));
    int code = read_source_open(ctl, call, prefix, &revision);
    if (code != CTL_OK) {
        return code;
    }
    bool is_json = ctl->printer.format == PRINT_JSON;
    if (!is_json && ctl->printer.format != PRINT_SIMPLE) {
        return ctl__shown(ctl, ERR_UNSUPPORTED);
    }
    struct du du = {.ctl = ctl, .prefix = prefix, .depth = (size_t)depth, .limit = (size_t)limit};
    du.rows = mem_array(2 * du.limit, sizeof(*du.rows));
    code = count_all(&du, &revision);
    keep_largest(&du);
    if (code == CTL_OK && is_json) {
        show_json(&du, revision, &ctl->out);
    } else if (code == CTL_OK) {
        show_lines(&du, &ctl->out);
    }
    while (du.count > 0) {
        buf_fini(&du.rows[--du.count].prefix);
    }
    mem_free(du.rows);
    return code;
}

const struct command ctl__du_command = {
    .name = "du",
    .group = GROUP_STORED,
    .is_extra = true,
    .use = "du [options] [prefix]",
    .summary = "Prints storage usage by key prefix",
    .example = "etcdctl du\n"
               "etcdctl du /registry --limit=20\n"
               "etcdctl du config/ --depth=2\n"
               "etcdctl du --at '1 hour ago'",
    .long_text = du_long,
    FLAGS(du_flags),
    .run = du_run,
};
