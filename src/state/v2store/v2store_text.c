/* The JSON that clients of the v2 API receive: errors, events and statistics. */
#include "state/v2store/v2store_priv.h"

#include "base/text/gotime.h"
#include "codec/json/json.h"

#include <inttypes.h>

/* Appends "name":value. */
static void write_number(struct buf *out, const char *name, uint64_t value)
{
    buf_append_byte(out, '"');
    buf_append_str(out, name);
    buf_append_str(out, "\":");
    buf_append_u64(out, value);
}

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
    buf_printf(out, "{\"errorCode\":%d,\"message\":\"%s\"", (int)outcome->error,
               v2_error_text(outcome->error));
    if (cause.len > 0) {
        buf_append_str(out, ",\"cause\":");
        json_append_string(out, cause);
    }
    buf_append_byte(out, ',');
    write_number(out, "index", outcome->index);
    buf_append_byte(out, '}');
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

/* The comma before all but the first field of an object. */
static void write_comma(struct buf *out)
{
    if (out->data[out->len - 1] != '{') {
        buf_append_byte(out, ',');
    }
}

/* Zero and empty fields are omitted, except for the value of a file. */
void v2_view__write_head(struct buf *out, struct slice key, const struct v2_view *view)
{
    buf_append_byte(out, '{');
    if (key.len > 0) {
        buf_append_str(out, "\"key\":");
        json_append_string(out, key);
    }
    if (view->has_value) {
        write_comma(out);
        buf_append_str(out, "\"value\":");
        json_append_string(out, view->value);
    }
    if (view->is_dir) {
        write_comma(out);
        buf_append_str(out, "\"dir\":true");
    }
    if (view->expires_at != V2_PERMANENT) {
        write_comma(out);
        buf_append_str(out, "\"expiration\":\"");
        go_format_time(view->expires_at, out);
        buf_append_byte(out, '"');
    }
    if (view->ttl != 0) {
        write_comma(out);
        buf_printf(out, "\"ttl\":%" PRId64, view->ttl);
    }
}

void v2_view__write_tail(struct buf *out, const struct v2_view *view)
{
    if (view->modified != 0) {
        write_comma(out);
        write_number(out, "modifiedIndex", view->modified);
    }
    if (view->created != 0) {
        write_comma(out);
        write_number(out, "createdIndex", view->created);
    }
    buf_append_byte(out, '}');
}

/* Writes an event without its closing brace. */
static void write_event(const struct v2_event *event, struct slice prefix, struct buf *out)
{
    struct slice key = v2_trim_prefix(event->key, prefix);
    buf_append_str(out, "{\"action\":\"");
    buf_append_str(out, v2_action_name(event->action));
    buf_append_str(out, "\",\"node\":");
    v2_view__write_head(out, key, &event->node);
    v2_view__write_tail(out, &event->node);
    if (event->has_prev) {
        buf_append_str(out, ",\"prevNode\":");
        v2_view__write_head(out, key, &event->prev);
        v2_view__write_tail(out, &event->prev);
    }
}

void v2_event_write(const struct v2_event *event, struct slice prefix, struct buf *out)
{
    write_event(event, prefix, out);
    buf_append_byte(out, '}');
}

void v2_event__save(const struct v2_event *event, struct buf *out)
{
    write_event(event, SLICE_EMPTY, out);
    buf_append_str(out, event->is_refresh ? ",\"refresh\":true}" : "}");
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
    buf_append_byte(out, '{');
    for (size_t i = 0; i < V2_STAT_COUNT; i++) {
        for (size_t fails = 0; fails < 2; fails++) {
            enum v2_stat stat = v2_stat__order[i];
            write_comma(out);
            write_number(out, v2_stat__name(2 * stat + fails), store->stats[stat][fails]);
        }
    }
    buf_append_byte(out, ',');
    write_number(out, "expireCount", store->expired);
    buf_append_byte(out, ',');
    write_number(out, "watchers", store->hub.count);
    buf_append_byte(out, '}');
}
