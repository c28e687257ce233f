/* The tree of the v2 store, and the operations that change it. Events and watchers are in v2store_history.c, JSON
 * output in v2store_text.c, and snapshot parsing in v2store_read.c.
 *
 * Compatibility: a comment that begins with "As etcd" marks an oddity of etcd 3.4 that is reproduced.
 *
 * Nodes are found in one hash table, by parent and name. Those with a TTL are also in the heap store->due. Every
 * change first completes the images that are still being copied (v2store__complete_images()), so that they show the
 * old state. */
#include "state/v2store/v2store_priv.h"

#include "base/budget.h"
#include "base/digest.h"

#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>

#define NS_PER_SECOND ((int64_t)1000000000)
/* Expiry times before this one mean that a node does not expire, as in etcd: 2000-01-01. */
#define EXPIRY_MIN (946684800 * NS_PER_SECOND)

/* ---- nodes ----------------------------------------------------------------------------------- */

struct node_key {
    const struct v2_node *parent;
    struct slice name;
};

static uint64_t hash_of(uint64_t seed, const struct v2_node *parent, struct slice name)
{
    return hash64(seed ^ (uint64_t)(uintptr_t)parent, name);
}

static uint64_t hash_node(const void *store, const struct linmap_node *link)
{
    const struct v2_node *node = CONTAINER_OF_CONST(link, struct v2_node, by_name);
    return hash_of(((const struct v2store *)store)->seed, node->parent, v2_node__name_of(node));
}

static bool is_node(const struct linmap_node *link, const void *key)
{
    const struct v2_node *node = CONTAINER_OF_CONST(link, struct v2_node, by_name);
    const struct node_key *wanted = key;
    return node->parent == wanted->parent && slice_eq(v2_node__name_of(node), wanted->name);
}

struct v2_node *v2_node__child(const struct v2store *store, const struct v2_node *parent,
                               struct slice name)
{
    struct node_key key = {.parent = parent, .name = name};
    struct linmap_node *link =
        linmap_find(&store->by_name, hash_of(store->seed, parent, name), is_node, &key);
    return link == NULL ? NULL : CONTAINER_OF(link, struct v2_node, by_name);
}

struct v2_node *v2_node__new(struct v2store *store, struct v2_node *parent, struct slice name,
                             uint64_t index)
{
    struct v2_node *node = mem_zalloc(sizeof(*node) + name.len + 1);
    node->parent = parent;
    node->created = node->modified = index;
    node->expires_at = V2_PERMANENT;
    node->name_len = (uint32_t)name.len;
    if (name.len > 0) {
        memcpy(node->name, name.data, name.len);
    }
    list_init(&node->siblings);
    if (parent != NULL) {
        list_add_tail(&parent->children, &node->siblings);
        parent->child_count++;
        linmap_insert(&store->by_name, &node->by_name);
    }
    return node;
}

struct v2_value *v2_value__new(struct slice bytes)
{
    if (bytes.len == 0) {
        return NULL;
    }
    struct v2_value *value = mem_alloc(sizeof(*value) + bytes.len);
    value->refs = 1;
    value->len = bytes.len;
    memcpy(value->bytes, bytes.data, bytes.len);
    return value;
}

struct v2_value *v2_value__ref(struct v2_value *value)
{
    if (value != NULL) {
        atomic_fetch_add(&value->refs, 1);
    }
    return value;
}

void v2_value__unref(struct v2_value **value)
{
    if (*value != NULL && atomic_fetch_sub(&(*value)->refs, 1) == 1) {
        mem_free(*value);
    }
    *value = NULL;
}

void v2_node__make_dir(struct v2_node *node)
{
    if (!node->is_dir) {
        v2_value__unref(&node->value);
        list_init(&node->children);
        node->is_dir = true;
    }
}

void v2_node__set_value(struct v2_node *node, struct slice value)
{
    ASSERT(!node->is_dir);
    struct v2_value *copy = v2_value__new(value);
    v2_value__unref(&node->value);
    node->value = copy;
}

void v2_node__set_expiry(struct v2store *store, struct v2_node *node, int64_t expires_at)
{
    heap_remove(&store->due, &node->due);
    node->expires_at = expires_at;
    if (expires_at != V2_PERMANENT) {
        heap_push(&store->due, &node->due);
    }
}

static void free_node(struct v2store *store, struct v2_node *node)
{
    ASSERT(!node->is_dir || node->child_count == 0);
    heap_remove(&store->due, &node->due);
    list_del(&node->siblings);
    if (node->parent != NULL) {
        linmap_remove(&store->by_name, &node->by_name);
        node->parent->child_count--;
    }
    if (!node->is_dir) {
        v2_value__unref(&node->value);
    }
    mem_free(node);
}

static bool has_children(const struct v2_node *node)
{
    return node->is_dir && node->child_count > 0;
}

/* Frees the nodes of removed subtrees while the budget lasts, and returns true if some remain. Children go first:
 * their hash uses the parent's address, which must not be reused while they exist. */
static bool free_removed(struct v2store *store, uint64_t *budget)
{
    while (!list_empty(&store->removed)) {
        struct v2_node *node = store->freed_next;
        if (*budget == 0) {
            return true;
        }
        --*budget;
        if (node == NULL) {
            node = CONTAINER_OF(store->removed.next, struct v2_node, siblings);
        }
        while (has_children(node)) {
            node = CONTAINER_OF(node->children.next, struct v2_node, siblings);
        }
        store->freed_next = node->parent; /* NULL after the top of a removed subtree */
        free_node(store, node);
    }
    return false;
}

/* The subtree becomes unreachable immediately, but nodes that are not freed yet stay in the expiry heap. */
void v2_node__remove(struct v2store *store, struct v2_node *node)
{
    uint64_t budget = 100; /* nodes freed now; v2store_step() frees the rest */
    if (!has_children(node)) {
        free_node(store, node);
        return;
    }
    if (node->parent != NULL) {
        linmap_remove(&store->by_name, &node->by_name);
        list_del(&node->siblings);
        node->parent->child_count--;
        node->parent = NULL;
    }
    list_add_tail(&store->removed, &node->siblings);
    (void)free_removed(store, &budget);
}

/* Returns true if the node is in a removed subtree that is not freed yet. */
static bool is_removed(const struct v2store *store, const struct v2_node *node)
{
    while (node->parent != NULL) {
        node = node->parent;
    }
    return node != store->root;
}

void v2_node__path(const struct v2_node *node, struct buf *out)
{
    size_t len = 0;
    for (const struct v2_node *at = node; at->parent != NULL; at = at->parent) {
        len += at->name_len + (size_t)1;
    }
    if (len == 0) {
        buf_append_byte(out, '/');
        return;
    }
    uint8_t *end = buf_extend(out, len) + len;
    for (const struct v2_node *at = node; at->parent != NULL; at = at->parent) {
        end -= at->name_len;
        memcpy(end, at->name, at->name_len);
        *--end = '/';
    }
}

int64_t v2_ttl(int64_t expires_at, int64_t now)
{
    int64_t left;
    if (expires_at == V2_PERMANENT) {
        return 0;
    }
    if (ckd_sub(&left, expires_at, now)) {
        left = expires_at > now ? INT64_MAX : INT64_MIN;
    }
    return left / NS_PER_SECOND + (left % NS_PER_SECOND > 0);
}

static struct v2_view view_of(const struct v2_node *node, int64_t now)
{
    return (struct v2_view){
        .value = node->is_dir ? SLICE_EMPTY : v2_value__slice(node->value),
        .has_value = !node->is_dir,
        .is_dir = node->is_dir,
        .expires_at = node->expires_at,
        .ttl = v2_ttl(node->expires_at, now),
        .modified = node->modified,
        .created = node->created,
    };
}

/* ---- paths ----------------------------------------------------------------------------------- */

/* Go's path.Clean() for an absolute path. Returns `path` if it is already clean, and otherwise the text in *out. */
static struct slice clean_path(struct slice path, struct buf *out)
{
    struct slice rest = path;
    bool is_clean =
        path.len > 0 && path.data[0] == '/' && (path.len == 1 || path.data[path.len - 1] != '/');
    rest = path.len > 0 && path.data[0] == '/' ? slice_skip(path, 1) : path;
    while (rest.len > 0) {
        struct slice part;
        rest = slice_split(rest, '/', &part);
        if (slice_eq_str(part, "..")) {
            is_clean = false;
            while (out->len > 0 && out->data[--out->len] != '/') {
            }
        } else if (part.len == 0 || slice_eq_str(part, ".")) {
            is_clean = false;
        } else {
            buf_append_byte(out, '/');
            buf_append_slice(out, part);
        }
    }
    if (out->len == 0) {
        buf_append_byte(out, '/');
    }
    return is_clean ? path : buf_slice(out);
}

static bool is_read_only(struct slice path)
{
    return slice_eq_str(path, "/") || slice_eq_str(path, "/0") || slice_eq_str(path, "/1");
}

static void set_error(const struct v2store *store, struct v2_outcome *out, enum v2_error error,
                      struct slice cause)
{
    out->error = error;
    out->index = store->index;
    buf_reset(&out->cause);
    buf_append_slice(&out->cause, cause);
}

/* Returns the path component after the slash at *at, and advances *at past it. Returns false at the end. */
static bool next_part(struct slice path, size_t *at, struct slice *part)
{
    if (*at + 1 >= path.len) {
        return false;
    }
    slice_split(slice_skip(path, *at + 1), '/', part);
    *at += 1 + part->len;
    return true;
}

/* Returns the node at a clean path. If there is none, returns NULL and sets the error in *out, unless that is NULL. */
static struct v2_node *find(const struct v2store *store, struct slice path, struct v2_outcome *out)
{
    struct v2_node *node = store->root;
    struct slice part;
    for (size_t at = 0; next_part(path, &at, &part);) {
        struct v2_node *child = node->is_dir ? v2_node__child(store, node, part) : NULL;
        if (child == NULL && out != NULL) {
            /* The cause is the path of the file that is in the way, or of the missing node. */
            size_t len = node->is_dir ? at : at - part.len - 1;
            set_error(store, out, node->is_dir ? V2_KEY_NOT_FOUND : V2_NOT_A_DIRECTORY,
                      slice_of(path.data, len));
        }
        if (child == NULL) {
            return NULL;
        }
        node = child;
    }
    return node;
}

const struct v2_node *v2store__find(const struct v2store *store, struct slice path)
{
    return find(store, path, NULL);
}

/* Returns the parent directory of a clean path, creating it and its ancestors if needed. *name is the last
 * component. */
static struct v2_node *make_parents(struct v2store *store, struct slice path, struct slice *name,
                                    struct v2_outcome *out)
{
    struct v2_node *node = store->root;
    size_t at = 0;
    while (next_part(path, &at, name) && at < path.len) {
        struct v2_node *child = v2_node__child(store, node, *name);
        if (child != NULL && !child->is_dir) {
            set_error(store, out, V2_NOT_A_DIRECTORY, slice_of(path.data, at));
            return NULL;
        }
        if (child == NULL) {
            child = v2_node__new(store, node, *name, store->index + 1);
            v2_node__make_dir(child);
        }
        node = child;
    }
    return node;
}

/* ---- changes --------------------------------------------------------------------------------- */

/* Counts an operation in the statistics, as a success or a failure. */
static void count_stat(struct v2store *store, enum v2_stat stat, bool succeeded)
{
    store->stats[stat][succeeded ? 0 : 1]++;
}

/* Adds the event to the history and queues it for its watchers. The reference passes to *out. */
static void publish(struct v2store *store, struct v2_event *event, bool is_refresh,
                    struct v2_outcome *out)
{
    event->is_refresh = is_refresh;
    v2_history__add(&store->history, event);
    if (!is_refresh) {
        v2_hub__notify(store, event);
    }
    out->index = store->index;
    out->event = event;
}

/* Returns the event for `node` replacing `prev`, which may be NULL. */
static struct v2_event *event_of(enum v2_action action, struct slice path,
                                 const struct v2_node *node, const struct v2_view *prev,
                                 int64_t now)
{
    struct v2_view view = view_of(node, now);
    return v2_event__new(action, path, &view, prev);
}

/* Implements create and set. On failure, returns false and sets the error in *out. */
static bool create_or_replace(struct v2store *store, const struct v2_change *change,
                              struct slice path, enum v2_action action, struct v2_outcome *out)
{
    struct slice name = SLICE_EMPTY;
    v2store__complete_images(store);
    if (is_read_only(path)) {
        set_error(store, out, V2_ROOT_READ_ONLY, SLICE("/"));
        return false;
    }
    struct v2_node *parent = make_parents(store, path, &name, out);
    if (parent == NULL) {
        count_stat(store, V2_STAT_SET, false); /* As etcd: in addition to the caller's count. */
        return false;
    }
    struct v2_node *old = v2_node__child(store, parent, name);
    if (old != NULL && (action == V2_CREATE || old->is_dir)) {
        set_error(store, out, action == V2_CREATE ? V2_KEY_EXISTS : V2_NOT_A_FILE, path);
        return false;
    }
    struct v2_view prev = {0};
    struct v2_node *node = v2_node__new(store, parent, name, ++store->index);
    if (change->is_dir) {
        v2_node__make_dir(node);
    } else {
        bool keeps_value = change->is_refresh && old != NULL;
        node->value = keeps_value ? v2_value__ref(old->value) : v2_value__new(change->value);
    }
    v2_node__set_expiry(store, node,
                        change->expires_at < EXPIRY_MIN ? V2_PERMANENT : change->expires_at);
    if (old != NULL) {
        prev = view_of(old, change->now);
    }
    struct v2_event *event = event_of(action, path, node, old == NULL ? NULL : &prev, change->now);
    if (old != NULL) {
        v2_node__remove(store, old);
    }
    publish(store, event, change->is_refresh && action == V2_SET, out);
    return true;
}

void v2store_create(struct v2store *store, const struct v2_change *change, struct v2_outcome *out)
{
    struct buf path = {0};
    struct buf cleaned = {0};
    buf_append_slice(&path, change->path);
    if (change->is_in_order) {
        buf_printf(&path, "/%020" PRIu64, store->index + 1);
    }
    count_stat(
        store, V2_STAT_CREATE,
        create_or_replace(store, change, clean_path(buf_slice(&path), &cleaned), V2_CREATE, out));
    buf_fini(&cleaned);
    buf_fini(&path);
}

void v2store_set(struct v2store *store, const struct v2_change *change, struct v2_outcome *out)
{
    struct buf cleaned = {0};
    struct slice path = clean_path(change->path, &cleaned);
    const struct v2_node *old = find(store, path, out);
    /* A missing key is an error only for a refresh. */
    bool succeeded = old != NULL || (out->error == V2_KEY_NOT_FOUND && !change->is_refresh);
    if (succeeded) {
        out->error = V2_OK;
        succeeded = create_or_replace(store, change, path, V2_SET, out);
    }
    count_stat(store, V2_STAT_SET, succeeded);
    buf_fini(&cleaned);
}

/* Returns the node to change, or NULL with the error in *out. As etcd: an attempt on a read-only path counts as a
 * success in the statistics. */
static struct v2_node *find_to_change(struct v2store *store, struct slice path, enum v2_stat stat,
                                      struct v2_outcome *out)
{
    v2store__complete_images(store);
    if (is_read_only(path)) {
        set_error(store, out, V2_ROOT_READ_ONLY, SLICE("/"));
        count_stat(store, stat, true);
        return NULL;
    }
    struct v2_node *node = find(store, path, out);
    if (node == NULL) {
        count_stat(store, stat, false);
    }
    return node;
}

/* Sets the value, unless this is a refresh, and the expiry of an existing node, and publishes the event. */
static void update_node(struct v2store *store, const struct v2_change *change, struct slice path,
                        struct v2_node *node, struct v2_outcome *out)
{
    struct v2_view prev = view_of(node, change->now);
    struct v2_view view;
    struct v2_value *old_value = node->is_dir ? NULL : v2_value__ref(node->value); /* for `prev` */
    store->index++;
    if (!node->is_dir) {
        node->modified = store->index; /* As etcd: a directory keeps its old index. */
        if (!change->is_refresh) {
            v2_node__set_value(node, change->value);
        }
    }
    v2_node__set_expiry(store, node, change->expires_at);
    view = view_of(node, change->now);
    view.modified = store->index;
    struct v2_event *event = v2_event__new(V2_UPDATE, path, &view, &prev);
    v2_value__unref(&old_value);
    publish(store, event, change->is_refresh, out);
}

void v2store_update(struct v2store *store, const struct v2_change *change, struct v2_outcome *out)
{
    struct buf cleaned = {0};
    struct slice path = clean_path(change->path, &cleaned);
    struct v2_node *node = find_to_change(store, path, V2_STAT_UPDATE, out);
    if (node != NULL) {
        count_stat(store, V2_STAT_UPDATE, true); /* As etcd: even if it fails below. */
        if (node->is_dir && change->value.len > 0) {
            set_error(store, out, V2_NOT_A_FILE, path);
        } else {
            update_node(store, change, path, node, out);
        }
    }
    buf_fini(&cleaned);
}

/* Checks prevValue and prevIndex. On a mismatch, returns false and describes it in *out. */
static bool check_preconditions(const struct v2store *store, const struct v2_change *change,
                                const struct v2_node *node, struct v2_outcome *out)
{
    struct slice value = v2_value__slice(node->value);
    bool index_matches = change->prev_index == 0 || change->prev_index == node->modified;
    bool value_matches = change->prev_value.len == 0 || slice_eq(change->prev_value, value);
    if (index_matches && value_matches) {
        return true;
    }
    set_error(store, out, V2_COMPARE_FAILED, SLICE_EMPTY);
    if (!value_matches) {
        buf_append_byte(&out->cause, '[');
        buf_append_slice(&out->cause, change->prev_value);
        buf_append_str(&out->cause, " != ");
        buf_append_slice(&out->cause, value);
        buf_append_str(&out->cause, index_matches ? "]" : "] ");
    }
    if (!index_matches) {
        buf_printf(&out->cause, "[%" PRIu64 " != %" PRIu64 "]", change->prev_index, node->modified);
    }
    return false;
}

/* Like update_node(), for a compare-and-swap whose comparison has succeeded. */
static void swap_value(struct v2store *store, const struct v2_change *change, struct slice path,
                       struct v2_node *node, struct v2_outcome *out)
{
    struct v2_view prev = view_of(node, change->now);
    struct v2_value *old_value = v2_value__ref(node->value); /* for `prev` */
    node->modified = ++store->index;
    if (!change->is_refresh) {
        v2_node__set_value(node, change->value);
    }
    v2_node__set_expiry(store, node, change->expires_at);
    struct v2_event *event = event_of(V2_COMPARE_AND_SWAP, path, node, &prev, change->now);
    v2_value__unref(&old_value);
    publish(store, event, change->is_refresh, out);
}

void v2store_compare_and_swap(struct v2store *store, const struct v2_change *change,
                              struct v2_outcome *out)
{
    struct buf cleaned = {0};
    struct slice path = clean_path(change->path, &cleaned);
    struct v2_node *node = find_to_change(store, path, V2_STAT_SWAP, out);
    if (node != NULL && node->is_dir) {
        set_error(store, out, V2_NOT_A_FILE, path);
    } else if (node != NULL && check_preconditions(store, change, node, out)) {
        swap_value(store, change, path, node, out);
    }
    if (node != NULL) {
        count_stat(store, V2_STAT_SWAP, out->error == V2_OK);
    }
    buf_fini(&cleaned);
}

/* Deletes a file, or a directory with its contents, and publishes the event. */
static void delete_node(struct v2store *store, struct v2_node *node, enum v2_action action,
                        struct slice path, int64_t now, struct v2_outcome *out)
{
    struct v2_view prev = view_of(node, now);
    struct v2_view view = {
        .is_dir = node->is_dir,
        .expires_at = V2_PERMANENT,
        .modified = ++store->index,
        .created = node->created,
    };
    struct v2_event *event = v2_event__new(action, path, &view, &prev);
    v2_hub__notify_removed(store, event, node);
    v2_node__remove(store, node);
    publish(store, event, false, out);
}

void v2store_delete(struct v2store *store, const struct v2_change *change, struct v2_outcome *out)
{
    struct buf cleaned = {0};
    struct slice path = clean_path(change->path, &cleaned);
    struct v2_node *node = find_to_change(store, path, V2_STAT_DELETE, out);
    if (node != NULL && node->is_dir && !change->is_dir && !change->is_recursive) {
        set_error(store, out, V2_NOT_A_FILE, path);
    } else if (node != NULL && has_children(node) && !change->is_recursive) {
        set_error(store, out, V2_DIRECTORY_NOT_EMPTY, path);
    } else if (node != NULL) {
        delete_node(store, node, V2_DELETE, path, change->now, out);
    }
    if (node != NULL) {
        count_stat(store, V2_STAT_DELETE, out->error == V2_OK);
    }
    buf_fini(&cleaned);
}

void v2store_compare_and_delete(struct v2store *store, const struct v2_change *change,
                                struct v2_outcome *out)
{
    struct buf cleaned = {0};
    struct slice path = clean_path(change->path, &cleaned);
    v2store__complete_images(store);
    struct v2_node *node = find(store, path, out);
    count_stat(store, V2_STAT_COMPARE_DELETE, node != NULL); /* As etcd: whatever the result. */
    if (node != NULL && node->is_dir) {
        set_error(store, out, V2_NOT_A_FILE, path);
    } else if (node != NULL && check_preconditions(store, change, node, out)) {
        delete_node(store, node, V2_COMPARE_AND_DELETE, path, change->now, out);
    }
    buf_fini(&cleaned);
}

/* Work units of expiring one node, mostly for its event. */
#define EXPIRY_UNITS ((uint64_t)10)

static bool has_due(const struct v2store *store, int64_t cutoff)
{
    return store->due.count > 0 && v2store_next_expiry(store) <= cutoff;
}

bool v2store_expire(struct v2store *store, int64_t cutoff, int64_t now, uint64_t *budget)
{
    return v2store_expire_each(store, cutoff, now, budget, NULL, NULL);
}

bool v2store_expire_each(struct v2store *store, int64_t cutoff, int64_t now, uint64_t *budget,
                         v2_expiry_fn *each, void *ctx)
{
    struct buf path = {0};
    v2store__complete_images(store);
    while (*budget > 0 && has_due(store, cutoff)) {
        struct v2_node *node = CONTAINER_OF(heap_min(&store->due), struct v2_node, due);
        struct v2_outcome out = {0};
        budget_spend(budget, EXPIRY_UNITS);
        if (is_removed(store, node)) {
            heap_remove(&store->due, &node->due);
            continue;
        }
        buf_reset(&path);
        v2_node__path(node, &path);
        if (each != NULL) {
            each(ctx, buf_slice(&path));
        }
        store->expired++;
        delete_node(store, node, V2_EXPIRE, buf_slice(&path), now, &out);
        v2_outcome_fini(&out);
    }
    buf_fini(&path);
    return !has_due(store, cutoff);
}

/* ---- reads ----------------------------------------------------------------------------------- */

struct v2_node *v2store__find_to_read(struct v2store *store, struct slice path,
                                      struct v2_outcome *out)
{
    struct buf cleaned = {0};
    struct v2_node *node = find(store, clean_path(path, &cleaned), out);
    count_stat(store, V2_STAT_GET, node != NULL);
    out->index = store->index;
    buf_fini(&cleaned);
    return node;
}

bool v2store_value(const struct v2store *store, struct slice path, struct slice *value_out)
{
    struct buf cleaned = {0};
    const struct v2_node *node = find(store, clean_path(path, &cleaned), NULL);
    buf_fini(&cleaned);
    if (node == NULL || node->is_dir) {
        return false;
    }
    *value_out = v2_value__slice(node->value);
    return true;
}

bool v2store_read_value(struct v2store *store, struct slice path, struct slice *value_out)
{
    struct v2_outcome outcome = {0};
    const struct v2_node *node = v2store__find_to_read(store, path, &outcome);
    v2_outcome_fini(&outcome);
    return node != NULL && v2store_value(store, path, value_out);
}

struct slice *v2store_names(const struct v2store *store, struct slice path, size_t *count_out)
{
    struct buf cleaned = {0};
    struct v2_walk walk = {.is_sorted = true};
    const struct v2_node *dir = find(store, clean_path(path, &cleaned), NULL);
    buf_fini(&cleaned);
    *count_out = 0;
    if (dir == NULL || !v2_walk__enter(&walk, dir)) {
        return NULL;
    }
    struct slice *names = mem_array(dir->child_count, sizeof(names[0]));
    bool is_first;
    for (const struct v2_node *node = v2_walk__next(&walk, &is_first); node != NULL;
         node = v2_walk__next(&walk, &is_first)) {
        names[(*count_out)++] = v2_node__name_of(node);
    }
    v2_walk__fini(&walk);
    return names;
}

uint64_t v2store_index(const struct v2store *store)
{
    return store->index;
}

int64_t v2store_next_expiry(const struct v2store *store)
{
    const struct heap_node *first = heap_min(&store->due);
    return first == NULL ? INT64_MAX : CONTAINER_OF_CONST(first, struct v2_node, due)->expires_at;
}

bool v2store_step(struct v2store *store, uint64_t *budget)
{
    bool has_copies = v2store__continue_copies(store, budget);
    return free_removed(store, budget) || has_copies;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static bool is_due_before(const struct heap_node *a, const struct heap_node *b)
{
    const struct v2_node *first = CONTAINER_OF_CONST(a, struct v2_node, due);
    const struct v2_node *second = CONTAINER_OF_CONST(b, struct v2_node, due);
    return first->expires_at != second->expires_at ? first->expires_at < second->expires_at
                                                   : first->created < second->created;
}

struct v2store *v2store_new(uint64_t hash_seed)
{
    struct v2store *store = NEW(struct v2store);
    store->seed = hash_seed;
    linmap_init(&store->by_name, hash_node, store);
    heap_init(&store->due, is_due_before);
    v2_hub__init(store);
    list_init(&store->images);
    list_init(&store->removed);
    store->root = v2_node__new(store, NULL, SLICE_EMPTY, 0);
    v2_node__make_dir(store->root);
    v2_node__make_dir(v2_node__new(store, store->root, SLICE("0"), 0));
    v2_node__make_dir(v2_node__new(store, store->root, SLICE("1"), 0));
    return store;
}

bool v2store_drain(struct v2store *store, uint64_t nodes_max)
{
    ASSERT(list_empty(&store->images));
    if (store->root != NULL) {
        v2_node__remove(store, store->root);
        store->root = NULL;
    }
    return !free_removed(store, &nodes_max);
}

void v2store_free(struct v2store **store)
{
    struct v2store *s = *store;
    if (s == NULL) {
        return;
    }
    v2_hub__fini(s);
    v2_history__fini(&s->history);
    (void)v2store_drain(s, UINT64_MAX);
    linmap_fini(&s->by_name);
    heap_fini(&s->due);
    mem_free(s);
    *store = NULL;
}
