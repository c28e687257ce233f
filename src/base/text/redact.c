#include "base/text/redact.h"

#define SEPARATOR "://"
#define SEPARATOR_LEN (sizeof(SEPARATOR) - 1)

/* The offset of the first "://" at or after `from`; text.len if there is none. */
static size_t find_separator(struct slice text, size_t from)
{
    while (from < text.len) {
        const uint8_t *colon = memchr(text.data + from, ':', text.len - from);
        if (colon == NULL) {
            break;
        }
        from = (size_t)(colon - text.data);
        if (slice_starts(slice_skip(text, from), SLICE(SEPARATOR))) {
            return from;
        }
        from++;
    }
    return text.len;
}

/* Returns the length of the userinfo at the start of `rest`, or 0. `rest` runs from a "://" to the next one, or to
 * the end of the text. An unescaped password may contain almost any character, so the userinfo extends to the last
 * '@'. But in a list of URLs, what follows the last comma belongs to the next item, whose name may contain an '@':
 * "a@1=http://h:1,a@2=http://h:2". */
static size_t userinfo_len(struct slice rest, bool has_next_url)
{
    size_t len = 0; /* the offset of the last '@' so far */
    size_t len_at_last_comma = SIZE_MAX;
    for (size_t i = 0; i < rest.len; i++) {
        if (rest.data[i] == '@') {
            len = i;
        } else if (rest.data[i] == ',') {
            len_at_last_comma = len;
        } else if (rest.data[i] == ' ' || rest.data[i] == '\n') {
            if (len > 0) {
                return len; /* the URL has ended */
            }
            len_at_last_comma = SIZE_MAX;
        }
    }
    /* If an '=' follows the last '@' of a list item, use the last '@' before the comma instead. */
    bool is_in_next_name = has_next_url && len_at_last_comma != SIZE_MAX &&
                           memchr(rest.data + len, '=', rest.len - len) != NULL;
    return is_in_next_name ? len_at_last_comma : len;
}

struct slice redact_find_userinfo(struct slice text)
{
    for (size_t separator = find_separator(text, 0); separator < text.len;) {
        size_t start = separator + SEPARATOR_LEN;
        separator = find_separator(text, start);
        size_t len =
            userinfo_len(slice_of(text.data + start, separator - start), separator < text.len);
        if (len > 0) {
            return slice_of(text.data + start, len);
        }
    }
    return SLICE_EMPTY;
}

void redact_urls(struct slice text, struct buf *out)
{
    for (struct slice found = redact_find_userinfo(text); found.len > 0;
         found = redact_find_userinfo(text)) {
        size_t before = (size_t)(found.data - text.data);
        buf_append(out, text.data, before);
        buf_append_str(out, REDACTED);
        text = slice_skip(text, before + found.len);
    }
    buf_append_slice(out, text);
}

void redact_blank_urls(char *text)
{
    for (struct slice found = redact_find_userinfo(slice_str(text)); found.len > 0;
         found = redact_find_userinfo(slice_str(text))) {
        text += found.data - (const uint8_t *)text;
        memset(text, '*', found.len);
    }
}

bool redact_userinfo_has_comma(struct slice list)
{
    for (struct slice found = redact_find_userinfo(list); found.len > 0;
         found = redact_find_userinfo(list)) {
        /* A password follows a colon. "file:///a.log,/b@1.log" has none. */
        const uint8_t *comma = memchr(found.data, ',', found.len);
        if (comma != NULL && memchr(found.data, ':', (size_t)(comma - found.data)) != NULL) {
            return true;
        }
        list = slice_skip(list, (size_t)(found.data - list.data) + found.len);
    }
    return false;
}

bool redact_name_is_secret(const char *name)
{
    static const char *const words[] = {"PASS", "PWD", "SECRET", "TOKEN", "USER", "CREDENTIAL"};
    for (size_t i = 0; i < ARRAY_LEN(words); i++) {
        if (strstr(name, words[i]) != NULL) {
            return true;
        }
    }
    return false;
}
