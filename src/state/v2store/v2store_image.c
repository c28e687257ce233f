/* Copies an image: a point-in-time view of the store or of a directory. v2store_image_text.c writes it as JSON.
 *
 * An image has a row for each node, in breadth-first order: `rows` is also the queue of the walk, and `copied` its
 * front. An image of the whole store is a "document", as saved in a .snap file. Copying a row takes a fifth of the
 * time of writing its text, and the text can be written on another thread.
 *
 * Rows are copied in steps, and the store must not change before the last one. A change therefore first copies the
 * rest (v2store__complete_images()), so an image is correct even if the caller does not delay changes. */
#include "state/v2store/v2store_priv.h"

/* Rows that are copied when the image is created. Most images are no larger. */
#define FIRST_ROWS ((uint64_t)1000)
/* A response of up to FIRST_ROWS rows and this many bytes is written immediately, in about 0.3 ms. */
#define SMALL_BYTES ((size_t)64 << 10)

/* ---- copying --------------------------------------------------------------------------------- */

static void add_row(struct v2_image *image, const struct v2_node *node)
{
    struct v2_row *row = ARRAY_PUSH(image->rows, image->count, image->cap);
    *row = (struct v2_row){
        .created = node->created,
        .modified = node->modified,
        .expires_at = node->expires_at,
        .name_at = image->names.len,
        .name_len = node->name_len,
        .is_dir = node->is_dir,
    };
    if (node->is_dir) {
        row->source = node;
    } else {
        row->value = v2_value__ref(node->value);
        image->value_bytes += v2_value__slice(node->value).len;
    }
    buf_append(&image->names, node->name, node->name_len);
}

/* Returns true if the image includes the children of this row: always for the top, and for others if it is
 * recursive. */
static bool includes_children(const struct v2_image *image, size_t at)
{
    return image->rows[at].is_dir && (at == 0 || image->is_recursive);
}

/* Copies the children of row `copied`, starting at `next_child`. Returns false if the budget runs out. */
static bool copy_children(struct v2_image *image, uint64_t *budget)
{
    size_t parent = image->copied;
    const struct list *children = &image->rows[parent].source->children;
    if (image->next_child == NULL) {
        image->rows[parent].first = image->count;
        image->next_child = children->next;
    }
    while (image->next_child != children) {
        const struct v2_node *node =
            CONTAINER_OF_CONST(image->next_child, struct v2_node, siblings);
        if (*budget == 0) {
            return false;
        }
        --*budget;
        image->next_child = image->next_child->next;
        /* A response omits hidden nodes. */
        if (image->is_document || node->name[0] != '_') {
            add_row(image, node);
            image->rows[parent].child_count++;
        }
    }
    image->next_child = NULL;
    return true;
}

/* Returns true when the image is complete. */
static bool copy_rows(struct v2_image *image, uint64_t *budget)
{
    while (image->copied < image->count) {
        if (includes_children(image, image->copied) && !copy_children(image, budget)) {
            return false;
        }
        image->copied++;
    }
    if (!image->is_complete) {
        image->is_complete = true;
        image->store->copies--;
    }
    return true;
}

/* Creates an incomplete image that has only the row of `top`. */
static struct v2_image *image_new(struct v2store *store, const struct v2_node *top)
{
    struct v2_image *image = NEW(struct v2_image);
    image->store = store;
    list_init(&image->link);
    store->copies++;
    add_row(image, top);
    return image;
}

/* Copies the first rows, and queues the image for v2store_step() if more remain. */
static void copy_first(struct v2_image *image)
{
    uint64_t budget = FIRST_ROWS;
    if (!copy_rows(image, &budget)) {
        list_add_tail(&image->store->images, &image->link);
    }
}

struct v2_image *v2store_image(struct v2store *store)
{
    struct v2_image *image = image_new(store, store->root);
    image->is_document = image->is_recursive = image->is_sorted = true;
    image->history = NEW(struct v2_history);
    *image->history = store->history;
    for (size_t i = 0; i < V2_HISTORY; i++) {
        if (image->history->events[i] != NULL) {
            v2_event_ref(image->history->events[i]);
        }
    }
    image->index = store->index;
    v2store_write_stats(store, &image->stats);
    copy_first(image);
    return image;
}

struct v2_image *v2store_list(struct v2store *store, const struct v2_read *read,
                              struct v2_outcome *out)
{
    const struct v2_node *top = v2store__find_to_read(store, read->path, out);
    if (top == NULL) {
        return NULL;
    }
    struct v2_image *image = image_new(store, top);
    image->is_recursive = read->is_recursive;
    image->is_sorted = read->is_sorted;
    image->prefix = read->prefix;
    image->now = read->now;
    if (top->parent != NULL) {
        v2_node__path(top, &image->path);
    }
    copy_first(image);
    if (read->is_opportunistic && !image->is_complete) {
        store->stats[V2_STAT_GET][0]--; /* the retry will be counted */
        v2_image_free(&image);
    }
    return image;
}

/* Queues even an image that is already complete, so that the callback always comes from v2store_step(). */
void v2store_when_complete(struct v2store *store, struct v2_image *image, v2_image_fn *on_complete,
                           void *ctx)
{
    image->on_complete = on_complete;
    image->ctx = ctx;
    if (list_empty(&image->link)) {
        list_add_tail(&store->images, &image->link);
    }
}

bool v2_image_is_small(const struct v2_image *image)
{
    return image->is_complete &&
           (image->count == 1 ||
            (image->count <= FIRST_ROWS && image->value_bytes + image->names.len <= SMALL_BYTES));
}

bool v2store_is_copying(const struct v2store *store)
{
    return store->copies > 0;
}

void v2store__complete_images(struct v2store *store)
{
    uint64_t budget = UINT64_MAX;
    if (store->copies > 0) {
        LIST_FOR_EACH (&store->images, link) {
            (void)copy_rows(CONTAINER_OF(link, struct v2_image, link), &budget);
        }
    }
}

/* Copies the queued images, and calls the callback of each that is complete. Returns true if work remains. */
bool v2store__continue_copies(struct v2store *store, uint64_t *budget)
{
    while (!list_empty(&store->images)) {
        struct v2_image *image = CONTAINER_OF(store->images.next, struct v2_image, link);
        if (!copy_rows(image, budget)) {
            return true;
        }
        list_del(&image->link);
        if (image->on_complete != NULL) {
            image->on_complete(image->ctx); /* may free it */
        }
    }
    return false;
}

/* ---- freeing --------------------------------------------------------------------------------- */

void v2_image_free(struct v2_image **image)
{
    struct v2_image *i = *image;
    if (i == NULL) {
        return;
    }
    if (!i->is_complete) {
        i->store->copies--;
    }
    list_del(&i->link);
    for (size_t at = 0; at < i->count; at++) {
        if (!i->rows[at].is_dir) {
            v2_value__unref(&i->rows[at].value);
        }
    }
    if (i->history != NULL) {
        v2_history__fini(i->history);
        mem_free(i->history);
    }
    v2_image__free_text_state(i);
    mem_free(i->rows);
    buf_fini(&i->names);
    buf_fini(&i->path);
    buf_fini(&i->stats);
    mem_free(i);
    *image = NULL;
}
