#include "config/env_file.h"

#define NAME_BYTES "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_"
#define ESCAPED_IN_QUOTES "\"\\`$"
#define BLANKS " \t"
#define LINE_ENDS "\r\n"

static bool is_at(struct slice text, const char *set)
{
    return text.len > 0 && text.data[0] != 0 && strchr(set, text.data[0]) != NULL;
}

static uint8_t take_byte(struct slice *text)
{
    uint8_t byte = text->data[0];
    *text = slice_skip(*text, 1);
    return byte;
}

static void skip_all(struct slice *text, const char *set)
{
    while (is_at(*text, set)) {
        take_byte(text);
    }
}

static void skip_line(struct slice *text)
{
    while (text->len > 0 && !is_at(*text, LINE_ENDS)) {
        take_byte(text);
    }
}

/* Reads what follows a backslash. A line end continues the value. */
static void read_escaped(struct slice *text, struct buf *out)
{
    if (is_at(*text, LINE_ENDS)) {
        take_byte(text);
    } else if (text->len > 0) {
        buf_append_byte(out, take_byte(text));
    }
}

static void read_quoted(struct slice *text, struct buf *out)
{
    uint8_t quote = take_byte(text);
    while (text->len > 0) {
        uint8_t byte = take_byte(text);
        if (byte == quote) {
            return;
        }
        if (quote == '"' && byte == '\\' && is_at(*text, ESCAPED_IN_QUOTES "\n")) {
            read_escaped(text, out);
        } else {
            buf_append_byte(out, byte);
        }
    }
}

/* Quotes count only at the beginning, and a '#' is part of the value. */
static void read_value(struct slice *text, struct buf *out)
{
    for (skip_all(text, BLANKS); is_at(*text, "'\""); skip_all(text, BLANKS)) {
        read_quoted(text, out);
    }
    size_t end = out->len; /* without trailing blanks */
    while (text->len > 0 && !is_at(*text, LINE_ENDS)) {
        bool is_blank = is_at(*text, BLANKS);
        uint8_t byte = take_byte(text);
        if (byte == '\\') {
            read_escaped(text, out);
        } else {
            buf_append_byte(out, byte);
        }
        end = is_blank ? end : out->len;
    }
    out->len = end;
}

FALLIBLE env_file_next(struct slice *text, struct buf *out)
{
    buf_reset(out);
    for (skip_all(text, BLANKS LINE_ENDS); is_at(*text, "#;"); skip_all(text, BLANKS LINE_ENDS)) {
        skip_line(text);
    }
    if (text->len == 0) {
        return ERR_EOF;
    }
    while (is_at(*text, NAME_BYTES)) {
        buf_append_byte(out, take_byte(text));
    }
    skip_all(text, BLANKS);
    if (out->len == 0 || !is_at(*text, "=")) {
        skip_line(text);
        return ERR_INVALID;
    }
    buf_append_byte(out, take_byte(text));
    read_value(text, out);
    return memchr(out->data, 0, out->len) == NULL ? ERR_OK : ERR_INVALID;
}

void env_file_print(const char *assignment, struct buf *out)
{
    size_t name_len = strcspn(assignment, "=");
    ASSERT(assignment[name_len] == '=');
    const char *value = assignment + name_len + 1;
    const char *quote = value[strspn(value, NAME_BYTES "-+.,:/=@%")] == 0 ? "" : "\"";
    buf_append(out, assignment, name_len + 1);
    buf_append_str(out, quote);
    for (; *value != 0; value++) {
        buf_append_str(out, strchr(ESCAPED_IN_QUOTES, *value) != NULL ? "\\" : "");
        buf_append_byte(out, (uint8_t)*value);
    }
    buf_printf(out, "%s\n", quote);
}
