/* Decodes a value in two steps. decode__parse() recognizes its kind, parses structured formats into a tree (tree.h),
 * and masks Secrets in it. decode__write() prints the tree as YAML, or the value as indented JSON, text or a hex
 * dump.
 *
 * A writer's parameter `end` is the length of `out` beyond which it may stop, because the text will be truncated. */
#include "programs/decode/decode_priv.h"

#include "base/text/gotext.h"
#include "base/text/utf8.h"
#include "programs/decode/compression.h"

#define ENCRYPTED_MAGIC SLICE("k8s:enc:")
#define LABEL_LEN_MAX 128
#define HEX_LINE_BYTES 16
#define TRUNCATED "# truncated: the decoded text exceeds 16 MiB\n"
static_assert(DECODE_TEXT_MAX == 16 << 20, "TRUNCATED states the limit");

/* ---- recognizing ----------------------------------------------------------------------------- */

static enum decode_kind raw_kind_of(struct slice value)
{
    bool is_text =
        value.len == 0 || (memchr(value.data, 0, value.len) == NULL && utf8_valid(value));
    return is_text ? DECODE_TEXT : DECODE_BINARY;
}

void decode__parse_raw(struct document *document, struct slice value)
{
    *document = (struct document){.value = value, .result.kind = raw_kind_of(value)};
    arena_init(&document->tree.arena);
}

static bool is_kubernetes_object(const struct node *root)
{
    return tree_get_string(root, "apiVersion").len > 0 && tree_get_string(root, "kind").len > 0;
}

static bool is_secret(struct slice key, const struct node *root)
{
    return secrets_is_key(key) ||
           (is_kubernetes_object(root) && slice_eq_str(tree_get_string(root, "kind"), "Secret"));
}

/* Sets the root, the kind and the comment if the value has one of Kubernetes' encodings. */
static void parse_tree(struct document *document)
{
    struct tree *tree = &document->tree;
    struct slice value = document->value;
    struct slice text = go_trim_space(value);
    if (slice_starts(value, PROTOBUF_MAGIC)) {
        document->root = tree_from_protobuf(tree, value);
        document->comment = document->root == NULL ? "malformed Kubernetes protobuf envelope"
                            : tree->is_malformed
                                ? "malformed protobuf: some fields do not match the schema"
                            : tree->is_unknown_kind ? "unknown kind: fields are shown by number"
                                                    : NULL;
    } else if (slice_starts(value, CBOR_MAGIC)) {
        document->root = tree_from_cbor(tree, value, 0);
        if (document->root == NULL || document->root->type != NODE_MAP) {
            document->root = NULL;
            document->comment = "malformed CBOR, or not a Kubernetes object";
        }
    } else if (document->result.kind == DECODE_TEXT && text.len > 0 &&
               (text.data[0] == '{' || text.data[0] == '[')) {
        document->root = tree_from_json(tree, value, 0);
        if (document->root != NULL) {
            document->result.kind =
                is_kubernetes_object(document->root) ? DECODE_KUBERNETES : DECODE_JSON;
        }
        return;
    }
    if (tree->is_over_limit) {
        document->comment = "not decoded: the object has too many fields or is nested too deeply";
    }
    if (document->root != NULL) {
        document->result.kind = tree->is_unknown_kind ? DECODE_PROTOBUF : DECODE_KUBERNETES;
    }
}

void decode__parse(struct document *document, struct slice key, struct slice value,
                   struct decode_options options)
{
    struct decode_result *result = &document->result;
    *document = (struct document){0};
    arena_init(&document->tree.arena);
    const char *problem = compression_unwrap(&document->tree.arena, &value);
    document->comment = problem;
    document->value = value;
    result->kind = raw_kind_of(value);
    if (slice_starts(value, ENCRYPTED_MAGIC)) {
        result->kind = DECODE_ENCRYPTED;
        return;
    }
    parse_tree(document);
    if (options.show_secrets || value.len == 0) {
        return;
    }
    /* Mask a possible Secret as a whole unless it was parsed cleanly, because its contents may be in any field. */
    struct node *root = document->root;
    bool is_parsed = root != NULL && !document->tree.is_malformed &&
                     (root->type == NODE_MAP || !secrets_is_key(key));
    if (!is_parsed && secrets_is_suspected(key, value)) {
        document->root = tree_node(&document->tree, NODE_BINARY, value);
        document->root->mask = SECRETS_MASK;
        document->comment =
            problem != nullptr ? problem : "this value may contain a Secret and cannot be parsed";
        result->is_masked = true;
    } else if (root != NULL) {
        result->is_masked = secrets_mask(root, is_secret(key, root));
    }
    /* Only the YAML writer prints masks, so masked JSON is printed as YAML too. */
    if (result->is_masked && result->kind != DECODE_PROTOBUF) {
        result->kind = DECODE_KUBERNETES;
    }
}

void decode__fini(struct document *document)
{
    arena_fini(&document->tree.arena);
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Removes a printable label and its colon from *text. Returns "unknown" if there is none. */
static struct slice take_label(struct slice *text)
{
    for (size_t len = 0; len < text->len && len <= LABEL_LEN_MAX; len++) {
        if (text->data[len] == ':' && len > 0) {
            struct slice label = slice_of(text->data, len);
            *text = slice_skip(*text, len + 1);
            return label;
        }
        if (text->data[len] < ' ' || text->data[len] > '~') {
            break;
        }
    }
    return SLICE("unknown");
}

/* Describes an encrypted value from its prefix, k8s:enc:PROVIDER:VERSION:NAME:, where NAME is that of the key or the
 * KMS plugin. */
static void write_encrypted(struct slice value, struct buf *out)
{
    struct slice rest = slice_skip(value, ENCRYPTED_MAGIC.len);
    struct slice provider = take_label(&rest);
    struct slice version = take_label(&rest);
    struct slice name = take_label(&rest);
    buf_printf(out, "<encrypted by Kubernetes: provider %.*s %.*s, %s %.*s, %zu bytes>\n",
               (int)provider.len, (const char *)provider.data, (int)version.len,
               (const char *)version.data, slice_eq_str(provider, "kms") ? "plugin" : "key",
               (int)name.len, (const char *)name.data, rest.len);
}

/* The format is that of `hexdump -C`. */
static void write_hex(struct slice value, size_t end, struct buf *out)
{
    for (size_t offset = 0; offset < value.len && out->len <= end; offset += HEX_LINE_BYTES) {
        size_t count = MIN(value.len - offset, HEX_LINE_BYTES);
        buf_printf(out, "%08zx", offset);
        for (size_t i = 0; i < HEX_LINE_BYTES; i++) {
            buf_append_str(out, i % 8 == 0 ? "  " : " ");
            if (i < count) {
                buf_append_hex(out, slice_of(value.data + offset + i, 1));
            } else {
                buf_append_str(out, "  ");
            }
        }
        buf_append_str(out, "  |");
        for (size_t i = 0; i < count; i++) {
            uint8_t c = value.data[offset + i];
            buf_append_byte(out, c >= ' ' && c <= '~' ? c : '.');
        }
        buf_append_str(out, "|\n");
    }
}

void decode__write(struct document *document, struct buf *out)
{
    size_t start = out->len;
    size_t end = start + DECODE_TEXT_MAX - strlen(TRUNCATED);
    if (document->comment != NULL) {
        buf_printf(out, "# %s\n", document->comment);
    }
    switch (document->result.kind) {
    case DECODE_TEXT:
        buf_append_slice(out, document->value);
        return;
    case DECODE_JSON:
        decode__indent_json(document->value, end, out);
        break;
    case DECODE_KUBERNETES:
    case DECODE_PROTOBUF:
        tree_write_yaml(document->root, document->with_raw_text, end, out);
        break;
    case DECODE_ENCRYPTED:
        write_encrypted(document->value, out);
        break;
    case DECODE_BINARY:
        write_hex(document->value, end, out);
        break;
    }
    /* Truncate at the last complete line. */
    if (out->len > end) {
        out->len = end;
        while (out->len > start && out->data[out->len - 1] != '\n') {
            out->len--;
        }
        buf_append_str(out, TRUNCATED);
        document->result.is_truncated = true;
    }
}

struct decode_result decode_value(struct slice key, struct slice value,
                                  struct decode_options options, struct buf *out)
{
    struct document document;
    decode__parse(&document, key, value, options);
    document.with_raw_text = options.with_raw_text;
    if (options.with_raw_text && options.show_secrets && document.root != NULL) {
        secrets_mark_data(document.root, is_secret(key, document.root));
    }
    decode__write(&document, out);
    decode__fini(&document);
    return document.result;
}

const char *decode_kind_name(enum decode_kind kind)
{
    static const char *const names[] = {
        [DECODE_TEXT] = "text",
        [DECODE_JSON] = "json",
        [DECODE_KUBERNETES] = "kubernetes",
        [DECODE_PROTOBUF] = "protobuf",
        [DECODE_ENCRYPTED] = "encrypted",
        [DECODE_BINARY] = "binary",
    };
    return names[kind];
}

bool decode_is_control(uint32_t rune)
{
    return rune < 0x20 || (rune >= 0x7f && rune < 0xa0) || rune == 0x061c || rune == 0x200e ||
           rune == 0x200f || (rune >= 0x2028 && rune <= 0x202e) ||
           (rune >= 0x2066 && rune <= 0x206f);
}
