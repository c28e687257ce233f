/* Validates and normalizes the lines of a request header, byte by byte. http1_lines.h lists the rules.
 *
 * Each static function handles one input byte: it writes 0 to 3 bytes to `out`, and returns their number. A CR is
 * held back; the LF that must follow it writes both. */
#include "codec/http/http1_lines.h"

#include "codec/http/http1_fields.h"

/* The maximum output for one input byte: %XX. */
#define BYTE_OUT 3

static size_t refuse(struct http1_lines *lines, const char *detail)
{
    lines->is_refused = true;
    lines->detail = detail;
    return 0;
}

/* Handles an LF. An empty line ends the header; any other line is followed by a field name. */
static size_t line_end(struct http1_lines *lines, char *out)
{
    if (lines->place == HTTP1_BEFORE) {
        return 0;
    }
    /* Refuse an LF without a CR in trailers, and a field name without a colon. */
    bool is_bare_lf = lines->is_trailers && lines->last != '\r';
    if (is_bare_lf || (lines->place == HTTP1_NAME && lines->name_len > 0)) {
        return refuse(lines, NULL);
    }
    lines->place = lines->place == HTTP1_NAME ? HTTP1_AFTER : HTTP1_NAME;
    lines->name_len = 0;
    out[0] = '\r';
    out[1] = '\n';
    return 2;
}

static size_t request_line_byte(struct http1_lines *lines, uint8_t c, char *out)
{
    static const char digits[] = "0123456789ABCDEF";
    bool begins_word = lines->last == ' ';
    /* Reject two spaces in a row, and a protocol other than HTTP: llhttp also accepts RTSP and ICE. */
    if (begins_word && (c == ' ' || (lines->words == 2 && c != 'H'))) {
        return refuse(lines, NULL);
    }
    lines->words += c == ' ';
    if (c < 0x80) {
        out[0] = (char)c;
        return 1;
    }
    out[0] = '%';
    out[1] = digits[c >> 4];
    out[2] = digits[c & 15];
    return 3;
}

static size_t name_byte(struct http1_lines *lines, uint8_t c, char *out)
{
    if (c == ':' && lines->name_len > 0) {
        lines->place = HTTP1_VALUE;
    } else if (!http1_name_is_token(slice_of(&c, 1))) {
        /* Go's net/http gives this detail only for a space. */
        return refuse(lines, c == ' ' && lines->name_len > 0 ? "invalid header name" : NULL);
    }
    lines->name_len++;
    out[0] = (char)c;
    return 1;
}

static size_t take_byte(struct http1_lines *lines, uint8_t c, char *out)
{
    if (c == '\n') {
        return line_end(lines, out);
    }
    if (lines->last == '\r') {
        return refuse(lines, NULL);
    }
    if (c == '\r') {
        return 0;
    }
    if (lines->place == HTTP1_VALUE && c == '\t') {
        c = ' ';
    }
    if (c < 0x20 || c == 0x7f) {
        return refuse(lines, NULL);
    }
    if (lines->place == HTTP1_BEFORE) {
        lines->place = HTTP1_REQUEST_LINE;
    }
    if (lines->place == HTTP1_REQUEST_LINE) {
        return request_line_byte(lines, c, out);
    }
    if (lines->place == HTTP1_NAME) {
        return name_byte(lines, c, out);
    }
    out[0] = (char)c;
    return 1;
}

size_t http1_lines_take(struct http1_lines *lines, struct slice *in, char out[HTTP1_LINES_OUT])
{
    size_t len = 0;
    size_t taken = 0;
    while (taken < in->len && lines->place != HTTP1_AFTER && len + BYTE_OUT <= HTTP1_LINES_OUT) {
        uint8_t c = in->data[taken];
        len += take_byte(lines, c, out + len);
        if (lines->is_refused) {
            break;
        }
        lines->last = c;
        taken++;
    }
    *in = slice_skip(*in, taken);
    return len;
}
