/* `etcdctl du` reports storage usage by key prefix.
 *
 * Keys arrive in byte order, so those of one prefix are adjacent, and only one prefix is being summed at a time.
 * Each prefix is a row of the output. The largest --limit rows are kept, and the others are added up.
 *
 * The keys come from one of three functions, which all feed add_to_prefix_row():
 *
 * count_current_keys() without --history: paged Range requests
 * count_from_index() --history: an etcd.c member sums the stored revisions from its index
 * count_from_changes() --history elsewhere, or at a past revision: all retained changes, sorted by key */
#include "base/text/json_writer.h"
#include "cli/humanize.h"
#include "client/client_rpc.h"
#include "codec/proto/pb.h"
#include "programs/common/changes.h"
#include "programs/common/kubernetes.h"
#include "programs/common/output/progress.h"
#include "programs/common/output/readable.h"
#include "programs/common/pager.h"
#include "programs/common/prefixes.h"
#include "programs/common/read_source.h"
#include "programs/common/scratch.h"
#include "programs/spool/sorter.h"
#include "storage/revision.h"

#include "programs/etcdctl/commands.h"

#include "etcdc.pb-c.h"

#include <stdlib.h>

static const struct pflag_spec du_flags[] = {
    READ_SOURCE_FLAGS,
    {"depth", 0, PFLAG_INT64, "1",
     "group keys by this many path levels (separated by /) below the given prefix", NULL},
    {"history", 0, PFLAG_BOOL, "false",
     "count all rows that the database holds, including old revisions and deleted keys", NULL},
    {"limit", 0, PFLAG_INT64, "100",
     "maximum number of rows, largest first; the rest are summed in one row", NULL},
};

static const char du_long[] =
    "Sums the size of the current keys and values, and the number of writes since each key was "
    "created.\n"
    "Old revisions and deleted keys also use space until they are compacted; --history counts "
    "them.\n"
    "With upstream etcd or a proxy, --history downloads all retained revisions of the prefix.";

#define ROWS_MAX 10000 /* maximum of --limit; twice as many rows are kept */
#define PREFIX_COLUMNS 80
/* A smaller history is not worth a hint. */
#define HINT_BYTES_MIN ((uint64_t)1000 * 1000)
#define SORT_MEMORY ((size_t)16 << 20)

struct du_usage {
    uint64_t bytes;         /* of keys and values; with --history, of all stored revisions */
    uint64_t current_bytes; /* with --history: of the newest revisions of existing keys */
    uint64_t keys;
    uint64_t
        writes; /* since the keys were created; with --history, the number of stored revisions */
};

struct row {
    struct buf prefix;
    struct du_usage usage;
};

struct du {
    struct ctl *ctl;
    struct slice prefix;
    size_t depth;
    size_t limit;
    bool counts_history;
    struct row *rows; /* the last one is still being summed */
    size_t count;
    struct du_usage total;
    struct du_usage others; /* of rows that are not shown */
    uint64_t other_rows;
};

static void usage_add(struct du_usage *sum, const struct du_usage *usage)
{
    sum->bytes += usage->bytes;
    sum->current_bytes += usage->current_bytes;
    sum->keys += usage->keys;
    sum->writes += usage->writes;
}

/* Orders rows by size, largest first, then by name. */
static int compare_rows(const void *left, const void *right)
{
    const struct row *a = left;
    const struct row *b = right;
    if (a->usage.bytes != b->usage.bytes) {
        return a->usage.bytes > b->usage.bytes ? -1 : 1;
    }
    return slice_cmp(buf_slice(&a->prefix), buf_slice(&b->prefix));
}

/* Sorts the rows, keeps the first du->limit, and adds the rest to du->others. */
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

/* Returns the prefix that names a key's row. Each Kubernetes resource gets at least one row of its own, even if its
 * prefix is nested in that of an API group. */
static struct slice row_prefix(const struct du *du, struct slice key)
{
    struct slice part = prefixes_part(key, du->prefix.len, du->depth);
    struct slice resource = kubernetes_prefix(key);
    return part.len > SLICE("/registry/").len && part.len < resource.len ? resource : part;
}

/* Adds a key's usage to the row of its prefix, and to the total. Keys must come in order. */
static void add_to_prefix_row(struct du *du, struct slice key, const struct du_usage *usage)
{
    struct slice prefix = row_prefix(du, key);
    if (du->count == 0 || !slice_eq(buf_slice(&du->rows[du->count - 1].prefix), prefix)) {
        if (du->count == 2 * du->limit) {
            keep_largest(du);
        }
        du->rows[du->count] = (struct row){0};
        buf_append_slice(&du->rows[du->count++].prefix, prefix);
    }
    usage_add(&du->rows[du->count - 1].usage, usage);
    usage_add(&du->total, usage);
}

/* Counts the keys and values at *revision, and replaces a 0 there with the latest revision. */
static int count_current_keys(struct du *du, int64_t *revision)
{
    const Etcdserverpb__RangeResponse *page = NULL;
    struct progress progress = {.ctl = du->ctl, .unit = "keys"};
    struct pager pager;
    int code = CTL_OK;
    pager_init(&pager, du->ctl, du->prefix, *revision);
    while ((code = pager_next(&pager, &page)) == CTL_OK && page != NULL) {
        for (size_t i = 0; i < page->n_kvs; i++) {
            const Mvccpb__KeyValue *kv = page->kvs[i];
            const struct du_usage usage = {
                .bytes = kv->key.len + kv->value.len, .keys = 1, .writes = (uint64_t)kv->version};
            add_to_prefix_row(du, pb_bytes(kv->key), &usage);
        }
        progress_show(&progress, du->total.keys, du->total.keys + pager.range.left);
    }
    progress_end(&progress);
    if (code != CTL_OK && status_of_text(pager.error) == STATUS_MEMORY_SHORT) {
        buf_append_str(&du->ctl->err,
                       "Add --history: it reads no values, so the member serves it.\n");
    }
    *revision = pager.range.revision;
    pager_fini(&pager);
    return code;
}

/* ---- history --------------------------------------------------------------------------------- */

static void count_index_page(struct du *du, const Etcdcpb__PrefixesResponse *page)
{
    for (size_t i = 0; i < page->n_prefixes; i++) {
        const Etcdcpb__PrefixSpace *row = page->prefixes[i];
        const struct du_usage usage = {.bytes = row->bytes,
                                       .current_bytes = row->current_bytes,
                                       .keys = row->keys,
                                       .writes = row->revisions};
        add_to_prefix_row(du, pb_bytes(row->prefix), &usage);
    }
}

/* Counts what an etcd.c member has in its index. Returns false with the failed call in *rpc. */
static bool count_from_index(struct du *du, int64_t *revision_out, struct ctl_rpc *rpc)
{
    struct ctl *ctl = du->ctl;
    Etcdcpb__PrefixesRequest request = ETCDCPB__PREFIXES_REQUEST__INIT;
    struct arena arena;
    struct buf key = {0};
    struct slice end = client_prefix_end(&ctl->arena, du->prefix);
    bool is_ok = true;
    /* row_prefix() may need one more level to recognize a Kubernetes resource. */
    bool may_be_kubernetes = du->depth > 1 || slice_starts(du->prefix, SLICE("/registry"));
    uint64_t depth = du->depth == 0 ? 0 : (uint64_t)du->depth + may_be_kubernetes;
    request.depth = depth < UINT32_MAX ? (uint32_t)depth : UINT32_MAX;
    request.base_length = (uint32_t)du->prefix.len;
    buf_append_slice(&key, du->prefix.len > 0 ? du->prefix : SLICE("\0"));
    request.range_end =
        (ProtobufCBinaryData){.data = arena_dup(&ctl->arena, end.data, end.len), .len = end.len};
    arena_init(&arena);
    while (is_ok && key.len > 0) {
        request.key = (ProtobufCBinaryData){.data = key.data, .len = key.len};
        *rpc = (struct ctl_rpc){.method = METHOD_PREFIXES,
                                .request = &request,
                                .deadline = ctl__deadline(ctl),
                                .arena = &arena};
        is_ok = ctl__call(ctl, ctl->client, rpc);
        if (is_ok) {
            const Etcdcpb__PrefixesResponse *page = rpc->reply;
            count_index_page(du, page);
            buf_reset(&key);
            buf_append_slice(&key, pb_bytes(page->next_key));
            request.from_revision = page->next_revision;
            *revision_out = page->revision;
        }
        *rpc = (struct ctl_rpc){.status = rpc->status,
                                .error = is_ok ? "" : arena_printf(&ctl->arena, "%s", rpc->error)};
        arena_reset(&arena);
    }
    arena_fini(&arena);
    buf_fini(&key);
    return is_ok;
}

struct change_sort {
    struct sorter *sorter;
    int64_t revision; /* the highest so far */
    enum err err;
    struct errbuf why;
};

/* Adds an event to the sorter. The entry's number is the size of the revision in the database, as in
 * state/mvcc/mvcc_space.h, and is negated for a tombstone. */
static bool add_change_to_sorter(void *ctx, const Mvccpb__Event *event)
{
    struct change_sort *sort = ctx;
    Mvccpb__KeyValue tombstone = MVCCPB__KEY_VALUE__INIT;
    tombstone.key = event->kv->key;
    const struct spool_entry entry = {
        .key = pb_bytes(event->kv->key),
        .number = event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE
                      ? -(int64_t)(TOMBSTONE_LEN + mvccpb__key_value__get_packed_size(&tombstone))
                      : (int64_t)(REVISION_LEN + mvccpb__key_value__get_packed_size(event->kv)),
    };
    if (event->kv->mod_revision > sort->revision) {
        sort->revision = event->kv->mod_revision;
    }
    sort->err = sorter_add(sort->sorter, &entry, &sort->why);
    return sort->err == ERR_OK;
}

/* Sums the sorted entries key by key. The sort is stable, so the last entry of a key is its newest revision, which
 * decides whether the key still exists. */
static FALLIBLE count_sorted(struct du *du, struct sorter *sorter, struct errbuf *why)
{
    struct spool_entry entry;
    struct du_usage usage = {0};
    struct buf key = {0};
    enum err err = sorter_finish(sorter, why);
    while (err == ERR_OK) {
        err = sorter_next(sorter, &entry, why);
        if (usage.writes > 0 && (err != ERR_OK || !slice_eq(entry.key, buf_slice(&key)))) {
            add_to_prefix_row(du, buf_slice(&key), &usage);
            usage = (struct du_usage){0};
        }
        if (err == ERR_OK) {
            buf_reset(&key);
            buf_append_slice(&key, entry.key);
            usage.bytes += (uint64_t)llabs(entry.number);
            usage.current_bytes = entry.number > 0 ? (uint64_t)entry.number : 0;
            usage.keys = entry.number > 0;
            usage.writes++;
        }
    }
    buf_fini(&key);
    return err == ERR_EOF ? ERR_OK : err;
}

/* Counts the retained changes up to *revision, and replaces a 0 there with the last revision that changed the
 * prefix. */
static int count_from_changes(struct du *du, int64_t *revision)
{
    const struct spool_options options = {
        .env = du->ctl->env, .dir = scratch_parent(du->ctl), .memory_max = SORT_MEMORY};
    struct change_sort sort = {.sorter = sorter_new(&options), .revision = *revision};
    struct changes changes = {.key = du->prefix,
                              .is_prefix = true,
                              .until = *revision,
                              .on_event = add_change_to_sorter,
                              .ctx = &sort};
    int code = changes_read(du->ctl, &changes);
    if (code == CTL_OK &&
        (sort.err != ERR_OK || count_sorted(du, sort.sorter, &sort.why) != ERR_OK)) {
        code = ctl__fail(du->ctl, CTL_ERROR, "%s", sort.why.text);
    }
    *revision = sort.revision;
    sorter_free(&sort.sorter);
    return code;
}

static int count_history(struct du *du, int64_t *revision)
{
    struct ctl_rpc rpc;
    if (*revision != 0) {
        return count_from_changes(du, revision);
    }
    if (count_from_index(du, revision, &rpc)) {
        return CTL_OK;
    }
    /* Fall back only if no page was counted yet, which would have set *revision. */
    if (rpc.status == GRPC_UNIMPLEMENTED && *revision == 0) {
        return count_from_changes(du, revision);
    }
    return read_source_fail(du->ctl, rpc.error);
}

static void free_rows(struct du *du)
{
    while (du->count > 0) {
        buf_fini(&du->rows[--du->count].prefix);
    }
    mem_free(du->rows);
}

/* Returns the bytes of old revisions below the prefix, or 0 if they cannot be read. Upstream etcd reports only
 * the size of its whole database, so *is_exact_out is then false. */
static uint64_t estimate_history(const struct du *current, bool *is_exact_out)
{
    struct ctl *ctl = current->ctl;
    struct du du = {.ctl = ctl, .prefix = current->prefix, .limit = 1};
    struct ctl_rpc rpc;
    int64_t revision = 0;
    du.rows = mem_array(2 * du.limit, sizeof(*du.rows));
    *is_exact_out = count_from_index(&du, &revision, &rpc);
    free_rows(&du);
    if (*is_exact_out) {
        return du.total.bytes - du.total.current_bytes;
    }
    if (current->prefix.len > 0 && current->total.writes <= 2 * current->total.keys) {
        return 0; /* Few overwrites: the rest of the database probably belongs to other prefixes. */
    }
    const Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    rpc = (struct ctl_rpc){
        .method = METHOD_STATUS, .request = &request, .deadline = ctl__deadline(ctl)};
    if (!ctl__call(ctl, ctl->client, &rpc)) {
        return 0;
    }
    uint64_t in_use = (uint64_t)((const Etcdserverpb__StatusResponse *)rpc.reply)->dbsizeinuse;
    return in_use > current->total.bytes ? in_use - current->total.bytes : 0;
}

/* Suggests --history if old revisions take more space than the current keys. */
static void hint_at_history(const struct du *du)
{
    bool is_exact = false;
    uint64_t bytes = estimate_history(du, &is_exact);
    struct buf *err = &du->ctl->err;
    if (bytes >= HINT_BYTES_MIN && bytes > du->total.bytes) {
        buf_append_str(err, is_exact ? "Old revisions and deleted keys use another "
                                     : "The database holds another ");
        humanize_bytes(bytes, err);
        buf_append_str(err, is_exact
                                ? "; add --history to count them.\n"
                                : "; add --history to count old revisions and deleted keys.\n");
    }
}

/* ---- output ---------------------------------------------------------------------------------- */

/* Appends the name of the Kubernetes resource that has exactly this prefix, if there is one. */
static void resource_of(struct slice prefix, struct buf *out)
{
    struct slice resource = kubernetes_prefix(prefix);
    if (resource.len > 0 && resource.len == prefix.len) {
        kubernetes_name(resource, out);
    }
}

static void show_line(const struct du *du, const struct du_usage *usage, struct slice name,
                      struct buf *out)
{
    struct buf size = {0};
    struct buf resource = {0};
    humanize_bytes(usage->bytes, &size);
    if (du->counts_history) {
        buf_printf(out, "%8s  ", buf_cstr(&size));
        buf_reset(&size);
        humanize_bytes(usage->current_bytes, &size);
    }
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
    buf_append_str(out, du->counts_history ? "    SIZE   CURRENT       KEYS  REVISIONS  PREFIX\n"
                                           : "    SIZE       KEYS     WRITES  PREFIX\n");
    for (size_t i = 0; i < du->count; i++) {
        show_line(du, &du->rows[i].usage, buf_slice(&du->rows[i].prefix), out);
    }
    if (du->other_rows > 0) {
        struct buf name = {0};
        buf_printf(&name, "(%llu others)", (unsigned long long)du->other_rows);
        show_line(du, &du->others, buf_slice(&name), out);
        buf_fini(&name);
    }
    show_line(du, &du->total, SLICE("(total)"), out);
}

static void json_usage(const struct du *du, const struct du_usage *usage, struct json_writer *json)
{
    json_put_u64(json, "bytes", usage->bytes);
    if (du->counts_history) {
        json_put_u64(json, "current_bytes", usage->current_bytes);
    }
    json_put_u64(json, "keys", usage->keys);
    json_put_u64(json, du->counts_history ? "revisions" : "writes", usage->writes);
}

static void json_row(const struct du *du, const struct row *row, struct buf *out)
{
    struct buf resource = {0};
    resource_of(buf_slice(&row->prefix), &resource);
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    readable_member(&json, "prefix", buf_slice(&row->prefix));
    if (resource.len > 0) {
        readable_member(&json, "resource", buf_slice(&resource));
    }
    json_usage(du, &row->usage, &json);
    json_end(&json);
    buf_fini(&resource);
}

static void show_json(const struct du *du, int64_t revision, struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_i64(&json, "revision", revision);
    json_usage(du, &du->total, &json);
    json_open_array(&json, "prefixes");
    for (size_t i = 0; i < du->count; i++) {
        json_row(du, &du->rows[i], json_slot(&json, nullptr));
    }
    json_close(&json);
    json_end_line(&json);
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
    du.counts_history = pflag_bool(call->flags, "history");
    bool is_latest_of_cluster = revision == 0 && ctl->source == NULL;
    code = du.counts_history ? count_history(&du, &revision) : count_current_keys(&du, &revision);
    keep_largest(&du);
    if (code == CTL_OK && is_json) {
        show_json(&du, revision, &ctl->out);
    } else if (code == CTL_OK) {
        show_lines(&du, &ctl->out);
        if (is_latest_of_cluster && !du.counts_history) {
            ctl__flush(ctl);
            hint_at_history(&du);
        }
    }
    free_rows(&du);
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
               "etcdctl du --history\n"
               "etcdctl du --at '1 hour ago'",
    .long_text = du_long,
    FLAGS(du_flags),
    .run = du_run,
};
