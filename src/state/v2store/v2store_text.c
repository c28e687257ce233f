/* The JSON that clients of the v2 API receive: errors, events and statistics. */
#include "state/v2store/v2store_priv.h"

#include "base/text/gotime.h"
#include "base/text/json_writer.h"

/* ---- errors ---------------------------------------------------------------------------------- */

static const struct {
    enum v2_error error;
    unsigned status;
    const char *text;
} errors[] = {
    {V2_KEY_NOT_FOUND, 404, "Key not found"},
    {V2_COMPARE_FAILED, 412, "Compare failed"},
    {V2_NOT_A_FILE, 403, "Not a file"},
    {V2_NOT_A_DIRECTORY, 400, "Not a directory"},
    {V2_KEY_EXISTS, 412, "Key already exists"},
    {V2_RESERVED, 400, "The prefix of given key is a keyword in etcd"},
    {V2_ROOT_READ_ONLY, 400, "Root is read only"},
    {V2_DIRECTORY_NOT_EMPTY, 403, "Directory not empty"},
    {V2_UNAUTHORIZED, 401, "The request requires user authentication"},
    {V2_PREV_VALUE_REQUIRED, 400, "PrevValue is Required in POST form"},
    {V2_TTL_NOT_A_NUMBER, 400, "The given TTL in POST form is not a number"},
    {V2_INDEX_NOT_A_NUMBER, 400, "The given index in POST form is not a number"},
    {V2_INVALID_FIELD, 400, "Invalid field"},
    {V2_INVALID_FORM, 400, "Invalid POST form"},
    {V2_REFRESH_WITH_VALUE, 400, "Value provided on refresh"},
    {V2_REFRESH_WITHOUT_TTL, 400, "A TTL must be provided on refresh"},
    {V2_RAFT_INTERNAL, 500, "Raft Internal Error"},
    {V2_EVENT_CLEARED, 400, "The event in requested index is outdated and cleared"},
};

static size_t error_row(enum v2_error error)
{
    size_t at = 0;
    while (errors[at].error != error) {
        at++;
        ASSERT(at < ARRAY_LEN(errors));
    }
    return at;
}

const char *v2_error_text(enum v2_error error)
{
    return errors[error_row(error)].text;
}

unsigned v2_error_status(enum v2_error error)
{
    return errors[error_row(error)].status;
}

struct slice v2_trim_prefix(struct slice text, struct slice prefix)
{
    return slice_starts(text, prefix) ? slice_skip(text, prefix.len) : text;
}

void v2_outcome_write_error(const struct v2_outcome *outcome, struct slice prefix, struct buf *out)
{
    struct slice cause = v2_trim_prefix(buf_slice(&outcome->cause), prefix);
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_i64(&json, "errorCode", outcome->error);
    json_put_str(&json, "message", v2_error_text(outcome->error));
    json_opt_text(&json, "cause", cause);
    json_put_u64(&json, "index", outcome->index);
    json_end(&json);
}

/* ---- nodes and events, as clients know them -------------------------------------------------- */

const char *v2_action_name(enum v2_action action)
{
    static const char *const names[V2_ACTION_COUNT] = {
        [V2_GET] = "get",
        [V2_CREATE] = "create",
        [V2_SET] = "set",
        [V2_UPDATE] = "update",
        [V2_DELETE] = "delete",
        [V2_COMPARE_AND_SWAP] = "compareAndSwap",
        [V2_COMPARE_AND_DELETE] = "compareAndDelete",
        [V2_EXPIRE] = "expire",
    };
    return names[action];
}

/* Zero and empty fields are omitted, except for the value of a file. */
void v2_view__write_head(struct json_writer *json, struct slice key, const struct v2_view *view)
{
    json_opt_text(json, "key", key);
    if (view->has_value) {
        json_put_text(json, "value", view->value);
    }
    json_opt_bool(json, "dir", view->is_dir);
    if (view->expires_at != V2_PERMANENT) {
        json_put_formatted(json, "expiration", go_format_time, view->expires_at);
    }
    json_opt_i64(json, "ttl", view->ttl);
}

void v2_view__write_tail(struct json_writer *json, const struct v2_view *view)
{
    json_opt_u64(json, "modifiedIndex", view->modified);
    json_opt_u64(json, "createdIndex", view->created);
}

static void write_node(struct json_writer *json, const char *name, struct slice key,
                       const struct v2_view *view)
{
    json_open_object(json, name);
    v2_view__write_head(json, key, view);
    v2_view__write_tail(json, view);
    json_close(json);
}

/* Writes an event without its closing brace. */
static void write_event(const struct v2_event *event, struct slice prefix, bool is_saved,
                        struct buf *out)
{
    struct slice key = v2_trim_prefix(event->key, prefix);
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_str(&json, "action", v2_action_name(event->action));
    write_node(&json, "node", key, &event->node);
    if (event->has_prev) {
        write_node(&json, "prevNode", key, &event->prev);
    }
    json_opt_bool(&json, "refresh", is_saved && event->is_refresh);
    json_end(&json);
}

void v2_event_write(const struct v2_event *event, struct slice prefix, struct buf *out)
{
    write_event(event, prefix, false, out);
}

void v2_event__save(const struct v2_event *event, struct buf *out)
{
    write_event(event, SLICE_EMPTY, true, out);
}

/* ---- statistics ------------------------------------------------------------------------------ */

const enum v2_stat v2_stat__order[V2_STAT_COUNT] = {
    V2_STAT_GET,    V2_STAT_SET,  V2_STAT_DELETE,         V2_STAT_UPDATE,
    V2_STAT_CREATE, V2_STAT_SWAP, V2_STAT_COMPARE_DELETE,
};

const char *v2_stat__name(size_t at)
{
    static const char *const names[2 * V2_STAT_COUNT] = {
        [2 * V2_STAT_GET] = "getsSuccess",
        "getsFail",
        [2 * V2_STAT_SET] = "setsSuccess",
        "setsFail",
        [2 * V2_STAT_DELETE] = "deleteSuccess",
        "deleteFail",
        [2 * V2_STAT_UPDATE] = "updateSuccess",
        "updateFail",
        [2 * V2_STAT_CREATE] = "createSuccess",
        "createFail",
        [2 * V2_STAT_SWAP] = "compareAndSwapSuccess",
        "compareAndSwapFail",
        [2 * V2_STAT_COMPARE_DELETE] = "compareAndDeleteSuccess",
        "compareAndDeleteFail",
    };
    return names[at];
}

void v2store_write_stats(const struct v2store *store, struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    for (size_t i = 0; i < V2_STAT_COUNT; i++) {
        for (size_t fails = 0; fails < 2; fails++) {
            enum v2_stat stat = v2_stat__order[i];
            json_put_u64(&json, v2_stat__name(2 * stat + fails), store->stats[stat][fails]);
        }
    }
    json_put_u64(&json, "expireCount", store->expired);
    json_put_u64(&json, "watchers", store->hub.count);
    json_end(&json);
}
