/* The form between parsing and printing. The parsers of protobuf, JSON and CBOR build a tree, Secrets
 * are masked in it, and the YAML writer prints it. This header is private to src/programs/decode.
 *
 * Ownership: nodes live in the tree's arena, and may borrow from the parsed value.
 * Threads:   a tree belongs to one thread. */
#ifndef DECODE_TREE_H
#define DECODE_TREE_H

#include "base/bytes.h"
#include "base/mem.h"

/* A value over either limit is shown as plain JSON, text or a hex dump. The largest custom resource
 * definitions have about 50,000 nodes and 40 levels. */
#define TREE_NODES_MAX 500000
#define TREE_DEPTH_MAX 128

enum node_type {
    NODE_ABSENT,  /* a zero value that JSON omits; tree_finish_map() removes it */
    NODE_LITERAL, /* a number, true, false or null, printed as it is */
    NODE_STRING,
    NODE_BYTES,  /* printed in base64, like Go's []byte */
    NODE_BINARY, /* bytes of an unknown meaning, printed with the tag !!binary */
    NODE_LIST,
    NODE_MAP,
};

struct node {
    enum node_type type;
    bool is_unknown;     /* The key is the number of a field that the schema lacks. */
    bool is_secret_data; /* See secrets_mark_data(). */
    const char *mask;    /* If set, this is printed instead of the contents. */
    struct slice key;    /* in a map */
    struct slice text;
    struct node *first; /* the first child of a list or map */
    struct node *last;
    struct node *next; /* the next sibling */
};

struct tree {
    struct arena arena;
    size_t node_count;
    bool is_over_limit; /* Parsers stop when this is set, and the tree must not be used. */
    bool is_malformed;  /* Some bytes could not be parsed, and are in the tree as NODE_BINARY. */
    bool is_unknown_kind;
};

/* tree.c */
struct node *tree_node(struct tree *tree, enum node_type type, struct slice text);
struct node *tree_integer(struct tree *tree, int64_t value);
struct slice tree_copy(struct tree *tree, struct slice text);
void tree_append(struct node *parent, struct slice key, struct node *child);
/* Returns false, and sets is_over_limit, if a parser may not continue at this depth. */
bool tree_has_capacity(struct tree *tree, unsigned depth);
/* Sorts the members as kubectl does. The last of several with one key wins, as in Go, except that
 * unknown fields become a list. Every map must be finished once it is complete. */
void tree_finish_map(struct tree *tree, struct node *map);
int tree_compare_keys(struct slice a, struct slice b);
/* Both functions accept NULL and nodes that are not maps, and return NULL or an empty slice. */
struct node *tree_get(const struct node *map, const char *key);
struct slice tree_get_string(const struct node *map, const char *key);
/* Compares the contents, whether or not they are masked. */
bool tree_equal(const struct node *a, const struct node *b);

/* Each parser returns NULL if the input is not one complete value of its format. */
#define PROTOBUF_MAGIC SLICE("k8s\0")
#define CBOR_MAGIC SLICE("\xd9\xd9\xf7")
struct node *tree_from_protobuf(struct tree *tree, struct slice value);
struct node *tree_from_json(struct tree *tree, struct slice text, unsigned depth);
struct node *tree_from_cbor(struct tree *tree, struct slice value, unsigned depth);

/* secrets.c */
#define SECRETS_MASK "<masked>"
/* Returns true if Kubernetes stores a Secret under this key by default. */
bool secrets_is_key(struct slice key);
/* Returns true if a value that could not be parsed may be, or contain, a Secret. */
bool secrets_is_suspected(struct slice key, struct slice value);
/* Masks every Secret in the tree, and returns true if that hid anything. */
bool secrets_mask(struct node *root, bool is_secret);
/* Sets `is_secret_data` on the entries of every Secret in the tree, and masks nothing. */
void secrets_mark_data(struct node *root, bool is_secret);
/* Gives different masks to the masked nodes whose contents differ between the two trees. */
void secrets_mark_changes(struct node *old, struct node *new);

/* The writers append to `out`, and stop soon after its length exceeds `end`. */
void tree_write_yaml(const struct node *root, bool with_raw_text, size_t end, struct buf *out);
/* Indents a valid JSON text without changing its order, numbers or escapes. */
void decode__indent_json(struct slice text, size_t end, struct buf *out);

#endif
