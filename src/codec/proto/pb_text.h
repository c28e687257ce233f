/* The contents of protobuf string fields.
 *
 * Go's strings hold any bytes, and the generated structs have C strings. An upstream member can put a name with a
 * zero byte into the Raft log, which every member must apply. So a decoded string has PB_TEXT_ZERO for each zero byte,
 * and the encoder reverses that. The sequence is not UTF-8, and sorts before all printable text.
 *
 * Threads: pure functions. */
#ifndef CODEC_PB_TEXT_H
#define CODEC_PB_TEXT_H

#include "base/bytes.h"
#include "base/mem.h"

#define PB_TEXT_ZERO "\x01\x01\xc0\x80"

/* Returns the value of a string field for these bytes. */
char *pb_text_escape(struct arena *arena, struct slice bytes);
/* Returns the bytes that `text` stands for: `text` itself, or a copy in the arena. */
struct slice pb_text_bytes(struct arena *arena, struct slice text);
/* Writes the bytes that `text` stands for, unless `out` is NULL, and returns their number. */
size_t pb_text_put(struct slice text, uint8_t *out);

typedef bool pb_text_excuse_fn(void *ctx, struct slice text);
/* Returns true if each string of the message is UTF-8, as etcd 3.7 demands, or is accepted by `excuse`, which may be
 * NULL. Sub-messages are not visited: those of client requests have no strings. */
bool pb_text_is_utf8(const void *message, pb_text_excuse_fn *excuse, void *ctx);

#endif
