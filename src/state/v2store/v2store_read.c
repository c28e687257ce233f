/* Loads the store from the JSON document of a .snap file; v2store_image_text.c describes the format. The document may
 * come from any etcd release, have its fields in any order, and be of any size.
 *
 * The JSON is streamed. The reader remembers its first syntax error in json->what, which json_reader_finish()
 * reports. */
#include "state/v2store/v2store_priv.h"

#include "base/text/gotime.h"
#include "codec/json/json_reader.h"

#define ZERO_TIME "0001-01-01T00:00:00Z"

/* Parses an expiry time. Go's zero time means permanent, and times beyond the range of 64-bit nanoseconds are
 * clamped. */
static FALLIBLE read_time(struct slice text, int64_t *out)
{
    if (text.len == 0 || slice_eq_str(text, ZERO_TIME)) {
        *out = V2_PERMANENT;
        return ERR_OK;
    }
    enum err err = go_parse_time(text, out);
    if (err == ERR_TOO_LARGE) {
        /* A year before 2000 is too far in the past, and any other too far in the future. */
        *out = slice_cmp(text, SLICE("2")) < 0 ? V2_PERMANENT + 1 : INT64_MAX;
        err = ERR_OK;
    }
    return err;
}

/* ---- the tree -------------------------------------------------------------------------------- */

struct tree_reader {
    struct v2store *store;
    struct json_reader *json;
    struct errbuf *why;
};

/* Reads one field of a node, other than an object of children. */
static FALLIBLE read_field(struct tree_reader *reader, struct v2_node *node, struct slice name)
{
    struct json_reader *json = reader->json;
    if (slice_eq_str(name, "CreatedIndex")) {
        node->created = json_reader_u64(json);
    } else if (slice_eq_str(name, "ModifiedIndex")) {
        node->modified = json_reader_u64(json);
    } else if (slice_eq_str(name, "ExpireTime")) {
        if (read_time(json_reader_string(json), &node->expires_at) != ERR_OK) {
            return errf(reader->why, ERR_CORRUPT,
                        "v2 store: corrupt snapshot: a key's ExpireTime is not a valid time");
        }
    } else if (slice_eq_str(name, "Value") && !node->is_dir) {
        v2_node__set_value(node, json_reader_string(json));
    } else {
        json_reader_skip(json); /* such as "Path", which the position implies */
    }
    return ERR_OK;
}

/* Adds a child. Of two with the same name the last one wins, as in Go. Duplicates result from names that were not valid
 * UTF-8. */
static FALLIBLE add_child(struct tree_reader *reader, struct v2_node *parent, struct slice name,
                          struct v2_node **out)
{
    if (name.len == 0 || memchr(name.data, '/', name.len) != NULL) {
        return errf(
            reader->why, ERR_CORRUPT,
            "v2 store: corrupt snapshot: a key or directory name is empty or contains a slash");
    }
    struct v2_node *old = v2_node__child(reader->store, parent, name);
    if (old != NULL) {
        v2_node__remove(reader->store, old);
    }
    *out = v2_node__new(reader->store, parent, name, 0);
    return ERR_OK;
}

/* Returns true for /, /0 and /1, which never expire, whatever the document says. */
static bool is_permanent(const struct v2_node *node)
{
    return node->parent == NULL || (node->parent->parent == NULL &&
                                    (strcmp(node->name, "0") == 0 || strcmp(node->name, "1") == 0));
}

/* Checks that /0 (the members) and /1 (the keys) are directories. */
static FALLIBLE check_tree(const struct v2store *store, struct errbuf *why)
{
    const struct v2_node *cluster = v2_node__child(store, store->root, SLICE("0"));
    const struct v2_node *keys = v2_node__child(store, store->root, SLICE("1"));
    bool is_valid = cluster != NULL && cluster->is_dir && keys != NULL && keys->is_dir;
    return is_valid ? ERR_OK
                    : errf(why, ERR_CORRUPT,
                           "v2 store: corrupt snapshot: the member list or the root of the key "
                           "space is missing");
}

/* Reads the tree without recursion. The reader is in the object of `node`, or in its "Children" object while
 * `is_in_children` is set. */
static FALLIBLE read_tree(struct tree_reader *reader)
{
    struct json_reader *json = reader->json;
    struct v2_node *node = reader->store->root;
    struct slice name;
    bool is_in_children = false;
    json_reader_open(json, '{');
    while (node != NULL) {
        bool has_more = json_reader_member(json, &name);
        if (json->what != NULL) {
            return ERR_OK; /* the caller's json_reader_finish() reports the error */
        }
        if (is_in_children && has_more) {
            TRY(add_child(reader, node, name, &node)); /* descend into the next child */
            json_reader_open(json, '{');
            is_in_children = false;
        } else if (is_in_children) {
            is_in_children = false;
        } else if (!has_more) {
            /* The node is complete: return to its parent's children. */
            v2_node__set_expiry(reader->store, node,
                                is_permanent(node) ? V2_PERMANENT : node->expires_at);
            node = node->parent;
            is_in_children = true;
        } else if (slice_eq_str(name, "Children") && json_reader_peek(json) == '{') {
            v2_node__make_dir(node);
            json_reader_open(json, '{');
            is_in_children = true;
        } else {
            TRY(read_field(reader, node, name));
        }
    }
    return ERR_OK;
}

/* ---- the history ----------------------------------------------------------------------------- */

/* A view with copies of its key and value, because the JSON reader reuses its buffer. */
struct owned_view {
    struct v2_view view;
    struct buf key;
    struct buf value;
};

static void owned_view_fini(struct owned_view *owned)
{
    buf_fini(&owned->key);
    buf_fini(&owned->value);
}

static FALLIBLE read_view(struct json_reader *json, struct owned_view *out, struct errbuf *why)
{
    struct slice name;
    out->view = (struct v2_view){.expires_at = V2_PERMANENT};
    json_reader_open(json, '{');
    while (json_reader_member(json, &name)) {
        if (slice_eq_str(name, "key")) {
            buf_append_slice(&out->key, json_reader_string(json));
        } else if (slice_eq_str(name, "value")) {
            buf_append_slice(&out->value, json_reader_string(json));
            out->view.has_value = true;
        } else if (slice_eq_str(name, "dir")) {
            out->view.is_dir = json_reader_bool(json);
        } else if (slice_eq_str(name, "expiration")) {
            if (read_time(json_reader_string(json), &out->view.expires_at) != ERR_OK) {
                return errf(
                    why, ERR_CORRUPT,
                    "v2 store: corrupt snapshot: a watch event's expiration is not a valid time");
            }
        } else if (slice_eq_str(name, "ttl")) {
            out->view.ttl = json_reader_i64(json);
        } else if (slice_eq_str(name, "modifiedIndex")) {
            out->view.modified = json_reader_u64(json);
        } else if (slice_eq_str(name, "createdIndex")) {
            out->view.created = json_reader_u64(json);
        } else {
            json_reader_skip(json);
        }
    }
    out->view.value = buf_slice(&out->value);
    return ERR_OK;
}

/* Returns V2_ACTION_COUNT for an unknown action. */
static enum v2_action read_action(struct json_reader *json)
{
    struct slice text = json_reader_string(json);
    unsigned action = 0;
    while (action < V2_ACTION_COUNT && !slice_eq_str(text, v2_action_name(action))) {
        action++;
    }
    return (enum v2_action)action;
}

/* *out is NULL when there is no event in this place of the ring. */
static FALLIBLE read_event(struct json_reader *json, struct v2_event **out, struct errbuf *why)
{
    struct owned_view node = {0};
    struct owned_view prev = {0};
    enum v2_action action = V2_ACTION_COUNT;
    bool is_refresh = false;
    bool has_prev = false;
    enum err err = ERR_OK;
    struct slice name;
    *out = NULL;
    if (json_reader_peek(json) != '{') {
        json_reader_skip(json);
        return ERR_OK;
    }
    json_reader_open(json, '{');
    while (err == ERR_OK && json_reader_member(json, &name)) {
        if (slice_eq_str(name, "action")) {
            action = read_action(json);
        } else if (slice_eq_str(name, "refresh")) {
            is_refresh = json_reader_bool(json);
        } else if (slice_eq_str(name, "node") && node.key.len == 0) {
            err = read_view(json, &node, why);
        } else if (slice_eq_str(name, "prevNode") && !has_prev) {
            has_prev = true;
            err = read_view(json, &prev, why);
        } else {
            json_reader_skip(json);
        }
    }
    if (err == ERR_OK && json->what == NULL &&
        (action == V2_ACTION_COUNT || node.key.len == 0 || node.key.data[0] != '/')) {
        err = errf(why, ERR_CORRUPT,
                   "v2 store: corrupt snapshot: a watch event has no action or no key");
    }
    if (err == ERR_OK && json->what == NULL) {
        *out =
            v2_event__new(action, buf_slice(&node.key), &node.view, has_prev ? &prev.view : NULL);
        (*out)->is_refresh = is_refresh;
    }
    owned_view_fini(&node);
    owned_view_fini(&prev);
    return err;
}

/* The event ring as the document stores it. The oldest event is at `front`. */
struct ring {
    struct v2_event **events;
    size_t count;
    size_t cap;
    uint64_t front;
    uint64_t size;
};

static FALLIBLE read_ring(struct json_reader *json, struct ring *ring, struct errbuf *why)
{
    struct slice name;
    json_reader_open(json, '{');
    while (json_reader_member(json, &name)) {
        if (slice_eq_str(name, "Size")) {
            ring->size = json_reader_u64(json);
        } else if (slice_eq_str(name, "Front")) {
            ring->front = json_reader_u64(json);
        } else if (slice_eq_str(name, "Events") && json_reader_peek(json) == '[') {
            json_reader_open(json, '[');
            while (json_reader_element(json)) {
                ARRAY_GROW(ring->events, ring->count, ring->cap);
                TRY(read_event(json, &ring->events[ring->count], why));
                ring->count++;
            }
        } else {
            json_reader_skip(json);
        }
    }
    return ERR_OK;
}

/* Adds the ring's events, oldest first, to the history, which may be smaller. */
static FALLIBLE load_ring(struct v2_history *history, const struct ring *ring, struct errbuf *why)
{
    if (ring->size > ring->count || (ring->size > 0 && ring->front >= ring->count)) {
        return errf(why, ERR_CORRUPT,
                    "v2 store: corrupt snapshot: the watch history has fewer events than its "
                    "recorded size");
    }
    for (uint64_t i = 0; i < ring->size; i++) {
        struct v2_event *event = ring->events[(ring->front + i) % ring->count];
        if (event == NULL) {
            return errf(why, ERR_CORRUPT,
                        "v2 store: corrupt snapshot: an event is missing from the watch history");
        }
        v2_history__add(history, event);
    }
    return ERR_OK;
}

static FALLIBLE read_history(struct json_reader *json, struct v2_history *history,
                             struct errbuf *why)
{
    struct ring ring = {0};
    struct slice name;
    uint64_t start_index = 0;
    uint64_t last_index = 0;
    enum err err = ERR_OK;
    json_reader_open(json, '{');
    while (err == ERR_OK && json_reader_member(json, &name)) {
        if (slice_eq_str(name, "Queue")) {
            err = read_ring(json, &ring, why);
        } else if (slice_eq_str(name, "StartIndex")) {
            start_index = json_reader_u64(json);
        } else if (slice_eq_str(name, "LastIndex")) {
            last_index = json_reader_u64(json);
        } else {
            json_reader_skip(json);
        }
    }
    if (err == ERR_OK && json->what == NULL) {
        err = load_ring(history, &ring, why);
        /* Otherwise the events have set both indexes. */
        if (ring.size == 0) {
            history->start_index = start_index;
            history->last_index = last_index;
        }
    }
    for (size_t i = 0; i < ring.count; i++) {
        v2_event_unref(&ring.events[i]);
    }
    mem_free(ring.events);
    return err;
}

/* ---- the rest -------------------------------------------------------------------------------- */

static void read_stats(struct v2store *store, struct json_reader *json)
{
    struct slice name;
    json_reader_open(json, '{');
    while (json_reader_member(json, &name)) {
        size_t at = 0;
        while (at < 2 * (size_t)V2_STAT_COUNT && !slice_eq_str(name, v2_stat__name(at))) {
            at++;
        }
        if (at < 2 * (size_t)V2_STAT_COUNT) {
            /* names alternate between success and failure */
            store->stats[at / 2][at % 2] = json_reader_u64(json);
        } else if (slice_eq_str(name, "expireCount")) {
            store->expired = json_reader_u64(json);
        } else {
            json_reader_skip(json);
        }
    }
}

static FALLIBLE read_hub(struct v2store *store, struct json_reader *json, struct errbuf *why)
{
    struct slice name;
    json_reader_open(json, '{');
    while (json_reader_member(json, &name)) {
        if (slice_eq_str(name, "EventHistory") && json_reader_peek(json) == '{') {
            TRY(read_history(json, &store->history, why));
        } else {
            json_reader_skip(json);
        }
    }
    return ERR_OK;
}

static FALLIBLE read_document(struct v2store *store, struct json_reader *json, struct errbuf *why)
{
    struct tree_reader tree = {.store = store, .json = json, .why = why};
    struct slice name;
    json_reader_open(json, '{');
    while (json_reader_member(json, &name)) {
        if (slice_eq_str(name, "Root") && json_reader_peek(json) == '{') {
            TRY(read_tree(&tree));
        } else if (slice_eq_str(name, "WatcherHub") && json_reader_peek(json) == '{') {
            TRY(read_hub(store, json, why));
        } else if (slice_eq_str(name, "CurrentIndex")) {
            store->index = json_reader_u64(json);
        } else if (slice_eq_str(name, "Stats") && json_reader_peek(json) == '{') {
            read_stats(store, json);
        } else {
            json_reader_skip(json);
        }
    }
    TRY(json_reader_finish(json, why));
    return check_tree(store, why);
}

FALLIBLE v2store_recover(struct v2store *store, struct slice text, struct errbuf *why)
{
    struct json_reader json;
    json_reader_init(&json, text);
    enum err err = read_document(store, &json, why);
    json_reader_fini(&json);
    return err;
}
