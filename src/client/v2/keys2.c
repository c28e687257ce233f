#include "client/v2/keys2.h"

#include "base/mem.h"
#include "base/text/json_writer.h"
#include "codec/json/json.h"

#include <inttypes.h>
#include <stdio.h>

/* ---- queries and forms ----------------------------------------------------------------------- */

/* Appends "name=value". Callers add parameters in alphabetical order, as Go does. */
static void add(struct buf *out, const char *name, struct slice value)
{
    buf_printf(out, "%s%s=", out->len > 0 ? "&" : "", name);
    http_query_escape(value, out);
}

static void add_number(struct buf *out, const char *name, uint64_t number)
{
    char text[24];
    snprintf(text, sizeof(text), "%" PRIu64, number);
    add(out, name, slice_str(text));
}

static void add_bool(struct buf *out, const char *name, bool value)
{
    add(out, name, value ? SLICE("true") : SLICE("false"));
}

static const char *take_text(struct arena *arena, struct buf *text)
{
    const char *copy = arena_strndup(arena, buf_cstr(text), text->len);
    buf_fini(text);
    return copy;
}

const char *keys2_path(struct arena *arena, const char *key)
{
    return arena_printf(arena, "/v2/keys%s%s", key[0] == '/' ? "" : "/", key);
}

static void set_form(struct arena *arena, struct buf *form, struct client2_request *request)
{
    size_t len = form->len;
    request->content_type = "application/x-www-form-urlencoded";
    request->body = slice_of(take_text(arena, form), len);
}

void keys2_set(struct arena *arena, const struct keys2_set *set, struct client2_request *out)
{
    struct buf query = {0};
    struct buf form = {0};
    *out = (struct client2_request){.method = "PUT", .path = set->path, .query = ""};
    if (set->is_dir) {
        add_bool(&query, "dir", true);
    }
    if (set->exist != KEYS2_ANY) {
        add_bool(&query, "prevExist", set->exist == KEYS2_EXISTS);
    }
    if (set->old_index != 0) {
        add_number(&query, "prevIndex", set->old_index);
    }
    if (!set->is_dir && set->old_value != NULL && set->old_value[0] != 0) {
        add(&query, "prevValue", slice_str(set->old_value));
    }
    if (set->ttl_s > 0) {
        add_number(&form, "ttl", (uint64_t)set->ttl_s);
    }
    if (!set->is_dir) {
        add(&form, "value", set->value);
    }
    out->query = take_text(arena, &query);
    set_form(arena, &form, out);
    out->is_once = set->exist == KEYS2_IS_NEW;
}

void keys2_append(struct arena *arena, const char *path, struct slice value, int64_t ttl_s,
                  struct client2_request *out)
{
    struct buf form = {0};
    *out = (struct client2_request){.method = "POST", .path = path, .query = ""};
    if (ttl_s > 0) {
        add_number(&form, "ttl", (uint64_t)ttl_s);
    }
    add(&form, "value", value);
    set_form(arena, &form, out);
}

void keys2_get(struct arena *arena, const struct keys2_get *get, struct client2_request *out)
{
    struct buf query = {0};
    *out = (struct client2_request){.method = "GET", .path = get->path, .query = ""};
    add_bool(&query, "quorum", get->is_quorum);
    add_bool(&query, "recursive", get->is_recursive);
    add_bool(&query, "sorted", get->is_sorted);
    out->query = take_text(arena, &query);
}

void keys2_watch(struct arena *arena, const char *path, bool is_recursive, uint64_t index,
                 struct client2_request *out)
{
    struct buf query = {0};
    *out = (struct client2_request){.method = "GET", .path = path, .query = ""};
    add_bool(&query, "recursive", is_recursive);
    add_bool(&query, "wait", true);
    add_number(&query, "waitIndex", index);
    out->query = take_text(arena, &query);
    out->is_long_poll = true;
}

void keys2_delete(struct arena *arena, const struct keys2_delete *delete,
                  struct client2_request *out)
{
    struct buf query = {0};
    *out = (struct client2_request){.method = "DELETE", .path = delete->path, .query = ""};
    if (delete->is_dir) {
        add_bool(&query, "dir", true);
    }
    if (delete->old_index != 0) {
        add_number(&query, "prevIndex", delete->old_index);
    }
    if (delete->old_value != NULL && delete->old_value[0] != 0) {
        add(&query, "prevValue", slice_str(delete->old_value));
    }
    if (delete->is_recursive) {
        add_bool(&query, "recursive", true);
    }
    out->query = take_text(arena, &query);
    out->content_type = "application/x-www-form-urlencoded";
    out->is_once = true;
}

/* ---- responses --------------------------------------------------------------------------------- */

static uint64_t number_or_0(const struct json *json)
{
    uint64_t number = 0;
    return json_to_u64(json, &number) == ERR_OK ? number : 0;
}

static int64_t signed_or_0(const struct json *json)
{
    return json != NULL && json->kind == JSON_INT ? json->integer : 0;
}

/* Reads a node and all below it. Recurses as deep as the tree, which the parser has limited. */
static void read_node(struct arena *arena, const struct json *json, struct keys2_node *out)
{
    const struct json *nodes = json_get(json, "nodes");
    *out = (struct keys2_node){
        .key = json_string_or(json_get(json, "key"), SLICE_EMPTY),
        .value = json_string_or(json_get(json, "value"), SLICE_EMPTY),
        .is_dir = json_bool_or(json_get(json, "dir"), false),
        .has_nodes = nodes != NULL && nodes->kind == JSON_ARRAY,
        .created_index = number_or_0(json_get(json, "createdIndex")),
        .modified_index = number_or_0(json_get(json, "modifiedIndex")),
        .expiration = json_string_or(json_get(json, "expiration"), SLICE_EMPTY),
        .ttl_s = signed_or_0(json_get(json, "ttl")),
    };
    if (!out->has_nodes) {
        return;
    }
    struct keys2_node *items = arena_alloc(arena, nodes->children.count * sizeof(*items));
    const struct json *child = nodes->children.first;
    for (; child != NULL; child = child->next) {
        read_node(arena, child, &items[out->node_count++]);
    }
    out->nodes = items;
}

static const struct keys2_node *node_of(struct arena *arena, const struct json *json)
{
    if (json == NULL || json->kind != JSON_OBJECT) {
        return NULL;
    }
    struct keys2_node *node = ARENA_NEW(arena, struct keys2_node);
    read_node(arena, json, node);
    return node;
}

static enum err not_etcd_error(struct errbuf *why)
{
    return errf(why, ERR_CORRUPT,
                "client: response is invalid json. The endpoint is probably not valid etcd cluster "
                "endpoint");
}

static FALLIBLE read_refusal(const struct json *json, struct keys2_error *out, struct errbuf *why)
{
    if (json->kind != JSON_OBJECT) {
        return not_etcd_error(why);
    }
    *out = (struct keys2_error){
        .code = signed_or_0(json_get(json, "errorCode")),
        .message = json_string_or(json_get(json, "message"), SLICE_EMPTY),
        .cause = json_string_or(json_get(json, "cause"), SLICE_EMPTY),
        .index = number_or_0(json_get(json, "index")),
    };
    return errf(why, ERR_INVALID, "%" PRId64 ": %.*s (%.*s) [%" PRIu64 "]", out->code,
                (int)out->message.len, (const char *)out->message.data, (int)out->cause.len,
                (const char *)out->cause.data, out->index);
}

FALLIBLE keys2_read(struct arena *arena, const struct client2_response *response,
                    struct keys2_result *out, struct errbuf *why)
{
    struct json *json = NULL;
    bool is_done = response->status == 200 || response->status == 201;
    *out = (struct keys2_result){.event.index = response->index};
    if (is_done && response->body.len == 0) {
        return errf(why, ERR_EOF, "client: response body is empty");
    }
    if (json_parse_deep(arena, response->body, JSON_DEPTH_DEEP, &json, NULL) != ERR_OK) {
        return not_etcd_error(why);
    }
    if (!is_done) {
        return read_refusal(json, &out->error, why);
    }
    out->event.action = json_string_or(json_get(json, "action"), SLICE_EMPTY);
    out->event.node = node_of(arena, json_get(json, "node"));
    out->event.previous = node_of(arena, json_get(json, "prevNode"));
    return out->event.node == NULL ? not_etcd_error(why) : ERR_OK;
}

/* ---- JSON ------------------------------------------------------------------------------------ */

static void node_json(const struct keys2_node *node, struct buf *out)
{
    if (node == NULL) {
        buf_append_str(out, "null");
        return;
    }
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_text(&json, "key", node->key);
    json_opt_bool(&json, "dir", node->is_dir);
    json_put_text(&json, "value", node->value);
    if (!node->has_nodes) {
        json_put_null(&json, "nodes");
    } else {
        json_open_array(&json, "nodes");
        for (size_t i = 0; i < node->node_count; i++) {
            node_json(&node->nodes[i], json_slot(&json, nullptr));
        }
        json_close(&json);
    }
    json_put_u64(&json, "createdIndex", node->created_index);
    json_put_u64(&json, "modifiedIndex", node->modified_index);
    json_opt_text(&json, "expiration", node->expiration);
    json_opt_i64(&json, "ttl", node->ttl_s);
    json_end(&json);
}

void keys2_event_json(const struct keys2_event *event, struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_text(&json, "action", event->action);
    node_json(event->node, json_slot(&json, "node"));
    node_json(event->previous, json_slot(&json, "prevNode"));
    json_end(&json);
}
