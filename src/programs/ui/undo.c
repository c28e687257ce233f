/* Serves the web UI's undelete and revert (undo.h), in two requests: a preview makes a plan, and an apply writes it.
 * Each plan occupies one of PLANS_MAX slots:
 *
 *     state       request   id    next
 *     free        NULL      NULL  a preview request takes the slot
 *     planning    set       NULL  previewed, or free after an error or if there is nothing to apply
 *     previewed   NULL      set   applying; or a new preview evicts the oldest plan if no slot is free
 *     applying    set       NULL  free, after the response; is_applying is set */
#include "programs/ui/undo.h"

#include "base/digest.h"
#include "base/text/json_writer.h"
#include "codec/json/json.h"
#include "programs/undo/time_poll.h"
#include "programs/undo/undo.h"

#include <inttypes.h>

/* A plan stays in memory, because a temporary file would block the loop. A larger one is rejected
 * with a pointer to the commands. */
#define PLAN_BYTES_MAX ((size_t)32 * 1024 * 1024)
#define PLANS_MAX 4
#define BODY_MAX 65536
/* A preview lists changes up to both limits, and counts the rest. */
#define LISTED_MAX 1000
#define LISTED_BYTES_MAX ((size_t)1024 * 1024)

#define READ_ONLY "the web UI is read-only: start `etcdctl ui --write` to restore keys"

#define USE_BACKUP "restore from a continuous backup with `etcdctl undelete` or `etcdctl revert`"

static const struct undo_wording wording = {
    .use_backup = USE_BACKUP,
    .use_namespace = "choose the scope \"A Kubernetes namespace\"",
    .include_leased = "select \"Also keys whose lease has changed\"",
    .select_state = "enter a revision or a time",
    .revision = "revision ",
    .etcd_prefix = "the API server's etcd prefix",
};

/* A slot is free, busy with a request, or holds a previewed plan. */
struct slot {
    struct ui_undo *owner;
    struct arena arena;
    uint64_t serial;              /* orders the plans by age; 0: the slot is free */
    const char *id;               /* NULL until the preview is complete, and once it is applied */
    struct http_request *request; /* waits for a response, or NULL */
    bool is_applying;
    struct undo_request undo_request; /* the parsed request */
    int64_t time_ms;                  /* 0: the request has no time */
    struct time_poll *time_poll;      /* resolves time_ms to a revision */
    const char *time_warning;         /* why the time may have selected a wrong revision, or NULL */
    struct undo *undo;
};

struct ui_undo {
    struct ui *ui;
    struct slot slots[PLANS_MAX];
    uint64_t serial;
    bool is_stopped;
};

/* Frees the slot's plan, and makes the slot available. */
static void release_slot(struct slot *slot)
{
    ASSERT(slot->request == NULL);
    time_poll_free(&slot->time_poll);
    undo_free(&slot->undo);
    arena_fini(&slot->arena);
    *slot = (struct slot){.owner = slot->owner};
    arena_init(&slot->arena);
}

/* Fails the slot's request, if it has one, and frees the slot. */
static void fail_slot(struct slot *slot, enum grpc_status status, const char *text)
{
    struct http_request *request = slot->request;
    slot->request = NULL;
    if (request != NULL) {
        gateway_refuse(&slot->owner->ui->gateway, request, status, text);
    }
    release_slot(slot);
}

/* Completes a JSON object with the remarks, and sends it. */
static void respond(struct slot *slot, struct json_writer *json)
{
    struct http_request *request = slot->request;
    struct undo_remark remark;
    json_open_array(json, "remarks");
    while (undo_take_remark(slot->undo, &remark)) {
        json_open_object(json, nullptr);
        json_put_bool(json, "omission", remark.is_omission);
        json_put_str(json, "text", remark.text);
        json_close(json);
    }
    json_close(json);
    json_end(json);
    slot->request = NULL;
    ui__reply_json(slot->owner->ui, request, buf_slice(json->out));
    buf_fini(json->out);
}

static void append_counts(const struct plan_counts *counts, struct json_writer *json)
{
    json_put_u64(json, "create", counts->created);
    json_put_u64(json, "update", counts->updated);
    json_put_u64(json, "delete", counts->deleted);
}

/* ---- preview ---------------------------------------------------------------------------------- */

struct listing {
    struct json_writer *json;
    uint64_t count;
};

static bool list_change(void *ctx, const struct plan_change *change)
{
    struct listing *listing = ctx;
    struct json_writer *json = listing->json;
    json_open_object(json, nullptr);
    json_put_str(json, "action", plan_action_name(change->action));
    json_put_base64(json, "key", change->key);
    json_put_quoted_i64(json, "from_revision", change->origin);
    json_put_quoted_i64(json, "current_revision", change->guard);
    json_put_u64(json, "size", change->value.len);
    json_put_bool(json, "loses_lease", change->loses_lease);
    json_close(json);
    return ++listing->count < LISTED_MAX && json->out->len < LISTED_BYTES_MAX;
}

static void list_deletions(const struct deletions *deletions, struct json_writer *json)
{
    json_open_array(json, "deletions");
    for (size_t i = 0; i < deletions->count; i++) {
        json_open_object(json, nullptr);
        json_put_quoted_i64(json, "revision", deletions->rows[i].revision);
        json_put_quoted_i64(json, "last_revision", deletions->rows[i].last_revision);
        json_put_u64(json, "keys", deletions->rows[i].keys);
        json_put_u64(json, "leased", deletions->rows[i].leased);
        json_close(json);
    }
    json_close(json);
}

/* Responds to a preview with the plan, and keeps the plan under a random ID if it can be applied. */
static void ui_undo_on_plan(void *ctx)
{
    struct slot *slot = ctx;
    const struct undo_summary *summary = undo_summary(slot->undo);
    uint64_t total = plan_counts_total(&summary->plan->counts);
    struct buf out = {0};
    struct errbuf why;
    const char *error = undo_error(slot->undo);
    if (error != NULL && summary->deletions.count <= 1) {
        fail_slot(slot, GRPC_FAILED_PRECONDITION, error);
        return;
    }
    struct json_writer json = json_begin_object(&out, JSON_ESCAPE_GO);
    list_deletions(&summary->deletions, &json);
    if (error != NULL) {
        json_put_str(&json, "error", error);
        respond(slot, &json);
        release_slot(slot);
        return;
    }
    struct listing listing = {.json = &json};
    if (total > 0 && !undo_is_refused(slot->undo)) {
        slot->id =
            arena_printf(&slot->arena, "%016" PRIx64, env_random_u64(slot->owner->ui->options.env));
        json_put_str(&json, "plan", slot->id);
    }
    json_put_bool(&json, "refused", undo_is_refused(slot->undo));
    json_put_quoted_i64(&json, "revision", summary->revision);
    json_open_object(&json, "counts");
    append_counts(&summary->plan->counts, &json);
    json_put_u64(&json, "unchanged", summary->unchanged);
    json_put_u64(&json, "skipped", summary->skipped);
    json_close(&json);
    json_open_array(&json, "changes");
    if (plan_visit(summary->plan, list_change, &listing, &why) != ERR_OK) {
        buf_fini(&out);
        fail_slot(slot, GRPC_INTERNAL, why.text);
        return;
    }
    json_close(&json);
    json_put_u64(&json, "more", total - listing.count);
    respond(slot, &json);
    if (slot->id == NULL) {
        release_slot(slot);
    }
}

static struct store_client store_of(const struct ui *ui)
{
    return (struct store_client){.env = ui->options.env,
                                 .loop = ui->options.loop,
                                 .client = ui->client,
                                 .timeout_ns = ui->options.timeout_ns};
}

static void start_plan(struct slot *slot)
{
    const struct store_client store = store_of(slot->owner->ui);
    const struct undo_options options = {.wording = &wording,
                                         .source = store,
                                         .target = store,
                                         .spool = {.env = store.env, .memory_max = PLAN_BYTES_MAX}};
    struct errbuf why;
    if (undo_request_check(&slot->undo_request, &why) != ERR_OK) {
        fail_slot(slot, GRPC_INVALID_ARGUMENT, why.text);
        return;
    }
    slot->undo = undo_new(&options, &slot->undo_request);
    if (slot->time_warning != NULL) {
        undo_omit(slot->undo, slot->time_warning);
    }
    undo_plan(slot->undo, ui_undo_on_plan, slot);
}

/* Resolves the requested time to a revision from the members' timestamps, and starts planning. */
static void ui_undo_on_timestamps(void *ctx)
{
    struct slot *slot = ctx;
    const struct time_poll_result *polled = time_poll_result(slot->time_poll);
    if (polled->error != NULL) {
        fail_slot(slot, GRPC_FAILED_PRECONDITION,
                  polled->is_unsupported
                      ? "this server does not record revision times (only etcd.c does): enter a "
                        "revision, or " USE_BACKUP
                      : polled->error);
        return;
    }
    struct time_point found = time_point_find(polled->replies, polled->count, slot->time_ms);
    switch (found.result) {
    case TIME_POINT_FOUND:
        slot->undo_request.revision = found.before.revision;
        if (!found.is_verified) {
            slot->time_warning =
                arena_printf(&slot->arena, TIME_POINT_UNVERIFIED, found.before.revision);
        } else if (polled->clock_warning != NULL) {
            slot->time_warning = arena_printf(&slot->arena, "%s", polled->clock_warning);
        }
        start_plan(slot);
        return;
    case TIME_POINT_CONFLICT:
        fail_slot(
            slot, GRPC_FAILED_PRECONDITION,
            "the members contradict each other about that time, so their clocks differed: enter "
            "a revision");
        return;
    case TIME_POINT_FUTURE:
        fail_slot(slot, GRPC_FAILED_PRECONDITION,
                  "that time is in the future by the server's clock: enter a revision");
        return;
    case TIME_POINT_TOO_OLD:
        fail_slot(slot, GRPC_OUT_OF_RANGE, "that time is before the retained history: " USE_BACKUP);
        return;
    case TIME_POINT_DISCARDED:
        fail_slot(slot, GRPC_OUT_OF_RANGE,
                  "a restore has discarded the history of that time: " USE_BACKUP);
        return;
    case TIME_POINT_GAP:
        fail_slot(
            slot, GRPC_FAILED_PRECONDITION,
            arena_printf(&slot->arena,
                         "the server was down or lagging at that time, or its clock has jumped, "
                         "between revisions %" PRId64 " and %" PRId64 ": enter a revision",
                         found.before.revision, found.after.revision));
        return;
    }
}

/* Reads a positive number that is given as a number or as a string. An absent one stays 0. */
static FALLIBLE read_number(const struct json *body, const char *name, int64_t *out,
                            struct errbuf *why)
{
    const struct json *field = json_get(body, name);
    if (field == NULL || field->kind == JSON_NULL) {
        return ERR_OK;
    }
    int64_t number = field->kind == JSON_INT ? field->integer : 0;
    if ((field->kind == JSON_STRING && slice_to_i64(field->string, &number) != ERR_OK) ||
        number <= 0) {
        return errf(why, ERR_INVALID, "\"%s\" must be a positive integer", name);
    }
    *out = number;
    return ERR_OK;
}

/* Rejects unknown fields and wrong types, because a misspelled field could otherwise widen the operation. */
static FALLIBLE check_fields(const struct json *body, struct errbuf *why)
{
    static const char *const strings[] = {"operation", "key", "namespace", "etcd_prefix"};
    for (const struct json *field = body->children.first; field != NULL; field = field->next) {
        bool is_valid =
            slice_eq_str(field->key, "revision") || slice_eq_str(field->key, "time_ms") ||
            ((slice_eq_str(field->key, "prefix") || slice_eq_str(field->key, "include_leased") ||
              slice_eq_str(field->key, "accept_partial")) &&
             field->kind == JSON_BOOL);
        for (size_t i = 0; i < ARRAY_LEN(strings); i++) {
            is_valid |= slice_eq_str(field->key, strings[i]) && field->kind == JSON_STRING;
        }
        if (!is_valid) {
            return errf(why, ERR_INVALID,
                        "the JSON field \"%.*s\" is unknown or has the wrong type",
                        field->key.len < 64 ? (int)field->key.len : 64,
                        field->key.len == 0 ? "" : (const char *)field->key.data);
        }
    }
    return ERR_OK;
}

/* Reads what to restore, a key, a prefix or a namespace, and the boolean options. */
static FALLIBLE read_scope(struct slot *slot, const struct json *body, struct errbuf *why)
{
    struct undo_request *undo_request = &slot->undo_request;
    const struct json *key = json_get(body, "key");
    const struct json *name = json_get(body, "namespace");
    struct buf bytes = {0};
    undo_request->is_prefix = json_bool_or(json_get(body, "prefix"), false);
    undo_request->includes_leased = json_bool_or(json_get(body, "include_leased"), false);
    undo_request->accepts_partial = json_bool_or(json_get(body, "accept_partial"), false);
    if ((key == NULL) == (name == NULL) ||
        (name != NULL && (undo_request->operation != UNDO_UNDELETE || undo_request->is_prefix))) {
        return errf(why, ERR_INVALID,
                    "the request needs the field \"key\", or \"namespace\" to undelete a "
                    "Kubernetes namespace");
    }
    enum err err = ERR_OK;
    if (name != NULL) {
        undo_request->operation = UNDO_NAMESPACE;
        undo_request->etcd_prefix = undo_etcd_prefix(
            &slot->arena, json_string_or(json_get(body, "etcd_prefix"), SLICE(UNDO_ETCD_PREFIX)));
        buf_append_slice(&bytes, name->string);
    } else if (base64_decode(key->string, &bytes) != ERR_OK) {
        err = errf(why, ERR_INVALID, "invalid base64 in \"key\"");
    }
    undo_request->key = slice_of(arena_dup(&slot->arena, bytes.data, bytes.len), bytes.len);
    buf_fini(&bytes);
    return err;
}

static FALLIBLE read_preview(struct slot *slot, const struct json *body, struct errbuf *why)
{
    struct slice operation = json_string_or(json_get(body, "operation"), SLICE_EMPTY);
    TRY(check_fields(body, why));
    if (!slice_eq_str(operation, "undelete") && !slice_eq_str(operation, "revert")) {
        return errf(why, ERR_INVALID, "\"operation\" must be \"undelete\" or \"revert\"");
    }
    slot->undo_request.operation = slice_eq_str(operation, "revert") ? UNDO_REVERT : UNDO_UNDELETE;
    TRY(read_scope(slot, body, why));
    TRY(read_number(body, "revision", &slot->undo_request.revision, why));
    TRY(read_number(body, "time_ms", &slot->time_ms, why));
    if (slot->time_ms != 0 && slot->undo_request.revision != 0) {
        return errf(why, ERR_INVALID, "\"revision\" and \"time_ms\" are mutually exclusive");
    }
    if (slot->time_ms > env_now_wall(slot->owner->ui->options.env) / (int64_t)NS_PER_MS) {
        return errf(why, ERR_INVALID, "the time to restore (\"time_ms\") is in the future");
    }
    return ERR_OK;
}

static void ui_undo_on_disconnect(struct http_request *request, bool gone, void *ctx)
{
    struct slot *slot = ctx;
    if (gone && slot->request == request) {
        fail_slot(slot, GRPC_CANCELED, "the preview was canceled");
    }
}

/* Returns a free slot, or else evicts the oldest previewed plan. Returns NULL if all slots have a request. */
static struct slot *take_slot(struct ui_undo *undo)
{
    struct slot *oldest = NULL;
    for (size_t i = 0; i < PLANS_MAX; i++) {
        struct slot *slot = &undo->slots[i];
        if (slot->request == NULL && (oldest == NULL || slot->serial < oldest->serial)) {
            oldest = slot;
        }
    }
    if (oldest != NULL) {
        release_slot(oldest);
        oldest->serial = ++undo->serial;
    }
    return oldest;
}

static void serve_preview(struct ui_undo *undo, struct http_request *request,
                          const struct json *body)
{
    struct ui *ui = undo->ui;
    struct slot *slot = take_slot(undo);
    struct errbuf why;
    if (slot == NULL) {
        gateway_refuse(&ui->gateway, request, GRPC_RESOURCE_EXHAUSTED,
                       "too many restores are in progress");
        return;
    }
    slot->request = request;
    if (read_preview(slot, body, &why) != ERR_OK) {
        fail_slot(slot, GRPC_INVALID_ARGUMENT, why.text);
        return;
    }
    http_on_gone(request, ui_undo_on_disconnect, slot);
    if (slot->time_ms == 0) {
        start_plan(slot);
        return;
    }
    const Etcdcpb__PointsRequest time_poll = time_point_request(slot->time_ms);
    const struct store_client store = store_of(ui);
    slot->time_poll =
        time_poll_start(ui->options.env, &store, &time_poll, NULL, ui_undo_on_timestamps, slot);
}

/* ---- apply ------------------------------------------------------------------------------------ */

static void ui_undo_on_applied(void *ctx)
{
    struct slot *slot = ctx;
    const struct applier_outcome *outcome = applier_outcome(undo_applier(slot->undo));
    const char *error = undo_error(slot->undo);
    struct buf out = {0};
    struct json_writer json = json_begin_object(&out, JSON_ESCAPE_GO);
    json_put_bool(&json, "complete", error == NULL);
    json_open_object(&json, "applied");
    append_counts(&outcome->applied, &json);
    json_close(&json);
    json_put_u64(&json, "unknown", outcome->unknown);
    json_put_u64(&json, "not_applied", outcome->pending);
    if (error != NULL) {
        json_put_u64(&json, "too_large", outcome->too_large);
        json_put_str(&json, "error", error);
    }
    respond(slot, &json);
    release_slot(slot);
}

static void serve_apply(struct ui_undo *undo, struct http_request *request, const struct json *body)
{
    struct slice id = json_string_or(json_get(body, "plan"), SLICE_EMPTY);
    if (!undo->ui->options.may_write) {
        gateway_refuse(&undo->ui->gateway, request, GRPC_PERMISSION_DENIED, READ_ONLY);
        return;
    }
    for (size_t i = 0; i < PLANS_MAX; i++) {
        struct slot *slot = &undo->slots[i];
        if (slot->id != NULL && slice_eq_str(id, slot->id)) {
            slot->id = NULL;
            slot->request = request;
            slot->is_applying = true;
            undo_apply(slot->undo, ui_undo_on_applied, slot);
            return;
        }
    }
    gateway_refuse(&undo->ui->gateway, request, GRPC_NOT_FOUND,
                   "this restore preview has expired or was already applied: preview it again");
}

/* ---- the interface ---------------------------------------------------------------------------- */

struct ui_undo *ui_undo_new(struct ui *ui)
{
    struct ui_undo *undo = NEW(struct ui_undo);
    undo->ui = ui;
    for (size_t i = 0; i < PLANS_MAX; i++) {
        undo->slots[i].owner = undo;
        arena_init(&undo->slots[i].arena);
    }
    return undo;
}

void ui_undo_stop(struct ui_undo *undo)
{
    if (undo == NULL) {
        return;
    }
    undo->is_stopped = true;
    for (size_t i = 0; i < PLANS_MAX; i++) {
        struct slot *slot = &undo->slots[i];
        if (slot->is_applying) {
            /* The transaction in flight completes, so that the response is exact. */
            applier_interrupt(undo_applier(slot->undo));
        }
        while (slot->is_applying) {
            loop_turn(undo->ui->options.loop, true);
        }
        fail_slot(slot, GRPC_UNAVAILABLE, "the web UI is shutting down");
    }
}

void ui_undo_free(struct ui_undo **undo)
{
    for (size_t i = 0; *undo != NULL && i < PLANS_MAX; i++) {
        release_slot(&(*undo)->slots[i]);
        arena_fini(&(*undo)->slots[i].arena);
    }
    mem_free(*undo);
    *undo = NULL;
}

void ui_undo_serve(struct ui_undo *undo, struct http_request *request)
{
    const struct gateway_host *gateway = &undo->ui->gateway;
    bool is_preview = slice_eq_str(http_path(request), "/ui/undo/preview");
    struct json *body = NULL;
    struct errbuf why;
    if (!is_preview && !slice_eq_str(http_path(request), "/ui/undo/apply")) {
        gateway_refuse(gateway, request, GRPC_NOT_FOUND, "page not found");
    } else if (undo->is_stopped) {
        gateway_refuse(gateway, request, GRPC_UNAVAILABLE, "the web UI is shutting down");
    } else if (undo->ui->options.fixed.revision != 0) {
        gateway_refuse(gateway, request, GRPC_FAILED_PRECONDITION,
                       "the web UI cannot restore keys while it shows a past state: use `etcdctl "
                       "undelete` or `etcdctl revert`");
    } else if (http_body(request).len > BODY_MAX) {
        gateway_refuse(gateway, request, GRPC_INVALID_ARGUMENT, "the request is too large");
    } else if (json_parse(http_arena(request), http_body(request), &body, &why) != ERR_OK) {
        gateway_refuse(gateway, request, GRPC_INVALID_ARGUMENT, why.text);
    } else if (body->kind != JSON_OBJECT) {
        gateway_refuse(gateway, request, GRPC_INVALID_ARGUMENT, "the request is not a JSON object");
    } else {
        (is_preview ? serve_preview : serve_apply)(undo, request, body);
    }
}
