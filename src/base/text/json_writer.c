#include "base/text/json_writer.h"

#include "base/digest.h"
#include "base/text/utf8.h"

#include <stdarg.h>
#include <stdio.h>

/* ---- strings --------------------------------------------------------------------------------- */

/* The output for one ASCII character. The struct is copied whole, whatever its length, so that no branch depends on the
 * character: a value that is JSON itself has a quote every few bytes. */
struct escape {
    char text[7];
    uint8_t len;
};
/* Constant once main() runs. */
static struct escape escapes[JSON_ESCAPE_ZAP + 1][128];

static struct escape escape_of(uint8_t c, enum json_escaping escaping)
{
    const char *named = escaping == JSON_ESCAPE_PROTO ? "\"\\\n\r\t\b\f" : "\"\\\n\r\t";
    const char *found = c == 0 ? nullptr : strchr(named, c);
    if (found != nullptr) {
        return (struct escape){.text = {'\\', "\"\\nrtbf"[found - named]}, .len = 2};
    }
    if (c < ' ' || (escaping == JSON_ESCAPE_GO && strchr("<>&", c) != nullptr)) {
        struct escape escape = {.text = "\\u00", .len = 6};
        put_hex_byte((uint8_t *)escape.text + 4, c);
        return escape;
    }
    return (struct escape){.text = {(char)c}, .len = 1};
}

__attribute__((constructor)) static void escapes_fill(void)
{
    for (enum json_escaping escaping = JSON_ESCAPE_GO; escaping <= JSON_ESCAPE_ZAP; escaping++) {
        for (uint8_t c = 0; c < 128; c++) {
            escapes[escaping][c] = escape_of(c, escaping);
        }
    }
}

/* Returns the output for the first character of `text`, which is not ASCII, and its length there in *len_out. */
static struct slice escape_other(struct slice text, enum json_escaping escaping, size_t *len_out)
{
    const uint8_t *in = text.data;
    size_t len = utf8_len(text);
    *len_out = len == 0 ? 1 : len;
    if (len == 0) {
        return escaping == JSON_ESCAPE_PROTO ? SLICE("\xef\xbf\xbd") : SLICE("\\ufffd");
    }
    if (escaping == JSON_ESCAPE_GO && len == 3 && in[0] == 0xe2 && in[1] == 0x80 &&
        (in[2] & 0xfe) == 0xa8) {
        return in[2] == 0xa8 ? SLICE("\\u2028") : SLICE("\\u2029");
    }
    return slice_of(in, len);
}

static inline uint8_t *put_escape(uint8_t *at, const struct escape *escape)
{
    size_t len = escape->len;
    memcpy(at, escape, sizeof(*escape));
    return at + len;
}

/* Whether eight bytes need no escape under any escaping. */
static inline bool is_plain(uint64_t word)
{
    constexpr uint64_t ones = 0x0101010101010101;
    uint64_t quote = (word | 4 * ones) ^ '&' * ones; /* zero for " and & */
    uint64_t angle = (word | 2 * ones) ^ '>' * ones; /* zero for < and > */
    uint64_t slash = word ^ '\\' * ones;
    return ((word | (word - ' ' * ones) | (quote - ones) | (angle - ones) | (slash - ones)) &
            0x80 * ones) == 0;
}

/* Ends with the closing quote. Not inline, so that json_quote() saves few registers. */
__attribute__((noinline)) static void append_escaped(struct buf *out, struct slice text,
                                                     enum json_escaping escaping)
{
    enum { STEP = 256, CHARACTER_MAX = 6 };
    const struct escape *table = escapes[escaping];
    for (size_t i = 0; i < text.len;) {
        size_t end = text.len - i < STEP ? text.len : i + STEP;
        uint8_t *at = buf_extend(out, CHARACTER_MAX * (end - i) + sizeof(*table));
        while (i < end) {
            for (; end - i >= 8 && (get_le64(text.data + i) & 0x8080808080808080u) == 0; i += 8) {
#pragma GCC unroll 8
                for (size_t k = 0; k < 8; k++) {
                    at = put_escape(at, &table[text.data[i + k]]);
                }
            }
            for (; i < end && text.data[i] < 0x80; i++) {
                at = put_escape(at, &table[text.data[i]]);
            }
            if (i < end) {
                size_t len = 0;
                struct slice other = escape_other(slice_skip(text, i), escaping, &len);
                memcpy(at, other.data, other.len);
                at += other.len;
                i += len;
            }
        }
        out->len = (size_t)(at - out->data);
    }
    buf_append_byte(out, '"');
}

void json_quote(struct buf *out, struct slice text, enum json_escaping escaping)
{
    work_count_bytes(text.len);
    uint8_t *at = buf_extend(out, text.len + 2);
    size_t i = 0;
    *at++ = '"';
    /* Most strings need no escape. The last word may overlap the one before it. */
    for (; text.len - i >= 8 && is_plain(get_le64(text.data + i)); i += 8) {
        memcpy(at + i, text.data + i, 8);
    }
    if (text.len >= 8 && text.len - i < 8 && is_plain(get_le64(text.data + text.len - 8))) {
        memcpy(at + text.len - 8, text.data + text.len - 8, 8);
        i = text.len;
    }
    for (; i < text.len && text.data[i] < 0x80 && escapes[escaping][text.data[i]].len == 1; i++) {
        at[i] = text.data[i];
    }
    at[i] = '"';
    if (i < text.len) {
        out->len -= text.len - i + 1;
        append_escaped(out, slice_skip(text, i), escaping);
    }
}

/* ---- structure ------------------------------------------------------------------------------- */

void json__put_space(struct buf *out, enum json_layout layout, unsigned depth, bool has_comma)
{
    if (layout >= JSON_LINES) {
        buf_printf(out, "\n%*s", layout == JSON_INDENTED ? 2 * (int)depth : 0, "");
    } else if (has_comma) {
        buf_append_byte(out, ' ');
    }
}

void json_put_name(struct json_writer *json, struct slice name)
{
    ASSERT((json->objects & 1) != 0 && !json->has_name);
    json__separate(json);
    json_quote(json->out, name, json->escaping);
    buf_append_byte(json->out, ':');
    json->has_name = true;
}

static void open_level(struct json_writer *json, const char *name, bool is_object)
{
    ASSERT(json->depth < 32);
    buf_append_byte(json_slot(json, name), is_object ? '{' : '[');
    json->objects = json->objects << 1 | is_object;
    json->depth++;
    json->has_items = false;
}

void json_open_object(struct json_writer *json, const char *name)
{
    open_level(json, name, true);
}

void json_open_array(struct json_writer *json, const char *name)
{
    open_level(json, name, false);
}

void json_close(struct json_writer *json)
{
    ASSERT(json->depth > 1);
    json__close(json);
}

struct json_writer json_reopen_object(struct buf *out, enum json_escaping escaping)
{
    ASSERT(out->len >= 2 && out->data[out->len - 1] == '}');
    out->len--;
    return json_continue_object(out, escaping, out->data[out->len - 1] != '{');
}

/* ---- values ---------------------------------------------------------------------------------- */

void json_put_null(struct json_writer *json, const char *name)
{
    buf_append_str(json_slot(json, name), "null");
}

void json_put_bool(struct json_writer *json, const char *name, bool value)
{
    buf_append_slice(json_slot(json, name), value ? SLICE("true") : SLICE("false"));
}

void json_put_i64(struct json_writer *json, const char *name, int64_t value)
{
    buf_append_i64(json_slot(json, name), value);
}

void json_put_fixed(struct json_writer *json, const char *name, double value, int decimals)
{
    buf_printf(json_slot(json, name), "%.*f", decimals, value);
}

void json_put_strf(struct json_writer *json, const char *name, const char *format, ...)
{
    struct buf text = {0};
    va_list args;
    va_start(args, format);
    int len = vsnprintf(nullptr, 0, format, args);
    va_end(args);
    ASSERT(len >= 0);
    va_start(args, format);
    vsnprintf((char *)buf_reserve(&text, (size_t)len + 1), (size_t)len + 1, format, args);
    va_end(args);
    json_put_text(json, name, slice_of(text.data, (size_t)len));
    buf_fini(&text);
}

void json_put_strs(struct json_writer *json, const char *name, const void *texts, size_t count)
{
    json_open_array(json, name);
    for (size_t i = 0; i < count; i++) {
        json_put_str(json, nullptr, ((const char *const *)texts)[i]);
    }
    json_close(json);
}

void json_put_formatted(struct json_writer *json, const char *name,
                        void (*format)(int64_t value, struct buf *out), int64_t value)
{
    format(value, json_open_string(json, name));
    json_close_string(json);
}

void json_put_quoted_i64(struct json_writer *json, const char *name, int64_t value)
{
    buf_append_i64(json_open_string(json, name), value);
    json_close_string(json);
}

void json_put_id(struct json_writer *json, const char *name, uint64_t id)
{
    char text[16];
    size_t at = sizeof(text);
    do {
        text[--at] = "0123456789abcdef"[id & 15];
        id >>= 4;
    } while (id > 0);
    buf_append(json_open_string(json, name), text + at, sizeof(text) - at);
    json_close_string(json);
}

void json_put_base64(struct json_writer *json, const char *name, struct slice bytes)
{
    base64_encode(bytes, json_open_string(json, name));
    json_close_string(json);
}
