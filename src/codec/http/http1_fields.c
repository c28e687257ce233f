/* Collects the header fields of an HTTP/1 message from llhttp's callbacks, and writes header fields. */
#include "codec/http/http1_fields.h"

#include "base/mem.h"

#include <strings.h>

void http1_buf_recycle(struct buf *buf)
{
    /* Wipe the contents while a secret is in use (base/mem.h), because a header may contain it. */
    if (mem_has_secrets()) {
        mem_clear(buf->data, buf->len);
    }
    if (buf->cap > HTTP1_KEEP_MAX) {
        buf_fini(buf);
    }
    buf_reset(buf);
}

bool http1_name_is(struct slice name, const char *text)
{
    return name.len == strlen(text) && strncasecmp((const char *)name.data, text, name.len) == 0;
}

bool http1_name_is_token(struct slice name)
{
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];
        bool is_alnum = (c >= '0' && c <= '9') || (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z');
        if (!is_alnum && (c == 0 || strchr("!#$%&'*+-.^_`|~", c) == NULL)) {
            return false;
        }
    }
    return name.len > 0;
}

void http1_fields_fini(struct http1_fields *fields)
{
    buf_fini(&fields->text);
    mem_free(fields->spans);
    mem_free(fields->list);
    *fields = (struct http1_fields){0};
}

void http1_fields_reset(struct http1_fields *fields)
{
    http1_buf_recycle(&fields->text);
    fields->count = 0;
    fields->in_value = false;
}

bool http1_fields_name(struct http1_fields *fields, size_t max, const char *at, size_t len)
{
    if (fields->count == 0 || fields->in_value) {
        if (fields->count == max) {
            return false;
        }
        *ARRAY_PUSH(fields->spans, fields->count, fields->span_cap) =
            (struct http1_span){.name = fields->text.len};
        fields->in_value = false;
    }
    buf_append(&fields->text, at, len);
    fields->spans[fields->count - 1].name_len += len;
    return true;
}

void http1_fields_value(struct http1_fields *fields, const char *at, size_t len)
{
    struct http1_span *span = &fields->spans[fields->count - 1];
    if (!fields->in_value) {
        fields->in_value = true;
        span->value = fields->text.len;
    }
    buf_append(&fields->text, at, len);
    span->value_len += len;
}

static struct slice trim(struct slice value)
{
    while (value.len > 0 && (value.data[0] == ' ' || value.data[0] == '\t')) {
        value = slice_skip(value, 1);
    }
    while (value.len > 0 &&
           (value.data[value.len - 1] == ' ' || value.data[value.len - 1] == '\t')) {
        value.len--;
    }
    return value;
}

const struct http1_field *http1_fields_build(struct http1_fields *fields)
{
    if (fields->list_cap < fields->count) {
        fields->list_cap = fields->span_cap;
        fields->list = mem_realloc(fields->list, fields->list_cap * sizeof(*fields->list));
    }
    const uint8_t *text = fields->text.len == 0 ? (const uint8_t *)"" : fields->text.data;
    for (size_t i = 0; i < fields->count; i++) {
        const struct http1_span *span = &fields->spans[i];
        fields->list[i] = (struct http1_field){
            .name = slice_of(text + span->name, span->name_len),
            .value = trim(slice_of(text + span->value, span->value_len)),
        };
    }
    return fields->list;
}

/* Appends the text with CR, LF and NUL replaced by spaces, so that it cannot inject a header line. */
static void append_clean(struct buf *out, struct slice value)
{
    uint8_t *at = buf_extend(out, value.len);
    for (size_t i = 0; i < value.len; i++) {
        uint8_t c = value.data[i];
        at[i] = c == '\r' || c == '\n' || c == 0 ? ' ' : c;
    }
}

void http1_field_write(struct buf *out, const struct http1_field *field)
{
    append_clean(out, field->name);
    buf_append_str(out, ": ");
    append_clean(out, field->value);
    buf_append_str(out, "\r\n");
}
