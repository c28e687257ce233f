#include "programs/common/output/readable.h"

#include "base/digest.h"
#include "base/text/gotext.h"
#include "base/text/json_writer.h"
#include "base/text/utf8.h"
#include "programs/common/output/width.h"
#include "programs/decode/decode.h"

#define NAME_COLUMNS 200

/* Unicode's category Cc. It includes U+009B, which starts an escape sequence on many terminals. */
static bool is_control(uint32_t rune)
{
    return rune < 0x20 || (rune >= 0x7f && rune < 0xa0);
}

bool readable_is_text(struct slice bytes)
{
    while ((bytes = slice_skip(bytes, utf8_printable_len(bytes))).len > 0) {
        uint32_t rune = 0;
        size_t len = utf8_decode(bytes, &rune);
        if (len == 0 || (is_control(rune) && rune != '\t' && rune != '\n' && rune != '\r')) {
            return false;
        }
        bytes = slice_skip(bytes, len);
    }
    return true;
}

/* YAML 1.1 allows fewer characters than JSON, and treats U+2028 and U+2029 as line breaks. */
bool readable_is_yaml_text(struct slice text)
{
    if (!readable_is_text(text)) {
        return false;
    }
    while (text.len > 0) {
        uint32_t rune = 0;
        text = slice_skip(text, utf8_decode(text, &rune));
        if (rune == 0x2028 || rune == 0x2029 || rune == 0xfeff || rune == 0xfffe ||
            rune == 0xffff) {
            return false;
        }
    }
    return true;
}

void readable_line(struct slice bytes, size_t columns, struct buf *out)
{
    bool needs_no_quotes = true;
    size_t shown_len = utf8_printable_len(slice_of(bytes.data, MIN(bytes.len, columns)));
    size_t width = shown_len;
    while (shown_len < bytes.len && width < columns) {
        uint32_t rune = 0;
        size_t len = utf8_decode(slice_skip(bytes, shown_len), &rune);
        needs_no_quotes = needs_no_quotes && len > 0 && !decode_is_control(rune);
        width += len == 0 ? 4 : width_of_rune(rune); /* An invalid byte is shown as \xNN. */
        /* Zero-width characters count as one column, so that the length of the line is bounded. */
        width += len > 0 && width_of_rune(rune) == 0;
        shown_len += len == 0 ? 1 : len;
    }
    if (needs_no_quotes) {
        buf_append(out, bytes.data, shown_len);
    } else {
        go_quote(slice_of(bytes.data, shown_len), out);
    }
    buf_append_str(out, shown_len < bytes.len ? "…" : "");
}

const char *readable_name(struct arena *arena, struct slice name)
{
    struct buf line = {0};
    readable_line(name, NAME_COLUMNS, &line);
    const char *kept = arena_printf(arena, "%s", buf_cstr(&line));
    buf_fini(&line);
    return kept;
}

/* Appends the text, with an escape in JSON's or Go's syntax for each unsafe character. */
static void append_escaped(struct slice text, bool is_json, struct buf *out)
{
    while (text.len > 0) {
        uint32_t rune = 0;
        size_t printable = utf8_printable_len(text);
        size_t len = printable > 0 ? printable : utf8_decode(text, &rune);
        if (printable > 0 ||
            (len > 0 && (rune == '\n' || rune == '\t' || !decode_is_control(rune)))) {
            buf_append(out, text.data, len);
        } else if (is_json || rune >= 0x80) {
            buf_printf(out, "\\u%04x", rune);
        } else if (rune == '\r') {
            buf_append_str(out, "\\r");
        } else {
            buf_printf(out, "\\x%02x", text.data[0]);
        }
        text = slice_skip(text, len == 0 ? 1 : len);
    }
}

void readable_text(struct slice bytes, struct buf *out)
{
    append_escaped(bytes, false, out);
}

void readable_escape(struct buf *text)
{
    struct buf escaped = {0};
    readable_text(buf_slice(text), &escaped);
    buf_fini(text);
    *text = escaped;
}

void readable_member(struct json_writer *json, const char *name, struct slice bytes)
{
    struct buf text = {0};
    if (readable_is_text(bytes)) {
        json_quote(&text, bytes, JSON_ESCAPE_PROTO);
        append_escaped(buf_slice(&text), true, json_slot(json, name));
    } else {
        buf_append_str(&text, name);
        buf_append_str(&text, "_base64");
        json_put_base64(json, buf_cstr(&text), bytes);
    }
    buf_fini(&text);
}
