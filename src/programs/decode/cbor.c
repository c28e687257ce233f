/* Parses the subset of CBOR (RFC 8949) in which Kubernetes can store custom resources.
 *
 * Kubernetes writes definite lengths, encodes strings as byte strings, and marks real bytes with
 * tag 22 ("convert to base64"). Anything outside that subset fails the parse.
 *
 * An item begins with a byte of three bits of major type and five bits of "info". Info below 24 is itself the item's
 * argument (a value, length or tag). 24 to 27 mean that the argument follows in 1, 2, 4 or 8 bytes. */
#include "programs/decode/tree.h"

#include "base/text/gotext.h"

#include <math.h>

enum cbor_major {
    CBOR_UNSIGNED,
    CBOR_NEGATIVE,
    CBOR_BYTES,
    CBOR_TEXT,
    CBOR_ARRAY,
    CBOR_MAP,
    CBOR_TAG,
    CBOR_SIMPLE,
};

/* Values of the low five bits of an item's first byte. */
enum {
    CBOR_FALSE = 20,
    CBOR_TRUE,
    CBOR_NULL,
    CBOR_1_BYTE = 24,
    CBOR_HALF,
    CBOR_SINGLE,
    CBOR_DOUBLE
};
enum { CBOR_TAG_BASE64 = 22, CBOR_TAG_SELF_DESCRIBED = 55799 };

/* Decodes an IEEE 754 number. A half has 1 sign bit, 5 exponent bits and 10 fraction bits. */
static double float_of(unsigned width, uint64_t bits)
{
    if (width == CBOR_HALF) {
        int exponent = (int)(bits >> 10 & 31);
        double fraction = (double)(bits & 1023);
        double magnitude = exponent == 31  ? HUGE_VAL
                           : exponent == 0 ? ldexp(fraction, -24)
                                           : ldexp(fraction + 1024, exponent - 25);
        return (bits >> 15) != 0 ? -magnitude : magnitude;
    }
    if (width == CBOR_SINGLE) {
        uint32_t low = (uint32_t)bits;
        float single;
        memcpy(&single, &low, sizeof(single));
        return single;
    }
    double number;
    memcpy(&number, &bits, sizeof(number));
    return number;
}

/* Reads false, true, null or a finite float. Returns NULL for anything else. */
static struct node *read_simple(struct tree *tree, unsigned info, uint64_t argument)
{
    static const char *const words[] = {"false", "true", "null"};
    if (info >= CBOR_FALSE && info <= CBOR_NULL) {
        return tree_node(tree, NODE_LITERAL, slice_str(words[info - CBOR_FALSE]));
    }
    if (info < CBOR_HALF || !isfinite(float_of(info, argument))) {
        return NULL;
    }
    struct buf text = {0};
    go_format_float_v(float_of(info, argument), &text);
    struct node *node = tree_node(tree, NODE_LITERAL, tree_copy(tree, buf_slice(&text)));
    buf_fini(&text);
    return node;
}

static struct node *read_item(struct tree *tree, struct reader *in, unsigned depth);

static struct node *read_container(struct tree *tree, struct reader *in, enum node_type type,
                                   uint64_t count, unsigned depth)
{
    struct node *container = tree_node(tree, type, SLICE_EMPTY);
    for (uint64_t i = 0; i < count; i++) {
        const struct node *key = type == NODE_MAP ? read_item(tree, in, depth + 1) : NULL;
        if (type == NODE_MAP && (key == NULL || key->type != NODE_STRING)) {
            return NULL;
        }
        struct node *item = read_item(tree, in, depth + 1);
        if (item == NULL) {
            return NULL;
        }
        tree_append(container, key == NULL ? SLICE_EMPTY : key->text, item);
    }
    if (type == NODE_MAP) {
        tree_finish_map(tree, container);
    }
    return container;
}

static struct node *read_tagged(struct tree *tree, struct reader *in, uint64_t tag, unsigned depth)
{
    struct node *item = read_item(tree, in, depth + 1);
    if (item != NULL && tag == CBOR_TAG_BASE64 && item->type == NODE_STRING) {
        item->type = NODE_BYTES;
        return item;
    }
    return tag == CBOR_TAG_SELF_DESCRIBED ? item : NULL;
}

static struct node *read_item(struct tree *tree, struct reader *in, unsigned depth)
{
    uint8_t head = reader_u8(in);
    unsigned info = head & 31U;
    uint64_t argument = info < CBOR_1_BYTE ? info : 0;
    if (info > CBOR_DOUBLE || !tree_has_capacity(tree, depth)) {
        return NULL;
    }
    for (unsigned i = 0; info >= CBOR_1_BYTE && i < 1U << (info - CBOR_1_BYTE); i++) {
        argument = argument << 8 | reader_u8(in);
    }
    if (in->err != ERR_OK) {
        return NULL;
    }
    switch ((enum cbor_major)(head >> 5)) {
    case CBOR_UNSIGNED:
        return argument > INT64_MAX ? NULL : tree_integer(tree, (int64_t)argument);
    case CBOR_NEGATIVE:
        return argument > INT64_MAX ? NULL : tree_integer(tree, -1 - (int64_t)argument);
    case CBOR_BYTES:
    case CBOR_TEXT:
        return tree_node(tree, NODE_STRING, reader_bytes(in, argument));
    case CBOR_ARRAY:
        return read_container(tree, in, NODE_LIST, argument, depth);
    case CBOR_MAP:
        return read_container(tree, in, NODE_MAP, argument, depth);
    case CBOR_TAG:
        return read_tagged(tree, in, argument, depth);
    case CBOR_SIMPLE:
        return read_simple(tree, info, argument);
    }
    UNREACHABLE();
}

struct node *tree_from_cbor(struct tree *tree, struct slice value, unsigned depth)
{
    struct reader in = reader_init(value);
    struct node *root = read_item(tree, &in, depth);
    return reader_finish(&in) == ERR_OK ? root : NULL;
}
