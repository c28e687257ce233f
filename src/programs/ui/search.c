/* Serves POST /ui/search. A search consists of steps, one per HTTP request, and a cursor in each response tells the
 * next step where to continue. A step:
 *
 * 1. parses the request and its cursor (read_request);
 * 2. reads one page of keys from the cluster (read_page);
 * 3. searches the page in a job on a thread pool (step_run);
 * 4. responds (step_finish).
 *
 * The job stops early when it has enough matches or has done enough work; the next step then reads the rest of the
 * page again. */
#include "programs/ui/search.h"

#include "base/digest.h"
#include "base/text/json_writer.h"
#include "client/client_rpc.h"
#include "client/range_pager.h"
#include "codec/json/json.h"
#include "programs/search/search.h"

#include "rpc.pb-c.h"

/* Each step holds a page of up to UI_REPLY_MAX bytes. Further requests are rejected. */
#define STEPS_MAX 8
/* A step begins no further key after this much work (programs/search/matcher.h), or this many bytes of output. */
#define STEP_WORK_MAX (SEARCH_KEY_WORK_MAX / 4)
#define STEP_OUTPUT_MAX ((size_t)1024 * 1024)
/* The request has a pattern, a prefix and a key, so this only excludes keys of several megabytes. */
#define BODY_MAX ((size_t)4 * 1024 * 1024)
/* A line is shortened to these numbers of bytes before, of and after the match. */
#define BEFORE_MAX 60
#define MATCH_MAX 200
#define AFTER_MAX 140

struct ui_search {
    struct ui *ui;
    struct list steps;
    size_t step_count;
    bool is_stopping;
};

/* A step lives in the arena of its request, which it alone responds to. */
struct step {
    struct list link;
    struct ui_search *owner;
    struct http_request *request;
    struct client_call call;
    bool is_reading;  /* `call`, the Range request, is in flight. */
    bool is_canceled; /* The browser has disconnected, or the server is stopping. */
    struct job job;
    /* The following fields belong to the job while it runs. */
    struct search search;
    struct range_pager pager;
    uint64_t scanned;   /* keys that earlier steps have searched */
    struct buf page;    /* the encoded RangeResponse */
    struct buf matches; /* the elements of the response's JSON array of that name */
    struct buf skipped; /* likewise */
    size_t match_count;
    size_t masked_count;
    size_t encrypted_count;
    struct buf response;
    struct errbuf why;
};

/* ---- the job --------------------------------------------------------------------------------- */

/* Returns the start of the UTF-8 character that contains the byte at `offset`. */
static size_t character_start(struct slice text, size_t offset)
{
    while (offset > 0 && offset < text.len && (text.data[offset] & 0xc0) == 0x80) {
        offset--;
    }
    return MIN(offset, text.len);
}

/* Appends the JSON fields "before", "match" and "after": the line cut into three parts around the match, with "…"
 * where it was shortened. "line" is their concatenation. */
static void append_excerpt(const struct search_hit *hit, struct json_writer *json)
{
    static const char *const names[] = {"before", "match", "after"};
    struct slice line = hit->line;
    struct matcher_span span = hit->span;
    size_t end = span.end - span.start > MATCH_MAX ? span.start + MATCH_MAX : span.end;
    const size_t cuts[] = {
        character_start(line, span.start > BEFORE_MAX ? span.start - BEFORE_MAX : 0),
        character_start(line, span.start),
        character_start(line, end),
        character_start(line, end < span.end ? end : end + AFTER_MAX),
    };
    struct buf excerpt = {0};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        size_t start = excerpt.len;
        buf_append_str(&excerpt, i == 0 && cuts[0] > 0 ? "…" : "");
        buf_append(&excerpt, slice_skip(line, cuts[i]).data, cuts[i + 1] - cuts[i]);
        buf_append_str(&excerpt, i == 2 && cuts[3] < line.len ? "…" : "");
        json_put_text(json, names[i], slice_skip(buf_slice(&excerpt), start));
    }
    json_put_text(json, "line", buf_slice(&excerpt));
    buf_fini(&excerpt);
}

/* Searches one key's name and value, and appends the first match. A hit with line number 0 is in the name. */
static void search_key(struct step *step, const Mvccpb__KeyValue *kv)
{
    struct search_hit hit = {0};
    search_begin(&step->search, pb_bytes(kv->key), pb_bytes(kv->value));
    enum err err = search_next(&step->search, &hit, NULL);
    bool in_key = err == ERR_OK && hit.line_number == 0;
    if (in_key) {
        hit = (struct search_hit){0};
        err = search_next(&step->search, &hit, NULL);
    }
    /* Count the values that could not be searched, so that the user does not take "no match" for proof. */
    step->encrypted_count += step->search.is_encrypted;
    step->masked_count += step->search.is_masked && !step->search.is_encrypted;
    if (err == ERR_TOO_LARGE) {
        struct json_writer json =
            json_continue_array(&step->skipped, JSON_ESCAPE_GO, step->skipped.len > 0);
        json_put_base64(&json, nullptr, pb_bytes(kv->key));
    }
    if (!in_key && err != ERR_OK) {
        return;
    }
    bool is_binary = err == ERR_OK && search_is_binary(&step->search);
    struct json_writer json =
        json_continue_array(&step->matches, JSON_ESCAPE_GO, step->match_count++ > 0);
    json_open_object(&json, nullptr);
    json_put_base64(&json, "key", pb_bytes(kv->key));
    json_put_quoted_i64(&json, "mod_revision", kv->mod_revision);
    json_put_bool(&json, "in_key", in_key);
    json_put_u64(&json, "line_number", hit.line_number);
    json_put_bool(&json, "binary", is_binary);
    if (is_binary) {
        hit = (struct search_hit){0};
    }
    append_excerpt(&hit, &json);
    json_close(&json);
}

/* A cursor is base64 of the revision, the number of searched keys and the limit, as 64-bit numbers, and of the next key. */
static void append_cursor(const struct step *step, size_t done, struct json_writer *json)
{
    struct buf cursor = {0};
    put_le64(buf_extend(&cursor, 8), (uint64_t)step->pager.revision);
    put_le64(buf_extend(&cursor, 8), step->scanned + done);
    put_le64(buf_extend(&cursor, 8), (uint64_t)step->pager.limit);
    buf_append_slice(&cursor, buf_slice(&step->pager.from));
    json_put_base64(json, "cursor", buf_slice(&cursor));
    buf_fini(&cursor);
}

static void search_page(struct step *step, const Etcdserverpb__RangeResponse *page)
{
    size_t done = 0;
    while (done < page->n_kvs && step->match_count < UI_SEARCH_MATCHES_MAX &&
           step->search.work < STEP_WORK_MAX &&
           step->matches.len + step->skipped.len < STEP_OUTPUT_MAX) {
        search_key(step, page->kvs[done++]);
    }
    range_pager_advance_by(&step->pager, page, done);
    struct json_writer json = json_begin_object(&step->response, JSON_ESCAPE_GO);
    json_open_array(&json, "matches");
    json_put_items(&json, buf_slice(&step->matches));
    json_close(&json);
    json_open_array(&json, "skipped");
    json_put_items(&json, buf_slice(&step->skipped));
    json_close(&json);
    json_put_u64(&json, "masked", step->masked_count);
    json_put_u64(&json, "encrypted", step->encrypted_count);
    json_put_u64(&json, "scanned", step->scanned + done);
    json_put_u64(&json, "total", step->scanned + (uint64_t)page->count);
    json_put_quoted_i64(&json, "revision", step->pager.revision);
    if (step->pager.has_more) {
        append_cursor(step, done, &json);
    }
    json_end(&json);
}

static void step_run(struct job *job)
{
    struct step *step = CONTAINER_OF(job, struct step, job);
    struct arena arena;
    void *page = NULL;
    arena_init(&arena);
    if (client_rpc_decode(&arena, METHOD_RANGE, buf_slice(&step->page), &page, &step->why) ==
        ERR_OK) {
        search_page(step, page);
    }
    arena_fini(&arena);
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Responds with step->response, or with an error if `status` is not GRPC_OK. */
static void step_finish(struct step *step, enum grpc_status status, const char *error)
{
    struct ui *ui = step->owner->ui;
    struct buf response = step->response;
    list_del(&step->link);
    step->owner->step_count--;
    search_fini(&step->search);
    range_pager_fini(&step->pager);
    buf_fini(&step->page);
    buf_fini(&step->matches);
    buf_fini(&step->skipped);
    if (status == GRPC_OK) {
        ui__reply_json(ui, step->request, buf_slice(&response));
    } else {
        gateway_refuse(&ui->gateway, step->request, status, error);
    }
    buf_fini(&response);
}

static void step_done(struct job *job)
{
    struct step *step = CONTAINER_OF(job, struct step, job);
    step_finish(step, step->response.len > 0 ? GRPC_OK : GRPC_INTERNAL, step->why.text);
}

/* Returns the message for a failed read, with advice for a compaction or a missing permission. */
static const char *explain_read_error(struct step *step, const struct client_result *result)
{
    struct arena *arena = http_arena(step->request);
    if (result->type == STATUS_COMPACTED) {
        return arena_printf(arena,
                            "revision %lld has been compacted, so the search is incomplete; "
                            "search again at the current revision",
                            (long long)step->pager.revision);
    }
    if (result->type == STATUS_PERMISSION_DENIED) {
        return "permission denied: search under a prefix that your user may read completely";
    }
    return result->message;
}

static void read_page(struct step *step);

static void on_search_page(struct client_call *call, const struct client_result *result,
                           struct slice reply)
{
    struct step *step = CONTAINER_OF(call, struct step, call);
    step->is_reading = false;
    if (step->is_canceled) {
        step_finish(step, GRPC_UNAVAILABLE, "the search was canceled");
    } else if (range_pager_shrink(&step->pager, result->status, result->error)) {
        read_page(step);
    } else if (result->status != GRPC_OK) {
        step_finish(step, client_result_code(result), explain_read_error(step, result));
    } else {
        buf_append_slice(&step->page, reply);
        step->job = (struct job){.run = step_run, .done = step_done};
        executor_submit(env_pool(step->owner->ui->options.env, POOL_HASH), &step->job);
    }
}

static void read_page(struct step *step)
{
    struct ui *ui = step->owner->ui;
    step->pager.keys_only = !step->search.options.in_values;
    Etcdserverpb__RangeRequest range = range_pager_request(&step->pager);
    step->call = (struct client_call){
        CLIENT_CALL_OF(METHOD_RANGE),
        .request = pb_encode_arena(&range, http_arena(step->request)),
        .deadline = loop_now(ui->options.loop) + ui->options.timeout_ns,
        .done = on_search_page,
    };
    step->is_reading = true;
    client_call_start(ui->client, &step->call);
}

/* Aborts the step's read. A running job is left to finish: STEP_WORK_MAX and the limit per key bound it. */
static void step_cancel(struct step *step)
{
    if (step->is_reading && !step->is_canceled) {
        client_call_abort(&step->call);
    }
    step->is_canceled = true;
}

static void on_search_gone(struct http_request *, bool gone, void *ctx)
{
    if (gone) {
        step_cancel(ctx);
    }
}

/* ---- the request ----------------------------------------------------------------------------- */

/* Checks the types of the request's fields. Only the first, "pattern", is required. */
static FALLIBLE check_field_types(const struct json *json, struct errbuf *why)
{
    static const struct {
        const char *name;
        enum json_kind kind;
    } fields[] = {
        {"pattern", JSON_STRING}, {"prefix", JSON_STRING},     {"cursor", JSON_STRING},
        {"regex", JSON_BOOL},     {"ignore_case", JSON_BOOL},  {"keys", JSON_BOOL},
        {"values", JSON_BOOL},    {"show_secrets", JSON_BOOL}, {"base64", JSON_BOOL},
        {"key", JSON_STRING},     {"range_end", JSON_STRING},
    };
    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        const struct json *field = json_get(json, fields[i].name);
        bool is_absent = field == NULL || field->kind == JSON_NULL;
        if (is_absent ? i == 0 : field->kind != fields[i].kind) {
            return errf(why, ERR_INVALID, "\"%s\" must be a %s", fields[i].name,
                        fields[i].kind == JSON_BOOL ? "boolean" : "string");
        }
    }
    return ERR_OK;
}

static FALLIBLE read_base64(struct arena *arena, const struct json *json, const char *name,
                            struct slice *out, struct errbuf *why)
{
    struct buf bytes = {0};
    enum err err = base64_decode(json_string_or(json_get(json, name), SLICE_EMPTY), &bytes);
    *out = slice_of(arena_dup(arena, buf_cstr(&bytes), bytes.len + 1), bytes.len);
    buf_fini(&bytes);
    return err == ERR_OK ? ERR_OK : errf(why, ERR_INVALID, "invalid base64 in \"%s\"", name);
}

static FALLIBLE read_revision(const struct json *json, int64_t *out, struct errbuf *why)
{
    if (json == NULL || json->kind == JSON_NULL) {
        return ERR_OK;
    }
    *out = json->kind == JSON_INT ? json->integer : -1;
    if ((json->kind == JSON_STRING && slice_to_i64(json->string, out) != ERR_OK) || *out < 0) {
        return errf(why, ERR_INVALID, "\"revision\" must be a non-negative integer");
    }
    return ERR_OK;
}

/* Positions the pager at the cursor, or else at the start of the range. */
static FALLIBLE read_position(struct step *step, const struct json *json, struct errbuf *why)
{
    struct arena *arena = http_arena(step->request);
    struct slice prefix;
    struct slice start;
    struct slice end;
    struct slice cursor;
    int64_t revision = 0;
    TRY(read_base64(arena, json, "prefix", &prefix, why));
    TRY(read_base64(arena, json, "cursor", &cursor, why));
    TRY(read_base64(arena, json, "key", &start, why));
    TRY(read_base64(arena, json, "range_end", &end, why));
    end = end.len > 0 ? end : client_prefix_end(arena, prefix);
    if (cursor.len == 0) {
        TRY(read_revision(json_get(json, "revision"), &revision, why));
        range_pager_init(&step->pager, start.len > 0 ? start : prefix, end,
                         revision > 0 ? revision : step->owner->ui->options.fixed.revision);
        return ERR_OK;
    }
    struct reader reader = reader_init(cursor);
    revision = (int64_t)reader_le64(&reader);
    step->scanned = reader_le64(&reader);
    int64_t limit = (int64_t)reader_le64(&reader);
    struct slice key = reader_rest(&reader);
    if (reader_finish(&reader) != ERR_OK || revision < 1 || limit < 1 ||
        limit > RANGE_PAGER_KEYS_MAX || key.len == 0 || !slice_starts(key, prefix)) {
        return errf(
            why, ERR_INVALID,
            "the pagination \"cursor\" does not belong to this search; start the search again");
    }
    range_pager_init(&step->pager, key, end, revision);
    step->pager.limit = limit;
    return ERR_OK;
}

static FALLIBLE read_request(struct step *step, struct errbuf *why)
{
    struct json *json = NULL;
    if (http_body(step->request).len > BODY_MAX) {
        return errf(why, ERR_INVALID, "the request is larger than %zu bytes", BODY_MAX);
    }
    TRY(json_parse(http_arena(step->request), http_body(step->request), &json, why));
    TRY(check_field_types(json, why));
    TRY(read_position(step, json, why));
    struct slice pattern = json_get(json, "pattern")->string;
    if (json_bool_or(json_get(json, "base64"), false)) {
        TRY(read_base64(http_arena(step->request), json, "pattern", &pattern, why));
    }
    bool is_regex = json_bool_or(json_get(json, "regex"), false);
    const struct search_options options = {
        .matcher = {.patterns = &pattern,
                    .pattern_count = 1,
                    .syntax = is_regex ? MATCHER_PERL : MATCHER_FIXED,
                    .ignores_case = json_bool_or(json_get(json, "ignore_case"), false)},
        .in_keys = json_bool_or(json_get(json, "keys"), true),
        .in_values = json_bool_or(json_get(json, "values"), true),
        .show_secrets = json_bool_or(json_get(json, "show_secrets"), false),
    };
    if (!options.in_keys && !options.in_values) {
        return errf(
            why, ERR_INVALID,
            "nothing to search: the request fields \"keys\" and \"values\" must not both be false");
    }
    /* The pattern is compiled on the loop, so limit its length to keep that to a few milliseconds. */
    if (options.matcher.patterns->len > MATCHER_PATTERN_LEN_MAX) {
        return errf(why, ERR_INVALID,
                    "invalid pattern: the search expression is longer than %d bytes",
                    MATCHER_PATTERN_LEN_MAX);
    }
    return search_init(&step->search, &options, why);
}

void ui_search_serve(struct ui_search *search, struct http_request *request)
{
    struct step *step = ARENA_NEW(http_arena(request), struct step);
    struct errbuf why = {{0}};
    step->owner = search;
    step->request = request;
    list_init(&step->link);
    list_add_tail(&search->steps, &step->link);
    if (++search->step_count > STEPS_MAX) {
        step_finish(step, GRPC_RESOURCE_EXHAUSTED, "too many searches are in progress");
    } else if (search->is_stopping) {
        step_finish(step, GRPC_UNAVAILABLE, "etcdctl is exiting");
    } else if (read_request(step, &why) != ERR_OK) {
        step_finish(step, GRPC_INVALID_ARGUMENT, why.text);
    } else {
        http_on_gone(request, on_search_gone, step);
        read_page(step);
    }
}

struct ui_search *ui_search_new(struct ui *ui)
{
    struct ui_search *search = NEW(struct ui_search);
    search->ui = ui;
    list_init(&search->steps);
    return search;
}

void ui_search_stop(struct ui_search *search)
{
    search->is_stopping = true;
    LIST_FOR_EACH (&search->steps, node) {
        step_cancel(CONTAINER_OF(node, struct step, link));
    }
    while (search->step_count > 0) {
        loop_turn(search->ui->options.loop, true);
    }
}

void ui_search_free(struct ui_search **search)
{
    mem_free(*search);
    *search = NULL;
}
