/* Masks the contents of Kubernetes Secrets in a tree.
 *
 * A Secret keeps its kind, type, metadata and the names of its entries. Every other field is masked,
 * including unknown ones, and so are annotations that may hold a copy. A mask reveals neither the
 * length nor a hash, because either helps to guess a short password. */
#include "programs/decode/tree.h"

#include "base/digest.h"
#include "base/text/gotext.h"
#include "programs/decode/compression.h"

/* Shorter entries, such as "1" or "true", occur in annotations by chance. */
#define SEARCHED_ENTRY_LEN_MIN 6
/* The bytes that the search for copies may examine per value. After that, annotations are masked
 * without a search. */
#define SEARCH_BYTES_MAX ((size_t)64 * 1024 * 1024)

struct masker {
    size_t searched_bytes;
    bool has_masked;
};

static const uint8_t *find(struct slice text, struct slice part)
{
    return text.len < part.len ? NULL : memmem(text.data, text.len, part.data, part.len);
}

static bool contains(struct slice text, const char *part)
{
    return find(text, slice_str(part)) != NULL;
}

/* Returns true if the text has the JSON member "kind": "Secret" or "SecretList". */
static bool has_secret_kind(struct slice text)
{
    const struct slice name = SLICE("\"kind\"");
    for (const uint8_t *found = find(text, name); found != NULL; found = find(text, name)) {
        text = slice_skip(text, (size_t)(found - text.data) + name.len);
        while (text.len > 0 && (text.data[0] <= ' ' || text.data[0] == ':')) {
            text = slice_skip(text, 1);
        }
        if (slice_starts(text, SLICE("\"Secret\"")) ||
            slice_starts(text, SLICE("\"SecretList\""))) {
            return true;
        }
    }
    return false;
}

bool secrets_is_key(struct slice key)
{
    return slice_starts(key, SLICE("/registry/secrets/")) ||
           slice_starts(key, SLICE("/kubernetes.io/secrets/"));
}

/* Returns true if a value that could not be parsed may be, or contain, a Secret. */
bool secrets_is_suspected(struct slice key, struct slice value)
{
    /* A compressed value that could not be read does not show its kind. */
    if (secrets_is_key(key) || slice_starts(value, COMPRESSION_MAGIC)) {
        return true;
    }
    if (slice_starts(value, PROTOBUF_MAGIC) || slice_starts(value, CBOR_MAGIC)) {
        /* The byte before the name is its length in protobuf, and its head in CBOR. */
        return contains(key, "/secrets/") || contains(value, "\x06Secret") ||
               contains(value, "\x46Secret") || contains(value, "\x66Secret") ||
               has_secret_kind(value);
    }
    struct slice text = go_trim_space(value);
    return text.len > 0 && (text.data[0] == '{' || text.data[0] == '[') && has_secret_kind(text);
}

static void mask(struct masker *masker, struct node *node)
{
    node->mask = SECRETS_MASK;
    masker->has_masked = true;
}

/* Returns true if `text` contains an entry of the map `entries`, as it is or in base64. */
static bool has_copy(struct masker *masker, struct slice text, const struct node *entries)
{
    struct buf other_form = {0};
    bool is_found = false;
    for (const struct node *entry = entries == NULL ? NULL : entries->first;
         entry != NULL && !is_found; entry = entry->next) {
        masker->searched_bytes += text.len + entry->text.len + 64;
        if (masker->searched_bytes > SEARCH_BYTES_MAX) {
            is_found = true;
            break;
        }
        /* Compute the entry's other form: decoded if it is base64 text under `data`, as in JSON, and otherwise
         * encoded. */
        buf_reset(&other_form);
        if (entry->type == NODE_BYTES || !slice_eq_str(entries->key, "data") ||
            base64_decode(entry->text, &other_form) != ERR_OK) {
            buf_reset(&other_form);
            base64_encode(entry->text, &other_form);
        }
        const struct slice forms[] = {go_trim_space(entry->text),
                                      go_trim_space(buf_slice(&other_form))};
        for (size_t i = 0; i < ARRAY_LEN(forms); i++) {
            is_found = is_found ||
                       (forms[i].len >= SEARCHED_ENTRY_LEN_MIN && find(text, forms[i]) != NULL);
        }
    }
    buf_fini(&other_form);
    return is_found;
}

/* Returns true if an annotation may hold a copy of the Secret's data. kubectl, kapp, Rancher and operators record
 * the applied manifest in one, sometimes compressed or outdated, so searching for the current entries is not enough. */
static bool may_be_copy(struct masker *masker, const struct node *annotation,
                        const struct node *data, const struct node *string_data)
{
    struct slice text = annotation->text;
    return annotation->type != NODE_STRING || contains(annotation->key, "applied") ||
           contains(annotation->key, "original") || contains(text, "\"data\"") ||
           contains(text, "stringData") || contains(text, "data:") ||
           has_copy(masker, text, data) || has_copy(masker, text, string_data);
}

static bool is_public_field(const struct node *member)
{
    static const char *const names[] = {"apiVersion", "immutable", "kind", "metadata", "type"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (slice_eq_str(member->key, names[i])) {
            return true;
        }
    }
    return false;
}

/* Masks all fields but the public ones, keeping the keys of maps, and the annotations that may hold a copy. */
static void mask_secret(struct masker *masker, struct node *secret)
{
    for (struct node *member = secret->first; member != NULL; member = member->next) {
        if (is_public_field(member)) {
            continue;
        }
        if (member->type != NODE_MAP || member->is_unknown) {
            mask(masker, member);
            continue;
        }
        for (struct node *entry = member->first; entry != NULL; entry = entry->next) {
            mask(masker, entry);
        }
    }
    const struct node *data = tree_get(secret, "data");
    const struct node *string_data = tree_get(secret, "stringData");
    struct node *annotations = tree_get(tree_get(secret, "metadata"), "annotations");
    for (struct node *annotation = annotations == NULL ? NULL : annotations->first;
         annotation != NULL; annotation = annotation->next) {
        if (may_be_copy(masker, annotation, data, string_data)) {
            mask(masker, annotation);
        }
    }
}

/* Returns true for a Secret inside another object. A mere reference, such as an owner's, has the kind but no
 * contents. */
static bool is_embedded_secret(const struct node *node)
{
    return slice_eq_str(tree_get_string(node, "kind"), "Secret") &&
           (tree_get(node, "data") != NULL || tree_get(node, "stringData") != NULL ||
            tree_get(node, "metadata") != NULL);
}

/* Returns true if the text seems to contain the manifest of a Secret, in JSON or YAML. */
static bool has_manifest(struct slice text)
{
    if (contains(text, "kind: Secret") || contains(text, "kind: \"Secret\"")) {
        if (slice_starts(text, SLICE("data:")) || contains(text, "\ndata:") ||
            contains(text, " data:") || contains(text, "stringData:")) {
            return true;
        }
    }
    return has_secret_kind(text) &&
           (contains(text, "\"data\"") || contains(text, "\"stringData\""));
}

/* Masks the Secrets in a subtree. `is_secret` means that the node is known to be one, or a list of them. */
static void mask_subtree(struct masker *masker, struct node *node, bool is_secret)
{
    if (node->type == NODE_MAP && (is_secret || is_embedded_secret(node))) {
        mask_secret(masker, node);
        return;
    }
    if ((node->type == NODE_STRING || node->type == NODE_BINARY) && has_manifest(node->text)) {
        mask(masker, node);
    }
    /* The items of a SecretList do not state their kind. */
    bool is_list = slice_eq_str(tree_get_string(node, "kind"), "SecretList");
    for (struct node *child = node->first; child != NULL; child = child->next) {
        mask_subtree(masker, child,
                     is_secret || (is_list && (child->is_unknown || child->type == NODE_LIST)));
    }
}

bool secrets_mask(struct node *root, bool is_secret)
{
    struct masker masker = {0};
    mask_subtree(&masker, root, is_secret);
    return masker.has_masked;
}

/* Removes the masks again, and flags the masked nodes that are printed in base64 as is_secret_data. */
static void replace_masks_with_flags(struct node *node, bool is_in_data)
{
    /* What does not match the schema is printed in base64 too, and may hold entries. */
    node->is_secret_data = node->mask != NULL && (is_in_data || node->type == NODE_BINARY);
    node->mask = NULL;
    for (struct node *child = node->first; child != NULL; child = child->next) {
        replace_masks_with_flags(child, slice_eq_str(node->key, "data"));
    }
}

void secrets_mark_data(struct node *root, bool is_secret)
{
    secrets_mask(root, is_secret);
    replace_masks_with_flags(root, false);
}

void secrets_mark_changes(struct node *old, struct node *new)
{
    if (old->mask != NULL || new->mask != NULL) {
        if (old->mask != NULL && new->mask != NULL && !tree_equal(old, new)) {
            old->mask = "<masked, before>";
            new->mask = "<masked, after>";
        }
        return;
    }
    /* Maps are sorted by key. The items of lists have empty keys, so they pair up by position. */
    for (old = old->first, new = new->first; old != NULL && new != NULL;) {
        int order = tree_compare_keys(old->key, new->key);
        if (order == 0) {
            secrets_mark_changes(old, new);
        }
        old = order <= 0 ? old->next : old;
        new = order >= 0 ? new->next : new;
    }
}
