/* Turns a text file into valid UTF-8, chunk by chunk. It drops a byte order mark, converts UTF-16
 * (which Windows PowerShell writes for `>`), and rejects invalid sequences and NUL.
 *
 * Threads: one at a time. */
#ifndef CTL_INPUT_TEXT_INPUT_H
#define CTL_INPUT_TEXT_INPUT_H

#include "base/bytes.h"

/* Bytes read per chunk. Chunks are always filled, so errors do not depend on a pipe's timing. */
#define TEXT_INPUT_CHUNK_LEN 65536

/* Reads up to `len` bytes. *count_out is 0 only at the end of the input. */
typedef enum err text_input_read_fn(void *ctx, void *data, size_t len, size_t *count_out,
                                    struct errbuf *why);

struct text_input {
    uint64_t line; /* of the next character, or of the invalid one after a failure; from 1 */
    bool is_done;  /* the whole text has been returned */
    /* The remaining fields are private. */
    text_input_read_fn *read;
    void *ctx;
    enum { TEXT_UNDETECTED, TEXT_UTF8, TEXT_UTF16_LE, TEXT_UTF16_BE } encoding;
    struct buf raw; /* read but not yet decoded */
};

void text_input_init(struct text_input *input, text_input_read_fn *read, void *ctx);
void text_input_fini(struct text_input *input);

/* Appends the next chunk of whole characters. Returns ERR_INVALID for bytes that are not text, or
 * the read function's error. */
FALLIBLE text_input_next(struct text_input *input, struct buf *out, struct errbuf *why);

#endif
