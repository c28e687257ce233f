/* The tokens of JSON (RFC 8259), shared by all parsers. Each function examines the start of `text`.
 * A string is a sequence of plain runs and escapes, so that a parser can stop inside a long one. */
#ifndef CODEC_JSON_LEXER_H
#define CODEC_JSON_LEXER_H

#include "base/bytes.h"

struct json_token {
    enum err
        err; /* ERR_AGAIN: the text ends in the token. ERR_INVALID: the byte at `len` does not fit. */
    size_t len;
    const char *context; /* of ERR_INVALID in an escape or a number, in Go's words */
};

static inline size_t json_lex_space(struct slice text)
{
    size_t len = 0;
    while (len < text.len && text.data[len] <= ' ' &&
           (text.data[len] == ' ' || text.data[len] == '\n' || text.data[len] == '\r' ||
            text.data[len] == '\t')) {
        len++;
    }
    return len;
}

/* The length of a run without quotes, backslashes and control characters. UTF-8 is not checked. */
size_t json_lex_plain(struct slice text);
/* `text` starts with a backslash. A surrogate pair is one token; half a pair yields a rune for which json_is_surrogate() holds. */
struct json_token json_lex_escape(struct slice text, uint32_t *rune_out);

static inline bool json_is_surrogate(uint32_t rune)
{
    return rune >= 0xd800 && rune <= 0xdfff;
}

/* Returns "true", "false" or "null" for its first byte, or else nullptr. */
static inline const char *json_literal_of(uint8_t first)
{
    return first == 't' ? "true" : first == 'f' ? "false" : first == 'n' ? "null" : nullptr;
}

struct json_token json_lex_literal(struct slice text, const char *literal);

/* A number may come in pieces. *state is 0 before the first one. Unless `is_last`, the end of the text is ERR_AGAIN. */
struct json_token json_lex_number(uint8_t *state, struct slice text, bool is_last);
/* The length of a number that is all in `text`, or 0 if there is none. */
size_t json_number_len(struct slice text);

#endif
