/* The table of rules (limits and quotas): a cache of the keys under RULE_PREFIX, with their metrics and log lines.
 *
 * The state machine reports every change of those keys, and every snapshot that it installs. That marks the table as
 * stale, and rules__refresh() reloads it before its next use. A rule whose key has the same revision keeps its
 * accounts (accounts.c), so changing one rule does not reset the usage under another. A changed or deleted rule is
 * "retired": it leaves the table, but lives on while requests or streams reference it. */
#include "api/limits/limits_priv.h"

#include "codec/proto/pb.h"

#include "etcdc.pb-c.h"

#include <inttypes.h>
#include <stdlib.h>

#define LOG_INTERVAL_NS (60 * NS_PER_SEC)
/* The rules beyond this many series, in key order, are counted under the labels "other", and have no gauge. */
#define SERIES_MAX 512

/* ---- metrics --------------------------------------------------------------------------------- */

/* The name, help and type that all series of one Prometheus metric share. */
struct metric_desc {
    const char *name;
    const char *help;
    bool is_gauge;
};

static const struct metric_desc limit_exceeded = {
    "etcdc_limit_exceeded_total",
    "Requests that a limit rejected and watch streams that it delayed, or would have in report "
    "mode.",
    false};
static const struct metric_desc limit_delayed = {
    "etcdc_limit_delayed_total",
    "Requests, new watchers and parts of snapshots that a rate limit delayed.", false};
static const struct metric_desc quota_exceeded = {
    "etcdc_quota_exceeded_total", "Writes that a quota rejected, or would have in report mode.",
    false};
static const struct metric_desc quota_used = {"etcdc_quota_used_ratio",
                                              "Usage of a key prefix divided by its quota.", true};
static const struct metric_desc share_used = {
    "etcdc_quota_share_used_ratio",
    "Space of a key prefix in the database, with its history, divided by its share.", true};

static struct metric *add_series(struct limit_state *state, const struct metric_desc *metric_desc,
                                 const char *limit, bool is_report_only, struct slice rule)
{
    struct buf labels = {0};
    buf_printf(&labels, "limit=\"%s\",mode=\"%s\",rule=\"", limit,
               is_report_only ? "report" : "enforce");
    metrics_escape(rule, &labels);
    buf_append_byte(&labels, '"');
    struct metric *metric = (metric_desc->is_gauge ? metrics_gauge : metrics_counter)(
        state->series, metric_desc->name, metric_desc->help, buf_cstr(&labels));
    state->series_count++;
    buf_fini(&labels);
    return metric;
}

static struct metric *other_series(struct limit_state *state, const struct metric_desc *metric_desc,
                                   bool is_report_only)
{
    return add_series(state, metric_desc, "other", is_report_only, SLICE("other"));
}

/* Points all counters of the rule at the shared series labeled "other", and detaches its gauges. */
static void count_as_other(struct loaded_rule *loaded)
{
    const struct limit_state *state = loaded->state;
    struct metric *const *others =
        loaded->rule.scope == RULE_QUOTA ? state->other_quotas : state->other_limits;
    for (size_t i = 0; i < RULE_BOUND_COUNT; i++) {
        loaded->exceeded[i] = others[loaded->rule.is_report_only];
        loaded->used[i] = NULL;
    }
    loaded->quota.share.used = NULL;
    for (size_t i = 0; i < ARRAY_LEN(loaded->delayed); i++) {
        loaded->delayed[i] = state->other_delayed;
    }
}

/* Gives the rule a series of its own in series[bound], unless SERIES_MAX is reached. */
static void add_own_series(struct loaded_rule *loaded, const struct metric_desc *metric_desc,
                           enum rule_bound bound, struct metric **series)
{
    if (loaded->state->series_count < SERIES_MAX) {
        series[bound] = add_series(loaded->state, metric_desc, rule_bound_field(bound),
                                   loaded->rule.is_report_only, buf_slice(&loaded->name));
    }
}

static void add_rule_series(struct loaded_rule *loaded)
{
    const struct rule *rule = &loaded->rule;
    bool is_quota = rule->scope == RULE_QUOTA;
    count_as_other(loaded);
    for (enum rule_bound bound = 0; bound < RULE_BOUND_COUNT; bound++) {
        if (!rule_has(rule, bound)) {
            continue;
        }
        add_own_series(loaded, is_quota ? &quota_exceeded : &limit_exceeded, bound,
                       loaded->exceeded);
        if (bound < ARRAY_LEN(loaded->delayed) && !rule->is_report_only) {
            add_own_series(loaded, &limit_delayed, bound, loaded->delayed);
        }
        if (is_quota) {
            add_own_series(loaded, &quota_used, bound, loaded->used);
        }
    }
}

/* Rebuilds all series from the table. The old group is freed last, so a series that is in both groups keeps its
 * value and address. */
static void rebuild_series(struct limit_state *state)
{
    struct metrics *old = state->series;
    state->series = metrics_group_new(state->metrics);
    state->series_count = 0;
    for (int is_report_only = 0; is_report_only <= 1; is_report_only++) {
        state->other_limits[is_report_only] = other_series(state, &limit_exceeded, is_report_only);
        state->other_quotas[is_report_only] = other_series(state, &quota_exceeded, is_report_only);
    }
    state->other_delayed = other_series(state, &limit_delayed, false);
    /* Register both gauges, so that they are exported even without a quota. */
    (void)other_series(state, &quota_used, false);
    (void)other_series(state, &share_used, false);
    for (size_t i = 0; i < state->all.count; i++) {
        if (state->all.items[i]->error == NULL) {
            add_rule_series(state->all.items[i]);
        }
    }
    const struct rule_list *quotas = &state->of[RULE_QUOTA];
    for (size_t i = 0; i < quotas->count && state->series_count < SERIES_MAX; i++) {
        struct loaded_rule *rule = quotas->items[i];
        if (rule->quota.share.bytes > 0) {
            rule->quota.share.used =
                add_series(state, &share_used, rule_bound_field(RULE_MAX_BYTES), false,
                           buf_slice(&rule->name));
        }
    }
    metrics_free(&old);
}

static void set_used(const struct loaded_rule *loaded, struct key_count usage)
{
    for (enum rule_bound bound = RULE_MAX_BYTES; bound <= RULE_MAX_KEYS; bound++) {
        double used = (double)(bound == RULE_MAX_KEYS ? usage.keys : usage.wire_bytes);
        uint64_t max = loaded->rule.max[bound];
        if (loaded->used[bound] != NULL) {
            metric_set(loaded->used[bound], used / (double)(max > 0 ? max : 1));
        }
    }
}

/* Updates the usage gauges when the metrics are scraped. */
static void collect_usage(void *ctx)
{
    const struct rule_list *quotas = &((struct limit_state *)ctx)->of[RULE_QUOTA];
    shares__measure(ctx);
    for (size_t i = 0; i < quotas->count; i++) {
        const struct share *share = &quotas->items[i]->quota.share;
        set_used(quotas->items[i], quotas__usage(quotas->items[i]));
        if (share->used != NULL) {
            metric_set(share->used,
                       (double)footprint_total(share->footprint) / (double)share->bytes);
        }
    }
}

static void log_exceeded(struct loaded_rule *rule, enum rule_bound bound,
                         const struct caller *caller)
{
    mono_ns now = loop_now(rule->state->loop);
    if (now >= rule->next_log) {
        rule->next_log = now + LOG_INTERVAL_NS;
        LOG_WARN(server_log(rule->state->server), "a client exceeds a limit or a quota",
                 log_slice("rule", buf_slice(&rule->name)),
                 log_str("limit", rule_bound_flag(bound)), log_u64("max", rule->rule.max[bound]),
                 log_bool("report-only", rule->rule.is_report_only),
                 log_slice("user", caller_name(caller)),
                 log_str("remote", caller->origin->address));
    }
}

void rules__count_exceeded(struct loaded_rule *rule, enum rule_bound bound,
                           const struct caller *caller)
{
    metric_add(rule->exceeded[bound], 1);
    log_exceeded(rule, bound, caller);
}

void rules__count_delay(struct loaded_rule *rule, enum rule_bound bound,
                        const struct caller *caller)
{
    ASSERT(bound < ARRAY_LEN(rule->delayed));
    metric_add(rule->delayed[bound], 1);
    log_exceeded(rule, bound, caller);
}

/* Counts the rejection and writes the client's error message. client_error_is_throttle() parses this message. */
void rules__reject(struct loaded_rule *rule, enum rule_bound bound, const struct caller *caller,
                   struct errbuf *why)
{
    rules__count_exceeded(rule, bound, caller);
    (void)errf(why, ERR_AGAIN, "etcdserver: limit exceeded: %s=%" PRIu64 " (%s)",
               rule_bound_flag(bound), rule->rule.max[bound], buf_cstr(&rule->name));
}

/* ---- one rule -------------------------------------------------------------------------------- */

struct loaded_rule *rules__ref(struct loaded_rule *rule)
{
    ASSERT(rule->refs > 0);
    rule->refs++;
    return rule;
}

void rules__unref(struct loaded_rule **rule)
{
    struct loaded_rule *loaded = *rule;
    *rule = NULL;
    ASSERT(loaded->refs > 0);
    if (--loaded->refs == 0) {
        quotas__fini(loaded);
        map_fini(&loaded->accounts);
        buf_fini(&loaded->key);
        buf_fini(&loaded->name);
        mem_free(loaded->error);
        mem_free(loaded);
    }
}

static void retire_rule(struct loaded_rule *rule)
{
    count_as_other(rule); /* Requests and streams may hold it for longer than its series last. */
    accounts__retire(rule);
    rules__unref(&rule);
}

/* Truncates a key that is too long for a rule. The result keeps its sort order, and still parses as too long. */
static struct slice bounded_key(struct slice key)
{
    const size_t len_max = 2 * (size_t)RULE_SUBJECT_MAX;
    return slice_of(key.data, MIN(key.len, len_max));
}

/* Reads the rule's value from the store, and parses it into loaded->rule. */
static FALLIBLE read_rule(struct mvcc_read *read, const struct key_version *version,
                          struct loaded_rule *loaded, struct errbuf *why)
{
    const struct log *log = server_log(loaded->state->server);
    struct mvcc_row row;
    if (version->row_len > 2 * (RULE_SUBJECT_MAX + RULE_VALUE_MAX)) {
        return errf(why, ERR_INVALID, "the key or the value is too long");
    }
    if (mvcc_row_parse(mvcc_read_row(read, version->mod, version->row_len), &row) != ERR_OK) {
        return errf(why, ERR_INVALID, "the stored record is invalid");
    }
    TRY(rule_parse(buf_slice(&loaded->key), row.value, row.lease, &loaded->rule, why));
    rule_write_name(&loaded->rule, &loaded->name);
    LOG_INFO(log, "loaded a limit or a quota", log_slice("rule", buf_slice(&loaded->name)),
             log_slice("value", row.value), log_i64("revision", version->mod.main));
    return ERR_OK;
}

/* Returns a new table entry for a key. An invalid rule gets an entry too, with `error` set. */
static struct loaded_rule *load_rule(struct limit_state *state, struct mvcc_read *read,
                                     const struct key_version *version)
{
    struct loaded_rule *loaded = NEW(struct loaded_rule);
    struct errbuf why;
    loaded->refs = 1;
    loaded->state = state;
    loaded->mod = version->mod;
    buf_append_slice(&loaded->key, bounded_key(version->key));
    map_init(&loaded->accounts);
    list_init(&loaded->account_list);
    if (read_rule(read, version, loaded, &why) != ERR_OK) {
        loaded->error = mem_strdup(why.text);
        LOG_WARN(server_log(state->server), "ignoring an invalid limit or quota",
                 log_slice("key", buf_slice(&loaded->key)), log_error(why.text));
        return loaded;
    }
    if (loaded->rule.scope == RULE_QUOTA) {
        quotas__init(loaded);
    }
    return loaded;
}

/* ---- the table ------------------------------------------------------------------------------- */

static void list_fini(struct rule_list *list)
{
    mem_free((void *)list->items);
    *list = (struct rule_list){0};
}

static struct rule_list list_with_capacity(size_t count)
{
    return (struct rule_list){.items = count == 0 ? NULL : mem_array(count, sizeof(void *))};
}

static void retire_deleted(struct loaded_rule *rule)
{
    LOG_INFO(server_log(rule->state->server), "removed a limit or a quota",
             log_slice("key", buf_slice(&rule->key)));
    retire_rule(rule);
}

/* One step of merging the old table with the stored keys, both in key order. Advances *old_index past version->key,
 * and retires the deleted or changed rules on the way. Returns the old rule if the key is unchanged, else NULL. */
static struct loaded_rule *take_unchanged(const struct rule_list *old, size_t *old_index,
                                          const struct key_version *version)
{
    while (*old_index < old->count) {
        struct loaded_rule *rule = old->items[*old_index];
        int order = slice_cmp(buf_slice(&rule->key), bounded_key(version->key));
        if (order > 0) {
            break;
        }
        ++*old_index;
        if (order < 0) {
            retire_deleted(rule);
        } else if (revision_cmp(rule->mod, version->mod) != 0) {
            retire_rule(rule);
        } else {
            return rule;
        }
    }
    return NULL;
}

/* Rebuilds state->all from the store. The read sees whole revisions, also while a large Txn is half applied. */
static void read_table(struct limit_state *state)
{
    const struct key_range keys = key_range_of(SLICE(RULE_PREFIX), SLICE(RULE_PREFIX_END));
    struct mvcc *store = state->machine->mvcc;
    struct rule_list old = state->all;
    size_t old_index = 0;
    struct mvcc_read read;
    struct key_version version;
    enum err err = mvcc_read_open(store, &keys, 0, &read);
    ASSERT(err == ERR_OK); /* The current revision is never compacted. */
    state->all = list_with_capacity(RULES_MAX);
    while (state->all.count < RULES_MAX && mvcc_read_key(&read, &version, NULL)) {
        struct loaded_rule *rule = take_unchanged(&old, &old_index, &version);
        state->all.items[state->all.count++] =
            rule != NULL ? rule : load_rule(state, &read, &version);
    }
    mvcc_read_close(&read);
    for (; old_index < old.count; old_index++) {
        retire_deleted(old.items[old_index]);
    }
    list_fini(&old);
    uint64_t stored = mvcc_count(store, &keys, 0).keys;
    state->keys_over_max = stored > RULES_MAX ? stored - RULES_MAX : 0;
    if (state->keys_over_max > 0) {
        LOG_WARN(server_log(state->server), "ignoring limits and quotas beyond the maximum number",
                 log_u64("ignored", state->keys_over_max), log_u64("max", RULES_MAX));
    }
}

static int narrowest_first(const void *left, const void *right)
{
    const struct rule *a = &(*(struct loaded_rule *const *)left)->rule;
    const struct rule *b = &(*(struct loaded_rule *const *)right)->rule;
    if (a->range.bits != b->range.bits) {
        return a->range.bits > b->range.bits ? -1 : 1;
    }
    return slice_cmp(a->subject, b->subject);
}

/* Rebuilds the per-scope lists state->of[] from state->all. Returns the number of valid rules. */
static size_t sort_by_scope(struct limit_state *state)
{
    size_t valid = 0;
    for (enum rule_scope scope = 0; scope < RULE_SCOPE_COUNT; scope++) {
        struct rule_list *list = &state->of[scope];
        list_fini(list);
        *list = list_with_capacity(state->all.count);
        for (size_t i = 0; i < state->all.count; i++) {
            struct loaded_rule *rule = state->all.items[i];
            if (rule->error == NULL && rule->rule.scope == scope) {
                list->items[list->count++] = rule;
            }
        }
        valid += list->count;
    }
    if (state->of[RULE_ADDRESS].count > 1) {
        qsort((void *)state->of[RULE_ADDRESS].items, state->of[RULE_ADDRESS].count, sizeof(void *),
              narrowest_first);
    }
    quotas__link(&state->of[RULE_QUOTA]);
    return valid;
}

/* Recomputes limits.is_active. Limits stay active after the last rule is deleted, because new writes must not
 * overtake delayed ones. */
void rules__update_is_active(struct limit_state *state)
{
    state->limits->is_active = state->is_stale || state->all.count > 0 || state->wait_count > 0 ||
                               state->pacing.waiting_count > 0;
}

bool rules__refresh(struct limit_state *state)
{
    if (state->is_stale) {
        state->is_stale = false;
        read_table(state);
        size_t valid = sort_by_scope(state);
        shares__divide(state);
        rebuild_series(state);
        metric_set(state->overcommitted, state->shares.is_overcommitted);
        metric_set(state->active_count, (double)valid);
        metric_set(state->ignored_count, (double)(state->all.count - valid + state->keys_over_max));
        rules__update_is_active(state);
        state->seed = state->seed != 0 ? state->seed : env_random_u64(state->env);
        streams__rules_changed(state);
        waits__rules_changed(state);
    }
    return state->limits->is_active;
}

static void reload(struct task *task)
{
    (void)rules__refresh(CONTAINER_OF(task, struct limit_state, reload));
}

/* Marks the table as stale and schedules a reload, unless it is empty and the store has no rules either. */
static void rules_changed(void *ctx)
{
    struct limit_state *state = ctx;
    const struct key_range keys = key_range_of(SLICE(RULE_PREFIX), SLICE(RULE_PREFIX_END));
    if (state->all.count > 0 || mvcc_count(state->machine->mvcc, &keys, 0).keys > 0) {
        state->is_stale = true;
        rules__update_is_active(state);
        loop_task_add(state->loop, LOOP_STEP, &state->reload);
    }
}

void rules__init(struct limit_state *state)
{
    static const char help[] = "Stored limits and quotas. An invalid one is ignored.";
    task_init(&state->reload, reload);
    rebuild_series(state);
    state->active_count = metrics_gauge(state->metrics, "etcdc_rules", help, "state=\"active\"");
    state->ignored_count = metrics_gauge(state->metrics, "etcdc_rules", help, "state=\"ignored\"");
    state->overcommitted = metrics_gauge(
        state->metrics, "etcdc_quota_overcommitted",
        "1 if the quotas of key prefixes sum to more than an eighth of --quota-backend-bytes.", "");
    metrics_on_collect(state->metrics, collect_usage, state);
    machine_on_rule_change(state->machine, rules_changed, state);
    rules_changed(state);
}

void rules__fini(struct limit_state *state)
{
    loop_task_remove(&state->reload);
    for (size_t i = 0; i < state->all.count; i++) {
        retire_rule(state->all.items[i]);
    }
    list_fini(&state->all);
    for (enum rule_scope scope = 0; scope < RULE_SCOPE_COUNT; scope++) {
        list_fini(&state->of[scope]);
    }
    metrics_free(&state->series);
}

struct loaded_rule *rules__floor(const struct rule_list *list, struct slice subject)
{
    size_t low = 0;
    size_t high = list->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (slice_cmp(list->items[middle]->rule.subject, subject) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low == 0 ? NULL : list->items[low - 1];
}

/* Returns true if the rule may be shown. Without a viewer, all are. A viewer sees only the quotas whose whole prefix
 * it may read or write. */
static bool is_visible(const struct loaded_rule *rule, const struct identity *viewer)
{
    if (viewer == NULL || rule->rule.scope != RULE_QUOTA) {
        return viewer == NULL;
    }
    /* "\0": as a key, the first key; as a range end, no end */
    const struct slice zero = slice_of("", 1);
    const struct key_range *keys = &rule->quota.range;
    struct slice from = keys->from.len > 0 ? keys->from : zero;
    struct slice end = keys->kind == KEY_SPAN ? keys->end : zero;
    struct machine *machine = rule->state->machine;
    return permit_keys_recheck(machine, viewer, AUTH_READ, from, end) == STATUS_OK ||
           permit_keys_recheck(machine, viewer, AUTH_WRITE, from, end) == STATUS_OK;
}

static void write_quota_status(const struct loaded_rule *rule, struct arena *arena,
                               Etcdcpb__RuleStatus *out)
{
    struct key_count usage = quotas__usage(rule);
    struct buf value = {0};
    rule_write_value(&rule->rule, &value);
    out->value = pb_binary(slice_of(arena_dup(arena, value.data, value.len), value.len));
    out->used_bytes = usage.wire_bytes;
    out->used_keys = usage.keys;
    out->stored_bytes = footprint_total(rule->quota.share.footprint);
    out->share_bytes = rule->quota.share.bytes;
    buf_fini(&value);
}

void limits_write_rules(struct limits *limits, const struct identity *viewer, struct buf *out)
{
    struct limit_state *state = limits->state;
    Etcdcpb__RulesResponse reply = ETCDCPB__RULES_RESPONSE__INIT;
    struct arena arena;
    arena_init(&arena);
    (void)rules__refresh(state);
    shares__measure(state);
    reply.member_id = server_member_id(state->server);
    reply.rules = arena_alloc(&arena, (state->all.count + 1) * sizeof(*reply.rules));
    for (size_t i = 0; i < state->all.count; i++) {
        const struct loaded_rule *rule = state->all.items[i];
        if (rule->error != NULL || !is_visible(rule, viewer)) {
            continue;
        }
        Etcdcpb__RuleStatus *status = pb_new(&arena, &etcdcpb__rule_status__descriptor);
        status->key = pb_binary(buf_slice(&rule->key));
        if (rule->rule.scope == RULE_QUOTA) {
            write_quota_status(rule, &arena, status);
        }
        reply.rules[reply.n_rules++] = status;
    }
    pb_encode(&reply, out);
    arena_fini(&arena);
}
