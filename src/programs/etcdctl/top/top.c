/* `etcdctl top` shows the state of the members, the busiest clients and the most frequently changed prefixes.
 *
 * Each interval, a watch counts the changes by prefix, and then a survey requests the status and metrics of every
 * member. The findings are the problems that the rules of `etcdctl diagnose` derive from the surveys. On a terminal,
 * show_live() repeats this and redraws the screen; otherwise show_once() prints one interval. */
#include "base/replica_id.h"
#include "base/text/json_writer.h"
#include "cli/humanize.h"
#include "client/client_rpc.h"
#include "client/watcher.h"
#include "codec/proto/pb.h"
#include "programs/common/members.h"
#include "programs/common/output/findings.h"
#include "programs/common/output/live.h"
#include "programs/common/output/readable.h"
#include "programs/common/output/width.h"
#include "programs/common/prefixes.h"
#include "programs/etcdctl/top/clients.h"

#include "programs/etcdctl/commands.h"

static const struct pflag_spec top_flags[] = {
    {"depth", 0, PFLAG_INT64, "1",
     "group keys by this many path levels (separated by /) below the given prefix", NULL},
    {"interval", 0, PFLAG_INTERVAL, "1s", "time between updates; slow members can lengthen it",
     NULL},
    {"limit", 0, PFLAG_INT64, "20", "maximum number of prefixes and clients to show, busiest first",
     NULL},
    {"once", 0, PFLAG_BOOL, "false",
     "print statistics for one --interval and exit, instead of refreshing the display", NULL},
    {"sort", 0, PFLAG_STRING, "changes", "sort prefixes by changes, bytes or name", NULL},
};

static const char top_long[] =
    "Polls the status of every member, and counts key changes during each interval.\n"
    "LAG is the number of Raft log entries that the leader has applied and the member has not.\n"
    "FSYNC is the mean latency of WAL fsyncs. The findings are those of `etcdctl diagnose`.\n"
    "A member that does not respond is down if other members confirm that, and else unreachable.\n"
    "Members that run etcd.c also report their request latency and their busiest clients.\n"
    "On a terminal, the display refreshes after each interval until you press q or Ctrl-C.";

#define INTERVAL_MIN_NS (100 * NS_PER_MS)
#define LIMIT_MAX PREFIXES_MAX
#define NAME_COLUMNS 20 /* maximum width */
/* A member's row has 80 columns with a name of this length. Longer names displace the version. */
#define SHORT_NAME_COLUMNS 13
#define VERSION_COLUMNS 6
#define PREFIX_COLUMNS 59
#define ERROR_COLUMNS 160
/* Further findings are only counted. */
#define FINDINGS_MAX 2
/* Rates for the findings and the fsync latency are averaged over this time, or over --interval if that is longer. */
#define RATE_WINDOW_NS (10 * NS_PER_SEC)

/* Indexed by enum prefixes_order, and NULL-terminated. In the live view, typing the initial of a name selects it. */
static const char *const sort_orders[] = {"changes", "bytes", "name", NULL};

struct top {
    struct ctl *ctl;
    struct live live;    /* the full-screen view; is_over once the user closes it */
    struct slice prefix; /* whose changes are counted */
    struct slice prefix_end;
    size_t depth;
    size_t limit; /* maximum rows of prefixes and of clients */
    uint64_t interval_ns;
    enum prefixes_order order;
    struct members members;   /* the latest survey, and its diagnosis */
    struct prefixes prefixes; /* the changes of this interval */
    struct timer timer;
    bool has_timer_fired;
    struct client_watcher *watcher;
    struct client_watch *watch;
    bool has_watch;          /* the server has accepted the watch */
    bool has_watch_response; /* the server has accepted or rejected the watch */
    double seconds;          /* how long changes were counted */
    struct buf watch_error;  /* the error that ended the watch, or empty */
};

/* ---- changes --------------------------------------------------------------------------------- */

static void on_changes(struct client_watch *, const struct client_watch_update *update, void *ctx)
{
    struct top *top = ctx;
    top->has_watch_response = true;
    if (update->is_end) {
        buf_reset(&top->watch_error);
        buf_append_str(&top->watch_error, update->error);
        return;
    }
    top->has_watch = true;
    for (size_t i = 0; i < update->response->n_events; i++) {
        const Mvccpb__KeyValue *kv = update->response->events[i]->kv;
        prefixes_add(&top->prefixes, prefixes_part(pb_bytes(kv->key), top->prefix.len, top->depth),
                     kv->key.len + kv->value.len);
    }
}

static void watch_start(struct top *top)
{
    struct client_watch_options options = {
        .key = top->prefix.len == 0 ? SLICE("\0") : top->prefix,
        .range_end = top->prefix_end,
        .fragment = true,
        .created_notify = true,
    };
    top->has_watch = false;
    buf_reset(&top->watch_error);
    top->watch = client_watch_start(top->watcher, &options, on_changes, top);
}

/* Returns why no changes are counted, or an empty slice if they are. */
static struct slice watch_problem(const struct top *top)
{
    return top->watch_error.len > 0 ? buf_slice(&top->watch_error)
           : !top->has_watch        ? SLICE("no server has accepted the watch yet")
                                    : SLICE_EMPTY;
}

/* ---- output ---------------------------------------------------------------------------------- */

static const char *role_of(const struct top *top, const struct member_row *member)
{
    const struct health *cluster = &top->members.result->health;
    switch (member->health->state) {
    case HEALTH_MEMBER_NO_LEADER:
        return "no leader";
    case HEALTH_MEMBER_DOWN:
        return "down";
    case HEALTH_MEMBER_UNREACHABLE:
        return "unreachable";
    case HEALTH_MEMBER_NOT_STARTED:
        return "not started";
    case HEALTH_MEMBER_OK:
        break;
    }
    if (member->health->member->islearner) {
        return replica_id_matches(member->id) ? "replica" : "learner";
    }
    return cluster->leader == 0 ? "voter" : cluster->leader == member->id ? "leader" : "follower";
}

/* Appends the member's alarms, or the reason why there is no status. */
static void append_errors(const struct top *top, const struct member_row *member, struct buf *out)
{
    const Etcdserverpb__StatusResponse *status = member->health->status;
    if (member->health->state == HEALTH_MEMBER_UNREACHABLE) {
        bool leads = member->id != 0 && member->id == top->members.result->health.leader;
        buf_printf(out, "%snot reachable from here: ", leads ? "the leader, " : "");
    }
    buf_append_str(out, member->health->error);
    for (size_t i = 0; status != NULL && i < status->n_errors; i++) {
        buf_printf(out, "%s%s", i == 0 ? "" : ", ", status->errors[i]);
    }
}

/* Appends text on one line, padded with spaces to `columns`. */
static void show_cell(struct slice text, size_t columns, struct buf *out)
{
    struct buf cell = {0};
    readable_line(text, columns, &cell);
    buf_append_slice(out, buf_slice(&cell));
    for (size_t width = width_of(buf_slice(&cell)); width < columns; width++) {
        buf_append_byte(out, ' ');
    }
    buf_fini(&cell);
}

static void show_size(int64_t size, struct buf *out)
{
    struct buf text = {0};
    humanize_bytes(size < 0 ? 0 : (uint64_t)size, &text);
    buf_printf(out, " %7s", buf_cstr(&text));
    buf_fini(&text);
}

/* Returns the member's mean WAL fsync latency, or a negative number if it has not synced recently. */
static double fsync_seconds_of(const struct top *top, const struct member_row *member)
{
    const struct diagnosis *diagnosis = top->members.diagnosis;
    for (size_t i = 0; i < diagnosis->reading_count; i++) {
        if (diagnosis->readings[i].member_id == member->id) {
            return diagnosis->readings[i].fsync_seconds;
        }
    }
    return -1;
}

/* Appends a cell of 7 columns: milliseconds, seconds from about 10 s on, or "-" for a negative number. */
static void show_duration(double seconds, struct buf *out)
{
    if (seconds < 0) {
        buf_printf(out, " %6s", "-");
    } else if (seconds < 9.9) {
        buf_printf(out, " %4.*fms", seconds < 0.0099 ? 1 : 0, 1000 * seconds);
    } else {
        buf_printf(out, " %5.0fs", seconds);
    }
}

static void show_status(const struct top *top, const struct member_row *member, struct buf *out)
{
    const struct member_row *leader = members_leader(&top->members);
    const Etcdserverpb__StatusResponse *status = member->health->status;
    if (status == NULL || leader == NULL) {
        buf_printf(out, " %5s", "-");
    } else {
        buf_printf(out, " %5llu", (unsigned long long)members_lag(leader, member));
    }
    if (member->applied_per_sec < 0) {
        buf_printf(out, " %9s", "-");
    } else {
        buf_printf(out, " %9.1f", member->applied_per_sec);
    }
    show_duration(status == NULL ? -1 : (double)member->health->probe->took_ns / (double)NS_PER_SEC,
                  out);
    show_duration(fsync_seconds_of(top, member), out);
    if (status == NULL) {
        buf_printf(out, " %7s %7s", "-", "-");
    } else {
        show_size(status->dbsize, out);
        show_size(status->dbsizeinuse, out);
    }
}

static size_t name_columns(const struct members *members)
{
    size_t columns = sizeof("MEMBER") - 1;
    for (size_t i = 0; i < members->count; i++) {
        size_t width = width_of(slice_str(members->list[i].name));
        columns = MAX(width, columns);
    }
    return MIN(columns, NAME_COLUMNS);
}

/* Appends etcdctl's own release. The VERSION column cannot show it: that is the etcd version that a member reports,
 * which is the same for many releases of etcd.c. */
static void show_title(struct buf *out)
{
    buf_printf(out, "etcdctl top, from etcd.c %s\n", cli_release);
}

static void show_members(const struct top *top, struct buf *out)
{
    size_t columns = name_columns(&top->members);
    bool has_version = columns <= SHORT_NAME_COLUMNS;
    show_cell(SLICE("MEMBER"), columns, out);
    buf_printf(out, "  %-11s %5s %9s %6s %6s %7s %7s%s\n", "ROLE", "LAG", "APPLIED/S", "RTT",
               "FSYNC", "SIZE", "IN USE", has_version ? " VERSION" : "");
    for (size_t i = 0; i < top->members.count; i++) {
        const struct member_row *member = &top->members.list[i];
        const Etcdserverpb__StatusResponse *status = member->health->status;
        show_cell(slice_str(member->name), columns, out);
        buf_printf(out, "  %-11s", role_of(top, member));
        show_status(top, member, out);
        if (has_version) {
            buf_append_byte(out, ' ');
            readable_line(slice_str(status == NULL ? "-" : status->version), VERSION_COLUMNS, out);
        }
        buf_append_byte(out, '\n');
        struct buf errors = {0};
        append_errors(top, member, &errors);
        if (errors.len > 0) {
            findings_wrap("  ", buf_cstr(&errors), out);
        }
        buf_fini(&errors);
    }
}

static enum health_state state_of(const struct top *top)
{
    return diagnosis_state(top->members.diagnosis, &top->members.result->health);
}

static const char *state_text(const struct top *top)
{
    if (state_of(top) == HEALTH_HEALTHY && top->members.diagnosis->lacks_metrics) {
        return "has a leader, but no /metrics show its health";
    }
    return state_of(top) == HEALTH_NO_LEADER ? "no leader" : health_state_name(state_of(top));
}

/* Appends the cluster's state, the first findings, and the failure tolerance. */
static void show_cluster(const struct top *top, struct buf *out)
{
    const struct health *health = &top->members.result->health;
    struct arena arena;
    arena_init(&arena);
    const struct diagnosis merged = findings_merge(&arena, top->members.diagnosis);
    const struct diagnosis *diagnosis = &merged;
    struct buf line = {0};
    size_t shown = 0;
    buf_printf(&line, "cluster: %s%s%s", state_text(top), health->note[0] == 0 ? "" : "; ",
               health->note);
    buf_append_byte(out, '\n');
    findings_wrap("", buf_cstr(&line), out);
    buf_fini(&line);
    for (; shown < diagnosis->finding_count && shown < FINDINGS_MAX; shown++) {
        findings_print_headline(&diagnosis->findings[shown], out);
    }
    if (shown < diagnosis->finding_count) {
        size_t more = diagnosis->finding_count - shown;
        buf_printf(out, "%zu more finding%s; ", more, more == 1 ? "" : "s");
    }
    if (diagnosis->unchecked_count > 0) {
        buf_printf(out, "rules not checked: %zu; ", findings_unchecked_rules(diagnosis));
    }
    buf_append_str(out, shown + diagnosis->unchecked_count > 0 ? "see etcdctl diagnose\n" : "");
    arena_fini(&arena);
    if (health->tolerance != NULL) {
        members_print_tolerance(health->tolerance, out);
    }
}

static void show_prefix_row(const struct top *top, uint64_t changes, uint64_t bytes,
                            struct slice name, struct buf *out)
{
    struct buf size = {0};
    double seconds = top->seconds > 0 ? top->seconds : 1;
    humanize_bytes((uint64_t)((double)bytes / seconds), &size);
    buf_printf(out, "%9.1f  %7s  ", (double)changes / seconds, buf_cstr(&size));
    buf_fini(&size);
    readable_line(name, PREFIX_COLUMNS, out);
    buf_append_byte(out, '\n');
}

static void show_prefixes(const struct top *top, struct buf *out)
{
    const struct prefixes *prefixes = &top->prefixes;
    uint64_t others = prefixes->total;
    uint64_t other_bytes = prefixes->total_bytes;
    if (watch_problem(top).len > 0) {
        buf_append_str(out, "\nChanges are not counted: ");
        readable_line(watch_problem(top), ERROR_COLUMNS, out);
        buf_append_byte(out, '\n');
        return;
    }
    buf_append_str(out, "\nCHANGES/S  BYTES/S  PREFIX\n");
    for (size_t i = 0; i < prefixes->count && i < top->limit; i++) {
        const struct prefix_changes *row = &prefixes->rows[i];
        others -= row->changes;
        other_bytes -= row->bytes;
        show_prefix_row(top, row->changes, row->bytes, buf_slice(&row->prefix), out);
    }
    if (others > 0) {
        show_prefix_row(top, others, other_bytes, SLICE("(others)"), out);
    }
    show_prefix_row(top, prefixes->total, prefixes->total_bytes, SLICE("(total)"), out);
}

static void json_member(const struct top *top, const struct member_row *member, struct buf *out)
{
    const struct member_row *leader = members_leader(&top->members);
    const Etcdserverpb__StatusResponse *status = member->health->status;
    struct buf errors = {0};
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    readable_member(&json, "name", slice_str(member->name));
    json_put_id(&json, "id", member->id);
    json_put_str(&json, "role", role_of(top, member));
    json_put_str(&json, "state", health_member_state_name(member->health->state));
    if (status != NULL) {
        if (leader != NULL) {
            json_put_u64(&json, "lag", members_lag(leader, member));
        }
        if (member->applied_per_sec >= 0) {
            json_put_fixed(&json, "applied_per_second", member->applied_per_sec, 1);
        }
        json_put_fixed(&json, "answer_seconds",
                       (double)member->health->probe->took_ns / (double)NS_PER_SEC, 6);
        json_put_i64(&json, "size", status->dbsize);
        json_put_i64(&json, "in_use", status->dbsizeinuse);
        if (fsync_seconds_of(top, member) >= 0) {
            json_put_fixed(&json, "fsync_seconds", fsync_seconds_of(top, member), 6);
        }
        readable_member(&json, "version", slice_str(status->version));
        clients_json_latencies(member, &json);
    }
    append_errors(top, member, &errors);
    if (errors.len > 0) {
        readable_member(&json, "errors", buf_slice(&errors));
    }
    buf_fini(&errors);
    json_end(&json);
}

static void show_json(const struct top *top, struct buf *out)
{
    const struct prefixes *prefixes = &top->prefixes;
    const struct health *health = &top->members.result->health;
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_open_array(&json, "members");
    for (size_t i = 0; i < top->members.count; i++) {
        json_member(top, &top->members.list[i], json_slot(&json, nullptr));
    }
    json_close(&json);
    json_put_str(&json, "state", health_state_name(state_of(top)));
    members_json_cluster(health, &json);
    diagnosis_json(top->members.diagnosis, json_slot(&json, "diagnosis"));
    clients_json(&top->members, top->limit, &json);
    if (watch_problem(top).len > 0) {
        readable_member(&json, "changes_error", watch_problem(top));
    } else {
        json_put_fixed(&json, "seconds", top->seconds, 3);
        json_put_u64(&json, "changes", prefixes->total);
        json_open_array(&json, "prefixes");
        for (size_t i = 0; i < prefixes->count && i < top->limit; i++) {
            json_open_object(&json, nullptr);
            readable_member(&json, "prefix", buf_slice(&prefixes->rows[i].prefix));
            json_put_u64(&json, "changes", prefixes->rows[i].changes);
            json_put_u64(&json, "bytes", prefixes->rows[i].bytes);
            json_close(&json);
        }
        json_close(&json);
    }
    json_end_line(&json);
}

/* ---- rounds ---------------------------------------------------------------------------------- */

static void on_wait_timer(struct timer *timer)
{
    CONTAINER_OF(timer, struct top, timer)->has_timer_fired = true;
}

/* Runs the event loop until the deadline, until *is_done is set, or until the user closes the view. */
static void wait_until(struct top *top, mono_ns deadline, const bool *is_done)
{
    top->has_timer_fired = false;
    timer_init(&top->timer, on_wait_timer);
    timer_start(top->ctl->loop, &top->timer, deadline);
    while (!top->has_timer_fired && !top->live.is_over && !*is_done) {
        live_turn(&top->live);
    }
    timer_stop(top->ctl->loop, &top->timer);
}

static void survey_members(struct top *top, uint64_t timeout_ns)
{
    members_start_survey(&top->members, timeout_ns);
    while (!members_is_idle(&top->members) && !top->live.is_over) {
        live_turn(&top->live);
    }
}

/* Applies the sort order that the user has typed, if any. */
static void apply_typed_key(struct top *top)
{
    for (size_t i = 0; i < ARRAY_LEN(sort_orders) - 1; i++) {
        if (top->live.key == sort_orders[i][0]) {
            top->order = (enum prefixes_order)i;
        }
    }
    top->live.key = 0;
}

/* Counts changes for one interval, and then surveys the members. */
static void sample_interval(struct top *top, uint64_t timeout_ns)
{
    static const bool never = false;
    mono_ns since = env_now_mono(top->ctl->env);
    prefixes_reset(&top->prefixes);
    wait_until(top, since + top->interval_ns, &never);
    survey_members(top, timeout_ns);
    top->seconds = (double)(env_now_mono(top->ctl->env) - since) / (double)NS_PER_SEC;
    apply_typed_key(top);
    prefixes_sort(&top->prefixes, top->order);
}

/* Surveys the cluster until a member responds or --command-timeout has passed. */
static int wait_for_first_response(struct top *top, uint64_t timeout_ns)
{
    mono_ns deadline = ctl__deadline(top->ctl);
    for (;;) {
        members_start_survey(&top->members, timeout_ns);
        while (!members_is_idle(&top->members)) {
            loop_turn(top->ctl->loop, true);
        }
        const struct survey_result *result = top->members.result;
        if (result->health.state != HEALTH_UNKNOWN) {
            return CTL_OK;
        }
        bool may_recover =
            result->status == GRPC_UNAVAILABLE || result->status == GRPC_DEADLINE_EXCEEDED;
        timeout_ns = top->ctl->command_timeout_ns;
        if (!may_recover || env_now_mono(top->ctl->env) >= deadline) {
            return ctl__fail_text(top->ctl, CTL_ERROR, slice_str(result->error));
        }
        ctl__sleep(top->ctl, INTERVAL_MIN_NS);
    }
}

static void show_once(struct top *top)
{
    uint64_t timeout_ns = top->ctl->command_timeout_ns;
    /* Wait until the watch is established, unless there is no leader: no server accepts it then. */
    top->has_watch_response =
        top->has_watch_response || top->members.result->health.state == HEALTH_NO_LEADER;
    wait_until(top, ctl__deadline(top->ctl), &top->has_watch_response);
    sample_interval(top, timeout_ns);
    if (top->ctl->printer.format == PRINT_JSON) {
        show_json(top, &top->ctl->out);
    } else {
        show_members(top, &top->ctl->out);
        clients_show_latencies(&top->members, &top->ctl->out);
        show_cluster(top, &top->ctl->out);
        clients_show(&top->members, top->limit, &top->ctl->out);
        show_prefixes(top, &top->ctl->out);
        buf_append_byte(&top->ctl->out, '\n');
        show_title(&top->ctl->out); /* last, because scripts count the rows from the top */
    }
}

/* Rows of the prefix table that are not prefixes: a blank line, the title, others and total. */
#define PREFIX_FRAME_ROWS 4
/* Rows of the client table that are not clients: a blank line and the title. */
#define CLIENT_FRAME_ROWS 2

/* With more free rows than this, one client and one prefix fit. */
#define TABLE_ROWS_MIN (PREFIX_FRAME_ROWS + CLIENT_FRAME_ROWS + 1)

static size_t count_rows(const struct buf *text)
{
    size_t rows = 0;
    for (size_t i = 0; i < text->len; i++) {
        rows += text->data[i] == '\n';
    }
    return rows;
}

/* Returns the rows that remain in the window below `text`, after reserving `others` rows. */
static size_t free_rows(const struct top *top, const struct buf *text, size_t others)
{
    size_t rows = live_rows(&top->live);
    size_t taken = others + count_rows(text);
    return rows > taken ? rows - taken : 0;
}

/* Redraws the live view, with as many of its sections and rows as the window holds. */
static void draw(struct top *top)
{
    struct buf text = {0};
    struct buf cluster = {0};
    struct buf latencies = {0};
    size_t limit = top->limit;
    show_title(&text);
    show_members(top, &text);
    /* In a small window, the latencies are dropped first, and then the findings, to leave space for the prefixes. */
    show_cluster(top, &cluster);
    clients_show_latencies(&top->members, &latencies);
    if (free_rows(top, &text, count_rows(&cluster) + count_rows(&latencies) + TABLE_ROWS_MIN) > 0) {
        buf_append_slice(&text, buf_slice(&latencies));
    }
    if (free_rows(top, &text, count_rows(&cluster) + PREFIX_FRAME_ROWS - 1) > 0) {
        buf_append_slice(&text, buf_slice(&cluster));
    }
    buf_fini(&cluster);
    buf_fini(&latencies);
    /* Clients and prefixes share what is left. */
    size_t rows_left = free_rows(top, &text, PREFIX_FRAME_ROWS + CLIENT_FRAME_ROWS) / 2;
    if (rows_left > 0) {
        clients_show(&top->members, MIN(rows_left, limit), &text);
    }
    rows_left = free_rows(top, &text, PREFIX_FRAME_ROWS);
    /* Lower the limit for this call only. */
    top->limit = MIN(rows_left, limit);
    show_prefixes(top, &text);
    top->limit = limit;
    live_draw(&top->live, buf_slice(&text));
    buf_fini(&text);
}

/* An unresponsive member delays the view by at most this long, or by one interval if that is longer. */
#define LIVE_TIMEOUT_NS NS_PER_SEC

static void show_live(struct top *top)
{
    uint64_t timeout_ns = MAX(top->interval_ns, LIVE_TIMEOUT_NS);
    draw(top);
    while (!top->live.is_over) {
        sample_interval(top, timeout_ns);
        draw(top);
        if (top->watch_error.len > 0) { /* for example, compacted while the servers were down */
            client_watch_free(&top->watch);
            watch_start(top);
        }
    }
}

/* ---- the command ----------------------------------------------------------------------------- */

static int read_flags(struct top *top, const struct command_call *call)
{
    int64_t depth = pflag_i64(call->flags, "depth");
    int64_t limit = pflag_i64(call->flags, "limit");
    int64_t interval = pflag_i64(call->flags, "interval");
    if (pflag_narg(call->flags) > 1 || depth < 1 || limit < 1 || limit > LIMIT_MAX ||
        interval < (int64_t)INTERVAL_MIN_NS) {
        return ctl__fail(top->ctl, CTL_BAD_ARGS,
                         "top takes at most one prefix, a --depth of at least 1, a --limit from 1 "
                         "to %d, and an --interval of at least 100ms",
                         LIMIT_MAX);
    }
    top->depth = (size_t)depth;
    top->limit = (size_t)limit;
    top->interval_ns = (uint64_t)interval;
    const char *order = pflag_str(call->flags, "sort");
    while (sort_orders[top->order] != NULL && strcmp(sort_orders[top->order], order) != 0) {
        top->order++;
    }
    if (sort_orders[top->order] == NULL) {
        return ctl__fail(top->ctl, CTL_BAD_ARGS, "--sort must be changes, bytes or name");
    }
    if (pflag_narg(call->flags) > 0) {
        top->prefix = slice_str(pflag_arg(call->flags, 0));
    }
    top->prefix_end = client_prefix_end(&top->ctl->arena, top->prefix);
    return CTL_OK;
}

static int top_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct top top = {.ctl = ctl, .live = {.ctl = ctl}};
    int code = read_flags(&top, call);
    code = code == CTL_OK ? ctl__setup(ctl, call) : code;
    if (code != CTL_OK) {
        return code;
    }
    if (ctl->printer.format != PRINT_JSON && ctl->printer.format != PRINT_SIMPLE) {
        return ctl__shown(ctl, ERR_UNSUPPORTED);
    }
    bool is_once = pflag_bool(call->flags, "once") || ctl->printer.format == PRINT_JSON;
    prefixes_init(&top.prefixes, env_random_u64(ctl->env));
    code = members_open(&top.members, ctl, true, MAX(top.interval_ns, RATE_WINDOW_NS));
    if (code == CTL_OK) {
        /* The watch starts first, on a given endpoint: an advertised URL may lead to another cluster. */
        top.watcher = client_watcher_new(members_client(&top.members), true);
        watch_start(&top);
        const struct terminal *terminal = ctl->terminal;
        bool is_live_view =
            !is_once && terminal->take_keys != NULL && terminal->rows(terminal->ctx) > 0;
        code =
            wait_for_first_response(&top, is_live_view ? LIVE_TIMEOUT_NS : ctl->command_timeout_ns);
    }
    if (code == CTL_OK) {
        if (!is_once && live_open(&top.live, ctl)) {
            show_live(&top);
            live_close(&top.live);
        } else {
            show_once(&top);
        }
    }
    client_watch_free(&top.watch);
    client_watcher_free(&top.watcher);
    members_close(&top.members);
    prefixes_fini(&top.prefixes);
    buf_fini(&top.watch_error);
    return code;
}

const struct command ctl__top_command = {
    .name = "top",
    .group = GROUP_OBSERVE,
    .is_extra = true,
    .use = "top [options] [prefix]",
    .summary = "Shows member activity and the most frequently changed prefixes",
    .example = "etcdctl top\n"
               "etcdctl top --once\n"
               "etcdctl top --interval=10s --depth=2\n"
               "etcdctl top /registry -w json",
    .long_text = top_long,
    FLAGS(top_flags),
    .run = top_run,
};
