/* An automaton, as Go's scanner is: the state says what may come next, a stack of bits what is open. A scan can stop
 * anywhere and continue when more has come. Only an incomplete escape or literal is read again.
 *
 * The text of an error names the byte and the state it came in, in the words of Go's scanner. */
#include "codec/json/gojson.h"

#include "base/text/utf8.h"
#include "codec/json/json_lexer.h"

#include <stdio.h>

enum state {
    STATE_VALUE,
    STATE_FIRST_ELEMENT, /* or ] */
    STATE_FIRST_KEY,     /* or } */
    STATE_KEY,
    STATE_COLON,
    STATE_AFTER,      /* a value inside an array or object */
    STATE_STRING,     /* inside a value */
    STATE_KEY_STRING, /* inside a key */
    STATE_NUMBER,
    STATE_DONE,
};

/* What an editor or a shell on Windows has made of a text, told by the first byte that does not fit:
 * typographic quotes in UTF-8 and in Windows-1252, a no-break space, UTF-16 with and without its mark. */
static const char *cause(uint8_t c)
{
    switch (c) {
    case 0xe2:
    case 0x91:
    case 0x92:
    case 0x93:
    case 0x94:
        return " (found a typographic quote; JSON requires \")";
    case 0xc2:
    case 0xa0:
        return " (found a no-break space)";
    case 0:
    case 0xff:
    case 0xfe:
        return " (the input may be UTF-16; JSON must be UTF-8)";
    default:
        return "";
    }
}

/* The byte as Go's quoteChar shows it: as a character of Latin-1, in single quotes. */
static enum err invalid(struct errbuf *why, uint8_t c, const char *context)
{
    char shown[12];
    if (c == '\'') {
        snprintf(shown, sizeof(shown), "'\\''");
    } else if (c == '"') {
        snprintf(shown, sizeof(shown), "'\"'");
    } else if (c == '\\') {
        snprintf(shown, sizeof(shown), "'\\\\'");
    } else if (c >= 0x20 && c < 0x7f) {
        snprintf(shown, sizeof(shown), "'%c'", c);
    } else if (c > 0xa0 && c != 0xad) {
        snprintf(shown, sizeof(shown), "'%c%c'", 0xc0 | (c >> 6), 0x80 | (c & 0x3f));
    } else if (c >= '\a' && c <= '\r') {
        snprintf(shown, sizeof(shown), "'\\%c'", "abtnvfr"[c - '\a']);
    } else if (c < 0x80) {
        snprintf(shown, sizeof(shown), "'\\x%02x'", c);
    } else {
        snprintf(shown, sizeof(shown), "'\\u%04x'", c);
    }
    return errf(why, ERR_INVALID, "invalid character %s %s%s", shown, context, cause(c));
}

/* ---- brackets ------------------------------------------------------------------------------- */

static bool in_object(const struct gojson *scan)
{
    size_t top = scan->depth - 1;
    return (scan->in_object[top / CHAR_BIT] >> top % CHAR_BIT & 1) != 0;
}

static enum state after_value(const struct gojson *scan)
{
    return scan->depth == 0 ? STATE_DONE : STATE_AFTER;
}

static enum err open_bracket(struct gojson *scan, bool is_object, struct errbuf *why)
{
    if (scan->depth == GOJSON_DEPTH_MAX) {
        return errf(why, ERR_INVALID, "exceeded max depth");
    }
    uint8_t bit = (uint8_t)(1U << scan->depth % CHAR_BIT);
    uint8_t *byte = &scan->in_object[scan->depth / CHAR_BIT];
    *byte = (uint8_t)(is_object ? *byte | bit : *byte & ~bit);
    scan->depth++;
    scan->state = is_object ? STATE_FIRST_KEY : STATE_FIRST_ELEMENT;
    return ERR_OK;
}

static void close_bracket(struct gojson *scan)
{
    scan->depth--;
    scan->state = after_value(scan);
}

/* ---- one step ------------------------------------------------------------------------------- */

static enum err step_key(struct gojson *scan, uint8_t c, struct errbuf *why)
{
    if (c != '"') {
        return invalid(why, c, "looking for beginning of object key string");
    }
    scan->state = STATE_KEY_STRING;
    return ERR_OK;
}

static enum err step_after(struct gojson *scan, uint8_t c, struct errbuf *why)
{
    bool is_object = in_object(scan);
    if (c == ',') {
        scan->state = is_object ? STATE_KEY : STATE_VALUE;
        return ERR_OK;
    }
    if (c == (is_object ? '}' : ']')) {
        close_bracket(scan);
        return ERR_OK;
    }
    return invalid(why, c, is_object ? "after object key:value pair" : "after array element");
}

/* Continues a string or a number, or takes a literal, and skips *rest past what it has taken. */
static enum err step_scalar(struct gojson *scan, struct slice *rest, bool is_last,
                            struct errbuf *why)
{
    struct json_token token = {.len = 1};
    unsigned next = after_value(scan);
    char context[48];
    uint32_t rune = 0;
    if (scan->state == STATE_NUMBER) {
        token = json_lex_number(&scan->number, *rest, is_last);
    } else if (scan->state < STATE_STRING) {
        const char *literal = json_literal_of(rest->data[0]);
        token = json_lex_literal(*rest, literal);
        if (token.err == ERR_INVALID) {
            snprintf(context, sizeof(context), "in literal %s (expecting '%c')", literal,
                     literal[token.len]);
            token.context = context;
        }
    } else if (rest->data[0] == '\\') {
        token = json_lex_escape(*rest, &rune);
        next = scan->state;
    } else if (rest->data[0] != '"') {
        return invalid(why, rest->data[0], "in string literal");
    } else if (scan->state == STATE_KEY_STRING) {
        next = STATE_COLON;
    }
    if (token.err == ERR_INVALID) {
        return invalid(why, rest->data[token.len], token.context);
    }
    if (token.err == ERR_OK || scan->state == STATE_NUMBER) {
        *rest = slice_skip(*rest, token.len);
    }
    scan->state = token.err == ERR_OK ? next : scan->state;
    return token.err;
}

/* Takes the start of a value. */
static enum err step_value(struct gojson *scan, struct slice *rest, bool is_last,
                           struct errbuf *why)
{
    uint8_t c = rest->data[0];
    if (c == '"' || c == '{' || c == '[') {
        *rest = slice_skip(*rest, 1);
        scan->state = STATE_STRING;
        return c == '"' ? ERR_OK : open_bracket(scan, c == '{', why);
    }
    if (json_literal_of(c) == NULL) {
        scan->state = STATE_NUMBER;
        scan->number = 0;
    }
    return step_scalar(scan, rest, is_last, why);
}

/* *rest is not empty, and starts with neither white space nor the plain part of a string. */
static enum err step(struct gojson *scan, struct slice *rest, bool is_last, struct errbuf *why)
{
    uint8_t c = rest->data[0];
    unsigned state = scan->state;
    if (state >= STATE_STRING) {
        return step_scalar(scan, rest, is_last, why);
    }
    if (state == STATE_VALUE || (state == STATE_FIRST_ELEMENT && c != ']')) {
        return step_value(scan, rest, is_last, why);
    }
    *rest = slice_skip(*rest, 1);
    if (state == STATE_FIRST_ELEMENT || (state == STATE_FIRST_KEY && c == '}')) {
        close_bracket(scan);
        return ERR_OK;
    }
    if (state == STATE_COLON) {
        scan->state = STATE_VALUE;
        return c == ':' ? ERR_OK : invalid(why, c, "after object key");
    }
    return state == STATE_AFTER ? step_after(scan, c, why) : step_key(scan, c, why);
}

/* ---- a value -------------------------------------------------------------------------------- */

/* Goes on until the value is whole or the text ends. */
static enum err run(struct gojson *scan, struct slice text, bool is_last, struct errbuf *why)
{
    struct slice rest = slice_skip(text, scan->looked);
    enum err err = ERR_OK;
    while (scan->state != STATE_DONE && err == ERR_OK) {
        if (scan->state != STATE_NUMBER) {
            rest = slice_skip(rest, scan->state < STATE_STRING ? json_lex_space(rest)
                                                               : json_lex_plain(rest));
            if (rest.len == 0) {
                break;
            }
        }
        if (!scan->has_begun && slice_starts(rest, UTF8_MARK)) {
            rest = slice_skip(rest, UTF8_MARK.len);
            continue;
        }
        if (!scan->has_begun && !is_last && slice_starts(UTF8_MARK, rest)) {
            break; /* the next piece may complete it */
        }
        if (!scan->has_begun) {
            scan->has_begun = true;
            scan->start = text.len - rest.len;
        }
        err = scan->state == STATE_NUMBER ? step_scalar(scan, &rest, is_last, why)
                                          : step(scan, &rest, is_last, why);
    }
    scan->looked = text.len - rest.len;
    return err == ERR_AGAIN ? ERR_OK : err;
}

void gojson_init(struct gojson *scan)
{
    *scan = (struct gojson){.state = STATE_VALUE};
}

FALLIBLE gojson_continue(struct gojson *scan, struct slice *text, bool is_last, struct slice *out,
                         struct errbuf *why)
{
    ASSERT(scan->looked <= text->len);
    enum err err = run(scan, *text, is_last, why);
    if (err != ERR_OK) {
        gojson_init(scan);
        return err;
    }
    if (scan->state != STATE_DONE) {
        return scan->has_begun || scan->looked < text->len ? errf(why, ERR_AGAIN, "unexpected EOF")
                                                           : errf(why, ERR_EOF, "EOF");
    }
    *out = slice_of(text->data + scan->start, scan->looked - scan->start);
    *text = slice_skip(*text, scan->looked);
    gojson_init(scan);
    return ERR_OK;
}

FALLIBLE gojson_next(struct slice *text, struct slice *out, struct errbuf *why)
{
    struct gojson scan;
    gojson_init(&scan);
    return gojson_continue(&scan, text, true, out, why);
}
