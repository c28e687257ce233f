/* The commands, their flags, and what they make of them. Names and defaults are etcd's. */
#include "programs/benchmark/bench_priv.h"

#include "codec/proto/methods.h"
#include "codec/proto/pb.h"
#include "rpc.pb-c.h"

#include <math.h>

/* ---- requests from flags -------------------------------------------------------------------- */

/* "bench with linearizable range", or the usage where the flag is neither l nor s. */
static bool say_consistency(const struct command_call *call, bool *is_serializable_out)
{
    struct bench *bench = bench_of(call);
    const char *consistency = pflag_str(call->flags, "consistency");
    *is_serializable_out = strcmp(consistency, "s") == 0;
    if (*is_serializable_out || strcmp(consistency, "l") == 0) {
        bench__print(bench, TERMINAL_STDOUT,
                     *is_serializable_out ? SLICE("bench with serializable range\n")
                                          : SLICE("bench with linearizable range\n"));
        return true;
    }
    struct buf usage = {0};
    command_usage(call->path, &usage);
    bench__print(bench, TERMINAL_STDERR, buf_slice(&usage));
    buf_fini(&usage);
    return false;
}

/* Prints one report between a title and what follows. */
static void print_report(struct bench *bench, const char *title, struct bench_report *report,
                         const char *part, const char *tail)
{
    bench__write_perfdash(bench, report, part);
    struct buf text = {0};
    buf_append_str(&text, title);
    bench_report_format(report, &text);
    buf_append_str(&text, tail);
    bench__print(bench, TERMINAL_STDOUT, buf_slice(&text));
    buf_fini(&text);
}

/* Runs work with one report and prints it. */
static int run_and_print(const struct command_call *call, struct bench_work *work, const char *tail)
{
    struct bench_report *report = NULL;
    bench__reports(call, &report, 1);
    work->reports = &report;
    work->report_count = 1;
    int code = bench__run(call, work);
    if (bench_of(call)->load != NULL) {
        print_report(bench_of(call), "", report, "", tail);
    }
    bench_report_free(&report);
    return code;
}

/* ---- put ------------------------------------------------------------------------------------- */

static int put_run(const struct command_call *call)
{
    struct bench *bench = bench_of(call);
    int64_t interval = pflag_i64(call->flags, "compact-interval");
    if (!bench__keys(call)) {
        return COMMAND_EXIT_ERROR;
    }
    bench->prefix = slice_str(pflag_str(call->flags, "prefix"));
    bench->is_sequential = pflag_bool(call->flags, "sequential-keys");
    bench->compact_delta = pflag_i64(call->flags, "compact-index-delta");
    if (bench->compact_delta < 0) {
        return bench__fail(bench, "--compact-index-delta must not be negative");
    }
    struct bench_work work = {.path = method_path(METHOD_PUT),
                              .next = bench__next_put,
                              .period_ns = interval > 0 ? (uint64_t)interval : 0,
                              .periodic = bench__compact};
    int code = run_and_print(call, &work, "\n");
    if (code == COMMAND_EXIT_OK && pflag_bool(call->flags, "check-hashkv")) {
        code = bench__hashkv(bench, pflag_find(call->flags, SLICE("endpoints"))->list.items[0]);
    }
    return code;
}

/* ---- range ---------------------------------------------------------------------------------- */

#define PAGE_KEYS 10000 /* with --paginate */

static enum err range_args(const struct command_call *call, struct buf *why)
{
    const struct pflag_set *flags = call->flags;
    if (pflag_bool(flags, "stream") && pflag_bool(flags, "paginate")) {
        buf_append_str(why, "`--stream` and `--paginate` cannot be set at the same time");
        return ERR_INVALID;
    }
    if (pflag_narg(flags) > 2 || (pflag_narg(flags) == 0 && !pflag_bool(flags, "prefix"))) {
        buf_append_str(
            why, "range requires a key and accepts an optional range end: range key [end-range]");
        return ERR_INVALID;
    }
    if (pflag_bool(flags, "count-only") && pflag_bool(flags, "keys-only")) {
        buf_append_str(why, "`--keys-only` and `--count-only` cannot be set at the same time");
        return ERR_INVALID;
    }
    return ERR_OK;
}

static int range_run(const struct command_call *call)
{
    struct bench *bench = bench_of(call);
    const struct pflag_set *flags = call->flags;
    bool is_serializable = false;
    if (!say_consistency(call, &is_serializable)) {
        return COMMAND_EXIT_ERROR;
    }
    struct slice key = pflag_narg(flags) > 0 ? slice_str(pflag_arg(flags, 0)) : SLICE_EMPTY;
    struct slice end = pflag_narg(flags) > 1 ? slice_str(pflag_arg(flags, 1)) : SLICE_EMPTY;
    if (pflag_bool(flags, "prefix") && end.len > 0) {
        bench__print(bench, TERMINAL_STDERR, SLICE("Warning: --prefix overrides the range end\n"));
    }
    if (pflag_bool(flags, "prefix")) {
        end = client_prefix_end(&bench->arena, key);
        key = key.len == 0 ? slice_of("\0", 1) : key;
    }
    Etcdserverpb__RangeRequest *request =
        pb_new(&bench->arena, &etcdserverpb__range_request__descriptor);
    request->key = pb_binary(key);
    request->range_end = pb_binary(end);
    request->limit = pflag_i64(flags, "limit") > 0 ? pflag_i64(flags, "limit") : 0;
    if (pflag_bool(flags, "paginate") && request->limit == 0) {
        request->limit = PAGE_KEYS;
    }
    request->serializable = is_serializable;
    request->count_only = pflag_bool(flags, "count-only");
    request->keys_only = pflag_bool(flags, "keys-only");
    bench->read_op = pb_encode_arena(request, &bench->arena);
    bench->page = *request;
    struct bench_work work = {.path = method_path(METHOD_RANGE), .next = bench__next_range};
    if (pflag_bool(flags, "stream")) {
        work.path = method_path(METHOD_RANGE_STREAM);
        work.is_stream = true;
    } else if (pflag_bool(flags, "paginate")) {
        work.more = bench__next_page;
    }
    return run_and_print(call, &work, "");
}

/* ---- txn-put -------------------------------------------------------------------------------- */

static int txn_put_run(const struct command_call *call)
{
    struct bench *bench = bench_of(call);
    int64_t ops = pflag_i64(call->flags, "txn-ops");
    int64_t space = pflag_i64(call->flags, "key-space-size");
    if (!bench__keys(call)) {
        return COMMAND_EXIT_ERROR;
    }
    if (ops < 0) {
        return bench__fail(bench, "--txn-ops must not be negative");
    }
    if (ops > space) {
        return bench__fail(bench,
                           "expected --txn-ops no larger than --key-space-size, got "
                           "txn-ops(%lld) key-space-size(%lld)",
                           (long long)ops, (long long)space);
    }
    bench->ops_per_txn = (uint64_t)ops;
    struct bench_work work = {.path = method_path(METHOD_TXN), .next = bench__next_txn_put};
    return run_and_print(call, &work, "\n");
}

/* ---- txn-mixed ------------------------------------------------------------------------------ */

static void set_read_op(struct bench *bench, const struct pflag_set *flags, bool is_serializable)
{
    struct slice end = slice_str(pflag_str(flags, "end-key"));
    Etcdserverpb__RangeRequest *request =
        pb_new(&bench->arena, &etcdserverpb__range_request__descriptor);
    request->key = pb_binary(slice_of("\0", 1));
    request->range_end = pb_binary(end.len == 0 ? slice_of("\0", 1) : end);
    request->limit = pflag_i64(flags, "limit");
    request->serializable = is_serializable;
    bench->read_op = pb_encode_arena(request, &bench->arena);
}

static void print_kind(struct bench *bench, const char *kind, const char *part, uint64_t count,
                       struct bench_report *report)
{
    struct buf title = {0};
    buf_printf(&title, "Total %s Ops: %llu\nDetails:", kind, (unsigned long long)count);
    print_report(bench, buf_cstr(&title), report, part, "\n");
    buf_fini(&title);
}

static int mixed_run(const struct command_call *call)
{
    struct bench *bench = bench_of(call);
    double ratio = pflag_f64(call->flags, "rw-ratio");
    bool is_serializable = false;
    if (!bench__keys(call) || !say_consistency(call, &is_serializable)) {
        return COMMAND_EXIT_ERROR;
    }
    if (!isfinite(ratio) || ratio < 0) {
        return bench__fail(bench, "--rw-ratio must be a non-negative number");
    }
    set_read_op(bench, call->flags, is_serializable);
    bench->read_share = ratio / (1 + ratio);
    struct bench_report *reports[2] = {NULL, NULL};
    bench__reports(call, reports, 2);
    struct bench_work work = {.path = method_path(METHOD_TXN),
                              .next = bench__next_mixed,
                              .reports = reports,
                              .report_count = 2};
    int code = bench__run(call, &work);
    if (bench->load != NULL) {
        print_kind(bench, "Read", "read", bench->counts[BENCH_READ], reports[BENCH_READ]);
        print_kind(bench, "Write", "write", bench->counts[BENCH_WRITE], reports[BENCH_WRITE]);
    }
    bench_report_free(&reports[0]);
    bench_report_free(&reports[1]);
    return code;
}

/* ---- tables --------------------------------------------------------------------------------- */

static const char *const consistencies[] = {"l", "s", NULL};

#define RATE_AND_TOTAL(things)                                                                     \
    {"rate", 0, PFLAG_INT64, "0", "maximum number of " things " per second (0: no limit)", NULL},  \
    {                                                                                              \
        "total", 0, PFLAG_INT64, "10000", "total number of " things " to send", NULL               \
    }
#define KEY_AND_VALUE                                                                              \
    {"key-size", 0, PFLAG_INT64, "8", "key size in bytes", NULL},                                  \
        {"val-size", 0, PFLAG_INT64, "8", "value size in bytes", NULL},                            \
    {                                                                                              \
        "key-space-size", 0, PFLAG_INT64, "1", "number of distinct keys", NULL                     \
    }
#define CONSISTENCY                                                                                \
    {"consistency", 0, PFLAG_STRING, "l", "linearizable (l) or serializable (s) reads",            \
     consistencies}

static const struct pflag_spec put_flags[] = {
    KEY_AND_VALUE,
    RATE_AND_TOTAL("puts"),
    {"sequential-keys", 0, PFLAG_BOOL, "false", "use sequential keys instead of random keys", NULL},
    {"prefix", 0, PFLAG_STRING, "", "prefix of every key", NULL},
    {"compact-interval", 0, PFLAG_DURATION, "0s",
     "compaction interval during the run (0: never; do not combine with the server's "
     "auto-compaction)",
     NULL},
    {"compact-index-delta", 0, PFLAG_INT64, "1000",
     "number of recent revisions that each compaction retains", NULL},
    {"check-hashkv", 0, PFLAG_BOOL, "false", "print the hash of the key-value store after the run",
     NULL},
};

static const struct pflag_spec range_flags[] = {
    RATE_AND_TOTAL("reads"),
    CONSISTENCY,
    {"limit", 0, PFLAG_INT64, "0", "maximum number of keys per response (0: no limit)", NULL},
    {"count-only", 0, PFLAG_BOOL, "false", "return only the number of keys", NULL},
    {"keys-only", 0, PFLAG_BOOL, "false", "return only keys, without values", NULL},
    {"stream", 0, PFLAG_BOOL, "false",
     "receive each response as a stream of messages (requires etcd 3.7 or later)", NULL},
    {"paginate", 0, PFLAG_BOOL, "false",
     "read the range in pages; --limit sets the page size (10000 keys if --limit is 0)", NULL},
    {"prefix", 0, PFLAG_BOOL, "false", "read all keys with the given key as prefix", NULL},
};

static const struct pflag_spec txn_put_flags[] = {
    KEY_AND_VALUE,
    RATE_AND_TOTAL("transactions"),
    {"txn-ops", 0, PFLAG_INT64, "1", "number of puts per transaction", NULL},
};

static const struct pflag_spec mixed_flags[] = {
    KEY_AND_VALUE,
    RATE_AND_TOTAL("transactions"),
    CONSISTENCY,
    {"end-key", 0, PFLAG_STRING, "", "end of the range to read (empty: all keys)", NULL},
    {"limit", 0, PFLAG_INT64, "1000", "maximum number of keys per response", NULL},
    {"rw-ratio", 0, PFLAG_FLOAT64, "1", "number of reads per write", NULL},
};

#define STREAMS_AND_PUTS                                                                           \
    {"streams", 0, PFLAG_INT64, "10", "watch streams", NULL},                                      \
        {"put-total", 0, PFLAG_INT64, "1000", "total number of puts", NULL},                       \
    {                                                                                              \
        "key-size", 0, PFLAG_INT64, "32", "key size in bytes", NULL                                \
    }

static const struct pflag_spec watch_flags[] = {
    STREAMS_AND_PUTS,
    {"watch-per-stream", 0, PFLAG_INT64, "100", "number of watches per stream", NULL},
    {"watched-key-total", 0, PFLAG_INT64, "1", "number of distinct keys to watch", NULL},
    {"put-rate", 0, PFLAG_INT64, "0",
     "maximum number of puts per second (0: send each put as soon as the previous one completes)",
     NULL},
};

static const struct pflag_spec watch_latency_flags[] = {
    STREAMS_AND_PUTS,
    {"watchers-per-stream", 0, PFLAG_INT64, "10", "number of watches per stream", NULL},
    {"put-rate", 0, PFLAG_INT64, "100",
     "maximum number of puts per second (0: send each put as soon as the previous one completes)",
     NULL},
    {"val-size", 0, PFLAG_INT64, "32", "value size in bytes", NULL},
    {"prevkv", 0, PFLAG_BOOL, "false", "request the previous key-value pair with each event", NULL},
};

static const struct pflag_spec watch_get_flags[] = {
    {"watchers", 0, PFLAG_INT64, "10000", "number of watchers, all on the same key", NULL},
    {"streams", 0, PFLAG_INT64, "1", "watch streams", NULL},
    {"events", 0, PFLAG_INT64, "8", "number of past events that each watcher must catch up on",
     NULL},
};

static const struct pflag_spec stm_flags[] = {
    {"isolation", 0, PFLAG_STRING, "r",
     "isolation level: read committed (c), repeatable reads (r), serializable (s) or snapshot (ss)",
     bench__isolations},
    {"keys", 0, PFLAG_INT64, "1", "number of distinct keys", NULL},
    {"total", 0, PFLAG_INT64, "10000", "total number of transactions", NULL},
    {"keys-per-txn", 0, PFLAG_INT64, "1", "number of keys read per transaction", NULL},
    {"txn-wr-percent", 0, PFLAG_INT64, "50",
     "percentage of each transaction's keys that it also writes", NULL},
    {"stm-locker", 0, PFLAG_STRING, "stm",
     "lock held during each transaction: 'stm' (no lock), 'lock-client' (client-side lock) or "
     "'lock-rpc' (the server's Lock service)",
     bench__lockers},
    {"val-size", 0, PFLAG_INT64, "8", "value size in bytes", NULL},
    {"rate", 0, PFLAG_INT64, "0", "maximum number of transactions per second (0: no limit)", NULL},
};

static const struct pflag_spec keepalive_flags[] = {
    {"total", 0, PFLAG_INT64, "10000", "total number of lease renewals", NULL},
};

static const struct pflag_spec global_flags[] = {
    {"endpoints", 0, PFLAG_STRINGS, "127.0.0.1:2379", "comma-separated gRPC endpoints", NULL},
    {"conns", 0, PFLAG_UINT64, "1",
     "number of gRPC connections; each one connects to every endpoint", NULL},
    {"clients", 0, PFLAG_UINT64, "1",
     "number of concurrent clients; each has one request in flight", NULL},
    {"precise", 0, PFLAG_BOOL, "false", "print numbers with full precision", NULL},
    {"sample", 0, PFLAG_BOOL, "false", "also print latency and throughput for each second", NULL},
    {"cert", 0, PFLAG_STRING, "", "TLS client certificate file", NULL},
    {"key", 0, PFLAG_STRING, "", "private key file for --cert", NULL},
    {"cacert", 0, PFLAG_STRING, "", "CA bundle for verifying server certificates", NULL},
    {"insecure-skip-tls-verify", 0, PFLAG_BOOL, "false", "skip verification of server certificates",
     NULL},
    {"user", 0, PFLAG_STRING, "",
     "username[:password] for authentication; prompts if the password is omitted", NULL},
    {"dial-timeout", 0, PFLAG_DURATION, "0s", "connection timeout (0: 10s)", NULL},
    {"auto-sync-interval", 0, PFLAG_DURATION, "0s",
     "interval for updating the endpoints from the member list (0: never); applies only to the "
     "watch, stm and lease-keepalive benchmarks",
     NULL},
    {"report-perfdash", 0, PFLAG_BOOL, "false",
     "also write a perfdash report to the directory $ARTIFACTS (default: _artifacts)", NULL},
};

#define FLAGS(table) .flags = (table), .flag_count = ARRAY_LEN(table)

static const struct command commands[] = {
    {.name = "put",
     .use = "put",
     .summary = "Measures writes of single keys",
     .example = "benchmark put --total=100000 --clients=100 --conns=10 --val-size=256",
     FLAGS(put_flags),
     .surplus = COMMAND_SURPLUS_WARNED,
     .run = put_run},
    {.name = "range",
     .use = "range key [end-range]",
     .summary = "Measures reads",
     .example = "benchmark range greeting --total=100000 --clients=100 --conns=10\n"
                "benchmark range config/ --prefix --consistency=s",
     FLAGS(range_flags),
     .check_args = range_args,
     .run = range_run},
    {.name = "txn-put",
     .use = "txn-put",
     .summary = "Measures transactional writes",
     .example = "benchmark txn-put --txn-ops=10 --key-space-size=1000",
     FLAGS(txn_put_flags),
     .surplus = COMMAND_SURPLUS_WARNED,
     .run = txn_put_run},
    {.name = "txn-mixed",
     .use = "txn-mixed",
     .summary = "Measures a mix of transactional reads and writes",
     .example = "benchmark txn-mixed --rw-ratio=4 --key-space-size=1000 --clients=100",
     FLAGS(mixed_flags),
     .surplus = COMMAND_SURPLUS_WARNED,
     .run = mixed_run},
    {.name = "watch",
     .use = "watch",
     .summary = "Measures watch creation and event delivery",
     .example = "benchmark watch --streams=10 --watch-per-stream=100 --put-total=10000",
     FLAGS(watch_flags),
     .surplus = COMMAND_SURPLUS_WARNED,
     .run = bench__watch_run},
    {.name = "watch-latency",
     .use = "watch-latency",
     .summary = "Measures the latency from a put to its watch event",
     .example = "benchmark watch-latency --put-rate=1000 --put-total=10000",
     FLAGS(watch_latency_flags),
     .surplus = COMMAND_SURPLUS_WARNED,
     .run = bench__watch_latency_run},
    {.name = "watch-get",
     .use = "watch-get",
     .summary = "Measures read latency while many watchers catch up on past events",
     .example = "benchmark watch-get --watchers=1000 --events=8",
     FLAGS(watch_get_flags),
     .surplus = COMMAND_SURPLUS_WARNED,
     .run = bench__watch_get_run},
    {.name = "stm",
     .use = "stm",
     .summary = "Measures software transactional memory (STM): transactions that retry on conflict",
     .example = "benchmark stm --keys=100 --clients=10 --isolation=s",
     FLAGS(stm_flags),
     .surplus = COMMAND_SURPLUS_WARNED,
     .run = bench__stm_run},
    {.name = "lease-keepalive",
     .use = "lease-keepalive",
     .summary = "Measures lease renewals",
     .example = "benchmark lease-keepalive --total=100000 --clients=100",
     FLAGS(keepalive_flags),
     .surplus = COMMAND_SURPLUS_WARNED,
     .run = bench__lease_keepalive_run},
    {.name = "help",
     .use = "help [command]",
     .summary = "Prints help about a command",
     .example = "benchmark help put",
     .run = command_help_run},
    {.name = "completion",
     .use = "completion [bash|zsh|fish|powershell]",
     .summary = "Prints a completion script for a shell",
     .example = "source <(benchmark completion bash)",
     .words = command_shells,
     .check_args = command_completion_args,
     .run = command_completion_run,
     .use_is_complete = true},
    {.name = "__complete",
     .use = "__complete [words]",
     .summary = "Returns candidates to the completion scripts",
     .run = command_complete_run,
     .is_hidden = true,
     .flags_are_raw = true},
};

const struct command bench__root = {
    .name = "benchmark",
    .use = "benchmark",
    .summary = "A benchmark tool for etcd.",
    .shared_flags = global_flags,
    .shared_flag_count = ARRAY_LEN(global_flags),
    .children = commands,
    .child_count = ARRAY_LEN(commands),
};
