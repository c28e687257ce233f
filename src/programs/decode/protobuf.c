/* Parses Kubernetes' protobuf encoding into the tree that its JSON encoding would have.
 *
 * A value is "k8s\0" and a runtime.Unknown: 1 {1 apiVersion, 2 kind}, 2 the object,
 * 3 contentEncoding, 4 contentType. Go writes every field that is not a pointer, even if it is zero,
 * so the schema specifies which zeros JSON omits. Bytes that do not fit the schema are never dropped:
 * they appear under their field number.
 *
 * The schema (schema.h) describes the fields of the built-in kinds; a `spec` is its entry for one field. */
#include "programs/decode/tree.h"

#include "base/text/gotext.h"
#include "base/text/gotime.h"
#include "base/text/utf8.h"
#include "codec/proto/pbwire.h"
#include "programs/decode/schema.h"

#define NS_PER_SECOND 1000000000

/* An iterator over the fields of a message. */
struct iter {
    struct slice rest; /* After the last field, this is empty unless the message is malformed. */
    struct pbwire_field field;
};

/* Moves to the next field. Returns false at the end, or at malformed input. The low three bits of a tag are its wire
 * type. A group counts as malformed: Kubernetes has none, and pbwire_next() would skip its contents. */
static bool next_field(struct iter *iter)
{
    struct pbwire_iter fields = pbwire_iter_init(iter->rest);
    if (iter->rest.len == 0 || (iter->rest.data[0] & 7) == PBWIRE_GROUP_START ||
        !pbwire_next(&fields, &iter->field)) {
        return false;
    }
    iter->rest = slice_of(fields.next, (size_t)(fields.end - fields.next));
    return true;
}

/* Reads a small message whose field N has the wire type layout[N - 1]: 'v' for a varint and 'b' for
 * bytes. Absent fields are zero. Returns false if the message has anything else. */
static bool read_fixed_message(struct slice message, const char *layout, struct pbwire_field *out)
{
    size_t count = strlen(layout);
    struct iter iter = {.rest = message};
    memset(out, 0, count * sizeof(*out));
    while (next_field(&iter)) {
        size_t index = iter.field.number - 1;
        if (index >= count ||
            iter.field.type != (layout[index] == 'v' ? PBWIRE_VARINT : PBWIRE_BYTES)) {
            return false;
        }
        out[index] = iter.field;
    }
    return iter.rest.len == 0;
}

static struct node *null_node(struct tree *tree)
{
    return tree_node(tree, NODE_LITERAL, SLICE("null"));
}

/* ---- fields without a schema ----------------------------------------------------------------- */

static bool is_message(struct slice bytes)
{
    struct iter iter = {.rest = bytes};
    while (next_field(&iter)) {
    }
    return iter.rest.len == 0;
}

static bool has_control_byte(struct slice bytes)
{
    for (size_t i = 0; i < bytes.len; i++) {
        if (bytes.data[i] < ' ') {
            return true;
        }
    }
    return false;
}

static void add_unknown(struct tree *tree, struct node *map, const char *prefix,
                        const struct pbwire_field *field, unsigned depth);

/* Parses a field without a schema as a string, a nested message or binary data, which the wire format does not
 * distinguish. Text without control characters is taken for a string, because in a message the tags of fields 1 to 3
 * and most lengths would be such characters. */
static struct node *guess_bytes(struct tree *tree, struct slice bytes, unsigned depth)
{
    bool is_text = utf8_valid(bytes);
    if ((is_text && !has_control_byte(bytes)) || depth >= TREE_DEPTH_MAX / 4 ||
        !is_message(bytes)) {
        return tree_node(tree, is_text ? NODE_STRING : NODE_BINARY, bytes);
    }
    struct node *map = tree_node(tree, NODE_MAP, SLICE_EMPTY);
    struct iter iter = {.rest = bytes};
    while (tree_has_capacity(tree, depth) && next_field(&iter)) {
        add_unknown(tree, map, "", &iter.field, depth + 1);
    }
    tree_finish_map(tree, map);
    return map;
}

static void add_unknown(struct tree *tree, struct node *map, const char *prefix,
                        const struct pbwire_field *field, unsigned depth)
{
    struct node *node = field->type == PBWIRE_BYTES ? guess_bytes(tree, field->bytes, depth)
                                                    : tree_integer(tree, (int64_t)field->value);
    node->is_unknown = true;
    tree_append(map, slice_str(arena_printf(&tree->arena, "%s%u", prefix, field->number)), node);
}

/* ---- messages with their own JSON form ------------------------------------------------------- */

/* Makes a string node from `text`, and frees the buffer. */
static struct node *string_node(struct tree *tree, struct buf *text)
{
    struct node *node = tree_node(tree, NODE_STRING, tree_copy(tree, buf_slice(text)));
    buf_fini(text);
    return node;
}

static struct node *read_time(struct tree *tree, struct slice message, bool has_microseconds)
{
    struct pbwire_field parts[2];
    struct buf text = {0};
    if (message.len == 0) {
        return null_node(tree);
    }
    if (!read_fixed_message(message, "vv", parts) || parts[1].value >= NS_PER_SECOND ||
        (int64_t)parts[0].value < GO_SECONDS_MIN || (int64_t)parts[0].value > GO_SECONDS_MAX) {
        return NULL;
    }
    go_format_date_time((int64_t)parts[0].value, &text);
    if (has_microseconds) {
        buf_printf(&text, ".%06u", (unsigned)(parts[1].value / 1000));
    }
    buf_append_byte(&text, 'Z');
    return string_node(tree, &text);
}

static struct node *read_duration(struct tree *tree, struct slice message)
{
    struct pbwire_field ns;
    struct buf text = {0};
    if (!read_fixed_message(message, "v", &ns)) {
        return NULL;
    }
    go_format_duration((int64_t)ns.value, &text);
    return string_node(tree, &text);
}

/* Reads an IntOrString: 1 the type (0 for an integer), 2 the integer, 3 the string. */
static struct node *read_int_or_string(struct tree *tree, struct slice message)
{
    struct pbwire_field parts[3];
    if (!read_fixed_message(message, "vvb", parts) || parts[0].value > 1) {
        return NULL;
    }
    return parts[0].value == 0 ? tree_integer(tree, (int32_t)parts[1].value)
                               : tree_node(tree, NODE_STRING, parts[2].bytes);
}

/* Reads a FieldsV1 or RawExtension, whose only field contains JSON or CBOR. */
static struct node *read_embedded(struct tree *tree, struct slice message, unsigned depth)
{
    struct pbwire_field raw;
    if (!read_fixed_message(message, "b", &raw)) {
        return NULL;
    }
    if (raw.bytes.len == 0) {
        return null_node(tree);
    }
    return slice_starts(raw.bytes, CBOR_MAGIC) ? tree_from_cbor(tree, raw.bytes, depth)
                                               : tree_from_json(tree, raw.bytes, depth);
}

/* ---- fields with a schema -------------------------------------------------------------------- */

static void read_fields(struct tree *tree, struct node *map, const char *prefix,
                        const struct schema_message *schema, struct slice message, unsigned depth);

/* Reads a message as a map. One that only wraps a list (SCHEMA_UNWRAP) becomes that list, unless it has unknown
 * fields. */
static struct node *read_message(struct tree *tree, const struct schema_message *schema,
                                 struct slice message, unsigned depth)
{
    struct node *map = tree_node(tree, NODE_MAP, SLICE_EMPTY);
    read_fields(tree, map, "", schema, message, depth);
    tree_finish_map(tree, map);
    if (schema->count != 1 || (schema->fields[0].flags & SCHEMA_UNWRAP) == 0) {
        return map;
    }
    if (map->first == NULL) {
        return tree_node(tree, NODE_LIST, SLICE_EMPTY);
    }
    return map->first == map->last && !map->first->is_unknown ? map->first : map;
}

static bool is_varint(const struct schema_field *spec)
{
    return spec->type == SCHEMA_BOOL || spec->type == SCHEMA_INT32 || spec->type == SCHEMA_INT64;
}

/* Returns NULL if the field does not have the type of `spec`. */
static struct node *read_value(struct tree *tree, const struct schema_field *spec,
                               const struct pbwire_field *field, unsigned depth)
{
    struct pbwire_field text;
    if (field->type != (is_varint(spec) ? PBWIRE_VARINT : PBWIRE_BYTES)) {
        return NULL;
    }
    switch (spec->type) {
    case SCHEMA_BOOL:
        return tree_node(tree, NODE_LITERAL, slice_str(field->value != 0 ? "true" : "false"));
    case SCHEMA_INT32:
        return tree_integer(tree, (int32_t)field->value);
    case SCHEMA_INT64:
        return tree_integer(tree, (int64_t)field->value);
    case SCHEMA_STRING:
        return tree_node(tree, NODE_STRING, field->bytes);
    case SCHEMA_BYTES:
        return tree_node(tree, NODE_BYTES, field->bytes);
    case SCHEMA_MESSAGE:
        return read_message(tree, spec->message, field->bytes, depth);
    case SCHEMA_TIME:
    case SCHEMA_MICROTIME:
        return read_time(tree, field->bytes, spec->type == SCHEMA_MICROTIME);
    case SCHEMA_DURATION:
        return read_duration(tree, field->bytes);
    case SCHEMA_QUANTITY:
        return read_fixed_message(field->bytes, "b", &text)
                   ? tree_node(tree, NODE_STRING, text.bytes)
                   : NULL;
    case SCHEMA_INTORSTRING:
        return read_int_or_string(tree, field->bytes);
    case SCHEMA_JSON:
        return read_embedded(tree, field->bytes, depth);
    }
    UNREACHABLE();
}

static struct node *read_map_entry(struct tree *tree, const struct schema_field *spec,
                                   const struct pbwire_field *field, unsigned depth,
                                   struct slice *key_out)
{
    struct pbwire_field parts[2];
    if (field->type != PBWIRE_BYTES ||
        !read_fixed_message(field->bytes, is_varint(spec) ? "bv" : "bb", parts)) {
        return NULL;
    }
    /* An absent value is the zero value of its type. */
    if (parts[1].number == 0) {
        parts[1].type = is_varint(spec) ? PBWIRE_VARINT : PBWIRE_BYTES;
    }
    *key_out = parts[0].bytes;
    return read_value(tree, spec, &parts[1], depth);
}

/* Adds one occurrence of a field to `map`. *slot is the node of its earlier occurrences, or NULL.
 * Returns false if the field does not have the type of `spec`. */
static bool add_known(struct tree *tree, struct node *map, const struct schema_field *spec,
                      const struct pbwire_field *field, unsigned depth, struct node **field_node)
{
    struct slice key = SLICE_EMPTY;
    bool is_map = (spec->flags & SCHEMA_MAP) != 0;
    struct node *node = is_map ? read_map_entry(tree, spec, field, depth + 1, &key)
                               : read_value(tree, spec, field, depth + 1);
    if (node == NULL) {
        return false;
    }
    if (is_map || (spec->flags & SCHEMA_REPEATED) != 0) {
        if (*field_node == NULL) {
            *field_node = tree_node(tree, is_map ? NODE_MAP : NODE_LIST, SLICE_EMPTY);
            tree_append(map, spec->name, *field_node);
        }
        tree_append(*field_node, key, node);
        return true;
    }
    if ((spec->flags & SCHEMA_OMIT_ZERO) != 0 &&
        (is_varint(spec) ? field->value == 0 : field->bytes.len == 0)) {
        node->type = NODE_ABSENT;
    }
    tree_append(map, spec->name, node);
    *field_node = node;
    return true;
}

/* Adds the message's fields to `map`. The numbers of unknown fields get `prefix`, which is not empty in an inlined
 * message, because its parent uses the same numbers. */
static void read_fields(struct tree *tree, struct node *map, const char *prefix,
                        const struct schema_message *schema, struct slice message, unsigned depth)
{
    const struct schema_field *specs = schema->fields;
    struct node *field_nodes[SCHEMA_FIELDS_MAX] = {0};
    struct iter iter = {.rest = message};
    const struct pbwire_field *field = &iter.field;
    while (tree_has_capacity(tree, depth) && next_field(&iter)) {
        size_t i = 0;
        while (i < schema->count && specs[i].number != field->number) {
            i++;
        }
        bool is_inline = i < schema->count && (specs[i].flags & SCHEMA_INLINE) != 0;
        if (is_inline && field->type == PBWIRE_BYTES) {
            tree->node_count++; /* The prefix takes memory, like a node. */
            read_fields(tree, map, arena_printf(&tree->arena, "%s%u.", prefix, field->number),
                        specs[i].message, field->bytes, depth + 1);
        } else if (i == schema->count ||
                   !add_known(tree, map, &specs[i], field, depth, &field_nodes[i])) {
            tree->is_malformed = tree->is_malformed || i < schema->count;
            add_unknown(tree, map, prefix, field, depth + 1);
        }
    }
    if (iter.rest.len > 0) {
        struct node *rest = tree_node(tree, NODE_BINARY, iter.rest);
        rest->is_unknown = true;
        tree_append(map, SLICE("(malformed)"), rest);
        tree->is_malformed = true;
    }
    for (size_t i = 0; i < schema->count; i++) {
        if (field_nodes[i] != NULL && (specs[i].flags & SCHEMA_MAP) != 0) {
            tree_finish_map(tree, field_nodes[i]);
        } else if (field_nodes[i] == NULL && (specs[i].flags & SCHEMA_NULL_IF_ABSENT) != 0) {
            tree_append(map, specs[i].name, null_node(tree));
        }
    }
}

struct node *tree_from_protobuf(struct tree *tree, struct slice value)
{
    struct pbwire_field envelope[4];
    struct pbwire_field type[2];
    /* Require a kind, and no contentEncoding. The top of this file has the envelope's fields; indexes are one lower. */
    if (!read_fixed_message(slice_skip(value, PROTOBUF_MAGIC.len), "bbbb", envelope) ||
        !read_fixed_message(envelope[0].bytes, "bb", type) || type[1].bytes.len == 0 ||
        envelope[2].bytes.len > 0) {
        return NULL;
    }
    struct node *root = NULL;
    if (slice_eq_str(envelope[3].bytes, "application/json")) {
        root = tree_from_json(tree, envelope[1].bytes, 0);
        if (root == NULL || root->type != NODE_MAP) {
            return NULL;
        }
    } else {
        const struct schema_message *schema = schema_find_kind(type[0].bytes, type[1].bytes);
        if (schema == NULL) {
            /* By convention, field 1 of every stored kind is its metadata. */
            schema = schema_find_kind(SLICE("meta.k8s.io/v1"), SLICE("PartialObjectMetadata"));
            ASSERT(schema != NULL);
            tree->is_unknown_kind = true;
        }
        root = tree_node(tree, NODE_MAP, SLICE_EMPTY);
        read_fields(tree, root, "", schema, envelope[1].bytes, 0);
    }
    tree_append(root, SLICE("apiVersion"), tree_node(tree, NODE_STRING, type[0].bytes));
    tree_append(root, SLICE("kind"), tree_node(tree, NODE_STRING, type[1].bytes));
    tree_finish_map(tree, root);
    return tree->is_over_limit ? NULL : root;
}
