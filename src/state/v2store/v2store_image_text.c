/* Writes an image as JSON, in pieces: either a response to a client, or the document of a .snap file, which is
 *
 *   {"Root": node, "WatcherHub": {"EventHistory": {"Queue": {"Events": [1000], "Size", "Front",
 *    "Back", "Capacity"}, "StartIndex", "LastIndex"}}, "CurrentIndex": n, "Stats": …,
 *    "CurrentVersion": 2}
 *   node: {"Path", "CreatedIndex", "ModifiedIndex", "ExpireTime", "Value", "Children"}
 *
 * "Children" is null for a file, and an object sorted by name for a directory.
 *
 * The tree is written depth first. image->levels is the stack of open directories, so writing can stop after any
 * node. */
#include "state/v2store/v2store_priv.h"

#include "base/text/gotime.h"
#include "base/text/json_writer.h"

#include <stdlib.h>

struct child {
    struct slice name;
    const struct v2_row *row;
};

/* A directory whose children are being written. */
struct v2_open_dir {
    const struct v2_row *dir;
    struct child *children;
    size_t count;
    size_t next;
    size_t path_len; /* length of the directory's path */
};

/* ---- one node -------------------------------------------------------------------------------- */

static struct slice path_of(const struct v2_image *image)
{
    return image->path.len == 0 ? SLICE("/") : buf_slice(&image->path);
}

/* Writes a node in the document's format; for a directory, only the part before its children. */
static void write_document_node(const struct v2_image *image, const struct v2_row *row,
                                struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_text(&json, "Path", path_of(image));
    json_put_u64(&json, "CreatedIndex", row->created);
    json_put_u64(&json, "ModifiedIndex", row->modified);
    if (row->expires_at == V2_PERMANENT) {
        json_put_str(&json, "ExpireTime", "0001-01-01T00:00:00Z");
    } else {
        json_put_formatted(&json, "ExpireTime", go_format_time, row->expires_at);
    }
    json_put_text(&json, "Value", row->is_dir ? SLICE_EMPTY : v2_value__slice(row->value));
    if (row->is_dir) {
        json_open_object(&json, "Children");
    } else {
        json_put_null(&json, "Children");
        json_end(&json);
    }
}

static void write_response_head(const struct v2_image *image, const struct v2_row *row,
                                struct json_writer *json)
{
    struct v2_view view = {
        .value = row->is_dir ? SLICE_EMPTY : v2_value__slice(row->value),
        .has_value = !row->is_dir,
        .is_dir = row->is_dir,
        .expires_at = row->expires_at,
        .ttl = v2_ttl(row->expires_at, image->now),
    };
    v2_view__write_head(json, v2_trim_prefix(path_of(image), image->prefix), &view);
}

static void write_response_tail(const struct v2_row *row, struct json_writer *json)
{
    struct v2_view view = {.modified = row->modified, .created = row->created};
    v2_view__write_tail(json, &view);
    json_end(json);
}

/* ---- the tree -------------------------------------------------------------------------------- */

static int by_name(const void *a, const void *b)
{
    return slice_cmp(((const struct child *)a)->name, ((const struct child *)b)->name);
}

/* Pushes a directory on the stack, with its children in output order. */
static void push_dir(struct v2_image *image, const struct v2_row *dir)
{
    struct v2_open_dir level = {.dir = dir, .count = dir->child_count, .path_len = image->path.len};
    ARRAY_GROW(image->levels, image->depth, image->level_cap);
    level.children = mem_array(level.count + 1, sizeof(level.children[0]));
    for (size_t i = 0; i < level.count; i++) {
        const struct v2_row *row = &image->rows[dir->first + i];
        level.children[i].row = row;
        level.children[i].name = slice_of(image->names.data + row->name_at, row->name_len);
    }
    if (image->is_sorted) {
        qsort(level.children, level.count, sizeof(level.children[0]), by_name);
    }
    image->levels[image->depth++] = level;
}

/* Writes the node whose path is image->path; for a directory with children, only the part before them. */
static void write_row(struct v2_image *image, const struct v2_row *row, struct buf *out)
{
    if (image->is_document) {
        write_document_node(image, row, out);
        if (row->is_dir) {
            push_dir(image, row);
        }
        return;
    }
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    write_response_head(image, row, &json);
    if (row->child_count > 0) {
        json_open_array(&json, "nodes");
        push_dir(image, row);
    } else {
        write_response_tail(row, &json);
    }
}

/* A tree can be deeper than one writer nests, so each step continues the innermost list of children. */
static struct json_writer children_writer(const struct v2_image *image,
                                          const struct v2_open_dir *level, struct buf *out)
{
    return image->is_document ? json_continue_object(out, JSON_ESCAPE_GO, level->next > 0)
                              : json_continue_array(out, JSON_ESCAPE_GO, level->next > 0);
}

/* Closes the JSON of the innermost directory, and pops it. */
static void pop_dir(struct v2_image *image, struct buf *out)
{
    struct v2_open_dir *level = &image->levels[--image->depth];
    struct json_writer children = children_writer(image, level, out);
    struct json_writer dir = json_continue_object(out, JSON_ESCAPE_GO, true);
    json_end(&children);
    if (image->is_document) {
        json_end(&dir);
    } else {
        write_response_tail(level->dir, &dir);
    }
    mem_free(level->children);
}

/* Writes the next child of the innermost directory, or closes the directory after its last. */
static void write_next(struct v2_image *image, struct buf *out)
{
    struct v2_open_dir *level = &image->levels[image->depth - 1];
    image->path.len = level->path_len;
    if (level->next == level->count) {
        pop_dir(image, out);
        return;
    }
    struct json_writer json = children_writer(image, level, out);
    const struct child *child = &level->children[level->next++];
    if (image->is_document) {
        json_put_name(&json, child->name);
    }
    buf_append_byte(&image->path, '/');
    buf_append_slice(&image->path, child->name);
    write_row(image, child->row, json_slot(&json, nullptr));
}

/* ---- the rest of a document ------------------------------------------------------------------ */

static void write_history(const struct v2_history *history, struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_open_object(&json, "Queue");
    json_open_array(&json, "Events");
    for (size_t i = 0; i < V2_HISTORY; i++) {
        if (history->events[i] == NULL) {
            json_put_null(&json, nullptr);
        } else {
            v2_event__save(history->events[i], json_slot(&json, nullptr));
        }
    }
    json_close(&json);
    json_put_u64(&json, "Size", history->count);
    json_put_u64(&json, "Front", history->first);
    json_put_u64(&json, "Back", (history->first + history->count) % V2_HISTORY);
    json_put_u64(&json, "Capacity", V2_HISTORY);
    json_close(&json);
    json_put_u64(&json, "StartIndex", history->start_index);
    json_put_u64(&json, "LastIndex", history->last_index);
    json_end(&json);
}

/* Writes the fields of a document that follow "Root". */
static void write_document_tail(const struct v2_image *image, struct json_writer *json)
{
    json_open_object(json, "WatcherHub");
    write_history(image->history, json_slot(json, "EventHistory"));
    json_close(json);
    json_put_u64(json, "CurrentIndex", image->index);
    buf_append_slice(json_slot(json, "Stats"), buf_slice(&image->stats));
    json_put_u64(json, "CurrentVersion", 2);
}

/* ---- pieces ---------------------------------------------------------------------------------- */

bool v2_image_write(struct v2_image *image, size_t len, struct buf *out)
{
    size_t before = out->len;
    ASSERT(image->is_complete);
    if (!image->has_begun) {
        image->has_begun = true;
        struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
        if (!image->is_document) {
            json_put_str(&json, "action", "get");
        }
        write_row(image, &image->rows[0], json_slot(&json, image->is_document ? "Root" : "node"));
    }
    while (image->depth > 0) {
        if (out->len - before >= len) {
            return false;
        }
        write_next(image, out);
    }
    struct json_writer json = json_continue_object(out, JSON_ESCAPE_GO, true);
    if (image->is_document) {
        write_document_tail(image, &json);
    }
    json_end(&json);
    return true;
}

/* Frees the stack of an image that may be partly written. */
void v2_image__free_text_state(struct v2_image *image)
{
    while (image->depth > 0) {
        mem_free(image->levels[--image->depth].children);
    }
    mem_free(image->levels);
}

void v2store_save(struct v2store *store, struct buf *out)
{
    struct v2_image *image = v2store_image(store);
    v2store__complete_images(store);
    (void)v2_image_write(image, SIZE_MAX, out);
    v2_image_free(&image);
}

void v2store_get(struct v2store *store, const struct v2_read *read, struct v2_outcome *out,
                 struct buf *text)
{
    if (text == NULL) {
        (void)v2store__find_to_read(store, read->path, out);
        return;
    }
    struct v2_image *image = v2store_list(store, read, out);
    if (image != NULL) {
        v2store__complete_images(store);
        (void)v2_image_write(image, SIZE_MAX, text);
        v2_image_free(&image);
    }
}
