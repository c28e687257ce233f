#include "codec/json/json_reader.h"

#include "base/text/utf8.h"
#include "codec/json/json_lexer.h"

#define RUNE_ERROR 0xfffdU

void json_reader_init(struct json_reader *reader, struct slice text)
{
    *reader = (struct json_reader){.text = text, .len = text.len};
}

void json_reader_fini(struct json_reader *reader)
{
    buf_fini(&reader->string);
    buf_fini(&reader->name);
}

void json_reader_fail(struct json_reader *reader, const char *what)
{
    if (reader->what == NULL) {
        reader->what = what;
        reader->len -= reader->text.len; /* now the offset of the failure */
    }
    reader->text.len = 0;
}

char json_reader_peek(struct json_reader *reader)
{
    struct slice *text = &reader->text;
    *text = slice_skip(*text, json_lex_space(*text));
    return text->len == 0 ? 0 : (char)text->data[0];
}

static bool take(struct json_reader *reader, char byte)
{
    if (json_reader_peek(reader) != byte || byte == 0) {
        return false;
    }
    reader->text = slice_skip(reader->text, 1);
    return true;
}

/* ---- strings --------------------------------------------------------------------------------- */

static void append_rune(struct buf *out, uint32_t rune)
{
    uint8_t bytes[4] = {0};
    buf_append(out, bytes, utf8_encode(rune, bytes));
}

/* Replaces each byte that is not valid UTF-8. */
static void append_plain(struct buf *out, struct slice plain)
{
    while (plain.len > 0) {
        size_t len = utf8_printable_len(plain);
        len = len > 0 ? len : utf8_len(plain);
        if (len > 0) {
            buf_append(out, plain.data, len);
        } else {
            append_rune(out, RUNE_ERROR);
        }
        plain = slice_skip(plain, len > 0 ? len : 1);
    }
}

/* *text starts after the opening quote. On failure, it starts at the invalid byte or escape. */
static bool take_string(struct slice *text, struct buf *out)
{
    buf_reset(out);
    for (;;) {
        size_t len = json_lex_plain(*text);
        uint32_t rune = 0;
        append_plain(out, slice_of(text->data, len));
        *text = slice_skip(*text, len);
        if (text->len == 0 || text->data[0] != '\\') {
            break;
        }
        struct json_token escape = json_lex_escape(*text, &rune);
        if (escape.err != ERR_OK) {
            return false;
        }
        append_rune(out, json_is_surrogate(rune) ? RUNE_ERROR : rune);
        *text = slice_skip(*text, escape.len);
    }
    if (text->len == 0 || text->data[0] != '"') {
        return false;
    }
    *text = slice_skip(*text, 1);
    return true;
}

static struct slice read_string(struct json_reader *reader, struct buf *into)
{
    if (!take(reader, '"') || !take_string(&reader->text, into)) {
        json_reader_fail(reader, "a string");
        return SLICE_EMPTY;
    }
    return buf_slice(into);
}

/* ---- objects and arrays ---------------------------------------------------------------------- */

void json_reader_open(struct json_reader *reader, char bracket)
{
    if (!take(reader, bracket)) {
        json_reader_fail(reader, bracket == '{' ? "an object" : "an array");
    }
    reader->has_value = false;
}

/* Consumes the closing bracket and returns false, or consumes the comma before the next item. */
static bool has_next_item(struct json_reader *reader, char closing)
{
    if (reader->what != NULL || take(reader, closing)) {
        reader->has_value = true; /* the enclosing object or array now has a value */
        return false;
    }
    if (reader->has_value && !take(reader, ',')) {
        json_reader_fail(reader, "a comma or the end of an object or an array");
        return false;
    }
    reader->has_value = true;
    return true;
}

bool json_reader_member(struct json_reader *reader, struct slice *name_out)
{
    if (!has_next_item(reader, '}')) {
        return false;
    }
    *name_out = read_string(reader, &reader->name);
    if (reader->what == NULL && !take(reader, ':')) {
        json_reader_fail(reader, "a colon");
    }
    return reader->what == NULL;
}

bool json_reader_element(struct json_reader *reader)
{
    if (!has_next_item(reader, ']')) {
        return false;
    }
    if (json_reader_peek(reader) == 0) {
        json_reader_fail(reader, "a value");
    }
    return reader->what == NULL;
}

/* ---- values ---------------------------------------------------------------------------------- */

static bool take_word(struct json_reader *reader, const char *word)
{
    json_reader_peek(reader);
    struct json_token token = json_lex_literal(reader->text, word);
    reader->text = slice_skip(reader->text, token.err == ERR_OK ? token.len : 0);
    return token.err == ERR_OK;
}

struct slice json_reader_string(struct json_reader *reader)
{
    return take_word(reader, "null") ? SLICE_EMPTY : read_string(reader, &reader->string);
}

struct slice json_reader_number(struct json_reader *reader)
{
    json_reader_peek(reader);
    struct slice number = slice_of(reader->text.data, json_number_len(reader->text));
    reader->text = slice_skip(reader->text, number.len);
    return number;
}

uint64_t json_reader_u64(struct json_reader *reader)
{
    uint64_t number = 0;
    if (!take_word(reader, "null") && slice_to_u64(json_reader_number(reader), &number) != ERR_OK) {
        json_reader_fail(reader, "a non-negative integer");
    }
    return number;
}

int64_t json_reader_i64(struct json_reader *reader)
{
    int64_t number = 0;
    if (!take_word(reader, "null") && slice_to_i64(json_reader_number(reader), &number) != ERR_OK) {
        json_reader_fail(reader, "an integer");
    }
    return number;
}

bool json_reader_bool(struct json_reader *reader)
{
    bool is_true = take_word(reader, "true");
    if (!is_true && !take_word(reader, "false") && !take_word(reader, "null")) {
        json_reader_fail(reader, "true or false");
    }
    return is_true;
}

static void skip_scalar(struct json_reader *reader)
{
    char first = json_reader_peek(reader);
    if (first == '"') {
        read_string(reader, &reader->string);
    } else if (!take_word(reader, "null") && !take_word(reader, "true") &&
               !take_word(reader, "false") && json_reader_number(reader).len == 0) {
        json_reader_fail(reader, "a value");
    }
}

/* Only the number of open brackets is tracked, so mismatched brackets in a skipped value are accepted. */
void json_reader_skip(struct json_reader *reader)
{
    size_t depth = 0;
    do {
        char first = json_reader_peek(reader);
        if (first == '{' || first == '[') {
            take(reader, first);
            depth++;
        } else if (depth > 0 && (first == '}' || first == ']')) {
            take(reader, first);
            depth--;
        } else if (depth > 0 && (first == ',' || first == ':')) {
            take(reader, first);
        } else {
            skip_scalar(reader);
        }
    } while (depth > 0 && reader->what == NULL);
}

FALLIBLE json_reader_finish(struct json_reader *reader, struct errbuf *why)
{
    if (reader->what == NULL && json_reader_peek(reader) != 0) {
        json_reader_fail(reader, "the end of the text");
    }
    return reader->what == NULL ? ERR_OK
                                : errf(why, ERR_CORRUPT, "invalid JSON at byte %zu: expected %s",
                                       reader->len, reader->what);
}
