/* Prints a tree as YAML in the style of `kubectl get -o yaml`.
 *
 * Two differences keep diffs and searches precise: long strings are not folded, and multi-line strings
 * with tabs or trailing spaces are still block scalars. libyaml's emitter offers neither, and writes
 * bidirectional controls unescaped. Strings are quoted if YAML 1.1 or 1.2 reads them as another type.
 *
 * For searches, `with_raw_text` adds lines that are not YAML. If a value is hidden by escapes or base64, its line is
 * followed by the field's name and the value's raw lines, each after a marker byte (enum decode_marker). */
#include "programs/decode/tree.h"

#include "base/digest.h"
#include "base/text/gotext.h"
#include "base/text/utf8.h"
#include "programs/decode/decode.h"

#include <strings.h>

/* YAML limits a key without "? " to 1024 characters. An escape takes up to four per byte. */
#define SIMPLE_KEY_MAX 253
#define DIGITS "0123456789_"

struct writer {
    struct buf *out;
    size_t end; /* Writing stops once out->len exceeds this. */
    bool with_raw_text;
};

/* ---- choosing a style ------------------------------------------------------------------------ */

static bool is_one_of(uint8_t c, const char *set)
{
    return c != 0 && strchr(set, c) != NULL;
}

/* Removes at most `max` leading characters that are in `set`, and returns their number. */
static size_t consume(struct slice *text, const char *set, size_t max)
{
    size_t count = 0;
    while (count < text->len && count < max && is_one_of(text->data[count], set)) {
        count++;
    }
    *text = slice_skip(*text, count);
    return count;
}

static bool is_keyword(struct slice text)
{
    static const char *const words[] = {"",     "~",   "null", "true",  "false", "y",
                                        "n",    "yes", "no",   "on",    "off",   ".nan",
                                        ".inf", "<<",  "=",    "+.inf", "-.inf"};
    for (size_t i = 0; i < ARRAY_LEN(words); i++) {
        if (text.len == strlen(words[i]) &&
            (text.len == 0 || strncasecmp((const char *)text.data, words[i], text.len) == 0)) {
            return true;
        }
    }
    return false;
}

/* Numbers include 0x1f, 0o17, 1_000, 1e3 and the sexagesimal 12:30. */
static bool is_number(struct slice text)
{
    consume(&text, "+-", 1);
    if (text.len > 2 && text.data[0] == '0' && is_one_of(text.data[1], "xXoObB")) {
        text = slice_skip(text, 2);
        consume(&text, DIGITS "abcdefABCDEF+-", SIZE_MAX);
        return text.len == 0;
    }
    size_t digits = consume(&text, DIGITS, SIZE_MAX);
    while (digits > 0 && consume(&text, ":", 1) > 0) {
        if (consume(&text, DIGITS, 2) == 0) {
            return false;
        }
    }
    if (consume(&text, ".", 1) > 0) {
        digits += consume(&text, DIGITS, SIZE_MAX);
    }
    if (consume(&text, "eE", 1) > 0) {
        consume(&text, "+-", 1);
        digits = consume(&text, DIGITS, SIZE_MAX) > 0 ? digits : 0;
    }
    return digits > 0 && text.len == 0;
}

static bool is_timestamp(struct slice text)
{
    return consume(&text, DIGITS, 4) == 4 && consume(&text, "-", 1) > 0 &&
           consume(&text, DIGITS, 2) > 0 && consume(&text, "-", 1) > 0 &&
           consume(&text, DIGITS, 2) > 0 && (text.len == 0 || is_one_of(text.data[0], "Tt "));
}

/* Returns true if a part of this non-empty line would be read as YAML syntax or dropped. */
static bool has_syntax(struct slice text)
{
    uint8_t first = text.data[0];
    if (is_one_of(first, " #,[]{}&*!|>'\"%@`") || is_one_of(text.data[text.len - 1], " :") ||
        (is_one_of(first, "-?") && (text.len == 1 || text.data[1] == ' ')) ||
        slice_starts(text, SLICE("---")) || slice_starts(text, SLICE("..."))) {
        return true;
    }
    return memmem(text.data, text.len, ": ", 2) != NULL ||
           memmem(text.data, text.len, " #", 2) != NULL;
}

static bool needs_escape(uint32_t rune)
{
    return decode_is_control(rune) || rune == 0xfeff || rune == 0xfffe || rune == 0xffff;
}

enum style { STYLE_PLAIN, STYLE_SINGLE, STYLE_DOUBLE, STYLE_BLOCK, STYLE_BINARY };

static enum style choose_style(struct slice text)
{
    bool has_newline = false;
    bool has_tab = false;
    bool has_escape = false;
    for (struct slice rest = text; rest.len > 0;) {
        uint32_t rune = 0;
        size_t len = utf8_decode(rest, &rune);
        if (len == 0) {
            return STYLE_BINARY;
        }
        has_newline = has_newline || rune == '\n';
        has_tab = has_tab || rune == '\t';
        has_escape = has_escape || (rune != '\n' && rune != '\t' && needs_escape(rune));
        rest = slice_skip(rest, len);
    }
    if (has_newline && !has_escape && go_trim_space(text).len > 0) {
        return STYLE_BLOCK;
    }
    if (has_newline || has_tab || has_escape || is_keyword(text) || is_number(text) ||
        is_timestamp(text)) {
        return STYLE_DOUBLE;
    }
    return has_syntax(text) ? STYLE_SINGLE : STYLE_PLAIN;
}

/* ---- scalars --------------------------------------------------------------------------------- */

static bool is_full(const struct writer *writer)
{
    return writer->out->len > writer->end;
}

static void write_indent(struct writer *writer, size_t indent)
{
    memset(buf_extend(writer->out, indent), ' ', indent);
}

static void write_quoted(struct writer *writer, struct slice text, uint8_t quote)
{
    static const char escapes[] = {[0] = '0',    ['\a'] = 'a', ['\b'] = 'b',
                                   ['\t'] = 't', ['\n'] = 'n', ['\v'] = 'v',
                                   ['\f'] = 'f', ['\r'] = 'r', [0x1b] = 'e'};
    struct buf *out = writer->out;
    buf_append_byte(out, quote);
    while (text.len > 0 && !is_full(writer)) {
        uint32_t rune = 0;
        size_t len = utf8_decode(text, &rune);
        if (rune < sizeof(escapes) && escapes[rune] != 0) {
            buf_printf(out, "\\%c", escapes[rune]);
        } else if (needs_escape(rune)) {
            buf_printf(out, rune < 0x100 ? "\\x%02X" : "\\u%04X", rune);
        } else {
            if (rune == quote || (rune == '\\' && quote == '"')) {
                buf_append_byte(out, quote == '"' ? '\\' : '\'');
            }
            buf_append(out, text.data, len);
        }
        text = slice_skip(text, len);
    }
    buf_append_byte(out, quote);
}

/* Writes a block scalar. Its header is "|", then "2" if leading white space hides the indentation, then "-" for no
 * final newline or "+" for several. */
static void write_block(struct writer *writer, struct slice text, size_t indent)
{
    bool has_newline = text.data[text.len - 1] == '\n';
    buf_append_str(writer->out, is_one_of(text.data[0], " \t\n") ? "|2" : "|");
    buf_append_str(writer->out, !has_newline ? "-" : text.data[text.len - 2] == '\n' ? "+" : "");
    while (text.len > 0 && !is_full(writer)) {
        struct slice line;
        text = slice_split(text, '\n', &line);
        buf_append_byte(writer->out, '\n');
        write_indent(writer, line.len > 0 ? indent : 0);
        buf_append_slice(writer->out, line);
    }
}

static void write_string(struct writer *writer, struct slice text, enum style style, size_t indent)
{
    switch (style) {
    case STYLE_PLAIN:
        buf_append_slice(writer->out, text);
        break;
    case STYLE_SINGLE:
    case STYLE_DOUBLE:
        write_quoted(writer, text, style == STYLE_SINGLE ? '\'' : '"');
        break;
    case STYLE_BLOCK:
        write_block(writer, text, indent);
        break;
    case STYLE_BINARY:
        buf_append_str(writer->out, "!!binary ");
        base64_encode(text, writer->out);
        break;
    }
}

static void write_scalar(struct writer *writer, const struct node *node, size_t indent)
{
    struct buf base64 = {0};
    if (node->mask != NULL) {
        buf_append_str(writer->out, node->mask);
        return;
    }
    switch (node->type) {
    case NODE_ABSENT:
        UNREACHABLE();
    case NODE_LITERAL:
        buf_append_slice(writer->out, node->text);
        break;
    case NODE_STRING:
        write_string(writer, node->text, choose_style(node->text), indent);
        break;
    case NODE_BYTES:
        base64_encode(node->text, &base64);
        write_string(writer, buf_slice(&base64), choose_style(buf_slice(&base64)), indent);
        buf_fini(&base64);
        break;
    case NODE_BINARY:
        write_string(writer, node->text, STYLE_BINARY, indent);
        break;
    case NODE_LIST:
    case NODE_MAP:
        buf_append_str(writer->out, node->type == NODE_LIST ? "[]" : "{}");
        break;
    }
}

/* ---- raw text for searches ------------------------------------------------------------------- */

/* Returns true if the YAML form of the string does not contain each of its lines unchanged. */
static bool is_escaped(struct slice text, enum style style)
{
    if (style != STYLE_SINGLE && style != STYLE_DOUBLE) {
        return style == STYLE_BINARY;
    }
    struct buf quoted = {0};
    write_string(&(struct writer){.out = &quoted, .end = DECODE_TEXT_MAX}, text, style, 0);
    bool is_longer = quoted.len > text.len + strlen("''");
    buf_fini(&quoted);
    return is_longer;
}

/* Writes the marker and the first line of the text, and returns the remaining lines. */
static struct slice write_marked(struct writer *writer, enum decode_marker marker,
                                 struct slice text)
{
    struct slice line;
    text = slice_split(text, '\n', &line);
    buf_append_byte(writer->out, (uint8_t)marker);
    buf_append_slice(writer->out, line);
    buf_append_byte(writer->out, '\n');
    return text;
}

static void write_raw_text(struct writer *writer, enum decode_marker marker, struct slice name,
                           struct slice text)
{
    if (text.len > 0) {
        write_marked(writer, DECODE_NAME, name);
    }
    while (text.len > 0 && !is_full(writer)) {
        text = write_marked(writer, marker, text);
    }
}

static enum style key_style(const struct node *member)
{
    enum style style = member->is_unknown ? STYLE_PLAIN : choose_style(member->key);
    return style == STYLE_BLOCK ? STYLE_DOUBLE : style;
}

/* Ends the line of a scalar, or of the key of a collection. With `with_raw_text`, then writes the raw form of a key
 * or value that the line hides. `parent` is NULL for the root. */
static void end_line(struct writer *writer, const struct node *parent, const struct node *node)
{
    buf_append_byte(writer->out, '\n');
    if (!writer->with_raw_text) {
        return;
    }
    bool is_member = parent != NULL && parent->type == NODE_MAP;
    struct slice name = is_member || parent == NULL ? node->key : parent->key;
    enum decode_marker marker = node->is_secret_data ? DECODE_SECRET_DATA : DECODE_RAW_TEXT;
    if (is_member && is_escaped(name, key_style(node))) {
        write_raw_text(writer, DECODE_RAW_TEXT, SLICE("key"), name);
    }
    if (node->mask != NULL) {
        return;
    }
    /* JSON and CBOR have no schema, so a Secret's `data` and a ConfigMap's `binaryData` are strings in base64. */
    bool is_base64 =
        node->type == NODE_STRING &&
        (node->is_secret_data || (is_member && slice_eq_str(parent->key, "binaryData")));
    struct buf decoded = {0};
    if (is_base64 && base64_decode(node->text, &decoded) == ERR_OK) {
        write_raw_text(writer, marker, name, buf_slice(&decoded));
    } else if (node->type == NODE_BYTES || node->type == NODE_BINARY ||
               (node->type == NODE_STRING && is_escaped(node->text, choose_style(node->text)))) {
        write_raw_text(writer, marker, name, node->text);
    }
    buf_fini(&decoded);
}

/* ---- collections ----------------------------------------------------------------------------- */

static bool has_children(const struct node *node)
{
    return node->first != NULL && node->mask == NULL;
}

static void write_key(struct writer *writer, const struct node *member, size_t indent)
{
    bool is_long = member->key.len > SIMPLE_KEY_MAX;
    buf_append_str(writer->out, is_long ? "? " : "");
    write_string(writer, member->key, key_style(member), indent);
    if (is_long) {
        buf_append_byte(writer->out, '\n');
        write_indent(writer, indent);
    }
    buf_append_byte(writer->out, ':');
}

/* Writes a node, whose first line the caller has begun. `indent` is the column of its children or its block scalar.
 * As in kubectl, a list under a key is not indented. */
static void write_node(struct writer *writer, const struct node *parent, const struct node *node,
                       size_t indent)
{
    if (!has_children(node)) {
        write_scalar(writer, node, indent);
        end_line(writer, parent, node);
        return;
    }
    for (const struct node *child = node->first; child != NULL && !is_full(writer);
         child = child->next) {
        size_t child_indent = indent + 2;
        write_indent(writer, child == node->first ? 0 : indent);
        if (node->type == NODE_LIST) {
            buf_append_str(writer->out, "- ");
        } else {
            write_key(writer, child, indent);
            if (has_children(child)) {
                end_line(writer, node, child);
                child_indent = child->type == NODE_LIST ? indent : child_indent;
                write_indent(writer, child_indent);
            } else {
                buf_append_byte(writer->out, ' ');
            }
        }
        write_node(writer, node, child, child_indent);
    }
}

void tree_write_yaml(const struct node *root, bool with_raw_text, size_t end, struct buf *out)
{
    write_node(&(struct writer){.out = out, .end = end, .with_raw_text = with_raw_text}, NULL, root,
               0);
}
