/* Sets, deletes and lists rules. A rule is a client limit or a prefix quota: its subject is the user, address range
 * or prefix, and its bounds are the maxima that it sets.
 *
 * Rules are read and written as ordinary keys under RULE_PREFIX, so they can be listed and deleted through upstream
 * etcd too. A stored rule is active if a member enforces it. Only etcdcpb.Rules/List reports that, and how much of a
 * quota is used, so the commands query the members as well. An omission (outcome_omit()) is a warning that makes the
 * result incomplete. */
#include "programs/etcdctl/rules.h"

#include "base/text/json_writer.h"
#include "codec/proto/pb.h"
#include "programs/common/outcome.h"
#include "programs/common/output/readable.h"
#include "programs/common/output/table.h"

#include <inttypes.h>

#define NOT_SUPPORTED "runs upstream etcd, and does not enforce limits or quotas"
/* Tenants are isolated while their quotas sum to at most this part of the database: PROMISED_SUM in
 * api/limits/shares.c. */
#define PROMISED_DIVISOR 8

static const Etcdcpb__RulesRequest rules_request = ETCDCPB__RULES_REQUEST__INIT;

/* Moves the text into the run's arena. */
static char *move_to_arena(struct ctl *ctl, struct buf *text)
{
    char *kept = arena_strndup(&ctl->arena, buf_cstr(text), text->len);
    buf_fini(text);
    return kept;
}

static struct slice key_of(struct ctl *ctl, const struct rule *rule)
{
    struct buf key = {0};
    rule_write_key(rule, &key);
    return slice_str(move_to_arena(ctl, &key));
}

static const char *name_of(struct ctl *ctl, const struct rule *rule)
{
    struct buf name = {0};
    rule_write_name(rule, &name);
    return move_to_arena(ctl, &name);
}

/* Returns the rule's bounds as the flags that set them. */
static const char *flags_of(struct ctl *ctl, const struct rule *rule)
{
    struct buf text = {0};
    for (enum rule_bound bound = 0; bound < RULE_BOUND_COUNT; bound++) {
        if (rule_has(rule, bound)) {
            buf_printf(&text, "%s--%s=%" PRIu64, text.len == 0 ? "" : " ", rule_bound_flag(bound),
                       rule->max[bound]);
        }
    }
    buf_append_str(&text, rule->is_report_only ? " --report-only" : "");
    return move_to_arena(ctl, &text);
}

static FALLIBLE parse_stored(const Mvccpb__KeyValue *kv, struct rule *out, struct errbuf *why)
{
    return rule_parse(pb_bytes(kv->key), pb_bytes(kv->value), kv->lease, out, why);
}

static const char *stored_flags(struct ctl *ctl, const Mvccpb__KeyValue *kv)
{
    struct rule rule;
    struct errbuf why;
    return parse_stored(kv, &rule, &why) == ERR_OK ? flags_of(ctl, &rule) : "an invalid rule";
}

static const char *mode_of(const struct rule *rule, const Etcdcpb__RuleStatus *status)
{
    return status == NULL ? "inactive" : rule->is_report_only ? "report" : "enforce";
}

/* Appends a rule as a JSON object. `status` is NULL if the usage is not known. */
static void write_json(const struct rule *rule, const char *mode, const Etcdcpb__RuleStatus *status,
                       struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_str(&json, "scope", rule_scope_name(rule->scope));
    readable_member(&json, rule->scope == RULE_QUOTA ? "prefix" : "name", rule->subject);
    json_put_str(&json, "mode", mode);
    for (enum rule_bound bound = 0; bound < RULE_BOUND_COUNT; bound++) {
        if (rule_has(rule, bound)) {
            json_put_u64(&json, rule_bound_field(bound), rule->max[bound]);
        }
    }
    if (rule->scope == RULE_QUOTA && status != NULL) {
        json_put_u64(&json, "used_bytes", status->used_bytes);
        json_put_u64(&json, "used_keys", status->used_keys);
    }
    if (status != NULL && status->share_bytes > 0) {
        json_put_u64(&json, "stored_bytes", status->stored_bytes);
        json_put_u64(&json, "share_bytes", status->share_bytes);
    }
    json_end(&json);
}

/* Adds a former rule to the JSON outcome, or null if there was no valid one. */
static void add_stored_rule_json(struct ctl *ctl, const char *field, const Mvccpb__KeyValue *kv)
{
    struct rule rule;
    struct errbuf why;
    if (kv != NULL && parse_stored(kv, &rule, &why) == ERR_OK) {
        write_json(&rule, rule.is_report_only ? "report" : "enforce", NULL,
                   json_slot(outcome_json(ctl), field));
    } else {
        json_put_null(outcome_json(ctl), field);
    }
}

/* ---- who enforces ---------------------------------------------------------------------------- */

/* What the members have reported about their active rules. */
struct enforcement {
    const Etcdcpb__RulesResponse *rules; /* from any member; NULL: none has returned them */
    bool is_required; /* A member that enforces no rules makes the result incomplete. */
};

/* Makes a call to one member. Unlike ctl__ask(), it only records a failed login in *rpc, and does not fail the
 * command. */
static void call_member(struct ctl *ctl, const char *url, struct ctl_rpc *rpc)
{
    struct client *client = NULL;
    rpc->error = "its client URL is invalid";
    if (ctl__new_client(ctl, &url, 1, &client) != CTL_OK) {
        return;
    }
    rpc->status = ctl__log_in(ctl, client, &rpc->error);
    if (rpc->status == GRPC_OK) {
        rpc->deadline = ctl__deadline(ctl);
        (void)ctl__call(ctl, client, rpc);
    }
    client_free(&client);
}

/* Requests a member's active rules, trying its client URLs in turn. */
static struct ctl_rpc query_member_rules(struct ctl *ctl, const Etcdserverpb__Member *member)
{
    struct ctl_rpc rpc = {
        .method = METHOD_RULES, .request = &rules_request, .error = "it has not started"};
    for (size_t i = 0;
         i < member->n_clienturls && rpc.reply == NULL && rpc.status != GRPC_UNIMPLEMENTED; i++) {
        call_member(ctl, member->clienturls[i], &rpc);
    }
    return rpc;
}

/* Stores a member's active rules if none are known yet, or reports that the member has not returned any. */
static void check_member_enforces(struct ctl *ctl, const Etcdserverpb__Member *member,
                                  struct enforcement *enforcement)
{
    struct ctl_rpc rpc = query_member_rules(ctl, member);
    if (rpc.reply != NULL) {
        enforcement->rules = enforcement->rules != NULL ? enforcement->rules : rpc.reply;
        return;
    }
    const char *name = arena_printf(&ctl->arena, "member %" PRIx64 " (%s)", member->id,
                                    readable_name(&ctl->arena, slice_str(member->name)));
    if (rpc.status != GRPC_UNIMPLEMENTED) {
        /* The rules are replicated, so a member that is down has them when it serves clients again. */
        outcome_note(ctl, "%s has not confirmed that it enforces limits and quotas: %s", name,
                     rpc.error);
    } else if (enforcement->is_required) {
        outcome_omit(ctl, "%s " NOT_SUPPORTED, name);
    } else {
        outcome_note(ctl, "%s " NOT_SUPPORTED, name);
    }
}

/* Queries each member except the one whose rules are already known. A member that is down takes --command-timeout. */
static void check_members_enforce(struct ctl *ctl, struct enforcement *enforcement)
{
    uint64_t known_member_id = enforcement->rules == NULL ? 0 : enforcement->rules->member_id;
    struct ctl_rpc rpc;
    /* Linearizable, because the endpoint may not have applied the client URLs of a member that has just started. */
    if (!ctl__member_list(ctl, ctl->client, false, &rpc)) {
        outcome_note(ctl, "cannot check whether all members enforce limits and quotas: %s",
                     rpc.error);
        return;
    }
    const Etcdserverpb__MemberListResponse *list = rpc.reply;
    for (size_t i = 0; i < list->n_members; i++) {
        if (known_member_id == 0 || list->members[i]->id != known_member_id) {
            check_member_enforces(ctl, list->members[i], enforcement);
        }
    }
}

/* Reads the endpoint's active rules into enforcement->rules, which stays NULL if it does not support rules. */
static int query_endpoint_rules(struct ctl *ctl, struct enforcement *enforcement)
{
    struct ctl_rpc rpc = {
        .method = METHOD_RULES, .request = &rules_request, .deadline = ctl__deadline(ctl)};
    if (!ctl__call(ctl, ctl->client, &rpc) && rpc.status != GRPC_UNIMPLEMENTED) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
    }
    enforcement->rules = rpc.reply;
    return CTL_OK;
}

const Etcdcpb__RuleStatus *ctl__rule_status(const Etcdcpb__RulesResponse *rules, struct slice key)
{
    for (size_t i = 0; rules != NULL && i < rules->n_rules; i++) {
        if (slice_eq(pb_bytes(rules->rules[i]->key), key)) {
            return rules->rules[i];
        }
    }
    return NULL;
}

/* ---- notes ----------------------------------------------------------------------------------- */

void ctl__rule_note_unknown_user(struct ctl *ctl, const struct rule *rule)
{
    outcome_note(ctl,
                 "%s does not exist; the rule matches only a client certificate or a v2 user of "
                 "that name",
                 name_of(ctl, rule));
}

uint64_t ctl__rule_reserved_bytes(const struct rule *rule)
{
    bool has_share = rule_has(rule, RULE_MAX_BYTES) && !rule->is_report_only;
    return has_share ? MIN(rule->max[RULE_MAX_BYTES], UINT64_C(1) << 50) : 0;
}

void ctl__rule_note_overcommitment(struct ctl *ctl, uint64_t sum)
{
    const Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    struct ctl_rpc rpc = {
        .method = METHOD_STATUS, .request = &request, .deadline = ctl__deadline(ctl)};
    if (sum == 0) {
        return;
    }
    int64_t capacity = ctl__call(ctl, ctl->client, &rpc)
                           ? ((const Etcdserverpb__StatusResponse *)rpc.reply)->dbsizequota
                           : 0;
    if (capacity <= 0) {
        outcome_note(ctl, "cannot check whether the quotas are overcommitted: %s",
                     rpc.reply == nullptr ? rpc.error
                                          : "the endpoint does not report its own quota");
    } else if (sum > (uint64_t)capacity / PROMISED_DIVISOR) {
        outcome_note(ctl,
                     "the quotas are overcommitted, so one tenant can stop the others: they sum to "
                     "%" PRIu64 " bytes, more than an eighth of --quota-backend-bytes=%" PRId64,
                     sum, capacity);
    }
}

/* Does the same for the active rules, which may be NULL. */
static void note_active_overcommitment(struct ctl *ctl, const Etcdcpb__RulesResponse *active)
{
    uint64_t sum = 0;
    for (size_t i = 0; active != nullptr && i < active->n_rules; i++) {
        struct rule rule;
        struct errbuf why;
        /* Only quotas come with their bounds. */
        if (rule_parse(pb_bytes(active->rules[i]->key), pb_bytes(active->rules[i]->value), 0, &rule,
                       &why) == ERR_OK) {
            sum += ctl__rule_reserved_bytes(&rule);
        }
    }
    ctl__rule_note_overcommitment(ctl, sum);
}

/* ---- set and del ----------------------------------------------------------------------------- */

/* Connects with the client's log disabled, because a call that upstream etcd does not implement is expected here. */
static int open_quietly(struct ctl *ctl, const struct command_call *call)
{
    int code = ctl__setup(ctl, call);
    ctl->waits_for_limits = false; /* A user who may change rules is not limited here. */
    ctl->options.log = NULL;
    return code == CTL_OK ? ctl__connect(ctl) : code;
}

static int open_for_change(struct ctl *ctl, const struct command_call *call)
{
    int code = open_quietly(ctl, call);
    return code == CTL_OK && ctl->printer.format != PRINT_SIMPLE && !outcome_is_json(ctl)
               ? ctl__shown(ctl, ERR_UNSUPPORTED)
               : code;
}

static int read_bounds(struct ctl *ctl, const struct pflag_set *flags, struct rule *rule)
{
    for (enum rule_bound bound = 0; bound < RULE_BOUND_COUNT; bound++) {
        const struct pflag *flag = pflag_find(flags, slice_str(rule_bound_flag(bound)));
        if (flag == NULL || !flag->changed) {
            continue;
        }
        if (flag->number < 0) {
            return ctl__fail(ctl, CTL_BAD_ARGS, "--%s must not be negative", flag->spec->name);
        }
        rule->bounds |= RULE_BIT(bound);
        rule->max[bound] = (uint64_t)flag->number;
    }
    rule->is_report_only = pflag_bool(flags, "report-only");
    if (rule->bounds == 0) {
        return ctl__fail(
            ctl, CTL_BAD_ARGS, "no limit is given; set one, such as --%s=1000",
            rule_bound_flag(rule->scope == RULE_QUOTA ? RULE_MAX_KEYS : RULE_REQUESTS));
    }
    if (rule->subject.len > RULE_SUBJECT_MAX) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "the name or prefix is longer than %d bytes",
                         RULE_SUBJECT_MAX);
    }
    return CTL_OK;
}

int ctl__rule_read_all(struct ctl *ctl, const Etcdserverpb__RangeResponse **out)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = pb_binary(SLICE(RULE_PREFIX));
    range.range_end = pb_binary(SLICE(RULE_PREFIX_END));
    struct ctl_rpc rpc = {.method = METHOD_RANGE, .request = &range};
    int code = ctl__request(ctl, &rpc);
    *out = rpc.reply;
    return code;
}

int ctl__rule_require_enforcement(struct ctl *ctl)
{
    struct enforcement enforcement = {.is_required = true};
    int code = query_endpoint_rules(ctl, &enforcement);
    if (code == CTL_OK) {
        check_members_enforce(ctl, &enforcement);
    }
    if (code == CTL_OK && enforcement.rules == NULL) {
        outcome_omit(ctl,
                     "limits and quotas would be stored, but no member is known to enforce them");
    }
    return code;
}

/* Fails if no member would enforce the rule, or if a new rule would exceed RULES_MAX. */
static int check_before_set(struct ctl *ctl, struct slice key)
{
    struct enforcement enforcement = {.is_required = true};
    const Etcdserverpb__RangeResponse *stored = NULL;
    int code = query_endpoint_rules(ctl, &enforcement);
    if (code == CTL_OK) {
        check_members_enforce(ctl, &enforcement);
    }
    if (code == CTL_OK && enforcement.rules == NULL) {
        return ctl__fail(ctl, CTL_ERROR,
                         "nothing was set: the endpoint " NOT_SUPPORTED
                         ", and no other member is known to enforce them");
    }
    code = code == CTL_OK ? ctl__rule_read_all(ctl, &stored) : code;
    if (code == CTL_OK && stored->count >= RULES_MAX &&
        ctl__rule_status(enforcement.rules, key) == NULL) {
        return ctl__fail(ctl, CTL_ERROR,
                         "nothing was set: the cluster has the maximum of %d limits and quotas",
                         RULES_MAX);
    }
    return code;
}

/* Warns of a `*` in the subject, which was probably meant as a pattern and would then protect nothing. A user that
 * does not exist gets only a note, because it may be created later. */
static void warn_about_subject(struct ctl *ctl, const struct rule *rule)
{
    Etcdserverpb__AuthUserGetRequest request;
    etcdserverpb__auth_user_get_request__init(&request);
    struct ctl_rpc rpc = {
        .method = METHOD_USER_GET, .request = &request, .deadline = ctl__deadline(ctl)};
    if (rule->subject.len == 0) {
        return;
    }
    request.name = arena_strndup(&ctl->arena, (const char *)rule->subject.data, rule->subject.len);
    if (strchr(request.name, '*') != NULL) {
        outcome_omit(ctl, "`*` is not a wildcard and matches only itself; %s",
                     rule->scope == RULE_QUOTA
                         ? "a quota covers every key that begins with its prefix"
                         : "`limit set default` limits every client");
    } else if (rule->scope == RULE_USER && !ctl__call(ctl, ctl->client, &rpc) &&
               rpc.type == STATUS_USER_NOT_FOUND) {
        ctl__rule_note_unknown_user(ctl, rule);
    }
}

int ctl__rule_read_active(struct ctl *ctl, const Etcdcpb__RulesResponse **out)
{
    struct enforcement enforcement = {0};
    struct ctl_rpc rpc;
    int code = query_endpoint_rules(ctl, &enforcement);
    *out = enforcement.rules;
    if (code != CTL_OK || *out != NULL || !ctl__member_list(ctl, ctl->client, true, &rpc)) {
        return code;
    }
    const Etcdserverpb__MemberListResponse *list = rpc.reply;
    for (size_t i = 0; i < list->n_members && *out == NULL; i++) {
        *out = query_member_rules(ctl, list->members[i]).reply;
    }
    return CTL_OK;
}

/* Checks that a member reports the stored rule as active, and prints it with the rule that it replaces. */
static int confirm_set(struct ctl *ctl, const struct rule *rule, const Mvccpb__KeyValue *previous)
{
    const Etcdcpb__RulesResponse *active = NULL;
    int code = ctl__rule_read_active(ctl, &active);
    const Etcdcpb__RuleStatus *status = ctl__rule_status(active, key_of(ctl, rule));
    if (code != CTL_OK || status == NULL) {
        return ctl__fail(
            ctl, CTL_ERROR,
            "the rule was stored, but no member confirms it; if the endpoint is a gRPC "
            "proxy with --namespace, delete the rule there and connect to a member");
    }
    note_active_overcommitment(ctl, rule->scope == RULE_QUOTA ? active : nullptr);
    if (outcome_is_json(ctl)) {
        write_json(rule, mode_of(rule, status), status, json_slot(outcome_json(ctl), "rule"));
        add_stored_rule_json(ctl, "replaced", previous);
        return CTL_OK;
    }
    buf_printf(&ctl->out, "Set %s: %s\n", name_of(ctl, rule), flags_of(ctl, rule));
    if (previous != NULL) {
        buf_printf(&ctl->out, "It replaces: %s\n", stored_flags(ctl, previous));
    }
    if (rule->scope == RULE_QUOTA) {
        buf_printf(&ctl->out, "Usage: %" PRIu64 " bytes, %" PRIu64 " keys\n", status->used_bytes,
                   status->used_keys);
    }
    return CTL_OK;
}

/* Sends the put or delete of a rule. If it gets no response, records that the command may have changed something. */
static int change_rule(struct ctl *ctl, struct ctl_rpc *rpc)
{
    int code = ctl__request(ctl, rpc);
    if (rpc->status == GRPC_DEADLINE_EXCEEDED || rpc->status == GRPC_UNAVAILABLE) {
        outcome_begin_changes(ctl);
    }
    return code;
}

int ctl__rule_set(const struct command_call *call, struct rule *rule)
{
    struct ctl *ctl = ctl_of(call);
    int code = read_bounds(ctl, call->flags, rule);
    code = code == CTL_OK ? open_for_change(ctl, call) : code;
    code = code == CTL_OK ? check_before_set(ctl, key_of(ctl, rule)) : code;
    if (code == CTL_OK) {
        warn_about_subject(ctl, rule);
        code = outcome_approve(ctl, 0);
    }
    if (code != CTL_OK) {
        return code;
    }
    struct buf value = {0};
    rule_write_value(rule, &value);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = pb_binary(key_of(ctl, rule));
    put.value = pb_binary(slice_str(move_to_arena(ctl, &value)));
    put.prev_kv = true;
    struct ctl_rpc rpc = {.method = METHOD_PUT, .request = &put};
    code = change_rule(ctl, &rpc);
    if (code != CTL_OK) {
        return code;
    }
    outcome_begin_changes(ctl);
    return confirm_set(ctl, rule, ((const Etcdserverpb__PutResponse *)rpc.reply)->prev_kv);
}

int ctl__rule_delete(const struct command_call *call, const struct rule *rule)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__DeleteRangeRequest del = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    del.key = pb_binary(key_of(ctl, rule));
    del.prev_kv = true;
    struct ctl_rpc rpc = {.method = METHOD_DELETE, .request = &del};
    int code = open_for_change(ctl, call);
    code = code == CTL_OK ? change_rule(ctl, &rpc) : code;
    if (code != CTL_OK) {
        return code;
    }
    const Etcdserverpb__DeleteRangeResponse *reply = rpc.reply;
    if (reply->n_prev_kvs == 0) {
        return ctl__fail(ctl, CTL_ERROR, "no rule exists for %s; `etcdctl %s list` shows the rules",
                         name_of(ctl, rule), rule->scope == RULE_QUOTA ? "quota" : "limit");
    }
    if (outcome_is_json(ctl)) {
        add_stored_rule_json(ctl, "deleted", reply->prev_kvs[0]);
    } else {
        buf_printf(&ctl->out, "Deleted %s: %s\n", name_of(ctl, rule),
                   stored_flags(ctl, reply->prev_kvs[0]));
    }
    return CTL_OK;
}

/* ---- list ------------------------------------------------------------------------------------ */

struct listing {
    struct ctl *ctl;
    struct table *table;
    struct json_writer json; /* used if `table` is NULL */
    size_t count;
};

static void list_as_json(struct listing *listing, const struct rule *rule,
                         const Etcdcpb__RuleStatus *status)
{
    write_json(rule, mode_of(rule, status), status, json_slot(&listing->json, nullptr));
}

static void add_cell(struct table *table, bool is_known, uint64_t number)
{
    if (is_known) {
        table_cellf(table, "%" PRIu64, number);
    } else {
        table_cell(table, SLICE("-"));
    }
}

static void list_as_row(struct listing *listing, const struct rule *rule,
                        const Etcdcpb__RuleStatus *status)
{
    bool is_quota = rule->scope == RULE_QUOTA;
    struct buf name = {0};
    if (is_quota) {
        readable_line(rule->subject.len == 0 ? SLICE("''") : rule->subject, SIZE_MAX, &name);
    } else {
        rule_write_name(rule, &name);
    }
    table_cell(listing->table, buf_slice(&name));
    buf_fini(&name);
    for (enum rule_bound bound = 0; bound < RULE_BOUND_COUNT; bound++) {
        /* The bounds of quotas begin at RULE_MAX_BYTES; those before it belong to limits. */
        if ((bound >= RULE_MAX_BYTES) != is_quota) {
            continue;
        }
        if (is_quota) {
            add_cell(listing->table, status != NULL,
                     status == NULL            ? 0
                     : bound == RULE_MAX_BYTES ? status->used_bytes
                                               : status->used_keys);
        }
        add_cell(listing->table, rule_has(rule, bound), rule->max[bound]);
    }
    table_cell(listing->table, slice_str(mode_of(rule, status)));
    if (is_quota) {
        /* A share is the space in the database that is reserved for a prefix's keys and their history. */
        bool has_share = status != NULL && status->share_bytes > 0;
        add_cell(listing->table, has_share, has_share ? status->stored_bytes : 0);
        add_cell(listing->table, has_share, has_share ? status->share_bytes : 0);
    }
}

static void list_stored(struct listing *listing, const Etcdserverpb__RangeResponse *stored,
                        const struct enforcement *enforcement, bool lists_quotas)
{
    for (size_t i = 0; i < stored->n_kvs; i++) {
        struct slice key = pb_bytes(stored->kvs[i]->key);
        struct rule rule;
        struct errbuf why;
        if (!rule_is_key(key)) {
            continue;
        }
        if (parse_stored(stored->kvs[i], &rule, &why) != ERR_OK) {
            outcome_note(listing->ctl, "the key %s is ignored: %s",
                         readable_name(&listing->ctl->arena, key), why.text);
        } else if ((rule.scope == RULE_QUOTA) == lists_quotas) {
            (listing->table == NULL ? list_as_json : list_as_row)(
                listing, &rule, ctl__rule_status(enforcement->rules, key));
            listing->count++;
        }
    }
}

static struct table *table_for(bool lists_quotas)
{
    static const char *const limits[] = {"client",   "requests/s",  "write bytes/s", "read bytes/s",
                                         "watchers", "connections", "mode"};
    static const char *const quotas[] = {"prefix",   "bytes", "max bytes",    "keys",
                                         "max keys", "mode",  "with history", "share"};
    return lists_quotas ? table_new(quotas, ARRAY_LEN(quotas))
                        : table_new(limits, ARRAY_LEN(limits));
}

/* For a user who may not read all rules, requests the quotas of the user's own prefixes, and returns them in *out as
 * if they had been read from their keys. Returns false for any other user, and if that request fails. */
static bool try_read_own_quotas(struct ctl *ctl, struct enforcement *enforcement,
                                const Etcdserverpb__RangeResponse **out)
{
    Etcdcpb__RulesRequest request = rules_request;
    struct ctl_rpc rpc = {
        .method = METHOD_RULES, .request = &request, .deadline = ctl__deadline(ctl)};
    if (ctl__call(ctl, ctl->client, &rpc) || rpc.status != GRPC_PERMISSION_DENIED) {
        return false;
    }
    request.accepts_own = true;
    rpc = (struct ctl_rpc){
        .method = METHOD_RULES, .request = &request, .deadline = ctl__deadline(ctl)};
    if (!ctl__call(ctl, ctl->client, &rpc)) {
        return false;
    }
    const Etcdcpb__RulesResponse *own = enforcement->rules = rpc.reply;
    Etcdserverpb__RangeResponse *stored =
        pb_new(&ctl->arena, &etcdserverpb__range_response__descriptor);
    stored->kvs = arena_alloc(&ctl->arena, (own->n_rules + 1) * sizeof(*stored->kvs));
    for (size_t i = 0; i < own->n_rules; i++) {
        Mvccpb__KeyValue *kv = pb_new(&ctl->arena, &mvccpb__key_value__descriptor);
        kv->key = own->rules[i]->key;
        kv->value = own->rules[i]->value;
        stored->kvs[stored->n_kvs++] = kv;
    }
    outcome_note(ctl, "without the role root, only the quotas of your own prefixes are listed");
    *out = stored;
    return true;
}

static int read_rules_to_list(struct ctl *ctl, bool lists_quotas, struct enforcement *enforcement,
                              const Etcdserverpb__RangeResponse **out)
{
    if (lists_quotas && try_read_own_quotas(ctl, enforcement, out)) {
        return CTL_OK;
    }
    int code = ctl__rule_read_all(ctl, out);
    code = code == CTL_OK ? query_endpoint_rules(ctl, enforcement) : code;
    if (code == CTL_OK && (enforcement->rules == NULL || (*out)->n_kvs > 0)) {
        check_members_enforce(ctl, enforcement);
    }
    note_active_overcommitment(ctl, code == CTL_OK && lists_quotas ? enforcement->rules : nullptr);
    return code;
}

int ctl__rule_list(const struct command_call *call, bool lists_quotas)
{
    struct ctl *ctl = ctl_of(call);
    struct enforcement enforcement = {0};
    const Etcdserverpb__RangeResponse *stored = NULL;
    if (pflag_narg(call->flags) != 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "list takes no arguments");
    }
    int code = open_quietly(ctl, call);
    enum print_format format = ctl->printer.format;
    if (code == CTL_OK && format != PRINT_SIMPLE && format != PRINT_TABLE && format != PRINT_JSON) {
        return ctl__shown(ctl, ERR_UNSUPPORTED);
    }
    code = code == CTL_OK ? read_rules_to_list(ctl, lists_quotas, &enforcement, &stored) : code;
    if (code != CTL_OK) {
        return code;
    }
    struct listing listing = {.ctl = ctl,
                              .table = format == PRINT_JSON ? NULL : table_for(lists_quotas)};
    if (format == PRINT_JSON) {
        listing.json = json_begin_array(&ctl->out, JSON_ESCAPE_GO);
    }
    list_stored(&listing, stored, &enforcement, lists_quotas);
    if (format == PRINT_JSON) {
        json_end_line(&listing.json);
    } else if (listing.count > 0 || format == PRINT_TABLE) {
        table_draw(listing.table, &ctl->out);
    }
    table_free(&listing.table);
    return CTL_OK;
}

/* ---- copies ---------------------------------------------------------------------------------- */

bool ctl__skips_rule(struct ctl *ctl, struct slice key, bool *has_noted)
{
    if (!rule_is_key(key)) {
        return false;
    }
    if (!*has_noted) {
        *has_noted = true;
        outcome_note(ctl, "skipping the limits and quotas under " RULE_PREFIX
                          ", which belong to one cluster");
        ctl__flush(ctl);
    }
    return true;
}
