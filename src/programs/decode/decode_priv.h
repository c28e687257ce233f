/* The two steps of decode_value(), which a comparison runs separately. */
#ifndef DECODE_DECODE_PRIV_H
#define DECODE_DECODE_PRIV_H

#include "programs/decode/decode.h"
#include "programs/decode/tree.h"

struct document {
    struct slice value; /* borrowed, or decompressed into the tree's arena */
    struct decode_result result;
    const char *comment; /* the first line of the text, without "# "; may be NULL */
    struct tree tree;
    struct node *root; /* NULL unless the text is YAML */
    bool with_raw_text;
};

/* Both functions initialize the document. The second treats the value as text or binary only. */
void decode__parse(struct document *document, struct slice key, struct slice value,
                   struct decode_options options);
void decode__parse_raw(struct document *document, struct slice value);
/* Appends the text, and sets result.is_truncated. */
void decode__write(struct document *document, struct buf *out);
void decode__fini(struct document *document);

#endif
