#include "base/text/password_line.h"

#define UTF8_MARK SLICE("\xef\xbb\xbf")

bool password_has_mark(struct slice text)
{
    return slice_starts(text, UTF8_MARK);
}

FALLIBLE password_line(struct buf *line, struct errbuf *why)
{
    struct slice text = buf_slice(line);
    if (slice_starts(text, SLICE("\xff\xfe")) || slice_starts(text, SLICE("\xfe\xff")) ||
        (text.len > 0 && memchr(text.data, 0, text.len) != NULL)) {
        return errf(why, ERR_INVALID, "the password is UTF-16 or binary: save it as UTF-8");
    }
    if (password_has_mark(text)) {
        buf_consume(line, UTF8_MARK.len);
    }
    return ERR_OK;
}
