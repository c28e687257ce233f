/* Parses JSON into a tree, and indents JSON that is not a Kubernetes object. */
#include "programs/decode/tree.h"

#include "base/text/utf8.h"
#include "codec/json/json_reader.h"
#include "programs/decode/decode.h"

static struct node *read_json(struct tree *tree, struct json_reader *reader, unsigned depth)
{
    char first = json_reader_peek(reader);
    struct node *node = tree_node(tree, NODE_LITERAL, SLICE("null"));
    struct slice name = SLICE_EMPTY;
    if (!tree_has_capacity(tree, depth)) {
        json_reader_fail(reader, "a smaller document");
    } else if (first == '{' || first == '[') {
        *node = (struct node){.type = first == '{' ? NODE_MAP : NODE_LIST};
        json_reader_open(reader, first);
        while (first == '{' ? json_reader_member(reader, &name) : json_reader_element(reader)) {
            struct slice key = tree_copy(tree, name);
            tree_append(node, key, read_json(tree, reader, depth + 1));
        }
        if (first == '{') {
            tree_finish_map(tree, node);
        }
    } else if (first == '"') {
        node->type = NODE_STRING;
        node->text = tree_copy(tree, json_reader_string(reader));
    } else if (first == 't' || first == 'f') {
        node->text = slice_str(json_reader_bool(reader) ? "true" : "false");
    } else if (first == 'n') {
        json_reader_skip(reader);
    } else {
        node->text = json_reader_number(reader);
        if (node->text.len == 0) {
            json_reader_fail(reader, "a value");
        }
    }
    return node;
}

struct node *tree_from_json(struct tree *tree, struct slice text, unsigned depth)
{
    struct json_reader reader;
    struct errbuf why;
    if (!utf8_valid(text)) {
        return NULL;
    }
    json_reader_init(&reader, text);
    struct node *root = read_json(tree, &reader, depth);
    enum err err = json_reader_finish(&reader, &why);
    json_reader_fini(&reader);
    return err == ERR_OK ? root : NULL;
}

static void start_line(size_t depth, struct buf *out)
{
    buf_append_byte(out, '\n');
    memset(buf_extend(out, 2 * depth), ' ', 2 * depth);
}

/* Copies the string at the start of `text`, with its quotes and with control characters escaped. Returns its length
 * in `text`. */
static size_t copy_string(struct slice text, size_t end, struct buf *out)
{
    size_t offset = 1;
    buf_append_byte(out, '"');
    while (text.data[offset] != '"' && out->len <= end) {
        uint32_t rune = 0;
        size_t len = utf8_decode(slice_skip(text, offset), &rune);
        /* A backslash is copied together with the character that it escapes. */
        len += rune == '\\';
        if (decode_is_control(rune)) {
            buf_printf(out, "\\u%04x", rune);
        } else {
            buf_append(out, text.data + offset, len);
        }
        offset += len;
    }
    buf_append_byte(out, '"');
    return offset + 1;
}

void decode__indent_json(struct slice text, size_t end, struct buf *out)
{
    size_t depth = 0;
    bool follows_opening = false; /* The previous token is an opening bracket. */
    for (size_t offset = 0; offset < text.len && out->len <= end; offset++) {
        uint8_t c = text.data[offset];
        bool is_closing = c == '}' || c == ']';
        if (c <= ' ') {
            continue;
        }
        depth -= is_closing;
        /* Break the line after an opening bracket and before a closing one, but keep "{}" and "[]" together. */
        if (follows_opening != is_closing) {
            start_line(depth, out);
        }
        follows_opening = c == '{' || c == '[';
        depth += follows_opening;
        if (c == '"') {
            offset += copy_string(slice_skip(text, offset), end, out) - 1;
            continue;
        }
        buf_append_byte(out, c);
        if (c == ',') {
            start_line(depth, out);
        } else if (c == ':') {
            buf_append_byte(out, ' ');
        }
    }
    buf_append_byte(out, '\n');
}
